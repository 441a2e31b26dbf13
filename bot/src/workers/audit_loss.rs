//! Notices if the audit log loses sealed entries, for example in a failover to a database that
//! lacks the newest commits. New entries then reuse the lost positions.

use crate::metrics::Metrics;
use jiff::Timestamp;
use ledger::{Head, Ledger, LedgerError};
use serde_json::json;

/// Returns true if the log no longer contains `known`, which was once its end. Reports such a loss
/// in Petrel's log, in a metric, and in the audit log itself.
pub(super) async fn report_if_lost(
    ledger: &Ledger,
    metrics: &Metrics,
    known: &Head,
) -> Result<bool, LedgerError> {
    if known.seq == 0 || ledger.hash_at(known.seq).await?.is_some_and(|hash| hash == known.hash) {
        return Ok(false);
    }
    let now = Timestamp::now();
    tracing::error!(seq = known.seq, "the audit log has lost entries; see docs/AUDIT.md#lost-entries");
    metrics.audit.lost_at.set(now.as_second());
    ledger.record("audit.lost", "petrel", None, &json!({"seq": known.seq, "hash": known.hash}), now).await?;
    Ok(true)
}
