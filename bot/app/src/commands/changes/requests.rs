//! The commands `requests`, `request <ID>` and `history <TARGET>`.

use crate::App;
use crate::access::{Guard, Page};
use crate::cards::{Card, ListedRequest, Table, Tone, draw};
use crate::commands::grammar::{CLUSTER, OwnLine};
use crate::commands::line::{only_one, target};
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use actions::policy::Access;
use jiff::Timestamp;
use ledger::RequestFilter;
use model::{Person, Refusal, Request, RequestId, RequestState};

/// Maximum number of requests in `history`.
const MAX_HISTORY_REQUESTS: u32 = 20;
const MAX_HISTORY_VERSIONS: u32 = 100;

pub async fn list(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let filter = filter(&command.matches, &caller.who.person);
    let found = app.requests_for(&caller.who, filter, caller.now).await?;
    let none = "No requests found. `requests --all` also shows requests that have ended.";
    Ok(Reply::visible_to(app, caller, table(app, "Requests", found, none, caller.now).await?))
}

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let id = resolve_id(app, caller, command).await?;
    let view = app.view_for(&caller.who, id, caller.now).await?.ok_or(Refusal::NoSuchRequest)?;
    if let Some(room) = &caller.room {
        app.ledger.chat().unfold(id.0, room).await?;
    }
    Ok(Reply::public(crate::cards::request::details(app, &view, caller.now).await?))
}

pub async fn history(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let target = target(command)?;
    let access = Access::describe(&target);
    app.may_query(&caller.who, &access, caller.now)?;
    // Files, Helm and runbooks have other targets. The versions of the object name their requests.
    let versions =
        app.ledger.inventory().versions(&ledger::VersionFilter::of(&target, MAX_HISTORY_VERSIONS)).await?;
    let filter = RequestFilter {
        targets: vec![target.key()],
        also: versions.iter().filter_map(|version| version.request).collect(),
        limit: MAX_HISTORY_REQUESTS,
        ..RequestFilter::default()
    };
    let found = app.requests_for(&caller.who, filter, caller.now).await?;
    let none = "There are no requests for this workload yet.";
    let card = table(app, &format!("History of {target}"), found, none, caller.now).await?;
    let guard = Guard::all([access.into(), card.guard.clone()]);
    Ok(Reply::visible_to(app, caller, Card { guard, ..card }))
}

/// Finds the request with the id `<ID>`. Stops with a card if the id is ambiguous, or if the caller
/// may read no such request.
pub async fn resolve_id(app: &App, caller: &Caller, command: &OwnLine) -> Result<RequestId, Stop> {
    let text = command.text("id").unwrap_or_default();
    let candidates = match text.parse::<RequestId>() {
        Ok(id) => vec![id],
        Err(_) => app.ledger.requests().find_request(text).await?,
    };
    let mut found = Vec::new();
    for id in candidates {
        if app.view_for(&caller.who, id, caller.now).await?.is_some() {
            found.push(id);
        }
    }
    only_one(found, text, || Card {
        text: Some("`requests` lists open requests, `requests --all` all requests.".into()),
        ..Card::titled(Tone::Bad, format!("There is no request {text}"))
    })
}

fn filter(matches: &clap::ArgMatches, me: &Person) -> RequestFilter {
    let text = |id| matches.get_one::<String>(id).cloned();
    let mut states: Vec<RequestState> = matches
        .get_many::<String>("state")
        .into_iter()
        .flatten()
        .filter_map(|name| RequestState::named(name))
        .collect();
    if states.is_empty() && !matches.get_flag("all") {
        states = RequestState::OPEN.to_vec();
    }
    RequestFilter {
        states,
        cluster: text(CLUSTER),
        action: text("action"),
        person: text("by").map(|name| if name == "me" { me.clone() } else { Person(name) }),
        text: text("text"),
        limit: matches.get_one::<u32>("limit").copied().unwrap_or(MAX_HISTORY_REQUESTS),
        ..RequestFilter::default()
    }
}

/// Returns a card with a table of requests. `none` is the text for an empty list.
async fn table(
    app: &App,
    title: &str,
    page: Page<Request>,
    none: &str,
    now: Timestamp,
) -> Result<Card, Stop> {
    let older = "Older requests are not shown. Use `requests` with `--state`, `--text` or `--limit`.";
    let text = page.older.map(|_| Shown::own(older));
    let requests = ListedRequest::read_all(&app.ledger, page.rows, now).await?;
    let mut people = Vec::new();
    for ListedRequest { request, .. } in &requests {
        people.push(app.with_approvers(&request.ask.person.0, request.id).await?);
    }
    let row = |(listed, people): (&ListedRequest, String)| {
        let request = &listed.request;
        let starts = listed.starts().map(|at| format!(", starts {}", draw::time(at))).unwrap_or_default();
        vec![
            request.id.short(),
            draw::time(request.created_at),
            format!("{}{starts}", draw::lower(&listed.status)),
            people,
            request.plan.target.cluster.clone(),
            draw::namespace(request).unwrap_or_default().into(),
            draw::listed_title(request),
        ]
    };
    let header = ["id", "asked at", "state", "by", "cluster", "namespace", "what"];
    let links = requests.iter().map(|one| format!("/requests/{}", one.request.id));
    Ok(match requests.as_slice() {
        [] => Card { text: Some(Shown::own(none)), ..Card::titled(Tone::Neutral, title) },
        some => Card {
            text,
            table: Table::new(&header, some.iter().zip(people).map(row), links),
            footer: Some("`request <ID>` shows details.".into()),
            link: Some("/requests".into()),
            guard: Guard::all(some.iter().map(|one| Guard::request(&one.request))),
            ..Card::titled(Tone::Neutral, format!("{title} ({})", some.len()))
        },
    })
}
