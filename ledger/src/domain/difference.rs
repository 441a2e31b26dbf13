//! Describes the differences between two versions of an object's configuration.

use super::image::ImageRef;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum number of differences that a version lists. Further differences are only counted.
const MAX_DIFFERENCES: usize = 5;
/// Maximum length of a value in a difference.
const MAX_VALUE_CHARS: usize = 60;
/// The start of the placeholder that replaces a secret in a configuration. In `(hidden
/// a1.1f3c9a2b)`, `a1` is the beginning of the key's id, and the rest is the beginning of the
/// secret's hash.
pub const SECRET_HASH_PREFIX: &str = "(hidden ";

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
        (Value::Array(old), Value::Array(new)) if all_have_names(old) && all_have_names(new) => {
            compare_by_name(path, old, new, found);
        }
        _ => found.push(replacement(path, before, after)),
    }
}

/// Compares the items of two lists that have the same `name`, such as containers.
fn compare_by_name<'a>(
    path: &mut Vec<&'a str>,
    before: &'a [Value],
    after: &'a [Value],
    found: &mut Vec<FieldDifference>,
) {
    let (old_keys, new_keys) = (item_keys(before), item_keys(after));
    let added = new_keys.iter().filter(|key| !old_keys.contains(key));
    for key in old_keys.iter().chain(added) {
        let old = old_keys.iter().position(|other| other == key).map_or(&Value::Null, |at| &before[at]);
        let new = new_keys.iter().position(|other| other == key).map_or(&Value::Null, |at| &after[at]);
        path.push(key.0);
        compare(path, old, new, found);
        path.pop();
    }
    let old_order = old_keys.iter().filter(|key| new_keys.contains(key));
    let new_order = new_keys.iter().filter(|key| old_keys.contains(key));
    if !old_order.eq(new_order) {
        found.push(difference(path, "another order"));
    }
}

/// Returns each item's name and the number of earlier items with that name. Names can repeat, for
/// example in `volumeMounts`.
fn item_keys(list: &[Value]) -> Vec<(&str, usize)> {
    let key = |at: usize| {
        let name = &list[at]["name"];
        let earlier = list[..at].iter().filter(|item| item["name"] == *name).count();
        (name.as_str().unwrap_or_default(), earlier)
    };
    (0..list.len()).map(key).collect()
}

fn all_have_names(list: &[Value]) -> bool {
    list.iter().all(|item| item["name"].is_string())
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
    FieldDifference { field: changed_field(path), text: format!("{}: {change}", describe_path(path)) }
}

/// Describes the replacement of a value. If only the tag of an image changes, names the repository
/// once: `shop/web:1 → 2`.
fn replacement(path: &[&str], before: &Value, after: &Value) -> FieldDifference {
    let images = before.as_str().zip(after.as_str()).filter(|_| changed_field(path) == ChangedField::Image);
    let tags = images.and_then(|(old, new)| ImageRef::parse(old).tag_change(ImageRef::parse(new)));
    let new = tags.map_or_else(|| abbreviate(after), |(_, tag)| abbreviate(&Value::from(tag)));
    difference(path, &format!("{} → {new}", abbreviate(before)))
}

/// Describes the path of a field: `image of app` for `spec.template.spec.containers.app.image`, and
/// `LOG_LEVEL` for `data.LOG_LEVEL`.
fn describe_path(path: &[&str]) -> String {
    const STRUCTURAL_KEYS: [&str; 8] =
        ["spec", "template", "jobTemplate", "containers", "initContainers", "metadata", "data", "env"];
    let mut parts: Vec<&str> = path.iter().copied().filter(|part| !STRUCTURAL_KEYS.contains(part)).collect();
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

/// A text, split at the placeholders of its secrets.
pub struct SplitText<'a> {
    /// The texts before, between and after the secrets.
    pub texts: Vec<&'a str>,
    /// The key id and the hash of each secret, such as `a1.1f3c9a2b`.
    pub hashes: Vec<&'a str>,
}

pub fn split_at_secrets(text: &str) -> SplitText<'_> {
    let mut parts = text.split(SECRET_HASH_PREFIX);
    let mut split = SplitText { texts: vec![parts.next().unwrap_or_default()], hashes: Vec::new() };
    for part in parts {
        let (hash, rest) = part.split_once(')').unwrap_or((part, ""));
        split.hashes.push(hash);
        split.texts.push(rest);
    }
    split
}

/// Whether two texts differ only because their secrets were hashed with different keys.
fn is_rehashed(old: &str, new: &str) -> bool {
    let (old, new) = (split_at_secrets(old), split_at_secrets(new));
    let mut hashes = old.hashes.iter().zip(&new.hashes);
    old.texts == new.texts && hashes.any(|(old, new)| key_id(old) != key_id(new))
}

fn key_id(hash: &str) -> &str {
    hash.split_once('.').map_or(hash, |(key_id, _)| key_id)
}

fn abbreviate(value: &Value) -> String {
    let text = match value {
        Value::Null => return "none".into(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let mut start: String =
        text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_VALUE_CHARS).collect();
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
        found.into_iter().map(|change| change.text).collect()
    }

    #[test]
    fn keys_of_a_config_map_are_ordinary_fields() {
        let data = |value: &str| json!({"data": {"annotations": value, "image": value, "replicas": value}});
        let fields: Vec<_> = differences(&data("1"), &data("2")).iter().map(|change| change.field).collect();
        assert_eq!(fields, [ChangedField::Other; 3]);
    }

    #[test]
    fn the_field_of_a_difference_does_not_depend_on_its_values() {
        let mut before = deployment("annotations:1", 2, "info");
        before["metadata"]["annotations"]["image"] = "old".into();
        let mut after = deployment("annotations:2", 3, "annotations");
        after["metadata"]["annotations"]["image"] = "new".into();
        let fields: Vec<_> = differences(&before, &after).iter().map(|change| change.field).collect();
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
    fn a_rehashed_secret_in_a_list_is_no_difference() {
        let config = |hash: &str| deployment("shop/web:1", 2, hash);
        assert!(differences(&config("(hidden a1.1f3c9a2b)"), &config("(hidden b2.00c0ffee)")).is_empty());
    }

    #[test]
    fn another_order_is_reported_only_if_items_have_moved() {
        let config = |count: u32, names: &[&str]| {
            let env: Value = names.iter().map(|name| json!({ "name": name })).collect();
            json!({"count": count, "env": env})
        };
        let changes = |after: Value| texts(differences(&config(1, &["A", "B"]), &after));
        assert_eq!(changes(config(1, &["B", "A"])), ["env: another order"]);
        assert_eq!(changes(config(2, &["B", "A"])), ["count: 1 → 2", "env: another order"]);
        assert_eq!(changes(config(1, &["C", "A", "B"])), [r#"C: none → {"name":"C"}"#]);
    }

    #[test]
    fn items_with_the_same_name_are_compared_one_by_one() {
        let mounts = |path: &str| json!([{"name": "v", "mountPath": "/a"}, {"name": "v", "mountPath": path}]);
        assert_eq!(texts(differences(&mounts("/b"), &mounts("/c"))), ["mountPath of v: /b → /c"]);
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
}
