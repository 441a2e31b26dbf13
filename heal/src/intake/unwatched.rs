//! Closes the reported problems of clusters that Petrel no longer watches. Nobody else would report
//! their end.
//!
//! Closing requires the lease of the cluster's watcher. So nothing is closed while a replica with
//! an older configuration still watches the cluster.

use super::kubernetes::{self, lease_name};
use crate::healer::Healer;
use jiff::Timestamp;
use ledger::{LedgerError, NewEvent, Ticker};
use model::event::{Event, EventState};
use std::time::Duration;

/// Duration of the lease. It is long enough to close the problems of one cluster.
const LEASE: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Closes the problems of unwatched clusters until the process stops.
pub async fn work(healer: Healer) {
    let mut ticker = Ticker::new(CHECK_INTERVAL, &healer.stop).following(&healer.ledger);
    while ticker.next().await {
        if let Err(error) = close(&healer, healer.now()).await {
            tracing::warn!(%error, "cannot check for clusters that are no longer watched; trying again");
        }
    }
}

/// Closes the problems of all clusters that are no longer watched. Returns how many it closed.
pub async fn close(healer: &Healer, now: Timestamp) -> Result<u64, LedgerError> {
    let watched = healer.clusters.watched();
    let watched: Vec<&str> = watched.iter().map(|cluster| cluster.name()).collect();
    let mut closed = 0;
    for cluster in healer.ledger.signals().reported_clusters(&kubernetes::source(""), &watched).await? {
        let Some(lease) =
            healer.ledger.replicas().take_lease(&lease_name(&cluster), &healer.worker, LEASE).await?
        else {
            continue;
        };
        let source = kubernetes::source(&cluster);
        let reported = healer.ledger.signals().active_reports(&cluster, &source, now).await?;
        let closed_event = |event| kubernetes::watcher_event(resolved(event, lease.epoch));
        let events: Vec<NewEvent> = reported.into_iter().map(closed_event).collect();
        let fresh = healer.ledger.signals().receive_events_with_lease(&lease, &source, &events, now).await?;
        healer.ledger.replicas().release_lease(&lease).await?;
        if fresh > 0 {
            tracing::info!(
                cluster,
                problems = fresh,
                "closed the problems of a cluster that is no longer watched"
            );
        }
        closed += fresh;
    }
    Ok(closed)
}

/// Returns the event that closes a problem. The real end is unknown, so the event ends at the
/// problem's start time. A later end would make a new report of the same problem look outdated.
fn resolved(event: Event, epoch: i64) -> Event {
    Event {
        id: format!("{}/{}/unwatched/{epoch}", event.fingerprint, event.started.as_second()),
        state: EventState::Resolved,
        ended: Some(event.started),
        ..event
    }
}
