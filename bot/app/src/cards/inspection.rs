//! Draws the results of an inspection as a card.

use super::{Button, Card, CardField, Tone, draw, visible::without_markup};
use crate::access::{Guard, findings::access, guard};
use crate::shown::Shown;
use actions::catalogue::Action;
use actions::inspection::UNAPPROVED;
use heal::inspection::{CheckResult, Findings, StoredFinding};
use model::event::Fingerprint;
use model::{WORKLOADS, action_name};
use std::{cmp::Reverse, collections::BTreeSet};

/// Maximum number of problems on a card, and of objects per problem. The console shows all.
const PROBLEMS: usize = 6;
const OBJECTS: usize = 3;

/// A problem and the affected objects, except objects whose finding somebody has accepted.
type Open<'a> = (&'a Findings, Vec<&'a StoredFinding>);

/// Returns the findings without accepted ones, most severe first.
pub fn worst(results: &[CheckResult]) -> Vec<Open<'_>> {
    let groups = results.iter().flat_map(|one| &one.findings);
    let mut all: Vec<Open<'_>> = Vec::new();
    for group in groups {
        let open: Vec<&StoredFinding> = group.objects.iter().filter(|one| one.accepted.is_none()).collect();
        if !open.is_empty() {
            all.push((group, open));
        }
    }
    all.sort_by_key(|(group, open)| (Reverse(group.advice.severity), Reverse(open.len())));
    all
}

/// Counts the findings, such as `12 findings, 3 new, 5 solved`.
pub fn summary(results: &[CheckResult]) -> String {
    let open: usize = worst(results).iter().map(|(_, open)| open.len()).sum();
    let new = results.iter().flat_map(CheckResult::new_findings).filter(|one| one.accepted.is_none()).count();
    let solved: usize = results.iter().flat_map(|one| &one.solved).map(|group| group.objects.len()).sum();
    let findings = if open == 1 { "finding" } else { "findings" };
    format!("{open} {findings}, {new} new, {solved} solved")
}

/// A card with all findings.
pub fn everything(cluster: &str, results: &[CheckResult]) -> Card {
    card(cluster, results, worst(results), summary(results))
}

