//! Extracts the fields of an object that the inventory stores. Does no I/O.

use super::object::LONGEST_NAME;
use super::template::template_facts;
use crate::admission::{limit_range, quota};
use crate::size::{autoscaling, pod_size};
use crate::volumes::released_at;
use cluster::views::core::{Container, PersistentVolume, PersistentVolumeClaim, PodSpec, Service};
use cluster::views::{Amounts, Budget, Hpa, Node, Pod, View, Workload, requests, typed, units};
use cluster::views::{pod_rules, volume_rules};
use cluster::{claims, gitops::Owner, owner};
use jiff::Timestamp;
use model::{ContainerSize, Kind, KnownObject, ObjectDetails, ServiceFacts};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use text::mask::{redact, redact_image};
use text::secret::hide;
use uuid::Uuid;

/// Annotations that name the people responsible for an object, without their prefix:
/// `team` in `example.org/team`.
pub const CONTACTS: [&str; 6] = ["team", "owner", "owners", "contact", "maintainer", "on-call"];
/// Maximum length of a stored annotation in characters.
const MAX_ANNOTATION_CHARS: usize = 200;
/// Maximum length of a stored error in characters.
const MAX_ERROR_CHARS: usize = 500;
/// The ConfigMap that Kubernetes adds to each namespace and each pod.
const OF_EVERY_POD: &str = "kube-root-ca.crt";
/// Labels that differ between the pods of one workload.
const OF_ONE_POD: [&str; 3] = [
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "batch.kubernetes.io/job-completion-index",
];

/// Returns the inventory's entry for an object.
/// Returns `None` if the object has no name or uid, which no API server returns.
pub fn inventory_entry(cluster: &str, kind: &str, object: &Value) -> Option<KnownObject> {
    match kind {
        "Pod" => pod_entry(cluster, object),
        _ => other_entry(cluster, kind, object),
    }
}

fn pod_entry(cluster: &str, object: &Value) -> Option<KnownObject> {
    let pod = &Pod::from(object);
    let details = ObjectDetails {
        node: pod.node().map(String::from),
        rules: pod_rules(&pod.metadata, &pod.spec),
        is_unready: !pod.has_condition("Ready"),
        uses_host_network: pod.spec.host_network == Some(true),
        pull_error: pull_error(pod),
        unbounded: unbounded(&pod.spec),
        ..managed_by(Owner::of(object))
    };
    let mut known = entry(cluster, "Pod", object, pod, details)?;
    known.details.shape = Some(shape(&known));
    Some(known)
}

fn other_entry(cluster: &str, kind: &str, object: &Value) -> Option<KnownObject> {
    // Any kind has the metadata of a pod. The spec is that of a template, or else empty.
    let mut pod = Pod { metadata: typed(&object["metadata"]), ..Pod::default() };
    let workload = Kind::of_workload("", kind).map(|kind| Workload::of(kind, object));
    let manager =
        workload.as_ref().map_or_else(|| Owner::of(object), |workload| workload.manifest_owner.clone());
    let mut details = managed_by(manager);
    if let Some(workload) = workload {
        (details.ready, details.desired) = counts(&workload);
        if workload.kind != Kind::Job {
            details.template = Some(Box::new(template_facts(&workload, object)));
            let size = pod_size(&workload.pod_spec, Vec::new());
            (details.containers, details.init_containers) = (size.containers, size.init_containers);
            details.scopes = quota::scopes(&workload.pod_spec);
            details.template_holder = workload
                .argo
                .template_holder
                .as_ref()
                .map(|holder| format!("{}/{}", holder.kind, holder.name));
        }
        pod.spec = workload.pod_spec;
    }
    entry(cluster, kind, object, &pod, details)
}

fn managed_by(manager: Option<Owner>) -> ObjectDetails {
    let manager = manager.filter(|manager| manager.is_certain);
    ObjectDetails {
        managed_by: manager.as_ref().map(Owner::to_string),
        helm_release: manager.and_then(|manager| manager.helm_release()),
        ..ObjectDetails::default()
    }
}

