//! Tells all workers of a process with one statement when their queues have work, so that idle
//! workers need not poll. It finds what no wake-up announces: timers, expired leases, and the changes
//! of a process that died before it could notify.

use super::background::{BackgroundConnection, SharedPoll};
use super::time::utc;
use crate::{LedgerError, Result, sql};
use clock::Clock;
use sqlx::AssertSqlSafe;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const READ_EVERY: Duration = Duration::from_secs(1);
/// Replicas learn the same times. With jitter, each of them is sometimes the first.
const JITTER: Duration = Duration::from_millis(20);

/// The queues that have work before the next reading, and when.
pub(crate) type Agenda = Arc<[(Queue, Instant)]>;

macro_rules! queues {
    ($($(#[$doc:meta])* $name:ident => $due_in:literal,)+) => {
        /// A kind of work that a [`crate::Ticker`] can wait for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Queue {
            $($(#[$doc])* $name,)+
            /// The end of the hash chain has changed.
            LogEnd,
        }

        const QUEUES: &[(Queue, &str)] = &[$((Queue::$name, $due_in)),+];
    };
}

// Each query returns the time until its queue has work, or nothing. It may report work that does not
// exist, but must miss none. `$1` is the clock of the process, for workers that decide by that clock.
queues! {
    /// Runs without a worker.
    Runs => "select least(
        (select min(lease_until) - now() from run),
        (select interval '0' from run where ended_at is null and lease_until is null and waits_for is null limit 1))",
    /// Runs that a planned start, a freeze or a cap may delay.
    DelayedRuns => "select interval '0' from run
        where ended_at is null and waits_for is not null and phase = 'act' and question is null",
    /// Waiting runs whose conditions must be checked.
    DueRuns => "select min(due_at) - $1 from run where ended_at is null",
    /// Break-glass requests that have not started.
    Emergencies => "select interval '0' from run
        where urgent and ended_at is null and lease_until is null and waits_for is null and started_at is null",
    TemporaryChanges => "select interval '0' from temporary_change where ended_at is null",
    Expiries => "select min(expires_at) - $1 from request",
    StandingPlans => "select interval '0' from standing_plan where ended_at is null",
    /// Changes of Helm releases that may continue on another cluster.
    NextClusters => "select interval '0' from request
        where action in ('helm-install', 'helm-upgrade') and state = 'succeeded'
          and created_at > $1 - interval '41 days' and updated_at >= $1 - interval '1 hour'",
    /// Drills without a report.
    Drills => "select interval '0' from request r where action = 'drill'
        and not exists (select from drill d where d.request = r.id offset 0)
        and exists (select from run u where u.request = r.id and u.started_at is not null and u.ended_at is not null offset 0)",
    Cards => "select min(due_at) - now() from delivery where shown < wanted and given_up_at is null",
    Notices => "select min(due_at) - now() from notice where posted_at is null",
    /// Commands and clicks that nobody has handled yet.
    Inbox => "select interval '0' from inbox where handled_at is null and token < 100",
    /// Events without an incident, and alerts that stop flapping.
    Events => "select least(
        (select interval '0' from event_waiting limit 1), (select min(settle_at) - $1 from alert))",
    /// Incidents that are due, have a forged time, or have missed a change of their request.
    Incidents => "select least(
        (select min(due_at) - $1 from incident where ended_at is null),
        (select interval '0' from incident where ended_at is null and due_at > $1 + interval '30 days' limit 1),
        (select interval '0' from incident i where ended_at is null and request is not null
            and (select r.state is distinct from i.request_state from request r where r.id = i.request) limit 1))",
    /// Incidents for which people may have to be paged.
    Calls => "select min(due_at) - greatest(now(), $1) from incident_call",
    WorkloadWatches => "select min(due_at) - $1 from workload_watch",
    Investigations => "select min(due_at) - now() from investigation",
    /// Silences and maintenance windows that are in force, announced, or have just ended.
    Silences => "select interval '0' from silence where until > $1 - interval '1 minute'",
    /// Entries of the audit log that the last seal has not seen, as in `seal_entries`.
    UnsealedEntries => "select interval '0'
        from (select) one left join (select snapshot, cut, floor from seal order by last_seq desc limit 1) s on true
        where s.cut is not null or exists (select from (
            select id from entry where xid >= pg_snapshot_xmax(coalesce(s.snapshot, '1:1:'))
            union all
            select id from entry where xid = any (array(select pg_snapshot_xip(s.snapshot)))
            offset 0) unseen where id > coalesce(s.floor, 0))",
}

