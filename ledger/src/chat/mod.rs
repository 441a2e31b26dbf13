//! The inbox, the outbox, and the rooms of the console.

pub(crate) mod ceiling;
pub(crate) mod delivered;
pub(crate) mod delivery;
pub(crate) mod gateway;
pub(crate) mod inbox;
pub(crate) mod kept;
pub(crate) mod notice;
pub(crate) mod outbox;
pub(crate) mod picture;
pub(crate) mod room;
mod thread;
