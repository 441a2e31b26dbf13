//! Times every command, console page and `GET` of the API: `./dev bench wide`.
//!
//! Each runs on a small installation, and on one that is ten times larger. The result is the ten
//! slowest, and all that grow faster than the installation. `./dev bench wide all` lists every one.

mod installation;
mod probe;

use anyhow::{Context, Result};
use installation::{CLUSTER, Installation};
use probe::{Cost, Probe, Prober};
use std::collections::BTreeMap;
use tests::figure::{self, row};

const LARGE: u32 = 10;
const WORST: usize = 10;
const TIMES: usize = 3;
const TIMES_FOR_TARGETS: usize = 11;
/// The ratio of two shorter times says nothing, in milliseconds.
const NOISE: f64 = 10.0;

type Costs = BTreeMap<String, Result<Cost>>;

pub async fn measure(option: Option<&String>) -> Result<()> {
    let lists_all = option.is_some_and(|option| option == "all");
    figure::head();
    apply().await?;
    let small = costs(&Installation::start(1).await?).await?;
    let installation = Installation::start(LARGE).await?;
    targets(&installation).await?;
    let large = costs(&installation).await?;
    drop(installation);

    println!("\nsmall: {}\nlarge: {}", Installation::describe(1), Installation::describe(LARGE));
    let compared = large.iter().filter_map(|(name, large)| {
        let small = small.get(name).and_then(|cost| cost.as_ref().ok());
        Some((name.as_str(), small.map(|cost| cost.ms), *large.as_ref().ok()?))
    });
    let mut compared: Vec<_> = compared.collect();
    compared.sort_by(|a, b| b.2.ms.total_cmp(&a.2.ms));
    let shown = if lists_all { compared.len() } else { WORST };
    table(&format!("the slowest of {}", compared.len()), compared.iter().take(shown));
    let grows = |(_, small, large): &&(_, Option<f64>, Cost)| {
        large.ms > NOISE && small.is_some_and(|small| large.ms > small * f64::from(LARGE))
    };
    table("more than ten times slower on the large installation", compared.iter().filter(grows));

    let refused = large.iter().filter_map(|(name, cost)| Some((name, cost.as_ref().err()?)));
    println!("\n{} examples need what the installation lacks, such as Prometheus.", refused.clone().count());
    for (_, error) in refused.filter(|_| lists_all) {
        println!("{:.300}", format!("{error:#}"));
    }
    Ok(())
}

async fn costs(installation: &Installation) -> Result<Costs> {
    let (prober, mut costs) = (Prober::new(installation).await?, Costs::new());
    for (name, probe) in prober.probes().await? {
        // Petrel's background work disturbs the fastest run least.
        costs.insert(name, prober.costs(&probe, TIMES).await.map(|costs| costs[0]));
    }
    Ok(costs)
}

fn table<'a>(title: &str, rows: impl Iterator<Item = &'a (&'a str, Option<f64>, Cost)>) {
    println!("\n{title:<70} {:>9} {:>9} {:>9} {:>9}", "small ms", "large ms", "CPU ms", "API calls");
    for (name, small, Cost { ms, cpu_ms, cluster_calls }) in rows {
        let small = small.map_or("-".into(), |ms| format!("{ms:.1}"));
        println!("{name:<70.70} {small:>9} {ms:>9.1} {cpu_ms:>9.1} {cluster_calls:>9}");
    }
}

async fn targets(installation: &Installation) -> Result<()> {
    let prober = Prober::new(installation).await?;
    for (line, target) in [
        (format!("nodes list -c {CLUSTER}"), "<= 50 ms"),
        (format!("nodes forecast -c {CLUSTER}"), "<= 50 ms"),
        (format!("inspect {CLUSTER}"), "<= 50 ms"),
        (format!("scale deploy/app-5 25 -n shop -c {CLUSTER} --dry-run"), "<= 20 ms"),
    ] {
        let cost =
            prober.costs(&Probe::Command(line.clone()), TIMES_FOR_TARGETS).await?[TIMES_FOR_TARGETS / 2];
        row(&format!("{line}: median"), format!("{:.1} ms", cost.ms), target);
        row("  CPU time of Petrel", format!("{:.1} ms", cost.cpu_ms), "");
    }
    Ok(())
}

/// Counts the calls that the cluster gets for a file with 100 ConfigMaps. Bob needs no approval.
async fn apply() -> Result<()> {
    let (practice, env) = Installation::without_history(1).await?;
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
        let answer = env.api(person).ask(what, &format!("apply data -c {CLUSTER}\n{file}")).await?;
        let request = answer["request"]["id"].as_str().context("apply has made no request")?;
        if answer["request"]["state"] == "awaiting" {
            env.api("cat").approve(request).await;
        }
        env.succeeds(request).await;
        let calls = practice.faults().calls() - before;
        row(&format!("API calls of apply with 100 {what}"), calls.to_string(), target);
    }
    Ok(())
}
