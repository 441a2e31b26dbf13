//! The handle to the database.

use super::background::{BackgroundConnection, SharedPoll};
use super::pool::Pool;
use super::server::Server;
use super::{agenda, notify};
use crate::replicas::renewal::Renewals;
use crate::requests::outline_cache;
use crate::{Conversion, Converter, LedgerError, Rates, Result, schema, sql};
use clock::Clock;
use jiff::Timestamp;
use model::Keys;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;

/// A handle to the database. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Ledger {
    pub(crate) pool: Pool,
    pub(crate) keys: Keys,
    pub(crate) clock: Clock,
    /// Rows that this process ignores as forged or unreadable. See [`Ledger::forged_rows`].
    pub(crate) ignored: Arc<Mutex<BTreeMap<String, String>>>,
    /// Counts refused messages of unknown identities.
    pub(crate) unknown_identities: Arc<Rates>,
    pub(crate) waker: notify::Waker,
    pub(crate) background: BackgroundConnection,
    pub(crate) agenda: SharedPoll<agenda::Agenda>,
    pub(crate) renewals: Renewals,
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
        Ledger::connect_with(settings, Clock::system()).await
    }

    /// Like [`Ledger::connect`], with a clock that others share.
    pub async fn connect_with(settings: &ConnectSettings, clock: Clock) -> Result<Ledger> {
        let server = Server::find(&settings.url).await.map_err(sql("connect to the database"))?;
        let pool = Pool::new(server, settings.connections);
        schema::check(&pool).await?;
        let quarter_of_pool = (settings.connections as usize / 4).max(1);
        let background = BackgroundConnection::beside(&pool);
        Ok(Ledger {
            agenda: agenda::start(background.clone(), clock.clone()),
            renewals: Renewals::start(background.clone()),
            background,
            waker: notify::Waker::start(pool.clone()),
            pool,
            clock,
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

    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    pub fn now(&self) -> Timestamp {
        self.clock.now()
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
