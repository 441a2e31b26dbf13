//! Claims runs, and wakes those that wait.

pub(super) mod delayed;
pub(super) mod keys;
pub(super) mod poll;
pub(super) mod pool;
pub(super) mod supersede;
pub(super) mod sweep;
