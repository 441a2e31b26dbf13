//! The readiness check of this replica.

use crate::app::App;
use axum::{extract::State, http::StatusCode};
use std::time::Duration;

/// Returns 200 if the database responds and Petrel is not stopping.
pub(super) async fn ready(State(app): State<App>) -> (StatusCode, &'static str) {
    if app.stop.is_cancelled() {
        return (StatusCode::SERVICE_UNAVAILABLE, "stopping\n");
    }
    match tokio::time::timeout(Duration::from_secs(2), app.ledger.ping()).await {
        Ok(Ok(_)) => (StatusCode::OK, "ready\n"),
        // Do not return the error, because it can name the database server and the role.
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the database does not answer, or has no tables yet\n"),
    }
}
