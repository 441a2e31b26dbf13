//! What the stored records of a run's steps say. Does no I/O.

use super::effect::{Evictions, StepOutcome};
use super::failure::Failure;
use super::for_each::may_fail;
use super::result::StepResult;
use cluster::readiness::LastWrites;
use jiff::Timestamp;
use model::{ObjectRef, Phase, Plan, Step, StepRecord, StepState};

/// What a run has done so far.
#[derive(Clone, Copy)]
pub(crate) struct History<'a> {
    pub plan: &'a Plan,
    pub records: &'a [StepRecord],
}

impl<'a> History<'a> {
    pub fn record(self, phase: Phase, index: u32) -> Option<&'a StepRecord> {
        self.records.iter().find(|record| (record.phase, record.index) == (phase, index))
    }

    /// Returns true if a step of this run, other than `except`, may have changed something.
    pub fn may_have_changed(self, except: Option<u32>) -> bool {
        let mut others =
            self.records.iter().filter(|record| record.phase == Phase::Act && Some(record.index) != except);
        others.any(|record| {
            self.plan.steps.get(record.index as usize).is_some_and(|step| may_have_effect(step, record))
        })
    }

    /// Returns true if a step of the plan has a stored intent, but no result.
    pub fn has_begun(self, index: u32) -> bool {
        self.record(Phase::Act, index).is_some_and(|record| record.state == StepState::Intended)
    }

    /// Returns true if a change of this run has succeeded.
    pub fn has_changed(self) -> bool {
        self.records.iter().any(|record| is_completed_change(&self.plan.steps, record))
    }

    /// Returns true if every step of the plan is done, skipped, or a tolerated failure.
    pub fn has_acted(self) -> bool {
        (0..self.plan.steps.len() as u32).all(|index| {
            match self.record(Phase::Act, index).map(|record| record.state) {
                Some(StepState::Done | StepState::Skipped) => true,
                Some(StepState::Failed | StepState::Unknown) => {
                    may_fail(&self.plan.flow, self.records, index)
                }
                Some(StepState::Intended) | None => false,
            }
        })
    }

    /// Returns when this run last changed the cluster, by this machine's clock.
    pub fn last_change(self) -> Option<Timestamp> {
        let done = self.records.iter().filter(|record| record.state == StepState::Done);
        done.filter_map(|record| StepOutcome::of(record)?.at).max()
    }

    /// Returns this run's changes of an object that happened or may have happened, newest first.
    pub fn changes_of(self, object: &ObjectRef) -> impl Iterator<Item = &'a StepRecord> + use<'a> {
        let mut changes: Vec<&StepRecord> = self
            .records
            .iter()
            .filter(|record| matches!(record.state, StepState::Done | StepState::Unknown))
            .filter(|record| self.step_of(record).object().is_some_and(|changed| changed.is_same(object)))
            .collect();
        // The blocks of `on stop` run in reverse order.
        let blocks = self.plan.on_stop(self.records).into_iter();
        let cleanup: Vec<u32> = blocks.flat_map(|(_, steps)| steps).map(|(index, _)| index).collect();
        let order = |record: &StepRecord| {
            let in_cleanup =
                cleanup.iter().position(|index| (Phase::Stop, *index) == (record.phase, record.index));
            (record.phase != Phase::Act, record.phase == Phase::Undo, in_cleanup, record.index)
        };
        changes.sort_by_key(|record| std::cmp::Reverse(order(record)));
        changes.into_iter()
    }

    pub fn step_of(self, record: &StepRecord) -> &'a Step {
        self.plan.step(record.phase, record.index).unwrap_or(&Step::NoUndo)
    }

    /// Returns when this run last changed an object, or `None` if no step has changed it directly.
    pub fn last_change_of(self, object: &ObjectRef) -> Option<Timestamp> {
        self.changes_of(object).find_map(|record| StepOutcome::of(record)?.at)
    }

    /// Returns the last changes of this run, to check an object's status. See [`LastWrites`].
    pub fn last_writes(self, object: &ObjectRef, is_undoing: bool, now: Timestamp) -> Option<LastWrites> {
        let newest = self.changes_of(object).find(|record| record.state == StepState::Done);
        let exceeded = newest.and_then(|record| StepOutcome::of(record)?.deadline_exceeded_at);
        let ago_s = now.duration_since(self.last_change()?).as_secs();
        Some(LastWrites { ago_s, exceeded, is_fault: self.plan.is_drill() && !is_undoing })
    }

    /// Returns when a call last got no answer that can still make the change that `undo` takes back.
    pub fn unanswered_at(self, undo: &Step) -> Option<Timestamp> {
        let is_deletion = matches!(undo, Step::Delete { .. });
        let is_write = |step: &Step| match step {
            Step::Create { object, .. } => {
                is_deletion && undo.object().is_some_and(|own| own.is_same(object))
            }
            Step::Patch { object, .. } | Step::Subresource { object, .. } => {
                !is_deletion && undo.object().is_some_and(|own| own.is_same(object))
            }
            _ => false,
        };
        let writes = self.records.iter().filter(|record| is_write(self.step_of(record)));
        let unanswered = writes.filter_map(|record| match record.state {
            StepState::Unknown => record.ended_at,
            _ => StepOutcome::of(record)?.unanswered_at,
        });
        unanswered.max()
    }
}

