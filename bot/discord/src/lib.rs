//! The Discord bot. `docs/start/DISCORD.md` explains the setup.
//!
//! - Incoming: the gateway (`listen`) and the HTTP endpoint (`endpoint`) pass interactions to
//!   `receive`, which stores them before it responds. Only the gateway sends mentions and direct
//!   messages.
//! - Outgoing: `deliver` posts and edits cards as embeds. No message notifies anybody.
//!
//! Petrel uses serenity's types, but its own connections. `rest` and `gateway` explain why.

mod api;
mod check;
mod client;
mod deliver;
mod draw;
mod escape;
mod failure;
pub mod incoming;
mod rate_limit;
mod response;
mod rest;
mod slash;
mod snowflake;

use api::DiscordApi;
use app::App;
use app::chat::outbox;
pub use check::check;
use client::Discord;
pub use draw::message;
pub use incoming::endpoint::router;
pub use incoming::receive::actor;
use ledger::supervise;
use model::Platform;
use std::sync::Arc;
use tokio_util::task::TaskTracker;

/// Starts the tasks that deliver cards, listen to the gateway and register `/petrel`. Does nothing
/// if `[discord]` is not configured.
pub fn start(app: &App, tasks: &TaskTracker) {
    let Some(config) = &app.config.discord else { return };
    app.metrics.expect_chat_connection(Platform::Discord);
    let api = match DiscordApi::new(config, &app.config.address("")) {
        Ok(api) => api,
        Err(error) => {
            return tracing::error!(%error, "cannot create the HTTP client; Discord is off until a restart");
        }
    };
    let discord = Arc::new(Discord::new(app.clone(), api));
    tasks.spawn(supervise(discord.clone(), |discord| outbox::work(discord.app.clone(), discord)));
    tasks.spawn(supervise(discord.clone(), incoming::listen::register));
    tasks.spawn(supervise(discord, incoming::listen::listen));
}
