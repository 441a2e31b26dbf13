//! Makes the JSON of an API server safe to parse. The server hardly checks `managedFields` and
//! free-form fields, so the author of one object could otherwise fail every list of its kind.
//!
//! The filter replaces invalid UTF-8, and empties values that are too deep or too many. In a single
//! object, it empties only parts of `managedFields`, because diffs and undos need the rest.

/// Levels to keep in a list. The parser allows 128.
const MAX_LIST_DEPTH: usize = 110;
/// Levels to keep in `managedFields`. Real objects need about 20.
const MAX_MANAGED_DEPTH: usize = 64;
/// Maps to keep in the `managedFields` of each object of a list. A typical pod has 50.
const MAX_MANAGED_MAPS_IN_LIST: usize = 2_000;
/// The same for a single object, whose `managedFields` Petrel can write back.
const MAX_MANAGED_MAPS: usize = 50_000;
/// Longer than each key that the filter looks for.
const MAX_KEY_BYTES: usize = 16;

/// The position in a stream of JSON. The default is for a single object.
#[derive(Default)]
pub struct JsonFilter {
    is_list: bool,
    /// The start of a character whose other bytes are in the next part.
    incomplete: Vec<u8>,
    token: JsonToken,
    /// The start of the last string.
    key: Vec<u8>,
    /// The number of open brackets.
    depth: usize,
    /// True below the top-level fields that contain the metadata of objects.
    in_metadata: bool,
    managed: Option<ManagedFieldsStart>,
    /// The depth of the value that the filter is emptying.
    cut_depth: Option<usize>,
    maps: usize,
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
    maps: usize,
}

impl JsonFilter {
    /// Returns a filter for a text with several objects.
    pub fn for_lists() -> JsonFilter {
        JsonFilter { is_list: true, ..JsonFilter::default() }
    }

    /// Returns how many non-empty maps the output has so far. Each needs 600 bytes when parsed.
    pub fn maps(&self) -> usize {
        self.maps
    }

    /// Returns the next part of the stream. The whole stream keeps its length.
    pub fn apply(&mut self, part: &[u8]) -> Vec<u8> {
        let mut part = self.valid_utf8(part);
        for byte in &mut part {
            let was_cut = self.cut_depth.is_some();
            match (self.token, *byte) {
                (JsonToken::Text, b'"') => self.token = JsonToken::Other,
                (JsonToken::Text, b'\\') => self.token = JsonToken::Escape,
                (JsonToken::Text, letter) if self.key.len() < MAX_KEY_BYTES => self.key.push(letter),
                (JsonToken::Text | JsonToken::Escape, _) => self.token = JsonToken::Text,
                (previous, b'"') => {
                    self.maps += usize::from(!was_cut && matches!(previous, JsonToken::MapStart));
                    self.token = JsonToken::Text;
                    self.key.clear();
                }
                (_, b'{') => self.open(JsonToken::MapStart),
                (_, b'[') => self.open(JsonToken::Other),
                (_, b'}' | b']') => self.close(),
                _ => {}
            }
            if was_cut && self.cut_depth.is_some() {
                *byte = b' ';
            }
        }
        part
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
        if self.depth == 2 {
            self.in_metadata = self.is_list || matches!(&self.key[..], b"metadata" | b"items" | b"rows");
        }
        if self.in_metadata && self.key == b"managedFields" {
            self.managed.get_or_insert(ManagedFieldsStart { depth: self.depth, maps: self.maps });
        }
        if self.exceeds_limits() {
            self.cut_depth.get_or_insert(self.depth);
        }
    }

    fn exceeds_limits(&self) -> bool {
        let max_maps = if self.is_list { MAX_MANAGED_MAPS_IN_LIST } else { MAX_MANAGED_MAPS };
        let in_managed_fields = self.managed.is_some_and(|start| {
            let depth = self.depth - start.depth;
            // Keep the entries at depth 1, which name the managers.
            depth >= MAX_MANAGED_DEPTH || depth > 1 && self.maps - start.maps >= max_maps
        });
        in_managed_fields || self.is_list && self.depth >= MAX_LIST_DEPTH
    }

    fn close(&mut self) {
        self.token = JsonToken::Other;
        self.cut_depth.take_if(|depth| *depth == self.depth);
        self.managed.take_if(|start| start.depth == self.depth);
        self.depth = self.depth.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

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
    fn only_invalid_characters_are_replaced() {
        assert_eq!(filtered(JsonFilter::default, b"[\"\xff\xe2\x82\xac\xe2\x82\"]"), json!(["?€??"]));
    }
}
