//! The page `/audit`: entries of the audit log, newest first.

use super::download::{self, Download, FileFormat};
use super::requests::{choice, period};
use crate::console::auth::viewer::Viewer;
use crate::console::draw::entry::{reason, sentence};
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::draw::request::{entries, incident_of_entry};
use crate::console::problem::ErrorPage;
use crate::console::zone;
use actions::policy::Principal;
use app::cards::visible;
use app::commands::people::identities;
use app::{App, address};
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use jiff::Timestamp;
use ledger::{Entry, EntryFilter, RequestFilter};
use maud::html;
use model::incident::{Group, Incident};
use model::{Person, Request, RequestId, Target};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Number of entries per page.
const PAGE: u32 = 50;

/// The filter of the page. Empty fields match all entries.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct AuditPageQuery {
    #[serde(default)]
    person: String,
    #[serde(default)]
    cluster: String,
    #[serde(default)]
    workload: String,
    #[serde(default)]
    approver: String,
    #[serde(default)]
    text: String,
    /// Not empty if the page also lists the runner's routine steps.
    #[serde(default)]
    steps: String,
    /// The first and the last day of the selected period, such as `2026-12-24`.
    #[serde(default)]
    from: String,
    #[serde(default)]
    until: String,
    #[serde(default)]
    actor: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    request: String,
    before: Option<i64>,
    format: Option<FileFormat>,
}

pub(crate) async fn list(
    State(app): State<App>,
    viewer: Viewer,
    Query(asked): Query<AuditPageQuery>,
    headers: HeaderMap,
) -> Result<Response, ErrorPage> {
    let given = |text: &str| Some(text.trim().to_string()).filter(|text| !text.is_empty());
    let (who, now) = (viewer.who(), app.now());
    let request = match asked.request.trim() {
        "" => None,
        id => Some(full_id(&app, &who, id, now).await?),
    };
    let [since, until] = period(&asked.from, &asked.until, &zone::of(&headers))?;
    let filter = EntryFilter {
        request,
        actors: identities(&app, &asked.person).await?,
        cluster: given(&asked.cluster),
        workload: given(&asked.workload),
        approver: given(&asked.approver).map(Person),
        text: given(&asked.text),
        without_steps: asked.format.is_none() && asked.steps.is_empty() && given(&asked.kind).is_none(),
        since,
        until,
        actor: given(&asked.actor),
        kind: given(&asked.kind),
        before: asked.before,
        limit: PAGE,
    };
    if let Some(format) = asked.format {
        return Box::pin(file(&app, &who, filter, format)).await;
    }
    // These filters have no index, so a search can read the whole log. Do not repeat it.
    let is_search = request.is_none()
        && fields(&asked).iter().any(|(name, text)| *name != "steps" && given(text).is_some());
    let found = app.entries_for(&who, filter, now).await?;
    let (requests, incidents) = subjects(&app, &who, &found.rows, now).await?;
    let replaced = app.ledger.audit().replaced_plans(&found.rows).await?;
    // The number of the newest entry reveals activity in all clusters, so show it only to people
    // who may read all clusters.
    let head = if app.may_read_everything(&who, now) { app.ledger.audit().head().await? } else { None };
    let older = found.older.map(|before| list_address(&asked, &before.to_string()));
    let policy = app.policy.current();
    let people = policy.people().into_iter().filter(|(person, ..)| !policy.is_machine(person));
    let people: Vec<_> = people.map(|(person, ..)| (person.0.clone(), person.0)).collect();
    let clusters = app.clusters_for(&who, now).listed.into_iter().map(|name| (name.clone(), name)).collect();
    Ok(page(
        "Audit",
        CurrentPage::Audit,
        &viewer,
        html! {
            h1 { "Audit log" }
            div.head {
                @if let Some(head) = &head {
                    span { "Sealed up to entry " strong { "#" (head.seq) } }
                    span { "Hash " code.id data-copy data-head { (head.hash) } }
                }
                span.small { "Verify with " code { "petrel audit verify" } }
            }
            form.filter method="get" action="/audit" role="search" {
                (choice("Person", "person", &asked.person, people.clone()))
                (choice("Approver", "approver", &asked.approver, people))
                (choice("Cluster of the request", "cluster", &asked.cluster, clusters))
                label { span { "Workload" } input name="workload" value=(visible::line(&asked.workload)) placeholder="checkout" maxlength="253"; }
                label { span { "Text" } input type="search" name="text" value=(visible::line(&asked.text)) maxlength="200"; }
                label { span { "From" } input type="date" name="from" value=(visible::line(&asked.from)); }
                label { span { "Until" } input type="date" name="until" value=(visible::line(&asked.until)); }
                label { span { "Identity" } input name="actor" value=(asked.actor) placeholder="console:ann" maxlength="200"; }
                label { span { "Event" } input name="kind" value=(asked.kind) placeholder="vote." maxlength="100"; }
                label { span { "Request" } input name="request" value=(asked.request) placeholder="1f3c9a2b" maxlength="36"; }
                label { span { "Steps of runs" }
                    select name="steps" {
                        option value="" { "Only failed ones" }
                        option value="all" selected[!asked.steps.is_empty()] { "All" }
                    }
                }
                button.button { "Filter" }
            }
            div id="live" data-refresh=[(!is_search).then_some(5)] { (entries(&found.rows, &requests, &replaced, &incidents)) }
            nav.pages aria-label="pages" {
                @if asked.before.is_some() { a href="/audit" { "Newest" } }
                @if let Some(older) = &older { a href=(older) rel="next" { "Older" } }
            }
            (download::links(&list_address(&asked, "")))
        },
    ).into_response())
}

