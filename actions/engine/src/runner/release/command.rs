//! Executes steps that change a Helm release.

use super::fixes::{
    has_helm_written, hook_objects, kept_by_helm_undo, read_manifests, release_footprints,
    why_helm_must_not_undo,
};
use super::guard::CallGuard;
use super::history::{
    HelmFacts, NewestRevision, StepInHistory, find_in_history, is_approved_revision, is_uninstall,
    read_newest, result_from_history,
};
use super::resume::{self, Remainder};
use super::step::HelmStep;
use super::turn::turn_to_undo;
use crate::runner::access::client::ClusterAccess;
use crate::runner::access::late::wait_for_late_write;
use crate::runner::access::read::{ReadOutcome, read_with_retries, retry_deadline};
use crate::runner::attempt::Attempt;
use crate::runner::halt::{Halt, OrHalt};
use crate::runner::lease::Result;
use crate::runner::permit::permits::{Permits, Sending};
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::failure::Failure;
use crate::runner::records::footprints::Footprints;
use crate::runner::records::history::History;
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use crate::runner::start::recheck;
use cluster::objects::step_key;
use cluster::{Cluster, ClusterError, Permit, holds_data};
use helm::names::{CLIENT_SIDE, DEPLOYED, NO_HOOKS, UNINSTALLED, UNINSTALLING};
use helm::{PlannedBase, ProxyRules, Release, ReleaseSnapshots, RunningStep, UpgradedRevision};
use http::{Method, StatusCode};
use model::outcome::{Remark, Veto};
use model::{ObjectRef, Phase, Plan, Request, Step};
use std::ops::ControlFlow::{Break, Continue};
use text::mask::Secrets;
use tokio::time::Instant;

/// Returns `None` for an installation.
fn planned_base(step: &HelmStep<'_>, undo: &[&Step]) -> Option<PlannedBase> {
    let upgraded = match undo.first() {
        // An upgrade's own undo names the revision that the upgrade replaces.
        Some(Step::Helm { command: rollback, .. }) if step.arguments[0] == "upgrade" => {
            let is_server_side = step.arguments.iter().all(|argument| argument != CLIENT_SIDE);
            let number = rollback.get(1).and_then(|number| number.parse().ok());
            number.map(|number| UpgradedRevision { number, is_server_side })
        }
        _ => None,
    };
    (step.revision > 0).then_some(PlannedBase { newest: step.revision, upgraded })
}

/// Whether `helm` may start.
enum HelmStart {
    /// Contains the objects that `helm` must not delete, although its step lists them.
    Ready(Box<ReleaseSnapshots>, Vec<ObjectRef>),
    /// An undo could discard somebody's fix. The text says which one.
    Refused(String),
}

/// What the program `helm` reported when it ended.
enum HelmExit {
    Succeeded,
    Failed(String),
    /// Petrel has refused its writes, because of somebody else's change.
    Stopped(String),
}

/// Executes the Helm step of a plan, or continues that of an earlier worker, and stores the
/// outcome. The caller must store the intent first.
pub(crate) async fn change_release(
    attempt: &mut Attempt<'_>,
    step: HelmStep<'_>,
) -> Result<OrHalt<StepResult>> {
    let mut run = HelmRun::begin(&attempt.access, &attempt.journal, step).await?;
    let index = run.step.index;
    if attempt.journal.is_left_over(Phase::Act, index) {
        match Box::pin(run.inspect(attempt)).await? {
            HelmState::Over(result) => return run.store(&mut attempt.journal, result).await.map(Continue),
            // The earlier worker has not begun the change, and others may have made one since (G3).
            HelmState::Due { has_begun: false, has_definitions, .. } if run.remainder.is_none() => {
                let planned = &attempt.plan().steps[index as usize];
                if let Break(mut halt) = Box::pin(recheck::before_step(attempt, index, planned)).await? {
                    if let Halt::Ended(outcome) = &mut halt {
                        outcome.remarks.extend(has_definitions.then_some(Remark::DefinitionsRemain));
                    }
                    return Ok(Break(halt));
                }
                run.retry_until = retry_deadline(&attempt.access);
            }
            HelmState::Due { .. } => {}
        }
    }
    let result = Box::pin(run.complete(attempt)).await?;
    run.store(&mut attempt.journal, result).await.map(Continue)
}

