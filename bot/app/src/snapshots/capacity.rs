//! Forecasts which node pools and volumes will soon be full.

use capacity::nodes::{PoolShortage, pools_that_run_out, pools_that_still_run_out, volume};
use cluster::Cluster;
use jiff::Timestamp;
use ledger::Ledger;
use std::time::Duration;

const DAYS: u64 = 30;
const AHEAD: Duration = Duration::from_hours(24 * DAYS);

#[derive(Clone, Debug, PartialEq)]
pub struct ExpectedShortage {
    /// The namespace of a volume. `None` for node pools.
    pub namespace: Option<String>,
    /// The resource, such as `cpu of node pool web`.
    pub what: String,
    pub days: f64,
}

#[derive(Debug, Default)]
pub struct CapacityForecast {
    /// The resources that will soon run out, the most urgent first.
    pub shortages: Vec<ExpectedShortage>,
    /// False if Prometheus or the cluster has failed, so that shortages may be missing.
    pub is_complete: bool,
    pools: Vec<PoolShortage>,
}

/// Forecasts the capacity of a cluster. A cluster without a Prometheus has no shortages.
pub async fn read(cluster: &Cluster, ledger: &Ledger) -> CapacityForecast {
    let now = ledger.now();
    let (pools, volumes) =
        futures::join!(pools_that_run_out(cluster, Some(ledger), AHEAD, now), volumes(cluster, now));
    let is_complete = pools.is_ok() && volumes.is_some();
    CapacityForecast::new(pools.unwrap_or_default(), volumes.unwrap_or_default(), is_complete)
}

/// Returns a forecast without the shortages that have been repaired since. Keeps those that it
/// cannot check.
pub async fn confirm(cluster: &Cluster, ledger: &Ledger, earlier: &CapacityForecast) -> CapacityForecast {
    let mut full: Vec<_> = earlier.shortages.iter().filter(|one| one.namespace.is_some()).cloned().collect();
    if !full.is_empty() {
        full = volumes(cluster, cluster.now()).await.unwrap_or(full);
    }
    let pools = pools_that_still_run_out(cluster, Some(ledger), &earlier.pools, AHEAD).await;
    CapacityForecast::new(pools.unwrap_or_else(|_| earlier.pools.clone()), full, earlier.is_complete)
}

impl CapacityForecast {
    fn new(
        pools: Vec<PoolShortage>,
        mut shortages: Vec<ExpectedShortage>,
        is_complete: bool,
    ) -> CapacityForecast {
        let of_pool = |PoolShortage { pool, resource, days, .. }: &PoolShortage| ExpectedShortage {
            namespace: None,
            what: format!("{resource} of node pool {pool}"),
            days: *days,
        };
        shortages.splice(..0, pools.iter().map(of_pool));
        shortages.sort_by(|a, b| a.days.total_cmp(&b.days));
        CapacityForecast { shortages, is_complete, pools }
    }
}

/// Returns the volumes that will soon be full, or `None` if Prometheus has failed.
async fn volumes(cluster: &Cluster, now: Timestamp) -> Option<Vec<ExpectedShortage>> {
    if cluster.prometheus().is_err() {
        return Some(Vec::new());
    }
    let found = Box::pin(volume::filling(cluster, DAYS as f64, now)).await.ok()?;
    let shortage = |(namespace, claim, days): (String, String, f64)| ExpectedShortage {
        namespace: Some(namespace),
        what: format!("space of volume {claim}"),
        days,
    };
    Some(found.into_iter().map(shortage).collect())
}
