//! The kinds of objects that Petrel knows without asking a cluster.
//!
//! Objects and targets store their kind as a name, because it can also be a custom resource. A name
//! compares with a [`Kind`].

use super::{ObjectRef, api_group};
use serde_json::Value;
use std::fmt;

macro_rules! table {
    ($($kind:ident: $api_version:literal, $plural:literal $(, $short:literal)*;)+) => {
        /// A built-in kind, or one of Argo Rollouts, KEDA, Cluster API or Karpenter.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Kind {
            $($kind,)+
        }

        impl Kind {
            /// All kinds, most used first.
            pub const ALL: &[Kind] = &[$(Kind::$kind),+];

            /// Finds a kind by its exact name, in any API group.
            pub fn named(name: &str) -> Option<Kind> {
                match name {
                    $(stringify!($kind) => Some(Kind::$kind),)+
                    _ => None,
                }
            }

            pub const fn name(self) -> &'static str {
                match self { $(Kind::$kind => stringify!($kind),)+ }
            }

            /// Returns the API version, for example `apps/v1`.
            pub const fn api_version(self) -> &'static str {
                match self { $(Kind::$kind => $api_version,)+ }
            }

            /// Returns the name in API paths, for example `deployments`.
            pub const fn plural(self) -> &'static str {
                match self { $(Kind::$kind => $plural,)+ }
            }

            /// Returns the short names that people type, for example `deploy`.
            pub const fn short_names(self) -> &'static [&'static str] {
                match self { $(Kind::$kind => &[$($short),*],)+ }
            }
        }
    };
}

table! {
    Deployment: "apps/v1", "deployments", "deploy";
    StatefulSet: "apps/v1", "statefulsets", "sts";
    DaemonSet: "apps/v1", "daemonsets", "ds";
    Pod: "v1", "pods", "po";
    Job: "batch/v1", "jobs";
    CronJob: "batch/v1", "cronjobs", "cj";
    ReplicaSet: "apps/v1", "replicasets", "rs";
    ControllerRevision: "apps/v1", "controllerrevisions";
    Node: "v1", "nodes", "no";
    Namespace: "v1", "namespaces", "ns";
    Service: "v1", "services", "svc";
    ConfigMap: "v1", "configmaps", "cm";
    Secret: "v1", "secrets";
    Event: "v1", "events", "ev";
    PersistentVolumeClaim: "v1", "persistentvolumeclaims", "pvc";
    PersistentVolume: "v1", "persistentvolumes", "pv";
    ServiceAccount: "v1", "serviceaccounts", "sa";
    Endpoints: "v1", "endpoints", "ep";
    ResourceQuota: "v1", "resourcequotas", "quota";
    LimitRange: "v1", "limitranges", "limits";
    HorizontalPodAutoscaler: "autoscaling/v2", "horizontalpodautoscalers", "hpa";
    PodDisruptionBudget: "policy/v1", "poddisruptionbudgets", "pdb";
    Ingress: "networking.k8s.io/v1", "ingresses", "ing";
    NetworkPolicy: "networking.k8s.io/v1", "networkpolicies", "netpol";
    EndpointSlice: "discovery.k8s.io/v1", "endpointslices";
    StorageClass: "storage.k8s.io/v1", "storageclasses", "sc";
    Lease: "coordination.k8s.io/v1", "leases";
    CustomResourceDefinition: "apiextensions.k8s.io/v1", "customresourcedefinitions", "crd", "crds";
    ValidatingWebhookConfiguration: "admissionregistration.k8s.io/v1", "validatingwebhookconfigurations";
    Rollout: "argoproj.io/v1alpha1", "rollouts", "ro";
    ScaledObject: "keda.sh/v1alpha1", "scaledobjects", "so";
    MachineDeployment: "cluster.x-k8s.io/v1beta2", "machinedeployments", "md";
    Machine: "cluster.x-k8s.io/v1beta2", "machines", "ma";
    NodePool: "karpenter.sh/v1", "nodepools";
    PodMetrics: "metrics.k8s.io/v1beta1", "pods";
    NodeMetrics: "metrics.k8s.io/v1beta1", "nodes";
    ReplicationController: "v1", "replicationcontrollers";
}

/// A set of kinds, made with [`kinds!`](crate::kinds).
#[derive(Clone, Copy, Debug)]
pub struct Kinds {
    pub all: &'static [Kind],
    pub names: &'static [&'static str],
}

/// Makes a [`Kinds`]: `kinds![Job, CronJob]`.
#[macro_export]
macro_rules! kinds {
    ($($kind:ident),+ $(,)?) => {
        $crate::Kinds { all: &[$($crate::Kind::$kind),+], names: &[$(stringify!($kind)),+] }
    };
}

