//! The objects of the clusters as their watchers last saw them, with the versions of their
//! configuration.

use super::image::ImageRef;
use crate::RequestId;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use uuid::Uuid;

/// Maximum number of differences that a version lists. Further differences are only counted.
const MAX_DIFFERENCES: usize = 5;
/// Maximum length of a value in a difference, in characters.
const LONGEST_VALUE: usize = 60;
/// The start of the placeholder that replaces a secret in a configuration. In `(hidden
/// a1.1f3c9a2b)`, `a1` is the beginning of the key's id, and the rest is the beginning of the
/// secret's hash.
pub const HASHED: &str = "(hidden ";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KnownObject {
    pub cluster: String,
    pub kind: String,
    /// The namespace, or `None` for cluster-scoped kinds.
    pub namespace: Option<String>,
    pub name: String,
    pub uid: Uuid,
    /// The topmost owner, such as `Deployment/checkout` or the resource of an operator.
    pub owner: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub images: Vec<String>,
    pub details: ObjectDetails,
    pub created_at: Timestamp,
    /// When Petrel last noticed a change of the object.
    pub changed_at: Timestamp,
    /// When the object was deleted. Petrel keeps deleted objects for 30 days.
    pub gone_at: Option<Timestamp>,
}

/// Details that lists show. Each kind of object has only some of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ObjectDetails {
    /// Number of ready pods of a workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<u32>,
    /// Number of pods that a workload should have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub desired: Option<u32>,
    /// The object's phase, such as `Running` or `Bound`. Nodes have `Ready` or `NotReady`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Resource requests per pod, in cores, bytes or units. For a quota, the resources in use.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, f64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, f64>,
    /// What a node offers to pods, the size of a volume (`storage`), or the limits of a quota.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity: BTreeMap<String, f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class: Option<String>,
    /// The volume of a volume claim, or the claim of a volume, such as `shop/data-0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bound_to: Option<String>,
    /// Volume claims that a pod or workload mounts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<String>,
    /// ConfigMaps that a pod or workload reads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub config_maps: Vec<String>,
    /// The GitOps tool that manages the object, such as `Argo CD (application shop)`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
    /// The name of the Helm release, if Helm manages the object without a GitOps tool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub helm_release: Option<String>,
    /// Annotations that name the people responsible, such as `team` and `owner`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub contacts: BTreeMap<String, String>,
}

/// Objects that a watcher has seen since its last batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeenObjects {
    pub seen: Vec<SeenObject>,
    /// The uids of deleted objects.
    pub gone: Vec<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SeenObject {
    #[serde(flatten)]
    pub object: KnownObject,
    /// A hash of the object and its configuration. A new watcher compares it to find changes.
    pub digest: i64,
    /// The configurations that the watcher has seen since it last stored the object, oldest first.
    /// Empty for kinds whose versions Petrel does not keep.
    #[serde(skip)]
    pub configurations: Vec<SeenConfiguration>,
}

/// What people and tools configured: the object without its status. A keyed hash replaces each
/// secret, so that changes of secrets are visible.
#[derive(Clone, Debug, PartialEq)]
pub struct SeenConfiguration {
    pub doc: Value,
    /// Whether an autoscaler sets the replicas. If so, they are not part of the configuration.
    pub is_scaled: bool,
    pub at: Timestamp,
    pub manager: String,
    pub request: Option<RequestId>,
}

/// A version of an object's configuration. [`crate::Ledger::configuration`] returns its content.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObjectVersion {
    pub cluster: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    /// The number of the version, from 1. The numbering continues if an object is deleted and
    /// created again.
    pub number: u32,
    pub at: Timestamp,
    /// Who changed the object, as in `managedFields`: `kubectl-edit`, `argocd-controller` or
    /// `petrel`.
    pub manager: String,
    /// Petrel's request that changed the object.
    pub request: Option<RequestId>,
    /// Differences from the previous version. Empty for the first version.
    pub changes: Vec<FieldDifference>,
}

impl ObjectVersion {
    /// Describes all differences from the previous version in one line.
    pub fn summary(&self) -> String {
        self.changes.iter().map(|change| change.text.as_str()).collect::<Vec<_>>().join("; ")
    }
}

impl SeenConfiguration {
    /// Describes the differences from an earlier configuration. Empty if there are none.
    /// Ignores the number of replicas if an autoscaler sets it.
    pub fn changes(&self, before: &Value) -> Vec<FieldDifference> {
        if !self.is_scaled {
            return differences(before, &self.doc);
        }
        let mut unscaled = self.clone();
        unscaled.inherit_replicas(before);
        differences(before, &unscaled.doc)
    }

    /// Copies the number of replicas from an earlier configuration if an autoscaler sets it.
    pub fn inherit_replicas(&mut self, before: &Value) {
        if self.is_scaled && !self.doc["spec"].is_null() {
            self.doc["spec"]["replicas"] = before["spec"]["replicas"].clone();
        }
    }
}

/// The newest stored version of an object. `number` is 0 if the object has none.
#[derive(Clone, Default)]
pub(crate) struct NewestVersion {
    pub number: i32,
    pub at: Timestamp,
    pub doc: Value,
    pub is_signed: bool,
}

