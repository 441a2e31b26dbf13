//! Judges the pods of a release with all their containers, sidecars too. Does no I/O.

use cluster::owner::placement;
use cluster::readiness::{PresentRelease, Readiness};
use cluster::views::{Container, Pod, View};
use jiff::{SignedDuration, Timestamp};
use model::{PodBaseline, ServiceSignal, SignalFigure, SignalFigures, WatchedWorkload};
use std::collections::BTreeMap;

/// In a large workload, some pod always crashes. One in this many is too many.
const ONE_IN: usize = 10;
/// A running pod that has lost its readiness for this long has more than a slow probe.
const UNREADY_FOR: SignedDuration = SignedDuration::from_secs(30);
/// A registry or a Secret can be late. A pod that is stuck for this long does not start.
const STUCK_FOR: SignedDuration = SignedDuration::from_secs(60);
/// The progress deadline of a Deployment by default. Other kinds have none.
const USUAL_DEADLINE: SignedDuration = SignedDuration::from_mins(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PodHealth {
    Well,
    /// The cluster does not answer, or no pod is ready, for example while its node is replaced.
    Unseen,
    Failing(SignalFigures),
    /// The workload is gone, or has another template than at the start of the watch.
    Replaced,
}

impl PodHealth {
    pub fn worse(self, other: PodHealth) -> PodHealth {
        let rank = |health: &PodHealth| match health {
            PodHealth::Well => 0,
            PodHealth::Unseen => 1,
            PodHealth::Failing(_) => 2,
            PodHealth::Replaced => 3,
        };
        if rank(&other) > rank(&self) { other } else { self }
    }
}

/// Compares a workload with the start of its watch. The first call sets that start.
pub(super) fn judge(
    watched: &mut WatchedWorkload,
    present: Option<&PresentRelease>,
    now: Timestamp,
) -> PodHealth {
    let Some(PresentRelease { workload, release, pods, .. }) = present else { return PodHealth::Replaced };
    if watched.template.is_empty() {
        (watched.template, watched.canary) =
            (release.template.clone(), workload.argo.canary().map(String::from));
    }
    if watched.template != release.template {
        PodHealth::Replaced
    } else if !workload.is_observed() {
        PodHealth::Unseen
    } else if let Some(figure) = harm(watched.pods.get_or_insert_with(|| baseline(pods)), pods, now) {
        PodHealth::Failing(SignalFigures { workload: None, figures: vec![figure] })
    } else if workload.replicas() > 0 && !workload.is_paused && !pods.iter().any(Pod::is_ready) {
        PodHealth::Unseen
    } else {
        PodHealth::Well
    }
}

/// Says why a rollout will not complete by itself.
pub fn failing_rollout(present: &PresentRelease, now: Timestamp) -> Option<String> {
    if let Readiness::Failed(why) = &present.rollout {
        return Some(why.to_string());
    }
    let containers = present.pods.iter().flat_map(Pod::containers);
    let is_old =
        |one: &Container<'_>| one.pod.created_at().is_some_and(|at| now.duration_since(at) >= STUCK_FOR);
    containers.filter(|one| one.restarts() >= 2 || is_old(one)).find_map(|one| {
        let state = one.trouble()?;
        Some(format!("container {} of pod {} is in {state}", one.name(), one.pod.name()))
    })
}

/// Returns the harm of a release whose pods run, but none of which becomes ready in time. Pods that
/// crash or cannot start are problems of their own.
pub fn stuck_rollout(present: &PresentRelease, now: Timestamp) -> Option<SignalFigures> {
    let deadline = present
        .workload
        .progress_deadline_s
        .map_or(USUAL_DEADLINE, |seconds| SignedDuration::from_secs(seconds.into()));
    let is_stuck = |pod: &Pod| pod.is_running() && !pod.is_ready() && !pod.in_trouble() && !pod.is_lost(now);
    let is_late = |pod: &Pod| pod.created_at().is_some_and(|at| now.duration_since(at) >= deadline);
    let pods = &present.pods;
    (pods.iter().all(is_stuck) && pods.iter().any(is_late)).then(|| {
        let figure = SignalFigure {
            signal: ServiceSignal::StuckPods,
            before: 0,
            after: pods.len() as u64 * 1_000_000,
        };
        SignalFigures { workload: None, figures: vec![figure] }
    })
}

/// Returns true if a change of a ConfigMap at this time can have reached a pod. The kubelet updates
/// only mounted folders. Variables and single files keep their value from the start.
pub fn can_have_read_maps(present: &PresentRelease, changed_at: Timestamp) -> bool {
    let spec = &present.workload.pod_spec;
    let has_map = |name: &str| {
        spec.volumes.iter().flatten().filter(|volume| volume.name == name).any(|volume| {
            let mut sources = volume.projected.iter().flat_map(|all| all.sources.iter().flatten());
            volume.config_map.is_some() || sources.any(|source| source.config_map.is_some())
        })
    };
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let mut mounts = containers.flat_map(|container| container.volume_mounts.iter().flatten());
    mounts.any(|mount| mount.sub_path.is_none() && has_map(&mount.name))
        || present.pods.iter().any(|pod| pod.created_at() >= Some(changed_at))
}

/// Returns true if containers have ended in most other workloads too, as when their database is down.
pub(super) fn do_neighbours_crash(pods: &[Pod], changed: &[WatchedWorkload], since: Timestamp) -> bool {
    let mut neighbours = BTreeMap::<_, bool>::new();
    for pod in pods {
        let Some((kind, name)) = placement(pod).workload else { continue };
        if changed.iter().all(|own| (&own.object.kind, &own.object.name) != (&kind, &name)) {
            *neighbours.entry((kind, name)).or_default() |=
                lasting_containers(pod).any(|one| one.ended_at().or(one.last_ended_at()) >= Some(since));
        }
    }
    2 * neighbours.values().filter(|has_crashed| **has_crashed).count() > neighbours.len()
}

fn baseline(pods: &[Pod]) -> PodBaseline {
    let all = pods.iter().flat_map(lasting_containers).map(|one| (key(one), crashes(one)));
    PodBaseline {
        crashes: all.filter(|(_, count)| *count > 0).collect(),
        was_failing: pods.iter().any(Pod::in_trouble),
    }
}

fn harm(before: &PodBaseline, pods: &[Pod], now: Timestamp) -> Option<SignalFigure> {
    if before.was_failing {
        return None;
    }
    let figure = |signal, before: u64, after: u64| SignalFigure {
        signal,
        before: before * 1_000_000,
        after: after * 1_000_000,
    };
    let added =
        |one: Container<'_>| crashes(one).saturating_sub(before.crashes.get(&key(one)).copied().unwrap_or(0));
    // One crash can be an accident, such as the reboot of a node.
    let keeps_crashing = |one: &Container<'_>| added(*one) >= if one.is_in_crash_loop() { 1 } else { 2 };
    let crashing = Vec::from_iter(pods.iter().filter_map(|pod| lasting_containers(pod).find(keeps_crashing)));
    if let Some(first) = crashing.first().filter(|_| crashing.len() * ONE_IN >= pods.len()) {
        let same = pods.iter().flat_map(lasting_containers).filter(|one| one.name() == first.name());
        return Some(figure(ServiceSignal::Crashes(first.name().into()), 0, same.map(added).sum()));
    }
    let dropped = pods.iter().filter(|pod| has_lost_readiness(pod, now)).count();
    let ready = pods.iter().filter(|pod| pod.is_ready()).count();
    (dropped > 0 && 2 * dropped >= pods.len())
        .then(|| figure(ServiceSignal::ReadyPods, (ready + dropped) as u64, ready as u64))
}

/// A pod that is still starting has been unready since before its containers began to run.
fn has_lost_readiness(pod: &Pod, now: Timestamp) -> bool {
    let Some(since) = pod.readiness_changed_at().filter(|_| !pod.is_ready() && !pod.is_lost(now)) else {
        return false;
    };
    let has_run_before = |one: Container<'_>| one.running_since().is_some_and(|began| began < since);
    pod.is_running()
        && now.duration_since(since) >= UNREADY_FOR
        && lasting_containers(pod).all(has_run_before)
}

fn lasting_containers(pod: &Pod) -> impl Iterator<Item = Container<'_>> {
    pod.containers().filter(|one| one.keeps_running())
}

