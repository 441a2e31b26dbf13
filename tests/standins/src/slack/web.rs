//! Simulates Slack's Web API.
//! Methods, arguments, errors and limits come from the reference page of each method.

use super::conversation::{account, accounts, describe, history, members, readable};
use super::request::{About, Answer, No, arguments, method, text};
use super::state::{APP, APP_TOKEN, BOT, BOT_ID, BOT_TOKEN, State, TEAM};
use super::{Call, Slack, files, post};
use crate::fault::{PlatformFault, no_answer};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State as Shared};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::time::Instant;

/// Handles a call of the Web API, which has the path `/api/{method}`.
pub(super) async fn call(
    Shared(slack): Shared<Slack>,
    Path(name): Path<String>,
    verb: Method,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let fault = slack.shared.faults.meet(&name);
    if let Some(response) =
        fault.and_then(|fault| fault.instead(json!({"ok": false, "error": "ratelimited"})))
    {
        slack.note(&name, Err("(planned trouble)"));
        return response;
    }
    let Some(about) = method(&name) else {
        slack.note(&name, Err("unknown_method"));
        return Json(json!({"ok": false, "error": "unknown_method", "req_method": name.replace('/', ".")}))
            .into_response();
    };
    let (arguments, token) = match arguments(&about, &verb, query.as_deref(), &headers, &body) {
        Ok(read) => read,
        Err(error) => {
            slack.note(&name, Err(error));
            return Json(json!({"ok": false, "error": error})).into_response();
        }
    };
    let answer = slack.answer(&name, &about, &arguments, token.as_deref(), &headers);
    slack.note(&name, answer.as_ref().map(|_| ()).map_err(|No(error, _)| *error));
    slack.shared.changed.notify_waiters();
    if matches!(fault, Some(PlatformFault::LoseAnswer)) {
        return no_answer();
    }
    let granted = slack.lock().scopes.iter().cloned().collect::<Vec<_>>().join(",");
    let mut response = match answer {
        Ok(mut value) => {
            value["ok"] = json!(true);
            Json(value).into_response()
        }
        Err(No("ratelimited", seconds)) => {
            let mut response =
                (StatusCode::TOO_MANY_REQUESTS, Json(json!({"ok": false, "error": "ratelimited"})))
                    .into_response();
            let seconds = HeaderValue::from(seconds.as_u64().unwrap_or(1));
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
            response
        }
        Err(No(error, mut more)) => {
            more["ok"] = json!(false);
            more["error"] = json!(error);
            Json(more).into_response()
        }
    };
    if let Ok(granted) = HeaderValue::from_str(&granted) {
        response.headers_mut().insert("x-oauth-scopes", granted);
    }
    response
}

impl Slack {
    fn note(&self, name: &str, answer: Result<(), &'static str>) {
        let error = answer.err().map(str::to_string);
        self.lock().calls.push(Call { name: name.to_string(), error, at: Instant::now() });
    }

    fn answer(
        &self,
        name: &str,
        about: &About,
        arguments: &Value,
        token: Option<&str>,
        headers: &HeaderMap,
    ) -> Answer {
        let mut state = self.lock();
        let state = &mut *state;
        let wanted = if name == "apps.connections.open" { APP_TOKEN } else { BOT_TOKEN };
        match token {
            None => return Err("not_authed".into()),
            Some(token) if token != wanted && [APP_TOKEN, BOT_TOKEN].contains(&token) => {
                return Err("not_allowed_token_type".into());
            }
            Some(token) if token != wanted => return Err("invalid_auth".into()),
            Some(_) => {}
        }
        if let Some(error) = &state.auth_error {
            let words = ["token_expired", "token_revoked", "account_inactive", "invalid_auth"];
            return Err(words.into_iter().find(|word| word == error).unwrap_or("invalid_auth").into());
        }
        if let Some(scope) = about.scope
            && !state.scopes.contains(scope)
        {
            let provided = state.scopes.iter().cloned().collect::<Vec<_>>().join(",");
            return Err(No("missing_scope", json!({"needed": scope, "provided": provided})));
        }
        self.pace(state, name, about, arguments)?;
        match name {
            "auth.test" => Ok(json!({
                "url": "https://petrel-test.slack.com/", "team": "Petrel test", "user": "petrel", "team_id": TEAM,
                "user_id": BOT, "bot_id": BOT_ID, "is_enterprise_install": false,
            })),
            "apps.connections.open" => {
                let ticket = self.shared.sockets.ticket();
                let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
                Ok(json!({"url": format!("ws://{host}/link/?ticket={ticket}&app_id={APP}")}))
            }
            "chat.postMessage" => self.post(state, arguments),
            "chat.update" => self.update(state, arguments),
            "chat.postEphemeral" => post::ephemeral(state, arguments),
            "conversations.history" => history(state, arguments, None),
            "conversations.replies" => {
                history(state, arguments, Some(text(arguments, "ts").ok_or("invalid_arguments")?))
            }
            "conversations.info" => Ok(json!({"channel": describe(state, &readable(state, arguments)?)})),
            "conversations.members" => members(state, arguments),
            "users.list" => accounts(state, arguments),
            "users.info" => {
                let user =
                    text(arguments, "user").and_then(|id| state.users.get(id)).ok_or("user_not_found")?;
                Ok(json!({"user": account(state, user)}))
            }
            "conversations.open" => {
                let users = text(arguments, "users").ok_or("users_list_not_supplied")?.to_string();
                match state.users.get(&users) {
                    None => return Err("user_not_found".into()),
                    Some(user) if user.bot => return Err("cannot_dm_bot".into()),
                    Some(user) if user.disabled => return Err("user_disabled".into()),
                    Some(_) => {}
                }
                let id = state.direct(&users);
                Ok(json!({"channel": {"id": id}}))
            }
            "views.open" => self.open_view(state, arguments),
            "files.getUploadURLExternal" => files::start(state, arguments, headers),
            "files.completeUploadExternal" => files::complete(state, arguments),
            _ => Err("unknown_method".into()),
        }
    }

    /// Applies the rate limit of the method. For posts, also allows only one message per second and
    /// channel, with short bursts.
    fn pace(&self, state: &mut State, name: &str, about: &About, arguments: &Value) -> Result<(), No> {
        let (rules, now) = (self.shared.rules, Instant::now());
        let tier = rules.paced(about.per_minute / 60.0, about.burst);
        state.buckets.take(name, tier, now).map_err(too_many)?;
        if name == "chat.postMessage"
            && let Some(channel) = text(arguments, "channel")
        {
            let each = rules.paced(1.0, rules.post_burst);
            state.buckets.take(&format!("post in {channel}"), each, now).map_err(too_many)?;
        }
        Ok(())
    }
}

fn too_many(after: std::time::Duration) -> No {
    No("ratelimited", json!((after.as_secs_f64().ceil() as u64).max(1)))
}
