//! Everything that a diagnosis may look at.

mod objects;
mod signals;

pub use objects::Parsed;
pub(crate) use objects::{Controller, Event, Objects};
pub(crate) use signals::quantile;
pub use signals::{Series, Signals};

use crate::{Change, ObjectRef};
use jiff::Timestamp;
use kind::Kind;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The `apiVersion` and `kind` of all objects that a diagnosis uses. It works with any part of them.
pub const KINDS: [(&str, &str); 23] = [
    typed(Kind::Pod),
    typed(Kind::Event),
    typed(Kind::Deployment),
    typed(Kind::ReplicaSet),
    typed(Kind::StatefulSet),
    typed(Kind::DaemonSet),
    typed(Kind::ControllerRevision),
    typed(Kind::Job),
    typed(Kind::CronJob),
    typed(Kind::Rollout),
    typed(Kind::HorizontalPodAutoscaler),
    typed(Kind::Service),
    typed(Kind::EndpointSlice),
    typed(Kind::Ingress),
    ("gateway.networking.k8s.io/v1", "HTTPRoute"),
    typed(Kind::NetworkPolicy),
    typed(Kind::ConfigMap),
    typed(Kind::ServiceAccount),
    typed(Kind::ResourceQuota),
    typed(Kind::PersistentVolumeClaim),
    typed(Kind::PersistentVolume),
    typed(Kind::StorageClass),
    typed(Kind::Node),
];

const fn typed(kind: Kind) -> (&'static str, &'static str) {
    (kind.api_version(), kind.name())
}

/// What the question is about. A snapshot can hold more, such as callees in other namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    Namespace(String),
    /// Also a single pod, a node, or a Service with the workloads behind it.
    Workload(ObjectRef),
}

/// An object that is not in the snapshot is unknown. It counts as absent only after
/// [`Snapshot::mark_listed`] or [`Snapshot::mark_absent`], or if Kubernetes says so.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub scope: Scope,
    pub now: Timestamp,
    pub logs: Vec<Log>,
    /// By workload or node.
    pub signals: BTreeMap<ObjectRef, Signals>,
    /// Caller and callee, as a mesh or traces have seen them. Addresses in the configuration add more.
    pub calls: BTreeSet<(ObjectRef, ObjectRef)>,
    /// Edits, scalings and deletions. Releases are read from the revisions.
    pub changes: Vec<Change>,
    /// The last selectors of the Services whose deletion is in `changes`.
    pub deleted_services: BTreeMap<ObjectRef, BTreeMap<String, String>>,
    pub alerts: Vec<Alert>,
    /// Workloads, and the nodes from which their pods have lately gone.
    pub left_nodes: BTreeSet<(ObjectRef, String)>,
    pub(crate) objects: Objects,
    listed: BTreeSet<(String, String)>,
    absent: BTreeSet<ObjectRef>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogSource {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    /// The run before the last restart.
    pub previous: bool,
}

/// The last lines of a container. Lines should begin with the timestamp of `kubectl logs --timestamps`.
#[derive(Clone, Debug)]
pub struct Log {
    pub source: LogSource,
    pub text: String,
}

#[derive(Clone, Debug)]
pub struct Alert {
    pub workload: ObjectRef,
    pub began: Timestamp,
    pub sign: AlertSign,
    /// The node of the pod that the alert names.
    pub node: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertSign {
    /// The workload does not do its job: errors, latency, crashes.
    Harm,
    CpuThrottled,
    ReplicaLimit,
    Evicted,
    /// Something that no change explains, such as a certificate that expires soon.
    Other,
}

impl Snapshot {
    pub fn new(scope: Scope, now: Timestamp) -> Self {
        Self {
            scope,
            now,
            logs: Vec::new(),
            signals: BTreeMap::new(),
            calls: BTreeSet::new(),
            changes: Vec::new(),
            deleted_services: BTreeMap::new(),
            alerts: Vec::new(),
            left_nodes: BTreeSet::new(),
            objects: Objects::default(),
            listed: BTreeSet::new(),
            absent: BTreeSet::new(),
        }
    }

    /// Adds an object, or the items of a `List`, `PodList` and so on. A later version replaces an
    /// earlier one. Of Secrets and of other kinds than [`KINDS`], only the name is kept.
    pub fn add(&mut self, object: &Value) {
        let kind = object["kind"].as_str().unwrap_or("");
        match kind.strip_suffix("List").zip(object["items"].as_array()) {
            Some((kind, items)) => {
                items.iter().for_each(|item| self.add_as(item["kind"].as_str().unwrap_or(kind), item));
            }
            None => self.add_as(kind, object),
        }
    }

    /// Adds an object that may lack its `kind`, as the items of the API server's lists do.
    pub fn add_as(&mut self, kind: &str, object: &Value) {
        self.objects.add(kind, object);
    }

    /// Adds parsed objects. Keeps the version of each object that the snapshot has already.
    pub fn include(&mut self, parsed: &Parsed) {
        self.objects.include(&parsed.0);
    }

    /// Says that the snapshot has all objects of a kind in a namespace, which is empty for nodes,
    /// volumes and storage classes.
    pub fn mark_listed(&mut self, kind: &str, namespace: &str) {
        self.listed.insert((kind.into(), namespace.into()));
    }

    /// Calls [`Snapshot::mark_listed`] for each kind and namespace that has an object, as is right
    /// for a file with whole lists.
    pub fn mark_present_kinds_listed(&mut self) {
        self.listed.extend(self.objects.names.iter().map(|id| (id.kind.clone(), id.namespace.clone())));
    }

    /// Says that the API server has answered "not found" for this object.
    pub fn mark_absent(&mut self, object: ObjectRef) {
        self.absent.insert(object);
    }

    pub fn contains(&self, object: &ObjectRef) -> bool {
        self.objects.names.contains(object)
    }

    pub(crate) fn is_listed(&self, kind: &str, namespace: &str) -> bool {
        self.listed.contains(&(kind.into(), namespace.into()))
    }

    pub(crate) fn is_absent(&self, object: &ObjectRef) -> bool {
        !self.contains(object)
            && (self.is_listed(&object.kind, &object.namespace) || self.absent.contains(object))
    }

    /// Returns the name of an object that differs from `object` by a typing error or a suffix.
    pub(crate) fn similar(&self, object: &ObjectRef) -> Option<String> {
        let others =
            self.objects.names.iter().filter(|id| id.kind == object.kind && id.namespace == object.namespace);
        let distances = others.map(|id| (strsim::osa_distance(&id.name, &object.name), &id.name));
        let allowed = 1..=(object.name.len() / 4).min(2);
        let has_suffix =
            |name: &str| object.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('-'));
        distances
            .filter(|(distance, name)| allowed.contains(distance) || has_suffix(name))
            .min()
            .map(|(_, name)| name.clone())
    }
}
