//! `delete-pod` deletes one pod. Its controller creates another one. The runner evicts a pod that
//! is ready, so that disruption budgets hold.

use super::delete_pod_impact::PodOwner;
use super::effect::Diff;
use super::pod_impact::waits_for_deletion;
use super::prelude::*;
use super::room::budgets::budgets;
use super::room::quota;
use cluster::views::batch::Job;
use cluster::views::{OwnerReference, Pod, View, Workload};
use cluster::{Cluster, ClusterError, JOBS, QUOTAS};
use model::{Danger, Kind, WORKLOADS, kinds};

/// Seconds until the new pod must be ready, without the grace period of the old one.
const WITHIN_S: u32 = 300;

pub struct DeletePod;

const DEFINITION: Definition = Definition {
    name: "delete-pod",
    about: "Delete one pod; its controller creates another",
    targets: Targets { kinds: kinds![Pod].names, refusal: "is not a pod", many: false },
    parameters: &[Parameter::option(
        "force",
        ValueKind::Switch,
        "Delete a ready pod even if its disruption budget forbids that",
    )],
    example: "delete-pod pod/checkout-6d5f9c7b8-x2x4k -n shop -c prod-eu --why \"stuck connection\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Delete], &[PODS]),
        (&[Create], &[cluster::POD_EVICTIONS]),
        (&[List], &[PODS, REPLICA_SETS, DISRUPTION_BUDGETS, QUOTAS, LIMIT_RANGES]),
        (&[Get], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS, REPLICA_SETS, JOBS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    #[serde(default)]
    force: bool,
}

impl Action for DeletePod {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move { plan(context, read_parameters::<Parameters>(context.parameters)?.force).await })
    }
}

pub(super) async fn plan(context: PlanContext<'_>, force: bool) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let pod = &Pod::from(&subject.object);
    if let Some(since) = pod.deleted_at() {
        return Err(PlanError::Nothing(format!(
            "{} is being deleted since {since}",
            subject.kind_and_name()
        )));
    }
    if pod.is_static() {
        return Err(PlanError::Invalid(format!(
            "{} is a static pod of node {}: the node would recreate it; change its manifest there",
            subject.kind_and_name(),
            pod.node().unwrap_or_default()
        )));
    }
    subject.cluster.try_delete(&subject.reference).await?;
    let grace = pod.grace_period_s().min(3600);
    let gone = Condition::Gone { object: subject.reference.clone() };
    // The notes name the pod, because a runbook shows the notes of all its steps in one list.
    let name = subject.kind_and_name();
    let diff = Diff::of_deletion(&subject.reference, &shown_fields(pod)).of_pod(pod);
    let mut plan = Plan {
        steps: vec![Step::Delete {
            object: subject.reference.clone(),
            grace_period_seconds: force.then(|| pod.grace_period_s()),
        }],
        blast: BlastRadius { pods: pod.is_live().into(), total_pods: 1, ..BlastRadius::default() },
        risk: Risk::Medium,
        verify: Verify { conditions: vec![gone], within_s: WITHIN_S + grace },
        // Always plan again before the deletion, because the impact depends on the other pods.
        resource_version: String::new(),
        ..diff.added_to(subject.blank_plan(&context, format!("delete {name}")))
    };
    let budgets = budgets(&subject.cluster, subject.reference.namespace.as_deref()).await?;
    if force || !pod.is_ready() {
        budgets.add_to_blast(std::slice::from_ref(pod), &mut plan.blast);
    } else if let Some(why) = budgets.why_never_evicted(pod) {
        return Err(PlanError::Invalid(format!("{why}; `delete-pod --force` ignores budgets")));
    } else {
        budgets.add_eviction_note(std::slice::from_ref(pod), true, &mut plan.blast);
    }
    if force && pod.is_ready() {
        plan.blast.serious_warnings = budgets.warnings(std::slice::from_ref(pod));
    }
    match owner(&subject.cluster, pod).await? {
        Some(workload) => plan_replacement(&subject, pod, workload, &mut plan).await?,
        None => {
            plan.blast.add_serious_warning(Danger::NoController { pod: name.to_string() });
            plan.risk = Risk::High;
        }
    }
    if pod.is_lost(context.at) {
        plan_for_lost_pod(&name, &mut plan);
    }
    for kind in pod.short_lived_volumes() {
        plan.blast.notes.push(Note::PodVolumesLost { kind: kind.to_string() });
    }
    Ok(plan)
}

/// A pod whose node is down stays terminating. Only Deployments and ReplicaSets replace it anyway,
/// so for them, the replacement is enough.
fn plan_for_lost_pod(name: &str, plan: &mut Plan) {
    let is_replaced = plan.verify.conditions.iter().any(|condition| {
        matches!(condition, Condition::PodReplaced { object } if !waits_for_deletion(&object.kind))
    });
    if is_replaced {
        plan.verify.conditions.retain(|condition| !matches!(condition, Condition::Gone { .. }));
    }
    plan.blast.notes.push(Note::StaysTerminating { pod: name.into(), is_replaced });
}

