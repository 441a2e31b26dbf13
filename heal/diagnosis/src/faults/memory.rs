//! A container needs more memory than it may use.

use crate::parse::{has_any, quantity};
use crate::scene::{Run, Scene, Sign, Workload};
use crate::{Evidence, Fault, Finding, Measure};
use jiff::SignedDuration;

/// runc says this if the limit is too low even for itself.
const TOO_LOW_TO_START: [&str; 2] = ["container init was OOM-killed", "memory limit too low"];
const STILL_NEWS: SignedDuration = SignedDuration::from_mins(30);
/// Growth is a leak if it reaches the limit within this many minutes.
const SOON: f64 = 120.0;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let killed = |run: Run<'_>| {
        workload.finding(Fault::MemoryLimit { container: run.name().into(), limit: run.limit("memory") })
    };
    let is_killed = |run: &Run<'_>| {
        let is_recent = run.ended_at().is_none_or(|at| workload.began().duration_since(at) < STILL_NEWS);
        let is_oom = run.end().is_some_and(|end| {
            end.reason.as_deref() == Some("OOMKilled")
                || has_any(end.message.as_deref().unwrap_or(""), &TOO_LOW_TO_START)
        });
        is_oom && !run.has_completed() && (is_recent || run.is_failing(workload.now()))
    };
    let finding = if let Some(run) = workload.runs().find(is_killed) {
        let finding = killed(run).with(run.restarts()).with(growth(workload).map(|(_, evidence)| evidence));
        Finding { since: finding.since.or(run.ended_at()), ..finding }
    } else if let Some(heap) = workload.complaint(Sign::Heap) {
        workload.finding(Fault::Heap { container: heap.run.name().into() }).with([heap.quote()])
    } else {
        let limit =
            |run: &Run<'_>| run.limit("memory").and_then(|limit| quantity(&limit)).map(|bytes| bytes as u64);
        let run = workload
            .runs()
            .filter(|run| run.waiting().is_some() && limit(run).is_some())
            .min_by_key(limit)?;
        let event = scene.pod_events(run.pod).find(|event| has_any(&event.message, &TOO_LOW_TO_START))?;
        killed(run).with([event.quote()])
    };
    Some(finding.after(workload.recent_release()))
}

pub(super) fn leak<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    let (bytes_per_minute, evidence) = growth(workload).filter(|_| workload.has_problem())?;
    let limits = workload.pods.first().into_iter().flat_map(|pod| crate::scene::PodExt::runs(*pod));
    let limit = limits.filter_map(|run| quantity(&run.limit("memory")?)).reduce(f64::max)?;
    let used = workload.signals()?.memory.recent.iter().rfind(|bytes| bytes.is_finite())?;
    // Caches and young heaps grow too.
    ((limit - used) / bytes_per_minute < SOON)
        .then(|| workload.finding(Fault::MemoryLeak { bytes_per_minute }).unsure_if(true).with([evidence]))
}

/// Returns the growth a minute if the memory has never fallen, and has grown in each third of the time.
fn growth(workload: &Workload<'_>) -> Option<(f64, Evidence)> {
    let signals = workload.signals()?;
    let values = Vec::from_iter(signals.memory.recent.iter().copied().filter(|bytes| bytes.is_finite()));
    let last = values.len().checked_sub(1).filter(|last| *last >= 3)?;
    let marks = [0, last / 3, last * 2 / 3, last].map(|at| values[at]);
    let grown = marks[3] - marks[0];
    let is_steady = values.windows(2).all(|pair| pair[1] >= pair[0] * 0.99)
        && marks.windows(2).all(|pair| pair[1] - pair[0] > grown / 6.0);
    let rate = grown / (last as f64 * signals.step_seconds / 60.0);
    let evidence = Evidence::Signal {
        workload: workload.id.clone(),
        measure: Measure::Memory,
        normal: Some(marks[0]),
        recent: marks[3],
    };
    (is_steady && grown > 0.2 * marks[0] && rate.is_finite()).then_some((rate, evidence))
}
