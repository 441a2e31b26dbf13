//! Executes the commands of [`next`] until a run ends or waits, and stores its outcome.

use super::attempt::{Attempt, StepResult};
use super::checks::recheck;
use super::disown::disown;
use super::next::{CHANGED_IN_DATABASE, Command, Observation, Stop, next};
use super::queue::lease::{Exit, Result, RunLease};
use super::queue::worker::Runner;
use super::steps::question::DECISION_TIMEOUT;
use super::steps::{act, question};
use super::summary;
use super::temporary::{self, Impasse};
use super::undo::{phase, stop};
use super::verify::{WatchEnd, conclude, verify};
use crate::runner::release::outcome::with_helm_leftovers;
use actions::watcher;
use cluster::Cluster;
use cluster::readiness::Readiness;
use cluster::views::Workload;
use connect::trace;
use jiff::Timestamp;
use model::outcome::{Advice, Reason};
use model::{Claim, Condition, Outcome, Phase, PodChange, Step, StepState};

/// Maximum number of times that workers try to execute one run. A run that needs more attempts
/// probably crashes its workers.
const MAX_ATTEMPTS: u32 = 30;
/// Maximum number of attempts at a run whose cluster is not in the replica's configuration. The
/// retries give a replica with a newer configuration the chance to take the run.
const MAX_ATTEMPTS_WITHOUT_CLUSTER: u32 = 8;

/// Executes the rest of a run, and stores its outcome.
pub(super) async fn execute(runner: &Runner, lease: &RunLease, claim: &Claim) -> Exit {
    let stored = async {
        let outcome = match Box::pin(outcome(runner, lease, claim)).await {
            Err(Exit::Ended(outcome)) => *outcome,
            outcome => outcome?,
        };
        let request =
            lease.write(|| runner.ledger.runs().end_run(lease.fence(), &outcome, Timestamp::now())).await?;
        trace::record_final_state(request.state);
        Ok(Exit::ended(outcome))
    };
    stored.await.unwrap_or_else(|exit: Exit| exit)
}

async fn outcome(runner: &Runner, lease: &RunLease, claim: &Claim) -> Result<Outcome> {
    let cluster = Box::pin(usable_cluster(runner, lease, claim)).await?;
    let mut attempt = Attempt::new(runner, lease, claim, cluster);
    let outcome = drive(&mut attempt).await?;
    let outcome = Box::pin(with_helm_leftovers(&attempt, outcome)).await?;
    // Store the versions of changed objects before `disown` removes Petrel's field manager. The
    // field manager shows which request made the change.
    Box::pin(store_unwatched_versions(&attempt)).await;
    disown(&attempt, &outcome).await?;
    Ok(outcome)
}

/// Returns the cluster of a run that this worker can continue. Otherwise leaves the run to another
/// replica or to the sweep of temporary changes, or ends it.
async fn usable_cluster(runner: &Runner, lease: &RunLease, claim: &Claim) -> Result<Cluster> {
    let (plan, attempt) = (&claim.plan, claim.run.attempt);
    let (impasse, why, advice) = match runner.clusters.get(&plan.target.cluster) {
        _ if attempt > MAX_ATTEMPTS => {
            let why = match runner.catalogue.action(&plan.action) {
                Some(_) => format!("Petrel tried {MAX_ATTEMPTS} times and could not finish this run"),
                None => format!("no replica of Petrel knows the action {}", plan.action),
            };
            (Impasse::TooManyAttempts, Reason::error(why), Advice::CheckLog)
        }
        _ if claim.has_forged_step && claim.run.phase != Phase::Undo => {
            (Impasse::ForgedStep, Reason::error(CHANGED_IN_DATABASE), Advice::CheckLog)
        }
        Ok(cluster) => return Ok(cluster),
        Err(error) if attempt <= MAX_ATTEMPTS_WITHOUT_CLUSTER => {
            tracing::warn!(%error, "this replica cannot use the run's cluster; leaving the run to another replica");
            return Err(Exit::Left);
        }
        Err(error) => (Impasse::MissingCluster, Reason::error(error), Advice::AddCluster),
    };
    let Some(rescue) = temporary::rescue(claim, impasse, Timestamp::now()) else {
        return Err(Exit::ended(summary::abandoned(plan, &claim.steps, why, advice)));
    };
    temporary::leave_overdue(runner, lease, claim, rescue, &why).await?;
    Err(Exit::Postponed)
}

