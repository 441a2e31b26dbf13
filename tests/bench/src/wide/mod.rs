//! Times every command, console page and `GET` of the API: `./dev bench wide [WORKLOADS [WORD...]]`.
//!
//! Each runs on a large installation with a real Prometheus, and on one with a tenth of its workloads.
//! The result lists the slowest first, then all that grow faster than the installation. With words,
//! only the calls run whose names contain one of them.

mod cluster;
mod examples;
mod installation;
mod probe;

use anyhow::{Context, Result, ensure};
use cluster::CLUSTER;
use installation::{Installation, change, start_petrel};
use probe::{Cost, Probe, Prober};
use simulator::{Practice, PracticeConfig};
use std::collections::BTreeMap;
use std::time::Instant;
use tests::figure::{self, row};
use tests::prometheus::Prometheus;

const WORKLOADS: u32 = 5_000;
const GROWTH: u32 = 10;
const TIMES: usize = 3;
const TIMES_FOR_TARGETS: usize = 11;
/// The ratio of two shorter times says nothing, in milliseconds.
const NOISE: f64 = 10.0;

type Costs = BTreeMap<String, Result<Cost>>;

pub async fn measure(arguments: &[String]) -> Result<()> {
    ensure!(Prometheus::is_installed(), "install prometheus first");
    let size =
        arguments.first().map_or(Ok(WORKLOADS), |word| word.parse()).context("the number of workloads")?;
    ensure!((250..=10_000).contains(&size), "choose 250 to 10,000 workloads");
    let words = arguments.get(1..).unwrap_or_default();
    figure::head();
    // A part that fails must not cost the figures of the others.
    let applied = if words.is_empty() { apply().await } else { Ok(()) };
    let (small, large) = (costs(size / GROWTH, words).await, costs(size, words).await);
    println!("\nsmall: {}\nlarge: {}", Installation::describe(size / GROWTH), Installation::describe(size));
    let none = Costs::new();
    report(small.as_ref().unwrap_or(&none), large.as_ref().unwrap_or(&none));
    applied.and(large).and(small).map(drop)
}

async fn costs(workloads: u32, words: &[String]) -> Result<Costs> {
    let began = Instant::now();
    let progress =
        |what: &str| eprintln!("[{:3} s] {workloads} workloads: {what}", began.elapsed().as_secs());
    let installation = Installation::start(workloads).await?;
    progress("Petrel has its inventory, requests and incidents");
    targets(&installation, workloads).await?;
    let installation = installation.with_prometheus().await?;
    progress("Petrel has copied the load from Prometheus");
    let (prober, mut costs) = (Prober::new(&installation).await?, Costs::new());
    let replayed = prober.await_replays().await.map_or_else(failed, |seconds| format!("{seconds:.1} s"));
    row(&format!("{workloads} workloads: first capacity, with its replays of plans"), replayed, "");
    for (name, probe) in prober.probes().await? {
        if words.is_empty() || words.iter().any(|word| name.contains(word.as_str())) {
            // Petrel's background work disturbs the fastest run least.
            costs.insert(name, prober.costs(&probe, TIMES).await.map(|costs| costs[0]));
        }
    }
    progress("all calls are timed");
    installation.stop().await;
    Ok(costs)
}

fn failed(error: anyhow::Error) -> String {
    format!("{:.300}", format!("failed: {error:#}"))
}

fn report(small: &Costs, large: &Costs) {
    let compared = large.iter().filter_map(|(name, large)| {
        let small = small.get(name).and_then(|cost| cost.as_ref().ok());
        Some((name.as_str(), small.map(|cost| cost.ms), *large.as_ref().ok()?))
    });
    let mut compared: Vec<_> = compared.collect();
    compared.sort_by(|a, b| b.2.ms.total_cmp(&a.2.ms));
    table(&format!("{} calls, the slowest first", compared.len()), compared.iter());
    let grows = |(_, small, large): &&(_, Option<f64>, Cost)| {
        large.ms > NOISE && small.is_some_and(|small| large.ms > small * f64::from(GROWTH))
    };
    table("more than ten times slower on the large installation", compared.iter().filter(grows));

    let refused = large.iter().filter_map(|(name, cost)| Some((name, cost.as_ref().err()?)));
    println!("\n{} calls were refused or failed, and have no time:", refused.clone().count());
    for (_, error) in refused {
        println!("{:.400}", format!("{error:#}").replace('\n', " "));
    }
}

fn table<'a>(title: &str, rows: impl Iterator<Item = &'a (&'a str, Option<f64>, Cost)>) {
    println!("\n{title:<70}  small ms  large ms  first ms    CPU ms API calls");
    for (name, small, Cost { ms, first_ms, cpu_ms, cluster_calls }) in rows {
        let small = small.map_or("-".into(), |ms| format!("{ms:.1}"));
        println!("{name:<70.70} {small:>9} {ms:>9.1} {first_ms:>9.1} {cpu_ms:>9.1} {cluster_calls:>9}");
    }
}

/// Prints the medians of the commands that read a whole cluster, before Petrel has a Prometheus.
async fn targets(installation: &Installation, workloads: u32) -> Result<()> {
    let prober = Prober::new(installation).await?;
    for (what, line, target) in [
        ("the plan of scale", format!("scale deploy/cart 25 -n shop -c {CLUSTER} --dry-run"), "<= 25 ms"),
        ("inspect", format!("inspect {CLUSTER}"), "<= 177 ms"),
        ("cost", format!("cost -c {CLUSTER}"), "<= 103 ms"),
        ("nodes list", format!("nodes list -c {CLUSTER}"), "<= 50 ms"),
        ("nodes forecast", format!("nodes forecast -c {CLUSTER}"), "<= 50 ms"),
    ] {
        let median =
            prober.costs(&Probe::Command(line), TIMES_FOR_TARGETS).await.map(|all| all[all.len() / 2]);
        let figure = format!("{workloads} workloads, no Prometheus: {what}, median");
        match median {
            Ok(cost) => {
                row(&figure, format!("{:.1} ms", cost.ms), target);
                row("  CPU time of Petrel", format!("{:.1} ms", cost.cpu_ms), "");
            }
            Err(error) => row(&figure, failed(error), target),
        }
    }
    Ok(())
}

/// Counts the calls that the cluster gets for a file with 100 ConfigMaps. Bob needs no approval.
async fn apply() -> Result<()> {
    let practice = Practice::start(PracticeConfig::default()).await?;
    let env = start_petrel(&practice).await?;
    for (what, person, target) in [
        ("new objects", "bob", ""),
        ("changed objects", "bob", "<= 220"),
        ("changed objects, with an approval", "ann", ""),
    ] {
        let object = |number| {
            format!(
                "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c{number}}}\ndata: {{what: '{what}'}}\n"
            )
        };
        let file = Vec::from_iter((0..100).map(object)).join("---\n");
        let before = practice.faults().calls();
        change(&env, person, &format!("apply default -c {CLUSTER}\n{file}")).await?;
        let calls = practice.faults().calls() - before;
        row(&format!("API calls of apply with 100 {what}"), calls.to_string(), target);
    }
    practice.stop().await;
    Ok(())
}
