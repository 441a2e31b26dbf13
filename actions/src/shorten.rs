//! Shortens texts for messages.

/// Limits a text to `longest` characters. A shortened text ends with `…`.
pub fn truncate_chars(text: &str, longest: usize) -> String {
    match text.chars().count() <= longest {
        true => text.to_string(),
        false => text.chars().take(longest - 1).chain(['…']).collect(),
    }
}

/// Returns the beginning of a wrong input for an error text, with control characters escaped.
pub(crate) fn excerpt(input: &str) -> String {
    input.chars().take(80).flat_map(char::escape_debug).collect()
}
