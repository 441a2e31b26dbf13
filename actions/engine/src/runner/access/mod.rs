//! Calls the cluster of a run, and retries while it does not respond.

pub(super) mod client;
pub(super) mod handover;
pub(super) mod late;
pub(super) mod outages;
pub(super) mod read;
pub(super) mod reported_error;
pub(super) mod retry;
