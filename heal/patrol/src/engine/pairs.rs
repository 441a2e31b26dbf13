//! Reads `name=value` pairs in logfmt and in other text.

use super::json;
use memchr::memchr_iter;
use std::borrow::Cow;

/// Returns true if the text starts with `name=`.
pub fn is_pair(text: &[u8]) -> bool {
    let name = text.iter().take(40).take_while(|byte| is_name(**byte)).count();
    name > 0 && text.get(name) == Some(&b'=') && text.get(name + 1).is_some_and(|byte| !b" =".contains(byte))
}

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-.@".contains(&byte)
}

/// Returns the value of `name=value` or `name="a value"` in any text.
pub fn pair<'r>(text: &'r [u8], name: &str) -> Option<Cow<'r, [u8]>> {
    let is_named = |at: &usize| {
        let before = text[..*at].strip_suffix(name.as_bytes());
        before.is_some_and(|before| before.last().is_none_or(|byte| !is_name(*byte)))
    };
    let value = &text[memchr_iter(b'=', text).find(is_named)? + 1..];
    Some(json::text(&value[..value_length(value)]))
}

/// Returns the value of a field of a logfmt line.
pub fn logfmt<'r>(line: &'r [u8], name: &str) -> Option<Cow<'r, [u8]>> {
    pairs(line).find(|(found, ..)| *found == name.as_bytes()).map(|(_, value, _)| json::text(value))
}

/// Iterates over the fields of a logfmt line. Ignores quoted text that looks like a field.
/// Returns each name, its value as written, and the line from the start of that value.
pub fn pairs(line: &[u8]) -> impl Iterator<Item = (&[u8], &[u8], &[u8])> {
    let mut rest = line;
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_ascii_start();
            let name;
            (name, rest) = rest.split_at(rest.iter().position(|byte| matches!(byte, b' ' | b'='))?);
            if let Some(from_value) = rest.strip_prefix(b"=") {
                let value;
                (value, rest) = from_value.split_at(value_length(from_value));
                return Some((name, value, from_value));
            }
        }
    })
}

/// Returns the length of the value at the start of the text, including its quotes.
fn value_length(text: &[u8]) -> usize {
    if text.first() != Some(&b'"') {
        let length = word_length(text);
        return if separator(&text[length..]).is_some() {
            list_length(text).unwrap_or(length)
        } else {
            length
        };
    }
    let mut end = 1;
    while end < text.len() && text[end] != b'"' {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    text.len().min(end + 1)
}

fn word_length(text: &[u8]) -> usize {
    text.iter().position(|byte| matches!(byte, b' ' | b',' | b';' | b')' | b'\n')).unwrap_or(text.len())
}

/// Returns the items of a list, or `None` if the value is no list. nginx writes one number for each
/// upstream that it has tried, and `-` for an unknown one: `0.001, - : 30.002`.
pub fn list_items(value: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let items = value.split(|byte| b" ,:".contains(byte)).filter(|item| !item.is_empty());
    (list_length(value) == Some(value.len())).then_some(items)
}

/// Returns the length of the list at the start of the text, if it has at least two items.
fn list_length(text: &[u8]) -> Option<usize> {
    let item_length = |text: &[u8]| {
        let length = text.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-')).count();
        (length > 0 && word_length(&text[length..]) == 0).then_some(length)
    };
    let first = item_length(text)?;
    let mut end = first;
    while let Some(next) = separator(&text[end..])
        && let Some(length) = item_length(next)
    {
        end = text.len() - next.len() + length;
    }
    // In `took=1, 3 retries left`, the second number is part of a sentence.
    let is_sentence =
        matches!(&text[end..], [b' ', next, ..] if next.is_ascii_alphabetic() && !is_pair(&text[end + 1..]));
    (end > first && !is_sentence).then_some(end)
}

/// Returns the text after the separator of a list, if it starts with one.
fn separator(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(b", ").or_else(|| text.strip_prefix(b" : "))
}
