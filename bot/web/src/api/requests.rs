//! The endpoints for requests: create, read, vote and cancel.

use super::auth::{Bearer, admit, who};
use super::problem::ApiProblem;
use super::wire::{
    AnswerBody, ApiRequest, AskBody, CancelBody, CommandResponse, Requests, RequestsQuery, VoteBody,
};
use app::App;
use app::access::guard::Guard;
use app::cards::{Card, draw, request};
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::grammar;
use app::commands::reply::Reply;
use axum::Json;
use axum::extract::rejection::{JsonRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use engine::gate::{Ballot, RunAnswer};
use jiff::Timestamp;
use ledger::{AfterCancel, DecisionOutcome, RequestFilter, RequestView};
use model::{Actor, Person, Refusal, RequestId, RequestState};

/// Executes one command.
///
/// A change returns a request, a query returns a card. Calls with the same `Idempotency-Key` create
/// only one request, so clients can safely retry them. A different change with a used key is
/// refused with an error.
#[utoipa::path(
    post, path = "/api/v1/ask", request_body = AskBody,
    params(("Idempotency-Key" = Option<String>, Header, description = "Up to 150 printable characters")),
    responses(
        (status = 200, body = CommandResponse),
        (status = 400, body = ApiProblem, description = "Invalid command line"),
        (status = 422, body = ApiProblem, description = "Petrel cannot plan the action, or the key belongs to a different command"),
        (status = 503, body = ApiProblem, description = "The cluster or the database does not answer. Repeat the call with the same key"),
    )
)]
pub(super) async fn ask(
    State(app): State<App>,
    Bearer(actor): Bearer,
    headers: HeaderMap,
    body: Result<Json<AskBody>, JsonRejection>,
) -> Result<Json<CommandResponse>, ApiProblem> {
    let Json(body) = body?;
    let key = match headers.get("Idempotency-Key").map(|value| value.to_str()) {
        None => RequestId::new().to_string(),
        Some(Ok(key)) if (1..=150).contains(&key.len()) => key.to_string(),
        Some(_) => {
            return Err(ApiProblem::bad("Idempotency-Key must be 1 to 150 printable ASCII characters"));
        }
    };
    let line = body.line(&app)?;
    admit(&app, &actor, 0, &line)?;
    // Add the caller's identity to the idempotency key, because two callers can choose the same
    // key.
    let (id, key) = (RequestId::new(), format!("{actor}:{key}"));
    let incoming = IncomingCommand {
        id,
        actor: &actor,
        room: None,
        key: &key,
        text: &line,
        now: app.now(),
        sent_at: None,
    };
    let reply = answer_command(&app, incoming).await?;
    match reply {
        // The caller has just made this request, and so may read it.
        Reply::Request(new) if new.id == id => {
            let view = read(&app, &actor, id).await?;
            let card = request::request_with_warnings(&app, &view, app.now()).await;
            Ok(Json(CommandResponse { request: Some(ApiRequest::full(&view, &card)), card: None }))
        }
        Reply::Request(request) => {
            // For a repeated idempotency key, check that the caller may still read the existing
            // request.
            if request.ask.key == key && request.state != RequestState::Refused {
                let earlier = app.view_for(&who(&app, &actor).await?, request.id, app.now()).await?;
                earlier.ok_or_else(|| Refusal::Policy {
                    reason: "A request with this Idempotency-Key exists, but you may not read it.".into(),
                })?;
            }
            Ok(Json(CommandResponse { request: Some(view(&app, &actor, request.id).await?), card: None }))
        }
        Reply::Public(card) | Reply::Private(card) => {
            let card = Card { guard: Guard::default(), ..*card };
            Ok(Json(CommandResponse { request: None, card: Some(draw::json(&card)) }))
        }
        Reply::PrivateError(card) => Err(ApiProblem::card(StatusCode::BAD_REQUEST, &card)),
        Reply::PublicError(card) => Err(ApiProblem::card(StatusCode::UNPROCESSABLE_ENTITY, &card)),
        Reply::Refused(refusal) => Err(refusal.into()),
    }
}

