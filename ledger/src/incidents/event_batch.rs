//! The transaction that applies a batch of events to alerts and incidents. The crate `heal` decides
//! about the changes, in `react/assign_events.rs`.

use super::rows::{AlertEvent, AlertRow, AlertState, IncidentRow};
use super::{EntryColumns, HealingEntry};
use crate::database::connection::DbConnection;
use crate::database::record::JsonText;
use crate::database::time::{Time, utc};
use crate::signed::{Document, Signed};
use crate::{Incidents, Result, Wake, sql};
use jiff::Timestamp;
use model::event::{Event, Fingerprint};
use model::incident::{Alert, Group, Handling, INHERITANCE_WINDOW, Incident};
use model::{CardId, Keys, RoomId, to_the_microsecond};
use serde_json::{Value, json};
use sqlx::PgExecutor;
use std::collections::HashMap;
use uuid::Uuid;

/// Identifies a batch of events that are applied together, and their alerts and incidents.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchKeys {
    pub event_ids: Vec<i64>,
    pub fingerprints: Vec<Fingerprint>,
    pub groups: Vec<Group>,
}

/// The data that [`crate::Incidents::apply_event_batch`] reads for a batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchState {
    /// Events of the batch that no other replica has applied.
    pub event_ids: Vec<i64>,
    /// The alerts of these events, and alerts that may have stopped flapping.
    pub alerts: Vec<Alert>,
    /// Open incidents that the events or alerts may belong to, and the recently ended ones of their
    /// groups.
    pub incidents: Vec<Incident>,
}

/// A new or changed alert to store.
#[derive(Clone, Debug, PartialEq)]
pub struct AlertUpdate {
    pub alert: Alert,
    /// When the alert stops flapping if its state does not change again.
    pub settle_at: Option<Timestamp>,
    /// When the episode of the alert began, if it has just begun.
    pub began_at: Option<Timestamp>,
    /// The last event that reported the alert as firing. `None` keeps the stored event.
    pub event: Option<Event>,
}

/// A new or changed incident to store.
#[derive(Clone, Debug, PartialEq)]
pub struct IncidentUpdate {
    pub incident: Incident,
    /// Stored only for a new incident. An existing incident keeps its handling.
    pub handling: Handling,
    /// Chat rooms that show the card of a new incident.
    pub rooms: Vec<RoomId>,
}

/// The changes that [`crate::Incidents::apply_event_batch`] stores.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchChanges {
    pub alerts: Vec<AlertUpdate>,
    pub incidents: Vec<IncidentUpdate>,
    pub entries: Vec<HealingEntry>,
}

