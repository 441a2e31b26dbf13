//! Renews the prices of each cluster from OpenCost, in every replica.

use crate::App;
use ledger::Ticker;
use std::time::Duration;

const EVERY: Duration = Duration::from_mins(10);

pub async fn work(app: App) {
    let mut ticker = Ticker::new(EVERY, &app.stop);
    while ticker.next().await {
        for cluster in app.clusters.all().to_vec() {
            if let Some(Err(error)) = app.stop.run_until_cancelled(cluster.renew_prices()).await {
                tracing::debug!(%error, cluster = cluster.name(), "cannot read prices; keeping the last ones");
            }
        }
    }
}
