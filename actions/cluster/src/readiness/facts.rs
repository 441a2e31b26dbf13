//! What one check has read about one object. This is the only part of readiness that does I/O.

use super::{Readiness, Unready};
use crate::objects::{as_workload, canonical};
use crate::views::{Node, Pod, Replicas, View, Workload};
use crate::{Cluster, ClusterError, PartialList};
use jiff::Timestamp;
use model::ObjectRef;
use serde_json::Value;
use std::collections::BTreeSet;

/// `None` until the fact is read.
type Fact<T> = Option<Result<T, Unready>>;

pub struct Facts {
    pub reference: ObjectRef,
    /// Contains `None` if the object does not exist.
    pub(super) object: Fact<Option<Value>>,
    pub(super) workload: Fact<Workload>,
    pub(super) pods: Fact<Vec<Pod>>,
    pub(super) job_pods: Fact<Vec<Pod>>,
    pub(super) nodes: Fact<Vec<Node>>,
    pub(super) revisions: Fact<Vec<TemplateRevision>>,
    pub(super) is_metrics_api_down: Option<bool>,
}

/// A ReplicaSet of a Deployment, or a ControllerRevision of a DaemonSet.
pub(super) struct TemplateRevision {
    pub uid: String,
    /// Only for a ControllerRevision: its number, and the label of its pods.
    pub number: i64,
    pub hash: Option<String>,
    /// Only for a ReplicaSet: its replicas, and whether its Deployment has the same template.
    pub replicas: u32,
    pub is_current: bool,
}

/// Why a pure function has no result.
#[derive(Debug, PartialEq, Eq)]
pub enum Lack {
    Unread(NeededFact),
    Unreadable(Unready),
}

#[derive(Debug, PartialEq, Eq)]
pub enum NeededFact {
    Object,
    Pods,
    /// The pods of a controller that Petrel may not be able to read.
    ControlledPods,
    JobPods,
    Nodes(BTreeSet<String>),
    Revisions,
    MetricsApi,
}

/// Returns `None` for a fact that cannot be read, if a decision can do without it.
pub(super) fn if_readable<T>(result: Result<T, Lack>) -> Result<Option<T>, Lack> {
    match result {
        Err(Lack::Unreadable(_)) => Ok(None),
        result => result.map(Some),
    }
}

fn known<T>(fact: &Fact<T>, needed: impl FnOnce() -> NeededFact) -> Result<&T, Lack> {
    let read = fact.as_ref().ok_or_else(|| Lack::Unread(needed()))?;
    read.as_ref().map_err(|why| Lack::Unreadable(why.clone()))
}

impl Facts {
    pub fn about(reference: ObjectRef) -> Facts {
        Facts {
            reference,
            object: None,
            workload: None,
            pods: None,
            job_pods: None,
            nodes: None,
            revisions: None,
            is_metrics_api_down: None,
        }
    }

    /// Calls a pure function, and reads what it needs until it has a result. Fails if the function
    /// cannot do without an unreadable fact.
    pub async fn decide<T>(
        &mut self,
        cluster: &Cluster,
        mut decide: impl FnMut(&Facts) -> Result<T, Lack>,
    ) -> Result<T, Unready> {
        loop {
            let needed = match decide(self) {
                Ok(result) => return Ok(result),
                Err(Lack::Unreadable(why)) => return Err(why),
                Err(Lack::Unread(needed)) => needed,
            };
            Box::pin(self.read(cluster, needed)).await;
        }
    }

    /// Like [`Facts::decide`]. An unreadable fact makes the readiness unknown.
    pub async fn readiness(
        &mut self,
        cluster: &Cluster,
        decide: impl FnMut(&Facts) -> Result<Readiness, Lack>,
    ) -> Readiness {
        self.decide(cluster, decide).await.unwrap_or_else(Readiness::Unknown)
    }

    /// Returns the object, or `None` if it does not exist.
    pub fn object(&self) -> Result<Option<&Value>, Lack> {
        known(&self.object, || NeededFact::Object).map(Option::as_ref)
    }

    /// Returns the object if it was read and exists.
    pub fn existing(&self) -> Option<&Value> {
        self.object().ok().flatten()
    }

    pub fn workload(&self) -> Result<&Workload, Lack> {
        known(&self.workload, || NeededFact::Object)
    }

    /// Returns true if a check has found that no autoscaler can read the usage of pods.
    pub fn lacks_metrics_api(&self) -> bool {
        self.is_metrics_api_down == Some(true)
    }

    /// Returns the pods of the workload that have not ended.
    pub(super) fn pods(&self) -> Result<&[Pod], Lack> {
        self.workload()?;
        known(&self.pods, || NeededFact::Pods).map(Vec::as_slice)
    }

    /// Returns the pods of a Job, also those that have ended.
    pub(super) fn job_pods(&self) -> Result<&[Pod], Lack> {
        self.workload()?;
        known(&self.job_pods, || NeededFact::JobPods).map(Vec::as_slice)
    }

    pub(super) fn controlled_pods(&self) -> Result<&[Pod], Lack> {
        known(&self.pods, || NeededFact::ControlledPods).map(Vec::as_slice)
    }

    /// Returns the nodes with these names, if they exist. All calls must pass the same names.
    pub(super) fn nodes<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<&[Node], Lack> {
        known(&self.nodes, || NeededFact::Nodes(names.map(String::from).collect())).map(Vec::as_slice)
    }