/// A card with new and solved findings. Returns `None` if no finding is new or solved.
pub fn news(cluster: &str, results: &[CheckResult]) -> Option<Card> {
    let new: BTreeSet<Fingerprint> =
        results.iter().flat_map(CheckResult::new_findings).map(|one| one.id).collect();
    let mut all = worst(results);
    all.iter_mut().for_each(|(_, open)| open.retain(|one| new.contains(&one.id)));
    all.retain(|(_, open)| !open.is_empty());
    let solved = results.iter().flat_map(|one| &one.solved);
    let solved: Vec<Open<'_>> = solved.map(|group| (group, group.objects.iter().collect())).collect();
    if all.is_empty() && solved.is_empty() {
        return None;
    }
    // Count only new and solved findings, because the card's guard does not cover the older ones
    // (G13).
    let count = |all: &[Open<'_>]| all.iter().map(|(_, objects)| objects.len()).sum::<usize>();
    let counts = format!("{} new, {} solved", count(&all), count(&solved));
    let mut card = card(cluster, results, all, counts);
    let line = |(group, objects): &Open<'_>| format!("{}: {}", group.advice.title, places(objects, |_| None));
    if !solved.is_empty() {
        let lines: Vec<String> = solved.iter().take(PROBLEMS).map(line).collect();
        card.fields.push(CardField::new("Solved", Shown::own(lines.join("\n"))));
    }
    Some(card)
}

fn card(cluster: &str, results: &[CheckResult], all: Vec<Open<'_>>, counts: String) -> Card {
    let field = |(group, open): &Open<'_>| {
        let advice = &group.advice;
        let places = places(open, |one| Some(&one.detail));
        (advice.title.to_string(), format!("{places}. {} {}", advice.why, advice.fix).trim_end().to_string())
    };
    // Keep the numbers out of the title, which rooms show even if they may not read the card (G13).
    let mut text = vec![format!("{counts}.")];
    if all.len() > PROBLEMS {
        text.push(format!(
            "The console lists {} more problems, which are less severe.",
            all.len() - PROBLEMS
        ));
    }
    let failed = results.iter().filter_map(|one| Some((one, one.error.as_ref()?)));
    text.extend(
        failed.map(|(one, error)| format!("Could not check {}: {}", one.check, without_markup(error))),
    );
    let tone = match all.first() {
        Some((group, _)) if group.advice.severity >= 4 => Tone::Bad,
        Some(_) => Tone::Neutral,
        None => Tone::Good,
    };
    let solved = results.iter().flat_map(|one| &one.solved).flat_map(|group| &group.objects);
    let counted = all.iter().flat_map(|(_, open)| open.iter().copied()).chain(solved);
    let guards = counted.map(|one| Guard::from(access(cluster, one)));
    let shown = || all.iter().take(PROBLEMS);
    let button = |(at, (group, open)): (usize, &Open<'_>)| fix(cluster, group, open.first()?, at);
    Card {
        fields: shown().map(field).map(CardField::own).collect(),
        text: Some(Shown::own(text.join("\n"))),
        link: Some(format!("/inspections/{cluster}")),
        buttons: shown().enumerate().filter_map(button).collect(),
        guard: Guard::all(guards.chain([guard::cluster(cluster).into()])),
        ..Card::titled(tone, format!("{cluster}: inspection results"))
    }
}

/// Lists affected objects, such as `shop/Deployment cart (1 pod), shop/Deployment web (1 pod), 3
/// more`.
fn places<'a>(
    open: &[&'a StoredFinding],
    detail: impl Fn(&'a StoredFinding) -> Option<&'a String>,
) -> String {
    let place = |one: &'a StoredFinding| match detail(one) {
        Some(detail) => format!("{} ({detail})", one.place()),
        None => one.place(),
    };
    let mut places: Vec<String> = open.iter().take(OBJECTS).copied().map(place).collect();
    if open.len() > OBJECTS {
        places.push(format!("{} more", open.len() - OBJECTS));
    }
    places.join(", ")
}

/// Returns a button with the command that can fix a finding, if the command needs no further input.
fn fix(cluster: &str, group: &Findings, one: &StoredFinding, at: usize) -> Option<Button> {
    let command = match group.advice.action.as_deref()? {
        // Offer `drift` for an unapproved change. It shows the difference, with buttons to accept
        // it or to restore the approved version.
        _ if group.advice.name == UNAPPROVED => "drift",
        // Offer `rightsize` instead of `set-resources`, which needs values. `rightsize` recommends
        // them.
        action_name::SET_RESOURCES if WORKLOADS.contains(&one.kind) => "rightsize",
        other => other,
    };
    let fits = |action: &'static dyn Action| {
        let definition = action.definition();
        definition.targets.kinds.contains(&one.kind.as_str())
            && definition.parameters.iter().all(|parameter| !parameter.is_required)
    };
    if !capacity::BUILT_IN.action(command).is_none_or(fits) {
        return None;
    }
    let namespace = one.namespace.as_ref().map(|name| format!(" -n {name}")).unwrap_or_default();
    let line = format!("{command} {}/{}{namespace} -c {cluster}", one.kind.to_lowercase(), one.name);
    let label = label(command);
    let of = if matches!(command, "drift" | "logs") { " of" } else { "" };
    Some(Button::command(&format!("fix-{at}"), &format!("{label}{of} {}", one.name), line))
}

/// Returns the text of a button for a command, such as `Set resources`.
pub fn label(command: &str) -> String {
    match command {
        "drift" => "Show changes".into(),
        "logs" => "Show logs".into(),
        action_name::ROLLBACK => "Roll back".into(),
        other => draw::upper(&other.replace('-', " ")),
    }
}
