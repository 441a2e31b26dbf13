//! Stores a new request, together with its log entry, its card and its run.

use super::change::NewRun;
use super::limit;
use super::request_row::RequestRow;
use crate::audit::entry_body::body_text;
use crate::database::time::utc;
use crate::requests::request_row::{AskColumns, PlanColumns};
use crate::runs::encrypted_plan;
use crate::signed::Document;
use crate::{ConcurrencyLimit, LimitReached, Requests, Result, Wake, sql};
use jiff::Timestamp;
use model::{
    Ask, CardId, IncidentId, Keys, Plan, Request, RequestId, RequestState, RoomId, RunFailure, entry_kind,
};
use serde_json::{Value, json};
use sqlx::PgExecutor;

/// Where a new request comes from. The origin decides its id, its card and further checks.
#[derive(Clone, Debug, PartialEq)]
pub enum RequestOrigin {
    /// A typed command. The request gets this id, which the command's trace already has.
    Command(RequestId),
    /// A healing rule, whose incident waits for the request.
    Rule(WaitingIncident),
    /// An AI agent asks for a change. The request counts towards the agent's budget.
    Agent { requests_per_hour: u32 },
    /// A schedule replaces this older request. The new request takes over the older request's card.
    /// The older request stays open until it is cancelled.
    Renewal(RequestId),
    /// Any other origin, such as a schedule, a forecast, or the dry run of an AI agent.
    Other,
}

/// An incident that waits for the request of its healing rule.
#[derive(Clone, Debug, PartialEq)]
pub struct WaitingIncident {
    pub incident: IncidentId,
    /// The id of the new request. It is already stored in the incident, so that a crash cannot
    /// cause a second request.
    pub request: RequestId,
    /// Chat rooms that show the card of the incident.
    pub rooms: Vec<RoomId>,
    /// When to check the incident if the request makes no progress.
    pub due_at: Timestamp,
}

/// The result of [`crate::Requests::submit`].
#[derive(Clone, Debug, PartialEq)]
pub enum StoreOutcome {
    New,
    /// A request with this key exists. Nothing was written.
    Duplicate(Request),
    /// The request could start at once, but this limit is reached. Nothing was written.
    LimitReached(LimitReached),
    /// The AI agent has reached this limit of requests per hour. Nothing was written.
    OverBudget(u32),
}

impl Requests<'_> {
    /// Stores a request with its log entry and card in one transaction. Queues its run if it is
    /// approved. Submitting a known key writes nothing and returns the stored request.
    ///
    /// `plan` is the full plan. It is stored encrypted while the request can still run.
    pub async fn submit(
        self,
        request: &Request,
        plan: &Plan,
        limits: &[ConcurrencyLimit],
        origin: &RequestOrigin,
    ) -> Result<StoreOutcome> {
        // If the request has a planned start, its limits are checked at that start, not now.
        let limits = if request.planned_wait(request.created_at).is_some() { &[] } else { limits };
        let has_limits = !limits.is_empty() && request.state == RequestState::Approved;
        let is_one_statement = !has_limits && !matches!(origin, RequestOrigin::Agent { .. });
        let outcome = if is_one_statement {
            insert_request(&self.pool, &self.keys, request, plan, origin).await?.then_some(StoreOutcome::New)
        } else {
            Box::pin(self.insert_in_transaction(request, plan, limits, origin)).await?
        };
        let Some(outcome) = outcome else {
            if let Some(known) = self.request_by_key(&request.ask.key).await? {
                return Ok(StoreOutcome::Duplicate(known));
            }
            // A forged request has taken the key, perhaps to block a scheduled request.
            let request = with_unguessable_key(request, &self.keys);
            return Box::pin(self.submit(&request, plan, limits, origin)).await;
        };
        if outcome == StoreOutcome::New {
            self.wake_runner_if_approved(request);
            let has_older_card = matches!(origin, RequestOrigin::Rule(_) | RequestOrigin::Renewal(_));
            self.wake_with_card(Wake::Asked(request.id), has_older_card || request.ask.room.is_some());
            if request.state == RequestState::Awaiting || request.ask.break_glass {
                self.wake(Wake::Notice);
            }
        }
        Ok(outcome)
    }

    /// Stores a request that has limits or a budget. Returns `None` if its key is taken.
    async fn insert_in_transaction(
        self,
        request: &Request,
        plan: &Plan,
        limits: &[ConcurrencyLimit],
        origin: &RequestOrigin,
    ) -> Result<Option<StoreOutcome>> {
        let db_error = sql("submit a request");
        let mut tx = self.begin().await.map_err(db_error)?;
        if let Some(reached) = limit::lock_and_check(&mut tx, limits, request).await? {
            return Ok(Some(StoreOutcome::LimitReached(reached)));
        }
        if !insert_request(&mut *tx, &self.keys, request, plan, origin).await? {
            return tx.rollback().await.map(|()| None).map_err(db_error);
        }
        if let RequestOrigin::Agent { requests_per_hour } = origin
            && !limit::is_in_budget(&mut tx, request, *requests_per_hour).await?
        {
            return Ok(Some(StoreOutcome::OverBudget(*requests_per_hour)));
        }
        tx.commit().await.map_err(db_error)?;
        Ok(Some(StoreOutcome::New))
    }

    /// Finds a request by its idempotency key.
    pub async fn request_by_key(self, key: &str) -> Result<Option<Request>> {
        let query = sqlx::query_scalar!(
            r#"select request as "request!: RequestRow" from request where key = $1"#,
            key
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("find a request by its key"))?;
        Ok(row.and_then(|row| row.request(&self)))
    }
}

