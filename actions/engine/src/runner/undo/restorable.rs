//! Reads the object of an undo step, and decides from the run's footprint whether to restore it (G7).

use crate::runner::access::client::ClusterAccess;
use crate::runner::access::read::{ObjectState, read_object_of};
use crate::runner::access::retry::{Retry, Setback};
use crate::runner::layers::due_undo;
use crate::runner::lease::Result;
use crate::runner::records::footprints::{Footprints, object_name};
use cluster::footprint::Comparison;
use cluster::objects::harm::step_loses_data;
use cluster::objects::{can_adopt, has_adopted};
use cluster::readiness;
use model::outcome::UndoObstacle;
use model::{Kind, ObjectRef, Step};
use serde_json::Value;

/// Whether an undo step may restore its object.
pub(crate) enum RestoreCheck {
    /// Nobody else has changed the run's fields, so this step may restore them.
    AsLeftByRun(Value, Box<Step>),
    /// Later requests have taken all the run's fields.
    TakenOver,
    Missing,
    /// Somebody else has already done what the undo step does.
    Restored,
    NotChangedByRun,
    /// The fields have their old values again. Unlike `Restored`, this is no completed undo step.
    HasOldValues,
    /// The undo step would lose data, for example by deleting a volume claim.
    MayHaveData,
    /// Somebody else has changed the run's fields.
    Changed(UndoObstacle),
    /// Like `Changed`, and a part of a temporary change or a drill may remain (G6).
    ChangedInPart(UndoObstacle),
    /// Petrel cannot undo the change, for this reason.
    Stuck(UndoObstacle),
}

/// Reads the object of an undo step, and checks whether the step may restore it.
pub(crate) async fn check_restorable(
    access: &ClusterAccess<'_>,
    footprints: Footprints<'_>,
    undo: &Step,
    is_planned_end: bool,
) -> Result<RestoreCheck> {
    let Some(object) = undo.object() else { return Ok(RestoreCheck::Missing) };
    let name = object_name(undo);
    let seen = match read_object_of(access, undo).await? {
        ObjectState::Object(seen) => seen,
        ObjectState::Missing => return Ok(RestoreCheck::Missing),
        ObjectState::Unreadable(why) => {
            return Ok(RestoreCheck::Stuck(UndoObstacle::Unreadable { object: name, error: why }));
        }
    };
    let run = (footprints.request, footprints.history.plan);
    let Some(undo) = Box::pin(due_undo(access.lease, run, undo, &seen, is_planned_end)).await? else {
        return Ok(RestoreCheck::TakenOver);
    };
    let undo = &*undo;
    let Some(comparison) = footprints.compare_for_undo(undo, &seen) else {
        return Ok(RestoreCheck::NotChangedByRun);
    };
    Ok(match comparison {
        // The object is already being deleted, for example by the runbook's cleanup.
        _ if step_loses_data(undo, &seen) && readiness::is_terminating(&seen) => RestoreCheck::Restored,
        _ if step_loses_data(undo, &seen) => RestoreCheck::MayHaveData,
        Comparison::Intact if matches!(undo, Step::Delete { .. }) && can_adopt(&object.kind) => {
            Box::pin(check_new_workload(access, undo, object, seen)).await?
        }
        Comparison::Intact => RestoreCheck::AsLeftByRun(seen, Box::new(undo.clone())),
        // People uncordon a node to stop its drain.
        Comparison::Restored if object.kind == Kind::Node && !access.must_undo() => RestoreCheck::Restored,
        Comparison::Restored => RestoreCheck::HasOldValues,
        Comparison::Gone => RestoreCheck::Missing,
        Comparison::Foreign(fields) => {
            let why = UndoObstacle::ChangedByOthers {
                object: name,
                fields: fields.to_string(),
                may_remain: fields.may_remain,
            };
            match fields.may_remain && access.must_undo() {
                true => RestoreCheck::ChangedInPart(why),
                false => RestoreCheck::Changed(why),
            }
        }
    })
}

/// Checks that a new workload has adopted no pods that its plan did not foresee.
async fn check_new_workload(
    access: &ClusterAccess<'_>,
    undo: &Step,
    object: &ObjectRef,
    seen: Value,
) -> Result<RestoreCheck> {
    let mut retry = Retry::new(access);
    loop {
        let error = match has_adopted(&access.cluster, object, &seen).await {
            Ok(false) => return Ok(RestoreCheck::AsLeftByRun(seen, Box::new(undo.clone()))),
            Ok(true) => None,
            Err(error) if access.may_retry(&error, retry.began) && !retry.is_over() => {
                retry.wait(access, Setback::Outage).await?;
                continue;
            }
            Err(error) => Some(error.to_string()),
        };
        let object = format!("{} {}", object.kind, object.name);
        return Ok(RestoreCheck::Stuck(UndoObstacle::MayHaveAdopted { object, error }));
    }
}
