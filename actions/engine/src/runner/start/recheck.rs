//! Checks right before the first change that a request may still run (G2, G3).
//! The approval has not expired, no freeze is active, and the plan is still the approved one.

use super::compare::{Recheck, check_plan};
use super::replan::replan;
use super::waiting::{check_approvers, check_may_begin, outage_since_fix};
use crate::runner::access::outages::is_transient;
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::attempt::Attempt;
use crate::runner::halt::{Halt, OrHalt, or_halt};
use crate::runner::lease::{Interruption, Result};
use crate::runner::permit::overtaken;
use crate::runner::permit::permits::Permits;
use crate::runner::records::failure::Failure;
use crate::runner::records::journal::Journal;
use crate::runner::worker::Runner;
use actions::catalogue::{self, PlanError};
use actions::policy::Policy;
use cluster::ClusterError;
use jiff::SignedDuration;
use model::outcome::{Advice, Reason, plain};
use model::{MaskedPlan, Note, Outcome, Plan, Request, Step};
use serde_json::Value;
use std::ops::ControlFlow::{Break, Continue};
use text::secret::hide;

/// How long an answer of the compliance service is valid.
const COMPLIANCE_LASTS: SignedDuration = SignedDuration::from_mins(5);

/// Checks the approval, freezes, caps and the plan again before the first step and the first
/// change (G2, G3). Returns the object of the step.
#[tracing::instrument(level = "debug", name = "check plan", skip_all)]
pub(crate) async fn before_step(
    attempt: &mut Attempt<'_>,
    index: u32,
    step: &Step,
) -> Result<OrHalt<Option<Value>>> {
    let checked = recheck_until_known(attempt, index, step).await?;
    if let Break(Halt::Ended(_)) = checked {
        abandon_step(&mut attempt.journal, index, Failure::RunEnded).await?;
    }
    Ok(checked)
}

/// Repeats the check while the cluster does not answer.
async fn recheck_until_known(
    attempt: &mut Attempt<'_>,
    index: u32,
    step: &Step,
) -> Result<OrHalt<Option<Value>>> {
    let (runner, lease, request, approved) =
        (attempt.runner, attempt.lease, attempt.request(), attempt.plan());
    let mut retry = Retry::new(&attempt.access);
    let halt = loop {
        lease.ensure_active()?;
        or_halt!(check_may_begin(runner, &attempt.journal, &attempt.permits, index).await?);
        let error = match Box::pin(check_plan(attempt, step)).await.map_err(hide_secrets) {
            Ok(Recheck::Holds(seen)) => {
                retry.finish(&attempt.access).await?;
                or_halt!(ask_compliance(runner, request, attempt.permits.current_request()).await);
                or_halt!(check_approvers(&attempt.permits, attempt.history()).await?);
                // The plan also holds if a break-glass request has restored the old values.
                if let Some(why) = Box::pin(overtaken::newer_change(lease, request, approved)).await? {
                    break Halt::nothing_done(Reason::Vetoed(why), Advice::RequestIfNeeded);
                }
                // Check again, because planning and the compliance service can take long.
                or_halt!(check_may_begin(runner, &attempt.journal, &attempt.permits, index).await?);
                return Ok(Continue(seen));
            }
            Ok(Recheck::Differs(mut plan)) => {
                if attempt.history().has_begun(index) && has_definitions(step) {
                    plan.blast.notes.push(Note::LeftoverDefinitions);
                }
                abandon_step(&mut attempt.journal, index, Failure::PlanChanged).await?;
                // The new plan of a rule's fix from before an outage could overwrite a repair by hand.
                if lease.write(|| outage_since_fix(&runner.ledger, request)).await?.0.is_some() {
                    break Halt::nothing_done(Reason::ChangedInOutage, None);
                }
                break Box::pin(replan(attempt, &plan, lease.now())).await?;
            }
            Ok(Recheck::Outdated(why)) => {
                break Halt::nothing_done(Reason::Obsolete(plain(&hide(&why))), Advice::ChooseRevision);
            }
            Ok(Recheck::Forgotten(object)) => {
                break Halt::ended(Outcome::unknown(Reason::error(format!(
                    "{object} shows a change by this request or a later one, but Petrel has no record \
                     of it. The database may have lost it in a failover. Petrel runs no further step, \
                     cleanup or undo, not even of a temporary change. Compare the cluster with the plan"
                ))));
            }
            Ok(Recheck::UnknownAction) => {
                tracing::warn!("a newer version of Petrel knows this action; leaving the run to it");
                return Err(Interruption::Left);
            }
            Err(PlanError::Cluster(error @ ClusterError::Other { status: Some(401 | 404 | 409), .. })) => {
                break Halt::nothing_done(
                    Reason::error(for_all_readers(&attempt.runner.policy.current(), attempt.plan(), &error)),
                    Advice::CheckWebhook,
                );
            }
            Err(PlanError::Cluster(error)) if attempt.access.outages.is_part_of_outage(&error) => {
                error.to_string()
            }
            Err(PlanError::Unavailable(why)) => why,
            Err(PlanError::Nothing(why)) => break Halt::nothing_done(Reason::Obsolete(why), None),
            Err(error) => {
                let why = format!(
                    "the plan is no longer valid: {}",
                    for_all_readers(&attempt.runner.policy.current(), attempt.plan(), &error)
                );
                break Halt::nothing_done(Reason::error(why), Advice::RequestIfNeeded);
            }
        };
        let why = for_all_readers(&attempt.runner.policy.current(), attempt.plan(), &error);
        if !retry.again(&attempt.access, Setback::BeforeChange(&why)).await? {
            break Halt::nothing_done(Reason::error(why), Advice::RequestAfterOutage);
        }
    };
    Ok(Break(halt))
}

