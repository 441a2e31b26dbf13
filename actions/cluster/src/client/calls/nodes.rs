//! The changes that come before the removal of a node.

use super::permit::Permit;
use crate::views::{Machine, Node, OfKind, View};
use crate::{Cluster, Result};
use model::{PatchKind, RequestId};
use serde_json::json;

const CORDONED_BY: &str = "petrel.dev/cordoned-by";

impl Cluster {
    /// Sets or removes the mark of [`Machine::is_marked`].
    pub async fn mark_machine(&self, permit: &Permit, machine: &Machine, is_marked: bool) -> Result<()> {
        let patch = Machine::mark_patch(is_marked);
        self.patch(permit, &machine.reference(), PatchKind::Merge, &patch).await.map(drop)
    }

    /// Cordons a node, but only once for each request. Returns false if somebody has taken that
    /// cordon back.
    pub async fn cordon_once(&self, permit: &Permit, node: &Node, request: RequestId) -> Result<bool> {
        let request = request.to_string();
        if node.annotation(CORDONED_BY) == Some(request.as_str()) {
            return Ok(node.is_cordoned());
        }
        let patch =
            json!({"metadata": {"annotations": {CORDONED_BY: request}}, "spec": {"unschedulable": true}});
        self.patch(permit, &node.reference(), PatchKind::Merge, &patch).await.map(|_| true)
    }
}
