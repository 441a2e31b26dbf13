//! Simplified operators of other products, so that people can try runbooks without these products.
//!
//! Operators manage the objects of each kind whose CustomResourceDefinition has the annotation
//! `practice.petrel.dev/operator`. The definitions from [`definitions`] have it. The products' own
//! definitions also work if this annotation is added.
//!
//! These annotations with the prefix `practice.petrel.dev/` simulate problems, or more of a product:
//!
//! | kind | annotation | value |
//! |---|---|---|
//! | Kafka | `rebalance` | `fail`: Cruise Control makes no proposal. `stuck`: the rebalance stops after 35 % of the data. `restart`: Cruise Control restarts during the rebalance |
//! | Elasticsearch | `copies` | The number of nodes that the copies of an index need. ECK does not remove nodes below this number |
//! | NodePool | `autoscale` | Any value: a pool without `replicas` gets nodes for the pending pods that select it, and loses empty ones |
//! | Rollout | `analysis` | `inconclusive`: each analysis step pauses the release. `running`: it goes on. Otherwise it succeeds at once |

mod cluster_api;
mod elastic;
mod karpenter;
mod keda;
mod rebalance;
mod rollout;
mod sample;
mod strimzi;

pub(crate) use keda::admit as admit_scaled_object;
pub use sample::kafka;
pub(crate) use strimzi::samples;

use crate::controllers::{Control, Task, Work};
use crate::object::{self, text};
use crate::resource::OPERATOR;
use crate::seed;
use crate::store::{Change, Key, Store};
use crate::write::Writer;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// The operator of Kafka.
    Strimzi,
    /// The operator of Elasticsearch.
    Eck,
    ClusterApi,
    Karpenter,
    ArgoRollouts,
    Keda,
    /// Defines only the route kinds of the Gateway API. They need no operator.
    GatewayApi,
    /// Defines only Istio's kind `VirtualService`. It needs no operator.
    Istio,
}

/// Describes a custom kind: product, API group, versions (the stored one last), plural name, kind,
/// and the status field for `/scale` (empty without `/scale`).
type Row = (Product, &'static str, &'static [&'static str], &'static str, &'static str, &'static str);

const KINDS: &[Row] = &[
    (Product::Strimzi, "kafka.strimzi.io", &["v1"], "kafkas", "Kafka", ""),
    (Product::Strimzi, "kafka.strimzi.io", &["v1"], "kafkanodepools", "KafkaNodePool", ".status.replicas"),
    (Product::Strimzi, "kafka.strimzi.io", &["v1"], "kafkarebalances", "KafkaRebalance", ""),
    (Product::Strimzi, "core.strimzi.io", &["v1"], "strimzipodsets", "StrimziPodSet", ""),
    (Product::Eck, "elasticsearch.k8s.elastic.co", &["v1"], "elasticsearches", "Elasticsearch", ""),
    (Product::ClusterApi, CAPI, CAPI_VERSIONS, "machinedeployments", "MachineDeployment", ".status.replicas"),
    (Product::ClusterApi, CAPI, CAPI_VERSIONS, "machinesets", "MachineSet", ".status.replicas"),
    (Product::ClusterApi, CAPI, CAPI_VERSIONS, "machines", "Machine", ""),
    (Product::Karpenter, "karpenter.sh", &["v1"], "nodepools", "NodePool", ".status.nodes"),
    (Product::Karpenter, "karpenter.sh", &["v1"], "nodeclaims", "NodeClaim", ""),
    (Product::ArgoRollouts, "argoproj.io", &["v1alpha1"], "rollouts", "Rollout", ".status.HPAReplicas"),
    (Product::Keda, "keda.sh", &["v1alpha1"], "scaledobjects", "ScaledObject", ""),
    (Product::GatewayApi, "gateway.networking.k8s.io", &["v1"], "httproutes", "HTTPRoute", ""),
    (Product::Istio, "networking.istio.io", &["v1"], "virtualservices", "VirtualService", ""),
];
const CAPI: &str = "cluster.x-k8s.io";
const CAPI_VERSIONS: &[&str] = &["v1beta1", "v1beta2"];

/// Returns the CustomResourceDefinitions of a product, without schemas.
pub fn definitions(product: Product) -> Vec<Value> {
    let rows = KINDS.iter().filter(|row| row.0 == product);
    rows.map(|(_, group, versions, plural, kind, scaled)| {
        let version = |name: &&str| {
            let mut subresources = json!({"status": {}});
            if !scaled.is_empty() {
                subresources["scale"] =
                    json!({"specReplicasPath": ".spec.replicas", "statusReplicasPath": scaled});
            }
            json!({"name": name, "served": true, "storage": versions.last() == Some(name), "subresources": subresources,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}})
        };
        let scope = if product == Product::Karpenter { "Cluster" } else { "Namespaced" };
        let names = json!({"plural": plural, "singular": kind.to_lowercase(), "kind": kind, "listKind": format!("{kind}List")});
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}"), "annotations": {OPERATOR: "on"}},
            "spec": {"group": group, "scope": scope, "names": names, "versions": versions.iter().map(version).collect::<Vec<_>>()}})
    })
    .collect()
}

