//! Executes one step: stores the intent, sends the change, reads it back, and stores the outcome.
//! The module `effect` decides whether the object that was read contains the change.

use super::restart;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::formulas::answers::writes_plain_data;
use crate::runner::formulas::fill::{self, FillError};
use crate::runner::formulas::requirement;
use crate::runner::lease::Result;
use crate::runner::permit::permits::Sending;
use crate::runner::records::effect::{self, ChangeEvidence, Intent, StepOutcome};
use crate::runner::records::failure::{Failure, Sent};
use crate::runner::records::footprints::{Footprints, object_name};
use crate::runner::records::result::StepResult;
use crate::runner::start::compare::IMPACT_LASTS;
use cluster::footprint::{Comparison, changed_by, fit_undo, patched, with_missing_maps};
use cluster::objects::spec::has_same_spec;
use cluster::objects::{lacks_annotations, resource_version, step_key, template};
use cluster::views::{Pod, Replicas};
use cluster::{ClusterError, KnownObject, Permit};
use jiff::Timestamp;
use model::{ObjectRef, PatchKind, Phase, Plan, Step, WORKLOADS, has_placeholder};
use serde::Deserialize;
use serde_json::Value;
use std::borrow::Cow;
use tokio::time::Instant;

/// The state of a step between its calls of the cluster.
struct StepContext<'a> {
    phase: Phase,
    index: u32,
    step: &'a Step,
    object: &'a ObjectRef,
    intent: Intent,
    intended_at: Timestamp,
    /// When an attempt last sent the change and got no answer. That attempt may have made the
    /// change, or may still make it.
    unanswered_at: Option<Timestamp>,
    /// True if Petrel has sent the change again after such an attempt.
    is_repeated: bool,
    /// The resource version that the change requires.
    required_version: Option<String>,
    /// The object that has the required version.
    current: Option<Value>,
    call: StepCall,
    /// Values from which a runbook can have copied secrets into the change.
    secret_sources: Vec<Value>,
}

/// The call of the cluster that a step makes next. After the end of the step, its last call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StepCall {
    ReadBack,
    SendChange,
}

/// What a step does after one call of the cluster.
enum AfterCall {
    End(EndedStep),
    /// Make the next call at once.
    Continue,
    /// The change must not be sent again for this reason, but an earlier attempt can still arrive.
    Wait(Failure),
    Retry(ClusterError),
}

struct EndedStep {
    result: StepResult,
    /// The step's object, if the last call returned it.
    seen: Option<Value>,
}

/// Executes a step for the first time. `seen` is the object, which was just read. See
/// [`Intent::machines`].
pub(crate) async fn start_step(
    attempt: &mut Attempt<'_>,
    phase: Phase,
    index: u32,
    step: &Step,
    seen: Option<&Value>,
    machines: Option<Vec<String>>,
) -> Result<StepResult> {
    let Some(object) = step.object() else { return Ok(StepResult::Failed(Failure::NoObject)) };
    let mut intent = Intent { machines, ..Intent::new(step_key(attempt.request(), phase, index), seen) };
    intent.footprint = (attempt.footprints().before(step, seen)).map(|footprint| {
        footprint.with_intent(attempt.runner.ledger.keys(), &fitted(phase, step, seen), seen)
    });
    attempt.lease.ensure_active()?;
    let intended_at = attempt.journal.store_intent(phase, index, &intent).await?;
    let context = StepContext {
        phase,
        index,
        step,
        object,
        required_version: intent.resource_version.clone(),
        current: seen.cloned(),
        intent,
        intended_at,
        unanswered_at: None,
        is_repeated: false,
        call: StepCall::SendChange,
        secret_sources: Vec::new(),
    };
    Box::pin(drive_step(attempt, context)).await
}

