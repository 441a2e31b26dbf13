//! Decides what to read. Each round reads concurrently, and adds what the last one has made necessary.

use super::batch::Batch;
use super::examined::Examined;
use super::report::{Obstacle, Report, Unread};
use super::shared::Share;
use super::signals::Meter;
use super::source::{Found, Read, Source};
use super::stored::{ROUTING, Stored};
use super::{Question, ReadRight, scope_of_pod};
use cluster::views::Workload;
use cluster::{ClusterError, Missing, is_dns_label};
use connect::metric::Prometheus;
use diagnosis::{ChangeKind, Fault, Log, LogSource, ObjectRef, Scope, Snapshot};
use futures::future::join_all;
use jiff::Timestamp;
use model::{Kind, Kinds, WORKLOADS, kinds};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// Bounds the length of a chain of calls, together with the time.
const MAX_ROUNDS: usize = 8;
const MAX_NAMESPACES: usize = 6;
/// Maximum number of calls in one round.
const MAX_READS: usize = 200;
const MAX_NODES: usize = 10;
/// What a question about a whole namespace reads, besides [`WORKLOADS`] and [`ROUTING`].
const OF_NAMESPACE: Kinds = kinds![
    Pod,
    Event,
    ReplicaSet,
    ControllerRevision,
    Job,
    CronJob,
    HorizontalPodAutoscaler,
    ResourceQuota,
    PersistentVolumeClaim
];

pub struct Gathering<'a> {
    question: Question<'a>,
    source: Source<'a>,
    snapshot: Examined,
    done: BTreeSet<Read>,
    unread: BTreeSet<Unread>,
    workloads: BTreeMap<ObjectRef, Arc<Workload>>,
    /// The namespaces whose workloads and Services the snapshot has, or will get in the next round.
    namespaces: BTreeSet<String>,
    /// The namespaces whose changes the snapshot has.
    with_history: BTreeSet<String>,
    /// The Services that the workloads name.
    called: BTreeSet<ObjectRef>,
    /// By namespace, from the inventory.
    empty_services: BTreeMap<String, Arc<Vec<ObjectRef>>>,
    /// The first log of the workload in question.
    log: Option<Log>,
    /// The logs that lack their newest lines, because the lines are too long.
    cut_logs: BTreeSet<LogSource>,
    lacks_pod: bool,
    has_pending_pod: bool,
    has_pod_without_node: bool,
    has_unbound_claim: bool,
    is_evident: bool,
}

