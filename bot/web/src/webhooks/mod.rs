//! Webhooks: `POST /hook/<kind>/<name>` for each `[[intake]]`.
//!
//! Petrel checks a message in this order: token or signature, size, rate, format, clusters. It
//! acknowledges a message only after storing its events (G11). Repeated messages have no effect.
//!
//! Agents of log patrol get their rules from the same URL, and send their heartbeats there.
//! `otlp.rs` contains the endpoints for OpenTelemetry.

mod accept;
pub mod alert_list;
mod otlp;
mod signature;

use crate::server::bearer;
use accept::{WebhookRefusal, accept, queue_name, refuse, unavailable, unreadable};
use app::App;
use app::metrics::WebhookRefusalReason;
use app::settings::{Intake, IntakeKind, Proof};
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use heal::intake::{
    Batch, Deduplicate, IntakeContext, RefusalKind, RefusedEvent, StoredEvents, alertmanager, cloud_event,
    store_events,
};
use patrol::report::RuleSet;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Instant;
use text::compute::{in_queue_of, run_cpu_bound};

pub fn router() -> Router<App> {
    Router::new()
        .route("/hook/{kind}/{name}", post(receive).get(rules))
        .route("/hook/otlp/{name}/v1/{signal}", post(otlp::receive))
}

async fn receive(
    State(app): State<App>,
    Path((kind, name)): Path<(String, String)>,
    request: Request,
) -> Response {
    let began = Instant::now();
    let intake = app.config.intakes.iter().find(|intake| intake.name == name && intake.kind.as_str() == kind);
    let Some(intake) = intake else { return refuse(&app, "unknown", *WebhookRefusal::unauthorized()) };
    match store(&app, intake, request).await {
        Ok(answer) => {
            app.metrics.intake.duration.observe(began.elapsed().as_secs_f64());
            Json(answer).into_response()
        }
        Err(refused) => refuse(&app, &intake.name, *refused),
    }
}

#[derive(Deserialize)]
struct RulesQuery {
    /// The version of the rules that the agent already has.
    version: Option<String>,
    /// The node of the agent, if the call is its heartbeat.
    node: Option<String>,
}

/// Returns the rules for an agent of log patrol. The response is empty if the agent already has
/// them.
async fn rules(
    State(app): State<App>,
    Path((kind, name)): Path<(String, String)>,
    Query(agent): Query<RulesQuery>,
    headers: HeaderMap,
) -> Response {
    let is_authorized = |intake: &&Intake| {
        let Proof::Token(tokens) = &intake.proof else { return false };
        let has_token = tokens.iter().any(|token| bearer::has_token(&headers, token));
        intake.kind == IntakeKind::Patrol && intake.kind.as_str() == kind && intake.name == name && has_token
    };
    let Some(intake) = app.config.intakes.iter().find(is_authorized) else {
        return refuse(&app, "unknown", *WebhookRefusal::unauthorized());
    };
    if let (Some(node), [cluster]) = (&agent.node, &intake.clusters[..]) {
        return match heal::checks::record_heartbeat(&app.ledger, cluster, node).await {
            Ok(()) => StatusCode::OK.into_response(),
            Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        };
    }
    let rules = app.healer.rules.current();
    if agent.version.as_deref() == Some(rules.version()) {
        return StatusCode::NO_CONTENT.into_response();
    }
    Json(RuleSet { version: rules.version().into(), rules: rules.logs.clone() }).into_response()
}

/// Checks a message and stores its events. Returns the numbers of new, known and refused events.
async fn store(app: &App, intake: &Intake, request: Request) -> Result<Value, Box<WebhookRefusal>> {
    let (headers, body) = accept(app, intake, request).await?;
    in_queue_of(&queue_name(intake), store_body(app, intake, &headers, &body)).await
}

