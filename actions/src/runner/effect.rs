//! Makes changes safe to repeat. Decides which key and precondition a change contains.
//! Decides whether an object that was read back contains the change. Does no I/O.
//!
//! A change cannot happen twice, even after a crash.
//! A patch contains a resourceVersion that was read while the object lacked the step's key.
//! A successful patch changes the resourceVersion and adds the key.
//! Therefore, at most one copy of the patch can succeed, even if some arrive late.
//! The plan fixes the names of created objects and the uids of deleted ones.

use super::written::has_values;
use crate::json::items;
use crate::objects::{STEP_ANNOTATION, revision_number};
use jiff::Timestamp;
use ledger::{PatchKind, Phase, Request, Step, StepRecord};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

/// How many seconds Petrel assumes that a newly created object still exists. Within this time, a
/// missing object proves that the step did not create it. Later, somebody may have deleted it.
const CREATED_IS_SURELY_THERE_S: i64 = 600;

/// Returns the key of a step: `<request>/<revision>/<phase>/<index>`.
/// The key is the same for all attempts of the step, and different for all other steps.
pub(super) fn step_key(request: &Request, phase: Phase, index: u32) -> String {
    format!("{}/{}/{}/{index}", request.id, request.revision, phase.as_str())
}

/// The record that the runner stores before it sends a change: the step's key and the object's
/// previous state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Intent {
    /// See [`step_key`].
    pub key: String,
    /// The uid of the object. `None` if the step creates it.
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    /// The generation of the object. It changes with the spec, not with the status.
    /// Some kinds have none.
    pub generation: Option<i64>,
    /// A hash of the spec, for kinds without a generation (autoscalers).
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub spec: Option<String>,
    /// The revision number of a Deployment. `rollback` uses it to recognise undone changes.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub revision: Option<u64>,
    /// True if the object has no annotations. A JSON patch must then add them before the key.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_bare: bool,
}

impl Intent {
    /// Creates the intent of a step from the object before the change, if the object exists.
    pub fn new(key: String, seen: Option<&Value>) -> Intent {
        let text =
            |pointer| seen.and_then(|seen| seen.pointer(pointer)).and_then(Value::as_str).map(str::to_string);
        Intent {
            key,
            uid: text("/metadata/uid"),
            resource_version: text("/metadata/resourceVersion"),
            generation: seen.and_then(generation),
            spec: seen.and_then(spec),
            revision: seen.and_then(revision_number),
            is_bare: seen.is_some_and(|seen| !seen["metadata"]["annotations"].is_object()),
        }
    }
}

/// The stored outcome of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StepOutcome {
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    /// The generation after the change. If it has changed since, undo is refused (G7).
    pub generation: Option<i64>,
    /// A hash of the spec after the change, for kinds without a generation.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub spec: Option<String>,
    /// A signature of the spec without the number of replicas.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub unscaled: Option<String>,
    /// Signatures of the values that the API server stored instead of those in the patch. `None` if
    /// the stored values are unknown, as in outcomes of earlier versions of Petrel.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub mutated: Option<Vec<String>>,
    /// The number of replicas after the change.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub replicas: Option<i64>,
    /// Why the step ended in this state: an error, or the decision of a person.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub why: Option<String>,
    /// When the change was read back, by this machine's clock.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub at: Option<Timestamp>,
    /// The `lastUpdateTime` of a progress deadline that was already exceeded right after the
    /// change. Verification ignores this failure, because it belongs to an earlier rollout.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub exceeded: Option<String>,
    /// The output of a command on a host, without secrets.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub output: Option<String>,
    /// The answer of a service, without secrets, if a later step needs it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub answer: Option<Value>,
    /// True if the step failed because the approval of the request had expired.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_expired: bool,
    /// True if people denied an approval.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_denied: bool,
    /// True if a `GET` of the HTTP service showed the new setting. Only then can Petrel detect
    /// later changes by others.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_visible: bool,
    /// True if Petrel read the object back and found other values than the step wrote.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_overwritten: bool,
}

