//! What Argo Rollouts changes in pod templates: in the Rollout's own, and in those of its
//! ReplicaSets.

use super::{HASH, hash_of};
use crate::object::{annotation, set};
use crate::quantity;
use serde_json::{Value, json};

/// The annotation in which a ReplicaSet remembers the metadata of its role.
const INJECTED: &str = "rollout.argoproj.io/ephemeral-metadata";

/// Returns a template after it has passed the controller's Go types, which have one notation for
/// each quantity.
pub(super) fn typed(template: &Value) -> Value {
    let mut template = template.clone();
    for list in ["/spec/containers", "/spec/initContainers"] {
        for container in template.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            for bound in ["/resources/requests", "/resources/limits"] {
                let amounts = container.pointer_mut(bound).and_then(Value::as_object_mut);
                amounts.into_iter().flat_map(|all| all.values_mut()).for_each(quantity::rewrite);
            }
        }
    }
    template
}

/// Returns the settings of the Rollout's strategy, and the names of the metadata for its new and
/// its stable pods.
fn strategy(rollout: &Value) -> (&Value, [&'static str; 2]) {
    match rollout["spec"]["strategy"].get("blueGreen") {
        Some(settings) => (settings, ["previewMetadata", "activeMetadata"]),
        None => (&rollout["spec"]["strategy"]["canary"], ["canaryMetadata", "stableMetadata"]),
    }
}

/// Keeps the pods of a new ReplicaSet away from those of the stable one, if the Rollout asks for it.
pub(super) fn add_anti_affinity(template: &mut Value, rollout: &Value) {
    let Some(stable) = rollout["status"]["stableRS"].as_str() else { return };
    let Some((kind, settings)) =
        strategy(rollout).0["antiAffinity"].as_object().and_then(|all| all.iter().next())
    else {
        return;
    };
    let term = json!({"labelSelector": {"matchExpressions": [{"key": HASH, "operator": "In", "values": [stable]}]},
        "namespaces": [rollout["metadata"]["namespace"]], "topologyKey": "kubernetes.io/hostname"});
    let terms = &mut template["spec"]["affinity"]["podAntiAffinity"][kind];
    let added = match settings.get("weight") {
        Some(weight) => json!({"weight": weight, "podAffinityTerm": term}),
        None => term,
    };
    *terms = terms.as_array().into_iter().flatten().cloned().chain([added]).collect();
}

/// Gives the template of a ReplicaSet the labels and annotations of its present role.
pub(super) fn set_role(replica_set: &mut Value, rollout: &Value, status: &Value) {
    let (settings, [new, stable]) = strategy(rollout);
    let wanted = match hash_of(replica_set) {
        own if status["stableRS"] == own => &settings[stable],
        own if status["currentPodHash"] == own => &settings[new],
        _ => &Value::Null,
    };
    let earlier: Value =
        annotation(replica_set, INJECTED).and_then(|text| text.parse().ok()).unwrap_or_default();
    for map in ["labels", "annotations"] {
        if let Some(Value::Object(all)) = replica_set["spec"]["template"]["metadata"].get_mut(map) {
            all.retain(|name, _| earlier[map].get(name).is_none());
        }
        for (name, value) in wanted[map].as_object().into_iter().flatten() {
            set(replica_set, &["spec", "template", "metadata", map, name], value.clone());
        }
    }
    if !wanted.is_null() {
        set(replica_set, &["metadata", "annotations", INJECTED], json!(wanted.to_string()));
    } else if let Some(Value::Object(all)) = replica_set["metadata"].get_mut("annotations") {
        all.remove(INJECTED);
    }
}
