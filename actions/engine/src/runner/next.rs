//! Decides what a run does next: act, ask, verify, clean up, undo or end. Does no I/O.
//! The module `driver` executes the commands, and observes their results.

use super::halt::Stop;
use super::records::effect::StepOutcome;
use super::records::for_each::{item_failed, may_fail};
use super::records::history::{CHANGED_IN_DATABASE, History, recorded_result};
use super::records::interference::Interference;
use super::records::result::StepResult;
use super::records::summary;
use super::steps::question::DECISION_TIMEOUT;
use super::verify::end::WatchEnd;
use cluster::readiness::{Readiness, Unready};
use jiff::Timestamp;
use model::outcome::{Advice, Decided, Ending, Reason, Remark, UndoObstacle, plain};
use model::{
    GivenChoice, Outcome, Phase, Plan, QuestionKind, Request, RequestState, RunChoice, StepRecord, StepState,
    UndoWhen,
};
use std::ops::ControlFlow::{self, Break, Continue};
use text::mask::redact;

#[derive(Debug, PartialEq)]
pub(crate) enum Command {
    /// Begin a step.
    Execute(u32),
    /// Continue a step that an earlier worker began.
    Resume(u32),
    /// Execute a failed step again, because a person chose that.
    Retry(u32),
    /// `by` is `None` if an earlier step of the same `for each` item has failed.
    Skip {
        index: u32,
        by: Option<Decided>,
    },
    /// Ask people about a failed step, and wait without a worker.
    Ask {
        index: u32,
        question: QuestionKind,
        since: Timestamp,
    },
    Verify,
    /// Wait for the next GitOps sync, if it could revert the verified change.
    Confirm,
    /// Check that the change has survived that sync.
    VerifyAgain,
    /// Execute the `on stop` blocks. The run then stops in this way, whatever happens meanwhile.
    CleanUp(Stop),
    /// At the planned end of a temporary change, having nothing to undo is a success.
    Undo {
        why: Reason,
        is_planned_end: bool,
    },
    End(Box<Outcome>),
}

/// What a worker knows about its run, apart from the plan and the records.
pub(crate) struct Observation<'a> {
    pub request: &'a Request,
    /// The stored phase when the worker claimed the run.
    pub phase: Phase,
    /// True if an earlier worker has verified the change.
    pub is_verified: bool,
    /// The name of the person who has cancelled the run.
    pub cancelled_by: Option<String>,
    /// True if that person has also chosen the undo.
    pub wants_undo: bool,
    /// True if a break-glass request has paused the run, and nobody has continued it.
    pub is_left_paused: bool,
    /// What people have decided about a failed step.
    pub choice: Option<(u32, GivenChoice)>,
    /// True if the run may have created a workload that has no undo step.
    pub has_adopted: bool,
    /// The last step that this worker has executed. Not every result has a record.
    pub last: Option<(u32, StepResult)>,
    pub verification: Option<WatchEnd>,

    /// True if the run has added pods to a Deployment whose rollout has not ended.
    pub is_in_rollout: bool,
    /// How the run stops, once that is decided.
    pub stop: Option<Stop>,
    pub has_cleaned_up: bool,
    pub cleanup_failure: Option<Remark>,
    pub has_undone: bool,
}

impl<'a> Observation<'a> {
    pub fn new(request: &'a Request, phase: Phase) -> Observation<'a> {
        Observation {
            request,
            phase,
            is_verified: false,
            cancelled_by: None,
            wants_undo: false,
            is_left_paused: false,
            choice: None,
            has_adopted: false,
            last: None,
            verification: None,

            is_in_rollout: false,
            stop: None,
            has_cleaned_up: false,
            cleanup_failure: None,
            has_undone: false,
        }
    }
}

/// Returns what the run must do now.
pub(crate) fn next(plan: &Plan, records: &[StepRecord], seen: &Observation<'_>, now: Timestamp) -> Command {
    let run = Run { plan, records, seen, now };
    match seen.stop.clone().map_or_else(|| run.proceed(), Break) {
        Continue(command) => command,
        Break(stop) => run.stop(stop),
    }
}

/// The run goes on with a command, or stops.
type Move = ControlFlow<Stop, Command>;

struct Run<'a> {
    plan: &'a Plan,
    records: &'a [StepRecord],
    seen: &'a Observation<'a>,
    now: Timestamp,
}

