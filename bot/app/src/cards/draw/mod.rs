//! Draws requests, incidents, answers and refusals as cards. The functions are pure, and each
//! interface escapes the texts in its own way.

mod alert_texts;
mod cause;
mod fields;
mod incident;
mod line;
mod proven;
mod request;
mod state;
mod steps;
mod text;
mod title;

pub use cause::{advice, cause, past_cause};
pub use fields::{requester, value_to_approve};
pub use incident::{
    end as incident_end, end_tone, fix_result, incident, incident_details, notice, tone_and_status,
};
pub use line::{
    decided, ending, message, needs_approval, not_paged, recovery, result, storm_not_paged, taken_back,
};
pub use model::format_time as time;
pub use request::{alarm, details, question, request};
pub use state::{approved_by, cancelled_by, request_tone, state_words, status, view_tone};
pub use steps::step;
pub use text::text;
pub use title::{listed_title, namespace, place, title};

use super::button::{Button, ButtonAction, ButtonStyle};
use super::card::{Card, ClusterBadge, Code, Tone};
use super::field::CardField;
use super::table::Table;
use crate::shown::Shown;
use actions::query::Answer;
use cluster::is_production;
use jiff::Timestamp;
use model::{Actor, Refusal, SubjectId};
use std::collections::BTreeMap;

/// Maximum length of a log or diff on a card, in characters. Console pages show the whole text.
const MAX_CODE_CHARS: usize = 6_000;
const MAX_ROWS: usize = 100;

/// The answer to a query, without its picture.
pub fn answer(answer: Answer) -> Card {
    let Answer { title, text, fields, table, code, events, plot: _, commands } = answer;
    let mut footer = None;
    let table = table.map(|(header, mut rows)| {
        if rows.len() > MAX_ROWS {
            footer = Some(format!(
                "{} more rows. Narrow it down with a namespace or a name.",
                rows.len() - MAX_ROWS
            ));
            rows.truncate(MAX_ROWS);
        }
        Table { header, rows, links: Vec::new() }
    });
    let code: Vec<String> = code.into_iter().chain(events).collect();
    // The last lines of a log matter most, so cut off its beginning.
    let code = (!code.is_empty()).then(|| Code::plain(tail(&code.join("\n"))));
    let button =
        |(at, (label, line)): (usize, (String, String))| Button::command(&format!("do-{at}"), &label, line);
    let buttons = commands.into_iter().enumerate().map(button).collect();
    let fields = fields.into_iter().map(CardField::own).collect();
    Card {
        text: text.map(Shown::own),
        fields,
        table,
        code,
        buttons,
        footer,
        ..Card::titled(Tone::Neutral, title)
    }
}

/// Draws a refusal, which only the refused person sees.
pub fn refusal(refusal: &Refusal) -> Card {
    let title = match refusal {
        Refusal::TooLate { .. } => "Too late",
        Refusal::OwnRequest => "You cannot approve your own request",
        Refusal::NotEntitled { .. } => "You cannot approve this request",
        Refusal::VotedAlready => "You have already voted",
        Refusal::TypeCluster { .. } => "Type the cluster's name",
        Refusal::Passkey => "Use your passkey",
        Refusal::PlanChanged => "The plan has changed",
        Refusal::Answered => "Already answered",
        Refusal::NoSuchRequest => "Request not found",
        Refusal::NotAsked => "Not waiting for this answer",
        Refusal::NeedsWhy => "Needs a reason",
        Refusal::KeyReused => "Key already used",
        Refusal::ForgedVote => "Forged vote",
        Refusal::RateLimit { .. } => "Too many requests",
        Refusal::CapReached { .. } => "Limit reached",
        Refusal::Invalid { .. } => "Invalid request",
        Refusal::Policy { .. } => "Not allowed",
    };
    Card { text: Some(Shown::own(refusal.to_string())), ..Card::titled(Tone::Bad, title) }
}

/// Draws the refusal of a click. If the person mistyped the cluster's name, the card has a new
/// "Approve" button to try again, because some platforms have already closed the form.
pub fn refused_click(refusal: &Refusal, subject: SubjectId, digest: &str) -> Card {
    let card = self::refusal(refusal);
    let Refusal::TypeCluster { cluster } = refusal else { return card };
    let again = Button {
        wants_typed: Some(cluster.clone()),
        ..Button::action(ButtonAction::Approve, "Approve", ButtonStyle::Primary)
    };
    Card { buttons: vec![again], subject: Some(subject), digest: Some(digest.into()), ..card }
}

/// Replaces a card that contained a secret, after the secret was shown.
pub fn shown_once() -> Card {
    let text = Some("Petrel did not keep the secret. Send the command again if you need a new one.".into());
    Card { text, ..Card::titled(Tone::Neutral, "Shown only once") }
}

