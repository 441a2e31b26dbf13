//! Records the result of a rule's step, and decides what follows: the next step,
//! or the end of the rule. Writes nothing if another replica has already done this.

use super::audit::{actor, matched_name};
use super::notice::HealingNotice;
use super::since::history_window;
use super::update::{await_next_request, escalate, escalate_block};
use super::{drill, trust};
use crate::healer::{Healer, Rooms};
use crate::incident::uncounted;
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingChange, HealingEntry, HealingState, HistoryWindow, RequestView, Result};
use model::incident::{
    AwaitedEnd, CircuitBreaker, Handling, HealingAttempt, HealingResult, Incident, Next, ProposedStep,
    RuleExecution, Silence, StepEnd, Task,
};
use model::{Decision, IncidentId, RequestId, RequestState, StepState, Target, Verdict, entry_kind, pack};
use serde_json::{Value, json};

/// How often to check a pending request, in case a notification was lost.
pub const REQUEST_POLL: SignedDuration = SignedDuration::from_secs(30);

/// How long a rule retries a step whose planning fails with a temporary error.
pub const RETRY_FOR: SignedDuration = SignedDuration::from_mins(15);

/// What happened to the current step of a rule.
pub enum StepEvent {
    /// The request of the step waits for approval, or is running.
    RequestPending(Box<RequestView>),
    RequestEnded {
        end: StepEnd,
        note: String,
        view: Box<RequestView>,
    },
    /// The step ended without a request.
    Ended {
        end: StepEnd,
        note: Option<String>,
        /// The action and target that the note is about.
        about: Option<(String, Target)>,
    },
    /// Planning failed with a temporary error, so the rule tries the step again later.
    Retry,
    /// The rule gives up the step before submitting it, so it does not count as failed.
    Abandoned {
        note: Option<String>,
        about: Option<(String, Target)>,
    },
    /// The step notifies people.
    Notify,
    /// The checks of `verify` were evaluated. `failed` describes the failed ones.
    Verified {
        failed: Vec<String>,
    },
}

impl StepEvent {
    /// Returns what the rule does after this step event. `fresh` is the id for the next request.
    /// `is_held` means that people work on the target, after a takeover or during a maintenance.
    fn next(
        &self,
        execution: RuleExecution,
        incident: &Incident,
        is_held: bool,
        fresh: RequestId,
        now: Timestamp,
    ) -> Next {
        let next = match self {
            StepEvent::RequestPending(_) | StepEvent::Retry => return Next::Go(execution),
            // The current request was not executed, but an earlier request of `then` has already
            // changed the cluster.
            StepEvent::RequestEnded { end: StepEnd::NotDone, view, .. }
                if execution.acted && !execution.failed =>
            {
                let is_withdrawn = view.request.cancel.as_ref() == Some(&view.request.ask.actor);
                let is_unneeded = (is_withdrawn || incident.active == 0) && view.steps.is_empty();
                match view.request.state {
                    RequestState::Cancelled if is_unneeded => execution.skip_to_verify(now),
                    _ => Next::Over(HealingResult::NotDone),
                }
            }
            StepEvent::RequestEnded { end: StepEnd::NotDone, view, .. }
                if execution.failed
                    && (view.request.state == RequestState::Denied || view.request.cancel.is_some()) =>
            {
                execution.without_later_requests().after_step(StepEnd::NotDone, fresh, now)
            }
            StepEvent::RequestEnded { end, .. } | StepEvent::Ended { end, .. } => {
                execution.after_step(*end, fresh, now)
            }
            StepEvent::Abandoned { .. } if execution.failed => {
                execution.after_step(StepEnd::NotDone, fresh, now)
            }
            StepEvent::Abandoned { .. } if execution.acted && incident.active == 0 => {
                execution.skip_to_verify(now)
            }
            StepEvent::Abandoned { .. } => Next::Over(HealingResult::NotDone),
            StepEvent::Notify => execution.after_step(StepEnd::Done, fresh, now),
            // The result is final, even if the time of `verify` is not up.
            StepEvent::Verified { failed } if !failed.is_empty() => {
                RuleExecution { task: Task::Verify { until: now }, ..execution }
                    .after_verification(false, fresh, now)
            }
            StepEvent::Verified { .. } => execution.after_verification(true, fresh, now),
        };
        match next {
            Next::Go(next) if is_held => next.stop_for_people(now),
            next => next,
        }
    }
}

