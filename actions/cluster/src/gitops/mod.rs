//! Warns if Argo CD, Flux or Helm will revert a change, and detects when they have done so.
//! These tools apply their manifests regularly, so a change of the live object may not last.

mod application;
mod deployed;
mod fields;
mod hub;
mod ignored;
mod owner;
mod pause;

use crate::objects::controller;
use crate::{Cluster, ClusterError, RbacResource, Right, Verb, may};
use fields::{overrides, run_comparison};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use model::{Note, ObjectRef, PatchKind, Plan, Step, has_placeholder, kinds};
use owner::{MAX_WAIT_S, RevertPrediction, leaves_settings_unknown};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use text::json::items;
use tokio::time::{Instant, timeout_at};

pub use deployed::deployed_from;
pub use owner::{Owner, Tool};
pub use pause::{PauseError, pause, resume, reverts_after_pause, sync_condition, to_pause};

/// Maximum time to look for warnings, because people wait for the plan.
const WITHIN: Duration = Duration::from_secs(2);
/// Number of changes in a plan that are checked at the same time.
const CHECKS_AT_ONCE: usize = 20;
/// Maximum number of owners above an object. A Deployment of an operator has one or two.
const MAX_OWNERS: usize = 4;

/// Stands for a change whose fields are unknown, so that it may affect any field.
static ANYTHING: Value = Value::Null;

/// Returns the Kubernetes permissions to read the settings of Argo CD and Flux, and to pause them.
/// Without these permissions, warnings are less exact.
pub fn rights() -> Vec<Right> {
    let kustomizations = RbacResource("kustomize.toolkit.fluxcd.io", "kustomizations");
    let releases = RbacResource("helm.toolkit.fluxcd.io", "helmreleases");
    let [applications, sets] =
        ["applications", "applicationsets"].map(|name| RbacResource("argoproj.io", name));
    [
        may([Verb::Get, Verb::List, Verb::Patch], [applications, kustomizations]),
        may([Verb::Get], [sets]),
        may([Verb::Get, Verb::Patch], [releases]),
        may([Verb::Get], [RbacResource("source.toolkit.fluxcd.io", "gitrepositories")]),
    ]
    .concat()
}

/// Adds a warning to the plan for each change that a GitOps tool will revert.
/// Warnings are less exact if Petrel may not read the objects of that tool.
/// The warnings reveal nothing else about the objects that Petrel reads.
pub async fn warn(cluster: &Cluster, plan: &mut Plan) {
    // The plan pauses the tool, so the change stays.
    if plan.steps.iter().any(|step| matches!(step, Step::Suspend { .. })) {
        return;
    }
    let changes: Vec<(&ObjectRef, &Value)> = plan.steps.iter().filter_map(change).collect();
    let until = Instant::now() + WITHIN;
    let asked = changes.iter().map(|(object, change)| predict_revert(cluster, object, change, until));
    let predicted: Vec<_> = stream::iter(Vec::from_iter(asked)).buffered(CHECKS_AT_ONCE).collect().await;
    let mut objects: BTreeMap<String, Vec<&ObjectRef>> = BTreeMap::new();
    for (warning, (object, _)) in predicted.into_iter().zip(&changes) {
        if let Some(RevertPrediction { warning, in_manifests, within_s }) = warning {
            objects.entry(warning).or_default().push(object);
            plan.blast.in_manifests |= in_manifests;
            plan.blast.reverted_in_s = plan.blast.reverted_in_s.max(within_s);
        }
    }
    for (warning, objects) in objects {
        plan.blast.notes.push(match objects.len() {
            count if count == changes.len() => Note::Reverts(warning),
            count => Note::RevertsSome { object: words(objects[0]), has_others: count > 1, warning },
        });
    }
}

/// A place in Git from which Argo CD or Flux take manifests.
#[derive(Clone)]
pub struct ManifestSource {
    pub address: String,
    /// The branch, tag or commit. Empty if an Application of Argo CD names none.
    pub revision: String,
    pub path: String,
    /// When Flux last fetched a new commit. `None` for Argo CD.
    pub fetched_at: Option<Timestamp>,
}

impl ManifestSource {
    /// Returns a path in the repository and revision of an Application's source.
    fn of_argo_cd(source: &Value, path: &str) -> ManifestSource {
        ManifestSource {
            address: text(&source["repoURL"]),
            revision: text(&source["targetRevision"]),
            path: path.into(),
            fetched_at: None,
        }
    }
}

