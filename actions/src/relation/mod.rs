//! Decides what two requests have to do with each other. Does no I/O.
//!
//! Once a temporary change is in the cluster, [`model::Layers`] say whose value is due. So it conflicts
//! with nothing, unless it comes from a runbook or meets `prepare`.

mod correction;
mod fields;
mod obsolete;
mod order;
#[cfg(test)]
mod tests;

pub use correction::{
    corrects_successes_since, has_raised_maximum, is_later, is_taken_back, may_be_corrected, yields_target,
};
pub use obsolete::{Replanned, can_make_obsolete, may_be_obsolete, why_obsolete};
pub use order::{
    approved_at, is_later_command, is_newer_break_glass, is_other_rebuild, overwrites_since, runs_at_once,
};

use cluster::footprint::FieldPath;
use correction::{is_repetition, may_correct};
use fields::write_the_same;
use jiff::SignedDuration;
use ledger::{Relation, RequestView};
use model::{
    Ask, LayerKind, MaskedEffect, MaskedPlan, ObjectRef, Phase, Plan, Request, RequestState, Step, StepState,
    Timing, UndoWhen, action_name,
};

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
