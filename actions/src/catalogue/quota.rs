//! Warns if a ResourceQuota has no room for new pods.
//! The warnings are notes, which the digest of a plan ignores. So usage can change after approval.

use crate::cluster::Cluster;
use crate::objects::{amount, limits, requests, share_of, text};
use ledger::BlastRadius;
use serde_json::Value;

/// Maximum number of quotas that are read in a namespace.
const MAX_QUOTAS: u32 = 100;

/// Returns a note for each quota that has no room for `added` more pods of a workload.
/// Returns no notes if Petrel cannot read the quotas.
pub async fn shortages(cluster: &Cluster, workload: &Value, pod_spec: &Value, added: u32) -> Vec<String> {
    let namespace = workload["metadata"]["namespace"].as_str();
    let quotas = cluster.list("v1", "ResourceQuota", namespace, None, None, MAX_QUOTAS).await;
    quotas.unwrap_or_default().iter().filter_map(|quota| shortage(quota, pod_spec, added)).collect()
}

/// Adds a note for each quota that has no room for the surge pods of a rollout.
/// `workload` is the object after the change. `blast` counts the pods that the rollout replaces.
pub async fn warn_of_surge(cluster: &Cluster, workload: &Value, blast: &mut BlastRadius) {
    let added = surge(workload, blast.pods);
    if added > 0 {
        let notes = shortages(cluster, workload, &workload["spec"]["template"]["spec"], added).await;
        blast.notes.extend(notes.iter().map(|note| format!("{note}, so the rollout may be slow or stop")));
    }
}

/// Returns how many additional pods a rollout starts while it replaces this many pods.
fn surge(workload: &Value, replaced: u32) -> u32 {
    let spec = &workload["spec"];
    let strategy = spec.get("strategy").unwrap_or(&spec["updateStrategy"]);
    let all = spec["replicas"].as_i64().unwrap_or(i64::from(replaced));
    let most = share_of(&strategy["rollingUpdate"]["maxSurge"], all).unwrap_or(0);
    u32::try_from(most).unwrap_or(0).min(replaced)
}

fn shortage(quota: &Value, pod_spec: &Value, added: u32) -> Option<String> {
    // A quota with scopes counts only some pods, so it may not apply to the new ones.
    if quota["spec"]["scopes"].is_array() || quota["spec"]["scopeSelector"].is_object() {
        return None;
    }
    let (requested, limited) = (requests(pod_spec), limits(pod_spec));
    let room_in = |name: &str| {
        let each = match name.split_once('.').unwrap_or(("requests", name)) {
            ("requests", "pods" | "count/pods") => Some(1000),
            ("requests", resource @ ("cpu" | "memory")) => requested.get(resource).copied(),
            ("limits", resource @ ("cpu" | "memory")) => limited.get(resource).copied(),
            _ => return None,
        };
        let free = amount(&quota["status"]["hard"][name]) - amount(&quota["status"]["used"][name]);
        // A pod without the resource gets a default from a LimitRange. Assume the smallest amount.
        free.max(0).checked_div(each.unwrap_or(1))
    };
    let names = quota["status"]["hard"].as_object()?.keys();
    let (room, resource) = names.filter_map(|name| Some((room_in(name.as_str())?, name))).min()?;
    let (name, noun) = (text(quota, "/metadata/name"), if added == 1 { "pod" } else { "pods" });
    (room < i128::from(added))
        .then(|| format!("quota {name} ({resource}) has room for {room} of {added} additional {noun}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_quota_without_room_is_named_with_its_scarcest_resource() {
        let resources = json!({"requests": {"cpu": "500m"}, "limits": {"memory": "1Gi"}});
        let pod = json!({"containers": [{"resources": resources}]});
        for (name, hard, used, room) in [
            ("pods", "4", "3", Some(1)),
            ("pods", "5", "3", None),
            ("cpu", "2", "1200m", Some(1)),
            ("requests.cpu", "2", "3", Some(0)),
            ("limits.memory", "4Gi", "3Gi", Some(1)),
            ("limits.cpu", "2", "2", Some(0)),
            ("services", "1", "1", None),
        ] {
            let status = json!({"hard": {"count/pods": "9", name: hard}, "used": {name: used}});
            let mut quota = json!({"metadata": {"name": "team"}, "status": status});
            let note = |room: u32| format!("quota team ({name}) has room for {room} of 2 additional pods");
            assert_eq!(shortage(&quota, &pod, 2), room.map(note));
            quota["spec"]["scopes"] = json!(["BestEffort"]);
            assert_eq!(shortage(&quota, &pod, 2), None);
        }
    }

    #[test]
    fn only_rolling_updates_with_surge_need_room() {
        let rolling = json!({"rollingUpdate": {"maxSurge": "25%"}});
        let deployment = json!({"spec": {"replicas": 5, "strategy": rolling}});
        assert_eq!([5, 0].map(|replaced| surge(&deployment, replaced)), [2, 0]);
        assert_eq!(surge(&json!({"spec": {"updateStrategy": rolling}}), 12), 3);
        assert_eq!(surge(&json!({"spec": {"replicas": 5, "strategy": {"type": "Recreate"}}}), 5), 0);
    }
}
