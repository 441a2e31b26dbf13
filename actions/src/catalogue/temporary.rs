//! `--for 2h` makes the change of an action temporary.
//! Petrel reverts the change after this time, or when somebody ends it earlier.

use super::action::{Action, PlanContext, PlanError};
use super::parameter::{Parameter, ValueKind};
use cluster::gitops;
use cluster::gitops::PauseError;
use model::{Condition, Flow, Note, Plan, Step, UndoWhen, Verify};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;
use text::duration::duration;

const LASTS: ValueKind = ValueKind::Duration(Duration::from_secs(1)..=Duration::from_secs(7 * 86_400));

/// How long `scale` holds an autoscaler down, so that the next peak does not find it stuck.
const CAP_LASTS_S: u32 = 3600;

/// The cap of a plan whose whole change of an autoscaler ends.
pub(super) const BOTH_BOUNDS: &str = "/spec";

pub const TEMPORARY: Parameter = Parameter::option(
    "for",
    LASTS,
    "Undo the change after this time, such as 2h. Pauses Argo CD or Flux meanwhile",
);

/// Returns the seconds of the parameter [`TEMPORARY`], if a request has it.
pub fn time_limit_s(parameters: &Value) -> Option<u32> {
    #[derive(Deserialize)]
    struct TimeLimit {
        for_s: Option<u32>,
    }
    TimeLimit::deserialize(parameters).ok()?.for_s
}

/// Returns the parameters of an action with a time limit (`--for`).
/// Returns `None` if the action cannot be temporary, or already is.
pub fn temporarily(action: &dyn Action, parameters: &Value, lasts_s: u64) -> Option<Value> {
    let can = action.definition().parameters.iter().any(|one| one.help == TEMPORARY.help);
    let mut parameters = parameters.clone();
    (can && time_limit_s(&parameters).is_none()).then(|| {
        parameters[TEMPORARY.key()] = lasts_s.into();
        parameters
    })
}

/// Makes a plan temporary if it has the parameter [`TEMPORARY`].
/// The plan then pauses GitOps tools, makes and verifies the change, waits, and reverts everything.
pub async fn apply_time_limit(context: PlanContext<'_>, plan: Plan) -> Result<Plan, PlanError> {
    let Some(lasts_s) = time_limit_s(context.parameters) else {
        return Ok(plan);
    };
    super::loss::check_temporary(&plan.blast)?;
    let paused = gitops::to_pause(context.cluster, &plan, context.request).await;
    let paused = paused.map_err(|error| match error {
        PauseError::Impossible(why) => PlanError::Invalid(why),
        PauseError::Unavailable(why) => PlanError::Unavailable(why),
    })?;
    Ok(limited(plan, lasts_s, paused))
}

/// Lets the cap of a plan end, if the plan has one. The rest of its change lasts, unless Argo CD or
/// Flux would revert it. Then the tool is paused, and the whole change ends.
pub(super) async fn end_cap(context: PlanContext<'_>, mut plan: Plan) -> Result<Plan, PlanError> {
    if plan.flow.cap.is_none() {
        return Ok(plan);
    }
    let paused = match gitops::to_pause(context.cluster, &plan, context.request).await {
        Ok(paused) => paused,
        // Nobody has asked for a pause, so the plan only warns of the revert.
        Err(PauseError::Impossible(_)) => None,
        Err(PauseError::Unavailable(why)) => return Err(PlanError::Unavailable(why)),
    };
    if plan.flow.cap.take_if(|cap| paused.is_some() || cap.as_str() == BOTH_BOUNDS).is_some() {
        plan.blast.notes.retain(|note| !matches!(note, Note::MinimumStays { .. }));
    }
    plan.blast.notes.insert(0, if plan.flow.cap.is_some() { Note::CapEnds } else { Note::BoundsEnd });
    Ok(limited(plan, CAP_LASTS_S, paused))
}

fn limited(plan: Plan, lasts_s: u32, paused: Option<Step>) -> Plan {
    let pause = paused.iter().cloned();
    let wait = |conditions, within_s| Step::Wait { conditions, within_s };
    let mut blast = plan.blast;
    if let Some(Step::Suspend { owner, cluster }) = &paused {
        // Do not name the other cluster, which the policy may hide from the reader (G13).
        blast.notes.push(Note::SyncPaused { owner: owner.clone(), is_elsewhere: cluster.is_some() });
        blast.in_manifests = true;
    }
    let Verify { conditions, within_s } = plan.verify;
    let until = Condition::Live { until: None, fails: None, show: None };
    Plan {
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
    }
}
