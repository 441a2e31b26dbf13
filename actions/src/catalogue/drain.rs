//! `drain` moves the pods off nodes, like `kubectl drain`.

use super::effect::Diff;
use super::prelude::*;
use super::room::budgets::budgets;
use super::room::nodes::warn_of_stranded_pods;
use super::support::chosen::{counted, nodes_in_words, select_objects};
use cluster::views::{Node, OfKind, Pod, View};
use cluster::{ClusterError, ListMemory, NODES, PERSISTENT_VOLUMES, POD_EVICTIONS};
use futures::future::try_join_all;
use model::{Flow, Item, Kind, Target, kinds};
use std::time::Duration;

pub struct Drain;

const DEFINITION: Definition = Definition {
    name: action_name::DRAIN,
    about: "Move the pods off nodes, and keep new ones away",
    targets: Targets { kinds: kinds![Node].names, refusal: "cannot be drained", many: true },
    parameters: &[
        Parameter::option(
            "within",
            ValueKind::Duration(Duration::from_secs(60)..=Duration::from_secs(24 * 3600)),
            "Time for all pods to move, such as 30m",
        )
        .or("1h"),
        Parameter::option(
            "force",
            ValueKind::Switch,
            "Also evict pods that have emptyDir data or no controller",
        ),
    ],
    example: "drain node/worker-1 -c prod-eu --why \"replace the disk\"",
    risk: Risk::High,
    rights: &[
        (&[Get, List, Patch], &[NODES]),
        (&[List], &[PODS, DISRUPTION_BUDGETS, QUOTAS, LIMIT_RANGES, PERSISTENT_VOLUMES]),
        (&[Create], &[POD_EVICTIONS]),
    ],
};

#[derive(Deserialize)]
struct DrainParameters {
    within_s: u32,
    #[serde(default)]
    force: bool,
}

impl Action for Drain {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context, false))
    }
}

/// `even_if_empty` plans a drain also for cordoned nodes without pods. A runbook needs that step
/// before it removes a node, because pods can arrive after the plan.
pub async fn plan(context: PlanContext<'_>, even_if_empty: bool) -> Result<Plan> {
    let PlanContext { cluster, target, parameters, .. } = context;
    let DrainParameters { within_s, force } = read_parameters(parameters)?;
    let nodes = select_objects(cluster, &Kind::Node.object(None, &target.name)).await?;
    let nodes: Vec<Node> = nodes.iter().map(Node::from).collect();
    let names: Vec<String> = nodes.iter().map(|node| node.name().into()).collect();
    let memory = ListMemory::default();
    let pods = try_join_all(names.iter().map(|name| Pod::to_move(cluster, name, &memory))).await?;
    let pods: Vec<Pod> = pods.into_iter().flatten().collect();
    if !even_if_empty && pods.is_empty() && nodes.iter().all(Node::is_cordoned) {
        return Err(PlanError::Nothing(format!("there are no pods to move on {}", nodes_in_words(&names))));
    }
    let mut blast =
        BlastRadius { pods: pods.len() as u32, total_pods: pods.len() as u32, ..BlastRadius::default() };
    blast.objects = Some(counted("Node", nodes.len()));
    match budgets(cluster, None).await {
        // Huge budgets of one namespace must not prevent every drain. Evictions still respect them.
        Err(error @ ClusterError::Other { status: None, .. }) => {
            blast.notes.push(Note::BudgetsUnread { error: error.to_string() });
        }
        budgets => budgets?.add_eviction_note(&pods, context.may_name_all, &mut blast),
    }
    super::room::quota::warn_of_evictions(cluster, &pods, &mut blast).await;
    if !pods.is_empty() {
        Box::pin(warn_of_stranded_pods(cluster, context.ledger, &names, &mut blast)).await;
    }
    blast.notes.extend(silent(&nodes, &pods));
    let lost = lost_in_drain(&pods);
    if !lost.is_empty() && !force {
        return Err(PlanError::Invalid(format!(
            "{}. Add --force to move them anyway",
            Note::lines(&lost).join("; ")
        )));
    }
    blast.notes.extend(lost);
    if force {
        blast.notes.push(Note::ForceMovesLaterPods);
    }
    // Warn about ephemeral volumes, but do not demand `--force` for them. `kubectl drain` does not
    // demand it either.
    if pods.iter().any(|pod| pod.short_lived_volumes().contains(&"ephemeral")) {
        blast.notes.push(Note::EphemeralVolumesLost);
    }
    let (mut steps, mut undo, mut diff, mut items) = (Vec::new(), Vec::new(), Diff::default(), Vec::new());
    let all: Vec<ObjectRef> = nodes.iter().map(Node::reference).collect();
    for node in nodes.iter().filter(|node| !node.is_cordoned()) {
        let patch = |value: Value| Step::Patch {
            object: node.reference(),
            kind: PatchKind::Merge,
            body: json!({"spec": {"unschedulable": value}}),
        };
        diff.append(Diff::heading(&format!("Node {}", node.name())));
        let field = ["spec", "unschedulable"].map(String::from);
        diff.append(Diff::of_field(&node.reference(), &field, &Value::Null, &true.into(), ""));
        steps.push(patch(true.into()));
        undo.push(patch(Value::Null));
    }
    diff.append(Diff::of_evictions(&pods));
    let last = steps.len() as u32;
    let mut opened = 0..last;
    for (node, name) in nodes.iter().zip(&names) {
        let own = if node.is_cordoned() { None } else { opened.next() };
        items.push(Item { name: name.clone(), steps: own.into_iter().chain([last]).collect() });
    }
    steps.push(Step::Drain { nodes: all.clone(), within_s, force });
    let opens = super::definition::quote(&format!("node/{}", target.name));
    blast.facts.push(("Afterwards".into(), format!("`uncordon {opens}` allows new pods again")));
    let uid = match all.as_slice() {
        [one] => one.uid.clone(),
        _ => None,
    };
    let summary = format!("drain {} (moves {})", nodes_in_words(&names), super::workload::pods(blast.pods));
    Ok(Plan {
        target: Target { uid, ..target.clone() },
        steps,
        blast,
        undo,
        flow: Flow { items, ..Flow::default() },
        verify: Verify { conditions: Vec::new(), within_s: 300 },
        ..diff.added_to(context.blank_plan(summary))
    })
}

