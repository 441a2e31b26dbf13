//! The HTTP API for scripts and CI. It accepts the same commands as the chats, and needs a bearer
//! token. Errors have the format `application/problem+json` (RFC 9457).

mod action;
mod approvals;
pub(super) mod auth;
pub mod callback;
mod charts;
mod clusters;
mod draft;
mod drill;
mod entries;
mod forecast;
mod health;
mod inspection;
mod problem;
pub mod proof;
pub(super) mod requests;
mod wire;

pub use action::ActionBody;
pub use approvals::{Approval, ApprovalBody};
pub use auth::check_session_after_body;
pub use health::while_starting;
pub use problem::ApiProblem;
pub use wire::*;

use crate::server::BodyLimit;
use app::App;
use auth::{Bearer, Scheme, who};
use axum::{Json, Router, extract::State, middleware, routing};
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouterExt};
use utoipa_axum::routes;

/// Maximum size of a body in bytes. A file has at most 1 MB, but escaping makes it longer in JSON.
/// Only authenticated clients can send a body.
const BODY_BYTES: usize = 3 << 20;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Petrel",
        description = "Ask for changes to clusters, vote on requests, and see their results. Each call shows and does only \
                       what the policy file allows the owner of its token."
    ),
    modifiers(&Scheme),
    security(("token" = []))
)]
struct ApiDocument;

/// Routes `/api/v1`, `/api/openapi.json`, `/healthz` and `/readyz`.
pub fn router() -> Router<App> {
    let limit = |bytes| middleware::from_fn_with_state(BodyLimit::of_api(bytes), BodyLimit::enforce);
    let (api, description) = OpenApiRouter::with_openapi(ApiDocument::openapi())
        .routes(routes!(requests::ask))
        .routes(routes!(requests::requests))
        .routes(routes!(requests::request))
        .routes(routes!(requests::vote))
        .routes(routes!(requests::answer))
        .routes(routes!(requests::cancel))
        .routes(routes!(clusters::clusters))
        .routes(routes!(inspection::latest))
        .routes(routes!(entries::entries))
        .routes(routes!(drill::drill))
        .routes(routes!(draft::runbook))
        .routes(routes!(forecast::forecast))
        .routes(routes!(approvals::request_approval))
        .routes(routes!(approvals::approval))
        .routes(routes!(charts::push).layer(limit(charts::MAX_CHART_BYTES)))
        .split_for_parts();
    // Build the OpenAPI description for each call, because runbooks can change at any time. It
    // names the runbooks, so only people and machines in the policy file may read it.
    let description = Arc::new(description);
    let describe = move |State(app): State<App>, Bearer(actor): Bearer| {
        let description = description.clone();
        async move { who(&app, &actor).await.map(|_| Json(action::describe(&description, &app.catalogue))) }
    };
    api.route("/api/openapi.json", routing::get(describe))
        .layer(limit(BODY_BYTES))
        .route("/healthz", routing::get(health::alive))
        .route("/readyz", routing::get(health::ready))
        .route("/readyz/workers", routing::get(health::workers))
}
