//! Connections to a callee fail, although its pods are ready.

use crate::scene::{self, Complaint, PodExt, Scene, Workload};
use crate::{Fault, Finding};
use jiff::SignedDuration;

/// Endpoints take a moment to reach all nodes, and a waiting request takes longer to fail.
const SETTLING: SignedDuration = SignedDuration::from_secs(15);

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let (complaint, callee) = failures(workload, scene).pop()?;
    Some(workload.finding(Fault::Unreachable { callee: callee.id.clone() }).with([complaint.quote()]))
}

/// Returns the repeated failures to connect to a callee that was ready at the time, and whose Service
/// looks right. Logs also quote the errors of callees, so only a configured or measured call counts.
pub(super) fn failures<'s, 'a>(
    workload: &'s Workload<'a>,
    scene: &'s Scene<'a>,
) -> Vec<(&'s Complaint<'a>, &'s Workload<'a>)> {
    let mut found = Vec::new();
    for callee in workload.callees.iter().map(|at| &scene.workloads[*at]) {
        let mut addresses =
            workload.addresses.iter().filter(|one| callee.services.contains(&&one.service)).peekable();
        let is_known = addresses.peek().is_some()
            || scene.snapshot.calls.contains(&(workload.id.clone(), callee.id.clone()));
        let has_right_ports = addresses.all(|one| {
            let ports = scene::forwarded_ports(&scene.snapshot.objects.services[&one.service]);
            one.port.zip(ports).is_none_or(|(asked, ports)| ports.iter().any(|port| port.port == asked))
        });
        let ready_at = callee.pods.iter().filter_map(|pod| pod.readiness_changed_at()).max();
        let is_about = |one: &&Complaint<'_>| {
            let at = one.at.or(one.run.ended_at().filter(|_| one.is_fatal));
            let is_later =
                at.zip(ready_at).is_none_or(|(at, ready_at)| at.duration_since(ready_at) > SETTLING);
            let names_it = one
                .service
                .map_or(one.database == Some(callee.position), |service| callee.services.contains(&service));
            one.sign.is_connection() && names_it && is_later
        };
        let complaints = Vec::from_iter(workload.complaints.iter().filter(is_about));
        let is_repeated = complaints.len() >= 3 || complaints.iter().any(|one| one.is_fatal);
        let is_well = callee.ready > 0 && !callee.is_short() && callee.failing_runs().next().is_none();
        if is_known
            && has_right_ports
            && is_repeated
            && is_well
            && super::service::find(callee, scene).is_none()
        {
            found.extend(complaints.into_iter().map(|complaint| (complaint, callee)));
        }
    }
    found
}
