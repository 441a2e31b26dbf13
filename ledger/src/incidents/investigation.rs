//! Investigations of incidents by a language model, and their cost.

use crate::audit::entry_body::body_text;
use crate::chat::outbox::{FixedCard, post_card};
use crate::database::record::row;
use crate::database::time::{Time, timestamp, utc};
use crate::encrypted::{decrypt, encrypt};
use crate::requests::limit::lock;
use crate::signed::{Document, Signed};
use crate::{Incidents, Result, Wake, sql};
use jiff::{SignedDuration, Timestamp};
use model::{Actor, IncidentId, Platform, RoomId};
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;
use uuid::Uuid;

/// A request to a language model to find the cause of an incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Investigation {
    /// The idempotency key of the command that started the investigation.
    pub key: String,
    pub incident: IncidentId,
    /// Who asked. The model can read only what this identity is allowed to read.
    pub actor: Actor,
    /// The chat room for the answer. `None` if somebody asked through the API.
    pub room: Option<RoomId>,
    pub asked_at: Timestamp,
}

/// How many tokens a language model has used, and what they cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct ModelUsage {
    pub tokens: i64,
    pub cost: f64,
}

row! {
    #[derive(Serialize)]
    pub(crate) struct InvestigationRow {
        pub key: String,
        pub incident: Uuid,
        pub actor: String,
        pub room: Option<String>,
        pub asked_at: Time,
    }
}

impl Document for InvestigationRow {
    const KIND: &str = "investigation";
    const TABLE: &str = "investigation";

    fn name(&self) -> String {
        self.key.clone()
    }
}

impl InvestigationRow {
    fn new(asked: &Investigation) -> InvestigationRow {
        InvestigationRow {
            key: asked.key.clone(),
            incident: asked.incident.0,
            actor: asked.actor.to_string(),
            room: asked.room.as_ref().map(|room| room.0.clone()),
            asked_at: Time::of(asked.asked_at),
        }
    }

    fn investigation(self) -> Option<Investigation> {
        Some(Investigation {
            key: self.key,
            incident: IncidentId(self.incident),
            actor: self.actor.parse().ok()?,
            room: self.room.map(RoomId),
            asked_at: self.asked_at.get(),
        })
    }
}

