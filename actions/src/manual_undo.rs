//! Tells people how to undo a run by hand: which command to type, or which state to restore.

use crate::catalogue::{BuiltIn, is_built_in, label, open_undo_steps};
use cluster::holds_data;
use cluster::objects::{can_adopt, listed};
use model::outcome::plain;
use model::{
    ObjectRef, PatchKind, Phase, Plan, Request, Step, StepRecord, StepState, Target, UndoWhen, api_group,
};
use text::mask::masked;
use text::shorten::truncate_chars;

/// The start of a command that people paste. It fails until they replace the placeholder, so it
/// cannot change the cluster of their current context by mistake.
pub const KUBECTL: &str = "kubectl --context YOUR_CONTEXT";
/// Maximum number of changes that a message lists.
/// For longer plans, the message gives only the number of changes.
const MAX_LISTED_CHANGES: usize = 10;
/// Maximum number of characters of the previous state in a message.
const MAX_PRIOR_CHARS: usize = 300;
/// Where people find the previous state of a runbook with several changes.
pub const SEE_DIFF: &str = "The diff on the request's page shows the values at the time of the plan. Others may have changed them since.";

/// Returns how to restore the previous state by hand.
pub fn manual_undo_advice(plan: &Plan, records: &[StepRecord]) -> String {
    let advice = how_to_restore(plan, records);
    match plan.blast.is_irreversible {
        true => format!(
            "Kubernetes cannot undo part of this change: a volume claim keeps its new size, a load balancer can get \
             another address, and you must delete an immutable object to change it. {advice}"
        ),
        false => advice,
    }
}

/// Returns how to ask for the undo of an object that somebody else has changed since. The new
/// request shows its approvers what it overwrites. If `undo` cannot do it, the versions of the
/// object may. Returns `None` if neither helps.
pub fn offer_new_request(request: &Request, records: &[StepRecord], object: &ObjectRef) -> Option<String> {
    let plan = &request.plan;
    if open_undo_steps(plan, records).is_ok() {
        return Some(format!("To request the undo anyway, type `undo {}`.", request.id.short()));
    }
    let restore = BuiltIn::OWN.action(model::action_name::RESTORE)?.definition();
    let target = Target::new(&plan.target.cluster, object.namespace.as_deref(), &object.kind, &object.name);
    restore.targets.kinds.contains(&object.kind.as_str()).then(|| {
        let versions = format!("versions {}", target.command_arguments());
        format!("To request the undo anyway, restore the earlier version that `{versions}` lists.")
    })
}

fn how_to_restore(plan: &Plan, records: &[StepRecord]) -> String {
    if let Some(command) = own_undo_command(plan, records) {
        return format!("To undo this, type `{} -c {}`.", plain(&command), plan.target.cluster);
    }
    let remove = how_to_remove(plan, records);
    let restore = match (prior_state(plan, records), undo_command(plan)) {
        (Some(_), Some(command)) => {
            return format!("To undo this by hand in {}, run {command}.", plan.target.cluster);
        }
        (Some(prior), None) => format!("To undo this by hand, restore the previous state: {prior}"),
        (None, _) if has_passed_no_undo(plan, records) => {
            let advice = "It may not be safe to restore the previous state. Check the objects by hand.";
            return remove.unwrap_or_else(|| advice.into());
        }
        (None, _) if has_runbook_patched(plan, records) => {
            format!("To undo this by hand, undo the steps that were done, the last one first. {SEE_DIFF}")
        }
        (None, _) if may_keep_objects(plan) => {
            return remove.unwrap_or_else(|| "Check the new objects by hand.".into());
        }
        (None, _) => return remove.unwrap_or_else(|| "The previous state was not recorded.".into()),
    };
    remove.map_or_else(|| restore.clone(), |remove| format!("{remove} {restore}"))
}

