//! The sizes that remain when all temporary changes have ended. Advice, costs, forecasts and standing
//! plans read these, so that a `prepare` changes none of them.

use actions::nodes::Layout;
use actions::size::container_size;
use cluster::views::apps::{Deployment, DeploymentSpec};
use cluster::views::core::{Container, PodSpec, PodTemplateSpec, ResourceRequirements};
use cluster::views::{Amounts, QuantityText, ReplicaRange, Replicas, Scaler, View, WithJson, typed};
use cluster::{Cluster, ClusterError, footprint};
use connect::metric::pod_group;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, LedgerError};
use model::{
    AlikePods, Allowance, ContainerSize, LayeredObject, Layers, MaskedEffect, ObjectRef, Request, Resource,
    ScalerSetting, TemporaryChange, WorkloadSize, action_name,
};
use serde_json::json;
use std::collections::HashMap;
use std::ops::Range;

/// After the end of a temporary change, an autoscaler needs this long to remove its pods.
const SCALE_DOWN: SignedDuration = SignedDuration::from_mins(10);

/// The layers of a cluster or a namespace. The default has none.
#[derive(Default)]
pub(crate) struct Lasting(Vec<LayeredObject>);

impl Lasting {
    pub async fn read(
        ledger: Option<&Ledger>,
        cluster: &str,
        namespace: Option<&str>,
    ) -> Result<Lasting, LedgerError> {
        match ledger {
            Some(ledger) => ledger.layers().of(cluster, namespace).await.map(Lasting),
            None => Ok(Lasting::default()),
        }
    }

    fn field(&self, object: &ObjectRef, pointer: &str) -> Option<&Layers> {
        LayeredObject::find(&self.0, object)?.at(pointer)
    }

    /// A `live` count that no layer has set is somebody else's, and lasts.
    fn count(&self, object: &ObjectRef, pointer: &str, live: u32, unset: u32) -> u32 {
        let is_due = |layers: &&Layers| {
            layers
                .active()
                .next_back()
                .is_some_and(|newest| typed::<Option<u32>>(&newest.value) == Some(live))
        };
        let layers = self.field(object, pointer).filter(is_due);
        layers.map_or(live, |layers| typed::<Option<u32>>(layers.lasting()).unwrap_or(unset))
    }

    pub fn replicas(&self, workload: &ObjectRef, live: u32) -> u32 {
        self.count(workload, Replicas::POINTER, live, 1)
    }

    /// Returns the replicas that a temporary change holds, or 0. A standing plan never has fewer.
    pub fn held_replicas(&self, workload: &ObjectRef) -> u32 {
        self.field(workload, Replicas::POINTER).map_or(0, |layers| layers.least_for_plan(0))
    }

    /// Returns the bounds of an HPA, which gets them from `scaler`: itself, or its ScaledObject.
    pub fn range(&self, scaler: &ObjectRef, live: ReplicaRange) -> ReplicaRange {
        let [min, max] = Scaler::range_pointers(&scaler.kind);
        let min = self.count(scaler, &min, live.min, 1).max(1);
        ReplicaRange { min, max: self.count(scaler, &max, live.max, 100).max(min) }
    }

    pub fn setting(&self, scaler: &WithJson<Scaler>) -> ScalerSetting {
        let layered = LayeredObject::find(&self.0, &scaler.reference());
        let lasting = layered
            .and_then(|layered| WithJson::<Scaler>::read(&footprint::lasting(layered, &scaler.json)).ok());
        lasting.as_ref().unwrap_or(scaler).setting()
    }

    /// Returns what to write for `wanted`, so that the temporary changes of an autoscaler go on.
    pub fn keeping_layers(&self, scaler: &WithJson<Scaler>, mut wanted: ScalerSetting) -> ScalerSetting {
        let (live, lasting) = (scaler.setting(), self.setting(scaler));
        if live.min != lasting.min {
            wanted.min = wanted.min.max(live.min);
        }
        if live.max != lasting.max {
            wanted.max = if live.max < lasting.max { live.max } else { wanted.max.max(live.max) };
        }
        if live.target != lasting.target {
            wanted.target = live.target;
        }
        ScalerSetting { min: wanted.min.min(wanted.max), ..wanted }
    }

