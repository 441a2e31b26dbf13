//! A snapshot, sorted by workload.

mod address;
mod history;
mod logs;
mod onset;
mod ownership;
pub(crate) mod pod;
mod workload;

pub(crate) use address::Address;
pub use address::named_services;
pub(crate) use logs::{Complaint, Sign};
pub(crate) use pod::{PodExt, Run};
pub(crate) use workload::Workload;

use crate::snapshot::Event;
use crate::{Change, ChangeKind, LogSource, ObjectRef, Scope, Snapshot};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{ContainerPort, Pod, Service, ServicePort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kind::{Kind, WORKLOADS};
use std::collections::{BTreeMap, BTreeSet};

/// The API server keeps events this long by default.
pub(crate) const LATELY: SignedDuration = SignedDuration::from_hours(1);

pub(crate) struct Scene<'a> {
    pub snapshot: &'a Snapshot,
    pub workloads: Vec<Workload<'a>>,
    /// By Service, the positions of the workloads that it leads to, or was meant to.
    behind: BTreeMap<&'a ObjectRef, Vec<usize>>,
}

impl<'a> Scene<'a> {
    pub fn new(snapshot: &'a Snapshot) -> Self {
        let mut scene = Self { snapshot, workloads: ownership::workloads(snapshot), behind: BTreeMap::new() };
        for workload in &mut scene.workloads {
            let id = &workload.id;
            let map = |name: &str| snapshot.objects.config_maps.get(&id.sibling("ConfigMap", name));
            let mut addresses = address::addresses(workload.spec, &id.namespace, map);
            addresses.retain(|one| !address::is_telemetry(one.setting) && !address::is_telemetry(one.host));
            workload.addresses = addresses;
        }
        scene.assign_services();
        for one in &scene.workloads {
            for service in one.services.iter().chain(&one.lost_services) {
                scene.behind.entry(*service).or_default().push(one.position);
            }
        }
        for at in 0..scene.workloads.len() {
            let pods = scene.workloads[at].pods.iter();
            let back_offs = pods.filter_map(|pod| Some((pod.id(), onset::back_off(scene.pod_events(pod))?)));
            scene.workloads[at].back_offs = back_offs.collect();
            scene.workloads[at].complaints = logs::complaints(&scene.workloads[at], &scene);
            scene.workloads[at].callees = scene.find_callees(&scene.workloads[at]);
        }
        scene
    }

