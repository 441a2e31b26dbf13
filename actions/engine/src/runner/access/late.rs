//! Waits for writes that got no answer, and can still arrive.

use super::client::ClusterAccess;
use crate::runner::lease::Result;
use crate::runner::records::history::History;
use jiff::Timestamp;
use model::{ObjectRef, Step};
use std::time::Duration;

/// If `step` deletes an object, waits until no unanswered creation of it can arrive. Otherwise
/// that creation would find the name free, and its object would stay (G6).
pub(crate) async fn wait_for_late_creation(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    step: &Step,
) -> Result<()> {
    let Step::Delete { object, .. } = step else { return Ok(()) };
    let left = history
        .unanswered_at(step)
        .map(|at| (at + access.can_arrive_for()).duration_since(access.lease.now()));
    let Some(Ok(left)) = left.map(Duration::try_from) else { return Ok(()) };
    let ObjectRef { kind, name, .. } = object;
    access
        .lease
        .show_progress(&format!(
            "Petrel deletes {kind} {name} within a minute. Until then, a lost call could create it again."
        ))
        .await?;
    access.lease.pause(left.min(access.can_arrive_for())).await?;
    access.lease.clear_progress().await
}

/// Waits until a write that got no answer at `unanswered_at` can no longer arrive. Otherwise it
/// could overwrite a later step, the undo, or the next request (G5).
pub(crate) async fn wait_for_late_write(access: &ClusterAccess<'_>, unanswered_at: Timestamp) -> Result<()> {
    let left = (unanswered_at + access.can_arrive_for()).duration_since(access.lease.now());
    let Ok(left) = Duration::try_from(left) else { return Ok(()) };
    access
        .lease
        .show_progress("Waiting for up to a minute, because an unanswered call could still arrive.")
        .await?;
    access.lease.pause(left).await?;
    access.lease.clear_progress().await
}