/// Returns true if the plan comes from a runbook, and its run may have changed fields of an object.
pub fn has_runbook_patched(plan: &Plan, records: &[StepRecord]) -> bool {
    !is_built_in(&plan.action)
        && records.iter().any(|record| {
            let step = plan.step(record.phase, record.index).filter(|_| record.phase == Phase::Act);
            matches!(step, Some(Step::Patch { .. } | Step::Subresource { .. }))
                && !matches!(record.state, StepState::Failed | StepState::Skipped)
        })
}

/// Returns the command of Petrel that takes back a Helm change or the cordons of a drain.
fn own_undo_command(plan: &Plan, records: &[StepRecord]) -> Option<String> {
    if let Some(Step::Helm { release, command, .. }) = plan.undo.first() {
        let (name, namespace) = (&release.name, release.namespace.as_deref()?);
        // The command is `rollback REVISION`. After an installation, do not suggest
        // `helm-uninstall`, because it would also delete objects that existed before.
        return Some(format!("helm-rollback {name} --to {} -n {namespace}", command.get(1)?));
    }
    let nodes: Vec<&str> = not_restored(plan, records).map(|node| node.name.as_str()).collect();
    let drains = plan.steps.iter().any(|step| matches!(step, Step::Drain { .. }));
    (drains && is_built_in(&plan.action) && (1..=MAX_LISTED_CHANGES).contains(&nodes.len()))
        .then(|| format!("uncordon node/{}", nodes.join(",")))
}

/// Returns true if the undo may keep new objects on purpose, to protect data and running pods.
fn may_keep_objects(plan: &Plan) -> bool {
    let is_protected = |object: &ObjectRef| {
        holds_data(object) || can_adopt(&object.kind) && plan.flow.undo != UndoWhen::Always
    };
    let creates_one = |step: &Step| matches!(step, Step::Create { object, .. } if is_protected(object));
    applies_manifests(plan) || plan.steps.iter().any(creates_one)
}

/// Returns true if a plan applies the manifests of several objects, each as a whole.
fn applies_manifests(plan: &Plan) -> bool {
    let is_manifest =
        |step: &Step| matches!(step, Step::Create { .. } | Step::Patch { kind: PatchKind::Apply, .. });
    plan.flow.policy_per_object && plan.steps.iter().any(is_manifest)
}

/// Returns how to delete the objects that the run has left, or `None` if there are none.
pub fn how_to_remove(plan: &Plan, records: &[StepRecord]) -> Option<String> {
    if may_keep_objects(plan) {
        let name = |object: &ObjectRef| format!("{} {}", object.kind, object.name);
        let names: Vec<String> = left_behind(plan, records).take(MAX_LISTED_CHANGES).map(name).collect();
        let names = plain(&listed(&names, " and "));
        return (!names.is_empty())
            .then(|| format!("This run created {names}. Delete only what nothing else needs."));
    }
    let commands: Vec<String> =
        left_behind(plan, records).take(MAX_LISTED_CHANGES).map(delete_command).collect();
    (!commands.is_empty()).then(|| {
        format!("To remove what this run created in {}, type {}.", plan.target.cluster, commands.join(", "))
    })
}

/// Returns true after a runbook's `no_undo`. Restoring the previous state could then lose data.
fn has_passed_no_undo(plan: &Plan, records: &[StepRecord]) -> bool {
    records.iter().any(|record| {
        record.state == StepState::Done && matches!(plan.step(record.phase, record.index), Some(Step::NoUndo))
    })
}

/// Returns the previous state for a message, or `None` if it is not exact or unsafe to restore.
/// For `apply`, leaves out the objects that the run has not changed or has restored.
pub fn prior_state(plan: &Plan, records: &[StepRecord]) -> Option<String> {
    // The previous state of a runbook has the fields of all its `set` steps, even of those that did
    // not run. It lacks those of called actions and of `on stop`. So it is exact only for one step.
    let changes = plan.steps.iter().filter(|step| step.is_change() || matches!(step, Step::OnStop { .. }));
    if has_passed_no_undo(plan, records) || !is_built_in(&plan.action) && changes.count() > 1 {
        return None;
    }
    if let Some(Step::Helm { revision: revision @ 1.., .. }) = plan.steps.first() {
        return Some(format!("revision {revision}"));
    }
    // The message goes to chats and to the audit log, so it must not contain secrets.
    let mut prior = masked(&plan.prior_without_copies());
    if let Some(objects) = prior.as_object_mut().filter(|_| applies_manifests(plan)) {
        let changed = not_restored(plan, records).map(|object| label(object, Some(&plan.target.name)));
        let changed: Vec<String> = changed.collect();
        objects.retain(|name, _| changed.contains(name));
    }
    let is_empty = prior.is_null() || prior.as_object().is_some_and(|fields| fields.is_empty());
    (!is_empty).then(|| truncate_chars(&plain(&prior.to_string()), MAX_PRIOR_CHARS))
}

