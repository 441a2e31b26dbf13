//! The list of requests, and the page of a request.

use super::download::{self, Download, FileFormat};
use crate::console::auth::viewer::{Viewer, in_page_queue};
use crate::console::chat::rooms::card_with_room;
use crate::console::draw::card::{ButtonFields, CardPage};
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::draw::request as drawn;
use crate::console::problem::ErrorPage;
use crate::console::zone;
use app::cards::draw::{state_words, value_to_approve};
use app::cards::request::{request_with_warnings, warn_of_takeover};
use app::cards::{Button, ButtonStyle, Card, CardField, Code, ListedRequest, visible};
use app::commands::suggest::nearest::without_refused;
use app::shown::Shown;
use app::timeline::TimelineSubject;
use app::{App, address};
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Redirect, Response};
use heal::react::incident_of;
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use ledger::{EntryFilter, IncidentFilter, LedgerError, RequestFilter, RequestView};
use maud::{Html, html};
use model::incident::Incident;
use model::{Person, Request, RequestId, RequestState, SubjectId};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;

/// Number of requests per page.
const PAGE: u32 = 30;
/// Maximum number of audit log entries on the page of a request.
const ENTRIES: u32 = 200;
const NEWEST_STEPS: usize = 20;

/// The filter of the list. Empty fields match all requests.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct RequestsPageQuery {
    #[serde(default)]
    state: String,
    #[serde(default)]
    cluster: String,
    #[serde(default)]
    person: String,
    #[serde(default)]
    action: String,
    #[serde(default)]
    text: String,
    #[serde(default)]
    workload: String,
    #[serde(default)]
    approver: String,
    /// The first and the last day of the selected period, such as `2026-12-24`.
    #[serde(default)]
    from: String,
    #[serde(default)]
    until: String,
    before: Option<i64>,
    format: Option<FileFormat>,
}

impl RequestsPageQuery {
    fn is_empty(&self) -> bool {
        self.address("").ends_with('?') && self.before.is_none()
    }

    fn states(&self) -> Vec<RequestState> {
        match self.state.as_str() {
            "open" => RequestState::OPEN.to_vec(),
            one => RequestState::named(one).into_iter().collect(),
        }
    }

    fn filter(&self, zone: &TimeZone) -> Result<RequestFilter, ErrorPage> {
        let [since, until] = period(&self.from, &self.until, zone)?;
        let given = |text: &str| Some(text.trim().to_string()).filter(|text| !text.is_empty());
        let before = self.before.and_then(|micros| Timestamp::from_microsecond(micros).ok());
        Ok(RequestFilter {
            states: self.states(),
            cluster: given(&self.cluster),
            person: given(&self.person).map(Person),
            action: given(&self.action),
            text: given(&self.text),
            workload: given(&self.workload),
            approver: given(&self.approver).map(Person),
            after: since.and_then(|since| since.checked_sub(jiff::SignedDuration::from_micros(1)).ok()),
            // Prefer the paging cursor `before`, which is never later than the end of the selected
            // period.
            before: before.or(until),
            limit: PAGE,
            ..RequestFilter::default()
        })
    }

    /// Returns the URL of the list. For a later page, `before` is the creation time of the last request
    /// in microseconds.
    fn address(&self, before: &str) -> String {
        let before = before.to_string();
        let RequestsPageQuery {
            state, cluster, person, action, text, workload, approver, from, until, ..
        } = self;
        let pairs = [
            ("state", state),
            ("cluster", cluster),
            ("person", person),
            ("action", action),
            ("text", text),
            ("workload", workload),
            ("approver", approver),
            ("from", from),
            ("until", until),
            ("before", &before),
        ];
        format!("/requests?{}", address::query(pairs.map(|(name, value)| (name, value.as_str()))))
    }
}

pub(crate) fn end_of_day(date: &str, zone: TimeZone) -> Option<Timestamp> {
    let next: Date = date.parse::<Date>().ok()?.tomorrow().ok()?;
    Some(next.to_zoned(zone).ok()?.timestamp())
}

