//! The object that an action changes, with its pods, disruption budgets and autoscalers.

pub mod bounds;
pub(super) mod pause;
mod resized;
pub(super) mod restart;
pub(super) mod rollback;
mod rolled_back;
pub mod scale;
pub mod set_image;
pub(super) mod set_resources;

use super::action::{PlanContext, PlanError};
use super::pod_impact::{warn_of_lost_pods, warn_of_rollout};
use super::room::budgets::budgets;
use cluster::footprint::{FieldPath, changed_by};
use cluster::views::core::{PodSpec, Probe};
use cluster::views::{Pod, ReplicaOwner, Strategy, View, Workload, count, with_template_of};
use cluster::{
    ARGO_ROLLOUTS, CONTROLLER_REVISIONS, Cluster, ClusterError, DISRUPTION_BUDGETS, LIMIT_RANGES, NODES,
    PODS, PartialList, QUOTAS, REPLICA_SETS, RbacResource, host,
};
use model::{BlastRadius, Condition, Danger, Kind, Note, ObjectRef, PatchKind, Plan, Target, WORKLOADS};
use serde_json::Value;

/// The kinds that Petrel lists to plan and watch a rollout.
pub const ROLLOUT: &[RbacResource] = &[
    PODS,
    NODES,
    REPLICA_SETS,
    CONTROLLER_REVISIONS,
    DISRUPTION_BUDGETS,
    QUOTAS,
    LIMIT_RANGES,
    ARGO_ROLLOUTS,
];
/// Default of `progressDeadlineSeconds` in Deployments.
const USUAL_PROGRESS_S: u32 = 600;
/// How many seconds most pods need to stop and start again.
const USUAL_POD_S: u32 = 60;
const LONGEST_VERIFY_S: u32 = 2 * 3600;

/// The target of an action, as planning has read it.
#[derive(Clone)]
pub struct LiveTarget {
    pub cluster: Cluster,
    /// The object as JSON, for patches and diffs. A Rollout has the template of its holder.
    pub object: Value,
    /// The view of the object. Other kinds than workloads have only its metadata and its replicas.
    pub workload: Workload,
    /// Reference to the object, with its uid. Machines outside of the cluster have no uid.
    pub reference: ObjectRef,
    /// The target with the uid of the object.
    pub target: Target,
    /// The object that holds the pod template of a Rollout, and so gets the changes of it.
    pub holder: Option<Box<LiveTarget>>,
    /// Has the inventory, which saves listing the nodes and pods of the cluster.
    pub ledger: Option<ledger::Ledger>,
    /// The fields whose values come from [`PlanContext::premises`], here or in an object beside it.
    pub assumed: Vec<FieldPath>,
}

impl LiveTarget {
    pub fn new(cluster: &Cluster, reference: ObjectRef, object: Value, target: Target) -> LiveTarget {
        let workload =
            Workload::at(&reference, &object).unwrap_or_else(|| Workload::of(Kind::ReplicaSet, &object));
        LiveTarget {
            cluster: cluster.clone(),
            object,
            workload,
            reference,
            target,
            holder: None,
            ledger: None,
            assumed: Vec::new(),
        }
    }

    /// Returns another object that the request changes for this target.
    pub fn beside(&self, object: Value) -> LiveTarget {
        let mut other = LiveTarget::new(&self.cluster, ObjectRef::of(&object), object, self.target.clone());
        other.reference.uid.clone_from(&other.workload.metadata.uid);
        other.assumed.clone_from(&self.assumed);
        other
    }

