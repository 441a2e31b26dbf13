//! One view of everything that runs pods. Replica counts are read only here.

use super::core::{Container, PodSpec};
use super::{ArgoRollout, ROLLOUT_HASH_LABEL, number, typed};
use super::{Listing, ObjectMeta, OfKind, Pod, ReplicaOwner, StatusCondition, Strategy, Unreadable, View};
use crate::gitops::Owner;
use crate::objects::{MAX_PODS, NOT_ENDED, Requirement, Selector};
use crate::{Cluster, PartialList, Result};
use jiff::Timestamp;
use model::{Kind, ObjectRef};
use serde_json::Value;

/// The field `spec.replicas` of any object. Custom resources have it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    Unset,
    Count(u32),
    /// A runbook computes the number during its run.
    Computed,
}

impl Replicas {
    pub const POINTER: &str = "/spec/replicas";

    pub fn of(object: &Value) -> Replicas {
        // In an effect, a text stands for a value that the run computes.
        if object["spec"].is_string() {
            Replicas::Computed
        } else {
            Replicas::read(&object["spec"]["replicas"])
        }
    }

    pub(super) fn read(count: &Value) -> Replicas {
        match count {
            Value::Null => Replicas::Unset,
            value => number(value).map_or(Replicas::Computed, Replicas::Count),
        }
    }

    pub fn count(self) -> Option<u32> {
        if let Replicas::Count(count) = self { Some(count) } else { None }
    }

    /// Returns the number, or the default of the API server.
    pub fn or_default(self) -> u32 {
        self.count().unwrap_or(1)
    }

    /// Returns the merge patch that sets the replicas.
    pub fn patch(count: u32) -> Value {
        serde_json::json!({"spec": {"replicas": count}})
    }

    /// Gives an object or a patch the replicas of another object.
    pub fn copy(from: &Value, to: &mut Value) {
        to["spec"]["replicas"] = from["spec"]["replicas"].clone();
    }
}

/// A workload in a cluster or in a manifest. Of a CronJob, the fields describe its Jobs.
#[derive(Clone, Debug)]
pub struct Workload {
    pub kind: Kind,
    pub metadata: ObjectMeta,
    /// The replicas in the spec. `None` if a manifest leaves them to an autoscaler or to the
    /// default, and for kinds without replicas. See [`Workload::replicas`].
    pub declared_replicas: Option<u32>,
    /// `None` if the workload selects no pods.
    pub selector: Option<Selector>,
    /// The labels and annotations of new pods.
    pub pod_metadata: ObjectMeta,
    /// Empty for a Rollout with a `workloadRef`, unless [`Cluster::workload`] has read it.
    pub pod_spec: PodSpec,
    pub strategy: Strategy,
    /// True if rollouts are paused, or a Job or CronJob is suspended.
    pub is_paused: bool,
    pub min_ready_s: u32,
    pub progress_deadline_s: Option<u32>,
    /// True if a StatefulSet starts and stops one pod at a time.
    pub is_ordered: bool,
    /// The ordinal of a StatefulSet's first pod.
    pub first_ordinal: u32,
    /// How many pods of a Job must succeed.
    pub completions: Option<u32>,
    /// How many pods of a Job may run at once.
    pub parallelism: u32,
    pub status: WorkloadStatus,
    /// Argo CD, Flux or Helm, if one of them applies the manifest.
    pub manifest_owner: Option<Owner>,
    pub argo: ArgoRollout,
}

/// What the controller reports. All kinds use the words of a Deployment.
#[derive(Clone, Debug, Default)]
pub struct WorkloadStatus {
    pub observed_generation: Option<i64>,
    /// The pods that exist, of any revision.
    pub replicas: u32,
    pub updated: u32,
    pub ready: u32,
    pub available: u32,
    /// The nodes that should run a pod of a DaemonSet.
    pub eligible_nodes: u32,
    /// The nodes that run a pod of a DaemonSet, but should not.
    pub misscheduled: u32,
    /// The pods of a Job that have succeeded.
    pub succeeded: u32,
    pub failed: u32,
    /// The revisions from which and to which a StatefulSet updates its pods.
    pub current_revision: Option<String>,
    pub update_revision: Option<String>,
    /// When a Job of a CronJob last succeeded.
    pub last_success: Option<Timestamp>,
    pub conditions: Vec<StatusCondition>,
}