/// Adds the warnings about the pod's replacement to the plan, and the conditions that verify it.
async fn plan_replacement(
    subject: &LiveTarget,
    pod: &Pod,
    workload: ObjectRef,
    plan: &mut Plan,
) -> Result<()> {
    let owner = count_pods(&subject.cluster, pod, &workload, &mut plan.blast).await?;
    if is_job(&workload) && pod.is_live() {
        plan.risk = warn_about_job(&subject.cluster, pod, &workload, &mut plan.blast).await?;
    }
    let Some(owner) = owner.filter(|_| expects_replacement(pod, &workload)) else {
        let ObjectRef { kind, name, .. } = workload;
        plan.blast.notes.push(Note::ReplacementUnchecked { kind: kind.to_string(), name: name.to_string() });
        return Ok(());
    };
    let quota_warnings = quota::replacement_warnings(&subject.cluster, pod.clone(), &mut plan.blast).await;
    for warning in owner.outage_warnings(pod).into_iter().chain(quota_warnings) {
        plan.blast.add_serious_warning(warning);
        plan.risk = Risk::High;
    }
    owner.add_notes(pod, &mut plan.blast);
    if !has_known_spec(&workload) {
        plan.verify.conditions.push(Condition::OwnsPods { owner: workload, count: owner.pods.len() as u32 });
        return Ok(());
    }
    if WORKLOADS.contains(&workload.kind) {
        // Send an empty patch as a dry run, so that the cluster warns if it would refuse the
        // replacement pod. Ignore errors, because deleting a pod needs no right to patch its
        // workload.
        let _ = subject.cluster.try_patch(&workload, PatchKind::Merge, &json!({})).await;
    }
    plan.verify.within_s += owner.workload.map_or(0, |workload| workload.min_ready_s.min(3600));
    plan.verify.conditions.push(Condition::PodReplaced { object: workload.clone() });
    // Without a readiness probe, the new pod is ready until it crashes.
    plan.verify.conditions.push(Condition::NotCrashLooping { object: workload });
    Ok(())
}

/// Controllers do not always replace a pod that runs to completion, such as that of a Job. An
/// operator may already have replaced a pod that has ended.
fn expects_replacement(pod: &Pod, controller: &ObjectRef) -> bool {
    let is_task = matches!(pod.spec.restart_policy.as_deref(), Some("Never" | "OnFailure"));
    !is_task && (pod.is_live() || has_known_spec(controller))
}

/// Returns true for the built-in workloads, ReplicaSets and Argo Rollouts. Operators can use the same kind names.
fn has_known_spec(controller: &ObjectRef) -> bool {
    controller.api_version == "apps/v1"
        || Kind::of_workload(&controller.api_version, &controller.kind) == Some(Kind::Rollout)
}

fn is_job(controller: &ObjectRef) -> bool {
    controller.api_version == "batch/v1" && controller.kind == Kind::Job
}

/// Returns the fields of the pod that people see. Its uid binds the approval to this pod.
fn shown_fields(pod: &Pod) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": pod.name(), "namespace": pod.namespace(), "uid": pod.uid()},
        "node": pod.node(),
        "controlled by": pod.controller().map(|owner| format!("{} {}", owner.kind, owner.name)),
        "images": Vec::from_iter(pod.spec.containers.iter().map(|container| &container.image)),
    })
}

/// Returns the pod's Deployment or Rollout, or else its direct controller.
async fn owner(cluster: &Cluster, pod: &Pod) -> Result<Option<ObjectRef>, ClusterError> {
    let reference = |owner: &OwnerReference| ObjectRef {
        uid: Some(owner.uid.clone()),
        ..ObjectRef::new(&owner.api_version, &owner.kind, pod.namespace(), &owner.name)
    };
    let Some(direct) = pod.controller().map(reference) else { return Ok(None) };
    let is_set = direct.kind == Kind::ReplicaSet && has_known_spec(&direct);
    let set: Option<Workload> = if is_set { if_visible(cluster, &direct).await? } else { None };
    let above = set.and_then(|set| set.controller().map(reference)).filter(has_known_spec);
    Ok(Some(above.unwrap_or(direct)))
}

/// Returns `None` if the object does not exist, or if Petrel may not read it.
async fn if_visible<T: View>(cluster: &Cluster, object: &ObjectRef) -> Result<Option<T>, ClusterError> {
    match cluster.view(object).await {
        Err(ClusterError::NotFound { .. } | ClusterError::Forbidden { .. }) => Ok(None),
        read => read.map(Some),
    }
}

