//! What the worker of a run writes about the whole run: verification, undo, progress, a new plan
//! and the result.
//!
//! Each write locks the run and compares its fencing token, so a worker without the lease cannot
//! write. Workers can safely repeat a write whose answer was lost.

use super::{encrypted_plan, layers, standing, temporary};
use crate::audit::entry_body::body_text;
use crate::database::connection::DbConnection;
use crate::database::error::corrupt;
use crate::database::time::{timestamp, utc};
use crate::requests::change::{queue_run, record, write_state};
use crate::requests::limit;
use crate::requests::related::{self, Relation};
use crate::requests::request::{insert_vote, signed_votes};
use crate::requests::request_row::{PlanColumns, Success};
use crate::runs::lock::{Locked, LockedRun, lock_run, lock_run_and_request};
use crate::signed::Document;
use crate::{ConcurrencyLimit, LedgerError, LimitReached, Result, Runs, Wake, sql};
use jiff::{SignedDuration, Timestamp};
use model::outcome::Ending;
use model::{
    Actor, Claim, Decision, Digest, Fence, Keys, MaskedPlanWithDigest, Outcome, Plan, ProgressLine, Request,
    RequestId, RequestState, RunFailure, RunId, UndoCause, Vote, entry_kind,
};
use serde_json::{Value, json};
use sqlx::PgExecutor;
use std::collections::BTreeMap;

/// A new plan for a request, with the policy's decision.
#[derive(Clone, Copy, Debug)]
pub struct Replan<'a> {
    pub plan: &'a Plan,
    /// The part of the plan that is stored unencrypted.
    pub masked: &'a MaskedPlanWithDigest,
    pub decision: &'a Decision,
    /// The version of the policy file that decided about the plan.
    pub policy: &'a str,
    /// The labels of the cluster when the policy decided.
    pub cluster_labels: &'a BTreeMap<String, String>,
}

/// The result of [`crate::Runs::replan`].
#[derive(Clone, Debug, PartialEq)]
pub enum ReplanOutcome {
    /// The request with its new plan.
    Stored(Request),
    /// This identity has cancelled the request. Nothing was written.
    Cancelled(Actor),
    /// The new plan could run at once, but this limit is reached. Nothing was written.
    LimitReached(LimitReached),
}

/// What a line of progress on a card reports.
enum ProgressKind {
    Normal { verify_until: Timestamp },
    LateUndo,
}

