//! Deletes old chat data, dry runs and Kubernetes events from the database, in one replica at a
//! time. Petrel never deletes other requests or the audit log.

use crate::App;
use jiff::Timestamp;
use ledger::{LedgerError, Retention, Ticker};
use std::time::Duration;

const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
/// Delay after the start, so that other workers can use the database first.
const FIRST: Duration = Duration::from_secs(60);
/// Maximum number of rows per table in one transaction.
const BATCH: u32 = 500;
/// Delay between batches, so that other transactions can run.
const PAUSE: Duration = Duration::from_millis(200);

pub async fn work(app: App) {
    app.ledger.replicas().alone("prune", &app.worker, app.stop.cancelled(), |_| prune_regularly(&app)).await;
}

async fn prune_regularly(app: &App) {
    // Create the partition for today's events, which is missing if Petrel did not run for days.
    rotate_events(app).await;
    let mut ticker = Ticker::new(PRUNE_INTERVAL, &app.stop).following(&app.ledger);
    ticker.wait(FIRST);
    while ticker.next().await {
        rotate_events(app).await;
        match prune(app, app.now()).await {
            Ok(0) => {}
            Ok(deleted) => tracing::info!(deleted, "deleted expired database rows"),
            Err(error) => {
                tracing::warn!(%error, "cannot delete expired database rows; trying again in an hour")
            }
        }
    }
}

async fn rotate_events(app: &App) {
    if let Err(error) = app.ledger.inventory().rotate_cluster_events(app.config.database.event_days).await {
        tracing::warn!(%error, "cannot delete old Kubernetes events; trying again in an hour");
    }
}

/// Writes the hourly summaries of refused attempts to the audit log, and deletes all expired rows
/// in batches. Returns the number of deleted rows.
pub async fn prune(app: &App, now: Timestamp) -> Result<u64, LedgerError> {
    if let Err(error) = app.ledger.audit().record_unknown_identities(now).await {
        tracing::warn!(%error, "cannot write refused attempts by unknown users to the audit log; trying again in an hour");
    }
    let mut deleted = 0;
    loop {
        let batch = app.ledger.prune(Retention::default(), BATCH, now).await?;
        deleted += batch;
        if batch == 0 || app.stop.is_cancelled() {
            return Ok(deleted);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
