//! One PostgreSQL server for all tests, with a new database for each test.

use super::error::{PrivateError, file};
use super::place::open_lock;
use super::{OWNER, PrivatePostgres, SERVING};
use crate::{Keys, Ledger};
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection};
use std::io;
use std::path::{Path, PathBuf};

/// How long an unused test database is kept.
const TEST_DATABASE_LASTS_S: u64 = 15 * 60;

/// Options that make the tests' server fast. It may lose data if the machine crashes.
const FAST: &str = "-c fsync=off -c synchronous_commit=off -c full_page_writes=off";

/// The directory of the tests' server. `PETREL_TEST_POSTGRES` overrides the default.
pub fn test_dir() -> PathBuf {
    std::env::var_os("PETREL_TEST_POSTGRES")
        .map_or_else(|| std::env::temp_dir().join("petrel-test-postgres"), PathBuf::from)
}

pub fn test_keys() -> Keys {
    Keys::parse(TEST_KEY).expect("a key")
}

/// The key file that all tests use.
pub const TEST_KEY: &str = "7e577e577e577e577e577e577e577e577e577e577e577e577e577e577e577e57";

/// Returns the tables that contain this text, also as hexadecimal bytes. Tests use this to search
/// for secrets. `url` must be the owner's.
pub async fn tables_with(url: &str, text: &str) -> Vec<String> {
    let mut owner = PgConnection::connect(url).await.expect("connect as the owner");
    let query =
        sqlx::query_scalar("select tablename::text from pg_tables where schemaname = 'public' order by 1");
    let tables: Vec<String> = query.fetch_all(&mut owner).await.expect("the tables");
    assert!(tables.len() > 20, "{tables:?}");
    let mut found = Vec::new();
    for table in tables {
        let query = format!(
            "select exists (select from {table} t where position($1 in t::text) > 0 or position($2 in t::text) > 0)"
        );
        let query = sqlx::query_scalar(AssertSqlSafe(query)).bind(text).bind(hex::encode(text));
        let has: bool = query.fetch_one(&mut owner).await.expect("an answer");
        if has {
            found.push(table);
        }
    }
    found
}

impl PrivatePostgres {
    /// Connects to the shared server, and starts it if necessary. Nothing stops the server. Create
    /// databases with [`PrivatePostgres::database`].
    pub async fn join(dir: &Path) -> Result<PrivatePostgres, PrivateError> {
        let lock = open_lock(dir)?;
        let lock = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock))
            .await
            .map_err(io::Error::other)
            .flatten()
            .map_err(file("lock", dir))?;
        let server = PrivatePostgres::prepare(dir).await?;
        server.up(FAST).await?;
        server.drop_old_test_databases().await?;
        drop(lock);
        Ok(server)
    }

    /// Creates a migrated database with a unique name. Returns the URL for the serving role, and
    /// the URL for the owner.
    pub async fn database(&self, name: &str) -> Result<(String, String), PrivateError> {
        let template = self.template().await?;
        let name: String =
            name.chars().filter(|c| c.is_ascii_alphanumeric()).take(30).collect::<String>().to_lowercase();
        let unique = uuid::Uuid::new_v4().simple().to_string();
        let name = format!("test_{}_{name}_{}", jiff::Timestamp::now().as_second(), &unique[..8]);
        let mut admin = self.admin("postgres").await?;
        admin
            .execute(AssertSqlSafe(format!("create database {name} template {template} owner {OWNER}")))
            .await?;
        admin.close().await?;
        Ok((self.url_of(&name, SERVING), self.url_of(&name, OWNER)))
    }

    /// Returns the name of a migrated template database. It is created once for each schema
    /// version.
    async fn template(&self) -> Result<String, PrivateError> {
        let template = format!("petrel_template_{}", crate::schema_hash());
        let known = "SELECT 1 FROM pg_database WHERE datname = $1";
        let mut admin = self.admin("postgres").await?;
        if sqlx::query(known).bind(&template).fetch_optional(&mut admin).await?.is_none() {
            sqlx::query("SELECT pg_advisory_lock(hashtext('petrel_template'))").execute(&mut admin).await?;
            if sqlx::query(known).bind(&template).fetch_optional(&mut admin).await?.is_none() {
                let making = format!("{template}_making");
                admin
                    .execute(AssertSqlSafe(format!("DROP DATABASE IF EXISTS {making} WITH (FORCE)")))
                    .await?;
                admin.execute(AssertSqlSafe(format!("CREATE DATABASE {making} OWNER {OWNER}"))).await?;
                Ledger::migrate(&self.url_of(&making, OWNER), SERVING).await?;
                // PostgreSQL cannot copy a template while somebody is connected to it.
                admin
                    .execute(AssertSqlSafe(format!("ALTER DATABASE {making} ALLOW_CONNECTIONS false")))
                    .await?;
                admin.execute(AssertSqlSafe(format!("ALTER DATABASE {making} RENAME TO {template}"))).await?;
            }
        }
        admin.close().await?;
        Ok(template)
    }

    /// Deletes old test databases. Tests cannot be relied on to clean up, because they may be
    /// killed.
    async fn drop_old_test_databases(&self) -> Result<(), PrivateError> {
        let mut admin = self.admin("postgres").await?;
        let query = sqlx::query_as(
            "SELECT datname::text FROM pg_database d
             WHERE datname ~ '^test_[0-9]+_'
               AND split_part(datname, '_', 2)::bigint < extract(epoch FROM now()) - $1
               AND NOT EXISTS (SELECT FROM pg_stat_activity a WHERE a.datid = d.oid)
             LIMIT 1",
        )
        .bind(TEST_DATABASE_LASTS_S as i64);
        let old: Vec<(String,)> = query.fetch_all(&mut admin).await?;
        for (name,) in old {
            admin.execute(AssertSqlSafe(format!("DROP DATABASE IF EXISTS {name}"))).await?;
        }
        admin.close().await?;
        Ok(())
    }
}