/// Continues a step that an earlier worker began.
/// Reads the object first, and sends the change only if it has not happened.
pub(crate) async fn resume_step(
    attempt: &mut Attempt<'_>,
    phase: Phase,
    index: u32,
    step: &Step,
) -> Result<StepResult> {
    let Some(object) = step.object() else { return Ok(StepResult::Failed(Failure::NoObject)) };
    let record = attempt.journal.record(phase, index);
    let intent = record.and_then(|record| Intent::deserialize(&record.intent).ok());
    let (Some(record), Some(intent)) = (record, intent) else {
        return Ok(StepResult::Unknown(Failure::UnreadableIntent));
    };
    tracing::info!(step = index, "an earlier worker began this step; checking whether it took effect");
    let context = StepContext {
        phase,
        index,
        step,
        object,
        required_version: None,
        current: None,
        intent,
        intended_at: record.intended_at,
        unanswered_at: Some(record.intended_at),
        is_repeated: false,
        call: StepCall::ReadBack,
        secret_sources: Vec::new(),
    };
    Box::pin(drive_step(attempt, context)).await
}

/// Brings a step with a stored intent to its end, and stores the result.
#[tracing::instrument(
    level = "debug", name = "step", skip_all,
    fields(petrel.phase = context.phase.as_str(), petrel.step = context.index + 1)
)]
async fn drive_step(attempt: &mut Attempt<'_>, mut context: StepContext<'_>) -> Result<StepResult> {
    let EndedStep { result, seen } = call_until_step_ends(attempt, &mut context).await?;
    let outcome = step_outcome(attempt.footprints(), attempt.lease.now(), &context, seen.as_ref());
    let is_last = context.phase == Phase::Act && context.index as usize + 1 == attempt.plan().steps.len();
    match result {
        StepResult::Done if is_last => attempt.journal.finish_last(context.index, outcome).await?,
        _ => attempt.journal.store_result(context.phase, context.index, &result, outcome).await?,
    }
    Ok(result)
}

/// Sends the change and reads it back until the result is known or the time is over.
async fn call_until_step_ends(attempt: &Attempt<'_>, context: &mut StepContext<'_>) -> Result<EndedStep> {
    let mut retry = Retry::new(&attempt.access);
    let began = retry.began;
    loop {
        let step = match fill_placeholders(&attempt.access, attempt.plan(), context).await {
            Ok(step) => step,
            Err(FillError::Transient(_)) if !retry.is_over() => {
                retry.wait(&attempt.access, Setback::Outage).await?;
                continue;
            }
            Err(FillError::Transient(why) | FillError::Permanent(why)) => {
                return Ok(context.give_up(Failure::Reported(why)));
            }
        };
        let error = match call_once(attempt, context, &step, began).await? {
            AfterCall::End(ended) => return Ok(ended),
            AfterCall::Continue => continue,
            AfterCall::Wait(why) if retry.is_over() => {
                return Ok(context.give_up(Failure::NotRepeated(Sent::Change, Box::new(why))));
            }
            AfterCall::Wait(_) => {
                retry.wait(&attempt.access, Setback::Pending).await?;
                continue;
            }
            AfterCall::Retry(error) => error,
        };
        if retry.is_over() {
            let why = Failure::KeptFailing { error: error.to_string(), seconds: retry.elapsed().as_secs() };
            return Ok(context.give_up(why));
        }
        // Let the caller plan again if the cluster keeps refusing the first change (G3).
        let is_first_change =
            context.phase == Phase::Act && !attempt.history().may_have_changed(Some(context.index));
        let has_changed_nothing = is_first_change && !context.may_have_happened();
        if has_changed_nothing && retry.elapsed() >= IMPACT_LASTS.unsigned_abs() {
            tracing::warn!(%error, "the cluster keeps refusing the first change; trying again");
            attempt.lease.show_progress(&format!("Nothing has changed yet. Trying again: {error}")).await?;
            return Ok(EndedStep { result: StepResult::Conflict(Failure::reported(error)), seen: None });
        }
        tracing::debug!(%error, step = context.index, "the step is not complete yet; retrying");
        let setback = match error {
            ClusterError::Conflict { .. } => Setback::Outdated,
            _ if has_changed_nothing => Setback::Pending,
            _ => Setback::Error(&error),
        };
        retry.wait(&attempt.access, setback).await?;
    }
}

