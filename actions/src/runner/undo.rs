//! Restores the previous state of objects, if nobody else has changed them since (G7).

use super::attempt::recorded_why;
use super::condition;
use super::condition::{ConditionState, LastWrites, VerifyOutcome};
use super::messages::NOT_UNDONE;
use super::step::UNSCALED;
use crate::gitops;
use crate::objects::WORKLOADS;
use crate::runner::attempt::{Attempt, ObjectState, StepResult, UndoReason, backoff};
use crate::runner::effect::{Intent, StepOutcome};
use crate::runner::lease::{Exit, Result};
use crate::runner::{effect, messages};
use jiff::{SignedDuration, Timestamp};
use ledger::{Condition, Ended, ObjectRef, Phase, RunFailure, Step, StepRecord, StepState, UndoCause};
use serde_json::{Value, json};

/// How long to wait until a resumed GitOps tool has synced.
const SYNCS_WITHIN: SignedDuration = SignedDuration::from_secs(60);
/// How long the end of a drill waits for a repair that is still running.
const REPAIR_ENDS_WITHIN: SignedDuration = SignedDuration::from_mins(30);

/// The current state of the object that an undo step restores.
enum Now {
    /// The object is as this run's last step left it.
    Unchanged(Value),
    Missing,
    /// Somebody else has already done what the undo step does.
    Restored,
    /// This run has not changed the object.
    Untouched,
    /// The object must not be restored, for this reason.
    Changed(String),
    /// The change remains, and Petrel cannot undo it, for this reason.
    Stuck(String),
    /// It is unknown whether this run's last step has changed the object.
    Unclear(String),
}

pub(super) enum Undone {
    Done,
    /// There is nothing to restore, for this reason.
    Needless(String),
    /// There is nothing to restore, because the object no longer exists.
    Gone,
    Refused(String),
    /// The cluster did not answer, or did not accept the undo step.
    Failed(String),
    Unknown(String),
    /// People must decide whether to undo the change. The text says why.
    Undecided(String),
}

impl From<StepResult> for Undone {
    fn from(result: StepResult) -> Undone {
        match result {
            StepResult::Unknown(why) => Undone::Unknown(why),
            StepResult::Failed(why) => Undone::Failed(why),
            result => result.failure_reason().map_or(Undone::Done, Undone::Refused),
        }
    }
}

/// The results of all undo steps of a run.
#[derive(Default)]
struct UndoResults {
    done: Vec<Step>,
    /// Why steps had nothing to restore.
    needless: Vec<String>,
    /// The objects that no longer exist.
    gone: Vec<ObjectRef>,
    /// Why steps were refused or have failed.
    refused: Vec<String>,
    has_failed: bool,
    /// The index of the first step whose result is unknown, with the reason.
    unknown: Option<(u32, String)>,
}

