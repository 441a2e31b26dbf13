//! Prepares text from a cluster for chat messages.

use crate::secret::{HIDDEN, find, hide, key_lines_in_log};
use patrol::escaped::without_raw_colours;
use std::ops::Range;

/// Control characters that separate words, such as NUL and the carriage return.
const SEPARATORS: [char; 8] = ['\0', '\r', '\u{7}', '\u{8}', '\u{b}', '\u{c}', '\u{1e}', '\u{1f}'];

/// Removes control characters and hides secrets (G12).
pub fn redact(text: &str) -> String {
    // Removing a separator or a colour joins a secret with the word before it, so search before
    // that too.
    let has_gaps = text.contains(SEPARATORS) || text.contains('\u{1b}');
    let separated = if has_gaps { find(&text.replace(SEPARATORS, " ")) } else { Vec::new() };
    let shown = hide(&without_control(&hide_ranges(text, &separated)));
    hide_ranges(&shown, &key_lines_in_log(&shown))
}

/// Hides sorted ranges that do not overlap, and keeps all other characters.
fn hide_ranges(text: &str, ranges: &[Range<usize>]) -> String {
    let (mut shown, mut done) = (String::with_capacity(text.len()), 0);
    for range in ranges {
        shown.extend([&text[done..range.start], HIDDEN]);
        done = range.end;
    }
    shown + &text[done..]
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

    #[test]
    fn a_secret_is_found_with_and_without_the_control_characters_around_it() {
        assert_eq!(redact("retry\rBearer 0123456789abcdef0123"), "retryBearer (hidden)");
        assert_eq!(redact("app\0--password\0hunter2"), "app--password(hidden)");
        assert_eq!(
            redact("the output of the child: t\0o\0k\0e\0n\0=\0a\0b\0"),
            "the output of the child: token=(hidden)"
        );
        assert_eq!(redact("Password: \rhunter2"), "Password: (hidden)");
    }

    #[test]
    fn a_key_with_the_prefix_of_a_log_is_hidden_only_in_logs() {
        let lines = ["-----BEGIN PRIVATE KEY-----", &"M".repeat(64), "abc=", "-----END PRIVATE KEY-----"];
        for first in [0, 1] {
            let log: String =
                lines[first..].iter().map(|line| format!("10:00 INFO (ssh) {line}\n")).collect();
            let shown = redact(&log);
            assert!(!shown.contains("MM") && !shown.contains("abc=") && shown.contains("(ssh)"), "{shown}");
        }
        let script = format!("# {};sh -c :\n{}bin/rm -rf /data", lines[0], "/".repeat(64));
        assert!(hide(&script).contains("bin/rm -rf /data"));
    }

    #[test]
    fn the_short_last_line_of_a_key_is_hidden_in_a_json_log() {
        let lines = ["-----BEGIN PRIVATE KEY-----", &"M".repeat(64), "abc=", "-----END PRIVATE KEY-----"];
        let record = |line: &&str| format!(r#"{{"msg":"{line}","cmd":"(ssh)","level":"info"}}"#) + "\n";
        let shown = redact(&lines[1..].iter().map(record).collect::<String>());
        assert!(!shown.contains("MM") && !shown.contains("abc="), "{shown}");
        assert_eq!(shown.matches("info").count(), 3, "{shown}");
    }

    /// What programs print between a word and a secret.
    const GAPS: [&str; 9] = [" ", "\t", "\n", "\r", "\0", "\u{7}", "\r\n", "\u{1b}[0m", "\u{1b}[1m\u{1b}[K"];

    proptest! {
        #[test]
        fn a_token_is_hidden_after_any_word_and_gap(
            word in "[a-z]{0,8}",
            gap in prop::sample::select(&GAPS[..]),
            start in prop::sample::select(&["ghp_", "xoxb-", "Bearer ", "sk-"][..]),
            secret in "[a-z][0-9][A-Za-z0-9]{18}",
            after in prop::sample::select(&GAPS[..]),
        ) {
            let shown = redact(&format!("{word}{gap}{start}{secret}{after}done"));
            prop_assert!(!shown.contains(&secret), "{shown}");
        }

        #[test]
        fn no_control_character_is_left(text in any::<String>(), tail in any::<String>()) {
            let shown = redact(&format!("{text}password={tail}"));
            prop_assert!(shown.chars().all(|character| character == '\n' || character == '\t' || !character.is_control()));
        }
    }
}
