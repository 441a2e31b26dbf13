//! The Slack app. docs/start/SLACK.md explains its setup.
//!
//! - Incoming: `http` and `socket` pass events to `receive`, which stores each event before it
//!   acknowledges it.
//! - Outgoing: `deliver` posts and edits cards.
//!
//! `payload`, `text`, `signature`, `rate_limit`, `failure` and `draw` are pure and do no I/O.

mod api;
mod check;
mod deliver;
pub mod draw;
mod failure;
mod guests;
pub mod http;
pub mod interaction;
pub mod payload;
mod rate_limit;
mod receive;
pub mod received;
mod reply;
pub mod signature;
mod socket;
mod text;

use api::SlackApi;
use app::App;
use app::chat::outbox;
use app::settings::{SlackConfig, SlackEvents};
pub use check::check;
use ledger::supervise;
use model::Platform;
use receive::Receiver;
use std::sync::Arc;
use tokio_util::task::TaskTracker;

/// Starts the tasks that deliver cards and, in Socket Mode, receive events. Does nothing if the
/// configuration has no section `[slack]`.
pub fn start(app: &App, tasks: &TaskTracker) {
    let Some(config) = &app.config.slack else { return };
    if matches!(config.events, SlackEvents::Socket(_)) {
        app.metrics.expect_chat_connection(Platform::Slack);
    }
    let Some(api) = client(&config.api_url, &config.bot_token) else { return };
    tasks.spawn(test_token(api.clone()));
    app.guests.get_or_init(|| Box::new(guests::SlackGuests::new(api.clone())));
    let addresses = app.config.clone();
    let slack = deliver::Slack::new(api.clone(), app.ledger.clone(), move |path| addresses.address(path));
    let state = (app.clone(), Arc::new(slack));
    tasks.spawn(supervise(state, |(app, slack)| outbox::work(app, slack)));
    if let SlackEvents::Socket(token) = &config.events {
        let Some(sockets) = client(&config.api_url, token) else { return };
        let receiver = Arc::new(Receiver::new(app.clone(), api));
        let state = (sockets, receiver, app.stop.clone());
        tasks.spawn(supervise(state, |(api, receiver, stop)| socket::listen(api, receiver, stop)));
    }
}

/// Returns the endpoints that Slack calls. In Socket Mode there are none.
pub fn router(app: &App) -> axum::Router<App> {
    match &app.config.slack {
        Some(SlackConfig { api_url, bot_token, events: SlackEvents::Http(secret) }) => {
            match client(api_url, bot_token) {
                Some(api) => http::router(Arc::new(Receiver::new(app.clone(), api)), secret.clone()),
                None => axum::Router::new(),
            }
        }
        _ => axum::Router::new(),
    }
}

fn client(api_url: &str, token: &secrecy::SecretString) -> Option<Arc<SlackApi>> {
    let api = SlackApi::new(api_url, token);
    api.inspect_err(|error| {
        tracing::error!(
            error = format!("{error:#}"),
            "cannot create the Slack client; check [slack] in petrel.toml"
        )
    })
    .ok()
    .map(Arc::new)
}

/// Logs whether Slack accepts the bot token. Startup does not wait for this check, because Slack
/// may be down.
async fn test_token(api: Arc<SlackApi>) {
    match api.identity().await {
        Ok(who) => tracing::info!(
            slack.user = who.user_id,
            slack.team = who.team_id,
            workspace = who.team,
            "signed in to Slack"
        ),
        Err(failure) => tracing::warn!("{}", failure.explain("cannot sign in to Slack")),
    }
}
