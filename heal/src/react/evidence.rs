//! Collects evidence for the card of an incident: the last log lines, Kubernetes warnings,
//! and one hour of a metric. This never delays the healing. The chart of an outage is read again,
//! because Petrel often notices the harm before Prometheus has samples of it.

use crate::cause::chart;
use crate::healer::Healer;
use crate::intake::messages::{LogMessage, Messages, place_of};
use crate::intake::patrol::LINES;
use crate::rules::fill_query;
use crate::turns::Work;
use crate::why::split_time;
use cluster::evidence::{PodEvidence, gather, reasons};
use cluster::{Cluster, owner};
use diagnosis::Log;
use engine::runner::stored_warnings;
use jiff::{SignedDuration, Timestamp};
use language::ast::{Part, Probe};
use model::IncidentId;
use model::event::Event;
use model::incident::{Handling, Harm, Incident, IncidentEvidence, MetricEvidence};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The pause of a task after it has collected the evidence of an incident.
const PAUSE: Duration = Duration::from_millis(150);
const TIMEOUT: Duration = Duration::from_secs(8);
/// Further incidents get their evidence when Petrel handles them again.
const MAX_WAITING: usize = 2_000;
/// Maximum number of new log messages to show.
const MESSAGES: usize = 3;
/// The ages of an outage at which Petrel reads its chart again.
const NEW_CHARTS: [SignedDuration; 2] = [SignedDuration::from_mins(2), SignedDuration::from_mins(10)];

/// The incidents that wait for their evidence, each with the log that the look for its cause has
/// read. That log saves all calls, and a healing cannot remove it meanwhile. Clones share the queue.
#[derive(Clone, Default)]
pub struct EvidenceQueue(Arc<Mutex<BTreeMap<IncidentId, Option<PodEvidence>>>>);

impl EvidenceQueue {
    /// Keeps the end of a log if the incident waits.
    pub(crate) fn offer(&self, id: IncidentId, log: &Log) {
        if let Some(known) = self.lock().get_mut(&id).filter(|known| known.is_none()) {
            let lines = log.text.lines().map(|line| split_time(line).1);
            *known = Some(PodEvidence::of_log(&log.source.pod, lines));
        }
    }

    /// Returns false if the incident waits already, or if the queue is full.
    fn enter(&self, id: IncidentId) -> bool {
        let mut waiting = self.lock();
        let may_enter = waiting.len() < MAX_WAITING && !waiting.contains_key(&id);
        waiting.extend(may_enter.then_some((id, None)));
        may_enter
    }

    fn leave(&self, id: IncidentId) -> Option<PodEvidence> {
        self.lock().remove(&id).flatten()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<IncidentId, Option<PodEvidence>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The evidence that an incident lacks.
struct Wanted {
    event: Event,
    harm: Option<Harm>,
    only_chart: bool,
}

impl Wanted {
    fn of(incident: &Incident, handling: &Handling, now: Timestamp) -> Option<Wanted> {
        let event = handling.leading_event().filter(|_| lacks_evidence(incident, handling, now))?;
        Some(Wanted { event: event.clone(), harm: incident.harm(), only_chart: handling.seen.is_some() })
    }
}

/// Starts a task that collects evidence, unless the incident has current evidence. A task that must
/// wait for its turn also waits until the caller drops the result, after the look for the cause.
pub fn collect(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    now: Timestamp,
) -> Option<DropGuard> {
    let wanted = Wanted::of(incident, handling, now)?;
    let (healer, id, turns) = (healer.clone(), incident.id, healer.turns.of(Work::Evidence));
    if let Ok(turn) = turns.clone().try_acquire_owned() {
        tokio::spawn(async move {
            Box::pin(store(&healer, id, &wanted, None, now)).await;
            drop(turn);
        });
        return None;
    }
    if !healer.evidence.enter(id) {
        return None;
    }
    let handled = CancellationToken::new();
    let guard = handled.clone().drop_guard();
    tokio::spawn(async move {
        handled.cancelled().await;
        let _turn = turns.acquire_owned().await;
        Box::pin(store_later(&healer, id)).await;
    });
    Some(guard)
}

/// Reads the incident again, because it may have ended or changed while it waited.
async fn store_later(healer: &Healer, id: IncidentId) {
    let (known, now) = (healer.evidence.leave(id), healer.now());
    let stored = healer.ledger.incidents().incident(id).await.ok().flatten();
    if let Some(wanted) = stored.and_then(|(incident, handling)| Wanted::of(&incident, &handling, now)) {
        store(healer, id, &wanted, known, now).await;
    }
}

async fn store(healer: &Healer, id: IncidentId, wanted: &Wanted, known: Option<PodEvidence>, now: Timestamp) {
    // Store even an empty result, so that Petrel does not ask the cluster again.
    let seen = Box::pin(gather_evidence(healer, wanted, known, now)).await;
    if let Err(error) = healer.ledger.incidents().store_incident_evidence(id, seen).await {
        tracing::warn!(incident.id = %id, %error, "cannot store the evidence of an incident");
    }
    tokio::time::sleep(PAUSE).await;
}

fn lacks_evidence(incident: &Incident, handling: &Handling, now: Timestamp) -> bool {
    let is_outdated = |seen: &IncidentEvidence| {
        let mut times = NEW_CHARTS.iter().map(|age| incident.times.detected + *age);
        incident.harm().is_some() && times.any(|due| seen.at < due && due <= now)
    };
    incident.end.is_none() && handling.seen.as_ref().is_none_or(is_outdated)
}

async fn gather_evidence(
    healer: &Healer,
    Wanted { event, harm, only_chart }: &Wanted,
    known: Option<PodEvidence>,
    now: Timestamp,
) -> IncidentEvidence {
    let (subject, harm) = (&event.subject, *harm);
    let cluster = subject.cluster.as_deref().and_then(|name| healer.clusters.get(name).ok());
    let Some(cluster) = cluster else { return IncidentEvidence::none(now) };
    if *only_chart {
        let metric = or_nothing(metric(healer, &cluster, event, harm, now)).await;
        return IncidentEvidence { metric, ..IncidentEvidence::none(now) };
    }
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
    let found = async {
        if let Some(known) = known
            && let Some(about) = owner::object(Some(namespace), kind, name)
            && let Some(reasons) =
                stored_warnings(&healer.ledger, cluster.name(), &about, now - chart::PERIOD).await
        {
            return PodEvidence { reasons, ..known };
        }
        gather(&cluster, namespace, kind, name, subject.pod.as_deref()).await
    };
    let (found, metric, new) = tokio::join!(
        or_nothing(found),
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
