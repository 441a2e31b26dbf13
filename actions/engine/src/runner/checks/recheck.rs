//! Checks right before the first change that a request may still run (G2, G3).
//! The approval has not expired, no freeze is active, and the plan is still the approved one.

use super::{approvers, overtaken, permit, waiting};
use crate::runner::attempt::Attempt;
use crate::runner::queue::lease::{Exit, Result};
use crate::runner::retry::{Retry, Setback, is_transient};
use crate::runner::steps::act;
use crate::{gate, identity};
use actions::catalogue::{self, PlanContext, PlanError, relative};
use actions::listed::{ListedObjects, version_of_all};
use actions::policy::{Facts, RequestFacts, refused_by};
use cluster::objects::{STEP_ANNOTATION, annotation, request_of_key, resource_version};
use cluster::{ClusterError, gitops, readiness};
use jiff::{SignedDuration, Timestamp};
use ledger::{Activity, Replan, ReplanOutcome};
use model::outcome::{Advice, Reason, Veto, plain};
use model::{
    BlastRadius, Decision, Keys, MaskedPlan, ObjectRef, Outcome, Phase, Plan, Request, Step, StepState,
};
use serde_json::Value;
use text::secret::hide;

/// How long an answer of the compliance service is valid.
const COMPLIANCE_LASTS: SignedDuration = SignedDuration::from_mins(5);
/// How long Petrel trusts the impact in a plan if the object of its first change stays the same.
pub(crate) const IMPACT_LASTS: SignedDuration = SignedDuration::from_secs(30);

/// Maximum number of plans for one request. Without a limit, a request could be planned for ever.
const MAX_PLANS: u32 = 5;

const LEFTOVER_DEFINITIONS: &str = "an interrupted attempt may have installed the CustomResourceDefinitions \
    of the chart, and they remain even if this plan does not run";

