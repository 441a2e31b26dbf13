//! Reads the facts about an incident, for a few seconds only, because rules wait.
//!
//! Metrics and warnings are optional. Objects are not: a callee that Petrel could not read would
//! leave the blame to a harmless release.

use super::calls::{Member, Signal, blame};
use super::hosts::{is_label, named_services};
use super::own::{SHORTLY_BEFORE, Strain, WorkloadFacts, is_name, load, node_trouble, references};
use crate::Healer;
use crate::turns::Work;
use cluster::objects::Selector;
use cluster::views::core::{ConfigMap, Service};
use cluster::views::{Hpa, Listing, Node, Pod, View, Workload};
use cluster::{Cluster, evidence, owner};
use connect::metric::Traffic;
use futures::future::join_all;
use jiff::Timestamp;
use ledger::{InventoryFilter, VersionFilter};
use model::event::Event;
use model::incident::{Cause, Group, NodeTrouble};
use model::{ObjectRef, Target};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time for the workload itself, and again for its metrics and callees.
const TIME: Duration = Duration::from_secs(3);
/// How long Petrel looks for no causes in a cluster that has not answered. Otherwise each incident
/// of a storm would wait for that cluster.
const PAUSE: Duration = Duration::from_secs(15);
/// Maximum numbers of objects to read for one incident, or for one workload.
const MAX_MEMBERS: usize = 16;
const MAX_HOSTS: usize = 12;
const MAX_MAPS: usize = 8;
const MAX_NODES: usize = 10;
const MAX_ROWS: u32 = 200;

/// The cluster has not answered all calls in time, so Petrel concludes nothing.
pub(super) struct Unreadable;

pub(super) async fn find_cause(
    healer: &Healer,
    group: &Group,
    event: &Event,
    now: Timestamp,
) -> Result<Option<Cause>, Unreadable> {
    let Some(cluster) = group.cluster().and_then(|name| healer.clusters.get(name).ok()) else {
        return Ok(None);
    };
    let pause = healer.turns.of(Work::CausePause(cluster.name().into()));
    if pause.available_permits() == 0 {
        return Err(Unreadable);
    }
    let (has_gaps, until) = (&AtomicBool::new(false), Instant::now() + TIME);
    let reader = Reader { healer, cluster: &cluster, began: event.started, now, until, has_gaps };
    match group {
        Group::Node { node, .. } => {
            if let Some(found) = reader.nodes([node.clone()].into()).await.first() {
                // A drain explains no alert about the node itself.
                let trouble = node_trouble(found).filter(|trouble| *trouble != NodeTrouble::Drained);
                return Ok(trouble.map(|trouble| Cause::Node { node: node.clone(), trouble }));
            }
        }
        Group::Workload { namespace, workload, .. } => {
            // The pods of a CronJob belong to its runs.
            let run = event.subject.workload.as_ref().filter(|run| run.cron_job().as_ref() == Some(workload));
            let workload = run.unwrap_or(workload);
            if let Some(object) = owner::object(namespace.as_deref(), &workload.kind, &workload.name)
                && let Some(workload) = reader.view(&object).await
            {
                return reader.conclude(Box::pin(cause_of_workload(reader, workload, event)).await);
            }
        }
        Group::Object { .. } | Group::Name { .. } => {}
    }
    if Instant::now() >= reader.until
        && let Ok(permit) = pause.try_acquire_owned()
    {
        tokio::spawn(async move {
            tokio::time::sleep(PAUSE).await;
            drop(permit);
        });
    }
    reader.conclude(None)
}

