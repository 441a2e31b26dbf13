//! Reads the announced maintenance windows for the policy of this replica.

use crate::App;
use ledger::{Queue, Ticker, Wake};
use std::time::Duration;

/// Interval between queries, in case a database notification was lost.
const POLL: Duration = Duration::from_secs(2);
/// Delay that batches database notifications into a single query.
const GATHER: Duration = Duration::from_millis(200);

pub async fn work(app: App) {
    let wakes = app.ledger.subscribe();
    let mut ticker = Ticker::new(POLL, &app.stop).only_when_due(&app.ledger, Queue::Silences).woken_by(
        wakes,
        |wake| *wake == Wake::Incident,
        GATHER,
    );
    while ticker.next().await {
        if let Err(error) = app.refresh_maintenance(app.now()).await {
            tracing::warn!(%error, "cannot read the announced maintenance; trying again");
        }
    }
}
