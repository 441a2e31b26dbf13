//! Lists the pods of a workload, of a controller or of a node.

use super::Pod;
use crate::objects::{NOT_ENDED, as_workload};
use crate::views::{Listing, OfKind, View};
use crate::{Cluster, ListMemory, Result};
use model::{Kind, ObjectRef};
use serde_json::Value;
use text::json::retain_fields;

impl Pod {
    /// Lists the pods of a workload that have not ended.
    pub async fn of(cluster: &Cluster, workload: &ObjectRef, object: &Value) -> Result<Vec<Pod>> {
        as_workload(workload, object).pods(cluster).await?.complete()
    }

    /// Lists the pods of any controller, without completed and failed pods. Needs no right to read
    /// the controller, but lists the whole namespace.
    pub async fn controlled_by(cluster: &Cluster, owner: &ObjectRef) -> Result<Vec<Pod>> {
        let listing = Listing { fields: Some(NOT_ENDED), ..Listing::of(owner.namespace.as_deref()) };
        let is_owned = |pod: &Pod| pod.controller().is_some_and(|one| Some(&one.uid) == owner.uid.as_ref());
        cluster.views_where(Pod::API_VERSION, Pod::KIND, listing, is_owned).await?.complete()
    }

    /// Lists the pods that a drain evicts from a node. DaemonSet pods and static pods stay.
    /// The pods lack most of their status, and most fields of their containers.
    pub async fn to_move(cluster: &Cluster, node: &str, memory: &ListMemory<'static>) -> Result<Vec<Pod>> {
        let on_node = format!("spec.nodeName={node}");
        let listing = Listing { fields: Some(&on_node), ..Listing::default() };
        let read = |object: Value| {
            let object = without_large_fields(object);
            let pod = Pod::from(&object);
            if !pod.is_live()
                || pod.is_static()
                || pod.controller().is_some_and(|one| one.kind == Kind::DaemonSet)
            {
                return Ok(Vec::new());
            }
            cluster.keep_view(memory, Pod::KIND, object, pod).map(|pod| vec![pod])
        };
        Ok(cluster
            .list_with(Pod::API_VERSION, Pod::KIND, listing, read)
            .await?
            .into_iter()
            .flatten()
            .collect())
    }
}

/// Removes the large parts of a pod that do not affect its scheduling or eviction.
fn without_large_fields(mut pod: Value) -> Value {
    retain_fields(pod.get_mut("status"), &["phase", "conditions"]);
    for list in ["/spec/containers", "/spec/initContainers"] {
        for container in pod.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            retain_fields(Some(container), &["name", "resources", "restartPolicy"]);
        }
    }
    pod
}
