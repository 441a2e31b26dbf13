//! Executes the cleanup steps (`on stop`) of a run that ends before its last step.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::late::wait_for_late_creation;
use crate::runner::access::read::{ObjectState, read_object_of};
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::formulas::answers::{formula_with_answers, with_answers};
use crate::runner::formulas::live::check_conditions;
use crate::runner::lease::Result;
use crate::runner::records::effect::{StepOutcome, has_evicted};
use crate::runner::records::failure::Failure;
use crate::runner::records::history::{History, recorded_why};
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use crate::runner::records::summary;
use crate::runner::steps::object::{resume_step, start_step};
use crate::runner::steps::outside;
use actions::words;
use cluster::readiness::Readiness;
use jiff::SignedDuration;
use model::outcome::{CleanupFailure, Remark, Veto, plain};
use model::{Condition, Formula, Phase, Step, StepRecord, StepState};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// The result of the condition of an `on stop` block.
enum IsCleanupNeeded {
    Yes,
    No,
    /// The condition cannot be evaluated, for this reason.
    Unclear(String),
}

/// Executes the steps of `on stop`. Stops at the first failure and returns the reason. People
/// must then check the remaining cleanup. After a crash, another worker continues.
pub(crate) async fn clean_up(attempt: &mut Attempt<'_>) -> Result<Option<Remark>> {
    let may_have_changed = attempt.history().may_have_changed(None);
    let failed = |why| Some(Remark::CleanupFailed { why, needs_people: may_have_changed });
    let skipped = |veto: &Veto| {
        Some(Remark::CleanupFailed { why: CleanupFailure::Vetoed(veto.clone()), needs_people: false })
    };
    // A crash has interrupted the first change, which may never have arrived. So the cleanup
    // could be the run's only effect.
    let is_interrupted = |record: &StepRecord| {
        (record.phase, record.state) == (Phase::Act, StepState::Intended)
            && attempt.history().step_of(record).is_change()
    };
    // The same holds for a drain without a confirmed eviction, however it has ended.
    let is_drain = |record: &StepRecord| matches!(attempt.history().step_of(record), Step::Drain { .. });
    let has_evicted = attempt.history().records.iter().any(has_evicted);
    let must_check = !attempt.history().has_changed()
        && !has_evicted
        && (attempt.claim.steps.iter().any(is_interrupted) || attempt.history().records.iter().any(is_drain));
    let too_late =
        if must_check { attempt.permits.first_change_veto(attempt.history()).await? } else { None };
    for (when, mut steps) in attempt.plan().on_stop(attempt.history().records) {
        // If the run has changed nothing, skip the cleanup's changes: no freeze, expiry or plan
        // check would protect them (G2, G3). Also skip its waits, which depend on these
        // changes.
        if !may_have_changed {
            steps.retain(|(_, step)| !step.is_change() && !matches!(step, Step::Wait { .. }));
        }
        if steps.is_empty() {
            continue;
        }
        if let Some(why) = too_late.as_ref().filter(|_| steps.iter().any(|(_, step)| step.is_change())) {
            return Ok(skipped(why));
        }
        let is_new = steps.iter().all(|(index, _)| attempt.journal.record(Phase::Stop, *index).is_none());
        if let Some(when) = when.filter(|_| is_new) {
            match Box::pin(needs(&attempt.access, attempt.history(), when)).await? {
                IsCleanupNeeded::Yes => {}
                IsCleanupNeeded::No => continue,
                IsCleanupNeeded::Unclear(why) => {
                    // A needless message does less harm than a missing one.
                    if steps.iter().all(|(_, step)| matches!(step, Step::Notify { .. })) {
                        for (index, step) in steps {
                            Box::pin(clean_up_step(attempt, index, step)).await?;
                        }
                    }
                    return Ok(failed(CleanupFailure::Unclear(plain(&why))));
                }
            }
        }
        // Never start a cleanup after the undo has begun. A block without a condition has no
        // records only if its objects were missing, so it needs no message.
        if is_new && attempt.history().records.iter().any(|record| record.phase == Phase::Undo) {
            if when.is_none() {
                continue;
            }
            return Ok(failed(CleanupFailure::UndoHadBegun));
        }
        for (index, step) in steps {
            // Check again, because a wait or a condition of the cleanup can take long.
            if must_check
                && step.is_change()
                && summary::cleaned_up(attempt.plan(), attempt.history().records).is_none()
                && let Some(why) = attempt.permits.first_change_veto(attempt.history()).await?
            {
                return Ok(skipped(&why));
            }
            if let Some(why) = Box::pin(clean_up_step(attempt, index, step)).await? {
                let step = words::step(step, &attempt.plan().target);
                return Ok(failed(CleanupFailure::Step { step: plain(&step), why: plain(&why) }));
            }
        }
    }
    Ok(None)
}

