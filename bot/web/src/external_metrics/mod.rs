//! Implements the Kubernetes API `external.metrics.k8s.io/v1beta1`, which provides forecasts to
//! HPAs as an external metric. The metric can have any name; its labels select the forecast.
//!
//! This is an aggregated API server with a port for each cluster. Only the cluster's own API server
//! can call it, over TLS with its front-proxy certificate. That API server has authenticated and
//! authorized the client.

mod document;

use crate::forecast_options::ForecastOptions;
use crate::server;
use crate::server::tls::{ReloadingAcceptor, TlsFault, TlsPeer};
use actions::query::QueryError;
use app::App;
use app::settings::ExternalMetrics;
use axum::Router;
use axum::extract::{ConnectInfo, Path, Query, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use capacity::query::{PeakQuestion, forecast_peak};
use document::{StatusError, StatusReason};
use jiff::Timestamp;
use model::Kind;
use serde::Deserialize;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::Semaphore};
use tokio_util::task::TaskTracker;

/// The name of the metric in the API's list of resources.
const METRIC: &str = "petrel_forecast";
/// Timeout for a forecast. An HPA waits for half a minute.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of concurrent forecasts.
const PARALLEL: usize = 4;

#[derive(Clone)]
struct MetricsServer {
    app: App,
    config: Arc<ExternalMetrics>,
    turns: Arc<Semaphore>,
}

/// Serves the API until Petrel stops. Fails if the certificate files are invalid.
pub fn start(
    app: &App,
    config: &ExternalMetrics,
    listener: TcpListener,
    tasks: &TaskTracker,
) -> Result<(), TlsFault> {
    let tls_acceptor = ReloadingAcceptor::new(&config.tls, &app.stop, tasks)?;
    let state = MetricsServer {
        app: app.clone(),
        config: Arc::new(config.clone()),
        turns: Arc::new(Semaphore::new(PARALLEL)),
    };
    let rules = server::ServerLimits {
        limits: server::ConnectionLimits::of_process(),
        ..server::ServerLimits::default()
    };
    let handshake = move |stream, from| tls_acceptor.clone().handshake(stream, from);
    tasks.spawn(server::serve_over(listener, rules, router(state), app.stop.clone(), handshake));
    Ok(())
}

fn router(server: MetricsServer) -> Router {
    let resources = "/apis/external.metrics.k8s.io/v1beta1";
    Router::new()
        .route("/apis", get(async || document::groups()))
        .route("/apis/external.metrics.k8s.io", get(async || document::group()))
        .route(resources, get(async || document::resources(METRIC)))
        .route(&format!("{resources}/namespaces/{{namespace}}/{{metric}}"), get(metric))
        .fallback(async || StatusError::new(StatusReason::NotFound, "there is no such path"))
        .method_not_allowed_fallback(async || {
            StatusError::new(StatusReason::MethodNotAllowed, "metrics are read-only")
        })
        .layer(middleware::from_fn_with_state(server.clone(), check_name))
        .with_state(server)
}

