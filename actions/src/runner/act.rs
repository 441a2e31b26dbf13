//! Executes the steps of a plan from top to bottom.
//! The stored record of each step decides what happens, so another worker can continue.

use super::effect::ChangeEvidence;
use super::question::PEOPLE_DECIDE_WITHIN;
use super::records::recorded_why;
use crate::objects::redact;
use crate::runner::attempt::{Attempt, ObjectState, StepResult, UndoReason, backoff};
use crate::runner::effect::{Intent, StepOutcome};
use crate::runner::lease::{Exit, Result};
use crate::runner::{effect, messages};
use jiff::Timestamp;
use ledger::{
    Flow, GivenChoice, Item, ObjectRef, Phase, QuestionKind, RunChoice, RunOutcome, Step, StepRecord,
    StepState, UndoCause, UndoWhen,
};
use serde_json::Value;
use std::collections::BTreeSet;
use tokio::time::Instant;

impl Attempt<'_> {
    /// Executes the steps that are not done yet. Returns the reason if the undo steps must run now.
    pub async fn act(&mut self) -> Result<Option<UndoReason>> {
        let plan = self.plan();
        for (index, step) in (0..).zip(&plan.steps) {
            let record = self.record(Phase::Act, index).cloned();
            let resolved = self.with_answers(step);
            let step = resolved.as_deref().unwrap_or(step);
            let result = match record.as_ref().map(|record| record.state) {
                Some(StepState::Done | StepState::Skipped) => continue,
                None | Some(StepState::Intended) if self.is_left_paused() => {
                    return self.end_paused(index).map(Some);
                }
                // Also skip a step in the state `Intended`: an earlier worker may have crashed
                // while skipping it.
                None | Some(StepState::Intended)
                    if item_failed(&plan.steps, &plan.flow, &self.records, index) =>
                {
                    self.end_untried(index, StepState::Skipped, "an earlier step of this item failed")
                        .await?;
                    continue;
                }
                Some(StepState::Intended) => match step.object() {
                    Some(_) => Box::pin(self.resume_step(Phase::Act, index, step)).await?,
                    None => Box::pin(self.resume(index, step)).await?,
                },
                Some(StepState::Failed | StepState::Unknown) => match self.chosen(Phase::Act, index) {
                    Some(GivenChoice { choice: RunChoice::Retry, .. }) => {
                        Box::pin(self.retry(index, step)).await?
                    }
                    Some(given @ GivenChoice { choice: RunChoice::Skip, .. }) => {
                        self.end_untried(index, StepState::Skipped, &messages::chosen("skipped", &given))
                            .await?;
                        continue;
                    }
                    Some(given) => {
                        let text = messages::chosen("undone", &given);
                        return Ok(Some(UndoReason { cause: UndoCause::Other, text }));
                    }
                    None => recorded(record.as_ref()),
                },
                None => match &resolved {
                    Ok(_) => Box::pin(self.first(index, step)).await?,
                    Err(why) => self.give_up(index, why.clone()).await?,
                },
            };
            if result != StepResult::Done
                && let Some(reason) = self.not_done(index, result).await?
            {
                return Ok(Some(reason));
            }
        }
        Ok(None)
    }

    /// Returns true if the records show that [`Attempt::act`] has come to the end of the plan.
    pub fn has_acted(&self) -> bool {
        (0..self.plan().steps.len() as u32).all(|index| {
            match self.record(Phase::Act, index).map(|record| record.state) {
                Some(StepState::Done | StepState::Skipped) => true,
                Some(StepState::Failed | StepState::Unknown) => {
                    may_fail(&self.plan().flow, &self.records, index)
                }
                Some(StepState::Intended) | None => false,
            }
        })
    }

    /// Ends a paused run that nobody has continued. Undoes only temporary changes (G6), because any
    /// other undo could remove what the break-glass change relies on. Stores no failure of the
    /// step, because a `for each` may tolerate that failure and continue.
    fn end_paused(&self, index: u32) -> Result<UndoReason> {
        let (plan, why) = (self.plan(), "a break-glass request paused this run, and nobody continued it");
        if self.is_temporary() && !plan.undoable(&self.records).is_empty() {
            return Ok(UndoReason { cause: UndoCause::Other, text: why.into() });
        }
        let note = messages::step_failed(plan, &self.records, index, why, messages::REQUEST_AGAIN);
        Err(Exit::Ended(RunOutcome::Failed(note)))
    }

    /// Decides how the run continues after a failed or cancelled step. Returns the reason for an
    /// undo, or `None` to continue with the next step. An `Err` ends or pauses the run.
    async fn not_done(&mut self, index: u32, result: StepResult) -> Result<Option<UndoReason>> {
        let plan = self.plan();
        let can_undo = !plan.undoable(&self.records).is_empty();
        let by = match &result {
            StepResult::Cancelled(by) => Some(by.clone()),
            _ => self.lease.cancelled(),
        };
        if let Some(by) = by {
            return match plan.flow.undo != UndoWhen::Asked && can_undo {
                true => Ok(Some(UndoReason::cancelled(&self.name_of(&by).await))),
                false => Err(cancelled(self, &by).await),
            };
        }
        if may_fail(&plan.flow, &self.records, index) {
            return Ok(None);
        }
        let (StepResult::Failed(why)
        | StepResult::Unknown(why)
        | StepResult::Expired(why)
        | StepResult::Conflict(why)
        | StepResult::Denied(why)) = &result
        else {
            return Ok(None);
        };
        if plan.flow.undo != UndoWhen::Asked && can_undo {
            let text = format!("step {} failed: {}", index + 1, why.trim_end_matches('.'));
            return Ok(Some(UndoReason { cause: UndoCause::Other, text }));
        }
        let failed_at = self.record(Phase::Act, index).and_then(|record| record.ended_at);
        let until = failed_at.map(|at| at + PEOPLE_DECIDE_WITHIN);
        let asks = match &result {
            // A denial is final. Otherwise, the requester could ask until somebody approves.
            StepResult::Denied(why) => can_undo.then(|| QuestionKind::Denied { why: redact(why) }),
            // Offer a retry only if the run has already changed something. Otherwise people can
            // simply make a new request.
            _ => messages::has_changed(&plan.steps, &self.records)
                .then(|| QuestionKind::Failure { why: redact(why) }),
        };
        if let (Some(asks), Some(asked_at), Some(until)) = (asks, failed_at, until)
            && Timestamp::now() < until
        {
            let by = self.ask_about_failure(index, asks, asked_at, until).await?;
            return Err(cancelled(self, &by).await);
        }
        Err(Exit::Ended(match &result {
            StepResult::Unknown(why) => {
                let key = effect::step_key(self.request(), Phase::Act, index);
                RunOutcome::Unknown(messages::unknown(plan, Phase::Act, &self.records, index, &key, why))
            }
            result => {
                let advice = match result {
                    StepResult::Expired(_) => messages::REQUEST_AGAIN,
                    _ => messages::CORRECT_AND_REQUEST_AGAIN,
                };
                RunOutcome::Failed(messages::step_failed(plan, &self.records, index, why, advice))
            }
        }))
    }

    /// Executes a step for the first time, or again because a person chose a retry.
    /// Retries while others change the object at the same time.
    /// Before the first change of the run, each attempt also checks the plan.
    async fn first(&mut self, index: u32, step: &Step) -> Result<StepResult> {
        let give_up = Instant::now() + self.cluster_timeout();
        let is_first = !self.has_tried_a_change(Some(index)) && (index == 0 || step.is_change());
        let mut intended = false;
        let mut backoff = backoff();
        loop {
            let seen = if is_first {
                Box::pin(self.before_first(index, step, intended)).await?
            } else {
                if let Some(by) = self.lease.cancelled() {
                    return Ok(StepResult::Cancelled(by));
                }
                let seen = match self.read(step).await? {
                    ObjectState::Object(seen) => Some(seen),
                    ObjectState::Missing => None,
                    ObjectState::Unreadable(why) => return self.give_up(index, why).await,
                };
                if let Some(by) = self.lease.cancelled() {
                    return Ok(StepResult::Cancelled(by));
                }
                if let Some(why) = unusable(step, seen.as_ref()) {
                    return self.give_up(index, why).await;
                }
                seen
            };
            intended = true;
            if step.object().is_none() {
                self.intend_outside(Phase::Act, index).await?;
                return Box::pin(self.resume(index, step)).await;
            }
            match self.start_step(Phase::Act, index, step, seen.as_ref()).await? {
                StepResult::Conflict(_) if is_first || Instant::now() < give_up => {
                    self.lease.pause(backoff.next()).await?;
                }
                StepResult::Conflict(why) => return self.give_up(index, why).await,
                result => return Ok(result),
            }
        }
    }

    /// Retries a failed step.
    /// If its result was unknown, first checks whether the change has happened.
    async fn retry(&mut self, index: u32, step: &Step) -> Result<StepResult> {
        if let Some(record) = self.record(Phase::Act, index).cloned()
            && record.state == StepState::Unknown
            && let Ok(intent) = serde_json::from_value::<Intent>(record.intent)
            && step.object().is_some()
        {
            let seen = match self.read(step).await? {
                ObjectState::Object(seen) => Some(seen),
                ObjectState::Missing => None,
                ObjectState::Unreadable(why) => {
                    self.intend(Phase::Act, index, &intent).await?;
                    self.finish(Phase::Act, index, StepState::Unknown, &StepOutcome::because(&why)).await?;
                    return Ok(StepResult::Unknown(why));
                }
            };
            let now = Timestamp::now();
            if effect::classify(step, &intent, seen.as_ref(), record.intended_at, now) == ChangeEvidence::Ours
            {
                self.intend(Phase::Act, index, &intent).await?;
                return self.resume_step(Phase::Act, index, step).await;
            }
        }
        self.first(index, step).await
    }

    /// Stores that a step failed before its change was sent.
    async fn give_up(&mut self, index: u32, why: String) -> Result<StepResult> {
        self.end_untried(index, StepState::Failed, &why).await?;
        Ok(StepResult::Failed(why))
    }
}