    /// Fails if the target is a workload that is being deleted. Its controller ignores changes.
    pub async fn read(context: &PlanContext<'_>) -> Result<LiveTarget, PlanError> {
        let target = context.target;
        let kind = cluster::by_word(&target.kind).ok_or_else(|| {
            PlanError::Invalid(format!("this action cannot change objects of kind {}", target.kind))
        })?;
        let namespace = match (&target.namespace, kind.is_namespaced()) {
            (None, true) => {
                return Err(PlanError::Invalid(format!(
                    "add the namespace of {} {} with -n",
                    target.kind, target.name
                )));
            }
            (namespace, true) => namespace.clone(),
            (_, false) => None,
        };
        let (version, name) = (kind.api_version(), target.name.as_str());
        let reference = ObjectRef::new(version, kind.name(), namespace.as_deref(), name);
        let object = match kind {
            Kind::Node => host::machine(context.cluster, &reference).await?,
            _ => context.cluster.get(&reference).await?,
        };
        let target = Target { kind: kind.name().into(), ..target.clone() };
        let mut assumed = Vec::new();
        let object = context.premises.expect(object, &mut assumed);
        let mut live = LiveTarget { assumed, ..LiveTarget::new(context.cluster, reference, object, target) };
        if WORKLOADS.contains(kind) && live.workload.is_terminating() {
            return Err(PlanError::Invalid(format!(
                "{} {name} is being deleted, so a change would have no effect",
                kind.name()
            )));
        }
        live.reference.uid.clone_from(&live.workload.metadata.uid);
        live.target.uid.clone_from(&live.workload.metadata.uid);
        if let Some(holder) = context.cluster.template_holder(&live.object).await? {
            let holder = context.premises.expect(holder, &mut live.assumed);
            live = live.beside(with_template_of(live.object.clone(), &holder));
            live.holder = Some(Box::new(live.beside(holder)));
        }
        live.ledger = context.ledger.cloned();
        Ok(live)
    }

    /// Returns a text such as `Deployment checkout`.
    pub fn kind_and_name(&self) -> String {
        format!("{} {}", self.reference.kind, self.reference.name)
    }

    /// Returns a plan without steps, which the action completes.
    pub fn blank_plan(&self, context: &PlanContext<'_>, summary: String) -> Plan {
        let (resource_version, target) = (self.resource_version(), self.target.clone());
        Plan { resource_version, target, ..context.blank_plan(summary) }
    }

    pub fn resource_version(&self) -> String {
        self.workload.metadata.resource_version.clone().unwrap_or_default()
    }

    /// Returns the replicas in the spec. The default is 1, as in the API server.
    pub fn replicas(&self) -> u32 {
        self.workload.declared_replicas.unwrap_or(1)
    }

    /// Fails if the Deployment is paused, because a new pod template would have no effect.
    /// `what` completes the error text "would not ...".
    pub fn ensure_not_paused(&self, what: &str) -> Result<(), PlanError> {
        let why = || format!("{} is paused and would not {what}; resume it first", self.kind_and_name());
        if self.is_paused() { Err(PlanError::Invalid(why())) } else { Ok(()) }
    }

    pub fn is_paused(&self) -> bool {
        self.workload.is_paused
    }

    /// Returns true if pods get a new template only when somebody deletes them.
    pub fn updates_on_delete(&self) -> bool {
        self.workload.strategy == Strategy::OnDelete
    }

    /// Returns the pod template as JSON, for patches.
    pub fn template(&self) -> &Value {
        cluster::objects::template(&self.object)
    }

    /// Returns the pods that have not ended. Fails if one is unreadable, because plans count them.
    pub async fn pods(&self) -> Result<Vec<Pod>, ClusterError> {
        self.workload.pods(&self.cluster).await?.complete()
    }

    /// Returns the impact of an action on all pods, with their disruption budgets, and these pods.
    /// The notes in the result say what Petrel could not read.
    pub async fn blast(&self) -> Result<(BlastRadius, Vec<Pod>), ClusterError> {
        let budgets = budgets(&self.cluster, self.reference.namespace.as_deref());
        let (pods, budgets) = futures::future::try_join(self.pods(), budgets).await?;
        let count = pods.len() as u32;
        let mut blast = BlastRadius { pods: count, total_pods: count, ..BlastRadius::default() };
        budgets.add_to_blast(&pods, &mut blast);
        Ok((blast, pods))
    }

