//! The footprint of a tool that applies whole manifests, such as Helm. It has all fields of the
//! manifests, also the unchanged ones, because an undo writes them all again.

use super::path::{FieldPath, Segment};
use super::{Author, Footprint, Foreign, authors};
use crate::objects::{are_unique, merge_key};
use jiff::Timestamp;
use model::{Keys, WORKLOADS};
use serde_json::Value;

/// A manifest replaces these maps as a whole, so it also discards an added key.
const ATOMIC_MAPS: [&str; 4] = ["nodeSelector", "podSelector", "selector", "valueFrom"];

/// The manifests of one object. Each is null if its revision lacks the object.
#[derive(Clone, Default)]
pub struct ObjectManifests {
    /// From the revision that the run creates.
    pub new: Value,
    /// From the revision that the undo restores.
    pub old: Value,
}

impl ObjectManifests {
    /// Returns the footprint of a tool that has found `before`, and has left `after`.
    pub fn footprint(&self, request: impl ToString, keys: &Keys, before: &Value, after: &Value) -> Footprint {
        Footprint::new(request).with_fields(keys, self.fields(after), before, after, false)
    }

    /// Returns the fields of the manifests in which `live` differs from `expected`.
    pub fn differing(&self, expected: &Value, live: &Value) -> Option<Foreign> {
        let mut paths = self.fields(expected);
        paths.retain(|path| path.comparable_in(expected) != path.comparable_in(live));
        foreign(paths, live)
    }

    /// Stands in for a footprint that a crash or a lost answer has prevented. Returns the fields
    /// that somebody other than `tool` has removed, or has given another value since `began`.
    pub fn changed_since(&self, tool: &str, began: Timestamp, live: &Value) -> Option<Foreign> {
        let is_other = |author: Author<'_>| {
            author.name() != tool && author.time().is_none_or(|at| at.as_second() >= began.as_second())
        };
        let mut paths = self.fields(live);
        paths.retain(|path| {
            let [new, old, found] =
                [&self.new, &self.old, live].map(|one| path.comparable_in(one).unwrap_or_default());
            match found {
                Value::Null => is_filled(&new) && is_filled(&old),
                found => found != new && found != old && authors(live, path).any(is_other),
            }
        });
        foreign(paths, live)
    }

    /// Leaves out what controllers change: metadata, the fields around a pod template, and the
    /// empty keys of Secrets.
    fn fields(&self, stored: &Value) -> Vec<FieldPath> {
        let mut found = Vec::new();
        for manifest in [&self.new, &self.old] {
            let roots: &[&str] = match stored["kind"].as_str().unwrap_or_default() {
                "Secret" => {
                    let maps =
                        ["data", "stringData"].into_iter().filter_map(|name| manifest[name].as_object());
                    let keys = maps.flatten().filter(|(_, value)| is_filled(value));
                    found.extend(
                        keys.map(|(key, _)| below(&FieldPath::of("/data"), Segment::Name(key.clone()))),
                    );
                    &[]
                }
                "ConfigMap" => &["/data", "/binaryData"],
                kind if WORKLOADS.contains(kind) => &["/spec/template"],
                _ => &["/spec"],
            };
            for (root, value) in roots.iter().filter_map(|root| Some((root, manifest.pointer(root)?))) {
                add_fields(FieldPath::of(root), value, stored, &mut found);
            }
        }
        // Sorting puts the fields of one parent side by side, where a large footprint combines them.
        found.sort_by_cached_key(ToString::to_string);
        found.dedup();
        found
    }
}

fn foreign(paths: Vec<FieldPath>, live: &Value) -> Option<Foreign> {
    (!paths.is_empty()).then(|| Foreign::at(paths, live, true))
}

fn below(path: &FieldPath, segment: Segment) -> FieldPath {
    FieldPath(path.0.iter().cloned().chain([segment]).collect())
}

/// Returns false for the values that the API server drops.
fn is_filled(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        value => *value != "" && *value != 0 && *value != false,
    }
}

