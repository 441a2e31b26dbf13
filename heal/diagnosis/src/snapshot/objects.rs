//! Reads Kubernetes objects into types. An object that does not parse keeps only its name.

use crate::scene::PodExt;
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
use std::sync::Arc;

const CONTROLLERS: Kinds =
    kinds![Deployment, StatefulSet, DaemonSet, Job, CronJob, Rollout, ReplicaSet, ControllerRevision];

type ByName<T> = BTreeMap<ObjectRef, T>;

/// Objects that are parsed once, for any number of snapshots.
#[derive(Clone, Debug, Default)]
pub struct Parsed(pub(super) Objects);

impl Parsed {
    /// See [`crate::Snapshot::add_as`].
    pub fn add_as(&mut self, kind: &str, object: &Value) {
        self.0.add(kind, object);
    }

    pub fn has_pending_pod(&self) -> bool {
        self.0.pods.values().any(|pod| pod.phase() == "Pending")
    }

    pub fn has_pod_without_node(&self) -> bool {
        self.0.pods.values().any(|pod| pod.phase() == "Pending" && pod.node().is_none())
    }

    pub fn has_unbound_claim(&self) -> bool {
        let mut states = self.0.claims.values().filter_map(|claim| claim.status.as_ref());
        states.any(|status| status.phase.as_deref() == Some("Pending"))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    /// Of all objects but events.
    pub names: BTreeSet<ObjectRef>,
    pub controllers: ByName<Arc<Controller>>,
    pub pods: ByName<Pod>,
    /// By the object that they are about.
    events: Arc<ByName<ByName<Event>>>,
    included_events: Vec<Arc<ByName<ByName<Event>>>>,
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
                put(&mut self.controllers, &id, Controller::read(kind, object).map(Arc::new))
            }
            Some(Kind::Pod) => put(&mut self.pods, &id, read(object)),
            Some(Kind::Event) => {
                if let Some(event) = Event::read(object) {
                    Arc::make_mut(&mut self.events).entry(event.about.clone()).or_default().insert(id, event);
                }
                return;
            }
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

    /// Adds the events of `other`, and those of its objects that are new.
    pub fn include(&mut self, other: &Objects) {
        fn merge<T: Clone>(own: &mut ByName<T>, other: &ByName<T>, known: &BTreeSet<ObjectRef>) {
            let new = other.iter().filter(|(id, _)| !known.contains(*id));
            own.extend(new.map(|(id, object)| (id.clone(), object.clone())));
        }
        let known = &self.names;
        merge(&mut self.controllers, &other.controllers, known);
        merge(&mut self.pods, &other.pods, known);
        merge(&mut self.autoscalers, &other.autoscalers, known);
        merge(&mut self.services, &other.services, known);
        merge(&mut self.slices, &other.slices, known);
        merge(&mut self.routes, &other.routes, known);
        merge(&mut self.policies, &other.policies, known);
        merge(&mut self.config_maps, &other.config_maps, known);
        merge(&mut self.quotas, &other.quotas, known);
        merge(&mut self.claims, &other.claims, known);
        merge(&mut self.volumes, &other.volumes, known);
        merge(&mut self.classes, &other.classes, known);
        merge(&mut self.nodes, &other.nodes, known);
        self.names.extend(other.names.iter().cloned());
        self.included_events.extend((!other.events.is_empty()).then(|| other.events.clone()));
    }

    pub fn events_about(&self, about: &ObjectRef) -> Vec<&Event> {
        let all = self.included_events.iter().chain([&self.events]);
        all.filter_map(|events| events.get(about)).flat_map(BTreeMap::values).collect()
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
