//! What the statements of all subjects share: connections, transactions, errors and wake-ups.

pub(crate) mod address;
pub(crate) mod agenda;
pub(crate) mod background;
pub(crate) mod connection;
pub(crate) mod error;
pub(crate) mod filter;
pub(crate) mod handle;
pub(crate) mod listen;
pub(crate) mod notify;
pub(crate) mod pool;
pub(crate) mod record;
pub(crate) mod rows;
pub(crate) mod server;
pub(crate) mod session;
pub(crate) mod time;
pub(crate) mod transaction;