/// Returns the start of the first day and the end of the last one. Either can be empty.
pub(super) fn period(from: &str, until: &str, zone: &TimeZone) -> Result<[Option<Timestamp>; 2], ErrorPage> {
    let start =
        from.parse::<Date>().and_then(|day| day.to_zoned(zone.clone())).ok().map(|day| day.timestamp());
    let end = end_of_day(until, zone.clone());
    if start.is_none() && !from.is_empty() || end.is_none() && !until.is_empty() {
        return Err(ErrorPage::Bad("Write a day as 2026-12-24.".into()));
    }
    Ok([start, end])
}

/// Handles `GET /requests`.
pub(crate) async fn list(
    State(app): State<App>,
    viewer: Viewer,
    Query(asked): Query<RequestsPageQuery>,
    headers: HeaderMap,
) -> Result<Response, ErrorPage> {
    let filter_by = asked.filter(&zone::of(&headers))?;
    if let Some(format) = asked.format {
        return Box::pin(file(&app, &viewer, filter_by, format)).await;
    }
    let now = app.now();
    let found = app.requests_for(&viewer.who(), filter_by, now).await?;
    let ids = Vec::from_iter(found.rows.iter().map(|request| request.id));
    let approvers = app.ledger.requests().approvers(&ids).await?;
    let is_search =
        [&asked.text, &asked.workload, &asked.approver].iter().any(|text| !text.trim().is_empty());
    let rows = ListedRequest::read_all(&app.ledger, found.rows, now).await?;
    let production: BTreeSet<String> =
        app.clusters.all().iter().filter(|c| c.is_production()).map(|c| c.name().to_string()).collect();
    Ok(page(
        "Requests",
        CurrentPage::Requests,
        &viewer,
        html! {
            h1 { "Requests" }
            (filter(&app, &viewer, &asked))
            // Do not repeat a search, because it can read all requests.
            div id="live" data-refresh=[(!is_search).then_some(5)] {
                @if rows.is_empty() {
                    p.empty { @if asked.is_empty() { "No requests yet." } @else { "No requests match." } }
                }
                ol.requests {
                    @for one in &rows {
                        @let approved = approvers.get(&one.request.id).map(Vec::as_slice).unwrap_or_default();
                        (drawn::row(one, production.contains(&one.request.plan.target.cluster), approved))
                    }
                }
            }
            nav.pages aria-label="pages" {
                @if asked.before.is_some() { a href="/requests" { "Newest" } }
                @if let Some(before) = found.older { a href=(asked.address(&before.to_string())) rel="next" { "Older" } }
            }
            (download::links(&asked.address("")))
        },
    ).into_response())
}

async fn file(
    app: &App,
    viewer: &Viewer,
    mut filter: RequestFilter,
    format: FileFormat,
) -> Result<Response, ErrorPage> {
    let columns = [
        "id",
        "time",
        "person",
        "cluster",
        "namespace",
        "kind",
        "name",
        "command",
        "summary",
        "reason",
        "ticket",
        "approvers",
        "break_glass",
        "state",
        "note",
    ];
    let (mut file, who, now) = (Download::new("requests", columns), viewer.who(), app.now());
    filter.limit = download::BATCH;
    loop {
        let found = app.requests_for(&who, filter.clone(), now).await?;
        let ids = Vec::from_iter(found.rows.iter().map(|request| request.id));
        let approvers = app.ledger.requests().approvers(&ids).await?;
        for Request { id, created_at, ask, plan, state, note, .. } in &found.rows {
            let target = &plan.target;
            file.push([
                json!(id),
                json!(created_at),
                json!(ask.person),
                json!(target.cluster),
                json!(target.namespace),
                json!(target.kind),
                json!(target.name),
                json!(ask.line),
                json!(plan.summary),
                json!(ask.why),
                json!(ask.ticket),
                json!(approvers.get(id).cloned().unwrap_or_default()),
                json!(ask.break_glass),
                json!(state.as_str()),
                json!(note),
            ])?;
        }
        filter.before = found.older.and_then(|micros| Timestamp::from_microsecond(micros).ok());
        if filter.before.is_none() {
            return Ok(file.respond(format));
        }
    }
}

