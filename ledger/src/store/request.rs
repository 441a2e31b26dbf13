//! Writes requests and votes. Each change is one short transaction.

use super::change::{FORGED, end_forged, queue_run, record, wake_paused, write_state};
use super::current::lock_request;
use super::request_row::RequestRow;
use super::signed::signed_vote;
use super::waiting::Start;
use super::{encrypted_plan, limit};
use crate::store::error::corrupt;
use crate::store::time::utc;
use crate::{
    Actor, Ask, CardId, ConcurrencyLimit, Decision, IncidentId, Ledger, LimitReached, Person, Plan, Refusal,
    Request, RequestId, RequestState, Result, RoomId, Verdict, Vote, Wait, Wake, sql,
};
use jiff::Timestamp;
use serde_json::{Value, json};
use sqlx::PgConnection;

impl Ledger {
    /// Stores a request with its log entry and card in one transaction. Queues its run if it is
    /// approved. Submitting a known key writes nothing and returns the stored request.
    ///
    /// `plan` is the full plan. It is stored encrypted while the request can still run.
    pub async fn submit(
        &self,
        request: &Request,
        plan: &Plan,
        limits: &[ConcurrencyLimit],
        origin: &RequestOrigin,
    ) -> Result<StoreOutcome> {
        let db_error = sql("submit a request");
        let mut tx = self.begin().await.map_err(db_error)?;
        // If the request has a planned start, its limits are checked at that start, not now.
        let limits = if request.planned_wait(request.created_at).is_some() { &[] } else { limits };
        if let Some(reached) = limit::reached(&mut tx, limits, request).await? {
            return Ok(StoreOutcome::LimitReached(reached));
        }
        let query = sqlx::query!(
            "/* request.submit */ insert into request select * from json_populate_record(null::request, $1::text::json)
             on conflict (key) do nothing",
            RequestRow::new(request, &self.keys)?.json()?
        );
        let stored = query.execute(&mut *tx).await.map_err(db_error)?;
        if stored.rows_affected() == 0 {
            tx.rollback().await.map_err(db_error)?;
            let key = &request.ask.key;
            if let Some(known) = self.request_by_key(key).await? {
                return Ok(StoreOutcome::Duplicate(known));
            }
            // A forged request already uses this idempotency key, perhaps to block a scheduled
            // request. Use a signed variant of the key, which an attacker cannot guess.
            let key = format!("{key} {}", self.keys.sign("request key", key));
            let request = Request { ask: Ask { key, ..request.ask.clone() }, ..request.clone() };
            return Box::pin(self.submit(&request, plan, limits, origin)).await;
        }
        if let RequestOrigin::Agent { requests_per_hour } = origin
            && !limit::is_in_budget(&mut tx, request, *requests_per_hour).await?
        {
            return Ok(StoreOutcome::OverBudget(*requests_per_hour));
        }
        let body = submitted_entry(request, plan);
        let (id, at) = (request.id, request.created_at);
        record(&mut tx, id, "request.submitted", request.ask.actor.as_str(), body, at).await?;
        queue_run(&mut tx, &self.keys, request, None).await?;
        encrypted_plan::store(&mut tx, &self.keys, request, plan).await?;
        match origin {
            RequestOrigin::Renewal(old) => {
                let is_moved = move_card(&mut tx, *old, id).await?;
                if !is_moved {
                    create_card(&mut tx, request).await?;
                }
            }
            RequestOrigin::Other | RequestOrigin::Command(_) | RequestOrigin::Agent { .. } => {
                create_card(&mut tx, request).await?
            }
            RequestOrigin::Rule(incident) => attach_to_incident(&mut tx, incident, request).await?,
        }
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Asked(id));
        self.wake_runner_if_approved(request);
        Ok(StoreOutcome::New)
    }

    /// Adds a vote by `Request::vote`, while holding a lock on the request. If the vote approves
    /// the request, queues its run. `start` says whether the run must wait.
    pub async fn vote(&self, id: RequestId, vote: &Vote, start: &Start) -> Result<DecisionOutcome> {
        let db_error = sql("vote");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(request) = lock_request(&mut tx, self, id).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::NoSuchRequest));
        };
        // Read the votes after locking the request. An earlier snapshot could miss votes (G1).
        let Some(votes) = signed_votes(&mut tx, self, &request).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::ForgedVote));
        };
        let needs_passkey = vote.verdict == Verdict::Approve
            && matches!(&request.decision, Decision::Needs { quorum, .. } if quorum.passkey);
        let request = match request.vote(&votes, vote) {
            Ok(request) => request,
            Err(refusal) => return Ok(DecisionOutcome::Refused(refusal)),
        };
        if needs_passkey && !self.has_confirmed(&mut *tx, id, &vote.person, &vote.digest).await? {
            return Ok(DecisionOutcome::Refused(Refusal::Passkey));
        }
        let (request, wait) = match decide_start(&mut tx, &request, start, vote.at).await? {
            StartDecision::Unchanged => (request, None),
            StartDecision::Delay(wait) => {
                let delayed = request.wait(wait, vote.at);
                (delayed.map_err(|refusal| corrupt("delay a request", refusal))?, Some(wait))
            }
            StartDecision::Refuse(refusal) => return Ok(DecisionOutcome::Refused(refusal)),
        };
        self.insert_vote(&mut tx, &request, vote).await?;
        write_state(&mut tx, &request).await?;
        record_vote(&mut tx, &request, vote).await?;
        queue_run(&mut tx, &self.keys, &request, wait).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        Ok(DecisionOutcome::Accepted(request))
    }

    /// Stores a signed vote on the current revision of a request.
    async fn insert_vote(&self, tx: &mut PgConnection, request: &Request, vote: &Vote) -> Result<()> {
        let query = sqlx::query!(
            "/* request.vote */ insert into vote
                 (request, revision, person, actor, groups, verdict, digest, reason, typed, at, signature)
             values ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)",
            request.id.0,
            request.revision as i32,
            vote.person.0,
            vote.actor.as_str(),
            &vote.groups[..],
            vote.verdict.as_str(),
            &vote.digest.0[..],
            vote.reason,
            vote.typed,
            utc(vote.at),
            self.keys.sign("vote", &signed_vote(request.id, request.revision, vote))
        );
        query.execute(tx).await.map(drop).map_err(sql("vote"))
    }

    /// Cancels a request while holding a lock on it. `Request::cancel` decides whether that is
    /// possible.
    pub async fn cancel(
        &self,
        id: RequestId,
        by: &Actor,
        person: Option<&Person>,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<DecisionOutcome> {
        let db_error = sql("cancel a request");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(request) = lock_request(&mut tx, self, id).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::NoSuchRequest));
        };
        let request = match request.cancel(by, person, why, now) {
            Ok(request) => request,
            Err(refusal) => return Ok(DecisionOutcome::Refused(refusal)),
        };
        let query = sqlx::query!(
            "/* request.cancel */ update request
             set cancel = $2, cancel_signature = $3, state = $4, note = $5, expires_at = null, updated_at = $6 where id = $1",
            id.0,
            request.cancel.as_ref().map(Actor::as_str),
            request.cancel.as_ref().map(|by| self.keys.sign("cancellation", &(id, by))),
            request.state.as_str(),
            request.note,
            utc(request.updated_at)
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        remove_from_queue(&mut tx, &request).await?;
        // Only a worker can end a run that has started.
        wake_paused(&mut tx, id).await?;
        let body = json!({"why": why, "state": request.state});
        record(&mut tx, id, "request.cancelled", by.as_str(), body, request.updated_at).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        Ok(DecisionOutcome::Accepted(request))
    }

    /// Cancels the request `waiting`, which the request `by` has made unnecessary
    /// ([`Request::supersede`]). Does nothing if its plan has changed or it no longer waits for
    /// votes.
    pub async fn supersede(&self, waiting: &Request, by: RequestId, how: &str, now: Timestamp) -> Result<()> {
        let db_error = sql("cancel a request that is no longer needed");
        let mut tx = self.begin().await.map_err(db_error)?;
        let locked = lock_request(&mut tx, self, waiting.id).await?;
        let unchanged = locked.filter(|request| request.revision == waiting.revision);
        let Some(request) = unchanged.and_then(|request| request.supersede(by, how, now).ok()) else {
            return Ok(());
        };
        write_state(&mut tx, &request).await?;
        let body = json!({"why": request.note, "superseded_by": by, "state": request.state});
        record(&mut tx, request.id, "request.cancelled", "petrel", body, request.updated_at).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        Ok(())
    }

    /// Expires up to `limit` requests whose time is over, and returns their number. Expired
    /// requests cannot run even if nobody calls this function (G2).
    pub async fn expire(&self, now: Timestamp, limit: u32) -> Result<u32> {
        let db_error = sql("expire requests");
        let mut tx = self.begin().await.map_err(db_error)?;
        let query = sqlx::query!(
            r#"/* request.expire */ select id, row_to_json(r)::text as "request!",
                 (select row_to_json(u)::text from run u where u.request = r.id and u.ended_at is null limit 1) as run
               from request r where expires_at <= $1 order by expires_at limit $2 for no key update skip locked"#,
            utc(now),
            i64::from(limit)
        );
        let rows = query.fetch_all(&mut *tx).await.map_err(db_error)?;
        if rows.is_empty() {
            return Ok(0);
        }
        let mut expired = Vec::new();
        for row in rows {
            let run = row.run.and_then(|run| self.parse_run_row(&run));
            let wait = run.and_then(|run| Some(Wait { until: run.waits_for?, at: run.waits_until }));
            let expired_request = self
                .parse_signed_request(&row.request)
                .and_then(|request| request.expire(wait.as_ref(), now));
            let Some(request) = expired_request else {
                // Leave a request from a newer version of Petrel to the replicas that can read it.
                if !self.is_newer(&row.request) {
                    end_forged(&mut tx, RequestId(row.id), FORGED, now).await?;
                }
                continue;
            };
            write_state(&mut tx, &request).await?;
            remove_from_queue(&mut tx, &request).await?;
            let body = json!({"note": request.note});
            record(&mut tx, request.id, "request.expired", "petrel", body, request.updated_at).await?;
            expired.push(request);
        }
        tx.commit().await.map_err(db_error)?;
        expired.iter().for_each(|request| self.wake_for(request));
        Ok(expired.len() as u32)
    }

    /// Finds a request by its idempotency key.
    pub async fn request_by_key(&self, key: &str) -> Result<Option<Request>> {
        let query = sqlx::query_scalar!(
            r#"select row_to_json(r)::text as "request!" from request r where key = $1"#,
            key
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("find a request by its key"))?;
        Ok(row.and_then(|row| self.parse_signed_request(&row)))
    }

    fn wake_runner_if_approved(&self, request: &Request) {
        if request.state == RequestState::Approved {
            self.wake(Wake::Run);
        }
    }

    /// Wakes the workers that handle changes of this request. Call this after the commit.
    pub(super) fn wake_for(&self, request: &Request) {
        self.wake(Wake::Request(request.id));
        self.wake_runner_if_approved(request);
        if request.cancel.is_some() && !request.state.is_final() {
            self.wake(Wake::Cancelled(request.id));
            // Wake a worker, because the cancelled run may be waiting without one.
            self.wake(Wake::Run);
        }
        // An incident may be waiting for this request.
        if request.ask.actor.is_alert() {
            self.wake(Wake::Incident);
        }
    }
}

