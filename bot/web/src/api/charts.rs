//! Uploads of Helm charts by `petrel chart push`.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use app::App;
use axum::{Json, body::Bytes, extract::State};
use ledger::MAX_CHARTS;
use serde_json::{Value, json};

/// Maximum size of a packed chart in bytes. Helm stores at most 1 MB per release.
pub(super) const MAX_CHART_BYTES: usize = 2 << 20;

/// Stores an archive from `helm package` for a day, and returns its name for commands.
#[utoipa::path(post, path = "/api/v1/charts", request_body = Vec<u8>,
    responses((status = 200, body = Value), (status = 400, body = ApiProblem)))]
pub(super) async fn push(
    State(app): State<App>,
    Bearer(actor): Bearer,
    archive: Bytes,
) -> Result<Json<Value>, ApiProblem> {
    let who = who(&app, &actor).await?;
    if !archive.starts_with(&[0x1f, 0x8b]) {
        return Err(ApiProblem::bad("This is not a packed chart. `helm package FOLDER` makes one."));
    }
    let stored = app.ledger.requests().store_chart(&who.person, &archive, app.now()).await?;
    let id = stored.ok_or_else(|| {
        ApiProblem::bad(&format!("You have reached the limit of {MAX_CHARTS} uploaded charts. Try again later: Petrel deletes each after a day."))
    })?;
    Ok(Json(json!({ "chart": format!("upload/{id}") })))
}
