//! The built-in kinds, and those of Argo Rollouts, KEDA and Cluster API, with their names and API
//! paths. For custom resources, Petrel asks the cluster (API discovery).

use model::Target;
use std::collections::HashMap;
use std::sync::LazyLock;
use text::similar;

/// Where the API server serves a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindLocation {
    /// The API version, for example `apps/v1`.
    pub api_version: String,
    /// The name in API paths, for example `deployments`.
    pub plural: String,
    pub namespaced: bool,
}

/// The API groups of add-ons. A cluster may serve another version of them, or none.
const ADD_ONS: [&str; 4] = ["argoproj.io", "keda.sh", "cluster.x-k8s.io", "karpenter.sh"];

/// A kind whose API path is known without discovery.
#[derive(Debug, PartialEq, Eq)]
pub struct BuiltInKind {
    /// The API version, for example `apps/v1`.
    pub api_version: &'static str,
    pub kind: &'static str,
    /// The name in API paths, for example `deployments`.
    pub plural: &'static str,
    pub namespaced: bool,
    /// Short names that people type, for example `deploy`.
    pub short: &'static [&'static str],
}

impl BuiltInKind {
    /// Returns the API group, for example `apps`. Returns an empty text for the core group.
    pub fn group(&self) -> &'static str {
        model::api_group(self.api_version)
    }

    /// Returns true for a custom resource, which only some clusters have.
    pub fn is_add_on(&self) -> bool {
        ADD_ONS.contains(&self.group())
    }
}

const fn kind(
    api_version: &'static str,
    kind: &'static str,
    plural: &'static str,
    namespaced: bool,
    short: &'static [&'static str],
) -> BuiltInKind {
    BuiltInKind { api_version, kind, plural, namespaced, short }
}

/// All kinds that need no discovery, most used first.
pub static KINDS: &[BuiltInKind] = &[
    kind("apps/v1", "Deployment", "deployments", true, &["deploy"]),
    kind("apps/v1", "StatefulSet", "statefulsets", true, &["sts"]),
    kind("apps/v1", "DaemonSet", "daemonsets", true, &["ds"]),
    kind("v1", "Pod", "pods", true, &["po"]),
    kind("batch/v1", "Job", "jobs", true, &[]),
    kind("batch/v1", "CronJob", "cronjobs", true, &["cj"]),
    kind("apps/v1", "ReplicaSet", "replicasets", true, &["rs"]),
    kind("apps/v1", "ControllerRevision", "controllerrevisions", true, &[]),
    kind("v1", "Node", "nodes", false, &["no"]),
    kind("v1", "Namespace", "namespaces", false, &["ns"]),
    kind("v1", "Service", "services", true, &["svc"]),
    kind("v1", "ConfigMap", "configmaps", true, &["cm"]),
    kind("v1", "Secret", "secrets", true, &[]),
    kind("v1", "Event", "events", true, &["ev"]),
    kind("v1", "PersistentVolumeClaim", "persistentvolumeclaims", true, &["pvc"]),
    kind("v1", "PersistentVolume", "persistentvolumes", false, &["pv"]),
    kind("v1", "ServiceAccount", "serviceaccounts", true, &["sa"]),
    kind("v1", "Endpoints", "endpoints", true, &["ep"]),
    kind("v1", "ResourceQuota", "resourcequotas", true, &["quota"]),
    kind("v1", "LimitRange", "limitranges", true, &["limits"]),
    kind("autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers", true, &["hpa"]),
    kind("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets", true, &["pdb"]),
    kind("networking.k8s.io/v1", "Ingress", "ingresses", true, &["ing"]),
    kind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies", true, &["netpol"]),
    kind("discovery.k8s.io/v1", "EndpointSlice", "endpointslices", true, &[]),
    kind("storage.k8s.io/v1", "StorageClass", "storageclasses", false, &["sc"]),
    kind("coordination.k8s.io/v1", "Lease", "leases", true, &[]),
    kind(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "customresourcedefinitions",
        false,
        &["crd", "crds"],
    ),
    kind(
        "admissionregistration.k8s.io/v1",
        "ValidatingWebhookConfiguration",
        "validatingwebhookconfigurations",
        false,
        &[],
    ),
    kind("argoproj.io/v1alpha1", "Rollout", "rollouts", true, &["ro"]),
    kind("keda.sh/v1alpha1", "ScaledObject", "scaledobjects", true, &["so"]),
    kind("cluster.x-k8s.io/v1beta2", "MachineDeployment", "machinedeployments", true, &["md"]),
    kind("cluster.x-k8s.io/v1beta2", "Machine", "machines", true, &["ma"]),
    kind("karpenter.sh/v1", "NodePool", "nodepools", false, &[]),
    kind("metrics.k8s.io/v1beta1", "PodMetrics", "pods", true, &[]),
    kind("metrics.k8s.io/v1beta1", "NodeMetrics", "nodes", false, &[]),
];

