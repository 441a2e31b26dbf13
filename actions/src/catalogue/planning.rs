//! Plans an action among the other requests that are open in its cluster.

use super::action::{Action, PlanContext, PlanError, Result};
use super::draft::retry_on_conflict;
use super::origin::{self, Premises};
use super::temporary::end_cap;
use crate::relation;
use cluster::footprint::changed_by;
use ledger::RequestFilter;
use model::{LayerKind, LayeredObject, Note, ObjectRef, Plan, Request, RequestState, Step, Target};

/// Maximum number of running requests that Petrel compares with a new plan.
const MAX_RUNNING: u32 = 1_000;

/// Plans an action, with an undo to the lasting values. The answer that there is nothing to do names
/// a request that will change the target. With impersonation, fails if the requester or Petrel lacks a
/// right for the plan.
pub async fn plan_with_warnings(action: &dyn Action, context: PlanContext<'_>) -> Result<Plan> {
    let targets = || action.changes(context.target, context.parameters).into_iter().map(reference);
    let planned = action.plan(context).await;
    let layers = match planned {
        Ok(_) | Err(PlanError::Nothing(_)) => origin::layers(context).await?,
        Err(error) => return Err(error),
    };
    let plan = match planned {
        Err(PlanError::Nothing(why)) => match Box::pin(plan_same_values(action, context, &layers)).await? {
            Some(plan) => plan,
            None => {
                let temporary = warnings(&context, targets().collect()).await?.into_iter().next();
                let warning = temporary.map(|note| note.to_string()).or(queue_warning(&context).await?);
                let why = warning.map_or(why.clone(), |warning| format!("{why}. But {warning}"));
                return Err(PlanError::Nothing(why));
            }
        },
        planned => planned?,
    };
    let mut plan = Box::pin(end_cap(context, plan)).await?;
    if !layers.is_empty() || !context.corrects.is_empty() || context.premises.is_break_glass {
        let rebased = Box::pin(retry_on_conflict(|| origin::rebase(context, &layers, plan.clone()))).await?;
        plan = rebased;
    }
    if !context.premises.without.is_empty() || !context.premises.after.is_empty() {
        // The runner must find out whether the premises have come true.
        plan.resource_version.clear();
    }
    super::loss::warn_of_deleted_data(&mut plan);
    super::effect::rights::check_plan(context.cluster, &plan).await?;
    let has_no_layers =
        |step: &Step| matches!(step, Step::Helm { .. } | Step::Http { .. }) && step.is_change();
    if plan.is_short_lived() {
        Box::pin(check_exclusive(&context, &plan)).await?;
    } else if plan.steps.iter().any(has_no_layers) {
        let warnings = warnings(&context, targets().chain(plan.objects()).collect()).await?;
        plan.blast.notes.extend(warnings);
    }
    Ok(plan)
}

/// Plans a request for values that the cluster has only for now. Its plan starts from the lasting
/// values, and its run gives the present ones a new owner.
async fn plan_same_values(
    action: &dyn Action,
    context: PlanContext<'_>,
    layers: &[LayeredObject],
) -> Result<Option<Plan>> {
    let is_near = |one: &LayeredObject| one.object.namespace == context.target.namespace;
    if action.runbook().is_some() || !context.premises.after.is_empty() || !layers.iter().any(is_near) {
        return Ok(None);
    }
    let premises = Premises { without: layers, ..context.premises };
    let plan = match action.plan(PlanContext { premises, ..context }).await {
        Ok(plan) => plan,
        Err(error) if error.is_unavailable() => return Err(error),
        Err(_) => return Ok(None),
    };
    for step in plan.steps.iter().filter(|step| step.is_change() && !matches!(step, Step::Suspend { .. })) {
        let Step::Patch { object, .. } = step else { return Ok(None) };
        if !changed_by(step, &context.cluster.get(object).await?).is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(plan))
}

/// Fails if a temporary change or a drill is in effect that [excludes](relation::excludes) the plan.
async fn check_exclusive(context: &PlanContext<'_>, plan: &Plan) -> Result<()> {
    let Some(ledger) = context.ledger else { return Ok(()) };
    for other in running_in_cluster(context, RequestFilter::default()).await? {
        if relation::excludes(plan, &other.plan, true)
            && let Some(view) = ledger.requests().view(other.id).await?
            && relation::excludes(plan, &view.request.plan, false)
        {
            return Err(occupied(&other, "already changed this", &context.target.namespace));
        }
    }
    Ok(())
}

/// Fails if another request has changed the size of one of these objects temporarily, so that its
/// present values are not the usual ones.
pub async fn check_usual_values(context: &PlanContext<'_>, objects: &[ObjectRef]) -> Result<()> {
    let Some(ledger) = context.ledger else { return Ok(()) };
    // A change that ends before the planned start counts too, because the caller reads the live objects.
    let layers = ledger.layers().of(&context.target.cluster, None).await?;
    for layered in objects.iter().filter_map(|object| LayeredObject::find(&layers, object)) {
        let sizes = relation::REPLICAS.iter().filter_map(|name| layered.at(&format!("/spec/{name}")));
        let layer = sizes.flat_map(|layers| layers.temporary()).find(|layer| layer.kind != LayerKind::Cap);
        if let Some(other) = layer.map(|layer| layer.request).filter(|other| *other != context.request)
            && let Some(view) = ledger.requests().view(other).await?
        {
            let ObjectRef { kind, name, namespace, .. } = &layered.object;
            return Err(occupied(&view.request, &format!("changed {kind} {name}"), namespace));
        }
    }
    Ok(())
}

fn occupied(other: &Request, what: &str, namespace: &Option<String>) -> PlanError {
    let (request, end_it) = describe(other, namespace);
    PlanError::Occupied(format!("{request} has {what} temporarily; {end_it}, then try again"))
}

/// Returns true if another request has changed the target temporarily.
pub async fn has_temporary_change(context: &PlanContext<'_>) -> Result<bool> {
    Ok(!warnings(context, vec![reference(context.target.clone())]).await?.is_empty())
}

/// Returns one warning for each temporary change of these objects. It is for the requests that cannot
/// take a field from its layers.
async fn warnings(context: &PlanContext<'_>, objects: Vec<ObjectRef>) -> Result<Vec<Note>> {
    let filter = RequestFilter { only_temporary: true, ..RequestFilter::default() };
    let warning = |other: &Request| {
        let ObjectRef { kind, name, namespace, .. } =
            objects.iter().find(|object| restores(other, object))?;
        let (request, end_it) = describe(other, namespace);
        Some(Note::RestoresOldValues { request, kind: kind.to_string(), name: name.to_string(), end_it })
    };
    Ok(running_in_cluster(context, filter).await?.iter().filter_map(warning).collect())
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
pub(super) fn describe(other: &Request, namespace: &Option<String>) -> (String, String) {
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
