//! OpenTelemetry traces of requests. The id of a request is also the id of its trace.
//! All replicas therefore add spans to the same trace, without storing the trace id.
//!
//! Spans contain no text from people and no secrets. `bot::telemetry` exports them.

use jiff::Timestamp;
use model::{RequestId, RequestState};
use opentelemetry::trace::{
    FutureExt, Span as _, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId,
    TraceState, Tracer,
};
use opentelemetry::{Context, KeyValue, global};
use std::borrow::Cow;
use std::time::SystemTime;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The attribute that marks the root span of a trace. The exporter sends this span without a
/// parent. The span's id is derived from the request id, so other spans can refer to it before it
/// exists.
pub const FIRST: &str = "petrel.first";

fn trace_id(id: RequestId) -> TraceId {
    id.0.as_u128().into()
}

/// Returns a context with the root span of a request's trace as the parent.
/// The id of this span is the second half of the request's id.
fn root_context(id: RequestId) -> Context {
    let span = SpanId::from(id.0.as_u64_pair().1);
    let parent = SpanContext::new(trace_id(id), span, TraceFlags::SAMPLED, true, TraceState::NONE);
    Context::new().with_remote_span_context(parent)
}

/// Moves a new span into the trace of a request, and returns the span. Adds a link to the current
/// trace if that is a different one, such as the trace of an `approve` command.
pub fn part_of(id: RequestId, span: Span) -> Span {
    let current = Context::current().span().span_context().clone();
    if current.trace_id() != trace_id(id) {
        // `set_parent` fails if Petrel exports no traces.
        let _ = span.set_parent(root_context(id));
        span.add_link(current);
    }
    span
}

/// Adds the root span to the trace of a request or command. Call this once for each trace.
/// The span lasts from `arrived` until now. `source` is the actor's kind, such as `slack`.
pub fn record_root_span(id: RequestId, name: &str, source: &str, arrived: Timestamp) {
    let attributes = [KeyValue::new(FIRST, true), KeyValue::new("messaging.system", source.to_string())];
    add(id, name.to_string(), SpanKind::Consumer, arrived, attributes.to_vec());
}

/// Adds a span for a waiting time that ends now to the trace of a request.
pub fn record_wait(id: RequestId, name: &'static str, since: Timestamp) {
    add(id, name, SpanKind::Internal, since, Vec::new());
}

fn add(
    id: RequestId,
    name: impl Into<Cow<'static, str>>,
    kind: SpanKind,
    since: Timestamp,
    attributes: Vec<KeyValue>,
) {
    let tracer = global::tracer("petrel");
    let span = tracer.span_builder(name).with_kind(kind).with_start_time(SystemTime::from(since));
    span.with_attributes(attributes).start_with_context(&tracer, &root_context(id)).end();
}

/// Stores the final state of a request in the current span.
pub fn record_final_state(state: RequestState) {
    let span = Span::current();
    span.set_attribute("petrel.request.state", state.as_str());
    if matches!(state, RequestState::Failed | RequestState::Unknown | RequestState::Unverified) {
        span.set_status(Status::error(""));
    }
}

/// Marks the current span as failed, without the reason, which can contain text from people.
pub fn mark_failed() {
    Span::current().set_status(Status::error(""));
}

/// Runs a future without exporting its spans.
pub fn without_export<F: Future>(future: F) -> impl Future<Output = F::Output> {
    future.with_context(Context::current().with_telemetry_suppressed())
}
