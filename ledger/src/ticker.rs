//! The loop of background workers. They look for work when something wakes them, and also
//! regularly, because wake-ups can be lost.

use crate::Wake;
use futures::FutureExt;
use std::any::type_name_of_val;
use std::panic::AssertUnwindSafe;
use std::{future::pending, time::Duration};
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Pause before a worker that panicked starts again.
const AGAIN: Duration = Duration::from_secs(1);

/// Runs a background worker. If it panics, starts it again after a pause. Otherwise its work would
/// stop until the process ends.
pub async fn supervise<S: Clone, F: Future<Output = ()>>(state: S, work: impl Fn(S) -> F) {
    while AssertUnwindSafe(work(state.clone())).catch_unwind().await.is_err() {
        tracing::error!(
            worker = type_name_of_val(&work),
            "a background worker panicked; it starts again soon"
        );
        sleep(AGAIN).await;
    }
}

/// Tells a background worker when to look for work. The first tick comes at once.
///
/// ```ignore
/// let mut ticker = Ticker::new(POLL, &stop)
///     .woken_by(ledger.subscribe(), |wake| *wake == Wake::Card, GATHER);
/// while ticker.next().await {
///     let done = do_one_batch().await;
///     if done == BATCH {
///         ticker.wait(Duration::ZERO);
///     }
/// }
/// ```
pub struct Ticker {
    stop: CancellationToken,
    poll: Duration,
    /// When the next tick comes if nothing wakes the worker earlier.
    due: Instant,
    /// The earliest time of the next tick, however many wake-ups arrive.
    rests_until: Instant,
    gather: Duration,
    wakes: Option<Receiver<Wake>>,
    wanted: fn(&Wake) -> bool,
}

impl Ticker {
    pub fn new(poll: Duration, stop: &CancellationToken) -> Ticker {
        let now = Instant::now();
        Ticker {
            stop: stop.clone(),
            poll,
            due: now,
            rests_until: now,
            gather: Duration::ZERO,
            wakes: None,
            wanted: |_| false,
        }
    }

    /// Also ticks after a wake-up for which `wanted` is true, but at most once every `gather`.
    pub fn woken_by(self, wakes: Receiver<Wake>, wanted: fn(&Wake) -> bool, gather: Duration) -> Ticker {
        Ticker { wakes: Some(wakes), wanted, gather, ..self }
    }

    /// Sets the pause before the next tick. Pass zero if there is more work to do.
    pub fn wait(&mut self, pause: Duration) {
        self.due = Instant::now() + pause;
    }

    /// Waits for the next tick. Returns `false` if the worker must stop. Cancel safe: dropping the
    /// future loses no wake-up.
    pub async fn next(&mut self) -> bool {
        loop {
            let is_due = self.due <= self.rests_until;
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return false,
                () = woken(&mut self.wakes, self.wanted), if !is_due => self.due = self.rests_until,
                () = sleep_until(self.due.max(self.rests_until)) => break,
            }
        }
        // This tick covers all wake-ups that have arrived so far.
        if let Some(wakes) = &mut self.wakes {
            *wakes = wakes.resubscribe();
        }
        let now = Instant::now();
        (self.due, self.rests_until) = (now + self.poll, now + self.gather);
        true
    }
}

async fn woken(wakes: &mut Option<Receiver<Wake>>, wanted: fn(&Wake) -> bool) {
    let Some(wakes) = wakes else { return pending().await };
    loop {
        match wakes.recv().await {
            Ok(wake) if wake == Wake::Lost || wanted(&wake) => return,
            Ok(_) => {}
            Err(RecvError::Lagged(_)) => return,
            Err(RecvError::Closed) => return pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
    use tokio::sync::broadcast;

    const NEVER: Duration = Duration::from_secs(3600);
    const GATHER: Duration = Duration::from_millis(30);

    #[tokio::test]
    async fn one_tick_answers_all_wakes_within_the_gathering_time() {
        let (wake, heard) = broadcast::channel(8);
        let stop = CancellationToken::new();
        let mut ticker = Ticker::new(NEVER, &stop).woken_by(heard, |wake| *wake == Wake::Card, GATHER);
        let began = Instant::now();
        assert!(ticker.next().await, "the first tick comes at once");
        for sent in [Wake::Event, Wake::Card, Wake::Card] {
            wake.send(sent).unwrap();
        }
        assert!(ticker.next().await);
        assert!(began.elapsed() >= GATHER && wake.is_empty(), "one tick answers both wakes");
        wake.send(Wake::Lost).unwrap();
        assert!(ticker.next().await, "after a lost connection anything may have happened");
    }

    #[tokio::test]
    async fn a_wake_is_not_lost_when_the_worker_does_something_else() {
        let (wake, heard) = broadcast::channel(8);
        let stop = CancellationToken::new();
        let mut ticker = Ticker::new(NEVER, &stop).woken_by(heard, |wake| *wake == Wake::Card, GATHER);
        assert!(ticker.next().await);
        wake.send(Wake::Card).unwrap();
        assert_eq!(ticker.next().now_or_never(), None, "the last tick was just now");
        assert!(ticker.next().await);
    }

    #[tokio::test]
    async fn a_worker_that_panics_starts_again() {
        let starts = AtomicU32::new(0);
        supervise(&starts, |starts| async move { assert_eq!(starts.fetch_add(1, SeqCst), 1) }).await;
        assert_eq!(starts.into_inner(), 2);
    }

    #[tokio::test]
    async fn a_worker_with_more_to_do_continues_until_it_is_stopped() {
        let stop = CancellationToken::new();
        let mut ticker = Ticker::new(NEVER, &stop);
        for _ in 0..3 {
            assert!(ticker.next().await);
            ticker.wait(Duration::ZERO);
        }
        stop.cancel();
        assert!(!ticker.next().await);
    }
}
