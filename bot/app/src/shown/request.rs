//! The free text of a request: its diff, the output of its commands, and the errors of its steps.

use super::{InRoom, Shown};
use crate::cards::draw::{head, step, value_to_approve};
use crate::cards::{Code, CodeLanguage};
use actions::words;
use ledger::RequestView;
use model::{
    EffectVerb, MaskedEffect, MaskedPlan, QuestionKind, Secrecy, Step, StepRecord, StepState, Timing,
};
use serde_json::Value;
use text::harmless::is_harmless;

/// Returns the code block of a request's card: the value that a runbook asks people to approve, or
/// else the output of commands, or else the diff.
pub fn code(view: &RequestView) -> Option<Code> {
    let output = value_to_approve(view).or_else(|| Some(printed(view)).filter(|output| !output.is_empty()));
    let plan = &view.request.plan;
    match output {
        Some(output) => Some(Code::shown(CodeLanguage::Text, Shown::lines(output).map(head))),
        None if plan.diff.is_empty() => None,
        None => Some(Code::shown(CodeLanguage::Diff, diff(plan).map(head))),
    }
}

/// Returns the words about a request's state. They can quote the error of a step,
/// which a program, a service or a webhook has written.
pub fn state(view: &RequestView, text: String) -> Shown {
    match quoted_failure(view) {
        Some(record) => {
            Shown::free(text, format!("A step did not succeed: {}.", step(&view.request.plan, record)))
        }
        None => Shown::own(text),
    }
}

/// Returns the step whose error the words about a request's state quote.
pub fn quoted_failure(view: &RequestView) -> Option<&StepRecord> {
    let plan = &view.request.plan;
    let has_failed = |record: &&StepRecord| {
        matches!(record.state, StepState::Failed | StepState::Unknown)
            && !matches!(
                plan.step(record.phase, record.index),
                Some(Step::Wait { .. } | Step::Approve { .. })
            )
    };
    let is_quoted = match view.asks() {
        Some(asked) => matches!(asked.asks, QuestionKind::Failure { .. }),
        None => !view.request.state.is_carried_out(),
    };
    view.steps.iter().rfind(has_failed).filter(|_| is_quoted)
}

/// Returns the parameters of a plan. Omits the values of `--set` that its diff does not show, because
/// the chart may write them into a Secret.
pub fn parameters(plan: &MaskedPlan) -> Value {
    let mut parameters = plan.parameters.clone();
    let set = parameters.get_mut("set").and_then(Value::as_object_mut);
    for value in set.into_iter().flat_map(|set| set.values_mut()) {
        if !value.as_str().is_some_and(|text| plan.diff.contains(text)) {
            *value = text::secret::HIDDEN.into();
        }
    }
    parameters
}

/// Returns the output of commands on hosts, with the name of the node before each output.
fn printed(view: &RequestView) -> String {
    let of_step = |step: &StepRecord| {
        let output = step.outcome.as_ref()?.get("output")?.as_str()?;
        match view.request.plan.step(step.phase, step.index)? {
            Step::OnHost { node, .. } => Some(format!("{}:\n{}\n", node.name, output.trim_end())),
            _ => None,
        }
    };
    view.steps.iter().filter_map(of_step).collect()
}

/// Returns a plan's diff. The room's form is drawn from the effects, because the context lines of a
/// diff show values that do not change.
fn diff(plan: &MaskedPlan) -> Shown {
    let mut room = RoomDiff::default();
    let steps = || plan.steps.iter().map(|step| step.for_display());
    // The effects of a runbook do not say in which order it acts, or what it asks and runs.
    if !plan.flow.items.is_empty() || steps().any(is_of_runbook) {
        for (number, step) in (1..).zip(steps()) {
            room.lines.push(format!("@@ {number}. {} @@", words::step(step, &plan.target)));
        }
    }
    plan.effects.iter().for_each(|effect| room.add(effect));
    let is_complete = !room.withholds && !plan.effects.is_empty();
    let in_room = if is_complete { InRoom::Shorter } else { InRoom::Withheld };
    Shown::from_parts(plan.diff.clone(), in_room(room.lines.join("\n")))
}

fn is_of_runbook(step: &Step) -> bool {
    use Step::{Approve, Exec, Http, NoUndo, Notify, OnHost, OnStop, Script};
    matches!(
        step,
        Approve { .. }
            | Exec { .. }
            | Http { .. }
            | NoUndo
            | Notify { .. }
            | OnHost { .. }
            | OnStop { .. }
            | Script { .. }
    )
}

/// A diff with the values of harmless types.
#[derive(Default)]
struct RoomDiff {
    lines: Vec<String>,
    /// The path of the last line's parent, which has its own line.
    parent: String,
    /// Whether the lines lack something that approvers must see.
    withholds: bool,
}

