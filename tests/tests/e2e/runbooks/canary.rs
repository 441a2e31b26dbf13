use super::Runbooks;
use serde_json::{Value, json};
use simulator::Product;
use std::sync::atomic::Ordering::SeqCst;

const ROUTE: &str = "gateway.networking.k8s.io/v1";
const ROLLOUT: &str = "argoproj.io/v1alpha1";
const ISTIO: &str = "networking.istio.io/v1";

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_gets_all_traffic_unless_its_requests_fail() {
    let Some(runbooks) = Runbooks::with(&[Product::GatewayApi, Product::Istio]).await else { return };
    let backend = |name: &str, weight: u32| json!({"name": name, "port": 80, "weight": weight});
    let rules = json!([{"backendRefs": [backend("shop-v1", 100), backend("shop-v2", 0)]}]);
    runbooks
        .create(json!({"apiVersion": ROUTE, "kind": "HTTPRoute", "metadata": {"name": "shop"}, "spec": {"rules": rules}}))
        .await;
    let destination = |subset: &str, weight: u32| json!({"destination": {"host": "shop", "subset": subset}, "weight": weight});
    let http = json!([{"route": [destination("v1", 100), destination("v2", 0)]}]);
    runbooks
        .create(json!({"apiVersion": ISTIO, "kind": "VirtualService", "metadata": {"name": "shop"}, "spec": {"hosts": ["shop"], "http": http}}))
        .await;
    let weights = async || {
        let route = runbooks.get(ROUTE, "HTTPRoute", "shop").await;
        let service = runbooks.get(ISTIO, "VirtualService", "shop").await;
        [&route["spec"]["rules"][0]["backendRefs"], &service["spec"]["http"][0]["route"]]
            .map(|both| [both[0]["weight"].clone(), both[1]["weight"].clone()])
    };
    let lines = [
        "canary route httproute/shop --stable shop-v1 --canary shop-v2 --watch 1s",
        "canary istio shop --version v2 --watch 1s",
    ];
    runbooks.trouble.store(true, SeqCst);
    for line in lines {
        let request = runbooks.run(line).await;
        assert_eq!(request["state"], "rolled_back", "{request:#}");
    }
    let stable: [Value; 2] = [json!(100), json!(0)];
    assert_eq!(weights().await, [stable.clone(), stable]);
    runbooks.trouble.store(false, SeqCst);
    for line in lines {
        runbooks.succeeds(line).await;
    }
    let shifted: [Value; 2] = [json!(0), json!(100)];
    assert_eq!(weights().await, [shifted.clone(), shifted]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_of_argo_rollouts_is_continued_aborted_and_promoted() {
    let Some(runbooks) = Runbooks::with(&[Product::ArgoRollouts]).await else { return };
    let template = |image: &str| json!({"metadata": {"labels": {"app": "shop"}}, "spec": {"containers": [{"name": "app", "image": image}]}});
    let steps = json!([{"setWeight": 20}, {"pause": {}}, {"setWeight": 50}, {"analysis": {}}, {"setWeight": 80}, {"pause": {}}]);
    let metadata = json!({"name": "shop", "annotations": {"practice.petrel.dev/analysis": "inconclusive"}});
    let spec = json!({"replicas": 3, "selector": {"matchLabels": {"app": "shop"}}, "template": template("shop:1"),
        "strategy": {"canary": {"steps": steps}}});
    runbooks
        .create(json!({"apiVersion": ROLLOUT, "kind": "Rollout", "metadata": metadata, "spec": spec}))
        .await;
    let phase =
        async |wanted: &str| runbooks.until(ROLLOUT, "Rollout", "shop", "/status/phase", json!(wanted)).await;
    phase("Healthy").await;
    assert!(runbooks.refused("canary abort shop").await.contains("There is no new version."));
    let release = async |image: &str| {
        let patch = json!({"spec": {"template": template(image)}});
        runbooks
            .env
            .cluster
            .patch_as_someone_else(ROLLOUT, "Rollout", "shop", patch)
            .await
            .expect("a release");
        phase("Paused").await;
    };

    release("shop:2").await;
    runbooks.trouble.store(true, SeqCst);
    for line in ["canary next shop", "canary promote shop"] {
        assert!(runbooks.refused(line).await.contains("More than 1 %"), "{line}");
    }
    runbooks.trouble.store(false, SeqCst);
    runbooks.succeeds("canary next shop").await;
    let weight = "/status/canary/weights/canary/weight";
    runbooks.until(ROLLOUT, "Rollout", "shop", weight, json!(50)).await;
    runbooks.succeeds("canary next shop").await;
    assert_eq!(runbooks.get(ROLLOUT, "Rollout", "shop").await.pointer(weight), Some(&json!(80)));
    runbooks.succeeds("canary abort shop").await;
    phase("Degraded").await;
    release("shop:3").await;
    runbooks.succeeds("canary promote shop").await;
    phase("Healthy").await;
}
