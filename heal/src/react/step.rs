//! Runs the current step of a rule.
//! The step can submit a request and wait for it, notify people, pause, or verify the healing.

mod verify;

use super::audit::{actor, matched_name};
use super::outcome::{NextMove, REQUEST_POLL, RETRY_FOR, StepEvent, pause, record};
use super::request::{StepRequest, build_step_request, rollback_approval_reason};
use super::{candidates, computed, shared, site};
use crate::cause::{self, Recheck};
use crate::healer::Healer;
use crate::incident::Reason;
use actions::catalogue::PlanError;
use engine::gate::{Rejection, SubmitOutcome};
use jiff::{SignedDuration, Timestamp};
use ledger::{DecisionOutcome, RequestOrigin, RequestView, Result, WaitingIncident};
use model::incident::{
    Handling, HealingAttempt, Incident, ProposedStep, RuleExecution, Silence, StepEnd, Storm, Task,
};
use model::{
    Ask, CATCH_UP_TIME, Decision, IncidentId, QuestionKind, Recovery, Request, RequestId, RequestState, Run,
    RunFailure, StepRecord, StepState, Target, kinds, outcome::without_console, pack,
};
use serde_json::{Map, Value};

/// Workers normally claim an approved request within this time. After that, Petrel assumes that the
/// request is waiting, usually for a busy target.
const USUAL_CLAIM_DELAY: SignedDuration = SignedDuration::from_secs(5);
const IN_MAINTENANCE: &str = "a maintenance has begun";
/// Why a fix needs approval if the look for the cause has failed.
const UNKNOWN_CAUSE: &str = "Petrel could not look for the cause, so this fix may only treat a symptom";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The rule has just started, so its request cannot exist yet, and this recovery is the last one.
    New(Recovery),
    Running,
    /// A worse alert needs another fix. The rule waits neither for a first approval nor for `verify`.
    Overtaken,
}

/// Runs the current step.
pub async fn run(
    healer: &Healer,
    (incident, handling): (&Incident, &Handling),
    execution: &RuleExecution,
    standing: Standing,
    now: Timestamp,
) -> Result<NextMove> {
    let (is_new, is_overtaken) = (matches!(standing, Standing::New(_)), standing == Standing::Overtaken);
    let done = |end| StepEvent::Ended { end, note: None, about: None };
    match execution.task {
        Task::Ask { request } => {
            let view = if is_new { None } else { healer.ledger.requests().view(request).await? };
            if let Some(view) = view {
                if is_overtaken && !execution.acted && view.request.state == RequestState::Awaiting {
                    return Box::pin(withdraw(healer, &view.request, "a worse alert needs another fix", now))
                        .await;
                }
                return on_heap(|| follow(healer, incident, execution, view, now)).await;
            }
            let is_stopped = !is_new && is_in_maintenance(healer, incident, now).await?;
            match why_not_submit(incident, execution).or_else(|| is_stopped.then(|| IN_MAINTENANCE.into())) {
                Some(why) => {
                    let abandoned = StepEvent::Abandoned { note: Some(why), about: None };
                    record(healer, incident, execution, abandoned, now).await
                }
                None => {
                    on_heap(|| submit(healer, (incident, handling), execution, request, standing, now)).await
                }
            }
        }
        Task::Tell => record(healer, incident, execution, StepEvent::Notify, now).await,
        Task::Wait { until } if now < until => {
            pause(healer, incident.id, execution, execution.clone(), until, now).await
        }
        Task::Wait { .. } => record(healer, incident, execution, done(StepEnd::Done), now).await,
        Task::Verify { .. } | Task::AwaitEnd { .. } => {
            on_heap(|| verify::run(healer, incident, execution, is_overtaken, now)).await
        }
    }
}

/// Boxes a future. With `Box::pin` alone, a debug build keeps a copy in the frame of the caller.
fn on_heap<F: Future>(start: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(start())
}

/// Whether Petrel may have missed the end of the rule's alert in a recent outage. A later report
/// proves nothing, because senders first retry their old messages.
async fn may_have_missed_end(
    healer: &Healer,
    execution: &RuleExecution,
    standing: Standing,
    now: Timestamp,
) -> Result<bool> {
    let recovery = match standing {
        Standing::New(recovery) => recovery,
        _ => healer.ledger.replicas().recovery().await?,
    };
    let Some(recovered_at) = recovery.within(CATCH_UP_TIME, now) else {
        return Ok(false);
    };
    let alert = healer.ledger.incidents().alert(execution.fingerprint).await?;
    Ok(alert.is_some_and(|alert| alert.since < recovered_at))
}