/// What the reconciler does next with an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextMove {
    /// Run the next step now.
    Continue,
    /// Wait until the incident is due again.
    Wait,
}

/// Postpones the incident with the execution `next`, unless another replica has advanced it.
pub async fn pause(
    healer: &Healer,
    id: IncidentId,
    execution: &RuleExecution,
    next: RuleExecution,
    until: Timestamp,
    now: Timestamp,
) -> Result<NextMove> {
    let none = HistoryWindow::nothing();
    Box::pin(healer.ledger.incidents().change_incident(
        id,
        &none,
        now,
        |HealingState { incident, handling, .. }| {
            let is_current = handling.execution.as_ref() == Some(execution);
            let handling = Handling { execution: Some(next.clone()), ..handling };
            (is_current.then(|| HealingChange::new(incident, handling, until)), ())
        },
    ))
    .await?;
    Ok(NextMove::Wait)
}

/// Records the result of the current step, unless another replica has already advanced the
/// incident.
pub async fn record(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    event: StepEvent,
    now: Timestamp,
) -> Result<NextMove> {
    let is_taken = execution.interrupted_by(incident).is_some();
    let seems_healed = execution.heals()
        && event.next(execution.clone(), incident, is_taken, execution.id, now)
            == Next::Over(HealingResult::Effective);
    let by_drill = seems_healed && Box::pin(drill::has_removed_its_fault(&healer.ledger, incident)).await?;
    let proven = match seems_healed && !by_drill && execution.verify.is_some() {
        true => Box::pin(trust::notice(healer, incident, execution)).await?,
        false => None,
    };
    // Only the end of a rule needs its healing.
    let window = match event {
        StepEvent::RequestPending(_) | StepEvent::Retry => HistoryWindow::nothing(),
        _ => history_window(&healer.rules.current(), Vec::new(), now),
    };
    let progress = Box::pin(healer.ledger.incidents().change_incident(incident.id, &window, now, |state| {
        if state.handling.execution.as_ref() != Some(execution) || state.incident.end.is_some() {
            return (None, NextMove::Wait);
        }
        let mut change = follow_up(&healer.rooms, state, execution, &event, by_drill, now);
        if let Some(notice) = proven.as_ref().map(|notice| json!(notice)) {
            let message = |room| (format!("proven:{}:{room}", execution.id), room, notice.clone());
            change.messages.extend(healer.rooms.of(incident.group.cluster()).into_iter().map(message));
        }
        (Some(change), NextMove::Continue)
    }))
    .await?;
    Ok(progress.unwrap_or(NextMove::Wait))
}