async fn call_once(
    attempt: &Attempt<'_>,
    context: &mut StepContext<'_>,
    step: &Step,
    began: Instant,
) -> Result<AfterCall> {
    if context.call == StepCall::ReadBack {
        return read_back(attempt, context, step, began).await;
    }
    let unmet = Box::pin(requirement::unmet_requirement(
        &attempt.access,
        attempt.plan(),
        context.phase,
        context.index,
    ))
    .await;
    let permit = attempt.permits.check(attempt.history(), context.phase, Sending::Change).await?;
    let permit = permit.map_err(|veto| StepResult::NotSent(Failure::Vetoed(veto)));
    attempt.lease.ensure_active()?;
    Ok(match permit.and_then(|permit| unmet.map_or(Ok(permit), |why| Err(StepResult::Failed(why)))) {
        Ok(permit) => send_change(attempt, &permit, context, step, began).await,
        Err(_) if context.may_have_happened() => {
            context.call = StepCall::ReadBack;
            AfterCall::Continue
        }
        Err(result) => AfterCall::End(EndedStep { result, seen: None }),
    })
}

/// Reads the step's object once, to find out whether the change has happened.
async fn read_back(
    attempt: &Attempt<'_>,
    context: &mut StepContext<'_>,
    step: &Step,
    began: Instant,
) -> Result<AfterCall> {
    let can_arrive_for = attempt.access.can_arrive_for();
    let has_settled = context.unanswered_at.is_none_or(|at| attempt.lease.now() >= at + can_arrive_for);
    let seen = match attempt.access.cluster.get(context.object).await {
        Ok(seen) => Some(seen),
        Err(ClusterError::NotFound { .. }) => None,
        Err(error) if attempt.access.may_retry(&error, began) => return Ok(AfterCall::Retry(error)),
        Err(error) => return Ok(AfterCall::End(context.end_after_refusal(&error))),
    };
    let evidence =
        effect::classify(step, &context.intent, seen.as_ref(), context.intended_at, attempt.lease.now());
    // A deletion and a change of a subresource leave no step key.
    let has_no_key = matches!(step, Step::Delete { .. } | Step::Subresource { .. });
    let result = match evidence {
        ChangeEvidence::Ours if has_no_key && context.phase == Phase::Act => {
            Box::pin(attempt.permits.result_without_proof(attempt.history(), context.index)).await?
        }
        ChangeEvidence::Ours => StepResult::Done,
        ChangeEvidence::Overtaken => context.overtaken_result(seen.as_ref()),
        ChangeEvidence::NotYet => match why_not_again(attempt, context).await? {
            Some(why) if has_settled => too_late_result(step, why),
            Some(why) => return Ok(AfterCall::Wait(why)),
            None => {
                context.prepare_to_send(seen.as_ref());
                return Ok(AfterCall::Continue);
            }
        },
    };
    Ok(AfterCall::End(EndedStep { result, seen }))
}

/// Returns why a change that has not arrived must not be sent again.
async fn why_not_again(attempt: &Attempt<'_>, context: &StepContext<'_>) -> Result<Option<Failure>> {
    match attempt.permits.check(attempt.history(), context.phase, Sending::Repetition).await?.err() {
        // Without an unanswered attempt, the check before the next attempt ends the step.
        None if context.may_have_happened() => Ok(Box::pin(requirement::unmet_requirement(
            &attempt.access,
            attempt.plan(),
            context.phase,
            context.index,
        ))
        .await),
        veto => Ok(veto.map(Failure::Vetoed)),
    }
}

