//! Names the fields of an object, and finds the fields in which two objects differ.
//!
//! A field is the smallest part that Petrel can restore by itself. A struct that only one object
//! has is one field, and so is a reordered list.

use crate::objects::{ItemIndex, STEP_ANNOTATION, are_unique, comparable, merge_key};
use model::{FieldName, is_placeholder};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::fmt;
use text::json::items;

/// The maps in a pod template whose keys users choose.
pub const MAPS: [&str; 5] = ["labels", "annotations", "limits", "requests", "nodeSelector"];

/// The metadata that each write changes.
const BOOKKEEPING: [&str; 4] = ["resourceVersion", "generation", "managedFields", STEP_ANNOTATION];

/// Returns true if a field of this name only groups other fields, and has no meaning when empty.
pub fn is_plain_parent(name: &str) -> bool {
    MAPS.contains(&name) || ["metadata", "resources", "data"].contains(&name)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Segment {
    Name(String),
    /// A list item with its key, such as `("name", "app")`. Its position does not matter.
    Item(String, Value),
    /// A list item without a key. It ends the path, because only its whole content identifies it.
    Position(usize),
}

/// The path of a field, such as `spec.template.spec.containers.app.image`. The empty path stands
/// for the whole [`content`] of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldPath(pub(super) Vec<Segment>);

impl FieldPath {
    /// Returns the path of a JSON pointer that passes no list.
    pub fn of(pointer: &str) -> FieldPath {
        let name = |part: &str| Segment::Name(part.replace("~1", "/").replace("~0", "~"));
        FieldPath(pointer.split('/').skip(1).map(name).collect())
    }

    /// Returns true if this is the field at `pointer`, or a part of it.
    pub fn is_in(&self, pointer: &str) -> bool {
        self.is_within(&FieldPath::of(pointer))
    }

    /// Returns true if the path passes a field or a key of this name.
    pub fn has_name(&self, wanted: &str) -> bool {
        self.0.iter().any(|segment| matches!(segment, Segment::Name(name) if name == wanted))
    }

    pub(super) fn is_within(&self, parent: &FieldPath) -> bool {
        self.0.starts_with(&parent.0)
    }

    pub fn overlaps(&self, other: &FieldPath) -> bool {
        self.is_within(other) || other.is_within(self)
    }

    /// Returns the field's value, which is `null` if it is not set. Returns `None` if a list item
    /// on the path is missing.
    pub fn value_in(&self, object: &Value) -> Option<Value> {
        if self.0.is_empty() {
            return Some(content(object));
        }
        let found = self.0.iter().try_fold(object, |parent, segment| match segment {
            Segment::Name(name) => Some(&parent[name]),
            Segment::Item(key, value) => items(parent).find(|item| item[key] == *value),
            Segment::Position(index) => parent.get(index),
        });
        found.cloned()
    }

    /// Sets the field, or removes it if `value` is `null`. Does nothing if a list item above it is
    /// missing.
    pub fn set_in(&self, object: &mut Value, value: &Value) {
        if self.value_in(object).unwrap_or_default() != *value {
            set(object, &self.0, value);
        }
    }

    /// Gives the field of `object` the value that it has in `source`.
    pub fn copy(&self, source: &Value, object: &mut Value) {
        self.set_in(object, &self.value_in(source).unwrap_or_default());
    }

    pub(super) fn named(name: &FieldName) -> Option<FieldPath> {
        name.0.iter().map(|part| Segment::deserialize(part).ok()).collect::<Option<_>>().map(FieldPath)
    }

    /// Like [`FieldPath::value_in`], but equal values have one notation.
    pub(super) fn comparable_in(&self, object: &Value) -> Option<Value> {
        Some(comparable(object, &Vec::from_iter(self.names()), self.value_in(object)?))
    }

    /// Returns the names on the path, without its list items.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|segment| match segment {
            Segment::Name(name) => Some(name.as_str()),
            _ => None,
        })
    }

    pub(super) fn child(&self, segment: Segment) -> FieldPath {
        FieldPath(self.0.iter().cloned().chain([segment]).collect())
    }

    fn last_name(&self) -> &str {
        match self.0.last() {
            Some(Segment::Name(name)) => name,
            _ => "",
        }
    }
}

impl From<&FieldPath> for FieldName {
    fn from(path: &FieldPath) -> FieldName {
        FieldName(path.0.iter().map(|segment| serde_json::json!(segment)).collect())
    }
}

fn set(parent: &mut Value, path: &[Segment], value: &Value) {
    let Some((segment, rest)) = path.split_first() else { return parent.clone_from(value) };
    let removes = rest.is_empty() && value.is_null();
    if parent.is_null() {
        match segment {
            Segment::Name(_) => *parent = Map::new().into(),
            _ if rest.is_empty() => *parent = Value::Array(Vec::new()),
            _ => return,
        }
    }
    match (parent, segment) {
        (Value::Object(fields), Segment::Name(name)) => {
            set(fields.entry(name).or_insert(Value::Null), rest, value);
            if fields[name].is_null() {
                fields.remove(name);
            }
        }
        (Value::Array(list), _) => {
            let position = match segment {
                Segment::Item(key, wanted) => list.iter().position(|item| item[key] == *wanted),
                Segment::Position(index) => Some(*index).filter(|index| *index < list.len()),
                Segment::Name(_) => return,
            };
            match position {
                Some(position) if removes => drop(list.remove(position)),
                Some(position) => set(&mut list[position], rest, value),
                None if rest.is_empty() && !removes => list.push(value.clone()),
                None => {}
            }
        }
        _ => {}
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |segment: &Segment| match segment {
            Segment::Name(name) | Segment::Item(_, Value::String(name)) => name.clone(),
            Segment::Item(_, value) => value.to_string(),
            Segment::Position(index) => index.to_string(),
        };
        match self.0.is_empty() {
            true => f.write_str("its content"),
            false => f.write_str(&self.0.iter().map(word).collect::<Vec<_>>().join(".")),
        }
    }
}

