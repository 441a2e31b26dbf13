//! Creates events about error budgets that burn too fast, and about unusual load.

use super::budget::Budget;
use super::definition::Objective;
use crate::intake::kubernetes::watcher_event;
use actions::metric::{UsualRange, digits};
use jiff::Timestamp;
use ledger::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject, Workload};
use ledger::{Ledger, NewEvent, Result};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const BURN: &str = "ErrorBudgetBurn";
pub(super) const LOAD: &str = "UnusualLoad";

pub(super) fn source(cluster: &str) -> String {
    format!("objectives/{cluster}")
}

/// Returns the fingerprint of an alert about an objective.
/// All objectives of a workload share the alert about its load.
pub(super) fn fingerprint(objective: &Objective, name: &str) -> Fingerprint {
    let target = &objective.target;
    let about =
        [("namespace", target.namespace.as_deref().unwrap_or_default()), ("kind", target.kind.as_str())];
    let own = (name == BURN).then_some(("objective", objective.name.as_str()));
    let pairs = about.into_iter().chain([("name", target.name.as_str())]).chain(own);
    Fingerprint::new(Origin::Event, name, &target.cluster, pairs)
}

/// Returns an event if the error budget burns too fast.
pub(super) fn burn(objective: &Objective, budget: &Budget, now: Timestamp) -> Option<Event> {
    let alarm = budget.alarm()?;
    let failed = budget.burn[alarm.long] * objective.allowed() * 100.0;
    let text = format!(
        "{} % of the requests failed in {}. Error budget of \"{}\": {budget}.",
        digits(failed),
        alarm.words,
        objective.name
    );
    Some(event(objective, BURN, alarm.severity, now, text, now))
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
    let fingerprint = fingerprint(objective, name);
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

/// Ends the alerts of clusters that are no longer configured.
pub(super) async fn end_removed(ledger: &Ledger, clusters: &[String], now: Timestamp) -> Result<()> {
    let clusters: Vec<&str> = clusters.iter().map(String::as_str).collect();
    for cluster in ledger.reported_clusters(&source(""), &clusters).await? {
        let active = ledger.active_reports(&cluster, &source(&cluster), now).await?;
        report(ledger, &cluster, &active, Vec::new(), &BTreeSet::new(), now).await?;
    }
    Ok(())
}

/// Stores events for alerts that began, became more severe, or ended, compared with the `active`
/// ones. Alerts in `unknown` stay active, because their objectives could not be measured.
pub(super) async fn report(
    ledger: &Ledger,
    cluster: &str,
    active: &[Event],
    found: Vec<Event>,
    unknown: &BTreeSet<Fingerprint>,
    now: Timestamp,
) -> Result<()> {
    let is_gone = |event: &&Event| {
        let fingerprint = event.fingerprint;
        !unknown.contains(&fingerprint) && found.iter().all(|one| one.fingerprint != fingerprint)
    };
    let end = |event: &Event| {
        let id = format!("{}/{now}/ended", event.fingerprint);
        Event { id, state: EventState::Resolved, ended: Some(now), ..event.clone() }
    };
    let mut events: Vec<Event> = active.iter().filter(is_gone).map(end).collect();
    for event in found {
        match active.iter().find(|before| before.fingerprint == event.fingerprint) {
            Some(before) if before.severity >= event.severity => {}
            Some(before) => events.push(Event { started: before.started, ..event }),
            None => events.push(event),
        }
    }
    let events: Vec<NewEvent> = events.into_iter().map(watcher_event).collect();
    ledger.receive_events(&source(cluster), &events, now).await?;
    Ok(())
}