/// Adds the fields that a manifest overwrites with its `value` at `path`.
fn add_fields(path: FieldPath, value: &Value, stored: &Value, found: &mut Vec<FieldPath>) {
    let name = match path.0.last() {
        Some(Segment::Name(name)) => name.as_str(),
        _ => "",
    };
    let is_atomic = ATOMIC_MAPS.contains(&name);
    match (value, merge_key(name)) {
        // An empty `args:` in a template removes all arguments, but others may fill `env:`.
        (Value::Null, Some(_)) => {}
        (Value::Null, None) if !is_atomic && path.value_in(stored).is_some_and(|one| one.is_object()) => {}
        (Value::Object(fields), _) if !is_atomic => {
            for (name, field) in fields {
                add_fields(below(&path, Segment::Name(name.clone())), field, stored, found);
            }
        }
        (Value::Array(items), Some(key)) if are_unique(items, key) => {
            for item in items {
                add_fields(below(&path, Segment::Item(key.into(), item[key].clone())), item, stored, found);
            }
        }
        _ => found.push(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn only(new: Value) -> ObjectManifests {
        ObjectManifests { new, old: Value::Null }
    }

    fn workload(replicas: u32, containers: Value) -> Value {
        let template = json!({"spec": {"containers": containers}});
        json!({"kind": "Deployment", "spec": {"replicas": replicas, "template": template}})
    }

    #[test]
    fn a_workload_differs_only_in_the_fields_that_its_pod_template_names() {
        let manifests = only(workload(1, json!([{"name": "app", "args": ["a"], "env": [], "envFrom": []}])));
        let stored = workload(1, json!([{"name": "app", "args": ["a"]}]));
        let keys = model::examples::test_keys();
        let footprint = manifests.footprint("r", &keys, &Value::Null, &stored);
        for (containers, is_same) in [
            (json!([{"name": "proxy"}, {"name": "app", "args": ["a"], "env": [{"name": "HASH"}]}]), true),
            (json!([{"name": "app", "args": ["a", "b"]}]), false),
            (json!([{"name": "app"}]), false),
            (json!([{"name": "app", "args": ["a"], "envFrom": [{}]}]), false),
        ] {
            let live = workload(5, containers);
            assert_eq!(manifests.differing(&stored, &live).is_none(), is_same, "{live}");
            assert_eq!(footprint.rewritten(&keys, &live), manifests.differing(&stored, &live), "{live}");
        }
    }

    #[test]
    fn a_controller_may_fill_the_empty_keys_of_a_secret() {
        let manifests = only(json!({"stringData": {"password": "a"}, "data": {"tls.crt": ""}}));
        assert_eq!(manifests.fields(&json!({"kind": "Secret"})), [FieldPath::of("/data/password")]);
    }

    #[test]
    fn an_added_key_of_a_selector_is_a_change() {
        let service = |selector: Value| json!({"kind": "Service", "spec": {"selector": selector}});
        let (stored, live) = (service(json!({"app": "web"})), service(json!({"app": "web", "track": "a"})));
        for manifest in [stored.clone(), service(Value::Null)] {
            assert!(only(manifest).differing(&stored, &live).is_some());
        }
    }

    #[test]
    fn without_a_footprint_the_authors_of_fields_decide() {
        let map = |level: Value| json!({"kind": "ConfigMap", "data": {"LEVEL": level}});
        let manifests = ObjectManifests { new: map("debug".into()), old: map("info".into()) };
        let (began, earlier) = ("2026-12-23T12:00:00Z", "2026-12-23T11:00:00Z");
        for (level, manager, time, expected) in [
            (json!("warn"), "kubectl", began, Some("data.LEVEL (by kubectl)")),
            (json!("warn"), "kubectl", earlier, None),
            (json!("from a webhook"), "helm", began, None),
            (json!("info"), "kubectl", began, None),
            (Value::Null, "helm", began, Some("data.LEVEL")),
        ] {
            let fields = if level.is_null() { json!({}) } else { json!({"f:data": {"f:LEVEL": {}}}) };
            let mut live = map(level);
            live["metadata"]["managedFields"] =
                json!([{"manager": manager, "time": time, "fieldsV1": fields}]);
            let found = manifests.changed_since("helm", began.parse().unwrap(), &live);
            assert_eq!(found.map(|fields| fields.to_string()).as_deref(), expected, "{live}");
        }
    }
}