/// Returns the requests that you may read, newest first.
#[utoipa::path(get, path = "/api/v1/requests", params(RequestsQuery), responses((status = 200, body = Requests), (status = 400, body = ApiProblem)))]
pub(super) async fn requests(
    State(app): State<App>,
    Bearer(actor): Bearer,
    query: Result<Query<RequestsQuery>, QueryRejection>,
) -> Result<Json<Requests>, ApiProblem> {
    let who = who(&app, &actor).await?;
    let Query(query) = query?;
    let mut states = Vec::new();
    for name in query.state.iter().flat_map(|states| states.split(',')) {
        states.push(RequestState::named(name).ok_or_else(|| {
            let all = RequestState::ALL.map(RequestState::as_str).join(", ");
            ApiProblem::bad(&format!("there is no state '{name}'; use one of {all}"))
        })?);
    }
    let filter = RequestFilter {
        ids: None,
        states,
        cluster: query.cluster,
        namespace: None,
        targets: Vec::new(),
        person: query.person.map(Person),
        action: query.action,
        text: query.text,
        before: timestamp("before", query.before.as_deref())?,
        limit: query.limit.unwrap_or(50).clamp(1, 200),
        ..RequestFilter::default()
    };
    let found = app.requests_for(&who, filter, app.now()).await?;
    let older = found.older.and_then(|at| Timestamp::from_microsecond(at).ok()).map(|at| at.to_string());
    Ok(Json(Requests { requests: found.rows.iter().map(ApiRequest::brief).collect(), older }))
}

/// Returns a request with its votes, run and steps.
#[utoipa::path(get, path = "/api/v1/requests/{id}", params(("id" = String, Path, description = "The whole id, or its last eight characters")),
    responses((status = 200, body = ApiRequest), (status = 404, body = ApiProblem)))]
pub(super) async fn request(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
) -> Result<Json<ApiRequest>, ApiProblem> {
    let id = readable(&app, &actor, &id).await?;
    Ok(Json(view(&app, &actor, id).await?))
}

/// Votes on a request. Only eligible approvers can vote.
#[utoipa::path(post, path = "/api/v1/requests/{id}/votes", params(("id" = String, Path)), request_body = VoteBody,
    responses((status = 200, body = ApiRequest),
        (status = 204, description = "Vote accepted; you may not read the request"),
        (status = 400, body = ApiProblem, description = "A text is too long, or the vote needs a digest"),
        (status = 404, body = ApiProblem),
        (status = 409, body = ApiProblem,
            description = "Voting has ended, you have already voted, the plan has changed, a cap is reached, or another vote is forged")))]
pub(super) async fn vote(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
    body: Result<Json<VoteBody>, JsonRejection>,
) -> Result<Response, ApiProblem> {
    let Json(body) = body?;
    let request = named(&app, &actor, &id).await?;
    let VoteBody { verdict, reason, typed, digest } = body;
    let ballot = Ballot { request, actor, verdict: verdict.into(), digest, reason, typed, passkey_for: None };
    let now = app.now();
    let voted = app.gate.vote(&ballot, now).await?;
    decided(&app, &ballot.actor, request, voted, now).await
}

/// Answers the question of a run, such as what to do about a failed step.
///
/// Everybody who can cancel the request can retry and undo. Only eligible approvers can skip a
/// step.
#[utoipa::path(post, path = "/api/v1/requests/{id}/answers", params(("id" = String, Path)), request_body = AnswerBody,
    responses((status = 200, body = ApiRequest),
        (status = 204, description = "Answer accepted; you may not read the request"),
        (status = 400, body = ApiProblem, description = "The reason is missing or too long, or the answer needs a digest"),
        (status = 404, body = ApiProblem),
        (status = 409, body = ApiProblem, description = "The run no longer asks this question")))]
pub(super) async fn answer(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
    body: Result<Json<AnswerBody>, JsonRejection>,
) -> Result<Response, ApiProblem> {
    let Json(AnswerBody { choice, reason, digest }) = body?;
    let request = named(&app, &actor, &id).await?;
    let seen = digest.map(|text| text.parse().map_err(|_| Refusal::Answered)).transpose()?;
    let now = app.now();
    let given = RunAnswer {
        request,
        actor: &actor,
        choice: choice.into(),
        question: seen,
        why: reason.as_deref(),
        passkey_for: None,
    };
    let answered = app.gate.answer(given, now).await?;
    decided(&app, &actor, request, answered, now).await
}

/// Cancels a request. The requester and eligible approvers can cancel it. If the request needed no
/// approval, everybody who may request the same change can cancel it.
///
/// A running request stops after the current step, and its card shows the completed steps.
#[utoipa::path(post, path = "/api/v1/requests/{id}/cancel", params(("id" = String, Path)), request_body = CancelBody,
    responses((status = 200, body = ApiRequest),
        (status = 204, description = "Request cancelled; you may not read it"),
        (status = 400, body = ApiProblem, description = "The reason is too long"),
        (status = 404, body = ApiProblem), (status = 409, body = ApiProblem)))]
