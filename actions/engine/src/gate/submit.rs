//! Submits a request: identifies the requester, plans, asks the policy, and stores the result.

use super::plan::{PlannedRequest, Submission, Unplanned};
use super::{COMPLIANCE, Gate, LOST_GROUPS, Rejection, SubmitOutcome, last_word, repeated, unknown_identity};
use crate::identity;
use actions::catalogue;
use actions::policy::{Facts, Policy, Principal, RequestFacts, refused_by};
use connect::trace;
use jiff::Timestamp;
use ledger::{ConcurrencyLimit, LedgerError, RequestFilter, RequestOrigin, StoreOutcome};
use model::{
    Ask, Decision, MaskedEffect, MaskedPlanWithDigest, Plan, Refusal, Request, RequestId, RequestState,
    Target, entry_kind,
};
use serde_json::json;
use text::secret::{hide, hide_typed};
use text::shorten::truncate_error;
use tracing::{Instrument, debug_span};

impl Gate {
    /// Plans a request, asks the policy about it, and stores it in one transaction.
    /// Calling this again with the same `ask.key` returns the same request.
    /// Refuses a typed command if a different command has already used its idempotency key.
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
        let submitted = Box::pin(self.submit_with_id(id, ask.clone(), origin, now)).instrument(span).await?;
        if let (RequestOrigin::Command(_), SubmitOutcome::Request { request, is_new: false }) =
            (origin, &submitted)
            && request.ask.key == ask.key
            && !repeated::is_same_command(request, &ask, self.ledger.keys(), now)
        {
            return Ok(SubmitOutcome::Rejected(Rejection::Refused(Refusal::KeyReused)));
        }
        if let SubmitOutcome::Request { request, .. } = &submitted
            && request.ask.key == ask.key
        {
            Box::pin(self.settle(request, matches!(origin, RequestOrigin::Command(_)))).await?;
        }
        // Start the trace of a new request. A typed command has had its trace since it arrived.
        if !matches!(origin, RequestOrigin::Command(_))
            && let SubmitOutcome::Request { request, is_new: true } = &submitted
        {
            trace::record_root_span(id, &request.plan.action, &source, now);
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
        // Round the time to the database's precision. The runner later plans again with the stored
        // time, and must get the same plan.
        let now = model::to_the_microsecond(now);
        // A rule repeats a request only after a crash. Storing or rejecting it then finds the first.
        if !matches!(origin, RequestOrigin::Rule(_))
            && let Some(known) = self.known_request(&ask).await?
        {
            return Ok(known);
        }
        let mut ask = sanitize(ask);
        let policy = self.policy.current();
        let who = match self.identify_requester(&mut ask, &policy).await {
            Ok(who) => who,
            Err(unplanned) => return self.reject(&ask, unplanned, now).await,
        };
        let full_parameters = std::mem::take(&mut ask.parameters);
        ask.parameters = repeated::to_store(&ask.action, &full_parameters, self.ledger.keys());
        let corrects = match origin {
            RequestOrigin::Command(_) => Box::pin(self.may_be_corrected(&ask, &policy, now)).await?,
            _ => Vec::new(),
        };
        let mut submission = Submission {
            gate: self,
            id,
            ask,
            full_parameters: &full_parameters,
            corrects: &corrects,
            who: &who,
            policy: &policy,
            now,
        };
        let mut planned = Box::pin(submission.plan_with_correct_namespace()).await;
        let changes_nothing = |planned: &Result<PlannedRequest, Unplanned>| {
            matches!(planned, Err(Unplanned::Rejected(Rejection::NoChange(_))))
        };
        if changes_nothing(&planned) && matches!(origin, RequestOrigin::Command(_)) {
            let corrected = Box::pin(submission.take_back()).await?;
            if !corrected.is_empty() {
                planned = Box::pin(submission.plan()).await;
            }
            if let Some(request) = last_word::withdrawn(corrected).filter(|_| changes_nothing(&planned)) {
                let why = format!("nothing to do: the command has withdrawn request {}", request.id.short());
                self.record_rejection(&submission.ask, &why, None, now).await?;
                return Ok(SubmitOutcome::Request { request: Box::new(request), is_new: false });
            }
        }
        let planned = match planned {
            Ok(planned) => planned,
            Err(unplanned) => return self.reject(&submission.ask, unplanned, now).await,
        };
        let PlannedRequest { cluster, plan, masked, activity } =
            match Box::pin(submission.make_temporary_if_reverted(planned)).await {
                Ok(planned) => planned,
                Err(unplanned) => return self.reject(&submission.ask, unplanned, now).await,
            };
        let ask = submission.ask;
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
            self.record_rejection(&ask, &why, None, now).await?;
            return Ok(SubmitOutcome::Request { request: Box::new(request), is_new: false });
        }
        let version = policy.version();
        let new_request =
            |decision| Request::new(id, ask.clone(), masked.clone(), decision, version.to_string(), now);
        self.store(new_request, decision, &plan, &limits, origin, &who).await
    }

    /// Returns the stored request that has the same idempotency key.
    async fn known_request(&self, ask: &Ask) -> Result<Option<SubmitOutcome>, LedgerError> {
        let known = self.ledger.requests().request_by_key(&ask.key).await?;
        Ok(known.map(|request| SubmitOutcome::Request { request: Box::new(request), is_new: false }))
    }

    /// Finds the requester, and writes their name and groups into `ask`.
    /// Refuses an unknown identity, and a requester who is no longer in a group that `ask` lists.
    async fn identify_requester(&self, ask: &mut Ask, policy: &Policy) -> Result<Principal, Unplanned> {
        let Some(who) = identity::who(policy, &self.ledger, &ask.actor).await? else {
            return Err(Unplanned::refused(unknown_identity(policy, &ask.actor)));
        };
        // Take the requester from the policy file or the linked identities. Do not trust the name
        // that the interface has sent.
        ask.person = who.person.clone();
        // Refuse the request if it lists an OIDC group that the requester has since lost. Only a
        // copy of a stored request already lists groups, such as the follow-up request of `--then`.
        if policy.has_lost_any(&who, &ask.oidc_groups) {
            return Err(Unplanned::refused(Refusal::Policy { reason: LOST_GROUPS.into() }));
        }
        ask.oidc_groups = policy.oidc_groups_of(&who);
        ask.cluster_labels =
            self.clusters.get(&ask.target.cluster).ok().map(|cluster| cluster.labels().clone());
        Ok(who)
    }

    /// Asks the policy about a plan. Also asks the external compliance check, unless the request is
    /// a dry run or the policy refuses it.
    pub(super) async fn decide(&self, id: RequestId, policy: &Policy, facts: Facts<'_>) -> Decision {
        let RequestFacts { ask, now, .. } = facts.asked;
        let mut decision = debug_span!("decide").in_scope(|| policy.decide(facts).decision);
        catalogue::shorten_approval_timeout(facts.plan, &mut decision);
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
            let stored = self
                .ledger
                .requests()
                .submit(&request, plan, limits, origin)
                .instrument(debug_span!("store"))
                .await?;
            match stored {
                StoreOutcome::New => {
                    return Ok(SubmitOutcome::Request { request: Box::new(request), is_new: true });
                }
                StoreOutcome::Duplicate(request) => {
                    return Ok(SubmitOutcome::Request { request: Box::new(request), is_new: false });
                }
                // Other requests have reached the concurrency limit since the policy decided. Store
                // this request as refused. That write cannot hit a limit, so the loop ends.
                StoreOutcome::LimitReached(limit) => decision = refused_by(&limit, who, &request.ask),
                StoreOutcome::OverBudget(requests_per_hour) => {
                    let refusal = Refusal::RateLimit { requests_per_hour };
                    return Ok(SubmitOutcome::Rejected(Rejection::Refused(refusal)));
                }
            }
        }
    }

    /// Finds an earlier request for the same change that still waits for approval. The earlier
    /// request must need the same approvals as the new one, or an approval that `who` can give.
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
            earlier.expires_at.is_some_and(|at| at > now) && earlier.ask.is_same_change(ask)
        };
        let mut same = Vec::new();
        for listed in self.ledger.requests().list(&filter).await?.into_iter().filter(is_same) {
            same.extend(self.ledger.requests().view(listed.id).await?.map(|view| view.request));
        }
        same.retain(|earlier| MaskedEffect::are_same(&earlier.plan.effects, &masked.plan.effects));
        if !ask.break_glass {
            for earlier in &same {
                if self.may_approve(who, earlier).await? {
                    return Ok(Some(earlier.clone()));
                }
            }
        }
        Ok(same.into_iter().find(|earlier| earlier.decision == *decision))
    }

    /// Records a request without a plan in the audit log, and returns the answer to the requester.
    async fn reject(
        &self,
        ask: &Ask,
        unplanned: Unplanned,
        now: Timestamp,
    ) -> Result<SubmitOutcome, LedgerError> {
        let (rule, rejection) = match unplanned {
            Unplanned::Rejected(rejection) => (None, rejection),
            Unplanned::RefusedByRule { rule, reason, demands, .. } => {
                (Some(rule), Rejection::Refused(Refusal::from_decision(reason, demands)))
            }
            Unplanned::Ledger(error) => return Err(error),
        };
        // The change of an earlier call can be the reason why this one has no plan.
        if let Some(known) = self.known_request(ask).await? {
            return Ok(known);
        }
        self.record_rejection(ask, &rejection.reason(), rule, now).await?;
        Ok(SubmitOutcome::Rejected(rejection))
    }

    /// Writes the audit log entry that says why the gate stores no request.
    async fn record_rejection(
        &self,
        ask: &Ask,
        because: &str,
        rule: Option<String>,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        // Mask and limit each text, because a rejected request has passed no validation.
        let texts = [ask.line.clone(), hide_typed(&ask.action), masked_target(&ask.target), hide(because)];
        let [line, action, target, because] = texts.map(|text| truncate_error(&text));
        let body = json!({
            "line": line, "action": action, "target": target, "room": ask.room,
            "because": because, "rule": rule,
        });
        self.record_refusal(entry_kind::ASK_REJECTED, &ask.actor, None, body, now).await
    }
}

/// Returns a typed target as text without secrets. Masks each part alone, because in the whole text
/// a cluster such as `vault-token:` would hide the next word.
fn masked_target(target: &Target) -> String {
    let [cluster, kind, name] = [&target.cluster, &target.kind, &target.name].map(|part| hide_typed(part));
    Target::new(cluster, target.namespace.as_deref().map(hide_typed).as_deref(), kind, name).to_string()
}

/// Hides secrets in the typed texts of a request, and normalizes its target.
fn sanitize(mut ask: Ask) -> Ask {
    ask.line = hide_typed(&ask.line);
    ask.why = ask.why.as_deref().map(hide_typed);
    ask.ticket = ask.ticket.as_deref().map(hide_typed);
    ask.target = cluster::normalize_target(ask.target);
    ask
}
