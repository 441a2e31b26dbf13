//! Finds the workload and the node of a pod. It caches the pods of each namespace,
//! so that thousands of alerts about one namespace need only one request to the cluster.

use crate::healer::Healer;
use actions::owner::{self, PodPlacement};
use ledger::event::{Event, Workload};
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long to use a cached list of pods.
const FRESH: Duration = Duration::from_secs(15);
/// How long to use a cached list that does not contain the pod.
const FRESH_WITHOUT_POD: Duration = Duration::from_secs(1);
/// The timeout for listing pods. After a timeout, the event is grouped by its name and namespace.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Petrel stops listing a cluster's pods while this many of its namespaces have timed out within
/// [`FRESH`]. Each timeout delays the events of all clusters. A single namespace can be slow alone.
const MAX_TIMEOUTS: usize = 3;
/// The characters that Kubernetes uses for the random parts of names.
const RANDOM_LETTERS: &str = "bcdfghjklmnpqrstvwxz2456789";

type PodPlacements = Arc<BTreeMap<String, PodPlacement>>;

#[derive(Clone)]
struct PodList {
    read_at: Instant,
    /// Empty if the call has failed.
    pods: PodPlacements,
    has_timed_out: bool,
}

/// Finds the owners of pods. Clones share the cache.
#[derive(Clone, Default)]
pub struct Owners {
    /// Lists by cluster and namespace.
    cache: Arc<Mutex<HashMap<(String, String), PodList>>>,
}

impl Owners {
    /// Adds the workload and the node of the event's pod, if they can be found.
    pub async fn add_workload(&self, healer: &Healer, mut event: Event) -> Event {
        let subject = &event.subject;
        let (Some(cluster), Some(namespace), Some(pod)) =
            (&subject.cluster, &subject.namespace, subject.pod.clone())
        else {
            return event;
        };
        if subject.workload.is_some() && subject.node.is_some() {
            return event;
        }
        let Some(pods) = self.pods(healer, cluster, namespace, &pod).await else { return event };
        let workload = match pods.get(&pod) {
            Some(home) => {
                event.subject.node = event.subject.node.or_else(|| home.node.clone());
                home.workload.as_ref()
            }
            // Alerts often arrive after their pod was deleted, so find the workload by the pod's
            // name.
            None => {
                pods.values().filter_map(|other| other.workload.as_ref()).find(|one| names_pod(one, &pod))
            }
        };
        if let (None, Some((kind, name))) = (&event.subject.workload, workload) {
            event.subject = event.subject.owned_by(Workload { kind: kind.clone(), name: name.clone() });
        }
        event
    }

    async fn pods(
        &self,
        healer: &Healer,
        cluster: &str,
        namespace: &str,
        pod: &str,
    ) -> Option<PodPlacements> {
        let key = (cluster.to_string(), namespace.to_string());
        {
            let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            cache.retain(|_, list| list.read_at.elapsed() < FRESH);
            let timeouts = cache.iter().filter(|((name, _), list)| name == cluster && list.has_timed_out);
            let is_slow = timeouts.count() >= MAX_TIMEOUTS;
            let is_usable = |list: &&PodList| {
                list.has_timed_out
                    || list.pods.contains_key(pod)
                    || list.read_at.elapsed() < FRESH_WITHOUT_POD
            };
            let cached = cache.get(&key);
            if is_slow || cached.as_ref().is_some_and(is_usable) {
                return cached.map(|list| list.pods.clone());
            }
        }
        let cluster = healer.clusters.get(cluster).ok()?;
        let listed = tokio::time::timeout(TIMEOUT, owner::pod_placements(&cluster, namespace)).await;
        let has_timed_out = listed.is_err();
        // Cache failures too, so that the next events do not wait for the same cluster.
        let pods = match listed {
            Ok(Ok(pods)) => Arc::new(pods),
            Ok(Err(error)) => {
                tracing::warn!(%error, cluster = cluster.name(), namespace, "cannot find the workloads of pods with alerts");
                Arc::default()
            }
            Err(_) => {
                let cluster = cluster.name();
                tracing::warn!(cluster, namespace, "listing pods timed out; alerts are grouped by name");
                Arc::default()
            }
        };
        let list = PodList { read_at: Instant::now(), pods: pods.clone(), has_timed_out };
        self.cache.lock().unwrap_or_else(PoisonError::into_inner).insert(key, list);
        Some(pods)
    }
}

/// Whether `pod` has the form of the names that this workload's controller gives its pods.
fn names_pod((kind, name): &(String, String), pod: &str) -> bool {
    let Some(suffix) = pod.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix('-')) else {
        return false;
    };
    let is_random = |part: &str, lengths: RangeInclusive<usize>| {
        lengths.contains(&part.len()) && part.chars().all(|letter| RANDOM_LETTERS.contains(letter))
    };
    match (kind.as_str(), suffix.split_once('-')) {
        ("Deployment", Some((hash, own))) => is_random(hash, 6..=10) && is_random(own, 5..=5),
        ("DaemonSet", None) => is_random(suffix, 5..=5),
        ("StatefulSet", None) => suffix.parse::<u32>().is_ok(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_pod_is_recognised_by_its_name() {
        for (kind, pod, expected) in [
            ("Deployment", "cart-7d9f8b6c5d-x2k4p", true),
            ("Deployment", "cart-worker-7d9f8b6c5d-x2k4p", false),
            ("Deployment", "cart-backup-x2k4p", false),
            ("DaemonSet", "cart-x2k4p", true),
            ("DaemonSet", "cart-debug", false),
            ("StatefulSet", "cart-12", true),
            ("StatefulSet", "cartography-1", false),
        ] {
            assert_eq!(names_pod(&(kind.into(), "cart".into()), pod), expected, "{kind} {pod}");
        }
    }
}
