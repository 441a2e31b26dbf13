//! Finds facts that alerts do not contain: a pod's workload and node, and a workload's replicas.

use crate::views::{Pod, StatusCondition, View, Workload};
use crate::{Cluster, ClusterError, Result, by_word};
use model::{Kind, ObjectRef, WORKLOADS_AND_JOBS};

/// The workload and the node of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodPlacement {
    /// Kind and name of the Deployment, Rollout, StatefulSet, DaemonSet or Job that owns the pod.
    /// `None` for a pod without a workload.
    pub workload: Option<(String, String)>,
    /// The node's name. `None` until the pod is scheduled.
    pub node: Option<String>,
}

pub fn placement(pod: &Pod) -> PodPlacement {
    let workload =
        pod.controller().and_then(|owner| match Kind::of_workload(&owner.api_version, &owner.kind)? {
            Kind::ReplicaSet => {
                pod.owner_of_replica_set().map(|(kind, name)| (kind.name().into(), name.into()))
            }
            Kind::StatefulSet | Kind::DaemonSet | Kind::Job => Some((owner.kind.clone(), owner.name.clone())),
            _ => None,
        });
    PodPlacement { workload, node: pod.node().map(String::from) }
}

/// Returns the kinds of workloads that have an object with this name.
pub async fn workload_kinds_named(
    cluster: &Cluster,
    namespace: Option<&str>,
    name: &str,
) -> Result<Vec<&'static str>> {
    let asked = WORKLOADS_AND_JOBS.iter().map(|kind| async move {
        let object = kind.object(namespace, name);
        match cluster.view::<Workload>(&object).await {
            Ok(workload) => Ok(Some(workload)),
            // Skip kinds that Petrel may not read, because it cannot change them either.
            Err(ClusterError::NotFound { .. } | ClusterError::Forbidden { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    });
    let all: Vec<Workload> = futures::future::try_join_all(asked).await?.into_iter().flatten().collect();
    // People do not mean a Deployment that only holds the template of a Rollout.
    let holders: Vec<&ObjectRef> = all.iter().filter_map(|one| one.argo.template_holder.as_ref()).collect();
    let is_holder =
        |one: &Workload| one.replicas() == 0 && holders.iter().any(|own| own.is_same(&one.reference()));
    Ok(all.iter().filter(|one| !is_holder(one)).map(|one| one.kind.name()).collect())
}

/// Returns the name of a workload's first running pod, in alphabetical order. Pods whose node is
/// down come last.
pub async fn running_pod(
    cluster: &Cluster,
    namespace: Option<&str>,
    kind: &str,
    name: &str,
) -> Result<Option<String>> {
    let Some(reference) = object(namespace, kind, name) else { return Ok(None) };
    let Some(workload) = Workload::at(&reference, &cluster.get(&reference).await?) else { return Ok(None) };
    let pods = workload.pods::<Pod>(cluster).await?.items;
    let running = pods.iter().filter(|pod| pod.is_running() && !pod.is_terminating());
    let first = running.map(|pod| (pod.is_lost(cluster.now()), pod.name())).min();
    Ok(first.map(|(_, name)| name.into()))
}

/// Returns the number of replicas in a workload's spec. Returns `None` for kinds without replicas.
pub async fn replicas(
    cluster: &Cluster,
    namespace: Option<&str>,
    kind: &str,
    name: &str,
) -> Result<Option<u32>> {
    let Some(object) = object(namespace, kind, name) else { return Ok(None) };
    if !Kind::of_workload(&object.api_version, &object.kind).is_some_and(Kind::has_replicas) {
        return Ok(None);
    }
    Ok(Some(cluster.view::<Workload>(&object).await?.replicas()))
}

/// Returns a condition of an object's status: `True`, `False` or `Unknown`.
/// Returns `None` if the object does not have this condition.
pub async fn status(
    cluster: &Cluster,
    namespace: Option<&str>,
    kind: &str,
    name: &str,
    condition: &str,
) -> Result<Option<String>> {
    let Some(object) = object(namespace, kind, name) else { return Ok(None) };
    let conditions = StatusCondition::all(&cluster.get(&object).await?);
    Ok(conditions.into_iter().find(|one| one.name == condition).map(|one| one.status))
}

pub fn object(namespace: Option<&str>, kind: &str, name: &str) -> Option<ObjectRef> {
    let kind = by_word(&kind.to_ascii_lowercase())?;
    Some(kind.object(namespace, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn placement(pod: &Value) -> PodPlacement {
        super::placement(&pod.into())
    }

    fn pod(kind: &str, owner: &str, hash: Option<&str>) -> Option<(String, String)> {
        let owners = json!([{"kind": kind, "name": owner, "controller": true}]);
        let labels = hash.map_or(json!({}), |hash| json!({"pod-template-hash": hash}));
        placement(&json!({"metadata": {"labels": labels, "ownerReferences": owners}})).workload
    }

    #[test]
    fn a_deployments_pods_are_found_through_their_replica_set_and_others_by_their_owner() {
        let named = |kind: &str, name: &str| Some((kind.to_string(), name.to_string()));
        assert_eq!(pod("ReplicaSet", "check-out-7d4b9", Some("7d4b9")), named("Deployment", "check-out"));
        assert_eq!(pod("StatefulSet", "db", None), named("StatefulSet", "db"));
        // This ReplicaSet belongs to no Deployment.
        assert_eq!(pod("ReplicaSet", "checkout", None), None);
        assert_eq!(pod("ReplicaSet", "other-1", Some("7d4b9")), None);
        let owners = json!([{"kind": "ReplicaSet", "name": "web-7d4b9", "controller": true}]);
        let metadata = json!({"labels": {"rollouts-pod-template-hash": "7d4b9"}, "ownerReferences": owners});
        assert_eq!(placement(&json!({"metadata": metadata})).workload, named("Rollout", "web"));
        let custom = json!({"apiVersion": "apps.kruise.io/v1", "kind": "StatefulSet", "name": "db", "controller": true});
        assert_eq!(placement(&json!({"metadata": {"ownerReferences": [custom]}})).workload, None);
        let found = placement(&json!({"metadata": {}, "spec": {"nodeName": "n1"}}));
        assert_eq!(found, PodPlacement { workload: None, node: Some("n1".into()) });
    }
}