impl Runs<'_> {
    /// Starts verification and returns its deadline. A repeated call returns the stored deadline.
    pub async fn begin_verify(self, fence: &Fence, until: Timestamp, now: Timestamp) -> Result<Timestamp> {
        // Use the precision of the database, so that a repeated call returns the same deadline.
        let until = timestamp(utc(until));
        let query = sqlx::query!(
            "/* run.verify */ with held as materialized (
                 select u.request, u.worker, u.verify_until, r.state, r.actor
                 from run u join request r on r.id = u.request
                 where u.id = $1 and u.token = $2 and u.worker is not null for no key update of r, u
             ), begun as (
                 update run set phase = 'verify', verify_until = $3, progress = null, undo_is_late = false from held
                 where id = $1 and held.verify_until is null and held.state = 'running'
                 returning held.request, held.worker
             ), verifying as (
                 update request set state = 'verifying', updated_at = $4 from begun where id = begun.request
             ), recorded as (
                 insert into entry (at, kind, actor, request, body)
                 select $4, $5, 'runner:' || worker, request, $6::text::json from begun
             ), redrawn as (
                 update card set version = version + 1 from begun where card.request = begun.request
             )
             select request, verify_until, state, actor from held",
            fence.run.0,
            fence.token,
            utc(until),
            utc(now),
            entry_kind::RUN_VERIFYING,
            body_text(&json!({"run": fence.run, "until": until}))
        );
        let before = query.fetch_optional(&self.pool).await.map_err(sql("begin to verify"))?;
        let before = before.ok_or(LedgerError::Fenced(fence.run))?;
        if let Some(stored) = before.verify_until {
            return Ok(timestamp(stored));
        }
        if before.state != RequestState::Running.as_str() {
            return Err(corrupt("begin to verify", format!("the request is {}", before.state)));
        }
        self.wake(Wake::Request(RequestId(before.request)));
        // An incident may be waiting for this request.
        if before.actor.parse().is_ok_and(|actor: Actor| actor.is_alert()) {
            self.wake(Wake::Incident);
        }
        Ok(until)
    }

    /// Starts undoing the run because verification or a step has failed. The request keeps its
    /// state.
    pub async fn begin_undo(
        self,
        fence: &Fence,
        cause: UndoCause,
        because: &str,
        now: Timestamp,
    ) -> Result<()> {
        let db_error = sql("begin to undo");
        let mut tx = self.begin().await.map_err(db_error)?;
        let LockedRun { request, runner } = lock_run(&mut tx, fence).await?;
        let query = sqlx::query!(
            "/* run.undo */ update run
             set phase = 'undo', undo_because = $2, undo_cause = $3, progress = null, undo_is_late = false
             where id = $1 and phase <> 'undo'",
            fence.run.0,
            because,
            cause.as_str()
        );
        let begun = query.execute(&mut *tx).await.map_err(db_error)?;
        if begun.rows_affected() > 0 {
            let body = json!({"run": fence.run, "because": because});
            record(&mut tx, request, entry_kind::RUN_UNDOING, &runner, body, now).await?;
        }
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Request(request));
        Ok(())
    }

    /// Stores a line of progress for the card, such as `4 of 6 pods ready`, and the new end of
    /// verification.
    pub async fn store_progress(
        self,
        fence: &Fence,
        line: impl Into<ProgressLine>,
        verify_until: Timestamp,
    ) -> Result<()> {
        self.write_progress(fence, line.into(), ProgressKind::Normal { verify_until }).await
    }

    /// Stores a line of progress that says why an undo is late. The undo counts as late until
    /// the next line, or until the step ends.
    pub async fn report_late_undo(self, fence: &Fence, line: &str) -> Result<()> {
        self.write_progress(fence, line.into(), ProgressKind::LateUndo).await
    }

    async fn write_progress(self, fence: &Fence, line: ProgressLine, kind: ProgressKind) -> Result<()> {
        let undo_is_late = matches!(kind, ProgressKind::LateUndo);
        let verify_until = match kind {
            ProgressKind::Normal { verify_until } => Some(verify_until),
            ProgressKind::LateUndo => None,
        };
        let query = sqlx::query_scalar!(
            "/* run.progress */ with held_run as (
                 -- Finds no row if another worker has taken over.
                 update run set progress = $3, progress_percent = $6, undo_is_late = $5,
                     verify_until = case phase when 'verify' then coalesce($4, verify_until) else verify_until end,
                     undo_until = case phase when 'undo' then greatest($4, undo_until) end
                 where id = $1 and token = $2 and worker is not null
                 returning request
             ), redrawn_card as (
                 -- A new version makes the outbox deliver the card again.
                 update card set version = version + 1 from held_run where card.request = held_run.request
             )
             -- Does not wait for the disk, because a lost line does no harm.
             select request from held_run, set_config('synchronous_commit', 'off', true)",
            fence.run.0,
            fence.token,
            line.text,
            verify_until.map(utc),
            undo_is_late,
            line.percent.map(i16::from)
        );
        let request = query.fetch_optional(&self.pool).await.map_err(sql("write progress"))?;
        let request = request.ok_or(LedgerError::Fenced(fence.run))?;
        self.wake(Wake::Request(RequestId(request)));
        Ok(())
    }

    /// Stores the Kubernetes warning events of a verified workload in `namespace`. An empty text
    /// removes them. The audit log gets no copy, because its readers need not be allowed to read
    /// events (G13).
    pub async fn store_warnings(self, fence: &Fence, namespace: Option<&str>, warnings: &str) -> Result<()> {
        let query = sqlx::query_scalar!(
            r#"/* run.warnings */ with held_run as (
                   -- Finds no row if another worker has taken over.
                   update run set warnings = nullif($3::text, ''), warnings_namespace = $4
                   where id = $1 and token = $2 and worker is not null
                   returning request
               ), redrawn_card as (
                   -- A new version makes the outbox deliver the card again.
                   update card set version = version + 1 from held_run where card.request = held_run.request
               )
               select request as "request!" from held_run"#,
            fence.run.0,
            fence.token,
            warnings,
            namespace
        );
        let request = query.fetch_optional(&self.pool).await.map_err(sql("store warning events"))?;
        let request = request.ok_or(LedgerError::Fenced(fence.run))?;
        self.wake(Wake::Request(RequestId(request)));
        Ok(())
    }

    /// Replaces the plan of a request, because the cluster changed before the first step. Ends the
    /// current run. If the policy allows the new plan without approval, queues a new run.
    pub async fn replan(
        self,
        fence: &Fence,
        Replan { plan, masked, decision, policy, cluster_labels }: Replan<'_>,
        limits: &[ConcurrencyLimit],
        now: Timestamp,
    ) -> Result<ReplanOutcome> {
        let db_error = sql("store a new plan");
        let mut tx = self.begin().await.map_err(db_error)?;
        let (run, previous, runner) = match lock_run_and_request(&mut tx, &self, fence).await? {
            Locked::Held { run, request, runner } => (run, request, runner),
            Locked::Ended(request) => return Ok(ReplanOutcome::Stored(request)),
        };
        if let Some(by) = &previous.cancel {
            return Ok(ReplanOutcome::Cancelled(by.clone()));
        }
        let (old_digest, had_layers) = (previous.digest, previous.plan.has_layers());
        let had_approvers = matches!(previous.decision, Decision::Needs { .. });
        let mut request = previous
            .replan(masked.clone(), decision.clone(), policy.into(), now)
            .map_err(|refusal| corrupt("store a new plan", refusal))?;
        request.ask.cluster_labels = Some(cluster_labels.clone());
        if let Some(reached) = limit::lock_and_check(&mut tx, limits, &request).await? {
            return Ok(ReplanOutcome::LimitReached(reached));
        }
        if had_layers {
            layers::remove(&mut tx, &self, &request, None).await?;
            temporary::close(&mut tx, request.id, now).await?;
        }
        end_replaced_run(&mut tx, run.id, now).await?;
        write_new_plan(&mut tx, &self.keys, &request).await?;
        let body = replanned_entry(run.id, old_digest, &request, plan);
        record(&mut tx, request.id, entry_kind::REQUEST_REPLANNED, &runner, body, now).await?;
        if had_approvers && request.state == RequestState::Refused {
            notify_approvers_of_refusal(&mut tx, &request).await?;
        }
        queue_run(&mut tx, &self.keys, &request, None).await?;
        encrypted_plan::store(&mut tx, &self.keys, &request, plan).await?;
        tx.commit().await.map_err(db_error)?;
        self.requests().wake_for(&request);
        Ok(ReplanOutcome::Stored(request))
    }

    /// Like [`Self::replan`], for a plan that the approval covers (G3). The decision and the votes
    /// pass to the new plan, whose run is queued at once. Returns who has cancelled the request, if
    /// somebody has, and then writes nothing.
    pub async fn adapt_plan(
        self,
        fence: &Fence,
        plan: &Plan,
        masked: &MaskedPlanWithDigest,
        now: Timestamp,
    ) -> Result<Option<Actor>> {
        const WHAT: &str = "store an adapted plan";
        let db_error = sql(WHAT);
        let mut tx = self.begin().await.map_err(db_error)?;
        let Locked::Held { run, request: previous, runner } =
            lock_run_and_request(&mut tx, &self, fence).await?
        else {
            return Ok(None);
        };
        if previous.cancel.is_some() {
            return Ok(previous.cancel);
        }
        let votes = signed_votes(&mut tx, &self, &previous).await?;
        let votes = votes.ok_or_else(|| corrupt(WHAT, "Petrel did not sign one of its votes"))?;
        let (old_digest, decision, policy) =
            (previous.digest, previous.decision.clone(), previous.policy.clone());
        let request = previous
            .replan(masked.clone(), decision, policy, now)
            .map_err(|refusal| corrupt(WHAT, refusal))?;
        layers::remove(&mut tx, &self, &request, None).await?;
        temporary::close(&mut tx, request.id, now).await?;
        end_replaced_run(&mut tx, run.id, now).await?;
        // The database accepts votes only while the request waits for them.
        write_new_plan(&mut tx, &self.keys, &request).await?;
        for vote in &votes {
            // The vote keeps its time, from which the runner looks for newer emergency changes.
            let kept = Vote { digest: request.digest, ..vote.clone() };
            insert_vote(&mut tx, &self.keys, &request, &kept).await?;
        }
        let request = request.keep_approval(&votes, now).map_err(|refusal| corrupt(WHAT, refusal))?;
        write_state(&mut tx, &request).await?;
        let mut body = replanned_entry(run.id, old_digest, &request, plan);
        body["kept_votes"] = votes.iter().map(|vote| vote.actor.as_str()).collect();
        record(&mut tx, request.id, entry_kind::REQUEST_REPLANNED, &runner, body, now).await?;
        queue_run(&mut tx, &self.keys, &request, None).await?;
        encrypted_plan::store(&mut tx, &self.keys, &request, plan).await?;
        tx.commit().await.map_err(db_error)?;
        self.requests().wake_for(&request);
        Ok(None)
    }

    /// Ends the run, and releases its lease and its target.
    pub async fn end_run(self, fence: &Fence, outcome: &Outcome, now: Timestamp) -> Result<Request> {
        let db_error = sql("end a run");
        let mut tx = self.begin().await.map_err(db_error)?;
        let (run, request, runner) = match lock_run_and_request(&mut tx, &self, fence).await? {
            Locked::Held { run, request, runner } => (run, request, runner),
            Locked::Ended(request) => return Ok(request),
        };
        let request = request.end(outcome.clone(), now).map_err(|refusal| corrupt("end a run", refusal))?;
        let mut others = Vec::new();
        if request.plan.has_layers() {
            let keeps = keeps_lasting_layers(&request, outcome);
            if keeps && !request.plan.is_short_lived() {
                others = layers::take_effect(&mut tx, &self, run.id, &request, &runner, now).await?;
            }
            layers::remove(&mut tx, &self, &request, keeps.then_some(run.id)).await?;
            temporary::close(&mut tx, request.id, now).await?;
        }
        if let Some(undone) = request.ask.undoes().filter(|_| request.state.is_carried_out()) {
            layers::give_back(&mut tx, &self, undone).await?;
            related::insert(&mut tx, request.id, Relation::Undoes, undone).await?;
            related::redraw(&mut *tx, undone).await?;
            others.push(undone);
        }
        let begins_plans = request.state.is_carried_out() && !request.plan.flow.standing.is_empty();
        if begins_plans {
            standing::begin(&mut tx, &self, &request).await?;
        }
        let ended = write_end(&mut *tx, &self.keys, fence, run.attempt, &request, false).await?;
        let ended = ended.ok_or(LedgerError::Fenced(fence.run))?;
        tx.commit().await.map_err(db_error)?;
        self.wake_after_end(&request, ended);
        others.into_iter().for_each(|other| self.wake(Wake::Request(other)));
        if begins_plans {
            self.wake(Wake::Plan);
        }
        Ok(request)
    }

    /// Like [`Self::end_run`], with one statement for a lasting change that has been carried out and
    /// concerns no other request.
    pub async fn end_claimed_run(self, claim: &Claim, outcome: &Outcome, now: Timestamp) -> Result<Request> {
        let Request { plan, ask, .. } = &claim.request;
        let stands_alone = !plan.has_layers() && plan.flow.standing.is_empty() && ask.undoes().is_none();
        if stands_alone && outcome.state().is_carried_out() {
            let expected = Request { state: RequestState::Verifying, cancel: None, ..claim.request.clone() };
            let request =
                expected.end(outcome.clone(), now).map_err(|refusal| corrupt("end a run", refusal))?;
            let ended =
                write_end(&self.pool, &self.keys, &claim.fence, claim.run.attempt, &request, true).await?;
            if let Some(ended) = ended {
                self.wake_after_end(&request, ended);
                return Ok(request);
            }
        }
        Box::pin(self.end_run(&claim.fence, outcome, now)).await
    }

    fn wake_after_end(self, request: &Request, ended: EndedRun) {
        self.wake_with_card(Wake::Request(request.id), ended.is_shown);
        // The trigger `request_moved` writes no notice about a quick success that needed no votes.
        let is_routine = request.state == RequestState::Succeeded
            && matches!(request.decision, Decision::Allow { .. })
            && request.updated_at.duration_since(request.created_at) < SignedDuration::from_mins(1);
        if !is_routine {
            self.wake(Wake::Notice);
        }
        if request.ask.actor.is_alert() {
            self.wake(Wake::Incident);
        }
        if ended.is_target_awaited {
            self.wake(Wake::Run);
        }
    }

    /// Returns a run to the queue, so that another worker can continue at once. Decrements
    /// `attempt`, but not below 1, because the attempt has not failed.
    pub async fn release_run(self, fence: &Fence) -> Result<()> {
        let db_error = sql("release a run");
        let mut tx = self.begin().await.map_err(db_error)?;
        let LockedRun { request, runner } = lock_run(&mut tx, fence).await?;
        let query = sqlx::query!(
            "/* run.release */ update run
             set worker = null, lease_until = null, progress = null, undo_is_late = false,
                 attempt = greatest(attempt - 1, 1)
             where id = $1",
            fence.run.0
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        let body = json!({"run": fence.run});
        record(&mut tx, request, entry_kind::RUN_RELEASED, &runner, body, self.now()).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Request(request));
        self.wake(Wake::Run);
        Ok(())
    }
}

