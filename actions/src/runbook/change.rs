//! Converts a `set(..)` step into a minimal patch, and into the patch for undo.

mod diff;

use crate::catalogue::change::{MAPS, is_plain_parent};
use crate::catalogue::{PlanError, Result};
use model::{Kind, ObjectRef, PatchKind, Step};
use serde_json::{Map, Value, json};
use text::json::{IF_EMPTY, escape};

/// A change of one field of an object. The new value may contain placeholders.
#[derive(Clone, Debug)]
pub struct FieldChange {
    path: Vec<PathSegment>,
    /// How many parts of the field's path existed before the change.
    existing_depth: usize,
    /// The old value. `None` if the field did not exist.
    pub old: Option<Value>,
    new: Value,
    /// True if an earlier step of the same runbook wrote the old value.
    pub is_ours: bool,
    /// True if the change is only correct while the field still has its old value.
    pub needs_old_value: bool,
    /// True if Petrel has added this change, because another one implies it.
    pub is_side_effect: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum PathSegment {
    Field(String),
    /// The index of a list item, and the field that identifies it: `("name", "hot")`.
    Item(usize, Option<(&'static str, String)>),
}

/// The API endpoint that accepts a change: the object itself or a subresource.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PatchEndpoint {
    Object,
    Status,
    /// The subresource `resize`, which changes the resources of a running pod.
    Resize,
}

/// Whether a patch makes a change or undoes it.
#[derive(Clone, Copy)]
enum Direction {
    Apply,
    Undo,
}

impl FieldChange {
    /// Follows the path `keys` into `object` and sets the field.
    /// If the path does not fit the object, the error names the wrong key.
    pub fn apply(object: &mut Value, keys: &[Value], new: Value) -> Result<FieldChange, String> {
        let (mut path, mut existing_depth) = (Vec::new(), 0);
        let mut at = Some(&*object);
        for key in keys {
            let part = match (at, key) {
                (Some(Value::Object(fields)), key) if fields.contains_key("$") => {
                    return Err(format!("{key} is in a value that is only known when the step runs"));
                }
                // Refuse the key `$`: the runner would evaluate the value as a formula.
                (_, Value::String(name)) if name == "$" => {
                    return Err("runbooks cannot write the key '$'".into());
                }
                (Some(Value::Array(items)), key) => item(items, key)?,
                (None | Some(Value::Null | Value::Object(_)), Value::String(name)) => {
                    PathSegment::Field(name.clone())
                }
                (_, key) => return Err(format!("there is no field {key}")),
            };
            at = at.and_then(|at| part.of(at)).filter(|value| !value.is_null());
            path.push(part);
            existing_depth += usize::from(at.is_some());
        }
        let old = at.cloned();
        *slot(object, &path) = new.clone();
        let change = FieldChange {
            path,
            existing_depth,
            old,
            new,
            is_ours: false,
            needs_old_value: false,
            is_side_effect: false,
        };
        if change.is_removal() {
            remove(object, &change.path);
        }
        Ok(change)
    }

    /// Whether the change removes a field that does not exist. A JSON patch then does nothing.
    pub fn removes_nothing(&self) -> bool {
        self.is_removal() && self.old.is_none()
    }

    /// Merges a later change of the same field into this change, for their common undo. The undo
    /// must remove the keys that either has added, because the run can end between them.
    pub fn followed_by(&mut self, later: &FieldChange) {
        self.new = with_keys_of(&self.new, &later.new);
    }

    fn endpoint(&self, object: &ObjectRef) -> PatchEndpoint {
        let is_field =
            |part: &PathSegment, wanted: &str| matches!(part, PathSegment::Field(name) if name == wanted);
        if is_field(&self.path[0], "status") {
            PatchEndpoint::Status
        } else if object.kind == Kind::Pod && self.path.iter().any(|part| is_field(part, "resources")) {
            PatchEndpoint::Resize
        } else {
            PatchEndpoint::Object
        }
    }

    /// Returns the index of the outermost list item that contains the field.
    fn list_index(&self) -> Option<usize> {
        self.path.iter().find_map(|part| match part {
            PathSegment::Item(index, _) => Some(*index),
            PathSegment::Field(_) => None,
        })
    }

    /// Returns true if the change creates a parent of its field that can have a meaning even when
    /// it is empty. An empty map, such as `labels`, has none.
    fn creates_struct(&self) -> bool {
        let mut parents = self.path[..self.path.len() - 1].iter().skip(self.existing_depth);
        parents.any(|parent| matches!(parent, PathSegment::Field(name) if !is_plain_parent(name)))
    }

    pub fn is_same_field(&self, other: &FieldChange) -> bool {
        self.path == other.path
    }

    pub fn changes_something(&self) -> bool {
        self.old.as_ref() != Some(&self.new)
    }

    /// Returns the field's path, such as `spec.replicas`, and its old value.
    pub fn prior(&self) -> (String, Value) {
        (self.names().join("."), self.old.clone().unwrap_or_default())
    }

    fn names(&self) -> Vec<String> {
        let part = |part: &PathSegment| match part {
            PathSegment::Field(name) | PathSegment::Item(_, Some((_, name))) => name.clone(),
            PathSegment::Item(index, None) => index.to_string(),
        };
        self.path.iter().map(part).collect()
    }

    /// Adds the JSON patch operations for this change or its undo. The patch fails if the order of
    /// a list has changed. The patch for the change also fails if somebody else has changed the
    /// value. The undo patch does not check the value, and the runner adjusts its positions.
    fn operations(&self, direction: Direction, operations: &mut Vec<Value>) {
        // A JSON patch cannot create parent objects, so the new value includes missing structs.
        // Petrel adds missing maps when it sends the patch, because they may exist by then.
        let is_direct = matches!(direction, Direction::Apply) && !self.creates_struct();
        let depth = if is_direct { self.path.len() } else { self.existing_depth + 1 };
        let (path, missing) = self.path.split_at(self.path.len().min(depth));
        let mut pointer = String::new();
        for part in path {
            pointer.push('/');
            match part {
                PathSegment::Field(name) => pointer.push_str(&escape(name)),
                PathSegment::Item(index, identity) => {
                    pointer.push_str(&index.to_string());
                    if let Some((field, name)) = identity {
                        let field_pointer = format!("{pointer}/{field}");
                        operations.push(json!({"op": "test", "path": field_pointer, "value": name}));
                    }
                }
            }
        }
        let operation = match (&self.old, direction) {
            (Some(old), Direction::Undo) => json!({"op": "replace", "path": pointer, "value": old}),
            // Remove a container's struct as a whole, because its defaults must not stay.
            (None, Direction::Undo) if self.list_index().is_some() && self.creates_struct() => {
                json!({"op": "remove", "path": pointer})
            }
            (None, Direction::Undo) => return operations.extend(removals(pointer, missing)),
            (Some(old), Direction::Apply) => {
                if !self.is_ours {
                    operations.push(json!({"op": "test", "path": pointer, "value": old}));
                }
                match self.is_removal() {
                    true => json!({"op": "remove", "path": pointer}),
                    false => json!({"op": "replace", "path": pointer, "value": self.new}),
                }
            }
            // Still create missing structs, because later changes expect them.
            (None, Direction::Apply) if self.is_removal() => {
                let Some((_, parents)) = missing.split_last() else { return };
                let mut value = Value::Null;
                *slot(&mut value, parents) = json!({});
                json!({"op": "add", "path": pointer, "value": value})
            }
            (None, Direction::Apply) => {
                let mut value = Value::Null;
                *slot(&mut value, missing) = self.new.clone();
                json!({"op": "add", "path": pointer, "value": value})
            }
        };
        operations.push(operation);
    }

    /// Whether the change removes a field. In a JSON patch, null would only make a label empty.
    fn is_removal(&self) -> bool {
        self.new.is_null() && matches!(self.path.last(), Some(PathSegment::Field(_)))
    }

    /// Adds this change to a merge patch.
    /// Merges list items by name, which only built-in Kubernetes types support.
    fn merge(&self, direction: Direction, patch: &mut Value) {
        let mut at = patch;
        for part in &self.path {
            at = match part {
                PathSegment::Field(name) => &mut at[name.as_str()],
                PathSegment::Item(_, identity) => {
                    let (field, name) =
                        identity.as_ref().map_or(("name", ""), |(field, name)| (*field, name.as_str()));
                    if !at.is_array() {
                        *at = json!([]);
                    }
                    let Value::Array(items) = at else { unreachable!("it was just made a list") };
                    let known = items.iter().position(|item| item[field] == *name);
                    let index = known.unwrap_or_else(|| {
                        items.push(json!({field: name}));
                        items.len() - 1
                    });
                    &mut items[index]
                }
            };
        }
        *at = match direction {
            Direction::Apply => replacing(self.old.as_ref(), &self.new),
            // The patch already has the keys that later changes have added inside this field.
            Direction::Undo => {
                replacing(Some(&with_keys_of(&self.new, at)), self.old.as_ref().unwrap_or(&Value::Null))
            }
        };
    }
}

/// Returns the operations that remove a new field, and then the parents that were created with it.
/// `pointer` leads to the outermost new value, and `missing` from there to the field.
fn removals(mut pointer: String, missing: &[PathSegment]) -> Vec<Value> {
    let mut operations = Vec::new();
    for part in missing {
        let PathSegment::Field(name) = part else { break };
        operations.push(json!({"op": "remove", "path": pointer, IF_EMPTY: true}));
        pointer = format!("{pointer}/{}", escape(name));
    }
    operations.push(json!({"op": "remove", "path": pointer}));
    operations.reverse();
    operations
}

/// Converts the field changes of one object to patch steps.
pub fn steps(object: &ObjectRef, changes: &[FieldChange]) -> Result<Vec<Step>> {
    patch_steps(object, &changes.iter().collect::<Vec<_>>(), Direction::Apply)
}

/// Returns the steps that undo the changes of one object, the last change first.
pub fn undo_steps(object: &ObjectRef, changes: &[FieldChange]) -> Result<Vec<Step>> {
    patch_steps(object, &changes.iter().rev().collect::<Vec<_>>(), Direction::Undo)
}

/// Returns one step for the object itself, and one for each changed subresource.
fn patch_steps(object: &ObjectRef, changes: &[&FieldChange], direction: Direction) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for endpoint in [PatchEndpoint::Object, PatchEndpoint::Status, PatchEndpoint::Resize] {
        let mut here: Vec<&FieldChange> =
            changes.iter().copied().filter(|change| change.endpoint(object) == endpoint).collect();
        if here.is_empty() {
            continue;
        }
        let (object, is_in_list) = (object.clone(), here.iter().any(|change| change.list_index().is_some()));
        // Use a JSON patch for lists, because a merge patch would replace the whole list.
        // A merge patch also cannot remove unknown keys, or a new parent only if it is empty.
        let is_undo = matches!(direction, Direction::Undo);
        let replaces_map =
            here.iter().any(|one| one.old.as_ref().is_some_and(|old| has_unknown_keys(old, &one.new)));
        let removes_struct = is_undo && here.iter().any(|one| one.creates_struct());
        // Only a JSON patch tests the old values. Side effects must not overwrite newer ones.
        let needs_tests = !is_undo && here.iter().any(|one| one.is_side_effect || one.needs_old_value);
        if endpoint == PatchEndpoint::Object && (is_in_list || replaces_map || removes_struct || needs_tests)
        {
            let mut operations = Vec::new();
            here.iter().for_each(|change| change.operations(direction, &mut operations));
            steps.push(Step::Patch { object, kind: PatchKind::Json, body: operations.into() });
            continue;
        }
        // The API server sorts containers like the patch, and refuses a new order in a running pod.
        here.sort_by_key(|change| change.list_index());
        let mut body = Value::Object(Map::new());
        here.iter().for_each(|change| change.merge(direction, &mut body));
        steps.push(match endpoint {
            PatchEndpoint::Object => Step::Patch { object, kind: PatchKind::Merge, body },
            PatchEndpoint::Status if is_in_list => {
                return Err(PlanError::Invalid(format!(
                    "{} {}: lists in the status cannot be set",
                    object.kind, object.name
                )));
            }
            PatchEndpoint::Status => {
                Step::Subresource { object, name: "status".into(), kind: PatchKind::Merge, body }
            }
            PatchEndpoint::Resize => {
                Step::Subresource { object, name: "resize".into(), kind: PatchKind::Strategic, body }
            }
        });
    }
    Ok(steps)
}

impl PathSegment {
    fn of<'v>(&self, value: &'v Value) -> Option<&'v Value> {
        match self {
            PathSegment::Field(name) => value.get(name),
            PathSegment::Item(index, _) => value.get(index),
        }
    }
}

