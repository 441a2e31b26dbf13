//! Reads what connects the objects in alerts to workloads and nodes: owners, selectors, the targets
//! of autoscalers, and addresses.

use crate::objects::Selector;
use crate::owner::placement;
use crate::views::{Budget, Hpa, Node, ObjectMeta, Pod, typed};
use crate::{Cluster, Result, by_word};
use model::{Kind, SCALABLE};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub const POD: &str = "Pod";
pub const NODE: &str = "Node";
pub const SERVICE: &str = "Service";
pub const AUTOSCALER: &str = "HorizontalPodAutoscaler";
pub const BUDGET: &str = "PodDisruptionBudget";

/// What an object refers to. Each kind has only some of the fields.
#[derive(Clone, Debug, Default)]
pub struct ObjectLinks {
    pub namespace: Option<String>,
    /// Kind and name of the owner of a pod, or of the target of an autoscaler.
    pub workload: Option<(String, String)>,
    /// The node of a pod, or the name of a node.
    pub node: Option<String>,
    /// Only the labels of a pod.
    labels: Box<ObjectMeta>,
    selector: Option<Selector>,
}

/// The objects of one kind, by name. Nodes are also listed under their addresses.
#[derive(Debug, Default)]
pub struct LinkList(BTreeMap<String, Vec<ObjectLinks>>);

/// Lists the objects of a built-in kind in a namespace, or in the whole cluster.
pub async fn list(cluster: &Cluster, kind: &str, namespace: Option<&str>) -> Result<LinkList> {
    let Some(known) = by_word(kind) else { return Ok(LinkList::default()) };
    let part = |object| read(kind, &object);
    let mut list = LinkList::default();
    for (names, links) in cluster.list_parts(known.api_version(), kind, namespace, None, None, part).await? {
        for name in names {
            list.0.entry(name).or_default().push(links.clone());
        }
    }
    Ok(list)
}

/// Returns the names and the links of an object.
fn read(kind: &str, object: &Value) -> (BTreeSet<String>, ObjectLinks) {
    let ObjectMeta { name, namespace, labels, .. } = typed(&object["metadata"]);
    let mut links = ObjectLinks { namespace, ..ObjectLinks::default() };
    let mut names = BTreeSet::from_iter(name.clone());
    match kind {
        POD => {
            let home = placement(&Pod::from(object));
            (links.workload, links.node) = (home.workload, home.node);
            links.labels.labels = labels;
        }
        NODE => {
            links.node = name;
            names.extend(Node::from(object).status.addresses.into_iter().flatten().map(|one| one.address));
        }
        AUTOSCALER => {
            let target = Hpa::from(object).target();
            let kind = Kind::of_workload(&target.api_version, &target.kind);
            let is_workload = kind.is_some_and(|kind| SCALABLE.contains(kind));
            links.workload = is_workload.then_some((target.kind, target.name));
        }
        SERVICE => links.selector = Selector::of_service(&typed(object)),
        _ => links.selector = Budget::from(object).selector,
    }
    (names, links)
}

impl LinkList {
    /// Returns the object with this name, unless several have it.
    pub fn get(&self, name: &str) -> Option<&ObjectLinks> {
        match self.0.get(name)?.as_slice() {
            [only] => Some(only),
            _ => None,
        }
    }

    pub fn workloads(&self) -> impl Iterator<Item = &(String, String)> {
        self.0.values().flatten().filter_map(|object| object.workload.as_ref())
    }

    /// Returns the workload of the pods in this list that a Service or a budget selects, unless
    /// there are several. Ignores Jobs, whose pods often carry the labels of their application.
    pub fn selected_by(&self, other: &ObjectLinks) -> Option<&(String, String)> {
        let selector = other.selector.as_ref()?;
        let pods = self.0.values().flatten().filter(|pod| selector.selects(&pod.labels));
        let mut workloads = pods.filter_map(|pod| pod.workload.as_ref()).filter(|(kind, _)| kind != "Job");
        let first = workloads.next()?;
        workloads.all(|workload| workload == first).then_some(first)
    }
}