async fn drive(attempt: &mut Attempt<'_>) -> Result<Outcome> {
    let run = &attempt.claim.run;
    let mut seen =
        Observation { is_verified: run.verified, ..Observation::new(attempt.request(), run.phase) };
    if run.phase == Phase::Undo {
        seen.stop = Some(Stop::Undo(Reason::stored(run.undo_cause, run.undo_because.as_deref())));
    }
    loop {
        if let Some(by) = attempt.lease.cancelled().filter(|_| seen.cancelled_by.is_none()) {
            seen.cancelled_by = Some(attempt.name_of(&by).await);
        }
        if seen.cancelled_by.is_some() && !seen.wants_undo {
            let requests = attempt.runner.ledger.requests();
            seen.wants_undo = attempt.lease.write(|| requests.is_undo_chosen(run.request)).await?;
        }
        let asked = run.question.as_ref().map(|question| question.step);
        seen.choice = asked.and_then(|index| Some((index, question::chosen(attempt, Phase::Act, index)?)));
        seen.is_left_paused = question::is_left_paused(attempt);
        seen.has_adopted = !phase::adopting_steps(attempt).is_empty();
        let command = next(attempt.plan(), &attempt.records, &seen, Timestamp::now());
        match Box::pin(perform(attempt, command, &mut seen)).await {
            Ok(Some(outcome)) => return Ok(outcome),
            Ok(None) => {}
            Err(Exit::Ended(outcome)) => seen.stop = Some(Stop::End(outcome)),
            Err(exit) => return Err(exit),
        }
    }
}

/// Executes a command, and adds its result to `seen`. Returns the outcome at the end of the run.
async fn perform(
    attempt: &mut Attempt<'_>,
    command: Command,
    seen: &mut Observation<'_>,
) -> Result<Option<Outcome>> {
    match command {
        Command::Execute(index) => seen.last = Some((index, Box::pin(act::execute(attempt, index)).await?)),
        Command::Resume(index) => seen.last = Some((index, Box::pin(act::resume(attempt, index)).await?)),
        Command::Retry(index) => seen.last = Some((index, Box::pin(act::retry(attempt, index)).await?)),
        Command::Skip { index, by } => {
            let why = by.map_or("an earlier step of this item failed".into(), |by| by.in_words("skipped"));
            attempt.end_untried(index, StepState::Skipped, &why).await?;
            seen.last = Some((index, StepResult::Done));
        }
        Command::Ask { index, question, since } => {
            let by = question::ask_about_failure(attempt, index, question, since, since + DECISION_TIMEOUT)
                .await?;
            seen.last = Some((index, StepResult::Cancelled(by)));
        }
        Command::Verify => {
            if attempt.plan().steps.is_empty() {
                Box::pin(recheck::before_result(attempt)).await?;
            }
            let verification = Box::pin(verify(attempt)).await?;
            let has_failed = matches!(&verification, WatchEnd::Checked(last) if *last != Readiness::Current);
            seen.is_in_rollout = has_failed && Box::pin(has_added_pods_during_rollout(attempt)).await;
            seen.verification = Some(verification);
        }
        Command::Confirm | Command::VerifyAgain => seen.stop = Some(Box::pin(conclude(attempt)).await?),
        Command::CleanUp(then) => {
            (seen.stop, seen.has_cleaned_up) = (Some(then), true);
            seen.cleanup_failure = Box::pin(stop::clean_up(attempt)).await?;
        }
        Command::Undo { why, is_planned_end } => {
            seen.has_undone = true;
            seen.stop = Some(Stop::end(Box::pin(phase::undo(attempt, why, is_planned_end)).await?));
        }
        Command::End(outcome) => return Ok(Some(*outcome)),
    }
    // The database can report a cancellation before the lease does.
    if let (Some((_, StepResult::Cancelled(by))), None) = (&seen.last, &seen.cancelled_by) {
        seen.cancelled_by = Some(attempt.name_of(by).await);
    }
    Ok(None)
}

/// Returns true if the run has added replicas to a Deployment that is in a rollout. Kubernetes gives
/// some of the added pods the new template, so a bad release fails the check.
async fn has_added_pods_during_rollout(attempt: &Attempt<'_>) -> bool {
    let plan = attempt.plan();
    let Some(Condition::Replicas { object, count }) = plan.verify.conditions.first() else { return false };
    if plan.blast.change != PodChange::Added || object.kind != "Deployment" {
        return false;
    }
    // If somebody else has changed the replicas, the undo reports that and changes nothing.
    let seen = attempt.cluster.view::<Workload>(object).await;
    seen.is_ok_and(|seen| seen.status.updated < seen.status.replicas && seen.replicas() == *count)
}

/// Stores the new versions of changed objects whose kind no cluster watcher covers, such as
/// Secrets.
pub(super) async fn store_unwatched_versions(attempt: &Attempt<'_>) {
    let cluster = &attempt.cluster;
    let done = attempt.records.iter().filter(|record| record.state == StepState::Done);
    let steps = done.filter_map(|record| attempt.plan().step(record.phase, record.index));
    let (ledger, mut seen) = (&attempt.runner.ledger, Vec::new());
    for object in steps.filter_map(Step::object).filter(|object| !watcher::is_watched(&object.kind)) {
        let live = cluster.get(object).await.ok();
        seen.extend(live.and_then(|live| watcher::unwatched(cluster, &live, ledger.keys())));
    }
    if seen.is_empty() {
        return;
    }
    if let Err(error) = ledger.inventory().store_unwatched(cluster.name(), &seen).await {
        tracing::warn!(%error, "cannot store the versions of changed objects");
    }
}
