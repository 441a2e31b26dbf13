//! Tests webhooks for alerts and events.

mod otlp;
mod refused_event;

use crate::environment::{self, ledger, token};
use app::App;
use axum::{body::Body, http::Request};
use bot::serve;
use http_body_util::BodyExt;
use jiff::{SignedDuration, Timestamp};
use patrol::report::{Finding, NEW_ERROR, Pattern, Patterns, Report};
use ring::hmac;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinHandle;
use tower::ServiceExt;

const CONFIG: &str = r#"
[[cluster]]
name = "prod"
server = "http://127.0.0.1:1"
[[cluster]]
name = "staging"
server = "http://127.0.0.1:1"
[[intake]]
name = "prod"
kind = "alertmanager"
token_env = "PROD"
clusters = ["prod"]
[[intake]]
name = "staging"
kind = "alertmanager"
token_env = "STAGING"
clusters = ["staging"]
"#;

pub async fn app(name: &str, more: &str) -> App {
    environment::app(ledger(name).await, &format!("{CONFIG}{more}"), "")
}

/// Sends one alert per cluster to an intake.
async fn tell(app: &App, intake: &str, status: &str, clusters: &[&str]) -> (u16, Value) {
    let alert = |cluster: &&str| {
        json!({
            "status": status, "startsAt": "2026-03-01T12:00:00Z",
            "labels": {"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": cluster},
        })
    };
    let body = json!({"version": "4", "alerts": clusters.iter().map(alert).collect::<Vec<_>>()});
    let request = Request::post(format!("/hook/alertmanager/{intake}"))
        .header("authorization", format!("Bearer {}", token(intake)))
        .body(Body::from(body.to_string()))
        .unwrap();
    let (status, text) = call(app, request).await;
    (status, serde_json::from_str(&text).unwrap())
}

