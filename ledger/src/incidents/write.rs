//! Writes a change of one incident. Each function writes one part, in the transaction of
//! [`crate::Incidents::change_incident`].

use super::rows::{AttemptRow, BreakerState, IncidentRow, SilenceRow};
use super::{HealingEntry, record_all};
use crate::chat::outbox::{FixedCard, post_card};
use crate::database::connection::DbConnection;
use crate::database::record::JsonText;
use crate::database::time::{Time, utc};
use crate::signed::Document;
use crate::{Incidents, NewEvent, Result, Wake, sql};
use jiff::Timestamp;
use model::incident::{CircuitBreaker, Handling, HealingAttempt, HealingResult, Incident, Silence};
use model::{IncidentId, Keys, RequestId, RequestState, RoomId};
use serde_json::Value;
use std::collections::HashMap;
use uuid::Uuid;

/// A change of one incident, with everything that the same transaction writes.
#[derive(Clone, Debug, PartialEq)]
pub struct HealingChange {
    pub incident: Incident,
    pub handling: Handling,
    /// When to check the incident again.
    pub due_at: Timestamp,
    /// The request that the incident waits for, and its last known state.
    pub waits_for: Option<(RequestId, Option<RequestState>)>,
    pub breaker: Option<CircuitBreaker>,
    /// A healing that has started, with the id of its first request.
    pub started: Option<(RequestId, HealingAttempt)>,
    pub ended: Option<(RequestId, HealingResult, HealingAttempt)>,
    /// New silences, and earlier silences that this change ends.
    pub silences: Vec<Silence>,
    pub entries: Vec<HealingEntry>,
    /// Events that Petrel reports itself, such as the ends of alerts that a person has resolved.
    pub events: Vec<NewEvent>,
    /// Messages for chat rooms: idempotency key, room and content.
    pub messages: Vec<(String, RoomId, Value)>,
}

impl HealingChange {
    pub fn new(incident: Incident, handling: Handling, due_at: Timestamp) -> HealingChange {
        HealingChange {
            incident,
            handling,
            due_at,
            waits_for: None,
            breaker: None,
            started: None,
            ended: None,
            silences: Vec::new(),
            entries: Vec::new(),
            events: Vec::new(),
            messages: Vec::new(),
        }
    }
}

/// Writes the change. `breakers` contains the revisions of the circuit breakers for this target.
pub(super) async fn write_change(
    tx: &mut DbConnection,
    keys: &Keys,
    incident: IncidentRow,
    breakers: &HashMap<String, i64>,
    change: &HealingChange,
    now: Timestamp,
) -> Result<()> {
    let incident = incident.next(&change.incident, JsonText::of(&change.handling));
    if let Some(breaker) = &change.breaker {
        let revision = breakers.get(&breaker.rule).map_or(0, |revision| revision.saturating_add(1));
        write_breaker(tx, keys, &incident, breaker, revision).await?;
    }
    if let Some((id, attempt)) = &change.started {
        begin_attempt(tx, keys, &incident, id.0, attempt, now).await?;
    }
    if let Some((id, result, attempt)) = &change.ended {
        end_attempt(tx, keys, id.0, *result, attempt, now).await?;
    }
    for silence in &change.silences {
        write_silence(tx, keys, silence).await?;
    }
    for (key, room, card) in &change.messages {
        post_card(&mut *tx, keys, FixedCard { key, room, only_for: None, content: card }).await?;
    }
    record_all(tx, &change.entries, now).await?;
    write_incident(tx, keys, &incident, change).await
}

/// Only sets when an incident is due again. Returns whether its card was redrawn, which is
/// necessary because silences begin and end without a change of the incident.
pub(super) async fn postpone(
    tx: &mut DbConnection,
    id: IncidentId,
    due_at: Timestamp,
    now: Timestamp,
) -> Result<bool> {
    let query = sqlx::query!(
        "/* incident.postpone */ with postponed as (
             update incident set due_at = $2, request = null, request_state = null where id = $1)
         update card set version = version + 1
         where incident = $1 and exists (select from silence where until > $3::timestamptz - interval '1 hour')",
        id.0,
        utc(due_at),
        utc(now)
    );
    Ok(query.execute(tx).await.map_err(sql("postpone an incident"))?.rows_affected() > 0)
}

/// Writes the incident, and redraws its card.
async fn write_incident(
    tx: &mut DbConnection,
    keys: &Keys,
    incident: &IncidentRow,
    change: &HealingChange,
) -> Result<()> {
    let state = change.waits_for.and_then(|(_, state)| state);
    let query = sqlx::query!(
        "/* incident.change */ with changed as (
             update incident
             set doc = $2::text::json, handling = $3::text::json, revision = $4, signature = $5, ended_at = $6,
                 request = $7, request_state = $8, due_at = $9, severity = $10, began_at = $11, taken_by = $12
             where id = $1)
         update card set version = version + 1 where incident = $1",
        incident.id,
        incident.doc.0,
        incident.handling.0,
        incident.revision,
        incident.sign(keys),
        change.incident.ended_at().map(utc),
        change.waits_for.map(|(request, _)| request.0),
        state.map(RequestState::as_str),
        utc(change.due_at),
        incident.severity,
        incident.began_at.map(|at| at.0),
        &incident.taken_by
    );
    query.execute(tx).await.map(drop).map_err(sql("write an incident"))
}

