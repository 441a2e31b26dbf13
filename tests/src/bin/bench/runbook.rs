//! Measures runbooks for many nodes, and the cost of waiting runs: `./dev bench runbook`.

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use ledger::{
    Ask, BlastRadius, Condition, Decision, Flow, Formula, FormulaOperation, ObjectRef, PatchKind, Plan, Read,
    Request, RequestId, RequestOrigin, Risk, Step, Target, Verify,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tests::cluster::{Cluster, deployment};
use tests::environment::Environment;
use tests::figure::{self, row};
use tests::wait;

const NODES: u32 = 280;
const MACHINES: u32 = 20;
/// Time that a machine needs to join the cluster or to leave it.
const TAKES: Duration = Duration::from_secs(30);
const RUNS: usize = 1000;
const MEASURED: Duration = Duration::from_secs(60);

pub async fn measure() -> Result<()> {
    figure::head();
    let mut env = Environment::for_benchmarks().await?;
    env.start().await?;
    nodes(&env).await?;
    machines(&env).await?;
    waiting_runs(&env).await
}

/// Measures the time for labelling and tainting all nodes.
async fn nodes(env: &Environment) -> Result<()> {
    let known = env.cluster.names("v1", "Node").await?.len() as u32;
    for index in known + 1..=NODES {
        env.cluster.create(practice::node(index)).await?;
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
        let figure = format!("{verb} {MACHINES} nodes that take 30 s, 5 at once");
        row(&figure, format!("{:.0} s", took.as_secs_f64()), "<= 180 s");
    }
    Ok(())
}

/// Simulates Kubespray: creates or deletes the node of each machine 30 s after its Job has started.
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
                let mut node = practice::node(0);
                node["metadata"]["name"] = after("--limit=").context("a machine")?.into();
                cluster.create(node).await?;
            } else if words.contains(&"remove-node.yml") {
                cluster.delete("v1", "Node", after("--extra-vars=node=").context("a machine")?).await?;
            }
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Requests a change as ann and approves it as bob. Returns its duration. Fails if any step fails,
/// even an optional one.
async fn succeed(env: &Environment, line: &str) -> Result<Duration> {
    let (began, ann) = (Instant::now(), env.api("ann"));
    let asked = ann.ask(&RequestId::new().to_string(), &format!("{line}{}", env.scope_options())).await?;
    let id = asked["request"]["id"].as_str().with_context(|| format!("{line}: {asked}"))?;
    env.api("bob").vote(id, "approve", None).await?;
    let ended = wait::within(Duration::from_secs(600), || async {
        ann.request(id).await.ok().filter(|request| request["done"] == true)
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
        submit(env, &format!("app-{n}")).await?;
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

/// Submits an approved request that changes an annotation, and then waits for 5 replicas.
async fn submit(env: &Environment, name: &str) -> Result<()> {
    let seen = env.cluster.get("apps/v1", "Deployment", name).await;
    let text = |field: &str| seen["metadata"][field].as_str().map(String::from);
    let object = ObjectRef {
        api_version: "apps/v1".into(),
        kind: "Deployment".into(),
        namespace: text("namespace"),
        name: name.into(),
        uid: text("uid"),
    };
    let target = Target {
        cluster: "test".into(),
        namespace: object.namespace.clone(),
        kind: object.kind.clone(),
        name: name.into(),
        uid: object.uid.clone(),
    };
    let now = Formula::Read(Read::Object(ObjectRef { uid: None, ..object.clone() }));
    let field =
        |from: Formula, name: &str| Formula::Field(Box::new(from), Box::new(Formula::Value(name.into())));
    let replicas = field(field(now, "spec"), "replicas");
    let until =
        Formula::Operation(Box::new(replicas), FormulaOperation::Equal, Box::new(Formula::Value(5.into())));
    let body = json!({"metadata": {"annotations": {"example.org/bench": "yes"}}});
    let plan = Plan {
        // The policy allows this action without approval.
        action: "restart".into(),
        parameters: json!({}),
        target: target.clone(),
        resource_version: text("resourceVersion").unwrap_or_default(),
        summary: "wait for 5 replicas".into(),
        steps: vec![
            Step::Patch { object, kind: PatchKind::Merge, body },
            Step::Wait {
                conditions: vec![Condition::Live { until: Some(until), fails: None, show: None }],
                within_s: 12 * 3600,
            },
        ],
        diff: String::new(),
        image_change: None,
        blast: BlastRadius::default(),
        risk: Risk::Low,
        prior: json!({}),
        undo: Vec::new(),
        flow: Flow::default(),
        verify: Verify { conditions: Vec::new(), within_s: 300 },
    };
    let target = Target { uid: None, ..target };
    let ask = Ask::new(format!("bench-{name}"), "console:ann".parse()?, "restart", target);
    let ask = Ask { person: ledger::Person("ann".into()), ..ask };
    let shown = plan.masked(env.ledger.keys(), |_| {});
    let decision = Decision::Allow { rule: "bench".into() };
    let request = Request::new(RequestId::new(), ask, shown, decision, "bench".into(), Timestamp::now());
    env.ledger.submit(&request, &plan, &[], &RequestOrigin::Other).await?;
    Ok(())
}
