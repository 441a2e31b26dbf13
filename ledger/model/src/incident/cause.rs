//! The likely cause of an incident.

use super::group::Group;
use crate::IncidentId;
use crate::event::{Fingerprint, NamedObject, Workload};
use diagnosis::{Change, ChangeKind, Fault, Finding, Fix, ObjectRef};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What Petrel has concluded about an incident. It looks again while the incident is open.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnosis {
    /// When Petrel last looked for the cause.
    pub at: Timestamp,
    /// The alert that led the incident at that time.
    pub alert: Option<Fingerprint>,
    /// `None` if nothing that Petrel can see explains the problem.
    pub cause: Option<Cause>,
    /// The open incident of the cause. Its card and its page also stand for this incident.
    pub parent: Option<IncidentId>,
    /// Every parent so far. A page can still have the key of an earlier one.
    pub parents: BTreeSet<IncidentId>,
    /// The last cause that Petrel saw, and when. It remains after a repair.
    pub last_found: Option<(Timestamp, Cause)>,
    /// Whether the object has changed since, so that Petrel must look again before a rule starts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_outdated: bool,
    /// Whether the cluster did not answer the last look in time.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unread: bool,
}

/// The finding that explains an incident. It has names and numbers, and no free text from a cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cause {
    /// It has no evidence, which is private, or changes with each look.
    pub finding: Finding,
    /// The workload or the node of the incident.
    pub subject: ObjectRef,
    /// The zone of the node at fault, if most of its nodes are down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// The kinds whose last change a rule may undo. A quota is somebody's decision, and stays.
const RESTORED: [&str; 3] = ["Service", "Ingress", "NetworkPolicy"];

impl Cause {
    /// All results of [`Cause::word`], apart from the empty one.
    pub const WORDS: [&str; 13] = [
        "release",
        "configuration",
        "change",
        "scaled-down",
        "node",
        "memory-limit",
        "cpu-limit",
        "replica-limit",
        "quota",
        "no-room",
        "missing",
        "load",
        "service",
    ];

    /// Returns `None` if the finding only repeats the problem of `subject`, such as its crashes.
    pub fn of(finding: Finding, subject: &ObjectRef) -> Option<Cause> {
        let finding = Finding { evidence: Vec::new(), affected: Vec::new(), ..finding };
        let cause = Cause { finding, subject: subject.clone(), zone: None };
        (!cause.finding.fault.is_symptom() || !cause.word().is_empty()).then_some(cause)
    }

    /// Returns the name by which rules refer to this kind of cause. It is empty for a fault that
    /// only a person can repair.
    pub fn word(&self) -> &'static str {
        let Finding { fault, fix, .. } = &self.finding;
        let change = self.finding.change.as_ref().map(|change| (&change.kind, change.object.kind.as_str()));
        match (fault, change) {
            (Fault::Node { .. }, _) => "node",
            _ if self.restorable().is_some() => match fix {
                Some(Fix::Scale { .. }) => "scaled-down",
                _ => "change",
            },
            _ if self.callee().is_some() => "service",
            (_, Some((ChangeKind::Release { .. }, _))) if fix.is_some() => "release",
            (_, Some((ChangeKind::Edit, "ConfigMap"))) if fix.is_some() => "configuration",
            (Fault::MemoryLimit { limit: Some(_), .. }, _) => "memory-limit",
            (Fault::CpuLimit { .. }, _) => "cpu-limit",
            (Fault::ReplicaLimit { .. }, _) => "replica-limit",
            (Fault::Quota { .. }, _) => "quota",
            (Fault::NoRoom { .. } | Fault::TooBig { .. }, _) => "no-room",
            (Fault::Missing { .. }, _) => "missing",
            (Fault::Load { .. }, _) => "load",
            _ => "",
        }
    }

    /// Returns the workload with the fault, if the incident's workload only calls it.
    pub fn callee(&self) -> Option<&ObjectRef> {
        // The pods of a Job's incident can count as those of its CronJob.
        self.finding.workload.as_ref().filter(|one| **one != self.subject && !one.kind.ends_with("Job"))
    }

    /// Returns the object whose previous version or replicas remove the fault. An alert gets no fix
    /// outside of its namespace.
    pub fn restorable(&self) -> Option<&ObjectRef> {
        let object = match self.finding.fix.as_ref()? {
            Fix::Revert { object } if RESTORED.contains(&object.kind.as_str()) => object,
            Fix::Scale { workload, .. } => workload,
            _ => return None,
        };
        (object.namespace == self.subject.namespace).then_some(object)
    }

    /// Returns the change that is the cause, if that is a release or an edit of a ConfigMap.
    pub fn own_change(&self) -> Option<&Change> {
        self.finding.change.as_ref().filter(|_| matches!(self.word(), "release" | "configuration"))
    }

    /// Returns the ConfigMap whose change is the cause.
    pub fn config_map(&self) -> Option<&ObjectRef> {
        self.finding.change.as_ref().filter(|_| self.word() == "configuration").map(|change| &change.object)
    }

    pub fn container(&self) -> Option<&str> {
        match &self.finding.fault {
            Fault::MemoryLimit { container, .. } | Fault::CpuLimit { container, .. } => Some(container),
            _ => None,
        }
    }

    /// Returns the replicas from before somebody has scaled the workload down.
    pub fn replicas(&self) -> Option<u32> {
        if let Some(Fix::Scale { replicas, .. }) = self.finding.fix { Some(replicas) } else { None }
    }

    /// Returns the zone, the node or the workload that has the problem, if that is not the one of `own`.
    pub fn elsewhere(&self, own: &Group) -> Option<Group> {
        let cluster = own.cluster().map(String::from);
        let group = match (&self.finding.fault, &self.zone) {
            (_, Some(zone)) => Group::Name { cluster, namespace: None, name: format!("zone {zone}") },
            (Fault::Node { .. }, None) => Group::Node { cluster, node: self.finding.object.name.clone() },
            _ => {
                let ObjectRef { kind, namespace, name } = self.callee()?.clone();
                Group::Workload { cluster, namespace: Some(namespace), workload: Workload { kind, name } }
            }
        };
        (group != *own).then_some(group)
    }

    /// Returns what other incidents can have as their cause too: a zone, a node, a callee, or an
    /// object that several workloads use.
    pub fn source(&self, own: &Group) -> Option<Group> {
        self.elsewhere(own).or_else(|| {
            let object = match self.word() {
                "configuration" => self.config_map()?,
                "change" => self.restorable()?,
                "missing" | "quota" => &self.finding.object,
                _ => return None,
            };
            Some(Group::Object {
                cluster: own.cluster().map(String::from),
                namespace: own.namespace().map(String::from),
                object: NamedObject::new(&object.kind, object.name.as_str()),
            })
        })
    }
}
