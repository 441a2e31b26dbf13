//! Finds the fields that a step writes from the step alone, without its object.

use cluster::objects::{are_unique, merge_key};
use model::{PatchKind, Step, is_placeholder};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use text::json::{IF_EMPTY, items};

/// The names that lead to a field. A list item is named by its key, such as a container's name.
type FieldPath = Vec<String>;

/// Returns true if two steps concern the same object, or the same address of a service.
pub(super) fn has_same_subject(one: &Step, other: &Step) -> bool {
    match (one, other) {
        (Step::Http { address, .. }, Step::Http { address: theirs, .. }) => address == theirs,
        _ => one.object().zip(other.object()).is_some_and(|(object, theirs)| object.is_same(theirs)),
    }
}

/// Returns true if two steps may write the same field of an object or a service.
pub(super) fn write_the_same(one: &Step, other: &Step) -> bool {
    has_same_subject(one, other) && {
        let theirs = written_fields(other);
        let overlap =
            |ours: &FieldPath, their: &FieldPath| ours.starts_with(their) || their.starts_with(ours);
        written_fields(one).iter().any(|ours| theirs.iter().any(|their| overlap(ours, their)))
    }
}

/// Returns true if two steps may overwrite each other. A server-side apply removes fields that it
/// does not name. So it counts as writing all fields, like Helm, a creation and a deletion.
pub(super) fn may_overwrite(one: &Step, other: &Step) -> bool {
    let writes_all = |step: &Step| {
        matches!(
            step,
            Step::Patch { kind: PatchKind::Apply, .. }
                | Step::Helm { .. }
                | Step::Create { .. }
                | Step::Delete { .. }
        )
    };
    let share_an_object =
        || one.changes().iter().any(|ours| other.changes().iter().any(|theirs| ours.is_same(theirs)));
    write_the_same(one, other)
        || (writes_all(one) || writes_all(other)) && share_an_object()
        || needed_cordons(other).any(|cordon| may_overwrite(one, &cordon))
}

/// Returns the cordons that a drain relies on.
/// A plan has no cordon step for a node that is already cordoned.
fn needed_cordons(step: &Step) -> impl Iterator<Item = Step> {
    let nodes = if let Step::Drain { nodes, .. } = step { nodes.as_slice() } else { &[] };
    nodes.iter().map(|node| Step::Patch {
        object: node.clone(),
        kind: PatchKind::Merge,
        body: json!({"spec": {"unschedulable": true}}),
    })
}