impl Incidents<'_> {
    /// Applies a batch of events in one transaction. `decide` computes the changes. Each event
    /// counts once. Returns `false` if another replica is applying events at the moment.
    pub async fn apply_event_batch(
        self,
        batch: &BatchKeys,
        now: Timestamp,
        decide: impl FnOnce(BatchState) -> BatchChanges,
    ) -> Result<bool> {
        let db_error = sql("apply events");
        let mut tx = self.begin().await.map_err(db_error)?;

        let query = sqlx::query_scalar!(
            r#"select pg_try_advisory_xact_lock(hashtext('petrel.assign')) as "is_mine!""#
        );
        let is_mine = query.fetch_one(&mut *tx).await.map_err(db_error)?;
        if !is_mine {
            return Ok(false);
        }
        let (stored_rows, state) = self.read_batch_state(&mut tx, batch, now).await?;
        let event_ids = state.event_ids.clone();
        let changes = decide(state);
        let has_changed_incidents = !changes.incidents.is_empty();
        if let Err(error) = write_batch(&mut tx, &self.keys, &event_ids, stored_rows, &changes, now).await {
            // Wait until the lock is free, because the caller retries a refused batch at once.
            let _ = tx.rollback().await;
            return Err(error);
        }
        tx.commit().await.map_err(db_error)?;
        if has_changed_incidents {
            self.wake(Wake::Card);
            self.wake(Wake::Incident);
        }
        Ok(true)
    }

    /// Whether an alert may have stopped flapping. A batch ends that, even if it has no events.
    pub async fn has_settled_alerts(self, now: Timestamp) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from alert where settle_at <= $1) as "exists!""#,
            utc(now)
        );
        query.fetch_one(&self.pool).await.map_err(sql("find alerts that have stopped flapping"))
    }

    /// Also locks the open incidents of the batch, and returns their rows. It locks them in the order of
    /// their ids, to avoid deadlocks. One that ends while the statement waits is returned as ended.
    /// Ends forged incidents and alerts.
    async fn read_batch_state(
        self,
        tx: &mut DbConnection,
        batch: &BatchKeys,
        now: Timestamp,
    ) -> Result<(Vec<IncidentRow>, BatchState)> {
        let query = sqlx::query!(
            r#"with alerts as materialized (
                   select alert, incident from alert where fingerprint = any ($2) or settle_at <= $3
               ), open_incidents as materialized (
                   select id from incident where num_nulls(ended_at) = 1 and id = any (
                       array(select unnest(array(select id from incident where ended_at is null and group_key between key and key
                                                 order by group_key))
                             from unnest($4::text[]) key)
                       || array(select incident from alerts)))
               select array(select id from event_waiting where id = any ($1) order by id) as "events!",
                   array(select alert from alerts) as "alerts!: Vec<AlertRow>",
                   array(select i from incident i where id = any (array(select id from open_incidents))
                         order by id for no key update) as "locked!: Vec<Signed<IncidentRow>>",
                   array(select i from incident i where group_key = any ($4) and ended_at > $5) as "ended!: Vec<Signed<IncidentRow>>""#,
            &batch.event_ids,
            &batch.fingerprints.iter().map(Fingerprint::to_string).collect::<Vec<_>>(),
            utc(now),
            &batch.groups.iter().map(Group::key).collect::<Vec<_>>(),
            utc(now - INHERITANCE_WINDOW)
        );
        let row = query.fetch_one(&mut *tx).await.map_err(sql("read alerts"))?;
        let (mut rows, mut incidents, mut forged) = (Vec::new(), Vec::new(), Vec::new());
        for locked in row.locked {
            let id = locked.unverified().id;
            match locked.verify(&self).and_then(|locked| Some((locked.incident(&self)?, locked))) {
                Some((incident, locked)) => {
                    incidents.push(incident);
                    rows.push(locked);
                }
                None => forged.push(id),
            }
        }
        end_forged(&mut *tx, &forged, now).await?;
        // The column `ended_at` is not signed, so check in the signed document whether the incident
        // has ended.
        let ended = self.signed_incidents(row.ended).into_iter().map(|(incident, _)| incident);
        incidents.extend(ended.filter(|incident| incident.end.is_some()));
        let (mut alerts, mut forged) = (Vec::new(), Vec::new());
        for row in row.alerts {
            let fingerprint = row.alert.unverified().fingerprint.clone();
            match row.alert(&self) {
                Some(alert) => alerts.push(alert),
                None => forged.push(fingerprint),
            }
        }
        if !forged.is_empty() {
            // Mark forged alerts as ended, so that later batches do not read them again.
            let query = sqlx::query!(
                "/* alert.forged */ update alert set is_active = false, settle_at = null
                 where fingerprint = any ($1)",
                &forged
            );
            query.execute(tx).await.map_err(sql("end forged alerts"))?;
        }
        Ok((rows, BatchState { event_ids: row.events, alerts, incidents }))
    }
}

/// Ends incidents that cannot be read or have no valid signature.
pub(super) async fn end_forged(executor: impl PgExecutor<'_>, forged: &[Uuid], now: Timestamp) -> Result<()> {
    if forged.is_empty() {
        return Ok(());
    }
    let query = sqlx::query!(
        "/* incident.forged */ update incident set ended_at = $2 where id = any ($1) and ended_at is null",
        forged,
        utc(now)
    );
    query.execute(executor).await.map(drop).map_err(sql("end forged incidents"))
}

/// Returns the signed columns of changed incidents. `stored_rows` are the incidents that existed before.
fn incident_columns(stored_rows: Vec<IncidentRow>, updates: &[IncidentUpdate], keys: &Keys) -> Value {
    let mut stored_rows: HashMap<Uuid, IncidentRow> =
        stored_rows.into_iter().map(|row| (row.id, row)).collect();
    let rows = updates.iter().map(|IncidentUpdate { incident, handling, .. }| {
        let row = match stored_rows.remove(&incident.id.0) {
            Some(stored) => {
                let handling = stored.handling.clone();
                stored.next(incident, handling)
            }
            None => IncidentRow::new(incident, JsonText::of(handling)),
        };
        let mut columns = json!(row);
        columns["signature"] = row.sign(keys).into();
        columns["began_at"] = json!(row.began_at.map(Time::get));
        columns["ended_at"] = json!(incident.ended_at().map(to_the_microsecond));
        columns
    });
    rows.collect()
}