/// Warns that Kubernetes counts a deleted pod as a failure of its Job. Returns the plan's risk.
async fn warn_about_job(
    cluster: &Cluster,
    pod: &Pod,
    owner: &ObjectRef,
    blast: &mut BlastRadius,
) -> Result<Risk, ClusterError> {
    let job: Job = if_visible(cluster, owner).await?.unwrap_or_default();
    let will_fail = has_no_retry_left(&job, pod);
    let has_policy = job.spec.as_ref().is_some_and(|spec| spec.pod_failure_policy.is_some());
    blast.notes.push(Note::JobFailure {
        pod: pod.name().into(),
        job: owner.name.clone(),
        will_fail,
        has_policy,
    });
    // A runbook can delete several pods, and their failures add up.
    let active = job.status.as_ref().and_then(|status| status.active).unwrap_or(0);
    if let Some(left) = retries_left(&job).filter(|left| (1..active).contains(left)) {
        blast.notes.push(Note::JobRetries { job: owner.name.to_string(), count: left + 1 });
    }
    Ok(if will_fail { Risk::High } else { Risk::Medium })
}

/// Returns true if a failure of the pod exceeds the backoff limit of its Job or of its index.
fn has_no_retry_left(job: &Job, pod: &Pod) -> bool {
    let annotation = pod.annotation("batch.kubernetes.io/job-index-failure-count");
    let index_failures: i32 = annotation.and_then(|count| count.parse().ok()).unwrap_or(0);
    let index_limit = job.spec.as_ref().and_then(|spec| spec.backoff_limit_per_index);
    retries_left(job) == Some(0) || index_limit.is_some_and(|limit| index_failures >= limit)
}

/// Returns how many more failed pods a Job tolerates.
fn retries_left(job: &Job) -> Option<i32> {
    let status = job.status.clone().unwrap_or_default();
    let uncounted =
        status.uncounted_terminated_pods.and_then(|pods| pods.failed).map_or(0, |uids| uids.len());
    let failures = status.failed.unwrap_or(0).saturating_add(uncounted as i32);
    Some(job.spec.as_ref()?.backoff_limit?.saturating_sub(failures).max(0))
}

/// Reads the workload, and adds its number of pods to the blast radius. Returns `None` if the
/// workload no longer exists, or if Petrel lacks a right.
async fn count_pods(
    cluster: &Cluster,
    pod: &Pod,
    workload: &ObjectRef,
    blast: &mut BlastRadius,
) -> Result<Option<PodOwner>, ClusterError> {
    let ObjectRef { kind, name, .. } = workload;
    let owner = match read_owner(cluster, workload).await {
        Ok(owner) => owner,
        Err(ClusterError::NotFound { .. }) => {
            blast.notes.push(Note::OwnerGone { kind: kind.to_string(), name: name.to_string() });
            return Ok(None);
        }
        Err(ClusterError::Forbidden { message }) => {
            blast.notes.push(Note::OwnerUnread { message: message.to_string() });
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    let staying = owner.pods.iter().filter(|pod| !pod.is_terminating()).count();
    blast.total_pods = staying.max(1) as u32;
    if staying == 1 && pod.is_live() {
        blast.add_serious_warning(Danger::OnlyPod {
            workload: format!("{kind} {name}"),
            pod: pod.name().into(),
        });
    }
    Ok(Some(owner))
}

async fn read_owner(cluster: &Cluster, owner: &ObjectRef) -> Result<PodOwner, ClusterError> {
    let (mut pods, workload) = if has_known_spec(owner) || is_job(owner) {
        let workload: Workload = cluster.view(owner).await?;
        (workload.pods(cluster).await?.complete()?, Some(workload))
    } else {
        (Pod::controlled_by(cluster, owner).await?, None)
    };
    // A terminating pod on a node that is down keeps its place, and counts as not ready.
    pods.retain(|pod| !pod.is_terminating() || waits_for_deletion(&owner.kind) && pod.is_lost(cluster.now()));
    Ok(PodOwner { reference: owner.clone(), workload, pods })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_failures_use_up_the_retries_of_a_job_or_of_an_index() {
        let annotations = json!({"batch.kubernetes.io/job-index-failure-count": "1"});
        let pod = Pod::from(&json!({"metadata": {"annotations": annotations}}));
        let status = json!({"failed": 1, "uncountedTerminatedPods": {"failed": ["uid"]}});
        for (spec, expected) in [
            (json!({"backoffLimit": 2}), true),
            (json!({"backoffLimit": 3}), false),
            (json!({"backoffLimit": i32::MAX, "backoffLimitPerIndex": 1}), true),
            (json!({"backoffLimit": i32::MAX, "backoffLimitPerIndex": 2}), false),
        ] {
            let job = Job::read(&json!({"spec": spec, "status": status})).unwrap();
            assert_eq!(has_no_retry_left(&job, &pod), expected, "{spec}");
        }
    }
}
