//! Records the patches of a run as [`model::Layers`], and asks these what its undo must write (G6).

use super::lease::{Result, RunLease};
use actions::catalogue::change::way_back;
use actions::relation::layer_kind;
use cluster::footprint::{add_layers, due_without, fit_undo, patched};
use model::{
    Claim, FieldName, Layer, LayeredObject, PatchKind, Plan, RequestId, Step, action_name, has_placeholder,
};
use serde_json::Value;
use std::borrow::Cow;

/// Adds the layers of a step before its write. `live` is its object.
pub(crate) async fn add(
    lease: &RunLease,
    claim: &Claim,
    index: u32,
    step: &Step,
    live: &Value,
) -> Result<()> {
    let (plan, request) = (&claim.plan, claim.request.id);
    let Some(object) = step.object().filter(|_| has_layers(plan, step)) else { return Ok(()) };
    let own_undo = plan.own_undo();
    let inherited = plan.undo.iter().find(|undo| undo.has_same_target(step) && !own_undo.contains(undo));
    let add = |layered: &mut LayeredObject| {
        let known = Vec::from_iter(layered.active().map(|(name, _)| name.clone()));
        add_layers(layered, step, inherited, live, |path, value| {
            // Without other layers, the cluster itself has the lasting value.
            let is_needed = plan.is_short_lived() || known.contains(&FieldName::from(path));
            is_needed.then(|| Layer::new(request, index, layer_kind(plan, path), value))
        });
    };
    lease.write(|| lease.ledger.layers().change(lease.fence(), &plan.target.cluster, object, &add)).await
}

/// Returns true for a patch whose values are known before it is sent. A drill's JSON patch adds
/// a route to a list, in which the routes of other drills stay.
fn has_layers(plan: &Plan, step: &Step) -> bool {
    let Step::Patch { kind, .. } = step else { return false };
    let is_computed = |step: &Step| matches!(step, Step::Patch { body, .. } if has_placeholder(body));
    let mut both_ways = plan.undo.iter().filter(|undo| undo.has_same_target(step)).chain([step]);
    plan.has_layers()
        && !(plan.is_drill() && *kind == PatchKind::Json)
        && (action_name::is_built_in(&plan.action) || !both_ways.any(is_computed))
}

/// Returns the step that gives `live` the values which are due without this run, in place of the
/// plan's step `undo`. Returns `None` if other requests have taken all its fields. At the planned end,
/// the lasting part of the change stays.
pub(crate) async fn due_undo<'s>(
    lease: &RunLease,
    (request, plan): (RequestId, &Plan),
    undo: &'s Step,
    live: &Value,
    is_planned_end: bool,
) -> Result<Option<Cow<'s, Step>>> {
    let (Step::Patch { object, kind, .. }, true) = (undo, plan.has_layers()) else {
        return Ok(Some(Cow::Borrowed(undo)));
    };
    let read = || lease.ledger.layers().of(&plan.target.cluster, object.namespace.as_deref());
    let all = lease.write(read).await?;
    let Some(layered) = LayeredObject::find(&all, object) else { return Ok(Some(Cow::Borrowed(undo))) };
    let rest = plan.undo.iter().skip_while(|step| *step != undo).filter(|step| step.has_same_target(undo));
    let planned = rest.fold(live.clone(), |object, step| patched(&fit_undo(step, &object), &object));
    let due = due_without(layered, request, is_planned_end, (live, &planned), lease.now());
    let kind = if *kind == PatchKind::Strategic { *kind } else { PatchKind::Merge };
    Ok(match due.leaves_all {
        true => None,
        false if due.object == planned && due.left.is_empty() => Some(Cow::Borrowed(undo)),
        false => Some(Cow::Owned(Step::Patch {
            object: object.clone(),
            kind,
            body: way_back(kind, live, &due.object),
        })),
    })
}
