//! Shows effects without their secrets: as text for people, and as values for code.

use super::{Effect, workload_of_pod};
use crate::secrets;
use cluster::objects::{compare, configured, mask_for_approvers};
use cluster::views::{OfKind, Pod};
use helm::ChartSecrets;
use model::{
    EffectVerb, MaskedEffect, MaskedPlan, Note, ObjectRef, Plan, Risk, Secrecy, SecretCopies, Timing,
    marked_secrets, readable,
};
use serde_json::{Value, json};
use text::mask::Secrets;

/// A part of a plan's diff, with the effects that it shows.
#[derive(Clone, Default)]
pub struct Diff {
    pub text: String,
    pub effects: Vec<MaskedEffect>,
}

impl Diff {
    /// Like [`Diff::of_written`], for an object whose release nobody has read, such as a new one.
    pub fn of(effect: &Effect) -> Diff {
        Diff::of_written(effect, &ChartSecrets::without_cluster(&effect.before))
    }

    /// Shows a change whose new texts the requester has written. Searches only the old texts for
    /// copies of secrets, because a dry run could otherwise test thousands of guesses.
    pub fn of_written(effect: &Effect, chart: &ChartSecrets) -> Diff {
        Diff::of_sides(effect, [&secrets::known(chart, &[&effect.before]), &Secrets::default()])
    }

    /// Shows a change whose new texts can come from the cluster, such as a rollback.
    pub fn hiding(effect: &Effect, copies: &Secrets) -> Diff {
        Diff::of_sides(effect, [copies; 2])
    }

    /// Returns a unified diff. It is empty if only the status or other generated fields differ.
    fn of_sides(effect: &Effect, copies: [&Secrets; 2]) -> Diff {
        let Effect { object, before, after } = effect;
        let diff = if effect.deletes() {
            Diff::of_deletion(object, &json!({"kind": object.kind, "metadata": {"name": object.name}}))
        } else {
            let before = (!effect.creates()).then(|| configured(before));
            Diff::compared(object, before.as_ref(), Some(&configured(after)), copies)
        };
        diff.of_workload(effect.workload())
    }

    /// Shows a deletion by the fields that tell approvers which object it is.
    pub fn of_deletion(object: &ObjectRef, key_fields: &Value) -> Diff {
        Diff::compared(object, Some(key_fields), None, [&Secrets::default(); 2])
    }

    fn compared(
        object: &ObjectRef,
        before: Option<&Value>,
        after: Option<&Value>,
        copies: [&Secrets; 2],
    ) -> Diff {
        let (text, effect) = compare(before, after, copies);
        let [old, new] = [(before, copies[0]), (after, copies[1])]
            .map(|(state, copies)| secrets::texts_with_copies(state.unwrap_or(&Value::Null), copies));
        let effect = MaskedEffect { copies: SecretCopies { old, new }, ..effect };
        let verb = match (before, after) {
            (None, _) => EffectVerb::Create,
            (_, None) => EffectVerb::Delete,
            _ => EffectVerb::Change,
        };
        let effects =
            (!text.is_empty()).then(|| MaskedEffect { verb, object: Some(object.clone()), ..effect });
        Diff { effects: effects.into_iter().collect(), text }
    }

    /// Shows the old and the new value of one field, each in one line. Null has no line.
    pub fn of_field(object: &ObjectRef, path: &[String], old: &Value, new: &Value, comment: &str) -> Diff {
        let mut text = String::new();
        let mut show = |sign: char, value: &Value, comment: &str| {
            let mut secrecy = secrecy_of_formulas(value);
            if value.is_null() {
                return (Value::Null, secrecy);
            }
            let shown =
                mask_field(path, readable(value), |part| secrecy = secrecy.max(mask_for_approvers(part)));
            text.push_str(&format!("{sign}{}: {shown}{comment}\n", path.join(".").escape_debug()));
            (path.iter().rfold(shown, |inner, name| json!({name: inner})), secrecy)
        };
        let ((before, _), (after, secrecy)) = (show('-', old, ""), show('+', new, comment));
        Diff { text, effects: vec![MaskedEffect::between(Some(object.clone()), &before, &after, secrecy)] }
    }

