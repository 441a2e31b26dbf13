//! Restores the previous state of objects, if nobody else has changed them since (G7).

use super::comparison::{RestoreCheck, object_name};
use super::condition::VerifyOutcome;
use super::records::recorded_why;
use super::report::NotUndoneReport;
use crate::gitops;
use crate::objects::WORKLOADS;
use crate::runner::attempt::{Attempt, StepResult, UndoReason, backoff};
use crate::runner::effect::StepOutcome;
use crate::runner::lease::Result;
use crate::runner::{effect, messages};
use jiff::{SignedDuration, Timestamp};
use ledger::{Condition, ObjectRef, Phase, RunFailure, RunOutcome, Step, StepState, UndoCause};

/// How long to wait until a resumed GitOps tool has synced.
const SYNCS_WITHIN: SignedDuration = SignedDuration::from_secs(60);
/// How long the end of a drill waits for a repair that is still running.
const REPAIR_ENDS_WITHIN: SignedDuration = SignedDuration::from_mins(30);

/// The result of one undo step.
pub(super) enum UndoStepResult {
    Done,
    /// There is nothing to restore, for this reason.
    Needless(String),
    /// There is nothing to restore, because the object no longer exists.
    Gone,
    Refused(String),
    /// Somebody else has changed the object since. `may_remain` is true if people must remove the
    /// rest of a temporary change.
    ChangedByOthers {
        why: String,
        may_remain: bool,
    },
    /// The cluster did not answer, or did not accept the undo step.
    Failed(String),
    Unknown(String),
    /// People must decide whether to undo the change. The text says why.
    Undecided(String),
}

impl From<StepResult> for UndoStepResult {
    fn from(result: StepResult) -> UndoStepResult {
        match result {
            StepResult::Unknown(why) => UndoStepResult::Unknown(why),
            StepResult::Failed(why) | StepResult::Expired(why) => UndoStepResult::Failed(why),
            result => result.failure_reason().map_or(UndoStepResult::Done, UndoStepResult::Refused),
        }
    }
}

/// The results of all undo steps of a run.
#[derive(Default)]
struct UndoResults {
    done: Vec<Step>,
    /// Why steps had nothing to restore.
    needless: Vec<String>,
    /// The steps that had nothing to restore, for example because somebody else was faster.
    needless_steps: Vec<Step>,
    /// The objects that no longer exist.
    gone: Vec<ObjectRef>,
    /// Why steps were refused or have failed.
    refused: Vec<String>,
    has_failed: bool,
    /// The steps that did not run, because somebody else has changed their object.
    overwritten: Vec<Step>,
    /// The index of the first step whose result is unknown, with the reason.
    unknown: Option<(u32, String)>,
}

