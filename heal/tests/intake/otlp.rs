//! Tests how OpenTelemetry data becomes log lines for log rules.

use heal::intake::{
    AllowedClusters, IntakeContext,
    otlp::{Encoding, OtlpMessage, Records, Signal},
};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use prost::Message as _;
use serde_json::{Value, json};

/// The time 2026-01-31T12:00:00Z in nanoseconds.
const TIME: &str = "1769860800000000000";

fn attributes(pairs: &[(&str, &str)]) -> Value {
    pairs.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect()
}

fn read(signal: Signal, encoding: Encoding, body: &[u8]) -> Records {
    let (clusters, configured) = (["prod".to_string()], &["staging".to_string()]);
    let naming = heal::intake::ClusterNaming::USUAL;
    let scope = AllowedClusters::Intake { name: "collector", clusters: &clusters, configured, naming };
    let context = IntakeContext { scope, received: "2026-01-31T12:00:09Z".parse().unwrap() };
    Records::read(OtlpMessage::read(signal, encoding, body.to_vec().into()).unwrap(), context)
}

fn logs(resource: &[(&str, &str)], records: Value) -> Value {
    json!({"resourceLogs": [{"resource": {"attributes": attributes(resource)}, "scopeLogs": [{"logRecords": records}]}]})
}

#[test]
fn log_records_become_lines_that_log_rules_understand() {
    let of_file = json!({
        "timeUnixNano": TIME, "body": {"stringValue": "level=error msg=\"lost the database\""},
        "attributes": attributes(&[("log.iostream", "stderr"), ("log.file.path", "/var/log/pods/x")]),
    });
    let of_program = json!({
        "observedTimeUnixNano": TIME, "severityNumber": 17, "body": {"stringValue": "timeout\nat main"},
        "attributes": [{"key": "http.status", "value": {"intValue": "503"}}],
    });
    let pod = [
        ("k8s.namespace.name", "shop"),
        ("k8s.pod.name", "checkout-7d4b9c8f5d-x2x7k"),
        ("k8s.pod.labels.app", "checkout"),
        ("service.name", "other"),
    ];
    let body = logs(&pod, json!([of_file, of_program]));
    let found = read(Signal::Logs, Encoding::Json, body.to_string().as_bytes());
    let lines = &found.logs.values().next().unwrap()[0];
    assert_eq!(
        lines.text,
        "2026-01-31T12:00:00Z stdout F level=error msg=\"lost the database\"\n\
         2026-01-31T12:00:00Z stdout F {\"http.status\":503,\"level\":\"error\",\"msg\":\"timeout\\nat main\"}\n"
    );
    let source = [
        ("labels.app", "checkout"),
        ("namespace", "shop"),
        ("release", "7d4b9c8f5d"),
        ("workload", "checkout"),
    ];
    assert_eq!(lines.source, source.map(|(name, value)| (name.to_string(), value.to_string())).into());

    let message: ExportLogsServiceRequest = serde_json::from_value(body).unwrap();
    let same = read(Signal::Logs, Encoding::Protobuf, &message.encode_to_vec());
    assert_eq!(format!("{same:?}"), format!("{found:?}"));
}

#[test]
fn only_spans_with_an_error_become_lines() {
    let span = |status: Value| {
        json!({
            "name": "POST /pay", "startTimeUnixNano": TIME, "endTimeUnixNano": "1769860801500000000",
            "status": status, "events": [{"attributes": attributes(&[("exception.message", "card declined")])}],
        })
    };
    let spans = json!([span(json!({"code": 2})), span(json!({"code": 1})), span(json!({}))]);
    let resource = json!({"attributes": attributes(&[("service.name", "checkout")])});
    let body = json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]});
    let found = read(Signal::Traces, Encoding::Json, body.to_string().as_bytes());
    assert_eq!(
        found.logs.values().next().unwrap()[0].text,
        "2026-01-31T12:00:01.5Z stdout F {\"duration\":\"1.5s\",\"level\":\"error\",\
         \"msg\":\"POST /pay failed: card declined\",\"operation\":\"POST /pay\"}\n"
    );
}

#[test]
fn records_of_other_clusters_are_rejected() {
    let record = json!({"body": {"stringValue": "x"}});
    let body = logs(&[("k8s.cluster.name", "staging")], json!([record, record]));
    let found = read(Signal::Logs, Encoding::Json, body.to_string().as_bytes());
    assert_eq!((found.logs.len(), found.rejected.count), (0, 2));
    assert!(found.rejected.why.contains("may only report events of prod"), "{}", found.rejected.why);
}

/// Returns a Protobuf message with `count` empty messages in the field with this number.
fn empty(number: u8, count: usize) -> Vec<u8> {
    [number << 3 | 2, 0].repeat(count)
}

/// Returns a Protobuf message that contains `bytes` in the field with this number.
fn field(number: u8, bytes: Vec<u8>) -> Vec<u8> {
    let mut message = vec![number << 3 | 2];
    prost::encode_length_delimiter(bytes.len(), &mut message).unwrap();
    [message, bytes].concat()
}

/// Returns the peak memory usage of this process in MiB.
fn peak() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse::<usize>().unwrap() / 1024
}

#[test]
fn millions_of_empty_records_are_refused_before_they_need_memory() {
    let logs = |records| field(1, field(2, records));
    let message = |records| OtlpMessage::read(Signal::Logs, Encoding::Protobuf, logs(records).into());
    assert!(message(empty(2, 100_000)).is_ok());
    let refused = message(empty(2, 8_000_000)).unwrap_err().to_string();
    assert!(refused.contains("more than 100000 records; set `send_batch_max_size"), "{refused}");
    let spans = |count| {
        let spans = "{},".repeat(count);
        let json = format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{spans}{{}}]}}]}}]}}"#);
        OtlpMessage::read(Signal::Traces, Encoding::Json, json.into()).unwrap_err().to_string()
    };
    assert!(spans(240_000).contains("more than 100000 records"));
    let refused = spans(5_000_000);
    assert!(refused.contains("more than 500000 values"), "{refused}");

    // The size of each record is limited too, because attributes also need memory.
    let many = |count| field(2, empty(6, count));
    let records = [many(8_000_000), many(500_000), many(500_000)].concat();
    let found = read(Signal::Logs, Encoding::Protobuf, &logs(records));
    assert_eq!((found.logs.len(), found.rejected.count), (1, 1), "{}", found.rejected.why);
    assert!(peak() < 200, "{} MiB for messages of 16 MiB", peak());
}
