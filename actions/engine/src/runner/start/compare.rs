//! Plans a request again, and compares that plan with the approved one (G3).

use crate::gate;
use crate::runner::access::outages::is_transient;
use crate::runner::access::read::{list_file, objects_of_file};
use crate::runner::attempt::Attempt;
use actions::catalogue::{self, Catalogue, PlanContext, PlanError, relative};
use actions::listed::{ListedObjects, version_of_all};
use actions::policy::Access;
use cluster::objects::{STEP_ANNOTATION, annotation, request_of_key, resource_version};
use cluster::{Cluster, ClusterError, gitops, readiness};
use jiff::SignedDuration;
use ledger::Ledger;
use model::{Decision, Keys, Plan, Request, Step};
use serde_json::Value;

/// How long Petrel trusts the impact in a plan if the object of its first change stays the same.
pub(crate) const IMPACT_LASTS: SignedDuration = SignedDuration::from_secs(30);

/// The result of the check before the first change.
pub(crate) enum Recheck {
    /// The approved plan is still valid. Contains the step's object, unless the step creates it.
    Holds(Option<Value>),
    /// The plan would be different now.
    Differs(Box<Plan>),
    /// The target of a relative request has changed, so it is cancelled. Contains the reason.
    Outdated(String),
    /// This object shows a change by Petrel, but the database has no record of it.
    Forgotten(String),
    /// A newer version of Petrel has planned an action that this version does not know.
    UnknownAction,
}

/// Plans again, and checks whether the approval covers the new plan. The impact can change even
/// if the step's object has not, for example if more pods read a ConfigMap.
pub(crate) async fn check_plan(attempt: &mut Attempt<'_>, step: &Step) -> Result<Recheck, PlanError> {
    let (request, plan) = (attempt.request(), attempt.plan());
    let seen = match (step, step.object()) {
        (Step::Create { .. }, _) | (_, None) => None,
        // A selector can match other objects, so the loss of one only changes the plan.
        // So does the loss of an object of a plan that adapts.
        (_, Some(object))
            if catalogue::is_selector(&request.ask.target.name)
                || adapts(&attempt.runner.catalogue, request) =>
        {
            attempt.access.cluster.find(object).await?
        }
        (_, Some(object)) => Some(attempt.access.cluster.get(object).await?),
    };
    // A new plan would repeat a relative change, or report that nothing was done (G5).
    if let Some((seen, object)) = seen.as_ref().zip(step.object())
        && Box::pin(has_forgotten_change(&attempt.runner.ledger, attempt.request(), seen)).await?
    {
        return Ok(Recheck::Forgotten(format!("{} {}", object.kind, object.name)));
    }
    let is_unchanged = seen.as_ref().is_some_and(|seen| is_as_planned(plan, step, seen));
    let is_fresh = matches!(request.decision, Decision::Allow { .. })
        && attempt.lease.now().duration_since(request.created_at) < IMPACT_LASTS;
    // Drills have their own lock, so another run can have started on the same target.
    let must_yield = plan.is_drill() && attempt.runner.ledger.requests().is_locked(&plan.target).await?;
    if is_unchanged && is_fresh && !must_yield {
        return Ok(Recheck::Holds(seen));
    }
    if attempt.plan().flow.applies_file {
        let listed = Box::pin(list_file(&attempt.access, attempt.plan())).await;
        if is_fresh && Box::pin(is_file_as_planned(&attempt.access.cluster, attempt.plan(), &listed)).await? {
            return Ok(Recheck::Holds(seen));
        }
    }
    // Do not render a chart again, because it can contain random values.
    // Compare the approved manifests with the cluster, unless somebody has changed the release.
    let mut approved = plan.flow.basis.as_ref();
    if let Step::Helm { release, revision, chart, .. } = step
        && !chart.is_null()
        && helm::newest(&attempt.access.cluster, release).await?.map_or(0, |newest| newest.number)
            == *revision
    {
        approved = Some(chart);
    }
    let Some(action) = attempt.runner.catalogue.action(&plan.action) else {
        return Ok(Recheck::UnknownAction);
    };
    let policy = attempt.runner.policy.current();
    let corrects = gate::corrected_by(&attempt.runner.ledger, request).await?;
    let cluster = attempt.access.as_requester()?;
    let may_read = |scope: &Access| {
        gate::may_read(&attempt.runner.clusters, &policy, request, scope, attempt.lease.now())
    };
    let context = PlanContext {
        approved,
        corrects: &corrects,
        premises: catalogue::Premises::of(request),
        ..attempt.runner.plan_context(action, request, &plan.parameters, &cluster, &may_read)
    };
    let (new_plan, warnings) = cluster::with_warnings(catalogue::plan_with_warnings(action, context)).await;
    if action.is_relative(&plan.parameters)
        && !is_unchanged
        && let Some(why) = relative::why_outdated(context, plan, &new_plan, seen.as_ref()).await?
    {
        return Ok(Recheck::Outdated(why));
    }
    let mut new_plan = new_plan?;
    let (clusters, keys) = (&attempt.runner.clusters, attempt.runner.ledger.keys());
    if (new_plan.has_digest(&request.digest, keys) || has_only_recovered(plan, &new_plan, request, keys))
        && plan.blast.covers_dangers_of(&new_plan.blast)
    {
        let current = Request { plan: catalogue::masked_plan(&new_plan, keys).plan, ..request.clone() };
        let policy = attempt.runner.policy.current();
        if gate::approval_covers(clusters, &policy, request, &current.plan, attempt.lease.now()) {
            attempt.permits.with_current_impact = Some(Box::new(current));
            return Ok(Recheck::Holds(seen));
        }
    }
    cluster::add_warnings(&mut new_plan, warnings);
    gitops::warn(context.cluster, &mut new_plan).await;
    Ok(Recheck::Differs(Box::new(new_plan)))
}

