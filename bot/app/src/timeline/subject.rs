//! What a timeline is about: an object, a namespace or a cluster.

use crate::address;
use cluster::by_word;
use ledger::IncidentFilter;
use model::event::{NamedObject, Workload};
use model::incident::Group;
use model::{Kind, Target, WORKLOADS_AND_JOBS};

/// The subject of a timeline: an object, a namespace or a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct TimelineSubject {
    pub cluster: String,
    /// The namespace. `None` for nodes and for a whole cluster.
    pub namespace: Option<String>,
    /// `None` for a whole namespace or cluster.
    pub object: Option<TimelineObject>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TimelineObject {
    pub kind: String,
    pub name: String,
}

impl TimelineSubject {
    /// Returns the subject for a target. The target `Namespace` means all objects in it.
    pub fn of(target: &Target) -> TimelineSubject {
        let Target { cluster, namespace, kind, name, .. } = target.clone();
        match kind.as_str() {
            "Namespace" => TimelineSubject { cluster, namespace: Some(name), object: None },
            _ => TimelineSubject { cluster, namespace, object: Some(TimelineObject { kind, name }) },
        }
    }

    /// Returns the subject of an incident, or `None` if it is about no single object of Kubernetes.
    pub fn of_incident(group: &Group) -> Option<TimelineSubject> {
        let (namespace, object) = match group {
            Group::Workload { namespace, workload, .. } => (
                namespace.clone(),
                TimelineObject { kind: workload.kind.clone(), name: workload.name.clone() },
            ),
            Group::Node { node, .. } => (None, TimelineObject { kind: "Node".into(), name: node.clone() }),
            Group::Object { namespace, object: NamedObject { kind, name }, .. } if is_own_group(kind) => {
                (namespace.clone(), TimelineObject { kind: kind.clone(), name: name.clone() })
            }
            Group::Object { .. } | Group::Name { .. } => return None,
        };
        Some(TimelineSubject { cluster: group.cluster()?.into(), namespace, object: Some(object) })
    }

    /// Returns a filter that selects the newest incidents of the subject.
    pub fn incident_filter(&self, limit: u32) -> IncidentFilter {
        let (cluster, namespace) = (Some(self.cluster.clone()), self.namespace.clone());
        let group = match self.object.clone() {
            None => return IncidentFilter { cluster, namespace, limit, ..IncidentFilter::default() },
            Some(TimelineObject { kind, name: node }) if kind == "Node" => Group::Node { cluster, node },
            Some(TimelineObject { kind, name }) if is_own_group(&kind) => {
                Group::Object { cluster, namespace, object: NamedObject { kind, name } }
            }
            Some(TimelineObject { kind, name }) => {
                Group::Workload { cluster, namespace, workload: Workload { kind, name } }
            }
        };
        IncidentFilter { group: Some(group), limit, ..IncidentFilter::default() }
    }

    /// Returns the console page of the subject.
    pub fn page(&self) -> Option<String> {
        let TimelineObject { kind, name } = self.object.as_ref()?;
        address::object(&self.cluster, self.namespace.as_deref(), kind, name)
    }

    pub(super) fn is_object(&self, kind: &str, name: &str) -> bool {
        self.object.as_ref().is_some_and(|object| object.kind == kind && object.name == name)
    }

    pub(crate) fn target(&self, kind: &str, name: &str) -> Target {
        let namespace = self.namespace.clone().filter(|_| kind != "Node");
        Target { cluster: self.cluster.clone(), namespace, kind: kind.into(), name: name.into(), uid: None }
    }
}

/// Whether objects of this kind are no workloads, but have incidents of their own.
fn is_own_group(kind: &str) -> bool {
    by_word(kind).is_some() && !WORKLOADS_AND_JOBS.contains(kind) && kind != Kind::Pod
}
