//! The Kubernetes object that an event is about.

use crate::Kind;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The object that an event is about. Any field may be missing: an alert about a pod names no
/// workload, an alert about a node no namespace. The crate `heal` asks the cluster for the workload
/// behind a pod, an autoscaler, a disruption budget or a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Subject {
    /// The name of the cluster in Petrel's configuration.
    pub cluster: Option<String>,
    pub namespace: Option<String>,
    pub workload: Option<Workload>,
    pub pod: Option<String>,
    pub node: Option<String>,
    /// What the event is about, if that is neither a known workload nor a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<NamedObject>,
    /// A label such as `cluster="logs-es"` that names no cluster of the configuration. The event
    /// may then be about another cluster than `cluster`, so its fixes need approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown_cluster: Option<String>,
}

/// An object that is no workload, such as a volume claim.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedObject {
    /// A kind of Kubernetes, or the label that names the object, such as `instance`.
    pub kind: String,
    pub name: String,
}

impl NamedObject {
    pub fn new(kind: &str, name: impl Into<String>) -> NamedObject {
        NamedObject { kind: kind.into(), name: name.into() }
    }
}

/// A Deployment, StatefulSet, DaemonSet, Job or CronJob.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    pub kind: String,
    pub name: String,
}

impl Workload {
    /// Returns the CronJob that has created this Job. The name of such a Job ends with its scheduled
    /// time, in minutes since 1970. The range covers 2010 to 2045, and no date such as `20270131`.
    pub fn cron_job(&self) -> Option<Workload> {
        let (name, minute) = self.name.rsplit_once('-').filter(|_| self.kind == Kind::Job)?;
        let is_scheduled = (21_000_000..40_000_000).contains(&minute.parse::<u32>().ok()?);
        is_scheduled.then(|| Workload { kind: Kind::CronJob.into(), name: name.into() })
    }
}

impl Subject {
    pub fn owned_by(self, workload: Workload) -> Subject {
        Subject { workload: Some(workload), object: None, ..self }
    }

    /// Whether this subject lacks the workload or the node that `earlier` has, as after a failed
    /// call of the cluster.
    pub fn knows_less_than(&self, earlier: &Subject) -> bool {
        earlier.workload.is_some() && self.workload.is_none()
            || earlier.object.is_none() && self.object.is_some()
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.cluster.as_deref().unwrap_or("?"))?;
        if let Some(namespace) = &self.namespace {
            write!(f, " {namespace}")?;
        }
        if let Some(Workload { kind, name }) = &self.workload {
            write!(f, " {kind} {name}")?;
        }
        if let Some(Workload { kind, name }) = self.workload.as_ref().and_then(Workload::cron_job) {
            write!(f, " of {kind} {name}")?;
        }
        if let Some(NamedObject { kind, name }) = self.object.as_ref().filter(|one| one.kind != Kind::Pod) {
            write!(f, " {kind} {name}")?;
        }
        if let Some(pod) = &self.pod {
            write!(f, " pod {pod}")?;
        }
        if let Some(node) = &self.node {
            write!(f, " node {node}")?;
        }
        Ok(())
    }
}
