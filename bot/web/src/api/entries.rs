//! The endpoint for the audit log.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use super::requests::readable;
use super::wire::{ApiEntry, Entries, EntriesQuery};
use app::App;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use ledger::EntryFilter;

/// Returns entries of the audit log, newest first.
///
/// Without the permission to read all clusters, you get only entries about your own actions and
/// about requests that you may read.
#[utoipa::path(get, path = "/api/v1/entries", params(EntriesQuery), responses((status = 200, body = Entries), (status = 400, body = ApiProblem)))]
pub(super) async fn entries(
    State(app): State<App>,
    Bearer(actor): Bearer,
    query: Result<Query<EntriesQuery>, QueryRejection>,
) -> Result<Json<Entries>, ApiProblem> {
    let who = who(&app, &actor).await?;
    let Query(query) = query?;
    let request = match query.request {
        Some(id) => Some(readable(&app, &actor, &id).await?),
        None => None,
    };
    let limit = query.limit.unwrap_or(50).clamp(1, 500);
    let (actor, kind, before) = (query.actor, query.kind, query.before);
    let filter = EntryFilter { request, actor, kind, before, limit, ..EntryFilter::default() };
    let found = app.entries_for(&who, filter, app.now()).await?;
    Ok(Json(Entries { entries: found.rows.into_iter().map(ApiEntry::from).collect(), older: found.older }))
}