/// The kinds of workloads with a rollout.
pub const WORKLOADS: Kinds = kinds![Deployment, StatefulSet, DaemonSet, Rollout];
/// The kinds of workloads with a number of replicas.
pub const SCALABLE: Kinds = kinds![Deployment, StatefulSet, Rollout];
/// The kinds that people deploy to run pods.
pub const WORKLOADS_AND_JOBS: Kinds = kinds![Deployment, StatefulSet, DaemonSet, Rollout, CronJob, Job];
/// The kinds with a template of pods.
pub const POD_OWNERS: Kinds =
    kinds![Deployment, StatefulSet, DaemonSet, Job, CronJob, Rollout, ReplicaSet, ReplicationController];
/// The kinds with a continuous load.
pub const MEASURED: Kinds = kinds![Deployment, StatefulSet, DaemonSet, Rollout, Namespace];

impl Kinds {
    pub fn contains(self, kind: impl AsRef<str>) -> bool {
        self.names.contains(&kind.as_ref())
    }

    pub fn iter(self) -> impl Iterator<Item = Kind> + Clone {
        self.all.iter().copied()
    }

    pub fn to_strings(self) -> Vec<String> {
        self.iter().map(String::from).collect()
    }
}

impl Kind {
    /// Returns `None` also for a custom resource with the name of a built-in kind, such as
    /// OpenKruise's StatefulSet. An empty `api_version` matches any kind.
    pub fn of(api_version: &str, name: &str) -> Option<Kind> {
        Kind::named(name).filter(|kind| api_version.is_empty() || api_group(api_version) == kind.group())
    }

    /// Like [`Kind::of`], for the [`POD_OWNERS`] only.
    pub fn of_workload(api_version: &str, name: &str) -> Option<Kind> {
        Kind::of(api_version, name).filter(|kind| POD_OWNERS.contains(kind))
    }

    /// Returns the API group, for example `apps`. Returns an empty text for the core group.
    pub fn group(self) -> &'static str {
        api_group(self.api_version())
    }

    /// Returns true for a custom resource. A cluster may serve another version of it, or none.
    pub fn is_add_on(self) -> bool {
        kinds![Rollout, ScaledObject, MachineDeployment, Machine, NodePool].contains(self)
    }

    pub fn is_namespaced(self) -> bool {
        let of_cluster = kinds![
            Node,
            Namespace,
            PersistentVolume,
            StorageClass,
            CustomResourceDefinition,
            ValidatingWebhookConfiguration,
            NodePool,
            NodeMetrics
        ];
        !of_cluster.contains(self)
    }

    /// Returns true if the spec has a number of pods.
    pub fn has_replicas(self) -> bool {
        SCALABLE.contains(self) || matches!(self, Kind::ReplicaSet | Kind::ReplicationController)
    }

    /// Returns true if the controller replaces one pod after another, and waits for each.
    pub fn waits_for_each_pod(self) -> bool {
        matches!(self, Kind::StatefulSet | Kind::DaemonSet)
    }

    /// Returns true if the pods belong to ReplicaSets, one for each revision.
    pub fn has_replica_sets(self) -> bool {
        matches!(self, Kind::Deployment | Kind::Rollout)
    }

    /// Refers to an object of this kind. Drops the namespace if the kind has none.
    pub fn object(self, namespace: Option<&str>, name: impl Into<String>) -> ObjectRef {
        ObjectRef::new(self.api_version(), self, namespace.filter(|_| self.is_namespaced()), name)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}

impl AsRef<str> for Kind {
    fn as_ref(&self) -> &str {
        self.name()
    }
}

impl From<Kind> for String {
    fn from(kind: Kind) -> String {
        kind.name().into()
    }
}

macro_rules! compares_by_name {
    ($($text:ty),+) => {
        $(impl PartialEq<Kind> for $text {
            fn eq(&self, kind: &Kind) -> bool {
                *self == kind.name()
            }
        })+
    };
}

compares_by_name!(String, &String, &str, Value);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_custom_resource_with_the_name_of_a_built_in_kind_is_not_that_kind() {
        assert_eq!(Kind::of("apps/v1", "StatefulSet"), Some(Kind::StatefulSet));
        assert_eq!(Kind::of("apps.kruise.io/v1beta1", "StatefulSet"), None);
        assert_eq!(Kind::of("argoproj.io/v1", "Rollout"), Some(Kind::Rollout));
        assert_eq!(Kind::of_workload("v1", "Service"), None);
    }

    #[test]
    fn an_object_of_the_cluster_has_no_namespace() {
        assert_eq!(Kind::Node.object(Some("shop"), "a"), ObjectRef::new("v1", "Node", None, "a"));
        assert_eq!(Kind::Job.object(Some("shop"), "a"), ObjectRef::new("batch/v1", "Job", Some("shop"), "a"));
    }
}
