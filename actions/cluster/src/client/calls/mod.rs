//! The calls that Petrel makes to a cluster.

pub(super) mod data;
pub(super) mod evict;
pub(super) mod exec;
pub(super) mod forward;
pub(super) mod list;
pub(super) mod list_memory;
pub(super) mod nodes;
pub(super) mod object;
pub(super) mod permit;
pub(super) mod reads;
pub(super) mod send;
pub(super) mod service;
pub(super) mod tunnel;
pub(super) mod unparsed;
