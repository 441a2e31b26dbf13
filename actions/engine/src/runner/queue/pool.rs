//! Claims approved runs, and executes each of them in a task.

use super::delayed::release_delayed;
use super::supersede::cancel_same;
use super::sweep::sweep;
use super::{keys, poll};
use crate::runner::access::handover::ClaimPause;
use crate::runner::driver::execute;
use crate::runner::halt::Halt;
use crate::runner::lease::{Interruption, Result, RunLease};
use crate::runner::worker::{Runner, RunnerConfig};
use connect::trace;
use futures::future::BoxFuture;
use ledger::{Queue, Ticker, Wake, supervise};
use model::{Claim, RequestId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use text::compute::in_queue_of;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

/// How often to look for approved runs if no notification arrives.
const POLL: Duration = Duration::from_secs(1);
/// While more runs wait, a replica waits this long for a quarter of its places. A claim of several
/// runs costs little more than that of one.
const GATHER: Duration = Duration::from_millis(80);

/// The runs that this replica executes, by request.
type Held = Mutex<HashMap<RequestId, Weak<RunLease>>>;

impl Runner {
    /// Executes runs until `stop`.
    /// After `stop`, the runner finishes its current calls and returns its runs to the queue.
    /// If this future is dropped, all work stops at once.
    /// Other replicas continue when the leases expire.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        // Without the box, each crate that calls this function would compile the whole runner.
        Box::pin(self.claim_and_execute(stop))
    }

    async fn claim_and_execute(self, stop: CancellationToken) {
        let runner = Arc::new(self);
        let held = Arc::new(Held::default());
        let mut beside = JoinSet::new();
        let state = (runner.clone(), stop.clone());
        beside.spawn(supervise((runner.ledger.clone(), held.clone()), |(ledger, held)| {
            poke_cancelled(ledger.subscribe(), held)
        }));
        beside.spawn(supervise(state.clone(), |(runner, stop)| release_delayed(runner, stop)));
        beside.spawn(supervise(state.clone(), |(runner, stop)| poll::wake(runner, stop)));
        beside.spawn(supervise(state.clone(), |(runner, stop)| poll::preempt_waiting_runs(runner, stop)));
        beside.spawn(supervise(state.clone(), |(runner, stop)| sweep(runner, stop)));
        beside.spawn(supervise(state, |(runner, stop)| keys::report_missing(runner.ledger.clone(), stop)));
        let wakes = runner.ledger.subscribe();
        let mut ticker = Ticker::new(POLL, &stop).only_when_due(&runner.ledger, Queue::Runs).woken_by(
            wakes,
            |wake| *wake == Wake::Run,
            Duration::ZERO,
        );
        let places = Arc::new(Semaphore::new(runner.config.concurrency));
        let pause = Arc::new(ClaimPause::default());
        let mut runs = JoinSet::new();
        let mut has_backlog = false;
        while ticker.next().await {
            while let Some(ended) = runs.try_join_next() {
                report(ended);
            }
            let wanted = if has_backlog { runner.config.concurrency / 4 } else { 1 };
            let Some(free) = stop.run_until_cancelled(free_places(&places, wanted)).await else { break };
            if pause.is_active() {
                continue;
            }
            let (asked, most) = (Instant::now(), free.len());
            let RunnerConfig { worker, lease: duration, .. } = &runner.config;
            let (is_full, now) = (runs.len() >= runner.config.max_runs, runner.ledger.now());
            let claims = match is_full {
                true => runner.ledger.runs().claim_runs_when_full(worker, *duration, most, now).await,
                false => runner.ledger.runs().claim_runs(worker, *duration, most, now).await,
            };
            match claims {
                Ok(claims) => {
                    has_backlog = claims.len() == most;
                    if has_backlog {
                        ticker.wait(Duration::ZERO);
                    }
                    for (claim, place) in claims.into_iter().zip(free) {
                        let lease = RunLease::new(
                            runner.ledger.clone(),
                            &claim,
                            *duration,
                            asked,
                            place,
                            stop.clone(),
                        );
                        runs.spawn(runner.clone().execute_claim(
                            claim,
                            lease,
                            asked,
                            held.clone(),
                            pause.clone(),
                        ));
                    }
                }
                Err(error) => tracing::warn!(%error, "cannot take runs from the queue; trying again"),
            }
        }
        while let Some(ended) = runs.join_next().await {
            report(ended);
        }
    }

    /// Executes a claimed run as long as this worker holds the lease.
    async fn execute_claim(
        self: Arc<Self>,
        claim: Claim,
        lease: RunLease,
        asked: Instant,
        held: Arc<Held>,
        pause: Arc<ClaimPause>,
    ) {
        let request = &claim.request;
        // This span is for log lines. Traces use a separate span.
        let logged = tracing::info_span!(
            "run", request.id = %request.id, run.id = %claim.run.id, k8s.cluster.name = %request.plan.target.cluster,
            action = %request.plan.action, attempt = claim.run.attempt
        );
        let span = logged.in_scope(
            || tracing::debug_span!("run", k8s.cluster.name = %request.plan.target.cluster, action = %request.plan.action),
        );
        let span = trace::part_of(request.id, span);
        if let Some(since) = claim.ready_since {
            self.starts.observe(self.ledger.now().duration_since(since).as_secs_f64());
            trace::record_wait(request.id, "wait for a worker", since);
        }
        let lease = Arc::new(lease);
        let id = request.id;
        held.lock().unwrap_or_else(PoisonError::into_inner).insert(id, Arc::downgrade(&lease));
        async {
            // The heartbeat has its own task, because a long computation blocks the run's task.
            let renewed = lease.clone();
            let heartbeat = tokio::spawn(async move { renewed.renew_until_lost().await }.in_current_span());
            let queue_owner = id.to_string();
            // The future is in a box, because its state is too large for a thread's stack.
            let work = in_queue_of(&queue_owner, Box::pin(execute(&self, &lease, &claim)));
            // Poll the heartbeat first, so that the work stops at once if the lease is lost.
            let exit = tokio::select! {
                biased;
                exit = AbortOnDropHandle::new(heartbeat) => Err(exit.unwrap_or(Interruption::Lost)),
                exit = work => exit,
            };
            let duration_ms = asked.elapsed().as_millis() as u64;
            if matches!(&exit, Ok(Halt::Ended(outcome)) if **outcome == model::Outcome::SUCCEEDED)
                && let Err(error) = in_queue_of(&queue_owner, Box::pin(cancel_same(&self, request))).await
            {
                tracing::warn!(%error, "cannot cancel waiting requests for the same change");
            }
            if matches!(exit, Err(Interruption::HandedOver)) {
                pause.begin();
            }
            match exit {
                Ok(Halt::Ended(ended)) if ended.state() == model::RequestState::Unknown => {
                    tracing::error!(duration_ms, state = ended.state().as_str(), %ended, "the run ended, and somebody must check its target");
                }
                Ok(Halt::Ended(ended)) => tracing::info!(duration_ms, state = ended.state().as_str(), %ended, "the run ended"),
                Ok(Halt::Waits) => tracing::info!(duration_ms, "the run waits"),
                Ok(Halt::Replanned) => tracing::info!(duration_ms, "the cluster has changed; the request has a new plan"),
                Err(Interruption::Left) => tracing::info!(duration_ms, "left the run to another replica"),
                Err(Interruption::Lost) => tracing::warn!(duration_ms, "another worker may hold the run; stopped working on it"),
                Err(Interruption::Broken(error)) => tracing::error!(%error, "cannot continue the run; another attempt follows when its lease expires"),
                Err(Interruption::Stopping | Interruption::HandedOver) => match self.ledger.runs().release_run(&claim.fence).await {
                    Ok(()) => tracing::info!(duration_ms, "returned the run to the queue"),
                    Err(error) => tracing::warn!(%error, "cannot return the run to the queue; it is free when its lease expires"),
                },
            }
        }
        .instrument(span)
        .instrument(logged)
        .await;
        drop(lease);
        held.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, lease| lease.strong_count() > 0);
    }
}

