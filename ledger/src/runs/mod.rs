//! The queue of runs, and what their workers write.

pub(crate) mod answer_row;
pub(crate) mod encrypted_plan;
pub(crate) mod layers;
pub(crate) mod lock;
pub(crate) mod pause;
pub(crate) mod queue;
pub(crate) mod run;
pub(crate) mod run_row;
pub(crate) mod signals;
pub(crate) mod standing;
pub(crate) mod step;
pub(crate) mod step_row;
pub(crate) mod temporary;
pub(crate) mod waiting;
