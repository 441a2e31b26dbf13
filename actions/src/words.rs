//! Describes the steps of plans for approvers, cards and messages, without secrets.

use model::{
    Condition, Formula, FormulaOperation, ObjectRef, PatchKind, Phase, Read, Step, Target, WORKLOADS,
    has_placeholder,
};
use serde_json::{Value, json};
use text::duration::duration;
use text::harmless::is_harmless;
use text::mask::masked;

/// The longest text, in bytes, that the description of a step quotes from a patch.
const SHORT_TEXT: usize = 40;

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
                    let words = without_secrets(until).and_then(|until| sentence(&until));
                    format!("wait up to {time} until {}", words.unwrap_or_else(|| formula_text(until)))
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
        Step::OnStop { steps, .. } => cleanup(steps, |step| self::step(step, target)),
        Step::Notify { room, .. } => format!("tell {room}"),
        Step::Script { command, .. } => format!("run {} in the sandbox", command[0]),
        Step::OnHost { node, .. } => format!("run a command on {}", name(node)),
        Step::Http { method, address, .. } => format!("call {method} {}", formula_text(address)),
        Step::Suspend { owner, .. } => format!("pause the sync of {}", name(owner)),
        Step::Helm { release, command, .. } => format!("{} {}", command[0], name(release)),
    }
}

/// Describes a step like [`step`], but for its phase. An undo resumes a sync instead of pausing it.
pub fn step_in(phase: Phase, step: &Step, target: &Target) -> String {
    match (phase, step) {
        (Phase::Undo, Step::Suspend { owner, .. }) => format!("resume the sync of {}", name(owner, target)),
        _ => self::step(step, target),
    }
}

/// Describes a step like [`step`], but names the field if a patch sets only one, and its value if
/// that is harmless. The step must be from a masked plan.
pub fn masked_step(step: &Step, target: &Target) -> String {
    match step {
        // The title of a request already says what changes in a workload.
        Step::Patch { object, kind: PatchKind::Merge, body }
            if !WORKLOADS.contains(&object.kind) && !has_placeholder(body) =>
        {
            match only_field(body) {
                Some((field, value)) if is_harmless(&[], body) => {
                    format!("set {field} of {} to {value}", name(object, target))
                }
                Some((field, _)) => format!("set {field} of {}", name(object, target)),
                None => self::step(step, target),
            }
        }
        Step::OnStop { steps, .. } => cleanup(steps, |step| masked_step(step, target)),
        _ => self::step(step, target),
    }
}

/// Returns the name and the value of a patch's only field, if the value is short.
fn only_field(body: &Value) -> Option<(&String, &Value)> {
    let (field, value) = body.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    match value {
        Value::Object(_) => only_field(value),
        Value::Bool(_) | Value::Number(_) => Some((field, value)),
        Value::String(text) if text.len() <= SHORT_TEXT => Some((field, value)),
        _ => None,
    }
}

/// Describes an `on stop` block. The text must not suggest that its steps have run.
fn cleanup(steps: &[Step], describe: impl Fn(&Step) -> String) -> String {
    let steps = steps.iter().filter(|step| !matches!(step, Step::Wait { .. }));
    let steps: Vec<String> = steps.map(describe).collect();
    format!("plan a cleanup: if the run stops early, Petrel will {}", steps.join(", then "))
}

/// Describes a step like [`step`], with all details that people approve.
/// The details are the exact formulas of waits, the names of drained nodes, and all cleanup steps.
pub fn whole_step(step: &Step, target: &Target) -> String {
    let details = match step {
        Step::Wait { conditions, within_s } => {
            let [Condition::Live { until, fails, .. }] = conditions.as_slice() else {
                return self::step(step, target);
            };
            let fails =
                fails.as_ref().map(|fails| format!("; fails if {}", formula_text(fails))).unwrap_or_default();
            if let Some(until) = until {
                return format!(
                    "wait up to {} until {}{fails}",
                    duration((*within_s).into()),
                    formula_text(until)
                );
            }
            fails
        }
        Step::Drain { nodes, .. } if nodes.len() > 1 => {
            let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            format!(": {}", names.join(", "))
        }
        Step::OnStop { when, steps } => {
            let when = when.as_ref().map(|when| format!(" and {}", formula_text(when))).unwrap_or_default();
            let steps: Vec<String> = steps.iter().map(|step| whole_step(step, target)).collect();
            return format!("clean up if the run stops early{when}: {}", steps.join(", then "));
        }
        _ => String::new(),
    };
    self::step(step, target) + &details
}

fn formula_text(formula: &Formula) -> String {
    without_secrets(formula).map_or_else(|| "(hidden)".to_string(), |formula| formula.to_string())
}

fn without_secrets(formula: &Formula) -> Option<Formula> {
    serde_json::from_value(masked(&json!(formula))).ok()
}

/// Writes a simple formula in words, such as `readyPods of StrimziPodSet events is 5`.
/// Returns `None` if a part of the formula has no words.
fn sentence(formula: &Formula) -> Option<String> {
    Some(match formula {
        Formula::Operation(left, FormulaOperation::And, right) => {
            format!("{} and {}", sentence(left)?, sentence(right)?)
        }
        Formula::Operation(left, FormulaOperation::Equal | FormulaOperation::Is, right) => match &**right {
            Formula::Value(Value::Null) => format!("{} is not set", subject(left)?),
            Formula::Value(value) => format!("{} is {value}", subject(left)?),
            _ => return None,
        },
        _ => return None,
    })
}

