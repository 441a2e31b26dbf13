//! The state from which a plan starts, and to which its undo returns.
//!
//! Nobody wants a temporary value, a typing error or the unverified change of another request back.
//! So the undo of a plan leads to the lasting values from before them.

use super::change::way_back;
use super::planning::describe;
use super::prelude::*;
use super::undo::{check_repeatable, footprint};
use crate::relation::{covers, layer_kind, share_fields};
use cluster::footprint::{self, Comparison, FieldPath, changed_by, differences, fit_undo, patched};
use ledger::{RequestFilter, RequestView};
use model::{
    Correction, LayerKind, LayeredObject, Layers, PodChange, Request, RequestId, RequestState, Target,
};

/// Maximum number of stopped requests that the plan of a break-glass request reads.
const MAX_STOPPED: u32 = 20;

/// What a plan takes for given, apart from the state of the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Premises<'a> {
    /// The request does not wait for other runs, whose changes may be unverified.
    pub is_break_glass: bool,
    /// The plan finds these objects with their lasting values.
    pub without: &'a [LayeredObject],
    /// The patches of the requests that are planned for an earlier time.
    pub after: &'a [Step],
}

impl Premises<'_> {
    /// Returns the premises of a request that is about to run.
    pub fn of(request: &Request) -> Premises<'static> {
        Premises { is_break_glass: request.ask.break_glass, ..Premises::default() }
    }

    /// Returns an object as the plan expects it, and adds the fields that differ to `assumed`.
    pub fn expect(&self, live: Value, assumed: &mut Vec<FieldPath>) -> Value {
        if self.without.is_empty() && self.after.is_empty() {
            return live;
        }
        let reference = ObjectRef::of(&live);
        let layered = LayeredObject::find(self.without, &reference);
        let object = layered.map_or_else(|| live.clone(), |layered| footprint::lasting(layered, &live));
        let own = self.after.iter().filter(|step| step.object().is_some_and(|one| one.is_same(&reference)));
        let object = own.fold(object, |object, step| patched(step, &object));
        assumed.extend(differences(&live, &object));
        object
    }
}

/// Returns the objects of the target's cluster that have layers when the plan starts.
pub(super) async fn layers(context: PlanContext<'_>) -> Result<Vec<LayeredObject>> {
    let Some(ledger) = context.ledger else { return Ok(Vec::new()) };
    let mut all = ledger.layers().of(&context.target.cluster, None).await?;
    all.retain(|one| {
        one.active().next().is_some() && LayeredObject::find(context.premises.without, &one.object).is_none()
    });
    Ok(all)
}

/// Takes the changes of lasting requests out of an object, newest first. A change that somebody else
/// has overwritten stays as it is now.
pub(super) fn without<'a>(
    context: PlanContext<'_>,
    requests: impl IntoIterator<Item = &'a RequestView>,
    reference: &ObjectRef,
    mut object: Value,
) -> Value {
    let Some(keys) = context.ledger.map(|ledger| ledger.keys()) else { return object };
    for older in requests.into_iter().filter(|older| !older.request.plan.is_short_lived()) {
        let found = footprint(older, reference).map(|written| written.compare(keys, Some(&object)));
        let steps = older.request.plan.undo.iter().map(|step| step.for_display());
        for step in steps.filter(|_| found == Some(Comparison::Intact)) {
            let is_own = matches!(step, Step::Patch { object, .. } if object.is_same(reference));
            if is_own && check_repeatable(step).is_ok() {
                object = patched(&fit_undo(step, &object), &object);
            }
        }
    }
    object
}

