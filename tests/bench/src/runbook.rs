//! Measures runbooks for many nodes, and the cost of waiting runs: `./dev bench runbook`.

use anyhow::{Context, Result, ensure};
use model::RequestId;
use serde_json::{Value, json};
use standins::wait;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tests::cluster::{Cluster, deployment};
use tests::environment::Environment;
use tests::figure::{self, row};
use tests::hook;

const NODES: u32 = 280;
const MACHINES: u32 = 20;
/// Time that a machine needs to join the cluster or to leave it.
const TAKES: Duration = Duration::from_secs(5);
const RUNS: usize = 1000;
const MEASURED: Duration = Duration::from_secs(30);
/// A runbook whose runs wait until the benchmark ends.
const WAITING_RUNBOOK: &str = r#"runbook "wait-for-five" {
  about "Wait until a Deployment has 5 replicas"
  target app: "Deployment"
  then [
    set(app.spec.minReadySeconds: 1),
    wait 12h until now(app).spec.replicas == 5
  ]
}"#;

pub async fn measure() -> Result<()> {
    figure::head();
    let env = Environment::for_benchmarks().await?;
    env.write_rules(WAITING_RUNBOOK)?;
    let mut env = env.with_more_config(hook::CONFIG.into())?;
    env.start().await?;
    nodes(&env).await?;
    machines(&env).await?;
    waiting_runs(&env).await
}

/// Measures the time for labelling and tainting all nodes.
async fn nodes(env: &Environment) -> Result<()> {
    let known = env.cluster.names("v1", "Node").await?.len() as u32;
    for index in known + 1..=NODES {
        env.cluster.create(simulator::node(index)).await?;
    }
    let all = "node/kubernetes.io/os=linux";
    let label = succeed(env, &format!("label {all} --key tier --value fast")).await?;
    // The effect `PreferNoSchedule` does not keep pods from these nodes.
    let taint =
        succeed(env, &format!("taint {all} --key dedicated --value web --effect PreferNoSchedule")).await?;
    let node = env.cluster.get("v1", "Node", &format!("node-{NODES}")).await;
    ensure!(
        node["metadata"]["labels"]["tier"] == "fast" && node["spec"]["taints"][0]["value"] == "web",
        "{node}"
    );
    let took = (label + taint).as_secs_f64();
    row(&format!("label and taint {NODES} nodes"), format!("{took:.1} s"), "<= 20 s");
    Ok(())
}

/// Measures the time for adding machines, and for removing them again, five at once.
async fn machines(env: &Environment) -> Result<()> {
    let inventory = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "inventory"},
        "data": {"hosts.yaml": ""},
    });
    env.cluster.create(inventory).await?;
    let names: Vec<String> = (1..=MACHINES).map(|index| format!("machine-{index}")).collect();
    for (verb, runbook) in [("add", "node-add"), ("remove", "node-reset")] {
        let line = format!("{runbook} cm/inventory --machines {}", names.join(","));
        let took = tokio::select! {
            took = succeed(env, &line) => took?,
            failed = kubespray(&env.cluster) => failed?,
        };
        let figure = format!("{verb} {MACHINES} nodes that take 5 s, 5 at once");
        row(&figure, format!("{:.0} s", took.as_secs_f64()), "<= 80 s");
    }
    Ok(())
}

