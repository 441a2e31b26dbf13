//! Runs inspections of clusters. Inspections with an `every` clause run on a schedule, in one
//! replica.

use crate::App;
use crate::cards::{Card, draw, inspection};
use crate::chat::outbox::NEWS;
use crate::settings::Notice;
use chrono::{DateTime, TimeDelta, Utc};
use cluster::Cluster;
use cron::Schedule;
use futures::StreamExt;
use heal::inspection::{
    CheckResult, InspectionError, Selection, StoredFinding, checks_to_repeat, end_removed, inspect, latest,
};
use jiff::Timestamp;
use ledger::{LedgerError, Ticker};
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::{AbortHandle, JoinSet};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before Petrel repeats the checks of findings that rules are fixing.
const RECHECK_INTERVAL: Duration = Duration::from_secs(120);
/// How late a missed scheduled inspection may still start.
const GRACE: TimeDelta = TimeDelta::hours(1);
/// Maximum number of clusters that a process inspects at the same time. An inspection reads all
/// objects of a cluster.
const AT_ONCE: usize = 4;

struct InspectionTurns(Semaphore);

impl Default for InspectionTurns {
    fn default() -> InspectionTurns {
        InspectionTurns(Semaphore::new(AT_ONCE))
    }
}

/// The time of the last run, by inspection and cluster.
type LastRuns = HashMap<(String, String), DateTime<Utc>>;

pub async fn work(app: App) {
    let work = |_| async {
        tokio::join!(run_when_due(&app), app.stop.run_until_cancelled(recheck_regularly(&app)));
    };
    app.ledger.replicas().alone("inspection", &app.worker, app.stop.cancelled(), work).await;
}

async fn recheck_regularly(app: &App) {
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        let clusters = futures::stream::iter(app.clusters.all().to_vec());
        clusters.for_each_concurrent(AT_ONCE, |cluster| async move {
            if let Err(error) = recheck(app, &cluster).await {
                tracing::warn!(%error, cluster = cluster.name(), "cannot check whether findings are solved");
            }
        }).await;
    }
}

/// Repeats the checks of findings that rules are fixing, so that a fix ends its finding soon.
pub async fn recheck(app: &App, cluster: &Cluster) -> Result<(), InspectionError> {
    let now = app.now();
    if let Some(selection) = checks_to_repeat(&app.healer, cluster.name(), now).await? {
        Box::pin(run(app, cluster, &selection, now)).await?;
    }
    Ok(())
}

async fn run_when_due(app: &App) {
    let mut known_clusters = None;
    let mut done = LastRuns::new();
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).following(&app.ledger);
    // Dropping the tasks stops them. An inspection that still runs skips its next scheduled time.
    let (mut tasks, mut running) = (JoinSet::new(), HashMap::<_, AbortHandle>::new());
    let mut locks = HashMap::<String, Arc<Mutex<()>>>::new();
    while ticker.next().await {
        let clusters = Some(app.clusters.names());
        if clusters != known_clusters {
            match end_removed(&app.healer, app.now()).await {
                Ok(_) => known_clusters = clusters,
                Err(error) => {
                    tracing::warn!(%error, "cannot close the findings of removed clusters; trying again")
                }
            }
        }
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());
        for (cluster, selection) in
            claim_due(app, &mut done, std::time::SystemTime::from(app.now()).into()).await
        {
            let key = (cluster.name().to_string(), selection.names());
            let lock = locks.entry(key.0.clone()).or_default().clone();
            running
                .entry(key)
                .or_insert_with(|| tasks.spawn(run_scheduled(app.clone(), cluster, selection, lock)));
        }
    }
}

/// `lock` runs the inspections of a cluster one at a time, so that a slow cluster holds only one
/// permit of [`InspectionTurns`].
async fn run_scheduled(app: App, cluster: Cluster, selection: Selection, lock: Arc<Mutex<()>>) {
    let _locked = lock.lock().await;
    if let Err(error) = run(&app, &cluster, &selection, app.now()).await {
        let cluster = cluster.name();
        tracing::warn!(%error, cluster, "cannot inspect a cluster; trying again at the next scheduled time");
    }
}

