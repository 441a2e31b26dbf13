//! Simulates the Cluster Autoscaler for one pool. It acts only when a test asks it to, so that the test
//! decides what happens first.

use super::kubelet::renew;
use crate::cluster::apply;
use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client, ResourceExt};
use model::Quantity;
use serde_json::json;
use std::time::Duration;

const MAX_NODES: u32 = 10;
const NODE_CORES: f64 = 16.0;
/// A node is ready at once, but reports that it has needed this long.
const START_UP: SignedDuration = SignedDuration::from_mins(6);

/// Its nodes have the label `pool`.
pub struct NodeAutoscaler {
    client: Client,
    pool: String,
}

impl NodeAutoscaler {
    /// Publishes the status of the pool, and creates its first node, `POOL-1`. The nodes stay ready as
    /// long as the runtime exists.
    pub async fn start(client: Client, pool: &str) -> Result<NodeAutoscaler> {
        let status = format!("nodeGroups:\n- name: {pool}\n  health: {{maxSize: {MAX_NODES}}}\n");
        let metadata = json!({"name": "cluster-autoscaler-status", "namespace": "kube-system"});
        let published = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"status": status}});
        apply(&client, &published, false).await?;
        let autoscaler = NodeAutoscaler { client: client.clone(), pool: pool.into() };
        autoscaler.add_node(1).await?;
        let kubelets = NodeAutoscaler { client: client.clone(), pool: pool.into() };
        let leases: Api<Lease> = Api::namespaced(client, "kube-node-lease");
        tokio::spawn(async move {
            loop {
                for name in kubelets.nodes().await.unwrap_or_default() {
                    if let Err(error) = renew(&leases, &name).await {
                        eprintln!("the lease of {name}: {error}");
                    }
                }
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
        });
        Ok(autoscaler)
    }

    /// Returns the sorted names of the pool's nodes.
    pub async fn nodes(&self) -> Result<Vec<String>> {
        let own = ListParams::default().labels(&format!("pool={}", self.pool));
        let nodes: Api<Node> = Api::all(self.client.clone());
        Ok(nodes.list(&own).await?.items.iter().map(|node| node.name_any()).collect())
    }

    /// Adds a node, or removes an empty one, unless the pool has the cores that the pods request.
    pub async fn reconcile(&self) -> Result<()> {
        let (nodes, pods) = (self.nodes().await?, Api::<Pod>::all(self.client.clone()));
        let (mut empty, mut cores) = (nodes.clone(), 0.0_f64);
        for spec in pods.list(&ListParams::default()).await?.items.into_iter().filter_map(|pod| pod.spec) {
            empty.retain(|name| spec.node_name.as_ref() != Some(name));
            if spec.node_selector.as_ref().and_then(|selector| selector.get("pool")) == Some(&self.pool) {
                for container in &spec.containers {
                    let cpu = container.resources.as_ref().and_then(|all| all.requests.as_ref()?.get("cpu"));
                    let cpu = cpu.and_then(|cpu| cpu.0.parse::<Quantity>().ok());
                    cores += cpu.map_or(0.0, |cpu| cpu.millis() as f64 / 1000.0);
                }
            }
        }
        let wanted = (cores / NODE_CORES).ceil() as usize;
        let free = (1..=MAX_NODES).find(|number| !nodes.contains(&format!("{}-{number}", self.pool)));
        if let Some(number) = free.filter(|_| nodes.len() < wanted) {
            self.add_node(number).await?;
        }
        if let Some(name) = empty.first().filter(|_| nodes.len() > wanted) {
            Api::<Node>::all(self.client.clone()).delete(name, &DeleteParams::default()).await?;
        }
        Ok(())
    }

    async fn add_node(&self, number: u32) -> Result<()> {
        let (mut node, name) = (simulator::node(100 + number), format!("{}-{number}", self.pool));
        node["metadata"] =
            json!({"name": name, "labels": {"pool": self.pool, "kubernetes.io/hostname": name}});
        node["status"]["nodeInfo"]["kubeletVersion"] = json!("v1.34.0");
        for condition in node["status"]["conditions"].as_array_mut().into_iter().flatten() {
            condition["lastTransitionTime"] = json!(format!("{:.0}", Timestamp::now() + START_UP));
        }
        let nodes: Api<Node> = Api::all(self.client.clone());
        nodes.create(&PostParams::default(), &serde_json::from_value(node)?).await?;
        Ok(())
    }
}
