//! Watches clusters. This keeps the inventory of all clusters up to date, and reports problems in
//! clusters with `watch = true`. A lease ensures that one replica watches a cluster at a time.
//! The next replica continues with the problems that were already reported.

use super::counter::EventLabels;
use super::kubernetes::{self, lease_name};
use super::unwatched;
use crate::checks::endpoints::{self, Suspects};
use crate::healer::Healer;
use actions::watcher::{ProblemChange, WatchUpdate, Watcher, find_workload};
use backon::{ConstantBuilder, Retryable};
use cluster::{Cluster, ClusterError};
use futures::{StreamExt, stream};
use ledger::{Lease, LedgerError, NewEvent, Ticker, supervise};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};

const RETRY: Duration = Duration::from_secs(2);

/// How often to record that the inventory of a cluster is current.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// A watcher probes its cluster at this interval, and ends after this many failures in a row.
const PROBE_EVERY: Duration = Duration::from_secs(20);
const MAX_FAILED_PROBES: u32 = 3;

/// Minimum time between restarts of a watcher after the database has rejected objects. A restart
/// lists the whole cluster and resets the expiry of warnings, so this must be longer than that
/// expiry.
const RESTART_EVERY: Duration = Duration::from_secs(30 * 60);

/// How long a batch of problems waits for its workloads while the cluster returns errors.
const FIND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of workloads to look up at the same time. The watcher waits meanwhile, and one
/// tenant can report thousands of problems.
const LOOKUPS_AT_ONCE: usize = 16;

/// Maximum number of events to store with one SQL statement.
const EVENTS: usize = 5_000;

/// How often to compare the watched clusters with the configured ones.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Starts the tasks that watch clusters,
/// and a task that closes the problems of clusters that are no longer watched.
pub fn start(healer: &Healer, tasks: &TaskTracker) {
    tasks.spawn(supervise(healer.clone(), unwatched::work));
    tasks.spawn(supervise(healer.clone(), super::lost_end::work));
    let state = (healer.clone(), tasks.clone());
    tasks.spawn(supervise(state, |(healer, tasks)| follow_registry(healer, tasks)));
}

/// Runs one task for each configured cluster.
/// Starts and stops tasks when the configuration changes.
async fn follow_registry(healer: Healer, tasks: TaskTracker) {
    let mut watched: Vec<(Cluster, DropGuard)> = Vec::new();
    let mut ticker = Ticker::new(LOOK_EVERY, &healer.stop);
    while ticker.next().await {
        let wanted = healer.clusters.all();
        watched.retain(|(old, _)| wanted.iter().any(|new| new.is_same(old)));
        for cluster in wanted.iter() {
            if watched.iter().any(|(old, _)| old.is_same(cluster)) {
                continue;
            }
            let stop = healer.stop.child_token();
            watched.push((cluster.clone(), stop.clone().drop_guard()));
            let state = (healer.clone(), cluster.clone(), stop);
            tasks.spawn(supervise(state, |(healer, cluster, stop)| {
                watch_while_reachable(healer, cluster, stop)
            }));
        }
    }
}

/// When a watcher last restarted because the database rejected objects.
#[derive(Default)]
struct LastRestart(Mutex<Option<Instant>>);