impl View for Workload {
    fn read(object: &Value) -> Result<Workload, Unreadable> {
        let field = |name: &str| object[name].as_str().unwrap_or_default();
        let kind = Kind::of_workload(field("apiVersion"), field("kind")).ok_or(Unreadable)?;
        Ok(Workload::of(kind, object))
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Workload {
    /// Reads an object that may lack its kind. A field with a formula counts as missing.
    pub fn of(kind: Kind, object: &Value) -> Workload {
        let own = &object["spec"];
        let spec = if kind == Kind::CronJob { &own["jobTemplate"]["spec"] } else { own };
        let argo = if kind == Kind::Rollout { ArgoRollout::read(object) } else { ArgoRollout::default() };
        // The holder of the template can also have the selector. `owns` tells the pods apart.
        let of_any_rollout = || Selector(vec![Requirement::Exists(ROLLOUT_HASH_LABEL.into())]);
        let selector = Selector::of(&spec["selector"]).filter(|selector| !selector.0.is_empty());
        Workload {
            kind,
            metadata: typed(&object["metadata"]),
            declared_replicas: Replicas::of(object).count().filter(|_| kind.has_replicas()),
            selector: selector.or_else(|| argo.template_holder.is_some().then(of_any_rollout)),
            pod_metadata: typed(&spec["template"]["metadata"]),
            pod_spec: typed(&spec["template"]["spec"]),
            strategy: Strategy::read(spec),
            is_paused: own["paused"] == true || own["suspend"] == true || spec["suspend"] == true,
            min_ready_s: number(&spec["minReadySeconds"]).unwrap_or(0),
            progress_deadline_s: number(&spec["progressDeadlineSeconds"]),
            is_ordered: spec["podManagementPolicy"] == "OrderedReady",
            first_ordinal: number(&spec["ordinals"]["start"]).unwrap_or(0),
            completions: number(&spec["completions"]),
            parallelism: number(&spec["parallelism"]).unwrap_or(1),
            status: WorkloadStatus::read(object),
            manifest_owner: Owner::of(object),
            argo,
        }
    }

    /// Like [`Workload::of`], but fails if a runbook computes the replicas only during its run.
    pub fn read_as(kind: Kind, object: &Value) -> Result<Workload, Unreadable> {
        (Replicas::of(object) != Replicas::Computed).then(|| Workload::of(kind, object)).ok_or(Unreadable)
    }

    /// Reads the object that `reference` names, whose JSON may lack its kind and its namespace.
    /// Returns `None` for other kinds, and for `null`.
    pub fn at(reference: &ObjectRef, object: &Value) -> Option<Workload> {
        let kind =
            Kind::of_workload(&reference.api_version, &reference.kind).filter(|_| !object.is_null())?;
        let mut workload = Workload::of(kind, object);
        workload.metadata.name = Some(reference.name.clone());
        workload.metadata.namespace.clone_from(&reference.namespace);
        Some(workload)
    }

    /// Returns the reference to the workload, with its uid.
    pub fn reference(&self) -> ObjectRef {
        super::reference(self, self.kind.api_version(), self.kind.name())
    }

    /// Returns how many pods should run: the replicas, the eligible nodes of a DaemonSet, or the
    /// pods that a Job starts at once.
    pub fn replicas(&self) -> u32 {
        match self.kind {
            Kind::DaemonSet => self.status.eligible_nodes,
            Kind::Job | Kind::CronJob if self.is_paused => 0,
            Kind::Job | Kind::CronJob => self.parallelism.min(self.completions.unwrap_or(u32::MAX)),
            _ => self.declared_replicas.unwrap_or(1),
        }
    }

    /// Returns the containers of the template, and then its init containers.
    pub fn containers(&self) -> impl Iterator<Item = &Container> {
        self.pod_spec.containers.iter().chain(self.pod_spec.init_containers.iter().flatten())
    }

    /// Returns the containers and sidecars that a new pod gets. Prefers those of the newest pod,
    /// because only pods show injected sidecars, the defaults of a LimitRange, and the values of a
    /// VerticalPodAutoscaler.
    pub fn admitted_containers<'a>(&'a self, pods: &'a [Pod]) -> Vec<&'a Container> {
        let of = |spec: &'a PodSpec| {
            let inits = spec.init_containers.iter().flatten();
            spec.containers.iter().chain(inits.filter(|one| one.restart_policy.as_deref() == Some("Always")))
        };
        let staying = pods.iter().filter(|pod| !pod.is_terminating());
        let Some(newest) = staying.max_by_key(|pod| pod.created_at()) else {
            return of(&self.pod_spec).collect();
        };
        if self.status.updated > 0 && self.is_observed() {
            return of(&newest.spec).collect();
        }
        // The pod has an older template, for example because the rollout is paused.
        let is_injected = |found: &&Container| of(&self.pod_spec).all(|own| own.name != found.name);
        of(&self.pod_spec).chain(of(&newest.spec).filter(is_injected)).collect()
    }

    /// Returns true if a new template replaces no pod by itself.
    pub fn holds_rollouts(&self) -> bool {
        self.is_paused || self.strategy == Strategy::OnDelete
    }

    /// Returns true if the status describes the present spec.
    pub fn is_observed(&self) -> bool {
        self.status.observed_generation >= self.metadata.generation && !self.argo.misses_template
    }

    pub fn condition(&self, name: &str) -> Option<&StatusCondition> {
        self.status.conditions.iter().find(|condition| condition.name == name)
    }

    /// Returns true if a pod that matches the selector belongs to this workload. The selectors of
    /// two workloads may overlap.
    pub fn owns(&self, pod: &impl View) -> bool {
        pod.controller().is_some_and(|owner| match self.kind.has_replica_sets() {
            // The name of a ReplicaSet is the name of its workload and a hash. A Rollout often has
            // the name of the Deployment that it replaces.
            true => {
                owner.kind == Kind::ReplicaSet
                    && pod.label(ROLLOUT_HASH_LABEL).is_some() == (self.kind == Kind::Rollout)
                    && owner.name.rsplit_once('-').is_some_and(|(name, _)| name == self.name())
            }
            false => Some(owner.uid.as_str()) == self.uid(),
        })
    }

    /// Lists the pods that have not ended.
    pub async fn pods<P: OfKind>(&self, cluster: &Cluster) -> Result<PartialList<P>> {
        self.list_owned(cluster, Some(NOT_ENDED)).await
    }

    /// Lists the pods whose logs describe the workload. Those of a Job include its ended pods.
    pub async fn pods_with_logs<P: OfKind>(&self, cluster: &Cluster) -> Result<PartialList<P>> {
        self.list_owned(cluster, (self.kind != Kind::Job).then_some(NOT_ENDED)).await
    }

    async fn list_owned<P: OfKind>(&self, cluster: &Cluster, fields: Option<&str>) -> Result<PartialList<P>> {
        let Some(labels) = self.selector.as_ref().map(Selector::to_string) else {
            return Ok(PartialList::default());
        };
        let listing = Listing { labels: Some(&labels), fields, ..Listing::of(self.namespace()) };
        cluster.views_where(P::API_VERSION, P::KIND, listing.at_most(MAX_PODS), |pod| self.owns(pod)).await
    }

    /// Returns the controllers that set the replicas. Nobody does if the list is empty.
    pub async fn replica_owners(&self, cluster: &Cluster) -> Result<PartialList<ReplicaOwner>> {
        ReplicaOwner::of(cluster, &self.reference()).await
    }
}

impl WorkloadStatus {
    fn read(object: &Value) -> WorkloadStatus {
        let status = &object["status"];
        let count = |names: &[&str]| names.iter().find_map(|name| number(&status[name])).unwrap_or(0);
        let text = |name: &str| status[name].as_str();
        // An Argo Rollout has its generation as a string.
        let generation = text("observedGeneration").and_then(|text| text.parse().ok());
        WorkloadStatus {
            observed_generation: generation.or(status["observedGeneration"].as_i64()),
            replicas: count(&["replicas", "currentNumberScheduled", "active"]),
            updated: count(&["updatedReplicas", "updatedNumberScheduled"]),
            ready: count(&["readyReplicas", "numberReady", "ready"]),
            available: count(&["availableReplicas", "numberAvailable"]),
            eligible_nodes: count(&["desiredNumberScheduled"]),
            misscheduled: count(&["numberMisscheduled"]),
            succeeded: count(&["succeeded"]),
            failed: count(&["failed"]),
            current_revision: text("currentRevision").map(String::from),
            update_revision: text("updateRevision").map(String::from),
            last_success: text("lastSuccessfulTime").and_then(|time| time.parse().ok()),
            conditions: StatusCondition::all(object),
        }
    }
}

#[cfg(test)]
mod tests;
