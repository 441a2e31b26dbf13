//! The pods need an object or a key that does not exist.

use super::quota;
use crate::parse::{between, is_name, name_between};
use crate::scene::pod::references;
use crate::scene::{PodExt, Scene, Workload};
use crate::{ChangeKind, Evidence, Fault, Finding, Fix};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kind::Kind;

/// Only the messages of Kubernetes name a missing Secret, because Petrel may not read Secrets.
pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let waits = |pod: &&Pod| {
        pod.phase() == "Pending"
            || pod.runs().any(|run| run.waiting().is_some_and(|why| why.0 != "CrashLoopBackOff"))
    };
    workload.unready_pods().filter(waits).find_map(|pod| {
        let statuses = pod.runs().filter_map(|run| Some(run.waiting()?.1)).chain(pod.unschedulable_because());
        // A pod that has started a container has mounted its volumes.
        let mounts = scene
            .pod_events(pod)
            .filter(|event| event.reason == "FailedMount" && !pod.runs().any(|run| run.has_run()));
        let mut messages = statuses
            .map(|text| (text, pod.quote(text)))
            .chain(mounts.map(|one| (one.message.as_str(), one.quote())));
        let said = messages
            .find_map(|(text, quote): (&str, Evidence)| Some(read(workload, pod, text)?.with([quote])));
        said.or_else(|| {
            let mut needed = references(pod.spec())
                .into_iter()
                .filter(|one| !one.is_optional && one.kind != "ServiceAccount");
            let absent =
                needed.find(|one| scene.snapshot.is_absent(&workload.id.sibling(one.kind, one.name)))?;
            object(workload, absent.kind, absent.name)
        })
    })
}

fn read(workload: &Workload<'_>, pod: &Pod, message: &str) -> Option<Finding> {
    let used = references(pod.spec());
    let is_named = |kind: &str, name: &str| {
        let kind = kind.to_ascii_lowercase();
        message.contains(&format!("{kind} \"{name}\" not found"))
            || message.contains(&format!("{kind}s \"{name}\" not found"))
    };
    if let Some(one) = used.iter().find(|one| is_named(one.kind, one.name)) {
        return object(workload, one.kind, one.name);
    }
    let (kind, name, key) = match name_between(message, "couldn't find key ", " in ") {
        Some(key) => {
            let one = used
                .iter()
                .find(|one| one.key == Some(&key) && message.ends_with(&format!("/{}", one.name)))?;
            (one.kind, one.name, key)
        }
        None => {
            let key = between(message, "references non-existent ", "\n")?.split_once(" key: ")?.1;
            let name = between(message, "for volume \"", "\"")?;
            let volume = pod.spec().volumes.iter().flatten().find(|volume| volume.name == name)?;
            let secret = volume.secret.as_ref().and_then(|one| Some(("Secret", one.secret_name.as_deref()?)));
            let (kind, name) =
                secret.or(volume.config_map.as_ref().map(|one| ("ConfigMap", one.name.as_str())))?;
            (kind, name, is_name(key).then(|| key.to_string())?)
        }
    };
    let object = workload.id.sibling(kind, name);
    let uses = |spec: &PodSpec| {
        references(spec).iter().any(|one| one.name == name && one.key.is_none_or(|used| used == key))
    };
    let change = workload.release_of(uses).or_else(|| workload.change_of(&object));
    Some(
        workload
            .finding(Fault::MissingKey { object: object.clone(), key: key.clone() })
            .at(object)
            .after(change),
    )
}

/// Returns `None` if the object exists by now.
pub(super) fn object(workload: &Workload<'_>, kind: &str, name: &str) -> Option<Finding> {
    let namespace = if kind.ends_with("Class") { "" } else { &workload.id.namespace };
    let object = crate::ObjectRef::new(kind, namespace, name);
    if workload.snapshot.contains(&object) || !is_name(name) {
        return None;
    }
    let uses = |spec: &PodSpec| {
        let classes = [&spec.priority_class_name, &spec.runtime_class_name];
        classes.into_iter().flatten().any(|class| class == name)
            || references(spec).iter().any(|one| one.kind == kind && one.name == name)
    };
    let deletion = workload.change_of(&object).filter(|change| change.kind == ChangeKind::Deletion);
    let similar = workload.snapshot.similar(&object);
    let refusal =
        (deletion.is_none() && similar.is_none()).then(|| quota::keeps_out(workload, &object)).flatten();
    let fault = Fault::Missing { similar, object: object.clone() };
    // The pods of a deleted Service still run, so its last version is all that they need.
    let restore =
        (kind == Kind::Service && deletion.is_some()).then(|| Fix::Revert { object: object.clone() });
    let finding = workload.finding(fault).at(object).after(workload.release_of(uses).or(deletion));
    Some(refusal.unwrap_or(Finding { fix: restore.or(finding.fix), ..finding }))
}