/// Checks the common name of the client's certificate. The TLS handshake has verified the
/// certificate itself.
async fn check_name(
    State(server): State<MetricsServer>,
    ConnectInfo(caller): ConnectInfo<TlsPeer>,
    request: axum::extract::Request,
    next: Next,
) -> Response {
    let names = &server.config.allowed_names;
    if names.is_empty() || caller.name.as_ref().is_some_and(|name| names.contains(name)) {
        return next.run(request).await;
    }
    tracing::warn!(
        name = caller.name,
        "refused a client certificate, because its common name is not allowed"
    );
    let why = "the client certificate's common name is not in allowed_names of [[external_metrics]]";
    StatusError::new(StatusReason::Forbidden, why).into_response()
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SelectorQuery {
    label_selector: Option<String>,
}

async fn metric(
    State(server): State<MetricsServer>,
    Path((namespace, name)): Path<(String, String)>,
    Query(query): Query<SelectorQuery>,
) -> Result<Response, StatusError> {
    let bad = |why: String| StatusError::new(StatusReason::BadRequest, &why);
    let labels = labels(query.label_selector.as_deref().unwrap_or_default()).map_err(bad)?;
    let selected = Selected::parse(&labels).map_err(bad)?;
    let answered = tokio::time::timeout(ANSWER_TIMEOUT, answer(&server, &namespace, selected)).await;
    let (value, newest) = answered.map_err(|_| {
        StatusError::new(
            StatusReason::Unavailable,
            &format!("no forecast within {} s", ANSWER_TIMEOUT.as_secs()),
        )
    })??;
    Ok(document::values(&name, &labels, value, newest))
}

/// Returns the same forecast as `GET /api/v1/forecast`, and the time of the newest sample.
async fn answer(
    server: &MetricsServer,
    namespace: &str,
    selected: Selected,
) -> Result<(f64, Timestamp), StatusError> {
    let _turn = server.turns.acquire().await;
    let unavailable = |why: String| StatusError::new(StatusReason::Unavailable, &why);
    let cluster =
        server.app.clusters.get(&server.config.cluster).map_err(|error| unavailable(error.to_string()))?;
    let ForecastOptions { metric, ahead, quantile } = &selected.options;
    let now = server.app.now();
    let question =
        PeakQuestion { namespace, target: &selected.workload, metric, horizon: *ahead, quantile: *quantile };
    let forecast =
        forecast_peak(server.app.load_source(&cluster), question, now).await.map_err(
            |error| match error {
                QueryError::Invalid(why) => StatusError::new(StatusReason::BadRequest, &why),
                error => unavailable(format!("there is no reliable forecast: {error}")),
            },
        )?;
    Ok((forecast.value, Timestamp::from_second(forecast.newest).unwrap_or(now)))
}

/// The forecast that the labels of an HPA's metric selector describe.
struct Selected {
    /// Kind and name of the workload, such as `Deployment/checkout`.
    workload: String,
    options: ForecastOptions,
}

impl Selected {
    fn parse(labels: &BTreeMap<String, String>) -> Result<Selected, String> {
        const KNOWN: [&str; 5] = ["workload", "kind", "metric", "ahead", "quantile"];
        if let Some(other) = labels.keys().find(|label| !KNOWN.contains(&label.as_str())) {
            return Err(format!("unknown label {other}; use {}", KNOWN.join(", ")));
        }
        let label = |name: &str| labels.get(name).map(String::as_str);
        let workload = label("workload").ok_or("select a workload: matchLabels: {workload: checkout}")?;
        let quantile =
            label("quantile").map(|text| text.parse::<f64>().map_err(|_| ForecastOptions::QUANTILE));
        Ok(Selected {
            workload: format!("{}/{workload}", label("kind").unwrap_or(Kind::Deployment.name())),
            options: ForecastOptions::new(label("metric"), label("ahead"), quantile.transpose()?)?,
        })
    }
}

/// Parses a label selector such as `workload=checkout,quantile=0.9`. HPAs send their `matchLabels`
/// in this format.
fn labels(selector: &str) -> Result<BTreeMap<String, String>, String> {
    let mut labels = BTreeMap::new();
    for part in selector.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, value) = part
            .split_once("==")
            .or_else(|| part.split_once('='))
            .filter(|(name, _)| !name.ends_with('!') && !name.contains([' ', '(']))
            .ok_or_else(|| format!("'{part}' is not supported; use matchLabels"))?;
        if labels.insert(name.trim().to_string(), value.trim().to_string()).is_some() {
            return Err(format!("{name} appears twice"));
        }
    }
    Ok(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(selector: &str) -> Result<Selected, String> {
        Selected::parse(&labels(selector)?)
    }

    #[test]
    fn labels_select_a_workload_and_options() {
        let all = selected("workload=db,kind=StatefulSet,metric=cpu,ahead=30m,quantile=0.95").unwrap();
        assert_eq!(all.workload, "StatefulSet/db");
        let options =
            ForecastOptions { metric: "cpu".into(), ahead: Duration::from_secs(1800), quantile: 0.95 };
        assert_eq!(all.options, options);
        assert_eq!(selected("workload==checkout").unwrap().workload, "Deployment/checkout");
    }

    #[test]
    fn unsupported_selectors_are_refused() {
        for (selector, words) in [
            ("", "select a workload"),
            ("workload=a,colour=red", "unknown label colour"),
            ("workload!=a", "not supported"),
            ("workload in (a,b)", "not supported"),
            ("workload=a,workload=b", "twice"),
            ("workload=a,ahead=soon", "1m to 24h"),
            ("workload=a,quantile=most", "0.5 to 0.999"),
            ("workload=a,quantile=2", "0.5 to 0.999"),
        ] {
            let said = selected(selector).err().unwrap_or_default();
            assert!(said.contains(words), "{selector}: {said}");
        }
    }

    #[test]
    fn the_example_in_deploy_works() {
        let example = include_str!("../../../../deploy/external-metrics/hpa.yaml");
        let selector = example.split_once("matchLabels: {").unwrap().1.split_once('}').unwrap().0;
        let selector = selector.replace(": ", "=").replace(['"', ' '], "");
        assert_eq!(selected(&selector).unwrap().workload, "Deployment/checkout");
    }
}
