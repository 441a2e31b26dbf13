//! Watches one cluster.
//! Collects its objects for the inventory, its events for the history, and its problems.
//! Problems come from the status of pods and nodes, and from warnings (`Event` objects).
//! A watcher keeps only problems and digests in memory, not objects.
//!
//! Two watchers of a cluster would report each problem twice, so callers must start only one.

mod add_on;
mod backoff;
mod detect;
pub(crate) mod facts;
mod feed;
mod health;
mod idle;
mod inventory;
mod list_turn;
mod object;
mod problem;
mod pruned;
mod releases;
mod scale_up;
mod template;
mod tracker;

pub use cluster::objects::configuration::{TOO_LARGE_FIELD, comparable_configuration};
pub use detect::CONTROLLERS;
pub use facts::CONTACTS;
pub use facts::inventory_entry;
pub use feed::Feed;
pub use problem::{ObjectProblem, ProblemKey, ProblemKind};
pub use tracker::ProblemChange;

use backoff::with_backoff;
use cluster::objects::configuration;
use cluster::views::{Pod, View, Workload};
use cluster::{owner, *};
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use health::WatchHealth;
use idle::restart_if_idle;
use inventory::Inventory;
use jiff::Timestamp;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::watcher;
use ledger::KnownDigest;
use list_turn::{LONGEST_TURN, ListQueue, list_in_turns};
use model::{ClusterEvent, Keys, Kind, Kinds, SeenObject, SeenObjects, Target, WORKLOADS, kinds};
use problem::{ObjectKey, ObjectKind};
use releases::Releases;
pub use releases::release_digest;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};
use tracker::Tracker;

/// The kinds of objects in the inventory.
/// The inventory has no Secrets, because the permission to watch them includes their content.
const KINDS: Kinds = kinds![
    Pod,
    Node,
    Namespace,
    Deployment,
    StatefulSet,
    DaemonSet,
    Rollout,
    CronJob,
    Job,
    Service,
    Ingress,
    NetworkPolicy,
    PersistentVolumeClaim,
    PersistentVolume,
    ConfigMap,
    HorizontalPodAutoscaler,
    PodDisruptionBudget,
    ResourceQuota,
    LimitRange
];
/// How often the watcher checks for problems to report, and for expired ones.
const TICK: Duration = Duration::from_secs(1);
/// Delay before [`find_workload`] reads a controller again.
const RETRY: Duration = Duration::from_millis(500);
/// Number of objects in one page of a list.
/// Pages of ConfigMaps are smaller, because each ConfigMap can have a megabyte.
const PAGE: u32 = 250;
const PAGE_OF_CONFIG_MAPS: u32 = 50;
/// A watch lists its objects again after this long without a change. The short time applies to the
/// kinds that show problems. Other kinds change rarely, and their lists can be large.
const SHORT_IDLE_TIMEOUT: Duration = Duration::from_mins(10);
const LONG_IDLE_TIMEOUT: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatchedKind {
    Objects(Kind),
    Events,
}

type WatchMessage = (WatchedKind, watcher::Result<watcher::Event<DynamicObject>>);

/// Returns the Kubernetes permissions that watching needs.
pub fn rights() -> Vec<Right> {
    let owners = [REPLICA_SETS, STATEFUL_SETS, DAEMON_SETS, JOBS];
    let objects = KINDS.iter().map(|kind| RbacResource(kind.group(), kind.plural())).chain([EVENTS]);
    let watch = objects.flat_map(|resource| may([Verb::List, Verb::Watch], [resource]));
    let releases =
        may([Verb::Get], [DEPLOYMENTS, ARGO_ROLLOUTS]).into_iter().chain(may([Verb::List], [REPLICA_SETS]));
    watch.chain(may([Verb::Get], owners)).chain(releases).collect()
}

pub fn is_watched(kind: &str) -> bool {
    KINDS.contains(kind)
}

/// Describes an object that Petrel does not watch, for [`ledger::Inventory::store_unwatched`].
pub fn unwatched(cluster: &Cluster, object: &Value, keys: &Keys) -> Option<SeenObject> {
    let (kind, now, cluster) = (object["kind"].as_str()?, cluster.now(), cluster.name());
    let configurations = vec![configuration::seen(cluster, object, keys, now, true)];
    Some(SeenObject { object: facts::inventory_entry(cluster, kind, object)?, digest: 0, configurations })
}

