//! The standing plan that moves the spare nodes of a pool.

use super::{ActivePlan, PlanTerms, PreviousScaling, SafetyLevel, StandingPlan};
use crate::{ObjectRef, RequestId, Resources, Target};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

pub type SparePlan = ActivePlan<SpareTerms>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpareTerms {
    pub pool: String,
    /// The Deployment of the placeholder pods. Without it, the plan ends.
    pub placeholders: ObjectRef,
    /// A CapacityBuffer of the same pods, if the cluster has this kind.
    pub buffer: Option<ObjectRef>,
    pub node: PoolNode,
    pub max_nodes: u32,
    pub safety: SafetyLevel,
    pub hours: Option<u32>,
}

/// A new node of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolNode {
    /// What the node offers to workloads.
    pub millicores: u32,
    pub mebibytes: u32,
    /// The time from a pending pod until the node is ready.
    pub start_up_s: u32,
    /// How long the node must be unneeded until its autoscaler removes it.
    pub unneeded_s: u32,
}

impl PoolNode {
    /// This many placeholders fill a node.
    pub const PLACEHOLDERS: u32 = 8;

    pub fn room(self) -> Resources {
        let (cores, bytes) = (f64::from(self.millicores) / 1000.0, f64::from(self.mebibytes) * 1_048_576.0);
        Resources { cores, bytes }
    }
}

/// The placeholders of a pool: real pods, and those that only its autoscaler imagines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placeholders {
    pub pods: u32,
    pub buffered: u32,
}

impl Placeholders {
    pub fn count(self) -> u32 {
        self.pods.saturating_add(self.buffered)
    }

    pub fn nodes(self) -> f64 {
        f64::from(self.count()) / f64::from(PoolNode::PLACEHOLDERS)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SpareState {
    /// The replicas after the last step. Other values are somebody else's (G7).
    pub written: Placeholders,
    /// The replicas of a step that may or may not have arrived (G5).
    pub intended: Option<Placeholders>,
}

impl PlanTerms for SpareTerms {
    type State = SpareState;
    type Setting = Placeholders;

    fn first_state(&self, _: RequestId) -> SpareState {
        SpareState::default()
    }

    fn target(&self, cluster: &str) -> Target {
        Target::new(cluster, self.placeholders.namespace.as_deref(), "Pool", &self.pool)
    }

    fn hours(&self) -> Option<u32> {
        self.hours
    }

    fn covered_step(plan: &SparePlan) -> Option<[Placeholders; 2]> {
        let is_covered = |wanted: &Placeholders| wanted.nodes() <= f64::from(plan.terms.max_nodes);
        Some([plan.state.written, plan.state.intended.filter(is_covered)?])
    }

    fn way_back(_: &SpareState) -> Option<PreviousScaling> {
        None
    }

    fn sized_at(_: &SpareState) -> Option<Timestamp> {
        None
    }

    fn any(plan: SparePlan) -> StandingPlan {
        StandingPlan::Pool(Box::new(plan))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, StandingTerms};
    use serde_json::json;

    fn terms() -> SpareTerms {
        SpareTerms {
            pool: "web".into(),
            placeholders: Kind::Deployment.object(Some("default"), "petrel-spare-web"),
            buffer: None,
            node: PoolNode { millicores: 8000, mebibytes: 32_768, start_up_s: 300, unneeded_s: 600 },
            max_nodes: 2,
            safety: SafetyLevel::Normal,
            hours: None,
        }
    }

    #[test]
    fn the_approval_covers_pods_and_buffer_together_up_to_the_most_nodes() {
        let mut plan = SparePlan::begin(RequestId::new(), "prod", terms(), Timestamp::UNIX_EPOCH);
        for (pods, buffered, is_covered) in [(16, 0, true), (0, 16, true), (17, 0, false), (9, 8, false)] {
            plan.state.intended = Some(Placeholders { pods, buffered });
            assert_eq!(SpareTerms::covered_step(&plan).is_some(), is_covered, "{pods} + {buffered}");
        }
    }

    #[test]
    fn stored_terms_keep_their_kind() {
        let terms = StandingTerms::Pool(terms());
        assert_eq!(serde_json::from_value::<StandingTerms>(json!(terms)).unwrap(), terms);
    }
}
