//! Puts the size, the load and the advice of workloads together.

use super::{LoadError, LoadSource, SizeAdvice, TooLittleHistory, advise};
use crate::lasting::Lasting;
use actions::admission::limit_range::{rules, with_defaults};
use actions::admission::quota::{QuotaUsage, scopes};
use actions::size::{autoscaling, container_size, pod_size};
use cluster::views::core::{Container, LimitRange, ResourceQuota};
use cluster::views::{Hpa, Listing, OfKind, Pod, ReplicaOwner, Scaler, View, Workload, requests};
use connect::metric::pod_group;
use jiff::Timestamp;
use ledger::{InventoryFilter, Ledger, LedgerError};
use model::{
    ContainerSize, Kind, KnownObject, LoadSummary, ObjectRef, QuotaRoom, Resource, Resources, SizeRule,
    WORKLOADS, WorkloadSize,
};
use std::collections::{BTreeMap, HashMap};

const HPA: &str = "HorizontalPodAutoscaler";
const MAX_OBJECTS: u32 = 100_000;

#[derive(Clone, Debug, PartialEq)]
pub struct Sizing {
    pub workload: ObjectRef,
    pub labels: BTreeMap<String, String>,
    /// Without temporary changes.
    pub size: WorkloadSize,
    pub load: LoadSummary,
    pub advice: Result<SizeAdvice, TooLittleHistory>,
}

impl Sizing {
    pub fn new(
        workload: ObjectRef,
        labels: BTreeMap<String, String>,
        size: WorkloadSize,
        mut load: LoadSummary,
    ) -> Sizing {
        if size.autoscaler.is_none() && shares_load(&workload) {
            load.share_among(size.replicas);
        }
        Sizing { advice: advise(&size, &load), workload, labels, size, load }
    }

    pub(crate) fn shares_load(&self) -> bool {
        shares_load(&self.workload)
    }

    /// Returns false for a workload that is stopped until somebody starts it.
    pub fn can_have_pods(&self) -> bool {
        self.size.replicas > 0 || self.size.autoscaler.is_some()
    }

    /// Returns the mean number of pods of a workload with an autoscaler, within its present bounds, or
    /// else its replicas.
    pub fn pods(&self) -> f64 {
        match &self.size.autoscaler {
            Some(scaling) if self.load.hours > 0 => {
                // A standing plan moves the minimum, and the HPA of KEDA has 1 in place of 0.
                let min = if scaling.is_planned || scaling.min == 1 { 0 } else { scaling.min };
                self.load.pods.min(scaling.max.into()).max(min.into())
            }
            _ => f64::from(self.size.replicas),
        }
    }

    /// Returns the requests of all pods.
    pub fn requested(&self) -> Resources {
        self.size.per_pod().times(self.pods())
    }

    /// Returns the mean usage of all pods.
    pub fn used(&self) -> Option<Resources> {
        (self.load.hours > 0).then_some(self.load.mean)
    }

    /// Returns the requests of all pods after the advice.
    pub fn advised(&self) -> Option<Resources> {
        let advice = self.advice.as_ref().ok()?;
        Some(advice.applied_to(&self.size).per_pod().times(self.pods() * advice.pods_factor))
    }

    /// Returns the monthly cost now, and after the advice.
    pub fn costs(&self, prices: &model::Prices) -> (f64, f64) {
        let monthly = |all: Resources| prices.compute(all.cores, all.bytes, self.size.gpus * self.pods());
        let now = self.charged(&self.size, self.pods());
        let after = |advice: &SizeAdvice| {
            self.charged(&advice.applied_to(&self.size), self.pods() * advice.pods_factor)
        };
        (monthly(now), monthly(self.advice.as_ref().map_or(now, after)))
    }

    /// Returns the requests of all pods, but at least their usage of a resource that a container does
    /// not request.
    fn charged(&self, size: &WorkloadSize, pods: f64) -> Resources {
        let requested = size.per_pod().times(pods);
        let [cores, bytes] = Resource::ALL.map(|resource| {
            let lacks = pods > 0.0 && size.containers.iter().any(|one| one.of(resource).request.is_none());
            requested.of(resource).max(if lacks { self.load.mean.of(resource) } else { 0.0 })
        });
        Resources { cores, bytes }
    }
}

/// Returns false if each pod has its own work, such as a shard or a node.
fn shares_load(workload: &ObjectRef) -> bool {
    Kind::of_workload("", &workload.kind).is_some_and(Kind::has_replica_sets)
}