pub fn badge(name: &str, labels: &BTreeMap<String, String>) -> ClusterBadge {
    ClusterBadge { name: name.to_string(), production: is_production(labels) }
}

/// Serializes a card for interfaces and the ledger.
pub fn json(card: &Card) -> serde_json::Value {
    // A card has only strings, lists and options, so serializing cannot fail.
    serde_json::to_value(card).unwrap_or_default()
}

/// Parses a time at the beginning of a text, in the format of [`time`]. Also returns its length.
pub fn time_at(text: &str) -> Option<(Timestamp, usize)> {
    const LENGTH: usize = "2026-11-21 09:05:01 UTC".len();
    let (date, clock) = text.get(..LENGTH)?.strip_suffix(" UTC")?.split_once(' ')?;
    Some((format!("{date}T{clock}Z").parse().ok()?, LENGTH))
}

/// Cuts off the end of a text that is too long for a card.
pub fn head(text: &str) -> String {
    match text.char_indices().nth(MAX_CODE_CHARS) {
        None => text.to_string(),
        Some((end, _)) => {
            let end = text[..end].rfind('\n').unwrap_or(end);
            format!("{}\n... {} more lines", &text[..end], text[end..].trim().lines().count())
        }
    }
}

/// Cuts off the beginning of a text that is too long for a card.
fn tail(text: &str) -> String {
    match text.char_indices().rev().nth(MAX_CODE_CHARS) {
        None => text.to_string(),
        Some((start, _)) => {
            let start = text[start..].find('\n').map_or(start, |at| start + at + 1);
            format!("... {} earlier lines\n{}", text[..start].lines().count(), &text[start..])
        }
    }
}

/// Formats a number with its noun, such as `1 pod` or `3 pods`.
pub fn count(n: impl Into<u64>, one: &str) -> String {
    match n.into() {
        1 => format!("1 {one}"),
        n => format!("{n} {one}s"),
    }
}

/// Formats a configured duration, such as `90 s`, `5 min` or `2 h`.
pub fn span(seconds: u64) -> String {
    match seconds {
        s if s >= 7200 && s % 3600 == 0 => format!("{} h", s / 3600),
        s if s >= 120 && s % 60 == 0 => format!("{} min", s / 60),
        s => format!("{s} s"),
    }
}

/// Formats a measured duration, such as `90 s`, `12 min` or `3 h`. A negative duration, caused by
/// different clocks, becomes 0.
pub fn length(seconds: i64) -> String {
    match seconds.max(0) {
        s if s < 120 => format!("{s} s"),
        s if s < 7200 => format!("{} min", s / 60),
        s => format!("{} h", s / 3600),
    }
}

/// Returns the text with an upper-case first letter.
pub fn upper(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

/// Returns the text with a lower-case first letter. Names in the text keep their capitals.
pub fn lower(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_lowercase().chain(chars).collect())
}

/// Returns an identity for display: `bob` instead of `console:bob`, `bob@example.org` instead of
/// `email:bob@example.org`.
pub fn identity(actor: &Actor) -> &str {
    match actor.as_str().split_once(':') {
        Some(("console" | "email", name)) => name,
        _ => actor.as_str(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_keeps_its_end_and_a_long_diff_its_beginning() {
        let lines: String = (0..2000).map(|n| format!("line {n}\n")).collect();
        assert!(tail(&lines).ends_with("line 1999\n") && tail(&lines).starts_with("... "));
        assert!(head(&lines).starts_with("line 0\n") && head(&lines).ends_with("more lines"));
        assert_eq!(tail("short"), "short");
        let earlier: usize = tail(&lines).split(' ').nth(1).unwrap().parse().unwrap();
        assert!(tail(&lines).contains(&format!("\nline {earlier}\n")), "the count of earlier lines is right");
    }

    #[test]
    fn a_name_keeps_its_capitals_inside_a_sentence() {
        assert_eq!(lower("Resolved after takeover by Ann"), "resolved after takeover by Ann");
    }

    #[test]
    fn durations_use_the_largest_whole_unit() {
        assert_eq!([span(45), span(600), span(3600), span(7200)], ["45 s", "10 min", "60 min", "2 h"]);
    }

    #[test]
    fn a_cut_table_says_how_many_rows_are_missing() {
        let rows = (0..130).map(|n| vec![n.to_string()]).collect();
        let card =
            answer(Answer { title: "t".into(), table: Some((vec!["n".into()], rows)), ..Answer::default() });
        assert_eq!(card.table.unwrap().rows.len(), 100);
        assert_eq!(card.footer.unwrap(), "30 more rows. Narrow it down with a namespace or a name.");
    }
}
