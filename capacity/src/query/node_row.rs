//! Reads the properties of nodes that people see.

use actions::nodes::ClusterNode;
use cluster::views::{Listing, Usage, View, count, storage::CSINode};
use cluster::{Cluster, ClusterError, Result};
use forecast::capacity::nodes::Size;
use futures::future::join;
use jiff::Timestamp;
use std::collections::{BTreeMap, HashMap};

/// Node labels for the type of disk. There is no standard label.
const DISK_LABELS: [&str; 5] =
    ["disktype", "disk-type", "disk", "node.kubernetes.io/disk-type", "cloud.google.com/gke-boot-disk"];

#[derive(Clone, Debug, Default)]
pub struct NodeRow {
    pub name: String,
    /// Problems such as `NotReady`, `Cordoned` and `DiskPressure`. Empty if the node is healthy.
    pub troubles: Vec<String>,
    pub pool: String,
    pub zone: String,
    pub disk: String,
    pub kernel: String,
    /// The age of the node in seconds.
    pub age: i64,
    /// Taints such as `dedicated=gpu:NoSchedule`.
    pub taints: Vec<String>,
    /// The capacity that the node offers to pods.
    pub room: Size,
    pub requested: Size,
    pub used: Option<Size>,
    /// The number of attached volumes for each storage driver.
    pub attached: BTreeMap<String, u32>,
    /// The maximum number of volumes for each storage driver.
    pub limits: BTreeMap<String, u32>,
}

impl NodeRow {
    pub fn of(node: &ClusterNode, now: Timestamp) -> NodeRow {
        let state = &node.state;
        let known = [("NotReady", !node.is_ready), ("Cordoned", state.is_cordoned)];
        let known = known.into_iter().filter(|(_, is_so)| *is_so).map(|(name, _)| name.to_string());
        let taints = state.taints.iter().map(|taint| match taint.value.as_str() {
            "" => format!("{}:{}", taint.key, taint.effect),
            value => format!("{}={value}:{}", taint.key, taint.effect),
        });
        NodeRow {
            name: node.name.clone(),
            troubles: known.chain(state.problems.iter().cloned()).collect(),
            pool: node.pool().into(),
            zone: node.zone().into(),
            disk: DISK_LABELS.iter().find_map(|label| node.label(label)).unwrap_or_default().into(),
            kernel: state.kernel.clone(),
            age: now.as_second() - node.created_at.as_second(),
            taints: taints.collect(),
            room: node.size(),
            requested: node.requested,
            attached: state.attached.clone(),
            ..NodeRow::default()
        }
    }

    /// Returns the capacity that pods have not requested yet.
    pub fn free(&self) -> Size {
        let free = |room: f64, requested: f64| (room - requested).max(0.0);
        Size {
            cpu: free(self.room.cpu, self.requested.cpu),
            memory: free(self.room.memory, self.requested.memory),
        }
    }

    /// Returns the number of attached volumes and their maximum.
    /// With several storage drivers, uses the driver that is closest to its limit.
    pub fn volumes(&self) -> (u32, Option<u32>) {
        let of = |driver: &String| self.attached.get(driver).copied().unwrap_or_default();
        let limited = self.limits.iter().map(|(driver, most)| (of(driver), *most));
        match limited.min_by_key(|(count, most)| most.saturating_sub(*count)) {
            Some((count, most)) => (count, Some(most)),
            None => (self.attached.values().sum(), None),
        }
    }
}

/// Adds the usage and the volume limits of these nodes.
/// Returns the values that Petrel could not read, with the reasons.
pub async fn measure(cluster: &Cluster, nodes: &mut [NodeRow]) -> Vec<(String, String)> {
    let places: HashMap<String, usize> =
        nodes.iter().enumerate().map(|(index, node)| (node.name.clone(), index)).collect();
    let all = Listing::default();
    let (usage, drivers) = join(Usage::of_nodes(cluster, all), cluster.views::<CSINode>(all)).await;
    let mut missing = Vec::new();
    for usage in unless_missing("usage", usage, &mut missing) {
        if let Some(index) = places.get(usage.name()) {
            let [cpu, memory] = [usage.cpu, usage.memory].map(|used| used.millis() as f64 / 1000.0);
            nodes[*index].used = Some(Size { cpu, memory });
        }
    }
    for storage in unless_missing("volume limits", drivers.map(|list| list.items), &mut missing) {
        if let Some(index) = places.get(storage.name()) {
            let drivers = storage.spec.drivers.into_iter();
            let limits = drivers.filter_map(|driver| Some((driver.name, count(driver.allocatable?.count?))));
            nodes[*index].limits = limits.collect();
        }
    }
    missing
}

/// Returns the list, or an empty one after an error.
/// Adds the error to `missing`, unless the cluster does not have this kind of object.
fn unless_missing<T>(what: &str, list: Result<Vec<T>>, missing: &mut Vec<(String, String)>) -> Vec<T> {
    list.unwrap_or_else(|error| {
        if !matches!(error, ClusterError::NotFound { .. }) {
            missing.push((what.into(), format!("unknown: {error}")));
        }
        Vec::new()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_shows_its_problems_its_own_taints_and_the_driver_with_the_least_room() {
        let condition = |name: &str, status: &str| json!({"type": name, "status": status});
        let node = json!({
            "metadata": {"name": "n1", "uid": uuid::Uuid::nil(), "creationTimestamp": "2026-01-01T00:00:00Z",
                "labels": {"pool": "gpu", "topology.kubernetes.io/zone": "a", "disktype": "ssd"}},
            "spec": {"unschedulable": true, "taints": [
                {"key": "dedicated", "value": "gpu", "effect": "NoSchedule"},
                {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]},
            "status": {"allocatable": {"cpu": "4", "memory": "8Gi"},
                "conditions": [condition("Ready", "Unknown"), condition("DiskPressure", "True"),
                    condition("MemoryPressure", "False"), condition("EtcdIsVoter", "True")],
                "volumesAttached": [{"name": "kubernetes.io/csi/ebs^v1"}, {"name": "kubernetes.io/csi/ebs^v2"},
                    {"name": "kubernetes.io/csi/efs^v3"}]},
        });
        let node = actions::watcher::inventory_entry("prod", "Node", &node).unwrap();
        let mut node = NodeRow::of(&node.into(), "2026-01-02T00:00:00Z".parse().unwrap());
        assert_eq!(node.troubles, ["NotReady", "Cordoned", "DiskPressure"]);
        assert_eq!(node.taints, ["dedicated=gpu:NoSchedule"]);
        assert_eq!((node.pool.as_str(), node.zone.as_str(), node.disk.as_str()), ("gpu", "a", "ssd"));
        assert_eq!((node.age, node.volumes()), (86_400, (3, None)));
        node.limits = [("ebs".to_string(), 3), ("efs".to_string(), 100)].into();
        assert_eq!(node.volumes(), (2, Some(3)));
    }
}
