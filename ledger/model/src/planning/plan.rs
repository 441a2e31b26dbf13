//! Plans: what exactly an action will do. A plan is data. The planner makes all choices, and the
//! runner makes none.

use crate::digest::hash;
use crate::mask::Mask;
// Import `MaskedStep` from its module and not from `crate`, because only code in `domain` may
// construct one.
use crate::step::MaskedStep;
use crate::{
    BlastRadius, Condition, Digest, Formula, ImageChange, Keys, MaskedEffect, ObjectRef, Phase, Read, Risk,
    SecretCopies, Step, StepRecord, StepState, Target, Timing, Verify,
};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The `kind` argument of [`Keys::sign`] for plan digests.
const DIGEST: &str = "plan";
/// Maximum length of the diff in the outline of a plan, in bytes.
const MAX_OUTLINE_DIFF: usize = 16 << 10;

/// A complete description of what an action will do.
///
/// Actions return a `Plan`, and the runner executes it. Its steps can contain secrets, so it is
/// stored only encrypted. People see and approve a [`MaskedPlan`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan<S = Step> {
    /// The action's name in the catalogue.
    pub action: String,
    /// The normalised parameters of the action.
    pub parameters: Value,
    /// The target with its uid.
    pub target: Target,
    /// The `resourceVersion` of the target during planning. It is not part of the digest, because
    /// every status update changes it.
    pub resource_version: String,
    /// One sentence, such as `scale Deployment checkout from 3 to 6 replicas`.
    pub summary: String,
    pub steps: Vec<S>,
    /// Unified diff of the server-side dry run. Empty if the plan changes nothing.
    pub diff: String,
    /// What `diff` shows, as values. Decisions read these, never the text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<MaskedEffect>,
    /// The old and the new image, if one image is the whole change of the target. The digest omits
    /// this field, because it covers both images in `diff`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_change: Option<ImageChange>,
    pub blast: BlastRadius,
    pub risk: Risk,
    /// Previous values of the changed fields.
    pub prior: Value,
    /// Steps that restore `prior`. Empty if the change cannot be undone.
    pub undo: Vec<S>,
    pub flow: Flow,
    pub verify: Verify,
}

/// How the runner executes a plan with several steps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Flow {
    pub undo: UndoWhen,
    /// The items of a `for each`, so that Petrel can show a result for each item.
    pub items: Vec<Item>,
    /// How many items may fail before the run stops.
    pub may_fail: u32,
    /// Other objects that the planner has read. The plan can contain values from them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reads: BTreeSet<ObjectRef>,
    /// Whether the policy is evaluated for each changed object, instead of once for the target.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub policy_per_object: bool,
    /// Whether the steps write whole manifests, which must still be in effect at the end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub applies_file: bool,
    /// Whether the steps patch a ConfigMap, and otherwise only restart workloads that read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarts_readers: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requirements: Vec<StepRequirement>,
    /// Whether a step names a field that has [`crate::Layers`] of other requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_above_layers: bool,
    /// The JSON pointer of the part of an autoscaler whose change ends, if the rest lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cap: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrects: Option<Box<Correction>>,
    /// The standing plans that begin when the request succeeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standing: Vec<crate::StandingTerms>,
    /// What the planner has chosen from measurements. It gets this back when it plans the request
    /// again, so that newer measurements do not void the approval. The digest covers only the steps
    /// that follow from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basis: Option<Value>,
}

/// [`Plan::undo`] goes further back than to the values that the planner has found, because these are
/// temporary, unverified or mistyped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Correction {
    /// The earlier requests of the requester that the plan corrects, newest first.
    pub requests: Vec<crate::RequestId>,
    /// The undo steps to the values that the planner has found.
    pub own_undo: Vec<Step>,
}

impl Flow {
    /// Returns the requirements of a step, in the order in which the runner checks them.
    pub fn requirements_of(&self, step: u32) -> impl Iterator<Item = &StepRequirement> {
        self.requirements.iter().filter(move |requirement| requirement.step == step)
    }
}

