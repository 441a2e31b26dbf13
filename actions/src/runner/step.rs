//! Executes one step: stores the intent, sends the change, reads it back, and stores the outcome.
//! The module `effect` decides whether the object that was read contains the change.

use super::effect::ChangeEvidence;
use super::messages::EXPIRED;
use super::written::WrittenValues;
use crate::cluster::{Cluster, ClusterError, ExecLimits};
use crate::live;
use crate::runner::attempt::{Attempt, StepResult, backoff};
use crate::runner::effect;
use crate::runner::effect::{Intent, StepOutcome};
use crate::runner::lease::{Backoff, Result};
use jiff::{SignedDuration, Timestamp};
use ledger::{ObjectRef, Phase, Step, filled, has_placeholder, placeholders};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Limits for a command in a container or on a host. Compressing a large file takes time.
pub(super) const EXEC: ExecLimits = ExecLimits { takes: Duration::from_secs(300), prints: 64 << 10 };

/// The label of the signature in [`StepOutcome::unscaled`].
pub(super) const UNSCALED: &str = "spec without replicas";

/// Grace period after an approval expires. During it, a worker may still complete a first change
/// that a crashed worker began.
pub(super) const RESCUE_WITHIN: SignedDuration = SignedDuration::from_secs(60);

struct StepContext<'a> {
    phase: Phase,
    index: u32,
    step: &'a Step,
    object: &'a ObjectRef,
    intent: Intent,
    intended_at: Timestamp,
    /// True if an earlier attempt may have made the change, or may still make it.
    open: bool,
    /// True if the approval has expired. If the change has not happened, it must not be made (G2).
    expired: bool,
    /// The resource version that the change requires.
    version: Option<String>,
    /// True if the object must be read before the change is sent.
    must_read: bool,
}

/// What a step does after one call of the cluster.
enum AfterCall {
    /// The step has ended. Contains its result, and its object if the call returned it.
    End(StepResult, Option<Value>),
    /// The object does not contain the change yet.
    Send,
    Retry(ClusterError),
}

impl StepContext<'_> {
    /// Returns the result of a step that was not completed in time.
    fn given_up(&self, why: String) -> StepResult {
        if self.open { StepResult::Unknown(why) } else { StepResult::Failed(why) }
    }
}

