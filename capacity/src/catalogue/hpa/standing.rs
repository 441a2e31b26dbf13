//! Finds the autoscaler of a workload, its standing plan, and the way back.

use actions::catalogue::change::merge_patch;
use actions::catalogue::prelude::*;
use cluster::views::{PlanMark, Scaler, WithJson};
use model::{PodPlan, PreviousScaling, StandingPlan};

/// A proposal with a daily schedule has left these annotations: the `spec` before it, or `null` for
/// a new HPA, and its minimums.
const PREVIOUS_SPEC: &str = "petrel.dev/previous-hpa";
const SCHEDULE: &str = "petrel.dev/floors";

/// Returns the HPA or the ScaledObject of a workload.
pub(super) async fn find_scaler(subject: &LiveTarget) -> Result<Option<WithJson<Scaler>>> {
    match subject.autoscalers().await?.complete()?.as_slice() {
        [owner] => Ok(Some(Scaler::of(&subject.cluster, owner).await?)),
        [] => Ok(None),
        _ => Err(PlanError::Invalid(format!(
            "{} has several HPAs, and Kubernetes ignores them all; delete all but one",
            subject.kind_and_name()
        ))),
    }
}

/// Returns the standing plan that moves this autoscaler.
pub(super) async fn active_plan(
    context: &PlanContext<'_>,
    subject: &LiveTarget,
    scaler: &Scaler,
) -> Result<Option<PodPlan>> {
    let Some((ledger, mark)) = context.ledger.zip(PlanMark::of(scaler)) else { return Ok(None) };
    let plan = ledger.standing().of_workload(&subject.target).await?.and_then(StandingPlan::of_pods);
    Ok(plan.filter(|plan| plan.request == mark.request))
}

/// Returns how the workload scaled before Petrel's first plan, or `None` if it has had none.
pub(super) fn way_back(
    subject: &LiveTarget,
    scaler: &WithJson<Scaler>,
    plan: Option<&PodPlan>,
) -> Option<PreviousScaling> {
    let before_schedule = || {
        let spec: Value = serde_json::from_str(scaler.annotation(PREVIOUS_SPEC)?).ok()?;
        if spec.is_null() {
            return Some(PreviousScaling::Fixed(subject.replicas()));
        }
        let before = WithJson::<Scaler>::read(&json!({"spec": spec})).ok()?;
        Some(PreviousScaling::Autoscaler(before.setting()))
    };
    plan.map(|plan| plan.state.previous)
        .or_else(|| Some(PlanMark::of(scaler)?.previous))
        .or_else(before_schedule)
}

/// Returns the merge patch that gives an autoscaler this `spec` and this mark.
pub fn marked_patch(scaler: &WithJson<Scaler>, spec: &Value, mark: Option<PlanMark>) -> Value {
    let present = [PlanMark::ANNOTATION, PREVIOUS_SPEC, SCHEDULE].into_iter();
    let present = present.filter(|name| scaler.annotation(name).is_some());
    let mut annotations = Value::Object(present.map(|name| (name.to_string(), Value::Null)).collect());
    if let Some(mark) = mark {
        annotations[PlanMark::ANNOTATION] = mark.text().into();
    }
    json!({"metadata": {"annotations": annotations}, "spec": merge_patch(scaler.spec(), spec)})
}

/// Returns a text such as `2 to 20 pods at 70 % CPU`.
pub fn scaling_in_words(scaling: &PreviousScaling) -> String {
    match scaling {
        PreviousScaling::Fixed(replicas) => format!("{} regardless of load", pods(*replicas)),
        PreviousScaling::Autoscaler(setting) => {
            let target = setting.target.map(|percent| format!(" at {percent} % CPU")).unwrap_or_default();
            format!("{} to {}{target}", setting.min, pods(setting.max))
        }
    }
}
