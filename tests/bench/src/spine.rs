//! Measures the way from a request to its effect, and an idle Petrel: `./dev bench spine`. An
//! argument selects a single figure: `submit`, `pause`, `restart`, `idle` or `outage`.
//!
//! Runs the real programs, which reach a durable Postgres over TCP. Postgres, the practice cluster,
//! the replicas and the load generator share one machine. For comparison, plain inserts into the
//! same Postgres show how fast the machine is.

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgPool};
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tests::environment::{Environment, POLICY};
use tests::figure::{self, Machine, cpu_time, latencies, memory, own_memory, percentile, row};
use tests::proxy::Transaction;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

/// Requests per second.
const RATE: usize = 50;
/// The requests at the start that are not measured, because Petrel first opens its connections.
const WARM_UP: usize = 3 * RATE;
const REQUESTS: usize = WARM_UP + 12 * RATE;
const QUEUED: usize = 2000;
const IDLE_FOR: Duration = Duration::from_secs(20);
/// The number and the rate of the requests whose statements are counted.
const COUNTED: usize = 100;
const COUNTED_RATE: u32 = 10;
/// Longer than two timeouts of a call.
const OUTAGE: Duration = Duration::from_secs(25);

pub async fn measure(only: Option<&String>) -> Result<()> {
    let wanted = |name: &str| only.is_none_or(|only| only == name);
    figure::head();
    if wanted("submit") {
        request_to_first_call().await?;
    }
    for (action, target) in [("pause", ">= 296 /s"), ("restart", "all finish")] {
        if wanted(action) {
            drain(action, target).await?;
        }
    }
    if wanted("idle") {
        idle_and_one_request().await?;
    }
    if wanted("outage") {
        first_command_after("a silent", json!({"latency_ms": 3_600_000})).await?;
        first_command_after("a refusing", json!({"refuse_for_ms": OUTAGE.as_millis() as u64})).await?;
    }
    Ok(())
}

/// Returns an environment whose replicas reach Postgres over TCP, and the URL that they use.
async fn over_tcp() -> Result<(Environment, String)> {
    let mut env = Environment::for_benchmarks_with_own_database().await?;
    // Another Postgres may have the port at 127.0.0.1.
    let [.., high, low] = std::process::id().to_be_bytes();
    let host = format!("127.{high}.{low}.2");
    let admin = PgPool::connect(&env.owner_url.replace("petrel_owner", "postgres")).await?;
    sqlx::raw_sql(AssertSqlSafe(format!("alter system set listen_addresses = '{host}'")))
        .execute(&admin)
        .await?;
    let rules: String = sqlx::query_scalar("show hba_file").fetch_one(&admin).await?;
    std::fs::write(&rules, std::fs::read_to_string(&rules)? + "host petrel petrel 127.0.0.0/8 trust\n")?;
    admin.close().await;
    env.restart_database().await?;
    // Use up the connections that the restart has closed.
    while env.ledger.ping().await.is_err() {}
    let url = format!("postgres://petrel@{host}/petrel?sslmode=disable");
    env.use_database_url(url.clone())?;
    Ok((env, url))
}

/// Changes the policy so that the measured actions need no approval.
fn allow_all(env: &Environment) -> Result<()> {
    let policy = POLICY.replacen("[\"restart\"]", "[\"restart\", \"pause\"]", 1);
    Ok(std::fs::write(env.folder().join("policy.toml"), policy)?)
}

/// Runs `count` tasks, 16 at a time.
async fn for_each<F>(count: usize, task: impl Fn(usize) -> F) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    for n in 0..count {
        tasks.spawn(task(n));
        if tasks.len() >= 16 {
            tasks.join_next().await.context("a task")???;
        }
    }
    tasks.join_all().await.into_iter().collect()
}

async fn workloads(env: &Environment, count: usize) -> Result<()> {
    for_each(count, |n| {
        let cluster = env.cluster.clone();
        async move { cluster.deployment(&format!("app-{n}"), 1).await }
    })
    .await
}

async fn unfinished(env: &Environment) -> Result<usize> {
    let depth = env.ledger.runs().queue_depth().await?;
    Ok((depth.queued + depth.running) as usize)
}

/// Waits until no run is left, and fails unless `count` requests have succeeded.
async fn all_succeed(env: &Environment, count: usize) -> Result<()> {
    let began = Instant::now();
    while let left @ 1.. = unfinished(env).await? {
        ensure!(began.elapsed() < Duration::from_mins(5), "{left} runs do not finish");
        sleep(Duration::from_millis(100)).await;
    }
    let query = sqlx::query_scalar("select count(*) from request where state = 'succeeded'");
    let succeeded: i64 = query.fetch_one(&PgPool::connect(&env.owner_url).await?).await?;
    ensure!(succeeded == count as i64, "only {succeeded} of {count} requests have succeeded");
    Ok(())
}

