//! Makes the JSON of an API server safe to parse. The server hardly checks `managedFields` and
//! free-form fields, so the author of one object could otherwise fail every list of its kind.
//!
//! The filter replaces invalid UTF-8, and empties values that are too deep or too many. In a single
//! object, it empties only parts of `managedFields`, because diffs and undos need the rest.

use serde_json::Value;
use text::json::{ARRAY_MEMORY, ENTRY_MEMORY, MAP_MEMORY};

/// Levels to keep in a list. The parser allows 128.
const MAX_LIST_DEPTH: usize = 110;
/// Levels to keep in `managedFields`. Real objects need about 20.
const MAX_MANAGED_DEPTH: usize = 64;
/// Memory for the parsed `managedFields` of each object of a list, in bytes.
const MAX_MANAGED_MEMORY_IN_LIST: usize = 1 << 20;
/// The same for a single object, whose `managedFields` Petrel can write back.
const MAX_MANAGED_MEMORY: usize = 32 << 20;
/// Memory for one parsed object of a list, in bytes. Above this limit, the filter ends each array
/// after its current item. In a watch, the limit applies to each top-level field.
const MAX_OBJECT_MEMORY_IN_LIST: usize = 16 << 20;
/// The depth of the items of a list. In a watch, this is the depth of `metadata` and `spec`.
const ITEM_DEPTH: usize = 3;
/// Longer than each key that the filter looks for.
const MAX_KEY_BYTES: usize = 16;

/// The position in a stream of JSON. The default is for a single object.
#[derive(Default)]
pub struct JsonFilter {
    is_list: bool,
    shortens_arrays: bool,
    /// The start of a character whose other bytes are in the next part.
    incomplete: Vec<u8>,
    token: JsonToken,
    /// The start of the last string.
    key: Vec<u8>,
    /// The number of open brackets.
    depth: usize,
    /// Bit `n` is set if the open bracket at depth `n` is `[`.
    arrays: u128,
    /// The value of `memory` where the current item of a list began.
    item_start: usize,
    /// True below the top-level fields that contain the metadata of objects.
    in_metadata: bool,
    /// The depth of the outermost open `spec`.
    spec_depth: Option<usize>,
    managed: Option<ManagedFieldsStart>,
    /// The depth of the value that the filter is emptying.
    cut_depth: Option<usize>,
    memory: usize,
}

#[derive(Clone, Copy, Default)]
enum JsonToken {
    #[default]
    Other,
    MapStart,
    Text,
    Escape,
}

/// The counters of the filter where `managedFields` began.
#[derive(Clone, Copy)]
struct ManagedFieldsStart {
    depth: usize,
    memory: usize,
}

impl JsonFilter {
    /// Returns a filter for a list or a watch.
    pub fn for_lists() -> JsonFilter {
        JsonFilter { shortens_arrays: true, ..JsonFilter::for_webhooks() }
    }

    /// Returns a filter for the call of a webhook, which can contain many objects.
    pub fn for_webhooks() -> JsonFilter {
        JsonFilter { is_list: true, ..JsonFilter::default() }
    }

    /// Returns about how many bytes the output so far needs when parsed, without its strings.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the next part of the stream. The whole stream keeps its length.
    pub fn apply(&mut self, part: &[u8]) -> Vec<u8> {
        let mut part = self.valid_utf8(part);
        let mut rest = &mut part[..];
        while let Some((byte, after)) = self.skip_letters(rest).split_first_mut() {
            rest = after;
            let was_cut = self.cut_depth.is_some();
            self.memory += match (self.token, *byte) {
                _ if was_cut => 0,
                (JsonToken::MapStart, b'"') => MAP_MEMORY,
                (JsonToken::Other, b'[') => ARRAY_MEMORY,
                (JsonToken::Other, b',') => ENTRY_MEMORY,
                _ => 0,
            };
            match (self.token, *byte) {
                (JsonToken::Text, b'"') => self.token = JsonToken::Other,
                (JsonToken::Text, b'\\') => {
                    self.token = JsonToken::Escape;
                    // No key that the filter looks for has an escape.
                    self.key.clear();
                    self.key.push(b'\\');
                }
                (JsonToken::Escape, _) => self.token = JsonToken::Text,
                (_, b'"') => {
                    self.token = JsonToken::Text;
                    self.key.clear();
                }
                (_, b'{') => self.open(JsonToken::MapStart),
                (_, b'[') => self.open(JsonToken::Other),
                (_, b'}' | b']') => self.close(),
                (_, b',') if !was_cut && self.must_end_array() => {
                    (self.cut_depth, *byte) = (Some(self.depth), b' ')
                }
                (_, b',') => self.key.clear(),
                _ => {}
            }
            if was_cut && self.cut_depth.is_some() {
                *byte = b' ';
            }
        }
        part
    }