impl StepOutcome {
    /// Reads the outcome of a record. Returns `None` if the step has not ended.
    pub fn of(record: &StepRecord) -> Option<StepOutcome> {
        StepOutcome::deserialize(record.outcome.as_ref()?).ok()
    }

    /// Returns the outcome of a completed step. The object `seen` may already contain later changes
    /// by others. So the recorded generation is at most the generation before the step plus one.
    pub fn done(intent: &Intent, seen: Option<&Value>, at: Timestamp) -> StepOutcome {
        let Some(seen) = seen else {
            return StepOutcome { uid: intent.uid.clone(), at: Some(at), ..StepOutcome::default() };
        };
        let read = Intent::new(String::new(), Some(seen));
        let generation = match (intent.generation, read.generation) {
            (Some(before), Some(after)) => Some(after.min(before + 1)),
            (_, after) => after,
        };
        StepOutcome {
            uid: read.uid,
            resource_version: read.resource_version,
            generation,
            spec: read.spec,
            replicas: seen["spec"]["replicas"].as_i64(),
            why: None,
            at: Some(at),
            exceeded: exceeded_deadline(seen)
                .and_then(|exceeded| exceeded["lastUpdateTime"].as_str())
                .map(str::to_string),
            ..StepOutcome::default()
        }
    }

    /// Returns the outcome of a completed step whose object was read later, for example after a
    /// crash. For objects without a generation, compares the values to detect later changes by
    /// others (G7).
    pub fn read_back(step: &Step, intent: &Intent, seen: Option<&Value>, at: Timestamp) -> StepOutcome {
        let is_overwritten = matches!(step, Step::Patch { .. })
            && seen.is_some_and(|seen| generation(seen).is_none() && !has_values(step, seen));
        StepOutcome { is_overwritten, ..StepOutcome::done(intent, seen, at) }
    }

    /// Returns the outcome of a step that did not succeed.
    pub fn because(why: &str) -> StepOutcome {
        StepOutcome { why: Some(why.to_string()), ..StepOutcome::default() }
    }
}

/// Whether a change has happened, according to the object that was read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeEvidence {
    /// The change happened.
    Ours,
    /// The change has not happened. A retry with the current resourceVersion is safe.
    NotYet,
    /// The object has changed, but lacks this step's key. Either the step's change did not happen,
    /// or somebody overwrote it.
    Overtaken,
}

/// Decides whether a change has happened. `seen` is `None` if the object does not exist.
pub(super) fn classify(
    step: &Step,
    intent: &Intent,
    seen: Option<&Value>,
    intended_at: Timestamp,
    now: Timestamp,
) -> ChangeEvidence {
    match (step, seen) {
        (Step::Delete { .. }, None) => ChangeEvidence::Ours,
        (Step::Delete { .. }, Some(seen)) => {
            let another = intent.uid.is_some() && intent.uid.as_deref() != uid(seen);
            let going = seen.pointer("/metadata/deletionTimestamp").is_some_and(|at| !at.is_null());
            if another || going { ChangeEvidence::Ours } else { ChangeEvidence::NotYet }
        }
        (Step::Create { body, .. }, None) => {
            let ttl = body.pointer("/spec/ttlSecondsAfterFinished").and_then(Value::as_i64);
            let surely_there = ttl.unwrap_or(CREATED_IS_SURELY_THERE_S).min(CREATED_IS_SURELY_THERE_S);
            if now.as_second() - intended_at.as_second() < surely_there {
                ChangeEvidence::NotYet
            } else {
                ChangeEvidence::Overtaken
            }
        }
        (Step::Create { .. }, Some(seen)) => {
            if has_key(seen, &intent.key) {
                ChangeEvidence::Ours
            } else {
                ChangeEvidence::Overtaken
            }
        }
        // A command counts as not yet run, because repeating it in the same pod is safe.
        (Step::Exec { object, .. }, Some(seen)) if object.uid.as_deref() == uid(seen) => {
            ChangeEvidence::NotYet
        }
        (Step::Exec { .. }, _) => ChangeEvidence::Overtaken,
        (Step::Subresource { .. }, Some(seen)) => {
            if intent.uid.is_some() && intent.uid.as_deref() != uid(seen) {
                ChangeEvidence::Overtaken
            } else if has_values(step, seen) {
                ChangeEvidence::Ours
            } else if is_version(&intent.resource_version, seen) {
                ChangeEvidence::NotYet
            } else {
                ChangeEvidence::Overtaken
            }
        }
        (Step::Patch { .. }, Some(seen)) => {
            if intent.uid.is_some() && intent.uid.as_deref() != uid(seen) {
                ChangeEvidence::Overtaken
            } else if has_key(seen, &intent.key) {
                ChangeEvidence::Ours
            } else if same_meaning(intent, seen) {
                ChangeEvidence::NotYet
            } else {
                ChangeEvidence::Overtaken
            }
        }
        // The object was deleted. Steps without a single object never reach this case, because the
        // runner does not read them back.
        _ => ChangeEvidence::Overtaken,
    }
}

