//! What all interfaces share: commands, cards and their texts, who may see what, and the workers.

// The future of a command nests those of all that it calls.
#![recursion_limit = "256"]

pub mod access;
pub mod address;
pub mod agent;
pub mod cache;
pub mod calendar;
pub mod cards;
pub mod chat;
pub mod commands;
pub mod fleet;
pub mod metrics;
pub mod releases;
pub mod settings;
pub mod shown;
pub mod snapshots;
mod state;
pub mod story;
pub mod timeline;
pub mod workers;

pub use state::{App, process_name};