/// Returns the requests and the incidents that entries are about, as far as `who` may see them.
async fn subjects(
    app: &App,
    who: &Principal,
    entries: &[Entry],
    now: Timestamp,
) -> Result<(Vec<Request>, Vec<Incident>), ErrorPage> {
    let ids = Some(entries.iter().filter_map(|entry| entry.request).collect());
    let about = RequestFilter { ids, limit: download::BATCH, ..RequestFilter::default() };
    let requests = app.requests_for(who, about, now).await?.rows;
    let mut incidents = Vec::new();
    let incident_ids: BTreeSet<_> = entries.iter().filter_map(incident_of_entry).collect();
    for id in incident_ids {
        incidents.extend(app.incident_for(who, id, now).await?.map(|(incident, _)| incident));
    }
    Ok((requests, incidents))
}

/// Returns the cluster, the namespace and the object that an entry is about.
fn place(entry: &Entry, requests: &[Request], incidents: &[Incident]) -> [Value; 3] {
    if let Some(request) = requests.iter().find(|request| Some(request.id) == entry.request) {
        let Target { cluster, namespace, kind, name, .. } = &request.plan.target;
        return [json!(cluster), json!(namespace), json!(format!("{kind}/{name}"))];
    }
    let id = incident_of_entry(entry);
    let Some(Incident { group, .. }) = incidents.iter().find(|incident| Some(incident.id) == id) else {
        return [const { Value::Null }; 3];
    };
    let object = match group {
        Group::Workload { workload, .. } => Some(format!("{}/{}", workload.kind, workload.name)),
        Group::Object { object, .. } => Some(format!("{}/{}", object.kind, object.name)),
        Group::Node { node, .. } => Some(format!("Node/{node}")),
        Group::Name { .. } => None,
    };
    [json!(group.cluster()), json!(group.namespace()), json!(object)]
}

async fn file(
    app: &App,
    who: &Principal,
    mut filter: EntryFilter,
    format: FileFormat,
) -> Result<Response, ErrorPage> {
    let columns = [
        "number",
        "time",
        "event",
        "identity",
        "request",
        "description",
        "reason",
        "details",
        "cluster",
        "namespace",
        "workload",
    ];
    let (mut file, now) = (Download::new("audit", columns), app.now());
    filter.limit = download::BATCH;
    loop {
        let found = app.entries_for(who, filter.clone(), now).await?;
        let (requests, incidents) = subjects(app, who, &found.rows, now).await?;
        for entry in &found.rows {
            let said = sentence(entry, entry.body["summary"].as_str());
            let [cluster, namespace, workload] = place(entry, &requests, &incidents);
            file.push([
                json!(entry.seq),
                json!(entry.at),
                json!(entry.kind),
                json!(entry.actor),
                json!(entry.request),
                json!(said),
                json!(reason(entry)),
                entry.body.clone(),
                cluster,
                namespace,
                workload,
            ])?;
        }
        filter.before = found.older;
        if filter.before.is_none() {
            return Ok(file.respond(format));
        }
    }
}

fn fields(asked: &AuditPageQuery) -> [(&'static str, &str); 11] {
    let AuditPageQuery {
        person,
        cluster,
        workload,
        approver,
        text,
        steps,
        from,
        until,
        actor,
        kind,
        request,
        ..
    } = asked;
    [
        ("person", person),
        ("cluster", cluster),
        ("workload", workload),
        ("approver", approver),
        ("text", text),
        ("steps", steps),
        ("from", from),
        ("until", until),
        ("actor", actor),
        ("kind", kind),
        ("request", request),
    ]
    .map(|(name, value)| (name, value.as_str()))
}

/// Returns the path of the page with the same filter and the entries before `before`.
fn list_address(asked: &AuditPageQuery, before: &str) -> String {
    format!("/audit?{}", address::query(fields(asked).into_iter().chain([("before", before)])))
}

async fn full_id(app: &App, who: &Principal, id: &str, now: Timestamp) -> Result<RequestId, ErrorPage> {
    let named = match id.parse::<RequestId>() {
        Ok(id) => vec![id],
        Err(_) if id.len() == 8 && id.bytes().all(|b| b.is_ascii_hexdigit()) => {
            app.ledger.requests().find_request(id).await?
        }
        Err(_) => Vec::new(),
    };
    for id in named {
        if app.view_for(who, id, now).await?.is_some() {
            return Ok(id);
        }
    }
    Err(ErrorPage::NotFound("This request does not exist."))
}