/// Queues tasks for the operators that manage a changed object or its controller.
pub(crate) fn route(store: &Store, work: &mut Work, change: &Change) {
    let is_operated = |table: &str| store.registry.of_id(table).is_some_and(|resource| resource.operated);
    if is_operated(&change.key.table) {
        work.notice(Task::Operator(change.key.clone()));
    }
    if &*change.key.table == "deployments.apps" && is_operated(rollout::ROLLOUTS) {
        let rollouts = store.list(rollout::ROLLOUTS, &change.key.namespace);
        for one in rollouts.filter(|one| one["spec"]["workloadRef"]["name"] == change.key.name.as_str()) {
            work.notice(Task::Operator(key(rollout::ROLLOUTS, &change.key.namespace, object::name(one))));
        }
    }
    let Some(owner) = object::controller(&change.shown) else { return };
    if let Some(resource) = store.registry.of_kind(text(owner, &["apiVersion"]), text(owner, &["kind"]))
        && resource.operated
    {
        work.notice(Task::Operator(key(&resource.id(), &change.key.namespace, text(owner, &["name"]))));
    }
}

pub(crate) fn sync(control: &mut Control<'_>, key: &Key) {
    let Some(object) = control.store.get_key(key) else { return };
    match &*key.table {
        strimzi::KAFKAS => strimzi::kafka(control, key, &object),
        strimzi::POOLS => strimzi::pool(control, key, &object),
        strimzi::POD_SETS => strimzi::pod_set(control, key, &object),
        "kafkarebalances.kafka.strimzi.io" => rebalance::sync(control, key, &object),
        "elasticsearches.elasticsearch.k8s.elastic.co" => elastic::sync(control, key, &object),
        cluster_api::DEPLOYMENTS => cluster_api::deployment(control, key, &object),
        cluster_api::SETS => cluster_api::set(control, key, &object),
        cluster_api::MACHINES => cluster_api::machine(control, key, &object),
        karpenter::POOLS => karpenter::pool(control, key, &object),
        karpenter::CLAIMS => karpenter::claim(control, key, &object),
        rollout::ROLLOUTS => rollout::sync(control, key, &object),
        keda::SCALED_OBJECTS => keda::sync(control, key, &object),
        _ => {}
    }
}

fn key(table: &str, namespace: &str, name: &str) -> Key {
    Key { table: table.into(), namespace: namespace.to_owned(), name: name.to_owned() }
}

/// Creates an object unless it exists. Returns false if its kind or namespace does not exist.
fn ensure(control: &mut Control<'_>, key: &Key, mut object: Value) -> bool {
    let Some(resource) = control.store.registry.of_id(&key.table) else { return false };
    if control.store.get_key(key).is_some() {
        return true;
    }
    object::set(&mut object, &["metadata", "name"], json!(key.name));
    control.store.create(&resource, &key.namespace, object, &Writer::CONTROLLER).is_ok()
}

/// Replaces an object if it changed.
fn update(control: &mut Control<'_>, key: &Key, new: Value) {
    if let Some(resource) = control.store.registry.of_id(&key.table)
        && let Some(old) = control.store.get_key(key)
        && let Err(failure) = control.store.replace(&resource, &old, new, &Writer::CONTROLLER)
    {
        tracing::warn!(
            object = key.name,
            "a simulated operator cannot update this object: {}",
            failure.message
        );
    }
}

/// Writes the status of an object.
fn report(control: &mut Control<'_>, key: &Key, status: Value) {
    if let Some(resource) = control.store.registry.of_id(&key.table)
        && let Some(now) = control.store.get_key(key)
    {
        control.store.put_status(&resource, &now, status);
    }
}

/// Returns whether a simulated operation that began at `since` has had time to finish. If not,
/// schedules another check of the object for when it has.
fn has_lasted(control: &mut Control<'_>, key: &Key, since: &str) -> bool {
    let age = object::age_seconds(&json!({"since": since}), &["since"], control.now).unwrap_or(0).max(0);
    let left = control.speed.as_secs().saturating_sub(age as u64);
    if left > 0 {
        control.work.after(Duration::from_secs(left), Task::Operator(key.clone()), true);
    }
    left == 0
}

/// Creates a node that is ready. It is a [`seed::node`] with other labels.
fn node(control: &mut Control<'_>, name: &str, labels: Value, annotations: Value, owner: Option<Value>) {
    let mut node = seed::node_at(0, control.now);
    object::set(&mut node, &["metadata", "labels", "kubernetes.io/hostname"], json!(name));
    for (label, value) in labels.as_object().into_iter().flatten() {
        object::set(&mut node, &["metadata", "labels", label], value.clone());
    }
    node["metadata"]["annotations"] = annotations;
    node["metadata"]["ownerReferences"] = owner.into_iter().collect();
    ensure(control, &key("nodes", "", name), node);
}

/// Deletes an object, and its dependents in the background.
fn delete(control: &mut Control<'_>, key: &Key) {
    let options = crate::delete::Options {
        propagation: Some("Background".into()),
        ..crate::delete::Options::default()
    };
    if let Some(resource) = control.store.registry.of_id(&key.table) {
        let _ = control.store.delete(&resource, &key.namespace, &key.name, &options);
    }
}

/// Removes the finalizer that an operator has set on an object.
fn finalized(control: &mut Control<'_>, key: &Key, object: &Arc<Value>, finalizer: &str) {
    if let Some(resource) = control.store.registry.of_id(&key.table) {
        control.store.finalized(&resource, object, finalizer);
    }
}

/// Returns the numbers in an annotation such as `[0,1,4-6]`.
fn numbers(text: &str) -> Vec<i64> {
    let parts = text.trim_matches(['[', ']', ' ']).split(',').map(str::trim);
    let range = |part: &str| -> Option<Vec<i64>> {
        match part.split_once('-') {
            Some((first, last)) => Some((first.parse().ok()?..=last.parse().ok()?).collect()),
            None => Some(vec![part.parse().ok()?]),
        }
    };
    parts.filter_map(range).flatten().collect()
}