/// Finds a kind by its exact name, for example `Deployment`.
pub fn by_kind(api_version: &str, name: &str) -> Option<&'static BuiltInKind> {
    KINDS.iter().find(|kind| kind.kind == name && kind.api_version == api_version)
}

/// Finds a kind by any of its names, ignoring case: `deploy`, `deployment`, `Deployments`.
pub fn by_word(word: &str) -> Option<&'static BuiltInKind> {
    static BY_WORD: LazyLock<HashMap<String, &BuiltInKind>> = LazyLock::new(|| words().collect());
    BY_WORD.get(&word.to_ascii_lowercase()).copied()
}

/// Replaces the kind by its exact name, and removes the namespace if the kind has none.
/// Otherwise the policy would check the chat room's default namespace, even for a Node.
pub fn normalize_target(target: Target) -> Target {
    match by_word(&target.kind) {
        Some(kind) => Target {
            kind: kind.kind.into(),
            namespace: target.namespace.filter(|_| kind.namespaced),
            ..target
        },
        None => target,
    }
}

/// Returns the short kind for requests, cards and policies, such as `KafkaNodePool`.
/// Keeps the API group if a built-in kind has the same name.
pub fn short_kind(kind: &str) -> String {
    let (name, group) = kind.split_once('.').unwrap_or((kind, ""));
    match by_word(name) {
        Some(known) if known.group() == group || group.is_empty() => known.kind.into(),
        Some(_) => kind.into(),
        None => name.into(),
    }
}

/// Returns the known name that is most similar to a mistyped one.
pub fn nearest(word: &str) -> Option<String> {
    let known: Vec<String> = words().map(|(known, _)| known).collect();
    similar::nearest(word, known.iter().map(String::as_str)).map(String::from)
}

fn words() -> impl Iterator<Item = (String, &'static BuiltInKind)> {
    KINDS.iter().filter(|kind| !kind.api_version.starts_with("metrics.")).flat_map(|kind| {
        [kind.kind.to_ascii_lowercase(), kind.plural.to_string()]
            .into_iter()
            .chain(kind.short.iter().map(|short| short.to_string()))
            .map(move |word| (word, kind))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_belongs_to_one_kind() {
        let mut seen = std::collections::BTreeMap::new();
        for (word, kind) in words() {
            let before = seen.insert(word.clone(), kind.kind);
            assert!(
                before.is_none_or(|before| before == kind.kind),
                "{word} names {before:?} and {}",
                kind.kind
            );
        }
    }

    #[test]
    fn a_mistyped_kind_gets_the_right_suggestion() {
        assert_eq!(nearest("deplyo").as_deref(), Some("deploy"));
        assert_eq!(nearest("statefullset").as_deref(), Some("statefulset"));
        assert_eq!(nearest("pds").as_deref(), Some("pods"));
        assert_eq!(nearest("zebra"), None);
    }
}
