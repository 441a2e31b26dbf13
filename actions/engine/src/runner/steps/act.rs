//! Begins, continues or retries one step of a plan. The module `next` chooses the step.

use super::hosts::run_on_hosts;
use super::object::{resume_step, start_step};
use super::outside::execute_external_step;
use super::{pool, wait};
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::late::wait_for_late_creation;
use crate::runner::access::read::{ObjectState, read_object_of};
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::formulas::answers::with_answers;
use crate::runner::halt::{OrHalt, or_halt};
use crate::runner::layers;
use crate::runner::lease::Result;
use crate::runner::permit::permits::Sending;
use crate::runner::records::effect::{self, ChangeEvidence, Intent, StepOutcome};
use crate::runner::records::failure::Failure;
use crate::runner::records::footprints::object_name;
use crate::runner::records::history::recorded_result;
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use crate::runner::release::command::change_release;
use crate::runner::release::step::HelmStep;
use crate::runner::release::turn::turn_to_change;
use crate::runner::start::recheck;
use actions::listed::MIN_LISTED;
use cluster::objects::{can_adopt, would_adopt};
use cluster::{Cluster, readiness};
use model::{Phase, Plan, Step, StepState};
use serde_json::Value;
use std::borrow::Cow;
use std::ops::ControlFlow::Continue;

/// The result of the checks before a step.
enum Checked {
    /// The step may begin. Contains its object, if that exists.
    Ready(Option<Value>),
    Over(StepResult),
}

/// Executes a step that has no record yet.
pub(crate) async fn execute(attempt: &mut Attempt<'_>, index: u32) -> Result<OrHalt<StepResult>> {
    match with_answers(attempt.history(), &attempt.plan().steps[index as usize]) {
        Ok(step) => execute_step(attempt, index, &step).await,
        Err(why) => attempt.journal.give_up(index, Failure::Reported(why)).await.map(Continue),
    }
}

/// Continues a step whose intent is stored.
pub(crate) async fn resume(attempt: &mut Attempt<'_>, index: u32) -> Result<OrHalt<StepResult>> {
    let step = &*begun_step(&attempt.journal, index);
    match step.object() {
        Some(_) => Box::pin(resume_step(attempt, Phase::Act, index, step)).await.map(Continue),
        None => execute_without_object(attempt, index, step).await,
    }
}

fn begun_step<'a>(journal: &Journal<'a>, index: u32) -> Cow<'a, Step> {
    let step = &journal.claim.plan.steps[index as usize];
    with_answers(journal.history(), step).unwrap_or(Cow::Borrowed(step))
}

/// Executes or continues a step that changes no single object. Its intent must be stored.
async fn execute_without_object(
    attempt: &mut Attempt<'_>,
    index: u32,
    step: &Step,
) -> Result<OrHalt<StepResult>> {
    if let Some(helm) = HelmStep::of(attempt.request(), Phase::Act, index, step) {
        return Box::pin(change_release(attempt, helm)).await;
    }
    match step {
        Step::OnHost { at_once, .. } => Box::pin(run_on_hosts(attempt, index, *at_once)).await,
        _ if step.is_outside() => {
            Box::pin(execute_external_step(attempt, Phase::Act, index, step)).await.map(Continue)
        }
        _ => Box::pin(wait::resume(attempt, index, step)).await,
    }
}