async fn cancelled(attempt: &Attempt<'_>, by: &ledger::Actor) -> Exit {
    let by = attempt.name_of(by).await;
    let note = messages::cancelled_between(&by, attempt.plan(), &attempt.records);
    Exit::Ended(RunOutcome::Cancelled(note))
}

/// Returns the stored outcome of a step that did not succeed.
fn recorded(record: Option<&StepRecord>) -> StepResult {
    let why = recorded_why(record);
    let outcome = record.and_then(StepOutcome::of).unwrap_or_default();
    match record.map(|record| record.state) {
        _ if outcome.is_denied => StepResult::Denied(why),
        _ if outcome.is_expired => StepResult::Expired(why),
        Some(StepState::Unknown) => StepResult::Unknown(why),
        _ => StepResult::Failed(why),
    }
}

/// Returns why a change of this object cannot succeed, or `None` if it can.
fn unusable(step: &Step, seen: Option<&Value>) -> Option<String> {
    let object = step.object().filter(|_| !matches!(step, Step::Create { .. } | Step::Delete { .. }))?;
    let what = format!("{} {}", object.kind, object.name);
    match seen {
        None => Some(format!("{what} no longer exists")),
        Some(seen) if object.uid.is_some() && object.uid.as_deref() != effect::uid(seen) => {
            Some(format!("{what} was replaced by another of the same name"))
        }
        Some(_) => None,
    }
}

