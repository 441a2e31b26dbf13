//! Stops a request that would overwrite a newer change (G3): an emergency change that its approvers
//! have not seen, or the requester's own correction. Also stops a rebuild whose turn has come only
//! because the rebuild before it was stopped. Reads the other requests, and [`actions::relation`] decides.

use crate::runner::lease::{Result, RunLease};
use actions::relation;
use jiff::Timestamp;
use ledger::{Ledger, LedgerError, RequestFilter};
use model::outcome::Veto;
use model::{Decision, Plan, Request, RequestState, action_name};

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
            if relation::is_other_rebuild(&other, request)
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
    others.retain(|other| relation::is_newer_break_glass(other, request));
    Ok(others)
}

/// Returns the requests for the same target that the requester has sent after this one. They
/// can run first if a chat delivers this command late, or if its planning is slow.
async fn later_commands(lease: &RunLease, request: &Request, plan: &Plan) -> Result<Vec<Request>> {
    let ledger = &lease.ledger;
    if !relation::runs_at_once(request) {
        return Ok(Vec::new());
    }
    let filter = RequestFilter {
        targets: vec![plan.target.key()],
        person: Some(request.ask.person.clone()),
        after: Some(request.asked_at()),
        ..started()
    };
    let mut others = lease.write(|| ledger.requests().list(&filter)).await?;
    others.retain(|other| relation::is_later_command(other, request));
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
        if relation::overwrites_since(plan, &view, approved_at) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn approved_at(lease: &RunLease, request: &Request) -> Result<Timestamp> {
    let view = match request.decision {
        Decision::Allow { .. } => None,
        _ => lease.write(|| lease.ledger.requests().view(request.id)).await?,
    };
    Ok(relation::approved_at(request, &view.map(|view| view.votes).unwrap_or_default()))
}

/// Returns a filter for the requests that may have changed something.
fn started() -> RequestFilter {
    use RequestState::{Cancelled, Failed, Running, Succeeded, Unknown, Unverified, Verifying};
    let states = vec![Running, Verifying, Succeeded, Unverified, Failed, Unknown, Cancelled];
    RequestFilter { states, limit: MAX_COMPARED, ..RequestFilter::default() }
}
