//! Marks incidents, healings, circuit breakers and silences.

use super::old_log::{OldEntry, OldLog, readable};
use crate::convert::{CONVERT, to_format_3};
use crate::database::time::utc;
use crate::{Result, sql};
use jiff::Timestamp;
use model::entry_kind;
use model::incident::{End, HealingAttempt, HealingResult, Incident};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgConnection};
use std::collections::HashMap;
use uuid::Uuid;

const CLOSED: &str = "An upgrade of Petrel closed this incident. An alert that still fires opens a new one.";

/// The old entries of each incident, by its id.
struct IncidentLog(HashMap<String, Vec<OldEntry>>);

impl IncidentLog {
    fn of(&self, incident: Uuid) -> &[OldEntry] {
        self.0.get(&incident.to_string()).map_or(&[], Vec::as_slice)
    }

    fn all(&self, kind: &str) -> Vec<&OldEntry> {
        self.0.values().flatten().filter(|entry| entry.kind == kind).collect()
    }
}

#[derive(Deserialize)]
struct OldIncident {
    id: Uuid,
    doc: Value,
    handling: serde_json::Map<String, Value>,
}

#[derive(Deserialize)]
struct OldAttempt {
    id: Uuid,
    incident: Uuid,
    doc: Value,
}

#[derive(Deserialize)]
struct OldBreaker {
    rule: String,
    place: String,
    doc: serde_json::Map<String, Value>,
}

#[derive(Deserialize)]
struct OldSilence {
    id: Uuid,
    until: Timestamp,
    doc: Value,
}

pub(super) async fn mark_healing(
    tx: &mut PgConnection,
    log: &OldLog,
    now: Timestamp,
    mark: &str,
) -> Result<()> {
    let mut by_incident = IncidentLog(HashMap::new());
    for entry in log.of_incidents(tx).await? {
        let id = entry.body["incident"].as_str().unwrap_or_default().to_string();
        by_incident.0.entry(id).or_default().push(entry);
    }
    mark_attempts(tx, &by_incident, now, mark).await?;
    mark_breakers(tx, &by_incident, mark).await?;
    mark_silences(tx, &by_incident, mark).await?;

    mark_incidents(tx, &by_incident, now, mark).await
}

async fn mark_incidents(tx: &mut PgConnection, log: &IncidentLog, now: Timestamp, mark: &str) -> Result<()> {
    for row in unsigned::<OldIncident>(tx, "incident").await? {
        let Some((doc, handling)) = as_history(&row, log.of(row.id)) else { continue };

        let update = sqlx::query(
            "with redrawn as (update card set version = version + 1 where incident = $1 and $6)
                 update incident set doc = $2::json, handling = $3::json, revision = revision + 1, signature = $4,
                     ended_at = coalesce(ended_at, $5)
                 where id = $1",
        );
        let was_open = log.of(row.id).iter().all(|entry| entry.kind != entry_kind::INCIDENT_ENDED);
        let update = update.bind(row.id).bind(doc).bind(handling);
        let update = update.bind(mark).bind(utc(now)).bind(was_open);
        update.execute(&mut *tx).await.map_err(sql(CONVERT))?;
    }
    Ok(())
}

async fn mark_attempts(tx: &mut PgConnection, log: &IncidentLog, now: Timestamp, mark: &str) -> Result<()> {
    for OldAttempt { id, incident, doc } in unsigned(tx, "attempt").await? {
        let Ok(attempt) = HealingAttempt::deserialize(to_format_3::attempt(doc)) else { continue };
        let fields = json!({"healing": id, "rule": attempt.rule});
        if log.of(incident).iter().any(|one| one.kind == entry_kind::INCIDENT_PROPOSED && one.has(&fields)) {
            let update = sqlx::query(
                "update attempt set signature = $2, ended_at = coalesce(ended_at, $3),
                         result = coalesce(result, 'not_done')
                     where id = $1",
            );
            update.bind(id).bind(mark).bind(utc(now)).execute(&mut *tx).await.map_err(sql(CONVERT))?;
        }
    }
    Ok(())
}

/// Keeps the counts and blocks, which triggers have always protected.
async fn mark_breakers(tx: &mut PgConnection, log: &IncidentLog, mark: &str) -> Result<()> {
    let proposals = log.all(entry_kind::INCIDENT_PROPOSED);
    for OldBreaker { rule, place, mut doc } in unsigned(tx, "brake").await? {
        if proposals.iter().any(|entry| entry.body["rule"] == rule) {
            doc.insert("under_way".into(), Value::Null);
            let doc = Value::Object(doc).to_string();
            let update =
                sqlx::query("update brake set doc = $3::json, signature = $4 where rule = $1 and place = $2");
            let update = update.bind(rule).bind(place).bind(doc).bind(mark);
            update.execute(&mut *tx).await.map_err(sql(CONVERT))?;
        }
    }
    Ok(())
}

async fn mark_silences(tx: &mut PgConnection, log: &IncidentLog, mark: &str) -> Result<()> {
    let silenced = log.all(entry_kind::INCIDENT_SILENCED);
    for OldSilence { id, until, doc: silence } in unsigned(tx, "silence").await? {
        let end = Timestamp::deserialize(&silence["until"]).ok().map(utc);
        if silence["id"] == json!(id)
            && end == Some(utc(until))
            && silenced.iter().any(|entry| entry.body["silence"] == silence)
        {
            let update = sqlx::query("update silence set signature = $2 where id = $1");
            update.bind(id).bind(mark).execute(&mut *tx).await.map_err(sql(CONVERT))?;
        }
    }
    Ok(())
}

async fn unsigned<T: DeserializeOwned>(tx: &mut PgConnection, table: &'static str) -> Result<Vec<T>> {
    let select = format!("select row_to_json(t)::text from {table} t where signature = ''");
    Ok(readable(sqlx::query_scalar(AssertSqlSafe(select)).fetch_all(tx).await.map_err(sql(CONVERT))?))
}

/// Returns the document and the handling of an incident, which has ended in them. Returns `None` if
/// the log does not have its subject, its healings and its end.
fn as_history(row: &OldIncident, entries: &[OldEntry]) -> Option<(String, String)> {
    let (mut incident, stored) =
        (Incident::deserialize(to_format_3::incident(row.doc.clone())).ok()?, &row.doc);
    let is_logged =
        |kind: &str, fields: Value| entries.iter().any(|one| one.kind == kind && one.has(&fields));
    let is_opened = incident.id.0 == row.id
        && is_logged(entry_kind::INCIDENT_OPENED, json!({"where": incident.group.to_string()}));
    let has_healings = incident.healings.iter().all(|healing| {
        is_logged(entry_kind::INCIDENT_PROPOSED, json!({"rule": healing.rule, "healing": healing.request}))
    });
    let has_end = match entries.iter().find(|entry| entry.kind == entry_kind::INCIDENT_ENDED) {
        Some(ended) => ended.has(&json!({"end": stored["end"], "times": stored["times"]})),
        None => incident.end.is_none(),
    };
    if !(is_opened && has_healings && has_end) {
        return None;
    }
    // The state of a running rule is no history, and its format has changed.
    let mut handling = row.handling.clone();
    handling.remove("course");
    if incident.end.is_none() {
        // `times.recovered` stays empty, because nobody has seen a recovery.
        (incident.end, incident.active) = (Some(End::Itself), 0);
        for healing in &mut incident.healings {
            healing.result.get_or_insert(HealingResult::NotDone);
        }
        handling.insert("note".into(), CLOSED.into());
    }
    Some((json!(incident).to_string(), Value::Object(handling).to_string()))
}