impl<'a> Gathering<'a> {
    /// Reads the objects, changes and logs. Fails if Petrel cannot read the scope itself.
    pub async fn read(question: Question<'a>) -> Result<Gathering<'a>, ClusterError> {
        let mut snapshot = Snapshot::new(question.scope.clone(), question.now);
        snapshot.alerts.extend(question.alert.clone());
        let mut gathering = Gathering {
            source: Source {
                cluster: question.cluster,
                stored: None,
                share: Share::new(question.sharing.clone(), question.cluster.name(), question.now),
                listed: None,
                until: Instant::now() + question.limits.time,
            },
            question,
            snapshot: snapshot.into(),
            done: BTreeSet::new(),
            unread: BTreeSet::new(),
            workloads: BTreeMap::new(),
            namespaces: BTreeSet::new(),
            with_history: BTreeSet::new(),
            called: BTreeSet::new(),
            empty_services: BTreeMap::new(),
            log: None,
            cut_logs: BTreeSet::new(),
            lacks_pod: false,
            has_pending_pod: false,
            has_pod_without_node: false,
            has_unbound_claim: false,
            is_evident: false,
        };
        if let Some(stored) = gathering.history() {
            gathering.source.stored = stored.is_current().await.then_some(stored);
        }
        match gathering.snapshot.scope.clone() {
            Scope::Namespace(name) => Box::pin(gathering.read_namespace(name)).await?,
            Scope::Workload(object) => Box::pin(gathering.read_object(object)).await?,
        }
        Ok(gathering)
    }

    async fn read_namespace(&mut self, name: String) -> Result<(), ClusterError> {
        let pods = self.source.ask(&all("Pod", &name)).await?;
        if pods.objects.is_empty() {
            // Not everybody who may list pods may read their namespace.
            let namespace = self.source.ask(&Read::Object(ObjectRef::new("Namespace", "", &name))).await;
            if namespace.is_ok_and(|found| found.objects.is_empty()) {
                return Err(not_found(format!("namespace {name}")));
            }
        }
        self.add_found(all("Pod", &name), pods);
        let reads = WORKLOADS.iter().chain(OF_NAMESPACE.iter()).map(|kind| all(kind.name(), &name)).collect();
        self.namespaces.insert(name);
        self.round(reads).await;
        self.follow().await;
        self.read_logs().await;
        Ok(())
    }

    /// An object whose deletion the inventory has seen is an answer, and no error.
    async fn read_object(&mut self, object: ObjectRef) -> Result<(), ClusterError> {
        let found = match self.require(&object).await {
            Ok(found) => Some(found),
            Err(ClusterError::NotFound { .. }) if self.was_deleted(&object).await => None,
            Err(error) => return Err(error),
        };
        let is_service = object.kind == Kind::Service;
        match found {
            Some(found) if !is_service => Box::pin(self.read_workload(object, found)).await,
            found => {
                self.add_found(Read::Object(object.clone()), Found::all(Vec::from_iter(found)));
                self.is_evident = !is_service;
                // Any workload of the namespace can be the one that a Service is meant for.
                if is_service { Box::pin(self.read_namespace(object.namespace)).await } else { Ok(()) }
            }
        }
    }

    async fn was_deleted(&mut self, object: &ObjectRef) -> bool {
        if !object.namespace.is_empty() {
            self.read_changes(&object.namespace).await;
        }
        self.snapshot.changes.iter().any(|one| one.object == *object && one.kind == ChangeKind::Deletion)
    }

    async fn read_workload(&mut self, mut object: ObjectRef, mut found: Value) -> Result<(), ClusterError> {
        if object.kind == Kind::Pod
            && let Scope::Workload(owner) = scope_of_pod(&found)
            && owner != object
        {
            (found, object) = (self.require(&owner).await?, owner);
            self.snapshot.edit().scope = Scope::Workload(object.clone());
        }
        self.add_found(Read::Object(object.clone()), Found::all(vec![found]));
        if object.namespace.is_empty() {
            self.is_evident = true;
            return Ok(());
        }
        let (namespace, workload) = (&object.namespace, self.workloads.get(&object));
        // The inventory gets events a moment after the alert, and only they explain a missing pod.
        let lacks_pods = self.lacks_pod;
        let mut reads = vec![if lacks_pods { all("Event", namespace) } else { outlines("Event", namespace) }];
        reads.extend(lacks_pods.then(|| all("ResourceQuota", namespace)));
        reads.extend(workload.map(|workload| parts(workload)).unwrap_or_default());
        if let Some(history) = self.history() {
            let nodes = history.pods(namespace).await.unwrap_or_default().left_nodes(&object);
            self.snapshot
                .edit()
                .left_nodes
                .extend(nodes.into_iter().take(MAX_NODES).map(|node| (object.clone(), node)));
        }
        self.read_changes(namespace).await;
        self.round(reads).await;
        self.follow().await;
        self.read_logs().await;
        self.log = self.snapshot.logs.first().filter(|log| !self.cut_logs.contains(&log.source)).cloned();
        self.is_evident = self.shows(is_own);
        if !self.is_evident {
            self.source.until = Instant::now() + self.question.limits.time;
            self.namespaces.insert(namespace.clone());
            self.follow().await;
            self.read_logs().await;
            self.is_evident =
                self.shows(|fault| !fault.is_symptom() && !matches!(fault, Fault::ReplicaLimit { .. }));
        }
        Ok(())
    }

    /// Whether the likeliest finding so far is sure, and has such a fault.
    fn shows(&self, is_such: fn(&Fault) -> bool) -> bool {
        self.snapshot.findings().first().is_some_and(|first| !first.unsure && is_such(&first.fault))
    }

    async fn require(&mut self, object: &ObjectRef) -> Result<Value, ClusterError> {
        if let Some(workload) = Box::pin(self.source.workload_from_list(object)).await {
            return Ok(workload);
        }
        let place =
            if object.namespace.is_empty() { String::new() } else { format!(" in {}", object.namespace) };
        let found = self.source.ask(&Read::Object(object.clone())).await?.objects.pop();
        found.ok_or_else(|| not_found(format!("{object}{place}")))
    }

    /// Returns false if the objects show a fault that no signal and no callee can explain better.
    pub fn needs_signals(&self) -> bool {
        !self.is_evident
    }

    /// Reads the signals of the scope, and those of the callees of workloads that serve badly.
    pub async fn measure(&mut self, prometheus: Option<&Prometheus>) {
        let Some(prometheus) = prometheus else {
            self.unread.insert(Unread::new("metrics", Obstacle::NoPrometheus));
            return;
        };
        let (now, limits) = (self.question.now, self.question.limits);
        let meter = Meter { prometheus, began: self.began(), now, until: Instant::now() + limits.time };
        // A slow Prometheus must leave time for the callees that it has named.
        self.source.until = meter.until + limits.time / 2;
        let subjects = self.snapshot.reach().subjects.clone();
        let is_callee = |one: &ObjectRef| !subjects.contains(one);
        for _ in 0..MAX_ROUNDS {
            let signals = &self.snapshot.signals;
            let serves_badly = signals.values().any(|one| one.risen().is_some());
            let mut next = self.snapshot.reach().workloads.clone();
            next.retain(|one| !signals.contains_key(one) && (serves_badly || !is_callee(one)));
            let room = limits.measured - signals.len();
            self.unread.extend((next.len() > room).then(|| Unread::new("metrics", Obstacle::TooMany)));
            next.truncate(room);
            if next.is_empty() {
                break;
            }
            let all =
                join_all(Vec::from_iter(next.iter().map(|one| meter.measure(one, is_callee(one))))).await;
            let mut calls = Vec::new();
            for (workload, measured) in next.into_iter().zip(all) {
                self.unread.extend(measured.has_gaps.then(|| Unread::new("metrics", Obstacle::NoAnswer)));
                if !is_callee(&workload) && measured.lacks_history() {
                    self.unread.insert(Unread::new("metrics", Obstacle::NoHistory));
                }
                calls.extend(measured.callees.into_iter().map(|callee| (workload.clone(), callee)));
                self.snapshot.edit().signals.insert(workload, measured.signals);
            }
            calls.iter().for_each(|(_, (namespace, _))| self.enter(namespace));
            self.follow().await;
            for (caller, (namespace, name)) in calls {
                // A Deployment without replicas can hold the template of a Rollout.
                let named =
                    self.workloads.iter().filter(|(id, _)| id.namespace == namespace && id.name == name);
                let callee = named.max_by_key(|(_, workload)| workload.replicas()).map(|(id, _)| id.clone());
                self.snapshot.edit().calls.extend(callee.map(|callee| (caller, callee)));
            }
            self.follow().await;
        }
    }

    pub fn conclude(self) -> Report {
        Report { log: self.log, ..Report::of(&self.snapshot, self.unread) }
    }

    /// Reads what the snapshot refers to, until nothing is missing.
    async fn follow(&mut self) {
        for _ in 0..MAX_ROUNDS {
            let mut reads = Vec::new();
            let (services, others): (Vec<_>, Vec<_>) = self
                .snapshot
                .reach()
                .objects_to_read
                .iter()
                .cloned()
                .partition(|object| object.kind == Kind::Service);
            let can_matter = |object: &ObjectRef| match object.kind.as_str() {
                "ServiceAccount" => self.lacks_pod,
                "PersistentVolumeClaim" => self.has_pending_pod,
                _ => true,
            };
            reads.extend(others.into_iter().filter(can_matter).map(Read::Object));
            self.called.extend(services);
            if self.has_pod_without_node {
                reads.push(all("Node", ""));
                if let Some(stored) = &self.source.stored {
                    let troubled = stored.troubled_nodes().await.unwrap_or_default();
                    reads.extend(troubled.iter().take(MAX_NODES).cloned().map(Read::Object));
                }
            }
            if self.has_unbound_claim {
                reads.extend(["PersistentVolume", "StorageClass"].map(|kind| all(kind, "")));
            }
            if !self.namespaces.is_empty() {
                reads.extend(Box::pin(self.around()).await);
            }
            if !self.round(reads).await {
                break;
            }
        }
    }

    /// Returns the reads for the callees, and for the Services and routes that lead to a workload.
    async fn around(&mut self) -> Vec<Read> {
        let mut reads = Vec::new();
        for service in self.called.clone() {
            if self.snapshot.contains(&service) {
                self.enter(&service.namespace);
            } else if !self.namespaces.contains(&service.namespace) {
                reads.push(Read::Object(service));
            }
        }
        let relevant = self.snapshot.reach().workloads.clone();
        for namespace in self.namespaces.clone() {
            self.read_changes(&namespace).await;
            reads.extend(
                WORKLOADS.iter().map(Kind::name).chain(ROUTING).map(|kind| outlines(kind, &namespace)),
            );
            let needs_pods = match &self.source.stored {
                Some(stored) => match self.empty_services.get(&namespace) {
                    Some(empty) => empty.iter().any(|service| self.matters(service, &relevant)),
                    None => {
                        let empty = stored.empty_services(&namespace).await.unwrap_or_default();
                        self.empty_services.insert(namespace.clone(), empty);
                        false
                    }
                },
                None => {
                    reads.extend(["HTTPRoute", "EndpointSlice"].map(|kind| all(kind, &namespace)));
                    true
                }
            };
            reads.extend(needs_pods.then(|| all("Pod", &namespace)));
        }
        for (id, workload) in relevant.iter().filter_map(|id| Some((id, self.workloads.get(id)?))) {
            if workload.lacks_ready_pods() || !workload.has_ready_pod() {
                reads.extend(parts(workload));
                reads.push(outlines("Event", &id.namespace));
            }
        }
        if let Scope::Workload(own) = &self.snapshot.scope
            && self.workloads.get(own).is_some_and(|workload| workload.kind.has_replicas())
        {
            reads.push(all("HorizontalPodAutoscaler", &own.namespace));
        }
        reads
    }

    /// Whether a Service without endpoints can explain the problem. Most namespaces have a forgotten one.
    fn matters(&self, service: &ObjectRef, workloads: &[ObjectRef]) -> bool {
        let is_idle = |id: &ObjectRef| self.workloads.get(id).is_none_or(|one| !one.has_ready_pod());
        let namesake =
            workloads.iter().find(|one| one.namespace == service.namespace && one.name == service.name);
        self.snapshot.changes.iter().any(|change| change.object == *service)
            || namesake.map_or(self.called.contains(service), |workload| !is_idle(workload))
    }

    fn enter(&mut self, namespace: &str) {
        if self.namespaces.len() < MAX_NAMESPACES && is_dns_label(namespace) {
            self.namespaces.insert(namespace.into());
        } else if !self.namespaces.contains(namespace) {
            self.unread.insert(Unread::new("namespaces", Obstacle::TooMany));
        }
    }

    /// Reads all at once. Returns false if nothing is new.
    async fn round(&mut self, reads: Vec<Read>) -> bool {
        let mut new = Vec::new();
        for read in reads {
            let is_covered = self.done.contains(&read) || self.has_all(&read);
            if is_covered || !read.is_valid() {
                continue;
            }
            if !read.namespace().is_empty() && (self.question.rights)(read.namespace()) < ReadRight::Objects {
                self.unread.insert(Unread::new("other namespaces", Obstacle::Forbidden));
            } else if new.len() < MAX_READS {
                new.push(read.clone());
            } else {
                self.unread.insert(read.unread(Obstacle::TooMany));
            }
            self.done.insert(read);
        }
        let source = &self.source;
        let answers = join_all(Vec::from_iter(new.iter().map(|read| Box::pin(source.read(read))))).await;
        let has_read = !new.is_empty();
        for (read, answer) in new.into_iter().zip(answers) {
            match answer {
                Ok(batch) => self.add(read, &batch),
                Err(error) => _ = self.unread.insert(read.unread(obstacle(&error))),
            }
        }
        has_read
    }

    /// Whether Petrel has asked for the whole list of which this read is a part.
    fn has_all(&self, read: &Read) -> bool {
        let is_whole = |done: &Read| matches!(done, Read::All { kind, namespace } if *kind == read.kind() && namespace == read.namespace());
        // The inventory's list of nodes lacks those with trouble.
        read.kind() != "Node" && self.done.iter().any(is_whole)
    }

    fn add_found(&mut self, read: Read, found: Found) {
        let batch = Batch::of(read.kind(), read.namespace(), found);
        self.add(read, &batch);
    }

    fn add(&mut self, read: Read, batch: &Batch) {
        self.has_pending_pod |= batch.objects.has_pending_pod();
        self.has_pod_without_node |= batch.objects.has_pod_without_node();
        self.has_unbound_claim |= batch.objects.has_unbound_claim();
        // An outline must not replace the whole object.
        for (id, workload) in batch.workloads.iter().filter(|(id, _)| !self.snapshot.contains(id)) {
            self.lacks_pod |= !matches!(read, Read::Outlines { .. }) && lacks_pods(workload);
            self.workloads.insert(id.clone(), workload.clone());
        }
        self.snapshot.edit().include(&batch.objects);
        match &read {
            Read::Object(object) if batch.is_empty => self.snapshot.edit().mark_absent(object.clone()),
            Read::All { kind, namespace } | Read::Outlines { kind, namespace } if batch.is_complete => {
                self.snapshot.edit().mark_listed(kind, namespace);
            }
            _ if !batch.is_complete && read.kind() != "Node" => {
                _ = self.unread.insert(read.unread(Obstacle::TooMany));
            }
            _ => {}
        }
        self.done.insert(read);
    }

    async fn read_logs(&mut self) {
        let mut wanted = self.snapshot.reach().logs_to_read.clone();
        wanted.retain(|source| self.snapshot.logs.iter().all(|log| log.source != *source));
        let (mut allowed, refused): (Vec<_>, Vec<_>) = wanted
            .into_iter()
            .partition(|source| (self.question.rights)(&source.namespace) == ReadRight::Logs);
        self.unread.extend((!refused.is_empty()).then(|| Unread::new("logs", Obstacle::Forbidden)));
        // The log of a crash says more than that of the start after it.
        allowed.sort_by_key(|source| !source.previous);
        // A node that has not answered would take the time of each round.
        let has_failed = self.unread.contains(&Unread::new("logs", Obstacle::NoAnswer));
        allowed.truncate(if has_failed { 0 } else { self.question.limits.logs - self.snapshot.logs.len() });
        let source = &self.source;
        for log in join_all(Vec::from_iter(allowed.into_iter().map(|one| Box::pin(source.log(one))))).await {
            match log {
                Ok(Some((log, is_whole))) => {
                    self.cut_logs.extend((!is_whole).then(|| log.source.clone()));
                    self.snapshot.edit().logs.push(log);
                }
                Ok(None) => {}
                Err(error) => _ = self.unread.insert(Unread::new("logs", obstacle(&error))),
            }
        }
    }

    async fn read_changes(&mut self, namespace: &str) {
        if let Some(history) = self.history()
            && (self.question.rights)(namespace) >= ReadRight::Objects
            && self.with_history.insert(namespace.into())
        {
            match history.changes(namespace, self.began()).await {
                Ok(changes) => {
                    for (change, selector) in changes {
                        let deleted = selector.map(|selector| (change.object.clone(), selector));
                        self.snapshot.edit().deleted_services.extend(deleted);
                        self.snapshot.edit().changes.push(change);
                    }
                }
                Err(_) => _ = self.unread.insert(Unread::new("recent changes", Obstacle::NoAnswer)),
            }
        }
    }

    /// The history stays true while the inventory is behind.
    fn history(&self) -> Option<Stored<'a>> {
        let Question { ledger, cluster, .. } = self.question;
        Some(Stored { ledger: ledger?, cluster: cluster.name(), share: self.source.share.clone() })
    }