fn report(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a run's task panicked; another attempt follows when its lease expires");
    }
}

/// Waits for a free concurrency permit, and for a moment for `wanted` ones. Then returns all free
/// permits. Each active run needs one.
async fn free_places(places: &Arc<Semaphore>, wanted: usize) -> Vec<OwnedSemaphorePermit> {
    let mut free = Vec::from_iter(places.clone().acquire_owned().await);
    let until = Instant::now() + GATHER;
    while free.len() < wanted
        && let Ok(Ok(place)) = timeout_at(until, places.clone().acquire_owned()).await
    {
        free.push(place);
    }
    free.extend(std::iter::from_fn(|| places.clone().try_acquire_owned().ok()));
    free
}

/// Triggers an early heartbeat for runs that somebody may have cancelled.
async fn poke_cancelled(mut wakes: Receiver<Wake>, held: Arc<Held>) {
    let held = || held.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match wakes.recv().await {
            Ok(Wake::Cancelled(id)) => {
                held().get(&id).and_then(Weak::upgrade).inspect(|lease| lease.renew_now());
            }
            Ok(Wake::Lost) | Err(RecvError::Lagged(_)) => {
                held().values().filter_map(Weak::upgrade).for_each(|lease| lease.renew_now());
            }
            Ok(_) => {}
            Err(RecvError::Closed) => return,
        }
    }
}
