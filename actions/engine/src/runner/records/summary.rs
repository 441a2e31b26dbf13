//! Builds the parts of an outcome from a plan and the records of its steps. Does no I/O.

use super::effect::{Evictions, StepOutcome, has_evicted};
use super::history::{History, recorded_why, unconfirmed_as_unknown};
use super::interference::Interference;
use actions::manual_undo::{KUBECTL, delete_command, kubectl_name, manual_undo_advice, offer_new_request};
use actions::words;
use cluster::objects::{STEP_ANNOTATION, step_key};
use model::outcome::{
    Advice, Change, ChangeState, Changes, Ending, Evidence, Left, Progress, Reason, Remark, UndoObstacle,
    UnknownStep, plain,
};
use model::{ObjectRef, Outcome, Phase, Plan, Request, Step, StepRecord, StepState, Target};

/// Returns what has happened to each change of the plan.
pub(crate) fn changes(plan: &Plan, records: &[StepRecord]) -> Changes {
    changes_of(&plan.steps, plan, Phase::Act, records)
}

fn changes_of(steps: &[Step], plan: &Plan, phase: Phase, records: &[StepRecord]) -> Changes {
    // A cleanup (`on stop`) can take changes back, even after the outcome is chosen.
    let mut cleanup = plan.on_stop(records).into_iter().flat_map(|(_, steps)| steps);
    let stay = phase == Phase::Undo || !cleanup.any(|(_, step)| step.is_change());
    let changes = (0..).zip(steps).filter(|(_, step)| step.is_change()).map(|(index, step)| {
        let record = records.iter().find(|record| (record.phase, record.index) == (phase, index));
        let state = record.map_or(ChangeState::NotDone, |record| change_state(step, record));
        Change { index, step: plain(&words::step_in(phase, step, &plan.target)), state }
    });
    Changes { changes: changes.collect(), steps: steps.len(), stay }
}

fn change_state(step: &Step, record: &StepRecord) -> ChangeState {
    let outcome = StepOutcome::of(record).unwrap_or_default();
    let was_needless = outcome.evictions == Some(Evictions::None);
    match record.state {
        StepState::Done if !was_needless => ChangeState::Done,
        StepState::Done | StepState::Skipped => ChangeState::Skipped,
        StepState::Unknown => ChangeState::Unknown,
        _ if matches!(step, Step::Drain { .. }) && !outcome.is_not_sent && !was_needless => {
            ChangeState::Unfinished
        }
        StepState::Intended | StepState::Failed => ChangeState::NotDone,
    }
}

/// Returns the changes that a cleanup (`on stop`) has made, if there are any.
pub(crate) fn cleaned_up(plan: &Plan, records: &[StepRecord]) -> Option<Remark> {
    let done = records.iter().filter(|record| (record.phase, record.state) == (Phase::Stop, StepState::Done));
    let changes =
        done.filter_map(|record| plan.step(record.phase, record.index)).filter(|step| step.is_change());
    let steps: Vec<String> = changes.map(|step| plain(&words::step(step, &plan.target))).collect();
    (!steps.is_empty()).then_some(Remark::CleanedUp(steps))
}

pub(crate) fn by_hand(plan: &Plan, records: &[StepRecord]) -> Advice {
    Advice::ByHand(manual_undo_advice(plan, records))
}

/// Returns true if people must finish or undo a run that stops now.
pub(crate) fn is_incomplete(plan: &Plan, records: &[StepRecord]) -> bool {
    (History { plan, records }).has_changed() || records.iter().any(has_evicted)
}

/// Returns the outcome of a run that somebody has cancelled, and that undoes nothing.
pub(crate) fn cancelled(plan: &Plan, records: &[StepRecord], by: &str, was_verifying: bool) -> Outcome {
    let (by, changes) = (by.to_string(), changes(plan, records));
    if changes.are_none() && !was_verifying {
        return Outcome::nothing_done(Reason::Cancelled { by }, None);
    }
    Outcome::new(Ending::Cancelled { by, changes, was_verifying, advice: by_hand(plan, records) })
}

/// Returns the outcome of a run that ends at a failed step, and that undoes nothing. `advice`
/// applies if the run has changed nothing.
pub(crate) fn step_failed(
    plan: &Plan,
    records: &[StepRecord],
    index: u32,
    why: &str,
    advice: Advice,
    is_incomplete: bool,
) -> Outcome {
    let changes = changes(plan, records);
    if changes.are_none() {
        return Outcome::nothing_done(Reason::error(why), advice);
    }
    let why = Reason::StepFailed { index, why: plain(why), is_unknown: false };
    Outcome::new(Ending::Stopped {
        why,
        changes: Some(changes),
        advice: Some(by_hand(plan, records)),
        is_incomplete,
    })
}

