//! The objects of the clusters as their watchers last saw them, with the versions of their
//! configuration.

use crate::{Autoscaling, ContainerSize, SizeRule};
use crate::{FieldDifference, differences, variant_with_same_key};
use crate::{NodeState, PodRules, RequestId};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Petrel's name in `managedFields`.
const OWN_MANAGER: &str = "petrel";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KnownObject {
    pub cluster: String,
    pub kind: String,
    /// The namespace, or `None` for cluster-scoped kinds.
    pub namespace: Option<String>,
    pub name: String,
    pub uid: Uuid,
    /// The topmost owner, such as `Deployment/checkout` or the resource of an operator.
    pub owner: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub images: Vec<String>,
    pub details: ObjectDetails,
    pub created_at: Timestamp,
    /// When Petrel last noticed a change of the owner, labels, images or details.
    pub changed_at: Timestamp,
    /// When the object was deleted. Petrel keeps deleted objects for 30 days.
    pub gone_at: Option<Timestamp>,
}

/// Details that lists show. Each kind of object has only some of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ObjectDetails {
    /// Number of ready pods of a workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<u32>,
    /// Number of pods that a workload should have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub desired: Option<u32>,
    /// The object's phase, such as `Running` or `Bound`. Nodes have `Ready` or `NotReady`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Resource requests per pod, in cores, bytes or units. For a quota, the resources in use.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, f64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, f64>,
    /// What a node offers to pods, the size of a volume (`storage`), or the limits of a quota.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity: BTreeMap<String, f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class: Option<String>,
    /// The volume of a volume claim, or the claim of a volume, such as `shop/data-0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bound_to: Option<String>,
    /// When a volume lost its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub released_at: Option<Timestamp>,
    /// Volume claims that a pod or workload mounts. `data-db-*` stands for those of a StatefulSet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<String>,
    /// ConfigMaps that a pod or workload reads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub config_maps: Vec<String>,
    /// The GitOps tool that manages the object, such as `Argo CD (application shop)`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
    /// The name of the Helm release, if Helm manages the object without a GitOps tool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub helm_release: Option<String>,
    /// Annotations that name the people responsible, such as `team` and `owner`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub contacts: BTreeMap<String, String>,
    /// Where a pod can run, or a volume can be attached.
    #[serde(skip_serializing_if = "PodRules::is_empty")]
    pub rules: PodRules,
    /// True for a pod without the condition `Ready`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unready: bool,
    /// True for a pod that needs no address of its own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_host_network: bool,
    /// Why the node of a pod cannot pull one of its images.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_error: Option<String>,
    /// Two digests, joined by a slash. The first is equal for pods that the scheduler cannot tell
    /// apart. Both are equal for pods that an inspection cannot tell apart either.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_state: Option<NodeState>,
    /// The containers and sidecars in the template of a workload.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerSize>,
    /// The other init containers in the template of a workload.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub init_containers: Vec<ContainerSize>,
    /// The object that holds the template of a Rollout, such as `Deployment/checkout`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template_holder: Option<String>,
    /// The containers and sidecars of a pod that lack a request or the memory limit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unbounded: Vec<ContainerSize>,
    /// The scopes of quotas that the pods of a workload are in, such as `PriorityClass: high`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub scopes: BTreeMap<String, String>,
    /// Which pods a quota counts, as a label selector for their `scopes`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub scope_selector: String,
    /// The rules of a LimitRange.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub size_rules: Vec<SizeRule>,
    /// The settings of an HPA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scaling: Option<Autoscaling>,
    /// Set for all workloads except Jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template: Option<Box<TemplateFacts>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<Box<ServiceFacts>>,
}

/// What inspections check in a workload and its pod template.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TemplateFacts {
    /// The labels of new pods.
    pub labels: BTreeMap<String, String>,
    /// The containers whose image has no fixed version, each with its image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unversioned: Vec<(String, String)>,
    /// The containers that have a port, but no readiness probe.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unprobed: Vec<String>,
    /// The settings that let the pods take over their node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node_access: Vec<String>,
    /// True if the object is so large that Petrel may have missed a part of it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_be_shortened: bool,
    /// The requests and limits that the pod has as a whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_size: Option<ContainerSize>,
    /// When a Job of a CronJob last succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceFacts {
    /// Empty if the Service selects no pods.
    pub selector: BTreeMap<String, String>,
    /// The field `clusterIPs`.
    pub addresses: Vec<String>,
}