pub async fn call(app: &App, request: Request<Body>) -> (u16, String) {
    let response = serve::router(app.clone()).oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn an_intake_for_staging_can_neither_fire_nor_resolve_alerts_of_production() {
    let app = app("intake_clusters", "").await;
    assert_eq!(tell(&app, "prod", "firing", &["prod"]).await.0, 200);
    for status in ["firing", "resolved"] {
        let (code, answer) = tell(&app, "staging", status, &["prod"]).await;
        assert_eq!(code, 403);
        assert!(answer["detail"].as_str().unwrap().contains("may only report events of staging"), "{answer}");
    }
    let (code, answer) = tell(&app, "staging", "firing", &["prod", "staging"]).await;
    assert_eq!((code, &answer["new"], &answer["refused"][0]["index"]), (200, &json!(1), &json!(0)));
    let waiting = app.ledger.signals().waiting_events(10, Timestamp::now()).await.unwrap();
    let clusters = waiting.into_iter().map(|row| row.event.unwrap().subject.cluster.unwrap());
    assert_eq!(clusters.collect::<Vec<_>>(), ["prod", "staging"]);
    let counted = call(&app, Request::get("/metrics").body(Body::empty()).unwrap()).await.1;
    let line = "petrel_intake_events_total{intake=\"staging\",outcome=\"other_cluster\"} 3";
    assert!(counted.contains(line), "{counted}");
}

#[tokio::test]
async fn a_large_message_counts_as_several() {
    let intake = "[[intake]]\nname = \"busy\"\nkind = \"alertmanager\"\ntoken_env = \"BUSY\"\nclusters = [\"prod\"]\nper_minute = 4\n";
    let app = app("intake_size", intake).await;
    for expected in [200, 200, 503] {
        assert_eq!(tell(&app, "busy", "firing", &["prod"; 500]).await.0, expected, "above 64 KiB");
    }
    assert_eq!(tell(&app, "busy", "firing", &["prod"; 50]).await.0, 200, "smaller ones have their own limit");
    assert_eq!(tell(&app, "busy", "firing", &["prod"]).await.0, 200, "one message cannot use up the limit");
    assert_eq!(tell(&app, "busy", "firing", &["prod"; 50]).await.0, 200);
    assert_eq!(tell(&app, "busy", "firing", &["prod"]).await.0, 503, "Alertmanager does not retry 429");
    assert_eq!(tell(&app, "prod", "firing", &["prod"]).await.0, 200, "another intake has its own limit");
}

#[tokio::test]
async fn secrets_in_alerts_are_hidden_before_anything_is_stored() {
    let app = app("intake_secrets", "").await;
    let body = json!({"version": "4", "alerts": [{
        "status": "firing", "startsAt": "2026-03-01T12:00:00Z",
        "labels": {
            "alertname": "Sick password=hunter2", "deployment": "checkout", "api_token": "hunter2",
            "dsn": "postgres://app:hunter2@db/shop", "key": "node.kubernetes.io/unreachable", "secret": "db-login",
        },
        "annotations": {"summary": "login with password=hunter2 failed", "password": "hunter2"},
    }]});
    let request =
        Request::post("/hook/alertmanager/prod").header("authorization", format!("Bearer {}", token("PROD")));
    assert_eq!(call(&app, request.body(Body::from(body.to_string())).unwrap()).await.0, 200);
    let event = app.ledger.signals().waiting_events(10, Timestamp::now()).await.unwrap().remove(0).event;
    let event = json!(event);
    assert!(!event.to_string().contains("hunter2"), "{event}");
    let labels = &event["labels"];
    assert_eq!(
        (&labels["api_token"], &labels["dsn"]),
        (&json!("(hidden)"), &json!("postgres://app:(hidden)@db/shop"))
    );
    // Petrel must not hide the labels `key` and `secret`. They contain only the names of a taint
    // and of a Secret.
    assert_eq!(
        (&labels["key"], &labels["secret"]),
        (&json!("node.kubernetes.io/unreachable"), &json!("db-login"))
    );
}

#[tokio::test]
async fn secrets_in_the_source_and_id_of_a_cloud_event_are_hidden_and_no_event_is_lost() {
    let intake =
        "[[intake]]\nname = \"bus\"\nkind = \"cloudevents\"\ntoken_env = \"BUS\"\nclusters = [\"prod\"]\n";
    let app = app("intake_source", intake).await;
    for id in ["token=hunter1", "token=hunter2"] {
        let event =
            json!({"specversion": "1.0", "id": id, "source": "amqp://app:hunter0@bus/x", "type": "full"});
        let request = Request::post("/hook/cloudevents/bus")
            .header("authorization", format!("Bearer {}", token("BUS")))
            .header("content-type", "application/cloudevents+json");
        assert_eq!(call(&app, request.body(Body::from(event.to_string())).unwrap()).await.0, 200);
    }
    let waiting = app.ledger.signals().waiting_events(10, Timestamp::now()).await.unwrap();
    assert_eq!(waiting.len(), 2);
    for event in waiting {
        let stored = json!(event.event).to_string();
        assert!(!stored.contains("hunter"), "{stored}");
    }
}

#[tokio::test]
async fn a_signed_cloud_event_cannot_be_sent_again_with_other_attributes() {
    let intake =
        "[[intake]]\nname = \"bus\"\nkind = \"cloudevents\"\nhmac_env = \"BUS\"\nclusters = [\"prod\"]\n";
    let app = app("intake_signed", intake).await;
    let body = json!({"specversion": "1.0", "id": "1", "source": "/disks", "type": "full"}).to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA256, token("BUS").as_bytes());
    let signature = format!("sha256={}", hex::encode(hmac::sign(&key, body.as_bytes())));
    for (kind, expected) in [("application/cloudevents+json", 200), ("application/json", 415)] {
        let request = Request::post("/hook/cloudevents/bus")
            .header("x-hub-signature-256", signature.as_str())
            .header("content-type", kind)
            .header("ce-specversion", "1.0")
            .header("ce-id", "2")
            .header("ce-source", "/disks")
            .header("ce-type", "forged");
        let (status, answer) = call(&app, request.body(Body::from(body.clone())).unwrap()).await;
        assert_eq!(status, expected, "{answer}");
    }
    assert_eq!(app.ledger.signals().waiting_events(10, Timestamp::now()).await.unwrap().len(), 1);
}

