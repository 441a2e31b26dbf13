//! The pool of connections.
//!
//! The pool of sqlx pings the server after each use, which doubles the round trips. It also takes
//! its connections in turns, so each of them prepares each statement. This pool pings only after an
//! error or an interruption, and prefers the connection that was used last.
//!
//! Behind a pooler, all replicas share a few connections: 20 by default with PgBouncer. So the pool
//! soon closes those that a burst has opened, and gets along with fewer than it may open.

use super::connection::{DbConnection, State};
use super::server::Server;
use super::session::CONNECT_TIMEOUT;
use async_stream::try_stream;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use sqlx::postgres::{PgQueryResult, PgRow, PgStatement, PgTypeInfo};
use sqlx::{Describe, Either, Execute, Executor, Postgres, SqlStr};
use std::io::ErrorKind;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How often the pool tests a connection. A test before each use would cost a round trip.
const TEST_EVERY: Duration = Duration::from_secs(5);
const TEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than `idle_session_timeout`, after which the server ends a session.
const MAX_IDLE: Duration = Duration::from_secs(100);
/// A new connection frees the server's caches, and follows a new address of its name.
const MAX_AGE: Duration = Duration::from_mins(30);
/// The number of idle connections that stay open after [`SURPLUS_IDLE`].
const KEPT: usize = 3;
const SURPLUS_IDLE: Duration = Duration::from_secs(2);
/// If a new connection takes longer, the caller also accepts one that has become idle.
const SLOW_OPEN: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(200);
/// "Too many connections", and "the database system is starting up".
const TRY_LATER: [&str; 2] = ["53300", "57P03"];

/// Cheap to clone. `&Pool` runs single statements.
#[derive(Clone, Debug)]
pub(crate) struct Pool(Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub server: Arc<Server>,
    pub closed: CancellationToken,
    /// Notified when a connection returns, and so after each write of this process.
    pub used: Arc<Notify>,
    size: u32,
    /// Each connection in use holds a place. A new one opens only if none is idle.
    places: Arc<Semaphore>,
    idle: Mutex<Vec<Member>>,
}

#[derive(Debug)]
struct Member {
    connection: DbConnection,
    opened_at: Instant,
    tested_at: Instant,
    used_at: Instant,
}

/// A connection that returns to its pool when it is dropped.
#[derive(Debug)]
pub(crate) struct PooledConnection {
    /// `None` only while it is dropped.
    held: Option<(Member, OwnedSemaphorePermit)>,
    pool: Pool,
    /// True if a transaction may be open. The pool then rolls it back.
    pub(super) is_in_transaction: bool,
}

impl Deref for Pool {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Pool {
    pub fn new(server: Server, size: u32) -> Pool {
        let shared = Arc::new(Shared {
            server: Arc::new(server),
            closed: CancellationToken::new(),
            used: Arc::default(),
            size,
            places: Arc::new(Semaphore::new(size as usize)),
            idle: Mutex::default(),
        });
        tokio::spawn(close_surplus(Arc::downgrade(&shared)));
        Pool(shared)
    }

    /// The caller may drop this future at any time. The box keeps the futures of callers small.
    pub fn acquire(&self) -> BoxFuture<'_, sqlx::Result<PooledConnection>> {
        Box::pin(async {
            let mut refusal = None;
            let taken = timeout(CONNECT_TIMEOUT, self.take(&mut refusal)).await;
            taken.unwrap_or_else(|_| Err(refusal.unwrap_or(sqlx::Error::PoolTimedOut)))
        })
    }

    async fn take(&self, refusal: &mut Option<sqlx::Error>) -> sqlx::Result<PooledConnection> {
        let place = self.places.clone().acquire_owned().await;
        let place = place.ok().filter(|_| !self.closed.is_cancelled()).ok_or(sqlx::Error::PoolClosed)?;
        let member = match self.reuse().await {
            Some(member) => member,
            None => Box::pin(self.open_or_reuse(refusal)).await?,
        };
        Ok(PooledConnection { held: Some((member, place)), pool: self.clone(), is_in_transaction: false })
    }

