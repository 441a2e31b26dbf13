//! Begins a watch of each service that suddenly fails a large share of its requests.

use crate::healer::Healer;
use actions::health::WatchLimits;
use cluster::Cluster;
use forecast::verdict::STEPS;
use forecast::verdict::sudden::{SURVEY_BACK, SURVEY_EVERY};
use futures::future::join_all;
use jiff::Timestamp;
use ledger::{InventoryFilter, Result, Ticker};
use model::{Occasion, Target, WORKLOADS};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often to look for clusters with a Prometheus, while there are none.
const IDLE: Duration = Duration::from_secs(60);
/// Maximum number of workloads that one survey compares with its suspects.
const MAX_WORKLOADS: u32 = 20_000;

/// Each replica surveys. That needs no lease, because a workload has only one open watch.
pub(super) async fn work(healer: Healer) {
    let mut ticker = Ticker::new(IDLE, &healer.stop).following(&healer.ledger);
    while ticker.next().await {
        let mut clusters = healer.clusters.watched();
        clusters.retain(|one| one.judges_releases() && one.prometheus().is_ok() && !step(one).is_zero());
        ticker.wait(clusters.iter().map(|one| step(one) * SURVEY_EVERY as u32).min().unwrap_or(IDLE));
        let mut surveys = Vec::new();
        for cluster in &clusters {
            surveys.push(survey(&healer, cluster, healer.now()));
        }
        let results = healer.stop.run_until_cancelled(join_all(surveys)).await;
        for error in results.into_iter().flatten().filter_map(Result::err) {
            tracing::warn!(%error, "cannot begin the watch of a failing service; trying again");
        }
    }
}

fn step(cluster: &Cluster) -> Duration {
    WatchLimits::of(cluster).lasts / STEPS as u32
}

async fn survey(healer: &Healer, cluster: &Cluster, now: Timestamp) -> Result<()> {
    let Ok(prometheus) = cluster.prometheus() else { return Ok(()) };
    let suspects = prometheus.suddenly_failing(step(cluster), now).await.unwrap_or_else(|error| {
        tracing::info!(%error, cluster = cluster.name(), "cannot survey the errors of services");
        BTreeSet::new()
    });
    let inventory = healer.ledger.inventory();
    for namespace in BTreeSet::from_iter(suspects.iter().map(|(namespace, _)| namespace)) {
        let filter = InventoryFilter {
            clusters: vec![cluster.name().into()],
            kinds: WORKLOADS.to_strings(),
            namespace: Some(namespace.clone()),
            limit: MAX_WORKLOADS,
            ..InventoryFilter::default()
        };
        for known in inventory.list(&filter).await? {
            // A Deployment that only holds the template of a Rollout has no pods.
            if known.details.desired != Some(0) && suspects.contains(&(namespace.clone(), known.name.clone()))
            {
                let workload = Target::new(cluster.name(), Some(namespace), &known.kind, &known.name);
                let began = now - step(cluster) * SURVEY_BACK as u32;
                inventory.begin_watch(&workload, Occasion::Errors, began).await?;
            }
        }
    }
    Ok(())
}
