//! The WebSocket connection to Discord's gateway, which sends events.
//! <https://docs.discord.com/developers/events/gateway>
//!
//! Petrel does not use serenity's client, because it resumes sessions at the wrong URL, and starts
//! new sessions instead of resuming. Both would lose events.

use super::session::{Disconnect, Reconnect, SessionState};
use crate::client::Discord;
use futures::{SinkExt, StreamExt};
use ledger::Outage;
use model::Platform;
use reqwest::Url;
use secrecy::ExposeSecret;
use serde::Deserialize;
use serde_json::{Value, json};
use serenity::all::{GatewayIntents, Opcode};
use std::future::Future;
use std::pin::{Pin, pin};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::http::header::USER_AGENT;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

/// The events that Petrel subscribes to. None of them needs a privileged intent. Messages to the
/// bot contain their text even without `MESSAGE_CONTENT`.
pub const INTENTS: GatewayIntents = GatewayIntents::GUILD_MESSAGES.union(GatewayIntents::DIRECT_MESSAGES);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Minimum time between two new sessions:
/// <https://docs.discord.com/developers/events/gateway#rate-limiting>.
const IDENTIFY_EVERY: Duration = Duration::from_secs(5);
/// Maximum time until `READY` or `RESUMED`. Otherwise a server that only acknowledges heartbeats
/// could block Petrel forever.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// A future that completes when Petrel stops or loses the lease.
type StopSignal<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
type GatewaySocket = WebSocketStream<MaybeTlsStream<TcpStream>>;

pub trait Listener: Send + Sync {
    /// Handles an event such as `INTERACTION_CREATE`. `seq` is its sequence number in the session.
    fn dispatch(&self, kind: &str, data: Value, seq: Option<u64>);
    fn session_changed(&self, session: &SessionState);
}

#[derive(Deserialize)]
struct GatewayPayload {
    op: u8,
    #[serde(default)]
    d: Value,
    s: Option<u64>,
    t: Option<String>,
}

/// Why [`listen`] has returned.
pub enum ListeningEnd {
    Stopped,
    /// This replica cannot connect, but another one may have a working route.
    Unreachable,
    /// Reconnecting cannot help. Contains advice for the operator.
    Refused(String),
}

/// Listens until `stop`, and reconnects when necessary.
pub async fn listen(
    discord: &Discord,
    listener: &dyn Listener,
    mut session: SessionState,
    stop: impl Future<Output = ()> + Send,
) -> ListeningEnd {
    let mut stop: StopSignal<'_> = Box::pin(stop);
    listener.session_changed(&session);
    let mut identified: Option<Instant> = None;
    let mut outage = Outage::default();
    loop {
        let (begun, has_resume_url) = (Instant::now(), session.resume_url().is_some());
        let ended = connection(discord, listener, &mut session, &mut identified, &mut stop).await;
        if matches!(ended, Disconnect::Stopped) {
            return ListeningEnd::Stopped;
        }
        // A failure at the resume URL does not count. The next holder would begin with that URL
        // again, and might never get to the URL from the API.
        outage.record_call(has_resume_url || !matches!(ended, Disconnect::Unreachable(_)));
        let has_failed = !session.is_ready()
            && matches!(
                ended,
                Disconnect::Unreachable(_) | Disconnect::Lost(_) | Disconnect::NoSessionsLeft(_)
            );
        let had_session = session.to_store().is_some();
        let next = session.on_disconnect(&ended, begun.elapsed(), rand::random::<f64>());
        if had_session && session.to_store().is_none() {
            tracing::warn!(
                ?ended,
                ?next,
                "cannot resume the session with Discord; commands are lost until a new one starts"
            );
        } else if has_failed {
            tracing::warn!(?ended, ?next, "cannot connect to Discord's gateway");
        } else {
            let resumes = session.to_store().is_some();
            tracing::info!(?ended, ?next, resumes, "the connection to Discord's gateway ended");
        }
        match next {
            Reconnect::Stop(advice) => return ListeningEnd::Refused(advice),
            Reconnect::Again(_) if outage.is_long() => return ListeningEnd::Unreachable,
            Reconnect::Again(wait) => {
                tokio::select! {
                    () = &mut stop => return ListeningEnd::Stopped,
                    () = tokio::time::sleep(wait) => {}
                }
            }
        }
    }
}

