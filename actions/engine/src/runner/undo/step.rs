//! Executes one undo step. Restores fields only if nobody else has changed them since (G7).

use super::begin::{UndoStart, begin_undo};
use super::restorable::{RestoreCheck, check_restorable};
use super::result::UndoStepResult;
use super::setting::undo_setting;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::late::wait_for_late_creation;
use crate::runner::access::read::{ObjectState, read_object_of};
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::lease::{Result, RunLease};
use crate::runner::permit::permits::cleanup_permit;
use crate::runner::records::effect::{ChangeEvidence, Intent, StepOutcome, classify};
use crate::runner::records::failure::Failure;
use crate::runner::records::footprints::object_name;
use crate::runner::records::history::{History, recorded_why};
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use crate::runner::release::command::undo_release;
use crate::runner::release::step::HelmStep;
use crate::runner::steps::object::{resume_step, start_step};
use crate::runner::steps::outside;
use crate::runner::steps::pool::GiveBack;
use crate::runner::temporary::REPAIR_TIMEOUT;
use actions::catalogue::warn_of_lost_pods;
use cluster::Cluster;
use cluster::footprint::writes_template;
use cluster::readiness::is_terminating;
use cluster::views::{Strategy, Workload};
use jiff::SignedDuration;
use model::outcome::UndoObstacle;
use model::{BlastRadius, Claim, Phase, Plan, Step, StepState};
use serde_json::Value;

/// How long the undo of a temporary change or a drill waits for the deletion of its object.
const DELETION_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);
/// How long Petrel delays the undo of a temporary change if that undo would cause an outage, and
/// how long it drains the nodes that it gives back.
const OUTAGE_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);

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
    let record = attempt.journal.record(Phase::Undo, index);
    let result = match record.map(|record| record.state) {
        Some(StepState::Done | StepState::Skipped) => StepResult::Done,
        Some(StepState::Intended) if step.is_outside() => undo_outside(attempt, index, step).await?,
        // Check the object again, because somebody may have changed it since the crash.
        Some(StepState::Intended)
            if Box::pin(is_yet_to_undo(&attempt.access, attempt.history(), index, step)).await? =>
        {
            return restore_object(attempt, index, step, start).await;
        }
        Some(StepState::Intended) => Box::pin(resume_step(attempt, Phase::Undo, index, step)).await?,
        // An earlier worker crashed after it stored the outcome, and before the run ended.
        Some(StepState::Failed) => StepResult::Failed(Failure::Stored(recorded_why(record))),
        Some(StepState::Unknown) => StepResult::Unknown(Failure::Stored(recorded_why(record))),
        // Only Helm steps check for changes by others. A paused GitOps tool must always resume.
        None if step.is_outside() => {
            begin_undo(attempt.lease, start).await?;
            attempt.journal.store_external_intent(Phase::Undo, index).await?;
            undo_outside(attempt, index, step).await?
        }
        None => return restore_object(attempt, index, step, start).await,
    };
    if let (Step::Helm { .. }, StepResult::Conflict(why)) = (step, &result) {
        attempt.journal.finish(Phase::Undo, index, StepState::Failed, &StepOutcome::because(why)).await?;
        return Ok(UndoStepResult::ChangedByOthers(UndoObstacle::Reported(why.to_string())));
    }
    Ok(result.into())
}