impl LastRestart {
    /// Records a restart. Returns `false` if the last one is too recent.
    fn renew(&self, now: Instant) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = last.is_none_or(|last| now.duration_since(last) >= RESTART_EVERY);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

/// Watches a cluster under its lease. A replica that cannot reach the cluster gives the lease up,
/// because another one may have a working route.
async fn watch_while_reachable(healer: Healer, cluster: Cluster, stop: CancellationToken) {
    // A cluster without `watch = true` only needs its inventory updated. Use a separate lease for
    // that, because the module `unwatched` needs the watcher's lease to close old problems.
    let name = match cluster.is_watched() {
        true => lease_name(cluster.name()),
        false => format!("inventory.{}", cluster.name()),
    };
    let (healer, cluster, restarted) = (&healer, &cluster, &LastRestart::default());
    while !stop.is_cancelled() {
        let give_up = &stop.child_token();
        // Two replicas may watch the cluster for a moment. Only the holder of the lease can store
        // problems and objects. The holder reads the stored ones only when it starts, so it would
        // miss another replica's writes.
        let work = |lease: Lease| async move {
            let watching = watch_until_unreachable(healer, cluster, &lease, restarted);
            match give_up.run_until_cancelled(watching).await {
                Some(WatchEnd::Failed(error)) => {
                    tracing::warn!(cluster = cluster.name(), error, "cannot watch a cluster; trying again");
                }
                Some(WatchEnd::Unreachable) => {
                    tracing::warn!(
                        cluster = cluster.name(),
                        "cannot watch a cluster: it does not answer, or refuses the credentials"
                    );
                    give_up.cancel();
                }
                None => {}
            }
        };
        healer.ledger.replicas().alone(&name, &healer.worker, give_up.cancelled(), work).await;
        stop.run_until_cancelled(until_reachable(cluster)).await;
    }
}

enum WatchEnd {
    Failed(String),
    Unreachable,
}

async fn until_reachable(cluster: &Cluster) {
    loop {
        tokio::time::sleep(RETRY).await;
        if cluster.answers().await {
            return;
        }
    }
}

async fn watch_until_unreachable(
    healer: &Healer,
    cluster: &Cluster,
    lease: &Lease,
    restarted: &LastRestart,
) -> WatchEnd {
    if !cluster.answers().await {
        return WatchEnd::Unreachable;
    }
    let probes = async {
        let mut failed = 0;
        while failed < MAX_FAILED_PROBES {
            tokio::time::sleep(PROBE_EVERY).await;
            failed = match cluster.probe().await {
                // An overloaded API server refuses lists, but its watches continue to work.
                Ok(()) | Err(ClusterError::Other { status: Some(429), .. }) => 0,
                Err(_) => failed + 1,
            };
        }
    };
    let suspects = Suspects::default();
    let services = Box::pin(endpoints::follow(healer, cluster.name(), &suspects));
    tokio::select! {
        () = probes => WatchEnd::Unreachable,
        error = services, if cluster.is_watched() => WatchEnd::Failed(error.to_string()),
        error = watch(healer, cluster, lease, restarted, &suspects) => WatchEnd::Failed(error),
    }
}

/// Watches a cluster until an error occurs. Returns the error.
async fn watch(
    healer: &Healer,
    cluster: &Cluster,
    lease: &Lease,
    restarted: &LastRestart,
    suspects: &Suspects,
) -> String {
    let (ledger, name) = (&healer.ledger, cluster.name());
    let source = kubernetes::source(name);
    let now = healer.now();
    let server_start = match ledger.replicas().server_start().await {
        Ok(start) => start,
        Err(error) => return error.to_string(),
    };
    let known = ledger.inventory().known_digests(name, now);
    let (reported, digests) =
        match futures::try_join!(ledger.signals().active_reports(name, &source, now), known) {
            Ok(stored) => stored,
            Err(error) => return error.to_string(),
        };
    let reported = reported.iter().filter_map(kubernetes::problem).collect();
    let mut watcher = match Watcher::start(cluster, reported, digests, ledger.keys().clone()).await {
        Ok(watcher) => watcher,
        Err(error) => return error.to_string(),
    };
    tracing::info!(cluster = name, "started watching a cluster");
    let mut checked: Option<Instant> = None;
    let mut has_lost_objects = false;
    loop {
        let WatchUpdate { problems, inventory, releases, crashing, changed_maps, vacated, events } =
            watcher.next().await;
        crate::verdict::notice_crashes(healer, &crashing).await;
        // Report problems of controllers last, because reporting them has to wait for answers from
        // the cluster.
        let (last, first): (Vec<_>, Vec<_>) = problems.into_iter().partition(|change| {
            let (ProblemChange::Began(problem) | ProblemChange::Ended(problem)) = change;
            problem.key.kind.is_of_controller()
        });
        for problems in [first, last] {
            if cluster.is_watched()
                && !problems.is_empty()
                && let Err(error) = report(healer, cluster, &source, problems, lease).await
            {
                return error.to_string();
            }
        }
        // While the database is unavailable, do not read more changes. The cluster keeps them.
        let store =
            || async { ledger.inventory().store_inventory(lease, name, &inventory, healer.now()).await };
        match until_stored(name, "inventory", store, LedgerError::is_transient).await {
            Err(error @ LedgerError::LeaseLost(_)) => return error.to_string(),
            stored => has_lost_objects |= stored.is_err(),
        }
        suspects.note(&inventory, vacated);
        for releases in releases.chunks(EVENTS) {
            let store = || async {
                ledger.inventory().store_releases(name, releases, cluster.judges_releases()).await
            };
            let _ = until_stored(name, "releases", store, LedgerError::is_transient).await;
        }
        if cluster.judges_releases() && !changed_maps.is_empty() {
            let store =
                || async { ledger.inventory().watch_readers(name, &changed_maps, healer.now()).await };
            let _ = until_stored(name, "changes of ConfigMaps", store, LedgerError::is_transient).await;
        }
        for events in events.chunks(EVENTS) {
            let store = || async { ledger.inventory().store_cluster_events(events, healer.now()).await };
            // Go on without events that the database rejects.
            let _ = until_stored(name, "events", store, LedgerError::is_transient).await;
        }
        // Restart the watcher if the database has rejected objects. A running watcher never resends
        // them, but a new one finds them by comparing the cluster with the database.
        if has_lost_objects {
            if restarted.renew(Instant::now()) {
                return "the database rejected a part of the inventory".into();
            }
        } else if checked.is_none_or(|checked| checked.elapsed() > CHECK_EVERY)
            && let Some(missing) = watcher.missing()
        {
            checked = Some(Instant::now());
            // A failover can lose stored objects, which only a new watcher sends again.
            if ledger.replicas().server_start().await.is_ok_and(|start| start != server_start) {
                return "the database has restarted, and may have lost a part of the inventory".into();
            }
            if cluster.answers().await
                && let Err(error) =
                    ledger.inventory().mark_inventory_current(name, &missing, healer.now()).await
            {
                tracing::warn!(%error, cluster = name, "cannot mark the inventory of a cluster as up to date");
            }
        }
    }
}

/// Stores data of a cluster, and tries again after each error for which `may_retry` is true. Logs
/// all errors. Never retries after the lease is lost.
async fn until_stored<T, F: Future<Output = Result<T, LedgerError>>>(
    cluster: &str,
    what: &str,
    store: impl FnMut() -> F,
    may_retry: fn(&LedgerError) -> bool,
) -> Result<T, LedgerError> {
    let logged = |error: &LedgerError| {
        if matches!(error, LedgerError::LeaseLost(_)) {
            return false;
        }
        tracing::warn!(%error, cluster, "cannot store the {what} of a cluster");
        may_retry(error)
    };
    store.retry(ConstantBuilder::new().with_delay(RETRY).without_max_times()).when(logged).await
}

/// Stores problems, and tries again until it succeeds. Fails only if the lease is lost.
async fn report(
    healer: &Healer,
    cluster: &Cluster,
    source: &str,
    mut problems: Vec<ProblemChange>,
    lease: &Lease,
) -> Result<(), LedgerError> {
    let give_up = Instant::now() + FIND_TIMEOUT;
    let lookups = problems.iter_mut().filter_map(|change| match change {
        ProblemChange::Began(problem) => Some(find_workload(cluster, problem, give_up)),
        ProblemChange::Ended(_) => None,
    });
    stream::iter(lookups.collect::<Vec<_>>()).buffer_unordered(LOOKUPS_AT_ONCE).count().await;
    let now = healer.now();
    let event = |change| kubernetes::watcher_event(kubernetes::event(cluster.name(), change, lease.epoch));
    let events: Vec<NewEvent> = problems.iter().map(event).collect();
    let store =
        || async { healer.ledger.signals().receive_events_with_lease(lease, source, &events, now).await };
    until_stored(cluster.name(), "problems", store, |_| true).await?;
    // Do not use the event's `source` as the metric's label. It names the cluster, and people can
    // read metrics without signing in (G13).
    let labels = EventLabels { intake: "kubernetes".into(), outcome: "new" };
    healer.events.get_or_create(&labels).inc_by(events.len() as u64);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_objects_restart_the_watcher_at_once_but_not_in_a_loop() {
        let (restarted, now) = (LastRestart::default(), Instant::now());
        assert!(restarted.renew(now));
        assert!(!restarted.renew(now + RESTART_EVERY / 2));
        assert!(restarted.renew(now + RESTART_EVERY));
    }
}
