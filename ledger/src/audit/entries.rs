//! The audit log (G10): how entries are written, listed and exported. `seal` adds them to the hash
//! chain, `verify` checks the chain, and `checkpoint` signs its end.

use super::entry_body::body_text;
use crate::database::time::{timestamp, utc};
use crate::requests::search::{push_parties, push_text};
use crate::{Audit, Head, Result, sql};
use chrono::{DateTime, Utc};
use jiff::Timestamp;
use model::{Person, RequestId, entry_kind};
use serde_json::{Value, json};
use sqlx::{FromRow, Postgres, QueryBuilder};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Limits the bytes of entries that one statement returns, because forged entries can be huge.
const PAGE_BYTES: i64 = 2 << 20;

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// Increases with each entry. Transactions that were rolled back leave gaps.
    pub id: i64,
    /// The position in the hash chain, from 1 without gaps. `None` if the entry is not sealed yet.
    pub seq: Option<i64>,
    pub at: Timestamp,
    /// The kind of the entry, such as `request.submitted`, `vote.approved` or `step.intended`.
    pub kind: String,
    pub actor: String,
    pub request: Option<RequestId>,
    /// The details as JSON. The exact text is part of the hash chain.
    pub body: Value,
}

/// An entry with its position in the hash chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedEntry {
    pub id: i64,
    pub seq: i64,
    /// The time of the entry, or `None` if the entry is missing in the database.
    pub at: Option<Timestamp>,
    pub kind: String,
    /// The chain's hash at this position, in hex.
    pub hash: String,
    /// The entry as JSON, with its hash.
    pub line: String,
}

#[derive(Clone, Debug, Default)]
pub struct EntryFilter {
    pub request: Option<RequestId>,
    pub actor: Option<String>,
    /// Selects entries of these identities. An empty list selects all.
    pub actors: Vec<String>,
    /// Selects entries about requests for this cluster.
    pub cluster: Option<String>,
    /// Selects entries about requests that change this object, as in [`crate::RequestFilter`].
    pub workload: Option<String>,
    /// Selects entries about requests that this person has approved.
    pub approver: Option<Person>,
    /// Words that the entry or its request must contain.
    pub text: Option<String>,
    /// Leaves out the runner's routine steps.
    pub without_steps: bool,
    /// Selects entries at this time or later.
    pub since: Option<Timestamp>,
    /// Selects entries before this time.
    pub until: Option<Timestamp>,
    /// Selects a kind of entry, or all kinds with this prefix if it ends with a dot.
    pub kind: Option<String>,
    /// Selects entries with smaller ids, for paging.
    pub before: Option<i64>,
    /// Maximum number of entries to return, newest first.
    pub limit: u32,
}

impl EntryFilter {
    fn push_conditions(&self, query: &mut QueryBuilder<Postgres>) {
        if let Some(request) = self.request {
            query.push(" and request = ").push_bind(request.0);
        }
        if let Some(actor) = &self.actor {
            query.push(" and actor = ").push_bind(actor);
        }
        if !self.actors.is_empty() {
            query.push(" and actor = any (").push_bind(&self.actors).push(")");
        }
        if let Some(cluster) = &self.cluster {
            query.push(" and exists (select from request r where r.id = entry.request and r.cluster = ");
            query.push_bind(cluster).push(")");
        }
        if let Some(until) = self.until {
            query.push(" and at < ").push_bind(utc(until));
        }
        if let Some(kind) = &self.kind {
            match kind.ends_with('.') {
                true => query.push(" and starts_with(kind, ").push_bind(kind).push(")"),
                false => query.push(" and kind = ").push_bind(kind),
            };
        }
        if let Some(before) = self.before {
            query.push(" and id < ").push_bind(before);
        }
        if let Some(since) = self.since {
            query.push(" and at >= ").push_bind(utc(since));
        }
        if self.without_steps {
            query.push(
                " and kind not in
                     ('run.claimed', 'run.waiting', 'run.verifying', 'step.intended', 'step.done', 'step.skipped')",
            );
        }
        let of_request = "exists (select from request r where r.id = entry.request";
        if self.workload.is_some() || self.approver.is_some() {
            query.push(" and ").push(of_request);
            push_parties(query, self.workload.as_deref(), self.approver.as_ref());
            query.push(")");
        }
        if let Some(text) = &self.text {
            query.push(" and (true");
            for word in text.split_whitespace() {
                query
                    .push(" and position(")
                    .push_bind(word.to_lowercase())
                    .push(" in lower(body::text)) > 0");
            }
            query.push(" or ").push(of_request);
            push_text(query, text);
            query.push("))");
        }
    }
}

#[derive(FromRow)]
struct EntryRow {
    id: i64,
    seq: Option<i64>,
    at: DateTime<Utc>,
    kind: String,
    actor: String,
    request: Option<Uuid>,
    body: String,
}

