//! The gate handles every request for a change, whether a person, a rule or a schedule makes it.
//! The gate makes a plan, asks the policy, and stores the request in one transaction.

mod answer;
mod cancel;
mod explain;
mod namespace;
mod pull_request;
mod repeated;
mod stored;
mod temporary;
mod vote;

pub use explain::Explanation;
pub(crate) use stored::{may_read, start};
pub use vote::Ballot;

use crate::catalogue::{Definition, Kind, PlanContext, PlanError};
use crate::cluster::{Cluster, ClusterError, Clusters};
use crate::policy::{
    ExplainedDecision, Facts, Obstacle, Policy, PolicyHandle, Principal, RequestFacts, refused_by, suggestion,
};
use crate::secret::{hide, hide_link_codes, hide_typed};
use crate::{catalogue, cluster, gitops, identity, trace};
use jiff::Timestamp;
use ledger::{
    Activity, Actor, Ask, ConcurrencyLimit, Decision, Demand, Ledger, LedgerError, MaskedPlanWithDigest,
    Person, Plan, Refusal, Request, RequestFilter, RequestId, RequestOrigin, RequestState, RoomId,
    StoreOutcome,
};
use serde_json::{Value, json};
use std::time::Duration;
use stored::readable;
use tracing::{Instrument, debug_span};

/// The rule name in refusals of the external compliance check.
pub(crate) const COMPLIANCE: &str = "compliance";
/// The refusal if the requester has lost a group since the request was stored.
/// The text names no group, because other people read it too.
pub(crate) const LOST_GROUPS: &str =
    "The requester has signed out or lost a group since the first request. Request the change again.";
/// Maximum time for planning. People in a chat should not have to wait longer.
const PLAN_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum length of a reason in characters, because Petrel stores reasons for ever.
const MAX_REASON_CHARS: usize = 4_000;

/// The gate for all changes. Cloning it is cheap.
#[derive(Clone)]
pub struct Gate {
    pub ledger: Ledger,
    pub clusters: Clusters,
    pub policy: PolicyHandle,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SubmitOutcome {
    /// A request. Its state can be refused, awaiting, approved or planned.
    Request {
        request: Box<Request>,
        /// True if this call created the request. False if the caller gets an earlier one, because
        /// the idempotency key was used before or the same change already waits for approval.
        fresh: bool,
    },
    /// An object or a Helm release does not exist. The text is for people.
    NotFound(String),
    /// No plan is possible for another reason. The text is for people.
    NoPlan(String),
    /// The cluster is already in this state. The text is for people.
    NoChange(String),
    /// The gate stored no request. For example, the identity is unknown, or the policy refuses
    /// every possible plan.
    Refused(Refusal),
}

impl SubmitOutcome {
    /// Returns why the gate stored no request, or `None` if there is a request.
    fn rejection(&self) -> Option<String> {
        match self {
            SubmitOutcome::Request { .. } => None,
            SubmitOutcome::NotFound(why) | SubmitOutcome::NoPlan(why) | SubmitOutcome::NoChange(why) => {
                Some(why.clone())
            }
            SubmitOutcome::Refused(refusal) => Some(refusal.to_string()),
        }
    }
}

/// The plan of a request, and what the policy needs to decide about it.
struct PlannedRequest {
    cluster: Cluster,
    plan: Plan,
    masked: MaskedPlanWithDigest,
    activity: Activity,
}

/// Why the gate has no plan for a request.
enum Unplanned {
    /// The answer for the requester, with secrets hidden. Never a [`SubmitOutcome::Request`].
    Rejected(SubmitOutcome),
    /// The policy refuses every possible plan.
    RefusedByRule {
        rule: String,
        reason: String,
        demands: Option<Demand>,
        trace: Vec<String>,
        obstacle: Option<Obstacle>,
    },
    Ledger(LedgerError),
}

impl Unplanned {
    /// Hides secrets in `why`, which can quote parameters.
    fn no_plan(why: impl ToString) -> Unplanned {
        Unplanned::Rejected(SubmitOutcome::NoPlan(hide(&why.to_string())))
    }

