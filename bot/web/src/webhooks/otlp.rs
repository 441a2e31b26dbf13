//! Receives OpenTelemetry data at `POST /hook/otlp/<name>/v1/logs`, `/metrics` and `/traces`.
//! Implements <https://opentelemetry.io/docs/specs/otlp/#otlphttp>.

use super::accept::{WebhookRefusal, accept, queue_name, refuse, unavailable, unreadable};
use app::App;
use app::metrics::WebhookRefusalReason;
use app::settings::{Intake, IntakeKind};
use axum::{
    body::{Body, Bytes},
    extract::{Path, Request, State},
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use flate2::read::MultiGzDecoder;
use heal::intake::{
    IntakeContext,
    otlp::{self, Encoding, OtlpMessage, RejectedRecords, Signal},
};
use sha2::{Digest, Sha256};
use std::{io::Read, time::Instant};
use text::compute::in_queue_of;

pub(super) async fn receive(
    State(app): State<App>,
    Path((name, signal)): Path<(String, String)>,
    request: Request,
) -> Response {
    let began = Instant::now();
    let kind = header(request.headers(), CONTENT_TYPE.as_str());
    let (encoding, kind) = match kind.starts_with("application/json") {
        true => (Encoding::Json, HeaderValue::from_static("application/json")),
        false => (Encoding::Protobuf, HeaderValue::from_static("application/x-protobuf")),
    };
    let known = app.config.intakes.iter().find(|one| one.name == name && one.kind == IntakeKind::Otlp);
    let done = match (known, Signal::from_word(&signal)) {
        (Some(intake), Some(signal)) => {
            store(&app, intake, signal, encoding, request).await.map(|rejected| (signal, rejected))
        }
        _ => Err(WebhookRefusal::unauthorized()),
    };
    match done {
        Ok((signal, rejected)) => {
            app.metrics.intake.duration.observe(began.elapsed().as_secs_f64());
            ([(CONTENT_TYPE, kind)], otlp::answer(signal, encoding, rejected)).into_response()
        }
        Err(refused) => {
            let (status, detail) = (refused.problem.status, refused.problem.detail.clone());
            let intake = known.map_or("unknown", |intake| &intake.name);
            let (mut parts, _) = refuse(&app, intake, *refused).into_parts();
            parts.headers.remove(CONTENT_LENGTH);
            parts.headers.insert(CONTENT_TYPE, kind);
            Response::from_parts(parts, Body::from(otlp::refusal(encoding, status, detail)))
        }
    }
}

fn header<'h>(headers: &'h HeaderMap, name: &str) -> &'h str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

async fn store(
    app: &App,
    intake: &Intake,
    signal: Signal,
    encoding: Encoding,
    request: Request,
) -> Result<RejectedRecords, Box<WebhookRefusal>> {
    let (headers, body) = accept(app, intake, request).await?;
    let mut logs = app.healer.otlp.lock_reader(&intake.name).await;
    let body = match header(&headers, CONTENT_ENCODING.as_str()) {
        "" | "identity" => body,
        "gzip" => unpacked(&body, intake.max_bytes)?,
        _ => {
            let detail = "Use `compression: gzip` or `none`.";
            let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
            return Err(WebhookRefusal::new(
                WebhookRefusalReason::Malformed,
                status,
                "Unknown compression",
                detail,
            ));
        }
    };
    // Derive the id from the content, so that a repeated message has the same id.
    let id = Sha256::digest(&body).iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte));
    let message = OtlpMessage::read(signal, encoding, body).map_err(unreadable)?;
    let configured = app.clusters.names();
    let scope = intake.scope(&configured);
    let context = IntakeContext { scope, received: app.now() };
    let received = otlp::receive(&app.healer, &intake.name, &mut logs, message, id, context);
    let rejected = in_queue_of(&queue_name(intake), received).await.map_err(unavailable)?;
    if rejected.count > 0 {
        let RejectedRecords { count, why } = &rejected;
        tracing::warn!(intake = intake.name, count, why, "rejected some records of an OpenTelemetry message");
    }
    Ok(rejected)
}

/// Decompresses a body. Limits the result, because a small compressed body can contain gigabytes.
fn unpacked(body: &[u8], max_bytes: usize) -> Result<Bytes, Box<WebhookRefusal>> {
    let mut all = Vec::new();
    let read = MultiGzDecoder::new(body).take(max_bytes as u64 + 1).read_to_end(&mut all);
    if read.is_err() {
        let detail = "The body is not valid gzip.";
        return Err(WebhookRefusal::new(
            WebhookRefusalReason::Malformed,
            StatusCode::BAD_REQUEST,
            "Unreadable message",
            detail,
        ));
    }
    if all.len() > max_bytes {
        return Err(WebhookRefusal::too_large(max_bytes));
    }
    Ok(all.into())
}
