//! Steps: the single changes that a plan makes to a cluster.

use crate::{
    Condition, Formula, Kind, LiveValues, ObjectRef, Read, is_placeholder, placeholders, with_known,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// One change to the cluster. The runner makes it safe to repeat: it adds the annotation
/// `petrel.dev/step`, the field manager `petrel`, and the current `resourceVersion` as a
/// precondition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Step {
    /// Changes fields of an existing object.
    Patch {
        object: ObjectRef,
        /// The format of `body`.
        kind: PatchKind,
        /// The change, without the metadata that the runner adds.
        body: Value,
    },
    /// Creates an object. Its name is part of the plan.
    Create {
        /// Identifies the new object.
        object: ObjectRef,
        body: Value,
    },
    /// Deletes an object, but only if it has this uid.
    Delete {
        /// The object to delete. The reference must have a `uid`.
        object: ObjectRef,
        /// The grace period in seconds. `None` uses the object's own grace period. See also
        /// [`Step::respects_budgets`].
        grace_period_seconds: Option<u32>,
    },
    /// Runs a command in a container. The command must be safe to repeat: after a crash or a lost
    /// answer, the runner cannot tell whether it ran, and runs it again.
    Exec {
        /// The pod. The reference must have a `uid`.
        object: ObjectRef,
        container: String,
        /// Program and arguments. They are not interpreted by a shell.
        command: Vec<String>,
    },
    /// Changes a subresource, such as `status`, or `resize` of a pod. Subresources cannot have the
    /// annotation `petrel.dev/step`, so the runner compares the values to see whether the step is
    /// done.
    Subresource {
        object: ObjectRef,
        /// The subresource, such as `status`.
        name: String,
        kind: PatchKind,
        body: Value,
    },
    /// Waits until all conditions hold. Fails if one of them fails, or after the time limit.
    Wait { conditions: Vec<Condition>, within_s: u32 },
    /// Evicts all pods of these nodes, as fast as disruption budgets allow.
    Drain {
        nodes: Vec<ObjectRef>,
        within_s: u32,
        /// Also evicts pods that have `emptyDir` data or no controller.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        force: bool,
    },
    /// From this step on, the runner deletes pods that block the rollout of this StatefulSet or
    /// DaemonSet, even during undo. The controller recreates them from the current template.
    Unblock { object: ObjectRef },
    /// Asks people to approve the rest of the plan.
    Approve {
        /// Groups that may approve. If empty, the approvers of the request.
        groups: Vec<String>,
        /// What the approvers see.
        show: Value,
        within_s: u32,
    },
    /// A point of no return: once the run has passed it, earlier steps are not undone. `Plan::undo`
    /// contains the same marker.
    NoUndo,
    /// After this step, the runner also executes `steps` if the run ends early.
    OnStop {
        /// If this formula is false when the run ends, the runner skips the steps.
        when: Option<Formula>,
        steps: Vec<Step>,
    },
    /// Posts a message in a chat room.
    Notify {
        /// The chat room, such as `#oncall`.
        room: String,
        text: Value,
    },
    /// Runs a program in Petrel's sandbox, which has no network.
    Script {
        /// Program and arguments.
        command: Vec<String>,
        /// The name under which later steps can read the output.
        answer: Option<String>,
    },
    /// Runs a program on a node's host. The runner never repeats it. Without an answer, or after a
    /// crash, the result is unknown.
    OnHost {
        node: ObjectRef,
        /// Program and arguments. They are not interpreted by a shell.
        command: Vec<String>,
        /// How many steps, beginning with this one, may run at the same time.
        at_once: u32,
    },
    /// Calls a configured service. The runner repeats only GET and PUT if there is no answer.
    Http {
        method: String,
        /// The service and the path, such as `elasticsearch/_cluster/settings`.
        address: Formula,
        /// The body of the HTTP request. `null` sends no body.
        body: Value,
        /// The name under which later steps can read the answer.
        answer: Option<String>,
    },
    /// Pauses the Application, Kustomization or HelmRelease that would revert a temporary change.
    /// As an undo step, resumes it, unless other temporary changes still need the pause.
    Suspend {
        owner: ObjectRef,
        /// The cluster of `owner`, if that is not the cluster of the target.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cluster: Option<String>,
    },
    /// Changes a Helm release. The history of the release shows whether the step is done.
    Helm {
        release: ObjectRef,
        /// The newest revision before the step. 0 if the release does not exist.
        revision: u32,
        /// The arguments of `helm`, such as `["rollback", "3"]`.
        command: Vec<String>,
        /// The chart that `install` and `upgrade` apply. `null` for other commands.
        chart: Value,
        /// The release, and the objects that it contains before or after the step.
        objects: Vec<ObjectRef>,
        /// The objects that the step may delete.
        deletes: Vec<ObjectRef>,
        /// The number and the digest of each revision of the Helm release before this step. The
        /// runner refuses a revision that somebody has changed since.
        history: Vec<(u32, String)>,
    },
}

