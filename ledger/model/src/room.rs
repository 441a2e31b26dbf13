//! Chat rooms that show cards.

use crate::{Actor, Platform};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A chat room, such as `console:ops`, `slack:T1:C9` or `discord:G1:C7`. The first part names the
/// platform, the rest is the platform's immutable id of the room.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RoomId(pub String);

impl RoomId {
    /// The direct messages between Petrel and a person on Slack or Discord.
    pub fn direct(actor: &Actor) -> RoomId {
        RoomId(actor.to_string())
    }

    /// Returns `None` for an invalid id.
    pub fn platform(&self) -> Option<Platform> {
        Platform::named(self.0.split_once(':')?.0)
    }

    pub fn is_on(&self, platform: Platform) -> bool {
        self.platform() == Some(platform)
    }

    /// The platform's id of the room.
    pub fn local_id(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, room)| room)
    }

    /// The id of a Slack channel, without its workspace.
    pub fn slack_channel(&self) -> Option<&str> {
        self.is_on(Platform::Slack).then_some(self.local_id().split_once(':')?.1)
    }
}

impl fmt::Display for RoomId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
