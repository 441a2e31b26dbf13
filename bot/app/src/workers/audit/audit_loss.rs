//! Notices if the audit log loses sealed entries, for example in a failover to a database that
//! lacks the newest commits. New entries then reuse the lost positions. Petrel then goes on hold.

use super::hold;
use crate::App;
use crate::metrics::Metrics;
use ledger::{Head, Ledger, LedgerError, LossEvidence, Queue, Ticker};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Follows the end of the log until Petrel stops. Every replica does this, because a failover can
/// move the audit stream to a replica that does not know what the receiver has got.
pub async fn work(app: App) {
    let (mut ticker, mut known) =
        (Ticker::new(CHECK_INTERVAL, &app.stop).only_when_due(&app.ledger, Queue::LogEnd), None);
    while ticker.next().await {
        match check(&app, known.as_ref()).await {
            Ok(head) => known = head,
            Err(error) => {
                tracing::debug!(%error, "cannot check the end of the audit log; trying again");
                ticker.wait(CHECK_INTERVAL);
            }
        }
    }
}

/// Returns the current end of the log.
async fn check(app: &App, known: Option<&Head>) -> Result<Option<Head>, LedgerError> {
    let head = app.ledger.audit().head().await?;
    if let Some(known) = known.filter(|known| Some(*known) != head.as_ref())
        && report_if_lost(&app.ledger, &app.metrics, known).await?
    {
        hold::begin(app, &LossEvidence::Log { seq: known.seq }).await?;
    }
    Ok(head)
}

/// Returns true if the log no longer contains `known`, which was once its end. Reports such a loss
/// in Petrel's log, in a metric, and in the audit log itself.
pub(crate) async fn report_if_lost(
    ledger: &Ledger,
    metrics: &Metrics,
    known: &Head,
) -> Result<bool, LedgerError> {
    if known.seq == 0 || ledger.audit().hash_at(known.seq).await?.is_some_and(|hash| hash == known.hash) {
        return Ok(false);
    }
    let now = ledger.now();
    // Write the entry first. That fails on a standby, which may only be behind with its replay.
    if !ledger.audit().record_loss(known, now).await? {
        return Ok(false);
    }
    tracing::error!(seq = known.seq, "the audit log has lost entries; see docs/access/AUDIT.md#lost-entries");
    metrics.audit.lost_at.set(now.as_second());
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::ConnectSettings;
    use ledger::private::test_database;
    use model::examples::test_keys;

    #[tokio::test]
    async fn no_loss_is_recorded_on_a_server_that_has_the_entry() {
        let (url, _) = test_database("audit_not_lost").await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await.unwrap();
        let now = ledger.now();
        for _ in 0..3 {
            ledger.audit().record("test", "petrel", None, &serde_json::json!({}), now).await.unwrap();
        }
        ledger::testing::eventually("a seal", async || ledger.audit().seal().await.unwrap() > 0).await;
        let head = ledger.audit().head().await.unwrap().unwrap();
        assert!(!ledger.audit().record_loss(&head, now).await.unwrap());
        assert!(ledger.audit().record_loss(&Head { seq: head.seq - 1, ..head }, now).await.unwrap());
    }

    #[tokio::test]
    async fn a_standby_that_lags_behind_has_not_lost_entries() {
        let (url, _) = test_database("audit_lagging").await.unwrap();
        let (metrics, known) = (Metrics::default(), Head { seq: 7, hash: "0".repeat(64) });
        for (read_only, has_lost) in [("on", false), ("off", true)] {
            let url = format!("{url}&options[default_transaction_read_only]={read_only}");
            let connect = ConnectSettings { url, connections: 1, keys: test_keys() };
            let ledger = Ledger::connect(&connect).await.unwrap();
            assert_eq!(report_if_lost(&ledger, &metrics, &known).await.is_ok(), has_lost);
            assert_eq!(metrics.audit.lost_at.get() > 0, has_lost);
        }
    }
}
