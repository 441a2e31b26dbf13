//! Plans a request without writing anything, or says why there is no plan.

use super::last_word::corrected_by;
use super::stored::check_read_access;
use super::{Gate, Rejection};
use crate::identity;
use actions::catalogue;
use actions::catalogue::{Definition, PlanContext, PlanError, Premises, ValueKind};
use actions::policy::{ExplainedDecision, Facts, Obstacle, Policy, Principal, RequestFacts, suggestion};
use actions::relation::share_fields;
use cluster::{Cluster, ClusterError, gitops};
use jiff::Timestamp;
use ledger::{Activity, LedgerError, RequestView};
use model::{Ask, Decision, Demand, MaskedPlanWithDigest, Note, Person, Plan, Refusal, Request, RequestId};
use serde_json::Value;
use text::compute::in_queue_of;
use text::secret::hide;
use text::shorten::truncate_error;

/// A request that the gate has not stored yet, with everything that planning needs.
pub(super) struct Submission<'a> {
    pub gate: &'a Gate,
    pub id: RequestId,
    /// What the requester asks for. Planning can remove the namespace or make the change temporary.
    pub ask: Ask,
    /// The parameters including the text of attached files, which `ask.parameters` can lack.
    pub full_parameters: &'a Value,
    /// The requests that this one may correct, newest first.
    pub corrects: &'a [RequestView],
    pub who: &'a Principal,
    pub policy: &'a Policy,
    pub now: Timestamp,
}

impl Submission<'_> {
    /// Plans the request exactly as it is, without writing anything. Reads nothing from the cluster
    /// if the policy refuses every possible plan.
    #[tracing::instrument(level = "debug", skip_all)]
    pub async fn plan(&self) -> Result<PlannedRequest, Unplanned> {
        let planning = cluster::remembering_reads(Box::pin(self.check_and_plan()));
        in_queue_of(self.ask.actor.as_str(), planning).await
    }

    async fn check_and_plan(&self) -> Result<PlannedRequest, Unplanned> {
        let Submission { gate, id, full_parameters, who, policy, now, .. } = *self;
        let ask = &self.ask;
        let Some(action) = gate.catalogue.action(&ask.action) else {
            return Err(Unplanned::refused(unknown_action(&gate.catalogue, &ask.action)));
        };
        let cluster = gate.clusters.get(&ask.target.cluster).map_err(Unplanned::no_plan)?;
        self.check_names(action.definition()).map_err(Unplanned::no_plan)?;
        self.check_undo().await?;
        let mut activity = gate
            .ledger
            .requests()
            .activity(&ask.person, ask.judged_action(), &ask.target, policy.needed_counts(), now)
            .await?;
        // A person's own request does not keep the target busy for its correction.
        let corrected = self.own_blocker(activity.target_busy).await?;
        activity.target_busy.take_if(|_| corrected.is_some());
        let asked = RequestFacts { who, ask, cluster_labels: cluster.labels(), activity: &activity, now };
        for target in action.changes(&ask.target, full_parameters) {
            let ask = &Ask { target, ..ask.clone() };
            if let Some(refusal) = refusal_before_planning(policy, RequestFacts { ask, ..asked }) {
                return Err(refusal);
            }
        }
        let as_requester =
            identity::cluster_for(&who.person, policy, &cluster).map_err(Unplanned::no_plan)?;
        let expected = Box::pin(self.predict()).await?;
        let context = PlanContext {
            action: action.name(),
            catalogue: &gate.catalogue,
            risk: action.definition().risk,
            cluster: &as_requester,
            target: &ask.target,
            parameters: full_parameters,
            request: id,
            at: now,
            may_read: &|scope| check_read_access(policy, &asked, scope),
            person: &who.person,
            approved: None,
            corrects: self.corrects,
            premises: Premises {
                is_break_glass: ask.break_glass,
                without: &expected.without,
                after: &expected.after,
            },
            may_name_all: policy.allows_all_queries(),
            ledger: Some(&gate.ledger),
        };
        let limit = cluster.planning_timeout().max(action.planning_needs(context.target));
        let planning = cluster::with_warnings(Box::pin(catalogue::plan_with_warnings(action, context)));
        let Ok((planned, warnings)) = tokio::time::timeout(limit, planning).await else {
            let (cluster, limit) = (cluster.name(), limit.as_secs());
            tracing::warn!(cluster, action = action.name(), limit, "planning took too long");
            return Err(Unplanned::Rejected(Rejection::Unavailable(format!(
                "planning took more than {limit} s. Check cluster {cluster} with `clusters`. If the cluster answers, \
                 an admission webhook, Prometheus or a chart repository may be slow, or the change has many \
                 objects. Repair the slow service, or raise the cluster's timeout_s (up to 45)"
            ))));
        };
        let mut plan = planned?;
        plan.blast.notes.extend(expected.note.clone());
        cluster::add_warnings(&mut plan, warnings);
        gitops::warn(&as_requester, &mut plan).await;
        let mut masked = catalogue::masked_plan(&plan, gate.ledger.keys());
        let warning = policy.frozen_start(Facts { asked, plan: &masked.plan });
        masked.plan.blast.notes.extend(warning);
        if ask.break_glass && gate.ledger.requests().is_locked(&plan.target).await? {
            masked.plan.blast.notes.push(Note::Overlap);
        }
        if let Some(other) = corrected.filter(|other| !share_fields(&masked.plan, &other.plan)) {
            activity.target_busy = Some(other.id);
        }
        Ok(PlannedRequest { cluster, plan, masked, activity })
    }

    /// Refuses the undo of a request to people who could not have stopped it. The policy then decides
    /// about the undo as about the action that it reverses.
    async fn check_undo(&self) -> Result<(), Unplanned> {
        let Submission { gate, who, policy, now, .. } = *self;
        let Some(id) = catalogue::undone_request(&self.ask.action, &self.ask.parameters) else {
            return Ok(());
        };
        let view =
            gate.ledger.requests().view(id).await?.ok_or(Unplanned::refused(Refusal::NoSuchRequest))?;
        gate.may_cancel(policy, who, &self.ask.actor, &view.request, now).map(drop).map_err(|_| {
            let reason =
                "Only the requester, or someone who may approve such a change or make it alone, can undo it.";
            Unplanned::refused(Refusal::Policy { reason: reason.into() })
        })
    }

    /// Fails if the parameters name an unknown person or cluster.
    fn check_names(&self, definition: &Definition) -> Result<(), String> {
        let Submission { gate, who, policy, now, .. } = *self;
        let ask = &self.ask;
        // Refuse an unknown person. If a pipeline misspelt the name of the person who started it,
        // that person could approve their own request.
        if let Some((parameter, name)) = definition.given(ValueKind::Person, &ask.parameters)
            && policy.person(&Person(name.into())).is_none()
        {
            return Err(format!("{}: the policy file has no person '{name}'", parameter.name));
        }
        // Otherwise any requester could take the vote and the veto away from an approver (G4).
        if let Some((parameter, _)) = definition.given(ValueKind::Person, &ask.parameters)
            && !policy.is_machine(&who.person)
        {
            return Err(format!("{}: only a machine, such as a pipeline, may set this", parameter.name));
        }
        let is_known = |name: &str| {
            gate.clusters.get(name).is_ok_and(|cluster| !policy.hides(who, name, cluster.labels(), now))
        };
        if let Some((parameter, names)) = definition.given(ValueKind::NextClusters, &ask.parameters)
            && let Some(name) = names.split(',').map(str::trim).find(|name| !is_known(name))
        {
            return Err(format!("{}: there is no cluster '{name}'", parameter.name));
        }
        Ok(())
    }
}

