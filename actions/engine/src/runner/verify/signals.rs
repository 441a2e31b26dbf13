//! Judges a change by the signals of its service, once the pods are ready.
//!
//! Between two looks at the metrics, the run waits without a worker and without its locks. Each look
//! reads the whole time again, so another replica can continue from the stored times alone.

use crate::runner::attempt::Attempt;
use crate::runner::confirm::{finish_verified, verify_again};
use crate::runner::disown::disown;
use crate::runner::driver::store_unwatched_versions;
use crate::runner::next::Stop;
use crate::runner::queue::lease::Result;
use crate::runner::summary::target_of;
use connect::metric::{MetricError, Prometheus, SignalLook, WatchTimes};
use futures::future::try_join_all;
use jiff::Timestamp;
use ledger::RunWait;
use model::outcome::{Reason, Remark};
use model::{
    Digest, Judgement, ObjectRef, Outcome, Plan, RequestState, SignalWatch, WatchedWorkload, WhyKept,
};
use std::time::Duration;

/// Maximum time for the queries of one look, during which the run has its locks.
const PATIENCE: Duration = Duration::from_secs(20);
/// A watch that should have ended longer ago only warns. People rely on the change by then.
const LATE: Duration = Duration::from_secs(600);

/// Ends a run whose conditions hold, unless it must wait for signals or for a GitOps sync.
pub async fn conclude(attempt: &Attempt<'_>) -> Result<Stop> {
    let judgement = Box::pin(judge(attempt)).await?;
    if let Some(Judgement::Worse { found, stays: None }) = &judgement {
        return Ok(Stop::Undo(Reason::SignalsWorse(found.clone())));
    }
    if attempt.claim.run.verified && attempt.plan().blast.reverted_in_s.is_some() {
        let outcome = Box::pin(verify_again(attempt)).await?;
        if outcome.state() != RequestState::Succeeded {
            return Ok(Stop::end(outcome));
        }
    }
    let remark = judgement.filter(|found| *found != Judgement::TooLittleTraffic).map(Remark::Signals);
    Ok(Stop::end(Box::pin(finish_verified(attempt)).await?.with(remark)))
}

/// Starts or continues the watch. Returns `None` if there is nothing to watch, or if somebody has
/// cancelled the run.
async fn judge(attempt: &Attempt<'_>) -> Result<Option<Judgement>> {
    let Ok(prometheus) = attempt.cluster.prometheus() else { return Ok(None) };
    let (lasts, now) = (Duration::from_secs(prometheus.config().watch_s), Timestamp::now());
    let Some(mut watch) = attempt.claim.run.signals.clone() else {
        // A run that waits for a sync has looked for signals before.
        if lasts.is_zero() || attempt.claim.run.verified {
            return Ok(None);
        }
        return Box::pin(start(attempt, prometheus, lasts, now)).await;
    };
    if watch.judgement.is_some() || attempt.lease.read_cancellation().await?.is_some() {
        return Ok(watch.judgement);
    }
    // The stored watch is not signed, so it must not add workloads to the queries.
    let planned = attempt.plan().watched_workloads();
    watch.workloads.retain(|one| planned.contains(&&one.object));
    let times = WatchTimes::new(first_change(attempt).unwrap_or(now), watch.ready.min(now), lasts);
    let unmeasured = |judgement| SignalLook { judgement, plot: None };
    let look = match watch.is_followed {
        true => unmeasured(Judgement::Followed),
        false => in_time(Box::pin(prometheus.judge(&watch.workloads, times, now)))
            .await
            .unwrap_or(unmeasured(Judgement::Unreadable)),
    };
    let look = match look.judgement {
        Judgement::Followed => look,
        Judgement::Worse { .. } | Judgement::NotWorse(_) if is_changed_since(attempt, &watch).await => {
            unmeasured(Judgement::Followed)
        }
        Judgement::Worse { found, stays } => {
            let late = (now > times.end() + LATE).then_some(WhyKept::Late);
            let stays = stays.or(attempt.plan().why_kept_if_worse()).or(late);
            SignalLook { judgement: Judgement::Worse { found, stays }, plot: look.plot }
        }
        _ if now < times.end() => return wait(attempt, &watch, times, now).await,
        _ => look,
    };
    if matches!(look.judgement, Judgement::Worse { .. }) {
        Box::pin(super::worse::mark_releases(attempt)).await?;
    }
    let watch = SignalWatch { judgement: Some(look.judgement), plot: look.plot, ..watch };
    let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
    attempt.lease.write(|| ledger.runs().store_signals(fence, &watch, None, now)).await?;
    Ok(watch.judgement)
}

