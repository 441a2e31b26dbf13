//! Requests, plans, runs, incidents and outcomes, with their state machines. Chat, SQL, logs and code
//! use the same terms for them. This crate does no I/O and reads no clock.

#[macro_use]
mod names;

pub mod action_name;
mod actor;
mod ask;
mod decision;
mod digest;
pub mod entry_kind;
pub mod event;
pub mod examples;
mod formula;
mod id;
pub mod incident;
mod keys;
mod mask;
pub mod outcome;
pub mod pack;
mod request;

mod request_state;
mod room;

mod kubernetes;
mod load;
mod planning;
mod platform;
mod running;
mod step;
mod time_format;
mod vote;

pub use actor::*;
pub use ask::*;
pub use decision::*;
pub use digest::*;
pub use formula::*;
pub use id::*;
pub use keys::*;
pub use kubernetes::*;
pub use load::*;
pub use outcome::{Outcome, RunFailure};
pub use planning::*;
pub use platform::*;
pub use request::*;
pub use request_state::*;
pub use room::*;
pub use running::*;
pub use step::*;
pub use time_format::*;
pub use vote::*;
