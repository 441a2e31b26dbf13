//! Checks one condition of a plan.

use super::Readiness::{Current, Failed, Gone, InProgress, Unknown};
use super::facts::if_readable;
use super::status::{is_terminating, uid};
use super::{
    ChangeContext, Facts, Lack, LastWrites, Readiness, Unready, autoscaler, fault, replicas, rollout,
};
use crate::objects::{as_workload, comparable};
use crate::views::{Pod, ROLLOUT_RESTARTED, Workload};
use model::{Condition, Kind, ObjectRef, WORKLOADS};
use serde_json::Value;

impl Readiness {
    /// Checks a condition against the facts about its [`subject_of`]. For the containers of the
    /// pods, see [`super::ContainerCheck`].
    pub fn of(condition: &Condition, facts: &Facts, change: &ChangeContext<'_>) -> Result<Readiness, Lack> {
        if let Condition::OwnsPods { count, .. } = condition {
            return Ok(replicas::owns_pods(facts.controlled_pods()?, *count, change));
        }
        let by_status = evaluate(condition, facts.object()?, change.written.as_ref());
        if let Failed(Unready::JobFailed { job, why, .. }) = by_status {
            let exit = if_readable(facts.job_pods())?.and_then(last_failure).map(Box::new);
            return Ok(Failed(Unready::JobFailed { job, why, exit }));
        }
        let (Current | InProgress(_), Some(object)) = (&by_status, facts.object()?) else {
            return Ok(by_status);
        };
        let is_suspect = change.is_thorough && by_status != Current;
        Ok(match condition {
            Condition::RolloutComplete { .. } => rollout::by_pods(facts, by_status, change)?,
            Condition::Replicas { .. } => replicas::by_pods(facts, by_status)?,
            Condition::NoSurplusPods { .. } => replicas::by_ordinals(facts, by_status)?,
            Condition::PodReplaced { .. } => replicas::replaced(facts, change)?,
            Condition::Field { pointer, equals, .. }
                if is_suspect
                    && lacks_only_unready_nodes(facts, object.pointer(pointer), equals, change)? =>
            {
                Current
            }
            // Without the metrics API, only the minimum and the maximum of an autoscaler work.
            Condition::ScalingActive { .. }
                if is_suspect && autoscaler::obeys_bounds(object) && facts.is_metrics_api_down()? =>
            {
                Current
            }
            _ => by_status,
        })
    }

    /// Returns the readiness of any object by its status alone. `seen` is `None` if the object does
    /// not exist. Kinds without pods are current if they exist.
    pub fn of_object(reference: &ObjectRef, seen: Option<&Value>) -> Readiness {
        let object = reference.clone();
        let condition = match reference.kind.as_str() {
            kind if WORKLOADS.contains(kind) => Condition::RolloutComplete { object },
            "Job" => Condition::JobComplete { object },
            _ => Condition::NotCrashLooping { object },
        };
        evaluate(&condition, seen, None)
    }
}

/// The first part of [`Readiness::of`]: checks what the object itself shows, without its pods.
/// `seen` is `None` if the object does not exist.
pub fn evaluate(condition: &Condition, seen: Option<&Value>, written: Option<&LastWrites>) -> Readiness {
    let Some(object) = object_of(condition) else { return Unknown(Unready::NoObject) };
    let same = seen.filter(|seen| object.uid.is_none() || object.uid.as_deref() == uid(seen));
    let workload = |seen| as_workload(object, seen);
    match (condition, same) {
        // A new object of the same name can still have the fault. A deleted one has none.
        (Condition::Changed { pointer, from, .. }, _) => {
            let remains = seen.is_some_and(|seen| fault::has_fault(seen, pointer, from));
            Readiness::unless(remains.then_some(Unready::FaultRemains))
        }
        (Condition::Gone { .. }, _) => Readiness::unless(same.map(|seen| Unready::StillExists {
            name: object.name.clone(),
            is_terminating: is_terminating(seen),
        })),
        (_, None) if seen.is_some() => Gone(Unready::Replaced(object.clone().into())),
        (Condition::JobComplete { .. }, None) => Gone(Unready::JobLost(object.clone().into())),
        (_, None) => Gone(Unready::Deleted(object.clone().into())),
        (Condition::RolloutComplete { .. }, Some(seen)) => rollout::by_status(&workload(seen), written),
        (Condition::Replicas { count, .. }, Some(seen)) => replicas::by_status(&workload(seen), *count),
        (Condition::ReplicasWithin { min, max, .. }, Some(seen)) => {
            replicas::within(&workload(seen), *min, *max)
        }
        (Condition::NoSurplusPods { .. }, Some(seen)) => {
            Readiness::unless((!workload(seen).is_observed()).then_some(Unready::NotObserved))
        }
        (Condition::JobComplete { .. }, Some(seen)) => job(object, &workload(seen)),
        (Condition::ScalingActive { .. }, Some(seen)) if object.kind == Kind::ScaledObject => {
            autoscaler::of_scaled_object(seen, written)
        }
        (Condition::ScalingActive { .. }, Some(seen)) => Readiness::unless(autoscaler::reason_to_wait(seen)),
        (Condition::Field { pointer, equals, .. }, Some(seen)) => field(object, seen, pointer, equals),
        (
            Condition::NotCrashLooping { .. }
            | Condition::PodReplaced { .. }
            | Condition::OwnsPods { .. }
            | Condition::Live { .. },
            Some(_),
        ) => Current,
    }
}

