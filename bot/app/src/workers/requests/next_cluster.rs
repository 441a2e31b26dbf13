//! Implements the option `--then prod-us`. After a change of a Helm release has succeeded, requests
//! the same change on the next cluster for the same person. The policy decides about each request.

use super::notice;
use crate::App;
use crate::access::{Guard, guard};
use crate::cards::{Card, Tone, draw, visible::without_backticks};
use crate::shown::Shown;
use actions::catalogue;
use actions::policy::Access;
use engine::gate::{Rejection, SubmitOutcome};
use jiff::{SignedDuration, Timestamp};
use ledger::{EntryFilter, LedgerError, Queue, RequestFilter, RequestOrigin, Ticker};
use model::{Ask, Decision, ObjectRef, Request, RequestId, RequestState, Target, action_name};
use serde_json::json;
use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum time after the end of a change in which Petrel still requests it on the next cluster.
/// [`Queue::NextClusters`] has the same limit.
const PATIENCE: SignedDuration = SignedDuration::from_hours(1);
/// The kind of the audit log entry for a change that does not continue on the next cluster.
const STOPPED: &str = "then.stopped";
/// How many requests Petrel reads at a time when it searches for a newer change.
const PAGE_SIZE: u32 = 100;
/// The states of requests that may have changed something, or will do so.
const MAY_CHANGE: [RequestState; 8] = {
    use RequestState::{Approved, Cancelled, Failed, Running, Succeeded, Unknown, Unverified, Verifying};
    [Approved, Running, Verifying, Succeeded, Unverified, Unknown, Cancelled, Failed]
};

pub async fn work(app: App) {
    app.ledger
        .replicas()
        .alone("next_cluster", &app.worker, app.stop.cancelled(), |_| ask_regularly(&app))
        .await;
}

async fn ask_regularly(app: &App) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).only_when_due(&app.ledger, Queue::NextClusters);
    let mut done = HashSet::new();
    while ticker.next().await {
        if let Err(error) = ask_all(app, &mut done, app.now()).await {
            tracing::warn!(%error, "cannot ask for a change on the next cluster; trying again");
        }
    }
}

/// Continues each change that has succeeded recently and is not in `done`.
pub async fn ask_all(app: &App, done: &mut HashSet<RequestId>, now: Timestamp) -> Result<(), LedgerError> {
    for request in app.ledger.requests().helm_changes_ended_since(now - PATIENCE).await? {
        if request.has_succeeded && !done.contains(&request.id) {
            ask_next(app, &request, now).await?;
            done.insert(request.id);
        }
    }
    Ok(())
}

/// Requests the change on the next cluster that lacks it, unless the audit log says that the
/// rollout has stopped. Repeated calls create only one request. Does not wait for a cluster that is
/// down, because nobody could see or cancel that wait.
async fn ask_next(app: &App, request: &Request, now: Timestamp) -> Result<(), LedgerError> {
    let key = format!("then {}", request.id);
    let Some(ask) = next(&request.ask, &key) else { return Ok(()) };
    let mut ask = Ask { sent_at: Some(request.asked_at()), ..ask };
    let (kind, id) = (Some(STOPPED.to_string()), Some(request.id));
    let filter = EntryFilter { request: id, kind, limit: 1, ..EntryFilter::default() };
    if let Some(stopped) = app.ledger.audit().entries(&filter).await?.first() {
        // People see this text only if Petrel crashed before it posted the card with the reason.
        ask.target.cluster = stopped.body["cluster"].as_str().unwrap_or_default().into();
        let why = "Request the change there if it is still needed.";
        return report_stop(app, request, &ask.target, Tone::Bad, why).await;
    }
    if let Some(made) = app.ledger.requests().request_by_key(&key).await? {
        ask = made.ask;
    }
    let (tone, why) = loop {
        match submit(app, request, &ask, now).await? {
            SubmitOutcome::Request { request, .. } => match request.decision {
                Decision::Refuse { reason, .. } => break (Tone::Bad, reason),
                Decision::Allow { .. } | Decision::Needs { .. } => return Ok(()),
            },
            SubmitOutcome::Rejected(Rejection::NoChange(why)) => match next(&ask, &key) {
                Some(later) => ask = later,
                None => break (Tone::Good, why),
            },
            SubmitOutcome::Rejected(rejection) => break (Tone::Bad, rejection.reason()),
        }
    };
    // Leave out the reason, because all readers of the first request see this entry.
    app.ledger.audit().record(STOPPED, "petrel", id, &json!({ "cluster": ask.target.cluster }), now).await?;
    report_stop(app, request, &ask.target, tone, &why).await
}