async fn is_in_maintenance(healer: &Healer, incident: &Incident, now: Timestamp) -> Result<bool> {
    Ok(Silence::is_in_maintenance(&healer.ledger.incidents().silences(now).await?, &incident.group, now))
}

/// Returns why Petrel must not submit a step's request, for example after a crash or a retry.
fn why_not_submit(incident: &Incident, execution: &RuleExecution) -> Option<String> {
    if let Some(by) = execution.interrupted_by(incident) {
        return Some(Reason::TakenOver { by: by.to_string() }.to_string());
    }
    // After a change, the next step follows at once, because it may complete the fix.
    let may_skip = execution.retrying_since.is_some() || !execution.acted;
    let has_resolved = may_skip && incident.active == 0 && !execution.failed;
    has_resolved.then(|| "the alert has resolved".to_string())
}

/// Submits the request of a step. Its id is already stored.
/// After a crash, Petrel submits the same request again, and the gate recognises it.
async fn submit(
    healer: &Healer,
    (incident, handling): (&Incident, &Handling),
    execution: &RuleExecution,
    request: RequestId,
    standing: Standing,
    now: Timestamp,
) -> Result<NextMove> {
    let is_new = matches!(standing, Standing::New(_));
    // A shipped rule that finds nothing to propose has not failed.
    let is_offer = pack::is_shipped(&execution.rule) && !execution.acted && execution.otherwise.is_empty();
    let ended = |end: StepEnd, why: String, about: Option<(String, Target)>| {
        let end = if is_offer { StepEnd::NotDone } else { end };
        record(healer, incident, execution, StepEvent::Ended { end, note: Some(why), about }, now)
    };
    let Some(ProposedStep::Action { action, target, parameters, note }) = execution.current() else {
        return ended(StepEnd::Failed, "the rule has no such step".into(), None).await;
    };
    let prepared =
        on_heap(|| prepare(healer, incident, execution, action, target.as_ref(), parameters)).await;
    let (asked, doubt) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => {
            let about = target.clone().map(|target| (action.clone(), target));
            if error.is_unavailable() {
                return retry(healer, incident, execution, error.to_string(), about, now).await;
            }
            let end = if matches!(error, PlanError::Nothing(_)) { StepEnd::Nothing } else { StepEnd::Failed };
            return ended(end, error.to_string(), about).await;
        }
    };
    let about = Some((asked.action.to_string(), asked.target.clone()));
    let may_look = !is_new && !execution.acted;
    let unknown_cause = match on_heap(|| cause::recheck(healer, incident, handling, may_look, now)).await? {
        Recheck::Looked => None,
        Recheck::Unread => Some(UNKNOWN_CAUSE.to_string()),
        Recheck::Symptom => return ended(StepEnd::NotDone, Reason::Symptom.to_string(), about).await,
        Recheck::Unavailable(why) => return retry(healer, incident, execution, why, about, now).await,
    };
    // Check for a storm and for flapping again, because they may have begun after the rule started.
    let alert = if is_new { None } else { healer.ledger.incidents().alert(execution.fingerprint).await? };
    let flapping = || alert.filter(|alert| alert.flapping).map(|_| Reason::Flapping.to_string());
    let storm = match incident.group.cluster() {
        Some(cluster) if !is_new => healer.ledger.incidents().storm(cluster).await?,
        _ => Storm::Calm,
    };
    let stormy = || (!storm.allows_acting_alone()).then(|| Reason::Storm.to_string());
    let outage =
        may_have_missed_end(healer, execution, standing, now).await?.then(|| Reason::Outage.to_string());
    let name = matched_name(incident, execution);
    let (id, actor) = (incident.id, actor(name));
    let note = asked.basis.as_ref().unwrap_or(note);
    let note = if note.is_empty() { String::new() } else { format!(" ({note})") };
    let (place, rule, later) = (&incident.group, &execution.rule, later_requests(execution));
    let why = format!("incident {}: {name} at {place}, rule \"{rule}\"{note}{later}", id.short());
    let ask = Ask {
        line: asked.line,
        parameters: asked.parameters,
        why: Some(why),
        healing_rule: Some(execution.rule.clone()),
        // The warning about a rollback takes priority, because approvers must see it.
        approval_reason: doubt
            .or_else(|| execution.approval_reason.clone())
            .or_else(stormy)
            .or_else(flapping)
            .or(outage)
            .or(unknown_cause),
        ..Ask::new(format!("incident:{id}:{request}"), actor, asked.action, asked.target)
    };
    let rooms = healer.rooms.of(incident.group.cluster());
    let waiting = WaitingIncident { incident: id, request, rooms, due_at: now + REQUEST_POLL };
    let origin = RequestOrigin::Rule(waiting);
    let outcome = match on_heap(|| healer.gate.submit(ask, &origin, now)).await {
        Err(error) if error.is_transient() => {
            SubmitOutcome::Rejected(Rejection::Unavailable(error.to_string()))
        }
        outcome => outcome?,
    };
    match outcome {
        SubmitOutcome::Request { request, .. } => {
            // A healing counts towards the limits from its start, until its first request needs people.
            let needs_people = !matches!(request.decision, Decision::Allow { .. });
            if execution.approval_reason.is_none()
                && needs_people == (request.id == execution.id)
                && let Some(healing) = incident.healings.iter().rfind(|one| one.request == execution.id)
            {
                let attempt = HealingAttempt {
                    rule: execution.rule.clone(),
                    target: incident.group.clone(),
                    at: healing.asked,
                    healed: false,
                    rolled_back: false,
                    is_exempt: needs_people,
                };
                healer.ledger.incidents().recount_attempt(execution.id, &attempt).await?;
            }
            // When the request changes, the reconciler checks the incident again.
            // After a retry, `follow` must record at once that the request exists.
            let is_pending = matches!(request.state, RequestState::Awaiting | RequestState::Approved);
            if is_pending && execution.retrying_since.is_none() {
                return Ok(NextMove::Wait);
            }
            match healer.ledger.requests().view(request.id).await? {
                Some(view) => on_heap(|| follow(healer, incident, execution, view, now)).await,
                None => Ok(NextMove::Wait),
            }
        }
        SubmitOutcome::Rejected(Rejection::NotFound(why) | Rejection::NoPlan(why)) => {
            ended(StepEnd::Failed, why, about).await
        }
        SubmitOutcome::Rejected(Rejection::Unavailable(why)) => {
            retry(healer, incident, execution, why, about, now).await
        }
        SubmitOutcome::Rejected(Rejection::NoChange(why)) => ended(StepEnd::Nothing, why, about).await,
        SubmitOutcome::Rejected(Rejection::Refused(refusal)) => {
            ended(StepEnd::NotDone, refusal.to_string(), about).await
        }
    }
}

