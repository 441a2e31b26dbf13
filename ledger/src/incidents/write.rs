//! Writes a change of one incident for [`crate::Incidents::change_incident`].

use super::rows::{AttemptRow, BreakerState, SilenceRow};
use super::state::{Basis, HistoryWindow};
use super::{EntryColumns, HealingEntry, record_all};
use crate::chat::outbox::{FixedCard, post_card};
use crate::database::connection::DbConnection;
use crate::database::record::JsonText;
use crate::database::time::{Time, utc};
use crate::signed::Document;
use crate::{Incidents, NewEvent, Result, Wake, sql};
use jiff::Timestamp;
use model::incident::{CircuitBreaker, Handling, HealingAttempt, HealingResult, Incident, Silence};
use model::{Keys, RequestId, RequestState, RoomId};
use serde_json::Value;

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

/// Writes the change, and redraws the card. Writes nothing and returns false if `basis` is outdated.
/// Silences and messages are further statements, so they need a transaction.
pub(super) async fn write_change(
    connection: &mut DbConnection,
    keys: &Keys,
    basis: Basis,
    since: &HistoryWindow,
    change: &HealingChange,
    now: Timestamp,
) -> Result<bool> {
    if !write_incident(connection, keys, basis, since, change, now).await? {
        return Ok(false);
    }
    for silence in &change.silences {
        write_silence(connection, keys, silence).await?;
    }
    for (key, room, card) in &change.messages {
        post_card(&mut *connection, keys, FixedCard { key, room, only_for: None, content: card }).await?;
    }
    Ok(true)
}

/// Sets when an incident is due again, and stores the time of its diagnosis. Returns `None` if `basis`
/// is outdated, and else whether the card was redrawn. That is necessary because silences begin and end
/// without a change of the incident. Does not wait for the disk, because a lost look is repeated.
pub(super) async fn postpone(
    connection: &mut DbConnection,
    keys: &Keys,
    basis: Basis,
    change: &HealingChange,
    now: Timestamp,
) -> Result<Option<bool>> {
    let mut row = basis.row;
    if change.handling != basis.handling {
        (row.handling, row.revision) = (JsonText::of(&change.handling), row.revision.saturating_add(1));
    }
    let query = sqlx::query_scalar!(
        r#"/* incident.postpone */ with postponed as (
               update incident set due_at = $3, request = null, request_state = null,
                   handling = $4::text::json, revision = $5, signature = $6
               where id = $1 and xmin::text = $2 returning id
           ), redrawn as (
               update card set version = version + 1
               where incident = (select id from postponed)
                 and exists (select from silence where until > $7::timestamptz - interval '1 hour')
               returning id)
           select exists (select from redrawn) as "is_redrawn!"
           from postponed, set_config('synchronous_commit', 'off', true)"#,
        row.id,
        basis.version,
        utc(change.due_at),
        row.handling.0,
        row.revision,
        row.sign(keys),
        utc(now)
    );
    query.fetch_optional(connection).await.map_err(sql("postpone an incident"))
}

