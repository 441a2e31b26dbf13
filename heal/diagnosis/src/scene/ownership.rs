//! Finds the workload of each pod and of each revision.

use super::{LATELY, PodExt, Workload, pod};
use crate::snapshot::Controller;
use crate::{ObjectRef, Scope, Snapshot};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kind::Kind;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
struct Family<'a> {
    children: Vec<(&'a ObjectRef, &'a Controller)>,
    pods: Vec<&'a Pod>,
}

pub(super) fn workloads(snapshot: &Snapshot) -> Vec<Workload<'_>> {
    let mut families = BTreeMap::<ObjectRef, Family<'_>>::new();
    for (id, controller) in &snapshot.objects.controllers {
        match parent(id, &controller.metadata) {
            Some(parent) => families.entry(parent).or_default().children.push((id, controller.as_ref())),
            None if id.kind == Kind::ControllerRevision => {}
            None => _ = families.entry(id.clone()).or_default(),
        }
    }
    for (id, pod) in &snapshot.objects.pods {
        families.entry(workload_of(snapshot, id, pod)).or_default().pods.push(pod);
    }
    // A question can be about one Job of a CronJob, or one pod of a workload.
    if let Scope::Workload(id) = &snapshot.scope
        && !families.contains_key(id)
        && id.kind != Kind::Node
        && id.kind != Kind::Service
        && snapshot.contains(id)
    {
        let own =
            |(name, pod): &(&ObjectRef, &Pod)| *name == id || owner(name, &pod.metadata).as_ref() == Some(id);
        let pods = snapshot.objects.pods.iter().filter(own).map(|(_, pod)| pod).collect();
        families.insert(id.clone(), Family { children: Vec::new(), pods });
    }
    families
        .into_iter()
        .enumerate()
        .map(|(position, (id, family))| assemble(snapshot, position, id, family))
        .collect()
}

fn owner(id: &ObjectRef, metadata: &ObjectMeta) -> Option<ObjectRef> {
    let owners = metadata.owner_references.iter().flatten().filter(|one| one.kind != Kind::Node);
    owners.min_by_key(|one| one.controller != Some(true)).map(|one| id.sibling(&one.kind, &one.name))
}

/// A Deployment that an operator owns is a workload of its own.
fn parent(id: &ObjectRef, metadata: &ObjectMeta) -> Option<ObjectRef> {
    owner(id, metadata).filter(|owner| match Kind::named(&id.kind) {
        Some(Kind::ReplicaSet | Kind::ControllerRevision) => true,
        Some(Kind::Job) => owner.kind == Kind::CronJob,
        _ => false,
    })
}

fn workload_of(snapshot: &Snapshot, id: &ObjectRef, pod: &Pod) -> ObjectRef {
    let controllers = &snapshot.objects.controllers;
    let selects = |(other, one): &(&ObjectRef, &Arc<Controller>)| {
        other.namespace == id.namespace
            && one
                .selector
                .as_ref()
                .is_some_and(|selector| pod::matches(selector, pod.metadata.labels.as_ref()))
    };
    let direct = owner(id, &pod.metadata);
    let known = match &direct {
        Some(owner) if owner.kind != Kind::ReplicaSet || controllers.contains_key(owner) => {
            controllers.get_key_value(owner)
        }
        // The ReplicaSet was not read, or the pod has lost its owner.
        _ => controllers.iter().find(selects),
    };
    match known {
        Some((id, controller)) => parent(id, &controller.metadata).unwrap_or_else(|| id.clone()),
        None => direct.unwrap_or_else(|| id.clone()),
    }
}

fn assemble<'a>(
    snapshot: &'a Snapshot,
    position: usize,
    id: ObjectRef,
    mut family: Family<'a>,
) -> Workload<'a> {
    let controller = snapshot.objects.controllers.get(&id).map(Arc::as_ref);
    let is_subject = matches!(&snapshot.scope, Scope::Workload(subject) if *subject == id);
    let is_news = |at: Option<jiff::Timestamp>| {
        is_subject || at.is_some_and(|at| snapshot.now.duration_since(at) < LATELY)
    };
    family.children.sort_by_key(|(_, one)| (one.revision, one.created_at()));
    let mut job = None;
    if matches!(Kind::named(&id.kind), Some(Kind::Job | Kind::CronJob)) {
        // Only the newest Job counts, and only while it runs or has just failed.
        let newest = family.children.pop().or(snapshot
            .objects
            .controllers
            .get_key_value(&id)
            .map(|(id, job)| (id, job.as_ref()))
            .filter(|_| id.kind == Kind::Job));
        job = newest.filter(|(_, job)| {
            let is_over = job.condition("Complete", "True").is_some() || job.is_suspended;
            !is_over && job.condition("Failed", "True").is_none_or(|end| is_news(end.last_transition_time))
        });
        family.children.clear();
        family.pods.retain(|pod| match newest {
            Some(_) => {
                job.is_some_and(|(job, _)| owner(&id, &pod.metadata).is_none_or(|owner| owner == *job))
            }
            None => true,
        });
    }
    family.pods.retain(|pod| pod.phase() != "Succeeded" || pod.eviction().is_some());
    let has_gone = |pod: &&Pod| match pod.phase() {
        _ if pod.is_terminating() || pod.eviction().is_some() => true,
        // Its controller has replaced it.
        "Failed" => job.is_none() && (controller.is_some() || !is_news(pod.readiness_changed_at())),
        _ => false,
    };
    let (gone, pods): (Vec<&Pod>, Vec<&Pod>) = family.pods.into_iter().partition(has_gone);
    let templates = controller.into_iter().chain(family.children.last().map(|(_, one)| *one));
    let template = templates
        .map(|one| &one.template)
        .find(|one| one.spec.as_ref().is_some_and(|spec| !spec.containers.is_empty()));
    let spec = template.and_then(|one| one.spec.as_ref()).or(pods.first().map(|pod| pod.spec()));
    let wanted = match (Kind::named(&id.kind), controller) {
        (Some(Kind::Job | Kind::CronJob), _) => {
            job.is_some_and(|(_, job)| job.condition("Failed", "True").is_none()).into()
        }
        (Some(Kind::DaemonSet), Some(controller)) => controller.replicas.unwrap_or(0),
        (_, Some(controller)) => controller.replicas.unwrap_or(1),
        (_, None) => pods.len() as u32,
    };
    let has_read_pods = !pods.is_empty() || snapshot.is_listed("Pod", &id.namespace);
    let ready = pods.iter().filter(|pod| pod.is_ready()).count() as u32;
    Workload {
        snapshot,
        position,
        controller,
        job,
        spec: spec.unwrap_or(&pod::NO_SPEC),
        labels: template.and_then(|one| one.metadata.as_ref()?.labels.as_ref()),
        wanted,
        ready: if has_read_pods { ready } else { controller.map_or(0, |one| one.ready) },
        has_read_pods,
        pods,
        gone,
        back_offs: BTreeMap::new(),
        revisions: family.children,
        id,
        services: Vec::new(),
        lost_services: Vec::new(),
        addresses: Vec::new(),
        complaints: Vec::new(),
        callees: Default::default(),
    }
}