async fn undo_outside(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<StepResult> {
    match HelmStep::of(attempt.request(), Phase::Undo, index, step) {
        Some(helm) => Box::pin(undo_release(attempt, helm)).await,
        None => Box::pin(outside::execute_external_step(attempt, Phase::Undo, index, step)).await,
    }
}

/// Returns true if an earlier worker began an undo step, and its object does not show the step.
async fn is_yet_to_undo(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    index: u32,
    step: &Step,
) -> Result<bool> {
    let Some(record) = history.record(Phase::Undo, index) else {
        return Ok(false);
    };
    let Ok(intent) = serde_json::from_value::<Intent>(record.intent.clone()) else { return Ok(false) };
    let seen = match read_object_of(access, step).await? {
        ObjectState::Object(seen) => seen,
        ObjectState::Missing => return Ok(false),
        ObjectState::Unreadable(_) => return Ok(true),
    };
    Ok(classify(step, &intent, Some(&seen), record.intended_at, access.lease.now()) != ChangeEvidence::Ours)
}

/// Executes an undo step that has no effect yet, unless somebody else has changed its object.
async fn restore_object(
    attempt: &mut Attempt<'_>,
    index: u32,
    step: &Step,
    start: &mut UndoStart<'_>,
) -> Result<UndoStepResult> {
    wait_for_late_creation(&attempt.access, attempt.history(), step).await?;
    let mut retry = Retry::within(&attempt.access, OUTAGE_TIMEOUT.unsigned_abs());
    let give_up_at = attempt.lease.now() + REPAIR_TIMEOUT;
    let deleted_by = attempt.lease.now() + DELETION_TIMEOUT;
    let can_arrive_until =
        attempt.history().unanswered_at(step).map(|at| at + attempt.access.can_arrive_for());
    let mut shown = None;
    let result = loop {
        let is_under_repair = is_drill_under_repair(attempt.lease, attempt.claim).await?;
        let can_arrive = can_arrive_until.is_some_and(|until| attempt.lease.now() < until);
        match check_restorable(&attempt.access, attempt.footprints(), step, start.is_planned_end()).await? {
            // Wait for the deletion. An undo now would hide that a copy has the change.
            RestoreCheck::AsLeftByRun(seen, _)
                if attempt.access.must_undo()
                    && matches!(step, Step::Patch { .. })
                    && is_terminating(&seen)
                    && attempt.lease.now() < deleted_by => {}
            RestoreCheck::AsLeftByRun(seen, due) => {
                let step = &*due;
                if let Some(nodes) = GiveBack::of(attempt.history(), attempt.request().id, step, &seen) {
                    begin_undo(attempt.lease, start).await?;
                    let permit = cleanup_permit(attempt.lease)?;
                    let kept =
                        |why: String| UndoStepResult::Failed(UndoObstacle::Reported(nodes.kept_because(why)));
                    match Box::pin(nodes.drain(&permit, &attempt.access.cluster)).await {
                        Ok(None) => {}
                        Ok(Some(why)) if why.passes_by_itself() && !retry.is_over() => {
                            if shown.replace(why) != Some(why) {
                                attempt.lease.show_progress(&format!("Giving back nodes: {why}")).await?;
                            }
                            retry.wait(&attempt.access, Setback::Pending).await?;
                            continue;
                        }
                        Err(error) if attempt.access.may_retry(&error, retry.began) && !retry.is_over() => {
                            retry.wait(&attempt.access, Setback::Error(&error)).await?;
                            continue;
                        }
                        Ok(Some(why)) => break kept(why.to_string()),
                        Err(error) => break kept(error.to_string()),
                    }
                }
                match Box::pin(why_undo_stops_all_pods(&attempt.access.cluster, step, &seen)).await {
                    Some(why) if attempt.access.must_undo() && !retry.is_over() => {
                        retry.wait(&attempt.access, Setback::Blocked(&why)).await?;
                        continue;
                    }
                    Some(why) => break UndoStepResult::Failed(UndoObstacle::Reported(why)),
                    None => {
                        retry.finish(&attempt.access).await?;
                        begin_undo(attempt.lease, start).await?;
                        match start_step(attempt, Phase::Undo, index, step, Some(&seen), None).await? {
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
                if attempt.lease.now() >= give_up_at {
                    break UndoStepResult::Failed(UndoObstacle::UnderRepair { object: object_name(step) });
                }
            }
            RestoreCheck::TakenOver if is_under_repair && attempt.lease.now() < give_up_at => {}
            RestoreCheck::TakenOver => break UndoStepResult::TakenOver,
            RestoreCheck::Changed(why) => break UndoStepResult::ChangedByOthers(why),
            RestoreCheck::ChangedInPart(why) => break UndoStepResult::ChangedInPart(why),
            // The unconfirmed change can still arrive, and would then stay (G6).
            RestoreCheck::Restored | RestoreCheck::NotChangedByRun | RestoreCheck::HasOldValues
                if can_arrive => {}
            RestoreCheck::Restored => break UndoStepResult::Done,
            RestoreCheck::Missing => break result_for_missing_object(attempt.plan(), step),
            RestoreCheck::NotChangedByRun => {
                break UndoStepResult::Needless(UndoObstacle::NotChangedByRun { object: object_name(step) });
            }
            RestoreCheck::HasOldValues => break UndoStepResult::HasOldValues,
            RestoreCheck::MayHaveData => break UndoStepResult::MayHaveData,
            RestoreCheck::Stuck(why) => break UndoStepResult::Failed(why),
        }
        retry.wait(&attempt.access, Setback::Pending).await?;
    };
    end_open_undo_step(&mut attempt.journal, index, &result).await?;
    Ok(result)
}

/// Returns why an undo step would stop the ready pods of a workload, and start none. Returns
/// `None` if the pods cannot be read.
async fn why_undo_stops_all_pods(cluster: &Cluster, step: &Step, seen: &Value) -> Option<String> {
    let workload = Workload::at(step.object().filter(|_| writes_template(step))?, seen)
        .filter(|workload| workload.strategy == Strategy::Recreate)?;
    let pods = workload.pods(cluster).await.ok()?.items;
    let mut blast = BlastRadius::default();
    warn_of_lost_pods(&workload, &pods, cluster.now(), &mut blast);
    blast.approval_reason.map(|danger| danger.to_string())
}

/// Ends the record that a conflict or a crash has left open, if there is one.
async fn end_open_undo_step(journal: &mut Journal<'_>, index: u32, result: &UndoStepResult) -> Result<()> {
    if journal.record(Phase::Undo, index).is_none() {
        return Ok(());
    }
    let why = match result {
        UndoStepResult::Done => {
            return journal.finish(Phase::Undo, index, StepState::Done, &StepOutcome::default()).await;
        }
        UndoStepResult::Failed(why) => why.to_string(),
        _ => "the object was changed by someone else".into(),
    };
    journal.finish(Phase::Undo, index, StepState::Failed, &StepOutcome::because(why)).await
}

fn result_for_missing_object(plan: &Plan, step: &Step) -> UndoStepResult {
    match step {
        // Somebody has already deleted the object that this run created.
        Step::Delete { .. } if !plan.is_drill() => UndoStepResult::Done,
        _ => UndoStepResult::Gone,
    }
}

/// Returns true if this run is a drill, and another run holds its target.
async fn is_drill_under_repair(lease: &RunLease, claim: &Claim) -> Result<bool> {
    if !claim.plan.is_drill() {
        return Ok(false);
    }
    lease.write(|| lease.ledger.requests().is_locked(&claim.plan.target)).await
}
