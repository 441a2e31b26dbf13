//! What KEDA reads in a ScaledObject, and what it reports there.
//!
//! The names and types come from <https://github.com/kedacore/keda/tree/main/pkg/scalers>.

use super::StatusCondition;
use super::scaler_target::TargetType::{self, Amount, Decimal, Percentage, Whole};
use serde_json::Value;

/// The field that holds the target, its type, and the scalers that have it.
const TARGETS: &[(&str, TargetType, &[&str])] = &[
    ("blobCount", Whole, &["azure-blob"]),
    ("changeFeedLagThreshold", Whole, &["azure-cosmosdb"]),
    ("depthThreshold", Whole, &["nsq"]),
    ("desiredReplicas", Whole, &["cron"]),
    ("lagThreshold", Whole, &["apache-kafka", "kafka", "liiklus", "nats-jetstream"]),
    ("listLength", Whole, &["redis", "redis-cluster", "redis-sentinel"]),
    ("messageCount", Whole, &["azure-servicebus"]),
    ("msgBacklogThreshold", Whole, &["pulsar"]),
    ("objectCount", Whole, &["openstack-swift"]),
    ("queryValue", Decimal, &["arangodb", "mongodb", "mysql"]),
    ("queryValue", Whole, &["couchdb"]),
    ("queueDepth", Whole, &["ibmmq"]),
    ("queueLength", Whole, &["artemis-queue", "aws-sqs-queue", "azure-queue"]),
    ("shardCount", Whole, &["aws-dynamodb-streams", "aws-kinesis-stream"]),
    ("targetMetricValue", Decimal, &["aws-cloudwatch", "huawei-cloudeye"]),
    ("targetObjectCount", Whole, &["gcp-storage"]),
    ("targetPipelinesQueueLength", Whole, &["azure-pipelines"]),
    ("targetQueryValue", Decimal, &["clickhouse", "postgresql", "solr"]),
    ("targetQueryValue", Whole, &["cassandra"]),
    ("targetQueueSize", Whole, &["activemq", "temporal"]),
    ("targetValue", Decimal, &["azure-app-insights", "azure-monitor", "gcp-spanner", "gcp-stackdriver"]),
    ("targetValue", Decimal, &["elastic-forecast", "elasticsearch", "opensearch", "splunk-observability"]),
    ("targetValue", Decimal, &["kubernetes-resource", "metrics-api", "mssql", "solarwinds"]),
    ("targetValue", Whole, &["aws-dynamodb", "splunk"]),
    ("targetWorkflowQueueLength", Whole, &["github-runner"]),
    ("threshold", Decimal, &["azure-data-explorer", "azure-log-analytics", "openstack-metric"]),
    ("threshold", Decimal, &["dynatrace", "graphite", "loki", "new-relic", "predictkube", "prometheus"]),
    ("threshold", Decimal, &["sumologic"]),
    ("thresholdValue", Decimal, &["influxdb"]),
    ("unprocessedEventThreshold", Whole, &["azure-eventhub"]),
    ("value", Decimal, &["beanstalkd", "etcd", "gcp-cloudtasks", "gcp-pubsub", "kubernetes-workload"]),
];
/// A trigger of Solace has one metric for each of these fields that it sets.
const SOLACE: [&str; 7] = [
    "messageCountTarget",
    "messageSpoolUsageTarget",
    "messageReceiveRateTarget",
    "aggregatedClientTxByteRateTarget",
    "aggregatedClientAverageTxByteRateTarget",
    "aggregatedClientTxMsgRateTarget",
    "aggregatedClientAverageTxMsgRateTarget",
];

/// Returns true for a trigger on the usage of pods, which cannot start a workload without pods.
pub(super) fn measures_pods(trigger: &Value) -> bool {
    trigger["type"] == "cpu" || trigger["type"] == "memory"
}

