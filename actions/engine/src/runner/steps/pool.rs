//! The undo of a pool's growth removes only the nodes that the run has added, after their drain (G7).
//! A pool of Cluster API that shrinks deletes the machines with a mark first, and otherwise any.

use crate::runner::records::effect::Intent;
use crate::runner::records::history::History;
use cluster::footprint::patched;
use cluster::views::{Machine, MachineDeployment, OfKind, Pod, Replicas, View};
use cluster::{Cluster, ClusterError, ListMemory, Permit, Result};
use model::{ObjectRef, Phase, Plan, RequestId, Step, action_name};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::{self, Display};

/// Why a pool must not shrink now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Pods(usize),
    /// Each MachineSet would lose a share of its machines, marked or not.
    Rollout,
    OlderMachine,
    Uncordoned,
}

impl Obstacle {
    pub fn passes_by_itself(self) -> bool {
        matches!(self, Obstacle::Pods(_) | Obstacle::Rollout)
    }
}

impl Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Pods(1) => f.write_str("1 pod remains on the added nodes"),
            Obstacle::Pods(count) => write!(f, "{count} pods remain on the added nodes"),
            Obstacle::Rollout => f.write_str("the pool is replacing its machines"),
            Obstacle::OlderMachine => f.write_str("it could remove a node that Petrel has not added"),
            Obstacle::Uncordoned => f.write_str("somebody has uncordoned one of the added nodes"),
        }
    }
}

/// Returns true if an action for nodes sets the size of a pool of Cluster API with this step.
pub(crate) fn is_resized_by(plan: &Plan, step: &Step) -> bool {
    matches!(plan.action.as_str(), action_name::PREPARE | action_name::SCALE_NODES)
        && step.object().is_some_and(|object| object.kind == MachineDeployment::KIND)
        && step.sets_replicas()
}

pub(crate) async fn machine_names(cluster: &Cluster, pool: &ObjectRef) -> Result<Vec<String>> {
    Ok(Machine::of_pool(cluster, pool).await?.iter().map(|one| one.name().to_string()).collect())
}

/// The way back from the growth of a pool.
pub(crate) struct GiveBack<'a> {
    pool: &'a ObjectRef,
    /// The names of the machines that the pool had before it grew.
    earlier: Option<Vec<String>>,
    /// The size to which the pool returns.
    size: u32,
    request: RequestId,
}

impl<'a> GiveBack<'a> {
    /// Returns `None` unless the undo step shrinks a pool. `live` is the step's object.
    pub fn of(history: History<'_>, request: RequestId, undo: &'a Step, live: &Value) -> Option<Self> {
        let pool = undo.object().filter(|_| is_resized_by(history.plan, undo))?;
        let size = Replicas::of(&patched(undo, live)).or_default();
        let growth = history.changes_of(pool).find(|record| record.phase == Phase::Act)?;
        let earlier = Intent::deserialize(&growth.intent).ok().and_then(|intent| intent.machines);
        (size < Replicas::of(live).or_default()).then_some(GiveBack { pool, earlier, size, request })
    }

    /// Marks the added machines, cordons their nodes, and evicts as many pods as budgets allow.
    /// Call it again until it returns no obstacle. Then the pool can shrink.
    pub async fn drain(&self, permit: &Permit, cluster: &Cluster) -> Result<Option<Obstacle>> {
        let machines = Machine::of_pool(cluster, self.pool).await?;
        let added = match added(&machines, self.earlier.as_deref(), self.size) {
            Ok(added) => added,
            Err(obstacle) => return Ok(Some(obstacle)),
        };
        let mut nodes = Vec::new();
        for machine in added {
            // Mark before the drain, because a GitOps tool can shrink the pool if the drain fails.
            if !machine.is_marked() {
                cluster.mark_machine(permit, machine, true).await?;
            }
            let Some(node) = machine.find_node(cluster).await? else { continue };
            if !cluster.cordon_once(permit, &node, self.request).await? {
                cluster.mark_machine(permit, machine, false).await?;
                return Ok(Some(Obstacle::Uncordoned));
            }
            // Pods cannot leave a node that does not respond.
            if !node.is_silent() {
                nodes.push(node.name().to_string());
            }
        }
        let mut left = 0;
        for node in &nodes {
            left += evict_pods(permit, cluster, node).await?;
        }
        Ok((left > 0).then_some(Obstacle::Pods(left)))
    }

