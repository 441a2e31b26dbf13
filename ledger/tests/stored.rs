//! Upgrades the databases that released versions have written. They are in `../shared/stored`.

use crate::sealing::verify;
use crate::setup::psql;
use crate::support::*;
use jiff::Timestamp;
use ledger::private::test_database;
use ledger::*;
use model::examples::test_keys;
use model::*;
use sqlx::{Executor, PgPool};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The version that signed no rows.
const UNSIGNED: &str = "4f315e7";
const SIGNED: &str = "427e8b93";
/// The last migration of [`SIGNED`].
const FORMAT_2: i64 = 197;
/// The first version with standing plans.
const STANDING: &str = "0ac79efa";
/// The last migration of [`STANDING`].
const FORMAT_3: i64 = 355;

/// At this time, one request of [`SIGNED`] still waits for its planned start.
const CONVERTED_AT: &str = "2027-01-06T00:00:00Z";

fn mask(plan: &Plan) -> MaskedPlan {
    masked_plan(plan).plan
}

struct StoredDatabase {
    url: String,
    owner_url: String,
    owner: PgPool,
    keys: Keys,
    lost_keys: Vec<String>,
}

impl StoredDatabase {
    async fn restore(commit: &str) -> Option<StoredDatabase> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/stored").join(commit);
        if !folder.exists() {
            println!("skipped: no shared/stored beside the checkout");
            return None;
        }
        let (url, owner_url) = test_database("stored").await.unwrap();
        let dump = Command::new("gzip").arg("-dc").arg(folder.join("database.sql.gz")).output().unwrap();
        psql(&owner_url, b"drop schema public cascade; create schema public");
        psql(&owner_url, &dump.stdout);
        let key_file = std::fs::read_to_string(folder.join("demo.key"));
        let keys = key_file.map_or_else(|_| test_keys(), |text| Keys::parse(&text).unwrap());
        Some(StoredDatabase { owner: owner(&owner_url).await, url, owner_url, keys, lost_keys: vec![] })
    }

    async fn connect(&self, url: &str) -> Ledger {
        let settings = ConnectSettings { url: url.into(), connections: 2, keys: self.keys.clone() };
        Ledger::connect(&settings).await.unwrap()
    }

    /// Creates an empty database whose last migration is `version`.
    async fn empty(version: i64) -> StoredDatabase {
        let (url, owner_url) = test_database("format").await.unwrap();
        psql(&owner_url, b"drop schema public cascade; create schema public");
        let stored = StoredDatabase {
            owner: owner(&owner_url).await,
            url,
            owner_url,
            keys: test_keys(),
            lost_keys: vec![],
        };
        stored.migrate_to(version).await;
        stored
    }

    async fn migrate_to(&self, version: i64) {
        sqlx::migrate!("../migrations").run_to(version, &self.owner).await.unwrap();
    }

    fn converter(&self) -> Converter<'_> {
        let (keys, lost_keys) = (&self.keys, &self.lost_keys[..]);
        Converter { keys, lost_keys, mask: &mask, now: CONVERTED_AT.parse().unwrap() }
    }

    async fn convert(&self) -> Result<Option<Conversion>> {
        Ledger::convert(&self.owner_url, "petrel", &self.converter()).await
    }

    async fn prepare(&self) -> Result<Option<Conversion>> {
        Ledger::prepare_conversion(&self.owner_url, "petrel", &self.converter(), Duration::ZERO).await
    }

    /// Starts the queued runs like a claim of an older replica. Returns their number.
    async fn start_runs(&self) -> u64 {
        let claim = "update run set started_at = now(), attempt = 1 where ended_at is null";
        self.owner.execute(claim).await.unwrap().rows_affected()
    }

    /// Does what `petrel migrate` does. Returns a ledger with the serving role.
    async fn upgrade(&self) -> (Option<Conversion>, Ledger) {
        (self.convert().await.unwrap(), self.connect(&self.url).await)
    }

    /// Returns the first column of a statement as text, sorted.
    async fn texts(&self, select: &str) -> Vec<String> {
        let select = format!("select one::text from ({select}) as rows (one) order by 1");
        sqlx::query_scalar(sqlx::AssertSqlSafe(select)).fetch_all(&self.owner).await.unwrap()
    }

    /// Returns all values in columns of signatures, each with the name of its column.
    async fn signatures(&self) -> Vec<(String, String)> {
        let columns = "select table_name || '.' || column_name from information_schema.columns
            where table_schema = 'public' and column_name ~ 'signature$|^approval$'";
        let mut signatures = Vec::new();
        for name in self.texts(columns).await {
            let (table, column) = name.split_once('.').unwrap();
            let values = self.texts(&format!("select {column} from {table} where {column} <> ''")).await;
            signatures.extend(values.into_iter().map(|value| (name.clone(), value)));
        }
        signatures
    }

    async fn ids(&self, select: &'static str) -> Vec<uuid::Uuid> {
        sqlx::query_scalar(select).fetch_all(&self.owner).await.unwrap()
    }
}

