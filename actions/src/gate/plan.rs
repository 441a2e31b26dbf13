//! Plans a request without writing anything, or says why there is no plan.

use super::stored::readable;
use super::{Gate, SubmitOutcome};
use crate::catalogue::{Definition, Kind, PlanContext, PlanError};
use crate::cluster::{Cluster, ClusterError};
use crate::policy::{ExplainedDecision, Facts, Obstacle, Policy, Principal, RequestFacts, suggestion};
use crate::secret::hide;
use crate::{catalogue, cluster, gitops, identity};
use jiff::Timestamp;
use ledger::{
    Activity, Ask, Decision, Demand, LedgerError, MaskedPlanWithDigest, Person, Plan, Refusal, Request,
    RequestId,
};
use serde_json::Value;
use std::time::Duration;

/// Maximum time for planning. People in a chat should not have to wait longer.
pub(super) const PLAN_DEADLINE: Duration = Duration::from_secs(10);

impl Gate {
    /// Plans a request without writing anything. Reads nothing from the cluster if the policy
    /// refuses every possible plan. `full_parameters` includes the text of attached files;
    /// `ask.parameters` does not.
    #[tracing::instrument(level = "debug", skip_all)]
    pub(super) async fn plan(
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
}

/// The plan of a request, and what the policy needs to decide about it.
pub(super) struct PlannedRequest {
    pub cluster: Cluster,
    pub plan: Plan,
    pub masked: MaskedPlanWithDigest,
    pub activity: Activity,
}

/// Why the gate has no plan for a request.
pub(super) enum Unplanned {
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
    pub(super) fn no_plan(why: impl ToString) -> Unplanned {
        Unplanned::Rejected(SubmitOutcome::NoPlan(hide(&why.to_string())))
    }

    pub(super) fn refused(refusal: Refusal) -> Unplanned {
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

/// Returns the refusal if the policy refuses the request whatever its plan is.
fn refusal_before_planning(policy: &Policy, asked: RequestFacts<'_>) -> Option<Unplanned> {
    let ExplainedDecision { decision, trace, obstacle } = policy.refuses_every_plan(asked)?;
    let Decision::Refuse { rule, reason, demands } = decision else { return None };
    Some(Unplanned::RefusedByRule { rule, reason, demands, trace, obstacle })
}

fn unknown_action(name: &str) -> Refusal {
    let known: Vec<&str> = catalogue::catalogue().iter().map(|action| action.name()).collect();
    Refusal::Invalid { reason: format!("There is no action '{name}'{}", suggestion(name, &known)) }
}