    pub fn size(
        &self,
        workload: &ObjectRef,
        scaler: Option<&ObjectRef>,
        mut size: WorkloadSize,
    ) -> WorkloadSize {
        size.replicas = self.replicas(workload, size.replicas);
        if let Some((scaler, scaling)) = scaler.zip(size.autoscaler.as_mut()) {
            let live = ReplicaRange { min: scaling.min, max: scaling.max };
            let lasting = self.range(scaler, live);
            size.replicas = unraised(size.replicas, live.min, lasting.min);
            (scaling.min, scaling.max) = (lasting.min, lasting.max);
        }
        if let Some(layered) = LayeredObject::find(&self.0, workload) {
            size.containers.iter_mut().for_each(|container| restore_amounts(layered, container));
        }
        size
    }

    /// Reads the nodes, without the pods that are there only for a temporary change.
    pub async fn layout(cluster: &Cluster, ledger: Option<&Ledger>) -> Result<Layout, ClusterError> {
        let raised = match ledger {
            Some(ledger) => raised_workloads(ledger, cluster).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read temporary changes, so the forecast counts their pods");
                Vec::new()
            }),
            None => Vec::new(),
        };
        Layout::read_adjusted(cluster, ledger, |pods| raised.iter().for_each(|one| one.remove_from(pods)))
            .await
    }
}

/// Returns the pods without a temporary minimum. If there are more than it holds, the load needs them.
fn unraised(pods: u32, held: u32, lasting: u32) -> u32 {
    if pods <= held { pods.min(lasting) } else { pods }
}

/// Gives a container the requests and limits that it has without a temporary change.
fn restore_amounts(layered: &LayeredObject, container: &mut ContainerSize) {
    let amounts = |bound: fn(Allowance) -> Option<f64>| -> Amounts {
        let amount = |resource: Resource| {
            Some((
                resource.name().to_string(),
                QuantityText(resource.quantity(bound(container.of(resource))?)),
            ))
        };
        Some(Resource::ALL.into_iter().filter_map(amount).collect())
    };
    let (requests, limits) = (amounts(|own| own.request), amounts(|own| own.limit));
    let resources = Some(ResourceRequirements { requests, limits, ..ResourceRequirements::default() });
    let live = Container { name: container.name.clone(), resources, ..Container::default() };
    // All workloads with sizes have their template where a Deployment has it.
    let pod = PodSpec { containers: vec![live.clone()], ..PodSpec::default() };
    let template = PodTemplateSpec { spec: Some(pod), metadata: None };
    let spec = Some(DeploymentSpec { template, ..DeploymentSpec::default() });
    let lasting: Deployment =
        typed(&footprint::lasting(layered, &json!(Deployment { spec, ..Deployment::default() })));
    let pod = lasting.spec.and_then(|spec| spec.template.spec).unwrap_or_default();
    if let Some(own) =
        pod.containers.first().filter(|own| own.resources != live.resources).map(container_size)
    {
        (container.cpu, container.memory) = (own.cpu, own.memory);
    }
}

/// A workload whose replicas or minimum a temporary change has raised.
struct RaisedWorkload {
    workload: ObjectRef,
    held: u32,
    lasting: u32,
}

impl RaisedWorkload {
    /// Removes its extra pods, the pending ones first.
    fn remove_from(&self, all: &mut [AlikePods]) {
        let ObjectRef { namespace, kind, name, .. } = &self.workload;
        let owner = Some(format!("{kind}/{name}"));
        let is_own =
            |pods: &&mut AlikePods| pods.example.namespace == *namespace && pods.example.owner == owner;
        let mut own: Vec<&mut AlikePods> = all.iter_mut().filter(is_own).collect();
        let count: u32 = own.iter().map(|pods| pods.nodes.len() as u32).sum();
        let mut extra = count - unraised(count, self.held, self.lasting);
        for is_pending in [true, false] {
            for pods in &mut own {
                pods.nodes.retain(|node| {
                    let goes = extra > 0 && node.is_empty() == is_pending;
                    extra -= u32::from(goes);
                    !goes
                });
            }
        }
    }
}

