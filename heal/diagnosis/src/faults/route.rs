//! A route does not lead to its Service.

use crate::scene::{self, Scene, Workload};
use crate::{AlertSign, Fault, Finding, ObjectRef, RouteProblem};
use std::collections::BTreeSet;

/// Routes that follow a convention this often show what it is.
const CONVENTION: usize = 3;

/// An Ingress or an HTTPRoute names a Service or a port that does not exist.
pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let snapshot = scene.snapshot;
    let mut backends = snapshot
        .objects
        .routes
        .iter()
        .flat_map(|(route, backends)| backends.iter().map(move |one| (route, one)));
    backends.find_map(|(route, (service, port))| {
        let is_own = |name: &str| workload.services.contains(&&service.sibling("Service", name));
        let problem = match snapshot.objects.services.get(service) {
            Some(found) => {
                let (asks, ports) =
                    (port.clone().filter(|_| is_own(&service.name))?, scene::forwarded_ports(found)?);
                let is_offered =
                    ports.iter().any(|one| one.port.to_string() == asks || one.name.as_ref() == Some(&asks));
                (!is_offered).then(|| RouteProblem::Port {
                    asks,
                    offers: ports.iter().map(|one| one.port).collect(),
                })?
            }
            None => {
                let is_named_alike = |id: &ObjectRef| {
                    id.namespace == workload.id.namespace && id.name.starts_with(&workload.id.name)
                };
                let is_meant = is_named_alike(service)
                    || is_named_alike(route)
                    || snapshot.similar(service).is_some_and(|name| is_own(&name));
                (snapshot.is_absent(service)
                    && is_meant
                    && workload.wanted > 0
                    && !workload.lost_services.contains(&service))
                .then_some(RouteProblem::NoService)?
            }
        };
        let change = workload.change_of(route).or_else(|| workload.change_of(service));
        Some(
            workload
                .finding(Fault::Route { backend: service.name.clone(), problem })
                .at(route.clone())
                .after(change),
        )
    })
}

/// The configuration file of a proxy names its paths after Services, and leaves out one that is in trouble.
/// Comparing names needs no knowledge of the file's format.
pub(super) fn mixed_up<'a>(proxy: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let in_files = || proxy.addresses.iter().filter(|one| one.is_in_file && proxy.has_pods());
    let named = BTreeSet::from_iter(in_files().map(|one| &one.service));
    if named.len() < CONVENTION || scene.snapshot.alerts.is_empty() && !proxy.is_harmed() {
        return None;
    }
    let neighbours = scene.snapshot.objects.services.keys().filter(|id| id.namespace == proxy.id.namespace);
    let known =
        Vec::from_iter(neighbours.chain(named.iter().copied()).filter(|id| !proxy.services.contains(id)));
    let letters = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
    // `/orders` means `orders` or `shop-orders`.
    let meant = |segment: &str| {
        let ends_with_it = |id: &&ObjectRef| {
            let mut starts = id.name.match_indices('-').map(|(at, _)| at).chain([0]);
            starts.any(|at| letters(&id.name[at..]) == letters(segment))
        };
        known.iter().copied().filter(ends_with_it).min_by_key(|id| (id.name.len(), !named.contains(id)))
    };
    BTreeSet::from_iter(in_files().filter_map(|one| Some((one.config_map?, one.setting))))
        .into_iter()
        .find_map(|(map, key)| {
            let map = proxy.id.sibling("ConfigMap", map);
            let file = scene.snapshot.objects.config_maps.get(&map)?.data.as_ref()?.get(key)?;
            let words = file
                .lines()
                .filter(|line| !line.trim_start().starts_with('#'))
                .flat_map(|line| line.split([' ', '=', '"', '\'']));
            let segments = BTreeSet::from_iter(
                words.filter(|word| word.starts_with('/')).flat_map(|path| path.split('/')),
            );
            let services = BTreeSet::from_iter(
                segments.into_iter().filter(|segment| segment.len() > 3).filter_map(meant),
            );
            let (routed, left_out): (Vec<_>, Vec<_>) =
                services.into_iter().partition(|id| named.contains(id));
            let [service] = left_out[..] else { return None };
            let is_harmed = scene
                .behind(service)
                .any(|one| one.has_alert(AlertSign::Harm) && one.ready > 0 && !one.is_short());
            let is_new = proxy.change_of(&map);
            let fault = Fault::Route { backend: service.name.clone(), problem: RouteProblem::Bypassed };
            (routed.len() >= CONVENTION && (is_harmed || proxy.is_harmed() && is_new.is_some()))
                .then(|| proxy.finding(fault).at(map).unsure_if(true).after(is_new))
        })
}
