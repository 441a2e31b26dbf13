//! Effects: what a plan does to each object, according to its dry runs.
//!
//! Actions, files, runbooks and Helm all produce [`Effect`]s. What approvers and the policy learn
//! about a change follows from them: the [`Diff`], the [`warnings`], the [`Impact`] with its
//! risk, and the [`rights`]. Effects contain secrets.
//! A plan stores only the masked form that [`Diff`] makes.

mod diff;
mod impact;
pub mod loss;
mod privileges;
pub mod rights;
mod tally;
mod warning;

pub use diff::Diff;
pub(crate) use diff::mask_field;
pub(super) use diff::warn_of_hidden_values;
pub(crate) use impact::Impact;
pub use impact::add_missing;
pub(super) use privileges::{new_privileges, powerful_change};
pub use tally::scaled;
pub(crate) use warning::{Warning, warnings};

use cluster::objects::{controlled_by, spec::scale_target, without_replicas};
use cluster::views::{Pod, View};
use model::{Kind, ObjectRef};
use serde_json::Value;

/// How many dry runs Petrel sends to the cluster at the same time.
pub const CONCURRENT_CALLS: usize = 10;

/// The creation, change or deletion of one object. Null means that the object does not exist at
/// that time. In a runbook, both states can contain formulas that only the run evaluates.
#[derive(Clone)]
pub struct Effect {
    /// The reference has a uid if the object exists.
    pub object: ObjectRef,
    pub before: Value,
    pub after: Value,
}

impl Effect {
    pub fn new(object: &ObjectRef, before: &Value, after: &Value) -> Effect {
        Effect { object: object.clone(), before: before.clone(), after: after.clone() }
    }

    pub fn creation(object: &ObjectRef, after: &Value) -> Effect {
        Effect::new(object, &Value::Null, after)
    }

    pub fn deletion(object: &ObjectRef, before: &Value) -> Effect {
        Effect::new(object, before, &Value::Null)
    }

    pub fn creates(&self) -> bool {
        self.before.is_null()
    }

    pub fn deletes(&self) -> bool {
        self.after.is_null()
    }

    /// Returns true if the effect changes this field of an object that exists before and after it.
    pub fn changes(&self, pointer: &str) -> bool {
        !self.creates() && !self.deletes() && self.before.pointer(pointer) != self.after.pointer(pointer)
    }

    /// Leaves out `spec.replicas`, which an autoscaler can change at any time.
    pub fn without_replicas(self) -> Effect {
        Effect { before: without_replicas(self.before), after: without_replicas(self.after), ..self }
    }

    /// Returns the workload to which a pod, a ReplicaSet or an autoscaler belongs. A new pod has
    /// none, because its requester could name any owner.
    pub fn workload(&self) -> Option<ObjectRef> {
        let (kind, name) = match Kind::named(&self.object.kind) {
            Some(Kind::Pod) => return workload_of_pod(&Pod::from(&self.before)),
            Some(Kind::ReplicaSet) => controlled_by(&self.before)?,
            Some(Kind::HorizontalPodAutoscaler | Kind::ScaledObject) => {
                scale_target(if self.deletes() { &self.before } else { &self.after })?
            }
            _ => return None,
        };
        Some(ObjectRef::new("", kind, self.object.namespace.as_deref(), name))
    }

    /// Returns a text such as `Deployment checkout`.
    pub fn name(&self) -> String {
        format!("{} {}", self.object.kind, self.object.name)
    }
}

/// Identifies the workload of a pod that has a controller.
pub(crate) fn workload_of_pod(pod: &Pod) -> Option<ObjectRef> {
    let owner = pod.controller()?;
    let above = pod.owner_of_replica_set().map(|(kind, name)| (kind.name(), name));
    let (kind, name) = above.unwrap_or((&owner.kind, &owner.name));
    Some(ObjectRef::new("", kind, pod.namespace(), name))
}

/// Returns a label for the diff: `ConfigMap web`, or `ConfigMap prod/web` for other namespaces.
pub fn label(object: &ObjectRef, namespace: Option<&str>) -> String {
    match object.namespace.as_deref().filter(|own| Some(*own) != namespace) {
        Some(other) => format!("{} {other}/{}", object.kind, object.name),
        None => format!("{} {}", object.kind, object.name),
    }
}

/// Returns a text such as `2 new, 1 removed`.
pub(super) fn count_objects(effects: &[Effect]) -> String {
    let new = effects.iter().filter(|effect| effect.creates()).count();
    let removed = effects.iter().filter(|effect| effect.deletes()).count();
    let counts = [(new, "new"), (effects.len() - new - removed, "changed"), (removed, "removed")];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let counts: Vec<String> = counts.map(|(count, word)| format!("{count} {word}")).collect();
    if counts.is_empty() { "no changed objects".into() } else { counts.join(", ") }
}

#[cfg(test)]
fn example(kind: &str, before: &Value, after: &Value) -> Effect {
    Effect::new(&ObjectRef::new("v1", kind, Some("shop"), "x"), before, after)
}
