//! Migrates the schema, and sets the permissions of the serving role.

use crate::convert::{Conversion, Converter, OldFormat, refuse_active_runs};
use crate::database::address::connect;
use crate::database::error::{LedgerError, Result, sql};
use crate::database::pool::Pool;
use sha2::{Digest as _, Sha256};
use sqlx::migrate::{MigrateError, Migrator};
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection, Executor, PgExecutor};
use std::time::Duration;
use tokio::time::{Instant, sleep};

static MIGRATIONS: Migrator = sqlx::migrate!("../migrations");

/// How long a migration keeps trying to lock its tables.
const LOCK_RETRY_LIMIT: Duration = Duration::from_secs(600);
const LOCK_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The rights of the serving role on each table and function. It can insert only the columns that
/// Petrel inserts, and delete only what `prune.rs` deletes. So an attacker with its password cannot
/// choose the id of a log entry, write a seal, or insert a run that already has a worker.
const GRANTS: &[(&str, &str)] = &[
    ("entry", "select, insert (at, kind, actor, request, body)"),
    ("seal", "select"),
    ("function seal_entries()", "execute"),
    ("lease", "select, insert (name, holder, process, epoch, until), update"),
    ("heartbeat", "select, insert (at), update (at, recovered_at)"),
    ("hold", "select, insert (since, evidence), delete"),
    ("gateway_session", "select, insert (application, session, bot, url, seq, signature), update, delete"),
    (
        "request",
        "select, insert (id, key, actor, person, room, line, why, ticket, action, parameters, cluster,
             namespace, kind, name, target, break_glass, dry_run, approval_reason, not_before, revision, plan,
             digest, decision, policy, state, note, failure, expires_at, created_at, updated_at,
             ask_signature, plan_signature, summary, is_temporary, has_callback, changes), update",
    ),
    ("related_request", "select, insert (request, other, relation)"),
    ("encrypted_plan", "select, insert (request, revision, key, plan)"),
    ("outdated_plan", "select, delete"),
    (
        "vote",
        "select, insert (request, revision, person, actor, groups, verdict, digest, reason, typed, at,
             signature)",
    ),
    (
        "run",
        "select, insert (id, request, revision, target, targets, urgent, phase, queued_at, start_by, approval, waits_for,
             waits_until, objects, digest), update",
    ),
    (
        "step",
        "select, insert (run, phase, index, state, intent, intended_at, signature, outcome, ended_at),
         update (state, intent, outcome, intended_at, ended_at, signature)",
    ),
    (
        "temporary_change",
        "select, insert (run, request, began_at, ends_at, way_back, ended_by, signature),
         update (began_at, ends_at, way_back, ended_by, ended_at, signature)",
    ),
    (
        "layered_object",
        "select, insert (cluster, object, namespace, requests, layers), update (requests, layers), delete",
    ),
    (
        "standing_plan",
        "select, insert (request, workload, cluster, began_at, terms, state, ended_at, signature),
         update (terms, state, ended_at, signature)",
    ),
    ("answer", "select, insert (request, question, person, actor, groups, choice, reason, at, signature)"),
    (
        "pull_request",
        "select, insert (request, repository, number, url, state, opened_at, due_at, signature, base),
         update (state, due_at, signature)",
    ),
    ("card", "select, insert (id, request, incident, content, key, is_summary), update, delete"),
    ("admission", "select, insert (card, room, incident, at, is_critical, is_posted, summary), update"),
    ("delivery", "select, insert (card, room, only_for, wanted), update, delete"),
    (
        "inbox",
        "select, insert (id, key, actor, room, event, reply_to, at, worker, process, due_at, signature),
         update (worker, token, process, due_at, handled_at, error), delete",
    ),
    (
        "room_message",
        "select, insert (key, room, author, only_for, text, card, card_id, request, token, guard, at, signature),
         update (card, request, token, edited_at, signature), delete",
    ),
    ("room_read", "select, insert (reader, room, message), update (message)"),
    ("notice", "select, insert (request, revision, kind, due_at), update, delete"),
    ("picture", "select, insert (id, alt, svg, png, at, guard), delete"),
    ("ended_session", "select, insert (id, expires_at), delete"),
    ("session", "select, insert (id, actor, groups, expires_at, token, signature), delete"),
    ("chart", "select, insert (id, person, archive, at), update (at), delete"),
    ("audit_position", "select, insert (receiver, seq, signature), update"),
    ("passkey_deletion", "select"),
    (
        "passkey",
        "select, insert (id, person, key, counter, added_at, signature), update (counter, signature)",
    ),
    ("unknown_identity", "select, insert (kind, actor, address, hour, count, first), update (count), delete"),
    (
        "link_offer",
        "select, insert (person, actor, room, key, code, expires_at, signature),
         update (actor, room, key, code, expires_at, used_by, used_at, signature)",
    ),
    (
        "identity",
        "select, insert (actor, person, by_actor, linked_at, signature),
         update (person, by_actor, linked_at, unlinked_at, signature)",
    ),
    ("link_attempt", "select, insert (actor, failures, since), update, delete"),
    ("event", "select, insert (key, at), delete"),
    ("event_waiting", "select, insert (intake, body, at, key, signature), delete"),
    (
        "alert",
        "select, insert (fingerprint, cluster, name, incident, is_active, settle_at, began_at, doc,
             signature, event, event_signature, at, severity, source),
         update (incident, is_active, settle_at, began_at, doc, event, at, signature, event_signature,
             severity, source), delete",
    ),
    (
        "incident",
        "select, insert (id, group_key, cluster, doc, handling, revision, signature, ended_at, opened_at,
             due_at, namespace, severity, began_at, taken_by),
         update (cause_key, doc, handling, request, request_state, ended_at, due_at, revision, signature, severity,
             began_at, taken_by)",
    ),
    ("incident_call", "select, insert (incident), update, delete"),
    (
        "investigation",
        "select, insert (key, incident, actor, room, asked_at, due_at, signature),
         update (due_at, tokens, cost, card), delete",
    ),
    ("silence", "select, insert (id, doc, until, signature)"),
    ("storm", "select, insert (cluster, doc, is_active, signature), update (doc, is_active, signature)"),
    ("breaker", "select, insert (rule, group_key, cluster, doc, blocked_at, revision, signature), update"),
    ("attempt", "select, insert (id, incident, rule, cluster, doc, at, signature), update"),
    ("drill", "select, insert (request, key, doc, ended_at)"),
    ("log_memory", "select, insert (intake, log, doc, at), update (doc, at), delete"),
    ("log_agent", "select, insert (cluster, node, at), update (at), delete"),
    ("log_messages", "select, insert (workload, doc, at), update (doc, at), delete"),
    ("inspected", "select, insert (cluster, check_name, doc, at), update (doc, at), delete"),
    (
        "accepted_finding",
        "select, insert (cluster, finding, doc, until, signature), update (doc, until, signature), delete",
    ),
    ("objective", "select, insert (cluster, name, doc, at, signature), update (doc, at, signature), delete"),
    (
        "known_object",
        "select, insert (cluster, kind, namespace, name, uid, owner, labels, images, details, digest,
             created_at, changed_at, gone_at),
         update (owner, labels, images, details, digest, changed_at, gone_at), delete",
    ),
    (
        "object_version",
        "select, insert (cluster, kind, namespace, name, number, at, manager, request, changes,
             changed_fields, config, approved, signature),
         update (accepted_by, accept_signature), delete",
    ),
    ("load_day", "select, insert (cluster, workload, day, samples), update (samples), delete"),
    ("load_period", "select, insert (cluster, since, until), update (since, until)"),
    ("load_summary", "select, insert (cluster, workload, since, until, doc), update (since, until, doc), delete"),
    ("release_history", "select, insert (cluster, uid, doc), update (doc)"),
    (
        "workload_watch",
        "select, insert (cluster, namespace, kind, name, began, changed_at, occasion, due_at),
         update (changed_at, occasion, due_at, progress), delete",
    ),
    ("watched_cluster", "select, insert (cluster, at, missing), update (at, missing)"),
    ("claim_user", "select, insert (cluster, namespace, claim, owner, until), update (owner, until), delete"),
    (
        "cluster_event",
        "select, insert (day, series, cluster, namespace, kind, name, family, reason, message, warning,
             times, first, last),
         update (times, first, last)",
    ),
    ("function rotate_cluster_events(integer)", "execute"),
    ("function prune_dry_runs(timestamptz, bigint)", "execute"),
];

