//! Stores incidents and related data ([`model::incident`]) as JSON documents. Callers in the crate
//! `heal` pass pure functions that decide. Each change is written
//! together with its entries in the audit log (G10).
//!
//! - [`crate::Incidents::apply_event_batch`] updates alerts and incidents, in one replica at a time.
//! - [`crate::Incidents::change_incident`] changes one incident, unless it has changed since it was
//!   read. The start of a healing also checks its limits under a lock of the cluster.
//!
//! After quiet times, the planner takes the indexes of open incidents for empty, and scans any of
//! them in full if it sees `ended_at is null`. So frequent statements hide this condition as
//! `num_nulls(ended_at) = 1`, or choose their index with `order by`.

mod attempt;
mod breaker;
pub(crate) mod call;
mod change;
mod claim;
mod context;
mod diagnosis;
mod event_batch;
mod figures;
pub(crate) mod investigation;
pub(crate) mod moments;
mod read;
pub(crate) mod rows;
mod state;
mod storm;
mod track_record;
mod write;

pub use claim::{CLAIMS_PER_CLUSTER, Claims, NEXT_IN_LINE, Wakeups};
pub use context::IncidentContext;
pub use event_batch::{AlertUpdate, BatchChanges, BatchKeys, BatchState, IncidentUpdate};
pub use figures::{ActionSuccessRate, RuleFigures};
pub use read::IncidentFilter;
pub use state::{HealingState, HistoryWindow};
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
use uuid::Uuid;

/// An entry for the audit log.
#[derive(Clone, Debug, PartialEq)]
pub struct HealingEntry {
    /// The kind of the entry, such as `incident.opened`.
    pub kind: &'static str,
    pub actor: String,
    pub request: Option<RequestId>,
    pub body: Value,
}

/// Entries as the arrays that a statement inserts.
struct EntryColumns {
    kinds: Vec<String>,
    actors: Vec<String>,
    requests: Vec<Option<Uuid>>,
    bodies: Vec<String>,
}

impl EntryColumns {
    fn of(entries: &[HealingEntry]) -> EntryColumns {
        EntryColumns {
            kinds: entries.iter().map(|entry| entry.kind.to_string()).collect(),
            actors: entries.iter().map(|entry| entry.actor.clone()).collect(),
            requests: entries.iter().map(|entry| entry.request.map(|id| id.0)).collect(),
            bodies: entries.iter().map(|entry| body_text(&entry.body)).collect(),
        }
    }
}

async fn record_all(tx: &mut DbConnection, entries: &[HealingEntry], now: Timestamp) -> Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    let entries = EntryColumns::of(entries);
    let query = sqlx::query!(
        "insert into entry (at, kind, actor, request, body)
         select $1, kind, actor, request, body::json
         from unnest($2::text[], $3::text[], $4::uuid[], $5::text[]) as g (kind, actor, request, body)",
        utc(now),
        &entries.kinds,
        &entries.actors,
        &entries.requests as _,
        &entries.bodies
    );
    query.execute(tx).await.map(drop).map_err(sql("record healing"))
}
