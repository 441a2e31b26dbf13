//! The nodes of a cluster, and the pods on them.

use cluster::views::core::PodSpec;
use cluster::views::{ObjectMeta, ROLLOUT_HASH_LABEL, View, Workload, pod_rules, requests};
use forecast::capacity::nodes::Size;
use jiff::Timestamp;
use model::{GroupedPods, Kind, KnownObject, LabelRule, NODE_OWNERS, NodeState, PodRules};
use std::collections::{BTreeMap, HashMap};

pub(super) const KARPENTER_LABEL: &str = "karpenter.sh/nodepool";
/// Node labels with the name of a pool. The first label that exists counts.
pub const POOL_LABELS: [&str; 7] = [
    KARPENTER_LABEL,
    "eks.amazonaws.com/nodegroup",
    "cloud.google.com/gke-nodepool",
    "kubernetes.azure.com/agentpool",
    "node.cluster.x-k8s.io/pool",
    "pool",
    "node.kubernetes.io/instance-type",
];
/// The pool of nodes without such a label.
pub const UNNAMED_POOL: &str = "nodes";
/// Nodes with these labels belong to the control plane, and to no pool.
pub const CONTROL_PLANE_LABELS: [&str; 2] =
    ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];
pub(super) const ZONE: &str = "topology.kubernetes.io/zone";
/// Controllers add these labels to the pods of a template.
const REVISION_LABELS: [&str; 3] = ["pod-template-hash", ROLLOUT_HASH_LABEL, "controller-revision-hash"];

/// A placeholder takes this share of a node: too much for a second one, and with room for DaemonSets.
const PLACEHOLDER_SHARE: f64 = 0.8;

/// Cores, bytes or units, by the name of their resource.
pub(super) type ByResource = BTreeMap<String, f64>;

#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// Sorted by name.
    pub nodes: Vec<ClusterNode>,
    pub(super) groups: Vec<PodGroup>,
    /// The nodes that can attach the volume of a claim, by `namespace/claim`.
    volumes: HashMap<String, Vec<Vec<LabelRule>>>,
}

#[derive(Clone, Debug, Default)]
pub struct ClusterNode {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub allocatable: ByResource,
    pub state: NodeState,
    pub is_ready: bool,
    pub created_at: Timestamp,
    /// The requests of all its pods.
    pub requested: Size,
    /// The requests of its pods that belong to the node itself, such as those of DaemonSets.
    pub overhead: Size,
    /// The number of its other pods.
    pub workloads: u32,
}

/// All that the scheduler looks at in a pod.
#[derive(Clone, Debug, Default)]
pub struct PodShape {
    pub(super) namespace: String,
    /// As in [`KnownObject::owner`], or `Pod/NAME`.
    pub(super) owner: String,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) requests: ByResource,
    pub(super) rules: PodRules,
    pub(super) claims: Vec<String>,
}

/// Pods of the same shape.
#[derive(Clone, Debug)]
pub(super) struct PodGroup {
    pub shape: PodShape,
    /// For each pod that has a node, its position in [`Layout::nodes`].
    pub nodes: Vec<usize>,
    pub pending: u32,
}

impl Layout {
    /// `objects` are the nodes and the PersistentVolumes.
    pub fn new(objects: Vec<KnownObject>, pods: GroupedPods) -> Layout {
        let GroupedPods { alike: mut pods, others } = pods;
        let (nodes, volumes): (Vec<_>, Vec<_>) = objects.into_iter().partition(|one| one.kind == Kind::Node);
        let mut nodes: Vec<ClusterNode> = nodes.into_iter().map(ClusterNode::from).collect();
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let places: HashMap<&str, usize> =
            nodes.iter().enumerate().map(|(place, node)| (node.name.as_str(), place)).collect();
        let group = |(shape, names): (PodShape, Vec<String>)| {
            let mut nodes: Vec<usize> =
                names.iter().filter_map(|name| places.get(name.as_str()).copied()).collect();
            nodes.sort_unstable();
            let pending = names.iter().filter(|name| name.is_empty()).count() as u32;
            PodGroup { shape, nodes, pending }
        };
        // A fixed order makes each answer repeatable.
        pods.sort_by(|a, b| a.scheduled_shape().cmp(b.scheduled_shape()));
        pods.dedup_by(|next, first| {
            let is_alike = next.scheduled_shape() == first.scheduled_shape();
            if is_alike {
                first.nodes.append(&mut next.nodes);
            }
            is_alike
        });
        let alike = pods.into_iter().map(|pods| (PodShape::from(pods.example), pods.nodes));
        let others =
            others.into_iter().map(|(requests, nodes)| (PodShape { requests, ..PodShape::default() }, nodes));
        let mut groups: Vec<PodGroup> = alike.chain(others).map(group).collect();
        for PodGroup { shape, nodes: places, .. } in &groups {
            let size = shape.size();
            for place in places {
                let node = &mut nodes[*place];
                node.requested = node.requested + size;
                if shape.is_of_node() {
                    node.overhead = node.overhead + size;
                } else {
                    node.workloads += 1;
                }
            }
        }
        groups.retain(|group| !group.shape.rules.gives_way);
        let volume = |one: KnownObject| Some((one.details.bound_to?, one.details.rules.nodes));
        Layout { nodes, groups, volumes: volumes.into_iter().filter_map(volume).collect() }
    }

