//! Executes one undo step. Restores fields only if nobody else has changed them since (G7).

use super::pool::GiveBack;
use super::setting::undo_setting;
use crate::runner::attempt::{Attempt, ObjectState, StepResult};
use crate::runner::checks::permit;
use crate::runner::foreign::comparison::{RestoreCheck, check_restorable, object_name};
use crate::runner::queue::lease::Result;
use crate::runner::records::recorded_why;
use crate::runner::retry::{Retry, Setback};
use crate::runner::steps::effect::{ChangeEvidence, Intent, StepOutcome, classify};
use crate::runner::steps::outside;
use crate::runner::steps::step::{resume_step, start_step, wait_for_late_creation};
use actions::catalogue::warn_of_lost_pods;
use cluster::footprint::writes_template;
use cluster::readiness::is_terminating;
use cluster::views::{Strategy, Workload};
use jiff::{SignedDuration, Timestamp};
use model::outcome::{Reason, UndoObstacle};
use model::{BlastRadius, Phase, Step, StepState};
use serde_json::Value;
use text::shorten::truncate_error;

/// How long the end of a drill waits for a repair that is still running.
pub(crate) const REPAIR_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);
/// How long the undo of a temporary change or a drill waits for the deletion of its object.
const DELETION_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);
/// How long Petrel delays the undo of a temporary change if that undo would cause an outage, and
/// how long it drains the nodes that it gives back.
const OUTAGE_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);

pub(crate) enum UndoStepResult {
    Done,
    /// There is nothing to restore, for this reason.
    Needless(UndoObstacle),
    /// There is nothing to restore, because the object already has its previous values.
    HasOldValues,
    /// There is nothing to restore, because the object no longer exists.
    Gone,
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
            StepResult::Unknown(why) => UndoStepResult::Unknown(why),
            StepResult::Failed(why) | StepResult::NotSent(why) => {
                UndoStepResult::Failed(UndoObstacle::Reported(why))
            }
            result => result
                .failure_reason()
                .map(UndoObstacle::Reported)
                .map_or(UndoStepResult::Done, UndoStepResult::Refused),
        }
    }
}

/// The start of an undo. The runner stores it once, just before the first record of an undo step.
pub(crate) struct UndoStart<'a> {
    reason: &'a Reason,
    is_stored: bool,
}

