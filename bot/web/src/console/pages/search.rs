//! The page `/search?q=checkout` finds pages, workloads, incidents, requests and commands.

use crate::console::auth::viewer::Viewer;
use crate::console::chat::rooms::rooms;
use crate::console::draw::layout::{CurrentPage, page, pages};
use crate::console::problem::ErrorPage;
use actions::policy::Principal;
use app::cards::{self, draw, visible};
use app::commands::grammar;
use app::commands::inventory::find;
use app::commands::suggest::nearest;
use app::{App, address};
use axum::extract::{Query, State};
use jiff::Timestamp;
use ledger::{IdBeginning, IncidentFilter, LedgerError, RequestFilter};
use maud::{Html, html};
use model::{KnownObject, Request};
use serde::Deserialize;

/// Maximum number of results of each kind.
const MAX_RESULTS_PER_KIND: usize = 6;
/// Maximum number of incidents to search.
const MAX_SEARCHED_INCIDENTS: u32 = 200;

#[derive(Deserialize)]
pub(crate) struct SearchQuery {
    #[serde(default)]
    q: String,
}

struct SearchResult {
    link: String,
    title: String,
    about: String,
}

fn found(link: impl Into<String>, title: impl Into<String>, about: impl Into<String>) -> SearchResult {
    SearchResult { link: link.into(), title: title.into(), about: about.into() }
}

/// The search words. A result must contain all of them.
struct SearchWords(Vec<String>);

impl SearchWords {
    fn fit(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        self.0.iter().all(|word| text.contains(word))
    }
}

pub(crate) async fn page_of(
    State(app): State<App>,
    viewer: Viewer,
    Query(asked): Query<SearchQuery>,
) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    let words = SearchWords(asked.q.split_whitespace().map(str::to_lowercase).collect());
    let rooms = rooms(&app, &viewer).map(|room| (address::room(room.name()), format!("#{}", room.name())));
    let entries = pages().map(|(path, name)| (path.to_string(), name.to_string())).chain(rooms);
    let entries = entries.filter(|(_, name)| words.fit(name)).map(|(path, name)| found(path, name, ""));
    let mut groups: Vec<(&str, Vec<SearchResult>)> = vec![("Pages", entries.collect())];
    if !words.0.is_empty() {
        let (named, objects, incidents, requests) = futures::join!(
            by_id(&app, &who, &asked.q, now),
            objects(&app, &who, &asked.q, &words, now),
            incidents(&app, &who, &words, now),
            requests(&app, &who, &asked.q, now)
        );
        groups.insert(0, ("Objects", objects?));
        groups.insert(0, ("Matching id", named?));
        groups.extend([
            ("Incidents", incidents?),
            ("Requests", requests?),
            ("Commands", commands(&app, &words)),
        ]);
    }
    if groups.iter().all(|(_, found)| found.is_empty()) {
        let search = find::filter_of(&asked.q, MAX_RESULTS_PER_KIND as u32);
        let similar = nearest::similar_workloads(&app, &who, search, now).await;
        groups.push(("Did you mean", similar.into_iter().filter_map(object).collect()));
    }
    groups.retain(|(_, found)| !found.is_empty());
    Ok(page(
        "Search",
        CurrentPage::Search,
        &viewer,
        html! {
            h1 { "Search" }
            form.filter action="/search" role="search" {
                label { span { "Words or an id" } input type="search" name="q" value=(visible::line(&asked.q)) maxlength="100"; }
                button.button { "Search" }
            }
            div.found data-found {
                @if groups.is_empty() { p.empty { "Nothing found." } }
                @for (kind, all) in &groups {
                    section {
                        h2 { (kind) }
                        ul { @for one in all.iter().take(MAX_RESULTS_PER_KIND) {
                            li { a href=(one.link) { (visible::line(&one.title)) " " span { (visible::line(&one.about)) } } }
                        } }
                    }
                }
            }
        },
    ))
}

/// Finds a request or an incident by the beginning of its short or its full id.
async fn by_id(
    app: &App,
    who: &Principal,
    typed: &str,
    now: Timestamp,
) -> Result<Vec<SearchResult>, LedgerError> {
    let Some(beginning) = IdBeginning::parse(typed) else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for id in app.ledger.requests().beginning_with(&beginning).await? {
        if let Some(view) = app.view_for(who, id, now).await? {
            all.push(found(format!("/requests/{id}"), title(&view.request), "Request"));
        }
    }
    for id in app.ledger.incidents().beginning_with(&beginning).await? {
        if let Some((incident, _)) = app.incident_for(who, id, now).await? {
            all.push(found(format!("/incidents/{id}"), incident.group.to_string(), "Incident"));
        }
    }
    Ok(all)
}