/// Returns the places from which Argo CD or Flux take the manifest of an object.
pub async fn sources(cluster: &Cluster, object: &ObjectRef) -> Vec<ManifestSource> {
    let Ok(Some(found)) = settings(cluster, object).await else { return Vec::new() };
    if found["kind"] == "Kustomization" || found["kind"] == "HelmRelease" {
        return flux_source(cluster, &found).await.into_iter().flatten().collect();
    }
    argo_sources(&found["spec"])
}

fn argo_sources(spec: &Value) -> Vec<ManifestSource> {
    // People edit the dry source of a hydrator. Argo CD overwrites the hydrated manifests.
    let all = items(&spec["sources"]).chain([&spec["source"], &spec["sourceHydrator"]["drySource"]]);
    // A source without a path is a chart, or only lends its files to a chart.
    all.filter(|source| source["repoURL"].is_string())
        .filter_map(|source| Some(ManifestSource::of_argo_cd(source, source["path"].as_str()?)))
        .collect()
}

/// Returns the location of the manifests that a paused Flux Kustomization or HelmRelease will
/// apply. For a HelmRelease, this is the source of the Kustomization that manages it.
pub async fn paused_source(
    cluster: &Cluster,
    paused: &ObjectRef,
) -> Result<Option<ManifestSource>, ClusterError> {
    let kustomization = match paused.kind.as_str() {
        "Kustomization" => Some(cluster.get(paused).await?),
        "HelmRelease" => settings(cluster, paused).await?,
        _ => None,
    };
    let Some(kustomization) = kustomization else { return Ok(None) };
    flux_source(cluster, &kustomization).await
}

/// Reads the Application, Kustomization or HelmRelease that manages an object.
async fn settings(cluster: &Cluster, object: &ObjectRef) -> Result<Option<Value>, ClusterError> {
    let seen = cluster.get(object).await?;
    let Some(owner) = Owner::of(&seen) else { return Ok(None) };
    owner.source(cluster, object, &seen).await
}

/// Reads the GitRepository of a Kustomization.
async fn flux_source(
    cluster: &Cluster,
    kustomization: &Value,
) -> Result<Option<ManifestSource>, ClusterError> {
    let reference = &kustomization["spec"]["sourceRef"];
    let namespace = reference["namespace"].as_str().or(kustomization["metadata"]["namespace"].as_str());
    let Some((kind, name)) = reference["kind"].as_str().zip(reference["name"].as_str()) else {
        return Ok(None);
    };
    let repository =
        cluster.get(&ObjectRef::new("source.toolkit.fluxcd.io/v1", kind, namespace, name)).await?;
    // Flux uses the first of these fields that is set, and otherwise the branch `master`.
    let fields = ["commit", "name", "semver", "tag", "branch"];
    let mut revisions = fields.into_iter().map(|field| text(&repository["spec"]["ref"][field]));
    Ok(Some(ManifestSource {
        address: text(&repository["spec"]["url"]),
        revision: revisions.find(|revision| !revision.is_empty()).unwrap_or_else(|| "master".into()),
        path: text(&kustomization["spec"]["path"]),
        fetched_at: text(&repository["status"]["artifact"]["lastUpdateTime"]).parse().ok(),
    }))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_string()
}

/// Returns the tool that has reverted a step, by setting other values in the changed fields.
pub fn reverted_by(step: &Step, seen: &Value) -> Option<&'static str> {
    let Step::Patch { kind, body, .. } = step else { return None };
    if *kind == PatchKind::Json || has_placeholder(body) {
        return None;
    }
    let has_reverted = |tool: &Tool| overrides(body, seen, tool.managers()) == Some(true);
    run_comparison(body, seen, || Tool::ALL.into_iter().find(has_reverted)).map(Tool::name)
}

/// Returns the object and the changed fields of a step.
/// Returns `None` for pods and nodes, because manifests do not contain them.
fn change(step: &Step) -> Option<(&ObjectRef, &Value)> {
    let (object, change) = match step {
        Step::Patch { object, kind: PatchKind::Json, .. } | Step::Delete { object, .. } => {
            (object, &ANYTHING)
        }
        Step::Patch { object, body, .. } => (object, body),
        Step::Subresource { object, name, body, .. } if name == "scale" => (object, body),
        _ => return None,
    };
    (!kinds![Pod, Node].contains(&object.kind)).then_some((object, change))
}