/// Changes that a watcher has seen.
#[derive(Debug, Default)]
pub struct WatchUpdate {
    /// Problems that began or ended.
    pub problems: Vec<ProblemChange>,
    /// Changed objects, for [`ledger::Inventory::store_inventory`].
    pub inventory: SeenObjects,
    /// For [`ledger::Inventory::store_releases`], after the objects.
    pub releases: Vec<model::SeenRelease>,
    /// The workloads whose containers have crashed again.
    pub crashing: Vec<Target>,
    /// For [`ledger::Inventory::watch_readers`].
    pub changed_maps: Vec<(String, String)>,
    /// The namespaces in which workloads or Services were deleted.
    pub vacated: BTreeSet<String>,
    /// New events, for [`ledger::Inventory::store_cluster_events`].
    pub events: Vec<ClusterEvent>,
}

/// Watches a cluster. Drop the watcher to stop it.
pub struct Watcher {
    cluster: String,
    /// Changes of all objects except pods.
    messages: BoxStream<'static, WatchMessage>,
    pods: BoxStream<'static, WatchMessage>,
    /// True if the existing events have been read, or cannot be read.
    /// The watcher reads pods only after that, because pods show which warnings are outdated.
    has_events: bool,
    tick: tokio::time::Interval,
    clock: ledger::Clock,
    tracker: Tracker,
    inventory: Inventory,
    releases: Releases,
    /// By [`Target::key`].
    crashing: HashMap<String, Target>,
    vacated: BTreeSet<String>,
    feed: Feed,
    health: WatchHealth,
}

impl Watcher {
    /// Starts a watcher. `reported` contains the open problems of an earlier watcher, so that the
    /// new watcher can report their end. `digests` comes from [`ledger::Inventory::known_digests`].
    pub async fn start(
        cluster: &Cluster,
        reported: Vec<ObjectProblem>,
        digests: Vec<KnownDigest>,
        keys: Keys,
    ) -> Result<Watcher, ClusterError> {
        let client = cluster.watcher().await?;
        // A cluster reads two lists at a time: one of pods, nodes or events, and one other.
        let [problem_queue, other_queue] =
            [1, 1].map(|at_once| ListQueue::new(at_once, &cluster.shared_limit()));
        let watch = |kind: Kind, watched: WatchedKind| {
            let version = kind.api_version().rsplit('/').next().unwrap_or_default();
            let name = GroupVersionKind::gvk(kind.group(), version, kind.name());
            let resource = ApiResource::from_gvk_with_plural(&name, kind.plural());
            let watch = if kind == Kind::Pod { object::watch::<true> } else { object::watch::<false> };
            let own = client.clone();
            let page = if kind == Kind::ConfigMap { PAGE_OF_CONFIG_MAPS } else { PAGE };
            let config = watcher::Config::default().page_size(page).timeout(WATCH_S);
            let shows_problems = matches!(kind, Kind::Pod | Kind::Node | Kind::Event);
            let idle_timeout = if shows_problems { SHORT_IDLE_TIMEOUT } else { LONG_IDLE_TIMEOUT };
            let queue = if shows_problems { &problem_queue } else { &other_queue }.clone();
            let start = move || {
                list_in_turns(watch(&own, &resource, &config), queue.clone(), page, LONGEST_TURN).boxed()
            };
            let mut events = with_backoff(restart_if_idle(start, idle_timeout));
            if kind.is_add_on() {
                events = add_on::once_served(client.clone(), kind, events);
            }
            events.map(move |message| (watched, message)).boxed()
        };
        let (pods, others): (Vec<_>, Vec<_>) = KINDS.iter().partition(|kind| *kind == Kind::Pod);
        let pods =
            stream::select_all(pods.into_iter().map(|kind| watch(kind, WatchedKind::Objects(kind)))).boxed();
        let events = [watch(Kind::Event, WatchedKind::Events)];
        let others = others.into_iter().map(|kind| watch(kind, WatchedKind::Objects(kind)));
        let messages = stream::select_all(others.chain(events)).boxed();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut tracker = Tracker::resume(reported, cluster.now());
        tracker.awaits_pods = true;
        Ok(Watcher {
            cluster: cluster.name().to_string(),
            messages,
            pods,
            has_events: false,
            tick,
            clock: cluster.clock().clone(),
            tracker,
            crashing: HashMap::new(),
            releases: Releases::new(keys.clone()),
            inventory: Inventory::resume(cluster.name(), keys, digests),
            vacated: BTreeSet::new(),
            feed: Feed::default(),
            health: WatchHealth::default(),
        })
    }

