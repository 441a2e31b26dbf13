//! The inbox: commands and clicks from all interfaces (G11). Petrel stores an event before it
//! acknowledges it. Events with a known key are ignored, and each event is handled once.

use crate::audit::entry_body::body_text;
use crate::database::record::{JsonText, row};
use crate::database::time::{Time, utc};
use crate::encrypted::{decrypt, encrypt};
use crate::signed::{Document, Signed};
use crate::{Chat, LedgerError, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::{Actor, InboxId, Keys, NotAnActor, RoomId, SubjectId};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use uuid::Uuid;

/// Older inbox messages and waiting events are rejected. Otherwise an attacker could replay a
/// signed one after Petrel has deleted the original (migrations 0026 and 0028).
pub(crate) const MAX_MESSAGE_AGE: SignedDuration = SignedDuration::from_hours(5 * 24);

/// A command or a click of a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "did", rename_all = "snake_case")]
pub enum ChatEvent {
    Line {
        text: String,
    },
    /// A command with attached files. Petrel downloads the files when it handles the command.
    Files {
        text: String,
        urls: Vec<String>,
    },
    /// A click on a button of a card.
    Click {
        /// The button, such as `approve`, `deny`, `cancel` or `details`.
        button: String,

        subject: SubjectId,
        /// The digest of the plan on the clicked card, in hex.
        digest: String,
        /// The reason that the person typed.
        reason: Option<String>,
        /// The name of the cluster, if the person has to type it.
        typed: Option<String>,
    },
}

/// An event that an interface has just received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The idempotency key, from the platform or from the interface. Events with the same key are
    /// the same event.
    pub key: String,
    pub actor: Actor,
    pub room: RoomId,
    pub event: ChatEvent,
    /// The platform's address for a quick answer: the `response_url` of Slack, or the interaction
    /// token of Discord. It expires soon.
    pub reply_to: Option<String>,
    /// When the person sent the event, by the platform's clock. Platforms can deliver minutes late.
    pub sent_at: Option<Timestamp>,
    /// The thread of an incident in which the event happened. The answer goes there.
    pub thread: Option<String>,
}

/// An event that a worker has claimed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimedEvent {
    pub id: InboxId,
    /// The idempotency key of the event.
    pub key: String,
    pub actor: Actor,
    pub room: RoomId,
    pub event: ChatEvent,
    /// The platform's address for a quick answer.
    pub reply_to: Option<String>,
    /// When Petrel received the event. Expiry, freezes and the audit log use this time.
    pub at: Timestamp,
    /// See [`Arrival::sent_at`].
    pub sent_at: Option<Timestamp>,
    /// The fencing token of the claim.
    pub token: i64,
}

impl ClaimedEvent {
    /// Returns the number of attempts to handle the event. Each claim increments the fencing token.
    pub fn attempts(&self) -> i64 {
        self.token
    }
}

row! {
    struct InboxRow {
        token: i64,
    } with {
        message: Signed<InboxMessage>,
    }
}

/// The content of the column `event`.
#[derive(Serialize, Deserialize)]
struct StoredChatEvent {
    #[serde(flatten)]
    event: ChatEvent,

    sent_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    thread: Option<String>,
}

row! {
    /// Petrel signs a message after the platform or the session has authenticated it.
    #[derive(Serialize)]
    pub(crate) struct InboxMessage {
        pub id: Uuid,
        pub key: String,
        pub actor: String,
        pub room: String,
        /// The event, encrypted because a typed command can contain secrets.
        pub event: JsonText,
        /// The reply address. It is encrypted, because anybody who knows it can read private
        /// answers and post as Petrel.
        pub reply_to: Option<String>,
        pub at: Time,
    }
}

impl Document for InboxMessage {
    const KIND: &str = "message";
    const TABLE: &str = "inbox";

    fn name(&self) -> String {
        InboxId(self.id).to_string()
    }
}

/// Identifies the event to which an encrypted reply address belongs.
fn reply_of(event: Uuid, room: &str) -> impl Serialize {
    ("reply", event, room)
}

/// Decrypts the reply address of an event. Returns `None` if the address is forged. Without the
/// address, Petrel may be unable to answer, for example in a Slack channel without its app.
pub(crate) fn reply_address(keys: &Keys, event: Uuid, room: &str, column: Option<&str>) -> Option<String> {
    decrypt::<String>(keys, &reply_of(event, room), column?)
        .inspect_err(|_| tracing::warn!(%event, "cannot decrypt the reply address of a chat event; the reply may not arrive"))
        .ok()
}

/// Returns the [`Arrival::thread`] of an event from its encrypted column.
pub(super) fn thread_of(keys: &Keys, event: Uuid, column: &str) -> Option<String> {
    decrypt::<StoredChatEvent>(keys, &("message", event), column).ok()?.thread
}

impl InboxMessage {
    fn inbound(self, keys: &Keys, token: i64) -> Result<ClaimedEvent, String> {
        let reply_to = reply_address(keys, self.id, &self.room, self.reply_to.as_deref());
        let StoredChatEvent { event, sent_at, .. } = decrypt(keys, &("message", self.id), &self.event.0)?;
        Ok(ClaimedEvent {
            id: InboxId(self.id),
            key: self.key,
            actor: self.actor.parse().map_err(|error: NotAnActor| error.to_string())?,
            room: RoomId(self.room),
            event,
            reply_to,
            at: self.at.get(),
            sent_at,
            token,
        })
    }
}

