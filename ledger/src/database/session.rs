//! Opens sessions with Petrel's settings, directly or through a pooler such as PgBouncer.

use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection, Executor, PgConnection, Row};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of each session of a replica. They are statements, because poolers drop or refuse
/// startup parameters.
pub(super) const SETTINGS: &str = concat!(
    // Ignore other schemas, in which an attacker could imitate tables.
    "set search_path = public;",
    // A statement after a lock must see all earlier commits, whatever the role's settings say.
    "set default_transaction_isolation = 'read committed';",
    // Write floats without rounding them.
    "set extra_float_digits = 2;",
    // Release the locks of a replica that has disappeared.
    "set idle_in_transaction_session_timeout = '30s';",
    // End sessions that a proxy keeps open after this process has given up on them. The pool
    // replaces a connection that was idle for this long before it uses it.
    "set idle_session_timeout = '2min';",
    // End the sessions of a replica whose machine has disappeared.
    "set tcp_keepalives_idle = 15;",
    "set tcp_keepalives_interval = 5;",
    "set tcp_keepalives_count = 3;",
    // Also end a session whose sent data stays unacknowledged, which keepalives do not detect.
    "set tcp_user_timeout = '30s';",
    // Statements find rows by key, so planning each call would take longer than running it. The
    // generic plan assumes that a bound LIMIT selects 10 % of a table, so some long lists write
    // their limit into the text of the statement.
    "set plan_cache_mode = force_generic_plan;",
    // Generic plans are cached, so a scan that was chosen for a small table would stay in use
    // after the table has grown.
    "set enable_seqscan = off;",
    // JIT compilation would take longer than running these queries.
    "set jit = off;",
);

/// Opens a connection with the [`SETTINGS`].
pub(super) async fn open(options: &PgConnectOptions) -> sqlx::Result<PgConnection> {
    open_with(options, SETTINGS).await
}

async fn open_with(options: &PgConnectOptions, statements: &'static str) -> sqlx::Result<PgConnection> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let connected = timeout_at(deadline, PgConnection::connect_with(options)).await;
    let mut connection = connected.map_err(|_| io::Error::from(ErrorKind::TimedOut))??;
    timeout_at(deadline, connection.execute(statements)).await.map_err(|_| no_session())??;
    Ok(connection)
}

/// A pooler accepts a login at once, and holds the first statement until it has a free connection.
fn no_session() -> io::Error {
    let why = "the server accepts the login but answers no statement; if it is a pooler, its database \
               may be down, or its pool_size may be too small";
    io::Error::new(ErrorKind::TimedOut, why)
}

/// Fails if a pooler moves a connection between sessions, or gives two connections the same one.
/// Settings, `LISTEN`, prepared statements and the lock of a migration all belong to a session.
pub(super) async fn ensure_own_sessions(options: &PgConnectOptions) -> sqlx::Result<()> {
    let mut first = open_with(options, "select").await?;
    let mut second = open_with(options, "select").await?;
    let compare = async {
        let own = process(&mut first).await?;
        // A pooler that reuses its last session gives it to this transaction.
        second.execute("begin").await?;
        let mut is_own = process(&mut second).await? != own && process(&mut first).await? == own;
        second.execute("rollback").await?;
        // A pooler that takes its sessions in turns gives two statements different ones.
        for _ in 0..2 {
            is_own &= process(&mut first).await? == own;
        }
        Ok::<bool, sqlx::Error>(is_own)
    };
    let is_own = timeout(CONNECT_TIMEOUT, compare).await.map_err(|_| no_session())??;
    first.close().await?;
    second.close().await?;
    let why = "the server is a pooler that pools by transaction, but Petrel needs sessions for its settings, \
               locks and notifications; set pool_mode = session for Petrel's database, or connect directly";
    if is_own { Ok(()) } else { Err(sqlx::Error::Configuration(why.into())) }
}

/// Returns the id of the server's process. Prepares no statement, which would stay in the session.
async fn process(connection: &mut PgConnection) -> sqlx::Result<i32> {
    connection.fetch_one("select pg_catalog.pg_backend_pid()").await?.try_get(0)
}
