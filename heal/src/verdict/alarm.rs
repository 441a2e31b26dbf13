//! The alerts about a service that is worse than before.

use super::course::{is_outage, no_requests};
use crate::intake::kubernetes::watcher_event;
use jiff::Timestamp;
use ledger::NewEvent;
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject, Workload};
use model::{Occasion, WatchAlarm, WorkloadWatch};
use std::collections::BTreeMap;

/// The start of the source of these alerts. The name of their cluster follows.
pub const SOURCE: &str = "verdicts/";
const AFTER_CHANGE: &str = "WorseAfterChange";
const SUDDEN: &str = "FailingRequests";
const NO_REQUESTS: &str = "RequestsEnded";
pub const EVENTS: [&str; 3] = [AFTER_CHANGE, SUDDEN, NO_REQUESTS];

pub(super) fn source(cluster: &str) -> String {
    format!("{SOURCE}{cluster}")
}

/// Returns the event for an alarm that has begun or ended between two states of a watch.
pub(super) fn event(before: &WorkloadWatch, after: &WorkloadWatch, now: Timestamp) -> Option<NewEvent> {
    Some(watcher_event(match (&before.progress.alarm, &after.progress.alarm) {
        (None, Some(alarm)) => firing(after, alarm),
        (Some(alarm), None) => {
            let firing = firing(before, alarm);
            Event {
                id: format!("{}/ended", firing.id),
                state: EventState::Resolved,
                ended: Some(now),
                ..firing
            }
        }
        _ => return None,
    }))
}

fn firing(watch: &WorkloadWatch, alarm: &WatchAlarm) -> Event {
    let (target, found) = (&watch.workload, &alarm.found);
    let (name, text) = match alarm.occasion {
        _ if *found == no_requests() => {
            (NO_REQUESTS, "Steady requests have ended with the last change.".to_string())
        }
        Occasion::Release => (AFTER_CHANGE, format!("Worse since the last release: {found}.")),
        Occasion::Restart => (AFTER_CHANGE, format!("Worse since the last restart: {found}.")),
        Occasion::Configuration => (AFTER_CHANGE, format!("Worse since a ConfigMap has changed: {found}.")),
        Occasion::Errors => (SUDDEN, format!("Suddenly worse: {found}.")),
    };
    let namespace = target.namespace.as_deref().unwrap_or_default();
    let about = [("namespace", namespace), ("kind", target.kind.as_str()), ("name", target.name.as_str())];
    let fingerprint = Fingerprint::new(Origin::Event, name, &target.cluster, about);
    let labels = [("cluster", target.cluster.as_str()), ("namespace", namespace)];
    Event {
        id: format!("{fingerprint}/{}", alarm.since),
        source: source(&target.cluster),
        origin: Origin::Event,
        name: name.into(),
        severity: if is_outage(found) { Severity::CRITICAL } else { Severity::WARNING },
        state: EventState::Firing,
        started: alarm.since,
        ended: None,
        subject: Subject {
            cluster: Some(target.cluster.clone()),
            namespace: target.namespace.clone(),
            workload: Some(Workload { kind: target.kind.clone(), name: target.name.clone() }),
            ..Subject::default()
        },
        labels: labels.map(|(label, value)| (label.to_string(), value.to_string())).into(),
        annotations: BTreeMap::new(),
        evidence: vec![Evidence { title: "summary".into(), text, link: false }],
        trace: None,
        fingerprint,
    }
}
