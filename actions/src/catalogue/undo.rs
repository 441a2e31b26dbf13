//! `undo` takes back the changes of a request that has ended, as a new request.
//!
//! Its steps are the undo steps of that request's plan. The action is not in the list of built-in
//! actions, because people name a request and no target: the command `undo ID` makes the request.

use super::change::{undo_patch, way_back};
use super::draft::unblock;
use super::effect::{Diff, Effect, Impact, label, scaled};
use super::prelude::*;
use crate::policy::{Access, Scope};
use crate::relation::has_come_later;
use cluster::footprint::{Comparison, FieldPath, Footprint, due_after_undo, fit_undo, patched};
use cluster::holds_data;
use cluster::objects::configured;
use cluster::views::{Replicas, Scaler};
use ledger::{Ledger, Relation, RequestFilter, RequestView};
use model::{
    Danger, Flow, LayeredObject, MaskedPlan, Phase, Request, RequestId, RequestState, StepRecord, StepState,
    UndoWhen, has_placeholder,
};
use text::json::any_text;
use text::secret::has_hidden_value;

/// Maximum number of later requests that a plan names.
const MAX_LATER: u32 = 3;

pub struct Undo;

const DEFINITION: Definition = Definition {
    name: action_name::UNDO,
    about: "Take back the changes of a request that has ended",
    targets: Targets { kinds: &[], refusal: "is not a request; type `undo ID`", many: false },
    parameters: &[
        Parameter::after_target("request", ValueKind::Text, "The id of the request"),
        Parameter::after_target("reverses", ValueKind::Text, "The action as which the policy sees the undo"),
    ],
    example: "undo 1f3c9a2b",
    risk: Risk::Medium,
    // The rights of each action include those for its undo.
    rights: &[],
};

impl Action for Undo {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

/// Returns the parameters of a request that undoes this one.
pub fn undo_parameters(request: &Request) -> Value {
    json!({ "request": request.id.to_string(), "reverses": request.ask.judged_action() })
}

/// Returns the request that a request with this action and these parameters undoes.
pub fn undone_request(action: &str, parameters: &Value) -> Option<RequestId> {
    parameters["request"].as_str().filter(|_| action == action_name::UNDO)?.parse().ok()
}

/// Why no new request can undo a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoUndo {
    #[error("it has not ended")]
    IsOpen,
    #[error("none of its changes is in effect")]
    NothingInEffect,
    #[error("its changes have no undo")]
    Irreversible,
    #[error("the previous state had secrets, and Petrel keeps none after a request has ended")]
    HasSecrets,
}

/// Returns the undo steps for what an ended request has left in effect.
pub fn steps_to_undo(view: &RequestView) -> Result<Vec<&Step>, NoUndo> {
    let RequestView { request: Request { plan, state, .. }, steps: records, .. } = view;
    if !state.is_final() {
        return Err(NoUndo::IsOpen);
    }
    let has_changed = plan.steps.iter().enumerate().any(|(index, step)| {
        step.as_ref().is_change()
            && has_state(records, Phase::Act, index, &[StepState::Done, StepState::Unknown])
    });
    let has_ended_as_planned = *state == RequestState::Succeeded && !plan.has_lasting_part();
    let is_replaced = plan.is_short_lived() && view.others(Relation::ReplacedBy).next().is_some();
    let is_undone = *state == RequestState::RolledBack || view.others(Relation::UndoneBy).next().is_some();
    if !has_changed || has_ended_as_planned || is_replaced || is_undone {
        return Err(NoUndo::NothingInEffect);
    }
    // The planned end of a cap has undone only that field.
    let ends_cap = |record: &StepRecord| record.phase == Phase::Undo && plan.flow.cap.is_some();
    open_undo_steps(plan, &Vec::from_iter(records.iter().filter(|record| !ends_cap(record)).cloned()))
}

/// Returns the undo steps that a run has not done, if a new request can do them.
pub(crate) fn open_undo_steps<'a>(
    plan: &'a MaskedPlan,
    records: &[StepRecord],
) -> Result<Vec<&'a Step>, NoUndo> {
    let undoable = plan.undoable(records);
    // The undo of a restart would only restart the pods again.
    if undoable.is_empty() || plan.action == action_name::RESTART {
        return Err(NoUndo::Irreversible);
    }
    let open =
        undoable.into_iter().filter(|index| !has_state(records, Phase::Undo, *index, &[StepState::Done]));
    let steps: Vec<&Step> = open.map(|index| plan.undo[index].as_ref()).collect();
    steps.iter().try_for_each(|step| check_repeatable(step))?;
    if steps.is_empty() { Err(NoUndo::NothingInEffect) } else { Ok(steps) }
}

