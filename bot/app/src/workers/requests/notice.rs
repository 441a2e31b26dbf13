//! Posts notices about requests in rooms. The database writes a notice in the transaction that
//! changes the request (`migrations/0005_rooms.sql`), so none is lost. Posting is idempotent.

use crate::App;
use crate::access::needs::wanted_votes;
use crate::cards::{Card, Tone, draw};
use crate::chat::outbox::NEWS;
use crate::commands::people;
use crate::settings::Notice;
use crate::shown::Shown;
use crate::workers::call::tell_on_call;
use engine::runner::is_known_only_elsewhere;
use heal::react::{escalation, incident_of};
use ledger::{CardDestination, DueNotice, LedgerError, Queue, RequestView, Ticker, Wake};
use model::{Actor, Phase, Platform, Request, RequestState, RoomId, Run, action_name};
use serde_json::Value;
use std::{collections::BTreeSet, time::Duration};
use uuid::Uuid;

/// Duration of a worker's claim on a notice. Then another replica takes over.
const LEASE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_secs(1);
/// Delay that batches database notifications into a single query.
const GATHER: Duration = Duration::from_millis(50);
const BATCH: u32 = 32;

pub async fn work(app: App) {
    let wakes = |wake: &Wake| *wake == Wake::Notice;
    let mut ticker = Ticker::new(POLL, &app.stop).only_when_due(&app.ledger, Queue::Notices).woken_by(
        app.ledger.subscribe(),
        wakes,
        GATHER,
    );
    while ticker.next().await {
        let due = app.ledger.chat().claim_notices(LEASE, BATCH).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot claim notices; trying again");
            Vec::new()
        });
        for notice in &due {
            if let Err(error) = post(&app, notice).await {
                tracing::warn!(request.id = %notice.request, %error, "cannot post a notice; trying again");
            }
        }
        if !due.is_empty() {
            ticker.wait(Duration::ZERO);
        }
    }
}

async fn post(app: &App, due: &DueNotice) -> Result<(), LedgerError> {
    let Some(view) = app.ledger.requests().view(due.request).await? else {
        if due.notice == Notice::Unknown {
            post_unreadable(app, due).await?;
        }
        return app.ledger.chat().mark_notice_posted(due).await;
    };
    let request = &view.request;
    let cluster = &request.plan.target.cluster;
    if is_known_only_elsewhere(&app.clusters, &app.ledger, cluster).await? {
        // Leave the notice to a replica that also has the rooms of the new cluster.
        return Ok(());
    }
    let rooms: BTreeSet<&RoomId> = app.config.rooms_for_notice(due.notice, cluster).collect();
    match due.notice {
        // Skip the notice, because the request no longer waits for approval.
        Notice::Approvals if request.state != RequestState::Awaiting => {}
        // Show the request's own card, which Petrel keeps up to date.
        Notice::Approvals | Notice::BreakGlass => {
            if due.notice == Notice::Approvals && is_edit(request) {
                ask_again(app, &view, &format!("{}:{}:approval", request.id, due.revision)).await?;
            }
            for room in rooms {
                app.ledger.chat().show_request_in_room(due.request, room).await?;
            }
        }
        // Skip the notice, because the run no longer waits for an answer.
        Notice::Question if view.run.as_ref().and_then(Run::asks).is_none() => {}
        Notice::Question => post_question(app, due, &view).await?,
        // Requests never cause notices about incidents or inspections.
        Notice::Incidents | Notice::Inspections => {}
        Notice::Result if !is_awaited(app, &view).await? => {}
        Notice::Result => {
            let line = draw::result(&view, &app.labels(cluster));
            let key = format!("{}:{}", request.id, due.revision);
            tell_rooms(app, request.id.0, &key, &draw::json(&line)).await?;
            tell_requester(app, request, &key, line).await?;
        }
        Notice::Ending => {
            let until = view.temporary.as_ref().and_then(|change| change.in_effect_until());
            if let Some(until) = until {
                let line = draw::ending(request, &app.labels(cluster), until);
                let key = format!("{}:{}:ending", request.id, due.revision);
                tell_rooms(app, request.id.0, &key, &draw::json(&line)).await?;
                tell_requester(app, request, &key, line).await?;
            }
        }
        // Post a new message, also in the rooms that show the request. A person must act, and
        // chats notify nobody when Petrel edits a card.
        Notice::Unknown => {
            let alarm = draw::alarm(&view, &app.labels(cluster), app.now());
            let (key, card) = (format!("unknown:{}:{}", due.request, due.revision), draw::json(&alarm));
            let shown = rooms_that_show(app, request.id.0).await?;
            for room in rooms.into_iter().chain(&request.ask.room).chain(&shown).collect::<BTreeSet<_>>() {
                app.ledger.chat().post(&format!("{key}:{room}"), room, None, &card).await?;
            }
            escalate(app, request, &key, &alarm).await?;
            tell_requester(app, request, &key, alarm).await?;
        }
    }
    app.ledger.chat().mark_notice_posted(due).await
}