    fn began(&self) -> Timestamp {
        self.question.alert.as_ref().map_or(self.question.now, |alert| alert.began)
    }
}

fn all(kind: &'static str, namespace: &str) -> Read {
    Read::All { kind, namespace: namespace.into() }
}

fn outlines(kind: &'static str, namespace: &str) -> Read {
    Read::Outlines { kind, namespace: namespace.into() }
}

/// Whether Kubernetes may have refused a pod of a workload, also one of a rollout.
fn lacks_pods(workload: &Workload) -> bool {
    match workload.kind {
        Kind::Job | Kind::CronJob => workload.status.succeeded == 0,
        _ => workload.status.replicas < workload.replicas() || workload.condition("ReplicaFailure").is_some(),
    }
}

/// Returns the reads for the pods and the revisions of a workload.
fn parts(workload: &Workload) -> Vec<Read> {
    let namespace = workload.metadata.namespace.clone().unwrap_or_default();
    let kinds: &[&'static str] = match workload.kind {
        Kind::CronJob => return vec![all("Job", &namespace), all("Pod", &namespace)],
        Kind::Job => &["Pod"],
        kind if kind.has_replica_sets() => kinds![Pod, ReplicaSet].names,
        _ => &["Pod", "ControllerRevision"],
    };
    let Some(labels) = workload.selector.as_ref().map(ToString::to_string) else { return Vec::new() };
    kinds
        .iter()
        .map(|&kind| Read::Selected { kind, namespace: namespace.clone(), labels: labels.clone() })
        .collect()
}

/// Whether a fault keeps pods from running at all, so that nothing that they call can explain it.
fn is_own(fault: &Fault) -> bool {
    use Fault::*;
    matches!(
        fault,
        Quota { .. }
            | ResourceRule { .. }
            | PodSecurity { .. }
            | Webhook { .. }
            | Refused { .. }
            | Missing { .. }
            | MissingKey { .. }
            | NodeSelector { .. }
            | NodeAffinity { .. }
            | PodAffinity
            | PodAntiAffinity
            | TopologySpread
            | Taint { .. }
            | Cordon { .. }
            | TooBig { .. }
            | NoRoom { .. }
            | Claim { .. }
            | Image { .. }
            | Command { .. }
            | Mount { .. }
            | MemoryLimit { .. }
            | Node { .. }
    )
}

fn obstacle(error: &ClusterError) -> Obstacle {
    match error {
        ClusterError::Forbidden { .. } => Obstacle::Forbidden,
        ClusterError::Unreadable { .. } => Obstacle::TooMany,
        _ => Obstacle::NoAnswer,
    }
}

fn not_found(what: String) -> ClusterError {
    ClusterError::NotFound { what, missing: Missing::Object }
}
