//! Compares two revisions of a Helm release with each other, and with the cluster.

use super::claims::claim_conditions;
use super::predict::{
    ApplyMethod, HelmOperation, HookObject, Objects, added_objects, check_changed_owners, check_hooks,
    check_kinds, check_owners, find_live, hook_objects, is_shown, predict_changes,
};
use super::shown::{copied_secrets_warning, diff_of_release};
use super::undo::{UndoneCommand, diff_of_undo, predict_undo, undo_warnings};
use crate::catalogue::effect::{Diff, Effect, Impact, count_objects, loss};
use crate::catalogue::prelude::*;
use crate::catalogue::room::quota::warn_of_pods_of;
use crate::catalogue::workload::bounds::replicas_stay;
use crate::policy::{Access, Scope};
use cluster::hiding_copies_of;
use cluster::objects::{annotation, label};
use cluster::views::Replicas;
use helm::names::{KEEP, RESOURCE_POLICY_ANNOTATION};
use helm::{HiddenReads, Release};
use model::WORKLOADS;
use std::collections::BTreeSet;
use std::sync::Arc;
use text::compute::run_cpu_bound;
use text::mask::Secrets;

/// The revisions of a Helm release before and after a command. If the release does not exist at one
/// of these times, that revision is empty.
pub struct Transition<'a> {
    pub operation: HelmOperation,
    pub old: &'a Release,
    pub new: &'a Release,
    /// The revision that the undo applies, if that is not `old`. It has the same objects.
    pub restored: Option<&'a Release>,
    /// True if the newest revision is not deployed. An earlier one can still be `old`.
    pub has_failed: bool,
    /// The values of further revisions from which live objects may come.
    pub recent_values: Value,
    /// `None` if Petrel has not rendered a chart.
    pub hidden_reads: Option<HiddenReads>,
    pub apply_method: ApplyMethod,
}

impl Transition<'_> {
    /// Returns the size of the revisions and values.
    fn bytes(&self) -> usize {
        self.old.size_in_bytes() + self.new.size_in_bytes() + text::json::length(&self.recent_values)
    }
}

/// The diff and impact of a Helm change, and the objects that `helm` may change or delete.
pub struct Comparison {
    pub diff: Diff,
    pub blast: BlastRadius,
    pub verify: Verify,
    /// The release, and all objects that `helm` may change.
    pub objects: Vec<ObjectRef>,
    pub deletes: Vec<ObjectRef>,
    pub undo_deletes: Vec<ObjectRef>,
}

pub async fn compare(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    transition: Transition<'_>,
) -> Result<Comparison> {
    let Transition { old, new, recent_values, .. } = &transition;
    let (copies, values) = run_cpu_bound(transition.bytes(), || {
        let secrets = helm::SecretValues::of(old, new);
        let copies = Secrets::of([&secrets.named(&old.config), recent_values, &secrets.named(&new.config)]);
        (copies, [old, new].map(|release| secrets.hidden(&release.config, &old.config)))
    });
    let copies = Arc::new(copies);
    // The errors and warnings of dry runs can quote a manifest.
    hiding_copies_of(copies.clone(), compare_objects(context, release, transition, values, &copies)).await
}