/// See [`ObjectDetails::unbounded`]. A watch drops the variables of pods, and with them the heap.
fn unbounded(pod: &PodSpec) -> Vec<ContainerSize> {
    let all = pod_size(pod, Vec::new()).containers.into_iter();
    let lacking = all.filter(|one| one.cpu.request.is_none() || one.memory.limit.is_none());
    lacking.map(|one| ContainerSize { heap: None, ..one }).collect()
}

fn pull_error(pod: &Pod) -> Option<String> {
    let mut waiting = pod.containers().filter_map(|one| one.status.state.as_ref()?.waiting.as_ref());
    let is_stuck = |reason: &str| matches!(reason, "ImagePullBackOff" | "ErrImagePull" | "InvalidImageName");
    let why = waiting.find(|why| why.reason.as_deref().is_some_and(is_stuck))?;
    Some(hide(why.message.as_deref().unwrap_or_default()).chars().take(MAX_ERROR_CHARS).collect())
}

/// Adds what all kinds have to `details`.
fn entry(
    cluster: &str,
    kind: &str,
    object: &Value,
    pod: &Pod,
    mut details: ObjectDetails,
) -> Option<KnownObject> {
    add_pod_spec(&pod.spec, &mut details);
    details.claims = storable(claims::named_by(object, &pod.spec).iter().collect());
    add_state(kind, object, &mut details);
    let annotations = pod.metadata.annotations.iter().flatten();
    let contacts =
        annotations.filter(|(key, _)| CONTACTS.contains(&key.rsplit('/').next().unwrap_or_default()));
    let shorten = |value: &str| redact(value).chars().take(MAX_ANNOTATION_CHARS).collect();
    details.contacts = contacts.map(|(key, value)| (key.clone(), shorten(value))).collect();
    let images: BTreeSet<&str> = containers(&pod.spec).filter_map(|one| one.image.as_deref()).collect();
    Some(KnownObject {
        cluster: cluster.into(),
        kind: kind.into(),
        namespace: pod.metadata.namespace.clone(),
        name: pod.metadata.name.clone().filter(|name| name.len() <= LONGEST_NAME)?,
        uid: pod.uid()?.parse::<Uuid>().ok()?,
        owner: owner_of(kind, pod),
        labels: pod.metadata.labels.clone().unwrap_or_default(),
        images: images.into_iter().map(redact_image).collect(),
        details,
        created_at: pod.created_at().unwrap_or(Timestamp::UNIX_EPOCH),
        changed_at: Timestamp::UNIX_EPOCH,
        gone_at: None,
    })
}

/// See [`ObjectDetails::shape`].
fn shape(KnownObject { namespace, name, owner, labels, details, .. }: &KnownObject) -> String {
    let (own, shared): (Vec<_>, Vec<_>) =
        labels.iter().partition(|(key, _)| OF_ONE_POD.contains(&key.as_str()));
    let ObjectDetails { requests, rules, claims, .. } = details;
    let scheduled = digest((namespace, owner.as_ref().unwrap_or(name), shared, requests, rules, claims));
    // A Service can select one pod by its own labels.
    let inspected = digest((
        own,
        details.is_unready,
        details.uses_host_network,
        details.pull_error.is_some(),
        &details.unbounded,
    ));
    format!("{scheduled}/{inspected}")
}

fn digest(facts: impl serde::Serialize) -> String {
    hex::encode(&Sha256::digest(serde_json::to_vec(&facts).unwrap_or_default())[..8])
}

/// Returns the topmost owner of an object, such as the Deployment or the CronJob of a pod.
fn owner_of(kind: &str, object: &Pod) -> Option<String> {
    if kind == "PersistentVolumeClaim" {
        return claims::keeper(&object.metadata)
            .map(|keeper| keeper.chars().take(2 * LONGEST_NAME).collect());
    }
    let workload = if kind == "Pod" { owner::placement(object).workload } else { None };
    let (kind, name) =
        workload.or_else(|| object.controller().map(|one| (one.kind.clone(), one.name.clone())))?;
    let owner = model::event::Workload { kind, name };
    let owner = owner.cron_job().unwrap_or(owner);
    Some(format!("{}/{}", owner.kind, owner.name))
}