/// Returns the inspections that are due, and marks them as done in `done`.
pub async fn claim_due(app: &App, done: &mut LastRuns, now: DateTime<Utc>) -> Vec<(Cluster, Selection)> {
    let mut due = Vec::new();
    for inspection in &app.healer.rules.current().inspections {
        let every = inspection.every.as_ref().and_then(|every| every.value.value.parse::<Schedule>().ok());
        let Some(every) = every else { continue };
        for cluster in app.clusters.all().iter().filter(|cluster| inspection.covers(cluster.name())) {
            let selection = Selection::of(inspection);
            let key = (inspection.name.value.clone(), cluster.name().to_string());
            let last = match done.get(&key) {
                Some(last) => *last,
                None => match oldest_result(app, cluster.name(), &selection).await {
                    Ok(oldest) => oldest.unwrap_or(now),
                    Err(error) => {
                        tracing::warn!(%error, "cannot check which inspections are due; trying again");
                        return due;
                    }
                },
            };
            let is_due = every.after(&last.max(now - GRACE)).next().is_some_and(|next| next <= now);
            done.insert(key, if is_due { now } else { last });
            if is_due {
                due.push((cluster.clone(), selection));
            }
        }
    }
    due
}

/// Returns the time of the oldest result of these checks. Ignores checks that have never run.
async fn oldest_result(
    app: &App,
    cluster: &str,
    selection: &Selection,
) -> Result<Option<DateTime<Utc>>, LedgerError> {
    let results = latest(&app.healer, cluster).await?;
    let oldest = selection.names().into_iter().filter_map(|name| Some(results.get(&name)?.at)).min();
    Ok(oldest.and_then(|at| DateTime::from_timestamp(at.as_second(), 0)))
}

fn scheduled_checks(app: &App, cluster: &str) -> Vec<String> {
    let rules = app.healer.rules.current();
    let scheduled = rules.inspections.iter().filter(|one| one.every.is_some() && one.covers(cluster));
    scheduled.flat_map(|one| Selection::of(one).names()).collect()
}

/// Posts the changes since the last inspection in the configured rooms. Covers only checks that run
/// on a schedule.
async fn tell(
    app: &App,
    cluster: &Cluster,
    results: &[CheckResult],
    now: Timestamp,
) -> Result<(), LedgerError> {
    let (name, checks) = (cluster.name(), scheduled_checks(app, cluster.name()));
    let accepted = app.ledger.signals().accepted_findings(name, now).await?;
    let is_open = |one: &StoredFinding| accepted.iter().all(|accepted| accepted.finding != one.id);
    let results: Vec<CheckResult> = results
        .iter()
        .filter(|one| checks.contains(&one.check))
        .map(|one| one.clone().only(is_open))
        .collect();
    let Some(news) = inspection::news(name, &results) else { return Ok(()) };
    let mut card = Card { cluster: Some(draw::badge(name, cluster.labels())), ..news };
    if cluster.impersonates() {
        // Omit the findings from the card. A cluster with impersonation decides for each user what
        // they may see, and cannot decide that for a whole room.
        (card.fields, card.buttons) = (Vec::new(), Vec::new());
        card.text = Some("The findings have changed. The console shows them.".into());
    }
    for room in app.config.rooms_for_notice(Notice::Inspections, name) {
        let key = format!("{NEWS}inspection:{name}:{now}:{room}");
        app.ledger.chat().post(&key, room, None, &draw::json(&card)).await?;
    }
    Ok(())
}

/// Inspects a cluster and posts the changes. A manual inspection must post them, too. The next
/// scheduled inspection compares with the manual results, so it would not report these changes.
pub async fn run(
    app: &App,
    cluster: &Cluster,
    selection: &Selection,
    now: Timestamp,
) -> Result<Vec<CheckResult>, InspectionError> {
    let turns = cluster.shared_limit::<InspectionTurns>();
    // Ignore the error of a closed semaphore. Petrel never closes this one.
    let _turn = turns.0.acquire().await;
    let results = inspect(&app.healer, cluster, selection, now).await?;
    for one in &results {
        app.metrics.record_inspection(
            cluster.name(),
            &one.check,
            one.error.is_none(),
            Duration::from_millis(one.took_ms),
        );
    }
    tell(app, cluster, &results, now).await?;
    Ok(results)
}
