//! Ends a run whose conditions hold, unless it must wait for signals or for a GitOps sync.

use super::confirm::{succeeded, verify_again, wait_for_sync};
use super::signals::{SignalState, judge};
use crate::runner::attempt::Attempt;
use crate::runner::halt::{OrHalt, Stop, or_halt};
use crate::runner::lease::Result;
use model::Health;
use model::outcome::{Reason, Remark};
use std::ops::ControlFlow::Continue;

/// If somebody cancels one of these waits, the run has still succeeded.
pub(crate) async fn conclude(attempt: &Attempt<'_>) -> Result<OrHalt<Stop>> {
    let judgement = match Box::pin(judge(attempt)).await? {
        SignalState::Judged(judgement) => judgement,
        SignalState::Open(wait) => {
            or_halt!(attempt.lease.wait_in_queue(*wait).await?);
            None
        }
    };
    if let Some(Health::Worse { found, stays: None }) = &judgement {
        return Ok(Continue(Stop::Undo(Reason::SignalsWorse(found.clone()))));
    }
    if attempt.claim.run.verified
        && attempt.plan().blast.reverted_in_s.is_some()
        && let Some(outcome) = Box::pin(verify_again(&attempt.access, attempt.footprints())).await?
    {
        return Ok(Continue(Stop::end(outcome)));
    }
    if let Some(wait) = wait_for_sync(attempt.history(), attempt.lease.now()) {
        or_halt!(attempt.lease.wait_in_queue(wait).await?);
    }
    let remark =
        judgement.filter(|found| *found != Health::TooLittleTraffic).map(|found| match found.is_unknown() {
            true => Remark::Unverified(found),
            false => Remark::Signals(found),
        });
    Ok(Continue(Stop::end(Box::pin(succeeded(&attempt.access, attempt.history())).await.with(remark))))
}
