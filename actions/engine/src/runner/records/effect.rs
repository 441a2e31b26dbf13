//! Makes changes safe to repeat. Decides which key and precondition a change contains.
//! Decides whether an object that was read back contains the change. Does no I/O.
//!
//! A change cannot happen twice, even after a crash.
//! A patch contains a resourceVersion that was read while the object lacked the step's key.
//! A successful patch changes the resourceVersion and adds the key.
//! Therefore, at most one copy of the patch can succeed, even if some arrive late.
//! The plan fixes the names of created objects and the uids of deleted ones.
//! The runner keeps a created object as long as another copy of its creation can arrive.

use super::interference::Interference;
use cluster::WriteCondition;
use cluster::footprint::{Footprint, changed_by};
use cluster::objects::spec::{time_to_live_s, unversioned_spec};
use cluster::objects::{
    RolloutControls, STEP_ANNOTATION, annotation, controlled_by, lacks_annotations, resource_version,
    revision_number,
};
use cluster::readiness::{deadline_exceeded_at, generation, is_terminating, uid};
use jiff::Timestamp;
use model::{Kind, Step, StepRecord};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ops::Not;
use text::shorten::truncate_error;

/// How many seconds Petrel assumes that a newly created object still exists. Within this time, a
/// missing object proves that the step did not create it. Later, somebody may have deleted it.
const ASSUMED_LIFETIME_S: i64 = 600;
/// The same for a Job of a CronJob. A CronJob can run every minute, and keep only its newest Job.
const SCHEDULED_JOB_LIFETIME_S: i64 = 60;

/// The record that the runner stores before it sends a change: the step's key and the object's
/// previous state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Intent {
    /// See [`cluster::objects::step_key`].
    pub key: String,
    /// The uid of the object. `None` if the step creates it.
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    /// The generation of the object. It changes with the spec, not with the status.
    /// Some kinds have none.
    pub generation: Option<i64>,
    /// A hash of the spec, for kinds without a generation (autoscalers).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spec_hash: Option<String>,
    /// The revision number of a Deployment. `rollback` uses it to recognise undone changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// True if the object has no annotations. A JSON patch must then add them before the key.
    #[serde(skip_serializing_if = "Not::not", default)]
    pub lacks_annotations: bool,
    /// The run's footprint in the object if the change happens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub footprint: Option<Footprint>,
    /// The machines of a pool before the step changes its size. The undo keeps them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub machines: Option<Vec<String>>,
}

impl Intent {
    /// Creates the intent of a step from the object before the change, if the object exists.
    pub fn new(key: String, seen: Option<&Value>) -> Intent {
        Intent {
            key,
            uid: seen.and_then(uid).map(String::from),
            resource_version: seen.and_then(resource_version).map(String::from),
            generation: seen.and_then(generation),
            spec_hash: seen.and_then(spec_hash),
            revision: seen.and_then(revision_number),
            lacks_annotations: seen.is_some_and(lacks_annotations),
            footprint: None,
            machines: None,
        }
    }

    /// Returns what a step requires of its object, which was read with this `version`.
    pub fn precondition<'a>(&'a self, step: &Step, version: Option<&'a str>) -> WriteCondition<'a> {
        // People have approved the deletion of an object, whatever its status is by now.
        let version = version.filter(|_| !matches!(step, Step::Delete { .. }));
        WriteCondition {
            uid: self.uid.as_deref(),
            version,
            key: Some(&self.key),
            lacks_annotations: self.lacks_annotations,
        }
    }

    /// Returns true if `seen` has the name of the step's object, but is another object.
    fn is_replaced_by(&self, seen: &Value) -> bool {
        self.uid.is_some() && self.uid.as_deref() != uid(seen)
    }

    /// Returns true if nothing but the status has changed since the intent was stored.
    fn matches_except_status(&self, seen: &Value) -> bool {
        let is_same_generation = self.generation.is_some() && self.generation == generation(seen);
        let is_same_spec = self.spec_hash.is_some() && self.spec_hash == spec_hash(seen);
        has_version(seen, self.resource_version.as_deref()) || is_same_generation || is_same_spec
    }
}

/// What Petrel knows about the evictions of a drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Evictions {
    #[default]
    None,
    /// An eviction got no clear answer, or an earlier try of the step may have sent one.
    Possible,
    /// At least one eviction has succeeded. Only then does the drain count as a change (G2).
    Confirmed,
}

