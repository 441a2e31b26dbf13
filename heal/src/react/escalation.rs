//! Calls for a person when Petrel cannot help (G14).
//!
//! Each healing that leaves its incident to people causes one escalation. That follows from the
//! state of the incident, not from the way in which the rule ended. Rooms get their message here.
//! The worker `call` of the crate `app` writes to the people on call, and pages them.

use super::notice::{HealingNotice, history};
use crate::healer::{Healer, Rooms};
use jiff::Timestamp;
use ledger::{HealingChange, HealingEntry, HealingState, HistoryWindow, Result};
use model::incident::{Handling, HealingResult, Incident};
use model::{IncidentId, RequestState, entry_kind};
use serde_json::json;

/// An escalation that is about to be made.
pub(super) struct EscalationCall<'a> {
    /// Tells the escalations of an incident apart.
    pub key: &'a str,
    /// All readers of the incident see the reason, so it must not describe a request's plan (G13).
    pub why: &'a str,
    /// A room name from a rule. `None` stands for all rooms that show the incident.
    pub room: Option<&'a str>,
    /// Whether to page people even if the incident is not critical.
    pub always_pages: bool,
}

impl EscalationCall<'_> {
    /// Each room gets a new message, because chat platforms do not notify people about edited cards.
    pub fn add_to(self, mut change: HealingChange, rooms: &Rooms) -> HealingChange {
        let EscalationCall { key, why, room, always_pages } = self;
        let cluster = change.incident.group.cluster();
        let room_ids = match room {
            Some(name) => rooms.named(name, cluster),
            None => rooms.of(cluster),
        };
        let to = match (room, room_ids.first()) {
            (Some(name), _) => name.to_string(),
            (None, Some(room)) => room.to_string(),
            (None, None) => "nobody: no room shows incidents".into(),
        };
        change.incident = change.incident.clone().escalate(&to).unwrap_or(change.incident);
        change.handling.record_escalation(&change.incident, key, why, always_pages);
        let id = change.incident.id;
        change.entries.push(HealingEntry {
            kind: entry_kind::INCIDENT_ESCALATED,
            actor: "petrel".into(),
            request: None,
            body: json!({ "incident": id, "to": to, "because": why, "tried": history(&change.incident) }),
        });
        let notice = json!(HealingNotice::escalation(&change.incident, why));
        let message = |room| (format!("call:{id}:{key}:{room}"), room, notice.clone());
        change.messages.extend(room_ids.into_iter().map(message));
        change
    }
}

/// Whether the last healing has left the problem in place, and no person knows or has decided that.
/// Petrel then escalates, unless another rule starts.
pub(super) fn is_left_to_people(incident: &Incident, handling: &Handling) -> bool {
    let last = incident.healings.last().and_then(|healing| healing.result);
    let has_failed = last == Some(HealingResult::Ineffective) || handling.stop_reason.is_some();
    let is_decided = incident.is_last_fix_denied() || incident.attended_by().is_some();
    has_failed && incident.active > 0 && !is_decided && !is_escalated(incident, handling)
}

fn is_escalated(incident: &Incident, handling: &Handling) -> bool {
    handling.escalation.as_ref().is_some_and(|last| last.healings == incident.healings.len())
}

/// Escalates the last healing. `request` is the state of its last request, if it has one.
pub(super) fn after_healing(
    change: HealingChange,
    rooms: &Rooms,
    request: Option<RequestState>,
) -> HealingChange {
    let Some(healing) = change.incident.healings.last() else { return change };
    let result = match (request, healing.result) {
        (Some(RequestState::Unknown), _) | (_, None) => "has an unknown result, or could not be undone",
        (_, Some(HealingResult::Ineffective)) => "did not help",
        (Some(RequestState::Expired), _) => "has expired before it could start",
        (Some(RequestState::Refused), _) => "was refused by the policy",
        (Some(RequestState::Cancelled), _) => "was cancelled",
        _ if healing.is_partial => "has stopped before its last step",
        // The gate stores no request in these two cases. The incident's card says which it was.
        (None, _) => "was refused, or had nothing to change",
        _ => "has changed nothing",
    };
    let why = format!("The fix of rule \"{}\" {result}. Someone needs to look.", healing.rule);
    let key = format!("{}:failed", healing.request);
    EscalationCall { key: &key, why: &why, room: None, always_pages: false }.add_to(change, rooms)
}

/// Escalates a problem that has returned, if no rule is left to try and no person knows that.
pub(super) fn after_relapse(change: HealingChange, rooms: &Rooms) -> HealingChange {
    let (incident, handling) = (&change.incident, &change.handling);
    let is_unknown =
        incident.healings.is_empty() && incident.attended_by().is_none() && !is_escalated(incident, handling);
    let Some(relapse) = handling.relapse.as_ref().filter(|_| is_unknown) else { return change };
    let why = format!("{relapse} Someone needs to look.");
    EscalationCall { key: "relapse", why: &why, room: None, always_pages: false }.add_to(change, rooms)
}

/// Escalates an open incident whose fix has left the cluster in an unknown state. That cannot wait
/// until the rule has ended.
pub async fn after_unknown_result(healer: &Healer, id: IncidentId, now: Timestamp) -> Result<()> {
    let decide = |HealingState { incident, handling, .. }| {
        if incident.end.is_some() || is_escalated(&incident, &handling) {
            return (None, ());
        }
        let waits_for = handling.execution.as_ref().and(handling.request).map(|request| (request, None));
        let change = HealingChange { waits_for, ..HealingChange::new(incident, handling, now) };
        (Some(after_healing(change, &healer.rooms, Some(RequestState::Unknown))), ())
    };
    healer.ledger.incidents().change_incident(id, &HistoryWindow::nothing(), now, decide).await.map(drop)
}
