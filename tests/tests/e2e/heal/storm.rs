//! Tests an alert storm: one node fails, and thousands of pods on two nodes crash.

use super::{
    app_name, assert_needs_approval_because, connect_to_database, create_apps, requests, start_environment,
};
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use model::RequestState;
use serde_json::{Value, json};
use sqlx::PgPool;
use standins::wait;
use std::time::Duration;
use tests::environment::Environment;
use tests::hook::{Hook, alert};
use tests::long;

const APPS: usize = 200;
/// Only the first apps exist and have critical alerts. Their restart usually needs no approval.
const CRITICAL_APPS: usize = 5;
const FAILED_NODE: &str = "node-1";
const HEALTHY_NODE: &str = "node-2";
const ALERTS_PER_MESSAGE: usize = 1_000;
const PATIENCE_UNDER_LOAD: Duration = wait::PATIENCE.saturating_mul(3);

#[tokio::test]
async fn thousands_of_alerts_make_few_incidents_and_no_automatic_changes() {
    let env = start_environment(2).await;
    create_apps(&env, CRITICAL_APPS).await;
    let database = connect_to_database(&env).await;
    let pods = if long() { 10_000 } else { 2_000 };

    send_storm(&env, pods).await;
    wait_until_all_alerts_are_assigned(&database).await;

    let active_alerts = count(&database, "select count(*) from alert where is_active").await;
    assert_eq!(active_alerts, pods + 1, "one alert per pod and one for the node");
    let incidents = count(&database, "select count(*) from incident").await;
    assert_eq!(incidents, APPS + 1, "one incident per workload and one for the node");
    let active_storms = count(&database, "select count(*) from storm where is_active").await;
    assert!(active_storms > 0, "Petrel has not detected the storm");
    assert_only_apps_on_the_healthy_node_await_approval(&env).await;
    wait::until("a summary in the room", || async {
        let summaries = "select count(*) from delivery join card on id = card where is_summary and shown > 0";
        (count(&database, summaries).await > 0).then_some(())
    })
    .await;
    let cards = count(&database, "select count(*) from delivery where message is not null").await;
    assert!(cards <= 50, "{cards} cards in the room");
}

/// Reports the failed node. Then sends the alerts of all pods at once, spread over the replicas.
async fn send_storm(env: &Environment, pods: usize) {
    let senders: Vec<Hook> = env.replicas.iter().map(|replica| Hook::new(&replica.base)).collect();
    let began = Timestamp::now() - SignedDuration::from_secs(60);
    let node = json!({"alertname": "KubeNodeNotReady", "node": FAILED_NODE, "severity": "critical"});
    deliver(&senders[0], &[alert(node, began, None)]).await;

    let alerts: Vec<Value> = (0..pods).map(|pod| alert(crash_loop_labels(env, pod), began, None)).collect();
    let messages = alerts.chunks(ALERTS_PER_MESSAGE).zip(senders.iter().cycle());
    join_all(messages.map(|(message, sender)| deliver(sender, message))).await;
}

fn crash_loop_labels(env: &Environment, pod: usize) -> Value {
    let app = pod % APPS;
    json!({
        "alertname": "KubePodCrashLooping",
        "namespace": env.cluster.namespace,
        "deployment": app_name(app),
        "pod": format!("{}-{pod}", app_name(app)),
        "node": if app.is_multiple_of(2) { FAILED_NODE } else { HEALTHY_NODE },
        "severity": if app < CRITICAL_APPS { "critical" } else { "info" },
    })
}

/// Like Alertmanager, repeats the message while the database is too busy.
async fn deliver(sender: &Hook, alerts: &[Value]) {
    let outcome = wait::within(PATIENCE_UNDER_LOAD, || async {
        let (status, answer) = sender.tell(alerts).await.expect("an answer");
        (status != 503).then_some((status, answer))
    });
    let (status, answer) = outcome.await.expect("the database stays too busy");
    assert!(status.is_success(), "{answer}");
}

async fn wait_until_all_alerts_are_assigned(database: &PgPool) {
    let assigned = wait::within(PATIENCE_UNDER_LOAD, || async {
        let query = sqlx::query_scalar("select count(*) from event_waiting");
        let waiting: i64 = query.fetch_one(database).await.ok()?;
        (waiting == 0).then_some(())
    });
    assigned.await.expect("some alerts still have no incident");
}

/// Petrel suppresses alerts from the failed node. All other changes need approval during a storm.
async fn assert_only_apps_on_the_healthy_node_await_approval(env: &Environment) {
    let restarts = wait::until("two requests", || async {
        let restarts = requests(env).await;
        (restarts.len() >= 2).then_some(restarts)
    })
    .await;
    let mut apps: Vec<&str> = restarts.iter().map(|request| request.ask.target.name.as_str()).collect();
    apps.sort_unstable();
    assert_eq!(apps, ["app-1", "app-3"]);
    for request in &restarts {
        assert_eq!(request.state, RequestState::Awaiting);
        assert_needs_approval_because(request, "alert storm");
    }
}

async fn count(database: &PgPool, query: &'static str) -> usize {
    let rows: i64 = sqlx::query_scalar(query).fetch_one(database).await.expect(query);
    usize::try_from(rows).expect("a count")
}