/// Returns true if a run that ends in this way leaves the lasting part of its change in the cluster.
fn keeps_lasting_layers(ended: &Request, outcome: &Outcome) -> bool {
    let is_stopped = matches!(
        outcome.ending,
        Ending::Cancelled { .. }
            | Ending::Stopped { changes: Some(_), .. }
            | Ending::Replaced { by: Some(_) }
    );
    ended.state.is_carried_out() || is_stopped && !ended.plan.is_short_lived()
}

/// Ends a run whose plan is replaced.
async fn end_replaced_run(tx: &mut DbConnection, run: RunId, now: Timestamp) -> Result<()> {
    let query = sqlx::query!(
        "update run set phase = 'done', worker = null, lease_until = null, ended_at = $2 where id = $1",
        run.0,
        utc(now)
    );
    query.execute(tx).await.map(drop).map_err(sql("store a new plan"))
}

/// Stores the signed plan of a request's new revision, with the policy's decision and the state.
pub(crate) async fn write_new_plan(tx: &mut DbConnection, keys: &Keys, request: &Request) -> Result<()> {
    let plan = PlanColumns::new(request)?;
    let query = sqlx::query!(
        "/* run.replan */ update request
         set revision = $2, plan = $3::text::json, summary = $4, is_temporary = $5, digest = $6,
             decision = $7::text::json, policy = $8, plan_signature = $9,
             state = $10, note = $11, expires_at = $12, updated_at = $13
         where id = $1",
        plan.id,
        plan.revision,
        plan.plan.0,
        plan.summary,
        plan.is_temporary,
        plan.digest,
        plan.decision.0,
        plan.policy,
        plan.sign(keys),
        request.state.as_str(),
        request.note,
        request.expires_at.map(utc),
        utc(request.updated_at)
    );
    query.execute(tx).await.map(drop).map_err(sql("store a new plan"))
}

