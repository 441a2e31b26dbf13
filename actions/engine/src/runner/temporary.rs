//! Temporary changes and drills (G6). A run records its change before the first write, makes it, and
//! leaves it to the sweep. The sweep queues the undo when the time is over, or at once if the run
//! cannot go on. The undo compares each object with its footprint, like any other.

use super::attempt::{Attempt, StepResult};
use super::queue::lease::{Exit, Result, RunLease};
use super::queue::worker::Runner;
use super::steps::effect::StepOutcome;
use jiff::Timestamp;
use ledger::{GIVE_BACK_WITHIN, LeftToSweep, Queue, StepEnding, SweepScope, Ticker};
use model::outcome::Reason;
use model::{Claim, Phase, Step, StepRecord, StepState};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use text::shorten::truncate_error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// How often the sweep also checks the signatures of records that are not due.
const ALL_EVERY: Duration = Duration::from_secs(60);

/// Gives back the temporary changes whose time is over. All replicas share this work.
pub(super) async fn sweep(runner: Arc<Runner>, stop: CancellationToken) {
    let mut ticker = Ticker::new(SWEEP_EVERY, &stop).only_when_due(&runner.ledger, Queue::TemporaryChanges);
    let mut all_due_at = Instant::now();
    while ticker.next().await {
        let scope = if Instant::now() >= all_due_at { SweepScope::All } else { SweepScope::Due };
        match runner.ledger.temporary().sweep(&runner.clusters.names(), scope, Timestamp::now()).await {
            Ok(_) if scope == SweepScope::All => all_due_at = Instant::now() + ALL_EVERY,
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot look for temporary changes to give back; trying again")
            }
        }
    }
}

/// Stores the record of a temporary change or a drill, unless it exists. No permit comes without it.
pub(super) async fn ensure_recorded(attempt: &Attempt<'_>) -> Result<()> {
    if !attempt.plan().is_short_lived() || attempt.has_temporary_record.load(Relaxed) {
        return Ok(());
    }
    let (ledger, now) = (&attempt.runner.ledger, Timestamp::now());
    // The time of a drill counts from its fault. That of any other change counts from its check.
    let until = attempt.plan().is_drill().then(|| now + attempt.verification_timeout());
    attempt.lease.write(|| ledger.temporary().open(attempt.lease.fence(), until, now)).await?;
    attempt.has_temporary_record.store(true, Relaxed);
    Ok(())
}

/// Leaves a change that is in effect to the sweep, which ends this attempt with an `Err`. Returns
/// once its time is over, or somebody has ended it early.
pub(super) async fn keep_until(attempt: &Attempt<'_>, until: Timestamp) -> Result<StepResult> {
    let (ledger, now) = (&attempt.runner.ledger, Timestamp::now());
    if now < until && !attempt.claim.is_taken_over {
        let left = LeftToSweep::InEffect { until, way_back: &attempt.records };
        let leave = || ledger.temporary().leave_to_sweep(attempt.lease.fence(), left, now);
        attempt.lease.write(leave).await?.ok_or(Exit::Postponed)?;
    }
    Ok(StepResult::Done)
}

/// Why a worker cannot continue a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impasse {
    TooManyAttempts,
    MissingCluster,
    /// Somebody has changed a step in the database, so the records come from the way back.
    ForgedStep,
}

/// What the sweep does for a run that cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rescue {
    /// The run stops, and the sweep undoes its changes.
    Undo,
    /// The run would undo its changes next, and does so when its cluster is back.
    Later,
}

/// Returns `None` if the run has nothing to give back, or if Petrel gives that up.
pub(super) fn rescue(claim: &Claim, impasse: Impasse, now: Timestamp) -> Option<Rescue> {
    let (plan, phase) = (&claim.plan, claim.run.phase);
    let until = claim.temporary.as_ref().and_then(|change| change.until);
    if !plan.is_short_lived() || plan.undoable(&unconfirmed_as_unknown(&claim.steps)).is_empty() {
        return None;
    }
    let is_complete = phase != Phase::Act || plan.temporary_until(&claim.steps).is_some();
    match impasse {
        Impasse::MissingCluster if until.is_some_and(|until| now >= until + GIVE_BACK_WITHIN) => None,
        Impasse::MissingCluster if is_complete => Some(Rescue::Later),
        _ => (phase != Phase::Undo).then_some(Rescue::Undo),
    }
}

/// Returns the records as they are if no worker reads back the steps that have begun.
pub(super) fn unconfirmed_as_unknown(records: &[StepRecord]) -> Vec<StepRecord> {
    let settle = |record: &StepRecord| match record.state {
        StepState::Intended => StepRecord { state: StepState::Unknown, ..record.clone() },
        _ => record.clone(),
    };
    records.iter().map(settle).collect()
}

/// Leaves a run that cannot go on to the sweep. Needs no cluster.
pub(super) async fn leave_overdue(
    runner: &Runner,
    lease: &RunLease,
    claim: &Claim,
    rescue: Rescue,
    why: &Reason,
) -> Result<()> {
    let (ledger, fence, now) = (&runner.ledger, lease.fence(), Timestamp::now());
    let because = truncate_error(&why.to_string());
    if rescue == Rescue::Undo {
        let outcome = serde_json::json!(StepOutcome::because(&because));
        let ending = StepEnding { state: StepState::Unknown, outcome: &outcome, at: now };
        for record in claim.steps.iter().filter(|record| record.state == StepState::Intended) {
            if claim.plan.step(record.phase, record.index).is_some_and(Step::is_change) {
                lease.write(|| ledger.runs().finish_step(fence, record.phase, record.index, ending)).await?;
            }
        }
        lease.write(|| ledger.runs().begin_undo(fence, why.cause(), &because, now)).await?;
    }
    let line = format!("Not undone yet: {because}");
    let left = LeftToSweep::Overdue { line: &line };
    lease.write(|| ledger.temporary().leave_to_sweep(fence, left, now)).await.map(drop)
}
