//! Distinguishes slow rollouts from stuck ones.

use crate::views::Workload;
use model::Kind;

/// Maximum number of recoveries that extend a deadline. Flapping pods look like a recovery, too.
const MAX_RECOVERIES: u32 = 2;

/// The best state that a rollout has reached so far.
#[derive(Default)]
pub(super) struct RolloutProgress {
    generation: i64,
    fewest_left: Option<i64>,
    /// The highest number of unfinished pods since the rollout last made progress.
    most_left: i64,
    recoveries: u32,
}

impl RolloutProgress {
    /// Returns true if fewer pods are left to update than at any earlier check.
    /// A pod that becomes ready several times counts once.
    /// If somebody changes the workload, the count starts again.
    pub fn record_remaining(&mut self, generation: i64, left: i64) -> bool {
        let before = self.fewest_left.filter(|_| self.generation == generation);
        self.generation = generation;
        self.fewest_left = Some(before.map_or(left, |before| before.min(left)));
        let has_advanced = before.is_some_and(|before| left < before);
        self.most_left = if has_advanced || before.is_none() { left } else { self.most_left.max(left) };
        has_advanced
    }

    /// Returns true if the rollout has lost pods, for example with a node, and several of them have
    /// returned. Progress then counts from the current state. Call this only at the deadline.
    pub fn record_recovery(&mut self, left: i64) -> bool {
        let is_recovering =
            self.fewest_left.is_some_and(|fewest| fewest <= left) && left + 2 <= self.most_left;
        if !is_recovering || self.recoveries == MAX_RECOVERIES {
            return false;
        }
        (self.fewest_left, self.most_left, self.recoveries) = (Some(left), left, self.recoveries + 1);
        true
    }
}

/// Returns how much a rollout still has to do: pods to create, to make ready and to remove.
/// Returns `None` if the status is about an older generation, or if the object has no rollout.
pub(super) fn left(workload: &Workload) -> Option<i64> {
    let status = &workload.status;
    let [wanted, all, updated, ready, available] =
        [workload.replicas(), status.replicas, status.updated, status.ready, status.available].map(i64::from);
    match workload.kind {
        _ if !workload.is_observed() => None,
        Kind::Deployment | Kind::Rollout => {
            let old = all - updated;
            // The available pods include old ones, so subtract them to estimate the new ones.
            let new_available = (available - old).max(0);
            Some((wanted - updated).abs() + old + (wanted - new_available).max(0))
        }
        Kind::StatefulSet => Some((wanted - updated).max(0) + (wanted - ready).abs()),
        Kind::DaemonSet => Some((wanted - updated).max(0) + (wanted - available).max(0)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn left(kind: &str, seen: &Value) -> Option<i64> {
        super::left(&Workload::of(Kind::of_workload("", kind).unwrap(), seen))
    }

    /// Returns for each state of a Deployment with three pods whether it shows progress.
    fn advances(looks: &[(i64, i64, i64)]) -> Vec<bool> {
        let mut progress = RolloutProgress::default();
        let look = |&(updated, all, available): &(i64, i64, i64)| {
            let status = json!({"observedGeneration": 2, "updatedReplicas": updated, "replicas": all, "availableReplicas": available});
            let seen = json!({"metadata": {"generation": 2}, "spec": {"replicas": 3}, "status": status});
            progress.record_remaining(2, left("Deployment", &seen).expect("a rollout"))
        };
        looks.iter().map(look).collect()
    }

    #[test]
    fn each_new_pod_that_becomes_ready_is_progress() {
        let rolling = [
            (0, 3, 3),
            (1, 4, 3),
            (1, 4, 4),
            (1, 3, 3),
            (2, 4, 3),
            (2, 4, 4),
            (2, 3, 3),
            (3, 4, 4),
            (3, 3, 3),
        ];
        assert_eq!(advances(&rolling), [false, true, true, true, true, true, true, true, true]);
        let recreated = [(0, 3, 3), (0, 0, 0), (3, 3, 0), (3, 3, 1), (3, 3, 2), (3, 3, 3)];
        assert_eq!(advances(&recreated), [false, true, true, true, true, true]);
    }

    #[test]
    fn waiting_and_a_pod_that_keeps_restarting_do_not_count_as_progress() {
        let restarting = [(3, 3, 2), (3, 3, 2), (3, 3, 1), (3, 3, 2), (3, 3, 1), (3, 3, 2)];
        assert_eq!(advances(&restarting), [false; 6]);
    }

    #[test]
    fn a_change_by_somebody_else_resets_the_progress() {
        let mut progress = RolloutProgress::default();
        assert!(!progress.record_remaining(2, 5) && progress.record_remaining(2, 4));
        assert!(!progress.record_remaining(3, 20), "scaled up");
        assert!(progress.record_remaining(3, 19));
    }

    #[test]
    fn a_status_of_an_older_generation_is_ignored() {
        let seen = json!({"metadata": {"generation": 2}, "status": {"observedGeneration": 1}});
        assert_eq!(left("Deployment", &seen), None);
        assert_eq!(left("Job", &json!({})), None);
    }
}
