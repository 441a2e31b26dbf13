//! Waits for a turn to run `helm`, of which a replica runs only a few at once.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::retry::backoff;
use crate::runner::attempt::Attempt;
use crate::runner::halt::{Halt, OrHalt};
use crate::runner::lease::{Result, RunLease};
use crate::runner::permit::permits::Window;
use crate::runner::start::waiting::wait_to_begin;
use ledger::RequestFilter;
use model::outcome::{Advice, Reason};
use model::{Phase, Plan, Request, RequestState, Wait};
use std::ops::ControlFlow::{Break, Continue};

const WAITING: &str = "waiting for other Helm commands to end";

/// Returns `None` instead of a turn for a break-glass request, and for a change that is cancelled
/// or expired.
pub(crate) async fn turn_to_change(attempt: &Attempt<'_>) -> Result<OrHalt<Option<helm::Permit>>> {
    let (ask, mut backoff, mut place) = (&attempt.request().ask, backoff(), None);
    let limits = attempt.access.cluster.shared_limit::<helm::HelmLimits>();
    let is_void = || {
        attempt.lease.cancelled().is_some() || matches!(attempt.permits.window_to_begin(), Window::Expired)
    };
    let is_new = attempt.history().records.is_empty();
    let turn = loop {
        let turn = limits.change_permit(&ask.person, Phase::Act);
        if turn.is_some() || ask.break_glass || is_void() {
            break turn;
        }
        if is_new && blocks_break_glass(attempt.lease, attempt.plan()).await? {
            let wait = Wait { until: "a break-glass request for the release has started".into(), at: None };
            return wait_to_begin(attempt.runner, &attempt.journal, wait).await.map(Break);
        }
        if place.is_none() {
            place = limits.waiting_place(&ask.person);
            if place.is_none() && is_new {
                let why = "too many Helm commands of the requester are waiting";
                return Ok(Break(Halt::nothing_done(Reason::error(why), Advice::RequestAfterHelm)));
            }
            attempt.lease.show_progress(WAITING).await?;
        }
        attempt.lease.pause(backoff.next()).await?;
    };
    if place.is_some() {
        attempt.lease.clear_progress().await?;
    }
    Ok(Continue(turn))
}

/// Returns `None` instead of a turn for a break-glass request.
pub(crate) async fn turn_to_undo(
    access: &ClusterAccess<'_>,
    request: &Request,
) -> Result<Option<helm::Permit>> {
    let (ask, mut backoff, mut place) = (&request.ask, backoff(), None);
    let limits = access.cluster.shared_limit::<helm::HelmLimits>();
    let turn = loop {
        let turn = limits.change_permit(&ask.person, Phase::Undo);
        if turn.is_some() || ask.break_glass {
            break turn;
        }
        if place.is_none() {
            place = limits.waiting_place(&ask.person);
            access.lease.show_progress(WAITING).await?;
        }
        access.lease.pause(backoff.next()).await?;
    };
    if place.is_some() {
        access.lease.clear_progress().await?;
    }
    Ok(turn)
}

/// Whether a break-glass request waits only for the target of this run.
async fn blocks_break_glass(lease: &RunLease, plan: &Plan) -> Result<bool> {
    let ledger = &lease.ledger;
    let filter = RequestFilter {
        states: vec![RequestState::Approved],
        targets: vec![plan.target.key()],
        limit: 100,
        ..RequestFilter::default()
    };
    for other in lease.write(|| ledger.requests().list(&filter)).await? {
        if other.ask.break_glass
            && let Some(view) = lease.write(|| ledger.requests().view(other.id)).await?
            && view.run.is_some_and(|run| run.waits_for.is_none())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
