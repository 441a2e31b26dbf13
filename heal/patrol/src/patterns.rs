//! Groups log messages that differ only in their variable parts.
//! This is a simple form of Drain: <https://jiemingzhu.github.io/pub/pjhe_icws2017.pdf>.

use crate::engine::mask_personal_data;
use memchr::memchr;
use std::{
    borrow::Cow,
    cell::LazyCell,
    cmp::Reverse,
    collections::HashMap,
    hash::{BuildHasherDefault, Hasher},
};

/// The placeholder for the variable parts of a message.
pub const ANY: &str = "<*>";
/// Maximum number of patterns of one log. Messages with further patterns are ignored.
pub const MAX_PATTERNS: usize = 200;
/// Maximum number of words of a message that are compared.
const WORDS: usize = 40;
/// Maximum length of a word in bytes.
const MAX_WORD_BYTES: usize = 60;
/// Messages have the same pattern if at least this percentage of their words is equal.
const SIMILAR: usize = 70;
/// The multiplier of Fibonacci hashing.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
/// Maximum number of cached message hashes. One more entry would double the hash map's memory.
const SHAPES: usize = 448;

/// The message patterns of one log.
#[derive(Debug, Default)]
pub struct MessagePatterns {
    patterns: Vec<String>,
    /// The outline of each pattern, sorted by the number of words.
    outlines: Vec<Outline>,
    /// Caches the pattern of a message, by a hash of the message without its numbers.
    shapes: HashMap<u64, Option<u8>, BuildHasherDefault<AlreadyHashed>>,
}

/// A pattern as numbers, which are much faster to compare than its text.
#[derive(Debug)]
struct Outline {
    words: Box<[WordHash]>,
    /// The [`fixed_bits`] of the words.
    fixed: u64,
    /// The number of the pattern.
    at: u8,
    is_error: bool,
}

type WordHash = u64;
const ANY_HASH: WordHash = hash(0, ANY.as_bytes());

/// Continues the hash of a word with further bytes.
const fn hash(mut hash: WordHash, mut bytes: &[u8]) -> WordHash {
    while let [byte, rest @ ..] = bytes {
        (hash, bytes) = (hash.rotate_left(7) ^ *byte as u64, rest);
    }
    hash
}

/// Returns one bit for each fixed word, chosen by the word and its position. Each bit of a pattern
/// that a message lacks is a word that differs.
fn fixed_bits(words: &[WordHash]) -> u64 {
    let bit = |(place, word): (u64, &WordHash)| {
        u64::from(*word != ANY_HASH) << ((word.rotate_left(7) ^ place).wrapping_mul(GOLDEN_RATIO) >> 58)
    };
    (0..).zip(words).map(bit).fold(0, |all, bit| all | bit)
}

fn hashes_of_pattern(pattern: &str) -> Box<[WordHash]> {
    pattern.split_ascii_whitespace().map(|word| hash(0, word.as_bytes())).collect()
}

/// The hasher for keys that are hashes.
#[derive(Default)]
struct AlreadyHashed(u64);

impl Hasher for AlreadyHashed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().map_or(0, |key| u64::from_ne_bytes(*key));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The pattern that a message belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternMatch {
    Known(usize),
    New(usize),
    /// The message has no pattern, because there are too many.
    None,
}

impl MessagePatterns {
    /// Finds the pattern of a message, or adds a new one. `hide` replaces the secrets in a text.
    /// Calls `is_error` only if the result depends on it, because finding the level takes time.
    pub fn find_or_add(
        &mut self,
        message: &[u8],
        is_error: impl FnOnce() -> bool,
        hide: fn(&str) -> String,
    ) -> PatternMatch {
        let line = &message[..memchr(b'\n', message).unwrap_or(message.len())];
        let shape = shape(line);
        if let Some(known) = self.shapes.get(&shape) {
            return known.map_or(PatternMatch::None, |at| PatternMatch::Known(at.into()));
        }
        // The strict check is several times faster for valid text.
        let line = str::from_utf8(line).map_or_else(|_| String::from_utf8_lossy(line), Cow::Borrowed);
        let found = self.add(&line, is_error, hide);
        if self.shapes.len() == SHAPES {
            self.shapes.clear();
        }
        self.shapes.insert(
            shape,
            match found {
                PatternMatch::Known(at) | PatternMatch::New(at) => u8::try_from(at).ok(),
                PatternMatch::None => None,
            },
        );
        found
    }

