//! Petrel with a cluster, requests and incidents, which all grow with the number of workloads.

use super::cluster::{self, CLUSTER, workload};
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use simulator::Practice;
use standins::wait;
use std::process::Command;
use std::time::Duration;
use tempfile::NamedTempFile;
use tests::api::FINAL;
use tests::environment::{Environment, POLICY, token};
use tests::figure::cpu_time;
use tests::hook::{self, Hook};
use tests::process::program;
use tests::prometheus::Prometheus;
use tokio::task::JoinSet;

const WITHIN: Duration = Duration::from_secs(300);
const MAX_BUSY_SECONDS: u32 = 20;
/// Petrel is at rest if it uses less CPU time in a second.
const RESTING: Duration = Duration::from_millis(100);
const WORKLOADS_PER_REQUEST: u32 = 5;
const WORKLOADS_PER_INCIDENT: u32 = 25;

const APPLY_RULE: &str = r#"[[rule]]
name = "approvers release at once"
action = ["apply", "set-image"]
when = '"sre" in actor.groups'
decide = "allow"

[[rule]]
name = "people on call can use break-glass"
action = "break-glass"
when = '"oncall" in actor.groups'
decide = "allow"

[[rule]]"#;

pub struct Installation {
    pub practice: Practice,
    pub env: Environment,
    /// The id of one request.
    pub request: String,
    /// The id of one open incident.
    pub incident: String,
    /// The chart of the Helm release `checkout`. `None` if Helm is not installed.
    pub chart: Option<String>,
    metrics: NamedTempFile,
    prometheus: Option<Prometheus>,
}

impl Installation {
    /// Petrel has no Prometheus yet.
    pub async fn start(workloads: u32) -> Result<Installation> {
        let (practice, metrics) = cluster::start(workloads).await?;
        let env = start_petrel(&practice).await?;
        let chart = add_release(&env).await.inspect_err(|why| println!("no Helm release: {why:#}")).ok();
        let request = add_requests(&env, workloads).await?;
        let incident = add_incidents(&env, workloads).await?;
        add_version(&practice)?;
        let installation =
            Installation { practice, env, request, incident, chart, metrics, prometheus: None };
        installation.rest().await?;
        Ok(installation)
    }

    /// Starts Petrel again with a Prometheus and objectives, and waits until it has copied the load.
    pub async fn with_prometheus(mut self) -> Result<Installation> {
        self.env.replicas.remove(0).process.terminate().await;
        let url = &self.prometheus.insert(Prometheus::with_file(self.metrics.path()).await?).url;
        // The table belongs to the last cluster of the file.
        self.env = self.env.with_more_config(format!("[cluster.prometheus]\nurl = \"{url}\"\n"))?;
        write_policy(&self.env)?;
        let objective = |name| {
            format!(
                "objective \"{name} works\" {{\n  workload \"deploy/{name}\"\n  namespace \"shop\"\n  \
                 in \"{CLUSTER}\"\n  target 99.9%\n}}\n"
            )
        };
        self.env.write_rules(&["checkout", "cart", "payments"].map(objective).concat())?;
        self.env.start().await?;
        let summarised = wait::within(WITHIN, || async {
            let summaries = self.env.ledger.inventory().load_summaries(CLUSTER, "shop/").await.ok()?;
            summaries.values().any(|summary| summary.hours > 7 * 24).then_some(())
        });
        summarised.await.with_context(|| format!("Petrel has not copied the load\n{}", self.env.logs()))?;
        self.rest().await?;
        Ok(self)
    }

    pub fn cpu_time(&self) -> Result<Duration> {
        cpu_time(self.env.replicas[0].process.pid().context("Petrel has ended")?)
    }

    /// Waits a while for the end of Petrel's background work, such as evidence for new incidents.
    async fn rest(&self) -> Result<()> {
        for _ in 0..MAX_BUSY_SECONDS {
            let before = self.cpu_time()?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.cpu_time()? < before + RESTING {
                break;
            }
        }
        Ok(())
    }

    pub async fn stop(self) {
        drop(self.env);
        self.practice.stop().await;
    }

    pub fn describe(workloads: u32) -> String {
        let [requests, incidents] =
            [WORKLOADS_PER_REQUEST, WORKLOADS_PER_INCIDENT].map(|per| workloads / per);
        format!("{workloads} workloads, {requests} requests, {incidents} open incidents")
    }
}

/// Starts Petrel, and waits for the inventory of the cluster.
pub async fn start_petrel(practice: &Practice) -> Result<Environment> {
    let env = Environment::for_benchmarks().await?;
    let file = env.folder().join(CLUSTER);
    std::fs::write(&file, practice.kubeconfig())?;
    env.write_rules("")?;
    let intake = hook::CONFIG.replace("\"test\"", &format!("\"{CLUSTER}\""));
    let cluster = format!("[[cluster]]\nname = \"{CLUSTER}\"\nkubeconfig = \"{}\"\n", file.display());
    let env = env.with_more_config(intake + &cluster + "timeout_s = 60\n")?;
    write_policy(&env)?;
    let env = env.start_replicas(1).await?;
    let filled = wait::within(WITHIN, || async {
        let watched = env.ledger.inventory().watched_clusters().await.ok()?;
        watched.iter().any(|one| one.cluster == CLUSTER).then_some(())
    });
    filled.await.context("the inventory is not complete")?;
    Ok(env)
}

