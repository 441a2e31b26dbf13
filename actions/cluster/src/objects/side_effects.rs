//! Finds the fields that the API server would clear or add when a `set` step changes another field.
//!
//! The step writes these fields itself. So approvers see them, the undo restores them, and Petrel
//! notices if somebody else changes them (G7). Petrel knows the fields by name, because it cannot
//! make a dry run of a step that follows a wait.

use model::{Kind, ObjectRef, has_placeholder};
use serde_json::{Value, json};
use text::json::items;

/// A field of an object's spec, and its new value.
pub struct SideEffect {
    pub keys: Vec<&'static str>,
    pub new: Value,
}

/// Returns true if the spec of a Service has a feature.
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

/// Pointers into the spec of an object.
const FIELDS_WITH_SIDE_EFFECTS: [&str; 5] =
    ["/type", "/externalTrafficPolicy", "/sessionAffinity", "/strategy/type", "/updateStrategy/type"];

/// Returns the side effects of a step. Fails if they depend on a value that only the run computes.
pub fn side_effects(object: &ObjectRef, before: &Value, after: &Value) -> Result<Vec<SideEffect>, String> {
    let ObjectRef { api_version, kind, name, .. } = object;
    let (old, new) = (&before["spec"], &after["spec"]);
    let effects = match Kind::of(api_version, kind) {
        Some(Kind::Service) => cleared_in_service(old, new),
        Some(Kind::Deployment) => {
            strategy_defaults("strategy", old, new, json!({"maxSurge": "25%", "maxUnavailable": "25%"}))
        }
        Some(Kind::DaemonSet) => {
            strategy_defaults("updateStrategy", old, new, json!({"maxSurge": 0, "maxUnavailable": 1}))
        }
        // A StatefulSet gets the defaults only together with the default type.
        Some(Kind::StatefulSet) if new["updateStrategy"]["type"].is_null() => {
            strategy_defaults("updateStrategy", old, new, json!({"partition": 0}))
        }
        _ => Vec::new(),
    };
    let is_computed = |field: &&str| new.pointer(field).is_some_and(has_placeholder);
    let computed_cause = FIELDS_WITH_SIDE_EFFECTS
        .into_iter()
        .find(is_computed)
        .map(|field| format!("spec{}", field.replace('/', ".")));
    let computed_effect =
        effects.iter().find(|effect| has_placeholder(&effect.new)).map(|effect| effect.keys.join("."));
    match computed_cause.or(computed_effect) {
        Some(field) if !effects.is_empty() => {
            Err(format!("{field} of {kind} {name} must be known when planning"))
        }
        _ => Ok(effects),
    }
}

