//! Claims cards that are due for delivery. Petrel draws a card when it delivers it. So several
//! changes become one edit, and an old state can never replace a newer one.

use super::inbox::{reply_address, thread_of};
use super::outbox::encryption_context;
use crate::database::time::timestamp;
use crate::encrypted::decrypt;
use crate::{Chat, Result, sql};
use chrono::{DateTime, Utc};
use jiff::Timestamp;
use model::{Actor, CardId, InboxId, IncidentId, Keys, NotAnActor, Platform, RequestId, RoomId};
use serde_json::Value;
use std::time::Duration;
use uuid::Uuid;

/// Delay before retrying a card that this replica cannot read. Another replica may have its key.
const UNREADABLE_RETRY: Duration = Duration::from_secs(60);
/// If no replica can read a card for this long, Petrel stops trying to deliver it. Such a card may
/// be forged.
const UNREADABLE_PATIENCE: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, PartialEq)]
pub enum CardSubject {
    /// A request. Its card is drawn at the time of delivery.
    Request(RequestId),
    /// An incident with its last request. The card is drawn at the time of delivery.
    Incident(IncidentId),
    /// The incidents beyond the ceiling of the room. See [`crate::Chat::summarized`].
    Summary,
    /// A card that never changes, such as an answer or a notice, as platform-neutral JSON.
    Fixed(Value),
}

/// The platform's address for a quick answer to an event. Each interface knows when it expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplyTo {
    pub event: InboxId,
    /// The `response_url` of Slack, or the interaction token of Discord.
    pub to: String,
    /// When the event arrived.
    pub at: Timestamp,
}

/// A card that must be delivered to a room.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    pub card: CardId,
    pub room: RoomId,
    /// If set, only this person may see the card.
    pub only_for: Option<Actor>,
    pub subject: CardSubject,
    /// The idempotency key that was passed to [`crate::Chat::post`].
    pub key: Option<String>,
    /// Set if the card answers an event from this room.
    pub reply: Option<ReplyTo>,
    /// The thread for a new message, as the id of the message at its start.
    pub thread: Option<String>,
    pub version: i64,
    /// The platform's id of the message to edit. If `None`, the card becomes a new message.
    pub message: Option<String>,
    /// Whether Petrel posted the card again because somebody deleted its message.
    pub reposted: bool,
    /// Whether an earlier attempt may have posted the card. If so, the platform must search for
    /// that message before it posts. False if every earlier attempt called
    /// [`crate::Chat::mark_not_posted`].
    pub may_be_posted: bool,
    /// Number of failed attempts to deliver this version.
    pub attempts: u32,
    /// The fencing token of the claim.
    pub token: i64,
}

impl Delivery {
    /// The key suffix of a placeholder card, which says that an answer will follow.
    pub const PROGRESS: &str = ":wait";

    /// The key prefix of a message that only announces the change of a card.
    pub const NEWS: &str = "news:";

    pub fn is_news(&self) -> bool {
        self.key.as_deref().is_some_and(|key| key.starts_with(Delivery::NEWS))
    }

    pub fn is_progress(&self) -> bool {
        self.key.as_deref().is_some_and(|key| key.ends_with(Delivery::PROGRESS))
    }
}

/// Limits the deliveries of one claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeliveryLimits {
    pub limit: u32,
    /// Maximum number of deliveries per room, so that a slow room does not delay the others.
    pub per_room: u32,
    /// Rooms to skip, because they are busy or paused.
    pub except: Vec<RoomId>,
}

impl DeliveryLimits {
    /// Takes at most `limit` deliveries, without a limit per room.
    pub fn of(limit: u32) -> DeliveryLimits {
        DeliveryLimits { limit, per_room: u32::MAX, except: Vec::new() }
    }
}

pub(crate) struct DeliveryClaim {
    pub card: Uuid,
    pub room: String,
    pub token: i64,
}

struct DeliveryRow {
    card: Uuid,
    room: String,
    only_for: Option<String>,
    request: Option<Uuid>,
    incident: Option<Uuid>,
    is_summary: bool,
    content: Option<String>,
    key: Option<String>,
    event: Option<Uuid>,
    typed: Option<String>,
    reply_to: Option<String>,
    replied_at: Option<DateTime<Utc>>,
    wanted: i64,
    message: Option<String>,
    reposted: bool,
    attempts: i32,
    token: i64,
    unposted_token: i64,
}

impl DeliveryRow {
    /// Decrypts a static card. Fails if the delivery would edit an existing message.
    fn content(&self, keys: &Keys) -> Result<Value, String> {
        if self.message.is_some() {
            return Err("the card would replace another message".into());
        }
        let (key, content) =
            (self.key.as_deref().unwrap_or_default(), self.content.as_deref().unwrap_or_default());
        decrypt(keys, &encryption_context(key, &self.room, self.only_for.as_deref()), content)
    }