fn item(items: &[Value], key: &Value) -> Result<PathSegment, String> {
    if let Some(name) = key.as_str() {
        for field in ["name", "type"] {
            if let Some(index) = items.iter().position(|item| item[field] == *name) {
                return Ok(PathSegment::Item(index, Some((field, name.to_string()))));
            }
        }
    }
    let index =
        key.as_u64().and_then(|index| usize::try_from(index).ok()).filter(|index| *index < items.len());
    let index = index.ok_or_else(|| format!("the list has no item {key}"))?;
    let identity =
        ["name", "type"].into_iter().find_map(|field| Some((field, items[index][field].as_str()?)));
    Ok(PathSegment::Item(index, identity.map(|(field, name)| (field, name.to_string()))))
}

/// Returns the field at this path. Creates missing parent objects.
fn slot<'v>(object: &'v mut Value, path: &[PathSegment]) -> &'v mut Value {
    path.iter().fold(object, |at, part| match part {
        PathSegment::Field(name) => &mut at[name.as_str()],
        PathSegment::Item(index, _) => &mut at[*index],
    })
}

/// Removes a field. Like the API server, also drops its map if that becomes empty.
fn remove(object: &mut Value, path: &[PathSegment]) {
    let Some((PathSegment::Field(name), parent)) = path.split_last() else { return };
    let Some(fields) = slot(object, parent).as_object_mut() else { return };
    fields.remove(name);
    if fields.is_empty()
        && matches!(parent.last(), Some(PathSegment::Field(name)) if MAPS.contains(&name.as_str()))
    {
        remove(object, parent);
    }
}

