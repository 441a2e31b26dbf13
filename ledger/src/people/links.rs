//! Identities that people link themselves. Petrel shows a one-time code to a known identity of a
//! person. The identity that the code was made for types it, and then belongs to the same person.
//! The policy file takes precedence, which callers must check.

use crate::audit::entry_body::body_text;
use crate::database::connection::DbConnection;
use crate::database::record::row;
use crate::database::time::{Time, utc};
use crate::signed::{Document, Signed};
use crate::{LedgerError, People, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::{Actor, NotAnActor, Person, RoomId, entry_kind};
use serde::Serialize;
use serde_json::json;
use sqlx::PgExecutor;

/// How many wrong codes an identity may type within [`ATTEMPTS_WINDOW`].
const ATTEMPTS: i32 = 5;
const ATTEMPTS_WINDOW: SignedDuration = SignedDuration::from_hours(1);

/// The SHA-256 hash of a code and of the identity that may use it. The code itself is not stored.
pub type CodeHash = [u8; 32];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub actor: Actor,
    /// The identity that received the code.
    pub by: Actor,
    pub at: Timestamp,
}

/// A one-time code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkOffer {
    pub person: Person,
    /// The identity that sees the code.
    pub actor: Actor,
    /// The chat room that shows the code. `None` outside of chats.
    pub room: Option<RoomId>,
    /// The idempotency key of the command that asked for the code.
    pub key: String,
}

/// The result of typing a code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RedeemOutcome {
    /// The identity now belongs to this person.
    Linked(LinkOffer),
    /// The code is unknown, used, replaced or expired. Petrel does not reveal which of these
    /// applies.
    Wrong,
    /// The identity has typed too many wrong codes recently.
    TooMany,
    /// The identity already belongs to this person.
    Known(Person),
}

row! {
    #[derive(Serialize)]
    pub(crate) struct OfferRow {
        pub person: String,
        pub actor: String,
        pub room: Option<String>,
        pub key: String,
        pub code: Vec<u8>,
        pub expires_at: Time,
    }
}

impl Document for OfferRow {
    const KIND: &str = "code";
    const TABLE: &str = "link_offer";

    fn name(&self) -> String {
        format!("for {}", self.person)
    }
}

impl OfferRow {
    fn offer(self) -> Result<LinkOffer> {
        let OfferRow { person, actor, room, key, .. } = self;
        Ok(LinkOffer { person: Person(person), actor: read(&actor)?, room: room.map(RoomId), key })
    }
}

row! {
    #[derive(Serialize)]
    pub(crate) struct LinkRow {
        pub actor: String,
        pub person: String,
        pub by_actor: String,
        pub linked_at: Time,
    }
}

impl Document for LinkRow {
    const KIND: &str = "link";
    const TABLE: &str = "identity";

    fn name(&self) -> String {
        format!("of {}", self.actor)
    }
}

fn read(actor: &str) -> Result<Actor> {
    let corrupt =
        |error: NotAnActor| LedgerError::Corrupt { what: "read an identity", why: error.to_string() };
    actor.parse().map_err(corrupt)
}

