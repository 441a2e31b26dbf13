//! Claims incidents, so that only one worker at a time handles them.

use super::event_batch::end_forged;
use super::signed::IncidentRow;
use crate::incident::{Handling, Incident};
use crate::store::time::utc;
use crate::{IncidentId, Ledger, RequestId, Result, sql};
use jiff::{SignedDuration, Timestamp};

/// Maximum number of incidents of one cluster that a worker handles at the same time. Otherwise a
/// slow cluster would delay the healing of all others.
pub const CLAIMS_PER_CLUSTER: usize = 12;

/// The wake-ups that a worker has received since it last claimed incidents.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wakeups {
    /// Whether an incident may be due.
    pub due: bool,
    /// Requests that have changed.
    pub requests: Vec<RequestId>,
    /// Incidents that became due while a task was already handling them.
    pub incidents: Vec<IncidentId>,
}

impl Ledger {
    /// Claims open incidents that are due or whose request has changed. The claim lasts for
    /// `lease`. Skips the incidents in `except`, and counts them towards [`CLAIMS_PER_CLUSTER`]. If
    /// `heard` is set, considers only incidents that had a wake-up.
    ///
    /// Ends incidents without a valid signature, so that they do not block others.
    pub async fn claim_incidents(
        &self,
        limit: u32,
        except: &[IncidentId],
        heard: Option<&Wakeups>,
        lease: SignedDuration,
        now: Timestamp,
    ) -> Result<Vec<(Incident, Handling)>> {
        // Claim the incidents that are due by this time. `None` disables this condition.
        let due_by = match heard {
            None => Some(Timestamp::MAX),
            Some(heard) => heard.due.then_some(now),
        };
        let nothing = Wakeups::default();
        let heard = heard.unwrap_or(&nothing);
        let query = sqlx::query_scalar!(
            r#"/* incident.claim */ with looked_at as (
                 select id from incident where ended_at is null and due_at <= $1
                 union select id from incident where ended_at is null and request = any ($2)
                 union select unnest($3::uuid[])
             ), ready as (
                 select i.id, i.cluster, i.due_at, i.request_state,
                     row_number() over (partition by i.cluster order by i.due_at) as nth
                 from looked_at join incident i using (id) left join request r on r.id = i.request
                 where i.ended_at is null
                   and (i.due_at <= $4 or r.state is distinct from i.request_state and r.id is not null
                       -- Petrel never waits that long, so this time is forged.
                       or i.due_at > $4::timestamptz + interval '30 days')
                   and i.id <> all ($5)
             ), busy as materialized (
                 select cluster from incident where id = any ($5)
             ), due as (
                 -- Compare the row again, because another worker can claim it before the lock.
                 select i.id from ready join incident i
                     on i.id = ready.id and i.due_at = ready.due_at and i.ended_at is null
                     and i.request_state is not distinct from ready.request_state
                 where nth <= $8
                   and nth <= $8 - (select count(*) from busy where cluster is not distinct from ready.cluster)
                 order by ready.due_at limit $6 for update of i skip locked
             ), claimed as (
                 update incident i set due_at = $7, request_state = coalesce(r.state, i.request_state)
                 from due left join incident old on old.id = due.id left join request r on r.id = old.request
                 where i.id = due.id returning i.*)
             select row_to_json(claimed)::text as "incident!" from claimed"#,
            due_by.map(utc),
            &heard.requests.iter().map(|id| id.0).collect::<Vec<_>>(),
            &heard.incidents.iter().map(|id| id.0).collect::<Vec<_>>(),
            utc(now),
            &except.iter().map(|id| id.0).collect::<Vec<_>>(),
            i64::from(limit),
            utc(now + lease),
            CLAIMS_PER_CLUSTER as i64
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("claim incidents"))?;
        let claimed = self.signed_incidents(&rows);
        if claimed.len() < rows.len() {
            let forged = rows.iter().filter_map(|row| self.parse_or_ignore::<IncidentRow>("incident", row));
            let forged = forged.filter(|row| claimed.iter().all(|(incident, _)| incident.id.0 != row.id));
            end_forged(&self.pool, &forged.map(|row| row.id).collect::<Vec<_>>(), now).await?;
        }
        Ok(claimed)
    }
}