/// Returns the outcome of a run that leaves all its changes in effect because of `obstacle`.
pub(crate) fn left_in_effect(
    plan: &Plan,
    records: &[StepRecord],
    why: Reason,
    obstacle: UndoObstacle,
    advice: Advice,
) -> Outcome {
    let progress = Some(Progress::Changed(changes(plan, records)));
    Outcome::new(Ending::NotUndone {
        why,
        progress,
        obstacles: vec![obstacle],
        advice: Some(advice),
        left: Left::InEffect,
    })
}

/// Returns the outcome of a run whose change somebody else has edited. Petrel undoes nothing, because
/// that edit may rely on the rest. A new request shows its approvers what the undo overwrites (G7).
pub(crate) fn interfered(
    request: &Request,
    plan: &Plan,
    records: &[StepRecord],
    why: Reason,
    found: &Interference,
) -> Outcome {
    let mut changes = plan.steps.iter().filter(|step| step.is_change());
    let is_replaced =
        !found.may_remain && changes.all(|step| step.object().is_some_and(|one| one.is_same(&found.object)));
    let then = offer_new_request(request, records, &found.object)
        .map(|offer| format!(" {offer}"))
        .unwrap_or_default();
    let advice = match plan.steps.first() {
        Some(Step::Helm { .. }) => Advice::CheckRelease { release: plan.target.clone(), then },
        _ => Advice::CheckObject { object: target_of(plan, &found.object), then },
    };
    let (object, fields, may_remain) = (found.object_name(), found.fields.clone(), found.may_remain);
    Outcome::new(Ending::NotUndone {
        why,
        progress: None,
        obstacles: vec![UndoObstacle::ChangedByOthers { object, fields, may_remain }],
        advice: Some(advice),
        left: if is_replaced { Left::Replaced } else { Left::InEffect },
    })
}

/// Returns the outcome of a run that no worker can continue.
pub(crate) fn abandoned(plan: &Plan, records: &[StepRecord], why: Reason, advice: Advice) -> Outcome {
    if records.is_empty() {
        return Outcome::nothing_done(why, advice);
    }
    let records = unconfirmed_as_unknown(records);
    let has_left_temporary_change = plan.is_short_lived()
        && (History { plan, records: &records }).has_changed()
        && records.iter().all(|record| record.phase != Phase::Undo);
    Outcome::new(Ending::Abandoned {
        why,
        changes: changes(plan, &records),
        advice,
        has_left_temporary_change,
    })
}

/// Returns the first change of the plan that may or may not have happened.
pub(crate) fn unknown_change(request: &Request, plan: &Plan, records: &[StepRecord]) -> Option<UnknownStep> {
    let record = records.iter().find(|record| {
        (record.phase, record.state) == (Phase::Act, StepState::Unknown)
            && plan.step(record.phase, record.index).is_some_and(Step::is_change)
    })?;
    Some(unknown_step(request, plan, records, (Phase::Act, record.index), &recorded_why(Some(record))))
}

/// Describes a step or an undo step of the plan that may or may not have happened.
pub(crate) fn unknown_step(
    request: &Request,
    plan: &Plan,
    records: &[StepRecord],
    (phase, index): (Phase, u32),
    why: &str,
) -> UnknownStep {
    let steps = if phase == Phase::Undo { &plan.undo } else { &plan.steps };
    let step = &steps[index as usize];
    let evidence = match step {
        Step::Exec { .. } => Evidence::Container,
        Step::Subresource { .. } => Evidence::Object,
        Step::OnHost { .. } => Evidence::Host,
        Step::Wait { .. } => Evidence::JobLogs,
        Step::Http { .. } => Evidence::Service,
        Step::Helm { release, .. } => Evidence::Release(release.name.clone()),
        Step::Delete { object, .. } if phase == Phase::Undo => {
            Evidence::Leftover { command: delete_command(object) }
        }
        Step::Delete { .. } => Evidence::Deletion,
        Step::Patch { object, .. } | Step::Create { object, .. } => Evidence::Annotation {
            command: format!("`{KUBECTL} get {} -o yaml`", kubectl_name(object)),
            annotation: format!("{STEP_ANNOTATION}: {}", step_key(request, phase, index)),
        },
        _ => Evidence::Cluster,
    };
    UnknownStep {
        index,
        steps: steps.len(),
        step: plain(&words::step_in(phase, step, &plan.target)),
        why: plain(why),
        object: step.object().map(|object| Box::new(target_of(plan, object))),
        evidence,
        before: (index > 0).then(|| changes_of(&steps[..index as usize], plan, phase, records)),
    }
}

/// Returns an object in the cluster of the plan.
pub(crate) fn target_of(plan: &Plan, object: &ObjectRef) -> Target {
    Target::new(&plan.target.cluster, object.namespace.as_deref(), &object.kind, &object.name)
}

#[cfg(test)]
mod tests;
