//! Finds problems in objects and warnings. Does no I/O.

use super::problem::{
    ObjectKey, ObjectKind, ObjectProblem, ProblemKey, ProblemKind, Sighting, controller_name,
};
use crate::nodes::SPARE_PREFIX;
use cluster::objects::event_time;
use cluster::owner;
use cluster::owner::PodPlacement;
use cluster::views::core::{Event, PodCondition};
use cluster::views::{Bound, Node, Pod, View, typed};
use jiff::{SignedDuration, Timestamp};
use model::{Kind, Kinds, kinds};
use serde_json::Value;
use text::mask::redact;

/// How long a pod may have no node before Petrel reports it. An autoscaler answers in this time.
const SCHEDULING: SignedDuration = SignedDuration::from_secs(30);
/// How long Petrel reports that a container was killed because it was out of memory.
const OUT_OF_MEMORY: SignedDuration = SignedDuration::from_mins(10);
/// Delay before Petrel reports a warning, because the next attempt often succeeds.
const RETRIES: SignedDuration = SignedDuration::from_secs(30);
/// How long a node may be not ready while it joins or leaves the cluster.
const NODE_TRANSITION: SignedDuration = SignedDuration::from_mins(5);
/// Kinds of controllers that create pods.
pub const CONTROLLERS: Kinds = kinds![ReplicaSet, StatefulSet, DaemonSet, Job];
const IMAGE: [&str; 4] = ["ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull", "InvalidImageName"];
const PRESSURES: [&str; 3] = ["MemoryPressure", "DiskPressure", "PIDPressure"];
/// Maximum length of a message in characters.
const LONGEST_MESSAGE: usize = 1024;

/// Returns the problems that a pod's status shows.
pub(super) fn in_pod(pod: &Pod, now: Timestamp) -> Vec<Sighting> {
    let phase = pod.phase();
    if phase == "Succeeded" || pod.is_terminating() {
        return Vec::new();
    }
    // The clock of a node can be ahead, which must not delay the report.
    let sighting = |kind, part: &str, message: &str, since: Timestamp| Sighting {
        problem: problem(pod, owner::placement(pod), kind, part, message, since.min(now)),
        report_at: now,
        expires_at: None,
    };
    let mut found = Vec::new();
    let scheduling = pod.condition("PodScheduled");
    let changed_at = |condition: &PodCondition| Some(condition.last_transition_time.as_ref()?.0);
    let scheduled = scheduling.and_then(changed_at).unwrap_or(now);
    for container in pod.containers() {
        let (name, reason) = (container.name(), container.waiting_reason().unwrap_or_default());
        let waiting = container.status.state.as_ref().and_then(|state| state.waiting.as_ref());
        let message = waiting.map_or("", |waiting| text(&waiting.message));
        if container.is_in_crash_loop() {
            let last = container.ended_at().or(container.last_ended_at()).unwrap_or(now);
            found.push(sighting(ProblemKind::CrashLoopBackOff, name, message, last));
        } else if IMAGE.contains(&reason) {
            found.push(sighting(ProblemKind::ImagePullBackOff, name, message, scheduled));
        } else if matches!(reason, "CreateContainerConfigError" | "CreateContainerError") {
            // Delay the report, because tools often create a Secret shortly after the pods that
            // need it.
            let report_at = scheduled.saturating_add(RETRIES).unwrap_or(Timestamp::MAX);
            let sighting = sighting(ProblemKind::CreateContainerConfigError, name, message, scheduled);
            found.push(Sighting { report_at, ..sighting });
        }
        let mut ends = container.end().into_iter().chain(container.last_end());
        if let Some(end) = ends.find(|end| text(&end.reason) == "OOMKilled") {
            let since = end.finished_at.as_ref().map_or(now, |at| at.0);
            let expires_at = since.saturating_add(OUT_OF_MEMORY).unwrap_or(Timestamp::MAX);
            if expires_at > now {
                let limit = container.spec().and_then(|spec| Bound::Limit.of(spec, "memory"));
                let message = match limit.map_or("", |limit| limit.0.as_str()) {
                    "" => format!("container {name} ran out of memory and was killed; it has no limit"),
                    limit => {
                        format!("container {name} used more than its memory limit ({limit}) and was killed")
                    }
                };
                let sighting = sighting(ProblemKind::OomKilled, name, &message, since);
                found.push(Sighting { expires_at: Some(expires_at), ..sighting });
            }
        }
    }
    // Petrel's placeholders exist to wait for nodes, and their request reports on them.
    let is_placeholder = pod.name().starts_with(SPARE_PREFIX);
    if let Some(waits) = scheduling.filter(|_| pod.is_unschedulable() && !is_placeholder) {
        let report_at = scheduled.saturating_add(SCHEDULING).unwrap_or(Timestamp::MAX);
        let sighting = sighting(ProblemKind::Unschedulable, "", text(&waits.message), scheduled);
        found.push(Sighting { report_at, ..sighting });
    }
    // A pod that is never restarted fails as soon as it runs out of memory.
    found.retain(|one| phase != "Failed" || one.problem.key.kind == ProblemKind::OomKilled);
    found
}

