//! Plans a change of the HPA or ScaledObject that owns the replicas of a workload.

use crate::catalogue::prelude::*;
use crate::catalogue::{correction, loss};
use cluster::views::{ReplicaOwner, ReplicaRange, Replicas, Scaler, WithJson};
use model::Request;

/// Returns a text such as `2 to 10 replicas`.
pub fn range_in_words(ReplicaRange { min, max }: ReplicaRange) -> String {
    match (min, max) {
        (1, 1) => "1 replica".into(),
        _ if min == max => format!("{min} replicas"),
        _ => format!("{min} to {max} replicas"),
    }
}

/// Returns the bounds of an autoscaler before the corrected requests that `counts` selects, and the
/// first of these requests. Returns `None` if they have not changed the autoscaler.
pub fn before_correction<'a>(
    context: PlanContext<'a>,
    scaler: &WithJson<Scaler>,
    counts: impl Fn(&Request) -> bool,
) -> Option<(ReplicaRange, &'a Request)> {
    let before = correction::before(context, &scaler.reference(), &scaler.json, counts)?;
    Some((Scaler::read(&before.object).ok()?.range, before.first))
}

/// A change of the autoscaler of `subject`.
pub struct ScalerChange<'a> {
    pub subject: &'a LiveTarget,
    pub scaler: &'a WithJson<Scaler>,
    /// A merge patch.
    pub patch: Value,
    pub summary: String,
    /// The impact and the risk of the replicas that the autoscaler sets at once.
    pub blast: BlastRadius,
    pub risk: Risk,
}

impl ScalerChange<'_> {
    /// Returns the plan. It verifies that the workload follows, unless the autoscaler is inactive.
    pub async fn plan(self, context: PlanContext<'_>) -> Result<Plan> {
        let ScalerChange { subject, scaler, patch, summary, mut blast, mut risk } = self;
        let changed = subject.beside(scaler.json.clone());
        let draft = Draft::new(&changed, PatchKind::Merge, patch).await?;
        let after = Scaler::read(&draft.after).map_err(|why| PlanError::Invalid(why.to_string()))?;
        let (title, ReplicaRange { min, max }) = (scaler.title(), after.range);
        if max < scaler.range.max {
            blast.notes.push(format!("{title} can no longer scale above {max}, also under high load"));
        }
        if let Some(warning) = loss::record_autoscaler_loss(&subject.object, &mut blast)
            && (max < scaler.range.max || min < scaler.range.min || after.range == scaler.range)
        {
            blast.demand_approval(warning);
            risk = Risk::High;
        }
        let object = subject.reference.clone();
        let mut conditions = Vec::new();
        if let Some(count) = after.held_at.filter(|_| after.held_at != scaler.held_at) {
            blast.notes.push(takes_over_later(scaler));
            if blast.was_failing {
                let pointer = Replicas::POINTER.into();
                conditions.push(Condition::Field { object, pointer, equals: count.into() });
            } else {
                conditions.push(Condition::ReplicasWithin { object: object.clone(), min: count, max: count });
                conditions.push(Condition::NotCrashLooping { object });
            }
        } else if scaler.is_paused {
            blast.notes.push(format!("{title} is paused, so the change has no effect until it is resumed"));
        } else if subject.replicas() == 0 && !scaler.starts_stopped_workload() {
            blast.notes.push(format!("{title} is inactive while there are 0 replicas"));
        } else if !blast.was_failing {
            conditions.push(Condition::ReplicasWithin {
                object: object.clone(),
                min: after.idle.unwrap_or(min),
                max,
            });
            conditions.push(Condition::NotCrashLooping { object });
        }
        let within_s = subject.rollout_within_s(blast.pods);
        let draft = Draft { summary, blast, risk: Some(risk), conditions, within_s, ..draft };
        let mut plan = draft.plan(context, &changed)?;
        warn_of_one_way_pause(scaler, &mut plan);
        Ok(plan)
    }
}

/// Warns once if somebody has paused the scaling in one direction, which new bounds overrule.
pub fn warn_of_one_way_pause(scaler: &Scaler, plan: &mut Plan) {
    let pauses = [(scaler.pauses_scale_out(), "out", "adds"), (scaler.pauses_scale_in(), "in", "removes")];
    for (_, direction, verb) in pauses.into_iter().filter(|(is_on, ..)| *is_on && !scaler.is_paused) {
        let title = scaler.title();
        let note = format!(
            "{title} has paused scaling {direction}: the load {verb} no pods, but its minimum and maximum apply"
        );
        if !plan.blast.notes.contains(&note) {
            plan.blast.notes.push(note);
        }
        plan.risk = plan.risk.max(Risk::Medium);
    }
}

/// Returns the note for a ScaledObject that does not follow the load at present.
pub fn takes_over_later(scaler: &Scaler) -> String {
    let (title, range) = (scaler.title(), range_in_words(scaler.range));
    match scaler.held_at {
        Some(count) => format!("{title} is paused at {count}, and takes over after the pause, with {range}"),
        None if scaler.is_paused => {
            format!("{title} is paused, and takes over after the pause, with {range}")
        }
        None => format!("{title} has no HPA, and takes over when it is ready, with {range}"),
    }
}

/// Returns why an autoscaler cannot have a minimum of 0.
pub fn why_not_zero(scaler: &Scaler) -> Option<String> {
    let unless = if scaler.is_keda { ", or a trigger other than cpu and memory" } else { "" };
    let why = format!("{} needs a minimum of 1{unless}; `scale` to 0 stops the workload", scaler.title());
    (!scaler.can_start).then_some(why)
}

/// Returns the note for a manifest whose number of replicas has no effect.
pub fn replicas_stay(workload: &ObjectRef, owner: &ReplicaOwner) -> String {
    let (ObjectRef { kind, name, .. }, owner) = (workload, super::owner_in_words(owner));
    format!("{kind} {name} keeps its replicas, because {owner} owns them; change them with `scale`")
}

/// Returns true if a plan of `scale` changes only the bounds of an autoscaler.
pub fn moves_bounds(plan: &Plan) -> bool {
    let changed = plan.steps.iter().find(|step| matches!(step, Step::Patch { .. })).and_then(Step::object);
    plan.action == action_name::SCALE && changed.is_some_and(|object| object.kind != plan.target.kind)
}
