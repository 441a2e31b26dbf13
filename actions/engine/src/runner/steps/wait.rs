//! Executes long steps that change no single object: they wait, drain nodes, or ask people.
//! After a crash, another worker can continue them.

use super::drain::{DrainStep, drain};
use super::question::{self, ApprovalStep};
use crate::runner::access::retry::yield_to_better_connection;
use crate::runner::attempt::Attempt;
use crate::runner::formulas::live;
use crate::runner::halt::{OrHalt, or_halt};
use crate::runner::lease::{Backoff, Result, RunLease};
use crate::runner::records::effect::{Evictions, StepOutcome};
use crate::runner::records::failure::Failure;
use crate::runner::records::for_each::is_left_out;
use crate::runner::records::result::StepResult;
use crate::runner::temporary;
use crate::runner::verify::end::{OnCancel, WatchEnd};
use crate::runner::verify::watch::watch;
use cluster::readiness::Readiness;
use jiff::{SignedDuration, Timestamp};
use ledger::{PolledConditions, RunWait};
use model::outcome::{Reason, Veto};
use model::{
    Condition, ObjectRef, Phase, ProgressLine, Request, RunQuestion, Step, StepState, approval_ends,
};
use std::ops::ControlFlow::Continue;
use std::time::Duration;
use text::mask::redact;

/// Grace period if the cluster or Prometheus does not respond at the deadline of a wait.
const GRACE: SignedDuration = SignedDuration::from_secs(30);

