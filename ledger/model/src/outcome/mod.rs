//! How a request ends, as data: what was done, undone and kept, and why.
//! Code decides from these values. Only the module `words` turns them into English.

mod changes;
mod obstacle;
mod reason;
mod signal_words;
mod veto;
mod words;

pub use changes::{Change, ChangeState, Changes, Evidence, UnknownStep};
pub use obstacle::UndoObstacle;
pub use reason::{Advice, Decided, Reason};
pub use veto::{Loss, Veto};
pub use words::{Headline, describe_command, plain, without_console};

use crate::{RequestId, RequestState, Target, UndoCause};
use serde::{Deserialize, Serialize};

/// How a run ended, or who ended a request before its run.
///
/// Its texts quote clusters, programs and people. Pass them through [`plain`] first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub ending: Ending,
    /// The new objects that an undo has not deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<Kept>,
    /// What Petrel found or did afterwards, in that order. A remark can make the result worse.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<Remark>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// An approver has denied the request.
    Denied(Decided),
    /// Somebody has cancelled the request before its run.
    Withdrawn(Decided),
    /// The change is done, except for these parts.
    Succeeded { except: Vec<String> },
    /// The run ended before its first change.
    NothingDone { why: Reason, advice: Option<Advice> },
    /// The run ended early, and has tried no undo. `is_incomplete` means that people must finish or
    /// undo the change.
    Stopped { why: Reason, changes: Option<Changes>, advice: Option<Advice>, is_incomplete: bool },
    /// Somebody has cancelled the run after a change, which stays.
    Cancelled { by: String, changes: Changes, was_verifying: bool, advice: Advice },
    /// A later request has stopped the run after its change, and writes the same fields.
    Replaced { by: Option<RequestId> },
    /// The changes are undone. `problem` is what is wrong with an object since.
    Undone { why: Reason, problem: Option<Problem>, is_drill: bool, has_lost_claims: bool },
    /// Somebody else has already deleted or restored the objects, as `found` says.
    NothingToUndo { why: Reason, found: Vec<UndoObstacle> },
    /// At least a part of the change stays, although the run should have undone it.
    NotUndone {
        why: Reason,
        progress: Option<Progress>,
        obstacles: Vec<UndoObstacle>,
        advice: Option<Advice>,
        left: Left,
    },
    /// No worker can continue a run that has begun.
    Abandoned { why: Reason, changes: Changes, advice: Advice, has_left_temporary_change: bool },
    /// Petrel cannot tell what the state of the target is.
    Unknown { why: Reason, advice: Option<Advice> },
    /// A step may or may not have happened.
    StepUnknown(UnknownStep),
    /// An undo step may or may not have happened. `obstacles` have stopped other undo steps.
    UndoUnknown { why: Reason, step: UnknownStep, obstacles: Vec<UndoObstacle> },
    /// A step may or may not have happened, and its undo has failed.
    UnknownAndNotUndone { why: Reason, step: UnknownStep, obstacles: Vec<UndoObstacle>, advice: Advice },
}

/// Why an object is not healthy after an undo.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub what: String,
    pub object: Target,
}

/// How far a run that was not undone has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Progress {
    Changed(Changes),
    /// This number of undo steps is done.
    UndoneInPart(usize),
}

/// How serious it is that a change was not undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Left {
    /// Somebody else has written other values into all the fields that are not undone.
    Replaced,
    /// No undo step was needed.
    Harmless,
    /// Petrel has left the change in effect on purpose.
    InEffect,
    /// A part is undone, and a restored workload has a problem.
    Unhealthy,
    UndoFailed,
}

