//! Reads single fields of a spec, from objects and patches that have no view.

use crate::readiness::generation;
use model::Kind;
use serde_json::Value;

/// Returns true if two states of an object have the same spec.
pub fn has_same_spec(one: &Value, other: &Value) -> bool {
    one["spec"] == other["spec"]
}

/// Returns the spec of a kind that has no generation, without the taints that Kubernetes itself
/// adds to nodes. Returns `None` for pods, whose spec can contain a secret.
pub fn unversioned_spec(object: &Value) -> Option<Value> {
    let spec = object.get("spec").filter(|_| generation(object).is_none() && object["kind"] != Kind::Pod)?;
    let mut spec = spec.clone();
    if let Value::Object(fields) = &mut spec
        && let Some(Value::Array(mut taints)) = fields.remove("taints")
    {
        let is_automatic =
            |taint: &Value| taint["key"].as_str().is_some_and(|key| key.starts_with("node.kubernetes.io/"));
        taints.retain(|taint| !is_automatic(taint));
        if !taints.is_empty() {
            fields.insert("taints".into(), taints.into());
        }
    }
    Some(spec)
}

/// Returns how many seconds Kubernetes keeps a Job after its end.
pub fn time_to_live_s(job: &Value) -> Option<i64> {
    job["spec"]["ttlSecondsAfterFinished"].as_i64()
}

/// Returns true if a node is cordoned, or if a patch cordons it.
pub fn is_cordon(node: &Value) -> bool {
    node["spec"]["unschedulable"] == true
}

/// Returns the kind and the name of the workload of an HPA or a ScaledObject. KEDA's default kind
/// is Deployment.
pub fn scale_target(autoscaler: &Value) -> Option<(&str, &str)> {
    let target = &autoscaler["spec"]["scaleTargetRef"];
    Some((target["kind"].as_str().unwrap_or(Kind::Deployment.name()), target["name"].as_str()?))
}

/// Returns the CSI driver of a PersistentVolume.
pub fn csi_driver(volume: &Value) -> Option<&str> {
    volume["spec"]["csi"]["driver"].as_str()
}

/// Returns the API group and the kind that a CustomResourceDefinition adds.
pub fn defined_kind(definition: &Value) -> Option<(&str, &str)> {
    let spec = &definition["spec"];
    Some((spec["group"].as_str()?, spec["names"]["kind"].as_str()?))
}
