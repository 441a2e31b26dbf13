//! Views of what sizes a pool of nodes: Cluster API, Karpenter and the Cluster Autoscaler.

use super::core::ConfigMap;
use super::{Amounts, Listing, Node, ObjectMeta, OfKind, Replicas, Unreadable, View, typed, units};
use crate::{Cluster, Result};
use jiff::SignedDuration;
use model::{Kind, ObjectRef};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const CLUSTER_API: &str = "cluster.x-k8s.io/v1beta2";
const DELETE_FIRST: &str = "cluster.x-k8s.io/delete-machine";
const MACHINE_OF_NODE: &str = "cluster.x-k8s.io/machine";
const MIN_SIZE: &str = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-min-size";
const MAX_SIZE: &str = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size";

pub struct Machine {
    pub metadata: ObjectMeta,
    /// Empty until the machine has become a node.
    pub node: String,
}

impl Machine {
    /// The label with the name of the MachineDeployment.
    pub const DEPLOYMENT_LABEL: &str = "cluster.x-k8s.io/deployment-name";

    /// Lists the machines of a MachineDeployment.
    pub async fn of_pool(cluster: &Cluster, pool: &ObjectRef) -> Result<Vec<Machine>> {
        let labels = format!("{}={}", Machine::DEPLOYMENT_LABEL, pool.name);
        let listing = Listing { labels: Some(&labels), ..Listing::of(pool.namespace.as_deref()) };
        cluster.views(listing).await?.complete()
    }

    /// Returns `None` if the machine is no node yet, or a node of another cluster.
    pub async fn find_node(&self, cluster: &Cluster) -> Result<Option<Node>> {
        if self.node.is_empty() {
            return Ok(None);
        }
        let found = cluster.find(&ObjectRef::new(Node::API_VERSION, Node::KIND, None, &self.node)).await?;
        Ok(found
            .as_ref()
            .map(Node::from)
            .filter(|node| node.annotation(MACHINE_OF_NODE) == Some(self.name())))
    }

    /// Returns true if a pool that shrinks deletes this machine before the others.
    pub fn is_marked(&self) -> bool {
        self.annotation(DELETE_FIRST).is_some()
    }

    pub fn mark_patch(is_marked: bool) -> Value {
        json!({"metadata": {"annotations": {DELETE_FIRST: is_marked.then_some("yes")}}})
    }
}

