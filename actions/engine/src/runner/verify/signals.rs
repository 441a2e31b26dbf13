//! Judges a change by the health of its workloads, once their pods are ready.
//!
//! Between two looks, the run waits without a worker and without its locks. Each look reads the whole
//! time again, so another replica can continue from the stored watch alone. The cluster's watcher
//! wakes the run when a container crashes.

use crate::runner::attempt::Attempt;
use crate::runner::confirm::{finish_verified, verify_again};
use crate::runner::disown::disown;
use crate::runner::driver::store_unwatched_versions;
use crate::runner::next::Stop;
use crate::runner::queue::lease::Result;
use crate::runner::summary::target_of;
use actions::health::{self, WatchLimits};
use connect::metric::{SignalLook, WatchTimes};
use jiff::Timestamp;
use ledger::RunWait;
use model::outcome::{Reason, Remark};
use model::{Health, Outcome, Plan, RequestState, SignalSearch, SignalWatch, WatchedWorkload, WhyKept};
use std::time::Duration;

/// A watch that should have ended longer ago only warns. People rely on the change by then.
const LATE: Duration = Duration::from_secs(600);

/// Ends a run whose conditions hold, unless it must wait for signals or for a GitOps sync.
pub async fn conclude(attempt: &Attempt<'_>) -> Result<Stop> {
    let judgement = Box::pin(judge(attempt)).await?;
    if let Some(Health::Worse { found, stays: None }) = &judgement {
        return Ok(Stop::Undo(Reason::SignalsWorse(found.clone())));
    }
    if attempt.claim.run.verified && attempt.plan().blast.reverted_in_s.is_some() {
        let outcome = Box::pin(verify_again(attempt)).await?;
        if outcome.state() != RequestState::Succeeded {
            return Ok(Stop::end(outcome));
        }
    }
    let remark =
        judgement.filter(|found| *found != Health::TooLittleTraffic).map(|found| match found.is_unknown() {
            true => Remark::Unverified(found),
            false => Remark::Signals(found),
        });
    Ok(Stop::end(Box::pin(finish_verified(attempt)).await?.with(remark)))
}

/// Starts or continues the watch. Returns `None` if there is nothing to watch, or if somebody has
/// cancelled the run.
async fn judge(attempt: &Attempt<'_>) -> Result<Option<Health>> {
    let (limits, now) = (WatchLimits::of(&attempt.cluster), Timestamp::now());
    let Some(stored) = &attempt.claim.run.signals else {
        // A run that waits for a sync has looked for signals before.
        if attempt.cluster.prometheus().is_err() || limits.lasts.is_zero() || attempt.claim.run.verified {
            return Ok(None);
        }
        return Box::pin(start(attempt, limits, now)).await;
    };
    if stored.judgement.is_some() || attempt.lease.read_cancellation().await?.is_some() {
        return Ok(stored.judgement.clone());
    }
    // The stored watch is not signed, so it must not add workloads to the queries.
    let (planned, mut watch) = (attempt.plan().watched_workloads(), stored.clone());
    watch.workloads.retain(|one| planned.contains(&&one.object));
    let times = WatchTimes::new(first_change(attempt).unwrap_or(now), watch.ready.min(now), limits.lasts);
    let SignalLook { mut judgement, plot, .. } = match watch.is_followed {
        true => Health::Followed.into(),
        false => Box::pin(health::look(&attempt.cluster, &mut watch.workloads, times, now)).await,
    };
    if let Some(until) = limits.next_look(&judgement, times, now) {
        if watch != *stored {
            store_open(attempt, &watch, times).await?;
        }
        return wait(attempt, &watch, Some(judgement), until).await;
    }
    if let Health::Worse { stays, .. } = &mut judgement {
        let late = (now > times.end() + LATE).then_some(WhyKept::Late);
        *stays = stays.or(attempt.plan().why_kept_if_worse()).or(late);
        Box::pin(super::worse::mark_releases(attempt)).await?;
    }
    let watch = SignalWatch { judgement: Some(judgement), plot, ..watch };
    let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
    attempt.lease.write(|| ledger.runs().store_signals(fence, &watch, None, now)).await?;
    Ok(watch.judgement)
}

async fn start(attempt: &Attempt<'_>, limits: WatchLimits, now: Timestamp) -> Result<Option<Health>> {
    let (plan, Some(began)) = (attempt.plan(), first_change(attempt)) else { return Ok(None) };
    let times = WatchTimes::new(began, now, limits.lasts);
    let mut workloads =
        Vec::from_iter(plan.watched_workloads().into_iter().cloned().map(WatchedWorkload::new));
    health::find_signals(&attempt.cluster, &mut workloads, times).await;
    workloads.retain(|one| match one.search {
        SignalSearch::Open | SignalSearch::Requests => true,
        // Restarts alone say something only about a new version.
        SignalSearch::OnlyRestarts => plan.changes_version(),
        SignalSearch::Nothing => false,
    });
    if workloads.is_empty() {
        return Ok(None);
    }
    Box::pin(health::note_pods(&attempt.cluster, &mut workloads, now)).await;
    // Only a new version is judged by its canary. `scale` concerns all pods.
    workloads.iter_mut().filter(|_| !plan.changes_version()).for_each(|one| one.canary = None);
    // Other tools can change the objects during the watch, and must not meet conflicts.
    Box::pin(store_unwatched_versions(attempt)).await;
    Box::pin(disown(attempt, &Outcome::SUCCEEDED)).await?;
    let watch = SignalWatch { began, ready: now, workloads, judgement: None, plot: None, is_followed: false };
    store_open(attempt, &watch, times).await?;
    wait(attempt, &watch, None, times.next_look(now)).await
}

async fn store_open(attempt: &Attempt<'_>, watch: &SignalWatch, times: WatchTimes) -> Result<()> {
    let keys = keys_of_objects(attempt.plan(), &watch.workloads);
    let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
    attempt.lease.write(|| ledger.runs().store_signals(fence, watch, Some(&keys), times.end())).await
}

/// Pauses the run until its next look. Returns only if somebody has cancelled the run.
async fn wait(
    attempt: &Attempt<'_>,
    watch: &SignalWatch,
    so_far: Option<Health>,
    until: Timestamp,
) -> Result<Option<Health>> {
    let wait = RunWait::new("the metrics show how the service is doing", watch.ready, until);
    let progress = Some(match so_far.filter(Health::is_unknown) {
        Some(unknown) => format!("{unknown}. Petrel tries again."),
        None => "Petrel is watching errors, latency and restarts.".into(),
    });
    attempt.pause(RunWait { progress, frees_target: true, is_verified: true, ..wait }).await?;
    Ok(None)
}

fn first_change(attempt: &Attempt<'_>) -> Option<Timestamp> {
    let changes = attempt.records.iter().filter(|record| attempt.history().step_of(record).is_change());
    changes.map(|record| record.intended_at).min()
}

/// Returns the objects whose next change ends the watch. Requests for other objects of a namespace
/// have the same target as `apply`, but do not matter.
fn keys_of_objects(plan: &Plan, workloads: &[WatchedWorkload]) -> Vec<String> {
    let mut keys = plan.changed();
    if plan.target.kind == "Namespace" {
        keys.remove(&plan.target.key());
    }
    keys.extend(workloads.iter().map(|one| target_of(plan, &one.object).key()));
    keys.into_iter().collect()
}