/// Like [`change_release`], for an undo step. Returns `Conflict` if the undo could lose a fix.
pub(crate) async fn undo_release(attempt: &mut Attempt<'_>, step: HelmStep<'_>) -> Result<StepResult> {
    let _turn = turn_to_undo(&attempt.access, attempt.request()).await?;
    let mut run = HelmRun::begin(&attempt.access, &attempt.journal, step).await?;
    let result = Box::pin(run.complete(attempt)).await?;
    run.store(&mut attempt.journal, result).await
}

/// The state of a Helm step between two looks at the history of its release.
struct HelmRun<'s> {
    step: HelmStep<'s>,
    /// Until when reads are retried.
    retry_until: Instant,
    /// The objects of the release, read before `helm` starts.
    snapshots: Option<ReleaseSnapshots>,
    /// The objects that `helm` must not delete, although its step lists them.
    kept: Vec<ObjectRef>,
    /// How to complete a command that an earlier worker has left half done.
    remainder: Option<Remainder>,
    /// `None` if this worker has not run `helm` yet.
    exit: Option<HelmExit>,
}

/// What the history of a release means for a step.
enum HelmState {
    Over(StepResult),
    /// `helm` must run.
    Due {
        permit: Result<Permit, Veto>,
        resumes: bool,
        has_begun: bool,
        has_definitions: bool,
    },
}

