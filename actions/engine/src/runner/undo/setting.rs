//! Restores settings of services.
//! Others may have changed them since, so the runner first compares them.
//! If the runner cannot tell who has changed a setting, it asks people (G7).

use super::begin::{UndoStart, begin_undo};
use super::result::UndoStepResult;
use crate::runner::attempt::Attempt;
use crate::runner::formulas::answers::with_answers;
use crate::runner::halt::{OrHalt, or_halt};
use crate::runner::lease::Result;
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::failure::Failure;
use crate::runner::records::history::{recorded_result, recorded_why};
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use crate::runner::steps::outside;
use crate::runner::steps::question::{self, DECISION_TIMEOUT};
use crate::runner::steps::setting::{Setting, compare_setting, why_setting_stays};
use actions::words;
use model::outcome::UndoObstacle;
use model::{Phase, QuestionKind, RunChoice, Step, StepState};
use std::ops::ControlFlow::Continue;
use std::time::Duration;
use text::mask::redact;

/// How long the runner tries to read a setting after people have chosen its undo. The time is
/// short, because they have already accepted that the undo may overwrite a newer value.
const WAIT_AFTER_DECISION: Duration = Duration::from_secs(30);

/// Executes an undo step that calls a service.
pub(crate) async fn undo_setting(
    attempt: &mut Attempt<'_>,
    index: u32,
    undo: &Step,
    start: &mut UndoStart<'_>,
) -> Result<UndoStepResult> {
    let known = match with_answers(attempt.history(), undo) {
        Ok(known) => known,
        Err(why) => return Ok(UndoStepResult::Failed(UndoObstacle::Reported(why))),
    };
    let what = words::step(undo, &attempt.plan().target);
    let record = attempt.journal.record(Phase::Undo, index);
    let result = match record.map(|record| record.state) {
        Some(StepState::Done | StepState::Skipped) => StepResult::Done,
        Some(StepState::Failed) => recorded_result(record),
        Some(StepState::Intended) => {
            Box::pin(outside::execute_external_step(attempt, Phase::Undo, index, &known)).await?
        }
        Some(StepState::Unknown) => match question::chosen(&attempt.journal, Phase::Undo, index) {
            Some(given) if given.choice == RunChoice::Undo => {
                Box::pin(send_chosen_undo(attempt, index, undo, &known)).await?
            }
            Some(given) => {
                let denied = StepResult::Denied(Failure::LeftOut { step: what, by: (&given).into() });
                attempt.journal.store_external_intent(Phase::Undo, index).await?;
                attempt.journal.store_result(Phase::Undo, index, &denied, StepOutcome::default()).await?;
                denied
            }
            None => StepResult::Unknown(Failure::Stored(recorded_why(record))),
        },
        None => match Box::pin(compare_setting(
            &attempt.access,
            attempt.history(),
            undo,
            &known,
            attempt.access.timeout(),
        ))
        .await?
        {
            Setting::Ours => {
                begin_undo(attempt.lease, start).await?;
                attempt.journal.store_external_intent(Phase::Undo, index).await?;
                Box::pin(outside::execute_external_step(attempt, Phase::Undo, index, &known)).await?
            }
            Setting::Old => {
                return Ok(UndoStepResult::Needless(UndoObstacle::SettingRestored { step: what }));
            }
            Setting::Changed(fields) => StepResult::NotSent(why_setting_stays(attempt.plan(), undo, fields)),
            Setting::Unclear(why) => {
                begin_undo(attempt.lease, start).await?;
                attempt.journal.store_external_intent(Phase::Undo, index).await?;
                attempt
                    .journal
                    .finish(Phase::Undo, index, StepState::Unknown, &StepOutcome::because(&why))
                    .await?;
                StepResult::Unknown(Failure::Reported(why))
            }
        },
    };
    Ok(match result {
        StepResult::Unknown(why) => UndoStepResult::Undecided(why.to_string()),
        // Somebody's new value can include the temporary one, so people must check it (G6).
        StepResult::NotSent(why) if attempt.access.must_undo() => {
            UndoStepResult::ChangedInPart(UndoObstacle::Reported(why.to_string()))
        }
        StepResult::NotSent(why) => UndoStepResult::ChangedByOthers(UndoObstacle::Reported(why.to_string())),
        result => result.into(),
    })
}

/// Sends an undo that people have chosen, unless the service now shows somebody else's value.
async fn send_chosen_undo(
    attempt: &mut Attempt<'_>,
    index: u32,
    undo: &Step,
    known: &Step,
) -> Result<StepResult> {
    attempt.journal.store_external_intent(Phase::Undo, index).await?;
    if let Setting::Changed(fields) =
        compare_setting(&attempt.access, attempt.history(), undo, known, WAIT_AFTER_DECISION).await?
    {
        let result = StepResult::NotSent(why_setting_stays(attempt.plan(), undo, fields));
        attempt.journal.store_result(Phase::Undo, index, &result, StepOutcome::default()).await?;
        return Ok(result);
    }
    Box::pin(outside::execute_external_step(attempt, Phase::Undo, index, known)).await
}

/// Asks people whether Petrel may restore the old value of a setting. If nobody decides in time,
/// returns the explanation for the run's final message.
pub(crate) async fn ask_to_overwrite(
    journal: &Journal<'_>,
    index: u32,
    why: String,
) -> Result<OrHalt<UndoObstacle>> {
    let asked_at = journal.record(Phase::Undo, index).and_then(|record| record.ended_at);
    if let Some(asked_at) = asked_at.filter(|at| journal.lease.now() < *at + DECISION_TIMEOUT) {
        let asks = QuestionKind::Overwrite { why: redact(&why) };
        or_halt!(journal.lease.wait_in_queue(question::about_failure(index, asks, asked_at)).await?);
    }
    Ok(Continue(UndoObstacle::Undecided { question: why }))
}
