//! Numbers for `/metrics` and `petrel check`. They are computed on each call.

use crate::{Ledger, Result, sql};
use model::{RequestId, RequestState};

/// Each list has at most 100 requests, because each request becomes a series of a metric.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Gauges {
    pub open_requests: Vec<(RequestState, u64)>,
    /// Number of runs that wait for a worker.
    pub queued_runs: u64,
    /// Number of runs that a worker is executing.
    pub held_runs: u64,
    /// Requests of the last day whose result is unknown.
    pub unknown_runs: Vec<RequestId>,
    /// Requests of the last hour that failed, and whose changes may still be in effect.
    pub unverified_changes: Vec<RequestId>,
    /// Requests of the last hour whose target may be unhealthy after their undo.
    pub unhealthy_undos: Vec<RequestId>,
    /// Drills and temporary changes whose time is over, and whose undo fails or waits.
    /// Also contains each request whose undo waits for a decision.
    pub overdue_undos: Vec<RequestId>,
    /// Number of cards that wait for delivery.
    pub undelivered_cards: u64,
    /// Number of cards that Petrel stopped trying to deliver within the last day, because a room
    /// kept refusing them. See [`crate::Chat::rooms_given_up`].
    pub given_up_cards: u64,
    /// Number of commands and clicks that nobody has handled yet.
    pub unhandled_inbox_messages: u64,
    /// Number of events from intakes that have not been applied to incidents yet.
    pub waiting_events: u64,
    /// Number of cards that have been due or failing for over a minute.
    pub late_cards: u64,
    /// Number of commands and clicks that have waited for over a minute.
    pub late_commands: u64,
    /// Number of events from intakes that have waited for over a minute.
    pub late_events: u64,
    /// Number of open incidents that have waited for a healing worker for over a minute.
    pub late_incidents: u64,
    /// Number of runs without a worker that were queued, or whose lease expired, over a minute ago.
    pub late_runs: u64,
    pub open_incidents: u64,
    /// Number of healing rules that are blocked until a person unblocks them.
    pub blocked_rules: u64,
    /// Number of clusters with an alert storm.
    pub storms: u64,
    /// Age of the oldest audit log entry that is not sealed, in seconds. 0 if all are sealed.
    pub unsealed_age_s: f64,
    /// Number of rows that this process ignores as forged or unreadable. See
    /// [`Ledger::forged_rows`].
    pub forged_rows: u64,
}

