//! `--for 2h` makes the change of an action temporary.
//! Petrel reverts the change after this time, or when somebody ends it earlier.

use super::action::{Action, PlanContext, PlanError};
use super::parameter::{Kind, Parameter};
use crate::gitops;
use crate::objects::duration;
use ledger::{Condition, Flow, Plan, Request, RequestFilter, RequestState, Step, UndoWhen, Verify};
use serde_json::Value;
use std::time::Duration;

const LASTS: Kind = Kind::Duration(Duration::from_secs(1)..=Duration::from_secs(7 * 86_400));
/// Maximum number of running requests that Petrel compares with a new temporary change.
const MAX_RUNNING: u32 = 1_000;

pub const TEMPORARY: Parameter = Parameter::option(
    "for",
    LASTS,
    "Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile",
);

/// Returns the parameters of an action with a time limit (`--for`).
/// Returns `None` if the action cannot be temporary, or already is.
pub fn temporarily(action: &dyn Action, parameters: &Value, lasts_s: u64) -> Option<Value> {
    let can = action.definition().parameters.iter().any(|one| one.help == TEMPORARY.help);
    let mut parameters = parameters.clone();
    (can && parameters["for_s"].is_null()).then(|| {
        parameters["for_s"] = lasts_s.into();
        parameters
    })
}

/// Makes a plan temporary if it has the parameter [`TEMPORARY`].
/// The plan then pauses GitOps tools, makes and verifies the change, waits, and reverts everything.
pub async fn apply_time_limit(context: PlanContext<'_>, plan: Plan) -> Result<Plan, PlanError> {
    let Some(lasts_s) = context.parameters["for_s"].as_u64().and_then(|time| u32::try_from(time).ok()) else {
        return Ok(plan);
    };
    super::loss::check_temporary(&plan.blast).map_err(PlanError::Invalid)?;
    check_overlap(&context, &plan).await?;
    let paused = gitops::to_pause(context.cluster, &plan, context.request).await;
    let paused = paused.map_err(PlanError::Invalid)?;
    let pause = paused.iter().map(|owner| Step::Suspend { owner: owner.clone() });
    let wait = |conditions, within_s| Step::Wait { conditions, within_s };
    let mut blast = plan.blast;
    if let Some(owner) = &paused {
        blast.notes.push(format!("the sync of {} {} is paused meanwhile", owner.kind, owner.name));
        blast.in_manifests = true;
    }
    let Verify { conditions, within_s } = plan.verify;
    let until = Condition::Live { until: None, fails: None, show: None };
    Ok(Plan {
        summary: format!("{}, for {}", plan.summary, duration(lasts_s.into())),
        steps: pause
            .clone()
            .chain(plan.steps)
            .chain([wait(conditions, within_s), wait(vec![until], lasts_s)])
            .collect(),
        undo: plan.undo.into_iter().chain(pause).collect(),
        flow: Flow { undo: UndoWhen::Always, ..plan.flow },
        verify: Verify { conditions: Vec::new(), within_s },
        blast,
        ..plan
    })
}

/// Returns the other requests that are running on the target.
pub(super) async fn running(context: &PlanContext<'_>) -> Result<Vec<Request>, PlanError> {
    let Some(ledger) = context.ledger else { return Ok(Vec::new()) };
    Ok(ledger.running_beside(context.request, context.target).await?)
}

/// Returns the temporary changes of the target that other requests have made, and not yet undone.
pub async fn in_effect(context: &PlanContext<'_>) -> Result<Vec<Request>, PlanError> {
    let mut others = running(context).await?;
    others.retain(|other| other.plan.flow.undo == UndoWhen::Always);
    Ok(others)
}

/// Fails if a drill is running, or if another temporary change affects the same fields. At its end,
/// the new change would restore their temporary values, and so make them permanent.
pub(crate) async fn check_overlap(context: &PlanContext<'_>, plan: &Plan) -> Result<(), PlanError> {
    if let Some(drill) = running(context).await?.iter().find(|other| other.plan.is_drill()) {
        return Err(PlanError::Occupied(format!(
            "drill {} is running, and the end of a temporary change could bring its fault back; wait for the drill, or leave out --for",
            drill.id.short()
        )));
    }
    let Some(ledger) = context.ledger else { return Ok(()) };
    // Read the requests for all targets, because runbooks also change other objects.
    let states = vec![RequestState::Running, RequestState::Verifying];
    let cluster = Some(context.target.cluster.clone());
    let filter = RequestFilter { states, cluster, limit: MAX_RUNNING, ..RequestFilter::default() };
    let running = ledger.requests(&filter).await?;
    let overlaps = |other: &&Request| {
        let mut theirs = other.plan.steps.iter().map(|step| step.for_display());
        other.id != context.request
            && (other.plan.flow.undo == UndoWhen::Always || other.plan.is_drill())
            && theirs.any(|theirs| plan.undo.iter().any(|undo| write_the_same(undo, theirs)))
    };
    let Some(other) = running.iter().find(overlaps) else { return Ok(()) };
    Err(PlanError::Occupied(format!(
        "request {0} has already changed this temporarily; end it first with `cancel {0}`",
        other.id.short()
    )))
}

/// Returns true if two steps may write the same field of an object or a service.
fn write_the_same(one: &Step, other: &Step) -> bool {
    match (one, other) {
        (
            Step::Patch { object, body, .. } | Step::Subresource { object, body, .. },
            Step::Patch { object: their_object, body: theirs, .. }
            | Step::Subresource { object: their_object, body: theirs, .. },
        ) => object.is_same(their_object) && share_a_field(body, theirs),
        (Step::Http { address, body, .. }, Step::Http { address: their_address, body: theirs, .. }) => {
            one.is_change() && other.is_change() && address == their_address && share_a_field(body, theirs)
        }
        _ => false,
    }
}

/// Returns true if two patches write the same field. Items of lists are matched by their names.
fn share_a_field(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => one.iter().any(|(name, value)| {
            name != "name"
                && !name.starts_with('$')
                && other.get(name).is_some_and(|other| share_a_field(value, other))
        }),
        (Value::Array(one), Value::Array(other)) => one.iter().any(|item| {
            other.iter().any(|other| item["name"] == other["name"] && share_a_field(item, other))
        }),
        _ => true,
    }
}
