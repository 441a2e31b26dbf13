//! Deletes old data. The serving role may delete only from the tables listed here. The audit log,
//! votes, runs, steps and all requests except dry runs are never deleted.

use crate::database::time::utc;
use crate::inventory::objects;
use crate::requests::chart;
use crate::{Ledger, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::{LoadDay, LoadSummary};
use sqlx::AssertSqlSafe;
use uuid::Uuid;

/// How long to keep data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How long to keep dry runs, messages in rooms, cards, pictures, investigations, and the known
    /// log messages of workloads.
    pub rooms: SignedDuration,
    /// Retention of events, idempotency keys, notices, failed link attempts and expired sessions.
    /// It must exceed the time for which platforms resend an event, which is some hours.
    pub events: SignedDuration,
}

impl Default for Retention {
    fn default() -> Self {
        Retention { rooms: SignedDuration::from_hours(90 * 24), events: SignedDuration::from_hours(7 * 24) }
    }
}

/// Lists tables, a condition for their old rows (`t` is the table), and how long rows are kept.
fn old_rows(Retention { rooms, events }: Retention) -> [(&'static str, &'static str, SignedDuration); 23] {
    [
        // Also deletes messages that nobody could handle. A trigger protects newer messages.
        ("inbox", "(handled_at < $1 or handled_at is null) and at < $1", events),
        ("event_waiting", "at < $1", events),
        ("notice", "posted_at < $1", events),
        ("event", "at < $1", events),
        ("alert", "not is_active and at < $1", events),
        ("link_attempt", "since < $1", events),
        // A forged row can expire before its session. A trigger then refuses its deletion.
        (
            "ended_session",
            "expires_at < $1 and not exists (select from session s where s.id = t.id and s.expires_at > now())",
            events,
        ),
        ("session", "expires_at < $1", events),
        ("accepted_finding", "until < $1", events),
        ("picture", "at < $1", rooms),
        ("log_messages", "at < $1", rooms),
        ("inspected", "at < $1", rooms),
        ("objective", "at < $1", rooms),
        ("investigation", "due_at is null and asked_at < $1", rooms),
        // Messages that people typed. Cards are deleted together with their deliveries.
        ("room_message", "at < $1 and card_id is null", rooms),
        ("load_day", "day < $1", SignedDuration::from_secs(LoadDay::KEPT)),
        // Summaries of deleted workloads, and those that Prometheus has not renewed.
        ("load_summary", "until < $1", SignedDuration::from_secs(LoadSummary::COVERS)),
        ("chart", "at < $1", chart::RETENTION),
        ("workload_watch", "due_at is null and changed_at < $1", objects::RETENTION),
        ("known_object", "gone_at < $1", objects::RETENTION),
        // Records of which workload last used a volume, if that volume no longer exists.
        (
            "claim_user",
            "until < $1 and not exists (
                 select from known_object o
                 where o.cluster = t.cluster and o.gone_at is null
                   and o.kind in ('PersistentVolume', 'PersistentVolumeClaim')
                   and case o.kind when 'PersistentVolume' then o.details ->> 'bound_to'
                       else o.namespace || '/' || o.name end = t.namespace || '/' || t.claim)",
            objects::RETENTION,
        ),
        // Objects of clusters that were removed from the configuration.
        (
            "known_object",
            "changed_at < $1 and cluster in (select w.cluster from watched_cluster w where w.at < $1)",
            objects::RETENTION,
        ),
        // Versions that were replaced long ago, and versions of deleted objects. Keeps the last
        // requested and the last accepted version, because `drift` needs them. `insert_versions`
        // does the same.
        (
            "object_version",
            "at < $1 and (
                 exists (select from object_version n
                     where (n.cluster, n.kind, n.namespace, n.name) = (t.cluster, t.kind, t.namespace, t.name)
                       and n.number > t.number and n.at < $1)
                 and (not exists (select from request r
                         where r.id = t.request and r.state in ('running', 'verifying', 'succeeded', 'unverified'))
                     or exists (select from object_version n join request r on r.id = n.request
                         where (n.cluster, n.kind, n.namespace, n.name) = (t.cluster, t.kind, t.namespace, t.name)
                           and n.number > t.number and n.signature is not null and r.state = 'succeeded'))
                 and (t.accept_signature is null
                     or exists (select from object_version n
                         where (n.cluster, n.kind, n.namespace, n.name) = (t.cluster, t.kind, t.namespace, t.name)
                           and n.number > t.number and n.accept_signature is not null))
                 or not exists (select from known_object o
                     where (o.cluster, o.kind, o.namespace, o.name) = (t.cluster, t.kind, t.namespace, t.name)))",
            objects::RETENTION,
        ),
    ]
}

