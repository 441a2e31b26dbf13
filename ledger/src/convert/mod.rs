//! Converts a database of an older stored format to the present one, which is format 4. Only this
//! folder knows older formats. Format 1 has no signatures. Format 2 has older names, and a list of
//! signed fields for each kind of row. The signatures of format 3 also cover empty columns.
//!
//! The conversion runs in the transaction of `petrel migrate`, as the owner of the schema:
//!
//! 1. In the last schema of the old format, it marks each row that it trusts: the old signature is
//!    valid ([`signatures`]), or the row is older than signatures and agrees with the log ([`unsigned`]).
//! 2. For each later format, it applies the migrations, and rewrites the documents of marked rows
//!    ([`to_format_3`], [`to_format_4`]).
//! 3. It lists the waiting requests in `outdated_plan`, so that the gate plans them again. The
//!    others expire: their time is over, or they have no trusted plan.
//! 4. It replaces each mark by the row's present signature ([`sign`]).
//!
//! [`prepare`] tries all this beforehand, while the older replicas still serve.
//!
//! A mark is a random text in place of a signature. It is never committed, so nobody can forge it.
//! A row without a mark keeps its invalid signature, and `petrel audit verify` reports it. Entries
//! of the audit log stay as they are.

mod prepare;
mod rows;
mod rule;
mod sign;
mod signatures;
mod to_format_3;
mod to_format_4;
mod unsigned;

pub use prepare::PREPARED_FOR;

use crate::database::time::utc;
use crate::schema::apply_up_to;
use crate::signed::check_keys;
use crate::{LedgerError, Result, sql};
use jiff::Timestamp;
use model::{Keys, MaskedPlan, Plan, RequestId, RequestState, entry_kind};
use rows::switch_triggers;
use serde::Serialize;
use serde_json::json;
use sqlx::{Executor, PgConnection};
use uuid::Uuid;

const FIRST_MIGRATION_OF_FORMAT_3: i64 = 220;
const FIRST_MIGRATION_OF_FORMAT_4: i64 = 400;
/// Completes the schema of format 2 with the marks of the unsigned part of the log.
const LAST_MIGRATION_OF_FORMAT_2: i64 = 215;

const CONVERT: &str = "convert the stored format";
const NOT_STARTED: &str = "Petrel was upgraded before this request started. Request the change again.";

/// The stored format of a database that needs a conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OldFormat {
    /// A database of format 2 can still have the unsigned rows of format 1.
    UpToTwo,
    Three,
}

impl OldFormat {
    /// Returns `None` for the present format, and for an empty database.
    pub fn of(applied_migrations: &[i64]) -> Option<OldFormat> {
        if applied_migrations.is_empty() || applied_migrations.contains(&FIRST_MIGRATION_OF_FORMAT_4) {
            None
        } else if applied_migrations.contains(&FIRST_MIGRATION_OF_FORMAT_3) {
            Some(OldFormat::Three)
        } else {
            Some(OldFormat::UpToTwo)
        }
    }

    fn last_migration(self) -> i64 {
        match self {
            OldFormat::UpToTwo => LAST_MIGRATION_OF_FORMAT_2,
            OldFormat::Three => FIRST_MIGRATION_OF_FORMAT_4 - 1,
        }
    }
}

/// What [`crate::Ledger::convert`] needs.
pub struct Converter<'a> {
    pub keys: &'a Keys,
    /// Removes the secrets from a plan. Format 1 stored them.
    pub mask: &'a (dyn Fn(&Plan) -> MaskedPlan + Sync),
    /// The ids of keys that are not in the key file, and whose rows may stay unverified.
    pub lost_keys: &'a [String],
    pub now: Timestamp,
}

/// The result of [`crate::Ledger::convert`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Conversion {
    pub requests: u64,
    pub incidents: u64,
    /// Number of requests and incidents that Petrel did not sign, and does not sign now.
    pub refused: u64,
    /// Number of waiting requests that Petrel plans again.
    pub waiting: u64,
    /// Number of waiting requests that people must request again.
    pub expired: u64,
    /// Number of deleted links between identities and people. Format 1 did not sign them.
    pub unlinked: u64,
}

