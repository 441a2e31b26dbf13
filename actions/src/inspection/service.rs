//! Finds Services without a ready pod, unless their workloads want no pods.

use super::facts::{ClusterFacts, InspectedService, InspectedWorkload};
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use super::labelled::Labelled;
use cluster::objects::{Requirement, Selector};
use cluster::views::ROLLOUT_HASH_LABEL;
use model::KnownObject;
use std::collections::HashMap;

/// Labels that controllers add to the pods of a template.
const ADDED_LABELS: [&str; 3] =
    [ROLLOUT_HASH_LABEL, "statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index"];

static NO_POD: Advice = advice(
    3,
    "ServiceWithoutPods",
    "Services without a ready pod",
    "Every request to the service fails.",
    "Compare the selector of the service with the labels of the pods, and look at pods that are not ready. Delete the \
     service if nobody needs it.",
    "",
);

pub(super) fn services(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let templates = templates(facts);
    let all_pods =
        Labelled::new(facts.example_pods().map(|pod| (pod.namespace.as_deref(), &pod.labels, pod)));
    let finding = |InspectedService { object, selector, .. }: &InspectedService| {
        let (namespace, selector) = (object.namespace.as_deref(), selector.as_ref()?);
        let pods = all_pods.select(namespace, selector);
        let why = if pods.is_empty() { "no pod matches its selector" } else { "none of its pods is ready" };
        let is_down = pods.iter().all(|pod| pod.details.is_unready)
            && !is_resting(namespace, selector.clone(), &pods, &templates);
        is_down.then(|| NO_POD.at(Inspected::known(object), why))
    };
    facts.services.iter().filter_map(finding).collect()
}

/// Returns the workloads by the labels of their pods. A Rollout can have the template of another workload.
fn templates(facts: &ClusterFacts) -> Labelled<'_, &InspectedWorkload> {
    let by_name: HashMap<_, _> =
        facts.workloads.iter().map(|one| ((one.namespace(), one.as_owner()), one)).collect();
    Labelled::new(facts.workloads.iter().map(|workload| {
        let holder = workload.object.details.template_holder.clone();
        let holder = holder.and_then(|holder| by_name.get(&(workload.namespace(), holder)).copied());
        (workload.namespace(), &holder.unwrap_or(workload).template.labels, workload)
    }))
}

/// Returns true if a Service selects only workloads that want no pods, and their last `pods`.
fn is_resting(
    namespace: Option<&str>,
    mut selector: Selector,
    pods: &[&KnownObject],
    templates: &Labelled<'_, &InspectedWorkload>,
) -> bool {
    selector.0.retain(|one| !matches!(one, Requirement::In(key, _) if ADDED_LABELS.contains(&key.as_str())));
    let selected = templates.select(namespace, &selector);
    !selector.0.is_empty()
        && !selected.is_empty()
        && selected.iter().all(|workload| workload.replicas() == 0)
        && pods.iter().all(|pod| selected.iter().any(|workload| pod.owner == Some(workload.as_owner())))
}
