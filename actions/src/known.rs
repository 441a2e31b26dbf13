//! Reads objects as the inventory has them: from the inventory if that is current, or else from the
//! API server.

use crate::watcher::inventory_entry;
use cluster::{Cluster, ClusterError};
use ledger::{Inventory, InventoryFilter, Ledger, LedgerError};
use model::{Kind, KnownObject};
use serde_json::Value;

/// Returns the objects of a kind other than pods.
pub(crate) async fn objects(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    kind: Kind,
) -> Result<Vec<KnownObject>, ClusterError> {
    if let Some(inventory) = current_inventory(cluster, ledger, &[kind.plural()]).await
        && let Some(objects) = logged(Box::pin(stored(cluster, inventory, &[kind])).await)
    {
        return Ok(objects);
    }
    Box::pin(live(cluster, kind)).await
}

/// Returns the inventory if it has the present state of these resources, such as `pods`.
pub(crate) async fn current_inventory<'a>(
    cluster: &Cluster,
    ledger: Option<&'a Ledger>,
    resources: &[&str],
) -> Option<Inventory<'a>> {
    // With impersonation, the cluster decides what a person may read.
    let inventory = ledger.filter(|_| cluster.user().is_none())?.inventory();
    let is_current = inventory.is_current(cluster.name(), resources, cluster.now()).await;
    logged(is_current.map(|is_current| is_current.then_some(inventory)))
}

/// Turns an error into `None`, because the API server has the same objects.
pub(crate) fn logged<T>(read: Result<Option<T>, LedgerError>) -> Option<T> {
    read.inspect_err(|error| tracing::warn!(%error, "cannot read objects from the inventory")).ok()?
}

/// Returns `None` if an older version of Petrel has stored one of the objects with fewer details.
pub(crate) async fn stored(
    cluster: &Cluster,
    inventory: Inventory<'_>,
    kinds: &[Kind],
) -> Result<Option<Vec<KnownObject>>, LedgerError> {
    let filter = InventoryFilter {
        clusters: vec![cluster.name().into()],
        kinds: kinds.iter().map(|kind| kind.name().to_string()).collect(),
        limit: u32::MAX,
        ..InventoryFilter::default()
    };
    let objects = inventory.list(&filter).await?;
    let is_whole = |KnownObject { kind, details, .. }: &KnownObject| match Kind::named(kind) {
        Some(Kind::Node) => details.node_state.is_some(),
        Some(Kind::Service) => details.service.is_some(),
        _ => details.template.is_some() || Kind::of_workload("", kind).is_none(),
    };
    Ok(objects.iter().all(is_whole).then_some(objects))
}

pub(crate) async fn live(cluster: &Cluster, kind: Kind) -> Result<Vec<KnownObject>, ClusterError> {
    let read = |object: Value| inventory_entry("", kind.name(), &object);
    let all = cluster.list_parts(kind.api_version(), kind.name(), None, None, None, read).await?;
    Ok(all.into_iter().flatten().collect())
}
