//! At the end of a run, Petrel gives up ownership of the fields that it changed.
//! Otherwise the next server-side apply, for example by Helm, would fail with a conflict.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::lease::Result;
use crate::runner::permit::permits::cleanup_permit;
use crate::runner::records::footprints::{applied_before, applied_before_request};
use crate::runner::records::history::History;
use actions::catalogue::undone_request;
use actions::watcher;
use cluster::{Cluster, ClusterError, KnownObject};
use futures::{StreamExt, TryStreamExt, stream};
use ledger::{Ledger, RequestView};
use model::{ObjectRef, Outcome, Plan, RequestState, Step, StepState};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time for retries. The next run on the object tries again.
const WITHIN: Duration = Duration::from_secs(5);
const AT_ONCE: usize = 16;

/// Leaves the changed objects to other tools.
pub(crate) async fn hand_back(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    ended: &Outcome,
) -> Result<()> {
    // Store the versions first, because Petrel's field manager shows which request made the change.
    Box::pin(store_unwatched_versions(&access.lease.ledger, &access.cluster, history)).await;
    disown(access, history, ended).await
}

/// Gives up ownership of the changed fields. A failure here does not change the run's result.
/// Call this before the result is stored, so that another worker repeats it after a crash.
async fn disown(access: &ClusterAccess<'_>, history: History<'_>, ended: &Outcome) -> Result<()> {
    if history.last_change().is_none() && ended.state() != RequestState::Unknown {
        return Ok(());
    }
    let (lease, plan) = (access.lease, history.plan);
    let undone = match undone_request(&plan.action, &plan.parameters) {
        Some(id) => lease.write(|| lease.ledger.requests().view(id)).await?.map(Box::new),
        None => None,
    };
    let undone = undone.as_deref();
    let give_up = access.lease.instant() + WITHIN;
    let changed = changed(history.plan);
    let disown = |(object, created, hub)| disown_one(access, history, undone, object, created, hub, give_up);
    stream::iter(changed).map(Ok).try_for_each_concurrent(AT_ONCE, disown).await
}

async fn disown_one(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    undone: Option<&RequestView>,
    object: &ObjectRef,
    created: bool,
    hub: Option<&str>,
    give_up: Instant,
) -> Result<()> {
    let Ok(cluster) = access.named_or_own(hub) else { return Ok(()) };
    let mut retry = Retry::until(access, give_up);
    let mut known =
        if hub.is_none() { access.with_known(object, std::mem::take) } else { KnownObject::default() };
    known.applied = applied_before(history, object);
    // The fields that an undo brings back are those of the earlier file again.
    if let Some(undone) = undone {
        known.applied.extend(&applied_before_request(undone, object));
    }
    loop {
        match cluster.disown_known(&cleanup_permit(access.lease)?, object, created, &known).await {
            Ok(()) | Err(ClusterError::NotFound { .. }) => return Ok(()),
            Err(error) if access.outages.is_part_of_outage(&error) && !retry.is_over() => {
                known.seen = None;
                retry.wait(access, Setback::Outdated).await?;
            }
            Err(error) => {
                tracing::warn!(
                    %error, object.kind, object.name,
                    "cannot remove Petrel from the object's managedFields; a later server-side apply may report a conflict"
                );
                return Ok(());
            }
        }
    }
}

/// Returns each changed object once, whether `apply` has created it, and its cluster if that is not
/// the cluster of the target.
/// Leaves out other created objects, such as Jobs, because no other tool manages them.
fn changed(plan: &Plan) -> Vec<(&ObjectRef, bool, Option<&str>)> {
    let mut objects = Vec::new();
    for step in plan.steps.iter().flat_map(Step::with_inner).chain(&plan.undo) {
        let object = match step {
            Step::Patch { object, .. } | Step::Subresource { object, .. } => (object, false, None),
            Step::Suspend { owner, cluster } => (owner, false, cluster.as_deref()),
            Step::Create { object, .. } if plan.flow.policy_per_object => (object, true, None),
            _ => continue,
        };
        if !objects.contains(&object) {
            objects.push(object);
        }
    }
    objects
}

/// Stores the new versions of changed objects whose kind no cluster watcher covers, such as
/// Secrets.
async fn store_unwatched_versions(ledger: &Ledger, cluster: &Cluster, history: History<'_>) {
    let done = history.records.iter().filter(|record| record.state == StepState::Done);
    let steps = done.filter_map(|record| history.plan.step(record.phase, record.index));
    let mut seen = Vec::new();
    for object in steps.filter_map(Step::object).filter(|object| !watcher::is_watched(&object.kind)) {
        let live = cluster.get(object).await.ok();
        seen.extend(live.and_then(|live| watcher::unwatched(cluster, &live, ledger.keys())));
    }
    if seen.is_empty() {
        return;
    }
    if let Err(error) = ledger.inventory().store_unwatched(cluster.name(), &seen).await {
        tracing::warn!(%error, "cannot store the versions of changed objects");
    }
}