impl LoadSource<'_> {
    /// Reads the pods and the autoscaler of a workload, the rules of its namespace, and its load
    /// before `at`.
    pub async fn sizing(self, workload: &Workload, at: Timestamp) -> Result<Sizing, LoadError> {
        let reference = ObjectRef { uid: None, ..workload.reference() };
        let mut load = Box::pin(self.summary(&reference, at)).await?;
        let pods = workload.pods::<Pod>(self.cluster).await?.items;
        // Advice that overlooks an autoscaler would change the number of pods.
        let owners = match workload.kind.has_replicas() {
            true => Hpa::of_workload::<Hpa>(self.cluster, &reference).await?.complete()?,
            false => Vec::new(),
        };
        let beside = Listing::of(workload.namespace());
        let ranges = Box::pin(self.cluster.views::<LimitRange>(beside)).await?.complete()?;
        let quotas = Box::pin(self.cluster.views::<ResourceQuota>(beside)).await?.complete()?;
        pods.iter().for_each(|pod| add_kills(&mut load, pod, at));
        let template = pod_size(&workload.pod_spec, ranges.iter().flat_map(rules).collect());
        let admitted = workload.admitted_containers(&pods).into_iter();
        let amounts = requests(&workload.pod_spec).into_iter();
        let mut size = WorkloadSize {
            replicas: workload.replicas(),
            gpus: gpus(&amounts.map(|(name, millis)| (name, millis as f64 / 1000.0)).collect()),
            containers: admitted.map(|one| in_next_pod(one, workload, &template.rules)).collect(),
            autoscaler: owners.first().map(autoscaling),
            ..template
        };
        // Only a pod shows the default priority class.
        let mut in_scopes = pods.first().map(|pod| scopes(&pod.spec)).unwrap_or_default();
        in_scopes.extend(scopes(&workload.pod_spec));
        let rooms = |quota| QuotaUsage::of(quota).rooms(workload.kind, &size, &in_scopes);
        size.quotas = quotas.iter().flat_map(rooms).collect();
        let lasting = Lasting::read(self.ledger, self.cluster.name(), workload.namespace()).await?;
        let scaler = owners.into_iter().next().map(|hpa| ReplicaOwner::from(hpa).reference());
        let size = lasting.size(&reference, scaler.as_ref(), size);
        Ok(Sizing::new(reference, workload.meta().labels.clone().unwrap_or_default(), size, load))
    }
}

/// Returns the size of a running container in the next pod, which gets today's defaults.
fn in_next_pod(running: &Container, workload: &Workload, rules: &[SizeRule]) -> ContainerSize {
    let mut size = container_size(running);
    let Some(own) = workload.containers().find(|own| own.name == running.name).map(container_size) else {
        return with_defaults(ContainerSize { is_injected: true, ..size }, rules);
    };
    let default = with_defaults(ContainerSize::default(), rules);
    for resource in Resource::ALL {
        let (own, mut default) = (own.of(resource), default.of(resource));
        default.request = default.request.filter(|_| own.request.is_none());
        default.limit = default.limit.filter(|_| own.limit.is_none());
        size.set(resource, default.or(size.of(resource)));
    }
    size
}

/// Revises the advice of workloads that change together, so that no two take the same room of a quota.
pub fn share_quotas<'a>(all: impl IntoIterator<Item = &'a mut Sizing>) {
    let mut taken: BTreeMap<_, f64> = BTreeMap::new();
    for Sizing { workload, size, load, advice, .. } in all {
        let line = |room: &QuotaRoom| {
            (workload.namespace.clone(), room.quota.clone(), room.resource, room.is_of_limits)
        };
        for room in &mut size.quotas {
            room.amount -= taken.get(&line(room)).unwrap_or(&0.0);
        }
        *advice = advise(size, load);
        let Ok(after) = advice.as_ref().map(|advice| advice.applied_to(size)) else { continue };
        for room in &size.quotas {
            let [now, then] = [&*size, &after].map(|size| {
                let pod = size.of_pod(room.resource);
                if room.is_of_limits { pod.limit } else { pod.request }.unwrap_or(0.0)
            });
            if then > now {
                *taken.entry(line(room)).or_default() +=
                    then * f64::from(room.pods) - now * f64::from(size.replicas);
            }
        }
    }
}