    /// Inside a string, passes everything up to its end or its next escape. Returns the rest.
    fn skip_letters<'a>(&mut self, bytes: &'a mut [u8]) -> &'a mut [u8] {
        if !matches!(self.token, JsonToken::Text) {
            return bytes;
        }
        let end = memchr::memchr2(b'"', b'\\', bytes).unwrap_or(bytes.len());
        let (letters, rest) = bytes.split_at_mut(end);
        self.key.extend_from_slice(&letters[..end.min(MAX_KEY_BYTES - self.key.len())]);
        if self.cut_depth.is_some() {
            letters.fill(b' ');
        }
        rest
    }

    /// Replaces each invalid byte with `?`. Keeps an incomplete character for the next call.
    fn valid_utf8(&mut self, part: &[u8]) -> Vec<u8> {
        let mut bytes = std::mem::take(&mut self.incomplete);
        bytes.extend_from_slice(part);
        let mut valid = 0;
        while let Err(error) = str::from_utf8(&bytes[valid..]) {
            valid += error.valid_up_to();
            match error.error_len() {
                Some(length) => bytes[valid..valid + length].fill(b'?'),
                None => self.incomplete = bytes.split_off(valid),
            }
        }
        bytes
    }

    fn open(&mut self, token: JsonToken) {
        self.token = token;
        self.depth += 1;
        match token {
            JsonToken::MapStart => self.arrays &= !self.depth_bit(),
            _ => self.arrays |= self.depth_bit(),
        }
        if self.depth <= ITEM_DEPTH {
            self.item_start = self.memory;
        }
        if self.depth == 2 {
            self.in_metadata = self.is_list || matches!(&self.key[..], b"metadata" | b"items" | b"rows");
        }
        if self.key == b"spec" {
            self.spec_depth.get_or_insert(self.depth);
        }
        if self.in_metadata && self.key == b"managedFields" {
            self.managed.get_or_insert(ManagedFieldsStart { depth: self.depth, memory: self.memory });
        }
        if self.exceeds_limits() {
            self.cut_depth.get_or_insert(self.depth);
        }
    }

    fn exceeds_limits(&self) -> bool {
        let max_memory = if self.is_list { MAX_MANAGED_MEMORY_IN_LIST } else { MAX_MANAGED_MEMORY };
        let in_managed_fields = self.managed.is_some_and(|start| {
            let depth = self.depth - start.depth;
            // Keep the entries at depth 1, which name the managers.
            depth >= MAX_MANAGED_DEPTH || depth > 1 && self.memory - start.memory >= max_memory
        });
        // The `managedFields` of a template have no effect, and can even contain invalid escapes.
        let in_template = self.managed.is_some() && self.spec_depth.is_some();
        in_managed_fields || in_template || self.is_list && self.depth >= MAX_LIST_DEPTH
    }

    /// Returns true inside an array of a list item that needs too much memory.
    fn must_end_array(&self) -> bool {
        let is_in_array = self.depth >= ITEM_DEPTH && self.arrays & self.depth_bit() != 0;
        self.shortens_arrays && is_in_array && self.memory - self.item_start > MAX_OBJECT_MEMORY_IN_LIST
    }

    fn depth_bit(&self) -> u128 {
        1 << self.depth.min(127)
    }

    fn close(&mut self) {
        self.token = JsonToken::Other;
        // No comma separates the events of a watch, so the last string would become the next key.
        self.key.clear();
        self.cut_depth.take_if(|depth| *depth == self.depth);
        self.spec_depth.take_if(|depth| *depth == self.depth);
        self.managed.take_if(|start| start.depth == self.depth);
        self.depth = self.depth.saturating_sub(1);
    }
}

/// Returns true if a value is so large that it may come from a shortened object of a list. Never
/// write such a value back.
pub fn is_huge(value: &Value) -> bool {
    memory_of(value) > MAX_OBJECT_MEMORY_IN_LIST / 2
}

