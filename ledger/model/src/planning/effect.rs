//! The effects of a plan without their secrets. Code reads these, and people read the diff.

use crate::{ObjectRef, PatchKind, Plan, SecretCopies, Step};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Deeper values are stored as JSON text, so that every stored plan can be parsed again.
const MAX_DEPTH: usize = 32;

/// What a plan does to one object, or what it sends in a command or in the call of a service.
///
/// `old` and `new` contain only the fields that differ. A list becomes a map from the names of its
/// items, or else from their positions. So a change has one form, however it was requested.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MaskedEffect {
    pub verb: EffectVerb,
    /// `None` for [`EffectVerb::Send`], whose step says where it goes.
    pub object: Option<ObjectRef>,
    /// The part of the object that takes the change, such as `status`. Usually empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subresource: String,
    /// The workload to which a pod, a ReplicaSet or an autoscaler belongs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<ObjectRef>,
    /// The values that disappear. Null if there are none, as in a creation.
    pub old: Value,
    /// The values that appear. Null if there are none, as in a deletion.
    pub new: Value,
    pub secrecy: Secrecy,
    pub timing: Timing,
    /// Empty in a masked plan.
    #[serde(skip_serializing_if = "SecretCopies::is_empty")]
    pub copies: SecretCopies,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EffectVerb {
    Create,
    #[default]
    Change,
    Delete,
    /// Evicts a pod, or all pods of a node.
    Evict,
    /// Runs a command in a pod or on a node.
    Exec,
    /// Sends something to a service, a script or a room.
    Send,
}

impl EffectVerb {
    /// The names that policy conditions use, in the order of the variants.
    pub const NAMES: [&str; 6] = ["create", "change", "delete", "evict", "exec", "send"];

    pub fn name(self) -> &'static str {
        EffectVerb::NAMES[self as usize]
    }
}

/// How much approvers see of the values that an effect writes. Later variants are riskier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Secrecy {
    #[default]
    Visible,
    /// Some values are hidden as secrets.
    Hidden,
    /// A hidden value may be a shell command.
    MayRun,
}

/// When an effect happens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Timing {
    #[default]
    Run,
    /// At these events of a Helm release, such as `post-delete`.
    Hook(Vec<String>),
    /// In an `on stop` block.
    Cleanup,
    /// In the undo of a Helm change, which applies a stored revision.
    Undo {
        /// True if the run deletes the object, and the undo creates it again.
        recreates: bool,
    },
}

impl MaskedEffect {
    /// Compares two values from which the caller has removed the secrets.
    pub fn between(object: Option<ObjectRef>, before: &Value, after: &Value, secrecy: Secrecy) -> Self {
        let only = |value, other| without_common(value, other, MAX_DEPTH).unwrap_or_default();
        let (old, new) = (only(before, after), only(after, before));
        MaskedEffect { object, old, new, secrecy, ..MaskedEffect::default() }
    }

    /// Returns the effects that follow from a step alone, without a dry run. They have no old values.
    pub fn of_step(step: &Step) -> Vec<MaskedEffect> {
        touched_by(step).into_iter().map(|touch| touch.effect(step, Timing::Run)).collect()
    }

    /// Returns the paths of the fields that a change sets or removes. Other verbs have none.
    pub fn fields(&self) -> BTreeSet<Vec<String>> {
        let mut fields = BTreeSet::new();
        if self.verb == EffectVerb::Change {
            [&self.old, &self.new].into_iter().for_each(|side| add_paths(side, &mut Vec::new(), &mut fields));
        }
        fields
    }

    /// Returns true if two plans of one command propose the same. Ignores what differs each time:
    /// annotations, such as the time of a restart, and new objects with a generated name.
    pub fn are_same(one: &[MaskedEffect], other: &[MaskedEffect]) -> bool {
        let is_same = |(one, other): (&MaskedEffect, &MaskedEffect)| match one.verb {
            _ if one.verb != other.verb => false,
            EffectVerb::Create if one.object != other.object => true,
            EffectVerb::Send => true,
            _ => {
                let values = |effect: &MaskedEffect| [&effect.old, &effect.new].map(without_annotations);
                one.object == other.object && values(one) == values(other)
            }
        };
        one.len() == other.len() && one.iter().zip(other).all(is_same)
    }

    /// Returns true if both effects change a field, or one creates or deletes the other's object.
    pub fn overlaps(&self, other: &MaskedEffect) -> bool {
        use EffectVerb::{Change, Create, Delete};
        let is_same =
            self.object.as_ref().zip(other.object.as_ref()).is_some_and(|(one, two)| one.is_same(two));
        match (self.verb, other.verb) {
            _ if !is_same => false,
            (Change, Change) => {
                let others = other.fields();
                self.fields()
                    .iter()
                    .any(|own| others.iter().any(|one| one.starts_with(own) || own.starts_with(one)))
            }
            (Create | Change | Delete, Create | Change | Delete) => true,
            _ => false,
        }
    }
}

