//! A Service does not lead to the pods that it is meant for.

use super::{missing, probe};
use crate::scene::{self, PodExt, Scene, Workload, pod, target};
use crate::{Change, Fault, Finding, ObjectRef, Scope};
use k8s_openapi::api::core::v1::ServicePort;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use std::collections::BTreeSet;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    if workload.ready == 0 {
        return None;
    }
    let lost = workload.lost_services.iter().find_map(|id| match scene.snapshot.contains(id) {
        true => selector(workload, scene, id),
        false => deleted(workload, scene, id),
    });
    lost.or_else(|| workload.services.iter().find_map(|id| port(workload, scene, id)))
}

/// A workload calls a Service that no workload is behind.
pub(super) fn abandoned<'a>(caller: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let failed = caller.complaints.iter().rev().filter_map(|one| Some((one.service?, Some(one))));
    let named = caller.addresses.iter().filter(|one| !one.is_in_file && caller.has_pods());
    let named = named.map(|one| &one.service);
    let named = named.filter(|id| caller.is_harmed() || scene.deletion_behind(id).is_some());
    failed.chain(named.map(|id| (id, None))).find_map(|(id, complaint)| {
        let finding = unserved(scene, id)?;
        let finding = match finding.fault {
            Fault::Deleted => finding,
            fault => caller
                .finding(fault)
                .at(id.clone())
                .unsure_if(complaint.is_none())
                .after(caller.change_of(id)),
        };
        Some(finding.with(complaint.map(|one| one.quote())))
    })
}

/// The question names a Service or a workload, and no workload of the scene answers to that.
pub(crate) fn vacant(scene: &Scene<'_>, id: &ObjectRef) -> Option<Finding> {
    match scene.snapshot.objects.services.contains_key(id) {
        true => unserved(scene, id),
        false => scene.deletion_behind(id).map(gone),
    }
}

/// A Service has no endpoints, and no workload is behind it.
fn unserved(scene: &Scene<'_>, id: &ObjectRef) -> Option<Finding> {
    let selector = scene::selector(scene.snapshot.objects.services.get(id)?)?;
    if scene.behind(id).next().is_some() || !scene.is_empty(id) {
        return None;
    }
    let selector = Vec::from_iter(selector.iter().map(|(key, value)| format!("{key}={value}"))).join(", ");
    let empty = Finding::new(id.clone(), Fault::ServiceSelector { selector, labels: None });
    Some(scene.deletion_behind(id).map_or(empty, gone))
}

fn gone(deletion: &Change) -> Finding {
    let finding = Finding::new(deletion.object.clone(), Fault::Deleted).since(Some(deletion.at));
    Finding { workload: Some(deletion.object.clone()), ..finding.after(Some(deletion.clone())) }
}

fn is_asked_about(scene: &Scene<'_>, id: &ObjectRef) -> bool {
    matches!(&scene.snapshot.scope, Scope::Workload(subject) if subject == id)
}

/// People also delete Services that nothing needs.
fn deleted(workload: &Workload<'_>, scene: &Scene<'_>, id: &ObjectRef) -> Option<Finding> {
    let is_missed = scene.is_used(id) || workload.services.is_empty() && workload.alerts().next().is_some();
    let finding =
        missing::object(workload, &id.kind, &id.name).filter(|_| is_missed || is_asked_about(scene, id))?;
    Some(finding.with(scene.complaints_about(id).last().map(|one| one.quote())))
}

fn finding(workload: &Workload<'_>, scene: &Scene<'_>, id: &ObjectRef, fault: Fault) -> Finding {
    let edit = workload.change_of(id);
    let finding = workload.finding(fault).at(id.clone()).since(edit.as_ref().map(|edit| edit.at)).after(edit);
    finding.with(scene.complaints_about(id).last().map(|one| one.quote()))
}

