//! Tests of migrations while replicas of the last release are still running.

use crate::migration::{TABLES, columns, fill};
use crate::support::*;
use ledger::Ledger;
use sqlx::{AssertSqlSafe, Executor, PgPool, migrate::Migrator};
use std::path::Path;

/// The newest migration of the last release.
const RELEASED: &str = include_str!("../../migrations/released");

/// Creates a database with the schema of an earlier version. A second schema, `filled`, has the
/// newest version and example rows.
async fn earlier(version: i64) -> (PgPool, String) {
    let (ledger, owner_url) = fresh("upgrade").await;
    fill(&ledger).await;
    ledger.close().await;
    let pool = owner(&owner_url).await;
    pool.execute("alter schema public rename to filled; create schema public").await.unwrap();
    let migrations = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../migrations"));
    Migrator::new(migrations).await.unwrap().run_to(version, &pool).await.unwrap();
    (pool, owner_url)
}

/// Lists what the last release can use: columns with their types, and functions with their results.
/// Also lists the file of each table, which changes if a migration rewrites the table.
async fn catalogue(pool: &PgPool) -> Vec<String> {
    let query = sqlx::query_scalar(
        "select format('column %s.%s %s', relname, attname, format_type(atttypid, atttypmod))
                || case when attnotnull then ' not null' else '' end
         from pg_attribute join pg_class c on c.oid = attrelid
         where relnamespace = 'public'::regnamespace and relkind in ('r', 'p') and attnum > 0 and not attisdropped
         union all
         select format('function %s(%s) %s', proname, pg_get_function_identity_arguments(oid), pg_get_function_result(oid))
         from pg_proc where pronamespace = 'public'::regnamespace and prorettype <> 'trigger'::regtype
         union all
         select format('file of %s %s', relname, relfilenode)
         from pg_class where relnamespace = 'public'::regnamespace and relkind = 'r'
         order by 1",
    );
    query.fetch_all(pool).await.unwrap()
}

#[tokio::test]
async fn new_migrations_let_the_released_version_read_and_write() {
    let (pool, owner_url) = earlier(RELEASED.trim().parse().expect("the number of a migration")).await;
    let released = catalogue(&pool).await;
    let mut written = Vec::new();
    for table in TABLES {
        written.push((table, columns(&pool, "public", table).await.join(", ")));
    }
    Ledger::migrate(&owner_url, "petrel").await.unwrap();
    let newest = catalogue(&pool).await;
    let lost: Vec<_> = released.iter().filter(|one| !newest.contains(one)).collect();
    assert!(
        lost.is_empty(),
        "Replicas of the released version still use this. Remove or change it after the next release: {lost:#?}"
    );
    // The inserts of the last release leave new columns out. Such inserts must still work.
    for (table, columns) in written {
        let copy = format!(
            "alter table public.{table} disable trigger user;
             insert into public.{table} ({columns}) overriding system value select {columns} from filled.{table}"
        );
        let copied = pool.execute(AssertSqlSafe(copy)).await;
        copied.unwrap_or_else(|error| panic!("the released version cannot write to {table}: {error}"));
    }
}

#[tokio::test]
async fn a_migration_that_waits_for_a_backup_blocks_nobody() {
    // The next migration after this version changes the table `request`.
    let (pool, owner_url) = earlier(25).await;
    let mut backup = pool.begin().await.unwrap();
    backup.execute("select from request").await.unwrap();
    let runtime = tokio::runtime::Handle::current();
    let migration =
        tokio::task::spawn_blocking(move || runtime.block_on(Ledger::migrate(&owner_url, "petrel")));
    eventually("the migration to wait for the table", async || {
        let waits =
            "select exists (select from pg_locks where relation = 'request'::regclass and not granted)";
        sqlx::query_scalar::<_, bool>(waits).fetch_one(&pool).await.unwrap()
    })
    .await;
    let others = tokio::time::timeout(PATIENCE, pool.execute("select from request")).await;
    others.expect("the migration stops waiting for the lock").unwrap();
    assert!(!migration.is_finished());
    backup.rollback().await.unwrap();
    migration.await.unwrap().unwrap();
}
