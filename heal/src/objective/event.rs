//! Creates events about error budgets that burn too fast, and about unusual load.

use super::budget::{ALARMS, Alarm, Budget};
use super::definition::Objective;
use connect::metric::{UsualRange, digits};
use jiff::Timestamp;
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject, Workload};
use std::collections::BTreeMap;

const BURN: &str = "ErrorBudgetBurn";
const LOAD: &str = "UnusualLoad";
/// The names of all events about objectives.
pub const EVENTS: [&str; 2] = [BURN, LOAD];

pub(super) fn source(cluster: &str) -> String {
    format!("objectives/{cluster}")
}

/// Returns the fingerprint of the alert about the load. All objectives of a workload share it.
pub(super) fn load_fingerprint(objective: &Objective) -> Fingerprint {
    fingerprint(objective, LOAD, Severity::WARNING.number())
}

/// Returns the fingerprints of the alerts about an objective's error budget.
pub(super) fn burn_fingerprints(objective: &Objective) -> [Fingerprint; 3] {
    ALARMS.map(|alarm| fingerprint(objective, BURN, alarm.severity))
}

/// Each severity of [`BURN`] is a separate alert, because the slow alarms stay on for hours after
/// the service has recovered.
fn fingerprint(objective: &Objective, name: &str, severity: u8) -> Fingerprint {
    let (target, severity) = (&objective.target, severity.to_string());
    let about =
        [("namespace", target.namespace.as_deref().unwrap_or_default()), ("kind", target.kind.as_str())];
    let own =
        (name == BURN).then_some([("objective", objective.name.as_str()), ("alarm", severity.as_str())]);
    let pairs = about.into_iter().chain([("name", target.name.as_str())]).chain(own.into_iter().flatten());
    Fingerprint::new(Origin::Event, name, &target.cluster, pairs)
}

/// Returns an event for the most severe alarm that the last five minutes confirm. So no alert
/// begins long after a recovery. Also keeps the `active` alerts of all alarms that still apply.
pub(super) fn burn(objective: &Objective, budget: &Budget, active: &[Event], now: Timestamp) -> Vec<Event> {
    let to_event = |alarm: Alarm| {
        let failed = budget.burn[alarm.long] * objective.allowed() * 100.0;
        let text = format!(
            "{} % of the requests failed in {}. Error budget of \"{}\": {budget}.",
            digits(failed),
            alarm.words,
            objective.name
        );
        event(objective, BURN, alarm.severity, now, text, now)
    };
    let current = budget.alarms().find(|alarm| budget.burn[0] >= alarm.burn).map(|alarm| alarm.severity);
    let is_reported = |event: &Event| {
        current == Some(event.severity.number())
            || active.iter().any(|one| one.fingerprint == event.fingerprint)
    };
    budget.alarms().map(to_event).filter(is_reported).collect()
}

/// Creates an event about unusual load.
/// `rate` is the load in requests per second, and `since` is when it became unusual.
pub(super) fn load(
    objective: &Objective,
    rate: f64,
    (since, usual): (Timestamp, UsualRange),
    now: Timestamp,
) -> Event {
    let (rate, expected) = (digits(rate), digits(usual.expected));
    let text = format!("{rate} requests per second; the usual rate at this time is {expected}.");
    event(objective, LOAD, Severity::WARNING.number(), since, text, now)
}

fn event(
    objective: &Objective,
    name: &str,
    severity: u8,
    started: Timestamp,
    text: String,
    now: Timestamp,
) -> Event {
    let target = &objective.target;
    let fingerprint = fingerprint(objective, name, severity);
    let own = (name == BURN).then_some(("objective", &objective.name));
    let labels = [("cluster", &target.cluster)].into_iter().chain(own);
    let labels = labels.chain(target.namespace.iter().map(|namespace| ("namespace", namespace)));
    Event {
        id: format!("{fingerprint}/{now}"),
        source: source(&target.cluster),
        origin: Origin::Event,
        name: name.into(),
        severity: Severity::new(severity).unwrap_or(Severity::WARNING),
        state: EventState::Firing,
        started,
        ended: None,
        subject: Subject {
            cluster: Some(target.cluster.clone()),
            namespace: target.namespace.clone(),
            workload: Some(Workload { kind: target.kind.clone(), name: target.name.clone() }),
            ..Subject::default()
        },
        labels: labels.map(|(label, value)| (label.to_string(), value.clone())).collect(),
        annotations: BTreeMap::new(),
        evidence: vec![Evidence { title: "summary".into(), text, link: false }],
        trace: None,
        fingerprint,
    }
}
