//! Compares the setting of a service with what a run has written to it (G7).

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::formulas::answers::with_answers;
use crate::runner::lease::Result;
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::failure::Failure;
use crate::runner::records::history::History;
use crate::runner::records::result::StepResult;
use actions::words;
use cluster::footprint::{Comparison, Foreign, SettingVersions, shows};
use connect::outside::CallError;
use jiff::Timestamp;
use model::{Formula, LiveValues, Phase, Plan, Step, StepRecord, StepState, has_placeholder};
use serde_json::{Value, json};
use std::time::Duration;

/// The state of a setting before the runner restores it.
pub(crate) enum Setting {
    /// The setting is as this run left it.
    Ours,
    /// The setting is as it was before the run.
    Old,
    Changed(Foreign),
    Unclear(String),
}

/// Returns true if a `GET` of the service shows the setting that this step wrote. Returns false
/// without a call if the plan has no undo for the step.
pub(crate) async fn is_visible(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    phase: Phase,
    index: u32,
) -> bool {
    let Some(step) = history.plan.step(phase, index) else { return false };
    if phase != Phase::Act || !history.plan.undo.iter().any(|undo| history.plan.takes_back(undo, step)) {
        return false;
    }
    let Ok(step) = with_answers(history, step) else { return false };
    let Step::Http { address, body, .. } = &*step else { return false };
    read_setting(access, address).await.is_ok_and(|seen| shows(&seen, body))
}

async fn read_setting(access: &ClusterAccess<'_>, address: &Formula) -> Result<Value, CallError> {
    let address = address.value(&LiveValues::new()).map_err(CallError::Failed)?;
    let address = address.as_str().unwrap_or_default();
    access.lease.release_place();
    access.cluster.read_service(address).await
}

/// Compares a setting again before its undo step is repeated. Returns the step's result if the
/// undo must not be sent. `NotSent` means that somebody else has changed the setting.
pub(crate) async fn recheck_setting(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    index: u32,
    known: &Step,
) -> Result<Option<StepResult>> {
    let undo = history.plan.step(Phase::Undo, index).unwrap_or(known);
    Ok(match compare_setting(access, history, undo, known, access.timeout()).await? {
        Setting::Ours => None,
        // A gateway's own answer also lacks the field. Removing it twice does no harm.
        Setting::Old if matches!(known, Step::Http { body, .. } if !has_values(body)) => None,
        Setting::Old => Some(StepResult::Done),
        Setting::Changed(fields) => Some(StepResult::NotSent(why_setting_stays(history.plan, undo, fields))),
        Setting::Unclear(why) => Some(StepResult::Unknown(Failure::Reported(why))),
    })
}

pub(crate) fn why_setting_stays(plan: &Plan, undo: &Step, fields: Foreign) -> Failure {
    Failure::SettingChanged { step: words::step(undo, &plan.target), fields }
}

/// Compares the setting with everything that this run has written to it.
/// Waits up to `timeout` for a response, and also while an unconfirmed write can still arrive.
pub(crate) async fn compare_setting(
    access: &ClusterAccess<'_>,
    history: History<'_>,
    undo: &Step,
    known: &Step,
    timeout: Duration,
) -> Result<Setting> {
    let Step::Http { address, body: old, .. } = known else {
        return Ok(Setting::Unclear("this version of Petrel cannot execute this step".into()));
    };
    let writes = writes_to(access, history, undo);
    if has_placeholder(&writes.all) {
        return Ok(Setting::Unclear("the run computed the new value, so Petrel cannot compare it".into()));
    }
    let mut retry = Retry::within(access, timeout);
    loop {
        let can_arrive = writes.settle_at.is_some_and(|at| access.lease.now() < at);
        let outage = match read_setting(access, address).await {
            // A gateway can answer with a page of its own, and the status 200.
            Ok(Value::String(_)) if writes.was_shown && writes.all.is_object() => {
                Some("the service answers with a text instead of JSON".to_string())
            }
            Ok(seen) if can_arrive && writes.lacks_unconfirmed_write(&seen, old) => None,
            Ok(seen) => return Ok(writes.classify(&seen, old)),
            Err(CallError::NotSent(why) | CallError::Lost(why)) => Some(why),
            Err(CallError::Failed(why)) => return Ok(Setting::Unclear(why)),
        };
        match outage {
            Some(why) if retry.is_over() => return Ok(Setting::Unclear(why)),
            Some(why) => retry.wait(access, Setback::Error(&why)).await?,
            None => retry.wait(access, Setback::Pending).await?,
        }
    }
}

fn writes_to(access: &ClusterAccess<'_>, history: History<'_>, undo: &Step) -> SettingWrites {
    let mut writes = SettingWrites::default();
    for record in written_like(history, undo) {
        let written = history.plan.step(record.phase, record.index).map(|step| with_answers(history, step));
        let Some(Ok(written)) = written else { continue };
        let Step::Http { body, .. } = &*written else { continue };
        writes.all = overlaid(writes.all, body);
        writes.was_shown |=
            has_values(body) && StepOutcome::of(record).is_some_and(|outcome| outcome.is_visible);
        if record.state == StepState::Done {
            writes.confirmed = Some(overlaid(writes.confirmed.unwrap_or_default(), body));
        } else {
            let settle_at = record.ended_at.map(|at| at + access.can_arrive_for());
            writes.settle_at = writes.settle_at.max(settle_at);
        }
    }
    writes
}

