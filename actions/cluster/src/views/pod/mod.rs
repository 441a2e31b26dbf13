//! The view of a pod.

mod container;
mod list;
mod spec;

pub use container::Container;
use model::Kind;
use spec::tolerates;
pub use spec::{Resources, limits, millis, pod_spec, requests, short_lived_volumes};

use super::lenient::typed;
use super::{ObjectMeta, OfKind, ROLLOUT_HASH_LABEL, Unreadable, View};
use crate::may_be_shortened;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{self, PodCondition, PodSpec, PodStatus};
use serde_json::Value;

/// A kubelet removes a deleted pod within this time after the end of its grace period.
const REMOVAL_TAKES: SignedDuration = SignedDuration::from_mins(2);
/// The proxies of service meshes, which can be the first container of a pod.
const MESH_PROXIES: [&str; 2] = ["istio-proxy", "linkerd-proxy"];

#[derive(Clone, Debug, Default)]
pub struct Pod {
    pub metadata: ObjectMeta,
    pub spec: PodSpec,
    pub status: PodStatus,
    /// See [`may_be_shortened`].
    pub may_be_shortened: bool,
}

impl From<&Value> for Pod {
    fn from(object: &Value) -> Pod {
        Pod {
            metadata: typed(&object["metadata"]),
            spec: pod_spec(&object["spec"]),
            status: typed(&object["status"]),
            may_be_shortened: may_be_shortened(object),
        }
    }
}

impl OfKind for Pod {
    const API_VERSION: &'static str = "v1";
    const KIND: &'static str = "Pod";
}

impl View for Pod {
    fn read(object: &Value) -> Result<Pod, Unreadable> {
        Ok(object.into())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn struct_bytes(&self) -> usize {
        fn bytes<T>(list: Option<&Vec<T>>) -> usize {
            list.map_or(0, Vec::capacity) * size_of::<T>()
        }
        size_of::<Pod>()
            + bytes(Some(&self.spec.containers))
            + bytes(self.spec.init_containers.as_ref())
            + bytes(self.spec.ephemeral_containers.as_ref())
            + bytes(self.spec.volumes.as_ref())
    }
}

impl Pod {
    /// Returns the name of the pod's node, or `None` until the pod is scheduled.
    pub fn node(&self) -> Option<&str> {
        self.spec.node_name.as_deref().filter(|name| !name.is_empty())
    }

    /// Returns the end of the grace period of a pod that is being deleted.
    pub fn deleted_at(&self) -> Option<Timestamp> {
        self.metadata.deletion_timestamp.as_ref().map(|time| time.0)
    }

    pub fn phase(&self) -> &str {
        self.status.phase.as_deref().unwrap_or_default()
    }

    /// Returns true unless the pod has completed or failed.
    pub fn is_live(&self) -> bool {
        !matches!(self.phase(), "Succeeded" | "Failed")
    }

    pub fn is_running(&self) -> bool {
        self.phase() == "Running"
    }

    pub fn is_pending(&self) -> bool {
        self.phase() == "Pending"
    }

    pub fn condition(&self, kind: &str) -> Option<&PodCondition> {
        self.status.conditions.iter().flatten().find(|condition| condition.type_ == kind)
    }

    pub fn has_condition(&self, kind: &str) -> bool {
        self.condition(kind).is_some_and(|condition| condition.status == "True")
    }

    /// Returns true if the pod is ready, and is not being deleted.
    pub fn is_ready(&self) -> bool {
        self.has_condition("Ready") && !self.is_terminating()
    }

    /// Returns when the pod last became ready, or stopped being ready.
    pub fn readiness_changed_at(&self) -> Option<Timestamp> {
        Some(self.condition("Ready")?.last_transition_time.as_ref()?.0)
    }

    /// Returns true if the pod has been ready for at least this many seconds.
    pub fn is_available(&self, min_ready_s: u32, now: Timestamp) -> bool {
        let ready_s = self.readiness_changed_at().map(|at| now.duration_since(at).as_secs());
        self.is_ready() && (min_ready_s == 0 || ready_s >= Some(min_ready_s.into()))
    }

    /// Returns true if the scheduler has found no node for the pod.
    pub fn is_unschedulable(&self) -> bool {
        self.condition("PodScheduled").is_some_and(|one| one.reason.as_deref() == Some("Unschedulable"))
    }

    /// Returns true if the pod's node seems to be down. The statuses of its containers are then
    /// outdated, and Kubernetes cannot finish its deletion. Needs no right to read the node.
    pub fn is_lost(&self, now: Timestamp) -> bool {
        // A kubelet sets both conditions together. The node controller changes only `Ready`.
        let is_marked_unready = self.has_condition("ContainersReady")
            && !self.has_condition("Ready")
            && self.spec.readiness_gates.as_ref().is_none_or(Vec::is_empty);
        is_marked_unready || self.deleted_at().is_some_and(|at| now.duration_since(at) > REMOVAL_TAKES)
    }

    /// Returns true if a kubelet runs this pod from a file on its node.
    pub fn is_static(&self) -> bool {
        self.annotation("kubernetes.io/config.mirror").is_some()
    }

    /// Returns the number at the end of the name of a StatefulSet's pod.
    pub fn ordinal(&self) -> Option<i64> {
        self.name().rsplit('-').next()?.parse().ok()
    }

