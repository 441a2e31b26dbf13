//! Warns if a ResourceQuota or a LimitRange refuses new pods.
//! The warnings are notes, which the digest of a plan ignores. So usage can change after approval.

use super::limit_range::{self, containers};
use crate::admission::limit_range::rules;
use crate::admission::quota::{bound_of, counts, selector};
use cluster::objects::spec::has_same_spec;
use cluster::views::core::{LimitRange, PodSpec, ResourceQuota};
use cluster::views::{Bound, Listing, OfKind, Pod, View, Workload};
use cluster::views::{amount_of, limits, millis, requests};
use cluster::{Cluster, ClusterError};
use model::{BlastRadius, Danger, Kind, Note, ObjectRef, SizeRule};
use serde_json::Value;

/// Maximum number of objects of one kind that are read in a namespace.
const MAX_OBJECTS: u32 = 100;
/// Maximum number of quotas that are read in a whole cluster.
const MAX_IN_CLUSTER: u32 = 10_000;

/// The quotas of a namespace.
struct Quotas {
    all: Vec<ResourceQuota>,
    /// The rules of its LimitRanges, whose defaults can change what the quotas say about a pod.
    rules: Vec<SizeRule>,
}

impl Quotas {
    /// Reads the LimitRanges only if they can matter for `pods`.
    async fn read(
        cluster: &Cluster,
        namespace: Option<&str>,
        pods: &[&PodSpec],
        blast: &mut BlastRadius,
    ) -> Quotas {
        let all: Vec<ResourceQuota> = list(cluster, namespace, blast).await;
        let needs_rules = all.iter().any(|quota| pods.iter().any(|pod| depends_on_defaults(quota, pod)));
        let ranges = if needs_rules { list(cluster, namespace, blast).await } else { Vec::new() };
        Quotas { all, rules: ranges.iter().flat_map(rules).collect() }
    }

    /// Returns the quotas that count a pod.
    fn of<'a>(&'a self, pod: &'a PodSpec) -> impl Iterator<Item = &'a ResourceQuota> {
        self.all.iter().filter(move |quota| counts(quota, pod, &self.rules))
    }

    /// Returns a warning if a quota demands a request or limit that new pods lack. For a template,
    /// the warning is not serious, because a webhook may add what it lacks.
    fn missing_amount(&self, pod: &PodSpec) -> Option<Danger> {
        self.of(pod).find_map(|quota| missing_amount(quota, &self.rules, pod))
    }
}

fn depends_on_defaults(quota: &ResourceQuota, pod: &PodSpec) -> bool {
    !selector(quota).0.is_empty() || missing_amount(quota, &[], pod).is_some()
}

/// Adds a note for each quota that refuses `added` more pods of a template. `size` is such a pod
/// with what admission adds to it.
pub async fn warn_of_more(
    cluster: &Cluster,
    namespace: Option<&str>,
    [template, size]: [&PodSpec; 2],
    added: u32,
    blast: &mut BlastRadius,
) {
    let quotas = Quotas::read(cluster, namespace, &[template], blast).await;
    let shortages = quotas.of(size).filter_map(|quota| shortage(quota, size, added));
    let missing = quotas.missing_amount(template).map(Note::Danger);
    shortages.chain(missing).for_each(|note| add_note(note, blast));
}

/// Adds a note for each quota that has no room for all these pods together. Each entry is a pod, and
/// how many of it are added.
pub async fn warn_of_total(
    cluster: &Cluster,
    namespace: &str,
    added: &[(&PodSpec, u32)],
    blast: &mut BlastRadius,
) {
    let pods: Vec<&PodSpec> = added.iter().map(|(pod, _)| *pod).collect();
    let quotas = Quotas::read(cluster, Some(namespace), &pods, blast).await;
    for quota in &quotas.all {
        let counted: Vec<_> =
            added.iter().copied().filter(|(pod, _)| counts(quota, pod, &quotas.rules)).collect();
        blast.notes.extend(total_shortage(quota, &counted));
    }
}