    fn refused(refusal: Refusal) -> Unplanned {
        Unplanned::Rejected(SubmitOutcome::Refused(refusal))
    }
}

impl From<LedgerError> for Unplanned {
    fn from(error: LedgerError) -> Unplanned {
        Unplanned::Ledger(error)
    }
}

impl From<PlanError> for Unplanned {
    fn from(error: PlanError) -> Unplanned {
        // Hide secrets, because planning errors can quote parameters and objects of the cluster.
        let why = hide(&error.to_string());
        Unplanned::Rejected(match error {
            PlanError::Nothing(_) => SubmitOutcome::NoChange(why),
            PlanError::NotFound(_) | PlanError::Cluster(ClusterError::NotFound { .. }) => {
                SubmitOutcome::NotFound(why)
            }
            PlanError::Occupied(reason) => SubmitOutcome::Refused(Refusal::Policy { reason }),
            _ => SubmitOutcome::NoPlan(why),
        })
    }
}

impl Gate {
    /// Finds the person behind an identity. Returns `None` if the identity is unknown.
    pub async fn who(&self, actor: &Actor) -> Result<Option<Principal>, LedgerError> {
        identity::who(&self.policy.current(), &self.ledger, actor).await
    }

    /// Returns the refusal for an unknown identity. It says whom to ask for access.
    pub fn unknown_identity(&self, actor: &Actor) -> Refusal {
        unknown_identity(&self.policy.current(), actor)
    }

    /// Finds the person behind the identity that typed a command.
    /// Returns `None` and writes a log entry if the identity is unknown.
    pub async fn admit(
        &self,
        actor: &Actor,
        place: Option<&RoomId>,
        line: &str,
        now: Timestamp,
    ) -> Result<Option<Principal>, LedgerError> {
        let who = self.who(actor).await?;
        if who.is_none() {
            let because = self.unknown_identity(actor).to_string();
            // Hide link codes in the logged line. A mistyped `people link` command can contain one,
            // and the code is a secret.
            let line = hide_typed(&hide_link_codes(line));
            let body = json!({ "line": line, "place": place, "because": because });
            self.ledger.refused_unknown_identity("ask.rejected", actor.as_str(), "", &body, now).await?;
        }
        Ok(who)
    }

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
        let is_typed = matches!(origin, RequestOrigin::Command(_)) && ask.place.is_some();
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

