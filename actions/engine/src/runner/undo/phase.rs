//! Undoes the changes of a run: executes the undo steps, verifies them, and chooses the outcome.
//! The module `step` executes a single undo step, and `rollout` waits for workloads.

use super::begin::UndoStart;
use super::restorable::{RestoreCheck, check_restorable};
use super::result::UndoStepResult;
use super::rollout::{short_deadline, undo_deadline, watch_each_workload, watch_undo_rollouts};
use super::setting::ask_to_overwrite;
use super::step::execute_undo_step;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::retry::backoff;
use crate::runner::attempt::Attempt;
use crate::runner::halt::{OrHalt, or_halt};
use crate::runner::lease::Result;
use crate::runner::records::footprints::{Footprints, object_name};
use crate::runner::records::for_each::describe_failed_items;
use crate::runner::records::history::History;
use crate::runner::records::summary;
use crate::runner::release::fixes::kept_by_helm_undo;
use crate::runner::release::outcome::check_helm_undo;
use crate::runner::verify::end::OnCancel;
use crate::runner::verify::remaining::pods_with_change;
use crate::runner::worker::RunnerConfig;
use actions::catalogue::{label, restores_settings};
use actions::manual_undo::{SEE_DIFF, has_runbook_patched, how_to_remove, offer_new_request, prior_state};
use cluster::objects::listed;
use model::outcome::{Advice, Ending, Kept, Left, Problem, Progress, Reason, Remark, UndoObstacle, plain};
use model::{Kinds, ObjectRef, Outcome, Phase, Plan, Request, Step, StepRecord, StepState, WORKLOADS, kinds};
use std::ops::ControlFlow::Continue;

/// The kinds that run pods, apart from [`WORKLOADS`].
const OTHER_WORKLOADS: Kinds = kinds![ReplicaSet, Job, CronJob, Pod];

/// The results of all undo steps of a run.
#[derive(Default)]
struct UndoResults {
    done: Vec<Step>,
    /// The steps that had nothing to restore, for example because somebody else was faster.
    needless: Vec<Step>,
    /// The steps that did not run, because somebody else has changed their object.
    overwritten: Vec<Step>,
    /// The objects that no longer exist, or that already have their previous values.
    gone_or_restored: Vec<ObjectRef>,
    /// The objects whose change was not undone, or may not have been undone.
    remaining: Vec<ObjectRef>,
    /// The names of new objects that Petrel keeps, because a remaining object may need them.
    kept_as_needed: Vec<String>,
    /// The names of new objects that Petrel keeps, because they may contain data.
    kept_for_data: Vec<String>,
    /// The steps that people must decide about.
    undecided: Vec<UnresolvedRunStep>,
    first_unknown: Option<UnresolvedRunStep>,
    /// Why steps had nothing to restore.
    why_needless: Vec<UndoObstacle>,
    /// Why steps were refused or have failed.
    obstacles: Vec<UndoObstacle>,
    has_failed: bool,
    /// True if later requests have taken all fields of a step.
    is_taken_over: bool,
}

/// An undo step that has neither succeeded nor failed.
struct UnresolvedRunStep {
    index: u32,
    why: String,
}

/// Undoes the changes of this run, and returns the outcome of the run.
/// If one undo step is not possible, the others still run. Unless the change is temporary, the
/// undo skips steps that would delete an object that a remaining object may need.
#[tracing::instrument(level = "debug", skip_all)]
pub(crate) async fn undo(
    attempt: &mut Attempt<'_>,
    why: Reason,
    is_planned_end: bool,
) -> Result<OrHalt<Outcome>> {
    // Ask the database, because the lease may not know of the cancellation that ended a wait. That
    // cancellation must not also stop the verification of the undo.
    let is_cancelled = attempt.lease.read_cancellation().await?.is_some();
    let on_cancel = if is_cancelled { OnCancel::Continue } else { OnCancel::Stop };
    attempt.access.is_undoing = true;
    let mut results = UndoResults::default();
    execute_undo_steps(attempt, &why, &mut results).await?;
    for UnresolvedRunStep { index, why } in std::mem::take(&mut results.undecided) {
        results.obstacles.push(or_halt!(ask_to_overwrite(&attempt.journal, index, why).await?));
        results.has_failed = true;
    }
    let has_restored = results.done.iter().any(|step| !matches!(step, Step::Suspend { .. }));
    let is_complete = results.first_unknown.is_none() && results.obstacles.is_empty();
    if is_complete && results.is_taken_over && !has_restored && !is_planned_end {
        return Ok(Continue(results.outcome(Ending::Replaced { by: None })));
    }
    let has_reached_goal = is_planned_end || !results.done.is_empty();
    if is_complete && has_reached_goal {
        Box::pin(verify_undo(attempt, why, is_planned_end, on_cancel, &results)).await.map(Continue)
    } else {
        Box::pin(finish_incomplete_undo(attempt, why, on_cancel, results)).await.map(Continue)
    }
}

