//! Finds pods that still run a change after its pod template was restored or overwritten (G6, G7).
//!
//! A finished check of the rollout does not prove that these pods are gone. A quota can block their
//! replacement. A partition, a pause or the strategy `OnDelete` can exclude them from the rollout.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::read::{ObjectState, read_object, read_object_of};
use crate::runner::access::retry::{backoff, yield_to_better_connection};
use crate::runner::lease::Result;
use crate::runner::records::footprints::{Footprints, object_name};
use crate::runner::records::history::History;
use cluster::ClusterError;
use cluster::footprint::{FieldPath, writes_template};
use cluster::objects::{PodRevision, RESTARTED_AT, canonical, template, with_template};
use cluster::readiness::{self, Readiness, is_below_partition};
use cluster::views::{Pod, Strategy, View, Workload};
use jiff::Timestamp;
use model::{Condition, Kind, ObjectRef, Phase, Plan, Step, WORKLOADS, kinds};
use serde_json::Value;
use std::time::Duration;

/// Returns why pods still run the changes that the undo steps `restored` revert, or `None` if
/// no pod does. Waits for a rollout until it has replaced none of these pods for `patience`.
pub(crate) async fn pods_with_change(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    restored: &[Step],
    patience: Duration,
) -> Result<Option<String>> {
    for undo in restored {
        for object in with_restored_template(footprints.history.plan, undo) {
            if let Some(why) = wait_for_replacement(access, footprints, undo, object, patience).await? {
                return Ok(Some(why));
            }
        }
    }
    readers_with_undone_value(access, footprints.history, restored).await
}

/// Returns true if this run's undo has left pods with the change, and Kubernetes replaces none
/// of them. The runner then need not wait for a rollout.
pub(crate) async fn keeps_changed_pods(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    object: &ObjectRef,
    workload: &Value,
) -> bool {
    let Some(set) = Workload::at(object, workload).filter(|_| access.is_undoing) else { return false };
    if set.strategy != Strategy::OnDelete && set.strategy.partition() == 0 {
        return false;
    }
    let stays = |pod: &Pod| set.strategy == Strategy::OnDelete || is_below_partition(&set, pod);
    for undo in footprints
        .history
        .plan
        .undo
        .iter()
        .filter(|undo| with_restored_template(footprints.history.plan, undo).contains(object))
    {
        let pods = changed_pods(access, footprints, undo, object, workload).await.unwrap_or_default();
        if !pods.is_empty() && pods.iter().all(stays) {
            return true;
        }
    }
    false
}

/// Returns the workloads whose pod template an undo step restores.
fn with_restored_template<'s>(plan: &'s Plan, undo: &'s Step) -> &'s [ObjectRef] {
    match undo {
        Step::Helm { .. } => &plan.blast.with_new_template,
        Step::Patch { object, .. } if WORKLOADS.contains(&object.kind) && writes_template(undo) => {
            std::slice::from_ref(object)
        }
        _ => &[],
    }
}

/// Finds pods that have read a value of a ConfigMap before its undo, for example after an
/// eviction. They can have the old pod template, so the undo does not replace them.
async fn readers_with_undone_value(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    restored: &[Step],
) -> Result<Option<String>> {
    let map = restored.iter().filter_map(Step::object).find(|object| object.kind == Kind::ConfigMap);
    let Some(map) = map.filter(|_| history.plan.flow.restarts_readers) else {
        return Ok(None);
    };
    let began = history.changes_of(map).last().map(|record| record.intended_at);
    let Some((began, ended)) = began.zip(history.last_change_of(map)) else { return Ok(None) };
    let mut problems = Vec::new();
    for restart in history.plan.steps.iter().filter(|step| writes_template(step)) {
        let (name, Some(object)) = (object_name(restart), restart.object()) else { continue };
        let pods = match read_object_of(access, restart).await? {
            ObjectState::Object(workload) => {
                Pod::of(&access.cluster, object, &workload).await.map_err(|error| error.to_string())
            }
            ObjectState::Missing => continue,
            ObjectState::Unreadable(why) => Err(why),
        };
        match pods.map(|pods| pods.iter().filter(|pod| has_started_between(pod, began, ended)).count()) {
            Ok(0) => {}
            Ok(count) => problems.push(format!(
                "pods of {name} started during the change, and may keep the new value until somebody \
                 restarts them (pods left: {count})"
            )),
            Err(why) => problems.push(format!("pods of {name} may still have the new value ({why})")),
        }
    }
    Ok((!problems.is_empty()).then(|| problems.join("; ")))
}

async fn wait_for_replacement(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    undo: &Step,
    object: &ObjectRef,
    patience: Duration,
) -> Result<Option<String>> {
    let name = format!("{} {}", object.kind, object.name);
    let rollout = Condition::RolloutComplete { object: object.clone() };
    let cannot_tell = |why: &str| format!("pods of {name} may still run the change ({why})");
    let (mut backoff, mut fewest, mut progressed) = (backoff(), usize::MAX, access.lease.instant());
    loop {
        let workload = match read_object(access, object).await? {
            ObjectState::Object(workload) => workload,
            ObjectState::Missing => return Ok(None),
            ObjectState::Unreadable(why) => return Ok(Some(cannot_tell(&why))),
        };
        let (why, may_improve) =
            match changed_pods(access, footprints, undo, object, &workload).await.map(|pods| pods.len()) {
                Ok(0) => return Ok(None),
                Ok(count) => {
                    if count < fewest {
                        (fewest, progressed) = (count, access.lease.instant());
                    }
                    let state = readiness::evaluate(&rollout, Some(&workload), None);
                    (why_pods_remain(&name, &workload, count), matches!(state, Readiness::InProgress(_)))
                }
                Err(_) if reports_all_updated(&workload) => return Ok(None),
                Err(error) => {
                    Box::pin(yield_to_better_connection(access)).await?;
                    (cannot_tell(&error.to_string()), true)
                }
            };
        if !may_improve || access.lease.instant() - progressed >= patience {
            return Ok(Some(why));
        }
        access.lease.pause(backoff.next()).await?;
    }
}