async fn write_breaker(
    tx: &mut DbConnection,
    keys: &Keys,
    incident: &IncidentRow,
    breaker: &CircuitBreaker,
    revision: i64,
) -> Result<()> {
    let row = BreakerState {
        rule: breaker.rule.clone(),
        group_key: incident.group_key.clone(),
        revision,
        doc: JsonText::of(breaker),
    };
    let query = sqlx::query!(
        "insert into breaker (rule, group_key, cluster, doc, blocked_at, revision, signature)
         values ($1, $2, $3, $4::text::json, $5, $6, $7)
         on conflict (rule, group_key) do update set doc = excluded.doc, blocked_at = excluded.blocked_at,
             revision = excluded.revision, signature = excluded.signature",
        breaker.rule,
        incident.group_key,
        incident.cluster,
        row.doc.0,
        breaker.blocked.map(utc),
        revision,
        row.sign(keys)
    );
    query.execute(tx).await.map(drop).map_err(sql("write a circuit breaker"))
}

async fn begin_attempt(
    tx: &mut DbConnection,
    keys: &Keys,
    incident: &IncidentRow,
    id: Uuid,
    attempt: &HealingAttempt,
    now: Timestamp,
) -> Result<()> {
    let row = AttemptRow { id, doc: JsonText::of(attempt) };
    let query = sqlx::query!(
        "insert into attempt (id, incident, rule, cluster, doc, at, signature)
         values ($1, $2, $3, $4, $5::text::json, $6, $7)",
        id,
        incident.id,
        attempt.rule,
        incident.cluster,
        row.doc.0,
        utc(now),
        row.sign(keys)
    );
    query.execute(tx).await.map(drop).map_err(sql("begin a healing"))
}

async fn end_attempt(
    tx: &mut DbConnection,
    keys: &Keys,
    id: Uuid,
    result: HealingResult,
    attempt: &HealingAttempt,
    now: Timestamp,
) -> Result<()> {
    let row = AttemptRow { id, doc: JsonText::of(attempt) };
    let query = sqlx::query!(
        "update attempt set doc = $2::text::json, signature = $3, result = $4, ended_at = $5
         where id = $1 and ended_at is null",
        id,
        row.doc.0,
        row.sign(keys),
        result.as_str(),
        utc(now)
    );
    query.execute(tx).await.map(drop).map_err(sql("end a healing"))
}

/// Returns false if a silence with this id exists.
async fn write_silence(tx: &mut DbConnection, keys: &Keys, silence: &Silence) -> Result<bool> {
    let row = SilenceRow { id: silence.id, until: Time::of(silence.until), doc: JsonText::of(silence) };
    let query = sqlx::query!(
        "insert into silence (id, doc, until, signature) values ($1, $2::text::json, $3, $4) on conflict (id) do nothing",
        row.id,
        row.doc.0,
        row.until.0,
        row.sign(keys)
    );
    Ok(query.execute(tx).await.map_err(sql("write a silence"))?.rows_affected() > 0)
}

impl Incidents<'_> {
    /// Stores silences of a cluster with their log entries, without changing an incident. Makes the
    /// cluster's open incidents due at once. Stores nothing and returns false if one of the ids
    /// exists.
    pub async fn store_silences(
        self,
        silences: &[Silence],
        entries: &[HealingEntry],
        now: Timestamp,
    ) -> Result<bool> {
        let db_error = sql("store a silence");
        let cluster = silences.first().and_then(|silence| silence.matcher.cluster.as_deref());
        let mut tx = self.begin().await.map_err(db_error)?;
        // Take the lock of `change_incident`, so that every later decision sees the silence.
        let query =
            sqlx::query("select pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce($1, '')))")
                .bind(cluster);
        query.execute(&mut *tx).await.map_err(db_error)?;
        for silence in silences {
            if !write_silence(&mut tx, &self.keys, silence).await? {
                return Ok(false);
            }
        }
        record_all(&mut tx, entries, now).await?;
        // Lock incidents in the same order as `apply_event_batch` to avoid deadlocks.
        let query = sqlx::query(
            "/* silence.wake */ update incident set due_at = least(due_at, $2) where id in
                 (select id from incident where cluster = $1 and ended_at is null order by id for no key update)",
        )
        .bind(cluster)
        .bind(utc(now));
        query.execute(&mut *tx).await.map_err(db_error)?;
        // The card of an ended incident shows its silence too.
        let query = sqlx::query(
            "update card set version = version + 1
             where incident in (select id from incident where id = any ($1) and ended_at is not null)",
        )
        .bind(silences.iter().filter_map(|silence| Some(silence.incident?.0)).collect::<Vec<_>>());
        query.execute(&mut *tx).await.map_err(db_error)?;
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Card);
        self.wake(Wake::Incident);
        Ok(true)
    }
}
