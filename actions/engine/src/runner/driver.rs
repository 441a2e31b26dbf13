//! Executes the commands of [`next`] until a run ends or waits, and stores its outcome.

use super::attempt::Attempt;
use super::finish::conclude::conclude;
use super::finish::disown::hand_back;
use super::halt::{Halt, OrHalt, Stop, or_halt};
use super::lease::{Result, RunLease};
use super::next::{Command, Observation, next};
use super::records::result::StepResult;
use super::release::outcome::with_helm_leftovers;
use super::rescue::usable_cluster;
use super::start::recheck;
use super::steps::{act, question};
use super::temporary;
use super::undo::{cleanup, phase};
use super::verify::end::WatchEnd;
use super::verify::watch::verify;
use super::worker::Runner;
use cluster::Cluster;
use cluster::readiness::Readiness;
use cluster::views::Workload;
use connect::trace;
use ledger::Relation;
use model::outcome::{Ending, Reason};
use model::{Claim, Condition, Kind, Outcome, Phase, Plan, PodChange, StepState};
use std::ops::ControlFlow::{Break, Continue};

/// Executes the rest of a run, and stores its outcome.
pub(crate) async fn execute(runner: &Runner, lease: &RunLease, claim: &Claim) -> Result<Halt> {
    let halt = match Box::pin(usable_cluster(runner, lease, claim)).await? {
        Continue(cluster) => Box::pin(drive(&mut Attempt::new(runner, lease, claim, cluster))).await?,
        Break(halt) => halt,
    };
    if let Halt::Ended(outcome) = &halt {
        let request =
            lease.write(|| runner.ledger.runs().end_claimed_run(claim, outcome, lease.now())).await?;
        trace::record_final_state(request.state);
    }
    Ok(halt)
}

async fn drive(attempt: &mut Attempt<'_>) -> Result<Halt> {
    let run = &attempt.claim.run;
    let mut seen =
        Observation { is_verified: run.verified, ..Observation::new(attempt.request(), run.phase) };
    if run.phase == Phase::Undo {
        seen.stop = Some(Stop::Undo(Reason::stored(run.undo_cause, run.undo_because.as_deref())));
    }
    let outcome = loop {
        observe(attempt, &mut seen).await?;
        let command = next(attempt.plan(), attempt.history().records, &seen, attempt.lease.now());
        match Box::pin(perform(attempt, command, &mut seen)).await? {
            Continue(Some(outcome)) => break outcome,
            Continue(None) => {}
            // The run still needs its cleanup, and perhaps its undo.
            Break(Halt::Ended(outcome)) => seen.stop = Some(Stop::End(outcome)),
            Break(halt) => return Ok(halt),
        }
    };
    let outcome = Box::pin(with_helm_leftovers(&attempt.access, attempt.history(), outcome)).await?;
    let outcome = name_successor(attempt.lease, attempt.claim, outcome).await?;
    Box::pin(hand_back(&attempt.access, attempt.history(), &outcome)).await?;
    Ok(Halt::ended(outcome))
}

/// If a correction has stopped the run after its change, lets the outcome say only that.
async fn name_successor(lease: &RunLease, claim: &Claim, mut outcome: Outcome) -> Result<Outcome> {
    if matches!(outcome.ending, Ending::Cancelled { was_verifying: true, .. } | Ending::Replaced { .. }) {
        let newer =
            lease.write(|| lease.ledger.requests().related(claim.request.id, Relation::ReplacedBy)).await?;
        if let Some(by) = newer.first() {
            outcome.ending = Ending::Replaced { by: Some(*by) };
        }
    }
    Ok(outcome)
}

