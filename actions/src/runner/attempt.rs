//! One attempt to execute a run: its phases, and the records of its steps.

use super::condition::VerifyOutcome;
use super::lease::RunLease;
use super::worker::Runner;
use crate::cluster::{Cluster, ClusterError};
use crate::runner::effect::{Intent, StepOutcome};
use crate::runner::lease::{Backoff, Exit, Result};
use crate::runner::{effect, messages};
use crate::{catalogue, identity, trace, watcher};
use jiff::{SignedDuration, Timestamp};
use ledger::{
    Actor, Claim, Phase, Plan, Request, RunFailure, RunOutcome, Step, StepRecord, StepState, UndoCause,
    UndoWhen,
};
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of attempts. If more are needed, the run probably crashes its workers.
const MAX_ATTEMPTS: u32 = 30;
/// Maximum number of attempts at a run whose cluster is not in the replica's configuration. The
/// retries give a replica with a newer configuration the chance to take the run.
const MAX_ATTEMPTS_WITHOUT_CLUSTER: u32 = 8;
/// Maximum time to wait for a cluster that does not respond.
/// After that time, the run ends, so that the requester learns about the problem.
const MAX_CLUSTER_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum time to wait for a cluster at the end of a temporary change or a drill.
/// Such a change must not stay because of an outage (G6).
const REQUIRED_UNDO_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Returns the delays between retries.
pub(super) fn backoff() -> Backoff {
    Backoff::new(Duration::from_millis(50), Duration::from_secs(2))
}

pub(super) struct Attempt<'a> {
    pub runner: &'a Runner,
    pub lease: &'a RunLease,
    pub claim: &'a Claim,
    /// The cluster, which Petrel calls with its own account. See [`Attempt::cluster_as_requester`].
    pub cluster: Cluster,
    /// The stored records of all steps, from all attempts.
    pub records: Vec<StepRecord>,
    /// True after the undo steps have begun.
    pub is_undoing: bool,
    /// True if verification gave up because the cluster did not respond. The change may be good, so
    /// the undo does not wait for the cluster to return.
    pub has_lost_cluster: AtomicBool,
}

/// The outcome of a step. All except `Conflict` and `Cancelled` are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StepResult {
    Done,
    /// The change has not happened and will not happen.
    Failed(String),
    /// The change did not happen, because somebody else changed the object first.
    Conflict(String),
    /// Nobody can find out whether the change happened.
    Unknown(String),
    /// People refused to approve the rest of the plan.
    Denied(String),
    /// This person cancelled the run. The step was not tried, or had changed nothing yet.
    Cancelled(Actor),
}

impl StepResult {
    /// Returns why the step did not succeed, or `None` if it did.
    pub fn failure_reason(self) -> Option<String> {
        match self {
            StepResult::Done => None,
            StepResult::Failed(why)
            | StepResult::Conflict(why)
            | StepResult::Unknown(why)
            | StepResult::Denied(why) => Some(why),
            StepResult::Cancelled(by) => Some(format!("cancelled by {by}")),
        }
    }
}

/// Why a run undoes its changes. The runner decides by `cause`, and people read `text`.
pub(super) struct UndoReason {
    pub cause: UndoCause,
    pub text: String,
}

impl UndoReason {
    pub fn cancelled(by: &str) -> UndoReason {
        UndoReason { cause: UndoCause::Cancelled, text: format!("cancelled by {by}") }
    }

    /// Returns the reason of an undo that an earlier worker began. During an upgrade, that worker
    /// may have stored only the text.
    fn stored(cause: Option<UndoCause>, text: Option<&str>) -> UndoReason {
        let text = text.unwrap_or("verification failed");
        let cause = cause.unwrap_or_else(|| match text {
            messages::TIME_IS_OVER => UndoCause::TimeIsOver,
            _ if text.starts_with("cancelled by ") => UndoCause::Cancelled,
            _ if text.starts_with("verification ") => UndoCause::VerificationFailed,
            _ => UndoCause::Other,
        });
        UndoReason { cause, text: text.into() }
    }
}

/// The current state of a step's object.
pub(super) enum ObjectState {
    Object(Value),
    Missing,
    /// The cluster refuses to return the object, or did not respond in time.
    Unreadable(String),
}

