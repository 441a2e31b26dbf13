//! Socket Mode: Petrel opens connections to Slack and receives events over them
//! (<https://docs.slack.dev/apis/events-api/using-socket-mode>).
//!
//! This module replaces the listener of slack-morphism, which closes a socket before it opens the
//! next one, and handles one envelope at a time. Petrel keeps [`SOCKETS`] sockets open and handles
//! each envelope in its own task. When Slack announces that it will close a socket, Petrel first
//! opens the next one.

use super::api::SlackApi;
use super::failure::SlackFailure;
use super::receive::{Acknowledgement, Receiver, SlackPayload};
use connect::outside::is_loopback;
use futures::{SinkExt, StreamExt};
use model::Platform;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use text::backoff::Backoff;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_tungstenite::connect_async_with_config;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_util::sync::CancellationToken;

/// Number of open sockets per replica. With two, events still arrive when one breaks. Slack allows
/// ten sockets per app, for all replicas together.
const SOCKETS: usize = 2;
/// How long a socket can be silent before Petrel replaces it. Slack sends pings more often.
const SILENT: Duration = Duration::from_secs(30);
const PING_EVERY: Duration = Duration::from_secs(10);
/// Timeout for connecting and receiving Slack's `hello` message.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long Petrel still reads a socket after Slack has announced that it will close it.
const LINGER: Duration = Duration::from_secs(30);
/// Maximum number of envelopes per socket that Petrel handles concurrently.
const PARALLEL: usize = 64;
/// Maximum size of an envelope in bytes.
const MAX_ENVELOPE_BYTES: usize = 4 << 20;
/// A socket that closes within this time counts as a failed attempt to connect.
const BRIEF: Duration = Duration::from_secs(5);
/// The first and the maximum delay between attempts to connect. The delay doubles each time.
const DELAYS: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// Receives events from Slack until `stop` is cancelled.
pub async fn listen(api: Arc<SlackApi>, receiver: Arc<Receiver>, stop: CancellationToken) {
    let sockets = (0..SOCKETS).map(|number| keep_open(number, api.clone(), receiver.clone(), stop.clone()));
    futures::future::join_all(sockets).await;
}

/// Keeps one socket open, and reads the sockets that it replaced until they are closed.
async fn keep_open(number: usize, api: Arc<SlackApi>, receiver: Arc<Receiver>, stop: CancellationToken) {
    let mut readers = JoinSet::new();
    let mut attempts = 0;
    while !stop.is_cancelled() {
        let (leaving, left) = oneshot::channel();
        let opened = tokio::select! {
            () = stop.cancelled() => break,
            opened = open(&api) => opened,
        };
        let delay = match opened {
            Ok(socket) => {
                let since = Instant::now();
                tracing::info!(slack.socket = number, "connected to Slack");
                readers.spawn(read(number, socket, receiver.clone(), leaving, stop.clone()));
                // Wait until Slack announces to close the socket, or until the socket breaks.
                let _ = left.await;
                while readers.try_join_next().is_some() {}
                attempts = if since.elapsed() < BRIEF { attempts + 1 } else { 0 };
                back_off(attempts, rand::random())
            }
            Err(NotOpened { why, delay }) => {
                let delay = delay.unwrap_or_else(|| back_off(attempts, rand::random()));
                attempts += 1;
                tracing::warn!(
                    slack.socket = number,
                    why,
                    wait_ms = delay.as_millis(),
                    "cannot connect to Slack"
                );
                delay
            }
        };
        tokio::select! {
            () = stop.cancelled() => break,
            () = tokio::time::sleep(delay) => {}
        }
    }
    while readers.join_next().await.is_some() {}
}

struct NotOpened {
    why: String,
    /// The delay before the next attempt, if it differs from the usual one.
    delay: Option<Duration>,
}

type SlackSocket =
    tokio_tungstenite::WebSocketStream<tokio_tungstenite::MaybeTlsStream<tokio::net::TcpStream>>;

