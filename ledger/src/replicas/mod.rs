//! Leases and heartbeats, with which replicas share work and notice outages, and the hold.

pub(crate) mod heartbeat;
pub(crate) mod hold;
pub(crate) mod lease;
pub(crate) mod renewal;