    fn add(&mut self, line: &str, is_error: impl FnOnce() -> bool, hide: fn(&str) -> String) -> PatternMatch {
        let is_error = LazyCell::new(is_error);
        let mut line = Cow::Borrowed(line);
        let mut known = self.find(&line, || *is_error);
        // Hide secrets before a line becomes a pattern, because a pattern can lack the name or the
        // end of a secret (G12). A known pattern needs no hiding: it takes no words from the line.
        if known.is_none() && !self.is_full() {
            line = mask_long_words(&hide(&line)).into();
            known = self.find(&line, || *is_error);
        }
        match known {
            Some((position, equal)) => {
                let outline = &mut self.outlines[position];
                let text = &mut self.patterns[usize::from(outline.at)];
                if equal < outline.words.len() && merge(text, &pattern(&line)) {
                    outline.words = hashes_of_pattern(text);
                    outline.fixed = fixed_bits(&outline.words);
                }
                PatternMatch::Known(outline.at.into())
            }
            None if self.is_full() => PatternMatch::None,
            None => {
                let (text, at) = (pattern(&line), self.patterns.len());
                let words = hashes_of_pattern(&text);
                let position = self.first_with(words.len() + 1);
                let fixed = fixed_bits(&words);
                self.outlines.insert(position, Outline { words, fixed, at: at as u8, is_error: *is_error });
                self.patterns.push(text);
                PatternMatch::New(at)
            }
        }
    }

    /// Returns the position of the most similar outline, and its number of equal words.
    fn find(&self, line: &str, is_error: impl Fn() -> bool) -> Option<(usize, usize)> {
        let (mut buffer, mut length) = ([0; WORDS], 0);
        for [fixed, variable] in words(line) {
            buffer[length] = hash(hash(0, fixed.as_bytes()), variable.as_bytes());
            length += 1;
        }
        let (message, fixed) = (&buffer[..length], fixed_bits(&buffer[..length]));
        let same_length = self.first_with(length)..self.first_with(length + 1);
        let likely = same_length.clone().zip(&self.outlines[same_length]).filter(|(_, known)| {
            is_similar(length - (known.fixed & !fixed).count_ones() as usize, length)
                && known.is_error == is_error()
        });
        most_similar(
            likely.map(|(position, known)| (position, equal_words(&known.words, message, &ANY_HASH))),
        )
    }

    /// Returns the position of the first outline that has at least this many words.
    fn first_with(&self, words: usize) -> usize {
        self.outlines.partition_point(|known| known.words.len() < words)
    }

    /// Returns true if there is no room for more patterns.
    pub fn is_full(&self) -> bool {
        self.patterns.len() == MAX_PATTERNS
    }

    /// Returns a pattern without the variable parts at its start, such as a time.
    pub fn text(&self, at: usize) -> &str {
        self.patterns[at].trim_start_matches("<*> ")
    }
}

/// Returns the pattern of a single message: words with digits are variable.
pub fn pattern(message: &str) -> String {
    let mut pattern = String::with_capacity(message.len().min(256));
    words(message).for_each(|[fixed, variable]| pattern.extend([fixed, variable, " "]));
    pattern.pop();
    pattern
}

/// Returns the words of a message's pattern, each as its fixed part and its placeholder, if any.
fn words(message: &str) -> impl Iterator<Item = [&str; 2]> {
    message.split_ascii_whitespace().take(WORDS).map(|word| {
        match word.bytes().position(|byte| byte.is_ascii_digit()) {
            None => [&word[..word.floor_char_boundary(MAX_WORD_BYTES)], ""],
            Some(digit) => {
                [&word[..word.bytes().take(digit).position(|byte| byte == b'=').map_or(0, |at| at + 1)], ANY]
            }
        }
    })
}

