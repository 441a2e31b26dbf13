//! Recognises that a node is down because its whole zone is.

use crate::Healer;
use diagnosis::Fault;
use ledger::{InventoryFilter, Result};
use model::incident::{Cause, Group};
use model::{Kind, KnownObject};

const ZONE: &str = "topology.kubernetes.io/zone";
const MAX_NODES: u32 = 10_000;

/// Names the zone in the cause, if that is a node and most nodes of its zone are down.
pub(super) async fn add(healer: &Healer, own: &Group, found: Option<Cause>) -> Result<Option<Cause>> {
    let Some(cause) = found else { return Ok(None) };
    let (Fault::Node { .. }, Some(cluster)) = (&cause.finding.fault, own.cluster()) else {
        return Ok(Some(cause));
    };
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: vec![Kind::Node.name().into()],
        limit: MAX_NODES,
        ..InventoryFilter::default()
    };
    let nodes = healer.ledger.inventory().list(&filter).await?;
    let zone = failed_zone(&nodes, &cause.finding.object.name).cloned();
    Ok(Some(Cause { zone, ..cause }))
}

fn failed_zone<'a>(nodes: &'a [KnownObject], name: &str) -> Option<&'a String> {
    let is_down = |node: &KnownObject| node.details.phase.as_deref() == Some("NotReady");
    let zone = nodes.iter().find(|node| node.name == name && is_down(node))?.labels.get(ZONE)?;
    let (down, up): (Vec<&KnownObject>, Vec<&KnownObject>) =
        nodes.iter().filter(|node| node.labels.get(ZONE) == Some(zone)).partition(|node| is_down(node));
    (down.len() > up.len().max(1)).then_some(zone)
}
