//! Explains what policy decides about a command. Changes nothing and makes no request.

use super::grammar::{ParseContext, ParsedCommand, parse};
use super::line::{access_of, ask_from_person};
use super::reply::Caller;
use crate::{app::App, cards::draw};
use actions::gate::Explanation;
use jiff::Timestamp;
use ledger::{Actor, Decision, LedgerError, RequestId};

pub struct ExplanationText {
    pub lines: Vec<String>,
    /// Whether the command would run, immediately or after an approval.
    pub is_allowed: bool,
}

/// Explains the decision if `actor` typed the command. `with_trace` adds policy rules, which can
/// contain names that the reader may not know. Petrel plans with the rights of `reader`.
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
        return one(app.gate.stranger(actor).to_string(), false);
    };
    let line = match parse(command, context) {
        Ok(ParsedCommand::Ask(line)) => line,
        Ok(ParsedCommand::Query(line)) => {
            return match app.may_query(&who, &access_of(&line), now) {
                Ok(()) => one(format!("{} may read this.", who.person), true),
                Err(refusal) => one(format!("{} may not read this. {refusal}", who.person), false),
            };
        }
        Ok(ParsedCommand::Own(_)) => {
            return one(
                format!("Petrel answers this command itself, and shows only what {} may read.", who.person),
                true,
            );
        }
        Err(card) => return one(draw::text(&card, str::to_string), false),
    };
    let groups = if who.groups.is_empty() { "no groups".to_string() } else { who.groups.join(", ") };
    let mut lines = vec![format!("{actor} is {} ({groups})", who.person)];
    let caller = Caller { actor: actor.clone(), who, place: None, key: RequestId::new().to_string(), now };
    let ask = match ask_from_person(&app.policy.current(), &caller, line, command) {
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
    lines.push(decision(&explained.decision));
    Ok(ExplanationText { lines, is_allowed: !matches!(explained.decision, Decision::Refuse { .. }) })
}

fn decision(decision: &Decision) -> String {
    match decision {
        Decision::Allow { rule } => format!("decision: runs without approval, by rule \"{rule}\""),
        Decision::Needs { rule, quorum } => {
            let typed = match (quorum.type_cluster, quorum.passkey) {
                (true, _) => ", who must type the name of the cluster",
                (false, true) => ", who must use a passkey",
                (false, false) => "",
            };
            let (votes, groups) = (quorum.votes, quorum.groups.join(" or "));
            format!(
                "decision: needs {votes} of {groups} within {} s{typed}, by rule \"{rule}\"",
                quorum.within_s
            )
        }
        Decision::Refuse { rule, reason } => format!("decision: refused by rule \"{rule}\": {reason}"),
    }
}