impl Converter<'_> {
    pub(crate) async fn convert(&self, tx: &mut PgConnection, from: OldFormat) -> Result<Conversion> {
        let mark = Uuid::new_v4().to_string();
        tx.execute(prepare::END_HOLD).await.map_err(sql(CONVERT))?;
        migrate_up_to(tx, from.last_migration()).await?;
        // With a wrong key, all rows would stay unverified for ever.
        check_keys(&mut *tx, self.keys).await?;
        signatures::refuse_missing_keys(tx, from, &[&self.keys.ids()[..], self.lost_keys].concat()).await?;
        signatures::mark_valid(tx, from, self.keys, &mark).await?;
        let mut unlinked = 0;
        if from == OldFormat::UpToTwo {
            unlinked = unsigned::mark_logged(tx, self, &mark).await?;
            migrate_up_to(tx, OldFormat::Three.last_migration()).await?;
            to_format_3::rewrite(tx, self.keys, &mark).await?;
        }
        migrate_up_to(tx, i64::MAX).await?;
        to_format_4::rewrite(tx, self.keys, &mark).await?;

        let count = sqlx::query_as(
            "select (select count(*) from request where ask_signature = $1 and plan_signature = $1),
                 (select count(*) from incident where signature = $1),
                 (select count(*) from request) + (select count(*) from incident)",
        );
        let (requests, incidents, all): (i64, i64, i64) =
            count.bind(&mark).fetch_one(&mut *tx).await.map_err(sql(CONVERT))?;
        let waiting = list_outdated(tx, &mark, self.now).await?;
        sign::sign_marked(tx, self.keys, &mark).await?;
        switch_triggers(tx, "enable").await?;

        let conversion = Conversion {
            requests: requests.unsigned_abs(),
            incidents: incidents.unsigned_abs(),
            refused: (all - requests - incidents).unsigned_abs(),
            waiting,
            expired: expire_waiting(tx, self.now).await?,
            unlinked,
        };
        let record = sqlx::query(
            "insert into entry (at, kind, actor, body) values ($1, 'database.converted', 'petrel', $2::json)",
        );
        record
            .bind(utc(self.now))
            .bind(json!(conversion).to_string())
            .execute(tx)
            .await
            .map_err(sql(CONVERT))?;
        Ok(conversion)
    }
}

/// Applies migrations, and disables the triggers, also those that the migrations have added.
async fn migrate_up_to(tx: &mut PgConnection, last: i64) -> Result<()> {
    apply_up_to(tx, last).await?;
    switch_triggers(tx, "disable").await
}

/// Fails if a run has started and not ended. In older formats, a temporary change is such a run.
pub(crate) async fn refuse_active_runs(tx: &mut PgConnection) -> Result<()> {
    let query = sqlx::query_as(
        "select request, left(target, 200) from run where started_at is not null and ended_at is null
         order by started_at limit 20",
    );
    let runs: Vec<(Uuid, String)> = query.fetch_all(tx).await.map_err(sql("look for active runs"))?;
    let name =
        |(id, target): (Uuid, String)| format!("{} ({})", RequestId(id).short(), target.escape_debug());
    if runs.is_empty() { Ok(()) } else { Err(LedgerError::ActiveRuns(runs.into_iter().map(name).collect())) }
}

/// Lists the trusted requests that can still start in `outdated_plan`. Returns their number.
async fn list_outdated(tx: &mut PgConnection, mark: &str, now: Timestamp) -> Result<u64> {
    tx.execute("delete from outdated_plan").await.map_err(sql(CONVERT))?;
    let query = sqlx::query(
        "insert into outdated_plan (request)
         select id from request r join encrypted_plan p on (p.request, p.revision) = (r.id, r.revision)
         where state in ('awaiting', 'approved') and expires_at > $2 and ask_signature = $1 and plan_signature = $1",
    );
    Ok(query.bind(mark).bind(utc(now)).execute(tx).await.map_err(sql(CONVERT))?.rows_affected())
}

/// Empties the queue of runs, and expires the other waiting requests. Returns their number.
async fn expire_waiting(tx: &mut PgConnection, now: Timestamp) -> Result<u64> {
    let query = sqlx::query(
        "with expired as (
             update request set state = 'expired', note = $2, expires_at = null, updated_at = $1
             where state in ('awaiting', 'approved') and id not in (select request from outdated_plan) returning id),
         ended as (update run set phase = 'done', ended_at = $1 where ended_at is null),
         redrawn as (update card set version = version + 1 where request in (select id from expired))
         insert into entry (at, kind, actor, request, body) select $1, $3, 'petrel', id, $4::json from expired",
    );
    let body = json!({"state": RequestState::Expired, "note": NOT_STARTED}).to_string();
    let query = query.bind(utc(now)).bind(NOT_STARTED).bind(entry_kind::REQUEST_EXPIRED).bind(body);
    Ok(query.execute(tx).await.map_err(sql(CONVERT))?.rows_affected())
}
