//! How a step ends.

use super::failure::Failure;
use model::Actor;

/// The result of a step. The runner stores every result except `Conflict` and `Cancelled`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StepResult {
    Done,
    /// The change has not happened and will not happen.
    Failed(Failure),
    /// The change did not happen, and Petrel no longer sends it, for example because the run was
    /// cancelled, frozen, expired or planned again (G2, G3).
    NotSent(Failure),
    /// The change did not happen, because somebody else changed the object first, or because the
    /// cluster kept refusing it. The caller checks again, and can then retry.
    Conflict(Failure),
    /// Petrel cannot determine whether the change happened.
    Unknown(Failure),
    /// People refused to approve the rest of the plan, or to restore the setting of a service.
    Denied(Failure),
    /// The run was cancelled by this identity. The step was not tried, or had changed nothing yet.
    Cancelled(Actor),
}

impl StepResult {
    /// Returns why the step did not succeed, or `None` if it did.
    pub fn failure_reason(self) -> Option<Failure> {
        match self {
            StepResult::Done => None,
            StepResult::Failed(why)
            | StepResult::NotSent(why)
            | StepResult::Conflict(why)
            | StepResult::Unknown(why)
            | StepResult::Denied(why) => Some(why),
            StepResult::Cancelled(by) => Some(Failure::Cancelled(by)),
        }
    }
}
