//! Combines the steps of a runbook into a plan with diff, undo steps, and progress per item.

use super::change;
use super::change::FieldChange;
use crate::catalogue::Result;
use crate::catalogue::effect::Diff;
use crate::words::whole_step;
use cluster::objects::can_adopt;
use model::{Condition, Formula, Item, ObjectRef, Step, StepRequirement, Target};
use serde_json::{Map, Value, json};
use text::duration::duration;

/// A step with its diff and its undo.
pub struct PlannedStep {
    pub step: Step,
    /// The removed and added lines that people see.
    pub diff: Diff,
    pub undo: Undo,
    /// True if the step changes something.
    pub acts: bool,
    /// The items of a `for each` that the step belongs to.
    pub items: Vec<String>,
    /// In the last step of a command: how many of its steps an `on stop` moves ahead of.
    pub rest_of_command: usize,
    pub requirements: Vec<PlannedRequirement>,
}

/// A `require` that the runner checks before a step.
#[derive(Clone)]
pub struct PlannedRequirement {
    pub condition: Formula,
    /// The condition without secrets.
    pub shown: String,
    pub why: String,
}

/// How Petrel undoes a step of a runbook.
#[derive(Clone)]
pub enum Undo {
    Nothing,
    /// Restore the old values of an object's fields.
    Fields(ObjectRef, Vec<FieldChange>),
    Steps(Vec<Step>),
}

/// The parts of a plan that follow from its steps.
pub struct PlanParts {
    pub steps: Vec<Step>,
    pub diff: Diff,
    pub undo: Vec<Step>,
    pub prior: Value,
    pub items: Vec<Item>,
    pub requirements: Vec<StepRequirement>,
    pub facts: Vec<(String, String)>,
}

impl PlannedStep {
    pub fn new(step: Step) -> PlannedStep {
        PlannedStep {
            acts: step.is_change(),
            step,
            diff: Diff::default(),
            undo: Undo::Nothing,
            items: Vec::new(),
            rest_of_command: 0,
            requirements: Vec::new(),
        }
    }

    /// Merges the next step into this one if both are drains, both are pauses, or both are
    /// `no_undo`. Otherwise returns the next step unchanged.
    pub fn join(&mut self, next: PlannedStep) -> Option<PlannedStep> {
        match (&mut self.step, &next.step) {
            (
                Step::Drain { nodes, within_s, force },
                Step::Drain { nodes: more, within_s: longer, force: next_force },
            ) if force == next_force => {
                nodes.extend(more.iter().cloned());
                *within_s = (*within_s).max(*longer);
            }
            (Step::Wait { conditions, within_s }, Step::Wait { conditions: others, within_s: longer })
                if is_pause(conditions) && is_pause(others) =>
            {
                *within_s = (*within_s).max(*longer);
            }
            (Step::NoUndo, Step::NoUndo) => {}
            _ => return Some(next),
        }
        self.items.extend(next.items);
        None
    }
}

fn is_pause(conditions: &[Condition]) -> bool {
    matches!(conditions, [Condition::Live { until: None, fails: None, .. }])
}

/// Adds an `on stop`. If it follows a command, it goes directly after the command's first change,
/// so that it also applies if the run ends during the rest of that command.
pub fn insert_on_stop(planned: &mut Vec<PlannedStep>, on_stop: PlannedStep) {
    // Never move it into a `for each`.
    let last = planned.last().filter(|last| last.items.is_empty());
    planned.insert(planned.len() - last.map_or(0, |last| last.rest_of_command), on_stop);
}

pub fn assemble(planned: Vec<PlannedStep>, target: &Target) -> Result<PlanParts> {
    let undo = undo(&planned)?;
    let (mut diff, mut prior) = (Diff::default(), Map::new());
    let mut items: Vec<Item> = Vec::new();
    let (mut steps, mut requirements) = (Vec::new(), Vec::new());
    for (index, one) in planned.into_iter().enumerate() {
        diff.append(Diff::heading(&format!("{}. {}", index + 1, whole_step(&one.step, target))));
        diff.append(one.diff);
        for PlannedRequirement { condition, shown, why } in one.requirements {
            diff.append(Diff::line(&format!(" only if {shown}")));
            requirements.push(StepRequirement { step: index as u32, condition, why });
        }
        for name in one.items {
            match items.iter_mut().find(|item| item.name == name) {
                Some(item) => item.steps.push(index as u32),
                None => items.push(Item { name, steps: vec![index as u32] }),
            }
        }
        if let Undo::Fields(object, changes) = &one.undo {
            let fields = prior.entry(format!("{} {}", object.kind, object.name)).or_insert(json!({}));
            for change in changes.iter().filter(|change| !change.is_ours) {
                // Mask now, because `data.requirepass` no longer looks like the name of a secret.
                let (field, old) = change.prior();
                fields[field] = change.masked_alone(&old);
            }
        }
        steps.push(one.step);
    }
    let mut facts = vec![("Steps".into(), steps.len().to_string())];
    let seconds = longest(&steps);
    if seconds > 0 {
        facts.push(("Can take".into(), duration(seconds)));
    }
    let prior = if prior.is_empty() { Value::Null } else { Value::Object(prior) };
    Ok(PlanParts { steps, diff, undo, prior, items, requirements, facts })
}

