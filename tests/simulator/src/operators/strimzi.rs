//! Simulates Strimzi, the operator of Kafka: node pools and their pods. The status of a pool
//! changes only when all its pods are ready.

use super::{delete, ensure, key, numbers, report, update};
use crate::controllers::{Control, Task, pod};
use crate::exposition::Sample;
use crate::object::{self, annotation, at, condition, is_deleting, list, number, set, text};
use crate::store::{Key, Store};
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) const KAFKAS: &str = "kafkas.kafka.strimzi.io";
pub(super) const POOLS: &str = "kafkanodepools.kafka.strimzi.io";
pub(super) const POD_SETS: &str = "strimzipodsets.core.strimzi.io";

const SOURCE: &str = "strimzi-cluster-operator";
const CLUSTER: &str = "strimzi.io/cluster";
const REVISION: &str = "strimzi.io/revision";
const RESTART: &str = "strimzi.io/manual-rolling-update";
/// Annotation of a StrimziPodSet with the brokers that have partitions.
const PARTITIONS: &str = "practice.petrel.dev/partitions";
/// Annotation of a StrimziPodSet with the uids of the pods that still have to restart.
const RESTARTING: &str = "practice.petrel.dev/restarting";
/// Annotation of a KafkaNodePool. With the value `forget`, the operator removes the annotation
/// [`RESTART`] and restarts nothing, as in Strimzi's issue 13165.
const FAULT: &str = "practice.petrel.dev/restart";

/// Returns the StrimziPodSets of a Kafka cluster.
pub(super) fn pod_sets<'s>(
    store: &'s Store,
    namespace: &'s str,
    cluster: &'s str,
) -> impl Iterator<Item = &'s Arc<Value>> {
    store.list(POD_SETS, namespace).filter(move |set| text(set, &["metadata", "labels", CLUSTER]) == cluster)
}

/// Returns the ids of the Kafka nodes in a StrimziPodSet.
pub(super) fn members(set: &Value) -> Vec<i64> {
    let pods = list(set, &["spec", "pods"]).iter();
    pods.filter_map(|pod| object::name(pod).rsplit_once('-')?.1.parse().ok()).collect()
}

/// Returns the brokers of a StrimziPodSet that have partitions.
pub(super) fn with_partitions(set: &Value) -> Vec<i64> {
    annotation(set, PARTITIONS).map(numbers).unwrap_or_default()
}

/// Stores which brokers of a StrimziPodSet have partitions.
pub(super) fn place_partitions(control: &mut Control<'_>, pods: &Value, brokers: &[i64]) {
    let key = key(POD_SETS, object::namespace(pods), object::name(pods));
    let mut new = pods.clone();
    set(&mut new, &["metadata", "annotations", PARTITIONS], json!(json!(brokers).to_string()));
    update(control, &key, new);
}

/// Updates the status of a Kafka cluster.
pub(super) fn kafka(control: &mut Control<'_>, key: &Key, kafka: &Arc<Value>) {
    let (mut stuck, mut kept, mut pools) = (None, Vec::new(), Vec::new());
    for pods in pod_sets(control.store, &key.namespace, &key.name) {
        let pool = text(pods, &["metadata", "labels", "strimzi.io/pool-name"]);
        pools.push(json!({"name": pool}));
        let wanted = control.store.get(POOLS, &key.namespace, pool);
        let wanted = wanted.and_then(|pool| number(&pool, &["spec", "replicas"])).unwrap_or(0);
        if members(pods).len() as i64 > wanted {
            kept.extend(with_partitions(pods));
        }
        let all = control.store.controlled(object::uid(pods), "pods");
        let waits =
            |pod: &&Arc<Value>| condition(pod, "PodScheduled").is_some_and(|one| one["status"] == "False");
        stuck = stuck.or(all.iter().find(waits).map(|pod| object::name(pod).to_owned()));
    }
    let mut status = kafka["status"].clone();
    let (ready, reason, message) = match &stuck {
        None => ("Ready", "", String::new()),
        Some(pod) => ("NotReady", "FatalProblem", format!("Pod {pod} is unschedulable or is not starting")),
    };
    status["conditions"] = json!([]);
    if !kept.is_empty() {
        let why = format!("Reverting scale-down of {} because brokers {kept:?} are not empty", key.name);
        pod::set_condition(&mut status, "Warning", "True", "ScaleDownPreventionCheck", &why, control.now);
    }
    pod::set_condition(&mut status, ready, "True", reason, &message, control.now);
    // Keep the old times, so that an unchanged status is not written again.
    for (new, old) in
        status["conditions"].as_array_mut().into_iter().flatten().zip(list(kafka, &["status", "conditions"]))
    {
        if new["type"] == old["type"] {
            new["lastTransitionTime"] = old["lastTransitionTime"].clone();
        }
    }
    status["clusterId"] = json!(cluster_id(kafka));
    status["kafkaNodePools"] = Value::Array(pools);
    status["observedGeneration"] = json!(object::generation(kafka));
    report(control, key, status);
}