/// Masks personal data in the words that [`pattern`] truncates, because a truncated e-mail address
/// is not recognised later. The engine masks the other words when it reports the pattern.
fn mask_long_words(message: &str) -> String {
    let word = |word: &str| match word.len() > MAX_WORD_BYTES && !has_digit(word.as_bytes()) {
        true => mask_personal_data(word),
        false => word.to_string(),
    };
    message.split_ascii_whitespace().take(WORDS).map(word).collect::<Vec<String>>().join(" ")
}

fn has_digit(word: &[u8]) -> bool {
    word.iter().any(u8::is_ascii_digit)
}

/// Hashes a message, ignoring words that contain digits.
fn shape(line: &[u8]) -> u64 {
    let add = |shape: u64, word: u64, has_digit: bool| {
        (shape ^ if has_digit { 1 } else { word }).wrapping_mul(GOLDEN_RATIO).rotate_left(32)
    };
    // This runs for every record. One pass over the bytes is much faster than splitting them first.
    let (mut shape, mut word, mut has_digit) = (0, 0_u64, false);
    for &byte in line {
        match byte {
            b'0'..=b'9' => has_digit = true,
            b' ' => (shape, word, has_digit) = (add(shape, word, has_digit), 0, false),
            _ => word = hash(word, &[byte]),
        }
    }
    add(shape, word, has_digit)
}

/// Returns the number of the most similar pattern, or `None` if no pattern is similar enough.
/// Errors match only errors, so that `payment succeeded` cannot hide `payment failed`.
pub fn nearest<'p>(
    patterns: impl Iterator<Item = (&'p str, bool)>,
    message: &str,
    is_error: bool,
) -> Option<usize> {
    let same_level = patterns.enumerate().filter(|(_, (_, is_known_error))| *is_known_error == is_error);
    let message: Vec<&str> = message.split(' ').collect();
    let equal = |known: &str| equal_words(&Vec::from_iter(known.split(' ')), &message, &ANY);
    most_similar(same_level.map(|(at, (known, _))| (at, equal(known)))).map(|(at, _)| at)
}

/// Takes patterns with their [`equal_words`], and returns the first one with the most.
fn most_similar(patterns: impl Iterator<Item = (usize, Option<usize>)>) -> Option<(usize, usize)> {
    let similar = patterns.filter_map(|(at, equal)| Some((equal?, Reverse(at))));
    similar.max().map(|(equal, Reverse(at))| (at, equal))
}

/// Replaces the words of the pattern that differ from the message. Returns true if there were any.
pub fn merge(pattern: &mut String, message: &str) -> bool {
    let words = || pattern.split(' ').zip(message.split(' '));
    let covers = |known: &str, word: &str| known.strip_suffix(ANY).is_some_and(|name| word.starts_with(name));
    if words().all(|(known, word)| known == word || covers(known, word)) {
        return false;
    }
    let merged = words().map(|(known, word)| if known == word { known.into() } else { common(known, word) });
    *pattern = merged.collect::<Vec<String>>().join(" ");
    true
}

/// Returns the number of equal words, or `None` if it is too small.
fn equal_words<Word: PartialEq>(known: &[Word], message: &[Word], any: &Word) -> Option<usize> {
    let variable = known.iter().filter(|word| *word == any).count();
    let fixed = known.iter().zip(message).filter(|(known, word)| known == word && *known != any).count();
    let is_alike = known.len() == message.len() && fixed > 0 && is_similar(fixed + variable, known.len());
    (is_alike || known == message).then_some(fixed + variable)
}

fn is_similar(equal: usize, words: usize) -> bool {
    100 * equal >= SIMILAR * words
}