/// Returns true if a step must be skipped, because all `for each` items that it belongs to have
/// ended early.
pub(super) fn item_failed(steps: &[Step], flow: &Flow, records: &[StepRecord], index: u32) -> bool {
    let mut items = flow.items.iter().filter(|item| item.steps.contains(&index)).peekable();
    items.peek().is_some() && items.all(|item| has_ended(steps, flow, records, item, index))
}

/// Returns true if the drain step at `index` must leave out a node, because all `for each` items
/// for that node have ended early. [`item_failed`] skips their later steps.
pub(super) fn is_left_out(
    steps: &[Step],
    flow: &Flow,
    records: &[StepRecord],
    index: u32,
    node: &ObjectRef,
) -> bool {
    // Match the item by name too, because it has no cordon step if its node was already cordoned.
    let has_node = |item: &Item| {
        item.name == node.name || item.steps.iter().any(|step| *step < index && cordons(steps, *step, node))
    };
    let mut items = flow.items.iter().filter(|item| item.steps.contains(&index) && has_node(item)).peekable();
    items.peek().is_some() && items.all(|item| has_ended(steps, flow, records, item, index))
}

/// Returns true if a `for each` item has ended early, at or before the step `index`. An item ends
/// after one of its steps fails, or at its drain if a person skipped the cordon.
fn has_ended(steps: &[Step], flow: &Flow, records: &[StepRecord], item: &Item, index: u32) -> bool {
    let misses_cordon = |drain: u32| {
        let Some(Step::Drain { nodes, .. }) = steps.get(drain as usize) else { return false };
        let mut skipped = item.steps.iter().filter(|step| **step < drain && was_skipped(records, **step));
        skipped.any(|step| nodes.iter().any(|node| cordons(steps, *step, node)))
            && only_draining_items_follow(steps, flow, drain)
    };
    item.steps.iter().any(|step| *step < index && has_failed(records, *step))
        || item.steps.iter().any(|step| *step <= index && misses_cordon(*step))
}

/// Returns true if it is safe to leave a node out of a drain step. That is the case if every later
/// change belongs to a `for each` item with a drain. Any other change could rely on all nodes being
/// empty.
fn only_draining_items_follow(steps: &[Step], flow: &Flow, drain: u32) -> bool {
    let is_drain = |step: &u32| matches!(steps.get(*step as usize), Some(Step::Drain { .. }));
    let items = flow.items.iter().filter(|item| item.steps.iter().any(is_drain));
    let own: BTreeSet<u32> = items.flat_map(|item| item.steps.iter().copied()).collect();
    (0u32..).zip(steps).all(|(index, step)| index <= drain || !step.is_change() || own.contains(&index))
}

/// Returns true if the step `index` cordons this node.
fn cordons(steps: &[Step], index: u32, node: &ObjectRef) -> bool {
    let Some(Step::Patch { object, body, .. }) = steps.get(index as usize) else { return false };
    object.kind == node.kind && object.name == node.name && body["spec"]["unschedulable"] == true
}