    /// Waits for the connections in use, and closes all.
    pub async fn close(&self) {
        self.closed.cancel();
        let _all = self.places.acquire_many(self.size).await;
        let idle = std::mem::take(&mut *self.idle());
        for member in idle {
            member.connection.close().await;
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Member>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an idle connection. Replaces a read-only one, because it can stay read-only after the
    /// database is writable again.
    async fn reuse(&self) -> Option<Member> {
        let (now, mut member) = (Instant::now(), self.idle().pop()?);
        if now - member.tested_at < TEST_EVERY {
            return Some(member);
        }
        let is_fresh = |one: &Member| now - one.tested_at < MAX_IDLE && now - one.opened_at < MAX_AGE;
        self.idle().retain(is_fresh);
        if !is_fresh(&member) {
            return Box::pin(self.reuse()).await;
        }
        let query = sqlx::query_scalar("select not current_setting('transaction_read_only')::bool");
        let tested = timeout(TEST_TIMEOUT, Box::pin(query.fetch_one(&mut member.connection))).await;
        if matches!(tested, Ok(Ok(true))) {
            return Some(Member { tested_at: now, ..member });
        }
        // The others lead to the same server.
        self.idle().clear();
        None
    }

    async fn open_or_reuse(&self, refusal: &mut Option<sqlx::Error>) -> sqlx::Result<Member> {
        let returned = async {
            sleep(SLOW_OPEN).await;
            loop {
                match self.reuse().await {
                    Some(member) => return member,
                    None => sleep(RETRY).await,
                }
            }
        };
        tokio::select! {
            opened = self.open(refusal) => opened,
            member = returned => Ok(member),
        }
    }

    /// Opens a connection. Waits for a server that restarts, and meanwhile notes its `refusal`.
    async fn open(&self, refusal: &mut Option<sqlx::Error>) -> sqlx::Result<Member> {
        let mut connection = loop {
            match DbConnection::open(&self.server).await {
                Err(error) if may_accept_soon(&error) => *refusal = Some(error),
                opened => break opened?,
            }
            sleep(RETRY).await;
        };
        prepare_session(&mut connection).await?;
        let now = Instant::now();
        Ok(Member { connection, opened_at: now, tested_at: now, used_at: now })
    }

    fn put_back(&self, member: Member, _place: OwnedSemaphorePermit) {
        self.idle().push(Member { used_at: Instant::now(), ..member });
        self.used.notify_one();
    }

    /// Ends what a caller has left behind, and puts the connection back if it still works.
    async fn recover(self, (mut member, place): (Member, OwnedSemaphorePermit), is_in_transaction: bool) {
        let connection = &mut member.connection;
        let recovered = match connection.state() {
            State::Broken => false,
            _ if is_in_transaction => connection.execute("ROLLBACK").await.is_ok(),
            _ => connection.settle().await.is_ok(),
        };
        if recovered {
            return self.put_back(member, place);
        }
        // After a restart or a failover, the idle connections are broken too.
        if connection.state() == State::Broken {
            self.idle().clear();
        }
        self.used.notify_one();
    }
}

/// Closes the idle connections beyond [`KEPT`], and shrinks the others, until the pool is dropped.
async fn close_surplus(pool: Weak<Shared>) {
    loop {
        sleep(SURPLUS_IDLE / 2).await;
        let Some(pool) = pool.upgrade().map(Pool) else { return };
        let surplus: Vec<Member> = {
            let mut idle = pool.idle();
            idle.iter_mut().for_each(|member| member.connection.shrink_buffers());
            let beyond = idle.len().saturating_sub(KEPT);
            idle.extract_if(..beyond, |member| member.used_at.elapsed() >= SURPLUS_IDLE).collect()
        };
        futures::future::join_all(surplus.into_iter().map(|member| member.connection.close())).await;
    }
}

fn may_accept_soon(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Io(error) => error.kind() == ErrorKind::ConnectionRefused,
        sqlx::Error::Database(error) => error.code().is_some_and(|code| TRY_LATER.contains(&&*code)),
        _ => false,
    }
}

/// Prepares a connection of the pool. Migrations and `audit verify` open their own connections.
///
/// Limits the time of each statement, so that a bad query plan stops no worker for long.
///
/// Also overrides a weak `synchronous_commit` of the role, which everybody with its password can
/// set. A crash or a failover could otherwise lose votes and the records of steps.
async fn prepare_session(connection: &mut DbConnection) -> sqlx::Result<()> {
    let statements = "set statement_timeout = '30s';
        select set_config(name, 'on', false) from pg_settings
        where name = 'synchronous_commit' and source in ('user', 'database user') and setting <> 'remote_apply'";
    connection.execute(statements).await.map(drop)
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let Some((member, place)) = self.held.take() else { return };
        if member.connection.state() == State::Ready && !self.is_in_transaction {
            self.pool.put_back(member, place);
        } else if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(self.pool.clone().recover((member, place), self.is_in_transaction));
        }
    }
}

impl Deref for PooledConnection {
    type Target = DbConnection;

    fn deref(&self) -> &DbConnection {
        &self.held.as_ref().expect("only `drop` takes the connection").0.connection
    }
}

impl DerefMut for PooledConnection {
    fn deref_mut(&mut self) -> &mut DbConnection {
        &mut self.held.as_mut().expect("only `drop` takes the connection").0.connection
    }
}

