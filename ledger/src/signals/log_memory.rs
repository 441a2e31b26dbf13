//! The state of log rules for logs that arrive through OpenTelemetry. It is shared, because any
//! replica can receive the next records of a log. Only the crate `heal` interprets the documents.

use crate::Signals;
use crate::database::rows::without_nul;
use crate::database::time::utc;
use crate::database::transaction::Transaction;
use crate::{Result, sql};
use jiff::Timestamp;
use serde_json::Value;
use sqlx::Executor;
use std::collections::HashMap;
use tokio::sync::SemaphorePermit;

/// Maximum number of logs per intake whose state Petrel stores. The limit is needed because senders
/// can invent any number of log names.
const MAX_LOGS_PER_INTAKE: i64 = 10_000;

/// The state of some logs of one intake. Holds a lock on the intake until this value is stored or
/// dropped.
pub struct LogMemory<'l> {
    tx: Transaction,
    _permit: Option<SemaphorePermit<'l>>,
    intake: String,
    /// The state of each log, by its name. Logs without state have no entry.
    pub docs: HashMap<String, Value>,
    /// How many more logs of this intake can have state.
    pub room: usize,
}

impl<'a> Signals<'a> {
    /// Locks the state of an intake, and reads the state of these logs.
    pub async fn lock_log_memory(self, intake: &str, logs: &[String]) -> Result<LogMemory<'a>> {
        let db_error = sql("read the state of log rules");
        let permit = self.0.log_memory_permits.acquire().await.ok();
        let mut tx = self.begin().await.map_err(db_error)?;
        let query =
            sqlx::query!("select pg_advisory_xact_lock(hashtext('petrel.log_memory'), hashtext($1))", intake);
        query.execute(&mut *tx).await.map_err(db_error)?;
        let query = sqlx::query!(
            r#"select log, doc::text as "doc!" from log_memory where intake = $1 and log = any ($2)"#,
            intake,
            logs
        );
        let rows = query.fetch_all(&mut *tx).await.map_err(db_error)?;
        // State that cannot be read counts as empty.
        let doc = |doc: String| self.parse_or_ignore("log memory", &doc).unwrap_or_default();
        let docs = rows.into_iter().map(|row| (row.log, doc(row.doc))).collect();
        let query =
            sqlx::query_scalar!(r#"select count(*) as "count!" from log_memory where intake = $1"#, intake);
        let count = query.fetch_one(&mut *tx).await.map_err(db_error)?;
        let room = usize::try_from(MAX_LOGS_PER_INTAKE - count).unwrap_or(0);
        Ok(LogMemory { tx, _permit: permit, intake: intake.into(), docs, room })
    }

    /// Returns up to 500 logs that have received nothing since `before`, grouped by intake.
    /// Includes logs with a forged time in the future, which would otherwise never expire.
    pub async fn idle_logs(self, before: Timestamp) -> Result<HashMap<String, Vec<String>>> {
        let query = sqlx::query!(
            "select intake, log from log_memory where at < $1 or at > $1::timestamptz + interval '1 day' order by at limit 500",
            utc(before)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the state of log rules"))?;
        let mut logs: HashMap<String, Vec<String>> = HashMap::new();
        rows.into_iter().for_each(|row| logs.entry(row.intake).or_default().push(row.log));
        Ok(logs)
    }
}

impl LogMemory<'_> {
    /// Keeps the lock during long work. Postgres ends a transaction that is idle for 30 seconds.
    pub async fn keep_alive(&mut self) -> Result<()> {
        self.tx.execute("select").await.map(drop).map_err(sql("keep the state of log rules locked"))
    }

    /// Replaces the state of these logs. Deletes the state of logs with `None`.
    pub async fn store(mut self, changed: Vec<(String, Option<Value>)>, now: Timestamp) -> Result<()> {
        let db_error = sql("store the state of log rules");
        let (kept, gone): (Vec<_>, Vec<_>) = changed.into_iter().partition(|(_, doc)| doc.is_some());
        let gone: Vec<String> = gone.into_iter().map(|(log, _)| log).collect();
        let (logs, docs): (Vec<String>, Vec<String>) =
            kept.into_iter().filter_map(|(log, doc)| Some((log, without_nul(&doc?.to_string())))).unzip();
        if !gone.is_empty() {
            let query = sqlx::query!(
                "delete from log_memory where intake = $1 and log = any ($2)",
                self.intake,
                &gone
            );
            query.execute(&mut *self.tx).await.map_err(db_error)?;
        }
        if !logs.is_empty() {
            let query = sqlx::query!(
                "/* log_memory.store */ insert into log_memory (intake, log, doc, at)
                 select $1, log, doc::json, $4 from unnest($2::text[], $3::text[]) as new (log, doc)
                 on conflict (intake, log) do update set doc = excluded.doc, at = excluded.at",
                self.intake,
                &logs,
                &docs,
                utc(now)
            );
            query.execute(&mut *self.tx).await.map_err(db_error)?;
        }
        self.tx.commit().await.map_err(db_error)
    }
}
