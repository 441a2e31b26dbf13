//! `add_nodes` gives the pending pods of a workload more nodes.

use super::{ComputedStep, StepTarget};
use crate::healer::Healer;
use actions::catalogue::PlanError;
use actions::nodes::{Layout, Provider, Shortage, providers};
use serde_json::json;
use std::collections::BTreeMap;

pub(super) async fn add(healer: &Healer, at: &StepTarget) -> Result<ComputedStep, PlanError> {
    let layout = Layout::read_for(&at.cluster, Some(&healer.ledger), &[]).await?;
    let namespace = at.target.namespace.as_deref().unwrap_or_default();
    let shortage = layout.pending(namespace, &format!("{}/{}", at.target.kind, at.target.name));
    if shortage.waiting == 0 {
        return Err(PlanError::Nothing("the nodes have room for its pending pods".into()));
    }
    if shortage.nodes.is_empty() {
        return Err(PlanError::Invalid("no new node of the present pools would take its pods".into()));
    }
    let providers = providers(&at.cluster, &layout).await?;
    let Some((pool, more)) = most_lacking(&shortage, &providers, |pool| size_of_pool(&layout, pool)) else {
        return Err(PlanError::Nothing("the node autoscaler may add the nodes that its pods need".into()));
    };
    // The messages name no pool, because the readers of an incident may lack the right to see nodes.
    let needed = format!("{more} more {}", if more == 1 { "node" } else { "nodes" });
    let target = providers.get(pool).and_then(|provider| provider.target(at.cluster.name()));
    let target = target.ok_or_else(|| {
        PlanError::Invalid(format!("its pods need {needed}, and Petrel cannot change the size of their pool"))
    })?;
    Ok(ComputedStep::new("scale_nodes", &target, json!({}), format!("its pending pods need {needed}")))
}

pub(super) fn size_of_pool(layout: &Layout, pool: &str) -> u32 {
    layout.pool(pool).map_or(0, |pool| pool.size())
}

/// Returns the pool that lacks the most nodes, and their number. Leaves out the pools whose
/// autoscaler may add the nodes by itself.
pub(super) fn most_lacking<'a>(
    shortage: &'a Shortage,
    providers: &BTreeMap<String, Provider>,
    size: impl Fn(&str) -> u32,
) -> Option<(&'a str, u32)> {
    let grows = |pool: &str, more: u32| {
        providers.get(pool).is_some_and(|one| one.adds_nodes() && size(pool) + more <= one.max_nodes)
    };
    let pools = shortage.nodes.iter().map(|(pool, more)| (pool.as_str(), *more));
    pools.filter(|(pool, more)| !grows(pool, *more)).max_by_key(|(_, more)| *more)
}