/// Writes the incident with its circuit breaker, its healing and its log entries.
///
/// Only a change of a circuit breaker takes the lock of the cluster, and every start of a healing is
/// one. A start does not wait for the disk: it has no effect before its next step is stored, and that
/// commit makes all earlier ones durable.
async fn write_incident(
    connection: &mut DbConnection,
    keys: &Keys,
    basis: Basis,
    since: &HistoryWindow,
    change: &HealingChange,
    now: Timestamp,
) -> Result<bool> {
    let incident = basis.row.next(&change.incident, JsonText::of(&change.handling));
    let last_revision =
        change.breaker.as_ref().and_then(|breaker| basis.breakers.get(&breaker.rule)).copied();
    let breaker = change.breaker.as_ref().map(|breaker| BreakerState {
        rule: breaker.rule.clone(),
        group_key: incident.group_key.clone(),
        revision: last_revision.map_or(0, |revision| revision.saturating_add(1)),
        doc: JsonText::of(breaker),
    });
    let attempt_row =
        |id: &RequestId, attempt: &HealingAttempt| AttemptRow { id: id.0, doc: JsonText::of(attempt) };
    let started = change.started.as_ref().map(|(id, attempt)| attempt_row(id, attempt));
    let ended = change.ended.as_ref().map(|(id, _, attempt)| attempt_row(id, attempt));
    // A healing that needs approval anyway depends on other targets only through the limits of its rule.
    let counts_others =
        change.started.as_ref().is_some_and(|(_, attempt)| !attempt.is_exempt || !since.has_only_own_limits);
    let (breaker, started, ended) = (breaker.as_ref(), started.as_ref(), ended.as_ref());
    let entries = EntryColumns::of(&change.entries);
    let query = sqlx::query!(
        "/* incident.change */ with changed as (
             update incident
             set doc = $4::text::json, handling = $5::text::json, revision = $6, signature = $7, ended_at = $8,
                 request = $9, request_state = $10, due_at = $11, severity = $12, began_at = $13, taken_by = $14
             where id = $1 and xmin::text = $2
               and (select case when $15::text is null then true
                           else lock_limits($16, $17, $15, $18, $19, $20, $3, $21, $38, $39) end)
             returning id, cluster, group_key
         ), redrawn as (
             update card set version = version + 1 where incident = (select id from changed)
         ), written_breaker as (
             insert into breaker (rule, group_key, cluster, doc, blocked_at, revision, signature)
             select $15, group_key, cluster, $22::text::json, $23, $24, $25 from changed where $15 is not null
             on conflict (rule, group_key) do update set doc = excluded.doc, blocked_at = excluded.blocked_at,
                 revision = excluded.revision, signature = excluded.signature
         ), started_attempt as (
             insert into attempt (id, incident, rule, cluster, doc, at, signature)
             select $26, id, $27, cluster, $28::text::json, $3, $29 from changed where $26::uuid is not null
         ), ended_attempt as (
             update attempt set doc = $31::text::json, signature = $32, result = $33, ended_at = $3
             where id = $30 and ended_at is null and exists (select from changed)
         ), recorded as (
             insert into entry (at, kind, actor, request, body)
             select $3, kind, actor, request, body::json
             from unnest($34::text[], $35::text[], $36::uuid[], $37::text[]) as given (kind, actor, request, body)
             where exists (select from changed)
         )
         select case when $26 is not null then set_config('synchronous_commit', 'off', true) end as durability
         from changed",
        incident.id,
        basis.version,
        utc(now),
        incident.doc.0,
        incident.handling.0,
        incident.revision,
        incident.sign(keys),
        change.incident.ended_at().map(utc),
        change.waits_for.map(|(request, _)| request.0),
        change.waits_for.and_then(|(_, state)| state).map(RequestState::as_str),
        utc(change.due_at),
        incident.severity,
        incident.began_at.map(|at| at.0),
        &incident.taken_by,
        breaker.map(|breaker| breaker.rule.as_str()),
        incident.cluster,
        incident.group_key,
        last_revision,
        &since.rules,
        utc(since.start(now)),
        basis.cluster.filter(|_| counts_others).map(|seen| seen.attempts),
        breaker.map(|breaker| breaker.doc.0.as_str()),
        change.breaker.as_ref().and_then(|breaker| breaker.blocked).map(utc),
        breaker.map(|breaker| breaker.revision),
        breaker.map(|breaker| breaker.sign(keys)),
        started.map(|attempt| attempt.id),
        change.started.as_ref().map(|(_, attempt)| attempt.rule.as_str()),
        started.map(|attempt| attempt.doc.0.as_str()),
        started.map(|attempt| attempt.sign(keys)),
        ended.map(|attempt| attempt.id),
        ended.map(|attempt| attempt.doc.0.as_str()),
        ended.map(|attempt| attempt.sign(keys)),
        change.ended.as_ref().map(|(_, result, _)| result.as_str()),
        &entries.kinds,
        &entries.actors,
        &entries.requests as _,
        &entries.bodies,
        basis.cluster.map(|seen| seen.silences),
        basis.cluster.map(|seen| seen.is_storm)
    );
    Ok(query.fetch_optional(connection).await.map_err(sql("write an incident"))?.is_some())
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
        // The start of a healing counts the silences under this lock, so it cannot miss this one.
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
