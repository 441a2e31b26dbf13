//! After a success, cancels the requests that wait for approval of the same change.
//! This only saves people a vote. If it is missed, the check before the first change ends them.

use super::worker::Runner;
use crate::catalogue::{self, PlanContext, PlanError};
use crate::{gate, identity};
use jiff::Timestamp;
use ledger::{LedgerError, MaskedPlan, Request, RequestFilter, RequestState, UndoWhen};

/// Cancels the waiting requests whose change the run of `done` has just made.
pub(super) async fn cancel_same(runner: &Runner, done: &Request) -> Result<(), LedgerError> {
    if !has_no_second_effect(&done.plan) {
        return Ok(());
    }
    let filter = RequestFilter {
        states: vec![RequestState::Awaiting],
        targets: vec![done.plan.target.key()],
        limit: 20,
        ..RequestFilter::default()
    };
    for waiting in runner.ledger.requests(&filter).await? {
        if is_superseded(&waiting, done) || has_its_images(runner, &waiting, done).await {
            runner.ledger.supersede(&waiting, done.id, Timestamp::now()).await?;
        }
    }
    Ok(())
}

/// Returns true if the same request changes nothing after this plan has succeeded.
/// Returns false for actions that are not known to behave like that.
fn has_no_second_effect(plan: &MaskedPlan) -> bool {
    let sets_a_state = match plan.action.as_str() {
        "rollback" | "set-image" | "pause" | "resume" => true,
        // A relative change such as `+2` is a text.
        "scale" => plan.parameters["replicas"].is_number(),
        name => catalogue::action(name).is_some_and(|action| action.goes_back(&plan.parameters)),
    };
    sets_a_state && plan.flow.undo != UndoWhen::Always
}

/// Returns true if `waiting` asks for exactly the change of `done`.
fn is_superseded(waiting: &Request, done: &Request) -> bool {
    let plan = &waiting.plan;
    may_cancel(waiting, done)
        && plan.action == done.plan.action
        && plan.parameters == done.plan.parameters
        && plan.steps == done.plan.steps
}

/// Returns true if `waiting` is a `set-image`, and the rollback `done` has set the same images.
async fn has_its_images(runner: &Runner, waiting: &Request, done: &Request) -> bool {
    let (ask, plan) = (&waiting.ask, &waiting.plan);
    let is_candidate = plan.action == "set-image" && done.plan.action == "rollback";
    if !is_candidate || !has_no_second_effect(plan) || !may_cancel(waiting, done) {
        return false;
    }
    let policy = runner.policy.current();
    let Some(action) = catalogue::action(&plan.action) else { return false };
    let Ok(cluster) = runner.clusters.get(&plan.target.cluster) else { return false };
    let Ok(cluster) = identity::cluster_for(&ask.person, &policy, &cluster) else { return false };
    let context = PlanContext {
        action: action.name(),
        cluster: &cluster,
        target: &ask.target,
        parameters: &plan.parameters,
        request: waiting.id,
        at: waiting.created_at,
        may_read: &|scope| gate::may_read(&runner.clusters, &policy, waiting, scope, Timestamp::now()),
        person: &ask.person,
        approved: None,
        ledger: Some(&runner.ledger),
    };
    matches!(action.plan(context).await, Err(PlanError::Nothing(_)))
}

/// Returns true if `waiting` has the target of `done`, is not automatic and has no planned start.
fn may_cancel(waiting: &Request, done: &Request) -> bool {
    let ask = &waiting.ask;
    // Healing rules and schedules withdraw their own requests. They would take a cancellation for
    // a person's refusal.
    let is_automatic = ask.actor.is_alert() || matches!(ask.actor.kind(), "schedule" | "forecast");
    !is_automatic && ask.not_before.is_none() && waiting.plan.target == done.plan.target
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::testing;
    use serde_json::json;

    #[test]
    fn a_request_that_could_still_have_an_effect_keeps_waiting() {
        let done = testing::request("checkout", testing::allow());
        let waiting = testing::request("checkout", testing::needs(2));
        assert!(has_no_second_effect(&done.plan) && is_superseded(&waiting, &done));

        let mut plans = vec![done.plan.clone(); 4];
        plans[0].parameters = json!({"replicas": "+3"});
        plans[1].action = "restart".into();
        plans[2].action = "run-job".into();
        plans[3].flow.undo = UndoWhen::Always;
        for plan in plans {
            assert!(!has_no_second_effect(&plan), "{plan:?}");
        }

        let mut others = vec![waiting; 5];
        others[0].ask.not_before = Some(testing::at(3600));
        others[1].ask.actor = "schedule:night".parse().unwrap();
        others[2].plan.target.uid = Some("another".into());
        others[3].plan.parameters = json!({"replicas": "+3"});
        others[4].plan.steps.clear();
        for other in others {
            assert!(!is_superseded(&other, &done), "{other:?}");
        }
    }
}