impl View for Machine {
    fn read(object: &Value) -> Result<Machine, Unreadable> {
        Ok(Machine {
            metadata: typed(&object["metadata"]),
            node: typed(&object["status"]["nodeRef"]["name"]),
        })
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl OfKind for Machine {
    const API_VERSION: &'static str = CLUSTER_API;
    const KIND: &'static str = "Machine";
}

pub struct MachineDeployment {
    pub metadata: ObjectMeta,
    pub replicas: u32,
}

impl MachineDeployment {
    /// Returns the maximum number of nodes, if the Cluster Autoscaler sizes the pool.
    pub fn limit(&self) -> Option<u32> {
        self.annotation(MAX_SIZE)?.parse().ok()
    }

    pub fn minimum(&self) -> u32 {
        self.annotation(MIN_SIZE).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    pub fn limit_patch(nodes: u32) -> Value {
        json!({"metadata": {"annotations": {MAX_SIZE: nodes.to_string()}}})
    }
}

impl From<&Value> for MachineDeployment {
    fn from(object: &Value) -> MachineDeployment {
        MachineDeployment {
            metadata: typed(&object["metadata"]),
            replicas: Replicas::of(object).or_default(),
        }
    }
}

impl View for MachineDeployment {
    fn read(object: &Value) -> Result<MachineDeployment, Unreadable> {
        Ok(object.into())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl OfKind for MachineDeployment {
    const API_VERSION: &'static str = CLUSTER_API;
    const KIND: &'static str = "MachineDeployment";
}

/// A NodePool of Karpenter. Amounts are in cores, bytes or units.
pub struct KarpenterPool {
    pub metadata: ObjectMeta,
    /// The size of a static pool.
    pub replicas: Option<u32>,
    /// The limits of resources, and of `nodes`.
    pub limits: BTreeMap<String, f64>,
    /// The capacity of all its nodes. It includes what the nodes reserve for their system.
    pub provisioned: BTreeMap<String, f64>,
    /// How long a node must be unneeded until Karpenter removes it. `None` if it never does.
    pub consolidate_after: Option<SignedDuration>,
}

impl KarpenterPool {
    /// Returns the most nodes that a static pool gets, whatever its replicas are.
    pub fn static_limit(&self) -> Option<u32> {
        self.replicas.and(self.limits.get("nodes")).map(|nodes| *nodes as u32)
    }

    /// Returns the patch that sets these limits. Rounds up to whole units, and bytes to GiB.
    pub fn limit_patch(limits: &BTreeMap<String, f64>) -> Value {
        let text = |resource: &str, amount: f64| match resource {
            "memory" | "ephemeral-storage" => format!("{}Gi", (amount / f64::from(1 << 30) - 1e-6).ceil()),
            _ => format!("{}", (amount - 1e-6).ceil()),
        };
        let limits: BTreeMap<&String, String> =
            limits.iter().map(|(resource, amount)| (resource, text(resource, *amount))).collect();
        json!({"spec": {"limits": limits}})
    }
}

impl From<&Value> for KarpenterPool {
    fn from(object: &Value) -> KarpenterPool {
        let amounts = |all: &Value| -> BTreeMap<String, f64> {
            typed::<Amounts>(all).into_iter().flatten().map(|(name, amount)| (name, units(&amount))).collect()
        };
        KarpenterPool {
            metadata: typed(&object["metadata"]),
            replicas: Replicas::of(object).count(),
            limits: amounts(&object["spec"]["limits"]),
            provisioned: amounts(&object["status"]["resources"]),
            consolidate_after: object["spec"]["disruption"]["consolidateAfter"]
                .as_str()
                .unwrap_or("0s")
                .parse()
                .ok(),
        }
    }
}

impl View for KarpenterPool {
    fn read(object: &Value) -> Result<KarpenterPool, Unreadable> {
        Ok(object.into())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl OfKind for KarpenterPool {
    const API_VERSION: &'static str = "karpenter.sh/v1";
    const KIND: &'static str = "NodePool";
}

/// Karpenter's order for a machine.
pub struct NodeClaim {
    pub metadata: ObjectMeta,
    /// Empty until the machine has become a node.
    pub node: String,
}

impl View for NodeClaim {
    fn read(object: &Value) -> Result<NodeClaim, Unreadable> {
        Ok(NodeClaim { metadata: typed(&object["metadata"]), node: typed(&object["status"]["nodeName"]) })
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl OfKind for NodeClaim {
    const API_VERSION: &'static str = "karpenter.sh/v1";
    const KIND: &'static str = "NodeClaim";
}

/// A group of machines in a cloud that the Cluster Autoscaler sizes.
#[derive(Debug, Deserialize)]
pub struct NodeGroup {
    name: String,
    health: GroupHealth,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupHealth {
    #[serde(default)]
    min_size: u32,
    max_size: u32,
    /// The number of machines that the cloud should run.
    cloud_provider_target: Option<u32>,
}

impl NodeGroup {
    /// Reads the status that the Cluster Autoscaler publishes. Is empty without one.
    pub async fn all(cluster: &Cluster) -> Result<Vec<NodeGroup>> {
        let status = Kind::ConfigMap.object(Some("kube-system"), "cluster-autoscaler-status");
        let data = cluster.find(&status).await?.and_then(|found| typed::<ConfigMap>(&found).data);
        Ok(data.and_then(|data| Some(NodeGroup::parse(data.get("status")?))).unwrap_or_default())
    }

    fn parse(text: &str) -> Vec<NodeGroup> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Status {
            node_groups: Vec<NodeGroup>,
        }
        serde_saphyr::from_str::<Status>(text).map(|status| status.node_groups).unwrap_or_default()
    }

    /// Returns the cloud's name of the group, without the URL that GKE puts before it.
    pub fn short_name(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default()
    }

    pub fn is_scaled_to_zero(&self) -> bool {
        self.health.cloud_provider_target == Some(0)
    }

    pub fn minimum(&self) -> u32 {
        self.health.min_size
    }

    pub fn limit(&self) -> u32 {
        self.health.max_size
    }

    /// Returns true if the group belongs to the pool with these nodes. The status has only the
    /// cloud's name of the group. GKE and AKS name the nodes after it, and EKS names it after the pool.
    pub fn is_of<'a>(&self, pool: &str, mut nodes: impl Iterator<Item = &'a str>) -> bool {
        let name = self.short_name();
        let id = name.strip_prefix("eks-").and_then(|rest| rest.strip_prefix(pool)?.strip_prefix('-'));
        let start = name.strip_suffix("grp").or(Some(name).filter(|name| name.ends_with("-vmss")));
        name == pool
            || id.is_some_and(|id| id.parse::<uuid::Uuid>().is_ok())
            || start.is_some_and(|start| nodes.any(|node| node.starts_with(start)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_of_each_cloud_are_matched_with_their_pool() {
        for (group, node, is_of_web) in [
            ("eks-web-5ec8f1d2-7a3b-4c1d-9e2f-0a1b2c3d4e5f", "ip-10-0-0-1", true),
            ("eks-web-large-5ec8f1d2-7a3b-4c1d-9e2f-0a1b2c3d4e5f", "ip-10-0-0-1", false),
            (
                "https://example.com/zones/a/instanceGroups/gke-prod-web-753b07d3-grp",
                "gke-prod-web-753b07d3-x1",
                true,
            ),
            (
                "https://example.com/zones/a/instanceGroups/gke-prod-db-11aa22bb-grp",
                "gke-prod-web-753b07d3-x1",
                false,
            ),
            ("aks-web-17816125-vmss", "aks-web-17816125-vmss00000a", true),
        ] {
            let status = format!(
                "autoscalerStatus: Running\nnodeGroups:\n- name: {group}\n  health: {{minSize: 1, maxSize: 7}}\n"
            );
            let groups = NodeGroup::parse(&status);
            assert_eq!(
                (groups[0].is_of("web", [node].into_iter()), groups[0].limit()),
                (is_of_web, 7),
                "{group}"
            );
        }
        assert!(NodeGroup::parse("Cluster-autoscaler status at noon").is_empty());
    }
}
