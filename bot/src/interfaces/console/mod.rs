//! The web console. The server renders its pages, which also work without JavaScript. With
//! JavaScript, they get live updates.
//!
//! - Only people who are signed in and in the policy file see its pages.
//! - The server accepts forms only from pages of the same session.
//! - Text from people and clusters is always escaped.
//! - The console confirms a command or a click only after the database has stored it.

pub(crate) mod address;
mod assets;
mod audit;
mod calendar;
mod charts;
mod cluster;
mod clusters;
mod command;
mod complete;
pub mod draw;
mod drills;
mod form;
mod guard;
mod help;
mod home;
mod incidents;
mod inspections;
mod links;
mod live;
mod manifests;
mod menu;
mod object;
mod oidc;
mod passkey;
mod picture;
mod policy;
mod problem;
mod query;
mod readable;
mod releases;
mod requests;
mod room;
mod rooms;
mod rules;
mod search;
mod session;
mod sign_in;
mod terminal;
mod unknown_identity;
mod viewer;
mod zone;

use crate::app::App;
use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use axum::{Extension, Router, middleware};
pub use oidc::check as check_identity_provider;
use problem::ErrorPage;
use std::sync::Arc;

/// Maximum size of a form in bytes.
const FORM_BYTES: usize = 32 * 1024;
/// Maximum size of a form with a file. A file has at most 1 MB, but escaping makes it longer.
const FILE_BYTES: usize = 3 << 20;

pub fn router() -> Router<App> {
    let commands = get(command::page).post(command::send).layer(DefaultBodyLimit::max(FILE_BYTES));
    Router::new()
        .route("/", get(home::page))
        .route("/rooms/{room}", get(room::page))
        .route("/say", post(room::say))
        .route("/click", post(room::click))
        .route("/complete", get(complete::words))
        .route("/commands/{name}", commands)
        .route("/manifests", post(manifests::help).layer(DefaultBodyLimit::max(FILE_BYTES)))
        .route("/events", get(live::events))
        .route("/requests", get(requests::list))
        .route("/requests/{id}", get(requests::one))
        .route("/requests/{id}/passkey", get(passkey::question).post(passkey::approve))
        .route("/passkeys", get(passkey::list).post(passkey::add))
        .route("/incidents", get(incidents::list))
        .route("/incidents/{id}", get(incidents::one))
        .route("/drills", get(drills::list))
        .route("/drills/{id}", get(drills::one))
        .route("/clusters", get(clusters::list))
        .route("/clusters/{cluster}", get(cluster::one))
        .route("/clusters/{cluster}/{namespace}", get(cluster::namespace))
        .route("/clusters/{cluster}/{namespace}/{kind}/{name}", get(object::page))
        .route("/releases", get(releases::list))
        .route("/releases/{namespace}/{name}", get(releases::one))
        .route("/calendar", get(calendar::list))
        .route("/inspections", get(inspections::list))
        .route("/inspections/{cluster}", get(inspections::one))
        .route("/charts/{file}", get(charts::file))
        .route("/search", get(search::page_of))
        .route("/rules", get(rules::list))
        .route("/policy", get(policy::page_of).post(policy::explain_command))
        .route("/audit", get(audit::list))
        .route("/help", get(help::page_of))
        .route("/sign-in", get(sign_in::page).post(sign_in::submit))
        .route("/sign-in/oidc", get(oidc::begin))
        .route("/sign-in/oidc/done", get(oidc::handle_callback))
        .route("/sign-out", post(sign_in::leave))
        .route("/terminal", get(terminal::page).post(terminal::allow))
        .route("/people/link", post(unknown_identity::link))
        .route("/pictures/{file}", get(picture::file))
        .route("/static/{file}", get(assets::file))
        .fallback(|| async { ErrorPage::NotFound("This page does not exist.") })
        .layer(DefaultBodyLimit::max(FORM_BYTES))
        .layer(Extension(Arc::new(sign_in::Failures::default())))
        .layer(Extension(oidc::ProviderCache::default()))
        .layer(Extension(Arc::new(live::Streams::default())))
        .layer(middleware::from_fn(guard::headers))
}