/// Tells the people on call that a request has left its target in an unknown state. If the request
/// is the fix of a rule, also escalates its incident (G14).
async fn escalate(app: &App, request: &Request, key: &str, card: &Card) -> Result<(), LedgerError> {
    let now = app.now();
    if let Some(incident) = incident_of(request) {
        escalation::after_unknown_result(&app.healer, incident, now).await?;
    }
    tell_on_call(app, key, card, now).await
}

/// Tells the rooms and the approvers who have a request's card that it needs their approval now.
pub async fn ask_again(app: &App, view: &RequestView, key: &str) -> Result<(), LedgerError> {
    let request = &view.request;
    let line = draw::needs_approval(request, &app.labels(&request.plan.target.cluster));
    tell_rooms(app, request.id.0, key, &draw::json(&line)).await?;
    tell_approvers(app, view, key, &line).await
}

/// Returns the rooms that show the card of a request or an incident to all their members.
async fn rooms_that_show(app: &App, about: Uuid) -> Result<Vec<RoomId>, LedgerError> {
    let shown = app.ledger.chat().shown_in(about).await?.into_iter();
    Ok(shown.filter(CardDestination::is_public).map(|destination| destination.room).collect())
}

/// Posts a run's question in rooms, and tells the approvers and the requester.
async fn post_question(app: &App, due: &DueNotice, view: &RequestView) -> Result<(), LedgerError> {
    let request = &view.request;
    let cluster = &request.plan.target.cluster;
    let asked = view.run.as_ref().and_then(Run::asks).map(|asked| asked.digest().to_string());
    let question = draw::question(view, &app.labels(cluster), app.now());
    let card = draw::json(&question);
    let key = format!("question:{}:{}", due.request, asked.as_deref().unwrap_or_default());
    let shown = rooms_that_show(app, request.id.0).await?;
    let rooms =
        app.config.rooms_for_notice(Notice::Approvals, cluster).chain(&request.ask.room).chain(&shown);
    for room in rooms.collect::<BTreeSet<_>>() {
        // Post only a short line if the room already has the request's card, which has the
        // buttons.
        if shown.contains(room) {
            app.ledger.chat().post(&format!("{key}:{room}"), room, None, &card).await?;
        } else {
            app.ledger.chat().show_request_in_room(request.id, room).await?;
        }
    }
    // An undo asks people only if it has failed.
    if view.run.as_ref().is_some_and(|run| run.phase == Phase::Undo) {
        escalate(app, request, &key, &question).await?;
    }
    tell_approvers(app, view, &key, &question).await?;
    tell_requester(app, request, &key, question).await
}

/// Tells people that the result of a request is unknown, because Petrel cannot verify the request's
/// database row. The message contains no data from that row.
async fn post_unreadable(app: &App, due: &DueNotice) -> Result<(), LedgerError> {
    let id = due.request;
    let card = draw::json(&Card {
        text: Some(Shown::own(format!(
            "Its encryption key is missing, or somebody changed the request in the database. Petrel undoes \
             nothing. Search Petrel's log for `{id}`, and check the target by hand."
        ))),
        ..Card::titled(Tone::Urgent, format!("Petrel cannot finish request {}", id.short()))
    });
    let clusters = app.clusters.names();
    let rooms: BTreeSet<&RoomId> =
        clusters.iter().flat_map(|cluster| app.config.rooms_for_notice(Notice::Unknown, cluster)).collect();
    for room in rooms {
        app.ledger.chat().post(&format!("unknown:{id}:{}:{room}", due.revision), room, None, &card).await?;
    }
    Ok(())
}

