//! Restores settings of services.
//! Others may have changed them since, so the runner first compares them.
//! If the runner cannot tell who has changed a setting, it asks people (G7).

use super::act::recorded_result;
use super::question::DECISION_TIMEOUT;
use super::records::recorded_why;
use super::step::CAN_ARRIVE_FOR;
use super::undo_step::{UndoStart, UndoStepResult};
use super::written::contains;
use crate::objects::redact;
use crate::outside::CallError;
use crate::runner::attempt::{Attempt, StepResult, backoff};
use crate::runner::effect::StepOutcome;
use crate::runner::lease::Result;
use crate::runner::messages;
use crate::words;
use http::Method;
use jiff::Timestamp;
use ledger::{
    Formula, LiveValues, Phase, QuestionKind, RunChoice, Step, StepRecord, StepState, has_placeholder,
};
use serde_json::Value;
use tokio::time::Instant;

/// The state of a setting before the runner restores it.
enum Setting {
    /// The setting is as this run left it.
    Ours,
    /// The setting is as it was before the run.
    Old,
    Changed,
    Unclear(String),
}

impl Attempt<'_> {
    /// Returns true if a `GET` of the service shows the setting that this step wrote. Returns false
    /// without a call if the plan has no undo for the step.
    pub async fn is_visible(&self, phase: Phase, index: u32) -> bool {
        let Some(step) = self.plan().step(phase, index) else { return false };
        if phase != Phase::Act || !self.plan().undo.iter().any(|undo| self.plan().takes_back(undo, step)) {
            return false;
        }
        let Ok(step) = self.with_answers(step) else { return false };
        let Step::Http { address, body, .. } = &*step else { return false };
        self.read_setting(address).await.is_ok_and(|now| shows(&now, body))
    }

    async fn read_setting(&self, address: &Formula) -> Result<Value, CallError> {
        let address = address.value(&LiveValues::new()).map_err(CallError::Failed)?;
        let address = address.as_str().unwrap_or_default();
        Ok(self.cluster.call_service(Method::GET, address, &Value::Null).await?.body)
    }

    /// Executes an undo step that calls a service.
    pub async fn undo_setting(
        &mut self,
        index: u32,
        undo: &Step,
        start: &mut UndoStart<'_>,
    ) -> Result<UndoStepResult> {
        let known = match self.with_answers(undo) {
            Ok(known) => known,
            Err(why) => return Ok(UndoStepResult::Failed(why)),
        };
        let what = words::step(undo, &self.plan().target);
        let record = self.record(Phase::Undo, index);
        let result = match record.map(|record| record.state) {
            Some(StepState::Done | StepState::Skipped) => StepResult::Done,
            Some(StepState::Failed) => recorded_result(record),
            Some(StepState::Intended) => {
                Box::pin(self.execute_external_step(Phase::Undo, index, &known)).await?
            }
            Some(StepState::Unknown) => match self.chosen(Phase::Undo, index) {
                Some(given) if given.choice == RunChoice::Undo => {
                    self.store_external_intent(Phase::Undo, index).await?;
                    Box::pin(self.execute_external_step(Phase::Undo, index, &known)).await?
                }
                Some(given) => {
                    let denied =
                        StepResult::Denied(messages::chosen(&format!("{what} was left out"), &given));
                    self.store_external_intent(Phase::Undo, index).await?;
                    self.store_result(Phase::Undo, index, &denied, StepOutcome::default()).await?;
                    denied
                }
                None => StepResult::Unknown(recorded_why(record)),
            },
            None => match Box::pin(self.compare(undo, &known)).await? {
                Setting::Ours => {
                    self.begin_undo(start).await?;
                    self.store_external_intent(Phase::Undo, index).await?;
                    Box::pin(self.execute_external_step(Phase::Undo, index, &known)).await?
                }
                Setting::Old => {
                    let why = format!("the service already has the values that \"{what}\" would set");
                    return Ok(UndoStepResult::Needless(why));
                }
                Setting::Changed => {
                    let why = format!("somebody else has changed what \"{what}\" sets");
                    return Ok(UndoStepResult::ChangedByOthers(why));
                }
                Setting::Unclear(why) => {
                    self.begin_undo(start).await?;
                    self.store_external_intent(Phase::Undo, index).await?;
                    self.finish(Phase::Undo, index, StepState::Unknown, &StepOutcome::because(&why)).await?;
                    StepResult::Unknown(why)
                }
            },
        };
        Ok(match result {
            StepResult::Unknown(why) => UndoStepResult::Undecided(why),
            result => result.into(),
        })
    }

    /// Compares the setting with everything that this run has written to it.
    /// Waits while the service does not respond, and while an unconfirmed write can still arrive.
    async fn compare(&self, undo: &Step, known: &Step) -> Result<Setting> {
        let Step::Http { address, body: old, .. } = known else {
            return Ok(Setting::Unclear("this version of Petrel cannot execute this step".into()));
        };
        // `ours` includes unconfirmed writes, which may never have arrived.
        let (mut ours, mut confirmed, mut is_visible) = (Value::Null, Value::Null, false);
        for record in self.written_like(undo) {
            is_visible |= StepOutcome::of(record).is_some_and(|outcome| outcome.is_visible);
            let written = self.plan().step(record.phase, record.index).map(|step| self.with_answers(step));
            let Some(Ok(written)) = written else { continue };
            if let Step::Http { body, .. } = &*written {
                ours = overlaid(ours, body);
                if record.state == StepState::Done {
                    confirmed = overlaid(confirmed, body);
                }
            }
        }
        if has_placeholder(&ours) {
            return Ok(Setting::Unclear(
                "the run computed the new value, so Petrel cannot compare it".into(),
            ));
        }
        let unconfirmed =
            self.written_like(undo).into_iter().filter(|record| record.state == StepState::Unknown);
        let settles_at = unconfirmed.filter_map(|record| record.ended_at).max().map(|at| at + CAN_ARRIVE_FOR);
        let is_confirmed = |now: &Value| !confirmed.is_null() && shows(now, &confirmed);
        let give_up = Instant::now() + self.cluster_timeout();
        let mut backoff = backoff();
        loop {
            let can_arrive = settles_at.is_some_and(|at| Timestamp::now() < at);
            match self.read_setting(address).await {
                Ok(now) if shows(&now, &ours) => return Ok(Setting::Ours),
                Ok(now) if can_arrive && (shows(&now, old) || is_confirmed(&now)) => {
                    self.lease.pause(backoff.next()).await?
                }
                Ok(now) if shows(&now, old) => return Ok(Setting::Old),
                Ok(now) if is_confirmed(&now) => return Ok(Setting::Ours),
                Ok(_) if is_visible => return Ok(Setting::Changed),
                Ok(_) => {
                    let why = "the service does not show whether others have changed this setting";
                    return Ok(Setting::Unclear(why.into()));
                }
                Err(CallError::NotSent(_) | CallError::Lost(_)) if Instant::now() < give_up => {
                    self.lease.pause(backoff.next()).await?;
                }
                Err(error) => return Ok(Setting::Unclear(error.to_string())),
            }
        }
    }

    /// Returns the records of this run's writes to the setting of an undo step, oldest first.
    fn written_like(&self, undo: &Step) -> Vec<&StepRecord> {
        let is_like = |record: &&StepRecord| {
            let step = self.plan().step(record.phase, record.index);
            matches!(record.state, StepState::Done | StepState::Unknown)
                && step.is_some_and(|step| self.plan().takes_back(undo, step))
        };
        let mut all: Vec<&StepRecord> = self.records.iter().filter(is_like).collect();
        all.sort_by_key(|record| (record.phase != Phase::Act, record.index));
        all
    }

    /// Pauses the run to ask people whether Petrel may restore the old value of a setting. If
    /// nobody decides in time, returns the explanation for the run's final message.
    pub async fn ask_to_overwrite(&self, index: u32, why: String) -> Result<String> {
        let asked_at = self.record(Phase::Undo, index).and_then(|record| record.ended_at);
        if let Some((asked_at, until)) = asked_at.map(|at| (at, at + DECISION_TIMEOUT))
            && Timestamp::now() < until
        {
            let asks = QuestionKind::Overwrite { why: redact(&why) };
            self.ask_about_failure(index, asks, asked_at, until).await?;
        }
        Ok(format!("{why}, and nobody decided in time whether to undo the change"))
    }
}