#[tokio::test]
async fn agents_of_log_patrol_get_the_rules_and_report_each_new_error_message_once() {
    let intake =
        "[[intake]]\nname = \"nodes\"\nkind = \"patrol\"\ntoken_env = \"NODES\"\nclusters = [\"prod\"]\n";
    let app = app("intake_patrol", intake).await;
    let token = |name: &str| format!("Bearer {}", token(name));
    let ask = |name: &str| Request::get("/hook/patrol/nodes").header("authorization", token(name));
    assert_eq!(call(&app, ask("PROD").body(Body::empty()).unwrap()).await.0, 401);
    let (status, rules) = call(&app, ask("NODES").body(Body::empty()).unwrap()).await;
    assert_eq!((status, rules.contains("\"rules\":[]")), (200, true), "{rules}");

    let now = Timestamp::now();
    let source = |pod: &str| {
        let fields = [("namespace", "shop"), ("workload", "checkout"), ("pod", pod), ("node", "n1")];
        fields.map(|(name, value)| (name.to_string(), value.to_string())).into()
    };
    let pattern = Pattern {
        text: "order <*> placed".into(),
        count: 7,
        is_error: false,
        first: now - SignedDuration::from_hours(1),
    };
    let learned = Report {
        findings: Vec::new(),
        patterns: vec![Patterns { source: source("checkout-0"), patterns: vec![pattern] }],
    };
    let error = |pod: &str| Finding {
        id: format!("{pod}/1"),
        rule: NEW_ERROR.into(),
        severity: 3,
        source: source(pod),
        per: [("message".to_string(), "lost the database".to_string())].into(),
        labels: [("cluster".to_string(), "staging".to_string())].into(),
        summary: "A new error message.".into(),
        lines: vec!["lost the database".into()],
        started: now,
        ended: None,
    };
    let found = |pod: &str| Report { findings: vec![error(pod)], patterns: Vec::new() };
    // Send the second report twice, as an agent does after a lost response.
    for report in [learned, found("checkout-0"), found("checkout-0"), found("checkout-1")] {
        let request = Request::post("/hook/patrol/nodes").header("authorization", token("NODES"));
        let (status, answer) = call(&app, request.body(Body::from(json!(report).to_string())).unwrap()).await;
        assert_eq!(status, 200, "{answer}");
    }
    let waiting = app.ledger.signals().waiting_events(10, Timestamp::now()).await.unwrap();
    assert_eq!(waiting.len(), 1);
    let event = waiting[0].event.as_ref().expect("a readable event");
    assert_eq!(event.subject.cluster.as_deref(), Some("prod"), "a log line cannot name another cluster");
    assert_eq!((event.name.as_str(), event.subject.pod.as_deref()), (NEW_ERROR, Some("checkout-0")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_that_wait_for_each_other_leave_connections_for_others() {
    let intakes = ["slow", "other"].map(|name| intake_of_staging(name, "patrol"));
    let app = app("intake_waiting", &intakes.concat()).await;
    let send = |intake: &str, workload: &str, count| {
        let pattern =
            Pattern { text: "order placed".into(), count: 1, is_error: false, first: Timestamp::now() };
        let log = Patterns {
            source: [("workload".into(), workload.into())].into(),
            patterns: vec![pattern; count],
        };
        let report = json!(Report { findings: Vec::new(), patterns: vec![log] });
        send_in_background(&app, &format!("patrol/{intake}"), &report)
    };
    let unblock = environment::block_queue(Some("intake slow"));
    let mut reports = Vec::new();
    for count in [200, 1, 1, 1, 1] {
        reports.push(send("slow", "cart", count));
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    app.ledger.signals().waiting_events(10, Timestamp::now()).await.expect("a free connection");
    assert_eq!(send("other", "checkout", 1).await.unwrap(), 200, "another intake has its own turns");
    assert!(!reports[0].is_finished());
    drop(unblock);
    assert_eq!(reports.remove(0).await.unwrap(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn large_alerts_and_events_are_read_in_the_queue_of_their_intake() {
    let intakes = intake_of_staging("alerts", "alertmanager") + &intake_of_staging("events", "cloudevents");
    let app = app("intake_queue", &intakes).await;
    // Petrel refuses this message, so only reading it can wait for the queue.
    let unreadable = json!("a".repeat(40_000));
    for (path, queue) in [("alertmanager/alerts", "intake alerts"), ("cloudevents/events", "intake events")] {
        let unblock = environment::block_queue(Some(queue));
        let sending = send_in_background(&app, path, &unreadable);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!sending.is_finished(), "{path}");
        drop(unblock);
        assert_eq!(sending.await.unwrap(), 400, "{path}");
    }
}

fn intake_of_staging(name: &str, kind: &str) -> String {
    format!("[[intake]]\nname = '{name}'\nkind = '{kind}'\ntoken_env = 'NODES'\nclusters = ['staging']\n")
}

/// Sends a message to an intake from [`intake_of_staging`]. The task returns the HTTP status.
fn send_in_background(app: &App, path: &str, message: &Value) -> JoinHandle<u16> {
    let request =
        Request::post(format!("/hook/{path}")).header("authorization", format!("Bearer {}", token("NODES")));
    let (app, request) = (app.clone(), request.body(Body::from(message.to_string())).unwrap());
    tokio::spawn(async move { call(&app, request).await.0 })
}
