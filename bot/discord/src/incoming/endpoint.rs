//! The endpoint `/discord/interactions` receives interactions over HTTP, if the application has an
//! "Interactions Endpoint URL".
//! <https://docs.discord.com/developers/interactions/overview#setting-up-an-endpoint>

use super::interaction::{self, DiscordPayload};
use super::{receive, signature};
use crate::response;
use app::App;
use app::chat::inbox;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};

/// Maximum size of a body in bytes. Typical interactions have a few kilobytes.
const BODY: usize = 256 * 1024;

pub fn router() -> Router<App> {
    Router::new().route("/discord/interactions", post(receive_interaction)).layer(DefaultBodyLimit::max(BODY))
}

async fn receive_interaction(State(app): State<App>, headers: HeaderMap, body: Bytes) -> Response {
    let key = app.config.discord.as_ref().and_then(|config| config.public_key.as_ref());
    let Some(key) = key else {
        let why = "[discord] public_key is not set, so Petrel receives interactions over the gateway only";
        return (StatusCode::NOT_FOUND, why).into_response();
    };
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let now = app.now();
    let (signature, sent) = (header("x-signature-ed25519"), header("x-signature-timestamp"));
    if let Err(refused) = signature::verify(key, signature, sent, &body, now.as_second()) {
        return (StatusCode::UNAUTHORIZED, refused.to_string()).into_response();
    }
    let interaction = match interaction::read(&body) {
        Ok(DiscordPayload::Ping) => return Json(response::pong()).into_response(),
        Ok(DiscordPayload::Interaction(interaction)) => *interaction,
        Err(error) => {
            tracing::warn!(%error, "cannot read an interaction from Discord");
            return (StatusCode::BAD_REQUEST, error.to_string()).into_response();
        }
    };
    let id = interaction.id.clone();
    match receive::receive(&app, interaction, now).await {
        Ok(received) => {
            if let Some(inbound) = received.then {
                inbox::spawn(&app, inbound);
            }
            // Discord does not confirm that it has received an HTTP response.
            if let Some((inbound, _)) = received.answered {
                tokio::spawn(async move { inbox::finish(&app, &inbound, None).await });
            }
            Json(received.response).into_response()
        }
        // After an HTTP error, Discord tells the person that the interaction failed.
        Err(error) => {
            tracing::warn!(%error, interaction.id = id, "cannot store an interaction");
            StatusCode::SERVICE_UNAVAILABLE.into_response()
        }
    }
}
