//! Pods write too much.

use crate::parse::has_any;
use crate::scene::{PodExt, Scene, Workload};
use crate::{Evidence, Fault, Finding, Measure};
use jiff::SignedDuration;

const OVER_THE_LIMIT: [&str; 3] = [
    "exceeded its local ephemeral storage limit",
    "exceeds the total limit of containers",
    "Usage of EmptyDir volume",
];
const STILL_NEWS: SignedDuration = SignedDuration::from_mins(30);
/// Bytes a second. Logs and checkpoints stay below the first. The second strains a disk.
const NOTICEABLE: f64 = 50e3;
const HEAVY: f64 = 20e6;

pub(super) fn evicted<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    workload.gone.iter().find_map(|pod| {
        let event = scene.pod_events(pod).find(|event| event.reason == "Evicted");
        let message = pod
            .eviction()
            .or(event.map(|event| event.message.as_str()))
            .filter(|text| has_any(text, &OVER_THE_LIMIT))?;
        let at = event.map(|event| event.last).or(pod.readiness_changed_at());
        let is_recent = at.is_some_and(|at| workload.began().duration_since(at) < STILL_NEWS);
        is_recent.then(|| {
            workload
                .finding(Fault::StorageLimit)
                .since(at)
                .after(workload.recent_release())
                .with([pod.quote(message)])
        })
    })
}

pub(super) fn busy<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    let signals = workload.signals().filter(|_| workload.has_problem())?;
    let release = workload.recent_release();
    let least = if release.is_some() { NOTICEABLE } else { HEAVY };
    [(Measure::DiskWrites, &signals.disk_writes), (Measure::DiskReads, &signals.disk_reads)]
        .into_iter()
        .find_map(|(measure, series)| {
            let (normal, recent) =
                series.levels().filter(|(normal, recent)| *recent > least.max(10.0 * normal))?;
            let fault = Fault::DiskLoad { writes: measure == Measure::DiskWrites, bytes_per_second: recent };
            let evidence =
                Evidence::Signal { workload: workload.id.clone(), measure, normal: Some(normal), recent };
            Some(workload.finding(fault).unsure_if(recent < HEAVY).after(release.clone()).with([evidence]))
        })
}