/// Handles one connection. Returns the reason for its end.
async fn connection(
    discord: &Discord,
    listener: &dyn Listener,
    session: &mut SessionState,
    identified: &mut Option<Instant>,
    stop: &mut StopSignal<'_>,
) -> Disconnect {
    let resume = session.resume_url().and_then(|url| {
        let address = trusted(url, discord.api.base());
        if address.is_none() {
            tracing::error!(
                url,
                "the URL for resuming does not belong to Discord; connecting to the URL from the API"
            );
        }
        address
    });
    let url = match resume {
        Some(url) => url,
        None => match discord.api.gateway().await {
            // The limit applies only to new sessions.
            Ok(gateway) if gateway.session_start_limit.remaining == 0 && session.to_store().is_none() => {
                return Disconnect::NoSessionsLeft(Duration::from_millis(
                    gateway.session_start_limit.reset_after,
                ));
            }
            Ok(gateway) => match trusted(&gateway.url, discord.api.base()) {
                Some(url) => url,
                None => {
                    return Disconnect::Unreachable(format!(
                        "refused {}: it is not a wss:// URL of Discord or of the configured API",
                        gateway.url
                    ));
                }
            },
            // After a rejected token, the API client itself limits how often Petrel calls Discord.
            Err(error) => return Disconnect::Unreachable(error.to_string()),
        },
    };
    let mut socket = tokio::select! {
        () = &mut *stop => return Disconnect::Stopped,
        socket = tokio::time::timeout(CONNECT_TIMEOUT, connect(discord, &url)) => match socket {
            Ok(Ok(socket)) => socket,
            Ok(Err(error)) => return Disconnect::Unreachable(error.to_string()),
            Err(_) => return Disconnect::Unreachable(format!("no answer within {} s", CONNECT_TIMEOUT.as_secs())),
        },
    };
    let ended = run(discord, listener, session, identified, stop, &mut socket).await;
    // Avoid the close code 1000, because it makes Discord discard the session.
    let frame = CloseFrame { code: CloseCode::Library(4_000), reason: "".into() };
    let _ = tokio::time::timeout(Duration::from_secs(1), socket.close(Some(frame))).await;
    ended
}

async fn connect(discord: &Discord, url: &str) -> Result<GatewaySocket, tungstenite::Error> {
    let mut request = address(url).into_client_request()?;
    request.headers_mut().insert(USER_AGENT, discord.api.user_agent().clone());
    connect_async(request).await.map(|(socket, _)| socket)
}

/// Waits for Discord's hello, then resumes the session or starts a new one. Returns the interval of
/// heartbeats.
async fn handshake(
    discord: &Discord,
    session: &mut SessionState,
    identified: &mut Option<Instant>,
    stop: &mut StopSignal<'_>,
    socket: &mut GatewaySocket,
) -> Result<Duration, Disconnect> {
    let hello = tokio::select! {
        () = &mut *stop => return Err(Disconnect::Stopped),
        hello = tokio::time::timeout(CONNECT_TIMEOUT, receive(socket)) => match hello {
            Ok(hello) => hello?,
            Err(_) => {
                let seconds = CONNECT_TIMEOUT.as_secs();
                return Err(Disconnect::Lost(format!("the Discord gateway sent no Hello event within {seconds} s")));
            }
        },
    };
    let Some(interval) =
        hello.d["heartbeat_interval"].as_u64().filter(|_| Opcode::from(hello.op) == Opcode::Hello)
    else {
        return Err(Disconnect::Lost("the Discord gateway did not begin with a Hello event".into()));
    };
    // Only heartbeats reveal a dead connection. Discord asks for one about every 41 seconds.
    let interval = Duration::from_millis(interval.clamp(1, 120_000));
    let token = discord.api.token().expose_secret();
    let first = match session.resume(token) {
        Some(resume) => resume,
        None => {
            let wait = identified
                .map_or(Duration::ZERO, |at| (at + IDENTIFY_EVERY).saturating_duration_since(Instant::now()));
            if !wait.is_zero() {
                tokio::select! {
                    () = &mut *stop => return Err(Disconnect::Stopped),
                    () = tokio::time::sleep(wait) => {}
                }
            }
            *identified = Some(Instant::now());
            identify(token)
        }
    };
    send(socket, &first).await?;
    Ok(interval)
}