async fn store_body(
    app: &App,
    intake: &Intake,
    headers: &HeaderMap,
    body: &[u8],
) -> Result<Value, Box<WebhookRefusal>> {
    let now = app.now();
    let configured = app.clusters.names();
    let scope = intake.scope(&configured);
    let context = IntakeContext { scope, received: now };
    let mut batch = read_batch(app, intake, headers, body, context).await?;
    let accepted = batch.events.len() as u64;
    alert_list::drop_false_ends(intake, &app.clusters, &mut batch, now).await;
    let left_out = batch.truncated;
    if left_out > 0 {
        tracing::warn!(
            intake = intake.name,
            left_out,
            "the sender omitted alerts from a webhook message; raise `max_alerts` in its configuration"
        );
    }
    // The senders of CloudEvents and of log findings give each event a unique id. Petrel derives an
    // alert's id from its fingerprint, state and time, so an alert can change and keep its id.
    let deduplicate = match intake.kind {
        IntakeKind::CloudEvents | IntakeKind::Patrol => Deduplicate::ById,
        IntakeKind::Alertmanager | IntakeKind::Grafana | IntakeKind::Otlp => Deduplicate::ByContent,
    };
    let StoredEvents { new, refused, .. } =
        store_events(&app.healer, &intake.name, deduplicate, batch, now).await.map_err(unavailable)?;
    let known = accepted - new;
    if accepted == 0
        && let Some(refusal) = all_refused(&refused)
    {
        return Err(refusal);
    }
    let refused: Vec<Value> =
        refused.iter().map(|event| json!({ "index": event.index, "why": event.why })).collect();
    Ok(json!({ "new": new, "known": known, "refused": refused, "left_out_by_sender": left_out }))
}

/// Reads the events of a message in the format of its intake.
async fn read_batch(
    app: &App,
    intake: &Intake,
    headers: &HeaderMap,
    body: &[u8],
    context: IntakeContext<'_>,
) -> Result<Batch, Box<WebhookRefusal>> {
    match intake.kind {
        IntakeKind::Alertmanager | IntakeKind::Grafana => {
            run_cpu_bound(body.len(), || alertmanager::read(body, context)).map_err(unreadable)
        }
        IntakeKind::CloudEvents => {
            run_cpu_bound(body.len(), || read_cloud_event(&intake.proof, headers, body, context))
        }
        IntakeKind::Patrol => {
            let report =
                run_cpu_bound(body.len(), || heal::intake::patrol::read(body)).map_err(unreadable)?;
            heal::intake::patrol::receive(&app.ledger, &app.healer.turns, report, context)
                .await
                .map_err(unavailable)
        }
        IntakeKind::Otlp => {
            let detail =
                format!("Set `endpoint` to /hook/otlp/{}; exporters add /v1/logs to it.", intake.name);
            Err(WebhookRefusal::new(
                WebhookRefusalReason::Malformed,
                StatusCode::NOT_FOUND,
                "No such address",
                &detail,
            ))
        }
    }
}

/// Reads a CloudEvent in structured or binary mode.
fn read_cloud_event(
    proof: &Proof,
    headers: &HeaderMap,
    body: &[u8],
    context: IntakeContext<'_>,
) -> Result<Batch, Box<WebhookRefusal>> {
    if is_structured(headers) {
        return cloud_event::structured(body, context).map_err(unreadable);
    }
    // Refuse signed CloudEvents in binary mode. Their attributes are unsigned headers, so an
    // attacker could replay a signed body with other attributes.
    if matches!(proof, Proof::Hmac(_)) {
        let detail = "The signature does not cover `ce-` headers. Send the whole event in the body, with \
                      `Content-Type: application/cloudevents+json`, or give the intake a token.";
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return Err(WebhookRefusal::new(
            WebhookRefusalReason::Malformed,
            status,
            "Structured mode required",
            detail,
        ));
    }
    let attributes = headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
    cloud_event::binary(attributes, body, context).map_err(unreadable)
}

/// Returns the refusal of a message without accepted events, or `None` if the message is empty.
fn all_refused(events: &[RefusedEvent]) -> Option<Box<WebhookRefusal>> {
    let first_error = &events.first()?.why;
    let count = events.len();
    Some(if events.iter().any(|event| event.reason == RefusalKind::Cluster) {
        let detail = format!("All {count} events were refused. First error: {first_error}");
        WebhookRefusal::new(
            WebhookRefusalReason::Cluster,
            StatusCode::FORBIDDEN,
            "Cluster not allowed",
            &detail,
        )
    } else {
        let detail = format!("Petrel cannot read any of the {count} events. First error: {first_error}");
        WebhookRefusal::unreadable(StatusCode::UNPROCESSABLE_ENTITY, &detail)
    })
}

/// Whether the body is a whole CloudEvent with its attributes.
fn is_structured(headers: &HeaderMap) -> bool {
    headers
        .get("content-type")
        .and_then(|value| value.to_str().ok())
        .is_some_and(|kind| kind.to_ascii_lowercase().starts_with("application/cloudevents+json"))
}
