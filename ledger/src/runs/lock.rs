//! Locks rows until the end of a transaction, for changes that depend on their current values.

use crate::database::connection::DbConnection;
use crate::database::error::corrupt;
use crate::requests::request_row::RequestRow;
use crate::runs::run_row::RunRow;
use crate::{Ledger, LedgerError, Result, sql};
use model::{Fence, Request, RequestId, Run};

/// Locks a request. Returns `None` if it does not exist or has no valid signature.
pub(crate) async fn lock_request(
    tx: &mut DbConnection,
    ledger: &Ledger,
    id: RequestId,
) -> Result<Option<Request>> {
    let query = sqlx::query_scalar!(
        r#"select r as "request!: RequestRow" from request r where id = $1 for no key update"#,
        id.0
    );
    let row = query.fetch_optional(tx).await.map_err(sql("lock a request"))?;
    Ok(row.and_then(|row| row.request(ledger)))
}

/// A locked run whose steps the worker may write.
pub(crate) struct LockedRun {
    pub request: RequestId,
    /// The name of the worker in the audit log, with the prefix `runner:`.
    pub runner: String,
}

/// Locks a run. Fails if another worker has taken it over.
pub(crate) async fn lock_run(tx: &mut DbConnection, fence: &Fence) -> Result<LockedRun> {
    let query = sqlx::query!(
        r#"select request, 'runner:' || worker as "runner!" from run
           where id = $1 and token = $2 and worker is not null for no key update"#,
        fence.run.0,
        fence.token
    );
    let row = query.fetch_optional(tx).await.map_err(sql("check a lease"))?;
    let row = row.ok_or(LedgerError::Fenced(fence.run))?;
    Ok(LockedRun { request: RequestId(row.request), runner: row.runner })
}

/// A run and its request, both locked.
pub(crate) enum Locked {
    Held {
        run: Run,
        request: Request,
        /// The name of the worker in the audit log.
        runner: String,
    },
    /// This worker has already ended the run, and repeats a call whose answer was lost.
    Ended(Request),
}

/// Locks a run and its request. Fails if another worker has taken over the run.
pub(crate) async fn lock_run_and_request(
    tx: &mut DbConnection,
    ledger: &Ledger,
    fence: &Fence,
) -> Result<Locked> {
    let query = sqlx::query!(
        r#"select r as "request!: RequestRow", u as "run!: RunRow", 'runner:' || u.worker as runner
           from run u join request r on r.id = u.request
           where u.id = $1 and u.token = $2 and (u.worker is not null or u.ended_at is not null)
           for no key update of r, u"#,
        fence.run.0,
        fence.token
    );
    let row = query.fetch_optional(tx).await.map_err(sql("check a lease"))?;
    let row = row.ok_or(LedgerError::Fenced(fence.run))?;
    let request = row
        .request
        .request(ledger)
        .ok_or_else(|| corrupt("continue a run", "Petrel did not sign its request"))?;
    Ok(match row.runner {
        Some(runner) => Locked::Held {
            run: row.run.run(ledger).ok_or_else(|| corrupt("continue a run", "its phase is invalid"))?,
            request,
            runner,
        },
        None => Locked::Ended(request),
    })
}