/// Copies the request for `cart` and its entries under a new id, so that the copy agrees with the
/// log. Uses only columns that the serving role may insert.
const COPY_REQUEST: &str = "
    insert into entry (at, kind, actor, request, body)
    select e.at, e.kind, e.actor, '00000000-0000-0000-0000-000000000001', replace(e.body::text, r.key, 'copy')::json
    from entry e join request r on r.id = e.request where r.name = 'cart' order by e.id;
    insert into request (id, key, actor, person, line, action, parameters, cluster, namespace, kind, name, target,
        break_glass, dry_run, revision, plan, digest, decision, policy, state, created_at, updated_at,
        ask_signature, plan_signature)
    select '00000000-0000-0000-0000-000000000001', 'copy', actor, person, line, action, parameters, cluster,
        namespace, kind, name, target, break_glass, dry_run, revision, plan, digest, decision, policy, state,
        created_at, updated_at, '', ''
    from request where name = 'cart'";

const COPY: RequestId = RequestId(uuid::Uuid::from_u128(1));

#[tokio::test]
async fn every_stored_request_and_incident_opens_and_passes_verification() {
    for (commit, requests, incidents, waiting, expired) in
        [(UNSIGNED, 4, 2, 0, 1), (SIGNED, 52, 4, 1, 3), (STANDING, 46, 4, 1, 0)]
    {
        let Some(stored) = StoredDatabase::restore(commit).await else { return };
        let (log, old_signatures) = (stored.texts("select e from entry e").await, stored.signatures().await);
        let steps = stored.texts("select s.intended_at from step s").await.len();
        let (conversion, ledger) = stored.upgrade().await;
        assert_eq!(
            conversion,
            Some(Conversion { requests, incidents, waiting, expired, ..Conversion::default() })
        );
        let outdated = ledger.requests().outdated().await.unwrap();
        assert_eq!(outdated.len() as u64, waiting);
        assert!(outdated.iter().all(|one| one.parameters.as_ref() == Some(&one.request.plan.parameters)));
        let mut shown_steps = 0;
        for id in stored.ids("select id from request").await {
            let view = view_of(&ledger, RequestId(id)).await;
            let is_outdated = outdated.iter().any(|one| one.request.id.0 == id);
            assert_eq!(view.request.state.is_final(), !is_outdated, "{commit}: {id}");
            assert_eq!(view.request.has_succeeded, view.request.state == RequestState::Succeeded);
            shown_steps += view.steps.len();
        }
        assert_eq!(shown_steps, steps, "{commit}");
        for id in stored.ids("select id from incident").await {
            assert!(ledger.incidents().incident(IncidentId(id)).await.unwrap().is_some(), "{commit}: {id}");
            let history = HistoryWindow { attempts: Some(Timestamp::UNIX_EPOCH), ..HistoryWindow::default() };
            let state =
                ledger
                    .incidents()
                    .change_incident(IncidentId(id), &history, Timestamp::now(), |state| (None, state));
            assert!(!state.await.unwrap().unwrap().limits_forged, "{commit}: {id}");
        }
        for fingerprint in stored.texts("select fingerprint from alert").await {
            assert!(ledger.incidents().alert(fingerprint.try_into().unwrap()).await.unwrap().is_some());
        }
        let without_attributes = "select id from room_message
            where coalesce(json_array_length(card -> 'fields'), 0)
                is distinct from coalesce(json_array_length(card -> 'field_attributes'), 0)";
        assert_eq!(stored.texts(without_attributes).await, [""; 0], "{commit}");
        let found = verify(&ledger).await;
        assert!(found.unsealed.is_empty(), "the conversion seals its entries");
        assert_eq!((found.faults, found.unfinished, ledger.forged_rows()), (vec![], vec![], 0), "{commit}");
        let entries = stored.texts("select e from entry e").await;
        assert!(log.iter().all(|entry| entries.contains(entry)), "old entries stay as they are");
        let mut kept = stored.signatures().await;
        kept.retain(|signature| {
            old_signatures.iter().any(|old| old.1 == signature.1) || !signature.1.contains(':')
        });
        // Nothing verifies the approval of a replaced plan, because that plan is not stored.
        let replaced = stored.texts("select approval from run where digest is null").await;
        kept.retain(|signature| !replaced.contains(&signature.1));
        assert_eq!(kept, [], "every row has a new signature");
    }
}

