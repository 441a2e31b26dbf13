//! Tests the causes of incidents, and the proposals that follow from them.

use crate::environment::{self, Environment, POLICY, ROOM, Shop, report};
use app::cards::draw;
use app::chat::{outbox, platform::ConsoleRooms};
use heal::react::reconciler::reconcile;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use model::RequestState;
use model::incident::Handling;
use serde_json::{Value, json};
use std::sync::Arc;

const WORKLOADS: [&str; 3] = ["a", "b", "c"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_one_card_that_lists_its_workloads() {
    let shop = Shop::start().await;
    let config = format!("{}{ROOM}notices = [\"incidents\"]\n", shop.config());
    let env = Environment {
        app: environment::app(environment::ledger("healing_dead_node").await, &config, POLICY),
        shop,
    };
    for name in WORKLOADS {
        let containers = json!([{"name": "app", "image": "registry.example/shop/app:1.0"}]);
        let pod = json!({"nodeSelector": {"kubernetes.io/hostname": "node-1"}, "containers": containers});
        env.apply(json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}},
        }));
    }
    let have_ready = async |count: u64| {
        let ready =
            |name: &str| env.object("apps/v1", "Deployment", name)["status"]["readyReplicas"].as_u64();
        eventually("the pods", async || WORKLOADS.iter().all(|name| ready(name).unwrap_or(0) == count)).await;
    };
    have_ready(1).await;
    let mut node = env.shop.practice.get("v1", "Node", None, "node-1").unwrap();
    node["metadata"]["annotations"]["practice.petrel.dev/fault"] = "node-not-ready".into();
    env.apply(node);
    have_ready(0).await;

    let now = Timestamp::now();
    let alert = |labels: Value| json!({"status": "firing", "startsAt": now, "labels": labels});
    let mut alerts =
        vec![alert(json!({"alertname": "KubeNodeNotReady", "cluster": "prod-eu", "node": "node-1"}))];
    alerts.extend(WORKLOADS.map(|name| {
        alert(json!({"alertname": "Short", "cluster": "prod-eu", "namespace": "shop", "deployment": name}))
    }));
    report(&env.app, alerts.into(), now).await;
    for incident in env.app.ledger.incidents().list(true, 10).await.unwrap() {
        reconcile(&env.app.healer, incident, now).await.unwrap();
    }
    tokio::spawn(outbox::work(env.app.clone(), Arc::new(ConsoleRooms(env.app.ledger.clone()))));
    eventually("an empty outbox", async || env.app.ledger.gauges().await.unwrap().undelivered_cards == 0)
        .await;
    let cards = env.cards("ops", "ann").await;
    let [card] = &cards[..] else { panic!("{cards:#?}") };
    assert!(
        card.text.as_deref().unwrap().starts_with("Likely cause: The kubelet of node node-1 "),
        "{card:#?}"
    );
    let text = draw::text(card, str::to_string);
    assert!(WORKLOADS.iter().all(|name| text.contains(&format!("shop/Deployment {name}: Short"))), "{text}");
}

/// Starts Petrel with the shipped rules. `checkout` has a new release, and calls the Service `ledger`.
async fn after_release(name: &str) -> Environment {
    let shop = Shop::start().await;
    let config = format!("[heal]\npack = true\n{}", shop.config());
    let env = Environment { app: environment::app(environment::ledger(name).await, &config, POLICY), shop };
    env.app.healer.rules.reload().unwrap();
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    checkout["spec"]["template"]["spec"]["containers"][0]["env"] =
        json!([{"name": "URL", "value": "http://ledger"}]);
    env.apply(checkout);
    env.shop.practice.settled().await;
    env
}

async fn report_at(env: &Environment, name: &str, status: &str, began: Timestamp, now: Timestamp) {
    let labels =
        json!({"alertname": name, "cluster": "prod-eu", "namespace": "shop", "deployment": "checkout"});
    report(&env.app, json!([{"status": status, "startsAt": began, "endsAt": now, "labels": labels}]), now)
        .await;
}

/// Reconciles the first incident. Returns its handling, and the states of all requests.
async fn reconciled(env: &Environment, now: Timestamp) -> (Handling, Vec<RequestState>) {
    let only = async || env.app.ledger.incidents().list(false, 9).await.unwrap().pop().unwrap();
    reconcile(&env.app.healer, only().await, now).await.unwrap();
    let filter = ledger::RequestFilter { limit: 9, ..Default::default() };
    let requests = env.app.ledger.requests().list(&filter).await.unwrap();
    (only().await.1, requests.iter().map(|request| request.state).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_gets_no_blame_while_petrel_cannot_read_a_callee() {
    let env = after_release("healing_unread_callee").await;
    let (faults, now) = (env.shop.practice.faults(), Timestamp::now());
    faults.fail_only("/services");
    faults.fail_share(1.0, 500);
    report_at(&env, "Errors", "firing", now, now).await;
    let (handling, requests) = reconciled(&env, now).await;
    assert_eq!((handling.cause(), requests), (None, vec![]));
    faults.clear();
    assert_eq!(proposal(&env, now).await.0.cause().unwrap().word(), "release");
}

/// Reconciles once a minute until a request waits. On a slow machine, one look may not be enough.
async fn proposal(env: &Environment, after: Timestamp) -> (Handling, Timestamp) {
    let minutes = std::cell::Cell::new(0);
    eventually("a proposal", async || {
        minutes.update(|minutes| minutes + 1);
        let now = after + SignedDuration::from_mins(minutes.get());
        let (handling, requests) = reconciled(env, now).await;
        (requests == [RequestState::Awaiting]).then_some((handling, now))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_stays_until_the_last_alert_of_its_problem_ends() {
    let env = after_release("healing_successor").await;
    let began = Timestamp::now();
    report_at(&env, "Errors", "firing", began, began).await;
    let (_, now) = proposal(&env, began).await;
    report_at(&env, "Slow", "firing", began, now).await;
    report_at(&env, "Standing", "firing", began - SignedDuration::from_hours(9), now).await;
    for (name, state) in [("Errors", RequestState::Awaiting), ("Slow", RequestState::Cancelled)] {
        report_at(&env, name, "resolved", began, now).await;
        assert_eq!(reconciled(&env, now).await.1, [state], "{name}");
    }
}
