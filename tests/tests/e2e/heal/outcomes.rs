//! Tests how the repair of one workload ends: it helps, waits, is cancelled or is rolled back.

use super::{
    alertmanager, assert_needs_approval_because, audit_kinds, prepare_environment, requests,
    start_environment, wait_for_incident,
};
use jiff::Timestamp;
use model::{Request, RequestState};
use serde_json::{Value, json};
use standins::wait;
use tests::console::Console;
use tests::environment::{Environment, token};
use tests::hook::{self, alert};

#[tokio::test]
async fn an_alert_is_healed_after_one_click_and_everything_is_recorded() {
    let env = start_environment(1).await;
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let console = sign_in(&env).await;

    let crash_loop = PodAlert::fire(&env, "KubePodCrashLooping", "warning").await;
    let request = wait_for_request(&env, RequestState::Awaiting).await;
    assert_asks_for_a_third_replica(&request);
    assert_room_shows_incident_and_request(&console).await;

    env.api("bob").approve(&request.id.to_string()).await;
    wait_for_request(&env, RequestState::Succeeded).await;
    wait_for_incident(&env, "an open incident while the alert still fires", |incident| {
        incident["healings"][0]["result"].is_null() && !has_ended(incident)
    })
    .await;

    crash_loop.resolve(&env).await;
    let incident = wait_for_incident(&env, "the incident to end", has_ended).await;
    assert_eq!(incident["end"], json!({"healed": {"request": request.id}}), "{incident}\n{}", env.logs());
    assert_eq!(requests(&env).await.len(), 1, "one request per incident and step");
    assert_each_step_is_recorded(&env, &incident).await;
    wait_for_room_to_show(&console, &["Healed"]).await;
}

fn assert_asks_for_a_third_replica(request: &Request) {
    let ask = &request.ask;
    assert_eq!(ask.actor.as_str(), "alert:KubePodCrashLooping");
    assert_eq!((ask.target.kind.as_str(), ask.target.name.as_str()), ("Deployment", "checkout"));
    assert_eq!(ask.parameters, json!({"replicas": "+1", "max": 5}));
    assert!(request.plan.summary.ends_with("to 3 replicas"), "{}", request.plan.summary);
    let why = ask.why.as_deref().expect("a reason");
    let rule = ask.healing_rule.as_ref().expect("a healing rule");
    for expected in [rule.as_str(), "rule \"one more\"", "incident "] {
        assert!(why.contains(expected), "{expected} is missing in: {why}");
    }
}

async fn assert_room_shows_incident_and_request(console: &Console) {
    let page = wait_for_room_to_show(console, &["checkout keeps crashing", "Needs 1 approval"]).await;
    assert!(page.contains("Take over"), "{page}");
    assert!(page.contains("https://runbooks.example/crash-loop"), "{page}");
}

async fn assert_each_step_is_recorded(env: &Environment, incident: &Value) {
    for step in ["began", "detected", "proposed", "approved", "acted", "recovered"] {
        assert!(incident["times"][step].is_string(), "no time for {step}: {incident}");
    }
    let kinds = audit_kinds(env).await;
    for expected in [
        "incident.opened",
        "incident.proposed",
        "request.submitted",
        "vote.approved",
        "incident.helped",
        "incident.ended",
    ] {
        assert_eq!(kinds.iter().filter(|kind| *kind == expected).count(), 1, "{expected} in {kinds:?}");
    }
}

#[tokio::test]
async fn a_missing_metric_requires_approval() {
    let env = start_environment(1).await;
    env.cluster.deployment("checkout", 1).await.expect("a deployment");

    // The rule for this alert reads a metric. Its restart usually needs no approval.
    PodAlert::fire(&env, "HighLatency", "critical").await;

    let request = wait_for_request(&env, RequestState::Awaiting).await;
    assert_needs_approval_because(&request, "could not be evaluated");
}

#[tokio::test]
async fn a_resolved_alert_cancels_its_request_and_ends_the_incident() {
    let env = start_environment(1).await;
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let crash_loop = PodAlert::fire(&env, "KubePodCrashLooping", "warning").await;
    wait_for_request(&env, RequestState::Awaiting).await;

    crash_loop.resolve(&env).await;

    wait_for_request(&env, RequestState::Cancelled).await;
    let incident = wait_for_incident(&env, "the incident to end", has_ended).await;
    assert_eq!(incident["end"], "itself", "{incident}");
}

