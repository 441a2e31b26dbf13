//! Prepares text from a cluster for chat messages.

use crate::secret::hide;
use patrol::escaped::without_raw_colours;

/// Removes control characters and hides secrets (G12).
pub fn redact(text: &str) -> String {
    hide(&without_control(text))
}

/// Removes terminal colours and other control characters, except tabs and line breaks.
pub(super) fn without_control(text: &str) -> String {
    let is_shown = |character: &char| *character == '\t' || !character.is_control();
    let clean = |line: &str| without_raw_colours(line).chars().filter(is_shown).collect::<String>();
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

    proptest! {
        #[test]
        fn no_control_character_is_left(text in any::<String>(), tail in any::<String>()) {
            let shown = redact(&format!("{text}password={tail}"));
            prop_assert!(shown.chars().all(|character| character == '\n' || character == '\t' || !character.is_control()));
        }
    }
}
