//! What all chats share: the inbox for commands and clicks, the outbox for cards, and the interface
//! that a platform implements.

pub mod button;
pub(crate) mod ceiling;
pub mod check;
pub mod inbox;
mod last_drawn;
pub mod outbox;
pub mod platform;
mod symptom;
pub mod thread;
