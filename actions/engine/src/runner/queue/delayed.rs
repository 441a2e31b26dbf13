//! Releases approved runs that have waited for their planned start, a freeze or a cap.

use crate::gate;
use crate::runner::access::handover::is_known_only_elsewhere;
use crate::runner::start::waiting::{wait_after_outage, wait_for_limit};
use crate::runner::worker::Runner;
use actions::policy::Policy;
use jiff::Timestamp;
use ledger::{LedgerError, Queue, Start, Ticker};
use model::{Request, Run};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often to check runs whose wait is not over. A freeze can end early if its condition changes.
const ALL_EVERY: Duration = Duration::from_secs(60);

/// Releases waiting runs that may start now, and updates the reason for those that must still wait.
/// Checks all runs after a policy change, because it may have removed a freeze.
pub(crate) async fn release_delayed(runner: Arc<Runner>, stop: CancellationToken) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &stop).only_when_due(&runner.ledger, Queue::DelayedRuns);
    // The version of the policy, and the time when all waiting runs were last checked.
    let mut checked: Option<(String, Instant)> = None;
    while ticker.next().await {
        let (policy, begun) = (runner.policy.current(), runner.ledger.clock().instant());
        let is_recent =
            |(version, at): &(String, Instant)| version == policy.version() && begun - *at < ALL_EVERY;
        let only_due = checked.as_ref().is_some_and(is_recent);
        match reconsider_waiting_runs(&runner, &policy, only_due).await {
            Ok(()) if only_due => {}
            Ok(()) => checked = Some((policy.version().to_string(), begun)),
            Err(error) => tracing::warn!(%error, "cannot check waiting runs; trying again"),
        }
    }
}

async fn reconsider_waiting_runs(
    runner: &Runner,
    policy: &Policy,
    only_due: bool,
) -> Result<(), LedgerError> {
    let now = runner.ledger.now();
    for (request, run) in runner.ledger.runs().waiting(only_due.then_some(now)).await? {
        if let Err(error) = reconsider(runner, policy, &request, &run, now).await {
            // Continue with the other runs.
            tracing::warn!(%error, request.id = %request.id, "cannot check a waiting run; trying again");
        }
    }
    Ok(())
}

async fn reconsider(
    runner: &Runner,
    policy: &Policy,
    request: &Request,
    run: &Run,
    now: Timestamp,
) -> Result<(), LedgerError> {
    // Without the labels of the cluster, this replica could miss a freeze or a cap.
    if is_known_only_elsewhere(&runner.clusters, &runner.ledger, &request.plan.target.cluster).await? {
        return Ok(());
    }
    // If the policy now refuses the run, queue the run anyway. A worker then ends it with the
    // reason.
    let start = gate::start(&runner.clusters, policy, request, now);
    let mut start = start.unwrap_or_else(|_| Start::immediately());
    if run.started_at.is_some() {
        // Only a worker can check a run that has started.
        let is_same_wait =
            matches!(&start, Start::After(wait) if run.waits_for.as_ref() == Some(&wait.until));
        return if is_same_wait { Ok(()) } else { runner.ledger.runs().wake_run(run.id).await };
    }
    if let Start::WithinLimits(_) = start
        && let Some(wait) = wait_after_outage(&runner.ledger, request, now).await?
    {
        start = Start::After(wait);
    }
    if let Start::WithinLimits(_) = start {
        match runner.ledger.runs().reconsider(request.id, &start, now).await? {
            Some(full) => start = Start::After(wait_for_limit(&full)),
            None => return Ok(()),
        }
    }
    if let Start::After(wait) = &start
        && run.waits_for.as_ref() != Some(&wait.until)
    {
        runner.ledger.runs().reconsider(request.id, &start, now).await?;
    }
    Ok(())
}