/// Names an object, one of its fields, or the number of items in a field.
fn subject(formula: &Formula) -> Option<String> {
    Some(match formula {
        Formula::Read(Read::Object(object)) => format!("{} {}", object.kind, object.name),
        Formula::Field(from, key) => match &**key {
            Formula::Value(key)
                if (key == "status" || key == "metadata") && matches!(**from, Formula::Read(_)) =>
            {
                subject(from)?
            }
            Formula::Value(Value::String(key)) => format!("{key} of {}", subject(from)?),
            _ => return None,
        },
        Formula::Call(function, arguments) if function == "count" => {
            format!("the number of {}", subject(arguments.first()?)?)
        }
        _ => return None,
    })
}

/// Describes conditions, such as `rollout complete, 6 ready`.
/// Names the object of a condition only if it is not the target.
pub fn conditions(conditions: &[Condition], target: &Target) -> String {
    let text = |condition: &Condition| {
        let (object, text) = match condition {
            Condition::RolloutComplete { object } => (object, "rollout complete".to_string()),
            Condition::Replicas { object, count: 0 } => (object, "scaled to 0".into()),
            Condition::Replicas { object, count } => (object, format!("{count} ready")),
            Condition::ReplicasWithin { object, min, max } => (object, format!("{min} to {max} ready")),
            Condition::NoSurplusPods { object } => (object, "no surplus pods".into()),
            Condition::NotCrashLooping { object } => (object, "not crash-looping".into()),
            Condition::Gone { object } => return format!("{} is gone", name(object, target)),
            Condition::PodReplaced { object } | Condition::OwnsPods { owner: object, .. } => {
                (object, "new pod ready".into())
            }
            Condition::JobComplete { object } => (object, "job complete".into()),
            Condition::ScalingActive { object } => (object, "autoscaler active".into()),
            Condition::Field { object, pointer, equals } => {
                let path: Vec<&str> = pointer.split('/').skip(1).collect();
                // A status is a word of Kubernetes, such as `Bound`.
                match path == ["status", "phase"] || is_harmless(&path, equals) {
                    true => (object, format!("{} = {equals}", path.join("."))),
                    false => (object, format!("{} has the new value", path.join("."))),
                }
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
    use model::examples;

    #[test]
    fn a_workload_without_replicas_is_not_called_ready() {
        let plan = examples::plan("checkout");
        let object = plan.steps[0].object().unwrap().clone();
        assert_eq!(conditions(&[Condition::Replicas { object, count: 0 }], &plan.target), "scaled to 0");
    }

    #[test]
    fn the_undo_of_a_pause_resumes_the_sync() {
        let (pause, target) =
            (Step::Suspend { owner: examples::object("apps"), cluster: None }, examples::target("checkout"));
        assert!(step_in(Phase::Act, &pause, &target).starts_with("pause the sync"));
        assert!(step_in(Phase::Undo, &pause, &target).starts_with("resume the sync"));
    }

    #[test]
    fn the_steps_of_a_runbook_say_what_they_wait_for_and_clean_up() {
        let target = examples::target("checkout");
        let live = |until: &str, fails: &str| {
            let [until, fails] = [until, fails].map(|text| Some(Formula::Value(text.into())));
            Condition::Live { until, fails, show: None }
        };
        let wait = Step::Wait { conditions: vec![live("it is ready", "it is broken")], within_s: 900 };
        assert_eq!(step(&wait, &target), "wait up to 15m until \"it is ready\"");
        let whole = "wait up to 15m until \"it is ready\"; fails if \"it is broken\"";
        assert_eq!(whole_step(&wait, &target), whole);
        let delete = Step::Delete { object: examples::object("move"), grace_period_seconds: None };
        let on_stop = Step::OnStop { when: None, steps: vec![wait, delete] };
        let cleanup = "plan a cleanup: if the run stops early, Petrel will delete Deployment move";
        assert_eq!(step(&on_stop, &target), cleanup);
    }

    #[test]
    fn a_simple_wait_is_written_in_words_but_approvers_get_its_formula() {
        let target = examples::target("checkout");
        let value = |value: Value| Box::new(Formula::Value(value));
        let field = |from: Formula, key: &str| Formula::Field(Box::new(from), value(key.into()));
        let ids = field(field(Formula::Read(Read::Object(examples::object("pool"))), "status"), "ids");
        let wait = |operation: FormulaOperation| {
            let count = Box::new(Formula::Call("count".into(), vec![ids.clone()]));
            let until = Some(Formula::Operation(count, operation, value(5.into())));
            Step::Wait { conditions: vec![Condition::Live { until, fails: None, show: None }], within_s: 900 }
        };
        let (equal, less) = (wait(FormulaOperation::Equal), wait(FormulaOperation::Less));
        assert_eq!(step(&equal, &target), "wait up to 15m until the number of ids of Deployment pool is 5");
        let whole = "wait up to 15m until count(now(Deployment pool).status.ids) == 5";
        assert_eq!(whole_step(&equal, &target), whole);
        assert_eq!(step(&less, &target), whole_step(&less, &target));
    }

    #[test]
    fn a_patch_of_one_field_names_the_new_value() {
        let said = |body: Value| {
            let object = ObjectRef { kind: "KafkaRebalance".into(), ..examples::object("move") };
            masked_step(&Step::Patch { object, kind: PatchKind::Merge, body }, &examples::target("checkout"))
        };
        let approve = json!({"metadata": {"annotations": {"strimzi.io/rebalance": "approve"}}});
        assert_eq!(said(approve), "set strimzi.io/rebalance of KafkaRebalance move");
        assert_eq!(said(json!({"spec": {"brokers": 2}})), "set brokers of KafkaRebalance move to 2");
        assert_eq!(said(json!({"spec": {"a": 1, "b": 2}})), "change KafkaRebalance move");
    }
}
