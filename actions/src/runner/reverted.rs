//! Checks at the end of a verification that nobody has taken back a file or a Helm change (G7).
//! Rollouts also complete after somebody else's rollback, so they alone prove nothing.

use super::attempt::Attempt;
use super::comparison::object_name;
use super::condition::{VerifyOutcome, object_of};
use super::effect::is_terminating;
use super::helm::ReadOutcome;
use super::lease::Result;
use super::written::{WrittenValues, changes_nothing};
use crate::cluster::{Cluster, ClusterError};
use crate::helm;
use crate::objects::WORKLOADS;
use ledger::{ObjectRef, Step};
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time for retries. Petrel then skips the check, which must not delay an undo for long.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// A workload of a Helm release at the start of the verification.
pub(super) struct ReleaseWorkload {
    object: ObjectRef,
    /// Only the fields of this manifest count. Controllers such as Reloader change other fields.
    manifest: Value,
    first_seen: Value,
}

impl ReleaseWorkload {
    fn is_changed_in(&self, seen: &Value) -> bool {
        let values = |object| WrittenValues::of_manifest(&self.manifest, object);
        !values(seen).in_template().eq(values(&self.first_seen).in_template())
    }
}

impl Attempt<'_> {
    /// Reads the workloads of the release that this run has changed. Empty for other runs.
    pub async fn read_release_workloads(&self) -> Result<Vec<ReleaseWorkload>> {
        let Some(Step::Helm { release, objects, .. }) = self.plan().steps.first() else {
            return Ok(Vec::new());
        };
        self.read_or_skip(|| read_workloads(&self.cluster, release, objects)).await
    }

    /// Returns `TakenOver` if somebody else's change makes `outcome` wrong, or an undo harmful.
    pub async fn unless_reverted(
        &self,
        outcome: VerifyOutcome,
        workloads: &[ReleaseWorkload],
    ) -> Result<VerifyOutcome> {
        let why = match &outcome {
            VerifyOutcome::Holds if self.is_lasting() => {
                let why = self.read_or_skip(|| self.why_reverted(workloads)).await?;
                why.map(|why| format!("verification failed: {why}"))
            }
            VerifyOutcome::Fails(failure) => {
                let why = self.read_or_skip(|| self.find_changed(workloads.iter().collect())).await?;
                why.map(|why| format!("{failure}. Also, {why}"))
            }
            _ => None,
        };
        Ok(why.map_or(outcome, VerifyOutcome::TakenOver))
    }

    async fn why_reverted(&self, workloads: &[ReleaseWorkload]) -> Result<Option<String>, ClusterError> {
        let plan = self.plan();
        if self.applies_file() {
            return self.find_reverted_object().await;
        }
        let Some(Step::Helm { release, revision, command, .. }) = plan.steps.first() else { return Ok(None) };
        let newest = helm::newest(&self.cluster, release).await?.map(|newest| newest.number);
        if !super::helm::is_uninstall(command) && newest != Some(revision + 1) {
            return Ok(Some(format!("somebody else has changed release {}", release.name)));
        }
        let is_verified = |workload: &&ReleaseWorkload| {
            plan.verify.conditions.iter().filter_map(object_of).any(|object| object.is_same(&workload.object))
        };
        self.find_changed(workloads.iter().filter(is_verified).collect()).await
    }

    /// Describes the first workload whose pod template somebody else has changed.
    async fn find_changed(&self, workloads: Vec<&ReleaseWorkload>) -> Result<Option<String>, ClusterError> {
        for workload in workloads {
            if self.cluster.find(&workload.object).await?.is_some_and(|seen| workload.is_changed_in(&seen)) {
                let ObjectRef { kind, name, .. } = &workload.object;
                return Ok(Some(format!("somebody else has changed the pod template of {kind} {name}")));
            }
        }
        Ok(None)
    }

    /// Describes the first object of a file that is gone, or has all its previous values again.
    /// Ignores other changes, because controllers often complete or rewrite objects.
    async fn find_reverted_object(&self) -> Result<Option<String>, ClusterError> {
        for step in &self.plan().steps {
            let (Step::Create { object, .. } | Step::Patch { object, .. }) = step else { continue };
            // Kubernetes can delete these as soon as they end.
            if matches!(object.kind.as_str(), "Job" | "Pod") {
                continue;
            }
            let name = object_name(step);
            let Some(seen) = self.cluster.find(object).await?.filter(|seen| !is_terminating(seen)) else {
                return Ok(Some(format!("somebody else has deleted {name}")));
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

    /// Returns the result of `read`, or the default if the cluster keeps failing.
    async fn read_or_skip<T: Default, F>(&self, read: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T, ClusterError>>,
    {
        let until = Instant::now() + self.cluster_timeout().min(RETRY_FOR);
        Ok(match self.read_with_retries(until, read).await? {
            ReadOutcome::Read(value) => value,
            ReadOutcome::Unreadable(error) => {
                tracing::warn!(%error, "cannot check whether somebody else has reverted the change");
                T::default()
            }
        })
    }
}

/// Reads the workloads in the two newest revisions of a release, if they are among `planned`. The
/// older revision names the fields that the change has removed.
async fn read_workloads(
    cluster: &Cluster,
    release: &ObjectRef,
    planned: &[ObjectRef],
) -> Result<Vec<ReleaseWorkload>, ClusterError> {
    let revisions = helm::revisions(cluster, release.namespace.as_deref(), Some(&release.name)).await?;
    let mut workloads = Vec::new();
    for revision in revisions.iter().take(2) {
        let content = revision.read(cluster).await?;
        for (object, manifest) in helm::objects(cluster, &revision.namespace, &content.manifest).await? {
            if WORKLOADS.contains(&object.kind.as_str())
                && planned.iter().any(|one| one.is_same(&object))
                && let Some(first_seen) = cluster.find(&object).await?
            {
                workloads.push(ReleaseWorkload { object, manifest, first_seen });
            }
        }
    }
    Ok(workloads)
}
