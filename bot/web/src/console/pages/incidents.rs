//! The list of incidents with statistics, and the page of an incident.

use super::requests::{choice, end_of_day};
use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::{card_with_room, request_card, rooms};
use crate::console::draw::card::{ButtonFields, CardPage, card};
use crate::console::draw::incident as drawn;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::problem::ErrorPage;
use crate::console::{draw, zone};
use actions::policy::Access;
use app::cards::{Card, visible};
use app::commands::healing::stats;
use app::commands::suggest::nearest::without_refused;
use app::story::Story;
use app::{App, address, cards};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Redirect, Response};
use cluster::is_production;
use jiff::{SignedDuration, Timestamp};
use ledger::{IncidentFilter, LedgerError};
use maud::{Html, html};
use model::event::Event;
use model::incident::{Alert, Incident};
use model::{IncidentId, RoomId};
use serde::Deserialize;

const MAX_INCIDENTS: u32 = 100;
/// The period of the statistics in days.
const DAYS: i64 = 30;

#[derive(Debug, Default, Deserialize)]
pub(crate) struct IncidentsPageQuery {
    /// With the value `all`, the list includes incidents that have ended.
    #[serde(default)]
    show: String,
    #[serde(default)]
    cluster: String,
    /// The person who took over the incident.
    #[serde(default)]
    person: String,
    /// The last day of the selected period, such as `2026-12-24`.
    #[serde(default)]
    until: String,
    /// The number of the page, from 1.
    page: Option<u32>,
}

impl IncidentsPageQuery {
    /// Returns the URL of a page with the same filters.
    fn address(&self, page: u32) -> String {
        let (IncidentsPageQuery { show, cluster, person, until, .. }, page) = (self, page.to_string());
        let pairs =
            [("show", show), ("cluster", cluster), ("person", person), ("until", until), ("page", &page)];
        format!("/incidents?{}", address::query(pairs.map(|(name, value)| (name, value.as_str()))))
    }
}

/// Handles `GET /incidents`.
pub(crate) async fn list(
    State(app): State<App>,
    viewer: Viewer,
    Query(asked): Query<IncidentsPageQuery>,
    headers: HeaderMap,
) -> Result<Html, ErrorPage> {
    let all = asked.show == "all";
    let (who, now) = (viewer.who(), app.now());
    let given = |value: &String| Some(value.clone()).filter(|value| !value.is_empty());
    let wanted = IncidentFilter {
        open: !all,
        cluster: given(&asked.cluster),
        taken_by: given(&asked.person),
        before: end_of_day(&asked.until, zone::of(&headers)),
        limit: MAX_INCIDENTS,
        ..IncidentFilter::default()
    };
    let number = asked.page.unwrap_or(1).max(1);
    let found = app.worst_incidents_for(&who, wanted, number, now).await?;
    let awaiting = app.requests_needing_approval().await?;
    let silences = app.ledger.incidents().silences(now).await?;
    // Show the statistics only to people who may read all clusters.
    let since = now - SignedDuration::from_hours(24 * DAYS);
    let figures = match app.may_read_everything(&who, now) {
        true => Some((
            app.ledger.incidents().incident_figures(since).await?,
            app.ledger.incidents().rule_figures(since).await?,
        )),
        false => None,
    };
    let production =
        |incident: &Incident| is_production(&app.labels(incident.group.cluster().unwrap_or_default()));
    Ok(page(
        "Incidents",
        CurrentPage::Incidents,
        &viewer,
        html! {
            h1 { "Incidents" }
            nav.pages aria-label="filter" {
                a href="/incidents" aria-current=[(!all).then_some("page")] { "Open" }
                a href="/incidents?show=all" aria-current=[all.then_some("page")] { "All" }
            }
            (filter(&app, &viewer, &asked))
            div id="live" data-refresh="5" {
                @if found.rows.is_empty() { p.empty { @if all { "No incidents." } @else { "No open incidents." } } }
                ol.requests {
                    @for (incident, handling) in &found.rows {
                        (drawn::row(incident, handling, production(incident), &awaiting, &silences, now))
                    }
                }
                nav.pages aria-label="pages" {
                    @if number > 1 { a href=(asked.address(number - 1)) rel="prev" { "Previous" } }
                    @if let Some(more) = found.more_text() { a href=(asked.address(number + 1)) rel="next" { (more) } }
                }
                @if let Some((ends, rules)) = figures {
                    section aria-labelledby="ends" {
                        h2 id="ends" { "Results of the last " (DAYS) " days" }
                        @if ends.is_empty() { p.empty { "No incidents." } }
                        dl.facts { @for (word, count) in &ends { div { dt { (end_words(word)) } dd { (count) } } } }
                    }
                    section aria-labelledby="rules" {
                        h2 id="rules" { "Rules" }
                        @match stats::by_rule(rules) {
                            Some(table) => { (draw::table(&table)) p.small { "Times are medians of the fixes that helped." } }
                            None => p.empty { "No rule has requested a fix." },
                        }
                    }
                }
            }
        },
    ))
}

