//! Authenticates API calls by their bearer tokens.

use super::problem::ApiProblem;
use crate::server::{KnownSender, bearer};
use actions::policy::Principal;
use app::App;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use model::Actor;
use std::time::Instant;
use tokio::sync::oneshot;
use utoipa::Modify;
use utoipa::openapi::OpenApi;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};

/// Maximum number of calls per identity and minute. Limits the growth of the database, because
/// Petrel never deletes requests and audit log entries.
const PER_MINUTE: u32 = 6_000;
/// A command with its file counts as one more call for each block of this many bytes.
const USUAL_BYTES: usize = 1024;

/// The identity that owns the bearer token of a call, such as `api:ci`.
pub struct Bearer(pub Actor);

impl FromRequestParts<App> for Bearer {
    type Rejection = ApiProblem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiProblem> {
        let token = bearer::token_from_headers(&parts.headers).ok_or_else(unknown)?;
        let actor: Actor = match bearer::find(&app.config.api, |known| &known.token, token) {
            // The configuration allows only names that are valid in identities.
            Some(known) => format!("api:{}", known.name).parse().map_err(|_| unknown())?,
            None => bearer::session(app, token, app.now()).await?.ok_or_else(unknown)?.actor,
        };
        admit(app, &actor, 1, "")?;
        KnownSender::confirm(&parts.extensions, actor.as_str());
        Ok(Bearer(actor))
    }
}

/// Refuses a call if the terminal's session has ended before the last byte of the body. Handlers
/// check the token before the body, and a thief could delay the body until after a sign-out.
pub async fn check_session_after_body(State(app): State<App>, request: Request, next: Next) -> Response {
    let is_terminal = |token: &&str| {
        token.starts_with(bearer::SESSION)
            && bearer::find(&app.config.api, |known| &known.token, token).is_none()
            && bearer::find(&app.config.agents, |known| &known.token, token).is_none()
    };
    let Some(token) = bearer::token_from_headers(request.headers()).filter(is_terminal).map(String::from)
    else {
        return next.run(request).await;
    };
    let (refuse, mut refusal) = oneshot::channel();
    let check = stream::once(async move {
        let problem = match bearer::session(&app, &token, app.now()).await {
            Ok(Some(_)) => return Ok(Bytes::new()),
            Ok(None) => unknown(),
            Err(error) => error.into(),
        };
        let _ = refuse.send(problem);
        Err(axum::Error::new("the session is not valid"))
    });
    let response =
        next.run(request.map(|body| Body::from_stream(body.into_data_stream().chain(check)))).await;
    refusal.try_recv().map_or(response, IntoResponse::into_response)
}

/// Counts a call and its command for the rate limit of an identity. Returns an error above the
/// limit.
pub(crate) fn admit(app: &App, actor: &Actor, calls: usize, command: &str) -> Result<(), ApiProblem> {
    let calls = calls + command.len() / USUAL_BYTES;
    if app.rates.admit(actor.as_str(), calls, PER_MINUTE, Instant::now()) {
        return Ok(());
    }
    let detail = format!(
        "{actor} may make {PER_MINUTE} calls per minute. Large files count as several calls. Try again later."
    );
    Err(ApiProblem::new(StatusCode::TOO_MANY_REQUESTS, "Too many calls", &detail))
}

/// Returns the error for a missing or wrong token.
fn unknown() -> ApiProblem {
    ApiProblem::new(
        StatusCode::UNAUTHORIZED,
        "No valid API token",
        "Type `petrel login`, or send the token of an [[api.token]] in petrel.toml as `Authorization: Bearer`; `petrel ask` \
         reads the token from PETREL_TOKEN. Tokens of [[console.person]] are for the console only.",
    )
}

/// Returns the person or machine behind an identity.
pub async fn who(app: &App, actor: &Actor) -> Result<Principal, ApiProblem> {
    Ok(app.gate.who(actor).await?.ok_or_else(|| app.gate.unknown_identity(actor))?)
}

/// Adds bearer authentication to the OpenAPI description.
pub struct Scheme;

impl Modify for Scheme {
    fn modify(&self, openapi: &mut OpenApi) {
        let about = "The token of an `[[api.token]]` in petrel.toml, or of `petrel login`. Tokens of `[[console.person]]` and \
                     `[[agent]]` are not valid here.";
        let scheme = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(about)).build();
        openapi.components.get_or_insert_default().add_security_scheme("token", SecurityScheme::Http(scheme));
    }
}
