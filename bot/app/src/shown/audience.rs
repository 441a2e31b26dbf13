//! Finds out who reads a room.

use crate::App;
use crate::access::is_direct_channel;
use futures::future::BoxFuture;
use model::RoomId;
use std::sync::{Arc, OnceLock};

/// Who reads a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// One person, or a room that is configured to see free text.
    Private,
    /// Colleagues, who see values of harmless types.
    Room,
    /// A channel with guests or people of other companies, who see nothing about clusters.
    Guests,
}

/// Asks a chat platform who is in a channel.
pub trait GuestLookup: Send + Sync {
    /// Whether a room has guests, people of other companies, or members that Petrel cannot see.
    /// False for rooms of other platforms, and `None` if the platform does not answer.
    fn has_guests<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<bool>>;
}

/// Holds the lookup of the platform that knows guests, once that platform has started.
pub type Guests = Arc<OnceLock<Box<dyn GuestLookup>>>;

impl App {
    /// Returns the audience of a message for everybody in a room, or `None` if the chat platform
    /// cannot tell it now.
    pub async fn audience(&self, room: &RoomId) -> Option<Audience> {
        if is_direct_channel(room) {
            return Some(Audience::Private);
        }
        let settings = self.config.room(room);
        let has_guests = match (settings.and_then(|settings| settings.guests), self.guests.get()) {
            (Some(configured), _) => configured,
            (None, Some(lookup)) => lookup.has_guests(room).await?,
            (None, None) => false,
        };
        Some(match has_guests {
            true => Audience::Guests,
            false if settings.is_some_and(|settings| settings.free_text) => Audience::Private,
            false => Audience::Room,
        })
    }
}
