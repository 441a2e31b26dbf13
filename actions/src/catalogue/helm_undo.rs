//! Shows what the undo of a Helm upgrade or rollback does beyond restoring the live objects.
//!
//! The undo applies a stored revision. That revision can differ from the cluster, because it has
//! failed, because people have changed objects by hand, or because somebody has forged it.

use super::apply::{ObjectChange, label};
use super::helm_impact::{
    ApplyMethod, CONCURRENT_CALLS, HelmOperation, ManifestPair, Objects, diff_section, find_live,
    pair_manifests, predict_change, warn_of_object,
};
use super::prelude::*;
use crate::cluster::with_warnings;
use crate::helm::Release;
use crate::objects::{Secrets, configured, diff_with_copies};
use futures::future::try_join_all;

const AFTER_FAILURE: &str = "after a failure";

/// The command that an undo takes back.
pub struct UndoneCommand<'a> {
    pub manifests: &'a Objects,
    pub method: ApplyMethod,
    pub changes: &'a [ObjectChange],
}

/// Returns how the objects after a rollback to the `stored` revision differ from the live objects.
/// Leaves out results that the changes of the command show already.
pub async fn predict_undo(
    context: &PlanContext<'_>,
    stored: &Release,
    stored_manifests: &Objects,
    command: UndoneCommand<'_>,
) -> Result<Vec<ObjectChange>> {
    let method = if stored.is_server_side() { ApplyMethod::ServerSide } else { ApplyMethod::ClientSide };
    let mut pairs = pair_manifests(command.manifests, stored_manifests);
    // Skip deletions, because an undo can delete only objects that the command creates. Also skip
    // objects for which the undo repeats the call of the command.
    pairs.retain(|pair| pair.new.is_some() && (pair.old != pair.new || method != command.method));
    let is_shown = |undo: &ObjectChange| {
        let mut of_object = command.changes.iter().filter(|change| change.object == undo.object);
        of_object.any(|change| configured(&change.after) == configured(&undo.after))
    };
    let mut all = Vec::new();
    for batch in pairs.chunks(CONCURRENT_CALLS) {
        let predictions = try_join_all(batch.iter().map(|&pair| predict_restore(context, method, pair)));
        // Drop the cluster's warnings. People would think that they are about the new manifests.
        let (changes, _) = with_warnings(predictions).await;
        all.extend(changes?.into_iter().flatten().filter(|undo| !is_shown(undo)));
    }
    Ok(all)
}

/// Predicts how the undo changes one object. `pair.new` is its stored manifest.
async fn predict_restore(
    context: &PlanContext<'_>,
    method: ApplyMethod,
    pair: ManifestPair<'_>,
) -> Result<Option<ObjectChange>> {
    let mut change = match predict_change(context, HelmOperation::Rollback, method, pair).await {
        // Show the manifest itself if its dry run fails. People must be able to roll back an
        // invalid revision, and the cluster may accept the manifest after the command.
        Err(PlanError::Cluster(_)) => Some(ObjectChange {
            object: pair.object.clone(),
            before: find_live(context, pair.object).await?,
            after: pair.new.cloned().unwrap_or_default(),
            body: Value::Null,
        }),
        change => change?,
    };
    // If the command sets no replicas, an autoscaler may change them at any time. Leave out the
    // live number, so that people need not approve again.
    if pair.old.is_none_or(|manifest| manifest["spec"]["replicas"].is_null())
        && let Some(ObjectChange { before: Some(live), after, .. }) = &mut change
        && live["spec"]["replicas"] != after["spec"]["replicas"]
        && let Some(spec) = live.get_mut("spec").and_then(Value::as_object_mut)
    {
        spec.remove("replicas");
    }
    Ok(change)
}

/// Returns a section of the diff for each change of [`predict_undo`].
pub fn diff_of_undo(namespace: &str, changes: &[ObjectChange], copies: &Secrets) -> String {
    let section = |ObjectChange { object, before, after, .. }: &ObjectChange| {
        let name = format!("{AFTER_FAILURE}: {}", label(object, Some(namespace)));
        diff_section(&name, &diff_with_copies(before.as_ref(), after, copies))
    };
    changes.iter().map(section).collect()
}

/// Adds the warnings about the changes of [`predict_undo`].
pub fn warn_of_undo(namespace: &str, changes: &[ObjectChange], blast: &mut BlastRadius) {
    if changes.is_empty() {
        return;
    }
    let first = blast.notes.len();
    blast.notes.push("Petrel applies a stored revision that differs from the cluster; see the diff".into());
    for change in changes {
        warn_of_object(Some(namespace), change, blast);
    }
    for note in &mut blast.notes[first..] {
        *note = format!("{AFTER_FAILURE}: {note}");
    }
}