/// Returns the pods of a workload that got this run's change. Ignores pods that are older than
/// the run, and pods that are terminating.
async fn changed_pods(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    undo: &Step,
    object: &ObjectRef,
    workload: &Value,
) -> Result<Vec<Pod>, ClusterError> {
    let Some(view) = Workload::at(object, workload) else { return Ok(Vec::new()) };
    let mut changed = view.revisions(&access.cluster).await?;
    if matches!(undo, Step::Helm { .. }) {
        // The failed change has the newest revision apart from the restored one.
        let current = canonical(template(workload));
        changed.retain(|revision| revision.template != current);
        changed = Vec::from_iter(changed.into_iter().max_by_key(|revision| revision.number));
    } else {
        changed.retain(|revision| has_change(footprints, object, workload, &revision.template));
    }
    if changed.is_empty() {
        return Ok(Vec::new());
    }
    let pods = Pod::of(&access.cluster, object, workload).await?;
    let began = footprints.history.records.iter().map(|record| record.intended_at.as_second()).min();
    let with_change = pods.into_iter().filter(|pod| is_new_pod_of(pod, &changed, began));
    // Kubernetes keeps crashing pods after each failed fix of a workload that already crashed.
    // So they count only for a temporary change or a drill, or if a setting holds pods back.
    let counts_crashing = access.must_undo() || why_held_back(workload).is_some();
    Ok(with_change.filter(|pod| counts_crashing || !is_crashing(pod)).collect())
}

/// Returns true if a pod template has a value that this run wrote.
fn has_change(footprints: Footprints<'_>, object: &ObjectRef, workload: &Value, earlier: &Value) -> bool {
    if *earlier == canonical(template(workload)) {
        return false;
    }
    let seen = with_template(workload, earlier);
    // A restart changes nothing in a pod, unless the pod loads a changed configuration.
    let mut objects = footprints.history.plan.undo.iter().filter_map(Step::object);
    let has_new_config = objects.any(|one| kinds![ConfigMap, Secret].contains(&one.kind));
    let counts =
        |path: &FieldPath| path.is_in("/spec/template") && (has_new_config || !path.has_name(RESTARTED_AT));
    let changes = footprints.history.changes_of(object).filter(|record| record.phase == Phase::Act);
    changes
        .filter_map(|record| footprints.after(record, workload))
        .any(|footprint| footprint.only(counts).is_present_in(footprints.keys, &seen))
}

/// Returns true if a pod has one of these revisions, is not terminating, and was not created before
/// the Unix time `began`.
fn is_new_pod_of(pod: &Pod, revisions: &[PodRevision], began: Option<i64>) -> bool {
    // The name of a revision ends with the hash that its pods have as a label.
    let hash = pod.revision().or(pod.template_hash());
    hash.is_some_and(|hash| revisions.iter().any(|revision| revision.name.ends_with(hash)))
        && !pod.is_terminating()
        && pod.created_at().is_none_or(|at| Some(at.as_second()) >= began)
}

/// Returns true if a running container or init container started between these times. Start times
/// have a resolution of one second, so the first and the last second do not count.
fn has_started_between(pod: &Pod, began: Timestamp, ended: Timestamp) -> bool {
    let mut starts = pod.containers().filter_map(|container| container.running_since());
    !pod.is_terminating()
        && !is_crashing(pod)
        && starts.any(|at| (began.as_second() + 1..ended.as_second()).contains(&at.as_second()))
}

/// Returns true if a container of a pod has restarted and is not ready.
fn is_crashing(pod: &Pod) -> bool {
    pod.containers().any(|container| !container.is_init && !container.is_ready() && container.restarts() > 0)
}

/// Returns true if the status of a workload shows that all its pods have the current template. With
/// a partition, the status of a StatefulSet does not show that reliably.
fn reports_all_updated(workload: &Value) -> bool {
    Workload::read(workload).is_ok_and(|one| !one.has_old_pods() && one.strategy.partition() == 0)
}

/// Returns the setting that keeps Kubernetes from replacing pods, and what ends the delay.
fn why_held_back(workload: &Value) -> Option<(&'static str, &'static str)> {
    let workload = Workload::read(workload).ok()?;
    if workload.is_paused {
        Some(("is paused", "somebody resumes it"))
    } else if workload.strategy == Strategy::OnDelete {
        Some(("uses OnDelete updates", "somebody deletes them"))
    } else if workload.strategy.partition() > 0 {
        Some(("has a rolling update partition", "the rollout reaches them"))
    } else {
        None
    }
}

fn why_pods_remain(name: &str, workload: &Value, count: usize) -> String {
    let (cause, until) =
        why_held_back(workload).unwrap_or(("has not completed its rollout", "the rollout replaces them"));
    format!("{name} {cause}, so its pods keep the change until {until} (pods left: {count})")
}