/// Inserts the signed row of a request, with its log entry, run, encrypted plan and card, and
/// tells its incident. Writes nothing and returns `false` if its idempotency key is taken.
async fn insert_request(
    database: impl PgExecutor<'_>,
    keys: &Keys,
    request: &Request,
    plan: &Plan,
    origin: &RequestOrigin,
) -> Result<bool> {
    let (entry, run) = (submission_entry(request, plan), NewRun::of(request, keys, None));
    let encrypted = encrypted_plan::encrypt(keys, request, plan)?;
    // Every request has a card, even without a room. That of a rule shares the card of its incident.
    let waiting = if let RequestOrigin::Rule(waiting) = origin { Some(waiting) } else { None };
    let rooms = match waiting {
        Some(waiting) => &waiting.rooms[..],
        None if request.state == RequestState::Refused => &[],
        None => request.ask.room.as_slice(),
    };
    let rooms: Vec<String> = rooms.iter().map(|room| room.0.clone()).collect();
    let renews = if let RequestOrigin::Renewal(older) = origin { Some(older.0) } else { None };
    let (ask, plan) = (AskColumns::new(request)?, PlanColumns::new(request)?);
    let changes: Vec<String> = request.plan.changed().iter().map(|key| key.replace('\0', "")).collect();
    let query = sqlx::query_scalar!(
        "/* request.submit */ with made as (insert into request (
             id, key, actor, person, room, line, why, ticket, action, parameters, has_callback,
             cluster, namespace, kind, name, break_glass, dry_run, approval_reason, not_before, created_at, ask_signature,
             revision, plan, summary, is_temporary, digest, decision, policy, plan_signature,
             target, state, note, failure, expires_at, updated_at, changes)
         values (
             $1, $2, $3, $4, $5, $6, $7, $8, $9, $10::text::json, $11,
             $12, $13, $14, $15, $16, $17, $18, $19, $20, $21,
             $22, $23::text::json, $24, $25, $26, $27::text::json, $28, $29,
             $30, $31, $32, $33, $34, $35, $36)
         on conflict (key) do nothing
         returning id, actor, revision, digest, state, break_glass, expires_at, created_at
         ), recorded as (
             insert into entry (at, kind, actor, request, body)
             select created_at, $37, actor, id, $38::text::json from made
         ), queued as (
             insert into run (id, target, targets, objects, queued_at, approval, waits_for, waits_until,
                 phase, request, revision, urgent, start_by, digest)
             select $39, $40, $41, $42, $43, $44, $45, $46, 'act', id, revision, break_glass, expires_at, digest
             from made where $39::uuid is not null
         ), encrypted as (
             insert into encrypted_plan (request, revision, key, plan)
             select id, revision, $47, $48 from made where $47::text is not null
         ), moved_card as (
             update card set request = made.id, version = version + 1 from made where card.request = $49
             returning card.id
         ), attached as (
             -- An incident that is due already stays due.
             update incident i
             set request_state = made.state, due_at = case when i.due_at > made.created_at then $52 else i.due_at end
             from made where i.id = $51 and i.request = made.id and i.ended_at is null
             returning i.id
         ), own_card as (
             -- Reads `attached` to lock the incident before its card. An incident has no card yet if no
             -- room showed incidents when it opened.
             insert into card (id, request, incident)
             select $50, id, $51 from made, (select count(*) from attached) locked
             where not exists (select from moved_card)
             on conflict (incident) do update set request = excluded.request, version = card.version + 1
             returning id, version
         ), shown as (
             insert into delivery (card, room, wanted)
             select id, room, version from own_card, unnest($53::text[]) as room
             on conflict do nothing
         )
         select id from made",
        ask.id,
        ask.key,
        ask.actor,
        ask.person,
        ask.room,
        ask.line,
        ask.why,
        ask.ticket,
        ask.action,
        ask.parameters.0,
        ask.has_callback,
        ask.cluster,
        ask.namespace,
        ask.kind,
        ask.name,
        ask.break_glass,
        ask.dry_run,
        ask.approval_reason,
        ask.not_before.map(|at| at.0),
        ask.created_at.0,
        ask.sign(keys),
        plan.revision,
        plan.plan.0,
        plan.summary,
        plan.is_temporary,
        plan.digest,
        plan.decision.0,
        plan.policy,
        plan.sign(keys),
        request.plan.target.key(),
        request.state.as_str(),
        request.note,
        request.failure.map(RunFailure::as_str),
        request.expires_at.map(utc),
        utc(request.updated_at),
        &changes[..],
        entry_kind::REQUEST_SUBMITTED,
        body_text(&entry),
        run.id,
        run.target,
        run.targets.as_deref(),
        run.objects.as_deref(),
        run.queued_at,
        run.approval,
        run.waits_for,
        run.waits_until,
        encrypted.as_ref().map(|plan| plan.key.as_str()),
        encrypted.as_ref().map(|plan| &plan.bytes[..]),
        renews,
        CardId::new().0,
        waiting.map(|waiting| waiting.incident.0),
        waiting.map(|waiting| utc(waiting.due_at)),
        &rooms[..]
    );
    Ok(query.fetch_optional(database).await.map_err(sql("submit a request"))?.is_some())
}

