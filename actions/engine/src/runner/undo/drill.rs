//! Finds the container that a drill has broken. Does no I/O.

use cluster::objects::with_patched_container_only;
use model::{Plan, Step};
use serde_json::Value;

/// Returns a copy of a workload with only the container that the drill has broken, or `None` if
/// there is no such container. A healthy container can have the same value, such as an 8Mi limit.
pub(crate) fn with_broken_container_only(plan: &Plan, seen: &Value) -> Option<Value> {
    let Some(Step::Patch { body, .. }) = plan.steps.first() else { return None };
    with_patched_container_only(seen, body)
}