/// Returns what people would lose with an object. Leaves out what controllers write.
fn content(object: &Value) -> Value {
    let mut content = object.as_object().cloned().unwrap_or_default();
    content.retain(|name, _| !["apiVersion", "kind", "metadata", "status"].contains(&name.as_str()));
    if let Some(Value::Object(spec)) = content.get_mut("spec") {
        spec.retain(|name, _| name != "replicas" && name != "nodeName");
    }
    content.into()
}

/// Returns the key that identifies each item in all these versions of the list `name`.
pub(super) fn list_key(name: &str, versions: &[&[Value]]) -> Option<&'static str> {
    let mut keys = merge_key(name).into_iter().chain(["name"]);
    keys.find(|key| versions.iter().all(|list| are_unique(list, key)))
}

/// Returns the fields in which two versions of an object differ.
pub fn differences(one: &Value, other: &Value) -> Vec<FieldPath> {
    let mut found = Vec::new();
    add_differences(FieldPath::default(), one, other, &mut found);
    found
}

fn add_differences(path: FieldPath, one: &Value, other: &Value, found: &mut Vec<FieldPath>) {
    let name = path.last_name();
    if one == other || BOOKKEEPING.contains(&name) && path.is_in("/metadata") {
        return;
    }
    let may_be_missing = path.0.len() == 1 || is_plain_parent(name);
    let is_map =
        |value: &Value| value.is_object() && !is_placeholder(value) || value.is_null() && may_be_missing;
    match (one, other) {
        _ if is_map(one) && is_map(other) => {
            let names: BTreeSet<&String> =
                [one, other].into_iter().filter_map(Value::as_object).flat_map(Map::keys).collect();
            for name in names {
                add_differences(path.child(Segment::Name(name.clone())), &one[name], &other[name], found);
            }
        }
        // The type of a Service applies to all its ports, so a port of somebody else counts.
        (Value::Array(_) | Value::Null, Value::Array(_) | Value::Null) if name != "ports" => {
            let [one, other] = [one, other].map(|list| list.as_array().map_or(&[][..], Vec::as_slice));
            add_items(path, one, other, found);
        }
        _ => found.push(path),
    }
}

fn add_items(path: FieldPath, one: &[Value], other: &[Value], found: &mut Vec<FieldPath>) {
    match list_key(path.last_name(), &[one, other]) {
        Some(key) => {
            let [in_one, in_other] = [one, other].map(|list| ItemIndex::new(list, key));
            if !one.iter().filter_map(|item| in_other.position(item)).is_sorted() {
                return found.push(path);
            }
            for item in one.iter().chain(other.iter().filter(|item| !in_one.has(item))) {
                let path = path.child(Segment::Item(key.into(), item[key].clone()));
                add_differences(path, in_one.find(item), in_other.find(item), found);
            }
        }
        None if one.len() == other.len() && one.iter().all(Value::is_object) => {
            let changed = (0..one.len()).filter(|index| one[*index] != other[*index]);
            found.extend(changed.map(|index| path.child(Segment::Position(index))));
        }
        None => found.push(path),
    }
}

/// Returns the fields of a new object, and the empty path, which also covers later additions.
pub(super) fn all_fields(object: &Value) -> Vec<FieldPath> {
    fn add(path: FieldPath, value: &Value, found: &mut Vec<FieldPath>) {
        let key = value.as_array().and_then(|list| list_key(path.last_name(), &[list]));
        match (value, key) {
            (Value::Null, _) => {}
            (Value::Object(fields), _) => {
                fields
                    .iter()
                    .for_each(|(name, part)| add(path.child(Segment::Name(name.clone())), part, found));
            }
            (Value::Array(list), Some(key)) => {
                list.iter().for_each(|item| {
                    add(path.child(Segment::Item(key.into(), item[key].clone())), item, found)
                });
            }
            _ => found.push(path),
        }
    }
    let mut found = vec![FieldPath::default()];
    add(FieldPath::default(), &content(object), &mut found);
    found
}

/// Replaces fields by their parents until at most `limit` remain. Never combines the top level of
/// the spec or the metadata, where controllers write.
pub(super) fn at_most(limit: usize, mut paths: Vec<FieldPath>) -> Vec<FieldPath> {
    let mut depth = paths.iter().map(|path| path.0.len()).max().unwrap_or(0);
    while paths.len() > limit && depth > 1 {
        depth -= 1;
        for path in paths.iter_mut().filter(|path| !path.is_in("/metadata")) {
            path.0.truncate(depth.max(if path.is_in("/spec") { 2 } else { 1 }));
        }
        paths.dedup();
    }
    paths
}
