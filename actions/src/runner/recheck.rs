//! Checks right before the first change that a request may still run (G2, G3).
//! The approval has not expired, no freeze is active, and the plan is still the approved one.

use crate::catalogue::{PlanContext, PlanError};
use crate::policy::{Facts, RequestFacts, refused_by};
use crate::runner::attempt::{Attempt, backoff, is_transient};
use crate::runner::effect::StepOutcome;
use crate::runner::lease::{Exit, Result};
use crate::runner::{effect, messages};
use crate::{catalogue, gate, gitops, helm, identity};
use jiff::{SignedDuration, Timestamp};
use ledger::{
    Activity, Decision, Phase, Plan, Replan, ReplanOutcome, Request, RunOutcome, Step, StepState, Target,
};
use serde_json::Value;
use tokio::time::Instant;

/// How long an answer of the compliance service is valid.
const COMPLIANCE_LASTS: SignedDuration = SignedDuration::from_mins(5);

/// The result of the check before the first change.
enum Recheck {
    /// The approved plan is still valid. Contains the step's object, unless the step creates it.
    Holds(Option<Value>),
    /// The plan would be different now.
    Differs(Box<Plan>),
    /// A newer version of Petrel has planned an action that this version does not know.
    UnknownAction,
}

impl Attempt<'_> {
    /// Checks the approval, freezes, caps and the plan again before the first step and the first
    /// change (G2, G3). Returns the object of the step.
    ///
    /// Ends the run without a change if it can no longer start, for example after a cancellation or
    /// an expired approval. `intended` is true if the run has already stored the step's intent.
    #[tracing::instrument(level = "debug", name = "check plan", skip_all)]
    pub async fn recheck_before_step(
        &mut self,
        index: u32,
        step: &Step,
        intended: bool,
    ) -> Result<Option<Value>> {
        if !intended {
            self.ask_compliance().await?;
        }
        let give_up = Instant::now() + self.cluster_timeout();
        let (mut backoff, mut has_waited) = (backoff(), false);
        loop {
            self.lease.ensure_active()?;
            let now = Timestamp::now();
            self.ensure_may_start(now).await?;
            if !intended {
                self.postpone(now).await?;
            } else if let Some(why) = self.why_too_late(now) {
                let outcome = StepOutcome { is_expired: true, ..StepOutcome::because(&why) };
                self.finish(Phase::Act, index, StepState::Failed, &outcome).await?;
                return Err(fail_unstarted(&why, messages::REQUEST_AGAIN));
            }
            let error = match Box::pin(self.check_plan(step)).await {
                Ok(Recheck::Holds(seen)) => {
                    if has_waited {
                        self.clear_progress().await?;
                    }
                    return Ok(seen);
                }
                Ok(Recheck::Differs(plan)) => {
                    let intended = intended.then_some(index);
                    Box::pin(self.replan(&plan, intended, now)).await?;
                    return Err(Exit::Replanned);
                }
                Ok(Recheck::UnknownAction) => {
                    tracing::warn!("a newer version of Petrel knows this action; leaving the run to it");
                    return Err(Exit::Left);
                }
                Err(PlanError::Cluster(error)) if is_transient(&error) => error.to_string(),
                Err(PlanError::Unavailable(why)) => why,
                Err(PlanError::Nothing(why)) => {
                    return Err(Exit::Ended(RunOutcome::Cancelled(format!("no longer needed: {why}"))));
                }
                Err(error) => {
                    return Err(fail_unstarted(
                        &format!("the plan is no longer valid: {error}"),
                        "Request the change again if it is still needed.",
                    ));
                }
            };
            if Instant::now() >= give_up {
                return Err(fail_unstarted(&error, "Request the change again when the outage is over."));
            }
            if has_waited {
                tracing::debug!(error, "still cannot check the cluster before the first step");
            } else {
                tracing::warn!(error, "cannot check the cluster before the first step; trying again");
                self.show_progress(&format!("Nothing has changed yet. Trying again: {error}")).await?;
                has_waited = true;
            }
            self.lease.pause(backoff.next()).await?;
        }
    }

    /// Checks expiry, freezes and caps for a plan without steps, whose result is its only effect.
    pub async fn recheck_before_result(&self) -> Result<()> {
        let now = Timestamp::now();
        self.ensure_may_start(now).await?;
        self.ask_compliance().await?;
        self.postpone(now).await
    }

    /// Ends the run if somebody has cancelled it, or if its approval has expired.
    async fn ensure_may_start(&self, now: Timestamp) -> Result<()> {
        if let Some(by) = self.lease.cancelled() {
            return Err(self.exit_cancelled_before_change(&by).await);
        }
        if now >= self.claim.start_by {
            return Err(fail_unstarted(messages::EXPIRED, messages::REQUEST_AGAIN));
        }
        Ok(())
    }

    /// Removes the progress line from the request's card.
    pub async fn clear_progress(&self) -> Result<()> {
        self.show_progress("").await
    }

    /// Shows a progress line on the request's card. An empty line removes it.
    pub async fn show_progress(&self, line: &str) -> Result<()> {
        self.lease
            .write(|| self.runner.ledger.store_progress(self.lease.fence(), line, Timestamp::now()))
            .await
    }

    /// Ends the run if the external compliance service refuses its plan now.
    /// Does not ask again while the first answer is valid.
    async fn ask_compliance(&self) -> Result<()> {
        let (request, now) = (self.request(), Timestamp::now());
        if now.duration_since(request.created_at) < COMPLIANCE_LASTS {
            return Ok(());
        }
        match self.runner.policy.objection(request.id, &request.ask, &request.plan, now).await {
            Some(why) => {
                Err(Exit::Ended(RunOutcome::Failed(format!("nothing was done: {}", messages::plain(&why)))))
            }
            None => Ok(()),
        }
    }

    /// Checks whether the approved plan is still valid. The plan is valid if its object has not
    /// changed at all. Otherwise this function plans again and compares the digests.
    async fn check_plan(&self, step: &Step) -> Result<Recheck, PlanError> {
        let (request, plan) = (self.request(), self.plan());
        let seen = match (step, step.object()) {
            (Step::Create { .. }, _) | (_, None) => None,
            (_, Some(object)) => Some(self.cluster.get(object).await?),
        };
        if seen.as_ref().is_some_and(|seen| is_as_planned(plan, step, seen)) {
            return Ok(Recheck::Holds(seen));
        }
        // Do not render a chart again, because it can contain random values.
        // Compare the approved manifests with the cluster, unless somebody has changed the release.
        let mut approved = None;
        if let Step::Helm { release, revision, chart, .. } = step
            && !chart.is_null()
            && helm::newest(&self.cluster, release).await?.map_or(0, |newest| newest.number) == *revision
        {
            approved = Some(chart);
        }
        let Some(action) = catalogue::action(&plan.action) else { return Ok(Recheck::UnknownAction) };
        let policy = self.runner.policy.current();
        let context = PlanContext {
            action: action.name(),
            risk: action.definition().risk,
            cluster: &self.cluster_as_requester()?,
            target: &request.ask.target,
            // Use the plan's parameters, because those in the request lack the text of attached
            // files.
            parameters: &plan.parameters,
            request: request.id,
            at: request.created_at,
            may_read: &|scope| {
                gate::may_read(&self.runner.clusters, &policy, request, scope, Timestamp::now())
            },
            person: &request.ask.person,
            approved,
            ledger: Some(&self.runner.ledger),
        };
        let (new_plan, warnings) = crate::cluster::with_warnings(action.plan(context)).await;
        let mut new_plan = new_plan?;
        if !has_new_approval_reason(plan, &new_plan)
            && new_plan.blast.outage_warnings.iter().all(|warning| plan.blast.notes.contains(warning))
            && new_plan.has_digest(&request.digest, self.runner.ledger.keys())
        {
            return Ok(Recheck::Holds(seen));
        }
        // Do not replace the plan of a rollback if its steps have changed. Another rollback may
        // have run first, and going back once more would restore the broken release.
        if action.is_relative(&plan.parameters) && new_plan.steps != plan.steps {
            let Target { kind, name, .. } = &plan.target;
            return Err(PlanError::Nothing(format!(
                "another rollback or release has already changed {kind} {name}"
            )));
        }
        crate::cluster::add_warnings(&mut new_plan, warnings);
        gitops::warn(context.cluster, &mut new_plan).await;
        Ok(Recheck::Differs(Box::new(new_plan)))
    }

    /// Replaces a plan that became outdated before the run's first change, and asks people again
    /// (G3). `intended` is the index of a step that the run has already begun.
    async fn replan(&mut self, plan: &Plan, intended: Option<u32>, now: Timestamp) -> Result<()> {
        let (ledger, fence, request) = (&self.runner.ledger, self.lease.fence(), self.request());
        if let Some(index) = intended {
            let outcome = StepOutcome::because("someone else changed the target after the approval");
            self.finish(Phase::Act, index, StepState::Failed, &outcome).await?;
        }
        // At a planned start, do not replace the plan. Nobody may be there to check it.
        if request.ask.not_before.is_some() {
            let why = "the cluster has changed since the approval, and the plan would be different now";
            return Err(fail_unstarted(why, messages::REQUEST_AGAIN));
        }
        let ask = &request.ask;
        let masked = catalogue::masked_plan(plan, ledger.keys());
        let policy = self.runner.policy.current();
        let count = || ledger.activity(&ask.person, &ask.action, &ask.target, policy.needed_counts(), now);
        let activity = without_request(self.lease.write(count).await?, request, now);
        let (version, cluster_labels) = (policy.version(), self.cluster.labels());
        let who = self.lease.write(|| identity::who(&policy, ledger, &ask.actor)).await?;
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
        if !matches!(decision, Decision::Refuse { .. })
            && let Some(reason) = self.runner.policy.objection(request.id, ask, &masked.plan, now).await
        {
            decision = Decision::refuse(gate::COMPLIANCE.into(), reason);
        }
        loop {
            let replan =
                Replan { plan, masked: &masked, decision: &decision, policy: version, cluster_labels };
            let outcome = self.lease.write(|| ledger.replan(fence, replan, &limits, now)).await?;
            match outcome {
                ReplanOutcome::Stored(_) => return Ok(()),
                ReplanOutcome::Cancelled(by) => {
                    return Err(self.exit_cancelled_before_change(&by).await);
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
}

/// Returns the end of a run that fails before its first change.
fn fail_unstarted(why: &str, advice: &str) -> Exit {
    Exit::Ended(RunOutcome::Failed(messages::nothing_done(why, advice)))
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

/// Returns true if the object has not changed since the plan was made.
fn is_as_planned(plan: &Plan, step: &Step, seen: &Value) -> bool {
    let (Some(object), target) = (step.object(), &plan.target) else { return false };
    let same_name =
        object.kind == target.kind && object.name == target.name && object.namespace == target.namespace;
    let version = seen.pointer("/metadata/resourceVersion").and_then(Value::as_str);
    same_name
        && version == Some(&plan.resource_version)
        && target.uid.is_some()
        && effect::uid(seen) == target.uid.as_deref()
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