/// Estimates how many seconds the waits can take. Of consecutive waits, only the longest counts.
fn longest(steps: &[Step]) -> i64 {
    let waits = |step: &Step| match step {
        Step::Wait { within_s, .. } | Step::Drain { within_s, .. } => i64::from(*within_s),
        _ => 0,
    };
    let groups = steps.chunk_by(|a, b| waits(a) > 0 && waits(b) > 0);
    groups.map(|group| group.iter().map(waits).max().unwrap_or(0)).sum()
}

/// Returns the undo steps, with the last change first. Each object has one undo step for all its
/// fields. Changes after a `no_undo` step get a separate undo step.
fn undo(planned: &[PlannedStep]) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    let segments: Vec<&[PlannedStep]> = planned.split(|one| matches!(one.step, Step::NoUndo)).collect();
    for (index, segment) in segments.into_iter().rev().enumerate() {
        if index > 0 {
            steps.push(Step::NoUndo);
        }
        let mut ways: Vec<Undo> = Vec::new();
        for one in segment {
            let Undo::Fields(object, changes) = &one.undo else {
                ways.push(one.undo.clone());
                continue;
            };
            let known = ways.iter_mut().find_map(|way| match way {
                Undo::Fields(other, changes) if *other == *object => Some(changes),
                _ => None,
            });
            let Some(known) = known else {
                ways.push(one.undo.clone());
                continue;
            };
            for change in changes {
                match known.iter_mut().find(|known| known.is_same_field(change)) {
                    Some(known) => known.followed_by(change),
                    None => known.push(change.clone()),
                }
            }
        }
        let start = steps.len();
        for way in ways.into_iter().rev() {
            match way {
                Undo::Nothing => {}
                // Of identical undos, keep only that of the earliest call. It runs last, so it
                // restores the original value.
                Undo::Steps(more) if matches!(more.as_slice(), [Step::Http { .. }]) => {
                    if let Some(later) = steps[start..].iter().position(|step| *step == more[0]) {
                        steps.remove(start + later);
                    }
                    steps.extend(more);
                }
                Undo::Steps(more) => steps.extend(more),
                Undo::Fields(object, changes) => {
                    steps.extend(change::undo_steps(&object, &changes)?);
                }
            }
        }
        delete_workloads_first(&mut steps[start..]);
    }
    if steps.iter().all(|step| matches!(step, Step::NoUndo)) {
        steps.clear();
    }
    Ok(steps)
}

/// Moves the deletions of objects that pods use behind those of new workloads. If an undo keeps a
/// workload, it can then keep these objects too. All other steps keep their order: for example, a
/// new quota could refuse a later undo step.
fn delete_workloads_first(undo: &mut [Step]) {
    const USED_BY_PODS: [&str; 4] = ["ConfigMap", "Secret", "Service", "ServiceAccount"];
    fn deleted_kind(step: &Step) -> &str {
        if let Step::Delete { object, .. } = step { &object.kind } else { "" }
    }
    if let Some(last) = undo.iter().rposition(|step| can_adopt(deleted_kind(step))) {
        undo[..=last].sort_by_key(|step| USED_BY_PODS.contains(&deleted_kind(step)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_that_pods_use_wait_for_the_deletion_of_a_workload() {
        let delete =
            |kind| Step::Delete { object: ObjectRef::new("v1", kind, None, "x"), grace_period_seconds: None };
        let mut undo = ["ConfigMap", "ResourceQuota", "Deployment", "Secret"].map(delete);
        delete_workloads_first(&mut undo);
        assert_eq!(undo, ["ResourceQuota", "Deployment", "ConfigMap", "Secret"].map(delete));
    }
}