const RULE_WITH_MISSING_IMAGE: &str = r#"
rule "wrong image" {
  on alert "Old"
  then [ set_image(workload, container: "app", image: "registry.example/missing:1") ]
  verify within 30s { alert resolved }
  else [ notify("console:alerts", "it did not work") ]
}
"#;

#[tokio::test]
async fn statistics_include_rolled_back_changes() {
    let mut env = prepare_environment(RULE_WITH_MISSING_IMAGE).await;
    std::fs::write(env.folder().join("policy.toml"), hook::unattended()).expect("a policy");
    env.start().await.expect("a replica");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");

    PodAlert::fire(&env, "Old", "critical").await;
    wait_for_request(&env, RequestState::RolledBack).await;
    let is_ineffective = |incident: &Value| incident["healings"][0]["result"] == "ineffective";
    wait_for_incident(&env, "the healing to end", is_ineffective).await;

    let answer = env.api("bob").ask("stats-1", "stats --days 1").await.expect("an answer");
    let table = &answer["card"]["table"];
    assert_eq!(first_cell(table, "rule"), "wrong image");
    assert_eq!(first_cell(table, "no effect"), "1");
    assert_eq!(first_cell(table, "undone"), "1");
    let page = sign_in(&env).await.page("/incidents").await.expect("a page");
    assert!(page.contains("undone"), "{page}");
}

fn first_cell<'a>(table: &'a Value, column: &str) -> &'a Value {
    let header = table["header"].as_array().expect("a table");
    let index = header.iter().position(|title| title == column);
    &table["rows"][0][index.unwrap_or_else(|| panic!("no column {column}: {table}"))]
}

/// An alert about a pod of the Deployment `checkout`. Its labels do not name the Deployment.
struct PodAlert {
    labels: Value,
    began: Timestamp,
}

impl PodAlert {
    async fn fire(env: &Environment, name: &str, severity: &str) -> PodAlert {
        let pod = wait::until("a pod of checkout", || async {
            let pods = env.cluster.names("v1", "Pod").await.ok()?;
            pods.into_iter().find(|pod| pod.starts_with("checkout-"))
        })
        .await;
        let namespace = &env.cluster.namespace;
        let labels = json!({"alertname": name, "namespace": namespace, "pod": pod, "severity": severity});
        let began = Timestamp::now();
        let firing = alert(labels.clone(), began, None);
        let (status, answer) = alertmanager(env).tell(&[firing]).await.expect("an answer");
        assert_eq!(status, 200, "{answer}");
        assert_eq!(answer["new"], 1, "{answer}");
        PodAlert { labels, began }
    }

    async fn resolve(self, env: &Environment) {
        let resolved = alert(self.labels, self.began, Some(Timestamp::now()));
        alertmanager(env).tell(&[resolved]).await.expect("an answer");
    }
}

fn has_ended(incident: &Value) -> bool {
    !incident["end"].is_null()
}

async fn wait_for_request(env: &Environment, state: RequestState) -> Request {
    wait::until(&format!("a request that is {}", state.as_str()), || async {
        requests(env).await.into_iter().find(|request| request.state == state)
    })
    .await
}

async fn sign_in(env: &Environment) -> Console {
    Console::sign_in(&env.replicas[0].base, &token("bob")).await.expect("a console")
}

/// Returns the page of the room `alerts` when it contains all these texts.
async fn wait_for_room_to_show(console: &Console, texts: &[&str]) -> String {
    wait::until(&format!("{texts:?} in the room"), || async {
        let page = console.page("/rooms/alerts").await.ok()?;
        texts.iter().all(|text| page.contains(*text)).then_some(page)
    })
    .await
}

#[tokio::test]
async fn a_label_that_names_an_unknown_cluster_is_shown_and_requires_approval() {
    let env = start_environment(1).await;
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let console = sign_in(&env).await;

    // The restart of this rule usually needs no approval.
    let labels = json!({
        "alertname": "KubePodCrashLooping", "severity": "critical", "cluster": "logs-es",
        "namespace": env.cluster.namespace, "deployment": "checkout",
    });
    let message = hook::message(&[alert(labels, Timestamp::now(), None)]).to_string();
    let answer = alertmanager(&env).post("/hook/alertmanager/prom", hook::TOKEN, message.into()).await;
    assert_eq!(answer.expect("an answer").0, 200);

    assert_needs_approval_because(&wait_for_request(&env, RequestState::Awaiting).await, "logs-es");
    wait_for_room_to_show(&console, &["Unknown cluster", "logs-es"]).await;
}
