//! Checks whether a rollout is complete. The rules for the status are those of `kubectl rollout
//! status`, see k8s.io/kubectl/pkg/polymorphichelpers/rollout_status.go.

use super::Readiness::{Current, Failed, InProgress, Unknown};
use super::containers::of_newest_revision;
use super::facts::if_readable;
use super::{ChangeContext, Facts, Lack, LastWrites, Readiness, Unready, daemon_set, stateful_set};
use crate::views::{OfKind, StatusCondition, Strategy, View, Workload};
use crate::{Cluster, by_word};
use jiff::Timestamp;
use model::{Kind, ObjectRef, WORKLOADS};

/// Paused workloads and those with the strategy `OnDelete` do not replace their pods, so for them
/// it is enough that all pods are ready.
pub(super) fn by_status(workload: &Workload, written: Option<&LastWrites>) -> Readiness {
    let waiting = match workload.kind {
        _ if !workload.is_observed() => Some(Unready::NotObserved),
        Kind::Deployment => deployment(workload),
        Kind::Rollout => match &workload.argo.failure {
            // A drill waits until somebody repairs its fault.
            Some(why) if written.is_some_and(|written| written.is_fault) => {
                Some(Unready::Aborted(why.clone()))
            }
            Some(why) => return Failed(Unready::Aborted(why.clone())),
            None => argo_rollout(workload),
        },
        Kind::StatefulSet => stateful_set::by_status(workload),
        Kind::DaemonSet => daemon_set::by_status(workload),
        kind => return Unknown(Unready::NoRollout(kind.name().into())),
    };
    let exceeded = workload.exceeded_deadline().filter(|progress| {
        workload.is_observed() && written.is_none_or(|written| is_caused_by(written, progress, workload))
    });
    match (waiting, exceeded) {
        (None, _) => Current,
        (Some(_), Some(exceeded)) => Failed(Unready::DeadlineExceeded(exceeded.message.clone())),
        (Some(_), None) if workload.is_terminating() => {
            InProgress(Unready::BeingDeleted(workload.reference().into()))
        }
        (Some(why), None) => InProgress(why),
    }
}

fn deployment(deployment: &Workload) -> Option<Unready> {
    let (wanted, status) = (deployment.replicas(), &deployment.status);
    let (updated, ready) = (status.updated, status.available);
    if deployment.is_paused {
        (ready < wanted).then_some(Unready::PodsReady { ready, wanted })
    } else if updated < wanted {
        Some(Unready::PodsUpdated { updated, wanted, partition: 0 })
    } else if status.replicas > updated {
        Some(Unready::OldPodsRemain { updated, wanted, old: status.replicas - updated })
    } else {
        (ready < updated).then_some(Unready::PodsReady { ready, wanted: updated })
    }
}

/// A release that waits for a person, a time or an analysis has come as far as Petrel can verify.
/// The old pods can stay for long after a promotion.
fn argo_rollout(rollout: &Workload) -> Option<Unready> {
    let (wanted, status) = (rollout.replicas(), &rollout.status);
    // With blue-green, only the pods behind the active Service count as available.
    let counted = if rollout.strategy == Strategy::BlueGreen { wanted } else { status.replicas };
    if !rollout.is_paused && !rollout.argo.is_held {
        if status.updated < wanted {
            return Some(Unready::PodsUpdated { updated: status.updated, wanted, partition: 0 });
        } else if rollout.argo.is_releasing && status.available >= counted {
            return Some(Unready::NotPromoted);
        }
    }
    let wanted = wanted.max(counted);
    (status.available < wanted).then_some(Unready::PodsReady { ready: status.available, wanted })
}

/// Returns true if an exceeded progress deadline belongs to the rollout of these writes, and not to
/// an earlier one. The controller keeps the old condition until the new rollout makes progress.
/// Neither `observedGeneration` nor `lastTransitionTime` tells the two apart.
fn is_caused_by(written: &LastWrites, exceeded: &StatusCondition, deployment: &Workload) -> bool {
    let earlier: Option<Timestamp> = written.exceeded.as_ref().and_then(|at| at.parse().ok());
    !written.is_fault
        && written.ago_s >= deployment.progress_deadline_s.unwrap_or(0).into()
        && (earlier.is_none() || earlier != exceeded.last_update_time)
}