/// A condition that must be true just before each attempt of a step. Nobody can skip that step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepRequirement {
    /// An index in [`Plan::steps`].
    pub step: u32,
    pub condition: Formula,
    /// What people read if the condition is false.
    pub why: String,
}

/// When the undo steps run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UndoWhen {
    /// Undo the changes only if a person asks for it.
    #[default]
    Asked,
    /// Undo the changes after a failure, or when somebody stops the run.
    AfterFailure,
    /// The changes are temporary. Undo them after the last step, after a failure or a cancellation.
    Always,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The name that people read, such as `node-7`.
    pub name: String,
    /// Indexes in [`Plan::steps`].
    pub steps: Vec<u32>,
}

/// The condition of an `on stop` block, and its steps with their indexes.
pub type StopBlock<'a> = (Option<&'a Formula>, Vec<(u32, &'a Step)>);

/// A plan without secrets, which people can read.
pub type MaskedPlan = Plan<MaskedStep>;

/// The parts of a plan that are stored unencrypted.
#[derive(Clone, Debug, PartialEq)]
pub struct MaskedPlanWithDigest {
    pub plan: MaskedPlan,
    /// The digest of the full plan, including its secrets.
    pub digest: Digest,
}

impl<S> Plan<S> {
    /// Whether the plan injects a fault on purpose.
    pub fn is_drill(&self) -> bool {
        self.fault().is_some()
    }

    /// Whether Petrel undoes the changes when their time is over.
    pub fn is_temporary(&self) -> bool {
        self.flow.undo == UndoWhen::Always
    }

    /// Whether the plan is a temporary change or a drill. Its changes must never stay (G6).
    pub fn is_short_lived(&self) -> bool {
        self.is_temporary() || self.is_drill()
    }

    /// Whether the run records its patches as [`crate::Layers`].
    pub fn has_layers(&self) -> bool {
        self.is_short_lived() || self.flow.is_above_layers
    }

    /// Whether a change stays after the planned end of the run.
    pub fn has_lasting_part(&self) -> bool {
        let has_more_than_cap = || self.effects.iter().any(|effect| effect.fields().len() > 1);
        !self.is_short_lived() || self.flow.cap.is_some() && has_more_than_cap()
    }

    /// Returns the earlier requests that the plan corrects.
    pub fn corrected(&self) -> &[crate::RequestId] {
        self.flow.corrects.as_ref().map_or(&[], |correction| &correction.requests)
    }

    /// Whether a Helm hook of the plan runs at this event.
    pub fn has_hook(&self, event: &str) -> bool {
        let runs = |events: &[String]| events.iter().any(|one| one == event);
        self.effects.iter().any(|effect| matches!(&effect.timing, Timing::Hook(events) if runs(events)))
    }

    /// For a drill, returns the condition that is true when somebody has repaired the fault.
    pub fn fault(&self) -> Option<&Condition> {
        self.verify.conditions.iter().find(|condition| matches!(condition, Condition::Changed { .. }))
    }
}

impl<S: AsRef<Step>> Plan<S> {
    /// Returns the steps that lead back to the values which the planner has found.
    pub fn own_undo(&self) -> Vec<&Step> {
        match &self.flow.corrects {
            Some(correction) => correction.own_undo.iter().collect(),
            None => self.undo.iter().map(AsRef::as_ref).collect(),
        }
    }

    /// Whether the plan has an effect that no undo takes back.
    pub fn has_permanent_effect(&self) -> bool {
        self.blast.is_irreversible || self.blast.data_loss.is_some() || !self.permanent_steps().is_empty()
    }

    /// Returns the steps that no undo step takes back, such as deletions and commands. Includes the
    /// steps of `on stop`. Leaves out patches, because people can write the old values again.
    pub fn permanent_steps(&self) -> Vec<&Step> {
        let steps: Vec<&Step> = self.steps.iter().flat_map(|step| step.as_ref().with_inner()).collect();
        let undo = || self.undo.iter().map(AsRef::as_ref);
        let is_permanent = |(index, step): &(usize, &Step)| match step {
            Step::Delete { object, .. } => {
                !undo().chain(steps[..*index].iter().copied()).any(|other| other.creates(object))
            }
            Step::Create { .. } | Step::Helm { .. } => !undo().any(|undo| undo.has_same_target(step)),
            Step::Http { .. } => step.is_change() && !undo().any(|undo| undo.resets_all_fields_of(step)),
            Step::Drain { .. } => self.blast.pods > 0,
            Step::Exec { .. } | Step::OnHost { .. } | Step::NoUndo => true,
            _ => false,
        };
        steps.iter().copied().enumerate().filter(is_permanent).map(|(_, step)| step).collect()
    }

    /// Returns the objects whose state the plan or its run reveals. These are all objects that the
    /// planner read, or that a step changes, waits for or shows.
    pub fn objects(&self) -> BTreeSet<ObjectRef> {
        let (mut objects, mut reads) = (self.flow.reads.clone(), BTreeSet::new());
        for step in self.steps.iter().flat_map(|step| step.as_ref().with_inner()) {
            match step {
                Step::Wait { .. } | Step::Approve { .. } | Step::Notify { .. } | Step::OnStop { .. } => {
                    reads.extend(step.reads());
                }
                step => objects.extend(step.affects().into_iter().cloned()),
            }
        }
        self.flow.requirements.iter().for_each(|requirement| requirement.condition.reads(&mut reads));
        objects.extend(reads.into_iter().filter_map(|read| match read {
            Read::Object(object) | Read::Users(object) => Some(object),
            _ => None,
        }));
        objects
    }

    /// Returns the [`Target::key`] of the target and of each object that the steps change. Omits
    /// objects that are only determined during the run.
    pub fn changed(&self) -> BTreeSet<String> {
        let changes = self.steps.iter().flat_map(|step| step.as_ref().changes());
        let objects = changes.map(|object| Target {
            namespace: object.namespace.clone(),
            kind: object.kind.clone(),
            name: object.name.clone(),
            ..self.target.clone()
        });
        objects.chain([self.target.clone()]).map(|target| target.key()).collect()
    }

    pub fn step(&self, phase: Phase, index: u32) -> Option<&Step> {
        let index = index as usize;
        match phase {
            Phase::Undo => self.undo.get(index).map(AsRef::as_ref),
            Phase::Stop => self.steps.iter().flat_map(|step| step.as_ref().with_inner().skip(1)).nth(index),
            _ => self.steps.get(index).map(AsRef::as_ref),
        }
    }

    /// Returns the `on stop` blocks to execute if the run ends now, last block first. A block
    /// applies once its `OnStop` step is done, unless the run is complete. In a `for each`, it also
    /// applies once the earlier steps of its item are done. Step indexes refer to [`Phase::Stop`].
    pub fn on_stop(&self, records: &[StepRecord]) -> Vec<StopBlock<'_>> {
        let is = |state: StepState, index: u32| {
            records.iter().any(|one| (one.phase, one.index, one.state) == (Phase::Act, index, state))
        };
        let is_item_done = |index: u32| {
            self.steps_before_on_stop(index)
                .is_some_and(|steps| steps.into_iter().all(|step| is(StepState::Done, step)))
        };
        let (mut passed, mut first) = (Vec::new(), 0);
        if (0..self.steps.len() as u32)
            .all(|index| is(StepState::Done, index) || is(StepState::Skipped, index))
        {
            return passed;
        }
        for (index, step) in (0..).zip(&self.steps) {
            let Step::OnStop { when, steps } = step.as_ref() else { continue };
            if is(StepState::Done, index) || is_item_done(index) {
                passed.push((when.as_ref(), (first..).zip(steps).collect()));
            }
            first += steps.len() as u32;
        }
        passed.reverse();
        passed
    }

    /// Returns the earlier steps of the `for each` item of the `OnStop` step at `index`. A loop
    /// with two items at once has the order `A1 A2 stop1 stop2`. Returns `None` for other orders,
    /// for example if these steps belong to an earlier loop.
    fn steps_before_on_stop(&self, index: u32) -> Option<Vec<u32>> {
        let is_marker = |step: &u32| self.step(Phase::Act, *step).is_some_and(Step::is_marker);
        let is_in_loop = |step: u32| self.flow.items.iter().any(|item| item.steps.contains(&step));
        let own = self.flow.items.iter().filter(|item| item.steps.contains(&index));
        let own = own.flat_map(|item| item.steps.iter().copied());
        let earlier: Vec<u32> = own.filter(|step| *step < index && !is_marker(step)).collect();
        let between = *earlier.iter().max()?..index;
        let ends_with_markers = between.clone().map(|step| is_marker(&step)).is_sorted();
        (ends_with_markers && between.into_iter().all(is_in_loop)).then_some(earlier)
    }

    /// Returns how long verification may take without progress.
    pub fn verification_timeout(&self) -> SignedDuration {
        SignedDuration::from_secs(i64::from(self.verify.within_s))
    }

    /// Returns how long a temporary change lasts. Returns `None` for any other plan.
    pub fn temporary_for(&self) -> Option<SignedDuration> {
        let Step::Wait { conditions, within_s } = self.steps.last()?.as_ref() else { return None };
        let is_pause = matches!(conditions.as_slice(), [Condition::Live { until: None, fails: None, .. }]);
        (self.flow.undo == UndoWhen::Always && is_pause)
            .then(|| SignedDuration::from_secs((*within_s).into()))
    }

    /// Returns when a temporary change ends. Returns `None` unless the run has reached its last
    /// step, which waits for that time.
    pub fn temporary_until(&self, records: &[StepRecord]) -> Option<Timestamp> {
        let duration = self.temporary_for()?;
        let last = (Phase::Act, self.steps.len() - 1, StepState::Intended);
        let begun =
            records.iter().find(|record| (record.phase, record.index as usize, record.state) == last)?;
        // An outage of Petrel after the change must not prolong it without limit.
        let latest_start = self.check_deadline(records).unwrap_or(Timestamp::MAX);
        Some(begun.intended_at.min(latest_start) + duration)
    }

    /// Returns when the check of a temporary change is due, counted from its patch. Returns `None`
    /// unless a patch and its check come right before the plan's last step.
    fn check_deadline(&self, records: &[StepRecord]) -> Option<Timestamp> {
        let steps = self.steps.iter().map(AsRef::as_ref).enumerate().rev().skip(1);
        let mut steps = steps.filter(|(_, step)| !matches!(step, Step::Unblock { .. }));
        let (_, Step::Wait { conditions, within_s }) = steps.next()? else { return None };
        let (index, Step::Patch { .. }) = steps.next()? else { return None };
        let patch =
            records.iter().find(|record| (record.phase, record.index as usize) == (Phase::Act, index))?;
        let is_check = !conditions.iter().any(|condition| matches!(condition, Condition::Live { .. }));
        is_check.then(|| patch.intended_at + SignedDuration::from_secs((*within_s).into()))
    }

    /// Returns the indexes of the undo steps for the changes that the run has made, according to
    /// its `records`.
    pub fn undoable(&self, records: &[StepRecord]) -> Vec<usize> {
        // A change with an unknown result may have happened, so it counts as done.
        let done = |index: usize| {
            records.iter().any(|record| {
                record.phase == Phase::Act
                    && record.index as usize == index
                    && matches!(record.state, StepState::Done | StepState::Unknown)
            })
        };
        // Undo steps are in reverse order: the first `NoUndo` marker in `undo` matches the last
        // marker in `steps`.
        let mut markers =
            (0..self.steps.len()).rev().filter(|index| matches!(self.steps[*index].as_ref(), Step::NoUndo));
        let end = self
            .undo
            .iter()
            .position(|step| matches!(step.as_ref(), Step::NoUndo) && markers.next().is_some_and(done))
            .unwrap_or(self.undo.len());
        let taken = (0..self.steps.len()).filter(|index| done(*index));
        let taken: Vec<&Step> = taken.map(|index| self.steps[index].as_ref()).collect();
        let is_needed = |index: &usize| {
            taken.iter().any(|taken| self.takes_back(self.undo[*index].as_ref(), taken))
                && self.call_of_undo(*index).is_none_or(done)
        };
        (0..end).filter(is_needed).collect()
    }

    /// Returns the index of the service call that the undo step at `index` belongs to. That is
    /// known only if each call of its address has its own undo step. These are in reverse order.
    fn call_of_undo(&self, index: usize) -> Option<usize> {
        let undo = Some(self.undo[index].as_ref()).filter(|undo| matches!(undo, Step::Http { .. }))?;
        let at_address = |steps: &[S]| -> Vec<usize> {
            (0..steps.len()).filter(|index| undo.has_same_target(steps[*index].as_ref())).collect()
        };
        let (calls, undos) = (at_address(&self.steps), at_address(&self.undo));
        if calls.len() != undos.len() {
            return None;
        }
        undos.into_iter().zip(calls.into_iter().rev()).find(|(own, _)| *own == index).map(|(_, call)| call)
    }

    /// Whether the step `undo` reverts the change of the step `done`.
    pub fn takes_back(&self, undo: &Step, done: &Step) -> bool {
        if !undo.has_same_target(done) {
            return false;
        }
        if undo.shares_fields(done) {
            return true;
        }
        // A service can have many settings at one address. A call and an undo without a common
        // field belong together only if neither has another partner at this address.
        let is_pair = |undo: &Step, step: &Step| undo.has_same_target(step) && undo.shares_fields(step);
        let has_own_undo = self.undo.iter().any(|other| is_pair(other.as_ref(), done));
        let has_own_call =
            self.steps.iter().map(AsRef::as_ref).any(|step| step != undo && is_pair(undo, step));
        !has_own_undo && !has_own_call
    }
}