    /// Waits for changes, at most a second. Cancel safe: dropping the future loses no changes.
    pub async fn next(&mut self) -> WatchUpdate {
        loop {
            let mut is_due = false;
            let problems = tokio::select! {
                // The patterns `Some(..)` always match, because the watch streams never end.
                Some(message) = self.messages.next() => self.handle(message, self.clock.now()),
                Some(message) = self.pods.next(), if self.has_events => self.handle(message, self.clock.now()),
                _ = self.tick.tick() => {
                    is_due = true;
                    self.tracker.tick(self.clock.now())
                }
            };
            if std::mem::take(&mut self.tracker.full) {
                tracing::warn!(
                    cluster = self.cluster,
                    "the cluster has too many problems to track; Petrel ignores some of them for now"
                );
            }
            is_due |= self.feed.is_full();
            // A pipeline can ask for the verdict right after it has changed a ConfigMap.
            if is_due || !problems.is_empty() || self.inventory.is_full() || self.releases.has_maps() {
                let events = if is_due { self.feed.take(self.clock.now()) } else { Vec::new() };
                return WatchUpdate {
                    problems,
                    inventory: self.inventory.take(),
                    releases: self.releases.take(),
                    crashing: if is_due {
                        self.crashing.drain().map(|(_, one)| one).collect()
                    } else {
                        Vec::new()
                    },
                    changed_maps: self.releases.take_maps(),
                    vacated: std::mem::take(&mut self.vacated),
                    events,
                };
            }
        }
    }

    /// Returns the resources that the inventory lacks, such as `pods`, because the cluster does not
    /// serve them or Petrel may not watch them. Returns `None` while any other kind is still
    /// loading or its watch fails.
    pub fn missing(&self) -> Option<Vec<String>> {
        let now = Instant::now();
        let refused = self.health.refused(now);
        let is_known = |kind: Kind| {
            (self.inventory.complete.contains(kind.name()) && self.health.is_current(kind.plural(), now))
                || refused.iter().any(|resource| resource == kind.plural())
        };
        KINDS.iter().all(is_known).then_some(refused)
    }

    fn handle(&mut self, (watched, message): WatchMessage, now: Timestamp) -> Vec<ProblemChange> {
        let what = match watched {
            WatchedKind::Objects(kind) => kind.plural(),
            WatchedKind::Events => "events",
        };
        let is_listed = matches!(message, Ok(watcher::Event::InitDone) | Err(_));
        self.has_events |= is_listed && watched == WatchedKind::Events;
        match &message {
            Ok(event) => {
                if self.health.see_event(what, event, Instant::now()) {
                    tracing::info!(cluster = self.cluster, what, "a watch that had failed works again");
                }
            }
            Err(watcher::Error::WatchError(status)) if status.code == 410 => {
                tracing::debug!(cluster = self.cluster, what, "a watch has expired; listing again");
                self.health.see_expiry(what);
            }
            Err(error) => {
                if watched == WatchedKind::Events {
                    self.tracker.extend_warnings(now);
                }
                // The stream retries automatically, with backoff. Log only the first failure.
                if self.health.see_error(what, error, Instant::now()) {
                    let error = text::error::error_chain(error);
                    tracing::warn!(
                        cluster = self.cluster,
                        what,
                        error,
                        "cannot watch a kind of object in the cluster; retrying"
                    );
                }
            }
        }
        if what == "pods" {
            self.tracker.awaits_pods = self.health.is_listing(what);
        }
        let Ok(event) = message else { return Vec::new() };
        match watched {
            WatchedKind::Objects(kind) => self.handle_object(kind, event, now),
            WatchedKind::Events => self.handle_event(event, now),
        }
    }

