//! The network of one node is broken or slow, while the node reports that it is ready.

use super::{network_policy, requests, unreachable};
use crate::scene::{PodExt, Scene, Sign, Workload};
use crate::{Evidence, Fault, Finding, Measure, NodeTrouble, ObjectRef};
use std::collections::BTreeSet;

/// Without a rule of kube-proxy, packets to a Service's address get no answer at all.
pub(super) fn routing<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let timeouts = |caller: &Workload<'a>| {
        let failures = unreachable::failures(caller, scene).into_iter();
        let unexplained = failures.filter(|(one, callee)| {
            one.sign == Sign::Timeout && network_policy::blocking(caller, callee, scene).is_none()
        });
        Vec::from_iter(unexplained.filter_map(|(one, _)| Some((one.run.pod.node()?, one.quote()))))
    };
    let (node, quote) = timeouts(workload).pop()?;
    let is_only_here = scene.workloads.iter().flat_map(timeouts).all(|(other, _)| other == node);
    let calls_from_elsewhere = |one: &Workload<'_>| {
        !one.callees.is_empty() && one.logs().any(|(run, _)| run.pod.node() != Some(node))
    };
    let is_policy_free = scene.snapshot.is_listed("NetworkPolicy", &workload.id.namespace);
    let finding = Finding::new(ObjectRef::node(node), Fault::Node { trouble: NodeTrouble::ServiceRouting });
    (is_only_here && is_policy_free && scene.workloads.iter().any(calls_from_elsewhere))
        .then(|| finding.unsure_if(true).with([quote]))
}

/// Blames the node of a waiting workload, if most of its neighbours that call nothing are slow too,
/// and no such workload elsewhere is.
pub(super) fn slow(workload: &Workload<'_>, scene: &Scene<'_>) -> Option<Finding> {
    let node = only_node(workload)?;
    let is_measured =
        |one: &&Workload<'_>| one.signals().is_some_and(|signals| signals.latency.levels().is_some());
    let has_slow_callee =
        |one: &Workload<'_>| one.callees.iter().any(|at| requests::is_slow(&scene.workloads[*at]));
    let independent = scene.workloads.iter().filter(is_measured).filter(|one| !has_slow_callee(one));
    let (here, elsewhere): (Vec<_>, Vec<_>) = independent.partition(|one| only_node(one) == Some(node));
    let slow = here.iter().filter(|one| requests::is_slow(one)).count();
    if slow < 3
        || slow * 3 < here.len() * 2
        || elsewhere.is_empty()
        || elsewhere.iter().any(|one| requests::is_slow(one))
    {
        return None;
    }
    let id = ObjectRef::node(node);
    let levels = scene.snapshot.signals.get(&id).and_then(|signals| signals.retransmits.levels());
    let loss = levels.filter(|(normal, recent)| *recent > (10.0 * normal).max(5.0));
    let trouble = if loss.is_some() { NodeTrouble::PacketLoss } else { NodeTrouble::SlowNetwork };
    let evidence = loss.map(|(normal, recent)| Evidence::Signal {
        workload: id.clone(),
        measure: Measure::Retransmits,
        normal: Some(normal),
        recent,
    });
    Some(
        Finding::new(id, Fault::Node { trouble })
            .since(workload.alert_began())
            .unsure_if(true)
            .with(evidence),
    )
}

fn only_node<'a>(workload: &Workload<'a>) -> Option<&'a str> {
    let nodes = BTreeSet::from_iter(workload.pods.iter().filter_map(|pod| pod.node()));
    nodes.first().copied().filter(|_| nodes.len() == 1)
}
