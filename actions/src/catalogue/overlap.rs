//! Compares a new plan with the temporary changes and drills that are in effect (G6).
//!
//! At its end, such a request restores the values that it found. So two of them must not write the
//! same field, and people who request a lasting change need a warning.

use super::action::{Action, PlanContext, PlanError, Result};
use super::correction;
use super::draft::retry_on_conflict;
use cluster::objects::{are_unique, merge_key};
use ledger::RequestFilter;
use model::{
    MaskedPlan, ObjectRef, PatchKind, Plan, Request, RequestState, Step, Takeover, Target, TemporaryChange,
    UndoWhen, has_placeholder, is_placeholder,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use text::json::{IF_EMPTY, any_text, items};
use text::secret::has_hidden_value;

/// Maximum number of running requests that Petrel compares with a new plan.
const MAX_RUNNING: u32 = 1_000;

/// The names that lead to a field. A list item is named by its key, such as a container's name.
type FieldPath = Vec<String>;

/// Plans an action. If another request has changed one of its objects temporarily, the plan warns
/// about that. So does the answer that there is nothing to do, which also names a queued request.
/// With impersonation, fails if the requester or Petrel lacks a right for the plan.
pub async fn plan_with_warnings(action: &dyn Action, context: PlanContext<'_>) -> Result<Plan> {
    let targets = || action.changes(context.target, context.parameters).into_iter().map(reference);
    let mut planned = action.plan(context).await;
    if let (Ok(plan), false) = (&planned, context.corrects.is_empty()) {
        let corrected = Box::pin(retry_on_conflict(|| correction::inherit(context, plan.clone()))).await;
        planned = corrected;
    }
    if let Ok(plan) = &mut planned {
        super::loss::warn_of_deleted_data(plan);
        super::effect::rights::check_plan(context.cluster, plan).await?;
    }
    match planned {
        Ok(plan) if plan.flow.undo == UndoWhen::Always || plan.is_drill() => Ok(plan),
        Ok(mut plan) => {
            let warnings = warnings(&context, || targets().chain(plan.objects()).collect()).await?;
            plan.blast.notes.extend(warnings);
            Ok(plan)
        }
        Err(PlanError::Nothing(why)) => {
            let temporary = warnings(&context, || targets().collect()).await?.into_iter().next();
            let warning = temporary.or(queue_warning(&context).await?);
            Err(PlanError::Nothing(warning.map_or(why.clone(), |warning| format!("{why}. But {warning}"))))
        }
        Err(error) => Err(error),
    }
}

/// Returns true if another request has changed the target temporarily.
pub async fn has_temporary_change(context: &PlanContext<'_>) -> Result<bool> {
    let target = reference(context.target.clone());
    Ok(temporary_changes(context).await?.iter().any(|other| restores(other, &target)))
}

/// Returns one warning for each temporary change of these objects.
///
/// The warning does not depend on the fields. A plan omits values that are already in place, and
/// exactly these values would be lost.
async fn warnings(
    context: &PlanContext<'_>,
    objects: impl FnOnce() -> Vec<ObjectRef>,
) -> Result<Vec<String>> {
    let others = temporary_changes(context).await?;
    if others.is_empty() {
        return Ok(Vec::new());
    }
    let objects = objects();
    let warning = |other: &Request| {
        let ObjectRef { kind, name, namespace, .. } =
            objects.iter().find(|object| restores(other, object))?;
        let (request, end_it) = describe(other, namespace);
        Some(format!(
            "{request} has changed {kind} {name} temporarily, and its end restores the old values; to keep \
             a temporary value, {end_it}, then repeat your command"
        ))
    };
    Ok(others.iter().filter_map(warning).collect())
}

/// Returns a warning if an older request for the target is approved, but has not ended yet.
async fn queue_warning(context: &PlanContext<'_>) -> Result<Option<String>> {
    let Some(ledger) = context.ledger else { return Ok(None) };
    let states = vec![RequestState::Approved, RequestState::Running, RequestState::Verifying];
    let targets = vec![context.target.key()];
    let filter =
        RequestFilter { states, targets, before: Some(context.at), limit: 1, ..RequestFilter::default() };
    Ok(ledger.requests().list(&filter).await?.first().map(|other| {
        let (request, _) = describe(other, &context.target.namespace);
        let advice = match other.state {
            RequestState::Approved => "has not started yet; cancel it if the target must stay as it is",
            _ => "is still running; check the target when it has ended",
        };
        format!("{request} for this target {advice}")
    }))
}

/// Returns how to name another request, and how to end it, for people who may read `namespace`.
/// Reveals neither the id nor the action if the request also concerns other namespaces (G13).
fn describe(other: &Request, namespace: &Option<String>) -> (String, String) {
    let (id, plan) = (other.id.short(), &other.plan);
    if plan.target.namespace == *namespace && plan.objects().iter().all(|one| one.namespace == *namespace) {
        (format!("request {id} ({})", plan.action), format!("end it with `cancel {id}`"))
    } else {
        ("another request".into(), "wait for its end".into())
    }
}

/// Returns true if the undo of a request changes an object, or settings of the service that the
/// object stands for.
fn restores(request: &Request, object: &ObjectRef) -> bool {
    request.plan.undo.iter().any(|step| match step.for_display() {
        Step::Http { .. } => reference(request.plan.target.clone()).is_same(object),
        step => step.changes().iter().any(|changed| changed.is_same(object)),
    })
}

/// Returns a reference without an API version, which [`ObjectRef::is_same`] matches in every group.
fn reference(Target { kind, namespace, name, .. }: Target) -> ObjectRef {
    ObjectRef::new("", kind, namespace.as_deref(), name)
}

/// Returns the other requests that are running on the target.
pub(super) async fn running_on_target(context: &PlanContext<'_>) -> Result<Vec<Request>> {
    let Some(ledger) = context.ledger else { return Ok(Vec::new()) };
    Ok(ledger.requests().running_beside(context.request, context.target).await?)
}

/// Returns the other requests that match `filter` and are running in the target's cluster.
/// Includes all targets, because a runbook can change more objects than its target.
pub(super) async fn running_in_cluster(
    context: &PlanContext<'_>,
    filter: RequestFilter,
) -> Result<Vec<Request>> {
    let Some(ledger) = context.ledger else { return Ok(Vec::new()) };
    let states = vec![RequestState::Running, RequestState::Verifying];
    let cluster = Some(context.target.cluster.clone());
    let mut running =
        ledger.requests().list(&RequestFilter { states, cluster, limit: MAX_RUNNING, ..filter }).await?;
    running.retain(|other| other.id != context.request);
    Ok(running)
}

async fn temporary_changes(context: &PlanContext<'_>) -> Result<Vec<Request>> {
    running_in_cluster(context, RequestFilter { only_temporary: true, ..RequestFilter::default() }).await
}

/// Fails if another request has changed the target of a drill temporarily. At its end, the drill
/// would restore the temporary value as if it were the normal one.
pub(super) async fn check_drill(context: &PlanContext<'_>) -> Result<()> {
    let others = temporary_changes(context).await?;
    let target = reference(context.target.clone());
    let is_on_target =
        |other: &&Request| reference(other.plan.target.clone()).is_same(&target) || restores(other, &target);
    let Some(other) = others.iter().find(is_on_target) else { return Ok(()) };
    let (request, end_it) = describe(other, &target.namespace);
    Err(PlanError::Occupied(format!(
        "{request} has changed the target temporarily; {end_it}, then try again"
    )))
}

/// Fails if another request has changed one of these objects temporarily, so that their present values
/// are not the usual ones.
pub async fn check_usual_values(context: &PlanContext<'_>, objects: &[ObjectRef]) -> Result<()> {
    for other in temporary_changes(context).await? {
        if let Some(ObjectRef { kind, name, namespace, .. }) =
            objects.iter().find(|one| restores(&other, one))
        {
            let (request, end_it) = describe(&other, namespace);
            let why = format!("{request} has changed {kind} {name} temporarily; {end_it}, then try again");
            return Err(PlanError::Occupied(why));
        }
    }
    Ok(())
}

/// Fails if a drill is running, or if another temporary change affects the same fields. At its end,
/// the new change would restore their temporary values, and so make them permanent. The exception is
/// a correction of the requester's own change, whose takeover this returns.
pub(crate) async fn check_overlap(context: &PlanContext<'_>, plan: &Plan) -> Result<Option<Takeover>> {
    if let Some(drill) = running_on_target(context).await?.iter().find(|other| other.plan.is_drill()) {
        let id = drill.id.short();
        return Err(PlanError::Occupied(format!(
            "drill {id} is running, and the end of a temporary change could bring its fault back; \
             request a lasting change, or end the drill with `cancel {id}`"
        )));
    }
    // The undo lacks fields that already have the wanted value.
    let ours = || plan.steps.iter().chain(&plan.undo);
    let any_pair = |other: &Request, matches: fn(&Step, &Step) -> bool| {
        other.plan.steps.iter().any(|theirs| ours().any(|ours| matches(ours, theirs.for_display())))
    };
    let Some(ledger) = context.ledger else { return Ok(None) };
    let mut takeover = None;
    for other in running_in_cluster(context, RequestFilter::default()).await? {
        let is_temporary = other.plan.flow.undo == UndoWhen::Always || other.plan.is_drill();
        // Only the whole plan says which fields a step writes.
        if is_temporary
            && any_pair(&other, has_same_subject)
            && let Some(view) = ledger.requests().view(other.id).await?
            && any_pair(&view.request, write_the_same)
        {
            let is_own = other.ask.person == *context.person && !other.ask.actor.is_alert();
            let is_in_effect = view.temporary.as_ref().and_then(TemporaryChange::in_effect_until).is_some();
            if is_own
                && is_in_effect
                && takeover.is_none()
                && let Some(way_back) = way_back_of_both(&view.request.plan, plan)
            {
                takeover = Some(Takeover { request: other.id, way_back });
                continue;
            }
            let (request, end_it) = describe(&other, &context.target.namespace);
            return Err(PlanError::Occupied(format!(
                "{request} has already changed this temporarily; {end_it}, then try again"
            )));
        }
    }
    Ok(takeover)
}

/// Returns the patch that takes back both the temporary change `earlier` and the plan `newer`, which
/// is not temporary yet. Returns `None` unless each is one patch, and `newer` writes all the fields of
/// `earlier`.
fn way_back_of_both(earlier: &MaskedPlan, newer: &Plan) -> Option<Value> {
    let undo = earlier.undo.iter().map(AsRef::<Step>::as_ref);
    let undo: Vec<&Step> = undo.filter(|step| !matches!(step, Step::Suspend { .. })).collect();
    let (
        [theirs @ Step::Patch { kind: their_kind, body: original, .. }],
        [ours @ Step::Patch { kind, body, .. }],
    ) = (undo.as_slice(), newer.undo.as_slice())
    else {
        return None;
    };
    let original = earlier.flow.takes_over.as_ref().map_or(original, |takeover| &takeover.way_back);
    let both = overlaid(body, original);
    let fields = |patch: &Value| -> BTreeSet<FieldPath> {
        merge_patch_fields(patch, *kind == PatchKind::Strategic, &[]).into_iter().collect()
    };
    let is_one_patch = earlier.is_temporary()
        && !newer.is_temporary()
        && has_same_subject(theirs, ours)
        && their_kind == kind
        && matches!(kind, PatchKind::Merge | PatchKind::Strategic);
    // The stored plan of `earlier` lacks its secrets.
    let is_complete = !any_text(original, has_hidden_value) && !has_placeholder(original);
    (is_one_patch && is_complete && fields(&both) == fields(body)).then_some(both)
}

/// Merges two patches. Where both write a field, `over` wins.
fn overlaid(under: &Value, over: &Value) -> Value {
    let (Value::Object(under), Value::Object(over)) = (under, over) else { return over.clone() };
    let mut fields = under.clone();
    for (name, part) in over {
        fields.insert(name.clone(), overlaid(under.get(name).unwrap_or(&Value::Null), part));
    }
    fields.into()
}

/// Returns true if two steps concern the same object, or the same address of a service.
fn has_same_subject(one: &Step, other: &Step) -> bool {
    match (one, other) {
        (Step::Http { address, .. }, Step::Http { address: theirs, .. }) => address == theirs,
        _ => one.object().zip(other.object()).is_some_and(|(object, theirs)| object.is_same(theirs)),
    }
}

/// Returns true if two steps may write the same field of an object or a service.
pub fn write_the_same(one: &Step, other: &Step) -> bool {
    has_same_subject(one, other) && {
        let theirs = written_fields(other);
        let overlap =
            |ours: &FieldPath, their: &FieldPath| ours.starts_with(their) || their.starts_with(ours);
        written_fields(one).iter().any(|ours| theirs.iter().any(|their| overlap(ours, their)))
    }
}

/// Returns the fields that a patch or a call to a service writes.
fn written_fields(step: &Step) -> Vec<FieldPath> {
    match step {
        Step::Patch { kind, body, .. } | Step::Subresource { kind, body, .. } => match kind {
            PatchKind::Json => json_patch_fields(body),
            _ => merge_patch_fields(body, *kind == PatchKind::Strategic, &[]),
        },
        // Elasticsearch treats `{"a.b": 1}` like `{"a": {"b": 1}}`.
        Step::Http { body, .. } if step.is_change() => {
            let split = |path: FieldPath| path.join(".").split_terminator('.').map(String::from).collect();
            merge_patch_fields(body, false, &[]).into_iter().map(split).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the fields that the part of a merge patch at `path` writes. Only a strategic patch
/// changes single items of a list.
fn merge_patch_fields(patch: &Value, is_strategic: bool, path: &[String]) -> Vec<FieldPath> {
    let below = |name: &str, part: &Value| {
        merge_patch_fields(part, is_strategic, &[path, &[name.to_string()]].concat())
    };
    let key = path.last().filter(|_| is_strategic).and_then(|list| merge_key(list));
    match (patch, key) {
        _ if is_placeholder(patch) || !patch["$patch"].is_null() => vec![path.to_vec()],
        (Value::Object(fields), _) => fields
            .iter()
            .filter(|(name, _)| !name.starts_with("$setElementOrder/"))
            .flat_map(|(name, part)| below(name, part))
            .collect(),
        (Value::Array(list), Some(key)) if are_unique(list, key) => list
            .iter()
            .flat_map(|item| {
                let name = item[key].as_str().map_or_else(|| item[key].to_string(), String::from);
                let mut written = item.clone();
                written.as_object_mut().map(|fields| fields.remove(key));
                below(&name, &written)
            })
            .collect(),
        _ => vec![path.to_vec()],
    }
}

/// Returns the fields that a JSON patch writes. Runbooks test the name of each list item that they
/// change. If an item has no name, its whole list counts as written.
fn json_patch_fields(patch: &Value) -> Vec<FieldPath> {
    let (tests, changes): (Vec<&Value>, Vec<&Value>) = items(patch).partition(|one| one["op"] == "test");
    let item_name = |test: &&Value| {
        let item = test["path"].as_str()?.strip_suffix("/name")?;
        Some((item.to_string(), test["value"].as_str()?.to_string()))
    };
    let names: BTreeMap<String, String> = tests.iter().filter_map(item_name).collect();
    let field = |change: &&Value| {
        let mut pointer = String::new();
        let parts = change["path"].as_str().unwrap_or_default().split('/').skip(1);
        let name = |part: &str| {
            pointer = format!("{pointer}/{part}");
            match part.parse::<usize>() {
                Ok(_) => names.get(&pointer).cloned(),
                Err(_) => Some(part.replace("~1", "/").replace("~0", "~")),
            }
        };
        parts.map_while(name).collect()
    };
    changes.iter().filter(|change| change[IF_EMPTY] != true).map(field).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Formula;
    use serde_json::json;

    fn patch(kind: PatchKind, body: Value) -> Step {
        Step::Patch { object: model::examples::object("checkout"), kind, body }
    }

    fn merge(spec: Value) -> Step {
        patch(PatchKind::Merge, json!({ "spec": spec }))
    }

    fn container(item: Value) -> Step {
        let spec = json!({"$setElementOrder/containers": [{"name": "app"}], "containers": [item]});
        patch(PatchKind::Strategic, json!({ "spec": spec }))
    }

    /// Returns the JSON patch of a runbook that changes a field of the first container, `app`.
    fn in_first_container(field: &str) -> Step {
        let test = json!({"op": "test", "path": "/spec/containers/0/name", "value": "app"});
        let change = json!({"op": "replace", "path": format!("/spec/containers/0/{field}"), "value": 1});
        patch(PatchKind::Json, json!([test, change]))
    }

    fn call(method: &str, body: Value) -> Step {
        Step::Http { method: method.into(), address: Formula::Value("search".into()), body, answer: None }
    }

    #[test]
    fn steps_overlap_if_one_writes_a_field_of_the_other() {
        let live = model::placeholder(&Formula::Value(1.into()));
        let unnamed = patch(PatchKind::Json, json!([{"op": "remove", "path": "/spec/containers/1/image"}]));
        for (one, other) in [
            (merge(json!({"replicas": 4})), merge(json!({"replicas": 6}))),
            (merge(json!({"replicas": live})), merge(json!({"replicas": live}))),
            (merge(json!({"pool": {"name": "a"}})), merge(json!({"pool": {"name": "b"}}))),
            (merge(json!({"pool": null})), merge(json!({"pool": {"size": 1}}))),
            (
                merge(json!({"containers": [{"name": "proxy"}]})),
                container(json!({"name": "app", "image": 1})),
            ),
            (in_first_container("image"), container(json!({"name": "app", "image": 1}))),
            (in_first_container("image"), container(json!({"name": "app", "$patch": "delete"}))),
            (in_first_container("image"), unnamed),
            (call("PUT", json!({"a.b": 1})), call("PUT", json!({"a": {"b": null}}))),
            (call("POST", Value::Null), call("PUT", json!({"a": 1}))),
        ] {
            assert!(write_the_same(&one, &other) && write_the_same(&other, &one), "{one:?} {other:?}");
        }
    }

    #[test]
    fn steps_that_write_different_fields_do_not_overlap() {
        for (one, other) in [
            (merge(json!({"replicas": 4})), merge(json!({"paused": true}))),
            (in_first_container("image"), merge(json!({"replicas": 4}))),
            (in_first_container("image"), in_first_container("resources")),
            (in_first_container("image"), container(json!({"name": "proxy", "image": 1}))),
            (container(json!({"name": "app", "image": 1})), container(json!({"name": "app", "args": []}))),
            (call("PUT", json!({"a.b": 1})), call("PUT", json!({"a.c": 1}))),
            (call("GET", Value::Null), call("PUT", json!({"a": 1}))),
        ] {
            assert!(!write_the_same(&one, &other) && !write_the_same(&other, &one), "{one:?} {other:?}");
        }
    }
}
