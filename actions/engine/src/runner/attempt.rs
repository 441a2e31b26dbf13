//! An `Attempt` is one worker's execution of a run. It reads objects with retries, and stores a
//! record for each step: the intent before it, and the outcome after it. After a crash, the next
//! worker continues from these records.

use super::foreign::footprints::Footprints;
use super::queue::lease::{Exit, Result, RunLease};
use super::queue::worker::Runner;
use super::records::History;
use super::retry::{Outages, Retry, Setback, is_transient};
use super::steps::effect;
use super::steps::effect::{Intent, StepOutcome};
use crate::identity;
use actions::catalogue;
use cluster::{Cluster, ClusterError, DataConsent, KnownObject};
use jiff::{SignedDuration, Timestamp};
use ledger::{RunWait, StepEnding};
use model::outcome::Reason;
use model::{Actor, Claim, ObjectRef, Outcome, Phase, Plan, Request, Step, StepRecord, StepState};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time to wait for a cluster that does not respond.
/// After that time, the run ends, so that the requester learns about the problem.
const MAX_CLUSTER_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Attempt<'a> {
    pub runner: &'a Runner,
    pub lease: &'a RunLease,
    pub claim: &'a Claim,
    /// The cluster, which Petrel calls with its own account. See [`Attempt::cluster_as_requester`].
    pub cluster: Cluster,
    /// The stored records of the run's steps, including those that earlier workers wrote.
    pub records: Vec<StepRecord>,
    /// The request with the impact that its plan had at the check before the first change.
    pub with_current_impact: Option<Box<Request>>,
    /// The value of [`Intent::machines`] for the step that begins next.
    pub machines_before: Option<Vec<String>>,
    /// The step that this worker retries, although its earlier try may have worked.
    pub retried_unknown: Option<u32>,
    /// True after the undo steps have begun.
    pub is_undoing: bool,
    /// True if verification or the undo gave up because the cluster did not respond. During the
    /// undo, [`Attempt::read_object`] then does not retry until a read has succeeded.
    pub has_lost_cluster: AtomicBool,
    /// True if verification could not check an autoscaler, because the metrics API was down.
    pub has_skipped_scaling_check: AtomicBool,
    pub outages: Outages,
    /// True while the run has stored Kubernetes warnings, from this worker or an earlier one.
    pub has_warnings: AtomicBool,
    /// True once the ledger has the record of a temporary change or a drill.
    pub has_temporary_record: AtomicBool,
    known_objects: Mutex<BTreeMap<ObjectRef, KnownObject>>,
}

impl<'a> Attempt<'a> {
    pub fn new(runner: &'a Runner, lease: &'a RunLease, claim: &'a Claim, cluster: Cluster) -> Attempt<'a> {
        Attempt {
            runner,
            lease,
            claim,
            cluster,
            records: claim.steps.clone(),
            with_current_impact: None,
            machines_before: None,
            retried_unknown: None,
            is_undoing: false,
            has_lost_cluster: AtomicBool::new(false),
            has_skipped_scaling_check: AtomicBool::new(false),
            outages: Outages::new(runner.config.retry_refused_undo),
            has_warnings: AtomicBool::new(claim.run.warnings.is_some()),
            has_temporary_record: AtomicBool::new(claim.temporary.is_some()),
            known_objects: Mutex::default(),
        }
    }

    /// Reads or changes what this worker has learned about an object.
    pub fn with_known<T>(&self, object: &ObjectRef, work: impl FnOnce(&mut KnownObject) -> T) -> T {
        let mut known = self.known_objects.lock().unwrap_or_else(PoisonError::into_inner);
        work(known.entry(ObjectRef { uid: None, ..object.clone() }).or_default())
    }

    /// Returns the name of the person who owns an identity. Falls back to the identity itself.
    pub async fn name_of(&self, actor: &Actor) -> String {
        let policy = self.runner.policy.current();
        match Box::pin(identity::who(&policy, &self.runner.ledger, actor)).await {
            Ok(Some(who)) => who.person.to_string(),
            Ok(None) => actor.to_string(),
            Err(error) => {
                tracing::warn!(%error, %actor, "cannot look up a person's name; showing the identity");
                actor.to_string()
            }
        }
    }

    /// Returns the exit for a run that somebody cancelled before its first change.
    pub async fn exit_cancelled_before_change(&self, by: &Actor) -> Exit {
        Exit::ended(Outcome::nothing_done(Reason::Cancelled { by: self.name_of(by).await }, None))
    }

    /// Returns true if the plan applies a file of manifests. Such a change is never temporary.
    pub fn applies_file(&self) -> bool {
        self.plan().flow.applies_file
    }

    /// Returns true if the plan comes from a built-in action. Such a plan copies data from people
    /// and clusters into objects unchecked, so a key `$` in them is not a placeholder (G12).
    /// Does not look for a runbook, because somebody can remove its file during the run.
    pub fn writes_plain_data(&self) -> bool {
        catalogue::is_built_in(&self.plan().action)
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
            return ledger::GIVE_BACK_WITHIN.unsigned_abs();
        }
        self.verification_timeout().unsigned_abs().min(MAX_CLUSTER_TIMEOUT)
    }