/// The names of new objects that an undo has not deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kept {
    /// Their deletion could lose data.
    Data(Vec<String>),
    /// Objects that were not undone may need them.
    Needed(Vec<String>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Remark {
    /// The cleanup of a runbook has made these changes.
    CleanedUp(Vec<String>),
    /// `needs_people` means that the run may have left something that the cleanup should remove.
    CleanupFailed { why: CleanupFailure, needs_people: bool },
    /// The run went on after a change that may or may not have happened.
    UnknownChange(UnknownStep),
    /// Pods still run the change, although their template no longer has it.
    PodsKeepChange(String),
    /// These hooks of a Helm chart may still run.
    UnfinishedHooks(String),
    /// An interrupted Helm step may have installed CustomResourceDefinitions.
    DefinitionsRemain,
    /// What the signals of the service say about a change that stays.
    Signals(crate::Health),
    /// What Petrel could not see until the end of its patience.
    Unverified(crate::Health),
}

/// Why the cleanup of a runbook (`on stop`) is incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CleanupFailure {
    /// The cleanup could have been the run's first change, which was no longer allowed.
    Vetoed(Veto),
    UndoHadBegun,
    /// Its condition has no value, for this reason.
    Unclear(String),
    Step {
        step: String,
        why: String,
    },
}

impl Outcome {
    pub const SUCCEEDED: Outcome = Outcome::new(Ending::Succeeded { except: Vec::new() });

    pub const fn new(ending: Ending) -> Outcome {
        Outcome { ending, kept: Vec::new(), remarks: Vec::new() }
    }

    pub fn nothing_done(why: Reason, advice: impl Into<Option<Advice>>) -> Outcome {
        Outcome::new(Ending::NothingDone { why, advice: advice.into() })
    }

    /// Returns a failure whose reason says everything.
    pub fn stopped(why: Reason, is_incomplete: bool) -> Outcome {
        Outcome::new(Ending::Stopped { why, changes: None, advice: None, is_incomplete })
    }

    pub fn unknown(why: Reason) -> Outcome {
        Outcome::new(Ending::Unknown { why, advice: None })
    }

    pub fn with(mut self, remarks: impl IntoIterator<Item = Remark>) -> Outcome {
        self.remarks.extend(remarks);
        self
    }

    /// Returns the state in which the request ends.
    pub fn state(&self) -> RequestState {
        self.grade().0
    }

    /// Returns the class of the failure, for alerts and SQL.
    pub fn failure(&self) -> Option<RunFailure> {
        self.grade().1
    }

    /// Returns true if the change stays, although its service is clearly worse since.
    pub fn got_worse(&self) -> bool {
        self.remarks.iter().any(|remark| matches!(remark, Remark::Signals(crate::Health::Worse { .. })))
    }

    pub fn has_done_nothing(&self) -> bool {
        matches!(self.ending, Ending::NothingDone { .. })
    }

    /// Returns why the run ended before its goal.
    pub fn reason(&self) -> Option<&Reason> {
        match &self.ending {
            Ending::NothingDone { why, .. }
            | Ending::Stopped { why, .. }
            | Ending::Undone { why, .. }
            | Ending::NothingToUndo { why, .. }
            | Ending::NotUndone { why, .. }
            | Ending::Abandoned { why, .. }
            | Ending::Unknown { why, .. }
            | Ending::UndoUnknown { why, .. }
            | Ending::UnknownAndNotUndone { why, .. } => Some(why),
            Ending::Denied(_)
            | Ending::Withdrawn(_)
            | Ending::Succeeded { .. }
            | Ending::Cancelled { .. }
            | Ending::Replaced { .. }
            | Ending::StepUnknown(_) => None,
        }
    }

    fn grade(&self) -> Grade {
        self.remarks.iter().fold(self.ending.grade(), |grade, remark| remark.worsen(grade))
    }
}

type Grade = (RequestState, Option<RunFailure>);

