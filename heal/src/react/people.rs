//! Actions of people on incidents. The caller must first check that the policy allows them.

use super::since::history_window;
use crate::healer::Healer;
use crate::intake::lost_end;
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingChange, HealingEntry, HealingState, Result};
use model::incident::{Group, HealingResult, IncidentRefusal, Matcher, Seen, Silence};
use model::{Actor, Digest, IncidentId, Person, entry_kind};
use serde_json::json;
use uuid::Uuid;

/// Maximum number of interventions that an incident remembers. The audit log has all.
const MAX_INTERVENTIONS: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intervention {
    /// The person takes over the incident. Rules no longer act on its present alerts.
    TakeOver,
    /// The person hands the incident back. Rules may act on it again.
    HandBack,
    /// For some time, rules do not act on the present alerts of the incident, and nobody is notified.
    Silence { lasts: SignedDuration, why: String },
    /// The person ends all silences of the incident's target.
    EndSilence,
    /// The person ends the alerts of the incident, because their sender has not reported the end.
    Resolve { why: String },
}

/// The result of an [`Intervention`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InterventionOutcome {
    Done,
    /// Petrel has already applied this command.
    Repeated,
    NotFound,
    Refused(IncidentRefusal),
}

/// Applies an intervention once for each idempotency key. A repetition changes nothing, because
/// other people may have acted meanwhile.
pub async fn intervene(
    healer: &Healer,
    actor: &Actor,
    person: &Person,
    id: IncidentId,
    intervention: &Intervention,
    key: &str,
    now: Timestamp,
) -> Result<InterventionOutcome> {
    let resolves = matches!(intervention, Intervention::Resolve { .. });
    let events = if resolves { lost_end::ends_of_external_alerts(healer, id).await? } else { Vec::new() };
    let command = Digest::of(&json!([key, format!("{intervention:?}")]));
    let mut after_end = None;
    let decide = |mut state: HealingState| {
        let commands = &mut state.handling.commands;
        if commands.contains(&command) {
            return (None, InterventionOutcome::Repeated);
        }
        if resolves && events.is_empty() {
            return (None, InterventionOutcome::Refused(IncidentRefusal::NothingToResolve));
        }
        commands.drain(..commands.len().saturating_sub(MAX_INTERVENTIONS - 1));
        commands.push(command);
        let has_ended = state.incident.end.is_some();
        match apply(state, actor, person, intervention, command, now) {
            // An ended incident never changes, but silences belong to its target.
            Ok(change) if has_ended => {
                after_end = Some(change);
                (None, InterventionOutcome::Done)
            }
            Ok(change) => {
                (Some(HealingChange { events: events.clone(), ..change }), InterventionOutcome::Done)
            }
            Err(refusal) => (None, InterventionOutcome::Refused(refusal)),
        }
    };
    let none = history_window(&healer.rules.current(), Vec::new(), now);
    let done = healer.ledger.incidents().change_incident(id, &none, now, decide).await?;
    if let Some(change) = after_end
        && !healer.ledger.incidents().store_silences(&change.silences, &change.entries, now).await?
    {
        return Ok(InterventionOutcome::Repeated);
    }
    Ok(done.unwrap_or(InterventionOutcome::NotFound))
}