impl Audit<'_> {
    /// Writes an entry that belongs to no stored change, such as a query or a sign-in.
    pub async fn record(
        self,
        kind: &str,
        actor: &str,
        request: Option<RequestId>,
        body: &Value,
        now: Timestamp,
    ) -> Result<i64> {
        // Write the entry with one statement, and take no locks that could delay other writers.
        let query = sqlx::query_scalar!(
            "/* entry.record */ insert into entry (at, kind, actor, request, body) values ($1, $2, $3, $4, $5::text::json) returning id",
            utc(now),
            kind,
            actor,
            request.map(|id| id.0),
            body_text(body)
        );
        query.fetch_one(&self.pool).await.map_err(sql("record an entry"))
    }

    /// Records the loss of `known`, formerly the newest entry. Returns false if the entry exists.
    /// Checks and writes in one statement, because the pool can have connections to two servers
    /// during a failover.
    pub async fn record_loss(self, known: &Head, now: Timestamp) -> Result<bool> {
        let query = sqlx::query!(
            "/* audit.lost */ insert into entry (at, kind, actor, body)
             select $1, $2, 'petrel', $3::text::json where not exists (
                 select from (select first_seq, hash from seal where last_seq >= $4 order by last_seq limit 1) s
                 where first_seq <= $4
                     and encode(substring(hash from (32 * ($4 - first_seq) + 1)::integer for 32), 'hex') = $5)",
            utc(now),
            entry_kind::AUDIT_LOST,
            body_text(&json!({"seq": known.seq, "hash": known.hash})),
            known.seq,
            known.hash
        );
        let done = query.execute(&self.pool).await.map_err(sql("record lost entries"))?;
        Ok(done.rows_affected() > 0)
    }

    /// Lists entries, newest first. Returns the first 2 MiB of bodies in full. After that, replaces
    /// each body above 2 MiB / `filter.limit` with `{"too_large": bytes}`.
    pub async fn entries(self, filter: &EntryFilter) -> Result<Vec<Entry>> {
        let share = PAGE_BYTES / i64::from(filter.limit.max(1));
        let mut query = QueryBuilder::<Postgres>::new(format!(
            "select e.id, s.seq, e.at, left(e.kind, 1000) kind, left(e.actor, 1000) actor, e.request,
                 case when e.bytes <= {share} or sum(e.bytes) over (order by e.id desc) <= {PAGE_BYTES}
                     then e.body::text else json_build_object('too_large', e.bytes)::text end body
             from (select *, octet_length(body::text) bytes from entry where true"
        ));
        filter.push_conditions(&mut query);
        query.push(" order by id desc limit ").push(filter.limit);
        // Find the seal of each entry. Ids increase within a seal, so skip all seals whose last id
        // is below the id of the entry.
        query.push(
            ") e left join lateral (
                 select first_seq + array_position(entry_id, e.id) - 1 seq from seal
                 where entry_id[cardinality(entry_id)] >= e.id and entry_id[1] <= e.id and e.id = any (entry_id)
                 order by entry_id[cardinality(entry_id)] limit 1
             ) s on true order by e.id desc",
        );
        let query = query.build_query_as();
        let rows: Vec<EntryRow> = query.fetch_all(&self.pool).await.map_err(sql("list entries"))?;
        let entry = |row: EntryRow| Entry {
            id: row.id,
            seq: row.seq,
            at: timestamp(row.at),
            kind: row.kind,
            actor: row.actor,
            request: row.request.map(RequestId),
            // Show invalid JSON as text, so that forged entries stay visible.
            body: serde_json::from_str(&row.body).unwrap_or(Value::String(row.body)),
        };
        Ok(rows.into_iter().map(entry).collect())
    }

    /// Returns the summary of the plan at the time of an entry, by the entry's id. Leaves out the
    /// entries whose request has had no new plan since.
    pub async fn replaced_plans(self, entries: &[Entry]) -> Result<BTreeMap<i64, String>> {
        let query = sqlx::query!(
            r#"select e.id as "id!", left(planned.body ->> 'summary', 1000) as summary from entry e
               cross join lateral (
                   select body from entry where request = e.request and id <= e.id and kind in ($2, $3)
                   order by id desc limit 1) planned
               where e.id = any ($1)
                 and exists (select from entry where request = e.request and id > e.id and kind = $3)"#,
            &entries.iter().map(|entry| entry.id).collect::<Vec<_>>(),
            entry_kind::REQUEST_SUBMITTED,
            entry_kind::REQUEST_REPLANNED
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the earlier plans of requests"))?;
        Ok(rows.into_iter().filter_map(|row| Some((row.id, row.summary?))).collect())
    }

    /// Writes the sealed entries after position `since` that match a filter, whatever its limit, as JSON
    /// lines with position and hash. A missing or too large entry gets a line that says so. Returns the
    /// number of lines.
    pub async fn export(
        self,
        since: Option<i64>,
        filter: &EntryFilter,
        mut line: impl FnMut(&str) -> std::io::Result<()> + Send,
    ) -> Result<u64> {
        let (mut after, mut count) = (since.unwrap_or(0), 0);
        loop {
            let page = self.sealed_after(after, PAGE_BYTES).await?;
            let mut query = QueryBuilder::<Postgres>::new("select id from entry where id = any (");
            query.push_bind(Vec::from_iter(page.iter().map(|entry| entry.id))).push(")");
            filter.push_conditions(&mut query);
            let found: Vec<i64> =
                query.build_query_scalar().fetch_all(&self.pool).await.map_err(sql("filter entries"))?;
            let found = BTreeSet::from_iter(found);
            // A missing entry could have matched.
            for entry in page.iter().filter(|entry| entry.at.is_none() || found.contains(&entry.id)) {
                line(&entry.line).map_err(|error| sql("write the export")(error.into()))?;
                count += 1;
            }
            match page.last() {
                Some(last) => after = last.seq,
                None => return Ok(count),
            }
        }
    }

    /// Returns the chain's hash at a position, or `None` if the log has no such position.
    pub async fn hash_at(self, seq: i64) -> Result<Option<String>> {
        let entries = self.sealed_after(seq - 1, 0).await?;
        Ok(entries.into_iter().find(|entry| entry.seq == seq).map(|entry| entry.hash))
    }

    /// Returns the next sealed entries after a position, in order: at most 1,000, and about 2 MiB.
    /// If an entry exceeds `max_entry_bytes` as JSON, or its kind and actor exceed 1,000 bytes,
    /// omits the body and puts the size in `too_large`.
    pub async fn sealed_after(self, after: i64, max_entry_bytes: i64) -> Result<Vec<SealedEntry>> {
        // Each seal covers at least one position, so reading 1,000 seals is enough. `offset 0`
        // makes Postgres measure each body only once.
        let query = sqlx::query!(
            r#"/* audit.sealed */ select seq as "seq!", id as "id!", hash as "hash!", at as "at?",
                 left(kind, 1000) as "kind?", left(actor, 1000) as "actor?", request as "request?",
                 case when fits then body::text end as "body?", bytes as "bytes?"
             from (
                 select s.first_seq + p.nth - 1 as seq, p.id,
                     encode(substring(s.hash from (32 * (p.nth - 1) + 1)::integer for 32), 'hex') as hash,
                     e.at, e.kind, e.actor, e.request, e.body, e.bytes, f.fits,
                     sum(e.bytes) filter (where f.fits) over (
                         order by s.first_seq + p.nth - 1 rows between unbounded preceding and 1 preceding
                     ) as earlier_bytes
                 from (select first_seq, entry_id, hash from seal where last_seq > $1 order by last_seq limit 1000) s
                 cross join unnest(s.entry_id) with ordinality p (id, nth)
                 left join lateral (
                     select *, octet_length(kind)::bigint + octet_length(actor) + octet_length(body::text) as bytes
                     from entry where id = p.id offset 0
                 ) e on true
                 cross join lateral (
                     select e.bytes <= $2 and octet_length(e.kind) + octet_length(e.actor) <= 1000 as fits
                 ) f
                 where s.first_seq + p.nth - 1 between $1 + 1 and $1 + 1000
             ) page
             where coalesce(earlier_bytes, 0) < $3::bigint
             order by 1"#,
            after,
            max_entry_bytes,
            PAGE_BYTES
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the sealed entries"))?;
        let sealed = rows.into_iter().map(|row| {
            let (seq, id, hash, at) = (row.seq, row.id, row.hash, row.at.map(timestamp));
            let line = match (at, row.bytes) {
                (Some(at), Some(bytes)) => {
                    // Measure again, because escaping makes a text up to six times as long.
                    let (mut kind, mut actor) = (json!(row.kind).to_string(), json!(row.actor).to_string());
                    let body = row.body.map(exported);
                    let bytes = body.as_ref().map_or(bytes, |body| (kind.len() + actor.len() + body.len()) as i64);
                    let content = match body.filter(|_| bytes <= max_entry_bytes) {
                        Some(body) => format!(r#""body":{body}"#),
                        None => {
                            (kind, actor) = (short_json(&row.kind), short_json(&row.actor));
                            format!(r#""too_large":{bytes}"#)
                        }
                    };
                    let request = json!(row.request);
                    format!(
                        r#"{{"seq":{seq},"id":{id},"at":"{at}","kind":{kind},"actor":{actor},"request":{request},{content},"hash":"{hash}"}}"#
                    )
                }
                _ => format!(r#"{{"seq":{seq},"id":{id},"missing":true,"hash":"{hash}"}}"#),
            };
            SealedEntry { id, seq, at, kind: row.kind.unwrap_or_else(|| "missing".into()), hash, line }
        });
        Ok(sealed.collect())
    }
}

/// Returns the first 500 characters of a kind or an actor as JSON, which has at most 3,002 bytes.
fn short_json(name: &Option<String>) -> String {
    json!(name.as_ref().map(|name| name.chars().take(500).collect::<String>())).to_string()
}

/// Returns the exact text of a body, because the text is hashed. A forged body that is not valid
/// JSON becomes a JSON string, so that it cannot stop the export.
fn exported(body: String) -> String {
    match serde_json::from_str::<Value>(&body) {
        // Line breaks can be replaced safely, because in valid JSON they appear only between
        // tokens.
        Ok(_) => body.replace(['\n', '\r'], " "),
        Err(_) => json!(body).to_string(),
    }
}