impl<'s> HelmRun<'s> {
    async fn begin(
        access: &ClusterAccess<'_>,
        journal: &Journal<'_>,
        step: HelmStep<'s>,
    ) -> Result<HelmRun<'s>> {
        access.lease.release_place();
        // Nobody knows whether all writes of an earlier worker's `helm` have got an answer.
        if journal.is_left_over(step.phase, step.index) {
            wait_for_late_write(access, access.lease.now()).await?;
        }
        let retry_until = retry_deadline(access);
        Ok(HelmRun { step, retry_until, snapshots: None, kept: Vec::new(), remainder: None, exit: None })
    }

    async fn inspect(&mut self, attempt: &Attempt<'_>) -> Result<HelmState> {
        let (step, exit) = (&self.step, self.exit.as_ref());
        loop {
            attempt.lease.ensure_active()?;
            let read = || read_newest(&attempt.access.cluster, step.release);
            let newest = match read_with_retries(&attempt.access, self.retry_until, read).await? {
                ReadOutcome::Read(newest) => newest,
                ReadOutcome::Unreadable(error) => {
                    return Ok(HelmState::Over(unreadable_result(
                        &attempt.journal,
                        step,
                        exit.is_some(),
                        "history",
                        &error,
                    )));
                }
            };
            let (facts, permit) =
                helm_facts(&attempt.journal, &attempt.permits, step, newest.as_ref(), exit).await?;
            let after_helm = self.snapshots.as_ref().filter(|_| exit.is_some());
            let found = step_in_history(
                attempt.request(),
                attempt.history(),
                step,
                newest.as_ref(),
                facts.has_started,
                after_helm,
            );
            // An earlier worker has left the step half done. This worker completes it, once.
            let pending = newest.as_ref().filter(|newest| {
                let is_interrupted = matches!(found, StepInHistory::Interrupted(_)) && exit.is_none();
                is_interrupted && permit.is_ok() && is_approved(attempt.plan(), &newest.content)
            });
            if let Some(pending) = pending.filter(|_| self.remainder.is_none()) {
                self.remainder = Box::pin(resume::remainder(
                    &attempt.access,
                    attempt.footprints(),
                    step,
                    &pending.revision,
                ))
                .await?;
                if self.remainder.is_some() {
                    self.retry_until = retry_deadline(&attempt.access);
                    continue;
                }
            }
            let resumes = pending.is_some() && self.remainder.is_some();
            let (has_begun, has_definitions) = (facts.is_partly_uninstalled, facts.has_definitions);
            let result = result_from_history(&step.release.name, found, facts).filter(|_| !resumes);
            return Ok(result
                .map_or(HelmState::Due { permit, resumes, has_begun, has_definitions }, HelmState::Over));
        }
    }

    /// Runs `helm` unless the history shows a result.
    async fn complete(&mut self, attempt: &Attempt<'_>) -> Result<StepResult> {
        loop {
            let (permit, resumes) = match Box::pin(self.inspect(attempt)).await? {
                HelmState::Over(result) => return Ok(result),
                HelmState::Due { permit, resumes, .. } => (permit, resumes),
            };
            // Run `helm` with the requester's permissions, even for an undo. An undo applies hooks
            // and stored manifests, which the requester may have written.
            let as_requester = match attempt.access.as_requester() {
                Ok(as_requester) => as_requester,
                Err(error) => return Ok(StepResult::Failed(Failure::reported(error))),
            };
            let step = &self.step;
            let Some(snapshots) = &self.snapshots else {
                let prepare =
                    || prepare_helm(&attempt.access, attempt.footprints(), &as_requester, step, resumes);
                match read_with_retries(&attempt.access, self.retry_until, prepare).await? {
                    ReadOutcome::Read(HelmStart::Ready(read, kept)) => {
                        (self.snapshots, self.kept) = (Some(*read), kept)
                    }
                    ReadOutcome::Read(HelmStart::Refused(why)) => {
                        return Ok(StepResult::Conflict(Failure::Reported(why)));
                    }
                    ReadOutcome::Unreadable(error) => {
                        return Ok(unreadable_result(&attempt.journal, step, false, "objects", &error));
                    }
                }
                // These reads can take long, so check the history and the approval again.
                continue;
            };
            let permit = match permit {
                Ok(permit) => permit,
                Err(veto) => return Ok(StepResult::NotSent(Failure::Vetoed(veto))),
            };
            let skips_hooks = self.remainder.as_ref().is_some_and(|remainder| remainder.skips_hooks);
            let arguments = Vec::from_iter(
                step.arguments.iter().cloned().chain(skips_hooks.then(|| NO_HOOKS.to_string())),
            );
            let command = HelmStep { arguments: &arguments, key: step.key.clone(), ..*step };
            self.exit =
                Some(run_helm(attempt, &permit, &as_requester, &command, snapshots, &self.kept).await);
            if let (Some(remainder), Some(HelmExit::Succeeded)) = (&self.remainder, &self.exit) {
                Box::pin(remainder.delete_leftovers(&permit, &as_requester, step)).await;
            }
            if snapshots.has_unanswered_writes() {
                wait_for_late_write(&attempt.access, attempt.lease.now()).await?;
            }
            // The change can take longer than Petrel waits for the cluster.
            self.retry_until = retry_deadline(&attempt.access);
        }
    }

    async fn store(self, journal: &mut Journal<'_>, result: StepResult) -> Result<StepResult> {
        let HelmStep { phase, index, .. } = self.step;
        let mut outcome = StepOutcome { at: Some(journal.lease.now()), ..StepOutcome::default() };
        if let Some(snapshots) = self.snapshots.filter(|_| phase == Phase::Act) {
            outcome.release_footprints =
                release_footprints(&journal.claim.request, journal.lease.ledger.keys(), &snapshots);
            outcome.has_written_revision = snapshots.has_written_revision();
        }
        journal.store_result(phase, index, &result, outcome).await?;
        Ok(result)
    }
}

/// Returns the snapshots for a call of `helm`, or why an undo must not run.
async fn prepare_helm(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    as_requester: &Cluster,
    step: &HelmStep<'_>,
    resumes: bool,
) -> Result<HelmStart, ClusterError> {
    let manifests = read_manifests(&access.cluster, footprints.history.plan).await?;
    let revision = step.revision + u32::from(!is_uninstall(step.arguments));
    let running = RunningStep { key: &step.key, revision, resumes };
    let snapshots = ReleaseSnapshots::read(
        as_requester,
        step.release,
        running,
        &manifests,
        &hook_objects(footprints.history.plan),
    )
    .await?;
    if step.phase != Phase::Undo {
        return Ok(HelmStart::Ready(Box::new(snapshots), Vec::new()));
    }
    if let Some(why) = why_helm_must_not_undo(access, footprints, as_requester, &manifests).await? {
        return Ok(HelmStart::Refused(why));
    }
    // Add the objects with data that do not exist now, because a hook can still create them.
    let mut kept = kept_by_helm_undo(access, step.deletes).await?;
    kept.extend(step.deletes.iter().filter(|object| holds_data(object)).cloned());
    Ok(HelmStart::Ready(Box::new(snapshots), kept))
}

