//! Simulates ECK, the operator of Elasticsearch. Each node set becomes a StatefulSet. Before a node
//! leaves, its shards move to other nodes.

use super::{delete, ensure, has_lasted, key, report, update};
use crate::controllers::{Control, pod};
use crate::object::{self, annotation, at, is_deleting, list, number, set, text};
use crate::patch::merge::merge;
use crate::store::Key;
use serde_json::{Value, json};
use std::sync::Arc;

const SETS: &str = "statefulsets.apps";
/// Annotation with the minimum number of nodes that can hold all copies of an index.
const COPIES: &str = "practice.petrel.dev/copies";
const HASH: &str = "common.k8s.elastic.co/template-hash";
const RESTART: &str = "eck.k8s.elastic.co/restart-trigger";

pub(super) fn sync(control: &mut Control<'_>, place: &Key, es: &Arc<Value>) {
    if is_deleting(es) {
        return;
    }
    let groups = list(es, &["spec", "nodeSets"]);
    let wanted: i64 = groups.iter().filter_map(|group| number(group, &["count"])).sum();
    let copies = annotation(es, COPIES).and_then(|copies| copies.parse().ok()).unwrap_or(1);
    let (mut phase, mut is_green, mut nodes) = ("Ready", true, 0);
    for group in groups {
        let name = format!("{}-es-{}", place.name, text(group, &["name"]));
        let there = key(SETS, &place.namespace, &name);
        let Some(now) = control.store.get_key(&there) else {
            ensure(control, &there, stateful_set(es, group, &name));
            (phase, is_green) = ("ApplyingChanges", false);
            continue;
        };
        let mut new = (*now).clone();
        let template = template(es, group, &name);
        let hash = json!(object::hash(&template));
        if at(&now, &["metadata", "labels", HASH]) != &hash {
            new["metadata"]["labels"][HASH] = hash;
            new["spec"]["template"] = template;
        }
        let (is, count) =
            (number(&now, &["spec", "replicas"]).unwrap_or(0), number(group, &["count"]).unwrap_or(0));
        let ready = number(&now, &["status", "readyReplicas"]).unwrap_or(0);
        let is_settled = is_complete(&now) && new == *now;
        if count > is {
            new["spec"]["replicas"] = json!(count);
        } else if count < is && wanted < copies {
            phase = "Stalled";
        } else if count < is {
            phase = "MigratingData";
            if is_settled && has_lasted(control, place, since(es)) {
                new["spec"]["replicas"] = json!(is - 1);
                // Delete the volume claim too, because a StatefulSet would keep it.
                let claim = format!("elasticsearch-data-{name}-{}", is - 1);
                delete(control, &key("persistentvolumeclaims", &place.namespace, &claim));
            }
        }
        if phase == "Ready" && !(is_settled && new == *now) {
            phase = "ApplyingChanges";
        }
        is_green &= ready >= is;
        nodes += ready;
        if new != *now {
            update(control, &there, new);
        }
    }
    let mut status = es["status"].clone();
    let is_done = if phase == "Ready" { "True" } else { "False" };
    pod::set_condition(&mut status, "ReconciliationComplete", is_done, "", "", control.now);
    status["phase"] = json!(phase);
    status["health"] = json!(if nodes == 0 {
        "unknown"
    } else if is_green {
        "green"
    } else {
        "yellow"
    });
    status["availableNodes"] = json!(nodes);
    status["version"] = es["spec"]["version"].clone();
    status["observedGeneration"] = json!(object::generation(es));
    report(control, place, status);
}

/// Returns the time when the Elasticsearch cluster began to change.
fn since(es: &Value) -> &str {
    object::condition(es, "ReconciliationComplete")
        .map_or("", |condition| text(condition, &["lastTransitionTime"]))
}

fn is_complete(set: &Value) -> bool {
    let status = &set["status"];
    number(status, &["observedGeneration"]) == object::generation(set)
        && number(status, &["readyReplicas"]).unwrap_or(0) == number(set, &["spec", "replicas"]).unwrap_or(1)
        && status["replicas"] == set["spec"]["replicas"]
        && status["currentRevision"] == status["updateRevision"]
}

fn stateful_set(es: &Value, group: &Value, name: &str) -> Value {
    let (labels, template) = (labels(es, name), template(es, group, name));
    let mut own = labels.clone();
    own[HASH] = json!(object::hash(&template));
    let claim = json!({"metadata": {"name": "elasticsearch-data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    json!({"metadata": {"labels": own, "ownerReferences": [object::owner_reference(es)]},
        "spec": {"replicas": group["count"], "serviceName": name, "podManagementPolicy": "Parallel",
            "selector": {"matchLabels": labels}, "template": template, "volumeClaimTemplates": [claim]}})
}

fn labels(es: &Value, name: &str) -> Value {
    json!({"common.k8s.elastic.co/type": "elasticsearch", "elasticsearch.k8s.elastic.co/cluster-name": object::name(es),
        "elasticsearch.k8s.elastic.co/statefulset-name": name})
}

/// Returns the pod template of a node set: ECK's own template with the user's changes.
fn template(es: &Value, group: &Value, name: &str) -> Value {
    let version = text(es, &["spec", "version"]);
    let mut container = json!({"name": "elasticsearch", "image": format!("docker.elastic.co/elasticsearch/elasticsearch:{version}")});
    let own = at(group, &["podTemplate", "spec", "containers"]).as_array().into_iter().flatten();
    for own in own.filter(|own| own["name"] == "elasticsearch") {
        merge(&mut container, own);
    }
    if let Some(resources) = group.get("resources") {
        container["resources"] = resources.clone();
    }
    let mut annotations = json!({"elasticsearch.k8s.elastic.co/node-set": group["name"]});
    let own = at(group, &["podTemplate", "metadata", "annotations"]);
    if own.is_object() {
        merge(&mut annotations, own);
    }
    if let Some(at) = annotation(es, RESTART) {
        set(&mut annotations, &[RESTART], json!(at));
    }
    json!({"metadata": {"labels": labels(es, name), "annotations": annotations}, "spec": {"containers": [container]}})
}