async fn stop(mut env: Environment) -> Result<()> {
    env.replicas.clear();
    env.stop_database().await
}

/// Measures the time from an allowed request until its call is in the cluster's audit log.
async fn request_to_first_call() -> Result<()> {
    let (mut env, url) = over_tcp().await?;
    allow_all(&env)?;
    env.start().await?;
    workloads(&env, REQUESTS).await?;
    let table =
        "create table raw (id bigint generated always as identity, body text); grant insert on raw to petrel";
    sqlx::raw_sql(table).execute(&PgPool::connect(&env.owner_url).await?).await?;
    let plain = plain_inserts(&PgPool::connect(&url).await?, RATE).await?;
    let (ann, at) = (env.api("ann"), env.scope_options());
    let (mut asks, machine) = (JoinSet::new(), Machine::begin());
    let mut tick = interval(Duration::from_secs(1) / RATE as u32);
    for n in 0..REQUESTS {
        tick.tick().await;
        let (ann, line) = (ann.clone(), format!("pause deploy/app-{n}{at}"));
        asks.spawn(async move {
            let sent = Timestamp::now();
            let asked = ann.ask(&format!("bench-{n}"), &line).await?;
            anyhow::Ok((n, asked["request"]["id"].as_str().context("an id")?.to_string(), sent))
        });
    }
    let mut sent = HashMap::new();
    for asked in asks.join_all().await {
        // Petrel closes connections if more than 256 requests of one address wait for an answer.
        let (n, id, at) =
            asked.with_context(|| format!("can this machine handle {RATE} requests per second?"))?;
        if n >= WARM_UP {
            sent.insert(id, at);
        }
    }
    let machine = machine.end();
    all_succeed(&env, REQUESTS).await?;
    let mut ms = Vec::new();
    for effect in env.cluster.effects() {
        let key = effect.body.pointer("/metadata/annotations/petrel.dev~1step").and_then(Value::as_str);
        if let Some(at) = key.and_then(|key| sent.get(key.split('/').next()?)) {
            ms.push(effect.at.parse::<Timestamp>()?.duration_since(*at).as_secs_f64() * 1000.0);
        }
    }
    ensure!(ms.len() == sent.len(), "{} of {} requests took effect", ms.len(), sent.len());
    let ratio = median(ms.clone()) / median(plain.clone());
    latencies(&format!("pause, {RATE}/s: request -> API call"), ms, "");
    latencies("  a durable insert of one row, same rate", plain, "");
    row("  ratio of the medians", format!("{ratio:.1}"), "<= 6");
    machine.row();
    stop(env).await
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    percentile(&values, 0.5)
}

