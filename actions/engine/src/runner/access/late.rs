//! Waits for writes that got no answer, and can still arrive.

use super::client::ClusterAccess;
use crate::runner::lease::Result;
use crate::runner::records::history::History;
use jiff::Timestamp;
use model::{ObjectRef, Step};

/// If `step` deletes an object, waits until no unanswered creation of it can arrive. Otherwise
/// that creation would find the name free, and its object would stay (G6).
pub(crate) async fn wait_for_late_creation(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    step: &Step,
) -> Result<()> {
    let Step::Delete { object, .. } = step else { return Ok(()) };
    let Some(end) = history.unanswered_at(step).map(|at| at + access.can_arrive_for()) else { return Ok(()) };
    let ObjectRef { kind, name, .. } = object;
    let line = format!(
        "Petrel deletes {kind} {name} within a minute. Until then, a lost call could create it again."
    );
    wait_until(access, end.min(access.lease.now() + access.can_arrive_for()), &line).await
}

/// Waits until a write that got no answer at `unanswered_at` can no longer arrive. Otherwise it
/// could overwrite a later step, the undo, or the next request (G5).
pub(crate) async fn wait_for_late_write(access: &ClusterAccess<'_>, unanswered_at: Timestamp) -> Result<()> {
    let line = "Waiting for up to a minute, because an unanswered call could still arrive.";
    wait_until(access, unanswered_at + access.can_arrive_for(), line).await
}

/// Shows `line` on the card meanwhile.
async fn wait_until(access: &ClusterAccess<'_>, end: Timestamp, line: &str) -> Result<()> {
    let lease = access.lease;
    if end < lease.now() {
        return Ok(());
    }
    lease.show_progress(line).await?;
    lease.pause(lease.ledger.clock().until(end)).await?;
    lease.clear_progress().await
}
