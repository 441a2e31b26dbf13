//! Simplified versions of the real Kubernetes controllers. Each change of an object wakes only the
//! controllers that depend on it.

pub(crate) mod budget;
pub(crate) mod cronjob;
pub(crate) mod daemonset;
pub(crate) mod deployment;
pub(crate) mod endpoints;
pub(crate) mod event;
pub(crate) mod garbage;
pub(crate) mod hpa;
pub(crate) mod job;
pub(crate) mod kubelet;
pub(crate) mod pod;
pub(crate) mod replicaset;
pub(crate) mod revision;
pub(crate) mod rollout;
pub(crate) mod scheduler;
pub(crate) mod statefulset;
pub(crate) mod system;
pub(crate) mod volume;
pub(crate) mod work;

pub(crate) use work::Work;

use crate::access::service_account;
use crate::admit::webhooks;
use crate::cluster::{Cluster, State};
use crate::failure::Failure;
use crate::object::{self, text};
use crate::operators;
use crate::persist;
use crate::pods::exec::Programs;
use crate::resource::Resource;
use crate::store::{Change, Key, Place, Store};
use jiff::Timestamp;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// A task of a controller, usually an object to reconcile.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Task {
    Deployment(Place),
    ReplicaSet(Place),
    StatefulSet(Place),
    DaemonSet(Place),
    Job(Place),
    CronJob(Place),
    Autoscaler(Place),
    Budget(Place),
    Schedule(Place),
    Kubelet(Place),
    Claim(Place),
    Volume(String),
    Endpoints(Place),
    Token(Place),
    Namespace(String),
    Node(String),
    Definition(String),
    /// Handles the dependents of a deleted owner with this uid.
    Dependents(String),
    /// Checks an object that is being deleted and waits for its dependents.
    Finalize(Key),
    /// Reconciles an object that a simulated operator manages.
    Operator(Key),
    /// Deletes expired events.
    Sweep,
}

impl Task {
    /// Returns the task that reconciles a workload.
    pub fn of(workload: &Value) -> Option<Task> {
        Task::by(text(workload, &["kind"]), object::namespace(workload), object::name(workload))
    }

    fn by(kind: &str, namespace: &str, name: &str) -> Option<Task> {
        let place = (namespace.to_owned(), name.to_owned());
        Some(match kind {
            "Deployment" => Task::Deployment(place),
            "ReplicaSet" => Task::ReplicaSet(place),
            "StatefulSet" => Task::StatefulSet(place),
            "DaemonSet" => Task::DaemonSet(place),
            "Job" => Task::Job(place),
            "CronJob" => Task::CronJob(place),
            _ => return None,
        })
    }
}

/// Everything that a controller can read and change.
pub(crate) struct Control<'a> {
    pub store: &'a mut Store,
    pub work: &'a mut Work,
    pub now: Timestamp,
    pub speed: Duration,
    pub programs: &'a Programs,
}

impl Control<'_> {
    /// Returns the built-in kind with this table, such as `deployments.apps`.
    pub fn resource(&self, id: &str) -> Arc<Resource> {
        self.store.registry.of_id(id).expect("controllers only name built-in kinds")
    }
    pub fn get(&self, id: &str, place: &Place) -> Option<Arc<Value>> {
        self.store.get(id, &place.0, &place.1)
    }
    /// Simulates the webhook calls for a write. Does not wait for timeouts, because that would
    /// block all other controllers.
    pub fn admit(
        &mut self,
        resource: &Resource,
        namespace: &str,
        operation: &'static str,
    ) -> Result<(), Failure> {
        let hooks = webhooks::asked(self.store, resource, namespace, "", operation);
        hooks.iter().try_for_each(|hook| hook.unanswered(self.store, operation))
    }
}

/// Number of tasks that the controllers perform before they release the lock.
const AT_ONCE: usize = 16;

