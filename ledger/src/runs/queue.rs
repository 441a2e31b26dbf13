//! The queue of runs. Workers claim runs with `SKIP LOCKED`, and hold them with leases and fencing
//! tokens. Another worker takes over after a crash.
//!
//! Leases use the clock of the database, because the clocks of replicas differ. All other decisions
//! use the time `now` that the caller passes.

use super::step_row::StepRow;
use super::{encrypted_plan, temporary};
use crate::database::error::corrupt;
use crate::database::record::row;
use crate::database::time::utc;
use crate::requests::change::{FORGED, end_forged};
use crate::requests::request_row::{Cancellation, RequestRow};
use crate::runs::run_row::{Approval, RunRow};
use crate::signed::Signed;
use crate::{LedgerError, Result, Runs, Wake, sql};
use jiff::Timestamp;
use model::{Actor, Claim, Encrypted, Fence, KeyError, Phase, RequestId, RequestState, RunId, StepRecord};
use std::time::Duration;

/// Petrel ends a run after this many claims by workers that could not read it. Until then, a
/// replica with a newer key file may claim it.
const PATIENCE: u32 = 20;

/// The reason for ending a run whose encrypted plan is missing or belongs to another run.
const NO_PLAN: &str =
    "The request's encrypted plan is missing or was changed in the database. Request the change again.";

/// The reason for ending a run whose steps Petrel cannot trust.
const UNSIGNED_STEP: &str = "A step of this run is not signed, so somebody changed the database. \
    Petrel undoes nothing, also no temporary change or paused sync. Check the target by hand.";

/// The number of unfinished runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueDepth {
    /// Runs that have no lease, or whose lease has expired.
    pub queued: u64,
    /// Runs that a worker holds with a valid lease.
    pub running: u64,
}

/// The row that a claim returns. The request still has its state from before the claim.
struct ClaimedRow {
    request: RequestRow,
    run: ClaimedRun,
    /// The encrypted plan. `None` if it is missing.
    plan: Option<Vec<u8>>,
    key: Option<String>,
    has_steps: bool,
    is_shown: bool,
}

row! {
    /// A run, with the columns that only its worker needs.
    struct ClaimedRun {
        token: i64,
    } with {
        approval: Signed<Approval>,
        row: RunRow,
    }
}

/// The phase of a step's row, and its record unless the row is unreadable or not signed.
type StoredStep = (Option<Phase>, Option<StepRecord>);

/// Returns the records of all steps, or `None` if one is lost. The way back of a temporary change
/// replaces those of the plan's own steps.
fn trusted_steps(rows: Vec<StoredStep>, way_back: Option<Vec<StepRecord>>) -> Option<Vec<StepRecord>> {
    let is_replaced = way_back.is_some();
    let others = rows.into_iter().filter(|(phase, _)| !is_replaced || *phase != Some(Phase::Act));
    way_back.into_iter().flatten().map(Some).chain(others.map(|(_, record)| record)).collect()
}

