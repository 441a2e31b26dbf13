//! The records of temporary changes and drills, and the sweep that gives them back (G6).
//!
//! A run writes the record before its first change. Once the change is in effect, the run adds the
//! end and the way back, and leaves the rest to the sweep. The sweep queues the undo, which needs a
//! lease and the lock of its target like any other write. Triggers keep the run and its request
//! from ending while the record is active.

use crate::database::connection::DbConnection;
use crate::database::record::{JsonText, row};
use crate::database::time::{Time, utc};
use crate::requests::change::record;
use crate::requests::request_row::RequestRow;
use crate::runs::layers;
use crate::runs::lock::{Locked, lock_run, lock_run_and_request};
use crate::signed::{Document, Signed};
use crate::{Ledger, LedgerError, Result, TemporaryChanges, Wake, sql};
use jiff::{SignedDuration, Timestamp};
use model::{Actor, Fence, Request, RequestId, RunId, StepRecord, TemporaryChange, entry_kind};
use serde::Serialize;
use serde_json::json;
use sqlx::PgExecutor;
use uuid::Uuid;

/// How long after the end of a temporary change Petrel keeps trying to give it back.
pub const GIVE_BACK_WITHIN: SignedDuration = SignedDuration::from_hours(24);
/// How long before the end of a temporary change Petrel warns about it.
const WARN_BEFORE: SignedDuration = SignedDuration::from_mins(15);
/// How long a replaced change leaves its target to its correction, before Petrel gives it back.
pub(crate) const WAIT_FOR_CORRECTION: SignedDuration = SignedDuration::from_secs(30);
const WAITS_FOR: &str = "the time is over";

row! {
    #[derive(Serialize)]
    pub(crate) struct TemporaryColumns {
        run: Uuid,
        pub request: Uuid,
        began_at: Time,
        ends_at: Option<Time>,
        way_back: Option<JsonText>,
        ended_by: Option<String>,
    }
}

impl Document for TemporaryColumns {
    const KIND: &str = "temporary change";
    const TABLE: &str = "temporary_change";

    fn name(&self) -> String {
        format!("of request {}", RequestId(self.request))
    }
}

impl TemporaryColumns {
    fn new(run: RunId, request: RequestId, now: Timestamp) -> TemporaryColumns {
        let (run, request, began_at) = (run.0, request.0, Time::of(now));
        TemporaryColumns { run, request, began_at, ends_at: None, way_back: None, ended_by: None }
    }

    /// Returns the records of the run's steps at the time when the change took effect.
    pub fn way_back(&self, ledger: &Ledger) -> Option<Vec<StepRecord>> {
        ledger.parse_or_ignore(Self::KIND, &self.way_back.as_ref()?.0)
    }

    pub fn has_taken_effect(&self) -> bool {
        self.way_back.is_some()
    }

    pub fn change(&self, ended_at: Option<Timestamp>) -> TemporaryChange {
        TemporaryChange {
            request: RequestId(self.request),
            began_at: self.began_at.get(),
            until: self.ends_at.map(Time::get),
            ended_by: self.ended_by.clone(),
            ended_at,
        }
    }
}

row! {
    pub(crate) struct TemporaryRow {
        ended_at: Option<Time>,
    } with {
        columns: Signed<TemporaryColumns>,
    }
}

impl TemporaryRow {
    pub fn open(self, ledger: &Ledger) -> Option<TemporaryChange> {
        Some(self.columns.verify(ledger)?.change(self.ended_at.map(Time::get)))
    }
}

/// Why a run leaves its change to the sweep.
#[derive(Clone, Copy, Debug)]
pub enum LeftToSweep<'a> {
    /// The change is complete, and stays for its time. `way_back` has the records of all steps.
    InEffect { until: Timestamp, way_back: &'a [StepRecord] },
    /// Somebody has cancelled the run. If a correction has done that, the run makes way for it.
    Cancelled,
    /// The run cannot go on, so the change is due at once. The card shows this line meanwhile.
    Overdue { line: &'a str },
}

/// Which records a sweep reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepScope {
    Due,
    /// Also finds records whose end somebody has changed in the database.
    All,
}

