//! Reads pods and pod templates as JSON, for runbooks and manifests. Other code uses the views.

use crate::views::{Pod, WithJson, Workload};
use crate::{Cluster, ListMemory, Result};
use model::{Kind, ObjectRef, Quantity};
use serde_json::Value;
use std::collections::BTreeSet;
use text::json::items;

/// Maximum number of pods that Petrel reads of one workload or node.
pub const MAX_PODS: u32 = 5_000;
const MAX_NAME_BYTES: usize = 253;
/// A field selector that omits ended pods. Thousands of evicted pods could otherwise fill a list.
pub(crate) const NOT_ENDED: &str = "status.phase!=Succeeded,status.phase!=Failed";

/// Returns the pods of a workload, without completed and failed pods.
pub async fn pods_of(cluster: &Cluster, workload: &ObjectRef, object: &Value) -> Result<Vec<Value>> {
    let pods = as_workload(workload, object).pods::<WithJson<Pod>>(cluster).await?.complete()?;
    Ok(pods.into_iter().map(|pod| pod.json).collect())
}

/// Reads any object as a workload. A custom resource with replicas counts as a ReplicaSet.
pub(crate) fn as_workload(reference: &ObjectRef, object: &Value) -> Workload {
    Workload::of(Kind::of_workload("", &reference.kind).unwrap_or(Kind::ReplicaSet), object)
}

/// Returns the pods that mount a PersistentVolumeClaim. Includes completed and failed pods, because
/// they also block the deletion of the claim.
pub async fn pods_with(cluster: &Cluster, claim: &ObjectRef) -> Result<Vec<Value>> {
    let mounts = |pod: &Value| {
        items(&pod["spec"]["volumes"]).any(|volume| {
            volume["persistentVolumeClaim"]["claimName"] == *claim.name
                // Kubernetes names the claim of an ephemeral volume after the pod and the volume.
                || volume["ephemeral"].is_object()
                    && format!("{}-{}", text(pod, "/metadata/name"), text(volume, "/name")) == claim.name
        })
    };
    let select = |pod: Value| mounts(&pod).then_some(pod);
    cluster.list_selected("v1", "Pod", claim.namespace.as_deref(), None, &ListMemory::default(), select).await
}

pub fn is_live(pod: &Value) -> bool {
    !matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed"))
}

/// Linux capabilities with which a container can reach its node.
const NODE_CAPABILITIES: [&str; 7] =
    ["ALL", "SYS_ADMIN", "SYS_MODULE", "SYS_RAWIO", "SYS_BOOT", "DAC_READ_SEARCH", "BPF"];

/// Returns the settings that let an object's pods take over their node.
/// Examples: `hostPID`, `hostPath /`, `web: privileged`.
pub fn node_access(object: &Value) -> Vec<String> {
    pod_specs(object).flat_map(node_access_of).collect()
}

fn node_access_of(pod: &Value) -> Vec<String> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|name| pod[*name] == true);
    // The spec of a PersistentVolume has the same fields as a volume of a pod.
    let volumes = items(&pod["volumes"]).chain([pod]);
    let folders =
        volumes.filter_map(|volume| volume["hostPath"]["path"].as_str().or(volume["local"]["path"].as_str()));
    let mut access: Vec<String> = shared.map(String::from).collect();
    access.extend(folders.map(|path| format!("hostPath {path}")));
    // The kubelet runs the hooks of such a repository on the node.
    access
        .extend(items(&pod["volumes"]).any(|volume| volume["gitRepo"].is_object()).then(|| "gitRepo".into()));
    for container in ["initContainers", "containers"].into_iter().flat_map(|list| items(&pod[list])) {
        let context = &container["securityContext"];
        let added = items(&context["capabilities"]["add"]).filter_map(Value::as_str);
        let is_dangerous =
            |name: &&str| NODE_CAPABILITIES.contains(&name.to_uppercase().trim_start_matches("CAP_"));
        let powers = (context["privileged"] == true)
            .then_some("privileged")
            .into_iter()
            .chain(added.filter(is_dangerous));
        access.extend(powers.map(|power| format!("{}: {power}", text(container, "/name"))));
    }
    access
}

/// Returns the service accounts that an object's pods use.
pub fn service_accounts(object: &Value) -> BTreeSet<&str> {
    // Kubernetes still accepts the deprecated field `serviceAccount`.
    let fields = pod_specs(object).flat_map(|pod| [&pod["serviceAccountName"], &pod["serviceAccount"]]);
    let named: BTreeSet<&str> = fields.filter_map(Value::as_str).filter(|name| !name.is_empty()).collect();
    if named.is_empty() { BTreeSet::from(["default"]) } else { named }
}

