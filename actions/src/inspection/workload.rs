//! Checks workloads, and their Services, disruption budgets and autoscalers.

use super::facts::{ClusterFacts, InspectedWorkload};
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use super::labelled::Labelled;
use cluster::objects::Selector;
use cluster::views::{Budget, View};
use model::{Kind, KnownObject, action_name};

/// Namespaces that the Kubernetes distribution manages. People can change little there.
const SYSTEM: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];

static NO_PROBE: Advice = advice(
    2,
    "NoReadinessProbe",
    "Services whose pods have no readiness probe",
    "During each rollout, the service sends requests to pods that are not ready yet.",
    "Add a `readinessProbe` to the container.",
    "",
);
static SINGLE_POD: Advice = advice(
    2,
    "SinglePod",
    "Services with a single pod",
    "The service is down whenever its pod restarts or its node is drained.",
    "Run at least two pods, if the program allows it.",
    action_name::SCALE,
);
static NO_BUDGET: Advice = advice(
    2,
    "NoDisruptionBudget",
    "Services without a disruption budget",
    "When several nodes are drained, all pods of the service can stop at the same time.",
    "Create a PodDisruptionBudget with `maxUnavailable: 1`.",
    "",
);
static BLOCKS_DRAINS: Advice = advice(
    3,
    "BudgetBlocksDrains",
    "Disruption budgets that allow no disruption",
    "No node with a pod of this workload can be drained, so upgrades of the cluster get stuck.",
    "Run more pods than the budget requires, or write `maxUnavailable: 1`.",
    "",
);
static NO_VERSION: Advice = advice(
    2,
    "ImageWithoutVersion",
    "Images without a fixed version",
    "Pods of one workload can run different versions, and a rollback changes nothing.",
    "Use a tag that never changes, such as a version.",
    action_name::SET_IMAGE,
);
static CANNOT_PULL: Advice = advice(
    4,
    "ImageCannotBePulled",
    "Images that cannot be pulled",
    "New pods of the workload do not start.",
    "Check the name and the tag of the image, and the access to the registry. `rollback` returns to the last release.",
    action_name::ROLLBACK,
);
static CANNOT_SCALE: Advice = advice(
    3,
    "AutoscalerFails",
    "Autoscalers that do not work",
    "The number of pods no longer follows the load.",
    "The message says what is missing: often metrics-server, requests of the containers, or the workload itself.",
    "",
);

/// Returns the workloads outside of the system namespaces.
pub(super) fn workloads(facts: &ClusterFacts) -> impl Iterator<Item = &InspectedWorkload> {
    facts.workloads.iter().filter(|workload| !SYSTEM.contains(&workload.namespace().unwrap_or_default()))
}

/// Returns for each workload whether one of the selectors matches its pods. Each has its namespace.
fn are_selected<'a>(
    workloads: &[&InspectedWorkload],
    selectors: impl Iterator<Item = (Option<&'a str>, &'a Selector)>,
) -> Vec<bool> {
    let numbered = workloads.iter().enumerate();
    let templates = Labelled::new(numbered.map(|(at, one)| (one.namespace(), &one.template.labels, at)));
    let mut selected = vec![false; workloads.len()];
    for (namespace, selector) in selectors {
        templates.select(namespace, selector).into_iter().for_each(|at| selected[at] = true);
    }
    selected
}

/// Returns the workloads that receive requests from a Service.
fn served(facts: &ClusterFacts) -> Vec<&InspectedWorkload> {
    let all = Vec::from_iter(workloads(facts).filter(|workload| workload.kind != Kind::CronJob));
    let services = facts.services.iter();
    let selectors =
        services.filter_map(|one| Some((one.object.namespace.as_deref(), one.selector.as_ref()?)));
    let are_served = are_selected(&all, selectors);
    all.into_iter()
        .zip(are_served)
        .filter_map(|(workload, is_served)| is_served.then_some(workload))
        .collect()
}

/// Returns a finding with the faults of a workload's containers, if there are any.
pub(super) fn with_faults(
    advice: &'static Advice,
    workload: &InspectedWorkload,
    faults: impl Iterator<Item = String>,
) -> Option<InspectionFinding> {
    let faults = Vec::from_iter(faults);
    (!faults.is_empty()).then(|| advice.at(Inspected::known(&workload.object), faults.join("; ")))
}

pub(super) fn probes(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let finding = |workload: &InspectedWorkload| {
        let faults = workload.template.unprobed.iter().map(|name| format!("{name}: no readiness probe"));
        with_faults(&NO_PROBE, workload, faults)
    };
    served(facts).into_iter().filter_map(finding).collect()
}

pub(super) fn replicas(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let (mut found, mut served) = (Vec::new(), served(facts));
    served.retain(|workload| workload.kind.has_replicas());
    let selectors = facts.budgets.iter().filter_map(|one| Some((one.namespace(), one.selector.as_ref()?)));
    for (workload, has_budget) in served.iter().zip(are_selected(&served, selectors)) {
        let object = Inspected::known(&workload.object);
        match workload.replicas() {
            0 => {}
            1 => found.push(SINGLE_POD.at(object, "1 pod")),
            pods if !has_budget => found.push(NO_BUDGET.at(object, format!("{pods} pods"))),
            _ => {}
        }
    }
    for budget @ &Budget { expected, healthy, allowed, .. } in &facts.budgets {
        // Check only budgets whose pods are all ready. Otherwise zero disruptions are normal.
        if expected > 0 && healthy >= expected && allowed == 0 {
            let detail = format!("none of the {expected} pods may be evicted");
            found.push(BLOCKS_DRAINS.at(Inspected::of(budget), detail));
        }
    }
    found
}

pub(super) fn images(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let finding = |workload: &InspectedWorkload| {
        let faults = workload.template.unversioned.iter().map(|(name, image)| format!("{name}: {image}"));
        with_faults(&NO_VERSION, workload, faults)
    };
    let mut found = Vec::from_iter(workloads(facts).filter_map(finding));
    for pod in facts.example_pods() {
        found.extend(pod.details.pull_error.as_ref().map(|why| CANNOT_PULL.at(workload_of(pod), why)));
    }
    found
}

/// Findings name workloads, because pod names change with each rollout.
fn workload_of(pod: &KnownObject) -> Inspected {
    let (kind, name) =
        pod.owner.as_deref().and_then(|owner| owner.split_once('/')).unwrap_or(("Pod", &pod.name));
    Inspected::new(kind, pod.namespace.as_deref(), name)
}

pub(super) fn autoscalers(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    facts.hpas.iter().filter_map(|hpa| Some(CANNOT_SCALE.at(Inspected::of(hpa), hpa.failure()?))).collect()
}
