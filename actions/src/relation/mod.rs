//! Decides what two requests have to do with each other. Does no I/O.
//!
//! Once a temporary change is in the cluster, [`model::Layers`] say whose value is due. So it conflicts
//! with nothing, unless it comes from a runbook or meets `prepare`.

mod fields;
#[cfg(test)]
mod tests;

pub use fields::may_overwrite;

use cluster::footprint::FieldPath;
use fields::write_the_same;
use jiff::SignedDuration;
use ledger::{Relation, RequestView};
use model::{
    Ask, LayerKind, MaskedEffect, MaskedPlan, ObjectRef, Phase, Plan, Request, RequestState, Step, StepState,
    Timing, UndoWhen, action_name,
};
use serde_json::Value;

/// Pairs of actions that set one field to its two values.
const OPPOSITES: [[&str; 2]; 2] = [[action_name::PAUSE, action_name::RESUME], ["cordon", "uncordon"]];
/// Planned starts that differ less than this are the same start, typed twice as `in 2h`.
const SAME_START: SignedDuration = SignedDuration::from_mins(2);

/// Returns what `newer` has to do with the open request `older`. `is_by_person` says that a person
/// has typed `newer`. Machines correct nothing, because many jobs share one name.
pub fn relation(newer: &Request, older: &RequestView, is_by_person: bool) -> Option<Relation> {
    let earlier = &older.request;
    let is_over = earlier.state.is_final() || earlier.cancel.is_some();
    if is_over || is_repetition(&newer.ask, &earlier.ask) || !share_fields(&newer.plan, &earlier.plan) {
        return None;
    }
    let (progress, is_temporary) = (progress(older), earlier.plan.is_temporary());
    let is_in_effect = is_temporary && older.temporary.as_ref().is_some_and(|change| change.until.is_some());
    if is_in_effect || starts_after(&newer.ask, &earlier.ask) && builds_on(earlier) {
        return None;
    }
    if !(is_by_person && may_correct(&newer.ask, &earlier.ask) && covers(&newer.plan, &earlier.plan)) {
        return (!is_temporary || progress == Progress::NotBegun).then_some(Relation::Conflicts);
    }
    Some(match progress {
        Progress::NotBegun => Relation::Replaces,
        // Until the correction can run, the older request must still verify and undo its change. A
        // temporary change can stop at any step, because it always undoes what is left of it.
        _ if can_run(newer) && (is_temporary || progress == Progress::Changed) => Relation::Replaces,
        Progress::Changed | Progress::Changing => Relation::Follows,
    })
}

/// Returns true if both requests have a planned start, and that of `later` comes afterwards.
pub fn starts_after(later: &Ask, earlier: &Ask) -> bool {
    later
        .not_before
        .zip(earlier.not_before)
        .is_some_and(|(one, other)| one.duration_since(other) >= SAME_START)
}

/// Returns true if a request for a later time starts from the values of this one. That holds for the
/// actions that only patch their target or its autoscaler.
pub fn builds_on(earlier: &Request) -> bool {
    let mut changes = earlier.plan.steps.iter().map(AsRef::<Step>::as_ref).filter(|step| step.is_change());
    action_name::is_built_in(&earlier.plan.action)
        && !earlier.plan.flow.policy_per_object
        && !earlier.plan.is_drill()
        && changes.all(|step| matches!(step, Step::Patch { .. } | Step::Suspend { .. }))
}

/// Returns true if the short-lived plan `newer` cannot start while `older` is in effect. The steps of
/// a runbook can compute values and call services, which have no layers. And `prepare` takes the
/// sizes that it finds for the usual ones. With outlines, only compares the objects.
pub fn excludes(newer: &Plan, older: &MaskedPlan, are_outlines: bool) -> bool {
    let is_runbook = |action: &str| !action_name::is_built_in(action);
    let needs_usual_values = newer.action == action_name::PREPARE && older.flow.cap.is_none();
    let matches = if are_outlines { fields::has_same_subject } else { write_the_same };
    // The undo lacks fields that already have the wanted value.
    let ours = || newer.steps.iter().chain(&newer.undo);
    older.is_short_lived()
        && newer.flow.cap.is_none()
        && (is_runbook(&newer.action) || is_runbook(&older.action) || needs_usual_values)
        && older.steps.iter().any(|theirs| ours().any(|ours| matches(ours, theirs.for_display())))
}

