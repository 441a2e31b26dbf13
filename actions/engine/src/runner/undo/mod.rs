//! Takes back the changes of a run, and cleans up after it.

pub(super) mod data;
pub(super) mod phase;
pub(super) mod pool;
pub(super) mod remaining;
pub(super) mod rollout;
pub(super) mod setting;
pub(super) mod step;
pub(super) mod stop;
