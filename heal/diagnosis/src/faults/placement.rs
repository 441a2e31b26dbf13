//! The scheduler finds no node.

use super::node;
use crate::parse::{between, is_name, name_between, quantity};
use crate::scene::{PodExt, Scene, Workload, pod};
use crate::{Fault, Finding, NodeTrouble};
use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint};

const ROLES: [&str; 2] = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let (pod, message) = workload.pods.iter().find_map(|pod| Some((*pod, pod.unschedulable_because()?)))?;
    let is_listed = scene.snapshot.is_listed("Node", "");
    let nodes = Vec::from_iter(scene.snapshot.objects.nodes.values().filter(|_| is_listed));
    let reasons = reasons(message);
    let finding = match of_fitting_nodes(workload, pod.spec(), &reasons, &nodes) {
        Some(fault) => workload.finding(fault),
        None if nodes.is_empty() => {
            let (_, reason) = reasons
                .iter()
                .max_by_key(|(count, reason)| (!reason.contains("node-role.kubernetes.io"), *count))?;
            workload.finding(from_reason(pod.spec(), reason)?).unsure_if(reasons.len() > 1)
        }
        None => from_nodes(workload, pod.spec(), &nodes)?,
    };
    let placement = |spec: &PodSpec| {
        let requests = Vec::from_iter(
            pod::containers(spec).map(|one| one.resources.as_ref().and_then(|all| all.requests.clone())),
        );
        let ports = Vec::from_iter(pod::ports(spec).filter_map(|port| port.host_port));
        let rules =
            (spec.affinity.clone(), spec.tolerations.clone(), spec.topology_spread_constraints.clone());
        (requests, ports, spec.node_selector.clone(), rules)
    };
    let release = workload.release_of(placement).filter(|_| finding.workload.is_some());
    Some(finding.after(release).with([pod.quote(message.split(". ").next().unwrap_or(message))]))
}

/// Reads `0/3 nodes are available: 1 node(s) were unschedulable, 2 Insufficient cpu. preemption: …`.
fn reasons(message: &str) -> Vec<(u32, &str)> {
    let list = between(message, "nodes are available: ", ". ").unwrap_or(message).trim_end_matches('.');
    let counted = list
        .split(", ")
        .map(|reason| (reason.split_once(' ').and_then(|(count, _)| count.parse().ok()), reason));
    counted.map(|(count, reason)| (count.unwrap_or(0), reason)).collect()
}

/// The scheduler checks cordons, taints and labels first. So a node with another reason is one that
/// the pod was meant for.
fn of_fitting_nodes(
    workload: &Workload<'_>,
    spec: &PodSpec,
    reasons: &[(u32, &str)],
    nodes: &[&Node],
) -> Option<Fault> {
    let pods = workload.pods.iter().filter(|pod| pod.unschedulable_because().is_some()).count() as u32;
    let fault = |reason: &str| {
        Some(if let Some(resource) = name_between(reason, "Insufficient ", " ") {
            let usable = nodes.iter().filter(|node| {
                has_labels(spec, node) && has_affinity(spec, node) && untolerated(spec, node).next().is_none()
            });
            let largest = usable
                .filter_map(|node| quantity(&node.status.as_ref()?.allocatable.as_ref()?.get(&resource)?.0))
                .reduce(f64::max);
            let requested = pod::request(spec, &resource);
            match largest.filter(|largest| requested > *largest) {
                Some(largest) => Fault::TooBig { resource, requested, largest },
                None => Fault::NoRoom { pods, resource: Some(resource) },
            }
        } else if reason.contains("Too many pods")
            || reason.contains("no nodes available")
            || reason.contains("max volume count")
        {
            Fault::NoRoom { pods, resource: None }
        } else if reason.contains("anti-affinity") {
            Fault::PodAntiAffinity
        } else if reason.contains("pod affinity") {
            Fault::PodAffinity
        } else if reason.contains("topology spread") {
            Fault::TopologySpread
        } else if reason.contains("free ports") {
            Fault::HostPort { port: pod::ports(spec).find_map(|port| port.host_port) }
        } else if ["volume node affinity", "PersistentVolume's node affinity", "volume zone"]
            .iter()
            .any(|text| reason.contains(text))
        {
            Fault::VolumeZone
        } else {
            return None;
        })
    };
    let faults = reasons.iter().filter_map(|(count, reason)| Some((*count, fault(reason)?)));
    faults
        .max_by_key(|(count, fault)| (matches!(fault, Fault::TooBig { .. }), *count))
        .map(|(_, fault)| fault)
}

fn from_reason(spec: &PodSpec, reason: &str) -> Option<Fault> {
    if reason.contains("affinity/selector") {
        let only_label = spec.node_selector.iter().filter(|labels| labels.len() == 1).flatten().next();
        return Some(match terms(spec) {
            [] => Fault::NodeSelector { label: only_label.map(|(key, value)| format!("{key}={value}")) },
            _ => Fault::NodeAffinity { key: None },
        });
    }
    let taint = between(reason, "untolerated taint {", ":").filter(|key| is_name(key));
    let taint = reason.contains("untolerated taint").then(|| Fault::Taint { taint: taint.map(String::from) });
    taint.or(reason.contains("unschedulable").then(|| Fault::Cordon { nodes: Vec::new() }))
}

