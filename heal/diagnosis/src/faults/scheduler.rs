//! No scheduler looks at the pods.

use crate::scene::{PodExt, Scene, Workload};
use crate::{Fault, Finding, ObjectRef};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;

const SCHEDULING_TAKES: SignedDuration = SignedDuration::from_secs(45);

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let has_waited =
        |pod: &Pod| pod.created_at().is_some_and(|at| workload.now().duration_since(at) > SCHEDULING_TAKES);
    let pod = workload
        .pods
        .iter()
        .find(|pod| pod.node().is_none() && pod.phase() == "Pending" && has_waited(pod))?;
    if let Some(gate) = pod.spec().scheduling_gates.iter().flatten().next() {
        return workload
            .is_late(pod)
            .then(|| workload.finding(Fault::SchedulingGate { gate: gate.name.clone() }));
    }
    if pod.condition("PodScheduled").is_some() || scene.pod_events(pod).next().is_some() {
        return None;
    }
    let scheduler = pod.spec().scheduler_name.clone().unwrap_or_else(|| "default-scheduler".into());
    if scheduler != "default-scheduler" {
        return Some(
            workload
                .finding(Fault::Scheduler { scheduler })
                .after(workload.release_of(|spec| spec.scheduler_name.clone())),
        );
    }
    // The scheduler works if it has placed a later pod. A DaemonSet's pods go through it too.
    let is_later = |other: &Pod| {
        other
            .created_at()
            .zip(pod.created_at())
            .is_some_and(|(other, own)| other.duration_since(own) > SCHEDULING_TAKES)
    };
    let works = scene.snapshot.objects.pods.values().any(|other| other.node().is_some() && is_later(other));
    (!works).then(|| {
        Finding::new(ObjectRef::new("Scheduler", "", &scheduler), Fault::Scheduler { scheduler })
            .since(pod.created_at())
    })
}
