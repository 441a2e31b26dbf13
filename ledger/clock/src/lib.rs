//! The time, as a value. Clippy forbids other code to ask the system for it.
//!
//! A process has one [`Clock`], which its ledger and its clusters carry. A test shares it with the
//! practice cluster, and advances it instead of waiting. Leases between replicas follow the time of
//! the database, and the time limits of network calls follow the real time.

use jiff::Timestamp;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The system's time, plus all that [`Clock::advance`] has skipped. Clones show the same time.
///
/// It keeps running in tests too, because they talk to a real Postgres.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    skipped: watch::Sender<Duration>,
}

impl Clock {
    pub fn system() -> Clock {
        Clock::default()
    }

    #[expect(clippy::disallowed_methods, reason = "the one place that reads the time")]
    pub fn now(&self) -> Timestamp {
        Timestamp::now() + *self.skipped.borrow()
    }

    /// Returns a time that never goes back, for deadlines. Wait for it with [`Clock::reach`].
    pub fn instant(&self) -> Instant {
        Instant::now() + *self.skipped.borrow()
    }

    /// Skips time, and wakes all that have waited for a moment within it.
    pub fn advance(&self, by: Duration) {
        self.skipped.send_modify(|skipped| *skipped += by);
    }

    /// Skips the time until `at`, unless it has passed.
    pub fn advance_to(&self, at: Timestamp) {
        self.advance(self.until(at));
    }

    /// Returns the time until `at`, or zero if it has passed.
    pub fn until(&self, at: Timestamp) -> Duration {
        at.duration_since(self.now()).try_into().unwrap_or_default()
    }

    pub async fn sleep(&self, pause: Duration) {
        match self.instant().checked_add(pause) {
            Some(end) => self.reach(end).await,
            None => std::future::pending().await,
        }
    }

    pub async fn sleep_until(&self, at: Timestamp) {
        self.sleep(self.until(at)).await;
    }

    /// Waits until [`Clock::instant`] is `end` or later. Cancel safe.
    pub async fn reach(&self, end: Instant) {
        let mut skips = self.skipped.subscribe();
        loop {
            let skipped = *skips.borrow_and_update();
            let Some(real_end) = end.checked_sub(skipped) else { return };
            if tokio::time::timeout_at(real_end, skips.changed()).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Waker};

    const HOUR: Duration = Duration::from_hours(1);

    #[tokio::test]
    async fn a_sleep_ends_when_a_clone_has_skipped_all_of_it() {
        let clock = Clock::system();
        let (end, other) = (clock.now() + HOUR * 2, clock.clone());
        let mut sleep = pin!(clock.sleep_until(end));
        for _ in 0..2 {
            assert!(sleep.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            other.advance(HOUR);
        }
        tokio::time::timeout(Duration::from_mins(1), sleep).await.expect("the end of the sleep");
        assert!(clock.now() >= end);
    }

    #[test]
    fn a_clock_never_goes_back_and_moves_no_other_clock() {
        let (clock, other) = (Clock::system(), Clock::system());
        let end = clock.now() + HOUR;
        clock.advance_to(end);
        clock.advance_to(end - HOUR);
        assert!(clock.now() >= end && other.now() < end);
        assert!(clock.instant() > other.instant() + HOUR / 2);
    }
}