/// Returns the object that a condition reads, or `None` if it does not read exactly one object.
pub fn object_of(condition: &Condition) -> Option<&ObjectRef> {
    subject_of(condition).filter(|_| !matches!(condition, Condition::OwnsPods { .. }))
}

/// Returns the object that a condition is about, or `None` for the formulas of a runbook.
pub fn subject_of(condition: &Condition) -> Option<&ObjectRef> {
    match condition {
        Condition::RolloutComplete { object }
        | Condition::Replicas { object, .. }
        | Condition::ReplicasWithin { object, .. }
        | Condition::NoSurplusPods { object }
        | Condition::NotCrashLooping { object }
        | Condition::Gone { object }
        | Condition::PodReplaced { object }
        | Condition::JobComplete { object }
        | Condition::ScalingActive { object }
        | Condition::Field { object, .. }
        | Condition::Changed { object, .. }
        | Condition::OwnsPods { owner: object, .. } => Some(object),
        Condition::Live { .. } => None,
    }
}

fn field(object: &ObjectRef, seen: &Value, pointer: &str, expected: &Value) -> Readiness {
    let found = seen.pointer(pointer).unwrap_or(&Value::Null);
    // A restart gets its time when it is sent, so the plan cannot know it.
    let expected = if pointer == ROLLOUT_RESTARTED { &seen["spec"]["restartAt"] } else { expected };
    let names = Vec::from_iter(pointer.split('/').skip(1));
    let usual = |value: &Value| comparable(seen, &names, value.clone());
    let differs = |owner: Option<&ObjectRef>| Unready::FieldDiffers {
        owner: owner.cloned().map(Box::new),
        pointer: pointer.into(),
        found: found.clone(),
        expected: expected.clone(),
    };
    match object.kind.as_str() {
        _ if usual(found) == usual(expected) => Current,
        // No controller writes a ConfigMap, so somebody has overwritten the value.
        "ConfigMap" => Failed(differs(Some(object))),
        "PersistentVolumeClaim" => InProgress(differs(Some(object))),
        _ => InProgress(differs(None)),
    }
}

/// Returns true if a growing pool lacks only nodes that were not ready before the change, and are
/// still not ready. An undo would remove the nodes that replace them.
fn lacks_only_unready_nodes(
    facts: &Facts,
    found: Option<&Value>,
    wanted: &Value,
    change: &ChangeContext<'_>,
) -> Result<bool, Lack> {
    let missing = wanted.as_u64().unwrap_or(0).saturating_sub(found.and_then(Value::as_u64).unwrap_or(0));
    if !(1..=change.unready_nodes.len() as u64).contains(&missing) {
        return Ok(false);
    }
    let nodes = if_readable(facts.nodes(change.unready_nodes.iter().map(String::as_str)))?;
    Ok(nodes.unwrap_or_default().iter().filter(|node| !node.is_ready()).count() as u64 >= missing)
}

fn job(reference: &ObjectRef, job: &Workload) -> Readiness {
    let end = |name| job.condition(name).filter(|condition| condition.status == "True");
    match end("Failed") {
        Some(end) => Failed(Unready::JobFailed {
            job: reference.clone().into(),
            why: end.reason.iter().chain(&end.message).cloned().collect(),
            exit: None,
        }),
        None if end("Complete").is_some() => Current,
        None if job.is_paused => InProgress(Unready::JobSuspended),
        None => {
            InProgress(Unready::JobRunning { active: job.status.replicas, succeeded: job.status.succeeded })
        }
    }
}

/// Returns the name and the exit code of the container that has failed last. Ignores sidecars, which
/// Kubernetes stops after the other containers.
fn last_failure(pods: &[Pod]) -> Option<(String, i32)> {
    let failures = pods.iter().filter_map(|pod| {
        let failed = pod.containers().filter(|container| container.exit_code().is_some_and(|code| code != 0));
        failed.min_by_key(|container| (container.is_init, container.ended_at()))
    });
    let last = failures.max_by_key(|container| container.ended_at())?;
    Some((last.name().into(), last.exit_code()?))
}
