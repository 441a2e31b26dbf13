//! Counts the pods that effects replace, add and remove. Each pod counts once. Does no I/O.

use model::{BlastRadius, ObjectRef, PodChange};
use std::collections::{BTreeMap, BTreeSet};

/// The affected pods of each workload.
#[derive(Default)]
pub(super) struct Tally(BTreeMap<ObjectRef, PodCount>);

#[derive(Default)]
pub(super) struct PodCount {
    /// The pods before the plan, if Petrel has counted them.
    total: Option<u32>,
    /// The most pods that one effect on the workload replaces.
    replaced: u32,
    /// The names of the pods that effects change one by one.
    single: BTreeSet<String>,
    /// The replicas during the run, in order. A runbook can scale down and up again.
    replicas: Vec<u32>,
    /// The pods that the actions in a runbook have counted.
    by_actions: BlastRadius,
}

impl Tally {
    pub fn of(&mut self, workload: &ObjectRef) -> &mut PodCount {
        self.0.entry(key(workload)).or_default()
    }

    pub fn add_to(&self, blast: &mut BlastRadius) {
        let highest = blast.highest_percent;
        for count in self.0.values() {
            let BlastRadius { change, pods, total_pods, .. } = count.sum();
            blast.add_pods(change, pods, total_pods);
        }
        // An action on one workload may still correct its number of pods.
        if self.0.len() == 1 {
            blast.highest_percent = highest;
        }
    }
}

/// Returns the impact of a change from one number of pods to another.
pub fn scaled(from: u32, to: u32) -> BlastRadius {
    let mut count = PodCount::default();
    count.scale(from, to);
    count.sum()
}

/// Identifies a workload. The reference in a plan's target or in a pod can lack version and uid.
pub(super) fn key(workload: &ObjectRef) -> ObjectRef {
    ObjectRef::new("", &workload.kind, workload.namespace.as_deref(), &workload.name)
}

impl PodCount {
    pub fn replace(&mut self, pods: u32, total: u32) {
        self.replaced = self.replaced.max(pods);
        self.total = self.total.max(Some(total));
    }

    pub fn change_pod(&mut self, name: &str, total: u32) {
        self.single.insert(name.into());
        // A pod that has ended is not in the total of its workload.
        self.replace(self.single.len() as u32, total.max(self.single.len() as u32));
    }

    pub fn scale(&mut self, from: u32, to: u32) {
        self.replicas.extend([from, to]);
    }

    pub fn add_action(&mut self, blast: &BlastRadius) {
        self.by_actions.count_pods(blast.change, blast.pods);
        self.replace(0, blast.total_pods);
    }

    pub fn sum(&self) -> BlastRadius {
        let [first, lowest, highest] =
            [self.replicas.first(), self.replicas.iter().min(), self.replicas.iter().max()]
                .map(|count| count.copied().unwrap_or(0));
        let (total_pods, scaled) = (self.total.unwrap_or(first), highest - lowest);
        let mut sum = BlastRadius { total_pods, ..BlastRadius::default() };
        sum.count_pods(PodChange::Replaced, self.replaced);
        sum.count_pods(PodChange::Removed, first - lowest);
        sum.count_pods(PodChange::Added, highest - first);
        if highest == first {
            // A removed pod is not also replaced.
            sum.pods = sum.pods.min(total_pods.max(scaled));
        }
        sum.count_pods(self.by_actions.change, self.by_actions.pods);
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(count: impl FnOnce(&mut PodCount)) -> String {
        let (mut tally, mut blast) = (Tally::default(), BlastRadius::default());
        count(tally.of(&model::examples::object("web")));
        tally.add_to(&mut blast);
        blast.words()
    }

    #[test]
    fn pods_that_come_or_go_count_whatever_the_rollout_replaces() {
        for (replaced, replicas, expected) in [
            (0, &[6, 1][..], "removes 5 of 6 pods (83 %)"),
            (6, &[6, 1], "6 of 6 pods (100 %)"),
            (6, &[6, 12], "12 pods (6 before, 200 %)"),
            (0, &[6, 20_000], "adds 19994 pods (6 → 20000)"),
            (0, &[6, 7, 8], "adds 2 pods (6 → 8)"),
            (0, &[6, 0, 6], "removes 6 of 6 pods (100 %)"),
            (0, &[6, 0, 9], "9 pods (6 before, 150 %)"),
            (0, &[], "no pods"),
        ] {
            let found = words(|count| {
                count.replace(replaced, 6);
                replicas.windows(2).for_each(|pair| count.scale(pair[0], pair[1]));
            });
            assert_eq!(found, expected, "{replaced} replaced, {replicas:?}");
        }
    }

    #[test]
    fn a_pod_counts_once_however_many_effects_it_has() {
        let change =
            |count: &mut PodCount| ["a", "b", "a"].into_iter().for_each(|pod| count.change_pod(pod, 4));
        assert_eq!(words(change), "2 of 4 pods (50 %)");
        let with_rollout = words(|count| {
            change(count);
            count.replace(4, 4);
        });
        assert_eq!(with_rollout, "4 of 4 pods (100 %)");
    }

    #[test]
    fn an_action_without_pods_does_not_hide_the_total_of_its_target() {
        let found = words(|count| {
            count.add_action(&BlastRadius::default());
            count.add_action(&BlastRadius { pods: 7, total_pods: 7, ..BlastRadius::default() });
        });
        assert_eq!(found, "7 of 7 pods (100 %)");
    }
}
