//! Checks the sender, the size and the rate of webhook messages.

use super::signature::is_valid;
use crate::api::ApiProblem;
use crate::server::{KnownSender, bearer};
use app::App;
use app::metrics::WebhookRefusalReason;
use app::settings::{Intake, IntakeKind, Proof};
use axum::{
    body::{Body, Bytes, to_bytes},
    extract::Request,
    http::{Extensions, HeaderMap, HeaderValue, StatusCode, header::RETRY_AFTER},
    response::{IntoResponse, Response},
};
use heal::intake::ReadError;
use http_body_util::LengthLimitError;
use ledger::LedgerError;
use std::error::Error as _;
use std::time::{Duration, Instant};
use text::secret::hide;

/// Timeout for receiving a message's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// For the rate limit, a message counts once for each block of this many bytes.
const BYTES_PER_RATE_UNIT: usize = 1024;
/// Larger messages have a rate limit of their own, so that they cannot block the usual alerts.
const LARGE_BYTES: usize = 64 << 10;

/// How many refusals of one intake and reason Petrel logs. Otherwise strangers could fill the log.
const LOGGED_PER_MINUTE: u32 = 10;

/// Why Petrel refuses a message.
pub(super) struct WebhookRefusal {
    pub reason: WebhookRefusalReason,
    pub problem: ApiProblem,
}

impl WebhookRefusal {
    pub fn new(
        reason: WebhookRefusalReason,
        status: StatusCode,
        title: &str,
        detail: &str,
    ) -> Box<WebhookRefusal> {
        Box::new(WebhookRefusal { reason, problem: ApiProblem::new(status, title, detail) })
    }

    /// Returns the same response for a wrong token and for an unknown intake, so that nobody can
    /// find out the names of intakes.
    pub fn unauthorized() -> Box<WebhookRefusal> {
        let detail = "There is no such intake, or the token, signature or signed time is wrong. Compare with [[intake]] in petrel.toml.";
        WebhookRefusal::new(WebhookRefusalReason::Proof, StatusCode::UNAUTHORIZED, "Not authorized", detail)
    }

    pub fn unreadable(status: StatusCode, detail: &str) -> Box<WebhookRefusal> {
        WebhookRefusal::new(WebhookRefusalReason::Malformed, status, "Unreadable message", detail)
    }

    pub fn too_large(max_bytes: usize) -> Box<WebhookRefusal> {
        let detail =
            format!("The limit is {} MiB (max_mib). Send smaller messages.", max_bytes / 1024 / 1024);
        WebhookRefusal::new(
            WebhookRefusalReason::Size,
            StatusCode::PAYLOAD_TOO_LARGE,
            "Message too large",
            &detail,
        )
    }
}

pub(super) fn refuse(app: &App, intake: &str, refused: WebhookRefusal) -> Response {
    let WebhookRefusal { reason, problem } = refused;
    app.metrics.count_refused_webhook(intake, reason);
    let kind = format!("refusal of {intake}: {}", reason.as_str());
    if app.rates.admit(&kind, 1, LOGGED_PER_MINUTE, Instant::now()) {
        // Hide secrets, because the detail can quote the message.
        tracing::warn!(intake, reason = reason.as_str(), detail = hide(&problem.detail), "refused a webhook");
    }
    let mut response = problem.into_response();
    if response.status() == StatusCode::TOO_MANY_REQUESTS {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("10"));
    }
    response
}