/// Executes all remaining phases of a run, and stores its result.
pub(super) async fn execute(runner: &Runner, lease: &RunLease, claim: &Claim) -> Exit {
    let ended = if claim.run.attempt > MAX_ATTEMPTS {
        let why = match catalogue::action(&claim.plan.action) {
            Some(_) => format!("Petrel tried {MAX_ATTEMPTS} times and could not finish this run"),
            None => format!("no replica of Petrel knows the action {}", claim.plan.action),
        };
        let next = "Petrel's log has the reason. Check the target by hand.";
        never_continued(&claim.plan, &claim.steps, &why, next)
    } else {
        match runner.clusters.get(&claim.plan.target.cluster) {
            Ok(cluster) => {
                let records = claim.steps.clone();
                let has_lost_cluster = AtomicBool::new(false);
                let mut attempt =
                    Attempt { runner, lease, claim, cluster, records, is_undoing: false, has_lost_cluster };
                match attempt.execute().await {
                    Ok(ended) => ended,
                    Err(exit) => return exit,
                }
            }
            Err(error) if claim.run.attempt <= MAX_ATTEMPTS_WITHOUT_CLUSTER => {
                tracing::warn!(%error, "this replica cannot use the run's cluster; leaving the run to another replica");
                return Exit::Left;
            }
            Err(error) => {
                let next = "Add the cluster to the configuration again, or check it by hand.";
                never_continued(&claim.plan, &claim.steps, &error.to_string(), next)
            }
        }
    };
    match lease.write(|| runner.ledger.end_run(lease.fence(), &ended, Timestamp::now())).await {
        Ok(request) => {
            trace::ended(request.state);
            Exit::Ended(ended)
        }
        Err(exit) => exit,
    }
}

/// Returns the result of a run that cannot be continued.
fn never_continued(plan: &Plan, records: &[StepRecord], why: &str, next: &str) -> RunOutcome {
    match records.is_empty() {
        true => RunOutcome::Failed(messages::nothing_done(why, next)),
        false => {
            let mut steps = records.to_vec();
            // The outcome of a started step was never read back, so it is unknown.
            for step in steps.iter_mut().filter(|step| step.state == StepState::Intended) {
                step.state = StepState::Unknown;
            }
            let note = format!("{why}, but the run had begun. {}. {next}", messages::so_far(plan, &steps));
            let is_left_in_effect = plan.flow.undo == UndoWhen::Always
                && messages::has_changed(&plan.steps, &steps)
                && steps.iter().all(|step| step.phase != Phase::Undo);
            match is_left_in_effect {
                true => RunOutcome::FailedWith(RunFailure::UndoFailed, note),
                false => RunOutcome::Unknown(note),
            }
        }
    }
}

impl<'a> Attempt<'a> {
    /// Executes all remaining phases, and returns the result of the run.
    async fn execute(&mut self) -> Result<RunOutcome> {
        let exit = self.phases().await.unwrap_or_else(|early| early);
        let Exit::Ended(ended) = exit else { return Err(exit) };
        let ended = Box::pin(self.settle(ended)).await?;
        // Store the versions before `disown` removes the field manager that identifies this change.
        Box::pin(self.store_unwatched_versions()).await;
        self.disown(&ended).await?;
        Ok(ended)
    }

    /// Stores the configuration of changed objects that no watcher sees, such as Secrets.
    async fn store_unwatched_versions(&self) {
        let cluster = &self.cluster;
        let done = self.records.iter().filter(|record| record.state == StepState::Done);
        let steps = done.filter_map(|record| self.plan().step(record.phase, record.index));
        let (ledger, mut seen) = (&self.runner.ledger, Vec::new());
        for object in steps.filter_map(Step::object).filter(|object| !watcher::is_watched(&object.kind)) {
            let live = cluster.get(object).await.ok();
            seen.extend(live.and_then(|live| watcher::unwatched(cluster.name(), &live, ledger.keys())));
        }
        if seen.is_empty() {
            return;
        }
        if let Err(error) = ledger.store_unwatched(cluster.name(), &mut seen).await {
            tracing::warn!(%error, "cannot store the versions of changed objects");
        }
    }

    /// Acts, verifies and undoes. An error is an early exit, for example after a lost lease.
    async fn phases(&mut self) -> Result<Exit> {
        let run = &self.claim.run;
        // Check the stored phase against the records of the steps, because only the records are
        // signed (G10).
        if !matches!(run.phase, Phase::Act | Phase::Undo) && !self.has_acted() {
            let so_far = messages::so_far(self.plan(), &self.records);
            return Ok(Exit::Ended(RunOutcome::Failed(format!(
                "somebody changed this run directly in the database. {so_far}"
            ))));
        }
        if self.plan().steps.is_empty() {
            Box::pin(self.before_result()).await?;
        }
        if run.phase == Phase::Verify && run.verified {
            return self.verify_again().await;
        }
        let reason = match run.phase {
            Phase::Act => Box::pin(self.act()).await?,
            Phase::Undo => Some(UndoReason::stored(run.undo_cause, run.undo_because.as_deref())),
            Phase::Verify | Phase::Stop | Phase::Done => None,
        };
        match reason {
            Some(reason) => Box::pin(self.undo(reason)).await,
            None => self.verify_and_undo_if_needed().await,
        }
    }