async fn run(
    discord: &Discord,
    listener: &dyn Listener,
    session: &mut SessionState,
    identified: &mut Option<Instant>,
    stop: &mut StopSignal<'_>,
    socket: &mut GatewaySocket,
) -> Disconnect {
    let interval = match handshake(discord, session, identified, stop, socket).await {
        Ok(interval) => interval,
        Err(ended) => return ended,
    };
    // Discord requires a random delay before the first heartbeat, to spread the load after an
    // outage.
    let mut heartbeat = tokio::time::interval_at(
        tokio::time::Instant::now() + interval.mul_f64(rand::random::<f64>()),
        interval,
    );
    heartbeat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut acknowledged = true;
    let mut ready_within = pin!(tokio::time::sleep(READY_TIMEOUT));
    let mut counted = None;
    loop {
        if session.is_ready() && counted.is_none() {
            counted = Some(discord.app.metrics.count_chat_connection(Platform::Discord));
        }
        tokio::select! {
            () = &mut *stop => return Disconnect::Stopped,
            () = &mut ready_within, if !session.is_ready() => {
                return Disconnect::Lost(format!("Discord did not start or resume the session within {} s", READY_TIMEOUT.as_secs()));
            }
            _ = heartbeat.tick() => {
                if !acknowledged {
                    return Disconnect::Zombie;
                }
                acknowledged = false;
                if let Err(ended) = send(socket, &session.heartbeat()).await {
                    return ended;
                }
            }
            payload = receive(socket) => {
                let payload = match payload {
                    Ok(payload) => payload,
                    Err(ended) => return ended,
                };
                match Opcode::from(payload.op) {
                    Opcode::Dispatch => dispatch(listener, session, payload),
                    Opcode::Heartbeat => {
                        if let Err(ended) = send(socket, &session.heartbeat()).await {
                            return ended;
                        }
                    }
                    Opcode::HeartbeatAck => acknowledged = true,
                    Opcode::Reconnect => return Disconnect::Reconnect,
                    Opcode::InvalidSession => return Disconnect::Invalid { resumable: payload.d.as_bool() == Some(true) },
                    _ => {}
                }
            }
        }
    }
}

fn dispatch(listener: &dyn Listener, session: &mut SessionState, payload: GatewayPayload) {
    let kind = payload.t.unwrap_or_default();
    match kind.as_str() {
        "READY" => {
            session.on_ready(&payload.d);
            tracing::info!("connected to Discord's gateway");
        }
        "RESUMED" => {
            session.on_resumed();
            tracing::info!("resumed the session with Discord's gateway");
        }
        _ => listener.dispatch(&kind, payload.d, payload.s),
    }
    session.record_sequence(payload.s);
    listener.session_changed(session);
}

fn identify(token: &str) -> Value {
    json!({ "op": Opcode::Identify, "d": {
        "token": token,
        "intents": INTENTS,
        "properties": { "os": std::env::consts::OS, "browser": "petrel", "device": "petrel" },
    } })
}

