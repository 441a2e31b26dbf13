//! Decides which parts of a room's message a person sees.

use actions::policy::Principal;
use app::App;
use app::access::guard::Guard;
use app::cards::{Card, draw};
use app::commands::suggest::nearest::without_refused;
use jiff::Timestamp;
use ledger::RoomMessage;
use model::Actor;

/// Removes the parts of a message that `who` may not read. Returns `None` if they may not read any
/// part.
pub fn message_for(
    app: &App,
    actor: &Actor,
    who: &Principal,
    mut message: RoomMessage,
    now: Timestamp,
) -> Option<RoomMessage> {
    // People always see their own messages.
    if message.author.as_ref() == Some(actor) {
        return Some(message);
    }
    // A private message was already filtered for its recipient, but perhaps not its buttons.
    if message.only_for.is_some() {
        let card = message.card.clone().and_then(|card| serde_json::from_value(card).ok());
        let card = card.map(|card| draw::json(&without_refused(app, actor, who, card, now)));
        message.card = card.or(message.card.take());
        return Some(message);
    }
    match message.card.take().map(serde_json::from_value::<Card>) {
        Some(card) => {
            let shown = without_refused(app, actor, who, app.card_for_person(who, card.ok()?, now)?, now);
            Some(RoomMessage { card: Some(draw::json(&shown)), ..message })
        }
        None => {
            let guard = message.guard.take().and_then(|guard| serde_json::from_value(guard).ok());
            let guard = guard.unwrap_or_else(Guard::everything);
            app.may_read(who, &guard, now).then_some(message)
        }
    }
}
