//! What a Rollout of Argo Rollouts has beyond other workloads: steps, restarts without a new
//! template, and a template that a Deployment holds (`workloadRef`).

use super::{Listing, View, WithJson, Workload};
use crate::{Cluster, ClusterError, PartialList, Result};
use model::{Kind, ObjectRef};
use serde_json::{Map, Value};
use text::json::items;

/// The label with the revision of a Rollout's pods and ReplicaSets.
pub const ROLLOUT_HASH_LABEL: &str = "rollouts-pod-template-hash";
/// The field that gets the value of `spec.restartAt` when a Rollout has replaced all older pods.
pub const ROLLOUT_RESTARTED: &str = "/status/restartedAt";
/// The annotation with the labels and annotations that a ReplicaSet has for its role, such as
/// `stableMetadata`.
const ROLE_METADATA: &str = "rollout.argoproj.io/ephemeral-metadata";
/// The annotation with the generation of the object that holds a Rollout's template.
const TEMPLATE_GENERATION: &str = "rollout.argoproj.io/workload-generation";
/// The fields of a status that show a running analysis.
const ANALYSES: [&str; 3] = [
    "/canary/currentStepAnalysisRunStatus/status",
    "/blueGreen/prePromotionAnalysisRunStatus/status",
    "/blueGreen/postPromotionAnalysisRunStatus/status",
];
/// The field for an analysis that holds no step.
const BACKGROUND_ANALYSIS: &str = "/canary/currentBackgroundAnalysisRunStatus/status";

/// All fields are empty for other workloads.
#[derive(Clone, Debug, Default)]
pub struct ArgoRollout {
    /// The object that holds the pod template instead of the Rollout.
    pub template_holder: Option<ObjectRef>,
    /// The template as people have written it. The API server adds defaults only to the copies in
    /// ReplicaSets, so only `current_hash` tells which of them has this template.
    pub(crate) template: Value,
    pub current_hash: Option<String>,
    /// True if the status describes an older template of the holder.
    pub misses_template: bool,
    /// True if a release waits at some point: for a person, a time or an analysis.
    pub has_holds: bool,
    /// True if the release waits at such a point now.
    pub is_held: bool,
    /// True if an analysis of the release runs, also one in the background.
    pub is_analysed: bool,
    /// True if the newest revision has not replaced the stable one yet.
    pub is_releasing: bool,
    /// The controller's message if it has aborted the release, or refuses the spec.
    pub failure: Option<String>,
}

