//! The approved configuration of an object. A request approves only the fields that it changes.

use crate::planning::{all_have_names, item_keys};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Returns what is approved after a request has turned the configuration `before` into `after`.
/// A missing field is null.
pub fn approved_after(approved: &Value, before: &Value, after: &Value) -> Value {
    let states = [approved, before, after];
    let is_named_list = |state: &Value| state.as_array().is_some_and(|list| all_have_names(list));
    let are_all = |has_shape: &dyn Fn(&Value) -> bool| {
        has_shape(after) && states.iter().all(|state| state.is_null() || has_shape(state))
    };
    if before == after {
        approved.clone()
    } else if before == approved {
        after.clone()
    } else if are_all(&Value::is_object) {
        approved_fields(states)
    } else if are_all(&is_named_list) {
        approved_items(states.map(|state| state.as_array().map_or(&[][..], Vec::as_slice)))
    } else {
        after.clone()
    }
}

fn approved_fields(states @ [approved, before, after]: [&Value; 3]) -> Value {
    let names: BTreeSet<&String> =
        states.into_iter().filter_map(Value::as_object).flat_map(Map::keys).collect();
    let field = |name: &String| {
        let value = approved_after(&approved[name], &before[name], &after[name]);
        (!value.is_null()).then(|| (name.clone(), value))
    };
    let fields: Map<String, Value> = names.into_iter().filter_map(field).collect();
    if fields.is_empty() && approved.is_null() { Value::Null } else { fields.into() }
}

/// Merges lists whose items have names, such as containers and variables.
fn approved_items(lists: [&[Value]; 3]) -> Value {
    let keys = lists.map(item_keys);
    let [approved, before, after] = &keys;
    let is_reordered = !after.iter().filter_map(|key| before.iter().position(|one| one == key)).is_sorted();
    let (mut order, others) =
        if is_reordered { (after.clone(), approved) } else { (approved.clone(), after) };
    // Each other item goes behind the one that it follows in its own list.
    let mut next = 0;
    for key in others {
        next = 1 + order.iter().position(|one| one == key).unwrap_or_else(|| {
            order.insert(next, *key);
            next
        });
    }
    let item = |key: (&str, usize)| {
        let [approved, before, after] = [0, 1, 2].map(|state| {
            keys[state].iter().position(|one| *one == key).map_or(&Value::Null, |at| &lists[state][at])
        });
        let mut item = approved_after(approved, before, after);
        item.as_object_mut()?.insert("name".into(), key.0.into());
        Some(item)
    };
    let items: Vec<Value> = order.into_iter().filter_map(item).collect();
    if items.is_empty() && approved.is_empty() { Value::Null } else { items.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_request_approves_only_the_items_that_it_changes() {
        let env = |text: &str| {
            let variable =
                |one: &str| one.split_once('=').map(|(name, value)| json!({"name": name, "value": value}));
            json!({"env": text.split_whitespace().map(variable).collect::<Vec<_>>()})
        };
        for (by_hand, requested, expected) in [
            ("A=9 B=1", "A=9 B=2", "A=1 B=2"),
            ("A=9 B=1", "A=2 B=1", "A=2 B=1"),
            ("A=1 H=9 B=1", "A=1 H=9 N=2 B=1", "A=1 N=2 B=1"),
            ("A=1 H=9 B=1", "A=1 H=2 B=1", "A=1 H=2 B=1"),
            ("A=1 H=9 B=1", "A=1 B=1", "A=1 B=1"),
            ("B=1", "B=2", "A=1 B=2"),
            ("A=9 B=1", "A=9", "A=1"),
            ("B=1 A=1", "B=2 A=1", "A=1 B=2"),
            ("B=1 A=1", "A=1 B=1", "A=1 B=1"),
            ("A=9 B=1", "B=1 A=9", "B=1 A=1"),
        ] {
            let approved = approved_after(&env("A=1 B=1"), &env(by_hand), &env(requested));
            assert_eq!(approved, env(expected), "{by_hand}, then {requested}");
        }
    }

    #[test]
    fn a_request_approves_only_its_part_of_a_map_that_somebody_has_added() {
        let by_hand = json!({"annotations": {"a": "1", "b": "1"}, "args": ["x"]});
        let after = |annotations| json!({"annotations": annotations, "args": ["x"]});
        let approved = |annotations| approved_after(&json!({}), &by_hand, &after(annotations));
        assert_eq!(approved(json!({"a": "1", "b": "1", "c": "1"})), json!({"annotations": {"c": "1"}}));
        assert_eq!(approved(json!({"a": "1"})), json!({}));
    }
}