/// Returns the problems that a node's conditions show.
pub(super) fn in_node(node: &Node, now: Timestamp) -> Vec<Sighting> {
    node.conditions()
        .iter()
        .filter_map(|condition| {
            let (kind, status) = (condition.type_.as_str(), condition.status.as_str());
            let (kind, part) = match (kind, status) {
                ("Ready", "False" | "Unknown") => (ProblemKind::NodeNotReady, ""),
                (pressure, "True") if PRESSURES.contains(&pressure) => (ProblemKind::NodePressure, pressure),
                _ => return None,
            };
            let since = condition.last_transition_time.as_ref().map_or(now, |since| since.0.min(now));
            let message = match text(&condition.message) {
                "" => text(&condition.reason),
                message => message,
            };
            let home = PodPlacement { workload: None, node: Some(node.name().into()) };
            let problem = problem(node, home, kind, part, message, since);
            // A kubelet reports `False` while it starts. `Unknown` means that it has stopped.
            let joined = node.created_at().filter(|_| status == "False");
            let left = is_leaving(node).then_some(since);
            let transition = left.or(joined).filter(|_| kind == ProblemKind::NodeNotReady);
            let report_at = transition.map_or(since, |began| since.max(began.min(now) + NODE_TRANSITION));
            Some(Sighting { problem, report_at, expires_at: None })
        })
        .collect()
}

/// Returns true if Karpenter or the Cluster Autoscaler is removing a node.
fn is_leaving(node: &Node) -> bool {
    node.is_terminating()
        || node.spec.taints.iter().flatten().any(|taint| taint.key == "ToBeDeletedByClusterAutoscaler")
}

/// Returns true if an event is about an object in another namespace. Such events cannot be trusted,
/// because anybody who may create events in one namespace can forge them.
pub(super) fn is_from_elsewhere(event: &kube::api::DynamicObject) -> bool {
    let about = event.data["involvedObject"]["namespace"].as_str().unwrap_or_default();
    !about.is_empty() && Some(about) != event.metadata.namespace.as_deref()
}

/// Returns the problem that a warning (`Event` object) reports.
/// Returns `None` for problems that the status of an object also shows.
pub(super) fn in_warning(warning: &Value, now: Timestamp) -> Option<Sighting> {
    let event: Event = typed(warning);
    let object = &event.involved_object;
    let object_kind = text(&object.kind);
    let kind = match text(&event.reason) {
        "FailedCreate" if CONTROLLERS.contains(object_kind) => ProblemKind::FailedCreate,
        "FailedMount" | "FailedAttachVolume" if object_kind == "Pod" => ProblemKind::FailedMount,
        "FailedCreatePodSandBox" if object_kind == "Pod" => ProblemKind::FailedCreatePodSandBox,
        "Evicted" if object_kind == "Pod" => ProblemKind::Evicted,
        _ => return None,
    };
    // A warning from the future would never expire, and later warnings would look old.
    let warned_at = event_time(warning).as_str()?.parse::<Timestamp>().ok()?.min(now);
    let is_of_controller = kind.is_of_controller();
    let key = ProblemKey {
        kind,
        namespace: text(&object.namespace).to_string(),
        object: text(&object.name).to_string(),
        part: if is_of_controller { object_kind.to_string() } else { String::new() },
    };
    // Leave the workload unknown for ReplicaSets and pods, because their names do not reliably show
    // it.
    let workload = (is_of_controller && object_kind != Kind::ReplicaSet)
        .then(|| (object_kind.to_string(), key.object.clone()));
    let node = event.source.and_then(|source| source.host).filter(|host| !host.is_empty());
    let message = clean(text(&event.message));
    let delay = if kind == ProblemKind::Evicted { SignedDuration::ZERO } else { RETRIES };
    Some(Sighting {
        problem: ObjectProblem { key, since: warned_at, message, home: PodPlacement { workload, node } },
        report_at: now.saturating_add(delay).unwrap_or(Timestamp::MAX),
        expires_at: Some(warned_at.saturating_add(kind.expiry()).unwrap_or(Timestamp::MAX)),
    })
}

