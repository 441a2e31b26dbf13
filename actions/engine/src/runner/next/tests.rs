//! Tables of what a run does next.

use super::*;
use crate::runner::records::failure::Failure;
use StepState::{Done, Failed, Intended, Skipped, Unknown};
use model::outcome::{CleanupFailure, Veto};
use model::{Condition, Item, ObjectRef, PatchKind, Person, RunFailure, Step, examples};
use serde_json::json;

/// A run of three patches of different objects, each with an undo step.
struct Case {
    request: Request,
    plan: Plan,
    records: Vec<StepRecord>,
    now: Timestamp,
}

fn case(undo: UndoWhen, states: &[StepState]) -> Case {
    let patch = |name| Step::Patch {
        object: ObjectRef::new("apps/v1", "Deployment", Some("shop"), name),
        kind: PatchKind::Merge,
        body: json!({}),
    };
    let mut plan = examples::plan("a");
    (plan.steps, plan.undo) = (["a", "b", "c"].map(patch).into(), ["c", "b", "a"].map(patch).into());
    plan.flow.undo = undo;
    let record = |(index, state): (u32, &StepState)| StepRecord {
        phase: Phase::Act,
        index,
        state: *state,
        intent: json!({}),
        outcome: Some(json!({"why": "no"})),
        intended_at: examples::NOW,
        ended_at: Some(examples::NOW),
    };
    let records = (0..).zip(states).map(record).collect();
    Case { request: examples::request("a", examples::allow()), plan, records, now: examples::NOW }
}