    /// Returns true while the run undoes a temporary change or a drill. That undo is required (G6).
    pub fn must_undo(&self) -> bool {
        self.is_undoing && self.plan().is_short_lived()
    }

    /// Returns true if the changes of this run are meant to stay.
    pub fn is_lasting(&self) -> bool {
        !self.is_undoing && !self.plan().is_short_lived()
    }

    /// Returns true if a call that has been failing since `began` should be retried. The undo of a
    /// temporary change or a drill also retries calls that the cluster refused, for a limited time.
    pub fn may_retry(&self, error: &ClusterError, began: Instant) -> bool {
        self.outages.is_part_of_outage(error) || self.must_undo() && self.outages.is_new_refusal(error, began)
    }

    /// Returns a cluster client with the requester's permissions, for planning and making changes.
    /// Reading back, verification and undo use Petrel's own account instead. They must work even if
    /// the requester has lost a permission.
    pub fn cluster_as_requester(&self) -> Result<Cluster, ClusterError> {
        identity::cluster_for(&self.request().ask.person, &self.runner.policy.current(), &self.cluster)
    }

    /// Returns the cluster with this name, or the cluster of the target.
    pub fn cluster_or_own(&self, name: Option<&str>) -> Result<Cluster, ClusterError> {
        name.map_or_else(|| Ok(self.cluster.clone()), |name| self.runner.clusters.get(name))
    }

