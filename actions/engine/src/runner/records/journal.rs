//! Stores a record for each step of a run: the intent before it, and the outcome after it. After a
//! crash, the next worker continues from these records.

use super::effect::{HAS_EVICTED, Intent, StepOutcome};
use super::failure::Failure;
use super::history::History;
use super::result::StepResult;
use crate::runner::lease::{Result, RunLease};
use cluster::objects::step_key;
use jiff::Timestamp;
use ledger::StepEnding;
use model::{Claim, Phase, StepRecord, StepState};
use serde_json::Value;
use std::sync::atomic::AtomicBool;

pub(crate) struct Journal<'a> {
    pub lease: &'a RunLease,
    /// The run as this worker has found it.
    pub claim: &'a Claim,
    /// The stored records, including those that earlier workers wrote.
    records: Vec<StepRecord>,
    /// The step that this worker retries, although its earlier try may have worked.
    pub retried_unknown: Option<u32>,
    /// True while the run has stored Kubernetes warnings, from this worker or an earlier one.
    pub has_warnings: AtomicBool,
    /// The deadline of the verification, if this worker has begun that with the last step.
    pub verify_until: Option<Timestamp>,
}

impl<'a> Journal<'a> {
    pub fn new(lease: &'a RunLease, claim: &'a Claim) -> Journal<'a> {
        let has_warnings = AtomicBool::new(claim.run.warnings.is_some());
        Journal {
            lease,
            claim,
            records: claim.steps.clone(),
            retried_unknown: None,
            has_warnings,
            verify_until: None,
        }
    }

    pub fn history(&self) -> History<'_> {
        History { plan: &self.claim.plan, records: &self.records }
    }

    pub fn record(&self, phase: Phase, index: u32) -> Option<&StepRecord> {
        self.history().record(phase, index)
    }

    /// Returns the current time at the database's precision of microseconds. People's answers
    /// identify a step by its time, so the time in memory must equal the stored time.
    fn now(&self) -> Timestamp {
        model::to_the_microsecond(self.lease.now())
    }

    /// Stores that a step with a stored intent has changed nothing.
    pub async fn end_unsent(&mut self, index: u32, why: Failure) -> Result<StepResult> {
        let result = StepResult::NotSent(why);
        self.store_result(Phase::Act, index, &result, StepOutcome::default()).await?;
        Ok(result)
    }

    /// Stores that a step failed before its change was sent.
    pub async fn give_up(&mut self, index: u32, why: Failure) -> Result<StepResult> {
        self.end_untried(index, StepState::Failed, &why.to_string()).await?;
        Ok(StepResult::Failed(why))
    }

    /// Stores that a drain has used its approval, so that the next worker skips the checks.
    pub async fn store_first_eviction(&self, index: u32) -> Result<()> {
        let Some(mut record) = self.record(Phase::Act, index).cloned() else { return Ok(()) };
        record.intent[HAS_EVICTED] = true.into();
        self.lease.write(|| self.lease.ledger.runs().update_intent(self.lease.fence(), &record)).await
    }

    /// Notes for this worker that a drain has evicted a pod. The cleanup needs that, even if the
    /// drain has failed or was cancelled.
    pub fn note_eviction(&mut self, index: u32) {
        let own = self.records.iter_mut().find(|record| (record.phase, record.index) == (Phase::Act, index));
        if let Some(record) = own {
            record.intent[HAS_EVICTED] = true.into();
        }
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
        let intent = serde_json::to_value(intent).expect("an intent is valid JSON");
        let (ledger, fence, now) = (&self.lease.ledger, self.lease.fence(), self.now());
        self.lease.write(|| ledger.runs().intend_step(fence, phase, index, &intent, now)).await?;
        let (state, outcome, ended_at) = (StepState::Intended, None, None);
        self.set_record(StepRecord { phase, index, state, intent, outcome, intended_at: now, ended_at });
        Ok(now)
    }

    /// Stores the start of a step that changes no object in the cluster.
    pub async fn store_external_intent(&mut self, phase: Phase, index: u32) -> Result<()> {
        let intent = Intent::new(step_key(&self.claim.request, phase, index), None);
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
        let (ledger, fence, now) = (&self.lease.ledger, self.lease.fence(), self.now());
        let ending = StepEnding { state, outcome: &outcome, at: now };
        match self.record(phase, index) {
            Some(begun) => self.lease.write(|| ledger.runs().finish_begun_step(fence, begun, ending)).await?,
            None => self.lease.write(|| ledger.runs().finish_step(fence, phase, index, ending)).await?,
        }
        self.note_end(phase, index, ending);
        Ok(())
    }

    /// Stores that the last step of the plan is done, and begins the verification in the same commit.
    pub async fn finish_last(&mut self, index: u32, done: StepOutcome) -> Result<()> {
        let (state, outcome) = self.ending(Phase::Act, index, StepState::Done, &done);
        let (lease, claim) = (self.lease, self.claim);
        let ending = StepEnding { state, outcome: &outcome, at: self.now() };
        let until = ending.at + claim.plan.verification_timeout();
        self.verify_until = match self.record(Phase::Act, index) {
            Some(begun) => {
                lease.write(|| lease.ledger.runs().finish_last_step(claim, begun, ending, until)).await?
            }
            None => None,
        };
        if self.verify_until.is_none() {
            return Box::pin(self.store_result(Phase::Act, index, &StepResult::Done, done)).await;
        }
        tracing::info!(step = index, result = ?StepResult::Done, "a step has ended");
        self.note_end(Phase::Act, index, ending);
        Ok(())
    }

    fn note_end(&mut self, phase: Phase, index: u32, StepEnding { state, outcome, at }: StepEnding<'_>) {
        let mut records = self.records.iter_mut();
        if let Some(record) = records.find(|record| (record.phase, record.index) == (phase, index)) {
            (record.state, record.outcome, record.ended_at) = (state, Some(outcome.clone()), Some(at));
        }
    }

    /// Records the end of a step whose change Petrel never sent, such as a skipped step.
    pub async fn end_untried(&mut self, index: u32, state: StepState, why: &str) -> Result<()> {
        let (state, outcome) = self.ending(Phase::Act, index, state, &StepOutcome::because(why));
        let (ledger, fence, now) = (&self.lease.ledger, self.lease.fence(), self.now());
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
        (StepState::Unknown, json(&StepOutcome::because(why)))
    }
}
