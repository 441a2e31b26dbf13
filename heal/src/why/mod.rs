//! Gathers the snapshot that [`diagnosis::diagnose`] needs, for incidents, `why` and `petrel why`.
//!
//! | module | |
//! |---|---|
//! | `gather` | decides what to read, in a few concurrent rounds |
//! | `source` | reads objects and logs, within a time limit |
//! | `stored` | answers from the inventory what it can, and knows the recent changes |
//! | `shared` | lets the looks of a storm use each other's reads |
//! | `list` | serves many workloads of a namespace with one call |
//! | `batch` | parses the answer to a read once |
//! | `examined` | keeps what follows from a snapshot until that changes |
//! | `edits` | tells an edit from a new label or annotation |
//! | `signals` | reads requests and throttling from Prometheus |
//! | `report` | the findings, and what Petrel could not read |
//! | `rollback` | asks the action `rollback` where it would go |

mod batch;
pub(crate) mod edits;
mod examined;
mod gather;
mod list;
mod report;
mod rollback;
mod shared;
pub(crate) mod signals;
mod source;
mod stored;

pub use examined::Examined;
pub use gather::Gathering;
pub use report::{Obstacle, Report, Unread};
pub use rollback::choose_rollbacks;
pub use shared::{SharedReads, Sharing};
pub use source::hide_secrets;
pub(crate) use source::split_time;

use cluster::views::{Pod, View};
use cluster::{Cluster, ClusterError};
use diagnosis::{Alert, ObjectRef, Scope};
use jiff::Timestamp;
use ledger::Ledger;
use model::Kind;
use std::time::Duration;

pub struct Question<'a> {
    pub cluster: &'a Cluster,
    /// The inventory knows the recent changes, and saves most calls while it is current.
    pub ledger: Option<&'a Ledger>,
    /// `None` for people, whose accounts can have other rights than Petrel's.
    pub sharing: Option<Sharing>,
    pub scope: Scope,
    pub alert: Option<Alert>,
    pub now: Timestamp,
    pub limits: Limits,
    /// What the asker may read in a namespace (G13).
    pub rights: &'a (dyn Fn(&str) -> ReadRight + Sync),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReadRight {
    Nothing,
    /// With their events.
    Objects,
    Logs,
}

#[derive(Clone, Copy)]
pub struct Limits {
    /// The time for the scope itself, and again for its callees and for their signals.
    pub time: Duration,
    pub logs: usize,
    /// The number of workloads whose signals Petrel reads.
    pub measured: usize,
}

impl Limits {
    /// Rules wait for the answer, and a storm has thousands of incidents.
    pub const INCIDENT: Limits = Limits { time: Duration::from_secs(3), logs: 1, measured: 16 };
    pub const PERSON: Limits = Limits { time: Duration::from_secs(8), logs: 30, measured: 40 };
}

/// Reads and diagnoses. Fails if Petrel cannot read the scope itself.
pub async fn ask(question: Question<'_>) -> Result<Report, ClusterError> {
    let cluster = question.cluster;
    let mut gathering = Box::pin(Gathering::read(question)).await?;
    if gathering.needs_signals() {
        Box::pin(gathering.measure(cluster.prometheus().ok())).await;
    }
    Ok(gathering.conclude())
}

/// Returns the scope for an object that a person names. The error is a message for that person.
pub fn scope_of(kind: &str, namespace: &str, name: &str) -> Result<Scope, String> {
    match kind {
        "Namespace" => Ok(Scope::Namespace(name.into())),
        "Node" => Ok(Scope::Workload(ObjectRef::node(name))),
        _ if model::kinds![Pod, Service].contains(kind)
            || Kind::of_workload("", kind).is_some_and(|kind| kind != Kind::ReplicaSet) =>
        {
            Ok(Scope::Workload(ObjectRef::new(kind, namespace, name)))
        }
        _ => Err(format!(
            "name a workload, a pod, a Service, a node or a namespace; `ns/{namespace}` also covers {kind} {name}"
        )),
    }
}

/// Returns the scope of a pod's workload, or that of the pod itself.
pub fn scope_of_pod(pod: &serde_json::Value) -> Scope {
    let pod = Pod::from(pod);
    let (kind, name) = cluster::owner::placement(&pod).workload.unwrap_or(("Pod".into(), pod.name().into()));
    Scope::Workload(ObjectRef::new(&kind, pod.namespace().unwrap_or_default(), &name))
}