impl Step {
    /// Returns the object that the step changes, if there is exactly one.
    pub fn object(&self) -> Option<&ObjectRef> {
        match self {
            Step::Patch { object, .. }
            | Step::Create { object, .. }
            | Step::Delete { object, .. }
            | Step::Exec { object, .. }
            | Step::Subresource { object, .. } => Some(object),
            Step::Wait { .. }
            | Step::Drain { .. }
            | Step::Unblock { .. }
            | Step::Approve { .. }
            | Step::NoUndo
            | Step::OnStop { .. }
            | Step::Notify { .. }
            | Step::Script { .. }
            | Step::OnHost { .. }
            | Step::Http { .. }
            | Step::Suspend { .. }
            | Step::Helm { .. } => None,
        }
    }

    /// Returns the step, followed by the steps that it contains.
    pub fn with_inner(&self) -> impl Iterator<Item = &Step> {
        let inner = match self {
            Step::OnStop { steps, .. } => steps.as_slice(),
            _ => &[],
        };
        std::iter::once(self).chain(inner)
    }

    /// Returns the objects that the step changes. Omits objects that are only determined during the
    /// run.
    pub fn changes(&self) -> Vec<&ObjectRef> {
        match self {
            Step::Helm { objects, .. } => objects.iter().collect(),
            step => step.object().into_iter().collect(),
        }
    }

    /// Returns the objects that the step changes, and the nodes that it drains or runs a program
    /// on. Omits evicted pods, and the GitOps owner that a temporary change pauses.
    pub fn affects(&self) -> Vec<&ObjectRef> {
        match self {
            Step::Drain { nodes, .. } => nodes.iter().collect(),
            Step::OnHost { node, .. } => vec![node],
            step => step.changes(),
        }
    }

    /// Whether the result of the step cannot be read back from a single Kubernetes object.
    pub fn is_outside(&self) -> bool {
        matches!(
            self,
            Step::OnHost { .. }
                | Step::Http { .. }
                | Step::Suspend { .. }
                | Step::Helm { .. }
                | Step::Notify { .. }
                | Step::Script { .. }
        )
    }

    /// Whether the step changes something outside of Petrel.
    pub fn is_change(&self) -> bool {
        match self {
            Step::Wait { .. } | Step::Unblock { .. } | Step::Approve { .. } | Step::NoUndo => false,
            Step::OnStop { .. } | Step::Notify { .. } | Step::Script { .. } => false,
            Step::Http { method, .. } => method != "GET",
            _ => true,
        }
    }

    /// Whether the step creates this object.
    pub fn creates(&self, wanted: &ObjectRef) -> bool {
        matches!(self, Step::Create { object, .. } if object.is_same(wanted))
    }

    /// Whether the step patches `spec.replicas` of its object, or replaces the whole spec.
    pub fn sets_replicas(&self) -> bool {
        match self {
            Step::Subresource { name, .. } => name == "scale",
            Step::Patch { kind: PatchKind::Json, body, .. } => {
                body.as_array().into_iter().flatten().any(|operation| {
                    operation["op"] != "test"
                        && matches!(operation["path"].as_str(), Some("" | "/spec" | "/spec/replicas"))
                })
            }
            Step::Patch { body, .. } => {
                body.get("spec").is_some_and(|spec| spec.get("replicas").is_some() || is_placeholder(spec))
            }
            _ => false,
        }
    }

    /// Whether the step evicts its pod if that is ready. A deletion that names a grace period
    /// ignores disruption budgets.
    pub fn respects_budgets(&self) -> bool {
        matches!(self, Step::Delete { object, grace_period_seconds: None } if object.kind == Kind::Pod)
    }

    /// Whether the step only marks a position in the plan.
    pub fn is_marker(&self) -> bool {
        matches!(self, Step::NoUndo | Step::OnStop { .. })
    }

    /// Returns false if both steps call a service, and their bodies have no field in common.
    pub fn shares_fields(&self, other: &Step) -> bool {
        fn overlap(one: &Value, other: &Value) -> bool {
            let (Value::Object(one), Value::Object(other)) = (one, other) else { return true };
            let is_placeholder = one.contains_key("$") || other.contains_key("$");
            is_placeholder
                || one.iter().any(|(key, own)| other.get(key).is_some_and(|value| overlap(own, value)))
        }
        match (self, other) {
            (Step::Http { body, .. }, Step::Http { body: other, .. }) => overlap(body, other),
            _ => true,
        }
    }

    /// Whether this undo step has the method, the address and all the fields of the service call
    /// `done`. If the steps only share an address or a field, a part of the call can stay.
    pub(super) fn resets_all_fields_of(&self, done: &Step) -> bool {
        fn covers(undo: &Value, done: &Value) -> bool {
            match (undo, done) {
                (Value::Object(old), Value::Object(new))
                    if !is_placeholder(undo) && !is_placeholder(done) =>
                {
                    new.iter().all(|(key, new)| old.get(key).is_some_and(|old| covers(old, new)))
                }
                _ => true,
            }
        }
        match (self, done) {
            (Step::Http { method, body: old, .. }, Step::Http { method: called, body: new, .. }) => {
                method == called && self.has_same_target(done) && !new.is_null() && covers(old, new)
            }
            _ => false,
        }
    }

