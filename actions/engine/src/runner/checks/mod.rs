//! What must hold before a run sends a change.

pub(super) mod approvers;
pub(super) mod overtaken;
pub(super) mod permit;
pub(super) mod recheck;
pub(super) mod requirement;
pub(super) mod waiting;
