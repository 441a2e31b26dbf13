//! Notices that a fix has not lasted: its cause is back, and no change has brought it back.

use super::audit::actor_of;
use super::update::LEASE;
use crate::cause::symptom;
use crate::healer::Healer;
use crate::rules::Rules;
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingChange, HealingEntry, HealingState, HistoryWindow, IncidentFilter, Result};
use model::incident::{Cause, End, Handling, Healing, HealingResult, Incident, Relapse};
use model::{entry_kind, pack};
use serde_json::json;

/// A leak can take hours to reach its new limit.
const SAME_STORY: SignedDuration = SignedDuration::from_hours(24);
/// Number of a group's newest incidents among which Petrel looks for the same cause.
const MAX_EARLIER: u32 = 10;

/// Returns the cause if a rule can answer it, and if no change has brought it.
fn lasting_cause(handling: &Handling) -> Option<&Cause> {
    handling.cause().filter(|cause| !cause.word().is_empty() && cause.finding.change.is_none())
}

/// Links an incident to the last one with its cause, if a rule has healed that one. Returns the
/// incident if it has changed.
pub async fn link(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    now: Timestamp,
) -> Result<Option<(Incident, Handling)>> {
    let is_open = handling.relapse.is_none() && incident.healings.is_empty();
    let Some(cause) = lasting_cause(handling).filter(|_| is_open) else { return Ok(None) };
    let group = Some(incident.group.clone());
    let filter = IncidentFilter { group, limit: MAX_EARLIER, ..IncidentFilter::default() };
    let all = healer.ledger.incidents().find_incidents(&filter).await?;
    let is_same_story = |(earlier, theirs): &&(Incident, Handling)| {
        let pause = earlier.ended_at().map(|ended| incident.times.detected.duration_since(ended));
        let is_same = |old: &Cause| old.word() == cause.word() && old.container() == cause.container();
        pause.is_some_and(|pause| !pause.is_negative() && pause < SAME_STORY)
            && theirs.last_cause().is_some_and(is_same)
    };
    let Some((earlier, _)) = all.iter().find(is_same_story) else { return Ok(None) };
    let is_its_end = |fix: &&Healing| earlier.end == Some(End::Healed { request: fix.request });
    let Some(fix) = earlier.healings.iter().find(is_its_end) else { return Ok(None) };
    // The caller may not have stored the cause yet, and a relapse must not exist without it.
    let diagnosis = &handling.diagnosis;
    let store = |HealingState { incident, mut handling, .. }| {
        if incident.end.is_some() || handling.execution.is_some() || handling.relapse.is_some() {
            return (None, None);
        }
        handling.diagnosis.clone_from(diagnosis);
        handling.relapse = Some(Relapse { incident: earlier.id, rule: fix.rule.clone() });
        let mut change = HealingChange::new(incident.clone(), handling.clone(), now + LEASE);
        change.entries.push(not_helped(earlier, fix));
        (Some(change), Some((incident, handling)))
    };
    let none = HistoryWindow::nothing();
    Ok(healer.ledger.incidents().change_incident(incident.id, &none, now, store).await?.flatten())
}

/// Takes back the success of a shipped rule whose cause has returned before the incident's end.
/// Own rules start again instead, and their circuit breakers count that.
pub fn revoke_success(state: &HealingState, rules: &Rules, now: Timestamp) -> Option<HealingChange> {
    let HealingState { incident, handling, alerts, .. } = state;
    let fix = incident.healings.last().filter(|fix| fix.result == Some(HealingResult::Effective))?;
    let (fixed_at, _) = state.breaker(&fix.rule).last.filter(|_| pack::is_shipped(&fix.rule))?;
    let is_seen = lasting_cause(handling).is_some() && handling.diagnosis.as_ref()?.at > fixed_at;
    let is_reported = alerts.iter().any(|(alert, event)| {
        alert.since > fixed_at
            && rules.for_symptom(symptom(event, handling)).iter().any(|rule| rule.title == fix.rule)
    });
    if !is_seen || !is_reported {
        return None;
    }
    let mut change = HealingChange::new(incident.clone(), handling.clone(), now);
    change.incident.healings.last_mut()?.result = Some(HealingResult::Ineffective);
    change.entries.push(not_helped(incident, fix));
    Some(change)
}

fn not_helped(incident: &Incident, fix: &Healing) -> HealingEntry {
    HealingEntry {
        kind: entry_kind::INCIDENT_NOT_HELPED,
        actor: actor_of(incident).to_string(),
        request: Some(fix.request),
        body: json!({
            "incident": incident.id, "rule": fix.rule, "where": incident.group.to_string(),
            "result": HealingResult::Ineffective.as_str(), "note": "the problem has returned",
        }),
    }
}
