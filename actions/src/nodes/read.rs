//! Reads the layout of a cluster: from Petrel's inventory if that is current, or else from the API server.

use super::Layout;
use crate::watcher::inventory_entry;
use cluster::{Cluster, ClusterError};
use futures::future::try_join;
use ledger::{Inventory, InventoryFilter, Ledger, LedgerError};
use model::{AlikePods, Kind, KnownObject};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

const NOT_ENDED: &str = "status.phase!=Succeeded,status.phase!=Failed";

impl Layout {
    pub async fn read(cluster: &Cluster, ledger: Option<&Ledger>) -> Result<Layout, ClusterError> {
        Layout::read_adjusted(cluster, ledger, |_| ()).await
    }

    /// Like [`Layout::read`], with the pods that `adjust` leaves.
    pub async fn read_adjusted(
        cluster: &Cluster,
        ledger: Option<&Ledger>,
        adjust: impl FnOnce(&mut [AlikePods]),
    ) -> Result<Layout, ClusterError> {
        let (objects, mut pods) = if let Some(inventory) = current_inventory(cluster, ledger).await
            && let Some(parts) = logged(Box::pin(stored(cluster.name(), inventory)).await)
        {
            parts
        } else {
            Box::pin(live(cluster)).await?
        };
        adjust(&mut pods);
        Ok(Layout::new(objects, pods))
    }
}

/// The nodes and PersistentVolumes, and the pods.
type LayoutParts = (Vec<KnownObject>, Vec<AlikePods>);

/// Returns the pods of a cluster that have not ended.
pub(crate) async fn alike_pods(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
) -> Result<Vec<AlikePods>, ClusterError> {
    if let Some(inventory) = current_inventory(cluster, ledger).await
        && let Some(pods) = logged(inventory.alike_pods(cluster.name()).await)
    {
        return Ok(pods);
    }
    Box::pin(live_pods(cluster)).await
}

async fn current_inventory<'a>(cluster: &Cluster, ledger: Option<&'a Ledger>) -> Option<Inventory<'a>> {
    // With impersonation, the cluster decides what a person may read.
    let inventory = ledger.filter(|_| cluster.user().is_none())?.inventory();
    let is_current = inventory.is_current(cluster.name(), &["pods", "nodes"], cluster.now()).await;
    logged(is_current.map(|is_current| is_current.then_some(inventory)))
}

/// Turns an error into `None`, because the API server has the same objects.
fn logged<T>(read: Result<Option<T>, LedgerError>) -> Option<T> {
    read.inspect_err(|error| tracing::warn!(%error, "cannot read nodes and pods from the inventory")).ok()?
}

/// Returns `None` if the inventory is incomplete.
async fn stored(cluster: &str, inventory: Inventory<'_>) -> Result<Option<LayoutParts>, LedgerError> {
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: vec!["Node".into(), "PersistentVolume".into()],
        limit: u32::MAX,
        ..InventoryFilter::default()
    };
    let (objects, pods) = try_join(inventory.list(&filter), inventory.alike_pods(cluster)).await?;
    let is_whole = objects.iter().all(|one| one.kind != Kind::Node || one.details.node_state.is_some());
    Ok(pods.filter(|_| is_whole).map(|pods| (objects, pods)))
}

async fn live(cluster: &Cluster) -> Result<LayoutParts, ClusterError> {
    let (mut objects, pods) = try_join(list(cluster, "Node"), live_pods(cluster)).await?;
    if pods.iter().any(|pods| !pods.example.details.claims.is_empty()) {
        match list(cluster, "PersistentVolume").await {
            Err(ClusterError::Forbidden { .. }) => {}
            volumes => objects.extend(volumes?),
        }
    }
    Ok((objects, pods))
}

async fn live_pods(cluster: &Cluster) -> Result<Vec<AlikePods>, ClusterError> {
    let groups = Mutex::new(HashMap::new());
    let add = |pod: Value| add_pod(&mut groups.lock().unwrap_or_else(PoisonError::into_inner), &pod);
    cluster.list_parts("v1", "Pod", None, None, Some(NOT_ENDED), add).await?;
    Ok(groups.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect())
}

async fn list(cluster: &Cluster, kind: &str) -> Result<Vec<KnownObject>, ClusterError> {
    let read = |object: Value| inventory_entry("", kind, &object);
    Ok(cluster.list_parts("v1", kind, None, None, None, read).await?.into_iter().flatten().collect())
}

/// Adds a pod to the group of its shape.
pub(crate) fn add_pod(groups: &mut HashMap<Option<String>, AlikePods>, pod: &Value) {
    let Some(example) = inventory_entry("", "Pod", pod) else { return };
    let (shape, node) = (example.details.shape.clone(), example.details.node.clone().unwrap_or_default());
    groups.entry(shape).or_insert(AlikePods { example, nodes: Vec::new() }).nodes.push(node);
}
