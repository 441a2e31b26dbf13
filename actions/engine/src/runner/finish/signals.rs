//! Judges a change by the health of its workloads, once their pods are ready.
//!
//! Between two looks, the run waits without a worker and without its locks. Each look reads the whole
//! time again, so another replica can continue from the stored watch alone. The cluster's watcher
//! wakes the run when a container crashes.

use super::disown::hand_back;
use super::worse::mark_releases;
use crate::runner::attempt::Attempt;
use crate::runner::lease::{Result, RunLease};
use crate::runner::records::history::History;
use crate::runner::records::summary::target_of;
use actions::health::{self, WatchLimits};
use connect::metric::{SignalLook, WatchTimes};
use jiff::Timestamp;
use ledger::RunWait;
use model::{Health, Kind, Outcome, Plan, SignalSearch, SignalWatch, WatchedWorkload, WhyKept};
use std::time::Duration;

/// A watch that should have ended longer ago only warns. People rely on the change by then.
const LATE: Duration = Duration::from_secs(600);

pub(crate) enum SignalState {
    /// `None` if there is nothing to watch, or if somebody has cancelled the run.
    Judged(Option<Health>),
    /// The run must wait for its next look.
    Open(Box<RunWait>),
}

/// Starts or continues the watch.
pub(crate) async fn judge(attempt: &Attempt<'_>) -> Result<SignalState> {
    let (limits, now) = (WatchLimits::of(&attempt.access.cluster), attempt.lease.now());
    let Some(stored) = &attempt.claim.run.signals else {
        // A run that waits for a sync has looked for signals before.
        if attempt.access.cluster.prometheus().is_err()
            || limits.lasts.is_zero()
            || attempt.claim.run.verified
        {
            return Ok(SignalState::Judged(None));
        }
        return Box::pin(start(attempt, limits, now)).await;
    };
    if stored.judgement.is_some() || attempt.lease.read_cancellation().await?.is_some() {
        return Ok(SignalState::Judged(stored.judgement.clone()));
    }
    // The stored watch is not signed, so it must not add workloads to the queries.
    let (planned, mut watch) = (attempt.plan().watched_workloads(), stored.clone());
    watch.workloads.retain(|one| planned.contains(&&one.object));
    let times =
        WatchTimes::new(first_change(attempt.history()).unwrap_or(now), watch.ready.min(now), limits.lasts);
    let SignalLook { mut judgement, plot, .. } = match watch.is_followed {
        true => Health::Followed.into(),
        false => Box::pin(health::look(&attempt.access.cluster, &mut watch.workloads, times, now)).await,
    };
    if let Some(until) = limits.next_look(&judgement, times, now) {
        if watch != *stored {
            store_open(attempt.lease, attempt.plan(), &watch, times).await?;
        }
        return Ok(next_look(&watch, Some(judgement), until));
    }
    if let Health::Worse { stays, .. } = &mut judgement {
        let late = (now > times.end() + LATE).then_some(WhyKept::Late);
        *stays = stays.or(attempt.plan().why_kept_if_worse()).or(late);
        Box::pin(mark_releases(attempt.lease, attempt.plan())).await?;
    }
    let watch = SignalWatch { judgement: Some(judgement), plot, ..watch };
    let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
    attempt.lease.write(|| ledger.runs().store_signals(fence, &watch, None, now)).await?;
    Ok(SignalState::Judged(watch.judgement))
}

async fn start(attempt: &Attempt<'_>, limits: WatchLimits, now: Timestamp) -> Result<SignalState> {
    let (plan, Some(began)) = (attempt.plan(), first_change(attempt.history())) else {
        return Ok(SignalState::Judged(None));
    };
    let times = WatchTimes::new(began, now, limits.lasts);
    let mut workloads =
        Vec::from_iter(plan.watched_workloads().into_iter().cloned().map(WatchedWorkload::new));
    health::find_signals(&attempt.access.cluster, &mut workloads, times).await;
    workloads.retain(|one| match one.search {
        SignalSearch::Open | SignalSearch::Requests => true,
        // Restarts alone say something only about a new version.
        SignalSearch::OnlyRestarts => plan.changes_version(),
        SignalSearch::Nothing => false,
    });
    if workloads.is_empty() {
        return Ok(SignalState::Judged(None));
    }
    Box::pin(health::note_pods(&attempt.access.cluster, &mut workloads, now)).await;
    // Only a new version is judged by its canary. `scale` concerns all pods.
    workloads.iter_mut().filter(|_| !plan.changes_version()).for_each(|one| one.canary = None);
    // Other tools can change the objects during the watch, and must not meet conflicts.
    Box::pin(hand_back(&attempt.access, attempt.history(), &Outcome::SUCCEEDED)).await?;
    let watch = SignalWatch { began, ready: now, workloads, judgement: None, plot: None, is_followed: false };
    store_open(attempt.lease, attempt.plan(), &watch, times).await?;
    Ok(next_look(&watch, None, times.next_look(now)))
}

async fn store_open(lease: &RunLease, plan: &Plan, watch: &SignalWatch, times: WatchTimes) -> Result<()> {
    let keys = keys_of_objects(plan, &watch.workloads);
    let (ledger, fence) = (&lease.ledger, lease.fence());
    lease.write(|| ledger.runs().store_signals(fence, watch, Some(&keys), times.end())).await
}

fn next_look(watch: &SignalWatch, so_far: Option<Health>, until: Timestamp) -> SignalState {
    let wait = RunWait::new("the metrics show how the service is doing", watch.ready, until);
    let progress = Some(match so_far.filter(Health::is_unknown) {
        Some(unknown) => format!("{unknown}. Petrel tries again."),
        None => "Petrel is watching errors, latency and restarts.".into(),
    });
    SignalState::Open(Box::new(RunWait { progress, frees_target: true, is_verified: true, ..wait }))
}

fn first_change(history: History<'_>) -> Option<Timestamp> {
    let changes = history.records.iter().filter(|record| history.step_of(record).is_change());
    changes.map(|record| record.intended_at).min()
}

/// Returns the objects whose next change ends the watch. Requests for other objects of a namespace
/// have the same target as `apply`, but do not matter.
fn keys_of_objects(plan: &Plan, workloads: &[WatchedWorkload]) -> Vec<String> {
    let mut keys = plan.changed();
    if plan.target.kind == Kind::Namespace {
        keys.remove(&plan.target.key());
    }
    keys.extend(workloads.iter().map(|one| target_of(plan, &one.object).key()));
    keys.into_iter().collect()
}
