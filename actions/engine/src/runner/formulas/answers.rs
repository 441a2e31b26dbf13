//! Keeps the answers of services and scripts, and fills them into later steps.

use crate::runner::records::effect::StepOutcome;
use crate::runner::records::history::History;
use actions::catalogue;
use model::{Formula, LiveValues, Phase, Plan, Read, Step};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use text::mask::{Secrets, masked};
use text::secret::HIDDEN;

/// Maximum size in bytes of an answer that is stored for later steps.
const LARGEST_ANSWER: usize = 64 << 10;

/// Replaces the placeholders in a step by the responses of earlier service calls. The error
/// says which value is missing.
pub(crate) fn with_answers<'s>(history: History<'_>, step: &'s Step) -> Result<Cow<'s, Step>, String> {
    if step.object().is_some() && writes_plain_data(history.plan) {
        return Ok(Cow::Borrowed(step));
    }
    let known = answers(history, step.reads());
    if known.is_empty() { Ok(Cow::Borrowed(step)) } else { step.with_known(&known).map(Cow::Owned) }
}

pub(crate) fn formula_with_answers(history: History<'_>, formula: &Formula) -> Result<Formula, String> {
    let mut reads = BTreeSet::new();
    formula.reads(&mut reads);
    formula.with_known(&answers(history, reads))
}

fn answers(history: History<'_>, reads: BTreeSet<Read>) -> LiveValues {
    reads.into_iter().filter(Read::is_answer).map(|read| (read.clone(), answer(history, &read))).collect()
}

fn answer(history: History<'_>, read: &Read) -> Value {
    let (Read::Answer(name) | Read::Header(name, _)) = read else { return Value::Null };
    let is_source = |step: &Step| match step {
        Step::Http { answer, .. } | Step::Script { answer, .. } => answer.as_ref() == Some(name),
        _ => false,
    };
    let source = history.plan.steps.iter().position(is_source);
    let record = source.and_then(|index| history.record(Phase::Act, index as u32));
    let answer = record.and_then(|record| StepOutcome::of(record)?.answer);
    match (answer, read) {
        (Some(answer), Read::Header(_, header)) => answer["headers"][header].clone(),
        (Some(answer), _) => answer["body"].clone(),
        (None, _) => Value::Null,
    }
}

/// Returns an answer without secrets, for later steps. Returns `None` if it is too large.
pub(crate) fn kept(answer: Value, sent: &Secrets) -> Option<Value> {
    Some(without_secrets(masked(&answer), sent)).filter(|kept| kept.to_string().len() <= LARGEST_ANSWER)
}

/// Removes copies of the secrets that Petrel has sent. Also removes values that `masked` has
/// hidden, so that no later step sends the text `(hidden)`.
fn without_secrets(value: Value, sent: &Secrets) -> Value {
    match value {
        Value::String(text) if text.contains(HIDDEN) || sent.are_in(&text) => Value::Null,
        Value::Array(items) => items.into_iter().map(|item| without_secrets(item, sent)).collect(),
        Value::Object(fields) => {
            let fields = fields.into_iter().filter(|(name, _)| !sent.are_in(name));
            fields.map(|(name, value)| (name, without_secrets(value, sent))).collect()
        }
        other => other,
    }
}

/// Returns true if the plan comes from a built-in action. Such a plan copies data from people
/// and clusters into objects unchecked, so a key `$` in them is not a placeholder (G12).
/// Does not look for a runbook, because somebody can remove its file during the run.
pub(crate) fn writes_plain_data(plan: &Plan) -> bool {
    catalogue::is_built_in(&plan.action)
}