/// Checks the effect of an undo that met no obstacle, and returns the outcome of the run.
async fn verify_undo(
    attempt: &Attempt<'_>,
    why: Reason,
    is_planned_end: bool,
    on_cancel: OnCancel,
    results: &UndoResults,
) -> Result<Outcome> {
    let plan = attempt.plan();
    if let Some(advice) = Box::pin(check_helm_undo(&attempt.access, attempt.plan())).await? {
        return Ok(results.outcome(Ending::Unknown { why, advice: Some(Advice::ByHand(advice)) }));
    }
    let problem = watch_undo_rollouts(attempt, on_cancel, &results.done).await?;
    if let Some(obstacle) = pods_with_change_after_rollouts(
        &attempt.access,
        attempt.footprints(),
        &attempt.runner.config,
        results,
    )
    .await?
    {
        let obstacles = [obstacle].into_iter().chain(problem).map(UndoObstacle::Reported).collect();
        return Ok(results.outcome(Ending::NotUndone {
            why,
            progress: None,
            obstacles,
            advice: None,
            left: Left::UndoFailed,
        }));
    }
    if is_planned_end && problem.is_none() {
        let kept = &results.kept_for_data;
        let kept = (!kept.is_empty()).then(|| {
            format!("{}, which Petrel kept, because a deletion could lose data", listed(kept, " and "))
        });
        let except = describe_failed_items(&plan.flow, attempt.history().records).into_iter().chain(kept);
        return Ok(Outcome::new(Ending::Succeeded { except: except.map(|part| plain(&part)).collect() }));
    }
    let last = plan.undo.iter().rev().chain(plan.steps.iter().rev()).find_map(Step::object);
    let object = last.map_or_else(|| plan.target.clone(), |object| summary::target_of(plan, object));
    let problem = problem.map(|what| Problem { what: plain(&what), object });
    let is_drill = plan.is_drill();
    Ok(results.outcome(Ending::Undone {
        why,
        problem,
        is_drill,
        has_lost_claims: !is_drill && plan.blast.data_loss.is_some(),
    }))
}

/// Checks the workloads that an incomplete undo has restored, and returns the run's outcome.
async fn finish_incomplete_undo(
    attempt: &Attempt<'_>,
    why: Reason,
    on_cancel: OnCancel,
    mut results: UndoResults,
) -> Result<Outcome> {
    // A failed or unconfirmed undo step fires an alert anyway, so wait only briefly.
    let alerts_anyway = results.has_failed || results.first_unknown.is_some();
    let until = if alerts_anyway {
        short_deadline(attempt.plan(), attempt.lease.now())
    } else {
        undo_deadline(&attempt.journal)
    };
    let problems = Box::pin(watch_each_workload(attempt, on_cancel, &results.done, until)).await?;
    let is_healthy = problems.is_empty();
    results.obstacles.extend(problems);
    let outcome = results.outcome(incomplete_ending(
        &attempt.access,
        attempt.request(),
        attempt.history(),
        why,
        &results,
        is_healthy,
    ));
    if alerts_anyway {
        return Ok(outcome);
    }
    // Pods can keep a temporary change or a fault after somebody has overwritten the template.
    if attempt.access.must_undo() {
        results.needless.append(&mut results.overwritten);
    }
    let obstacle = pods_with_change_after_rollouts(
        &attempt.access,
        attempt.footprints(),
        &attempt.runner.config,
        &results,
    )
    .await?;
    Ok(outcome.with(obstacle.map(|obstacle| Remark::PodsKeepChange(plain(&obstacle)))))
}

