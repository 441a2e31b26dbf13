//! `petrel heal replay` shows how rules would have reacted to past incidents. It only reads the
//! database and old metrics from Prometheus.

use super::rules;
use crate::cli::configured::ConfigArgs;
use crate::cli::output::print;
use crate::database;
use anyhow::{Context as _, Result};
use clap::Args;
use cluster::Clusters;
use heal::incident::rule_history;
use heal::react::condition;
use heal::rules::{ConditionResult, RuleFacts, RuleVerdict, Rules, Symptom, Truth};
use jiff::{SignedDuration, Timestamp};
use language::ast::{Probe, Term};
use ledger::Ledger;
use model::event::Event;
use model::incident::{End, Handling, HealingAttempt, Incident, ProposedStep};
use model::pack;
use std::{path::PathBuf, process::ExitCode, time::Duration};
use text::duration;
use text::shorten;

/// Number of incidents per query.
const PAGE: u32 = 200;
/// How long an earlier fix counts towards the limits of rules.
const FIX_HISTORY_PERIOD: SignedDuration = SignedDuration::from_hours(7 * 24);
const MAX_REMEMBERED: usize = 20_000;
/// The action of a rule that makes no request.
const ONLY_NOTIFIES: &str = "notifies people";
/// Exit code if a rule would have reacted differently.
const DIFFERENT: u8 = 2;

#[derive(Args)]
pub struct Replay {
    #[command(flatten)]
    configured: ConfigArgs,
    /// How far to look back, such as 12h or 7d
    #[arg(long, default_value = "7d", value_parser = duration::parse)]
    since: Duration,
    /// The folder or file with the rules [default: the configured rules]
    #[arg(long)]
    rules: Option<PathBuf>,
    /// Also show incidents for which the result would not change
    #[arg(long)]
    all: bool,
}

/// The reaction of a rule to an incident, real or simulated.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ReplayedReaction {
    rule: String,
    /// The first requested action, such as `restart`. `None` if the rule made no request.
    action: Option<String>,
    text: String,
}

impl Replay {
    pub async fn run(self) -> Result<ExitCode> {
        let mut config = self.configured.load_offline()?;
        crate::config::Discovery::complete(&mut config).await;
        let folder = self.rules.clone().or_else(|| config.heal.rules.clone());
        let folder = folder.context("the config has no [heal] rules; name the rules with --rules")?;
        let Some(rules) = rules::load(&rules::files(&folder)?)? else { return Ok(ExitCode::FAILURE) };
        let clusters = Clusters::new(config.clusters.clone());
        let database = database::open_once(&config.database).await?;
        let since = ledger::Clock::system().now() - SignedDuration::try_from(self.since)?;
        let played = self.play(&database.ledger, &clusters, &rules, since).await;
        database.close().await?;
        played
    }

    async fn play(
        &self,
        ledger: &Ledger,
        clusters: &Clusters,
        rules: &Rules,
        since: Timestamp,
    ) -> Result<ExitCode> {
        let (mut same, mut different, mut old) = (0_u64, 0_u64, 0_u64);
        let mut attempts: Vec<HealingAttempt> = Vec::new();
        let mut after = None;
        print(&line("when", "where", "what", "then", "now"))?;
        loop {
            let page = ledger.incidents().incidents_since(since, after, PAGE).await?;
            for (incident, handling) in &page {
                let Some(event) = &handling.event else {
                    old += 1;
                    continue;
                };
                let then = past_reaction(ledger, incident, handling).await?;
                let symptom = Symptom { event, cause: handling.cause() };
                let (now, why) = replay_reaction(clusters, rules, incident, symptom, &mut attempts).await;
                let differs = !is_same(&then, &now);
                if differs {
                    different += 1
                } else {
                    same += 1
                }
                if differs || self.all {
                    let text = |reaction: &Option<ReplayedReaction>| {
                        reaction.as_ref().map(|reaction| reaction.text.clone())
                    };
                    print(&line(
                        &incident.times.detected.strftime("%m-%d %H:%M").to_string(),
                        &incident.group.to_string(),
                        &event.name,
                        &format!("{}{}", text(&then).unwrap_or_else(|| "no rule".into()), ended(incident)),
                        &text(&now).unwrap_or(why),
                    ))?;
                }
            }
            after = page.last().map(|(incident, _)| incident.id);
            // A short page need not be the last, because it omits rows that Petrel cannot read.
            if page.is_empty() {
                break;
            }
        }
        print(&format!(
            "\n{} incidents since {}: {different} would have been different, {same} the same\n",
            same + different + old,
            model::format_minute(since),
        ))?;
        if old > 0 {
            print(&format!(
                "{old} incidents of an earlier version of Petrel are left out, because they have no event\n"
            ))?;
        }
        Ok(if different > 0 { ExitCode::from(DIFFERENT) } else { ExitCode::SUCCESS })
    }
}

/// Whether the past and the replayed reaction to an incident have the same rule and action. If the
/// past reaction made no request, compares only the rules.
fn is_same(then: &Option<ReplayedReaction>, now: &Option<ReplayedReaction>) -> bool {
    match (then, now) {
        (None, None) => true,
        // An incident that has ended does not say whether a rule has notified people.
        (None, Some(now)) => now.action.as_deref() == Some(ONLY_NOTIFIES),
        (Some(then), Some(now)) => {
            // The step `scale_up` requests one of two actions, depending on its target.
            let actions = (then.action.as_deref(), now.action.as_deref());
            let scales_up = matches!(actions, (Some("scale" | "run-job"), Some("scale-up")));
            then.rule == now.rule && (then.action.is_none() || then.action == now.action || scales_up)
        }
        _ => false,
    }
}

