//! Threads. Discord gives a thread its own channel id, so the `[[room]]` of its channel does not
//! apply to it. If that room limits `commands`, Petrel takes no commands and clicks in the thread.

use super::client::Discord;
use super::interaction::Sender;
use super::response;
use super::rest::Failed;
use crate::cards::Card;
use crate::config::Config;

/// Whether Petrel refuses commands in the sender's thread. It does if the thread has no `[[room]]`
/// of its own, and the room of the channel `parent` limits `commands`.
pub fn is_closed(config: &Config, from: &Sender, parent: &str) -> bool {
    let channel = Sender { channel: parent.into(), ..from.clone() };
    config.room(&from.room_id()).is_none()
        && config.room(&channel.room_id()).is_some_and(|room| room.commands.is_some())
}

/// Like [`is_closed`] for a message, which does not name the parent. Asks Discord if necessary.
pub async fn is_closed_for_message(discord: &Discord, from: &Sender) -> Result<bool, Failed> {
    let config = &discord.app.config;
    let has_limits =
        config.rooms.iter().any(|room| room.id.platform() == "discord" && room.commands.is_some());
    if !has_limits || from.guild.is_none() || config.room(&from.room_id()).is_some() {
        return Ok(false);
    }
    let channel = discord.api.read("describe a channel", format!("channels/{}", from.channel)).await?;
    Ok(is_closed(config, from, channel["parent_id"].as_str().unwrap_or_default()))
}

pub fn refusal() -> Card {
    let text =
        "The channel of this thread restricts commands. Type yours in the channel, or in a direct message.";
    response::hint("Commands are not allowed in this thread", text)
}