/// Sends the change once. Only the steps of the plan use the requester's permissions.
async fn send_change(
    attempt: &Attempt<'_>,
    permit: &Permit,
    context: &mut StepContext<'_>,
    step: &Step,
    began: Instant,
) -> AfterCall {
    context.is_repeated |= context.may_have_happened();
    let (phase, before) = (context.phase, context.current.as_ref());
    // A retry is based on a newer version of the object than the undo's own comparison.
    if let (Phase::Undo, Some(live)) = (phase, before)
        && let Some(Comparison::Foreign(fields)) = attempt.footprints().compare_for_undo(step, live)
    {
        return AfterCall::End(EndedStep {
            result: StepResult::Conflict(Failure::ForeignFields(fields)),
            seen: None,
        });
    }
    let (to_send, version) = (fitted(phase, step, before), context.required_version.as_deref());
    if matches!(step, Step::Exec { .. }) {
        attempt.lease.release_place();
    }
    let cluster =
        if phase == Phase::Act { attempt.access.as_requester() } else { Ok(attempt.access.cluster.clone()) };
    // A pod that is not ready serves nobody, and its budget may forbid its eviction for ever.
    let evicts =
        phase == Phase::Act && step.respects_budgets() && before.is_some_and(|pod| Pod::from(pod).is_ready());
    let sent = async {
        if evicts {
            return cluster?.evict(permit, context.object).await.map(|()| None);
        }
        let expected = context.intent.precondition(step, version);
        cluster?.send(permit, attempt.permits.data_consent(phase), &to_send, expected).await
    }
    .await;
    let keeps_template = match (&sent, before, step) {
        (Ok(Some(stored)), Some(before), Step::Patch { .. }) => {
            template(&patched(&to_send, before)) == template(stored)
        }
        _ => false,
    };
    attempt.access.with_known(context.object, |known| {
        *known = KnownObject { keeps_template, ..KnownObject::default() }
    });
    match sent.map_err(|error| error.without_secrets_of(&context.secret_sources)) {
        Ok(Some(stored)) if before.is_some_and(|before| is_overruled(phase, &to_send, before, &stored)) => {
            let result = StepResult::Failed(if phase == Phase::Undo {
                Failure::UndoOverruled
            } else {
                Failure::ChangeOverruled
            });
            AfterCall::End(EndedStep { result, seen: None })
        }
        Ok(seen) => AfterCall::End(EndedStep { result: StepResult::Done, seen }),
        // The change may have arrived, although its answer did not.
        Err(error @ ClusterError::Unreachable { .. }) => {
            attempt.access.outages.record_transient_error();
            context.unanswered_at = Some(attempt.lease.now());
            context.call = StepCall::ReadBack;
            AfterCall::Retry(error)
        }
        Err(error) if matches!(step, Step::Create { .. }) && error.is_missing_namespace() => {
            AfterCall::End(context.end_after_refusal(&error))
        }
        // The object was changed, created or deleted, perhaps by an earlier attempt. A pod can also
        // stop being ready while its budget blocks the eviction.
        Err(
            error @ (ClusterError::Conflict { .. }
            | ClusterError::NotFound { .. }
            | ClusterError::Budget { .. }),
        ) => {
            context.call = StepCall::ReadBack;
            AfterCall::Retry(error)
        }
        Err(error) if attempt.access.may_retry(&error, began) => AfterCall::Retry(error),
        Err(error) => AfterCall::End(context.end_after_refusal(&error)),
    }
}

/// Replaces the placeholders in a step's body with live values, if the call needs them.
/// The live values are read after the step's object.
/// If the object changes in between, the change conflicts, and the values are read again.
async fn fill_placeholders<'s>(
    access: &ClusterAccess<'_>,
    plan: &Plan,
    context: &mut StepContext<'s>,
) -> Result<Cow<'s, Step>, FillError> {
    let (step, call) = (context.step, context.call);
    if context.phase == Phase::Act
        && let Some(timed) = restart::timed(plan, step, context.intended_at)
    {
        return Ok(Cow::Owned(timed));
    }
    let body = match step {
        Step::Subresource { body, .. } => body,
        // Reading these changes back needs only the step's key.
        Step::Patch { body, .. } | Step::Create { body, .. } if call == StepCall::SendChange => body,
        _ => return Ok(Cow::Borrowed(step)),
    };
    if writes_plain_data(plan) || !has_placeholder(body) {
        return Ok(Cow::Borrowed(step));
    }
    let filled = fill::fill_body(access, body).await?;
    context.secret_sources = filled.sources;
    let mut step = step.clone();
    if let Step::Patch { body, .. } | Step::Create { body, .. } | Step::Subresource { body, .. } = &mut step {
        *body = filled.body;
    }
    Ok(Cow::Owned(step))
}

