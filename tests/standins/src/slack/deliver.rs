//! Sends events, commands and clicks to Petrel, over a socket or as signed HTTP requests. Repeats
//! them like Slack, and simulates faults.

use super::state::{APP, BOT, Kind, Message, SIGNING_SECRET, State, TEAM};
use super::{Mode, Slack, post};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hmac::{Hmac, KeyInit, Mac};
use reqwest::RequestBuilder;
use serde_json::{Value, json};
use sha2::Sha256;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// What happened to an event, command or click.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Time until Petrel acknowledged the delivery. `None` if Petrel was too slow, so that the
    /// person sees an error.
    pub acknowledged: Option<Duration>,
    /// The content of the acknowledgement.
    pub said: Value,
    /// Whether the delivery was lost, because of a fault or because Petrel was not running. Only
    /// the simulation can know this.
    pub lost: bool,
}

/// Returns the value of the header `x-slack-signature`.
pub(super) fn signature(secret: &str, timestamp: u64, body: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("any length");
    mac.update(format!("v0:{timestamp}:{body}").as_bytes());
    format!("v0={}", hex::encode(mac.finalize().into_bytes()))
}

fn form(fields: &Value) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    for (key, value) in fields.as_object().into_iter().flatten() {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_string);
        form.append_pair(key, &value);
    }
    form.finish()
}

