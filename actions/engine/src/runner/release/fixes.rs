//! Finds out whether somebody has changed an object of a release since `helm` left it (G7).
//!
//! The outcome of a Helm step has a [`Footprint`] of each protected object.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::outages::is_transient;
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::footprints::Footprints;
use crate::runner::records::history::History;
use actions::catalogue::{helm_undo_differs, is_refusal, with_release_metadata};
use cluster::footprint::{Comparison, Footprint, Foreign, ObjectManifests};
use cluster::objects::harm::deletion_loses_data;
use cluster::readiness::is_terminating;
use cluster::{Cluster, ClusterError, Result, holds_data};
use helm::ReleaseSnapshots;
use helm::names::MANAGER;
use model::{EffectVerb, Keys, Kind, ObjectRef, Phase, Plan, Request, Step, Timing, WORKLOADS, kinds};
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the approved manifests of the release, without hooks and cluster-wide objects.
/// Fails with `Conflict` if the history of the release no longer has them.
pub(crate) async fn read_manifests(
    cluster: &Cluster,
    plan: &Plan,
) -> Result<BTreeMap<ObjectRef, ObjectManifests>> {
    let mut all = BTreeMap::<ObjectRef, ObjectManifests>::new();
    let (Some(step @ Step::Helm { release, objects, .. }), Some(undo)) =
        (plan.steps.first(), plan.undo.first())
    else {
        return Ok(all);
    };
    for (step, is_new) in [(step, true), (undo, false)] {
        // A failed upgrade can have stored a manifest that Petrel cannot parse.
        for (mut object, manifest) in
            helm::parse_objects(&applied_by(cluster, step).await?).unwrap_or_default()
        {
            object.namespace = object.namespace.or_else(|| release.namespace.clone());
            if objects.iter().any(|planned| planned.is_same(&object)) {
                // Keep one entry if the API version changes.
                let known = all.keys().find(|known| known.is_same(&object)).cloned();
                let ObjectManifests { new, old } = all.entry(known.unwrap_or(object)).or_default();
                *(if is_new { new } else { old }) = manifest;
            }
        }
    }
    Ok(all)
}

/// Returns the manifest that a Helm step applies. Anybody who may write Secrets can forge a
/// stored revision, so it must have the digest from the plan.
async fn applied_by(cluster: &Cluster, step: &Step) -> Result<String> {
    let Step::Helm { release, revision, command, chart, history, .. } = step else {
        return Ok(String::new());
    };
    let is_restored = |number: u32| command.starts_with(&["rollback".into(), number.to_string()]);
    let Some((restored, digest)) = history.iter().find(|(number, _)| is_restored(*number)) else {
        return Ok(helm::approved_release(chart).unwrap_or_default().manifest);
    };
    let all = helm::revisions(cluster, release.namespace.as_deref(), Some(&release.name)).await?;
    // A rollback copies the revision, and can delete the original to keep the history short.
    for stored in all.iter().filter(|stored| [*restored, revision + 1].contains(&stored.number)) {
        let content = stored.read(cluster).await?;
        if content.digest() == *digest {
            return Ok(content.manifest);
        }
    }
    Err(ClusterError::Conflict {
        message: "somebody has replaced a revision since Petrel checked it".into(),
        is_outdated: false,
    })
}

