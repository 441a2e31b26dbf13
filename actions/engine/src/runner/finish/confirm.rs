//! Checks that a verified change is still there after the next sync of a GitOps tool, and names
//! what the run has left out.

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::read::{ObjectState, read_object_of};
use crate::runner::lease::Result;
use crate::runner::records::footprints::{Footprints, object_name};
use crate::runner::records::for_each::{describe_failed_items, item_failed};
use crate::runner::records::history::History;
use crate::runner::steps::drain::pending_after_drain;
use crate::runner::verify::unblock::skipped_nodes;
use cluster::Cluster;
use cluster::readiness::{is_terminating, uid};
use jiff::{SignedDuration, Timestamp};
use ledger::RunWait;
use model::outcome::{Ending, Reason, plain};
use model::{Outcome, Phase, Plan, Step, StepState};
use std::sync::atomic::Ordering::Relaxed;

/// Returns the wait for the next sync, if a GitOps tool may still revert the change.
pub(crate) fn wait_for_sync(history: History<'_>, now: Timestamp) -> Option<RunWait> {
    let seconds = history.plan.blast.reverted_in_s.filter(|_| !history.plan.is_drill())?;
    let until = history.last_change()? + SignedDuration::from_secs(seconds.into());
    let progress = Some("The change is verified. Petrel checks it again after the next sync".into());
    let wait = RunWait::new("the next sync shows whether the change stays", now, until);
    (now < until).then_some(RunWait { progress, frees_target: true, is_verified: true, ..wait })
}

/// Returns the outcome of a run whose change has not survived the next sync, or may not have.
pub(crate) async fn verify_again(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
) -> Result<Option<Outcome>> {
    for step in &footprints.history.plan.steps {
        let Some(object) = step.object() else { continue };
        let ended = match read_object_of(access, step).await? {
            ObjectState::Object(seen) => match footprints.reverted_by(object, &seen) {
                Some(tool) => Outcome::stopped(Reason::Reverted { tool: tool.into() }, false),
                None => continue,
            },
            ObjectState::Missing => continue,
            ObjectState::Unreadable(why) => Outcome::unknown(Reason::error(format!(
                "the change was verified, but it is unknown whether it was reverted since: {why}"
            ))),
        };
        return Ok(Some(ended));
    }
    Ok(None)
}

/// Names the failed steps that a person has skipped.
fn describe_skipped_steps(history: History<'_>) -> Option<String> {
    let plan = history.plan;
    let skipped = history.records.iter().filter(|record| {
        (record.phase, record.state) == (Phase::Act, StepState::Skipped)
            && !item_failed(&plan.steps, &plan.flow, history.records, record.index)
    });
    let steps: Vec<String> = skipped.map(|record| format!("step {}", record.index + 1)).collect();
    (!steps.is_empty()).then(|| format!("{}, which somebody skipped", steps.join(" and ")))
}

/// Names the readers of a ConfigMap that somebody has deleted. Their pods can outlive
/// them, and a new workload of the same name was not verified.
async fn describe_deleted_readers(cluster: &Cluster, plan: &Plan) -> Option<String> {
    let mut deleted = Vec::new();
    for step in plan.steps.iter().skip(1) {
        let Some(object) = step.object().filter(|_| matches!(step, Step::Patch { .. })) else { continue };
        let is_deleted = match cluster.find(object).await {
            Ok(Some(seen)) => is_terminating(&seen) || uid(&seen) != object.uid.as_deref(),
            Ok(None) => true,
            Err(_) => false,
        };
        deleted.extend(is_deleted.then(|| object_name(step)));
    }
    let names = deleted.join(" and ");
    (!names.is_empty()).then(|| format!("{names}, which somebody has deleted; check any pods that remain"))
}

pub(crate) async fn succeeded(access: &ClusterAccess<'_>, history: History<'_>) -> Outcome {
    // Nobody can skip the restart of a reader, because a failure undoes the change at once.
    let skipped = match history.plan.flow.restarts_readers {
        true => Box::pin(describe_deleted_readers(&access.cluster, history.plan)).await,
        false => describe_skipped_steps(history),
    };
    let failed = describe_failed_items(&history.plan.flow, history.records);
    let parts = [
        failed.as_deref().map(plain),
        skipped,
        Box::pin(skipped_nodes(&access.cluster, history.plan)).await,
        access
            .has_skipped_scaling_check
            .load(Relaxed)
            .then(|| "the check of the HPA's metrics, because the metrics API is down".into()),
        Box::pin(pending_after_drain(&access.cluster, history)).await,
    ];
    Outcome::new(Ending::Succeeded { except: parts.into_iter().flatten().collect() })
}