/// Returns the signed columns of an alert. The documents are texts, because the signatures cover
/// their exact form.
fn alert_columns(AlertUpdate { alert, settle_at, began_at, event }: &AlertUpdate, keys: &Keys) -> Value {
    let state = AlertState {
        fingerprint: alert.fingerprint.to_string(),
        incident: alert.incident.map(|id| id.0),
        is_active: alert.is_active(),
        severity: u8::from(alert.severity).into(),
        doc: JsonText::of(alert),
    };
    let last = AlertEvent {
        fingerprint: state.fingerprint.clone(),
        source: event.as_ref().map(|event| event.source.clone()),
        event: JsonText::of(event),
    };
    json!({
        "fingerprint": state.fingerprint, "cluster": alert.subject.cluster, "name": alert.name,
        "incident": state.incident, "is_active": state.is_active, "severity": state.severity,
        "settle_at": settle_at.map(to_the_microsecond), "began_at": began_at.map(to_the_microsecond),
        "doc": state.doc, "signature": state.sign(keys),
        "source": last.source, "event": last.event, "event_signature": last.sign(keys),
    })
}

/// Writes incidents with their cards, alerts and log entries, and deletes the applied events.
async fn write_batch(
    tx: &mut DbConnection,
    keys: &Keys,
    event_ids: &[i64],
    stored_rows: Vec<IncidentRow>,
    changes: &BatchChanges,
    now: Timestamp,
) -> Result<()> {
    let alerts: Value = changes.alerts.iter().map(|update| alert_columns(update, keys)).collect();
    let (mut cards, mut shown, mut rooms) = (Vec::new(), Vec::new(), Vec::new());
    for update in &changes.incidents {
        let card = CardId::new();
        for room in &update.rooms {
            cards.push(card.0);
            shown.push(update.incident.id.0);
            rooms.push(room.0.clone());
        }
    }
    let entries = EntryColumns::of(&changes.entries);
    let query = sqlx::query!(
        "/* incident.assign */ with written as (
             insert into incident as i (id, group_key, cluster, namespace, severity, began_at, taken_by,
                 doc, handling, revision, signature, ended_at, opened_at, due_at)
             select id, group_key, cluster, namespace, severity, began_at, taken_by,
                 doc::json, handling::json, revision, signature, ended_at, $1, $1
             from json_to_recordset($2::text::json) as given (
                 id uuid, group_key text, cluster text, namespace text, severity smallint, began_at timestamptz,
                 taken_by text[], doc text, handling text, revision bigint, signature text, ended_at timestamptz)
             on conflict (id) do update set doc = excluded.doc, severity = excluded.severity,
                 began_at = excluded.began_at, taken_by = excluded.taken_by, ended_at = excluded.ended_at,
                 due_at = least(i.due_at, excluded.due_at), revision = excluded.revision, signature = excluded.signature
             returning id
         ), redrawn as (
             -- Lock cards in the order of their ids, because votes and runs also change them.
             update card set version = version + 1 where id = any (array(
                 select id from card where incident = any (array(select id from written)) order by id for no key update))
         ), shown as (
             select * from unnest($3::uuid[], $4::uuid[], $5::text[]) as given (card, incident, room)
         ), new_cards as (
             insert into card (id, incident) select distinct card, incident from shown
             on conflict (incident) do nothing returning id, incident, version
         ), queued as (
             insert into delivery (card, room, wanted) select new_cards.id, shown.room, new_cards.version
             from shown join new_cards using (incident) on conflict do nothing
         ), written_alerts as (
             insert into alert (fingerprint, cluster, name, incident, is_active, settle_at, began_at,
                 severity, doc, signature, source, event, event_signature, at)
             select fingerprint, cluster, name, incident, is_active, settle_at, began_at,
                 severity, doc::json, signature, source, event::json, event_signature, $1
             from json_to_recordset($6::text::json) as given (
                 fingerprint text, cluster text, name text, incident uuid, is_active boolean, settle_at timestamptz,
                 began_at timestamptz, severity smallint, doc text, signature text, source text, event text,
                 event_signature text)
             on conflict (fingerprint) do update set incident = excluded.incident, is_active = excluded.is_active,
                 settle_at = excluded.settle_at, began_at = coalesce(excluded.began_at, alert.began_at),
                 severity = excluded.severity, doc = excluded.doc, signature = excluded.signature, at = excluded.at,
                 -- Without a new event, keep the last one.
                 source = coalesce(excluded.source, alert.source),
                 event = case when excluded.event::text = 'null' then alert.event else excluded.event end,
                 event_signature = case when excluded.event::text = 'null'
                     then alert.event_signature else excluded.event_signature end
         ), recorded as (
             insert into entry (at, kind, actor, request, body)
             select $1, kind, actor, request, body::json
             from unnest($7::text[], $8::text[], $9::uuid[], $10::text[]) as given (kind, actor, request, body)
         )
         delete from event_waiting where id = any ($11)",
        utc(now),
        incident_columns(stored_rows, &changes.incidents, keys).to_string(),
        &cards,
        &shown,
        &rooms,
        alerts.to_string(),
        &entries.kinds,
        &entries.actors,
        &entries.requests as _,
        &entries.bodies,
        event_ids
    );
    query.execute(tx).await.map(drop).map_err(sql("write incidents and alerts"))
}