impl People<'_> {
    /// Returns the person of a linked identity. Always reads the database, so that removing a link
    /// takes effect immediately on every replica.
    pub async fn person_of(self, actor: &Actor) -> Result<Option<Person>> {
        let link = self.link_of(&self.pool, actor).await.map_err(sql("look up an identity"))?;
        Ok(link.map(|link| Person(link.person)))
    }

    async fn link_of(
        self,
        executor: impl PgExecutor<'_>,
        actor: &Actor,
    ) -> Result<Option<LinkRow>, sqlx::Error> {
        let query = sqlx::query_scalar!(
            r#"select i as "link!: Signed<LinkRow>" from identity i where actor = $1 and unlinked_at is null"#,
            actor.as_str()
        );
        let link = query.fetch_optional(executor).await?;
        Ok(link.and_then(|link| link.verify(&self)))
    }

    /// Lists the linked identities of a person, oldest first.
    pub async fn links(self, person: &Person) -> Result<Vec<Link>> {
        let query = sqlx::query_scalar!(
            r#"select i as "link!: Signed<LinkRow>" from identity i where person = $1 and unlinked_at is null
             order by linked_at, actor"#,
            person.0
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list identities"))?;
        let link = |link: LinkRow| {
            Ok(Link { actor: read(&link.actor)?, by: read(&link.by_actor)?, at: link.linked_at.get() })
        };
        self.verified(rows).into_iter().map(link).collect()
    }

    /// Stores the hash of a new code for linking identities, which replaces the person's earlier
    /// code. Returns `false` if the offer's key already has a code.
    pub async fn offer_link(
        self,
        offer: &LinkOffer,
        code: &CodeHash,
        lasts: SignedDuration,
        now: Timestamp,
    ) -> Result<bool> {
        let row = OfferRow {
            person: offer.person.0.clone(),
            actor: offer.actor.to_string(),
            room: offer.room.as_ref().map(|room| room.0.clone()),
            key: offer.key.clone(),
            code: code.to_vec(),
            expires_at: Time::of(now + lasts),
        };
        let signature = row.sign(&self.keys);
        let query = sqlx::query_scalar!(
            "/* people.offer */ with kept as (
                 insert into link_offer as o (person, actor, room, key, code, expires_at, signature)
                 values ($1, $2, $3, $4, $5, $6, $9)
                 on conflict (person) do update set actor = excluded.actor, room = excluded.room, key = excluded.key,
                     code = excluded.code, expires_at = excluded.expires_at, signature = excluded.signature, used_by = null,
                     used_at = null
                 where o.key <> excluded.key
                 returning person
             ), recorded as (
                 insert into entry (at, kind, actor, body) select $7, 'people.offered', $2, $8::text::json from kept)
             select person from kept",
            row.person,
            row.actor,
            row.room,
            row.key,
            row.code,
            row.expires_at.0,
            utc(now),
            body_text(&json!({ "person": offer.person, "room": offer.room })),
            signature
        );
        let kept = query.fetch_optional(&self.pool).await.map_err(sql("offer a link"))?;
        Ok(kept.is_some())
    }

    /// Links the identity that typed a code. Repeating the call is safe.
    pub async fn redeem_link(self, code: &CodeHash, actor: &Actor, now: Timestamp) -> Result<RedeemOutcome> {
        let failed = sql("redeem a link");
        let mut tx = self.begin().await.map_err(failed)?;
        // Count the attempt first. The row lock serializes attempts of the same identity.
        let query = sqlx::query_scalar!(
            "insert into link_attempt as a (actor, failures, since) values ($1, 1, $2)
             on conflict (actor) do update set
                 failures = case when a.since < $3 then 1 else least(a.failures, 1000) + 1 end,
                 since = case when a.since < $3 then $2 else a.since end
             returning failures",
            actor.as_str(),
            utc(now),
            utc(now - ATTEMPTS_WINDOW)
        );
        let failures = query.fetch_one(&mut *tx).await.map_err(failed)?;
        if failures > ATTEMPTS {
            tx.commit().await.map_err(failed)?;
            return Ok(RedeemOutcome::TooMany);
        }
        let query = sqlx::query_scalar!(
            r#"select o as "offer!: Signed<OfferRow>" from link_offer o
             join identity i on i.actor = o.used_by and i.person = o.person and i.unlinked_at is null
             where o.code = $1 and o.used_by = $2"#,
            &code[..],
            actor.as_str()
        );
        let before = query.fetch_optional(&mut *tx).await.map_err(failed)?;
        let known = self.link_of(&mut *tx, actor).await.map_err(failed)?;
        if let Some(row) = before.filter(|_| known.is_some()).and_then(|row| row.verify(&self)) {
            return Ok(RedeemOutcome::Linked(row.offer()?));
        }
        let used = spend(&mut tx, code, actor, now).await.map_err(failed)?;
        let used = used.and_then(|row| row.verify(&self));
        let (kind, body, redeemed) = match (known, used) {
            (Some(LinkRow { person, .. }), _) => {
                let body = json!({ "because": "known already", "person": person });
                (entry_kind::PEOPLE_REFUSED, body, RedeemOutcome::Known(Person(person)))
            }
            (None, None) => {
                (entry_kind::PEOPLE_REFUSED, json!({ "because": "no such code" }), RedeemOutcome::Wrong)
            }
            (None, Some(row)) => {
                let offer = row.offer()?;
                let body = json!({ "person": offer.person, "by": offer.actor, "room": offer.room });
                (entry_kind::PEOPLE_LINKED, body, RedeemOutcome::Linked(offer))
            }
        };
        if let RedeemOutcome::Linked(offer) = &redeemed {
            self.store_link(&mut tx, offer, actor, now).await.map_err(failed)?;
        }
        let query = sqlx::query!(
            "/* people.redeem */ insert into entry (at, kind, actor, body) values ($1, $2, $3, $4::text::json)",
            utc(now),
            kind,
            actor.as_str(),
            body_text(&body)
        );
        query.execute(&mut *tx).await.map_err(failed)?;
        tx.commit().await.map_err(failed)?;
        Ok(redeemed)
    }

    async fn store_link(
        self,
        tx: &mut DbConnection,
        offer: &LinkOffer,
        actor: &Actor,
        now: Timestamp,
    ) -> sqlx::Result<()> {
        let link = LinkRow {
            actor: actor.to_string(),
            person: offer.person.0.clone(),
            by_actor: offer.actor.to_string(),
            linked_at: Time::of(now),
        };
        let signature = link.sign(&self.keys);
        let query = sqlx::query!(
            "insert into identity (actor, person, by_actor, linked_at, signature) values ($1, $2, $3, $4, $5)
                 on conflict (actor) do update set person = excluded.person, by_actor = excluded.by_actor,
                     linked_at = excluded.linked_at, signature = excluded.signature, unlinked_at = null",
            link.actor,
            link.person,
            link.by_actor,
            link.linked_at.0,
            signature
        );
        query.execute(&mut *tx).await?;
        let query = sqlx::query!("update link_attempt set failures = 0 where actor = $1", actor.as_str());
        query.execute(&mut *tx).await?;
        Ok(())
    }

    /// Removes a linked identity from a person. Returns `false` if it was not linked to this
    /// person.
    pub async fn unlink(self, person: &Person, actor: &Actor, by: &Actor, now: Timestamp) -> Result<bool> {
        let query = sqlx::query_scalar!(
            "/* people.unlink */ with taken as (
                 update identity set unlinked_at = $4 where actor = $2 and person = $1 and unlinked_at is null
                 returning actor
             ), recorded as (
                 insert into entry (at, kind, actor, body) select $4, 'people.unlinked', $3, $5::text::json from taken)
             select actor from taken",
            person.0,
            actor.as_str(),
            by.as_str(),
            utc(now),
            body_text(&json!({ "person": person, "identity": actor }))
        );
        let done = query.fetch_optional(&self.pool).await.map_err(sql("unlink an identity"))?;
        Ok(done.is_some())
    }

    /// Returns true if an identity is linked to a person, or was linked earlier. Ignores the time
    /// of the removal, which is not signed.
    pub async fn was_ever_linked(self, actor: &Actor) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from identity where actor = $1) as "exists!""#,
            actor.as_str()
        );
        query.fetch_one(&self.pool).await.map_err(sql("read a link"))
    }
}

/// Marks a valid code as used, and returns its owner.
async fn spend(
    tx: &mut DbConnection,
    code: &CodeHash,
    actor: &Actor,
    now: Timestamp,
) -> sqlx::Result<Option<Signed<OfferRow>>> {
    let query = sqlx::query_scalar!(
        r#"update link_offer o set used_by = $2, used_at = $3
         where code = $1 and used_at is null and expires_at > $3
         returning o as "offer!: Signed<OfferRow>""#,
        &code[..],
        actor.as_str(),
        utc(now)
    );
    query.fetch_optional(tx).await
}
