//! Begins, continues or retries one step of a plan. The module `next` chooses the step.

use super::effect::{self, ChangeEvidence, Intent, StepOutcome};
use super::step::{resume_step, start_step, wait_for_late_creation};
use super::{outside, wait};
use crate::runner::attempt::{Attempt, ObjectState, StepResult};
use crate::runner::checks::permit::Sending;
use crate::runner::checks::{permit, recheck};
use crate::runner::foreign::comparison::unplanned_adoption;
use crate::runner::queue::lease::Result;
use crate::runner::records::recorded_result;
use crate::runner::release::command::wait_for_helm;
use crate::runner::retry::{Retry, Setback};
use crate::runner::undo::pool;
use actions::listed::MIN_LISTED;
use cluster::readiness;
use jiff::Timestamp;
use model::{Phase, Step, StepState};
use serde_json::Value;
use std::borrow::Cow;

/// Executes a step that has no record yet.
pub(crate) async fn execute(attempt: &mut Attempt<'_>, index: u32) -> Result<StepResult> {
    match outside::with_answers(attempt, &attempt.plan().steps[index as usize]) {
        Ok(step) => execute_step(attempt, index, &step).await,
        Err(why) => give_up(attempt, index, why).await,
    }
}

/// Continues a step whose intent is stored.
pub(crate) async fn resume(attempt: &mut Attempt<'_>, index: u32) -> Result<StepResult> {
    let step = &*begun_step(attempt, index);
    match step.object() {
        Some(_) => Box::pin(resume_step(attempt, Phase::Act, index, step)).await,
        None => Box::pin(wait::resume(attempt, index, step)).await,
    }
}

fn begun_step<'a>(attempt: &Attempt<'a>, index: u32) -> Cow<'a, Step> {
    let step = &attempt.plan().steps[index as usize];
    outside::with_answers(attempt, step).unwrap_or(Cow::Borrowed(step))
}