/// Pods with the same [`ObjectDetails::shape`] that have not ended.
#[derive(Clone, Debug, PartialEq)]
pub struct AlikePods {
    pub example: KnownObject,
    /// The node of each pod. The name is empty for a pod that waits for a node.
    pub nodes: Vec<String>,
}

/// The [`KnownObject::owner`] of a pod that comes and goes with its node begins with one of these.
pub const NODE_OWNERS: [&str; 2] = ["DaemonSet/", "Node/"];

/// Describes some pods that wait for a node, to find the running pods that their rules can be about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodFocus {
    /// Their owners, as in [`KnownObject::owner`].
    pub owners: BTreeSet<String>,
    /// The values of their labels. The anti-affinity of a running pod can select them.
    pub label_values: BTreeSet<String>,
    /// For each of their rules about other pods, labels that all those pods have.
    pub neighbours: BTreeSet<BTreeMap<String, String>>,
}

/// The pods of a cluster that have not ended.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupedPods {
    pub alike: Vec<AlikePods>,
    /// The pods that matter to a [`PodFocus`] only because they take room: their requests, and the
    /// node of each pod with these requests.
    pub others: Vec<(BTreeMap<String, f64>, Vec<String>)>,
}

impl KnownObject {
    /// Returns false if a workload has fewer ready pods than it should have.
    pub fn is_ready(&self) -> bool {
        self.details.ready >= self.details.desired
    }
}

impl AlikePods {
    /// Returns the part of the shape that matters to the scheduler.
    pub fn scheduled_shape(&self) -> &str {
        self.example.details.shape.as_deref().and_then(|shape| shape.split('/').next()).unwrap_or_default()
    }
}

/// Objects that a watcher has seen since its last batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeenObjects {
    pub seen: Vec<SeenObject>,
    /// The uids of deleted objects.
    pub gone: Vec<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SeenObject {
    #[serde(flatten)]
    pub object: KnownObject,
    /// A hash of the object and its configuration. A new watcher compares it to find changes.
    pub digest: i64,
    /// The configurations that the watcher has seen since it last stored the object, oldest first.
    /// Empty for kinds whose versions Petrel does not keep.
    #[serde(skip)]
    pub configurations: Vec<SeenConfiguration>,
}

/// What people and tools configured: the object without its status. A keyed hash replaces each
/// secret, so that changes of secrets are visible.
#[derive(Clone, Debug, PartialEq)]
pub struct SeenConfiguration {
    pub doc: Value,
    /// One variant of `doc` for each other key in the key file, with the secrets hashed by that
    /// key. Empty if `doc` has no secrets.
    pub other_docs: Vec<Value>,
    /// Whether an autoscaler sets the replicas. If so, they are not part of the configuration.
    pub is_scaled: bool,
    pub at: Timestamp,
    pub manager: String,
    /// The request that the object's annotation names. Everybody who can change the object can
    /// forge it, so the ledger checks it against the steps of the request.
    pub request: Option<RequestId>,
}

/// A version of an object's configuration. [`ledger::Ledger::configuration`] returns its content.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObjectVersion {
    pub cluster: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    /// The number of the version, from 1. The numbering continues if an object is deleted and
    /// created again.
    pub number: u32,
    pub at: Timestamp,
    /// Who changed the object, as in `managedFields`: `kubectl-edit`, `argocd-controller` or
    /// `petrel`.
    pub manager: String,
    /// Petrel's request that changed the object.
    pub request: Option<RequestId>,
    /// Differences from the previous version. Empty for the first version.
    pub changes: Vec<FieldDifference>,
}

impl ObjectVersion {
    /// Describes all differences from the previous version in one line.
    pub fn summary(&self) -> String {
        self.changes.iter().map(|change| change.text.as_str()).collect::<Vec<_>>().join("; ")
    }
}

