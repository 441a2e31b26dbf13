//! Converts OpenTelemetry metrics to events,
//! if a rule refers to them: `on event "queue.size" where labels.value > 100`.

use super::{
    message::{MAX_RECORDS, OtlpMessage, RejectedRecords, ResourceRecords, SEND_LESS},
    parts::{decode, parts},
    resource::{MAX_SERVICES, Producer, Services, find_workload, labels, producer, time},
};
use crate::objective;
use crate::{
    healer::Healer,
    intake::{
        self, AllowedClusters, Batch, Deduplicate, IntakeContext, fields::bounded, kubernetes::watcher_event,
        store_events,
    },
};
use actions::watcher::ProblemKind;
use jiff::{SignedDuration, Timestamp};
use ledger::LedgerError;
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject};
use opentelemetry_proto::tonic::{
    common::v1::KeyValue,
    metrics::v1::{
        ExponentialHistogramDataPoint, HistogramDataPoint, NumberDataPoint, SummaryDataPoint,
        number_data_point::Value,
    },
};
use prost::bytes::Bytes;
use std::collections::BTreeMap;

/// Protobuf field numbers for the values of a metric, by the kind of the metric.
const GAUGE: usize = 5;
const SUM: usize = 7;
const HISTOGRAM: usize = 9;
const EXPONENTIAL: usize = 10;
const SUMMARY: usize = 11;
/// Maximum number of values per message that may create an event.
const MAX_EVENTS: usize = 1_000;
/// The annotation that contains the time of the last value.
const MEASURED: &str = "measured";
/// Minimum time between two events about the same problem.
const AGAIN: SignedDuration = SignedDuration::from_mins(5);
/// A problem ends if no value arrives for this long.
const SILENT: SignedDuration = SignedDuration::from_mins(15);

fn source(cluster: &str) -> String {
    format!("otlp/{cluster}")
}

/// The events that a message causes.
#[derive(Default)]
struct NewEvents {
    /// The active problems of each cluster.
    active: BTreeMap<String, BTreeMap<Fingerprint, Event>>,
    events: BTreeMap<Fingerprint, Event>,
    rejected: RejectedRecords,
}

impl NewEvents {
    /// Decides whether a value becomes an event.
    /// If a series has several values, only the last one counts.
    async fn add(
        &mut self,
        healer: &Healer,
        cluster: String,
        event: Event,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        if !self.active.contains_key(&cluster) {
            let known =
                healer.ledger.signals().active_reports(&cluster, &source(&cluster), now).await?.into_iter();
            let known = known.map(|event| (event.fingerprint, event)).collect();
            self.active.insert(cluster.clone(), known);
        }
        let is_problem = !healer.rules.current().matching(&event).is_empty();
        let series = event.fingerprint;
        self.events.remove(&series);
        match next(self.active[&cluster].get(&series), event, is_problem) {
            Some(_) if self.events.len() == MAX_EVENTS => {
                self.rejected.add(1, format!("more than {MAX_EVENTS} values match rules; {SEND_LESS}"));
            }
            Some(event) => drop(self.events.insert(series, event)),
            None => {}
        }
        Ok(())
    }
}