fn ended(incident: &Incident) -> &'static str {
    match &incident.end {
        None => "; still open",
        Some(End::Healed { .. }) => "; healed",
        Some(End::TakenOver { .. }) => "; taken over",
        Some(End::Escalated { .. }) => "; escalated",
        Some(End::Itself) => "; ended by itself",
        Some(End::Expired) => "; its alert expired",
    }
}

/// Returns the first reaction of a rule at the time of the incident.
async fn past_reaction(
    ledger: &Ledger,
    incident: &Incident,
    handling: &Handling,
) -> Result<Option<ReplayedReaction>> {
    // A replay compares only people's own rules.
    let Some(first) = incident.healings.iter().find(|one| !pack::is_shipped(&one.rule)) else {
        // A rule that only notifies people makes no request, so the incident stores no fix.
        let execution = handling.execution.as_ref().filter(|one| !pack::is_shipped(&one.rule));
        return Ok(execution.map(|execution| ReplayedReaction {
            rule: execution.rule.clone(),
            action: None,
            text: format!("\"{}\"", execution.rule),
        }));
    };
    let view = ledger.requests().view(first.request).await?;
    let action = view.map(|view| view.request.ask.action);
    let text = format!("\"{}\": {}", first.rule, action.as_deref().unwrap_or("it made no request"));
    Ok(Some(ReplayedReaction { rule: first.rule.clone(), action, text }))
}

/// Returns how the given rules would react to an incident, or the reason why none applies. Records
/// the reaction in `attempts`.
async fn replay_reaction(
    clusters: &Clusters,
    rules: &Rules,
    incident: &Incident,
    symptom: Symptom<'_>,
    attempts: &mut Vec<HealingAttempt>,
) -> (Option<ReplayedReaction>, String) {
    let (at, event) = (incident.times.detected, symptom.event);
    let recent = at.saturating_sub(FIX_HISTORY_PERIOD).unwrap_or(Timestamp::MIN);
    attempts.retain(|attempt| attempt.at >= recent);
    let mut why = "no rule matches".to_string();
    for rule in rules.for_symptom(symptom) {
        let asked = rule.text.when.iter().map(|when| answer(clusters, &when.value, event, at));
        let answers = futures::future::join_all(asked).await;
        let past = rule_history(&rule.title, &incident.group, attempts);
        // The number of replicas at the time of the incident is unknown.
        let judgement =
            rule.judge(symptom, RuleFacts { answers: &answers, past: &past, replicas: None, now: at });
        match &judgement.verdict {
            RuleVerdict::NoMatch => {
                let miss = judgement.clauses.iter().find(|clause| clause.outcome == Truth::No);
                why = miss.map_or(why, |clause| format!("no rule applies: {} is false", clause.text));
            }
            RuleVerdict::Unresolved(unresolved) => {
                return (None, format!("\"{}\" cannot continue: {unresolved}", rule.title));
            }
            RuleVerdict::Propose { proposal, may_skip_approval } => {
                if attempts.len() < MAX_REMEMBERED {
                    attempts.push(HealingAttempt {
                        rule: rule.title.clone(),
                        target: incident.group.clone(),
                        at,
                        healed: matches!(incident.end, Some(End::Healed { .. })),
                        rolled_back: false,
                        is_exempt: false,
                    });
                }
                let action = action(&proposal.then);
                let note = if *may_skip_approval { "" } else { " (needs approval: a condition is unknown)" };
                let text = format!("\"{}\": {action}{note}", rule.title);
                return (
                    Some(ReplayedReaction { rule: rule.title.clone(), action: Some(action), text }),
                    String::new(),
                );
            }
        }
    }
    (None, why)
}

/// Returns the name of the first action of a rule.
fn action(steps: &[ProposedStep]) -> String {
    let asks = steps.iter().find_map(|step| match step {
        ProposedStep::Action { action, .. } if !matches!(action.as_str(), "notify" | "escalate") => {
            Some(action)
        }
        _ => None,
    });
    asks.map_or(ONLY_NOTIFIES.into(), |action| action.replace('_', "-"))
}

/// Evaluates a rule's condition for a time in the past. This works only for PromQL conditions,
/// because past logs, command outputs and object states are not stored.
async fn answer(clusters: &Clusters, condition: &Term, event: &Event, at: Timestamp) -> ConditionResult {
    match condition.probe() {
        Some(Probe::Promql { query, lasting }) => {
            let lasting = lasting.as_ref().map(|length| length.value);
            condition::promql(clusters, &query.value, lasting, event, at).await.judge(condition)
        }
        _ => ConditionResult {
            outcome: Truth::Unknown,
            why: "a replay cannot evaluate this condition for a past time".into(),
        },
    }
}

fn line(when: &str, place: &str, what: &str, then: &str, now: &str) -> String {
    let cut = |text: &str, width: usize| {
        let plain: String = text.chars().filter(|c| !c.is_control()).collect();
        shorten::truncate_chars(&plain, width)
    };
    let text = format!(
        "{:<11}  {:<36}  {:<24}  {:<34}  {}",
        when,
        cut(place, 36),
        cut(what, 24),
        cut(then, 34),
        cut(now, 90)
    );
    format!("{}\n", text.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reaction(action: &str) -> Option<ReplayedReaction> {
        Some(ReplayedReaction { rule: "busy".into(), action: Some(action.into()), text: String::new() })
    }

    #[test]
    fn unchanged_rules_that_scale_up_or_only_notify_are_no_difference() {
        assert!(is_same(&reaction("run-job"), &reaction("scale-up")));
        assert!(is_same(&None, &reaction(ONLY_NOTIFIES)));
        assert!(!is_same(&reaction("restart"), &reaction("scale-up")));
        assert!(!is_same(&None, &reaction("restart")));
    }
}