/// Evaluates the condition of an `on stop` block with the live state.
/// Waits while the cluster or a metric does not respond.
async fn needs(access: &ClusterAccess<'_>, history: History<'_>, when: &Formula) -> Result<IsCleanupNeeded> {
    let mut retry = Retry::new(access);
    let when = match formula_with_answers(history, when) {
        Ok(when) => when,
        Err(why) => return Ok(IsCleanupNeeded::Unclear(why)),
    };
    loop {
        let mut reads = BTreeSet::new();
        when.reads(&mut reads);
        let why = match when.value(&cluster::live::read(&access.cluster, reads).await) {
            Ok(Value::Bool(true)) => return Ok(IsCleanupNeeded::Yes),
            Ok(Value::Bool(false)) => return Ok(IsCleanupNeeded::No),
            Ok(_) => {
                let why = format!("the condition {when} must return a boolean");
                return Ok(IsCleanupNeeded::Unclear(why));
            }
            Err(why) => why,
        };
        if !retry.again(access, Setback::Outage).await? {
            return Ok(IsCleanupNeeded::Unclear(why));
        }
    }
}

/// Executes one cleanup step. Returns the reason if it failed.
async fn clean_up_step(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<Option<String>> {
    let record = attempt.journal.record(Phase::Stop, index);
    let is_begun = match record.map(|record| record.state) {
        Some(StepState::Done | StepState::Skipped) => return Ok(None),
        Some(StepState::Failed | StepState::Unknown) => return Ok(Some(recorded_why(record))),
        Some(StepState::Intended) => true,
        None => false,
    };
    let step = match with_answers(attempt.history(), step) {
        Ok(step) => step,
        Err(why) => return Ok(Some(why)),
    };
    let step = &*step;
    if !is_begun && step.object().is_none() {
        attempt.journal.store_external_intent(Phase::Stop, index).await?;
    }
    let result = match step {
        Step::Wait { conditions, within_s } => {
            Box::pin(wait_in_cleanup(&attempt.access, &mut attempt.journal, index, conditions, *within_s))
                .await?
        }
        step if step.is_outside() => {
            Box::pin(outside::execute_external_step(attempt, Phase::Stop, index, step)).await?
        }
        step if is_begun => Box::pin(resume_step(attempt, Phase::Stop, index, step)).await?,
        step => Box::pin(clean_up_object(attempt, index, step)).await?,
    };
    Ok(result.failure_reason().map(|why| why.to_string()))
}

async fn clean_up_object(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<StepResult> {
    wait_for_late_creation(&attempt.access, attempt.history(), step).await?;
    let mut retry = Retry::new(&attempt.access);
    loop {
        let seen = match read_object_of(&attempt.access, step).await? {
            ObjectState::Object(seen) => seen,
            // The object may never have been created, so there is nothing to clean up.
            ObjectState::Missing => return Ok(StepResult::Done),
            ObjectState::Unreadable(why) => return Ok(StepResult::Failed(Failure::Reported(why))),
        };
        let result = start_step(attempt, Phase::Stop, index, step, Some(&seen), None).await?;
        if !matches!(result, StepResult::Conflict(_))
            || !retry.again(&attempt.access, Setback::Pending).await?
        {
            return Ok(result);
        }
    }
}

async fn wait_in_cleanup(
    access: &ClusterAccess<'_>,
    journal: &mut Journal<'_>,
    index: u32,
    conditions: &[Condition],
    within_s: u32,
) -> Result<StepResult> {
    let since = journal.record(Phase::Stop, index).map_or(access.lease.now(), |record| record.intended_at);
    let until = since + SignedDuration::from_secs(within_s.into());
    let mut retry = Retry::within(access, Duration::MAX);
    let result = loop {
        access.lease.ensure_active()?;
        let is_over = access.lease.now() >= until;
        match check_conditions(&access.cluster, conditions, is_over).await {
            Readiness::Current => break StepResult::Done,
            Readiness::Failed(why) | Readiness::Gone(why) => break StepResult::Failed(Failure::Unready(why)),
            Readiness::InProgress(why) | Readiness::Unknown(why) if is_over => {
                break StepResult::Failed(Failure::TimeIsUp { status: why.to_string() });
            }
            Readiness::InProgress(_) => retry.wait(access, Setback::Pending).await?,
            Readiness::Unknown(_) => retry.wait(access, Setback::Outage).await?,
        }
    };
    journal.store_result(Phase::Stop, index, &result, StepOutcome::default()).await?;
    Ok(result)
}