/// Returns the result of a step after Petrel has failed to read `part` of its release.
fn unreadable_result(
    journal: &Journal<'_>,
    step: &HelmStep<'_>,
    has_run: bool,
    part: &'static str,
    error: &ClusterError,
) -> StepResult {
    let why = Failure::UnreadableRelease { part, error: error.to_string() };
    match has_run || journal.is_left_over(step.phase, step.index) {
        true => StepResult::Unknown(why),
        false => StepResult::Failed(why),
    }
}

/// Runs `helm`. It can make only approved changes, and only while this worker holds the lease.
async fn run_helm(
    attempt: &Attempt<'_>,
    permit: &Permit,
    as_requester: &Cluster,
    step: &HelmStep<'_>,
    snapshots: &ReleaseSnapshots,
    kept: &[ObjectRef],
) -> HelmExit {
    let HelmStep { release, arguments, chart, objects, deletes, .. } = *step;
    // Answer `helm` that kept objects are gone, so that it continues with the rest of its undo.
    let deletes: Vec<ObjectRef> = deletes.iter().filter(|object| !kept.contains(object)).cloned().collect();
    let guard = CallGuard::new(&attempt.access.cluster, release, objects, &deletes).await;
    let lease = attempt.lease;
    let authorize = |method: &Method, path: &str, body: &[u8]| match lease.ensure_held() {
        Ok(()) => guard.authorize(method, path, body),
        Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
    };
    let accepts = |content: &Release| is_approved(attempt.plan(), content);
    let base = planned_base(step, &attempt.plan().own_undo());
    let rules = ProxyRules {
        may: &authorize,
        knows: &accepts,
        permit: Some(permit),
        consent: attempt.permits.data_consent(step.phase),
        base,
        snapshots: Some(snapshots),
        lookups: None,
    };
    let ended = helm::change(as_requester, rules, release, arguments, chart, &step.key).await;
    match (snapshots.why_stopped(), ended) {
        (Some(why), _) => HelmExit::Stopped(why),
        (None, Ok(())) => HelmExit::Succeeded,
        (None, Err(why)) => HelmExit::Failed(why),
    }
}

/// `exit` is `None` if this worker has not run `helm` yet.
async fn helm_facts(
    journal: &Journal<'_>,
    permits: &Permits<'_>,
    step: &HelmStep<'_>,
    newest: Option<&NewestRevision>,
    exit: Option<&HelmExit>,
) -> Result<(HelmFacts, Result<Permit, Veto>)> {
    let last_error = exit.map(|exit| {
        let why = match exit {
            HelmExit::Succeeded => "helm reported success, but the history does not show it",
            HelmExit::Failed(why) | HelmExit::Stopped(why) => why.as_str(),
        };
        // An error can contain values of the release.
        let values = [newest.map(|newest| &newest.content.config), Some(&step.chart["values"])];
        helm::sanitize_error(why, &Secrets::of(values.into_iter().flatten()))
    });
    let uninstalls = is_uninstall(step.arguments);
    let is_act = step.phase == Phase::Act;
    let has_started = exit.is_some() || journal.is_left_over(step.phase, step.index);
    // `helm uninstall` creates no revision, so only the status of the newest revision shows
    // that the uninstall has begun.
    let is_partly_uninstalled =
        uninstalls && has_started && newest.is_some_and(|newest| newest.revision.status == UNINSTALLING);
    let is_pending = has_started
        && newest
            .is_some_and(|newest| newest.revision.number > step.revision && newest.revision.is_pending());
    // A command that has begun continues in a freeze, like every run after its first change.
    let sending = if is_partly_uninstalled || is_pending { Sending::Remainder } else { Sending::Repetition };
    let permit = permits.check(journal.history(), step.phase, sending).await?;
    let too_late = permit.as_ref().err().cloned();
    let has_delete_hooks = match newest {
        Some(newest) => {
            newest.content.hooks.iter().flat_map(|hook| &hook.events).any(|event| event.ends_with("delete"))
        }
        // Without a history, only the plan still has the events of the hooks.
        None => is_act && journal.claim.plan.has_hook("post-delete"),
    };
    let runs_hooks = uninstalls && has_delete_hooks && !step.arguments.iter().any(|one| one == NO_HOOKS);
    let facts = HelmFacts {
        last_error,
        has_unconfirmed_hooks: runs_hooks && has_started && exit.is_none(),
        has_uninstall_failed: uninstalls && matches!(exit, Some(HelmExit::Failed(_))),
        is_partly_uninstalled,
        too_late,
        has_started,
        is_undo: !is_act,
        has_reported_success: matches!(exit, Some(HelmExit::Succeeded)),
        is_stopped: matches!(exit, Some(HelmExit::Stopped(_))),
        has_definitions: has_started && helm::has_definitions(step.chart),
    };
    Ok((facts, permit))
}