/// The stored outcome of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct StepOutcome {
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    pub generation: Option<i64>,
    /// The fields that the run has written in the step's object, up to and including this step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub footprint: Option<Footprint>,
    /// The footprint of `helm` in each protected object of a release.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub release_footprints: BTreeMap<String, Footprint>,
    /// True if `helm` has written its revision, so it may also have changed objects.
    #[serde(skip_serializing_if = "Not::not")]
    pub has_written_revision: bool,
    /// The workload's rollout settings after the change, such as pause and partition. `None` for
    /// other objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controls: Option<RolloutControls>,
    /// Why the step ended in this state: an error, or the decision of a person.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// When the change was read back, by this machine's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// For a creation that Petrel has repeated: when it last got no answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unanswered_at: Option<Timestamp>,
    /// The `lastUpdateTime` of a progress deadline that was already exceeded right after the
    /// change. Verification ignores this failure, because it belongs to an earlier rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline_exceeded_at: Option<String>,
    /// The output of a command on a host, without secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
    /// The answer of a service, without secrets, if a later step needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer: Option<Value>,
    /// True if the step failed without a change, because Petrel was no longer allowed to send it.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_not_sent: bool,
    /// The question of an `approve` step. It identifies the answers in the ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub question: Option<model::Digest>,
    /// Set only for drains. A drain succeeds without an eviction if its pods leave by themselves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evictions: Option<Evictions>,
    /// The change by somebody else that has ended the check of a rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interference: Option<Interference>,
    /// True if people denied an approval.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_denied: bool,
    /// True if a `GET` of the HTTP service showed the new setting. Only then can Petrel detect
    /// later changes by others.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_visible: bool,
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
        let generation = match (intent.generation, generation(seen)) {
            (Some(before), Some(after)) => Some(after.min(before + 1)),
            (_, after) => after,
        };
        StepOutcome {
            uid: uid(seen).map(String::from),
            resource_version: resource_version(seen).map(String::from),
            generation,
            controls: RolloutControls::of(seen),
            at: Some(at),
            deadline_exceeded_at: deadline_exceeded_at(seen).map(String::from),
            ..StepOutcome::default()
        }
    }

    /// Returns the outcome of a step that did not succeed.
    pub fn because(why: impl ToString) -> StepOutcome {
        StepOutcome { why: Some(truncate_error(&why.to_string())), ..StepOutcome::default() }
    }
}

/// Whether a change has happened, according to the object that was read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeEvidence {
    /// The change happened.
    Ours,
    /// The change has not happened. A retry with the current resourceVersion is safe.
    NotYet,
    /// The object has changed, but lacks this step's key. Either the step's change did not happen,
    /// or somebody overwrote it.
    Overtaken,
}

/// Decides whether a change has happened. `seen` is `None` if the object does not exist.
pub(crate) fn classify(
    step: &Step,
    intent: &Intent,
    seen: Option<&Value>,
    intended_at: Timestamp,
    now: Timestamp,
) -> ChangeEvidence {
    use ChangeEvidence::{NotYet, Ours, Overtaken};
    let elapsed_s = now.as_second() - intended_at.as_second();
    let Some(seen) = seen else {
        return match step {
            Step::Delete { .. } => Ours,
            Step::Create { body, .. } if elapsed_s < assumed_lifetime_s(body) => NotYet,
            _ => Overtaken,
        };
    };
    match step {
        Step::Delete { .. } if intent.is_replaced_by(seen) || is_terminating(seen) => Ours,
        // Somebody replaced the planned object before this step began.
        Step::Delete { object, .. } if object.uid.is_some() && object.uid.as_deref() != uid(seen) => Ours,
        Step::Delete { .. } => NotYet,
        Step::Patch { .. } | Step::Subresource { .. } if intent.is_replaced_by(seen) => Overtaken,
        Step::Patch { .. } | Step::Create { .. } if has_key(seen, &intent.key) => Ours,
        Step::Patch { .. } if intent.matches_except_status(seen) => NotYet,
        Step::Subresource { .. } if changed_by(step, seen).is_empty() => Ours,
        Step::Subresource { .. } if has_version(seen, intent.resource_version.as_deref()) => NotYet,
        // A command counts as not yet run, because repeating it in the same pod is safe.
        Step::Exec { object, .. } if object.uid.as_deref() == uid(seen) => NotYet,
        _ => Overtaken,
    }
}

/// Returns [`ASSUMED_LIFETIME_S`], or less for a Job that Kubernetes deletes sooner.
fn assumed_lifetime_s(manifest: &Value) -> i64 {
    let has_cron_job = controlled_by(manifest).is_some_and(|(kind, _)| kind == Kind::CronJob);
    let lifetime_s = if has_cron_job { SCHEDULED_JOB_LIFETIME_S } else { ASSUMED_LIFETIME_S };
    time_to_live_s(manifest).map_or(lifetime_s, |ttl_s| ttl_s.min(lifetime_s))
}

/// Returns true if the step with this key was the last one to change the object.
pub(crate) fn has_key(seen: &Value, key: &str) -> bool {
    annotation(seen, STEP_ANNOTATION) == Some(key)
}

fn has_version(seen: &Value, version: Option<&str>) -> bool {
    version.is_some() && version == resource_version(seen)
}

/// Returns a hash of the spec, for kinds without a generation. Maps are sorted, so equal specs have
/// the same text.
fn spec_hash(seen: &Value) -> Option<String> {
    Some(hex::encode(Sha256::digest(unversioned_spec(seen)?.to_string())))
}

/// The field of a drain's intent which tells later workers that a pod was evicted.
pub(crate) const HAS_EVICTED: &str = "hasEvicted";

/// Returns true if a worker has stored that this drain has evicted a pod.
pub(crate) fn has_evicted(record: &StepRecord) -> bool {
    record.intent[HAS_EVICTED] == true
}

#[cfg(test)]
#[path = "effect_tests.rs"]
mod tests;
