//! Counts the pods that the steps of a runbook affect, for approvers and for the policy.

use crate::catalogue::NO_REPLICA;
use ledger::{BlastRadius, ObjectRef, PodChange};
use std::collections::{BTreeMap, BTreeSet};

/// The pods that `set`, `delete` and `exec` steps affect. Catalogue actions count their own pods.
#[derive(Default)]
pub struct Impact {
    /// Uids of the pods that the run changes, deletes or replaces.
    pub pods: BTreeSet<String>,
    /// Uids of all pods of the affected workloads.
    pub of: BTreeSet<String>,
    /// The workloads whose pods a catalogue action has already added to the total.
    pub counted: BTreeSet<String>,
    pub replicas: BTreeMap<ObjectRef, ReplicaRange>,
    /// For each namespace, the uids of controllers with the uids of their pods.
    pub owned: BTreeMap<Option<String>, Vec<(String, String)>>,
}

/// The numbers of replicas that a workload has during a run. A runbook can scale down and up again.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaRange {
    pub first: i64,
    pub lowest: i64,
    pub highest: i64,
}

impl Impact {
    pub fn add_to(&self, blast: &mut BlastRadius) {
        let count = |pods: u64| u32::try_from(pods).unwrap_or(u32::MAX);
        let scaled: u64 = self.replicas.values().map(|range| range.highest.abs_diff(range.lowest)).sum();
        if scaled > 0 && self.pods.is_empty() && blast.pods == 0 {
            blast.change = if self.replicas.values().all(|range| range.highest == range.first) {
                PodChange::Removed
            } else if self.replicas.values().all(|range| range.lowest == range.first) {
                PodChange::Added
            } else {
                PodChange::Replaced
            };
            blast.total_pods = count(self.replicas.values().map(|range| range.first.unsigned_abs()).sum());
        }
        let stops_all = self.replicas.values().any(|range| range.lowest == 0 && range.first > 0);
        if stops_all && !blast.notes.iter().any(|note| note == NO_REPLICA) {
            blast.notes.push(NO_REPLICA.into());
        }
        blast.pods = blast.pods.saturating_add(count(self.pods.len() as u64 + scaled));
        blast.total_pods = blast.total_pods.saturating_add(count(self.of.len() as u64));
    }
}
