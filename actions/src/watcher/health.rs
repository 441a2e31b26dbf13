//! Tracks which watches of a cluster fail, and which are listing their objects.

use super::backoff::{MAX_PAUSE, is_refused};
use kube::core::DynamicObject;
use kube::runtime::watcher::{Error, Event};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The inventory is outdated while a list takes longer than this.
const LONG_LIST: Duration = Duration::from_mins(2);

/// The state of all watches of a cluster, by resource, such as `pods`.
#[derive(Default)]
pub(super) struct WatchHealth {
    failures: BTreeMap<&'static str, WatchFailure>,
    /// When the current list of each resource began to wait for its turn.
    listing: BTreeMap<&'static str, Instant>,
}

/// A series of errors of one watch.
#[derive(Clone, Copy)]
struct WatchFailure {
    first: Instant,
    /// The time of the last error, or of the end of a later list.
    last: Instant,
    /// True if the last error says that the cluster lacks the kind, or Petrel may not watch it.
    is_refusal: bool,
    /// True if a new list would prove the recovery. A proxy can allow lists, but break watches.
    ends_with_list: bool,
}

impl WatchFailure {
    /// Returns true if the watch may still be failing. A recovered watch stays silent until an
    /// object changes, so Petrel assumes recovery once the backoff has passed without a new error.
    fn lasts(self, now: Instant) -> bool {
        let backoff = self.last.duration_since(self.first) * 2 + Duration::from_secs(5);
        now.duration_since(self.last) < backoff.min(MAX_PAUSE)
    }
}

impl WatchHealth {
    /// Records an error. Returns true if it is the first one of a series.
    pub fn see_error(&mut self, resource: &'static str, error: &Error, now: Instant) -> bool {
        self.listing.remove(resource);
        let series = self.failures.get(resource).filter(|one| now.duration_since(one.last) < MAX_PAUSE);
        let first = series.map(|one| one.first);
        let failure = WatchFailure {
            first: first.unwrap_or(now),
            last: now,
            is_refusal: is_refused(error),
            ends_with_list: matches!(error, Error::InitialListFailed(_)),
        };
        self.failures.insert(resource, failure);
        first.is_none()
    }

    /// Records that a watch has reported an outdated resource version. So watches work again.
    pub fn see_expiry(&mut self, resource: &'static str) {
        self.failures.entry(resource).and_modify(|failure| failure.ends_with_list = true);
    }

    /// Records an event. Returns true if a failure has ended.
    pub fn see_event(&mut self, resource: &'static str, event: &Event<DynamicObject>, now: Instant) -> bool {
        let failure = self.failures.get_mut(resource);
        let has_ended = match event {
            Event::Init => {
                let was_listing = self.listing.insert(resource, now).is_some();
                // Forget a failure that has already ended, so that this list does not extend it.
                !was_listing && failure.is_some_and(|failure| !failure.lasts(now))
            }
            Event::InitApply(_) => false,
            Event::InitDone => {
                self.listing.remove(resource);
                failure.is_some_and(|failure| {
                    // Give the next watch time to fail again.
                    failure.last = now;
                    failure.ends_with_list
                })
            }
            Event::Apply(_) | Event::Delete(_) => true,
        };
        has_ended && self.failures.remove(resource).is_some()
    }

    pub fn is_listing(&self, resource: &str) -> bool {
        self.listing.contains_key(resource)
    }

    /// Returns true unless the watch fails, or its list takes too long.
    pub fn is_current(&self, resource: &str, now: Instant) -> bool {
        let is_late = self.listing.get(resource).is_some_and(|began| now.duration_since(*began) > LONG_LIST);
        !is_late && self.failure(resource, now).is_none()
    }

    /// Returns the resources that the cluster does not serve, or that Petrel may not watch.
    pub fn refused(&self, now: Instant) -> Vec<String> {
        let is_refused = |resource: &&&str| self.failure(resource, now).is_some_and(|one| one.is_refusal);
        self.failures.keys().filter(is_refused).map(ToString::to_string).collect()
    }

    /// A failure also lasts while the next list runs or waits for its turn.
    fn failure(&self, resource: &str, now: Instant) -> Option<&WatchFailure> {
        self.failures.get(resource).filter(|failure| failure.lasts(now) || self.is_listing(resource))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a watch of pods that has failed for a minute, and then has listed them for a minute.
    fn listed_after(error: fn(kube::Error) -> Error, code: u16) -> (WatchHealth, Instant) {
        let status = serde_json::from_value(serde_json::json!({"code": code})).unwrap();
        let (mut health, error) = (WatchHealth::default(), error(kube::Error::Api(status)));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(
            [0, 30, 60].map(|second| health.see_error("pods", &error, at(second))),
            [true, false, false]
        );
        health.see_event("pods", &Event::Init, at(100));
        assert!(!health.is_current("pods", at(160)));
        health.see_event("pods", &Event::InitDone, at(160));
        (health, at(160))
    }

    #[test]
    fn a_list_does_not_prove_that_a_failed_watch_works() {
        let (health, now) = listed_after(Error::WatchStartFailed, 500);
        assert!(!health.is_current("pods", now + Duration::from_secs(60)));
        assert!(health.is_current("pods", now + MAX_PAUSE));
        let (health, now) = listed_after(Error::WatchStartFailed, 403);
        assert_eq!(health.refused(now), ["pods"]);
    }

    #[test]
    fn a_list_ends_the_failure_of_earlier_lists() {
        let (health, now) = listed_after(Error::InitialListFailed, 403);
        assert!(health.is_current("pods", now) && health.refused(now).is_empty());
    }
}
