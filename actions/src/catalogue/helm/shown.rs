//! Shows what only a Helm change has: values, hooks, and copies of secret values.

use super::predict::HookObject;
use crate::catalogue::effect::{Diff, Effect, Warning, label, new_privileges, powerful_change};
use cluster::objects::hides_copies;
use model::{Note, ObjectRef, Timing};
use serde_json::{Value, json};
use text::mask::Secrets;

/// The diff line that stands for the existing object of another hook, which `helm` replaces.
///
/// The digest covers the diff but not the notes. With this line, a request needs a new approval if
/// such an object appears later.
const REPLACED_HOOK_LINE: &str = "-# the object of another hook";

/// Returns the diff of a release's old and new values, and of its objects. Hides secret values,
/// also where the chart copies them into an object such as a ConfigMap.
pub fn diff_of_release(
    release: &ObjectRef,
    values: [&Value; 2],
    effects: &[Effect],
    copies: &Secrets,
) -> Diff {
    let [before, after] = values.map(|values| json!({"values": values}));
    let values = Diff::of(&Effect { object: release.clone(), before, after }).titled("values");
    let title = |effect: &Effect| label(&effect.object, release.namespace.as_deref());
    let objects = effects.iter().map(|effect| Diff::hiding(effect, copies).titled(&title(effect)));
    std::iter::once(values).chain(objects).collect()
}

impl HookObject<'_> {
    /// Shows the complete object, because `helm` creates it again each time.
    pub fn diff(&self, namespace: &str, copies: &Secrets) -> Diff {
        let events = &self.hook.events;
        let title = format!("hook {}: {}", label(&self.effect.object, Some(namespace)), events.join(", "));
        let diff = Diff::hiding(&self.effect, copies).titled(&title).at(Timing::Hook(events.clone()));
        std::iter::once(diff).chain(self.is_foreign.then(|| Diff::line(REPLACED_HOOK_LINE))).collect()
    }

    /// Warns of a powerful or privileged object, and of the replacement of another hook's object.
    pub fn warnings(&self, namespace: &str) -> impl Iterator<Item = Warning> {
        let name = label(&self.effect.object, Some(namespace));
        let replaces = self.is_foreign.then_some(Note::ReplacesHook { name });
        let own = powerful_change(&self.effect, Some(namespace)).into_iter().chain(replaces);
        let all = own.map(|what| Note::OfHook(Box::new(what))).chain(new_privileges(&self.effect));
        all.map(Warning::Risky)
    }
}

/// Returns a warning about objects into which the chart copies secret values.
/// Approvers cannot see these values, so they cannot check that the values really are secrets.
pub fn copied_secrets_warning<'a>(
    namespace: &str,
    effects: impl Iterator<Item = &'a Effect>,
    copies: &Secrets,
) -> Option<Note> {
    let mut names = Vec::new();
    for Effect { object, before, after } in effects {
        let name = label(object, Some(namespace));
        if !names.contains(&name) && hides_copies(Some(before), after, copies) {
            names.push(name);
        }
    }
    let warning = Note::CopiedSecrets { objects: names.join(", ") };
    (!names.is_empty()).then_some(warning)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_differences_contain_values_and_objects_without_secrets() {
        let effect = |kind: &str, name: &str, before: Value, after: Option<Value>| {
            let with =
                |data| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data});
            let object = ObjectRef::new("v1", kind, Some("shop"), name);
            Effect { object, before: with(before), after: after.map(with).unwrap_or_default() }
        };
        let effects = [
            effect("Secret", "db", json!({"a": "hunter2"}), Some(json!({"a": "hunter3"}))),
            effect("ConfigMap", "web", json!({"LEVEL": "info"}), Some(json!({"LEVEL": "debug"}))),
            effect("ConfigMap", "old", json!({}), None),
        ];
        let release = ObjectRef::new("helm.sh/v4", "Release", Some("other"), "web");
        let diff =
            |values, effects| diff_of_release(&release, [&Value::Null, values], effects, &Secrets::default());
        let values = json!({"level": "debug", "password": "hunter2"});
        let Diff { text, effects } = diff(&values, &effects);
        for part in [
            "@@ values @@",
            "+  level: debug",
            "(hidden, changed)",
            "-  LEVEL: info",
            "@@ ConfigMap shop/old @@",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!format!("{text}{effects:?}").contains("hunter"), "{text}{effects:?}");
        assert_eq!(diff(&Value::Null, &[]).text, "");
    }
}