#[tokio::test]
async fn converted_documents_keep_their_values_and_can_be_searched() {
    let Some(stored) = StoredDatabase::restore(SIGNED).await else { return };
    let old_totals = stored.texts("select id || ' ' || (plan -> 'blast' ->> 'of') from request").await;
    let temporary = stored
        .ids("select id from request where plan -> 'flow' ->> 'undo' = 'always' order by created_at desc")
        .await;
    let in_shop = stored.ids("select id from incident where place like '%\"namespace\":\"shop\"%'").await;
    let (_, ledger) = stored.upgrade().await;
    let list = async |filter| ledger.requests().list(&RequestFilter { limit: 99, ..filter }).await.unwrap();
    let all = list(RequestFilter::default()).await;
    let mut totals: Vec<_> =
        all.iter().map(|one| format!("{} {}", one.id.0, one.plan.blast.total_pods)).collect();
    totals.sort();
    assert_eq!(totals, old_totals);
    let found = list(RequestFilter { only_temporary: true, ..RequestFilter::default() }).await;
    assert_eq!(found.iter().map(|one| one.id.0).collect::<Vec<_>>(), temporary);
    let by_summary =
        list(RequestFilter { text: Some(all[0].plan.summary.clone()), ..RequestFilter::default() });
    assert!(by_summary.await.contains(&all[0]));
    let filter = IncidentFilter { namespace: Some("shop".into()), limit: 99, ..IncidentFilter::default() };
    assert_eq!(ledger.incidents().find_incidents(&filter).await.unwrap().len(), in_shop.len());
    assert!(!temporary.is_empty() && !in_shop.is_empty());
}

/// Returns a database with these rows, but without the rows to which they refer.
async fn with_rows(version: i64, rows: &str) -> StoredDatabase {
    let stored = StoredDatabase::empty(version).await;
    let without_parents = "alter table answer drop constraint answer_request_fkey;
        alter table pull_request drop constraint pull_request_request_fkey;
        alter table investigation drop constraint investigation_incident_fkey;
        alter table if exists standing_plan drop constraint standing_plan_request_fkey;
        alter table event_waiting disable trigger user";
    write(&stored.owner, without_parents).await;
    write(&stored.owner, rows).await;
    stored
}