/// Executes a step for the first time, or again because a person chose a retry.
/// Retries while others change the object at the same time.
/// Before the first change of the run, each attempt also checks the plan.
async fn execute_step(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<OrHalt<StepResult>> {
    // Wait before the check of the plan, because the cluster can change meanwhile (G3).
    let _turn = match step {
        Step::Helm { .. } => or_halt!(turn_to_change(attempt).await?),
        _ => None,
    };
    wait_for_late_creation(&attempt.access, attempt.history(), step).await?;
    let mut retry = Retry::new(&attempt.access);
    let is_first_change =
        !attempt.history().may_have_changed(Some(index)) && (index == 0 || step.is_change());
    let result = loop {
        let seen = if is_first_change {
            or_halt!(Box::pin(recheck::before_step(attempt, index, step)).await?)
        } else if step.is_marker() {
            // A marker belongs to the step before it, even if somebody has stopped the run.
            None
        } else {
            match Box::pin(before_later_step(attempt, index, step)).await? {
                Checked::Ready(seen) => seen,
                Checked::Over(result) => break result,
            }
        };
        let Some(object) = step.object() else {
            attempt.journal.store_external_intent(Phase::Act, index).await?;
            if step.is_change()
                && let Err(veto) =
                    attempt.permits.check(attempt.history(), Phase::Act, Sending::Change).await?
            {
                break attempt.journal.end_unsent(index, Failure::Vetoed(veto)).await?;
            }
            return execute_without_object(attempt, index, step).await;
        };
        let mut machines = None;
        if pool::is_resized_by(attempt.plan(), step) {
            match Box::pin(pool::machine_names(&attempt.access.cluster, object)).await {
                Ok(names) => machines = Some(names),
                Err(error) if attempt.access.may_retry(&error, retry.began) && !retry.is_over() => {
                    retry.wait(&attempt.access, Setback::Outage).await?;
                    continue;
                }
                Err(error) => break attempt.journal.give_up(index, Failure::reported(error)).await?,
            }
        }
        if let Some(seen) = &seen {
            Box::pin(layers::add(attempt.lease, attempt.claim, index, step, seen)).await?;
        }
        let why = match start_step(attempt, Phase::Act, index, step, seen.as_ref(), machines).await? {
            StepResult::Conflict(why) => why,
            result => break result,
        };
        if !retry.again(&attempt.access, Setback::Pending).await? {
            break match is_first_change {
                true => attempt.journal.end_unsent(index, why).await?,
                false => attempt.journal.give_up(index, why).await?,
            };
        }
    };
    Ok(Continue(result))
}

/// Reads and checks the object of a step after the run's first change. Stores the result of a
/// step that cannot begin.
async fn before_later_step(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<Checked> {
    if let Some(by) = attempt.lease.cancelled() {
        return Ok(Checked::Over(StepResult::Cancelled(by)));
    }
    let seen = match read_before(&attempt.access, attempt.plan(), step).await? {
        ObjectState::Object(seen) => Some(seen),
        ObjectState::Missing => None,
        ObjectState::Unreadable(why) => {
            return attempt.journal.give_up(index, Failure::Reported(why)).await.map(Checked::Over);
        }
    };
    if let Some(by) = attempt.lease.cancelled() {
        return Ok(Checked::Over(StepResult::Cancelled(by)));
    }
    if let Some(why) = attempt.permits.step_veto(attempt.history(), step).map(Failure::Vetoed) {
        attempt.journal.end_untried(index, StepState::Failed, &why.to_string()).await?;
        return Ok(Checked::Over(StepResult::NotSent(why)));
    }
    if step.object().is_some_and(|object| attempt.footprints().is_deleted_reader(object, seen.as_ref())) {
        attempt.journal.end_untried(index, StepState::Skipped, "somebody has deleted the workload").await?;
        return Ok(Checked::Over(StepResult::Done));
    }
    let mut obstacle = why_unusable(step, seen.as_ref())
        .or_else(|| attempt.footprints().why_step_overwrites(step, seen.as_ref()?));
    if obstacle.is_none() {
        obstacle = Box::pin(unplanned_adoption(&attempt.access.cluster, attempt.plan(), step)).await;
    }
    match obstacle {
        Some(why) => attempt.journal.give_up(index, why).await.map(Checked::Over),
        None => Ok(Checked::Ready(seen)),
    }
}

/// Reads the object of a step. A large file saves this call where the write itself fails after any
/// change by others (G7): for a new object, and for a listed one without a spec. The step would
/// take a conflict that leaves a spec as it was for a change of the status, and send again.
async fn read_before(access: &ClusterAccess<'_>, plan: &Plan, step: &Step) -> Result<ObjectState> {
    if plan.flow.applies_file && plan.steps.len() >= MIN_LISTED {
        let listed = step.object().and_then(|object| access.with_known(object, |known| known.seen.take()));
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
    read_object_of(access, step).await
}

/// Retries a failed step.
/// If its result was unknown, first checks whether the change has happened.
pub(crate) async fn retry(attempt: &mut Attempt<'_>, index: u32) -> Result<OrHalt<StepResult>> {
    let step = &*begun_step(&attempt.journal, index);
    if let Some(record) = attempt.journal.record(Phase::Act, index).cloned()
        && record.state == StepState::Unknown
        && let Ok(intent) = serde_json::from_value::<Intent>(record.intent)
        && step.object().is_some()
    {
        let seen = match read_object_of(&attempt.access, step).await? {
            ObjectState::Object(seen) => Some(seen),
            ObjectState::Missing => None,
            ObjectState::Unreadable(why) => {
                attempt.journal.store_intent(Phase::Act, index, &intent).await?;
                attempt
                    .journal
                    .finish(Phase::Act, index, StepState::Unknown, &StepOutcome::because(&why))
                    .await?;
                return Ok(Continue(StepResult::Unknown(Failure::Reported(why))));
            }
        };
        let now = attempt.lease.now();
        if effect::classify(step, &intent, seen.as_ref(), record.intended_at, now) == ChangeEvidence::Ours {
            attempt.journal.store_intent(Phase::Act, index, &intent).await?;
            return resume_step(attempt, Phase::Act, index, step).await.map(Continue);
        }
    }
    // The object shows whether a patch or a deletion worked. Other changes may leave no trace.
    let is_visible = matches!(step, Step::Patch { .. } | Step::Subresource { .. } | Step::Delete { .. });
    let was_unknown =
        attempt.journal.record(Phase::Act, index).is_some_and(|record| record.state == StepState::Unknown);
    attempt.journal.retried_unknown = (was_unknown && step.is_change() && !is_visible).then_some(index);
    Ok(Continue(match or_halt!(Box::pin(execute_step(attempt, index, step)).await?) {
        StepResult::Failed(_) | StepResult::NotSent(_) if attempt.journal.retried_unknown.is_some() => {
            recorded_result(attempt.journal.record(Phase::Act, index))
        }
        result => result,
    }))
}

/// Returns why a change of this object cannot succeed, or `None` if it can.
fn why_unusable(step: &Step, seen: Option<&Value>) -> Option<Failure> {
    let object = step.object().filter(|_| !matches!(step, Step::Create { .. } | Step::Delete { .. }))?;

    match seen {
        None => Some(Failure::Gone { object: object_name(step) }),
        Some(seen) if object.uid.is_some() && object.uid.as_deref() != readiness::uid(seen) => {
            Some(Failure::Replaced { object: object_name(step) })
        }
        Some(_) => None,
    }
}

/// Returns why a step must not create its workload: pods have appeared that it would take over,
/// and its undo would stop them. Ignores errors, because the undo checks again.
async fn unplanned_adoption(cluster: &Cluster, plan: &Plan, step: &Step) -> Option<Failure> {
    let Step::Create { object, body } = step else { return None };
    let has_undo = plan.undo.iter().any(|undo| undo.object() == Some(object));
    let adopts = has_undo && can_adopt(&object.kind) && would_adopt(cluster, object, body).await.ok()?;
    adopts.then(|| Failure::WouldAdopt { object: object_name(step) })
}
