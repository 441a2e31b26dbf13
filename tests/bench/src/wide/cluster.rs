//! A practice cluster whose nodes and namespaces grow with its workloads, and its metrics.
//!
//! Its names are those of the examples in the catalogue, so that most examples work as they are.

#[path = "../../../simulator/src/bin/demo/capacity.rs"]
mod demo;

use anyhow::{Context, Result};
use jiff::Timestamp;
use model::LoadSummary;
use serde_json::{Value, json};
use simulator::{Practice, PracticeConfig, Product, definitions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufWriter, Write};
use std::time::Duration;
use tempfile::NamedTempFile;
use tests::cluster::deployment;

pub const CLUSTER: &str = "prod-eu";
/// The nodes of the shop.
const FIRST_NODES: u32 = 4;
const WORKLOADS_PER_NODE: u32 = 50;
const WORKLOADS_PER_NAMESPACE: u32 = 40;
/// One in this many workloads is in the shop, because `prepare` takes at most 50.
const WORKLOADS_PER_SHOP: u32 = 125;
/// All workloads have metrics for this many seconds. Only the shop has older ones, because days of
/// all pods would be gigabytes.
const RECENT: i64 = 3600;
/// The metrics reach into the future, because scraping would disturb the measurements.
const AHEAD: i64 = 20 * 60;

const SUBJECTS: [&str; 12] =
    ["orders", "ledger", "search", "auth", "media", "quotes", "geo", "fraud", "mail", "tax", "feed", "stock"];
const ROLES: [&str; 6] = ["api", "worker", "gateway", "sync-consumer", "cache", "exporter"];

/// Chooses the same item in each run, and independently for each `what`.
fn choose<T: Copy>(number: u32, what: &str, among: &[T]) -> T {
    among[(hash(number, what) % among.len() as u64) as usize]
}

fn hash(number: u32, what: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (number, what).hash(&mut hasher);
    hasher.finish()
}

/// Returns the namespace and the name of one of this many workloads.
pub fn workload(number: u32, workloads: u32) -> (String, String) {
    // The smaller of two random numbers gives large and small namespaces.
    let teams = u64::from(workloads.div_ceil(WORKLOADS_PER_NAMESPACE));
    let team = (hash(number, "team") % teams).min(hash(number, "other team") % teams);
    let namespace = if is_in_shop(number) { "shop".into() } else { format!("team-{team}") };
    (
        namespace,
        format!("{}-{}-{number}", choose(number, "subject", &SUBJECTS), choose(number, "role", &ROLES)),
    )
}

fn is_in_shop(number: u32) -> bool {
    number.is_multiple_of(WORKLOADS_PER_SHOP)
}

/// Returns the cluster, and a file with its metrics for `Prometheus::with_file`.
pub async fn start(workloads: u32) -> Result<(Practice, NamedTempFile)> {
    let (name, lag) = (CLUSTER.into(), Duration::ZERO);
    let config = PracticeConfig { name, lag, nodes: FIRST_NODES, ..PracticeConfig::default() };
    let practice = Practice::start(config).await?;
    practice.seed_shop_with_history().await;
    demo::seed(&practice).await;
    add_targets_of_examples(&practice).await?;
    let (of_shop, others): (Vec<u32>, Vec<u32>) = (0..workloads).partition(|number| is_in_shop(*number));
    add_workloads(&practice, &of_shop, workloads).await;

    let file = NamedTempFile::new()?;
    let (mut metrics, recent) = (BufWriter::new(file.reopen()?), Timestamp::now().as_second() - RECENT);
    practice.write_history(recent - LoadSummary::COVERS..recent, 120, &[], &mut metrics)?;
    let page = standins::http::client().get(format!("{}/practice/metrics", practice.url())).send().await?;
    // The generated history lacks the metrics of operators.
    for line in page.text().await?.lines().filter(|line| line.starts_with("kafka_")) {
        for at in (recent..recent + RECENT + 2 * AHEAD).step_by(60) {
            writeln!(metrics, "{line} {at}")?;
        }
    }

    for number in 1..=workloads.div_ceil(WORKLOADS_PER_NODE) {
        let mut node = simulator::node(FIRST_NODES + number);
        node["metadata"]["labels"]["pool"] = choose(number, "pool", &["web", "web", "batch"]).into();
        practice.apply(node);
    }
    add_workloads(&practice, &others, workloads).await;
    practice.write_history(recent..Timestamp::now().as_second() + AHEAD, 60, &[], &mut metrics)?;
    metrics.write_all(b"# EOF\n")?;
    metrics.flush()?;
    Ok((practice, file))
}

fn namespace(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
}

fn object(api_version: &str, kind: &str, (namespace, name): (&str, &str), spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec})
}

