//! Workers for objectives: one replica measures them, and every replica reads the results.

use super::budget::{Budget, ObjectiveRecord};
use super::definition::Objective;
use super::event;
use super::known::ObjectiveState;
use super::load::WorkloadLoad;
use super::measure::measure;
use crate::healer::Healer;
use crate::intake::own_alerts;
use actions::policy::ErrorBudgets;
use futures::future::{join_all, pending};
use ledger::{MeasuredObjective, Result, Ticker, supervise};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};
use tokio_util::task::TaskTracker;

/// How often to measure the objectives.
const MEASURE_INTERVAL: Duration = Duration::from_secs(60);
/// How soon to try again if Prometheus does not answer.
const AGAIN: Duration = Duration::from_secs(10);
/// How often to check whether the rules or the clusters have changed.
const LOOK: Duration = Duration::from_secs(2);
/// How often each replica reads the measurements from the database.
const READ_INTERVAL: Duration = Duration::from_secs(10);

pub fn start(healer: &Healer, tasks: &TaskTracker) {
    tasks.spawn(supervise(healer.clone(), |healer| async move {
        let work = |_| measure_clusters(&healer);
        healer.ledger.replicas().alone("objectives", &healer.worker, healer.stop.cancelled(), work).await;
    }));
    tasks.spawn(supervise(healer.clone(), |healer| async move {
        let mut ticker = Ticker::new(READ_INTERVAL, &healer.stop).following(&healer.ledger);
        while ticker.next().await {
            read(&healer).await;
        }
    }));
}

/// Reads the measurements from the database, and passes the error budgets to the policy.
/// While the database does not answer, the budgets are unknown.
pub async fn read(healer: &Healer) {
    let objectives = Objective::all(&healer.rules.current().objectives, &healer.clusters.names());
    for cluster in healer.clusters.all().iter() {
        let own = objectives.iter().filter(|objective| objective.target.cluster == cluster.name());
        if let Ok(prometheus) = cluster.prometheus() {
            prometheus.set_objectives(own.map(Objective::signal).collect());
        }
    }
    let mut records = BTreeMap::new();
    if !objectives.is_empty() {
        match healer.ledger.signals().measured_objectives(None).await {
            Ok(rows) => records.extend(rows.into_iter().map(|row| ((row.cluster, row.name), row.doc))),
            Err(error) => tracing::warn!(%error, "cannot read the error budgets; they are unknown now"),
        }
    }
    let now = healer.now();
    let state = |objective: Objective| {
        let key = (objective.target.cluster.clone(), objective.name.clone());
        let budget = Budget::new(&objective, &record(records.remove(&key)), now);
        ObjectiveState { objective, budget }
    };
    let states: Vec<ObjectiveState> = objectives.into_iter().map(state).collect();
    let mut budgets = ErrorBudgets::new();
    for ObjectiveState { objective, budget } in &states {
        let left = budget.as_ref().ok().map(Budget::percent);
        let lowest = budgets.entry(objective.target.key()).or_insert(left);
        *lowest = lowest.zip(left).map(|(one, other)| one.min(other));
    }
    healer.gate.policy.set_budgets(budgets);
    healer.objectives.set(states);
}

/// Reads a stored record. Ignores a record that another version of Petrel stored in another format.
fn record(doc: Option<serde_json::Value>) -> ObjectiveRecord {
    doc.and_then(|doc| serde_json::from_value(doc).ok()).unwrap_or_default()
}

/// Measures the objectives of all clusters. A slow Prometheus delays only its own cluster.
/// Returns when clusters are added or removed.
async fn measure_clusters(healer: &Healer) {
    let clusters = healer.clusters.names();
    if let Err(error) =
        own_alerts::end_removed(&healer.ledger, &event::source(""), &clusters, healer.now()).await
    {
        tracing::warn!(%error, "cannot end the alerts of clusters that are no longer configured");
    }
    let measured = async {
        join_all(clusters.iter().map(|cluster| measure_regularly(healer, cluster))).await;
        pending::<()>().await
    };
    let changed = async {
        let mut ticker = Ticker::new(LOOK, &healer.stop).following(&healer.ledger);
        while ticker.next().await && healer.clusters.names() == clusters {}
    };
    tokio::select! {
        () = measured => {}
        () = changed => {}
    }
}

