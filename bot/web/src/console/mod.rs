//! The web console. The server renders its pages, which also work without JavaScript. With
//! JavaScript, they get live updates.
//!
//! - Only people who are signed in and in the policy file see its pages.
//! - The server accepts forms only from pages of the same session.
//! - Text from people and clusters is always escaped.
//! - The console confirms a command or a click only after the database has stored it.

mod assets;
mod auth;
mod chat;
pub mod draw;
mod inventory;
mod live;
mod menu;
mod pages;
mod problem;
mod zone;

use crate::server::BodyLimit;
use app::App;
pub use auth::oidc::check as check_identity_provider;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::{get, post};
use axum::{Extension, Router, middleware};
use problem::ErrorPage;
use std::sync::Arc;

/// Maximum size of a form in bytes.
const FORM_BYTES: usize = 32 * 1024;
/// Maximum size of a form with a file. A file has at most 1 MB, but escaping makes it longer.
const FILE_BYTES: usize = 3 << 20;

pub fn router() -> Router<App> {
    let limit = |bytes| {
        let refuse = |why| ErrorPage::Unreadable(StatusCode::PAYLOAD_TOO_LARGE, why).into_response();
        middleware::from_fn_with_state(BodyLimit { bytes, refuse }, BodyLimit::enforce)
    };
    let commands = get(chat::command::page).post(chat::command::send).layer(limit(FILE_BYTES));
    Router::new()
        .route("/", get(pages::home::page))
        .route("/rooms/{room}", get(chat::room::page))
        .route("/say", post(chat::room::say))
        .route("/click", post(chat::room::click))
        .route("/complete", get(chat::complete::words))
        .route("/commands/{name}", commands)
        .route("/manifests", post(chat::manifests::help).layer(limit(FILE_BYTES)))
        .route("/events", get(live::events))
        .route("/requests", get(pages::requests::list))
        .route("/requests/{id}", get(pages::requests::one))
        .route("/requests/{id}/passkey", get(auth::passkey::question).post(auth::passkey::approve))
        .route("/passkeys", get(auth::passkey::list).post(auth::passkey::add))
        .route("/incidents", get(pages::incidents::list))
        .route("/incidents/{id}", get(pages::incidents::one))
        .route("/incidents/{id}/summary.md", get(pages::incidents::summary))
        .route("/drills", get(pages::drills::list))
        .route("/drills/{id}", get(pages::drills::one))
        .route("/clusters", get(inventory::clusters::list))
        .route("/clusters/{cluster}", get(inventory::cluster::one))
        .route("/clusters/{cluster}/{namespace}", get(inventory::cluster::namespace))
        .route("/clusters/{cluster}/{namespace}/{kind}/{name}", get(inventory::object::page))
        .route("/capacity", get(inventory::capacity::list))
        .route("/capacity/resize", get(inventory::capacity::resize))
        .route("/releases", get(inventory::releases::list))
        .route("/releases/{namespace}/{name}", get(inventory::releases::one))
        .route("/calendar", get(pages::calendar::list))
        .route("/inspections", get(inventory::inspections::list))
        .route("/inspections/{cluster}", get(inventory::inspections::one))
        .route("/charts/{file}", get(inventory::charts::file))
        .route("/search", get(pages::search::page_of))
        .route("/rules", get(pages::rules::list))
        .route("/policy", get(pages::policy::page_of).post(pages::policy::explain_command))
        .route("/audit", get(pages::audit::list))
        .route("/help", get(chat::help::page_of))
        .route("/sign-in", get(auth::sign_in::page).post(auth::sign_in::submit))
        .route("/sign-in/oidc", get(auth::oidc::begin))
        .route("/sign-in/oidc/done", get(auth::oidc::handle_callback))
        .route("/sign-out", post(auth::sign_in::leave))
        .route("/terminal", get(auth::terminal::page).post(auth::terminal::allow))
        .route("/people/link", post(auth::unknown_identity::link))
        .route("/pictures/{file}", get(chat::picture::file))
        .route("/static/{file}", get(assets::file))
        .fallback(|| async { ErrorPage::NotFound("This page does not exist.") })
        .layer(limit(FORM_BYTES))
        .layer(Extension(Arc::new(auth::sign_in::Failures::default())))
        .layer(Extension(auth::oidc::ProviderCache::default()))
        .layer(Extension(Arc::new(live::Streams::default())))
        .layer(middleware::map_response(problem::instead_of_rejection))
        .layer(middleware::from_fn(auth::guard::headers))
}
