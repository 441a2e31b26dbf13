//! Asks people what to do about a failed step, and whether the rest of a plan may run.
//! The run has no worker until they answer.

use crate::runner::access::client::ClusterAccess;
use crate::runner::halt::{OrHalt, or_halt};
use crate::runner::lease::{Result, RunLease};
use crate::runner::permit::approvers::quorum_of_step;
use crate::runner::records::failure::Failure;
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use cluster::live;
use jiff::{SignedDuration, Timestamp};
use ledger::RunWait;
use model::outcome::Decided;
use model::{
    Claim, GivenChoice, LiveValues, Phase, QuestionKind, RunChoice, RunQuestion, fill_placeholders,
    placeholders, readable,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::ControlFlow::Continue;
use text::mask::masked;

/// If nobody decides about a failed step in this time, the run ends.
pub(crate) const DECISION_TIMEOUT: SignedDuration = SignedDuration::from_hours(24);

/// The parameters of a step that asks for approval.
pub(crate) struct ApprovalStep<'a> {
    pub groups: &'a [String],
    pub show: &'a Value,
    pub within_s: u32,
}

/// Returns what people decided about a failed step, or about undoing a changed setting.
pub(crate) fn chosen(journal: &Journal<'_>, phase: Phase, index: u32) -> Option<GivenChoice> {
    let failed_at = journal.record(phase, index)?.ended_at?;
    let question = asked(journal.claim, index, failed_at)?;
    let given = question.settled(&journal.claim.request.ask.person, &journal.claim.answers)?;
    let is_about_it = match question.asks {
        QuestionKind::Failure { .. } | QuestionKind::Denied { .. } => phase == Phase::Act,
        QuestionKind::Overwrite { .. } => phase == Phase::Undo,
        QuestionKind::Approval { .. } | QuestionKind::Paused { .. } => false,
    };
    let choices = question.choices(&journal.claim.plan, journal.history().records);
    (is_about_it && choices.contains(&given.choice)).then_some(given)
}

/// Returns true if a break-glass request has paused the run, and nobody has continued or
/// cancelled it. Such a run wakes when the time of its wait is over.
pub(crate) fn is_left_paused(lease: &RunLease, claim: &Claim) -> bool {
    let Some(question) = &claim.run.question else { return false };
    matches!(question.asks, QuestionKind::Paused { .. })
        && question.settled(&claim.request.ask.person, &claim.answers).is_none()
        && lease.cancelled().is_none()
}

/// Returns the question that an earlier attempt asked about this step at the time `at`. The
/// time tells apart several failures of the same step.
pub(crate) fn asked(claim: &Claim, index: u32, at: Timestamp) -> Option<&RunQuestion> {
    claim.run.question.as_ref().filter(|question| (question.step, question.asked_at) == (index, at))
}

/// Returns the wait for people's decision about a step that failed, was denied, or may overwrite a
/// change.
pub(crate) fn about_failure(index: u32, asks: QuestionKind, failed_at: Timestamp) -> RunWait {
    let progress = match &asks {
        QuestionKind::Failure { why } => format!("step {} failed: {why}", index + 1),
        QuestionKind::Denied { why } | QuestionKind::Overwrite { why } => why.clone(),
        QuestionKind::Approval { .. } | QuestionKind::Paused { .. } => String::new(),
    };
    let waits_for = match &asks {
        QuestionKind::Overwrite { .. } => "somebody decides whether Petrel may undo a change".to_string(),
        _ => format!("somebody decides what to do about step {}", index + 1),
    };
    let question = Some(RunQuestion { step: index, asks, asked_at: failed_at });
    let wait = RunWait::new(waits_for, failed_at, failed_at + DECISION_TIMEOUT);
    RunWait { progress: Some(progress), question, ..wait }
}

/// Asks people to approve the rest of the plan, or reads their answers.
pub(crate) async fn await_approval(
    access: &ClusterAccess<'_>,
    claim: &Claim,
    index: u32,
    step: ApprovalStep<'_>,
    since: Timestamp,
) -> Result<OrHalt<(StepResult, Option<String>)>> {
    let until = since + SignedDuration::from_secs(step.within_s.into());
    let asked = asked(claim, index, since);
    let show = match asked.map(|question| &question.asks) {
        Some(QuestionKind::Approval { show, .. }) => show.clone(),
        _ => display_value(access, step.show).await,
    };
    let quorum = quorum_of_step(&claim.request, step.groups, step.within_s);
    let question =
        RunQuestion { step: index, asks: QuestionKind::Approval { quorum, show }, asked_at: since };
    let given = question.settled(&claim.request.ask.person, &claim.answers);
    match given.filter(|_| asked.is_some()) {
        Some(given) if given.choice == RunChoice::Approve => {
            let approvals = claim.answers.iter().filter(|given| given.choice == RunChoice::Approve);
            let people: Vec<&str> = approvals.map(|given| given.person.0.as_str()).collect();
            return Ok(Continue((StepResult::Done, Some(format!("approved by {}", people.join(" and "))))));
        }
        Some(given) => {
            return Ok(Continue((StepResult::Denied(Failure::Denied(Decided::from(&given))), None)));
        }
        None => {}
    }
    if access.lease.now() >= until {
        return Ok(Continue((StepResult::Failed(Failure::NotApprovedInTime), None)));
    }
    let progress = Some("the rest of the plan needs approval".into());
    let wait = RunWait::new("somebody approves the rest", since, until);
    let by =
        or_halt!(access.lease.wait_in_queue(RunWait { progress, question: Some(question), ..wait }).await?);
    Ok(Continue((StepResult::Cancelled(by), None)))
}

/// Returns a value as people see it, with live values, but without secrets.
/// Reads only what the requester may read.
pub(crate) async fn display_value(access: &ClusterAccess<'_>, value: &Value) -> Value {
    let Ok(cluster) = access.as_requester() else { return masked(&readable(value)) };
    let mut reads = BTreeSet::new();
    placeholders(value, &mut reads);
    with_values(value, live::read(&cluster, reads).await)
}

/// Fills live values into a text for people.
/// Hides the secrets in the objects first, because a single value lacks the name of its field.
fn with_values(show: &Value, live: LiveValues) -> Value {
    let live: LiveValues = live.into_iter().map(|(read, value)| (read, masked(&value))).collect();
    masked(&fill_placeholders(show, &live).unwrap_or_else(|_| readable(show)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Formula, ObjectRef, Read, placeholder};
    use serde_json::json;

    #[test]
    fn approvers_see_values_but_no_secrets() {
        let config = Read::Object(ObjectRef::new("v1", "ConfigMap", Some("shop"), "app"));
        let field =
            |from: Formula, name: &str| Formula::Field(Box::new(from), Box::new(Formula::Value(name.into())));
        let data = |name: &str| placeholder(&field(field(Formula::Read(config.clone()), "data"), name));
        let live = LiveValues::from([(
            config.clone(),
            json!({"kind": "ConfigMap", "data": {"password": "hunter2", "level": "info"}}),
        )]);
        let shown = with_values(&json!([data("password"), data("level")]), live);
        assert_eq!(shown, json!(["(hidden)", "info"]));
    }
}