/// Returns the objects that the run has changed, and whose undo step is not done.
fn not_restored<'a>(plan: &'a Plan, records: &'a [StepRecord]) -> impl Iterator<Item = &'a ObjectRef> {
    let is_done = |index: usize| {
        let done = (Phase::Undo, index, StepState::Done);
        records.iter().any(|record| (record.phase, record.index as usize, record.state) == done)
    };
    let open = plan.undoable(records).into_iter().filter(move |index| !is_done(*index));
    open.filter_map(|index| plan.undo[index].object())
}

/// Returns the `kubectl` command that restores the previous state, in backticks. Returns `None` if
/// that needs more than one patch, or if the patch is long, has secrets or is not safe to quote.
fn undo_command(plan: &Plan) -> Option<String> {
    let mut patches = plan.undo.iter().filter(|step| !matches!(step, Step::Suspend { .. }));
    let (Some(Step::Patch { object, kind, body }), None) = (patches.next(), patches.next()) else {
        return None;
    };
    let kind = match kind {
        PatchKind::Merge => "merge",
        PatchKind::Strategic => "strategic",
        PatchKind::Apply | PatchKind::Json => return None,
    };
    let patch = body.to_string();
    // Shells and chats treat these characters specially, or may change them.
    let is_literal = patch.chars().all(|c| c.is_ascii_graphic() && !matches!(c, '\'' | '`' | '\\'));
    (*body == plan.prior
        && masked(&plan.prior_without_copies()) == *body
        && is_literal
        && patch.len() <= MAX_PRIOR_CHARS)
        .then(|| format!("`{KUBECTL} patch {} --type {kind} -p '{patch}'`", kubectl_name(object)))
}

/// Returns the objects that the run has created, and that its undo steps have not deleted yet.
/// Leaves out those from before a `no_undo`, such as the snapshot of a deleted disk.
fn left_behind<'a>(plan: &'a Plan, records: &'a [StepRecord]) -> impl Iterator<Item = &'a ObjectRef> {
    let done_steps = move |phase: Phase| {
        let done =
            records.iter().filter(move |record| (record.phase, record.state) == (phase, StepState::Done));
        done.filter_map(move |record| plan.step(record.phase, record.index))
    };
    let created = done_steps(Phase::Act).filter_map(|step| match step {
        Step::Create { object, .. } => Some(object),
        _ => None,
    });
    let undoable = plan.undoable(records);
    created.filter(move |created| {
        let deletes = |step: &Step| matches!(step, Step::Delete { object, .. } if object.is_same(created));
        undoable.iter().any(|index| deletes(&plan.undo[*index])) && !done_steps(Phase::Undo).any(deletes)
    })
}

/// Returns the `kubectl` command that deletes an object, in backticks.
pub fn delete_command(object: &ObjectRef) -> String {
    format!("`{KUBECTL} delete {}`", kubectl_name(object))
}

/// Returns the arguments of `kubectl` that name an object: `deployment.apps checkout -n shop`.
pub fn kubectl_name(object: &ObjectRef) -> String {
    // Name the API group, because custom resources of different groups can have the same kind.
    let group = match api_group(&object.api_version) {
        "" => String::new(),
        group => format!(".{group}"),
    };
    let namespace = object.namespace.as_ref().map(|namespace| format!(" -n {namespace}")).unwrap_or_default();
    format!("{}{group} {}{namespace}", object.kind.to_lowercase(), object.name)
}
