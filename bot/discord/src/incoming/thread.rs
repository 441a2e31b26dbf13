//! Threads. Discord gives a thread its own channel id, so the `[[room]]` of its channel does not
//! apply to it. If that room sets `commands`, `groups` or `guests`, Petrel takes no commands and
//! clicks in the thread. The exception is the thread of an incident, which counts as a part of its channel.

use super::interaction::Sender;
use crate::client::Discord;
use crate::response;
use crate::rest::Failed;
use app::App;
use app::cards::Card;
use app::settings::Room;
use ledger::LedgerError;
use model::{IncidentId, Platform, RoomId};

/// Returns the room and the incident if the sender writes in the thread of an incident. A thread has
/// the id of the message at its start.
pub async fn incident(app: &App, from: &Sender) -> Result<Option<(RoomId, IncidentId)>, LedgerError> {
    let Some(guild) = from.guild.as_ref().filter(|_| app.config.room(&from.room_id()).is_none()) else {
        return Ok(None);
    };
    app.ledger.chat().incident_of_thread(&format!("discord:{guild}:"), &from.channel).await
}

/// Whether Petrel refuses commands in the sender's thread. It does if the thread has no `[[room]]`
/// of its own, and the room of the channel `parent` sets `commands` or `groups`, or has guests.
pub fn is_closed(rooms: &[Room], from: &Sender, parent: &str) -> bool {
    let channel = Sender { channel: parent.into(), ..from.clone() };
    let room = |sender: &Sender| rooms.iter().find(|room| room.id == sender.room_id());
    room(from).is_none() && room(&channel).is_some_and(is_limited)
}

fn is_limited(room: &Room) -> bool {
    room.commands.is_some() || room.groups.is_some() || room.guests == Some(true)
}

/// Like [`is_closed`] for a message, which does not name the parent. Asks Discord if necessary.
pub async fn is_closed_for_message(discord: &Discord, from: &Sender) -> Result<bool, Failed> {
    let config = &discord.app.config;
    let has_limits = config.rooms.iter().any(|room| room.id.is_on(Platform::Discord) && is_limited(room));
    if !has_limits || from.guild.is_none() || config.room(&from.room_id()).is_some() {
        return Ok(false);
    }
    let channel = discord.api.read("describe a channel", format!("channels/{}", from.channel)).await?;
    Ok(is_closed(&config.rooms, from, channel["parent_id"].as_str().unwrap_or_default()))
}

pub fn refusal() -> Card {
    let text = "The channel of this thread restricts commands or answers. Type your command in the channel, \
                or in a direct message.";
    response::hint("Commands are not allowed in this thread", text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_groups_of_a_channel_close_its_threads() {
        let rooms = json!([{"id": "discord:1:10", "groups": ["guests"]}, {"id": "discord:1:20"}]);
        let rooms: Vec<Room> = serde_json::from_value(rooms).unwrap();
        let from = |id: &str| Sender { guild: Some("1".into()), channel: id.into(), user: "5".into() };
        assert!(is_closed(&rooms, &from("11"), "10"));
        assert!(!is_closed(&rooms, &from("21"), "20"), "the channel has no limits");
        assert!(!is_closed(&rooms, &from("20"), "10"), "the thread has its own room");
    }

    #[test]
    fn the_guests_of_a_channel_close_its_threads() {
        let rooms = json!([{"id": "discord:1:10", "guests": true}, {"id": "discord:1:20", "guests": false}]);
        let rooms: Vec<Room> = serde_json::from_value(rooms).unwrap();
        let thread = Sender { guild: Some("1".into()), channel: "11".into(), user: "5".into() };
        assert_eq!(["10", "20"].map(|parent| is_closed(&rooms, &thread, parent)), [true, false]);
    }
}
