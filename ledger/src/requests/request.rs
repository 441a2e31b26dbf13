//! Changes a stored request by a vote, a cancellation or its expiry. Each change is one short
//! transaction that locks the request and lets [`Request`] decide.

use super::change::{FORGED, end_forged, queue_run, record, wake_paused, write_state};
use super::limit;
use super::related::{self, Relation};
use crate::database::connection::DbConnection;
use crate::database::error::corrupt;
use crate::database::time::utc;
use crate::requests::request_row::{Cancellation, RequestRow};
use crate::requests::vote_row::VoteRow;
use crate::runs::lock::lock_request;
use crate::runs::run_row::RunRow;
use crate::runs::temporary;
use crate::runs::waiting::Start;
use crate::signed::{Document, Signed};
use crate::{ConcurrencyLimit, Ledger, LimitReached, Requests, Result, Wake, sql};
use jiff::Timestamp;
use model::{
    Actor, Decision, Digest, Keys, Person, Refusal, Request, RequestId, RequestState, Verdict, Vote, Wait,
    entry_kind,
};
use serde_json::json;
use uuid::Uuid;

/// The result of a vote or a cancellation.
#[derive(Clone, Debug, PartialEq)]
pub enum DecisionOutcome {
    /// The request after the vote or the cancellation.
    Accepted(Request),
    /// The request has not changed.
    Refused(Refusal),
}

/// What follows a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterCancel {
    /// The changes so far stay, unless the plan undoes them whenever it stops.
    AsPlanned,
    /// The run undoes its changes.
    Undo,
    /// Like `AsPlanned`, and this request takes the place of the cancelled one.
    ReplacedBy(RequestId),
}