/// How waits and concurrency limits affect a request after a vote.
enum StartDecision<'a> {
    /// The request is not approved yet, starts at once, or keeps its planned start.
    Unchanged,
    /// The request is approved, but its run must wait.
    Delay(&'a Wait),
    /// The vote is refused, because the approved request would exceed a concurrency limit.
    Refuse(Refusal),
}

/// Decides whether a request may start. `request` already includes the new vote.
async fn decide_start<'a>(
    tx: &mut PgConnection,
    request: &Request,
    start: &'a Start,
    now: Timestamp,
) -> Result<StartDecision<'a>> {
    if request.state != RequestState::Approved {
        return Ok(StartDecision::Unchanged);
    }
    let limits = match start {
        Start::After(wait) => return Ok(StartDecision::Delay(wait)),
        // If the request has a planned start, its limits are checked at that start, not now.
        Start::Below(_) if request.planned_wait(now).is_some() => return Ok(StartDecision::Unchanged),
        Start::Below(limits) => limits,
    };
    Ok(match limit::reached(tx, limits, request).await? {
        Some(LimitReached { limit: ConcurrencyLimit { cap, at_once, .. }, running }) => {
            StartDecision::Refuse(Refusal::CapReached { cap, at_once, running })
        }
        None => StartDecision::Unchanged,
    })
}

