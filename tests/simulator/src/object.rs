//! Reads and changes Kubernetes objects in JSON.

use jiff::Timestamp;
use serde_json::{Map, Value, json};

const NOTHING: Value = Value::Null;

/// Returns the value at a path, or null if part of the path is missing.
pub(crate) fn at<'a>(object: &'a Value, path: &[&str]) -> &'a Value {
    path.iter().try_fold(object, |value, field| value.get(field)).unwrap_or(&NOTHING)
}

/// Returns the text at a path, or an empty text if it is missing.
pub(crate) fn text<'a>(object: &'a Value, path: &[&str]) -> &'a str {
    at(object, path).as_str().unwrap_or("")
}

pub(crate) fn number(object: &Value, path: &[&str]) -> Option<i64> {
    at(object, path).as_i64()
}

/// Returns the list at a path, or an empty list if it is missing.
pub(crate) fn list<'a>(object: &'a Value, path: &[&str]) -> &'a [Value] {
    at(object, path).as_array().map_or(&[], Vec::as_slice)
}

/// Sets the value at a path, and creates missing maps.
pub(crate) fn set(object: &mut Value, path: &[&str], value: Value) {
    let Some((last, way)) = path.split_last() else {
        *object = value;
        return;
    };
    map_at(object, way).insert((*last).to_owned(), value);
}

/// Returns the map at a path. Replaces values on the way that are not maps.
pub(crate) fn map_at<'a>(object: &'a mut Value, path: &[&str]) -> &'a mut Map<String, Value> {
    let mut here = object;
    for field in path {
        if !here.is_object() {
            *here = json!({});
        }
        here = here.as_object_mut().expect("just made").entry(*field).or_insert_with(|| json!({}));
    }
    if !here.is_object() {
        *here = json!({});
    }
    here.as_object_mut().expect("just made")
}

/// Removes and returns the value at a path.
pub(crate) fn remove(object: &mut Value, path: &[&str]) -> Option<Value> {
    let (last, way) = path.split_last()?;
    let mut here = object;
    for field in way {
        here = here.get_mut(field)?;
    }
    here.as_object_mut()?.remove(*last)
}

pub(crate) fn name(object: &Value) -> &str {
    text(object, &["metadata", "name"])
}
pub(crate) fn namespace(object: &Value) -> &str {
    text(object, &["metadata", "namespace"])
}
pub(crate) fn uid(object: &Value) -> &str {
    text(object, &["metadata", "uid"])
}
pub(crate) fn version(object: &Value) -> &str {
    text(object, &["metadata", "resourceVersion"])
}
pub(crate) fn generation(object: &Value) -> Option<i64> {
    number(object, &["metadata", "generation"])
}
pub(crate) fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    at(object, &["metadata", "annotations", key]).as_str()
}
pub(crate) fn is_deleting(object: &Value) -> bool {
    !at(object, &["metadata", "deletionTimestamp"]).is_null()
}

/// Returns the labels of an object, or null if it has none.
pub(crate) fn labels(object: &Value) -> &Value {
    at(object, &["metadata", "labels"])
}

/// Returns the owner reference to the object's controller.
pub(crate) fn controller(object: &Value) -> Option<&Value> {
    list(object, &["metadata", "ownerReferences"])
        .iter()
        .find(|owner| at(owner, &["controller"]) == &Value::Bool(true))
}

/// Returns an owner reference that marks `owner` as the controller.
pub(crate) fn owner_reference(owner: &Value) -> Value {
    json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name(owner), "uid": uid(owner), "controller": true, "blockOwnerDeletion": true})
}

pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    list(object, &["status", "conditions"]).iter().find(|condition| text(condition, &["type"]) == kind)
}

/// Returns whether the object has a condition of this type with the status "True".
pub(crate) fn holds(object: &Value, kind: &str) -> bool {
    condition(object, kind).is_some_and(|condition| text(condition, &["status"]) == "True")
}

/// Writes a time in whole seconds, as in most Kubernetes objects.
pub(crate) fn time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Writes a time in microseconds, as in leases and in the audit log.
pub(crate) fn precise_time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%S.%6fZ").to_string()
}

/// Returns the seconds since the time at a path, or `None` if there is no time.
pub(crate) fn age_seconds(object: &Value, path: &[&str], now: Timestamp) -> Option<i64> {
    let then: Timestamp = text(object, path).parse().ok()?;
    Some(now.as_second() - then.as_second())
}

/// Returns the five random characters that a server appends to `generateName`.
pub(crate) fn random_suffix() -> String {
    (0..5).map(|_| ALPHABET[rand::random_range(0..ALPHABET.len())] as char).collect()
}

/// Characters of generated names.
/// Vowels and similar-looking characters are missing, so that no words appear.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

/// Returns the hash of a value in the format that the names of ReplicaSets and revisions contain.
pub(crate) fn hash(value: &Value) -> String {
    let number = fnv(value.to_string().as_bytes()) as u32;
    number.to_string().bytes().map(|digit| ALPHABET[usize::from(digit) % ALPHABET.len()] as char).collect()
}

pub(crate) fn fnv(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
