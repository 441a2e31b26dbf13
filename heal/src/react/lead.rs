//! Starts afresh when an alert makes an incident worse, so that nothing that happened to its earlier
//! alerts hides this one (G14).

use super::notice::HealingNotice;
use crate::cause::reports_harm;
use crate::healer::Rooms;
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingChange, HealingState};
use model::event::{Event, Severity};
use model::incident::{Alert, Handling, Incident, SAME_EPISODE, Silence};
use serde_json::json;
use std::cmp::Reverse;

/// For this long, the card of a new incident is the message about all its alerts.
const CARD_IS_NEW: SignedDuration = SignedDuration::from_mins(1);

/// Returns whether a silence, a takeover and a denial cover an alert. Of equally severe alerts, the
/// one with the lowest result leads, so that no decision hides an alert that the person did not see.
fn decisions(incident: &Incident, silences: &[Silence], event: &Event, now: Timestamp) -> [bool; 3] {
    [
        Silence::of_alert(silences, &incident.group, event, now).is_some(),
        incident.takeover_of(event).is_some(),
        incident.is_denied_for(event),
    ]
}

/// Returns an alert that is more severe than the leading one, that people have not seen, that
/// turns a warning into an outage, or that is about a much later run of a CronJob.
pub(super) fn next<'a>(
    incident: &Incident,
    handling: &Handling,
    alerts: &'a [(Alert, Event)],
    silences: &[Silence],
    now: Timestamp,
) -> Option<&'a (Alert, Event)> {
    let lead = handling.leading_event().filter(|_| incident.holds_alerts())?;
    let rank = |event: &Event| {
        (event.severity, Reverse(decisions(incident, silences, event, now)), reports_harm(event))
    };
    let worst @ (_, event) = alerts.iter().max_by_key(|(_, event)| (rank(event), event.started))?;
    let is_later_run =
        event.is_of_other_run_than(lead) && event.started.duration_since(lead.started) > SAME_EPISODE;
    (rank(event) > rank(lead) || event.severity == lead.severity && is_later_run).then_some(worst)
}

/// Whether the leading alert has arrived after the start of the running fix.
pub(super) fn is_newer_than_fix(incident: &Incident, handling: &Handling, alerts: &[(Alert, Event)]) -> bool {
    let fix = incident.healings.last().filter(|healing| healing.result.is_none());
    let Some((fix, lead)) = fix.zip(handling.leading_event()) else { return false };
    let is_newer = |alert: &Alert| alert.turns.last().copied().max(alert.critical_since) > Some(fix.asked);
    handling.execution.as_ref().is_some_and(|execution| execution.fingerprint != lead.fingerprint)
        && alerts.iter().any(|(alert, _)| alert.fingerprint == lead.fingerprint && is_newer(alert))
}

/// Changes the leading alert. Rules then start afresh. Another alert gets new evidence and a new
/// message, and an earlier takeover does not attend to it.
pub(super) fn follow(state: &HealingState, rooms: &Rooms, now: Timestamp) -> Option<HealingChange> {
    let (mut incident, mut handling) = (state.incident.clone(), state.handling.clone());
    let (alert, event) = next(&incident, &handling, &state.alerts, &state.silences, now)?;
    let lead = state.handling.leading_event()?;
    let is_other_alert = lead.name != event.name || lead.is_of_other_run_than(event);
    let decided = |event: &Event| decisions(&state.incident, &state.silences, event, now);
    let is_unseen = decided(event) < decided(lead);
    handling.lead = Some(event.clone());
    if (is_other_alert || is_unseen) && !incident.is_denied_for(event) {
        (handling.stop_reason, handling.unplanned, handling.plan_error) = (None, None, None);
    }
    if is_other_alert {
        incident.problem_since = alert.turns.last().copied();
        (handling.seen, handling.evidence) = (None, event.evidence.clone());
    }
    let (storm, _) = state.storm.storm.update(state.storm.load, now);
    let is_announced = (is_unseen || now.duration_since(incident.times.detected) > CARD_IS_NEW)
        && (storm.allows_acting_alone() || event.severity == Severity::CRITICAL)
        && Silence::of_alert(&state.silences, &incident.group, event, now).is_none();
    let mut change = HealingChange::new(incident.clone(), handling, now);
    if is_announced {
        let key =
            format!("problem:{}:{}:{}:{}", incident.id, event.fingerprint, event.severity, event.started);
        let shown_in = rooms.of(incident.group.cluster());
        // The message of a watcher is free text from the cluster (G12).
        let summary = event.evidence.first().filter(|one| !one.link && !event.is_from_watcher());
        let summary = summary.map(|one| one.text.clone());
        let notice = json!(HealingNotice::NewProblem { incident, alert: event.name.clone(), summary });
        let message = |room| (format!("{key}:{room}"), room, notice.clone());
        change.messages.extend(shown_in.into_iter().map(message));
    }
    Some(change)
}