impl SeenConfiguration {
    /// Describes the differences from an earlier configuration. Empty if there are none.
    /// Ignores the number of replicas if an autoscaler sets it.
    pub fn changes(&self, before: &Value) -> Vec<FieldDifference> {
        if !self.is_scaled {
            return differences(before, &self.doc);
        }
        let mut unscaled = self.clone();
        unscaled.inherit_replicas(before);
        differences(before, &unscaled.doc)
    }

    /// Copies the number of replicas from an earlier configuration if an autoscaler sets it.
    pub fn inherit_replicas(&mut self, before: &Value) {
        if self.is_scaled && !self.doc["spec"].is_null() {
            self.doc["spec"]["replicas"] = before["spec"]["replicas"].clone();
        }
    }
}

/// The newest stored version of an object. `number` is 0 if the object has none.
#[derive(Clone, Default)]
pub struct NewestVersion {
    pub number: i32,
    pub at: Timestamp,
    pub doc: Value,
    pub is_signed: bool,
}

/// A version of an object's configuration that is not stored yet.
pub struct NewVersion {
    pub number: i32,
    pub configuration: SeenConfiguration,
    /// Differences from the previous version. Empty for the first version.
    pub changes: Vec<FieldDifference>,
}

/// Returns a version for each seen configuration that differs from the previous one, oldest first.
///
/// `open_steps` lists the requests that may be recorded as authors. Each entry allows one version.
pub fn new_versions(
    stored: &NewestVersion,
    seen: &SeenObject,
    mut open_steps: Vec<RequestId>,
) -> Vec<NewVersion> {
    let mut versions: Vec<NewVersion> = Vec::new();
    for mut configuration in seen.configurations.iter().cloned() {
        let (previous_number, previous_doc, is_trusted) = match versions.last() {
            Some(previous) => (previous.number, &previous.configuration.doc, true),
            None => (stored.number, &stored.doc, stored.is_signed),
        };
        // Use the same key as the previous version, so that the hashes can be compared.
        let others = std::mem::take(&mut configuration.other_docs);
        configuration.doc = variant_with_same_key(previous_doc, configuration.doc.take(), others);
        // Never copy the number of replicas from an unsigned version, because it may be forged.
        if is_trusted {
            configuration.inherit_replicas(previous_doc);
        }
        let changes = if previous_number == 0 { Vec::new() } else { configuration.changes(previous_doc) };
        if previous_number > 0 && changes.is_empty() {
            continue;
        }
        let step = open_steps.iter().position(|request| Some(*request) == configuration.request);
        configuration.request = step.map(|at| open_steps.swap_remove(at));
        // If the watcher has missed the run, Petrel's entry in `managedFields` is already gone.
        if configuration.request.is_some() && configuration.manager != OWN_MANAGER {
            (configuration.at, configuration.manager) = (seen.object.changed_at, OWN_MANAGER.to_string());
        }
        // If the entry in `managedFields` is older than the stored version, it describes an earlier
        // change. The author of this change is then unknown. `kubectl scale`, for example, leaves
        // no entry with a time. Two real changes can have the same time only if that was just now.
        let is_same_entry =
            configuration.at == stored.at && seen.object.changed_at.duration_since(stored.at).as_secs() > 5;
        if (configuration.at < stored.at || is_same_entry) && configuration.request.is_none() {
            (configuration.at, configuration.manager) = (seen.object.changed_at, String::new());
        }
        versions.push(NewVersion { number: previous_number.saturating_add(1), configuration, changes });
    }
    versions
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn replicas_count_only_if_no_autoscaler_sets_them() {
        let deployment = |replicas: u32| json!({"spec": {"replicas": replicas}});
        let changes = |is_scaled| {
            let (at, manager) = (Timestamp::UNIX_EPOCH, String::new());
            let (doc, other_docs) = (deployment(5), Vec::new());
            let new = SeenConfiguration { doc, other_docs, is_scaled, at, manager, request: None };
            new.changes(&deployment(2)).into_iter().map(|change| change.text).collect::<Vec<_>>()
        };
        assert_eq!(changes(false), ["replicas: 2 → 5"]);
        assert_eq!(changes(true), [""; 0]);
    }
}
