//! The background workers of each replica. `ledger::Ticker` schedules their work. `Ledger::alone`
//! runs a worker in one replica at a time.

pub mod audit;
pub mod call;
pub mod clusters;
pub mod drill;
pub mod heartbeat;
pub mod inspect;
pub mod investigate;
pub mod load;
pub mod on_call;
pub mod prices;
pub mod prune;
pub mod refused;
pub mod requests;