async fn compare_objects(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    transition: Transition<'_>,
    shown_values: [Value; 2],
    copies: &Secrets,
) -> Result<Comparison> {
    let Transition { operation, old, new, restored, apply_method, has_failed, .. } = transition;
    let namespace = release.namespace.as_deref().unwrap_or_default();
    let (old_objects, new_objects, new_in_templates) = manifests(context, namespace, &transition).await?;
    let mut hooks = hook_objects(context, namespace, old, new).await?;
    let is_old = |one: &&HookObject<'_>| old.hooks.contains(one.hook);
    let old_hook_objects: BTreeSet<ObjectRef> =
        hooks.iter().filter(is_old).map(|one| one.effect.object.clone()).collect();
    // `helm` may change only the objects of the hooks that approvers see.
    hooks.retain(|one| is_shown(operation, one.hook, old, new));
    let all = old_objects.keys().chain(new_objects.keys()).chain(hooks.iter().map(|one| &one.effect.object));
    let objects: Vec<ObjectRef> =
        [release].into_iter().chain(all.collect::<BTreeSet<_>>()).cloned().collect();
    for object in &objects {
        let scope = Scope::of_reference(object);
        (context.may_read)(&Access { scope, ..Access::describe(context.target) })
            .map_err(PlanError::Invalid)?;
    }
    check_owners(context, &new_in_templates).await?;

    let bytes = transition.bytes();
    let autoscalers = &super::predict::autoscalers(context, &old_objects, &new_objects).await?;
    let changes =
        predict_changes(context, operation, &old_objects, &new_objects, apply_method, autoscalers).await?;
    check_changed_owners(operation, context.target, &changes)?;
    let mut diff =
        run_cpu_bound(bytes, || diff_of_release(release, shown_values.each_ref(), &changes, copies));
    let is_same_chart = old.chart_name() == new.chart_name() && old.hooks == new.hooks;
    let is_upgrade = operation == HelmOperation::Upgrade;
    // People repeat an upgrade to repair a failed release, for example to run its hooks again.
    if is_upgrade && diff.effects.is_empty() && is_same_chart && !has_failed {
        return Err(PlanError::Nothing(format!(
            "release {} already has this chart and these values",
            release.name
        )));
    }
    hooks.iter().try_for_each(|hook| require_name(&hook.effect.object))?;
    check_kinds(context, &old_objects, &new_objects, &hooks).await?;
    check_hooks(context, &changes, &old_hook_objects, &mut hooks).await?;
    diff.append(run_cpu_bound(bytes, || hooks.iter().map(|hook| hook.diff(namespace, copies)).collect()));
    let command =
        UndoneCommand { manifests: &new_objects, method: apply_method, changes: &changes, autoscalers };
    let undo_changes = match (operation, restored) {
        (HelmOperation::Install | HelmOperation::Uninstall, _) => Vec::new(),
        (_, None) => predict_undo(context, old, &old_objects, command).await?,
        (_, Some(restored)) => {
            let objects = unique(helm::objects(context.cluster, namespace, &restored.manifest).await?)?;
            Box::pin(predict_undo(context, restored, &objects, command)).await?
        }
    };
    diff.append(run_cpu_bound(bytes, || diff_of_undo(namespace, command, &undo_changes, copies)));

    let mut impact = Impact::new(context.cluster, context.target, context.risk);
    impact.warn(hooks.iter().flat_map(|hook| hook.warnings(namespace)));
    let mut verify = impact.add_manifests(&changes, context.ledger).await?;
    // `helm` deletes what it has created, even with data.
    impact.warn(changes.iter().filter(|change| change.creates()).filter_map(loss::of_undo));
    impact.warn(undo_warnings(namespace, command, &undo_changes));
    let (mut blast, _) = impact.finish();
    for Effect { object, before, after } in hooks.iter().map(|hook| &hook.effect) {
        warn_of_pods_of(context.cluster, object, [before, after], &mut blast).await;
    }
    blast.objects = Some(count_objects(&changes));
    let has_replicas =
        |object: &ObjectRef| Replicas::of(&new_objects[object]).count().is_some_and(|count| count > 0);
    let is_changed = |object: &ObjectRef| {
        changes.iter().any(|one| one.object == *object && one.changes(Replicas::POINTER))
    };
    let kept = autoscalers.iter().filter(|(object, _)| has_replicas(object) && !is_changed(object));
    blast.notes.extend(kept.map(|(object, owner)| replicas_stay(object, owner)));
    if is_upgrade && has_failed {
        verify_other_workloads(context, &new_objects, &mut verify).await?;
    }
    verify.conditions.extend(claim_conditions(context.cluster, &changes, &mut blast).await?);
    blast.notes.extend(changes.iter().filter_map(|change| kept_by_undo(operation, change)));
    blast.notes.extend(run_cpu_bound(bytes, || {
        let all = changes.iter().chain(&undo_changes).chain(hooks.iter().map(|hook| &hook.effect));
        copied_secrets_warning(namespace, all, copies)
    }));
    if let Some(owner) = old_objects.values().find_map(|object| label(object, "helm.toolkit.fluxcd.io/name"))
    {
        blast.notes.push(Note::FluxRelease { owner: owner.to_string() });
        blast.in_manifests = true;
    }

    let of_hooks = || hooks.iter().map(|one| &one.effect.object);
    let removed = changes.iter().filter(|change| change.deletes()).map(|change| &change.object);
    // An undo may delete only objects that the command creates, not existing objects that the
    // release adopts.
    let added = changes.iter().filter(|change| change.creates()).map(|change| &change.object);
    let deletes = removed.chain(of_hooks()).cloned().collect();
    let undo_deletes = added.chain(of_hooks()).cloned().collect();
    Ok(Comparison { diff, blast, verify, objects, deletes, undo_deletes })
}

