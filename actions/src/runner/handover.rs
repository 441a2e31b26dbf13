//! Decides when a worker that cannot reach a cluster leaves its run to another replica.

use jiff::{SignedDuration, Timestamp};
use ledger::WatchedCluster;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// After a handover, the worker claims no runs for this long. Otherwise it could take the run back.
const CLAIM_PAUSE: Duration = Duration::from_secs(3);
/// A worker keeps its run at least this long after its calls begin to fail.
const LONG_OUTAGE: Duration = Duration::from_secs(12);
/// Two failures belong to one outage if they are at most this far apart.
const MAX_GAP: Duration = Duration::from_secs(60);
/// An answer within this time came during the outage, so another replica got it.
const RECENT_ANSWER: SignedDuration = SignedDuration::from_secs(5);

/// The times of the first and the last failed call of an outage.
#[derive(Default)]
pub(super) struct FailedCalls(Mutex<Option<(Instant, Instant)>>);

impl FailedCalls {
    /// Records a failed call. Returns true if calls have been failing for [`LONG_OUTAGE`].
    pub fn record(&self, now: Instant) -> bool {
        let mut outage = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = outage.filter(|(_, last)| now - *last <= MAX_GAP).map_or(now, |(first, _)| first);
        *outage = Some((first, now));
        now - first >= LONG_OUTAGE
    }
}

/// The time until which a worker claims no runs.
#[derive(Default)]
pub(super) struct ClaimPause(Mutex<Option<Instant>>);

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
pub(super) fn has_recent_answer(watched: &[WatchedCluster], cluster: &str) -> bool {
    let since = Timestamp::now() - RECENT_ANSWER;
    watched.iter().any(|watched| watched.cluster == cluster && watched.at > since)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_outage_does_not_make_a_new_one_long() {
        let (calls, start) = (FailedCalls::default(), Instant::now());
        let is_long = [0, 5, 12, 100, 112].map(|second| calls.record(start + Duration::from_secs(second)));
        assert_eq!(is_long, [false, false, true, false, true]);
    }
}
