//! Answers "how is this workload?" from its pods and its signals, compared with the time before a
//! change. Requests, releases by others, incidents and standing plans all ask here.
//!
//! [`health`] and the module `pods` decide. [`look`] only reads what they need.

mod latest;
mod pods;

pub use latest::{last_seen, latest_watch};
pub use pods::{can_have_read_maps, failing_rollout, stuck_rollout};

use cluster::Cluster;
use cluster::readiness::PresentRelease;
use cluster::views::{Listing, OfKind, Pod};
use connect::metric::{MetricError, SignalLook, WatchTimes};
use futures::future::join_all;
use jiff::Timestamp;
use model::{Health, ObjectRef, SignalFigures, SignalSearch, WatchedWorkload, WhyKept};
use pods::PodHealth;
use std::time::Duration;

/// Maximum time for one round of queries. A run has its locks meanwhile.
const PATIENCE: Duration = Duration::from_secs(20);
/// A cluster without Prometheus has no settings for the watch.
const USUAL: WatchLimits =
    WatchLimits { lasts: Duration::from_secs(180), retries_for: Duration::from_secs(600) };

/// How long Petrel watches the workloads of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct WatchLimits {
    pub lasts: Duration,
    /// How long after the end of a watch Petrel tries again to see the pods and the signals.
    pub retries_for: Duration,
}

impl WatchLimits {
    pub fn of(cluster: &Cluster) -> WatchLimits {
        cluster.prometheus().map_or(USUAL, |prometheus| WatchLimits {
            lasts: Duration::from_secs(prometheus.config().watch_s),
            retries_for: Duration::from_secs(prometheus.config().retry_s),
        })
    }

    /// Returns when Petrel must look again, or `None` if this health is the verdict.
    pub fn next_look(self, health: &Health, times: WatchTimes, now: Timestamp) -> Option<Timestamp> {
        let gives_up = times.end().saturating_add(self.retries_for).unwrap_or(Timestamp::MAX);
        let pause = (self.lasts / 12).max(Duration::from_secs(1));
        match health {
            Health::Worse { .. } | Health::Followed => None,
            _ if now < times.end() => Some(times.next_look(now)),
            _ if health.is_unknown() && now < gives_up => Some(gives_up.min(now + pause)),
            _ => None,
        }
    }
}

/// Combines what the pods and the signals say. Harm in either counts, and good health needs both.
fn health(pods: PodHealth, signals: Health) -> Health {
    match (pods, signals) {
        (PodHealth::Replaced, _) => Health::Followed,
        (PodHealth::Failing(found), _) => Health::Worse { found, stays: None },
        (_, worse @ Health::Worse { .. }) => worse,
        (PodHealth::Unseen, _) => Health::PodsUnseen,
        (PodHealth::Well, signals) => signals,
    }
}

/// Returns the health of the workloads until `now`, and completes what is unknown about their start.
/// Pods that keep crashing need no answer from Prometheus.
pub async fn look(
    cluster: &Cluster,
    workloads: &mut [WatchedWorkload],
    times: WatchTimes,
    now: Timestamp,
) -> SignalLook {
    match Box::pin(look_at_pods(cluster, workloads, now)).await {
        PodHealth::Failing(found) => {
            let has_company = Box::pin(do_neighbours_crash(cluster, workloads, times)).await;
            Health::Worse { found, stays: has_company.then_some(WhyKept::Neighbours) }.into()
        }
        PodHealth::Replaced => Health::Followed.into(),
        pods => {
            let signals = Box::pin(look_at_signals(cluster, workloads, times, now)).await;
            let signals = signals.unwrap_or(Health::Unreadable.into());
            SignalLook { judgement: health(pods, signals.judgement), ..signals }
        }
    }
}

/// Finds out which signals the workloads have. A search that fails stays open.
pub async fn find_signals(cluster: &Cluster, workloads: &mut [WatchedWorkload], times: WatchTimes) {
    let search = async |workload: &mut WatchedWorkload| {
        let Ok(prometheus) = cluster.prometheus() else { return workload.search = SignalSearch::Nothing };
        let Some(found) = in_time(prometheus.find_signals(&workload.object, times)).await else { return };
        workload.search = match found.convention.is_some() || found.has_queries {
            true => SignalSearch::Requests,
            false if found.has_restarts => SignalSearch::OnlyRestarts,
            false => SignalSearch::Nothing,
        };
        workload.convention = found.convention;
    };
    let mut searches = Vec::new();
    for workload in workloads.iter_mut().filter(|one| one.search == SignalSearch::Open) {
        searches.push(search(workload));
    }
    join_all(searches).await;
}

/// Returns the start of a watch of a release that Petrel has just read.
pub fn begin(present: &PresentRelease, now: Timestamp) -> WatchedWorkload {
    let object = ObjectRef { uid: None, ..present.workload.reference() };
    let mut watched = WatchedWorkload::new(object);
    pods::judge(&mut watched, Some(present), now);
    watched
}

