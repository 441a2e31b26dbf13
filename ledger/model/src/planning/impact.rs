//! The risk and the impact of a change.

use crate::{Danger, Note, ObjectRef};
use serde::{Deserialize, Serialize};
use std::fmt;

/// How much harm an action can do if it goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Risk {
    /// Easily undone, no interruption expected (scale up, resume).
    Low,
    /// Interrupts part of a workload (restart, scale down, delete one pod).
    Medium,
    /// Can interrupt a whole workload or cannot be undone (scale to zero, new image).
    High,
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Risk::Low => "low",
            Risk::Medium => "medium",
            Risk::High => "high",
        })
    }
}

/// The impact of a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BlastRadius {
    /// Number of pods that are replaced, removed or added.
    pub pods: u32,
    pub change: PodChange,
    /// Number of pods of the workload before the change.
    pub total_pods: u32,
    /// The highest percentage of any workload, if the plan can change several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub highest_percent: Option<u32>,
    /// Which objects change, such as `100 Nodes` or `2 new, 1 removed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<String>,
    /// Disruption budgets of these pods, with the number of disruptions that they still allow.
    /// Example: `checkout-pdb (1 more)`.
    pub budgets: Vec<String>,
    /// The warnings that approvers read.
    pub notes: Vec<Note>,
    /// The warnings in `notes` which predict an outage, lost data or an incomplete rollout. If a
    /// new one appears before the first change, Petrel asks again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub serious_warnings: Vec<Danger>,
    /// Evidence as pairs of label and value, such as `forecast` and `MAPE 6 %`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub facts: Vec<(String, String)>,
    /// Like `facts`, but the values are free text from the cluster, which rooms do not see (G12).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quotes: Vec<(String, String)>,
    /// Why a person must approve the change, even if the policy allows it without approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval_reason: Option<Danger>,
    /// Whether the change conflicts with the manifests of a GitOps tool or Helm, so that people
    /// should change the manifests instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_manifests: bool,
    /// Seconds until a GitOps tool will have reverted the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverted_in_s: Option<u32>,
    /// Whether pods were already failing when Petrel made the plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_failing: bool,
    /// Uids of pods that were not ready when Petrel planned to delete another pod of their workload.
    /// Verification does not wait for them. The digest omits them, because readiness changes often.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unready_pods: Vec<String>,
    /// The nodes of a growing pool that were not ready. While they stay so, verification does not
    /// wait for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unready_nodes: Vec<String>,
    /// The existing workloads that `apply`, Helm or a runbook's `set` gives another pod template.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with_new_template: Vec<ObjectRef>,
    /// The warning in `notes` which says that the change or its undo deletes volume claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_loss: Option<Danger>,
    /// Whether Kubernetes cannot undo a part of the change. A warning in `notes` names it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_irreversible: bool,
}

impl BlastRadius {
    pub fn note_lines(&self) -> Vec<String> {
        Note::lines(&self.notes)
    }

    pub fn add_serious_warning(&mut self, warning: Danger) {
        if !self.serious_warnings.contains(&warning) {
            self.notes.push(Note::Danger(warning.clone()));
            self.serious_warnings.push(warning);
        }
    }

    /// Adds a warning that a person must read before the change runs.
    pub fn demand_approval(&mut self, warning: Danger) {
        self.add_serious_warning(warning.clone());
        self.approval_reason = Some(warning);
    }

    /// Returns true if people who have approved this impact know each danger of a `newer` one (G3).
    /// The digest does not cover them. For example, the same change may now delete volumes.
    pub fn covers_dangers_of(&self, newer: &BlastRadius) -> bool {
        let is_known =
            |danger| self.serious_warnings.iter().chain(&self.approval_reason).any(|seen| seen == danger);
        (newer.approval_reason.is_none() || self.approval_reason.is_some())
            && newer.serious_warnings.iter().chain(&newer.approval_reason).all(is_known)
    }

    /// Counts the affected pods of one more workload. A mix of different changes counts as
    /// `Replaced`, which cards show as "changes".
    pub fn add_pods(&mut self, change: PodChange, pods: u32, total_pods: u32) {
        self.count_pods(change, pods);
        self.total_pods = self.total_pods.saturating_add(total_pods);
        self.record_share(pods, total_pods);
    }

    /// Like [`BlastRadius::add_pods`], but leaves the total and the highest percentage alone.
    pub fn count_pods(&mut self, change: PodChange, pods: u32) {
        if pods > 0 {
            self.change = if self.pods == 0 || self.change == change { change } else { PodChange::Replaced };
        }
        self.pods = self.pods.saturating_add(pods);
    }

    /// Records that the plan affects `pods` of the `total_pods` of one workload.
    pub fn record_share(&mut self, pods: u32, total_pods: u32) {
        self.highest_percent = self.highest_percent.max(Some(percentage(pods, total_pods)));
    }

    /// The changed pods as a percentage of the pods before. Can exceed 100. It is at least the
    /// percentage of each workload, so that a large workload cannot hide a small one.
    pub fn percent(&self) -> u32 {
        percentage(self.pods, self.total_pods).max(self.highest_percent.unwrap_or(0))
    }