/// Computes the changes that follow from the result of a step.
/// `by_drill` means that the problem is gone only because a drill has removed its fault.
fn follow_up(
    rooms: &Rooms,
    mut state: HealingState,
    execution: &RuleExecution,
    event: &StepEvent,
    by_drill: bool,
    now: Timestamp,
) -> HealingChange {
    let mut handling = state.handling.clone();
    if let StepEvent::RequestPending(view) | StepEvent::RequestEnded { view, .. } = event {
        state.incident = with_times(state.incident, execution, view);
        handling.request = Some(view.request.id);
    }
    let mut ending = execution.clone();
    match event {
        StepEvent::RequestPending(view) => {
            let waits_for = Some((view.request.id, Some(view.request.state)));
            handling.execution = Some(RuleExecution { retrying_since: None, ..ending });
            let change = HealingChange::new(state.incident, handling, now + REQUEST_POLL);
            return HealingChange { waits_for, ..change };
        }
        StepEvent::Retry => {
            ending.retrying_since.get_or_insert(now);
            handling.execution = Some(ending);
            let change = await_next_request(HealingChange::new(state.incident, handling, now), now);
            return HealingChange { due_at: now + REQUEST_POLL, ..change };
        }
        StepEvent::RequestEnded { end, note, view } => {
            handling.note = Some(note.clone());
            (handling.unplanned, handling.plan_error) = (None, None);
            // The change of a request stays if somebody cancels it during its verification.
            let has_stayed = matches!(
                view.request.state,
                RequestState::Cancelled | RequestState::Succeeded | RequestState::Unverified
            ) && view.steps.iter().any(|step| step.state == StepState::Done);
            ending.acted |= *end == StepEnd::Done || has_stayed;
            if view.request.outcome.as_ref().and_then(|outcome| outcome.reason())
                == Some(&model::outcome::Reason::ChangedInOutage)
            {
                let why = "somebody may have repaired the target by hand while Petrel was down";
                ending.approval_reason.get_or_insert_with(|| why.into());
            }
            ending.rolled_back |= *end == StepEnd::Failed && view.request.state == RequestState::RolledBack;
        }
        StepEvent::Ended { note, about, .. } | StepEvent::Abandoned { note, about } => {
            if note.is_some() {
                (handling.note, handling.unplanned) = (note.clone(), about.clone());
                let has_failed = matches!(event, StepEvent::Ended { end, .. }
                    if *end == StepEnd::Failed || pack::is_shipped(&execution.rule));
                handling.plan_error = note.clone().filter(|_| has_failed);
            }
            for healing in &mut state.incident.healings {
                healing.has_no_request |= execution.task == Task::Ask { request: healing.request };
            }
        }
        StepEvent::Notify => {}
        // Keep the note that says why the rule has changed nothing.
        StepEvent::Verified { failed } if failed.is_empty() && !execution.acted => {}
        StepEvent::Verified { failed } => {
            handling.note =
                (!failed.is_empty()).then(|| format!("verification failed: {}", failed.join("; ")));
        }
    }
    let in_maintenance = Silence::is_in_maintenance(&state.silences, &state.incident.group, now);
    let is_taken = execution.interrupted_by(&state.incident).is_some();
    let is_held = in_maintenance || is_taken;
    let next = match event.next(ending.clone(), &state.incident, is_held, RequestId::new(), now) {
        _ if by_drill => {
            handling.note = Some("no fix worked in time, so the drill removed its own fault".into());
            Next::Over(HealingResult::Ineffective)
        }
        next => next,
    };
    if matches!(event, StepEvent::RequestEnded { view, .. } if view.request.state == RequestState::Denied) {
        state.incident.record_denial();
    }
    let group = state.incident.group.clone();
    // A rule that has changed nothing starts again after the maintenance.
    let is_postponed = in_maintenance
        && execution.heals()
        && !ending.acted
        && !matches!(event, StepEvent::RequestEnded { .. });
    // A takeover that ends this rule must not stop the rules for a problem that it does not cover.
    let has_other_problem =
        is_taken && handling.leading_event().is_some_and(|lead| !state.incident.is_held_for(lead));
    let allows_more_rules = is_postponed || has_other_problem || allows_more_rules(event, execution, &state);
    let mut change = match next {
        Next::Go(next) => {
            handling.execution = Some(next);
            await_next_request(HealingChange::new(state.incident, handling, now), now)
        }
        Next::Over(result) => {
            let has_run = ending.acted
                || matches!(event, StepEvent::RequestEnded { view, .. } if !view.steps.is_empty());
            let is_unused = pack::is_shipped(&execution.rule)
                && result == HealingResult::NotDone
                && !has_run
                && !state.incident.is_last_fix_denied();
            conclude(rooms, state, handling, &ending, result, is_unused, now)
        }
    };
    if allows_more_rules {
        change.handling.stop_reason = None;
        change.handling.outdate_cause();
        change.handling.notified.remove(matched_name(&change.incident, execution));
    }
    match event {
        StepEvent::Notify => with_notification(change, rooms, execution, group.cluster()),
        StepEvent::Abandoned { .. } if !execution.failed && !is_held => {
            escalate_abandoned(change, rooms, execution)
        }
        _ => change,
    }
}

