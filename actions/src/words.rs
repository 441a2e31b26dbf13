//! Describes the steps of plans for approvers, cards and messages, without secrets.

use crate::objects::{duration, masked};
use ledger::{Condition, Formula, ObjectRef, Step, Target};
use serde_json::json;

/// Returns a short description of a step, such as `change Deployment checkout`.
pub fn step(step: &Step, target: &Target) -> String {
    let name = |object: &ObjectRef| name(object, target);
    match step {
        Step::Patch { object, .. } => format!("change {}", name(object)),
        Step::Create { object, .. } => format!("create {}", name(object)),
        Step::Delete { object, .. } => format!("delete {}", name(object)),
        Step::Exec { object, container, .. } => {
            format!("run a command in {}, container {container}", name(object))
        }
        Step::Subresource { object, name: part, .. } => format!("change the {part} of {}", name(object)),
        Step::Wait { conditions: all, within_s } => {
            let time = duration((*within_s).into());
            match all.as_slice() {
                [Condition::Live { until: None, .. }] => format!("wait {time}"),
                [Condition::Live { until: Some(until), .. }] => {
                    format!("wait up to {time} until {}", shown(until))
                }
                all => format!("wait up to {time}: {}", conditions(all, target)),
            }
        }
        Step::Drain { nodes, .. } => match nodes.as_slice() {
            [node] => format!("drain {}", name(node)),
            nodes => format!("drain {} nodes", nodes.len()),
        },
        Step::Unblock { object } => format!("replace pods that block the rollout of {}", name(object)),
        Step::Approve { groups, .. } if groups.is_empty() => "ask for approval".into(),
        Step::Approve { groups, .. } => format!("ask {} for approval", groups.join(" or ")),
        Step::NoUndo => "earlier steps can no longer be undone".into(),
        Step::OnStop { steps, .. } => {
            let steps = steps.iter().filter(|step| !matches!(step, Step::Wait { .. }));
            let steps: Vec<String> = steps.map(|step| self::step(step, target)).collect();
            format!("prepare for an early stop: {}", steps.join(", then "))
        }
        Step::Notify { room, .. } => format!("tell {room}"),
        Step::Script { command, .. } => format!("run {} in the sandbox", command[0]),
        Step::OnHost { node, .. } => format!("run a command on {}", name(node)),
        Step::Http { method, address, .. } => format!("call {method} {}", shown(address)),
        Step::Suspend { owner } => format!("pause the sync of {}", name(owner)),
        Step::Helm { release, command, .. } => format!("{} {}", command[0], name(release)),
    }
}

/// Describes a step like [`step`], with all details that people approve.
/// The details are the failures that end waits, the names of drained nodes, and all cleanup steps.
pub fn whole_step(step: &Step, target: &Target) -> String {
    let details = match step {
        Step::Wait { conditions, .. } => match conditions.as_slice() {
            [Condition::Live { fails: Some(fails), .. }] => format!("; fails if {}", shown(fails)),
            _ => String::new(),
        },
        Step::Drain { nodes, .. } if nodes.len() > 1 => {
            let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            format!(": {}", names.join(", "))
        }
        Step::OnStop { when, steps } => {
            let when = when.as_ref().map(|when| format!(" and {}", shown(when))).unwrap_or_default();
            let steps: Vec<String> = steps.iter().map(|step| whole_step(step, target)).collect();
            return format!("clean up if the run stops early{when}: {}", steps.join(", then "));
        }
        _ => String::new(),
    };
    self::step(step, target) + &details
}

fn shown(formula: &Formula) -> String {
    let masked = serde_json::from_value::<Formula>(masked(&json!(formula)));
    masked.map_or_else(|_| "(hidden)".to_string(), |formula| formula.to_string())
}

/// Describes conditions, such as `rollout complete, 6 ready`.
/// Names the object of a condition only if it is not the target.
pub fn conditions(conditions: &[Condition], target: &Target) -> String {
    let text = |condition: &Condition| {
        let (object, text) = match condition {
            Condition::RolloutComplete { object } => (object, "rollout complete".to_string()),
            Condition::Replicas { object, count } => (object, format!("{count} ready")),
            Condition::NotCrashLooping { object } => (object, "not crash-looping".into()),
            Condition::Gone { object } => return format!("{} is gone", name(object, target)),
            Condition::JobComplete { object } => (object, "job complete".into()),
            Condition::ScalingActive { object } => (object, "autoscaler active".into()),
            Condition::Field { object, pointer, equals } => {
                (object, format!("{} = {equals}", pointer.trim_start_matches('/').replace('/', ".")))
            }
            Condition::Changed { object, .. } => (object, "healed".into()),
            Condition::Live { .. } => return "the runbook's condition".into(),
        };
        let is_target = (&object.kind, &object.name) == (&target.kind, &target.name);
        if is_target { text } else { format!("{text} ({})", name(object, target)) }
    };
    conditions.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// Returns `Deployment checkout`, or `Deployment shop/checkout` for other namespaces.
fn name(object: &ObjectRef, target: &Target) -> String {
    match &object.namespace {
        Some(other) if target.namespace.as_ref() != Some(other) => {
            format!("{} {other}/{}", object.kind, object.name)
        }
        _ => format!("{} {}", object.kind, object.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::testing;

    #[test]
    fn the_steps_of_a_runbook_say_what_they_wait_for_and_clean_up() {
        let target = testing::target("checkout");
        let live = |until: &str, fails: &str| {
            let [until, fails] = [until, fails].map(|text| Some(Formula::Value(text.into())));
            Condition::Live { until, fails, show: None }
        };
        let wait = Step::Wait { conditions: vec![live("it is ready", "it is broken")], within_s: 900 };
        assert_eq!(step(&wait, &target), "wait up to 15m until \"it is ready\"");
        let whole = "wait up to 15m until \"it is ready\"; fails if \"it is broken\"";
        assert_eq!(whole_step(&wait, &target), whole);
        let delete = Step::Delete { object: testing::object("move"), grace_period_seconds: None };
        let on_stop = Step::OnStop { when: None, steps: vec![wait, delete] };
        assert_eq!(step(&on_stop, &target), "prepare for an early stop: delete Deployment move");
    }
}