impl MaskedPlan {
    /// Removes the parts that can be as large as the changed objects: the previous values, the
    /// effects, a long diff, and the bodies of patches and creations. The objects of all steps remain.
    pub fn into_outline(mut self) -> MaskedPlan {
        for MaskedStep(step) in self.steps.iter_mut().chain(&mut self.undo) {
            if let Step::Patch { body, .. } | Step::Create { body, .. } | Step::Subresource { body, .. } =
                step
            {
                *body = Value::Null;
            }
        }
        self.flow.corrects.iter_mut().for_each(|correction| correction.own_undo.clear());
        if self.diff.len() > MAX_OUTLINE_DIFF {
            self.diff = "(too long for a list; read the request)".into();
        }
        MaskedPlan { prior: Value::Null, effects: Vec::new(), ..self }
    }
}

impl Plan {
    /// Returns the parts of the plan that may be stored unencrypted. `hide` replaces the secrets in
    /// a JSON value and keeps its structure.
    pub fn masked(&self, keys: &Keys, hide: impl Fn(&mut Value)) -> MaskedPlanWithDigest {
        let copies = self.copies();
        let [hide_old, hide_new] = [&copies.old, &copies.new].map(|marked| {
            let hide = &hide;
            move |value: &mut Value| {
                marked.hide(value);
                hide(value);
            }
        });
        let (old, mask) = (Mask(&hide_old), Mask(&hide_new));
        let mut flow = Flow { basis: None, ..self.flow.clone() };
        flow.corrects.iter_mut().flat_map(|one| &mut one.own_undo).for_each(|step| *step = old.step(step));
        flow.requirements.iter_mut().for_each(|one| one.condition = mask.formula(&one.condition));
        let without_copies =
            |one: &MaskedEffect| MaskedEffect { copies: SecretCopies::default(), ..one.clone() };
        let plan = MaskedPlan {
            action: self.action.clone(),
            parameters: self.parameters.clone(),
            target: self.target.clone(),
            resource_version: self.resource_version.clone(),
            summary: self.summary.clone(),
            steps: self.steps.iter().map(|step| MaskedStep(mask.step(step))).collect(),
            diff: self.diff.clone(),
            effects: self.effects.iter().map(without_copies).collect(),
            image_change: self.image_change.clone(),
            blast: self.blast.clone(),
            risk: self.risk,
            prior: old.value(self.prior.clone()),
            undo: self.undo.iter().map(|step| MaskedStep(old.step(step))).collect(),
            flow,
            verify: Verify {
                conditions: self.verify.conditions.iter().map(|one| mask.condition(one)).collect(),
                within_s: self.verify.within_s,
            },
        };
        MaskedPlanWithDigest { plan, digest: self.digest(keys) }
    }

