//! The Slack part of `petrel check`: tests the tokens, the scopes of the app, and the configured
//! channels.

use app::chat::check::CheckLine;
use app::settings::{SlackConfig, SlackEvents};
use model::Platform;
use reqwest::{Client, Url};
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use std::{collections::BTreeSet, time::Duration};
use text::error::error_chain;

/// Required scopes, and what Petrel uses each one for.
const NEEDED: [(&str, &str); 4] = [
    ("chat:write", "post cards"),
    ("commands", "receive /petrel"),
    ("app_mentions:read", "receive @petrel"),
    ("im:write", "send direct messages"),
];
/// Optional scopes, and what does not work without each one.
const WANTED: [(&str, &str); 9] = [
    ("im:history", "Petrel does not receive direct messages"),
    ("chat:write.public", "Petrel must be invited to public channels, too"),
    ("channels:history", "cards may appear twice in public channels after a network failure"),
    ("groups:history", "cards may appear twice in private channels after a network failure"),
    ("channels:read", "Petrel cannot see who is in public channels, so its answers there are private"),
    ("groups:read", "Petrel cannot see who is in private channels, so its answers there are private"),
    ("users:read", "Petrel cannot recognise guests, so its answers in channels are private"),
    ("files:read", "commands cannot have attached files"),
    ("files:write", "pictures are not shown"),
];
const WITHIN: Duration = Duration::from_secs(10);

pub async fn check(config: &app::settings::Config) -> Vec<CheckLine> {
    let Some(slack) = &config.slack else { return Vec::new() };
    let mut report = Vec::new();
    // Use no proxy, like the client of `petrel serve`.
    let client = Client::builder().no_proxy().timeout(WITHIN).redirect(reqwest::redirect::Policy::none());
    let client = match client.build() {
        Ok(client) => client,
        Err(error) => {
            return vec![CheckLine::bad("slack", error.to_string(), "check this machine's certificates")];
        }
    };
    let scopes = bot_token(&client, slack, &mut report).await;
    if let Some(scopes) = &scopes {
        missing_scopes(scopes, &mut report);
    }
    match &slack.events {
        SlackEvents::Socket(token) => app_token(&client, slack, token, &mut report).await,
        SlackEvents::Http(_) => report.push(address(config)),
    }
    if let Some(scopes) = &scopes {
        for room in config.rooms.iter().filter(|room| room.id.is_on(Platform::Slack)) {
            let channel = room.id.local_id().split_once(':').map_or("", |(_, channel)| channel);
            report.push(self::channel(&client, slack, &room.id.to_string(), channel, scopes).await);
        }
    }
    report
}

/// Returns the scopes of the bot token, or `None` if Slack rejects it.
async fn bot_token(
    client: &Client,
    slack: &SlackConfig,
    report: &mut Vec<CheckLine>,
) -> Option<BTreeSet<String>> {
    match call(client, slack, "auth.test", &slack.bot_token, &[]).await {
        Ok((body, scopes)) if body["ok"] == true => {
            let (team, user) = (&body["team"], &body["user"]);
            let text = |value: &Value| value.as_str().unwrap_or("?").to_string();
            report.push(CheckLine::good(
                "slack",
                format!(
                    "the bot token belongs to {} in {} ({})",
                    text(user),
                    text(team),
                    text(&body["team_id"])
                ),
            ));
            Some(scopes)
        }
        Ok((body, _)) => {
            let fix =
                "open the app at https://api.slack.com/apps, Install App, and copy the Bot User OAuth Token";
            report.push(CheckLine::bad(
                "slack",
                format!("Slack rejects the bot token ({})", code(&body)),
                fix,
            ));
            None
        }
        Err(why) => {
            let fix = format!("can this machine reach {} without a proxy?", slack.api_url);
            report.push(CheckLine::bad("slack", format!("Slack does not answer: {why}"), &fix));
            None
        }
    }
}

fn missing_scopes(scopes: &BTreeSet<String>, report: &mut Vec<CheckLine>) {
    if scopes.is_empty() {
        report.push(CheckLine::warning(
            "slack",
            "Slack does not list the scopes of the app".into(),
            "compare them with deploy/slack/manifest.yaml",
        ));
        return;
    }
    let missing = |list: &[(&str, &str)]| {
        let missing = list.iter().filter(|(scope, _)| !scopes.contains(*scope));
        missing.map(|(scope, why)| format!("{scope} ({why})")).collect::<Vec<_>>()
    };
    let fix = "add them under OAuth & Permissions, Bot Token Scopes, and install the app again";
    let (needed, wanted) = (missing(&NEEDED), missing(&WANTED));
    if !needed.is_empty() {
        report.push(CheckLine::bad(
            "slack",
            format!("required scopes are missing: {}", needed.join(", ")),
            fix,
        ));
    }
    if !wanted.is_empty() {
        report.push(CheckLine::warning(
            "slack",
            format!("optional scopes are missing: {}", wanted.join(", ")),
            fix,
        ));
    }
    if needed.is_empty() && wanted.is_empty() {
        report.push(CheckLine::good("slack", "the app has all scopes".into()));
    }
}

