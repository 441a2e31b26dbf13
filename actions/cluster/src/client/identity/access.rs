//! Kubernetes permissions: those that Petrel needs, and those that its credentials have.

use crate::client::error::ClusterError;
use crate::client::kinds::kind::known_kinds;
use crate::client::registry::Cluster;
use crate::client::transport::call::ApiCall;
use http::Method;
use model::{Kind, ObjectRef};
use serde_json::{Value, json};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Patch,
    Delete,
    Impersonate,
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verb::Get => "get",
            Verb::List => "list",
            Verb::Watch => "watch",
            Verb::Create => "create",
            Verb::Patch => "patch",
            Verb::Delete => "delete",
            Verb::Impersonate => "impersonate",
        })
    }
}

/// API group and resource, as in RBAC rules: `("apps", "deployments")`, `("", "pods/log")`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RbacResource(pub &'static str, pub &'static str);

pub const DEPLOYMENTS: RbacResource = RbacResource("apps", "deployments");
pub const STATEFUL_SETS: RbacResource = RbacResource("apps", "statefulsets");
pub const DAEMON_SETS: RbacResource = RbacResource("apps", "daemonsets");
pub const ARGO_ROLLOUTS: RbacResource = RbacResource("argoproj.io", "rollouts");
pub const REPLICA_SETS: RbacResource = RbacResource("apps", "replicasets");
pub const CONTROLLER_REVISIONS: RbacResource = RbacResource("apps", "controllerrevisions");
pub const JOBS: RbacResource = RbacResource("batch", "jobs");
pub const CRON_JOBS: RbacResource = RbacResource("batch", "cronjobs");
pub const PODS: RbacResource = RbacResource("", "pods");
pub const POD_LOGS: RbacResource = RbacResource("", "pods/log");
pub const POD_EXEC: RbacResource = RbacResource("", "pods/exec");
pub const POD_EVICTIONS: RbacResource = RbacResource("", "pods/eviction");
pub const NODES: RbacResource = RbacResource("", "nodes");
pub const CSI_NODES: RbacResource = RbacResource("storage.k8s.io", "csinodes");
pub const NAMESPACES: RbacResource = RbacResource("", "namespaces");
pub const SERVICES: RbacResource = RbacResource("", "services");
pub const CONFIG_MAPS: RbacResource = RbacResource("", "configmaps");
pub const LIMIT_RANGES: RbacResource = RbacResource("", "limitranges");
pub const QUOTAS: RbacResource = RbacResource("", "resourcequotas");
pub const EVENTS: RbacResource = RbacResource("", "events");
pub const AUTOSCALERS: RbacResource = RbacResource("autoscaling", "horizontalpodautoscalers");
pub const SCALED_OBJECTS: RbacResource = RbacResource("keda.sh", "scaledobjects");
pub const DISRUPTION_BUDGETS: RbacResource = RbacResource("policy", "poddisruptionbudgets");
pub const POD_METRICS: RbacResource = RbacResource("metrics.k8s.io", "pods");
pub const NODE_METRICS: RbacResource = RbacResource("metrics.k8s.io", "nodes");
pub const WEBHOOKS: RbacResource =
    RbacResource("admissionregistration.k8s.io", "validatingwebhookconfigurations");
pub const VIRTUAL_SERVICES: RbacResource = RbacResource("networking.istio.io", "virtualservices");
pub const MACHINE_DEPLOYMENTS: RbacResource = RbacResource("cluster.x-k8s.io", "machinedeployments");
pub const CAPACITY_BUFFERS: RbacResource = RbacResource("autoscaling.x-k8s.io", "capacitybuffers");
pub const NODE_CLAIMS: RbacResource = RbacResource("karpenter.sh", "nodeclaims");
pub const NODE_POOLS: RbacResource = RbacResource("karpenter.sh", "nodepools");
pub const PERSISTENT_VOLUMES: RbacResource = RbacResource("", "persistentvolumes");
pub const PRIORITY_CLASSES: RbacResource = RbacResource("scheduling.k8s.io", "priorityclasses");
pub const MACHINES: RbacResource = RbacResource("cluster.x-k8s.io", "machines");

/// Permission for one verb on one resource in all namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Right {
    pub resource: RbacResource,
    pub verb: Verb,
}