fn known_versions() -> impl Iterator<Item = i64> {
    MIGRATIONS.iter().map(|migration| migration.version)
}

/// Returns the version of the newest migration.
fn needed_version() -> i64 {
    known_versions().max().unwrap_or(0)
}

/// Returns a hash that changes with every migration and every change of [`GRANTS`].
pub(crate) fn schema_hash() -> String {
    let mut hash = Sha256::new();
    for migration in MIGRATIONS.iter() {
        hash.update(&migration.checksum);
    }
    for (object, rights) in GRANTS {
        hash.update(format!("{object}:{rights};"));
    }
    hex::encode(&hash.finalize()[..8])
}

/// Fails unless the database has exactly the schema version that this program needs.
pub(crate) async fn check(pool: &Pool) -> Result<()> {
    let mut connection = pool.server.connect().await.map_err(sql("read the schema's version"))?;
    let applied = applied_versions(&mut connection).await?;
    let _ = connection.close().await;
    let (found, needed) = (schema_version(&applied), needed_version());
    if found == needed { Ok(()) } else { Err(LedgerError::Schema { found, needed }) }
}

/// Lists the migrations that the database has, oldest first.
async fn applied_versions(database: &mut PgConnection) -> Result<Vec<i64>> {
    let db_error = sql("read the schema's version");
    let query = sqlx::query_scalar("select to_regclass('_sqlx_migrations') is not null");
    let has_table: bool = query.fetch_one(&mut *database).await.map_err(db_error)?;
    if !has_table {
        return Ok(Vec::new());
    }
    let query = sqlx::query_scalar("select version from _sqlx_migrations where success order by version");
    query.fetch_all(database).await.map_err(db_error)
}

