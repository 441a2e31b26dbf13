//! Verifies that the change helped. Checks the conditions until they hold, fail, or time is up.

use super::condition::{ConditionState, OnCancel, VerifyOutcome, object_of};
use super::effect::{RolloutControls, generation};
use super::halt::FirstControls;
use super::pods::Sightings;
use super::progress::RolloutProgress;
use super::{condition, live, pods, progress};
use crate::cluster::{Cluster, ClusterError};
use crate::objects::{Selector, in_trouble, pods_of};
use crate::runner::attempt::{Attempt, is_transient};
use crate::runner::lease::{Backoff, Result};
use crate::{evidence, trace};
use jiff::{SignedDuration, Timestamp};
use ledger::{Condition, ObjectRef};
use serde_json::Value;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of ReplicaSets to read. A Deployment keeps ten old ones by default.
const REPLICA_SETS: u32 = 1_000;
/// Minimum time between two listings of the pods during a rollout. Pod problems that last less than
/// this do not matter.
const PODS_EVERY: Duration = Duration::from_secs(2);
/// How often to read warnings about a workload that is not ready.
const WARNINGS_EVERY: Duration = Duration::from_secs(10);
/// Minimum time between two updates of the progress text.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// How long a verification is traced. The trace omits the rest, because verification can take a
/// day.
const TRACED: Duration = Duration::from_secs(60);

/// The result of reading an object: `None` if it does not exist, or the reason why the read failed.
type ReadResult = Result<Option<Value>, String>;

