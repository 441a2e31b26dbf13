//! Seals the audit log: adds new entries to the hash chain, in batches.
//!
//! The database function `seal_entries` computes each seal (`migrations/0025_seal.sql`), because
//! the serving role must not be able to write seals itself. Every replica calls it after its
//! writes, and writers never wait for it.

use crate::database::background::BackgroundConnection;
use crate::{Audit, LedgerError, Queue, Result, Ticker, sql};
use futures::FutureExt;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Maximum number of entries in a seal. The database function `seal_entries` has the same limit.
const BATCH: u64 = 20_000;
/// How long a seal waits for more entries. They must be sealed within 250 ms, even on a busy machine.
const GATHER: Duration = Duration::from_millis(80);
const RETRY: Duration = Duration::from_secs(1);
const SEAL: &str = "seal the audit log";

impl Audit<'_> {
    /// Seals new entries until `stop`, and once more at the end: those of this process after 80 ms,
    /// and those that another process has left within a second. Logs errors and retries.
    pub async fn keep_sealed(self, stop: impl Future<Output = ()> + Send) {
        let mut stop = pin!(stop);
        let mut ticker =
            Ticker::new(GATHER, &CancellationToken::new()).only_when_due(&self, Queue::UnsealedEntries);
        let (mut is_failing, mut began) = (false, Instant::now());
        loop {
            let new_entries = async {
                // Entries that were written during the last seal have waited since it began.
                if self.pool.used.notified().now_or_never().is_some() {
                    return sleep_until(began + GATHER).await;
                }
                tokio::select! {
                    _ = ticker.next() => {}
                    () = self.pool.used.notified() => sleep(GATHER).await,
                }
            };
            tokio::select! {
                biased;
                () = &mut stop => break,
                () = new_entries => {}
            }
            // This seal covers all writes so far.
            self.pool.used.notified().now_or_never();
            began = Instant::now();
            let sealed = seal_on(&self.background).await;
            match (&sealed, std::mem::replace(&mut is_failing, sealed.is_err())) {
                (Err(error), false) => tracing::warn!(%error, "cannot seal the audit log; trying again"),
                (Ok(_), true) => tracing::info!("the database works again, and the audit log is sealed"),
                _ => {}
            }
            match sealed {
                Ok(BATCH) => ticker.wait(Duration::ZERO),
                Ok(_) => {}
                Err(_) => {
                    ticker.wait(Duration::ZERO);
                    tokio::select! {
                        () = &mut stop => break,
                        () = sleep(RETRY) => {}
                    }
                }
            }
        }
        if let Err(error) = seal_on(&self.background).await {
            tracing::warn!(%error, "cannot seal the last audit log entries; they will be sealed later");
        }
    }

    /// Seals one batch of committed entries, oldest first. Returns their number. 0 means that
    /// nothing is new, or that another replica was faster.
    pub async fn seal(self) -> Result<u64> {
        seal_on(&BackgroundConnection::beside(&self.pool)).await
    }
}

async fn seal_on(connection: &BackgroundConnection) -> Result<u64> {
    let mut open = connection.take().await.map_err(sql(SEAL))?;
    let query = sqlx::query!(
        r#"/* seal */ select seal_entries() as "count!",
                 current_setting('transaction_read_only')::bool as "is_read_only!""#
    );
    let sealed = query.fetch_one(&mut open.connection).await.map_err(sql(SEAL))?;
    // After a failover, this call still succeeds on the old server. Fail, to connect again.
    if sealed.is_read_only {
        return Err(LedgerError::ReadOnly);
    }
    open.put_back();
    Ok(u64::from(sealed.count.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnectSettings;
    use crate::private::test_database;
    use model::examples::test_keys;
    use sqlx::Executor;

    #[tokio::test]
    async fn the_sealer_leaves_a_read_only_server() {
        let (url, _) = test_database("seal_read_only").await.unwrap();
        let ledger = crate::Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() })
            .await
            .unwrap();
        let mut open = ledger.background.take().await.unwrap();
        open.connection.execute("set default_transaction_read_only = on").await.unwrap();
        open.put_back();
        assert!(matches!(seal_on(&ledger.background).await, Err(LedgerError::ReadOnly)));
        seal_on(&ledger.background).await.expect("a new connection");
    }
}