impl Ledger {
    /// Reads all numbers in one round trip. Partial indexes keep this fast as the tables grow.
    pub async fn gauges(&self) -> Result<Gauges> {
        let query = sqlx::query!(
            r#"select
                (select count(*) from request where state = 'awaiting' and expires_at is not null) as "awaiting!",
                (select count(*) from request where state = 'approved' and expires_at is not null) as "approved!",
                (select count(*) from request join run on run.request = request.id
                    where ended_at is null and state = 'running') as "running!",
                (select count(*) from request join run on run.request = request.id
                    where ended_at is null and state = 'verifying') as "verifying!",
                (select count(*) from run where started_at is null and ended_at is null and waits_for is null) as "queued_runs!",
                (select count(*) from run where started_at is not null and ended_at is null and waits_for is null) as "held_runs!",
                array(select request from notice
                    where kind = 'unknown' and due_at > now() - interval '1 day'
                    order by due_at desc limit 100) as "unknown_runs!",
                array(select id from request
                    where failure in ('unverified', 'incomplete') and updated_at > now() - interval '1 hour'
                    -- For the index. No request waits and runs for this long.
                    and created_at > now() - interval '100 days'
                    order by updated_at desc limit 100) as "unverified_changes!",
                array(select id from request
                    where failure in ('unverified_unhealthy', 'undone_unhealthy', 'partly_undone_unhealthy')
                    and updated_at > now() - interval '1 hour' and created_at > now() - interval '100 days'
                    order by updated_at desc limit 100) as "unhealthy_undos!",
                array(select request from run where ended_at is null and (undo_is_late
                    or (phase = 'undo' and question is not null)
                    -- A temporary change has ended or was cancelled, and no worker has claimed its run.
                    or frees_target and question is null
                        and exists (select from temporary_change t where t.run = run.id and t.ends_at < now()))
                    order by started_at limit 100) as "overdue_undos!",
                (select count(*) from delivery where shown < wanted and given_up_at is null) as "undelivered_cards!",
                (select count(*) from delivery where given_up_at > clock_timestamp() - interval '1 day'
                    and given_up_at > failing_since) as "given_up_cards!",
                (select count(*) from inbox where handled_at is null) as "unhandled_events!",
                (select count(*) from event_waiting) as "waiting_events!",
                (select count(*) from delivery where shown < wanted and given_up_at is null
                    and least(failing_since, due_at) < now() - interval '1 minute') as "late_cards!",
                (select count(*) from inbox where handled_at is null
                    and at < now() - interval '1 minute') as "late_commands!",
                (select count(*) from event_waiting where at < now() - interval '1 minute') as "late_events!",
                (select count(*) from incident where ended_at is null
                    and due_at < now() - interval '1 minute') as "late_incidents!",
                (select count(*) from run where ended_at is null and waits_for is null
                    and coalesce(lease_until, queued_at) < now() - interval '1 minute') as "late_runs!",
                (select count(*) from incident where ended_at is null) as "open_incidents!",
                (select count(*) from breaker where blocked_at is not null) as "blocked_rules!",
                (select count(*) from storm where is_active) as "storms!",
                (select coalesce(extract(epoch from clock_timestamp() - min(at)), 0)::float8 from entry
                    where id > coalesce((select max(entry_id[cardinality(entry_id)]) from seal), 0))
                    as "unsealed_age_s!""#
        );
        let counts = query.fetch_one(&self.pool).await.map_err(sql("read gauges"))?;
        let ids = |ids: Vec<uuid::Uuid>| ids.into_iter().map(RequestId).collect();
        Ok(Gauges {
            open_requests: vec![
                (RequestState::Awaiting, counts.awaiting as u64),
                (RequestState::Approved, counts.approved as u64),
                (RequestState::Running, counts.running as u64),
                (RequestState::Verifying, counts.verifying as u64),
            ],
            queued_runs: counts.queued_runs as u64,
            held_runs: counts.held_runs as u64,
            unknown_runs: ids(counts.unknown_runs),
            unverified_changes: ids(counts.unverified_changes),
            unhealthy_undos: ids(counts.unhealthy_undos),
            overdue_undos: ids(counts.overdue_undos),
            undelivered_cards: counts.undelivered_cards as u64,
            given_up_cards: counts.given_up_cards as u64,
            unhandled_inbox_messages: counts.unhandled_events as u64,
            waiting_events: counts.waiting_events as u64,
            late_cards: counts.late_cards as u64,
            late_commands: counts.late_commands as u64,
            late_events: counts.late_events as u64,
            late_incidents: counts.late_incidents as u64,
            late_runs: counts.late_runs as u64,
            open_incidents: counts.open_incidents as u64,
            blocked_rules: counts.blocked_rules as u64,
            storms: counts.storms as u64,
            unsealed_age_s: counts.unsealed_age_s.max(0.0),
            forged_rows: self.forged_rows(),
        })
    }

    /// Names the queues whose workers do not keep up: an item has waited for over a minute.
    pub async fn stalled_queues(&self) -> Result<Vec<String>> {
        let query = sqlx::query_scalar!(
            r#"select name as "name!" from (values
                ('commands', exists (select from inbox where handled_at is null and at < now() - interval '1 minute')),
                ('alerts', exists (select from event_waiting where at < now() - interval '1 minute')),
                ('incidents', exists (select from incident where ended_at is null and due_at < now() - interval '1 minute'))
               ) as queue (name, is_stalled) where is_stalled"#
        );
        query.fetch_all(&self.pool).await.map_err(sql("find stalled queues"))
    }

    /// Returns permissions of the connected role that would allow it to falsify the audit log, such
    /// as `UPDATE on entry`. The list should be empty.
    pub async fn unsafe_audit_log_rights(&self) -> Result<Vec<String>> {
        let query = sqlx::query_scalar!(
            r#"select p || ' on ' || t as "right!"
             from unnest(array['entry', 'seal']) t, unnest(array['INSERT', 'UPDATE', 'DELETE', 'TRUNCATE']) p
             where exists (select from pg_roles where pg_has_role(oid, 'member') and (has_table_privilege(oid, t, p)
                 or p = 'UPDATE' and has_any_column_privilege(oid, t, 'UPDATE')
                 or p = 'INSERT' and t = 'seal' and has_any_column_privilege(oid, t, 'INSERT')
                 or p = 'INSERT' and t = 'entry' and (has_column_privilege(oid, 'entry', 'id', 'INSERT')
                     or has_column_privilege(oid, 'entry', 'xid', 'INSERT'))))
             order by 1"#
        );
        let mut rights = query.fetch_all(&self.pool).await.map_err(sql("read the role's rights"))?;
        rights.extend(crate::schema::unsafe_rights(&self.pool, None).await?);
        Ok(rights)
    }
}
