//! Finds containers that have no requests or no memory limit, also after admission.

use super::facts::{ClusterFacts, InspectedWorkload};
use super::finding::{Advice, InspectionFinding, advice};
use super::workload::{with_faults, workloads};
use crate::admission::limit_range::{rules, with_defaults};
use cluster::views::{Bound, View};
use model::{ContainerSize, Resource, SizeRule, action_name};
use std::collections::HashMap;

const WANTED: [(Resource, Bound); 3] =
    [(Resource::Cpu, Bound::Request), (Resource::Memory, Bound::Request), (Resource::Memory, Bound::Limit)];

static NO_LIMITS: Advice = advice(
    3,
    "NoLimits",
    "Containers without requests or memory limit",
    "Without requests, the scheduler puts too many pods on a node. Without a memory limit, one leak can take down all pods \
     of a node.",
    "Set the missing values. `rightsize` recommends values from the past usage.",
    action_name::SET_RESOURCES,
);

pub(super) fn limits(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    // The unbounded containers in the pods of each workload that has pods.
    let mut running: HashMap<_, Vec<&ContainerSize>> = HashMap::new();
    for pod in facts.example_pods() {
        let owner = (pod.namespace.as_deref(), pod.owner.clone().unwrap_or_default());
        running.entry(owner).or_default().extend(&pod.details.unbounded);
    }
    let mut defaults: HashMap<_, Vec<SizeRule>> = HashMap::new();
    for range in &facts.limit_ranges {
        defaults.entry(range.namespace()).or_default().extend(rules(range));
    }
    let finding = |workload: &InspectedWorkload| {
        let running = running.get(&(workload.object.namespace.as_deref(), workload.as_owner()));
        let fault = |container: &ContainerSize| {
            let missing = WANTED.into_iter().filter(|&(resource, bound)| {
                let of_pod =
                    workload.template.pod_size.as_ref().is_some_and(|pod| !lacks(pod, resource, bound));
                // Only pods show what a webhook or a VerticalPodAutoscaler adds.
                let pods_lack = running.is_none_or(|all| {
                    all.iter().any(|one| one.name == container.name && lacks(one, resource, bound))
                });
                lacks(container, resource, bound) && !of_pod && pods_lack
            });
            let missing: Vec<String> =
                missing.map(|(of, bound)| format!("{} {}", of.name(), bound.name())).collect();
            (!missing.is_empty()).then(|| format!("{}: no {}", container.name, missing.join(", ")))
        };
        let rules = defaults.get(&workload.namespace()).map_or(&[][..], Vec::as_slice);
        let containers = workload.object.details.containers.iter();
        with_faults(
            &NO_LIMITS,
            workload,
            containers.filter_map(|one| fault(&with_defaults(one.clone(), rules))),
        )
    };
    workloads(facts).filter_map(finding).collect()
}

fn lacks(container: &ContainerSize, resource: Resource, bound: Bound) -> bool {
    let own = container.of(resource);
    if bound == Bound::Request { own.request } else { own.limit }.is_none()
}
