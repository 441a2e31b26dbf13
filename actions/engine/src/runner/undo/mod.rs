//! Takes back the changes of a run, and cleans up after it.

pub(super) mod begin;
pub(super) mod cleanup;
pub(super) mod phase;
pub(super) mod restorable;
pub(super) mod result;
pub(super) mod rollout;
pub(super) mod setting;
pub(super) mod step;
