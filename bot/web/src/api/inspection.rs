//! The endpoint for results of inspections.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use app::App;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct InspectionQuery {
    /// The name of a cluster. The default is all clusters.
    pub cluster: Option<String>,
}

/// Returns the latest result of each check that you may read, grouped by cluster.
///
/// `docs/heal/INSPECTIONS.md` explains the fields.
#[utoipa::path(get, path = "/api/v1/inspection/latest", params(InspectionQuery),
    responses((status = 200, body = Value), (status = 400, body = ApiProblem)))]
pub(super) async fn latest(
    State(app): State<App>,
    Bearer(actor): Bearer,
    query: Result<Query<InspectionQuery>, QueryRejection>,
) -> Result<Json<Value>, ApiProblem> {
    let who = who(&app, &actor).await?;
    let (Query(query), now) = (query?, app.now());
    let mut all = json!({});
    for cluster in app.clusters_for(&who, now).listed {
        if query.cluster.as_ref().is_none_or(|only| *only == cluster) {
            all[&cluster] = json!(app.findings_for(&who, &cluster, now).await?);
        }
    }
    Ok(Json(all))
}