    /// Verifies the changes. Undoes them if they did not help, or if they must not stay.
    async fn verify_and_undo_if_needed(&mut self) -> Result<Exit> {
        let reason = match Box::pin(self.verify()).await? {
            // Somebody may have ended the temporary change early.
            VerifyOutcome::Holds | VerifyOutcome::Cancelled(_) if self.is_temporary() => {
                UndoReason { cause: UndoCause::TimeIsOver, text: messages::TIME_IS_OVER.into() }
            }
            VerifyOutcome::Holds => return self.verified().await,
            VerifyOutcome::Fails(why) => UndoReason {
                cause: UndoCause::VerificationFailed,
                text: messages::not_verified(self.plan(), why),
            },
            VerifyOutcome::Unknown(why) => return Ok(Exit::Ended(RunOutcome::Unknown(why))),
            VerifyOutcome::Reverted(tool) if self.plan().undoable(&self.records).len() <= 1 => {
                return Ok(Exit::Ended(RunOutcome::Failed(messages::reverted(tool))));
            }
            VerifyOutcome::Reverted(tool) => {
                UndoReason { cause: UndoCause::Other, text: messages::reverted(tool) }
            }
            // The fault of a drill is undone even if somebody cancels the run.
            VerifyOutcome::Cancelled(by) if self.plan().is_drill() => {
                UndoReason::cancelled(&self.name_of(&by).await)
            }
            VerifyOutcome::Cancelled(by) => {
                let by = self.name_of(&by).await;
                let note = messages::cancelled_in_verify(&by, self.plan(), &self.records);
                return Ok(Exit::Ended(RunOutcome::Cancelled(note)));
            }
        };
        Box::pin(self.undo(reason)).await
    }

    /// Returns the name of the person behind an identity, or else the identity itself.
    pub async fn name_of(&self, actor: &Actor) -> String {
        let policy = self.runner.policy.current();
        match Box::pin(identity::who(&policy, &self.runner.ledger, actor)).await {
            Ok(Some(who)) => who.person.to_string(),
            Ok(None) | Err(_) => actor.to_string(),
        }
    }

    /// Returns the end of a run that somebody cancelled before its first change.
    pub async fn cancelled_before(&self, by: &Actor) -> Exit {
        Exit::Ended(RunOutcome::Cancelled(messages::cancelled_before(&self.name_of(by).await)))
    }

    /// Returns true if the changes are temporary, so that the run undoes them at the end.
    pub fn is_temporary(&self) -> bool {
        self.plan().flow.undo == UndoWhen::Always
    }

