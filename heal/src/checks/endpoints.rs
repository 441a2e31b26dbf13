//! Reports a Service that has lost all its endpoints, or was deleted, while something calls it.
//!
//! The check reads only the inventory, and only namespaces in which the watcher has seen a change.

use super::ENDPOINTS_SOURCE;
use crate::healer::Healer;
use crate::intake::own_alerts;
use cluster::objects::Selector;
use cluster::views::core::{ConfigMap, PodSpec, Service};
use cluster::views::{OfKind, Pod, pod_spec, typed};
use diagnosis::named_services;
use jiff::{SignedDuration, Timestamp};
use ledger::{InventoryFilter, Result, VersionFilter};
use model::event::{self, Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject};
use model::{KnownObject, SeenObjects, Target, WORKLOADS};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use text::json::items;

pub const NO_ENDPOINTS: &str = "NoEndpoints";
const INTERVAL: Duration = Duration::from_secs(5);
/// A controller replaces pods within this time.
const NO_PODS_FOR: SignedDuration = SignedDuration::from_secs(15);
/// A pod that is not ready for longer than this is not just starting.
const UNREADY_FOR: SignedDuration = SignedDuration::from_mins(5);
/// A Service that has had no pods for longer than this has not lost them.
const LATELY: SignedDuration = SignedDuration::from_mins(30);
/// The alert about a deleted Service ends after this time at the latest.
const DELETED_FOR: SignedDuration = SignedDuration::from_hours(24);
/// The search for callers can read all configurations of a cluster.
const CALLERS_STAY: SignedDuration = SignedDuration::from_mins(5);
const MAX_OBJECTS: u32 = 10_000;
const MAX_VERSIONS: u32 = 10;

/// The namespaces of one cluster in which a Service can have lost or regained its endpoints.
#[derive(Default)]
pub(crate) struct Suspects(Mutex<BTreeSet<String>>);

impl Suspects {
    /// Call this after the inventory has stored the objects.
    pub fn note(&self, objects: &SeenObjects, vacated: BTreeSet<String>) {
        let is_suspect = |one: &&KnownObject| {
            one.kind == Service::KIND || WORKLOADS.contains(&one.kind) && one.details.ready == Some(0)
        };
        let changed = objects.seen.iter().map(|one| &one.object).filter(is_suspect);
        self.lock().extend(changed.filter_map(|one| one.namespace.clone()).chain(vacated));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What Petrel remembers about a Service without endpoints.
struct Outage {
    noticed_at: Timestamp,
    /// When Petrel has last looked for a caller, and which one it has found.
    caller: Option<(Timestamp, Option<String>)>,
}

/// Checks the suspects for as long as the watcher of their cluster runs.
pub(crate) async fn follow(healer: &Healer, cluster: &str, suspects: &Suspects) -> ledger::LedgerError {
    let (ledger, source) = (&healer.ledger, format!("{ENDPOINTS_SOURCE}{cluster}"));
    match ledger.signals().active_reports(cluster, &source, ledger.now()).await {
        Ok(active) => suspects.lock().extend(active.into_iter().filter_map(|event| event.subject.namespace)),
        Err(error) => return error,
    }
    let mut outages: BTreeMap<String, BTreeMap<String, Outage>> = BTreeMap::new();
    loop {
        ledger.clock().sleep(INTERVAL).await;
        let mut namespaces = std::mem::take(&mut *suspects.lock());
        namespaces.extend(outages.keys().cloned());
        for namespace in namespaces {
            let check = Check { healer, cluster, namespace: &namespace, source: &source, now: ledger.now() };
            let has_alerts = Box::pin(check.run(outages.entry(namespace.clone()).or_default())).await;
            if let Err(error) = &has_alerts {
                tracing::warn!(%error, cluster, "cannot check the endpoints of Services; trying again");
            }
            suspects.lock().extend(has_alerts.unwrap_or(true).then_some(namespace));
        }
        outages.retain(|_, services| !services.is_empty());
    }
}

struct Check<'a> {
    healer: &'a Healer,
    cluster: &'a str,
    namespace: &'a str,
    source: &'a str,
    now: Timestamp,
}

impl Check<'_> {
    /// Begins and ends the alerts of the namespace. Returns whether it has had any.
    async fn run(&self, outages: &mut BTreeMap<String, Outage>) -> Result<bool> {
        let (ledger, now) = (&self.healer.ledger, self.now);
        let services = self.services().await?;
        let pods = InventoryFilter { gone_since: Some(now - LATELY), ..self.filter(&[Pod::KIND]) };
        let pods = ledger.inventory().list(&pods).await?;
        let (mut found, mut lasting, mut earlier) = (Vec::new(), BTreeSet::new(), std::mem::take(outages));
        for (service, doc) in &services {
            let Some(selector) = Selector::of_service(&typed(doc)) else { continue };
            let mut outage =
                earlier.remove(&service.name).unwrap_or(Outage { noticed_at: now, caller: None });
            let Some(due_at) = outage_due(service, &selector, &pods, outage.noticed_at) else { continue };
            let workload = self.last_workload(service, &selector, &pods).await?;
            let is_news = service.gone_at.is_none_or(|at| at > now - LATELY);
            let Some(workload) = workload.filter(|_| is_news && pods.len() < MAX_OBJECTS as usize) else {
                // An alert stays until the Service has endpoints again, also after its pods are forgotten.
                lasting.insert(self.fingerprint(&service.name));
                continue;
            };
            if now >= due_at {
                let caller = match outage.caller.take().filter(|(at, _)| now < *at + CALLERS_STAY) {
                    Some(known) => known,
                    None => (now, self.caller(&service.name, &workload).await?),
                };
                let Some(name) = &caller.1 else { continue };
                found.push(self.event(service, workload, name, outage.noticed_at));
                outage.caller = Some(caller);
            }
            lasting.insert(self.fingerprint(&service.name));
            outages.insert(service.name.clone(), outage);
        }
        let mut active = ledger.signals().active_reports(self.cluster, self.source, self.now).await?;
        active.retain(|event| event.subject.namespace.as_deref() == Some(self.namespace));
        own_alerts::report(ledger, self.source, &active, found, &lasting, now).await?;
        Ok(!active.is_empty())
    }