/// The result of the check before the first change.
enum Recheck {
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

/// Checks the approval, freezes, caps and the plan again before the first step and the first
/// change (G2, G3). Returns the object of the step.
///
/// Ends the run without a change if it can no longer start, for example after a cancellation or
/// an expired approval.
#[tracing::instrument(level = "debug", name = "check plan", skip_all)]
pub(crate) async fn before_step(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<Option<Value>> {
    let checked = recheck_until_known(attempt, index, step).await;
    if let Err(Exit::Ended(_)) = checked {
        abandon_step(attempt, index, "the run ended before the change was made").await?;
    }
    checked
}

/// Repeats the check while the cluster does not answer.
async fn recheck_until_known(attempt: &mut Attempt<'_>, index: u32, step: &Step) -> Result<Option<Value>> {
    let mut retry = Retry::within(attempt.cluster_timeout());
    loop {
        attempt.lease.ensure_active()?;
        ensure_may_change(attempt, index).await?;
        let error = match Box::pin(check_plan(attempt, step)).await.map_err(hide_secrets) {
            Ok(Recheck::Holds(seen)) => {
                retry.finish(attempt).await?;
                ask_compliance(attempt).await?;
                ensure_still_approved(attempt).await?;
                // The plan also holds if a break-glass request has restored the old values.
                Box::pin(overtaken::ensure_not_overtaken(attempt, attempt.plan())).await?;
                // Check again, because planning and the compliance service can take long.
                ensure_may_change(attempt, index).await?;
                return Ok(seen);
            }
            Ok(Recheck::Differs(mut plan)) => {
                if has_begun(attempt, index) && has_definitions(step) {
                    plan.blast.notes.push(LEFTOVER_DEFINITIONS.into());
                }
                abandon_step(attempt, index, "someone else changed the target after the approval").await?;
                Box::pin(ensure_no_outdated_fix(attempt)).await?;
                Box::pin(replan(attempt, &plan, Timestamp::now())).await?;
                return Err(Exit::Replanned);
            }
            Ok(Recheck::Outdated(why)) => {
                return Err(nothing_done(Reason::Obsolete(plain(&hide(&why))), Advice::ChooseRevision));
            }
            Ok(Recheck::Forgotten(object)) => {
                return Err(Exit::ended(Outcome::unknown(Reason::error(format!(
                    "{object} shows a change by this request or a later one, but Petrel has no record \
                     of it. The database may have lost it in a failover. Petrel runs no further step, \
                     cleanup or undo, not even of a temporary change. Compare the cluster with the plan"
                )))));
            }
            Ok(Recheck::UnknownAction) => {
                tracing::warn!("a newer version of Petrel knows this action; leaving the run to it");
                return Err(Exit::Left);
            }
            Err(PlanError::Cluster(error @ ClusterError::Other { status: Some(401 | 404 | 409), .. })) => {
                return Err(nothing_done(
                    Reason::error(for_all_readers(attempt, &error)),
                    Advice::CheckWebhook,
                ));
            }
            Err(PlanError::Cluster(error)) if attempt.outages.is_part_of_outage(&error) => error.to_string(),
            Err(PlanError::Unavailable(why)) => why,
            Err(PlanError::Nothing(why)) => {
                return Err(nothing_done(Reason::Obsolete(why), None));
            }
            Err(error) => {
                return Err(nothing_done(
                    Reason::error(format!(
                        "the plan is no longer valid: {}",
                        for_all_readers(attempt, &error)
                    )),
                    Advice::RequestIfNeeded,
                ));
            }
        };
        let why = for_all_readers(attempt, &error);
        if !retry.again(attempt, Setback::BeforeChange(&why)).await? {
            return Err(nothing_done(Reason::error(why), Advice::RequestAfterOutage));
        }
    }
}

/// Returns a planning error as all readers of the request may see it. The error can name
/// objects that the approved plan lacks, so the right to read the request is not enough (G13).
fn for_all_readers(attempt: &Attempt<'_>, error: &impl ToString) -> String {
    let error = error.to_string();
    if !catalogue::spans_namespaces(&attempt.plan().action)
        || attempt.runner.policy.current().allows_all_queries()
    {
        return error;
    }
    tracing::info!(error, "the check before the first step has failed");
    "a new check has failed; repeat the command with --dry-run to see why".into()
}

/// Cancels a rule's fix from before an outage, because a new plan could overwrite a repair by hand.
async fn ensure_no_outdated_fix(attempt: &Attempt<'_>) -> Result<()> {
    let request = attempt.request();
    match attempt.lease.write(|| waiting::outage_since_fix(attempt.runner, request)).await?.0 {
        Some(_) => Err(nothing_done(Reason::ChangedInOutage, None)),
        None => Ok(()),
    }
}

/// Checks expiry, freezes and caps for a plan without steps, whose result is its only effect.
pub(crate) async fn before_result(attempt: &Attempt<'_>) -> Result<()> {
    ask_compliance(attempt).await?;
    ensure_still_approved(attempt).await?;
    attempt.lease.read_cancellation().await?;
    ensure_may_change(attempt, 0).await
}

/// Ends the run if its requester or one of its approvers has lost their rights.
async fn ensure_still_approved(attempt: &Attempt<'_>) -> Result<()> {
    let why = Box::pin(approvers::void_approval(attempt)).await?;
    why.map_or(Ok(()), |why| Err(nothing_done(Reason::Vetoed(why), Advice::RequestAgain)))
}

/// Ends or postpones the run if it is cancelled, expired or frozen, or if a cap is full.
async fn ensure_may_change(attempt: &Attempt<'_>, index: u32) -> Result<()> {
    let now = Timestamp::now();
    if let Some(by) = attempt.lease.cancelled() {
        return Err(attempt.exit_cancelled_before_change(&by).await);
    }
    if now >= attempt.claim.start_by {
        return Err(nothing_done(Reason::Vetoed(Veto::Expired), Advice::RequestAgain));
    }
    if !has_begun(attempt, index) {
        return waiting::postpone(attempt, now).await;
    }
    permit::lateness(attempt)
        .map_or(Ok(()), |why| Err(nothing_done(Reason::Vetoed(why), Advice::RequestAgain)))
}

/// Returns true if the step's intent is stored. Here, that means an attempt was refused.
fn has_begun(attempt: &Attempt<'_>, index: u32) -> bool {
    attempt.record(Phase::Act, index).is_some_and(|record| record.state == StepState::Intended)
}

/// Stores that a begun step has changed nothing, so that the run skips its cleanup.
async fn abandon_step(attempt: &mut Attempt<'_>, index: u32, why: &str) -> Result<()> {
    if !has_begun(attempt, index) {
        return Ok(());
    }
    act::end_unsent(attempt, index, why.into()).await.map(drop)
}

/// Ends the run if the external compliance service refuses its plan now.
/// Does not ask again while the first answer is valid and the impact is the same.
async fn ask_compliance(attempt: &Attempt<'_>) -> Result<()> {
    let (request, now) =
        (attempt.with_current_impact.as_deref().unwrap_or(attempt.request()), Timestamp::now());
    let impact =
        |plan: &MaskedPlan| (plan.risk, plan.blast.pods, plan.blast.total_pods, plan.blast.percent());
    if now.duration_since(request.created_at) < COMPLIANCE_LASTS
        && impact(&request.plan) == impact(&attempt.request().plan)
    {
        return Ok(());
    }
    match attempt.runner.policy.objection(request.id, &request.ask, &request.plan, now).await {
        Some(why) => Err(nothing_done(Reason::error(why), None)),
        None => Ok(()),
    }
}

/// Plans again, and checks whether the approval covers the new plan. The impact can change even
/// if the step's object has not, for example if more pods read a ConfigMap.
async fn check_plan(attempt: &mut Attempt<'_>, step: &Step) -> Result<Recheck, PlanError> {
    let (request, plan) = (attempt.request(), attempt.plan());
    let seen = match (step, step.object()) {
        (Step::Create { .. }, _) | (_, None) => None,
        // A selector can match other objects, so the loss of one only changes the plan.
        // So does the loss of an object of a plan that adapts.
        (_, Some(object)) if catalogue::is_selector(&request.ask.target.name) || adapts(request) => {
            attempt.cluster.find(object).await?
        }
        (_, Some(object)) => Some(attempt.cluster.get(object).await?),
    };
    // A new plan would repeat a relative change, or report that nothing was done (G5).
    if let Some((seen, object)) = seen.as_ref().zip(step.object())
        && Box::pin(has_forgotten_change(attempt, seen)).await?
    {
        return Ok(Recheck::Forgotten(format!("{} {}", object.kind, object.name)));
    }
    let is_unchanged = seen.as_ref().is_some_and(|seen| is_as_planned(plan, step, seen));
    let is_fresh = matches!(request.decision, Decision::Allow { .. })
        && Timestamp::now().duration_since(request.created_at) < IMPACT_LASTS;
    // Drills have their own lock, so another run can have started on the same target.
    let must_yield = plan.is_drill() && attempt.runner.ledger.requests().is_locked(&plan.target).await?;
    if is_unchanged && is_fresh && !must_yield {
        return Ok(Recheck::Holds(seen));
    }
    if attempt.applies_file() {
        let listed = Box::pin(list_file(attempt)).await;
        if is_fresh && Box::pin(is_file_as_planned(attempt, &listed)).await? {
            return Ok(Recheck::Holds(seen));
        }
    }
    // Do not render a chart again, because it can contain random values.
    // Compare the approved manifests with the cluster, unless somebody has changed the release.
    let mut approved = plan.flow.basis.as_ref();
    if let Step::Helm { release, revision, chart, .. } = step
        && !chart.is_null()
        && helm::newest(&attempt.cluster, release).await?.map_or(0, |newest| newest.number) == *revision
    {
        approved = Some(chart);
    }
    let Some(action) = attempt.runner.catalogue.action(&plan.action) else {
        return Ok(Recheck::UnknownAction);
    };
    let policy = attempt.runner.policy.current();
    let corrects = gate::corrected_by(&attempt.runner.ledger, request).await?;
    let context = PlanContext {
        action: action.name(),
        risk: action.definition().risk,
        cluster: &attempt.cluster_as_requester()?,
        target: &request.ask.target,
        // Use the plan's parameters, because those in the request lack the text of attached
        // files.
        parameters: &plan.parameters,
        request: request.id,
        at: request.created_at,
        may_read: &|scope| {
            gate::may_read(&attempt.runner.clusters, &policy, request, scope, Timestamp::now())
        },
        person: &request.ask.person,
        approved,
        corrects: &corrects,
        may_name_all: policy.allows_all_queries(),
        ledger: Some(&attempt.runner.ledger),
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
        && !has_new_approval_reason(plan, &new_plan)
        && !has_new_serious_warning(plan, &new_plan)
    {
        let current = Request { plan: catalogue::masked_plan(&new_plan, keys).plan, ..request.clone() };
        let policy = attempt.runner.policy.current();
        if gate::approval_covers(clusters, &policy, request, &current.plan, Timestamp::now()) {
            attempt.with_current_impact = Some(Box::new(current));
            return Ok(Recheck::Holds(seen));
        }
    }
    cluster::add_warnings(&mut new_plan, warnings);
    gitops::warn(context.cluster, &mut new_plan).await;
    Ok(Recheck::Differs(Box::new(new_plan)))
}

/// Returns the objects of a file that the plan creates or changes, in the order of their steps.
fn objects_of_file(plan: &Plan) -> Vec<&ObjectRef> {
    let writes = plan.steps.iter().filter(|step| matches!(step, Step::Create { .. } | Step::Patch { .. }));
    writes.filter_map(Step::object).collect()
}

/// Lists the objects of a file, and remembers them for the run's next calls.
pub(crate) async fn list_file(attempt: &Attempt<'_>) -> ListedObjects {
    let objects = objects_of_file(attempt.plan());
    let listed = ListedObjects::read(&attempt.cluster, objects.clone()).await;
    for object in objects {
        if let Some(seen) = listed.get(object) {
            attempt.with_known(object, |known| known.seen = Some(seen.clone()));
        }
    }
    listed
}

/// Returns true if no object that a file creates or changes has changed since the plan was made.
async fn is_file_as_planned(attempt: &Attempt<'_>, listed: &ListedObjects) -> Result<bool, ClusterError> {
    let mut all = Vec::new();
    for object in objects_of_file(attempt.plan()) {
        match listed.find(&attempt.cluster, object).await {
            Ok(seen) => all.push(seen.unwrap_or_default()),
            Err(error) if is_transient(&error) => return Err(error),
            // A new plan finds out what the error means.
            Err(_) => return Ok(false),
        }
    }
    Ok(version_of_all(all.iter()) == attempt.plan().resource_version)
}

/// Returns true if the object shows a change of which the database has no record, by this
/// request or by a later one. A later request overwrites the annotation of this one.
async fn has_forgotten_change(attempt: &Attempt<'_>, object: &Value) -> Result<bool, PlanError> {
    let key = annotation(object, STEP_ANNOTATION);
    let Some(author) = key.and_then(request_of_key) else { return Ok(false) };
    if author == attempt.request().id {
        return Ok(true);
    }
    // Ignore older annotations, which can come from an earlier installation of Petrel.
    let since_request = attempt.request().created_at..Timestamp::now();
    if !author.created_at().is_some_and(|at| since_request.contains(&at)) {
        return Ok(false);
    }
    Ok(attempt.runner.ledger.requests().view(author).await?.is_none_or(|view| view.steps.is_empty()))
}

/// Returns true if a request gets a new plan at its planned start, without a new approval.
fn adapts(request: &Request) -> bool {
    request.ask.not_before.is_some()
        && catalogue::built_in_action(&request.plan.action).is_some_and(|action| action.adapts_at_start())
}

/// Returns true if a new plan has the goal of the approved one, changes no other objects, and has no
/// danger that the approvers have not seen. The goal is in [`model::Flow::basis`].
fn stays_within(approved: &Plan, new_plan: &Plan) -> bool {
    let is_approved = |step: &Step| match step {
        Step::Patch { object, .. } => approved
            .steps
            .iter()
            .any(|old| matches!(old, Step::Patch { object: seen, .. } if seen.is_same(object))),
        Step::Wait { .. } => true,
        _ => approved.steps.contains(step),
    };
    new_plan.flow == approved.flow
        && new_plan.risk <= approved.risk
        && new_plan.steps.iter().all(is_approved)
        && !has_new_approval_reason(approved, new_plan)
        && !has_new_serious_warning(approved, new_plan)
}

/// Replaces the plan at a planned start if the approval covers the new one (G3), whose undo restores
/// the present values (G7). Otherwise ends the run, because nobody may be there to check a new plan.
async fn adapt(attempt: &Attempt<'_>, plan: &Plan, now: Timestamp) -> Result<()> {
    let (runner, fence, request) = (attempt.runner, attempt.lease.fence(), attempt.request());
    let masked = catalogue::masked_plan(plan, runner.ledger.keys());
    let is_covered = adapts(request)
        && request.revision < MAX_PLANS
        && stays_within(attempt.plan(), plan)
        && gate::approval_covers(&runner.clusters, &runner.policy.current(), request, &masked.plan, now);
    if !is_covered {
        let why = "the cluster has changed since the approval, and the plan would be different now";
        return Err(nothing_done(Reason::error(why), Advice::RequestAgain));
    }
    ensure_still_approved(attempt).await?;
    match attempt.lease.write(|| runner.ledger.runs().adapt_plan(fence, plan, &masked, now)).await? {
        Some(by) => Err(attempt.exit_cancelled_before_change(&by).await),
        None => Ok(()),
    }
}

/// Replaces a plan that became outdated before the run's first change, and asks people again
/// (G3).
async fn replan(attempt: &Attempt<'_>, plan: &Plan, now: Timestamp) -> Result<()> {
    let (ledger, fence, request) = (&attempt.runner.ledger, attempt.lease.fence(), attempt.request());
    if request.ask.not_before.is_some() {
        return Box::pin(adapt(attempt, plan, now)).await;
    }
    if request.revision >= MAX_PLANS {
        let why = format!("the plan has changed {MAX_PLANS} times");
        return Err(nothing_done(Reason::error(why), Advice::CheckControllers));
    }
    let ask = &request.ask;
    let masked = catalogue::masked_plan(plan, ledger.keys());
    let policy = attempt.runner.policy.current();
    let count = || {
        ledger.requests().activity(&ask.person, ask.judged_action(), &ask.target, policy.needed_counts(), now)
    };
    let activity = without_request(attempt.lease.write(count).await?, request, now);
    let (version, cluster_labels) = (policy.version(), attempt.cluster.labels());
    let who = attempt.lease.write(|| identity::who(&policy, ledger, &ask.actor)).await?;
    // Ignore the identity if it belongs to another person now.
    let who = who.filter(|who| who.person == ask.person);
    let (mut decision, limits) = match &who {
        Some(who) if policy.has_lost_any(who, &ask.oidc_groups) => {
            (Decision::refuse("default".into(), gate::LOST_GROUPS.into()), Vec::new())
        }
        Some(who) => {
            let asked = RequestFacts { who, ask, cluster_labels, activity: &activity, now };
            let facts = Facts { asked, plan: &masked.plan };
            (policy.decide(facts).decision, policy.concurrency_limits(facts))
        }
        None => {
            let reason = format!(
                "the cluster has changed, and the policy no longer knows {}, who asked for this",
                ask.actor
            );
            (Decision::refuse("default".into(), reason), Vec::new())
        }
    };
    if matches!(decision, Decision::Allow { .. }) {
        overtaken::ensure_not_overtaken(attempt, plan).await?;
    }
    if !matches!(decision, Decision::Refuse { .. })
        && let Some(reason) = attempt.runner.policy.objection(request.id, ask, &masked.plan, now).await
    {
        decision = Decision::refuse(gate::COMPLIANCE.into(), reason);
    }
    loop {
        let replan = Replan { plan, masked: &masked, decision: &decision, policy: version, cluster_labels };
        let outcome = attempt.lease.write(|| ledger.runs().replan(fence, replan, &limits, now)).await?;
        match outcome {
            ReplanOutcome::Stored(_) => return Ok(()),
            ReplanOutcome::Cancelled(by) => {
                return Err(attempt.exit_cancelled_before_change(&by).await);
            }
            // Other requests have reached the concurrency limit since the counts were read.
            // Store the new plan as refused. That write cannot hit the limit again.
            ReplanOutcome::LimitReached(limit) => {
                let Some(who) = &who else { unreachable!("a refused plan has no limits") };
                decision = refused_by(&limit, who, ask);
            }
        }
    }
}

fn has_definitions(step: &Step) -> bool {
    matches!(step, Step::Helm { chart, .. } if helm::has_definitions(chart))
}

/// Hides the secrets in a planning error, which can quote parameters and objects of the cluster.
fn hide_secrets(error: PlanError) -> PlanError {
    match error {
        PlanError::Unavailable(why) => PlanError::Unavailable(hide(&why)),
        PlanError::Database(_) => PlanError::Unavailable(hide(&error.to_string())),
        PlanError::Nothing(why) => PlanError::Nothing(hide(&why)),
        // The cluster's client has masked the answers in these errors, and their kind matters.
        PlanError::Cluster(error) if is_transient(&error) => PlanError::Cluster(error),
        PlanError::Cluster(ClusterError::Forbidden { message }) => {
            ClusterError::Forbidden { message: hide(&message) }.into()
        }
        error => PlanError::Invalid(hide(&error.to_string())),
    }
}

/// Returns the end of a run that has changed nothing.
fn nothing_done(why: Reason, advice: impl Into<Option<Advice>>) -> Exit {
    Exit::ended(Outcome::nothing_done(why, advice))
}

/// Returns true if a plan differs only because failing pods have recovered. The approved
/// plan then stays valid, with its weaker verification.
fn has_only_recovered(approved: &Plan, new: &Plan, request: &Request, keys: &Keys) -> bool {
    approved.blast.was_failing
        && Plan { verify: approved.verify.clone(), ..new.clone() }.has_digest(&request.digest, keys)
}

/// Returns true if the new plan needs approval for a reason that the approvers have not seen.
/// The digest does not cover that reason. For example, the same change may now delete volumes.
fn has_new_approval_reason(approved: &Plan, new_plan: &Plan) -> bool {
    let Some(reason) = &new_plan.blast.approval_reason else { return false };
    match &approved.blast.approval_reason {
        Some(old_reason) => old_reason != reason && !approved.blast.notes.contains(reason),
        None => true,
    }
}

fn has_new_serious_warning(approved: &Plan, new_plan: &Plan) -> bool {
    let BlastRadius { notes, serious_warnings, .. } = &approved.blast;
    let is_known = |warning| notes.contains(warning) || serious_warnings.contains(warning);
    !new_plan.blast.serious_warnings.iter().all(is_known)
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

/// Returns the policy's counts without this request, so that it does not block itself.
fn without_request(activity: Activity, request: &Request, now: Timestamp) -> Activity {
    let recent = u32::from(now.duration_since(request.created_at) < SignedDuration::from_hours(1));
    Activity {
        person_last_hour: activity.person_last_hour.saturating_sub(recent),
        action_last_hour: activity.action_last_hour.saturating_sub(recent),
        cluster_last_hour: activity.cluster_last_hour.saturating_sub(recent),
        person_running: activity.person_running.saturating_sub(1),
        action_running: activity.action_running.saturating_sub(1),
        cluster_running: activity.cluster_running.saturating_sub(1),
        target_busy: activity.target_busy.filter(|busy| *busy != request.id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_adapted_plan_may_leave_out_objects_but_add_none() {
        let patch = |name: &str| Step::Patch {
            object: model::examples::object(name),
            kind: model::PatchKind::Merge,
            body: serde_json::json!({"spec": {"replicas": 6}}),
        };
        let plan =
            |steps: Vec<Step>| Plan { steps, risk: model::Risk::Medium, ..model::examples::plan("cart") };
        let (approved, fewer) = (plan(vec![patch("cart"), patch("web")]), plan(vec![patch("web")]));
        assert!(stays_within(&approved, &fewer));

        let mut others = vec![fewer; 5];
        others[0].steps.push(patch("db"));
        others[1].steps.push(Step::Suspend { owner: model::examples::object("web"), cluster: None });
        others[2].risk = model::Risk::High;
        others[3].flow.basis = Some("other sizes".into());
        others[4].blast.serious_warnings.push("a webhook also replaces all pods".into());
        for other in others {
            assert!(!stays_within(&approved, &other), "{other:?}");
        }
    }

    #[test]
    fn planning_errors_lose_their_secrets() {
        let forbidden = |message| ClusterError::Forbidden { message }.into();
        for error in
            [PlanError::Invalid, PlanError::NotFound, PlanError::Nothing, PlanError::Unavailable, forbidden]
        {
            let text = hide_secrets(error("postgres://app:hunter2@db".into())).to_string();
            assert!(text.contains("app:(hidden)@db"), "{text}");
        }
    }
}
