//! The table columns of custom resources: the name and the `additionalPrinterColumns`.

use super::cell::since;
use crate::object::text;
use crate::resource::Resource;
use jiff::Timestamp;
use jsonpath_rust::JsonPath;
use serde_json::{Value, json};

pub(super) fn columns(resource: &Resource) -> Vec<Value> {
    let name = json!({"name": "Name", "type": "string", "format": "name", "description": "", "priority": 0});
    let declared = resource.columns.iter().map(|column| {
        let path = text(column, &["jsonPath"]);
        let description = match text(column, &["description"]) {
            "" => format!("Custom resource definition column (in JSONPath format): {path}"),
            description => description.to_owned(),
        };
        json!({"name": column["name"], "type": column["type"], "format": text(column, &["format"]), "description": description, "priority": column["priority"].as_i64().unwrap_or(0)})
    });
    std::iter::once(name).chain(declared).collect()
}

pub(super) fn cells(resource: &Resource, object: &Value, now: Timestamp) -> Vec<Value> {
    let declared = resource.columns.iter().map(|column| {
        let path = standard(text(column, &["jsonPath"]));
        let found = object.query(&path).ok().and_then(|found| found.first().copied());
        found.map_or(Value::Null, |value| cell(text(column, &["type"]), value, now))
    });
    std::iter::once(object["metadata"]["name"].clone()).chain(declared).collect()
}

/// Returns the cell for a value, or null if the value does not have the type of its column.
fn cell(kind: &str, value: &Value, now: Timestamp) -> Value {
    match (kind, value) {
        ("string", Value::String(_)) | ("boolean", Value::Bool(_)) | ("number", Value::Number(_)) => {
            value.clone()
        }
        ("string", value) => json!(value.to_string()),
        ("integer", Value::Number(number)) => json!(number.as_f64().map(|number| number as i64)),
        ("date", Value::String(_)) => json!(since(value, &[], now)),
        _ => Value::Null,
    }
}

/// Converts a path of Kubernetes to the syntax of RFC 9535. For example,
/// `.metadata.labels.app\.kubernetes\.io/name` becomes
/// `$["metadata"]["labels"]["app.kubernetes.io/name"]`.
fn standard(path: &str) -> String {
    let (mut out, mut name, mut depth) = (String::from("$"), String::new(), 0);
    let mut letters = path.chars().chain(['.']);
    while let Some(letter) = letters.next() {
        match letter {
            '.' | '[' if depth == 0 => {
                if !name.is_empty() {
                    out.push_str(&json!([std::mem::take(&mut name)]).to_string());
                }
                if letter == '[' {
                    out.push('[');
                    depth = 1;
                }
            }
            '\\' if depth == 0 => name.extend(letters.next()),
            _ if depth == 0 => name.push(letter),
            _ => {
                depth += i32::from(letter == '[') - i32::from(letter == ']');
                out.push(letter);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_kubernetes_are_translated() {
        for (path, rfc) in [
            (".spec.partitions", r#"$["spec"]["partitions"]"#),
            (r".metadata.labels.strimzi\.io/cluster", r#"$["metadata"]["labels"]["strimzi.io/cluster"]"#),
            (
                r#".status.conditions[?(@.type=="Ready")].status"#,
                r#"$["status"]["conditions"][?(@.type=="Ready")]["status"]"#,
            ),
            (".spec.hostnames[0]", r#"$["spec"]["hostnames"][0]"#),
        ] {
            assert_eq!(standard(path), rfc);
        }
    }
}
