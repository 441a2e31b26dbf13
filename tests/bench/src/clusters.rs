//! Measures the start of a replica that watches many clusters: `./dev bench clusters`.
//!
//! The figures are the memory of `petrel serve`, and the time until all inventories are complete.
//! One practice cluster answers under all names. An argument sets the number of pods per cluster.

use anyhow::{Context, Result};
use serde_json::{Value, json};
use simulator::{Practice, PracticeConfig};
use standins::wait;
use std::time::{Duration, Instant};
use tests::environment::Environment;
use tests::figure::{self, cpu_time, memory, peak_memory, row};

const CLUSTERS: usize = 30;
const PODS: usize = 5_000;
const WITHIN: Duration = Duration::from_secs(1800);

pub async fn measure(pods: Option<&String>) -> Result<()> {
    let pods = pods.map_or(Ok(PODS), |number| number.parse())?;
    let practice = Practice::start(PracticeConfig::default()).await?;
    for number in 0..pods {
        practice.apply(pod(number));
    }
    practice.settled().await;
    let env = Environment::for_benchmarks().await?;
    let file = env.folder().join("clusters");
    std::fs::write(&file, practice.kubeconfig())?;
    let cluster = |number| {
        format!("[[cluster]]\nname = \"c{number}\"\nkubeconfig = \"{}\"\nwatch = true\n", file.display())
    };
    let mut env = env.with_more_config((0..CLUSTERS).map(cluster).collect())?;

    figure::head();
    let started = Instant::now();
    env.start().await?;
    let pid = env.replicas[0].process.pid().context("a pid")?;
    // The environment has one more cluster of its own.
    let filled = wait::within(WITHIN, || async {
        (env.ledger.inventory().watched_clusters().await.ok()?.len() > CLUSTERS).then_some(())
    });
    filled.await.context("the inventories are not complete")?;
    let what = format!("{CLUSTERS} clusters with {pods} pods of {} kB", pod(0).to_string().len() / 1000);
    row(&format!("{what}: first fill"), format!("{:.0} s", started.elapsed().as_secs_f64()), "<= 60 s");
    row("  CPU time of Petrel", format!("{:.0} s", cpu_time(pid)?.as_secs_f64()), "");
    let query = sqlx::query_scalar("select count(*) from cluster_event");
    let events: i64 = query.fetch_one(&sqlx::PgPool::connect(&env.owner_url).await?).await?;
    row("  events that Petrel has stored meanwhile", events.to_string(), "");
    row("resident memory: peak", format!("{:.0} MB", peak_memory(pid)?), "<= 300 MB");
    row("resident memory: afterwards", format!("{:.0} MB", memory(pid)?), "");
    Ok(())
}

/// Returns a pod of the size that a service with a sidecar has.
fn pod(number: usize) -> Value {
    let name = format!("app-{number}");
    let variable = |n| json!({"name": format!("SETTING_{n}"), "value": format!("service-{n}.shop.svc:8080")});
    let mount = |n| json!({"name": format!("volume-{n}"), "mountPath": format!("/etc/shop/{n}")});
    let volume = |n| json!({"name": format!("volume-{n}"), "configMap": {"name": format!("config-{n}")}});
    let container = |name: &str| {
        json!({
            "name": name, "image": format!("registry.example/{name}:{}", number % 100),
            "env": (0..60).map(variable).collect::<Value>(),
            "volumeMounts": (0..8).map(mount).collect::<Value>(),
            "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}, "periodSeconds": 10},
            "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}},
        })
    };
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "labels": {"app": name, "team": "shop"}},
        "spec": {
            "nodeName": "node-1", "containers": [container("app"), container("proxy")],
            "volumes": (0..8).map(volume).collect::<Value>(),
        },
    })
}
