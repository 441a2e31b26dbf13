//! The page of a chat room, with its commands and buttons.

use super::readable::message_for;
use super::rooms::room_id;
use crate::api::auth::admit;
use crate::console::auth::form::VerifiedForm;
use crate::console::auth::viewer::Viewer;
use crate::console::draw::card::{ButtonFields, CardPage, click_answer, commands, notice};
use crate::console::draw::message;
use crate::console::draw::message::RoomReader;
use crate::console::draw::room::RoomPage;
use crate::console::pages::requests;
use crate::console::problem::ErrorPage;
use app::cards::draw::refusal;
use app::cards::{ButtonAction, Card};
use app::chat::inbox;
use app::chat::inbox::InboxOutcome;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::reply::Reply;
use app::commands::suggest::nearest::without_refused;
use app::commands::{grammar, line};
use app::{App, address};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Redirect, Response};
use jiff::Timestamp;
use ledger::{Arrival, ChatEvent, ClaimedEvent, Notice, RoomMessage};
use maud::{Html, html};
use model::{RequestId, RoomId, SubjectId, action_name};
use serde::Deserialize;
use serde_json::{Value, json};

const PAGE: u32 = 50;
/// Maximum number of database queries for one page when a person may not read most messages.
const BATCHES: usize = 20;
/// Maximum length of a command in characters.
const LINE: usize = 2_000;
/// Maximum length of a reason in characters.
const REASON: usize = 500;

#[derive(Deserialize)]
pub(crate) struct Older {
    before: Option<i64>,
}

/// Returns one page of the messages that the reader may see, oldest first, and the cursor for
/// earlier messages.
async fn messages(
    app: &App,
    viewer: &Viewer,
    room: &RoomId,
    mut before: Option<i64>,
    now: Timestamp,
) -> Result<(Vec<RoomMessage>, Option<i64>), ErrorPage> {
    let who = viewer.who();
    let mut shown = Vec::new();
    for _ in 0..BATCHES {
        let batch = app.ledger.chat().room(room, &viewer.actor, before, PAGE).await?;
        before = batch.first().filter(|_| batch.len() == PAGE as usize).map(|oldest| oldest.id);
        let fresh =
            batch.into_iter().filter_map(|message| message_for(app, &viewer.actor, &who, message, now));
        shown.splice(0..0, fresh);
        if before.is_none() || shown.len() >= PAGE as usize {
            break;
        }
    }
    Ok((shown, before))
}

/// Handles `GET /rooms/{room}`.
pub(crate) async fn page(
    State(app): State<App>,
    viewer: Viewer,
    Path(room): Path<String>,
    Query(older): Query<Older>,
) -> Result<Html, ErrorPage> {
    draw_room(&app, &viewer, &room, older.before, PrivateReplies::default()).await
}

/// Private answers for browsers without JavaScript.
#[derive(Default)]
struct PrivateReplies {
    notice: Option<(SubjectId, Card)>,
    whisper: Option<Card>,
}

async fn draw_room(
    app: &App,
    viewer: &Viewer,
    room: &str,
    before: Option<i64>,
    told: PrivateReplies,
) -> Result<Html, ErrorPage> {
    let room_id = room_id(app, viewer, room)?;
    // Take the time before reading, so that live updates include changes during the read.
    let since = app.now();
    let (messages, older) = messages(app, viewer, &room_id, before, since).await?;
    if let Some(newest) = messages.last().filter(|_| before.is_none()) {
        app.ledger.chat().mark_read_up_to(&room_id, &viewer.actor, newest.id).await?;
    }
    let clusters = app.clusters_for(&viewer.who(), since).listed;
    let config = app.config.room(&room_id);
    let default = config.and_then(|room| room.cluster.as_ref());
    let heals = !app.healer.rules.current().all().is_empty();
    let is_drilled = |name: &&String| {
        config.is_some_and(|room| {
            room.allows_command(action_name::DRILL) && room.gets_notice(Notice::Incidents, name)
        }) && app.clusters.get(name).is_ok_and(|cluster| !cluster.is_production())
    };
    let clicks = ButtonFields { csrf: viewer.csrf.clone(), room: room.to_string(), page: CardPage::Room };
    Ok(RoomPage {
        viewer,
        room,
        cluster: default.filter(|name| clusters.contains(name)).map(String::as_str),
        namespace: config.and_then(|room| room.namespace.as_deref()),
        clusters: &clusters,
        drilled: clusters.iter().filter(|_| heals).find(is_drilled).map(String::as_str),
        reader: RoomReader { actor: &viewer.actor, clicks, notice: told.notice.as_ref() },
        older,
        messages: &messages,
        is_newest: before.is_none(),
        whisper: told.whisper.as_ref(),
        since,
    }
    .draw())
}