/// Services for a canary or for replicas are often empty, and nobody minds.
fn selector(workload: &Workload<'_>, scene: &Scene<'_>, id: &ObjectRef) -> Option<Finding> {
    let is_main =
        id.name == workload.id.name || workload.services.is_empty() && id.name.starts_with(&workload.id.name);
    let is_needed = is_main
        || is_asked_about(scene, id)
        || scene.is_used(id)
        || workload.services.is_empty() && workload.change_of(id).is_some();
    let selector = scene::selector(&scene.snapshot.objects.services[id]).filter(|_| is_needed)?;
    let labels = workload.label_sets().next().flatten();
    let own = |key: &String| labels?.get(key);
    let unmet = Vec::from_iter(selector.iter().filter(|(key, value)| own(key) != Some(*value)));
    let pairs = |pairs: Vec<(&String, &String)>| {
        Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}"))).join(", ")
    };
    let has = Vec::from_iter(unmet.iter().filter_map(|(key, _)| Some((*key, own(key)?))));
    let fault =
        Fault::ServiceSelector { selector: pairs(unmet), labels: (!has.is_empty()).then(|| pairs(has)) };
    Some(finding(workload, scene, id, fault).after(workload.release_that_left(selector)))
}

fn port(workload: &Workload<'_>, scene: &Scene<'_>, id: &ObjectRef) -> Option<Finding> {
    let ports = scene::forwarded_ports(&scene.snapshot.objects.services[id])?;
    let specs = || scene.behind(id).flat_map(|one| one.pods.iter().map(|pod| pod.spec()).chain([one.spec]));
    let declared = |port: &ServicePort| {
        Vec::from_iter(
            specs()
                .flat_map(pod::ports)
                .filter(|one| scene::is_target(port, one))
                .map(|one| one.protocol.as_deref().unwrap_or("TCP")),
        )
    };
    let is_asked = |port: &ServicePort| {
        let mut addresses = scene.workloads.iter().flat_map(|one| &one.addresses);
        addresses.any(|one| one.service == *id && one.port == Some(port.port))
    };
    let has_good_port = ports.iter().any(|port| declared(port).contains(&protocol(port)));
    let has_failed = scene.complaints_about(id).next().is_some();
    let is_suspect = workload.change_of(id).is_some() || scene.callers(workload).any(|one| one.is_harmed());
    // A broken port for metrics harms nobody.
    ports.iter().filter(|port| !has_good_port || is_asked(port)).find_map(|port| {
        let protocols = declared(port);
        if let Some(listens) = protocols.first() {
            let is_wrong = !protocols.contains(&protocol(port))
                && !ports.iter().any(|other| other.port == port.port && protocol(other) == *listens);
            let fault = Fault::ServiceProtocol {
                port: port.port,
                protocol: protocol(port).into(),
                listens: listens.to_string(),
            };
            return is_wrong.then(|| {
                finding(workload, scene, id, fault).unsure_if(!has_failed && !is_suspect && !is_asked(port))
            });
        }
        // Pods need not declare their ports. A probe or a setting confirms a declared one.
        let is_used = |number: i32| {
            let mut containers = pod::containers(workload.spec);
            containers.any(|one| {
                pod::mentions_port(one, number) || probe::probed_ports(one).any(|port| port == number)
            }) || workload.logs_listening_on(number)
        };
        let mut listens = workload.ports();
        if listens.is_empty() && has_failed {
            listens = Vec::from_iter(BTreeSet::from_iter(
                pod::containers(workload.spec).flat_map(probe::probed_ports),
            ));
        }
        let is_confirmed = listens.iter().any(|port| is_used(*port));
        let is_sure = match target(port) {
            IntOrString::String(_) => true,
            IntOrString::Int(number) if is_used(number) => return None,
            IntOrString::Int(_)
                if has_failed && (!listens.is_empty() || workload.change_of(id).is_some()) =>
            {
                true
            }
            IntOrString::Int(_) if is_confirmed => is_suspect,
            IntOrString::Int(_) if is_suspect && !listens.is_empty() => false,
            IntOrString::Int(_) => return None,
        };
        let fault = Fault::ServicePort { port: port.port, target: probe::text(&target(port)), listens };
        let release = workload.release_of(|spec| Vec::from_iter(pod::ports(spec).cloned()));
        Some(finding(workload, scene, id, fault).unsure_if(!is_sure).after(release))
    })
}

fn protocol(port: &ServicePort) -> &str {
    port.protocol.as_deref().unwrap_or("TCP")
}
