//! Reads the level that a log line states.

use super::header::{self, HeaderWord, like};
use aho_corasick::{AhoCorasick, MatchKind};
use std::sync::LazyLock;

/// The level of a record. Rules compare [`Level::name`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Fatal,
    Error,
    Warning,
    Info,
    Debug,
}

/// When a word in the header of a text line counts as a level. A word in capitals always does.
#[derive(Clone, Copy, PartialEq)]
enum Spelling {
    /// Also as the first plain word: `12:00:00 info ready`.
    First,
    /// Also in brackets, or before a colon: `[alert]`, but not `Alert sent`.
    Marked,
    /// Only in capitals: `LOG`, but not `[log]`, which can be the name of a logger.
    Capitals,
}

/// Looks up the name of a level, in any case.
fn named(word: &[u8]) -> Option<(Level, Spelling)> {
    let mut buffer = [0; 13];
    let name = buffer.get_mut(..word.len())?;
    name.copy_from_slice(word);
    name.make_ascii_lowercase();
    Some(match &*name {
        b"fatal" => (Level::Fatal, Spelling::First),
        b"emerg" | b"emergency" | b"alert" | b"crit" | b"critical" | b"panic" => {
            (Level::Fatal, Spelling::Marked)
        }
        b"ftl" | b"fata" | b"pani" | b"dpanic" => (Level::Fatal, Spelling::Marked),
        b"error" => (Level::Error, Spelling::First),
        b"err" | b"erro" | b"eror" | b"severe" | b"fail" => (Level::Error, Spelling::Marked),
        b"warn" | b"warning" => (Level::Warning, Spelling::First),
        b"wrn" => (Level::Warning, Spelling::Marked),
        b"info" | b"information" | b"notice" => (Level::Info, Spelling::First),
        b"inf" | b"informational" | b"note" => (Level::Info, Spelling::Marked),
        b"log" | b"detail" | b"hint" | b"statement" | b"context" | b"config" => {
            (Level::Info, Spelling::Capitals)
        }
        b"debug" => (Level::Debug, Spelling::First),
        b"trace" | b"verbose" | b"dbg" | b"dbug" | b"debu" | b"trc" | b"trce" | b"vrb" => {
            (Level::Debug, Spelling::Marked)
        }
        b"fine" | b"finer" | b"finest" => (Level::Debug, Spelling::Capitals),
        _ => return None,
    })
}

impl Level {
    pub fn name(self) -> &'static str {
        match self {
            Level::Fatal => "fatal",
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Info => "info",
            Level::Debug => "debug",
        }
    }

    pub fn is_error(self) -> bool {
        matches!(self, Level::Fatal | Level::Error)
    }

    /// Reads the letter that klog, Android and MongoDB write.
    pub fn of_letter(letter: u8) -> Option<Level> {
        match letter {
            b'F' => Some(Level::Fatal),
            b'E' => Some(Level::Error),
            b'W' => Some(Level::Warning),
            b'I' => Some(Level::Info),
            b'D' | b'V' => Some(Level::Debug),
            _ => None,
        }
    }

    /// Reads the severity of syslog and journald, from 0 to 7.
    pub fn of_severity(severity: u8) -> Level {
        match severity {
            0..=2 => Level::Fatal,
            3 => Level::Error,
            4 => Level::Warning,
            5 | 6 => Level::Info,
            _ => Level::Debug,
        }
    }

    /// Reads the value of a field such as `level`.
    pub fn in_field(value: &[u8]) -> Option<Level> {
        // GELF, pino and Monolog write numbers. Go's logr uses 0 to 2 for harmless messages.
        match value {
            b"60" | b"500" | b"550" | b"600" => Some(Level::Fatal),
            b"3" | b"50" | b"400" => Some(Level::Error),
            b"4" | b"40" | b"300" => Some(Level::Warning),
            b"10" | b"20" | b"100" => Some(Level::Debug),
            [letter] => Level::of_letter(*letter),
            // Go's slog writes levels such as `ERROR+2`.
            _ => Some(named(value.split(|byte| !byte.is_ascii_alphabetic()).next()?)?.0),
        }
    }

    /// Finds the level in the header of a text line.
    pub fn in_header(record: &[u8]) -> Option<Level> {
        let is_redis = || {
            record.splitn(2, |byte| !byte.is_ascii_digit()).nth(1).is_some_and(|rest| like(rest, "A 00 Aaa "))
        };
        let mut follows_numbers = true;
        for word in header::words(record) {
            let level = match word.text {
                [b'*' | b'-' | b'.'] if is_redis() => Some(Level::Info),
                // Redis marks both warnings and errors like this.
                [b'#'] if is_redis() => return None,
                [letter] | [letter, b'/' | b'!', ..] if follows_numbers && !word.before.is_empty() => {
                    Level::of_letter(*letter)
                }
                [b'0'..=b'9', ..] => None,
                text => text.strip_prefix(b"level=").map_or_else(|| of_word(word), Level::in_field),
            };
            if level.is_some() {
                return level;
            }
            follows_numbers &= !word.text[0].is_ascii_alphabetic();
        }
        None
    }

    /// Guesses the level of a record that states none, by words such as `failed`.
    pub fn guess(record: &[u8]) -> Level {
        const WORDS: [&str; 7] = ["warn", "error", "fatal", "panic", "exception", "failed", "critical"];
        // Only this kind of search, with exact case, uses vector instructions.
        static SEARCH: LazyLock<AhoCorasick> = LazyLock::new(|| {
            AhoCorasick::builder()
                .match_kind(MatchKind::LeftmostFirst)
                .build(WORDS)
                .expect("the words are few")
        });
        let start = record[..record.len().min(300)].to_ascii_lowercase();
        let found = SEARCH.find_iter(&start);
        match found.map(|word| WORDS[word.pattern()] != "warn").max() {
            Some(true) => Level::Error,
            Some(false) => Level::Warning,
            None => Level::Info,
        }
    }
}

fn of_word(word: HeaderWord<'_>) -> Option<Level> {
    let (level, spelling) = named(word.text)?;
    let is_capitals = word.text.iter().all(u8::is_ascii_uppercase);
    let is_in_sentence = matches!(word.before, [.., b'a'..=b'z', b' ']);
    let is_closed = word.after().starts_with(b"\t")
        || matches!(word.after().trim_ascii_start(), [b']' | b':' | b'|' | b'>', ..]);
    let is_level = match (is_capitals, spelling) {
        (true, _) => word.plain_words <= 2 || !is_in_sentence,
        (false, Spelling::Capitals) => false,
        (false, _) => is_closed && !is_in_sentence || spelling == Spelling::First && word.plain_words == 0,
    };
    is_level.then_some(level)
}
