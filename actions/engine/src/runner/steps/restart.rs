//! Gives the restart of an Argo Rollout the time of its run.
//!
//! The controller replaces only the pods that are older than `restartAt`. A plan has the time of its
//! request, which would keep the pods that have started during the approval.

use cluster::views::ROLLOUT_RESTARTED;
use jiff::{SignedDuration, Timestamp};
use model::{Condition, Plan, Step};

/// Returns the step to send instead of a planned restart, and `None` for other steps.
pub(crate) fn timed(plan: &Plan, step: &Step, now: Timestamp) -> Option<Step> {
    let Step::Patch { object, kind, body } = step else { return None };
    let planned = body.pointer("/spec/restartAt")?;
    let waits = plan.steps.iter().flat_map(|step| match step {
        Step::Wait { conditions, .. } => conditions.as_slice(),
        _ => &[],
    });
    // A runbook that sets the field by itself can rely on its value.
    plan.verify.conditions.iter().chain(waits).find(|condition| {
        matches!(condition, Condition::Field { object: of, pointer, equals }
            if of.is_same(object) && pointer == ROLLOUT_RESTARTED && equals == planned)
    })?;
    // The controller keeps the pods of the same second.
    let at = now + SignedDuration::from_secs(1);
    let mut body = body.clone();
    body["spec"]["restartAt"] = at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string().into();
    Some(Step::Patch { object: object.clone(), kind: *kind, body })
}
