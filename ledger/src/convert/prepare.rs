//! Makes sure that a conversion will succeed, while the older replicas still serve. An upgrade
//! stops them only afterwards, so a refusal never leaves Petrel down.

use super::{Conversion, Converter, OldFormat, refuse_active_runs};
use crate::schema::{connect_as_owner, old_format};
use crate::{Ledger, LedgerError, Result, sql};
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PREPARE: &str = "prepare the conversion";
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long the older replicas start no run after [`Ledger::prepare_conversion`]. If nobody stops
/// them in this time, they continue as before.
pub const PREPARED_FOR: Duration = Duration::from_secs(600);

pub(super) const END_HOLD: &str = "drop function if exists hold_new_runs() cascade";

impl Ledger {
    /// Converts the database, and rolls that back. If it has worked, no run starts for
    /// [`PREPARED_FOR`]. A failure changes nothing. Waits up to `patience` for active runs to end.
    /// Returns what the conversion will do, or `None` if the database has the present format.
    pub async fn prepare_conversion(
        owner_url: &str,
        serving_role: &str,
        converter: &Converter<'_>,
        patience: Duration,
    ) -> Result<Option<Conversion>> {
        let mut owner = connect_as_owner(owner_url, serving_role).await?;
        let Some(format) = old_format(&mut owner).await? else { return Ok(None) };
        let deadline = Instant::now() + patience;
        loop {
            match rehearse_and_hold(&mut owner, converter, format).await {
                Err(error) if can_pass(&error) && Instant::now() < deadline => sleep(RETRY_DELAY).await,
                result => return result.map(Some),
            }
        }
    }
}

fn can_pass(error: &LedgerError) -> bool {
    matches!(error, LedgerError::ActiveRuns(_)) || error.is_lock_timeout()
}

async fn rehearse_and_hold(
    owner: &mut PgConnection,
    converter: &Converter<'_>,
    format: OldFormat,
) -> Result<Conversion> {
    let db_error = sql(PREPARE);
    // Do not disturb an active run with locks.
    refuse_active_runs(owner).await?;
    let mut tx = owner.begin().await.map_err(db_error)?;
    let prepared = async {
        lock_all_tables(&mut tx).await?;
        refuse_active_runs(&mut tx).await?;
        tx.execute("savepoint rehearsal").await.map_err(db_error)?;
        let conversion = converter.convert(&mut tx, format).await?;
        tx.execute("set constraints all immediate; rollback to rehearsal").await.map_err(db_error)?;
        hold_new_runs(&mut tx).await.map(|()| conversion)
    };
    match prepared.await {
        Ok(conversion) => tx.commit().await.map(|()| conversion).map_err(db_error),
        Err(error) => {
            let _ = tx.rollback().await;
            Err(error)
        }
    }
}

/// Takes all locks first. One by one, they would deadlock with the transactions of the replicas.
async fn lock_all_tables(tx: &mut PgConnection) -> Result<()> {
    let query = sqlx::query_scalar(
        "select string_agg(oid::regclass::text, ', ') from pg_class
         where relnamespace = 'public'::regnamespace and relkind in ('r', 'p') and pg_has_role(relowner, 'usage')",
    );
    let tables: String = query.fetch_one(&mut *tx).await.map_err(sql(PREPARE))?;
    tx.execute(AssertSqlSafe(format!("lock table {tables}"))).await.map(drop).map_err(sql(PREPARE))
}

/// Makes each first claim of a run find nothing. The older replicas need not know about this.
async fn hold_new_runs(tx: &mut PgConnection) -> Result<()> {
    let statements = format!(
        "{END_HOLD};
         create function hold_new_runs() returns trigger language plpgsql as $$ begin return null; end $$;
         do $$ begin execute format(
             'create trigger hold_new_runs before update on run for each row
              when (old.started_at is null and new.started_at is not null and now() < %L::timestamptz)
              execute function hold_new_runs()',
             clock_timestamp() + interval '{} seconds');
         end $$",
        PREPARED_FOR.as_secs()
    );
    tx.execute(AssertSqlSafe(statements)).await.map(drop).map_err(sql(PREPARE))
}
