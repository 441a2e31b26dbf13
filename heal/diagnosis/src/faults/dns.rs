//! The pods cannot resolve the names of Services that exist.

use crate::scene::{PodExt, Scene, Sign, Workload};
use crate::{DnsProblem, Fault, Finding};
use k8s_openapi::api::core::v1::PodSpec;

pub(super) fn bypassed<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let lookup = workload.complaint(Sign::Lookup);
    let pod = lookup.map(|one| one.run.pod).or(workload
        .pods
        .iter()
        .copied()
        .find(|pod| workload.is_troubled(pod)))?;
    let policy = match pod.spec().dns_policy.as_deref().unwrap_or("ClusterFirst") {
        policy @ ("None" | "Default") => policy,
        policy @ "ClusterFirst" if pod.spec().host_network == Some(true) => policy,
        _ => return None,
    };
    let has_failed_on_service =
        workload.complaints.iter().any(|one| one.sign == Sign::Lookup && one.service.is_some());
    let needs_service =
        has_failed_on_service || workload.addresses.iter().any(|one| scene.snapshot.contains(&one.service));
    let settings = |spec: &PodSpec| (spec.dns_policy.clone(), spec.dns_config.clone(), spec.host_network);
    let finding = workload.finding(Fault::Dns { problem: DnsProblem::Policy { policy: policy.into() } });
    // A name server of its own can be a cache of the cluster's.
    needs_service.then(|| {
        finding
            .unsure_if(lookup.is_none())
            .after(workload.release_of(settings))
            .with(lookup.map(|one| one.quote()))
    })
}

pub(super) fn failing<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    if bypassed(workload, scene).is_some() {
        return None;
    }
    let mut lookups =
        super::unreachable::failures(workload, scene).into_iter().filter(|(one, _)| one.sign == Sign::Lookup);
    // The name of a headless Service resolves only while it has ready pods, which `failures` has checked.
    let (complaint, service) = lookups.find_map(|(one, _)| {
        let is_whole = |host: &str| crate::parse::has_word(one.line, host);
        let address = workload
            .addresses
            .iter()
            .filter(|address| is_whole(address.host))
            .max_by_key(|address| address.host.len())?;
        one.service.filter(|service| **service == address.service).map(|service| (one, service))
    })?;
    let fault = Fault::Dns { problem: DnsProblem::Lookup { service: service.name.clone() } };
    Some(workload.finding(fault).with([complaint.quote()]))
}
