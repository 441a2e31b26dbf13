//! Changes are judged by the signals of their service, which come from a real Prometheus.

mod conventions;
mod native;
mod others;

use axum::{Router, routing::get};
use k8s_openapi::api::apps::v1::Deployment;
use serde_json::Value;
use standins::wait;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tests::environment::{Environment, EnvironmentOptions};
use tests::prometheus::Prometheus;

const WORKLOADS: [&str; 4] = ["checkout", "cart", "search", "orders"];
const BROKEN: &str = "registry.example/shop/app:broken";
/// Seconds of history before the test.
const PAST: i64 = 150;

/// The numbers of good and failed requests of each workload.
type Counters = BTreeMap<&'static str, [u32; 2]>;

/// Counts 200 more requests of each workload, and returns the counters as metrics. One request
/// fails, or 35 % in the workloads that are `broken`.
fn serve_requests(counters: &mut Counters, broken: &[String], namespace: &str, at: &str) -> String {
    let mut text = String::new();
    for name in WORKLOADS {
        let failed = if broken.iter().any(|one| one == name) { 70 } else { 1 };
        let counts = counters.entry(name).or_default();
        *counts = [counts[0] + 200 - failed, counts[1] + failed];
        for (code, count) in [200, 500].into_iter().zip(*counts) {
            let labels = format!(r#"namespace="{namespace}",pod="{name}-7d9f8c5b4-x2k4q",code="{code}""#);
            text += &format!("http_requests_total{{{labels}}} {count}{at}\n");
        }
    }
    text
}

/// Starts a Prometheus that scrapes the workloads. A workload is broken while it has the image
/// [`BROKEN`], or three replicas.
async fn monitor(env: &Environment) -> Prometheus {
    let (namespace, now) = (env.cluster.namespace.clone(), jiff::Timestamp::now().as_second());
    let mut counters = Counters::new();
    let past: String = (now - PAST..now)
        .map(|at| serve_requests(&mut counters, &[], &namespace, &format!(" {at}")))
        .collect();
    let client = tests::cluster::connect(&env.cluster.kubeconfig).await.expect("a client");
    let deployments = kube::Api::<Deployment>::namespaced(client, &namespace);
    let (before, counters) = (counters.clone(), Arc::new(Mutex::new(counters)));
    let shared = Arc::clone(&counters);
    let answer = move || async move {
        let all = deployments.list(&Default::default()).await.map(|list| list.items).unwrap_or_default();
        let broken = all.into_iter().filter_map(|one| {
            let spec = one.spec?;
            let image = spec.template.spec?.containers.pop()?.image?;
            one.metadata.name.filter(|_| image == BROKEN || spec.replicas == Some(3))
        });
        let broken: Vec<String> = broken.collect();
        serve_requests(&mut shared.lock().expect("the counters"), &broken, &namespace, "")
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/metrics", get(answer))).await });
    let prometheus = Prometheus::scraping(&past, Some(&address)).await.expect("a prometheus");
    let is_scraped = || *counters.lock().expect("the counters") != before;
    wait::until("the first scrape", || async { is_scraped().then_some(()) }).await;
    prometheus
}

fn text(request: &Value) -> &str {
    request["card"]["text"].as_str().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_that_fails_a_third_of_its_requests_is_undone_and_a_good_one_is_verified() {
    if !Prometheus::is_installed() {
        return eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
    }
    let env = Environment::without_replicas(EnvironmentOptions::default()).await.expect("an environment");
    for name in WORKLOADS {
        env.cluster.deployment(name, 1).await.expect("a deployment");
    }
    let prometheus = monitor(&env).await;
    let config = env.prometheus_cluster_config(&prometheus.url) + "watch_s = 18\n";
    let mut env = env.with_more_config(config).expect("a configuration");
    let namespace = env.cluster.namespace.clone();
    let checked = env.check().await;
    assert!(checked.contains(&format!("requests of {namespace}/cart, {namespace}/checkout")), "{checked}");
    env.start().await.expect("a replica");
    let (ann, bob, cat) = (env.api("ann"), env.api("bob"), env.api("cat"));
    let change = async |line: &str, voters: &[&tests::api::Api]| {
        let id = ann.request_for(&format!("{line} -n {namespace} -c measured")).await;
        let card = ann.request(&id).await.expect("the request")["card"].to_string();
        for voter in voters {
            voter.approve(&id).await;
        }
        (id, card)
    };
    let pods_ready = async |id: &str| {
        // On a busy machine, the watch can be over before the test looks.
        let is_ready = async || {
            let request = ann.request(id).await.ok()?;
            (request["card"]["status"] == "Pods ready" || request["done"] == true).then_some(())
        };
        wait::until("a card with the status Pods ready", is_ready).await;
    };

    let (bad, announced) = change(&format!("set-image deploy/checkout app={BROKEN}"), &[&bob, &cat]).await;
    assert!(announced.contains("undoes the change if"), "{announced}");
    assert!(announced.contains("If Prometheus has"), "nobody has looked for a signal yet: {announced}");
    let (good, _) = change("set-image deploy/cart app=registry.example/shop/app:2.0", &[&bob, &cat]).await;
    let (larger, announced) = change("scale deploy/orders 3", &[&bob]).await;
    assert!(announced.contains("warns if"), "{announced}");
    let (first, _) = change("scale deploy/search 2", &[&bob]).await;
    pods_ready(&first).await;
    // Ann's own request would replace the first one.
    bob.approve(&cat.request_for(&format!("scale deploy/search 4 -n {namespace} -c measured")).await).await;
    let first = ann.wait_for(&first, &["succeeded"]).await;
    assert!(text(&first).contains("A later change ended the watch"), "{first:#}");

    pods_ready(&good).await;
    env.replicas[0].process.kill().await;
    env.replace_dead_replica().await.expect("another replica");
    let ann = env.api("ann");
    let ended = ["succeeded", "rolled_back", "failed", "unknown"];
    let bad = ann.wait_for(&bad, &ended).await;
    assert_eq!(bad["state"], "rolled_back", "{bad:#}");
    assert!(text(&bad).contains("errors 0.5 % → 35 %") && bad["card"]["picture"].is_object(), "{bad:#}");
    let checkout = env.cluster.get("apps/v1", "Deployment", "checkout").await;
    assert_ne!(checkout["spec"]["template"]["spec"]["containers"][0]["image"], BROKEN);
    let good = ann.wait_for(&good, &ended).await;
    assert!(text(&good).contains("Verified: errors 0.5 % → 0.5 %"), "{good:#}");
    let larger = ann.wait_for(&larger, &ended).await;
    assert_eq!(larger["card"]["status"], "Done, but worse", "{larger:#}");
    assert!(larger["card"]["buttons"].to_string().contains("Undo"), "{larger:#}");
    assert_eq!(env.cluster.get("apps/v1", "Deployment", "orders").await["spec"]["replicas"], 3);
}