impl Attempt<'_> {
    /// Undoes the changes of this run, and returns the result of the run.
    /// If one undo step is not possible, the others still run.
    #[tracing::instrument(level = "debug", skip_all)]
    pub async fn undo(&mut self, reason: UndoReason) -> Result<Exit> {
        // If a cancellation caused this undo, it must not also stop the verification of the undo.
        let may_cancel = self.lease.cancelled().is_none();
        // Detect the planned end of a temporary change, where having nothing to undo is a success.
        // Check the signed step records too, because the stored reason is not signed (G10).
        let on_time = reason.cause == UndoCause::TimeIsOver && self.is_temporary() && self.has_acted();
        let mut results = UndoResults::default();
        if !on_time {
            results.refused.extend(Box::pin(self.clean_up()).await?);
        }
        self.is_undoing = true;
        self.undo_all(&reason, &mut results).await?;
        if let Some(ended) = self.incomplete_undo(&reason, &results, on_time) {
            return Ok(Exit::Ended(ended));
        }
        let trouble = self.verify_undo(&results.done, may_cancel).await?;
        if let Some(paused) = self.paused_with_change(&results.done).await? {
            let because = messages::plain(&reason.text);
            let note = format!(
                "{because}. {NOT_UNDONE}: {paused} is paused. Its template is restored, but its pods keep the change until somebody resumes it."
            );
            return Ok(Exit::Ended(Ended::With(RunFailure::UndoFailed, note)));
        }
        let (plan, is_healthy) = (self.plan(), trouble.is_none());
        // A drill that nobody repairs fails its verification, which is a normal end.
        let is_unverified = reason.cause == UndoCause::VerificationFailed && plan.fault().is_none();
        let note = messages::rolled_back(plan, reason.cause, &reason.text, trouble);
        Ok(Exit::Ended(match (is_unverified, is_healthy) {
            (_, true) if on_time => Ended::Succeeded,
            (true, true) => Ended::With(RunFailure::UnverifiedUndone, note),
            (true, false) => Ended::With(RunFailure::UnverifiedUnhealthy, note),
            (false, _) => Ended::RolledBack(note),
        }))
    }

    /// Executes the undo steps of all changes that this run has made, and adds to `results`.
    async fn undo_all(&mut self, reason: &UndoReason, results: &mut UndoResults) -> Result<()> {
        let plan = self.plan();
        let (ledger, request) = (&self.runner.ledger, self.request().id);
        let is_merged = self.is_temporary() && self.lease.write(|| ledger.is_merged(request)).await?;
        let mut begun = self.claim.run.phase == Phase::Undo;
        let mut undecided = Vec::new();
        for index in plan.undoable(&self.records) {
            let step = &plan.undo[index];
            if is_merged && step.object().is_some() {
                results.needless.push("the manifests contain the change now".into());
                continue;
            }
            match Box::pin(self.undo_one(index as u32, step, reason, &mut begun)).await? {
                Undone::Done => results.done.push(step.clone()),
                Undone::Needless(why) => results.needless.push(why),
                Undone::Gone => {
                    results.gone.extend(step.object().cloned());
                    results.needless.push(format!("{} no longer exists", name(step)));
                }
                Undone::Refused(why) => results.refused.push(why),
                Undone::Failed(why) => {
                    results.has_failed = true;
                    results.refused.push(why);
                }
                Undone::Unknown(why) => {
                    results.unknown.get_or_insert((index as u32, why));
                }
                Undone::Undecided(why) => undecided.push((index as u32, why)),
            }
        }
        for (index, why) in undecided {
            results.refused.push(self.ask_to_overwrite(index, why).await?);
        }
        Ok(())
    }

    /// Returns the end of a run whose undo is incomplete, or `None` if the undo is complete.
    fn incomplete_undo(&self, reason: &UndoReason, results: &UndoResults, on_time: bool) -> Option<Ended> {
        let (plan, because) = (self.plan(), reason.text.as_str());
        let UndoResults { done, needless, gone, refused, has_failed, unknown } = results;
        if let Some((index, why)) = unknown {
            let key = effect::step_key(self.request(), Phase::Undo, *index);
            let words = messages::unknown(plan, Phase::Undo, &self.records, *index, &key, why);
            let because = messages::plain(because);
            return Some(Ended::Unknown(format!("{because}. While undoing, {words}")));
        }
        // Report an unknown result if the undo failed and the change itself may not have happened.
        // Temporary changes and drills are always reported as "Not undone" instead.
        if *has_failed
            && !self.must_undo()
            && let Some(note) = messages::unknown_and_undo_failed(plan, &self.records, because, refused)
        {
            return Some(Ended::Unknown(note));
        }
        if refused.is_empty() && (on_time || !done.is_empty()) {
            return None;
        }
        if refused.is_empty() && self.has_only_patched(gone) {
            return Some(Ended::Failed(messages::gone(because, needless)));
        }
        let reasons = if refused.is_empty() { needless } else { refused };
        let note = match done.len() {
            0 => messages::not_undone(plan, &self.records, because, reasons),
            count => messages::undone_in_part(plan, &self.records, because, count, reasons),
        };
        Some(match reason.cause {
            _ if *has_failed => Ended::With(RunFailure::UndoFailed, note),
            UndoCause::VerificationFailed => Ended::With(RunFailure::Unverified, note),
            _ => Ended::Failed(note),
        })
    }

    /// Waits for the rollouts that the undo steps have started. Returns the problem, if any.
    async fn verify_undo(&self, done: &[Step], may_cancel: bool) -> Result<Option<String>> {
        // Wait for the sync, but ignore its result, because some applications are never in sync.
        let resumed: Vec<Condition> = done.iter().filter_map(gitops::has_synced).collect();
        if !resumed.is_empty() {
            self.watch(&resumed, Timestamp::now() + SYNCS_WITHIN, false).await?;
        }
        let until = Timestamp::now() + self.verified_within();
        Ok(match self.watch(&rollouts(done), until, may_cancel).await? {
            VerifyOutcome::Fails(trouble) | VerifyOutcome::Unknown(trouble) => Some(trouble),
            VerifyOutcome::Reverted(tool) => Some(format!("{tool} has overwritten the undo")),
            VerifyOutcome::Cancelled(by) => {
                Some(self.name_of(&by).await + " stopped the check of the rollout")
            }
            VerifyOutcome::Holds => None,
        })
    }

    /// Returns the name of a paused Deployment whose pods do not get the restored template.
    async fn paused_with_change(&self, undone: &[Step]) -> Result<Option<String>> {
        for step in undone {
            if matches!(step, Step::Patch { body, .. } if body.pointer("/spec/template").is_some())
                && let ObjectState::Object(seen) = self.read(step).await?
                && seen["spec"]["paused"] == true
                && seen["status"]["updatedReplicas"].as_u64() < seen["status"]["replicas"].as_u64()
            {
                return Ok(Some(name(step)));
            }
        }
        Ok(None)
    }

    async fn undo_one(
        &mut self,
        index: u32,
        step: &Step,
        reason: &UndoReason,
        begun: &mut bool,
    ) -> Result<Undone> {
        if matches!(step, Step::Http { .. }) {
            return Box::pin(self.undo_setting(index, step, reason, begun)).await;
        }
        let record = self.record(Phase::Undo, index);
        let taken = match record.map(|record| record.state) {
            Some(StepState::Done | StepState::Skipped) => StepResult::Done,
            Some(StepState::Intended) if step.is_outside() => {
                Box::pin(self.outside(Phase::Undo, index, step)).await?
            }
            Some(StepState::Intended) => Box::pin(self.rescue(Phase::Undo, index, step)).await?,
            // An earlier worker crashed after it stored the outcome, and before the run ended.
            Some(StepState::Failed) => StepResult::Failed(recorded_why(record)),
            Some(StepState::Unknown) => StepResult::Unknown(recorded_why(record)),
            // Run undo steps for outside tools without checking for changes by others. For example,
            // a paused GitOps tool must always resume.
            None if step.is_outside() => {
                self.begin_undo(reason, begun).await?;
                self.intend_outside(Phase::Undo, index).await?;
                Box::pin(self.outside(Phase::Undo, index, step)).await?
            }
            None => return self.restore_object(index, step, reason, begun).await,
        };
        Ok(taken.into())
    }

    /// Executes an undo step for the first time, unless somebody else has changed its object.
    async fn restore_object(
        &mut self,
        index: u32,
        step: &Step,
        reason: &UndoReason,
        begun: &mut bool,
    ) -> Result<Undone> {
        let (mut backoff, give_up) = (backoff(), Timestamp::now() + REPAIR_ENDS_WITHIN);
        let ended = loop {
            let is_repairing = self.is_drill_under_repair().await?;
            match self.untouched(step).await? {
                // Wait until the request that repairs the drill's fault has ended.
                // If that request fails, its undo brings the fault back.
                Now::Changed(_) if is_repairing && Timestamp::now() < give_up => {}
                Now::Changed(_) if is_repairing => {
                    break Undone::Failed(format!(
                        "another request is still changing {}, and its undo would bring the fault back",
                        name(step)
                    ));
                }
                Now::Unchanged(seen) => {
                    self.begin_undo(reason, begun).await?;
                    match self.first_try(Phase::Undo, index, step, Some(&seen)).await? {
                        // Somebody changed the object just now, so read it again.
                        StepResult::Conflict(_) => {}
                        taken => return Ok(taken.into()),
                    }
                }
                // Somebody has already deleted the object that this run created.
                Now::Missing if self.plan().fault().is_none() && matches!(step, Step::Delete { .. }) => {
                    break Undone::Done;
                }
                Now::Missing => break Undone::Gone,
                Now::Restored => break Undone::Done,
                Now::Untouched => {
                    break Undone::Needless(format!("{} was not changed by this run", name(step)));
                }
                Now::Changed(why) => break Undone::Refused(why),
                Now::Stuck(why) => break Undone::Failed(why),
                Now::Unclear(why) => break Undone::Unknown(why),
            }
            self.lease.pause(backoff.next()).await?;
        };
        if self.record(Phase::Undo, index).is_some() {
            let why = StepOutcome::because("the object was changed by someone else");
            self.finish(Phase::Undo, index, StepState::Failed, &why).await?;
        }
        Ok(ended)
    }

    /// Returns true if each change of this run was a patch of one of these objects.
    fn has_only_patched(&self, objects: &[ObjectRef]) -> bool {
        let taken =
            self.records.iter().filter(|one| matches!(one.state, StepState::Done | StepState::Unknown));
        let mut changes = taken.map(|record| self.step_of(record)).filter(|step| step.is_change());
        !objects.is_empty()
            && changes.all(|step| {
                matches!(step, Step::Patch { object, .. } if objects.iter().any(|one| one.is_same(object)))
            })
    }

    /// Returns true if this run is a drill, and another request is running on its target.
    async fn is_drill_under_repair(&self) -> Result<bool> {
        if self.plan().fault().is_none() {
            return Ok(false);
        }
        let (ledger, request) = (&self.runner.ledger, self.request());
        let others = self.lease.write(|| ledger.running_beside(request.id, &request.plan.target)).await?;
        Ok(!others.is_empty())
    }

    pub async fn begin_undo(&self, reason: &UndoReason, begun: &mut bool) -> Result<()> {
        if !std::mem::replace(begun, true) {
            let (ledger, fence) = (&self.runner.ledger, self.lease.fence());
            self.lease
                .write(|| ledger.begin_undo(fence, reason.cause, &reason.text, Timestamp::now()))
                .await?;
        }
        Ok(())
    }

    /// Checks whether somebody has changed the object of an undo step since this run's last step.
    async fn untouched(&self, step: &Step) -> Result<Now> {
        let Some(object) = step.object() else { return Ok(Now::Missing) };
        let what = name(step);
        let unclear = self.touches(object).any(|record| record.state == StepState::Unknown);
        let seen = match self.read(step).await? {
            ObjectState::Object(seen) => seen,
            ObjectState::Missing => return Ok(Now::Missing),
            ObjectState::Unreadable(why) if unclear => return Ok(Now::Unclear(why)),
            ObjectState::Unreadable(why) => {
                return Ok(Now::Stuck(format!("{what} cannot be read ({why})")));
            }
        };
        if let Some(fault) = self.plan().fault() {
            // A drill restores only what it broke, whatever else has changed.
            return Ok(match condition::look(fault, Some(&seen), None) {
                ConditionState::Holds => {
                    Now::Changed("somebody has already changed what the drill broke".into())
                }
                ConditionState::Fails(why) => Now::Changed(why),
                ConditionState::Waiting(_) | ConditionState::Inconclusive(_) => Now::Unchanged(seen),
            });
        }
        // Somebody has uncordoned the node, which is also a way to stop a drain.
        if matches!(step, Step::Patch { body, .. } if *body == json!({"spec": {"unschedulable": null}}))
            && seen["spec"]["unschedulable"] != true
        {
            return Ok(Now::Restored);
        }
        // A temporary change can last for hours, so others may have changed other fields.
        // Compare only the values that Petrel wrote.
        let newest = self.touches(object).next().map(|record| self.step_of(record));
        if self.is_temporary() {
            let is_same = object.uid.as_deref().is_none_or(|uid| effect::uid(&seen) == Some(uid));
            match (is_same, newest.is_some_and(|wrote| effect::has_values(wrote, &seen))) {
                (true, true) => return Ok(Now::Unchanged(seen)),
                (true, false) if effect::has_values(step, &seen) => return Ok(Now::Untouched),
                (false, true) => {
                    return Ok(Now::Stuck(format!(
                        "somebody has created {what} again, with the temporary values"
                    )));
                }
                (_, false) if newest.is_some_and(|wrote| effect::has_some_values(wrote, step, &seen)) => {
                    return Ok(Now::Stuck(format!(
                        "somebody has changed some of the temporary values of {what}, and the others remain. Restore only those"
                    )));
                }
                // The object was deleted, and a new one of the same name does not have the change.
                (false, false) if effect::has_values(step, &seen) => return Ok(Now::Missing),
                _ => {}
            }
        }
        Ok(match self.is_as_left(step, object, &seen) {
            Some(true) => Now::Unchanged(seen),
            Some(false) => {
                Now::Changed(format!("someone or something else has changed {what} in the meantime"))
            }
            None => Now::Untouched,
        })
    }

    /// Returns true if the object is as this run's last step left it.
    /// Returns `None` if this run has not changed it.
    fn is_as_left(&self, step: &Step, object: &ObjectRef, seen: &Value) -> Option<bool> {
        let is_part = |step: &Step| matches!(step, Step::Subresource { .. });
        if is_part(step) {
            let mut ours =
                self.touches(object).map(|record| self.step_of(record)).filter(|step| is_part(step));
            return ours.next().map(|wrote| effect::has_values(wrote, seen));
        }
        // If the result of a step is unknown, look for the step's key on the object to see whether
        // the change happened.
        let outcome = |record: &StepRecord| {
            let key = effect::step_key(self.request(), record.phase, record.index);
            match record.state {
                StepState::Done => Some((key, StepOutcome::of(record)?)),
                _ if effect::has_key(seen, &key) => {
                    let intent: Intent = serde_json::from_value(record.intent.clone()).ok()?;
                    Some((
                        key,
                        StepOutcome::read_back(self.step_of(record), &intent, Some(seen), Timestamp::now()),
                    ))
                }
                _ => None,
            }
        };
        let mut newest: StepOutcome = self.touches(object).find_map(outcome)?.1;
        // Allow the undo if only the replicas have changed since, for example by an autoscaler, and
        // the undo step does not set them.
        let is_same =
            newest.unscaled.as_deref().zip(effect::unscaled(seen)).is_some_and(|(signature, spec)| {
                self.runner.ledger.keys().verify(UNSCALED, &spec, signature)
            });
        let keeps_replicas =
            matches!(step, Step::Patch { body, .. } if !body.to_string().contains("replicas"));
        // Also accept a new generation if the spec is unchanged, because a new annotation raises
        // the generation of a Deployment too.
        let has_same_replicas =
            newest.replicas.is_some() && newest.replicas == seen["spec"]["replicas"].as_i64();
        // A workload without replicas was stopped on purpose, so Petrel leaves it alone.
        let is_autoscaled = effect::is_scaled(seen) && seen["spec"]["replicas"] != 0;
        if is_same && (has_same_replicas || keeps_replicas && is_autoscaled) {
            newest.generation = effect::generation(seen);
        }
        // Changes of subresources leave no key, so take the key of the newest other change.
        let (key, _) =
            self.touches(object).filter(|record| !is_part(self.step_of(record))).find_map(outcome)?;
        Some(effect::unchanged_since(&newest, &key, Some(seen)))
    }

    /// Returns the tool, such as Argo CD, that has overwritten this run's last change of an object.
    /// Returns `None` for a drill, where overwriting the fault counts as a repair.
    pub fn reverted_by(&self, object: &ObjectRef, seen: &Value) -> Option<&'static str> {
        let step = self.step_of(self.touches(object).next()?);
        let is_changed = self.plan().fault().is_none() && self.is_as_left(step, object, seen) == Some(false);
        is_changed.then(|| gitops::reverted_by(step, seen)).flatten()
    }

    /// Returns true if somebody else has overwritten this run's last patch of a workload, so that
    /// its rollout cannot verify the run. Ignores temporary changes, and patches of the replicas,
    /// which autoscalers change.
    pub fn is_overwritten(&self, object: &ObjectRef, seen: &Value) -> bool {
        let Some(step) = self.touches(object).next().map(|record| self.step_of(record)) else { return false };
        self.is_lasting()
            && WORKLOADS.contains(&object.kind.as_str())
            && matches!(step, Step::Patch { body, .. } if !body.to_string().contains("replicas"))
            && self.is_as_left(step, object, seen) == Some(false)
            && !effect::has_values(step, seen)
    }

    /// Returns true if somebody else has scaled a workload to 0 since this run's last change of it.
    /// Its rollout is then complete, although no pod runs the change.
    pub fn is_scaled_to_zero(&self, object: &ObjectRef, seen: &Value) -> bool {
        let newest = self.touches(object).next();
        let left = newest.and_then(|record| StepOutcome::of(record)?.replicas);
        self.is_lasting() && left.is_some_and(|replicas| replicas > 0) && seen["spec"]["replicas"] == 0
    }

    /// Returns true if the changes of this run are meant to stay.
    fn is_lasting(&self) -> bool {
        !self.is_undoing && !self.is_temporary() && self.plan().fault().is_none()
    }

    /// Returns this run's changes of an object that happened or may have happened, newest first.
    fn touches(&self, object: &ObjectRef) -> impl Iterator<Item = &StepRecord> {
        let mut touches: Vec<&StepRecord> = self
            .records
            .iter()
            .filter(|record| matches!(record.state, StepState::Done | StepState::Unknown))
            .filter(|record| self.step_of(record).object().is_some_and(|changed| changed.is_same(object)))
            .collect();
        let order =
            |record: &StepRecord| (record.phase != Phase::Act, record.phase == Phase::Undo, record.index);
        touches.sort_by_key(|record| std::cmp::Reverse(order(record)));
        touches.into_iter()
    }

    fn step_of(&self, record: &StepRecord) -> &Step {
        self.plan().step(record.phase, record.index).unwrap_or(&Step::NoUndo)
    }

    /// Returns the last changes of this run, to check an object's status. See [`LastWrites`].
    pub fn written(&self, object: &ObjectRef, now: Timestamp) -> Option<LastWrites> {
        let newest = self.touches(object).find(|record| record.state == StepState::Done);
        let exceeded = newest.and_then(|record| StepOutcome::of(record)?.exceeded);
        Some(LastWrites { ago_s: now.duration_since(self.last_change()?).as_secs(), exceeded })
    }
}

fn name(step: &Step) -> String {
    step.object().map(|object| format!("{} {}", object.kind, object.name)).unwrap_or_default()
}

/// Returns the conditions that verify an undo: each patched workload completes its rollout and does
/// not crash. A workload that already crashed before the change never meets them.
fn rollouts(undone: &[Step]) -> Vec<Condition> {
    let patched = undone.iter().filter_map(|step| match step {
        Step::Patch { object, .. } if WORKLOADS.contains(&object.kind.as_str()) => Some(object.clone()),
        _ => None,
    });
    patched
        .flat_map(|object| {
            [Condition::RolloutComplete { object: object.clone() }, Condition::NotCrashLooping { object }]
        })
        .collect()
}