async fn add_workloads(practice: &Practice, numbers: &[u32], workloads: u32) {
    for batch in numbers.chunks(100) {
        for &number in batch {
            let (home, name) = workload(number, workloads);
            practice.apply(namespace(&home));
            for object in objects_of(number, &home, &name) {
                practice.apply(object);
            }
        }
        practice.settled().await;
    }
}

fn objects_of(number: u32, home: &str, name: &str) -> Vec<Value> {
    let one_in = |count: u64, what: &str| hash(number, what).is_multiple_of(count);
    let container = |own: &str| {
        let cpu = choose(number, &format!("cpu of {own}"), &["20m", "50m", "100m", "100m", "350m"]);
        let memory = choose(number, &format!("memory of {own}"), &["64Mi", "256Mi", "384Mi", "1Gi"]);
        let image = format!("registry.example/{home}/{own}:1.{}.0", hash(number, "release") % 60);
        json!({"name": own, "image": image,
            "resources": {"requests": {"cpu": cpu, "memory": memory}, "limits": {"memory": memory}}})
    };
    let replicas = if one_in(8, "has replicas") { choose(number, "replicas", &[2, 2, 3, 6]) } else { 1 };
    let mut own = deployment(name, replicas);
    own["metadata"]["namespace"] = home.into();
    own["metadata"]["labels"]["team"] = home.into();
    let containers = [Some(name), one_in(5, "sidecar").then_some("proxy")].into_iter().flatten();
    own["spec"]["template"]["spec"]["containers"] = containers.map(container).collect();
    let (mut all, selector) = (Vec::new(), json!({"app": name}));
    if one_in(2, "service") {
        let load = choose(number, "load", &["2", "15", "40"]);
        own["metadata"]["annotations"] = json!({"practice.petrel.dev/load": load});
        all.push(object(
            "v1",
            "Service",
            (home, name),
            json!({"selector": selector, "ports": [{"port": 80}]}),
        ));
    }
    if replicas > 2 {
        let budget = json!({"maxUnavailable": 1, "selector": {"matchLabels": selector}});
        all.push(object("policy/v1", "PodDisruptionBudget", (home, name), budget));
    }
    all.push(own);
    all
}

/// Adds the objects that the examples of runbooks name.
async fn add_targets_of_examples(practice: &Practice) -> Result<()> {
    let kinds = [Product::Strimzi, Product::Eck, Product::GatewayApi].into_iter().flat_map(definitions);
    for one in kinds.chain(["kafka", "logs"].map(namespace)).chain(simulator::kafka("kafka")) {
        practice.apply(one);
    }
    let search = json!({"version": "9.2.0", "nodeSets": [{"name": "hot", "count": 3}]});
    practice.apply(object("elasticsearch.k8s.elastic.co/v1", "Elasticsearch", ("logs", "logs"), search));
    let backend = |name: &str, weight: u32| json!({"name": name, "port": 80, "weight": weight});
    let route = json!({"rules": [{"backendRefs": [backend("shop-v1", 100), backend("shop-v2", 0)]}]});
    practice.apply(object("gateway.networking.k8s.io/v1", "HTTPRoute", ("shop", "shop"), route));
    let to = |subset: &str, weight: u32| json!({"destination": {"host": "shop", "subset": subset}, "weight": weight});
    let route = json!({"hosts": ["shop"], "http": [{"route": [to("v1", 100), to("v2", 0)]}]});
    practice.apply(object("networking.istio.io/v1", "VirtualService", ("shop", "shop"), route));
    let class = json!({"group": "example.org", "kind": "NodeClass", "name": "default"});
    practice.apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "gpu"},
        "spec": {"replicas": 1, "template": {"spec": {"nodeClassRef": class, "requirements": []}}}}));
    let mut frozen = deployment("frozen", 1);
    (frozen["metadata"]["namespace"], frozen["spec"]["paused"]) = (json!("data"), json!(true));
    practice.apply(frozen);

    let mut closed = practice.get("v1", "Node", None, "node-2").context("node-2")?;
    closed["spec"]["unschedulable"] = true.into();
    closed["spec"]["taints"] = json!([{"key": "dedicated", "value": "gpu", "effect": "NoSchedule"}]);
    practice.apply(closed);
    let mut canary =
        practice.get("argoproj.io/v1alpha1", "Rollout", Some("shop"), "catalog").context("catalog")?;
    canary["spec"]["strategy"]["canary"]["steps"] = json!([{"setWeight": 25}, {"pause": {}}]);
    canary["spec"]["template"]["spec"]["containers"][0]["image"] =
        "registry.shop.example/catalog:1.5.0".into();
    practice.apply(canary);
    practice.settled().await;
    Ok(())
}