/// Returns the objects of hooks. Only these may be deleted by both a change and its undo.
pub(crate) fn hook_objects(plan: &Plan) -> Vec<&ObjectRef> {
    match (plan.steps.first(), plan.undo.first()) {
        (Some(Step::Helm { deletes, .. }), Some(Step::Helm { deletes: undo_deletes, .. })) => {
            deletes.iter().filter(|object| undo_deletes.contains(object)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the value of [`StepOutcome::release_footprints`].
pub(crate) fn release_footprints(
    request: &Request,
    keys: &Keys,
    snapshots: &ReleaseSnapshots,
) -> BTreeMap<String, Footprint> {
    let footprints = snapshots.all().filter_map(|snapshot| {
        let (before, after) = (snapshot.first.as_ref().unwrap_or(&Value::Null), snapshot.last.get()?);
        let footprint = snapshot.manifests.footprint(request.id, keys, before, &after);
        Some((footprint_name(&snapshot.object), footprint))
    });
    footprints.collect()
}

/// Returns true if the run's change has succeeded, or has written its revision. `helm` writes
/// that before any object.
pub(crate) fn has_helm_written(history: History<'_>) -> bool {
    let outcome = history.record(Phase::Act, 0).and_then(StepOutcome::of).unwrap_or_default();
    history.has_acted() || outcome.has_written_revision
}

/// Returns why the undo of a Helm change must not run, because it could discard somebody's fix.
pub(crate) async fn why_helm_must_not_undo(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    as_requester: &Cluster,
    all: &BTreeMap<ObjectRef, ObjectManifests>,
) -> Result<Option<String>> {
    for (object, manifests) in all.iter().filter(|(object, _)| helm::is_protected(object)) {
        let fields = match as_requester.find(object).await?.filter(|live| !is_terminating(live)) {
            Some(live) => foreign_fields(access, footprints, object, manifests, &live)
                .await?
                .map(|fields| fields.to_string()),
            None => is_switched_off(footprints.history, object, manifests).then(|| "it was deleted".into()),
        };
        let Some(fields) = fields else { continue };
        let (ObjectRef { kind, name, .. }, claims) =
            (object, describe_deleted_claim(&access.cluster, all).await);
        let offer = offer_rollback(footprints.history.plan).unwrap_or_default();
        return Ok(Some(format!(
            "{claims}someone or something else has changed {kind} {name} in the meantime: {fields}. Helm could discard that change{offer}"
        )));
    }
    Ok(None)
}

/// Says how to ask for the undo as a new request, whose approvers see what it overwrites.
fn offer_rollback(plan: &Plan) -> Option<String> {
    let Step::Helm { release, command, .. } = plan.undo.first()? else { return None };
    let (to, namespace, cluster) = (command.get(1)?, release.namespace.as_ref()?, &plan.target.cluster);
    Some(format!(
        ". To undo anyway, request helm-rollback {} --to {to} -n {namespace} -c {cluster}",
        release.name
    ))
}

/// Returns true if somebody has probably deleted this missing object to stop it, and the undo
/// would bring it back. An example is an Ingress. Workloads and their settings should return.
fn is_switched_off(
    history: History<'_>,
    object: &ObjectRef,
    ObjectManifests { new, old }: &ObjectManifests,
) -> bool {
    let is_needed = WORKLOADS.contains(&object.kind) || kinds![ConfigMap, Secret].contains(&object.kind);
    let was_missing = history.plan.effects.iter().any(|effect| {
        (effect.verb, &effect.timing) == (EffectVerb::Create, &Timing::Run)
            && effect.object.as_ref().is_some_and(|created| created.is_same(object))
    });
    !is_needed
        && !new.is_null()
        && !old.is_null()
        && (!was_missing || release_footprint(history, object).is_some())
}

/// Returns a warning if the change has deleted a volume claim that still exists, or else "".
async fn describe_deleted_claim(cluster: &Cluster, all: &BTreeMap<ObjectRef, ObjectManifests>) -> String {
    for claim in all.keys().filter(|object| object.kind == Kind::PersistentVolumeClaim) {
        if cluster.get(claim).await.is_ok_and(|live| is_terminating(&live)) {
            return format!("claim {} is being deleted, so save its data now; ", claim.name);
        }
    }
    String::new()
}

pub(crate) fn release_footprint(history: History<'_>, object: &ObjectRef) -> Option<Footprint> {
    StepOutcome::of(history.record(Phase::Act, 0)?)?.release_footprints.remove(&footprint_name(object))
}

/// Returns the fields that somebody has changed since `helm` left an object. An undo also
/// accepts their previous values.
pub(crate) async fn foreign_fields(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    object: &ObjectRef,
    manifests: &ObjectManifests,
    live: &Value,
) -> Result<Option<Foreign>> {
    let keys = footprints.keys;
    let Some(footprint) = release_footprint(footprints.history, object) else {
        let began =
            footprints.history.record(Phase::Act, 0).map(|record| record.intended_at).unwrap_or_default();
        return Ok(manifests.changed_since(MANAGER, began, live));
    };
    let rewritten = footprint.rewritten(keys, live);
    if rewritten.is_none() || !access.is_undoing {
        return Ok(rewritten);
    }
    Ok(match footprint.compare(keys, Some(live)) {
        Comparison::Foreign(fields) => Some(fields),
        // The previous values can include an older fix that the stored revision lacks.
        _ if helm_undo_differs(footprints.history.plan) => {
            match dry_run_of(access, footprints.history.plan, object, &manifests.old).await? {
                Some(undone) => manifests.differing(&undone, live),
                None => rewritten,
            }
        }
        _ => None,
    })
}

/// Returns an object as `helm` would write it, with defaults and the changes of webhooks.
/// Returns `None` if the manifest is null, or the API server refuses it.
async fn dry_run_of(
    access: &ClusterAccess<'_>,
    plan: &Plan,
    object: &ObjectRef,
    manifest: &Value,
) -> Result<Option<Value>> {
    let (Ok(cluster), false) = (access.as_requester(), manifest.is_null()) else { return Ok(None) };
    match cluster.try_helm_apply(object, &with_release_metadata(manifest, &plan.target)).await {
        Err(error) if is_transient(&error) && !is_refusal(&error) => Err(error),
        applied => Ok(applied.ok()),
    }
}

fn footprint_name(ObjectRef { api_version, kind, namespace, name, .. }: &ObjectRef) -> String {
    format!("{api_version} {kind} {}/{name}", namespace.as_deref().unwrap_or_default())
}

/// Returns the existing objects that `helm` would delete in an undo, but that must stay.
pub(crate) async fn kept_by_helm_undo(
    access: &ClusterAccess<'_>,
    deletes: &[ObjectRef],
) -> Result<Vec<ObjectRef>> {
    let (cluster, mut kept) = (access.as_requester()?, Vec::new());
    for object in deletes.iter().filter(|object| holds_data(object) || object.kind == Kind::StatefulSet) {
        let live = cluster.find(object).await?.filter(|live| !is_terminating(live));
        if live.is_some_and(|live| deletion_loses_data(object, &live)) {
            kept.push(object.clone());
        }
    }
    Ok(kept)
}