/// The result of [`Ledger::submit`].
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

/// The result of a vote or a cancellation.
#[derive(Clone, Debug, PartialEq)]
pub enum DecisionOutcome {
    /// The request after the vote or the cancellation.
    Accepted(Request),
    /// The request has not changed.
    Refused(Refusal),
}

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

/// Returns the body of the audit log entry for a new request.
fn submitted_entry(request: &Request, plan: &Plan) -> Value {
    let ask = &request.ask;
    json!({
        "key": ask.key, "person": ask.person, "line": ask.line, "why": ask.why, "ticket": ask.ticket,
        "break_glass": ask.break_glass, "dry_run": ask.dry_run, "with_person": ask.approval_reason,
        "not_before": ask.not_before, "action": ask.action, "parameters": ask.parameters,
        "target": plan.target, "summary": request.plan.summary, "digest": request.digest,
        "decision": request.decision, "policy": request.policy, "state": request.state,
    })
}

/// Adds a vote to the audit log. `request` is the request after the vote.
async fn record_vote(tx: &mut PgConnection, request: &Request, vote: &Vote) -> Result<()> {
    let kind = match vote.verdict {
        Verdict::Approve => "vote.approved",
        Verdict::Deny => "vote.denied",
    };
    let body = json!({
        "person": vote.person, "groups": vote.groups, "revision": request.revision, "digest": vote.digest,
        "reason": vote.reason, "typed": vote.typed, "state": request.state, "note": request.note,
    });
    record(tx, request.id, kind, vote.actor.as_str(), body, request.updated_at).await?;
    Ok(())
}