fn total_shortage(quota: &ResourceQuota, added: &[(&PodSpec, u32)]) -> Option<Note> {
    let lacking = free(quota).filter_map(|(name, free)| {
        let need: i128 = added.iter().map(|(pod, count)| usage(pod, name, 1) * i128::from(*count)).sum();
        let units = (need - free) as f64 / 1000.0;
        let more = match name.ends_with("memory") || name.ends_with("storage") {
            true => format!("{:.0}Mi", (units / f64::from(1 << 20)).ceil()),
            false => units.to_string(),
        };
        (need > free.max(0)).then(|| format!("{name} by {more}"))
    });
    let lacking: Vec<String> = lacking.collect();
    (!lacking.is_empty())
        .then(|| Note::QuotaTooSmall { quota: quota.name().to_string(), amounts: lacking.join(", and ") })
}

/// Like [`warn_of_more`], for an object that creates pods but has no replicas, such as a Job.
/// `before` is null for a new object.
pub async fn warn_of_pods_of(
    cluster: &Cluster,
    object: &ObjectRef,
    [before, after]: [&Value; 2],
    blast: &mut BlastRadius,
) {
    let Some((spec, added)) = added_pods(object, before, after) else { return };
    warn_of_more(cluster, object.namespace.as_deref(), [&spec; 2], added, blast).await;
}

/// Returns the spec and the number of the pods that such an object adds, if it adds any.
fn added_pods(object: &ObjectRef, before: &Value, after: &Value) -> Option<(PodSpec, u32)> {
    if object.kind == Kind::Pod {
        return before.is_null().then(|| (Pod::from(after).spec, 1));
    }
    let (old, new) = (Workload::at(object, before), Workload::at(object, after)?);
    let added = match new.kind {
        Kind::DaemonSet => old.is_none().into(),
        Kind::Job => new.replicas().saturating_sub(old.map_or(0, |old| old.replicas())),
        Kind::CronJob if !has_same_spec(before, after) => new.replicas(),
        _ => 0,
    };
    (added > 0).then_some((new.pod_spec, added))
}

/// Warns if a quota would refuse to bring back the pods that a temporary change removes.
pub async fn warn_of_return(cluster: &Cluster, workload: &Workload, blast: &mut BlastRadius) {
    let pod = Pod { metadata: workload.metadata.clone(), spec: workload.pod_spec.clone(), ..Pod::default() };
    for warning in replacement_warnings(cluster, pod, blast).await {
        blast.notes.push(Note::MayNotReturn { warning });
    }
}

fn add_note(note: Note, blast: &mut BlastRadius) {
    if !blast.notes.contains(&note) {
        blast.notes.push(note);
    }
}

/// Returns a warning if a quota limits CPU or memory that a container does not set, and that no
/// LimitRange has a default for. Kubernetes refuses such a pod, however much room the quota has.
fn missing_amount(quota: &ResourceQuota, rules: &[SizeRule], pod: &PodSpec) -> Option<Danger> {
    // Kubernetes does not check the containers of a pod that has resources of its own.
    if pod.resources.as_ref().is_some_and(|own| *own != Default::default()) {
        return None;
    }
    quota.spec.as_ref()?.hard.as_ref()?.keys().find_map(|name| {
        let (bound, resource) =
            bound_of(name).filter(|(_, resource)| matches!(*resource, "cpu" | "memory"))?;
        // A limit also serves as the request.
        let container = containers(pod)
            .find(|one| bound.of(one, resource).or(Bound::Limit.of(one, resource)).is_none())?;
        let has_default = |rule: &SizeRule| {
            let default = if bound == Bound::Request { rule.default.request } else { rule.default.limit };
            rule.resource.name() == resource && default.is_some()
        };
        let (quota, container) = (quota.name(), limit_range::container_name(&container.name));
        (!rules.iter().any(has_default)).then(|| Danger::QuotaDemands {
            quota: quota.into(),
            amount: name.clone(),
            container: container.to_string(),
        })
    })
}