/// Predicts whether a tool reverts a change. Gives up reading at `until`.
async fn predict_revert(
    cluster: &Cluster,
    object: &ObjectRef,
    change: &Value,
    until: Instant,
) -> Option<RevertPrediction> {
    let too_slow = || Some(unknown_revert("the cluster is too slow"));
    let seen = match timeout_at(until, cluster.get_once(object)).await {
        Ok(Ok(seen)) => seen,
        // An earlier step of the plan creates the object.
        Ok(Err(ClusterError::NotFound { .. })) => return None,
        Ok(Err(_)) => return Some(unknown_revert("Petrel cannot read the object")),
        Err(_) => return too_slow(),
    };
    if controller(&seen).is_some() {
        let Ok(warning) = timeout_at(until, operated(cluster, object, seen, change)).await else {
            return too_slow();
        };
        return Some(RevertPrediction { warning: warning?, in_manifests: false, within_s: None });
    }
    let owner = Owner::of(&seen)?;
    match timeout_at(until, owner.source(cluster, object, &seen)).await {
        Ok(source) if !source.as_ref().is_err_and(leaves_settings_unknown) => {
            owner.predict_revert(source.ok().flatten().as_ref(), &seen, change)
        }
        Err(_) if !owner.is_certain => too_slow(),
        // Assume the worst. Otherwise one failed call would skip the check after the next sync.
        _ => {
            owner.reverts(&seen, change)?;
            let unknown = unknown_revert(&format!("Petrel cannot read the settings of {owner}"));
            Some(RevertPrediction { in_manifests: owner.is_certain, within_s: Some(MAX_WAIT_S), ..unknown })
        }
    }
}

fn unknown_revert(why: &str) -> RevertPrediction {
    let warning = format!("it is unknown whether a GitOps tool reverts this: {why}");
    RevertPrediction { warning, in_manifests: false, within_s: None }
}

/// Returns the warning for an object that an operator has created from a custom resource.
/// Only the operator reverts a change of such an object.
/// Argo CD, Flux and Helm manage just the custom resource.
async fn operated(cluster: &Cluster, object: &ObjectRef, seen: Value, change: &Value) -> Option<String> {
    let is_custom = controller(&seen)?["apiVersion"].as_str()?.split('/').next()?.contains('.');
    if !is_custom || change["spec"].is_null() {
        return None;
    }
    let (mut top, mut name) = (seen, String::new());
    for _ in 0..MAX_OWNERS {
        let Some(above) = above(&top, object) else { break };
        name = words(&above);
        top = cluster.get(&above).await.unwrap_or_default();
    }
    let manages = Owner::of(&top).filter(|owner| owner.is_certain);
    let manages = manages.map(|owner| format!("; {owner} manages {name}")).unwrap_or_default();
    Some(format!("the operator of {name} may revert this{manages}"))
}

/// Returns the owner that controls an object. It is in the same namespace as `below`.
fn above(object: &Value, below: &ObjectRef) -> Option<ObjectRef> {
    let owner = controller(object)?;
    let text = |field: &str| owner[field].as_str();
    Some(ObjectRef::new(text("apiVersion")?, text("kind")?, below.namespace.as_deref(), text("name")?))
}

fn words(object: &ObjectRef) -> String {
    format!("{} {}", object.kind, object.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_of_argo_cd_without_a_path_has_no_manifests() {
        let spec = serde_json::json!({"sources": [
            {"repoURL": "https://git.example/values", "ref": "values"},
            {"repoURL": "https://git.example/shop", "path": "prod"},
        ]});
        let addresses: Vec<String> = argo_sources(&spec).into_iter().map(|source| source.address).collect();
        assert_eq!(addresses, ["https://git.example/shop"]);
    }

    #[tokio::test]
    async fn a_revert_is_unknown_if_the_object_cannot_be_read() {
        let config = toml::from_str("name = 'prod'\nkubeconfig = '/dev/null'").unwrap();
        let cluster = crate::Clusters::new(vec![config]).get("prod").unwrap();
        let object = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web");
        let warning =
            predict_revert(&cluster, &object, &ANYTHING, Instant::now() + WITHIN).await.unwrap().warning;
        assert!(warning.starts_with("it is unknown"), "{warning}");
    }
}
