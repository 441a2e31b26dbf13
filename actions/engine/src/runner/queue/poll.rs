//! Wakes waiting runs, which have no worker.
//! The next worker checks the condition again, so an unnecessary wake does no harm.

use crate::identity;
use crate::runner::formulas::live::check_conditions;
use crate::runner::worker::Runner;
use cluster::readiness::Readiness;
use ledger::{DueRun, LedgerError, Queue, Ticker};
use model::RunId;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{self, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of runs that are checked at the same time, for each cluster.
const AT_ONCE: usize = 16;

/// Interrupts waiting runs whose targets a break-glass request needs.
/// This loop is separate, because emergencies must not wait for slow clusters.
pub(crate) async fn preempt_waiting_runs(runner: Arc<Runner>, stop: CancellationToken) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &stop).only_when_due(&runner.ledger, Queue::Emergencies);
    while ticker.next().await {
        if let Err(error) = runner.ledger.runs().preempt_waiting_runs(runner.ledger.now()).await {
            tracing::warn!(%error, "cannot interrupt waiting runs for break-glass requests; trying again");
        }
    }
}

/// Wakes waiting runs that can continue. All replicas share this work.
/// A slow cluster delays only the runs that wait for it.
pub(crate) async fn wake(runner: Arc<Runner>, stop: CancellationToken) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &stop).only_when_due(&runner.ledger, Queue::DueRuns);
    let mut places: HashMap<String, Arc<Semaphore>> = HashMap::new();
    // Each check needs its own task. A future in this task would keep its database connection
    // without making progress, while `due_runs` waits for a connection.
    let mut checks = JoinSet::new();
    let mut in_progress: HashMap<task::Id, RunId> = HashMap::new();
    while ticker.next().await {
        let due = runner.ledger.runs().due_runs().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read waiting runs; trying again");
            Vec::new()
        });
        while let Some(ended) = checks.try_join_next_with_id() {
            in_progress.remove(&ended.map_or_else(|error| error.id(), |(task, ())| task));
        }
        for due in due {
            let run = due.run;
            if in_progress.values().any(|checked| *checked == run) {
                continue;
            }
            let cluster = due.watch.as_ref().map(|watch| watch.cluster.clone()).unwrap_or_default();
            let places = places.entry(cluster).or_insert_with(|| Arc::new(Semaphore::new(AT_ONCE)));
            in_progress.insert(checks.spawn(check(runner.clone(), places.clone(), due)).id(), run);
        }
    }
}

/// Checks a run when its cluster's semaphore has a permit, or at the run's deadline.
async fn check(runner: Arc<Runner>, places: Arc<Semaphore>, due: DueRun) {
    let left = due.until.map(|until| runner.ledger.clock().until(until)).unwrap_or_default();
    let _place = timeout(left, places.acquire()).await;
    if let Err(error) = wake_if_ready(&runner, &due).await {
        tracing::warn!(%error, run.id = %due.run, "cannot wake a waiting run; trying again");
    }
}

async fn wake_if_ready(runner: &Runner, due: &DueRun) -> Result<(), LedgerError> {
    let Some(watch) = &due.watch else { return runner.ledger.runs().wake_run(due.run).await };
    if due.until.is_none_or(|until| until <= runner.ledger.now()) {
        return runner.ledger.runs().wake_run(due.run).await;
    }
    // Skip clusters that are not in the configuration. Another replica may have them.
    let Ok(cluster) = runner.clusters.get(&watch.cluster) else { return Ok(()) };
    let Ok(cluster) = identity::cluster_for(&watch.person, &runner.policy.current(), &cluster) else {
        return runner.ledger.runs().wake_run(due.run).await;
    };
    match check_conditions(&cluster, &watch.conditions, false).await {
        Readiness::InProgress(why) | Readiness::Unknown(why) => match why.progress() {
            line if due.progress.as_ref() == Some(&line.text) => Ok(()),
            line => runner.ledger.runs().show_wait(due.run, &line).await,
        },
        _ => runner.ledger.runs().wake_run(due.run).await,
    }
}