fn filter(app: &App, viewer: &Viewer, asked: &IncidentsPageQuery) -> Html {
    let same = |names: Vec<String>| names.into_iter().map(|name| (name.clone(), name)).collect();
    let people = app.policy.current().people().into_iter().map(|(person, ..)| person.0).collect();
    html! {
        form.filter method="get" action="/incidents" role="search" {
            input type="hidden" name="show" value=(visible::line(&asked.show));
            (choice("Cluster", "cluster", &asked.cluster, same(app.clusters_for(&viewer.who(), app.now()).listed)))
            (choice("Taken over by", "person", &asked.person, same(people)))
            label { span { "Until" } input type="date" name="until" value=(visible::line(&asked.until)); }
            button.button { "Filter" }
        }
    }
}

/// Describes how an incident ended, from the value in the database.
fn end_words(end: &str) -> String {
    match end {
        "itself" => "Resolved".into(),
        "healed" => "Healed".into(),
        "taken_over" => "Taken over".into(),
        "escalated" => "Escalated".into(),
        "expired" => "Alert expired".into(),
        "open" => "Open".into(),
        other => other.replace('_', " "),
    }
}

pub(crate) const NO_SUCH: ErrorPage = ErrorPage::NotFound("This incident does not exist.");

/// Handles `GET /incidents/{id}`, with a complete or a short id.
pub(crate) async fn one(
    State(app): State<App>,
    viewer: Viewer,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let Ok(id) = id.parse::<IncidentId>() else {
        let short = id.len() == 8 && id.bytes().all(|b| b.is_ascii_hexdigit());
        let found = if short { app.ledger.incidents().find_incident(&id).await? } else { Vec::new() };
        for full in found {
            if app.incident_for(&viewer.who(), full, app.now()).await?.is_some() {
                return Ok(Redirect::to(&format!("/incidents/{full}")).into_response());
            }
        }
        return Err(NO_SUCH);
    };
    // Take the time before reading, so that live updates include changes during the read.
    let since = app.now();
    let shown = read(&app, &viewer, id, since).await?.ok_or(NO_SUCH)?;
    let incident = &shown.story.incident;
    let subject = incident.title();
    let main = html! {
        h1 { "Incident " code { (id.short()) } ": " (visible::line(&subject)) }
        div data-events={ "/events?incident=" (id) } data-since=(since.as_microsecond()) { (live(&app, &viewer, &shown)) }
    };
    Ok(page(&format!("{subject} · Incident {}", id.short()), CurrentPage::Incidents, &viewer, main)
        .into_response())
}

/// Handles `GET /incidents/{id}/summary.md`.
pub(crate) async fn summary(
    State(app): State<App>,
    viewer: Viewer,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let id = id.parse::<IncidentId>().map_err(|_| NO_SUCH)?;
    let found = app.incident_for(&who, id, now).await?.ok_or(NO_SUCH)?;
    let headers = [
        (CONTENT_TYPE, "text/markdown; charset=utf-8".to_string()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"incident-{}.md\"", id.short())),
    ];
    Ok((headers, app.story_for(&who, found, now).await?.markdown()).into_response())
}

