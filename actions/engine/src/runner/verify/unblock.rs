//! Completes rollouts that their controllers do not complete, and names the nodes that they skip.

use super::remaining::keeps_changed_pods;
use crate::runner::access::client::ClusterAccess;
use crate::runner::attempt::Attempt;
use crate::runner::lease::Result;
use crate::runner::permit::permits::Sending;
use crate::runner::records::history::History;
use cluster::footprint::writes_template;
use cluster::readiness::{ChangeContext, Facts, Readiness, Unready, blocking_pods};
use cluster::{Cluster, ClusterError, Permit};
use model::{Condition, ObjectRef, Phase, Plan, Step, kinds};
use std::collections::BTreeSet;

/// Maximum number of nodes that a message names.
const MAX_NAMED_NODES: usize = 10;

/// Deletes the pods that block an incomplete rollout, if the plan allows that. Returns the
/// rollout's readiness afterwards.
pub async fn unblock(
    attempt: &Attempt<'_>,
    facts: &mut Facts,
    change: &ChangeContext<'_>,
    why: Unready,
) -> Result<Readiness> {
    let is_moving = !matches!(why, Unready::NotObserved | Unready::BeingDeleted(_));
    let (object, Some(workload)) = (&facts.reference, facts.existing().filter(|_| is_moving)) else {
        return Ok(Readiness::InProgress(why));
    };
    if Box::pin(keeps_changed_pods(&attempt.access, attempt.footprints(), object, workload)).await {
        return Ok(Readiness::Failed(why));
    }
    // Nobody has approved the rollout of a template that somebody else has written since.
    if !may_unblock(&attempt.access, attempt.history(), object)
        || attempt.footprints().overwritten(object, workload).is_some()
    {
        return Ok(Readiness::InProgress(why));
    }
    let pods =
        facts.decide(&attempt.access.cluster, |facts| blocking_pods(facts, change)).await.unwrap_or_default();
    let phase = if attempt.access.is_undoing { Phase::Undo } else { Phase::Act };
    if !pods.is_empty()
        && let Ok(permit) = attempt.permits.check(attempt.history(), phase, Sending::Change).await?
    {
        return Ok(Readiness::InProgress(delete_all(&attempt.access, pods, &permit).await));
    }
    Ok(Readiness::InProgress(why))
}

/// The undo of a changed pod template may delete pods too, because they must not keep the change.
fn may_unblock(access: &ClusterAccess<'_>, history: History<'_>, workload: &ObjectRef) -> bool {
    let plan = history.plan;
    let mut undo = plan.undoable(history.records).into_iter().map(|index| &plan.undo[index]);
    let is_changed = plan.blast.with_new_template.iter().any(|changed| changed.is_same(workload));
    let restores_template = |undo: &Step| undo.object() == Some(workload) && writes_template(undo);
    plan.steps.iter().any(|step| matches!(step, Step::Unblock { object } if object == workload))
        || access.is_undoing && is_changed && undo.any(restores_template)
}

/// Deletes the pods until a deletion fails.
async fn delete_all(access: &ClusterAccess<'_>, pods: Vec<ObjectRef>, permit: &Permit) -> Unready {
    for pod in &pods {
        if let Err(error) = delete(access, pod, permit).await {
            return Unready::BlockedByPod { pod: pod.name.clone(), error: error.to_string() };
        }
        tracing::info!(pod = pod.name, "replacing a pod that blocks a rollout");
    }
    Unready::ReplacingPods(pods.into_iter().map(|pod| pod.name).collect())
}

async fn delete(access: &ClusterAccess<'_>, pod: &ObjectRef, permit: &Permit) -> Result<(), ClusterError> {
    let cluster = if access.is_undoing { access.cluster.clone() } else { access.as_requester()? };
    cluster.delete(permit, pod, None).await.map(drop)
}

/// Names the nodes that a verified rollout has not reached: `node-3, which is down`.
pub async fn skipped_nodes(cluster: &Cluster, plan: &Plan) -> Option<String> {
    let unblocked = plan.steps.iter().filter_map(|step| match step {
        Step::Unblock { object } => Some(object),
        _ => None,
    });
    let verified = plan.verify.conditions.iter().filter_map(|condition| match condition {
        Condition::RolloutComplete { object } if kinds![StatefulSet, DaemonSet].contains(&object.kind) => {
            Some(object)
        }
        _ => None,
    });
    let (workloads, mut down) = (BTreeSet::from_iter(unblocked.chain(verified)), BTreeSet::new());
    for object in workloads {
        let mut facts = Facts::about(object.clone());
        if let Ok(nodes) = facts.decide(cluster, |facts| facts.down_nodes(None)).await {
            down.extend(nodes.before_change);
        }
    }
    let names = Vec::from_iter(down.iter().take(MAX_NAMED_NODES).map(String::as_str)).join(", ");
    match down.len() {
        0 => None,
        1 => Some(format!("{names}, which is down")),
        count if count > MAX_NAMED_NODES => Some(format!("{count} nodes, which are down: {names}, ...")),
        _ => Some(format!("{names}, which are down")),
    }
}