/// Returns true if a LimitRange has a default for a request that a workload's container lacks.
pub async fn may_get_default_requests(
    cluster: &Cluster,
    workload: &Workload,
    blast: &mut BlastRadius,
) -> bool {
    let ranges: Vec<LimitRange> = list(cluster, workload.namespace(), blast).await;
    let all_bounds = ranges.iter().flat_map(|range| &range.spec).flat_map(|spec| &spec.limits);
    all_bounds.flat_map(|bounds| bounds.default_request.iter().flatten()).any(|(resource, _)| {
        // If a container has only a limit, Kubernetes uses it as the request.
        workload.containers().any(|one| Bound::BOTH.iter().all(|bound| bound.of(one, resource).is_none()))
    })
}

/// Returns warnings about the quotas that refuse to replace a pod.
pub async fn replacement_warnings(
    cluster: &Cluster,
    pod: impl Into<Pod>,
    blast: &mut BlastRadius,
) -> Vec<Danger> {
    let pod = pod.into();
    let quotas = Quotas::read(cluster, pod.namespace(), &[&pod.spec], blast).await;
    let exceeded = quotas.of(&pod.spec).filter_map(|quota| replacement_warning(quota, &pod.spec));
    exceeded.chain(quotas.missing_amount(&pod.spec)).collect()
}

/// Warns if a quota refuses to replace any of these pods. Names neither, because some readers of
/// the request may not see all namespaces (G13).
pub async fn warn_of_evictions(cluster: &Cluster, pods: &[Pod], blast: &mut BlastRadius) {
    match eviction_problem(cluster, pods).await {
        Ok(Some(problem)) => {
            blast.add_serious_warning(problem);
        }
        Ok(None) => {}
        Err(error) => {
            blast.notes.push(Note::AdmissionUnread { kind: ResourceQuota::KIND, why: error.to_string() })
        }
    }
}

async fn eviction_problem(cluster: &Cluster, pods: &[Pod]) -> Result<Option<Danger>, ClusterError> {
    let all = Listing::default().at_most(MAX_IN_CLUSTER);
    let quotas: Vec<ResourceQuota> = cluster.views(all).await?.items;
    let pairs = || {
        quotas.iter().flat_map(|quota| {
            let beside = pods.iter().filter(|pod| pod.namespace() == quota.namespace());
            // A running pod has its defaults.
            beside.filter(|pod| counts(quota, &pod.spec, &[])).map(move |pod| (quota, &pod.spec))
        })
    };
    if pairs().any(|(quota, spec)| replacement_warning(quota, spec).is_some()) {
        return Ok(Some(Danger::SomeQuotaExceeded));
    }
    let lacking: Vec<_> =
        pairs().filter(|(quota, spec)| missing_amount(quota, &[], spec).is_some()).collect();
    let ranges: Vec<LimitRange> =
        if lacking.is_empty() { Vec::new() } else { cluster.views(all).await?.items };
    let is_refused = lacking.into_iter().any(|(quota, spec)| {
        let own: Vec<_> =
            ranges.iter().filter(|range| range.namespace() == quota.namespace()).flat_map(rules).collect();
        missing_amount(quota, &own, spec).is_some()
    });
    Ok(is_refused.then_some(Danger::SomeQuotaDemands))
}

/// Returns a warning if a resource that the pod uses is above its limit in the quota.
fn replacement_warning(quota: &ResourceQuota, pod: &PodSpec) -> Option<Danger> {
    let (resource, _) = free(quota).find(|(resource, free)| *free < 0 && usage(pod, resource, 1) > 0)?;
    Some(Danger::QuotaExceeded { quota: quota.name().into(), resource: resource.to_string() })
}

/// Returns what is left of each resource of a quota, in thousandths of a unit.
fn free(quota: &ResourceQuota) -> impl Iterator<Item = (&str, i128)> {
    quota.status.iter().flat_map(|status| {
        let used = |name: &str| amount_of(&status.used, name).map_or(0, millis);
        status.hard.iter().flatten().map(move |(name, hard)| (name.as_str(), millis(hard) - used(name)))
    })
}