    /// Describes the impact: `3 of 3 pods (100 %)`, `adds 4 pods (2 → 6)` or `removes 1 of 3 pods
    /// (33 %)`. If no pods are affected, returns the number of objects, such as `100 Nodes`.
    pub fn words(&self) -> String {
        let count = |pods: u32| if pods == 1 { "1 pod".to_string() } else { format!("{pods} pods") };
        let overall = percentage(self.pods, self.total_pods);
        let share_of_one =
            (self.percent() > overall).then(|| format!("{} % of one workload", self.percent()));
        match (self.pods, self.total_pods, self.change) {
            (0, _, _) => self.objects.as_deref().unwrap_or("no pods").to_string(),
            (pods, 0, PodChange::Added) => format!("adds {}", count(pods)),
            (pods, of, PodChange::Added) => {
                let highest = share_of_one.map(|share| format!(", {share}")).unwrap_or_default();
                format!("adds {} ({of} → {}{highest})", count(pods), u64::from(of) + u64::from(pods))
            }
            (pods, 0, _) => count(pods),
            (pods, of, change) => {
                let removes = if change == PodChange::Removed { "removes " } else { "" };
                let share = share_of_one.unwrap_or_else(|| format!("{overall} %"));
                // A plan can count more pods than exist, but "5 of 1 pod" looks like a mistake.
                if pods > of {
                    return format!("{removes}{} ({of} before, {share})", count(pods));
                }
                format!("{removes}{pods} of {} ({share})", count(of))
            }
        }
    }
}

/// Returns 100 if a workload without pods gets some, so that rules on the percentage apply.
fn percentage(pods: u32, total_pods: u32) -> u32 {
    let from_zero = if pods > 0 { 100 } else { 0 };
    let percent = (u64::from(pods) * 100).checked_div(total_pods.into()).unwrap_or(from_zero);
    u32::try_from(percent).unwrap_or(u32::MAX)
}

/// What happens to the pods of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PodChange {
    /// New pods replace the old ones.
    #[default]
    Replaced,
    /// The workload gets more pods.
    Added,
    /// The workload gets fewer pods.
    Removed,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_count_as_added_only_if_no_workload_loses_pods() {
        let mut blast = BlastRadius::default();
        blast.add_pods(PodChange::Added, 2, 4);
        assert_eq!(blast.words(), "adds 2 pods (4 → 6)");
        blast.add_pods(PodChange::Removed, 1, 2);
        assert_eq!(blast.words(), "3 of 6 pods (50 %)");
    }

    #[test]
    fn an_approval_covers_only_the_dangers_that_people_have_seen() {
        let deletes = |name: &str| Danger::DeletesData { object: name.into() };
        let demanding = |names: &[&str]| {
            let mut blast = BlastRadius::default();
            names.iter().for_each(|name| blast.demand_approval(deletes(name)));
            blast
        };
        assert!(demanding(&["a", "b"]).covers_dangers_of(&demanding(&["a"])));
        assert!(!demanding(&["b"]).covers_dangers_of(&demanding(&["a", "b"])), "the last reason is the same");

        let mut warned = BlastRadius::default();
        warned.add_serious_warning(deletes("a"));
        assert!(!warned.covers_dangers_of(&demanding(&["a"])), "perhaps no person has read it");
        let quoted = BlastRadius { notes: warned.notes.clone(), ..BlastRadius::default() };
        assert!(!quoted.covers_dangers_of(&warned), "a webhook can put any sentence into the notes");
    }

    #[test]
    fn a_stored_warning_opens_as_a_value_or_as_the_sentence_of_an_earlier_version() {
        let earlier: Danger = serde_json::from_value("revision 2 was rolled back".into()).unwrap();
        assert_eq!(earlier.to_string(), "revision 2 was rolled back");
        for danger in [
            earlier,
            Danger::ExternalChange,
            Danger::AfterFailure(Box::new(Danger::Partition { workload: "db".into(), partition: 2 })),
        ] {
            assert_eq!(serde_json::from_value::<Danger>(serde_json::json!(danger)).unwrap(), danger);
        }
    }

    #[test]
    fn a_large_workload_does_not_hide_a_small_one() {
        let mut blast = BlastRadius::default();
        blast.add_pods(PodChange::Replaced, 2, 2);
        blast.add_pods(PodChange::Added, 1, 98);
        assert_eq!((blast.percent(), blast.words()), (100, "3 of 100 pods (100 % of one workload)".into()));
    }

    #[test]
    fn the_impact_says_whether_pods_come_or_go() {
        let blast =
            |pods, total_pods, change| BlastRadius { pods, total_pods, change, ..BlastRadius::default() };
        for (blast, words, percent) in [
            (blast(498, 2, PodChange::Added), "adds 498 pods (2 → 500)", 24_900),
            (blast(1, 0, PodChange::Added), "adds 1 pod", 100),
            (blast(1, 3, PodChange::Removed), "removes 1 of 3 pods (33 %)", 33),
            (blast(3, 3, PodChange::Replaced), "3 of 3 pods (100 %)", 100),
            (blast(5, 1, PodChange::Replaced), "5 pods (1 before, 500 %)", 500),
            (blast(0, 3, PodChange::Replaced), "no pods", 0),
            (blast(u32::MAX, 1, PodChange::Added), "adds 4294967295 pods (1 → 4294967296)", u32::MAX),
        ] {
            assert_eq!((blast.words().as_str(), blast.percent()), (words, percent));
        }
    }

    #[test]
    fn a_change_of_nodes_does_not_look_as_if_it_had_no_impact() {
        let blast = BlastRadius { objects: Some("100 Nodes".into()), ..BlastRadius::default() };
        assert_eq!(blast.words(), "100 Nodes");
        assert_eq!(BlastRadius { pods: 2, total_pods: 2, ..blast }.words(), "2 of 2 pods (100 %)");
    }
}