/// Returns true if a rule that ends with this event must not stop healing for its incident, even if
/// the rule has changed nothing.
fn allows_more_rules(event: &StepEvent, execution: &RuleExecution, state: &HealingState) -> bool {
    match event {
        // While its alert is active, the rule would only start again and find nothing to do.
        StepEvent::Verified { .. }
        | StepEvent::Ended { end: StepEnd::Nothing, .. }
        | StepEvent::RequestEnded { end: StepEnd::Nothing, .. } => {
            state.alerts.iter().all(|(_, event)| event.fingerprint != execution.fingerprint)
        }
        // The rule has withdrawn its own request, or a release has outdated it. The alert may be back.
        StepEvent::RequestEnded { view, .. } => match &view.request.cancel {
            Some(by) => *by == view.request.ask.actor,
            None => view.request.state == RequestState::Cancelled,
        },
        _ => false,
    }
}

/// Notifies people that a rule has stopped without running its `else`, if the problem still needs a
/// person.
fn escalate_abandoned(change: HealingChange, rooms: &Rooms, execution: &RuleExecution) -> HealingChange {
    if change.incident.active == 0 {
        return change;
    }
    // Leave out the error, because it can name a target that some readers may not see (G13).
    let why =
        format!("rule \"{}\" has stopped: Petrel could not plan its step for {RETRY_FOR:#}", execution.rule);
    escalate(change, rooms, &format!("{}:abandoned", execution.id), &why, None)
}

/// Adds the messages of the current step, which notifies a room or escalates the incident.
fn with_notification(
    change: HealingChange,
    rooms: &Rooms,
    execution: &RuleExecution,
    cluster: Option<&str>,
) -> HealingChange {
    let Some(ProposedStep::Action { action, parameters, .. }) = execution.current() else { return change };
    let text = |name: &str| parameters.get(name).and_then(Value::as_str);
    let (room, text) = (text("room").unwrap_or_default(), text("text"));
    let key = format!("{}:{}:{}", execution.id, execution.failed, execution.step);
    if action == "escalate" {
        let why = text.map_or_else(|| format!("rule \"{}\" notifies you", execution.rule), String::from);
        // The text can quote an alert, and cards would show text in backticks as a command (G12).
        return escalate(change, rooms, &key, &why.replace('`', "'"), Some(room));
    }
    let (incident, rule) = (change.incident.clone(), execution.rule.clone());
    let notice = json!(HealingNotice::Message { incident, rule, text: text.map(String::from) });
    let room_ids = rooms.named(room, cluster);
    let messages = room_ids.into_iter().map(|room| (format!("told:{key}:{room}"), room, notice.clone()));
    HealingChange { messages: change.messages.into_iter().chain(messages).collect(), ..change }
}

/// Records in the incident the times at which the rule's first request was approved and started.
fn with_times(incident: Incident, execution: &RuleExecution, view: &RequestView) -> Incident {
    let request = &view.request;
    let approved = match request.decision {
        Decision::Allow { .. } => Some(request.created_at),
        _ => view.votes.iter().rfind(|vote| vote.verdict == Verdict::Approve).map(|vote| vote.at),
    };
    let undecided =
        matches!(request.state, RequestState::Awaiting | RequestState::Denied | RequestState::Expired);
    let incident = match approved.filter(|_| !undecided) {
        Some(at) => incident.clone().record_approval(execution.id, at).unwrap_or(incident),
        None => incident,
    };
    match view.steps.first() {
        Some(step) => incident.clone().record_run_start(execution.id, step.intended_at).unwrap_or(incident),
        None => incident,
    }
}