/// Lists a kind in a namespace. Adds a note if objects are missing from the list.
async fn list<T: OfKind>(cluster: &Cluster, namespace: Option<&str>, blast: &mut BlastRadius) -> Vec<T> {
    let (items, unknown) = match cluster.views(Listing::of(namespace).at_most(MAX_OBJECTS)).await {
        Ok(list) => (list.items, list.unknown),
        Err(error) => (Vec::new(), Some(error.to_string())),
    };
    if let Some(why) = unknown {
        add_note(Note::AdmissionUnread { kind: T::KIND, why }, blast);
    }
    items
}

/// Adds a note for each quota or LimitRange that refuses the changed requests or limits of replaced
/// pods. `blast` counts the pods that the rollout replaces.
pub async fn warn_of_new_size(
    cluster: &Cluster,
    before: &Workload,
    after: &Workload,
    blast: &mut BlastRadius,
) {
    let (old, new) = (&before.pod_spec, &after.pod_spec);
    if requests(old) == requests(new) && limits(old) == limits(new) {
        return;
    }
    let quotas = Quotas::read(cluster, after.namespace(), &[new], blast).await;
    for quota in quotas.of(new) {
        let freed = Some(old).filter(|old| counts(quota, old, &quotas.rules));
        if let Some(note) = growth_shortage(quota, freed, new, blast.pods) {
            blast.notes.push(Note::MayNotBeReplaced { note: Box::new(note) });
        }
    }
    warn_of_limit_ranges(cluster, after, blast).await;
}

/// Adds a note for each LimitRange that refuses the pods of a workload.
pub async fn warn_of_limit_ranges(cluster: &Cluster, workload: &Workload, blast: &mut BlastRadius) {
    let ranges = list(cluster, workload.namespace(), blast).await;
    blast.notes.extend(limit_range::refusals(&ranges, &workload.pod_spec));
}

/// Warns of each quota that refuses the new pods of a rollout, or has no room for its surge pods.
/// `workload` is the object after the change. `blast` counts the pods that the rollout replaces.
pub async fn warn_of_surge(cluster: &Cluster, workload: &Workload, blast: &mut BlastRadius) {
    if blast.pods == 0 {
        return;
    }
    let (added, pod) = (surge(workload, blast.pods), &workload.pod_spec);
    let quotas = Quotas::read(cluster, workload.namespace(), &[pod], blast).await;
    if let Some(note) = quotas.missing_amount(pod) {
        add_note(Note::Danger(note), blast);
    }
    for quota in quotas.of(pod) {
        if let Some(warning) = replacement_warning(quota, pod) {
            blast.add_serious_warning(warning);
        } else if let Some(note) = shortage(quota, pod, added) {
            blast.notes.push(Note::MaySlowRollout { note: Box::new(note) });
        }
    }
}

/// Returns how many additional pods a rollout starts while it replaces this many pods.
fn surge(workload: &Workload, replaced: u32) -> u32 {
    workload.strategy.surge(workload.declared_replicas.unwrap_or(replaced)).min(replaced)
}

fn shortage(quota: &ResourceQuota, pod: &PodSpec, added: u32) -> Option<Note> {
    // A pod without the resource gets a default from a LimitRange. Assume the smallest amount.
    describe_shortage(quota, added, "additional", |name| usage(pod, name, 1))
}

/// Returns a note if a quota has no room to replace this many pods of spec `old` with spec `new`.
/// `old` is `None` if the quota does not count the old pods.
fn growth_shortage(
    quota: &ResourceQuota,
    old: Option<&PodSpec>,
    new: &PodSpec,
    replaced: u32,
) -> Option<Note> {
    describe_shortage(quota, replaced, "larger", |name| {
        usage(new, name, 0) - old.map_or(0, |old| usage(old, name, 0))
    })
}