#[tokio::test]
async fn the_other_kinds_of_signed_rows_get_a_valid_new_signature() {
    for (version, rows, count) in
        [(FORMAT_2, include_str!("format_2.sql"), 14), (FORMAT_3, include_str!("format_3.sql"), 15)]
    {
        let stored = with_rows(version, rows).await;
        let old = stored.signatures().await;
        let (_, ledger) = stored.upgrade().await;
        let new = stored.signatures().await;
        assert_eq!((old.len(), new.len()), (count, count));
        let kept: Vec<_> = new.iter().filter(|one| old.contains(one) || !one.1.contains(':')).collect();
        assert!(kept.is_empty(), "{kept:?}");
        assert_eq!(verify(&ledger).await.faults.len(), 1, "only the audit position is beyond this log");
        assert_eq!(ledger.people().passkeys(&Person("ann".into())).await.unwrap().len(), 1);
        assert!(ledger.chat().gateway_session("app").await.unwrap().is_some());
        assert_ne!(ledger.incidents().storm("prod").await.unwrap(), incident::Storm::Calm);
        assert_eq!(ledger.forged_rows(), 0);
    }
}

#[tokio::test]
async fn a_standing_plan_goes_on() {
    let (_, ledger) = with_rows(FORMAT_3, include_str!("format_3.sql")).await.upgrade().await;
    let plans = ledger.standing().active(Some("prod")).await.unwrap();
    let [StandingPlan::Pods(plan)] = &plans[..] else { panic!("{plans:?}") };
    assert_eq!((plan.terms.rest.min, plan.state.written.min, &plan.progress.ending), (4, 9, &None));
}

#[tokio::test]
async fn a_row_with_an_invalid_signature_of_format_3_stays_unverified() {
    let Some(stored) = StoredDatabase::restore(STANDING).await else { return };
    let changes = "alter table request disable trigger user; alter table standing_plan disable trigger user;
        update request set policy = 'other' where state = 'awaiting';
        update standing_plan set ended_at = null where workload like '%checkout'";
    write(&stored.owner, changes).await;
    let (conversion, ledger) = stored.upgrade().await;
    assert_eq!(conversion.map(|done| (done.requests, done.refused, done.waiting)), Some((45, 1, 0)));
    assert_eq!(ledger.standing().active(None).await.unwrap(), []);
}

#[tokio::test]
async fn a_row_with_an_invalid_old_signature_stays_unverified() {
    let Some(stored) = StoredDatabase::restore(SIGNED).await else { return };
    let changes = "alter table request disable trigger user; alter table incident disable trigger user;
        update request set policy = 'other' where id = (select id from request where state = 'denied' order by id limit 1);
        update incident set cluster = 'other' where id = (select id from incident order by id limit 1);
        update vote set reason = 'other' where signature = (select max(signature) from vote where verdict = 'approve');
        update session set groups = '{admins}' where id = (select min(id) from session)";
    write(&stored.owner, changes).await;
    let (conversion, ledger) = stored.upgrade().await;
    assert_eq!(conversion.map(|done| (done.requests, done.incidents, done.refused)), Some((51, 3, 2)));
    let changed = stored.ids("select id from request where policy = 'other'").await[0];
    assert_eq!(ledger.requests().view(RequestId(changed)).await.unwrap(), None);
    let faults = format!("{:?}", verify(&ledger).await.faults);
    for fault in ["\"Petrel did not sign it", "\"incident ", "1 of its votes", "\"session of"] {
        assert!(faults.contains(fault), "{fault}: {faults}");
    }
}

