//! Reads OpenTelemetry attributes: converts their values,
//! and determines which object they describe.

use super::parts::decode;
use crate::intake::{
    AllowedClusters,
    fields::{LONGEST_NAME, MAX_LABELS, truncate_bytes},
    labels,
};
use jiff::Timestamp;
use ledger::{InventoryFilter, Ledger, LedgerError};
use model::WORKLOADS;
use model::event::{Subject, Workload};
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value as Any},
    resource::v1::Resource,
};
use patrol::{agent::workload_of, rule::LogSource};
use prost::bytes::Bytes;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, HashMap};
use text::secret::{HIDDEN, hide, is_secret_name};

/// OpenTelemetry attributes that have other names in rules.
const NAMES: [(&str, &str); 11] = [
    ("k8s.cluster.name", "cluster"),
    ("k8s.namespace.name", "namespace"),
    ("k8s.deployment.name", "deployment"),
    ("k8s.statefulset.name", "statefulset"),
    ("k8s.daemonset.name", "daemonset"),
    ("k8s.cronjob.name", "cronjob"),
    ("k8s.job.name", "job_name"),
    ("k8s.pod.name", "pod"),
    ("k8s.container.name", "container"),
    ("k8s.node.name", "node"),
    ("service.name", "service"),
];
/// Maximum number of services per message that Petrel looks up in the inventory.
pub(super) const MAX_SERVICES: usize = 1_000;
/// The prefixes that collectors use for the labels of pods.
const POD_LABELS: [&str; 2] = ["k8s.pod.labels.", "k8s.pod.label."];
/// Maximum size of all labels of a pod. Each finding of a log has a copy of them.
const POD_LABEL_BYTES: usize = 4 << 10;

/// Converts attributes to labels with the names that rules use. Many events repeat the attributes
/// of their resource, so the number and length of labels are limited.
pub(super) fn labels(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let short = attributes.into_iter().filter(|one| one.key.len() <= LONGEST_NAME);
    short.take(MAX_LABELS).filter_map(label).collect()
}

fn label(KeyValue { key, value: any, .. }: KeyValue) -> Option<(String, String)> {
    let name = NAMES.iter().find(|(known, _)| *known == key).map_or(key, |(_, name)| name.to_string());
    Some((name, truncate_bytes(&text(value(any?)), LONGEST_NAME)))
}

/// The program that has produced records. OpenTelemetry calls it a resource.
pub(super) struct Producer {
    pub labels: BTreeMap<String, String>,
    pub cluster: String,
    pub subject: Subject,
}

/// Decodes a resource. Only the attributes in [`NAMES`] name its cluster and object, because a
/// collector can set those. A program can neither overrule them nor push them out with others.
pub(super) fn producer(resource: Bytes, scope: AllowedClusters<'_>) -> Result<Producer, String> {
    let Resource { attributes, .. } = decode(resource)?;
    let is_known = |one: &KeyValue| NAMES.iter().any(|(known, _)| *known == one.key);
    let (known, others): (Vec<_>, Vec<_>) = attributes.into_iter().partition(is_known);
    let known: BTreeMap<String, String> = known.into_iter().filter_map(label).collect();
    let (cluster, named) = subject(&known, scope)?;
    if let Some(label) = &named.unknown_cluster {
        return Err(format!("{label} names no known cluster; add it to `aliases` of the [[intake]]"));
    }
    let labels = labels(others).into_iter().chain(known).collect();
    // No other label may name a cluster of another intake either.
    subject(&labels, scope)?;
    Ok(Producer { labels, cluster, subject: named })
}

/// Returns the cluster that the labels name, and the object in it.
/// Fails if the intake may not report data about this cluster.
fn subject(
    labels: &BTreeMap<String, String>,
    scope: AllowedClusters<'_>,
) -> Result<(String, Subject), String> {
    let subject = labels::subject(labels, scope).map_err(|foreign| foreign.to_string())?;
    match &subject.cluster {
        Some(cluster) => Ok((cluster.clone(), subject)),
        None => Err(
            "set the resource attribute `k8s.cluster.name`, because the [[intake]] lists several clusters"
                .into(),
        ),
    }
}

/// A service: its cluster, namespace and name.
type Service = (String, Option<String>, String);
/// Caches the namespace and the workload of each service in an OTLP message. `None` means that no
/// workload was found.
pub(super) type Services = HashMap<Service, Option<(Option<String>, Workload)>>;