/// Each change of the configuration writes the usual policy again.
fn write_policy(env: &Environment) -> Result<()> {
    Ok(std::fs::write(env.folder().join("policy.toml"), POLICY.replacen("[[rule]]", APPLY_RULE, 1))?)
}

/// Sends a command, approves its request if necessary, and waits for its success.
pub async fn change(env: &Environment, person: &str, line: &str) -> Result<()> {
    let answer = env.api(person).ask(&uuid::Uuid::new_v4().to_string(), line).await?;
    let request = answer["request"]["id"].as_str().with_context(|| format!("no request: {answer}"))?;
    let cat = env.api("cat");
    if answer["request"]["state"] == "awaiting" {
        cat.vote(request, "approve", None).await?;
    }
    let has_ended = |request: &Value| FINAL.iter().any(|state| request["state"] == *state);
    let ended = wait::within(wait::PATIENCE, || async { cat.request(request).await.ok().filter(has_ended) });
    let ended = ended.await.with_context(|| format!("no end: {line:.100}"))?;
    ensure!(ended["state"] == "succeeded", "{line:.100}: {}", ended["state"]);
    Ok(())
}

/// Installs and upgrades the chart of `helm create`. Returns its name in Petrel.
async fn add_release(env: &Environment) -> Result<String> {
    let petrel = program("petrel");
    let helm = petrel.ancestors().nth(2).context("no target folder")?.join("tools/kubernetes/helm/helm");
    let output = |command: &mut Command| -> Result<String> {
        let done = command.current_dir(env.folder()).output();
        let done = done.with_context(|| format!("cannot start {}", command.get_program().display()))?;
        ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        Ok(String::from_utf8(done.stdout)?)
    };
    for verb in ["create", "package"] {
        output(Command::new(&helm).args([verb, "web"]).env("KUBECONFIG", "/dev/null"))?;
    }
    let push = ["chart", "push", "--url", &env.replicas[0].base, "web-0.1.0.tgz"];
    let chart =
        output(Command::new(&petrel).args(push).env("PETREL_TOKEN", token("bob")))?.trim().to_string();
    for (verb, replicas) in [("install", 1), ("upgrade", 2)] {
        let line = format!("helm-{verb} checkout {chart} --set replicaCount={replicas} -n data -c {CLUSTER}");
        change(env, "bob", &line).await?;
    }
    Ok(chart)
}

/// Gives the ConfigMap `checkout` a second version.
fn add_version(practice: &Practice) -> Result<()> {
    let mut map = practice.get("v1", "ConfigMap", Some("shop"), "checkout").context("no ConfigMap")?;
    map["data"]["currency"] = "USD".into();
    practice.apply(map);
    Ok(())
}

/// Adds requests, of which a tenth wait for an approver. The others are denied. Returns the
/// id of one that waits.
async fn add_requests(env: &Environment, workloads: u32) -> Result<String> {
    const CLIENTS: u32 = 4;
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (ann, bob) = (env.api("ann"), env.api("bob"));
        clients.spawn(async move {
            let mut waiting = None;
            for number in (0..workloads / WORKLOADS_PER_REQUEST).filter(|number| number % CLIENTS == client) {
                let (namespace, name) = workload(number * WORKLOADS_PER_REQUEST + 1, workloads);
                let line = format!("pause deploy/{name} -n {namespace} -c {CLUSTER} --why \"sale {number}\"");
                let answer = ann.ask(&format!("fill {number}"), &line).await?;
                let id = answer["request"]["id"].as_str().with_context(|| format!("{line}: {answer}"))?;
                if number.is_multiple_of(10) {
                    waiting = Some(id.to_string());
                } else {
                    let (status, answer) = bob.vote(id, "deny", Some("not during the sale")).await?;
                    ensure!(status.is_success(), "{answer}");
                }
            }
            Ok(waiting)
        });
    }
    let waiting = clients.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    waiting.into_iter().flatten().next().context("no request")
}

/// Returns the id of one of the new incidents.
async fn add_incidents(env: &Environment, workloads: u32) -> Result<String> {
    let alert = |number| {
        let (namespace, name) = workload(number * WORKLOADS_PER_INCIDENT, workloads);
        let labels = json!({"alertname": "SlowAnswers", "severity": "warning", "namespace": namespace, "deployment": name});
        hook::alert(labels, Timestamp::now(), None)
    };
    let count = workloads / WORKLOADS_PER_INCIDENT;
    let alerts: Vec<_> = (0..count).map(alert).collect();
    let (status, answer) = Hook::new(&env.replicas[0].base).tell(&alerts).await?;
    ensure!(status.is_success(), "{answer}");
    let opened = wait::within(WITHIN, || async {
        let incidents = env.ledger.incidents().list(true, count).await.ok()?;
        (incidents.len() == alerts.len()).then(|| incidents[0].0.id.to_string())
    });
    opened.await.context("the incidents have not opened")
}
