//! Judges each release and each change of a ConfigMap, whoever has made it.
//!
//! The cluster's watcher stores a [`WorkloadWatch`] for each change. Any replica continues it: `course`
//! decides from the workload's health, and `alarm` turns a worse service into an alert. `survey`
//! begins the watch of a service that suddenly fails without a change.

mod alarm;
mod course;
mod survey;

pub use alarm::{EVENTS, SOURCE};

use crate::healer::Healer;
use actions::health::{self, WatchLimits};
use cluster::readiness::PresentRelease;
use cluster::{Cluster, owner};
use jiff::{SignedDuration, Timestamp};
use ledger::{Queue, Result, Ticker, supervise};
use model::{Health, Kind, ObjectRef, Occasion, Target, WorkloadWatch};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

const POLL: Duration = Duration::from_secs(1);
/// Maximum number of watches that a replica claims at once, and how long a claim lasts.
const BATCH: u32 = 200;
const CLAIM: SignedDuration = SignedDuration::from_mins(2);
/// Maximum number of workloads of a cluster that a replica looks at simultaneously. This bounds the
/// load on Prometheus when everything is released at once.
const AT_ONCE: usize = 2;

pub fn start(healer: &Healer, tasks: &TaskTracker) {
    tasks.spawn(supervise(healer.clone(), work));
    tasks.spawn(supervise(healer.clone(), survey::work));
}

/// Makes everything that watches a workload look at once if its containers begin to crash.
pub(crate) async fn notice_crashes(healer: &Healer, workloads: &[Target]) {
    if workloads.is_empty() {
        return;
    }
    let (runs, inventory) = (healer.ledger.runs(), healer.ledger.inventory());
    let woken =
        futures::try_join!(runs.wake_watching(workloads), inventory.hasten_watches(workloads, healer.now()));
    if let Err(error) = woken {
        tracing::warn!(%error, "cannot wake the watches of crashing workloads; they look later");
    }
}

/// Continues the due watches. A slow cluster delays only its own.
async fn work(healer: Healer) {
    let mut ticker = Ticker::new(POLL, &healer.stop).only_when_due(&healer.ledger, Queue::WorkloadWatches);
    let (mut looks, mut in_progress) = (JoinSet::new(), HashMap::new());
    let mut places: HashMap<String, Arc<Semaphore>> = HashMap::new();
    while ticker.next().await {
        let now = healer.now();
        let due =
            healer.ledger.inventory().claim_watches(BATCH, now, now + CLAIM).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the watches of workloads; trying again");
                Vec::new()
            });
        while let Some(ended) = looks.try_join_next_with_id() {
            let task = ended.map_or_else(|error| error.id(), |(task, ())| task);
            in_progress.retain(|_, other| *other != task);
        }
        for watch in due {
            let (healer, key) = (healer.clone(), watch.workload.key());
            let places = places
                .entry(watch.workload.cluster.clone())
                .or_insert_with(|| Arc::new(Semaphore::new(AT_ONCE)))
                .clone();
            let look = async move {
                let _place = places.acquire().await;
                if let Err(error) = Box::pin(advance(&healer, &watch.workload)).await {
                    tracing::warn!(%error, workload = %watch.workload, "cannot continue a watch; trying again");
                }
            };
            in_progress.entry(key).or_insert_with(|| looks.spawn(look).id());
        }
    }
}

/// Takes the open watch of a workload one step further. Reads it again, because a change can have
/// joined it while it waited for its turn.
async fn advance(healer: &Healer, workload: &Target) -> Result<()> {
    let (ledger, now) = (&healer.ledger, healer.now());
    let open = ledger.inventory().watches(workload, 1).await?.pop().filter(|watch| watch.due_at.is_some());
    let Some(before) = open else { return Ok(()) };
    let watch = match healer.clusters.get(&workload.cluster) {
        Ok(cluster) => Box::pin(step(healer, &cluster, before.clone(), now)).await?,
        Err(_) => course::abandon(before.clone()),
    };
    // The alert comes first. After a crash, the same event is stored again, and counts once.
    if let Some(event) = alarm::event(&before, &watch, now) {
        if watch.progress.alarm.as_ref().is_some_and(|alarm| alarm.occasion == Occasion::Release) {
            ledger.inventory().mark_release_worse(workload, watch.began).await?;
        }
        ledger.signals().receive_events(&alarm::source(&workload.cluster), &[event], now).await?;
    }
    ledger.inventory().store_watch(&watch).await
}

async fn step(
    healer: &Healer,
    cluster: &Cluster,
    mut watch: WorkloadWatch,
    now: Timestamp,
) -> Result<WorkloadWatch> {
    let (limits, target) = (WatchLimits::of(cluster), watch.workload.clone());
    let Some(object) = owner::object(target.namespace.as_deref(), &target.kind, &target.name) else {
        return Ok(course::abandon(watch));
    };
    let is_at_work = healer.ledger.runs().is_at_work_on(&target).await?;
    let rules = (limits, cluster.judges_releases() && !is_at_work);
    let Some(mut round) = watch.progress.round.take().filter(|round| round.changed_at == watch.changed_at)
    else {
        return Ok(match PresentRelease::read(cluster, &object).await {
            Ok(Some(present)) => course::begin_round(watch, &present, rules, now),
            Ok(None) => course::abandon(watch),
            Err(_) => course::postpone(watch, now),
        });
    };
    if is_at_work {
        watch.progress.round = Some(round);
        return Ok(course::postpone(watch, now));
    }
    let times = course::times(&watch, &round, limits);
    let look = health::look(cluster, std::slice::from_mut(&mut round.workload), times, now).await;
    if matches!(look.judgement, Health::Worse { .. }) && Box::pin(is_analysed(cluster, &object)).await {
        watch.progress.round = Some(round);
        return Ok(course::postpone(watch, now));
    }
    Ok(course::after_look(watch, round, look, rules, now))
}

/// Returns true while Argo Rollouts itself decides about a release.
async fn is_analysed(cluster: &Cluster, object: &ObjectRef) -> bool {
    let is_rollout = Kind::of_workload(&object.api_version, &object.kind) == Some(Kind::Rollout);
    is_rollout && cluster.workload(object).await.is_ok_and(|rollout| rollout.argo.is_analysed)
}