    pub(super) fn revisions(&self) -> Result<&[TemplateRevision], Lack> {
        self.workload()?;
        known(&self.revisions, || NeededFact::Revisions).map(Vec::as_slice)
    }

    pub(super) fn is_metrics_api_down(&self) -> Result<bool, Lack> {
        self.is_metrics_api_down.ok_or(Lack::Unread(NeededFact::MetricsApi))
    }

    /// Returns the nodes of the workload's pods that are down.
    pub fn down_nodes(&self, changed_at: Option<Timestamp>) -> Result<DownNodes, Lack> {
        let suspects = self.pods()?.iter().filter(|pod| !pod.is_ready()).filter_map(Pod::node);
        let mut down = DownNodes::default();
        for node in self.nodes(suspects)?.iter().filter(|node| !node.is_ready()) {
            let names = match (node.readiness_changed_at(), changed_at) {
                (Some(down_at), Some(changed_at)) if down_at > changed_at => &mut down.after_change,
                _ => &mut down.before_change,
            };
            names.insert(node.name().to_string());
        }
        Ok(down)
    }

    pub(super) fn set_object(&mut self, object: Result<Option<Value>, Unready>) {
        self.workload = Some(match &object {
            Ok(Some(object)) => Ok(as_workload(&self.reference, object)),
            Ok(None) => Err(Unready::Deleted(self.reference.clone().into())),
            Err(why) => Err(why.clone()),
        });
        self.object = Some(object);
    }

    async fn read(&mut self, cluster: &Cluster, needed: NeededFact) {
        fn listed<T>(list: &'static str, result: crate::Result<T>) -> Fact<T> {
            Some(result.map_err(|error| Unready::unreadable(Some(list), &error)))
        }
        match (needed, &self.workload) {
            (NeededFact::Pods, Some(Ok(workload))) => {
                self.pods = listed("pods", workload.pods(cluster).await.and_then(PartialList::complete));
            }
            (NeededFact::JobPods, Some(Ok(job))) => {
                self.job_pods =
                    listed("pods", job.pods_with_logs(cluster).await.and_then(PartialList::complete));
            }
            (NeededFact::Revisions, Some(Ok(workload))) => {
                let template = self.existing().map(|object| canonical(&object["spec"]["template"]));
                self.revisions = listed("replica sets", revisions(cluster, workload, template).await);
            }
            (NeededFact::Object | NeededFact::Pods | NeededFact::JobPods | NeededFact::Revisions, _) => {
                let object = match cluster.get_with_template(&self.reference).await {
                    Err(ClusterError::NotFound { .. }) => Ok(None),
                    read => read.map(Some).map_err(|error| Unready::unreadable(None, &error)),
                };
                self.set_object(object);
            }
            (NeededFact::ControlledPods, _) => {
                self.pods = listed("pods", Pod::controlled_by(cluster, &self.reference).await);
            }
            (NeededFact::Nodes(names), _) => self.nodes = listed("nodes", Node::named(cluster, names).await),
            (NeededFact::MetricsApi, _) => {
                let usage = cluster.list("metrics.k8s.io/v1beta1", "NodeMetrics", None, None, None, 1).await;
                self.is_metrics_api_down =
                    Some(matches!(usage, Err(ClusterError::Other { status: Some(503), .. })));
            }
        }
    }
}

async fn revisions(
    cluster: &Cluster,
    workload: &Workload,
    template: Option<Value>,
) -> crate::Result<Vec<TemplateRevision>> {
    let kind = if workload.kind.has_replica_sets() {
        model::Kind::ReplicaSet
    } else {
        model::Kind::ControllerRevision
    }
    .name();
    let labels = workload.selector.as_ref().map(ToString::to_string);
    let read = |object: Value| TemplateRevision::read(&object, workload, template.as_ref()?);
    let all =
        cluster.list_parts("apps/v1", kind, workload.namespace(), labels.as_deref(), None, read).await?;
    Ok(all.into_iter().flatten().collect())
}

impl TemplateRevision {
    /// Returns `None` for the revision of another workload. `template` is the workload's.
    pub fn read(object: &Value, workload: &Workload, template: &Value) -> Option<TemplateRevision> {
        let (metadata, uid) = (&object["metadata"], workload.uid()?);
        text::json::items(&metadata["ownerReferences"]).find(|owner| owner["uid"] == uid)?;
        Some(TemplateRevision {
            uid: metadata["uid"].as_str().unwrap_or_default().into(),
            number: object["revision"].as_i64().unwrap_or(0),
            hash: metadata["labels"]["controller-revision-hash"].as_str().map(String::from),
            replicas: Replicas::of(object).or_default(),
            is_current: canonical(&object["spec"]["template"]) == *template,
        })
    }
}

/// The names of nodes that are not ready.
#[derive(Default)]
pub struct DownNodes {
    /// Verification skips these nodes.
    pub before_change: BTreeSet<String>,
    /// The new pods may be the reason why these nodes went down.
    pub after_change: BTreeSet<String>,
}

impl DownNodes {
    /// A rollout waits for the nodes that went down after the change. It does not fail, because a
    /// restart of a network plugin can make a node unready for a moment.
    pub(super) fn reason_to_wait(&self) -> Option<Unready> {
        let first = self.after_change.first()?.clone();
        Some(Unready::NodesDown { first, count: self.after_change.len() })
    }

    pub(super) fn skips(&self, pod: &Pod) -> bool {
        pod.node().is_some_and(|node| self.before_change.contains(node))
    }
}