    /// Tries a change on the server and returns the changed object.
    /// Sends the resourceVersion like the real step, so that the result contains no other change.
    pub async fn dry_run(&self, kind: PatchKind, change: &Value) -> Result<Value, ClusterError> {
        let mut body = change.clone();
        body["metadata"]["resourceVersion"] = self.resource_version().into();
        let mut after = self.cluster.try_patch(&self.reference, kind, &body).await?;
        if !self.assumed.is_empty() {
            let step = model::Step::Patch { object: self.reference.clone(), kind, body: change.clone() };
            let changed = changed_by(&step, &self.object);
            let others = self.assumed.iter().filter(|path| !changed.iter().any(|one| one.overlaps(path)));
            others.for_each(|path| path.copy(&self.object, &mut after));
        }
        if kind == PatchKind::Apply || !WORKLOADS.contains(&self.reference.kind) {
            return Ok(after);
        }
        // Leave out what admission webhooks write into the workload's own annotations. If they
        // write the current time, no two plans would have the same digest.
        let set = &change["metadata"]["annotations"];
        if let Some(annotations) = after.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
            let old = &self.object["metadata"]["annotations"];
            annotations.retain(|key, value| {
                if set.get(key).is_none() {
                    *value = old[key].clone();
                }
                !value.is_null()
            });
        }
        Ok(match &self.holder {
            Some(holder) => with_template_of(after, &holder.object),
            None => after,
        })
    }

    /// Returns the controllers that set the replicas of this workload.
    pub async fn autoscalers(&self) -> Result<PartialList<ReplicaOwner>, ClusterError> {
        self.workload.replica_owners(&self.cluster).await
    }

    /// Returns warnings about the workload's autoscalers, for a change to `wanted` replicas.
    pub async fn autoscaler_warnings(&self, wanted: u32) -> Result<Vec<Note>, ClusterError> {
        Ok(autoscaler_warnings(self.autoscalers().await?, wanted))
    }

    /// Adds notes about a change of the pod template, for approvers.
    pub fn add_rollout_notes(&self, pods: &[Pod], blast: &mut BlastRadius) {
        if self.is_paused() {
            blast.notes.push(Note::Paused { workload: self.kind_and_name() });
        } else if self.updates_on_delete() {
            blast.notes.push(Note::OnDelete { workload: self.kind_and_name() });
        }
        let Workload { kind, strategy, argo, .. } = &self.workload;
        if argo.has_holds && !self.is_paused() {
            blast.notes.push(Note::ReleasesInSteps { workload: self.kind_and_name() });
        }
        if let partition @ 1.. = strategy.partition() {
            blast.add_serious_warning(Danger::Partition { workload: self.kind_and_name(), partition });
            blast.pods = blast.pods.saturating_sub(partition);
        }
        if kind.has_replicas() && blast.total_pods > self.replicas() && self.workload.has_old_pods() {
            blast.notes.push(Note::UnfinishedRollout {
                workload: self.kind_and_name(),
                count: blast.total_pods,
                replicas: self.replicas(),
            });
        }
        if *kind == Kind::StatefulSet && !self.updates_on_delete() && self.workload.lacks_ready_pods() {
            blast.notes.push(Note::DeletesUnreadyPods);
        }
        if self.workload.holds_rollouts() {
            (blast.pods, blast.budgets) = (0, Vec::new());
        }
        if self.workload.declared_replicas == Some(0) {
            blast.notes.push(Note::NoPodToVerify { workload: self.kind_and_name() });
        }
        if blast.pods > 0 {
            warn_of_rollout(&self.workload, blast);
            warn_of_lost_pods(&self.workload, pods, self.cluster.now(), blast);
        }
    }

    /// Returns the conditions that verify a change of the pod template. If the change starts no
    /// rollout, returns the fallback conditions in `fields`.
    pub fn rollout_conditions(&self, fields: Vec<Condition>) -> Vec<Condition> {
        if self.workload.holds_rollouts() {
            return fields;
        }
        vec![
            Condition::RolloutComplete { object: self.reference.clone() },
            Condition::NotCrashLooping { object: self.reference.clone() },
        ]
    }

    /// Returns a step that waits for the rollout, or `None` if the workload holds its rollouts back.
    pub fn rollout_check(&self) -> Option<model::Step> {
        let (conditions, within_s) =
            (self.rollout_conditions(Vec::new()), self.rollout_within_s(self.replicas()));
        (!conditions.is_empty()).then_some(model::Step::Wait { conditions, within_s })
    }

    /// Returns how many seconds a rollout of this many pods may go without progress.
    pub fn rollout_within_s(&self, pods: u32) -> u32 {
        rollout_limit_s(&self.workload, pods)
    }
}