/// Returns the newest applied version, or the last version before a missing migration. A migration
/// can be missing although a later one was applied, after two Git branches are merged.
fn schema_version(applied: &[i64]) -> i64 {
    let is_complete = known_versions().all(|version| applied.contains(&version));
    let newest = if is_complete {
        applied.last().copied()
    } else {
        known_versions().take_while(|version| applied.contains(version)).last()
    };
    newest.unwrap_or(0)
}

/// Applies missing migrations, and replaces the rights of the serving role by [`GRANTS`]. Fails
/// before the first migration if the serving role could use it to gain the owner's rights.
pub(crate) async fn migrate(
    owner_url: &str,
    serving_role: &str,
    converter: Option<&Converter<'_>>,
) -> Result<Option<Conversion>> {
    let db_error = sql("migrate the database");
    let mut owner = connect_as_owner(owner_url, serving_role).await?;
    let deadline = Instant::now() + LOCK_RETRY_LIMIT;
    let conversion = loop {
        match upgrade(&mut owner, converter).await {
            Err(error) if error.is_lock_timeout() && Instant::now() < deadline => {
                sleep(LOCK_RETRY_DELAY).await
            }
            result => break result?,
        }
    };
    if conversion.is_some() {
        // In a restored dump, new entries look forged until the first seal.
        owner.execute("select seal_entries()").await.map_err(db_error)?;
    }
    let database = owned_database(&mut owner).await?;
    let script = grant_script(serving_role, database.as_deref(), &protected_objects(&mut owner).await?);
    owner.execute(AssertSqlSafe(script)).await.map_err(db_error)?;
    owner.close().await.map_err(db_error)?;
    Ok(conversion)
}

/// Connects for a migration. Waits for other migrations, and fails if the serving role is unsafe.
pub(crate) async fn connect_as_owner(owner_url: &str, serving_role: &str) -> Result<PgConnection> {
    let db_error = sql("migrate the database");
    let mut owner = connect(owner_url).await.map_err(db_error)?;
    // Use nothing from the schema `public` before the check, because an attacker could have put a
    // function there that matches a call better than the built-in one.
    owner.execute("set search_path = pg_catalog; set statement_timeout = 0").await.map_err(db_error)?;
    // Only one process migrates at a time. The lock is released when the connection closes.
    let query = sqlx::query("select pg_advisory_lock(hashtext('petrel.migrate'))");
    query.execute(&mut owner).await.map_err(db_error)?;
    // Do not simply revoke such rights: an open transaction of the role may already have used them.
    let rights = unsafe_rights(&mut owner, Some(serving_role)).await?;
    if !rights.is_empty() {
        return Err(LedgerError::UnsafeRole { role: serving_role.into(), rights });
    }
    // By default, a schema with the name of the role comes first. An attacker could create it.
    owner.execute("set search_path = public").await.map_err(db_error)?;
    // A migration that waits for a table lock, such as that of a backup, blocks all later
    // statements. Use a short timeout and try again.
    owner
        .execute("set lock_timeout = '1s'; set idle_in_transaction_session_timeout = 0")
        .await
        .map_err(db_error)?;
    Ok(owner)
}

