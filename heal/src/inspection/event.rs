//! Converts serious findings of inspections to events,
//! so that Petrel opens incidents and applies rules.

use super::{CheckResult, StoredFinding};
use crate::intake::kubernetes::watcher_event;
use actions::inspection::Advice;
use jiff::Timestamp;
use ledger::{Ledger, NewEvent, Result};
use model::WORKLOADS_AND_JOBS;
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject, Workload};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Findings of at least this severity become events.
const SERIOUS: u8 = 4;
/// Maximum number of new events per inspection, so that people are not flooded.
const MAX_NEW_EVENTS: usize = 50;
/// The label that contains the name of the check.
pub(super) const CHECK: &str = "check";

pub fn source(cluster: &str) -> String {
    format!("inspection/{cluster}")
}

/// Converts a finding to an event that starts now, even if the finding is older. Accepting a
/// finding ends its alert. When the acceptance expires, an event with the old start time would be
/// ignored as outdated.
pub fn event(cluster: &str, check: &str, advice: &Advice, found: &StoredFinding, now: Timestamp) -> Event {
    let StoredFinding { id, namespace, kind, name, detail, .. } = found;
    let named = |wanted: &str| (kind == wanted).then(|| name.clone());
    let is_workload = WORKLOADS_AND_JOBS.contains(kind);
    let labels = [("cluster", cluster), (CHECK, check), ("kind", kind.as_str()), ("name", name.as_str())];
    let labels = labels.into_iter().chain(namespace.as_deref().map(|name| ("namespace", name)));
    let text = format!("{}: {} {detail}", advice.title, found.place());
    Event {
        id: format!("{id}/{now}"),
        source: source(cluster),
        origin: Origin::Finding,
        name: advice.name.to_string(),
        severity: Severity::new(advice.severity).unwrap_or(Severity::WARNING),
        state: EventState::Firing,
        started: now,
        ended: None,
        subject: Subject {
            cluster: Some(cluster.into()),
            namespace: namespace.clone(),
            workload: is_workload.then(|| Workload { kind: kind.clone(), name: name.clone() }),
            pod: named("Pod"),
            node: named("Node"),
            ..Subject::default()
        },
        labels: labels.map(|(label, value)| (label.to_string(), value.to_string())).collect(),
        annotations: BTreeMap::new(),
        evidence: vec![Evidence { title: "summary".into(), text, link: false }],
        trace: None,
        fingerprint: *id,
    }
}

/// Starts an alert for each new serious finding. Ends the alert when the finding disappears or a
/// person accepts it. Alerts of a check that could not run stay active.
pub async fn report(
    ledger: &Ledger,
    cluster: &str,
    results: &[CheckResult],
    is_done: impl Fn(&str) -> bool,
    accepted: &BTreeSet<Fingerprint>,
    now: Timestamp,
) -> Result<()> {
    let active = ledger.signals().active_reports(cluster, &source(cluster), now).await?;
    let reported: BTreeSet<Fingerprint> = active.iter().map(|event| event.fingerprint).collect();
    let mut present = BTreeSet::new();
    let mut new = Vec::new();
    for (result, group) in results.iter().flat_map(|one| one.findings.iter().map(move |group| (one, group))) {
        for found in group.objects.iter().filter(|found| !accepted.contains(&found.id)) {
            present.insert(found.id);
            if group.advice.severity >= SERIOUS && !reported.contains(&found.id) {
                new.push(event(cluster, &result.check, &group.advice, found, now));
            }
        }
    }
    ledger.signals().receive_events(&source(cluster), &most_severe(new), now).await?;
    let is_gone = |event: &Event| {
        event.labels.get(CHECK).is_some_and(|check| is_done(check)) && !present.contains(&event.fingerprint)
    };
    end(ledger, cluster, is_gone, now).await
}

fn most_severe(mut events: Vec<Event>) -> Vec<NewEvent> {
    events.sort_by_key(|event| Reverse(event.severity));
    events.into_iter().take(MAX_NEW_EVENTS).map(watcher_event).collect()
}

/// Stores an event that ends the alert for each active finding that `is_gone` selects.
pub async fn end(
    ledger: &Ledger,
    cluster: &str,
    is_gone: impl Fn(&Event) -> bool,
    now: Timestamp,
) -> Result<()> {
    let active = ledger.signals().active_reports(cluster, &source(cluster), now).await?;
    let ended = active.into_iter().filter(is_gone).map(|event| {
        let id = format!("{}/{now}/ended", event.fingerprint);
        watcher_event(Event { id, state: EventState::Resolved, ended: Some(now), ..event })
    });
    ledger.signals().receive_events(&source(cluster), &ended.collect::<Vec<NewEvent>>(), now).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn many_findings_do_not_hide_a_more_severe_one() {
        let now = model::examples::NOW;
        let with_severity = |severity: u8| {
            let advice = json!({"severity": severity, "name": "Full", "title": "", "why": "", "fix": ""});
            let id = Fingerprint::new(Origin::Finding, "Full", "prod", [("name", "a")]);
            let found = json!({"id": id, "kind": "Node", "name": "a", "detail": "", "since": now});
            event("prod", "disks", &from_value(advice).unwrap(), &from_value(found).unwrap(), now)
        };
        let mut events = vec![with_severity(4); MAX_NEW_EVENTS];
        events.push(with_severity(5));
        let chosen = most_severe(events);
        assert_eq!((chosen.len(), &chosen[0].event), (MAX_NEW_EVENTS, &with_severity(5)));
    }
}