impl ArgoRollout {
    pub(super) fn read(object: &Value) -> ArgoRollout {
        let (spec, status) = (&object["spec"], &object["status"]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
        let holder = Some(&spec["workloadRef"]).filter(|holder| holder.is_object());
        let namespace = object["metadata"]["namespace"].as_str();
        let generation = |value: &Value| value.as_str()?.parse::<i64>().ok();
        let observed = generation(&status["workloadObservedGeneration"]);
        let wanted = generation(&object["metadata"]["annotations"][TEMPLATE_GENERATION]);
        let is_hold =
            |step: &Value| ["pause", "analysis", "experiment"].iter().any(|hold| step.get(hold).is_some());
        let blue_green = &spec["strategy"]["blueGreen"];
        let is_running = |at: &&str| status.pointer(at).is_some_and(|state| state == "Running");
        let is_invalid = items(&status["conditions"]).any(|one| one["type"] == "InvalidSpec");
        ArgoRollout {
            template_holder: holder.map(|holder| {
                ObjectRef::new(
                    text(&holder["apiVersion"]),
                    text(&holder["kind"]),
                    namespace,
                    text(&holder["name"]),
                )
            }),
            template: spec["template"].clone(),
            current_hash: status["currentPodHash"].as_str().map(String::from),
            misses_template: observed.is_some() && observed < wanted,
            has_holds: items(&spec["strategy"]["canary"]["steps"]).any(is_hold)
                || blue_green["autoPromotionEnabled"] == false
                || ["autoPromotionSeconds", "prePromotionAnalysis", "postPromotionAnalysis"]
                    .iter()
                    .any(|hold| blue_green.get(hold).is_some()),
            is_held: items(&status["pauseConditions"]).next().is_some()
                || status["canary"]["currentExperiment"].is_string()
                || ANALYSES.iter().any(is_running),
            is_analysed: ANALYSES.iter().chain(&[BACKGROUND_ANALYSIS]).any(is_running),
            is_releasing: status["stableRS"] != status["currentPodHash"],
            failure: (status["abort"] == true || is_invalid).then(|| text(&status["message"])),
        }
    }

    /// Returns the hash of the newest revision while it runs beside the stable one.
    pub fn canary(&self) -> Option<&str> {
        self.current_hash.as_deref().filter(|_| self.is_releasing)
    }

    /// Returns the template of a ReplicaSet without what the controller has injected. With that, it
    /// would be a new revision.
    pub(crate) fn template_of(&self, set: &Value) -> Value {
        let mut template = set["spec"]["template"].clone();
        let role = set["metadata"]["annotations"][ROLE_METADATA].as_str();
        let role: Value = role.and_then(|text| text.parse().ok()).unwrap_or_default();
        for map in ["labels", "annotations"] {
            for name in role[map].as_object().into_iter().flat_map(Map::keys) {
                // The role can replace a value of the template.
                match self.template["metadata"][map].get(name) {
                    Some(own) => template["metadata"][map][name] = own.clone(),
                    None => remove(&mut template, &["metadata", map, name]),
                }
            }
        }
        let is_own = |term: &&Value| {
            let selector = &term.get("podAffinityTerm").unwrap_or(term)["labelSelector"];
            items(&selector["matchExpressions"]).all(|one| one["key"] != ROLLOUT_HASH_LABEL)
        };
        for kind in
            ["required", "preferred"].map(|kind| format!("{kind}DuringSchedulingIgnoredDuringExecution"))
        {
            let terms = &template["spec"]["affinity"]["podAntiAffinity"][&kind];
            match Vec::from_iter(items(terms).filter(is_own).cloned()) {
                own if own.len() == items(terms).count() => {}
                own if own.is_empty() => {
                    remove(&mut template, &["spec", "affinity", "podAntiAffinity", &kind])
                }
                own => template["spec"]["affinity"]["podAntiAffinity"][&kind] = own.into(),
            }
        }
        template
    }
}

/// Removes a field, and the parents that become empty.
fn remove(object: &mut Value, path: &[&str]) {
    let (Value::Object(fields), [name, rest @ ..]) = (object, path) else { return };
    let Some(child) = fields.get_mut(*name) else { return };
    remove(child, rest);
    if rest.is_empty() || child.as_object().is_some_and(Map::is_empty) {
        fields.remove(*name);
    }
}

/// Returns a Rollout as its controller sees it: with the template of its holder.
pub fn with_template_of(mut rollout: Value, holder: &Value) -> Value {
    // A PodTemplate has no spec.
    let source = holder.get("spec").unwrap_or(holder);
    rollout["spec"]["template"] = source["template"].clone();
    if rollout["spec"]["selector"].is_null() && source["selector"].is_object() {
        rollout["spec"]["selector"] = source["selector"].clone();
    }
    let generation = holder["metadata"]["generation"].as_i64().unwrap_or(0);
    rollout["metadata"]["annotations"][TEMPLATE_GENERATION] = generation.to_string().into();
    rollout
}

impl Cluster {
    /// Reads the object that holds the template of a Rollout. Returns `None` for other objects, and
    /// if the holder does not exist. The Rollout's status reports that.
    pub async fn template_holder(&self, object: &Value) -> Result<Option<Value>> {
        let holder = (object["kind"] == Kind::Rollout).then(|| ArgoRollout::read(object));
        let Some(holder) = holder.and_then(|rollout| rollout.template_holder) else { return Ok(None) };
        match Box::pin(self.get(&holder)).await {
            Err(ClusterError::NotFound { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Like [`Cluster::get`], but a Rollout has its template also if another object holds it.
    pub async fn get_with_template(&self, reference: &ObjectRef) -> Result<Value> {
        let object = self.get(reference).await?;
        Ok(match self.template_holder(&object).await? {
            Some(holder) => with_template_of(object, &holder),
            None => object,
        })
    }

    /// Reads a workload with its template.
    pub async fn workload(&self, reference: &ObjectRef) -> Result<Workload> {
        Workload::read(&self.get_with_template(reference).await?).map_err(|why| ClusterError::Unreadable {
            message: format!("cannot read {} {}: {why}", reference.kind, reference.name),
        })
    }

    /// Returns the Rollout that takes its template from this object, if Petrel may list Rollouts.
    pub async fn rollout_of(&self, holder: &ObjectRef) -> Result<Option<WithJson<Workload>>> {
        let (kind, listing) = (Kind::Rollout, Listing::of(holder.namespace.as_deref()));
        let refers = |one: &WithJson<Workload>| {
            one.argo.template_holder.as_ref().is_some_and(|own| own.is_same(holder))
        };
        let listed = self.views_where(kind.api_version(), kind.name(), listing, refers).await;
        Ok(PartialList::if_readable("Rollouts", listed)?.items.into_iter().next())
    }
}