/// Tells approvers that the fix is not complete with this request. Names no target, because readers
/// may not be allowed to see it (G13).
fn later_requests(execution: &RuleExecution) -> String {
    let later = execution.then.iter().skip(execution.step + 1).filter(|_| !execution.failed);
    let actions = Vec::from_iter(later.filter_map(|step| match step {
        ProposedStep::Action { action, target: Some(_), .. } => Some(action.replace('_', " ")),
        _ => None,
    }));
    match actions.as_slice() {
        [] => String::new(),
        [one] => format!(". Next comes {one}, as a separate request that may need its own approval"),
        all => {
            format!(". Next come {}, as separate requests that may need their own approvals", all.join(", "))
        }
    }
}

/// Returns the request of a step. If the step itself needs approval, also returns why.
async fn prepare(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    action: &str,
    target: Option<&Target>,
    parameters: &Map<String, Value>,
) -> Result<(StepRequest, Option<String>), PlanError> {
    let (catalogue, clusters) = (&healer.gate.catalogue, &healer.clusters);
    let asked = match Box::pin(computed::compute(healer, incident.id, action, target, parameters)).await? {
        Some(step) => {
            let asked =
                build_step_request(catalogue, clusters, step.action, Some(&step.target), &step.parameters);
            StepRequest { basis: Some(step.basis), ..asked.await? }
        }
        None => build_step_request(catalogue, clusters, action, target, parameters).await?,
    };
    let reason = rollback_approval_reason(healer, incident, execution, &asked).await?;
    Ok((asked, reason))
}

/// Schedules another attempt after a temporary planning error. Gives up after [`RETRY_FOR`].
async fn retry(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    why: String,
    about: Option<(String, Target)>,
    now: Timestamp,
) -> Result<NextMove> {
    if execution.retrying_since.is_some_and(|since| now.duration_since(since) >= RETRY_FOR) {
        let abandoned = StepEvent::Abandoned { note: Some(why), about };
        return record(healer, incident, execution, abandoned, now).await;
    }
    if execution.retrying_since.is_none() {
        let (id, rule) = (incident.id, &execution.rule);
        tracing::warn!(incident.id = %id, %rule, error = %why, "cannot plan a step of a rule; trying again");
    }
    record(healer, incident, execution, StepEvent::Retry, now).await.map(|_| NextMove::Wait)
}

