//! The heartbeats of the agents of log patrol.

use crate::database::time::{timestamp, utc};
use crate::{Result, Signals, sql};
use chrono::{DateTime, Utc};
use jiff::Timestamp;

/// Maximum number of agents in a cluster. The holder of a token can invent any number of names.
const MAX_AGENTS: i64 = 10_000;

impl Signals<'_> {
    /// Records that the agent on this node is running.
    pub async fn store_agent_heartbeat(self, cluster: &str, node: &str) -> Result<()> {
        let query = sqlx::query(
            "/* log_agent.beat */ insert into log_agent (cluster, node, at) select $1, $2, $4
             where exists (select from log_agent where cluster = $1 and node = $2)
                or (select count(*) from log_agent where cluster = $1) < $3
             on conflict (cluster, node) do update set at = excluded.at",
        );
        let query = query.bind(cluster).bind(node).bind(MAX_AGENTS).bind(utc(self.now()));
        query.execute(&self.pool).await.map(drop).map_err(sql("store the heartbeat of a log agent"))
    }

    /// Returns the node of each agent in a cluster, with its last heartbeat.
    pub async fn agent_heartbeats(self, cluster: &str) -> Result<Vec<(String, Timestamp)>> {
        let query = sqlx::query_as("select node, at from log_agent where cluster = $1").bind(cluster);
        let rows: Vec<(String, DateTime<Utc>)> =
            query.fetch_all(&self.pool).await.map_err(sql("read the heartbeats of log agents"))?;
        Ok(rows.into_iter().map(|(node, at)| (node, timestamp(at))).collect())
    }

    /// Forgets an agent, unless it has sent a heartbeat after `last`.
    pub async fn forget_agent(self, cluster: &str, node: &str, last: Timestamp) -> Result<()> {
        let query = sqlx::query("delete from log_agent where cluster = $1 and node = $2 and at <= $3");
        let query = query.bind(cluster).bind(node).bind(utc(last));
        query.execute(&self.pool).await.map(drop).map_err(sql("forget a log agent"))
    }
}
