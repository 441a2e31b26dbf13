//! Searches a text for many secrets at once. Requesters choose both, so the time must stay linear.

use aho_corasick::{AhoCorasick, AhoCorasickKind, Input, MatchKind};
use std::ops::Range;

/// This many bytes from the start of a long secret count as a copy. The limit bounds how far the
/// search reads ahead in vain.
const MAX_START_BYTES: usize = 256;
/// Maximum size of all starts together. The search needs about 50 times as much memory.
const MAX_TOTAL_BYTES: usize = 512 << 10;

pub(super) struct CopyFinder {
    /// Finds the starts of the secrets. `None` if there are too many: then all text is secret.
    starts: Option<AhoCorasick>,
    /// The secrets in alphabetical order.
    secrets: Vec<String>,
}

impl CopyFinder {
    pub fn new(mut secrets: Vec<String>) -> CopyFinder {
        secrets.sort();
        secrets.dedup();
        let starts = || secrets.iter().map(|secret| &secret.as_bytes()[..secret.len().min(MAX_START_BYTES)]);
        let mut builder = AhoCorasick::builder();
        // Prefer the longest secret, because one secret can begin with another.
        builder.match_kind(MatchKind::LeftmostLongest).kind(Some(AhoCorasickKind::ContiguousNFA));
        let fits = starts().map(<[u8]>::len).sum::<usize>() <= MAX_TOTAL_BYTES;
        let starts = fits.then(|| builder.build(starts()).ok()).flatten();
        CopyFinder { starts, secrets }
    }

    pub fn is_match(&self, text: &str) -> bool {
        self.find_from(text, 0).is_some()
    }

    /// Returns the positions of the copies, in order and without overlaps.
    pub fn positions(&self, text: &str) -> impl Iterator<Item = Range<usize>> {
        std::iter::successors(self.find_from(text, 0), move |last| self.find_from(text, last.end))
    }

    pub fn copies<'a>(&self, text: &'a str) -> impl Iterator<Item = &'a str> {
        self.positions(text).map(|position| &text[position])
    }

    fn find_from(&self, text: &str, from: usize) -> Option<Range<usize>> {
        let Some(starts) = &self.starts else { return (from < text.len()).then_some(from..text.len()) };
        let found = starts.find(Input::new(text).range(from..))?;
        let mut end = found.end();
        if found.len() == MAX_START_BYTES {
            end = found.start() + self.longest_agreement(&text[found.start()..]);
        }
        // Hide the rest of the word too, because a new password is often the old one plus a suffix.
        let is_in_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        let rest = text[text.ceil_char_boundary(end)..].trim_start_matches(is_in_word);
        Some(found.start()..text.len() - rest.len())
    }

    /// Returns for how many bytes a text agrees with a secret. In alphabetical order, the secret
    /// that agrees longest is a neighbour of the text.
    fn longest_agreement(&self, text: &str) -> usize {
        let position = self.secrets.partition_point(|secret| secret.as_str() < text);
        let neighbours = self.secrets.iter().take(position + 1).skip(position.saturating_sub(1));
        let agreement =
            |secret: &String| secret.bytes().zip(text.bytes()).take_while(|(a, b)| a == b).count();
        neighbours.map(agreement).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_secret_is_found_whole_among_similar_ones() {
        let start = format!("!{}", "é ".repeat(200));
        let secrets = ["a!", "m!", "m! and more!", "z!"].map(|end| format!("{start}{end}"));
        let finder = CopyFinder::new(secrets.to_vec());
        for secret in &secrets {
            let text = format!("is {secret}_2 or {secret}.");
            assert_eq!(finder.copies(&text).collect::<Vec<_>>(), [&format!("{secret}_2"), secret]);
        }
    }

    #[test]
    fn a_repetitive_secret_takes_linear_time() {
        // With a quadratic search, this takes hours.
        let finder = CopyFinder::new(vec!["!".repeat(6), "!".repeat(500_000) + "b"]);
        let text = "!".repeat(2_000_000);
        assert_eq!(finder.copies(&text).map(str::len).sum::<usize>(), text.len());
    }

    #[test]
    fn too_many_secrets_make_all_text_secret() {
        let finder = CopyFinder::new((0..100_000).map(|number| format!("secret{number}")).collect());
        assert_eq!(finder.copies("any text").collect::<Vec<_>>(), ["any text"]);
        assert!(!CopyFinder::new(Vec::new()).is_match("any text"));
    }
}
