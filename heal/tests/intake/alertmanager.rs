//! Tests how webhook messages of Alertmanager and Grafana become events.

use super::{context, only};
use heal::intake::{LONGEST_VALUE, alertmanager::read};
use model::event::{Event, EventState};
use proptest::prelude::*;
use serde_json::{Value, json};

pub const ALERTMANAGER: &str = r##"{
  "receiver": "petrel", "status": "firing",
  "alerts": [
    {"status": "firing",
     "labels": {"alertname": "KubePodCrashLooping", "namespace": "shop", "pod": "checkout-7d9f8b6c5-abcde", "container": "app",
                "severity": "critical", "prometheus": "monitoring/k8s"},
     "annotations": {"summary": "Pod is crash looping.", "runbook_url": "https://runbooks.example/crash", "odd": "javascript:alert(1)"},
     "startsAt": "2026-02-03T04:00:00.123Z", "endsAt": "0001-01-01T00:00:00Z",
     "generatorURL": "http://prometheus.example/graph?g0.expr=up", "fingerprint": "c5a9d5e5ffcd5b3e"},
    {"status": "resolved",
     "labels": {"alertname": "HighLatency", "namespace": "shop", "deployment": "checkout", "cluster": "prod-us"},
     "annotations": {}, "startsAt": "2026-02-03T03:00:00Z", "endsAt": "2026-02-03T03:30:00Z", "generatorURL": "", "fingerprint": "aa"}
  ],
  "groupLabels": {"alertname": "x"}, "commonLabels": {}, "commonAnnotations": {},
  "externalURL": "http://alertmanager.example", "version": "4", "groupKey": "{}:{alertname=\"x\"}", "truncatedAlerts": 7
}"##;

const GRAFANA: &str = r##"{
  "receiver": "petrel", "status": "firing", "orgId": 1, "version": "1", "groupKey": "k", "truncatedAlerts": 0, "title": "[FIRING:1]",
  "state": "alerting", "message": "x", "externalURL": "https://grafana.example/", "groupLabels": {}, "commonLabels": {}, "commonAnnotations": {},
  "alerts": [{"status": "firing", "labels": {"alertname": "disk", "node": "worker-7"}, "annotations": {"summary": "full"},
    "startsAt": "2026-02-03T05:00:00+01:00", "endsAt": "0001-01-01T00:00:00Z", "generatorURL": "https://grafana.example/g",
    "fingerprint": "57c6d9296de2ad39", "silenceURL": "https://grafana.example/s", "dashboardURL": "https://grafana.example/d",
    "panelURL": "", "values": {"A": 97.0}, "valueString": "[ var='A' labels={} value=97 ]"}]
}"##;

fn message(alerts: Value) -> Vec<u8> {
    serde_json::to_vec(&json!({"version": "4", "alerts": alerts})).unwrap()
}

fn alert(labels: Value) -> Value {
    json!({"status": "firing", "labels": labels, "startsAt": "2026-02-03T04:00:00Z"})
}

fn event(labels: Value) -> Event {
    only(read(&message(json!([alert(labels)])), context()).unwrap().events)
}

#[test]
fn a_message_of_alertmanager_becomes_events() {
    let batch = read(ALERTMANAGER.as_bytes(), context()).unwrap();
    assert_eq!((batch.truncated, batch.refused.len()), (7, 0));
    insta::assert_debug_snapshot!(batch.events);
}

#[test]
fn a_message_of_grafana_becomes_events() {
    insta::assert_debug_snapshot!(only(read(GRAFANA.as_bytes(), context()).unwrap().events));
}

#[test]
fn a_malformed_alert_does_not_affect_the_others() {
    let no_name = alert(json!({"namespace": "shop"}));
    let good = alert(json!({"alertname": "A"}));
    let odd = json!({"status": "maybe", "labels": {"alertname": "A"}, "startsAt": "2026-02-03T04:00:00Z"});
    let batch = read(&message(json!([no_name, good, 3, odd])), context()).unwrap();
    assert_eq!(only(batch.events).name, "A");
    let told: Vec<_> = batch.refused.iter().map(|refused| (refused.index, refused.why.as_str())).collect();
    assert_eq!(
        told,
        [
            (0, "missing label `alertname`"),
            (2, "invalid type: integer `3`, expected an alert"),
            (3, "status `maybe` is neither `firing` nor `resolved`"),
        ]
    );
}

