//! Delays approved runs that may not start yet because of their planned start, a freeze or a cap.
//! Contains the check before the first change, and the reconciler that releases delayed runs.

use crate::gate::start;
use crate::runner::attempt::Attempt;
use crate::runner::queue::handover::is_known_only_elsewhere;
use crate::runner::queue::lease::{Exit, Result};
use crate::runner::queue::worker::Runner;
use actions::policy::Policy;
use jiff::{SignedDuration, Timestamp};
use ledger::{LedgerError, LimitReached, Queue, RunWait, Start, Ticker};
use model::outcome::Reason;
use model::{CATCH_UP_TIME, Decision, Outcome, Recovery, Request, Run, Wait, approval_ends};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often to check runs whose wait is not over. A freeze can end early if its condition changes.
const ALL_EVERY: Duration = Duration::from_secs(60);
/// How often a started run checks again whether a cap has room.
const LOOK_AGAIN: SignedDuration = SignedDuration::from_secs(10);

/// Ends this attempt if the run must not make its first change now.
/// The policy may have changed since the approval, and a freeze may have started.
pub(crate) async fn postpone(attempt: &Attempt<'_>, now: Timestamp) -> Result<()> {
    let (runner, ledger) = (attempt.runner, &attempt.runner.ledger);
    let policy = runner.policy.current();
    let wait = match start(&runner.clusters, &policy, attempt.request(), now) {
        Ok(Start::After(wait)) => Some(wait),
        Ok(Start::WithinLimits(limits)) => {
            match attempt
                .lease
                .write(|| ledger.requests().limit_reached_before(attempt.claim, &limits))
                .await?
            {
                Some(full) => Some(wait_for_limit(&full)),
                None => attempt.lease.write(|| wait_after_outage(runner, attempt.request(), now)).await?,
            }
        }
        Err(refusal) => {
            return Err(Exit::ended(Outcome::nothing_done(Reason::Error(refusal.to_string()), None)));
        }
    };
    match wait {
        Some(wait) => exit_to_wait(attempt, wait, now).await,
        None => Ok(()),
    }
}

/// Ends this attempt, and lets the run wait without a worker. Always returns `Err`.
pub(crate) async fn exit_to_wait(attempt: &Attempt<'_>, wait: Wait, now: Timestamp) -> Result<()> {
    let by = if attempt.records.is_empty() {
        let ledger = &attempt.runner.ledger;
        match attempt.lease.write(|| ledger.runs().postpone_run(attempt.claim, &wait, now)).await? {
            None => return Err(Exit::Postponed),
            Some(by) => by,
        }
    } else {
        // The run has already started with waits or approvals, so it keeps its target locked.
        attempt.pause(until_it_may_start(attempt, wait, now)).await?
    };
    Err(attempt.exit_cancelled_before_change(&by).await)
}

fn until_it_may_start(attempt: &Attempt<'_>, wait: Wait, now: Timestamp) -> RunWait {
    let start_by = attempt.claim.start_by;
    let (until, start_by, due_at) = match wait.at {
        Some(at) if attempt.request().ask.not_before.is_none() => (at, approval_ends(at), at),
        // Keep the approval's expiry, and check again soon. Other runs can free a concurrency
        // cap at any time. The expiry of a request with a planned start is never extended.
        _ => (start_by, start_by, start_by.min(now + LOOK_AGAIN)),
    };
    RunWait {
        progress: Some(format!("waiting until {}", wait.until)),
        start_by,
        due_at,
        ..RunWait::new(wait.until, now, until)
    }
}

/// Releases waiting runs that may start now, and updates the reason for those that must still wait.
/// Checks all runs after a policy change, because it may have removed a freeze.
pub(crate) async fn release(runner: Arc<Runner>, stop: CancellationToken) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &stop).only_when_due(&runner.ledger, Queue::DelayedRuns);
    // The version of the policy, and the time when all waiting runs were last checked.
    let mut checked: Option<(String, Instant)> = None;
    while ticker.next().await {
        let (policy, begun) = (runner.policy.current(), Instant::now());
        let is_recent =
            |(version, at): &(String, Instant)| version == policy.version() && at.elapsed() < ALL_EVERY;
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
    let now = Timestamp::now();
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
    let start = start(&runner.clusters, policy, request, now);
    let mut start = start.unwrap_or_else(|_| Start::immediately());
    if run.started_at.is_some() {
        // Only a worker can check a run that has started.
        let is_same_wait =
            matches!(&start, Start::After(wait) if run.waits_for.as_ref() == Some(&wait.until));
        return if is_same_wait { Ok(()) } else { runner.ledger.runs().wake_run(run.id).await };
    }
    if let Start::WithinLimits(_) = start
        && let Some(wait) = wait_after_outage(runner, request, now).await?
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

/// Returns the end of the last outage, if a rule has made the request before it, and nobody had to
/// approve the request.
pub(crate) async fn outage_since_fix(runner: &Runner, request: &Request) -> Result<Recovery, LedgerError> {
    if !request.ask.actor.is_alert() || !matches!(request.decision, Decision::Allow { .. }) {
        return Ok(Recovery(None));
    }
    Ok(Recovery(runner.ledger.replicas().recovery().await?.0.filter(|at| request.created_at < *at)))
}

/// Returns a wait if Petrel may have missed the end of a fix's alert in a recent outage. The rule
/// cancels the request if that end arrives meanwhile.
async fn wait_after_outage(
    runner: &Runner,
    request: &Request,
    now: Timestamp,
) -> Result<Option<Wait>, LedgerError> {
    let recovered_at = outage_since_fix(runner, request).await?.within(CATCH_UP_TIME, now);
    // Name no end, because that would extend the approval, and the heartbeat is not signed.
    let until = "Petrel has received the alerts that it missed in its outage";
    Ok(recovered_at.map(|_| Wait { until: until.into(), at: None }))
}

/// Returns a wait until fewer requests are running than a cap allows.
fn wait_for_limit(full: &LimitReached) -> Wait {
    let (cap, at_once) = (&full.limit.cap, full.limit.at_once);
    Wait {
        until: format!("fewer than {at_once} requests are running, because of the cap \"{cap}\""),
        at: None,
    }
}
