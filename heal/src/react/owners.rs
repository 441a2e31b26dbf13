//! Completes the subject of an event: finds the workload behind a pod, an autoscaler, a disruption
//! budget or a Service, and the node behind an address. It caches the lists of each namespace, so
//! that thousands of alerts about one namespace need only one request to the cluster.

use crate::healer::Healer;
use crate::intake::scraped::{INSTANCE, host};
use cluster::links;
use cluster::links::{AUTOSCALER, BUDGET, LinkList, NODE, POD, SERVICE};
use model::Kind;
use model::event::{Event, NamedObject, Subject, Workload};
use patrol::agent::workload_of;
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long to use a cached list.
const FRESH: Duration = Duration::from_secs(15);
/// How long to use a cached list that does not contain the object.
const FRESH_WITHOUT_OBJECT: Duration = Duration::from_secs(1);
/// The timeout for a list. After a timeout, the incident is about the object that the labels name.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Petrel stops listing a cluster's objects while this many of its lists have timed out within
/// [`FRESH`]. Each timeout delays the events of all clusters. A single namespace can be slow alone.
const MAX_TIMEOUTS: usize = 3;
/// The characters that Kubernetes uses for the random parts of names.
const RANDOM_LETTERS: &str = "bcdfghjklmnpqrstvwxz2456789";

#[derive(Clone, PartialEq, Eq, Hash)]
struct ListKey {
    cluster: String,
    namespace: Option<String>,
    kind: &'static str,
}

#[derive(Clone)]
struct CachedList {
    read_at: Instant,
    /// Empty if the call has failed.
    objects: Arc<LinkList>,
    has_timed_out: bool,
}

/// Finds the owners of objects. Clones share the cache.
#[derive(Clone, Default)]
pub struct Owners {
    cache: Arc<Mutex<HashMap<ListKey, CachedList>>>,
}

impl Owners {
    /// Adds what the cluster knows about the subject of an event.
    pub async fn complete(&self, healer: &Healer, mut event: Event) -> Event {
        let subject = &mut event.subject;
        let is_about = |kind: &str| subject.object.as_ref().is_some_and(|object| object.kind == kind);
        // A volume claim has its own incident, also if the alert names a pod that mounts it.
        if subject.object.is_none() || is_about(POD) || is_about(SERVICE) {
            self.place_pod(healer, subject).await;
        }
        if let Some(NamedObject { kind, name }) = subject.object.clone() {
            match [AUTOSCALER, BUDGET, SERVICE].into_iter().find(|known| *known == kind) {
                Some(kind) => self.find_workload(healer, subject, kind, &name).await,
                None if kind == INSTANCE => self.find_node(healer, subject, host(&name)).await,
                None => {}
            }
        }
        if let (None, None, Some(pod)) = (&subject.workload, &subject.object, &subject.pod) {
            subject.object = Some(NamedObject::new(POD, similar_pods(pod)));
        }
        event
    }

    /// Adds the workload and the node of the subject's pod.
    async fn place_pod(&self, healer: &Healer, subject: &mut Subject) {
        let (Some(_), Some(pod)) = (&subject.namespace, subject.pod.clone()) else { return };
        if subject.workload.is_some() && subject.node.is_some() {
            return;
        }
        let pods = self.list(healer, subject, POD, Some(&pod)).await;
        let workload = match pods.get(&pod) {
            Some(found) => {
                subject.node = subject.node.take().or_else(|| found.node.clone());
                found.workload.as_ref()
            }
            // Alerts often arrive after their pod was deleted, so find the workload by the pod's
            // name.
            None => pods.workloads().find(|one| names_pod(one, &pod)),
        };
        if subject.workload.is_none() {
            adopt(subject, workload);
        }
        if let Some(run) = run_of(&pod).filter(|_| subject.workload.is_none() && pods.get(&pod).is_none()) {
            *subject = std::mem::take(subject).owned_by(run);
        }
    }

    /// Replaces the subject's object by its workload, if it has exactly one.
    async fn find_workload(&self, healer: &Healer, subject: &mut Subject, kind: &'static str, name: &str) {
        let objects = self.list(healer, subject, kind, Some(name)).await;
        let found = objects.get(name);
        // A query such as `sum by (service)` drops the namespace.
        subject.namespace = subject.namespace.take().or_else(|| found?.namespace.clone());
        if kind == AUTOSCALER || subject.namespace.is_none() {
            return adopt(subject, found.and_then(|found| found.workload.as_ref()));
        }
        let pods = self.list(healer, subject, POD, None).await;
        let workload = match found {
            Some(found) => pods.selected_by(found),
            // Teams also use the label `service` for the name of their workload.
            None => pods.workloads().find(|(_, workload)| kind == SERVICE && workload == name),
        };
        // If the pod were one of this workload, `place_pod` would have found it.
        if workload.is_some() {
            subject.pod = None;
        }
        adopt(subject, workload);
    }