/// Returns the fields of a trigger's `metadata` that hold its targets, also if the trigger leaves
/// them to their default. Returns none if the scaler has a fixed target, or Petrel cannot tell.
pub(super) fn target_fields(trigger: &Value) -> Vec<(&'static str, TargetType)> {
    let (kind, metadata) = (trigger["type"].as_str().unwrap_or_default(), &trigger["metadata"]);
    let has = |field: &str| metadata[field].as_str().is_some_and(|value| !matches!(value, "" | "0"));
    vec![match kind {
        "cpu" | "memory" => {
            let is_amount = trigger["metricType"] == "AverageValue" || metadata["type"] == "AverageValue";
            ("value", if is_amount { Amount } else { Percentage })
        }
        "datadog" if has("queryValue") && !has("targetValue") => ("queryValue", Decimal),
        "datadog" => ("targetValue", Decimal),
        "gcp-pubsub" if has("subscriptionSize") => ("subscriptionSize", Decimal),
        "rabbitmq" => (if has("mode") { "value" } else { "queueLength" }, Decimal),
        "redis-streams" | "redis-cluster-streams" | "redis-sentinel-streams" => {
            let of_group = if has("lagCount") { "lagCount" } else { "pendingEntriesCount" };
            (if has("consumerGroup") { of_group } else { "streamLength" }, Whole)
        }
        "solace-event-queue" | "solace-direct-messaging" => {
            return SOLACE.into_iter().filter(|field| has(field)).map(|field| (field, Whole)).collect();
        }
        _ => match TARGETS.iter().find(|(.., scalers)| scalers.contains(&kind)) {
            Some(&(field, of_type, _)) => (field, of_type),
            // External and newer scalers mostly reuse the names of the others.
            None => {
                let mut fields: Vec<&str> = TARGETS.iter().map(|row| row.0).filter(|one| has(one)).collect();
                fields.dedup();
                return fields.into_iter().map(|field| (field, Decimal)).collect();
            }
        },
    }]
}

/// Reads a switch among the annotations. KEDA counts every value as true that Go does not read as
/// false.
pub(super) fn is_on(annotation: Option<&str>) -> bool {
    annotation.is_some_and(|value| !matches!(value, "0" | "f" | "F" | "false" | "False" | "FALSE"))
}

/// The condition `Ready` of a ScaledObject.
#[derive(Debug, PartialEq, Eq)]
pub enum KedaReport {
    Missing,
    Ready,
    /// KEDA cannot use the `spec`, and leaves the HPA as it is.
    Refused(Option<String>),
    /// KEDA has accepted the `spec`, but something else fails, such as the source of a trigger.
    Failing(Option<String>),
}

impl KedaReport {
    pub fn of(scaled_object: &Value) -> KedaReport {
        let ready = StatusCondition::all(scaled_object).into_iter().find(|one| one.name == "Ready");
        let Some(ready) = ready else { return KedaReport::Missing };
        match ready.reason.as_deref() {
            _ if ready.status == "True" => KedaReport::Ready,
            None => KedaReport::Missing,
            Some("ScaledObjectCheckFailed") => KedaReport::Refused(ready.message),
            Some(_) => KedaReport::Failing(ready.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_target_of_a_trigger_is_the_field_that_its_scaler_reads() {
        for (kind, metadata, expected) in [
            ("pulsar", json!({}), vec![("msgBacklogThreshold", Whole)]),
            ("cassandra", json!({"targetQueryValue": "1"}), vec![("targetQueryValue", Whole)]),
            ("postgresql", json!({"targetQueryValue": "1"}), vec![("targetQueryValue", Decimal)]),
            ("rabbitmq", json!({}), vec![("queueLength", Decimal)]),
            ("rabbitmq", json!({"mode": "MessageRate", "value": "1"}), vec![("value", Decimal)]),
            ("datadog", json!({"queryValue": "1"}), vec![("queryValue", Decimal)]),
            ("redis-streams", json!({"pendingEntriesCount": "1"}), vec![("streamLength", Whole)]),
            ("redis-streams", json!({"consumerGroup": "a"}), vec![("pendingEntriesCount", Whole)]),
            ("redis-streams", json!({"consumerGroup": "a", "lagCount": "1"}), vec![("lagCount", Whole)]),
            (
                "solace-event-queue",
                json!({"messageCountTarget": "1", "messageSpoolUsageTarget": "0", "messageReceiveRateTarget": "2"}),
                vec![("messageCountTarget", Whole), ("messageReceiveRateTarget", Whole)],
            ),
            ("external", json!({"targetValue": "1"}), vec![("targetValue", Decimal)]),
            ("selenium-grid", json!({"activationThreshold": "1"}), vec![]),
        ] {
            assert_eq!(target_fields(&json!({"type": kind, "metadata": metadata})), expected, "{kind}");
        }
    }
}
