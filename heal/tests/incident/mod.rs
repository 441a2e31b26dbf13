//! Tests alerts and incidents with a simulated clock.

mod alert;
mod breaker;
mod episode;
mod life;
mod quiet;
mod react;
mod storm;

use jiff::{SignedDuration, Timestamp};
use model::event::{Event, EventState, Severity, Workload};
use model::incident::{Alert, Group, Incident, assign_to_incident};
use model::{IncidentId, RequestId};
use uuid::Uuid;

/// The time `seconds` after 2026-02-03 04:00 UTC.
fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_770_091_200 + seconds).unwrap()
}

/// Creates an event about a workload that has been firing since this second.
fn firing(name: &str, workload: &str, since: i64) -> Event {
    let mut event = crate::rules::alert(name, &[("namespace", "shop"), ("app", workload)]);
    event.subject = event.subject.owned_by(Workload { kind: "Deployment".into(), name: workload.into() });
    event.started = at(since);
    event
}

/// Creates an event that ends the alert of [`firing`].
fn resolved(name: &str, workload: &str, since: i64, ended: i64) -> Event {
    Event { state: EventState::Resolved, ended: Some(at(ended)), ..firing(name, workload, since) }
}

fn severe(event: Event, severity: u8) -> Event {
    Event { severity: Severity::new(severity).unwrap(), ..event }
}

fn group(workload: &str) -> Group {
    Group::of(&firing("A", workload, 0))
}

fn request_id(number: u128) -> RequestId {
    RequestId(Uuid::from_u128(number))
}

fn incident_id(number: u128) -> IncidentId {
    IncidentId(Uuid::from_u128(number))
}

fn open(event: &Event, now: i64) -> (Incident, Alert) {
    let (alert, change) = Alert::first(event, at(now));
    let (alert, incident) =
        assign_to_incident(alert, change, None, Group::of(event), incident_id(1), at(now));
    (incident.unwrap(), alert)
}

/// Checks that a value can be stored and read back.
fn stored<T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug>(value: &T) {
    let text = serde_json::to_string(value).unwrap();
    assert_eq!(&serde_json::from_str::<T>(&text).unwrap(), value, "{text}");
}