/// Returns how a plan holds a field that it writes. A lasting layer ends the older ones.
pub fn layer_kind(plan: &Plan, field: &FieldPath) -> LayerKind {
    match &plan.flow.cap {
        _ if plan.is_drill() => LayerKind::Drill,
        _ if !plan.is_temporary() => LayerKind::Lasting,
        Some(maximum) if field.is_in(maximum) => LayerKind::Cap,
        Some(_) => LayerKind::Lasting,
        None if plan.action == action_name::PREPARE || !action_name::is_built_in(&plan.action) => {
            LayerKind::Part
        }
        None => LayerKind::For,
    }
}

/// Returns true if the change of `other`, which has ended after that of `request`, is the newer one.
/// A temporary change also ends after the request that takes its fields.
pub fn has_come_later(other: &Request, request: &RequestView) -> bool {
    !request.others(Relation::Replaces).chain(request.others(Relation::Overrides)).any(|id| id == other.id)
}

/// The fields that decide how many pods a workload has, in the workload or in its autoscaler.
pub const REPLICAS: [&str; 5] =
    ["replicas", "minReplicas", "maxReplicas", "minReplicaCount", "maxReplicaCount"];

/// Returns true if two plans write a common field. A drill is there to be overwritten.
pub fn share_fields<A, B>(one: &Plan<A>, other: &Plan<B>) -> bool {
    let is_scaling = |effect: &MaskedEffect| {
        effect
            .fields()
            .iter()
            .any(|path| matches!(path.as_slice(), [_, name] if REPLICAS.contains(&name.as_str())))
    };
    let overlap = |ours: &MaskedEffect, theirs: &MaskedEffect| {
        ours.overlaps(theirs) || has_same_subject(ours, theirs) && is_scaling(ours) && is_scaling(theirs)
    };
    one.target.cluster == other.target.cluster
        && !one.is_drill()
        && !other.is_drill()
        && effects(one).any(|ours| effects(other).any(|theirs| overlap(ours, theirs)))
}

/// Returns true if `newer` is about everything that `older` changes. So `scale` does not replace a
/// file or a Helm release that also sets the replicas.
pub fn covers<A: AsRef<Step>, B>(newer: &Plan<A>, older: &Plan<B>) -> bool {
    newer.changed().contains(&older.target.key())
        && effects(older).all(|theirs| effects(newer).any(|ours| has_same_subject(ours, theirs)))
}

fn effects<S>(plan: &Plan<S>) -> impl Iterator<Item = &MaskedEffect> {
    plan.effects.iter().filter(|effect| effect.timing == Timing::Run && effect.object.is_some())
}

/// Returns true if both effects are on one object. An autoscaler stands for its workload.
fn has_same_subject(one: &MaskedEffect, other: &MaskedEffect) -> bool {
    fn subject(effect: &MaskedEffect) -> Option<&ObjectRef> {
        effect.workload.as_ref().or(effect.object.as_ref())
    }
    subject(one).zip(subject(other)).is_some_and(|(one, other)| one.is_same(other))
}

/// Returns true if a request waits neither for votes, nor for its time or the end of a freeze.
fn can_run(request: &Request) -> bool {
    request.state != RequestState::Awaiting
        && request.expires_at.is_none_or(|at| at <= model::approval_ends(request.updated_at))
}

/// How far a request has come with its changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    NotBegun,
    /// A stop could leave the changes, or their undo, half done.
    Changing,
    /// Only the verification is left.
    Changed,
}

