//! The handle to the database, and its pool of connections.

use super::address::parse_url;
use super::background::{BackgroundConnection, SharedPoll};
use super::{agenda, health, keepalive, notify};
use crate::replicas::renewal::Renewals;
use crate::requests::outline_cache;
use crate::{Conversion, Converter, LedgerError, Rates, Result, schema, sql};
use model::Keys;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection, PgConnection, PgPool};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use uuid::Uuid;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A handle to the database. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Ledger {
    pub(crate) pool: PgPool,
    pub(crate) keys: Keys,
    /// Rows that this process ignores as forged or unreadable. See [`Ledger::forged_rows`].
    pub(crate) ignored: Arc<Mutex<BTreeMap<String, String>>>,
    /// Counts refused messages of unknown identities.
    pub(crate) unknown_identities: Arc<Rates>,
    pub(crate) waker: notify::Waker,
    pub(crate) background: BackgroundConnection,
    pub(crate) agenda: SharedPoll<agenda::Agenda>,
    pub(crate) renewals: Renewals,
    /// Notified when a connection returns to the pool, and so after each write of this process.
    pub(crate) pool_used: Arc<Notify>,
    /// Limits how many callers wait for the lock of a cluster, because each waiting caller occupies
    /// a connection of the pool.
    pub(crate) cluster_lock_permits: Arc<Semaphore>,
    /// Limits how many callers hold a [`LogMemory`], because each needs a second connection.
    pub(crate) log_memory_permits: Arc<Semaphore>,
    pub(crate) outlines: Arc<tokio::sync::Mutex<outline_cache::OutlineCache>>,
}

/// How to connect to the database.
#[derive(Clone, Debug)]
pub struct ConnectSettings {
    /// Examples: `postgres://host/petrel` or `postgres:///petrel?host=/socket/path&user=petrel`.
    pub url: String,
    /// Maximum number of connections.
    pub connections: u32,
    pub keys: Keys,
}

impl Ledger {
    /// Connects, and checks that the schema has the right version. Does not migrate it.
    pub async fn connect(settings: &ConnectSettings) -> Result<Ledger> {
        let pool_used = Arc::<Notify>::default();
        let pool = open_pool(settings, pool_used.clone()).await.map_err(sql("connect to the database"))?;
        schema::check(&pool).await?;
        let quarter_of_pool = (settings.connections as usize / 4).max(1);
        let background = BackgroundConnection::beside(&pool);
        Ok(Ledger {
            agenda: agenda::start(background.clone()),
            renewals: Renewals::start(background.clone()),
            background,
            pool_used,
            waker: notify::Waker::start(pool.clone()),
            pool,
            keys: settings.keys.clone(),
            ignored: Arc::default(),
            unknown_identities: Arc::default(),
            cluster_lock_permits: Arc::new(Semaphore::new(quarter_of_pool)),
            log_memory_permits: Arc::new(Semaphore::new(quarter_of_pool)),
            outlines: Arc::default(),
        })
    }

    /// Migrates the schema as its owner, and grants the serving role the permissions that it needs.
    /// Several processes may call this at the same time. Changes nothing and returns
    /// [`LedgerError::OldFormat`] if the database needs [`Ledger::convert`].
    pub async fn migrate(owner_url: &str, serving_role: &str) -> Result<()> {
        schema::migrate(owner_url, serving_role, None).await.map(drop)
    }

    /// Like [`Ledger::migrate`], and converts the rows of an older stored format. Returns `None` if
    /// the database had the present format.
    pub async fn convert(
        owner_url: &str,
        serving_role: &str,
        converter: &Converter<'_>,
    ) -> Result<Option<Conversion>> {
        schema::migrate(owner_url, serving_role, Some(converter)).await
    }

    /// Returns the keys that sign and encrypt stored rows.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Closes all connections, including those of clones.
    pub async fn close(self) {
        self.pool.close().await;
        self.background.close().await;
    }

    /// Returns the server's version. Fails if the database does not answer, is read-only, or does
    /// not finish commits. Writes nothing, so it does not notice a full disk: see
    /// [`disk_full_errors`].
    pub async fn ping(&self) -> Result<String> {
        // Refer to a table, so that the check also fails if the schema is missing.
        let query = sqlx::query!(
            r#"select current_setting('server_version') as "version!",
                 current_setting('transaction_read_only')::bool as "is_read_only!",
                 -- One slow statement can be writing its log right now. A stuck disk stops several.
                 (select count(*) filter (where wait_event = 'SyncRep') > 0 or count(*) > 1
                  from pg_stat_activity where datname = current_database()
                     and wait_event in ('SyncRep', 'WALWrite', 'WALSync')
                     and query_start < now() - interval '10 seconds') as "has_stuck_commits!"
             where not exists (select from lease where false)"#
        );
        let server = query.fetch_one(&self.pool).await.map_err(sql("ping the database"))?;
        if server.is_read_only {
            return Err(LedgerError::ReadOnly);
        }
        if server.has_stuck_commits { Err(LedgerError::StuckCommits) } else { Ok(server.version) }
    }
}

const GENERIC_PLANS: &str = "force_generic_plan";