    /// Returns true if planning this request again gives the same plan. Writes nothing.
    pub async fn still_plans(&self, request: &Request) -> Result<bool, LedgerError> {
        let (policy, ask) = (self.policy.current(), &request.ask);
        let Some(who) = identity::who(&policy, &self.ledger, &ask.actor).await? else { return Ok(false) };
        // Use the id and the time of the request, because the plan contains them.
        match self.plan(request.id, ask, &ask.parameters, &who, &policy, request.created_at).await {
            Ok(planned) => Ok(planned.plan.has_digest(&request.digest, self.ledger.keys())),
            Err(Unplanned::Ledger(error)) => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Writes a log entry for a refused vote or cancellation, if the request exists.
    async fn record_refusal_if_request_exists(
        &self,
        kind: &str,
        actor: &Actor,
        request: RequestId,
        body: Value,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        if self.ledger.view(request).await?.is_some() {
            self.record_refusal(kind, actor, Some(request), body, now).await?;
        }
        Ok(())
    }

    /// Writes a log entry for a refusal.
    /// An unknown identity gets one entry per hour, however often it tries.
    async fn record_refusal(
        &self,
        kind: &str,
        actor: &Actor,
        request: Option<RequestId>,
        body: Value,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        if self.who(actor).await?.is_none() {
            return self.ledger.refused_unknown_identity(kind, actor.as_str(), "", &body, now).await;
        }
        self.ledger.record(kind, actor.as_str(), request, &body, now).await?;
        Ok(())
    }

    /// Fails if the parameters name an unknown person or cluster.
    fn check_names(
        &self,
        definition: &Definition,
        ask: &Ask,
        who: &Principal,
        policy: &Policy,
        now: Timestamp,
    ) -> Result<(), String> {
        // With a misspelt name, the person who started a pipeline could approve it.
        if let Some((parameter, name)) = definition.given(Kind::Person, &ask.parameters)
            && policy.person(&Person(name.into())).is_none()
        {
            return Err(format!("{}: the policy file has no person '{name}'", parameter.name));
        }
        let is_known = |name: &str| {
            self.clusters.get(name).is_ok_and(|cluster| !policy.hides(who, name, cluster.labels(), now))
        };
        if let Some((parameter, names)) = definition.given(Kind::NextClusters, &ask.parameters)
            && let Some(name) = names.split(',').map(str::trim).find(|name| !is_known(name))
        {
            return Err(format!("{}: there is no cluster '{name}'", parameter.name));
        }
        Ok(())
    }

    /// Plans a request without writing anything. Reads nothing from the cluster if the policy
    /// refuses every possible plan. Unlike `ask`, `full_parameters` contains the text of attached
    /// files.
    #[tracing::instrument(level = "debug", skip_all)]
    async fn plan(
        &self,
        id: RequestId,
        ask: &Ask,
        full_parameters: &Value,
        who: &Principal,
        policy: &Policy,
        now: Timestamp,
    ) -> Result<PlannedRequest, Unplanned> {
        let Some(action) = catalogue::action(&ask.action) else {
            return Err(Unplanned::refused(unknown_action(&ask.action)));
        };
        let cluster = match self.clusters.get(&ask.target.cluster) {
            Ok(cluster) => cluster,
            Err(error) => return Err(Unplanned::no_plan(error)),
        };
        self.check_names(action.definition(), ask, who, policy, now).map_err(Unplanned::no_plan)?;
        let activity =
            self.ledger.activity(&ask.person, &ask.action, &ask.target, policy.counted(), now).await?;
        let asked = RequestFacts { who, ask, cluster_labels: cluster.labels(), activity: &activity, now };
        for target in action.changes(&ask.target, full_parameters) {
            let ask = &Ask { target, ..ask.clone() };
            if let Some(refusal) = refusal_before_planning(policy, RequestFacts { ask, ..asked }) {
                return Err(refusal);
            }
        }
        let as_requester = match identity::cluster_for(&who.person, policy, &cluster) {
            Ok(cluster) => cluster,
            Err(error) => return Err(Unplanned::no_plan(error)),
        };
        let context = PlanContext {
            action: action.name(),
            cluster: &as_requester,
            target: &ask.target,
            parameters: full_parameters,
            request: id,
            at: now,
            may_read: &|scope| readable(policy, &asked, scope),
            person: &who.person,
            approved: None,
            ledger: Some(&self.ledger),
        };
        let Ok((planned, warnings)) =
            tokio::time::timeout(PLAN_DEADLINE, cluster::with_warnings(action.plan(context))).await
        else {
            let (name, limit) = (cluster.name(), PLAN_DEADLINE.as_secs());
            return Err(Unplanned::no_plan(format!(
                "cluster {name} did not respond within {limit} s; check it with `clusters`, then try again"
            )));
        };
        let mut plan = planned?;
        cluster::add_warnings(&mut plan, warnings);
        gitops::warn(&as_requester, &mut plan).await;
        let mut masked = catalogue::masked_plan(&plan, self.ledger.keys());
        let warning = policy.frozen_start(Facts { asked, plan: &masked.plan });
        masked.plan.blast.notes.extend(warning);
        Ok(PlannedRequest { cluster, plan, masked, activity })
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
            "line": ask.line, "action": ask.action, "target": ask.target.to_string(), "place": ask.place,
            "because": because, "rule": rule,
        });
        self.record_refusal("ask.rejected", &ask.actor, None, body, now).await
    }
}

/// Returns the refusal if the policy refuses the request whatever its plan is.
fn refusal_before_planning(policy: &Policy, asked: RequestFacts<'_>) -> Option<Unplanned> {
    let ExplainedDecision { decision, trace, obstacle } = policy.refuses_every_plan(asked)?;
    let Decision::Refuse { rule, reason, demands } = decision else { return None };
    Some(Unplanned::RefusedByRule { rule, reason, demands, trace, obstacle })
}

/// Hides secrets in the typed texts of a request, and normalizes its target.
fn sanitize(mut ask: Ask) -> Ask {
    ask.line = hide_typed(&ask.line);
    ask.why = ask.why.as_deref().map(hide_typed);
    ask.ticket = ask.ticket.as_deref().map(hide_typed);
    ask.target = cluster::exact(ask.target);
    ask
}

/// Refuses a reason or a typed confirmation that is too long to store, even in the log of refusals.
fn refuse_long_text(text: Option<&str>) -> Option<Refusal> {
    (text?.chars().count() > MAX_REASON_CHARS).then(|| Refusal::Invalid {
        reason: format!("A reason or confirmation can have at most {MAX_REASON_CHARS} characters."),
    })
}

fn unknown_identity(policy: &Policy, actor: &Actor) -> Refusal {
    let whom = policy.contact().unwrap_or("the people who maintain the policy file");
    Refusal::Policy {
        reason: format!(
            "Petrel does not know {actor}. Ask {whom} to add this identity to somebody in the policy file. If Petrel knows you in \
             another chat, type `people link` there, and then type the command from the reply here."
        ),
    }
}

fn unknown_action(name: &str) -> Refusal {
    let known: Vec<&str> = catalogue::catalogue().iter().map(|action| action.name()).collect();
    Refusal::Invalid { reason: format!("There is no action '{name}'{}", suggestion(name, &known)) }
}