impl Ledger {
    /// Deletes one batch with at most `limit` rows per table. Returns the number of deleted rows. 0
    /// means that nothing is left to delete.
    pub async fn prune(&self, keep: Retention, limit: u32, now: Timestamp) -> Result<u64> {
        let (limit, mut deleted) = (i64::from(limit), 0);
        for (table, old, kept) in old_rows(keep) {
            let rows = format!("select ctid from {table} t where {old} limit $2");
            // Check the condition again in the statement, because the row may have changed.
            let statement = format!(
                "/* prune.{table} */ delete from {table} t where ctid = any (array({rows})) and {old}"
            );
            let query = sqlx::query(AssertSqlSafe(statement)).bind(utc(now - kept)).bind(limit);
            match query.execute(&self.pool).await.map_err(sql("delete old rows")) {
                Ok(done) => deleted += done.rows_affected(),
                Err(error) if error.is_transient() => return Err(error),
                // Continue with the other tables.
                Err(error) => tracing::error!(%error, table, "cannot delete the old rows of a table"),
            }
        }
        let query = sqlx::query_scalar!(
            r#"select prune_dry_runs($1, $2) as "deleted!""#,
            utc(now - keep.rooms),
            limit
        );
        let dry_runs = query.fetch_one(&self.pool).await.map_err(sql("delete old dry runs"))?;
        Ok(deleted + dry_runs.unsigned_abs() + self.prune_cards(now - keep.rooms, limit).await?)
    }

    /// Deletes old cards whose request or incident has ended, unless a delivery is pending.
    async fn prune_cards(&self, before: Timestamp, limit: i64) -> Result<u64> {
        let failed = sql("prune cards");
        let mut tx = self.begin().await.map_err(failed)?;
        let old = sqlx::query_scalar!(
            "select c.id from card c left join request r on r.id = c.request left join incident i on i.id = c.incident
             where c.id < $1
               and (c.request is null or r.updated_at < $2 and r.state in
                   ('planned', 'succeeded', 'unverified', 'refused', 'denied', 'expired', 'cancelled', 'failed', 'rolled_back', 'unknown'))
               and (c.incident is null or i.ended_at < $2)
               and not exists (select from delivery d where d.card = c.id and d.shown < d.wanted and d.given_up_at is null)
             order by c.id limit $3",
            first_id(before),
            utc(before),
            limit
        )
        .fetch_all(&mut *tx)
        .await
        .map_err(failed)?;
        if old.is_empty() {
            return Ok(0);
        }
        for deletion in [
            sqlx::query!("delete from room_message where card_id = any ($1)", &old),
            sqlx::query!("delete from delivery where card = any ($1)", &old),
            sqlx::query!("/* prune.card */ delete from card where id = any ($1)", &old),
        ] {
            deletion.execute(&mut *tx).await.map_err(failed)?;
        }
        tx.commit().await.map_err(failed)?;
        Ok(old.len() as u64)
    }
}

/// Returns the smallest UUIDv7 for a time.
fn first_id(at: Timestamp) -> Uuid {
    let millis = u128::try_from(at.as_millisecond()).unwrap_or(0);
    Uuid::from_u128((millis << 80) | (0x7 << 76) | (0b10 << 62))
}

#[cfg(test)]
mod tests {
    use super::first_id;
    use jiff::SignedDuration;
    use model::CardId;

    #[test]
    fn ids_sort_before_and_after_a_time() {
        let id = CardId::new().0;
        let now = crate::Clock::system().now();
        assert!(id < first_id(now + SignedDuration::from_secs(1)));
        assert!(id > first_id(now - SignedDuration::from_secs(1)));
    }
}