/// Returns the outcome to store if the step has succeeded.
fn step_outcome(
    footprints: Footprints<'_>,
    now: Timestamp,
    context: &StepContext<'_>,
    seen: Option<&Value>,
) -> StepOutcome {
    let (keys, before) = (footprints.keys, context.current.as_ref());
    let mut outcome = StepOutcome::done(&context.intent, seen, now);
    if context.is_repeated && matches!(context.step, Step::Create { .. }) {
        outcome.unanswered_at = context.unanswered_at;
    }
    outcome.footprint = seen.and_then(|seen| match context.call {
        StepCall::ReadBack => {
            Some(context.intent.footprint.clone()?.settled(keys, seen, context.intended_at))
        }
        StepCall::SendChange => {
            let sent = fitted(context.phase, context.step, before);
            Some(footprints.before(&sent, before)?.with_write(keys, &sent, before, seen))
        }
    });
    outcome
}

impl StepContext<'_> {
    fn may_have_happened(&self) -> bool {
        self.unanswered_at.is_some()
    }

    /// Bases the next change on the object that was just read.
    fn prepare_to_send(&mut self, seen: Option<&Value>) {
        if let Some(seen) = seen {
            self.required_version = resource_version(seen).map(String::from);
            self.intent.lacks_annotations = lacks_annotations(seen);
            self.current = Some(seen.clone());
        }
        self.call = StepCall::SendChange;
    }

    /// Ends a step that cannot be completed, or not in time.
    fn give_up(&self, why: Failure) -> EndedStep {
        let result =
            if self.may_have_happened() { StepResult::Unknown(why) } else { StepResult::Failed(why) };
        EndedStep { result, seen: None }
    }

    fn end_after_refusal(&self, error: &ClusterError) -> EndedStep {
        self.give_up(if self.may_have_happened() {
            Failure::RefusedAfterSilence(error.to_string())
        } else {
            Failure::reported(error)
        })
    }

    /// Returns the result of a step whose object somebody else has changed, created or deleted.
    fn overtaken_result(&self, seen: Option<&Value>) -> StepResult {
        let object = object_name(self.step);
        let why = match (self.step, seen) {
            // Another object has this name, so no attempt of this step can have created it.
            (Step::Create { .. }, Some(_)) => {
                return StepResult::Failed(Failure::AlreadyExists { object });
            }
            (Step::Create { .. }, None) => Failure::MayHaveExisted { object },
            (_, Some(_)) => Failure::Changed { object },
            (_, None) => Failure::Gone { object },
        };
        if self.may_have_happened() { StepResult::Unknown(why) } else { StepResult::Conflict(why) }
    }
}

/// Fits a JSON patch to the object that it meets.
fn fitted(phase: Phase, step: &Step, live: Option<&Value>) -> Step {
    match (step, live) {
        (_, Some(live)) if phase == Phase::Undo => fit_undo(step, live),
        (Step::Patch { object, kind: PatchKind::Json, body }, Some(live)) => {
            Step::Patch { object: object.clone(), kind: PatchKind::Json, body: with_missing_maps(body, live) }
        }
        _ => step.clone(),
    }
}

/// Returns true if a webhook has kept the spec as it was `before` a patch, or has changed the
/// replicas that an undo restores.
fn is_overruled(phase: Phase, step: &Step, before: &Value, stored: &Value) -> bool {
    let Step::Patch { object, kind, .. } = step else { return false };
    let wanted = patched(step, before);
    let mut in_spec = changed_by(step, before).into_iter().filter(|path| path.is_in("/spec"));
    let is_unchanged = has_same_spec(before, stored);
    if phase == Phase::Undo {
        let has_other_replicas =
            WORKLOADS.contains(&object.kind) && Replicas::of(&wanted) != Replicas::of(stored);
        return in_spec.any(|path| is_unchanged || has_other_replicas && path.is_in(Replicas::POINTER));
    }
    // Defaults can turn a manifest, a list or a removed field back into the old value.
    let is_plain = |value: Value| value.is_string() || value.is_number() || value.is_boolean();
    is_unchanged
        && *kind != PatchKind::Apply
        && in_spec.any(|path| path.value_in(&wanted).is_some_and(is_plain))
}

/// Returns the result of a step that may no longer run, and whose object lacks the change.
fn too_late_result(step: &Step, why: Failure) -> StepResult {
    match step {
        // A pod does not show whether a command has run in it.
        Step::Exec { .. } => StepResult::Unknown(Failure::NotRepeated(Sent::Command, Box::new(why))),
        _ => StepResult::NotSent(why),
    }
}
