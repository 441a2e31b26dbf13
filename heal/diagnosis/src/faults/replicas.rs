//! Somebody has scaled a workload to zero that is still needed.

use crate::parse::between;
use crate::scene::{Scene, Workload};
use crate::snapshot::Event;
use crate::{AlertSign, Change, ChangeKind, Evidence, Fault, Finding};
use kind::Kind;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let snapshot = scene.snapshot;
    let is_on_demand = snapshot
        .objects
        .autoscalers
        .iter()
        .any(|(id, one)| one.target == workload.id && id.name.starts_with("keda-hpa-"))
        || workload.labels.is_some_and(|labels| labels.contains_key("serving.knative.dev/revision"));
    let has_twin = workload.services.iter().any(|service| scene.behind(service).any(|one| one.wanted > 0));
    if workload.controller?.replicas != Some(0)
        || workload.id.kind == Kind::DaemonSet
        || is_on_demand
        || has_twin
    {
        return None;
    }
    let change = scaling(workload, scene);
    let complaint = workload.services.iter().flat_map(|service| scene.complaints_about(service)).last();
    let caller = scene.callers(workload).max_by_key(|caller| caller.is_harmed());
    let is_used = caller.is_some() || workload.services.iter().any(|service| scene.is_used(service));
    let is_needed = complaint.is_some()
        || caller.is_some_and(|one| one.is_harmed() || one.is_subject())
        || is_used && change.is_some();
    // Its callers may find it by other means than their configuration.
    let harm_followed = change.as_ref().filter(|_| !workload.services.is_empty()).is_some_and(|change| {
        snapshot.alerts.iter().any(|one| {
            one.sign == AlertSign::Harm
                && one.workload.namespace == workload.id.namespace
                && one.began >= change.at
        })
    });
    let is_missed = workload.is_subject() && (is_used || workload.alerts().next().is_some());
    let is_sure = is_missed || complaint.is_some() || is_needed && change.is_some();
    let call =
        caller.map(|caller| Evidence::Calls { caller: caller.id.clone(), callee: workload.id.clone() });
    let finding =
        workload.finding(Fault::ZeroReplicas).since(change.as_ref().map(|change| change.at)).after(change);
    let finding = finding.unsure_if(!is_sure).with(call).with(complaint.map(|one| one.quote()));
    (is_needed || harm_followed || workload.is_subject()).then_some(finding)
}

/// Reads `Scaled down replica set a-1 to 0 from 2`, and since Kubernetes 1.32 `… from 2 to 0`.
fn scaling(workload: &Workload<'_>, scene: &Scene<'_>) -> Option<Change> {
    let known = workload
        .change_of(&workload.id)
        .filter(|change| matches!(change.kind, ChangeKind::Scale { from: 1.. }));
    let of_deployment = |event: &Event| {
        let message = event.message.strip_prefix("Scaled down").filter(|rest| rest.contains(" to 0"))?;
        Some((between(message, " from ", " ")?.parse().ok()?, event.last))
    };
    // A StatefulSet deletes its pods by number, from the highest down.
    let of_stateful_set = |event: &Event| {
        let pod = between(&event.message, "elete Pod ", " in StatefulSet")?;
        Some((pod.rsplit('-').next()?.parse::<u32>().ok()?.checked_add(1)?, event.last))
    };
    let events = || scene.events(&workload.id);
    known.or_else(|| {
        let (from, at) =
            events().find_map(of_deployment).or_else(|| events().filter_map(of_stateful_set).max())?;
        Some(Change { object: workload.id.clone(), at, by: None, kind: ChangeKind::Scale { from } })
    })
}
