//! Checks whether a workload is healthy. Healing uses it to see whether a fix helped.

use super::condition::{self, ConditionState};
use crate::cluster::{Cluster, ClusterError, by_word};
use crate::objects::{WORKLOADS, in_trouble, pods_of};
use ledger::{Condition, ObjectRef};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TargetHealth {
    /// The rollout is complete, and no pod crash-loops or fails to pull its image.
    Healthy,
    /// The workload is not healthy, for this reason.
    Unhealthy(String),
    /// The workload could not be read, or its kind has no rollout.
    Unknown(String),
}

/// Checks a workload once.
pub async fn health(cluster: &Cluster, namespace: Option<&str>, kind: &str, name: &str) -> TargetHealth {
    let Some(kind) = by_word(&kind.to_ascii_lowercase()) else {
        return TargetHealth::Unknown(format!("Petrel does not know the kind {kind}"));
    };
    if !WORKLOADS.contains(&kind.kind) {
        return TargetHealth::Unknown(format!("a {} has no rollout", kind.kind));
    }
    let object = ObjectRef::new(kind.api_version, kind.kind, namespace, name);
    let looked = async {
        let seen = cluster.get(&object).await?;
        let pods = pods_of(cluster, &object, &seen).await?;
        Ok::<(Value, Vec<Value>), ClusterError>((seen, pods))
    };
    let (seen, all) = match looked.await {
        Ok(looked) => looked,
        Err(error) => return TargetHealth::Unknown(error.to_string()),
    };
    if let Some(pod) = all.iter().find(|pod| in_trouble(pod)) {
        let pod = pod["metadata"]["name"].as_str().unwrap_or("one of its pods");
        return TargetHealth::Unhealthy(format!("{pod} crash-loops or cannot pull its image"));
    }
    match condition::evaluate(&Condition::RolloutComplete { object }, Some(&seen), None) {
        ConditionState::Holds => TargetHealth::Healthy,
        ConditionState::Waiting(why) | ConditionState::Fails(why) => TargetHealth::Unhealthy(why),
        ConditionState::Inconclusive(why) => TargetHealth::Unknown(why),
    }
}