/// Formats a permission as `patch deployments.apps` or `get pods/log`.
impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RbacResource(group, name) = self.resource;
        let dot = if group.is_empty() { "" } else { "." };
        write!(f, "{} {name}{dot}{group}", self.verb)
    }
}

pub fn may<const V: usize, const R: usize>(verbs: [Verb; V], resources: [RbacResource; R]) -> Vec<Right> {
    resources.into_iter().flat_map(|resource| verbs.map(|verb| Right { resource, verb })).collect()
}

/// Returns the permissions to read every built-in kind that people can name, except Secrets.
/// The permission to list Secrets includes their content.
pub fn may_read_all() -> Vec<Right> {
    let kinds =
        known_kinds().filter(|kind| *kind != Kind::Secret && !kind.api_version().starts_with("metrics."));
    let resources = kinds.map(|kind| RbacResource(kind.group(), kind.plural()));
    resources.flat_map(|resource| may([Verb::Get, Verb::List], [resource])).collect()
}

impl Cluster {
    /// Asks the cluster which of these permissions Petrel's credentials lack.
    pub async fn missing_rights(&self, rights: &[Right]) -> Result<Vec<Right>, ClusterError> {
        let asked = rights.iter().map(|right| async move { Ok((*right, self.may(*right, None).await?)) });
        let answers = futures::future::try_join_all(asked).await?;
        Ok(answers.into_iter().filter_map(|(right, allowed)| (!allowed).then_some(right)).collect())
    }

    /// Returns true if Petrel's credentials allow to list objects of a kind in a namespace.
    pub async fn may_list(&self, kind: &str, namespace: Option<&str>) -> Result<bool, ClusterError> {
        let found = self.kind_of(kind).await?;
        self.may_do(Verb::List, &ObjectRef::new(found.api_version, found.kind, namespace, ""), "").await
    }

    /// Returns true if Petrel's credentials allow to read the logs of all pods in a namespace.
    pub async fn may_read_logs(&self, namespace: Option<&str>) -> Result<bool, ClusterError> {
        self.may_do(Verb::Get, &Kind::Pod.object(namespace, ""), "log").await
    }

    /// Returns true if Petrel's credentials allow this verb for an object.
    /// If the object has no name, asks for all objects in its namespace. `part` is a subresource.
    pub async fn may_do(&self, verb: Verb, object: &ObjectRef, part: &str) -> Result<bool, ClusterError> {
        let served = self.locate_kind(&object.api_version, &object.kind).await?;
        let group = model::api_group(&served.api_version);
        // The API server ignores the name of a new object. It checks the rights for an existing
        // Namespace inside that namespace.
        let name = if verb == Verb::Create && part.is_empty() { "" } else { &object.name };
        let is_namespace = (group, served.plural.as_str()) == ("", "namespaces");
        let namespace = if is_namespace { Some(name) } else { object.namespace.as_deref() };
        self.is_allowed(json!({
            "verb": verb.to_string(), "group": group, "resource": served.plural, "subresource": part,
            "namespace": namespace, "name": name,
        }))
        .await
    }

    /// Asks for one permission. `object` is the name of one object, `None` means all objects.
    pub(in crate::client) async fn may(
        &self,
        right: Right,
        object: Option<&str>,
    ) -> Result<bool, ClusterError> {
        let RbacResource(group, name) = right.resource;
        let (resource, subresource) = name.split_once('/').unwrap_or((name, ""));
        let mut asked = json!({
            "verb": right.verb.to_string(), "group": group, "resource": resource, "subresource": subresource,
        });
        if let Some(object) = object {
            asked["name"] = object.into();
        }
        self.is_allowed(asked).await
    }

    /// Asks the API server with a SelfSubjectAccessReview for these `resourceAttributes`.
    async fn is_allowed(&self, attributes: Value) -> Result<bool, ClusterError> {
        let review = json!({
            "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
            "spec": { "resourceAttributes": attributes },
        });
        let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews".into();
        let (method, body) = (Method::POST, Some(("application/json", &review)));
        // A SelfSubjectAccessReview is not stored, so this call does not count as a write.
        let answer =
            self.json(ApiCall { method, body, ..self.reading(path, "the permission check") }).await?;
        Ok(answer["status"]["allowed"] == true)
    }
}