/// Notes in a plan which requests it corrects and which layers it meets, and leads its undo to the
/// lasting values from before them.
pub(super) async fn rebase(
    context: PlanContext<'_>,
    layers: &[LayeredObject],
    mut plan: Plan,
) -> Result<Plan> {
    // The plan of a release knows its earlier revision itself.
    if plan.flow.corrects.is_some() {
        return Ok(plan);
    }
    let is_corrected =
        |older: &&RequestView| share_fields(&plan, &older.request.plan) && covers(&plan, &older.request.plan);
    let mut corrected = Vec::from_iter(context.corrects.iter().filter(is_corrected));
    let requests = Vec::from_iter(corrected.iter().map(|older| older.request.id));
    // Who asks for still more pods needs those of the earlier request.
    corrected.retain(|older| [plan.blast.change, older.request.plan.blast.change] != [PodChange::Added; 2]);
    let (mut own_undo, steps) = (plan.undo.clone(), plan.steps.clone());
    let mut is_rebased = !requests.is_empty();
    for step in &steps {
        let Step::Patch { object, kind: change_kind, body: change } = step else { continue };
        let layered = LayeredObject::find(layers, object);
        let unverified = Box::pin(unverified(context, object)).await?;
        if layered.is_none() && corrected.is_empty() && unverified.is_empty() {
            continue;
        }
        let Some(live) = context.cluster.find(object).await? else { continue };
        let mut assumed = Vec::new();
        let live = context.premises.expect(live, &mut assumed);
        let mut origin = live.clone();
        let named = layered.map(|layered| footprint::named_by(layered, step, &live)).unwrap_or_default();
        if let Some(layered) = layered {
            let lasting = footprint::lasting_without(layered, &requests, &live);
            named.iter().for_each(|(path, _)| path.copy(&lasting, &mut origin));
        }
        let notes = Box::pin(layer_notes(context, &plan, object, &named, &requests)).await?;
        super::effect::add_missing(&mut plan.blast.notes, notes);
        plan.flow.is_above_layers |= !named.is_empty();
        let is_alone =
            steps.iter().filter(|one| one.is_change() && one.object() == Some(object)).count() == 1;
        let index = own_undo.iter().position(|undo| undo.object() == Some(object));
        let Some(index) = index.filter(|_| is_alone && *change_kind != PatchKind::Json) else { continue };
        let Step::Patch { kind: kind @ (PatchKind::Merge | PatchKind::Strategic), body: planned, .. } =
            own_undo[index].clone()
        else {
            continue;
        };
        let verified = without(context, &unverified, object, origin.clone());
        changed_by(step, &live).iter().for_each(|path| path.copy(&verified, &mut origin));
        let uncorrected = origin.clone();
        let origin = without(context, corrected.iter().copied(), object, origin);
        if origin == live || model::has_placeholder(change) {
            continue;
        }
        let first =
            corrected.iter().rfind(|older| origin != uncorrected && footprint(older, object).is_some());
        super::effect::add_missing(
            &mut plan.blast.notes,
            Vec::from_iter(first.map(|older| Note::Corrects { request: older.request.id })),
        );
        let subject = LiveTarget {
            assumed,
            ..LiveTarget::new(context.cluster, object.clone(), live, context.target.clone())
        };
        let after = subject.dry_run(*change_kind, change).await?;
        let body = way_back(kind, &after, &origin);
        replace_in_prior(&mut plan.prior, &planned, &body);
        let patch = |body| Step::Patch { object: object.clone(), kind, body };
        (plan.undo[index], own_undo[index]) = (patch(body), patch(way_back(kind, &after, &subject.object)));
        is_rebased = true;
    }
    if is_rebased {
        plan.flow.corrects = Some(Box::new(Correction { requests, own_undo }));
    }
    if is_rebased || plan.flow.is_above_layers {
        // Without a version, the runner plans again, and so sees how far the other requests have come.
        plan.resource_version.clear();
    }
    Ok(plan)
}

/// For a break-glass request, returns the runs that are changing an object, and those that have stopped
/// since the request was made.
async fn unverified(context: PlanContext<'_>, object: &ObjectRef) -> Result<Vec<RequestView>> {
    let Some(ledger) = context.ledger.filter(|_| context.premises.is_break_glass) else {
        return Ok(Vec::new());
    };
    let target =
        Target::new(&context.target.cluster, object.namespace.as_deref(), &object.kind, &object.name);
    let stopped = RequestFilter {
        states: vec![RequestState::Cancelled, RequestState::Failed, RequestState::Unknown],
        cluster: Some(target.cluster.clone()),
        updated_after: Some(context.at),
        limit: MAX_STOPPED,
        ..RequestFilter::default()
    };
    let mut others = ledger.requests().running_beside(context.request, &target).await?;
    others.extend(ledger.requests().list(&stopped).await?);
    Ok(ledger.requests().views(&Vec::from_iter(others.iter().map(|other| other.id))).await?)
}

/// Says what a plan does to the temporary changes in the fields of one object that it has `named`.
async fn layer_notes(
    context: PlanContext<'_>,
    plan: &Plan,
    object: &ObjectRef,
    named: &[(FieldPath, &Layers)],
    corrected: &[RequestId],
) -> Result<Vec<Note>> {
    let Some(ledger) = context.ledger else { return Ok(Vec::new()) };
    let (mut beneath, mut replaced) = (Vec::new(), corrected.to_vec());
    for (field, layers) in named {
        let requests = Vec::from_iter(layers.temporary().map(|layer| layer.request));
        if layer_kind(plan, field) == LayerKind::Lasting {
            replaced.extend(&requests);
        }
        beneath.extend(requests);
    }
    let others = ledger.requests().views(&beneath).await?;
    let note = |RequestView { request, .. }: &RequestView| {
        let (other, _) = describe(request, &object.namespace);
        if replaced.contains(&request.id) {
            Note::ReplacesLayer { other }
        } else {
            Note::OverridesLayer { other }
        }
    };
    Ok(others.iter().filter(|other| other.request.plan.is_temporary()).map(note).collect())
}

/// The previous values of a plan are its undo patch, or one such patch for each object.
fn replace_in_prior(prior: &mut Value, old: &Value, new: &Value) {
    if *prior == *old {
        prior.clone_from(new);
    } else if let Some(part) =
        prior.as_object_mut().and_then(|all| all.values_mut().find(|part| **part == *old))
    {
        part.clone_from(new);
    }
}
