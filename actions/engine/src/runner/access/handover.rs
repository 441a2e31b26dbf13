//! Decides when a worker that cannot reach a cluster leaves its work to another replica.

use cluster::Clusters;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, WatchedCluster};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// After a handover, the worker claims no runs for this long. Otherwise it could take the run back.
const CLAIM_PAUSE: Duration = Duration::from_secs(3);
/// A worker keeps its run at least this long after its calls begin to fail.
pub(crate) const LONG_OUTAGE: Duration = Duration::from_secs(12);
/// Two failures belong to one outage if they are at most this far apart.
const MAX_GAP: Duration = Duration::from_secs(60);
/// An answer within this time came during the outage, so another replica got it.
const RECENT_ANSWER: SignedDuration = SignedDuration::from_secs(5);
/// A cluster counts as watched for this long after the last answer to its watcher.
const WATCHED_FOR: SignedDuration = SignedDuration::from_mins(1);

/// Returns true if this replica lacks a cluster that another replica watches. Replicas get a new
/// configuration at different times.
pub async fn is_known_only_elsewhere(
    clusters: &Clusters,
    ledger: &Ledger,
    cluster: &str,
) -> ledger::Result<bool> {
    if clusters.get(cluster).is_ok() {
        return Ok(false);
    }
    let (watched, since) = (ledger.inventory().watched_clusters().await?, ledger.now() - WATCHED_FOR);
    Ok(watched.iter().any(|watched| watched.cluster == cluster && watched.at > since))
}

/// The times of the first and the last failed call of an outage.
#[derive(Default)]
pub(crate) struct FailedCalls(Mutex<Option<(Instant, Instant)>>);

impl FailedCalls {
    /// Records a failed call. Returns how long calls have been failing.
    pub fn record(&self, now: Instant) -> Duration {
        let mut outage = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = outage.filter(|(_, last)| now - *last <= MAX_GAP).map_or(now, |(first, _)| first);
        *outage = Some((first, now));
        now - first
    }
}

/// The time until which a worker claims no runs.
#[derive(Default)]
pub(crate) struct ClaimPause(Mutex<Option<Instant>>);

impl ClaimPause {
    pub fn begin(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + CLAIM_PAUSE);
    }

    pub fn is_active(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|until| Instant::now() < until)
    }
}

/// Returns true if a cluster has just answered its watcher, which then marks the inventory as
/// current.
pub(crate) fn has_recent_answer(watched: &[WatchedCluster], cluster: &str, now: Timestamp) -> bool {
    let since = now - RECENT_ANSWER;
    watched.iter().any(|watched| watched.cluster == cluster && watched.at > since)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_outage_does_not_make_a_new_one_long() {
        let (calls, start) = (FailedCalls::default(), Instant::now());
        let lengths = [0, 5, 12, 100, 112].map(|second| calls.record(start + Duration::from_secs(second)));
        assert_eq!(lengths, [0, 5, 12, 0, 12].map(Duration::from_secs));
    }
}
