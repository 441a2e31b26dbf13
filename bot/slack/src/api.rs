//! Calls Slack's Web API through slack-morphism's client. This module parses the responses itself
//! and reads only the fields that Petrel needs. An unexpected field in the response to a post would
//! otherwise make Petrel believe that the message was not posted.

use super::draw::{Message, limit};
use super::failure::SlackFailure;
use anyhow::{Context, Result};
use connect::outside::is_loopback;
use hyper_rustls::HttpsConnectorBuilder;
use reqwest::Url;
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use slack_morphism::{errors::SlackClientError, prelude::*};
use std::{collections::HashMap, future::Future, time::Duration};
use text::error::error_chain;

/// The type of the metadata that names the card of a message.
const EVENT_TYPE: &str = "petrel_card";
/// Timeout of a call. Must be shorter than a delivery's lease of 10 s.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for opening a form. Slack accepts the click's `trigger_id` for three seconds.
const FORM_TIMEOUT: Duration = Duration::from_millis(2_300);
/// Delay after a rate limit if Slack sends no `Retry-After`.
const LIMITED: Duration = Duration::from_secs(10);
/// A wrong `Retry-After` must not silence a room until Petrel restarts.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// Maximum number of messages to search. Petrel asks for them in one call, because it reserves only
/// one call of the rate limit.
const SEARCHED: usize = 300;
/// Maximum number of pages in a search, because Slack can return short ones.
const PAGES: usize = 3;

/// A client for Slack's Web API with one token.
pub struct SlackApi {
    client: SlackHyperClient,
    /// The base address, without a slash at its end.
    base: String,
    token: SlackApiToken,
}

/// The bot user and the workspace that a token belongs to.
#[derive(Clone, Debug, Deserialize)]
pub struct Identity {
    /// The id of the app's bot user.
    pub user_id: String,
    /// The name of the workspace.
    #[serde(default)]
    pub team: String,
    #[serde(default)]
    pub team_id: String,
}

/// The channel and the id of a posted message.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct MessageRef {
    pub channel: String,
    /// The message's id in the channel.
    pub ts: String,
}

/// The thread for a new message.
#[derive(Clone, Copy)]
pub struct InThread<'a> {
    /// The id of the message at the start of the thread.
    pub ts: &'a str,
    pub also_in_channel: bool,
}

#[derive(Deserialize)]
struct EmptyResponse {}

impl SlackApi {
    /// Creates a client. `base` is a URL such as `https://slack.com/api`. Only loopback addresses
    /// may use plain HTTP.
    pub fn new(base: &str, token: &SecretString) -> Result<SlackApi> {
        let builder = HttpsConnectorBuilder::new();
        let connector = match is_loopback(base) {
            true => {
                // A test server on a loopback address needs no certificate.
                let no_roots = connect::tls::client().with_root_certificates(rustls::RootCertStore::empty());
                builder.with_tls_config(no_roots.with_no_client_auth()).https_or_http().enable_http1().build()
            }
            false => {
                let builder = builder
                    .with_provider_and_native_roots(connect::tls::provider())
                    .context("cannot read the machine's certificates for Slack")?;
                // Avoid HTTP/2. There, a timeout keeps a dead connection, and all retries use it.
                builder.https_only().enable_http1().build()
            }
        };
        let base = base.trim_end_matches('/').to_string();
        let connector = SlackClientHyperConnector::with_connector(connector).with_slack_api_url(&base);
        let token = SlackApiToken::new(token.expose_secret().into());
        Ok(SlackApi { client: SlackClient::new(connector), base, token })
    }

    /// Returns the owner of the token (`auth.test`).
    pub async fn identity(&self) -> Result<Identity, SlackFailure> {
        self.call("auth.test", &serde_json::json!({}), CALL_TIMEOUT).await
    }

    /// Posts a message (`chat.postMessage`). Its metadata names the card, so that
    /// [`SlackApi::find`] finds the message.
    pub async fn post(
        &self,
        channel: &str,
        message: &Message,
        card: &str,
        thread: Option<InThread<'_>>,
    ) -> Result<MessageRef, SlackFailure> {
        let metadata = SlackMessageMetadata::new(EVENT_TYPE.into())
            .with_event_payload(HashMap::from([("card".to_string(), card.to_string())]));
        let request =
            SlackApiChatPostMessageRequest::new(channel.into(), content(message).with_metadata(metadata))
                .with_link_names(false)
                .with_parse("none".into())
                .opt_thread_ts(thread.map(|thread| thread.ts.into()))
                .opt_reply_broadcast(thread.map(|thread| thread.also_in_channel))
                .with_unfurl_links(false)
                .with_unfurl_media(false);
        self.call("chat.postMessage", &request, CALL_TIMEOUT).await
    }