#[test]
fn an_unknown_version_or_format_is_refused_with_a_reason() {
    let why = |body: &str| read(body.as_bytes(), context()).unwrap_err().to_string();
    assert_eq!(
        why(r#"{"version": "3", "alerts": []}"#),
        "cannot read the alerts: version `3` of Alertmanager's webhook is not supported; Petrel reads version 4"
    );
    assert_eq!(
        why(r#"{"version": "4"}"#),
        "cannot read the alerts: missing field `alerts` at line 1 column 16"
    );
    assert!(why("").starts_with("cannot read the alerts: EOF"));
    let flood = message(Value::Array(vec![json!(0); 10_001]));
    let error = read(&flood, context()).unwrap_err().to_string();
    assert!(error.contains("10001 alerts in one message, but the limit is 10000"), "{error}");
}

#[test]
fn replicas_of_prometheus_send_one_alert_and_replicas_of_a_database_have_one_each() {
    for (first, second, is_one) in [
        (json!({"replica": "a"}), json!({"replica": "b"}), true),
        (json!({"__replica__": "a"}), json!({"__replica__": "b"}), true),
        (
            json!({"prometheus": "m/k8s", "replica": "db-1"}),
            json!({"prometheus": "m/k8s", "replica": "db-2"}),
            false,
        ),
        (
            json!({"prometheus_replica": "a", "replica": "db-1"}),
            json!({"prometheus_replica": "b", "replica": "db-1"}),
            true,
        ),
    ] {
        let fingerprint = |mut labels: serde_json::Value| {
            labels["alertname"] = json!("Lag");
            event(labels).fingerprint
        };
        assert_eq!(fingerprint(first.clone()) == fingerprint(second), is_one, "{first}");
    }
}

#[test]
fn the_fingerprint_stays_the_same_until_the_alert_has_resolved() {
    let first =
        event(json!({"alertname": "A", "pod": "x", "severity": "warning", "prometheus_replica": "0"}));
    let worse =
        event(json!({"alertname": "A", "pod": "x", "severity": "critical", "prometheus_replica": "1"}));
    assert_eq!(first.fingerprint, worse.fingerprint);
    let mut over = alert(json!({"alertname": "A", "pod": "x"}));
    over["status"] = json!("resolved");
    over["annotations"] = json!({"summary": "other words"});
    let over = only(read(&message(json!([over])), context()).unwrap().events);
    assert_eq!((over.fingerprint, over.state), (first.fingerprint, EventState::Resolved));
    assert_eq!(over.ended, Some(context().received), "no end was given");
    assert_ne!(over.id, first.id);
    for other in [
        json!({"alertname": "B", "pod": "x"}),
        json!({"alertname": "A", "pod": "y"}),
        json!({"alertname": "A", "pod": "x", "cluster": "prod-us"}),
        json!({"alertname": "A", "podx": ""}),
    ] {
        assert_ne!(event(other).fingerprint, first.fingerprint);
    }
}

#[test]
fn the_fingerprint_is_stored_so_it_must_never_change() {
    let event = event(
        json!({"alertname": "KubePodCrashLooping", "namespace": "shop", "pod": "checkout-0", "severity": "critical"}),
    );
    // Another program computed the expected fingerprint from the documented definition.
    assert_eq!(event.fingerprint.to_string(), "bffaf359ddb698c0e58229b89f8a3d59");
}

#[test]
fn rules_read_the_exported_namespace_but_the_stored_label_stays_as_sent() {
    let event = event(json!({"alertname": "A", "namespace": "shop", "exported_namespace": "payroll"}));
    assert_eq!(event.subject.namespace.as_deref(), Some("payroll"));
    assert_eq!(event.text("labels", Some("namespace")), "payroll");
    assert_eq!(event.labels["namespace"], "shop");
}

#[test]
fn long_labels_are_cut_but_their_alerts_stay_different() {
    let long = |end: &str| event(json!({"alertname": "A", "x": "é".repeat(LONGEST_VALUE) + end}));
    let (one, two) = (long("1"), long("2"));
    assert!(one.labels["x"].len() <= LONGEST_VALUE && one.labels["x"].ends_with('…'));
    assert_eq!(one.labels, two.labels);
    assert_ne!(one.fingerprint, two.fingerprint);
    let labels = (0..1000).map(|place| (format!("l{place}"), json!("x")));
    let many: serde_json::Map<_, _> = labels.chain([("alertname".into(), json!("A"))]).collect();
    assert_eq!(event(Value::Object(many)).labels.len(), heal::intake::MAX_LABELS);
}

proptest! {
    #[test]
    fn different_labels_have_different_fingerprints(a in "[ab=,]{0,4}", b in "[ab=,]{0,4}", c in "[ab=,]{0,4}", d in "[ab=,]{0,4}") {
        let one = event(json!({"alertname": "A", format!("l{a}"): b}));
        let two = event(json!({"alertname": "A", format!("l{c}"): d}));
        prop_assert_eq!(one.fingerprint == two.fingerprint, (a, b) == (c, d));
    }
}
