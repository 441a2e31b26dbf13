//! Decodes the escape sequences that can disguise secrets and personal data.
//! Examples from URLs and JSON are `token%3Dabc`, `token\u003dabc` and `ann%40example.org`.
//! Terminal colours have the same effect: many loggers write one between a name and its value.

use regex::{Captures, Regex};
use std::{borrow::Cow, sync::LazyLock};

/// Matches an escaped ASCII character. Group 1 is its hexadecimal code. Also matches `\/`, which
/// has no code. In a URL inside another URL, `%25` stands for the `%` itself.
static ESCAPE: LazyLock<Regex> =
    LazyLock::new(|| regex(r"(?:%(?:25){0,2}|\\{1,4}(?:u00|x))([2-7][0-9A-Fa-f])|\\{1,7}/"));

/// Matches a colour or another control sequence of a terminal, also after a program has quoted it.
static COLOUR: LazyLock<Regex> = LazyLock::new(|| {
    // The escape character, and its spellings in programming languages, rsyslog and `cat -v`.
    let escape = r"(?:\x1b|\\{1,4}(?:u001[bB]|u\{1[bB]\}|x1[bB]|0?33|[eE])|#033|\^\[)";
    let bell = r"\x07|\\{1,4}(?:u0007|u\{7\}|x07|007|a)|#007|\^G";
    let forms = [
        // CSI, such as a colour. It cannot begin with a colon, so that `^[[:alpha:]]` stays.
        format!(r"(?:{escape}\[|\x9b)(?:[0-9;<=>?][0-?]*)?[ -/]?[@-~]"),
        // A change of the character set, as in the output of `tput sgr0`.
        format!(r"{escape}[()][0-9A-Z]|[\x0e\x0f]"),
        // OSC, such as a link. Its text cannot contain another sequence, so the time stays linear.
        format!(r"{escape}\][0-9](?:[^\x00-\x1f\x9b\\^#]|#[A-Za-z1-9])*(?:{bell}|{escape}\\{{1,2}})"),
    ];
    regex(&forms.join("|"))
});

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap_or_else(|error| unreachable!("{error}"))
}

pub struct DecodedText {
    pub text: String,
    /// The position in the original text of each byte of `text`, and of its end.
    pub positions: Vec<usize>,
}

/// Removes terminal colours, also quoted ones such as `\033[31m`.
pub fn without_colours(text: &str) -> Cow<'_, str> {
    COLOUR.replace_all(text, "")
}

/// Removes terminal colours, but keeps quoted ones, because they can be part of a command.
pub fn without_raw_colours(text: &str) -> Cow<'_, str> {
    COLOUR.replace_all(text, |colour: &Captures<'_>| match colour[0].starts_with(char::is_control) {
        true => String::new(),
        false => colour[0].to_string(),
    })
}

/// Replaces each byte of a terminal colour by a space, so that all positions stay valid.
pub fn colours_as_spaces(text: &str) -> Cow<'_, str> {
    COLOUR.replace_all(text, |colour: &Captures<'_>| " ".repeat(colour[0].len()))
}

/// Like [`without_colours`], but keeps the positions. Returns `None` if the text has no colours.
pub fn decode_colours(original: &str) -> Option<DecodedText> {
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
    Some(DecodedText { text, positions })
}

/// Decodes the escape sequences of URLs, JSON and nginx. Returns `None` if the text contains none.
pub fn decode(original: &str) -> Option<DecodedText> {
    if !original.contains(['%', '\\']) {
        return None;
    }
    let (mut text, mut positions, mut done) = (String::new(), Vec::new(), 0);
    for escape in ESCAPE.captures_iter(original) {
        let whole = escape.get(0)?;
        let code = escape.get(1).and_then(|code| u8::from_str_radix(code.as_str(), 16).ok());
        text.push_str(&original[done..whole.start()]);
        text.push(code.map_or('/', char::from));
        positions.extend(done..=whole.start());
        done = whole.end();
    }
    if done == 0 {
        return None;
    }
    text.push_str(&original[done..]);
    positions.extend(done..=original.len());
    Some(DecodedText { text, positions })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_are_removed_in_every_spelling() {
        for escape in ["\x1b", r"\x1b", r"\033", r"\e", r"\u001b", r"\\u001B", r"\u{1b}", "#033", "^["] {
            for sequence in ["~[01;31m~[K", "~(B~[m", "~[38:5:208m", "~[?25l", "~]0;x\x07", r"~]8;;a#b~\"] {
                let text = format!("a{}b", sequence.replace('~', escape));
                assert_eq!(without_colours(&text), "ab", "{text:?}");
                assert_eq!(without_raw_colours(&text), if escape == "\x1b" { "ab" } else { text.as_str() });
            }
        }
        for text in ["grep '^[[:alpha:]]'", r"C:\etc[1]", "issue #033 [x]"] {
            assert_eq!(without_colours(text), text);
        }
    }
}
