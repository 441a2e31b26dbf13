//! Executes steps outside of the cluster, such as calls of services. Petrel cannot read back their
//! effect. If a change gets no answer, its result is unknown.

use super::local;
use super::setting::{is_visible, recheck_setting};
use super::suspend::suspend;
use crate::runner::access::late::wait_for_late_write;
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::formulas::answers::kept;
use crate::runner::formulas::fill::{self, FillError, FilledBody};
use crate::runner::lease::Result;
use crate::runner::permit::permits::Sending;
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::failure::{Failure, Sent};
use crate::runner::records::result::StepResult;
use cluster::{Cluster, Permit};
use connect::outside::CallError;
use http::Method;
use model::{LiveValues, Phase, Step};
use serde_json::{Value, json};
use text::mask::Secrets;

/// Executes a step for an outside system, such as a service, and stores the outcome.
/// The caller must store the intent first.
pub(crate) async fn execute_external_step(
    attempt: &mut Attempt<'_>,
    phase: Phase,
    index: u32,
    step: &Step,
) -> Result<StepResult> {
    let (result, answer) = match step {
        Step::Suspend { owner, cluster } => {
            (Box::pin(suspend(attempt, phase, index, owner, cluster.as_deref())).await?, None)
        }
        Step::Notify { room, text } => (
            Box::pin(local::notify(attempt.runner, &attempt.access, attempt.claim, phase, index, room, text))
                .await?,
            None,
        ),
        Step::Script { command, answer } => {
            let (result, output) =
                Box::pin(local::run_script(attempt.runner, attempt.request(), command)).await;
            (result, output.filter(|_| answer.is_some()))
        }
        step => Box::pin(call(attempt, phase, index, step)).await?,
    };
    let at = matches!(step, Step::Suspend { .. }).then(|| attempt.lease.now());
    let is_visible = result == StepResult::Done
        && Box::pin(is_visible(&attempt.access, attempt.history(), phase, index)).await;
    let done = StepOutcome { answer, at, is_visible, ..StepOutcome::default() };
    attempt.journal.store_result(phase, index, &result, done).await?;
    Ok(result)
}

/// Calls a service. Returns its answer if later steps need it.
async fn call(
    attempt: &Attempt<'_>,
    phase: Phase,
    index: u32,
    step: &Step,
) -> Result<(StepResult, Option<Value>)> {
    let Step::Http { method, address, body, answer } = step else {
        return Ok((StepResult::Failed(Failure::UnknownKindOfStep), None));
    };
    let can_repeat = matches!(method.as_str(), "GET" | "PUT");
    let mut unanswered_at =
        (method != "GET" && attempt.journal.is_left_over(phase, index)).then(|| attempt.lease.now());
    if unanswered_at.is_some() && !can_repeat {
        return Ok((StepResult::Unknown(Failure::Interrupted), None));
    }
    let (Ok(method), Ok(Value::String(address))) =
        (method.parse::<Method>(), address.value(&LiveValues::new()))
    else {
        return Ok((
            StepResult::Failed(Failure::InvalidCall { method: method.clone(), address: address.to_string() }),
            None,
        ));
    };
    let mut retry = Retry::new(&attempt.access);
    attempt.lease.release_place();
    let mut is_retry = unanswered_at.is_some();
    loop {
        if phase == Phase::Undo
            && is_retry
            && let Some(result) =
                Box::pin(recheck_setting(&attempt.access, attempt.history(), index, step)).await?
        {
            if let Some(at) = unanswered_at {
                wait_for_late_write(&attempt.access, at).await?;
            }
            return Ok((result, None));
        }
        is_retry = true;
        let body = fill::fill_body(&attempt.access, body).await;
        let sending = if step.is_change() { Sending::Repetition } else { Sending::Query };
        let permit = match attempt.permits.check(attempt.history(), phase, sending).await? {
            Ok(permit) => permit,
            Err(veto) if unanswered_at.is_some() => {
                let why = Failure::NotRepeated(Sent::Call, Box::new(Failure::Vetoed(veto)));
                return Ok((StepResult::Unknown(why), None));
            }
            Err(veto) => return Ok((StepResult::NotSent(Failure::Vetoed(veto)), None)),
        };
        let called = match body {
            Ok(body) => call_once(&permit, &attempt.access.cluster, method.clone(), &address, body).await,
            Err(FillError::Transient(why)) => Err(CallError::NotSent(why)),
            Err(FillError::Permanent(why)) => Err(CallError::Failed(why)),
        };
        let (why, is_over) = match called {
            Ok(kept) => {
                if let Some(at) = unanswered_at {
                    wait_for_late_write(&attempt.access, at).await?;
                }
                return Ok((StepResult::Done, kept.filter(|_| answer.is_some())));
            }
            Err(CallError::NotSent(why)) => (why, false),
            Err(CallError::Failed(why)) => (why, true),
            Err(CallError::Lost(why)) => {
                unanswered_at = (method != Method::GET).then(|| attempt.lease.now());
                (why, !can_repeat)
            }
        };
        if is_over || retry.is_over() {
            let why = Failure::Reported(why);
            let result =
                if unanswered_at.is_some() { StepResult::Unknown(why) } else { StepResult::Failed(why) };
            return Ok((result, None));
        }
        if phase == Phase::Act
            && !step.is_change()
            && let Some(by) = attempt.lease.cancelled()
        {
            return Ok((StepResult::Cancelled(by), None));
        }
        tracing::info!(step = index, why, "the call to a service failed; retrying");
        // Hand over only GET and PUT. The next worker must not repeat other methods.
        let setback = match (phase, can_repeat) {
            (Phase::Undo, true) => Setback::Error(&why),
            (Phase::Undo, false) => Setback::Blocked(&why),
            (_, true) => Setback::Outage,
            (_, false) => Setback::Pending,
        };
        retry.wait(&attempt.access, setback).await?;
    }
}

/// Sends one call. Returns its answer without secrets, unless that is too large.
async fn call_once(
    permit: &Permit,
    cluster: &Cluster,
    method: Method,
    address: &str,
    FilledBody { body, sources }: FilledBody,
) -> Result<Option<Value>, CallError> {
    // Pass `null` first, because a requester can choose the sources and the body.
    let secrets = Secrets::of([&Value::Null].into_iter().chain(&sources).chain([&body]));
    let given = cluster.call_service(permit, method, address, &body, &secrets).await?;
    Ok(kept(json!({"headers": given.headers, "body": given.body}), &secrets))
}
