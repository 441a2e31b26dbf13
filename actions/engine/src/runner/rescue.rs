//! Decides what happens to a run that this worker cannot continue.

use super::halt::{Halt, OrHalt};
use super::lease::{Interruption, Result, RunLease};
use super::records::effect::StepOutcome;
use super::records::history::{CHANGED_IN_DATABASE, unconfirmed_as_unknown};
use super::records::summary;
use super::worker::Runner;
use cluster::Cluster;
use jiff::Timestamp;
use ledger::{GIVE_BACK_WITHIN, LeftToSweep, StepEnding};
use model::outcome::{Advice, Reason};
use model::{Claim, Phase, Step, StepState};
use std::ops::ControlFlow::{Break, Continue};
use text::shorten::truncate_error;

/// Maximum number of times that workers try to execute one run. A run that needs more attempts
/// probably crashes its workers.
const MAX_ATTEMPTS: u32 = 30;

/// Maximum number of attempts at a run whose cluster is not in the replica's configuration. The
/// retries give a replica with a newer configuration the chance to take the run.
const MAX_ATTEMPTS_WITHOUT_CLUSTER: u32 = 8;

/// Returns the cluster of a run that this worker can continue. Otherwise leaves the run to another
/// replica or to the sweep of temporary changes, or ends it.
pub(crate) async fn usable_cluster(
    runner: &Runner,
    lease: &RunLease,
    claim: &Claim,
) -> Result<OrHalt<Cluster>> {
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
        Ok(cluster) => return Ok(Continue(cluster)),
        Err(error) if attempt <= MAX_ATTEMPTS_WITHOUT_CLUSTER => {
            tracing::warn!(%error, "this replica cannot use the run's cluster; leaving the run to another replica");
            return Err(Interruption::Left);
        }
        Err(error) => (Impasse::MissingCluster, Reason::error(error), Advice::AddCluster),
    };
    let Some(rescue) = rescue(claim, impasse, lease.now()) else {
        return Ok(Break(Halt::ended(summary::abandoned(plan, &claim.steps, why, advice))));
    };
    leave_overdue(runner, lease, claim, rescue, &why).await?;
    Ok(Break(Halt::Waits))
}

/// Why a worker cannot continue a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Impasse {
    TooManyAttempts,
    MissingCluster,
    /// Somebody has changed a step in the database, so the records come from the way back.
    ForgedStep,
}

/// What the sweep does for a run that cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rescue {
    /// The run stops, and the sweep undoes its changes.
    Undo,
    /// The run would undo its changes next, and does so when its cluster is back.
    Later,
}

/// Returns `None` if the run has nothing to give back, or if Petrel gives that up.
fn rescue(claim: &Claim, impasse: Impasse, now: Timestamp) -> Option<Rescue> {
    let (plan, phase) = (&claim.plan, claim.run.phase);
    let until = claim.temporary.as_ref().and_then(|change| change.until);
    if !plan.is_short_lived() || plan.undoable(&unconfirmed_as_unknown(&claim.steps)).is_empty() {
        return None;
    }
    let is_complete = phase != Phase::Act || plan.temporary_until(&claim.steps).is_some();
    match impasse {
        Impasse::MissingCluster if until.is_some_and(|until| now >= until + GIVE_BACK_WITHIN) => None,
        Impasse::MissingCluster if is_complete => Some(Rescue::Later),
        _ => (phase != Phase::Undo).then_some(Rescue::Undo),
    }
}

/// Leaves a run that cannot go on to the sweep. Needs no cluster.
async fn leave_overdue(
    runner: &Runner,
    lease: &RunLease,
    claim: &Claim,
    rescue: Rescue,
    why: &Reason,
) -> Result<()> {
    let (ledger, fence, now) = (&runner.ledger, lease.fence(), lease.now());
    let because = truncate_error(&why.to_string());
    if rescue == Rescue::Undo {
        let outcome = serde_json::json!(StepOutcome::because(&because));
        let ending = StepEnding { state: StepState::Unknown, outcome: &outcome, at: now };
        for record in claim.steps.iter().filter(|record| record.state == StepState::Intended) {
            if claim.plan.step(record.phase, record.index).is_some_and(Step::is_change) {
                lease.write(|| ledger.runs().finish_step(fence, record.phase, record.index, ending)).await?;
            }
        }
        lease.write(|| ledger.runs().begin_undo(fence, why.cause(), &because, now)).await?;
    }
    let line = format!("Not undone yet: {because}");
    let left = LeftToSweep::Overdue { line: &line };
    lease.write(|| ledger.temporary().leave_to_sweep(fence, left, now)).await.map(drop)
}
