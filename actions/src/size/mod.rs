//! Reads sizes from the specs of pods and autoscalers.

mod heap;

use crate::admission::limit_range::with_defaults;
use cluster::views::autoscaling::MetricSpec;
use cluster::views::core::{Container, PodSpec};
use cluster::views::{Bound, Hpa, PlanMark, View, units};
use heap::heap;
use model::{Allowance, Autoscaling, ContainerSize, Resource, SizeRule, UtilizationTarget, WorkloadSize};

/// Returns the containers of a pod or a template under these rules, with their defaults.
pub fn pod_size(pod: &PodSpec, rules: Vec<SizeRule>) -> WorkloadSize {
    let (sidecars, others): (Vec<_>, Vec<_>) =
        pod.init_containers.iter().flatten().partition(|one| one.restart_policy.as_deref() == Some("Always"));
    let size = |container: &Container| with_defaults(container_size(container), &rules);
    WorkloadSize {
        containers: pod.containers.iter().chain(sidecars).map(size).collect(),
        init_containers: others.into_iter().map(size).collect(),
        rules,
        ..WorkloadSize::default()
    }
}

pub fn container_size(container: &Container) -> ContainerSize {
    let allowance = |resource: Resource| {
        let [request, limit] = Bound::BOTH.map(|bound| bound.of(container, resource.name()).map(units));
        // A container without a request gets its limit as request.
        Allowance { request: request.or(limit), limit: limit.filter(|limit| *limit > 0.0) }
    };
    let [cpu, memory] = Resource::ALL.map(allowance);
    ContainerSize { name: container.name.clone(), cpu, memory, heap: heap(container), is_injected: false }
}

pub fn autoscaling(hpa: &Hpa) -> Autoscaling {
    let target = |metric: &MetricSpec| {
        let (name, target, container) = match (&metric.resource, &metric.container_resource) {
            (Some(pod), _) => (&pod.name, &pod.target, None),
            (_, Some(one)) => (&one.name, &one.target, Some(one.container.clone())),
            _ => return None,
        };
        let resource = Resource::ALL.into_iter().find(|resource| resource.name() == name.as_str())?;
        let percent = u32::try_from(target.average_utilization?).ok().filter(|percent| *percent > 0)?;
        Some(UtilizationTarget { resource, percent, container })
    };
    let workload = hpa.target();
    Autoscaling {
        workload: format!("{}/{}", workload.kind, workload.name),
        min: hpa.min(),
        max: hpa.max(),
        targets: hpa.metrics().iter().filter_map(target).collect(),
        // KEDA copies the annotations of a ScaledObject to its HPA.
        is_planned: hpa.annotation(PlanMark::ANNOTATION).is_some(),
    }
}