    /// Returns the previous values without the copies of secrets. The usual masking hides the rest.
    pub fn prior_without_copies(&self) -> Value {
        let mut prior = self.prior.clone();
        self.copies().old.hide(&mut prior);
        prior
    }

    fn copies(&self) -> SecretCopies {
        SecretCopies::union(self.effects.iter().map(|effect| &effect.copies))
    }

    /// Returns the digest that an approval is bound to (G3). It covers the target, the steps, the
    /// changes, the undo steps and the conditions.
    ///
    /// The digest ignores details that can differ for the same change: the `resourceVersion`, the
    /// impact, the wording, and the diff's line numbers and context. It is keyed, because people
    /// who see it could otherwise brute-force a short secret.
    pub fn digest(&self, keys: &Keys) -> Digest {
        let signature = keys.sign(DIGEST, &self.approval_hash());
        let tag = signature.rsplit(':').next().and_then(|tag| tag.parse().ok());
        tag.expect("a signature ends with 64 hexadecimal digits")
    }

    /// Whether any key of the key file produces this digest for this plan.
    pub fn has_digest(&self, digest: &Digest, keys: &Keys) -> bool {
        let approved = self.approval_hash();
        keys.ids().iter().any(|id| keys.verify(DIGEST, &approved, &format!("{id}:{digest}")))
    }

