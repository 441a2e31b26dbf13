//! Approvals of actions that Petrel does not execute, for pipelines and AI gateways. Each approval
//! is a request with the action `external`.

use super::action::ActionBody;
use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use super::proof::{self, Claims};
use super::requests::{ask, readable};
use super::wire::AskBody;
use app::App;
use app::workers::audit::checkpoint;
use axum::Json;
use axum::extract::rejection::{JsonRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use ledger::{RequestView, Ticker, Wake};
use model::{Refusal, RequestState, Verdict, action_name};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use utoipa::{IntoParams, ToSchema};

/// Maximum waiting time of one call in seconds. Many proxies end calls after a minute.
const LONGEST_WAIT: u64 = 50;
/// How often a waiting call reads its request if no notification arrives.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Minimum time between two reads, even if many notifications arrive.
const LOOK_AT_MOST_EVERY: Duration = Duration::from_millis(250);

/// The action that people are asked to approve.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApprovalBody {
    /// One sentence, such as `Deploy web 1.4`.
    pub title: String,
    /// What people need to know for the decision. At most 1,500 characters.
    pub details: Option<String>,
    /// The affected cluster. Cluster and namespace determine who may approve and read the request.
    pub cluster: String,
    pub namespace: String,
    /// Labels for policy rules, such as `{"environment": "live"}`.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The approval expires after this time. The default is `1h`.
    pub within: Option<String>,
    /// The policy file's name for the person who started the pipeline. This person cannot approve
    /// the request.
    pub started_by: Option<String>,
    /// The URL to which Petrel sends the decision. `[approvals] callbacks` must list this URL.
    pub callback: Option<String>,
}

/// The state of an approval.
#[derive(Debug, Serialize, ToSchema)]
pub struct Approval {
    pub id: String,
    /// The state: `waiting`, `approved`, or another result: `refused`, `denied`, `expired`,
    /// `cancelled` or `failed`.
    pub state: &'static str,
    /// The person who decided, and their reason.
    pub note: Option<String>,
    /// The URL of the page for approvers.
    pub url: String,
    /// A JSON Web Token that proves the approval. Null unless the state is `approved`.
    pub proof: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct WaitQuery {
    /// How long the call waits for a decision, in seconds. At most 50.
    #[serde(default)]
    pub wait: u64,
}

/// Asks people to approve an action that Petrel does not execute.
///
/// Calls with the same `Idempotency-Key` create only one request.
#[utoipa::path(post, path = "/api/v1/approvals", request_body = ApprovalBody,
    params(("Idempotency-Key" = Option<String>, Header, description = "Up to 150 printable characters")),
    responses((status = 200, body = Approval), (status = 400, body = ApiProblem),
        (status = 422, body = ApiProblem, description = "`started_by` is not a person in the policy file, or the key belongs to a different request")))]
pub(super) async fn request_approval(
    State(app): State<App>,
    Bearer(actor): Bearer,
    headers: HeaderMap,
    body: Result<Json<ApprovalBody>, JsonRejection>,
) -> Result<Json<Approval>, ApiProblem> {
    let Json(body) = body?;
    if app.config.audit.is_none() {
        return Err(ApiProblem::bad("Petrel cannot sign approvals without [audit] in petrel.toml."));
    }
    // Use the title as the reason, in case the policy requires a reason.
    let (why, action) = (Some(body.title.clone()), Some(body.action()));
    let body = AskBody { line: None, words: None, action, why, ticket: None, at: None, file: None };
    let Json(answered) = ask(State(app.clone()), Bearer(actor), headers, Ok(Json(body))).await?;
    let id = answered.request.and_then(|request| request.id.parse().ok()).ok_or(Refusal::NoSuchRequest)?;
    let view = app.ledger.requests().view(id).await?.filter(is_external).ok_or(Refusal::NoSuchRequest)?;
    Ok(Json(Approval::of(&app, &view)?))
}

/// Returns the state of an approval. With `wait`, responds as soon as people have decided.
#[utoipa::path(get, path = "/api/v1/approvals/{id}", params(("id" = String, Path), WaitQuery),
    responses((status = 200, body = Approval), (status = 404, body = ApiProblem)))]
