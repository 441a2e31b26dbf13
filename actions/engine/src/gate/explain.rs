//! Explains what the gate would decide about a request, without storing it.

use super::plan::{PlannedRequest, Submission, Unplanned};
use super::{Gate, unknown_identity};
use crate::identity;
use actions::policy::{ExplainedDecision, Facts, RequestFacts};
use jiff::Timestamp;
use ledger::LedgerError;
use model::{Actor, Ask, Decision, MaskedPlan, RequestId};

/// What the policy would decide about a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Explanation {
    Decided(Box<MaskedPlan>, ExplainedDecision),
    /// The policy refuses every possible plan, so the gate made no plan.
    Refused(ExplainedDecision),
    /// No plan is possible. The text says why.
    NoPlan(String),
}

impl Gate {
    /// Returns what [`Gate::submit`] would decide. Writes nothing.
    pub async fn explain(&self, ask: &Ask, now: Timestamp) -> Result<Explanation, LedgerError> {
        let policy = self.policy.current();
        let Some(who) = identity::who(&policy, &self.ledger, &ask.actor).await? else {
            return Ok(Explanation::NoPlan(unknown_identity(&policy, &ask.actor).to_string()));
        };
        let target = cluster::normalize_target(ask.target.clone());
        let mut submission = Submission {
            gate: self,
            id: RequestId::new(),
            ask: Ask { person: who.person.clone(), target, ..ask.clone() },
            full_parameters: &ask.parameters,
            corrects: &[],
            who: &who,
            policy: &policy,
            now,
        };
        let planned = submission.plan_with_correct_namespace().await;
        let ask = &submission.ask;
        Ok(match planned {
            Ok(PlannedRequest { cluster, masked, activity, .. }) => {
                let asked = RequestFacts {
                    who: &who,
                    ask,
                    cluster_labels: cluster.labels(),
                    activity: &activity,
                    now,
                };
                let explained = policy.decide(Facts { asked, plan: &masked.plan });
                Explanation::Decided(Box::new(masked.plan), explained)
            }
            Err(Unplanned::Rejected(rejection)) => Explanation::NoPlan(rejection.reason()),
            Err(Unplanned::RefusedByRule { rule, reason, demands, trace, obstacle }) => {
                Explanation::Refused(ExplainedDecision {
                    decision: Decision::Refuse { rule, reason, demands },
                    trace,
                    obstacle,
                })
            }
            Err(Unplanned::Ledger(error)) => return Err(error),
        })
    }

    /// Returns what [`Gate::submit`] would decide if somebody else asked. Writes nothing.
    /// Plans with the rights of `reader`, because planning reads objects and runs commands in pods.
    pub async fn explain_to(
        &self,
        reader: &Actor,
        ask: &Ask,
        now: Timestamp,
    ) -> Result<Explanation, LedgerError> {
        let plan = match self.explain(&Ask { actor: reader.clone(), ..ask.clone() }, now).await? {
            Explanation::Decided(plan, _) => Some(plan),
            Explanation::Refused(_) => None,
            no_plan @ Explanation::NoPlan(_) => return Ok(no_plan),
        };
        let policy = self.policy.current();
        let (Some(who), Ok(cluster)) = (self.who(&ask.actor).await?, self.clusters.get(&ask.target.cluster))
        else {
            return Ok(Explanation::NoPlan(unknown_identity(&policy, &ask.actor).to_string()));
        };
        let mut target = cluster::normalize_target(ask.target.clone());
        target.namespace =
            target.namespace.filter(|_| plan.as_ref().is_none_or(|plan| plan.target.namespace.is_some()));
        let ask = &Ask { person: who.person.clone(), target, ..ask.clone() };
        let activity = self
            .ledger
            .requests()
            .activity(&ask.person, ask.judged_action(), &ask.target, policy.needed_counts(), now)
            .await?;
        let asked =
            RequestFacts { who: &who, ask, cluster_labels: cluster.labels(), activity: &activity, now };
        let Some(plan) = plan else {
            let why = "Petrel plans with your rights, and you may not request this";
            let refusal = policy.refusal_before_planning(asked);
            return Ok(refusal.map_or_else(|| Explanation::NoPlan(why.into()), Explanation::Refused));
        };
        let explained = policy.decide(Facts { asked, plan: &plan });
        Ok(Explanation::Decided(plan, explained))
    }
}