async fn raised_workloads(ledger: &Ledger, cluster: &Cluster) -> Result<Vec<RaisedWorkload>, LedgerError> {
    let layers = Lasting::read(Some(ledger), cluster.name(), None).await?;
    if layers.0.is_empty() {
        return Ok(Vec::new());
    }
    let open = ledger.temporary().since(cluster.name(), ledger.now()).await?;
    let loads = ledger.inventory().load_summaries(cluster.name(), "").await?;
    let effects = || open.iter().flat_map(|(_, request)| &request.plan.effects);
    let raised = |LayeredObject { object, .. }: &LayeredObject| {
        let (workload, pointer) = match Scaler::KINDS.contains(&object.kind.as_str()) {
            true => {
                let is_own =
                    |effect: &&MaskedEffect| effect.object.as_ref().is_some_and(|one| one.is_same(object));
                let [min, _] = Scaler::range_pointers(&object.kind);
                (effects().find(is_own)?.workload.clone()?, min)
            }
            false => (object.clone(), Replicas::POINTER.to_string()),
        };
        let held = layers.field(object, &pointer)?.least_for_plan(0);
        // An autoscaler would have its usual pods, and not only its minimum.
        let usual = loads.get(&pod_group(&workload)).filter(|_| !workload.is_same(object));
        let lasting =
            layers.count(object, &pointer, held, 1).max(usual.map_or(0, |load| load.pods.round() as u32));
        Some(RaisedWorkload { workload, held, lasting })
    };
    Ok(layers.0.iter().filter_map(raised).collect())
}

/// The times, in Unix seconds, in which temporary changes have decided the number of pods.
#[derive(Default)]
pub(crate) struct TemporaryTimes(Vec<Range<i64>>);

impl TemporaryTimes {
    /// Reads the changes since a time, of the requests that `count`.
    pub async fn read(
        ledger: Option<&Ledger>,
        cluster: &str,
        since: Timestamp,
        counts: impl Fn(&Request) -> bool,
    ) -> Result<TemporaryTimes, LedgerError> {
        let Some(ledger) = ledger else { return Ok(TemporaryTimes::default()) };
        let all = ledger.temporary().since(cluster, since - SCALE_DOWN).await?;
        let times = all.iter().filter(|(_, request)| counts(request)).map(|(change, _)| time_of(change));
        Ok(TemporaryTimes(times.collect()))
    }

    /// Reads the times in which a `prepare` has raised each workload, by its [`pod_group`].
    pub async fn of_preparations(
        ledger: Option<&Ledger>,
        cluster: &str,
        since: i64,
    ) -> Result<HashMap<String, TemporaryTimes>, LedgerError> {
        let mut times = HashMap::<String, TemporaryTimes>::new();
        let Some((ledger, since)) = ledger.zip(Timestamp::from_second(since).ok()) else { return Ok(times) };
        let all = ledger.temporary().since(cluster, since - SCALE_DOWN).await?;
        for (change, request) in all.iter().filter(|(_, request)| request.ask.action == action_name::PREPARE)
        {
            let effects = request.plan.effects.iter();
            for workload in effects.filter_map(|effect| effect.workload.as_ref().or(effect.object.as_ref())) {
                times.entry(pod_group(workload)).or_default().0.push(time_of(change));
            }
        }
        Ok(times)
    }

    pub fn contain(&self, at: i64) -> bool {
        self.0.iter().any(|time| time.contains(&at))
    }
}

fn time_of(change: &TemporaryChange) -> Range<i64> {
    change.began_at.as_second()..change.ended_at.map_or(i64::MAX, |end| (end + SCALE_DOWN).as_second())
}

/// Returns true if a request changes a workload or its autoscaler.
pub(crate) fn changes_workload(request: &Request, workload: &ObjectRef) -> bool {
    let mut objects =
        request.plan.effects.iter().flat_map(|effect| effect.object.iter().chain(&effect.workload));
    objects.any(|object| object.is_same(workload))
}
