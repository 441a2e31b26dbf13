//! Prepares text from a cluster for chat messages.

use crate::secret::hide;

/// Removes control characters and hides secrets (G12).
pub fn redact(text: &str) -> String {
    hide(&without_control(text))
}

/// Removes terminal colours and other control characters, except tabs and line breaks.
pub(super) fn without_control(text: &str) -> String {
    text.lines().map(clean_line).collect::<Vec<_>>().join("\n")
}

fn clean_line(line: &str) -> String {
    let mut clean = String::with_capacity(line.len());
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        if character == '\u{1b}' && characters.peek() == Some(&'[') {
            // Skip a terminal control sequence, which ends with a character from `@` to `~`.
            characters.next();
            while characters.next().is_some_and(|character| !('@'..='~').contains(&character)) {}
        } else if character == '\t' || !character.is_control() {
            clean.push(character);
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn colours_do_not_keep_a_secret_from_being_found() {
        let found = redact("\u{1b}[31mpassword\u{1b}[0m=\u{1b}[1mhunter2\u{7} ok\r\nnext");
        assert_eq!(found, "password=(hidden) ok\nnext");
    }

    proptest! {
        #[test]
        fn no_control_character_is_left(text in any::<String>(), tail in any::<String>()) {
            let shown = redact(&format!("{text}password={tail}"));
            prop_assert!(shown.chars().all(|character| character == '\n' || character == '\t' || !character.is_control()));
        }
    }
}
