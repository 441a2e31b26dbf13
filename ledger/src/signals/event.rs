//! Events from alert intakes. Petrel stores all events of a message in one statement before it
//! acknowledges the message. Duplicates are ignored.

use crate::chat::inbox::MAX_MESSAGE_AGE;
use crate::database::connection::DbConnection;
use crate::database::record::{JsonText, row};
use crate::database::time::{Time, utc};
use crate::incidents::rows::AlertRow;
use crate::replicas::lease::{Lease, lock_lease};
use crate::signed::{Document, Signed};
use crate::{Ledger, Result, Signals, Wake, sql};
use jiff::Timestamp;
use model::event::{Event, EventState};
use serde::Serialize;
use std::collections::{BTreeMap, HashSet};

#[derive(Clone, Debug, PartialEq)]
pub struct NewEvent {
    /// The idempotency key. Events with the same key are the same message.
    pub key: String,
    pub event: Event,
}

/// An event that has not been applied to incidents yet.
#[derive(Clone, Debug, PartialEq)]
pub struct WaitingEvent {
    /// Increases in the order of arrival.
    pub id: i64,
    /// The event, or `None` if it is forged, too old, or unreadable.
    pub event: Option<Event>,
}

row! {
    struct EventRow {
        id: i64,
    } with {
        event: Signed<ReceivedEvent>,
    }
}

row! {
    #[derive(Serialize)]
    pub(crate) struct ReceivedEvent {
        pub key: String,
        pub intake: String,
        pub body: JsonText,
        pub at: Time,
    }
}

impl Document for ReceivedEvent {
    const KIND: &str = "event";
    const TABLE: &str = "event_waiting";

    fn name(&self) -> String {
        self.key.clone()
    }
}

impl EventRow {
    /// Returns the event if it is signed, and too recent to be a replay (G10).
    fn usable(self, ledger: &Ledger, now: Timestamp) -> Option<Event> {
        let event = self.event.verify(ledger).filter(|event| event.at >= Time::of(now - MAX_MESSAGE_AGE))?;
        ledger.parse_or_ignore("event", &event.body.0)
    }
}

