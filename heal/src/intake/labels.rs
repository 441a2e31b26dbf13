//! Determines from the labels of an event which cluster and object it is about.

use super::fields::LONGEST_NAME;
use super::scope::{AllowedClusters, ForeignCluster};
use model::Kind;
use model::event::{Subject, Workload, label_values};
use std::collections::BTreeMap;

/// The words in labels that contain the name of a workload, with the kind of this workload.
const WORKLOADS: [(&str, Kind); 9] = [
    ("deployment", Kind::Deployment),
    ("statefulset", Kind::StatefulSet),
    ("stateful_set", Kind::StatefulSet),
    ("daemonset", Kind::DaemonSet),
    ("daemon_set", Kind::DaemonSet),
    ("cronjob", Kind::CronJob),
    ("cron_job", Kind::CronJob),
    ("job", Kind::Job),
    ("rollout", Kind::Rollout),
];
/// Pairs of labels with the kind and the name of a workload.
const KIND_AND_NAME: [(&str, &str); 4] = [
    ("workload_type", "workload"),
    ("workload_kind", "workload"),
    ("owner_kind", "owner"),
    ("created_by_kind", "created_by"),
];

/// Returns the cluster and object that the labels name. Ignores values that are not valid names.
/// [`super::scraped`] corrects the result for the labels that Prometheus adds to an alert.
/// Fails if a label names a cluster outside of `scope`.
pub(super) fn subject(
    labels: &BTreeMap<String, String>,
    scope: AllowedClusters<'_>,
) -> Result<Subject, ForeignCluster> {
    let first = |word: &str| label_values(labels, word).find(|value| is_name(value)).map(String::from);
    let workload = |kind: Kind, word| Some(Workload { kind: kind.name().into(), name: first(word)? });
    let by_pair = |(kind, name): (&str, &'static str)| {
        let kind = labels.get(kind)?;
        let (_, kind) = WORKLOADS.into_iter().find(|(_, known)| known.name().eq_ignore_ascii_case(kind))?;
        workload(kind, name)
    };
    let by_kind = WORKLOADS.into_iter().find_map(|(word, kind)| workload(kind, word));
    let cluster = scope.cluster(labels, is_name)?;
    Ok(Subject {
        cluster: cluster.name.map(String::from),
        unknown_cluster: cluster.unknown,
        namespace: first("namespace"),
        workload: by_kind.or_else(|| KIND_AND_NAME.into_iter().find_map(by_pair)),
        pod: first("pod"),
        node: first("node").or_else(|| first("nodename")),
        object: None,
    })
}

/// Whether a text is a valid name for a Kubernetes object or a cluster.
pub(super) fn is_name(text: &str) -> bool {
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
    fn values_that_are_not_valid_names_are_ignored() {
        let hostile =
            subject(&[("namespace", "../kube-system"), ("pod", "a b"), ("deployment", ""), ("node", "X'")]);
        assert_eq!(hostile, Subject { cluster: Some("prod-eu".into()), ..Subject::default() });
        assert_eq!(subject(&[("workload", "x"), ("workload_type", "gadget")]).workload, None);
    }
}