    pub fn request(&self) -> &'a Request {
        &self.claim.request
    }

    pub fn plan(&self) -> &'a Plan {
        &self.claim.plan
    }

    /// Returns how long to wait for a cluster that does not respond. Normally this is the plan's
    /// time limit for verification, but at most [`MAX_CLUSTER_TIMEOUT`].
    pub fn cluster_timeout(&self) -> Duration {
        if self.must_undo() {
            return REQUIRED_UNDO_TIMEOUT;
        }
        Duration::from_secs(u64::from(self.plan().verify.within_s)).min(MAX_CLUSTER_TIMEOUT)
    }

    /// Returns true while the run removes a temporary change or a drill, which must not stay (G6).
    pub fn must_undo(&self) -> bool {
        self.is_undoing && (self.is_temporary() || self.plan().is_drill())
    }

    /// Returns true if a call that has been failing since `began` should be retried. The undo of a
    /// temporary change or a drill also retries refusals for a while, because a token rotation can
    /// cause them.
    pub fn may_retry(&self, error: &ClusterError, began: Instant) -> bool {
        let is_refusal = matches!(error, ClusterError::Forbidden { .. } | ClusterError::Invalid { .. });
        // Count the time of earlier workers too, so that restarts do not delay the call for help.
        let pending_undo =
            self.records.iter().find(|one| (one.phase, one.state) == (Phase::Undo, StepState::Intended));
        let pending_for = pending_undo
            .and_then(|one| Duration::try_from(Timestamp::now().duration_since(one.intended_at)).ok());
        let waited = began.elapsed().max(pending_for.unwrap_or_default());
        is_transient(error)
            || is_refusal && self.must_undo() && waited < self.runner.config.retry_refused_undo
    }

    pub fn record(&self, phase: Phase, index: u32) -> Option<&StepRecord> {
        self.records.iter().find(|record| record.phase == phase && record.index == index)
    }

    /// Returns the cluster with the requester's permissions, for plans and their steps.
    /// To read back, verify and undo, Petrel uses its own account.
    /// Petrel must be able to restore the previous state if the requester has lost the permission.
    pub fn cluster_as_requester(&self) -> Result<Cluster, ClusterError> {
        identity::cluster_for(&self.request().ask.person, &self.runner.policy.current(), &self.cluster)
    }

    /// Returns true if a step of this run, other than `except`, has tried to change something.
    pub fn has_tried_a_change(&self, except: Option<u32>) -> bool {
        self.records.iter().any(|record| {
            // A failed step without a stored intent has changed nothing, because it failed in the
            // checks before the first change (G2, G3).
            let has_intent = record.intent.as_object().is_some_and(|intent| !intent.is_empty());
            record.phase == Phase::Act
                && Some(record.index) != except
                && record.state != StepState::Skipped
                && (record.state != StepState::Failed || has_intent)
                && self.plan().steps.get(record.index as usize).is_some_and(Step::is_change)
        })
    }

    /// Reads the step's object. Waits while the cluster does not respond.
    pub async fn read(&self, step: &Step) -> Result<ObjectState> {
        let Some(object) = step.object() else { return Ok(ObjectState::Missing) };
        let (began, mut backoff, mut has_waited) = (Instant::now(), backoff(), false);
        let is_lost = self.is_undoing && self.has_lost_cluster.load(Relaxed);
        let cluster_timeout = if is_lost { Duration::ZERO } else { self.cluster_timeout() };
        let state = loop {
            self.lease.ensure_active()?;
            match self.cluster.get(object).await {
                Ok(seen) => break ObjectState::Object(seen),
                Err(ClusterError::NotFound { .. }) => break ObjectState::Missing,
                Err(error) if self.may_retry(&error, began) && began.elapsed() < cluster_timeout => {
                    if std::mem::replace(&mut has_waited, true) {
                        tracing::debug!(%error, "still waiting for the cluster");
                    } else if self.must_undo() {
                        self.report_late_undo(&error).await?;
                    } else {
                        tracing::warn!(%error, "waiting for the cluster");
                    }
                    self.lease.pause(backoff.next()).await?;
                }
                Err(error) => break ObjectState::Unreadable(error.to_string()),
            }
        };
        if !matches!(state, ObjectState::Unreadable(_)) {
            self.has_lost_cluster.store(false, Relaxed);
        }
        if has_waited && self.must_undo() {
            self.show_progress("").await?;
        }
        Ok(state)
    }

    /// Says in the log and on the card that an undo failed, and that Petrel tries again.
    pub async fn report_late_undo(&self, error: &ClusterError) -> Result<()> {
        tracing::warn!(%error, "cannot undo a change yet; trying again");
        let line = format!("Not undone yet. Trying again: {error}");
        self.lease.write(|| self.runner.ledger.report_late_undo(self.lease.fence(), &line)).await
    }

    /// Stores the intent of a step, and returns the stored time.
    pub async fn intend(&mut self, phase: Phase, index: u32, intent: &Intent) -> Result<Timestamp> {
        let intent = serde_json::to_value(intent).unwrap_or_default();
        let (ledger, fence, now) = (&self.runner.ledger, self.lease.fence(), now());
        self.lease.write(|| ledger.intend_step(fence, phase, index, &intent, now)).await?;
        let (state, outcome, ended_at) = (StepState::Intended, None, None);
        self.set_record(StepRecord { phase, index, state, intent, outcome, intended_at: now, ended_at });
        Ok(now)
    }

    /// Stores the start of a step that changes no object in the cluster.
    pub async fn intend_outside(&mut self, phase: Phase, index: u32) -> Result<()> {
        let intent = Intent::new(effect::step_key(self.request(), phase, index), None);
        self.intend(phase, index, &intent).await.map(drop)
    }

    fn set_record(&mut self, record: StepRecord) {
        self.records.retain(|old| (old.phase, old.index) != (record.phase, record.index));
        self.records.push(record);
    }

    /// Stores how a step ended. `done` is the outcome of a successful step.
    /// Stores nothing if the step was cancelled or must be tried again.
    pub async fn store_result(
        &mut self,
        phase: Phase,
        index: u32,
        result: &StepResult,
        done: StepOutcome,
    ) -> Result<()> {
        let (state, outcome) = match result {
            StepResult::Done => (StepState::Done, done),
            StepResult::Failed(why) => (StepState::Failed, StepOutcome::because(why)),
            StepResult::Denied(why) => {
                (StepState::Failed, StepOutcome { is_denied: true, ..StepOutcome::because(why) })
            }
            StepResult::Unknown(why) => (StepState::Unknown, StepOutcome::because(why)),
            StepResult::Conflict(_) | StepResult::Cancelled(_) => return Ok(()),
        };
        tracing::info!(step = index, ?result, "a step has ended");
        self.finish(phase, index, state, &outcome).await
    }

    /// Stores the final state and the outcome of a step.
    pub async fn finish(
        &mut self,
        phase: Phase,
        index: u32,
        state: StepState,
        outcome: &StepOutcome,
    ) -> Result<()> {
        let outcome = serde_json::to_value(outcome).unwrap_or_default();
        let (ledger, fence, now) = (&self.runner.ledger, self.lease.fence(), now());
        self.lease.write(|| ledger.finish_step(fence, phase, index, state, &outcome, now)).await?;
        let mut records = self.records.iter_mut();
        if let Some(record) = records.find(|record| (record.phase, record.index) == (phase, index)) {
            (record.state, record.outcome, record.ended_at) = (state, Some(outcome), Some(now));
        }
        Ok(())
    }

    /// Stores that a step ended before its change was sent.
    pub async fn end_untried(&mut self, index: u32, state: StepState, why: &str) -> Result<()> {
        let outcome = serde_json::to_value(StepOutcome::because(why)).unwrap_or_default();
        let (ledger, fence, now) = (&self.runner.ledger, self.lease.fence(), now());
        self.lease.write(|| ledger.end_untried_step(fence, index, state, &outcome, now)).await?;
        let (intent, outcome, ended_at) = (Value::Null, Some(outcome), Some(now));
        self.set_record(StepRecord {
            phase: Phase::Act,
            index,
            state,
            intent,
            outcome,
            intended_at: now,
            ended_at,
        });
        Ok(())
    }

    /// Returns when this run last changed the cluster, by this machine's clock.
    pub fn last_change(&self) -> Option<Timestamp> {
        let done = self.records.iter().filter(|record| record.state == StepState::Done);
        done.filter_map(|record| StepOutcome::of(record)?.at).max()
    }

    /// Returns how long verification may take without progress.
    pub fn verified_within(&self) -> SignedDuration {
        SignedDuration::from_secs(i64::from(self.plan().verify.within_s))
    }
}

