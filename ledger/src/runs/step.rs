//! What the worker of a run writes before and after each step.
//!
//! Each write locks the run and compares its fencing token, so a worker without the lease cannot
//! write. Workers can safely repeat a write whose answer was lost.

use super::step_row::StepRow;
use crate::audit::entry_body::body_text;
use crate::database::connection::DbConnection;
use crate::database::error::corrupt;
use crate::database::time::utc;
use crate::requests::change::record;
use crate::runs::lock::lock_run;
use crate::signed::{Document, Signed};
use crate::{LedgerError, Result, Runs, Wake, sql};
use jiff::Timestamp;
use model::{Claim, Fence, Phase, RequestId, RunId, StepRecord, StepState, entry_kind};
use serde_json::{Value, json};
use sqlx::PgExecutor;

/// How and when a step ended.
#[derive(Clone, Copy, Debug)]
pub struct StepEnding<'a> {
    pub state: StepState,
    pub outcome: &'a Value,
    pub at: Timestamp,
}

impl Runs<'_> {
    /// Stores that a worker is about to execute a step. A worker can call this again until the step
    /// is done or skipped.
    pub async fn intend_step(
        self,
        fence: &Fence,
        phase: Phase,
        index: u32,
        intent: &Value,
        now: Timestamp,
    ) -> Result<()> {
        let row = StepRow::intended(fence.run, phase, index, intent, now);
        let body =
            json!({"run": fence.run, "token": fence.token, "phase": phase, "index": index, "intent": intent});
        let (request, is_shown) = self.write_intent(fence, &row, Some(&body)).await?;
        self.wake_with_card(Wake::Request(request), is_shown);
        Ok(())
    }

    /// Replaces the intent of a step that is running. Keeps its start, and writes no log entry.
    pub async fn update_intent(self, fence: &Fence, step: &StepRecord) -> Result<()> {
        let row = StepRow::intended(fence.run, step.phase, step.index, &step.intent, step.intended_at);
        self.write_intent(fence, &row, None).await.map(drop)
    }

    /// Like [`Self::finish_step`], with one statement if `begun` is what the database has.
    pub async fn finish_begun_step(
        self,
        fence: &Fence,
        begun: &StepRecord,
        ending: StepEnding<'_>,
    ) -> Result<()> {
        let row = StepRow::intended(fence.run, begun.phase, begun.index, &begun.intent, begun.intended_at);
        match self.write_outcome(&self.pool, fence, row, ending).await? {
            Some(request) => self.wake(Wake::Request(request)),
            None => Box::pin(self.finish_step(fence, begun.phase, begun.index, ending)).await?,
        }
        Ok(())
    }

    /// Does the work of [`Self::finish_begun_step`] and [`Self::begin_verify`] with one commit, for the
    /// last step of a plan. Returns the deadline of the verification. Writes nothing and returns
    /// `None` unless the worker holds the run, its request is running, and the stored step is `begun`.
    pub async fn finish_last_step(
        self,
        claim: &Claim,
        begun: &StepRecord,
        ending: StepEnding<'_>,
        verify_until: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let (fence, until) = (&claim.fence, model::to_the_microsecond(verify_until));
        let row = StepRow::intended(fence.run, begun.phase, begun.index, &begun.intent, begun.intended_at)
            .ended(ending.state, ending.outcome, ending.at);
        let (kind, body) = ending_entry(fence, &row, ending);
        let kinds = [kind, entry_kind::RUN_VERIFYING.to_string()];
        let bodies = [body_text(&body), body_text(&json!({"run": fence.run, "until": until}))];
        let query = sqlx::query_scalar!(
            r#"/* step.finish_last */ with held as materialized (
                   select u.request, u.worker from run u join request r on r.id = u.request
                   where u.id = $1 and u.token = $2 and u.worker is not null
                     and u.phase = 'act' and u.verify_until is null and r.state = 'running'
                   for no key update of r, u
               ), ended as (
                   update step set state = $7, outcome = $8::text::json, ended_at = $9, signature = $10 from held
                   where run = $1 and phase = $3 and index = $4
                     and state = 'intended' and intent::text = $5 and intended_at = $6
                   returning held.*
               ), begun as (
                   update run set phase = 'verify', verify_until = $11, progress = null, undo_is_late = false
                   from ended where id = $1
               ), verifying as (
                   update request set state = 'verifying', updated_at = $9 from ended where id = ended.request
               ), recorded as (
                   insert into entry (at, kind, actor, request, body)
                   select $9, kind, 'runner:' || worker, request, body::json
                   from ended, unnest($12::text[], $13::text[]) with ordinality as logged (kind, body, place)
                   order by place
               ), redrawn as (
                   update card set version = version + 1 from ended where card.request = ended.request
                   returning exists (select from delivery d where d.card = card.id) as is_shown
               )
               select exists (select from redrawn where is_shown) as "is_shown!" from ended"#,
            row.run,
            fence.token,
            row.phase,
            row.index,
            row.intent.0,
            row.intended_at.0,
            row.state,
            row.outcome.as_ref().map(|outcome| outcome.0.as_str()),
            row.ended_at.map(|at| at.0),
            row.sign(&self.keys),
            utc(until),
            &kinds[..],
            &bodies[..]
        );
        let written = query.fetch_optional(&self.pool).await.map_err(sql("write a step's outcome"))?;
        let Some(is_shown) = written else { return Ok(None) };
        self.wake_with_card(Wake::Request(claim.request.id), is_shown);
        // An incident may be waiting for this request.
        if claim.request.ask.actor.is_alert() {
            self.wake(Wake::Incident);
        }
        Ok(Some(until))
    }

    /// Stores the result of a step after the worker has read it back from the cluster.
    pub async fn finish_step(
        self,
        fence: &Fence,
        phase: Phase,
        index: u32,
        ending: StepEnding<'_>,
    ) -> Result<()> {
        let db_error = sql("write a step's outcome");
        let mut tx = self.begin().await.map_err(db_error)?;
        let run = lock_run(&mut tx, fence).await?;
        let row = match self.step_row(&mut tx, fence.run, phase, index).await? {
            Some(row) if row.state == StepState::Intended.as_str() => row,
            // The result is already stored: the worker repeats a call whose answer was lost.
            Some(row) if row.state == ending.state.as_str() => return Ok(()),
            row => {
                let stored_state = row.map_or("not intended".into(), |row| row.state);
                return Err(corrupt("write a step's outcome", format!("the step is {stored_state}")));
            }
        };
        let written = self.write_outcome(&mut *tx, fence, row, ending).await?;
        written.ok_or_else(|| corrupt("write a step's outcome", "somebody has changed the step"))?;
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Request(run.request));
        Ok(())
    }

    /// Records that a step failed or was skipped before its change was sent. Uses a single write,
    /// so that a crash cannot leave the step looking as if it had been attempted.
    pub async fn end_untried_step(self, fence: &Fence, index: u32, ending: StepEnding<'_>) -> Result<()> {
        let db_error = sql("write that a step was not tried");
        let mut tx = self.begin().await.map_err(db_error)?;
        let run = lock_run(&mut tx, fence).await?;
        let row = match self.step_row(&mut tx, fence.run, Phase::Act, index).await? {
            Some(row) => row,
            None => StepRow::intended(fence.run, Phase::Act, index, &json!({}), ending.at),
        };
        let row = row.ended(ending.state, ending.outcome, ending.at);
        let is_new = self.write_untried(&mut tx, &row).await?;
        if is_new {
            let (kind, body) = ending_entry(fence, &row, ending);
            record(&mut tx, run.request, &kind, &run.runner, body, ending.at).await?;
        }
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Request(run.request));
        Ok(())
    }

    /// Returns the row of a step in a locked run. Fails if Petrel did not sign it.
    async fn step_row(
        self,
        tx: &mut DbConnection,
        run: RunId,
        phase: Phase,
        index: u32,
    ) -> Result<Option<StepRow>> {
        let query = sqlx::query_scalar!(
            r#"select s as "step!: Signed<StepRow>" from step s where run = $1 and phase = $2 and index = $3"#,
            run.0,
            phase.as_str(),
            index as i32
        );
        let row = query.fetch_optional(tx).await.map_err(sql("read a step"))?;
        row.map(|row| row.verify(&self).ok_or_else(|| corrupt("read a step", "Petrel did not sign it")))
            .transpose()
    }

    /// Writes a step's intent, and the log entry with the body `entry` if there is one. Returns the
    /// request, and whether a room must show the change.
    async fn write_intent(
        self,
        fence: &Fence,
        row: &StepRow,
        entry: Option<&Value>,
    ) -> Result<(RequestId, bool)> {
        let query = sqlx::query!(
            r#"/* step.intend */ with held as materialized (
                 select request, worker from run where id = $1 and token = $2 and worker is not null
                 for no key update
             ), written as (
                 insert into step (run, phase, index, state, intent, intended_at, signature)
                 select $1, $3, $4, 'intended', $5::text::json, $6, $7 from held
                 on conflict (run, phase, index) do update
                 set state = 'intended', intent = excluded.intent, intended_at = excluded.intended_at,
                     outcome = null, ended_at = null, signature = excluded.signature
             ), recorded as (
                 insert into entry (at, kind, actor, request, body)
                 select $6, $8, 'runner:' || worker, request, $9::text::json from held where $9 is not null
                 returning request
             ), redrawn as (
                 update card set version = version + 1 from recorded where card.request = recorded.request
                 returning exists (select from delivery d where d.card = card.id) as is_shown
             )
             select request as "request!", exists (select from redrawn where is_shown) as "is_shown!" from held"#,
            row.run,
            fence.token,
            row.phase,
            row.index,
            row.intent.0,
            row.intended_at.0,
            row.sign(&self.keys),
            entry_kind::STEP_INTENDED,
            entry.map(body_text)
        );
        let held = query.fetch_optional(&self.pool).await.map_err(sql("write a step's intent"))?;
        held.map(|held| (RequestId(held.request), held.is_shown)).ok_or(LedgerError::Fenced(fence.run))
    }

    /// Ends a step, and writes its log entry. Writes nothing and returns `None` unless the worker
    /// holds the run, and the stored step is `begun`.
    async fn write_outcome(
        self,
        database: impl PgExecutor<'_>,
        fence: &Fence,
        begun: StepRow,
        ending: StepEnding<'_>,
    ) -> Result<Option<RequestId>> {
        let row = begun.ended(ending.state, ending.outcome, ending.at);
        let (kind, body) = ending_entry(fence, &row, ending);
        let query = sqlx::query_scalar!(
            "/* step.finish */ with held as materialized (
                 select request, worker, progress from run where id = $1 and token = $2 and worker is not null
                 for no key update
             ), ended as (
                 update step set state = $7, outcome = $8::text::json, ended_at = $9, signature = $10 from held
                 where run = $1 and phase = $3 and index = $4
                   and state = 'intended' and intent::text = $5 and intended_at = $6
                 returning held.*
             ), cleared_progress as (
                 -- The line of progress described this step, so it is out of date.
                 update run set progress = null, undo_is_late = false from ended
                 where id = $1 and ended.progress is not null
             ), recorded as (
                 insert into entry (at, kind, actor, request, body)
                 select $9, $11, 'runner:' || worker, request, $12::text::json from ended
             ), redrawn as (
                 update card set version = version + 1 from ended where card.request = ended.request
             )
             select request from ended",
            row.run,
            fence.token,
            row.phase,
            row.index,
            row.intent.0,
            row.intended_at.0,
            row.state,
            row.outcome.as_ref().map(|outcome| outcome.0.as_str()),
            row.ended_at.map(|at| at.0),
            row.sign(&self.keys),
            kind,
            body_text(&body)
        );
        Ok(query.fetch_optional(database).await.map_err(sql("write a step's outcome"))?.map(RequestId))
    }

    /// Returns `false` if this end is already stored: the worker repeats a call whose answer was
    /// lost.
    async fn write_untried(self, tx: &mut DbConnection, row: &StepRow) -> Result<bool> {
        let query = sqlx::query!(
            "/* step.untried */ insert into step
                 (run, phase, index, state, intent, outcome, intended_at, ended_at, signature)
             values ($1, 'act', $2, $3, '{}', $4::text::json, $5, $5, $6)
             on conflict (run, phase, index) do update
             set state = excluded.state, outcome = excluded.outcome, ended_at = excluded.ended_at,
                 signature = excluded.signature
             where step.ended_at is distinct from excluded.ended_at",
            row.run,
            row.index,
            row.state,
            row.outcome.as_ref().map(|outcome| outcome.0.as_str()),
            row.ended_at.map(|at| at.0),
            row.sign(&self.keys)
        );
        let written = query.execute(tx).await.map_err(sql("write that a step was not tried"))?;
        Ok(written.rows_affected() > 0)
    }
}

/// Returns the kind and the body of the audit log entry for the end of a step.
fn ending_entry(fence: &Fence, step: &StepRow, ending: StepEnding<'_>) -> (String, Value) {
    let body = json!({
        "run": fence.run, "token": fence.token, "phase": step.phase, "index": step.index,
        "outcome": ending.outcome,
    });
    (format!("step.{}", ending.state.as_str()), body)
}
