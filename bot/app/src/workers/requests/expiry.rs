//! Marks requests as expired. No decision depends on this worker, because votes and runs check the
//! expiry time themselves (G2).

use crate::App;
use ledger::{Queue, Ticker};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BATCH: u32 = 100;

pub async fn work(app: App) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).only_when_due(&app.ledger, Queue::Expiries);
    while ticker.next().await {
        match app.ledger.requests().expire(app.now(), BATCH).await {
            Ok(0) => {}
            Ok(expired) => tracing::info!(expired, "requests expired"),
            Err(error) => tracing::warn!(%error, "cannot expire requests; trying again"),
        }
    }
}
