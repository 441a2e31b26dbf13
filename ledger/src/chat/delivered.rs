//! Stores the results of delivering cards to chat rooms.

use super::delivery::{CardSubject, DeliveryClaim};
use crate::{Chat, Delivery, Result, sql};
use model::{RequestId, RoomId};
use serde_json::Value;
use std::time::Duration;

/// Minimum time between two edits of a card.
pub const CARD_EDIT_DELAY: Duration = Duration::from_millis(250);
/// Minimum time between the first message about an incident and its first edit. Rules and evidence
/// change the card several times within the first seconds. A summary always changes that often.
const NEW_INCIDENT_EDIT_DELAY: Duration = Duration::from_secs(2);

impl Chat<'_> {
    /// Stores the delivered version and the platform's message id. If the card has changed in the
    /// meantime, it is soon due again. Returns `false` if the claim was lost.
    pub async fn mark_delivered(self, delivery: &Delivery, message: &str) -> Result<bool> {
        self.note_delivered(delivery, message, None).await
    }

    /// Records a delivery like [`crate::Chat::mark_delivered`], and replaces the card's stored content
    /// by `instead`. Use this for content that must not stay in the database.
    pub async fn mark_delivered_and_replace(
        self,
        delivery: &Delivery,
        message: &str,
        instead: &Value,
    ) -> Result<bool> {
        self.note_delivered(delivery, message, Some(instead)).await
    }

    async fn note_delivered(
        self,
        delivery: &Delivery,
        message: &str,
        instead: Option<&Value>,
    ) -> Result<bool> {
        let edit_delay = match (&delivery.subject, &delivery.message) {
            (CardSubject::Incident(_), None) | (CardSubject::Summary, _) => NEW_INCIDENT_EDIT_DELAY,
            _ => CARD_EDIT_DELAY,
        };
        let query = sqlx::query_scalar!(
            "/* outbox.delivered */ with done as (
                 update delivery set shown = $4, message = $5, attempts = 0, error = null, failing_since = null,
                     worker = null, due_at = clock_timestamp() + make_interval(secs => $7)
                 where card = $1 and room = $2 and token = $3 returning card
             ), forgotten as (
                 update card set content = $6::text::json from done
                 where card.id = done.card and content is not null and $6::text is not null)
             select card from done",
            delivery.card.0,
            delivery.room.0,
            delivery.token,
            delivery.version,
            message,
            instead.map(Value::to_string),
            edit_delay.as_secs_f64()
        );
        let card = query.fetch_optional(&self.pool).await.map_err(sql("mark a card delivered"))?;
        Ok(card.is_some())
    }

    /// Skips this version of a card that has no message yet. The next version is due as usual.
    pub async fn skip_delivery(self, delivery: &Delivery) -> Result<()> {
        let query = sqlx::query!(
            "/* outbox.skipped */ update delivery set wanted = case when wanted = $4 then shown else wanted end,
                 attempts = 0, error = null, failing_since = null,
                 worker = null, unposted_token = token, due_at = clock_timestamp()
             where card = $1 and room = $2 and token = $3",
            delivery.card.0,
            delivery.room.0,
            delivery.token,
            delivery.version
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("skip a card"))
    }

    /// Records that this delivery attempt certainly posted no message. Does nothing if the claim
    /// was lost, or if an earlier attempt may have posted one ([`Delivery::may_be_posted`]).
    pub async fn mark_not_posted(self, delivery: &Delivery) -> Result<()> {
        let query = sqlx::query!(
            "/* outbox.posted_nothing */ update delivery set unposted_token = token
             where card = $1 and room = $2 and token = $3 and unposted_token = token - 1",
            delivery.card.0,
            delivery.room.0,
            delivery.token
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("mark a card as not posted"))
    }

    /// Delays a delivery by `wait`. A new card stays ahead of the newer ones of its room, so the
    /// caller must pause the room. This does not count as a failed attempt. Does nothing if the
    /// claim was lost.
    pub async fn postpone_delivery(self, delivery: &Delivery, wait: Duration) -> Result<()> {
        let query = sqlx::query!(
            "/* outbox.postponed */ update delivery d set attempts = greatest(attempts - 1, 0), worker = null,
                    due_at = least(clock_timestamp() + make_interval(secs => $4), (
                        select min(newer.due_at) - interval '1 microsecond' from delivery newer
                        where d.message is null and newer.platform = d.platform and newer.room = d.room
                          and newer.card > d.card and newer.message is null
                          and newer.shown < newer.wanted and newer.given_up_at is null))
             where card = $1 and room = $2 and token = $3",
            delivery.card.0,
            delivery.room.0,
            delivery.token,
            wait.as_secs_f64()
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("postpone a delivery"))
    }

    /// Records a failed delivery, and retries after `wait`. If attempts have failed for as long as
    /// `patience`, gives up and returns `true`. Does nothing if the claim was lost.
    ///
    /// With zero `patience`, gives up at once and does not tell operators. Use this for direct
    /// messages, which people can block.
    pub async fn record_failed_delivery(
        self,
        delivery: &Delivery,
        why: &str,
        wait: Duration,
        patience: Duration,
    ) -> Result<bool> {
        let claim =
            DeliveryClaim { card: delivery.card.0, room: delivery.room.0.clone(), token: delivery.token };
        self.note_undelivered(&claim, why, wait, patience).await
    }

    pub(crate) async fn note_undelivered(
        self,
        claim: &DeliveryClaim,
        why: &str,
        wait: Duration,
        patience: Duration,
    ) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"/* outbox.undelivered */ update delivery d
             set error = $4, worker = null,
                 -- Retry a new card right after the older new cards of its room, to keep their order in
                 -- an outage. Wait only for their next attempt, and at most two minutes, so that a card
                 -- that always fails blocks no other.
                 due_at = coalesce(
                     (select max(older.due_at) + interval '1 microsecond' from delivery older
                      where d.message is null and older.platform = d.platform and older.room = d.room
                        and older.card < d.card and older.message is null and older.failing_since is not null
                        and older.shown < older.wanted and older.given_up_at is null
                        and older.due_at between now() and now() + interval '2 minutes'),
                     clock_timestamp() + make_interval(secs => $5)),
                 failing_since = coalesce(failing_since, now()),
                 given_up_at = case when coalesce(failing_since, now()) <= now() - make_interval(secs => $6)
                     then now() end
             where card = $1 and room = $2 and token = $3
             returning given_up_at is not null as "given_up!""#,
            claim.card,
            claim.room,
            claim.token,
            why,
            wait.as_secs_f64(),
            patience.as_secs_f64()
        );
        let given_up = query.fetch_optional(&self.pool).await.map_err(sql("mark a card undelivered"))?;
        Ok(given_up.unwrap_or(false))
    }

    /// Handles a card whose message was deleted by somebody. Posts the card again, but only once.
    /// Returns `true` if Petrel stops delivering the card. Does nothing if the claim was lost.
    pub async fn repost_deleted_card(self, delivery: &Delivery, why: &str) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"/* outbox.deleted */ update delivery
             set message = null, shown = 0, attempts = 0, error = $4, worker = null, due_at = clock_timestamp(),
                 reposted = true, given_up_at = case when reposted then clock_timestamp() end
             where card = $1 and room = $2 and token = $3
             returning given_up_at is not null as "given_up!""#,
            delivery.card.0,
            delivery.room.0,
            delivery.token,
            why
        );
        let given_up = query.fetch_optional(&self.pool).await.map_err(sql("mark a message as deleted"))?;
        Ok(given_up.unwrap_or(false))
    }

    /// Whether a message belongs to another card. Petrel asks this when it searches for a message
    /// whose creation was not confirmed.
    pub async fn belongs_to_other_card(self, delivery: &Delivery, message: &str) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from delivery where room = $1 and message = $2 and card <> $3) as "exists!""#,
            delivery.room.0,
            message,
            delivery.card.0
        );
        query.fetch_one(&self.pool).await.map_err(sql("find the card of a message"))
    }

    /// Lists the rooms in which Petrel gave up delivering a request's card, with the reasons.
    pub async fn abandoned_deliveries(self, request: RequestId) -> Result<Vec<(RoomId, String)>> {
        let query = sqlx::query!(
            "select room, error from delivery join card on card.id = delivery.card
             where card.request = $1 and given_up_at is not null order by room",
            request.0
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read undeliverable cards"))?;
        Ok(rows.into_iter().map(|row| (RoomId(row.room), row.error.unwrap_or_default())).collect())
    }

    /// Lists the rooms in which Petrel gave up a delivery within the last day, because the room
    /// kept refusing the card. Each room comes with the number of such cards and the last reason.
    pub async fn rooms_given_up(self) -> Result<Vec<(RoomId, u64, String)>> {
        let query = sqlx::query!(
            r#"select room, count(*) as "count!", (array_agg(error order by given_up_at desc))[1] as last_error
               from delivery where given_up_at > clock_timestamp() - interval '1 day' and given_up_at > failing_since
               group by room order by room"#
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read undeliverable cards"))?;
        let rooms = rows
            .into_iter()
            .map(|row| (RoomId(row.room), row.count.unsigned_abs(), row.last_error.unwrap_or_default()));
        Ok(rooms.collect())
    }
}

#[cfg(test)]
#[path = "delivered_tests.rs"]
mod tests;