/// Adds the out-of-memory kills before `at` that a pod shows. The history lacks the last hour.
fn add_kills(load: &mut LoadSummary, pod: &Pod, at: Timestamp) {
    for status in pod.containers() {
        let ends = [status.end(), status.last_end()].into_iter().flatten();
        let kills = ends.filter(|end| end.reason.as_deref() == Some("OOMKilled"));
        let mut ages = kills.filter_map(|end| Some(at.duration_since(end.finished_at.as_ref()?.0).as_secs()));
        // A pod in a crash loop soon shows only kills after `at`. They count, so that its advice stays.
        if ages.any(|age| age <= LoadSummary::COVERS)
            && let Some(own) = load.containers.get_mut(status.name())
            && let Some(container) = status.spec()
            && let Some(limit) = container_size(container).memory.limit
        {
            own.killed_at = Some(own.killed_at.map_or(limit, |earlier| earlier.max(limit)));
        }
    }
}

/// Returns the Deployments, StatefulSets, DaemonSets and Rollouts of a cluster or a namespace. Reads
/// only the database. The caller checks who may see them.
pub async fn sizings(
    ledger: &Ledger,
    cluster: &str,
    namespace: Option<&str>,
) -> Result<Vec<Sizing>, LedgerError> {
    let filter = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: WORKLOADS
            .iter()
            .map(Kind::name)
            .chain([HPA, LimitRange::KIND, ResourceQuota::KIND])
            .map(String::from)
            .collect(),
        namespace: namespace.map(String::from),
        limit: MAX_OBJECTS,
        ..InventoryFilter::default()
    };
    let prefix = namespace.map(|namespace| format!("{namespace}/")).unwrap_or_default();
    let (objects, summaries, lasting) = futures::try_join!(
        ledger.inventory().list(&filter),
        ledger.inventory().load_summaries(cluster, &prefix),
        Lasting::read(Some(ledger), cluster, namespace),
    )?;
    Ok(sizings_of(objects, &summaries, &lasting))
}

/// `objects` are the workloads, their HPAs, and the LimitRanges and quotas of their namespaces.
pub(super) fn sizings_of(
    objects: Vec<KnownObject>,
    summaries: &HashMap<String, LoadSummary>,
    lasting: &Lasting,
) -> Vec<Sizing> {
    let (mut scalings, mut workloads) = (HashMap::new(), BTreeMap::new());
    let (mut rules, mut quotas) = (HashMap::<_, Vec<_>>::new(), HashMap::<_, Vec<_>>::new());
    for object in objects {
        let namespace = object.namespace.clone();
        match object.kind.as_str() {
            HPA => {
                let scaler = match object.owner.as_deref().and_then(|owner| owner.split_once('/')) {
                    Some((kind, name)) if Scaler::KINDS.contains(&kind) => {
                        ObjectRef::new("", kind, namespace.as_deref(), name)
                    }
                    _ => ObjectRef::new("", HPA, namespace.as_deref(), &object.name),
                };
                scalings.extend(
                    object.details.scaling.map(|one| ((namespace, one.workload.clone()), (scaler, one))),
                )
            }
            LimitRange::KIND => rules.entry(namespace).or_default().extend(object.details.size_rules),
            ResourceQuota::KIND => quotas.entry(namespace).or_default().push(QuotaUsage::stored(object)),
            kind => drop(workloads.insert((namespace, format!("{kind}/{}", object.name)), object)),
        }
    }
    let sizing = |(key, object): (&(Option<String>, String), &KnownObject)| {
        let KnownObject { kind, namespace, name, labels, details, .. } = object;
        // Placeholders are idle on purpose, so they count as idle nodes and get no advice.
        let kind = Kind::of_workload("", kind).filter(|_| !name.starts_with(actions::nodes::SPARE_PREFIX))?;
        let workload = ObjectRef::new(kind.api_version(), kind.name(), namespace.as_deref(), name.as_str());
        let load = summaries.get(&pod_group(&workload)).cloned().unwrap_or_default();
        let holder =
            details.template_holder.clone().and_then(|holder| workloads.get(&(namespace.clone(), holder)));
        let template = holder.map_or(details, |holder| &holder.details);
        let rules = rules.get(namespace).cloned().unwrap_or_default();
        let defaulted =
            |all: &[ContainerSize]| Vec::from_iter(all.iter().map(|one| with_defaults(one.clone(), &rules)));
        let (scaler, autoscaler) = scalings.remove(key).unzip();
        let mut size = WorkloadSize {
            replicas: details.desired.unwrap_or(0),
            gpus: gpus(&template.requests),
            containers: as_admitted(defaulted(&template.containers), &load),
            init_containers: defaulted(&template.init_containers),
            autoscaler,
            rules,
            quotas: Vec::new(),
        };
        let quotas = quotas.get(namespace).into_iter().flatten();
        size.quotas = quotas.flat_map(|quota| quota.rooms(kind, &size, &template.scopes)).collect();
        let size = lasting.size(&workload, scaler.as_ref(), size);
        Some(Sizing::new(workload, labels.clone(), size, load))
    };
    workloads.iter().filter_map(sizing).collect()
}

