//! Reads objects, and waits while the cluster does not respond.

use super::client::ClusterAccess;
use super::outages::is_transient;
use super::retry::{Retry, Setback};
use crate::runner::lease::Result;
use actions::listed::ListedObjects;
use cluster::ClusterError;
use model::{ObjectRef, Plan, Step};
use serde_json::Value;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

/// The current state of a step's object.
pub(crate) enum ObjectState {
    Object(Value),
    Missing,
    /// The cluster refuses to return the object, or did not respond in time.
    Unreadable(String),
}

pub(crate) async fn read_object_of(access: &ClusterAccess<'_>, step: &Step) -> Result<ObjectState> {
    let Some(object) = step.object() else { return Ok(ObjectState::Missing) };
    read_object(access, object).await
}

pub(crate) async fn read_object(access: &ClusterAccess<'_>, object: &ObjectRef) -> Result<ObjectState> {
    let is_cluster_lost = access.is_undoing && access.has_lost_cluster.load(Relaxed);
    let mut retry = Retry::within(access, if is_cluster_lost { Duration::ZERO } else { access.timeout() });
    let state = loop {
        access.lease.ensure_active()?;
        match access.cluster.get(object).await {
            Ok(seen) => break ObjectState::Object(seen),
            Err(ClusterError::NotFound { .. }) => break ObjectState::Missing,
            Err(error) => {
                if access.may_retry(&error, retry.began)
                    && retry.again(access, Setback::Error(&error)).await?
                {
                    continue;
                }
                if access.is_undoing && !access.must_undo() && !is_cluster_lost && is_transient(&error) {
                    // If only this object is unreadable, the next one still gets its retries.
                    access.has_lost_cluster.store(!Box::pin(access.cluster.answers()).await, Relaxed);
                }
                break ObjectState::Unreadable(error.to_string());
            }
        }
    };
    if !matches!(state, ObjectState::Unreadable(_)) {
        access.has_lost_cluster.store(false, Relaxed);
    }
    retry.finish(access).await?;
    Ok(state)
}

/// The result of `read_with_retries`.
pub(crate) enum ReadOutcome<T> {
    Read(T),
    /// The last error from the cluster.
    Unreadable(ClusterError),
}

/// Repeats a read while the cluster does not respond, and shows the reason on the card.
///
/// Unlike [`read_object`], this takes a deadline, so that several reads can share one. It
/// does not retry lasting refusals, because only the undo of a temporary change or a drill
/// needs that. It also waits if verification has already lost the cluster.
pub(crate) async fn read_with_retries<T, F>(
    access: &ClusterAccess<'_>,
    retry_until: Instant,
    read: impl Fn() -> F,
) -> Result<ReadOutcome<T>>
where
    F: Future<Output = Result<T, ClusterError>>,
{
    let mut retry = Retry::until(access, retry_until);
    let outcome = loop {
        let error = match read().await {
            Err(error) if access.outages.is_part_of_outage(&error) && !retry.is_over() => error,
            Err(error) => break ReadOutcome::Unreadable(error),
            Ok(value) => break ReadOutcome::Read(value),
        };
        retry.wait(access, Setback::Error(&error)).await?;
    };
    retry.finish(access).await?;
    Ok(outcome)
}

/// Returns the time until which reads that begin now are retried.
pub(crate) fn retry_deadline(access: &ClusterAccess<'_>) -> Instant {
    access.lease.instant() + access.timeout()
}

/// Returns the objects of a file that the plan creates or changes, in the order of their steps.
pub(crate) fn objects_of_file(plan: &Plan) -> Vec<&ObjectRef> {
    let writes = plan.steps.iter().filter(|step| matches!(step, Step::Create { .. } | Step::Patch { .. }));
    writes.filter_map(Step::object).collect()
}

/// Lists the objects of a file, and remembers them for the run's next calls.
pub(crate) async fn list_file(access: &ClusterAccess<'_>, plan: &Plan) -> ListedObjects {
    let objects = objects_of_file(plan);
    let listed = ListedObjects::read(&access.cluster, objects.clone()).await;
    for object in objects {
        if let Some(seen) = listed.get(object) {
            access.with_known(object, |known| known.seen = Some(seen.clone()));
        }
    }
    listed
}
