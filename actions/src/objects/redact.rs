//! Prepares text from a cluster for chat messages.

use crate::secret::hide;
use patrol::escaped::without_raw_colours;

/// Removes control characters and hides secrets (G12).
pub fn redact(text: &str) -> String {
    hide(&without_control(text))
}

/// Removes terminal colours and other control characters, except tabs and line breaks. Characters
/// that separate words become white space, because the patterns for secrets need word boundaries.
pub(super) fn without_control(text: &str) -> String {
    let clean = |line: &str| {
        // In UTF-16, NUL follows each letter and separates nothing.
        let is_utf16 = line.matches('\0').count() * 3 > line.len();
        let shown = |character: char| match character {
            '\r' => Some('\n'),
            '\0' if is_utf16 => None,
            '\0' | '\u{b}' | '\u{c}' => Some(' '),
            _ => (character == '\t' || !character.is_control()).then_some(character),
        };
        without_raw_colours(line.trim_matches('\r')).chars().filter_map(shown).collect::<String>()
    };
    text.lines().map(clean).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn colours_do_not_keep_a_secret_from_being_found() {
        let found = redact("\u{1b}[31mpassword\u{1b}[0m=\u{1b}[1mhunter2\u{7} ok\r\nnext");
        assert_eq!(found, "password=(hidden) ok\nnext");
        assert_eq!(redact("\u{1b}[1mpassword\u{1b}(B\u{1b}[m=hunter2"), "password=(hidden)");
    }

    #[test]
    fn control_characters_do_not_join_a_secret_with_the_word_before_it() {
        assert_eq!(redact("retry\rBearer 0123456789abcdef0123"), "retry\nBearer (hidden)");
        assert_eq!(redact("app\0--password\0hunter2"), "app --password (hidden)");
        assert_eq!(redact("p\0w\0d\0=\0a\0b\0"), redact("pwd=ab"));
    }

    proptest! {
        #[test]
        fn no_control_character_is_left(text in any::<String>(), tail in any::<String>()) {
            let shown = redact(&format!("{text}password={tail}"));
            prop_assert!(shown.chars().all(|character| character == '\n' || character == '\t' || !character.is_control()));
        }
    }
}