/// Stores an event when a metric matches a rule, and another event when it stops matching.
pub(super) async fn receive(
    healer: &Healer,
    intake: &str,
    message: OtlpMessage,
    context: IntakeContext<'_>,
) -> Result<RejectedRecords, LedgerError> {
    let (rules, mut news, mut count) = (healer.rules.current(), NewEvents::default(), 0);
    let mut services = Services::new();
    for ResourceRecords { resource, records } in message.groups {
        let own = match producer(resource, context.scope) {
            Ok(own) => own,
            Err(why) => {
                news.rejected.add(records.iter().flat_map(points).count(), why);
                continue;
            }
        };
        let mut about = own.subject.clone();
        let wanted = |metric: Bytes| {
            let name = parts(metric.clone(), 1).flatten().next()?;
            let name = std::str::from_utf8(&name)
                .ok()
                .filter(|name| rules.has(Origin::Event, name) && !is_own_event(name))?;
            Some((name.to_string(), metric))
        };
        let wanted: Vec<(String, Bytes)> = records.into_iter().filter_map(wanted).collect();
        if !wanted.is_empty()
            && !find_workload(&healer.ledger, &mut services, &mut about, own.labels.get("service")).await?
        {
            let count = wanted.iter().flat_map(|(_, metric)| points(metric)).count();
            news.rejected.add(count, format!("more than {MAX_SERVICES} services; {SEND_LESS}"));
            continue;
        }
        for (name, metric) in &wanted {
            for (kind, point) in points(metric) {
                // Yield, so that a large message does not block other tasks.
                tokio::task::coop::consume_budget().await;
                count += 1;
                if count > MAX_RECORDS {
                    news.rejected.add(1, format!("more than {MAX_RECORDS} values; {SEND_LESS}"));
                    continue;
                }
                match event(name, kind, point, &own, &about, context) {
                    Ok(Some((cluster, event))) => news.add(healer, cluster, event, context.received).await?,
                    Ok(None) => {}
                    Err(why) => news.rejected.add(1, why),
                }
            }
        }
    }
    // Store each event under its own source. Otherwise the next message would not find it until it
    // has been applied, and could miss a recovery.
    let mut by_source: BTreeMap<String, Vec<Event>> = BTreeMap::new();
    for event in news.events.into_values() {
        by_source.entry(event.source.clone()).or_default().push(event);
    }
    for (source, events) in by_source {
        let batch = Batch { events, source: Some(source), ..Batch::default() };
        store_events(healer, intake, Deduplicate::ById, batch, context.received).await?;
    }
    Ok(news.rejected)
}

/// Ends problems if their metrics no longer arrive.
pub(super) async fn end_silent(healer: &Healer, now: Timestamp) -> Result<(), LedgerError> {
    for cluster in healer.ledger.signals().reported_clusters(&source(""), &[]).await? {
        let active = healer.ledger.signals().active_reports(&cluster, &source(&cluster), now).await?;
        let silent = active.into_iter().filter(|event| now.duration_since(measured(event)) > SILENT);
        let ended: Vec<_> = silent.map(|event| watcher_event(ended(&event, measured(&event), now))).collect();
        healer.ledger.signals().receive_events(&source(&cluster), &ended, now).await?;
    }
    Ok(())
}