impl Chat<'_> {
    /// Stores an event and claims it for `worker`. Another worker can take over after `lease`.
    /// Returns `None` for a duplicate, or if an unknown identity has sent too many events. The
    /// caller then only acknowledges the event.
    pub async fn receive(
        self,
        arrival: &Arrival,
        worker: &str,
        lease: Duration,
        now: Timestamp,
    ) -> Result<Option<ClaimedEvent>> {
        if self.audit().is_ignored(&arrival.actor) {
            return Ok(None);
        }
        let corrupt = |why: String| LedgerError::Corrupt { what: "receive an event", why };
        let id = InboxId::new().0;
        let stored = StoredChatEvent {
            event: arrival.event.clone(),
            sent_at: arrival.sent_at,
            thread: arrival.thread.clone(),
        };
        let event = encrypt(&self.keys, &("message", id), &stored);
        let reply_to =
            arrival.reply_to.as_ref().map(|to| encrypt(&self.keys, &reply_of(id, &arrival.room.0), to));
        let message = InboxMessage {
            id,
            key: arrival.key.clone(),
            actor: arrival.actor.to_string(),
            room: arrival.room.0.clone(),
            event: JsonText(event),
            reply_to,
            at: Time::of(now),
        };
        let query = sqlx::query_scalar!(
            r#"/* inbox.receive */ insert into inbox (id, key, actor, room, event, reply_to, at, worker, process, due_at, signature)
             values ($1, $2, $3, $4, $5::text::json, $6, $7, $8, current_setting('application_name'),
                     clock_timestamp() + make_interval(secs => $9), $10)
             on conflict (key) do nothing
             returning token"#,
            id,
            message.key,
            message.actor,
            message.room,
            message.event.0,
            message.reply_to,
            message.at.0,
            worker,
            lease.as_secs_f64(),
            message.sign(&self.keys)
        );
        let token = query.fetch_optional(&self.pool).await.map_err(sql("receive an event"))?;
        token.map(|token| message.inbound(&self.keys, token).map_err(corrupt)).transpose()
    }

    /// Claims unhandled events, oldest first (`SKIP LOCKED`). An event can be claimed again if its
    /// claim has expired, or if its worker has lost the connection to the database. The first
    /// worker may still be running, so handling an event must be idempotent.
    ///
    /// Rejects events that are too old or have no valid signature. Stops trying after a hundred
    /// claims.
    pub async fn claim_inbox(self, worker: &str, lease: Duration, limit: u32) -> Result<Vec<ClaimedEvent>> {
        let query = sqlx::query_scalar!(
            r#"/* inbox.claim */ update inbox set worker = $1, token = token + 1,
                    process = current_setting('application_name'), due_at = clock_timestamp() + make_interval(secs => $2)
             where id = any (array(
                 select id from inbox
                 where handled_at is null and token < 100
                   -- Events signed with a newer key stay for replicas that know the key.
                   and (split_part(signature, ':', 1) = any ($4) or position(':' in signature) = 0)
                   and (due_at <= clock_timestamp() or process is not null
                        and not exists (select from pg_stat_activity where application_name = inbox.process))
                 order by id limit $3 for update skip locked
             )) returning inbox as "row!: InboxRow""#,
            worker,
            lease.as_secs_f64(),
            i64::from(limit),
            &self.keys.ids()[..]
        );
        let mut rows = query.fetch_all(&self.pool).await.map_err(sql("claim events"))?;
        rows.sort_by_key(|row| row.message.unverified().id);
        let oldest = Time::of(self.now() - MAX_MESSAGE_AGE);
        let (mut claimed, mut unusable) = (Vec::new(), Vec::new());
        for InboxRow { token, message } in rows {
            let id = message.unverified().id;
            let message = message.verify(&self).filter(|message| message.at >= oldest);
            match message.map(|message| message.inbound(&self.keys, token)) {
                Some(Ok(event)) => claimed.push(event),
                Some(Err(why)) => tracing::error!(%id, why, "cannot read a chat event"),
                None => unusable.push(id),
            }
        }
        if !unusable.is_empty() {
            self.set_aside(&unusable).await?;
        }
        Ok(claimed)
    }

    async fn set_aside(self, messages: &[Uuid]) -> Result<()> {
        let query = sqlx::query!(
            "/* inbox.set_aside */ update inbox set handled_at = clock_timestamp(), error = 'not signed by Petrel, or too old'
             where id = any ($1)",
            messages
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("reject forged messages"))
    }

    /// Gives up an event that failed too often, and writes a log entry. Does nothing if another
    /// worker has claimed the event.
    pub async fn give_up_event(self, event: &ClaimedEvent, why: &str, now: Timestamp) -> Result<()> {
        let body = serde_json::json!({ "event": event.id, "room": event.room, "because": why });
        let query = sqlx::query!(
            "/* inbox.given_up */ with over as (
                 update inbox set handled_at = clock_timestamp(), error = $3 where id = $1 and token = $2 returning actor)
             insert into entry (at, kind, actor, body) select $4, 'event.given_up', actor, $5::text::json from over",
            event.id.0,
            event.token,
            why,
            utc(now),
            body_text(&body)
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("give up on an event"))
    }

    /// Shortens or extends the claim on an event, so that any worker may retry it after `wait`.
    /// Does nothing if another worker has claimed the event.
    pub async fn end_claim_after(self, event: &ClaimedEvent, wait: Duration) -> Result<()> {
        let query = sqlx::query!(
            "/* inbox.put_back */ update inbox set due_at = clock_timestamp() + make_interval(secs => $3)
             where id = $1 and token = $2 and handled_at is null",
            event.id.0,
            event.token,
            wait.as_secs_f64()
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("change the claim on an event"))
    }

    /// Marks an event as handled. Does nothing if another worker has claimed the event.
    pub async fn mark_handled(self, event: &ClaimedEvent) -> Result<()> {
        let query = sqlx::query!(
            "/* inbox.handled */ update inbox set handled_at = clock_timestamp() where id = $1 and token = $2",
            event.id.0,
            event.token
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("mark an event handled"))
    }
}