/// Fills in the workload of `subject` if the inventory has exactly one workload with the service's
/// name. Returns `false` if the OTLP message names too many different services.
pub(super) async fn find_workload(
    ledger: &Ledger,
    services: &mut Services,
    subject: &mut Subject,
    service: Option<&String>,
) -> Result<bool, LedgerError> {
    let (Some(cluster), Some(service)) = (&subject.cluster, service) else { return Ok(true) };
    // No workload has NUL in its name, and PostgreSQL would refuse the query.
    if subject.workload.is_some() || subject.pod.is_some() || service.contains('\0') {
        return Ok(true);
    }
    let key = (cluster.clone(), subject.namespace.clone(), service.clone());
    if !services.contains_key(&key) {
        if services.len() == MAX_SERVICES {
            return Ok(false);
        }
        let filter = InventoryFilter {
            clusters: vec![cluster.clone()],
            kinds: WORKLOADS.to_strings(),
            namespace: subject.namespace.clone(),
            name: Some(service.clone()),
            limit: 2,
            ..InventoryFilter::default()
        };
        let workload = match &ledger.inventory().list(&filter).await?[..] {
            [found] => {
                let workload = Workload { kind: found.kind.clone(), name: found.name.clone() };
                Some((found.namespace.clone(), workload))
            }
            _ => None,
        };
        services.insert(key.clone(), workload);
    }
    if let Some((namespace, workload)) = services[&key].clone() {
        (subject.namespace, subject.workload) = (namespace, Some(workload));
    }
    Ok(true)
}

/// Returns the fields by which log rules select logs. All pods of a workload share one log,
/// because Petrel does not learn from OpenTelemetry when a pod has ended.
pub(super) fn source(labels: &BTreeMap<String, String>, subject: Subject) -> LogSource {
    let label = |name: &str| labels.get(name).cloned();
    let mut source = subject.pod.as_deref().map(workload_of).unwrap_or_default();
    if let Some(workload) = subject.workload {
        source.insert("workload".into(), workload.name);
        source.insert("kind".into(), workload.kind);
    }
    let others = [
        ("workload", label("service")),
        ("release", label("service.version")),
        ("namespace", subject.namespace),
        ("container", label("container")),
    ];
    for (name, value) in others {
        if let Some(value) = value {
            source.entry(name.into()).or_insert(value);
        }
    }
    let of_pod = |name: &str| POD_LABELS.iter().find_map(|start| name.strip_prefix(start)).map(String::from);
    let mut room = POD_LABEL_BYTES;
    for (name, value) in labels.iter().filter_map(|(name, value)| Some((of_pod(name)?, value))) {
        if let Some(left) = room.checked_sub(name.len() + value.len()) {
            room = left;
            source.insert(format!("labels.{name}"), value.clone());
        }
    }
    // Senders choose these texts freely, and Petrel stores them.
    for (name, value) in &mut source {
        *value = if is_secret_name(name) { HIDDEN.into() } else { hide(value) };
    }
    source
}

/// Converts attributes to the members of a JSON object.
pub(super) fn members(attributes: Vec<KeyValue>) -> Map<String, Value> {
    attributes.into_iter().filter_map(|one| Some((one.key, value(one.value?)))).collect()
}

pub(super) fn value(any: AnyValue) -> Value {
    match any.value {
        Some(Any::StringValue(text)) => text.into(),
        Some(Any::BoolValue(value)) => value.into(),
        Some(Any::IntValue(number)) => number.into(),
        Some(Any::DoubleValue(number)) => number.into(),
        Some(Any::ArrayValue(list)) => list.values.into_iter().map(value).collect(),
        Some(Any::KvlistValue(list)) => members(list.values).into(),
        Some(Any::BytesValue(bytes)) => String::from_utf8_lossy(&bytes).into(),
        // String table indices are only valid in OpenTelemetry profiles.
        Some(Any::StringValueStrindex(_)) | None => "".into(),
    }
}

/// Returns a text unchanged, and any other value as JSON.
pub(super) fn text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

/// Converts a time in nanoseconds. Returns `None` if the sender did not set it.
pub(super) fn time(unix_nano: u64) -> Option<Timestamp> {
    Timestamp::from_nanosecond(i128::from(unix_nano)).ok().filter(|_| unix_nano > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_of_a_log_keeps_no_secrets() {
        let labels = [
            ("service", "postgres://app:hunter2@db"),
            ("container", "token=hunter2"),
            ("k8s.pod.labels.api-token", "hunter2"),
        ];
        let labels = labels.map(|(name, value)| (name.to_string(), value.to_string())).into();
        let source = format!("{:?}", source(&labels, Subject::default()));
        assert!(source.contains("postgres://app") && !source.contains("hunter2"), "{source}");
    }

    #[test]
    fn the_labels_of_a_pod_have_a_limited_size() {
        let labels = (0..120).map(|at| (format!("k8s.pod.labels.l{at:03}"), "x".repeat(252))).collect();
        assert_eq!(source(&labels, Subject::default()).len(), 16);
    }
}