/// Submits `next`, unless something has changed since the person asked for `previous`.
async fn submit(
    app: &App,
    previous: &Request,
    next: &Ask,
    now: Timestamp,
) -> Result<SubmitOutcome, LedgerError> {
    let is_new = app.ledger.requests().request_by_key(&next.key).await?.is_none();
    let why = match app.gate.who(&next.actor).await? {
        Some(who) if who.person != next.person => "The requester's identity now belongs to somebody else.",
        // A cancellation can come too late for the run, but not for the next cluster.
        _ if previous.cancel.is_some() => "Somebody has cancelled the request.",
        _ if previous.outcome.as_deref().is_some_and(|outcome| outcome.got_worse()) => {
            "The service got worse on the previous cluster."
        }
        _ if is_new && is_overtaken(app, previous, &next.target).await? => {
            "Somebody has made a newer change there. Request yours again if it is still needed."
        }
        // For example, somebody has rolled the release back while Petrel was restarting.
        _ if is_new && is_replaced(app, previous, now).await? => {
            "Somebody has changed the release again on the previous cluster."
        }
        _ => return app.gate.submit(next.clone(), &RequestOrigin::Other, now).await,
    };
    Ok(SubmitOutcome::Rejected(Rejection::NoPlan(why.into())))
}

/// Posts why a change does not continue on `target`: in the room of the command, or else to the
/// requester and to the rooms that show the request.
async fn report_stop(
    app: &App,
    request: &Request,
    target: &Target,
    tone: Tone,
    why: &str,
) -> Result<(), LedgerError> {
    let cluster = &target.cluster;
    tracing::info!(request.id = %request.id, cluster, why, "the change does not continue on the next cluster");
    // The reason can name objects of the next cluster, so its readers need access to both clusters.
    let here = Guard::request(request);
    let there =
        here.needs.iter().map(|access| Guard::from(Access { cluster: cluster.clone(), ..access.clone() }));
    let card = Card {
        text: Some(Shown::own(without_backticks(why))),
        link: Some(format!("/requests/{}", request.id)),
        guard: Guard::all(there.chain([here.clone(), guard::no_plan(&request.ask.action, target).into()])),
        ..Card::titled(tone, format!("{} does not continue on {cluster}", draw::title(request)))
    };
    let key = format!("then:{}", request.id);
    if let Some(room) = &request.ask.room {
        return app.ledger.chat().post(&key, room, None, &draw::json(&card)).await.map(drop);
    }
    notice::tell_rooms(app, request.id.0, &key, &draw::json(&card)).await?;
    notice::tell_requester(app, request, &key, card).await
}

/// Whether the change of `next` could overwrite one that somebody requested after the person typed
/// their command. That is a change of the same release or objects, or a break-glass change in the
/// same namespace.
async fn is_overtaken(app: &App, previous: &Request, next: &Target) -> Result<bool, LedgerError> {
    // Search the whole cluster, because requests with different targets can change one object.
    let filter = RequestFilter {
        states: MAY_CHANGE.into(),
        cluster: Some(next.cluster.clone()),
        after: Some(previous.asked_at()),
        ..RequestFilter::default()
    };
    // Assume that the same objects change on each cluster.
    let objects = previous.plan.objects();
    has_change(app, filter, |other| {
        other.asked_at() > previous.asked_at() && conflicts(other, next, &objects)
    })
    .await
}

