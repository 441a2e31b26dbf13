//! Decides what happens to the items of a `for each` after a step has failed or was skipped.
//! Does no I/O.

use cluster::objects::spec::is_cordon;
use model::{Flow, Item, ObjectRef, Phase, Step, StepRecord, StepState};
use std::collections::BTreeSet;

/// Returns true if a step must be skipped, because all `for each` items that it belongs to have
/// ended early.
pub(crate) fn item_failed(steps: &[Step], flow: &Flow, records: &[StepRecord], index: u32) -> bool {
    let mut items = flow.items.iter().filter(|item| item.steps.contains(&index)).peekable();
    items.peek().is_some() && items.all(|item| has_ended(steps, flow, records, item, index))
}

/// Returns true if the drain step at `index` must leave out a node, because all `for each` items
/// for that node have ended early. [`item_failed`] skips their later steps.
pub(crate) fn is_left_out(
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
    object.kind == node.kind && object.name == node.name && is_cordon(body)
}

fn was_skipped(records: &[StepRecord], index: u32) -> bool {
    records
        .iter()
        .any(|record| (record.phase, record.index, record.state) == (Phase::Act, index, StepState::Skipped))
}

/// Returns true if the run tolerates the failure of this step of a `for each` item. Counts only
/// failures up to this step, so that every worker reaches the same decision.
pub(crate) fn may_fail(flow: &Flow, records: &[StepRecord], index: u32) -> bool {
    let failed = flow
        .items
        .iter()
        .filter(|item| item.steps.iter().any(|step| *step <= index && has_failed(records, *step)))
        .count();
    flow.items.iter().any(|item| item.steps.contains(&index))
        && failed <= flow.may_fail as usize
        && failed < flow.items.len()
}

/// Names the `for each` items with a step that has failed, such as `node-1, which failed`.
pub(crate) fn describe_failed_items(flow: &Flow, records: &[StepRecord]) -> Option<String> {
    let has_failed = |item: &&Item| {
        let mut own =
            records.iter().filter(|record| record.phase == Phase::Act && item.steps.contains(&record.index));
        own.any(|record| record.state == StepState::Failed)
    };
    let names: Vec<&str> = flow.items.iter().filter(has_failed).map(|item| item.name.as_str()).collect();
    (!names.is_empty()).then(|| format!("{}, which failed", names.join(", ")))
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
    use jiff::Timestamp;
    use model::PatchKind;
    use serde_json::{Value, json};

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
        let drain = Step::Drain { nodes: nodes.to_vec(), within_s: 60, force: false };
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
