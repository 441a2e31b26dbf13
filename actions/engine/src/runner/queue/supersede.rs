//! After a successful run, cancels the waiting requests that it has made obsolete. This only
//! saves people a needless vote. A request that is not cancelled here still ends at the check
//! before its first change.

use crate::runner::worker::Runner;
use crate::{gate, identity};
use actions::catalogue::{self, Catalogue, PlanContext, PlanError, relative};
use ledger::{LedgerError, RequestFilter};
use model::outcome::{Advice, Outcome, Reason};
use model::{MaskedPlan, MaskedStep, Request, RequestState, Step, UndoWhen};

/// Cancels waiting requests that the finished request `done` has made obsolete.
pub(crate) async fn cancel_same(runner: &Runner, done: &Request) -> Result<(), LedgerError> {
    if !is_lasting_patch(&done.plan) && !is_relative(&runner.catalogue, &done.plan) {
        return Ok(());
    }
    let filter = RequestFilter {
        states: vec![RequestState::Awaiting],
        targets: vec![done.plan.target.key()],
        limit: 20,
        ..RequestFilter::default()
    };
    for listed in runner.ledger.requests().list(&filter).await? {
        let Some(waiting) = runner.ledger.requests().view(listed.id).await?.map(|view| view.request) else {
            continue;
        };
        if let Some(note) = why_obsolete(runner, &waiting, done).await {
            runner.ledger.requests().supersede(&waiting, done.id, note, runner.ledger.now()).await?;
        }
    }
    Ok(())
}

/// Returns true if a plan only patches its target, for good. Planning it again is cheap, and needs
/// no secret parameter.
fn is_lasting_patch(plan: &MaskedPlan) -> bool {
    let mut changes = plan.steps.iter().map(MaskedStep::for_display).filter(|step| step.is_change());
    catalogue::is_built_in(&plan.action)
        && !plan.flow.policy_per_object
        && plan.flow.undo != UndoWhen::Always
        && !plan.is_drill()
        && changes.all(|step| matches!(step, Step::Patch { .. }))
}

/// Returns true if a plan goes back one release, for good.
fn is_relative(actions: &Catalogue, plan: &MaskedPlan) -> bool {
    plan.flow.undo != UndoWhen::Always
        && actions.action(&plan.action).is_some_and(|action| action.is_relative(&plan.parameters))
}

/// Returns true if `waiting` asks for exactly the change of `done`.
fn is_superseded(waiting: &Request, done: &Request) -> bool {
    let plan = &waiting.plan;
    may_cancel(waiting, done)
        && plan.action == done.plan.action
        && plan.parameters == done.plan.parameters
        && plan.steps == done.plan.steps
}

/// Returns why the request `done` has made `waiting` obsolete, or `None` if it may still be needed.
/// Plans `waiting` again, because the same command can have a second effect, as `scale +2` does.
async fn why_obsolete(runner: &Runner, waiting: &Request, done: &Request) -> Option<String> {
    let (ask, plan) = (&waiting.ask, &waiting.plan);
    let is_same = is_superseded(waiting, done);
    if !(is_same && is_relative(&runner.catalogue, plan)
        || is_lasting_patch(plan) && may_cancel(waiting, done))
    {
        return None;
    }
    let policy = runner.policy.current();
    let action = runner.catalogue.action(&plan.action)?;
    let cluster = runner.clusters.get(&plan.target.cluster).ok()?;
    let cluster = identity::cluster_for(&ask.person, &policy, &cluster).ok()?;
    let context = PlanContext {
        action: action.name(),
        catalogue: &runner.catalogue,
        risk: action.definition().risk,
        cluster: &cluster,
        target: &ask.target,
        parameters: &plan.parameters,
        request: waiting.id,
        at: waiting.created_at,
        may_read: &|scope| gate::may_read(&runner.clusters, &policy, waiting, scope, runner.ledger.now()),
        person: &ask.person,
        approved: None,
        corrects: &[],
        may_name_all: policy.allows_all_queries(),
        ledger: Some(&runner.ledger),
    };
    // The end of a temporary change can make the request necessary again.
    if catalogue::has_temporary_change(&context).await.ok()? {
        return None;
    }
    let repeated = format!("no longer needed: request {} has made the same change", done.id.short());
    if is_same && is_relative(&runner.catalogue, plan) {
        return Some(repeated);
    }
    match action.plan(context).await {
        Err(PlanError::Nothing(_)) if is_same => Some(repeated),
        Err(PlanError::Nothing(why)) => {
            Some(format!("nothing was done: after request {}, {why}", done.id.short()))
        }
        // One step back would now lead to the release that the rollback was meant to remove.
        Ok(anew) if is_relative(&runner.catalogue, plan) => {
            let anew = catalogue::masked_plan(&anew, runner.ledger.keys()).plan;
            (!relative::have_same_goal(plan, &anew)).then(|| {
                Outcome::nothing_done(Reason::ReleaseChanged(done.id), Advice::ChooseRevision).to_string()
            })
        }
        _ => None,
    }
}

/// Returns true if `waiting` has the target of `done`, is not automatic and has no planned start.
fn may_cancel(waiting: &Request, done: &Request) -> bool {
    let ask = &waiting.ask;
    // Leave requests of healing rules and schedules alone. They withdraw their own requests, and
    // would mistake a cancellation for a person's refusal.
    let is_automatic = ask.actor.is_alert() || matches!(ask.actor.kind(), "schedule" | "forecast");
    !is_automatic && ask.not_before.is_none() && waiting.plan.target == done.plan.target
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples;
    use serde_json::json;

    #[test]
    fn a_request_that_could_still_have_an_effect_keeps_waiting() {
        let done = examples::request("checkout", examples::allow());
        let waiting = examples::request("checkout", examples::needs(2));
        assert!(is_lasting_patch(&done.plan) && is_superseded(&waiting, &done));
        let mut temporary = done.plan.clone();
        temporary.flow.undo = UndoWhen::Always;
        assert!(!is_lasting_patch(&temporary));

        let mut others = vec![waiting; 5];
        others[0].ask.not_before = Some(examples::at(3600));
        others[1].ask.actor = "schedule:night".parse().unwrap();
        others[2].plan.target.uid = Some("another".into());
        others[3].plan.parameters = json!({"replicas": "+3"});
        others[4].plan.steps.clear();
        for other in others {
            assert!(!is_superseded(&other, &done), "{other:?}");
        }
    }
}