#[derive(Deserialize)]
pub(crate) struct Say {
    key: String,
    room: String,
    text: String,
    /// The reason, which is added to the command.
    why: Option<String>,
    /// Present if the command comes from a button on the page of an incident or a request.
    in_place: Option<String>,
}

fn wants_json(headers: &HeaderMap) -> bool {
    headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|a| a.contains("application/json"))
}

/// Returns the idempotency key for the inbox: the page's random key with the viewer's identity.
fn key(viewer: &Viewer, key: &str) -> Result<String, ErrorPage> {
    let fits = (8..=64).contains(&key.len()) && key.bytes().all(|b| b.is_ascii_alphanumeric());
    if fits {
        Ok(format!("{}:{key}", viewer.actor))
    } else {
        Err(ErrorPage::Bad("The form is invalid. Load the page again.".into()))
    }
}

/// Counts a command or click. Fails if the person has exceeded the rate limit.
pub(crate) fn check_rate(app: &App, viewer: &Viewer, text: &str) -> Result<(), ErrorPage> {
    if admit(app, &viewer.actor, 1, text).is_err() {
        return Err(ErrorPage::TooMany("You have sent too many commands within a minute. Try again later."));
    }
    Ok(())
}

pub(crate) fn check_length(text: &str) -> Result<(), ErrorPage> {
    if grammar::attached(text).line.chars().count() > LINE {
        return Err(ErrorPage::Bad(format!("A command can have at most {LINE} characters.")));
    }
    Ok(())
}

/// Stores an event in the inbox. Returns `None` if the inbox already contains it.
async fn receive(
    app: &App,
    viewer: &Viewer,
    key: &str,
    room: &RoomId,
    event: &ChatEvent,
    now: Timestamp,
) -> Result<Option<ClaimedEvent>, ErrorPage> {
    let text = if let ChatEvent::Line { text } = event { text.as_str() } else { "" };
    check_rate(app, viewer, text)?;
    let (key, actor, room, event) = (key.to_string(), viewer.actor.clone(), room.clone(), event.clone());
    let arrival = Arrival { key, actor, room, event, reply_to: None, sent_at: None, thread: None };
    Ok(inbox::receive(app, &arrival, now).await?)
}

/// Handles an event. Returns the private answer, if there is one.
async fn handle(
    app: &App,
    viewer: &Viewer,
    inbound: Option<ClaimedEvent>,
) -> Result<Option<Card>, ErrorPage> {
    let Some(inbound) = inbound else { return Ok(None) };
    match inbox::handle(app, &inbound).await {
        InboxOutcome::Shown => Ok(None),
        // A sign-out during the command may have missed this new link code.
        InboxOutcome::Private(card) if card.has_secret && viewer.renewed(app).await?.is_none() => {
            Err(ErrorPage::SignedOut)
        }
        InboxOutcome::Private(card) => Ok(Some(card)),
    }
}

/// Receives and handles an event in a task that continues if the browser closes the connection.
/// Otherwise the event could stay in the inbox, and take effect a minute later.
async fn in_own_task<T: Send + 'static>(
    work: impl Future<Output = Result<T, ErrorPage>> + Send + 'static,
) -> Result<T, ErrorPage> {
    tokio::spawn(work).await.unwrap_or(Err(ErrorPage::Died))
}

