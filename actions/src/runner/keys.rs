//! Reports runs that this replica cannot execute because its key file lacks a key.

use ledger::{Ledger, Ticker};
use std::{collections::HashSet, time::Duration};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Logs each missing key once. Another replica may have it and execute the runs.
pub(super) async fn report_missing(ledger: Ledger, stop: CancellationToken) {
    let mut reported = HashSet::new();
    let mut ticker = Ticker::new(POLL_INTERVAL, &stop);
    while ticker.next().await {
        match ledger.missing_keys().await {
            Ok(missing) => {
                for key in missing {
                    if reported.insert(key.clone()) {
                        let has = ledger.keys().ids().join(", ");
                        tracing::error!(
                            key,
                            has,
                            "approved runs are encrypted with a key that is not in this replica's key file, so it leaves them alone. Give all \
                             replicas the same `[database] key_file`, with the old key below the new one, and restart"
                        );
                    }
                }
            }
            Err(error) => tracing::warn!(%error, "cannot look for missing keys; trying again"),
        }
    }
}
