//! Replays standing plans for the largest workloads and pools of a cluster.

use capacity::load::{LoadSource, sizings};
use capacity::standing::{PoolAdvice, advise_plan, advise_pools, plan_candidates};
use cluster::Cluster;
use ledger::Ledger;
use model::ObjectRef;

#[derive(Debug, Default)]
pub struct PlanSavings {
    /// The workloads for which a plan is worth it, each with its monthly saving.
    pub advised: Vec<(ObjectRef, f64)>,
    pub pools: Vec<PoolAdvice>,
    pub is_complete: bool,
}

pub async fn read(cluster: &Cluster, ledger: &Ledger) -> PlanSavings {
    let Ok(all) = sizings(ledger, cluster.name(), None).await else { return PlanSavings::default() };
    let (settings, mut advised, mut is_complete) = (cluster.capacity(), Vec::new(), true);
    for workload in plan_candidates(&all, &settings.prices) {
        match Box::pin(advise_plan(LoadSource { cluster, ledger: Some(ledger) }, &workload)).await {
            Ok(review) => {
                advised.extend(review.map(|review| (workload, review.saved_per_month(&settings.prices))))
            }
            Err(error) => {
                tracing::warn!(%error, cluster = cluster.name(), workload.name, "cannot replay a standing plan");
                is_complete = false;
            }
        }
    }
    let pools = match Box::pin(advise_pools(LoadSource { cluster, ledger: Some(ledger) })).await {
        Ok(pools) => pools,
        Err(error) => {
            tracing::warn!(%error, cluster = cluster.name(), "cannot replay the standing plans of pools");
            is_complete = false;
            Vec::new()
        }
    };
    PlanSavings { advised, pools, is_complete }
}