fn from_nodes(workload: &Workload<'_>, spec: &PodSpec, nodes: &[&Node]) -> Option<Finding> {
    // The control plane takes only pods that ask for it.
    let rules = terms(spec)
        .iter()
        .flat_map(|term| term.match_expressions.iter().flatten())
        .filter(|rule| matches!(rule.operator.as_str(), "In" | "Exists"));
    let mut keys =
        rules.map(|rule| &rule.key).chain(spec.node_selector.iter().flat_map(|labels| labels.keys()));
    let may_ask =
        keys.any(|key| ROLES.contains(&key.as_str())) || nodes.iter().all(|node| is_control_plane(node));
    let is_usable =
        |node: &&Node| may_ask || !is_control_plane(node) || untolerated(spec, node).next().is_none();
    let nodes = Vec::from_iter(nodes.iter().copied().filter(is_usable));
    let wanted = Vec::from_iter(
        nodes.iter().copied().filter(|node| has_labels(spec, node) && has_affinity(spec, node)),
    );
    if wanted.is_empty() {
        let is_nowhere = |is_met: &dyn Fn(&Node) -> bool| !nodes.iter().any(|node| is_met(node));
        let fault = if is_nowhere(&|node| has_labels(spec, node)) {
            let mut labels = spec.node_selector.iter().flatten();
            let label = labels.find(|(key, value)| is_nowhere(&|node| label(node, key) == Some(*value)));
            Fault::NodeSelector { label: label.map(|(key, value)| format!("{key}={value}")) }
        } else {
            let mut rules = terms(spec).iter().flat_map(|term| term.match_expressions.iter().flatten());
            Fault::NodeAffinity {
                key: rules.find(|rule| is_nowhere(&|node| meets(node, rule))).map(|rule| rule.key.clone()),
            }
        };
        return Some(workload.finding(fault));
    }
    // Kubernetes sets these taints itself, for the state of a node.
    let own_taint = |node: &Node| {
        let mut taints =
            untolerated(spec, node).filter(|taint| !taint.key.starts_with("node.kubernetes.io/"));
        let taint = taints.find(|taint| !node::CLOSING.contains(&taint.key.as_str()))?;
        Some(
            taint
                .value
                .as_ref()
                .filter(|value| !value.is_empty())
                .map_or(taint.key.clone(), |value| format!("{}={value}", taint.key)),
        )
    };
    let open = || wanted.iter().copied().filter(|node| own_taint(node).is_none());
    if let Some(broken) =
        open().find(|node| node::trouble(node).is_some_and(|(trouble, _)| trouble != NodeTrouble::Drained))
    {
        return node::finding(broken);
    }
    let cordoned = Vec::from_iter(
        open().filter(|node| node::is_closed(node)).filter_map(|node| node.metadata.name.clone()),
    );
    let fault = match cordoned.is_empty() {
        true => Fault::Taint { taint: Some(wanted.iter().find_map(|node| own_taint(node))?) },
        false => Fault::Cordon { nodes: cordoned },
    };
    Some(workload.finding(fault))
}

fn is_control_plane(node: &Node) -> bool {
    ROLES.iter().any(|key| label(node, key).is_some())
        || label(node, "kubernetes.io/role").is_some_and(|role| role == "master")
}

fn label<'a>(node: &'a Node, key: &str) -> Option<&'a String> {
    node.metadata.labels.as_ref()?.get(key)
}

fn has_labels(spec: &PodSpec, node: &Node) -> bool {
    spec.node_selector.iter().all(|wanted| pod::has_labels(node.metadata.labels.as_ref(), wanted))
}

fn terms(spec: &PodSpec) -> &[NodeSelectorTerm] {
    let required = spec.affinity.as_ref().and_then(|one| {
        one.node_affinity.as_ref()?.required_during_scheduling_ignored_during_execution.as_ref()
    });
    required.map_or(&[], |required| &required.node_selector_terms)
}

fn meets(node: &Node, rule: &NodeSelectorRequirement) -> bool {
    let value =
        if rule.key == "metadata.name" { node.metadata.name.as_ref() } else { label(node, &rule.key) };
    pod::meets(value, &rule.operator, &rule.values)
}

fn has_affinity(spec: &PodSpec, node: &Node) -> bool {
    let is_met = |term: &NodeSelectorTerm| {
        term.match_expressions.iter().chain(&term.match_fields).flatten().all(|rule| meets(node, rule))
    };
    terms(spec).is_empty() || terms(spec).iter().any(is_met)
}

fn untolerated<'a>(spec: &'a PodSpec, node: &'a Node) -> impl Iterator<Item = &'a Taint> {
    let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    taints.filter(|taint| {
        let is_tolerated = spec.tolerations.iter().flatten().any(|one| {
            let fits = |wanted: &Option<String>, actual: &str| {
                wanted.as_deref().is_none_or(|wanted| wanted.is_empty() || wanted == actual)
            };
            let has_value = one.operator.as_deref() == Some("Exists")
                || one.value.as_deref().unwrap_or("") == taint.value.as_deref().unwrap_or("");
            fits(&one.key, &taint.key) && fits(&one.effect, &taint.effect) && has_value
        });
        taint.effect != "PreferNoSchedule" && !is_tolerated
    })
}