pub fn progress(view: &RequestView) -> Progress {
    let plan = &view.request.plan;
    let mut begun = view.steps.iter().filter_map(|record| plan.step(record.phase, record.index));
    let is_single_patch = plan.flow.undo == UndoWhen::Asked
        && matches!(plan.steps.as_slice(), [only] if only.as_ref().object().is_some());
    if !begun.any(|step| step.is_change()) {
        Progress::NotBegun
    } else if view.run.as_ref().is_some_and(|run| run.phase == Phase::Undo) {
        Progress::Changing
    } else if view.request.state == RequestState::Verifying || is_single_patch && !is_writing(view) {
        Progress::Changed
    } else {
        Progress::Changing
    }
}

/// Returns true if a run has sent a change, or is about to, and does not know the result yet.
pub fn is_writing(view: &RequestView) -> bool {
    let open = view.steps.iter().filter(|record| record.state == StepState::Intended);
    open.filter_map(|record| view.request.plan.step(record.phase, record.index)).any(|step| step.is_change())
}

/// Returns true if both ask for the same change. Two of `scale +1` add up, and two of `restart`
/// do not contradict each other.
pub fn is_repetition(one: &Ask, other: &Ask) -> bool {
    one.target == other.target && one.is_same_change(other)
}

/// Returns true if one person has made both requests, for the same time.
pub fn may_correct(newer: &Ask, older: &Ask) -> bool {
    let has_same_start = match (newer.not_before, older.not_before) {
        (Some(one), Some(other)) => one.duration_since(other).abs() < SAME_START,
        (one, other) => one == other,
    };
    newer.person == older.person && !newer.actor.is_agent() && !older.actor.is_agent() && has_same_start
}

/// Returns true if `newer` is `older` with other values. Use this only for a command that asks for
/// the present state, and so has no effects to compare.
pub fn has_only_other_values(newer: &Ask, older: &Ask) -> bool {
    let actions = [newer.action.as_str(), older.action.as_str()];
    let are_opposite = OPPOSITES.iter().any(|pair| pair.iter().all(|action| actions.contains(action)));
    let is_in_older = |(name, value): (&String, &Value)| match (value, &older.parameters[name]) {
        (Value::Object(ours), Value::Object(theirs)) => ours.keys().any(|key| theirs.contains_key(key)),
        (ours, theirs) if name == "container" => ours == theirs,
        (_, theirs) => !theirs.is_null(),
    };
    newer.target == older.target
        && (are_opposite || actions[0] == actions[1])
        && newer.parameters.as_object().into_iter().flatten().all(is_in_older)
}

/// Returns true if a plan only patches its target, for good. Planning it again is cheap, and needs
/// no secret parameter.
pub fn is_lasting_patch(plan: &MaskedPlan) -> bool {
    let mut changes = plan.steps.iter().map(AsRef::<Step>::as_ref).filter(|step| step.is_change());
    action_name::is_built_in(&plan.action)
        && !plan.flow.policy_per_object
        && plan.flow.undo != UndoWhen::Always
        && !plan.is_drill()
        && changes.all(|step| matches!(step, Step::Patch { .. }))
}

/// Returns true if `waiting` asks for exactly the change of `done`.
pub fn is_superseded(waiting: &Request, done: &Request) -> bool {
    let plan = &waiting.plan;
    may_cancel(waiting, done)
        && plan.action == done.plan.action
        && plan.parameters == done.plan.parameters
        && plan.steps == done.plan.steps
}

/// Returns true if `waiting` has the target of `done`, is not automatic and has no planned start.
pub fn may_cancel(waiting: &Request, done: &Request) -> bool {
    let ask = &waiting.ask;
    // Leave requests of healing rules and schedules alone. They withdraw their own requests, and
    // would mistake a cancellation for a person's refusal.
    let is_automatic = ask.actor.is_alert() || matches!(ask.actor.kind(), "schedule" | "forecast");
    !is_automatic && ask.not_before.is_none() && waiting.plan.target == done.plan.target
}