/// Measures the objectives of a cluster regularly, and immediately when the rules have changed.
async fn measure_regularly(healer: &Healer, cluster: &str) {
    let mut loads = HashMap::new();
    let mut next: Option<(Instant, String)> = None;
    let mut ticker = Ticker::new(LOOK, &healer.stop).following(&healer.ledger);
    while ticker.next().await {
        let rules = healer.rules.current().version().to_string();
        if next.as_ref().is_some_and(|(at, of)| Instant::now() < *at && *of == rules) {
            continue;
        }
        let began = Instant::now();
        let is_measured = measure_cluster(healer, cluster, &mut loads).await.unwrap_or_else(|error| {
            tracing::warn!(%error, cluster, "cannot store the objectives of a cluster; trying again");
            false
        });
        next = Some((began + if is_measured { MEASURE_INTERVAL } else { AGAIN }, rules));
    }
}

/// Measures the objectives of a cluster once, and stores events about problems.
/// Returns whether any objective could be measured. `loads` contains the load of each workload.
async fn measure_cluster(
    healer: &Healer,
    cluster: &str,
    loads: &mut HashMap<String, WorkloadLoad>,
) -> Result<bool> {
    let Ok(here) = healer.clusters.get(cluster) else { return Ok(true) };
    let ledger = &healer.ledger;
    let objectives = Objective::all(&healer.rules.current().objectives, &[cluster.to_string()]);
    let mut now = healer.now();
    let active = ledger.signals().active_reports(cluster, &event::source(cluster), now).await?;
    if objectives.is_empty() && active.is_empty() {
        return Ok(true);
    }
    let measured = ledger.signals().measured_objectives(Some(cluster)).await?;
    let mut docs: BTreeMap<String, _> = measured.into_iter().map(|row| (row.name, row.doc)).collect();
    let (mut found, mut unknown, mut seen) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let mut is_measured = objectives.is_empty();
    for objective in &objectives {
        now = healer.now();
        let mut record = record(docs.remove(&objective.name));
        let measured = match here.prometheus() {
            Ok(prometheus) => measure(objective, prometheus, &mut record, now).await,
            Err(error) => Err(error),
        };
        record.error = measured.err().map(|error| error.to_string());
        let (name, doc) = (objective.name.clone(), json!(record));
        ledger
            .signals()
            .store_objective(&MeasuredObjective { cluster: cluster.into(), name, doc }, now)
            .await?;
        // Only the first objective of a workload measures its load.
        let is_first = seen.insert(objective.target.key());
        let Some(prometheus) = here.prometheus().ok().filter(|_| record.error.is_none()) else {
            unknown.extend(event::burn_fingerprints(objective));
            unknown.extend(is_first.then(|| event::load_fingerprint(objective)));
            continue;
        };
        is_measured = true;
        // A lack of requests is no recovery: all pods may be down, or nothing may scrape them.
        if record.recent[0].total == 0.0 {
            unknown.extend(event::burn_fingerprints(objective));
        }
        if let Ok(budget) = Budget::new(objective, &record, now) {
            found.extend(event::burn(objective, &budget, &active, now));
        }
        if is_first {
            let load = loads.entry(objective.target.key()).or_default();
            let fingerprint = event::load_fingerprint(objective);
            let reported = active.iter().find(|one| one.fingerprint == fingerprint).map(|one| one.started);
            if load.forecast(objective, prometheus, reported, now).await {
                let rate = record.recent[0].total;
                let unusual = load.judge(rate, reported, now);
                found.extend(unusual.map(|unusual| event::load(objective, rate, unusual, now)));
            } else {
                unknown.insert(fingerprint);
            }
        }
    }
    // Update the budgets first, because the cards of new incidents show them.
    read(healer).await;
    own_alerts::report(ledger, &event::source(cluster), &active, found, &unknown, now).await?;
    Ok(is_measured)
}
