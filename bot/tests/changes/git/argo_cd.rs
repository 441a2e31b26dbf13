//! Tests changes of objects whose Argo CD runs in another cluster.

use super::planned;
use crate::environment::{Environment, ROOM, Shop};
use serde_json::{Value, json};

const VERSION: &str = "argoproj.io/v1alpha1";

/// Starts a cluster for Argo CD. Also returns its `[[cluster]]`.
pub async fn start_hub() -> (Shop, String) {
    let hub = Shop::start().await;
    hub.practice.apply(simulator::definition(VERSION, "Application"));
    hub.practice.settled().await;
    let config = hub.config().replace("name = \"prod-eu\"", "name = \"hub\"");
    (hub, config)
}

/// Returns an Application with self-heal that manages `checkout`.
pub fn application(name: &str, destination: Value) -> Value {
    let checkout = json!({"group": "apps", "kind": "Deployment", "namespace": "shop", "name": "checkout"});
    json!({"apiVersion": VERSION, "kind": "Application", "metadata": {"name": name, "namespace": "shop"},
        "spec": {"destination": destination, "syncPolicy": {"automated": {"selfHeal": true}}},
        "status": {"resources": [checkout]}})
}

/// Marks `checkout` as an object of the Application `store`.
pub fn track(env: &Environment) {
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    checkout["metadata"]["annotations"]["argocd.argoproj.io/tracking-id"] =
        "store:apps/Deployment:shop/checkout".into();
    env.apply(checkout);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_checked_again_after_the_self_heal_from_another_cluster() {
    let (hub, config) = start_hub().await;
    let env = Environment::with("argo_hub", &format!("{ROOM}{config}")).await;
    track(&env);
    // Without the Application, Petrel waits for the longest backoff of a self-heal.
    let (found, unknown) = (Some(10), Some(310));
    let cases = [
        (json!({"server": format!("{}/", env.shop.practice.url())}), None, found),
        (json!({"name": "prod-eu"}), None, found),
        (json!({"name": "staging"}), None, unknown),
        (json!({"server": "https://kubernetes.default.svc"}), None, unknown),
        (json!({"name": "production"}), Some("prod-eu"), found),
        (json!({"name": "prod-eu"}), Some("staging"), unknown),
    ];
    for ((destination, annotation, expected), replicas) in cases.into_iter().zip(4..) {
        let mut store = application("store", destination);
        if let Some(cluster) = annotation {
            store["metadata"]["annotations"] = json!({"petrel.dev/cluster": cluster});
        }
        hub.practice.apply(store.clone());
        let blast = planned(&env, &format!("scale deploy/checkout {replicas}")).await.plan.blast;
        assert_eq!(blast.reverted_in_s, expected, "{store}: {:?}", blast.note_lines());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_temporary_change_pauses_the_application_in_another_cluster() {
    let (hub, config) = start_hub().await;
    let env = Environment::with("argo_hub_pause", &format!("{ROOM}{config}")).await;
    track(&env);
    hub.practice.apply(application("store", json!({"name": "staging"})));
    let said = env.said("ann", "scale deploy/checkout 6 --for 1h").await;
    assert!(said.contains("Petrel cannot pause it"), "{said}");

    hub.practice.apply(application("store", json!({"name": "prod-eu"})));
    let sync = || {
        let store = hub.practice.get(VERSION, "Application", Some("shop"), "store").unwrap();
        store["spec"]["syncPolicy"]["automated"].clone()
    };
    let (before, replicas) = (sync(), env.replicas());
    let card = env.ask("scale deploy/checkout 6 --for 1h").await;
    assert!(format!("{card:?}").contains("Application store in another cluster"), "{card:#?}");
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let id = env.card("ops", "In effect").await.subject.unwrap().as_request();
    assert_eq!((env.replicas(), &sync()["enabled"]), (6, &json!(false)));
    env.post("ann", &format!("end-early {}", id.short())).await;
    env.card("ops", "Ended").await;
    assert_eq!((env.replicas(), sync()), (replicas, before));
}
