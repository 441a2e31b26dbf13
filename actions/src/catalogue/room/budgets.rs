//! Says which disruption budgets a change meets.

use cluster::views::{Budget, Listing, Pod, View};
use cluster::{Cluster, ClusterError, PartialList};
use model::{BlastRadius, Danger, Note};

/// Maximum number of budgets that Petrel reads.
const MAX_BUDGETS: u32 = 5_000;
/// Maximum number of blocking budgets that a plan names.
const MAX_NAMED: usize = 5;

pub struct DisruptionBudgets(PartialList<Budget>);

pub async fn budgets(cluster: &Cluster, namespace: Option<&str>) -> Result<DisruptionBudgets, ClusterError> {
    let listing = Listing::of(namespace).at_most(MAX_BUDGETS);
    cluster.readable_views("disruption budgets", listing).await.map(DisruptionBudgets)
}

impl DisruptionBudgets {
    /// Adds the disruption budgets that select these pods, with notes about budgets at their limit.
    /// Use this function for actions that ignore disruption budgets: rollouts, scaling and
    /// forced deletions.
    pub fn add_to_blast(&self, pods: &[Pod], blast: &mut BlastRadius) {
        blast.notes.extend(self.0.unknown.clone().map(Note::Unread));
        for budget in self.of(pods) {
            blast.budgets.push(format!("{} ({} more)", budget.name(), budget.allowed));
        }
        blast.notes.extend(self.warnings(pods).into_iter().map(Note::Danger));
    }

    /// Returns a warning for each budget of these pods that allows no disruption.
    pub fn warnings(&self, pods: &[Pod]) -> Vec<Danger> {
        let spent = self.of(pods).filter(|budget| budget.allowed == 0);
        spent.map(|budget| Danger::BudgetIgnored { budget: budget.name().into() }).collect()
    }

    /// Returns why Kubernetes refuses to evict a ready pod, however long Petrel waits.
    pub fn why_never_evicted(&self, pod: &Pod) -> Option<String> {
        let name = pod.name();
        match Vec::from_iter(self.of(std::slice::from_ref(pod))).as_slice() {
            [] => None,
            [only] => only.never_allows().then(|| {
                format!(
                    "disruption budget {} needs all {} pods, so it forbids evicting {name}",
                    only.name(),
                    only.expected
                )
            }),
            _ => {
                Some(format!("{name} has several disruption budgets, and Kubernetes cannot evict such a pod"))
            }
        }
    }

    /// Describes each budget that blocks an eviction now, with a pod that has to wait for it.
    pub fn blockers(&self, pods: &[Pod]) -> Vec<Note> {
        let describe = |budget: &Budget| {
            let mut waiting = pods.iter().filter(|pod| budget.selects(pod) && !pod.is_pending());
            let (pod, others) = (waiting.next()?.name(), waiting.count());
            let (budget_name, pod) =
                (format!("{}/{}", budget.namespace().unwrap_or_default(), budget.name()), pod.to_string());
            Some(match budget.never_allows() {
                true => Note::BudgetNeedsAll { budget: budget_name, pod, others, all: budget.expected },
                false => Note::BudgetSpent {
                    budget: budget_name,
                    pod,
                    others,
                    needs: budget.desired,
                    has: budget.healthy,
                },
            })
        };
        self.of(pods).filter(|budget| budget.allowed == 0).filter_map(describe).collect()
    }

    /// Adds notes about budgets that block evictions. `may_name` is false if some readers of the
    /// request may not see their namespaces (G13).
    pub fn add_eviction_note(&self, pods: &[Pod], may_name: bool, blast: &mut BlastRadius) {
        blast.notes.extend(self.0.unknown.clone().map(Note::Unread));
        let blockers = self.blockers(pods);
        let named = if may_name { blockers.len().min(MAX_NAMED) } else { 0 };

        blast.notes.extend(blockers.iter().take(named).cloned());
        if blockers.len() > named {
            blast.notes.push(Note::BudgetsBlock { count: blockers.len() - named, are_more: named > 0 });
        }
        if self.of(pods).next().is_some() {
            blast.budgets.push("respected".into());
        }
        let has_several = |pod: &Pod| self.0.items.iter().filter(|budget| budget.selects(pod)).count() > 1;
        // Kubernetes ignores the budgets of a pod that has not started.
        if pods.iter().any(|pod| !pod.is_pending() && has_several(pod)) {
            blast.notes.push(Note::SeveralBudgets);
        }
    }

    /// Returns the budgets that select one of these pods.
    fn of(&self, pods: &[Pod]) -> impl Iterator<Item = &Budget> {
        self.0.items.iter().filter(|budget| pods.iter().any(|pod| budget.selects(pod)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_drain_warns_of_a_pod_with_several_budgets() {
        let budget = json!({"spec": {"selector": {}}, "status": {"disruptionsAllowed": 1}});
        for (count, phase, warnings) in [(1, "Running", 0), (2, "Running", 1), (2, "Pending", 0)] {
            let budgets =
                DisruptionBudgets(PartialList { items: vec![Budget::from(&budget); count], unknown: None });
            let mut blast = BlastRadius::default();
            budgets.add_eviction_note(&[Pod::from(&json!({"status": {"phase": phase}}))], true, &mut blast);
            assert_eq!(blast.notes.len(), warnings, "{count} budgets, {phase}");
        }
    }
}