impl TemporaryChanges<'_> {
    /// Stores the record of a run, unless it has one. `until` is the end, if that is already known.
    pub async fn open(self, fence: &Fence, until: Option<Timestamp>, now: Timestamp) -> Result<()> {
        let db_error = sql("record a temporary change");
        let mut tx = self.begin().await.map_err(db_error)?;
        let request = lock_run(&mut tx, fence).await?.request;
        if read(&mut *tx, &self, request).await?.is_none() {
            let new = TemporaryColumns::new(fence.run, request, now);
            write(&mut tx, &self, &TemporaryColumns { ends_at: until.map(Time::of), ..new }).await?;
        }
        tx.commit().await.map_err(db_error)
    }

    /// Releases the worker and the target of a run, and returns `None`. If somebody has cancelled the
    /// change, and it is due, writes nothing and returns that identity.
    pub async fn leave_to_sweep(
        self,
        fence: &Fence,
        left: LeftToSweep<'_>,
        now: Timestamp,
    ) -> Result<Option<Actor>> {
        let db_error = sql("leave a temporary change to the sweep");
        let mut tx = self.begin().await.map_err(db_error)?;
        let Locked::Held { run, request, runner } = lock_run_and_request(&mut tx, &self, fence).await? else {
            return Err(LedgerError::Fenced(fence.run));
        };
        let stored = read(&mut *tx, &self, request.id).await?;
        let mut columns = stored.unwrap_or_else(|| TemporaryColumns::new(run.id, request.id, now));
        let mut older = Vec::new();
        let (until, late) = match left {
            LeftToSweep::InEffect { .. } if request.cancel.is_some() => return Ok(request.cancel),
            LeftToSweep::InEffect { until, way_back } => {
                columns.way_back = Some(JsonText::of(&way_back));
                older = layers::take_effect(&mut tx, &self, run.id, &request, &runner, now).await?;
                (until, None)
            }
            LeftToSweep::Cancelled => match columns.ends_at.map(Time::get).filter(|end| now < *end) {
                None if request.cancel.is_some() => return Ok(request.cancel),
                end => (end.unwrap_or(now), None),
            },
            LeftToSweep::Overdue { line } => {
                (columns.ends_at.map_or(now, |until| until.get().min(now)), Some(line))
            }
        };
        write(&mut tx, &self, &TemporaryColumns { ends_at: Some(Time::of(until)), ..columns }).await?;
        let query = sqlx::query!(
            "/* temporary.leave */ update run
             set worker = null, lease_until = null, at_work_since = null, attempt = 1, frees_target = true,
                 waits_for = $2, waits_since = $3, waits_until = $4, due_at = null, watch = null, question = null,
                 progress = $5, undo_is_late = $6
             where id = $1",
            run.id.0,
            WAITS_FOR,
            utc(now),
            utc(until),
            late,
            late.is_some()
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        if until - WARN_BEFORE > now {
            schedule_warning(&mut tx, &request, until - WARN_BEFORE).await?;
        }
        let body = json!({"run": run.id, "waits_for": WAITS_FOR, "until": until});
        record(&mut tx, request.id, entry_kind::RUN_WAITING, &runner, body, now).await?;
        tx.commit().await.map_err(db_error)?;
        self.requests().wake_for(&request);
        older.into_iter().for_each(|other| self.wake(Wake::Request(other)));
        Ok(None)
    }

    /// Queues the undo of each change in these clusters whose time is over, and returns their
    /// number. A change in another cluster waits for a replica that has it, but at most for
    /// [`GIVE_BACK_WITHIN`]. A record without a valid signature goes to a worker, which writes it again.
    pub async fn sweep(self, clusters: &[String], scope: SweepScope, now: Timestamp) -> Result<usize> {
        let db_error = sql("give back temporary changes");
        let query = sqlx::query_scalar!(
            r#"/* temporary.due */ select t as "columns!: Signed<TemporaryColumns>"
               from run u join temporary_change t on t.run = u.id join request r on r.id = u.request
               where u.ended_at is null and u.frees_target and u.waits_for is not null and u.question is null
                 and ($1 or t.ends_at <= $2) and (r.cluster = any($3) or t.ends_at <= $4)"#,
            scope == SweepScope::All,
            utc(now),
            clusters,
            utc(now - GIVE_BACK_WITHIN)
        );
        let mut due = Vec::new();
        for row in query.fetch_all(&self.pool).await.map_err(db_error)? {
            let run = row.unverified().run;
            if row.verify(&self).and_then(|columns| columns.ends_at).is_none_or(|end| end.get() <= now) {
                due.push(run);
            }
        }
        if due.is_empty() {
            return Ok(0);
        }
        let query = sqlx::query!(
            "/* temporary.sweep */ update run set waits_for = null, waits_until = null, due_at = null
             where id = any($1) and ended_at is null and frees_target and waits_for is not null",
            &due
        );
        let queued = query.execute(&self.pool).await.map_err(db_error)?.rows_affected();
        self.wake(Wake::Run);
        Ok(queued as usize)
    }

    /// Lists the temporary changes and drills that Petrel has yet to give back, soonest end first.
    pub async fn active(self) -> Result<Vec<TemporaryChange>> {
        let query = sqlx::query_scalar!(
            r#"select t as "row!: TemporaryRow" from run u join temporary_change t on t.run = u.id
               where u.ended_at is null order by t.ends_at, t.began_at"#
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list temporary changes"))?;
        Ok(rows.into_iter().filter_map(|row| row.open(&self)).collect())
    }

    /// Lists the temporary changes and drills of a cluster that were in effect after a time, oldest
    /// first. Their requests have whole plans, whose effects say which values they held.
    pub async fn since(self, cluster: &str, time: Timestamp) -> Result<Vec<(TemporaryChange, Request)>> {
        let query = sqlx::query!(
            r#"select t as "change!: TemporaryRow", r as "request!: RequestRow"
               from temporary_change t join request r on r.id = t.request
               where r.cluster = $1 and (t.ended_at is null or t.ended_at > $2) order by t.began_at"#,
            cluster,
            utc(time)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("list past temporary changes"))?;
        Ok(rows
            .into_iter()
            .filter_map(|row| row.change.open(&self).zip(row.request.request(&self)))
            .collect())
    }
}

/// Returns the active record of a request, if Petrel signed it.
pub(crate) async fn read(
    database: impl PgExecutor<'_>,
    ledger: &Ledger,
    request: RequestId,
) -> Result<Option<TemporaryColumns>> {
    let query = sqlx::query_scalar!(
        r#"select t as "columns!: Signed<TemporaryColumns>" from run u join temporary_change t on t.run = u.id
           where u.request = $1 and u.ended_at is null"#,
        request.0
    );
    let row = query.fetch_optional(database).await.map_err(sql("read a temporary change"))?;
    Ok(row.and_then(|row| row.verify(ledger)))
}

async fn write(tx: &mut DbConnection, ledger: &Ledger, columns: &TemporaryColumns) -> Result<()> {
    let query = sqlx::query!(
        "/* temporary.write */ insert into temporary_change
             (run, request, began_at, ends_at, way_back, ended_by, signature)
         values ($1, $2, $3, $4, $5::text::json, $6, $7)
         on conflict (run) do update
         set began_at = excluded.began_at, ends_at = excluded.ends_at, way_back = excluded.way_back,
             ended_by = excluded.ended_by, signature = excluded.signature",
        columns.run,
        columns.request,
        columns.began_at.0,
        columns.ends_at.map(|at| at.0),
        columns.way_back.as_ref().map(|text| text.0.as_str()),
        columns.ended_by,
        columns.sign(&ledger.keys)
    );
    query.execute(tx).await.map(drop).map_err(sql("write a temporary change"))
}

/// Moves the end of a locked request's temporary change forward to `at`. Keeps the name of the person
/// who has done that first.
pub(crate) async fn end_early(
    tx: &mut DbConnection,
    ledger: &Ledger,
    request: &Request,
    by: &str,
    at: Timestamp,
) -> Result<()> {
    if !request.plan.is_short_lived() {
        return Ok(());
    }
    let at = Time::of(at);
    let stored = read(&mut *tx, ledger, request.id).await?;
    let Some(mut columns) = stored.filter(|columns| columns.ends_at.is_none_or(|end| at < end)) else {
        return Ok(());
    };
    columns.ended_by.get_or_insert_with(|| by.into());
    write(tx, ledger, &TemporaryColumns { ends_at: Some(at), ..columns }).await
}

/// Ends the active record of a request, in the transaction that stores the result of its run.
pub(crate) async fn close(tx: &mut DbConnection, request: RequestId, now: Timestamp) -> Result<()> {
    let query = sqlx::query!(
        "update temporary_change set ended_at = $2 where request = $1 and ended_at is null",
        request.0,
        utc(now)
    );
    query.execute(tx).await.map(drop).map_err(sql("end a temporary change"))
}

/// Schedules the warning that a temporary change ends soon.
async fn schedule_warning(tx: &mut DbConnection, request: &Request, warn_at: Timestamp) -> Result<()> {
    let query = sqlx::query!(
        "/* run.ending */ insert into notice (request, revision, kind, due_at) values ($1, $2, 'ending', $3)
         on conflict do nothing",
        request.id.0,
        request.revision as i32,
        utc(warn_at)
    );
    query.execute(tx).await.map(drop).map_err(sql("schedule the warning about a temporary change"))
}
