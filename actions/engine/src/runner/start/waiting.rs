//! Lets a run wait that may not start yet because of its planned start, a freeze or a cap.

use crate::runner::halt::{Halt, OrHalt};
use crate::runner::lease::Result;
use crate::runner::permit::permits::{Permits, Window};
use crate::runner::records::history::History;
use crate::runner::records::journal::Journal;
use crate::runner::worker::Runner;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, LedgerError, LimitReached, RunWait};
use model::outcome::{Advice, Reason, Veto};
use model::{Actor, CATCH_UP_TIME, Claim, Decision, Recovery, Request, Wait, approval_ends};
use std::ops::ControlFlow::{Break, Continue};

/// How often a started run checks again whether a cap has room.
const LOOK_AGAIN: SignedDuration = SignedDuration::from_secs(10);

/// Halts a run that is cancelled, expired or frozen, or whose cap is full.
pub(crate) async fn check_may_begin(
    runner: &Runner,
    journal: &Journal<'_>,
    permits: &Permits<'_>,
    index: u32,
) -> Result<OrHalt> {
    let Journal { lease, claim, .. } = journal;
    if let Some(by) = lease.cancelled() {
        return Ok(Break(cancelled_before_change(runner, &by).await));
    }
    let wait = match permits.window_to_begin() {
        Window::Expired => return Ok(Break(vetoed(Veto::Expired))),
        _ if journal.history().has_begun(index) => {
            return Ok(permits.lateness().map(vetoed).map_or(Continue(()), Break));
        }
        Window::Refused(refusal) => {
            return Ok(Break(Halt::nothing_done(Reason::Error(refusal.to_string()), None)));
        }
        Window::Frozen(wait) => Some(wait),
        Window::Open(limits) => match lease
            .write(|| runner.ledger.requests().limit_reached_before(claim, &limits))
            .await?
        {
            Some(full) => Some(wait_for_limit(&full)),
            None => lease.write(|| wait_after_outage(&runner.ledger, &claim.request, lease.now())).await?,
        },
    };
    match wait {
        Some(wait) => wait_to_begin(runner, journal, wait).await.map(Break),
        None => Ok(Continue(())),
    }
}

/// Lets the run wait without a worker, or ends it if somebody has cancelled it.
pub(crate) async fn wait_to_begin(runner: &Runner, journal: &Journal<'_>, wait: Wait) -> Result<Halt> {
    let Journal { lease, claim, .. } = journal;
    let now = lease.now();
    let cancelled_by = if journal.history().records.is_empty() {
        lease.write(|| runner.ledger.runs().postpone_run(claim, &wait, now)).await?
    } else {
        // The run has already started with waits or approvals, so it keeps its target locked.
        lease.wait_in_queue(until_it_may_start(claim, wait, now)).await?.continue_value()
    };
    Ok(match cancelled_by {
        Some(by) => cancelled_before_change(runner, &by).await,
        None => Halt::Waits,
    })
}

pub(crate) async fn cancelled_before_change(runner: &Runner, by: &Actor) -> Halt {
    Halt::nothing_done(Reason::Cancelled { by: runner.name_of(by).await }, None)
}

fn vetoed(why: Veto) -> Halt {
    Halt::nothing_done(Reason::Vetoed(why), Advice::RequestAgain)
}

/// Ends the run if its requester or one of its approvers has lost their rights.
pub(crate) async fn check_approvers(permits: &Permits<'_>, history: History<'_>) -> Result<OrHalt> {
    Ok(permits.void_approval(history).await?.map(vetoed).map_or(Continue(()), Break))
}

fn until_it_may_start(claim: &Claim, wait: Wait, now: Timestamp) -> RunWait {
    let start_by = claim.start_by;
    let (until, start_by, due_at) = match wait.at {
        Some(at) if claim.request.ask.not_before.is_none() => (at, approval_ends(at), at),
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

/// Returns the end of the last outage, if a rule has made the request before it, and nobody had to
/// approve the request.
pub(crate) async fn outage_since_fix(ledger: &Ledger, request: &Request) -> Result<Recovery, LedgerError> {
    if !request.ask.actor.is_alert() || !matches!(request.decision, Decision::Allow { .. }) {
        return Ok(Recovery(None));
    }
    Ok(Recovery(ledger.replicas().recovery().await?.0.filter(|at| request.created_at < *at)))
}

/// Returns a wait if Petrel may have missed the end of a fix's alert in a recent outage. The rule
/// cancels the request if that end arrives meanwhile.
pub(crate) async fn wait_after_outage(
    ledger: &Ledger,
    request: &Request,
    now: Timestamp,
) -> Result<Option<Wait>, LedgerError> {
    let recovered_at = outage_since_fix(ledger, request).await?.within(CATCH_UP_TIME, now);
    // Name no end, because that would extend the approval, and the heartbeat is not signed.
    let until = "Petrel has received the alerts that it missed in its outage";
    Ok(recovered_at.map(|_| Wait { until: until.into(), at: None }))
}

/// Returns a wait until fewer requests are running than a cap allows.
pub(crate) fn wait_for_limit(full: &LimitReached) -> Wait {
    let (cap, at_once) = (&full.limit.cap, full.limit.at_once);
    Wait {
        until: format!("fewer than {at_once} requests are running, because of the cap \"{cap}\""),
        at: None,
    }
}