/// The kubelet counts a crash only when it starts the container again.
fn crashes(container: Container<'_>) -> u64 {
    container.restarts() + u64::from(container.end().is_some() || container.is_in_crash_loop())
}

fn key(container: Container<'_>) -> String {
    format!("{}/{}", container.pod.name(), container.name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::ObjectRef;
    use serde_json::{Value, json};

    const START: &str = "2027-01-09T12:00:00Z";
    const NOW: &str = "2027-01-09T12:02:00Z";

    /// Returns a pod of the StatefulSet in its name, with the container `app` and the sidecar `proxy`.
    /// `changed` is the status of `container`. The other one runs.
    fn pod(name: &str, container: &str, changed: &Value, unready_since: Option<&str>) -> Pod {
        let status = |name: &str| {
            let mut status =
                json!({"name": name, "restartCount": 0, "state": {"running": {"startedAt": START}}});
            for (field, value) in changed.as_object().into_iter().flatten().filter(|_| name == container) {
                status[field] = value.clone();
            }
            json!([status])
        };
        let ready = if unready_since.is_some() { "False" } else { "True" };
        let condition = |kind| json!({"type": kind, "status": ready, "lastTransitionTime": unready_since.unwrap_or(START)});
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name.split('-').next(), "controller": true});
        Pod::from(&json!({
            "metadata": {"name": name, "ownerReferences": [owner]},
            "spec": {"containers": [{"name": "app"}], "initContainers": [{"name": "proxy", "restartPolicy": "Always"}]},
            "status": {
                "phase": "Running", "conditions": [condition("Ready"), condition("ContainersReady")],
                "containerStatuses": status("app"), "initContainerStatuses": status("proxy"),
            },
        }))
    }

    fn restarted(count: u32) -> Value {
        json!({"restartCount": count, "lastState": {"terminated": {"exitCode": 1, "finishedAt": NOW}}})
    }

    fn ended(count: u32) -> Value {
        json!({"restartCount": count, "state": {"terminated": {"exitCode": 1}}})
    }

    fn backing_off(count: u32) -> Value {
        json!({"restartCount": count, "state": {"waiting": {"reason": "CrashLoopBackOff"}}})
    }

    fn said(before: &[Pod], after: &[Pod]) -> Option<String> {
        harm(&baseline(before), after, NOW.parse().unwrap()).map(|figure| figure.to_string())
    }

    #[test]
    fn a_container_that_keeps_crashing_is_harm_and_one_crash_is_not() {
        for (container, before, after, expected) in [
            ("app", json!({}), restarted(1), None),
            ("app", json!({}), restarted(2), Some("crashes of container app 0 → 2")),
            ("proxy", json!({}), backing_off(1), Some("crashes of container proxy 0 → 2")),
            ("app", json!({}), ended(0), None),
            ("app", json!({}), ended(1), Some("crashes of container app 0 → 2")),
            ("app", restarted(7), restarted(8), None),
            ("app", backing_off(7), backing_off(9), None),
        ] {
            let [before, after] = [before, after].map(|status| [pod("web-0", container, &status, None)]);
            assert_eq!(said(&before, &after).as_deref(), expected);
        }
    }

    #[test]
    fn one_crashing_pod_among_many_is_no_harm() {
        for (count, is_harm) in [(10, true), (11, false)] {
            let before =
                Vec::from_iter((0..count).map(|index| pod(&format!("web-{index}"), "app", &json!({}), None)));
            let after = [&[pod("web-0", "app", &backing_off(3), None)], &before[1..]].concat();
            assert_eq!(said(&before, &after).is_some(), is_harm);
        }
    }

    #[test]
    fn pods_that_lose_their_readiness_are_harm_and_starting_ones_are_not() {
        let before = [pod("web-0", "app", &json!({}), None)];
        for (unready_since, expected) in [
            ("2027-01-09T12:01:00Z", Some("ready pods 1 → 0")),
            ("2027-01-09T12:01:50Z", None),
            (START, None),
        ] {
            assert_eq!(
                said(&before, &[pod("web-0", "app", &json!({}), Some(unready_since))]).as_deref(),
                expected
            );
        }
    }

    #[test]
    fn crashes_are_shared_only_if_most_other_workloads_have_them() {
        let changed = [WatchedWorkload::new(ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "web"))];
        let crashed = |name| pod(name, "app", &restarted(1), None);
        let well = |name| pod(name, "app", &json!({}), None);
        for (others, expected) in [
            (vec![], false),
            (vec![crashed("cart-0"), well("db-0")], false),
            (vec![crashed("cart-0"), well("cart-1"), crashed("search-0"), well("db-0")], true),
        ] {
            let pods = [vec![crashed("web-0")], others].concat();
            assert_eq!(do_neighbours_crash(&pods, &changed, START.parse().unwrap()), expected);
        }
    }
}