/// Draws a selection field of a filter. `choices` contains pairs of value and label.
pub(crate) fn choice(label: &str, name: &str, now: &str, choices: Vec<(String, String)>) -> Html {
    html! {
        label { span { (label) }
            select name=(name) {
                option value="" { "Any" }
                @for (value, words) in &choices { option value=(value) selected[value == now] { (words) } }
            }
        }
    }
}

fn filter(app: &App, viewer: &Viewer, asked: &RequestsPageQuery) -> Html {
    let same = |names: Vec<String>| names.into_iter().map(|name| (name.clone(), name)).collect();
    let mut states = vec![("open".to_string(), "Open".to_string())];
    states.extend(RequestState::ALL.map(|state| (state.as_str().to_string(), state_words(state))));
    let people: Vec<String> =
        app.policy.current().people().into_iter().map(|(person, _, _)| person.0).collect();
    let names = app.catalogue.actions().iter().map(|action| action.name().to_string()).collect();
    html! {
        form.filter method="get" action="/requests" role="search" {
            (choice("State", "state", &asked.state, states))
            (choice("Cluster", "cluster", &asked.cluster, same(app.clusters_for(&viewer.who(), app.now()).listed)))
            (choice("Person", "person", &asked.person, same(people.clone())))
            (choice("Approver", "approver", &asked.approver, same(people)))
            (choice("Action", "action", &asked.action, same(names)))
            label { span { "Workload" } input name="workload" value=(visible::line(&asked.workload)) placeholder="checkout" maxlength="253"; }
            label { span { "Text" } input type="search" name="text" value=(asked.text) maxlength="200"; }
            label { span { "From" } input type="date" name="from" value=(visible::line(&asked.from)); }
            label { span { "Until" } input type="date" name="until" value=(visible::line(&asked.until)); }
            button.button { "Filter" }
        }
    }
}

/// Handles `GET /requests/{id}`, with a complete or a short id.
pub(crate) async fn one(
    State(app): State<App>,
    viewer: Viewer,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    if let Ok(id) = id.parse::<RequestId>() {
        return Ok(draw(&app, &viewer, id, None).await?.into_response());
    }
    let short = id.len() == 8 && id.bytes().all(|b| b.is_ascii_hexdigit());
    let found = if short { app.ledger.requests().find_request(&id).await? } else { Vec::new() };
    for full in found {
        if app.view_for(&viewer.who(), full, app.now()).await?.is_some() {
            return Ok(Redirect::to(&format!("/requests/{full}")).into_response());
        }
    }
    Err(NO_SUCH)
}

pub(crate) const NO_SUCH: ErrorPage = ErrorPage::NotFound("This request does not exist.");

/// Draws the page of a request. `told` is the answer to the reader's last click.
pub(crate) async fn draw(
    app: &App,
    viewer: &Viewer,
    id: RequestId,
    told: Option<&(SubjectId, Card)>,
) -> Result<Html, ErrorPage> {
    // Take the time before reading, so that live updates include changes during the read.
    let since = app.now();
    let main = live(app, viewer, id, told).await?.ok_or(NO_SUCH)?;
    Ok(page(
        &format!("Request {}", id.short()),
        CurrentPage::Requests,
        viewer,
        html! {
            h1 { "Request " code { (id.short()) } }
            div data-events={ "/events?request=" (id) } data-since=(since.as_microsecond()) { (main) }
        },
    ))
}

/// Draws the part of the page that live updates replace.
pub(crate) async fn live(
    app: &App,
    viewer: &Viewer,
    id: RequestId,
    told: Option<&(SubjectId, Card)>,
) -> Result<Option<Html>, LedgerError> {
    in_page_queue(&viewer.who(), Box::pin(read_and_draw(app, viewer, id, told))).await
}