fn is_version(version: &Option<String>, seen: &Value) -> bool {
    version.is_some()
        && version.as_deref() == seen.pointer("/metadata/resourceVersion").and_then(Value::as_str)
}

/// Returns true if nothing but the status has changed since the intent was stored.
fn same_meaning(intent: &Intent, seen: &Value) -> bool {
    let same_generation = intent.generation.is_some() && intent.generation == generation(seen);
    let same_spec = intent.spec.is_some() && intent.spec == spec(seen);
    is_version(&intent.resource_version, seen) || same_generation || same_spec
}

/// Returns the body to send: the body from the plan with the key, and for a patch the precondition.
pub(super) fn body(step: &Step, intent: &Intent, resource_version: Option<&str>) -> Value {
    // Add no step key to the change of a subresource, which cannot store that annotation.
    let (body, key) = match step {
        Step::Patch { body, .. } | Step::Create { body, .. } => (body, Some(&intent.key)),
        Step::Subresource { body, .. } => (body, None),
        _ => return Value::Null,
    };
    if let Step::Patch { kind: PatchKind::Json, .. } | Step::Subresource { kind: PatchKind::Json, .. } = step
    {
        return operations(body, intent, key, resource_version);
    }
    let mut body = body.clone();
    let metadata = object_at(&mut body, "metadata");
    if let Some(key) = key {
        object_at_map(metadata, "annotations").insert(STEP_ANNOTATION.to_string(), json!(key));
    }
    if !matches!(step, Step::Create { .. }) {
        if let Some(version) = resource_version {
            metadata.insert("resourceVersion".to_string(), json!(version));
        }
        if let Some(uid) = &intent.uid {
            metadata.insert("uid".to_string(), json!(uid));
        }
    }
    body
}

/// Like [`body`], but for a list of JSON patch operations.
/// An outdated resourceVersion leads to a conflict, as with other patches.
fn operations(body: &Value, intent: &Intent, key: Option<&String>, resource_version: Option<&str>) -> Value {
    let mut all = body.as_array().cloned().unwrap_or_default();
    if let Some(uid) = &intent.uid {
        all.insert(0, json!({"op": "test", "path": "/metadata/uid", "value": uid}));
    }
    if let Some(version) = resource_version {
        all.push(json!({"op": "replace", "path": "/metadata/resourceVersion", "value": version}));
    }
    if let Some(key) = key {
        if intent.is_bare {
            all.push(json!({"op": "add", "path": "/metadata/annotations", "value": {}}));
        }
        let annotation = STEP_ANNOTATION.replace('/', "~1");
        all.push(json!({"op": "add", "path": format!("/metadata/annotations/{annotation}"), "value": key}));
    }
    all.into()
}

fn object_at<'a>(value: &'a mut Value, key: &str) -> &'a mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    match value {
        Value::Object(map) => object_at_map(map, key),
        _ => unreachable!("it was just made an object"),
    }
}