impl Attempt<'_> {
    /// Verifies the plan's conditions within its time limit. The deadline is stored, so it stays
    /// the same if another worker continues.
    #[tracing::instrument(level = "debug", skip_all)]
    pub async fn verify(&self) -> Result<VerifyOutcome> {
        let now = Timestamp::now();
        let (ledger, fence) = (&self.runner.ledger, self.lease.fence());
        let until = now + self.verification_timeout();
        let until = self.lease.write(|| ledger.begin_verify(fence, until, now)).await?;
        self.watch(&self.plan().verify.conditions, until, OnCancel::Stop).await
    }

    /// Checks the conditions repeatedly until they hold, fail, or time out at `until`. Progress of
    /// a rollout extends the deadline. So does an outage of the cluster, which must not undo a good
    /// change. If a worker takes over after `until`, the time limit of a rollout starts again.
    pub async fn watch(
        &self,
        conditions: &[Condition],
        mut until: Timestamp,
        on_cancel: OnCancel,
    ) -> Result<VerifyOutcome> {
        let began = Instant::now();
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        let mut progress = ProgressReporter { line: String::new(), until, stored_at: began };
        let mut warnings = WarningReporter { stored: String::new(), began, due_after: PODS_EVERY };
        // Temporary changes and drills do not wait for the end of a cluster outage, because their
        // undo must begin on time (G6).
        let may_wait = !self.is_undoing && !self.is_temporary() && !self.plan().is_drill();
        let began_late = may_wait && Timestamp::now() >= until;
        let mut watched = VerifyState { may_wait, began_late, ..VerifyState::default() };
        loop {
            self.lease.ensure_active()?;
            if on_cancel == OnCancel::Stop
                && let Some(by) = self.lease.cancelled()
            {
                return Ok(VerifyOutcome::Cancelled(by));
            }
            let check = self.check_conditions(conditions, &mut watched, began.elapsed());
            let found =
                if began.elapsed() < TRACED { check.await } else { trace::without_export(check).await };
            if let Some(tool) = watched.reverted_by {
                return Ok(VerifyOutcome::Reverted(tool));
            }
            let found = found.without_secrets();
            let now = Timestamp::now();
            until = watched.deadline(until, self.last_change(), self.verification_timeout(), now);
            let left = now.duration_until(until);
            match self.next_step(found, &mut watched, left.is_positive()) {
                NextStep::Succeed => {
                    self.clear_warnings().await?;
                    return Ok(VerifyOutcome::Holds);
                }
                NextStep::ReportUnknown(why) => return Ok(VerifyOutcome::Unknown(why)),
                NextStep::Fail(why) => {
                    self.update_warnings(conditions, &mut warnings.stored).await?;
                    return Ok(match watched.is_halted {
                        true => VerifyOutcome::Halted(why),
                        false => VerifyOutcome::Fails(why),
                    });
                }
                NextStep::Wait(line) => {
                    warnings.report(self, conditions).await?;
                    progress.report(self, line, until).await?;
                }
            }
            let left = Duration::try_from(left).unwrap_or(Duration::MAX);
            self.lease.pause(backoff.next().min(left)).await?;
        }
    }

    /// Decides how verification continues after a check. `has_time` is true before the deadline.
    fn next_step(&self, found: ConditionState, watched: &mut VerifyState, has_time: bool) -> NextStep {
        if has_time {
            watched.give_up_at = None;
        }
        match found {
            ConditionState::Holds => NextStep::Succeed,
            ConditionState::Fails(why) if watched.has_lost_job => NextStep::ReportUnknown(why),
            ConditionState::Fails(why) => NextStep::Fail(format!("verification failed: {why}")),
            ConditionState::Waiting(line) | ConditionState::Inconclusive(line) if has_time => {
                NextStep::Wait(line)
            }
            ConditionState::Waiting(why) => NextStep::Fail(format!("verification failed, time is up: {why}")),
            ConditionState::Inconclusive(why) => {
                let is_outage = watched.may_wait && watched.has_no_answer;
                if is_outage {
                    let give_up_at =
                        watched.give_up_at.get_or_insert(Instant::now() + self.cluster_timeout());
                    if Instant::now() < *give_up_at {
                        return NextStep::Wait(format!("Not verified yet. Trying again: {why}"));
                    }
                }
                self.has_lost_cluster.store(is_outage, Relaxed);
                NextStep::Fail(format!("verification was inconclusive, time is up: {why}"))
            }
        }
    }

    /// Deletes the stored Kubernetes warnings after a success. A successful undo keeps them,
    /// because they explain why the change failed.
    async fn clear_warnings(&self) -> Result<()> {
        if !self.is_undoing && self.has_warnings.swap(false, Relaxed) {
            let (ledger, fence) = (&self.runner.ledger, self.lease.fence());
            self.lease.write(|| ledger.store_warnings(fence, None, "")).await?;
        }
        Ok(())
    }

    /// Stores the Kubernetes warning events of the first verified workload since this run's last
    /// change, if they differ from `stored`. Only these events explain why a pod was never created.
    /// They must stay out of notes and progress lines, whose readers need only `describe` (G13).
    async fn update_warnings(&self, conditions: &[Condition], stored: &mut String) -> Result<()> {
        const WORKLOADS: [&str; 4] = ["Deployment", "StatefulSet", "DaemonSet", "Job"];
        let about =
            conditions.iter().filter_map(object_of).find(|object| WORKLOADS.contains(&object.kind.as_str()));
        // Round down to whole seconds, because the timestamps of Kubernetes events have no
        // fractions.
        let since = self.last_change().and_then(|at| Timestamp::from_second(at.as_second()).ok());
        let Some((about, since)) = about.zip(since) else { return Ok(()) };
        let found = evidence::warnings(&self.cluster, about, since).await.join("\n");
        if !found.is_empty() && found != *stored {
            let (ledger, fence) = (&self.runner.ledger, self.lease.fence());
            self.lease.write(|| ledger.store_warnings(fence, about.namespace.as_deref(), &found)).await?;
            self.has_warnings.store(true, Relaxed);
            *stored = found;
        }
        Ok(())
    }

    /// Checks all conditions once, and returns the worst result. Reads each object only once.
    async fn check_conditions(
        &self,
        conditions: &[Condition],
        watched: &mut VerifyState,
        elapsed: Duration,
    ) -> ConditionState {
        let mut read: Vec<(&ObjectRef, ReadResult)> = Vec::new();
        let mut worst = ConditionState::Holds;
        watched.has_no_answer = false;
        // List the pods only from time to time. During a rollout, only lasting problems matter.
        let is_due = elapsed >= watched.listed + PODS_EVERY;
        for condition in conditions {
            let Some(object) = object_of(condition) else {
                worst = worst.worse(live::look(&self.cluster, std::slice::from_ref(condition), false).await);
                continue;
            };
            if !read.iter().any(|(known, _)| *known == object) {
                read.push((object, self.read_object(object, watched).await));
            }
            let found = match read.iter().find(|(known, _)| *known == object) {
                Some((_, Ok(seen))) => {
                    self.check_object(condition, object, seen.as_ref(), watched, is_due.then_some(elapsed))
                        .await
                }
                Some((_, Err(why))) => ConditionState::Inconclusive(why.clone()),
                None => continue,
            };
            if matches!(condition, Condition::Changed { .. }) {
                watched.has_fault = matches!(found, ConditionState::Waiting(_));
            }
            worst = worst.worse(found);
        }
        watched.reverted_by =
            read.iter().find_map(|(object, seen)| self.reverted_by(object, seen.as_ref().ok()?.as_ref()?));
        for (object, seen) in &read {
            if worst == ConditionState::Holds
                && let Ok(Some(seen)) = seen
                && let Some(why) = self.interference(conditions, object, seen, watched)
            {
                return ConditionState::Fails(why);
            }
        }
        watched.record_progress(&read);
        if worst != ConditionState::Holds && !is_due {
            return worst;
        }
        watched.listed = elapsed;
        let is_complete = worst == ConditionState::Holds;
        let stable_for = Some(self.runner.config.stable_for).filter(|time| is_complete && !time.is_zero());
        for condition in conditions {
            let Condition::NotCrashLooping { object } = condition else { continue };
            if let Some((_, Ok(Some(workload)))) = read.iter().find(|(known, _)| *known == object)
                && condition::look(condition, Some(workload), None) == ConditionState::Holds
            {
                let found = crash_loops(&self.cluster, object, workload, watched, stable_for, elapsed).await;
                worst = worst.worse(found);
            }
        }
        worst
    }

    async fn read_object(&self, object: &ObjectRef, watched: &mut VerifyState) -> ReadResult {
        match self.cluster.get(object).await {
            Ok(seen) => {
                if let Some(controls) = RolloutControls::of(&seen) {
                    watched.first_controls.entry(object.clone()).or_insert(controls);
                }
                Ok(Some(seen))
            }
            Err(ClusterError::NotFound { .. }) => Ok(None),
            Err(error) => {
                watched.has_no_answer |= is_transient(&error);
                Err(error.to_string())
            }
        }
    }

    /// Checks one condition against its object. `due_at` is the time since the start of
    /// verification, or `None` if it is too early to list the pods of a waiting rollout again.
    async fn check_object(
        &self,
        condition: &Condition,
        object: &ObjectRef,
        seen: Option<&Value>,
        watched: &mut VerifyState,
        due_at: Option<Duration>,
    ) -> ConditionState {
        watched.has_lost_job |= matches!(condition, Condition::JobComplete { .. }) && seen.is_none();
        let writes = self.last_writes(object, Timestamp::now());
        let found = condition::look(condition, seen, writes.as_ref());
        let (Condition::RolloutComplete { .. }, Some(workload)) = (condition, seen) else { return found };
        match (found, due_at) {
            (ConditionState::Waiting(why), Some(elapsed)) => {
                Box::pin(self.unblock(object, workload, why, elapsed)).await
            }
            (ConditionState::Holds, _) => {
                Box::pin(self.check_complete(object, workload)).await.unwrap_or_else(|error| {
                    watched.has_no_answer |= is_transient(&error);
                    ConditionState::Inconclusive(format!("its pods cannot be listed: {error}"))
                })
            }
            (found, _) => found,
        }
    }

    /// Returns a reason if somebody else has overwritten this run's change, or has stopped its
    /// rollout. The conditions can then hold without proving that the change helped.
    fn interference(
        &self,
        conditions: &[Condition],
        object: &ObjectRef,
        seen: &Value,
        watched: &mut VerifyState,
    ) -> Option<String> {
        let ObjectRef { kind, name, .. } = object;
        let is_rollout = conditions.contains(&Condition::RolloutComplete { object: object.clone() });
        if self.is_overwritten(object, seen) {
            Some(format!("somebody else has overwritten the change of {kind} {name}"))
        } else if is_rollout && self.is_scaled_to_zero(object, seen) {
            Some(format!("somebody else has scaled {kind} {name} to 0 replicas, so no pod runs the change"))
        } else if is_rollout {
            let why = self.why_halted(object, seen, &watched.first_controls);
            watched.is_halted = why.is_some();
            why
        } else {
            None
        }
    }
}