impl<'a> UndoStart<'a> {
    pub fn new(reason: &'a Reason, stored_phase: Phase) -> UndoStart<'a> {
        UndoStart { reason, is_stored: stored_phase == Phase::Undo }
    }
}

/// Executes an undo step, or continues it from the record of an earlier worker.
pub(crate) async fn execute_undo_step(
    attempt: &mut Attempt<'_>,
    index: u32,
    step: &Step,
    start: &mut UndoStart<'_>,
) -> Result<UndoStepResult> {
    if matches!(step, Step::Http { .. }) {
        return Box::pin(undo_setting(attempt, index, step, start)).await;
    }
    let record = attempt.record(Phase::Undo, index);
    let result = match record.map(|record| record.state) {
        Some(StepState::Done | StepState::Skipped) => StepResult::Done,
        Some(StepState::Intended) if step.is_outside() => {
            Box::pin(outside::execute_external_step(attempt, Phase::Undo, index, step)).await?
        }
        // Check the object again, because somebody may have changed it since the crash.
        Some(StepState::Intended) if Box::pin(is_yet_to_undo(attempt, index, step)).await? => {
            return restore_object(attempt, index, step, start).await;
        }
        Some(StepState::Intended) => Box::pin(resume_step(attempt, Phase::Undo, index, step)).await?,
        // An earlier worker crashed after it stored the outcome, and before the run ended.
        Some(StepState::Failed) => StepResult::Failed(recorded_why(record)),
        Some(StepState::Unknown) => StepResult::Unknown(recorded_why(record)),
        // Only Helm steps check for changes by others. A paused GitOps tool must always resume.
        None if step.is_outside() => {
            begin_undo(attempt, start).await?;
            attempt.store_external_intent(Phase::Undo, index).await?;
            Box::pin(outside::execute_external_step(attempt, Phase::Undo, index, step)).await?
        }
        None => return restore_object(attempt, index, step, start).await,
    };
    if let (Step::Helm { .. }, StepResult::Conflict(why)) = (step, &result) {
        attempt.finish(Phase::Undo, index, StepState::Failed, &StepOutcome::because(why)).await?;
        return Ok(UndoStepResult::ChangedByOthers(UndoObstacle::Reported(why.clone())));
    }
    Ok(result.into())
}

/// Returns true if an earlier worker began an undo step, and its object does not show the step.
async fn is_yet_to_undo(attempt: &Attempt<'_>, index: u32, step: &Step) -> Result<bool> {
    let Some(record) = attempt.record(Phase::Undo, index) else {
        return Ok(false);
    };
    let Ok(intent) = serde_json::from_value::<Intent>(record.intent.clone()) else { return Ok(false) };
    let seen = match attempt.read(step).await? {
        ObjectState::Object(seen) => seen,
        ObjectState::Missing => return Ok(false),
        ObjectState::Unreadable(_) => return Ok(true),
    };
    Ok(classify(step, &intent, Some(&seen), record.intended_at, Timestamp::now()) != ChangeEvidence::Ours)
}

/// Stores that the run is undoing its changes, unless that is already stored.
pub(crate) async fn begin_undo(attempt: &Attempt<'_>, start: &mut UndoStart<'_>) -> Result<()> {
    if !start.is_stored {
        let (ledger, fence, reason) = (&attempt.runner.ledger, attempt.lease.fence(), start.reason);
        let because = truncate_error(&reason.to_string());
        attempt
            .lease
            .write(|| ledger.runs().begin_undo(fence, reason.cause(), &because, Timestamp::now()))
            .await?;
        start.is_stored = true;
    }
    Ok(())
}

/// Executes an undo step that has no effect yet, unless somebody else has changed its object.
async fn restore_object(
    attempt: &mut Attempt<'_>,
    index: u32,
    step: &Step,
    start: &mut UndoStart<'_>,
) -> Result<UndoStepResult> {
    wait_for_late_creation(attempt, step).await?;
    let mut retry = Retry::within(OUTAGE_TIMEOUT.unsigned_abs());
    let give_up_at = Timestamp::now() + REPAIR_TIMEOUT;
    let deleted_by = Timestamp::now() + DELETION_TIMEOUT;
    let can_arrive_until =
        attempt.history().unanswered_at(step).map(|at| at + attempt.runner.config.can_arrive_for);
    let mut shown = None;
    let result = loop {
        let is_under_repair = is_drill_under_repair(attempt).await?;
        let can_arrive = can_arrive_until.is_some_and(|until| Timestamp::now() < until);
        match check_restorable(attempt, step).await? {
            // Wait for the deletion. An undo now would hide that a copy has the change.
            RestoreCheck::AsLeftByRun(seen)
                if attempt.must_undo()
                    && matches!(step, Step::Patch { .. })
                    && is_terminating(&seen)
                    && Timestamp::now() < deleted_by => {}
            RestoreCheck::AsLeftByRun(seen) => {
                if let Some(nodes) = GiveBack::of(attempt.history(), attempt.request().id, step, &seen) {
                    begin_undo(attempt, start).await?;
                    let permit = permit::for_cleanup(attempt)?;
                    let kept =
                        |why: String| UndoStepResult::Failed(UndoObstacle::Reported(nodes.kept_because(why)));
                    match Box::pin(nodes.drain(&permit, &attempt.cluster)).await {
                        Ok(None) => {}
                        Ok(Some(why)) if why.passes_by_itself() && !retry.is_over() => {
                            if shown.replace(why) != Some(why) {
                                attempt.show_progress(&format!("Giving back nodes: {why}")).await?;
                            }
                            retry.wait(attempt, Setback::Pending).await?;
                            continue;
                        }
                        Err(error) if attempt.may_retry(&error, retry.began) && !retry.is_over() => {
                            retry.wait(attempt, Setback::Error(&error)).await?;
                            continue;
                        }
                        Ok(Some(why)) => break kept(why.to_string()),
                        Err(error) => break kept(error.to_string()),
                    }
                }
                match Box::pin(why_undo_stops_all_pods(attempt, step, &seen)).await {
                    Some(why) if attempt.must_undo() && !retry.is_over() => {
                        retry.wait(attempt, Setback::Blocked(&why)).await?;
                        continue;
                    }
                    Some(why) => break UndoStepResult::Failed(UndoObstacle::Reported(why)),
                    None => {
                        retry.finish(attempt).await?;
                        begin_undo(attempt, start).await?;
                        match start_step(attempt, Phase::Undo, index, step, Some(&seen)).await? {
                            // Somebody changed the object just now, so read it again.
                            StepResult::Conflict(_) => {}
                            result => return Ok(result.into()),
                        }
                    }
                }
            }
            // Wait until the request that repairs the drill's fault has ended.
            // If that request fails, its undo brings the fault back.
            RestoreCheck::Changed(_) | RestoreCheck::ChangedInPart(_) | RestoreCheck::HasOldValues
                if is_under_repair =>
            {
                if Timestamp::now() >= give_up_at {
                    break UndoStepResult::Failed(UndoObstacle::UnderRepair { object: object_name(step) });
                }
            }
            RestoreCheck::Changed(why) => break UndoStepResult::ChangedByOthers(why),
            RestoreCheck::ChangedInPart(why) => break UndoStepResult::ChangedInPart(why),
            // The unconfirmed change can still arrive, and would then stay (G6).
            RestoreCheck::Restored | RestoreCheck::NotChangedByRun | RestoreCheck::HasOldValues
                if can_arrive => {}
            RestoreCheck::Restored => break UndoStepResult::Done,
            RestoreCheck::Missing => break result_for_missing_object(attempt, step),
            RestoreCheck::NotChangedByRun => {
                break UndoStepResult::Needless(UndoObstacle::NotChangedByRun { object: object_name(step) });
            }
            RestoreCheck::HasOldValues => break UndoStepResult::HasOldValues,
            RestoreCheck::MayHaveData => break UndoStepResult::MayHaveData,
            RestoreCheck::Stuck(why) => break UndoStepResult::Failed(why),
        }
        retry.wait(attempt, Setback::Pending).await?;
    };
    end_open_undo_step(attempt, index, &result).await?;
    Ok(result)
}

/// Returns why an undo step would stop the ready pods of a workload, and start none. Returns
/// `None` if the pods cannot be read.
async fn why_undo_stops_all_pods(attempt: &Attempt<'_>, step: &Step, seen: &Value) -> Option<String> {
    let workload = Workload::at(step.object().filter(|_| writes_template(step))?, seen)
        .filter(|workload| workload.strategy == Strategy::Recreate)?;
    let pods = workload.pods(&attempt.cluster).await.ok()?.items;
    let mut blast = BlastRadius::default();
    warn_of_lost_pods(&workload, &pods, attempt.cluster.now(), &mut blast);
    blast.approval_reason
}

/// Ends the record that a conflict or a crash has left open, if there is one.
async fn end_open_undo_step(attempt: &mut Attempt<'_>, index: u32, result: &UndoStepResult) -> Result<()> {
    if attempt.record(Phase::Undo, index).is_none() {
        return Ok(());
    }
    let why = match result {
        UndoStepResult::Done => {
            return attempt.finish(Phase::Undo, index, StepState::Done, &StepOutcome::default()).await;
        }
        UndoStepResult::Failed(why) => why.to_string(),
        _ => "the object was changed by someone else".into(),
    };
    attempt.finish(Phase::Undo, index, StepState::Failed, &StepOutcome::because(&why)).await
}

fn result_for_missing_object(attempt: &Attempt<'_>, step: &Step) -> UndoStepResult {
    match step {
        // Somebody has already deleted the object that this run created.
        Step::Delete { .. } if !attempt.plan().is_drill() => UndoStepResult::Done,
        _ => UndoStepResult::Gone,
    }
}

/// Returns true if this run is a drill, and another request is running on its target.
async fn is_drill_under_repair(attempt: &Attempt<'_>) -> Result<bool> {
    if !attempt.plan().is_drill() {
        return Ok(false);
    }
    let (ledger, request) = (&attempt.runner.ledger, attempt.request());
    let others =
        attempt.lease.write(|| ledger.requests().running_beside(request.id, &request.plan.target)).await?;
    Ok(!others.is_empty())
}
