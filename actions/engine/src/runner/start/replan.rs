//! Replaces a plan that became outdated before the first change of its run (G3).

use super::compare::adapts;
use super::waiting::{cancelled_before_change, check_approvers};
use crate::runner::attempt::Attempt;
use crate::runner::halt::Halt;
use crate::runner::lease::Result;
use crate::runner::permit::overtaken;
use crate::{gate, identity};
use actions::catalogue;
use actions::policy::{Facts, RequestFacts, refused_by};
use jiff::{SignedDuration, Timestamp};
use ledger::{Activity, Replan, ReplanOutcome};
use model::outcome::{Advice, Reason};
use model::{Decision, Plan, Request, Step};
use std::ops::ControlFlow::Break;

/// Maximum number of plans for one request. Without a limit, a request could be planned for ever.
const MAX_PLANS: u32 = 5;

/// Replaces a plan that became outdated before the run's first change, and asks people again
/// (G3).
pub(crate) async fn replan(attempt: &Attempt<'_>, plan: &Plan, now: Timestamp) -> Result<Halt> {
    let (ledger, fence, request) = (&attempt.runner.ledger, attempt.lease.fence(), attempt.request());
    if request.ask.not_before.is_some() {
        return Box::pin(adapt(attempt, plan, now)).await;
    }
    if request.revision >= MAX_PLANS {
        let why = format!("the plan has changed {MAX_PLANS} times");
        return Ok(Halt::nothing_done(Reason::error(why), Advice::CheckControllers));
    }
    let ask = &request.ask;
    let masked = catalogue::masked_plan(plan, ledger.keys());
    let policy = attempt.runner.policy.current();
    let count = || {
        ledger.requests().activity(&ask.person, ask.judged_action(), &ask.target, policy.needed_counts(), now)
    };
    let activity = without_request(attempt.lease.write(count).await?, request, now);
    let (version, cluster_labels) = (policy.version(), attempt.access.cluster.labels());
    let who = attempt.lease.write(|| identity::who(&policy, ledger, &ask.actor)).await?;
    // Ignore the identity if it belongs to another person now.
    let who = who.filter(|who| who.person == ask.person);
    let (mut decision, limits) = match &who {
        Some(who) if policy.has_lost_any(who, &ask.oidc_groups) => {
            (Decision::refuse("default".into(), gate::LOST_GROUPS.into()), Vec::new())
        }
        Some(who) => {
            let asked = RequestFacts { who, ask, cluster_labels, activity: &activity, now };
            let facts = Facts { asked, plan: &masked.plan };
            (policy.decide(facts).decision, policy.concurrency_limits(facts))
        }
        None => {
            let reason = format!(
                "the cluster has changed, and the policy no longer knows {}, who asked for this",
                ask.actor
            );
            (Decision::refuse("default".into(), reason), Vec::new())
        }
    };
    if matches!(decision, Decision::Allow { .. })
        && let Some(why) = overtaken::newer_change(attempt.lease, attempt.request(), plan).await?
    {
        return Ok(Halt::nothing_done(Reason::Vetoed(why), Advice::RequestIfNeeded));
    }
    if !matches!(decision, Decision::Refuse { .. })
        && let Some(reason) = attempt.runner.policy.objection(request.id, ask, &masked.plan, now).await
    {
        decision = Decision::refuse(gate::COMPLIANCE.into(), reason);
    }
    loop {
        let replan = Replan { plan, masked: &masked, decision: &decision, policy: version, cluster_labels };
        let outcome = attempt.lease.write(|| ledger.runs().replan(fence, replan, &limits, now)).await?;
        match outcome {
            ReplanOutcome::Stored(_) => return Ok(Halt::Replanned),
            ReplanOutcome::Cancelled(by) => {
                return Ok(cancelled_before_change(attempt.runner, &by).await);
            }
            // Other requests have reached the concurrency limit since the counts were read.
            // Store the new plan as refused. That write cannot hit the limit again.
            ReplanOutcome::LimitReached(limit) => {
                let Some(who) = &who else { unreachable!("a refused plan has no limits") };
                decision = refused_by(&limit, who, ask);
            }
        }
    }
}