/// Returns the ending of an undo that met an obstacle, or that found nothing to restore.
fn incomplete_ending(
    access: &ClusterAccess<'_>,
    request: &Request,
    history: History<'_>,
    why: Reason,
    results: &UndoResults,
    is_healthy: bool,
) -> Ending {
    let (plan, records) = (history.plan, history.records);
    let mut obstacles = results.obstacles.clone();
    if let Some(unknown) = &results.first_unknown {
        let step = summary::unknown_step(request, plan, records, (Phase::Undo, unknown.index), &unknown.why);
        return Ending::UndoUnknown { why, step, obstacles };
    }
    // A failed undo of a temporary change or a drill is always reported as "Not undone".
    if results.has_failed
        && !access.must_undo()
        && let Some(step) = summary::unknown_change(request, plan, records)
    {
        return Ending::UnknownAndNotUndone { why, step, obstacles, advice: summary::by_hand(plan, records) };
    }
    obstacles.extend(results.restored_settings_warning().filter(|_| !history.plan.is_temporary()));
    let is_blocked = !obstacles.is_empty() || !results.kept().is_empty();
    if !is_blocked && has_only_patched(history, &results.gone_or_restored) {
        return Ending::NothingToUndo { why, found: results.why_needless.clone() };
    }
    let obstacles = match (is_blocked, results.why_needless.as_slice()) {
        (true, _) => obstacles,
        (false, []) => vec![UndoObstacle::NoUndoSteps],
        (false, needless) => needless.to_vec(),
    };
    let progress = match results.done.len() {
        0 => results.overwritten.is_empty().then(|| Progress::Changed(summary::changes(plan, records))),
        done => Some(Progress::UndoneInPart(done)),
    };
    let advice = match results.overwritten.first() {
        Some(step) => check_rest(request, plan, records, step),
        None => summary::by_hand(plan, records),
    };
    let is_replaced =
        |one: &UndoObstacle| matches!(one, UndoObstacle::ChangedByOthers { may_remain: false, .. });
    let left = match (results.has_failed, is_healthy) {
        (true, _) => Left::UndoFailed,
        (false, false) => Left::Unhealthy,
        _ if results.kept().is_empty() && obstacles.iter().all(is_replaced) => Left::Replaced,
        _ if is_blocked && !access.must_undo() => Left::InEffect,
        _ => Left::Harmless,
    };
    Ending::NotUndone { why, progress, obstacles, advice: Some(advice), left }
}

/// Returns the advice after somebody else has changed the object of an undo step. It has no patch
/// command, because that command would discard the later change.
fn check_rest(request: &Request, plan: &Plan, records: &[StepRecord], step: &Step) -> Advice {
    let prior = prior_state(plan, records).map(|prior| format!("The previous state was: {prior}"));
    let prior = prior.or_else(|| has_runbook_patched(plan, records).then(|| SEE_DIFF.into()));
    let offer = step.object().and_then(|object| offer_new_request(request, records, object));
    let then =
        [offer, how_to_remove(plan, records), prior].iter().flatten().flat_map(|text| [" ", text]).collect();
    match (step, step.object()) {
        (_, Some(object)) => Advice::CheckObject { object: summary::target_of(plan, object), then },
        (Step::Helm { .. }, _) => Advice::CheckRelease { release: plan.target.clone(), then },
        _ => Advice::CheckSettings { then },
    }
}

