//! A workload gets more requests than its replicas can serve.

use crate::scene::{Scene, Workload};
use crate::{AlertSign, Evidence, Fault, Finding, Measure};

/// Returns the limit that an alert itself reports. Nothing else needs to explain it.
pub(super) fn reported<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    replica_limit(workload).filter(|_| workload.has_alert(AlertSign::ReplicaLimit))
}

pub(super) fn find<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    let limit = replica_limit(workload).filter(|_| workload.has_problem() || workload.is_subject());
    limit.or_else(|| {
        let signals = workload
            .signals()
            .filter(|_| workload.is_subject() && workload.has_problem() || super::serves_badly(workload))?;
        // More requests do not explain that each of them costs more.
        let times = signals
            .load()
            .filter(|_| !super::cpu::costs_more(signals) && workload.recent_change().is_none())?;
        // Pods that are slow without working more are waiting for something else.
        if super::is_slow(workload)
            && signals.cpu.levels().is_some_and(|(normal, recent)| recent <= 1.2 * normal)
        {
            return None;
        }
        let recent = signals.recent_requests();
        let evidence = Evidence::Signal {
            workload: workload.id.clone(),
            measure: Measure::Requests,
            normal: Some(recent / times),
            recent,
        };
        Some(workload.finding(Fault::Load { times }).with([evidence]))
    })
}

fn replica_limit(workload: &Workload<'_>) -> Option<Finding> {
    let (id, autoscaler) =
        workload.snapshot.objects.autoscalers.iter().find(|(_, one)| one.target == workload.id)?;
    let limited = autoscaler
        .conditions
        .iter()
        .find(|one| one.status == "True" && one.reason.as_deref() == Some("TooManyReplicas"));
    let is_reported = workload.has_alert(AlertSign::ReplicaLimit) && autoscaler.current >= autoscaler.max;
    let finding = workload
        .finding(Fault::ReplicaLimit { autoscaler: id.name.clone(), max: autoscaler.max })
        .at(id.clone());
    (limited.is_some() || is_reported)
        .then(|| finding.since(limited.and_then(|one| one.last_transition_time)))
}