/// Returns the fields that a patch or a call to a service writes.
fn written_fields(step: &Step) -> Vec<FieldPath> {
    match step {
        Step::Patch { kind, body, .. } | Step::Subresource { kind, body, .. } => match kind {
            PatchKind::Json => json_patch_fields(body),
            _ => merge_patch_fields(body, *kind == PatchKind::Strategic, &[]),
        },
        // Elasticsearch treats `{"a.b": 1}` like `{"a": {"b": 1}}`.
        Step::Http { body, .. } if step.is_change() => {
            let split = |path: FieldPath| path.join(".").split_terminator('.').map(String::from).collect();
            merge_patch_fields(body, false, &[]).into_iter().map(split).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the fields that the part of a merge patch at `path` writes. Only a strategic patch
/// changes single items of a list.
fn merge_patch_fields(patch: &Value, is_strategic: bool, path: &[String]) -> Vec<FieldPath> {
    let below = |name: &str, part: &Value| {
        merge_patch_fields(part, is_strategic, &[path, &[name.to_string()]].concat())
    };
    let key = path.last().filter(|_| is_strategic).and_then(|list| merge_key(list));
    match (patch, key) {
        _ if is_placeholder(patch) || !patch["$patch"].is_null() => vec![path.to_vec()],
        (Value::Object(fields), _) => fields
            .iter()
            .filter(|(name, _)| !name.starts_with("$setElementOrder/"))
            .flat_map(|(name, part)| below(name, part))
            .collect(),
        (Value::Array(list), Some(key)) if are_unique(list, key) => list
            .iter()
            .flat_map(|item| {
                let name = item[key].as_str().map_or_else(|| item[key].to_string(), String::from);
                let mut written = item.clone();
                written.as_object_mut().map(|fields| fields.remove(key));
                below(&name, &written)
            })
            .collect(),
        _ => vec![path.to_vec()],
    }
}

/// Returns the fields that a JSON patch writes. Runbooks test the name of each list item that they
/// change. If an item has no name, its whole list counts as written.
fn json_patch_fields(patch: &Value) -> Vec<FieldPath> {
    let (tests, changes): (Vec<&Value>, Vec<&Value>) = items(patch).partition(|one| one["op"] == "test");
    let item_name = |test: &&Value| {
        let item = test["path"].as_str()?.strip_suffix("/name")?;
        Some((item.to_string(), test["value"].as_str()?.to_string()))
    };
    let names: BTreeMap<String, String> = tests.iter().filter_map(item_name).collect();
    let field = |change: &&Value| {
        let mut pointer = String::new();
        let parts = change["path"].as_str().unwrap_or_default().split('/').skip(1);
        let name = |part: &str| {
            pointer = format!("{pointer}/{part}");
            match part.parse::<usize>() {
                Ok(_) => names.get(&pointer).cloned(),
                Err(_) => Some(part.replace("~1", "/").replace("~0", "~")),
            }
        };
        parts.map_while(name).collect()
    };
    changes.iter().filter(|change| change[IF_EMPTY] != true).map(field).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Formula, ObjectRef};

    fn patch(kind: PatchKind, body: Value) -> Step {
        Step::Patch { object: model::examples::object("checkout"), kind, body }
    }

    fn merge(spec: Value) -> Step {
        patch(PatchKind::Merge, json!({ "spec": spec }))
    }

    fn container(item: Value) -> Step {
        let spec = json!({"$setElementOrder/containers": [{"name": "app"}], "containers": [item]});
        patch(PatchKind::Strategic, json!({ "spec": spec }))
    }

    /// Returns the JSON patch of a runbook that changes a field of the first container, `app`.
    fn in_first_container(field: &str) -> Step {
        let test = json!({"op": "test", "path": "/spec/containers/0/name", "value": "app"});
        let change = json!({"op": "replace", "path": format!("/spec/containers/0/{field}"), "value": 1});
        patch(PatchKind::Json, json!([test, change]))
    }

    fn call(method: &str, body: Value) -> Step {
        Step::Http { method: method.into(), address: Formula::Value("search".into()), body, answer: None }
    }

    #[test]
    fn steps_overlap_if_one_writes_a_field_of_the_other() {
        let live = model::placeholder(&Formula::Value(1.into()));
        let unnamed = patch(PatchKind::Json, json!([{"op": "remove", "path": "/spec/containers/1/image"}]));
        for (one, other) in [
            (merge(json!({"replicas": 4})), merge(json!({"replicas": 6}))),
            (merge(json!({"replicas": live})), merge(json!({"replicas": live}))),
            (merge(json!({"pool": {"name": "a"}})), merge(json!({"pool": {"name": "b"}}))),
            (merge(json!({"pool": null})), merge(json!({"pool": {"size": 1}}))),
            (
                merge(json!({"containers": [{"name": "proxy"}]})),
                container(json!({"name": "app", "image": 1})),
            ),
            (in_first_container("image"), container(json!({"name": "app", "image": 1}))),
            (in_first_container("image"), container(json!({"name": "app", "$patch": "delete"}))),
            (in_first_container("image"), unnamed),
            (call("PUT", json!({"a.b": 1})), call("PUT", json!({"a": {"b": null}}))),
            (call("POST", Value::Null), call("PUT", json!({"a": 1}))),
        ] {
            assert!(write_the_same(&one, &other) && write_the_same(&other, &one), "{one:?} {other:?}");
        }
    }

    #[test]
    fn steps_that_write_different_fields_do_not_overlap() {
        for (one, other) in [
            (merge(json!({"replicas": 4})), merge(json!({"paused": true}))),
            (in_first_container("image"), merge(json!({"replicas": 4}))),
            (in_first_container("image"), in_first_container("resources")),
            (in_first_container("image"), container(json!({"name": "proxy", "image": 1}))),
            (container(json!({"name": "app", "image": 1})), container(json!({"name": "app", "args": []}))),
            (call("PUT", json!({"a.b": 1})), call("PUT", json!({"a.c": 1}))),
            (call("GET", Value::Null), call("PUT", json!({"a": 1}))),
        ] {
            assert!(!write_the_same(&one, &other) && !write_the_same(&other, &one), "{one:?} {other:?}");
        }
    }

    #[test]
    fn an_uncordon_overwrites_a_drain_of_a_node_that_was_already_cordoned() {
        let node = |name| ObjectRef::new("v1", "Node", None, name);
        let drain = Step::Drain { nodes: vec![node("a")], within_s: 60, force: false };
        let patch = |name, spec| Step::Patch {
            object: node(name),
            kind: PatchKind::Merge,
            body: json!({ "spec": spec }),
        };
        assert!(may_overwrite(&patch("a", json!({"unschedulable": null})), &drain));
        assert!(!may_overwrite(&patch("b", json!({"unschedulable": null})), &drain));
        assert!(!may_overwrite(&patch("a", json!({"taints": []})), &drain));
    }
}
