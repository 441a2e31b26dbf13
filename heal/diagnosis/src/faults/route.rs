//! An Ingress or an HTTPRoute leads to a Service or a port that does not exist.

use crate::scene::{self, Scene, Workload};
use crate::{Fault, Finding, ObjectRef, RouteProblem};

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
                (snapshot.is_absent(service) && is_meant && workload.wanted > 0)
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
