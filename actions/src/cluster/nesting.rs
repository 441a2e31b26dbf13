//! Cuts deeply nested values out of JSON. Anybody who may write an object can nest its
//! `managedFields` or a free-form field deeper than Petrel's parser allows, which would fail every
//! list with that object. A single object loses only parts of `fieldsV1`. Undos need the rest.

const FIELD: &[u8] = b"fieldsV1";
/// Levels to keep in [`FIELD`]. The parser allows 128, and real objects need about 20.
const MAX_DEPTH: usize = 64;
/// Levels to keep in a list or in an event of a watch.
const MAX_LIST_DEPTH: usize = 110;

/// The position in a stream of JSON.
#[derive(Default)]
pub struct NestingFilter {
    in_string: bool,
    is_escaped: bool,
    /// The length of the last string, if [`FIELD`] begins with it.
    matched: Option<usize>,
    /// The number of open brackets in the value of [`FIELD`].
    depth: usize,
    /// The number of all open brackets. `None` if only [`FIELD`] is cut.
    list_depth: Option<usize>,
}

impl NestingFilter {
    /// Returns a filter that cuts all fields, not only `fieldsV1`.
    pub fn for_lists() -> NestingFilter {
        NestingFilter { list_depth: Some(0), ..NestingFilter::default() }
    }

    fn is_too_deep(&self) -> bool {
        self.depth >= MAX_DEPTH || self.list_depth.is_some_and(|depth| depth >= MAX_LIST_DEPTH)
    }

    /// Overwrites the deepest levels in the next part of the stream with spaces.
    pub fn apply(&mut self, part: &mut [u8]) {
        for byte in part {
            let was_too_deep = self.is_too_deep();
            match *byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => (self.is_escaped, self.matched) = (true, None),
                b'"' if self.in_string => self.in_string = false,
                b'"' => (self.in_string, self.matched) = (true, Some(0)),
                letter if self.in_string => {
                    if let Some(length) = self.matched {
                        self.matched = (FIELD.get(length) == Some(&letter)).then_some(length + 1);
                    }
                }
                b'{' | b'[' => {
                    self.depth += usize::from(self.depth > 0 || self.matched == Some(FIELD.len()));
                    self.list_depth = self.list_depth.map(|depth| depth + 1);
                }
                b'}' | b']' => {
                    (self.depth, self.matched) = (self.depth.saturating_sub(1), None);
                    self.list_depth = self.list_depth.map(|depth| depth.saturating_sub(1));
                }
                b',' => self.matched = None,
                _ => {}
            }
            if was_too_deep && self.is_too_deep() {
                *byte = b' ';
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn only_deep_managed_fields_are_cut_wherever_a_part_ends() {
        let object = |field: &str, depth: usize| {
            let nested = format!("{}{{}}{}", r#"{"f:\"}":"#.repeat(depth), "}".repeat(depth));
            format!(r#"{{"{field}": {nested}, "name": "web"}}"#).into_bytes()
        };
        let parse = |text: &[u8]| serde_json::from_slice::<Value>(text).unwrap();
        for size in [1, 7, 10_000] {
            let filtered = |mut text: Vec<u8>| {
                let mut filter = NestingFilter::default();
                text.chunks_mut(size).for_each(|part| filter.apply(part));
                text
            };
            assert_eq!(parse(&filtered(object("fieldsV1", 200))), parse(&object("fieldsV1", MAX_DEPTH - 1)));
            assert_eq!(filtered(object("spec", 100)), object("spec", 100));
        }
    }
}