    /// Returns a hash of everything that an approval covers.
    fn approval_hash(&self) -> String {
        let mut approved = json!({
            "action": self.action,
            "parameters": self.parameters,
            "target": self.target,
            "steps": self.steps,
            "changes": changed_lines(&self.diff),
            "prior": self.prior,
            "undo": self.undo,
            "verify": self.verify.conditions,
        });
        let flow = Flow { basis: None, ..self.flow.clone() };
        if flow != Flow::default() {
            approved["flow"] = json!(flow);
        }
        hex::encode(hash(&approved))
    }
}

/// Returns the removed and added lines of a diff, without line numbers and unchanged lines.
fn changed_lines(diff: &str) -> Vec<&str> {
    diff.lines().filter(|line| !line.starts_with([' ', '@'])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examples::test_keys;
    use crate::{PatchKind, examples};

    #[test]
    fn the_undo_of_a_call_is_needed_even_if_it_has_the_fields_of_a_later_call() {
        let put = |body| Step::Http {
            method: "PUT".into(),
            address: crate::Formula::Value("es/settings".into()),
            body,
            answer: None,
        };
        let plan = Plan {
            steps: vec![put(json!({"a": 1})), put(json!({"a": 2, "b": 1}))],
            undo: vec![put(json!({"a": 1})), put(json!({"a": 0, "b": 0}))],
            ..examples::plan("checkout")
        };
        let first_call = StepRecord {
            phase: Phase::Act,
            index: 0,
            state: StepState::Done,
            intent: json!({}),
            outcome: None,
            intended_at: examples::NOW,
            ended_at: None,
        };
        assert_eq!(plan.undoable(&[first_call]), [1]);
    }

    #[test]
    fn the_digest_covers_exactly_the_approved_parts() {
        let plan = examples::plan("checkout");
        let same = Plan {
            resource_version: "999".into(),
            summary: "said otherwise".into(),
            image_change: Some(ImageChange { old: "app:1".into(), new: "app:2".into() }),
            blast: BlastRadius { pods: 7, ..plan.blast.clone() },
            ..plan.clone()
        };
        let keys = test_keys();
        assert_eq!(plan.digest(&keys), same.digest(&keys));
        assert!(json!(plan).get("image_change").is_none(), "older plans keep their stored form");
        assert_eq!(json!(plan)["blast"]["total_pods"], 3);

        let mut others = vec![plan.clone(); 9];
        others[0].action = "restart".into();
        others[1].parameters = json!({"replicas": 7});
        others[2].target.uid = Some("another".into());
        others[3].steps.clear();
        others[4].diff.push_str("+  paused: true\n");
        others[5].prior = json!({"replicas": 4});
        others[6].undo.clear();
        others[7].verify.conditions.clear();
        others[8].flow.may_fail = 1;
        for other in others {
            assert_ne!(plan.digest(&keys), other.digest(&keys), "{other:?}");
        }
    }

    #[test]
    fn the_digest_ignores_unchanged_lines_and_line_numbers() {
        let keys = test_keys();
        let with = |diff: &str| Plan { diff: diff.into(), ..examples::plan("checkout") }.digest(&keys);
        let before = with(
            "--- before\n+++ after\n@@ -7,3 +7,3 @@\n   paused: false\n-  replicas: 3\n+  replicas: 6\n",
        );
        let labelled =
            with("--- before\n+++ after\n@@ -8,3 +8,3 @@\n   team: shop\n-  replicas: 3\n+  replicas: 6\n");
        let other = with(
            "--- before\n+++ after\n@@ -7,3 +7,3 @@\n   paused: false\n-  replicas: 4\n+  replicas: 6\n",
        );
        assert_eq!(before, labelled);
        assert_ne!(before, other);
    }

    #[test]
    fn a_digest_needs_a_key_and_outlives_its_rotation() {
        let (old, new) = (Keys::generate(), Keys::generate());
        let [before, after, done] =
            [old.clone(), format!("{new}{old}"), new].map(|file| Keys::parse(&file).unwrap());
        let plan = examples::plan("checkout");
        let digest = plan.digest(&before);
        assert!(plan.has_digest(&digest, &after));
        assert!(!plan.has_digest(&digest, &done), "nobody can check a guess without the key");
        let other = Plan { prior: json!({"replicas": 4}), ..plan };
        assert!(!other.has_digest(&digest, &after));
    }

    #[test]
    fn the_shown_copy_of_a_plan_contains_no_secret() {
        let secret = || json!({"token": "swordfish"});
        let mut plan = examples::plan("checkout");
        let object = plan.steps[0].object().unwrap().clone();
        let container = "app".to_string();
        let command = ["sh", "-c", "swordfish"].map(String::from).to_vec();
        plan.steps.extend([
            Step::Create { object: object.clone(), body: secret() },
            Step::Patch { object: object.clone(), kind: PatchKind::Merge, body: secret() },
            Step::Exec { object: object.clone(), container, command },
            Step::Subresource {
                object: object.clone(),
                name: "status".into(),
                kind: PatchKind::Merge,
                body: secret(),
            },
            Step::Wait {
                conditions: vec![Condition::Live {
                    until: Some(Formula::Value(secret())),
                    fails: Some(Formula::Value(secret())),
                    show: Some(Formula::Value(secret())),
                }],
                within_s: 60,
            },
            Step::Approve { groups: Vec::new(), show: secret(), within_s: 60 },
            Step::Http {
                method: "PUT".into(),
                address: Formula::Value("es/_security/user/ann?token=swordfish".into()),
                body: secret(),
                answer: None,
            },
            Step::OnHost { node: object.clone(), command: vec!["swordfish".into()], at_once: 1 },
            Step::OnStop {
                when: Some(Formula::Value(secret())),
                steps: vec![Step::Notify { room: "#ops".into(), text: secret() }],
            },
        ]);
        plan.undo = plan.steps.clone();
        plan.prior = secret();
        let pointer = "/spec".to_string();
        plan.verify.conditions = vec![
            Condition::Field { object: object.clone(), pointer: pointer.clone(), equals: secret() },
            Condition::Changed { object, pointer, from: secret() },
        ];
        let shown = plan.masked(&test_keys(), |value| {
            *value = serde_json::from_str(&value.to_string().replace("swordfish", "(hidden)")).unwrap();
        });
        let text = serde_json::to_string(&shown.plan).unwrap();
        assert!(!text.contains("swordfish"), "{text}");
        assert_eq!(text.matches("(hidden)").count(), 29, "{text}");
        assert_eq!(shown.digest, plan.digest(&test_keys()));
    }
}