fn has_state(records: &[StepRecord], phase: Phase, index: usize, states: &[StepState]) -> bool {
    records.iter().any(|one| (one.phase, one.index as usize) == (phase, index) && states.contains(&one.state))
}

/// Fails unless the stored copy of an undo step says exactly what to write. That copy has no
/// secrets, and none of the values that its run has read.
pub(super) fn check_repeatable(step: &Step) -> Result<(), NoUndo> {
    match step {
        Step::Patch { kind: PatchKind::Apply, .. } => Err(NoUndo::Irreversible),
        Step::Patch { body, .. } | Step::Create { body, .. } if has_placeholder(body) => {
            Err(NoUndo::Irreversible)
        }
        Step::Patch { body, .. } | Step::Create { body, .. } => {
            if any_text(body, has_hidden_value) {
                Err(NoUndo::HasSecrets)
            } else {
                Ok(())
            }
        }
        Step::Delete { .. } => Ok(()),
        step => revision_to_restore(step).map(drop).ok_or(NoUndo::Irreversible),
    }
}

/// Returns the revision of a Helm step that is a rollback.
pub(super) fn revision_to_restore(step: &Step) -> Option<u32> {
    let Step::Helm { command, .. } = step else { return None };
    command.get(1).filter(|_| command[0] == "rollback")?.parse().ok()
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let missing = || PlanError::NotFound("there is no such request for this target".into());
    let (ledger, id) =
        context.ledger.zip(undone_request(context.action, context.parameters)).ok_or_else(missing)?;
    let view = ledger.requests().view(id).await?;
    // The policy trusts the target and the parameters.
    let is_named =
        |one: &Request| one.ask.target == *context.target && undo_parameters(one) == *context.parameters;
    let view = view.filter(|view| is_named(&view.request)).ok_or_else(missing)?;
    let reversed = context.catalogue.built_in().action(view.request.ask.judged_action());
    let declared = reversed.map_or(view.request.plan.risk, |action| action.definition().risk);
    let context = PlanContext { risk: context.risk.max(declared), ..context };
    let steps = steps_to_undo(&view)
        .map_err(|why| PlanError::Invalid(format!("Petrel cannot undo request {}: {why}", id.short())))?;
    let is_release = matches!(steps[0], Step::Helm { .. });
    let mut plan = match is_release {
        true => Box::pin(roll_back_release(context, steps[0])).await?,
        false => Box::pin(restore_objects(context, ledger, &view, &steps)).await?,
    };
    plan.summary = format!("undo request {} ({})", id.short(), view.request.plan.summary);
    plan.blast.notes.extend(later_requests(ledger, &view).await?);
    Ok(plan)
}

/// Plans the rollback of a Helm release. `step` is the undo step of the earlier plan.
async fn roll_back_release(context: PlanContext<'_>, step: &Step) -> Result<Plan> {
    let parameters = json!({ "to": revision_to_restore(step) });
    let rollback = PlanContext { parameters: &parameters, risk: Risk::High, ..context };
    let mut plan = super::helm::ROLLBACK.plan(rollback).await?;
    plan.parameters = context.parameters.clone();
    if let (Step::Helm { revision: own, .. }, Some(Step::Helm { revision: newest, .. })) =
        (step, plan.steps.first())
        && newest != own
    {
        let warning = Danger::UndoDiscardsRevision { revision: *newest };
        warn_of_overwrite(&mut plan.blast, warning);
    }
    Ok(plan)
}

/// Makes a person approve the plan, because its requester may not have seen the later change (G7).
fn warn_of_overwrite(blast: &mut BlastRadius, warning: Danger) {
    blast.add_serious_warning(warning);
    blast.approval_reason.get_or_insert(Danger::UndoOverwrites);
}

/// What the undo does to one object.
struct Restoration {
    effect: Effect,
    step: Step,
    /// The step that takes `step` back.
    redo: Option<Step>,
}

