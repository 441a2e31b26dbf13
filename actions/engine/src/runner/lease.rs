//! Renews the lease of a run, and tells whether this worker may continue with it.

use super::halt::{Halt, OrHalt};
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use jiff::Timestamp;
use ledger::{Ledger, LedgerError, RunWait};
use model::{Actor, Claim, Fence};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, RwLock, watch};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

pub(crate) type Result<T, E = Interruption> = std::result::Result<T, E>;

/// Why a worker cannot go on with a run. Another attempt follows.
#[derive(Debug)]
pub(crate) enum Interruption {
    /// The run must return to the queue, because this process stops or the cluster was replaced.
    Stopping,
    /// The run must return to the queue, because only another replica reaches its cluster.
    HandedOver,
    /// This replica cannot execute the run. Another one claims it when the lease expires.
    Left,
    /// Another worker may hold the run. This worker must not change or write anything more.
    Lost,
    /// The database returned an error that a retry does not solve.
    Broken(LedgerError),
}

/// A worker's lease on a run. The worker may change something only while it holds the lease.
pub(crate) struct RunLease {
    pub ledger: Ledger,
    fence: Fence,
    lease: Duration,
    /// Until this time, no other worker can have claimed the run.
    ours_until: Mutex<Instant>,
    cancel: watch::Sender<Option<Actor>>,
    stop: CancellationToken,
    /// Triggers an early heartbeat, because somebody may have cancelled the run.
    poke: Notify,
    /// Each write to the database holds a shared lock, so that the heartbeat can wait for it.
    writes: RwLock<()>,
    /// The run's place among the active runs. The run releases it while it waits.
    turn: Mutex<Option<OwnedSemaphorePermit>>,
}

impl RunLease {
    /// The lease counts from `asked`, the time before the claim was sent. So the worker never
    /// overestimates the remaining time.
    pub fn new(
        ledger: Ledger,
        claim: &Claim,
        lease: Duration,
        asked: Instant,
        turn: OwnedSemaphorePermit,
        stop: CancellationToken,
    ) -> RunLease {
        RunLease {
            ledger,
            fence: claim.fence,
            lease,
            ours_until: Mutex::new(asked + surely(lease)),
            cancel: watch::Sender::new(claim.request.cancel.clone()),
            stop,
            poke: Notify::new(),
            writes: RwLock::new(()),
            turn: Mutex::new(Some(turn)),
        }
    }

    /// Returns the fencing token, which all writes to the database must contain.
    pub fn fence(&self) -> &Fence {
        &self.fence
    }

    /// Renews the lease now, instead of at the next interval.
    pub fn renew_now(&self) {
        self.poke.notify_one();
    }

    /// Renews the lease three times per lease period. Returns when the lease may be lost.
    pub async fn renew_until_lost(&self) -> Interruption {
        loop {
            tokio::select! {
                () = sleep(self.lease / 3) => {}
                () = self.poke.notified() => {}
            }
            let mut delays = Backoff::new(Duration::from_millis(50), self.lease / 10);
            loop {
                let sent = Instant::now();
                match timeout_at(self.ours_until(), self.ledger.runs().heartbeat(&self.fence, self.lease))
                    .await
                {
                    Ok(Ok(cancel)) => {
                        *self.ours_until.lock().unwrap_or_else(PoisonError::into_inner) =
                            sent + surely(self.lease);
                        if cancel.is_some() {
                            self.cancel.send_replace(cancel);
                        }
                        break;
                    }
                    Ok(Err(error)) if error.is_transient() => {
                        tracing::warn!(%error, "cannot renew the lease of a run; trying again");
                        sleep(delays.next()).await;
                    }
                    Ok(Err(error)) => {
                        // The lease may be gone because this worker itself has just ended or
                        // requeued the run. Allow no more changes, but wait for that database write
                        // to report its result.
                        let until = self.ours_until();
                        *self.ours_until.lock().unwrap_or_else(PoisonError::into_inner) = sent;
                        let _ = timeout_at(until, self.writes.write()).await;
                        return interruption(error);
                    }
                    Err(_) => return Interruption::Lost,
                }
            }
        }
    }

