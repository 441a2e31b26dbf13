//! Helpers that extend a `HealingChange`, for example to wait for a request or to escalate.

use super::notice::HealingNotice;
use crate::healer::Rooms;
use jiff::{SignedDuration, Timestamp};
use ledger::incident::{CircuitBreaker, Healing, HealingResult, Incident, Task};
use ledger::{HealingChange, HealingEntry, RequestId, RequestState, entry_kind};
use serde_json::json;

/// How long a claim on an incident lasts. After that, another replica can evaluate the conditions
/// again, even if the first one is still busy. Only one of them can store its decision.
pub const LEASE: SignedDuration = SignedDuration::from_secs(15);

/// Makes the incident wait for the rule's next request, if the next step is one. The caller must
/// submit the request right after storing the change. In case the caller crashes, the incident is
/// due again after [`LEASE`].
///
/// An incident without active alerts stays due, so that the request gets cancelled.
pub fn await_next_request(mut change: HealingChange, now: Timestamp) -> HealingChange {
    let task = change.handling.execution.as_ref().map(|execution| &execution.task);
    let Some(Task::Ask { request }) = task.cloned() else { return change };
    change.handling.request = Some(request);
    if change.incident.active > 0 {
        change.waits_for = Some((request, Some(RequestState::Awaiting)));
        change.due_at = now + LEASE;
    }
    change
}

/// Notifies people that they must look at the incident now.
/// Each room gets a new message, because chat platforms do not notify people about edited cards.
///
/// `room` is a room name from a rule.
/// If it is `None`, all rooms that show the incident are notified.
pub fn escalate(
    mut change: HealingChange,
    rooms: &Rooms,
    key: &str,
    why: &str,
    room: Option<&str>,
) -> HealingChange {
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
    let (id, history) = (change.incident.id, history(&change.incident));
    change.entries.push(HealingEntry {
        kind: entry_kind::INCIDENT_ESCALATED,
        actor: "petrel".into(),
        request: None,
        body: json!({ "incident": id, "to": to, "because": why, "tried": history }),
    });
    let notice =
        json!(HealingNotice::Escalation { incident: change.incident.clone(), why: why.into(), history });
    change
        .messages
        .extend(room_ids.into_iter().map(|room| (format!("call:{id}:{key}:{room}"), room, notice.clone())));
    change
}

/// Notifies people that a rule has just been blocked. `id` is new for each block.
pub fn escalate_block(
    mut change: HealingChange,
    rooms: &Rooms,
    breaker: &CircuitBreaker,
    id: RequestId,
) -> HealingChange {
    let CircuitBreaker { rule, ineffective, .. } = breaker;
    change.handling.called.insert(format!("{rule}: blocked"));
    let why = format!(
        "rule \"{rule}\" is blocked for this target after {ineffective} attempts in a row did not help; type `unblock {}` to allow it again",
        change.incident.id.short(),
    );
    escalate(change, rooms, &format!("{id}:blocked"), &why, None)
}

/// Describes the earlier healing attempts, one line for each.
fn history(incident: &Incident) -> Vec<String> {
    let line = |healing: &Healing| {
        let result = match healing.result {
            None => "in progress",
            Some(HealingResult::Effective) => "helped",
            Some(HealingResult::Ineffective) => "did not help",
            Some(HealingResult::NotDone) if healing.is_partial => "stopped before its last step",
            Some(HealingResult::NotDone) => "was not done",
        };
        let at = healing.asked.strftime("%H:%M:%S UTC");
        format!("{at} {}: {result}", healing.words())
    };
    incident.healings.iter().map(line).collect()
}
