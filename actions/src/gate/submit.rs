//! Submits a request: identifies the requester, plans, asks the policy, and stores the result.

use super::plan::{PlannedRequest, Unplanned};
use super::{COMPLIANCE, Gate, LOST_GROUPS, SubmitOutcome, repeated, unknown_identity};
use crate::policy::{Facts, Policy, Principal, RequestFacts, refused_by};
use crate::secret::hide_typed;
use crate::{catalogue, cluster, identity, trace};
use jiff::Timestamp;
use ledger::{
    Ask, ConcurrencyLimit, Decision, LedgerError, MaskedPlanWithDigest, Plan, Refusal, Request,
    RequestFilter, RequestId, RequestOrigin, RequestState, StoreOutcome,
};
use serde_json::json;
use tracing::{Instrument, debug_span};

impl Gate {
    /// Plans a request, asks the policy about it, and stores it in one transaction.
    /// Calling this again with the same `ask.key` returns the same request.
    /// Refuses a typed command whose key belongs to a different command.
    pub async fn submit(
        &self,
        ask: Ask,
        origin: &RequestOrigin,
        now: Timestamp,
    ) -> Result<SubmitOutcome, LedgerError> {
        let id = match origin {
            RequestOrigin::Rule(incident) => incident.request,
            RequestOrigin::Command(id) => *id,
            RequestOrigin::Other | RequestOrigin::Renewal(_) | RequestOrigin::Agent { .. } => {
                RequestId::new()
            }
        };
        let source = ask.actor.kind().to_string();
        let span = trace::part_of(id, debug_span!("submit"));
        let submitted = self.submit_with_id(id, ask.clone(), origin, now).instrument(span).await?;
        if let (RequestOrigin::Command(_), SubmitOutcome::Request { request, fresh: false }) =
            (origin, &submitted)
            && request.ask.key == ask.key
            && !repeated::is_same_command(request, &ask, self.ledger.keys(), now)
        {
            return Ok(SubmitOutcome::Refused(Refusal::KeyReused));
        }
        // The trace of a typed command began when the command arrived.
        if !matches!(origin, RequestOrigin::Command(_))
            && let SubmitOutcome::Request { request, fresh: true } = &submitted
        {
            trace::begin(id, &request.plan.action, &source, now);
        }
        Ok(submitted)
    }

    async fn submit_with_id(
        &self,
        id: RequestId,
        ask: Ask,
        origin: &RequestOrigin,
        now: Timestamp,
    ) -> Result<SubmitOutcome, LedgerError> {
        // Round to the precision of the database, because planning again must use the same time.
        let now = ledger::to_the_microsecond(now);
        if let Some(request) = self.ledger.request_by_key(&ask.key).await? {
            return Ok(SubmitOutcome::Request { request: Box::new(request), fresh: false });
        }
        let mut ask = sanitize(ask);
        let policy = self.policy.current();
        let who = match self.identify_requester(&mut ask, &policy).await {
            Ok(who) => who,
            Err(unplanned) => return self.reject(&ask, unplanned, now).await,
        };
        let (ask, planned) = Box::pin(self.plan_submitted(id, ask, &who, &policy, now)).await;
        let PlannedRequest { cluster, plan, masked, activity } = match planned {
            Ok(planned) => planned,
            Err(unplanned) => return self.reject(&ask, unplanned, now).await,
        };
        let asked =
            RequestFacts { who: &who, ask: &ask, cluster_labels: cluster.labels(), activity: &activity, now };
        let facts = Facts { asked, plan: &masked.plan };
        let decision = self.decide(id, &policy, facts).await;
        let limits = policy.concurrency_limits(facts);
        let is_typed = matches!(origin, RequestOrigin::Command(_)) && ask.room.is_some();
        if is_typed
            && !repeated::has_file(&ask)
            && let Some(request) = self.find_awaiting_duplicate(&ask, &who, &masked, &decision, now).await?
        {
            let why = format!("already requested: request {} is waiting for approval", request.id.short());
            self.record_rejection(&ask, Some(why), None, now).await?;
            return Ok(SubmitOutcome::Request { request: Box::new(request), fresh: false });
        }
        let version = policy.version();
        let new_request =
            |decision| Request::new(id, ask.clone(), masked.clone(), decision, version.to_string(), now);
        self.store(new_request, decision, &plan, &limits, origin, &who).await
    }

    /// Plans a submitted request. Returns the `Ask` to store or log, with its plan. This `Ask` has
    /// no text of attached files and no needless namespace, and its change can be temporary.
    async fn plan_submitted(
        &self,
        id: RequestId,
        submitted: Ask,
        who: &Principal,
        policy: &Policy,
        now: Timestamp,
    ) -> (Ask, Result<PlannedRequest, Unplanned>) {
        let full_parameters = submitted.parameters;
        let parameters = repeated::to_store(&submitted.action, &full_parameters, self.ledger.keys());
        let mut ask = Ask { parameters, ..submitted };
        let planned =
            self.plan_with_correct_namespace(id, &mut ask, &full_parameters, who, policy, now).await;
        // A rule cannot make a lasting change if a GitOps tool would revert it.
        let cannot_last = planned.as_ref().is_ok_and(|planned| planned.plan.blast.reverted_in_s.is_some());
        if cannot_last
            && ask.actor.is_alert()
            && let Some((ask, planned)) = self.plan_temporary(id, &ask, who, policy, now).await
        {
            return (ask, Ok(planned));
        }
        (ask, planned)
    }