    /// Returns the rules of a pod's volumes for their nodes.
    pub(super) fn volume_rules(&self, shape: &PodShape) -> Vec<&[Vec<LabelRule>]> {
        let rules = |claim: &String| self.volumes.get(&format!("{}/{claim}", shape.namespace));
        shape.claims.iter().filter_map(rules).map(Vec::as_slice).collect()
    }
}

impl From<KnownObject> for ClusterNode {
    fn from(node: KnownObject) -> ClusterNode {
        ClusterNode {
            name: node.name,
            labels: node.labels,
            allocatable: node.details.capacity,
            state: node.details.node_state.unwrap_or_default(),
            is_ready: node.details.phase.as_deref() == Some("Ready"),
            created_at: node.created_at,
            ..ClusterNode::default()
        }
    }
}

impl ClusterNode {
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).map(String::as_str)
    }

    pub fn zone(&self) -> &str {
        self.label(ZONE).unwrap_or_default()
    }

    /// Returns the label that names the node's pool, with its value.
    pub fn pool_label(&self) -> Option<(&'static str, &str)> {
        POOL_LABELS.into_iter().find_map(|key| Some((key, self.label(key)?)))
    }

    pub fn pool(&self) -> &str {
        self.pool_label().map_or(UNNAMED_POOL, |(_, name)| name)
    }

    pub fn is_of_control_plane(&self) -> bool {
        CONTROL_PLANE_LABELS.iter().any(|key| self.labels.contains_key(*key))
    }

    /// Returns true if the node takes new pods. Other nodes are no capacity.
    pub fn is_usable(&self) -> bool {
        self.is_ready && !self.state.is_cordoned && !self.state.is_closed
    }

    /// Returns what the node offers to all its pods.
    pub fn size(&self) -> Size {
        size_of_amounts(&self.allocatable)
    }

    /// Returns what an empty node like this one offers to workloads.
    pub fn room(&self) -> Size {
        self.size() - self.overhead
    }

    /// Returns the cpu and the memory of a pod that reserves such a node, as quantities.
    pub fn placeholder(&self) -> [String; 2] {
        let Size { cpu, memory } = self.room();
        // Round down, so that small differences between nodes do not change an approved plan.
        let millicores = (cpu * PLACEHOLDER_SHARE * 4.0).floor().max(1.0) * 250.0;
        let mebibytes = (memory * PLACEHOLDER_SHARE / f64::from(1 << 29)).floor().max(1.0) * 512.0;
        [format!("{millicores}m"), format!("{mebibytes}Mi")]
    }
}

impl From<KnownObject> for PodShape {
    fn from(pod: KnownObject) -> PodShape {
        PodShape {
            namespace: pod.namespace.unwrap_or_default(),
            owner: pod.owner.unwrap_or_else(|| format!("Pod/{}", pod.name)),
            labels: pod.labels,
            requests: pod.details.requests,
            rules: pod.details.rules,
            claims: pod.details.claims,
        }
    }
}

impl PodShape {
    /// Returns the shape of a workload's new pods. `like` is the spec of the template, or better of
    /// a running pod, which has the defaults and the injected sidecars.
    pub fn of(workload: &Workload, like: &PodSpec) -> PodShape {
        let mut labels = workload.pod_metadata.labels.clone().unwrap_or_default();
        let namespace = workload.namespace().unwrap_or_default().to_string();
        let (own_labels, own_namespace) = (Some(labels.clone()), Some(namespace.clone()));
        let metadata = ObjectMeta { labels: own_labels, namespace: own_namespace, ..ObjectMeta::default() };
        let rules = pod_rules(&metadata, like);
        // The API server writes the revision of a pod into its selectors, for `matchLabelKeys`.
        for rule in rules.terms().flat_map(|term| &term.labels) {
            if let [value] = rule.values.as_slice()
                && REVISION_LABELS.contains(&rule.key.as_str())
                && rule.holds(Some(value.as_str()))
            {
                labels.insert(rule.key.clone(), value.clone());
            }
        }
        // Only the template has the claims that all pods share.
        let volumes = workload.pod_spec.volumes.iter().flatten();
        let claims =
            volumes.filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.clone()));
        PodShape {
            namespace,
            owner: format!("{}/{}", workload.kind.name(), workload.name()),
            labels,
            requests: requests(like)
                .into_iter()
                .map(|(name, millis)| (name, millis as f64 / 1000.0))
                .collect(),
            rules,
            claims: claims.collect(),
        }
    }

    /// Returns true if the pod has rules that the model lacks, so that it may fit on fewer nodes.
    pub fn is_incomplete(&self) -> bool {
        self.rules.is_incomplete
    }

    pub(super) fn size(&self) -> Size {
        size_of_amounts(&self.requests)
    }

    /// Returns true if the scheduler prefers nodes and zones with few pods of the same workload.
    pub(super) fn spreads_by_default(&self) -> bool {
        self.rules.spread.is_empty()
            && !["Pod/", "Job/", "CronJob/"].iter().any(|kind| self.owner.starts_with(kind))
    }

    /// Returns true for the pods of DaemonSets and for static pods. They come and go with their node.
    pub(super) fn is_of_node(&self) -> bool {
        NODE_OWNERS.iter().any(|kind| self.owner.starts_with(kind))
    }
}

fn size_of_amounts(amounts: &ByResource) -> Size {
    let of = |resource: &str| amounts.get(resource).copied().unwrap_or_default();
    Size { cpu: of("cpu"), memory: of("memory") }
}