impl Attempt<'_> {
    /// Undoes the changes of this run, and returns the result of the run.
    /// If one undo step is not possible, the others still run.
    #[tracing::instrument(level = "debug", skip_all)]
    pub async fn undo(&mut self, reason: UndoReason) -> Result<RunOutcome> {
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
        let timeout = self.verification_timeout().unsigned_abs();
        if let Some(ended) = self.incomplete_undo(&reason, &results, on_time) {
            let (RunOutcome::Failed(note) | RunOutcome::FailedWith(RunFailure::Unverified, note)) = &ended
            else {
                return Ok(ended);
            };
            // These two outcomes fire no alert, so they must not hide pods that keep the change.
            let mut restored = [results.done, results.needless_steps].concat();
            // Pods must also lose a temporary change that somebody has overwritten in the template.
            if self.is_temporary() {
                restored.extend(results.overwritten);
            }
            let why = Box::pin(self.pods_with_change(&restored, timeout)).await?;
            return Ok(why.map(|why| not_undone_in_pods(note, &why)).unwrap_or(ended));
        }
        let trouble = self.verify_undo(&results.done, may_cancel).await?;
        // The verification has already waited for the rollouts of the steps that were done. It ends
        // early if restored pods crash, so the controller gets a little more time.
        for (steps, patience) in
            [(&results.done, self.runner.config.stable_for), (&results.needless_steps, timeout)]
        {
            if let Some(why) = Box::pin(self.pods_with_change(steps, patience)).await? {
                let why = trouble.iter().fold(why, |why, trouble| format!("{why}; {trouble}"));
                return Ok(not_undone_in_pods(&messages::plain(&reason.text), &why));
            }
        }
        let (plan, is_healthy) = (self.plan(), trouble.is_none());
        // A drill that nobody repairs fails its verification, which is a normal end.
        let is_unverified = reason.cause == UndoCause::VerificationFailed && !plan.is_drill();
        let note = messages::rolled_back(plan, reason.cause, &reason.text, trouble);
        Ok(match (is_unverified, is_healthy) {
            (_, true) if on_time => RunOutcome::Succeeded,
            (true, true) => RunOutcome::FailedWith(RunFailure::UnverifiedUndone, note),
            (true, false) => RunOutcome::FailedWith(RunFailure::UnverifiedUnhealthy, note),
            (false, _) => RunOutcome::RolledBack(note),
        })
    }

    /// Executes the undo steps of all changes that this run has made. Collects their results in
    /// `results`.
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
                UndoStepResult::Done => results.done.push(step.clone()),
                UndoStepResult::Needless(why) => {
                    results.needless_steps.push(step.clone());
                    results.needless.push(why);
                }
                UndoStepResult::Gone => {
                    results.gone.extend(step.object().cloned());
                    results.needless.push(format!("{} no longer exists", object_name(step)));
                }
                UndoStepResult::Refused(why) => results.refused.push(why),
                UndoStepResult::ChangedByOthers { why, may_remain } => {
                    results.overwritten.push(step.clone());
                    results.has_failed |= may_remain;
                    results.refused.push(why);
                }
                UndoStepResult::Failed(why) => {
                    results.has_failed = true;
                    results.refused.push(why);
                }
                UndoStepResult::Unknown(why) => {
                    results.unknown.get_or_insert((index as u32, why));
                }
                UndoStepResult::Undecided(why) => undecided.push((index as u32, why)),
            }
        }
        for (index, why) in undecided {
            results.refused.push(self.ask_to_overwrite(index, why).await?);
        }
        Ok(())
    }

    /// Returns the end of a run whose undo is incomplete, or `None` if the undo is complete.
    fn incomplete_undo(
        &self,
        reason: &UndoReason,
        results: &UndoResults,
        on_time: bool,
    ) -> Option<RunOutcome> {
        let (plan, because) = (self.plan(), reason.text.as_str());
        let UndoResults { done, needless, gone, refused, has_failed, unknown, .. } = results;
        if let Some((index, why)) = unknown {
            let key = effect::step_key(self.request(), Phase::Undo, *index);
            let words = messages::unknown(plan, Phase::Undo, &self.records, *index, &key, why);
            let because = messages::plain(because);
            return Some(RunOutcome::Unknown(format!("{because}. While undoing, {words}")));
        }
        // Report an unknown result if the undo failed and the change itself may not have happened.
        // Temporary changes and drills are always reported as "Not undone" instead.
        if *has_failed
            && !self.must_undo()
            && let Some(note) = messages::unknown_and_undo_failed(plan, &self.records, because, refused)
        {
            return Some(RunOutcome::Unknown(note));
        }
        if refused.is_empty() && (on_time || !done.is_empty()) {
            return None;
        }
        if refused.is_empty() && self.has_only_patched(gone) {
            return Some(RunOutcome::Failed(messages::gone(because, needless)));
        }
        let reasons = if refused.is_empty() { needless } else { refused };
        let note = match done.len() {
            count if !results.overwritten.is_empty() => {
                messages::changed_by_others(plan, &self.records, because, count, reasons)
            }
            0 => messages::not_undone(plan, &self.records, because, reasons),
            count => messages::undone_in_part(plan, &self.records, because, count, reasons),
        };
        Some(match reason.cause {
            _ if *has_failed => RunOutcome::FailedWith(RunFailure::UndoFailed, note),
            UndoCause::VerificationFailed => RunOutcome::FailedWith(RunFailure::Unverified, note),
            _ => RunOutcome::Failed(note),
        })
    }

    /// Waits for the rollouts that the undo steps have started. Returns the problem, if any.
    async fn verify_undo(&self, done: &[Step], may_cancel: bool) -> Result<Option<String>> {
        // Wait for the sync, but ignore its result, because some applications are never in sync.
        let resumed: Vec<Condition> = done.iter().filter_map(gitops::has_synced).collect();
        if !resumed.is_empty() {
            self.watch(&resumed, Timestamp::now() + SYNCS_WITHIN, false).await?;
        }
        let until = Timestamp::now() + self.verification_timeout();
        Ok(match self.watch(&rollouts(done), until, may_cancel).await? {
            VerifyOutcome::Fails(trouble) | VerifyOutcome::Unknown(trouble) => Some(trouble),
            VerifyOutcome::Reverted(tool) => Some(format!("{tool} has overwritten the undo")),
            VerifyOutcome::Cancelled(by) => {
                Some(self.name_of(&by).await + " stopped the check of the rollout")
            }
            VerifyOutcome::Holds => None,
        })
    }

    async fn undo_one(
        &mut self,
        index: u32,
        step: &Step,
        reason: &UndoReason,
        begun: &mut bool,
    ) -> Result<UndoStepResult> {
        if matches!(step, Step::Http { .. }) {
            return Box::pin(self.undo_setting(index, step, reason, begun)).await;
        }
        let record = self.record(Phase::Undo, index);
        let result = match record.map(|record| record.state) {
            Some(StepState::Done | StepState::Skipped) => StepResult::Done,
            Some(StepState::Intended) if step.is_outside() => {
                Box::pin(self.execute_external_step(Phase::Undo, index, step)).await?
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
                Box::pin(self.execute_external_step(Phase::Undo, index, step)).await?
            }
            None => return self.restore_object(index, step, reason, begun).await,
        };
        Ok(result.into())
    }

    /// Executes an undo step for the first time, unless somebody else has changed its object.
    async fn restore_object(
        &mut self,
        index: u32,
        step: &Step,
        reason: &UndoReason,
        begun: &mut bool,
    ) -> Result<UndoStepResult> {
        let (mut backoff, give_up) = (backoff(), Timestamp::now() + REPAIR_ENDS_WITHIN);
        let ended = loop {
            let is_repairing = self.is_drill_under_repair().await?;
            match self.check_restorable(step).await? {
                // Wait until the request that repairs the drill's fault has ended.
                // If that request fails, its undo brings the fault back.
                RestoreCheck::Changed(_) if is_repairing && Timestamp::now() < give_up => {}
                RestoreCheck::Changed(_) if is_repairing => {
                    break UndoStepResult::Failed(format!(
                        "another request is still changing {}, and its undo would bring the fault back",
                        object_name(step)
                    ));
                }
                RestoreCheck::AsLeftByRun(seen) => {
                    self.begin_undo(reason, begun).await?;
                    match self.first_try(Phase::Undo, index, step, Some(&seen)).await? {
                        // Somebody changed the object just now, so read it again.
                        StepResult::Conflict(_) => {}
                        result => return Ok(result.into()),
                    }
                }
                // Somebody has already deleted the object that this run created.
                RestoreCheck::Missing if !self.plan().is_drill() && matches!(step, Step::Delete { .. }) => {
                    break UndoStepResult::Done;
                }
                RestoreCheck::Missing => break UndoStepResult::Gone,
                RestoreCheck::Restored => break UndoStepResult::Done,
                RestoreCheck::NotChangedByRun => {
                    break UndoStepResult::Needless(format!(
                        "{} was not changed by this run",
                        object_name(step)
                    ));
                }
                RestoreCheck::Changed(why) => {
                    break UndoStepResult::ChangedByOthers { why, may_remain: false };
                }
                RestoreCheck::ChangedInPart(why) => {
                    break UndoStepResult::ChangedByOthers { why, may_remain: true };
                }
                RestoreCheck::Stuck(why) => break UndoStepResult::Failed(why),
                RestoreCheck::Unclear(why) => break UndoStepResult::Unknown(why),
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
        let applied =
            self.records.iter().filter(|one| matches!(one.state, StepState::Done | StepState::Unknown));
        let mut changes = applied.map(|record| self.step_of(record)).filter(|step| step.is_change());
        !objects.is_empty()
            && changes.all(|step| {
                matches!(step, Step::Patch { object, .. } if objects.iter().any(|one| one.is_same(object)))
            })
    }

    /// Returns true if this run is a drill, and another request is running on its target.
    async fn is_drill_under_repair(&self) -> Result<bool> {
        if !self.plan().is_drill() {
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
}

/// Returns the end of a run whose change stays in pods. `note` is the start of the message.
fn not_undone_in_pods(note: &str, why: &str) -> RunOutcome {
    let cause = note.trim_end_matches('.').to_string();
    let report = NotUndoneReport { cause, progress: None, obstacle: messages::plain(why), advice: None };
    RunOutcome::FailedWith(RunFailure::UndoFailed, report.to_string())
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
