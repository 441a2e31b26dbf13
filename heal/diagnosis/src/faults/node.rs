//! A node that is down, short of something, or being drained.

use crate::scene::{LATELY, PodExt, Scene, Workload};
use crate::{AlertSign, Evidence, Fault, Finding, NodeTrouble, ObjectRef, Source};
use k8s_openapi::api::core::v1::{Node, NodeCondition, Pod};

/// Karpenter and the Cluster Autoscaler close a node with a taint.
pub(super) const CLOSING: [&str; 3] =
    ["karpenter.sh/disrupted", "karpenter.sh/disruption", "ToBeDeletedByClusterAutoscaler"];

/// A node is the cause only if no pod fails that the node cannot affect.
pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let node = |name: &str| scene.snapshot.objects.nodes.get(&ObjectRef::node(name));
    let is_on_good_node = |pod: &Pod| pod.node().and_then(node).is_some_and(|node| trouble(node).is_none());
    if workload.pods.iter().any(|pod| workload.is_late(pod) && is_on_good_node(pod)) {
        return None;
    }
    workload.doubtful_nodes().into_iter().find_map(|name| {
        let (trouble, _) = trouble(node(name)?)?;
        let is_down = !matches!(trouble, NodeTrouble::Drained) && !is_pressure(trouble);
        let is_here = |pod: &Pod| pod.node() == Some(name);
        let is_news = |pod: &Pod| {
            pod.readiness_changed_at().is_none_or(|at| workload.now().duration_since(at) < LATELY)
        };
        let has_left = workload.left_nodes().any(|left| left == name)
            || workload.gone.iter().any(|pod| is_here(pod) && (pod.is_terminating() || is_news(pod)));
        let has_lost_pods =
            has_left || trouble != NodeTrouble::Drained && workload.unready_pods().any(is_here);
        let is_reported = workload.alerts().any(|alert| {
            alert.node.as_deref() == Some(name)
                && (is_down || is_pressure(trouble) && alert.sign == AlertSign::Evicted)
        });
        let fails_by_itself = workload.failing_runs().any(|run| !(is_down && is_here(run.pod)));
        ((workload.is_short() && has_lost_pods || is_reported) && !fails_by_itself)
            .then(|| finding(node(name)?))
            .flatten()
    })
}

/// Returns the finding for a node that has trouble.
pub(crate) fn finding(node: &Node) -> Option<Finding> {
    let (trouble, condition) = trouble(node)?;
    let id = ObjectRef::of("Node", &node.metadata);
    let quote = condition
        .and_then(|one| one.message.as_deref())
        .map(|text| Evidence::quote(Source::Status, id.clone(), text));
    let since = condition.and_then(|one| one.last_transition_time.as_ref()).map(|at| at.0);
    Some(Finding::new(id, Fault::Node { trouble }).since(since).with(quote))
}

pub(super) fn trouble(node: &Node) -> Option<(NodeTrouble, Option<&NodeCondition>)> {
    let condition =
        |name: &str| node.status.as_ref()?.conditions.as_ref()?.iter().find(|one| one.type_ == name);
    if let Some(ready) = condition("Ready").filter(|ready| ready.status != "True") {
        let message = ready.message.as_deref().unwrap_or("");
        let trouble = match ready.status.as_str() {
            "Unknown" => NodeTrouble::Silent,
            _ if message.contains("container runtime is down") || message.contains("PLEG is not healthy") => {
                NodeTrouble::RuntimeDown
            }
            _ if message.contains("network not ready") => NodeTrouble::NetworkDown,
            _ => NodeTrouble::NotReady,
        };
        return Some((trouble, Some(ready)));
    }
    let conditions = [
        ("NetworkUnavailable", NodeTrouble::NetworkDown),
        ("MemoryPressure", NodeTrouble::MemoryPressure),
        ("DiskPressure", NodeTrouble::DiskPressure),
        ("PIDPressure", NodeTrouble::PidPressure),
    ];
    let active = conditions.into_iter().find_map(|(name, trouble)| {
        Some((trouble, Some(condition(name).filter(|one| one.status == "True")?)))
    });
    active.or(is_closed(node).then_some((NodeTrouble::Drained, None)))
}

pub(super) fn is_closed(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| {
        spec.unschedulable == Some(true)
            || spec.taints.iter().flatten().any(|taint| CLOSING.contains(&taint.key.as_str()))
    })
}

fn is_pressure(trouble: NodeTrouble) -> bool {
    matches!(trouble, NodeTrouble::MemoryPressure | NodeTrouble::DiskPressure | NodeTrouble::PidPressure)
}
