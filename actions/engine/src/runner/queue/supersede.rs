//! After a successful run, cancels the waiting requests that it has made obsolete. This only
//! saves people a needless vote. A request that is not cancelled here still ends at the check
//! before its first change.

use crate::runner::worker::Runner;
use crate::{gate, identity};
use actions::catalogue::{self, Catalogue, PlanError, relative};
use actions::policy::Access;
use actions::relation::{self, Replanned};
use ledger::{LedgerError, RequestFilter};

use model::{MaskedPlan, Request, RequestState, UndoWhen};

/// Cancels waiting requests that the finished request `done` has made obsolete.
pub(crate) async fn cancel_same(runner: &Runner, done: &Request) -> Result<(), LedgerError> {
    if !relation::can_make_obsolete(done, is_relative(&runner.catalogue, &done.plan)) {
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

/// Plans `waiting` again if it may be obsolete, and asks [`relation`] about the result.
async fn why_obsolete(runner: &Runner, waiting: &Request, done: &Request) -> Option<String> {
    let (plan, is_relative) = (&waiting.plan, is_relative(&runner.catalogue, &waiting.plan));
    if !relation::may_be_obsolete(waiting, done, is_relative) {
        return None;
    }
    let policy = runner.policy.current();
    let action = runner.catalogue.action(&plan.action)?;
    let cluster = runner.clusters.get(&plan.target.cluster).ok()?;
    let cluster = identity::cluster_for(&waiting.ask.person, &policy, &cluster).ok()?;
    let may_read =
        |scope: &Access| gate::may_read(&runner.clusters, &policy, waiting, scope, runner.ledger.now());
    let context = runner.plan_context(action, waiting, &plan.parameters, &cluster, &may_read);
    // The end of a temporary change can make the request necessary again.
    if catalogue::has_temporary_change(&context).await.ok()? {
        return None;
    }
    let masked = |anew| catalogue::masked_plan(&anew, runner.ledger.keys()).plan;
    let now = match action.plan(context).await.map(masked) {
        Err(PlanError::Nothing(why)) => Replanned::Nothing(why),
        Ok(anew) if is_relative && !relative::have_same_goal(plan, &anew) => Replanned::OtherRelease,
        _ => Replanned::Open,
    };
    relation::why_obsolete(waiting, done, is_relative, now)
}