    fn ours_until(&self) -> Instant {
        *self.ours_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if another worker may hold the run.
    /// Call this right before every change, because the process may have been paused.
    pub fn ensure_held(&self) -> Result<()> {
        if Instant::now() < self.ours_until() { Ok(()) } else { Err(Interruption::Lost) }
    }

    /// Fails if another worker may hold the run, or if this process must stop.
    /// Call this wherever another worker could continue.
    pub fn ensure_active(&self) -> Result<()> {
        self.ensure_held()?;
        if self.stop.is_cancelled() { Err(Interruption::Stopping) } else { Ok(()) }
    }

    pub fn cancelled(&self) -> Option<Actor> {
        self.cancel.borrow().clone()
    }

    /// Reads from the database who has cancelled the run. [`RunLease::cancelled`] can lag behind.
    pub async fn read_cancellation(&self) -> Result<Option<Actor>> {
        let cancel = self.write(|| self.ledger.runs().cancellation(&self.fence)).await?;
        if cancel.is_some() {
            self.cancel.send_replace(cancel);
        }
        Ok(self.cancelled())
    }

    /// Releases the place among the active runs, so that a slow call delays no other run.
    pub fn release_place(&self) {
        drop(self.turn.lock().unwrap_or_else(PoisonError::into_inner).take());
    }

    /// Sleeps, and lets another run be active meanwhile. Fails early if this process must stop.
    pub async fn pause(&self, wait: Duration) -> Result<()> {
        self.release_place();
        tokio::select! {
            () = self.stop.cancelled() => {}
            () = self.ledger.clock().sleep(wait) => {}
        }
        self.ensure_active()
    }

    /// Queues the run until a wait ends. If somebody has cancelled the run, returns that actor instead.
    pub async fn wait_in_queue(&self, wait: RunWait) -> Result<OrHalt<Actor>> {
        let by = self.write(|| self.ledger.runs().pause_run(&self.fence, &wait, self.now())).await?;
        Ok(by.map_or(Break(Halt::Waits), Continue))
    }

    /// Shows a progress line on the request's card.
    pub async fn show_progress(&self, line: &str) -> Result<()> {
        self.write(|| self.ledger.runs().store_progress(&self.fence, line, self.now())).await
    }

    pub async fn clear_progress(&self) -> Result<()> {
        self.show_progress("").await
    }

    /// Returns the run's time. The lease itself follows the real time.
    pub fn now(&self) -> Timestamp {
        self.ledger.now()
    }

    /// Like [`RunLease::now`], for deadlines.
    pub fn instant(&self) -> Instant {
        self.ledger.clock().instant()
    }

    /// Writes to the database. Retries temporary errors while this worker holds the run.
    /// Every write can be repeated.
    /// A second write finds the effect of the first, or is refused because the run has ended.
    pub async fn write<T, F>(&self, write: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T, LedgerError>>,
    {
        let _writing = self.writes.read().await;
        let mut delays = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
        loop {
            match write().await {
                Ok(value) => return Ok(value),
                Err(error) if error.is_transient() => {
                    tracing::warn!(%error, "cannot write to the database; trying again");
                    self.ensure_held()?;
                    sleep(delays.next()).await;
                }
                Err(error) => return Err(interruption(error)),
            }
        }
    }
}

fn interruption(error: LedgerError) -> Interruption {
    match error {
        LedgerError::Fenced(_) => Interruption::Lost,
        error => Interruption::Broken(error),
    }
}

/// Returns the part of a lease that is safe even if clocks drift and calls are slow.
fn surely(lease: Duration) -> Duration {
    lease - lease / 5
}

/// Delays between retries. Each delay is 1.5 times the previous one, up to a limit.
pub(crate) struct Backoff(ExponentialBackoff);

impl Backoff {
    pub fn new(first: Duration, most: Duration) -> Backoff {
        let delays = ExponentialBuilder::new().with_factor(1.5).without_max_times();
        Backoff(delays.with_min_delay(first.min(most)).with_max_delay(most).build())
    }

    pub fn next(&mut self) -> Duration {
        self.0.next().expect("the number of delays has no limit")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::{RequestOrigin, testing};
    use model::examples;
    use std::sync::Arc;
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn a_worker_that_returns_its_run_during_a_heartbeat_has_not_lost_it() {
        let (ledger, _) = testing::fresh("own_last_write").await;
        let (request, plan) = (examples::request("checkout", examples::allow()), examples::plan("checkout"));
        ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
        let duration = Duration::from_secs(600);
        let claims = ledger.runs().claim_runs("worker", duration, 1, examples::NOW).await.unwrap();
        let turn = Arc::new(Semaphore::new(1)).acquire_owned().await.unwrap();
        let stop = CancellationToken::new();
        let lease = RunLease::new(ledger.clone(), &claims[0], duration, Instant::now(), turn, stop);
        let write = lease.write(|| async {
            let released = ledger.runs().release_run(lease.fence()).await;
            lease.renew_now();
            testing::eventually("a refused heartbeat", async || lease.ensure_held().is_err()).await;
            released
        });
        tokio::select! {
            biased;
            exit = lease.renew_until_lost() => panic!("the heartbeat interrupted the write: {exit:?}"),
            written = write => written.unwrap(),
        }
    }
}
