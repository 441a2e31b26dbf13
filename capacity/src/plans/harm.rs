//! Checks whether a standing plan does harm, so that the previous autoscaler must take over.

use crate::load::LoadSource;
use crate::standing::{PlanReview, PlannedWorkload, planned_load};
use actions::catalogue::PlanError;
use actions::health;
use cluster::Cluster;
use connect::metric::WatchTimes;
use forecast::capacity::scaling::{LOOK_BACK, ScalingModel};
use forecast::capacity::watch::{Bounds, PlanHarm, WATCHED, WatchRecord};
use jiff::Timestamp;
use model::{Health, ObjectRef, PlanEnd, PodPlan, ServiceSignal, SignalFigures, WatchedWorkload};
use std::ops::Range;

/// Returns the harm that a plan has done in the latest part of `period`.
pub(super) async fn check(
    source: LoadSource<'_>,
    plan: &PodPlan,
    (workload, model): (&PlannedWorkload, &ScalingModel),
    bounds: &Bounds,
    period: Range<Timestamp>,
) -> Result<Option<PlanEnd>, PlanError> {
    let (since, now) = (period.start.max(period.end - WATCHED), period.end);
    let mut record = WatchRecord::default();
    let can_harm = workload.shape(plan, source.cluster).can_have_fewer_pods();
    if can_harm {
        record = PlanReview::measure(source, plan, workload, bounds, since..now).await?.record;
    }
    if bounds.error.is_some() {
        let load = planned_load(source, &plan.terms, now, WATCHED + LOOK_BACK).await?;
        record.error = model.error(&load, since.as_second());
    }
    let percent = |share: f64| (100.0 * share).round() as u32;
    match record.harm(bounds) {
        Some(PlanHarm::Shortage) => {
            let (minutes, previous_minutes) = (record.planned.short_minutes, record.previous.short_minutes);
            return Ok(Some(PlanEnd::Shortage { minutes, previous_minutes }));
        }
        Some(PlanHarm::ForecastError { error, limit }) => {
            return Ok(Some(PlanEnd::ForecastError {
                percent: percent(error),
                limit_percent: percent(limit),
            }));
        }
        None => {}
    }
    // Errors have many causes. They count right after the start, and when the plan has too few pods.
    let is_new = now < plan.began_at + 2 * bounds.after;
    let from = if is_new { plan.began_at } else { now - bounds.after };
    let is_suspect = can_harm
        && (is_new
            || record.added_shortage() > 0
                && PlanReview::measure(source, plan, workload, bounds, from..now)
                    .await?
                    .record
                    .added_shortage()
                    > 0);
    if !is_suspect {
        return Ok(None);
    }
    let times = WatchTimes::new(from, from, bounds.after);
    Ok(worse_signals(source.cluster, &plan.terms.workload, times, now).await?.map(PlanEnd::WorseSignals))
}

/// Only requests count, because a lack of pods makes no container crash.
async fn worse_signals(
    cluster: &Cluster,
    workload: &ObjectRef,
    times: WatchTimes,
    now: Timestamp,
) -> Result<Option<SignalFigures>, PlanError> {
    let mut watched = [WatchedWorkload::new(workload.clone())];
    let mut found = match Box::pin(health::look(cluster, &mut watched, times, now)).await.judgement {
        Health::Worse { found, stays: None } => found,
        unknown @ Health::Unreadable => return Err(PlanError::Unavailable(unknown.to_string())),
        _ => return Ok(None),
    };
    found.figures.retain(|figure| {
        matches!(figure.signal, ServiceSignal::Errors | ServiceSignal::Objective(_) | ServiceSignal::Latency)
    });
    Ok((!found.figures.is_empty()).then_some(found))
}
