//! The labelled facts on the card of a request.

use super::{
    state::{is_undoing, temporary_until},
    time,
    title::image_change,
    upper,
};
use crate::cards::{
    field::{CardField, FieldRole},
    visible::without_markup,
};
use crate::shown::Shown;
use cluster::objects::yaml;
use ledger::RequestView;
use model::{
    Phase, PodChange, QuestionKind, Request, RequestState, StepRecord, StepState, Verdict, action_name,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// Diffs above this size in bytes get a warning, because chats show only a part of them.
const LONG_DIFF: usize = 3_000;
/// The facts of a standing plan begin with its bounds and its money. The others stand below the buttons.
const KEY_FACTS_OF_PLAN: usize = 2;

/// Returns the value that a runbook shows to people before they approve the rest of its plan.
pub fn value_to_approve(view: &RequestView) -> Option<String> {
    match &view.asks()?.asks {
        QuestionKind::Approval { show, .. } if !show.is_null() => Some(plain_value(show)),
        _ => None,
    }
}

/// Formats a value for people: a text as it is, a list of texts as lines, and the rest as YAML.
fn plain_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(lines) if !lines.is_empty() && lines.iter().all(Value::is_string) => {
            lines.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("\n")
        }
        _ => yaml(value).trim_end().to_string(),
    }
}

/// The fields that approvers need for their decision come first. See `Card::key_field_count`.
pub(super) fn fields(view: &RequestView) -> Vec<CardField> {
    let (request, run) = (&view.request, view.run.as_ref());
    let (ask, plan, blast) = (&request.ask, &request.plan, &request.plan.blast);
    // A standing plan makes most of its changes later.
    let impact = blast.words() + if plan.flow.standing.is_empty() { "" } else { " at first" };
    let undo = if plan.undo.is_empty() {
        ", cannot be undone"
    } else if plan.has_permanent_effect() {
        ", cannot be fully undone"
    } else {
        ""
    };
    // Write "changes 3 pods", because on an incident's card "3 pods" would look like the size of
    // the outage.
    let affects = if blast.pods > 0 && blast.change == PodChange::Replaced { "changes " } else { "" };
    // Explain why `rollback` and `set-image` have a high risk even if they change few pods.
    let is_release = matches!(plan.action.as_str(), action_name::ROLLBACK | action_name::SET_IMAGE);
    let because = if is_release { " (a different version can break the workload)" } else { "" };
    let warning = |text: String| CardField::key("Warning", Shown::own(text)).with_role(FieldRole::Warning);
    let summary = format!("{affects}{impact}, {} risk{because}{undo}", plan.risk);
    let mut all = vec![CardField::key("Impact", Shown::own(summary)).with_role(FieldRole::Impact)];
    if request.state == RequestState::Awaiting && ask.healing_rule.is_some() {
        all.extend(ask.approval_reason.iter().map(|why| warning(format!("Check before you approve: {why}"))));
    }
    all.extend(blast.note_lines().iter().map(|note| warning(upper(note))));
    if request.state == RequestState::Awaiting && plan.diff.len() > LONG_DIFF {
        let lines = plan.diff.lines().count();
        all.push(warning(format!("Long diff: read all {lines} lines on the request's page")));
    }
    if let Some(value) = value_to_approve(view).filter(|value| value.len() > LONG_DIFF) {
        let lines = value.lines().count();
        all.push(warning(format!("Long text: read all {lines} lines on the request's page")));
    }
    let temporary = temporary_until(view);
    let waits_until = run.and_then(|run| run.waits_until).filter(|_| temporary.is_none());
    let starts = match request.state {
        RequestState::Awaiting | RequestState::Planned => ask.not_before,
        // Show no start time if the approval expires before the wait ends, for example in a long
        // freeze.
        RequestState::Approved => {
            waits_until.filter(|at| request.expires_at.is_none_or(|expires| expires > *at))
        }
        _ => None,
    };
    all.extend(
        starts.map(|at| CardField::key("Starts", Shown::own(time(at))).with_role(FieldRole::PlannedTime)),
    );
    let origin = |label: &str, text: String| {
        let field = CardField::key(label, Shown::own(text));
        if ask.healing_rule.is_some() { field.with_role(FieldRole::Origin) } else { field }
    };
    all.extend(ask.why.as_deref().map(|why| origin("Why", without_markup(why))));
    // The requester writes the title of an external change, so it may not name the target.
    if plan.action == model::action_name::EXTERNAL {
        all.push(CardField::key("Namespace", Shown::own(plan.target.name.clone())));
    }
    all.push(origin("Requested by", requester(request)));
    all.extend(image_change(plan).map(|_| CardField::new("Change", Shown::own(upper(&plan.summary)))));
    if !blast.budgets.is_empty() {
        all.push(CardField::new("Disruption budgets", Shown::own(blast.budgets.join(", "))));
    }
    // The impact already names the objects if no pod changes.
    let objects = blast.objects.iter().filter(|_| blast.pods > 0);
    all.extend(objects.map(|objects| CardField::new("Objects", Shown::own(objects.clone()))));
    // The title of these requests does not say what people approve, but their facts do.
    let key_facts = match plan.action.as_str() {
        action_name::PREPARE | action_name::RESIZE => blast.facts.len(),
        _ if plan.flow.standing.is_empty() => 0,
        _ => KEY_FACTS_OF_PLAN,
    };
    let fact = |(at, (label, value)): (usize, &(String, String))| match at < key_facts {
        true => CardField::key(label, Shown::own(value.clone())),
        false => CardField::new(label, Shown::own(value.clone())),
    };
    all.extend(blast.facts.iter().enumerate().map(fact));
    all.extend(blast.quotes.iter().map(|(label, text)| CardField::new(label, Shown::free(text, ""))));
    let (label, at) = match request.state {
        RequestState::Awaiting => ("Expires", request.expires_at),
        RequestState::Running if view.asks().is_some() => ("Decide by", waits_until),
        RequestState::Running => ("Times out", waits_until),
        RequestState::Verifying if !is_undoing(view) => {
            ("Checked until", run.and_then(|run| run.verify_until))
        }
        _ => ("", None),
    };
    let others = [
        ("Ticket", ask.ticket.clone()),
        ("Namespace", plan.target.namespace.clone()),
        ("Votes", votes(view)),
        ("Progress", progress(view)),
        ("Temporary until", temporary.map(time)),
        (
            "Pull request",
            view.pull_request.as_ref().map(|one| format!("{} ({})", one.url, one.state.as_str())),
        ),
        (label, at.map(time)),
    ];
    all.extend(
        others.into_iter().filter_map(|(label, value)| Some(CardField::new(label, Shown::own(value?)))),
    );
    all
}