    /// Returns the data that the steps of this phase may delete.
    pub fn data_consent(&self, phase: Phase) -> DataConsent<'_> {
        DataConsent::of_run(self.plan(), &self.request().decision, phase)
    }

    /// Reads the step's object. Waits while the cluster does not respond.
    pub async fn read(&self, step: &Step) -> Result<ObjectState> {
        let Some(object) = step.object() else { return Ok(ObjectState::Missing) };
        self.read_object(object).await
    }

    pub async fn read_object(&self, object: &ObjectRef) -> Result<ObjectState> {
        let is_cluster_lost = self.is_undoing && self.has_lost_cluster.load(Relaxed);
        let mut retry = Retry::within(if is_cluster_lost { Duration::ZERO } else { self.cluster_timeout() });
        let state = loop {
            self.lease.ensure_active()?;
            match self.cluster.get(object).await {
                Ok(seen) => break ObjectState::Object(seen),
                Err(ClusterError::NotFound { .. }) => break ObjectState::Missing,
                Err(error) => {
                    if self.may_retry(&error, retry.began)
                        && retry.again(self, Setback::Error(&error)).await?
                    {
                        continue;
                    }
                    if self.is_undoing && !self.must_undo() && !is_cluster_lost && is_transient(&error) {
                        // If only this object is unreadable, the next one still gets its retries.
                        self.has_lost_cluster.store(!Box::pin(self.cluster.answers()).await, Relaxed);
                    }
                    break ObjectState::Unreadable(error.to_string());
                }
            }
        };
        if !matches!(state, ObjectState::Unreadable(_)) {
            self.has_lost_cluster.store(false, Relaxed);
        }
        retry.finish(self).await?;
        Ok(state)
    }

    /// Removes the progress line from the request's card.
    pub async fn clear_progress(&self) -> Result<()> {
        self.show_progress("").await
    }

    /// Shows a progress line on the request's card. An empty line removes it.
    pub async fn show_progress(&self, line: &str) -> Result<()> {
        self.lease
            .write(|| self.runner.ledger.runs().store_progress(self.lease.fence(), line, Timestamp::now()))
            .await
    }

    /// Returns how long verification may take without progress.
    pub fn verification_timeout(&self) -> SignedDuration {
        SignedDuration::from_secs(i64::from(self.plan().verify.within_s))
    }

    /// Pauses the run: ends this attempt with an `Err`, and queues the run until the wait ends. If
    /// somebody has cancelled the run, returns that actor instead.
    pub async fn pause(&self, wait: RunWait) -> Result<Actor> {
        let (ledger, fence) = (&self.runner.ledger, self.lease.fence());
        let by = self.lease.write(|| ledger.runs().pause_run(fence, &wait, Timestamp::now())).await?;
        by.ok_or(Exit::Postponed)
    }

    /// Returns true if an earlier worker began the step and crashed before it had a result.
    pub fn is_left_over(&self, phase: Phase, index: u32) -> bool {
        let begun = self.record(phase, index).map(|record| record.intended_at);
        self.claim.steps.iter().any(|old| {
            (old.phase, old.index, old.state) == (phase, index, StepState::Intended)
                && Some(old.intended_at) == begun
        })
    }

    /// Records that a step is about to start. Returns the start time that the record contains.
    pub async fn store_intent(&mut self, phase: Phase, index: u32, intent: &Intent) -> Result<Timestamp> {
        let machines = self.machines_before.take().or_else(|| intent.machines.clone());
        let intent =
            serde_json::to_value(Intent { machines, ..intent.clone() }).expect("an intent is valid JSON");
        let (ledger, fence, now) = (&self.runner.ledger, self.lease.fence(), now());
        self.lease.write(|| ledger.runs().intend_step(fence, phase, index, &intent, now)).await?;
        let (state, outcome, ended_at) = (StepState::Intended, None, None);
        self.set_record(StepRecord { phase, index, state, intent, outcome, intended_at: now, ended_at });
        Ok(now)
    }

    /// Stores the start of a step that changes no object in the cluster.
    pub async fn store_external_intent(&mut self, phase: Phase, index: u32) -> Result<()> {
        let intent = Intent::new(effect::step_key(self.request(), phase, index), None);
        self.store_intent(phase, index, &intent).await.map(drop)
    }

    fn set_record(&mut self, record: StepRecord) {
        self.records.retain(|old| (old.phase, old.index) != (record.phase, record.index));
        self.records.push(record);
    }

    /// Stores how a step ended. `done` is the outcome of a successful step; a failed drain keeps
    /// only its evictions, and an incomplete Helm step its footprints. Stores nothing if the step
    /// was cancelled or must be tried again.
    pub async fn store_result(
        &mut self,
        phase: Phase,
        index: u32,
        result: &StepResult,
        done: StepOutcome,
    ) -> Result<()> {
        let (state, outcome) = match result {
            StepResult::Done => (StepState::Done, done),
            StepResult::Failed(why) => {
                (StepState::Failed, StepOutcome { evictions: done.evictions, ..StepOutcome::because(why) })
            }
            StepResult::NotSent(why) => {
                (StepState::Failed, StepOutcome { is_not_sent: true, ..StepOutcome::because(why) })
            }
            StepResult::Denied(why) => {
                (StepState::Failed, StepOutcome { is_denied: true, ..StepOutcome::because(why) })
            }
            StepResult::Unknown(why) => {
                let StepOutcome { release_footprints, has_written_revision, .. } = done;
                let unknown = StepOutcome::because(why);
                (StepState::Unknown, StepOutcome { release_footprints, has_written_revision, ..unknown })
            }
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
        let (state, outcome) = self.ending(phase, index, state, outcome);
        let (ledger, fence, now) = (&self.runner.ledger, self.lease.fence(), now());
        let ending = StepEnding { state, outcome: &outcome, at: now };
        match self.record(phase, index) {
            Some(begun) => self.lease.write(|| ledger.runs().finish_begun_step(fence, begun, ending)).await?,
            None => self.lease.write(|| ledger.runs().finish_step(fence, phase, index, ending)).await?,
        }
        let mut records = self.records.iter_mut();
        if let Some(record) = records.find(|record| (record.phase, record.index) == (phase, index)) {
            (record.state, record.outcome, record.ended_at) = (state, Some(outcome), Some(now));
        }
        Ok(())
    }

    /// Records the end of a step whose change Petrel never sent, such as a skipped step.
    pub async fn end_untried(&mut self, index: u32, state: StepState, why: &str) -> Result<()> {
        let (state, outcome) = self.ending(Phase::Act, index, state, &StepOutcome::because(why));
        let (ledger, fence, now) = (&self.runner.ledger, self.lease.fence(), now());
        let ending = StepEnding { state, outcome: &outcome, at: now };
        self.lease.write(|| ledger.runs().end_untried_step(fence, index, ending)).await?;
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

    /// Returns the state and outcome to store. A failed retry leaves an unknown step unknown (G5).
    fn ending(
        &self,
        phase: Phase,
        index: u32,
        state: StepState,
        outcome: &StepOutcome,
    ) -> (StepState, Value) {
        let json = |outcome: &StepOutcome| serde_json::to_value(outcome).expect("an outcome is valid JSON");
        if (phase, state, Some(index)) != (Phase::Act, StepState::Failed, self.retried_unknown) {
            return (state, json(outcome));
        }
        let why = outcome.why.as_deref().unwrap_or_default();
        let why = format!("an earlier try may have worked, but the retry failed: {why}");
        (StepState::Unknown, json(&StepOutcome::because(&why)))
    }

    pub fn record(&self, phase: Phase, index: u32) -> Option<&StepRecord> {
        self.history().record(phase, index)
    }

    pub fn history(&self) -> History<'_> {
        History { plan: self.plan(), records: &self.records }
    }

    pub fn footprints(&self) -> Footprints<'_> {
        let (keys, request) = (self.runner.ledger.keys(), self.request().id);
        Footprints { history: self.history(), keys, request, is_undoing: self.is_undoing }
    }
}