    /// Replaces the subject's instance by the node with this name or address.
    async fn find_node(&self, healer: &Healer, subject: &mut Subject, host: &str) {
        if subject.namespace.is_none() && !host.contains('/') {
            let nodes = self.list(healer, subject, NODE, Some(host)).await;
            if let Some(node) = nodes.get(host) {
                (subject.node, subject.object) = (node.node.clone(), None);
            }
        }
    }

    /// Returns the objects of a kind in the subject's namespace, or none if the cluster does not
    /// answer. Reads the list again soon if it lacks the object `wanted`.
    async fn list(
        &self,
        healer: &Healer,
        subject: &Subject,
        kind: &'static str,
        wanted: Option<&str>,
    ) -> Arc<LinkList> {
        let Some(cluster) = subject.cluster.as_deref().and_then(|name| healer.clusters.get(name).ok()) else {
            return Arc::default();
        };
        let (name, namespace) = (cluster.name(), subject.namespace.as_deref());
        let key = ListKey { cluster: name.into(), namespace: subject.namespace.clone(), kind };
        {
            let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            drop_old_lists(&mut cache);
            let timeouts = cache.iter().filter(|(other, list)| other.cluster == name && list.has_timed_out);
            let is_slow = timeouts.count() >= MAX_TIMEOUTS;
            let is_usable = |list: &&CachedList| {
                list.has_timed_out
                    || wanted.is_some_and(|wanted| list.objects.get(wanted).is_some())
                    || list.read_at.elapsed() < FRESH_WITHOUT_OBJECT
            };
            let cached = cache.get(&key);
            if is_slow || cached.as_ref().is_some_and(is_usable) {
                return cached.map(|list| list.objects.clone()).unwrap_or_default();
            }
        }
        let listed = tokio::time::timeout(TIMEOUT, links::list(&cluster, kind, namespace)).await;
        let has_timed_out = listed.is_err();
        // Cache failures too, so that the next events do not wait for the same cluster.
        let objects = match listed {
            Ok(Ok(objects)) => Arc::new(objects),
            Ok(Err(error)) => {
                tracing::warn!(%error, cluster = name, namespace, kind, "cannot find the workloads of alerts");
                Arc::default()
            }
            Err(_) => {
                tracing::warn!(cluster = name, namespace, kind, "finding the workloads of alerts timed out");
                Arc::default()
            }
        };
        let list = CachedList { read_at: Instant::now(), objects: objects.clone(), has_timed_out };
        self.cache.lock().unwrap_or_else(PoisonError::into_inner).insert(key, list);
        // After a storm, no further event may come and drop its lists.
        let cache = self.cache.clone();
        tokio::spawn(async move {
            tokio::time::sleep(FRESH).await;
            drop_old_lists(&mut cache.lock().unwrap_or_else(PoisonError::into_inner));
        });
        objects
    }
}

fn drop_old_lists(cache: &mut HashMap<ListKey, CachedList>) {
    cache.retain(|_, list| list.read_at.elapsed() < FRESH);
}

fn adopt(subject: &mut Subject, workload: Option<&(String, String)>) {
    if let Some((kind, name)) = workload.cloned() {
        *subject = std::mem::take(subject).owned_by(Workload { kind, name });
    }
}

/// Returns the Job of a pod whose name shows that a CronJob has started it. Such pods soon disappear.
fn run_of(pod: &str) -> Option<Workload> {
    let (job, own) = pod.rsplit_once('-')?;
    let run = Workload { kind: Kind::Job.name().into(), name: job.into() };
    (own.len() == 5 && run.cron_job().is_some()).then_some(run)
}

/// Returns a name for a pod and its siblings, such as `cart-*`, so that the pods of an unknown
/// controller share an incident.
fn similar_pods(pod: &str) -> String {
    let guess = workload_of(pod).remove("workload").filter(|stem| stem != pod);
    guess.map_or_else(|| pod.into(), |stem| format!("{stem}-*"))
}

/// Whether `pod` has the form of the names that this workload's controller gives its pods.
fn names_pod((kind, name): &(String, String), pod: &str) -> bool {
    let Some(suffix) = pod.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix('-')) else {
        return false;
    };
    let is_random = |part: &str, lengths: RangeInclusive<usize>| {
        lengths.contains(&part.len()) && part.chars().all(|letter| RANDOM_LETTERS.contains(letter))
    };
    match (Kind::named(kind), suffix.split_once('-')) {
        (Some(Kind::Deployment | Kind::Rollout), Some((hash, own))) => {
            is_random(hash, 6..=10) && is_random(own, 5..=5)
        }
        (Some(Kind::DaemonSet), None) => is_random(suffix, 5..=5),
        (Some(Kind::StatefulSet), None) => suffix.parse::<u32>().is_ok(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deleted_pod_of_a_cron_job_belongs_to_its_run() {
        assert_eq!(run_of("backup-29984720-x2k4p").unwrap().name, "backup-29984720");
        assert_eq!(run_of("cart-7d9f8b6c5d-x2k4p"), None);
    }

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
