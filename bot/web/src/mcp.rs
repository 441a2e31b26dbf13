//! Serves the Model Context Protocol at `/mcp`. AI agents can read, plan changes, and ask people to
//! approve them. No tool approves, cancels or retries anything, because only people decide.
//!
//! An agent with the token of the `[[agent]]` claude has the identity `agent:claude`, and the
//! policy file defines for whom it acts. An agent with the token of ann's terminal is
//! `agent:console:ann`.

use super::api::ApiProblem;
use super::server::KnownSender;
use crate::server::bearer;
use app::App;
use app::agent::{Agent, ToolResult, as_data};
use app::cards::draw;
use app::settings::AgentLimits;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use axum::{Router, routing};
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, Implementation, ListToolsResult,
    PaginatedRequestParams, ServerCapabilities, ServerConfig,
};
use rmcp::service::RequestContext;
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::streamable_http_server::{StreamableHttpServerConfig, StreamableHttpService};
use rmcp::{ErrorData, RoleServer, ServerHandler};
use std::sync::Arc;

/// Maximum size of a call in bytes.
const BODY_BYTES: usize = 32 * 1024;

const INSTRUCTIONS: &str = "Petrel changes Kubernetes clusters after people have approved. To change something, call \
    plan_change, check the plan, and call request_change. Then people decide, which can take hours: get_request shows the \
    result. Only people can approve, cancel or retry. If they deny a change, do not try to make it in another way.";

pub fn router() -> Router<App> {
    Router::new().route("/mcp", routing::any(serve))
}

/// Handles a call without a session, so that any replica can answer it.
async fn serve(State(app): State<App>, request: Request) -> Result<Response, ApiProblem> {
    let agent = caller(&app, request.headers()).await?;
    KnownSender::confirm(request.extensions(), agent.actor.as_str());
    let mut config = StreamableHttpServerConfig::default()
        .with_legacy_session_mode(false)
        .with_json_response(true)
        .with_max_request_body_bytes(BODY_BYTES);
    // Allow the host name of `public_url`, because the library accepts only `localhost` by default.
    let address = app.config.address("/").parse::<Uri>();
    config.allowed_hosts.extend(address.iter().filter_map(Uri::host).map(String::from));
    let sessions = Arc::new(NeverSessionManager::default());
    let service = StreamableHttpService::new(move || Ok(AgentServer(agent.clone())), sessions, config);
    Ok(service.handle(request).await.map(Body::new))
}

/// Returns the agent that the token belongs to.
async fn caller(app: &App, headers: &HeaderMap) -> Result<Agent, ApiProblem> {
    let token = bearer::token_from_headers(headers).ok_or_else(unknown)?;
    let (identity, name, budget) = match bearer::find(&app.config.agents, |known| &known.token, token) {
        Some(known) => (known.name.clone(), format!("agent {}", known.name), known.budget),
        None => {
            let session = bearer::session(app, token, app.now()).await?.ok_or_else(unknown)?;
            (session.actor.to_string(), "an agent".into(), AgentLimits::default())
        }
    };
    let actor = format!("agent:{identity}").parse().map_err(|_| unknown())?;
    Ok(Agent { app: app.clone(), actor, name, budget, only_request: None })
}

fn unknown() -> ApiProblem {
    let detail = "Send the token of an [[agent]] in petrel.toml as `Authorization: Bearer`.";
    ApiProblem::new(StatusCode::UNAUTHORIZED, "No valid token", detail)
}

struct AgentServer(Agent);

impl ServerHandler for AgentServer {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
            .with_server_info(Implementation::new("petrel", env!("CARGO_PKG_VERSION")))
            .with_instructions(INSTRUCTIONS)
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        // The descriptions name runbooks, which only identities in the policy file may know.
        let is_known = self.0.app.gate.who(&self.0.actor).await.is_ok_and(|who| who.is_some());
        Ok(ListToolsResult::with_all_items(if is_known {
            app::agent::tools::all(&self.0.app.catalogue)
        } else {
            Vec::new()
        }))
    }

    async fn call_tool(
        &self,
        call: CallToolRequestParams,
        _: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let result = match self.0.call(&call.name, call.arguments.unwrap_or_default()).await {
            Ok(ToolResult { card, is_error }) => {
                let text = draw::text(&card, |path| self.0.app.config.address(path));
                let content = vec![ContentBlock::text(as_data(&text))];
                if is_error { CallToolResult::error(content) } else { CallToolResult::success(content) }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot answer an agent");
                CallToolResult::error(vec![ContentBlock::text("The database does not answer. Try again.")])
            }
        };
        Ok(result.into())
    }
}
