//! Measures alerts that arrive at a steady rate. Each opens an incident, and its request waits for
//! approval. A second run counts the statements, because the proxy that does so costs time.

use super::{
    CpuTimes, RAW_TABLE, hook, listen, scaling_rule, told_of_requests, until_inventory_has, without_replica,
};
use crate::spine::plain_inserts;
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::json;
use sqlx::PgPool;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use tests::environment::Environment;
use tests::figure::{Machine, latencies, percentile, row};
use tests::hook::alert;
use tests::proxy::Transaction;
use tokio::task::JoinSet;

/// Number of clusters that send alerts. With one cluster, the benchmark would reach the limit of
/// repairs per namespace.
const CLUSTERS: usize = 34;
const WORKLOADS: usize = 9;
/// Number of warm-up alerts, which open connections and prepare SQL statements.
const WARM_UP: usize = 3 * CLUSTERS;
/// Alerts per second.
const RATE: u64 = 100;
const ALERTS: usize = CLUSTERS * WORKLOADS;
/// Work that follows the last request within this time counts too, such as its card.
const AFTERMATH: Duration = Duration::from_secs(1);

pub(super) async fn measure() -> Result<()> {
    time().await?;
    count().await
}

async fn time() -> Result<()> {
    let (env, pool) = start(false).await?;
    sqlx::query(RAW_TABLE).execute(&pool).await?;
    let mut plain = plain_inserts(&pool, RATE as usize).await?;
    let pid = env.replicas[0].process.pid().context("a pid")?;
    let (before, machine) = (CpuTimes::read(pid, &pool).await?, Machine::begin());
    let mut late = send_alerts(&env, &pool).await?;
    let machine = machine.end();
    tokio::time::sleep(AFTERMATH).await;
    let cpu = CpuTimes::read(pid, &pool).await?.since(&before);
    late.sort_by(f64::total_cmp);
    plain.sort_by(f64::total_cmp);
    let ratio = percentile(&late, 0.5) / percentile(&plain, 0.5);
    latencies(&format!("alert to request, {RATE} alerts/s"), late, "");
    latencies("  for comparison: a durable insert of one row, same rate", plain, "");
    row("  ratio of the medians", format!("{ratio:.1}"), "<= 20");
    row("  CPU per alert, with Postgres", format!("{:.1} ms", 1000.0 * cpu / ALERTS as f64), "<= 10 ms");
    machine.row();
    Ok(())
}

async fn count() -> Result<()> {
    let (env, pool) = start(true).await?;
    let mut sent = Ok(Vec::new());
    let send = async {
        sent = send_alerts(&env, &pool).await;
        tokio::time::sleep(AFTERMATH).await;
    };
    let all = env.proxy.record(send).await;
    sent?;
    let per_alert = |count: usize| format!("{:.1}", count as f64 / ALERTS as f64);
    let mut by_name: BTreeMap<String, usize> = BTreeMap::new();
    for one in &all {
        *by_name.entry(name_of(one)).or_default() += one.statements.len();
    }
    row("commits per alert", per_alert(all.iter().filter(|one| one.may_write()).count()), "<= 3");
    row("statements per alert", per_alert(by_name.values().sum()), "<= 18");
    let mut frequent = Vec::from_iter(by_name.into_iter().filter(|(_, count)| count * 5 >= ALERTS));
    frequent.sort_by_key(|(_, count)| Reverse(*count));
    for (name, count) in frequent {
        row(&format!("  {name}"), per_alert(count), "");
    }
    Ok(())
}

/// Returns the label of a transaction, or else how its first statement begins.
fn name_of(transaction: &Transaction) -> String {
    transaction.label().unwrap_or_else(|| {
        let words = transaction.statements.iter().flat_map(|statement| statement.split_whitespace());
        Vec::from_iter(words).join(" ").chars().take(60).collect()
    })
}

async fn start(is_behind_proxy: bool) -> Result<(Environment, PgPool)> {
    let rules: String = (0..CLUSTERS).map(|n| scaling_rule(&format!("c{n}"))).collect();
    let mut env = without_replica(&rules, CLUSTERS).await?;
    if is_behind_proxy {
        env.use_database_url(env.proxy.url.clone())?;
    }
    env.start().await?;
    for n in 0..WORKLOADS {
        env.cluster.deployment(&format!("w{n}"), 1).await?;
    }
    for n in 0..WORKLOADS {
        env.cluster.ready("Deployment", &format!("w{n}"), 1).await;
    }
    let pool = PgPool::connect(&env.owner_url).await?;
    until_inventory_has(&pool, (CLUSTERS + 1) * WORKLOADS, &env.cluster.namespace).await;
    // Do not measure the first alert, because it is slower.
    hook(&env)?
        .tell(&[alert(json!({"alertname": "Noise", "cluster": "c0"}), Timestamp::now(), None)])
        .await?;
    Ok((env, pool))
}

/// Returns the milliseconds until the request was in the database, for each alert after the warm-up.
async fn send_alerts(env: &Environment, pool: &PgPool) -> Result<Vec<f64>> {
    let (hook, namespace) = (hook(env)?, &env.cluster.namespace);
    let seen = tokio::spawn(listen(told_of_requests(pool).await?, pool.clone(), ALERTS));
    let mut sent: HashMap<String, Instant> = HashMap::new();
    let mut tasks = JoinSet::new();
    let mut tick = tokio::time::interval(Duration::from_micros(1_000_000 / RATE));
    for n in 0..ALERTS {
        tick.tick().await;
        let (cluster, workload) = (format!("c{}", n % CLUSTERS), format!("w{}", n / CLUSTERS));
        let labels =
            json!({"alertname": "Sick", "cluster": cluster, "namespace": namespace, "deployment": workload});
        if n >= WARM_UP {
            sent.insert(format!("{cluster}: {namespace}/Deployment {workload}"), Instant::now());
        }
        let hook = hook.clone();
        tasks.spawn(async move { hook.tell(&[alert(labels, Timestamp::now(), None)]).await });
    }
    while let Some(told) = tasks.join_next().await {
        ensure!(told??.0.is_success(), "an alert was refused");
    }
    let seen = seen.await??;
    ensure!(seen.len() == ALERTS, "{} of {ALERTS} alerts led to a request", seen.len());
    let late = sent.iter().filter_map(|(target, sent)| Some(seen.get(target)?.duration_since(*sent)));
    Ok(late.map(|late| late.as_secs_f64() * 1000.0).collect())
}