/// Runs the controllers until the cluster stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    {
        let mut state = cluster.lock();
        state.work.push(Task::Sweep);
    }
    loop {
        let next = {
            let mut state = cluster.lock();
            (0..AT_ONCE)
                .all(|_| step(&mut state, &cluster))
                .then(|| cluster.clock.instant())
                .or_else(|| state.store.unseen.is_empty().then(|| state.work.next_timer()).flatten())
        };
        let now = cluster.clock.instant();
        if next.is_some_and(|next| next <= now) {
            tokio::task::yield_now().await;
            continue;
        }
        cluster.rest.send_modify(|times| *times += 1);
        let timer = async {
            match next {
                Some(at) => cluster.clock.reach(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = cluster.wake.notified() => {}
            _ = timer => {}
            _ = cluster.stop.cancelled() => return,
        }
    }
}

/// Performs the next task. Returns false if there is none.
pub(crate) fn step(state: &mut State, cluster: &Cluster) -> bool {
    for change in std::mem::take(&mut state.store.unseen) {
        route(&state.store, &mut state.work, &change);
    }
    let Some(task) = state.work.next(cluster.clock.instant()) else { return false };
    let mut control = Control {
        store: &mut state.store,
        work: &mut state.work,
        now: cluster.now(),
        speed: cluster.speed,
        programs: &cluster.programs,
    };
    let control = &mut control;
    match &task {
        Task::Deployment(place) => deployment::sync(control, place),
        Task::ReplicaSet(place) => replicaset::sync(control, place),
        Task::StatefulSet(place) => statefulset::sync(control, place),
        Task::DaemonSet(place) => daemonset::sync(control, place),
        Task::Job(place) => job::sync(control, place),
        Task::CronJob(place) => cronjob::sync(control, place),
        Task::Autoscaler(place) => hpa::sync(control, place),
        Task::Budget(place) => budget::sync(control, place),
        Task::Schedule(place) => scheduler::sync(control, place),
        Task::Kubelet(place) => kubelet::sync(control, place),
        Task::Claim(place) => volume::claim(control, place),
        Task::Volume(name) => volume::volume(control, name),
        Task::Endpoints(place) => endpoints::sync(control, place),
        Task::Token(place) => service_account::fill(control, place),
        Task::Namespace(name) => system::namespace(control, name),
        Task::Node(name) => system::node(control, name),
        Task::Definition(name) => system::definition(control, name),
        Task::Dependents(uid) => garbage::dependents(control, uid),
        Task::Finalize(key) => garbage::finalize(control, key),
        Task::Operator(key) => operators::sync(control, key),
        Task::Sweep => {
            event::sweep(control);
            persist::fold_if_long(control.store);
            control.work.after(Duration::from_secs(60), Task::Sweep, false);
        }
    }
    true
}

/// Queues tasks for the controllers that must react to a change.
fn route(store: &Store, work: &mut Work, change: &Change) {
    let place = || (change.key.namespace.clone(), change.key.name.clone());
    let shown = &change.shown;
    match &*change.key.table {
        "pods" => route_pod(store, work, change),
        "deployments.apps" => {
            work.notice(Task::Deployment(place()));
            route_replicas(store, work, change);
        }
        "replicasets.apps" => {
            work.notice(Task::ReplicaSet(place()));
            route_replicas(store, work, change);
        }
        "statefulsets.apps" => {
            work.notice(Task::StatefulSet(place()));
            route_replicas(store, work, change);
        }
        "daemonsets.apps" => work.notice(Task::DaemonSet(place())),
        "jobs.batch" => work.notice(Task::Job(place())),
        "cronjobs.batch" => work.notice(Task::CronJob(place())),
        "horizontalpodautoscalers.autoscaling" => work.push(Task::Autoscaler(place())),
        "poddisruptionbudgets.policy" => work.push(Task::Budget(place())),
        volume::CLAIMS | volume::VOLUMES => volume::route(store, work, change),
        "secrets" => work.push(Task::Token(place())),
        "services" => work.notice(Task::Endpoints(place())),
        "namespaces" => work.push(Task::Namespace(change.key.name.clone())),
        "nodes" => route_node(store, work, change),
        "customresourcedefinitions.apiextensions.k8s.io" => {
            work.push(Task::Definition(change.key.name.clone()))
        }
        _ => {}
    }
    if let Some(owner) = object::controller(shown)
        && let Some(task) = Task::by(text(owner, &["kind"]), &change.key.namespace, text(owner, &["name"]))
    {
        work.notice(task);
    }
    operators::route(store, work, change);
    garbage::route(store, work, change);
}

fn route_pod(store: &Store, work: &mut Work, change: &Change) {
    let place = (change.key.namespace.clone(), change.key.name.clone());
    work.count_pod(change);
    if let Some(pod) = &change.new
        && object::text(pod, &["spec", "nodeName"]).is_empty()
        && !object::is_deleting(pod)
    {
        work.push(Task::Schedule(place.clone()));
    }
    if change.new.is_none() {
        work.retry_waiting_pods();
        // A Deployment with the strategy `Recreate` waits until all its old pods are gone.
        let set = object::controller(&change.shown).and_then(|owner| {
            store.get("replicasets.apps", &change.key.namespace, object::text(owner, &["name"]))
        });
        if let Some(owner) = set.as_deref().and_then(object::controller) {
            work.notice(Task::Deployment((
                change.key.namespace.clone(),
                object::text(owner, &["name"]).to_owned(),
            )));
        }
    }
    work.push(Task::Kubelet(place));
    for service in endpoints::services(store, &change.key.namespace, object::labels(&change.shown)) {
        work.notice(Task::Endpoints(service));
    }
    for budget in store.list("poddisruptionbudgets.policy", &change.key.namespace) {
        if crate::api::selector::Labels::of(&budget["spec"]["selector"])
            .is_some_and(|selector| selector.matches(object::labels(&change.shown)))
        {
            work.push(Task::Budget((change.key.namespace.clone(), object::name(budget).to_owned())));
        }
    }
}

/// Queues tasks for disruption budgets, because they depend on the desired number of pods.
fn route_replicas(store: &Store, work: &mut Work, change: &Change) {
    let wanted =
        |object: &Option<Arc<Value>>| object.as_ref().map(|object| object["spec"]["replicas"].clone());
    if wanted(&change.old) != wanted(&change.new) {
        for budget in store.list("poddisruptionbudgets.policy", &change.key.namespace) {
            work.push(Task::Budget((change.key.namespace.clone(), object::name(budget).to_owned())));
        }
    }
}

fn route_node(store: &Store, work: &mut Work, change: &Change) {
    work.push(Task::Node(change.key.name.clone()));
    work.retry_waiting_pods();
    let is_silent = |node: &Option<Arc<Value>>| node.as_deref().is_some_and(system::is_silent);
    if is_silent(&change.old) != is_silent(&change.new) {
        let pods = store.list("pods", "").filter(|pod| text(pod, &["spec", "nodeName"]) == change.key.name);
        pods.for_each(|pod| {
            work.push(Task::Kubelet((object::namespace(pod).to_owned(), object::name(pod).to_owned())))
        });
    }
    for set in store.list("daemonsets.apps", "") {
        work.notice(Task::DaemonSet((object::namespace(set).to_owned(), object::name(set).to_owned())));
    }
}