impl<S: AsRef<Step>> Plan<S> {
    /// Returns all that a run of the plan can do, apart from its undo. Rights and the policy follow
    /// from this list. A step without a stored effect, such as a command, is its own effect.
    pub fn all_effects(&self) -> Vec<Cow<'_, MaskedEffect>> {
        let stored = self.effects.iter().filter(|effect| !matches!(effect.timing, Timing::Undo { .. }));
        let mut all: Vec<Cow<'_, MaskedEffect>> = stored.clone().map(Cow::Borrowed).collect();
        let known: BTreeSet<_> = stored
            .map(|MaskedEffect { verb, subresource, object, timing, .. }| {
                (
                    Touch { verb: *verb, subresource, object: object.as_ref() }.key(),
                    *timing == Timing::Cleanup,
                )
            })
            .collect();
        for (position, step) in self.steps.iter().flat_map(|step| step.as_ref().with_inner().enumerate()) {
            let timing = if position > 0 { Timing::Cleanup } else { Timing::Run };
            let missing =
                touched_by(step).into_iter().filter(|one| !known.contains(&(one.key(), position > 0)));
            all.extend(missing.map(|touch| Cow::Owned(touch.effect(step, timing.clone()))));
        }
        all
    }
}

/// What a step does to one object.
struct Touch<'a> {
    verb: EffectVerb,
    subresource: &'a str,
    object: Option<&'a ObjectRef>,
}

impl<'a> Touch<'a> {
    fn key(&self) -> (EffectVerb, &'a str, Option<[&'a str; 3]>) {
        let object = self
            .object
            .map(|one| [one.kind.as_str(), one.namespace.as_deref().unwrap_or_default(), one.name.as_str()]);
        (self.verb, self.subresource, object)
    }

    fn effect(&self, step: &Step, timing: Timing) -> MaskedEffect {
        let written = match step {
            Step::Patch { kind: PatchKind::Json, .. } => &Value::Null,
            Step::Patch { body, .. } | Step::Subresource { body, .. } | Step::Create { body, .. } => body,
            _ => &Value::Null,
        };
        let effect = MaskedEffect::between(self.object.cloned(), &Value::Null, written, Secrecy::Visible);
        MaskedEffect { verb: self.verb, subresource: self.subresource.into(), timing, ..effect }
    }
}

fn touched_by(step: &Step) -> Vec<Touch<'_>> {
    let on = |verb, object| Touch { verb, subresource: "", object: Some(object) };
    match step {
        Step::Create { object, .. } => vec![on(EffectVerb::Create, object)],
        // Only the dry runs know what Helm does to the objects of the release.
        Step::Patch { object, .. } | Step::Helm { release: object, .. } => {
            vec![on(EffectVerb::Change, object)]
        }
        Step::Subresource { object, name, .. } => {
            vec![Touch { subresource: name, ..on(EffectVerb::Change, object) }]
        }
        Step::Delete { object, .. } => vec![on(EffectVerb::Delete, object)],
        Step::Drain { nodes, .. } => nodes.iter().map(|node| on(EffectVerb::Evict, node)).collect(),
        Step::Exec { object, .. } | Step::OnHost { node: object, .. } => vec![on(EffectVerb::Exec, object)],
        Step::Http { .. } if step.is_change() => {
            vec![Touch { verb: EffectVerb::Send, subresource: "", object: None }]
        }
        // Petrel pauses a GitOps tool and unblocks a rollout on its own behalf.
        Step::Suspend { .. } | Step::Unblock { .. } => Vec::new(),
        Step::Http { .. } | Step::Script { .. } | Step::Notify { .. } => Vec::new(),
        Step::Wait { .. } | Step::Approve { .. } | Step::NoUndo | Step::OnStop { .. } => Vec::new(),
    }
}

fn without_annotations(value: &Value) -> Value {
    let Value::Object(fields) = value else { return value.clone() };
    let kept = fields.iter().filter(|(key, _)| *key != "annotations");
    Value::Object(kept.map(|(key, value)| (key.clone(), without_annotations(value))).collect())
}

fn add_paths(value: &Value, path: &mut Vec<String>, all: &mut BTreeSet<Vec<String>>) {
    let members = value.as_object().filter(|members| !members.is_empty());
    if members.is_none() && !path.is_empty() {
        all.insert(path.clone());
    }
    for (name, member) in members.into_iter().flatten() {
        path.push(name.clone());
        add_paths(member, path, all);
        path.pop();
    }
}