/// Like [`find_in_history`], with the additional rules for undo steps and forged revisions.
/// `after_helm` is `None` if this worker has not run `helm` yet.
fn step_in_history(
    request: &Request,
    history: History<'_>,
    step: &HelmStep<'_>,
    newest: Option<&NewestRevision>,
    has_started: bool,
    after_helm: Option<&ReleaseSnapshots>,
) -> StepInHistory {
    if is_changed_by_others(history.plan, step, newest, has_started, after_helm) {
        return StepInHistory::ChangedByOthers;
    }
    match newest.filter(|_| step.phase == Phase::Undo) {
        // An undo step must begin with the revision that this run has created.
        Some(newest)
            if newest.revision.number == step.revision
                && !is_from_first_step(request, history.plan, &newest.content) =>
        {
            StepInHistory::ChangedByOthers
        }
        // A rollback after `helm uninstall --keep-history` would install the release again.
        Some(newest) if newest.revision.status == UNINSTALLED => StepInHistory::ChangedByOthers,
        Some(newest) if newest.revision.status == UNINSTALLING && !is_uninstall(step.arguments) => {
            StepInHistory::ChangedByOthers
        }
        // Either the change never began, or somebody has deleted its revision.
        Some(newest) if newest.revision.number < step.revision => {
            let is_as_planned =
                newest.revision.number + 1 == step.revision && is_approved(history.plan, &newest.content);
            match is_as_planned && !has_helm_written(history) {
                true => StepInHistory::Done,
                false => StepInHistory::ChangedByOthers,
            }
        }
        None if step.phase == Phase::Undo && !has_started && has_helm_written(history) => {
            StepInHistory::ChangedByOthers
        }
        _ => find_in_history(step.arguments, &step.key, step.revision, newest),
    }
}

/// Returns true if this step's call of `helm` cannot explain the history.
/// Anybody who may write Secrets can add or delete a revision without changing any object.
fn is_changed_by_others(
    plan: &Plan,
    step: &HelmStep<'_>,
    newest: Option<&NewestRevision>,
    has_started: bool,
    after_helm: Option<&ReleaseSnapshots>,
) -> bool {
    let (is_act, uninstalls) = (step.phase == Phase::Act, is_uninstall(step.arguments));
    let has_written = after_helm.is_some_and(ReleaseSnapshots::has_written_revision);
    let Some(NewestRevision { revision, content }) = newest else {
        // The history is gone. Either the uninstall has not begun, or `helm` had a revision.
        return if uninstalls { is_act && !has_started } else { has_written };
    };
    if revision.number > step.revision {
        // After a crash there are no snapshots, so compare the content with the plan.
        let may_be_own =
            after_helm.map_or_else(|| is_approved(plan, content), ReleaseSnapshots::may_have_deployed);
        return !has_started || (revision.status == DEPLOYED && !may_be_own);
    }
    // After a crash, the plan is not made again, so look for a new installation here (G3).
    let is_reinstalled = is_act && plan.target.uid.as_ref().is_some_and(|uid| *uid != revision.uid);
    let shows_uninstall = uninstalls && [UNINSTALLING, UNINSTALLED].contains(&revision.status.as_str());
    let has_lost_write = has_written && !shows_uninstall;
    is_reinstalled || has_lost_write
}

fn is_approved(plan: &Plan, content: &Release) -> bool {
    is_approved_revision(&plan.steps, &plan.undo, content)
}

/// Returns true if the first step of this run has created this revision.
fn is_from_first_step(request: &Request, plan: &Plan, content: &Release) -> bool {
    let key = step_key(request, Phase::Act, 0);
    match plan.steps.first() {
        Some(Step::Helm { command, .. }) => content.is_result_of(command, &key),
        _ => false,
    }
}