    fn delivery(self, keys: &Keys) -> Result<Delivery, String> {
        let subject = match (self.incident, self.request) {
            (Some(incident), _) => CardSubject::Incident(IncidentId(incident)),
            (None, Some(request)) => CardSubject::Request(RequestId(request)),
            (None, None) if self.is_summary => CardSubject::Summary,
            (None, None) => CardSubject::Fixed(self.content(keys)?),
        };
        let reply = self.event.zip(self.replied_at).and_then(|(event, at)| {
            let to = reply_address(keys, event, &self.room, self.reply_to.as_deref())?;
            Some(ReplyTo { event: InboxId(event), to, at: timestamp(at) })
        });
        let of_event =
            self.event.zip(self.typed.as_deref()).and_then(|(event, typed)| thread_of(keys, event, typed));
        let thread = of_event.or_else(|| super::thread::named_by(self.key.as_deref()?));
        Ok(Delivery {
            card: CardId(self.card),
            room: RoomId(self.room),
            only_for: self
                .only_for
                .as_deref()
                .map(str::parse)
                .transpose()
                .map_err(|error: NotAnActor| error.to_string())?,
            subject,
            key: self.key,
            reply,
            thread,
            version: self.wanted,
            message: self.message,
            reposted: self.reposted,
            may_be_posted: self.unposted_token != self.token - 1,
            attempts: self.attempts.unsigned_abs().saturating_sub(1),
            token: self.token,
        })
    }
}

impl Chat<'_> {
    /// Claims deliveries of one platform that are due, oldest first (`SKIP LOCKED`). Skips and logs
    /// cards that cannot be read, so that they never delay others.
    pub async fn claim_deliveries(
        self,
        platform: Platform,
        worker: &str,
        lease: Duration,
        take: &DeliveryLimits,
    ) -> Result<Vec<Delivery>> {
        let query = sqlx::query_as!(
            DeliveryRow,
            r#"/* outbox.claim */ with oldest as (
                 select card, room, due_at from delivery
                 -- Use now(), because an index cannot search for clock_timestamp(), which can
                 -- change during the statement.
                 where platform = $1 and shown < wanted and given_up_at is null and due_at <= now()
                   and room <> all ($5)
                 -- Read few rows, even if many are due. If one room has all of them, the caller
                 -- excludes this room the next time.
                 order by due_at limit $4::bigint * 8
             ), queued as (
                 select card, room, row_number() over (partition by room order by due_at, card) nth from oldest
             ), due as (
                 select d.card, d.room, d.due_at from delivery d
                 join queued q on q.card = d.card and q.room = d.room and q.nth <= $6
                 where d.shown < d.wanted and d.given_up_at is null and d.due_at <= clock_timestamp()
                 order by d.due_at limit $4 for update of d skip locked
             ), claimed as (
                 update delivery d set worker = $2, token = token + 1, attempts = attempts + 1,
                        due_at = clock_timestamp() + make_interval(secs => $3)
                 from due where d.card = due.card and d.room = due.room
                 returning d.card, d.room, d.only_for, d.wanted, d.message, d.reposted, d.attempts, d.token,
                     d.unposted_token, due.due_at was_due
             )
             select claimed.card, claimed.room, claimed.only_for, claimed.wanted, claimed.message, claimed.reposted,
                 claimed.attempts, claimed.token, claimed.unposted_token, card.request, card.incident,
                 card.is_summary as "is_summary!", card.content::text as content, card.key, inbox.id as "event?", inbox.reply_to, inbox.at as "replied_at?",
                 case when claimed.message is null then inbox.event::text end as typed
             from claimed join card on card.id = claimed.card
             left join request on request.id = card.request
             -- The key of an answer begins with the key of its event: `inbox:<id>`.
             left join inbox on inbox.room = claimed.room and inbox.id =
                 case when coalesce(card.key, request.key) ~ '^inbox:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}'
                 then substring(coalesce(card.key, request.key) from 7 for 36)::uuid end
             order by was_due, card.id"#,
            platform.as_str(),
            worker,
            lease.as_secs_f64(),
            i64::from(take.limit),
            &take.except.iter().map(|room| room.0.clone()).collect::<Vec<_>>(),
            i64::from(take.per_room)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("claim deliveries"))?;
        let mut deliveries = Vec::with_capacity(rows.len());
        for row in rows {
            let claim = DeliveryClaim { card: row.card, room: row.room.clone(), token: row.token };
            match row.delivery(&self.keys) {
                Ok(delivery) => deliveries.push(delivery),
                Err(why) => {
                    tracing::error!(card = %claim.card, room = claim.room, why, "cannot read a card, so it is not delivered");
                    self.note_undelivered(&claim, &why, UNREADABLE_RETRY, UNREADABLE_PATIENCE).await?;
                }
            }
        }
        Ok(deliveries)
    }
}