fn containers(pod: &PodSpec) -> impl Iterator<Item = &Container> {
    pod.init_containers.iter().flatten().chain(&pod.containers)
}

/// Returns how many pods of a workload are ready or done, and how many should be.
fn counts(workload: &Workload) -> (Option<u32>, Option<u32>) {
    match workload.kind {
        Kind::CronJob => (None, None),
        Kind::Job => (Some(workload.status.succeeded), workload.completions),
        _ => (Some(workload.status.ready), Some(workload.replicas())),
    }
}

/// Adds the resources of a pod, and the ConfigMaps that it refers to.
fn add_pod_spec(pod: &PodSpec, details: &mut ObjectDetails) {
    details.requests =
        requests(pod).into_iter().map(|(name, millis)| (name, millis as f64 / 1000.0)).collect();
    let sidecars =
        pod.init_containers.iter().flatten().filter(|one| one.restart_policy.as_deref() == Some("Always"));
    let all_resources =
        pod.containers.iter().chain(sidecars).filter_map(|container| container.resources.as_ref());
    for (resource, limit) in all_resources.flat_map(|resources| amounts(&resources.limits)) {
        *details.limits.entry(resource).or_default() += limit;
    }
    details.config_maps = storable(config_maps_of(pod));
}

fn storable(names: BTreeSet<&String>) -> Vec<String> {
    names.into_iter().filter(|name| (1..=LONGEST_NAME).contains(&name.len())).cloned().collect()
}

/// Returns the names of the ConfigMaps that a pod reads.
pub(crate) fn config_maps_of(pod: &PodSpec) -> BTreeSet<&String> {
    let mut maps = BTreeSet::new();
    for volume in pod.volumes.iter().flatten() {
        maps.extend(volume.config_map.iter().map(|map| &map.name));
        let sources = volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten());
        maps.extend(sources.filter_map(|source| Some(&source.config_map.as_ref()?.name)));
    }
    for container in containers(pod) {
        let whole = container.env_from.iter().flatten();
        maps.extend(whole.filter_map(|source| Some(&source.config_map_ref.as_ref()?.name)));
        let single = container.env.iter().flatten().filter_map(|variable| variable.value_from.as_ref());
        maps.extend(single.filter_map(|source| Some(&source.config_map_key_ref.as_ref()?.name)));
    }
    maps.retain(|name| *name != OF_EVERY_POD);
    maps
}

/// Adds the details that only some kinds have.
fn add_state(kind: &str, object: &Value, details: &mut ObjectDetails) {
    details.phase = typed(&object["status"]["phase"]);
    match kind {
        "HorizontalPodAutoscaler" => {
            let hpa = Hpa::from(object);
            (details.ready, details.desired) = hpa.replicas();
            details.scaling = Some(autoscaling(&hpa));
        }
        "PodDisruptionBudget" => {
            let budget = Budget::from(object);
            (details.ready, details.desired) = (Some(budget.healthy), Some(budget.desired));
        }
        "Node" => {
            let node = Node::from(object);
            details.phase = Some(if node.is_ready() { "Ready" } else { "NotReady" }.into());
            details.capacity = amounts(&node.status.allocatable);
            details.node_state = Some(node.state());
        }
        "PersistentVolumeClaim" => {
            let PersistentVolumeClaim { spec, status, .. } = typed(object);
            let spec = spec.unwrap_or_default();
            let given = status.and_then(|status| status.capacity);
            details.capacity = amounts(&given.or(spec.resources.and_then(|wanted| wanted.requests)));
            (details.storage_class, details.bound_to) = (spec.storage_class_name, spec.volume_name);
        }
        "PersistentVolume" => {
            let spec = typed::<PersistentVolume>(object).spec.unwrap_or_default();
            details.capacity = amounts(&spec.capacity);
            details.rules = volume_rules(&spec);
            details.released_at = released_at(object);
            details.storage_class = spec.storage_class_name;
            let claim = spec.claim_ref.and_then(|claim| claim.namespace.zip(claim.name));
            details.bound_to = claim.map(|(namespace, name)| format!("{namespace}/{name}"));
        }
        "ResourceQuota" => {
            let quota::QuotaUsage { selector, hard, used, .. } = quota::QuotaUsage::of(&typed(object));
            (details.capacity, details.requests, details.scope_selector) = (hard, used, selector.to_string());
        }
        "Service" => {
            let spec = typed::<Service>(object).spec.unwrap_or_default();
            let (selector, addresses) =
                (spec.selector.unwrap_or_default(), spec.cluster_ips.unwrap_or_default());
            details.service = Some(Box::new(ServiceFacts { selector, addresses }));
        }
        "LimitRange" => details.size_rules = limit_range::rules(&typed(object)),
        _ => {}
    }
}