async fn cause_of_workload(reader: Reader<'_>, workload: Workload, event: &Event) -> Option<Cause> {
    let object = workload.reference();
    let facts = Box::pin(reader.facts(workload, event)).await;
    if let Some(cause) = facts.evident_cause() {
        return Some(cause);
    }
    let reader = Reader { until: Instant::now() + TIME, ..reader };
    let (traffic, strain) = Box::pin(reader.metrics(&object)).await;
    if let Some(cause) = facts.reported_limit(&strain) {
        return Some(cause);
    }
    let own = Member { workload: facts.workload.clone(), pods: Vec::new(), traffic, calls: Vec::new() };
    let members = Box::pin(reader.call_graph(own)).await;
    blame(&members, reader.began, reader.now).or_else(|| facts.coinciding_cause(&strain))
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    healer: &'a Healer,
    cluster: &'a Cluster,
    began: Timestamp,
    now: Timestamp,
    until: Instant,
    /// Whether the cluster has left a call unanswered.
    has_gaps: &'a AtomicBool,
}

impl Reader<'_> {
    /// A failing callee counts despite gaps, because a symptom gets no proposal.
    fn conclude(&self, found: Option<Cause>) -> Result<Option<Cause>, Unreadable> {
        let is_sure = !self.has_gaps.load(Relaxed) || matches!(found, Some(Cause::Service { .. }));
        if is_sure { Ok(found) } else { Err(Unreadable) }
    }

    /// Boxes the call, because joined calls would overflow the stack of a debug build.
    fn optional<T, E>(&self, call: impl Future<Output = Result<T, E>>) -> impl Future<Output = Option<T>> {
        let call = timeout_at(self.until, Box::pin(call));
        async { call.await.ok()?.ok() }
    }

    /// Like `optional`, but notes a gap. "Not found" and "forbidden" are answers.
    fn ask<T>(
        &self,
        call: impl Future<Output = Result<T, cluster::ClusterError>>,
    ) -> impl Future<Output = Option<T>> {
        let (call, has_gaps) = (timeout_at(self.until, Box::pin(call)), self.has_gaps);
        async move {
            let answer =
                call.await.ok().filter(|answer| !answer.as_ref().is_err_and(|error| error.is_unavailable()));
            has_gaps.fetch_or(answer.is_none(), Relaxed);
            answer?.ok()
        }
    }

    async fn view<T: View>(&self, object: &ObjectRef) -> Option<T> {
        self.ask(self.cluster.view(object)).await
    }

    async fn pods(&self, workload: &Workload) -> Vec<Pod> {
        self.ask(workload.pods::<Pod>(self.cluster)).await.unwrap_or_default().items
    }

    async fn nodes(&self, names: BTreeSet<String>) -> Vec<Node> {
        let names: Vec<String> = names.into_iter().filter(|name| is_name(name)).take(MAX_NODES).collect();
        self.ask(Node::named(self.cluster, names)).await.unwrap_or_default()
    }

    async fn facts(&self, workload: Workload, event: &Event) -> WorkloadFacts {
        let object = workload.reference();
        let (pods, revisions, autoscalers, left_nodes, map_changes) = tokio::join!(
            self.pods(&workload),
            self.ask(workload.revisions(self.cluster)),
            self.ask(Hpa::of_workload::<Hpa>(self.cluster, &object)),
            self.left_nodes(&workload),
            self.map_changes(&workload),
        );
        let mut nodes: BTreeSet<String> = left_nodes.iter().chain(&event.subject.node).cloned().collect();
        nodes.extend(pods.iter().filter(|pod| !pod.is_ready()).filter_map(Pod::node).map(String::from));
        let lacks_pods = workload.status.replicas < workload.replicas() || pods.iter().any(Pod::is_pending);
        let warnings = async {
            let since = self.now - SHORTLY_BEFORE;
            Ok::<_, ()>(if lacks_pods {
                evidence::warnings(self.cluster, &object, since).await
            } else {
                Vec::new()
            })
        };
        let (nodes, warnings) = tokio::join!(self.nodes(nodes), self.optional(warnings));
        WorkloadFacts {
            workload,
            pods,
            revisions: revisions.unwrap_or_default(),
            autoscalers: autoscalers.unwrap_or_default().items,
            nodes,
            left_nodes,
            warnings: warnings.unwrap_or_default(),
            map_changes,
            alert: event.name.clone(),
            alert_node: event.subject.node.clone(),
            began: self.began,
            alert_reports_harm: super::reports_harm(event),
            now: self.now,
        }
    }

    async fn left_nodes(&self, workload: &Workload) -> BTreeSet<String> {
        let filter = InventoryFilter {
            clusters: vec![self.cluster.name().into()],
            kinds: vec!["Pod".into()],
            namespace: workload.namespace().map(String::from),
            owner: Some(format!("{}/{}", workload.kind.name(), workload.name())),
            gone_since: Some(self.now - SHORTLY_BEFORE),
            limit: MAX_ROWS,
            ..InventoryFilter::default()
        };
        let pods = self.healer.ledger.inventory().list(&filter).await.unwrap_or_default();
        pods.into_iter().filter(|pod| pod.gone_at.is_some()).filter_map(|pod| pod.details.node).collect()
    }

    async fn map_changes(&self, workload: &Workload) -> Vec<(Timestamp, String)> {
        let mut changes = Vec::new();
        for map in config_maps(workload) {
            let target = Target::new(self.cluster.name(), workload.namespace(), "ConfigMap", &map.name);
            let since = self.began.checked_sub(SHORTLY_BEFORE).ok();
            let filter = VersionFilter { since, ..VersionFilter::of(&target, MAX_ROWS) };
            let versions = self.healer.ledger.inventory().versions(&filter).await.unwrap_or_default();
            changes.extend(
                versions.into_iter().filter(|one| !one.changes.is_empty()).map(|one| (one.at, one.name)),
            );
        }
        changes
    }

    async fn traffic(&self, workload: &ObjectRef) -> Option<Traffic> {
        let prometheus = self.cluster.prometheus().ok()?;
        self.optional(prometheus.traffic(workload, self.began, self.now)).await?
    }

    /// Takes at most half of the time, so that a slow Prometheus hides no callee that is down.
    async fn metrics(&self, workload: &ObjectRef) -> (Option<Traffic>, Strain) {
        let Ok(prometheus) = self.cluster.prometheus() else { return (None, Strain::default()) };
        let reader = Reader { until: self.until - TIME / 2, ..*self };
        let (traffic, throttling) = tokio::join!(
            reader.traffic(workload),
            reader.optional(prometheus.throttling(workload, self.now))
        );
        let mut strain = Strain { throttling: throttling.unwrap_or_default(), ..Strain::default() };
        if let Some(traffic) = &traffic {
            strain.serves_badly = Signal::risen(traffic).is_some();
            let usual = reader.optional(prometheus.usual_requests(workload, traffic, self.now)).await;
            strain.load = usual.and_then(|usual| load(traffic, usual));
        }
        (traffic, strain)
    }

    /// Reads the callees of a workload, and theirs as far as they have trouble.
    async fn call_graph(&self, own: Member) -> Vec<Member> {
        let with_traffic = own.serves_badly();
        let (mut members, mut at) = (vec![own], 0);
        while let Some(member) = members.get(at) {
            let has_trouble = at == 0 || member.is_down(self.began, self.now) || member.serves_badly();
            let callees = if has_trouble { self.callees(&member.workload).await } else { Vec::new() };
            let mut new: Vec<Workload> = Vec::new();
            for callee in callees {
                let known = members.iter().map(|member| &member.workload).chain(&new);
                let (count, found) = (
                    members.len() + new.len(),
                    known.map(Workload::reference).position(|one| one == callee.reference()),
                );
                let Some(position) = found.or((count < MAX_MEMBERS).then_some(count)) else { continue };
                new.extend(found.is_none().then_some(callee));
                if position != at && !members[at].calls.contains(&position) {
                    members[at].calls.push(position);
                }
            }
            let reads: Vec<_> = new.into_iter().map(|workload| self.member(workload, with_traffic)).collect();
            members.extend(join_all(reads).await);
            at += 1;
        }
        members
    }

    async fn member(&self, workload: Workload, with_traffic: bool) -> Member {
        let is_short = workload.status.ready < workload.replicas();
        let pods = if is_short { self.pods(&workload).await } else { Vec::new() };
        let traffic = if with_traffic { self.traffic(&workload.reference()).await } else { None };
        Member { workload, pods, traffic, calls: Vec::new() }
    }

    /// Returns the workloads that a service graph or the configuration names. A graph alone misses
    /// databases outside of the mesh, and callees that no request reaches any more.
    async fn callees(&self, workload: &Workload) -> Vec<Workload> {
        let (mut measured, configured) =
            tokio::join!(self.measured_callees(workload), self.configured_callees(workload));
        measured.extend(configured);
        measured
    }

    async fn measured_callees(&self, workload: &Workload) -> Vec<Workload> {
        let Ok(prometheus) = self.cluster.prometheus() else { return Vec::new() };
        let quick = Reader { until: self.until.min(Instant::now() + TIME / 4), ..*self };
        let names =
            quick.optional(prometheus.callees(&workload.reference(), self.now)).await.unwrap_or_default();
        let names = names.into_iter().filter(|(namespace, name)| is_label(namespace) && is_name(name));
        let reads: Vec<_> =
            names.take(MAX_HOSTS).map(|(namespace, name)| self.named(namespace, name)).collect();
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn configured_callees(&self, workload: &Workload) -> Vec<Workload> {
        let objects = config_maps(workload);
        let reads: Vec<_> = objects.iter().map(|object| self.view::<ConfigMap>(object)).collect();
        let maps: Vec<ConfigMap> = join_all(reads).await.into_iter().flatten().collect();
        let names = named_services(&workload.pod_spec, &maps, workload.namespace().unwrap_or_default());
        let reads: Vec<_> =
            names.into_iter().take(MAX_HOSTS).map(|(namespace, name)| self.behind(namespace, name)).collect();
        join_all(reads).await.into_iter().flatten().collect()
    }

    /// Returns the workload behind a Service. Without pods, that is the one with the Service's name.
    async fn behind(&self, namespace: String, name: String) -> Option<Workload> {
        let service: Service =
            self.view(&ObjectRef::new("v1", "Service", Some(namespace.as_str()), &name)).await?;
        let labels = Selector::of_service(&service)?.to_string();
        let listing =
            Listing { labels: Some(&labels), ..Listing::of(Some(namespace.as_str())) }.at_most(MAX_ROWS);
        let pods = self.ask(self.cluster.views::<Pod>(listing)).await?.items;
        // Of several workloads behind one Service, one with a ready pod answers the calls.
        let owners = pods.iter().filter_map(|pod| Some((pod.is_ready(), owner::placement(pod).workload?)));
        let serving = owners.filter(|(_, (kind, _))| kind != "Job").max();
        match serving {
            Some((_, (kind, name))) => {
                self.view(&owner::object(Some(namespace.as_str()), &kind, &name)?).await
            }
            None => self.named(namespace, name).await,
        }
    }

    async fn named(&self, namespace: String, name: String) -> Option<Workload> {
        let mut found = None;
        for kind in ["Deployment", "StatefulSet", "Rollout"] {
            found =
                self.view::<Workload>(&owner::object(Some(namespace.as_str()), kind, &name)?).await.or(found);
            // A Deployment without replicas can hold the template of a Rollout.
            if found.as_ref().is_some_and(|workload| workload.replicas() > 0) {
                break;
            }
        }
        found
    }
}

fn config_maps(workload: &Workload) -> Vec<ObjectRef> {
    let maps = references(&workload.pod_spec)
        .into_iter()
        .filter(|one| one.kind == "ConfigMap" && is_name(&one.name));
    maps.take(MAX_MAPS)
        .map(|map| ObjectRef::new("v1", "ConfigMap", workload.namespace(), &map.name))
        .collect()
}