/// Checks the URL of a gateway, which will receive the bot's token. Returns it only if it is an
/// encrypted URL of Discord, or on the host of the configured API.
fn trusted(url: &str, api: &str) -> Option<String> {
    let (url, api) = (Url::parse(url).ok()?, Url::parse(api).ok()?);
    let host = url.host_str()?;
    let is_discord = host == "discord.gg" || host.ends_with(".discord.gg");
    let is_api = api.host_str() == Some(host);
    let trusted = match url.scheme() {
        "wss" => is_discord || is_api,
        "ws" => is_api && api.scheme() == "http",
        _ => false,
    };
    // Return the parsed URL, so that the connection cannot interpret the text differently.
    trusted.then(|| url.to_string())
}

/// Adds the API version and the encoding to a gateway URL.
fn address(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let host = url.split_once("://").map_or(url, |(_, host)| host);
    let slash = if host.contains('/') { "" } else { "/" };
    format!("{url}{slash}?v=10&encoding=json")
}

async fn send(socket: &mut GatewaySocket, payload: &Value) -> Result<(), Disconnect> {
    socket.send(Message::text(payload.to_string())).await.map_err(|error| Disconnect::Lost(error.to_string()))
}

/// Returns the next valid payload, and skips invalid ones.
async fn receive(socket: &mut GatewaySocket) -> Result<GatewayPayload, Disconnect> {
    loop {
        match socket.next().await {
            Some(Ok(Message::Text(text))) => match serde_json::from_str(&text) {
                Ok(payload) => return Ok(payload),
                Err(error) => {
                    tracing::warn!(%error, "cannot read a message from Discord's gateway")
                }
            },
            Some(Ok(Message::Close(frame))) => {
                return Err(Disconnect::Closed(frame.map(|frame| frame.code.into())));
            }
            Some(Ok(_)) => {}
            Some(Err(error)) => return Err(Disconnect::Lost(error.to_string())),
            None => return Err(Disconnect::Closed(None)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_always_has_version_and_encoding() {
        for url in ["wss://gateway.discord.gg", "wss://gateway.discord.gg/", "wss://gateway.discord.gg/?v=9"]
        {
            assert_eq!(address(url), "wss://gateway.discord.gg/?v=10&encoding=json");
        }
        assert_eq!(address("ws://127.0.0.1:9/gateway"), "ws://127.0.0.1:9/gateway?v=10&encoding=json");
    }

    #[test]
    fn the_token_is_only_sent_to_discord_or_to_the_configured_host() {
        let discord = "https://discord.com/api/v10";
        for url in
            ["wss://gateway-us-east1-b.discord.gg", "wss://gateway.discord.gg/?v=9", "wss://discord.com/x"]
        {
            assert!(trusted(url, discord).is_some(), "{url}");
        }
        for url in [
            "ws://gateway.discord.gg",
            "ws://discord.com",
            "wss://evil.example",
            "wss://discord.gg.evil.example",
            "wss://evildiscord.gg",
            "wss://gateway.discord.gg@evil.example",
            "wss://evil.example\\@gateway.discord.gg",
            "https://gateway.discord.gg",
            "gateway.discord.gg",
        ] {
            assert_eq!(trusted(url, discord), None, "{url}");
        }
        let practice = "http://127.0.0.1:9000/api/v10";
        assert!(trusted("ws://127.0.0.1:9001/gateway", practice).is_some());
        assert_eq!(trusted("ws://127.0.0.2:9001/gateway", practice), None);
    }

    #[test]
    fn a_new_session_needs_no_privileged_intent() {
        let identify = identify("t");
        assert_eq!((&identify["op"], &identify["d"]["intents"]), (&json!(2), &json!(512 + 4096)));
        let privileged =
            GatewayIntents::GUILD_MEMBERS | GatewayIntents::GUILD_PRESENCES | GatewayIntents::MESSAGE_CONTENT;
        assert!(!INTENTS.intersects(privileged));
    }
}