    /// Finds the requester, and writes their name and groups into `ask`.
    /// Refuses an unknown identity, and a requester who has lost a group.
    async fn identify_requester(&self, ask: &mut Ask, policy: &Policy) -> Result<Principal, Unplanned> {
        let Some(who) = identity::who(policy, &self.ledger, &ask.actor).await? else {
            return Err(Unplanned::refused(unknown_identity(policy, &ask.actor)));
        };
        // Take the requester from the policy file or the linked identities. Do not trust the name
        // that the interface has sent.
        ask.person = who.person.clone();
        // Refuse the request if the requester has lost a group that it records. Only copies of
        // stored requests record groups at this point, such as the follow-up request of `--then`.
        if policy.has_lost_any(&who, &ask.oidc_groups) {
            return Err(Unplanned::refused(Refusal::Policy { reason: LOST_GROUPS.into() }));
        }
        ask.oidc_groups = policy.oidc_groups_of(&who);
        Ok(who)
    }

    /// Asks the policy about a plan. If the request could run, also asks the compliance check.
    async fn decide(&self, id: RequestId, policy: &Policy, facts: Facts<'_>) -> Decision {
        let RequestFacts { ask, now, .. } = facts.asked;
        let mut decision = debug_span!("decide").in_scope(|| policy.decide(facts).decision);
        catalogue::limit(facts.plan, &mut decision);
        if !ask.dry_run
            && !matches!(decision, Decision::Refuse { .. })
            && let Some(reason) = self.policy.objection(id, ask, facts.plan, now).await
        {
            return Decision::refuse(COMPLIANCE.into(), reason);
        }
        decision
    }

    /// Builds a request with the policy's decision, and stores it. If a concurrency limit is
    /// reached, stores the request as refused.
    async fn store(
        &self,
        new_request: impl Fn(Decision) -> Request,
        mut decision: Decision,
        plan: &Plan,
        limits: &[ConcurrencyLimit],
        origin: &RequestOrigin,
        who: &Principal,
    ) -> Result<SubmitOutcome, LedgerError> {
        loop {
            let request = new_request(decision);
            let stored =
                self.ledger.submit(&request, plan, limits, origin).instrument(debug_span!("store")).await?;
            match stored {
                StoreOutcome::New => {
                    return Ok(SubmitOutcome::Request { request: Box::new(request), fresh: true });
                }
                StoreOutcome::Known(request) => {
                    return Ok(SubmitOutcome::Request { request: Box::new(request), fresh: false });
                }
                // Other requests have reached the limit since the counts were read.
                // Store a refusal, because no limit applies to refused requests.
                StoreOutcome::LimitReached(limit) => decision = refused_by(&limit, who, &request.ask),
                StoreOutcome::OverBudget(requests_per_hour) => {
                    return Ok(SubmitOutcome::Refused(Refusal::RateLimit { requests_per_hour }));
                }
            }
        }
    }

    /// Finds an earlier request for the same change that still waits for approval. It must need the
    /// same approvals as the new request, or an approval that `who` can give.
    async fn find_awaiting_duplicate(
        &self,
        ask: &Ask,
        who: &Principal,
        masked: &MaskedPlanWithDigest,
        decision: &Decision,
        now: Timestamp,
    ) -> Result<Option<Request>, LedgerError> {
        if ask.dry_run || !matches!(decision, Decision::Needs { .. }) {
            return Ok(None);
        }
        let filter = RequestFilter {
            states: vec![RequestState::Awaiting],
            targets: vec![masked.plan.target.key()],
            action: Some(ask.action.clone()),
            limit: 20,
            ..RequestFilter::default()
        };
        let is_same = |earlier: &Request| {
            earlier.expires_at.is_some_and(|at| at > now)
                && earlier.plan.summary == masked.plan.summary
                && earlier.ask.is_same_change(ask)
        };
        let same: Vec<Request> = self.ledger.requests(&filter).await?.into_iter().filter(is_same).collect();
        if !ask.break_glass {
            for earlier in &same {
                if self.may_approve(who, earlier).await? {
                    return Ok(Some(earlier.clone()));
                }
            }
        }
        Ok(same.into_iter().find(|earlier| earlier.decision == *decision))
    }

    /// Writes a log entry for a request without a plan, and returns the answer for the requester.
    async fn reject(
        &self,
        ask: &Ask,
        unplanned: Unplanned,
        now: Timestamp,
    ) -> Result<SubmitOutcome, LedgerError> {
        let (rule, submitted) = match unplanned {
            Unplanned::Rejected(submitted) => (None, submitted),
            Unplanned::RefusedByRule { rule, reason, demands, .. } => {
                (Some(rule), SubmitOutcome::Refused(Refusal::from_decision(reason, demands)))
            }
            Unplanned::Ledger(error) => return Err(error),
        };
        self.record_rejection(ask, submitted.rejection(), rule, now).await?;
        Ok(submitted)
    }

    /// Writes the log entry that says why the gate stores no request.
    async fn record_rejection(
        &self,
        ask: &Ask,
        because: Option<String>,
        rule: Option<String>,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        let body = json!({
            "line": ask.line, "action": ask.action, "target": ask.target.to_string(), "place": ask.room,
            "because": because, "rule": rule,
        });
        self.record_refusal("ask.rejected", &ask.actor, None, body, now).await
    }
}

/// Hides secrets in the typed texts of a request, and normalizes its target.
fn sanitize(mut ask: Ask) -> Ask {
    ask.line = hide_typed(&ask.line);
    ask.why = ask.why.as_deref().map(hide_typed);
    ask.ticket = ask.ticket.as_deref().map(hide_typed);
    ask.target = cluster::exact(ask.target);
    ask
}
