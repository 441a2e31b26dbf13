//! Reads and writes `metadata.managedFields`, which records who manages which fields.

use crate::fields::{Fields, compare};
use crate::object::{self, list, text};
use jiff::Timestamp;
use serde_json::{Value, json};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Manager {
    pub name: String,
    /// Whether the operation is `Apply`. Otherwise it is `Update`.
    pub applies: bool,
    pub api_version: String,
    pub subresource: String,
    pub time: String,
    pub fields: Fields,
}

impl Manager {
    /// Returns whether this entry belongs to the given manager.
    /// For `Update`, each API version has an entry of its own.
    pub fn is(&self, name: &str, applies: bool, api_version: &str, subresource: &str) -> bool {
        self.name == name
            && self.applies == applies
            && self.subresource == subresource
            && (applies || self.api_version == api_version)
    }
    /// Returns the manager in the format of conflict messages.
    pub fn print(&self) -> String {
        let subresource = if self.subresource.is_empty() {
            String::new()
        } else {
            format!(" with subresource {:?}", self.subresource)
        };
        let version = if self.applies { String::new() } else { format!(" using {}", self.api_version) };
        format!("{:?}{subresource}{version}", self.name)
    }
}

pub(crate) fn read(object: &Value) -> Vec<Manager> {
    list(object, &["metadata", "managedFields"])
        .iter()
        .filter(|entry| entry["fieldsV1"].is_object())
        .map(|entry| Manager {
            name: text(entry, &["manager"]).to_owned(),
            applies: text(entry, &["operation"]) == "Apply",
            api_version: text(entry, &["apiVersion"]).to_owned(),
            subresource: text(entry, &["subresource"]).to_owned(),
            time: text(entry, &["time"]).to_owned(),
            fields: Fields::parse(&entry["fieldsV1"]),
        })
        .collect()
}

pub(crate) fn write(object: &mut Value, mut managers: Vec<Manager>) {
    managers.retain(|manager| !manager.fields.is_empty());
    managers.sort_by(|a, b| {
        let key = |m: &Manager| {
            (!m.applies, m.time.clone(), m.name.clone(), m.api_version.clone(), m.subresource.clone())
        };
        key(a).cmp(&key(b))
    });
    let entries: Vec<Value> = managers
        .into_iter()
        .map(|manager| {
            let mut entry = json!({
                "manager": manager.name,
                "operation": if manager.applies { "Apply" } else { "Update" },
                "apiVersion": manager.api_version,
                "time": manager.time,
                "fieldsType": "FieldsV1",
                "fieldsV1": manager.fields.tree(),
            });
            if !manager.subresource.is_empty() {
                entry["subresource"] = json!(manager.subresource);
            }
            entry
        })
        .collect();
    if entries.is_empty() {
        object::remove(object, &["metadata", "managedFields"]);
    } else {
        object::set(object, &["metadata", "managedFields"], Value::Array(entries));
    }
}

/// Returns the managers of an object. Objects that a simulated controller created have no stored
/// managers, so the controller manager counts as their manager.
pub(crate) fn of(object: &Value, custom: bool) -> Vec<Manager> {
    let managers = read(object);
    if !managers.is_empty() || text(object, &["metadata", "resourceVersion"]).is_empty() {
        return managers;
    }
    let mut bare = object.clone();
    if let Some(map) = bare.as_object_mut() {
        map.remove("status");
    }
    vec![Manager {
        name: "kube-controller-manager".into(),
        applies: false,
        api_version: text(object, &["apiVersion"]).to_owned(),
        subresource: String::new(),
        time: text(object, &["metadata", "creationTimestamp"]).to_owned(),
        fields: Fields::of(&bare, custom),
    }]
}

/// Returns the field managers that a client sets explicitly in a write. `[]` and `[{}]` remove all
/// managers. Returns `None` if `managedFields` is missing or invalid, which leaves the managers
/// unchanged.
fn stated(new: &Value) -> Option<Vec<Manager>> {
    let entries = new.pointer("/metadata/managedFields")?.as_array()?;
    let is_reset = match &entries[..] {
        [] => true,
        [only] => only.as_object().is_some_and(serde_json::Map::is_empty),
        _ => false,
    };
    let is_readable = |entry: &Value| {
        matches!(text(entry, &["operation"]), "Apply" | "Update")
            && entry["fieldsType"] == "FieldsV1"
            && entry["fieldsV1"].is_object()
    };
    (is_reset || entries.iter().all(is_readable)).then(|| read(new))
}

/// Updates the managers after a write other than server-side apply. The writer becomes the only
/// manager of the changed fields.
pub(crate) fn after_update(
    old: &Value,
    new: &mut Value,
    name: &str,
    subresource: &str,
    custom: bool,
    now: Timestamp,
) {
    // Clients cannot set the managers in a write to a subresource.
    let stated = if subresource.is_empty() { stated(new) } else { None };
    let mut managers = stated.unwrap_or_else(|| of(old, custom));
    let difference = compare(old, new, custom);
    let mut gained = difference.added;
    gained.add(&difference.changed);
    if gained.is_empty() && difference.removed.is_empty() {
        return write(new, managers);
    }
    let api_version = text(new, &["apiVersion"]).to_owned();
    let mine = managers
        .iter()
        .position(|manager| manager.is(name, false, &api_version, subresource))
        .unwrap_or_else(|| {
            managers.push(Manager {
                name: name.to_owned(),
                applies: false,
                api_version,
                subresource: subresource.to_owned(),
                time: String::new(),
                fields: Fields::default(),
            });
            managers.len() - 1
        });
    for (index, manager) in managers.iter_mut().enumerate() {
        manager.fields.subtract(&difference.removed);
        if index == mine {
            let before = manager.fields.0.len();
            manager.fields.add(&gained);
            if manager.time.is_empty() || manager.fields.0.len() != before || !gained.is_empty() {
                manager.time = object::time(now);
            }
        } else {
            manager.fields.subtract(&difference.changed);
        }
    }
    write(new, managers);
}
