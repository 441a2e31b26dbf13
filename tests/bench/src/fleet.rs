//! Measures the inventory of a large cluster: `./dev bench fleet`.
//!
//! The figures are the memory of `petrel serve`, the time until the inventory is complete, and the
//! time of `find`. Two smaller clusters show how the database's work grows with the workloads.
//! The practice cluster runs in this process, and Postgres on the same machine. An argument
//! sets the number of objects.

use anyhow::{Context, Result};
use serde_json::json;
use simulator::{Practice, PracticeConfig};
use standins::wait;
use std::time::{Duration, Instant};
use tests::environment::Environment;
use tests::figure::{self, latencies, memory, row};

const OBJECTS: usize = 100_000;
const WITHIN: Duration = Duration::from_secs(1800);
const DEPLOYMENTS: [u32; 2] = [1_000, 3_000];
const SEARCHES: usize = 50;

/// Starts Petrel, and a cluster `fleet` with this many objects.
pub async fn environment(objects: usize) -> Result<(Practice, Environment)> {
    let practice =
        Practice::start(PracticeConfig { name: "fleet".into(), ..PracticeConfig::default() }).await?;
    for number in 0..objects {
        let name = format!("app-{number}");
        let metadata = json!({"name": name, "namespace": "default", "labels": {"app": name, "team": "shop"}});
        // Every fifth object is a ConfigMap, and the others are pods. The pods have finished, so
        // controllers have no work with them.
        practice.apply(match number % 5 {
            0 => json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"LOG_LEVEL": "info"}}),
            _ => json!({
                "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": {"phase": "Succeeded"},
                "spec": {"nodeName": "node-1", "containers": [{
                    "name": "app", "image": format!("registry.example/app:{}", number % 100),
                    "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
                }]},
            }),
        });
    }
    let env = watching(&practice).await?;
    Ok((practice, env))
}

/// Returns an environment without replicas, with the cluster `fleet`.
async fn watching(practice: &Practice) -> Result<Environment> {
    let env = Environment::for_benchmarks().await?;
    let file = env.folder().join("fleet");
    std::fs::write(&file, practice.kubeconfig())?;
    env.with_more_config(format!("[[cluster]]\nname = \"fleet\"\nkubeconfig = \"{}\"\n", file.display()))
}

async fn until_filled(env: &Environment) -> Result<()> {
    let filled = wait::within(WITHIN, || async {
        let watched = env.ledger.inventory().watched_clusters().await.ok()?;
        watched.iter().any(|one| one.cluster == "fleet").then_some(())
    });
    filled.await.context("the inventory is not complete")
}

/// Returns the blocks of the inventory's tables that Postgres touches for the first inventory of a
/// cluster with this many Deployments, each with one pod.
async fn first_blocks(deployments: u32) -> Result<i64> {
    let config =
        PracticeConfig { name: "fleet".into(), nodes: deployments / 50, ..PracticeConfig::default() };
    let practice = Practice::start(config).await?;
    for number in 0..deployments {
        let mut deployment = tests::cluster::deployment(&format!("app-{number}"), 1);
        deployment["metadata"]["namespace"] = "default".into();
        practice.apply(deployment);
    }
    practice.settled().await;
    let mut env = watching(&practice).await?.start_replicas(1).await?;
    until_filled(&env).await?;
    // A session reports its counts at the latest when it ends.
    env.replicas[0].process.terminate().await;
    env.ledger.clone().close().await;
    let database = sqlx::PgPool::connect(&env.owner_url).await?;
    let blocks = wait::within(WITHIN, || async {
        let query = sqlx::query_scalar(
            "select sum(heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read)::bigint
             from pg_statio_user_tables where relname in ('known_object', 'object_version', 'release_history')
             having not exists (select from pg_stat_activity
                 where datname = current_database() and application_name like 'petrel-%')",
        );
        query.fetch_optional(&database).await.transpose()
    });
    Ok(blocks.await.context("the sessions of Petrel have not ended")??)
}

pub async fn measure(objects: Option<&String>) -> Result<()> {
    let objects = objects.map_or(Ok(OBJECTS), |number| number.parse())?;
    figure::head();
    for deployments in DEPLOYMENTS {
        let blocks = first_blocks(deployments).await?;
        let measured = format!("{blocks} ({} each)", blocks / i64::from(deployments));
        row(&format!("{deployments} Deployments: blocks of the first fill"), measured, "linear");
    }
    let (_practice, mut env) = environment(objects).await?;
    let started = Instant::now();
    env.start().await?;
    let pid = env.replicas[0].process.pid().context("a pid")?;
    let before = memory(pid)?;
    until_filled(&env).await?;
    row(&format!("{objects} objects: first fill"), format!("{:.0} s", started.elapsed().as_secs_f64()), "");
    row("resident memory: at the start", format!("{before:.0} MB"), "");
    row("resident memory: afterwards", format!("{:.0} MB", memory(pid)?), "<= 160 MB");
    let ann = env.api("ann");
    for (what, line) in
        [("a name", "find app-77"), ("an image", "find image=app:77"), ("a label", "find label app=app-77")]
    {
        let mut ms = Vec::new();
        for search in 0..SEARCHES {
            let asked = Instant::now();
            ann.ask(&format!("{line} {search}"), line).await?;
            ms.push(asked.elapsed().as_secs_f64() * 1000.0);
        }
        latencies(&format!("find {what}"), ms, "");
    }
    Ok(())
}
