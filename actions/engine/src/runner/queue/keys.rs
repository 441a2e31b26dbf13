//! Handles runs that this replica cannot execute because its key file lacks a key.

use ledger::{Ledger, LedgerError, Ticker};
use model::RequestId;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// How long other replicas have to claim a run, before this one concludes that its key is lost.
const LOST_AFTER: Duration = Duration::from_secs(180);

/// Logs each encryption key that runs need and this replica lacks, once per key. Ends those runs if
/// no other replica claims them.
pub(crate) async fn report_missing(ledger: Ledger, stop: CancellationToken) {
    let (mut reported, mut stranded) = (HashSet::new(), HashMap::new());
    let mut ticker = Ticker::new(POLL_INTERVAL, &stop);
    while ticker.next().await {
        if let Err(error) = end_stranded(&ledger, &mut stranded).await {
            tracing::warn!(%error, "cannot end the runs whose encryption key is missing; trying again");
        }
        match ledger.runs().missing_keys().await {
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

/// Ends runs that lack their encryption key and have had no worker for too long. `since` stores
/// when this replica first saw each of these runs.
async fn end_stranded(ledger: &Ledger, since: &mut HashMap<RequestId, Instant>) -> Result<(), LedgerError> {
    let stranded = ledger.runs().stranded_runs().await?;
    since.retain(|id, _| stranded.contains_key(id));
    for (id, target) in stranded {
        if since.entry(id).or_insert_with(Instant::now).elapsed() >= LOST_AFTER {
            tracing::error!(request.id = %id, target, "ended a run, because no replica has the key to decrypt its plan; check its target by hand");
            ledger.runs().end_stranded(id, ledger.now()).await?;
        }
    }
    Ok(())
}