async fn read_and_draw(
    app: &App,
    viewer: &Viewer,
    id: RequestId,
    told: Option<&(SubjectId, Card)>,
) -> Result<Option<Html>, LedgerError> {
    let now = app.now();
    let view = app.view_for(&viewer.who(), id, now).await?;
    let Some(view) = view else { return Ok(None) };
    let filter = EntryFilter { request: Some(id), limit: ENTRIES, ..EntryFilter::default() };
    let mut entries = app.ledger.audit().entries(&filter).await?;
    // The steps of a standing plan must not push out the entries about its approval.
    if !view.request.plan.flow.standing.is_empty() && entries.len() == ENTRIES as usize {
        entries.truncate(NEWEST_STEPS);
        let before = entries.last().map(|entry| entry.id);
        let until = Some(view.request.updated_at + jiff::SignedDuration::from_secs(1));
        entries.extend(app.ledger.audit().entries(&EntryFilter { before, until, ..filter }).await?);
    }
    let given_up = app.ledger.chat().abandoned_deliveries(id).await?;
    let Some((card, clicks)) = readable_card(app, viewer, &view, now).await? else { return Ok(None) };
    let telemetry = &app.config.telemetry;
    Ok(Some(drawn::request(&view, &card, &entries, &given_up, &clicks, told, telemetry)))
}

/// Returns the card of a request as the viewer may read it, and the values for its buttons.
pub(crate) async fn readable_card(
    app: &App,
    viewer: &Viewer,
    view: &RequestView,
    now: Timestamp,
) -> Result<Option<(Card, ButtonFields)>, LedgerError> {
    let card = request_with_warnings(app, view, now).await;
    let Some(card) = app.card_for_person(&viewer.who(), card, now) else { return Ok(None) };
    let card = without_refused(app, &viewer.actor, &viewer.who(), card, now);
    let (mut card, room) = card_with_room(app, viewer, card, view.request.ask.room.as_ref());
    // Show the whole value, because a card cuts off long texts.
    card.code = value_to_approve(view).map(Code::plain).or(card.code);
    if let Some(incident) = open_incident(app, viewer, &view.request, now).await? {
        warn_of_takeover(&mut card, &view.request, &incident);
        card.fields.insert(0, CardField::new("Open incident", Shown::own(incident.problem())));
        let link = Some(format!("/incidents/{}", incident.id));
        card.buttons.push(Button { link, ..Button::new("open", "Show incident", ButtonStyle::Plain) });
    }
    let clicks = ButtonFields { csrf: viewer.csrf.clone(), room, page: CardPage::Request };
    Ok(Some((card, clicks)))
}

/// Returns the open incident of a request's target, if the viewer may read it and it began before
/// the request ended. Returns `None` for requests of healing rules, whose page already names their
/// incident.
async fn open_incident(
    app: &App,
    viewer: &Viewer,
    request: &Request,
    now: Timestamp,
) -> Result<Option<Incident>, LedgerError> {
    let subject = TimelineSubject::of(&request.plan.target);
    if subject.object.is_none() || incident_of(request).is_some() {
        return Ok(None);
    }
    let filter = IncidentFilter { open: true, ..subject.incident_filter(1) };
    let found = app.incidents_for(&viewer.who(), filter, now).await?.pop().map(|(incident, _)| incident);
    Ok(found.filter(|incident| !request.state.is_final() || incident.times.began <= request.updated_at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_requests_are_those_that_have_not_ended() {
        let asked = RequestsPageQuery { state: "open".into(), ..RequestsPageQuery::default() };
        assert_eq!(asked.states().len(), 4);
        assert_eq!(
            RequestsPageQuery { state: "rolled_back".into(), ..RequestsPageQuery::default() }.states(),
            [RequestState::RolledBack]
        );
        assert!(
            RequestsPageQuery { state: "nonsense".into(), ..RequestsPageQuery::default() }
                .states()
                .is_empty()
        );
    }

    #[test]
    fn a_day_ends_in_the_time_zone_of_the_reader() {
        let zone = || TimeZone::fixed(jiff::tz::offset(2));
        assert_eq!(end_of_day("2026-12-24", zone()), "2026-12-24T22:00:00Z".parse().ok());
        assert_eq!(end_of_day("soon", zone()), None);
    }

    #[test]
    fn the_next_page_has_the_same_filter() {
        let asked = RequestsPageQuery {
            text: "50 % & more".into(),
            cluster: "prod-eu".into(),
            ..RequestsPageQuery::default()
        };
        let older = asked.address("7");
        assert_eq!(older, "/requests?cluster=prod-eu&text=50+%25+%26+more&before=7");
    }
}
