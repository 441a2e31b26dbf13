//! Limits on the number of concurrent requests. They are exact with any number of replicas, because
//! each transaction takes a lock before it counts.

use crate::Requests;
use crate::database::connection::DbConnection;
use crate::database::time::utc;
use crate::{Result, sql};
use jiff::SignedDuration;
use model::{Claim, Request, RequestState, RunId};
use serde::Deserialize;

/// Which requests a limit counts together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConcurrencyScope {
    /// All requests by the same person.
    Person,
    /// All requests for the same action on the same cluster.
    Action,
    /// All requests on the same cluster.
    Cluster,
}

/// A limit on requests that are approved, running or verifying at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConcurrencyLimit {
    /// The name of the cap in the policy file.
    pub cap: String,
    pub each: ConcurrencyScope,
    pub at_once: u32,
}

/// A limit that does not allow another request now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitReached {
    pub limit: ConcurrencyLimit,
    /// Number of requests that are active now.
    pub running: u32,
}

impl Requests<'_> {
    /// Returns the first concurrency limit that stops a claimed run from making its first change.
    /// Counts only runs that started earlier, so that competing runs do not all stop each other.
    pub async fn limit_reached_before(
        self,
        claim: &Claim,
        limits: &[ConcurrencyLimit],
    ) -> Result<Option<LimitReached>> {
        if limits.is_empty() {
            return Ok(None);
        }
        let mut connection = self.pool.acquire().await.map_err(sql("count running requests"))?;
        first_reached(&mut connection, limits, &claim.request, Some(claim.run.id)).await
    }
}

/// Checks the limits for an approved request, and returns the first limit that is reached. Keeps
/// the locks until the transaction ends, so that the next transaction counts this request.
pub(crate) async fn lock_and_check(
    tx: &mut DbConnection,
    limits: &[ConcurrencyLimit],
    request: &Request,
) -> Result<Option<LimitReached>> {
    if request.state != RequestState::Approved {
        return Ok(None);
    }
    let cluster = &request.plan.target.cluster;
    let mut keys: Vec<String> = limits
        .iter()
        .map(|limit| match limit.each {
            ConcurrencyScope::Person => format!("person {}", request.ask.person),
            ConcurrencyScope::Action => format!("action {} {cluster}", request.ask.action),
            ConcurrencyScope::Cluster => format!("cluster {cluster}"),
        })
        .collect();
    // Always lock in the same order to avoid deadlocks.
    keys.sort();
    keys.dedup();
    for key in keys {
        lock(tx, &key).await?;
    }
    first_reached(tx, limits, request, None).await
}

pub(crate) async fn lock(tx: &mut DbConnection, limit: &str) -> Result<()> {
    let query =
        sqlx::query!("select pg_advisory_xact_lock(hashtextextended('petrel ceiling ' || $1, 0))", limit);
    query.execute(tx).await.map(drop).map_err(sql("count requests"))
}

/// Whether an AI agent stays within its limit of requests per hour, including this one. Keeps a
/// lock until the transaction ends, like [`lock_and_check`].
pub(crate) async fn is_in_budget(tx: &mut DbConnection, request: &Request, per_hour: u32) -> Result<bool> {
    let ask = &request.ask;
    lock(tx, &format!("agent {}", ask.actor)).await?;
    let query = sqlx::query_scalar!(
        r#"select count(*) as "count!" from request
           where person = $1 and actor = $2 and created_at > $3
             -- Later requests are forged, and would count for ever.
             and created_at < $3::timestamptz + interval '2 hours' and not dry_run"#,
        ask.person.0,
        ask.actor.as_str(),
        utc(request.created_at - SignedDuration::from_hours(1))
    );
    let count = query.fetch_one(tx).await.map_err(sql("count the requests of an agent"))?;
    Ok(count <= i64::from(per_hour))
}

/// Returns the first concurrency limit that other requests already fill. Waiting runs do not count.
/// If `run` is set, only runs that started before it count.
async fn first_reached(
    connection: &mut DbConnection,
    limits: &[ConcurrencyLimit],
    request: &Request,
    run: Option<RunId>,
) -> Result<Option<LimitReached>> {
    for limit in limits {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from request join run on run.request = request.id
               where run.ended_at is null and run.waits_for is null and (expires_at is null or expires_at > $1)
                 -- A request with a new plan is already active, so it must not count itself.
                 and request.id <> $2
                 and ($3::uuid is null
                     or (at_work_since, run.id) < (select own.at_work_since, own.id from run own where own.id = $3))
                 and case $4 when 'person' then person = $5 when 'action' then cluster = $6
                     and (action = $7 or action = 'undo' and parameters ->> 'reverses' = $7) else cluster = $6 end"#,
            utc(request.updated_at),
            request.id.0,
            run.map(|run| run.0),
            match limit.each {
                ConcurrencyScope::Person => "person",
                ConcurrencyScope::Action => "action",
                ConcurrencyScope::Cluster => "cluster",
            },
            request.ask.person.0,
            request.plan.target.cluster,
            request.ask.judged_action()
        );
        let running = query.fetch_one(&mut *connection).await.map_err(sql("count running requests"))?;
        if running >= i64::from(limit.at_once) {
            return Ok(Some(LimitReached { limit: limit.clone(), running: running as u32 }));
        }
    }
    Ok(None)
}
