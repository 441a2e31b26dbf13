//! Functions that all controllers with pods use.

use super::{Control, Task, event};
use crate::delete::Options;
use crate::object::{self, at, condition, holds, is_deleting, list, set, text};
use crate::write::Writer;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// Delay before a refused write is repeated.
pub(super) const AGAIN: Duration = Duration::from_secs(1);

/// Returns whether the pod is neither finished nor being deleted.
pub(crate) fn is_active(pod: &Value) -> bool {
    !is_deleting(pod) && !is_finished(pod)
}
pub(crate) fn is_finished(pod: &Value) -> bool {
    matches!(text(pod, &["status", "phase"]), "Succeeded" | "Failed")
}
pub(crate) fn is_ready(pod: &Value) -> bool {
    holds(pod, "Ready")
}

/// Returns the time until a ready pod counts as available. It is zero if the pod is available.
/// Returns `None` if the pod is not ready.
pub(crate) fn until_available(pod: &Value, min_ready_seconds: i64, now: Timestamp) -> Option<Duration> {
    if !is_ready(pod) {
        return None;
    }
    if min_ready_seconds == 0 {
        return Some(Duration::ZERO);
    }
    let ready_for = object::age_seconds(condition(pod, "Ready")?, &["lastTransitionTime"], now)?;
    Some(Duration::from_secs((min_ready_seconds - ready_for).max(0) as u64))
}

/// Returns a pod with the content of a template, but without a name.
pub(crate) fn from_template(template: &Value, owner: &Value) -> Value {
    let mut metadata = json!({"ownerReferences": [object::owner_reference(owner)]});
    for field in ["labels", "annotations", "finalizers"] {
        if !at(template, &["metadata", field]).is_null() {
            metadata[field] = at(template, &["metadata", field]).clone();
        }
    }
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]})
}

/// Creates a pod for its owner, and writes an event about the result.
pub(crate) fn create(
    control: &mut Control<'_>,
    owner: &Value,
    pod: Value,
    source: &str,
) -> Option<Arc<Value>> {
    let resource = control.resource("pods");
    let namespace = object::namespace(owner).to_owned();
    let created = control
        .admit(&resource, &namespace, "CREATE")
        .and_then(|()| control.store.create(&resource, &namespace, pod, &Writer::CONTROLLER));
    match created {
        Ok(pod) => {
            let message = match source {
                "statefulset-controller" => format!(
                    "create Pod {} in StatefulSet {} successful",
                    object::name(&pod),
                    object::name(owner)
                ),
                _ => format!("Created pod: {}", object::name(&pod)),
            };
            event::record(control, owner, source, false, "SuccessfulCreate", &message);
            Some(pod)
        }
        Err(failure) => {
            event::record(
                control,
                owner,
                source,
                true,
                "FailedCreate",
                &format!("Error creating: {}", failure.message),
            );
            if let Some(task) = Task::of(owner) {
                control.work.after(AGAIN, task, false);
            }
            None
        }
    }
}

/// Deletes a pod for its owner, and writes an event.
pub(crate) fn delete(control: &mut Control<'_>, owner: &Value, pod: &Value, source: &str) {
    let resource = control.resource("pods");
    if control.store.delete(&resource, object::namespace(pod), object::name(pod), &Options::default()).is_ok()
    {
        let message = match source {
            "statefulset-controller" => {
                format!("delete Pod {} in StatefulSet {} successful", object::name(pod), object::name(owner))
            }
            _ => format!("Deleted pod: {}", object::name(pod)),
        };
        event::record(control, owner, source, false, "SuccessfulDelete", &message);
    }
}

/// Sets a condition. Changes `lastTransitionTime` only if the condition's status changes.
pub(crate) fn set_condition(
    status: &mut Value,
    kind: &str,
    is: &str,
    reason: &str,
    message: &str,
    now: Timestamp,
) {
    let mut new = json!({"type": kind, "status": is, "lastTransitionTime": object::time(now)});
    if !reason.is_empty() {
        new["reason"] = json!(reason);
    }
    if !message.is_empty() {
        new["message"] = json!(message);
    }
    let mut conditions = list(status, &["conditions"]).to_vec();
    match conditions.iter_mut().find(|condition| text(condition, &["type"]) == kind) {
        Some(old) => {
            if old["status"] == is {
                new["lastTransitionTime"] = old["lastTransitionTime"].clone();
            }
            for field in ["lastProbeTime", "observedGeneration"] {
                if let Some(kept) = old.get(field) {
                    new[field] = kept.clone();
                }
            }
            *old = new;
        }
        None => conditions.push(new),
    }
    set(status, &["conditions"], Value::Array(conditions));
}