/// Returns the common part of two words: `user=<*>` for `user=ann` and `user=bob`.
fn common(known: &str, word: &str) -> String {
    match (known.split_once('='), word.split_once('=')) {
        (Some((name, _)), Some((other, _))) if name == other => format!("{name}={ANY}"),
        _ => ANY.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_differ_in_numbers_and_names_have_one_pattern() {
        let mut known = MessagePatterns::default();
        let mut find = |message: &str| known.find_or_add(message.as_bytes(), || false, str::to_string);
        assert_eq!(find("order 17 of ann placed in 3ms"), PatternMatch::New(0));
        assert_eq!(find("order 18 of ann placed in 12ms"), PatternMatch::Known(0));
        assert_eq!(find("order 19 of bob placed in 1ms"), PatternMatch::Known(0));
        assert_eq!(find("cannot reach the database"), PatternMatch::New(1));
        assert_eq!(find("2026-01-31 12:00:00 user=ann retry=3 timeout"), PatternMatch::New(2));
        assert_eq!(find("2026-01-31 12:00:01 user=bob retry=4 timeout"), PatternMatch::Known(2));
        assert_eq!(
            find("cannot reach the database\n  at main.rs"),
            PatternMatch::Known(1),
            "only the first line counts"
        );
        let texts: Vec<&str> = (0..3).map(|at| known.text(at)).collect();
        assert_eq!(
            texts,
            ["order <*> of <*> placed in <*>", "cannot reach the database", "user=<*> retry=<*> timeout"]
        );
    }

    #[test]
    fn a_named_placeholder_needs_no_merge() {
        let mut known = "login of user=<*>".to_string();
        assert!(!merge(&mut known, "login of user=ann") && merge(&mut known, "login of host=a"));
        assert_eq!(known, "login of <*>");
    }

    #[test]
    fn an_error_does_not_match_a_similar_message_of_another_level() {
        let mut known = MessagePatterns::default();
        for (index, (end, is_error)) in [("succeeded", false), ("failed", true)].into_iter().enumerate() {
            let message = format!("payment for order 17 {end}");
            let found = known.find_or_add(message.as_bytes(), || is_error, str::to_string);
            assert_eq!(found, PatternMatch::New(index));
        }
    }

    #[test]
    fn a_pattern_does_not_keep_a_secret_whose_name_it_replaces() {
        let hide = |text: &str| match text.split_once("s3_password: ") {
            Some((before, _)) => format!("{before}s3_password: (hidden)"),
            None => text.to_string(),
        };
        let mut known = MessagePatterns::default();
        assert_eq!(known.find_or_add(b"wrong s3_password: swordfish", || false, hide), PatternMatch::New(0));
        assert_eq!(known.find_or_add(b"wrong s3_password: sesame", || false, hide), PatternMatch::Known(0));
        assert_eq!(known.text(0), "wrong <*> (hidden)");
    }

    #[test]
    fn outlines_find_the_same_patterns_as_texts() {
        // All messages of up to four of these words.
        let words = ["get", "put", "17", "user=ann", "user=3"];
        let message = |length: u32, number: usize| {
            let word = |place| words[number / words.len().pow(place) % words.len()];
            (0..length).map(word).collect::<Vec<_>>().join(" ")
        };
        let of_length = |length| (0..words.len().pow(length)).map(move |number| message(length, number));
        let (mut known, mut texts) = (MessagePatterns::default(), Vec::<String>::new());
        for message in (0..=4).rev().flat_map(of_length) {
            let expected = match nearest(texts.iter().map(|text| (&**text, false)), &pattern(&message), false)
            {
                Some(at) => {
                    merge(&mut texts[at], &pattern(&message));
                    PatternMatch::Known(at)
                }
                None if texts.len() == MAX_PATTERNS => PatternMatch::None,
                None => {
                    texts.push(pattern(&message));
                    PatternMatch::New(texts.len() - 1)
                }
            };
            assert_eq!(known.add(&message, || false, str::to_string), expected, "{message}");
        }
        assert_eq!(known.patterns, texts);
    }

    #[test]
    fn the_number_of_patterns_is_limited() {
        let mut known = MessagePatterns::default();
        for number in 0..10_000_u32 {
            let word: String = number.to_string().bytes().map(|digit| char::from(digit + 49)).collect();
            known.find_or_add(format!("{word} {word}").as_bytes(), || false, str::to_string);
        }
        assert_eq!(known.find_or_add(b"one more", || false, str::to_string), PatternMatch::None);
        assert_eq!(known.patterns.len(), MAX_PATTERNS);
        assert!(known.shapes.len() <= SHAPES);
    }
}
