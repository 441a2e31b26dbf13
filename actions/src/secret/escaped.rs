//! Decodes the escape sequences of URLs and JSON, which can disguise a secret and its name.
//! Examples are `token%3Dabc`, `token\u003dabc` and `postgres:\/\/app:abc@db`.

use super::code::regex;
use regex::Regex;
use std::sync::LazyLock;

/// Matches an escaped ASCII character. Group 1 is its hexadecimal code. Also matches `\/`, which
/// has no code. In a URL inside another URL, `%25` stands for the `%` itself.
static ESCAPE: LazyLock<Regex> =
    LazyLock::new(|| regex(r"(?:%(?:25){0,2}|\\{1,4}u00)([2-7][0-9A-Fa-f])|\\{1,7}/"));

pub struct Decoded {
    pub text: String,
    /// The position in the original word of each byte of `text`, and of its end.
    pub positions: Vec<usize>,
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
