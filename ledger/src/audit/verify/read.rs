//! Reads entries and seals from one snapshot of the database, through several connections.

use super::walk::{Leaf, Seal};
use crate::audit::chain::{Hash, HashedRow};
use crate::audit::copy::{CopyReader, NotACopy, bigint_array};
use crate::database::connection::DbConnection;
use crate::database::error::{LedgerError, Result, sql};
use crate::database::pool::Pool;
use crate::database::server::Server;
use futures::TryStreamExt;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row, ValueRef};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::mpsc;

const READ_AUDIT_LOG: &str = "read the audit log";

/// A snapshot of the database that several connections share.
pub(super) struct SharedSnapshot {
    server: Arc<Server>,
    exporting: DbConnection,
    name: String,
    /// The last sealed position.
    pub length: u64,
    /// An SQL condition for entries that are not sealed.
    unsealed: String,
}

impl SharedSnapshot {
    pub async fn open(pool: &Pool) -> Result<SharedSnapshot> {
        let server = pool.server.clone();
        let mut exporting = begin(&server).await?;
        let query = sqlx::query!(
            r#"select pg_export_snapshot() as "name!", (select max(last_seq) from seal) as last_seq, unsealed() as "unsealed!""#
        );
        let row = query.fetch_one(&mut exporting).await.map_err(sql(READ_AUDIT_LOG))?;
        let length = row.last_seq.unwrap_or(0).unsigned_abs();
        Ok(SharedSnapshot { server, exporting, name: row.name, length, unsealed: row.unsealed })
    }

    /// Opens another connection that reads the same snapshot.
    pub async fn join(&self) -> Result<DbConnection> {
        let mut conn = begin(&self.server).await?;
        // Read in the order of the index. Sorting would write the whole table to disk.
        let join = format!("set transaction snapshot '{}'; set local enable_sort = off", self.name);
        sqlx::raw_sql(AssertSqlSafe(join)).execute(&mut conn).await.map_err(sql(READ_AUDIT_LOG))?;
        Ok(conn)
    }

    /// Computes the hash of one entry.
    pub async fn leaf(&mut self, id: i64) -> Result<Option<Hash>> {
        let query =
            sqlx::query("select id, at, kind, actor, request, body from entry where id = $1").bind(id);
        let row = query.fetch_optional(&mut self.exporting).await.map_err(sql(READ_AUDIT_LOG))?;
        let Some(row) = row else { return Ok(None) };
        let columns: Vec<Option<&[u8]>> = (0..6).map(|at| column(&row, at)).collect();
        let content = HashedRow::from_columns(&columns).ok_or_else(not_a_copy)?;
        Ok(Some(content.leaf(&mut Vec::new())))
    }
}

/// Returns a column as bytes. Prepared statements use PostgreSQL's binary format.
fn column(row: &PgRow, at: usize) -> Option<&[u8]> {
    row.try_get_raw(at).ok().filter(|value| !value.is_null()).and_then(|value| value.as_bytes().ok())
}

async fn begin(server: &Arc<Server>) -> Result<DbConnection> {
    let mut conn = DbConnection::open(server).await.map_err(sql(READ_AUDIT_LOG))?;
    // Disable the timeouts, because this connection keeps the snapshot open and reads whole tables.
    let begin = "begin isolation level repeatable read read only;
        set local idle_in_transaction_session_timeout = 0; set local statement_timeout = 0";
    sqlx::raw_sql(begin).execute(&mut conn).await.map_err(sql(READ_AUDIT_LOG))?;
    Ok(conn)
}

/// Reads and parses rows in a background task, a few batches ahead.
pub(super) struct RowReader<T> {
    batches: mpsc::Receiver<Result<Vec<T>>>,
}

impl<T: Send + 'static> RowReader<T> {
    /// Returns the next batch, or `None` at the end of the stream.
    pub async fn next(&mut self) -> Result<Option<Vec<T>>> {
        self.batches.recv().await.transpose()
    }

    /// Starts the background task. `size` returns the size of an item, which limits the batches.
    fn start(
        mut conn: DbConnection,
        select: String,
        size: fn(&T) -> usize,
        mut parse: impl FnMut(&[Option<&[u8]>]) -> Option<T> + Send + 'static,
    ) -> RowReader<T> {
        const FULL: usize = 2_000;
        let (sender, batches) = mpsc::channel(4);
        tokio::spawn(async move {
            let read = async {
                let copy = format!("copy ({select}) to stdout (format binary)");
                let mut messages = pin!(conn.copy_out(&copy));
                let (mut reader, mut batch, mut held) = (CopyReader::default(), Vec::new(), 0);
                while let Some(message) = messages.try_next().await.map_err(sql(READ_AUDIT_LOG))? {
                    reader
                        .read(message.as_ref(), |columns| {
                            let item = parse(columns).ok_or(NotACopy)?;
                            held += size(&item);
                            batch.push(item);
                            Ok(())
                        })
                        .map_err(|NotACopy| not_a_copy())?;
                    if held >= FULL {
                        held = 0;
                        if sender.send(Ok(std::mem::take(&mut batch))).await.is_err() {
                            return Ok(());
                        }
                    }
                }
                // Sending fails only if the receiver has stopped reading.
                let _ = sender.send(Ok(batch)).await;
                Ok(())
            };
            if let Err(error) = read.await {
                let _ = sender.send(Err(error)).await;
            }
        });
        RowReader { batches }
    }
}

impl RowReader<Leaf> {
    pub async fn entries(snapshots: &SharedSnapshot) -> Result<RowReader<Leaf>> {
        let conn = snapshots.join().await?;
        let mut buffer = Vec::new();
        let select = format!(
            "select id, at, kind, actor, request, body, {} from entry order by id",
            snapshots.unsealed
        );
        Ok(RowReader::start(
            conn,
            select,
            |_| 1,
            move |columns| {
                let (unsealed, columns) = columns.split_last()?;
                let content = HashedRow::from_columns(columns)?;
                Some(Leaf {
                    id: content.id,
                    leaf: content.leaf(&mut buffer),
                    unsealed: *unsealed == Some(&[1]),
                })
            },
        ))
    }
}

impl RowReader<Seal> {
    pub fn seals(conn: DbConnection) -> RowReader<Seal> {
        let select = "select first_seq, last_seq, prev_hash, entry_id, hash from seal order by last_seq";
        RowReader::start(
            conn,
            select.into(),
            |seal| seal.ids.len().max(16),
            |columns| {
                let &[Some(first), Some(last), Some(previous), Some(ids), Some(hashes)] = columns else {
                    return None;
                };
                Some(Seal {
                    first: i64::from_be_bytes(first.try_into().ok()?),
                    last: i64::from_be_bytes(last.try_into().ok()?),
                    previous: previous.to_vec(),
                    ids: bigint_array(ids)?,
                    hashes: hashes.to_vec(),
                })
            },
        )
    }
}

fn not_a_copy() -> LedgerError {
    LedgerError::Corrupt {
        what: READ_AUDIT_LOG,
        why: "the server sent rows that are not in COPY's binary format".into(),
    }
}
