//! Marks requests, with their votes and runs.

use super::old_log::{OldEntry, OldLog, entries_of, rows_of};
use crate::convert::{CONVERT, Converter, to_format_3};
use crate::database::record::JsonText;
use crate::{Result, sql};
use jiff::Timestamp;
use model::{Digest, Plan, RequestState, RunId, Verdict, entry_kind};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::PgConnection;
use uuid::Uuid;

#[derive(Deserialize)]
struct OldRequest {
    id: Uuid,
    actor: String,
    revision: i32,
    plan: Value,
    digest: Digest,
    state: RequestState,
    cancel: Option<String>,
    not_before: Option<Timestamp>,
    created_at: Timestamp,
    #[serde(flatten)]
    other: Value,
}

#[derive(Deserialize)]
struct OldVote {
    revision: i32,
    person: String,
    actor: String,
    verdict: Verdict,
    digest: Digest,
    #[serde(flatten)]
    other: Value,
}

#[derive(Deserialize)]
struct OldRun {
    id: RunId,
    revision: i32,
    started_at: Option<Timestamp>,
}

/// Also removes the secrets from the plans.
pub(super) async fn mark_requests(
    tx: &mut PgConnection,
    log: &OldLog,
    converter: &Converter<'_>,
    mark: &str,
) -> Result<()> {
    let query = sqlx::query_scalar("select id from request where ask_signature = '' order by id");
    let ids: Vec<Uuid> = query.fetch_all(&mut *tx).await.map_err(sql(CONVERT))?;
    for id in ids {
        let entries = entries_of(tx, id, log.requests).await?;
        let rows = rows_of(tx, "select row_to_json(r)::text from request r where id = $1", id).await?;
        let Some(row) = rows.into_iter().find(|row| agrees(row, &entries) == Some(true)) else { continue };
        let Ok(plan) = Plan::deserialize(to_format_3::plan(row.plan.clone())) else {
            continue;
        };
        let is_cancellation = |entry: &OldEntry| {
            entry.kind == entry_kind::REQUEST_CANCELLED && Some(&entry.actor) == row.cancel.as_ref()
        };
        let update = sqlx::query(
            "update request set plan = $2::json, ask_signature = $3, plan_signature = $3, cancel_signature = $4
             where id = $1",
);
        let update = update.bind(id).bind(JsonText::without_nul(&(converter.mask)(&plan))?.0).bind(mark);
        update
            .bind(entries.iter().any(is_cancellation).then_some(mark))
            .execute(&mut *tx)
            .await
            .map_err(sql(CONVERT))?;
        mark_votes(tx, id, &entries, mark).await?;
        mark_runs(tx, &row, &entries, mark).await?;
    }
    Ok(())
}

async fn mark_votes(tx: &mut PgConnection, id: Uuid, entries: &[OldEntry], mark: &str) -> Result<()> {
    for vote in
        rows_of::<OldVote>(tx, "select row_to_json(v)::text from vote v where request = $1", id).await?
    {
        let kind = match vote.verdict {
            Verdict::Approve => entry_kind::VOTE_APPROVED,
            Verdict::Deny => entry_kind::VOTE_DENIED,
        };
        let fields = json!({
            "person": vote.person, "groups": vote.other["groups"], "revision": vote.revision, "digest": vote.digest,
            "reason": vote.other["reason"], "typed": vote.other["typed"],
        });
        if entries.iter().any(|one| one.kind == kind && one.actor == vote.actor && one.has(&fields)) {
            let update = sqlx::query(
                "update vote set signature = $4 where request = $1 and revision = $2 and person = $3",
            );
            update
                .bind(id)
                .bind(vote.revision)
                .bind(&vote.person)
                .bind(mark)
                .execute(&mut *tx)
                .await
                .map_err(sql(CONVERT))?;
        }
    }
    Ok(())
}

/// Marks the approval of the current run. Without `start_by`, it can start nothing.
async fn mark_runs(
    tx: &mut PgConnection,
    request: &OldRequest,
    entries: &[OldEntry],
    mark: &str,
) -> Result<()> {
    let runs: Vec<OldRun> =
        rows_of(tx, "select row_to_json(u)::text from run u where request = $1", request.id).await?;
    for run in runs.iter().filter(|run| run.revision == request.revision) {
        let approved = json!({"state": RequestState::Approved});
        let claimed = json!({"run": run.id, "digest": request.digest});
        let evidence = if run.started_at.is_some() { claimed } else { approved };
        if entries.iter().any(|entry| entry.has(&evidence)) {
            let update = sqlx::query("update run set approval = $2, start_by = null where id = $1");
            update.bind(run.id.0).bind(mark).execute(&mut *tx).await.map_err(sql(CONVERT))?;
        }
    }
    Ok(())
}

/// Whether the log has this request, its current plan and its state.
fn agrees(row: &OldRequest, entries: &[OldEntry]) -> Option<bool> {
    let submitted = entries.iter().find(|entry| entry.kind == entry_kind::REQUEST_SUBMITTED)?;
    let columns = [
        "key",
        "person",
        "line",
        "why",
        "action",
        "parameters",
        "break_glass",
        "dry_run",
        "with_person",
        "ticket",
    ];
    let mut asked: Value = columns.into_iter().map(|name| (name, row.other[name].clone())).collect();
    asked["not_before"] = json!(row.not_before);
    let is_asked = (submitted.at, &submitted.actor) == (row.created_at, &row.actor)
        && submitted.has(&asked)
        && submitted.body["target"]["cluster"] == row.other["cluster"];

    let is_revision = |entry: &&OldEntry| {
        entry.kind == entry_kind::REQUEST_REPLANNED && entry.body["revision"] == row.revision
    };
    let planned = if row.revision == 1 { submitted } else { entries.iter().find(is_revision)? };
    let decided = json!({
        "digest": row.digest, "summary": row.plan["summary"], "decision": row.other["decision"],
        "policy": row.other["policy"],
    });
    let is_planned = planned.has(&decided) && unkeyed_digest(&row.plan) == row.digest;

    let (state, logged) = (row.state, logged_state(entries)?);
    // A version that ignored the unsigned request may have ended it meanwhile.
    let is_abandoned = matches!(state, RequestState::Expired | RequestState::Failed | RequestState::Unknown);
    let has_state = if logged.is_final() { state == logged } else { !state.is_final() || is_abandoned };
    Some(is_asked && is_planned && has_state)
}

/// Returns the last state of a request in its entries.
pub(super) fn logged_state(entries: &[OldEntry]) -> Option<RequestState> {
    entries.iter().rev().find_map(|entry| match entry.kind.as_str() {
        entry_kind::REQUEST_EXPIRED => Some(RequestState::Expired),
        kind if ["request.", "vote.", "run."].iter().any(|family| kind.starts_with(family)) => {
            RequestState::named(entry.body["state"].as_str()?)
        }
        _ => None,
    })
}

/// Returns the digest of a plan as Petrel computed it before it had keys.
fn unkeyed_digest(plan: &Value) -> Digest {
    let approved = json!({
        "action": plan["action"], "parameters": plan["parameters"], "target": plan["target"],
        "steps": plan["steps"], "diff": plan["diff"], "prior": plan["prior"], "undo": plan["undo"],
        "verify": plan["verify"]["conditions"],
    });
    Digest::with_prefix(b"petrel plan 1\0", &approved)
}
