//! The endpoint that lists clusters.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use super::wire::ApiCluster;
use app::App;
use axum::{Json, extract::State};

/// Returns the clusters that you may see, with their health.
#[utoipa::path(get, path = "/api/v1/clusters", responses((status = 200, body = Vec<ApiCluster>)))]
pub(super) async fn clusters(
    State(app): State<App>,
    Bearer(actor): Bearer,
) -> Result<Json<Vec<ApiCluster>>, ApiProblem> {
    let who = who(&app, &actor).await?;
    let health = app.health_for(&who, app.now()).await;
    Ok(Json(health.into_iter().map(ApiCluster::from).collect()))
}
