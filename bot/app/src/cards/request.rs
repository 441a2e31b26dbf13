//! Draws the card of a request, including facts from the configuration and the current on-call
//! list.

use super::button::{Button, ButtonAction, ButtonStyle};
use super::card::Card;
use super::field::{CardField, GuardedField};
use super::visible::without_markup;
use super::{draw, objective, picture};
use crate::App;
use crate::access::conflicts::is_open_conflict;
use crate::access::needs::wanted_votes;
use crate::access::{Guard, GuardedPart, guard};
use crate::shown::Shown;
use actions::policy::Principal;
use heal::react::incident_of;
use jiff::Timestamp;
use ledger::{LedgerError, Relation, RequestFilter, RequestView};
use model::incident::Incident;
use model::{Request, RequestState, Target};

/// Maximum number of possible approvers that a card names. If there are more, it names their
/// groups.
const MAX_NAMED: usize = 6;
/// Maximum number of waiting requests to read for one target.
const MAX_AWAITING: u32 = 20;

/// Maximum number of conflicting requests that a card names.
const MAX_CONFLICTS: usize = 3;

/// Returns the card of [`request_with_warnings`] with its picture, if there is one.
pub async fn with_picture(app: &App, view: &RequestView, now: Timestamp) -> Card {
    let mut card = request_with_warnings(app, view, now).await;
    if card.picture.is_none() {
        card.picture = picture::ensure_for_request(app, &view.request).await;
    }
    card
}

/// Draws the card of a request like [`request`]. While the request waits for approval or in the
/// queue, also names the request before it, to readers who may see that one (G13). The card of a
/// rule's fix also gets the warning of [`warn_of_takeover`].
pub async fn request_with_warnings(app: &App, view: &RequestView, now: Timestamp) -> Card {
    let mut card = request(app, view, now);
    card.picture = Box::pin(super::signals::picture(app, view)).await;
    let added = match view.request.state {
        _ if card.finished => Ok(()),
        RequestState::Awaiting => add_duplicate_warning(app, view, &mut card, now).await,
        RequestState::Approved => add_blocker(app, &view.request, &mut card).await,
        _ => Ok(()),
    };
    if let Err(error) = added.and(Box::pin(add_conflicts(app, view, &mut card, now)).await) {
        tracing::warn!(%error, "cannot read the earlier requests for a card");
    }
    if let Err(error) = Box::pin(super::standing::describe(app, &view.request, &mut card)).await {
        tracing::warn!(%error, "cannot read the standing plan for a card");
    }
    if let Some(id) = incident_of(&view.request).filter(|_| offers_approval(&card)) {
        match app.ledger.incidents().incident(id).await {
            Ok(Some((incident, _))) => warn_of_takeover(&mut card, &view.request, &incident),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot read the incident for a card"),
        }
    }
    card
}

/// Draws the full report of a request, with its conflicts and what happens afterwards.
pub async fn details(app: &App, view: &RequestView, now: Timestamp) -> Result<Card, LedgerError> {
    let mut card = draw::details(view, &app.labels(&view.request.plan.target.cluster), now);
    super::signals::describe(app, view, &mut card);
    Box::pin(super::standing::describe(app, &view.request, &mut card)).await?;
    Box::pin(add_conflicts(app, view, &mut card, now)).await?;
    Ok(card)
}

fn offers_approval(card: &Card) -> bool {
    card.buttons.iter().any(|button| button.is(ButtonAction::Approve))
}

/// Warns the approvers of a fix if somebody other than its requester has taken over the incident.
/// Only readers of the incident see the warning (G13).
pub fn warn_of_takeover(card: &mut Card, fix: &Request, incident: &Incident) {
    if let Some((by, _)) = &incident.taken
        && *by != fix.ask.person.0
        && incident.end.is_none()
        && offers_approval(card)
    {
        let text = format!("{by} has taken over this incident. Ask them before you approve.");
        card.insert_guarded(
            0,
            GuardedField::TakenOver,
            Shown::own(text),
            vec![guard::incident(&incident.group)],
        );
    }
}

async fn add_duplicate_warning(
    app: &App,
    view: &RequestView,
    card: &mut Card,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let own = &view.request;
    let filter = RequestFilter { before: Some(own.created_at), ..awaiting(&own.plan.target) };
    let mut others = app.ledger.requests().list(&filter).await?;
    others.retain(|other| is_in_time(other, now) && is_readable_with(card, other));
    others.retain(|other| view.related.iter().all(|(_, related)| *related != other.id));
    if others.is_empty() {
        return Ok(());
    }
    let Some(who) = app.gate.who(&own.ask.actor).await? else { return Ok(()) };
    add_earlier(app, &others, &who, card).await
}

/// Names the other requests for the same fields, as long as one of the two can still run.
async fn add_conflicts(
    app: &App,
    view: &RequestView,
    card: &mut Card,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let is_open = |one: &Request| !one.state.is_final() && one.expires_at.is_none_or(|at| at > now);
    let own = &view.request;
    let ids: Vec<_> = view.others(Relation::Conflicts).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let filter = RequestFilter { limit: ids.len() as u32, ids: Some(ids), ..RequestFilter::default() };
    let mut others = app.ledger.requests().list(&filter).await?;
    others.retain(|other| is_open_conflict(own, other, now));
    for (position, other) in others.iter().take(MAX_CONFLICTS).enumerate() {
        let start = other.ask.not_before.map(|at| format!(", planned for {},", draw::time(at)));
        let verb = if is_open(other) { "changes" } else { "has changed" };
        let state = format!("{} {verb} the same fields", start.unwrap_or_default());
        if card.finished || !is_readable_with(card, other) {
            // Chats show only the text of a finished card, and that text has no guard (G13).
            let text = match is_readable_with(card, other) {
                true => format!("Conflict: request {}{state}.", other.id.short()),
                false => format!("Conflict: another request {verb} the same fields."),
            };
            card.append_text(Shown::own(text));
            continue;
        }
        let (id, by, change) = (other.id.short(), requester(other), without_markup(&draw::title(other)));
        let planned = [own, other].iter().any(|one| one.ask.not_before.is_some());
        let effect = if planned { " A planned change does not run if its fields have changed." } else { "" };
        let text = format!("Request {id} by {by}{state}: {change}.{effect}");
        card.insert_guarded(0, GuardedField::Conflict, Shown::own(text), Guard::request(other).needs);
        if position == 0 {
            let (link, part) = (Some(format!("/requests/{}", other.id)), Some(GuardedPart::Past));
            card.buttons.push(Button {
                link,
                part,
                ..Button::new("conflict", "Show other request", ButtonStyle::Plain)
            });
        }
    }
    Ok(())
}