/// Returns the parts of `value` that `other` lacks, if there are any.
fn without_common(value: &Value, other: &Value, depth: usize) -> Option<Value> {
    if value == other {
        return None;
    }
    let (own, others) = (members(value), members(other));
    if own.is_empty() {
        // A collection that has lost its last member adds nothing.
        let is_emptied = (value.is_object() || value.is_array()) && !others.is_empty();
        return (!is_emptied).then(|| value.clone());
    }
    let Some(depth) = depth.checked_sub(1) else { return Some(value.to_string().into()) };
    let differing = own.into_iter().filter_map(|(key, member)| {
        let member = without_common(member, others.get(&key).unwrap_or(&&Value::Null), depth)?;
        Some((key, member))
    });
    Some(Map::from_iter(differing)).filter(|fields| !fields.is_empty()).map(Value::Object)
}

/// Returns the fields of a map, or the items of a list by their unique names or their positions.
fn members(value: &Value) -> BTreeMap<String, &Value> {
    match value {
        Value::Object(fields) => fields.iter().map(|(key, field)| (key.clone(), field)).collect(),
        Value::Array(items) => {
            let named = items.iter().filter_map(|item| Some((item["name"].as_str()?.to_string(), item)));
            let named = BTreeMap::from_iter(named);
            let numbered = || items.iter().enumerate().map(|(at, item)| (at.to_string(), item)).collect();
            if named.len() == items.len() { named } else { numbered() }
        }
        _ => BTreeMap::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examples;
    use serde_json::json;

    #[test]
    fn an_effect_keeps_only_the_fields_that_differ() {
        let list = |image: &str| json!([{"name": "proxy", "image": "p:1"}, {"name": "app", "image": image}]);
        let app = |image: &str| json!({"app": {"image": image}});
        for (before, after, old, new) in [
            (json!({"a": 1, "b": 2}), json!({"a": 1, "b": 3}), json!({"b": 2}), json!({"b": 3})),
            (list("a:1"), list("a:2"), app("a:1"), app("a:2")),
            (json!(["-v"]), json!(["-v", "-x"]), Value::Null, json!({"1": "-x"})),
            (json!({"a": {"b": 1}}), json!({"a": {}}), json!({"a": {"b": 1}}), Value::Null),
            (Value::Null, json!({"emptyDir": {}}), Value::Null, json!({"emptyDir": {}})),
        ] {
            let effect = MaskedEffect::between(None, &before, &after, Secrecy::Visible);
            assert_eq!((effect.old, effect.new), (old, new), "{before} to {after}");
        }
    }

    #[test]
    fn effects_overlap_in_a_common_field_or_in_the_whole_object() {
        let change = |name: &str, new: Value| {
            MaskedEffect::between(Some(examples::object(name)), &Value::Null, &new, Secrecy::Visible)
        };
        let replicas = || json!({"spec": {"replicas": 2}});
        let with = |verb| MaskedEffect { verb, ..change("web", Value::Null) };
        for (other, expected) in [
            (change("web", json!({"spec": {"replicas": 5, "paused": true}})), true),
            (change("web", json!({"spec": "a formula"})), true),
            (change("web", json!({"spec": {"paused": true}})), false),
            (change("db", replicas()), false),
            (with(EffectVerb::Delete), true),
            (with(EffectVerb::Exec), false),
        ] {
            assert_eq!(change("web", replicas()).overlaps(&other), expected, "{other:?}");
        }
    }

    #[test]
    fn a_step_without_a_dry_run_is_its_own_effect() {
        let (web, node) = (examples::object("web"), ObjectRef::new("v1", "Node", None, "n1"));
        let stored = MaskedEffect::between(Some(web.clone()), &json!(1), &json!(2), Secrecy::Visible);
        let undone = MaskedEffect { timing: Timing::Undo { recreates: false }, ..stored.clone() };
        let steps = vec![
            examples::scale("web", 2),
            Step::OnHost { node: node.clone(), command: vec!["sync".into()], at_once: 1 },
            Step::Drain { nodes: vec![node], within_s: 60, force: false },
            Step::OnStop { when: None, steps: vec![examples::scale("web", 1)] },
        ];
        let plan = Plan { steps, effects: vec![stored, undone], ..examples::plan("web") };
        let all = plan.all_effects();
        let verbs = Vec::from_iter(all.iter().map(|effect| effect.verb.name()));
        assert_eq!(verbs, ["change", "exec", "evict", "change"]);
        assert_eq!((&all[3].timing, &all[3].new), (&Timing::Cleanup, &json!({"spec": {"replicas": 1}})));
    }

    #[test]
    fn the_effect_on_a_deeply_nested_object_can_be_read_again() {
        let deep = (0..200).fold(json!(1), |inner, _| json!({"a": inner}));
        let effect = MaskedEffect::between(None, &Value::Null, &deep, Secrecy::Visible);
        assert_eq!(serde_json::from_str::<MaskedEffect>(&json!(effect).to_string()).unwrap(), effect);
    }
}