fn apply(
    HealingState { incident, mut handling, silences, .. }: HealingState,
    actor: &Actor,
    Person(person): &Person,
    intervention: &Intervention,
    command: Digest,
    now: Timestamp,
) -> Result<HealingChange, IncidentRefusal> {
    let id = incident.id;
    // A repeated command computes the same ids, so it stores nothing.
    let silence_id = |index: usize| {
        let Digest(hash) = Digest::of(&json!([id, command, index]));
        Uuid::from_bytes(std::array::from_fn(|at| hash[at]))
    };
    let entry = |kind, body| HealingEntry { kind, actor: actor.to_string(), request: None, body };
    let by_person = json!({ "incident": id, "person": person });
    let (incident, entry, silences) = match intervention {
        Intervention::TakeOver => {
            (incident.take(person, now)?, entry(entry_kind::INCIDENT_TAKEN, by_person), vec![])
        }
        Intervention::HandBack => {
            (incident.hand_back()?, entry(entry_kind::INCIDENT_GIVEN_BACK, by_person), vec![])
        }
        Intervention::Silence { lasts, why } => {
            let silence =
                Silence::new(silence_id(0), Matcher::of(&incident.group), now, *lasts, person, why)?;
            let silence = Silence { incident: Some(id), seen: Some(Seen::of(&incident)), ..silence };
            let body = json!({ "incident": id, "silence": silence });
            (incident, entry(entry_kind::INCIDENT_SILENCED, body), vec![silence])
        }
        Intervention::EndSilence => {
            let own = silences_of(&incident.group, &silences);
            let ends: Vec<Silence> =
                own.enumerate().map(|(index, silence)| silence.ended(silence_id(index), person)).collect();
            if ends.is_empty() {
                return Err(IncidentRefusal::NotSilenced);
            }
            (incident, entry(entry_kind::INCIDENT_SILENCE_ENDED, by_person), ends)
        }
        Intervention::Resolve { .. } if incident.end.is_some() => return Err(IncidentRefusal::Ended),
        // The rule would take the end of the alerts for its own success (G8).
        Intervention::Resolve { .. } if handling.execution.is_some() => {
            return Err(IncidentRefusal::RuleIsRunning);
        }
        Intervention::Resolve { why } => {
            let body = json!({ "incident": id, "person": person, "why": why });
            (incident, entry(entry_kind::INCIDENT_RESOLVED, body), vec![])
        }
    };
    // A rule that was denied or stopped may ask again after a hand-back.
    let last = incident.healings.last().and_then(|healing| healing.result);
    if *intervention == Intervention::HandBack && last == Some(HealingResult::NotDone) {
        handling.stop_reason = None;
    }
    let because = |why: &str| match why.trim() {
        "" => String::new(),
        why => format!(" (“{}”)", text::shorten::truncate_chars(why, 200)),
    };
    let did = match intervention {
        Intervention::TakeOver => "took over".into(),
        Intervention::HandBack => "handed it back".into(),
        Intervention::Silence { lasts, why } => format!("silenced it for {lasts:#}{}", because(why)),
        Intervention::EndSilence => "ended the silence".into(),
        Intervention::Resolve { why } => format!("resolved its alerts{}", because(why)),
    };
    handling.interventions.drain(..handling.interventions.len().saturating_sub(MAX_INTERVENTIONS - 1));
    handling.interventions.push((now, format!("{person} {did}")));
    // Do not cancel a pending request. The rule ends when the request is finished.
    let waits_for = handling.execution.as_ref().and(handling.request).map(|request| (request, None));
    Ok(HealingChange {
        waits_for,
        silences,
        entries: vec![entry],
        ..HealingChange::new(incident, handling, now)
    })
}

fn silences_of<'a>(group: &Group, silences: &'a [Silence]) -> impl Iterator<Item = &'a Silence> + use<'a> {
    let own = Matcher::of(group);
    silences.iter().filter(move |silence| silence.matcher == own)
}

/// Unblocks rules for a target, so that they may act on it again. Unblocks all rules, or only
/// `rule` if it is given. Returns the titles of the unblocked rules. Only people may do this (G8).
pub async fn unblock(
    healer: &Healer,
    actor: &Actor,
    person: &Person,
    group: &Group,
    rule: Option<&str>,
    now: Timestamp,
) -> Result<Vec<String>> {
    let mut unblocked = Vec::new();
    for breaker in healer.ledger.incidents().blocked_breakers(Some(group)).await? {
        let title = breaker.rule;
        if rule.is_some_and(|rule| rule != title) {
            continue;
        }
        let done = healer.ledger.incidents().unblock(&title, group, now, |breaker| {
            // Another person may have unblocked the rule in the meantime.
            let breaker = breaker.unblock(&person.0, now).ok()?;
            let body = json!({
                "rule": title, "where": group.to_string(), "group_key": group.key(), "person": person,
            });
            let actor = actor.to_string();
            Some((breaker, HealingEntry { kind: entry_kind::RULE_UNBLOCKED, actor, request: None, body }))
        });
        if done.await? {
            unblocked.push(title);
        }
    }
    Ok(unblocked)
}
