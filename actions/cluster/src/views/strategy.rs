//! How a workload replaces its pods.

use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// Replaces a few pods at a time. The API server fills in the limits, but manifests can lack
    /// them. Pods of a StatefulSet with an ordinal below `partition` do not change.
    Rolling { max_surge: Option<Share>, max_unavailable: Option<Share>, partition: u32 },
    /// Stops all pods before it starts new ones.
    Recreate,
    /// A pod changes only when somebody deletes it.
    OnDelete,
    /// An Argo Rollout starts all new pods beside the old ones.
    BlueGreen,
}

impl Strategy {
    /// Reads the strategy from the spec of any workload.
    pub(super) fn read(spec: &Value) -> Strategy {
        let strategy = spec.get("strategy").unwrap_or(&spec["updateStrategy"]);
        let rolling = strategy.get("canary").unwrap_or(&strategy["rollingUpdate"]);
        match strategy["type"].as_str() {
            Some("Recreate") => Strategy::Recreate,
            Some("OnDelete") => Strategy::OnDelete,
            _ if strategy["blueGreen"].is_object() => Strategy::BlueGreen,
            _ => Strategy::Rolling {
                max_surge: Share::read(&rolling["maxSurge"]),
                max_unavailable: Share::read(&rolling["maxUnavailable"]),
                partition: super::number(&rolling["partition"]).unwrap_or(0),
            },
        }
    }

    pub fn partition(self) -> u32 {
        if let Strategy::Rolling { partition, .. } = self { partition } else { 0 }
    }

    /// Returns how many additional pods a rollout of `all` pods may start.
    pub fn surge(self, all: u32) -> u32 {
        match self {
            Strategy::Rolling { max_surge, .. } => max_surge.map_or(0, |share| share.of(all)),
            Strategy::BlueGreen => all,
            Strategy::Recreate | Strategy::OnDelete => 0,
        }
    }
}

/// A number of pods, such as `2` or `25%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    Pods(u32),
    Percent(u64),
}

impl Share {
    pub(super) fn read(share: &Value) -> Option<Share> {
        match share.as_str() {
            Some(text) => text.trim_end_matches('%').parse().ok().map(Share::Percent),
            None => super::number(share).map(Share::Pods),
        }
    }

    /// Returns the number of pods out of `all`. Rounds up.
    pub fn of(self, all: u32) -> u32 {
        match self {
            Share::Pods(pods) => pods,
            // Kubernetes has no upper limit for the `maxSurge` of a Deployment.
            Share::Percent(percent) => {
                u32::try_from(percent.saturating_mul(all.into()).div_ceil(100)).unwrap_or(u32::MAX)
            }
        }
    }
}
