//! A pod has a node, but gets no volumes or no network.

use crate::parse::{has_any, name_between};
use crate::scene::{PodExt, Scene, Workload};
use crate::{Fault, Finding};

/// One failure is common while a pod starts.
const REPEATED: u64 = 3;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let is_creating = |reason: &str| matches!(reason, "ContainerCreating" | "PodInitializing");
    let mut pods = workload
        .unready_pods()
        .filter(|pod| pod.runs().all(|run| run.waiting().is_some_and(|why| is_creating(why.0))));
    pods.find_map(|pod| {
        let events = Vec::from_iter(scene.pod_events(pod));
        if events.iter().any(|event| matches!(event.reason.as_str(), "Pulling" | "Pulled")) {
            return None;
        }
        let is_lasting = |reason: &str| {
            workload.is_late(pod)
                || events
                    .iter()
                    .filter(|one| one.reason == reason)
                    .map(|one| one.count)
                    .fold(0, u64::saturating_add)
                    >= REPEATED
        };
        let in_use = events.iter().find(|event| {
            event.message.contains("Multi-Attach error") && event.message.contains("used by pod")
        });
        in_use.into_iter().chain(events.iter().filter(|event| is_lasting(&event.reason))).find_map(|event| {
            let fault = match event.reason.as_str() {
                "FailedMount" | "FailedAttachVolume" => Fault::Mount {
                    volume: name_between(&event.message, "for volume \"", "\""),
                    is_in_use: event.message.contains("Multi-Attach error"),
                },
                "FailedCreatePodSandBox"
                    if has_any(
                        &event.message,
                        &["failed to setup network", "failed to create pod network"],
                    ) =>
                {
                    Fault::PodNetwork { node: pod.node()?.into() }
                }
                _ => return None,
            };
            let release = workload
                .release_of(|spec| spec.volumes.clone())
                .filter(|_| matches!(fault, Fault::Mount { .. }));
            Some(workload.finding(fault).after(release).with([event.quote()]))
        })
    })
}
