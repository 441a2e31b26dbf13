//! Keeps the fields of an applied file with Petrel's server-side apply, which removes only fields that
//! it owns: <https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>.
//!
//! A patch moves each changed field from Petrel's `Apply` entry in `managedFields` to an `Update`
//! entry of the same name. At the end of a run, Petrel gives up that entry, and moves the fields of
//! the file back.

use super::FieldPath;
use crate::FIELD_MANAGER;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use text::json::items;

/// In `fieldsV1`, a field that has parts is itself owned only if it has this key.
const ITSELF: &str = ".";

/// Fields that Petrel's last `apply` of an object had, in the format `fieldsV1`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedFields(Value);

impl AppliedFields {
    /// Adds the applied fields of `object` that a write of `written` can take away.
    pub(super) fn add(&mut self, object: &Value, written: &[FieldPath]) {
        let mut entries = items(&object["metadata"]["managedFields"]);
        let Some(entry) = entries.find(|entry| is_own(entry, "Apply")) else { return };
        let mut added = paths(&entry["fieldsV1"]);
        added.retain(|path| {
            let names = || path.iter().filter_map(|part| part.strip_prefix("f:"));
            written.iter().any(|written| written.names().zip(names()).all(|(one, other)| one == other))
        });
        if !added.is_empty() {
            self.0 = tree(paths(&self.0).union(&added));
        }
    }

    pub fn extend(&mut self, other: &AppliedFields) {
        if !other.is_empty() {
            self.0 = tree(paths(&self.0).union(&paths(&other.0)));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_null()
    }

    /// Returns `managedFields` without Petrel's patches. These fields stay Petrel's, or all if a file
    /// has `created` the object. Returns `None` if there is nothing to write. Never returns an empty
    /// list, which would reset the ownership of all fields.
    pub(crate) fn managers_after_run(&self, object: &Value, created: bool) -> Option<Vec<Value>> {
        let all = object["metadata"]["managedFields"].as_array()?;
        let applied = paths(&self.0);
        let (patches, mut managers): (Vec<Value>, Vec<Value>) =
            all.iter().cloned().partition(|entry| is_own(entry, "Update"));
        for patch in patches.iter().filter(|patch| patch["subresource"].is_null()) {
            let mut kept = paths(&patch["fieldsV1"]);
            kept.retain(|path| created || applied.contains(path));
            if kept.is_empty() {
                continue;
            }
            match managers.iter_mut().find(|entry| is_own(entry, "Apply")) {
                Some(entry) => entry["fieldsV1"] = tree(paths(&entry["fieldsV1"]).union(&kept)),
                None => {
                    let mut entry = patch.clone();
                    (entry["operation"], entry["fieldsV1"]) = ("Apply".into(), tree(&kept));
                    managers.push(entry);
                }
            }
        }
        (!managers.is_empty() && !patches.is_empty()).then_some(managers)
    }
}

fn is_own(entry: &Value, operation: &str) -> bool {
    entry["manager"] == FIELD_MANAGER && entry["operation"] == operation
}

/// Returns the path of each field in a `fieldsV1`.
fn paths(fields: &Value) -> BTreeSet<Vec<&str>> {
    let mut found = BTreeSet::new();
    for (name, part) in fields.as_object().into_iter().flatten().filter(|(name, _)| *name != ITSELF) {
        if part.as_object().is_some_and(|part| part.is_empty() || part.contains_key(ITSELF)) {
            found.insert(vec![name.as_str()]);
        }
        found.extend(paths(part).into_iter().map(|path| [vec![name.as_str()], path].concat()));
    }
    found
}

/// Returns the `fieldsV1` of sorted paths.
fn tree<'a>(paths: impl IntoIterator<Item = &'a Vec<&'a str>>) -> Value {
    let mut root = Value::Object(Map::new());
    for path in paths {
        let field = path.iter().enumerate().fold(&mut root, |parent, (depth, name)| {
            // An earlier path has ended here.
            if depth > 0 && parent.as_object().is_some_and(Map::is_empty) {
                parent[ITSELF] = Map::new().into();
            }
            &mut parent[*name]
        });
        *field = Map::new().into();
    }
    root
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn entry(manager: &str, operation: &str, data: Value) -> Value {
        json!({"manager": manager, "operation": operation, "fieldsV1": {"f:data": data}})
    }

    fn object(managers: &[&Value]) -> Value {
        json!({"metadata": {"managedFields": managers}})
    }

    #[test]
    fn only_the_patched_fields_of_the_last_file_stay_with_petrel() {
        let file = entry(FIELD_MANAGER, "Apply", json!({".": {}, "f:A": {}, "f:B": {}}));
        let rest = entry(FIELD_MANAGER, "Apply", json!({".": {}, "f:A": {}}));
        let patch = entry(FIELD_MANAGER, "Update", json!({"f:B": {}, "f:NEW": {}}));
        let mut applied = AppliedFields::default();
        applied.add(&object(&[&file]), &["/data/B", "/data/NEW"].map(FieldPath::of));
        assert_eq!(applied.0, json!({"f:data": {".": {}, "f:B": {}}}));
        assert_eq!(applied.managers_after_run(&object(&[&file]), false), None);
        assert_eq!(applied.managers_after_run(&object(&[&rest, &patch]), false), Some(vec![file]));
        let only_b = entry(FIELD_MANAGER, "Apply", json!({"f:B": {}}));
        assert_eq!(applied.managers_after_run(&object(&[&patch]), false), Some(vec![only_b]));
    }

    #[test]
    fn petrel_never_writes_an_empty_list_of_field_managers() {
        let patch = entry(FIELD_MANAGER, "Update", json!({"f:A": {}}));
        let helm = entry("helm", "Apply", json!({"f:B": {}}));
        let managers =
            |entries: &[&Value]| AppliedFields::default().managers_after_run(&object(entries), false);
        assert_eq!(managers(&[&patch]), None);
        assert_eq!(managers(&[&patch, &helm]), Some(vec![helm.clone()]));
    }
}
