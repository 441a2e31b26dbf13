//! A client for language models with the API `POST /chat/completions`, which most servers support.

use crate::settings::LanguageModel;
use axum::http::header::{AUTHORIZATION, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use connect::endpoint::hide_credentials;
use connect::outside;
use jiff::{Timestamp, fmt::rfc2822};
use ledger::ModelUsage;
use reqwest::{RequestBuilder, Response};
use serde_json::{Value, json};
use std::time::Duration;
use text::backoff::Backoff;
use text::secret::hide;
use tokio::time::{Instant, sleep_until, timeout_at};

const ATTEMPTS: u32 = 5;
/// Delay before the second attempt. The delay doubles each time.
const PAUSE: Duration = Duration::from_millis(500);
const MAX_RESPONSE_BYTES: usize = 4 << 20;

pub struct ModelClient<'a> {
    http: reqwest::Client,
    model: &'a LanguageModel,
}

pub struct ModelResponse {
    /// The model's message, unchanged. Petrel sends it back with the next request, because some
    /// models need their own fields in it.
    pub message: Value,
    pub used: ModelUsage,
}

/// Why an attempt to get a message failed.
struct ModelFailure {
    why: String,
    /// The minimum delay before another attempt. `None` if a retry cannot help.
    again: Option<Duration>,
}

/// Estimates the number of tokens in a text, for servers that do not report it.
pub fn tokens(text: &str) -> i64 {
    i64::try_from(text.len() / 4).unwrap_or(i64::MAX)
}

impl<'a> ModelClient<'a> {
    /// Creates a client without connecting to the server.
    pub async fn new(model: &'a LanguageModel) -> Result<ModelClient<'a>, String> {
        Ok(ModelClient {
            http: model.login().client(connect::endpoint::ServiceRoute::MayUseProxy).await?,
            model,
        })
    }

    /// Checks whether the server accepts the token.
    pub async fn check(&self) -> Result<(), String> {
        let answer = self.send(self.http.get(self.address("models"))).await.map_err(|failed| failed.why)?;
        // Accept a missing list of models, because not every server has one.
        match answer.status() {
            status if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            status => Err(refusal(status).into()),
        }
    }

    /// Asks the model for its next message. If the server is overloaded or its response is invalid,
    /// retries until the deadline. Errors are messages for users.
    pub async fn ask(
        &self,
        messages: &[Value],
        tools: &[Value],
        may_call: bool,
        until: Instant,
    ) -> Result<ModelResponse, String> {
        let choice = if may_call { "auto" } else { "none" };
        let model = &self.model.model;
        let mut body = json!({ "model": model, "messages": messages, "tools": tools, "tool_choice": choice });
        if let Some(effort) = &self.model.reasoning_effort {
            body["reasoning_effort"] = effort.as_str().into();
        }
        let body = body.to_string();
        for (_, pause) in (1..ATTEMPTS).zip(Backoff::new(PAUSE, Duration::MAX).delays()) {
            let ModelFailure { why, again } = match self.attempt(&body, until).await {
                Ok(said) => return Ok(said),
                Err(failed) => failed,
            };
            tracing::warn!(model, why, "a language model did not answer");
            let next = again.map(|least| Instant::now() + least.max(pause));
            let Some(next) = next.filter(|next| *next < until) else { return Err(why) };
            sleep_until(next).await;
        }
        self.attempt(&body, until).await.map_err(|failed| failed.why)
    }

    async fn attempt(&self, body: &str, until: Instant) -> Result<ModelResponse, ModelFailure> {
        let late = |_| Err(ModelFailure { why: "The model did not answer in time.".into(), again: None });
        timeout_at(until, self.post(body)).await.unwrap_or_else(late)
    }

    #[expect(clippy::disallowed_methods, reason = "`Retry-After` names a real time")]
    async fn post(&self, body: &str) -> Result<ModelResponse, ModelFailure> {
        let call = self.http.post(self.address("chat/completions"));
        let mut answer =
            self.send(call.header("Content-Type", "application/json").body(body.to_string())).await?;
        let (status, pause) = (answer.status(), retry_after(answer.headers(), Timestamp::now()));
        let Some(text) = outside::body(&mut answer, MAX_RESPONSE_BYTES).await.map_err(unreachable)? else {
            return Err(ModelFailure { why: "The model's answer is too long.".into(), again: None });
        };
        if !status.is_success() {
            let sent = self.model.login().authorization().await.unwrap_or_default();
            let said = hide_credentials(&String::from_utf8_lossy(&text), sent.as_ref());
            let said: String = hide(&said).chars().take(500).collect();
            tracing::warn!(status = status.as_u16(), said, "the language model's server returned an error");
            let is_passing = status.is_server_error()
                || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT);
            let again = is_passing.then_some(pause.unwrap_or_default());
            return Err(ModelFailure { why: refusal(status).into(), again });
        }
        let mut answer: Value = text::json::read(&text).unwrap_or_default();
        let message = answer.pointer_mut("/choices/0/message").map(Value::take).unwrap_or_default();
        if !message.is_object() {
            let why = "Petrel cannot read the answer of the model's server.".into();
            return Err(ModelFailure { why, again: Some(Duration::ZERO) });
        }
        let count = |name: &str, text: &str| answer["usage"][name].as_i64().unwrap_or_else(|| tokens(text));
        let (read, written) =
            (count("prompt_tokens", body), count("completion_tokens", &message.to_string()));
        let cost = read as f64 * self.model.input_price + written as f64 * self.model.output_price;
        Ok(ModelResponse { message, used: ModelUsage { tokens: read + written, cost: cost / 1e6 } })
    }

    async fn send(&self, mut call: RequestBuilder) -> Result<Response, ModelFailure> {
        let header = self.model.login().authorization().await;
        if let Some(header) = header.map_err(|why| ModelFailure { why, again: None })? {
            call = call.header(AUTHORIZATION, header);
        }
        call.send().await.map_err(unreachable)
    }

    fn address(&self, path: &str) -> String {
        format!("{}/{path}", self.model.url.trim_end_matches('/'))
    }
}

fn unreachable(error: reqwest::Error) -> ModelFailure {
    let error = error.without_url();
    tracing::warn!(error = &error as &dyn std::error::Error, "a language model cannot be reached");
    ModelFailure { why: "The model's server cannot be reached.".into(), again: Some(Duration::ZERO) }
}

fn refusal(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 | 403 => "The model's server refuses the token of [investigate].",
        404 => "The model's server answered 404. Check url and model in [investigate].",
        429 => "The model's server gets too many requests, or its quota is used up.",
        500.. => "The model's server has an internal error. Try again later.",
        _ => "The model's server refuses the question. Petrel's log says more.",
    }
}

/// Parses the header `Retry-After`, which contains seconds or a date.
fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    match text.parse::<u32>() {
        Ok(seconds) => Some(Duration::from_secs(seconds.into())),
        Err(_) => Duration::try_from(rfc2822::parse(text).ok()?.timestamp().duration_since(now)).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_can_ask_for_a_pause_in_seconds_or_with_a_date() {
        let now = "2026-12-24T08:00:00Z".parse().unwrap();
        let pause =
            |text: &str| retry_after(&HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]), now);
        assert_eq!(pause("20"), Some(Duration::from_secs(20)));
        assert_eq!(pause("Thu, 24 Dec 2026 08:00:30 GMT"), Some(Duration::from_secs(30)));
        assert_eq!((pause("soon"), pause("Thu, 24 Dec 2026 07:00:00 GMT")), (None, None));
    }
}
