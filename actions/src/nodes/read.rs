//! Reads the layout of a cluster: from Petrel's inventory if that is current, or else from the API server.

use super::{ClusterNode, Layout, PodShape};
use crate::known::{self, current_inventory, logged};
use crate::watcher::inventory_entry;
use cluster::{Cluster, ClusterError};
use futures::future::try_join;
use ledger::{Inventory, Ledger, LedgerError};
use model::{AlikePods, GroupedPods, Kind, KnownObject, LabelOperator, PodFocus, PodTerm};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};

const NOT_ENDED: &str = "status.phase!=Succeeded,status.phase!=Failed";
const RESOURCES: [&str; 2] = ["pods", "nodes"];
/// Postgres compares each pod with each part of a focus. With more parts, reading all shapes is faster.
const MAX_FOCUS: usize = 50;

/// The pods whose shapes a layout must have. Of the other pods, it needs only the requests.
enum Shapes {
    All,
    /// Those that add to the overhead of a node, or take no room.
    OfNodes,
    /// Those that decide where the pods of the focus and the pending pods fit.
    Around(PodFocus),
}

impl Layout {
    /// Reads the shape of every pod, as questions about moved pods and about growth need.
    pub async fn read(cluster: &Cluster, ledger: Option<&Ledger>) -> Result<Layout, ClusterError> {
        Layout::read_adjusted(cluster, ledger, |_| ()).await
    }

    /// Like [`Layout::read`], with the pods that `adjust` leaves.
    pub async fn read_adjusted(
        cluster: &Cluster,
        ledger: Option<&Ledger>,
        adjust: impl FnOnce(&mut [AlikePods]),
    ) -> Result<Layout, ClusterError> {
        let (objects, mut pods) = Box::pin(parts(cluster, ledger, Shapes::All)).await?;
        adjust(&mut pods.alike);
        Ok(Layout::new(objects, pods))
    }

    /// Reads only what decides whether the pending pods and new pods of these shapes fit. Ask the
    /// result about no other pods.
    pub async fn read_for(
        cluster: &Cluster,
        ledger: Option<&Ledger>,
        new: &[&PodShape],
    ) -> Result<Layout, ClusterError> {
        let mut focus = PodFocus::default();
        new.iter().for_each(|shape| add_to_focus(&mut focus, shape));
        let (objects, pods) = Box::pin(parts(cluster, ledger, Shapes::Around(focus))).await?;
        Ok(Layout::new(objects, pods))
    }

    /// Reads the nodes with the sums of their pods.
    pub async fn read_nodes(
        cluster: &Cluster,
        ledger: Option<&Ledger>,
    ) -> Result<Vec<ClusterNode>, ClusterError> {
        let (objects, pods) = Box::pin(parts(cluster, ledger, Shapes::OfNodes)).await?;
        Ok(Layout::new(objects, pods).nodes)
    }
}

/// The nodes and PersistentVolumes, and the pods.
type LayoutParts = (Vec<KnownObject>, GroupedPods);

async fn parts(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    shapes: Shapes,
) -> Result<LayoutParts, ClusterError> {
    if let Some(inventory) = current_inventory(cluster, ledger, &RESOURCES).await {
        let objects = known::stored(cluster, inventory, &[Kind::Node, Kind::PersistentVolume]);
        let both = try_join(objects, stored_pods(cluster.name(), inventory, shapes)).await;
        if let Some(parts) = logged(both.map(|(objects, pods)| objects.zip(pods))) {
            return Ok(parts);
        }
    }
    Box::pin(live(cluster)).await
}

/// Returns the pods of a cluster that have not ended.
pub(crate) async fn alike_pods(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
) -> Result<Vec<AlikePods>, ClusterError> {
    if let Some(inventory) = current_inventory(cluster, ledger, &RESOURCES).await
        && let Some(pods) = logged(inventory.grouped_pods(cluster.name(), None).await)
    {
        return Ok(pods.alike);
    }
    Box::pin(live_pods(cluster)).await
}

/// Returns `None` if the inventory is incomplete.
async fn stored_pods(
    cluster: &str,
    inventory: Inventory<'_>,
    shapes: Shapes,
) -> Result<Option<GroupedPods>, LedgerError> {
    let mut focus = match shapes {
        Shapes::All => return inventory.grouped_pods(cluster, None).await,
        Shapes::OfNodes => return inventory.grouped_pods(cluster, Some(&PodFocus::default())).await,
        Shapes::Around(focus) => focus,
    };
    // Only a read shows the pending pods, which widen the focus.
    while focus.owners.len() + focus.neighbours.len() <= MAX_FOCUS {
        let Some(pods) = inventory.grouped_pods(cluster, Some(&focus)).await? else { return Ok(None) };
        let before = focus.clone();
        for pending in pods.alike.iter().filter(|pods| pods.nodes.iter().any(String::is_empty)) {
            add_to_focus(&mut focus, &pending.example.clone().into());
        }
        if focus == before {
            return Ok(Some(pods));
        }
    }
    inventory.grouped_pods(cluster, None).await
}

fn add_to_focus(focus: &mut PodFocus, shape: &PodShape) {
    focus.owners.insert(shape.owner.clone());
    focus.label_values.extend(shape.labels.values().cloned());
    focus.neighbours.extend(shape.rules.terms().map(certain_labels));
}

/// Returns labels that each pod has which the term selects.
fn certain_labels(term: &PodTerm) -> BTreeMap<String, String> {
    let rules =
        term.labels.iter().filter(|rule| rule.operator == LabelOperator::In && rule.values.len() == 1);
    rules.map(|rule| (rule.key.clone(), rule.values[0].clone())).collect()
}

async fn live(cluster: &Cluster) -> Result<LayoutParts, ClusterError> {
    let (mut objects, alike) = try_join(known::live(cluster, Kind::Node), live_pods(cluster)).await?;
    if alike.iter().any(|pods| !pods.example.details.claims.is_empty()) {
        match known::live(cluster, Kind::PersistentVolume).await {
            Err(ClusterError::Forbidden { .. }) => {}
            volumes => objects.extend(volumes?),
        }
    }
    Ok((objects, GroupedPods { alike, others: Vec::new() }))
}

async fn live_pods(cluster: &Cluster) -> Result<Vec<AlikePods>, ClusterError> {
    let groups = Mutex::new(HashMap::new());
    let add = |pod: Value| add_pod(&mut groups.lock().unwrap_or_else(PoisonError::into_inner), &pod);
    cluster.list_parts("v1", "Pod", None, None, Some(NOT_ENDED), add).await?;
    Ok(groups.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect())
}

/// Adds a pod to the group of its shape.
pub(crate) fn add_pod(groups: &mut HashMap<Option<String>, AlikePods>, pod: &Value) {
    let Some(example) = inventory_entry("", "Pod", pod) else { return };
    let (shape, node) = (example.details.shape.clone(), example.details.node.clone().unwrap_or_default());
    groups.entry(shape).or_insert(AlikePods { example, nodes: Vec::new() }).nodes.push(node);
}
