//! The API server refuses to create the pods.

use super::{missing, quota};
use crate::parse::{between, has_any, name_between};
use crate::scene::{Scene, Workload, pod};
use crate::{Evidence, Fault, Finding, Source};
use k8s_openapi::api::core::v1::PodSpec;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let active = workload.revisions.iter().copied().filter(|(_, one)| one.replicas != Some(0));
    let creators =
        Vec::from_iter(active.chain(workload.job).chain(workload.controller.map(|one| (&workload.id, one))));
    let conditions = creators.iter().filter_map(|(id, one)| {
        let failure = one.condition("ReplicaFailure", "True")?;
        Some((Source::Status, *id, failure.message.as_deref()?, failure.last_transition_time))
    });
    let asked: u32 =
        workload.revisions.iter().filter_map(|(_, one)| one.replicas).fold(0, u32::saturating_add);
    let lacks_pods = match workload.has_read_pods {
        true => (workload.pods.len() as u32) < workload.wanted.max(asked),
        false => workload.is_short(),
    };
    let events = creators.iter().filter(|_| lacks_pods).flat_map(|(id, _)| scene.events(id));
    let mut events = Vec::from_iter(events.filter(|event| event.reason == "FailedCreate"));
    events.sort_by_key(|event| std::cmp::Reverse(event.last));
    let events = events
        .into_iter()
        .map(|event| (Source::Event, &event.about, event.message.as_str(), Some(event.first)));
    conditions.chain(events).find_map(|(source, id, message, since)| {
        Some(read(workload, message)?.since(since).with([Evidence::quote(source, id.clone(), message)]))
    })
}

fn read(workload: &Workload<'_>, message: &str) -> Option<Finding> {
    let resources = |spec: &PodSpec| Vec::from_iter(pod::containers(spec).map(|one| one.resources.clone()));
    let absent = [
        ("ServiceAccount", "serviceaccount \"", "\""),
        ("RuntimeClass", "RuntimeClass \"", "\""),
        ("PriorityClass", "no PriorityClass with name ", " "),
    ];
    if let Some((kind, name)) =
        absent.iter().find_map(|(kind, start, end)| Some((*kind, name_between(message, start, end)?)))
        && has_any(message, &["not found", "was found"])
    {
        return missing::object(workload, kind, &name);
    }
    if let Some(finding) = quota::exceeded(workload, message) {
        return Some(finding);
    }
    let (fault, change) = if let Some(level) = between(message, "violates PodSecurity \"", "\"") {
        let level = ["baseline", "restricted"].into_iter().find(|known| level.starts_with(known))?;
        let security = |spec: &PodSpec| {
            let own = Vec::from_iter(pod::containers(spec).map(|one| one.security_context.clone()));
            (own, spec.security_context.clone(), spec.host_network, spec.host_pid, spec.volumes.clone())
        };
        (Fault::PodSecurity { level: level.into() }, workload.release_of(security))
    } else if let Some(webhook) = name_between(message, "failed calling webhook \"", "\"") {
        (Fault::Webhook { webhook, answers: false }, None)
    } else if let Some(webhook) = name_between(message, "admission webhook \"", "\"") {
        (Fault::Webhook { webhook, answers: true }, None)
    } else if let Some(quota) = name_between(message, "failed quota: ", ": must specify") {
        (Fault::ResourceRule { quota: Some(quota) }, workload.release_of(resources))
    } else if has_any(
        message,
        &[" usage per Container is ", " usage per Pod is ", "max limit to request ratio"],
    ) {
        (Fault::ResourceRule { quota: None }, workload.release_of(resources))
    } else if has_any(message, &["is forbidden", "is invalid", "denied request"]) {
        (Fault::Refused { policy: name_between(message, "ValidatingAdmissionPolicy '", "'") }, None)
    } else {
        return None;
    };
    Some(workload.finding(fault).after(change))
}
