//! Stores that a run has begun its undo.

use crate::runner::lease::{Result, RunLease};
use model::Phase;
use model::outcome::Reason;
use text::shorten::truncate_error;

/// The start of an undo. The runner stores it once, just before the first record of an undo step.
pub(crate) struct UndoStart<'a> {
    reason: &'a Reason,
    is_stored: bool,
}

impl<'a> UndoStart<'a> {
    pub fn new(reason: &'a Reason, stored_phase: Phase) -> UndoStart<'a> {
        UndoStart { reason, is_stored: stored_phase == Phase::Undo }
    }

    pub fn is_planned_end(&self) -> bool {
        *self.reason == Reason::TimeIsOver
    }
}

/// Stores that the run is undoing its changes, unless that is already stored.
pub(crate) async fn begin_undo(lease: &RunLease, start: &mut UndoStart<'_>) -> Result<()> {
    if !start.is_stored {
        let (ledger, fence, reason) = (&lease.ledger, lease.fence(), start.reason);
        let because = truncate_error(&reason.to_string());
        lease.write(|| ledger.runs().begin_undo(fence, reason.cause(), &because, lease.now())).await?;
        start.is_stored = true;
    }
    Ok(())
}