impl RoomDiff {
    fn add(&mut self, effect: &MaskedEffect) {
        let MaskedEffect { verb, object, old, new, secrecy, timing, .. } = effect;
        self.withholds |= *secrecy != Secrecy::Visible;
        let when = match timing {
            Timing::Run => "",
            Timing::Hook(_) => " (hook)",
            Timing::Cleanup => " (if the run stops)",
            Timing::Undo { .. } => " (in an undo)",
        };
        match (verb, object.as_ref().map(|object| format!("{} {}{when}", object.kind, object.name))) {
            (EffectVerb::Create | EffectVerb::Change, Some(name)) => self.lines.push(format!("@@ {name} @@")),
            (EffectVerb::Delete | EffectVerb::Evict, Some(name)) => {
                return self.lines.push(format!("-{} {name}", verb.name()));
            }
            // A command or call is free text. Its step has its own line.
            _ => {
                self.withholds = true;
                return;
            }
        }
        self.parent.clear();
        if old.is_null() && new.is_null() {
            // Only a hidden value or the order of a list changes.
            self.withholds = true;
            return self.lines.push("!changed".into());
        }
        self.compare(&mut Vec::new(), old, new);
    }

    fn compare<'a>(&mut self, path: &mut Vec<&'a str>, old: &'a Value, new: &'a Value) {
        let fields = |value: &'a Value| value.as_object().into_iter().flat_map(|fields| fields.keys());
        let is_leaf = |value: &'a Value| !value.is_null() && fields(value).next().is_none();
        if is_leaf(old) || is_leaf(new) {
            return self.add_field(path, old, new);
        }
        for name in fields(old).chain(fields(new).filter(|name| old.get(name.as_str()).is_none())) {
            path.push(name);
            self.compare(path, &old[name], &new[name]);
            path.pop();
        }
    }

    fn add_field(&mut self, path: &[&str], old: &Value, new: &Value) {
        let (name, parent) = path.split_last().unwrap_or((&"", &[]));
        let (name, parent) = (name.escape_debug(), parent.join(".").escape_debug().to_string());
        if parent != self.parent && !parent.is_empty() {
            self.lines.push(format!(" {parent}:"));
        }
        let indent = if parent.is_empty() { "" } else { "  " };
        self.parent = parent;
        if !is_harmless(path, old) || !is_harmless(path, new) {
            self.withholds = true;
            let (sign, word) = match (old, new) {
                (Value::Null, _) => ('+', "added"),
                (_, Value::Null) => ('-', "removed"),
                _ => ('!', "changed"),
            };
            return self.lines.push(format!("{sign}{indent}{name}: ({word})"));
        }
        for (sign, value) in [('-', old), ('+', new)].into_iter().filter(|(_, value)| !value.is_null()) {
            let value =
                value.as_str().map_or_else(|| value.to_string(), |text| text.replace(char::is_control, " "));
            self.lines.push(format!("{sign}{indent}{name}: {value}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples;
    use serde_json::json;

    #[test]
    fn a_room_sees_harmless_values_and_that_others_change() {
        let pod = |image: &str, login: &str| json!({"containers": [{"name": "app", "image": image, "env": [{"name": "DB", "value": login}]}]});
        let heading = "@@ Deployment checkout @@\n";
        for (before, after, lines, withholds) in [
            (
                json!({"spec": {"replicas": 3}}),
                json!({"spec": {"replicas": 6}}),
                " spec:\n-  replicas: 3\n+  replicas: 6",
                false,
            ),
            (
                pod("a:1", "hunter2"),
                pod("a:2", "hunter2"),
                " containers.app:\n-  image: a:1\n+  image: a:2",
                false,
            ),
            (
                pod("a:1", "hunter2"),
                pod("a:1", "hunter3"),
                " containers.app.env.DB:\n!  value: (changed)",
                true,
            ),
            (
                json!({"data": {"A": "x"}}),
                json!({"data": {"B": "y"}}),
                " data:\n-  A: (removed)\n+  B: (added)",
                true,
            ),
            (json!({"a": {"b": "hunter2"}}), json!({"a": 1}), "!a: (changed)", true),
            (json!({"a": "(hidden)"}), json!({"a": "(hidden)"}), "!changed", true),
        ] {
            let mut room = RoomDiff::default();
            room.add(&MaskedEffect::between(
                Some(examples::object("checkout")),
                &before,
                &after,
                Secrecy::Visible,
            ));
            assert_eq!((room.lines.join("\n"), room.withholds), (format!("{heading}{lines}"), withholds));
        }
    }
}
