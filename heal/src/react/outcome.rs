//! Records the result of a rule's step, and decides what follows: the next step,
//! or the end of the rule. Writes nothing if another replica has already done this.

use super::audit::actor_of;
use super::drill;
use super::notice::HealingNotice;
use super::since::since;
use super::update::{escalate, submits_next};
use crate::healer::{Healer, Rooms};
use crate::incident::{Course, Handling, HealingAttempt, HealingResult, Incident, Next, StepEnd, Task};
use crate::rules::Proposed;
use jiff::{SignedDuration, Timestamp};
use ledger::{
    Decision, HealingChange, HealingEntry, HealingState, IncidentId, RequestId, RequestState, RequestView,
    Result, Target, Verdict,
};
use serde_json::{Value, json};

/// How often to check a pending request, in case a notification was lost.
pub const REQUEST_POLL: SignedDuration = SignedDuration::from_secs(30);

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
    /// The step notifies people.
    Notify,
    /// The checks of `verify` were evaluated. `failed` describes the failed ones.
    Verified {
        failed: Vec<String>,
    },
}

impl StepEvent {
    /// Returns what follows this event. `fresh` is the id for the next request.
    fn next(&self, course: Course, incident: &Incident, fresh: RequestId, now: Timestamp) -> Next {
        let is_taken = incident.attended_by().is_some();
        let next = match self {
            StepEvent::RequestPending(_) => return Next::Go(course),
            // An earlier request of `then` has changed the cluster, but this request was not done.
            StepEvent::RequestEnded { end: StepEnd::NotDone, view, .. } if course.acted && !course.failed => {
                let is_unneeded = incident.active == 0 && view.steps.is_empty();
                match view.request.state {
                    RequestState::Cancelled if is_unneeded => course.skip_to_verify(now),
                    // A person has stopped the rule, so nobody knows whether it would have helped.
                    RequestState::Denied | RequestState::Cancelled => Next::Over(HealingResult::NotDone),
                    _ if is_taken => Next::Over(HealingResult::NotDone),
                    _ => course.ended(StepEnd::NotDone, fresh, now),
                }
            }
            StepEvent::RequestEnded { end, .. } | StepEvent::Ended { end, .. } => {
                course.ended(*end, fresh, now)
            }
            StepEvent::Notify => course.ended(StepEnd::Done, fresh, now),
            StepEvent::Verified { failed } => course.verified(failed.is_empty(), fresh, now),
        };
        match next {
            Next::Go(next) if is_taken => next.taken_over(now),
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

/// Postpones the incident, unless another replica has already advanced it.
pub async fn pause(
    healer: &Healer,
    id: IncidentId,
    course: &Course,
    until: Timestamp,
    now: Timestamp,
) -> Result<NextMove> {
    let none = since(&healer.rules.current(), Vec::new(), now);
    healer
        .ledger
        .change_incident(id, &none, now, |HealingState { incident, handling, .. }| {
            let is_current = handling.course.as_ref() == Some(course);
            (is_current.then(|| HealingChange::new(incident, handling, until)), ())
        })
        .await?;
    Ok(NextMove::Wait)
}

/// Records the result of the current step, unless another replica has already advanced the
/// incident.
pub async fn record(
    healer: &Healer,
    incident: &Incident,
    course: &Course,
    event: StepEvent,
    now: Timestamp,
) -> Result<NextMove> {
    let seems_healed = course.heals()
        && event.next(course.clone(), incident, course.id, now) == Next::Over(HealingResult::Effective);
    let by_drill = seems_healed && Box::pin(drill::has_removed_its_fault(&healer.ledger, incident)).await?;
    let none = since(&healer.rules.current(), Vec::new(), now);
    let progress = healer
        .ledger
        .change_incident(incident.id, &none, now, |state| {
            if state.handling.course.as_ref() != Some(course) || state.incident.end.is_some() {
                return (None, NextMove::Wait);
            }
            let change = follow_up(&healer.rooms, state, course, event, by_drill, now);
            (Some(change), NextMove::Continue)
        })
        .await?;
    Ok(progress.unwrap_or(NextMove::Wait))
}

/// Computes the changes that follow from the result of a step.
/// `by_drill` means that the problem is gone only because a drill has removed its fault.
fn follow_up(
    rooms: &Rooms,
    mut state: HealingState,
    course: &Course,
    event: StepEvent,
    by_drill: bool,
    now: Timestamp,
) -> HealingChange {
    let mut handling = state.handling.clone();
    if let StepEvent::RequestPending(view) | StepEvent::RequestEnded { view, .. } = &event {
        state.incident = with_times(state.incident, course, view);
        handling.request = Some(view.request.id);
    }
    let mut ending = course.clone();
    match &event {
        StepEvent::RequestPending(view) => {
            let waits_for = Some((view.request.id, Some(view.request.state)));
            let change = HealingChange::new(state.incident, handling, now + REQUEST_POLL);
            return HealingChange { waits_for, ..change };
        }
        StepEvent::RequestEnded { end, note, view } => {
            handling.note = Some(note.clone());
            handling.unplanned = None;
            ending.acted |= *end == StepEnd::Done;
            ending.rolled_back |= *end == StepEnd::Failed && view.request.state == RequestState::RolledBack;
        }
        StepEvent::Ended { note, about, .. } => {
            if note.is_some() {
                (handling.note, handling.unplanned) = (note.clone(), about.clone());
            }
            for healing in &mut state.incident.healings {
                healing.has_no_request |= course.task == Task::Ask { request: healing.request };
            }
        }
        StepEvent::Notify => {}
        StepEvent::Verified { failed } => {
            handling.note =
                (!failed.is_empty()).then(|| format!("verification failed: {}", failed.join("; ")));
        }
    }
    let next = match event.next(ending.clone(), &state.incident, RequestId::new(), now) {
        _ if by_drill => {
            handling.note = Some("the drill had to remove its fault itself".into());
            Next::Over(HealingResult::Ineffective)
        }
        next => next,
    };
    if let StepEvent::RequestEnded { view, .. } = &event {
        state.incident.denied |= view.request.state == RequestState::Denied;
    }
    let group = state.incident.group.clone();
    let change = match next {
        Next::Go(next) => {
            handling.course = Some(next);
            submits_next(HealingChange::new(state.incident, handling, now), now)
        }
        Next::Over(result) => conclude(rooms, state, handling, &ending, result, now),
    };
    match course.current() {
        Some(Proposed::Action { action, parameters, .. }) if matches!(event, StepEvent::Notify) => {
            let text = |name: &str| parameters.get(name).and_then(Value::as_str);
            let (room, text) = (text("room").unwrap_or_default(), text("text"));
            let key = format!("{}:{}:{}", course.id, course.failed, course.step);
            if action == "escalate" {
                let why = text.map_or_else(|| format!("rule \"{}\" notifies you", course.rule), String::from);
                return escalate(change, rooms, &key, &why, Some(room));
            }
            let (incident, rule) = (change.incident.clone(), course.rule.clone());
            let notice = json!(HealingNotice::Message { incident, rule, text: text.map(String::from) });
            let places = rooms.named(room, group.cluster());
            let messages =
                places.into_iter().map(|place| (format!("told:{key}:{place}"), place, notice.clone()));
            HealingChange { messages: change.messages.into_iter().chain(messages).collect(), ..change }
        }
        _ => change,
    }
}

/// Records in the incident the times at which the rule's first request was approved and started.
fn with_times(incident: Incident, course: &Course, view: &RequestView) -> Incident {
    let request = &view.request;
    let approved = match request.decision {
        Decision::Allow { .. } => Some(request.created_at),
        _ => view.votes.iter().rfind(|vote| vote.verdict == Verdict::Approve).map(|vote| vote.at),
    };
    let undecided =
        matches!(request.state, RequestState::Awaiting | RequestState::Denied | RequestState::Expired);
    let incident = match approved.filter(|_| !undecided) {
        Some(at) => incident.clone().approved(course.id, at).unwrap_or(incident),
        None => incident,
    };
    match view.steps.first() {
        Some(step) => incident.clone().acted(course.id, step.intended_at).unwrap_or(incident),
        None => incident,
    }
}

/// Ends the rule with this result.
fn conclude(
    rooms: &Rooms,
    state: HealingState,
    mut handling: Handling,
    course: &Course,
    result: HealingResult,
    now: Timestamp,
) -> HealingChange {
    let rule = &course.rule;
    handling.course = None;
    if !course.heals() {
        handling.rests = Some(format!("rule \"{rule}\" has notified people"));
        return HealingChange::new(state.incident, handling, now);
    }
    let kind = match result {
        HealingResult::Effective => "incident.helped",
        HealingResult::Ineffective => "incident.not_helped",
        HealingResult::NotDone => "incident.not_done",
    };
    if result == HealingResult::NotDone {
        // Do not ask people again about the same incident after they have denied a request.
        handling.rests =
            Some(handling.note.clone().unwrap_or_else(|| "the request was not carried out".into()));
    }
    let before = state.brake(rule);
    let was_blocked = before.blocked.is_some();
    let brake = match result {
        HealingResult::NotDone => before.abandon(now),
        other => before.end(other == HealingResult::Effective, now),
    };
    // If a person has unblocked the rule in the meantime, do not change the circuit breaker.
    let brake = brake.ok();
    let blocked = brake.as_ref().filter(|brake| brake.blocked.is_some() && !was_blocked).cloned();
    let mut incident = state.incident;
    for healing in incident.healings.iter_mut().filter(|healing| healing.request == course.id) {
        healing.is_partial = result == HealingResult::NotDone && course.acted;
    }
    let incident = incident.clone().concluded(course.id, result, now).unwrap_or(incident);
    let (id, target) = (incident.id, incident.group.to_string());
    let attempt = state
        .attempts
        .into_iter()
        .rfind(|attempt| attempt.rule == *rule && attempt.target == incident.group)
        .unwrap_or_else(|| HealingAttempt {
            rule: rule.clone(),
            target: incident.group.clone(),
            at: now,
            healed: false,
            rolled_back: false,
        });
    let attempt = HealingAttempt {
        healed: result == HealingResult::Effective,
        rolled_back: course.rolled_back,
        ..attempt
    };
    let actor = actor_of(&incident).to_string();
    let entry = |kind, body| HealingEntry { kind, actor: actor.clone(), request: Some(course.id), body };
    // Everybody who may read the first request sees this entry. Leave out notes about later steps,
    // whose targets these readers may not be allowed to see.
    let note = handling.note.as_ref().filter(|_| handling.request == Some(course.id));
    let mut entries = vec![entry(
        kind,
        json!({
            "incident": id, "rule": rule, "where": target, "result": result.as_str(),
            "note": note, "end": incident.end,
        }),
    )];
    if blocked.is_some() {
        entries.push(entry("rule.blocked", json!({ "rule": rule, "where": target, "incident": id })));
        handling.called.insert(format!("{rule}: blocked"));
    }
    if incident.end.is_some() {
        let body = json!({ "incident": id, "end": incident.end, "times": incident.times });
        entries.push(entry("incident.ended", body));
    }
    let change = HealingChange {
        brake,
        ended: Some((course.id, result, attempt)),
        entries,
        ..HealingChange::new(incident, handling, now)
    };
    let Some(blocked) = blocked else { return change };
    let why = format!(
        "rule \"{rule}\" is blocked for this target after {} attempts in a row did not help; type `unblock {}` to allow it again",
        blocked.ineffective,
        id.short(),
    );
    escalate(change, rooms, &format!("{}:blocked", course.id), &why, None)
}
