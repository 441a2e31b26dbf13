//! Checks whether a relative request, such as a rollback without `--to`, may get a new plan after
//! its target has changed.
//! If another rollback has run first, going back once more would restore the broken release.

use super::{PlanContext, PlanError, has_temporary_change};
use cluster::footprint::changed_by;
use cluster::objects::{RESTARTED_AT, template, without_restart};
use model::{Plan, Step, Target};
use serde_json::Value;

/// Returns why the approved rollback must be cancelled, or `None` if the caller should use
/// `new_plan`, including its error. `seen` is the current object of the rollback's first step.
///
/// Never says that the rollback is no longer needed. The broken release may still run, for example
/// in the pods of a paused Deployment.
pub async fn why_outdated(
    context: PlanContext<'_>,
    approved: &Plan,
    new_plan: &Result<Plan, PlanError>,
    seen: Option<&Value>,
) -> Result<Option<String>, PlanError> {
    let has_changed = match new_plan {
        Ok(new_plan) => !have_same_goal(approved, new_plan),
        // Planning fails if the workload is paused or has no earlier release. The request then
        // fails too, unless the template is already restored.
        Err(PlanError::Invalid(_)) => is_restored(approved, seen),
        Err(_) => false,
    };
    if !has_changed {
        return Ok(None);
    }
    let Target { kind, name, .. } = &approved.target;
    let mut why = format!("{kind} {name} has changed since the request");
    if has_temporary_change(&context).await? {
        why.push_str(". It has a temporary change, whose end restores the old values");
    }
    Ok(Some(why))
}

/// Returns true if two rollbacks have the same steps and undo steps, ignoring restarts.
pub fn have_same_goal<S: AsRef<Step>>(one: &Plan<S>, other: &Plan<S>) -> bool {
    let comparable = |step: &Step| {
        let mut step = step.clone();
        if let Step::Patch { body, .. } = &mut step {
            *body = without_restart(template(body));
        }
        step
    };
    let [one, other] = [one, other]
        .map(|plan| plan.steps.iter().map(AsRef::<Step>::as_ref).chain(plan.own_undo()).map(comparable));
    one.eq(other)
}

/// Returns true if the workload `seen` already has the values that the rollback restores. Ignores
/// restarts.
fn is_restored(approved: &Plan, seen: Option<&Value>) -> bool {
    let (Some(step @ Step::Patch { .. }), Some(seen)) = (approved.steps.first(), seen) else { return false };
    changed_by(step, seen).iter().all(|path| !path.is_in("/spec/template") || path.has_name(RESTARTED_AT))
}