fn was_skipped(records: &[StepRecord], index: u32) -> bool {
    records
        .iter()
        .any(|record| (record.phase, record.index, record.state) == (Phase::Act, index, StepState::Skipped))
}

/// Returns true if the run tolerates the failure of this step of a `for each` item. Counts only
/// failures up to this step, so that every worker reaches the same decision.
fn may_fail(flow: &Flow, records: &[StepRecord], index: u32) -> bool {
    let failed = flow
        .items
        .iter()
        .filter(|item| item.steps.iter().any(|step| *step <= index && has_failed(records, *step)))
        .count();
    flow.items.iter().any(|item| item.steps.contains(&index))
        && failed <= flow.may_fail as usize
        && failed < flow.items.len()
}

fn has_failed(records: &[StepRecord], index: u32) -> bool {
    records.iter().any(|record| {
        (record.phase, record.index) == (Phase::Act, index)
            && matches!(record.state, StepState::Failed | StepState::Unknown)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::PatchKind;
    use serde_json::json;

    fn record(index: u32, state: StepState) -> StepRecord {
        StepRecord {
            phase: Phase::Act,
            index,
            state,
            intent: Value::Null,
            outcome: None,
            intended_at: Timestamp::UNIX_EPOCH,
            ended_at: None,
        }
    }

    /// Returns a plan for three items with two steps each: 0 and 3, 1 and 4, 2 and 5.
    fn flow(may_fail: u32) -> Flow {
        let item = |index: u32| Item { name: format!("node-{index}"), steps: vec![index, index + 3] };
        Flow { items: (0..3).map(item).collect(), may_fail, ..Flow::default() }
    }

    #[test]
    fn later_steps_of_a_failed_item_do_not_run_and_others_do() {
        let records = [record(0, StepState::Done), record(1, StepState::Failed), record(2, StepState::Done)];
        let skipped: Vec<u32> = (0..6).filter(|index| item_failed(&[], &flow(1), &records, *index)).collect();
        assert_eq!(skipped, [4]);
        let mut shared = flow(1);
        shared.items[0].steps.push(4);
        assert!(!item_failed(&[], &shared, &records, 4), "another item needs this step");
    }

    #[test]
    fn a_drain_leaves_out_a_node_without_a_cordon_and_later_steps_spare_it() {
        let nodes = ["a", "b"].map(|name| ObjectRef::new("v1", "Node", None, name));
        let cordon = |node: &ObjectRef| Step::Patch {
            object: node.clone(),
            kind: PatchKind::Merge,
            body: json!({"spec": {"unschedulable": true}}),
        };
        let delete = |node: &ObjectRef| Step::Delete { object: node.clone(), grace_period_seconds: None };
        let drain = Step::Drain { nodes: nodes.to_vec(), within_s: 60 };
        let mut steps =
            vec![cordon(&nodes[0]), cordon(&nodes[1]), drain, delete(&nodes[0]), delete(&nodes[1])];
        let item = |index: u32| Item { name: format!("machine-{index}"), steps: vec![index, 2, index + 3] };
        let flow = Flow { items: vec![item(0), item(1)], ..Flow::default() };
        let outcome = |steps: &[Step], state: StepState| {
            let records = [record(0, state), record(1, StepState::Done)];
            let left_out = nodes.each_ref().map(|node| is_left_out(steps, &flow, &records, 2, node));
            (left_out, [2, 3, 4].map(|index| item_failed(steps, &flow, &records, index)))
        };
        let as_planned = ([false; 2], [false; 3]);
        assert_eq!(outcome(&steps, StepState::Done), as_planned);
        for state in [StepState::Failed, StepState::Unknown, StepState::Skipped] {
            assert_eq!(outcome(&steps, state), ([true, false], [false, true, false]), "{state:?}");
        }
        steps.push(delete(&nodes[0]));
        assert_eq!(outcome(&steps, StepState::Skipped), as_planned, "the last step relies on the drain");
    }

    #[test]
    fn as_many_items_may_fail_as_the_plan_says_but_never_all() {
        let two = [record(0, StepState::Failed), record(1, StepState::Unknown)];
        assert!(may_fail(&flow(1), &two, 0), "the decision about the first does not change later");
        assert!(!may_fail(&flow(1), &two, 1));
        assert!(may_fail(&flow(2), &two, 1));
        assert!(!may_fail(&flow(0), &two[..1], 0));
        let all = [two[0].clone(), two[1].clone(), record(2, StepState::Failed)];
        assert!(!may_fail(&flow(3), &all, 2));
        assert!(!may_fail(&Flow { may_fail: 9, ..Flow::default() }, &two, 0), "the step belongs to no item");
    }
}