/// Names who made a request. Also names the healing rule or the AI agent, if there is one.
pub fn requester(request: &Request) -> String {
    let ask = &request.ask;
    match (&ask.healing_rule, &ask.approval_reason) {
        (Some(rule), _) => format!("Petrel (healing rule “{}”)", without_markup(rule)),
        (None, Some(why)) if ask.actor.is_agent() => format!("{}, {why}", ask.person),
        (None, _) => ask.person.to_string(),
    }
}

/// Formats all votes, such as `bob approved: traffic is up; cat approved`.
fn votes(view: &RequestView) -> Option<String> {
    let votes = view.votes.iter().map(|vote| {
        let verdict = if vote.verdict == Verdict::Approve { "approved" } else { "denied" };
        let reason = vote.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        format!("{} {verdict}{}", vote.person, without_markup(&reason))
    });
    let votes: Vec<String> = votes.collect();
    (!votes.is_empty()).then(|| votes.join("; "))
}

/// Returns the progress of a long plan, such as `4 of 9 steps, 51 %`. The percentage includes the
/// current step. If the plan has several items, also says how many are complete.
fn progress(view: &RequestView) -> Option<String> {
    let (all, items) = (view.request.plan.steps.len(), &view.request.plan.flow.items);
    let run = view.run.as_ref().filter(|run| run.started_at.is_some() && all > 2)?;
    let is_over = |step: &&StepRecord| {
        step.phase == Phase::Act && matches!(step.state, StepState::Done | StepState::Skipped)
    };
    let over: BTreeSet<u32> = view.steps.iter().filter(is_over).map(|step| step.index).collect();
    let is_running =
        view.steps.iter().any(|step| (step.phase, step.state) == (Phase::Act, StepState::Intended));
    let current = run.progress_percent.filter(|_| is_running).unwrap_or(0);
    let percent = (100 * over.len() + usize::from(current)) / all;
    let steps = format!("{} of {all} steps, {percent} %", over.len());
    let complete = items.iter().filter(|item| item.steps.iter().all(|step| over.contains(step))).count();
    Some(if items.len() > 1 { format!("{steps}; {complete} of {} items", items.len()) } else { steps })
}
