//! Reads Kubernetes objects into types. An object that does not parse keeps only its name.

use crate::{Evidence, ObjectRef, Source};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{
    ConfigMap, Node, PersistentVolume, PersistentVolumeClaim, Pod, PodTemplateSpec, ResourceQuota, Service,
};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kind::{Kind, Kinds, kinds};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const CONTROLLERS: Kinds =
    kinds![Deployment, StatefulSet, DaemonSet, Job, CronJob, Rollout, ReplicaSet, ControllerRevision];

type ByName<T> = BTreeMap<ObjectRef, T>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    pub names: BTreeSet<ObjectRef>,
    pub controllers: ByName<Controller>,
    pub pods: ByName<Pod>,
    pub events: ByName<Event>,
    pub autoscalers: ByName<Autoscaler>,
    pub services: ByName<Service>,
    pub slices: ByName<EndpointSlice>,
    /// The Services and ports to which each Ingress and HTTPRoute leads.
    pub routes: ByName<Vec<(ObjectRef, Option<String>)>>,
    pub policies: ByName<NetworkPolicy>,
    pub config_maps: ByName<ConfigMap>,
    pub quotas: ByName<ResourceQuota>,
    pub claims: ByName<PersistentVolumeClaim>,
    pub volumes: ByName<PersistentVolume>,
    pub classes: ByName<StorageClass>,
    pub nodes: ByName<Node>,
}

/// Anything with a pod template: a workload, or one of its revisions.
#[derive(Clone, Debug)]
pub(crate) struct Controller {
    pub metadata: ObjectMeta,
    pub replicas: Option<u32>,
    pub ready: u32,
    pub selector: Option<LabelSelector>,
    pub template: PodTemplateSpec,
    pub revision: Option<u64>,
    pub conditions: Vec<Condition>,
    pub is_suspended: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Condition {
    pub r#type: String,
    pub status: String,
    pub reason: Option<String>,
    pub message: Option<String>,
    pub last_transition_time: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub(crate) struct Autoscaler {
    pub target: ObjectRef,
    pub max: u32,
    pub current: u32,
    pub conditions: Vec<Condition>,
}

/// An event of either API group.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub about: ObjectRef,
    pub uid: Option<String>,
    pub container: Option<String>,
    pub reason: String,
    pub message: String,
    pub count: u64,
    pub first: Timestamp,
    pub last: Timestamp,
}

impl Objects {
    pub fn add(&mut self, kind: &str, object: &Value) {
        let metadata = &object["metadata"];
        let id = ObjectRef::new(kind, text(&metadata["namespace"]), text(&metadata["name"]));
        fn put<T>(map: &mut ByName<T>, id: &ObjectRef, object: Option<T>) {
            map.extend(object.map(|object| (id.clone(), object)));
        }
        match Kind::named(kind) {
            Some(kind) if CONTROLLERS.contains(kind) => {
                put(&mut self.controllers, &id, Controller::read(kind, object))
            }
            Some(Kind::Pod) => put(&mut self.pods, &id, read(object)),
            Some(Kind::Event) => put(&mut self.events, &id, Event::read(object)),
            Some(Kind::HorizontalPodAutoscaler) => {
                put(&mut self.autoscalers, &id, Autoscaler::read(&id, object))
            }
            Some(Kind::Service) => put(&mut self.services, &id, read(object)),
            Some(Kind::EndpointSlice) => put(&mut self.slices, &id, read(object)),
            _ if kind == Kind::Ingress || kind == "HTTPRoute" => {
                put(&mut self.routes, &id, Some(backends(&id, &object["spec"])))
            }
            Some(Kind::NetworkPolicy) => put(&mut self.policies, &id, read(object)),
            Some(Kind::ConfigMap) => put(&mut self.config_maps, &id, read(object)),
            Some(Kind::ResourceQuota) => put(&mut self.quotas, &id, read(object)),
            Some(Kind::PersistentVolumeClaim) => put(&mut self.claims, &id, read(object)),
            Some(Kind::PersistentVolume) => put(&mut self.volumes, &id, read(object)),
            Some(Kind::StorageClass) => put(&mut self.classes, &id, read(object)),
            Some(Kind::Node) => put(&mut self.nodes, &id, read(object)),
            _ => {}
        }
        self.names.insert(id);
    }
}

impl Controller {
    fn read(kind: Kind, object: &Value) -> Option<Self> {
        let (spec, status) = (&object["spec"], &object["status"]);
        let (template, replicas, ready) = match kind {
            Kind::CronJob => (&spec["jobTemplate"]["spec"]["template"], &Value::Null, &Value::Null),
            Kind::ControllerRevision => (&object["data"]["spec"]["template"], &Value::Null, &Value::Null),
            Kind::DaemonSet => (&spec["template"], &status["desiredNumberScheduled"], &status["numberReady"]),
            _ => (&spec["template"], &spec["replicas"], &status["readyReplicas"]),
        };
        let annotations = &object["metadata"]["annotations"];
        let revision = ["deployment.kubernetes.io/revision", "rollout.argoproj.io/revision"]
            .iter()
            .find_map(|key| annotations[key].as_str()?.parse().ok());
        Some(Self {
            metadata: read(&object["metadata"])?,
            replicas: read(replicas),
            ready: read(ready).unwrap_or(0),
            selector: read(&spec["selector"]),
            template: read(template).unwrap_or_default(),
            revision: revision.or(object["revision"].as_u64()),
            conditions: read(&status["conditions"]).unwrap_or_default(),
            is_suspended: spec["suspend"] == true,
        })
    }

