//! Temporary changes and drills (G6). A run records its change before the first write, makes it, and
//! leaves it to the sweep. The sweep queues the undo when the time is over, or at once if the run
//! cannot go on. The undo compares each object with its footprint, like any other.

use super::halt::{Halt, OrHalt};
use super::lease::{Result, RunLease};
use super::records::journal::Journal;
use super::records::result::StepResult;
use jiff::{SignedDuration, Timestamp};
use ledger::LeftToSweep;
use model::Plan;
use std::ops::ControlFlow::{Break, Continue};

/// How long the end of a drill waits for a repair that is still running.
pub(crate) const REPAIR_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

/// Stores the record of a temporary change or a drill. No permit comes without it.
pub(crate) async fn record(lease: &RunLease, plan: &Plan) -> Result<()> {
    if !plan.is_short_lived() {
        return Ok(());
    }
    let (ledger, now) = (&lease.ledger, lease.now());
    // The time of a drill counts from its fault. That of any other change counts from its check.
    let until = plan.is_drill().then(|| now + plan.verification_timeout());
    lease.write(|| ledger.temporary().open(lease.fence(), until, now)).await?;
    Ok(())
}

/// Leaves a change that is in effect to the sweep. The run goes on once its time is over, or
/// somebody has ended it early.
pub(crate) async fn keep_until(journal: &Journal<'_>, until: Timestamp) -> Result<OrHalt<StepResult>> {
    let (ledger, now) = (&journal.lease.ledger, journal.lease.now());
    let change = journal.claim.temporary.as_ref();
    if now < until && change.is_none_or(|change| change.ended_by.is_none()) {
        let is_new = change.is_none_or(|change| change.until.is_none());
        let left = LeftToSweep::InEffect { until, way_back: journal.history().records };
        let leave = || ledger.temporary().leave_to_sweep(journal.lease.fence(), left, now);
        match journal.lease.write(leave).await? {
            None => return Ok(Break(Halt::Waits)),
            // The change has never taken effect, so no part of it may last.
            Some(by) if is_new && journal.claim.plan.has_lasting_part() => {
                return Ok(Continue(StepResult::Cancelled(by)));
            }
            Some(_) => {}
        }
    }
    Ok(Continue(StepResult::Done))
}

/// Leaves the target of a cancelled change to its correction, if it has one. An undo in between would
/// make the correction's plan outdated, and could remove pods that it needs.
pub(crate) async fn make_way(lease: &RunLease) -> Result<OrHalt> {
    let leave =
        || lease.ledger.temporary().leave_to_sweep(lease.fence(), LeftToSweep::Cancelled, lease.now());
    Ok(if lease.write(leave).await?.is_none() { Break(Halt::Waits) } else { Continue(()) })
}