impl<'p> Executor<'p> for &'p Pool {
    type Database = Postgres;

    fn fetch_many<'e, 'q: 'e, E>(self, query: E) -> BoxStream<'e, sqlx::Result<Either<PgQueryResult, PgRow>>>
    where
        'p: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        Box::pin(try_stream! {
            let mut connection = self.acquire().await?;
            let mut rows = connection.fetch_many(query);
            while let Some(row) = rows.try_next().await? {
                yield row;
            }
        })
    }

    fn fetch_optional<'e, 'q: 'e, E>(self, query: E) -> BoxFuture<'e, sqlx::Result<Option<PgRow>>>
    where
        'p: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        Box::pin(async move { self.acquire().await?.fetch_optional(query).await })
    }

    fn prepare_with<'e>(
        self,
        sql: SqlStr,
        types: &'e [PgTypeInfo],
    ) -> BoxFuture<'e, sqlx::Result<PgStatement>>
    where
        'p: 'e,
    {
        Box::pin(async move { self.acquire().await?.prepare_with(sql, types).await })
    }

    fn describe<'e>(self, sql: SqlStr) -> BoxFuture<'e, sqlx::Result<Describe<Postgres>>>
    where
        'p: 'e,
    {
        Box::pin(async move { self.acquire().await?.describe(sql).await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::private::test_database;
    use crate::{ConnectSettings, Ledger, LedgerError, sql};
    use model::examples::test_keys;
    use sqlx::PgPool;

    async fn pool(name: &str, size: u32) -> (Pool, String) {
        let (url, _) = test_database(name).await.unwrap();
        (Pool::new(Server::find(&url).await.unwrap(), size), url)
    }

    async fn process(executor: impl Executor<'_, Database = Postgres>) -> sqlx::Result<i32> {
        sqlx::query_scalar("select pg_backend_pid()").fetch_one(executor).await
    }

    #[tokio::test]
    async fn the_connection_that_was_used_last_comes_first() {
        let (pool, _) = pool("pool_order", 2).await;
        let (first, mut second) = (pool.acquire().await.unwrap(), pool.acquire().await.unwrap());
        let last = process(&mut *second).await.unwrap();
        drop((first, second));
        assert_eq!([process(&pool).await.unwrap(), process(&pool).await.unwrap()], [last; 2]);
    }

    #[tokio::test]
    async fn a_connection_works_again_after_an_error_or_an_unread_answer() {
        let (pool, _) = pool("pool_recovery", 1).await;
        let before = process(&pool).await.unwrap();
        assert!(pool.execute("select 1 / 0").await.is_err());
        assert!(pool.fetch("select generate_series(1, 100000)").try_next().await.unwrap().is_some());
        assert_eq!(process(&pool).await.unwrap(), before);
    }

    #[tokio::test]
    async fn one_broken_connection_replaces_all_idle_ones() {
        let (pool, url) = pool("pool_restart", 3).await;
        drop(futures::try_join!(pool.acquire(), pool.acquire(), pool.acquire()).unwrap());
        let end = "select pg_terminate_backend(pid, 60000) from pg_stat_activity
                   where datname = current_database() and usename = user and pid <> pg_backend_pid()";
        PgPool::connect(&url).await.unwrap().execute(end).await.unwrap();
        // This fails, unless the pool has tested the connection first.
        let _ = process(&pool).await;
        drop(pool.places.acquire_many(3).await);
        assert!(pool.idle().len() < 2);
        process(&pool).await.unwrap();
    }

    #[tokio::test]
    async fn a_read_only_connection_is_reported_and_not_reused() {
        let (url, _) = test_database("read_only").await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 1, keys: test_keys() }).await.unwrap();
        ledger.pool.execute("set default_transaction_read_only = on").await.unwrap();
        ledger.pool.idle()[0].tested_at = Instant::now();
        assert!(matches!(ledger.ping().await, Err(LedgerError::ReadOnly)));
        ledger.pool.idle()[0].tested_at -= TEST_EVERY;
        ledger.ping().await.unwrap();
    }

    #[tokio::test]
    async fn statements_of_the_pool_have_a_timeout_and_are_retried_after_it() {
        let (ledger, _) = crate::testing::fresh("statement_timeout").await;
        let mut connection = ledger.pool.acquire().await.unwrap();
        let query =
            sqlx::query_as("select setting, source from pg_settings where name = 'statement_timeout'");
        let setting: (String, String) = query.fetch_one(&mut *connection).await.unwrap();
        assert_eq!(setting, ("30000".into(), "session".into()));
        sqlx::raw_sql("set statement_timeout = '200ms'").execute(&mut *connection).await.unwrap();
        let slow = sqlx::raw_sql("select pg_sleep(60)").execute(&mut *connection).await;
        assert!(slow.map_err(sql("wait")).unwrap_err().is_transient());
    }

    #[tokio::test]
    async fn the_serving_role_cannot_switch_off_durable_commits() {
        let (url, _) = test_database("durable_commits").await.unwrap();
        let attacker = PgPool::connect(&url).await.unwrap();
        let alter = async |change: &str| {
            let statement = format!(
                "do $$ begin execute format('alter role petrel in database %I {change}', current_database()); end $$"
            );
            sqlx::raw_sql(sqlx::AssertSqlSafe(statement)).execute(&attacker).await.unwrap();
        };
        alter("set synchronous_commit = local").await;
        let pool = Pool::new(Server::find(&url).await.unwrap(), 1);
        let setting: String = sqlx::query_scalar("show synchronous_commit").fetch_one(&pool).await.unwrap();
        alter("reset all").await;
        assert_eq!(setting, "on");
    }
}