impl Slack {
    fn now() -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
    }

    /// Sends an event, command or click to Petrel. Repeats events like Slack does.
    pub(super) async fn deliver(&self, kind: &'static str, payload: Value) -> Outcome {
        let mut failed = 0;
        let mut reason = "";
        let mut lost = true;
        let (acknowledged, said) = loop {
            let fate = self.shared.faults.fate();
            tokio::time::sleep(fate.delay).await;
            let envelope = uuid::Uuid::new_v4().to_string();
            let started = Instant::now();
            let sent = match fate.lost {
                true => Err("timeout"),
                false => self.send(kind, &envelope, &payload, failed, reason).await,
            };
            lost &= fate.lost || matches!(sent, Err("nobody"));
            if fate.twice {
                lost = false;
                let (slack, payload) = (self.clone(), payload.clone());
                tokio::spawn(async move { slack.send(kind, &envelope, &payload, failed, reason).await });
            }
            match sent {
                Ok(said) => break (Some(started.elapsed()), said),
                Err(why) => {
                    let again = self.shared.rules.retries.get(failed as usize);
                    failed += 1;
                    match again.filter(|_| kind == "events_api" && why != "no_retry") {
                        Some(wait) => tokio::time::sleep(*wait).await,
                        None => break (None, Value::Null),
                    }
                    reason = if why == "nobody" { "timeout" } else { why };
                }
            }
        };
        self.shared.changed.notify_waiters();
        Outcome { acknowledged, said, lost }
    }

    /// Makes one attempt to send a payload. The error is the retry reason that Slack sends with the
    /// next attempt.
    async fn send(
        &self,
        kind: &'static str,
        envelope: &str,
        payload: &Value,
        attempt: u32,
        reason: &str,
    ) -> Result<Value, &'static str> {
        let mode = self.shared.mode.lock().expect("mode").clone();
        let (events, commands, interactivity) = match mode {
            Mode::Socket => return self.through_socket(kind, envelope, payload, attempt, reason).await,
            Mode::Http { events, commands, interactivity } => (events, commands, interactivity),
        };
        let (url, content, body) = match kind {
            "events_api" => (events, "application/json", payload.to_string()),
            "slash_commands" => (commands, "application/x-www-form-urlencoded", form(payload)),
            _ => (
                interactivity,
                "application/x-www-form-urlencoded",
                form(&json!({"payload": payload.to_string()})),
            ),
        };
        let timestamp = Slack::now();
        let mut request = self
            .signed(&url, content, SIGNING_SECRET, timestamp, &body)
            .timeout(self.shared.rules.acknowledge)
            .header("user-agent", "Slackbot 1.0 (+https://api.slack.com/robots)");
        if attempt > 0 {
            request = request.header("x-slack-retry-num", attempt).header("x-slack-retry-reason", reason);
        }
        let answer = request.send().await.map_err(|error| match error.is_timeout() {
            true => "http_timeout",
            false if error.is_connect() => "nobody",
            false => "connection_failed",
        })?;
        if !answer.status().is_success() {
            let never = answer.headers().get("x-slack-no-retry").is_some_and(|value| value == "1");
            return Err(if never { "no_retry" } else { "http_error" });
        }
        let text = answer.text().await.map_err(|_| "http_timeout")?;
        Ok(match serde_json::from_str(&text) {
            Ok(said) => said,
            Err(_) if text.is_empty() => Value::Null,
            Err(_) => json!({"text": text}),
        })
    }

    async fn through_socket(
        &self,
        kind: &'static str,
        envelope: &str,
        payload: &Value,
        attempt: u32,
        reason: &str,
    ) -> Result<Value, &'static str> {
        let mut message = json!({
            "envelope_id": envelope, "type": kind, "payload": payload,
            "accepts_response_payload": kind != "events_api",
        });
        if kind == "events_api" {
            message["retry_attempt"] = json!(attempt);
            message["retry_reason"] = json!(reason);
        }
        let acknowledged = self.shared.sockets.send(&message).ok_or("nobody")?;
        tokio::time::timeout(self.shared.rules.acknowledge, acknowledged)
            .await
            .map_err(|_| "timeout")?
            .map_err(|_| "timeout")
    }

    pub(super) async fn event(&self, event: Value) -> Outcome {
        let id = format!("Ev{:010}", self.lock().next());
        let payload = json!({
            "token": "legacy-verification-token", "team_id": TEAM, "context_team_id": TEAM,
            "context_enterprise_id": null, "api_app_id": APP, "event": event, "type": "event_callback",
            "event_id": id, "event_time": Slack::now(), "is_ext_shared_channel": false, "event_context": "4-stand-in",
            "authorizations": [{"enterprise_id": null, "team_id": TEAM, "user_id": BOT, "is_bot": true,
                "is_enterprise_install": false}],
        });
        self.deliver("events_api", payload).await
    }

    /// Sends an event about a direct message that Petrel itself wrote. Apps with the scope
    /// `message.im` receive these events too.
    pub(super) fn tell_own_message(
        &self,
        state: &mut State,
        channel: &str,
        ts: &str,
        before: Option<&Message>,
    ) {
        let Some(place) = state.channels.get(channel).filter(|place| matches!(place.kind, Kind::Direct(_)))
        else {
            return;
        };
        let Some(message) = place.messages.get(ts) else { return };
        let mut event = message.json(true);
        event["channel"] = json!(channel);
        event["channel_type"] = json!("im");
        event["event_ts"] = json!(ts);
        if let Some(before) = before {
            event = json!({
                "type": "message", "subtype": "message_changed", "channel": channel, "channel_type": "im",
                "hidden": true, "ts": ts, "event_ts": ts, "message": message.json(true),
                "previous_message": before.json(true),
            });
        }
        let slack = self.clone();
        tokio::spawn(async move { slack.event(event).await });
    }

    /// Tests an address for events in the same way as Slack when somebody enters it. Returns
    /// whether Petrel returned the challenge.
    pub async fn verify_url(&self, events: &str) -> bool {
        let challenge = uuid::Uuid::new_v4().simple().to_string();
        let body =
            json!({"token": "legacy-verification-token", "challenge": challenge, "type": "url_verification"})
                .to_string();
        let post = self.signed(events, "application/json", SIGNING_SECRET, Slack::now(), &body);
        let Ok(answer) = post.send().await else { return false };
        let good = answer.status().is_success();
        let text = answer.text().await.unwrap_or_default();
        let json = serde_json::from_str::<Value>(&text).unwrap_or_default();
        good && (text.trim() == challenge || json["challenge"] == challenge)
    }

    /// Sends a request to Petrel with a forged or old signature. Returns the status of the answer.
    pub async fn forge(&self, url: &str, secret: &str, age: Duration, body: &str) -> u16 {
        let timestamp = Slack::now() - age.as_secs();
        let post = self.signed(url, "application/x-www-form-urlencoded", secret, timestamp, body);
        post.send().await.map_or(0, |answer| answer.status().as_u16())
    }

    fn signed(&self, url: &str, content: &str, secret: &str, timestamp: u64, body: &str) -> RequestBuilder {
        let post = self.shared.http.post(url).header("content-type", content);
        let post = post.header("x-slack-request-timestamp", timestamp);
        post.header("x-slack-signature", signature(secret, timestamp, body)).body(body.to_string())
    }

    /// Handles calls to a `response_url`, which have the path `/response/{id}`.
    pub(super) fn respond(&self, id: &str, body: &[u8]) -> Response {
        let mut state = self.lock();
        let state = &mut *state;
        let rules = self.shared.rules;
        let no =
            |error: &str| (StatusCode::NOT_FOUND, Json(json!({"ok": false, "error": error}))).into_response();
        let Some(url) = state.responses.get_mut(id) else { return no("invalid_url") };
        if url.at.elapsed() > rules.response_url {
            return no("expired_url");
        }
        if url.uses >= rules.response_uses {
            return no("used_url");
        }
        url.uses += 1;
        let (channel, user, clicked) = (url.channel.clone(), url.user.clone(), url.clicked.clone());
        let Ok(said) = serde_json::from_slice::<Value>(body) else {
            return (StatusCode::BAD_REQUEST, "invalid_payload").into_response();
        };
        if said["delete_original"] == true {
            let message = clicked.and_then(|ts| state.channels.get_mut(&channel)?.messages.get_mut(&ts));
            let Some(message) = message else { return no("message_not_found") };
            message.deleted = true;
            self.shared.changed.notify_waiters();
            return "ok".into_response();
        }
        let answered = post::say(state, &channel, &user, &said);
        self.shared.changed.notify_waiters();
        match answered {
            Ok(()) => "ok".into_response(),
            Err(error) => (StatusCode::BAD_REQUEST, error).into_response(),
        }
    }
}