    fn handle_object(
        &mut self,
        kind: Kind,
        event: watcher::Event<DynamicObject>,
        now: Timestamp,
    ) -> Vec<ProblemChange> {
        // Petrel looks for problems only in these kinds.
        let sick = match kind {
            Kind::Pod => Some(ObjectKind::Pod),
            Kind::Node => Some(ObjectKind::Node),
            _ => None,
        };
        match event {
            watcher::Event::Init => {
                self.inventory.begin_list(kind.name());
                sick.into_iter().for_each(|sick| self.tracker.begin_list(sick));
                Vec::new()
            }
            watcher::Event::InitDone => {
                self.inventory.end_list(kind.name());
                sick.map(|sick| self.tracker.end_list(sick)).unwrap_or_default()
            }
            watcher::Event::Delete(object) => {
                let can_be_called = WORKLOADS.contains(kind) || kind == Kind::Service;
                self.vacated.extend(object.metadata.namespace.clone().filter(|_| can_be_called));
                self.releases.delete(object.metadata.uid.as_deref());
                self.inventory.delete(kind.name(), object.metadata.uid.as_deref());
                sick.map(|sick| self.tracker.delete_object(&object_key(sick, &object))).unwrap_or_default()
            }
            watcher::Event::InitApply(object) | watcher::Event::Apply(object) => {
                let key = sick.map(|sick| object_key(sick, &object));
                let mut object = to_json(object);
                // Add version and kind, which the items of a list do not have.
                object["apiVersion"] = kind.api_version().into();
                object["kind"] = kind.name().into();
                self.releases.see(kind.name(), &object, now);
                self.inventory.see(kind.name(), &object, now);
                let Some(key) = key else { return Vec::new() };
                if key.kind == ObjectKind::Node {
                    return self.tracker.see_object(&key, detect::in_node(&(&object).into(), now), now);
                }
                let pod = Pod::from(&object);
                if pod.is_running()
                    && !pod.is_terminating()
                    && pod.containers().any(|one| one.is_in_crash_loop())
                    && let Some((kind, name)) = owner::placement(&pod).workload
                {
                    let workload = Target::new(&self.cluster, pod.namespace(), &kind, &name);
                    self.crashing.insert(workload.key(), workload);
                }
                let mut changes = self.tracker.see_object(&key, detect::in_pod(&pod, now), now);
                for (recovered, kinds, at) in detect::recoveries(&pod, now) {
                    changes.extend(self.tracker.recover(&recovered, kinds, at));
                }
                changes
            }
        }
    }

    /// Handles a Kubernetes event.
    /// Kubernetes deletes events after an hour, so a deletion does not end a problem.
    fn handle_event(&mut self, event: watcher::Event<DynamicObject>, now: Timestamp) -> Vec<ProblemChange> {
        let event = match event {
            watcher::Event::InitApply(event) | watcher::Event::Apply(event) => event,
            watcher::Event::Delete(event) => {
                self.feed.forget(&event);
                return Vec::new();
            }
            watcher::Event::Init | watcher::Event::InitDone => return Vec::new(),
        };
        if detect::is_from_elsewhere(&event) {
            return Vec::new();
        }
        self.feed.see(&self.cluster, &event, now);
        self.tracker.scale_ups.see(&event.data, now);
        if event.data["type"] != "Warning" {
            return Vec::new();
        }
        let sighting = detect::in_warning(&to_json(event), now);
        sighting.and_then(|sighting| self.tracker.see_problem(sighting, now)).into_iter().collect()
    }
}

/// Finds the Deployment of a ReplicaSet that cannot create pods, and adds it to the problem.
/// Retries until `give_up`, and throughout an outage of the cluster, because a problem is reported
/// only once.
pub async fn find_workload(cluster: &Cluster, problem: &mut ObjectProblem, give_up: Instant) {
    let key = &problem.key;
    if problem.home.workload.is_some() || !key.kind.is_of_controller() {
        return;
    }
    let Some(object) = owner::object(Some(&key.namespace), &key.part, &key.object) else { return };
    let mut is_last_try = false;
    let found = loop {
        let found = cluster.view::<Workload>(&object).await;
        if is_last_try || !found.as_ref().is_err_and(ClusterError::is_unavailable) {
            break found;
        }
        is_last_try = Instant::now() >= give_up && cluster.answers().await;
        tokio::time::sleep(RETRY).await;
    };
    match found {
        Ok(set) => {
            problem.home.workload = set.controller().map(|owner| (owner.kind.clone(), owner.name.clone()));
        }
        Err(error) => {
            tracing::info!(%error, cluster = cluster.name(), "cannot read a pod's controller to find its workload");
        }
    }
}

fn object_key(kind: ObjectKind, object: &DynamicObject) -> ObjectKey {
    ObjectKey {
        kind,
        namespace: object.metadata.namespace.clone().unwrap_or_default(),
        name: object.metadata.name.clone().unwrap_or_default(),
    }
}

fn to_json(object: DynamicObject) -> Value {
    let mut all = object.data;
    all["metadata"] = json!(object.metadata);
    all
}