/// The result of a step. The runner stores every result except `Conflict` and `Cancelled`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StepResult {
    Done,
    /// The change has not happened and will not happen.
    Failed(String),
    /// The change did not happen, and Petrel no longer sends it, for example because the run was
    /// cancelled, frozen, expired or planned again (G2, G3).
    NotSent(String),
    /// The change did not happen, because somebody else changed the object first, or because the
    /// cluster kept refusing it. The caller checks again, and can then retry.
    Conflict(String),
    /// Petrel cannot determine whether the change happened.
    Unknown(String),
    /// People refused to approve the rest of the plan, or to restore the setting of a service.
    Denied(String),
    /// The run was cancelled by this identity. The step was not tried, or had changed nothing yet.
    Cancelled(Actor),
}

impl StepResult {
    /// Returns why the step did not succeed, or `None` if it did.
    pub fn failure_reason(self) -> Option<String> {
        match self {
            StepResult::Done => None,
            StepResult::Failed(why)
            | StepResult::NotSent(why)
            | StepResult::Conflict(why)
            | StepResult::Unknown(why)
            | StepResult::Denied(why) => Some(why),
            StepResult::Cancelled(by) => Some(format!("cancelled by {by}")),
        }
    }
}

/// The current state of a step's object.
pub(super) enum ObjectState {
    Object(Value),
    Missing,
    /// The cluster refuses to return the object, or did not respond in time.
    Unreadable(String),
}

/// Returns the current time at the database's precision of microseconds. People's answers identify
/// a step by its time, so the time in memory must equal the stored time.
fn now() -> Timestamp {
    model::to_the_microsecond(Timestamp::now())
}