fn amounts(quantities: &Amounts) -> BTreeMap<String, f64> {
    quantities.iter().flatten().map(|(name, quantity)| (name.clone(), units(quantity))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const UID: &str = "2f0b7d5e-8f0a-4f57-9d5c-7d0a9c1b2e3f";

    fn facts(kind: &str, mut object: Value) -> KnownObject {
        object["metadata"]["name"] = "one".into();
        object["metadata"]["uid"] = UID.into();
        inventory_entry("prod-eu", kind, &object).unwrap()
    }

    #[test]
    fn a_pod_names_its_workload_volumes_and_config_maps() {
        let owner = |kind: &str, name: &str| json!([{"kind": kind, "name": name, "controller": true}]);
        let resources = json!({"requests": {"cpu": "250m", "memory": "128Mi"}, "limits": {"cpu": "1"}});
        let spec = json!({
            "nodeName": "n1",
            "containers": [{"name": "app", "image": "shop/web:1", "resources": resources,
                "envFrom": [{"configMapRef": {"name": "settings"}}]}],
            "volumes": [
                {"name": "data", "persistentVolumeClaim": {"claimName": "data-0"}},
                {"name": "token", "projected": {"sources": [{"configMap": {"name": "kube-root-ca.crt"}}]}},
            ],
        });
        let pod =
            facts("Pod", json!({"metadata": {"ownerReferences": owner("StatefulSet", "db")}, "spec": spec}));
        let found = (pod.owner.as_deref(), pod.images);
        assert_eq!(found, (Some("StatefulSet/db"), vec!["shop/web:1".to_string()]));
        let details = pod.details;
        assert_eq!((details.claims, details.config_maps), (vec!["data-0".into()], vec!["settings".into()]));
        assert_eq!((details.requests["cpu"], details.requests["memory"]), (0.25, 134_217_728.0));
        assert_eq!((details.limits["cpu"], details.node.as_deref()), (1.0, Some("n1")));
        for (name, expected) in [("backup-29384720", "CronJob/backup"), ("backup-once", "Job/backup-once")] {
            let pod = facts("Pod", json!({"metadata": {"ownerReferences": owner("Job", name)}}));
            assert_eq!(pod.owner.as_deref(), Some(expected));
        }
    }

    #[test]
    fn each_kind_shows_its_state_and_who_is_responsible() {
        let metadata = json!({"annotations": {"example.org/team": "shop", "other": "x"}});
        let deployment =
            json!({"metadata": metadata, "spec": {"replicas": 3}, "status": {"readyReplicas": 2}});
        let deployment = facts("Deployment", deployment).details;
        assert_eq!((deployment.ready, deployment.desired), (Some(2), Some(3)));
        let found = deployment.contacts.into_iter().collect::<Vec<_>>();
        assert_eq!(found, [("example.org/team".into(), "shop".into())]);
        let claim = json!({"namespace": "shop", "name": "data-0"});
        let volume = json!({"spec": {"capacity": {"storage": "1Gi"}, "claimRef": claim}, "status": {"phase": "Bound"}});
        let volume = facts("PersistentVolume", volume).details;
        let found = (volume.bound_to.as_deref(), volume.phase.as_deref());
        assert_eq!(found, (Some("shop/data-0"), Some("Bound")));
        assert_eq!(volume.capacity["storage"], 1_073_741_824.0);
        let node = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
        assert_eq!(facts("Node", node).details.phase.as_deref(), Some("NotReady"));
    }
}