/// Returns true if no object that a file creates or changes has changed since the plan was made.
async fn is_file_as_planned(
    cluster: &Cluster,
    plan: &Plan,
    listed: &ListedObjects,
) -> Result<bool, ClusterError> {
    let mut all = Vec::new();
    for object in objects_of_file(plan) {
        match listed.find(cluster, object).await {
            Ok(seen) => all.push(seen.unwrap_or_default()),
            Err(error) if is_transient(&error) => return Err(error),
            // A new plan finds out what the error means.
            Err(_) => return Ok(false),
        }
    }
    Ok(version_of_all(all.iter()) == plan.resource_version)
}

/// Returns true if the object shows a change of which the database has no record, by this
/// request or by a later one. A later request overwrites the annotation of this one.
async fn has_forgotten_change(ledger: &Ledger, request: &Request, object: &Value) -> Result<bool, PlanError> {
    let key = annotation(object, STEP_ANNOTATION);
    let Some(author) = key.and_then(request_of_key) else { return Ok(false) };
    if author == request.id {
        return Ok(true);
    }
    // Ignore older annotations, which can come from an earlier installation of Petrel.
    let since_request = request.created_at..ledger.now();
    if !author.created_at().is_some_and(|at| since_request.contains(&at)) {
        return Ok(false);
    }
    Ok(ledger.requests().view(author).await?.is_none_or(|view| view.steps.is_empty()))
}

/// Returns true if a request gets a new plan at its planned start, without a new approval.
pub(crate) fn adapts(actions: &Catalogue, request: &Request) -> bool {
    request.ask.not_before.is_some()
        && actions.action(&request.plan.action).is_some_and(|action| action.adapts_at_start())
}

/// Returns true if a plan differs only because failing pods have recovered. The approved
/// plan then stays valid, with its weaker verification.
fn has_only_recovered(approved: &Plan, new: &Plan, request: &Request, keys: &Keys) -> bool {
    approved.blast.was_failing
        && Plan { verify: approved.verify.clone(), ..new.clone() }.has_digest(&request.digest, keys)
}

/// Returns true if the object has not changed since the plan was made.
fn is_as_planned(plan: &Plan, step: &Step, seen: &Value) -> bool {
    let (Some(object), target) = (step.object(), &plan.target) else { return false };
    let same_name =
        object.kind == target.kind && object.name == target.name && object.namespace == target.namespace;
    same_name
        && resource_version(seen) == Some(plan.resource_version.as_str())
        && target.uid.is_some()
        && readiness::uid(seen) == target.uid.as_deref()
}