fn cleared_in_service(old: &Value, new: &Value) -> Vec<SideEffect> {
    let loses = |has: HasFeature| has(old) && !has(new);
    let lost = SERVICE_FEATURES.iter().filter(|(has, _)| loses(*has)).flat_map(|(_, fields)| *fields);
    let mut cleared: Vec<SideEffect> = lost
        .filter(|field| !old[field].is_null() && old[field] == new[field])
        .map(|field| SideEffect { keys: vec!["spec", field], new: Value::Null })
        .collect();
    // Write the list as a whole, because a port has no name or position that stays the same.
    let mut ports = new["ports"].clone();
    let is_old = |number: &Value| items(&old["ports"]).any(|port| port["nodePort"] == *number);
    let numbers = ports.as_array_mut().into_iter().flatten().filter_map(|port| port.get_mut("nodePort"));
    numbers.filter(|number| is_old(number)).for_each(|number| *number = Value::Null);
    if loses(has_node_ports) && ports != new["ports"] {
        cleared.push(SideEffect { keys: vec!["spec", "ports"], new: ports });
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
    let addresses = &spec["externalIPs"];
    has_node_ports(spec)
        || has_cluster_ip(spec) && (has_placeholder(addresses) || items(addresses).next().is_some())
}

/// Returns the fields that the API server adds if a workload switches to rolling updates.
fn strategy_defaults(field: &'static str, old: &Value, new: &Value, defaults: Value) -> Vec<SideEffect> {
    let (old, new) = (&old[field], &new[field]);
    let may_roll = |strategy: &Value| strategy["type"] != "Recreate" && strategy["type"] != "OnDelete";
    // The undo replaces a computed strategy as a whole, so it also removes the defaults.
    let is_computed = new.get("$").is_some();
    if may_roll(old) || !may_roll(new) || is_computed {
        return Vec::new();
    }
    [("type", "RollingUpdate".into()), ("rollingUpdate", defaults)]
        .into_iter()
        .filter(|(name, _)| new[name].is_null())
        .map(|(name, new)| SideEffect { keys: vec!["spec", field, name], new })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_loses_only_the_fields_that_its_new_settings_forbid() {
        let before = json!({"spec": {
            "type": "LoadBalancer", "clusterIP": "10.0.0.7", "externalTrafficPolicy": "Local",
            "healthCheckNodePort": 31000, "loadBalancerClass": "example.org/internal",
            "sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 60}},
            "ports": [{"port": 80, "nodePort": 30080}],
        }});
        let internal = "externalTrafficPolicy loadBalancerClass healthCheckNodePort ports";
        for (field, value, expected) in [
            ("type", json!("NodePort"), "loadBalancerClass healthCheckNodePort".into()),
            ("type", json!("ClusterIP"), internal.into()),
            ("type", json!("ExternalName"), format!("clusterIP {internal}")),
            ("externalTrafficPolicy", json!("Cluster"), "healthCheckNodePort".into()),
            ("sessionAffinity", json!("None"), "sessionAffinityConfig".into()),
            ("selector", json!({"app": "web"}), String::new()),
        ] {
            let mut after = before.clone();
            after["spec"][field] = value.clone();
            let found = side_effects(&service(), &before, &after).unwrap();
            let names: Vec<&str> = found.iter().map(|effect| effect.keys[1]).collect();
            assert_eq!(names.join(" "), expected, "{field}: {value}");
        }
    }

    #[test]
    fn a_computed_type_is_refused_if_the_service_could_lose_fields() {
        let [before, after] = [json!("NodePort"), json!({"$": "a formula"})]
            .map(|kind| json!({"spec": {"type": kind, "clusterIP": "10.0.0.7"}}));
        let error = side_effects(&service(), &before, &after).err();
        assert_eq!(error.as_deref(), Some("spec.type of Service web must be known when planning"));
    }

    #[test]
    fn a_computed_port_is_refused_if_the_service_loses_its_node_ports() {
        let [before, after] = [("NodePort", json!(80)), ("ClusterIP", json!({"$": "a formula"}))].map(
            |(kind, port)| json!({"spec": {"type": kind, "ports": [{"port": port, "nodePort": 30080}]}}),
        );
        let error = side_effects(&service(), &before, &after).err();
        assert_eq!(error.as_deref(), Some("spec.ports of Service web must be known when planning"));
    }

    #[test]
    fn computed_external_addresses_keep_the_traffic_policy() {
        let [before, after] = [json!(["192.0.2.1"]), json!({"$": "a formula"})]
            .map(|addresses| json!({"spec": {"externalIPs": addresses, "externalTrafficPolicy": "Local"}}));
        assert!(side_effects(&service(), &before, &after).unwrap().is_empty());
    }

    #[test]
    fn a_stateful_set_gets_defaults_only_without_a_type() {
        let object = ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "db");
        let with = |kind: Value| json!({"spec": {"updateStrategy": {"type": kind}}});
        for (kind, expected) in [(Value::Null, 2), ("RollingUpdate".into(), 0)] {
            assert_eq!(side_effects(&object, &with("OnDelete".into()), &with(kind)).unwrap().len(), expected);
        }
    }

    fn service() -> ObjectRef {
        ObjectRef::new("v1", "Service", Some("shop"), "web")
    }
}
