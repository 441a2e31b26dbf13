//! Problems that no alert reports and no object shows, so that Petrel looks for them regularly.
//!
//! Each replica runs the checks, and the watcher of a cluster runs `endpoints`. Two reports of one problem have the same fingerprint.

mod agents;
pub(crate) mod endpoints;
mod throttling;

pub use agents::{AGENT_STOPPED, record_heartbeat};
pub use throttling::CPU_AT_LIMIT;

use crate::healer::Healer;
use crate::intake::own_alerts;
use futures::future::join_all;
use jiff::Timestamp;
use ledger::Ticker;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_mins(2);
/// The source of the events about throttling is this prefix and the name of the cluster.
pub(crate) const THROTTLING_SOURCE: &str = "throttling/";
pub(crate) const ENDPOINTS_SOURCE: &str = "endpoints/";
const AGENTS_SOURCE: &str = "log-agents/";

/// Runs the checks until the process stops.
pub(crate) async fn work(healer: Healer) {
    let mut ticker = Ticker::new(INTERVAL, &healer.stop).following(&healer.ledger);
    // The rules are not loaded at the first tick.
    ticker.next().await;
    while ticker.next().await {
        healer.stop.run_until_cancelled(run(&healer, healer.now())).await;
    }
}

/// Runs each check once in all clusters. A slow Prometheus delays only its own cluster.
pub async fn run(healer: &Healer, now: Timestamp) {
    let clusters = healer.clusters.names();
    let watched = Vec::from_iter(healer.clusters.watched().iter().map(|cluster| cluster.name().to_string()));
    for (prefix, clusters) in
        [(THROTTLING_SOURCE, &clusters), (AGENTS_SOURCE, &clusters), (ENDPOINTS_SOURCE, &watched)]
    {
        if let Err(error) = own_alerts::end_removed(&healer.ledger, prefix, clusters, now).await {
            tracing::warn!(%error, "cannot end the alerts of clusters that are no longer configured");
        }
    }
    join_all(clusters.iter().map(|cluster| check_cluster(healer, cluster, now))).await;
}

async fn check_cluster(healer: &Healer, cluster: &str, now: Timestamp) {
    if let Err(error) = agents::check(healer, cluster, now).await {
        tracing::warn!(%error, cluster, "cannot check the agents of log patrol; trying again");
    }
    if let Err(error) = Box::pin(throttling::check(healer, cluster, now)).await {
        tracing::warn!(%error, cluster, "cannot report throttled containers; trying again");
    }
}