impl Run<'_> {
    fn proceed(&self) -> Move {
        if let Some(verification) = &self.seen.verification {
            return self.after_verification(verification);
        }
        match self.seen.phase {
            Phase::Act => {
                let first = self.seen.last.as_ref().map_or(0, |(index, _)| *index);
                let mut steps = first..self.plan.steps.len() as u32;
                steps.find_map(|index| self.step(index)).unwrap_or(Continue(Command::Verify))
            }
            // The records are signed, but the phase is not (G10).
            _ if !self.history().has_acted() => Break(Stop::end(Outcome::new(Ending::Stopped {
                why: Reason::error(CHANGED_IN_DATABASE),
                changes: Some(summary::changes(self.plan, self.records)),
                advice: None,
                is_incomplete: false,
            }))),
            Phase::Verify if self.seen.is_verified => Continue(Command::VerifyAgain),
            _ => Continue(Command::Verify),
        }
    }

    /// Returns what a step needs, or `None` if the run goes on after it.
    fn step(&self, index: u32) -> Option<Move> {
        if let Some((_, result)) = self.seen.last.as_ref().filter(|(last, _)| *last == index) {
            return self.after_step(index, result);
        }
        let (plan, record) = (self.plan, self.history().record(Phase::Act, index));
        Some(Continue(match record.map(|record| record.state) {
            Some(StepState::Done | StepState::Skipped) => return None,
            Some(StepState::Failed | StepState::Unknown) => {
                let Some((_, given)) = self.seen.choice.as_ref().filter(|(asked, _)| *asked == index) else {
                    return self.after_step(index, &recorded_result(record));
                };
                match given.choice {
                    RunChoice::Retry => Command::Retry(index),
                    RunChoice::Skip => Command::Skip { index, by: Some(given.into()) },
                    _ => return Some(Break(Stop::Undo(Reason::UndoChosen(given.into())))),
                }
            }
            _ if self.seen.is_left_paused => return Some(Break(self.after_pause(index))),
            // Also skip a step that has begun: an earlier worker may have crashed while skipping it.
            _ if item_failed(&plan.steps, &plan.flow, self.records, index) => {
                Command::Skip { index, by: None }
            }
            Some(StepState::Intended) => Command::Resume(index),
            None => Command::Execute(index),
        }))
    }

    fn after_step(&self, index: u32, result: &StepResult) -> Option<Move> {
        let (plan, records) = (self.plan, self.records);
        let why = result.clone().failure_reason()?.to_string();
        let can_undo = !plan.undoable(records).is_empty() || self.seen.has_adopted;
        let undoes = can_undo && (plan.flow.undo != UndoWhen::Asked || plan.is_short_lived());
        if let Some(by) = &self.seen.cancelled_by {
            return Some(Break(match undoes {
                true => Stop::Undo(Reason::Cancelled { by: by.clone() }),
                false => Stop::end(summary::cancelled(plan, records, by, false)),
            }));
        }
        let is_unsent = matches!(result, StepResult::NotSent(_));
        if !is_unsent && may_fail(&plan.flow, records, index) {
            return None;
        }
        let (is_unknown, is_denied) =
            (matches!(result, StepResult::Unknown(_)), matches!(result, StepResult::Denied(_)));
        let record = self.history().record(Phase::Act, index);
        if undoes {
            let found = record.and_then(StepOutcome::of).and_then(|outcome| outcome.interference);
            return Some(Break(match found.filter(|_| !plan.is_short_lived()) {
                Some(found) => self.after_interference(&found),
                None => Stop::Undo(Reason::StepFailed { index, why: plain(&why), is_unknown }),
            }));
        }
        let question = match is_denied {
            // A denial is final. Otherwise, the requester could ask until somebody approves.
            true => can_undo.then(|| QuestionKind::Denied { why: redact(&why) }),
            // Without a change, people can simply make a new request.
            false => self.history().has_changed().then(|| QuestionKind::Failure { why: redact(&why) }),
        };
        let failed_at = record.and_then(|record| record.ended_at);
        if let Some((question, since)) =
            question.zip(failed_at.filter(|at| self.now < *at + DECISION_TIMEOUT))
        {
            return Some(Continue(Command::Ask { index, question, since }));
        }
        Some(Break(Stop::end(if is_unknown {
            let step = summary::unknown_step(self.seen.request, plan, records, (Phase::Act, index), &why);
            Outcome::new(Ending::StepUnknown(step))
        } else {
            let advice = if is_unsent { Advice::RequestAgain } else { Advice::CorrectAndRequestAgain };
            summary::step_failed(
                plan,
                records,
                index,
                &why,
                advice,
                !is_denied && summary::is_incomplete(plan, records),
            )
        })))
    }

    /// Ends a paused run that nobody has continued. Undoes only temporary changes and drills (G6),
    /// because any other undo could remove what the break-glass change relies on.
    fn after_pause(&self, index: u32) -> Stop {
        let (plan, records) = (self.plan, self.records);
        let why = "a break-glass request paused this run, and nobody continued it";
        if plan.is_short_lived() && !plan.undoable(records).is_empty() {
            return Stop::Undo(Reason::error(why));
        }
        let is_incomplete = summary::is_incomplete(plan, records);
        Stop::end(summary::step_failed(plan, records, index, why, Advice::RequestAgain, is_incomplete))
    }

    /// A lasting change stays if somebody else has halted or overwritten its rollout (G7).
    fn after_interference(&self, found: &Interference) -> Stop {
        let why = Reason::Unverified {
            why: plain("verification stopped"),
            was_failing: self.plan.blast.was_failing,
        };
        Stop::end(summary::interfered(self.seen.request, self.plan, self.records, why, found))
    }

    fn after_verification(&self, verification: &WatchEnd) -> Move {
        let (plan, records) = (self.plan, self.records);
        let is_temporary = plan.is_temporary();
        let unverified =
            |why: &str| Reason::Unverified { why: plain(why), was_failing: plan.blast.was_failing };
        let leave = |why: &str, obstacle: UndoObstacle, advice: Advice| {
            Stop::end(summary::left_in_effect(plan, records, unverified(why), obstacle, advice))
        };
        let why = &verification.to_string();
        Break(match verification {
            // Cancelling a temporary change only ends it early, so that counts as its normal end.
            WatchEnd::Checked(Readiness::Current) | WatchEnd::Cancelled(_) if is_temporary => {
                // That end would keep the lasting part, which an undo must take back too.
                let undoer = self
                    .seen
                    .cancelled_by
                    .clone()
                    .filter(|_| self.seen.wants_undo && plan.has_lasting_part());
                Stop::Undo(undoer.map_or(Reason::TimeIsOver, |by| Reason::Cancelled { by }))
            }
            WatchEnd::Checked(Readiness::Current) => return Continue(Command::Confirm),
            WatchEnd::Interfered(found) if !plan.is_short_lived() => self.after_interference(found),
            // An undo would start the removed pods again, possibly with empty volumes.
            WatchEnd::Checked(Readiness::InProgress(Unready::SurplusPods(_))) if !is_temporary => {
                leave(why, UndoObstacle::PodsWouldReturn, Advice::CheckSurplusPods)
            }
            WatchEnd::Checked(Readiness::InProgress(Unready::JobRunning { .. }))
                if plan.flow.applies_file =>
            {
                leave(why, UndoObstacle::JobStillRuns, summary::by_hand(plan, records))
            }
            _ if verification.is_unknowable() => Stop::end(Outcome::unknown(Reason::error(why))),
            WatchEnd::Checked(_) if self.seen.is_in_rollout && !is_temporary => {
                leave(why, UndoObstacle::RolloutInProgress, summary::by_hand(plan, records))
            }
            WatchEnd::Checked(Readiness::InProgress(_)) if plan.is_drill() => {
                Stop::Undo(Reason::NotHealed { within_s: plan.verify.within_s })
            }
            WatchEnd::Checked(_) | WatchEnd::Interfered(_) => Stop::Undo(unverified(why)),
            WatchEnd::Reverted(tool) => {
                let why = Reason::Reverted { tool: tool.to_string() };
                if plan.undoable(records).len() <= 1 {
                    Stop::end(Outcome::stopped(why, false))
                } else {
                    Stop::Undo(why)
                }
            }
            WatchEnd::Cancelled(actor) => {
                match self.seen.cancelled_by.clone().unwrap_or_else(|| actor.to_string()) {
                    // The fault of a drill is undone even if somebody cancels the run.
                    by if plan.is_drill() => Stop::Undo(Reason::Cancelled { by }),
                    by => Stop::end(summary::cancelled(plan, records, &by, true)),
                }
            }
        })
    }

    /// A run that has not reached its goal cleans up first, then undoes its changes, and then ends.
    fn stop(&self, stop: Stop) -> Command {
        let (plan, records, seen) = (self.plan, self.records, self.seen);
        let keeps_changes = matches!(&stop, Stop::End(outcome)
            if outcome.state() == RequestState::Cancelled || outcome.state().is_carried_out());
        let stop = match seen.cancelled_by.clone().filter(|_| seen.wants_undo && !seen.has_undone) {
            Some(by) if keeps_changes && !plan.undoable(records).is_empty() => {
                Stop::Undo(Reason::Cancelled { by })
            }
            _ => stop,
        };
        let has_reached_goal = match &stop {
            // Check the signed records too, because the stored reason is not signed (G10).
            Stop::Undo(why) => {
                *why == Reason::TimeIsOver && plan.is_temporary() && self.history().has_acted()
            }
            Stop::End(outcome) => outcome.state().is_carried_out(),
        };
        let must_give_back = plan.is_short_lived()
            && !has_reached_goal
            && !seen.has_undone
            && !plan.undoable(records).is_empty();
        let stop = match stop {
            // However a temporary change or a drill stops, it is given back (G6).
            Stop::End(outcome) if must_give_back => {
                Stop::Undo(outcome.reason().cloned().unwrap_or_else(|| Reason::error(&outcome)))
            }
            stop => stop,
        };
        match stop {
            _ if !has_reached_goal && !seen.has_cleaned_up && !seen.has_undone => Command::CleanUp(stop),
            Stop::Undo(why) => Command::Undo { why, is_planned_end: has_reached_goal },
            Stop::End(outcome) => {
                // No other result may hide a change that can have happened (G5).
                let may_hide = !seen.has_undone && outcome.state() != RequestState::Unknown;
                let unknown = summary::unknown_change(seen.request, plan, records).filter(|_| may_hide);
                let cleaned_up = summary::cleaned_up(plan, records).filter(|_| !has_reached_goal);
                let remarks = [seen.cleanup_failure.clone(), cleaned_up, unknown.map(Remark::UnknownChange)];
                Command::End(Box::new(outcome.with(remarks.into_iter().flatten())))
            }
        }
    }

    fn history(&self) -> History<'_> {
        History { plan: self.plan, records: self.records }
    }
}

#[cfg(test)]
mod tests;
