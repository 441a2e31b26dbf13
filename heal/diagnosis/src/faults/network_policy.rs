//! A NetworkPolicy blocks a call.

use crate::scene::{Scene, Sign, Workload, pod};
use crate::{Evidence, Fault, Finding, ObjectRef};
use k8s_openapi::api::networking::v1::{NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let outgoing = workload.callees.iter().map(|at| (workload, &scene.workloads[*at]));
    let incoming = scene.callers(workload).filter(|_| workload.is_subject()).map(|caller| (caller, workload));
    outgoing.chain(incoming).find_map(|(caller, callee)| between(caller, callee, scene))
}

/// Not every network plugin enforces policies. So a connection must have failed, or the caller's harm
/// must have come with the policy.
fn between<'a>(caller: &Workload<'a>, callee: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let policy = blocking(caller, callee, scene).filter(|_| callee.ready > 0)?;
    let mut failures = super::unreachable::failures(caller, scene).into_iter();
    let failure = failures
        .find(|(one, other)| one.sign != Sign::Lookup && other.position == callee.position)
        .map(|(one, _)| one);
    let edit = caller.change_of(policy);
    let created = scene.snapshot.objects.policies[policy].metadata.creation_timestamp.as_ref().map(|at| at.0);
    let since = edit.as_ref().map(|edit| edit.at).or(created).filter(|at| caller.is_shortly_before(*at));
    let complaint =
        failure.or(caller.complaints.iter().rfind(|one| one.sign.is_connection() && one.service.is_none()));
    let fault = Fault::NetworkPolicy {
        policy: policy.name.clone(),
        caller: caller.id.clone(),
        callee: callee.id.clone(),
    };
    let call = Evidence::Calls { caller: caller.id.clone(), callee: callee.id.clone() };
    let finding =
        caller.finding(fault).at(policy.clone()).since(since).after(edit).unsure_if(failure.is_none());
    (failure.is_some() || since.is_some() && (complaint.is_some() || caller.is_harmed()))
        .then(|| finding.with([call]).with(complaint.map(|one| one.quote())))
}

/// Returns a policy that isolates one side, if none of that side's policies allows the connection.
pub(super) fn blocking<'a>(
    caller: &Workload<'_>,
    callee: &Workload<'_>,
    scene: &Scene<'a>,
) -> Option<&'a ObjectRef> {
    [("Ingress", callee, caller), ("Egress", caller, callee)].into_iter().find_map(
        |(direction, own, other)| {
            let policies =
                scene.snapshot.objects.policies.iter().filter(|(id, _)| id.namespace == own.id.namespace);
            let applies = |spec: &NetworkPolicySpec| {
                let by_default = direction == "Ingress" || spec.egress.is_some();
                spec.policy_types
                    .as_ref()
                    .map_or(by_default, |types| types.iter().any(|one| one == direction))
                    && spec.pod_selector.as_ref().is_none_or(|selector| pod::matches(selector, labels(own)))
            };
            let policies = Vec::from_iter(
                policies.filter_map(|(id, one)| Some((id, one.spec.as_ref().filter(|spec| applies(spec))?))),
            );
            let allows = |peers: &Option<Vec<NetworkPolicyPeer>>, ports: &Option<Vec<NetworkPolicyPort>>| {
                any_or_all(peers, |peer| may_be(peer, own, other))
                    && any_or_all(ports, |port| may_serve(port, callee))
            };
            let is_allowed = policies.iter().any(|(_, spec)| match direction {
                "Ingress" => spec.ingress.iter().flatten().any(|rule| allows(&rule.from, &rule.ports)),
                _ => spec.egress.iter().flatten().any(|rule| allows(&rule.to, &rule.ports)),
            });
            policies.first().filter(|_| !is_allowed).map(|(id, _)| *id)
        },
    )
}

/// An empty list allows everything.
fn any_or_all<T>(list: &Option<Vec<T>>, fits: impl Fn(&T) -> bool) -> bool {
    list.as_ref().is_none_or(|list| list.is_empty() || list.iter().any(fits))
}

fn labels<'a>(workload: &Workload<'a>) -> pod::Labels<'a> {
    workload.label_sets().last().flatten()
}

/// Address blocks and the labels of namespaces are not known, so they may fit.
fn may_be(peer: &NetworkPolicyPeer, own: &Workload<'_>, other: &Workload<'_>) -> bool {
    let is_in_namespace = match &peer.namespace_selector {
        None => peer.ip_block.is_some() || own.id.namespace == other.id.namespace,
        Some(selector) => selector
            .match_labels
            .iter()
            .filter_map(|labels| labels.get("kubernetes.io/metadata.name"))
            .all(|name| *name == other.id.namespace),
    };
    is_in_namespace && peer.pod_selector.as_ref().is_none_or(|selector| pod::matches(selector, labels(other)))
}

fn may_serve(port: &NetworkPolicyPort, callee: &Workload<'_>) -> bool {
    let Some(IntOrString::Int(first)) = port.port else { return true };
    let ports = callee.ports();
    ports.is_empty() || ports.iter().any(|one| (first..=port.end_port.unwrap_or(first)).contains(one))
}