    /// Edits a message (`chat.update`). Slack keeps the metadata.
    pub async fn update(&self, at: &MessageRef, message: &Message) -> Result<(), SlackFailure> {
        let (channel, ts) = (at.channel.as_str(), at.ts.as_str());
        let request = SlackApiChatUpdateRequest::new(channel.into(), content(message), ts.into())
            .with_link_names(false)
            .with_parse("none".into());
        let _: EmptyResponse = self.call("chat.update", &request, CALL_TIMEOUT).await?;
        Ok(())
    }

    /// Shows a message to one person until they reload Slack (`chat.postEphemeral`).
    pub async fn post_ephemeral(
        &self,
        channel: &str,
        user: &str,
        message: &Message,
        thread: Option<InThread<'_>>,
    ) -> Result<(), SlackFailure> {
        let request = SlackApiChatPostEphemeralRequest::new(channel.into(), user.into(), content(message))
            .opt_thread_ts(thread.map(|thread| thread.ts.into()))
            .with_link_names(false)
            .with_parse("none".into());
        let _: EmptyResponse = self.call("chat.postEphemeral", &request, CALL_TIMEOUT).await?;
        Ok(())
    }

    /// Posts an answer to a `response_url`, for one person or for the whole channel. This needs no
    /// token.
    pub async fn respond(&self, url: &str, message: &Message, to_all: bool) -> Result<(), SlackFailure> {
        // slack-morphism's type lacks `response_type`.
        let mut response = serde_json::json!(content(message));
        response["response_type"] = if to_all { "in_channel" } else { "ephemeral" }.into();
        response["replace_original"] = false.into();
        self.post_response(url, response).await
    }

    /// Deletes the message on which a person has clicked, at the click's `response_url`.
    pub async fn delete_clicked(&self, url: &str) -> Result<(), SlackFailure> {
        self.post_response(url, serde_json::json!({ "delete_original": true })).await
    }

    async fn post_response(&self, url: &str, response: serde_json::Value) -> Result<(), SlackFailure> {
        let unusable = |why: String| SlackFailure::Refused { code: why, needed: None };
        let url = Url::parse(url).map_err(|error| unusable(error.to_string()))?;
        let span = tracing::Span::none();
        let context = SlackClientApiCallContext {
            rate_control_params: None,
            token: None,
            tracing_span: &span,
            is_sensitive_url: true,
        };
        let post = self.client.http_api.connector.http_post_uri::<_, EmptyResponse>(url, &response, context);
        within(CALL_TIMEOUT, async { confirmed(post.await) }).await
    }

    /// Uploads a PNG and returns its file id. Slack shows the file only in messages that contain
    /// it.
    pub async fn upload(&self, alt: &str, png: &[u8]) -> Result<SlackFileId, SlackFailure> {
        #[derive(Deserialize)]
        struct UploadTarget {
            upload_url: Url,
            file_id: SlackFileId,
        }
        let (length, alt) = (png.len().to_string(), limit::line(alt, limit::ALT_TEXT));
        let form = [("filename", "picture.png"), ("length", length.as_str()), ("alt_txt", alt.as_str())];
        let place: UploadTarget = self.post_form("files.getUploadURLExternal", &form).await?;
        let span = tracing::Span::none();
        // Upload without the token. The library's own upload method would send it.
        let context = SlackClientApiCallContext {
            rate_control_params: None,
            token: None,
            tracing_span: &span,
            is_sensitive_url: true,
        };
        let upload = self.client.http_api.connector.http_post_uri_binary(
            place.upload_url,
            "image/png".into(),
            png,
            context,
        );
        within(CALL_TIMEOUT, async { confirmed::<EmptyResponse>(upload.await) }).await?;
        let file =
            SlackApiFilesComplete::new(place.file_id.clone()).with_title(alt.chars().take(200).collect());
        let request = SlackApiFilesCompleteUploadExternalRequest::new(vec![file]);
        let _: EmptyResponse = self.call("files.completeUploadExternal", &request, CALL_TIMEOUT).await?;
        Ok(place.file_id)
    }

    pub async fn open_form(&self, trigger: &str, view: &SlackView) -> Result<(), SlackFailure> {
        let request = SlackApiViewsOpenRequest::new(trigger.into(), view.clone());
        let _: EmptyResponse = self.call("views.open", &request, FORM_TIMEOUT).await?;
        Ok(())
    }