/// Adds to a template what only its pods have: injected sidecars, and the values of webhooks.
fn as_admitted(mut containers: Vec<ContainerSize>, load: &LoadSummary) -> Vec<ContainerSize> {
    // The inventory lacks the template of a Rollout that refers to a ReplicaSet or a PodTemplate.
    let has_template = !containers.is_empty();
    for (name, seen) in &load.containers {
        match containers.iter().position(|own| own.name == *name) {
            Some(place) => {
                let own = &mut containers[place];
                (own.cpu, own.memory) = (own.cpu.or(seen.cpu), own.memory.or(seen.memory));
            }
            None if seen.cpu.request.or(seen.memory.request).is_some() => {
                let (cpu, memory) = (seen.cpu, seen.memory);
                containers.push(ContainerSize {
                    name: name.clone(),
                    cpu,
                    memory,
                    heap: None,
                    is_injected: has_template,
                });
            }
            None => {}
        }
    }
    containers
}

fn gpus(requests: &BTreeMap<String, f64>) -> f64 {
    requests.iter().filter(|(name, _)| name.ends_with("/gpu")).fold(0.0, |sum, (_, count)| sum + count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::typed;
    use model::{Allowance, ContainerLoad};
    use serde_json::json;

    #[test]
    fn the_kill_of_a_native_sidecar_counts() {
        let proxy =
            json!({"name": "proxy", "restartPolicy": "Always", "resources": {"limits": {"memory": "64"}}});
        let kill = json!({"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "1970-01-01T00:00:00Z"}});
        let status = json!({"initContainerStatuses": [{"name": "proxy", "lastState": kill}]});
        let containers = [("proxy".to_string(), ContainerLoad::default())].into();
        let mut load = LoadSummary { containers, ..LoadSummary::default() };
        let pod = Pod::from(&json!({"spec": {"initContainers": [proxy]}, "status": status}));
        add_kills(&mut load, &pod, Timestamp::UNIX_EPOCH);
        assert_eq!(load.containers["proxy"].killed_at, Some(64.0));
    }

    #[test]
    fn a_pod_without_requests_costs_what_it_uses() {
        let cost = |request: Option<f64>| {
            let app = ContainerSize { cpu: Allowance { request, limit: None }, ..ContainerSize::default() };
            let size = WorkloadSize { replicas: 2, containers: vec![app], ..WorkloadSize::default() };
            let load = LoadSummary {
                hours: 5,
                mean: Resources { cores: 3.0, bytes: 0.0 },
                ..LoadSummary::default()
            };
            let web = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web");
            let prices = model::Prices { core_hour: 1.0, ..model::Prices::default() };
            Sizing::new(web, BTreeMap::new(), size, load).costs(&prices).0 / 730.0
        };
        assert_eq!([None, Some(0.5)].map(cost), [3.0, 1.0]);
    }

    #[test]
    fn the_next_pod_gets_the_defaults_of_today() {
        let app = |resources| json!({"name": "app", "resources": resources});
        let template = json!({"spec": {"containers": [app(json!({"requests": {"cpu": "1"}}))]}});
        let workload = Workload::of(Kind::Deployment, &json!({"spec": {"template": template}}));
        let range = json!({"spec": {"limits": [{"type": "Container", "default": {"cpu": "2"}}]}});
        let running = typed(&app(json!({"requests": {"cpu": "1"}, "limits": {"cpu": "4"}})));
        let next = in_next_pod(&running, &workload, &rules(&typed(&range)));
        assert_eq!(next.cpu, Allowance { request: Some(1.0), limit: Some(2.0) });
    }
}
