//! Finds and hides the codes of the command `people link`.

use super::HIDDEN;
use regex::Regex;
use std::sync::LazyLock;

static LINK_CODE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("[[:alnum:]]{4}-[[:alnum:]]{4}-[[:alnum:]]{4}").expect("a valid pattern"));

/// Returns the parts of a text that look like a code for `people link`. The parts can overlap, so
/// that `link-K7QF-M2XD-9TRA` yields its code too.
pub fn link_codes(text: &str) -> impl Iterator<Item = &str> {
    let next = move |last: &regex::Match<'_>| LINK_CODE.find_at(text, last.start() + 1);
    std::iter::successors(LINK_CODE.find(text), next).map(|found| found.as_str())
}

pub(crate) fn hide_link_codes(text: &str) -> String {
    LINK_CODE.replace_all(text, HIDDEN).into_owned()
}