pub(super) async fn cancel(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
    body: Result<Json<CancelBody>, JsonRejection>,
) -> Result<Response, ApiProblem> {
    let Json(CancelBody { reason, undo }) = body?;
    let request = named(&app, &actor, &id).await?;
    let now = app.now();
    let cancelled = match undo {
        true => app.gate.cancel_and(AfterCancel::Undo, request, &actor, reason.as_deref(), now).await?,
        false => app.gate.cancel(request, &actor, reason.as_deref(), now).await?,
    };
    decided(&app, &actor, request, cancelled, now).await
}

/// Returns the request after a decision. The response is empty if the caller may decide about the
/// request but not read it.
async fn decided(
    app: &App,
    actor: &Actor,
    request: RequestId,
    decided: DecisionOutcome,
    now: Timestamp,
) -> Result<Response, ApiProblem> {
    if let DecisionOutcome::Refused(refusal) = decided {
        return Err(app.refusal_for(actor, request, refusal, now).await?.into());
    }
    let who = who(app, actor).await?;
    match app.view_for(&who, request, now).await? {
        Some(_) => Ok(Json(view(app, actor, request).await?).into_response()),
        None => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

/// Finds the request for a vote or a cancellation. Complete ids need no permission here, because
/// the gate checks them and logs refusals.
async fn named(app: &App, actor: &Actor, id: &str) -> Result<RequestId, ApiProblem> {
    match id.parse() {
        Ok(id) => Ok(id),
        Err(_) => readable(app, actor, id).await,
    }
}

/// Finds a request by its complete or short id, among those that the identity may read.
pub(crate) async fn readable(app: &App, actor: &Actor, id: &str) -> Result<RequestId, ApiProblem> {
    let (who, now) = (who(app, actor).await?, app.now());
    let named = match id.parse::<RequestId>() {
        Ok(id) => vec![id],
        Err(_) => app.ledger.requests().find_request(id).await?,
    };
    let mut found = Vec::new();
    for id in named {
        if app.view_for(&who, id, now).await?.is_some() {
            found.push(id);
        }
    }
    match found.as_slice() {
        [id] => Ok(*id),
        [] => Err(Refusal::NoSuchRequest.into()),
        several => {
            let ids = several.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            Err(ApiProblem::new(
                StatusCode::CONFLICT,
                "Several requests have this short id",
                &format!("Use one of the full ids: {ids}."),
            ))
        }
    }
}

/// Reads a request without the events that the identity may not see. The caller must check that the
/// identity may read the request itself.
async fn read(app: &App, actor: &Actor, id: RequestId) -> Result<RequestView, ApiProblem> {
    let view = app.ledger.requests().view(id).await?.ok_or(Refusal::NoSuchRequest)?;
    Ok(app.without_hidden_events(&who(app, actor).await?, view, app.now()))
}

async fn view(app: &App, actor: &Actor, id: RequestId) -> Result<ApiRequest, ApiProblem> {
    let view = read(app, actor, id).await?;
    Ok(ApiRequest::full(&view, &Box::pin(request::request_with_warnings(app, &view, app.now())).await))
}

fn timestamp(what: &str, text: Option<&str>) -> Result<Option<Timestamp>, ApiProblem> {
    let wrong = |_| ApiProblem::bad(&format!("{what} must be a time such as 2026-11-21T09:00:00Z"));
    text.map(|text| text.parse().map_err(wrong)).transpose()
}

impl AskBody {
    fn line(self, app: &App) -> Result<String, ApiProblem> {
        let line = match (self.line, self.words, self.action) {
            (Some(line), None, None) => line,
            (None, Some(words), None) => grammar::join(&words),
            (None, None, Some(action)) => action.line(&app.catalogue)?,
            _ => {
                return Err(ApiProblem::bad(
                    "the body needs either line (\"scale deploy/checkout 6 ...\"), words ([\"scale\", ...]) or action \
                     ({\"name\": \"scale\", ...})",
                ));
            }
        };
        let line = match self.file {
            Some(_) if !grammar::takes_file(&line) => {
                return Err(ApiProblem::bad("this command takes no file"));
            }
            Some(file) => format!("{line}\n{file}"),
            None => line,
        };
        let options = [("why", self.why), ("ticket", self.ticket), ("at", self.at)];
        Ok(options.into_iter().fold(line, |line, (name, value)| match value {
            Some(value) => grammar::with_option(&line, name, &value),
            None => line,
        }))
    }
}