/// Executes the undo steps of all changes that this run has made.
async fn execute_undo_steps(
    attempt: &mut Attempt<'_>,
    reason: &Reason,
    results: &mut UndoResults,
) -> Result<()> {
    let plan = attempt.plan();
    let (ledger, request) = (&attempt.runner.ledger, attempt.request().id);
    let is_merged =
        attempt.plan().is_temporary() && attempt.lease.write(|| ledger.requests().is_merged(request)).await?;
    let mut start = UndoStart::new(reason, attempt.claim.run.phase);
    for (index, step) in adopting_steps(attempt.history()) {
        let why = UndoObstacle::MayHaveAdopted { object: object_name(step), error: None };
        results.add(index, step, UndoStepResult::Failed(why));
    }
    let mut missing = Vec::new();
    let mut held_back: Vec<&Step> = Vec::new();
    for index in plan.undoable(attempt.history().records) {
        let step = &plan.undo[index];
        if is_merged && step.object().is_some() {
            results.why_needless.push(UndoObstacle::Merged);
            continue;
        }
        // Keep the order of a setting's undo steps, because only the last restores its value.
        let undecided = results.undecided.iter().map(|earlier| &plan.undo[earlier.index as usize]);
        let mut waiting = undecided.chain(held_back.iter().copied());
        if waiting.any(|earlier| earlier.has_same_target(step) && earlier.shares_fields(step)) {
            held_back.push(step);
            continue;
        }
        let has_begun = attempt.journal.record(Phase::Undo, index as u32).is_some();
        if !attempt.plan().is_temporary() && !has_begun && results.deletes_needed_object(step) {
            results.kept_as_needed.push(object_name(step));
            continue;
        }
        let result = Box::pin(execute_undo_step(attempt, index as u32, step, &mut start)).await?;
        if let (Step::Helm { deletes, .. }, UndoStepResult::Done) = (step, &result) {
            // A failed read must not turn a finished undo into a failure.
            let kept = Box::pin(kept_by_helm_undo(&attempt.access, deletes)).await.unwrap_or_default();
            let namespace = plan.target.namespace.as_deref();
            results.kept_for_data.extend(kept.iter().map(|object| label(object, namespace)));
        }
        if attempt.access.must_undo() && matches!((&result, step), (UndoStepResult::Gone, Step::Patch { .. }))
        {
            missing.push((index as u32, step));
        } else {
            results.add(index as u32, step, result);
        }
    }
    Box::pin(wait_for_copies(
        &attempt.access,
        attempt.footprints(),
        &attempt.runner.config,
        missing,
        results,
    ))
    .await?;

    Ok(())
}

/// Adds the results of undo steps whose object is missing. First waits for a copy that still
/// has the change, because `kubectl replace --force` creates one soon after the deletion (G6).
async fn wait_for_copies(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    config: &RunnerConfig,
    missing: Vec<(u32, &Step)>,
    results: &mut UndoResults,
) -> Result<()> {
    let (began, mut backoff) = (access.lease.instant(), backoff());
    for (index, step) in missing {
        let result = loop {
            let is_last_check = access.lease.instant() - began >= config.stable_for;
            match check_restorable(access, footprints, step, false).await? {
                RestoreCheck::Stuck(why) => break UndoStepResult::Failed(why),
                RestoreCheck::ChangedInPart(why) => break UndoStepResult::ChangedInPart(why),
                RestoreCheck::Missing if !is_last_check => access.lease.pause(backoff.next()).await?,
                _ => break UndoStepResult::Gone,
            }
        };
        results.add(index, step, result);
    }
    Ok(())
}

/// Returns the steps of `apply` that may have created a workload that has no undo step.
pub(crate) fn adopting_steps(history: History<'_>) -> Vec<(u32, &Step)> {
    let has_undo = |object: &ObjectRef| history.plan.undo.iter().any(|undo| undo.object() == Some(object));
    let adopts = |step: &Step| matches!(step, Step::Create { object, .. } if !has_undo(object) && history.changes_of(object).next().is_some());
    (0..)
        .zip(&history.plan.steps)
        .filter(|(_, step)| history.plan.flow.applies_file && adopts(step))
        .collect()
}

/// Returns true if each change of this run was a patch of one of these objects.
fn has_only_patched(history: History<'_>, objects: &[ObjectRef]) -> bool {
    let is_listed = |object: &ObjectRef| objects.iter().any(|listed| listed.is_same(object));
    let mut changes = history
        .records
        .iter()
        .filter(|record| matches!(record.state, StepState::Done | StepState::Unknown))
        .map(|record| history.step_of(record))
        .filter(|step| step.is_change());
    !objects.is_empty() && changes.all(|step| matches!(step, Step::Patch { object, .. } if is_listed(object)))
}