/// Returns the format of a database that needs a conversion.
pub(crate) async fn old_format(owner: &mut PgConnection) -> Result<Option<OldFormat>> {
    Ok(OldFormat::of(&applied_versions(owner).await?))
}

/// Lists the first rights with which a role could gain those of the owner, such as `CREATEROLE` or
/// `owner of operator public.=(text,integer)`. Checks the connected role if `role` is `None`.
pub(crate) async fn unsafe_rights(database: impl PgExecutor<'_>, role: Option<&str>) -> Result<Vec<String>> {
    // The role may have created functions and operators. So every function has its schema here,
    // and every operator has an exact match in `pg_catalog`, which takes precedence.
    let query = sqlx::query_scalar(
        "-- The role, and all roles that it can become.
         with roles as materialized (
             select * from pg_roles where pg_catalog.pg_has_role(coalesce($1::name, current_user), oid, 'member')),
         -- The objects of this database. `pg_identify_object` must not get those of other databases.
         owned as materialized (
             select classid, objid from pg_shdepend
             where deptype = 'o' and refobjid in (select oid from roles)
                 and dbid = (select oid from pg_database where datname = pg_catalog.current_database()))
         select 'SUPERUSER' where exists (select from roles where rolsuper)
         union all
         select 'CREATEROLE' where exists (select from roles where rolcreaterole)
         union all
         select 'REPLICATION' where exists (select from roles where rolreplication)
         union all
         select pg_catalog.format('member of %s', rolname) from roles
         where rolname ~ '^pg_(execute_server_program|(read|write)_(server_files|all_data))$'::text
         union all
         select 'CREATE on schema public'
         where exists (select from roles where pg_catalog.has_schema_privilege(oid, 'public', 'CREATE'))
         union all
         select 'TRIGGER on tables' where exists (
             select from roles, pg_class
             where relnamespace = 'public'::regnamespace::oid and pg_catalog.has_table_privilege(roles.oid, pg_class.oid, 'TRIGGER'))
         union all
         select 'TRIGGER on new tables' where exists (
             select from pg_default_acl, pg_catalog.aclexplode(defaclacl)
             where privilege_type = 'TRIGGER' and (grantee = 0::oid or grantee in (select oid from roles))
                 -- Only the owner's defaults for this schema apply to the tables of migrations.
                 and (defaclnamespace = 0::oid or defaclnamespace = 'public'::regnamespace::oid)
                 and defaclrole = coalesce(
                     (select relowner from pg_class where oid = pg_catalog.to_regclass('public.entry')::oid),
                     (select oid from pg_roles where rolname = current_user)))
         union all
         select 'owner of schema public' from pg_namespace
         where nspname = 'public' and nspowner in (select oid from roles)
         union all
         select 'owner of the database' from pg_database
         where datname = pg_catalog.current_database() and datdba in (select oid from roles)
         union all
         select pg_catalog.format('owner of %s %s', object.type, object.identity)
         from owned, pg_catalog.pg_identify_object(classid, objid, 0) object where object.schema !~ '^pg_'
         limit 5",
    );
    query.bind(role).fetch_all(database).await.map_err(sql("read the role's rights"))
}

/// Applies all missing migrations in one transaction, so that a failure leaves the database to the
/// earlier version.
async fn upgrade(owner: &mut PgConnection, converter: Option<&Converter<'_>>) -> Result<Option<Conversion>> {
    let db_error = sql("migrate the database");
    // Creates the table of migrations, and fails if it lists an unknown one.
    MIGRATIONS.run_to(0, &mut *owner).await.map_err(migration_error)?;
    let old_format = old_format(owner).await?;
    let mut tx = owner.begin().await.map_err(db_error)?;
    let upgraded = async {
        if old_format.is_some() {
            // A replica that starts now waits at its check of the version.
            tx.execute("lock table _sqlx_migrations").await.map_err(db_error)?;
            refuse_active_runs(&mut tx).await?;
            refuse_replicas(&mut tx).await?;
        }
        let conversion = match (old_format, converter) {
            (Some(format), Some(converter)) => Some(converter.convert(&mut tx, format).await?),
            (Some(_), None) => return Err(LedgerError::OldFormat),
            (None, _) => {
                apply_up_to(&mut tx, i64::MAX).await?;
                None
            }
        };
        // Compares the checksums of all migrations.
        MIGRATIONS.run(&mut *tx).await.map_err(migration_error)?;
        Ok(conversion)
    };
    match upgraded.await {
        Ok(conversion) => tx.commit().await.map(|()| conversion).map_err(db_error),
        Err(error) => {
            let _ = tx.rollback().await;
            Err(error)
        }
    }
}

