//! Checks workloads, and their Services, disruption budgets and autoscalers.

use super::facts::ClusterFacts;
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use cluster::objects::Selector;
use cluster::views::core::Container;
use cluster::views::{Budget, View, Workload};
use model::{Kind, KnownObject, action_name};
use std::collections::BTreeMap;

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

/// Returns true for a workload outside of the system namespaces.
pub(super) fn is_of_users(workload: &Workload) -> bool {
    !SYSTEM.contains(&workload.namespace().unwrap_or_default())
}

pub(super) fn workloads(facts: &ClusterFacts) -> impl Iterator<Item = &Workload> {
    facts.workloads.iter().map(|one| &one.workload).filter(|workload| is_of_users(workload))
}

/// Returns the workloads that receive requests from a Service.
fn served(facts: &ClusterFacts) -> impl Iterator<Item = &Workload> {
    let mut by_namespace: BTreeMap<_, Vec<Selector>> = BTreeMap::new();
    for service in facts.services.all() {
        by_namespace.entry(service.namespace()).or_default().extend(Selector::of_service(service));
    }
    workloads(facts).filter(move |workload| {
        let mut selectors = by_namespace.get(&workload.namespace()).into_iter().flatten();
        workload.kind != Kind::CronJob && selectors.any(|one| one.selects(&workload.pod_metadata))
    })
}

/// Returns one finding per workload with a faulty container. `fault` returns a container's problem.
fn containers<'a>(
    workloads: impl Iterator<Item = &'a Workload>,
    advice: &'static Advice,
    fault: impl Fn(&Container) -> Option<String>,
) -> Vec<InspectionFinding> {
    let finding = |workload: &Workload| {
        let fault = |one: &Container| Some(format!("{}: {}", one.name, fault(one)?));
        let faults: Vec<String> = workload.pod_spec.containers.iter().filter_map(fault).collect();
        (!faults.is_empty()).then(|| advice.at(Inspected::workload(workload), faults.join("; ")))
    };
    workloads.filter_map(finding).collect()
}

pub(super) fn probes(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    containers(served(facts), &NO_PROBE, |container| {
        // A container without ports, such as a log shipper, receives no requests.
        let has_port = container.ports.as_ref().is_some_and(|ports| !ports.is_empty());
        (has_port && container.readiness_probe.is_none()).then(|| "no readiness probe".into())
    })
}

pub(super) fn replicas(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let mut found = Vec::new();
    for workload in served(facts).filter(|workload| workload.kind.has_replicas()) {
        let mut selectors = facts.budgets.beside(workload).iter().filter_map(|one| one.selector.as_ref());
        let has_budget = selectors.any(|selector| selector.selects(&workload.pod_metadata));
        let object = Inspected::workload(workload);
        match workload.replicas() {
            0 => {}
            1 => found.push(SINGLE_POD.at(object, "1 pod")),
            pods if !has_budget => found.push(NO_BUDGET.at(object, format!("{pods} pods"))),
            _ => {}
        }
    }
    for budget @ &Budget { expected, healthy, allowed, .. } in facts.budgets.all() {
        // Check only budgets whose pods are all ready. Otherwise zero disruptions are normal.
        if expected > 0 && healthy >= expected && allowed == 0 {
            let detail = format!("none of the {expected} pods may be evicted");
            found.push(BLOCKS_DRAINS.at(Inspected::of(budget), detail));
        }
    }
    found
}

pub(super) fn images(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let mut found = containers(workloads(facts), &NO_VERSION, |container| {
        Some(container.image.clone().unwrap_or_default()).filter(|image| !has_version(image))
    });
    for pod in facts.pods.all().map(|pods| &pods.example) {
        found.extend(pod.details.pull_error.as_ref().map(|why| CANNOT_PULL.at(workload_of(pod), why)));
    }
    found
}

fn has_version(image: &str) -> bool {
    let tag = image.rsplit('/').next().and_then(|name| name.split_once(':'));
    image.contains('@') || tag.is_some_and(|(_, tag)| tag != "latest")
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
