//! Tracks incidents for which Petrel may have to page people or resolve a page. A trigger marks an
//! incident as due with each change. One worker at a time handles due incidents.

use crate::audit::entry_body::body_text;
use crate::database::time::{timestamp, utc};
use crate::{Incidents, Result, sql};
use chrono::{DateTime, Utc};
use jiff::Timestamp;
use model::IncidentId;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCall {
    pub incident: IncidentId,
    /// The key of the page in the paging service, if people were paged.
    pub page: Option<String>,
    /// When the paging service last accepted the page. `None` before the first page.
    pub paged_at: Option<Timestamp>,
    /// The key that Petrel stored just before it sent a page. The paging service may not have
    /// received the page; only `page` confirms the delivery.
    pub sent: Option<String>,
    due_at: DateTime<Utc>,
}

/// A page that Petrel has sent, or has tried to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentPage {
    pub key: String,
    /// Whether the paging service has accepted the page.
    pub is_accepted: bool,
}

impl Incidents<'_> {
    /// Lists up to 100 incidents that are due: critical ones first, then the oldest.
    pub async fn due_calls(self) -> Result<Vec<DueCall>> {
        let query = sqlx::query!(
            r#"/* call.due */ select incident, page, paged_at, sent, due_at from incident_call c
               -- A trigger writes the time of the database, and the worker that of its clock.
               where due_at <= greatest(now(), $1)
               order by (select severity = 5 from incident where id = c.incident) desc, due_at
               limit 100"#,
            utc(self.now())
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("find incidents to call people about"))?;
        let due = rows.into_iter().map(|row| DueCall {
            incident: IncidentId(row.incident),
            page: row.page,
            paged_at: row.paged_at.map(timestamp),
            sent: row.sent,
            due_at: row.due_at,
        });
        Ok(due.collect())
    }

    /// Sets when to check incidents again. Leaves out those that have changed in the meantime.
    pub async fn postpone_calls(self, checked: &[(&DueCall, Timestamp)]) -> Result<()> {
        if checked.is_empty() {
            return Ok(());
        }
        let query = sqlx::query!(
            "/* call.again */ update incident_call set due_at = ($3::timestamptz[])[array_position($1::uuid[], incident)]
             where incident = any (array(
                 select incident from incident_call
                 where incident = any ($1) and due_at = ($2::timestamptz[])[array_position($1, incident)]
                 for no key update skip locked))",
            &checked.iter().map(|(due, _)| due.incident.0).collect::<Vec<_>>(),
            &checked.iter().map(|(due, _)| due.due_at).collect::<Vec<_>>(),
            &checked.iter().map(|(_, again)| utc(*again)).collect::<Vec<_>>()
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store whom to call about an incident"))
    }

    /// Ends the checks of an incident, unless it has changed in the meantime.
    pub async fn forget_call(self, due: &DueCall) -> Result<()> {
        let query = sqlx::query!(
            "/* call.forget */ delete from incident_call where incident = $1 and due_at = $2",
            due.incident.0,
            due.due_at
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store whom to call about an incident"))
    }

    /// Stores the key of an on-call page before sending it, so that Petrel can resolve the page
    /// even if the paging service's answer is lost.
    pub async fn begin_page(self, incident: IncidentId, key: &str) -> Result<()> {
        let query = sqlx::query!(
            "/* call.page */ update incident_call set sent = $2, sent_at = $3 where incident = $1",
            incident.0,
            key,
            utc(self.now())
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store a page"))
    }

    /// Lists the unresolved pages to which Petrel has added an incident after a time.
    pub async fn pages_since(self, since: Timestamp) -> Result<Vec<RecentPage>> {
        let query = sqlx::query_as!(
            RecentPage,
            r#"select sent as "key!", bool_or(page is not distinct from sent) as "is_accepted!"
               from incident_call where sent_at > $1 and sent is not null group by sent"#,
            utc(since)
        );
        query.fetch_all(&self.pool).await.map_err(sql("list recent pages"))
    }

    /// Stores that people were paged, and writes an entry in the audit log.
    pub async fn record_page(
        self,
        incident: IncidentId,
        key: &str,
        entry: &Value,
        now: Timestamp,
    ) -> Result<()> {
        let query = sqlx::query!(
            "/* call.paged */ with paged as (
                 update incident_call set page = $2, paged_at = $3 where incident = $1 returning incident
             )
             insert into entry (at, kind, actor, body) select $3, 'incident.paged', 'petrel', $4::text::json from paged",
            incident.0,
            key,
            utc(now),
            body_text(entry)
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store that people were paged"))
    }

    /// Forgets the page of an incident, which no longer needs it.
    pub async fn forget_page(self, incident: IncidentId) -> Result<()> {
        let query = sqlx::query!(
            "/* call.unpaged */ update incident_call set page = null, sent = null, paged_at = null where incident = $1",
            incident.0
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store the end of a page"))
    }

    /// Whether another open incident may have used the same key to page people.
    pub async fn is_paged_for_others(self, due: &DueCall, key: &str) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from incident_call where (page = $1 or sent = $1) and incident <> $2) as "exists!""#,
            key,
            due.incident.0
        );
        query.fetch_one(&self.pool).await.map_err(sql("find other incidents of a page"))
    }
}
