//! Defines the arguments, scopes and rate limits of the methods in Slack's Web API.

use axum::http::{HeaderMap, Method, header};
use serde_json::{Map, Value, json};

/// An error: Slack's error code, and further fields of the answer.
pub(super) struct No(pub(super) &'static str, pub(super) Value);

impl From<&'static str> for No {
    fn from(error: &'static str) -> No {
        No(error, json!({}))
    }
}

pub(super) type Answer = Result<Value, No>;

/// The scope and the rate limit of a method.
/// Slack's tiers 1, 3 and 4 allow 1, 50 and 100 calls per minute, and short bursts.
pub(super) struct About {
    pub scope: Option<&'static str>,
    pub per_minute: f64,
    pub burst: f64,
    /// Whether the method accepts JSON. Most reading methods do not.
    takes_json: bool,
    posts: bool,
}

pub(super) fn method(name: &str) -> Option<About> {
    let (scope, per_minute, takes_json) = match name {
        "auth.test" => (None, 600.0, true),
        "apps.connections.open" => (None, 1.0, true),
        "chat.postMessage" => (Some("chat:write"), 600.0, true),
        "chat.update" => (Some("chat:write"), 50.0, true),
        "chat.postEphemeral" => (Some("chat:write"), 100.0, true),
        "conversations.history" | "conversations.replies" => (Some("channels:history"), 50.0, false),
        // The scope of these two depends on the kind of the conversation.
        "conversations.info" => (None, 50.0, false),
        "conversations.members" => (None, 100.0, false),
        "users.info" => (Some("users:read"), 100.0, false),
        "users.list" => (Some("users:read"), 20.0, false),
        "conversations.open" => (Some("im:write"), 50.0, true),
        "views.open" => (None, 100.0, true),
        "files.getUploadURLExternal" => (Some("files:write"), 100.0, false),
        "files.completeUploadExternal" => (Some("files:write"), 100.0, true),
        _ => return None,
    };
    let burst = match per_minute as u32 {
        1 => 20.0,
        50 => 50.0,
        _ => 100.0,
    };
    let posts = name.starts_with("files.");
    Some(About { scope, per_minute, burst, takes_json, posts })
}

/// Returns the arguments from query and body, and the token from the header or the arguments.
pub(super) fn arguments(
    about: &About,
    verb: &Method,
    query: Option<&str>,
    headers: &HeaderMap,
    body: &[u8],
) -> Result<(Value, Option<String>), &'static str> {
    if about.posts && verb != Method::POST {
        return Err("invalid_http_method");
    }
    let mut arguments = Map::new();
    let form = |text: &[u8], arguments: &mut Map<String, Value>| {
        for (key, value) in form_urlencoded::parse(text) {
            // Forms contain arrays and objects as JSON text.
            let nested = ["blocks", "metadata", "view", "files"].contains(&key.as_ref());
            let value = match nested.then(|| serde_json::from_str(&value)) {
                Some(Ok(value)) => value,
                _ => json!(value),
            };
            arguments.insert(key.into_owned(), value);
        }
    };
    form(query.unwrap_or_default().as_bytes(), &mut arguments);
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if verb == Method::POST && !body.is_empty() {
        match kind.split(';').next().unwrap_or_default().trim() {
            "application/json" if about.takes_json => match serde_json::from_slice(body) {
                Ok(Value::Object(object)) => arguments.extend(object),
                Ok(_) => return Err("json_not_object"),
                Err(_) => return Err("invalid_json"),
            },
            // Slack ignores JSON if the method does not accept it.
            "application/json" => {}
            "application/x-www-form-urlencoded" => form(body, &mut arguments),
            _ => return Err("invalid_post_type"),
        }
    }
    let bearer = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.strip_prefix("Bearer "))
        .map(str::to_string);
    let token = bearer.or_else(|| arguments.get("token").and_then(Value::as_str).map(str::to_string));
    Ok((Value::Object(arguments), token))
}

/// Returns a text argument, or `None` if it is empty or missing.
pub(super) fn text<'a>(arguments: &'a Value, name: &str) -> Option<&'a str> {
    arguments.get(name).and_then(Value::as_str).filter(|text| !text.is_empty())
}

pub(super) fn flag(arguments: &Value, name: &str) -> bool {
    match arguments.get(name) {
        Some(Value::Bool(flag)) => *flag,
        Some(Value::String(text)) => text == "true" || text == "1",
        _ => false,
    }
}

pub(super) fn number(arguments: &Value, name: &str) -> Option<u64> {
    match arguments.get(name)? {
        Value::Number(number) => number.as_u64(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    }
}
