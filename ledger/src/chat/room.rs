//! The chat rooms of the web console. Their messages are stored in PostgreSQL.

use crate::database::error::corrupt;
use crate::database::record::{JsonText, row};
use crate::database::rows::read;
use crate::database::time::{Time, utc};
use crate::requests::view::PAGES;
use crate::signed::{Document, Signed};
use crate::{CardSubject, Chat, Delivery, Ledger, Result, Wake, sql};
use jiff::Timestamp;
use model::{Actor, RequestId, RoomId};
use serde::Serialize;
use serde_json::Value;
use sqlx::AssertSqlSafe;
use uuid::Uuid;

#[derive(Clone, Debug, PartialEq)]
pub struct RoomMessage {
    pub id: i64,
    pub room: RoomId,
    /// Who typed the message. `None` for messages by Petrel.
    pub author: Option<Actor>,
    /// If set, only this person may see the message.
    pub only_for: Option<Actor>,
    /// The text that a person typed. Each message has either `text` or `card`.
    pub text: Option<String>,
    /// The card as platform-neutral JSON.
    pub card: Option<Value>,
    /// The request or incident that the card shows.
    pub request: Option<RequestId>,
    /// The permissions needed to see a typed message, as JSON that the interfaces define. Cards
    /// store their permissions themselves.
    pub guard: Option<Value>,
    /// When the message was first shown.
    pub at: Timestamp,
    /// When the message was last edited.
    pub edited_at: Option<Timestamp>,
}

row! {
    struct MessageRow {
        id: i64,
        author: Option<String>,
        text: Option<String>,
        guard: Option<JsonText>,
        at: Time,
        edited_at: Option<Time>,
    } with {
        shown: Signed<RoomCard>,
    }
}

row! {
    /// A card is signed, because people approve the plan that it shows. A typed line has no card.
    #[derive(Clone, Serialize)]
    pub(crate) struct RoomCard {
        pub card_id: Option<Uuid>,
        pub room: String,
        pub only_for: Option<String>,
        pub request: Option<Uuid>,
        pub card: Option<JsonText>,
    }
}

impl Document for RoomCard {
    const KIND: &str = "room card";
    const TABLE: &str = "room_message";
    const SCOPE: &str = "card is not null";

    fn name(&self) -> String {
        self.card_id.unwrap_or_default().to_string()
    }
}

impl MessageRow {
    /// Returns `None` if the message cannot be read, or is a card without a valid signature.
    fn message(self, ledger: &Ledger) -> Option<RoomMessage> {
        let shown = match self.shown.unverified() {
            line @ RoomCard { card: None, .. } => line.clone(),
            _ => self.shown.verify(ledger)?,
        };
        let read_message = || {
            let actor = |text: Option<String>| {
                text.map(Actor::try_from).transpose().map_err(|error| corrupt("read a room", error))
            };
            let json = |text: Option<JsonText>| text.map(|text| read::<Value>(&text.0)).transpose();
            Result::<_>::Ok(RoomMessage {
                id: self.id,
                room: RoomId(shown.room),
                author: actor(self.author)?,
                only_for: actor(shown.only_for)?,
                text: self.text,
                card: json(shown.card)?,
                request: shown.request.map(RequestId),
                guard: json(self.guard)?,
                at: self.at.get(),
                edited_at: self.edited_at.map(Time::get),
            })
        };
        read_message().inspect_err(|error| ledger.ignore(&format!("room message {}", self.id), error)).ok()
    }
}