    /// Tells people why the pool keeps its nodes, and how to go on.
    pub fn kept_because(&self, why: impl Display) -> String {
        format!(
            "{} {} keeps its size, because {why}. Cluster API deletes Machines with the annotation \
             cluster.x-k8s.io/delete-machine first. Check these, and then lower the replicas to {}",
            self.pool.kind, self.pool.name, self.size
        )
    }
}

/// Returns the machines that must go. Of the new machines, the oldest are those that the run has
/// added. Later ones replace machines that have failed.
fn added<'a>(
    machines: &'a [Machine],
    earlier: Option<&[String]>,
    size: u32,
) -> Result<Vec<&'a Machine>, Obstacle> {
    let living: Vec<&Machine> = machines.iter().filter(|one| !one.is_terminating()).collect();
    let surplus = living.len().saturating_sub(size as usize);
    if surplus == 0 {
        return Ok(Vec::new());
    }
    let sets: BTreeSet<_> = living.iter().filter_map(|one| Some(&one.controller()?.uid)).collect();
    if sets.len() > 1 {
        return Err(Obstacle::Rollout);
    }
    let earlier: BTreeSet<&str> = earlier.ok_or(Obstacle::OlderMachine)?.iter().map(String::as_str).collect();
    let (old, mut new): (Vec<_>, Vec<_>) = living.into_iter().partition(|one| earlier.contains(one.name()));
    if new.len() < surplus || old.into_iter().any(Machine::is_marked) {
        return Err(Obstacle::OlderMachine);
    }
    new.sort_by_key(|one| (!one.is_marked(), one.created_at()));
    new.truncate(surplus);
    Ok(new)
}

/// Returns the number of pods that it has found. Leaves pods that tolerate a cordon to Cluster API,
/// because they would return.
async fn evict_pods(permit: &Permit, cluster: &Cluster, node: &str) -> Result<usize> {
    let mut pods = Pod::to_move(cluster, node, &ListMemory::default()).await?;
    pods.retain(|pod| !pod.tolerates_cordon());
    for pod in pods.iter().filter(|pod| !pod.is_terminating()) {
        // The next round counts a pod that stays. An error could name a hidden namespace (G13).
        if let Err(error) = cluster.evict(permit, &pod.reference()).await
            && !matches!(error, ClusterError::Budget { .. })
        {
            tracing::info!(%error, node, "cannot evict a pod");
        }
    }
    Ok(pods.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Reads machines such as `a b* c- d@`, in the order of their creation. `*` has a mark, `-` is
    /// being deleted, and `@` belongs to another MachineSet.
    fn machines(text: &str) -> Vec<Machine> {
        let machine = |(minute, word): (usize, &str)| {
            let (time, set) =
                (format!("2026-01-01T00:0{minute}:00Z"), if word.ends_with('@') { "2" } else { "1" });
            let owner = json!({"apiVersion": "v1", "kind": "MachineSet", "name": set, "uid": set, "controller": true});
            let metadata = json!({"name": word[..1], "creationTimestamp": time, "ownerReferences": [owner],
                "deletionTimestamp": word.ends_with('-').then_some(&time),
                "annotations": word.ends_with('*').then(|| Machine::mark_patch(true)["metadata"]["annotations"].take())});
            Machine::read(&json!({"metadata": metadata})).unwrap()
        };
        let mut all: Vec<Machine> = text.split(' ').enumerate().map(machine).collect();
        all.reverse();
        all
    }

    #[test]
    fn only_machines_that_the_run_has_added_are_given_back() {
        let earlier = ["a", "b"].map(String::from);
        for (pool, expected) in [
            ("a b c d", Ok("cd")),
            ("a b c", Ok("c")),
            ("a b", Ok("")),
            // The machine `e` replaces `b`.
            ("a c d e", Ok("cd")),
            ("a b- c d", Ok("c")),
            ("a c d e*", Ok("ec")),
            ("a* b c d", Err(Obstacle::OlderMachine)),
            ("a b c d e@", Err(Obstacle::Rollout)),
        ] {
            let all = machines(pool);
            let found =
                added(&all, Some(&earlier), 2).map(|found| found.iter().map(|one| one.name()).collect());
            assert_eq!(found, expected.map(String::from), "{pool}");
        }
        let all = machines("a b c");
        assert_eq!(added(&all, Some(&earlier), 1).err(), Some(Obstacle::OlderMachine));
        assert_eq!(added(&all, None, 2).err(), Some(Obstacle::OlderMachine));
    }
}
