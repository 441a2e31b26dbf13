//! Measures what a new node of a pool offers, and how long it takes to come and to go.

use actions::catalogue::{PlanError, Result};
use actions::nodes::Pool;
use cluster::Cluster;
use cluster::views::{KarpenterPool, Listing, Machine, Node, NodeClaim, View};
use jiff::Timestamp;
use model::PoolNode;
use std::collections::HashMap;

/// The start-up time to assume if no node shows it.
const USUAL_START_UP_S: u32 = 300;
/// An autoscaler needs this long to notice a pending pod.
const REACTION_S: u32 = 15;
/// A Node object appears only after the machine has booted. This time counts without a record of its order.
const BOOT_S: u32 = 120;
/// A node that became ready later than this had an outage after its start.
const LONGEST_S: u32 = 900;
/// The default of the Cluster Autoscaler.
const USUAL_UNNEEDED_S: u32 = 600;

pub(crate) async fn measure_node(cluster: &Cluster, pool: &Pool<'_>) -> Result<PoolNode> {
    let (room, all) = (pool.template().room(), Listing::default());
    let (millicores, mebibytes) = ((1000.0 * room.cpu) as u32, (room.memory / 1_048_576.0) as u32);
    if millicores.min(mebibytes) < PoolNode::PLACEHOLDERS {
        return Err(PlanError::Invalid(format!("the nodes of pool {} have no room for pods", pool.name)));
    }
    let mut nodes = Box::pin(cluster.views::<Node>(all)).await?.items;
    nodes.retain(|node| pool.nodes().any(|own| own.name == node.name()));
    let claims = Box::pin(cluster.readable_views::<NodeClaim>("NodeClaims", all)).await?.items;
    let machines = Box::pin(cluster.readable_views::<Machine>("Machines", all)).await?.items;
    let karpenter = Box::pin(cluster.readable_views::<KarpenterPool>("NodePools", all)).await?.items;
    let mut ordered: HashMap<&str, Timestamp> = HashMap::new();
    ordered.extend(claims.iter().filter_map(|one| Some((one.node.as_str(), one.created_at()?))));
    ordered.extend(machines.iter().filter_map(|one| Some((one.node.as_str(), one.created_at()?))));
    let after = karpenter.iter().find(|one| one.name() == pool.name).and_then(|one| one.consolidate_after);
    let unneeded_s = after.and_then(|after| u32::try_from(after.as_secs()).ok()).unwrap_or(USUAL_UNNEEDED_S);
    Ok(PoolNode { millicores, mebibytes, start_up_s: start_up_s(&nodes, &ordered), unneeded_s })
}

/// Returns the 90th percentile of the start-up times, rounded up to minutes. `ordered` says when the
/// machine of a node was ordered.
fn start_up_s(nodes: &[Node], ordered: &HashMap<&str, Timestamp>) -> u32 {
    let took = |node: &Node| {
        let (since, before) = match ordered.get(node.name()) {
            Some(at) => (*at, REACTION_S),
            None => (node.created_at()?, REACTION_S + BOOT_S),
        };
        let seconds = node.readiness_changed_at()?.duration_since(since).as_secs().max(0);
        let seconds =
            u32::try_from(seconds).ok().filter(|seconds| node.is_ready() && *seconds <= LONGEST_S)?;
        Some(before + seconds)
    };
    let mut times: Vec<u32> = nodes.iter().filter_map(took).collect();
    times.sort_unstable();
    let slow = times.get((times.len() * 9).div_ceil(10).saturating_sub(1));
    slow.map_or(USUAL_START_UP_S, |seconds| seconds.next_multiple_of(60))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_start_up_of_a_node_begins_with_the_order_of_its_machine() {
        let node = |ready: &str| {
            Node::from(
                &json!({"metadata": {"name": "n", "creationTimestamp": "2026-01-01T00:10:00Z"}, "status": {
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": format!("2026-01-01T{ready}Z")}]}}),
            )
        };
        let order = HashMap::from([("n", "2026-01-01T00:04:00Z".parse::<Timestamp>().unwrap())]);
        assert_eq!(start_up_s(&[node("00:10:30")], &order), 420);
        assert_eq!(start_up_s(&[node("00:10:30"), node("09:00:00")], &HashMap::new()), 180);
        assert_eq!(start_up_s(&[node("09:00:00")], &order), USUAL_START_UP_S);
    }
}