/// Checks the sender, the size and the rate of a message. Returns its headers and body.
pub(super) async fn accept(
    app: &App,
    intake: &Intake,
    request: Request,
) -> Result<(HeaderMap, Bytes), Box<WebhookRefusal>> {
    let (parts, body) = request.into_parts();
    let headers = parts.headers;
    if matches!(intake.proof, Proof::NoWebhook) {
        return Err(WebhookRefusal::unauthorized());
    }
    // Check a token before reading the body. Checking a signature needs the body.
    if let Proof::Token(tokens) = &intake.proof {
        if !tokens.iter().any(|token| bearer::has_token(&headers, token)) {
            return Err(WebhookRefusal::unauthorized());
        }
        KnownSender::confirm(&parts.extensions, &format!("intake {}", intake.name));
    }
    let body = read(body, intake.max_bytes, &parts.extensions).await.map_err(|mut refusal| {
        // The sender may be a stranger, because the signature is not verified yet. Count the
        // refusal as `unverified`, which does not trigger the alert `PetrelIntakeRefuses`.
        if matches!(intake.proof, Proof::Hmac(_)) {
            refusal.reason = WebhookRefusalReason::Unverified;
        }
        refusal
    })?;
    if let Proof::Hmac(keys) = &intake.proof
        && !keys.iter().any(|key| is_valid(&headers, &body, key, app.now()))
    {
        return Err(WebhookRefusal::unauthorized());
    }
    // For the rate limit, count a large message as several, because Petrel stores all of it. One
    // message leaves half of the limit for the next alerts. An OpenTelemetry message counts once.
    let most = if intake.kind == IntakeKind::Otlp { 1 } else { intake.per_minute.div_ceil(2) as usize };
    let cost = most.min(1 + body.len() / BYTES_PER_RATE_UNIT);
    let sender =
        if body.len() > LARGE_BYTES { format!("{} (large)", intake.name) } else { intake.name.clone() };
    if !app.rates.admit(&sender, cost, intake.per_minute, Instant::now()) {
        let detail = rate_limit_text(intake.per_minute, cost);
        // Alertmanager retries after 503, but not after 429. Grafana embeds Alertmanager.
        let status = match intake.kind {
            IntakeKind::Alertmanager | IntakeKind::Grafana => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::TOO_MANY_REQUESTS,
        };
        return Err(WebhookRefusal::new(WebhookRefusalReason::Rate, status, "Too many messages", &detail));
    }
    Ok((headers, body))
}

/// Returns the owner of the queue for an intake's long computations.
pub(super) fn queue_name(intake: &Intake) -> String {
    format!("intake {}", intake.name)
}

/// Explains the rate limit to the sender of a message that counts as `cost` messages.
fn rate_limit_text(per_minute: impl std::fmt::Display, cost: usize) -> String {
    let size = match cost {
        1 => String::new(),
        _ => format!(" Each KiB counts as another message, so this one counts as {cost}."),
    };
    format!("This intake accepts {per_minute} messages per minute (per_minute).{size} Send it again later.")
}

pub(super) fn unreadable(error: ReadError) -> Box<WebhookRefusal> {
    let status = match error {
        ReadError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
        ReadError::Json { .. } | ReadError::Shape { .. } => StatusCode::BAD_REQUEST,
    };
    WebhookRefusal::unreadable(status, &error.to_string())
}

/// Returns an error that makes the sender retry.
pub(super) fn unavailable(error: LedgerError) -> Box<WebhookRefusal> {
    let problem = ApiProblem { status: StatusCode::SERVICE_UNAVAILABLE.as_u16(), ..ApiProblem::from(error) };
    Box::new(WebhookRefusal { reason: WebhookRefusalReason::Database, problem })
}

async fn read(body: Body, max_bytes: usize, extensions: &Extensions) -> Result<Bytes, Box<WebhookRefusal>> {
    match tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, max_bytes)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(error)) if error.source().is_some_and(|source| source.is::<LengthLimitError>()) => {
            Err(WebhookRefusal::too_large(max_bytes))
        }
        Ok(Err(_)) => {
            let detail = "The connection closed or failed before the message was complete.";
            Err(WebhookRefusal::new(
                WebhookRefusalReason::Incomplete,
                StatusCode::BAD_REQUEST,
                "Incomplete message",
                detail,
            ))
        }
        // Respond with 503, because Alertmanager retries after 503 but not after 408.
        Err(_) if KnownSender::has_waited(extensions) => {
            let detail = "Petrel is busy with other large messages. Send it again later.";
            Err(WebhookRefusal::new(
                WebhookRefusalReason::Busy,
                StatusCode::SERVICE_UNAVAILABLE,
                "Too many large messages",
                detail,
            ))
        }
        Err(_) => {
            let detail = "The body did not arrive in time.";
            Err(WebhookRefusal::new(
                WebhookRefusalReason::Slow,
                StatusCode::REQUEST_TIMEOUT,
                "Too slow",
                detail,
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Error, ErrorKind};

    #[tokio::test]
    async fn a_broken_connection_is_not_reported_as_a_message_that_is_too_large() {
        let reset = futures::stream::iter([Err::<Bytes, _>(Error::from(ErrorKind::ConnectionReset))]);
        for (body, reason) in [(Body::from_stream(reset), "incomplete"), (Body::from("12345"), "size")] {
            let refusal = read(body, 4, &Extensions::new()).await.unwrap_err();
            assert_eq!(refusal.reason.as_str(), reason);
        }
    }

    #[test]
    fn the_rate_limit_says_how_often_a_large_message_counts() {
        assert!(rate_limit_text(60, 11).contains("this one counts as 11"));
        assert!(!rate_limit_text(60, 1).contains("KiB"));
    }
}