fn object_at_map<'a>(map: &'a mut Map<String, Value>, key: &str) -> &'a mut Map<String, Value> {
    let slot = map.entry(key).or_insert_with(|| json!({}));
    if !slot.is_object() {
        *slot = json!({});
    }
    slot.as_object_mut().unwrap_or_else(|| unreachable!("it was just made an object"))
}

/// Returns true if the step with this key was the last one to change the object.
pub(super) fn has_key(seen: &Value, key: &str) -> bool {
    seen.pointer("/metadata/annotations").and_then(|all| all.get(STEP_ANNOTATION)).and_then(Value::as_str)
        == Some(key)
}

pub(super) fn uid(seen: &Value) -> Option<&str> {
    seen.pointer("/metadata/uid").and_then(Value::as_str)
}

/// Returns the generation of an object, or `None` for kinds without one.
pub(super) fn generation(seen: &Value) -> Option<i64> {
    seen.pointer("/metadata/generation").and_then(Value::as_i64)
}

pub(super) fn status_condition<'a>(seen: &'a Value, kind: &str) -> Option<&'a Value> {
    seen.pointer("/status/conditions")?.as_array()?.iter().find(|condition| condition["type"] == kind)
}

/// Returns the condition of a Deployment that exceeded its progress deadline.
pub(super) fn exceeded_deadline(seen: &Value) -> Option<&Value> {
    status_condition(seen, "Progressing")
        .filter(|condition| condition["reason"] == "ProgressDeadlineExceeded")
}

/// Returns a hash of the spec, for kinds without a generation. Pods have no hash.
/// Petrel never patches pods, and the hash would help to guess a secret in their spec.
fn spec(seen: &Value) -> Option<String> {
    let spec = seen.get("spec").filter(|_| generation(seen).is_none() && seen["kind"] != "Pod")?;
    let mut spec = spec.clone();
    if let Value::Object(fields) = &mut spec
        && let Some(Value::Array(mut taints)) = fields.remove("taints")
    {
        // Ignore taints that Kubernetes itself adds to nodes, for example to cordoned ones.
        let is_own =
            |taint: &Value| taint["key"].as_str().is_some_and(|key| key.starts_with("node.kubernetes.io/"));
        taints.retain(|taint| !is_own(taint));
        if !taints.is_empty() {
            fields.insert("taints".into(), taints.into());
        }
    }
    // Maps are sorted, so equal specs have the same text.
    Some(hex::encode(Sha256::digest(spec.to_string())))
}

/// Returns true if nobody has changed the object since this run's step (G7).
pub(super) fn unchanged_since(outcome: &StepOutcome, key: &str, seen: Option<&Value>) -> bool {
    seen.is_some_and(|seen| {
        has_key(seen, key)
            && !outcome.is_overwritten
            && outcome.uid.as_deref() == uid(seen)
            && outcome.generation == generation(seen)
            // Outcomes that earlier versions of Petrel have stored contain no hash of the spec.
            && (outcome.spec.is_none() || outcome.spec == spec(seen))
            // A ConfigMap has neither a generation nor a spec, so compare its resourceVersion.
            && (outcome.generation.is_some()
                || seen.get("spec").is_some()
                || is_version(&outcome.resource_version, seen))
    })
}

/// Returns the spec of a workload without the number of replicas, which autoscalers change.
pub(super) fn unscaled(seen: &Value) -> Option<Value> {
    let mut spec = seen.get("spec")?.clone();
    spec.as_object_mut()?.remove("replicas")?;
    Some(spec)
}

/// Returns true if the last change of the replicas used the subresource `scale`.
/// Autoscalers use the subresource `scale`.
pub(super) fn is_scaled(seen: &Value) -> bool {
    items(&seen["metadata"]["managedFields"])
        .any(|entry| entry["subresource"] == "scale" && entry["fieldsV1"]["f:spec"]["f:replicas"].is_object())
}

#[cfg(test)]
#[path = "effect_tests.rs"]
mod tests;