/// Deployments have a progress deadline. For other workloads, the limit is a minute per pod, plus
/// the time that one slow pod needs beyond that minute. The result includes a minute for the
/// controller to report the failure.
fn rollout_limit_s(workload: &Workload, pods: u32) -> u32 {
    let least = workload.min_ready_s;
    let seconds = match workload.kind {
        Kind::Deployment | Kind::Rollout => {
            workload.progress_deadline_s.unwrap_or(USUAL_PROGRESS_S).saturating_add(least)
        }
        _ => return one_by_one_s(workload, pods),
    };
    seconds.saturating_add(60).min(LONGEST_VERIFY_S)
}

/// Returns the time limit for replacing one pod after another.
fn one_by_one_s(workload: &Workload, pods: u32) -> u32 {
    let each = workload.min_ready_s.saturating_add(USUAL_POD_S);
    let usual = pods.max(1).saturating_mul(each).max(USUAL_PROGRESS_S / 2);
    let slow = stop_and_start_s(&workload.pod_spec).saturating_sub(USUAL_POD_S);
    usual.saturating_add(slow).saturating_add(60).min(LONGEST_VERIFY_S)
}

/// Returns how many seconds a pod may take to stop and start: its grace period plus the time limits
/// of its startup probes.
fn stop_and_start_s(pod: &PodSpec) -> u32 {
    let start = |probe: &Probe| {
        let attempts =
            probe.failure_threshold.map_or(3, count).saturating_mul(probe.period_seconds.map_or(10, count));
        attempts.saturating_add(count(probe.initial_delay_seconds))
    };
    let containers = pod.init_containers.iter().flatten().chain(&pod.containers);
    let grace = pod.termination_grace_period_seconds.unwrap_or(30).clamp(0, LONGEST_VERIFY_S.into()) as u32;
    containers
        .filter_map(|container| container.startup_probe.as_ref())
        .map(start)
        .fold(grace, u32::saturating_add)
}

fn autoscaler_warnings(owners: PartialList<ReplicaOwner>, wanted: u32) -> Vec<Note> {
    let warnings = owners.items.iter().map(|owner| match (wanted, owner) {
        (0, ReplicaOwner::Keda(hpa)) => Note::KedaStartsAgain { hpa: hpa.name().to_string() },
        (_, ReplicaOwner::KedaWithoutHpa(scaler)) => bounds::takes_over_later(scaler),
        (0, _) => Note::InactiveAutoscaler { title: owner_in_words(owner) },
        _ => Note::Overruled { owner: owner_in_words(owner) },
    });
    owners.unknown.map(Note::Unread).into_iter().chain(warnings).collect()
}

/// Returns a text such as `an HPA (checkout, 2-10)`.
pub(super) fn owner_in_words(owner: &ReplicaOwner) -> String {
    match owner {
        ReplicaOwner::Hpa(hpa) | ReplicaOwner::Keda(hpa) => {
            format!("an HPA ({}, {}-{})", hpa.name(), hpa.min(), hpa.max())
        }
        ReplicaOwner::KedaWithoutHpa(scaler) => scaler.title(),
    }
}

/// Returns `1 pod` or `6 pods`.
pub fn pods(count: u32) -> String {
    if count == 1 { "1 pod".into() } else { format!("{count} pods") }
}

/// Describes how many pods a change of the template replaces. A paused or `OnDelete` workload has
/// pods, but replaces none.
pub fn replaced_pods(count: u32) -> String {
    if count == 0 { "replaces no pods now".into() } else { pods(count) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pods_that_stop_or_start_slowly_get_more_time() {
        let limit = |kind: &str, pod: Value| {
            rollout_limit_s(
                &Workload::read(&json!({"kind": kind, "spec": {"template": {"spec": pod}}})).unwrap(),
                3,
            )
        };
        let stops = |seconds: u32| json!({"terminationGracePeriodSeconds": seconds});
        let starts = |probe: Value| json!({"containers": [{"startupProbe": probe}]});
        assert_eq!(limit("StatefulSet", stops(30)), 360);
        assert_eq!(limit("StatefulSet", starts(json!({}))), 360);
        assert_eq!(limit("StatefulSet", stops(600)), 900);
        assert_eq!(limit("DaemonSet", starts(json!({"failureThreshold": 60}))), 930);
        assert_eq!(limit("Deployment", stops(600)), 660);
    }
}
