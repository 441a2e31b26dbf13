//! Faults of machines, which only practice clusters can simulate.
//! On a real cluster Petrel could not revert them, because a stopped kubelet reads nothing.
//! A practice cluster reads the fault from an annotation.

use super::fault::repair_condition;
use crate::catalogue::action::{PlanContext, PlanError};
use crate::catalogue::effect::{Diff, Effect};
use cluster::views::{Node, OfKind, View};
use model::{BlastRadius, Note, ObjectRef, PatchKind, Plan, Step, Target, Verify};
use serde_json::{Value, json};

const ANNOTATION: &str = "practice.petrel.dev/fault";
const POINTER: &str = "/metadata/annotations/practice.petrel.dev~1fault";
const KIND: &str = "Node";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::catalogue) struct Staged {
    pub name: &'static str,
    /// Describes the fault. Completes "node n1: ...".
    what: &'static str,
    /// How to cause the fault on a real cluster.
    elsewhere: &'static str,
}

pub(in crate::catalogue) const STAGED: [Staged; 2] = [
    Staged {
        name: "node-not-ready",
        what: "its kubelet stops reporting",
        elsewhere: "stop the kubelet of a node by hand, and start it again",
    },
    Staged {
        name: "node-pressure",
        what: "it runs out of memory",
        elsewhere: "use up the memory of a node by hand (stress-ng), and stop it again",
    },
];

pub(in crate::catalogue) fn of(word: &str) -> Option<Staged> {
    STAGED.into_iter().find(|staged| staged.name == word)
}

impl Staged {
    /// Fails if the fault cannot affect this kind.
    pub fn is_of(self, kind: &str) -> Result<(), String> {
        if kind == KIND { Ok(()) } else { Err(format!("drill {} needs a node: node/<name>", self.name)) }
    }
}

pub(in crate::catalogue) async fn plan(
    context: PlanContext<'_>,
    fault: Staged,
    within_s: u32,
) -> Result<Plan, PlanError> {
    let (cluster, target) = (context.cluster, context.target);
    fault.is_of(&target.kind).map_err(PlanError::Invalid)?;
    if !cluster.is_practice().await? {
        return Err(PlanError::Invalid(format!(
            "{} works only on practice clusters, because Petrel cannot reliably revert it on {}; there, {}",
            fault.name,
            cluster.name(),
            fault.elsewhere
        )));
    }
    let named = ObjectRef::new("v1", KIND, None, &target.name);
    let seen = cluster.get(&named).await?;
    let node = Node::from(&seen);
    if let Some(staged) = node.annotation(ANNOTATION) {
        return Err(PlanError::Invalid(format!("{KIND} {} has a fault already: {staged}", target.name)));
    }
    let object = node.reference();
    let change = |value: Value| json!({"metadata": {"annotations": {ANNOTATION: value}}});
    let patch = |body: Value| Step::Patch { object: object.clone(), kind: PatchKind::Merge, body };
    let after = cluster.try_patch(&object, PatchKind::Merge, &change(fault.name.into())).await?;
    let summary = format!("drill {} of {KIND} {}: {}, for {within_s} s", fault.name, target.name, fault.what);
    let changed = repair_condition(&object, POINTER, &after)?;
    let diff = Diff::of(&Effect::new(&object, &seen, &after));
    Ok(Plan {
        resource_version: node.metadata.resource_version.unwrap_or_default(),
        steps: vec![patch(change(fault.name.into()))],
        blast: BlastRadius { notes: vec![Note::Drill], ..BlastRadius::default() },
        prior: change(Value::Null),
        undo: vec![patch(change(Value::Null))],
        verify: Verify { conditions: vec![changed], within_s },
        target: Target { namespace: None, uid: object.uid.clone(), ..target.clone() },
        ..diff.added_to(context.blank_plan(summary))
    })
}
