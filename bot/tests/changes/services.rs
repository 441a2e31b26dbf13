//! Tests the runbook `switch-services`.

use crate::environment::Environment;
use ledger::testing::eventually;
use model::RequestState;
use serde_json::{Value, json};

const STALLED: &str = "practice.petrel.dev/stalled";

fn service(app: &str, annotations: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": "front", "namespace": "shop", "annotations": annotations},
        "spec": {"selector": {"app": app}, "ports": [{"port": 80}]}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_succeeds_only_when_the_old_pods_have_left_the_endpoints() {
    let env = Environment::new("services_stalled").await;
    env.apply(service("checkout", json!({})));
    env.settled().await;
    env.apply(service("checkout", json!({STALLED: "yes"})));

    let card = env.ask("switch-services svc/front --key app --value cart").await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let filter = ledger::RequestFilter { limit: 1, ..ledger::RequestFilter::default() };
    let state = eventually("a wait for the old pods, or the end", async || {
        let state = env.app.ledger.requests().list(&filter).await.unwrap()[0].state;
        let cards = format!("{:?}", env.cards("ops", "ann").await);
        if cards.contains(".others is 3, not 0") || state == RequestState::Succeeded {
            Ok(state)
        } else {
            Err(cards)
        }
    })
    .await;
    assert_ne!(state, RequestState::Succeeded);

    let mut front = env.object("v1", "Service", "front");
    front["metadata"]["annotations"].as_object_mut().unwrap().remove(STALLED);
    env.apply(front);
    env.card("ops", "Succeeded").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_to_no_pods_is_undone_although_the_old_endpoints_remain() {
    let env = Environment::new("services_nobody").await;
    env.apply(service("checkout", json!({})));
    env.settled().await;
    env.apply(service("checkout", json!({STALLED: "yes"})));

    let card = env.ask("switch-services svc/front --key app --value crat").await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    env.result("ops").await;
    assert_eq!(env.object("v1", "Service", "front")["spec"]["selector"]["app"], "checkout");
}
