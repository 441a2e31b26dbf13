//! Queues the undo of temporary changes and drills whose time is over (G6).

use crate::runner::worker::Runner;
use ledger::{Queue, SweepScope, Ticker};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// How often the sweep also checks the signatures of records that are not due.
const ALL_EVERY: Duration = Duration::from_secs(60);

/// Gives back the temporary changes whose time is over. All replicas share this work.
pub(crate) async fn sweep(runner: Arc<Runner>, stop: CancellationToken) {
    let mut ticker = Ticker::new(SWEEP_EVERY, &stop).only_when_due(&runner.ledger, Queue::TemporaryChanges);
    let clock = runner.ledger.clock();
    let mut all_due_at = clock.instant();
    while ticker.next().await {
        let scope = if clock.instant() >= all_due_at { SweepScope::All } else { SweepScope::Due };
        match runner.ledger.temporary().sweep(&runner.clusters.names(), scope, runner.ledger.now()).await {
            Ok(_) if scope == SweepScope::All => all_due_at = clock.instant() + ALL_EVERY,
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot look for temporary changes to give back; trying again")
            }
        }
    }
}
