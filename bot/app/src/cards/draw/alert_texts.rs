//! What the senders of an incident's alerts say about them: summaries, descriptions and links.

use super::upper;
use crate::cards::CardField;
use crate::cards::visible::{without_backticks, without_markup};
use crate::shown::Shown;
use model::event::{Event, Evidence, Origin};
use model::incident::Alert;
use std::cmp::Reverse;

/// Maximum number of fields with texts and links of the most severe alert.
const MAX_EVIDENCE: usize = 6;
/// Maximum number of further alerts on a card in a room. The details of an incident show the rest.
const MAX_OTHERS: usize = 5;

/// Returns the text of an alert. People write the texts of alert rules, but the message of an event
/// comes from a cluster. `event` is `None` if the alert has ended.
fn shown(evidence: &Evidence, event: Option<&Event>) -> Shown {
    match evidence.is_message() && event.is_none_or(|event| event.origin == Origin::Event) {
        true => Shown::free(&evidence.text, ""),
        false => Shown::own(&evidence.text),
    }
}

fn worst(alerts: &[(Alert, Event)]) -> Option<&Event> {
    worst_first(alerts).first().copied().map(|(_, event)| event)
}

pub(super) fn worst_first(alerts: &[(Alert, Event)]) -> Vec<&(Alert, Event)> {
    let mut sorted: Vec<_> = alerts.iter().collect();
    sorted.sort_by_key(|(alert, _)| Reverse(alert.severity));
    sorted
}

/// Returns the evidence of the most severe alert. `first` is that of the incident's first alert,
/// which remains when no alert is active.
fn leading<'a>(
    first: &'a [Evidence],
    alerts: &'a [(Alert, Event)],
) -> (Option<&'a Evidence>, &'a [Evidence]) {
    let all = worst(alerts).map_or(first, |event| event.evidence.as_slice());
    match all.split_first() {
        Some((summary, rest)) if !summary.link => (Some(summary), rest),
        _ => (None, all),
    }
}

/// Returns the summary of the most severe alert.
pub(super) fn summary(first: &[Evidence], alerts: &[(Alert, Event)]) -> Option<Shown> {
    leading(first, alerts).0.map(|summary| shown(summary, worst(alerts)).map(without_markup))
}

/// Returns the other texts and links of the most severe alert, then one field for each other alert.
pub(super) fn fields(first: &[Evidence], alerts: &[(Alert, Event)]) -> Vec<CardField> {
    let mut fields: Vec<_> =
        leading(first, alerts).1.iter().take(MAX_EVIDENCE).map(|one| field(one, worst(alerts))).collect();
    fields.extend(others(alerts).into_iter().take(MAX_OTHERS));
    if let Some(label) = alerts.iter().find_map(|(_, event)| event.subject.unknown_cluster.as_ref()) {
        let text = format!(
            "The label {label} names no cluster that Petrel knows. Fixes need approval until \
             \"aliases\" or \"cluster_labels\" of the intake explains it."
        );
        fields.push(CardField::new("Unknown cluster", Shown::own(without_backticks(&text))));
    }
    fields
}

/// Returns what [`fields`] has no room for.
pub(super) fn more_fields(first: &[Evidence], alerts: &[(Alert, Event)]) -> Vec<CardField> {
    let evidence = leading(first, alerts).1.iter().skip(MAX_EVIDENCE).map(|one| field(one, worst(alerts)));
    evidence.chain(others(alerts).into_iter().skip(MAX_OTHERS)).collect()
}

fn field(evidence: &Evidence, event: Option<&Event>) -> CardField {
    CardField::new(&upper(&without_markup(&evidence.title)), shown(evidence, event).map(without_backticks))
}

/// Returns a field for each name among the alerts after the most severe one. The alerts of several
/// pods share their summary and runbook, so a field has each line once.
fn others(alerts: &[(Alert, Event)]) -> Vec<CardField> {
    let sorted = worst_first(alerts);
    let Some(((worst, first), rest)) = sorted.split_first() else { return Vec::new() };
    let mut fields: Vec<(&Alert, Vec<&Evidence>, &Event)> = Vec::new();
    for (alert, event) in rest {
        let is_shown = |one: &Evidence| alert.name == worst.name && first.evidence.contains(one);
        let wanted = event.evidence.iter().filter(|one| !one.link || one.is_runbook());
        let at = fields.iter().position(|(other, ..)| other.name == alert.name).unwrap_or_else(|| {
            fields.push((alert, Vec::new(), event));
            fields.len() - 1
        });
        for one in wanted.filter(|one| !is_shown(one)) {
            if !fields[at].1.contains(&one) {
                fields[at].1.push(one);
            }
        }
    }
    let draw = |(alert, mut lines, event): (&Alert, Vec<&Evidence>, &Event)| {
        lines.sort_by_key(|one| one.link);
        let lines = Shown::join(lines.iter().map(|one| shown(one, Some(event))), "\n");
        let label = format!("Also {} ({} of 5)", without_markup(&alert.name), alert.severity);
        CardField::new(&label, lines.map(without_backticks))
    };
    fields.into_iter().filter(|(_, lines, _)| !lines.is_empty()).map(draw).collect()
}
