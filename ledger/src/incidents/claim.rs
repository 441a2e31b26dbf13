//! Claims incidents, so that only one worker at a time handles them.

use super::event_batch::end_forged;
use super::rows::IncidentRow;
use crate::database::time::utc;
use crate::signed::Signed;
use crate::{Incidents, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::incident::{Handling, Incident};
use model::{IncidentId, RequestId};
use uuid::Uuid;

/// Maximum number of incidents of one cluster that a worker handles at the same time. Otherwise a
/// slow cluster would delay the healing of all others.
pub const CLAIMS_PER_CLUSTER: usize = 12;

/// Maximum number of incidents of one cluster in [`Claims::next`].
pub const NEXT_IN_LINE: usize = 4 * CLAIMS_PER_CLUSTER;

#[derive(Debug, Default)]
pub struct Claims {
    pub claimed: Vec<(Incident, Handling)>,
    /// The first of the incidents that had to wait. A worker passes them as [`Wakeups::incidents`], so
    /// that its next claims need not rank all due incidents again.
    pub next: Vec<IncidentId>,
}

/// The wake-ups that a worker has received since it last claimed incidents.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wakeups {
    /// Whether an incident may be due.
    pub due: bool,
    /// Requests that have changed.
    pub requests: Vec<RequestId>,
    /// Incidents that are next in line, or that became due while a task was already handling them.
    pub incidents: Vec<IncidentId>,
}

impl Incidents<'_> {
    /// Counts the other open incidents that are at least as new and as severe, up to `limit`.
    pub async fn count_newer(self, id: IncidentId, limit: u32) -> Result<u32> {
        let query = sqlx::query_scalar!(
            r#"select (select count(*) from (
                   select from incident where ended_at is null and opened_at >= own.opened_at and severity >= own.severity
                   order by opened_at offset 1 limit $2) newer) as "count!"
               from incident own where id = $1"#,
            id.0,
            i64::from(limit)
        );
        let count = query.fetch_optional(&self.pool).await.map_err(sql("count newer incidents"))?;
        Ok(count.unwrap_or(0) as u32)
    }

    /// Makes the open incidents due that nobody would look at during the next minute, because the rules
    /// have changed. Leaves out those that a transaction is changing.
    pub async fn wake_resting(self, now: Timestamp) -> Result<()> {
        let query = sqlx::query!(
            "/* incident.wake */ update incident set due_at = $1 where id = any (array(
                 select id from incident
                 where ended_at is null and request is null and due_at > $1::timestamptz + interval '1 minute'
                 for no key update skip locked))",
            utc(now)
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("wake incidents"))
    }

    /// Claims open incidents that are due or whose request has changed. The claim lasts for
    /// `lease`. Skips the incidents in `except`, and counts them towards [`CLAIMS_PER_CLUSTER`]. If
    /// `heard` is set, considers only incidents that had a wake-up.
    ///
    /// A critical incident counts as due for five minutes longer than it is. So it comes first in a
    /// burst, but cannot keep others waiting for ever. Ten due incidents of a namespace count as ten
    /// seconds later, up to four minutes, so that a flood does not delay other namespaces.
    ///
    /// Ends incidents without a valid signature, so that they do not block others.
    pub async fn claim_incidents(
        self,
        limit: u32,
        except: &[IncidentId],
        heard: Option<&Wakeups>,
        lease: SignedDuration,
        now: Timestamp,
    ) -> Result<Claims> {
        // Look at the incidents that are due by this time. `None` disables this condition.
        let due_by = heard.is_none_or(|heard| heard.due).then_some(now);
        let is_scan = heard.is_none();
        let nothing = Wakeups::default();
        let heard = heard.unwrap_or(&nothing);
        // The statement has no joins. After quiet times, the planner expects a single open incident
        // and chooses nested loops, which take minutes for thousands of them.
        let query = sqlx::query!(
            r#"/* incident.claim */ with looked_at as materialized (
                 (select id, cluster, namespace, due_at, request, request_state, severity from incident
                  where ended_at is null and due_at <= $1 order by due_at)
                 union all
                 select id, cluster, namespace, due_at, request, request_state, severity from incident
                 where num_nulls(ended_at) = 1 and (due_at <= $1) is not true and id = any (
                     array(select id from incident where cardinality($2::uuid[]) > 0 and ended_at is null and request = any ($2))
                     || $3::uuid[]
                     || array(select id from incident where $9 and ended_at is null
                              and (request is not null or due_at > $4::timestamptz + interval '30 days')))
             ), ready as materialized (
                 select id, cluster, due_at, request_state,
                     due_at - case when severity = 5 then interval '5 minutes' else '0' end
                         + least(count(*) over (partition by cluster, namespace) / 10, 24)::int * interval '10 seconds' as turn
                 from looked_at i
                 where id <> all ($5) and (due_at <= $4
                     or (select r.state is distinct from i.request_state from request r where r.id = i.request)
                     -- Petrel never waits that long, so this time is forged.
                     or due_at > $4::timestamptz + interval '30 days')
             ), busy as materialized (
                 select cluster from incident where id = any ($5)
             ), ranked as materialized (
                 select * from (select *, row_number() over (partition by cluster order by turn) as nth from ready) i
                 where nth <= $10
             ), chosen as materialized (
                 select * from ranked i
                 where case when nth <= $8
                     then nth <= $8 - (select count(*) from busy where cluster is not distinct from i.cluster) end
                 -- The next step compares each pair of these rows. Other workers may have locked some.
                 order by turn limit $6::bigint + 32
             ), due as materialized (
                 -- Compare the row again, because another worker can claim it before the lock.
                 select id from incident i
                 where id = any (array(select id from chosen))
                   and (select i.ended_at is null and i.due_at = c.due_at
                            and i.request_state is not distinct from c.request_state
                        from chosen c where c.id = i.id)
                 order by (select turn from chosen c where c.id = i.id) limit $6 for update skip locked
             ), claimed as (
                 update incident i set due_at = $7,
                     request_state = coalesce((select state from request r where r.id = i.request), request_state)
                 where id = any (array(select id from due)) returning i)
             select array(select i from claimed) as "claimed!: Vec<Signed<IncidentRow>>",
                 array(select id from ranked where id <> all (array(select id from due))
                       order by nth, turn limit 200) as "next!"
             -- A claim that a crash of the database loses is made again, so it need not wait for the disk.
             from set_config('synchronous_commit', 'off', true)"#,
            due_by.map(utc),
            &heard.requests.iter().map(|id| id.0).collect::<Vec<_>>(),
            &heard.incidents.iter().map(|id| id.0).collect::<Vec<_>>(),
            utc(now),
            &except.iter().map(|id| id.0).collect::<Vec<_>>(),
            i64::from(limit),
            utc(now + lease),
            CLAIMS_PER_CLUSTER as i64,
            is_scan,
            NEXT_IN_LINE as i64
        );
        let found = query.fetch_one(&self.pool).await.map_err(sql("claim incidents"))?;
        let mut forged: Vec<Uuid> = found.claimed.iter().map(|row| row.unverified().id).collect();
        let claimed = self.signed_incidents(found.claimed);
        forged.retain(|id| claimed.iter().all(|(incident, _)| incident.id.0 != *id));
        end_forged(&self.pool, &forged, now).await?;
        Ok(Claims { claimed, next: found.next.into_iter().map(IncidentId).collect() })
    }
}