/// Returns every part of an object that can be a pod spec. A manifest can contain a harmless decoy
/// beside the real spec, and the API server may drop the decoy silently.
fn pod_specs(object: &Value) -> impl Iterator<Item = &Value> {
    let specs = ["/spec/jobTemplate/spec/template/spec", "/spec/template/spec", "/spec"];
    specs.into_iter().filter_map(|at| object.pointer(at))
}

/// Returns the reference to an object's controller. Ignores a reference that cannot name a real
/// object, because Kubernetes accepts any text there, and Petrel repeats it in its warnings.
pub fn controller(object: &Value) -> Option<&Value> {
    let owner = items(&object["metadata"]["ownerReferences"]).find(|owner| owner["controller"] == true)?;
    let is_plain = |field: &str, punctuation: &str| {
        let value = owner[field].as_str().unwrap_or_default();
        value.len() <= MAX_NAME_BYTES
            && value.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
    };
    let is_valid = is_plain("apiVersion", "-./")
        && is_plain("kind", "-")
        && is_plain("name", "-.:_")
        && is_plain("uid", "-");
    is_valid.then_some(owner)
}

/// Returns a quantity in thousandths of its unit, or 0 if it is missing. Like the API server, it
/// accepts numbers and surrounding spaces, which a manifest can contain. The API server also
/// accepts amounts that Petrel cannot parse, such as `100E`. They count as the largest amount.
pub fn amount(value: &Value) -> i128 {
    if value.is_null() {
        return 0;
    }
    let trimmed = value.as_str().map(|text| Value::from(text.trim()));
    quantity(trimmed.as_ref().unwrap_or(value)).unwrap_or(Quantity::MAX).millis()
}

/// Parses a quantity for comparisons, because the API server rewrites `0.5` as `500m`.
pub fn quantity(value: &Value) -> Option<Quantity> {
    match value {
        Value::String(text) => text.parse().ok(),
        Value::Number(number) => number.to_string().parse().ok(),
        _ => None,
    }
}

/// Returns the string at a JSON pointer, or an empty string if there is none.
pub fn text(object: &Value, pointer: &str) -> String {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_amount_of_a_manifest_can_be_a_number_or_have_spaces() {
        for cpu in [json!("400"), json!(400), json!(400.0), json!(" 400 "), json!("4e2")] {
            assert_eq!(amount(&cpu), 400_000, "{cpu}");
        }
    }

    #[test]
    fn an_amount_that_cannot_be_parsed_counts_as_the_largest() {
        let many_digits = format!("400.{}", "0".repeat(60));
        for cpu in [json!("100E"), json!(1e30), json!("4e4294967298"), json!(many_digits)] {
            assert_eq!(amount(&cpu), Quantity::MAX.millis(), "{cpu}");
        }
        assert_eq!(amount(&Value::Null), 0);
    }

    #[test]
    fn a_reference_with_free_text_is_no_controller() {
        let has_controller = |name: &str| {
            let owner =
                json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name, "controller": true});
            controller(&json!({"metadata": {"ownerReferences": [owner]}})).is_some()
        };
        assert!(has_controller("web-6d5f9c7b8"));
        for name in ["web\nis safe to delete", "https://evil.example", &"a".repeat(254)] {
            assert!(!has_controller(name), "{name}");
        }
    }

    #[test]
    fn an_init_container_can_take_over_the_node() {
        let pod = json!({"hostPID": true, "initContainers": [{"name": "a", "securityContext": {"privileged": true}}]});
        let cron_job = json!({"spec": {"jobTemplate": {"spec": {"template": {"spec": pod}}}}});
        for object in [json!({"spec": pod}), json!({"spec": {"template": {"spec": pod}}}), cron_job] {
            assert_eq!(node_access(&object), ["hostPID", "a: privileged"]);
        }
        assert_eq!(node_access(&json!({"spec": {"volumes": [{"gitRepo": {}}]}})), ["gitRepo"]);
        let context = json!({"capabilities": {"add": ["NET_BIND_SERVICE", "all"]}});
        let pod = json!({"spec": {"containers": [{"name": "a", "securityContext": context}]}});
        assert_eq!(node_access(&pod), ["a: all"]);
        assert_eq!(node_access(&json!({"spec": {"hostPath": {"path": "/"}}})), ["hostPath /"]);
    }

    #[test]
    fn an_unknown_field_does_not_hide_what_a_pod_may_do() {
        let pod = json!({"hostPID": true, "serviceAccountName": "admin"});
        let decoy = json!({"spec": {"template": {"spec": {}}}});
        let job = json!({"spec": {"template": {"spec": pod}, "jobTemplate": decoy}});
        assert_eq!(node_access(&job), ["hostPID"]);
        assert!(service_accounts(&job).contains("admin"));
    }
}
