//! What must hold before the first change of a run.

pub(super) mod compare;
pub(super) mod recheck;
pub(super) mod replan;
pub(super) mod waiting;
