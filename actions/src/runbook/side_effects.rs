//! Finds the fields that the API server clears or adds when a `set` step changes another field.
//! The undo must restore them too (G7). A dry run cannot find them for all steps, because steps
//! after a wait have none.

use crate::json::items;
use ledger::ObjectRef;
use serde_json::Value;

/// The keys that lead to a field, from the root of its object.
type Keys = Vec<Value>;

/// Returns true if the spec of a Service has a feature. A value that only the run computes counts
/// as a missing feature.
type HasFeature = fn(&Value) -> bool;

/// The fields that a Service loses together with a feature. See `dropTypeDependentFields` in
/// <https://github.com/kubernetes/kubernetes/blob/v1.34.0/pkg/registry/core/service/strategy.go>.
const SERVICE_FEATURES: [(HasFeature, &[&str]); 5] = [
    (has_cluster_ip, &["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "internalTrafficPolicy"]),
    (is_external, &["externalTrafficPolicy"]),
    (|spec| spec["type"] == "LoadBalancer", &["allocateLoadBalancerNodePorts", "loadBalancerClass"]),
    (
        |spec| spec["type"] == "LoadBalancer" && spec["externalTrafficPolicy"] == "Local",
        &["healthCheckNodePort"],
    ),
    (|spec| spec["sessionAffinity"] == "ClientIP", &["sessionAffinityConfig"]),
];

/// Returns the fields that a step leaves alone, but that the API server changes because of it.
pub fn side_effects(object: &ObjectRef, before: &Value, after: &Value) -> Vec<Keys> {
    let (old, new) = (&before["spec"], &after["spec"]);
    match (object.api_version.as_str(), object.kind.as_str()) {
        ("v1", "Service") => cleared_in_service(old, new),
        ("apps/v1", "Deployment") => added_to_strategy("strategy", old, new),
        ("apps/v1", "StatefulSet" | "DaemonSet") => added_to_strategy("updateStrategy", old, new),
        _ => Vec::new(),
    }
}

fn cleared_in_service(old: &Value, new: &Value) -> Vec<Keys> {
    let loses = |has: HasFeature| has(old) && !has(new);
    let is_untouched = |old: &Value, new: &Value| !old.is_null() && old == new;
    let lost = SERVICE_FEATURES.iter().filter(|(has, _)| loses(*has)).flat_map(|(_, fields)| *fields);
    let mut cleared: Vec<Keys> = lost
        .filter(|field| is_untouched(&old[field], &new[field]))
        .map(|field| vec!["spec".into(), (*field).into()])
        .collect();
    for (index, port) in items(&new["ports"]).enumerate() {
        if loses(has_node_ports) && is_untouched(&old["ports"][index]["nodePort"], &port["nodePort"]) {
            cleared.push(vec!["spec".into(), "ports".into(), index.into(), "nodePort".into()]);
        }
    }
    cleared
}

fn has_node_ports(spec: &Value) -> bool {
    spec["type"] == "NodePort" || spec["type"] == "LoadBalancer"
}

fn has_cluster_ip(spec: &Value) -> bool {
    has_node_ports(spec) || spec["type"] == "ClusterIP" || spec["type"].is_null()
}

fn is_external(spec: &Value) -> bool {
    has_node_ports(spec) || has_cluster_ip(spec) && items(&spec["externalIPs"]).next().is_some()
}

/// A switch to `RollingUpdate` adds the defaults of `rollingUpdate`, which other strategies forbid.
fn added_to_strategy(field: &str, old: &Value, new: &Value) -> Vec<Keys> {
    let (old, new) = (&old[field], &new[field]);
    let is_switched =
        matches!(old["type"].as_str(), Some("Recreate" | "OnDelete")) && old["type"] != new["type"];
    // The undo replaces a computed strategy as a whole.
    let is_computed = new.get("$").is_some();
    let is_added =
        is_switched && !is_computed && old["rollingUpdate"].is_null() && new["rollingUpdate"].is_null();
    Vec::from_iter(is_added.then(|| vec!["spec".into(), field.into(), "rollingUpdate".into()]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_service_loses_only_the_fields_that_its_new_settings_forbid() {
        let before = json!({"spec": {
            "type": "LoadBalancer", "clusterIP": "10.0.0.7", "externalTrafficPolicy": "Local",
            "healthCheckNodePort": 31000, "loadBalancerClass": "example.org/internal",
            "sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 60}},
            "ports": [{"port": 80, "nodePort": 30080}],
        }});
        let internal = "externalTrafficPolicy loadBalancerClass healthCheckNodePort nodePort";
        for (field, value, expected) in [
            ("type", json!("NodePort"), "loadBalancerClass healthCheckNodePort".into()),
            ("type", json!("ClusterIP"), internal.into()),
            ("type", json!("ExternalName"), format!("clusterIP {internal}")),
            ("type", json!({"$": "a formula"}), format!("clusterIP {internal}")),
            ("externalTrafficPolicy", json!("Cluster"), "healthCheckNodePort".into()),
            ("sessionAffinity", json!("None"), "sessionAffinityConfig".into()),
            ("selector", json!({"app": "web"}), String::new()),
        ] {
            let mut after = before.clone();
            after["spec"][field] = value.clone();
            let found = side_effects(&ObjectRef::new("v1", "Service", Some("shop"), "web"), &before, &after);
            let names: Vec<&str> = found.iter().filter_map(|keys| keys.last()?.as_str()).collect();
            assert_eq!(names.join(" "), expected, "{field}: {value}");
        }
    }
}