    /// Returns the Services with their configurations, also the deleted ones that have no successor.
    async fn services(&self) -> Result<Vec<(KnownObject, Value)>> {
        let filter =
            InventoryFilter { gone_since: Some(self.now - DELETED_FOR), ..self.filter(&[Service::KIND]) };
        let mut all = self.healer.ledger.inventory().with_configurations(&filter, "").await?;
        all.sort_by_key(|(one, _)| (one.name.clone(), Reverse(one.gone_at.unwrap_or(Timestamp::MAX))));
        all.dedup_by(|(later, _), (first, _)| later.name == first.name);
        Ok(all)
    }

    fn filter(&self, kinds: &[&str]) -> InventoryFilter {
        InventoryFilter {
            clusters: vec![self.cluster.into()],
            kinds: kinds.iter().map(|kind| kind.to_string()).collect(),
            namespace: Some(self.namespace.into()),
            limit: MAX_OBJECTS,
            ..InventoryFilter::default()
        }
    }

    /// Returns the workload whose pods the Service has selected last, also with an earlier selector.
    async fn last_workload(
        &self,
        service: &KnownObject,
        selector: &Selector,
        pods: &[KnownObject],
    ) -> Result<Option<event::Workload>> {
        if let Some(workload) = workload_of(selector, pods) {
            return Ok(Some(workload));
        }
        let inventory = self.healer.ledger.inventory();
        let target = Target::new(self.cluster, Some(self.namespace), Service::KIND, &service.name);
        let recent =
            VersionFilter { since: Some(self.now - LATELY), ..VersionFilter::of(&target, MAX_VERSIONS) };
        for version in inventory.versions(&recent).await? {
            let before = inventory.configuration(&target, version.number - 1).await?;
            let workload =
                before.and_then(|before| workload_of(&Selector::of_service(&typed(&before))?, pods));
            if workload.is_some() {
                return Ok(workload);
            }
        }
        Ok(None)
    }

    /// Names something that runs and calls the Service. Returns `None` if the Service may rest.
    async fn caller(&self, service: &str, behind: &event::Workload) -> Result<Option<String>> {
        let inventory = self.healer.ledger.inventory();
        let own = format!("{}/{}", behind.kind, behind.name);
        let all = inventory.list(&self.filter(&[&behind.kind, "HorizontalPodAutoscaler"])).await?;
        let is_own = |one: &KnownObject| one.kind == behind.kind && one.name == behind.name;
        let is_off = all.iter().any(|one| is_own(one) && one.details.desired == Some(0));
        let is_woken_by_keda = |hpa: &KnownObject| {
            hpa.owner.as_deref().is_some_and(|owner| owner.starts_with("ScaledObject/"))
                && hpa.details.scaling.as_ref().is_some_and(|scaling| scaling.workload == own)
        };
        if is_off && all.iter().any(is_woken_by_keda) {
            return Ok(None);
        }
        let beside = self.callers(service, Some(self.namespace), service).await?;
        if let Some(caller) = beside.iter().find(|one| !is_own(one)) {
            return Ok(Some(format!("{} {}", caller.kind, caller.name)));
        }
        // People switch off whole environments at night, and leave their Ingresses.
        let routes = inventory.with_configurations(&self.filter(&["Ingress"]), service).await?;
        if let Some((route, _)) = routes.iter().find(|(_, doc)| !is_off && routes_to(doc, service)) {
            return Ok(Some(format!("Ingress {}", route.name)));
        }
        let all = self.callers(service, None, &format!("{service}.{}", self.namespace)).await?;
        // Readers of this namespace may not know the names in others (G13).
        let is_far = |one: &KnownObject| one.namespace.as_deref() != Some(self.namespace);
        Ok(all.iter().any(is_far).then(|| "a workload in another namespace".into()))
    }