/// Replaces the plan at a planned start if the approval covers the new one (G3), whose undo restores
/// the present values (G7). Otherwise ends the run, because nobody may be there to check a new plan.
async fn adapt(attempt: &Attempt<'_>, plan: &Plan, now: Timestamp) -> Result<Halt> {
    let (runner, fence, request) = (attempt.runner, attempt.lease.fence(), attempt.request());
    let masked = catalogue::masked_plan(plan, runner.ledger.keys());
    let is_covered = adapts(&runner.catalogue, request)
        && request.revision < MAX_PLANS
        && stays_within(attempt.plan(), plan)
        && gate::approval_covers(&runner.clusters, &runner.policy.current(), request, &masked.plan, now);
    if !is_covered {
        let why = "the cluster has changed since the approval, and the plan would be different now";
        return Ok(Halt::nothing_done(Reason::error(why), Advice::RequestAgain));
    }
    if let Break(halt) = check_approvers(&attempt.permits, attempt.history()).await? {
        return Ok(halt);
    }
    match attempt.lease.write(|| runner.ledger.runs().adapt_plan(fence, plan, &masked, now)).await? {
        Some(by) => Ok(cancelled_before_change(attempt.runner, &by).await),
        None => Ok(Halt::Replanned),
    }
}

/// Returns true if a new plan has the goal of the approved one, changes no other objects, and has no
/// danger that the approvers have not seen. The goal is in [`model::Flow::basis`].
fn stays_within(approved: &Plan, new_plan: &Plan) -> bool {
    let is_approved = |step: &Step| match step {
        Step::Patch { object, .. } => approved
            .steps
            .iter()
            .any(|old| matches!(old, Step::Patch { object: seen, .. } if seen.is_same(object))),
        Step::Wait { .. } => true,
        _ => approved.steps.contains(step),
    };
    new_plan.flow == approved.flow
        && new_plan.risk <= approved.risk
        && new_plan.steps.iter().all(is_approved)
        && approved.blast.covers_dangers_of(&new_plan.blast)
}

/// Returns the policy's counts without this request, so that it does not block itself.
fn without_request(activity: Activity, request: &Request, now: Timestamp) -> Activity {
    let recent = u32::from(now.duration_since(request.created_at) < SignedDuration::from_hours(1));
    Activity {
        person_last_hour: activity.person_last_hour.saturating_sub(recent),
        action_last_hour: activity.action_last_hour.saturating_sub(recent),
        cluster_last_hour: activity.cluster_last_hour.saturating_sub(recent),
        person_running: activity.person_running.saturating_sub(1),
        action_running: activity.action_running.saturating_sub(1),
        cluster_running: activity.cluster_running.saturating_sub(1),
        target_busy: activity.target_busy.filter(|busy| *busy != request.id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_adapted_plan_may_leave_out_objects_but_add_none() {
        let patch = |name: &str| Step::Patch {
            object: model::examples::object(name),
            kind: model::PatchKind::Merge,
            body: serde_json::json!({"spec": {"replicas": 6}}),
        };
        let plan =
            |steps: Vec<Step>| Plan { steps, risk: model::Risk::Medium, ..model::examples::plan("cart") };
        let (approved, fewer) = (plan(vec![patch("cart"), patch("web")]), plan(vec![patch("web")]));
        assert!(stays_within(&approved, &fewer));

        let mut others = vec![fewer; 5];
        others[0].steps.push(patch("db"));
        others[1].steps.push(Step::Suspend { owner: model::examples::object("web"), cluster: None });
        others[2].risk = model::Risk::High;
        others[3].flow.basis = Some("other sizes".into());
        others[4]
            .blast
            .serious_warnings
            .push(model::Danger::WebhookChangesTemplate { workload: "web".into() });
        for other in others {
            assert!(!stays_within(&approved, &other), "{other:?}");
        }
    }
}