/// What verification does after a check.
enum NextStep {
    Succeed,
    /// Ends with an unknown result, for this reason.
    ReportUnknown(String),
    /// Ends with a failure, for this reason.
    Fail(String),
    /// Shows this progress text and checks again.
    Wait(String),
}

/// Stores the progress text and the deadline when they change, at most once per [`PROGRESS_EVERY`].
struct ProgressReporter {
    line: String,
    until: Timestamp,
    stored_at: Instant,
}

impl ProgressReporter {
    async fn report(&mut self, attempt: &Attempt<'_>, line: String, until: Timestamp) -> Result<()> {
        let has_changed = line != self.line || until != self.until;
        if has_changed && self.stored_at.elapsed() >= PROGRESS_EVERY {
            let (ledger, fence) = (&attempt.runner.ledger, attempt.lease.fence());
            attempt.lease.write(|| ledger.progress(fence, &line, until)).await?;
            *self = ProgressReporter { line, until, stored_at: Instant::now() };
        }
        Ok(())
    }
}

/// Updates the stored Kubernetes warnings every [`WARNINGS_EVERY`] while verification waits.
struct WarningReporter {
    stored: String,
    began: Instant,
    /// The time from `began` to the next update.
    due_after: Duration,
}

impl WarningReporter {
    /// Does nothing during an undo, because the stored warnings explain why the change failed.
    /// [`Attempt::watch`] replaces them only if the undo fails too.
    async fn report(&mut self, attempt: &Attempt<'_>, conditions: &[Condition]) -> Result<()> {
        let is_due = self.began.elapsed() >= self.due_after;
        if is_due && !attempt.is_undoing {
            attempt.update_warnings(conditions, &mut self.stored).await?;
            self.due_after = self.began.elapsed() + WARNINGS_EVERY;
        }
        Ok(())
    }
}

