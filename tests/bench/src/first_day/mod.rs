//! Scores the causes and proposals of a new installation: `./dev bench first-day`.
//!
//! Each fault has its own namespace on the real control plane. A real Prometheus evaluates the rules
//! of kube-prometheus, and a real Alertmanager calls a Petrel that has no rules of its own.

mod faults;

use anyhow::{Context, Result, ensure};
use faults::{Fault, POOL_NODE, PRESSED_NODE};
use k8s_openapi::api::core::v1::Node;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use ledger::RequestFilter;
use model::{Request, RequestState};
use serde_json::{Value, json};
use standins::wait;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tests::alerting::{Alerting, kube_prometheus_rules};
use tests::api::FINAL;
use tests::cluster::{Cluster, apply, connect};
use tests::environment::{Environment, EnvironmentOptions};
use tests::exporter::{Exporter, Staged};
use tests::hook;

/// The shortened `for` of all alerts.
const DELAY: &str = "20s";
/// The time in which Petrel sees the healthy state.
const BEFORE_FAULTS: Duration = Duration::from_secs(15);
/// Rates over five minutes are complete only after that time, and rules are tried once a minute.
const OBSERVED: Duration = Duration::from_secs(390);
const OWN_RULES: &str = "
name: own
rules:
- {alert: ManyErrors, expr: 'max by (namespace, service) (errors_ratio) > 0.1', for: 1m, labels: {severity: warning}}
";
/// A policy that would let Petrel do everything, if the shipped rules did not ask.
const POLICY: &str = r#"
person = [{ name = "bob", identities = ["api:bob"], groups = ["sre"] }]
rule = [
    { name = "everything is allowed", action = "*", decide = "allow" },
    { name = "one approval", action = "*", decide = "approve", from = ["sre"] },
]
"#;

/// A fault in its namespace.
struct Scene {
    fault: Fault,
    cluster: Cluster,
}

pub async fn measure() -> Result<()> {
    ensure!(Alerting::is_installed(), "install prometheus and prometheus-alertmanager first");
    let kubeconfig =
        std::env::var_os("PETREL_TEST_KUBECONFIG").context("run this with ./dev bench first-day")?;
    let rules = kube_prometheus_rules(OWN_RULES, DELAY)
        .context("set KUBE_PROMETHEUS_MANIFESTS to the folder `manifests` of kube-prometheus")?;
    let port = simulator::free_port()?;
    let env = install(port).await?;
    ensure!(env.cluster.is_own(), "this benchmark changes nodes, so it runs only on ./dev cluster");
    let client = connect(&PathBuf::from(&kubeconfig)).await?;
    let exporter = Exporter::start(client.clone()).await?;
    let _alerting = Alerting::on_port(port, &exporter.scrapes(), &env.replicas[0].base, &rules).await?;
    add_pool(&client).await?;
    let mut scenes = Vec::new();
    for fault in faults::all() {
        let scene = Scene { fault, cluster: Cluster::real(PathBuf::from(&kubeconfig)).await? };
        scene.prepare().await.context(scene.fault.name)?;
        scenes.push(scene);
    }
    tokio::time::sleep(BEFORE_FAULTS).await;
    let began = Instant::now();
    for scene in &scenes {
        scene.break_it(&exporter).await.context(scene.fault.name)?;
    }
    let pressure = json!({"status": {"conditions": [{"type": "DiskPressure", "status": "True"}]}});
    let nodes: Api<Node> = Api::all(client);
    nodes.patch_status(PRESSED_NODE, &PatchParams::default(), &Patch::Strategic(pressure)).await?;
    let first = wait::within(OBSERVED, || async {
        requests(&env).await.ok()?.iter().any(|one| scenes[0].is_right(one)).then(|| began.elapsed())
    })
    .await;
    tokio::time::sleep(OBSERVED.saturating_sub(began.elapsed())).await;
    report(&env, &scenes).await?;
    println!("seconds from the first bad release to its proposal: {:?}", first.map(|time| time.as_secs()));
    Ok(())
}

/// Starts a Petrel that watches its cluster, and reads the Prometheus on this port.
async fn install(port: u16) -> Result<Environment> {
    let extra_config = hook::CONFIG.replace("[heal]\n", "[heal]\npack = true\n");
    let options = EnvironmentOptions { extra_config, ..EnvironmentOptions::default() };
    let env = Environment::without_replicas(options).await?.with_many_connections()?;
    env.write_rules("")?;
    std::fs::write(env.folder().join("policy.toml"), POLICY)?;
    let cluster = format!("[[cluster]]\nwatch = true\nprometheus = {{ url = \"http://127.0.0.1:{port}\" }}");
    std::fs::write(
        env.config(),
        std::fs::read_to_string(env.config())?.replacen("[[cluster]]", &cluster, 1),
    )?;
    env.start_replicas(1).await
}

