//! Selects and orders the rules that may handle an incident. People's own rules come first.

use crate::cause::symptom;
use crate::rules::{Rule, Rules};
use jiff::{SignedDuration, Timestamp};
use model::event::Event;
use model::incident::{Alert, Handling, HealingResult, Incident, RuleExecution};
use model::pack;

/// Alerts that begin this close to each other report one problem. The usual alerts wait 15 minutes.
const SAME_PROBLEM: SignedDuration = SignedDuration::from_mins(30);

/// A rule whose `on … where …` matches an alert.
pub(super) struct Candidate<'a> {
    pub rule: &'a Rule,
    pub alert: &'a Alert,
    pub event: &'a Event,
}

#[derive(Default)]
pub(super) struct Candidates<'a> {
    /// In the order in which they are tried.
    pub all: Vec<Candidate<'a>>,
    /// Why a matching rule was left out.
    pub note: Option<String>,
}

/// Shipped rules leave out alerts that began before `installed`.
pub(super) fn find<'a>(
    rules: &'a Rules,
    (incident, handling): (&Incident, &Handling),
    alerts: &'a [(Alert, Event)],
    installed: Timestamp,
) -> Candidates<'a> {
    let mut found = Candidates::default();
    for (alert, event) in alerts {
        // The alert of a failed Job lasts until somebody deletes the Job. Only the last run counts.
        let is_later_run = |other: &Event| other.is_of_other_run_than(event) && other.started > event.started;
        if alerts.iter().any(|(_, other)| other.name == event.name && is_later_run(other)) {
            continue;
        }
        if let Some(rule) = handling.notified.get(&event.name) {
            found.note.get_or_insert_with(|| format!("rule \"{rule}\" has notified people"));
            continue;
        }
        for rule in rules.for_symptom(symptom(event, handling)) {
            let objection = match &handling.stop_reason {
                _ if !rule.is_shipped() => None,
                Some(why) => Some(why.clone()),
                None if event.started < installed => {
                    Some("the alert is older than Petrel's installation, so it gets no proposal".into())
                }
                None => has_tried(incident, rule).then(|| format!("rule \"{}\" has been tried", rule.title)),
            };
            match objection {
                Some(why) => found.note = found.note.or(Some(why)),
                None => found.all.push(Candidate { rule, alert, event }),
            }
        }
    }
    // Own rules have no position, so they stay first and keep their order.
    found.all.sort_by_key(|one| pack::RULES.iter().position(|name| *name == one.rule.title));
    found
}

/// A shipped rule has one try for each problem. A second rollback would bring the fault back.
fn has_tried(incident: &Incident, rule: &Rule) -> bool {
    let since = incident.problem_since.unwrap_or(incident.times.detected);
    let mut tries = incident.healings.iter().filter(|one| one.rule == rule.title && one.asked >= since);
    tries.any(|one| one.result != Some(HealingResult::NotDone))
}

/// Whether the last healing was a proposal of a shipped rule that has changed nothing, and that
/// nobody has denied.
pub(super) fn was_only_offered(incident: &Incident) -> bool {
    !incident.is_last_fix_denied()
        && incident.healings.last().is_some_and(|last| {
            pack::is_shipped(&last.rule) && last.result == Some(HealingResult::NotDone) && !last.is_partial
        })
}

/// Whether no rule may start any more. An unused or denied proposal stops only the shipped rules.
pub(super) fn is_stopped(incident: &Incident, handling: &Handling) -> bool {
    handling.stop_reason.is_some() && !was_only_offered(incident) && !incident.is_last_fix_denied()
}

/// Whether one of people's own rules matches an alert that Petrel has received after `proposed`.
pub(super) fn has_newer_own_rule(
    rules: &Rules,
    handling: &Handling,
    alerts: &[(Alert, Event)],
    proposed: Timestamp,
) -> bool {
    let mut newer = alerts.iter().filter(|(alert, _)| alert.turns.last().is_some_and(|at| *at > proposed));
    newer.any(|(_, event)| rules.for_symptom(symptom(event, handling)).iter().any(|rule| !rule.is_shipped()))
}

/// Whether the running rule is in the way of the leading alert: another rule answers that alert, or
/// its cause leaves a shipped proposal nothing to answer.
pub(super) fn is_in_the_way(
    rules: &Rules,
    execution: &RuleExecution,
    handling: &Handling,
    alerts: &[(Alert, Event)],
) -> bool {
    let matching = |event| rules.for_symptom(symptom(event, handling));
    let is_running = |rule: &&Rule| rule.title == execution.rule;
    let is_shipped = pack::is_shipped(&execution.rule);
    match handling.leading_event().and_then(|lead| matching(lead).first().copied()) {
        // An own rule that has not acted would start again before any shipped one.
        Some(first) => !is_running(&first) && (is_shipped || execution.acted || !first.is_shipped()),
        None => {
            let still_applies = alerts.iter().any(|(_, event)| matching(event).iter().any(is_running));
            is_shipped && !execution.acted && handling.cause().is_some() && !still_applies
        }
    }
}

/// Returns an active alert for which a shipped rule would make the same proposal as for `ended`.
/// These rules answer a cause, which several alerts report. One of them can end early, for example
/// with a single failed scrape.
pub(super) fn successor<'a>(
    rules: &Rules,
    title: &str,
    handling: &Handling,
    ended: &Alert,
    alerts: &'a [(Alert, Event)],
) -> Option<&'a Alert> {
    let matches = |event| {
        let found = rules.for_symptom(symptom(event, handling));
        found.iter().any(|rule| rule.is_shipped() && rule.title == title && rule.text.when.is_empty())
    };
    let is_same_problem = |alert: &Alert| alert.since.duration_since(ended.since).abs() <= SAME_PROBLEM;
    alerts.iter().find(|(alert, event)| is_same_problem(alert) && matches(event)).map(|(alert, _)| alert)
}
