//! Finds out whether somebody has changed an object of a release since `helm` left it (G7).
//!
//! The outcome of a Helm step has a signature of each protected object, so every worker can check
//! it. After a crash during `helm` there are no signatures, and dry runs take their place.

use super::attempt::{Attempt, is_transient};
use super::effect::{StepOutcome, is_terminating, step_key};
use super::written::WrittenValues;
use crate::catalogue::{helm_undo_differs, is_refusal, with_release_metadata};
use crate::cluster::{Cluster, Result};
use crate::helm::{self, ObjectManifests, ReleaseSnapshots};
use ledger::{ObjectRef, Phase, Step};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Keeps these signatures apart from other signatures of the same key.
const RELEASE_OBJECT: &str = "object of a release";

/// Signatures of the chart's fields in one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ObjectSignatures {
    /// Before `helm` ran. `None` for a new object.
    before: Option<String>,
    after: String,
}

impl Attempt<'_> {
    /// Returns the manifests of the plan's objects. Leaves out hooks and cluster-wide objects.
    pub async fn read_manifests(&self) -> Result<BTreeMap<ObjectRef, ObjectManifests>> {
        let mut all = BTreeMap::<ObjectRef, ObjectManifests>::new();
        let plan = self.plan();
        let Some(Step::Helm { release, revision, objects, .. }) = plan.steps.first() else { return Ok(all) };
        // The undo's command is `rollback REVISION` or `uninstall`.
        let restored = match plan.undo.first() {
            Some(Step::Helm { command, .. }) => command.get(1).and_then(|number| number.parse().ok()),
            _ => None,
        };
        for stored in
            helm::revisions(&self.cluster, release.namespace.as_deref(), Some(&release.name)).await?
        {
            let is_new = stored.number == revision + 1;
            if !is_new && Some(stored.number) != restored {
                continue;
            }
            let content = stored.read(&self.cluster).await?;
            // A failed upgrade can have stored a manifest that Petrel cannot parse.
            for (mut object, manifest) in helm::parse_objects(&content.manifest).unwrap_or_default() {
                object.namespace = object.namespace.or_else(|| release.namespace.clone());
                if objects.iter().any(|planned| planned.is_same(&object)) {
                    // Keep one entry if the API version changes. The newest revision comes first.
                    let known = all.keys().find(|known| known.is_same(&object)).cloned();
                    let ObjectManifests { new, old } = all.entry(known.unwrap_or(object)).or_default();
                    *(if is_new { new } else { old }) = manifest;
                }
            }
        }
        Ok(all)
    }

    /// Returns the value of [`StepOutcome::release_signatures`].
    pub async fn sign_release(
        &self,
        snapshots: &ReleaseSnapshots,
    ) -> Result<BTreeMap<String, ObjectSignatures>> {
        let all = self.read_manifests().await?;
        let all: BTreeMap<_, _> = all.iter().map(|(object, one)| (signature_name(object), one)).collect();
        let signatures = snapshots.known().filter_map(|(object, first, last)| {
            let name = signature_name(object);
            let manifests = *all.get(&name)?;
            let sign = |content: &Value| {
                self.runner.ledger.keys().sign(RELEASE_OBJECT, &self.signed(manifests, content))
            };
            Some((name, ObjectSignatures { before: first.map(sign), after: sign(&last) }))
        });
        Ok(signatures.collect())
    }

    /// Includes the step's key, so that nobody can confirm a guessed secret with another request.
    fn signed(&self, manifests: &ObjectManifests, live: &Value) -> (String, [Value; 2]) {
        (step_key(self.request(), Phase::Act, 0), manifests.fields_of(live))
    }

    /// Returns why the undo of a Helm change must not run, because it could discard somebody's fix.
    pub async fn why_helm_must_not_undo(
        &self,
        as_requester: &Cluster,
        all: &BTreeMap<ObjectRef, ObjectManifests>,
    ) -> Result<Option<String>> {
        for (object, manifests) in all.iter().filter(|(object, _)| helm::is_protected(object)) {
            let Some(live) = as_requester.find(object).await?.filter(|live| !is_terminating(live)) else {
                continue;
            };
            let has = match self.is_free_of_fixes(as_requester, object, manifests, &live).await? {
                Some(true) => continue,
                Some(false) => "has",
                None => "may have",
            };
            let (ObjectRef { kind, name, .. }, claims) = (object, self.describe_deleted_claim(all).await);
            return Ok(Some(format!(
                "{claims}someone or something else {has} changed {kind} {name}, and Helm could discard that change"
            )));
        }
        Ok(None)
    }

    /// Returns a warning if the change has deleted a volume claim that still exists, or else "".
    async fn describe_deleted_claim(&self, all: &BTreeMap<ObjectRef, ObjectManifests>) -> String {
        for claim in all.keys().filter(|object| object.kind == "PersistentVolumeClaim") {
            if self.cluster.get(claim).await.is_ok_and(|live| is_terminating(&live)) {
                return format!("claim {} is being deleted, so save its data now; ", claim.name);
            }
        }
        String::new()
    }

    /// Returns whether an object is as `helm` left it. An undo also accepts its previous content.
    /// Returns `None` if there is no signature, and the API server refuses a dry run.
    pub async fn is_free_of_fixes(
        &self,
        cluster: &Cluster,
        object: &ObjectRef,
        manifests: &ObjectManifests,
        live: &Value,
    ) -> Result<Option<bool>> {
        let outcome = self.record(Phase::Act, 0).and_then(StepOutcome::of).unwrap_or_default();
        if let Some(ObjectSignatures { before, after }) =
            outcome.release_signatures.get(&signature_name(object))
        {
            let signed = self.signed(manifests, live);
            let matches =
                |signature: &String| self.runner.ledger.keys().verify(RELEASE_OBJECT, &signed, signature);
            let restores_previous = self.is_undoing && !helm_undo_differs(self.plan());
            return Ok(Some(matches(after) || restores_previous && before.as_ref().is_some_and(matches)));
        }
        let candidates = [self.is_undoing.then_some(&manifests.old), Some(&manifests.new)];
        let mut verdict = Some(false);
        for manifest in candidates.into_iter().flatten().filter(|manifest| !manifest.is_null()) {
            // A dry run applies defaults and webhooks, so they do not look like somebody's change.
            match cluster.try_helm_apply(object, &with_release_metadata(manifest, &self.plan().target)).await
            {
                Ok(applied) if manifests.fields_of(&applied) == manifests.fields_of(live) => {
                    return Ok(Some(true));
                }
                Ok(_) => {}
                Err(error) if is_transient(&error) && !is_refusal(&error) => return Err(error),
                // Helm 3 installs some manifests that a server-side apply refuses.
                Err(_) if WrittenValues::of_manifest(manifest, live).are_all_same() => return Ok(Some(true)),
                Err(_) => verdict = None,
            }
        }
        Ok(verdict)
    }
}

fn signature_name(ObjectRef { api_version, kind, namespace, name, .. }: &ObjectRef) -> String {
    format!("{api_version} {kind} {}/{name}", namespace.as_deref().unwrap_or_default())
}