/// A version of an object's configuration that is not stored yet.
pub(crate) struct NewVersion {
    pub number: i32,
    pub configuration: SeenConfiguration,
    /// Differences from the previous version. Empty for the first version.
    pub changes: Vec<FieldDifference>,
}

/// Returns a version for each seen configuration that differs from the previous one, oldest first.
pub(crate) fn new_versions(stored: &NewestVersion, seen: &SeenObject) -> Vec<NewVersion> {
    let mut versions: Vec<NewVersion> = Vec::new();
    for mut configuration in seen.configurations.iter().cloned() {
        let (previous_number, previous_doc, is_trusted) = match versions.last() {
            Some(previous) => (previous.number, &previous.configuration.doc, true),
            None => (stored.number, &stored.doc, stored.is_signed),
        };
        // Never copy the number of replicas from an unsigned version, because it may be forged.
        if is_trusted {
            configuration.inherit_replicas(previous_doc);
        }
        let changes = if previous_number == 0 { Vec::new() } else { configuration.changes(previous_doc) };
        if previous_number > 0 && changes.is_empty() {
            continue;
        }
        // If the entry in `managedFields` is older than the stored version, it describes an earlier
        // change. The author of this change is then unknown.
        if configuration.at < stored.at && configuration.request.is_none() {
            (configuration.at, configuration.manager) = (seen.object.changed_at, String::new());
        }
        versions.push(NewVersion { number: previous_number.saturating_add(1), configuration, changes });
    }
    versions
}

/// One difference between two configurations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldDifference {
    pub field: ChangedField,
    /// The description for people, such as `image of app: shop/web:1 → 2`.
    pub text: String,
}

/// The kind of a changed field. Changes are shown in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangedField {
    Image,
    Replicas,
    Other,
    Annotation,
}

fn changed_field(path: &[&str]) -> ChangedField {
    match path {
        _ if path.windows(2).any(|pair| matches!(pair, ["metadata", "annotations"])) => {
            ChangedField::Annotation
        }
        [.., "containers" | "initContainers", _, "image"] => ChangedField::Image,
        ["spec", "replicas"] => ChangedField::Replicas,
        _ => ChangedField::Other,
    }
}

fn difference(path: &[&str], change: &str) -> FieldDifference {
    FieldDifference { field: changed_field(path), text: format!("{}: {change}", words(path)) }
}

/// Describes the replacement of a value. If only the tag of an image changes, names the repository
/// once: `shop/web:1 → 2`.
fn replacement(path: &[&str], before: &Value, after: &Value) -> FieldDifference {
    let images = before.as_str().zip(after.as_str()).filter(|_| changed_field(path) == ChangedField::Image);
    let tags = images.and_then(|(old, new)| ImageRef::parse(old).tag_change(ImageRef::parse(new)));
    let new = tags.map_or_else(|| short(after), |(_, tag)| short(&Value::from(tag)));
    difference(path, &format!("{} → {new}", short(before)))
}

/// Describes the path of a field: `image of app` for `spec.template.spec.containers.app.image`, and
/// `LOG_LEVEL` for `data.LOG_LEVEL`.
fn words(path: &[&str]) -> String {
    const OUTER: [&str; 8] =
        ["spec", "template", "jobTemplate", "containers", "initContainers", "metadata", "data", "env"];
    let mut parts: Vec<&str> = path.iter().copied().filter(|part| !OUTER.contains(part)).collect();
    // For an environment variable, leave out `value`, the last part of the path.
    if parts.len() > 1 && parts.last() == Some(&"value") {
        parts.pop();
    }
    match parts[..] {
        [] => path.last().copied().unwrap_or("configuration").into(),
        [one] => one.into(),
        [first, ref rest @ ..] => format!("{} of {first}", rest.join(".")),
    }
}

/// Describes the differences between two configurations. New images come first, annotations last.
pub fn differences(before: &Value, after: &Value) -> Vec<FieldDifference> {
    let mut found = Vec::new();
    compare(&mut Vec::new(), before, after, &mut found);
    found.sort_by_key(|change| change.field);
    if found.len() > MAX_DIFFERENCES {
        let more = found.len() - MAX_DIFFERENCES;
        // The count of omitted differences keeps the field of the most important one.
        found.truncate(MAX_DIFFERENCES + 1);
        found[MAX_DIFFERENCES].text = format!("{more} more");
    }
    found
}

/// Splits a text at its hidden secrets. Returns the texts between them, and the key id and hash of
/// each secret.
pub fn split_hidden(text: &str) -> (Vec<&str>, Vec<&str>) {
    let mut parts = text.split(HASHED);
    let (mut texts, mut hashes) = (vec![parts.next().unwrap_or_default()], Vec::new());
    for part in parts {
        let (hash, rest) = part.split_once(')').unwrap_or((part, ""));
        hashes.push(hash);
        texts.push(rest);
    }
    (texts, hashes)
}

