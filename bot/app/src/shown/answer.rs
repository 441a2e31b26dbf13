//! Private answers and private views, and the button that posts an answer to its room.

use super::Audience;
use super::card::released;
use crate::App;
use crate::access::{only_for_you, with_allowed_buttons};
use crate::cards::{self, Button, ButtonAction, ButtonStyle, Card, Tone, draw};
use crate::commands::grammar::QueryLine;
use crate::commands::reply::{Caller, Reply};
use actions::policy::Principal;
use jiff::Timestamp;
use ledger::{KeptAnswer, LedgerError, RequestView};
use model::{Actor, Digest, Refusal, RequestId, RoomId, SubjectId};

/// Whether the answer to a query can quote free text. That is the default for a new query.
pub fn query_has_free_text(command: &QueryLine) -> bool {
    match command.query.right(&command.matches) {
        // The author of a custom resource chooses its columns, which often include a message.
        "get" => {
            let what = command.matches.get_one::<String>("what").map_or("", String::as_str);
            cluster::by_word(what.split('/').next().unwrap_or_default()).is_none()
        }
        "top" | "forecast" | "rightsize" | "nodes-list" | "nodes-forecast" => false,
        _ => true,
    }
}

/// Returns the private form of an answer, or `None` if the room may see the answer. Keeps an answer
/// that `asker` may post.
pub async fn answer_for_asker(
    app: &App,
    asker: &Actor,
    room: &RoomId,
    card: &Card,
    now: Timestamp,
) -> Result<Option<Card>, LedgerError> {
    if !app.room_may_read_all_parts(room, &card.guard, now) {
        return Ok(Some(only_for_you(card.clone())));
    }
    if !card.is_about_cluster() {
        return Ok(None);
    }
    match app.audience(room).await.unwrap_or(Audience::Guests) {
        Audience::Guests => return Ok(Some(only_for_you(card.clone()))),
        Audience::Room if card.has_free_text() => {}
        Audience::Room | Audience::Private => return Ok(None),
    }
    // Other buttons of the card may need its subject and digest.
    let subject = card.subject.unwrap_or_else(SubjectId::new);
    let digest = card.digest.clone().unwrap_or_else(|| Digest([0; 32]).to_string());
    let kept = KeptAnswer { asker, room, subject, digest: &digest };
    app.ledger.chat().keep_answer(kept, &draw::json(card)).await?;
    let mut card = Card { subject: Some(subject), digest: Some(digest), finished: false, ..card.clone() };
    card.buttons.insert(0, Button::action(ButtonAction::Post, "Post to the room", ButtonStyle::Plain));
    Ok(Some(card))
}

/// Handles "Post to the room", which posts exactly what the person has seen, and only once.
pub async fn post_answer(
    app: &App,
    kept: KeptAnswer<'_>,
    click: &str,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let Some(who) = app.gate.who(kept.asker).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(kept.asker)));
    };
    let card =
        app.ledger.chat().take_answer(kept, click).await?.and_then(|card| serde_json::from_value(card).ok());
    let Some(card) = card.and_then(|card| app.card_for_person(&who, card, now)) else {
        let text = Some("You have already posted it, or it has expired. Send the command again.".into());
        return Ok(Reply::private_error(Card { text, ..Card::titled(Tone::Bad, "This answer is gone") }));
    };
    let by = format!("Posted by {}", who.person);
    let footer = Some(card.footer.as_ref().map_or(by.clone(), |footer| format!("{footer} · {by}")));
    Ok(Reply::public(Card { footer, ..released(card) }))
}

/// Handles "Show hidden text" and "Review", which show a whole request or incident to one person.
pub async fn show(
    app: &App,
    actor: &Actor,
    room: &RoomId,
    subject: SubjectId,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let Some(who) = app.gate.who(actor).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
    };
    let card = match app.view_for(&who, subject.as_request(), now).await? {
        Some(view) => private_view(app, &who, room, &view, now).await,
        None => {
            let card = cards::incident::incident(app, subject.as_incident(), true, now).await?;
            card.and_then(|card| app.card_for_person(&who, card, now))
        }
    };
    Ok(card.map_or(Reply::Refused(Refusal::NoSuchRequest), Reply::private))
}

/// Returns the private view of a request if the caller's room cannot show its plan. A typed
/// approval then counts only with the code of that plan, so that nobody approves unseen.
pub async fn review_before_approval(
    app: &App,
    caller: &Caller,
    request: RequestId,
) -> Result<Option<Card>, LedgerError> {
    let Some(room) = &caller.room else { return Ok(None) };
    if app.audience(room).await == Some(Audience::Private) {
        return Ok(None);
    }
    let Some(view) = app.view_for(&caller.who, request, caller.now).await? else { return Ok(None) };
    if !super::request::code(&view).is_some_and(|code| code.text.is_withheld()) {
        return Ok(None);
    }
    let card = private_view(app, &caller.who, room, &view, caller.now).await;
    Ok(card.filter(Card::asks_for_approval).map(|mut card| {
        card.prepend_text("Your approval does not count yet. Read the plan, then click \"Approve\".".into());
        card
    }))
}

async fn private_view(
    app: &App,
    who: &Principal,
    room: &RoomId,
    view: &RequestView,
    now: Timestamp,
) -> Option<Card> {
    let card = Box::pin(cards::request::request_with_warnings(app, view, now)).await;
    let card = Card { finished: false, news: None, ..app.card_for_person(who, card, now)? };
    Some(match app.config.room(room) {
        Some(settings) => with_allowed_buttons(settings, card),
        None => card,
    })
}