impl Chat<'_> {
    /// Stores a message that a person typed. Repeating the call with the same key does nothing.
    pub async fn store_room_line(
        self,
        key: &str,
        room: &RoomId,
        author: &Actor,
        text: &str,
        guard: &Value,
        now: Timestamp,
    ) -> Result<i64> {
        let failed = sql("write a line in a room");
        // PostgreSQL cannot store the NUL character.
        let (text, guard) = (text.replace('\0', "\u{fffd}"), guard.to_string());

        let query = sqlx::query_scalar!(
            "/* room.line */ with line as (
                 insert into room_message (key, room, author, text, at, guard)
                 values ($1, $2, $3, $4, $5, $6::text::json)
                 on conflict (key) do nothing returning id
             )
             select id from line",
            key,
            room.0,
            author.as_str(),
            text,
            utc(now),
            guard
        );
        let new = query.fetch_optional(&self.pool).await.map_err(&failed)?;
        match new {
            Some(id) => {
                self.wake(Wake::Room { room: room.clone(), message: id });
                Ok(id)
            }
            None => sqlx::query_scalar!("select id from room_message where key = $1", key)
                .fetch_one(&self.pool)
                .await
                .map_err(&failed),
        }
    }

    /// Deletes a typed message, also on open pages.
    pub async fn remove_line(self, key: &str, room: &RoomId) -> Result<()> {
        let query = sqlx::query_scalar!("delete from room_message where key = $1 returning id", key);
        let removed = query.fetch_optional(&self.pool).await.map_err(sql("remove a line from a room"))?;
        if let Some(message) = removed {
            self.wake(Wake::Room { room: room.clone(), message });
        }
        Ok(())
    }

    /// Posts a card, or edits its message if the room already shows it. Returns the message's id.
    /// Changes nothing if another worker has claimed the delivery.
    pub async fn store_room_card(self, delivery: &Delivery, card: &Value, now: Timestamp) -> Result<i64> {
        let failed = sql("put a card in a room");

        let fields = RoomCard {
            card_id: Some(delivery.card.0),
            room: delivery.room.0.clone(),
            only_for: delivery.only_for.as_ref().map(Actor::to_string),
            request: match delivery.subject {
                CardSubject::Request(id) => Some(id.0),
                // Store the incident's id in place of a request id, because the buttons on the
                // incident's card contain that id.
                CardSubject::Incident(id) => Some(id.0),
                CardSubject::Summary | CardSubject::Fixed(_) => None,
            },
            card: Some(JsonText::of(card)),
        };
        let query = sqlx::query_scalar!(
            "/* room.card */ with drawn as (
                 insert into room_message as m (room, only_for, card, card_id, request, token, at, signature)
                 values ($1, $2, $3::text::json, $4, $5, $6, $7, $8)
                 on conflict (card_id, room) do update
                     set card = excluded.card, request = excluded.request, token = excluded.token,
                         edited_at = excluded.at, signature = excluded.signature
                 where m.token <= excluded.token
                     -- A higher token than that of the last claim is forged. Without this
                     -- condition, it would keep the old card for ever.
                     or m.token > (select d.token from delivery d where d.card = m.card_id and d.room = m.room)
                 returning id
             )
             select id from drawn",
            fields.room,
            fields.only_for,
            fields.card.as_ref().map(|card| card.0.as_str()),
            fields.card_id,
            fields.request,
            delivery.token,
            utc(now),
            fields.sign(&self.keys)
        );
        let drawn = query.fetch_optional(&self.pool).await.map_err(&failed)?;
        match drawn {
            Some(id) => {
                self.wake(Wake::Room { room: delivery.room.clone(), message: id });
                Ok(id)
            }
            None => sqlx::query_scalar!(
                "select id from room_message where card_id = $1 and room = $2",
                delivery.card.0,
                delivery.room.0
            )
            .fetch_one(&self.pool)
            .await
            .map_err(&failed),
        }
    }

    /// Returns the last `limit` messages before the message `before` that `viewer` may see, oldest
    /// first.
    pub async fn room(
        self,
        room: &RoomId,
        viewer: &Actor,
        before: Option<i64>,
        limit: u32,
    ) -> Result<Vec<RoomMessage>> {
        let (mut found, mut before) = (Vec::new(), before.unwrap_or(i64::MAX));
        for _ in 0..PAGES {
            // The limit must be in the SQL text, not a bound parameter, as explained in
            // `Ledger::connect`.
            let query = sqlx::query_scalar(AssertSqlSafe(format!(
                "select m from room_message m
                 where room = $1 and (only_for is null or only_for = $2) and id < $3 order by id desc limit {limit}",
            )))
            .bind(&room.0)
            .bind(viewer.as_str())
            .bind(before);
            let rows: Vec<MessageRow> = query.fetch_all(&self.pool).await.map_err(sql("read a room"))?;
            let is_last = rows.len() < limit as usize;
            before = rows.last().map_or(before, |row| row.id);
            found.extend(rows.into_iter().filter_map(|row| row.message(&self)));
            if is_last || found.len() >= limit as usize {
                break;
            }
        }
        found.truncate(limit as usize);
        found.reverse();
        Ok(found)
    }

    /// Returns a message, or `None` if `viewer` may not see it.
    pub async fn room_message(self, id: i64, viewer: &Actor) -> Result<Option<RoomMessage>> {
        let query = sqlx::query_scalar!(
            r#"select m as "message!: MessageRow" from room_message m
               where id = $1 and (only_for is null or only_for = $2)"#,
            id,
            viewer.as_str()
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("read a room"))?;
        Ok(row.and_then(|row| row.message(&self)))
    }

    /// Marks a room as read up to a message.
    pub async fn mark_read_up_to(self, room: &RoomId, reader: &Actor, message: i64) -> Result<()> {
        let query = sqlx::query!(
            "/* room.read */ insert into room_read (reader, room, message) values ($1, $2, $3)
             on conflict (reader, room) do update set message = excluded.message
                 where room_read.message < excluded.message",
            reader.as_str(),
            room.0,
            message
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("mark a room as read"))
    }

    /// Returns the newest messages that `reader` has not read, at most `limit` per room. Leaves out
    /// messages by `reader`, and messages that `reader` may not see.
    pub async fn unread(self, rooms: &[RoomId], reader: &Actor, limit: u32) -> Result<Vec<RoomMessage>> {
        let rooms: Vec<&str> = rooms.iter().map(|room| room.0.as_str()).collect();
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "/* room.unread */ select unread.m from unnest($1::text[]) p (room)
             left join room_read r on r.reader = $2 and r.room = p.room
             cross join lateral (
                 select m from room_message m
                 -- With `room = p.room`, Postgres reads the messages of all rooms by their id.
                 where (room, id) > (p.room, coalesce(r.message, 0)) and room <= p.room
                   and (only_for is null or only_for = $2) and author is distinct from $2
                 order by room desc, id desc limit {limit}) unread",
        )))
        .bind(rooms)
        .bind(reader.as_str());
        let rows: Vec<MessageRow> = query.fetch_all(&self.pool).await.map_err(sql("read new messages"))?;
        Ok(rows.into_iter().filter_map(|row| row.message(&self)).collect())
    }

    /// Returns the ids of messages that were posted or edited since a time, oldest first. Only
    /// messages that `viewer` may see count. If there are more than `limit`, returns the newest.
    pub async fn changed_message_ids(
        self,
        room: &RoomId,
        viewer: &Actor,
        since: Timestamp,
        limit: u32,
    ) -> Result<Vec<i64>> {
        let query = sqlx::query_scalar!(
            "select id from (
                 select id from room_message
                 where room = $1 and (only_for is null or only_for = $2) and coalesce(edited_at, at) >= $3
                 order by coalesce(edited_at, at) desc limit $4
             ) changed order by id",
            room.0,
            viewer.as_str(),
            utc(since),
            i64::from(limit)
        );
        query.fetch_all(&self.pool).await.map_err(sql("read what changed in a room"))
    }
}
