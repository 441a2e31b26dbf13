//! Scenarios with pods that run. Each runs on a practice cluster, and on the real node of
//! `tests/node/run`. A difference between the two is a bug of the practice cluster.

mod chart;
mod faults;
mod harm;
mod monitoring;
mod rules;
mod verdicts;

use model::incident::{Handling, Incident};
use monitoring::Monitoring;
use serde_json::{Value, json};
use standins::wait;
use std::path::PathBuf;
use tests::environment::Environment;
use tests::hook;
use tests::prometheus::Prometheus;

const IMAGES: &str = "registry.example/shop/app";
/// The address of the real node in its own network.
const NODE: &str = "10.250.0.1";
/// The requests that each service gets in a second.
const RATE: u32 = 40;

/// Returns the folder of the real node, if the tests run on it.
fn real_node() -> Option<PathBuf> {
    std::env::var_os("PETREL_TEST_NODE").map(PathBuf::from)
}

/// Returns a Deployment with one pod of `tests/src/bin/service.rs`.
fn service(name: &str, variables: &[(&str, &str)]) -> Value {
    let mut object = tests::cluster::deployment(name, 1);
    object["metadata"]["annotations"] = json!({"practice.petrel.dev/load": RATE.to_string()});
    object["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 1.into();
    let container = container(&mut object);
    container["env"] = variables.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
    container["readinessProbe"] =
        json!({"httpGet": {"path": "/healthz", "port": 8080}, "periodSeconds": 1, "timeoutSeconds": 5});
    object
}

fn container(workload: &mut Value) -> &mut Value {
    &mut workload["spec"]["template"]["spec"]["containers"][0]
}

/// A namespace with services under load, a Prometheus, and a Petrel with the shipped rules.
struct Shop {
    env: Environment,
    monitoring: Monitoring,
}

impl Shop {
    /// Each workload gets a Service of its name. Returns `None` without the program `prometheus`.
    async fn open(workloads: &[Value], watch_s: u32) -> Option<Shop> {
        if !Prometheus::is_installed() {
            eprintln!("skipped: prometheus and promtool are not installed (./dev test installs them)");
            return None;
        }
        let env = Environment::new().await.expect("an environment");
        let mut addresses = Vec::new();
        for name in workloads.iter().map(|workload| &workload["metadata"]["name"]) {
            let spec = json!({"selector": {"app": name}, "ports": [{"port": 8080}]});
            let service =
                json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
            let created = env.cluster.create(service).await.expect("a service");
            addresses.extend(created["spec"]["clusterIP"].as_str().map(String::from));
        }
        if workloads.iter().any(|workload| workload["kind"] == "Rollout") {
            for definition in simulator::definitions(simulator::Product::ArgoRollouts) {
                env.cluster.apply(&definition, false).await.expect("a definition");
            }
        }
        for workload in workloads {
            env.cluster.create(workload.clone()).await.expect("a workload");
        }
        let monitoring = Monitoring::start(&env, addresses).await;
        std::fs::write(env.folder().join("hook.token"), hook::TOKEN).expect("a token");
        let cluster = env.prometheus_cluster_config(&monitoring.url);
        let config = format!(
            "{}watch_s = {watch_s}\n[heal]\npack = true\n[[intake]]\nname = 'prom'\nkind = 'alertmanager'\n\
             token_file = 'hook.token'\nclusters = ['measured']\n",
            cluster.replace("[cluster.prometheus]", "watch = true\n[cluster.prometheus]")
        );
        let env = env
            .with_more_config(config)
            .expect("a configuration")
            .start_replicas(1)
            .await
            .expect("a replica");
        wait::until("the first inventory", || async {
            let now = jiff::Timestamp::now();
            env.ledger.inventory().is_current("measured", &["deployments"], now).await.ok()?.then_some(())
        })
        .await;
        Some(Shop { env, monitoring })
    }

    /// Waits until Prometheus has seen a workload answer requests for this many seconds.
    async fn warm_up(&self, name: &str, seconds: u32) {
        let namespace = &self.env.cluster.namespace;
        let requests = format!(r#"sum(http_requests_total{{namespace="{namespace}",pod=~"{name}-.*"}})"#);
        let query =
            format!("{requests} > 600 and on () (count_over_time(({requests} > 0)[10m:1s]) >= {seconds})");
        self.monitoring.until(&query).await;
    }

    /// Requests a change, and approves it. Returns the id of the request.
    async fn change(&self, line: &str) -> String {
        let line = format!("{line} -n {} -c measured", self.env.cluster.namespace);
        let id = self.env.api("ann").request_for(&line).await;
        self.approve(&id).await;
        id
    }

    async fn approve(&self, id: &str) {
        for voter in ["bob", "cat"] {
            if self.env.api("ann").request(id).await.expect("the request")["state"] == "awaiting" {
                self.env.api(voter).approve(id).await;
            }
        }
    }

    /// Waits for the end of a request.
    async fn end(&self, id: &str) -> Value {
        let ended =
            async || self.env.api("ann").request(id).await.ok().filter(|request| request["done"] == true);
        wait::until("the end of the request", ended).await
    }

    /// Sets an image as `kubectl set image` or a pipeline would.
    async fn release(&self, name: &str, tag: &str) {
        let mut template = service(name, &[]);
        container(&mut template)["image"] = format!("{IMAGES}:{tag}").into();
        let patch = json!({"spec": {"template": template["spec"]["template"]}});
        self.env
            .cluster
            .patch_as_someone_else("apps/v1", "Deployment", name, patch)
            .await
            .expect("a release");
    }

    async fn container(&self, name: &str) -> Value {
        container(&mut self.env.cluster.get("apps/v1", "Deployment", name).await).take()
    }

    async fn incident(&self, name: &str, is_wanted: impl Fn(&Incident) -> bool) -> (Incident, Handling) {
        let place = format!("{}/Deployment {name}", self.env.cluster.namespace);
        wait::until(&format!("an incident of {name}"), || async {
            let all = self.env.ledger.incidents().list(false, 200).await.ok()?;
            all.into_iter().find(|(incident, _)| incident.group.place() == place && is_wanted(incident))
        })
        .await
    }

    /// Waits until a shipped rule proposes a fix, and approves it. Returns its request.
    async fn accept_proposal(&self, name: &str) -> Value {
        let (incident, _) = self.incident(name, |incident| !incident.healings.is_empty()).await;
        let id = incident.healings[0].request.to_string();
        let proposed = async || self.env.api("ann").request(&id).await.ok();
        let proposal = wait::until("the proposal", proposed).await;
        assert_eq!(proposal["state"], "awaiting", "{proposal:#}");
        self.approve(&id).await;
        self.end(&id).await
    }
}
