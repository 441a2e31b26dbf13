//! Parses and searches JSON from other services.

use serde::de::{DeserializeOwned, Error as _};
use serde_json::Value;

/// Maximum number of values in a JSON text. Limiting the text's size is not enough, because 7 bytes
/// of JSON can need 600 bytes of memory.
const MAX_VALUES: usize = 500_000;

/// Parses JSON like `serde_json::from_slice`, but fails if parsing would need too much memory.
pub fn read<T: DeserializeOwned>(text: &[u8]) -> serde_json::Result<T> {
    match values(text) > MAX_VALUES {
        true => Err(serde_json::Error::custom(format!("the JSON text has more than {MAX_VALUES} values"))),
        false => serde_json::from_slice(text),
    }
}

/// Returns the elements of a JSON array. Returns no elements if the value is not an array.
pub fn items(value: &Value) -> impl Iterator<Item = &Value> + Clone {
    value.as_array().into_iter().flatten()
}

/// Returns true if any string in the value, at any depth, passes the test. Ignores field names.
pub fn any_text(value: &Value, test: fn(&str) -> bool) -> bool {
    match value {
        Value::String(text) => test(text),
        Value::Array(all) => all.iter().any(|item| any_text(item, test)),
        Value::Object(fields) => fields.values().any(|field| any_text(field, test)),
        _ => false,
    }
}

/// Returns true if an object's status has this condition with the status `True`.
pub fn has_condition(object: &Value, name: &str) -> bool {
    items(&object["status"]["conditions"]).any(|one| one["type"] == name && one["status"] == "True")
}

/// Estimates the number of JSON values: counts commas and opening brackets outside of strings.
fn values(text: &[u8]) -> usize {
    let (mut count, mut in_string, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            // Skip the escaped character after a backslash.
            b'\\' => drop(bytes.next()),
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_inside_strings_do_not_count_as_values() {
        assert_eq!(values(br#"{"a":"[,\",{","b":[1,2]}"#), 4);
    }

    #[test]
    fn a_text_with_too_many_values_is_refused_before_it_needs_memory() {
        let text = |count: usize| format!("[{}0]", "{\"\":0},".repeat(count));
        assert!(read::<Value>(text(1_000).as_bytes()).is_ok());
        let refused = read::<Value>(text(MAX_VALUES).as_bytes()).unwrap_err();
        assert_eq!(refused.to_string(), "the JSON text has more than 500000 values");
    }
}