/// Whether another request changes the release or its objects after this one, such as a rollback
/// that has waited for its end.
async fn is_replaced(app: &App, request: &Request, now: Timestamp) -> Result<bool, LedgerError> {
    let (release, objects) = (&request.ask.target, request.plan.objects());
    let counts = |other: &Request| other.id != request.id && conflicts(other, release, &objects);
    let on_cluster = RequestFilter { cluster: Some(release.cluster.clone()), ..RequestFilter::default() };
    // Read the waiting requests first, because they can begin between the two searches.
    let waiting = RequestFilter { states: vec![RequestState::Approved], ..on_cluster.clone() };
    let later =
        RequestFilter { states: MAY_CHANGE.into(), updated_after: Some(request.updated_at), ..on_cluster };
    let is_due = |other: &Request| other.ask.not_before.is_none_or(|at| at <= now);
    Ok(has_change(app, waiting, |other| is_due(other) && counts(other)).await?
        || has_change(app, later, counts).await?)
}

/// Whether the filter selects a request that `counts` and may have an effect.
async fn has_change(
    app: &App,
    filter: RequestFilter,
    counts: impl Fn(&Request) -> bool,
) -> Result<bool, LedgerError> {
    let mut filter = RequestFilter { limit: PAGE_SIZE, ..filter };
    loop {
        let page = app.ledger.requests().list(&filter).await?;
        let Some(oldest) = page.last() else { return Ok(false) };
        filter.before = Some(oldest.created_at);
        for other in &page {
            if counts(other) && may_have_effect(app, other).await? {
                return Ok(true);
            }
        }
    }
}

/// Returns true if a request targets the `release`, changes one of its `objects` (except by a
/// restart), or is a break-glass request in its namespace.
fn conflicts(other: &Request, release: &Target, objects: &BTreeSet<ObjectRef>) -> bool {
    let is_shared = |theirs: &ObjectRef| objects.iter().any(|ours| ours.is_same(theirs));
    other.ask.break_glass && other.ask.target.namespace == release.namespace
        || other.ask.target.key() == release.key()
        // A restart leaves nothing to overwrite.
        || other.plan.action != action_name::RESTART && other.plan.objects().iter().any(is_shared)
}

/// Returns false for a request that was cancelled, or has failed, before its first step.
async fn may_have_effect(app: &App, request: &Request) -> Result<bool, LedgerError> {
    Ok(!matches!(request.state, RequestState::Cancelled | RequestState::Failed)
        || app.ledger.requests().view(request.id).await?.is_some_and(|view| !view.steps.is_empty()))
}

/// Builds the same request for the next cluster, which is the first one in `then`. The remaining
/// clusters stay in `then`.
fn next(ask: &Ask, key: &str) -> Option<Ask> {
    let definition = capacity::BUILT_IN.action(&ask.action)?.definition();
    let (parameter, then) = definition.given(catalogue::ValueKind::NextClusters, &ask.parameters)?;
    let (cluster, rest) = then.split_once(',').unwrap_or((then, ""));
    let target = Target { cluster: cluster.trim().into(), uid: None, ..ask.target.clone() };
    let mut parameters = ask.parameters.clone();
    match rest {
        "" => drop(parameters.as_object_mut()?.remove(&parameter.key())),
        rest => parameters[parameter.key()] = rest.into(),
    }
    let line = definition.line(&target, &parameters);
    let line = if ask.break_glass { format!("break-glass {line}") } else { line };
    Some(Ask { key: key.into(), line, parameters, target, not_before: None, ..ask.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_request_is_the_same_for_the_next_cluster() {
        let target = Target::new("eu", Some("shop"), "Release", "web");
        let ask = Ask {
            parameters: json!({"chart": "shop/web", "then": "us,ap"}),
            ..Ask::new("k".into(), "console:ann".parse().unwrap(), "helm-upgrade", target)
        };
        let second = next(&ask, "a").unwrap();
        assert_eq!(second.line, "helm-upgrade release/web shop/web --then ap -n shop -c us");
        let third = next(&second, "b").unwrap();
        assert_eq!(third.line, "helm-upgrade release/web shop/web -n shop -c ap");
        assert_eq!(next(&third, "c"), None);
        assert!(next(&Ask { break_glass: true, ..ask }, "d").unwrap().line.starts_with("break-glass helm"));
    }
}
