//! Checks the conditions of a verification until they hold, fail, or time is up.

use super::check::{CheckResult, Verifier};
use super::end::{OnCancel, WatchEnd};
use super::report::WatchReporter;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::retry::yield_to_better_connection;
use crate::runner::attempt::Attempt;
use crate::runner::lease::{Backoff, Result};
use crate::runner::records::history::History;
use crate::runner::temporary::REPAIR_TIMEOUT;
use cluster::readiness::{ReadFailure, Readiness, VerifyDeadline};
use connect::trace;
use jiff::Timestamp;
use model::{Condition, Plan};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::SemaphorePermit;

/// How long a verification is traced. The trace omits the rest, because verification can take a
/// day.
const MAX_TRACE_DURATION: Duration = Duration::from_secs(60);

/// Verifies the plan's conditions within its time limit. The deadline is stored, so it stays the
/// same if another worker continues.
#[tracing::instrument(level = "debug", skip_all)]
pub async fn verify(attempt: &Attempt<'_>) -> Result<WatchEnd> {
    let now = attempt.lease.now();
    let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
    let until = now + attempt.plan().verification_timeout();
    let until = match attempt.journal.verify_until {
        Some(stored) => stored,
        None => attempt.lease.write(|| ledger.runs().begin_verify(fence, until, now)).await?,
    };
    watch(attempt, &attempt.plan().verify.conditions, until, OnCancel::Stop).await
}

/// Checks the conditions repeatedly until they hold, fail, or time out at `until`. Progress of a
/// rollout extends the deadline. So does an outage of the cluster, which must not undo a good
/// change. If a worker takes over after `until`, the time limit of a rollout starts again.
pub async fn watch(
    attempt: &Attempt<'_>,
    conditions: &[Condition],
    until: Timestamp,
    on_cancel: OnCancel,
) -> Result<WatchEnd> {
    let began = attempt.lease.instant();
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
    let mut reporter = WatchReporter::new(&attempt.access, &attempt.journal, conditions, until);
    let mut verifier = Verifier::new(attempt, conditions);
    // Undos, temporary changes and drills do not wait for the end of a cluster outage. The undo of a
    // temporary change or a drill must begin on time (G6).
    let may_wait = attempt.access.is_lasting();
    let mut deadline =
        VerifyDeadline::new(until, attempt.plan().verification_timeout(), may_wait, attempt.lease.now());
    loop {
        attempt.lease.ensure_active()?;
        if let Some(by) = attempt.lease.cancelled().filter(|_| on_cancel == OnCancel::Stop) {
            return Ok(WatchEnd::Cancelled(by));
        }
        let is_urgent = !may_wait || attempt.request().ask.break_glass;
        let turn = if is_urgent { None } else { wait_for_turn(&attempt.access).await? };
        // Ask before the check, because the repair's undo could follow a successful check.
        let may_return = may_fault_return(&attempt.access, attempt.plan(), until).await?;
        let CheckResult { end, failures, has_fault, work } =
            traced_check(&mut verifier, attempt.lease.instant() - began).await?;
        drop(turn);
        if failures.contains(&ReadFailure::Outage) {
            attempt.access.outages.record_transient_error();
            Box::pin(yield_to_better_connection(&attempt.access)).await?;
        }
        let now = attempt.lease.now();
        deadline.update(work, attempt.history().last_change().filter(|_| has_fault), now);
        let is_starting =
            failures.contains(&ReadFailure::Forbidden) && attempt.access.outages.may_server_be_starting();
        let is_outage = may_wait && (failures.contains(&ReadFailure::Outage) || is_starting);
        let has_time = now < deadline.until;
        match &end {
            WatchEnd::Checked(Readiness::Current) if may_return => {
                let line = "The fault is gone. Waiting for the result of the repair".into();
                reporter.progress(line, deadline.until).await?;
            }
            WatchEnd::Checked(Readiness::Unknown(why))
                if has_time && is_past_duration(&attempt.access, attempt.history(), now) =>
            {
                reporter.overdue(why).await?;
            }
            WatchEnd::Checked(Readiness::InProgress(why) | Readiness::Unknown(why)) if has_time => {
                reporter.waiting(why.progress(), deadline.until).await?;
            }
            WatchEnd::Checked(Readiness::Unknown(why))
                if is_outage
                    && deadline.wait_for_cluster(attempt.access.timeout(), attempt.lease.instant()) =>
            {
                reporter
                    .waiting(format!("Not verified yet. Trying again: {why}").into(), deadline.until)
                    .await?;
            }
            _ => {
                if matches!(end, WatchEnd::Checked(Readiness::Unknown(_))) {
                    attempt.access.has_lost_cluster.store(is_outage, Relaxed);
                }
                reporter.finish(&end).await?;
                return Ok(end);
            }
        }
        attempt.lease.pause(deadline.limit_pause(backoff.next(), now)).await?;
    }
}

/// Waits for a turn to check the cluster. Returns `None` instead if the run is cancelled.
async fn wait_for_turn<'a>(access: &'a ClusterAccess<'_>) -> Result<Option<SemaphorePermit<'a>>> {
    // Keep the future across the pauses, so that it keeps its place in the queue.
    let mut turn = std::pin::pin!(access.cluster.turn_to_verify());
    while access.lease.cancelled().is_none() {
        tokio::select! {
            biased;
            turn = &mut turn => return Ok(turn),
            paused = access.lease.pause(Duration::from_secs(1)) => paused?,
        }
    }
    Ok(None)
}

/// Returns true if this run is a drill, and another run holds its target. The undo of that run
/// would bring the fault back (G6). `until` is the planned end of the drill.
async fn may_fault_return(access: &ClusterAccess<'_>, plan: &Plan, until: Timestamp) -> Result<bool> {
    if access.is_undoing || plan.fault().is_none() || access.lease.now() >= until + REPAIR_TIMEOUT {
        return Ok(false);
    }
    access.lease.write(|| access.lease.ledger.requests().is_locked(&plan.target)).await
}

/// Returns true if a temporary change has been in effect for longer than people asked for.
fn is_past_duration(access: &ClusterAccess<'_>, history: History<'_>, now: Timestamp) -> bool {
    let end = history.last_change().zip(history.plan.temporary_for()).map(|(at, duration)| at + duration);
    !access.is_undoing && end.is_some_and(|end| now >= end)
}

/// Checks the conditions once. Omits the check from the trace after [`MAX_TRACE_DURATION`].
async fn traced_check(verifier: &mut Verifier<'_>, elapsed: Duration) -> Result<CheckResult> {
    let check = Box::pin(verifier.check(elapsed));
    if elapsed < MAX_TRACE_DURATION { check.await } else { trace::without_export(check).await }
}
