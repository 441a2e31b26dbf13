//! A container is throttled at its CPU limit.

use crate::scene::{Scene, Workload};
use crate::{AlertSign, CpuBurner, Evidence, Fault, Finding, Measure, Signals};

/// The threshold of the alert `CPUThrottlingHigh`.
const THROTTLED: f64 = 0.25;
const MUCH_MORE: f64 = 2.0;

pub(super) fn reported<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    workload.has_alert(AlertSign::CpuThrottled).then(|| find(workload, scene)).flatten()
}

pub(super) fn find<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    let signals = workload.signals().filter(|_| workload.has_problem())?;
    let (container, share) =
        signals.throttled.iter().filter(|one| *one.1 > THROTTLED).max_by(|a, b| a.1.total_cmp(b.1))?;
    let limit = workload.runs().find(|run| run.name() == container)?.limit("cpu")?;
    let levels = signals.cpu.levels();
    // Many containers are always throttled. If it used more while it was well, the limit is not the cause.
    let least = if workload.is_subject() { 0.7 } else { 1.2 };
    if levels.is_some_and(|(normal, recent)| recent < least * normal)
        && !workload.has_alert(AlertSign::CpuThrottled)
    {
        return None;
    }
    let burner = match workload.recent_release() {
        _ if !costs_more(signals) => CpuBurner::Unknown,
        Some(_) => CpuBurner::Requests,
        None => CpuBurner::Background,
    };
    let signal =
        |measure, normal, recent| Evidence::Signal { workload: workload.id.clone(), measure, normal, recent };
    let finding = workload.finding(Fault::CpuLimit { container: container.clone(), limit, burner });
    let finding = finding.with(levels.map(|(normal, recent)| signal(Measure::Cpu, Some(normal), recent)));
    Some(finding.with([signal(Measure::Throttled, None, share.min(1.0))]))
}

/// Whether the CPU use has grown much more than the requests.
pub(super) fn costs_more(signals: &Signals) -> bool {
    let load = signals.requests.levels().map_or(1.0, |(normal, recent)| recent / normal);
    let load = if load.is_finite() { load.max(1.0) } else { 1.0 };
    signals.cpu.levels().is_some_and(|(normal, recent)| recent > MUCH_MORE * load * normal)
}