fn cluster_id(kafka: &Value) -> String {
    object::hash(&kafka["metadata"]["uid"])
}

/// Maintains the number of nodes in a node pool. Restarts changed nodes one at a time.
pub(super) fn pool(control: &mut Control<'_>, place: &Key, pool: &Arc<Value>) {
    let cluster = text(pool, &["metadata", "labels", CLUSTER]).to_owned();
    let Some(kafka) = control.store.get(KAFKAS, &place.namespace, &cluster).filter(|_| !is_deleting(pool))
    else {
        return;
    };
    let pods = key(POD_SETS, &place.namespace, &format!("{cluster}-{}", place.name));
    let before = control.store.get_key(&pods);
    let ids = ids(control.store, pool, &cluster, before.as_deref());
    let manifests: Vec<Value> = ids.iter().map(|id| manifest(pool, &cluster, *id)).collect();
    claims(control, pool, &manifests);
    match &before {
        None => {
            let labels =
                json!({CLUSTER: cluster, "strimzi.io/kind": "Kafka", "strimzi.io/pool-name": place.name});
            let selector = json!({"matchLabels": {CLUSTER: cluster, "strimzi.io/pool-name": place.name}});
            let partitions = if has_role(pool, "broker") { json!(ids).to_string() } else { "[]".into() };
            let metadata = json!({"labels": labels, "annotations": {PARTITIONS: partitions}, "ownerReferences": [object::owner_reference(pool)]});
            ensure(
                control,
                &pods,
                json!({"metadata": metadata, "spec": {"selector": selector, "pods": manifests}}),
            );
        }
        Some(set) if set["spec"]["pods"] != Value::Array(manifests.clone()) => {
            let mut new = (**set).clone();
            new["spec"]["pods"] = Value::Array(manifests);
            update(control, &pods, new);
        }
        Some(_) => {}
    }
    control.work.notice(Task::Operator(key(KAFKAS, &place.namespace, &cluster)));
    let Some(set) = control.store.get_key(&pods) else { return };
    if annotation(pool, FAULT) == Some("forget") && annotation(&set, RESTART).is_some() {
        let mut new = (*set).clone();
        object::remove(&mut new, &["metadata", "annotations", RESTART]);
        update(control, &pods, new);
        return;
    }
    if !is_settled(control, &pods, &set) {
        return;
    }
    let status = json!({"observedGeneration": object::generation(pool), "nodeIds": ids, "replicas": ids.len(),
        "clusterId": cluster_id(&kafka), "roles": pool["spec"]["roles"],
        "labelSelector": format!("{CLUSTER}={cluster},strimzi.io/pool-name={}", place.name)});
    report(control, place, status);
}

fn has_role(pool: &Value, role: &str) -> bool {
    list(pool, &["spec", "roles"]).iter().any(|is| is == role)
}

/// Returns the ids of the nodes that the pool should have now. Brokers with partitions stay.
fn ids(store: &Store, pool: &Value, cluster: &str, set: Option<&Value>) -> Vec<i64> {
    let mut ids = set.map(members).unwrap_or_default();
    let wanted = number(pool, &["spec", "replicas"]).unwrap_or(0).max(0) as usize;
    let chosen = |name: &str| annotation(pool, name).map(numbers).unwrap_or_default();
    if ids.len() > wanted {
        let mut order: Vec<i64> = chosen("strimzi.io/remove-node-ids");
        order.retain(|id| ids.contains(id));
        order.extend(ids.iter().rev().filter(|id| !order.contains(id)).copied().collect::<Vec<_>>());
        let leaving = &order[..ids.len() - wanted];
        let needed = set.map(with_partitions).unwrap_or_default();
        if !leaving.iter().any(|id| needed.contains(id)) {
            ids.retain(|id| !leaving.contains(id));
        }
    }
    let namespace = object::namespace(pool);
    let mut taken: Vec<i64> = pod_sets(store, namespace, cluster).flat_map(|set| members(set)).collect();
    let free = chosen("strimzi.io/next-node-ids").into_iter().chain(0..);
    for id in free {
        if ids.len() >= wanted {
            break;
        }
        if !taken.contains(&id) {
            ids.push(id);
            taken.push(id);
        }
    }
    ids.sort_unstable();
    ids
}

