//! Evaluates the `verify` clause of a rule.
//!
//! `within` is the time that the target has to recover. An alert of Alertmanager or Grafana ends
//! minutes after that recovery, so Petrel waits longer if nothing but that end is missing.

use crate::healer::Healer;
use crate::react::condition;
use crate::react::outcome::{NextMove, StepEvent, pause, record};
use crate::rules::{ConditionResult, Truth};
use jiff::{SignedDuration, Timestamp};
use language::ast::{List, VerifyCheck};
use ledger::{LedgerError, Result};
use model::event::{Event, Origin};
use model::incident::{Alert, Incident, RuleExecution, Task};

/// Time between two evaluations of `verify`.
const VERIFY_EVERY: SignedDuration = SignedDuration::from_secs(2);

/// The checks that do not hold. A check that cannot be evaluated counts as failed.
#[derive(Default)]
struct FailedChecks {
    /// Whether `alert resolved` has failed.
    alert: bool,
    others: Vec<String>,
}

impl FailedChecks {
    fn words(self) -> Vec<String> {
        self.alert.then(|| "the alert is still active".into()).into_iter().chain(self.others).collect()
    }
}

/// Evaluates the checks once. Records the result, or schedules the next evaluation. If the rule
/// `is_overtaken`, this evaluation is the last one.
pub async fn run(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    is_overtaken: bool,
    now: Timestamp,
) -> Result<NextMove> {
    let event = healer.ledger.incidents().alert_event(execution.fingerprint).await?;
    let failed = evaluate(healer, incident, execution, event.as_ref()).await?;
    let mut next = execution.clone().after_outage(healer.ledger.replicas().recovery().await?, now);
    let is_time_up = matches!(next.task, Task::Verify { until } if now >= until);
    let lacks_only_the_end = failed.alert && failed.others.is_empty();
    if is_time_up && lacks_only_the_end && may_have_recovered(healer, execution, event.as_ref()).await {
        next = next.awaiting_end();
    }
    let failed = failed.words();
    match next.task {
        Task::Verify { until } | Task::AwaitEnd { until }
            if !failed.is_empty() && now < until && !is_overtaken =>
        {
            pause(healer, incident.id, execution, next, (now + VERIFY_EVERY).min(until), now).await
        }
        _ => record(healer, incident, execution, StepEvent::Verified { failed }, now).await,
    }
}

/// Whether the fix may have worked although its alert still fires.
async fn may_have_recovered(healer: &Healer, execution: &RuleExecution, event: Option<&Event>) -> bool {
    let Some(event) = event.filter(|event| execution.acted && event.origin == Origin::Alert) else {
        return false;
    };
    rollout(healer, execution, event).await.outcome != Truth::No
}

async fn rollout(healer: &Healer, execution: &RuleExecution, event: &Event) -> ConditionResult {
    condition::rollout(healer, event, execution.id.created_at().unwrap_or_default()).await
}

async fn evaluate(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    event: Option<&Event>,
) -> Result<FailedChecks> {
    let mut failed = FailedChecks::default();
    let Some(verify) = &execution.verify else { return Ok(failed) };
    let checks: List<VerifyCheck> = serde_json::from_value(verify.checks.clone()).map_err(|error| {
        LedgerError::Corrupt { what: "read the checks of a rule", why: error.to_string() }
    })?;
    for check in &checks.items {
        let (what, answer) = match (&check.value, event) {
            (VerifyCheck::AlertResolved(_), _) => {
                let alert = healer.ledger.incidents().alert(execution.fingerprint).await?;
                failed.alert = incident.holds_alerts() && alert.as_ref().is_some_and(Alert::is_active);
                continue;
            }
            // A step that fails starts `else` before any check.
            (VerifyCheck::StepsSucceeded(_), _) => continue,
            // The other checks held when their time was up.
            _ if matches!(execution.task, Task::AwaitEnd { .. }) => continue,
            (_, None) => {
                failed.others.push("the event has been deleted".to_string());
                continue;
            }
            (VerifyCheck::RolloutHealthy(_), Some(event)) => {
                ("rollout healthy", rollout(healer, execution, event).await)
            }
            (VerifyCheck::Holds(condition), Some(event)) => {
                ("condition", condition::answer(healer, condition, event).await)
            }
        };
        if answer.outcome != Truth::Yes {
            failed.others.push(format!("{what}: {}", answer.why));
        }
    }
    tracing::debug!(rule = execution.rule, failed.alert, ?failed.others, "verified a healing");
    Ok(failed)
}
