//! Nodes and pods for tests.

use super::Layout;
use super::read::add_pod;
use crate::watcher::inventory_entry;
use model::GroupedPods;
use serde_json::{Value, json};
use std::collections::HashMap;

pub const ZONE: &str = "topology.kubernetes.io/zone";
pub const HOST: &str = "kubernetes.io/hostname";

/// Returns a node with four cores in the pool `web`.
pub fn node(name: &str, zone: &str) -> Value {
    let labels = json!({"karpenter.sh/nodepool": "web", ZONE: zone, HOST: name});
    json!({"kind": "Node", "metadata": {"name": name, "labels": labels}, "spec": {}, "status": {
        "allocatable": {"cpu": "4", "memory": "16Gi", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]}})
}

pub fn nodes(count: usize, zones: usize) -> Vec<Value> {
    (0..count).map(|index| node(&format!("n{index}"), ["a", "b", "c"][index % zones])).collect()
}

pub fn spec(cpu: &str, more: &Value) -> Value {
    let mut spec = json!({"containers": [{"name": "app", "resources": {"requests": {"cpu": cpu}}}]});
    spec.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
    spec
}

/// `owner` is a text such as `StatefulSet/web`. The pod is pending if `node` is empty.
pub fn pod(owner: &str, node: &str, cpu: &str, more: &Value) -> Value {
    let (kind, name) = owner.split_once('/').unwrap();
    let owners =
        json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": "1", "controller": true}]);
    let metadata =
        json!({"name": "one", "namespace": "shop", "labels": {"app": name}, "ownerReferences": owners});
    let mut pod = json!({"kind": "Pod", "metadata": metadata, "spec": spec(cpu, more)});
    pod["spec"]["nodeName"] = node.into();
    pod
}

pub fn web(node: &str, cpu: &str) -> Value {
    pod("StatefulSet/web", node, cpu, &Value::Null)
}

pub fn layout(objects: impl IntoIterator<Item = Value>) -> Layout {
    let (mut others, mut pods) = (Vec::new(), HashMap::new());
    for mut object in objects {
        object["metadata"]["uid"] = json!(uuid::Uuid::nil());
        match object["kind"].as_str().unwrap() {
            "Pod" => add_pod(&mut pods, &object),
            kind => others.push(inventory_entry("prod", kind, &object).unwrap()),
        }
    }
    Layout::new(others, GroupedPods { alike: pods.into_values().collect(), others: Vec::new() })
}