pub(super) async fn approval(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
    query: Result<Query<WaitQuery>, QueryRejection>,
) -> Result<Json<Approval>, ApiProblem> {
    let Query(WaitQuery { wait }) = query?;
    let id = readable(&app, &actor, &id).await?;
    let until = Instant::now() + Duration::from_secs(wait.min(LONGEST_WAIT));
    let changes = |wake: &Wake| matches!(wake, Wake::Request(_));
    let mut ticker =
        Ticker::new(LOOK_EVERY, &app.stop).woken_by(app.ledger.subscribe(), changes, LOOK_AT_MOST_EVERY);
    loop {
        let goes_on = ticker.next().await;
        let view = app.view_for(&who(&app, &actor).await?, id, app.now()).await?;
        let view = view.filter(is_external).ok_or(Refusal::NoSuchRequest)?;
        if view.request.state.is_final() || !goes_on || Instant::now() >= until {
            return Ok(Json(Approval::of(&app, &view)?));
        }
        ticker.wait(LOOK_EVERY.min(until.saturating_duration_since(Instant::now())));
    }
}

fn is_external(view: &RequestView) -> bool {
    view.request.plan.action == action_name::EXTERNAL
}

impl ApprovalBody {
    fn action(self) -> ActionBody {
        let ApprovalBody { title, details, cluster, namespace, labels, within, started_by, callback } = self;
        let mut parameters = Map::from_iter([("title".to_string(), Value::from(title))]);
        let options =
            [("details", details), ("within", within), ("started_by", started_by), ("callback", callback)];
        parameters.extend(options.into_iter().filter_map(|(name, value)| Some((name.into(), value?.into()))));
        if !labels.is_empty() {
            parameters.insert("labels".into(), json!(labels));
        }
        let target = format!("namespace/{namespace}");
        ActionBody { name: action_name::EXTERNAL.into(), target, cluster, namespace: None, parameters }
    }
}

impl Approval {
    pub fn of(app: &App, view: &RequestView) -> Result<Approval, ApiProblem> {
        let request = &view.request;
        let state = match request.state {
            RequestState::Succeeded if !request.has_succeeded => "failed",
            // The cancellation came after the runner's last check.
            RequestState::Succeeded if request.cancel.is_some() => "cancelled",
            // A freeze or a cap can delay the result beyond the end of the approval.
            RequestState::Succeeded if app.now().as_second() >= claims(view).exp => "expired",
            RequestState::Succeeded => "approved",
            state if state.is_final() => state.as_str(),
            _ => "waiting",
        };
        let proof = match &app.config.audit {
            // Rules for break-glass requests can need fewer approvers than the pipeline expects.
            Some(audit) if state == "approved" && !request.ask.break_glass => {
                let key = checkpoint::signing_key(&audit.signing_key_file).map_err(|error| {
                    tracing::error!(error = format!("{error:#}"), "cannot sign an approval");
                    let status = StatusCode::INTERNAL_SERVER_ERROR;
                    ApiProblem::new(status, "Cannot sign the approval", "See Petrel's log for the reason.")
                })?;
                Some(proof::sign(&claims(view), &key))
            }
            _ => None,
        };
        Ok(Approval {
            id: request.id.to_string(),
            state,
            note: match (state, request.state) {
                ("expired", RequestState::Succeeded) => {
                    Some("people approved it, but the approval has expired; ask again".into())
                }
                _ => view.note(),
            },
            url: app.config.address(&format!("/requests/{}", request.id)),
            proof,
        })
    }
}

fn claims(view: &RequestView) -> Claims {
    let (request, parameters) = (&view.request, &view.request.plan.parameters);
    let text = |name: &str| parameters[name].as_str().unwrap_or_default().to_string();
    let labels = parameters["labels"].as_object().into_iter().flatten();
    let approvals = view.votes.iter().filter(|vote| vote.verdict == Verdict::Approve);
    Claims {
        sub: request.id.to_string(),
        iat: request.updated_at.as_second(),
        exp: request.created_at.as_second() + parameters["within_s"].as_i64().unwrap_or(0),
        digest: proof::digest(&text("title"), &text("details")),
        title: text("title"),
        cluster: request.plan.target.cluster.clone(),
        namespace: request.plan.target.name.clone(),
        labels: labels.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.into()))).collect(),
        requested_by: request.ask.person.to_string(),
        started_by: parameters["started_by"].as_str().map(String::from),
        approved_by: approvals.map(|vote| vote.person.to_string()).collect(),
    }
}