/// Simulates Kubespray: creates or deletes the node of each machine [`TAKES`] after its Job has started.
/// Ignores older Jobs. Never returns.
async fn kubespray(cluster: &Cluster) -> Result<Duration> {
    let earlier = cluster.names("batch/v1", "Job").await?;
    let mut begun: BTreeMap<String, (Instant, bool)> =
        earlier.into_iter().map(|job| (job, (Instant::now(), true))).collect();
    loop {
        for job in cluster.names("batch/v1", "Job").await? {
            let (at, is_done) = begun.entry(job.clone()).or_insert((Instant::now(), false));
            if *is_done || at.elapsed() < TAKES {
                continue;
            }
            *is_done = true;
            let job = cluster.get("batch/v1", "Job", &job).await;
            let command = job["spec"]["template"]["spec"]["containers"][0]["command"].as_array();
            let words: Vec<&str> = command.into_iter().flatten().filter_map(Value::as_str).collect();
            let after = |prefix: &str| words.iter().find_map(|word| word.strip_prefix(prefix));
            if words.contains(&"scale.yml") {
                let mut node = simulator::node(0);
                node["metadata"]["name"] = after("--limit=").context("a machine")?.into();
                cluster.create(node).await?;
            } else if words.contains(&"remove-node.yml") {
                cluster.delete("v1", "Node", after("--extra-vars=node=").context("a machine")?).await?;
            }
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Requests a change as ann and approves it as bob. Returns the id of the request.
async fn request_and_approve(env: &Environment, line: &str) -> Result<String> {
    let scoped = format!("{line}{}", env.scope_options());
    let asked = env.api("ann").ask(&RequestId::new().to_string(), &scoped).await?;
    let id = asked["request"]["id"].as_str().with_context(|| format!("{line}: {asked}"))?;
    env.api("bob").vote(id, "approve", None).await?;
    Ok(id.into())
}

/// Runs a change and returns its duration. Fails if any step fails, even an optional one.
async fn succeed(env: &Environment, line: &str) -> Result<Duration> {
    let (began, ann) = (Instant::now(), env.api("ann"));
    let id = request_and_approve(env, line).await?;
    let ended = wait::within(Duration::from_secs(600), || async {
        ann.request(&id).await.ok().filter(|request| request["done"] == true)
    });
    let ended = ended.await.with_context(|| format!("{line} does not end"))?;
    let took = began.elapsed();
    let steps = ended["run"]["steps"].as_array().context("the steps")?;
    let is_complete = ended["state"] == "succeeded" && steps.iter().all(|step| step["state"] == "done");
    ensure!(is_complete, "{line}: {ended:#}\n{}", env.logs());
    Ok(took)
}

async fn waiting_runs(env: &Environment) -> Result<()> {
    let pid = env.replicas[0].process.pid().context("a pid")?;
    for n in 0..RUNS {
        env.cluster.create(deployment(&format!("app-{n}"), 0)).await?;
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    let (idle, memory) = (cpu(pid).await?, figure::memory(pid)?);

    for n in 0..RUNS {
        request_and_approve(env, &format!("wait-for-five deploy/app-{n}")).await?;
    }
    let pool = sqlx::PgPool::connect(&env.owner_url).await?;
    let began = Instant::now();
    loop {
        let waiting: i64 = sqlx::query_scalar(
            "select count(*) from run where started_at is not null and waits_for is not null and ended_at is null",
        )
        .fetch_one(&pool)
        .await?;
        if waiting == RUNS as i64 {
            break;
        }
        ensure!(began.elapsed() < Duration::from_secs(300), "only {waiting} runs wait");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    // Simulate that the runs have waited for three hours.
    let hours_later = "update run set waits_since = now() - interval '3 hours', due_at = now() + random() * interval '2 minutes'
         where waits_for is not null and ended_at is null";
    sqlx::query(hours_later).execute(&pool).await?;
    // Wait until Petrel has finished other work, such as updating cards.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let more = cpu(pid).await? - idle;
    row(&format!("{RUNS} waiting runs: share of a core"), format!("{:.2} %", more * 100.0), "<= 1 %");
    let more = figure::memory(pid)? - memory;
    row(&format!("{RUNS} waiting runs: additional memory"), format!("{more:.0} MB"), "<= 50 MB");
    Ok(())
}

/// Measures the share of a CPU core that a process uses.
async fn cpu(pid: u32) -> Result<f64> {
    let ticks = || -> Result<f64> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
        // The program's name in parentheses may contain spaces. After it, user and system time are
        // the 12th and 13th fields, in hundredths of a second.
        let (_, fields) = stat.rsplit_once(") ").context("a process")?;
        Ok(fields.split(' ').skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum())
    };
    let before = ticks()?;
    tokio::time::sleep(MEASURED).await;
    Ok((ticks()? - before) / 100.0 / MEASURED.as_secs_f64())
}
