//! The background workers of each replica. `ledger::Ticker` schedules their work. `Ledger::alone`
//! runs a worker in one replica at a time.

pub mod audit_loss;
pub mod audit_stream;
pub mod call;
pub mod callback;
pub mod checkpoint;
pub mod clusters;
pub mod drill;
pub mod expiry;
pub mod heartbeat;
pub mod inbox;
pub mod inspect;
pub mod investigate;
mod last_drawn;
pub mod maintenance;
pub mod next_cluster;
pub mod notice;
pub mod on_call;
pub mod operations;
pub mod outbox;
pub mod proposal_monitor;
pub mod prune;
pub mod pull_request;
pub mod refused;
pub mod schedule;