/// Requests a URL from Slack, connects to it, and waits for Slack's `hello` message.
async fn open(api: &SlackApi) -> Result<SlackSocket, NotOpened> {
    let url = api.socket().await.map_err(|failure| {
        let delay = match &failure {
            SlackFailure::Limited(wait) => Some(*wait),
            // The token or a scope is wrong. Retry rarely, because a person has to correct it.
            SlackFailure::Refused { .. } => Some(DELAYS.longest),
            SlackFailure::Unclear(_) => None,
        };
        NotOpened { why: explain(&failure), delay: delay.map(|delay| delay + jitter(Duration::from_secs(1))) }
    })?;
    let failed = |why: String| NotOpened { why, delay: None };
    // Do not log the URL, because it contains the credentials of the connection.
    let plain = url.strip_prefix("ws://").map(|rest| format!("http://{rest}"));
    if !(url.starts_with("wss://") || plain.is_some_and(|url| is_loopback(&url))) {
        return Err(failed("Slack returned a WebSocket URL without TLS".into()));
    }
    let config = WebSocketConfig::default()
        .max_message_size(Some(MAX_ENVELOPE_BYTES))
        .max_frame_size(Some(MAX_ENVELOPE_BYTES));
    let hello = async {
        let connected = connect_async_with_config(url.as_str(), Some(config), true).await;
        let (mut socket, _) = connected.map_err(|error| failed(format!("cannot connect: {error}")))?;
        while let Some(frame) = socket.next().await {
            let frame = frame.map_err(|error| failed(format!("the connection broke: {error}")))?;
            let Message::Text(text) = frame else { continue };
            let first: SocketEnvelope =
                serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
            return match first.kind.as_str() {
                "hello" => Ok(socket),
                "disconnect" => Err(refused(first.reason.as_deref())),
                other => Err(failed(format!("Slack sent '{other}' before hello"))),
            };
        }
        Err(failed("Slack closed the connection before hello".into()))
    };
    tokio::time::timeout(CONNECT_TIMEOUT, hello)
        .await
        .unwrap_or_else(|_| Err(failed(format!("no hello within {} s", CONNECT_TIMEOUT.as_secs()))))
}

fn refused(reason: Option<&str>) -> NotOpened {
    match reason {
        Some("link_disabled") => NotOpened {
            why: "Socket Mode is off for this app; turn it on under Settings, Socket Mode".into(),
            delay: Some(Duration::from_secs(60)),
        },
        reason => {
            let why = format!("Slack disconnects: {}", reason.unwrap_or("no reason given"));
            NotOpened { why, delay: None }
        }
    }
}

#[derive(Deserialize)]
struct SocketEnvelope {
    #[serde(rename = "type")]
    kind: String,
    envelope_id: Option<String>,
    #[serde(default)]
    accepts_response_payload: bool,
    #[serde(default)]
    payload: Value,
    reason: Option<String>,
    retry_attempt: Option<u32>,
}

/// Reads one socket until it ends. Drops `leaving` when the caller should open the next socket.
async fn read(
    number: usize,
    socket: SlackSocket,
    receiver: Arc<Receiver>,
    leaving: oneshot::Sender<()>,
    stop: CancellationToken,
) {
    let connection = receiver.app.metrics.count_chat_connection(Platform::Slack);
    let (mut write, mut read) = socket.split();
    let (done, mut acknowledgements) = mpsc::channel::<Option<String>>(PARALLEL);
    let mut in_progress = 0;
    let mut leaving = Some(leaving);
    let mut last_frame = Instant::now();
    let mut linger: Option<Instant> = None;
    let mut ping = tokio::time::interval(PING_EVERY);
    ping.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let why = loop {
        let is_over = stop.is_cancelled() || linger.is_some_and(|until| Instant::now() >= until);
        if is_over && in_progress == 0 {
            break "no longer needed".to_string();
        }
        tokio::select! {
            biased;
            Some(acknowledgement) = acknowledgements.recv() => {
                in_progress -= 1;
                // If the acknowledgement fails, Slack sends the envelope again, and the inbox
                // recognises it.
                if let Some(acknowledgement) = acknowledgement
                    && let Err(error) = write.send(Message::text(acknowledgement)).await
                {
                    break format!("cannot acknowledge a message from Slack: {error}");
                }
            }
            () = stop.cancelled(), if !is_over => {}
            _ = ping.tick() => {
                if last_frame.elapsed() > SILENT {
                    break format!("Slack sent nothing for {} s", last_frame.elapsed().as_secs());
                }
                if let Err(error) = write.send(Message::Ping(Default::default())).await {
                    break format!("cannot ping: {error}");
                }
            }
            frame = read.next(), if in_progress < PARALLEL => {
                last_frame = Instant::now();
                let text = match frame {
                    None | Some(Ok(Message::Close(_))) => break "closed by Slack".into(),
                    Some(Err(error)) => break format!("the connection broke: {error}"),
                    Some(Ok(Message::Text(text))) => text,
                    // The library tungstenite answers pings itself.
                    Some(Ok(_)) => continue,
                };
                let envelope: SocketEnvelope = match serde_json::from_str(&text) {
                    Ok(envelope) => envelope,
                    Err(error) => {
                        tracing::warn!(slack.socket = number, %error, "ignored a message from Slack that is not a Socket Mode envelope");
                        continue;
                    }
                };
                if envelope.kind == "disconnect" {
                    tracing::info!(slack.socket = number, reason = envelope.reason,
                        "Slack will close this connection; opening the next one");
                    linger = Some(Instant::now() + LINGER);
                    leaving.take();
                    continue;
                }
                in_progress += 1;
                let (receiver, done) = (receiver.clone(), done.clone());
                tokio::spawn(async move {
                    let acknowledgement = handle(&receiver, envelope).await;
                    let _ = done.send(acknowledgement).await;
                });
            }
        }
    };
    drop(connection);
    tracing::info!(slack.socket = number, why, "a connection to Slack ended");
    let _ = write.close().await;
}

