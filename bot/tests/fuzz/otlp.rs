//! Fuzzes messages of OpenTelemetry.

use crate::mutant::fuzz;
use heal::intake::{
    AllowedClusters, IntakeContext,
    otlp::{Encoding, OtlpMessage, Records, Signal},
};
use jiff::Timestamp;

const MESSAGES: &[&str] = &[
    r#"{"resourceLogs":[{"resource":{"attributes":[{"key":"k8s.pod.name","value":{"stringValue":"web-0"}}]},"scopeLogs":[{"logRecords":[
        {"timeUnixNano":"1769860800000000000","severityNumber":17,"body":{"stringValue":"{\"msg\":\"lost\"}"},"attributes":[{"key":"a","value":{"intValue":"7"}}]}]}]}]}"#,
    r#"{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"5b8efff798038103d269b633813fc60c","name":"POST /pay","startTimeUnixNano":"9","endTimeUnixNano":"1",
        "status":{"code":2},"events":[{"attributes":[{"key":"exception.message","value":{"arrayValue":{"values":[{"boolValue":true}]}}}]}]}]}]}]}"#,
    r#"{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"queue.size","gauge":{"dataPoints":[{"asDouble":97.5,"timeUnixNano":"1769860800000000000"}]}}]}]}]}"#,
];

#[test]
fn data_from_opentelemetry_is_read_or_refused() {
    let context =
        IntakeContext { scope: AllowedClusters::Any(Some("prod")), received: Timestamp::UNIX_EPOCH };
    let read = |signal, encoding, text: &str| {
        let Ok(message) = OtlpMessage::read(signal, encoding, text.as_bytes().to_vec().into()) else {
            return false;
        };
        if signal == Signal::Metrics {
            return true;
        }
        for lines in Records::read(message, context).logs.into_values().flatten() {
            assert!(lines.text.ends_with('\n') && lines.cluster == "prod", "{lines:?}");
        }
        true
    };
    let signals = [Signal::Logs, Signal::Traces, Signal::Metrics];
    assert!(signals.iter().zip(MESSAGES).all(|(signal, text)| read(*signal, Encoding::Json, text)));
    fuzz!(MESSAGES, |text: &str| {
        for signal in signals {
            read(signal, Encoding::Json, text);
            read(signal, Encoding::Protobuf, text);
        }
    });
}