fn requester(request: &Request) -> &str {
    if request.ask.actor.is_alert() { "Petrel" } else { request.ask.person.0.as_str() }
}

/// Names the running request for which a queued request waits.
async fn add_blocker(app: &App, own: &Request, card: &mut Card) -> Result<(), LedgerError> {
    let Some(id) = app.ledger.requests().blocker_of(own.id).await? else { return Ok(()) };
    if let Some(other) =
        app.ledger.requests().view(id).await?.filter(|other| is_readable_with(card, &other.request))
    {
        let text = describe(&other.request, "was still running");
        link_earlier(card, &other.request, text);
    }
    Ok(())
}

/// Returns true if the rights to read a card also cover another request. Cards name only such
/// requests, because the API's answer to the requester hides no earlier request.
fn is_readable_with(card: &Card, other: &Request) -> bool {
    Guard::request(other).needs.iter().all(|access| card.guard.needs.contains(access))
}

/// Selects the requests for a target that wait for approval. Check them with [`is_in_time`].
pub fn awaiting(target: &Target) -> RequestFilter {
    RequestFilter {
        states: vec![RequestState::Awaiting],
        targets: vec![target.key()],
        limit: MAX_AWAITING,
        ..RequestFilter::default()
    }
}

/// Returns false if a waiting request has expired, even if its stored state is still open.
pub fn is_in_time(request: &Request, now: Timestamp) -> bool {
    request.expires_at.is_some_and(|at| at > now)
}

/// Adds a field and a button that tell `who` that another request was already waiting for approval.
/// Names the first of `others` that `who` can approve, or else the first one.
/// The text uses the past tense, because chats do not update the card when that request ends.
pub async fn add_earlier(
    app: &App,
    others: &[Request],
    who: &Principal,
    card: &mut Card,
) -> Result<(), LedgerError> {
    let mut approvable = None;
    for other in others {
        if app.gate.may_approve(who, other).await? {
            approvable = Some(other);
            break;
        }
    }
    let Some(other) = approvable.or(others.first()) else { return Ok(()) };
    let mut text = describe(other, "was already waiting for approval");
    if approvable.is_some() {
        text = format!("{text} {} can approve that request instead.", who.person);
    }
    link_earlier(card, other, text);
    Ok(())
}

/// Returns a sentence such as `Request 1f3c by ann was still running: Restart web.`
fn describe(other: &Request, state: &str) -> String {
    let by = requester(other);
    format!("Request {} by {by} {state}: {}.", other.id.short(), without_markup(&draw::title(other)))
}

fn link_earlier(card: &mut Card, other: &Request, text: String) {
    card.insert_guarded(0, GuardedField::EarlierRequest, Shown::own(text), Guard::request(other).needs);
    let (link, part) = (Some(format!("/requests/{}", other.id)), Some(GuardedPart::Past));
    card.buttons.push(Button {
        link,
        part,
        ..Button::new("earlier", "Show earlier request", ButtonStyle::Plain)
    });
}

pub fn request(app: &App, view: &RequestView, now: Timestamp) -> Card {
    let mut card = draw::request(view, &app.labels(&view.request.plan.target.cluster), now);
    if !app.config.git.is_empty() && belongs_into_manifests(view) {
        let button = Button::action(ButtonAction::PullRequest, "Open pull request", ButtonStyle::Plain);
        // Insert the new button before the last one, "Details".
        card.buttons.insert(card.buttons.len().saturating_sub(1), button);
    }
    if let Some(budgets) = objective::budgets(app, &view.request.plan.changed()) {
        card.fields.insert(card.key_field_count(), budgets);
    }
    super::signals::describe(app, view, &mut card);
    let Some(quorum) = wanted_votes(view, now) else { return card };
    let policy = app.policy.current();
    let on_call: Vec<String> = policy.on_call(&quorum.groups).iter().map(ToString::to_string).collect();
    let mut voters = policy.other_voters(&view.request.ask.person, &quorum.groups);
    voters.retain(|name| view.votes.iter().all(|vote| vote.person.0 != *name));
    if !on_call.is_empty() {
        card.fields
            .insert(card.key_field_count(), CardField::key("On call now", Shown::own(on_call.join(", "))));
    } else if (1..=MAX_NAMED).contains(&voters.len()) {
        card.fields
            .insert(card.key_field_count(), CardField::key("Can approve", Shown::own(voters.join(", "))));
    }
    card
}

/// Whether the manifests in Git lack the change, and no pull request adds it.
fn belongs_into_manifests(view: &RequestView) -> bool {
    let request = &view.request;
    view.pull_request.is_none()
        && request.allows_pull_request()
        && (request.plan.blast.in_manifests || request.decision.needs_pull_request())
}