    /// Returns the channel for direct messages with a person (`conversations.open`).
    pub async fn open_direct_channel(&self, user: &str) -> Result<String, SlackFailure> {
        #[derive(Deserialize)]
        struct OpenedChannel {
            channel: ChannelRef,
        }
        #[derive(Deserialize)]
        struct ChannelRef {
            id: String,
        }
        let request = serde_json::json!({ "users": user });
        let opened: OpenedChannel = self.call("conversations.open", &request, CALL_TIMEOUT).await?;
        Ok(opened.channel.id)
    }

    /// Searches a channel's newest messages, or one of its threads, for a card. Ignores messages older than `since`, in
    /// Unix seconds.
    pub async fn find(
        &self,
        channel: &str,
        thread: Option<InThread<'_>>,
        card: &str,
        since: u64,
    ) -> Result<Option<MessageRef>, SlackFailure> {
        #[derive(Deserialize)]
        struct HistoryPage {
            #[serde(default)]
            messages: Vec<PostedMessage>,
            response_metadata: Option<PageCursor>,
        }
        #[derive(Deserialize)]
        struct PostedMessage {
            ts: String,
            metadata: Option<MessageMetadata>,
        }
        #[derive(Deserialize)]
        struct MessageMetadata {
            event_type: Option<String>,
            #[serde(default)]
            event_payload: serde_json::Value,
        }
        #[derive(Deserialize)]
        struct PageCursor {
            next_cursor: Option<String>,
        }
        let (since, mut cursor) = (since.to_string(), None::<String>);
        let method = if thread.is_some() { "conversations.replies" } else { "conversations.history" };
        let mut searched = 0;
        for _ in 0..PAGES {
            let limit = (SEARCHED - searched).to_string();
            let session = self.client.open_session(&self.token);
            let params = vec![
                ("channel", Some(channel)),
                ("ts", thread.map(|thread| thread.ts)),
                ("include_all_metadata", Some("true")),
                ("oldest", Some(since.as_str())),
                ("limit", Some(limit.as_str())),
                ("cursor", cursor.as_deref()),
            ];
            let history: HistoryPage =
                within(CALL_TIMEOUT, session.http_session_api.http_get(method, &params, None)).await?;
            searched += history.messages.len();
            let ours = history.messages.into_iter().find(|message| {
                message.metadata.as_ref().is_some_and(|metadata| {
                    metadata.event_type.as_deref() == Some(EVENT_TYPE)
                        && metadata.event_payload["card"] == card
                })
            });
            if let Some(message) = ours {
                return Ok(Some(MessageRef { channel: channel.to_string(), ts: message.ts }));
            }
            cursor =
                history.response_metadata.and_then(|next| next.next_cursor).filter(|next| !next.is_empty());
            if cursor.is_none() || searched >= SEARCHED {
                break;
            }
        }
        Ok(None)
    }

    /// Returns the URL for a Socket Mode connection (`apps.connections.open`). Needs an app-level
    /// token.
    pub async fn socket(&self) -> Result<String, SlackFailure> {
        #[derive(Deserialize)]
        struct OpenedConnection {
            url: String,
        }
        let opened: OpenedConnection =
            self.call("apps.connections.open", &serde_json::json!({}), CALL_TIMEOUT).await?;
        Ok(opened.url)
    }

    /// Calls a method with a form body, for methods that may not accept JSON.
    pub async fn post_form<T: DeserializeOwned + Send>(
        &self,
        method: &str,
        form: &[(&str, &str)],
    ) -> Result<T, SlackFailure> {
        let invalid = |why: String| SlackFailure::Refused { code: why, needed: None };
        let url =
            Url::parse(&format!("{}/{method}", self.base)).map_err(|error| invalid(error.to_string()))?;
        let body = serde_urlencoded::to_string(form).map_err(|error| invalid(error.to_string()))?;
        let session = self.client.open_session(&self.token);
        let kind = "application/x-www-form-urlencoded".to_string();
        within(CALL_TIMEOUT, session.http_session_api.http_post_uri_binary(url, kind, body.as_bytes(), None))
            .await
    }

    async fn call<T: DeserializeOwned + Send>(
        &self,
        method: &str,
        request: &(impl Serialize + Send + Sync),
        most: Duration,
    ) -> Result<T, SlackFailure> {
        let session = self.client.open_session(&self.token);
        within(most, session.http_session_api.http_post(method, request, None)).await
    }
}

/// Treats a plain-text response as success. Some of Slack's endpoints do not return JSON.
fn confirmed<T>(answer: Result<T, SlackClientError>) -> Result<(), SlackClientError> {
    match answer {
        Err(SlackClientError::ProtocolError(error))
            if error.json_body.as_deref().is_some_and(|body| !body.trim_start().starts_with('{')) =>
        {
            Ok(())
        }
        answer => answer.map(drop),
    }
}