/// Returns why pods still run the change, or `None` if no pod does.
async fn pods_with_change_after_rollouts(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    config: &RunnerConfig,
    results: &UndoResults,
) -> Result<Option<String>> {
    // The runner has already waited for the rollouts of the steps that were done. That wait
    // ends early if restored pods crash, so the controller gets a little more time.
    let extra_time = config.stable_for;
    if let Some(why) = Box::pin(pods_with_change(access, footprints, &results.done, extra_time)).await? {
        return Ok(Some(why));
    }
    let full_time = footprints.history.plan.verification_timeout().unsigned_abs();
    Box::pin(pods_with_change(access, footprints, &results.needless, full_time)).await
}

impl UndoResults {
    fn add(&mut self, index: u32, step: &Step, result: UndoStepResult) {
        use UndoStepResult::{Done, Gone, HasOldValues, Needless};
        if !matches!(result, Done | Needless(_) | HasOldValues | Gone) {
            self.remaining.extend(step.object().cloned());
        }
        match result {
            UndoStepResult::Done => self.done.push(step.clone()),
            UndoStepResult::Needless(why) => {
                self.needless.push(step.clone());
                self.why_needless.push(why);
            }
            UndoStepResult::HasOldValues => {
                self.needless.push(step.clone());
                self.gone_or_restored.extend(step.object().cloned());
                self.why_needless.push(UndoObstacle::AlreadyRestored { object: object_name(step) });
            }
            UndoStepResult::Gone => {
                self.gone_or_restored.extend(step.object().cloned());
                self.why_needless.push(UndoObstacle::Gone { object: object_name(step) });
            }
            UndoStepResult::TakenOver => self.is_taken_over = true,
            UndoStepResult::MayHaveData => self.kept_for_data.push(object_name(step)),
            UndoStepResult::Refused(why) => self.obstacles.push(why),
            UndoStepResult::ChangedByOthers(why) => {
                self.overwritten.push(step.clone());
                self.obstacles.push(why);
            }
            UndoStepResult::ChangedInPart(why) => {
                self.has_failed = true;
                self.overwritten.push(step.clone());
                self.obstacles.push(why);
            }
            UndoStepResult::Failed(why) => {
                self.has_failed = true;
                self.obstacles.push(why);
            }
            UndoStepResult::Unknown(why) => {
                self.first_unknown.get_or_insert(UnresolvedRunStep { index, why });
            }
            UndoStepResult::Undecided(why) => self.undecided.push(UnresolvedRunStep { index, why }),
        }
    }

    /// Returns true if a step deletes an object that a remaining one may need. A workload may
    /// need any object of its file, so workloads are undone before most other objects are deleted.
    fn deletes_needed_object(&self, step: &Step) -> bool {
        matches!(step, Step::Delete { .. })
            && !restores_settings(step)
            && self.remaining.iter().any(runs_pods)
    }

    fn outcome(&self, ending: Ending) -> Outcome {
        Outcome { kept: self.kept(), ..Outcome::new(ending) }
    }

    fn kept(&self) -> Vec<Kept> {
        let data = (!self.kept_for_data.is_empty()).then(|| Kept::Data(self.kept_for_data.clone()));
        let needed = (!self.kept_as_needed.is_empty()).then(|| Kept::Needed(self.kept_as_needed.clone()));
        data.into_iter().chain(needed).collect()
    }

    /// Returns a warning if settings were restored, but a changed workload remains. Its next pods
    /// may need a key or a default that no longer exists.
    fn restored_settings_warning(&self) -> Option<UndoObstacle> {
        let workloads = self.remaining.iter().filter(|object| runs_pods(object));
        let workloads: Vec<String> =
            workloads.map(|object| format!("{} {}", object.kind, object.name)).collect();
        let settings: Vec<String> =
            self.done.iter().filter(|step| restores_settings(step)).map(object_name).collect();
        (!workloads.is_empty() && !settings.is_empty()).then(|| {
            let (workloads, settings) = (listed(&workloads, " and "), listed(&settings, " and "));
            UndoObstacle::MayLackSettings { settings, workloads }
        })
    }
}

fn runs_pods(object: &ObjectRef) -> bool {
    WORKLOADS.contains(&object.kind) || OTHER_WORKLOADS.contains(&object.kind)
}
