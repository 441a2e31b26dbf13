//! Checks whether a cluster responds, has ready nodes, and lets Petrel watch it.

use super::error::ClusterError;
use super::identity::access::{EVENTS, NODES, PODS, Right, Verb, may};
use super::registry::{Cluster, Clusters};
use serde::Serialize;
use std::collections::BTreeMap;
use text::json::has_condition;

/// Maximum number of nodes that `health` counts.
const NODES_COUNTED: u32 = 10_000;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClusterHealth {
    pub name: String,
    /// The version of the API server, for example `v1.36.1`.
    /// `None` if the cluster does not respond.
    pub version: Option<String>,
    /// Duration of the last call with a response.
    pub latency_ms: Option<u64>,
    /// Number of ready nodes and of all nodes. `None` if unknown.
    pub nodes: Option<(u32, u32)>,
    /// Why the cluster is not healthy.
    pub trouble: Option<String>,
    pub labels: BTreeMap<String, String>,
}

impl ClusterHealth {
    /// Returns true if Petrel can use the cluster. Nodes that are not ready do not prevent that.
    pub fn is_usable(&self) -> bool {
        self.version.is_some() && self.trouble == self.nodes.and_then(trouble_of_nodes)
    }
}

fn trouble_of_nodes((ready, all): (u32, u32)) -> Option<String> {
    (ready < all).then(|| format!("{} of {all} nodes are not ready", all - ready))
}

impl Clusters {
    /// Checks all clusters at the same time, each with its own timeout.
    pub async fn health(&self) -> Vec<ClusterHealth> {
        let all = self.all();
        futures::future::join_all(all.iter().map(Cluster::health)).await
    }
}

impl Cluster {
    /// Returns true if the API server accepts the token and can read its storage.
    pub async fn answers(&self) -> bool {
        self.probe().await.is_ok()
    }

    /// Like [`Cluster::answers`], but returns the error.
    pub async fn probe(&self) -> Result<(), ClusterError> {
        self.version().await?;
        // The API server returns its version even if etcd hangs, so also look for a node. Use a
        // list, because Petrel has that right in every watched cluster.
        match self.list("v1", "Node", None, None, Some("metadata.name=petrel-probe"), 1).await {
            Ok(_) | Err(ClusterError::Forbidden { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the rights that `watch = true` needs and Petrel lacks.
    /// Asks the cluster instead of the watcher, which may run on another replica.
    /// Returns no rights if the cluster does not answer or refuses the token. `answers` finds both.
    pub async fn missing_watch_rights(&self) -> Vec<Right> {
        if !self.is_watched() {
            return Vec::new();
        }
        let needed = may([Verb::List, Verb::Watch], [PODS, NODES, EVENTS]);
        self.missing_rights(&needed).await.unwrap_or_default()
    }

    /// Reads the version, the nodes and the rights to watch, within one timeout.
    pub async fn health(&self) -> ClusterHealth {
        let mut health = ClusterHealth {
            name: self.name().to_string(),
            version: None,
            latency_ms: None,
            nodes: None,
            trouble: None,
            labels: self.labels().clone(),
        };
        let asked = tokio::time::timeout(self.timeout(), async {
            match self.version().await {
                Ok(version) => health.version = Some(version),
                Err(error) => {
                    health.trouble = Some(error.to_string());
                    return;
                }
            }
            match self.list("v1", "Node", None, None, None, NODES_COUNTED).await {
                Ok(nodes) => {
                    let ready = nodes.iter().filter(|node| has_condition(node, "Ready")).count();
                    health.nodes = Some((ready as u32, nodes.len() as u32));
                    health.trouble = health.nodes.and_then(trouble_of_nodes);
                }
                // Ignore a missing permission to list nodes. Only watched clusters need it, and
                // their permissions are checked below.
                Err(ClusterError::Forbidden { .. }) => {}
                Err(error) => health.trouble = Some(error.to_string()),
            }
            let missing = self.missing_watch_rights().await;
            if !missing.is_empty() {
                let rights = missing.iter().map(Right::to_string).collect::<Vec<_>>().join(", ");
                health.trouble = Some(format!("Petrel cannot detect problems: not allowed to {rights}"));
            }
        })
        .await;
        if asked.is_err() {
            let what = if health.version.is_some() { "an incomplete answer" } else { "no answer" };
            health.trouble = Some(format!("{what} within {} s", self.timeout().as_secs()));
        }
        health.latency_ms = Some(self.0.latency_ms.load(std::sync::atomic::Ordering::Relaxed))
            .filter(|known| *known != u64::MAX && health.version.is_some());
        health
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_not_ready_does_not_make_a_cluster_unusable() {
        let health = |trouble: Option<String>| ClusterHealth {
            name: "prod".into(),
            version: Some("v1.36.1".into()),
            latency_ms: None,
            nodes: Some((2, 3)),
            trouble,
            labels: BTreeMap::new(),
        };
        assert!(health(trouble_of_nodes((2, 3))).is_usable());
        assert!(!health(Some("Petrel cannot detect problems".into())).is_usable());
    }
}