impl Runs<'_> {
    /// Claims up to `most` runs; fewer means that no more are ready. Runs with an expired lease
    /// come first, then break-glass requests, then the oldest. Skips runs whose target is locked or
    /// whose plan needs an unknown key. Claims nothing during a [`crate::Hold`].
    ///
    /// The first claim sets the request to `running`, unless it has expired (G2). Later claims
    /// increase `attempt`.
    pub async fn claim_runs(
        self,
        worker: &str,
        lease: Duration,
        most: usize,
        now: Timestamp,
    ) -> Result<Vec<Claim>> {
        self.claim(worker, lease, most, false, now).await
    }

    /// Like [`crate::Runs::claim_runs`], but only for break-glass requests and runs that have started.
    pub async fn claim_runs_when_full(
        self,
        worker: &str,
        lease: Duration,
        most: usize,
        now: Timestamp,
    ) -> Result<Vec<Claim>> {
        self.claim(worker, lease, most, true, now).await
    }

    async fn claim(
        self,
        worker: &str,
        lease: Duration,
        most: usize,
        is_full: bool,
        now: Timestamp,
    ) -> Result<Vec<Claim>> {
        let rows = loop {
            let query = sqlx::query_as!(
                ClaimedRow,
                r#"/* run.claim */ with next as materialized (
                    -- If the replica's clock is slow, skip the requests that the database would refuse to start.
                    select request, run from next_runs(greatest($1, now() - interval '5 minutes'), $2, $3, $6)
                    where not exists (select from hold)),
                 claimed as (
                    update run u
                    set worker = $4, lease_until = now() + make_interval(secs => $5), token = token + 1,
                        attempt = attempt + 1, started_at = coalesce(started_at, $1),
                        at_work_since = coalesce(at_work_since, $1), frees_target = false
                    from next where id = (next.run).id returning next.request, u as run),
                 started as (
                    update request set state = 'running', expires_at = null, updated_at = $1
                    from claimed where id = (claimed.request).id and (claimed.request).state = 'approved'),
                 recorded as (
                    insert into entry (at, kind, actor, request, body)
                    select $1, 'run.claimed', 'runner:' || $4, (request).id, json_build_object(
                        'run', (run).id, 'attempt', (run).attempt, 'revision', (run).revision,
                        'digest', encode((request).digest, 'hex'))
                    from claimed),
                 redrawn as (
                    update card set version = version + 1 from claimed where card.request = (claimed.request).id
                    returning card.request, exists (select from delivery d where d.card = card.id) as is_shown)
                 select claimed.request as "request!: RequestRow", run as "run!: ClaimedRun",
                    p.plan as "plan?", p.key as "key?",
                    exists (select from step where step.run = (claimed.run).id) as "has_steps!",
                    exists (select from redrawn where is_shown and redrawn.request = (claimed.run).request) as "is_shown!"
                 from claimed left join encrypted_plan p on p.request = (run).request and p.revision = (run).revision"#,
                utc(now),
                i32::try_from(most).unwrap_or(i32::MAX),
                &self.keys.ids()[..],
                worker,
                lease.as_secs_f64(),
                is_full
            );
            let claimed = query.fetch_all(&self.pool).await;
            match claimed {
                Ok(rows) => break rows,
                // Another worker has just started a run that changes the same target. Try again.
                Err(sqlx::Error::Database(error)) if error.constraint() == Some("run_one_per_target") => {}
                Err(error) => return Err(sql("claim runs")(error)),
            }
        };
        let mut claims = Vec::with_capacity(rows.len());
        for row in rows {
            match self.approved_claim(row, now).await {
                Ok(Some(claim)) => claims.push(claim),
                // More runs may be ready.
                Ok(None) => self.wake(Wake::Run),
                Err(error) => {
                    tracing::error!(%error, "cannot read a run from the queue; Petrel tries again when the run's lease expires")
                }
            }
        }
        Ok(claims)
    }

    /// Checks the signatures of a claimed run's request, plan and approval. Ends the run if a
    /// signature is invalid. If the run may need a newer key, other replicas first get
    /// several attempts to claim it.
    async fn approved_claim(self, row: ClaimedRow, now: Timestamp) -> Result<Option<Claim>> {
        let (id, ClaimedRun { token, approval, row: run }) = (row.request.id(), row.run);
        self.wake_with_card(Wake::Request(id), row.is_shown);
        let Some(run) = run.run(&self) else { return self.end_forged(id, FORGED, now).await };
        let needs_other_key = row.request.ask.needs_other_key(&self.keys)
            || row.request.plan.needs_other_key(&self.keys)
            || approval.needs_other_key(&self.keys);
        let approved = row.request.request(&self).and_then(|request| {
            let start_by = Approval::start_by(approval, &request, &self)?;
            // Check the approval's expiry only on the first claim. After a takeover, the runner
            // checks it before the first change.
            (request.state != RequestState::Approved || now < start_by).then_some((request, start_by))
        });
        let Some((mut request, start_by)) = approved else {
            return if needs_other_key && run.attempt <= PATIENCE {
                Ok(None)
            } else {
                self.end_forged(id, FORGED, now).await
            };
        };
        let ready_since = (request.state == RequestState::Approved).then_some(request.updated_at);
        if ready_since.is_some() {
            request = request.start(now).map_err(|refusal| corrupt("claim a run", refusal))?;
        }
        let encrypted = row.key.zip(row.plan).map(|(key, bytes)| Encrypted { key, bytes });
        let plan = encrypted
            .ok_or(KeyError::Forged)
            .and_then(|it| encrypted_plan::decrypt(&self.keys, &request, &it));
        let plan = match plan {
            Ok(plan) => plan,

            Err(error) => {
                tracing::error!(%error, request.id = %id, "ended a run whose encrypted plan cannot be read");
                return self.end_forged(id, NO_PLAN, now).await;
            }
        };
        let temporary =
            if plan.is_short_lived() { temporary::read(&self.pool, &self, id).await? } else { None };
        // Read the step records, so that the run repeats no step. An earlier worker can have written
        // one that the claim's statement did not see. Unlike the attempt, the token only grows.
        let rows = if row.has_steps || token > 1 { self.steps(run.id).await? } else { Vec::new() };
        let has_forged_step = rows.iter().any(|(_, record)| record.is_none());
        let way_back = temporary.as_ref().filter(|_| has_forged_step).and_then(|row| row.way_back(&self));
        let Some(steps) = trusted_steps(rows, way_back) else {
            return self.end_forged(id, UNSIGNED_STEP, now).await;
        };
        let temporary = temporary.map(|row| row.change(None));
        let answers = match &run.question {
            Some(question) => self.answers_to(id, &question.digest()).await?,
            None => Vec::new(),
        };
        let fence = Fence { run: run.id, token };
        Ok(Some(Claim {
            fence,
            run,
            request,
            plan,
            start_by,
            ready_since,
            steps,
            temporary,
            has_forged_step,
            answers,
        }))
    }

    /// Ends a run that must not continue.
    pub(crate) async fn end_forged(
        self,
        id: RequestId,
        because: &str,
        now: Timestamp,
    ) -> Result<Option<Claim>> {
        let db_error = sql("end a forged run");
        let mut tx = self.begin().await.map_err(db_error)?;
        end_forged(&mut tx, id, because, now).await?;
        tx.commit().await.map_err(db_error)?;
        self.wake(Wake::Request(id));
        self.wake(Wake::Notice);
        Ok(None)
    }

    /// Returns the step records of a run.
    async fn steps(self, run: RunId) -> Result<Vec<StoredStep>> {
        let query = sqlx::query_scalar!(
            r#"select s as "step!: Signed<StepRow>" from step s where run = $1 order by phase, index"#,
            run.0
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read steps"))?;
        Ok(rows
            .into_iter()
            .map(|row| (Phase::named(&row.unverified().phase), StepRow::open(row, &self)))
            .collect())
    }

    /// Renews the lease of a run. Returns who cancelled the request, if somebody did.
    pub async fn heartbeat(self, fence: &Fence, lease: Duration) -> Result<Option<Actor>> {
        let query = sqlx::query!(
            "with kept as (
                update run set lease_until = now() + make_interval(secs => $3)
                where id = $1 and token = $2 and worker is not null returning request)
             select id, cancel, cancel_undoes, cancel_signature from request join kept on kept.request = request.id",
            fence.run.0,
            fence.token,
            lease.as_secs_f64()
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("renew a lease"))?;
        let row = row.ok_or(LedgerError::Fenced(fence.run))?;
        let cancellation = Cancellation { id: row.id, cancel: row.cancel, cancel_undoes: row.cancel_undoes };
        Ok(Cancellation::by(Signed::stored(cancellation, row.cancel_signature), &self))
    }

    /// Like [`Self::heartbeat`], but writes nothing, and so does not wait for the disk.
    pub async fn cancellation(self, fence: &Fence) -> Result<Option<Actor>> {
        let query = sqlx::query!(
            "select r.id, cancel, cancel_undoes, cancel_signature from run u join request r on r.id = u.request
             where u.id = $1 and token = $2 and worker is not null",
            fence.run.0,
            fence.token
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("read a cancellation"))?;
        let row = row.ok_or(LedgerError::Fenced(fence.run))?;
        let cancellation = Cancellation { id: row.id, cancel: row.cancel, cancel_undoes: row.cancel_undoes };
        Ok(Cancellation::by(Signed::stored(cancellation, row.cancel_signature), &self))
    }

    /// Returns the number of queued runs and the number of running ones. Runs that wait for the end
    /// of a freeze do not count.
    pub async fn queue_depth(self) -> Result<QueueDepth> {
        let query = sqlx::query!(
            r#"select count(*) filter (where lease_until is null or lease_until < now()) as "queued!",
                      count(*) filter (where lease_until >= now()) as "held!"
               from run where ended_at is null and waits_for is null"#
        );
        let depth = query.fetch_one(&self.pool).await.map_err(sql("count the queue"))?;
        Ok(QueueDepth { queued: depth.queued as u64, running: depth.held as u64 })
    }
}