/// Handles `POST /say`.
pub(crate) async fn say(
    State(app): State<App>,
    headers: HeaderMap,
    VerifiedForm(viewer, form): VerifiedForm<Say>,
) -> Result<Response, ErrorPage> {
    let room = room_id(&app, &viewer, &form.room)?;
    let text = match &form.why {
        Some(why) => grammar::with_option(&form.text, "why", why),
        None => form.text.clone(),
    };
    let text = text.trim();
    if text.is_empty() {
        return match wants_json(&headers) {
            true => Ok(Json(json!({})).into_response()),
            false => answered(&app, &viewer, &form.room, None).await,
        };
    }
    if form.in_place.is_some() && wants_json(&headers) {
        return Ok(Json(answer_in_place(&app, &viewer, &room, &form.key, text).await?).into_response());
    }
    let Sent { line, whisper, .. } = send(&app, &viewer, &room, &form.key, text).await?;
    if !wants_json(&headers) {
        return answered(&app, &viewer, &form.room, whisper).await;
    }
    let clicks = ButtonFields { csrf: viewer.csrf.clone(), room: form.room.clone(), page: CardPage::Room };
    let reader = RoomReader { actor: &viewer.actor, clicks, notice: None };
    let line = app.ledger.chat().room_message(line, &viewer.actor).await?;
    let line = line.map(|line| message::message(&line, &reader).into_string());
    let whisper = whisper.map(|card| message::whisper(&card, &reader.clicks).into_string());
    Ok(Json(json!({ "line": line, "whisper": whisper })).into_response())
}

/// Answers a click on a page outside of rooms, without posting queries to a room. The JSON result
/// has either a `notice` for the clicked card, or the `location` of a page with the result.
async fn answer_in_place(
    app: &App,
    viewer: &Viewer,
    room: &RoomId,
    sent: &str,
    text: &str,
) -> Result<Value, ErrorPage> {
    let clicks =
        ButtonFields { csrf: viewer.csrf.clone(), room: room.local_id().into(), page: CardPage::Incident };
    // The answer can have buttons of its own, for example with a field for a missing reason.
    let shown = |card: &Card| json!({ "notice": html! { div.answer { (notice(card)) (commands(card, &clicks)) } }.into_string() });
    let opened = |id: RequestId| json!({ "location": format!("/requests/{id}") });
    let now = app.now();
    if capacity::BUILT_IN.queries().any(|query| text.split(' ').next() == Some(query.name())) {
        check_length(text)?;
        check_rate(app, viewer, text)?;
        let key = key(viewer, sent)?;
        let incoming = IncomingCommand {
            id: RequestId::new(),
            actor: &viewer.actor,
            room: Some(room),
            key: &key,
            text,
            now,
            sent_at: None,
        };
        let reply = answer_command(app, incoming).await?;
        return Ok(match reply {
            Reply::Request(request) => opened(request.id),
            Reply::Refused(why) => shown(&refusal(&why)),
            Reply::Public(card) | Reply::Private(card) => {
                shown(&without_refused(app, &viewer.actor, &viewer.who(), *card, now))
            }
            Reply::PublicError(card) | Reply::PrivateError(card) => shown(&card),
        });
    }
    let Sent { request, whisper, .. } = send(app, viewer, room, sent, text).await?;
    let who = viewer.who();
    Ok(match (whisper, request) {
        (Some(card), _) => shown(&card),
        (None, Some(id)) if app.view_for(&who, id, now).await?.is_some() => opened(id),
        _ => json!({ "location": address::room(room.local_id()) }),
    })
}

/// The result of sending a command to a room.
pub(crate) struct Sent {
    /// The id of the message with the command.
    line: i64,
    /// The id of the request that the command may have created. `None` if the form was sent twice.
    pub request: Option<RequestId>,
    /// The private answer.
    pub whisper: Option<Card>,
}