/// Returns a value that has the keys of both values, at every depth.
fn with_keys_of(one: &Value, other: &Value) -> Value {
    let Value::Object(fields) = one else { return other.clone() };
    let mut all = fields.clone();
    for (key, value) in other.as_object().into_iter().flatten() {
        all.insert(key.clone(), with_keys_of(&one[key], value));
    }
    all.into()
}

/// Returns true if `new` replaces a map in `old` with a value that only the run computes.
fn has_unknown_keys(old: &Value, new: &Value) -> bool {
    let (Value::Object(_), Value::Object(fields)) = (old, new) else { return false };
    fields.contains_key("$") || fields.iter().any(|(key, value)| has_unknown_keys(&old[key], value))
}

/// Returns a merge patch that replaces an object.
/// The patch sets removed fields to null, because merge patches keep all other fields.
fn replacing(from: Option<&Value>, to: &Value) -> Value {
    let (Some(Value::Object(from)), Value::Object(fields)) = (from, to) else { return to.clone() };
    // Replace a placeholder as a whole, because the runner evaluates it as one value.
    if fields.contains_key("$") || from.contains_key("$") {
        return to.clone();
    }
    let removed = from.keys().filter(|key| !fields.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let kept = fields.iter().map(|(key, value)| (key.clone(), replacing(from.get(key), value)));
    removed.chain(kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resize_and_its_undo_keep_the_order_of_containers() {
        let container = |name: &str| json!({"name": name, "resources": {"limits": {"cpu": "1"}}});
        let mut pod = json!({"spec": {"containers": [container("web"), container("proxy")]}});
        let changes = ["proxy", "web"].map(|name| {
            let keys = ["spec", "containers", name, "resources", "limits", "cpu"].map(Value::from);
            FieldChange::apply(&mut pod, &keys, "2".into()).unwrap()
        });
        let object = ObjectRef::new("v1", "Pod", Some("shop"), "checkout");
        for planned in [steps(&object, &changes).unwrap(), undo_steps(&object, &changes).unwrap()] {
            let [Step::Subresource { body, .. }] = planned.as_slice() else { panic!("not one resize") };
            assert_eq!(body["spec"]["containers"][0]["name"], "web");
        }
    }

    #[test]
    fn later_changes_do_not_expect_a_removed_key() {
        let mut object = json!({"limits": {"cpu": "1", "memory": "1Gi"}});
        for (key, rest) in [("cpu", json!({"limits": {"memory": "1Gi"}})), ("memory", json!({}))] {
            FieldChange::apply(&mut object, &["limits".into(), key.into()], Value::Null).unwrap();
            assert_eq!(object, rest);
        }
    }

    #[test]
    fn a_computed_map_replaces_the_old_map() {
        let (old, new) = (json!({"app": "web", "track": "blue"}), json!({"$": "computed"}));
        let mut service = json!({"selector": old, "note": "old"});
        let mut set = |key: &str, value| FieldChange::apply(&mut service, &[key.into()], value).unwrap();
        let changes = [set("selector", new.clone()), set("note", Value::Null), set("absent", Value::Null)];
        let object = ObjectRef::new("v1", "Service", Some("shop"), "web");
        let Step::Patch { body, .. } = steps(&object, &changes).unwrap().remove(0) else { panic!() };
        assert_eq!(body[1], json!({"op": "replace", "path": "/selector", "value": new}));
        assert_eq!(body.as_array().unwrap().last().unwrap(), &json!({"op": "remove", "path": "/note"}));
    }

    #[test]
    fn the_undo_of_a_map_removes_the_keys_that_any_step_has_added() {
        let old = json!({"app": "web"});
        let undo = |first: Value, later: Option<(&[&str], Value)>| {
            let mut service = json!({"selector": old});
            let mut changes = vec![FieldChange::apply(&mut service, &["selector".into()], first).unwrap()];
            if let Some((path, value)) = later {
                let keys: Vec<Value> = path.iter().map(|key| json!(key)).collect();
                match FieldChange::apply(&mut service, &keys, value).unwrap() {
                    later if later.is_same_field(&changes[0]) => changes[0].followed_by(&later),
                    later => changes.push(later),
                }
            }
            let object = ObjectRef::new("v1", "Service", Some("shop"), "web");
            let Step::Patch { body, .. } = undo_steps(&object, &changes).unwrap().remove(0) else { panic!() };
            body
        };
        let expected = json!({"selector": {"app": "web", "track": null}});
        assert_eq!(
            undo(json!({"app": "web", "track": "canary"}), Some((&["selector"], old.clone()))),
            expected
        );
        assert_eq!(undo(json!({"app": "new"}), Some((&["selector", "track"], "canary".into()))), expected);
        assert_eq!(
            undo(json!({"$": "computed"}), None),
            json!([{"op": "replace", "path": "/selector", "value": old}])
        );
    }
}
