//! Gives equal values one notation.
//!
//! The API server stores a custom resource as people have written it. The controller of Argo
//! Rollouts then writes it back from its Go types, with each new revision. That changes the
//! notation of quantities, and adds or removes empty fields.

use super::quantity;
use model::Kind;
use serde_json::Value;

/// Returns a quantity as Kubernetes writes it: a whole number with the largest possible suffix of
/// its family. Returns `None` for other values, and for an exponent, which Kubernetes keeps.
fn usual_quantity(value: &Value) -> Option<String> {
    let (millis, text) = (quantity(value)?.millis(), value.as_str().unwrap_or_default());
    let (suffixes, base, mut number) = match millis {
        _ if text.contains('e') => return None,
        0 => return Some("0".into()),
        _ if text.ends_with('i') && millis % 1000 == 0 && millis >= 1_024_000 => {
            (["", "Ki", "Mi", "Gi", "Ti", "Pi"], 1024, millis / 1000)
        }
        _ => (["m", "", "k", "M", "G", "T"], 1000, millis),
    };
    let mut index = 0;
    while number % base == 0 && index + 1 < suffixes.len() {
        (number, index) = (number / base, index + 1);
    }
    Some(format!("{number}{}", suffixes[index]))
}

/// Rewrites the quantities in a part of a pod template, which is the field `name` of `parent`.
pub(super) fn rewrite_quantities(parent: &str, name: &str, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(key, part)| rewrite_quantities(name, key, part))
        }
        Value::Array(items) => items.iter_mut().for_each(|item| rewrite_quantities(parent, name, item)),
        _ if ["limits", "requests", "overhead"].contains(&parent)
            || (parent, name) == ("emptyDir", "sizeLimit") =>
        {
            if let Some(usual) = usual_quantity(value) {
                *value = usual.into();
            }
        }
        _ => {}
    }
}

/// Replaces the values that Go cannot tell from missing ones by `null`, and removes their fields.
fn remove_empty(name: &str, value: &mut Value) {
    let is_empty = match value {
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(key, part)| remove_empty(key, part));
            fields.retain(|_, part| !part.is_null());
            fields.is_empty()
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| remove_empty(name, item));
            items.is_empty()
        }
        _ => *value == false || *value == "" || name == "divisor" && *value == "0",
    };
    if is_empty {
        *value = Value::Null;
    }
}

/// Returns the value of a field of `object` in a form for comparisons, which the controller of a
/// Rollout does not change. `names` leads to the field. Other objects keep their values.
pub(crate) fn comparable(object: &Value, names: &[&str], mut value: Value) -> Value {
    let name = |from_end: usize| names.iter().rev().nth(from_end).copied().unwrap_or_default();
    let is_about_template = names.iter().zip(["spec", "template"]).all(|(own, name)| *own == name);
    if object["kind"] == Kind::Rollout && is_about_template {
        rewrite_quantities(name(1), name(0), &mut value);
        remove_empty(name(0), &mut value);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn quantities_get_the_notation_of_kubernetes() {
        for (written, stored) in [
            (json!("1000m"), "1"),
            (json!(1), "1"),
            (json!(0.5), "500m"),
            (json!("1024Mi"), "1Gi"),
            (json!("1.5Gi"), "1536Mi"),
            (json!("2000M"), "2G"),
            (json!("1073741824"), "1073741824"),
            (json!("0Mi"), "0"),
        ] {
            assert_eq!(usual_quantity(&written).as_deref(), Some(stored), "{written}");
        }
    }

    #[test]
    fn only_a_rollout_loses_its_empty_fields() {
        let written = json!({"name": "app", "env": [{"name": "A", "value": ""}], "args": ["1000m"]});
        let stored = json!({"name": "app", "env": [{"name": "A"}], "args": ["1000m"], "resources": {}});
        let of = |kind: &str, container: &Value| {
            comparable(&json!({"kind": kind}), &["spec", "template", "spec", "containers"], container.clone())
        };
        assert_eq!(of("Rollout", &written), of("Rollout", &stored));
        assert_eq!(of("Rollout", &written)["args"][0], "1000m");
        assert_eq!(of("Deployment", &written), written);
    }
}
