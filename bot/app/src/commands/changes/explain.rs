//! Explains what policy decides about a command. Changes nothing and makes no request.

use crate::App;
use crate::cards::draw;
use crate::commands::grammar::{ParseContext, ParsedCommand, parse};
use crate::commands::line::{access_of, ask_from_person};
use crate::commands::reply::Caller;
use actions::policy::Access;
use engine::gate::Explanation;
use jiff::Timestamp;
use ledger::LedgerError;
use model::{Actor, Decision, RequestId};

pub struct ExplanationText {
    pub lines: Vec<String>,
    /// Whether the command would run, immediately or after an approval.
    pub is_allowed: bool,
}

/// Explains what the policy would decide if `actor` typed the command. Plans with the rights of
/// `reader`. Rules can contain names that are hidden from the reader (G13). So only `with_trace` adds
/// the evaluated rules, and the name and message of a rule that decides for another person.
pub async fn explain(
    app: &App,
    reader: &Actor,
    actor: &Actor,
    command: &str,
    context: &ParseContext<'_>,
    with_trace: bool,
    now: Timestamp,
) -> Result<ExplanationText, LedgerError> {
    let one = |line: String, is_allowed| Ok(ExplanationText { lines: vec![line], is_allowed });
    let Some(who) = app.gate.who(actor).await? else {
        return one(app.gate.unknown_identity(actor).to_string(), false);
    };
    let (parsed, names_rules) = (parse(command, context), with_trace || reader == actor);
    let access = match &parsed {
        Ok(ParsedCommand::Ask(parsed)) => Some(Access::describe(&parsed.target)),
        Ok(ParsedCommand::Query(parsed)) => Some(access_of(parsed)),
        _ => None,
    };
    if let Some(access) = access.filter(|_| !names_rules)
        && app.gate.who(reader).await?.is_none_or(|reader| app.may_query(&reader, &access, now).is_err())
    {
        return one("For other people, you can test only commands about what you may read.".into(), false);
    }
    let parsed = match parsed {
        Ok(ParsedCommand::Ask(parsed)) => parsed,
        Ok(ParsedCommand::Query(parsed)) => {
            return match app.may_query(&who, &access_of(&parsed), now) {
                Ok(()) => one(format!("{} may read this.", who.person), true),
                Err(refusal) if names_rules => {
                    one(format!("{} may not read this. {refusal}", who.person), false)
                }
                Err(_) => one(format!("{} may not read this.", who.person), false),
            };
        }
        Ok(ParsedCommand::Own(_)) => {
            return one(
                format!(
                    "Petrel answers this command itself. It checks the rights of {} only then, so there is nothing to explain.",
                    who.person
                ),
                true,
            );
        }
        Err(card) => return one(draw::text(&card, str::to_string), false),
    };
    let groups = if who.groups.is_empty() { "no groups".to_string() } else { who.groups.join(", ") };
    let mut lines = vec![format!("{actor} is {} ({groups})", who.person)];
    let key = RequestId::new().to_string();
    let caller = Caller { actor: actor.clone(), who, room: None, key, now, sent_at: None };
    let ask = match ask_from_person(&app.policy.current(), &caller, parsed, command) {
        Ok(ask) => ask,
        Err(refusal) => {
            lines.push(refusal.to_string());
            return Ok(ExplanationText { lines, is_allowed: false });
        }
    };
    let explanation = if reader == actor {
        app.gate.explain(&ask, now).await?
    } else {
        app.gate.explain_to(reader, &ask, now).await?
    };
    let explained = match explanation {
        Explanation::Decided(plan, explained) => {
            lines.push(format!("plan: {} ({}, {} risk)", plan.summary, plan.blast.words(), plan.risk));
            explained
        }
        Explanation::Refused(explained) => {
            lines.push("plan: none, because policy refuses the command whatever the plan is".into());
            explained
        }
        Explanation::NoPlan(why) => {
            lines.push(format!("no plan: {why}"));
            return Ok(ExplanationText { lines, is_allowed: false });
        }
    };
    lines.extend(explained.trace.iter().filter(|_| with_trace).map(|line| format!("  {line}")));
    lines.push(decision(&explained.decision, names_rules));
    Ok(ExplanationText { lines, is_allowed: !matches!(explained.decision, Decision::Refuse { .. }) })
}

fn decision(decision: &Decision, names_rule: bool) -> String {
    let by = |rule: &str| if names_rule { format!(", by rule \"{rule}\"") } else { String::new() };
    match decision {
        Decision::Allow { rule } => format!("decision: runs without approval{}", by(rule)),
        Decision::Needs { rule, quorum } => {
            let confirmation = match (quorum.type_cluster, quorum.passkey) {
                (true, _) => "; approvers must type the name of the cluster",
                (false, true) => "; approvers must use a passkey",
                (false, false) => "",
            };
            let (approvals, groups) = (draw::count(quorum.votes, "approval"), quorum.groups.join(" or "));
            let within = draw::span(quorum.within_s.into());
            format!("decision: needs {approvals} from {groups} within {within}{}{confirmation}", by(rule))
        }
        Decision::Refuse { rule, reason, .. } if names_rule => {
            format!("decision: refused by rule \"{rule}\": {reason}")
        }
        Decision::Refuse { .. } => "decision: refused".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Quorum;

    #[test]
    fn a_decision_counts_approvals_and_has_a_readable_duration() {
        let groups = vec!["sre".into()];
        let quorum = Quorum { votes: 2, groups, within_s: 1800, type_cluster: false, passkey: false };
        let text = decision(&Decision::Needs { rule: "prod".into(), quorum }, true);
        assert_eq!(text, "decision: needs 2 approvals from sre within 30 min, by rule \"prod\"");
    }
}