/// Returns how much a pod uses of the quota resource `name`, in thousandths of a unit. Returns
/// `unset` for CPU or memory that the pod does not set.
fn usage(pod: &PodSpec, name: &str, unset: i128) -> i128 {
    let (amounts, resource) = match bound_of(name) {
        Some((Bound::Request, "pods" | "count/pods")) => return 1000,
        Some((Bound::Request, resource)) => (requests(pod), resource),
        Some((Bound::Limit, resource)) => (limits(pod), resource),
        None => return 0,
    };
    let default = if matches!(resource, "cpu" | "memory") { unset } else { 0 };
    amounts.get(resource).copied().unwrap_or(default)
}

/// Returns a note if a quota has no room for this many pods. The note names the scarcest resource.
/// `need` returns how much of a resource each pod adds to the usage of the quota.
fn describe_shortage(
    quota: &ResourceQuota,
    pods: u32,
    adjective: &'static str,
    need: impl Fn(&str) -> i128,
) -> Option<Note> {
    let rooms =
        free(quota).filter_map(|(name, free)| Some((free.max(0).checked_div(need(name).max(0))?, name)));
    let (room, resource) = rooms.min()?;
    let (quota, resource) = (quota.name().to_string(), resource.to_string());
    (room < i128::from(pods)).then_some(Note::QuotaRoom { quota, resource, room, wanted: pods, adjective })
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::typed;
    use serde_json::json;

    #[test]
    fn a_quota_that_holds_each_workload_can_be_too_small_for_their_sum() {
        let status =
            json!({"hard": {"requests.cpu": "10", "pods": "50"}, "used": {"requests.cpu": "4", "pods": "4"}});
        let quota: ResourceQuota = typed(&json!({"metadata": {"name": "shop"}, "status": status}));
        let pod: PodSpec = typed(&json!({"containers": [{"resources": {"requests": {"cpu": "500m"}}}]}));
        assert_eq!(total_shortage(&quota, &[(&pod, 12)]), None);
        assert_eq!(
            total_shortage(&quota, &[(&pod, 12), (&pod, 3)]).map(|note| note.to_string()).as_deref(),
            Some("quota shop will refuse some of the pods; raise its requests.cpu by 1.5")
        );
    }

    #[test]
    fn a_full_quota_allows_a_replacement_but_an_exceeded_one_does_not() {
        let quota = |used: &str| json!({"status": {"hard": {"pods": "2"}, "used": {"pods": used}}});
        assert!(replacement_warning(&typed(&quota("2")), &PodSpec::default()).is_none());
        assert!(replacement_warning(&typed(&quota("3")), &PodSpec::default()).is_some());
    }

    #[test]
    fn a_quota_without_room_is_named_with_its_scarcest_resource() {
        let resources =
            json!({"requests": {"cpu": "500m"}, "limits": {"memory": "1Gi", "nvidia.com/gpu": "1"}});
        let pod = json!({"containers": [{"resources": resources}]});
        for (name, hard, used, room) in [
            ("pods", "4", "3", Some(1)),
            ("pods", "5", "3", None),
            ("cpu", "2", "1200m", Some(1)),
            ("requests.cpu", "2", "3", Some(0)),
            ("limits.memory", "4Gi", "3Gi", Some(1)),
            ("limits.cpu", "2", "2", Some(0)),
            ("requests.nvidia.com/gpu", "2", "1", Some(1)),
            ("requests.storage", "1Gi", "2Gi", None),
            ("services", "1", "1", None),
        ] {
            let status = json!({"hard": {"count/pods": "9", name: hard}, "used": {name: used}});
            let quota = json!({"metadata": {"name": "team"}, "status": status});
            let note = |room: u32| format!("quota team ({name}) has room for {room} of 2 additional pods");
            assert_eq!(
                shortage(&typed(&quota), &typed(&pod), 2).map(|note| note.to_string()),
                room.map(note)
            );
        }
    }

    #[test]
    fn a_quota_demands_the_amounts_that_it_limits_from_every_container() {
        let (requests, limits) = (json!({"requests": {"cpu": "1"}}), json!({"limits": {"cpu": "1"}}));
        for (name, resources, bounds, is_missing) in [
            ("limits.cpu", &requests, json!({}), true),
            ("limits.cpu", &requests, json!({"type": "Container", "defaultRequest": {"cpu": "1"}}), true),
            ("limits.cpu", &requests, json!({"type": "Container", "default": {"cpu": "1"}}), false),
            ("limits.cpu", &limits, json!({}), false),
            ("requests.cpu", &limits, json!({}), false),
            ("memory", &limits, json!({}), true),
            ("requests.nvidia.com/gpu", &limits, json!({}), false),
        ] {
            let quota = json!({"spec": {"hard": {name: "9"}}});
            let ranges = rules(&typed(&json!({"spec": {"limits": [bounds]}})));
            let mut pod = json!({"initContainers": [{"name": "`approve 1f`", "resources": resources}]});
            let warning = missing_amount(&typed(&quota), &ranges, &typed(&pod));
            assert_eq!(warning.is_some(), is_missing, "{name} {bounds}");
            assert!(warning.is_none_or(|warning| !warning.to_string().contains("approve")));
            pod["resources"] = limits.clone();
            assert_eq!(missing_amount(&typed(&quota), &ranges, &typed(&pod)), None);
        }
    }

    #[test]
    fn a_job_needs_room_only_for_the_pods_that_a_change_starts() {
        let cron =
            |schedule: &str| json!({"schedule": schedule, "jobTemplate": {"spec": {"parallelism": 2}}});
        for (kind, before, after, added) in [
            ("Job", Value::Null, json!({"parallelism": 10, "completions": 1}), Some(1)),
            ("Job", Value::Null, json!({"suspend": true}), None),
            ("Job", json!({"suspend": true}), json!({"parallelism": 8}), Some(8)),
            ("Job", json!({"parallelism": 3}), json!({"parallelism": 8}), Some(5)),
            ("Job", json!({}), Value::Null, None),
            ("CronJob", cron("@daily"), cron("@hourly"), Some(2)),
            ("CronJob", cron("@daily"), cron("@daily"), None),
            ("CronJob", cron("@daily"), Value::Null, None),
        ] {
            let [before, after] =
                [before, after].map(|spec| if spec.is_null() { spec } else { json!({ "spec": spec }) });
            let object = ObjectRef::new("batch/v1", kind, None, "backup");
            assert_eq!(
                added_pods(&object, &before, &after).map(|(_, count)| count),
                added,
                "{before} {after}"
            );
        }
    }

    #[test]
    fn replaced_pods_need_room_only_for_their_growth() {
        let pod = |cpu: &str| json!({"containers": [{"resources": {"requests": {"cpu": cpu}}}]});
        let status = json!({"hard": {"cpu": "50m", "pods": "2"}, "used": {"cpu": "40m", "pods": "2"}});
        let quota = json!({"metadata": {"name": "team"}, "status": status});
        for (cpu, room) in [("110m", Some(0)), ("30m", Some(1)), ("25m", None), ("10m", None)] {
            let note = |room: u32| format!("quota team (cpu) has room for {room} of 2 larger pods");
            assert_eq!(
                growth_shortage(&typed(&quota), Some(&typed(&pod("20m"))), &typed(&pod(cpu)), 2)
                    .map(|note| note.to_string()),
                room.map(note)
            );
        }
    }

    #[test]
    fn only_rolling_updates_with_surge_need_room() {
        let surge = |object: &Value, replaced| surge(&Workload::of(Kind::Deployment, object), replaced);
        let rolling = json!({"rollingUpdate": {"maxSurge": "25%"}});
        let deployment = json!({"spec": {"replicas": 5, "strategy": rolling}});
        assert_eq!([5, 0].map(|replaced| surge(&deployment, replaced)), [2, 0]);
        assert_eq!(surge(&json!({"spec": {"updateStrategy": rolling}}), 12), 3);
        assert_eq!(surge(&json!({"spec": {"replicas": 5, "strategy": {"type": "Recreate"}}}), 5), 0);
    }
}