/// Returns the acknowledgement of an envelope, or `None` if Slack has to send it again.
async fn handle(receiver: &Receiver, envelope: SocketEnvelope) -> Option<String> {
    let id = envelope.envelope_id?;
    if let Some(retry) = envelope.retry_attempt.filter(|retry| *retry > 0) {
        tracing::info!(
            slack.envelope = id,
            slack.retry = retry,
            "Slack resent an envelope because it received no acknowledgement"
        );
    }
    let answer = match parse(&envelope.kind, envelope.payload) {
        Ok(Some(incoming)) => receiver.receive(incoming, None).await,
        Ok(None) => Acknowledgement::Ack,
        Err(error) => {
            tracing::warn!(slack.envelope = id, error, "ignored an envelope that cannot be read");
            Acknowledgement::Ack
        }
    };
    match answer {
        Acknowledgement::Ack => Some(json!({ "envelope_id": id }).to_string()),
        Acknowledgement::Body(payload) if envelope.accepts_response_payload => {
            Some(json!({ "envelope_id": id, "payload": payload }).to_string())
        }
        Acknowledgement::Body(_) => Some(json!({ "envelope_id": id }).to_string()),
        Acknowledgement::SendAgain => None,
    }
}

/// Parses an envelope's payload. Returns `None` for kinds that Petrel does not use.
fn parse(kind: &str, payload: Value) -> Result<Option<SlackPayload>, String> {
    Ok(match kind {
        "events_api" => Some(SlackPayload::Event(payload)),
        "interactive" => Some(SlackPayload::Interaction(payload)),
        "slash_commands" => {
            let command = serde_json::from_value(payload).map_err(|error| error.to_string())?;
            Some(SlackPayload::Command(Box::new(command)))
        }
        _ => None,
    })
}

fn explain(failure: &SlackFailure) -> String {
    match failure.is_about_token() || failure.code() == "not_allowed_token_type" {
        true => format!(
            "Slack rejects the app-level token ({}); create one with the scope connections:write under Basic Information",
            failure.code()
        ),
        false => failure.explain("cannot request a connection to Slack"),
    }
}

/// Returns the delay before the next attempt to connect. Half of the delay depends on `chance`, a
/// random number from 0 to 1, so that replicas do not reconnect together.
fn back_off(attempts: u32, chance: f64) -> Duration {
    let delay = DELAYS.nth(attempts);
    delay / 2 + (delay / 2).mul_f64(chance.clamp(0.0, 1.0))
}

fn jitter(most: Duration) -> Duration {
    most.mul_f64(rand::random())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_from_half_a_second_to_half_a_minute_and_are_half_random() {
        assert_eq!(
            (back_off(0, 0.0), back_off(0, 1.0)),
            (Duration::from_millis(250), Duration::from_millis(500))
        );
        assert_eq!(back_off(3, 1.0), Duration::from_secs(4));
        assert_eq!(
            (back_off(99, 0.0), back_off(99, 1.0)),
            (Duration::from_secs(15), Duration::from_secs(30))
        );
    }
}