async fn objects(
    app: &App,
    who: &Principal,
    text: &str,
    words: &SearchWords,
    now: Timestamp,
) -> Result<Vec<SearchResult>, LedgerError> {
    let clusters = app.clusters_for(who, now).listed.into_iter().filter(|name| words.fit(name));
    let clusters = clusters.map(|name| found(address::cluster(&name), name, "Cluster"));
    let objects = app.objects_for(who, find::filter_of(text, MAX_RESULTS_PER_KIND as u32), now).await?;
    Ok(clusters.chain(objects.into_iter().filter_map(object)).collect())
}

/// Returns the search result for an object, or `None` if the object has no page.
fn object(one: KnownObject) -> Option<SearchResult> {
    let link = match one.kind.as_str() {
        "Namespace" => address::namespace(&one.cluster, &one.name),
        _ => find::link(&one)?,
    };
    let place = one.namespace.map(|namespace| format!("{namespace}, ")).unwrap_or_default();
    Some(found(link, one.name, format!("{} in {place}{}", one.kind, one.cluster)))
}

async fn incidents(
    app: &App,
    who: &Principal,
    words: &SearchWords,
    now: Timestamp,
) -> Result<Vec<SearchResult>, LedgerError> {
    let filter = IncidentFilter { limit: MAX_SEARCHED_INCIDENTS, ..IncidentFilter::default() };
    let all = app.incidents_for(who, filter, now).await?;
    let ids = Vec::from_iter(all.iter().map(|(incident, _)| incident.id));
    let mut candidates = app.ledger.incidents().with_alert_words(&ids, &words.0).await?;
    candidates.truncate(2 * MAX_RESULTS_PER_KIND);
    let mut results = Vec::new();
    for (incident, _) in all {
        let state = if incident.end.is_some() { "ended" } else { "open" };
        let (title, about) = (incident.problem(), format!("{}, {state}", incident.group));
        let mut text = format!("{title} {about} {}", incident.alert_names());
        // Only what the reader sees on the card counts. Otherwise a hit would reveal a hidden text.
        if !words.fit(&text) && candidates.contains(&incident.id) {
            let card = Box::pin(cards::incident::incident(app, incident.id, false, now)).await?;
            if let Some(card) = card.and_then(|card| app.card_for_person(who, card, now)) {
                let values = card.fields.iter().map(|field| field.value.as_str());
                text = Vec::from_iter(values.chain(card.text.as_deref()).chain([text.as_str()])).join(" ");
            }
        }
        if words.fit(&text) {
            results.push(found(format!("/incidents/{}", incident.id), title, about));
        }
        if results.len() == MAX_RESULTS_PER_KIND {
            break;
        }
    }
    Ok(results)
}

async fn requests(
    app: &App,
    who: &Principal,
    text: &str,
    now: Timestamp,
) -> Result<Vec<SearchResult>, LedgerError> {
    // This search runs while a person types. The index knows only Latin letters and digits.
    let is_indexed = text.contains(|letter: char| letter.is_ascii_alphanumeric());
    let filter = RequestFilter {
        text: Some(text.into()),
        after: (!is_indexed).then(|| now - jiff::SignedDuration::from_hours(30 * 24)),
        limit: MAX_RESULTS_PER_KIND as u32,
        ..RequestFilter::default()
    };
    let all = app.requests_for(who, filter, now).await?.rows.into_iter();
    Ok(all.map(|one| found(format!("/requests/{}", one.id), title(&one), draw::place(&one))).collect())
}

/// Marks dry runs, because search results show no state.
fn title(request: &Request) -> String {
    let dry_run = if request.ask.dry_run { " (dry run)" } else { "" };
    format!("{}{dry_run}", draw::title(request))
}

fn commands(app: &App, words: &SearchWords) -> Vec<SearchResult> {
    let all = grammar::described(&app.grammar)
        .into_iter()
        .filter(|one| words.fit(&format!("{} {}", one.name, one.about)));
    all.map(|one| {
        let link = match grammar::fields(&app.grammar, &one.name) {
            Some(_) => format!("/commands/{}", one.name),
            None => format!("/help#{}", one.name),
        };
        found(link, one.name, one.about)
    })
    .collect()
}
