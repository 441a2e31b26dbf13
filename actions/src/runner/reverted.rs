//! Detects that somebody has reverted a file or a Helm change during its verification (G7).
//! Rollouts also complete after somebody else's rollback, so they alone prove nothing.

use super::attempt::{Attempt, is_transient};
use super::comparison::object_name;
use super::effect::is_terminating;
use super::written::{WrittenValues, changes_nothing, has_previous_values};
use crate::cluster::{Cluster, Result};
use crate::helm;
use crate::objects::WORKLOADS;
use ledger::{ObjectRef, Step};
use serde_json::Value;
use std::collections::BTreeMap;

/// The workloads of a Helm release when a worker began to verify it.
#[derive(Default)]
pub(super) struct ReleaseBaseline(Vec<ReleaseWorkload>);

struct ReleaseWorkload {
    object: ObjectRef,
    /// Only the fields of this manifest count. Controllers such as Reloader change other fields.
    manifest: Value,
    first_seen: Value,
}

impl ReleaseBaseline {
    /// Returns a description if somebody else has changed the pod template of this object.
    pub fn change_of(&self, object: &ObjectRef, seen: &Value) -> Option<String> {
        let is_changed = self.0.iter().filter(|workload| workload.object.is_same(object)).any(|workload| {
            let values = |object| WrittenValues::of_manifest(&workload.manifest, object);
            !values(seen).in_template().eq(values(&workload.first_seen).in_template())
        });
        let ObjectRef { kind, name, .. } = object;
        is_changed.then(|| format!("somebody else has changed the pod template of {kind} {name}"))
    }

    /// Reads all workloads again, and describes the first one that somebody else has changed.
    pub async fn find_change(&self, cluster: &Cluster) -> Result<Option<String>> {
        for ReleaseWorkload { object, .. } in &self.0 {
            if let Some(why) = cluster.find(object).await?.and_then(|seen| self.change_of(object, &seen)) {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }
}

impl Attempt<'_> {
    /// Reads the workloads of the release that this run has changed. Empty for other runs.
    pub async fn read_release_baseline(&self) -> Result<ReleaseBaseline> {
        let mut baseline = ReleaseBaseline::default();
        // The older revision names the fields that the change has removed.
        for (object, manifest) in self.read_manifests().await?.into_iter().flatten() {
            if WORKLOADS.contains(&object.kind.as_str())
                && let Some(first_seen) = self.cluster.find(&object).await?
            {
                baseline.0.push(ReleaseWorkload { object, manifest, first_seen });
            }
        }
        Ok(baseline)
    }

    /// Returns the plan's objects in the newest revision of its release, and in the one before.
    async fn read_manifests(&self) -> Result<[BTreeMap<ObjectRef, Value>; 2]> {
        let mut both = [BTreeMap::new(), BTreeMap::new()];
        let Some(Step::Helm { release, objects, .. }) = self.plan().steps.first() else { return Ok(both) };
        let revisions =
            helm::revisions(&self.cluster, release.namespace.as_deref(), Some(&release.name)).await?;
        for (revision, manifests) in revisions.iter().zip(&mut both) {
            let content = revision.read(&self.cluster).await?;
            // A failed upgrade can have stored a manifest that Petrel cannot parse.
            for (mut object, manifest) in helm::parse_objects(&content.manifest).unwrap_or_default() {
                object.namespace = object.namespace.or_else(|| release.namespace.clone());
                // This leaves out cluster-wide objects, because they have no namespace in the plan.
                if objects.iter().any(|planned| planned.is_same(&object)) {
                    manifests.insert(object, manifest);
                }
            }
        }
        Ok(both)
    }

    /// Returns why a file or a Helm change is no longer in effect, although its conditions hold.
    pub async fn why_reverted(&self) -> Result<Option<String>> {
        match self.plan().steps.first() {
            Some(Step::Helm { release, revision, command, .. }) if !super::helm::is_uninstall(command) => {
                let newest = helm::newest(&self.cluster, release).await?;
                if newest.is_none_or(|newest| newest.number != revision + 1) {
                    return Ok(Some(format!("somebody else has changed release {}", release.name)));
                }
                self.find_reverted_in_release().await
            }
            _ if self.applies_file() => self.find_reverted_in_file().await,
            _ => Ok(None),
        }
    }

    /// Describes the first changed object of a release that is gone, or has its previous values.
    /// Needs no baseline, so it also finds what happened during a hook or a restart of Petrel.
    async fn find_reverted_in_release(&self) -> Result<Option<String>> {
        let [new, old] = self.read_manifests().await?;
        for (object, manifest) in new.iter().filter(|(object, manifest)| old.get(object) != Some(manifest)) {
            let name = format!("{} {}", object.kind, object.name);
            match self.cluster.find(object).await {
                Ok(None) if !may_disappear(object) => return Ok(Some(format!("{name} was deleted"))),
                Ok(Some(seen))
                    if old.get(object).is_some_and(|old| has_previous_values(manifest, old, &seen)) =>
                {
                    return Ok(Some(format!("somebody else has restored the previous values of {name}")));
                }
                Err(error) if is_transient(&error) => return Err(error),
                // With impersonation, Petrel itself can lack the right to read an object.
                _ => {}
            }
        }
        Ok(None)
    }

    /// Describes the first object of a file that is gone, or has all its previous values again.
    /// Ignores other changes, because controllers often complete or rewrite objects.
    async fn find_reverted_in_file(&self) -> Result<Option<String>> {
        for step in &self.plan().steps {
            let (Step::Create { object, .. } | Step::Patch { object, .. }) = step else { continue };
            let name = object_name(step);
            let Some(seen) = self.cluster.find(object).await?.filter(|seen| !is_terminating(seen)) else {
                if may_disappear(object) {
                    continue;
                }
                return Ok(Some(format!("{name} was deleted")));
            };
            let undo = self.plan().undo.iter().find(|undo| undo.object() == Some(object));
            if undo.is_some_and(|undo| {
                changes_nothing(&without_metadata(undo), &seen) && !self.is_untouched(undo, object, &seen)
            }) {
                return Ok(Some(format!("somebody else has restored the previous values of {name}")));
            }
        }
        Ok(None)
    }
}

/// Returns true for kinds whose objects a controller may delete as soon as their work is done.
fn may_disappear(object: &ObjectRef) -> bool {
    let may_be_custom =
        object.api_version.contains('.') && !object.api_version.starts_with("networking.k8s.io/");
    may_be_custom || matches!(object.kind.as_str(), "Job" | "Pod")
}

/// Removes the metadata from a patch that also has other fields. People who revert a change by hand
/// often leave its labels.
fn without_metadata(step: &Step) -> Step {
    let mut step = step.clone();
    if let Step::Patch { body: Value::Object(fields), .. } = &mut step
        && fields.len() > 1
    {
        fields.remove("metadata");
    }
    step
}