/// Checks expiry, freezes and caps for a plan without steps, whose result is its only effect.
pub(crate) async fn before_result(
    runner: &Runner,
    journal: &Journal<'_>,
    permits: &Permits<'_>,
) -> Result<OrHalt> {
    or_halt!(ask_compliance(runner, &journal.claim.request, permits.current_request()).await);
    or_halt!(check_approvers(permits, journal.history()).await?);
    journal.lease.read_cancellation().await?;
    check_may_begin(runner, journal, permits, 0).await
}

/// Stores that a begun step has changed nothing, so that the run skips its cleanup.
async fn abandon_step(journal: &mut Journal<'_>, index: u32, why: Failure) -> Result<()> {
    if journal.history().has_begun(index) {
        journal.end_unsent(index, why).await?;
    }
    Ok(())
}

/// Ends the run if the external compliance service refuses its `current` plan.
/// Does not ask again while the first answer is valid and the impact is the same.
async fn ask_compliance(runner: &Runner, approved: &Request, current: &Request) -> OrHalt {
    let now = runner.ledger.now();
    let impact =
        |plan: &MaskedPlan| (plan.risk, plan.blast.pods, plan.blast.total_pods, plan.blast.percent());
    if now.duration_since(current.created_at) < COMPLIANCE_LASTS
        && impact(&current.plan) == impact(&approved.plan)
    {
        return Continue(());
    }
    match runner.policy.objection(current.id, &current.ask, &current.plan, now).await {
        Some(why) => Break(Halt::nothing_done(Reason::error(why), None)),
        None => Continue(()),
    }
}

/// Returns a planning error as all readers of the request may see it. The error can name
/// objects that the approved plan lacks, so the right to read the request is not enough (G13).
fn for_all_readers(policy: &Policy, plan: &Plan, error: &impl ToString) -> String {
    let error = error.to_string();
    if !catalogue::spans_namespaces(&plan.action) || policy.allows_all_queries() {
        return error;
    }
    tracing::info!(error, "the check before the first step has failed");
    "a new check has failed; repeat the command with --dry-run to see why".into()
}

fn has_definitions(step: &Step) -> bool {
    matches!(step, Step::Helm { chart, .. } if helm::has_definitions(chart))
}

/// Hides the secrets in a planning error, which can quote parameters and objects of the cluster.
fn hide_secrets(error: PlanError) -> PlanError {
    match error {
        PlanError::Unavailable(why) => PlanError::Unavailable(hide(&why)),
        PlanError::Database(_) => PlanError::Unavailable(hide(&error.to_string())),
        PlanError::Nothing(why) => PlanError::Nothing(hide(&why)),
        // The cluster's client has masked the answers in these errors, and their kind matters.
        PlanError::Cluster(error) if is_transient(&error) => PlanError::Cluster(error),
        PlanError::Cluster(ClusterError::Forbidden { message }) => {
            ClusterError::Forbidden { message: hide(&message) }.into()
        }
        error => PlanError::Invalid(hide(&error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planning_errors_lose_their_secrets() {
        let forbidden = |message| ClusterError::Forbidden { message }.into();
        for error in
            [PlanError::Invalid, PlanError::NotFound, PlanError::Nothing, PlanError::Unavailable, forbidden]
        {
            let text = hide_secrets(error("postgres://app:hunter2@db".into())).to_string();
            assert!(text.contains("app:(hidden)@db"), "{text}");
        }
    }
}