/// The data of an incident's page.
#[derive(PartialEq)]
pub(crate) struct IncidentData {
    card: Card,
    story: Story,
    alerts: Vec<(Alert, Event)>,
    /// The cards of manual fixes that have not ended, each with its room.
    open: Vec<(Card, Option<RoomId>)>,
    /// The last answer of a language model that the reader may see.
    answer: Option<Card>,
}

/// Reads the data of the page. Returns `None` if the incident does not exist or the reader may not
/// see it.
pub(crate) async fn read(
    app: &App,
    viewer: &Viewer,
    id: IncidentId,
    now: Timestamp,
) -> Result<Option<IncidentData>, LedgerError> {
    let who = viewer.who();
    let Some(found) = app.incident_for(&who, id, now).await? else { return Ok(None) };
    let card = cards::incident::incident(app, id, false, now).await?;
    let Some(card) = card.and_then(|card| app.card_for_person(&who, card, now)) else { return Ok(None) };
    let mut card = without_refused(app, &viewer.actor, &who, card, now);
    let alerts = app.ledger.incidents().alerts(id).await?;
    let story = app.story_for(&who, found, now).await?;
    let incident = &story.incident;
    let mut open = Vec::new();
    for view in story.asked.iter().rev() {
        let request = &view.request;
        if story.handling.request == Some(request.id)
            || incident.healings.iter().any(|one| one.request == request.id)
        {
            continue;
        }
        let mut fix = request_card(app, viewer, view, now);
        cards::request::warn_of_takeover(&mut fix, request, incident);
        // Hide a fix that has expired, even if it is still stored as open. After the incident has
        // ended, also hide fixes that wait for approval, because they would make it look open.
        let is_outdated = incident.end.is_some() && request.state == model::RequestState::Awaiting;
        if !request.state.is_final() && !fix.finished && !is_outdated {
            // Do not offer the same fix again.
            card.buttons.retain(|button| button.id != request.ask.action);
            open.push((fix, request.ask.room.clone()));
        }
    }
    let answers = app.ledger.incidents().investigation_answers(id).await?.into_iter();
    // Show an investigation of a cluster with impersonation only to the person who requested it.
    // The language model read the cluster with that person's rights.
    let decides = |access: &Access| app.may_impersonate(&access.cluster);
    let is_for_reader = |answer: &Card| {
        answer.guard.requester.as_ref() == Some(&who.person) || !answer.guard.needs.iter().any(decides)
    };
    let mut answers = answers.filter_map(|answer| serde_json::from_value(answer).ok()).filter(is_for_reader);
    let answer = answers.find_map(|answer| app.card_for_person(&who, answer, now));
    let answer = answer.map(|answer| without_refused(app, &viewer.actor, &who, answer, now));
    Ok(Some(IncidentData { card, story, alerts, open, answer }))
}

/// Draws the part of the page that live updates replace.
pub(crate) fn live(app: &App, viewer: &Viewer, shown: &IncidentData) -> Html {
    let IncidentData { card: drawn, story, alerts, open, answer } = shown;
    let showing = app.healer.rooms.of(story.incident.group.cluster());
    let preferred = rooms(app, viewer).map(|room| &room.id).find(|room| showing.contains(room));
    let (drawn, room) = card_with_room(app, viewer, drawn.clone(), preferred);
    let clicks = ButtonFields { csrf: viewer.csrf.clone(), room, page: CardPage::Incident };
    html! {
        div id="live" data-live {
            @for (fix, room) in open {
                @let (fix, room) = card_with_room(app, viewer, fix.clone(), room.as_ref());
                (card(&fix, &ButtonFields { room, ..clicks.clone() }, None))
            }
            (card(&drawn, &clicks, None))
            @if let Some(answer) = answer { (card(answer, &clicks, None)) }
            (drawn::incident(story, alerts, app.now()))
        }
    }
}
