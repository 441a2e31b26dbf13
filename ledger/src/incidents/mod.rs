//! Stores incidents and related data ([`model::incident`]) as JSON documents. Callers in the crate
//! `heal` pass pure functions that decide. They run inside of the transactions here. Each change is
//! written together with its entries in the audit log (G10).
//!
//! - [`crate::Incidents::apply_event_batch`] updates alerts and incidents, in one replica at a time.
//! - [`crate::Incidents::change_incident`] changes one incident while holding a lock for its cluster,
//!   because limits and alert storms count everything in the cluster.
//!
//! After quiet times, the planner takes the indexes of open incidents for empty, and scans any of
//! them in full if it sees `ended_at is null`. So frequent statements hide this condition as
//! `num_nulls(ended_at) = 1`, or choose their index with `order by`.

mod attempt;
mod breaker;
pub(crate) mod call;
mod change;
mod claim;
mod diagnosis;
mod event_batch;
mod figures;
pub(crate) mod investigation;
pub(crate) mod moments;
mod read;
pub(crate) mod rows;
mod storm;
mod track_record;
mod write;

pub use change::{HealingState, HistoryWindow};
pub use claim::{CLAIMS_PER_CLUSTER, Wakeups};
pub use event_batch::{AlertUpdate, BatchChanges, BatchKeys, BatchState, IncidentUpdate};
pub use figures::{ActionSuccessRate, RuleFigures};
pub use read::IncidentFilter;
pub use storm::{StormChange, StormState};
pub use write::HealingChange;

use crate::audit::entry_body::body_text;
use crate::database::connection::DbConnection;
use crate::database::time::utc;
use crate::{Result, Wake, sql};
use jiff::Timestamp;
use model::RequestId;
use model::incident::{CircuitBreaker, Group};
use serde_json::Value;

/// An entry for the audit log.
#[derive(Clone, Debug, PartialEq)]
pub struct HealingEntry {
    /// The kind of the entry, such as `incident.opened`.
    pub kind: &'static str,
    pub actor: String,
    pub request: Option<RequestId>,
    pub body: Value,
}

async fn record_all(tx: &mut DbConnection, entries: &[HealingEntry], now: Timestamp) -> Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    let query = sqlx::query!(
        "insert into entry (at, kind, actor, request, body)
         select $1, kind, actor, request, body::json
         from unnest($2::text[], $3::text[], $4::uuid[], $5::text[]) as g (kind, actor, request, body)",
        utc(now),
        &entries.iter().map(|entry| entry.kind.to_string()).collect::<Vec<_>>(),
        &entries.iter().map(|entry| entry.actor.clone()).collect::<Vec<_>>(),
        entries.iter().map(|entry| entry.request.map(|id| id.0)).collect::<Vec<_>>() as _,
        &entries.iter().map(|entry| body_text(&entry.body)).collect::<Vec<_>>()
    );
    query.execute(tx).await.map(drop).map_err(sql("record healing"))
}
