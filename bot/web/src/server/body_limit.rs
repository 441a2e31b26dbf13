//! Limits the size of request bodies, and names the limit in the refusal.

use crate::api::ApiProblem;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// The state of the middleware [`BodyLimit::enforce`]. The limit of a route wins over its router's.
#[derive(Clone, Copy)]
pub struct BodyLimit {
    pub bytes: usize,
    /// Turns the sentence about the limit into a response with the status 413.
    pub refuse: fn(String) -> Response,
}

impl BodyLimit {
    /// Returns a limit whose refusal is an error of the API.
    pub fn of_api(bytes: usize) -> BodyLimit {
        let refuse = |why: String| {
            ApiProblem::new(StatusCode::PAYLOAD_TOO_LARGE, "Body too large", &why).into_response()
        };
        BodyLimit { bytes, refuse }
    }

    pub async fn enforce(State(limit): State<BodyLimit>, mut request: Request, next: Next) -> Response {
        DefaultBodyLimit::max(limit.bytes).apply(&mut request);
        let response = next.run(request).await;
        let is_explained = response.extensions().get::<BodyLimit>().is_some();
        if response.status() != StatusCode::PAYLOAD_TOO_LARGE || is_explained {
            return response;
        }
        let size = match limit.bytes >> 10 {
            kib if kib % 1024 == 0 => format!("{} MiB", kib / 1024),
            kib => format!("{kib} KiB"),
        };
        let mut refusal = (limit.refuse)(format!("The body is larger than the limit of {size}."));
        refusal.extensions_mut().insert(limit);
        refusal
    }
}