impl Incidents<'_> {
    /// Starts an investigation, unless this identity is already investigating the incident. All
    /// `identities` of a person share the limit `per_hour`. If the limit is reached, returns when
    /// the next investigation may start.
    pub async fn begin_investigation(
        self,
        asked: &Investigation,
        identities: &[String],
        per_hour: u32,
    ) -> Result<Option<Timestamp>> {
        let (db_error, hour) = (sql("begin an investigation"), SignedDuration::from_hours(1));
        let mut tx = self.begin().await.map_err(db_error)?;
        lock(&mut tx, "investigations").await?;
        let entry = json!({ "incident": asked.incident, "room": asked.room });
        let query = sqlx::query!(
            "/* investigation.begin */ with begun as (
                 insert into investigation (key, incident, actor, room, asked_at, due_at, signature)
                 values ($1, $2, $3, $4, $5, clock_timestamp(), $6) on conflict do nothing returning 1)
             insert into entry (at, kind, actor, body) select $5, 'investigation.begun', $3, $7::text::json from begun",
            asked.key,
            asked.incident.0,
            asked.actor.as_str(),
            asked.room.as_ref().map(|room| room.0.as_str()),
            utc(asked.asked_at),
            InvestigationRow::new(asked).sign(&self.keys),
            body_text(&entry)
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        let query = sqlx::query_scalar!(
            "select asked_at from investigation
             where actor = any ($1) and asked_at > $2 and asked_at < $2::timestamptz + interval '2 hours'
             order by asked_at desc offset $3 limit 1",
            identities,
            utc(asked.asked_at - hour),
            i64::from(per_hour)
        );
        if let Some(first) = query.fetch_optional(&mut *tx).await.map_err(db_error)? {
            return Ok(Some(timestamp(first) + hour));
        }
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Incident);
        Ok(None)
    }

    /// Claims an open investigation. Another worker can take it over after `lease`. Deletes
    /// investigations without a valid signature, because they would block others.
    pub async fn claim_investigation(self, lease: Duration) -> Result<Option<(Investigation, ModelUsage)>> {
        let db_error = sql("claim an investigation");
        loop {
            let query = sqlx::query!(
                r#"/* investigation.claim */ with due as (
                     select key from investigation where due_at <= clock_timestamp() order by due_at limit 1
                     for no key update skip locked)
                 update investigation i set due_at = clock_timestamp() + make_interval(secs => $1)
                 from due where i.key = due.key
                 returning i.key, i.tokens, i.cost, i as "asked!: Signed<InvestigationRow>""#,
                lease.as_secs_f64()
            );
            let Some(row) = query.fetch_optional(&self.pool).await.map_err(db_error)? else {
                return Ok(None);
            };
            if let Some(asked) = row.asked.verify(&self).and_then(InvestigationRow::investigation) {
                return Ok(Some((asked, ModelUsage { tokens: row.tokens, cost: row.cost })));
            }
            let query =
                sqlx::query!("/* investigation.forged */ delete from investigation where key = $1", row.key);
            query.execute(&self.pool).await.map_err(db_error)?;
        }
    }

    /// Adds the usage of the model, and extends the claim by `lease`.
    pub async fn renew_investigation(self, key: &str, used: ModelUsage, lease: Duration) -> Result<()> {
        let query = sqlx::query!(
            "/* investigation.hold */ update investigation set
                 tokens = least(tokens, 1000000000000) + $2, cost = least(cost, 1000000) + $3,
                 due_at = clock_timestamp() + make_interval(secs => $4)
             where key = $1 and due_at is not null",
            key,
            used.tokens,
            used.cost,
            lease.as_secs_f64()
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("continue an investigation"))
    }

    /// Returns the total cost of the investigations that began after `since`. `since` must be less
    /// than two days ago. Rows that start more than two days after it lie in the future, so they
    /// are forged and ignored.
    pub async fn investigation_cost(self, since: Timestamp) -> Result<f64> {
        let query = sqlx::query_scalar!(
            r#"select coalesce(sum(cost), 0) as "cost!" from investigation
               where asked_at > $1 and asked_at < $1::timestamptz + interval '2 days'"#,
            utc(since)
        );
        query.fetch_one(&self.pool).await.map_err(sql("add up the cost of investigations"))
    }

    /// Ends an investigation, unless another worker has already ended it. `card` is the answer to
    /// store, `about` the body of the audit log entry, and `said` the message for the chat room. If
    /// `only_for` is set, only that person sees the message.
    pub async fn end_investigation(
        self,
        asked: &Investigation,
        card: &Value,
        said: &Value,
        only_for: Option<&Actor>,
        about: &Value,
        now: Timestamp,
    ) -> Result<()> {
        let db_error = sql("end an investigation");
        let mut tx = self.begin().await.map_err(db_error)?;
        let query = sqlx::query!(
            "/* investigation.end */ with ended as (
                 update investigation set due_at = null, card = $2 where key = $1 and due_at is not null returning 1)
             insert into entry (at, kind, actor, body) select $3, 'investigation.ended', $4, $5::text::json from ended",
            asked.key,
            encrypt(&self.keys, &("investigation", &asked.key), card),
            utc(now),
            asked.actor.as_str(),
            body_text(about)
        );
        let ended = query.execute(&mut *tx).await.map_err(db_error)?;
        if ended.rows_affected() > 0
            && let Some(room) = &asked.room
        {
            // If the key starts with the command's key, the card is a reply to the command. In
            // Slack, that works even where Petrel is not a member. In Discord, the reply could
            // replace the card of the model's request.
            let key = match room.platform() {
                Some(Platform::Slack) => format!("{}:answer", asked.key),
                _ => format!("investigation:{}", asked.key),
            };
            post_card(&mut *tx, &self.keys, FixedCard { key: &key, room, only_for, content: said }).await?;
        }
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Card);
        Ok(())
    }

    /// Returns the cards with the last answers about an incident, newest first.
    pub async fn investigation_answers(self, incident: IncidentId) -> Result<Vec<Value>> {
        let query = sqlx::query!(
            r#"select key, card as "card!" from investigation
               where incident = $1 and card is not null order by asked_at desc limit 20"#,
            incident.0
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read investigations"))?;
        // A card cannot be decrypted after its key was removed from the key file. Leave it out.
        let card = |key: &str, card: &str| decrypt(&self.keys, &("investigation", key), card).ok();
        Ok(rows.iter().filter_map(|row| card(&row.key, &row.card)).collect())
    }
}
