//! How an undo step ends.

use crate::runner::records::result::StepResult;
use model::outcome::UndoObstacle;

pub(crate) enum UndoStepResult {
    Done,
    /// There is nothing to restore, for this reason.
    Needless(UndoObstacle),
    /// There is nothing to restore, because the object already has its previous values.
    HasOldValues,
    /// There is nothing to restore, because the object no longer exists.
    Gone,
    /// Later requests have taken all fields.
    TakenOver,
    /// Petrel keeps the new object, because it may contain data.
    MayHaveData,
    Refused(UndoObstacle),
    /// Somebody else has changed the object since.
    ChangedByOthers(UndoObstacle),
    /// Somebody else has changed the object, and people must remove the rest of a temporary change.
    ChangedInPart(UndoObstacle),
    /// The cluster did not answer, or did not accept the undo step.
    Failed(UndoObstacle),
    Unknown(String),
    /// People must decide whether to undo the change. The text says why.
    Undecided(String),
}

impl From<StepResult> for UndoStepResult {
    fn from(result: StepResult) -> UndoStepResult {
        match result {
            StepResult::Unknown(why) => UndoStepResult::Unknown(why.to_string()),
            StepResult::Failed(why) | StepResult::NotSent(why) => {
                UndoStepResult::Failed(UndoObstacle::Reported(why.to_string()))
            }
            result => result
                .failure_reason()
                .map(|why| UndoObstacle::Reported(why.to_string()))
                .map_or(UndoStepResult::Done, UndoStepResult::Refused),
        }
    }
}