/// Whether two texts differ only because their secrets were hashed with different keys.
fn is_rehashed(old: &str, new: &str) -> bool {
    let ((old, before), (new, after)) = (split_hidden(old), split_hidden(new));
    old == new && before.iter().zip(&after).any(|(old, new)| old.split('.').next() != new.split('.').next())
}

fn compare<'a>(
    path: &mut Vec<&'a str>,
    before: &'a Value,
    after: &'a Value,
    found: &mut Vec<FieldDifference>,
) {
    match (before, after) {
        _ if before == after => {}
        (Value::String(old), Value::String(new)) if is_rehashed(old, new) => {}
        (Value::Object(old), Value::Object(new)) => {
            let added = new.keys().filter(|key| !old.contains_key(*key));
            for key in old.keys().chain(added) {
                path.push(key);
                compare(path, &before[key], &after[key], found);
                path.pop();
            }
        }
        (Value::Array(old), Value::Array(new)) if is_named(old) && is_named(new) => {
            let name = |item: &'a Value| item["name"].as_str().unwrap_or_default();
            let find = |list: &'a [Value], name: &str| list.iter().find(|item| item["name"] == name);
            let added = new.iter().filter(|item| find(old, name(item)).is_none());
            for item in old.iter().chain(added) {
                path.push(name(item));
                let [old, new] = [old, new].map(|list| find(list, name(item)).unwrap_or(&Value::Null));
                compare(path, old, new, found);
                path.pop();
            }
            if found.is_empty() {
                found.push(difference(path, "another order"));
            }
        }
        _ => found.push(replacement(path, before, after)),
    }
}

fn is_named(list: &[Value]) -> bool {
    list.iter().all(|item| item["name"].is_string())
}

fn short(value: &Value) -> String {
    let text = match value {
        Value::Null => return "none".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let mut start: String =
        text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(LONGEST_VALUE).collect();
    if start.len() < text.len() {
        start.push('…');
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn deployment(image: &str, replicas: u32, level: &str) -> Value {
        let env = json!([{"name": "LOG_LEVEL", "value": level}]);
        let containers = json!([{"name": "app", "image": image, "env": env}]);
        json!({"spec": {"replicas": replicas, "template": {"spec": {"containers": containers}}}})
    }

    fn texts(found: Vec<FieldDifference>) -> Vec<String> {
        found.into_iter().map(|one| one.text).collect()
    }

    #[test]
    fn keys_of_a_config_map_are_ordinary_fields() {
        let data = |value: &str| json!({"data": {"annotations": value, "image": value, "replicas": value}});
        let fields: Vec<_> = differences(&data("1"), &data("2")).iter().map(|one| one.field).collect();
        assert_eq!(fields, [ChangedField::Other; 3]);
    }

    #[test]
    fn the_field_of_a_difference_does_not_depend_on_its_values() {
        let mut before = deployment("annotations:1", 2, "info");
        before["metadata"]["annotations"]["image"] = "old".into();
        let mut after = deployment("annotations:2", 3, "annotations");
        after["metadata"]["annotations"]["image"] = "new".into();
        let fields: Vec<_> = differences(&before, &after).iter().map(|one| one.field).collect();
        use ChangedField::*;
        assert_eq!(fields, [Image, Replicas, Other, Annotation]);
    }

    #[test]
    fn differences_are_short_sentences() {
        let (before, after) = (deployment("shop/web:1", 2, "info"), deployment("shop/web:2", 3, "debug"));
        assert_eq!(
            texts(differences(&before, &after)),
            ["image of app: shop/web:1 → 2", "replicas: 2 → 3", "LOG_LEVEL of app: info → debug"]
        );
        assert!(differences(&before, &before).is_empty());
        let data = |keys: std::ops::Range<u8>| {
            let data =
                keys.map(|key| (format!("KEY_{key}"), json!("x\ny"))).collect::<serde_json::Map<_, _>>();
            json!({ "data": data })
        };
        let many = texts(differences(&data(0..0), &data(0..9)));
        assert_eq!((many.len(), many[0].as_str(), many[5].as_str()), (6, "KEY_0: none → x y", "4 more"));
    }

    #[test]
    fn a_secret_has_not_changed_because_its_hash_has_another_key() {
        let changes = |old: &str, new: &str| {
            let config = |hash: &str| json!({"data": {"URL": format!("https://app:{hash}@shop")}});
            differences(&config(old), &config(new)).len()
        };
        assert_eq!(changes("(hidden a1.1f3c9a2b)", "(hidden b2.00c0ffee)"), 0);
        assert_eq!(changes("(hidden a1.1f3c9a2b)", "(hidden a1.00c0ffee)"), 1);
        assert_eq!(changes("a", "b"), 1);
    }

    #[test]
    fn replicas_count_only_if_no_autoscaler_sets_them() {
        let changes = |is_scaled| {
            let (at, manager) = (Timestamp::UNIX_EPOCH, String::new());
            let doc = deployment("shop/web:1", 5, "info");
            let new = SeenConfiguration { doc, is_scaled, at, manager, request: None };
            texts(new.changes(&deployment("shop/web:1", 2, "info")))
        };
        assert_eq!(changes(false), ["replicas: 2 → 5"]);
        assert_eq!(changes(true), [""; 0]);
    }
}
