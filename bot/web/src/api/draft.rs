//! Creates drafts of runbooks from incidents.

use super::auth::{Bearer, who};
use super::problem::ApiProblem;
use super::wire::RunbookDraft;
use actions::policy::Principal;
use app::App;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use heal::rules::{ManualRequest, draft};
use jiff::Timestamp;
use ledger::{EntryFilter, LedgerError, RequestFilter};
use model::incident::Incident;
use model::{IncidentId, Request, RequestState, entry_kind};
use text::secret::hide_typed;

/// Maximum number of requests from which Petrel creates a draft.
const MAX_CHANGES: u32 = 200;
/// Maximum number of queries in a draft, and maximum number of audit log entries to search.
const MAX_QUESTIONS: usize = 15;
const PAGE: u32 = 500;
const PAGES: usize = 20;

/// Creates a draft of a runbook from the changes and queries during an incident.
#[utoipa::path(get, path = "/api/v1/incidents/{id}/runbook", params(("id" = String, Path, description = "The whole id, or its last eight characters")),
    responses((status = 200, body = RunbookDraft), (status = 404, body = ApiProblem)))]
pub(super) async fn runbook(
    State(app): State<App>,
    Bearer(actor): Bearer,
    Path(id): Path<String>,
) -> Result<Json<RunbookDraft>, ApiProblem> {
    let (who, now) = (who(&app, &actor).await?, app.now());
    let candidates = match id.parse::<IncidentId>() {
        Ok(id) => vec![id],
        Err(_) => app.ledger.incidents().find_incident(&id).await?,
    };
    for id in candidates {
        if let Some((incident, _)) = app.incident_for(&who, id, now).await? {
            let changes = changes(&app, &who, &incident, now).await?;
            let questions = questions(&app, &who, &incident, now).await?;
            return Ok(Json(RunbookDraft { text: draft(&incident, &changes, &questions) }));
        }
    }
    Err(ApiProblem::new(
        StatusCode::NOT_FOUND,
        "There is no such incident",
        "`incidents --all` lists all incidents.",
    ))
}

/// Returns the changes during the incident, oldest first: those in its namespace, those of nodes,
/// and those of healing rules.
async fn changes(
    app: &App,
    who: &Principal,
    incident: &Incident,
    now: Timestamp,
) -> Result<Vec<ManualRequest>, LedgerError> {
    let filter = RequestFilter {
        cluster: incident.group.cluster().map(String::from),
        before: incident.times.recovered,
        limit: MAX_CHANGES,
        ..RequestFilter::default()
    };
    let found = app.requests_for(who, filter, now).await?.rows;
    let belongs = |request: &&Request| {
        let namespace = request.ask.target.namespace.as_deref();
        request.created_at >= incident.times.began
            && (namespace.is_none() || namespace == incident.group.namespace())
            || incident.healings.iter().any(|healing| healing.request == request.id)
    };
    let change = |request: &Request| {
        let succeeded = match request.state {
            RequestState::Succeeded => true,
            RequestState::Failed
            | RequestState::RolledBack
            | RequestState::Unknown
            | RequestState::Unverified => false,
            _ => return None,
        };
        let (at, ask) = (request.created_at.strftime("%H:%M UTC"), &request.ask);
        Some(ManualRequest {
            action: ask.action.clone(),
            parameters: ask.parameters.clone(),
            target: ask.target.clone(),
            by: format!("{at} {}", ask.person),
            line: ask.line.clone(),
            succeeded,
        })
    };
    Ok(found.iter().rev().filter(belongs).filter_map(change).collect())
}

/// Returns the queries that people sent to the cluster during the incident, oldest first and
/// without duplicates.
async fn questions(
    app: &App,
    who: &Principal,
    incident: &Incident,
    now: Timestamp,
) -> Result<Vec<String>, LedgerError> {
    let Some(cluster) = incident.group.cluster() else { return Ok(Vec::new()) };
    let end = incident.times.recovered.unwrap_or(now);
    let mut filter =
        EntryFilter { kind: Some(entry_kind::QUERY_ANSWERED.into()), limit: PAGE, ..EntryFilter::default() };
    let mut questions: Vec<String> = Vec::new();
    for _ in 0..PAGES {
        let page = app.entries_for(who, filter.clone(), now).await?;
        for entry in page.rows.iter().filter(|entry| (incident.times.began..=end).contains(&entry.at)) {
            let line = hide_typed(entry.body["line"].as_str().unwrap_or_default());
            let is_here = entry.body["cluster"] == cluster
                && incident.group.namespace().is_none_or(|name| entry.body["namespace"] == name);
            if is_here && !questions.contains(&line) {
                questions.push(line);
            }
        }
        let is_over = page.rows.last().is_none_or(|oldest| oldest.at < incident.times.began);
        filter.before = page.older;
        if is_over || filter.before.is_none() {
            break;
        }
    }
    questions.truncate(MAX_QUESTIONS);
    questions.reverse();
    Ok(questions)
}