/// Returns a copy of a request whose idempotency key ends with a signature. An attacker without
/// the key file cannot take that key in advance.
fn with_unguessable_key(request: &Request, keys: &Keys) -> Request {
    let signature = keys.sign("request key", &request.ask.key);
    let key = format!("{} {signature}", request.ask.key);
    Request { ask: Ask { key, ..request.ask.clone() }, ..request.clone() }
}

/// Returns the body of the audit log entry for a new request.
fn submission_entry(request: &Request, plan: &Plan) -> Value {
    let ask = &request.ask;
    // Any value of `--set` or `config-set` can be a secret, and nobody can correct the log (G12).
    let mut parameters = ask.parameters.clone();
    for name in ["set", "values"] {
        if let Some(values) = parameters.get_mut(name).and_then(|values| values.as_object_mut()) {
            values.values_mut().for_each(|value| *value = "(hidden)".into());
        }
    }
    json!({
        "key": ask.key, "person": ask.person, "line": ask.line, "why": ask.why, "ticket": ask.ticket,
        "break_glass": ask.break_glass, "dry_run": ask.dry_run, "approval_reason": ask.approval_reason,
        "not_before": ask.not_before, "action": ask.action, "parameters": parameters,
        "target": plan.target, "summary": request.plan.summary, "digest": request.digest,
        "decision": request.decision, "policy": request.policy, "state": request.state,
    })
}