/// Fails if a process of Petrel is connected. It could not read the new format.
async fn refuse_replicas(tx: &mut PgConnection) -> Result<()> {
    let query = sqlx::query_scalar(
        "select count(distinct application_name) from pg_stat_activity
         where datname = current_database() and application_name ~ '^petrel-[0-9]+-[0-9a-f]{32}$'",
    );
    match query.fetch_one(tx).await.map_err(sql("look for replicas"))? {
        0 => Ok(()),
        replicas => Err(LedgerError::OldReplicas(replicas)),
    }
}

/// Applies the missing migrations up to `last` in the caller's transaction. sqlx would give each
/// its own savepoint. These use up transaction ids, which `seal_entries` compares to recognise a
/// restored dump.
pub(crate) async fn apply_up_to(tx: &mut PgConnection, last: i64) -> Result<()> {
    let db_error = sql("migrate the database");
    let applied = applied_versions(tx).await?;
    for migration in MIGRATIONS.iter() {
        if migration.version > last || applied.contains(&migration.version) {
            continue;
        }
        tx.execute(migration.sql.clone()).await.map_err(db_error)?;
        let record = sqlx::query(
            "insert into _sqlx_migrations (version, description, success, checksum, execution_time)
             values ($1, $2, true, $3, -1)",
        );
        let record = record.bind(migration.version).bind(&*migration.description).bind(&*migration.checksum);
        record.execute(&mut *tx).await.map_err(db_error)?;
    }
    Ok(())
}

fn migration_error(error: MigrateError) -> LedgerError {
    let db_error = sql("migrate the database");
    match error {
        MigrateError::VersionMissing(found) => LedgerError::Schema { found, needed: needed_version() },
        MigrateError::Execute(source) => db_error(source),
        other => db_error(sqlx::Error::Migrate(Box::new(other))),
    }
}

/// Returns the quoted name of the database, or `None` if the migrating role does not own it.
async fn owned_database(owner: &mut PgConnection) -> Result<Option<String>> {
    let query = sqlx::query_scalar(
        "select pg_catalog.quote_ident(datname) from pg_database
         where datname = current_database() and pg_has_role(datdba, 'usage')",
    );
    query.fetch_optional(owner).await.map_err(sql("migrate the database"))
}

/// Lists the migrating role's tables, and the functions that run with its rights.
async fn protected_objects(owner: &mut PgConnection) -> Result<Vec<String>> {
    let query = sqlx::query_scalar(
        "select oid::regclass::text from pg_class
         where relnamespace = 'public'::regnamespace and relkind in ('r', 'p') and pg_has_role(relowner, 'usage')
         union all
         select 'routine ' || oid::regprocedure::text from pg_proc
         where pronamespace = 'public'::regnamespace and prosecdef and pg_has_role(proowner, 'usage')",
    );
    query.fetch_all(owner).await.map_err(sql("migrate the database"))
}

/// Returns one transaction that gives the serving role the rights in [`GRANTS`] and no others.
fn grant_script(serving_role: &str, owned_database: Option<&str>, protected: &[String]) -> String {
    let role = quote_identifier(serving_role);
    let mut statements = vec![
        format!("grant usage on schema public to {role}"),
        format!("revoke all on all sequences in schema public from {role}, public"),
    ];
    // Default privileges can give the role rights on objects that `GRANTS` does not list.
    statements.extend(protected.iter().map(|object| format!("revoke all on {object} from {role}, public")));
    statements.push(format!("grant select on _sqlx_migrations to {role}"));
    for (object, rights) in GRANTS {
        statements.push(format!("revoke all on {object} from {role}, public"));
        statements.push(format!("grant {rights} on {object} to {role}"));
    }
    // A temporary table can shadow a real table in functions and triggers. Only the owner of the
    // database can revoke the rights to create temporary tables and schemas.
    if let Some(database) = owned_database {
        statements.push(format!("revoke create, temporary on database {database} from {role}, public"));
    }
    format!("begin; {}; commit", statements.join("; "))
}

fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
