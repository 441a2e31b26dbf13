//! Collects evidence for the card of an incident: the last log lines, Kubernetes warnings,
//! and one hour of a metric. This never delays the healing. The chart of an outage is read again,
//! because Petrel often notices the harm before Prometheus has samples of it.

use crate::cause::chart;
use crate::healer::Healer;
use crate::intake::messages::{LogMessage, Messages, place_of};
use crate::intake::patrol::LINES;
use crate::rules::fill_query;
use crate::turns::Work;
use cluster::Cluster;
use cluster::evidence::{gather, reasons};
use jiff::{SignedDuration, Timestamp};
use language::ast::{Part, Probe};
use model::IncidentId;
use model::event::Event;
use model::incident::{Handling, Harm, Incident, IncidentEvidence, MetricEvidence};
use std::time::Duration;

/// The pause of a task after it has collected the evidence of an incident.
const PAUSE: Duration = Duration::from_millis(150);
const TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of new log messages to show.
const MESSAGES: usize = 3;
/// The ages of an outage at which Petrel reads its chart again.
const NEW_CHARTS: [SignedDuration; 2] = [SignedDuration::from_mins(2), SignedDuration::from_mins(10)];

/// Starts a task that collects evidence.
/// Does nothing if the incident has current evidence, or if too many incidents wait.
pub fn collect(healer: &Healer, incident: &Incident, handling: &Handling, now: Timestamp) {
    if !lacks_evidence(incident, handling, now) {
        return;
    }
    let Some(event) = handling.leading_event().cloned() else { return };
    let Ok(place) = healer.turns.of(Work::EvidenceQueue).try_acquire_owned() else { return };
    let turns = healer.turns.of(Work::Evidence);
    let (healer, id, turn) = (healer.clone(), incident.id, turns.clone().try_acquire_owned().ok());
    let harm = incident.harm();
    tokio::spawn(async move {
        let _place = place;
        let _turn = match turn {
            Some(turn) => turn,
            None => {
                let Ok(turn) = turns.acquire_owned().await else { return };
                // While this task waited, the incident may have ended,
                // or another task may have collected its evidence.
                if !is_wanted(&healer, id, now).await {
                    return;
                }
                turn
            }
        };
        // Store even an empty result, so that Petrel does not ask the cluster again.
        let seen = gather_evidence(&healer, &event, harm, now).await;
        if let Err(error) = healer.ledger.incidents().store_incident_evidence(id, seen).await {
            tracing::warn!(incident.id = %id, %error, "cannot store the evidence of an incident");
        }
        tokio::time::sleep(PAUSE).await;
    });
}

fn lacks_evidence(incident: &Incident, handling: &Handling, now: Timestamp) -> bool {
    let is_outdated = |seen: &IncidentEvidence| {
        let mut times = NEW_CHARTS.iter().map(|age| incident.times.detected + *age);
        incident.harm().is_some() && times.any(|due| seen.at < due && due <= now)
    };
    incident.end.is_none() && handling.seen.as_ref().is_none_or(is_outdated)
}

async fn is_wanted(healer: &Healer, id: IncidentId, now: Timestamp) -> bool {
    let found = healer.ledger.incidents().incident(id).await.ok().flatten();
    found.is_some_and(|(incident, handling)| lacks_evidence(&incident, &handling, now))
}

async fn gather_evidence(
    healer: &Healer,
    event: &Event,
    harm: Option<Harm>,
    now: Timestamp,
) -> IncidentEvidence {
    let subject = &event.subject;
    let cluster = subject.cluster.as_deref().and_then(|name| healer.clusters.get(name).ok());
    let Some(cluster) = cluster else { return IncidentEvidence::none(now) };
    let lines: Vec<String> =
        event.annotations.get(LINES).into_iter().flat_map(|lines| lines.lines().map(String::from)).collect();
    if let (Some(object), None) = (&subject.object, &subject.pod) {
        let reasons = reasons(&cluster, subject.namespace.as_deref(), &object.kind, &object.name);
        let (reasons, metric) =
            tokio::join!(or_nothing(reasons), or_nothing(metric(healer, &cluster, event, harm, now)));
        return IncidentEvidence { reasons, metric, ..IncidentEvidence::none(now) };
    }
    if let (None, Some(node)) = (&subject.namespace, &subject.node) {
        let reasons = or_nothing(reasons(&cluster, None, "Node", node)).await;
        return IncidentEvidence {
            reasons,
            pod: Some(node.clone()),
            log: lines,
            ..IncidentEvidence::none(now)
        };
    }
    let Some(namespace) = subject.namespace.as_deref() else { return IncidentEvidence::none(now) };
    let (kind, name) = match (&subject.workload, &subject.pod) {
        (Some(workload), _) => (workload.kind.as_str(), workload.name.as_str()),
        (None, Some(pod)) => ("Pod", pod.as_str()),
        (None, None) => return IncidentEvidence::none(now),
    };
    let (found, metric, new) = tokio::join!(
        or_nothing(gather(&cluster, namespace, kind, name, subject.pod.as_deref())),
        or_nothing(metric(healer, &cluster, event, harm, now)),
        or_nothing(new_messages(healer, place_of(cluster.name(), namespace, name), now))
    );
    // Prefer the log lines that log patrol found. They are more relevant than the latest lines.
    let (pod, log) = match lines.is_empty() {
        true => (found.pod, found.log),
        false => (subject.pod.clone(), lines),
    };
    IncidentEvidence { at: now, pod, log: [new, log].concat(), reasons: found.reasons, metric }
}

/// Waits for one part of the evidence. A part that takes too long stays empty.
async fn or_nothing<T: Default>(part: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, part).await.unwrap_or_default()
}

/// Returns log messages that the workload has never written before.
/// Leaves out messages that already have their own incident.
async fn new_messages(healer: &Healer, place: String, now: Timestamp) -> Vec<String> {
    let known = Messages::read(healer.ledger.signals().log_messages(&place).await.unwrap_or_default());
    let new = known.new_since(now - chart::PERIOD).into_iter().filter(|message| !message.is_reported());
    new.take(MESSAGES).map(|LogMessage { text, .. }| format!("New message: {text}")).collect()
}

/// Returns the metric in the condition of one of people's own rules, or else the signal that is wrong.
async fn metric(
    healer: &Healer,
    cluster: &Cluster,
    event: &Event,
    harm: Option<Harm>,
    now: Timestamp,
) -> Option<MetricEvidence> {
    let prometheus = cluster.prometheus().ok()?;
    let rules = healer.rules.current();
    let own = rules.matching(event).into_iter().filter(|rule| !rule.is_shipped());
    let compared =
        own.flat_map(|rule| rule.text.when.iter()).find_map(|when| match when.value.compared_probe()? {
            (Probe::Promql { query, .. }, _, Part::Number(bound)) => {
                Some((prometheus.with_labels(&fill_query(&query.value, event).ok()?), *bound))
            }
            _ => None,
        });
    let Some((query, bound)) = compared else {
        return Box::pin(chart::of_event(prometheus, event, harm, now)).await;
    };
    let measured = chart::of_query(prometheus, query.chars().take(80).collect(), &query, now).await?;
    Some(MetricEvidence { bound: Some(bound), ..measured })
}
