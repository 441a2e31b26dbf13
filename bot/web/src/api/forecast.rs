//! `GET /api/v1/forecast` returns the expected load of a workload as one number, for autoscalers
//! such as KEDA's metrics-api scaler.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use crate::forecast_options::ForecastOptions;
use actions::policy::{Access, Scope};
use actions::query::QueryError;
use app::App;
use app::access::permission;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use capacity::query::{PeakQuestion, forecast_peak};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ForecastQuery {
    pub cluster: String,
    pub namespace: String,
    /// Kind and name of the workload, such as `deploy/checkout`.
    pub workload: String,
    /// The metric to forecast. The default is `qps`.
    pub metric: Option<String>,
    /// The forecast period. The default is `10m`, which is enough time to start new pods.
    pub ahead: Option<String>,
    /// The probability that the load stays below the forecast. The default is 0.9.
    pub quantile: Option<f64>,
}

/// The expected load of a workload.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Expected)]
pub struct ApiForecast {
    /// The highest expected load in the forecast period, in the unit of the metric: cores, bytes or
    /// requests per second.
    pub value: f64,
    /// The time of the highest expected load (RFC 3339).
    pub at: String,
    /// The time of the newest sample (RFC 3339).
    pub newest_sample: String,
}

/// Returns the expected load of all pods of a workload.
///
/// The status is 503 if no reliable forecast is possible, because samples are missing or old, or
/// the history is too short.
#[utoipa::path(
    get, path = "/api/v1/forecast", params(ForecastQuery),
    responses(
        (status = 200, body = ApiForecast),
        (status = 400, body = ApiProblem, description = "Unknown workload or metric"),
        (status = 503, body = ApiProblem, description = "There is no reliable forecast"),
    )
)]
pub async fn forecast(
    State(app): State<App>,
    Bearer(actor): Bearer,
    query: Result<Query<ForecastQuery>, QueryRejection>,
) -> Result<Json<ApiForecast>, ApiProblem> {
    let who = who(&app, &actor).await?;
    let Query(query) = query?;
    let now = app.now();
    let scope = Scope::of(Some(&query.namespace));
    let access = Access { query: permission::FORECAST.into(), cluster: query.cluster.clone(), scope };
    let cluster = app.client_for(&who, &access, now)?;
    let ForecastOptions { metric, ahead, quantile } =
        ForecastOptions::new(query.metric.as_deref(), query.ahead.as_deref(), query.quantile)
            .map_err(ApiProblem::bad)?;
    let question = PeakQuestion {
        namespace: &query.namespace,
        target: &query.workload,
        metric: &metric,
        horizon: ahead,
        quantile,
    };
    let expected =
        forecast_peak(app.load_source(&cluster), question, now).await.map_err(|error| match error {
            QueryError::Invalid(why) => ApiProblem::bad(&why),
            error => ApiProblem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "There is no reliable forecast",
                &error.to_string(),
            ),
        })?;
    let time = |at: i64| Timestamp::from_second(at).map(|at| at.to_string()).unwrap_or_default();
    Ok(Json(ApiForecast {
        value: expected.value,
        at: time(expected.at),
        newest_sample: time(expected.newest),
    }))
}
