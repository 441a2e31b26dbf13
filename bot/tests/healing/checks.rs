//! Tests the problems that Petrel looks for by itself: throttled containers and stopped log agents.

use crate::environment::{self, POLICY, Shop, served, token};
use crate::intake::call;
use app::App;
use axum::{Json, Router, body::Body, extract::Query, http::Request, routing::get};
use heal::react::{assign_events::EventAssigner, reconciler::reconcile};
use jiff::{SignedDuration, Timestamp};
use ledger::RequestFilter;
use model::RequestState;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// Runs the checks, and returns the firing alerts with their objects.
async fn check(app: &App, now: Timestamp) -> Vec<String> {
    heal::checks::run(&app.healer, now).await;
    EventAssigner::default().next_batch(&app.healer, || now).await.unwrap();
    let alerts = app.ledger.incidents().firing_alerts(None).await.unwrap();
    let words = |event: &model::event::Event| {
        let about = [event.text("workload", None), event.text("labels", Some("host"))].concat();
        format!("{} {about}", event.name)
    };
    alerts.iter().map(|(_, event)| words(event)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_at_its_cpu_limit_gets_a_proposal_without_an_alert() {
    let shop = Shop::start().await;
    let mut checkout = shop.practice.get("apps/v1", "Deployment", Some("shop"), "checkout").unwrap();
    let container = &mut checkout["spec"]["template"]["spec"]["containers"][0];
    container["resources"] = json!({"requests": {"cpu": "100m"}, "limits": {"cpu": "200m"}});
    let container = container["name"].clone();
    shop.practice.apply(checkout);
    shop.practice.settled().await;

    // The samples of the throttled containers, or `None` while Prometheus is down.
    let samples: Arc<Mutex<Option<Vec<Value>>>> = Arc::default();
    let known = samples.clone();
    let answer = async move |Query(asked): Query<HashMap<String, String>>| {
        let Some(mut samples) = known.lock().unwrap().clone() else {
            return Json(json!({"status": "error", "errorType": "unavailable", "error": "shutting down"}));
        };
        match &asked["query"] {
            query if !query.contains("kube_pod_container_resource_limits") => samples.clear(),
            query if query.contains("pod='") => samples.truncate(1),
            _ => {}
        }
        Json(json!({"status": "success", "data": {"resultType": "vector", "result": samples}}))
    };
    let url = served(Router::new().route("/api/v1/query", get(answer))).await;
    let config = format!("[heal]\npack = true\n{}[cluster.prometheus]\nurl = \"{url}\"\n", shop.config());
    let app = environment::app(environment::ledger("checks_throttling").await, &config, POLICY);
    app.healer.rules.reload().unwrap();
    let cluster = app.clusters.get("prod-eu").unwrap();
    let pods = cluster.list("v1", "Pod", Some("shop"), Some("app=checkout"), None, 9).await.unwrap();
    let check_with = async |share: Option<&str>| {
        let sample = |pod: &Value| {
            let labels = json!({"namespace": "shop", "pod": pod["metadata"]["name"], "container": container});
            json!({"metric": labels, "value": [1, share]})
        };
        *samples.lock().unwrap() =
            share.map(|share| pods.iter().filter(|_| share != "none").map(sample).collect());
        check(&app, Timestamp::now()).await
    };

    assert_eq!(check_with(Some("0.75")).await, [""; 0]);
    assert_eq!(check_with(Some("0.95")).await, ["CPUAtLimit checkout"], "one alert for all pods");
    let (healer, incident) =
        (app.healer.clone(), app.ledger.incidents().list(true, 1).await.unwrap().remove(0));
    tokio::spawn(async move { reconcile(&healer, incident, Timestamp::now()).await }).await.unwrap().unwrap();
    let requests = app.ledger.requests().list(&RequestFilter { limit: 9, ..RequestFilter::default() }).await;
    let fix = requests.unwrap().pop().expect("a proposal");
    assert_eq!(fix.ask.healing_rule.as_deref(), Some("petrel/cpu-at-limit"));
    assert_eq!((fix.state, &fix.ask.parameters["limits"]["cpu"]), (RequestState::Awaiting, &json!("300m")));
    assert_eq!(check_with(None).await.len(), 1, "no answer is no recovery");
    assert_eq!(check_with(Some("0.75")).await.len(), 1, "just below the threshold");
    assert_eq!(check_with(Some("none")).await, [""; 0]);
}

#[tokio::test]
async fn a_log_agent_that_stops_is_reported_until_it_returns() {
    let intake =
        "[[intake]]\nname = \"nodes\"\nkind = \"patrol\"\ntoken_env = \"NODES\"\nclusters = [\"prod\"]\n";
    let app = crate::intake::app("checks_agents", intake).await;
    let beat = async |node: &str, secret: &str| {
        let request = Request::head(format!("/hook/patrol/nodes?node={node}"));
        let request = request.header("authorization", format!("Bearer {}", token(secret)));
        call(&app, request.body(Body::empty()).unwrap()).await.0
    };
    let after = |minutes| Timestamp::now() + SignedDuration::from_mins(minutes);
    assert_eq!([beat("db-1", "NODES").await, beat("db-2", "PROD").await], [200, 401]);
    assert_eq!(check(&app, after(9)).await, [""; 0]);
    for _ in 0..2 {
        assert_eq!(check(&app, after(11)).await, ["LogAgentStopped db-1"]);
    }
    // The database dates heartbeats, so only this time is after the alert and close to the next one.
    let later = after(10);
    beat("db-1", "NODES").await;
    assert_eq!(check(&app, later).await, [""; 0]);

    // A node that has left the cluster needs no agent.
    let node = model::KnownObject {
        cluster: "prod".into(),
        kind: "Node".into(),
        namespace: None,
        name: "db-1".into(),
        uid: uuid::Uuid::new_v4(),
        owner: None,
        labels: Default::default(),
        images: Vec::new(),
        details: Default::default(),
        created_at: after(0),
        changed_at: after(0),
        gone_at: None,
    };
    let deleted = model::SeenObjects { seen: Vec::new(), gone: vec![node.uid] };
    let seen = vec![model::SeenObject { object: node, digest: 1, configurations: Vec::new() }];
    let lease = app.ledger.replicas().take_lease("watcher", "test", ledger::testing::PATIENCE).await;
    let lease = lease.unwrap().unwrap();
    for batch in [model::SeenObjects { seen, gone: Vec::new() }, deleted] {
        app.ledger.inventory().store_inventory(&lease, "prod", &batch, after(1)).await.unwrap();
    }
    assert_eq!(check(&app, after(12)).await, [""; 0]);
}