/// Returns the current time at the database's precision of microseconds. People's answers identify
/// a step by its time, so the time in memory must equal the stored time.
pub(super) fn now() -> Timestamp {
    ledger::to_the_microsecond(Timestamp::now())
}

/// Returns why an earlier worker could not complete a step.
pub(super) fn recorded_why(record: Option<&StepRecord>) -> String {
    let why = record.and_then(|record| StepOutcome::of(record)?.why);
    why.unwrap_or_else(|| "an earlier worker stopped at this step".into())
}

/// Returns true if a retry may succeed after this error.
pub(super) fn is_transient(error: &ClusterError) -> bool {
    match error {
        ClusterError::Unreachable { .. } | ClusterError::Open { .. } | ClusterError::Other { .. } => true,
        ClusterError::Conflict { reason, .. } => reason == "Conflict",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_change_that_no_worker_can_continue_ends_as_not_undone() {
        let mut plan = ledger::testing::plan("checkout");
        let done = [StepRecord {
            phase: Phase::Act,
            index: 0,
            state: StepState::Done,
            intent: Value::Null,
            outcome: None,
            intended_at: ledger::testing::NOW,
            ended_at: None,
        }];
        assert!(matches!(never_continued(&plan, &done, "why", "next"), RunOutcome::Unknown(_)));
        plan.flow.undo = UndoWhen::Always;
        let ended = never_continued(&plan, &done, "why", "next");
        assert!(matches!(ended, RunOutcome::FailedWith(RunFailure::UndoFailed, _)));
    }

    #[test]
    fn an_undo_that_the_previous_version_began_keeps_its_cause() {
        for (text, cause) in [
            ("the time of the temporary change is over", UndoCause::TimeIsOver),
            ("cancelled by bob", UndoCause::Cancelled),
            ("verification failed, time is up: 1 of 2 pods ready", UndoCause::VerificationFailed),
            ("step 2 failed: verification failed", UndoCause::Other),
        ] {
            assert_eq!(UndoReason::stored(None, Some(text)).cause, cause);
            assert_eq!(UndoReason::stored(Some(UndoCause::Other), Some(text)).cause, UndoCause::Other);
        }
    }
}