/// Converts a message. Always sends the list of blocks: an edit with an empty list removes the old
/// blocks.
fn content(message: &Message) -> SlackMessageContent {
    SlackMessageContent::new().with_text(message.text.clone()).with_blocks(message.blocks.clone())
}

async fn within<T>(
    most: Duration,
    call: impl Future<Output = Result<T, SlackClientError>>,
) -> Result<T, SlackFailure> {
    match tokio::time::timeout(most, call).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(failure(error)),
        Err(_) => Err(SlackFailure::Unclear(format!("no answer from Slack within {} ms", most.as_millis()))),
    }
}

/// Converts an error of the library. Drops the response body, which the library's errors contain.
fn failure(error: SlackClientError) -> SlackFailure {
    match error {
        SlackClientError::ApiError(error) => match error.code.as_str() {
            "ratelimited" | "rate_limited" | "message_limit_exceeded" => SlackFailure::Limited(LIMITED),
            // According to Slack's documentation, a call can partly succeed despite these error
            // codes.
            "fatal_error" | "internal_error" | "service_unavailable" | "request_timeout" => {
                SlackFailure::Unclear(format!("Slack says {}", error.code))
            }
            _ => {
                let body: Option<serde_json::Value> =
                    error.http_response_body.as_deref().and_then(|body| serde_json::from_str(body).ok());
                let needed = body.and_then(|body| body["needed"].as_str().map(String::from));
                SlackFailure::Refused { code: error.code, needed }
            }
        },
        SlackClientError::RateLimitError(error) => {
            SlackFailure::Limited(error.retry_after.unwrap_or(LIMITED).min(MAX_RETRY_AFTER))
        }
        SlackClientError::HttpError(error) if error.status_code.is_client_error() => {
            let body: Option<serde_json::Value> =
                error.http_response_body.as_deref().and_then(|body| serde_json::from_str(body).ok());
            let code = body.and_then(|body| body["error"].as_str().map(String::from));
            let code = code.unwrap_or_else(|| format!("http_{}", error.status_code.as_u16()));
            SlackFailure::Refused { code, needed: None }
        }
        SlackClientError::HttpError(error) => {
            SlackFailure::Unclear(format!("Slack answers with HTTP {}", error.status_code))
        }
        SlackClientError::ProtocolError(error) => {
            SlackFailure::Unclear(format!("Slack's answer cannot be read: {}", error.json_error))
        }
        SlackClientError::HttpProtocolError(error) => {
            let why = error.cause.map_or_else(String::new, |cause| format!(": {}", error_chain(&*cause)));
            SlackFailure::Unclear(format!("no connection to Slack{why}"))
        }
        _ => SlackFailure::Unclear("no connection to Slack".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::SlackApi;
    use axum::{Form, Json, Router, routing::get, routing::post};
    use std::collections::HashMap;

    async fn served(slack: Router) -> SlackApi {
        cluster::install_tls();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, slack).await });
        SlackApi::new(&base, &"token".to_string().into()).unwrap()
    }

    #[tokio::test]
    async fn a_search_in_a_busy_channel_needs_one_call() {
        let (sender, calls) = tokio::sync::mpsc::unbounded_channel();
        let history = move |Form(query): Form<HashMap<String, String>>| async move {
            sender.send(()).unwrap();
            let messages = vec![serde_json::json!({"ts": "1"}); query["limit"].parse().unwrap()];
            Json(
                serde_json::json!({"ok": true, "messages": messages, "response_metadata": {"next_cursor": "a"}}),
            )
        };
        let api = served(Router::new().route("/conversations.history", get(history))).await;
        assert!(api.find("C1", None, "card", 0).await.unwrap().is_none());
        assert_eq!(calls.len(), 1);
    }

    #[tokio::test]
    async fn a_long_description_of_a_picture_is_shortened_for_the_upload() {
        let (sender, mut forms) = tokio::sync::mpsc::unbounded_channel();
        let refuse = move |Form(form): Form<HashMap<String, String>>| async move {
            sender.send(form).unwrap();
            Json(serde_json::json!({"ok": false, "error": "missing_scope"}))
        };
        let api = served(Router::new().route("/files.getUploadURLExternal", post(refuse))).await;
        assert!(api.upload(&"a".repeat(2_000), b"png").await.is_err());
        let form: HashMap<String, String> = forms.try_recv().unwrap();
        assert_eq!(form["alt_txt"].chars().count(), 1_000);
    }
}