/// Returns true if this step of the plan is done, and has certainly changed something.
pub(crate) fn is_completed_change(steps: &[Step], record: &StepRecord) -> bool {
    (record.phase, record.state) == (Phase::Act, StepState::Done)
        && steps.get(record.index as usize).is_some_and(Step::is_change)
        && StepOutcome::of(record)
            .and_then(|outcome| outcome.evictions)
            .is_none_or(|evictions| evictions == Evictions::Confirmed)
}

/// Returns the stored outcome of a step that did not succeed.
pub(crate) fn recorded_result(record: Option<&StepRecord>) -> StepResult {
    let why = Failure::Stored(recorded_why(record));
    let outcome = record.and_then(StepOutcome::of).unwrap_or_default();
    match record.map(|record| record.state) {
        _ if outcome.is_denied => StepResult::Denied(why),
        _ if outcome.is_not_sent => StepResult::NotSent(why),
        Some(StepState::Unknown) => StepResult::Unknown(why),
        _ => StepResult::Failed(why),
    }
}

/// Returns false if a step has certainly changed nothing.
fn may_have_effect(step: &Step, record: &StepRecord) -> bool {
    let outcome = StepOutcome::of(record).unwrap_or_default();
    if !step.is_change() || outcome.is_not_sent || outcome.evictions == Some(Evictions::None) {
        return false;
    }
    // A step without an intent has failed in the checks before its change.
    let has_intent = record.intent.as_object().is_some_and(|intent| !intent.is_empty());
    // The API server stores a write completely or not at all. Other changes can fail halfway.
    let is_one_write = matches!(
        step,
        Step::Patch { .. } | Step::Subresource { .. } | Step::Create { .. } | Step::Delete { .. }
    );
    match record.state {
        StepState::Skipped => false,
        StepState::Failed => has_intent && !is_one_write,
        StepState::Intended | StepState::Done | StepState::Unknown => true,
    }
}

/// If people denied this `approve` step, returns a text such as `denied by bob`, and the time.
pub fn denial(record: &StepRecord) -> Option<(String, Timestamp)> {
    StepOutcome::of(record)
        .filter(|outcome| outcome.is_denied && record.phase == Phase::Act)?
        .why
        .zip(record.ended_at)
}

/// Returns the reason for a failure from the step's record, or a general text if it has none.
pub(crate) fn recorded_why(record: Option<&StepRecord>) -> String {
    let why = record.and_then(|record| StepOutcome::of(record)?.why);
    why.unwrap_or_else(|| "an earlier worker stopped at this step".into())
}

/// Returns the records as they are if no worker reads back the steps that have begun.
pub(crate) fn unconfirmed_as_unknown(records: &[StepRecord]) -> Vec<StepRecord> {
    let settle = |record: &StepRecord| match record.state {
        StepState::Intended => StepRecord { state: StepState::Unknown, ..record.clone() },
        _ => record.clone(),
    };
    records.iter().map(settle).collect()
}

pub(crate) const CHANGED_IN_DATABASE: &str = "somebody changed this run directly in the database";
