//! Log patrol: reads logs and reports trouble before an alert does.
//!
//! | module | |
//! |---|---|
//! | [`rule`] | what a log rule says, as data. `heal` compiles `.heal` files to it |
//! | [`engine`] | bytes in, findings out. No I/O, and the time is a parameter |
//! | [`patterns`] | groups messages that differ only in their variable parts |
//! | [`escaped`] | decodes colours and escape sequences. `actions` also uses it to find secrets |
//! | [`agent`] | follows the logs of a node, and sends reports to Petrel |
//! | [`report`] | what an agent sends |
//!
//! This crate depends on no other crate of Petrel, so that an agent stays small.

#![allow(clippy::disallowed_methods, reason = "the agent compares with the times of files")]

pub mod agent;
pub mod engine;
pub mod escaped;
pub mod patterns;
pub mod report;
pub mod rule;