/// An object, the kinds of its problems that have ended, and the time when they ended.
pub(super) type Recovery = (ObjectKey, &'static [ProblemKind], Timestamp);

/// Returns the problems that this pod proves to be over. For example, a running pod has its volumes
/// and its network, and any pod shows that its controller can create pods.
pub(super) fn recoveries(pod: &Pod, now: Timestamp) -> Vec<Recovery> {
    let object = |kind, name: &str| ObjectKey {
        kind,
        namespace: pod.namespace().unwrap_or_default().into(),
        name: name.into(),
    };
    let mut found: Vec<Recovery> = Vec::new();
    if matches!(pod.phase(), "Running" | "Succeeded") {
        let pod = object(ObjectKind::Pod, pod.name());
        found.push((pod, &[ProblemKind::FailedMount, ProblemKind::FailedCreatePodSandBox], now));
    }
    if let (Some(owner), Some(created)) = (pod.controller(), pod.created_at()) {
        let name = controller_name(&owner.kind, &owner.name);
        // Times are whole seconds. A StatefulSet that has waited for a new claim creates its pod in
        // the second of its last warning. Other controllers often create one pod and then fail.
        let rounding = SignedDuration::from_secs((owner.kind == Kind::StatefulSet).into());
        let at = created.saturating_add(rounding).unwrap_or(created);
        found.push((object(ObjectKind::Controller, &name), &[ProblemKind::FailedCreate], at));
    }
    found
}

fn problem(
    object: &impl View,
    home: PodPlacement,
    kind: ProblemKind,
    part: &str,
    message: &str,
    since: Timestamp,
) -> ObjectProblem {
    let key = ProblemKey {
        kind,
        namespace: object.namespace().unwrap_or_default().into(),
        object: object.name().into(),
        part: part.to_string(),
    };
    ObjectProblem { key, since, message: clean(message), home }
}

/// Hides the secrets in a message and limits its length.
fn clean(message: &str) -> String {
    redact(message).chars().take(LONGEST_MESSAGE).collect()
}

fn text(field: &Option<String>) -> &str {
    field.as_deref().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NOW: &str = "2026-11-21T12:00:00Z";

    fn names(found: &[Sighting]) -> Vec<&str> {
        found.iter().map(|sighting| sighting.problem.key.kind.name()).collect()
    }

    fn problems_with_status(status: Value) -> Vec<Sighting> {
        let labels = json!({"pod-template-hash": "5f"});
        let owners = json!([{"kind": "ReplicaSet", "name": "cart-5f", "controller": true}]);
        let metadata =
            json!({"name": "cart-5f-x", "namespace": "shop", "labels": labels, "ownerReferences": owners});
        let pod =
            json!({"metadata": metadata, "spec": {"nodeName": "n1", "containers": []}, "status": status});
        in_pod(&Pod::from(&pod), NOW.parse().unwrap())
    }

    fn container(state: Value, last: Value) -> Value {
        json!({"phase": "Running", "containerStatuses": [{"name": "app", "state": state, "lastState": last}]})
    }

    #[test]
    fn only_the_pod_of_a_stateful_set_ends_a_warning_of_the_same_second() {
        let now = NOW.parse().unwrap();
        for (kind, ends_warning) in [("StatefulSet", true), ("ReplicaSet", false)] {
            let owners = json!([{"kind": kind, "name": "db", "controller": true}]);
            let pod = json!({"metadata": {"creationTimestamp": NOW, "ownerReferences": owners}});
            let (_, _, recovered_at) = recoveries(&Pod::from(&pod), now)[0];
            assert_eq!(now < recovered_at, ends_warning, "{kind}");
        }
    }

    #[test]
    fn a_node_whose_clock_is_ahead_does_not_delay_reports() {
        let (now, ahead) = (NOW.parse().unwrap(), "2026-11-21T13:00:00Z");
        let killed = json!({"terminated": {"reason": "OOMKilled", "finishedAt": ahead}});
        let mut found =
            problems_with_status(container(json!({"waiting": {"reason": "CrashLoopBackOff"}}), killed));
        let ready = json!({"type": "Ready", "status": "False", "lastTransitionTime": ahead});
        found.extend(in_node(
            &Node::from(&json!({"metadata": {"name": "n1"}, "status": {"conditions": [ready]}})),
            now,
        ));
        let times: Vec<_> = found.iter().map(|one| (one.report_at, one.problem.since)).collect();
        assert_eq!(times, [(now, now); 3]);
    }

    #[test]
    fn a_container_that_has_ended_twice_in_ten_minutes_is_in_a_crash_loop() {
        let end = |code: u8, at: &str| json!({"terminated": {"exitCode": code, "finishedAt": at}});
        for (before, is_loop) in [("2026-11-21T11:59:00Z", true), ("2026-11-20T11:59:00Z", false)] {
            let mut status = container(end(1, "2026-11-21T11:59:30Z"), end(1, before));
            status["containerStatuses"][0]["restartCount"] = 3.into();
            assert_eq!(names(&problems_with_status(status)) == ["CrashLoopBackOff"], is_loop, "{before}");
        }
    }

    #[test]
    fn a_pods_status_shows_crashes_missing_images_and_killed_containers() {
        let end = |reason: &str, at: &str| json!({"terminated": {"reason": reason, "finishedAt": at}});
        let waits = |reason: &str| json!({"waiting": {"reason": reason, "message": "back-off 10s"}});
        let crash =
            problems_with_status(container(waits("CrashLoopBackOff"), end("Error", "2026-11-21T11:59:00Z")));
        assert_eq!(names(&crash), ["CrashLoopBackOff"]);
        let problem = &crash[0].problem;
        assert_eq!(problem.home.workload, Some(("Deployment".into(), "cart".into())));
        assert_eq!((problem.message.as_str(), problem.key.part.as_str()), ("back-off 10s", "app"));
        assert_eq!(problem.since.to_string(), "2026-11-21T11:59:00Z");
        let image = problems_with_status(container(waits("ErrImagePull"), json!({})));
        assert_eq!(names(&image), ["ImagePullBackOff"]);
        let config = problems_with_status(container(waits("CreateContainerConfigError"), json!({})));
        assert_eq!(names(&config), ["CreateContainerConfigError"]);
        assert!(config[0].report_at > config[0].problem.since);
        let runs = || json!({"running": {}});
        let killed = problems_with_status(container(runs(), end("OOMKilled", "2026-11-21T11:55:00Z")));
        assert_eq!(names(&killed), ["OOMKilled"]);
        assert_eq!(killed[0].expires_at.unwrap().to_string(), "2026-11-21T12:05:00Z");
        let mut failed = container(end("OOMKilled", "2026-11-21T11:55:00Z"), json!({}));
        failed["phase"] = "Failed".into();
        assert_eq!(names(&problems_with_status(failed)), ["OOMKilled"]);
        let long_ago = end("OOMKilled", "2026-11-21T11:49:00Z");
        assert_eq!(problems_with_status(container(runs(), long_ago)), []);
        let healthy = container(runs(), end("Error", "2026-11-21T11:59:00Z"));
        assert_eq!(problems_with_status(healthy), []);
    }

    #[test]
    fn a_pod_without_a_node_is_reported_after_half_a_minute() {
        let waits = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
            "message": "0/3 nodes are available", "lastTransitionTime": "2026-11-21T11:59:50Z"});
        let found = problems_with_status(json!({"phase": "Pending", "conditions": [waits]}));
        assert_eq!(names(&found), ["Unschedulable"]);
        assert_eq!(found[0].report_at.to_string(), "2026-11-21T12:00:20Z");
    }

    fn warning(reason: &str, kind: &str, at: &str) -> Option<Sighting> {
        let warning = json!({"reason": reason, "message": "it cannot", "type": "Warning", "source": {"host": "n1"},
            "involvedObject": {"kind": kind, "namespace": "shop", "name": "cart"}, "lastTimestamp": at});
        in_warning(&warning, NOW.parse().unwrap())
    }

    #[test]
    fn an_event_cannot_speak_for_another_namespace() {
        let is_ignored = |about: &str| {
            let event = json!({"metadata": {"namespace": "dev"}, "involvedObject": {"namespace": about}});
            is_from_elsewhere(&serde_json::from_value(event).unwrap())
        };
        assert!(is_ignored("payroll") && !is_ignored("dev") && !is_ignored(""));
    }

    #[test]
    fn warnings_report_what_no_status_shows() {
        let at = "2026-11-21T11:59:50Z";
        let mount = warning("FailedAttachVolume", "Pod", at).unwrap();
        assert_eq!(mount.problem.key.kind, ProblemKind::FailedMount);
        let problem = &mount.problem;
        assert_eq!((problem.message.as_str(), problem.home.node.as_deref()), ("it cannot", Some("n1")));
        let found = (mount.report_at.to_string(), mount.expires_at.unwrap().to_string());
        assert_eq!(found, ("2026-11-21T12:00:30Z".into(), "2026-11-21T12:09:50Z".into()));
        let create = warning("FailedCreate", "StatefulSet", at).unwrap().problem;
        assert_eq!(create.home.workload, Some(("StatefulSet".into(), "cart".into())));
        assert_eq!(create.key.part, "StatefulSet");
        assert_eq!(warning("FailedCreate", "ReplicaSet", at).unwrap().problem.home.workload, None);
        assert_eq!(warning("Evicted", "Pod", at).unwrap().report_at, NOW.parse().unwrap(), "at once");
        let future = warning("Evicted", "Pod", "2100-01-01T00:00:00Z").unwrap();
        assert_eq!(future.problem.since.to_string(), NOW);
        for (reason, kind) in [("BackOff", "Pod"), ("FailedCreate", "Pod"), ("FailedMount", "Node")] {
            assert_eq!(warning(reason, kind, at), None, "{reason} of a {kind}");
        }
    }

    #[test]
    fn a_pod_shows_that_its_controller_can_create_pods_and_a_running_one_that_it_has_its_volumes() {
        let owners = json!([{"kind": "ReplicaSet", "name": "cart-5f", "controller": true}]);
        let metadata = json!({"name": "cart-5f-x", "namespace": "shop", "ownerReferences": owners, "creationTimestamp": NOW});
        let recovered = |phase: &str| {
            let pod = json!({"metadata": metadata, "status": {"phase": phase}});
            let found = recoveries(&Pod::from(&pod), Timestamp::MAX);
            found.into_iter().map(|(object, _, at)| (object.name, at.to_string())).collect::<Vec<_>>()
        };
        let created = ("ReplicaSet/cart-5f".to_string(), NOW.to_string());
        assert_eq!(recovered("Pending"), std::slice::from_ref(&created));
        assert_eq!(recovered("Succeeded"), recovered("Running"));
        assert_eq!(recovered("Running"), [("cart-5f-x".into(), Timestamp::MAX.to_string()), created]);
    }

    #[test]
    fn a_node_that_joins_or_leaves_is_reported_only_after_five_minutes() {
        let now: Timestamp = NOW.parse().unwrap();
        let delay = |field: &str, status: &str| {
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": NOW});
            let node = json!({"metadata": {"name": "n1", field: NOW}, "status": {"conditions": [ready]}});
            in_node(&Node::from(&node), now)[0].report_at.duration_since(now).as_mins()
        };
        assert_eq!([delay("creationTimestamp", "False"), delay("deletionTimestamp", "Unknown")], [5, 5]);
        assert_eq!(delay("creationTimestamp", "Unknown"), 0);
    }

    #[test]
    fn a_silent_node_is_not_ready_and_each_pressure_is_a_problem_of_its_own() {
        let condition = |kind: &str, status: &str| json!({"type": kind, "status": status, "reason": "Why", "lastTransitionTime": NOW});
        let node = |conditions: Vec<Value>| {
            let node = json!({"metadata": {"name": "n1"}, "status": {"conditions": conditions}});
            in_node(&Node::from(&node), Timestamp::UNIX_EPOCH)
        };
        let found = node(vec![
            condition("Ready", "Unknown"),
            condition("MemoryPressure", "True"),
            condition("DiskPressure", "True"),
            condition("PIDPressure", "False"),
        ]);
        assert_eq!(names(&found), ["NodeNotReady", "NodePressure", "NodePressure"]);
        assert_eq!(found[0].problem.message, "Why");
        assert_eq!(found[2].problem.key.part, "DiskPressure");
        assert_eq!(node(vec![condition("Ready", "True"), condition("NetworkUnavailable", "False")]), []);
    }
}