/// A data point of a metric. Histograms and summaries have several values.
struct Point {
    attributes: Vec<KeyValue>,
    at: u64,
    values: Vec<(&'static str, f64)>,
}

/// Returns the encoded data points of a metric, each with the field number of its kind.
fn points(metric: &Bytes) -> impl Iterator<Item = (usize, Bytes)> {
    [GAUGE, SUM, HISTOGRAM, EXPONENTIAL, SUMMARY].into_iter().flat_map(|kind| {
        let data = parts(metric.clone(), kind).flatten();
        data.flat_map(|data| parts(data, 1).flatten()).map(move |point| (kind, point))
    })
}

impl Point {
    /// Decodes a data point. Returns `None` if it has no value.
    fn read(kind: usize, point: Bytes) -> Result<Option<Point>, String> {
        let many = |attributes, at, count: u64, sum, min, max| {
            let values = [("count", Some(count as f64)), ("sum", sum), ("min", min), ("max", max)];
            let values = values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
            Some(Point { attributes, at, values })
        };
        Ok(match kind {
            HISTOGRAM => {
                let one: HistogramDataPoint = decode(point)?;
                many(one.attributes, one.time_unix_nano, one.count, one.sum, one.min, one.max)
            }
            EXPONENTIAL => {
                let one: ExponentialHistogramDataPoint = decode(point)?;
                many(one.attributes, one.time_unix_nano, one.count, one.sum, one.min, one.max)
            }
            SUMMARY => {
                let one: SummaryDataPoint = decode(point)?;
                many(one.attributes, one.time_unix_nano, one.count, Some(one.sum), None, None)
            }
            _ => {
                let NumberDataPoint { attributes, time_unix_nano: at, value, .. } = decode(point)?;
                let value = value.map(|value| match value {
                    Value::AsDouble(number) => number,
                    Value::AsInt(number) => number as f64,
                });
                value.map(|value| Point { attributes, at, values: vec![("value", value)] })
            }
        })
    }
}

/// Converts a data point to an event, and returns it with its cluster. `about` is the subject of
/// the producer, with the workload of its service.
fn event(
    name: &str,
    kind: usize,
    point: Bytes,
    own: &Producer,
    about: &Subject,
    context: IntakeContext<'_>,
) -> Result<Option<(String, Event)>, String> {
    let Some(point) = Point::read(kind, point)? else { return Ok(None) };
    let mut all = labels(point.attributes);
    let (cluster, subject) = (own.cluster.clone(), subject_of_point(name, &all, own, about)?);
    all.extend(own.labels.clone());
    // No label may name a cluster of another intake.
    intake::labels::subject(&all, context.scope).map_err(|foreign| foreign.to_string())?;
    let series = all.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let fingerprint = Fingerprint::new(Origin::Event, name, &cluster, series);
    let text: Vec<String> = point.values.iter().map(|(name, value)| format!("{name} {value}")).collect();
    all.extend(point.values.into_iter().map(|(name, value)| (name.to_string(), value.to_string())));
    // Replace a timestamp in the future by the time of arrival. Otherwise all later values would
    // look outdated.
    let at = time(point.at).map_or(context.received, |at| at.min(context.received));
    let event = Event {
        id: format!("{fingerprint}/{at}"),
        source: source(&cluster),
        origin: Origin::Event,
        name: name.into(),
        severity: Severity::WARNING,
        state: EventState::Firing,
        started: at,
        ended: None,
        subject,
        labels: bounded(all),
        annotations: [(MEASURED.to_string(), at.to_string())].into(),
        evidence: vec![Evidence {
            title: "summary".into(),
            text: format!("{name}: {}", text.join(", ")),
            link: false,
        }],
        trace: None,
        fingerprint,
    };
    Ok(Some((cluster, event)))
}

/// Returns the object that a data point with these labels is about. A program chooses the labels of
/// its points, so they cannot overrule the pod or workload that a collector has named.
fn subject_of_point(
    metric: &str,
    point: &BTreeMap<String, String>,
    own: &Producer,
    about: &Subject,
) -> Result<Subject, String> {
    let named =
        intake::labels::subject(point, AllowedClusters::Any(None)).map_err(|foreign| foreign.to_string())?;
    let (has_pod, has_workload) = (named.pod.is_some(), named.workload.is_some());
    let sender = own.subject.clone();
    if sender.pod.is_none() && sender.workload.is_none() {
        if about.workload.is_some() && !has_pod && !has_workload && named.node.is_none() {
            return Ok(about.clone());
        }
        let (namespace, node) = (sender.namespace.or(named.namespace), sender.node.or(named.node));
        return Ok(Subject { cluster: sender.cluster, namespace, node, ..named });
    }
    // Exporters such as kube-state-metrics report on others. No rule may act on the exporter.
    let is_other = (has_pod || has_workload) && named.namespace != sender.namespace
        || has_pod && named.pod != sender.pod
        || has_workload && named.workload != sender.workload;
    if named.namespace.is_some() && is_other {
        return Err(format!(
            "a value of {metric} is about another object than its sender; use an alert for it"
        ));
    }
    Ok(sender)
}

/// Returns the event to store for a new value of a metric, or `None` if nothing has changed.
/// `known` is the last event of the active alert, if there is one.
fn next(known: Option<&Event>, new: Event, is_problem: bool) -> Option<Event> {
    let Some(known) = known else { return is_problem.then_some(new) };
    let (at, before) = (new.started, measured(known));
    match is_problem {
        _ if at <= before => None,
        true if at.duration_since(before) < AGAIN => None,
        true => Some(Event { started: known.started, ..new }),
        false => Some(ended(known, at, at)),
    }
}

fn measured(event: &Event) -> Timestamp {
    event.annotations.get(MEASURED).and_then(|at| at.parse().ok()).unwrap_or(event.started)
}

/// Returns an event that ends a problem. `last` is the time of the last value.
fn ended(event: &Event, last: Timestamp, at: Timestamp) -> Event {
    let id = format!("{}/{last}/ended", event.fingerprint);
    Event { id, state: EventState::Resolved, ended: Some(at), ..event.clone() }
}

/// Whether Petrel itself reports events of this name. Programs must not forge them with a metric.
fn is_own_event(name: &str) -> bool {
    ProblemKind::ALL.map(ProblemKind::name).contains(&name)
        || objective::EVENTS.contains(&name)
        || [crate::checks::CPU_AT_LIMIT, crate::checks::AGENT_STOPPED, crate::checks::endpoints::NO_ENDPOINTS]
            .contains(&name)
        || crate::verdict::EVENTS.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_cannot_have_the_name_of_an_event_of_petrel() {
        assert_eq!(["NodeNotReady", "ErrorBudgetBurn", "queue.size"].map(is_own_event), [true, true, false]);
    }
}