    /// Returns a condition if it has this status.
    pub fn condition(&self, name: &str, status: &str) -> Option<&Condition> {
        self.conditions.iter().find(|one| one.r#type == name && one.status == status)
    }

    pub fn created_at(&self) -> Option<Timestamp> {
        self.metadata.creation_timestamp.as_ref().map(|at| at.0)
    }
}

impl Autoscaler {
    fn read(id: &ObjectRef, object: &Value) -> Option<Self> {
        let (target, status) = (&object["spec"]["scaleTargetRef"], &object["status"]);
        Some(Self {
            target: id.sibling(text(&target["kind"]), text(&target["name"])),
            max: read(&object["spec"]["maxReplicas"])?,
            current: read(&status["currentReplicas"]).unwrap_or(0),
            conditions: read(&status["conditions"]).unwrap_or_default(),
        })
    }
}

impl Event {
    fn read(object: &Value) -> Option<Self> {
        let first_of =
            |paths: &[&str]| paths.iter().filter_map(|path| object.pointer(path)).find(|one| !one.is_null());
        let about = first_of(&["/involvedObject", "/regarding"])?;
        let first =
            ["/firstTimestamp", "/deprecatedFirstTimestamp", "/eventTime", "/metadata/creationTimestamp"];
        let first = first_of(&first).and_then(read);
        let last = first_of(&["/series/lastObservedTime", "/lastTimestamp", "/deprecatedLastTimestamp"]);
        let last = last.and_then(read).or(first)?;
        let namespace = if about["kind"] == "Node" { "" } else { text(&about["namespace"]) };
        Some(Self {
            about: ObjectRef::new(text(&about["kind"]), namespace, text(&about["name"])),
            uid: read(&about["uid"]),
            container: crate::parse::between(text(&about["fieldPath"]), "{", "}").map(String::from),
            reason: text(&object["reason"]).into(),
            message: first_of(&["/message", "/note"]).map_or("", text).into(),
            count: first_of(&["/series/count", "/count", "/deprecatedCount"]).and_then(read).unwrap_or(1),
            first: first.unwrap_or(last),
            last,
        })
    }

    pub fn quote(&self) -> Evidence {
        Evidence::quote(Source::Event, self.about.clone(), &self.message)
    }
}

fn backends(route: &ObjectRef, spec: &Value) -> Vec<(ObjectRef, Option<String>)> {
    fn items(list: &Value) -> impl Iterator<Item = &Value> {
        list.as_array().into_iter().flatten()
    }
    let paths = items(&spec["rules"]).flat_map(|rule| items(&rule["http"]["paths"]));
    let of_ingress =
        paths.map(|path| &path["backend"]).chain([&spec["defaultBackend"]]).map(|one| &one["service"]);
    let of_gateway = items(&spec["rules"]).flat_map(|rule| items(&rule["backendRefs"]));
    let of_gateway = of_gateway
        .filter(|one| one["kind"].as_str().is_none_or(|kind| kind == "Service") && one["weight"] != 0);
    // The AWS Load Balancer Controller reads such a backend from an annotation.
    let backends = of_ingress.chain(of_gateway).filter(|one| one["port"]["name"] != "use-annotation");
    let read = |backend: &Value| {
        let namespace = backend["namespace"].as_str().unwrap_or(&route.namespace);
        let number = backend["port"].as_u64().or(backend["port"]["number"].as_u64());
        let port = number.map(|number| number.to_string()).or_else(|| read(&backend["port"]["name"]));
        Some((ObjectRef::new("Service", namespace, backend["name"].as_str()?), port))
    };
    backends.filter_map(read).collect()
}

fn read<T: DeserializeOwned>(value: &Value) -> Option<T> {
    T::deserialize(value).ok()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}