/// Returns the records of this run's writes to the setting of an undo step, oldest first.
fn written_like<'a>(history: History<'a>, undo: &Step) -> Vec<&'a StepRecord> {
    let is_like = |record: &&StepRecord| {
        let step = history.plan.step(record.phase, record.index);
        matches!(record.state, StepState::Done | StepState::Unknown)
            && step.is_some_and(|step| history.plan.takes_back(undo, step))
    };
    let mut all: Vec<&StepRecord> = history.records.iter().filter(is_like).collect();
    all.sort_by_key(|record| (record.phase != Phase::Act, record.index));
    all
}

/// The values that a run has written to a setting.
#[derive(Default)]
struct SettingWrites {
    /// Includes unconfirmed writes, which may never have arrived.
    all: Value,
    confirmed: Option<Value>,
    /// Whether the service has shown a written value.
    was_shown: bool,
    /// The time until which an unconfirmed write can arrive.
    settle_at: Option<Timestamp>,
}

impl SettingWrites {
    /// Returns the state of the setting. `seen` is the service's answer, and `old` the undo's body.
    fn classify(&self, seen: &Value, old: &Value) -> Setting {
        let hidden =
            || Setting::Unclear("the service does not show whether others have changed this setting".into());
        if self.all.is_object() && !seen.is_object() {
            return hidden();
        }
        // A missing field proves nothing if the service did not show it after the write either.
        let is_removed = has_sections(seen, old) && (self.was_shown || self.confirmed.is_none());
        let is_shown = self.was_shown || shows(seen, &self.all) || self.is_confirmed_in(seen);
        let (written, confirmed) = (Some(&self.all), self.confirmed.as_ref());
        match (SettingVersions { old: Some(old), written, confirmed, live: seen }).compare() {
            Comparison::Restored if has_values(old) || is_removed => Setting::Old,
            Comparison::Intact if is_shown => Setting::Ours,
            Comparison::Foreign(fields) if is_shown => Setting::Changed(fields),
            _ => hidden(),
        }
    }

    /// Returns true if the setting still has its value from before an unconfirmed write.
    fn lacks_unconfirmed_write(&self, seen: &Value, old: &Value) -> bool {
        !shows(seen, &self.all) && (shows(seen, old) || self.is_confirmed_in(seen))
    }

    fn is_confirmed_in(&self, seen: &Value) -> bool {
        self.confirmed.as_ref().is_some_and(|confirmed| !confirmed.is_null() && shows(seen, confirmed))
    }
}

/// Returns false if a body only removes fields, so that even an empty answer matches it.
fn has_values(body: &Value) -> bool {
    !shows(&json!({}), body)
}

/// Returns true if an answer has the outermost maps of a body, such as `persistent` in
/// Elasticsearch. An answer without them may come from a gateway.
fn has_sections(seen: &Value, body: &Value) -> bool {
    body.as_object().into_iter().flatten().all(|(name, value)| !value.is_object() || seen[name].is_object())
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
    use super::*;

    #[test]
    fn an_answer_counts_only_if_it_proves_the_state_of_the_setting() {
        for (written, was_shown, old, seen, expected) in [
            (json!({"a": 1}), true, json!({"a": null}), json!({}), "old"),
            (json!({"m": {"a": 1}}), true, json!({"m": {"a": null}}), json!({"m": {}}), "old"),
            (json!({"m": {"a": 1}}), true, json!({"m": {"a": null}}), json!({"down": 1}), "unclear"),
            (json!({"a.b": 1}), false, json!({"a.b": null}), json!({"a": {"b": 1}}), "unclear"),
            (json!({"a": 1}), true, json!({"a": null}), Value::Null, "unclear"),
            (json!({"a": 1}), true, json!({"a": 0, "b": 0}), json!({"a": 1, "b": 0}), "ours"),
            (json!({"a": 1}), true, json!({"a": 0, "b": 0}), json!({"a": 1, "b": 7}), "changed"),
            (json!({"a": 1, "b": 1}), false, json!({"a": 0, "b": null}), json!({"a": 1}), "unclear"),
            (json!({"m": {}}), false, json!({"m": {"a": 1}}), json!({"m": {}}), "ours"),
            (json!({"m": {}}), false, json!({"m": {"a": 1}}), json!({"m": {"b": 7}}), "unclear"),
        ] {
            let confirmed = Some(written.clone());
            let writes = SettingWrites { all: written, confirmed, was_shown, settle_at: None };
            let found = match writes.classify(&seen, &old) {
                Setting::Ours => "ours",
                Setting::Old => "old",
                Setting::Changed(_) => "changed",
                Setting::Unclear(_) => "unclear",
            };
            assert_eq!(found, expected, "{} is now {seen}", writes.all);
        }
    }
}