/// The state that verification keeps between two checks.
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct VerifyState {
    sightings: Sightings,
    progress: RolloutProgress,
    first_controls: FirstControls,
    /// True if somebody else has halted a rollout.
    is_halted: bool,
    /// True after a rollout has made progress, until the deadline is extended.
    advanced: bool,
    /// True if this worker took over after the deadline and has not seen a rollout yet. The worker
    /// has no earlier state to compare with, so it assumes that the rollout has made progress.
    began_late: bool,
    /// True while the fault of a drill is in place.
    has_fault: bool,
    /// True if a Job was deleted before Petrel read its result.
    has_lost_job: bool,
    /// True if the cluster did not answer a call of the last check.
    has_no_answer: bool,
    /// True if verification may continue after the deadline while the cluster does not answer.
    may_wait: bool,
    /// When to stop waiting for the cluster. Set by the first unanswered check after the deadline.
    give_up_at: Option<Instant>,
    /// The tool that has overwritten the change.
    reverted_by: Option<&'static str>,
    /// When the pods were last listed, since the start of verification.
    listed: Duration,
}

impl VerifyState {
    /// Records whether the rollouts of these objects have advanced since the last check.
    fn record_progress(&mut self, read: &[(&ObjectRef, ReadResult)]) {
        let rollouts = read.iter().filter_map(|(object, seen)| {
            let seen = seen.as_ref().ok()?.as_ref()?;
            Some((generation(seen)?, progress::left(&object.kind, seen)?))
        });
        if let Some((generation, left)) = rollouts.reduce(|a, b| (a.0 + b.0, a.1 + b.1)) {
            self.advanced |= self.progress.advances(generation, left);
            self.advanced |= std::mem::take(&mut self.began_late);
        }
    }