/// Returns the milliseconds of single inserts at this rate, which show the speed of disk and Postgres.
/// Call it before the load, which would otherwise improve the ratio.
pub async fn plain_inserts(pool: &PgPool, rate: usize) -> Result<Vec<f64>> {
    let (mut tick, mut ms) = (interval(Duration::from_secs(1) / rate as u32), Vec::new());
    for _ in 0..4 * rate {
        tick.tick().await;
        let began = Instant::now();
        sqlx::query("insert into raw (body) values ('x')").execute(pool).await?;
        ms.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(ms)
}

/// Measures how long three replicas need for a full queue of approved requests. The action `pause`
/// only changes a field. `restart` is slower, because the practice cluster replaces a pod on the
/// same CPU cores.
async fn drain(action: &str, target: &str) -> Result<()> {
    let (mut env, _) = over_tcp().await?;
    env.write_config(0)?;
    allow_all(&env)?;
    env.start().await?;
    workloads(&env, QUEUED).await?;
    for_each(QUEUED, |n| {
        let (ann, line) = (env.api("ann"), format!("{action} deploy/app-{n}{}", env.scope_options()));
        async move { ann.ask(&format!("drain-{n}"), &line).await.map(drop) }
    })
    .await?;
    ensure!(unfinished(&env).await? == QUEUED, "some requests do not wait");
    env.replicas.clear();
    // Writing the configuration also restores the usual policy.
    env.write_config(16)?;
    allow_all(&env)?;
    for _ in 0..3 {
        env.spawn()?;
    }
    let machine = Machine::begin();
    all_succeed(&env, QUEUED).await?;
    let machine = machine.end();
    let query =
        sqlx::query_scalar("select extract(epoch from max(ended_at) - min(started_at))::float8 from run");
    let seconds: f64 = query.fetch_one(&PgPool::connect(&env.owner_url).await?).await?;
    let rate = format!("{:.0} runs/s", QUEUED as f64 / seconds);
    row(&format!("{QUEUED} queued: {action}, 3 replicas, all verified"), rate, target);
    machine.row();
    stop(env).await
}

/// Measures an idle replica, and what one request adds. The proxy of the tests counts the statements.
async fn idle_and_one_request() -> Result<()> {
    let mut env = Environment::new().await?;
    allow_all(&env)?;
    workloads(&env, COUNTED + 1).await?;
    let started = Instant::now();
    env.start().await?;
    row(
        "petrel serve, 2 clusters: start -> ready",
        format!("{:.2} s", started.elapsed().as_secs_f64()),
        "<= 1 s",
    );
    sleep(Duration::from_secs(5)).await;
    let count = |all: &[Transaction]| all.iter().map(|one| one.statements.len()).sum::<usize>() as f64;
    let pid = env.replicas[0].process.pid().context("a pid")?;
    let before = cpu_time(pid)?;
    let idle = env.proxy.record(sleep(IDLE_FOR)).await;
    let cpu = cpu_time(pid)?.saturating_sub(before).div_duration_f64(IDLE_FOR);
    row("idle: statements", format!("{:.1} /s", count(&idle) / IDLE_FOR.as_secs_f64()), "<= 5 /s");
    row("idle: CPU", format!("{:.2} %", 100.0 * cpu), "<= 1 %");
    row("idle: resident memory", format!("{:.0} MB", memory(pid)?), "<= 45 MB");
    row("  without the pages of its program file", format!("{:.0} MB", own_memory(pid)?), "");

    let pause = |n: usize| {
        let (ann, line) = (env.api("ann"), format!("pause deploy/app-{n}{}", env.scope_options()));
        async move { ann.ask(&format!("counted-{n}"), &line).await.map(drop) }
    };
    // The first request opens connections, and asks the cluster for its kinds.
    pause(COUNTED).await?;
    sleep(Duration::from_secs(2)).await;
    let pause_all = async {
        let (mut tick, mut asks) = (interval(Duration::from_secs(1) / COUNTED_RATE), JoinSet::new());
        for n in 0..COUNTED {
            tick.tick().await;
            asks.spawn(pause(n));
        }
        asks.join_all().await.into_iter().collect::<Result<()>>()?;
        all_succeed(&env, COUNTED + 1).await
    };
    let (began, mut paused) = (Instant::now(), None);
    let with_watcher = async {
        paused = Some(pause_all.await);
        // The watcher stores the changes of a cluster once a second.
        sleep(Duration::from_secs(2)).await;
    };
    let all = env.proxy.record(with_watcher).await;
    let idle_periods = began.elapsed().div_duration_f64(IDLE_FOR);
    paused.context("a result")??;
    // The searches for cards and notices find nothing to write.
    let is_search =
        |one: &Transaction| matches!(one.label().as_deref(), Some("outbox.claim" | "notice.claim"));
    let commits =
        |all: &[Transaction]| all.iter().filter(|one| one.may_write() && !is_search(one)).count() as f64;
    let each = |busy: f64, idle: f64| format!("{:.1}", (busy - idle * idle_periods) / COUNTED as f64);
    let what = format!("pause, {COUNTED_RATE}/s, beyond an idle replica");
    row(&format!("{what}: statements"), each(count(&all), count(&idle)), "<= 22");
    row(&format!("{what}: commits"), each(commits(&all), commits(&idle)), "<= 7");
    Ok(())
}

/// Measures the time from the end of a cluster's outage until a command works. Commands keep
/// arriving during the outage.
async fn first_command_after(what: &str, fault: Value) -> Result<()> {
    let mut env = Environment::for_benchmarks().await?;
    workloads(&env, 1).await?;
    env.start().await?;
    let plan = || {
        let (ann, line) = (env.api("ann"), format!("pause deploy/app-0 --dry-run{}", env.scope_options()));
        let key = model::RequestId::new().to_string();
        async move { ann.ask(&key, &line).await.is_ok_and(|answer| answer["request"]["state"] == "planned") }
    };
    ensure!(plan().await, "the command fails without an outage");
    let ends_by_itself = fault["latency_ms"].is_null();
    env.cluster.fault(fault).await?;
    let (back_at, mut during) = (Instant::now() + OUTAGE, JoinSet::new());
    while let Some(left) = back_at.checked_duration_since(Instant::now()) {
        during.spawn(plan());
        sleep(left.min(Duration::from_millis(700))).await;
    }
    if !ends_by_itself {
        env.cluster.fault(json!({"latency_ms": 0})).await?;
    }
    while !plan().await {
        ensure!(back_at.elapsed() < Duration::from_mins(2), "no command works after the outage");
        sleep(Duration::from_millis(100)).await;
    }
    let seconds = format!("{:.2} s", back_at.elapsed().as_secs_f64());
    row(&format!("{what} cluster is back -> first command"), seconds, "<= 2 s");
    Ok(())
}