/// Returns the incident for which a rule submitted this request.
/// Returns `None` for requests from people and schedules.
pub fn incident_of(request: &Request) -> Option<IncidentId> {
    let key = request.ask.key.strip_prefix("incident:").filter(|_| request.ask.actor.is_alert())?;
    key.split_once(':')?.0.parse().ok()
}

/// Records the current state of the step's request.
async fn follow(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    view: RequestView,
    now: Timestamp,
) -> Result<NextMove> {
    let request = &view.request;
    let question = view.run.as_ref().and_then(Run::asks);
    let stuck = question.and_then(|question| match &question.asks {
        QuestionKind::Failure { why } | QuestionKind::Denied { why } => Some(why.clone()),
        _ => None,
    });
    let is_overtaken_offer = request.state == RequestState::Cancelled
        && request.cancel.is_none()
        && pack::is_shipped(&execution.rule);
    let outdated = match request.state == RequestState::Awaiting || is_overtaken_offer {
        true => Box::pin(site::why_outdated(healer, &incident.group, execution, request)).await?,
        false => None,
    };
    let end = match request.state {
        // A cancellation can come too late for the request, but it still stops the rule.
        RequestState::Succeeded if request.cancel.is_some() => StepEnd::NotDone,
        RequestState::Succeeded if request.has_succeeded => StepEnd::Done,
        RequestState::Succeeded | RequestState::Unverified => StepEnd::Failed,
        // Somebody has stopped the request, so it has not failed, even if its undo has a problem.
        RequestState::Failed | RequestState::RolledBack | RequestState::Unknown
            if request.cancel.is_some() && !request.failure.is_some_and(RunFailure::is_unverified) =>
        {
            StepEnd::NotDone
        }
        // A drill always ends with a rollback, so its rollback counts as a success.
        RequestState::RolledBack if request.plan.is_drill() => StepEnd::Done,
        RequestState::Failed | RequestState::RolledBack | RequestState::Unknown => StepEnd::Failed,
        // A temporary change counts as done once it is verified and in effect. The rule does not
        // wait for its end.
        RequestState::Running
            if request.cancel.is_none() && request.plan.temporary_until(&view.steps).is_some() =>
        {
            StepEnd::Done
        }
        // If the run waits for a person's decision about a failure, the step counts as failed. The
        // rule does not wait for the decision.
        RequestState::Running if stuck.is_some() => StepEnd::Failed,
        // The runner has cancelled the request, because another change came first. `verify` shows
        // whether that change has helped.
        RequestState::Cancelled if request.cancel.is_none() && outdated.is_none() => StepEnd::Nothing,
        RequestState::Denied
        | RequestState::Expired
        | RequestState::Cancelled
        | RequestState::Refused
        | RequestState::Planned => StepEnd::NotDone,
        _ if !execution.failed
            && waits_to_start(&view, now)
            && has_resolved(healer, incident, execution, &request.plan.target).await? =>
        {
            return match with_successor(healer, incident, execution).await? {
                Some(next) => pause(healer, incident.id, execution, next, now, now).await,
                None => withdraw(healer, request, "the alert has resolved", now).await,
            };
        }
        _ if waits_to_start(&view, now) && is_in_maintenance(healer, incident, now).await? => {
            return Box::pin(withdraw(healer, request, IN_MAINTENANCE, now)).await;
        }
        RequestState::Awaiting if gives_way(healer, incident, execution).await? => {
            return Box::pin(withdraw(healer, request, "one of your own rules matches a newer alert", now))
                .await;
        }
        RequestState::Awaiting
            if !execution.acted
                && on_heap(|| cause::turns_out_a_symptom(healer, incident.id, now)).await? =>
        {
            return Box::pin(withdraw(healer, request, &Reason::Symptom.to_string(), now)).await;
        }
        RequestState::Awaiting
            if on_heap(|| shared::is_outgrown(healer, incident, execution, &view, now)).await? =>
        {
            return Box::pin(withdraw(healer, request, shared::OUTGROWN, now)).await;
        }
        RequestState::Awaiting | RequestState::Approved | RequestState::Running | RequestState::Verifying => {
            if let Some(why) = outdated {
                return Box::pin(withdraw(healer, request, why, now)).await;
            }
            let pending = StepEvent::RequestPending(Box::new(view));
            return record(healer, incident, execution, pending, now).await.map(|_| NextMove::Wait);
        }
    };
    let reason = request.note.clone().or(stuck).or_else(|| match &request.decision {
        Decision::Refuse { reason, .. } => Some(reason.clone()),
        _ => None,
    });
    let result = match reason {
        Some(reason) if request.outcome.as_ref().is_some_and(|outcome| outcome.names_state()) => {
            without_console(&reason)
        }
        Some(reason) => format!("{} ({})", request.state.word(), without_console(&reason)),
        None => request.state.word().to_string(),
    };
    let note = format!("{}: {result}", request.plan.summary);
    record(healer, incident, execution, StepEvent::RequestEnded { end, note, view: Box::new(view) }, now)
        .await
}