/// Executes or continues a long step, such as a wait, an approval or a drain, and stores the
/// outcome. The caller must store the intent first.
pub(crate) async fn resume(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<OrHalt<StepResult>> {
    let since =
        attempt.journal.record(Phase::Act, index).map_or(attempt.lease.now(), |record| record.intended_at);
    let mut evictions = None;
    let (result, note) = match step {
        Step::Wait { conditions, within_s } => {
            match attempt.plan().temporary_until(attempt.history().records) {
                Some(until) => {
                    (or_halt!(Box::pin(temporary::keep_until(&attempt.journal, until)).await?), None)
                }
                None => {
                    let planned_end = since + SignedDuration::from_secs((*within_s).into());
                    let until = end_of_wait(attempt.lease, conditions, since, planned_end).await?;
                    if !conditions.iter().all(|condition| matches!(condition, Condition::Live { .. })) {
                        return Box::pin(check(attempt, index, conditions, until)).await.map(Continue);
                    }
                    (
                        or_halt!(
                            Box::pin(wait(attempt, index, conditions, since, until, planned_end)).await?
                        ),
                        None,
                    )
                }
            }
        }
        Step::Approve { groups, show, within_s } => {
            let step = ApprovalStep { groups, show, within_s: *within_s };
            or_halt!(question::await_approval(&attempt.access, attempt.claim, index, step, since).await?)
        }
        Step::Drain { nodes, within_s, force } => {
            let until = since + SignedDuration::from_secs((*within_s).into());
            let plan = attempt.plan();
            let (left_out, nodes): (Vec<ObjectRef>, Vec<ObjectRef>) =
                nodes.iter().cloned().partition(|node| {
                    is_left_out(&plan.steps, &plan.flow, attempt.history().records, index, node)
                });
            let result = match attempt.access.as_requester() {
                Ok(cluster) => {
                    let interrupted_since = attempt.journal.is_left_over(Phase::Act, index).then_some(since);
                    let step = DrainStep { nodes: &nodes, force: *force, until, interrupted_since };
                    let (result, evicted) = Box::pin(drain(attempt, &cluster, index, step)).await?;
                    evictions = Some(evicted);
                    result
                }
                Err(error) => StepResult::Failed(Failure::reported(error)),
            };
            let names: Vec<&str> = left_out.iter().map(|node| node.name.as_str()).collect();
            let note = format!("did not drain {}, because an earlier step failed", names.join(", "));
            (result, (!names.is_empty()).then_some(note))
        }
        Step::Unblock { .. } | Step::NoUndo | Step::OnStop { .. } => (StepResult::Done, None),
        _ => (StepResult::Failed(Failure::UnknownKindOfStep), None),
    };
    // Store that a cancelled drain has evicted no pod, so that it does not count as a change.
    if matches!(result, StepResult::Cancelled(_)) && evictions == Some(Evictions::None) {
        attempt.journal.end_unsent(index, Failure::Vetoed(Veto::Cancelled)).await?;
    }
    let question = question::asked(attempt.claim, index, since).map(RunQuestion::digest);
    let done = StepOutcome { why: note, question, evictions, ..StepOutcome::default() };
    attempt.journal.store_result(Phase::Act, index, &result, done).await?;
    Ok(Continue(result))
}

/// Verifies the earlier steps, and stores the outcome.
async fn check(
    attempt: &mut Attempt<'_>,
    index: u32,
    conditions: &[Condition],
    until: Timestamp,
) -> Result<StepResult> {
    let end = watch(attempt, conditions, until, OnCancel::Stop).await?;
    let why = Failure::Unverified(end.to_string());
    let result = match end {
        WatchEnd::Checked(Readiness::Current) => StepResult::Done,
        WatchEnd::Reverted(tool) => {
            StepResult::Failed(Failure::Unverified(Reason::Reverted { tool: tool.into() }.to_string()))
        }
        WatchEnd::Cancelled(by) => StepResult::Cancelled(by),
        WatchEnd::Interfered(found) => {
            let outcome = StepOutcome { interference: Some(found), ..StepOutcome::because(&why) };
            attempt.journal.finish(Phase::Act, index, StepState::Failed, &outcome).await?;
            return Ok(StepResult::Failed(why));
        }
        end if end.is_unknowable() => StepResult::Unknown(why),
        _ => StepResult::Failed(why),
    };
    attempt.journal.store_result(Phase::Act, index, &result, StepOutcome::default()).await?;
    Ok(result)
}

/// Waits until the conditions about live objects hold or fail. This worker waits only a few seconds.
/// It then returns the run to the queue, and the poller resumes the run later.
async fn wait(
    attempt: &Attempt<'_>,
    index: u32,
    conditions: &[Condition],
    since: Timestamp,
    until: Timestamp,
    planned_end: Timestamp,
) -> Result<OrHalt<StepResult>> {
    // Use the requester's permissions, so that they do not learn what only Petrel may read.
    let cluster = &match attempt.access.as_requester() {
        Ok(cluster) => cluster,
        Err(error) => return Ok(Continue(StepResult::Failed(Failure::reported(error)))),
    };
    // Many waits are short, so this worker waits at first. Longer waits need no worker.
    let in_place = attempt.runner.config.lease / 3;
    let began = attempt.lease.instant();
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
    let result = loop {
        attempt.lease.ensure_active()?;
        if let Some(by) = attempt.lease.cancelled() {
            break StepResult::Cancelled(by);
        }
        let over = attempt.lease.now() >= until;
        let state = live::check_conditions(cluster, conditions, over).await;
        if matches!(state, Readiness::Unknown(_)) {
            Box::pin(yield_to_better_connection(&attempt.access)).await?;
        }
        let line = match state {
            Readiness::Current => break StepResult::Done,
            Readiness::Failed(why) | Readiness::Gone(why) => {
                break StepResult::Failed(Failure::Unready(why));
            }
            Readiness::InProgress(why) if over => {
                break StepResult::Failed(Failure::TimeIsUp { status: why.to_string() });
            }
            Readiness::Unknown(why) if attempt.lease.now() >= until + GRACE => {
                break StepResult::Failed(Failure::Inconclusive(why));
            }
            Readiness::InProgress(why) | Readiness::Unknown(why) => why.progress(),
        };
        let now = attempt.lease.now();
        if attempt.lease.instant() - began >= in_place && now < until {
            let mut wait = until_it_holds(attempt.request(), index, conditions, line, since, until, now);
            // An outage must not prolong the approval (G2).
            wait.start_by = approval_ends(planned_end);
            if let Some(watch) = &mut wait.watch {
                live::count_from_now(cluster, &mut watch.conditions).await;
            }
            break StepResult::Cancelled(or_halt!(attempt.lease.wait_in_queue(wait).await?));
        }
        let next = backoff.next();
        let left = Duration::try_from(now.duration_until(until)).unwrap_or(next);
        attempt.lease.pause(next.min(left)).await?;
    };
    Ok(Continue(result))
}

/// A wait that only watches for a failure, such as a step of a canary release, succeeds at its
/// end. Petrel sees no failure while it is down, so an outage postpones that end.
async fn end_of_wait(
    lease: &RunLease,
    conditions: &[Condition],
    since: Timestamp,
    planned_end: Timestamp,
) -> Result<Timestamp> {
    let only_watches =
        |condition: &Condition| matches!(condition, Condition::Live { until: None, fails: Some(_), .. });
    if !conditions.iter().any(only_watches) {
        return Ok(planned_end);
    }
    let recovery = lease.write(|| lease.ledger.replicas().recovery()).await?;
    Ok(recovery.postpone(planned_end, planned_end.duration_since(since), lease.now()))
}

fn until_it_holds(
    request: &Request,
    index: u32,
    conditions: &[Condition],
    progress: ProgressLine,
    since: Timestamp,
    until: Timestamp,
    now: Timestamp,
) -> RunWait {
    // Give the poller only conditions without secrets. A worker must check any condition that
    // contains a secret.
    let (plan, person) = (&request.plan, &request.ask.person);
    let masked = match plan.steps.get(index as usize).map(|step| step.for_display()) {
        Some(Step::Wait { conditions, .. }) => conditions.as_slice(),
        _ => &[],
    };
    let only_time = conditions
        .iter()
        .all(|condition| matches!(condition, Condition::Live { until: None, fails: None, .. }));
    let watch = (masked == conditions && !only_time).then(|| PolledConditions {
        cluster: plan.target.cluster.clone(),
        person: person.clone(),
        conditions: masked.to_vec(),
    });
    let formulas = conditions.iter().filter_map(|condition| match condition {
        Condition::Live { until, .. } => until.as_ref().map(ToString::to_string),
        _ => None,
    });
    let waits_for = match formulas.collect::<Vec<_>>().join(" and ") {
        formulas if formulas.is_empty() => "the time is over".to_string(),
        formulas => redact(&formulas),
    };
    let pause =
        (now.duration_since(since) / 20).clamp(SignedDuration::from_secs(1), SignedDuration::from_mins(2));
    let due_at = if only_time { until } else { until.min(now + pause) };
    let wait = RunWait::new(waits_for, since, until);
    RunWait { progress: Some(progress.text), percent: progress.percent, watch, due_at, ..wait }
}
