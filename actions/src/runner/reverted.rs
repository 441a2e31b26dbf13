//! Detects that somebody has reverted a file or a Helm change during its verification (G7).
//! Rollouts also complete after somebody else's rollback, so they alone prove nothing.

use super::attempt::Attempt;
use super::comparison::object_name;
use super::effect::is_terminating;
use super::written::{WrittenValues, changes_nothing};
use crate::cluster::{Cluster, Result};
use crate::helm;
use crate::objects::WORKLOADS;
use ledger::{ObjectRef, Step};
use serde_json::Value;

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
        let (cluster, mut baseline) = (&self.cluster, ReleaseBaseline::default());
        let Some(Step::Helm { release, objects, .. }) = self.plan().steps.first() else {
            return Ok(baseline);
        };
        let revisions = helm::revisions(cluster, release.namespace.as_deref(), Some(&release.name)).await?;
        // The older revision names the fields that the change has removed.
        for revision in revisions.iter().take(2) {
            // Helm can have stored a manifest that Petrel refuses, such as that of a failed upgrade.
            let manifests = helm::parse_objects(&revision.read(cluster).await?.manifest).unwrap_or_default();
            for (mut object, manifest) in manifests {
                object.namespace = object.namespace.or_else(|| release.namespace.clone());
                if WORKLOADS.contains(&object.kind.as_str())
                    && objects.iter().any(|planned| planned.is_same(&object))
                    && let Some(first_seen) = cluster.find(&object).await?
                {
                    baseline.0.push(ReleaseWorkload { object, manifest, first_seen });
                }
            }
        }
        Ok(baseline)
    }

    /// Returns why a file or a Helm change is no longer in effect, although its conditions hold.
    pub async fn why_reverted(&self) -> Result<Option<String>> {
        match self.plan().steps.first() {
            Some(Step::Helm { release, revision, command, .. }) if !super::helm::is_uninstall(command) => {
                let newest = helm::newest(&self.cluster, release).await?;
                let is_own = newest.is_some_and(|newest| newest.number == revision + 1);
                Ok((!is_own).then(|| format!("somebody else has changed release {}", release.name)))
            }
            _ if self.applies_file() => self.find_reverted_object().await,
            _ => Ok(None),
        }
    }

    /// Describes the first object of a file that is gone, or has all its previous values again.
    /// Ignores other changes, because controllers often complete or rewrite objects.
    async fn find_reverted_object(&self) -> Result<Option<String>> {
        for step in &self.plan().steps {
            let (Step::Create { object, .. } | Step::Patch { object, .. }) = step else { continue };
            let name = object_name(step);
            let Some(seen) = self.cluster.find(object).await?.filter(|seen| !is_terminating(seen)) else {
                if may_delete_itself(object) {
                    continue;
                }
                return Ok(Some(format!("{name} was deleted")));
            };
            let undo = self.plan().undo.iter().find(|undo| undo.object() == Some(object));
            if undo
                .is_some_and(|undo| changes_nothing(undo, &seen) && !self.is_untouched(undo, object, &seen))
            {
                return Ok(Some(format!("somebody else has restored the previous values of {name}")));
            }
        }
        Ok(None)
    }
}

/// Returns true for kinds whose objects a controller may delete as soon as their work is done.
fn may_delete_itself(object: &ObjectRef) -> bool {
    let is_custom = object.api_version.contains('.') && !object.api_version.contains(".k8s.io/");
    is_custom || matches!(object.kind.as_str(), "Job" | "Pod")
}