#[tokio::test]
async fn a_refused_conversion_changes_nothing() {
    let Some(mut stored) = StoredDatabase::restore(SIGNED).await else { return };
    let signatures = stored.signatures().await;
    assert!(matches!(Ledger::migrate(&stored.owner_url, "petrel").await, Err(LedgerError::OldFormat)));

    let keys = std::mem::replace(&mut stored.keys, test_keys());
    assert!(matches!(stored.convert().await, Err(LedgerError::WrongKeys)));
    stored.keys = keys;

    let name = format!("petrel-1-{}", uuid::Uuid::nil().simple());
    let replica = owner(&format!("{}&application_name={name}", stored.url)).await;
    assert!(matches!(stored.convert().await, Err(LedgerError::OldReplicas(1))));
    replica.close().await;

    stored.start_runs().await;
    let active = RequestId(stored.ids("select request from run where ended_at is null").await[0]);
    let refusal = stored.convert().await.unwrap_err().to_string();
    assert!(refusal.contains(&active.short()), "{refusal}");

    assert_eq!(stored.texts("select max(version) from _sqlx_migrations").await, [FORMAT_2.to_string()]);
    assert_eq!(stored.signatures().await, signatures);
}

#[tokio::test]
async fn after_a_preparation_no_run_starts_and_the_conversion_succeeds() {
    for commit in [UNSIGNED, SIGNED, STANDING] {
        let Some(stored) = StoredDatabase::restore(commit).await else { return };
        let state = async || {
            let version = stored.texts("select max(version) from _sqlx_migrations").await;
            (
                version,
                stored.texts("select r from request r").await,
                stored.texts("select e from entry e").await,
            )
        };
        let before = state().await;
        let name = format!("petrel-1-{}", uuid::Uuid::nil().simple());
        let replica = owner(&format!("{}&application_name={name}", stored.url)).await;
        let tried = stored.prepare().await.unwrap();
        assert_eq!(state().await, before, "{commit}");
        assert_eq!(stored.start_runs().await, 0, "{commit}");
        replica.close().await;
        let count = "select pid from pg_stat_activity where datname = current_database() and application_name ~ '^petrel-1-'";
        eventually("the replica to end", async || stored.texts(count).await.is_empty()).await;

        assert!(tried.is_some() && stored.convert().await.unwrap() == tried, "{commit}");
        assert_eq!(stored.texts("select tgname from pg_trigger where tgname ~ 'hold_new'").await, [""; 0]);
        assert_eq!(stored.prepare().await.unwrap(), None);
    }
}

#[tokio::test]
async fn after_a_refused_preparation_the_older_version_continues() {
    let Some(mut stored) = StoredDatabase::restore(SIGNED).await else { return };
    let keys = std::mem::replace(&mut stored.keys, test_keys());
    assert!(matches!(stored.prepare().await, Err(LedgerError::WrongKeys)));
    stored.keys = keys;
    assert_eq!(stored.start_runs().await, 1);
    assert!(matches!(stored.prepare().await, Err(LedgerError::ActiveRuns(runs)) if runs.len() == 1));
}

#[tokio::test]
async fn a_key_that_the_file_lacks_prevents_the_conversion_until_it_is_named_as_lost() {
    const MISSING: &str = "0123456789abcdef";
    let Some(mut stored) = StoredDatabase::restore(SIGNED).await else { return };
    let with_other_key = format!(
        "alter table incident disable trigger user;
         update incident set signature = '{MISSING}:00' where id = (select id from incident order by id limit 1);
         update session set signature = 'ffffffffffffffff:00'"
    );
    write(&stored.owner, &with_other_key).await;
    let refusal = stored.convert().await;
    assert!(
        matches!(&refusal, Err(LedgerError::MissingKeys(keys)) if *keys == [(MISSING.to_string(), 1)]),
        "{refusal:?}"
    );
    stored.lost_keys = vec![MISSING.into()];
    assert_eq!(stored.convert().await.unwrap().map(|done| done.refused), Some(1));
}

#[tokio::test]
async fn a_migration_that_waits_for_a_backup_blocks_nobody() {
    let stored = StoredDatabase::empty(FORMAT_2).await;
    let mut backup = stored.owner.begin().await.unwrap();
    backup.execute("select from request").await.unwrap();
    let others = async {
        eventually("the migration to wait for the table", async || {
            !stored
                .texts("select pid from pg_locks where relation = 'request'::regclass and not granted")
                .await
                .is_empty()
        })
        .await;
        let read = tokio::time::timeout(PATIENCE, stored.owner.execute("select from request")).await;
        read.expect("the migration stops waiting for the lock").unwrap();
        backup.rollback().await.unwrap();
    };
    assert!(tokio::join!(stored.convert(), others).0.unwrap().is_some());
}