static STATEMENT: LazyLock<Arc<str>> = LazyLock::new(|| {
    let seconds = QUEUES.iter().map(|(_, due_in)| format!("extract(epoch from ({due_in} limit 1))"));
    let statement = format!(
        "/* agenda */ select array[{}]::float8[],
             (select substring(hash from octet_length(hash) - 31) from seal order by last_seq desc limit 1),
             current_setting('transaction_read_only')::bool",
        Vec::from_iter(seconds).join(",\n")
    );
    statement.into()
});

/// Starts reading the agenda. After an error, all queues count as due, so that the workers poll.
pub(crate) fn start(connection: BackgroundConnection, clock: Clock) -> SharedPoll<Agenda> {
    let (poll, mut round) = SharedPoll::new(READ_EVERY);
    tokio::spawn(async move {
        let mut log_end = None;
        while let Some(workers) = round.next().await {
            let agenda = read(&connection, &clock, &mut log_end).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot ask which queues have work; workers poll instead");
                let all = QUEUES.iter().map(|(queue, _)| *queue).chain([Queue::LogEnd]);
                all.map(|queue| (queue, Instant::now())).collect()
            });
            let _ = workers.send(agenda);
        }
    });
    poll
}

async fn read(
    connection: &BackgroundConnection,
    clock: &Clock,
    log_end: &mut Option<Vec<u8>>,
) -> Result<Agenda> {
    let db_error = sql("ask which queues have work");
    let mut open = connection.take().await.map_err(db_error)?;
    let query = sqlx::query_as(AssertSqlSafe(STATEMENT.clone())).bind(utc(clock.now()));
    let (due_in, end, is_read_only): (Vec<Option<f64>>, Option<Vec<u8>>, bool) =
        query.fetch_one(&mut open.connection).await.map_err(db_error)?;
    // After a failover, the old server still answers. Fail, to connect again.
    if is_read_only {
        return Err(LedgerError::ReadOnly);
    }
    open.put_back();
    let now = clock.instant();
    let due = QUEUES.iter().zip(due_in).filter_map(|((queue, _), seconds)| {
        let seconds = seconds.filter(|seconds| *seconds <= READ_EVERY.as_secs_f64())?;
        Some((*queue, now + Duration::from_secs_f64(seconds.max(0.0)) + JITTER.mul_f64(rand::random())))
    });
    let has_new_end = std::mem::replace(log_end, end) != *log_end;
    Ok(due.chain(has_new_end.then_some((Queue::LogEnd, now))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RequestOrigin, testing};
    use model::examples;

    #[tokio::test]
    async fn the_agenda_lists_only_queues_with_work() {
        let (ledger, _) = testing::fresh("agenda").await;
        let mut log_end = None;
        let mut due = async || {
            let agenda = read(&ledger.background, ledger.clock(), &mut log_end).await.unwrap();
            // The expiry depends on the date of the example.
            Vec::from_iter(agenda.iter().map(|(queue, _)| *queue).filter(|queue| *queue != Queue::Expiries))
        };
        assert_eq!(due().await, []);

        let mut request = examples::request("checkout", examples::allow());
        request.ask.room = Some(model::RoomId("console:ops".into()));
        ledger
            .requests()
            .submit(&request, &examples::plan("checkout"), &[], &RequestOrigin::Other)
            .await
            .unwrap();
        assert_eq!(due().await, [Queue::Runs, Queue::Cards, Queue::UnsealedEntries]);

        ledger.runs().claim_runs("worker", Duration::from_secs(600), 1, examples::NOW).await.unwrap();
        ledger.audit().seal().await.unwrap();
        assert_eq!(due().await, [Queue::Cards, Queue::LogEnd]);
        assert_eq!(due().await, [Queue::Cards]);
    }
}
