//! Determines from the labels of an event which cluster and object it is about.

use super::fields::LONGEST_NAME;
use super::scope::{AllowedClusters, ForeignCluster};
use ledger::event::{Subject, Workload};
use std::collections::BTreeMap;

/// Labels of kube-state-metrics that contain the name of a workload,
/// with the kind of this workload.
const WORKLOADS: [(&str, &str); 5] = [
    ("deployment", "Deployment"),
    ("statefulset", "StatefulSet"),
    ("daemonset", "DaemonSet"),
    ("cronjob", "CronJob"),
    ("job_name", "Job"),
];

/// The alerts of kubernetes-mixin about nodes whose labels `namespace` and `pod` name the exporter.
const ABOUT_NODES: [&str; 5] = [
    "KubeNodeNotReady",
    "KubeNodePressure",
    "KubeNodeReadinessFlapping",
    "KubeNodeUnreachable",
    "KubeletTooManyPods",
];

/// Returns the cluster and object that the labels name.
/// Supports the labels of Prometheus and common exporters. Ignores values that are not valid names.
/// Fails if a label names a cluster outside of `scope`.
pub(super) fn subject(
    labels: &BTreeMap<String, String>,
    scope: AllowedClusters<'_>,
) -> Result<Subject, ForeignCluster> {
    let first = |names: &[&str]| {
        names.iter().filter_map(|name| labels.get(*name)).find(|value| is_name(value)).cloned()
    };
    let by_kind = WORKLOADS
        .iter()
        .find_map(|(label, kind)| Some(Workload { kind: (*kind).into(), name: first(&[label])? }));
    let cluster = scope.cluster(labels, is_name)?.map(String::from);
    let node = first(&["exported_node", "node", "nodename", "kubernetes_node"]);
    let name = labels.get("alertname").map_or("", String::as_str);
    if node.is_some() && ABOUT_NODES.contains(&name) {
        return Ok(Subject { cluster, node, ..Subject::default() });
    }
    Ok(Subject {
        cluster,
        namespace: first(&["exported_namespace", "namespace", "k8s_namespace_name"]),
        workload: by_kind.or_else(|| {
            let kind = labels.get("workload_type").map(|kind| kind.to_ascii_lowercase())?;
            let (_, kind) = WORKLOADS.iter().find(|(_, known)| known.to_ascii_lowercase() == kind)?;
            Some(Workload { kind: (*kind).into(), name: first(&["workload"])? })
        }),
        pod: first(&["exported_pod", "pod", "k8s_pod_name"]),
        node,
    })
}

/// Whether a text is a valid name for a Kubernetes object or a cluster.
fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.len() < LONGEST_NAME
        && text.bytes().all(|byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.' | b'_')
        })
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.ends_with(|c: char| c.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::{subject as subject_of, *};

    fn subject(labels: &[(&str, &str)]) -> Subject {
        let labels = labels.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        subject_of(&labels, AllowedClusters::Any(Some("prod-eu"))).unwrap()
    }

    #[test]
    fn labels_of_common_exporters_are_understood() {
        let kube_state =
            subject(&[("namespace", "shop"), ("deployment", "checkout"), ("cluster", "prod-us")]);
        assert_eq!(kube_state.to_string(), "prod-us: shop Deployment checkout");
        let mixin = subject(&[("namespace", "shop"), ("workload", "db"), ("workload_type", "statefulset")]);
        assert_eq!(mixin.to_string(), "prod-eu: shop StatefulSet db");
        let pod =
            subject(&[("namespace", "monitoring"), ("exported_namespace", "shop"), ("pod", "checkout-0")]);
        assert_eq!(pod.to_string(), "prod-eu: shop pod checkout-0");
        assert_eq!(subject(&[("node", "worker-7.eu")]).to_string(), "prod-eu: node worker-7.eu");
    }

    #[test]
    fn an_alert_about_a_node_is_not_about_the_pod_of_its_exporter() {
        let about = |name| {
            let exporter = [("namespace", "monitoring"), ("pod", "kube-state-metrics-7d9f-x2")];
            subject(&[&exporter[..], &[("alertname", name), ("node", "worker-7")]].concat())
        };
        assert_eq!(about("KubeNodeNotReady"), subject(&[("node", "worker-7")]));
        assert!(about("KubeletPodEvicted").pod.is_some());
    }

    #[test]
    fn values_that_are_not_valid_names_are_ignored() {
        let hostile =
            subject(&[("namespace", "../kube-system"), ("pod", "a b"), ("deployment", ""), ("node", "X'")]);
        assert_eq!(hostile, Subject { cluster: Some("prod-eu".into()), ..Subject::default() });
        assert_eq!(subject(&[("workload", "x"), ("workload_type", "gadget")]).workload, None);
    }
}
