//! Runs commands on hosts. If a command gets no answer, its result is unknown.

use crate::runner::attempt::Attempt;
use crate::runner::halt::{Halt, OrHalt};
use crate::runner::lease::Result;
use crate::runner::permit::permits::{Sending, cleanup_permit};
use crate::runner::records::effect::StepOutcome;
use crate::runner::records::failure::Failure;
use crate::runner::records::for_each::{item_failed, may_fail};
use crate::runner::records::journal::Journal;
use crate::runner::records::result::StepResult;
use crate::runner::records::summary;
use cluster::objects::step_key;
use cluster::{Cluster, EXEC_LIMITS, Permit, host, readiness};
use connect::outside::CallError;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use model::outcome::{Reason, Veto};
use model::{ObjectRef, Outcome, Phase, Step, StepState};
use std::ops::ControlFlow::{Break, Continue};
use text::mask::redact;

/// Maximum number of connections to hosts at the same time.
const HOSTS_AT_ONCE: usize = 50;

/// Maximum length of a stored command output in characters.
const LONGEST_OUTPUT: usize = 2_000;

/// The index of a step, its node, and the command that runs there.
type NodeCommand<'a> = (u32, &'a ObjectRef, &'a [String]);

/// Runs a command on a host.
/// If the plan allows it, the commands of the next steps run at the same time.
/// Returns the result of this step, and stores the results of all.
pub(crate) async fn run_on_hosts(
    attempt: &mut Attempt<'_>,
    index: u32,
    at_once: u32,
) -> Result<OrHalt<StepResult>> {
    if attempt.journal.is_left_over(Phase::Act, index) {
        end_left_over(&attempt.access.cluster, &mut attempt.journal).await?;
        return Ok(Continue(StepResult::Unknown(Failure::Interrupted)));
    }
    let commands = commands(&attempt.journal, index, at_once);
    for (next, ..) in &commands[1..] {
        attempt.journal.store_external_intent(Phase::Act, *next).await?;
    }
    let permit = &attempt.permits.check(attempt.history(), Phase::Act, Sending::Change).await?;
    attempt.lease.release_place();
    let (cluster, lease) = (&attempt.access.cluster.clone(), attempt.lease);
    let mut runs: Vec<BoxFuture<'_, (u32, StepResult, Option<String>)>> = Vec::new();
    for (next, node, command) in commands.iter().copied() {
        let key = step_key(attempt.request(), Phase::Act, next);
        runs.push(Box::pin(async move {
            let permit = match permit {
                // Commands can wait long for their turn.
                Ok(_) if lease.cancelled().is_some() => {
                    return (next, StepResult::NotSent(Failure::Vetoed(Veto::Cancelled)), None);
                }
                Ok(permit) => permit,
                Err(veto) => return (next, StepResult::NotSent(Failure::Vetoed(veto.clone())), None),
            };
            match run_on_host(permit, cluster, node, command, &key).await {
                Ok(text) => {
                    (next, StepResult::Done, Some(redact(&text).chars().take(LONGEST_OUTPUT).collect()))
                }
                Err(CallError::Lost(why)) => (next, StepResult::Unknown(Failure::Reported(why)), None),
                Err(CallError::NotSent(why) | CallError::Failed(why)) => {
                    (next, StepResult::Failed(Failure::Reported(why)), None)
                }
            }
        }));
    }
    let mut runs = stream::iter(runs).buffer_unordered(HOSTS_AT_ONCE);
    let (mut first, mut failures, mut is_unknown, mut unsent) = (StepResult::Done, Vec::new(), false, 0);
    while let Some((next, result, output)) = runs.next().await {
        is_unknown |= matches!(result, StepResult::Unknown(_));
        match &result {
            StepResult::NotSent(_) => unsent += 1,
            result => failures.extend(result.clone().failure_reason().map(|why| why.to_string())),
        }
        attempt
            .journal
            .store_result(Phase::Act, next, &result, StepOutcome { output, ..StepOutcome::default() })
            .await?;
        if next == index {
            first = result;
        }
    }
    // If the plan has only these commands, end the run without asking people how to continue.
    let is_tolerated =
        may_fail(&attempt.plan().flow, attempt.history().records, index + commands.len() as u32 - 1);
    if commands.len() == attempt.plan().steps.len() && !failures.is_empty() && !is_tolerated {
        let mut note = in_words(commands.len(), &failures);
        if unsent > 0 {
            note = format!("{note}. {unsent} did not start, because {}", Veto::Cancelled);
        }
        return Ok(Break(Halt::ended(match is_unknown {
            true => Outcome::unknown(Reason::error(note)),
            false => Outcome::stopped(
                Reason::error(note),
                summary::is_incomplete(attempt.plan(), attempt.history().records),
            ),
        })));
    }
    Ok(Continue(first))
}