    /// Shows a message, a script or the body of a call as one line that starts with `sign`.
    pub fn of_sent(sign: char, value: &Value) -> Diff {
        let mut shown = readable(value);
        let secrecy = mask_for_approvers(&mut shown).max(secrecy_of_formulas(value));
        let effect = MaskedEffect::between(None, &Value::Null, &shown, secrecy);
        Diff { text: format!("{sign}{shown}\n"), effects: vec![effect] }.with_verb(EffectVerb::Send)
    }

    /// Shows a command that runs in a pod or on a node.
    pub fn of_command(place: &ObjectRef, command: &Value) -> Diff {
        Diff::of_sent('+', command)
            .with_verb(EffectVerb::Exec)
            .with(|effect| effect.object = Some(place.clone()))
    }

    /// Records an effect that people read in the list of steps, and not in the diff.
    pub fn unshown(verb: EffectVerb, object: &ObjectRef) -> Diff {
        let effect = MaskedEffect { verb, object: Some(object.clone()), ..MaskedEffect::default() };
        Diff { text: String::new(), effects: vec![effect] }
    }

    /// Records the evictions of a drain. Some readers may not see the namespaces of its pods (G13).
    pub fn of_evictions(pods: &[Pod]) -> Diff {
        pods.iter().map(|pod| Diff::unshown(EffectVerb::Evict, &pod.reference()).of_pod(pod)).collect()
    }

    pub fn with(mut self, change: impl FnMut(&mut MaskedEffect)) -> Diff {
        self.effects.iter_mut().for_each(change);
        self
    }

    pub fn with_verb(self, verb: EffectVerb) -> Diff {
        self.with(|effect| effect.verb = verb)
    }

    pub fn of_workload(self, workload: Option<ObjectRef>) -> Diff {
        self.with(|effect| effect.workload.clone_from(&workload))
    }

    /// Records the workload of the pod that these effects are about.
    pub fn of_pod(self, pod: &Pod) -> Diff {
        self.of_workload(workload_of_pod(pod))
    }

    /// Returns a line that belongs to no effect.
    pub fn line(text: &str) -> Diff {
        // A name or a parameter with a line break must not look like another line.
        Diff { text: text.replace(char::is_control, " ") + "\n", effects: Vec::new() }
    }

    pub fn heading(text: &str) -> Diff {
        Diff::line(&format!("@@ {text} @@"))
    }

    /// Replaces the header of a unified diff with a heading. An empty diff stays empty.
    pub fn titled(self, title: &str) -> Diff {
        let Some(hunks) = self.text.strip_prefix(Diff::HEADER) else { return self };
        Diff { text: Diff::heading(title).text + hunks, ..self }
    }

    /// The first lines of a unified diff.
    pub const HEADER: &str = "--- before\n+++ after\n";

    pub fn at(self, timing: Timing) -> Diff {
        self.with(|effect| effect.timing = timing.clone())
    }

    /// Counts the secrets that a runbook has copied into `value`, which masking cannot recognise.
    pub fn with_formulas(self, value: &Value) -> Diff {
        let secrecy = secrecy_of_formulas(value);
        self.with(|effect| effect.secrecy = effect.secrecy.max(secrecy))
    }

    pub fn append(&mut self, more: Diff) {
        self.text.push_str(&more.text);
        self.effects.extend(more.effects);
    }

    /// Returns the plan with this diff after its own.
    pub fn added_to(self, mut plan: Plan) -> Plan {
        plan.diff.push_str(&self.text);
        plan.effects.extend(self.effects);
        plan
    }
}

impl FromIterator<Diff> for Diff {
    fn from_iter<I: IntoIterator<Item = Diff>>(parts: I) -> Diff {
        let mut all = Diff::default();
        parts.into_iter().for_each(|part| all.append(part));
        all
    }
}

/// Masks a value as a part of a patch operation, because masking needs the name of its field.
/// For a name such as `example.com/key`, both the whole name and its last part count.
pub(crate) fn mask_field(path: &[String], value: Value, mut mask: impl FnMut(&mut Value)) -> Value {
    let whole: Vec<String> = path.iter().map(|name| text::json::escape(name)).collect();
    [path, &whole].into_iter().fold(value, |value, path| {
        let mut operation = json!({"op": "replace", "path": format!("/{}", path.join("/")), "value": value});
        mask(&mut operation);
        operation["value"].take()
    })
}

fn secrecy_of_formulas(value: &Value) -> Secrecy {
    if marked_secrets(value).is_empty() { Secrecy::Visible } else { Secrecy::Hidden }
}