async fn withdraw(healer: &Healer, request: &Request, why: &str, now: Timestamp) -> Result<NextMove> {
    if let DecisionOutcome::Refused(refusal) =
        healer.gate.cancel(request.id, &request.ask.actor, Some(why), now).await?
    {
        tracing::info!(request.id = %request.id, %refusal, "cannot cancel a request that is no longer needed");
    }
    Ok(NextMove::Continue)
}

/// Whether the proposal of a shipped rule would keep one of people's own rules waiting.
async fn gives_way(healer: &Healer, incident: &Incident, execution: &RuleExecution) -> Result<bool> {
    let is_offer = pack::is_shipped(&execution.rule) && !execution.acted;
    let Some(healing) = incident.healings.last().filter(|_| is_offer) else { return Ok(false) };
    let Some((_, handling)) = healer.ledger.incidents().incident(incident.id).await? else {
        return Ok(false);
    };
    let alerts = healer.ledger.incidents().alerts(incident.id).await?;
    Ok(candidates::has_newer_own_rule(&healer.rules.current(), &handling, &alerts, healing.asked))
}

/// Lets the proposal of a shipped rule follow another alert of the same problem.
async fn with_successor(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
) -> Result<Option<RuleExecution>> {
    if incident.active == 0 || !pack::is_shipped(&execution.rule) {
        return Ok(None);
    }
    let incidents = || healer.ledger.incidents();
    let (ended, stored, alerts) = tokio::try_join!(
        incidents().alert(execution.fingerprint),
        incidents().incident(incident.id),
        incidents().alerts(incident.id)
    )?;
    let Some((ended, (_, handling))) = ended.zip(stored) else { return Ok(None) };
    let next = candidates::successor(&healer.rules.current(), &execution.rule, &handling, &ended, &alerts);
    Ok(next.map(|alert| RuleExecution { fingerprint: alert.fingerprint, ..execution.clone() }))
}

/// Whether the alert that started a rule has ended, and no other alert of its name is as severe. A
/// new pod can report the same problem again.
async fn has_resolved(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    target: &Target,
) -> Result<bool> {
    if incident.active == 0 {
        return Ok(true);
    }
    let own = healer.ledger.incidents().alert(execution.fingerprint).await?;
    let Some(own) = own.filter(|alert| !alert.is_active()) else { return Ok(false) };
    // The alerts of other pods are no reason to change this pod or its node.
    if kinds![Pod, Node].contains(&target.kind) {
        return Ok(true);
    }
    Ok(healer
        .ledger
        .incidents()
        .alerts(incident.id)
        .await?
        .iter()
        .all(|(alert, _)| alert.name != own.name || alert.severity < own.severity))
}

/// Whether a request waits for approval, a freeze, a cap or its target. A request that is about to
/// start does not count: a cancellation would race with the runner, and could undo the change.
fn waits_to_start(view: &RequestView, now: Timestamp) -> bool {
    let waits_for = view.run.as_ref().and_then(|run| run.waits_for.as_deref());
    let is_over_without_change = |record: &StepRecord| {
        let step = view.request.plan.step(record.phase, record.index);
        record.state == StepState::Done && step.is_some_and(|step| !step.is_change())
    };
    match view.request.state {
        RequestState::Awaiting => true,
        RequestState::Approved => {
            waits_for.is_some() || now.duration_since(view.request.updated_at) >= USUAL_CLAIM_DELAY
        }
        // A runbook that begins with a `wait` is already running before its first change.
        RequestState::Running => waits_for.is_some() && view.steps.iter().all(is_over_without_change),
        _ => false,
    }
}
