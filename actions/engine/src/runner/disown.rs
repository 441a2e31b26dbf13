//! At the end of a run, Petrel gives up ownership of the fields that it changed.
//! Otherwise the next server-side apply, for example by Helm, would fail with a conflict.

use super::attempt::Attempt;
use super::checks::permit::{self, Permit};
use super::queue::lease::Result;
use super::retry::{Retry, Setback};
use cluster::{Cluster, ClusterError, KnownObject};
use futures::{StreamExt, TryStreamExt, stream};
use model::{ObjectRef, Outcome, Plan, RequestState, Step};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time for retries. The next run on the object tries again.
const WITHIN: Duration = Duration::from_secs(5);
const AT_ONCE: usize = 16;

/// Gives up ownership of the changed fields. A failure here does not change the run's result.
/// Call this before the result is stored, so that another worker repeats it after a crash.
pub(crate) async fn disown(attempt: &Attempt<'_>, ended: &Outcome) -> Result<()> {
    if attempt.history().last_change().is_none() && ended.state() != RequestState::Unknown {
        return Ok(());
    }
    let give_up = Instant::now() + WITHIN;
    let changed = changed(attempt.plan());
    let disown = |(object, created, hub)| disown_one(attempt, object, created, hub, give_up);
    stream::iter(changed).map(Ok).try_for_each_concurrent(AT_ONCE, disown).await
}

async fn disown_one(
    attempt: &Attempt<'_>,
    object: &ObjectRef,
    created: bool,
    hub: Option<&str>,
    give_up: Instant,
) -> Result<()> {
    let Ok(cluster) = attempt.cluster_or_own(hub) else { return Ok(()) };
    let mut retry = Retry::within(give_up.saturating_duration_since(Instant::now()));
    let mut known =
        if hub.is_none() { attempt.with_known(object, std::mem::take) } else { KnownObject::default() };
    loop {
        match send(&permit::for_cleanup(attempt)?, &cluster, object, created, &known).await {
            Ok(()) | Err(ClusterError::NotFound { .. }) => return Ok(()),
            Err(error) if attempt.outages.is_part_of_outage(&error) && !retry.is_over() => {
                known.seen = None;
                retry.wait(attempt, Setback::Outdated).await?;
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

async fn send(
    _: &Permit,
    cluster: &Cluster,
    object: &ObjectRef,
    created: bool,
    known: &KnownObject,
) -> Result<(), ClusterError> {
    cluster.disown_known(object, created, known).await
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
