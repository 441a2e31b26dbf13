//! Detects outages of Petrel: times in which no replica could write to the database.
//! Uses the clock of the database, because the clocks of replicas differ.

use crate::Replicas;
use crate::database::time::timestamp;
use crate::{Result, sql};
use jiff::Timestamp;
use model::Recovery;
use std::time::Duration;

/// How often each replica must call [`crate::Replicas::send_heartbeat`].
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A longer gap between two heartbeats is an outage. A normal restart takes less time.
pub(crate) const MAX_GAP: Duration = Duration::from_secs(45);

impl Replicas<'_> {
    /// Records that Petrel is running. Returns true if this heartbeat ends an outage.
    pub async fn send_heartbeat(self) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"/* heartbeat.send */ insert into heartbeat (at) values (now())
               on conflict (is_only_row) do update set at = now(), recovered_at = case
                   when heartbeat.at < now() - make_interval(secs => $1) then now()
                   -- The clock was set back.
                   when heartbeat.recovered_at > now() then now()
                   else heartbeat.recovered_at end
               returning recovered_at is not distinct from at as "has_recovered!""#,
            MAX_GAP.as_secs_f64()
        );
        query.fetch_one(&self.pool).await.map_err(sql("send a heartbeat"))
    }

    /// Returns the time of the last heartbeat, if Petrel has been in an outage since.
    pub async fn down_since(self) -> Result<Option<Timestamp>> {
        let query = sqlx::query_scalar!(
            "select at from heartbeat where at < now() - make_interval(secs => $1)",
            MAX_GAP.as_secs_f64()
        );
        Ok(query.fetch_optional(&self.pool).await.map_err(sql("read the last heartbeat"))?.map(timestamp))
    }

    /// Returns when the database server started. A failover changes this time.
    pub async fn server_start(self) -> Result<Timestamp> {
        let query = sqlx::query_scalar("select pg_postmaster_start_time()");
        query.fetch_one(&self.pool).await.map(timestamp).map_err(sql("read the start of the database"))
    }

    /// Returns when the last outage ended. Returns the current time if the last heartbeat is old.
    pub async fn recovery(self) -> Result<Recovery> {
        let query = sqlx::query_scalar!("select * from last_recovery($1)", MAX_GAP.as_secs_f64());
        let at = query.fetch_optional(&self.pool).await.map_err(sql("read the end of the last outage"))?;
        Ok(Recovery(at.flatten().map(timestamp)))
    }
}