#[tokio::test]
async fn what_was_open_ends_and_cannot_be_opened_again() {
    let Some(stored) = StoredDatabase::restore(UNSIGNED).await else { return };

    let open = stored.ids("select id from request where state <> 'succeeded' order by id").await;
    let (_, ledger) = stored.upgrade().await;
    assert_eq!(view_of(&ledger, RequestId(open[0])).await.request.state, RequestState::Expired);
    assert!(ledger.runs().claim_runs("w", LEASE, 9, Timestamp::now()).await.unwrap().is_empty());
    assert!(
        ledger.incidents().list(false, 9).await.unwrap().iter().all(|(incident, _)| incident.end.is_some())
    );
    let serving = owner(&stored.url).await;
    for statement in [
        "update request set state = 'approved', expires_at = now() where state = 'expired'",
        "update run set phase = 'act', ended_at = null",
        "update incident set ended_at = null",
    ] {
        assert_eq!(error_code(&serving, statement).await, CHECK_VIOLATION, "{statement}");
    }
}

#[tokio::test]
async fn rows_that_differ_from_the_log_stay_unsigned_and_are_reported() {
    let replace = |table: &str, column: &str, old: &str, new: &str| {
        format!(
            "alter table {table} disable trigger user;
             update {table} set {column} = replace({column}::text, '{old}', '{new}')::json;
             alter table {table} enable trigger user"
        )
    };
    for (change, refused, fault) in [
        (replace("request", "plan", "payments:3.0.7", "evil:1"), 1, "Petrel did not sign it"),
        (replace("request", "parameters", ":5", ":50"), 1, "Petrel did not sign it"),
        (replace("incident", "doc", "recommendations", "cart"), 1, "incident"),
        (replace("step", "outcome", "557", "558"), 0, "1 of its steps"),
        ("update vote set person = 'bob'".into(), 0, "1 of its votes"),
        (
            "update request set state = 'denied', expires_at = null where state = 'awaiting'".into(),
            1,
            "sign it",
        ),
    ] {
        let Some(stored) = StoredDatabase::restore(UNSIGNED).await else { return };
        write(&stored.owner, &change).await;
        let (conversion, ledger) = stored.upgrade().await;
        assert_eq!(conversion.unwrap().refused, refused, "{change}");
        let faults = format!("{:?}", verify(&ledger).await.faults);
        assert!(faults.contains(fault), "{change}: {faults}");
    }
}

#[tokio::test]
async fn a_row_from_after_the_first_signatures_is_not_adopted() {
    let Some(stored) = StoredDatabase::restore(UNSIGNED).await else { return };
    stored.migrate_to(FORMAT_2).await;
    write(&stored.owner, COPY_REQUEST).await;
    let (conversion, ledger) = stored.upgrade().await;
    assert_eq!(
        conversion,
        Some(Conversion { requests: 4, incidents: 2, refused: 1, waiting: 0, expired: 1, unlinked: 0 })
    );
    assert_eq!(ledger.requests().view(COPY).await.unwrap(), None);
}

#[tokio::test]
async fn the_serving_role_cannot_cause_a_second_conversion() {
    let Some(stored) = StoredDatabase::restore(UNSIGNED).await else { return };
    stored.upgrade().await;
    let serving = owner(&stored.url).await;
    write(&serving, COPY_REQUEST).await;
    let forget = "delete from _sqlx_migrations where version > 197";
    assert_eq!(error_code(&serving, forget).await, INSUFFICIENT_PRIVILEGE);
    let (conversion, ledger) = stored.upgrade().await;
    assert_eq!((conversion, ledger.requests().view(COPY).await.unwrap()), (None, None));
}