/// Adds checks for the workloads that an upgrade leaves alone. A failed upgrade may have changed
/// them already, and its repetition must not succeed while their pods crash.
async fn verify_other_workloads(
    context: &PlanContext<'_>,
    objects: &Objects,
    verify: &mut Verify,
) -> Result<()> {
    for reference in objects.keys().filter(|object| WORKLOADS.contains(&object.kind)) {
        let is_checked = |condition: &Condition| matches!(condition, Condition::RolloutComplete { object } if object.is_same(reference));
        if verify.conditions.iter().any(is_checked) {
            continue;
        }
        let Some(object) = find_live(context, reference).await? else { continue };
        let workload = LiveTarget::new(context.cluster, reference.clone(), object, context.target.clone());
        // A paused or `OnDelete` workload has no rollout, but some pods may have its new template.
        let no_crashes = Condition::NotCrashLooping { object: reference.clone() };
        verify.conditions.extend(workload.rollout_conditions(vec![no_crashes]));
        verify.within_s = verify.within_s.max(workload.rollout_within_s(workload.replicas()));
    }
    Ok(())
}

/// Returns a warning if a change creates an object that `helm` never deletes.
fn kept_by_undo(operation: HelmOperation, change: &Effect) -> Option<Note> {
    let ObjectRef { kind, name, .. } = &change.object;
    let policy = annotation(&change.after, RESOURCE_POLICY_ANNOTATION);
    // The undo of an installation is `helm uninstall`, which keeps objects with any policy.
    let is_kept = policy == Some(KEEP) || operation == HelmOperation::Install && policy.is_some();
    (change.creates() && is_kept).then(|| Note::UndoKeeps { kind: kind.to_string(), name: name.to_string() })
}

/// Returns the objects of a release before the command, its objects afterwards, and the added
/// objects. Leaves out hooks. Definitions in `crds/` do not count as added, because no release owns
/// them.
async fn manifests(
    context: &PlanContext<'_>,
    namespace: &str,
    transition: &Transition<'_>,
) -> Result<(Objects, Objects, Vec<ObjectRef>)> {
    let Transition { operation, old, new, hidden_reads, .. } = *transition;
    let old_manifest = match operation {
        HelmOperation::Uninstall => helm::removed_by_uninstall(&old.manifest),
        HelmOperation::Install | HelmOperation::Upgrade | HelmOperation::Rollback => old.manifest.clone(),
    };
    let old_objects = helm::objects(context.cluster, namespace, &old_manifest).await?;
    let old_objects: Objects = match operation {
        // The undo applies the old manifests.
        HelmOperation::Upgrade | HelmOperation::Rollback => unique(old_objects)?,
        HelmOperation::Install | HelmOperation::Uninstall => old_objects.into_iter().collect(),
    };
    let mut new_objects = helm::objects(context.cluster, namespace, &new.manifest).await?;
    if let Some(reads) = hidden_reads {
        let all = new_objects.iter().map(|(object, _)| object);
        check_lookups(reads, namespace, all.filter(|object| !old_objects.contains_key(object)))?;
    }
    let new_in_templates = added_objects(&old_objects, &new_objects);
    new_objects.extend(helm::objects(context.cluster, namespace, &new.definitions).await?);
    Ok((old_objects, unique(new_objects)?, new_in_templates))
}

/// Fails if a chart has looked up an object that Petrel has hidden. The chart would otherwise take
/// the object for missing, and for example generate a new password.
fn check_lookups<'a>(
    reads: HiddenReads,
    namespace: &str,
    added: impl Iterator<Item = &'a ObjectRef>,
) -> Result<()> {
    let is_foreign = |object: &&ObjectRef| object.namespace.as_deref().is_some_and(|own| own != namespace);
    // `helm` itself reads each added object once. Further reads come from `lookup`.
    let by_helm = match reads {
        HiddenReads::Everywhere(_) => added.count(),
        HiddenReads::InOtherNamespaces(_) => added.filter(is_foreign).count(),
    };
    reads.why_too_many(by_helm).map_or(Ok(()), |why| Err(PlanError::Invalid(why.into())))
}

/// Fails if the release contains an object twice, because Helm would apply both.
fn unique(objects: Vec<(ObjectRef, Value)>) -> Result<Objects> {
    let mut all = Objects::new();
    for (object, document) in objects {
        require_name(&object)?;
        let why = format!("the release has two different objects {} {}", object.kind, object.name);
        if all.insert(object, document.clone()).is_some_and(|other| other != document) {
            return Err(PlanError::Invalid(why));
        }
    }
    Ok(all)
}

/// Fails for an object without a fixed name, because a plan lists the objects that `helm` may change.
fn require_name(object: &ObjectRef) -> Result<()> {
    if object.name.is_empty() {
        return Err(PlanError::Invalid(format!(
            "a {} of the release has no metadata.name; set one, because Petrel does not support generateName",
            object.kind
        )));
    }
    Ok(())
}
