//! The HTTP endpoints that Slack calls with signed requests. Slack documents the expected
//! responses: <https://docs.slack.dev/apis/events-api> and
//! <https://docs.slack.dev/interactivity/handling-user-interaction>.

use super::receive::{Acknowledgement, Receiver, SlackPayload};
use super::signature::{self, SIGNATURE, TIMESTAMP};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use jiff::Timestamp;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use text::json;

/// Maximum size of a request body in bytes. The largest bodies are clicks, which contain the
/// clicked message.
const BODY: usize = 1 << 20;

#[derive(Clone)]
struct SlackEndpoint {
    receiver: Arc<Receiver>,
    secret: SecretString,
    /// The minute since 1970 in which Petrel last logged a wrong signature.
    warned_in_minute: Arc<AtomicI64>,
}

/// Returns the routes `/slack/events`, `/slack/commands` and `/slack/interactions`. Each accepts
/// all kinds of requests, so an app may use one URL for all of them.
pub fn router<S: Clone + Send + Sync + 'static>(receiver: Arc<Receiver>, secret: SecretString) -> Router<S> {
    Router::new()
        .route("/slack/events", post(receive))
        .route("/slack/commands", post(receive))
        .route("/slack/interactions", post(receive))
        .layer(DefaultBodyLimit::max(BODY))
        .with_state(SlackEndpoint { receiver, secret, warned_in_minute: Arc::default() })
}

#[expect(clippy::disallowed_methods, reason = "Slack signs with the real time")]
async fn receive(State(context): State<SlackEndpoint>, headers: HeaderMap, body: Bytes) -> Response {
    // Treat a repeated header as missing.
    let header = |name: &str| {
        let mut all = headers.get_all(name).iter();
        all.next().filter(|_| all.next().is_none()).map(|value| value.as_bytes())
    };
    let secret = context.secret.expose_secret().as_bytes();
    let now = Timestamp::now().as_second();
    if let Err(why) = signature::verify(secret, header(SIGNATURE), header(TIMESTAMP), &body, now) {
        // Do not count scanners, which send no headers of Slack.
        if !matches!(why, signature::SignatureError::Malformed) {
            context.receiver.app.metrics.chat.slack_refused.inc();
        }
        // Anybody can send such requests, so log at most one per minute.
        if context.warned_in_minute.swap(now / 60, Relaxed) != now / 60 {
            tracing::warn!(%why, "refused a request that Slack did not sign");
        }
        return (StatusCode::UNAUTHORIZED, why.to_string()).into_response();
    }
    if let Some(retry) = header("x-slack-retry-num") {
        let reason = header("x-slack-retry-reason").map(String::from_utf8_lossy);
        tracing::info!(slack.retry = %String::from_utf8_lossy(retry), ?reason, "Slack repeats a request");
    }
    let kind = header(header::CONTENT_TYPE.as_str()).unwrap_or_default();
    let incoming = match parse(kind, &body) {
        Ok(Some(incoming)) => incoming,
        // Slack sent this request only to check the TLS certificate.
        Ok(None) => return StatusCode::OK.into_response(),
        Err(why) => {
            tracing::warn!(why, "cannot read a request from Slack");
            return (StatusCode::BAD_REQUEST, why).into_response();
        }
    };
    let signed_at = header(TIMESTAMP).and_then(|seconds| str::from_utf8(seconds).ok()?.parse().ok());
    let signed_at = signed_at.and_then(|seconds| Timestamp::from_second(seconds).ok());
    match context.receiver.receive(incoming, signed_at).await {
        Acknowledgement::Ack => StatusCode::OK.into_response(),
        Acknowledgement::Body(body) => Json(body).into_response(),
        Acknowledgement::SendAgain => {
            (StatusCode::SERVICE_UNAVAILABLE, "cannot store the event; send it again").into_response()
        }
    }
}

/// Parses a request body. JSON is an event, a form with the field `payload` is an interaction, and
/// any other form is a command. Returns `None` for a check of the TLS certificate.
pub fn parse(content_type: &[u8], body: &[u8]) -> Result<Option<SlackPayload>, String> {
    #[derive(Deserialize)]
    struct SlackFormFields {
        payload: Option<String>,
        ssl_check: Option<String>,
    }
    if content_type.starts_with(b"application/json") || body.trim_ascii_start().starts_with(b"{") {
        return json::read(body)
            .map(|body| Some(SlackPayload::Event(body)))
            .map_err(|error| error.to_string());
    }
    let fields: SlackFormFields = serde_urlencoded::from_bytes(body).map_err(|error| error.to_string())?;
    if let Some(payload) = fields.payload {
        let payload: Value = json::read(payload.as_bytes()).map_err(|error| error.to_string())?;
        return Ok(Some(SlackPayload::Interaction(payload)));
    }
    if fields.ssl_check.is_some() {
        return Ok(None);
    }
    let command = serde_urlencoded::from_bytes(body).map_err(|error| error.to_string())?;
    Ok(Some(SlackPayload::Command(Box::new(command))))
}
