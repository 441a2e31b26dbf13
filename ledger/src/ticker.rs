//! The loop of background workers. They look for work when something wakes them, and when the
//! agenda says that their queue has work, because wake-ups can be lost.

use crate::database::agenda::{self, Agenda};
use crate::{Ledger, Queue, Wake};
use clock::Clock;
use futures::FutureExt;
use std::any::type_name_of_val;
use std::panic::AssertUnwindSafe;
use std::{future::pending, time::Duration};
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Pause before a worker that panicked starts again.
const AGAIN: Duration = Duration::from_secs(1);
/// How often a worker polls although the agenda shows no work for it.
const SAFETY_POLL: Duration = Duration::from_mins(5);
/// Workers poll on their own if no agenda has arrived for this long.
const AGENDA_LASTS: Duration = agenda::READ_EVERY.saturating_mul(3);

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
///     .only_when_due(&ledger, Queue::Cards)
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
    clock: Clock,
    poll: Duration,
    /// When the next tick comes if nothing wakes the worker earlier.
    due: Instant,
    /// The earliest time of the next tick, however many wake-ups arrive.
    rests_until: Instant,
    gather: Duration,
    wakes: Option<Receiver<Wake>>,
    wanted: fn(&Wake) -> bool,
    agenda: Option<(Receiver<Agenda>, Queue)>,
    /// The earliest time of the next poll.
    polls_at: Instant,
    /// Until when the last agenda shows that polls are needless.
    agenda_lasts_until: Instant,
}

impl Ticker {
    /// Returns a ticker that follows the real time.
    pub fn new(poll: Duration, stop: &CancellationToken) -> Ticker {
        let now = Instant::now();
        Ticker {
            stop: stop.clone(),
            clock: Clock::system(),
            poll,
            due: now,
            rests_until: now,
            gather: Duration::ZERO,
            wakes: None,
            wanted: |_| false,
            agenda: None,
            polls_at: now,
            agenda_lasts_until: now + AGENDA_LASTS,
        }
    }

    /// Measures the pauses with the clock of the ledger.
    pub fn following(self, ledger: &Ledger) -> Ticker {
        Ticker { clock: ledger.clock().clone(), ..self }
    }

    /// Skips the polls while a queue has no work. The tick comes when the work is due, or within a
    /// second after it has appeared.
    pub fn only_when_due(self, ledger: &Ledger, queue: Queue) -> Ticker {
        Ticker { agenda: Some((ledger.agenda.subscribe(), queue)), ..self.following(ledger) }
    }

    /// Also ticks after a wake-up for which `wanted` is true, but at most once every `gather`.
    pub fn woken_by(self, wakes: Receiver<Wake>, wanted: fn(&Wake) -> bool, gather: Duration) -> Ticker {
        Ticker { wakes: Some(wakes), wanted, gather, ..self }
    }

    /// Sets the pause before the next tick. Pass zero if there is more work to do.
    pub fn wait(&mut self, pause: Duration) {
        self.due = self.clock.instant() + pause;
    }

    /// Waits for the next tick. Returns `false` if the worker must stop. Cancel safe: dropping the
    /// future loses no wake-up.
    pub async fn next(&mut self) -> bool {
        loop {
            let is_due = self.due <= self.rests_until;
            let due = match self.agenda {
                Some(_) => self.due.min(self.polls_at.max(self.agenda_lasts_until)),
                None => self.due,
            };
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return false,
                () = woken(&mut self.wakes, self.wanted), if !is_due => self.due = self.rests_until,
                work_at = next_agenda(&mut self.agenda) => {
                    self.agenda_lasts_until = self.clock.instant() + AGENDA_LASTS;
                    self.due = work_at.map_or(self.due, |at| self.due.min(at.max(self.polls_at)));
                }
                () = self.clock.reach(due.max(self.rests_until)) => break,
            }
        }
        // This tick covers all wake-ups that have arrived so far.
        if let Some(wakes) = &mut self.wakes {
            *wakes = wakes.resubscribe();
        }
        let now = self.clock.instant();
        (self.polls_at, self.rests_until) = (now + self.poll, now + self.gather);
        self.due = if self.agenda.is_some() { now + SAFETY_POLL } else { self.polls_at };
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

/// Waits for the next agenda. Returns when the queue has work, if it has any.
async fn next_agenda(agenda: &mut Option<(Receiver<Agenda>, Queue)>) -> Option<Instant> {
    let Some((agendas, wanted)) = agenda else { return pending().await };
    match agendas.recv().await {
        Ok(agenda) => agenda.iter().find(|(queue, _)| queue == wanted).map(|(_, at)| *at),
        Err(RecvError::Lagged(_)) => Some(Instant::now()),
        Err(RecvError::Closed) => pending().await,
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
    async fn a_worker_polls_only_if_its_queue_has_work_or_the_agenda_is_missing() {
        let (send, agendas) = broadcast::channel::<Agenda>(8);
        let mut ticker = Ticker::new(Duration::ZERO, &CancellationToken::new());
        (ticker.agenda, ticker.agenda_lasts_until) = (Some((agendas, Queue::Cards)), Instant::now() + NEVER);
        assert!(ticker.next().await, "the first tick comes at once");
        for (queue, has_work) in [(Queue::Runs, false), (Queue::Cards, true)] {
            let far = Instant::now() + Duration::from_mins(4);
            send.send([(queue, far)].into()).unwrap();
            assert_eq!(ticker.next().now_or_never(), None);
            assert_eq!(ticker.due == far, has_work);
        }
        ticker.agenda_lasts_until = Instant::now();
        assert!(tokio::time::timeout(Duration::from_mins(1), ticker.next()).await.expect("a poll"));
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
