//! Groups alerts into incidents.

use crate::Target;
use crate::event::{Event, NamedObject, Subject, Workload};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt;

/// What an incident is about. The alerts of a group that begin together share an incident, so that
/// people see one card, not one for each pod and alert.
///
/// The group is the workload of the event, else its other object, else its node. The runs of a
/// CronJob share a group. So do events without an object that have the same name and namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Group {
    Workload {
        cluster: Option<String>,
        namespace: Option<String>,
        workload: Workload,
    },
    Node {
        cluster: Option<String>,
        node: String,
    },
    Object {
        cluster: Option<String>,
        namespace: Option<String>,
        object: NamedObject,
    },
    /// Events with the same name.
    Name {
        cluster: Option<String>,
        /// The namespace, or `None` for cluster-scoped events.
        namespace: Option<String>,
        name: String,
    },
}

impl Group {
    pub fn of(event: &Event) -> Group {
        let Subject { cluster, namespace, workload, object, pod, node, .. } = event.subject.clone();
        match (workload, object, pod, node) {
            (Some(workload), ..) => {
                Group::Workload { cluster, namespace, workload: workload.cron_job().unwrap_or(workload) }
            }
            (None, Some(object), ..) => Group::Object { cluster, namespace, object },
            (None, None, None, Some(node)) => Group::Node { cluster, node },
            _ => Group::Name { cluster, namespace, name: event.name.clone() },
        }
    }

    /// The key in the database.
    pub fn key(&self) -> String {
        // Converting to a `Value` sorts the fields by name. Stored keys depend on this order.
        json!(self).to_string()
    }

    /// The group without its cluster, such as `shop/Deployment checkout`.
    pub fn place(&self) -> String {
        let namespace = self.namespace().map(|namespace| format!("{namespace}/")).unwrap_or_default();
        match self {
            Group::Workload { workload, .. } => format!("{namespace}{} {}", workload.kind, workload.name),
            Group::Node { node, .. } => format!("Node {node}"),
            Group::Object { object, .. } => format!("{namespace}{} {}", object.kind, object.name),
            Group::Name { name, .. } => format!("{namespace}{name}"),
        }
    }

    pub fn cluster(&self) -> Option<&str> {
        match self {
            Group::Workload { cluster, .. }
            | Group::Node { cluster, .. }
            | Group::Object { cluster, .. }
            | Group::Name { cluster, .. } => cluster.as_deref(),
        }
    }

    pub fn namespace(&self) -> Option<&str> {
        match self {
            Group::Workload { namespace, .. }
            | Group::Object { namespace, .. }
            | Group::Name { namespace, .. } => namespace.as_deref(),
            Group::Node { .. } => None,
        }
    }

    /// Returns the workload or the node of the group.
    pub fn target(&self) -> Option<Target> {
        let cluster = self.cluster()?;
        match self {
            Group::Workload { namespace, workload, .. } => {
                Some(Target::new(cluster, namespace.as_deref(), &workload.kind, &workload.name))
            }
            Group::Node { node, .. } => Some(Target::new(cluster, None, "Node", node)),
            Group::Object { .. } | Group::Name { .. } => None,
        }
    }

    /// Returns the objects on which a drill can cause an incident of this group.
    pub fn drill_targets(&self) -> Vec<Target> {
        let Some(cluster) = self.cluster() else { return Vec::new() };
        let namespace = self.namespace().map(|name| Target::new(cluster, None, "Namespace", name));
        self.target().into_iter().chain(namespace).collect()
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.cluster().unwrap_or("?"), self.place())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the format of the key changed, Petrel would not find its open incidents after an upgrade.
    #[test]
    fn the_key_of_a_group_never_changes() {
        let (cluster, namespace) = (Some("prod".to_string()), Some("shop".to_string()));
        let group = Group::Name { cluster, namespace, name: "DiskFull".into() };
        assert_eq!(group.key(), r#"{"name":{"cluster":"prod","name":"DiskFull","namespace":"shop"}}"#);
    }
}