/// Executes a step for the first time, or again because a person chose a retry.
/// Retries while others change the object at the same time.
/// Before the first change of the run, each attempt also checks the plan.
async fn execute_step(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<StepResult> {
    // Wait before the check of the plan, because the cluster can change meanwhile (G3).
    let is_helm = matches!(step, Step::Helm { .. });
    let _permit = if is_helm { wait_for_helm(attempt, Phase::Act).await? } else { None };
    wait_for_late_creation(attempt, step).await?;
    let mut retry = Retry::within(attempt.cluster_timeout());
    let is_first_change =
        !attempt.history().may_have_changed(Some(index)) && (index == 0 || step.is_change());

    loop {
        let seen = if is_first_change {
            Box::pin(recheck::before_step(attempt, index, step)).await?
        } else if step.is_marker() {
            // A marker belongs to the step before it, even if somebody has stopped the run.
            None
        } else {
            if let Some(by) = attempt.lease.cancelled() {
                return Ok(StepResult::Cancelled(by));
            }
            let seen = match read_before(attempt, step).await? {
                ObjectState::Object(seen) => Some(seen),
                ObjectState::Missing => None,
                ObjectState::Unreadable(why) => return give_up(attempt, index, why).await,
            };
            if let Some(by) = attempt.lease.cancelled() {
                return Ok(StepResult::Cancelled(by));
            }
            if let Some(why) = permit::step_veto(attempt, step).map(|veto| veto.to_string()) {
                attempt.end_untried(index, StepState::Failed, &why).await?;
                return Ok(StepResult::NotSent(why));
            }
            if step
                .object()
                .is_some_and(|object| attempt.footprints().is_deleted_reader(object, seen.as_ref()))
            {
                attempt.end_untried(index, StepState::Skipped, "somebody has deleted the workload").await?;
                return Ok(StepResult::Done);
            }
            if let Some(why) = why_unusable(step, seen.as_ref()) {
                return give_up(attempt, index, why).await;
            }
            if let Some(why) =
                seen.as_ref().and_then(|seen| attempt.footprints().why_step_overwrites(step, seen))
            {
                return give_up(attempt, index, why).await;
            }
            if let Some(why) = Box::pin(unplanned_adoption(attempt, step)).await {
                return give_up(attempt, index, why).await;
            }
            seen
        };
        if step.object().is_none() {
            attempt.store_external_intent(Phase::Act, index).await?;
            if step.is_change()
                && let Err(veto) = permit::check(attempt, Phase::Act, Sending::Change).await?
            {
                return end_unsent(attempt, index, veto.to_string()).await;
            }
            return Box::pin(wait::resume(attempt, index, step)).await;
        }
        if let Some(object) = step.object().filter(|_| pool::is_resized_by(attempt.plan(), step)) {
            match Box::pin(pool::machine_names(&attempt.cluster, object)).await {
                Ok(names) => attempt.machines_before = Some(names),
                Err(error) if attempt.may_retry(&error, retry.began) && !retry.is_over() => {
                    retry.wait(attempt, Setback::Outage).await?;
                    continue;
                }
                Err(error) => return give_up(attempt, index, error.to_string()).await,
            }
        }
        let why = match start_step(attempt, Phase::Act, index, step, seen.as_ref()).await? {
            StepResult::Conflict(why) => why,
            result => return Ok(result),
        };
        if !retry.again(attempt, Setback::Pending).await? {
            return if is_first_change {
                end_unsent(attempt, index, why).await
            } else {
                give_up(attempt, index, why).await
            };
        }
    }
}

/// Reads the object of a step. A large file saves this call where the write itself fails after any
/// change by others (G7): for a new object, and for a listed one without a spec. The step would
/// take a conflict that leaves a spec as it was for a change of the status, and send again.
async fn read_before(attempt: &Attempt<'_>, step: &Step) -> Result<ObjectState> {
    if attempt.applies_file() && attempt.plan().steps.len() >= MIN_LISTED {
        let listed = step.object().and_then(|object| attempt.with_known(object, |known| known.seen.take()));
        match (step, listed) {
            (Step::Create { .. }, _) => return Ok(ObjectState::Missing),
            (Step::Patch { .. }, Some(seen))
                if seen["spec"].is_null() && readiness::generation(&seen).is_none() =>
            {
                return Ok(ObjectState::Object(seen));
            }
            _ => {}
        }
    }
    attempt.read(step).await
}

/// Retries a failed step.
/// If its result was unknown, first checks whether the change has happened.
pub(crate) async fn retry(attempt: &mut Attempt<'_>, index: u32) -> Result<StepResult> {
    let step = &*begun_step(attempt, index);
    if let Some(record) = attempt.record(Phase::Act, index).cloned()
        && record.state == StepState::Unknown
        && let Ok(intent) = serde_json::from_value::<Intent>(record.intent)
        && step.object().is_some()
    {
        let seen = match attempt.read(step).await? {
            ObjectState::Object(seen) => Some(seen),
            ObjectState::Missing => None,
            ObjectState::Unreadable(why) => {
                attempt.store_intent(Phase::Act, index, &intent).await?;
                attempt.finish(Phase::Act, index, StepState::Unknown, &StepOutcome::because(&why)).await?;
                return Ok(StepResult::Unknown(why));
            }
        };
        let now = Timestamp::now();
        if effect::classify(step, &intent, seen.as_ref(), record.intended_at, now) == ChangeEvidence::Ours {
            attempt.store_intent(Phase::Act, index, &intent).await?;
            return resume_step(attempt, Phase::Act, index, step).await;
        }
    }
    // The object shows whether a patch or a deletion worked. Other changes may leave no trace.
    let is_visible = matches!(step, Step::Patch { .. } | Step::Subresource { .. } | Step::Delete { .. });
    let was_unknown =
        attempt.record(Phase::Act, index).is_some_and(|record| record.state == StepState::Unknown);
    attempt.retried_unknown = (was_unknown && step.is_change() && !is_visible).then_some(index);
    Ok(match Box::pin(execute_step(attempt, index, step)).await? {
        StepResult::Failed(_) | StepResult::NotSent(_) if attempt.retried_unknown.is_some() => {
            recorded_result(attempt.record(Phase::Act, index))
        }
        result => result,
    })
}

/// Stores that a step with a stored intent has changed nothing.
pub(crate) async fn end_unsent(attempt: &mut Attempt<'_>, index: u32, why: String) -> Result<StepResult> {
    let result = StepResult::NotSent(why);
    attempt.store_result(Phase::Act, index, &result, StepOutcome::default()).await?;
    Ok(result)
}

/// Stores that a step failed before its change was sent.
async fn give_up(attempt: &mut Attempt<'_>, index: u32, why: String) -> Result<StepResult> {
    attempt.end_untried(index, StepState::Failed, &why).await?;
    Ok(StepResult::Failed(why))
}

/// Returns why a change of this object cannot succeed, or `None` if it can.
fn why_unusable(step: &Step, seen: Option<&Value>) -> Option<String> {
    let object = step.object().filter(|_| !matches!(step, Step::Create { .. } | Step::Delete { .. }))?;
    let what = format!("{} {}", object.kind, object.name);
    match seen {
        None => Some(format!("{what} no longer exists")),
        Some(seen) if object.uid.is_some() && object.uid.as_deref() != readiness::uid(seen) => {
            Some(format!("{what} was replaced by another of the same name"))
        }
        Some(_) => None,
    }
}
