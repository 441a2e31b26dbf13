//! What healing observes: events, log messages, objectives and inspections.

pub(crate) mod event;
pub(crate) mod inspection;
pub(crate) mod log_agent;
pub(crate) mod log_memory;
pub(crate) mod log_messages;
pub(crate) mod objective;
