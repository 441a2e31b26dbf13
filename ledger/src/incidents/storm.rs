//! The state of alert storms.

use super::rows::StormRow;
use super::{HealingEntry, record_all};
use crate::chat::outbox::{FixedCard, post_card};
use crate::database::record::JsonText;
use crate::database::time::utc;
use crate::signed::{Document, Signed};
use crate::{Incidents, Result, Wake, sql};
use jiff::Timestamp;
use model::RoomId;
use model::incident::{Storm, StormCounts};
use serde_json::Value;
use sqlx::PgExecutor;

/// The numbers that decide whether a cluster is in an alert storm.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StormState {
    /// The result of the last check.
    pub storm: Storm,
    pub load: StormCounts,
}

/// A new storm state of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct StormChange {
    pub storm: Storm,
    pub entry: Option<HealingEntry>,
    /// Messages for chat rooms: idempotency key, room and content.
    pub messages: Vec<(String, RoomId, Value)>,
}

impl Incidents<'_> {
    /// Updates the storm state of a cluster. `decide` computes the change. `None` writes nothing.
    pub async fn change_storm(
        self,
        cluster: &str,
        now: Timestamp,
        decide: impl FnOnce(StormState) -> Option<StormChange>,
    ) -> Result<()> {
        let db_error = sql("check for an alert storm");
        let mut tx = self.begin().await.map_err(db_error)?;
        let query =
            sqlx::query!("select pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext($1))", cluster);
        query.execute(&mut *tx).await.map_err(db_error)?;
        let state = self.storm_states_of(&mut *tx, Some(cluster), now).await?.pop();
        if let Some(StormChange { storm, entry, messages }) = state.and_then(|(_, state)| decide(state)) {
            let row = StormRow {
                cluster: cluster.into(),
                is_active: storm != Storm::Calm,
                doc: JsonText::of(&storm),
            };
            let query = sqlx::query!(
                "/* incident.storm */ insert into storm (cluster, doc, is_active, signature) values ($1, $2::text::json, $3, $4)
                 on conflict (cluster) do update set doc = excluded.doc, is_active = excluded.is_active, signature = excluded.signature",
                cluster,
                row.doc.0,
                row.is_active,
                row.sign(&self.keys)
            );
            query.execute(&mut *tx).await.map_err(db_error)?;
            record_all(&mut tx, entry.as_slice(), now).await?;
            for (key, room, content) in &messages {
                post_card(&mut *tx, &self.keys, FixedCard { key, room, only_for: None, content }).await?;
            }
            tx.commit().await.map_err(db_error)?;
            if !messages.is_empty() {
                self.wake(Wake::Card);
            }
        }
        Ok(())
    }

    /// Takes the counts in the order in which `storm_counts` returns them.
    pub(super) fn storm_state(self, row: Option<Signed<StormRow>>, counts: [i64; 3]) -> StormState {
        let [opened, arrivals, unhealthy] = counts.map(|count| count as usize);
        StormState { storm: self.signed_storm(row), load: StormCounts { opened, arrivals, unhealthy } }
    }

    /// Returns the state of each cluster that has open incidents or an alert storm.
    pub async fn storm_states(self, now: Timestamp) -> Result<Vec<(String, StormState)>> {
        self.storm_states_of(&self.pool, None, now).await
    }

    async fn storm_states_of(
        self,
        executor: impl PgExecutor<'_>,
        only: Option<&str>,
        now: Timestamp,
    ) -> Result<Vec<(String, StormState)>> {
        let query = sqlx::query!(
            r#"select c.cluster as "cluster!",
                (select s from storm s where cluster = c.cluster) as "storm: Signed<StormRow>",
                opened as "opened!", arrivals as "arrivals!", unhealthy as "unhealthy!"
               from (select $1::text as cluster
                     union select cluster from incident where $1 is null and ended_at is null
                     union select cluster from storm where $1 is null and is_active) c,
                   storm_counts(c.cluster, $2, $3, $4, $5, $6)
               where c.cluster is not null"#,
            only,
            utc(now),
            utc(now - StormCounts::WINDOW),
            utc(now - StormCounts::STANDING_AFTER),
            StormCounts::ENOUGH as i64,
            StormCounts::MANY_UNHEALTHY as i64
        );
        let rows = query.fetch_all(executor).await.map_err(sql("check for an alert storm"))?;
        let states = rows
            .into_iter()
            .map(|row| (row.cluster, self.storm_state(row.storm, [row.opened, row.arrivals, row.unhealthy])));
        Ok(states.collect())
    }

    fn signed_storm(self, row: Option<Signed<StormRow>>) -> Storm {
        row.and_then(|row| self.parse_or_ignore("storm", &row.verify(&self)?.doc.0)).unwrap_or_default()
    }

    /// Returns whether a cluster was in an alert storm at the last check.
    pub async fn storm(self, cluster: &str) -> Result<Storm> {
        let query = sqlx::query_scalar!(
            r#"select s as "storm!: Signed<StormRow>" from storm s where cluster = $1"#,
            cluster
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("check for an alert storm"))?;
        Ok(self.signed_storm(row))
    }
}