impl Requests<'_> {
    /// Stores a vote if [`Request::vote`] accepts it. If the vote approves the request, queues its
    /// run. `start` says whether the run must wait.
    /// `passkey_for` is the digest that the voter has just confirmed with a passkey. Petrel does
    /// not store that confirmation, so no later vote can use it.
    pub async fn vote(
        self,
        id: RequestId,
        vote: &Vote,
        start: &Start,
        passkey_for: Option<Digest>,
    ) -> Result<DecisionOutcome> {
        let db_error = sql("vote");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(request) = lock_request(&mut tx, &self, id).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::NoSuchRequest));
        };
        // Read the votes after locking the request. An earlier snapshot could miss votes (G1).
        let Some(votes) = signed_votes(&mut tx, &self, &request).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::ForgedVote));
        };
        let needs_passkey = vote.verdict == Verdict::Approve
            && matches!(&request.decision, Decision::Needs { quorum, .. } if quorum.passkey);
        let request = match request.vote(&votes, vote) {
            Ok(request) => request,
            Err(refusal) => return Ok(DecisionOutcome::Refused(refusal)),
        };
        if needs_passkey && passkey_for != Some(vote.digest) {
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
        // Store the plan's own digest, because the revision has its own column.
        let vote = &Vote { digest: request.digest, ..vote.clone() };
        insert_vote(&mut tx, &self.keys, &request, vote).await?;
        write_state(&mut tx, &request).await?;
        record_vote(&mut tx, &request, vote).await?;
        queue_run(&mut tx, &self.keys, &request, wait).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        Ok(DecisionOutcome::Accepted(request))
    }

    /// Cancels a request if [`Request::cancel`] allows it.
    pub async fn cancel(
        self,
        id: RequestId,
        by: &Actor,
        person: Option<&Person>,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<DecisionOutcome> {
        self.cancel_and(AfterCancel::AsPlanned, id, by, person, why, now).await
    }

    /// Like [`Self::cancel`], and stores what follows.
    pub async fn cancel_and(
        self,
        then: AfterCancel,
        id: RequestId,
        by: &Actor,
        person: Option<&Person>,
        why: Option<&str>,
        now: Timestamp,
    ) -> Result<DecisionOutcome> {
        let db_error = sql("cancel a request");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Some(request) = lock_request(&mut tx, &self, id).await? else {
            return Ok(DecisionOutcome::Refused(Refusal::NoSuchRequest));
        };
        let request = match request.cancel(by, person, why, now) {
            Ok(request) => request,
            Err(refusal) => return Ok(DecisionOutcome::Refused(refusal)),
        };
        write_cancellation(&mut tx, &self.keys, &request, then == AfterCancel::Undo).await?;
        let name = person.map_or(by.as_str(), |person| person.0.as_str());
        let delay = match then {
            AfterCancel::ReplacedBy(_) => temporary::WAIT_FOR_CORRECTION,
            _ => jiff::SignedDuration::ZERO,
        };
        temporary::end_early(&mut tx, &self, &request, name, request.updated_at + delay).await?;
        remove_from_queue(&mut tx, &request).await?;
        // Only a worker can end a run that has started.
        wake_paused(&mut tx, id).await?;
        let mut body = json!({"why": why, "state": request.state});
        match then {
            AfterCancel::AsPlanned => {}
            AfterCancel::Undo => body["undo"] = true.into(),
            AfterCancel::ReplacedBy(newer) => {
                body["superseded_by"] = json!(newer);
                related::insert(&mut tx, id, Relation::ReplacedBy, newer).await?;
            }
        }
        record(&mut tx, id, entry_kind::REQUEST_CANCELLED, by.as_str(), body, request.updated_at).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        if let AfterCancel::ReplacedBy(newer) = then {
            self.redraw(newer).await?;
        }
        Ok(DecisionOutcome::Accepted(request))
    }

    /// Cancels `request`, which the request `superseded_by` has made obsolete
    /// ([`Request::supersede`]). Does nothing if its plan has changed or it no longer waits for
    /// votes.
    pub async fn supersede(
        self,
        request: &Request,
        superseded_by: RequestId,
        note: String,
        now: Timestamp,
    ) -> Result<()> {
        let db_error = sql("cancel an obsolete request");
        let mut tx = self.begin().await.map_err(db_error)?;
        let locked = lock_request(&mut tx, &self, request.id).await?;
        let unchanged = locked.filter(|stored| stored.revision == request.revision);
        let Some(request) = unchanged.and_then(|stored| stored.supersede(note, now).ok()) else {
            return Ok(());
        };
        write_state(&mut tx, &request).await?;
        let body = json!({"why": request.note, "superseded_by": superseded_by, "state": request.state});
        record(&mut tx, request.id, entry_kind::REQUEST_CANCELLED, "petrel", body, request.updated_at)
            .await?;
        tx.commit().await.map_err(db_error)?;
        self.wake_for(&request);
        Ok(())
    }

    /// Expires up to `limit` requests whose time is over, and returns their number. Expired
    /// requests cannot run even if nobody calls this function (G2).
    pub async fn expire(self, now: Timestamp, limit: u32) -> Result<u32> {
        let db_error = sql("expire requests");
        let mut tx = self.begin().await.map_err(db_error)?;
        let overdue = lock_overdue(&mut tx, now, limit).await?;
        if overdue.is_empty() {
            return Ok(0);
        }
        let mut expired = Vec::new();
        for row in overdue {
            if let Some(request) = self.expire_overdue(&mut tx, row, now).await? {
                expired.push(request);
            }
        }
        tx.commit().await.map_err(db_error)?;
        for request in &expired {
            self.wake_for(request);
        }
        Ok(expired.len() as u32)
    }

    /// Expires a locked request and returns it. Returns `None` if the request is forged.
    async fn expire_overdue(
        self,
        tx: &mut DbConnection,
        row: OverdueRow,
        now: Timestamp,
    ) -> Result<Option<Request>> {
        let run = row.run.and_then(|run| run.run(&self));
        let wait = run.and_then(|run| Some(Wait { until: run.waits_for?, at: run.waits_until }));
        let signed = row.request.request(&self);
        let Some(request) = signed.and_then(|request| request.expire(wait.as_ref(), now)) else {
            end_forged(tx, RequestId(row.id), FORGED, now).await?;
            return Ok(None);
        };
        write_state(tx, &request).await?;
        remove_from_queue(tx, &request).await?;
        let body = json!({"note": request.note});
        record(tx, request.id, entry_kind::REQUEST_EXPIRED, "petrel", body, request.updated_at).await?;
        Ok(Some(request))
    }

    pub(crate) fn wake_runner_if_approved(self, request: &Request) {
        if request.state == RequestState::Approved {
            self.wake(Wake::Run);
        }
    }

    /// Wakes the workers that handle changes of this request. Call this after the commit.
    pub(crate) fn wake_for(self, request: &Request) {
        self.wake(Wake::Request(request.id));
        self.wake(Wake::Notice);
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
    tx: &mut DbConnection,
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
        Start::WithinLimits(_) if request.planned_wait(now).is_some() => return Ok(StartDecision::Unchanged),
        Start::WithinLimits(limits) => limits,
    };
    Ok(match limit::lock_and_check(tx, limits, request).await? {
        Some(LimitReached { limit: ConcurrencyLimit { cap, at_once, .. }, running }) => {
            StartDecision::Refuse(Refusal::CapReached { cap, at_once, running })
        }
        None => StartDecision::Unchanged,
    })
}

