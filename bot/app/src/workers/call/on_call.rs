//! Sends direct messages to the people on call (G14). Rooms get their own message, so nothing is
//! lost if nobody is on call.

use crate::App;
use crate::cards::{Card, draw};
use crate::chat::outbox::NEWS;
use crate::commands::people;
use jiff::Timestamp;
use ledger::LedgerError;
use model::{Actor, Platform, RoomId};

/// Sends a card to everybody who is on call and may read it, once for each `key` and person.
pub async fn tell_on_call(app: &App, key: &str, card: &Card, now: Timestamp) -> Result<(), LedgerError> {
    if !app.config.call.direct_messages {
        return Ok(());
    }
    let (policy, key) = (app.policy.current(), format!("{NEWS}{key}:on-call"));
    // The console has no direct messages, only the rooms.
    let in_chats = |_: &Actor, rooms: Vec<RoomId>| {
        rooms.into_iter().filter(|room| !room.is_on(Platform::Console)).collect()
    };
    for (person, _) in policy.voters(&policy.rotations()) {
        let card = policy.person(&person).and_then(|who| app.card_for_person(&who, card.clone(), now));
        if let Some(card) = card {
            people::send_to_person(app, &person, &draw::json(&card), &key, in_chats).await?;
        }
    }
    Ok(())
}
