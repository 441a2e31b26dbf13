//! Actions on pools of nodes.

mod owner;
mod placeholders;
pub(super) mod scale_nodes;
pub(super) mod spare_nodes;
mod spare_plan;

use actions::catalogue::prelude::*;
use actions::nodes::{Layout, providers};
use cluster::views::{MachineDeployment, OfKind};
use model::Target;
use owner::PoolOwner;

/// How a pool gets more nodes for some time.
pub enum Provision {
    /// The pool may already have that many.
    Allowed,
    /// The plan raises the limit of an autoscaler.
    Limit(Box<Plan>),
    /// The plan sets the size of a pool that lets Petrel name the machines to remove afterwards.
    Size(Box<Plan>),
    /// The pool would remove any of its nodes afterwards, so people must set this size themselves.
    ByHand { target: Target, size: u32 },
}

/// Plans `more` nodes for a pool, as a part of a temporary change. No plan waits for the nodes.
pub async fn provide_nodes(
    context: PlanContext<'_>,
    layout: &Layout,
    pool: &str,
    more: u32,
) -> Result<Provision> {
    let cannot = |how: String| PlanError::Invalid(format!("pool {pool} needs more nodes ({more}); {how}"));
    let provider = providers(context.cluster, layout).await?.remove(pool);
    let provider = provider.ok_or_else(|| cannot("Petrel does not know what creates them".into()))?;
    let wanted = layout.pool(pool).map_or(0, |pool| pool.size()).saturating_add(more);
    if wanted <= provider.max_nodes {
        return Ok(Provision::Allowed);
    }
    let target = provider.target(context.cluster.name());
    let target = target
        .ok_or_else(|| cannot(format!("raise the maximum of its node group to {wanted} in your cloud")))?;
    let (context, missing) = (PlanContext { target: &target, ..context }, wanted - provider.max_nodes);
    let is_limit = provider.adds_nodes();
    if !is_limit && target.kind != MachineDeployment::KIND {
        return Ok(Provision::ByHand { target: target.clone(), size: wanted });
    }
    let plan = move || async move {
        let owner = PoolOwner::read(&context, layout).await?;
        owner.draft(owner.size.saturating_add(missing)).await?.plan(context, &owner.subject)
    };
    let plan = Box::new(Box::pin(retry_on_conflict(plan)).await?);
    Ok(if is_limit { Provision::Limit(plan) } else { Provision::Size(plan) })
}