/// Whether the request appears as an edit of a card that the room already shows. Chats notify
/// nobody about edits.
fn is_edit(request: &Request) -> bool {
    request.revision > 1 || incident_of(request).is_some()
}

/// Whether people want a message about the result of a request.
async fn is_awaited(app: &App, view: &RequestView) -> Result<bool, LedgerError> {
    let request = &view.request;
    // Requests of healing rules need no message, because the incident gets one.
    if request.ask.actor.is_alert() {
        return Ok(false);
    }
    // A drill that has caused its fault needs no message about its result, because it gets a
    // report.
    let has_report = matches!(request.state, RequestState::Succeeded | RequestState::RolledBack);
    if request.ask.action == action_name::DRILL && has_report {
        return Ok(false);
    }
    // The card of the newer request says what it replaces.
    if request.state == RequestState::Cancelled && view.others(ledger::Relation::ReplacedBy).next().is_some()
    {
        return Ok(false);
    }
    let has_started = view.run.as_ref().is_some_and(|run| run.started_at.is_some());
    if request.state != RequestState::Cancelled || has_started {
        return Ok(true);
    }
    // Post nothing if the requester cancelled the request, as a schedule does with an old proposal.
    let Some(by) = &request.cancel else { return Ok(true) };
    Ok(app.gate.who(by).await?.is_none_or(|who| who.person != request.ask.person))
}

/// Posts one line in each room that shows the card of a request or an incident. An edit of the card
/// would notify nobody.
pub async fn tell_rooms(app: &App, about: Uuid, key: &str, line: &Value) -> Result<(), LedgerError> {
    for room in &rooms_that_show(app, about).await? {
        app.ledger.chat().post(&format!("{NEWS}{key}:{room}"), room, None, line).await?;
    }
    Ok(())
}

/// Sends a direct message to possible approvers who already have the request's card.
async fn tell_approvers(app: &App, view: &RequestView, key: &str, card: &Card) -> Result<(), LedgerError> {
    let now = app.now();
    for CardDestination { room, only_for } in app.ledger.chat().shown_in(view.request.id.0).await? {
        let Some(actor) = only_for else { continue };
        let Some(who) = app.gate.who(&actor).await? else { continue };
        let policy = app.policy.current();
        let requester = &view.request.ask.person;
        let may_vote =
            wanted_votes(view, now).is_none_or(|quorum| policy.may_vote(&who, requester, quorum).is_ok());
        if may_vote && let Some(card) = app.card_for_person(&who, card.clone(), now) {
            let key = format!("{NEWS}{key}:{room}");
            app.ledger.chat().post(&key, &room, Some(&actor), &draw::json(&card)).await?;
        }
    }
    Ok(())
}

/// Sends a direct message to the requester. Skips requests from Slack or Discord, where the
/// requester sees the answer in the room.
pub(crate) async fn tell_requester(
    app: &App,
    request: &Request,
    key: &str,
    card: Card,
) -> Result<(), LedgerError> {
    if request.ask.room.as_ref().is_some_and(|room| !room.is_on(Platform::Console)) {
        return Ok(());
    }
    let Some(who) = app.gate.who(&request.ask.actor).await? else { return Ok(()) };
    let Some(card) = app.card_for_person(&who, card, app.now()) else { return Ok(()) };
    let shown = app.ledger.chat().shown_in(request.id.0).await?;
    let mut rooms = shown.iter().filter_map(|destination| app.config.room(&destination.room));
    let is_in_console = rooms.any(|room| room.id.is_on(Platform::Console) && room.has(&who.groups));
    let is_wanted = |room: &RoomId| match room.platform() {
        Some(Platform::Console) => !is_in_console,
        _ => app.config.call.direct_messages,
    };
    let choose = |_: &Actor, rooms: Vec<RoomId>| rooms.into_iter().filter(is_wanted).collect();
    people::send_to_person(app, &who.person, &draw::json(&card), &format!("{NEWS}{key}:requester"), choose)
        .await
}