/// Ends the rule with this result. A proposal that `is_unused` has neither run nor been denied. It
/// starts no pause, and counts towards no limit.
fn conclude(
    rooms: &Rooms,
    state: HealingState,
    mut handling: Handling,
    execution: &RuleExecution,
    result: HealingResult,
    is_unused: bool,
    now: Timestamp,
) -> HealingChange {
    let rule = &execution.rule;
    handling.execution = None;
    if !execution.heals() {
        handling.notified.insert(matched_name(&state.incident, execution).into(), rule.clone());
        return HealingChange::new(state.incident, handling, now);
    }
    if result == HealingResult::NotDone {
        // Do not ask people again about the same incident after they have denied a request.
        handling.stop_reason =
            Some(handling.note.clone().unwrap_or_else(|| "the rule has changed nothing".into()));
    }
    let before = state.breaker(rule);
    let was_blocked = before.blocked.is_some();
    let breaker = match result {
        // A denial stops the rule by itself, and a pause would delay the fix of a worse alert.
        _ if is_unused || !execution.acted && state.incident.is_last_fix_denied() => {
            Ok(CircuitBreaker { under_way: None, ..before })
        }
        HealingResult::NotDone => before.abandon(now),
        other => before.end(other == HealingResult::Effective, now),
    };
    // If a person has unblocked the rule in the meantime, do not change the circuit breaker.
    let breaker = breaker.ok();
    let blocked = breaker.as_ref().filter(|breaker| breaker.blocked.is_some() && !was_blocked).cloned();
    let is_active = state.incident.holds_alerts()
        && state.alerts.iter().any(|(alert, _)| alert.fingerprint == execution.fingerprint);
    let is_unproven = result == HealingResult::Effective && execution.verify.is_none() && is_active;
    let mut incident = state.incident;
    for healing in incident.healings.iter_mut().filter(|healing| healing.request == execution.id) {
        healing.is_partial = result == HealingResult::NotDone && execution.acted;
        healing.awaits = is_unproven.then(|| AwaitedEnd::new(execution.fingerprint, now));
    }
    let incident = incident.clone().record_result(execution.id, result, now).unwrap_or(incident);
    let attempt = ended_attempt(state.attempts, &incident, execution, result, now);
    let attempt = if is_unused { uncounted(attempt) } else { attempt };
    let entries = conclusion_entries(&incident, &handling, execution, result, blocked.is_some());
    let change = HealingChange {
        breaker,
        ended: Some((execution.id, result, attempt)),
        entries,
        ..HealingChange::new(incident, handling, now)
    };
    match blocked {
        Some(blocked) => escalate_block(change, rooms, &blocked, execution.id),
        None => change,
    }
}

/// Returns the rule's last attempt for the incident's target, with its result.
fn ended_attempt(
    attempts: Vec<HealingAttempt>,
    incident: &Incident,
    execution: &RuleExecution,
    result: HealingResult,
    now: Timestamp,
) -> HealingAttempt {
    let begun = attempts.into_iter().rfind(|one| one.rule == execution.rule && one.target == incident.group);
    HealingAttempt {
        rule: execution.rule.clone(),
        target: incident.group.clone(),
        at: begun.as_ref().map_or(now, |attempt| attempt.at),
        healed: result == HealingResult::Effective,
        rolled_back: execution.rolled_back,
        is_exempt: !execution.acted || begun.is_none_or(|attempt| attempt.is_exempt),
    }
}

/// Returns the audit log entries for the end of a rule.
fn conclusion_entries(
    incident: &Incident,
    handling: &Handling,
    execution: &RuleExecution,
    result: HealingResult,
    blocks_rule: bool,
) -> Vec<HealingEntry> {
    let (id, rule, target) = (incident.id, &execution.rule, incident.group.to_string());
    let kind = match result {
        HealingResult::Effective => entry_kind::INCIDENT_HELPED,
        HealingResult::Ineffective => entry_kind::INCIDENT_NOT_HELPED,
        HealingResult::NotDone => entry_kind::INCIDENT_NOT_DONE,
    };
    let actor = actor(matched_name(incident, execution)).to_string();
    let entry = |kind, body| HealingEntry { kind, actor: actor.clone(), request: Some(execution.id), body };
    // Log the note only if it is about the rule's first request. Everybody who may read that
    // request sees this entry, but may not be allowed to see the targets of later steps.
    let note = handling.note.as_ref().filter(|_| handling.request == Some(execution.id));
    let mut entries = vec![entry(
        kind,
        json!({
            "incident": id, "rule": rule, "where": target, "result": result.as_str(),
            "verified": execution.verify.is_some(), "note": note, "end": incident.end,
        }),
    )];
    if blocks_rule {
        entries
            .push(entry(entry_kind::RULE_BLOCKED, json!({ "rule": rule, "where": target, "incident": id })));
    }
    if incident.end.is_some() {
        let body = json!({ "incident": id, "end": incident.end, "times": incident.times });
        entries.push(entry(entry_kind::INCIDENT_ENDED, body));
    }
    entries
}