/// Sends a command to a room.
pub(crate) async fn send(
    app: &App,
    viewer: &Viewer,
    room: &RoomId,
    sent: &str,
    text: &str,
) -> Result<Sent, ErrorPage> {
    let key = key(viewer, sent)?;
    check_length(text)?;
    let (app, viewer, room, text) = (app.clone(), viewer.clone(), room.clone(), text.to_string());
    in_own_task(async move {
        let now = app.now();
        let event = ChatEvent::Line { text: text.clone() };
        let inbound = receive(&app, &viewer, &key, &room, &event, now).await?;
        // Show the command before its answer. The key prevents a second message after a retry.
        let guard = json!(line::guard(&app, &room, &text));
        // Omit the attached file, which can contain secrets.
        let shown = grammar::attached(&text).line;
        let line = app.ledger.chat().store_room_line(&key, &room, &viewer.actor, shown, &guard, now).await?;
        let request = inbound.as_ref().map(|inbound| RequestId(inbound.id.0));
        Ok(Sent { line, request, whisper: handle(&app, &viewer, inbound).await? })
    })
    .await
}

/// Returns the room's page after a command, for browsers without JavaScript.
pub(crate) async fn answered(
    app: &App,
    viewer: &Viewer,
    room: &str,
    whisper: Option<Card>,
) -> Result<Response, ErrorPage> {
    match whisper {
        None => Ok(Redirect::to(&address::room(room)).into_response()),
        whisper => {
            let told = PrivateReplies { whisper, notice: None };
            Ok(draw_room(app, viewer, room, None, told).await?.into_response())
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct Click {
    key: String,
    room: String,
    from: CardPage,
    request: String,
    digest: String,
    button: String,
    reason: Option<String>,
    typed: Option<String>,
}

/// Handles `POST /click`.
pub(crate) async fn click(
    State(app): State<App>,
    headers: HeaderMap,
    VerifiedForm(viewer, form): VerifiedForm<Click>,
) -> Result<Response, ErrorPage> {
    let room = room_id(&app, &viewer, &form.room)?;
    let key = key(&viewer, &form.key)?;
    let subject: SubjectId =
        form.request.parse().map_err(|_| ErrorPage::Bad("The form has an invalid request id.".into()))?;
    let Some(action) = ButtonAction::named(&form.button) else {
        return Err(ErrorPage::Bad("This button does not exist.".into()));
    };
    let typed =
        |text: Option<String>| text.filter(|text| !text.is_empty()).map(|text| text.trim().to_string());
    let (reason, typed) = (typed(form.reason), typed(form.typed));
    if [&reason, &typed].into_iter().flatten().any(|text| text.chars().count() > REASON) {
        return Err(ErrorPage::Bad(format!("A reason can have at most {REASON} characters.")));
    }
    let event = ChatEvent::Click { button: form.button, subject, digest: form.digest, reason, typed };
    let private = {
        let (app, viewer) = (app.clone(), viewer.clone());
        in_own_task(async move {
            let inbound = receive(&app, &viewer, &key, &room, &event, app.now()).await?;
            handle(&app, &viewer, inbound).await
        })
        .await?
    };
    if wants_json(&headers) {
        let clicks = ButtonFields { csrf: viewer.csrf.clone(), room: form.room, page: form.from };
        let answer = private.map(|card| click_answer(&card, &clicks).into_string());
        return Ok(Json(json!({ "notice": answer })).into_response());
    }
    let page = if action.is_about_incident() { "incidents" } else { "requests" };
    match (private, form.from) {
        (None, CardPage::Request | CardPage::Incident) => {
            Ok(Redirect::to(&format!("/{page}/{subject}")).into_response())
        }
        (None, _) => Ok(Redirect::to(&format!("{}#r-{subject}", address::room(&form.room))).into_response()),
        (Some(card), CardPage::Request) => {
            Ok(requests::draw(&app, &viewer, subject.as_request(), Some(&(subject, card)))
                .await?
                .into_response())
        }
        (Some(card), _) => {
            let told = PrivateReplies { notice: Some((subject, card)), whisper: None };
            Ok(draw_room(&app, &viewer, &form.room, None, told).await?.into_response())
        }
    }
}