    /// Newest first.
    pub fn events(&self, about: &ObjectRef) -> impl Iterator<Item = &'a Event> + use<'a, '_> {
        let snapshot = self.snapshot;
        let mut events = snapshot.objects.events_about(about);
        events.retain(|one| snapshot.now.duration_since(one.last) <= LATELY);
        events.sort_by_key(|one| std::cmp::Reverse(one.last));
        events.into_iter()
    }

    /// Newest first. The pods of a StatefulSet have the names of their predecessors.
    pub fn pod_events(&self, pod: &'a Pod) -> impl Iterator<Item = &'a Event> + use<'a, '_> {
        self.events(&pod.id())
            .filter(|event| event.uid.as_ref().zip(pod.metadata.uid.as_ref()).is_none_or(|(a, b)| a == b))
    }

    /// Returns the workloads that a Service leads to, or was meant to.
    pub fn behind(&self, service: &ObjectRef) -> impl Iterator<Item = &Workload<'a>> {
        self.behind.get(service).into_iter().flatten().map(|at| &self.workloads[*at])
    }

    /// Returns the workloads that call this one, and that have pods.
    pub fn callers(&self, callee: &Workload<'_>) -> impl Iterator<Item = &Workload<'a>> {
        let at = callee.position;
        self.workloads.iter().filter(move |one| one.callees.contains(&at) && one.has_pods())
    }

    /// Returns the failed connections to a Service, from the logs of all workloads.
    pub fn complaints_about(&self, service: &ObjectRef) -> impl Iterator<Item = &Complaint<'a>> {
        self.workloads.iter().flat_map(|one| &one.complaints).filter(move |one| one.service == Some(service))
    }

    /// Whether an Ingress, a route, an address or a log leads to a Service.
    pub fn is_used(&self, service: &ObjectRef) -> bool {
        let names_it =
            |one: &Workload<'_>| one.has_pods() && one.addresses.iter().any(|one| one.service == *service);
        self.snapshot.objects.routes.values().flatten().any(|(backend, _)| backend == service)
            || self.workloads.iter().any(names_it)
            || self.complaints_about(service).next().is_some()
    }

    /// Whether a Service is known to have no endpoints, if no workload of the snapshot serves it.
    pub fn is_empty(&self, id: &ObjectRef) -> bool {
        let is_own = |labels: pod::Labels<'_>| {
            labels.and_then(|labels| labels.get("kubernetes.io/service-name")) == Some(&id.name)
        };
        let slices =
            self.snapshot.objects.slices.iter().filter(|(slice, one)| {
                slice.namespace == id.namespace && is_own(one.metadata.labels.as_ref())
            });
        let counts = Vec::from_iter(slices.map(|(_, slice)| slice.endpoints.iter().flatten().count()));
        match counts.is_empty() {
            true => ["Pod", "EndpointSlice"].iter().any(|kind| self.snapshot.is_listed(kind, &id.namespace)),
            false => counts.iter().all(|count| *count == 0),
        }
    }

    /// Returns the deletion of a workload, or of the one that is named like a Service.
    pub fn deletion_behind(&self, id: &ObjectRef) -> Option<&'a Change> {
        let is_meant = |gone: &ObjectRef| {
            let is_namesake = (&gone.namespace, &gone.name) == (&id.namespace, &id.name);
            WORKLOADS.contains(&gone.kind) && (gone == id || id.kind == Kind::Service && is_namesake)
        };
        let deletions = self.snapshot.changes.iter().filter(|one| one.kind == ChangeKind::Deletion);
        // A Rollout can have replaced the Deployment.
        let has_successor = |gone: &ObjectRef| {
            self.workloads.iter().any(|one| {
                one.controller.is_some() && (&one.id.namespace, &one.id.name) == (&gone.namespace, &gone.name)
            })
        };
        deletions.filter(|one| is_meant(&one.object) && !has_successor(&one.object)).max_by_key(|one| one.at)
    }

    pub fn in_scope(&self) -> impl Iterator<Item = &Workload<'a>> {
        self.workloads.iter().filter(|one| match &self.snapshot.scope {
            Scope::Namespace(namespace) => one.id.namespace == *namespace,
            Scope::Workload(_) => one.is_subject(),
        })
    }

    /// Returns the workloads of the scope and all that they call, nearest first.
    pub fn relevant(&self) -> Vec<&Workload<'a>> {
        let mut found = Vec::from_iter(self.in_scope());
        let mut seen = BTreeSet::from_iter(found.iter().map(|one| one.position));
        let mut next = 0;
        while let Some(caller) = found.get(next).copied() {
            found.extend(caller.callees.iter().filter(|at| seen.insert(**at)).map(|at| &self.workloads[*at]));
            next += 1;
        }
        found
    }

    pub fn objects_to_read(&self) -> BTreeSet<ObjectRef> {
        let mut wanted = BTreeSet::new();
        for workload in self.relevant() {
            let specs = workload.pods.iter().map(|pod| pod.spec()).chain([workload.spec]);
            let references = specs.flat_map(pod::references).filter(|one| one.kind != "Secret");
            wanted.extend(references.map(|one| workload.id.sibling(one.kind, one.name)));
            wanted.extend(workload.addresses.iter().map(|one| one.service.clone()));
            wanted.extend(workload.doubtful_nodes().into_iter().map(ObjectRef::node));
        }
        wanted.retain(|id| !self.snapshot.contains(id) && !self.snapshot.is_absent(id));
        wanted
    }

    /// One pod stands for its workload: a failing one if there is any.
    pub fn logs_to_read(&self) -> Vec<LogSource> {
        let relevant = self.relevant();
        let subjects = BTreeSet::from_iter(self.in_scope().map(|one| one.position));
        let callers =
            self.workloads.iter().filter(|one| one.has_pods() && !one.callees.is_disjoint(&subjects));
        let mut sources = Vec::new();
        for workload in relevant.into_iter().chain(callers) {
            let started = workload.pods.iter().filter(|pod| pod.runs().any(|run| run.has_run()));
            let Some(pod) = started.min_by_key(|pod| (!workload.is_troubled(pod), pod.is_ready())) else {
                continue;
            };
            for (place, run) in pod.runs().filter(|run| run.has_run() && !run.has_completed()).enumerate() {
                let is_failing = run.is_failing(self.snapshot.now);
                let rank = (!is_failing && run.status.ready, !workload.is_subject(), place > 0);
                let source = |previous| LogSource {
                    namespace: workload.id.namespace.clone(),
                    pod: pod.id().name,
                    container: run.name().into(),
                    previous,
                };
                sources.push((rank, source(false)));
                sources.extend((is_failing && run.status.restart_count > 0).then(|| (rank, source(true))));
            }
        }
        sources.sort_by_key(|(rank, _)| *rank);
        let mut seen = BTreeSet::new();
        sources.into_iter().map(|(_, source)| source).filter(|source| seen.insert(source.clone())).collect()
    }

    fn assign_services(&mut self) {
        let mut lost = Vec::new();
        let mut by_label = BTreeMap::<(&String, &String), BTreeSet<usize>>::new();
        if !self.snapshot.objects.services.is_empty() {
            for one in &self.workloads {
                for label in one.label_sets().flatten().flatten() {
                    by_label.entry(label).or_default().insert(one.position);
                }
            }
        }
        for (id, service) in &self.snapshot.objects.services {
            let Some(selector) = selector(service) else { continue };
            let with_label = selector.iter().map(|label| by_label.get(&label));
            let fewest = with_label.min_by_key(|found| found.map_or(0, BTreeSet::len)).flatten();
            let mut is_served = false;
            for at in fewest.into_iter().flatten() {
                let one = &mut self.workloads[*at];
                if one.id.namespace == id.namespace
                    && one.label_sets().any(|labels| pod::has_labels(labels, selector))
                {
                    one.services.push(id);
                    is_served = true;
                }
            }
            let is_lost = !is_served && self.is_empty(id) && self.deletion_behind(id).is_none();
            lost.extend(is_lost.then_some((id, service, selector)));
        }
        let snapshot = self.snapshot;
        for (id, selector) in snapshot.deleted_services.iter().filter(|(id, _)| snapshot.is_absent(id)) {
            for one in self.workloads.iter_mut().filter(|one| one.id.namespace == id.namespace) {
                if one.label_sets().any(|labels| pod::has_labels(labels, selector)) {
                    one.lost_services.push(id);
                }
            }
        }
        let addresses = self.workloads.iter().flat_map(|one| &one.addresses);
        let called = BTreeSet::from_iter(addresses.map(|one| one.service.clone()));
        for (id, service, selector) in lost {
            // Such a selector is no mistake: it names the workload that is gone.
            let names_own_pods = selector.values().any(|value| *value == id.name);
            // The workload behind a Service can be gone. A caller or a worker with a similar name is no substitute.
            let could_serve = |one: &Workload<'_>| {
                let calls_it = one.addresses.iter().any(|address| address.service == *id);
                let has_port =
                    ports(service).iter().any(|port| pod::ports(one.spec).any(|own| is_target(port, own)));
                let namesake = one.id.sibling("Service", &one.id.name);
                let has_service = !one.services.is_empty()
                    || one.snapshot.contains(&namesake)
                    || called.contains(&namesake);
                one.id.name == id.name
                    || !calls_it
                        && (id.name.starts_with(&one.id.name) || has_port && !has_service && !names_own_pods)
            };
            let likeness = |one: &Workload<'_>| {
                let labels = one.label_sets().take(1).flatten().flatten();
                let shared = labels.filter(|(key, value)| selector.get(*key) == Some(*value)).count();
                (one.id.name == id.name, id.name.starts_with(&one.id.name), shared)
            };
            let neighbours =
                self.workloads.iter_mut().filter(|one| one.id.namespace == id.namespace && !one.is_batch());
            if let Some(meant) = neighbours.filter(|one| could_serve(one)).max_by_key(|one| likeness(one)) {
                meant.lost_services.push(id);
            }
        }
    }

    fn find_callees(&self, caller: &Workload<'a>) -> BTreeSet<usize> {
        let named = caller.addresses.iter().map(|one| &one.service);
        let services =
            BTreeSet::from_iter(named.chain(caller.complaints.iter().filter_map(|one| one.service)));
        let measured = self.snapshot.calls.iter().filter(|(from, _)| *from == caller.id);
        let measured = measured.filter_map(|(_, to)| self.workloads.iter().find(|one| one.id == *to));
        let callees = services.into_iter().flat_map(|service| self.behind(service)).chain(measured);
        let databases = caller.complaints.iter().filter_map(|one| one.database);
        callees.map(|one| one.position).chain(databases).filter(|at| *at != caller.position).collect()
    }
}

/// Kubernetes ignores the selector of an `ExternalName`.
pub(crate) fn selector(service: &Service) -> Option<&BTreeMap<String, String>> {
    let spec = service.spec.as_ref().filter(|spec| spec.external_name.is_none())?;
    spec.selector.as_ref().filter(|selector| !selector.is_empty())
}

pub(crate) fn ports(service: &Service) -> &[ServicePort] {
    service.spec.as_ref().and_then(|spec| spec.ports.as_deref()).unwrap_or_default()
}

/// Returns `None` for a headless Service or an `ExternalName`, whose clients can use any port.
pub(crate) fn forwarded_ports(service: &Service) -> Option<&[ServicePort]> {
    let spec = service.spec.as_ref()?;
    (spec.cluster_ip.as_deref() != Some("None") && spec.external_name.is_none()).then(|| ports(service))
}

pub(crate) fn target(port: &ServicePort) -> IntOrString {
    port.target_port.clone().unwrap_or(IntOrString::Int(port.port))
}

pub(crate) fn is_target(port: &ServicePort, declared: &ContainerPort) -> bool {
    match target(port) {
        IntOrString::Int(number) => declared.container_port == number,
        IntOrString::String(name) => declared.name == Some(name),
    }
}
