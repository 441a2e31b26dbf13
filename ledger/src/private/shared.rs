//! One PostgreSQL server for all tests, with an empty database for each test.
//!
//! Creating a database copies 660 files, which takes longer than most tests. So a test empties and
//! reuses the database of a process that has ended.

use super::error::{PrivateError, file};
use super::place::open_lock;
use super::{OWNER, PrivatePostgres, SERVING};
use crate::{Keys, Ledger};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection};
use std::io;
use std::path::PathBuf;

/// Options that make the tests' server fast. The server may lose data if the machine crashes.
/// Autovacuum is off, because it would change a database's [`FINGERPRINT`] and prevent its reuse.
const FAST: &str = "-c fsync=off -c synchronous_commit=off -c full_page_writes=off -c autovacuum=off \
                    -c wal_level=minimal -c max_wal_senders=0 -c shared_preload_libraries=plpgsql";

/// Hashes the schema, the permissions and the statistics of a database, and which tables are large.
/// Changed catalogue rows are detected by their `xmin`.
const FINGERPRINT: &str = "select sum(hashtext(part))::text from (
    select xmin::text || reltuples || (relkind = 'r' and pg_relation_size(oid) > 200000) as part
        from pg_class where relnamespace = 'public'::regnamespace and relname !~ '^_sqlx'
    union all select xmin::text from pg_attribute where attrelid >= 16384
    union all select xmin::text from pg_proc where oid >= 16384
    union all select oid::text || tgenabled::text from pg_trigger
    union all select xmin::text from pg_constraint
    union all select xmin::text from pg_namespace
    union all select xmin::text from _sqlx_migrations) parts";

/// Deletes all rows and restarts all sequences. `session_replication_role` switches triggers off,
/// but those of the audit log must be disabled separately.
const EMPTY: &str = "set session_replication_role = replica;
    alter table entry disable trigger entry_append_only;
    alter table seal disable trigger seal_append_only;
    do $$ declare one record; begin
        for one in select oid::regclass as name, relkind from pg_class
            where relnamespace = 'public'::regnamespace and relkind in ('r', 'S')
              and relname <> '_sqlx_migrations' and pg_relation_size(oid) > 0
        loop
            if one.relkind = 'S' then perform setval(one.name, 1, false);
            else execute format('delete from %s', one.name);
            end if;
        end loop;
    end $$;
    alter table entry enable always trigger entry_append_only;
    alter table seal enable always trigger seal_append_only";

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

/// Returns the tables that contain this text, in plain or hexadecimal form. Tests use this to
/// search for secrets. `url` must connect as the database's owner.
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

/// Calls [`PrivatePostgres::database`] on the server that all tests share. Starts that server if
/// necessary. Nothing stops it.
pub async fn test_database(name: &str) -> Result<(String, String), PrivateError> {
    let dir = test_dir();
    let lock = open_lock(&dir)?;
    let lock = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock))
        .await
        .map_err(io::Error::other)
        .flatten()
        .map_err(file("lock", &dir))?;
    let server = PrivatePostgres::prepare(&dir).await?;
    let admin = server.up(FAST).await?;
    drop(lock);
    server.provide(admin, name).await
}

impl PrivatePostgres {
    /// Provides an empty, migrated database for the lifetime of this process. Returns the URL for
    /// the serving role, and the URL for the owner.
    pub async fn database(&self, name: &str) -> Result<(String, String), PrivateError> {
        self.provide(self.admin("postgres").await?, name).await
    }

    async fn provide(&self, mut admin: PgConnection, name: &str) -> Result<(String, String), PrivateError> {
        let name: String =
            name.chars().filter(|c| c.is_ascii_alphanumeric()).take(30).collect::<String>().to_lowercase();
        let unique = uuid::Uuid::new_v4().simple().to_string();
        let name = format!("test_{}_{name}_{}", std::process::id(), &unique[..8]);
        let (template, fingerprint) = self.template(&mut admin).await?;
        if !self.reuse(&mut admin, &name, &fingerprint).await? {
            let create = format!("create database {name} template {template} owner {OWNER}");
            admin.execute(AssertSqlSafe(create)).await?;
        }
        admin.close().await?;
        Ok((self.url_of(&name, SERVING), self.url_of(&name, OWNER)))
    }

    /// Reuses the database of a test process that has ended: renames and empties it. Returns false
    /// if there is none. Drops databases whose fingerprint shows that a test has altered them.
    async fn reuse(
        &self,
        admin: &mut PgConnection,
        name: &str,
        fingerprint: &str,
    ) -> Result<bool, PrivateError> {
        let idle = sqlx::query_as(
            "select datname::text, split_part(datname, '_', 2)::int from pg_database d
             where datname ~ '^test_[0-9]{1,9}_'
               and not exists (select from pg_stat_activity a where a.datid = d.oid)",
        );
        let idle: Vec<(String, i32)> = idle.fetch_all(&mut *admin).await?;
        for (old, _) in idle.into_iter().filter(|(_, process)| has_ended(*process)) {
            // If several tests want the same database, only the first can rename it.
            if admin.execute(AssertSqlSafe(format!("alter database {old} rename to {name}"))).await.is_err() {
                continue;
            }
            let mut inside = self.admin(name).await?;
            let found = sqlx::query_scalar::<_, String>(FINGERPRINT).fetch_one(&mut inside).await;
            let is_empty =
                found.is_ok_and(|found| found == fingerprint) && inside.execute(EMPTY).await.is_ok();
            inside.close().await?;
            if is_empty {
                return Ok(true);
            }
            admin.execute(AssertSqlSafe(format!("drop database {name} with (force)"))).await?;
        }
        Ok(false)
    }

    /// Returns the name and the fingerprint of a migrated template database. It is created once for
    /// each schema version.
    async fn template(&self, admin: &mut PgConnection) -> Result<(String, String), PrivateError> {
        let template = format!("petrel_template_{}", crate::schema_hash());
        let known = || {
            let query = "select coalesce(shobj_description(oid, 'pg_database'), '') from pg_database where datname = $1";
            sqlx::query_scalar::<_, String>(query).bind(template.clone())
        };
        if let Some(fingerprint) = known().fetch_optional(&mut *admin).await? {
            return Ok((template, fingerprint));
        }
        admin.execute("select pg_advisory_lock(hashtext('petrel_template'))").await?;
        if known().fetch_optional(&mut *admin).await?.is_none() {
            let making = format!("{template}_making");
            admin.execute(AssertSqlSafe(format!("drop database if exists {making} with (force)"))).await?;
            admin.execute(AssertSqlSafe(format!("create database {making} owner {OWNER}"))).await?;
            Ledger::migrate(&self.url_of(&making, OWNER), SERVING).await?;
            let mut inside = self.admin(&making).await?;
            let fingerprint: String = sqlx::query_scalar(FINGERPRINT).fetch_one(&mut inside).await?;
            inside.close().await?;
            // PostgreSQL cannot copy a template while somebody is connected to it.
            let finish = format!(
                "comment on database {making} is '{fingerprint}';
                 alter database {making} allow_connections false;
                 alter database {making} rename to {template}"
            );
            admin.execute(AssertSqlSafe(finish)).await?;
        }
        admin.execute("select pg_advisory_unlock_all()").await?;
        let fingerprint = known().fetch_one(admin).await?;
        Ok((template, fingerprint))
    }
}

fn has_ended(process: i32) -> bool {
    Pid::from_raw(process).is_some_and(|process| test_kill_process(process) == Err(Errno::SRCH))
}
