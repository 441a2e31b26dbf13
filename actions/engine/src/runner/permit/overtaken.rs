//! Stops a request that would overwrite a newer change (G3): an emergency change that its approvers
//! have not seen, or the requester's own correction. Also stops a rebuild whose turn has come only
//! because the rebuild before it was stopped.

use crate::runner::lease::{Result, RunLease};
use actions::relation::may_overwrite;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, LedgerError, RequestFilter, RequestView};
use model::outcome::Veto;
use model::{Decision, Phase, Plan, Request, RequestState, Step, StepState, action_name};

/// Maximum number of requests of each kind that Petrel compares with a plan.
const MAX_COMPARED: u32 = 1_000;

/// Returns a veto if `plan` may overwrite a change that is newer than its approval.
pub(crate) async fn newer_change(lease: &RunLease, request: &Request, plan: &Plan) -> Result<Option<Veto>> {
    Ok(if may_overwrite_any(lease, request, plan, break_glass_requests(lease, request, plan).await?).await? {
        Some(Veto::NewerBreakGlass)
    } else if may_overwrite_any(lease, request, plan, later_commands(lease, request, plan).await?).await? {
        Some(Veto::LaterCommand)
    } else if action_name::is_rebuild(&plan.action) && !request.ask.break_glass {
        let (ledger, since) = (&lease.ledger, approved_at(lease, request).await?);
        let is_unsafe = lease.write(|| has_unfinished_rebuild(ledger, request, since)).await?;
        is_unsafe.then_some(Veto::UnfinishedRebuild)
    } else {
        None
    })
}

/// Returns true if another rebuild in the namespace is paused, or has ended without success after
/// `since`. Its member can still lose its disk, and no health check shows that yet.
async fn has_unfinished_rebuild(
    ledger: &Ledger,
    request: &Request,
    since: Timestamp,
) -> std::result::Result<bool, LedgerError> {
    use RequestState::{Cancelled, Failed, RolledBack, Running, Unknown};
    let target = &request.plan.target;
    for (states, updated_after) in
        [(vec![Running], None), (vec![Cancelled, Failed, RolledBack, Unknown], Some(since))]
    {
        let (cluster, namespace) = (Some(target.cluster.clone()), target.namespace.clone());
        let filter = RequestFilter { states, cluster, namespace, updated_after, ..started() };
        for other in ledger.requests().list(&filter).await? {
            if other.id != request.id
                && action_name::is_rebuild(&other.plan.action)
                && ledger.requests().view(other.id).await?.and_then(|view| view.run?.started_at).is_some()
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

async fn break_glass_requests(lease: &RunLease, request: &Request, plan: &Plan) -> Result<Vec<Request>> {
    let ledger = &lease.ledger;
    // Search the whole cluster, because requests with different targets can change one object.
    let filter = RequestFilter {
        cluster: Some(plan.target.cluster.clone()),
        break_glass_since: Some(request.asked_at()),
        ..started()
    };
    let mut others = lease.write(|| ledger.requests().list(&filter)).await?;
    // Of two break-glass requests, the newer one wins.
    others.retain(|other| !request.ask.break_glass || other.asked_at() > request.asked_at());
    Ok(others)
}

/// Returns the requests for the same target that the requester has sent after this one. They
/// can run first if a chat delivers this command late, or if its planning is slow.
async fn later_commands(lease: &RunLease, request: &Request, plan: &Plan) -> Result<Vec<Request>> {
    let ledger = &lease.ledger;
    let ask = &request.ask;
    // People expect a request with votes or a planned start to run after later commands.
    let runs_at_once = matches!(request.decision, Decision::Allow { .. }) && ask.not_before.is_none();
    if !runs_at_once || ask.room.is_none() || !ask.actor.is_in_chat() {
        return Ok(Vec::new());
    }
    let filter = RequestFilter {
        targets: vec![plan.target.key()],
        person: Some(ask.person.clone()),
        after: Some(request.asked_at()),
        ..started()
    };
    let mut others = lease.write(|| ledger.requests().list(&filter)).await?;
    let times = |one: &Request| (one.ask.sent_at, one.created_at);
    // The times of other identities come from other clocks.
    others.retain(|other| other.ask.actor == ask.actor && is_clearly_later(times(other), times(request)));
    Ok(others)
}

/// Returns true if `plan` may overwrite what one of `others` has written since the approval.
async fn may_overwrite_any(
    lease: &RunLease,
    request: &Request,
    plan: &Plan,
    others: Vec<Request>,
) -> Result<bool> {
    if others.is_empty() {
        return Ok(false);
    }
    let approved_at = approved_at(lease, request).await?;
    for other in others {
        let Some(view) = lease.write(|| lease.ledger.requests().view(other.id)).await? else {
            continue;
        };
        let conflicts = |theirs: &Step| plan.steps.iter().any(|ours| may_overwrite(ours, theirs));
        if steps_executed_after(&view, approved_at).any(conflicts) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the time of the first vote, or `asked_at` if the request needs no votes.
async fn approved_at(lease: &RunLease, request: &Request) -> Result<Timestamp> {
    let ledger = &lease.ledger;
    if matches!(request.decision, Decision::Allow { .. }) {
        return Ok(request.asked_at());
    }
    let view = lease.write(|| ledger.requests().view(request.id)).await?;
    Ok(view.and_then(|view| Some(view.votes.first()?.at)).unwrap_or(request.asked_at()))
}

/// Compares two commands by the time of their chat, or by their arrival if neither has such a time.
/// Ignores differences of less than a second, because Slack's slash commands have whole seconds.
fn is_clearly_later(one: (Option<Timestamp>, Timestamp), other: (Option<Timestamp>, Timestamp)) -> bool {
    let (one, other) = match (one, other) {
        ((Some(one), _), (Some(other), _)) | ((None, one), (None, other)) => (one, other),
        _ => return false,
    };
    one.duration_since(other) >= SignedDuration::from_secs(1)
}

/// Returns a filter for the requests that may have changed something.
fn started() -> RequestFilter {
    use RequestState::{Cancelled, Failed, Running, Succeeded, Unknown, Unverified, Verifying};
    let states = vec![Running, Verifying, Succeeded, Unverified, Failed, Unknown, Cancelled];
    RequestFilter { states, limit: MAX_COMPARED, ..RequestFilter::default() }
}

/// Returns the steps of a request's plan that took effect after `time`, or may still do so.
fn steps_executed_after(view: &RequestView, time: Timestamp) -> impl Iterator<Item = &Step> {
    (view.steps.iter())
        .filter(|record| record.phase == Phase::Act)
        .filter(|record| matches!(record.state, StepState::Intended | StepState::Done | StepState::Unknown))
        .filter(move |record| record.ended_at.is_none_or(|at| at > time))
        .filter_map(|record| Some(view.request.plan.steps.get(record.index as usize)?.for_display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_compared_only_by_the_same_clock() {
        let at = |millis| Timestamp::from_millisecond(millis).unwrap();
        assert!(is_clearly_later((Some(at(3_000)), at(0)), (Some(at(1_000)), at(9_000))));
        assert!(is_clearly_later((None, at(3_000)), (None, at(1_000))));
        assert!(!is_clearly_later((Some(at(1_700)), at(1_700)), (Some(at(1_000)), at(1_800))));
        assert!(!is_clearly_later((None, at(20_000)), (Some(at(6_000)), at(26_000))));
    }
}