async fn restore_objects(
    context: PlanContext<'_>,
    ledger: &Ledger,
    view: &RequestView,
    steps: &[&Step],
) -> Result<Plan> {
    let mut objects: Vec<&ObjectRef> = Vec::new();
    for object in steps.iter().filter_map(|step| step.object()) {
        if !objects.iter().any(|known| known.is_same(object)) {
            objects.push(object);
        }
    }
    let layers = ledger.layers().of(&context.target.cluster, None).await?;
    let mut impact = Impact::new(context.cluster, context.target, context.risk);
    let (mut all, mut diff, has_one) = (Vec::new(), Diff::default(), objects.len() == 1);
    for object in objects {
        let access = Access { scope: Scope::of_reference(object), ..Access::describe(context.target) };
        (context.may_read)(&access).map_err(PlanError::Invalid)?;
        let own: Vec<&Step> = steps
            .iter()
            .copied()
            .filter(|step| step.object().is_some_and(|one| one.is_same(object)))
            .collect();
        let name = label(object, impact.namespace());
        let object = ObjectRef { uid: None, ..object.clone() };
        let live = context.cluster.find(&object).await?;
        if live.is_some() && holds_data(&object) && matches!(own.last(), Some(Step::Delete { .. })) {
            impact.blast.notes.push(Note::KeepsData { name: name.to_string() });
            continue;
        }
        let comparison =
            footprint(view, &object).map(|written| written.compare(ledger.keys(), live.as_ref()));
        let held = LayeredObject::find(&layers, &object).map(|one| due_after_undo(one, view.request.id));
        let held = held.unwrap_or_default();
        let Some(restoration) = restoration(context, object, live, &own, &held).await? else { continue };
        let Effect { before, after, .. } = &restoration.effect;
        let shown =
            Diff::hiding(&restoration.effect, &crate::secrets::read(context.cluster, &[before, after]).await);
        if shown.effects.is_empty() {
            continue;
        }
        let later = match comparison {
            Some(Comparison::Foreign(fields)) => Some(Some(fields.to_string())),
            Some(Comparison::Gone) => Some(None),
            _ => None,
        };
        if let Some(fields) = later {
            let warning = Danger::UndoOverwritesObject { object: name.clone(), fields };
            warn_of_overwrite(&mut impact.blast, warning);
        }
        diff.append(if has_one { shown } else { shown.titled(&name) });
        all.push(restoration);
    }
    if all.is_empty() {
        let id = view.request.id.short();
        return Err(PlanError::Nothing(format!("nothing that request {id} has changed is left to undo")));
    }
    let effects: Vec<Effect> = all.iter().map(|one| one.effect.clone()).collect();
    let verify = impact.add_manifests(&effects, context.ledger).await?;
    for effect in &effects {
        Box::pin(add_autoscaled_pods(context, effect, &mut impact)).await?;
    }
    let (blast, risk) = impact.finish();
    let undone = &view.request.plan;
    let Flow { policy_per_object, applies_file, restarts_readers, .. } = undone.flow;
    let undo = if all.len() > 1 { UndoWhen::AfterFailure } else { UndoWhen::Asked };
    Ok(diff.added_to(Plan {
        steps: all.iter().map(|one| one.step.clone()).chain(unblock(&verify.conditions)).collect(),
        undo: all.into_iter().rev().filter_map(|one| one.redo).collect(),
        flow: Flow { undo, policy_per_object, applies_file, restarts_readers, ..Flow::default() },
        blast,
        risk,
        verify,
        ..context.blank_plan(String::new())
    }))
}

/// Counts the pods that the restored bounds of the target's autoscaler add or remove at once.
async fn add_autoscaled_pods(
    context: PlanContext<'_>,
    effect: &Effect,
    impact: &mut Impact<'_>,
) -> Result<()> {
    if !Scaler::KINDS.contains(&effect.object.kind.as_str()) || effect.deletes() {
        return Ok(());
    }
    let Ok(Scaler { workload, range, is_paused: false, .. }) = Scaler::read(&effect.after) else {
        return Ok(());
    };
    if (&workload.kind, &workload.name) == (&context.target.kind, &context.target.name)
        && let Some(live) = context.cluster.find(&workload).await?
        && let now @ 1.. = Replicas::of(&live).or_default()
    {
        impact.add_action(&workload, scaled(now, range.apply(now)), Risk::Low);
    }
    Ok(())
}

