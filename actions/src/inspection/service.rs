//! Finds Services without a ready pod, unless their workloads want no pods.

use super::facts::ClusterFacts;
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use cluster::objects::{Requirement, Selector};
use cluster::views::core::Service;
use cluster::views::{ObjectMeta, ROLLOUT_HASH_LABEL, View, Workload};
use model::{Kind, KnownObject};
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

/// A workload with the labels of its pods.
type Template<'a> = (&'a Workload, &'a ObjectMeta);

pub(super) fn services(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let templates = templates(facts);
    let finding = |service: &Service| {
        let selector = Selector::of_service(service)?;
        let pods = facts.pods.beside(service).iter().map(|pods| &pods.example);
        let pods: Vec<&KnownObject> = pods.filter(|pod| selector.matches_map(&pod.labels)).collect();
        let why = if pods.is_empty() { "no pod matches its selector" } else { "none of its pods is ready" };
        let beside = templates.get(&service.namespace()).map_or(&[][..], Vec::as_slice);
        let is_down = pods.iter().all(|pod| pod.details.is_unready) && !is_resting(selector, &pods, beside);
        is_down.then(|| NO_POD.at(Inspected::of(service), why))
    };
    facts.services.all().filter_map(finding).collect()
}

/// Returns the templates of each namespace. A Rollout can have that of another workload.
fn templates(facts: &ClusterFacts) -> HashMap<Option<&str>, Vec<Template<'_>>> {
    let all = || facts.workloads.iter().map(|one| &one.workload);
    let by_name: HashMap<_, _> =
        all().map(|one| ((one.namespace(), one.kind.name(), one.name()), one)).collect();
    let mut templates: HashMap<_, Vec<_>> = HashMap::new();
    for workload in all() {
        let holder = workload.argo.template_holder.as_ref();
        let holder =
            holder.and_then(|one| by_name.get(&(workload.namespace(), one.kind.as_str(), one.name.as_str())));
        let labels = &holder.copied().unwrap_or(workload).pod_metadata;
        templates.entry(workload.namespace()).or_default().push((workload, labels));
    }
    templates
}

/// Returns true if a Service selects only workloads that want no pods, and their last `pods`.
fn is_resting(mut selector: Selector, pods: &[&KnownObject], templates: &[Template<'_>]) -> bool {
    selector.0.retain(|one| !matches!(one, Requirement::In(key, _) if ADDED_LABELS.contains(&key.as_str())));
    let has_pod = |workload: &Workload, pod: &KnownObject| {
        pod.owner.as_deref().and_then(|owner| owner.split_once('/'))
            == Some((workload.kind.name(), workload.name()))
    };
    let selected: Vec<&Workload> = templates
        .iter()
        .filter(|(_, labels)| selector.selects(labels))
        .map(|(workload, _)| *workload)
        .collect();
    // A CronJob has pods only while it runs.
    let wants_none = |workload: &&Workload| workload.kind == Kind::CronJob || workload.replicas() == 0;
    !selector.0.is_empty()
        && !selected.is_empty()
        && selected.iter().all(wants_none)
        && pods.iter().all(|pod| selected.iter().any(|workload| has_pod(workload, pod)))
}