/// Puts one node into a pool of Karpenter whose limit allows no second one.
async fn add_pool(client: &Client) -> Result<()> {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "nodepools.karpenter.sh"},
        "spec": {"group": "karpenter.sh", "scope": "Cluster", "names": {"kind": "NodePool", "plural": "nodepools"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]},
    });
    apply(client, &definition, false).await?;
    let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "general"},
        "spec": {"limits": {"cpu": "16"}}, "status": {"resources": {"cpu": "16", "nodes": "1"}}});
    wait::until("the kind NodePool", || async { apply(client, &pool, false).await.ok() }).await;
    let metadata = json!({"name": POOL_NODE, "labels": {"karpenter.sh/nodepool": "general"}});
    apply(client, &json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata}), false).await
}

impl Scene {
    async fn prepare(&self) -> Result<()> {
        for object in &self.fault.objects {
            let object: Value =
                serde_json::from_str(&object.to_string().replace("$NS", &self.cluster.namespace))?;
            if matches!(object["kind"].as_str(), Some("StorageClass" | "PersistentVolume")) {
                self.cluster.apply(&object, false).await?;
            } else {
                self.cluster.create(object).await?;
            }
        }
        Ok(())
    }

    async fn break_it(&self, exporter: &Exporter) -> Result<()> {
        let pod = self.cluster.names("v1", "Pod").await?.pop().unwrap_or_default();
        for (version, kind, name, patch) in &self.fault.changes {
            self.cluster.patch_as_someone_else(version, kind, name, patch.clone()).await?;
        }
        for (series, start, per_second) in &self.fault.series {
            let series = series.replace("$NS", &self.cluster.namespace).replace("$POD", &pod);
            exporter.stage(Staged { series, start: *start, per_second: *per_second });
        }
        Ok(())
    }

    /// Returns the place of the incident, as its group names it.
    fn place(&self) -> String {
        match self.fault.place.starts_with("Node ") {
            true => self.fault.place.clone(),
            false => format!("{}/{}", self.cluster.namespace, self.fault.place),
        }
    }

    fn is_right(&self, request: &Request) -> bool {
        let is_own = request.ask.why.as_ref().is_some_and(|why| why.contains(&format!("{},", self.place())));
        is_own && request.ask.action == self.fault.proposal && request.state == RequestState::Awaiting
    }
}

async fn requests(env: &Environment) -> Result<Vec<Request>> {
    Ok(env.ledger.requests().list(&RequestFilter { limit: 200, ..RequestFilter::default() }).await?)
}

/// Prints what Petrel has found and proposed. Then approves the fixes that can succeed.
async fn report(env: &Environment, scenes: &[Scene]) -> Result<()> {
    let (incidents, requests) = (env.ledger.incidents().list(true, 200).await?, requests(env).await?);
    let changes: usize = scenes.iter().map(|scene| scene.cluster.effects().len()).sum();
    let started = requests.iter().filter(|one| {
        !matches!(one.state, RequestState::Awaiting | RequestState::Cancelled | RequestState::Refused)
    });
    let unapproved = changes + started.count();
    let (mut causes, mut proposals, mut approved, bob) = (0, 0, Vec::new(), env.api("bob"));
    for scene in scenes {
        let handling = incidents.iter().find(|(one, _)| one.group.place() == scene.place()).map(|one| &one.1);
        let cause = handling.map(|handling| handling.cause().map_or("", |cause| cause.word()));
        let proposal = requests.iter().find(|one| scene.is_right(one));
        causes += usize::from(cause == Some(scene.fault.cause));
        proposals += usize::from(proposal.is_some());
        let note = handling.and_then(|handling| handling.stop_reason.as_deref().or(handling.note.as_deref()));
        let said = proposal.map_or(note.unwrap_or_default(), |one| one.plan.summary.as_str());
        let is_right =
            cause == Some(scene.fault.cause) && proposal.is_some() != scene.fault.proposal.is_empty();
        let mark = if is_right { "ok" } else { "MISS" };
        println!("{mark:<5}{:<57}{:<15}{said}", scene.fault.name, cause.unwrap_or("no incident"));
        approved.extend(proposal.filter(|_| scene.fault.can_succeed));
    }
    let wrong = Vec::from_iter(requests.iter().filter(|one| scenes.iter().all(|scene| !scene.is_right(one))));
    for request in &wrong {
        println!(
            "wrong: {} ({}), {}",
            request.plan.summary,
            request.state.word(),
            request.ask.why.as_deref().unwrap_or_default()
        );
    }
    for request in &approved {
        // A refused vote shows below, in the state of its request.
        bob.vote(&request.id.to_string(), "approve", None).await?;
    }
    let mut succeeded = 0;
    for request in &approved {
        match bob.wait_for(&request.id.to_string(), &FINAL).await["state"].as_str() {
            Some("succeeded") => succeeded += 1,
            state => println!("not repaired: {} ({state:?})", request.plan.summary),
        }
    }
    let wanted = scenes.iter().filter(|scene| !scene.fault.proposal.is_empty()).count();
    println!(
        "causes={causes}/{} proposals={proposals}/{wanted} wrong={} unapproved={unapproved} succeeded={succeeded}/{}",
        scenes.len(),
        wrong.len(),
        approved.len()
    );
    Ok(())
}