/// Tries the undo steps of one object. Returns `None` if the object is gone, and no step creates it.
/// `held` are the values of temporary changes that get their fields back.
async fn restoration(
    context: PlanContext<'_>,
    object: ObjectRef,
    live: Option<Value>,
    steps: &[&Step],
    held: &[(FieldPath, Value)],
) -> Result<Option<Restoration>> {
    let Some(live) = live else {
        let Some(Step::Create { body, .. }) = steps.last() else { return Ok(None) };
        context.cluster.try_create(&object, body).await?;
        let redo = Some(Step::Delete { object: object.clone(), grace_period_seconds: None });
        let effect = Effect::creation(&object, body);
        return Ok(Some(Restoration { effect, step: Step::Create { object, body: body.clone() }, redo }));
    };
    let object = ObjectRef { uid: cluster::readiness::uid(&live).map(String::from), ..object };
    let (kind, body) = match steps {
        [.., Step::Delete { .. }] => {
            let effect = Effect::deletion(&object, &live);
            let step = Step::Delete { object, grace_period_seconds: None };
            return Ok(Some(Restoration { effect, step, redo: None }));
        }
        [Step::Patch { kind: kind @ (PatchKind::Merge | PatchKind::Strategic), body, .. }]
            if held.is_empty() =>
        {
            (*kind, body.clone())
        }
        _ => {
            let mut wanted =
                steps.iter().fold(live.clone(), |state, step| patched(&fit_undo(step, &state), &state));
            held.iter().for_each(|(field, value)| field.set_in(&mut wanted, value));
            (PatchKind::Merge, undo_patch(&configured(&live), &configured(&wanted)))
        }
    };
    let subject = LiveTarget::new(context.cluster, object.clone(), live, context.target.clone());
    let (before, after) = (&subject.object, subject.dry_run(kind, &body).await?);
    let back = way_back(kind, &after, before);
    let patch = |body| Step::Patch { object: object.clone(), kind, body };
    Ok(Some(Restoration {
        effect: Effect::new(&object, before, &after),
        step: patch(body),
        redo: Some(patch(back)),
    }))
}

/// Returns the fields that a request has written in an object, from the record of its last write.
pub(super) fn footprint(view: &RequestView, object: &ObjectRef) -> Option<Footprint> {
    view.steps.iter().rev().filter(|record| record.phase == Phase::Act).find_map(|record| {
        view.request.plan.step(record.phase, record.index)?.object().filter(|own| own.is_same(object))?;
        Footprint::deserialize(record.outcome.as_ref()?.get("footprint")?).ok()
    })
}

/// Names the newest requests that have changed the target since. They may rely on the change, even
/// if they have written other fields. Leaves out those that concern further objects (G13).
async fn later_requests(ledger: &Ledger, view: &RequestView) -> Result<Vec<Note>> {
    let undone = &view.request;
    let filter = RequestFilter {
        states: vec![RequestState::Succeeded, RequestState::Unverified],
        targets: vec![undone.plan.target.key()],
        cluster: Some(undone.plan.target.cluster.clone()),
        updated_after: Some(undone.updated_at),
        limit: MAX_LATER,
        ..RequestFilter::default()
    };
    let (later, objects) = (ledger.requests().list(&filter).await?, undone.plan.objects());
    let is_named = |other: &&Request| {
        other.plan.objects().iter().all(|object| objects.iter().any(|own| own.is_same(object)))
    };
    let note = |other: &Request| Note::LaterRequest {
        request: other.id.short(),
        person: other.ask.person.to_string(),
        summary: other.plan.summary.to_string(),
    };
    Ok(later.iter().filter(|other| has_come_later(other, view)).filter(is_named).map(note).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_step_without_secrets_and_formulas_can_be_sent_from_its_stored_copy() {
        let object = model::examples::object("checkout");
        let patch = |value: Value| Step::Patch {
            object: object.clone(),
            kind: PatchKind::Merge,
            body: json!({"data": {"a": value}}),
        };
        let helm = |command: &[&str]| Step::Helm {
            release: object.clone(),
            revision: 4,
            command: command.iter().map(ToString::to_string).collect(),
            chart: Value::Null,
            objects: Vec::new(),
            deletes: Vec::new(),
            history: Vec::new(),
        };
        for (step, expected) in [
            (patch("1".into()), Ok(())),
            (patch("postgres://app:(hidden)@db".into()), Err(NoUndo::HasSecrets)),
            (patch(model::placeholder(&model::Formula::Value(1.into()))), Err(NoUndo::Irreversible)),
            (helm(&["rollback", "3"]), Ok(())),
            (helm(&["uninstall"]), Err(NoUndo::Irreversible)),
            (Step::Suspend { owner: object.clone(), cluster: None }, Err(NoUndo::Irreversible)),
        ] {
            assert_eq!(check_repeatable(&step), expected, "{step:?}");
        }
    }
}