/// Returns the pod of a Kafka node, as a StrimziPodSet contains it.
fn manifest(pool: &Value, cluster: &str, id: i64) -> Value {
    let name = format!("{cluster}-{}-{id}", object::name(pool));
    let (mut mounts, mut volumes) = (Vec::new(), Vec::new());
    for (volume, claim) in disks(pool, &name) {
        mounts.push(json!({"name": volume, "mountPath": format!("/var/lib/kafka/{volume}")}));
        volumes.push(json!({"name": volume, "persistentVolumeClaim": {"claimName": claim}}));
    }
    let resources = pool["spec"].get("resources").cloned().unwrap_or_else(|| json!({}));
    let container = json!({"name": "kafka", "image": "quay.io/strimzi/kafka:1.2.0-kafka-4.2.0", "resources": resources,
        "ports": [{"containerPort": 9092}], "volumeMounts": mounts});
    let spec = json!({"hostname": name, "subdomain": format!("{cluster}-kafka-brokers"), "restartPolicy": "Always",
        "containers": [container], "volumes": volumes});
    let labels = json!({CLUSTER: cluster, "strimzi.io/kind": "Kafka", "strimzi.io/name": format!("{cluster}-kafka"),
        "strimzi.io/component-type": "kafka", "strimzi.io/pool-name": object::name(pool), "strimzi.io/pod-name": name});
    let mut annotations = at(pool, &["spec", "template", "pod", "metadata", "annotations"]).clone();
    let revision = object::hash(&json!([spec, annotations]));
    set(&mut annotations, &[REVISION], json!(revision));
    json!({"apiVersion": "v1", "kind": "Pod", "spec": spec,
        "metadata": {"name": name, "namespace": object::namespace(pool), "labels": labels, "annotations": annotations}})
}

/// Returns the names of a pod's volumes and of their claims.
fn disks(pool: &Value, pod: &str) -> Vec<(String, String)> {
    let storage = &pool["spec"]["storage"];
    let named = |volume: String| (volume.clone(), format!("{volume}-{pod}"));
    match text(storage, &["type"]) {
        "persistent-claim" => vec![named("data".into())],
        "jbod" => list(storage, &["volumes"])
            .iter()
            .map(|volume| named(format!("data-{}", number(volume, &["id"]).unwrap_or(0))))
            .collect(),
        _ => Vec::new(),
    }
}

/// Creates missing volume claims of a node pool.
fn claims(control: &mut Control<'_>, pool: &Value, pods: &[Value]) {
    let storage = &pool["spec"]["storage"];
    let size = at(list(storage, &["volumes"]).first().unwrap_or(storage), &["size"]).clone();
    for volume in pods.iter().flat_map(|pod| list(pod, &["spec", "volumes"])) {
        let name = text(volume, &["persistentVolumeClaim", "claimName"]);
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
        ensure(control, &key("persistentvolumeclaims", object::namespace(pool), name), json!({"spec": spec}));
    }
}

