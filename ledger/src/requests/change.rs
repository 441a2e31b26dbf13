//! Writes that are part of every change of a request, in the caller's transaction.

use crate::audit::entry_body::body_text;
use crate::database::connection::DbConnection;
use crate::database::time::utc;
use crate::runs::run_row::Approval;
use crate::signed::Document;
use crate::{Result, sql};
use chrono::{DateTime, Utc};
use jiff::Timestamp;
use model::{
    Decision, Keys, Request, RequestId, RunFailure, RunId, Step, Target, Wait, action_name, entry_kind,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use uuid::Uuid;

/// Writes the log entry of a change (G10). The trigger `card_changed` then schedules an update of
/// the request's card in every room.
pub(crate) async fn record(
    tx: &mut DbConnection,
    request: RequestId,
    kind: &str,
    actor: &str,
    body: Value,
    at: Timestamp,
) -> Result<()> {
    let query = sqlx::query!(
        "with redrawn as (update card set version = version + 1 where request = $1)
         insert into entry (at, kind, actor, request, body) values ($2, $3, $4, $1, $5::text::json)",
        request.0,
        utc(at),
        kind,
        actor,
        body_text(&body)
    );
    query.execute(tx).await.map(drop).map_err(sql("record a change"))
}

/// Stores the new state of a locked request.
pub(crate) async fn write_state(tx: &mut DbConnection, request: &Request) -> Result<()> {
    let query = sqlx::query!(
        "update request set state = $2, note = $3, expires_at = $4, updated_at = $5, failure = $6,
             outcome = $7::text::json
         where id = $1",
        request.id.0,
        request.state.as_str(),
        request.note,
        request.expires_at.map(utc),
        utc(request.updated_at),
        request.failure.map(RunFailure::as_str),
        request.outcome.as_ref().map(|outcome| serde_json::json!(outcome).to_string())
    );
    query.execute(tx).await.map(drop).map_err(sql("write a request"))
}

/// The columns of a new run, apart from those that it copies from its request.
#[derive(Default)]
pub(crate) struct NewRun {
    /// `None` if the request is not approved, and so gets no run.
    pub id: Option<Uuid>,
    pub target: String,
    pub targets: Option<Vec<String>>,
    pub objects: Option<Vec<String>>,
    pub queued_at: DateTime<Utc>,
    pub approval: String,
    pub waits_for: Option<String>,
    pub waits_until: Option<DateTime<Utc>>,
}

impl NewRun {
    /// Workers cannot claim the run before its wait is over or its planned start has come.
    pub fn of(request: &Request, keys: &Keys, wait: Option<&Wait>) -> NewRun {
        let run = RunId::new();
        let Some(approval) = Approval::of(request, run) else { return NewRun::default() };
        let planned = request.planned_wait(request.updated_at);
        let wait = planned.as_ref().or(wait);
        let targets = locked_keys(request);
        // A request that needs no votes keeps its place in the queue when it gets a new plan. Otherwise
        // it would run after newer requests for the same target, and overwrite their changes.
        let needs_no_votes = matches!(request.decision, Decision::Allow { .. });
        NewRun {
            id: Some(run.0),
            target: locked_target(request),
            objects: other_objects(request, targets.as_deref().unwrap_or_default()),
            targets,
            queued_at: utc(if needs_no_votes { request.created_at } else { request.updated_at }),
            approval: approval.sign(keys),
            waits_for: wait.map(|wait| wait.until.clone()),
            waits_until: wait.and_then(|wait| wait.at).map(utc),
        }
    }
}

/// Queues the run of a request, if the request is approved.
pub(crate) async fn queue_run(
    tx: &mut DbConnection,
    keys: &Keys,
    request: &Request,
    wait: Option<&Wait>,
) -> Result<()> {
    let run = NewRun::of(request, keys, wait);
    let Some(id) = run.id else { return Ok(()) };
    let query = sqlx::query!(
        "insert into run
             (id, request, revision, target, targets, urgent, phase, queued_at, start_by, approval, waits_for, waits_until,
              objects, digest)
         values ($1, $2, $3, $4, $5, $6, 'act', $7, $8, $9, $10, $11, $12, $13)",
        id,
        request.id.0,
        request.revision as i32,
        run.target,
        run.targets.as_deref(),
        request.ask.break_glass,
        run.queued_at,
        request.expires_at.map(utc),
        run.approval,
        run.waits_for,
        run.waits_until,
        run.objects.as_deref(),
        &request.digest.0[..]
    );
    query.execute(tx).await.map(drop).map_err(sql("queue a run"))
}

/// Returns the key that a run locks, usually its target. Drills use a separate key, so that a
/// normal run can repair the target during a drill.
fn locked_target(request: &Request) -> String {
    let target = request.plan.target.key();
    if is_drill(request) { format!("drill {target}") } else { target }
}

fn is_drill(request: &Request) -> bool {
    matches!(request.ask.action.as_str(), action_name::DRILL | action_name::INJECT_DELAY)
}

/// Returns the keys to lock if one is not enough. Rebuilds in a namespace share a further key,
/// because two of them at once can delete all copies of the same data.
fn locked_keys(request: &Request) -> Option<Vec<String>> {
    let (target, keys) = (&request.plan.target, single_targets(request));
    if !action_name::is_rebuild(&request.ask.action) {
        return keys;
    }
    let shared = format!("rebuild {}/{}", target.cluster, target.namespace.as_deref().unwrap_or("-"));
    Some([keys.unwrap_or_else(|| vec![target.key()]), vec![shared]].concat())
}

/// Returns the keys of the objects that a plan changes besides its targets. The run locks them too,
/// so that no other run takes its unverified change for the previous state (G7).
fn other_objects(request: &Request, targets: &[String]) -> Option<Vec<String>> {
    let target = &request.plan.target;
    let steps = request.plan.steps.iter().flat_map(|step| step.for_display().with_inner());
    let mut keys: BTreeSet<String> = (steps.filter(|step| step.is_change()).flat_map(Step::affects))
        .map(|object| {
            Target::new(&target.cluster, object.namespace.as_deref(), &object.kind, &object.name).key()
        })
        .collect();
    for locked in targets.iter().chain([&target.key()]) {
        keys.remove(locked);
    }
    (!keys.is_empty() && !is_drill(request)).then(|| keys.into_iter().collect())
}

/// Returns the objects to lock if the target names several, as in `node/a,b` or `node/pool=gpu`.
pub(super) fn single_targets(request: &Request) -> Option<Vec<String>> {
    let Target { kind, name, .. } = &request.plan.target;
    if !name.contains([',', '=', '!', '(']) {
        return None;
    }
    let read = &request.plan.flow.reads;
    let objects =
        request.plan.objects().into_iter().filter(|object| object.kind == *kind && !read.contains(object));
    Some(objects.map(|object| Target { name: object.name, ..request.plan.target.clone() }.key()).collect())
}

/// Lets a worker claim the run of a locked request again, if the run is waiting.
pub(crate) async fn wake_paused(tx: &mut DbConnection, request: RequestId) -> Result<()> {
    let query = sqlx::query!(
        "update run set waits_for = null, waits_until = null, due_at = null, watch = null
         where request = $1 and started_at is not null and ended_at is null and waits_for is not null",
        request.0
    );
    query.execute(tx).await.map(drop).map_err(sql("wake a run"))
}

/// The reason for ending a request without a valid signature.
pub(crate) const FORGED: &str =
    "somebody wrote this request or its approval directly into the database, so it cannot run";

/// Ends a forged request and its run, so that it does not block others.
pub(crate) async fn end_forged(
    tx: &mut DbConnection,
    id: RequestId,
    because: &str,
    now: Timestamp,
) -> Result<()> {
    let db_error = sql("end a forged request");
    crate::runs::temporary::close(tx, id, now).await?;
    let query = sqlx::query!(
        "/* request.set_aside */ update request set note = $2, expires_at = null, updated_at = $3, state = case
             when state in ('awaiting', 'approved') then 'expired'
             when exists (select from step join run on run.id = step.run where run.request = $1) then 'unknown'
             else 'failed' end
         where id = $1 and state in ('awaiting', 'approved', 'running', 'verifying')",
        id.0,
        because,
        utc(now)
    );
    let ended = query.execute(&mut *tx).await.map_err(db_error)?;
    let query = sqlx::query!(
        "update run set phase = 'done', worker = null, lease_until = null, ended_at = $2
         where request = $1 and ended_at is null",
        id.0,
        utc(now)
    );
    query.execute(&mut *tx).await.map_err(db_error)?;
    if ended.rows_affected() > 0 {
        record(tx, id, entry_kind::REQUEST_FORGED, "petrel", json!({"because": because}), now).await?;
    }
    Ok(())
}
