//! Reads single fields of the metadata of any kind of object, without a copy of the others.

use serde_json::Value;
use text::json::items;

pub fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

pub fn label<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["labels"][key].as_str()
}

pub fn name(object: &Value) -> Option<&str> {
    object["metadata"]["name"].as_str()
}

pub fn namespace(object: &Value) -> Option<&str> {
    object["metadata"]["namespace"].as_str()
}

pub fn resource_version(object: &Value) -> Option<&str> {
    object["metadata"]["resourceVersion"].as_str()
}

/// Makes the API server refuse a write if the object no longer has this version.
pub fn require_version(body: &mut Value, version: Option<&str>) {
    body["metadata"]["resourceVersion"] = version.into();
}

/// Returns true if the object has no map of annotations, not even an empty one.
pub fn lacks_annotations(object: &Value) -> bool {
    !object["metadata"]["annotations"].is_object()
}

pub fn has_owner(object: &Value) -> bool {
    object["metadata"]["ownerReferences"][0].is_object()
}

/// Returns the kind and the name of the object's controller.
pub fn controlled_by(object: &Value) -> Option<(&str, &str)> {
    let owner = items(&object["metadata"]["ownerReferences"]).find(|owner| owner["controller"] == true)?;
    Some((owner["kind"].as_str()?, owner["name"].as_str().unwrap_or_default()))
}