async fn app_token(client: &Client, slack: &SlackConfig, token: &SecretString, report: &mut Vec<CheckLine>) {
    report.push(match call(client, slack, "apps.connections.open", token, &[]).await {
        Ok((body, _)) if body["ok"] == true => {
            CheckLine::good("slack", "Slack accepts the app-level token (the WebSocket is not tested)".into())
        }
        Ok((body, _)) => {
            let fix = match code(&body) {
                "missing_scope" => {
                    "give the app-level token the scope connections:write, under Basic Information"
                }
                "not_allowed_token_type"
                | "invalid_auth"
                | "not_authed"
                | "token_revoked"
                | "token_expired"
                | "account_inactive" => {
                    "create an app-level token with the scope connections:write, under Basic Information"
                }
                _ => "turn Socket Mode on, under Settings, Socket Mode",
            };
            CheckLine::bad("slack", format!("Socket Mode does not work ({})", code(&body)), fix)
        }
        Err(why) => CheckLine::bad("slack", format!("cannot test Socket Mode: {why}"), "check the network"),
    });
}

/// Checks the URL that Slack has to call. Slack calls only public addresses with TLS.
fn address(config: &app::settings::Config) -> CheckLine {
    let events = config.address("/slack/events");
    match events.starts_with("https://") {
        true => CheckLine::good(
            "slack",
            format!("Slack must call {events}, as in deploy/slack/manifest.http.yaml"),
        ),
        false => CheckLine::warning(
            "slack",
            format!("Slack cannot reach {events}"),
            "set [server] public_url to the https:// address of this Petrel",
        ),
    }
}

async fn channel(
    client: &Client,
    slack: &SlackConfig,
    room: &str,
    channel: &str,
    scopes: &BTreeSet<String>,
) -> CheckLine {
    let what = format!("room {room}");
    let invite = "type `/invite @petrel` there";
    match call(client, slack, "conversations.info", &slack.bot_token, &[("channel", channel)]).await {
        Ok((body, _)) if body["ok"] == true => {
            let info = &body["channel"];
            let name = info["name"].as_str().unwrap_or(channel);
            let is_public = info["is_private"] != true && info["is_channel"] == true;
            if info["is_archived"] == true {
                CheckLine::bad(
                    &what,
                    format!("#{name} is archived"),
                    "unarchive it, or remove the room from petrel.toml",
                )
            } else if info["is_member"] == true || info["is_im"] == true {
                CheckLine::good(&what, format!("Petrel is in #{name}"))
            } else if is_public && scopes.contains("chat:write.public") {
                CheckLine::warning(
                    &what,
                    format!("Petrel is not in #{name}; it can post there, but receives no mentions"),
                    invite,
                )
            } else {
                CheckLine::bad(&what, format!("Petrel is not in #{name}"), invite)
            }
        }
        Ok((body, _)) => match code(&body) {
            "missing_scope" => CheckLine::warning(
                &what,
                "the app may not read the channel".into(),
                "add the scopes channels:read and groups:read, and install the app again",
            ),
            code => CheckLine::bad(&what, format!("Slack cannot find the channel ({code})"), invite),
        },
        Err(why) => CheckLine::bad(&what, format!("Slack does not answer: {why}"), "check the network"),
    }
}

/// Returns the response body, and the token's scopes from a response header. Does not use
/// slack-morphism, which hides headers.
async fn call(
    client: &Client,
    slack: &SlackConfig,
    method: &str,
    token: &SecretString,
    form: &[(&str, &str)],
) -> Result<(Value, BTreeSet<String>), String> {
    let url: Url = format!("{}/{method}", slack.api_url)
        .parse()
        .map_err(|_| "api_url is not a valid URL".to_string())?;
    let answer = client.post(url).bearer_auth(token.expose_secret()).form(form).send().await;
    let answer = answer.map_err(|error| error_chain(&error.without_url()))?;
    let status = answer.status();
    if status.is_server_error() || status == reqwest::StatusCode::TOO_MANY_REQUESTS {
        return Err(format!("HTTP {status}; try again later"));
    }
    let scopes =
        answer.headers().get("x-oauth-scopes").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let scopes =
        scopes.split(',').map(|scope| scope.trim().to_string()).filter(|scope| !scope.is_empty()).collect();
    let body = answer.json().await.map_err(|_| format!("HTTP {status} without a JSON body"))?;
    Ok((body, scopes))
}

fn code(body: &Value) -> &str {
    body["error"].as_str().unwrap_or("no reason given")
}
