//! A database refuses its clients.

use crate::scene::{Complaint, PodExt, Scene, Sign, Workload};
use crate::{DatabaseProblem, Fault, Finding};

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let is_server = workload.engine().is_some();
    let table = [
        (Sign::TooManyConnections, DatabaseProblem::TooManyConnections),
        (Sign::ReadOnlyDatabase, DatabaseProblem::ReadOnly),
        (Sign::Credentials, DatabaseProblem::Credentials),
        (Sign::UnknownDatabase, DatabaseProblem::UnknownDatabase),
    ];
    table.into_iter().find_map(|(sign, problem)| {
        let is_repeated = workload.complaints.iter().filter(|one| one.sign == sign).count() > 1;
        let complaint = workload.complaint(sign).filter(|one| one.is_fatal || is_repeated)?;
        let fault = Fault::Database { problem };
        let finding = match (problem, complaint.database) {
            (DatabaseProblem::TooManyConnections, _) if is_server => workload.finding(fault),
            // A server also logs the mistakes of its clients.
            _ if is_server => return None,
            (DatabaseProblem::TooManyConnections | DatabaseProblem::ReadOnly, Some(server)) => {
                let server = &scene.workloads[server];
                let is_known = is_named(workload, server, scene) || server.complaint(sign).is_some();
                server.finding(fault).since(workload.trouble_since()).unsure_if(!is_known)
            }
            (DatabaseProblem::TooManyConnections | DatabaseProblem::ReadOnly, None) => {
                workload.finding(fault)
            }
            // Programs also log the failed logins of their own users.
            _ if !complaint.is_fatal && complaint.database.is_none() && !workload.is_harmed() => return None,
            _ => workload
                .finding(fault)
                .unsure_if(!complaint.is_fatal && complaint.database.is_none())
                .after(workload.recent_change()),
        };
        Some(finding.with([complaint.quote()]))
    })
}

pub(super) fn unreachable<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let is_about_database = |one: &&Complaint<'_>| {
        one.sign == Sign::NoDatabase || one.sign.is_connection() && one.database.is_some()
    };
    let fatal = workload.complaints.iter().filter(|one| one.is_fatal && workload.is_troubled(one.run.pod));
    let complaint = fatal.filter(is_about_database).min_by_key(|one| one.sign)?;
    let failed_at = complaint.at.or(complaint.run.ended_at());
    let server = complaint.database.map(|at| &scene.workloads[at]).filter(|server| {
        server.ready > 0
            && server.pods.iter().all(|pod| pod.is_ready() && pod.readiness_changed_at() <= failed_at)
    });
    let problem = if server.is_some() { DatabaseProblem::Address } else { DatabaseProblem::Unreachable };
    let is_sure = server.is_none_or(|server| {
        is_named(workload, server, scene) && workload.complaint(Sign::Refused).is_some()
    });
    Some(
        workload
            .finding(Fault::Database { problem })
            .unsure_if(!is_sure)
            .with([complaint.quote()])
            .with(complaint.run.restarts()),
    )
}

/// Whether the client's configuration or log names the server. Otherwise it is only the likeliest one.
fn is_named(client: &Workload<'_>, server: &Workload<'_>, scene: &Scene<'_>) -> bool {
    let mut services = client
        .addresses
        .iter()
        .map(|one| &one.service)
        .chain(client.complaints.iter().filter_map(|one| one.service));
    services.any(|service| scene.behind(service).any(|one| one.position == server.position))
}
