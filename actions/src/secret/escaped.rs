//! Decodes the escape sequences of URLs and JSON, which can disguise a secret and its name.
//! Examples are `token%3Dabc`, `token\u003dabc` and `postgres:\/\/app:abc@db`.
//! Terminal colours have the same effect: many loggers write one between a name and its value.

use super::code::regex;
use regex::Regex;
use std::sync::LazyLock;

/// Matches an escaped ASCII character. Group 1 is its hexadecimal code. Also matches `\/`, which
/// has no code. In a URL inside another URL, `%25` stands for the `%` itself.
static ESCAPE: LazyLock<Regex> =
    LazyLock::new(|| regex(r"(?:%(?:25){0,2}|\\{1,4}u00)([2-7][0-9A-Fa-f])|\\{1,7}/"));

/// Matches a terminal colour, also in a JSON string.
static COLOUR: LazyLock<Regex> = LazyLock::new(|| regex(r"(?:\x1b|\\{1,4}u001[bB])\[[0-9;]*m"));

pub struct Decoded {
    pub text: String,
    /// The position in the original text of each byte of `text`, and of its end.
    pub positions: Vec<usize>,
}

/// Removes terminal colours. Returns `None` if the text contains none.
pub fn without_colours(original: &str) -> Option<Decoded> {
    let (mut text, mut positions, mut done) = (String::new(), Vec::new(), 0);
    for colour in COLOUR.find_iter(original) {
        text.push_str(&original[done..colour.start()]);
        positions.extend(done..colour.start());
        done = colour.end();
    }
    if done == 0 {
        return None;
    }
    text.push_str(&original[done..]);
    positions.extend(done..=original.len());
    Some(Decoded { text, positions })
}

/// Returns `None` if the word contains no escape sequence.
pub fn decode(word: &str) -> Option<Decoded> {
    if !word.contains(['%', '\\']) {
        return None;
    }
    let (mut text, mut positions, mut done) = (String::new(), Vec::new(), 0);
    for escape in ESCAPE.captures_iter(word) {
        let whole = escape.get(0)?;
        let code = escape.get(1).and_then(|code| u8::from_str_radix(code.as_str(), 16).ok());
        text.push_str(&word[done..whole.start()]);
        text.push(code.map_or('/', char::from));
        positions.extend(done..=whole.start());
        done = whole.end();
    }
    if done == 0 {
        return None;
    }
    text.push_str(&word[done..]);
    positions.extend(done..=word.len());
    Some(Decoded { text, positions })
}