    /// Whether this undo step changes the same object, release or address as the step `done`.
    pub fn has_same_target(&self, done: &Step) -> bool {
        match (self, done) {
            (Step::Http { address, .. }, Step::Http { method, address: called, .. }) => {
                address == called && method != "GET"
            }
            (Step::Suspend { .. }, Step::Suspend { .. }) => self == done,
            (Step::Helm { release, .. }, Step::Helm { release: changed, .. }) => release == changed,
            _ => self.object().zip(done.object()).is_some_and(|(own, changed)| own.is_same(changed)),
        }
    }

    /// Returns what the step reads from the cluster or from services when it runs.
    pub fn reads(&self) -> BTreeSet<Read> {
        let mut reads = BTreeSet::new();
        match self {
            Step::Patch { body, .. }
            | Step::Create { body, .. }
            | Step::Subresource { body, .. }
            | Step::Notify { text: body, .. }
            | Step::Approve { show: body, .. } => placeholders(body, &mut reads),
            Step::OnStop { when, .. } => when.iter().for_each(|when| when.reads(&mut reads)),
            Step::Http { address, body, .. } => {
                address.reads(&mut reads);
                placeholders(body, &mut reads);
            }
            Step::Wait { conditions, .. } => {
                for condition in conditions {
                    if let Condition::Live { until, fails, show } = condition {
                        until.iter().chain(fails).chain(show).for_each(|formula| formula.reads(&mut reads));
                    }
                }
            }
            Step::Delete { .. }
            | Step::Exec { .. }
            | Step::Drain { .. }
            | Step::Unblock { .. }
            | Step::NoUndo
            | Step::Script { .. }
            | Step::OnHost { .. }
            | Step::Suspend { .. }
            | Step::Helm { .. } => {}
        }
        reads
    }

    /// Fills in the external values ("reads") that are already known.
    pub fn with_known(&self, known: &LiveValues) -> Result<Step, String> {
        let mut step = self.clone();
        match &mut step {
            Step::Patch { body, .. }
            | Step::Create { body, .. }
            | Step::Subresource { body, .. }
            | Step::Notify { text: body, .. }
            | Step::Approve { show: body, .. } => *body = with_known(body, known)?,
            Step::Http { address, body, .. } => {
                *address = address.with_known(known)?;
                *body = with_known(body, known)?;
            }
            Step::Wait { conditions, .. } => {
                for condition in conditions {
                    if let Condition::Live { until, fails, show } = condition {
                        for formula in until.iter_mut().chain(fails).chain(show) {
                            *formula = formula.with_known(known)?;
                        }
                    }
                }
            }
            _ => {}
        }
        Ok(step)
    }
}

impl AsRef<Step> for Step {
    fn as_ref(&self) -> &Step {
        self
    }
}

impl AsRef<Step> for MaskedStep {
    fn as_ref(&self) -> &Step {
        &self.0
    }
}

/// A step without secrets, which people can read. The runner cannot execute it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MaskedStep(pub(super) Step);

impl MaskedStep {
    /// Returns the step for display. Never execute it, because its secrets are replaced.
    pub fn for_display(&self) -> &Step {
        &self.0
    }
}

/// The patch format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PatchKind {
    /// JSON merge patch (RFC 7386).
    Merge,
    /// Strategic merge patch, which merges lists by key. Only built-in types support it.
    Strategic,
    /// Server-side apply with Petrel's field manager.
    Apply,
    /// JSON patch (RFC 6902): the body is a list of operations.
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placeholder;
    use serde_json::json;

    #[test]
    fn only_a_write_of_the_field_sets_replicas() {
        let object = || ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web");
        let merge = |body: Value| Step::Patch { object: object(), kind: PatchKind::Merge, body };
        let operation = |op: &str, path: &str| {
            let body = json!([{"op": op, "path": path, "value": "replicas"}]);
            Step::Patch { object: object(), kind: PatchKind::Json, body }
        };
        let subresource = |name: &str| {
            let body = json!({name: {"replicas": 3}});
            Step::Subresource { object: object(), name: name.into(), kind: PatchKind::Merge, body }
        };
        let containers = json!([{"name": "app", "image": "shop/replicas:1"}]);
        for (step, expected) in [
            (merge(json!({"spec": {"replicas": 3}})), true),
            (merge(json!({"spec": {"replicas": null}})), true),
            (merge(json!({"spec": placeholder(&Formula::Name("spec".into()))})), true),
            (merge(json!({"spec": {"template": {"spec": {"containers": containers}}}})), false),
            (merge(json!({"metadata": {"annotations": {"replicas": "3"}}})), false),
            (operation("replace", "/spec/replicas"), true),
            (operation("replace", "/spec"), true),
            (operation("test", "/spec/replicas"), false),
            (operation("add", "/metadata/annotations/replicas"), false),
            (subresource("scale"), true),
            (subresource("status"), false),
        ] {
            assert_eq!(step.sets_replicas(), expected, "{step:?}");
        }
    }
}