    /// Returns the running workloads whose configuration names the Service, which it writes as `host`.
    async fn callers(&self, service: &str, namespace: Option<&str>, host: &str) -> Result<Vec<KnownObject>> {
        let inventory = self.healer.ledger.inventory();
        let filter = |kinds| InventoryFilter { namespace: namespace.map(String::from), ..self.filter(kinds) };
        let wanted = (self.namespace.to_string(), service.to_string());
        let names_it = |pod: &PodSpec, maps: &[ConfigMap], one: &KnownObject| {
            named_services(pod, maps, one.namespace.as_deref().unwrap_or_default()).contains(&wanted)
        };
        let mut workloads = inventory.with_configurations(&filter(WORKLOADS.names), host).await?;
        workloads.retain(|(one, doc)| names_it(&pod_spec(&doc["spec"]["template"]["spec"]), &[], one));
        let mut found = Vec::from_iter(workloads.into_iter().map(|(one, _)| one));
        let mut maps = inventory.with_configurations(&filter(&[ConfigMap::KIND]), host).await?;
        maps.retain(|(one, doc)| names_it(&Default::default(), &[typed(doc)], one));
        if !maps.is_empty() {
            found.extend(inventory.list(&filter(WORKLOADS.names)).await?.into_iter().filter(|one| {
                maps.iter().any(|(map, _)| {
                    map.namespace == one.namespace && one.details.config_maps.contains(&map.name)
                })
            }));
        }
        found.retain(|one| one.details.desired > Some(0));
        Ok(found)
    }

    fn fingerprint(&self, service: &str) -> Fingerprint {
        let labels = [("namespace", self.namespace), ("service", service)];
        Fingerprint::new(Origin::Event, NO_ENDPOINTS, self.cluster, labels)
    }

    fn event(&self, known: &KnownObject, workload: event::Workload, caller: &str, since: Timestamp) -> Event {
        let service = known.name.as_str();
        let state = if known.gone_at.is_some() { "was deleted" } else { "has no endpoints" };
        let fingerprint = self.fingerprint(service);
        let text = format!("Service {service} {state}, and {caller} calls it.");
        Event {
            id: format!("{fingerprint}/{}", self.now),
            source: self.source.into(),
            origin: Origin::Event,
            name: NO_ENDPOINTS.into(),
            severity: Severity::new(4).unwrap_or(Severity::WARNING),
            state: EventState::Firing,
            started: since,
            ended: None,
            subject: Subject {
                cluster: Some(self.cluster.into()),
                namespace: Some(self.namespace.into()),
                workload: Some(workload),
                ..Subject::default()
            },
            labels: [("namespace".into(), self.namespace.into()), ("service".into(), service.into())].into(),
            annotations: BTreeMap::new(),
            evidence: vec![Evidence { title: "summary".into(), text, link: false }],
            trace: None,
            fingerprint,
        }
    }
}

/// Returns when the lack of endpoints becomes a problem, or `None` if the Service has an endpoint.
/// A Service that was deleted together with its pods is no problem either.
fn outage_due(
    service: &KnownObject,
    selector: &Selector,
    pods: &[KnownObject],
    noticed_at: Timestamp,
) -> Option<Timestamp> {
    let has_ended = |pod: &KnownObject| matches!(pod.details.phase.as_deref(), Some("Succeeded" | "Failed"));
    let live = pods.iter().filter(|pod| pod.gone_at.is_none() && !has_ended(pod));
    let selected = Vec::from_iter(live.filter(|pod| selector.matches_map(&pod.labels)));
    if service.gone_at.is_some() {
        return selected.iter().any(|pod| !pod.details.is_unready).then(|| noticed_at + NO_PODS_FOR);
    }
    let patience = if selected.is_empty() { NO_PODS_FOR } else { UNREADY_FOR };
    selected.iter().all(|pod| pod.details.is_unready).then(|| noticed_at + patience)
}

/// Returns the workload of the newest pod that a selector matches. Jobs end by design.
fn workload_of(selector: &Selector, pods: &[KnownObject]) -> Option<event::Workload> {
    let newest =
        pods.iter().filter(|pod| selector.matches_map(&pod.labels)).max_by_key(|pod| pod.created_at)?;
    let (kind, name) = newest.owner.as_deref()?.split_once('/')?;
    WORKLOADS.contains(kind).then(|| event::Workload { kind: kind.into(), name: name.into() })
}

fn routes_to(ingress: &Value, service: &str) -> bool {
    let paths = items(&ingress["spec"]["rules"]).flat_map(|rule| items(&rule["http"]["paths"]));
    let mut backends = paths.map(|path| &path["backend"]).chain([&ingress["spec"]["defaultBackend"]]);
    backends.any(|backend| backend["service"]["name"] == service)
}