/// Remembers the template and the pods that each workload has at the start of its watch.
pub async fn note_pods(cluster: &Cluster, workloads: &mut [WatchedWorkload], now: Timestamp) {
    look_at_pods(cluster, workloads, now).await;
}

/// Returns what the pods of the worst workload say.
async fn look_at_pods(cluster: &Cluster, workloads: &mut [WatchedWorkload], now: Timestamp) -> PodHealth {
    let (is_named, mut worst) = (workloads.len() > 1, PodHealth::Well);
    for workload in workloads {
        let found = match PresentRelease::read(cluster, &workload.object).await {
            Ok(present) => pods::judge(workload, present.as_ref(), now),
            Err(why) => {
                tracing::warn!(%why, "cannot read the pods of a changed workload");
                PodHealth::Unseen
            }
        };
        worst = worst.worse(match found {
            PodHealth::Failing(found) => {
                let workload = is_named.then(|| workload.object.name.clone());
                PodHealth::Failing(SignalFigures { workload, ..found })
            }
            found => found,
        });
    }
    worst
}

/// Returns `None` if Prometheus gives no complete answer.
async fn look_at_signals(
    cluster: &Cluster,
    workloads: &mut [WatchedWorkload],
    times: WatchTimes,
    now: Timestamp,
) -> Option<SignalLook> {
    find_signals(cluster, workloads, times).await;
    let look = judge_signals(cluster, workloads, times, now).await?;
    if look.judgement != Health::TooLittleTraffic || now < times.end() {
        return Some(look);
    }
    // A new service has requests only after its release. They compare with nothing, but can fail.
    let new = workloads.iter().filter(|one| one.convention.is_none());
    let mut new =
        Vec::from_iter(new.map(|one| WatchedWorkload { search: SignalSearch::Open, ..one.clone() }));
    find_signals(cluster, &mut new, times.at_end()).await;
    new.retain(|one| one.convention.is_some() || one.search == SignalSearch::Open);
    let later = Box::pin(judge_signals(cluster, &new, times, now)).await?;
    Some(if matches!(later.judgement, Health::Failing(_)) { later } else { look })
}

async fn judge_signals(
    cluster: &Cluster,
    workloads: &[WatchedWorkload],
    times: WatchTimes,
    now: Timestamp,
) -> Option<SignalLook> {
    if workloads.iter().any(|one| one.search == SignalSearch::Open) {
        return None;
    }
    match cluster.prometheus() {
        Ok(prometheus) if workloads.iter().any(|one| one.search != SignalSearch::Nothing) => {
            in_time(Box::pin(prometheus.judge(workloads, times, now))).await
        }
        _ => Some(Health::TooLittleTraffic.into()),
    }
}

/// If the namespace is unreadable, the workloads' own pods decide alone.
async fn do_neighbours_crash(cluster: &Cluster, changed: &[WatchedWorkload], times: WatchTimes) -> bool {
    let listing = Listing::of(changed.first().and_then(|one| one.object.namespace.as_deref()));
    let is_live = |pod: &Pod| pod.is_live();
    let all = cluster.views_where(Pod::API_VERSION, Pod::KIND, listing, is_live).await;
    all.is_ok_and(|all| pods::do_neighbours_crash(&all.items, changed, times.began))
}

async fn in_time<T>(queries: impl Future<Output = Result<T, MetricError>>) -> Option<T> {
    match tokio::time::timeout(PATIENCE, queries).await {
        Ok(Ok(answer)) => return Some(answer),
        Ok(Err(error)) => tracing::warn!(%error, "cannot read the signals of a changed workload"),
        Err(_) => tracing::warn!("reading the signals of a changed workload took too long"),
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn good_health_needs_the_pods_and_the_signals() {
        let figures = SignalFigures { workload: None, figures: Vec::new() };
        let (good, worse) =
            (Health::NotWorse(figures.clone()), Health::Worse { found: figures.clone(), stays: None });
        for (pods, signals, expected) in [
            (PodHealth::Well, good.clone(), good.clone()),
            (PodHealth::Well, Health::Unreadable, Health::Unreadable),
            (PodHealth::Unseen, good, Health::PodsUnseen),
            (PodHealth::Unseen, Health::TooLittleTraffic, Health::PodsUnseen),
            (PodHealth::Unseen, worse.clone(), worse.clone()),
            (PodHealth::Failing(figures), Health::Unreadable, worse),
        ] {
            assert_eq!(health(pods, signals), expected);
        }
    }

    #[test]
    fn only_an_unknown_health_is_retried_and_only_for_ten_minutes() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let times = WatchTimes::new(at(3_000), at(3_000), USUAL.lasts);
        for (health, now, expected) in [
            (Health::Unreadable, 3_001, Some(3_090)),
            (Health::TooLittleTraffic, 3_180, None),
            (Health::Unreadable, 3_180, Some(3_195)),
            (Health::PodsUnseen, 3_770, Some(3_780)),
            (Health::Unreadable, 3_780, None),
        ] {
            assert_eq!(USUAL.next_look(&health, times, at(now)), expected.map(at), "{health:?} at {now}");
        }
    }
}