/// Stores a signed vote on the current revision of a request.
pub(crate) async fn insert_vote(
    tx: &mut DbConnection,
    keys: &Keys,
    request: &Request,
    vote: &Vote,
) -> Result<()> {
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
        VoteRow::new(request, vote).sign(keys)
    );
    query.execute(tx).await.map(drop).map_err(sql("vote"))
}

/// Adds a vote to the audit log. `request` is the request after the vote.
async fn record_vote(tx: &mut DbConnection, request: &Request, vote: &Vote) -> Result<()> {
    let kind = match vote.verdict {
        Verdict::Approve => entry_kind::VOTE_APPROVED,
        Verdict::Deny => entry_kind::VOTE_DENIED,
    };
    let body = json!({
        "person": vote.person, "groups": vote.groups, "revision": request.revision, "digest": vote.digest,
        "reason": vote.reason, "typed": vote.typed, "state": request.state, "note": request.note,
    });
    record(tx, request.id, kind, vote.actor.as_str(), body, request.updated_at).await
}

/// Returns the votes on the current plan, or `None` if one of them has no valid signature.
pub(crate) async fn signed_votes(
    tx: &mut DbConnection,
    ledger: &Ledger,
    request: &Request,
) -> Result<Option<Vec<Vote>>> {
    let query = sqlx::query_scalar!(
        r#"select v as "vote!: Signed<VoteRow>" from vote v where request = $1 and revision = $2 order by at"#,
        request.id.0,
        request.revision as i32
    );
    let rows = query.fetch_all(tx).await.map_err(sql("read votes"))?;
    Ok(rows.into_iter().map(|row| VoteRow::open(row, ledger)).collect())
}

/// Stores the state of a cancelled request, and signs who cancelled it.
async fn write_cancellation(
    tx: &mut DbConnection,
    keys: &Keys,
    request: &Request,
    undoes: bool,
) -> Result<()> {
    let cancelled_by = request.cancel.as_ref();
    let query = sqlx::query!(
        "/* request.cancel */ update request
         set cancel = $2, cancel_signature = $3, state = $4, note = $5, expires_at = null, updated_at = $6,
             outcome = $7::text::json, cancel_undoes = $8
         where id = $1",
        request.id.0,
        cancelled_by.map(Actor::as_str),
        cancelled_by.map(|by| Cancellation {
            id: request.id.0,
            cancel: Some(by.to_string()),
            cancel_undoes: undoes
        }
        .sign(keys)),
        request.state.as_str(),
        request.note,
        utc(request.updated_at),
        request.outcome.as_ref().map(|outcome| serde_json::json!(outcome).to_string()),
        undoes
    );
    query.execute(tx).await.map(drop).map_err(sql("cancel a request"))
}

/// A request whose time is over, and its run if it has one.
struct OverdueRow {
    id: Uuid,
    request: RequestRow,
    run: Option<RunRow>,
}

/// Locks up to `limit` requests whose time is over. Skips requests that are locked already.
async fn lock_overdue(tx: &mut DbConnection, now: Timestamp, limit: u32) -> Result<Vec<OverdueRow>> {
    let query = sqlx::query_as!(
        OverdueRow,
        r#"/* request.expire */ select id, request as "request!: RequestRow",
               (select run from run
                where run.request = request.id and run.ended_at is null limit 1) as "run: RunRow"
           from request where expires_at <= $1
           order by expires_at limit $2
           for no key update skip locked"#,
        utc(now),
        i64::from(limit)
    );
    query.fetch_all(tx).await.map_err(sql("expire requests"))
}

/// Ends the run of a cancelled or expired request if no worker has started it.
async fn remove_from_queue(tx: &mut DbConnection, request: &Request) -> Result<()> {
    let query = sqlx::query!(
        "update run set phase = 'done', ended_at = $2
         where request = $1 and started_at is null and ended_at is null",
        request.id.0,
        utc(request.updated_at)
    );
    query.execute(tx).await.map(drop).map_err(sql("remove a run from the queue"))
}
