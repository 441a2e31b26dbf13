//! Serves metrics about Petrel itself to Prometheus at `/metrics`. They contain no names of people
//! or workloads, and name clusters only if a token or a separate port protects the endpoint.

use crate::app::App;
use crate::interfaces::api::Problem;
use crate::interfaces::{bearer, server};
use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub fn router() -> Router<App> {
    Router::new().route("/metrics", get(metrics))
}

/// Serves `/metrics` on a separate port until Petrel stops.
pub async fn serve(app: App, listener: TcpListener) {
    let rules = server::ServerLimits {
        limits: server::ConnectionLimits::of_process(),
        ..server::ServerLimits::default()
    };
    let stop = app.stop.clone();
    server::serve(listener, rules, router().with_state(app), stop).await;
}

async fn metrics(State(app): State<App>, headers: HeaderMap) -> Result<Response, Problem> {
    if let Some(token) = &app.config.metrics.token
        && !bearer::has(&headers, token)
    {
        let detail = "Send the token of [metrics] in petrel.toml as `Authorization: Bearer`.";
        return Err(Problem::new(StatusCode::UNAUTHORIZED, "No valid token", detail));
    }
    let gauges = app.ledger.gauges().await?;
    if let Some(stream) = &app.config.audit_stream {
        app.metrics.audit_stream_delay.set(app.ledger.audit_delay_s(&stream.to.url).await?);
    }
    app.metrics.refused_file("policy", app.policy.refused().is_some());
    app.metrics.refused_file("rules", app.healer.rules.refused().is_some());
    let is_protected = app.config.metrics.listen.is_some() || app.config.metrics.token.is_some();
    let inspections = if is_protected { app.metrics.inspections() } else { String::new() };
    Ok(([(CONTENT_TYPE, OPEN_METRICS)], inspections + &app.metrics.text(&gauges)).into_response())
}