impl Signals<'_> {
    /// Stores events in one statement, and ignores keys that are already stored. Returns the number
    /// of new events.
    pub async fn receive_events(self, intake: &str, events: &[NewEvent], now: Timestamp) -> Result<u64> {
        let mut connection = self.pool.acquire().await.map_err(sql("receive events"))?;
        let new = self.insert_events(&mut connection, intake, events, now).await?;
        if new > 0 {
            self.wake(Wake::Event);
        }
        Ok(new)
    }

    /// Like [`crate::Signals::receive_events`], but fails if another process has taken the lease.
    pub async fn receive_events_with_lease(
        self,
        lease: &Lease,
        intake: &str,
        events: &[NewEvent],
        now: Timestamp,
    ) -> Result<u64> {
        let db_error = sql("receive events");
        let mut tx = self.begin().await.map_err(db_error)?;
        lock_lease(&mut tx, lease).await?;
        let new = self.insert_events(&mut tx, intake, events, now).await?;
        tx.commit().await.map_err(db_error)?;
        if new > 0 {
            self.wake(Wake::Event);
        }
        Ok(new)
    }

    pub(crate) async fn insert_events(
        self,
        connection: &mut DbConnection,
        intake: &str,
        events: &[NewEvent],
        now: Timestamp,
    ) -> Result<u64> {
        let mut seen_keys = HashSet::new();
        let events = events.iter().filter(|event| seen_keys.insert(event.key.as_str()));
        let (mut keys, mut bodies, mut signatures) = (Vec::new(), Vec::new(), Vec::new());
        for NewEvent { key, event } in events {
            let row = ReceivedEvent {
                key: key.clone(),
                intake: intake.into(),
                body: JsonText::without_nul(event)?,
                at: Time::of(now),
            };
            signatures.push(row.sign(&self.keys));
            keys.push(key.as_str());
            bodies.push(row.body.0);
        }
        let query = sqlx::query!(
            "/* event.receive */ with received as (
                 select * from unnest($3::text[], $4::text[], $5::text[]) with ordinality as given (key, body, signature, nth)),
             -- Sort the keys, so that two messages with the same events cannot deadlock.
             new as (
                 insert into event (key, at) select key, $2 from received order by key
                 on conflict (key) do nothing returning key)
             insert into event_waiting (intake, body, at, key, signature)
             select $1, body::json, $2, key, signature from received join new using (key) order by nth",
            intake,
            utc(now),
            &keys as _,
            &bodies,
            &signatures
        );
        let done = query.execute(connection).await.map_err(sql("receive events"))?;
        Ok(done.rows_affected())
    }

    /// Lists events that have not been applied to incidents, oldest first. A row without a valid
    /// signature has no event, and neither has a row that is more than five days old.
    /// [`crate::Incidents::apply_event_batch`] deletes them like every other row.
    ///
    /// Critical alerts get up to half of the list, also if they wait behind others. They bring their
    /// earlier events along, so the events of one alert keep their order.
    pub async fn waiting_events(self, limit: u32, now: Timestamp) -> Result<Vec<WaitingEvent>> {
        let query = sqlx::query_scalar!(
            r#"with usable as not materialized (
                   select id, body from event_waiting
                   -- Events signed with a newer key stay for replicas that know the key.
                   where split_part(signature, ':', 1) = any ($2) or position(':' in signature) = 0
               ), of_critical as materialized (
                   select id from usable where body ->> 'fingerprint' = any (array(
                       select body ->> 'fingerprint' from usable where body ->> 'severity' = '5' order by id limit $1::bigint))
               ), urgent as materialized (
                   select id from of_critical order by id limit $1 / 2
               )
               select w as "event!: EventRow" from event_waiting w
               where id = any (array(select id from urgent) || array(
                   select id from usable where id <> all (array(select id from urgent))
                   order by id limit $1 - (select count(*) from urgent)))
               order by id"#,
            i64::from(limit),
            &self.keys.ids()[..]
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read events"))?;
        let waiting = |row: EventRow| WaitingEvent { id: row.id, event: row.usable(&self, now) };
        Ok(rows.into_iter().map(waiting).collect())
    }

    /// Lists clusters that have active alerts from the source `<prefix><cluster>`. Omits the
    /// clusters in `except`.
    pub async fn reported_clusters(self, prefix: &str, except: &[&str]) -> Result<Vec<String>> {
        let query = sqlx::query_scalar!(
            r#"select distinct cluster as "cluster!" from alert
               where alert.is_active and cluster <> all ($2) and source = $1 || cluster
               order by 1"#,
            prefix,
            except as _
        );
        query.fetch_all(&self.pool).await.map_err(sql("find clusters that are not watched any more"))
    }

    /// Returns the last event of each active alert from this cluster and source. Also considers
    /// stored events that are not yet applied to incidents. Use this function only for Petrel's own
    /// intakes, whose name is also the [`Event::source`] of their events.
    ///
    /// Ignores the same events as [`crate::Signals::waiting_events`]. Active alerts have no age limit,
    /// because a watcher reports a problem only once.
    pub async fn active_reports(self, cluster: &str, source: &str, now: Timestamp) -> Result<Vec<Event>> {
        let db_error = sql("read the active alerts of a cluster");
        // Read the unapplied events before the alerts. In the other order, an event that is applied
        // between the two queries would be missed.
        let query = sqlx::query_scalar!(
            r#"select w as "event!: EventRow" from event_waiting w
               where intake = $1"#,
            source
        );
        let mut waiting = query.fetch_all(&self.pool).await.map_err(db_error)?;
        waiting.sort_by_key(|row| row.id);
        let query = sqlx::query_scalar!(
            r#"select alert as "alert!: AlertRow" from alert
               where alert.is_active and cluster = $1 and source = $2"#,
            cluster,
            source
        );
        let alerts = query.fetch_all(&self.pool).await.map_err(db_error)?;
        let waiting = waiting.into_iter().filter_map(|row| row.usable(&self, now));
        // Leave out a resolved alert, even if it is flapping. The watcher then reports the problem
        // again if it returns.
        let alerts = alerts.into_iter().filter_map(|row| row.with_event(&self));
        let alerts = alerts.filter_map(|(alert, event)| alert.firing.then_some(event));
        let mut last = BTreeMap::new();
        for event in alerts.chain(waiting) {
            last.insert(event.fingerprint, event);
        }
        Ok(last.into_values().filter(|event| event.state == EventState::Firing).collect())
    }
}