/// Ends the commands on hosts that a crashed worker has started. Their results are unknown.
async fn end_left_over(cluster: &Cluster, journal: &mut Journal<'_>) -> Result<()> {
    for (index, step) in (0..).zip(&journal.claim.plan.steps) {
        let record = journal.record(Phase::Act, index);
        let is_open = record.is_some_and(|record| record.state == StepState::Intended);
        let Step::OnHost { node, .. } = step else { continue };
        if !is_open || !journal.is_left_over(Phase::Act, index) {
            continue;
        }
        let key = step_key(&journal.claim.request, Phase::Act, index);
        host::clean_up(cluster, &cleanup_permit(journal.lease)?, &node.name, &key).await;
        journal
            .finish(Phase::Act, index, StepState::Unknown, &StepOutcome::because(Failure::Interrupted))
            .await?;
    }
    Ok(())
}

/// Returns the command of this step, and those of the next steps that may run at the same time.
fn commands<'a>(journal: &Journal<'a>, index: u32, at_once: u32) -> Vec<NodeCommand<'a>> {
    let plan = &journal.claim.plan;
    let mut commands: Vec<NodeCommand<'a>> = Vec::new();
    for (next, step) in (0..).zip(&plan.steps).skip(index as usize).take(at_once.max(1) as usize) {
        let Step::OnHost { node, command, .. } = step else { break };
        // Commands for the same node run one after the other.
        if commands.iter().any(|(_, other, _)| *other == node) {
            break;
        }
        let is_open = || journal.record(Phase::Act, next).is_none();
        if next == index
            || is_open() && !item_failed(&plan.steps, &plan.flow, journal.history().records, next)
        {
            commands.push((next, node, command));
        }
    }
    commands
}

async fn run_on_host(
    permit: &Permit,
    cluster: &Cluster,
    node: &ObjectRef,
    command: &[String],
    step: &str,
) -> Result<String, CallError> {
    // Ignore errors, because a command can repair a node whose cluster is down.
    if node.uid.is_some()
        && let Ok(seen) = cluster.get(&ObjectRef { uid: None, ..node.clone() }).await
        && readiness::uid(&seen) != node.uid.as_deref()
    {
        return Err(CallError::NotSent(format!(
            "node {} was replaced by another of the same name",
            node.name
        )));
    }
    let executed = host::run(cluster, permit, &node.name, command, EXEC_LIMITS, Some(step)).await?;
    cluster::output_of(executed).map_err(|error| CallError::Failed(error.to_string()).of(&node.name))
}

/// Returns a summary of failures:
/// `2 of 40 commands failed: worker-7: no connection; worker-9: ...`.
fn in_words(all: usize, failures: &[String]) -> String {
    const MAX_LISTED_FAILURES: usize = 5;
    let list = failures.iter().take(MAX_LISTED_FAILURES).cloned().collect::<Vec<_>>().join("; ");
    match failures.len() {
        1 if all == 1 => list,
        count if count > MAX_LISTED_FAILURES => {
            format!("{count} of {all} commands failed: {list}; and {} more", count - MAX_LISTED_FAILURES)
        }
        count => format!("{count} of {all} commands failed: {list}"),
    }
}

#[cfg(test)]
mod tests {
    use super::in_words;

    #[test]
    fn people_read_which_hosts_failed() {
        let failures: Vec<String> = (1..8).map(|node| format!("worker-{node}: no connection")).collect();
        assert_eq!(in_words(1, &failures[..1]), "worker-1: no connection");
        assert_eq!(in_words(9, &failures[..1]), "1 of 9 commands failed: worker-1: no connection");
        assert!(in_words(9, &failures).ends_with("worker-5: no connection; and 2 more"));
    }
}