async fn start(
    attempt: &Attempt<'_>,
    prometheus: &Prometheus,
    lasts: Duration,
    now: Timestamp,
) -> Result<Option<Judgement>> {
    let (plan, Some(began)) = (attempt.plan(), first_change(attempt)) else { return Ok(None) };
    let (times, objects) = (WatchTimes::new(began, now, lasts), plan.watched_workloads());
    let mut searches = Vec::new();
    for object in &objects {
        searches.push(prometheus.find_signals(object, times));
    }
    let Some(found) = in_time(try_join_all(searches)).await else { return Ok(Some(Judgement::Unreadable)) };
    let mut workloads = Vec::new();
    for (object, found) in objects.into_iter().zip(found) {
        // Restarts alone say something only about a new version.
        if found.convention.is_some() || found.has_queries || found.has_restarts && plan.changes_version() {
            let template = template_digest(attempt, object).await.unwrap_or_default();
            workloads.push(WatchedWorkload {
                object: object.clone(),
                convention: found.convention,
                template,
                canary: canary_of(attempt, object).await,
            });
        }
    }
    if workloads.is_empty() {
        return Ok(None);
    }
    // Other tools can change the objects during the watch, and must not meet conflicts.
    Box::pin(store_unwatched_versions(attempt)).await;
    Box::pin(disown(attempt, &Outcome::SUCCEEDED)).await?;
    let keys = keys_of_objects(plan, &workloads);
    let watch = SignalWatch { began, ready: now, workloads, judgement: None, plot: None, is_followed: false };
    let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
    attempt.lease.write(|| ledger.runs().store_signals(fence, &watch, Some(&keys), times.end())).await?;
    wait(attempt, &watch, times, now).await
}

/// Pauses the run until its next look. Returns only if somebody has cancelled the run.
async fn wait(
    attempt: &Attempt<'_>,
    watch: &SignalWatch,
    times: WatchTimes,
    now: Timestamp,
) -> Result<Option<Judgement>> {
    let wait = RunWait::new("the metrics show how the service is doing", watch.ready, times.next_look(now));
    let progress = Some("Petrel is watching errors, latency and restarts.".into());
    attempt.pause(RunWait { progress, frees_target: true, is_verified: true, ..wait }).await?;
    Ok(None)
}

async fn in_time<T>(queries: impl Future<Output = std::result::Result<T, MetricError>>) -> Option<T> {
    match tokio::time::timeout(PATIENCE, queries).await {
        Ok(Ok(answer)) => return Some(answer),
        Ok(Err(error)) => tracing::warn!(%error, "cannot read the signals of a changed workload"),
        Err(_) => tracing::warn!("reading the signals of a changed workload took too long"),
    }
    None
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

/// Returns true if somebody has given a workload another pod template, so that the signals are no
/// longer about this run's change.
async fn is_changed_since(attempt: &Attempt<'_>, watch: &SignalWatch) -> bool {
    for one in watch.workloads.iter().filter(|one| !one.template.is_empty()) {
        if template_digest(attempt, &one.object).await.is_some_and(|now| now != one.template) {
            return true;
        }
    }
    false
}

/// Returns the hash of a new version that an Argo Rollout runs beside its stable one.
async fn canary_of(attempt: &Attempt<'_>, workload: &ObjectRef) -> Option<String> {
    if workload.kind != "Rollout" || !attempt.plan().changes_version() {
        return None;
    }
    Box::pin(attempt.cluster.workload(workload)).await.ok()?.argo.canary().map(String::from)
}

/// Returns `None` if the cluster does not answer.
async fn template_digest(attempt: &Attempt<'_>, workload: &ObjectRef) -> Option<String> {
    let live = attempt.cluster.find(workload).await.ok()?.unwrap_or_default();
    Some(Digest::of(cluster::objects::template(&live)).short())
}