impl Case {
    fn next(&self, observe: impl FnOnce(&mut Observation<'_>)) -> Command {
        let mut seen = Observation::new(&self.request, Phase::Act);
        observe(&mut seen);
        next(&self.plan, &self.records, &seen, self.now)
    }

    /// Returns the command after a cleanup that has found nothing to do.
    fn stop(&self, observe: impl FnOnce(&mut Observation<'_>)) -> Command {
        self.next(|seen| {
            seen.has_cleaned_up = true;
            observe(seen);
        })
    }
}

fn grade(command: Command) -> (RequestState, Option<RunFailure>) {
    let Command::End(outcome) = command else { panic!("the run does not end: {command:?}") };
    (outcome.state(), outcome.failure())
}

fn undo(why: Reason) -> Command {
    Command::Undo { why, is_planned_end: false }
}

fn step_failed(index: u32, is_unknown: bool) -> Reason {
    Reason::StepFailed { index, why: "no".into(), is_unknown }
}

fn cancelled(seen: &mut Observation<'_>) {
    seen.cancelled_by = Some("bob".into());
}

#[test]
fn the_records_decide_where_a_run_continues() {
    let ask =
        Command::Ask { index: 1, question: QuestionKind::Failure { why: "no".into() }, since: examples::NOW };
    for (when, states, command) in [
        (UndoWhen::Asked, &[][..], Command::Execute(0)),
        (UndoWhen::Asked, &[Done, Intended], Command::Resume(1)),
        (UndoWhen::Asked, &[Done, Skipped], Command::Execute(2)),
        (UndoWhen::Asked, &[Done, Done, Done], Command::Verify),
        (UndoWhen::Asked, &[Done, Failed], ask),
        (UndoWhen::AfterFailure, &[Done, Failed], Command::CleanUp(Stop::Undo(step_failed(1, false)))),
        (UndoWhen::Always, &[Unknown], Command::CleanUp(Stop::Undo(step_failed(0, true)))),
    ] {
        assert_eq!(case(when, states).next(|_| {}), command, "{when:?} {states:?}");
    }
}

#[test]
fn a_failed_step_that_nobody_decides_about_ends_the_run() {
    for (states, expected) in [
        (&[Failed][..], (RequestState::Failed, None)),
        (&[Unknown], (RequestState::Unknown, None)),
        (&[Done, Failed], (RequestState::Failed, Some(RunFailure::Incomplete))),
    ] {
        let late = Case { now: examples::NOW + DECISION_TIMEOUT, ..case(UndoWhen::Asked, states) };
        assert_eq!(grade(late.stop(|_| {})), expected, "{states:?}");
    }
}

#[test]
fn people_decide_about_a_failed_step_once() {
    let (run, bob) = (case(UndoWhen::Asked, &[Done, Failed]), || Decided::new("bob", None));
    let given = |choice| {
        let (person, actor) = (Person("bob".into()), examples::actor("bob"));
        Some((1, GivenChoice { person, actor, groups: Vec::new(), choice, reason: None, at: examples::NOW }))
    };
    for (choice, command) in [
        (RunChoice::Retry, Command::Retry(1)),
        (RunChoice::Skip, Command::Skip { index: 1, by: Some(bob()) }),
        (RunChoice::Undo, undo(Reason::UndoChosen(bob()))),
    ] {
        assert_eq!(run.stop(|seen| seen.choice = given(choice)), command);
    }
    let after_retry = run.next(|seen| {
        (seen.choice, seen.last) =
            (given(RunChoice::Retry), Some((1, StepResult::Failed(Failure::reported("again")))));
    });
    assert!(matches!(after_retry, Command::Ask { index: 1, .. }), "{after_retry:?}");
}

#[test]
fn a_loop_tolerates_a_failed_item_but_not_a_veto() {
    let mut run = case(UndoWhen::AfterFailure, &[Failed]);
    let item = |steps: &[u32]| Item { name: "node".into(), steps: steps.into() };
    (run.plan.flow.items, run.plan.flow.may_fail) = (vec![item(&[0, 1]), item(&[2])], 1);
    assert_eq!(run.next(|_| {}), Command::Skip { index: 1, by: None });
    assert_eq!(run.next(|seen| seen.last = Some((1, StepResult::Done))), Command::Execute(2));
    let vetoed = run.stop(|seen| seen.last = Some((0, StepResult::NotSent(Failure::Vetoed(Veto::Frozen)))));
    assert_eq!(grade(vetoed), (RequestState::Failed, None));
}

#[test]
fn a_cancellation_undoes_only_if_the_plan_says_so_and_hides_no_unknown_change() {
    let stop = |when, states| case(when, states).stop(cancelled);
    assert_eq!(stop(UndoWhen::AfterFailure, &[Done, Failed]), undo(Reason::Cancelled { by: "bob".into() }));
    assert_eq!(grade(stop(UndoWhen::Asked, &[Done, Failed])), (RequestState::Cancelled, None));
    assert_eq!(grade(stop(UndoWhen::Asked, &[Done, Unknown])), (RequestState::Unknown, None));
}

#[test]
fn a_stop_with_the_choice_to_undo_takes_back_what_is_done() {
    let chooses_undo = |seen: &mut Observation<'_>| {
        cancelled(seen);
        seen.wants_undo = true;
    };
    let undone = undo(Reason::Cancelled { by: "bob".into() });
    assert_eq!(case(UndoWhen::Asked, &[Done, Failed]).stop(chooses_undo), undone);
    assert_eq!(grade(case(UndoWhen::Asked, &[Failed]).stop(chooses_undo)), (RequestState::Cancelled, None));
    let just_verified = case(UndoWhen::Asked, &[Done; 3]).stop(|seen| {
        chooses_undo(seen);
        seen.stop = Some(Stop::end(Outcome::SUCCEEDED));
    });
    assert_eq!(just_verified, undone);
}

#[test]
fn a_run_that_stays_paused_undoes_only_a_temporary_change() {
    let stop = |when| case(when, &[Done]).stop(|seen| seen.is_left_paused = true);
    assert!(matches!(stop(UndoWhen::Always), Command::Undo { is_planned_end: false, .. }));
    assert_eq!(grade(stop(UndoWhen::AfterFailure)), (RequestState::Failed, Some(RunFailure::Incomplete)));
}

#[test]
fn the_verification_decides_between_success_and_undo() {
    let after =
        |when, verification| case(when, &[Done; 3]).stop(|seen| seen.verification = Some(verification));
    let fails = || WatchEnd::Checked(Readiness::Failed(Unready::Formula("pods crash".into())));
    let unverified = Reason::Unverified { why: "verification failed: pods crash".into(), was_failing: false };
    let planned_end = Command::Undo { why: Reason::TimeIsOver, is_planned_end: true };
    assert_eq!(after(UndoWhen::Asked, WatchEnd::Checked(Readiness::Current)), Command::Confirm);
    assert_eq!(after(UndoWhen::Asked, fails()), undo(unverified));
    assert_eq!(after(UndoWhen::Always, WatchEnd::Checked(Readiness::Current)), planned_end);
    assert_eq!(after(UndoWhen::Always, WatchEnd::Cancelled(examples::actor("bob"))), planned_end);
    let in_rollout = case(UndoWhen::Asked, &[Done; 3]).stop(|seen| {
        (seen.verification, seen.is_in_rollout) = (Some(fails()), true);
    });
    assert_eq!(grade(in_rollout), (RequestState::Failed, Some(RunFailure::Unverified)));
}

#[test]
fn a_file_whose_job_outlasts_the_verification_stays_in_effect() {
    let mut file = case(UndoWhen::AfterFailure, &[Done; 3]);
    file.plan.flow.applies_file = true;
    let running = Readiness::InProgress(Unready::JobRunning { active: 1, succeeded: 0 });
    let command = file.stop(|seen| seen.verification = Some(WatchEnd::Checked(running)));
    assert_eq!(grade(command), (RequestState::Failed, Some(RunFailure::Unverified)));
}

#[test]
fn the_fault_of_a_drill_is_undone_after_a_cancellation() {
    let mut drill = case(UndoWhen::Asked, &[Done; 3]);
    let object = drill.plan.steps[0].object().unwrap().clone();
    drill.plan.verify.conditions =
        vec![Condition::Changed { object, pointer: "/spec".into(), from: json!({}) }];
    let command = drill.stop(|seen| {
        cancelled(seen);
        seen.verification = Some(WatchEnd::Cancelled(examples::actor("bob")));
    });
    assert_eq!(command, undo(Reason::Cancelled { by: "bob".into() }));
}

#[test]
fn an_unsigned_phase_or_reason_does_not_make_an_unfinished_run_succeed() {
    let lasting = case(UndoWhen::Asked, &[Done]);
    assert_eq!(grade(lasting.stop(|seen| seen.phase = Phase::Verify)), (RequestState::Failed, None));
    let run = case(UndoWhen::Always, &[Done]);
    assert_eq!(run.stop(|seen| seen.phase = Phase::Verify), undo(Reason::error(CHANGED_IN_DATABASE)));
    assert_eq!(run.stop(|seen| seen.stop = Some(Stop::Undo(Reason::TimeIsOver))), undo(Reason::TimeIsOver));
}

#[test]
fn only_a_run_that_misses_its_goal_cleans_up_and_a_failed_cleanup_shows() {
    let (run, failed) = (case(UndoWhen::Asked, &[Done; 3]), Stop::end(examples::ended::failed("no")));
    assert_eq!(
        grade(run.next(|seen| seen.stop = Some(Stop::end(Outcome::SUCCEEDED)))),
        (RequestState::Succeeded, None)
    );
    assert_eq!(run.next(|seen| seen.stop = Some(failed.clone())), Command::CleanUp(failed.clone()));
    let failure = Remark::CleanupFailed { why: CleanupFailure::UndoHadBegun, needs_people: true };
    let ended = run.stop(|seen| (seen.stop, seen.cleanup_failure) = (Some(failed), Some(failure)));
    assert_eq!(grade(ended), (RequestState::Unknown, Some(RunFailure::CleanupFailed)));
}

#[test]
fn a_temporary_change_is_given_back_however_its_run_ends() {
    let (run, why) = (case(UndoWhen::Always, &[Done]), || Reason::error("no"));
    for outcome in [Outcome::unknown(why()), Outcome::stopped(why(), true)] {
        assert_eq!(run.stop(|seen| seen.stop = Some(Stop::end(outcome))), undo(why()));
    }
}