impl Ending {
    fn grade(&self) -> Grade {
        use RunFailure::*;
        let is_unverified = |why: &Reason| why.cause() == UndoCause::VerificationFailed;
        let state = match self {
            Ending::Stopped { is_incomplete: true, .. } => return Incomplete.grade(),
            Ending::Abandoned { has_left_temporary_change: true, .. } => return UndoFailed.grade(),
            // A drill that nobody repairs fails its verification, which is a normal end.
            Ending::Undone { why, problem, is_drill, .. } => match (is_unverified(why) && !is_drill, problem)
            {
                (true, None) => return UnverifiedUndone.grade(),
                (true, Some(_)) => return UnverifiedUnhealthy.grade(),
                (false, Some(_)) => return UndoneUnhealthy.grade(),
                (false, None) => RequestState::RolledBack,
            },
            Ending::NotUndone { why, left, .. } => match left {
                Left::UndoFailed => return UndoFailed.grade(),
                Left::Unhealthy => return PartlyUndoneUnhealthy.grade(),
                Left::Replaced => RequestState::Failed,
                _ if is_unverified(why) => return Unverified.grade(),
                Left::InEffect => return Incomplete.grade(),
                Left::Harmless => RequestState::Failed,
            },
            Ending::Denied(_) => RequestState::Denied,
            Ending::Succeeded { .. } => RequestState::Succeeded,
            Ending::NothingDone { why, .. } if why.withdraws() => RequestState::Cancelled,
            Ending::Withdrawn(_) | Ending::Cancelled { .. } | Ending::Replaced { .. } => {
                RequestState::Cancelled
            }
            Ending::NothingDone { .. } | Ending::Stopped { .. } | Ending::NothingToUndo { .. } => {
                RequestState::Failed
            }
            Ending::Abandoned { .. }
            | Ending::Unknown { .. }
            | Ending::StepUnknown(_)
            | Ending::UndoUnknown { .. }
            | Ending::UnknownAndNotUndone { .. } => RequestState::Unknown,
        };
        (state, None)
    }
}

impl Remark {
    fn worsen(&self, grade @ (state, failure): Grade) -> Grade {
        use RequestState::{Cancelled, Failed, RolledBack, Succeeded, Unknown, Unverified};
        use RunFailure::{UndoneUnhealthy, UnverifiedUnhealthy};
        match (self, state) {
            (_, Unknown) => grade,
            (Remark::Unverified(_), Succeeded) => (Unverified, None),
            (Remark::PodsKeepChange(_), _) => RunFailure::UndoFailed.grade(),
            (Remark::UnknownChange(_), _) | (Remark::UnfinishedHooks(_), RolledBack) => (Unknown, None),
            (Remark::CleanupFailed { needs_people: true, .. }, _) => RunFailure::CleanupFailed.grade(),
            (Remark::CleanupFailed { .. }, RolledBack | Cancelled) => match failure {
                Some(UnverifiedUnhealthy | UndoneUnhealthy) => RunFailure::PartlyUndoneUnhealthy.grade(),
                _ => (Failed, None),
            },
            _ => grade,
        }
    }
}

names! {
    /// A failure that needs other advice than the state of its request suggests.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum RunFailure {
        /// Verification failed, and the change may still be in effect.
        Unverified = "unverified",
        /// Verification failed, and the change was undone.
        UnverifiedUndone = "unverified_undone",
        /// Verification failed, and the change was undone, but the target still has a problem.
        UnverifiedUnhealthy = "unverified_unhealthy",
        /// The change was undone for another reason, such as its planned end, but the target has a
        /// problem.
        UndoneUnhealthy = "undone_unhealthy",
        /// The run stopped before its last step, and some of its changes may still be in effect.
        Incomplete = "incomplete",
        /// The undo or the cleanup was incomplete, and a restored workload has a problem.
        PartlyUndoneUnhealthy = "partly_undone_unhealthy",
        /// Petrel gave up an undo. The request gets the state `Unknown`, so that Petrel alerts
        /// people.
        UndoFailed = "undo_failed",
        /// The cleanup of a runbook failed after a change. The state is `Unknown`, too.
        CleanupFailed = "cleanup_failed",
    }
}

impl RunFailure {
    fn grade(self) -> Grade {
        (self.state(), Some(self))
    }

    /// Returns true if this failure says that the verification has failed.
    pub fn is_unverified(self) -> bool {
        matches!(
            self,
            RunFailure::Unverified | RunFailure::UnverifiedUndone | RunFailure::UnverifiedUnhealthy
        )
    }

    /// Returns the state in which the request ends.
    pub fn state(self) -> RequestState {
        match self {
            RunFailure::Unverified | RunFailure::Incomplete | RunFailure::PartlyUndoneUnhealthy => {
                RequestState::Failed
            }
            RunFailure::UnverifiedUndone | RunFailure::UnverifiedUnhealthy | RunFailure::UndoneUnhealthy => {
                RequestState::RolledBack
            }
            RunFailure::UndoFailed | RunFailure::CleanupFailed => RequestState::Unknown,
        }
    }
}

#[cfg(test)]
mod tests;
