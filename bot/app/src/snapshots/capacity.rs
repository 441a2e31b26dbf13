//! Forecasts which node pools and volumes will soon be full.

use capacity::nodes::{pools_that_run_out, volume};
use cluster::Cluster;
use jiff::Timestamp;
use ledger::Ledger;
use std::time::Duration;

const DAYS: u64 = 30;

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
}

/// Forecasts the capacity of a cluster. A cluster without a Prometheus has no shortages.
pub async fn read(cluster: &Cluster, ledger: &Ledger) -> CapacityForecast {
    let now = ledger.now();
    let (pools, volumes) = futures::join!(
        pools_that_run_out(cluster, Some(ledger), Duration::from_secs(DAYS * 86_400), now),
        volumes(cluster, now)
    );
    let is_complete = pools.is_ok() && volumes.is_some();
    let pools = pools.unwrap_or_default().into_iter().map(|(pool, resource, days)| ExpectedShortage {
        namespace: None,
        what: format!("{resource} of node pool {pool}"),
        days,
    });
    let mut shortages: Vec<ExpectedShortage> = pools.chain(volumes.unwrap_or_default()).collect();
    shortages.sort_by(|a, b| a.days.total_cmp(&b.days));
    CapacityForecast { shortages, is_complete }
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
