//! Finds out how a change of a workload's spec affects its pods. Does no I/O.

use super::workload::{number_or, short_lived_volumes};
use crate::objects::share_of;
use ledger::{BlastRadius, ObjectRef, PodChange};
use serde_json::Value;

/// Returns true if a change of a workload can replace pods. Besides a new template, it can release
/// a rollout that a pause, a partition or `OnDelete` updates have held back.
pub(crate) fn starts_rollout(before: &Value, after: &Value) -> bool {
    let (before, after) = (&before["spec"], &after["spec"]);
    let ends = |is_held: fn(&Value) -> bool| is_held(before) && !is_held(after);
    let partition = |spec: &Value| number_or(&spec["updateStrategy"]["rollingUpdate"]["partition"], 0);
    before["template"] != after["template"]
        || ends(|spec| spec["paused"] == true)
        || ends(|spec| spec["updateStrategy"]["type"] == "OnDelete")
        || partition(after) < partition(before)
}

/// Warns of the outage and the lost data when a rollout replaces the pods of a workload.
pub(crate) fn warn_of_rollout(workload: &ObjectRef, object: &Value, blast: &mut BlastRadius) {
    let (spec, name) = (&object["spec"], format!("{} {}", workload.kind, workload.name));
    let (replicas, is_stateful) = (number_or(&spec["replicas"], 1), workload.kind == "StatefulSet");
    let unavailable =
        &spec.get("strategy").unwrap_or(&spec["updateStrategy"])["rollingUpdate"]["maxUnavailable"];
    let stops_all = if workload.kind == "Deployment" {
        *unavailable == "100%" || unavailable.as_u64() >= Some(replicas.max(1).into())
    } else {
        // These kinds round a percentage up. A single pod always stops, so it needs no warning.
        let all = i64::from(number_or(&object["status"]["desiredNumberScheduled"], replicas));
        all > 1 && share_of(unavailable, all) >= Some(all)
    };
    if spec["strategy"]["type"] == "Recreate" {
        blast.add_serious_warning(format!(
            "{name} has the strategy Recreate: all pods stop before new ones start"
        ));
    } else if stops_all {
        blast.add_serious_warning(format!("the maxUnavailable of {name} lets all pods stop at once"));
    } else if is_stateful && replicas == 1 {
        blast.add_serious_warning(format!("{name} has only one pod, which stops before the new one starts"));
    }
    // Warn about lost data in short-lived volumes only for StatefulSets. Most Deployments keep
    // only scratch files there.
    for kind in short_lived_volumes(&spec["template"]).iter().filter(|_| is_stateful) {
        blast.add_serious_warning(format!("the data in the {kind} volumes of {name} is lost"));
    }
}

/// Returns a warning if a change can remove pods at once, even in a paused or partitioned rollout.
pub(crate) fn displacement(workload: &ObjectRef, before: &Value, after: &Value) -> Option<String> {
    let ObjectRef { kind, name, .. } = workload;
    let first_ordinal = |object: &Value| number_or(&object["spec"]["ordinals"]["start"], 0);
    let differs =
        |field| before["spec"]["template"]["spec"][field] != after["spec"]["template"]["spec"][field];
    match kind.as_str() {
        _ if before.is_null() => None,
        "StatefulSet" if first_ordinal(before) != first_ordinal(after) => Some(format!(
            "{kind} {name} gets other ordinals: pods are deleted, and new ones get other volume claims"
        )),
        "DaemonSet" if ["nodeSelector", "nodeName", "affinity", "tolerations"].into_iter().any(differs) => {
            Some(format!("{kind} {name} removes its pods at once from nodes that no longer match"))
        }
        _ => None,
    }
}

/// Adds the pods that a change adds or removes without a rollout. `blast` must describe this
/// workload alone, with the pods that its rollout replaces.
pub(super) fn add_scaled_pods(workload: &ObjectRef, before: &Value, after: &Value, blast: &mut BlastRadius) {
    if let Some(warning) = displacement(workload, before, after) {
        blast.pods = blast.total_pods;
        blast.add_serious_warning(warning);
    }
    let [current, wanted] = [before, after].map(|object| number_or(&object["spec"]["replicas"], 0));
    let count = wanted.abs_diff(current);
    if count > 0 && blast.pods == 0 {
        blast.change = if wanted > current { PodChange::Added } else { PodChange::Removed };
    }
    blast.pods = blast.pods.saturating_add(count);
    if wanted < current {
        // A removed pod is not also replaced.
        blast.pods = blast.pods.min(blast.total_pods.max(count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_daemon_set_rounds_its_unavailable_pods_up() {
        for (most, warnings) in [(json!("80%"), 1), (json!("50%"), 0), (json!(3), 1), (json!(1), 0)] {
            let set = json!({"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": most}}},
                "status": {"desiredNumberScheduled": 3}});
            let mut blast = BlastRadius::default();
            warn_of_rollout(&ObjectRef::new("apps/v1", "DaemonSet", Some("shop"), "a"), &set, &mut blast);
            assert_eq!(blast.serious_warnings.len(), warnings, "{most}");
        }
    }

    #[test]
    fn pods_that_come_or_go_count_whatever_the_rollout_replaces() {
        let replicas = |count: u32| json!({"spec": {"replicas": count}});
        let moved = json!({"spec": {"replicas": 6, "ordinals": {"start": 10}}});
        let placed = json!({"spec": {"template": {"spec": {"nodeSelector": {"pool": "none"}}}}});
        for (kind, before, after, replaced, expected) in [
            ("Deployment", replicas(6), replicas(1), 0, "removes 5 of 6 pods (83 %)"),
            ("Deployment", replicas(6), replicas(1), 6, "6 of 6 pods (100 %)"),
            ("Deployment", replicas(6), replicas(12), 6, "12 of 6 pods (200 %)"),
            ("Deployment", replicas(6), replicas(6), 0, "no pods"),
            ("StatefulSet", replicas(6), moved, 0, "6 of 6 pods (100 %)"),
            ("DaemonSet", json!({"spec": {}}), placed, 0, "6 of 6 pods (100 %)"),
        ] {
            let mut blast = BlastRadius { pods: replaced, total_pods: 6, ..BlastRadius::default() };
            add_scaled_pods(&ObjectRef::new("apps/v1", kind, Some("shop"), "a"), &before, &after, &mut blast);
            assert_eq!(blast.words(), expected, "{after}");
        }
    }
}