/// Creates a request's card, and shows it in the request's room. Every request has a card, even
/// without a room. A refused request is not shown in its room.
async fn create_card(tx: &mut PgConnection, request: &Request) -> Result<()> {
    let room = request.ask.room.as_ref().filter(|_| request.state != RequestState::Refused);
    let query = sqlx::query!(
        "with card as (insert into card (id, request) values ($1, $2) returning id, version)
         insert into delivery (card, place, wanted) select id, $3, version from card where $3::text is not null",
        CardId::new().0,
        request.id.0,
        room.map(|room| room.0.as_str())
    );
    query.execute(tx).await.map(drop).map_err(sql("create a card"))
}

/// Makes the card of an older request show the new one. Returns `false` if no such card exists.
async fn move_card(tx: &mut PgConnection, old: RequestId, new: RequestId) -> Result<bool> {
    let query =
        sqlx::query!("update card set request = $2, version = version + 1 where request = $1", old.0, new.0);
    let moved = query.execute(tx).await.map_err(sql("move a card"))?;
    Ok(moved.rows_affected() > 0)
}

/// Records in an incident that its request now exists, and shows both on the incident's card.
/// During an alert storm, this is when the incident first gets a card.
async fn attach_to_incident(
    tx: &mut PgConnection,
    incident: &WaitingIncident,
    request: &Request,
) -> Result<()> {
    let db_error = sql("wait for a request");
    let query = sqlx::query!(
        "update incident set request_state = $3, due_at = case when due_at > $4 then $5 else due_at end
         where id = $1 and request = $2 and ended_at is null",
        incident.incident.0,
        request.id.0,
        request.state.as_str(),
        utc(request.created_at),
        utc(incident.due_at)
    );
    query.execute(&mut *tx).await.map_err(db_error)?;
    let query = sqlx::query!(
        "/* incident.card */ with shared as (
             insert into card as c (id, incident, request) values ($1, $2, $3)
             on conflict (incident) do update set request = excluded.request, version = c.version + 1
             returning id, version
         )
         insert into delivery (card, place, wanted) select id, place, version from shared, unnest($4::text[]) place
         on conflict do nothing",
        CardId::new().0,
        incident.incident.0,
        request.id.0,
        &incident.rooms.iter().map(|room| room.0.clone()).collect::<Vec<_>>()
    );
    query.execute(tx).await.map(drop).map_err(db_error)
}

/// Returns the votes on the current plan, or `None` if one of them has no valid signature.
async fn signed_votes(
    tx: &mut PgConnection,
    ledger: &Ledger,
    request: &Request,
) -> Result<Option<Vec<Vote>>> {
    let query = sqlx::query!(
        r#"select count(*) as "count!", coalesce(json_agg(v order by at), '[]')::text as "votes!" from vote v
           where request = $1 and revision = $2"#,
        request.id.0,
        request.revision as i32
    );
    let row = query.fetch_one(tx).await.map_err(sql("read votes"))?;
    let signed = ledger.parse_signed_votes(request.id, &row.votes);
    Ok((signed.len() == row.count as usize).then(|| signed.into_iter().map(|row| row.vote).collect()))
}

/// Ends the run of a cancelled or expired request if no worker has started it.
async fn remove_from_queue(tx: &mut PgConnection, request: &Request) -> Result<()> {
    let query = sqlx::query!(
        "update run set phase = 'done', ended_at = $2 where request = $1 and started_at is null and ended_at is null",
        request.id.0,
        utc(request.updated_at)
    );
    query.execute(tx).await.map(drop).map_err(sql("remove a run from the queue"))
}
