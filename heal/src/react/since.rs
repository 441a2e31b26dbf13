//! Determines which past data a decision about an incident needs.

use crate::incident::NODE_DOWN;
use crate::rules::Rules;
use jiff::{SignedDuration, Timestamp};
use language::ast::LimitScope;
use ledger::HistoryWindow;

/// Maximum period of `limit` and `unless` clauses. The checker refuses longer ones.
const LONGEST_WINDOW: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Returns the range of past data that is needed to decide whether these rules apply.
pub fn history_window(rules: &Rules, titles: Vec<String>, now: Timestamp) -> HistoryWindow {
    let longest_of = |title: &String| {
        let rule = rules.by_title(title)?;
        let limits = rule.text.limits.iter().map(|limit| limit.value.per.value);
        limits.chain(rule.text.unless.iter().map(|unless| unless.value.value)).max()
    };
    let longest = titles.iter().filter_map(longest_of).max().unwrap_or_default();
    let longest = SignedDuration::try_from(longest).unwrap_or(LONGEST_WINDOW);
    let window = longest.clamp(SignedDuration::from_hours(1), LONGEST_WINDOW);
    let mut limits =
        titles.iter().filter_map(|title| rules.by_title(title)).flat_map(|rule| &rule.text.limits);
    let has_only_own_limits = limits.all(|limit| limit.value.scope.value == LimitScope::Workload);
    HistoryWindow {
        has_only_own_limits,
        skips_storm: false,
        attempts: Some(now.saturating_sub(window).unwrap_or(Timestamp::MIN)),
        rules: titles,
        node_down: NODE_DOWN.map(String::from).to_vec(),
    }
}
