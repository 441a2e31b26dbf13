//! After a successful run, cancels the waiting requests that it has made obsolete. This only
//! saves people a needless vote. A request that is not cancelled here still ends at the check
//! before its first change.

use crate::runner::worker::Runner;
use crate::{gate, identity};
use actions::catalogue::{self, Catalogue, PlanContext, PlanError, relative};
use actions::relation::{is_lasting_patch, is_superseded, may_cancel};
use ledger::{LedgerError, RequestFilter};
use model::outcome::{Advice, Outcome, Reason};
use model::{MaskedPlan, Request, RequestState, UndoWhen};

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

/// Returns true if a plan goes back one release, for good.
fn is_relative(actions: &Catalogue, plan: &MaskedPlan) -> bool {
    plan.flow.undo != UndoWhen::Always
        && actions.action(&plan.action).is_some_and(|action| action.is_relative(&plan.parameters))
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
        premises: catalogue::Premises::default(),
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