/// Returns true if a service shows the wanted values. Unlike in Kubernetes, a list must not have
/// further items, because a call replaces the whole list.
fn shows(seen: &Value, wanted: &Value) -> bool {
    fn has_more_items(seen: &Value, wanted: &Value) -> bool {
        match (seen, wanted) {
            (Value::Array(seen), Value::Array(wanted)) => seen.len() > wanted.len(),
            (_, Value::Object(fields)) => {
                fields.iter().any(|(name, wanted)| has_more_items(&seen[name], wanted))
            }
            _ => false,
        }
    }
    contains(seen, wanted) && !has_more_items(seen, wanted)
}

/// Merges two JSON values. Where they differ, the second value takes precedence.
fn overlaid(under: Value, over: &Value) -> Value {
    match (under, over) {
        (Value::Object(mut fields), Value::Object(over)) => {
            for (name, over) in over {
                let under = fields.remove(name).unwrap_or_default();
                fields.insert(name.clone(), overlaid(under, over));
            }
            Value::Object(fields)
        }
        (_, over) => over.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::shows;
    use serde_json::json;

    #[test]
    fn an_item_that_somebody_has_added_to_a_list_is_a_change() {
        assert!(shows(&json!({"nodes": [], "other": 1}), &json!({"nodes": []})));
        assert!(!shows(&json!({"nodes": ["bob"]}), &json!({"nodes": []})));
        assert!(!shows(
            &json!({"nodes": [{"name": "a"}, {"name": "b"}]}),
            &json!({"nodes": [{"name": "a"}]})
        ));
    }
}
