//! Decides whether a run may send a change.

pub(super) mod approvers;
pub(super) mod overtaken;
pub(super) mod permits;
