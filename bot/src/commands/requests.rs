//! The commands `requests`, `request <ID>` and `history <TARGET>`.

use super::grammar::{CLUSTER, OwnLine};
use super::line::{only_one, target};
use super::reply::{Caller, CommandResult, Reply, Stop};
use crate::access::{Guard, Page};
use crate::app::App;
use crate::cards::{Card, Table, Tone, draw};
use actions::policy::Access;
use ledger::{Person, Refusal, Request, RequestFilter, RequestId, RequestState};

/// Maximum number of requests in `history`.
const MAX_HISTORY_REQUESTS: u32 = 20;

pub async fn list(app: &App, caller: &Caller, line: &OwnLine) -> CommandResult {
    let filter = filter(&line.matches, &caller.who.person);
    let found = app.requests_for(&caller.who, filter, caller.now).await?;
    let none = "No requests found. `requests --all` also shows requests that have ended.";
    Ok(Reply::visible_to(app, caller, table(app, "Requests", &found, none).await?))
}

pub async fn show(app: &App, caller: &Caller, line: &OwnLine) -> CommandResult {
    let id = named(app, caller, line).await?;
    let view = app.view_for(&caller.who, id, caller.now).await?.ok_or(Refusal::NoSuchRequest)?;
    let labels = app.labels(&view.request.plan.target.cluster);
    Ok(Reply::public(draw::details(&view, &labels, caller.now)))
}

pub async fn history(app: &App, caller: &Caller, line: &OwnLine) -> CommandResult {
    let target = target(line)?;
    let access = Access::describe(&target);
    app.may_query(&caller.who, &access, caller.now)?;
    let filter = RequestFilter {
        targets: vec![target.key()],
        limit: MAX_HISTORY_REQUESTS,
        ..RequestFilter::default()
    };
    let found = app.requests_for(&caller.who, filter, caller.now).await?;
    let card =
        table(app, &format!("History of {target}"), &found, "There are no requests for this workload yet.")
            .await?;
    let guard = Guard::all([access.into(), card.guard.clone()]);
    Ok(Reply::visible_to(app, caller, Card { guard, ..card }))
}

/// Finds the request with the id `<ID>`. Stops with a card if the id is ambiguous, or if the caller
/// may read no such request.
pub async fn named(app: &App, caller: &Caller, line: &OwnLine) -> Result<RequestId, Stop> {
    let text = line.text("id").unwrap_or_default();
    let candidates = match text.parse::<RequestId>() {
        Ok(id) => vec![id],
        Err(_) => app.ledger.find_request(text).await?,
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
async fn table(app: &App, title: &str, page: &Page<Request>, none: &str) -> Result<Card, Stop> {
    let requests = page.rows.as_slice();
    let older = "Older requests are not shown. Use `requests` with `--state`, `--text` or `--limit`.";
    let mut people = Vec::new();
    for request in requests {
        people.push(app.with_approvers(&request.ask.person.0, request.id).await?);
    }
    let state = |request: &Request| match request.ask.not_before {
        Some(at) if request.state == RequestState::Approved => format!("starts {}", draw::time(at)),
        _ => request.state.word().to_string(),
    };
    let row = |(request, people): (&Request, String)| {
        vec![
            request.id.short(),
            draw::time(request.created_at),
            state(request),
            people,
            request.plan.target.cluster.clone(),
            request.plan.summary.clone(),
        ]
    };
    let header = ["id", "asked at", "state", "by", "cluster", "what"];
    let links = requests.iter().map(|request| format!("/requests/{}", request.id));
    Ok(match requests {
        [] => Card { text: Some(none.into()), ..Card::titled(Tone::Neutral, title) },
        some => Card {
            text: page.older.map(|_| older.into()),
            table: Table::new(&header, some.iter().zip(people).map(row), links),
            footer: Some("`request <ID>` shows details.".into()),
            link: Some("/requests".into()),
            guard: Guard::all(some.iter().map(Guard::request)),
            ..Card::titled(Tone::Neutral, format!("{title} ({})", some.len()))
        },
    })
}
