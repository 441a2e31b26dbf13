//! Checks whether a rollback without `--to` may get a new plan after its target has changed.
//! If another rollback has run first, going back once more would restore the broken release.

use crate::catalogue::{PlanError, without_restart};
use crate::cluster::Cluster;
use crate::runner::messages;
use ledger::{Plan, Step, Target};
use serde_json::Value;

/// Returns why the approved rollback must be cancelled, or `None` if the result of planning it
/// again applies. `seen` is the current object of the rollback's first step.
pub(super) async fn why_outdated(
    cluster: &Cluster,
    approved: &Plan,
    new_plan: &Result<Plan, PlanError>,
    seen: Option<&Value>,
) -> Option<String> {
    if new_plan.as_ref().is_ok_and(|new_plan| are_same_rollback(&approved.steps, &new_plan.steps)) {
        return None;
    }
    let Target { kind, name, .. } = &approved.target;
    if is_restored(cluster, approved, seen).await {
        return Some(format!("no longer needed: {kind} {name} already has the values of this rollback"));
    }
    new_plan.is_ok().then(|| {
        messages::nothing_done(
            &format!("another rollback or release has changed {kind} {name} since the request"),
            "If you still need a rollback, choose the revision with --to.",
        )
    })
}

/// Returns true if the steps of two rollbacks differ at most by a restart, which is not a release.
pub(super) fn are_same_rollback<'a>(
    one: impl IntoIterator<Item = &'a Step>,
    other: impl IntoIterator<Item = &'a Step>,
) -> bool {
    let comparable = |step: &Step| {
        let mut step = step.clone();
        if let Step::Patch { body, .. } = &mut step {
            *body = template_without_restart(body);
        }
        step
    };
    one.into_iter().map(comparable).eq(other.into_iter().map(comparable))
}

/// Returns true if a dry run shows that the rollback would at most restart the workload `seen`.
async fn is_restored(cluster: &Cluster, approved: &Plan, seen: Option<&Value>) -> bool {
    let (Some(Step::Patch { object, kind, body }), Some(seen)) = (approved.steps.first(), seen) else {
        return false;
    };
    let after = cluster.try_patch(object, *kind, body).await;
    after.is_ok_and(|after| template_without_restart(&after) == template_without_restart(seen))
}

/// Returns the pod template of a workload or of its patch, without the time of the last restart.
fn template_without_restart(workload: &Value) -> Value {
    without_restart(&workload["spec"]["template"])
}
