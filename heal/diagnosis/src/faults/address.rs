//! The configuration names a Service or a port that does not exist.

use super::missing;
use crate::parse::{has_word, is_name};
use crate::scene::{self, Address, Scene, Workload, pod};
use crate::{AddressProblem, Fault, Finding, RouteProblem};
use k8s_openapi::api::core::v1::PodSpec;

/// Configurations are full of addresses that nothing uses. So a finding is sure only with a failure.
pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let addresses = workload.addresses.iter().filter(|_| workload.has_pods());
    addresses
        .filter_map(|address| {
            unknown_host(workload, scene, address).or_else(|| wrong_port(workload, scene, address))
        })
        .min_by_key(|one| one.unsure)
}

fn unknown_host(workload: &Workload<'_>, scene: &Scene<'_>, address: &Address<'_>) -> Option<Finding> {
    let (snapshot, service) = (scene.snapshot, &address.service);
    let names_it = |line: &str| has_word(line, address.host);
    let complaint = workload
        .complaints
        .iter()
        .rfind(|one| one.sign.is_connection() && one.sign != scene::Sign::Refused && names_it(one.line));
    // `orders.shpo` has a wrong namespace, if there is a Service `orders`. `example.org` has none.
    let is_misplaced = complaint.is_some_and(|one| one.sign == scene::Sign::Lookup)
        && !snapshot.contains(service)
        && (address.host.contains(".svc")
            || snapshot.contains(&workload.id.sibling("Service", &service.name)));
    if !snapshot.is_absent(service) && !is_misplaced {
        return None;
    }
    let quote = complaint.map(|one| one.quote());
    let is_meant = |one: &&Workload<'_>| {
        one.id.name == service.name
            && one.id.namespace == service.namespace
            && one.position != workload.position
    };
    let unserved =
        scene.workloads.iter().find(is_meant).filter(|one| one.services.is_empty() && one.ready > 0);
    let unserved = unserved.filter(|_| complaint.is_some() || address.port.is_some());
    let was_served = scene.behind(service).find(|one| one.ready > 0 && one.position != workload.position);
    if let Some(callee) = was_served.or(unserved) {
        let call = crate::Evidence::Calls { caller: workload.id.clone(), callee: callee.id.clone() };
        return Some(missing::object(callee, "Service", &service.name)?.with(quote).with([call]));
    }
    let similar = snapshot
        .similar(service)
        .filter(|name| workload.addresses.iter().all(|other| other.service.name != *name));
    if complaint.is_none() && (similar.is_none() || address.is_in_file || address.port.is_none()) {
        return None;
    }
    let host = address.host.to_string();
    let fault = match complaint.is_some_and(|one| one.sign == scene::Sign::NoBackend) && address.is_in_file {
        true => Fault::Route { backend: host, problem: RouteProblem::NoService },
        false => Fault::Address {
            setting: setting(address),
            host,
            problem: AddressProblem::UnknownHost { similar },
        },
    };
    let deletion = workload.change_of(service);
    Some(finding(workload, address, fault).after(deletion).unsure_if(complaint.is_none()).with(quote))
}

fn wrong_port(workload: &Workload<'_>, scene: &Scene<'_>, address: &Address<'_>) -> Option<Finding> {
    let (asks, service) = (address.port?, &address.service);
    let offers = Vec::from_iter(
        scene::forwarded_ports(scene.snapshot.objects.services.get(service)?)?.iter().map(|port| port.port),
    );
    let complaint = workload.complaints.iter().rfind(|one| one.service == Some(service));
    if offers.contains(&asks) || offers.is_empty() || complaint.is_none() && address.is_in_file {
        return None;
    }
    let fault = Fault::Address {
        setting: setting(address),
        host: address.host.into(),
        problem: AddressProblem::Port { asks, offers },
    };
    let finding = finding(workload, address, fault).after(workload.change_of(service));
    Some(
        Finding { unsure: complaint.is_none() && finding.change.is_none(), ..finding }
            .with(complaint.map(|one| one.quote())),
    )
}

fn finding(workload: &Workload<'_>, address: &Address<'_>, fault: Fault) -> Finding {
    let has_it = |spec: &PodSpec| {
        let values = pod::containers(spec).flat_map(|one| {
            one.env
                .iter()
                .flatten()
                .filter_map(|variable| variable.value.as_ref())
                .chain(one.command.iter().chain(&one.args).flatten())
        });
        Vec::from_iter(values.filter(|value| has_word(value, address.host)).cloned())
    };
    match address.config_map.map(|name| workload.id.sibling("ConfigMap", name)) {
        Some(map) => workload.finding(fault).at(map.clone()).after(workload.change_of(&map)),
        None => workload.finding(fault).after(workload.release_of(has_it)),
    }
}

fn setting(address: &Address<'_>) -> String {
    if is_name(address.setting) { address.setting.into() } else { "An argument".into() }
}