/// Describes which data and pods are lost when a drain moves these pods.
/// Names no pods, because some readers of the request may not see their namespaces (G13).
pub fn lost_in_drain(pods: &[Pod]) -> Vec<Note> {
    let alone = pods.iter().filter(|pod| pod.controller().is_none()).count();
    let emptied = pods.iter().filter(|pod| pod.short_lived_volumes().contains(&"emptyDir")).count();
    let unchecked = pods.iter().filter(|pod| pod.may_be_shortened).count();
    let lost = [
        (alone > 0).then_some(Note::NoController { count: alone as u32 }),
        (emptied > 0).then_some(Note::EmptyDirLost { count: emptied as u32 }),
        (unchecked > 0).then_some(Note::EmptyDirUnchecked { count: unchecked as u32 }),
    ];
    lost.into_iter().flatten().collect()
}

/// Warns about nodes that have pods and do not respond. Kubernetes removes an evicted pod only
/// after its node confirms that the pod has stopped.
fn silent(nodes: &[Node], pods: &[Pod]) -> Option<Note> {
    let is_stuck = |node: &&Node| node.is_silent() && pods.iter().any(|pod| pod.node() == Some(node.name()));
    let names: Vec<String> = nodes.iter().filter(is_stuck).map(|node| node.name().into()).collect();
    (!names.is_empty()).then(|| Note::SilentNodes { nodes: nodes_in_words(&names) })
}

#[cfg(test)]
mod tests {
    use super::{super::action::typed, *};

    #[test]
    fn the_name_of_a_node_is_enough() {
        let name = |line: &str| typed(&Drain, line).map(|(named, _)| named.name);
        assert_eq!(name("drain worker-1").unwrap(), "worker-1");
        assert_eq!(name("drain node/worker-1,worker-2").unwrap(), "worker-1,worker-2");
        assert_eq!(name("drain pool=gpu").unwrap(), "pool=gpu");
        assert_eq!(name("drain node").unwrap_err(), "'node' needs a name: node/<name>");
    }

    #[test]
    fn people_read_that_pods_cannot_leave_a_node_that_does_not_respond() {
        let node = |name: &str, ready: &str| json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        let nodes = [node("up", "True"), node("down", "Unknown"), node("empty", "Unknown")]
            .map(|node| Node::from(&node));
        let pods = ["up", "down"].map(|name| Pod::from(&json!({"spec": {"nodeName": name}})));
        assert!(silent(&nodes, &pods).unwrap().to_string().starts_with("Kubernetes cannot reach down: "));
        assert_eq!(silent(&nodes, &pods[..1]), None);
    }

    #[test]
    fn people_read_how_many_pods_are_lost_but_not_their_names() {
        let pod = |name: &str| json!({"metadata": {"name": name}, "spec": {"volumes": [{"emptyDir": {}}]}});
        let pods = ["a", "b", "c"].map(|name| Pod::from(&pod(name)));
        assert_eq!(
            Note::lines(&lost_in_drain(&pods[..1])),
            [
                "1 pod has no controller, so nothing creates it again",
                "the data in emptyDir volumes of 1 pod is lost"
            ]
        );
        assert_eq!(
            lost_in_drain(&pods)[0].to_string(),
            "3 pods have no controller, so nothing creates them again"
        );
        assert!(lost_in_drain(&[]).is_empty());
    }
}