/// Restarts one outdated pod if all others are ready.
/// Returns whether all pods are ready and up to date.
fn is_settled(control: &mut Control<'_>, place: &Key, pods: &Arc<Value>) -> bool {
    let all = control.store.controlled(object::uid(pods), "pods");
    let is_marked = |pod: &&Arc<Value>| annotation(pod, "strimzi.io/delete-pod-and-pvc") == Some("true");
    if let Some(pod) = all.iter().filter(|pod| !is_deleting(pod)).find(is_marked) {
        for volume in list(pod, &["spec", "volumes"]) {
            let claim = text(volume, &["persistentVolumeClaim", "claimName"]);
            delete(control, &key("persistentvolumeclaims", &place.namespace, claim));
        }
        pod::delete(control, pods, pod, SOURCE);
        return false;
    }
    let restarting: Vec<&str> = match annotation(pods, RESTARTING) {
        Some(uids) => uids.split(',').collect(),
        None if annotation(pods, RESTART) == Some("true") => {
            let uids: Vec<&str> = all.iter().map(|pod| object::uid(pod)).collect();
            let mut new = (**pods).clone();
            set(&mut new, &["metadata", "annotations", RESTARTING], json!(uids.join(",")));
            update(control, place, new);
            return false;
        }
        None => Vec::new(),
    };
    let manifests = list(pods, &["spec", "pods"]);
    let is_outdated = |pod: &Value| {
        let wanted = manifests.iter().find(|wanted| object::name(wanted) == object::name(pod));
        wanted.is_some_and(|wanted| annotation(wanted, REVISION) != annotation(pod, REVISION))
            || annotation(pod, RESTART) == Some("true")
            || restarting.contains(&object::uid(pod))
    };
    if all.len() != manifests.len() || all.iter().any(|pod| is_deleting(pod)) {
        return false;
    }
    let unready = all.iter().find(|pod| !pod::is_ready(pod));
    match unready.or(all.iter().find(|pod| is_outdated(pod))) {
        Some(pod) if is_outdated(pod) => {
            pod::delete(control, pods, pod, SOURCE);
            false
        }
        Some(_) => false,
        None if !restarting.is_empty() => {
            let mut new = (**pods).clone();
            object::remove(&mut new, &["metadata", "annotations", RESTARTING]);
            object::remove(&mut new, &["metadata", "annotations", RESTART]);
            update(control, place, new);
            false
        }
        None => true,
    }
}

/// Creates the pods that a StrimziPodSet contains, and deletes all others.
pub(super) fn pod_set(control: &mut Control<'_>, place: &Key, pods: &Arc<Value>) {
    if is_deleting(pods) {
        return;
    }
    let wanted = list(pods, &["spec", "pods"]);
    let there = control.store.controlled(object::uid(pods), "pods");
    for manifest in wanted {
        if !there.iter().any(|pod| object::name(pod) == object::name(manifest)) {
            let mut new = manifest.clone();
            new["metadata"]["ownerReferences"] = json!([object::owner_reference(pods)]);
            pod::create(control, pods, new, SOURCE);
        }
    }
    for pod in there.iter().filter(|pod| !is_deleting(pod)) {
        if !wanted.iter().any(|manifest| object::name(pod) == object::name(manifest)) {
            pod::delete(control, pods, pod, SOURCE);
        }
    }
    let now = control.store.controlled(object::uid(pods), "pods");
    let is_current = |pod: &&Arc<Value>| {
        wanted.iter().any(|manifest| annotation(manifest, REVISION) == annotation(pod, REVISION))
    };
    let status = json!({"observedGeneration": object::generation(pods), "pods": now.len(), "readyPods": now.iter().filter(|pod| pod::is_ready(pod)).count(),
        "currentPods": now.iter().filter(is_current).count()});
    report(control, place, status);
    if let Some(pool) = object::controller(pods) {
        control.work.notice(Task::Operator(key(POOLS, &place.namespace, text(pool, &["name"]))));
    }
}

/// Returns the broker metrics that runbooks use.
/// If a broker is not ready, its partitions have too few copies.
pub(crate) fn samples(store: &Store) -> Vec<Sample> {
    let mut out = Vec::new();
    for set in store.list(POD_SETS, "") {
        let (namespace, cluster) = (object::namespace(set), text(set, &["metadata", "labels", CLUSTER]));
        let needed = with_partitions(set);
        let pods = store.controlled(object::uid(set), "pods");
        let (ready, missing): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| pod::is_ready(pod));
        let id = |pod: &&Arc<Value>| object::name(pod).rsplit_once('-').and_then(|(_, id)| id.parse().ok());
        let lacking = missing.iter().filter(|pod| id(pod).is_some_and(|id| needed.contains(&id))).count();
        for pod in ready {
            let labels = [
                ("strimzi_io_cluster", cluster),
                ("namespace", namespace),
                ("kubernetes_pod_name", object::name(pod)),
            ];
            let name = "kafka_server_replicamanager_underreplicatedpartitions";
            out.push(Sample::new(name, &labels, 5.0 * lacking as f64));
            if id(&pod).is_some_and(|id| needed.contains(&id)) {
                let copies = needed.len().min(3) as f64;
                out.push(Sample::new("kafka_cluster_partition_replicascount", &labels, copies));
            }
        }
    }
    out
}