impl Attempt<'_> {
    /// Executes a step for the first time. `seen` is the object, which was just read.
    pub async fn first_try(
        &mut self,
        phase: Phase,
        index: u32,
        step: &Step,
        seen: Option<&Value>,
    ) -> Result<StepResult> {
        let Some(object) = step.object() else { return Ok(StepResult::Failed(NO_OBJECT.into())) };
        let intent = Intent::new(effect::step_key(self.request(), phase, index), seen);
        self.lease.ensure_active()?;
        let intended_at = self.intend(phase, index, &intent).await?;
        let version = intent.resource_version.clone();
        let context = StepContext {
            phase,
            index,
            step,
            object,
            intent,
            intended_at,
            open: false,
            expired: false,
            version,
            must_read: false,
        };
        Box::pin(self.take(context)).await
    }

    /// Continues a step that an earlier worker began.
    /// Reads the object first, and sends the change only if it has not happened.
    pub async fn rescue(&mut self, phase: Phase, index: u32, step: &Step) -> Result<StepResult> {
        let Some(object) = step.object() else { return Ok(StepResult::Failed(NO_OBJECT.into())) };
        let record = self.record(phase, index);
        let read = |intent: &Value| serde_json::from_value::<Intent>(intent.clone()).ok();
        let Some((intent, intended_at)) =
            record.and_then(|record| Some((read(&record.intent)?, record.intended_at)))
        else {
            return Ok(StepResult::Unknown("Petrel cannot read its record of how the step began".into()));
        };
        tracing::info!(step = index, "an earlier worker began this step; checking whether it took effect");
        let is_first = phase == Phase::Act && !self.has_tried_a_change(Some(index));
        let expired = is_first && Timestamp::now() >= self.claim.start_by + RESCUE_WITHIN;
        let context = StepContext {
            phase,
            index,
            step,
            object,
            intent,
            intended_at,
            open: true,
            expired,
            version: None,
            must_read: true,
        };
        Box::pin(self.take(context)).await
    }

    /// Sends the change and reads it back until the outcome is known or the time is over.
    #[tracing::instrument(
        level = "debug", name = "step", skip_all,
        fields(petrel.phase = context.phase.as_str(), petrel.step = context.index + 1)
    )]
    async fn take(&mut self, mut context: StepContext<'_>) -> Result<StepResult> {
        let began = Instant::now();
        let give_up = began + self.cluster_timeout();
        let (mut backoff, mut has_warned) = (backoff(), false);
        // Retry quickly after a conflict, to get in between a busy controller's writes.
        let mut busy = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));
        let (result, seen) = loop {
            let step = match self.ready(context.step, context.must_read).await {
                Ok(step) => step,
                Err(NotReady::Now(_)) if Instant::now() < give_up => {
                    self.lease.pause(backoff.next()).await?;
                    continue;
                }
                Err(NotReady::Now(why) | NotReady::Ever(why)) => break (context.given_up(why), None),
            };
            let next = if context.must_read {
                self.read_back(&mut context, &step, began).await
            } else {
                self.lease.ensure_active()?;
                self.send_change(&mut context, &step, began).await
            };
            let error = match next {
                AfterCall::End(result, seen) => break (result, seen),
                AfterCall::Send => continue,
                AfterCall::Retry(error) => error,
            };
            if Instant::now() >= give_up {
                let why = format!("{error} (Petrel tried for {} s)", began.elapsed().as_secs());
                break (context.given_up(why), None);
            }
            tracing::debug!(%error, step = context.index, "the step is not complete yet; retrying");
            let busy_object = matches!(error, ClusterError::Conflict { .. });
            if self.must_undo() && !busy_object && !std::mem::replace(&mut has_warned, true) {
                self.report_late_undo(&error).await?;
            }
            self.lease.pause(if busy_object { busy.next() } else { backoff.next() }).await?;
        };
        let mut done = match context.must_read {
            true => StepOutcome::read_back(context.step, &context.intent, seen.as_ref(), Timestamp::now()),
            false => StepOutcome::done(&context.intent, seen.as_ref(), Timestamp::now()),
        };
        // Sign the spec only if the object was read before anybody else changed it.
        let written = seen.as_ref().filter(|seen| effect::generation(seen) == done.generation);
        let unscaled = written.and_then(effect::unscaled);
        done.unscaled = unscaled.map(|spec| self.runner.ledger.keys().sign(UNSCALED, &spec));
        // If the object was read late, others may have written the values that differ from the
        // patch. Only the generation rules that out, and only for the spec, not for the metadata.
        let has_own_spec = written.is_some() && done.generation.is_some();
        let is_own_write =
            |values: &WrittenValues| !context.must_read || (has_own_spec && !values.differ_in_metadata());
        done.mutated = seen
            .as_ref()
            .and_then(|seen| WrittenValues::of(context.step, seen))
            .filter(|values| is_own_write(values) || values.are_all_same())
            .map(|values| values.sign_mutated(self.runner.ledger.keys(), &context.intent.key));
        self.store_result(context.phase, context.index, &result, done).await?;
        Ok(result)
    }

    /// Reads the step's object once, to find out whether the change has happened.
    async fn read_back(&self, context: &mut StepContext<'_>, step: &Step, began: Instant) -> AfterCall {
        let seen = match self.cluster.get(context.object).await {
            Ok(seen) => Some(seen),
            Err(ClusterError::NotFound { .. }) => None,
            Err(error) if self.may_retry(&error, began) => return AfterCall::Retry(error),
            Err(error) => return AfterCall::End(refused(context, &error), None),
        };
        if let Err(result) = self.reading(context, step, seen.as_ref()) {
            return AfterCall::End(result, seen);
        }
        if seen.is_some() {
            let now = Intent::new(String::new(), seen.as_ref());
            (context.version, context.intent.is_bare) = (now.resource_version, now.is_bare);
        }
        context.must_read = false;
        AfterCall::Send
    }

    /// Sends the change once. Only the steps of the plan use the requester's permissions.
    async fn send_change(&self, context: &mut StepContext<'_>, step: &Step, began: Instant) -> AfterCall {
        let version = context.version.as_deref();
        let sent = match context.phase {
            Phase::Act => match self.cluster_as_requester() {
                Ok(cluster) => send(&cluster, step, &context.intent, version).await,
                Err(error) => Err(error),
            },
            _ => send(&self.cluster, step, &context.intent, version).await,
        };
        let error = match sent {
            Ok(seen) => return AfterCall::End(StepResult::Done, seen),
            Err(error) => error,
        };
        context.open |= matches!(error, ClusterError::Unreachable { .. });
        // After these errors, read the object again to see whether it was changed, created or
        // deleted.
        context.must_read = matches!(
            error,
            ClusterError::Unreachable { .. } | ClusterError::Conflict { .. } | ClusterError::NotFound { .. }
        );
        if context.must_read || self.may_retry(&error, began) {
            AfterCall::Retry(error)
        } else {
            AfterCall::End(refused(context, &error), None)
        }
    }

    /// Checks whether an object that was read back contains the change.
    /// `Ok` means that the change must be sent.
    fn reading(
        &self,
        context: &StepContext<'_>,
        step: &Step,
        seen: Option<&Value>,
    ) -> Result<(), StepResult> {
        match effect::classify(step, &context.intent, seen, context.intended_at, Timestamp::now()) {
            // The result is unknown, because a pod does not show whether a command has run in it.
            ChangeEvidence::NotYet if context.expired && matches!(step, Step::Exec { .. }) => {
                Err(StepResult::Unknown(
                    "the approval expired before another worker could repeat the command".into(),
                ))
            }
            ChangeEvidence::NotYet if context.expired => Err(StepResult::Expired(EXPIRED.into())),
            ChangeEvidence::NotYet => Ok(()),
            ChangeEvidence::Ours => Err(StepResult::Done),
            ChangeEvidence::Overtaken => {
                let what = format!("{} {}", context.object.kind, context.object.name);
                let why = match (context.step, seen) {
                    (Step::Create { .. }, Some(_)) => {
                        format!("{what} already exists, created by someone else")
                    }
                    (Step::Create { .. }, None) => {
                        format!("{what} does not exist, but it may have been created, used and deleted since")
                    }
                    (_, None) => format!("{what} no longer exists"),
                    (_, Some(_)) => format!("{what} was changed by someone else after the approval"),
                };
                // If another object has this name, no attempt of this step can have created it.
                let ours_is_out = matches!(context.step, Step::Create { .. }) && seen.is_some();
                Err(match (context.open, ours_is_out) {
                    (_, true) => StepResult::Failed(why),
                    (true, false) => StepResult::Unknown(why),
                    (false, false) => StepResult::Conflict(why),
                })
            }
        }
    }

    /// Replaces the placeholders in a step's body by live values.
    /// The live values are read after the step's object.
    /// If the object changes in between, the change conflicts, and the values are read again.
    async fn ready<'s>(&self, step: &'s Step, read: bool) -> Result<Cow<'s, Step>, NotReady> {
        let body = match step {
            Step::Subresource { body, .. } => body,
            // To check whether the change has happened, no live values are needed.
            Step::Patch { body, .. } | Step::Create { body, .. } if !read => body,
            _ => return Ok(Cow::Borrowed(step)),
        };
        if !has_placeholder(body) {
            return Ok(Cow::Borrowed(step));
        }
        let mut reads = BTreeSet::new();
        placeholders(body, &mut reads);
        let count = reads.len();
        // Use the requester's permissions, so that they do not learn what only Petrel may read.
        let live = match self.cluster_as_requester() {
            Ok(cluster) => live::read(&cluster, reads).await,
            Err(error) => return Err(NotReady::Now(error.to_string())),
        };
        match filled(body, &live) {
            Ok(new) => {
                let mut step = step.clone();
                if let Step::Patch { body, .. } | Step::Create { body, .. } | Step::Subresource { body, .. } =
                    &mut step
                {
                    *body = new;
                }
                Ok(Cow::Owned(step))
            }
            Err(why) if live.len() < count => Err(NotReady::Now(why)),
            Err(why) => Err(NotReady::Ever(why)),
        }
    }
}