/// Creates a pool whose connections pass the relay of [`keepalive`], if they use TCP.
async fn open_pool(settings: &ConnectSettings, used: Arc<Notify>) -> sqlx::Result<PgPool> {
    let mut options = with_session_settings(parse_url(&settings.url)?);
    check_connection(&options).await?;
    let relay = keepalive::Relay::open(&mut options)?;
    let pool = PgPoolOptions::new()
        .max_connections(settings.connections)
        .acquire_timeout(CONNECT_TIMEOUT)
        .after_connect(|connection, _| Box::pin(prepare_session(connection)))
        .test_before_acquire(false)
        .before_acquire(|connection, meta| Box::pin(health::is_reusable(connection, meta.age, meta.idle_for)))
        .after_release(move |_, _| {
            used.notify_one();
            Box::pin(async { Ok(true) })
        })
        .connect_lazy_with(options);
    if let Some(relay) = relay {
        let mut closed = pool.close_event();
        tokio::spawn(async move { closed.do_until(relay.serve()).await });
    }
    Ok(pool)
}

/// Prepares a connection of the pool. Migrations and `audit verify` open their own connections.
///
/// Limits the time of each statement, so that a bad query plan stops no worker for long. This is a
/// statement and no startup parameter, because poolers drop or refuse such parameters.
///
/// Also overrides a weak `synchronous_commit` of the role, which everybody with its password can
/// set. A crash or a failover could otherwise lose votes and the records of steps.
async fn prepare_session(connection: &mut PgConnection) -> sqlx::Result<()> {
    let statements = "set statement_timeout = '30s';
        select set_config(name, 'on', false) from pg_settings
        where name = 'synchronous_commit' and source in ('user', 'database user') and setting <> 'remote_apply'";
    sqlx::Executor::execute(connection, statements).await.map(drop)
}

/// Connects once without a pool, because a pool hides the reason of a failure. Also checks that the
/// settings of [`with_session_settings`] reach the server.
async fn check_connection(options: &PgConnectOptions) -> sqlx::Result<()> {
    let check = async {
        let mut connection = PgConnection::connect_with(options).await?;
        let mode: String = sqlx::query_scalar("show plan_cache_mode").fetch_one(&mut connection).await?;
        connection.close().await?;
        if mode == GENERIC_PLANS {
            return Ok(());
        }
        let why =
            "a pooler such as PgBouncer drops Petrel's session settings; connect directly to PostgreSQL";
        Err(sqlx::Error::Configuration(why.into()))
    };
    let checked = tokio::time::timeout(CONNECT_TIMEOUT, check).await;
    checked.unwrap_or_else(|_| Err(sqlx::Error::Io(std::io::ErrorKind::TimedOut.into())))
}

/// Adds the Postgres settings that every connection of this process uses.
fn with_session_settings(options: PgConnectOptions) -> PgConnectOptions {
    options
        // Keep all statements prepared, also those of filtered lists.
        .statement_cache_capacity(512)
        // The name of this process in `pg_stat_activity`. Other replicas use it to see whether
        // the process still holds its leases.
        .application_name(&format!("petrel-{}-{}", std::process::id(), Uuid::new_v4().simple()))
        // A statement after a lock must see all earlier commits, whatever the role's settings say.
        .options([("default_transaction_isolation", "read committed")])
        // Release the locks of a replica that has disappeared.
        .options([("idle_in_transaction_session_timeout", "30s")])
        // End sessions that a proxy keeps open after this process has given up on them. The pool
        // replaces a connection that was idle for this long before it uses it.
        .options([("idle_session_timeout", "2min")])
        // End the sessions of a replica whose machine has disappeared.
        .options([
            ("tcp_keepalives_idle", "15"),
            ("tcp_keepalives_interval", "5"),
            ("tcp_keepalives_count", "3"),
            // Also end a session whose sent data stays unacknowledged, because keepalives do
            // not detect this case. The value is in milliseconds.
            ("tcp_user_timeout", "30000"),
        ])
        // Use generic plans: statements find rows by key, so planning each call would take
        // longer than running it. The generic plan assumes that a bound `LIMIT` selects 10 % of
        // a table, so some long lists write their limit into the text of the statement.
        .options([("plan_cache_mode", GENERIC_PLANS)])
        // Ignore other schemas, in which an attacker could imitate tables.
        .options([("search_path", "public")])
        // Avoid sequential scans. Generic plans are cached, so a scan that was chosen for a
        // small table would stay in use after the table has grown.
        .options([("enable_seqscan", "off")])
        // JIT compilation would take longer than running these queries.
        .options([("jit", "off")])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_that_has_lost_its_settings_is_refused() {
        let (url, _) = crate::private::test_database("lost_settings").await.unwrap();
        let error = check_connection(&parse_url(&url).unwrap()).await.unwrap_err();
        assert!(error.to_string().contains("connect directly"), "{error}");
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
        let (url, _) = crate::private::test_database("durable_commits").await.unwrap();
        let attacker = PgPool::connect(&url).await.unwrap();
        let alter = async |change: &str| {
            let statement = format!(
                "do $$ begin execute format('alter role petrel in database %I {change}', current_database()); end $$"
            );
            sqlx::raw_sql(sqlx::AssertSqlSafe(statement)).execute(&attacker).await.unwrap();
        };
        alter("set synchronous_commit = local").await;
        let settings = ConnectSettings { url, connections: 1, keys: model::examples::test_keys() };
        let pool = open_pool(&settings, Arc::default()).await.unwrap();
        let setting: String = sqlx::query_scalar("show synchronous_commit").fetch_one(&pool).await.unwrap();
        alter("reset all").await;
        assert_eq!(setting, "on");
    }
}
