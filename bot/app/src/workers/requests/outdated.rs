//! After a conversion of the stored format, plans the waiting requests again. The worker ends when
//! none is left, which is usually at once.

use crate::App;
use ledger::{LedgerError, Ticker};
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

pub async fn work(app: App) {
    let mut ticker = Ticker::new(RETRY_INTERVAL, &app.stop).following(&app.ledger);
    while ticker.next().await {
        match plan_all(&app).await {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot plan waiting requests again; trying again"),
        }
    }
}

/// Returns the number of requests that it has found.
pub async fn plan_all(app: &App) -> Result<usize, LedgerError> {
    let outdated = app.ledger.requests().outdated().await?;
    for one in &outdated {
        Box::pin(app.gate.plan_outdated(one, app.now())).await?;
    }
    Ok(outdated.len())
}
