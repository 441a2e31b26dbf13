//! Carries a person's edits of an object over to a newer state of it. Does no I/O.

use cluster::footprint::MAPS;
use cluster::objects::{ItemIndex, are_unique, merge_key};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Four states of an object, or of one of its fields. A missing field is null.
#[derive(Clone, Copy)]
pub struct EditStates<'a> {
    /// What the editor has started with.
    pub opened: &'a Value,
    /// What the person has made of it.
    pub edited: &'a Value,
    /// The newest state that the person has seen. This is `opened`, unless Petrel has shown a conflict.
    pub seen: &'a Value,
    pub live: &'a Value,
}

pub struct MergedEdit {
    /// The live object with the person's edits.
    pub object: Value,
    /// The edited fields that have changed since the person saw them, such as `spec.replicas`.
    pub conflicts: Vec<String>,
}

impl<'a> EditStates<'a> {
    pub fn merge(self) -> MergedEdit {
        let mut conflicts = Vec::new();
        MergedEdit { object: self.merged(&mut Vec::new(), &mut conflicts), conflicts }
    }

    fn all(self) -> [&'a Value; 4] {
        [self.opened, self.edited, self.seen, self.live]
    }

    fn of([opened, edited, seen, live]: [&'a Value; 4]) -> EditStates<'a> {
        EditStates { opened, edited, seen, live }
    }

    fn merged(self, path: &mut Vec<String>, conflicts: &mut Vec<String>) -> Value {
        let EditStates { opened, edited, seen, live } = self;
        if edited == opened || edited == live {
            return live.clone();
        }
        let name = path.last().map_or("", String::as_str);
        // Who removes the last label does not remove the labels that others add.
        let is_emptied = edited.is_null() && MAPS.contains(&name);
        if live.is_object() && (edited.is_object() || is_emptied) {
            return self.merged_fields(path, conflicts);
        }
        if let Some(key) = self.item_key(name) {
            return self.merged_items(key, path, conflicts);
        }
        if live != seen {
            conflicts.push(path.join("."));
        }
        edited.clone()
    }

    fn merged_part(self, name: String, path: &mut Vec<String>, conflicts: &mut Vec<String>) -> Option<Value> {
        path.push(name);
        let part = self.merged(path, conflicts);
        path.pop();
        (!part.is_null()).then_some(part)
    }

    fn merged_fields(self, path: &mut Vec<String>, conflicts: &mut Vec<String>) -> Value {
        let objects = [self.edited, self.live].into_iter().filter_map(Value::as_object);
        let names: BTreeSet<&String> = objects.flat_map(Map::keys).collect();
        let field = |name: &String| {
            let states = EditStates::of(self.all().map(|state| &state[name]));
            Some((name.clone(), states.merged_part(name.clone(), path, conflicts)?))
        };
        Value::Object(names.into_iter().filter_map(field).collect())
    }

    /// Returns the field that identifies the items of a list. Other lists are one value.
    fn item_key(self, list: &str) -> Option<&'static str> {
        let keys = merge_key(list).into_iter().chain((list == "ports").then_some("port"));
        let mut keys = keys.filter(|_| self.edited.is_array() && self.live.is_array());
        keys.find(|key| self.all().into_iter().all(|state| are_unique(items(state), key)))
    }

    fn merged_items(self, key: &str, path: &mut Vec<String>, conflicts: &mut Vec<String>) -> Value {
        let indexes = self.all().map(|state| ItemIndex::new(items(state), key));
        let [opened, edited, _, live] = &indexes;
        // The order matters, because a variable can only refer to earlier variables.
        let is_reordered = !items(self.edited).iter().filter_map(|item| opened.position(item)).is_sorted();
        let order = match is_reordered {
            true => interleaved(items(self.edited), edited, items(self.live)),
            false => interleaved(items(self.live), live, items(self.edited)),
        };
        let item = |item: &Value| {
            let name = item[key].as_str().map_or_else(|| item[key].to_string(), String::from);
            EditStates::of(indexes.each_ref().map(|index| index.find(item)))
                .merged_part(name, path, conflicts)
        };
        order.into_iter().filter_map(item).collect()
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the items of `leading`, and each other item after the one that it follows in `others`.
fn interleaved<'a>(leading: &'a [Value], index: &ItemIndex<'_>, others: &'a [Value]) -> Vec<&'a Value> {
    let mut groups: Vec<Vec<&Value>> =
        [vec![]].into_iter().chain(leading.iter().map(|item| vec![item])).collect();
    let mut group = 0;
    for item in others {
        match index.position(item) {
            Some(position) => group = position + 1,
            None => groups[group].push(item),
        }
    }
    groups.concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns a list of variables from a text such as `A=1 B=2`.
    fn env(text: &str) -> Value {
        let variable =
            |one: &str| one.split_once('=').map(|(name, value)| json!({"name": name, "value": value}));
        json!({"env": text.split_whitespace().map(variable).collect::<Vec<_>>()})
    }

    fn merge(opened: &Value, edited: &Value, live: &Value) -> Result<Value, String> {
        let MergedEdit { object, conflicts } = EditStates { opened, edited, seen: opened, live }.merge();
        if conflicts.is_empty() { Ok(object) } else { Err(conflicts.join(" ")) }
    }

    #[test]
    fn the_items_of_a_list_keep_the_changes_of_both_people() {
        for (edited, live, expected) in [
            ("A=2 B=1", "A=1 B=2", Ok("A=2 B=2")),
            ("A=2 B=1", "A=2 B=2", Ok("A=2 B=2")),
            ("A=1 M=1 B=1", "T=1 A=1 B=1", Ok("T=1 A=1 M=1 B=1")),
            ("B=1", "A=1 B=1 T=1", Ok("B=1 T=1")),
            ("A=2 B=1", "A=1", Ok("A=2")),
            ("B=1 A=1", "A=1 T=1 B=2", Ok("B=2 A=1 T=1")),
            ("A=2 B=1", "B=1 A=1", Ok("B=1 A=2")),
            ("A=2 B=2", "A=3 B=3", Err("env.A.value env.B.value")),
            ("A=2 B=1", "B=1", Err("env.A")),
            ("B=1", "A=2 B=1", Err("env.A")),
            ("A=1 B=1 N=1", "A=1 B=1 N=2", Err("env.N.value")),
            ("A=1 A=2", "A=1 B=2", Err("env")),
        ] {
            let merged = merge(&env("A=1 B=1"), &env(edited), &env(live));
            assert_eq!(merged, expected.map(env).map_err(String::from), "{edited} and {live}");
        }
    }

    #[test]
    fn fields_merge_one_by_one_and_other_lists_as_a_whole() {
        let opened = json!({"labels": {"a": "1"}, "args": ["a", "b"], "probe": {"port": 80}});
        let with = |patch: Value| {
            let mut object = opened.as_object().unwrap().clone();
            object.extend(patch.as_object().unwrap().clone());
            object.retain(|_, value| !value.is_null());
            Value::Object(object)
        };
        for (edited, live, expected) in [
            (
                json!({"labels": null}),
                json!({"labels": {"a": "1", "b": "1"}}),
                Ok(json!({"labels": {"b": "1"}})),
            ),
            (json!({"probe": null}), json!({"new": 1}), Ok(json!({"probe": null, "new": 1}))),
            (json!({"probe": null}), json!({"probe": {"port": 81}}), Err("probe")),
            (json!({"probe": {"port": 81}}), json!({"probe": null}), Err("probe")),
            (json!({"args": ["x", "b"]}), json!({"args": ["a", "y"]}), Err("args")),
        ] {
            let merged = merge(&opened, &with(edited), &with(live));
            assert_eq!(merged, expected.map(with).map_err(String::from));
        }
    }

    #[test]
    fn an_edit_overwrites_only_the_changes_that_the_person_has_seen() {
        let [opened, edited, seen, later] = ["A=1 B=1", "A=2 B=1", "A=3 B=3", "A=4 B=3"].map(env);
        let states = EditStates { opened: &opened, edited: &edited, seen: &seen, live: &seen };
        let MergedEdit { object, conflicts } = states.merge();
        assert_eq!((object, conflicts), (env("A=2 B=3"), vec![]));
        assert_eq!(EditStates { live: &later, ..states }.merge().conflicts, ["env.A.value"]);
    }
}
