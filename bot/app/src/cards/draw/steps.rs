//! Lists the steps of a request with their progress.

use super::{length, span};
use crate::cards::card::{StepLine, StepLineState};
use actions::words;
use ledger::RequestView;
use model::outcome::Reason;
use model::{MaskedPlan, Outcome, Phase, RequestState, Step, StepRecord, StepState, UndoCause};

/// Returns one line per step once the run exists. Until then, the card shows the diff instead.
pub(super) fn steps(view: &RequestView) -> Vec<StepLine> {
    let request = &view.request;
    let Some(run) = &view.run else { return Vec::new() };
    let record =
        |phase: Phase, index: u32| view.steps.iter().find(|step| (step.phase, step.index) == (phase, index));
    let line = |phase: Phase, index: u32, step: &Step| {
        let record = record(phase, index);
        let text = format!("{}{}", prefix(phase), words::masked_step(step, &request.plan.target));
        let took =
            record.and_then(|record| Some(record.ended_at?.duration_since(record.intended_at).as_secs()));
        let (state, text) = match record.map(|record| record.state) {
            None if request.state.is_final() => (StepLineState::NotRun, text),
            None => (StepLineState::Waiting, text),
            Some(StepState::Intended) if request.state.is_final() => (StepLineState::Unknown, text),
            Some(StepState::Intended) => (StepLineState::Working, text),
            Some(StepState::Done) => (StepLineState::Done, timed(text, took)),
            Some(StepState::Failed) => (StepLineState::Failed, timed(text, took)),
            Some(StepState::Unknown) => (StepLineState::Unknown, text),
            Some(StepState::Skipped) => (StepLineState::NotRun, format!("{text} (skipped)")),
        };
        StepLine { state, text }
    };
    let plan = &request.plan;
    let acts = (0..).zip(&plan.steps).map(|(index, step)| line(Phase::Act, index, step.for_display()));
    let mut lines: Vec<StepLine> = acts.collect();
    let stops = view.steps.iter().filter(|step| step.phase == Phase::Stop);
    lines.extend(
        stops.filter_map(|step| Some(line(step.phase, step.index, plan.step(step.phase, step.index)?))),
    );
    let reason = request.outcome.as_deref().and_then(Outcome::reason);
    let are_signals_worse = matches!(reason, Some(Reason::SignalsWorse(_)));
    let verify = match (request.state, run.phase) {
        (RequestState::Succeeded, _) => StepLineState::Done,
        (RequestState::Verifying, Phase::Verify) => StepLineState::Working,
        // Signals are judged after the conditions hold.
        _ if are_signals_worse => StepLineState::Done,
        (RequestState::RolledBack, _) | (_, Phase::Undo) => match run.undo_cause {
            None | Some(UndoCause::VerificationFailed) => StepLineState::Failed,
            Some(UndoCause::TimeIsOver) => StepLineState::Done,
            Some(UndoCause::Cancelled | UndoCause::Other) => StepLineState::NotRun,
        },
        (RequestState::Failed, _) if run.verify_until.is_some() => StepLineState::Failed,
        (state, _) if !state.is_final() => StepLineState::Waiting,
        _ if run.verify_until.is_some() => StepLineState::Unknown,
        _ => StepLineState::NotRun,
    };
    // Runbook plans have no final check, because their steps contain the checks.
    if !request.plan.verify.conditions.is_empty() {
        // Omit the time limit of a passed check, because readers would mistake it for the check's
        // duration.
        let text = match verify {
            StepLineState::Done => {
                format!("check: {}", words::conditions(&plan.verify.conditions, &plan.target))
            }
            _ => format!("check: {}", checks(plan)),
        };
        lines.push(StepLine { state: verify, text });
    }
    if are_signals_worse {
        let text = "check: the signals of the service are not worse than before".into();
        lines.push(StepLine { state: StepLineState::Failed, text });
    }
    if run.undo_because.is_some() {
        lines.extend((0..).zip(&plan.undo).map(|(index, step)| line(Phase::Undo, index, step.for_display())));
    }
    lines
}

/// Adds the duration to steps that took long. Most steps take less than a second.
fn timed(text: String, took_s: Option<i64>) -> String {
    match took_s {
        Some(seconds @ 1..) => format!("{text} ({})", length(seconds)),
        _ => text,
    }
}

fn prefix(phase: Phase) -> &'static str {
    match phase {
        Phase::Undo => "undo: ",
        Phase::Stop => "on stop: ",
        Phase::Act | Phase::Verify | Phase::Done => "",
    }
}

/// Describes a step, such as `undo: change Deployment checkout`.
pub fn step(plan: &MaskedPlan, record: &StepRecord) -> String {
    let step =
        plan.step(record.phase, record.index).map(|step| words::step_in(record.phase, step, &plan.target));
    format!("{}{}", prefix(record.phase), step.unwrap_or_default())
}

/// Describes the verification of a plan, such as `rollout complete, 6 ready within 5 min`.
pub(super) fn checks(plan: &MaskedPlan) -> String {
    match plan.verify.conditions.as_slice() {
        [] => "all steps are done".into(),
        all => {
            format!("{} within {}", words::conditions(all, &plan.target), span(plan.verify.within_s.into()))
        }
    }
}