/// Tells approvers if a plan writes values that they cannot see (G12). `declared` is the risk in
/// the definition of the plan's action.
pub fn warn_of_hidden_values(plan: &mut MaskedPlan, declared: Risk) {
    let (risk, note) = match plan.effects.iter().map(|effect| effect.secrecy).max().unwrap_or_default() {
        Secrecy::Visible => return,
        // Even a plain word can be an encoded script. Actions such as `apply` lower their risk for
        // harmless changes, but nobody can see whether this change is harmless.
        Secrecy::Hidden => (declared, Note::HiddenValues),
        Secrecy::MayRun => (Risk::High, Note::HiddenCommand),
    };
    plan.risk = plan.risk.max(risk);
    plan.blast.notes.push(note);
}

#[cfg(test)]
mod tests {
    use super::{super::example, *};
    use crate::catalogue::masked_plan;
    use model::{Formula, examples, placeholder};

    /// Returns the plan of an action that changes the data of a ConfigMap, as people see it.
    fn shown(action: &str, before: Value, after: Value) -> MaskedPlan {
        let [before, after] = [before, after].map(|data| json!({"kind": "ConfigMap", "data": data}));
        let plan = Plan { action: action.into(), ..examples::plan("checkout") };
        let plan = Diff::of(&example("ConfigMap", &before, &after)).added_to(plan);
        masked_plan(&plan, &examples::test_keys()).plan
    }

    #[test]
    fn a_plan_warns_about_every_hidden_value_that_it_writes() {
        for (before, after, warnings) in [
            (json!({}), json!({"URL": "postgres://app:hunter2@db"}), 1),
            (json!({"TOKEN": "hunter2"}), json!({"TOKEN": "hunter3"}), 1),
            (json!({"TOKEN": "hunter2", "OLD_TOKEN": "hunter3"}), json!({"TOKEN": "hunter2", "Z": "1"}), 0),
            (json!({}), json!({"NOTE": "(hidden, may be a command)"}), 0),
        ] {
            let plan = shown("scale", before, after.clone());
            assert_eq!(plan.blast.notes.len(), warnings, "{after}");
            assert!(!json!(plan).to_string().contains("hunter"), "{plan:?}");
        }
    }

    #[test]
    fn a_hidden_value_raises_the_risk_to_that_of_its_action_and_a_hidden_command_to_high() {
        for (action, data, risk) in [
            ("apply", json!({"LEVEL": "debug"}), Risk::Low),
            ("apply", json!({"TOKEN": "hunter2"}), Risk::High),
            ("config-set", json!({"HOOK_TOKEN": "hunter2"}), Risk::High),
            ("run-job", json!({"TOKEN": "hunter2"}), Risk::Medium),
            ("run-job", json!({"TOKEN": "x; /tmp/x now"}), Risk::High),
        ] {
            assert_eq!(shown(action, json!({}), data.clone()).risk, risk, "{action}: {data}");
        }
    }

    #[test]
    fn a_command_says_how_much_of_it_is_hidden() {
        for (command, secrecy) in [
            (json!(["df", "-h"]), Secrecy::Visible),
            (json!(["login", "--token", "hunter2"]), Secrecy::Hidden),
            (json!({"note": placeholder(&Formula::Secret("hunter2".into()))}), Secrecy::Hidden),
            (json!(["login", "--token", "shutdown now"]), Secrecy::MayRun),
        ] {
            let Diff { text, effects } = Diff::of_sent('+', &command);
            assert_eq!(effects[0].secrecy, secrecy, "{text}");
            assert!(!format!("{text}{effects:?}").contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn a_section_shows_the_change_under_its_title_and_a_deletion_only_by_name() {
        let secret = |value: &str| json!({"kind": "Secret", "data": {"a": value}});
        let section = |after: &Value| Diff::of(&example("Secret", &secret("hunter2"), after)).titled("x\ny");
        let changed = section(&secret("hunter3")).text;
        assert!(
            changed.starts_with("@@ x y @@\n@@ -") && changed.contains("+  a: (hidden, changed)"),
            "{changed}"
        );
        let deleted = section(&Value::Null).text;
        assert!(deleted.contains("-  name: x") && !deleted.contains("data:\n-  a"), "{deleted}");
        let same = section(&secret("hunter2"));
        assert!(same.text.is_empty() && same.effects.is_empty());
    }
}