    /// Returns the kind and the name of the Deployment or Rollout of this pod. The name of their
    /// ReplicaSets ends with the hash of the template.
    pub fn owner_of_replica_set(&self) -> Option<(Kind, &str)> {
        let owner = self.controller()?;
        let is_set = Kind::of_workload(&owner.api_version, &owner.kind) == Some(Kind::ReplicaSet);
        let kind = if self.label(ROLLOUT_HASH_LABEL).is_some() { Kind::Rollout } else { Kind::Deployment };
        Some((kind, owner.name.strip_suffix(self.template_hash().filter(|_| is_set)?)?.strip_suffix('-')?))
    }

    /// Returns the revision of a pod of a Deployment or a Rollout.
    pub fn template_hash(&self) -> Option<&str> {
        self.label(ROLLOUT_HASH_LABEL).or(self.label("pod-template-hash"))
    }

    /// Returns how many seconds the pod may take to stop.
    pub fn grace_period_s(&self) -> u32 {
        self.spec.termination_grace_period_seconds.unwrap_or(30).clamp(0, u32::MAX.into()) as u32
    }

    /// Returns the revision of a pod of a StatefulSet or a DaemonSet.
    pub fn revision(&self) -> Option<&str> {
        self.label("controller-revision-hash")
    }

    /// Returns the generation of the template from which a DaemonSet has created this pod.
    pub fn template_generation(&self) -> Option<u64> {
        self.label("pod-template-generation")?.parse().ok()
    }

    /// Returns the init containers and the containers that have a status.
    pub fn containers(&self) -> impl Iterator<Item = Container<'_>> {
        let inits = self.status.init_container_statuses.iter().flatten().map(|status| (status, true));
        let others = self.status.container_statuses.iter().flatten().map(|status| (status, false));
        inits.chain(others).map(|(status, is_init)| Container { pod: self, status, is_init })
    }

    /// Like [`Pod::containers`], but without the init containers that have completed.
    pub fn active_containers(&self) -> impl Iterator<Item = Container<'_>> {
        self.containers().filter(|container| !container.is_init || container.exit_code() != Some(0))
    }

    /// Returns the container that people mean if they name none. Like kubectl, prefers the one in
    /// the pod's annotation. Otherwise returns the first container that is no proxy of a service mesh.
    pub fn default_container(&self) -> Option<&str> {
        let annotated = self.annotation("kubectl.kubernetes.io/default-container");
        let names = self.spec.containers.iter().map(|container| container.name.as_str());
        names.min_by_key(|name| (annotated != Some(name), MESH_PROXIES.contains(name)))
    }

    /// Returns the sum of the restarts of the active containers.
    pub fn restarts(&self) -> u64 {
        self.active_containers().map(Container::restarts).sum()
    }

    /// Returns true if a container crash-loops or cannot start.
    pub fn in_trouble(&self) -> bool {
        self.containers().any(|container| container.trouble().is_some())
    }

    /// See [`requests`].
    pub fn requests(&self) -> Resources {
        requests(&self.spec)
    }

    /// See [`short_lived_volumes`].
    pub fn short_lived_volumes(&self) -> Vec<&'static str> {
        short_lived_volumes(&self.spec)
    }

    /// Returns true if the scheduler can place the pod on a cordoned node.
    pub fn tolerates_cordon(&self) -> bool {
        let (key, effect) = ("node.kubernetes.io/unschedulable".into(), "NoSchedule".into());
        tolerates(&self.spec, &v1::Taint { key, effect, ..v1::Taint::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_is_lost_if_its_kubelet_has_not_acted() {
        let lost = |pod: &Value| Pod::from(pod).is_lost("2027-01-02T12:00:00Z".parse().unwrap());
        let deleted = |at: &str| json!({"metadata": {"deletionTimestamp": at}});
        assert!(lost(&deleted("2027-01-02T11:57:00Z")) && !lost(&deleted("2027-01-02T11:59:00Z")));
        let conditions = [("Ready", "False"), ("ContainersReady", "True")];
        let conditions = conditions.map(|(kind, status)| json!({"type": kind, "status": status}));
        let mut pod = json!({"status": {"conditions": conditions}});
        assert!(lost(&pod));
        pod["spec"]["readinessGates"] = json!([{"conditionType": "example.com/registered"}]);
        assert!(!lost(&pod), "it may wait for a load balancer");
    }

    #[test]
    fn the_proxy_of_a_service_mesh_is_not_the_default_container() {
        let containers = json!([{"name": "linkerd-proxy"}, {"name": "web"}, {"name": "cron"}]);
        let mut pod = json!({"spec": {"containers": containers}});
        assert_eq!(Pod::from(&pod).default_container(), Some("web"));
        for (annotated, expected) in [("cron", "cron"), ("missing", "web")] {
            pod["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"] = annotated.into();
            assert_eq!(Pod::from(&pod).default_container(), Some(expected));
        }
        let gateway = json!({"spec": {"containers": [{"name": "istio-proxy"}]}});
        assert_eq!(Pod::from(&gateway).default_container(), Some("istio-proxy"));
    }

    #[test]
    fn many_small_volumes_count_with_the_size_of_their_structs() {
        let pod = json!({"spec": {"volumes": vec![json!({"name": "a", "emptyDir": {}}); 1000]}});
        assert!(Pod::from(&pod).struct_bytes() > crate::memory_of(&pod));
    }
}