/// Returns the body of the audit log entry for a new plan. `request` already has that plan.
fn replanned_entry(run: RunId, old_digest: Digest, request: &Request, plan: &Plan) -> Value {
    json!({
        "run": run, "revision": request.revision, "was": old_digest, "digest": request.digest,
        "summary": plan.summary, "decision": request.decision, "policy": request.policy,
        "state": request.state,
    })
}

/// Tells the people who approved the earlier plan that the new plan is refused. The trigger that
/// writes notices does not cover this case.
async fn notify_approvers_of_refusal(tx: &mut DbConnection, request: &Request) -> Result<()> {
    let query = sqlx::query!(
        "/* run.refused */ insert into notice (request, revision, kind) values ($1, $2, 'result')
         on conflict do nothing",
        request.id.0,
        request.revision as i32
    );
    query.execute(tx).await.map(drop).map_err(sql("store a new plan"))
}

/// Who has work after the end of a run.
#[derive(Clone, Copy)]
struct EndedRun {
    /// A queued run waits for the same target.
    is_target_awaited: bool,
    /// A room may show a card that has changed.
    is_shown: bool,
}

/// Ends a run and its request, and writes the log entry. Signs a success, for
/// [`Request::has_succeeded`]. Writes nothing and returns `None` if the worker does not hold the run,
/// or with `only_if_undisturbed` if the request is cancelled or not verifying.
async fn write_end(
    database: impl PgExecutor<'_>,
    keys: &Keys,
    fence: &Fence,
    attempt: u32,
    ended: &Request,
    only_if_undisturbed: bool,
) -> Result<Option<EndedRun>> {
    let entry = json!({"run": fence.run, "attempt": attempt, "state": ended.state, "note": ended.note});
    let query = sqlx::query_as!(
        EndedRun,
        r#"/* run.end */ with held as materialized (
               select u.request, u.worker, u.target from run u join request r on r.id = u.request
               where u.id = $1 and u.token = $2 and u.worker is not null
                 and (not $11 or r.state = 'verifying' and r.cancel is null)
               for no key update of r, u
           ), ended as (
               update request set updated_at = $3, state = $4, note = $5, failure = $6, outcome = $7::text::json,
                   success_signature = coalesce($8, success_signature)
               from held where id = held.request
           ), released as (
               update run set phase = 'done', worker = null, lease_until = null, progress = null, ended_at = $3
               from held where id = $1
           ), recorded as (
               insert into entry (at, kind, actor, request, body)
               select $3, $9, 'runner:' || worker, request, $10::text::json from held
           ), redrawn as (
               update card set version = version + 1 from held where card.request = held.request
               returning exists (select from delivery d where d.card = card.id) as is_shown
           )
           select exists (
                   select from run queued
                   where queued.target = held.target
                     and queued.started_at is null and queued.ended_at is null and queued.waits_for is null
                   offset 0
               ) as "is_target_awaited!",
               (exists (select from redrawn where is_shown)
                   or exists (select from related_request x where x.request = held.request offset 0)) as "is_shown!"
           from held"#,
        fence.run.0,
        fence.token,
        utc(ended.updated_at),
        ended.state.as_str(),
        ended.note,
        ended.failure.map(RunFailure::as_str),
        ended.outcome.as_ref().map(|outcome| json!(outcome).to_string()),
        ended.has_succeeded.then(|| Success { id: ended.id.0 }.sign(keys)),
        entry_kind::RUN_ENDED,
        body_text(&entry),
        only_if_undisturbed
    );
    query.fetch_optional(database).await.map_err(sql("end a run"))
}
