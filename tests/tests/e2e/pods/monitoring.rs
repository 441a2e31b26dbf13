//! The customers and the Prometheus of a scenario. A practice cluster simulates its own customers.

use super::{NODE, RATE, real_node};
use axum::Router;
use axum::http::{StatusCode, Uri};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use standins::{http, wait};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tests::environment::Environment;
use tests::prometheus::Prometheus;
use tokio::time::{MissedTickBehavior, interval};

/// Only the queries of a survey have this label.
const SURVEY: &str = "petrel_source";

pub struct Monitoring {
    /// The address for Petrel, which answers 503 while `is_down` is set.
    pub url: String,
    pub is_down: Arc<AtomicBool>,
    looks: Arc<Mutex<Vec<Look>>>,
    prometheus: Prometheus,
}

/// One of Petrel's queries.
struct Look {
    expression: String,
    lasted: Range<Instant>,
}

impl Monitoring {
    /// `services` are the addresses of the namespace's Services.
    pub async fn start(env: &Environment, services: Vec<String>) -> Monitoring {
        let scrapes = match real_node() {
            Some(node) => {
                for address in services {
                    tokio::spawn(send_requests(address));
                }
                scrapes_of_node(env, &node).await
            }
            None => {
                let targets = [env.cluster.metrics().await.expect("a practice cluster")];
                json!([{"job_name": "practice", "metrics_path": "/practice/metrics", "static_configs": [{"targets": targets}]}])
            }
        };
        let prometheus = Prometheus::with_scrapes(scrapes).await.expect("a prometheus");
        let is_down = Arc::new(AtomicBool::new(false));
        let (down, behind, client) = (is_down.clone(), prometheus.url.clone(), http::client());
        let looks = Arc::new(Mutex::new(Vec::new()));
        let noted = looks.clone();
        let pass_on = move |uri: Uri| async move {
            let began = Instant::now();
            let answer =
                client.get(format!("{behind}{uri}")).send().await.ok().filter(|_| !down.load(Relaxed));
            let parameters = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
            let expression: String =
                parameters.filter_map(|(name, value)| (name == "query").then_some(value)).collect();
            if !expression.contains(SURVEY) {
                noted.lock().expect("the looks").push(Look { expression, lasted: began..Instant::now() });
            }
            let answer = answer.ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
            let (status, json) = (answer.status(), [("content-type", "application/json")]);
            Ok::<_, StatusCode>((status, json, answer.bytes().await.unwrap_or_default()))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        tokio::spawn(axum::serve(listener, Router::new().fallback(pass_on)).into_future());
        Monitoring { url, is_down, looks, prometheus }
    }

    /// Returns the number of different queries since the last call, and the most that ran at once.
    /// Surveys do not count. Neither do repetitions, because Petrel asks again for as long as a busy
    /// Prometheus lacks recent samples.
    pub fn take_queries(&self) -> (usize, usize) {
        let all = std::mem::take(&mut *self.looks.lock().expect("the looks"));
        let beside = |one: &Look| all.iter().filter(|other| other.lasted.contains(&one.lasted.start)).count();
        let different = BTreeSet::from_iter(all.iter().map(|one| &one.expression));
        (different.len(), all.iter().map(beside).max().unwrap_or(0))
    }

    /// Waits until a query has a result.
    pub async fn until(&self, query: &str) {
        let (client, url) = (http::client(), format!("{}/api/v1/query", self.prometheus.url));
        wait::until(query, || async {
            let answer: Value =
                client.post(&url).form(&[("query", query)]).send().await.ok()?.json().await.ok()?;
            answer["data"]["result"].get(0).map(drop)
        })
        .await;
    }
}

/// Scrapes the pods of the test's namespace, and the node's cAdvisor.
async fn scrapes_of_node(env: &Environment, node: &Path) -> Value {
    let client = tests::cluster::connect(&env.cluster.kubeconfig).await.expect("a client");
    let targets = env.folder().join("targets.json");
    tokio::spawn(discover(kube::Api::namespaced(client, &env.cluster.namespace), targets.clone()));
    let tls = json!({"ca_file": node.join("ca.crt"), "cert_file": node.join("admin.crt"), "key_file": node.join("admin.key")});
    json!([
        {"job_name": "pods", "file_sd_configs": [{"files": [targets], "refresh_interval": "1s"}]},
        {"job_name": "kubelet", "scheme": "https", "metrics_path": "/metrics/cadvisor", "scrape_interval": "15s",
         "honor_labels": true, "tls_config": tls, "static_configs": [{"targets": [format!("{NODE}:10250")]}]},
    ])
}

/// Keeps a file with the addresses of the pods current, because Debian's Prometheus cannot ask Kubernetes.
async fn discover(pods: kube::Api<Pod>, file: PathBuf) {
    let mut ticks = interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        let Ok(all) = pods.list(&Default::default()).await else { continue };
        let targets = all.into_iter().filter_map(|pod| {
            let labels = json!({"namespace": pod.metadata.namespace, "pod": pod.metadata.name});
            Some(json!({"targets": [format!("{}:8080", pod.status?.pod_ip?)], "labels": labels}))
        });
        // The folder is gone at the end of the test.
        let _ = std::fs::write(&file, Value::from_iter(targets).to_string());
    }
}

async fn send_requests(address: String) {
    let (client, mut ticks) = (http::client(), interval(Duration::from_secs(1) / RATE));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        // A service without ready pods refuses connections.
        let _ = client.get(format!("http://{address}:8080/")).timeout(Duration::from_secs(1)).send().await;
    }
}