/// Returns about how many bytes of memory a parsed value needs, including its strings.
pub fn memory_of(value: &Value) -> usize {
    let entry = |value| ENTRY_MEMORY + memory_of(value);
    match value {
        Value::String(text) => text.len(),
        Value::Array(all) if !all.is_empty() => ARRAY_MEMORY + all.iter().map(entry).sum::<usize>(),
        Value::Object(all) if !all.is_empty() => {
            MAP_MEMORY + all.iter().map(|(key, value)| key.len() + entry(value)).sum::<usize>()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Also asserts that the result does not depend on where the parts of the stream end.
    fn filtered(new: fn() -> JsonFilter, text: impl AsRef<[u8]>) -> Value {
        let whole = new().apply(text.as_ref());
        for size in [1, 7] {
            let mut filter = new();
            assert!(text.as_ref().chunks(size).flat_map(|part| filter.apply(part)).eq(whole.iter().copied()));
        }
        serde_json::from_slice(&whole).unwrap()
    }

    fn nested(depth: usize) -> Value {
        (0..depth).fold(json!({}), |inner, _| json!({"f:\"é}": inner}))
    }

    #[test]
    fn a_single_object_loses_only_deep_managed_fields() {
        let object = |depth| json!({"metadata": {"managedFields": nested(depth)}, "spec": {"managedFields": nested(120)}});
        assert_eq!(filtered(JsonFilter::default, object(200).to_string()), object(MAX_MANAGED_DEPTH));
    }

    #[test]
    fn a_list_loses_all_deep_values() {
        assert_eq!(filtered(JsonFilter::for_lists, nested(200).to_string()), nested(MAX_LIST_DEPTH - 1));
    }

    #[test]
    fn all_managers_of_an_object_share_one_limit() {
        let entry = json!({"manager": "a", "fieldsV1": nested(30)});
        let object = json!({"metadata": {"managedFields": vec![&entry; 100]}});
        let list = filtered(JsonFilter::for_lists, json!({"items": [object, object]}).to_string());
        let managers = &list["items"][1]["metadata"]["managedFields"];
        assert_eq!([&managers[0], &managers[99]], [&entry, &json!({"manager": "a", "fieldsV1": {}})]);
    }

    #[test]
    fn a_huge_object_of_a_list_loses_the_ends_of_its_arrays_and_the_next_one_nothing() {
        let object =
            |peers| json!({"spec": {"from": vec![json!({"a": [1, 2]}); peers], "types": ["a"], "z": 1}});
        let text = json!({"items": [object(30_000), object(3)]}).to_string();
        let list: Value = serde_json::from_slice(&JsonFilter::for_lists().apply(text.as_bytes())).unwrap();
        let (huge, next) = (&list["items"][0], &list["items"][1]);
        assert!((MAX_OBJECT_MEMORY_IN_LIST..MAX_OBJECT_MEMORY_IN_LIST * 5 / 4).contains(&memory_of(huge)));
        assert_eq!(
            (&huge["spec"]["types"], &huge["spec"]["z"], next),
            (&json!(["a"]), &json!(1), &object(3))
        );
        assert!(
            JsonFilter::default().apply(text.as_bytes()) == text.as_bytes(),
            "a single object stays whole"
        );
    }

    #[test]
    fn no_text_counts_as_the_key_of_another_value() {
        let next = r#"{"object": {"metadata": {"managedFields": [1]}, "spec": {"a": [1]}}}"#;
        for text in [
            format!("{{\"z\": \"spec\"}}\n{next}"),
            format!("{{\"z\": \"managedFields\"}}\n{next}"),
            format!("{{\"sp\\nec\": {next}}}"),
        ] {
            assert_eq!(JsonFilter::for_lists().apply(text.as_bytes()), text.as_bytes(), "{text}");
        }
    }

    #[test]
    fn only_invalid_characters_are_replaced() {
        assert_eq!(filtered(JsonFilter::default, b"[\"\xff\xe2\x82\xac\xe2\x82\"]"), json!(["?€??"]));
    }

    #[test]
    fn a_list_loses_the_managed_fields_of_templates() {
        let text = r#"{"spec": {"managedFields": ["\ud800", 1e999], "env": [{"name": "managedFields"}, {"name": "a"}]},
            "metadata": {"managedFields": [1]}}"#;
        let expected: Value = serde_json::from_str(&text.replace(r#""\ud800", 1e999"#, "")).unwrap();
        assert_eq!(filtered(JsonFilter::for_lists, text), expected);
    }
}
