//! Finds containers that have no requests or no memory limit, also after admission.

use super::facts::ClusterFacts;
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use super::workload::workloads;
use crate::admission::limit_range::rules;
use crate::size::pod_size;
use cluster::views::{Bound, View, Workload};
use model::{ContainerSize, Resource, action_name};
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
    for pod in facts.pods.all().map(|pods| &pods.example) {
        let owner = (pod.namespace.as_deref(), pod.owner.clone().unwrap_or_default());
        running.entry(owner).or_default().extend(&pod.details.unbounded);
    }
    let finding = |workload: &Workload| {
        let (pod, owner) = (&workload.pod_spec, format!("{}/{}", workload.kind.name(), workload.name()));
        let running = running.get(&(workload.namespace(), owner));
        let fault = |container: &ContainerSize| {
            let missing = WANTED.into_iter().filter(|&(resource, bound)| {
                // A limit of the whole pod is also its request.
                let of_pod = [bound, Bound::Limit]
                    .iter()
                    .any(|one| one.within(&pod.resources, resource.name()).is_some());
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
        let size = pod_size(pod, facts.limit_ranges.beside(workload).iter().flat_map(rules).collect());
        let faults: Vec<String> = size.containers.iter().filter_map(fault).collect();
        (!faults.is_empty()).then(|| NO_LIMITS.at(Inspected::workload(workload), faults.join("; ")))
    };
    workloads(facts).filter_map(finding).collect()
}

fn lacks(container: &ContainerSize, resource: Resource, bound: Bound) -> bool {
    let own = container.of(resource);
    if bound == Bound::Request { own.request } else { own.limit }.is_none()
}