/// Returns the result after the cluster refused the change. An earlier attempt may have succeeded.
fn refused(context: &StepContext<'_>, error: &ClusterError) -> StepResult {
    if context.open {
        StepResult::Unknown(format!("an earlier attempt got no answer, and this one was refused: {error}"))
    } else {
        StepResult::Failed(error.to_string())
    }
}

/// Sends the change once. Returns the changed object, if it still exists.
async fn send(
    cluster: &Cluster,
    step: &Step,
    intent: &Intent,
    version: Option<&str>,
) -> Result<Option<Value>, ClusterError> {
    let body = effect::body(step, intent, version);
    match step {
        Step::Patch { object, kind, .. } => cluster.patch(object, *kind, &body, false).await.map(Some),
        Step::Create { object, .. } => cluster.create(object, &body, false).await.map(Some),
        Step::Delete { object, grace_period_seconds } => {
            let uid = object.uid.clone().or_else(|| intent.uid.clone());
            let exact = ObjectRef { uid, ..object.clone() };
            cluster.delete(&exact, *grace_period_seconds, false).await.map(|()| None)
        }
        Step::Exec { object, container, command } => {
            let executed = cluster.exec(object, Some(container), command, EXEC).await?;
            executed.output().map(|_| None)
        }
        Step::Subresource { object, name, kind, .. } => {
            cluster.patch_subresource(object, name, *kind, &body).await.map(Some)
        }
        _ => Err(ClusterError::Invalid { message: NO_OBJECT.into() }),
    }
}

const NO_OBJECT: &str = "this step changes no object";

/// Why a step's placeholders were not replaced.
enum NotReady {
    /// The live state could not be read.
    Now(String),
    /// A formula has no value, so a retry does not help.
    Ever(String),
}