/// Adds what people have decided since the last command.
async fn observe(attempt: &Attempt<'_>, seen: &mut Observation<'_>) -> Result<()> {
    // The database can report a cancellation to a step before the lease knows of it.
    let by = match &seen.last {
        Some((_, StepResult::Cancelled(by))) => Some(by.clone()),
        _ => attempt.lease.cancelled(),
    };
    if let Some(by) = by.filter(|_| seen.cancelled_by.is_none()) {
        seen.cancelled_by = Some(attempt.runner.name_of(&by).await);
    }
    let run = &attempt.claim.run;
    if seen.cancelled_by.is_some() && !seen.wants_undo {
        let requests = attempt.runner.ledger.requests();
        seen.wants_undo = attempt.lease.write(|| requests.is_undo_chosen(run.request)).await?;
    }
    let asked = run.question.as_ref().map(|question| question.step);
    seen.choice =
        asked.and_then(|index| Some((index, question::chosen(&attempt.journal, Phase::Act, index)?)));
    seen.is_left_paused = question::is_left_paused(attempt.lease, attempt.claim);
    seen.has_adopted = !phase::adopting_steps(attempt.history()).is_empty();
    Ok(())
}

/// Executes a command, and adds its result to `seen`. Returns the outcome at the end of the run.
async fn perform(
    attempt: &mut Attempt<'_>,
    command: Command,
    seen: &mut Observation<'_>,
) -> Result<OrHalt<Option<Outcome>>> {
    match command {
        Command::Execute(index) => {
            seen.last = Some((index, or_halt!(Box::pin(act::execute(attempt, index)).await?)))
        }
        Command::Resume(index) => {
            seen.last = Some((index, or_halt!(Box::pin(act::resume(attempt, index)).await?)))
        }
        Command::Retry(index) => {
            seen.last = Some((index, or_halt!(Box::pin(act::retry(attempt, index)).await?)))
        }
        Command::Skip { index, by } => {
            let why = by.map_or("an earlier step of this item failed".into(), |by| by.in_words("skipped"));
            attempt.journal.end_untried(index, StepState::Skipped, &why).await?;
            seen.last = Some((index, StepResult::Done));
        }
        Command::Ask { index, question, since } => {
            let wait = question::about_failure(index, question, since);
            seen.last =
                Some((index, StepResult::Cancelled(or_halt!(attempt.lease.wait_in_queue(wait).await?))));
        }
        Command::Verify => {
            if attempt.plan().steps.is_empty() {
                or_halt!(
                    Box::pin(recheck::before_result(attempt.runner, &attempt.journal, &attempt.permits))
                        .await?
                );
            }
            let verification = Box::pin(verify(attempt)).await?;
            let has_failed = matches!(&verification, WatchEnd::Checked(last) if *last != Readiness::Current);
            seen.is_in_rollout = has_failed
                && Box::pin(has_added_pods_during_rollout(&attempt.access.cluster, attempt.plan())).await;
            seen.verification = Some(verification);
        }
        Command::Confirm | Command::VerifyAgain => {
            seen.stop = Some(or_halt!(Box::pin(conclude(attempt)).await?))
        }
        Command::CleanUp(then) => {
            (seen.stop, seen.has_cleaned_up) = (Some(then), true);
            seen.cleanup_failure = Box::pin(cleanup::clean_up(attempt)).await?;
        }
        Command::Undo { why, is_planned_end } => {
            if attempt.plan().is_temporary()
                && seen.cancelled_by.is_some()
                && attempt.claim.run.phase != Phase::Undo
            {
                or_halt!(Box::pin(temporary::make_way(attempt.lease)).await?);
            }
            seen.has_undone = true;
            seen.stop = Some(Stop::end(or_halt!(Box::pin(phase::undo(attempt, why, is_planned_end)).await?)));
        }
        Command::End(outcome) => return Ok(Continue(Some(*outcome))),
    }
    Ok(Continue(None))
}

/// Returns true if the run has added replicas to a Deployment that is in a rollout. Kubernetes gives
/// some of the added pods the new template, so a bad release fails the check.
async fn has_added_pods_during_rollout(cluster: &Cluster, plan: &Plan) -> bool {
    let Some(Condition::Replicas { object, count }) = plan.verify.conditions.first() else { return false };
    if plan.blast.change != PodChange::Added || object.kind != Kind::Deployment {
        return false;
    }
    // If somebody else has changed the replicas, the undo reports that and changes nothing.
    let seen = cluster.view::<Workload>(object).await;
    seen.is_ok_and(|seen| seen.has_old_pods() && seen.replicas() == *count)
}