/// Corrects the result of [`by_status`]. A rollout counts as complete without the nodes that were
/// down before the change.
pub(super) fn by_pods(
    facts: &Facts,
    by_status: Readiness,
    change: &ChangeContext<'_>,
) -> Result<Readiness, Lack> {
    let workload = facts.workload()?;
    Ok(match &by_status {
        // When a node goes down, a DaemonSet counts its pod as misscheduled, not as unavailable.
        Current if workload.status.misscheduled > 0 => {
            Readiness::unless(facts.down_nodes(change.changed_at)?.reason_to_wait())
        }
        // After a rollback, a StatefulSet counts the pods below its partition as updated.
        Current if workload.strategy.partition() > 0 => {
            Readiness::unless(stateful_set::from_partition(workload, facts.pods()?))
        }
        // The status of a blue-green Rollout does not say whether the pods of its preview are ready.
        Current if workload.strategy == Strategy::BlueGreen && workload.argo.is_releasing => {
            let ready = of_newest_revision(facts)?.into_iter().filter(|pod| pod.is_ready()).count() as u32;
            let wanted = workload.status.updated;
            Readiness::unless((ready < wanted).then_some(Unready::PodsReady { ready, wanted }))
        }
        InProgress(_) if change.is_thorough => without_down_nodes(facts, change)?.unwrap_or(by_status),
        _ => by_status,
    })
}

/// Returns `None` if nodes that are down do not explain why a rollout is incomplete.
fn without_down_nodes(facts: &Facts, change: &ChangeContext<'_>) -> Result<Option<Readiness>, Lack> {
    let found = match moving_kind(facts)? {
        Some(Kind::StatefulSet) => stateful_set::without_down_nodes(facts, change),
        Some(Kind::DaemonSet) => daemon_set::without_down_nodes(facts, change),
        _ => Ok(None),
    };
    Ok(if_readable(found)?.flatten())
}

/// Returns the pods that somebody must delete before an incomplete rollout can continue.
pub fn blocking_pods(facts: &Facts, change: &ChangeContext<'_>) -> Result<Vec<ObjectRef>, Lack> {
    let pods = match moving_kind(facts)? {
        Some(Kind::StatefulSet) => Vec::from_iter(stateful_set::blocking_pod(facts, change)?),
        Some(Kind::DaemonSet) => daemon_set::blocking_pods(facts, change)?,
        _ => Vec::new(),
    };
    Ok(pods.into_iter().map(OfKind::reference).collect())
}

/// Returns the kind of a workload whose controller works on the present spec.
fn moving_kind(facts: &Facts) -> Result<Option<Kind>, Lack> {
    let workload = facts.workload()?;
    Ok((workload.is_observed() && !workload.is_terminating()).then_some(workload.kind))
}

/// Checks once whether a workload is rolled out, and no pod crash-loops or fails to pull its image.
/// Nodes that went down after `changed_at` make it unhealthy, because the change may be the cause.
pub async fn health(
    cluster: &Cluster,
    namespace: Option<&str>,
    kind: &str,
    name: &str,
    changed_at: Timestamp,
) -> Readiness {
    let known = by_word(&kind.to_ascii_lowercase());
    let Some(kind) = known.filter(|known| WORKLOADS.contains(known)) else {
        return Unknown(Unready::NoRollout(known.map_or(kind, |known| known.name()).into()));
    };
    let change = ChangeContext { now: cluster.now(), changed_at: Some(changed_at), ..Default::default() };
    let mut facts = Facts::about(kind.object(namespace, name));
    facts.readiness(cluster, |facts| healthy(facts, &change)).await
}

/// Pods that are being deleted do not count. If most pods are ready, neither do those that
/// Kubernetes cannot replace because their node is down.
pub(super) fn healthy(facts: &Facts, change: &ChangeContext<'_>) -> Result<Readiness, Lack> {
    let pods = facts.pods()?;
    if let Some(pod) = pods.iter().find(|pod| pod.in_trouble() && !pod.is_terminating()) {
        return Ok(Failed(Unready::PodInTrouble(pod.name().into())));
    }
    let are_most_ready = 2 * pods.iter().filter(|pod| pod.is_ready()).count() > pods.len();
    Ok(match by_status(facts.workload()?, None) {
        InProgress(_) if are_most_ready && without_down_nodes(facts, change)? == Some(Current) => Current,
        by_status => by_status,
    })
}
