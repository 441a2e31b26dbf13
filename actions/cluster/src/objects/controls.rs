//! The settings with which somebody can stop a rollout.

use crate::readiness::generation;
use crate::views::Replicas;
use model::{Kind, WORKLOADS};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The state of a workload that decides which pods its rollout replaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RolloutControls {
    pub generation: Option<i64>,
    pub is_paused: bool,
    pub updates_on_delete: bool,
    pub partition: i64,
    /// True if the workload has 0 replicas, or is a DaemonSet that matches no node.
    pub wants_no_pods: bool,
}

impl RolloutControls {
    /// Returns `None` if the object is not a workload.
    pub fn of(seen: &Value) -> Option<RolloutControls> {
        let kind = seen["kind"].as_str().filter(|kind| WORKLOADS.contains(kind))?;
        let (spec, strategy) = (&seen["spec"], &seen["spec"]["updateStrategy"]);
        let status = |field: &str| seen["status"][field].as_i64().unwrap_or(0);
        Some(RolloutControls {
            generation: generation(seen),
            is_paused: spec["paused"] == true,
            updates_on_delete: strategy["type"] == "OnDelete",
            partition: strategy["rollingUpdate"]["partition"].as_i64().unwrap_or(0),
            wants_no_pods: match Kind::named(kind) {
                // The status of a new DaemonSet is empty until its controller has seen it.
                Some(Kind::DaemonSet) => {
                    status("observedGeneration") > 0 && status("desiredNumberScheduled") == 0
                }
                _ => Replicas::of(seen) == Replicas::Count(0),
            },
        })
    }

    /// Returns the pointer of a setting with which somebody has stopped the rollout since `earlier`.
    pub fn halted_since(self, earlier: RolloutControls) -> Option<&'static str> {
        if self.is_paused && !earlier.is_paused {
            Some("/spec/paused")
        } else if self.updates_on_delete && !earlier.updates_on_delete || self.partition > earlier.partition {
            Some("/spec/updateStrategy")
        } else {
            // Petrel's own change can leave a DaemonSet without nodes.
            let is_stopped =
                self.wants_no_pods && !earlier.wants_no_pods && self.generation != earlier.generation;
            is_stopped.then_some(Replicas::POINTER)
        }
    }
}
