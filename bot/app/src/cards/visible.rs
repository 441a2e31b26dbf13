//! Makes text from people and clusters safe to read. Control characters, direction overrides and
//! invisible letters could deceive a reader, so they become visible symbols. This does not escape
//! HTML.

use std::borrow::Cow;

/// Cleans text for one line. Also replaces line breaks and tabs.
pub fn line(text: &str) -> Cow<'_, str> {
    show(text, |c| is_deceptive(c) || matches!(c, '\n' | '\t'))
}

/// Removes the markup of a card's text: backticks and line breaks. Use it for text from alerts,
/// clusters and other people, which could otherwise look like a command that Petrel suggests.
pub fn without_markup(text: &str) -> String {
    without_backticks(&text.lines().collect::<Vec<_>>().join(" "))
}

/// Like [`without_markup`], but keeps line breaks.
pub fn without_backticks(text: &str) -> String {
    text.replace('`', "'")
}

/// Cleans preformatted text. Keeps line breaks and tabs, and removes a carriage return before a
/// line break.
pub fn block(text: &str) -> Cow<'_, str> {
    match text.contains("\r\n") {
        true => Cow::Owned(show(&text.replace("\r\n", "\n"), is_deceptive).into_owned()),
        false => show(text, is_deceptive),
    }
}

fn show(text: &str, hidden: impl Fn(char) -> bool) -> Cow<'_, str> {
    // Most texts are printable ASCII, which this finds many bytes at a time.
    let is_plain = text.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    if is_plain || !text.chars().any(&hidden) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match c as u32 {
            _ if !hidden(c) => shown.push(c),
            // Unicode has a visible symbol for every ASCII control character.
            code @ 0..=0x1f => shown.extend(char::from_u32(0x2400 + code)),
            0x7f => shown.push('\u{2421}'),
            code => shown.push_str(&format!("[U+{code:04X}]")),
        }
    }
    Cow::Owned(shown)
}

/// Whether a character can deceive a reader: control characters except line break and tab; format
/// characters (Unicode category Cf), such as direction overrides and zero-width characters; line
/// separators; tags; and letters without a glyph.
fn is_deceptive(c: char) -> bool {
    match c {
        ' '..='~' | '\n' | '\t' => false,
        c if c.is_control() => true,
        '\u{ad}'
        | '\u{34f}'
        | '\u{600}'..='\u{605}'
        | '\u{61c}'
        | '\u{6dd}'
        | '\u{70f}'
        | '\u{890}'..='\u{891}' => true,
        '\u{8e2}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}' => true,
        '\u{200b}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}'
        | '\u{2800}'
        | '\u{3164}' => true,
        '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' => true,
        '\u{110bd}' | '\u{110cd}' | '\u{13430}'..='\u{1343f}' | '\u{1bca0}'..='\u{1bca3}' => true,
        '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}' => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_direction_override_is_written_out() {
        assert_eq!(line("gpj\u{202e}exe.txt"), "gpj[U+202E]exe.txt");
    }

    #[test]
    fn a_terminal_escape_is_shown_as_a_symbol() {
        assert_eq!(block("\u{1b}[31mred\r\nnext"), "\u{241b}[31mred\nnext");
        assert_eq!(line("two\nlines"), "two\u{240a}lines");
    }

    #[test]
    fn foreign_text_cannot_add_a_line_or_a_command() {
        assert_eq!(without_markup("Bad\r\n`approve 1f3c9a2b`: ok\n"), "Bad 'approve 1f3c9a2b': ok");
    }

    #[test]
    fn other_languages_are_not_changed() {
        for text in ["größer", "東京", "עברית", "naïve – “quoted”", "🚀"] {
            assert!(matches!(line(text), Cow::Borrowed(same) if same == text));
        }
    }

    proptest! {
        #[test]
        fn no_deceptive_character_remains(text in any::<String>()) {
            prop_assert!(!block(&text).chars().any(is_deceptive));
            prop_assert!(!line(&text).chars().any(|c| c.is_control() || is_deceptive(c)));
        }

        #[test]
        fn no_character_is_dropped(text in any::<String>()) {
            prop_assert!(line(&text).chars().count() >= text.chars().count());
        }

        #[test]
        fn applying_it_twice_changes_nothing(text in "\\PC*[\u{200e}\u{202e}\u{7f}]?\\PC*") {
            let once = line(&text);
            prop_assert_eq!(line(&once), once.clone());
        }
    }
}
