//! An installation whose pods, nodes, requests and incidents all grow with one number.
//!
//! Its names are those of the examples in the catalogue, so that each example works as it is.

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::json;
use simulator::{Practice, PracticeConfig};
use standins::wait;
use std::time::Duration;
use tests::environment::{Environment, POLICY};
use tests::hook::{self, Hook};
use tokio::task::JoinSet;

pub const CLUSTER: &str = "prod-eu";
const WITHIN: Duration = Duration::from_secs(600);
const MAX_BUSY_SECONDS: u32 = 20;
/// These numbers apply to an installation of size 1.
const NODES: u32 = 10;
const WORKLOADS: u32 = 25;
const REQUESTS: u32 = 100;
const INCIDENTS: u32 = 20;
const REPLICAS: u32 = 20;

const APPLY_RULE: &str = r#"[[rule]]
name = "approvers release at once"
action = ["apply", "set-image"]
when = '"sre" in actor.groups'
decide = "allow"

[[rule]]"#;

pub struct Installation {
    pub practice: Practice,
    pub env: Environment,
    /// The id of one request.
    pub request: String,
    /// The id of one open incident.
    pub incident: String,
}

impl Installation {
    pub async fn start(size: u32) -> Result<Installation> {
        let (practice, env) = Installation::without_history(size).await?;
        let request = add_requests(&env, size).await?;
        let incident = add_incidents(&env, size).await?;
        // New incidents make Petrel collect evidence for a while.
        for _ in 0..MAX_BUSY_SECONDS {
            let calls = practice.faults().calls();
            tokio::time::sleep(Duration::from_secs(1)).await;
            if practice.faults().calls() == calls {
                break;
            }
        }
        Ok(Installation { practice, env, request, incident })
    }

    /// Starts a cluster and Petrel, without requests and incidents.
    pub async fn without_history(size: u32) -> Result<(Practice, Environment)> {
        let practice = cluster(size).await?;
        let env = Environment::for_benchmarks().await?;
        let file = env.folder().join(CLUSTER);
        std::fs::write(&file, practice.kubeconfig())?;
        env.write_rules("")?;
        let intake = hook::CONFIG.replace("\"test\"", &format!("\"{CLUSTER}\""));
        let cluster = format!("[[cluster]]\nname = \"{CLUSTER}\"\nkubeconfig = \"{}\"\n", file.display());
        let env = env.with_more_config(intake + &cluster)?;
        std::fs::write(env.folder().join("policy.toml"), POLICY.replacen("[[rule]]", APPLY_RULE, 1))?;
        let env = env.start_replicas(1).await?;
        let filled = wait::within(WITHIN, || async {
            let watched = env.ledger.inventory().watched_clusters().await.ok()?;
            watched.iter().any(|one| one.cluster == CLUSTER).then_some(())
        });
        filled.await.context("the inventory is not complete")?;
        Ok((practice, env))
    }

    pub fn describe(size: u32) -> String {
        let [pods, nodes, requests, incidents] =
            [WORKLOADS * REPLICAS, NODES, REQUESTS, INCIDENTS].map(|count| count * size);
        format!("{pods} pods on {nodes} nodes, {requests} requests, {incidents} open incidents")
    }
}

/// Returns the namespace and the name of a workload. Every fifth one is in the sample shop.
fn workload(number: u32) -> (String, String) {
    let namespace = if number.is_multiple_of(5) { "shop".into() } else { format!("team-{}", number / 25) };
    (namespace, format!("app-{number}"))
}

async fn cluster(size: u32) -> Result<Practice> {
    let config = PracticeConfig { name: CLUSTER.into(), nodes: NODES * size, ..PracticeConfig::default() };
    let practice = Practice::start(config).await?;
    practice.seed_shop_with_history().await;
    for number in 0..WORKLOADS * size {
        let (namespace, name) = workload(number);
        practice.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}));
        let mut deployment = tests::cluster::deployment(&name, REPLICAS);
        deployment["metadata"]["namespace"] = namespace.as_str().into();
        let requests = json!({"cpu": format!("{}m", 50 + number % 7 * 50), "memory": "512Mi"});
        deployment["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"] = requests;
        practice.apply(deployment);
        practice.apply(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": namespace},
            "spec": {"selector": {"app": name}, "ports": [{"port": 80}]},
        }));
        practice.settled().await;
    }
    Ok(practice)
}

/// Adds requests, of which a tenth wait for an approver. The others are denied. Returns the
/// id of one that waits.
async fn add_requests(env: &Environment, size: u32) -> Result<String> {
    const CLIENTS: u32 = 4;
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (ann, bob) = (env.api("ann"), env.api("bob"));
        clients.spawn(async move {
            let mut waiting = String::new();
            for number in (0..REQUESTS * size).filter(|number| number % CLIENTS == client) {
                let (namespace, name) = workload(number % (WORKLOADS * size));
                let line = format!("pause deploy/{name} -n {namespace} -c {CLUSTER} --why \"sale {number}\"");
                let answer = ann.ask(&format!("fill {number}"), &line).await?;
                let id = answer["request"]["id"].as_str().with_context(|| format!("{line}: {answer}"))?;
                if number + WORKLOADS * size >= REQUESTS * size && number % 5 < 2 {
                    waiting = id.into();
                } else {
                    let (status, answer) = bob.vote(id, "deny", Some("not during the sale")).await?;
                    ensure!(status.is_success(), "{answer}");
                }
            }
            Ok(waiting)
        });
    }
    clients.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.pop().context("no request")
}

/// Returns the id of one of the new incidents.
async fn add_incidents(env: &Environment, size: u32) -> Result<String> {
    let alert = |number| {
        let (namespace, name) = workload(number);
        let labels = json!({"alertname": "SlowAnswers", "severity": "warning", "namespace": namespace, "deployment": name});
        hook::alert(labels, Timestamp::now(), None)
    };
    let alerts: Vec<_> = (0..INCIDENTS * size).map(alert).collect();
    let (status, answer) = Hook::new(&env.replicas[0].base).tell(&alerts).await?;
    ensure!(status.is_success(), "{answer}");
    let opened = wait::within(WITHIN, || async {
        let incidents = env.ledger.incidents().list(true, INCIDENTS * size).await.ok()?;
        (incidents.len() == alerts.len()).then(|| incidents[0].0.id.to_string())
    });
    opened.await.context("the incidents have not opened")
}
