//! The endpoint for reports of drills.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use super::requests::readable;
use app::App;
use app::workers::drill;
use app::workers::drill::DrillReport;
use axum::Json;
use axum::extract::{Path, State};

/// Returns the report of a drill by the id of its request. 404 until the drill has started.
#[utoipa::path(get, path = "/api/v1/drills/{id}", params(("id" = String, Path, description = "The whole id of the request")),
    responses((status = 200, body = DrillReport), (status = 404, body = ApiProblem)))]
pub(super) async fn drill(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
) -> Result<Json<DrillReport>, ApiProblem> {
    let id = readable(&app, &actor, &id).await?;
    let report = drill::report_for(&app, &who(&app, &actor).await?, id, app.now()).await?;
    Ok(Json(report.ok_or(model::Refusal::NoSuchRequest)?))
}