    /// Returns the deadline after a check. `changed` is the time of the run's last change.
    fn deadline(
        &mut self,
        until: Timestamp,
        changed: Option<Timestamp>,
        within: SignedDuration,
        now: Timestamp,
    ) -> Timestamp {
        match (std::mem::take(&mut self.advanced), changed) {
            // The fault of a drill never stays for longer than planned.
            (_, Some(changed)) if self.has_fault => until.min(changed + within),
            (true, _) => until.max(now + within),
            (false, _) => until,
        }
    }
}

/// Checks the pods of the newest revision. With `stable_for`, they must also keep running.
async fn crash_loops(
    cluster: &Cluster,
    object: &ObjectRef,
    workload: &Value,
    watched: &mut VerifyState,
    stable_for: Option<Duration>,
    elapsed: Duration,
) -> ConditionState {
    let listed = match pods_of(cluster, object, workload).await {
        Ok(listed) => listed,
        Err(error) => {
            watched.has_no_answer |= is_transient(&error);
            return ConditionState::Inconclusive(format!("its pods cannot be listed: {error}"));
        }
    };
    if stable_for.is_none() && !listed.iter().any(in_trouble) {
        return ConditionState::Holds;
    }
    let sets = match (object.kind.as_str(), Selector::of(&workload["spec"]["selector"])) {
        ("Deployment", Some(selector)) => {
            let (namespace, selector) = (object.namespace.as_deref(), selector.to_string());
            cluster.list("apps/v1", "ReplicaSet", namespace, Some(&selector), None, REPLICA_SETS).await
        }
        _ => Ok(Vec::new()),
    };
    match sets {
        Ok(sets) => {
            let sightings = &mut watched.sightings;
            let newest = pods::of_newest_revision(&object.kind, workload, &listed, &sets);
            let now = (Timestamp::now(), elapsed);
            let crashes = pods::not_crash_looping(&newest, sightings, now);
            crashes.worse(
                stable_for.map_or(ConditionState::Holds, |time| pods::stable(&newest, sightings, time, now)),
            )
        }
        Err(error) => {
            watched.has_no_answer |= is_transient(&error);
            ConditionState::Inconclusive(format!("its replica sets cannot be listed: {error}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_extends_the_deadline_unless_the_fault_of_a_drill_is_in_place() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let deadline = |has_fault, until| {
            let mut state = VerifyState { advanced: true, has_fault, ..VerifyState::default() };
            state.deadline(at(until), Some(at(0)), SignedDuration::from_secs(60), at(50))
        };
        assert_eq!(deadline(false, 60), at(110));
        assert_eq!(deadline(true, 60), at(60));
        assert_eq!(deadline(true, 100), at(60), "the undo of a repair has brought the fault back");
    }

    #[test]
    fn a_worker_that_takes_over_after_the_deadline_extends_it_once_for_a_rollout() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let object = ledger::testing::object("checkout");
        let rollout = serde_json::json!({"metadata": {"generation": 2}, "status": {"observedGeneration": 2}});
        let mut state = VerifyState { began_late: true, ..VerifyState::default() };
        let mut check = |seen: ReadResult, until, now| {
            state.record_progress(&[(&object, seen)]);
            state.deadline(at(until), Some(at(0)), SignedDuration::from_secs(60), at(now))
        };
        assert_eq!(check(Err("no answer".into()), 60, 90), at(60));
        assert_eq!(check(Ok(Some(rollout.clone())), 60, 100), at(160));
        assert_eq!(check(Ok(Some(rollout)), 160, 170), at(160), "the rollout is stuck");
    }
}