impl Gate {
    /// Plans a stored request again, and compares the result with its plan. Writes nothing.
    pub async fn compare_plan(&self, request: &Request) -> Result<PlanComparison, LedgerError> {
        let (policy, ask) = (self.policy.current(), &request.ask);
        let Some(who) = identity::who(&policy, &self.ledger, &ask.actor).await? else {
            return Ok(PlanComparison::Different);
        };
        let corrects = corrected_by(&self.ledger, request).await?;
        // Use the id and the creation time of the stored request, because its plan contains both.
        let submission = Submission {
            gate: self,
            id: request.id,
            ask: ask.clone(),
            full_parameters: &ask.parameters,
            corrects: &corrects,
            who: &who,
            policy: &policy,
            now: request.created_at,
        };
        match submission.plan().await {
            Ok(planned) if planned.plan.has_digest(&request.digest, self.ledger.keys()) => {
                Ok(PlanComparison::Same)
            }
            Ok(_) | Err(Unplanned::Rejected(_)) => Ok(PlanComparison::Different),
            Err(Unplanned::RefusedByRule { reason, .. }) => Ok(PlanComparison::Refused { reason }),
            Err(Unplanned::Ledger(error)) => Err(error),
        }
    }
}

/// The result of planning a stored request again.
#[derive(Debug, PartialEq, Eq)]
pub enum PlanComparison {
    Same,
    /// The plan has changed, or cannot be made any more.
    Different,
    /// The policy now refuses the request, for example during a freeze.
    Refused {
        reason: String,
    },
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
    Rejected(Rejection),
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
    /// Returns a rejection with the text `why`. Hides secrets, because `why` can quote parameters.
    pub(super) fn no_plan(why: impl ToString) -> Unplanned {
        Unplanned::Rejected(Rejection::NoPlan(truncate_error(&hide(&why.to_string()))))
    }

    pub(super) fn refused(refusal: Refusal) -> Unplanned {
        Unplanned::Rejected(Rejection::Refused(refusal))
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
        let why = truncate_error(&hide(&error.to_string()));
        Unplanned::Rejected(match error {
            PlanError::Database(error) => return Unplanned::Ledger(error),
            PlanError::Nothing(_) => Rejection::NoChange(why),
            PlanError::NotFound(_) | PlanError::Cluster(ClusterError::NotFound { .. }) => {
                Rejection::NotFound(why)
            }
            PlanError::Occupied(reason) => {
                Rejection::Refused(Refusal::Policy { reason: truncate_error(&reason) })
            }
            error if error.is_unavailable() => Rejection::Unavailable(why),
            _ => Rejection::NoPlan(why),
        })
    }
}

/// Returns the refusal if the policy refuses the request whatever its plan is.
fn refusal_before_planning(policy: &Policy, asked: RequestFacts<'_>) -> Option<Unplanned> {
    let ExplainedDecision { decision, trace, obstacle } = policy.refusal_before_planning(asked)?;
    let Decision::Refuse { rule, reason, demands } = decision else { return None };
    Some(Unplanned::RefusedByRule { rule, reason, demands, trace, obstacle })
}

fn unknown_action(catalogue: &catalogue::Catalogue, name: &str) -> Refusal {
    let known: Vec<&str> = catalogue.actions().iter().map(|action| action.name()).collect();
    Refusal::Invalid { reason: format!("There is no action '{name}'{}", suggestion(name, &known)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_database_connection_is_an_error_and_no_answer_about_the_plan() {
        let source = std::io::Error::from(std::io::ErrorKind::ConnectionReset).into();
        let error = PlanError::from(LedgerError::Sql { what: "list requests", source });
        assert!(matches!(Unplanned::from(error), Unplanned::Ledger(_)));
    }
}
