//! Answers a typed command from any interface.

use super::{
    calendar, clusters, cost, decide, drift, find,
    grammar::{
        AskLine, OwnCommand, OwnLine, ParsedCommand, QueryLine, attached, command_help, ignored, parse,
        send_instead,
    },
    incidents, inspect,
    line::{access_of, ask_from_person, command_in, context, not_here},
    nearest::{is_missing, locate, suggest, suggest_namespace, with_reasons},
    objectives, on_call, patterns, people, pull_request, releases,
    reply::{Caller, CommandResult, Reply, Stop},
    requests, stats, timeline, versions, volumes, waiting, why,
};
use crate::{
    access::{Guard, guard},
    app::App,
    cards::{Button, ButtonStyle, Card, ClusterBadge, Tone, code_span, draw, literal, picture, request},
};
use actions::{
    cluster::ClusterError,
    gate::SubmitOutcome,
    identity,
    policy::Access,
    query::{Answer, QueryError},
    secret::hide_typed,
    trace,
};
use futures::future::BoxFuture;
use jiff::Timestamp;
use ledger::{
    Actor, Ask, LedgerError, Refusal, Request, RequestId, RequestOrigin, RoomId, RunChoice, Target, Verdict,
};
use serde_json::json;
use std::time::{Duration, Instant};
use tracing::{Instrument, debug_span};

/// Maximum duration of a query. After this time, the answer reports the timeout.
const QUERY_DEADLINE: Duration = Duration::from_secs(30);

/// Parses and executes a command. `id` becomes the id of the trace and of a new request. The future
/// is boxed, because it is large.
pub fn answer_line<'a>(
    app: &'a App,
    id: RequestId,
    actor: &'a Actor,
    room: Option<&'a RoomId>,
    key: &'a str,
    text: &'a str,
    now: Timestamp,
) -> BoxFuture<'a, Result<Reply, LedgerError>> {
    let span = trace::part_of(id, debug_span!("answer"));
    Box::pin(async move {
        let reply = answer(app, id, actor, room, key, text, now).instrument(span).await?;
        let name = match &reply {
            Reply::Request(request) if request.id == id => &request.plan.action,
            _ => "command",
        };
        trace::begin(id, name, actor.kind(), now);
        Ok(reply)
    })
}

/// Plans a dry run without a room, so that no room shows its card. `command` is the parsed
/// form of `text`.
pub fn preview<'a>(
    app: &'a App,
    actor: &'a Actor,
    command: AskLine,
    text: &'a str,
    now: Timestamp,
) -> BoxFuture<'a, Result<Reply, LedgerError>> {
    Box::pin(async move {
        let (typed, file) = attached(text);
        let Some(who) = app.gate.admit(actor, None, typed, now).await? else {
            return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
        };
        let (id, action) = (RequestId::new(), command.action);
        let caller = Caller { actor: actor.clone(), who, room: None, key: format!("{actor}:{id}"), now };
        let reply = submit_change(app, id, &caller, command, typed, file.is_some()).await?;
        trace::begin(id, action, actor.kind(), now);
        Ok(reply)
    })
}

/// Parses and executes a command. Refuses people who are not in the policy file before parsing
/// their text. The only exception is a code for `people link`.
async fn answer(
    app: &App,
    id: RequestId,
    actor: &Actor,
    room: Option<&RoomId>,
    key: &str,
    text: &str,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let text = command_in(text, room);
    people::invalidate_codes(app, actor, attached(text).0, now).await?;
    let code = people::typed_code(text);
    if let Some(code) = code
        && app.gate.who(actor).await?.is_none()
    {
        return people::redeem(app, actor, code).await;
    }
    // Rewrite the text as `people link <CODE>`, so that the code is invalidated even if the command
    // was mistyped.
    let corrected = code.map(|code| format!("people link {code}"));
    let text = corrected.as_deref().unwrap_or(text);
    // Log and store the command without its attached file, which only the parser needs.
    let (typed, file) = attached(text);
    let Some(who) = app.gate.admit(actor, room, typed, now).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
    };
    let caller = Caller { actor: actor.clone(), who, room: room.cloned(), key: key.to_string(), now };
    let clusters = app.clusters_for(&caller.who, now);
    let context = context(app, room, &clusters);
    let command = match debug_span!("parse").in_scope(|| parse(text, &context)) {
        Ok(command) => command,
        // Do not offer the corrected command as a button, because a button cannot send the file.
        Err(card) if file.is_some() => return Ok(Reply::PrivateError(card)),
        Err(card) => {
            if let Some(text) = waiting::with_ids(app, &caller, typed).await? {
                return Ok(Reply::private_error(Card { text: Some(text), ..*card }));
            }
            let card = locate(app, &caller.who, typed, *card, &context, now).await;
            return Ok(Reply::private_error(with_reasons(app, &caller, card)));
        }
    };
    if let Some(settings) = room.and_then(|room| app.config.room(room))
        && let Some(refused) = not_here(settings, &command)
    {
        return Ok(Reply::private(refused));
    }
    match command {
        ParsedCommand::Ask(command) => submit_change(app, id, &caller, command, typed, file.is_some()).await,
        ParsedCommand::Query(command) => {
            let mut reply = run_query(app, &caller, command).await?;
            if let (Reply::Public(card), Some(note)) = (&mut reply, ignored(typed)) {
                card.prepend_text(note);
            }
            Ok(reply)
        }
        ParsedCommand::Own(command) => run_built_in(app, &caller, command).await,
    }
}

async fn run_built_in(app: &App, caller: &Caller, command: OwnLine) -> Result<Reply, LedgerError> {
    let started = Instant::now();
    let reply = match dispatch(app, caller, &command).await {
        Ok(reply) | Err(Stop::Reply(reply)) => reply,
        Err(Stop::Ledger(error)) => return Err(error),
    };
    if command.kind.reads() {
        record_query(
            app,
            caller,
            "query.answered",
            &hide_typed(&command.canonical),
            command.scope(),
            started,
        )
        .await?;
    }
    Ok(reply)
}

async fn dispatch(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    match command.kind {
        OwnCommand::Clusters => clusters::list(app, caller).await,
        OwnCommand::Find => find::find(app, caller, command).await,
        OwnCommand::Owner => find::owner(app, caller, command).await,
        OwnCommand::Volumes => volumes::list(app, caller, command).await,
        OwnCommand::Cost => cost::show(app, caller, command).await,
        OwnCommand::Requests => requests::list(app, caller, command).await,
        OwnCommand::Request => requests::show(app, caller, command).await,
        OwnCommand::History => requests::history(app, caller, command).await,
        OwnCommand::Inspect => inspect::inspect(app, caller, command).await,
        OwnCommand::InspectAccept => inspect::accept_finding(app, caller, command).await,
        OwnCommand::Timeline => timeline::show(app, caller, command).await,
        OwnCommand::Calendar => calendar::show(app, caller, command).await,
        OwnCommand::Versions => versions::show(app, caller, command).await,
        OwnCommand::Drift => drift::list(app, caller, command).await,
        OwnCommand::DriftAccept => drift::typed_accept(app, caller, command).await,
        OwnCommand::Objectives => objectives::list(app, caller, command).await,
        OwnCommand::Patterns => patterns::list(app, caller, command).await,
        OwnCommand::Releases => releases::list(app, caller, command).await,
        OwnCommand::Release => releases::show(app, caller, command).await,
        OwnCommand::Approve => decide::typed_vote(app, caller, command, Verdict::Approve).await,
        OwnCommand::Deny => decide::typed_vote(app, caller, command, Verdict::Deny).await,
        OwnCommand::Cancel | OwnCommand::EndEarly => decide::typed_cancel(app, caller, command).await,
        OwnCommand::PullRequest => pull_request::typed(app, caller, command).await,
        OwnCommand::Retry => decide::typed_answer(app, caller, command, RunChoice::Retry).await,
        OwnCommand::Skip => decide::typed_answer(app, caller, command, RunChoice::Skip).await,
        OwnCommand::Undo => decide::typed_answer(app, caller, command, RunChoice::Undo).await,
        OwnCommand::Waiting => waiting::list(app, caller).await,
        OwnCommand::Incidents => incidents::list(app, caller, command).await,
        OwnCommand::Incident => incidents::show(app, caller, command).await,
        OwnCommand::Why => why::investigate(app, caller, command).await,
        OwnCommand::Take => incidents::take(app, caller, command).await,
        OwnCommand::Silence => incidents::silence(app, caller, command).await,
        OwnCommand::Maintenance => calendar::maintenance(app, caller, command).await,
        OwnCommand::Unblock => incidents::unblock(app, caller, command).await,
        OwnCommand::Stats => stats::show(app, caller, command).await,
        OwnCommand::OnCall => Ok(on_call::show(app, caller.now).await),
        OwnCommand::WhoAmI => Ok(people::whoami(app, caller)),
        OwnCommand::People => people::people(app, caller, command).await,
        OwnCommand::Help => Ok(Reply::private(command_help(command.text("command")))),
    }
}

async fn submit_change(
    app: &App,
    id: RequestId,
    caller: &Caller,
    command: AskLine,
    typed: &str,
    has_file: bool,
) -> Result<Reply, LedgerError> {
    let canonical = hide_typed(&command.canonical);
    // Do not suggest a command that has a secret: the suggestion would contain only a placeholder.
    let has_secret = canonical != command.canonical;
    let target = command.target.clone();
    let needs = guard::no_plan(command.action, &target);
    let ask = match ask_from_person(&app.policy.current(), caller, command, typed) {
        Ok(ask) => ask,
        Err(refusal) => return Ok(Reply::Refused(refusal)),
    };
    if let Err(why) = app.config.callbacks.check(&ask) {
        return Ok(Reply::private_error(Card::titled(Tone::Bad, why)));
    }
    let submitted = app.gate.submit(ask.clone(), &RequestOrigin::Command(id), caller.now).await?;
    // The gate has reported a missing `--why` without checking that the target exists. If the
    // target is missing too, report that first.
    if matches!(submitted, SubmitOutcome::Refused(Refusal::NeedsWhy))
        && !has_file
        && !has_secret
        && is_missing(app, &caller.who, &target, caller.now).await
    {
        return reply_missing_target(app, caller, &target, &canonical).await;
    }
    // Suggest other targets only after "not found", and not after errors such as a timeout.
    let is_not_found = matches!(submitted, SubmitOutcome::NotFound(_));
    match submitted {
        SubmitOutcome::Request { request, .. } if request.ask.key == caller.key => {
            Ok(Reply::Request(request))
        }
        SubmitOutcome::Request { request, .. } => {
            already_requested(app, caller, &request, "makes the same change").await
        }
        SubmitOutcome::NotFound(why) | SubmitOutcome::NoPlan(why) | SubmitOutcome::NoChange(why) => {
            let card = no_plan_card(app, &target, &canonical, why);
            let suggest_for = (is_not_found && !has_secret).then_some(canonical.as_str());
            Ok(reply_without_plan(app, caller, card, needs, has_file, suggest_for).await)
        }
        // In a chat, offer a button that asks for the missing reason.
        SubmitOutcome::Refused(Refusal::NeedsWhy) if caller.room.is_some() && !has_file => {
            ask_for_reason(app, caller, &ask, &canonical, typed).await
        }
        SubmitOutcome::Refused(refusal) => Ok(Reply::Refused(refusal)),
    }
}

/// Replies that the target of the command `canonical` does not exist, and suggests other targets.
async fn reply_missing_target(
    app: &App,
    caller: &Caller,
    target: &Target,
    canonical: &str,
) -> Result<Reply, LedgerError> {
    let (kind, namespace) = (&target.kind, target.namespace.as_deref().unwrap_or_default());
    let why = format!("{kind} {namespace}/{} does not exist", target.name);
    let card = no_plan_card(app, target, canonical, why);
    let card = app.with_age(card, std::slice::from_ref(&target.cluster), caller.now).await?;
    let suggested = suggest(app, &caller.who, canonical, &card, caller.now).await;
    Ok(Reply::private_error(with_reasons(app, caller, suggested.unwrap_or(card))))
}

/// Replies with a card that says why a command has no plan. Reading the card needs the permission
/// `needs`. If `suggest_for` is a command, prefers a card that suggests other targets for it.
async fn reply_without_plan(
    app: &App,
    caller: &Caller,
    mut card: Card,
    needs: Access,
    has_file: bool,
    suggest_for: Option<&str>,
) -> Reply {
    // Reply privately in a room if the caller may not read the error under the card's guard. API
    // calls always get a public error, which has the HTTP status 422 instead of 400.
    let is_hidden = caller.room.is_some() && app.may_query(&caller.who, &needs, caller.now).is_err();
    let reply: fn(Card) -> Reply = if is_hidden {
        Reply::private_error
    } else {
        card.guard = Guard::all([card.guard, needs.into()]);
        Reply::public_error
    };
    // Reply privately to a command with a file. The console then shows the error next to the file.
    if has_file {
        return Reply::private_error(card);
    }
    let Some(canonical) = suggest_for else { return reply(card) };
    let suggested = suggest(app, &caller.who, canonical, &card, caller.now).await;
    let suggested = suggested.map(|card| with_reasons(app, caller, card));
    suggested.map_or_else(|| reply(card), Reply::private_error)
}

/// Answers a command that repeats the request `same`. `likeness` says what they have in common.
async fn already_requested(
    app: &App,
    caller: &Caller,
    same: &Request,
    likeness: &str,
) -> Result<Reply, LedgerError> {
    let can_approve = app.gate.may_approve(&caller.who, same).await?;
    let next = if can_approve { "you can approve it" } else { "is waiting for approval" };
    Ok(Reply::private(Card {
        text: Some(format!("Request {} {likeness}, and {next}.", same.id.short())),
        buttons: vec![Button {
            link: Some(format!("/requests/{}", same.id)),
            ..Button::new("open", "Show request", ButtonStyle::Primary)
        }],
        ..Card::titled(Tone::Waiting, "This is already requested")
    }))
}

/// Asks for the missing `--why` of a command, and names any request that already waits for the same
/// target. If that request has the same command, asks for no reason.
async fn ask_for_reason(
    app: &App,
    caller: &Caller,
    ask: &Ask,
    canonical: &str,
    typed: &str,
) -> Result<Reply, LedgerError> {
    let filter = request::awaiting(&actions::cluster::normalize_target(ask.target.clone()));
    let mut others = app.requests_for(&caller.who, filter, caller.now).await?.rows;
    others.retain(|other| request::is_in_time(other, caller.now));
    if let Some(same) = others.iter().find(|other| other.ask.is_same_change(ask)) {
        // There is no new plan to compare. `rollback` or `scale +2` may mean another change by now.
        let likeness = "was planned earlier from the same command";
        return already_requested(app, caller, same, likeness).await;
    }
    let mut card = Card {
        text: Some(format!("{}\nNothing was requested yet.", code_span(canonical))),
        buttons: vec![send_instead(typed.into(), true)],
        ..Card::titled(Tone::Bad, "Needs a reason")
    };
    request::add_earlier(app, &others, &caller.who, &mut card).await?;
    Ok(Reply::private_error(card))
}

/// Returns the card that says why the command `canonical` has no plan.
fn no_plan_card(app: &App, target: &Target, canonical: &str, why: String) -> Card {
    Card {
        guard: Access::describe(target).into(),
        text: Some("Nothing was changed.".into()),
        cluster: Some(draw::badge(&target.cluster, &app.labels(&target.cluster))),
        footer: Some(literal(canonical)),
        ..Card::titled(Tone::Bad, why)
    }
}

async fn run_query(app: &App, caller: &Caller, command: QueryLine) -> Result<Reply, LedgerError> {
    let canonical = hide_typed(&command.canonical);
    let started = Instant::now();
    let access = access_of(&command);
    let scope = (Some(command.cluster.as_str()), command.namespace.as_deref());
    if let Err(refusal) = app.may_query(&caller.who, &access, caller.now) {
        record_query(app, caller, "query.refused", &canonical, scope, started).await?;
        // The query was refused, but the person may be allowed to read the object's own namespace.
        // Suggest that namespace.
        let card = Card::titled(Tone::Bad, "which namespace? Add -n NAMESPACE");
        let suggested = suggest_namespace(app, &caller.who, &canonical, &card, caller.now).await;
        return Ok(suggested.map_or(Reply::Refused(refusal), Reply::private_error));
    }
    let badge = draw::badge(&command.cluster, &app.labels(&command.cluster));
    let answer = async {
        let cluster = app.clusters.get(&command.cluster)?;
        let cluster = identity::cluster_for(&caller.who.person, &app.policy.current(), &cluster)?;
        command.query.ask(&app.ledger, &cluster, command.namespace.as_deref(), &command.matches).await
    };
    let reply = match tokio::time::timeout(QUERY_DEADLINE, answer).await {
        Ok(answer) => reply_to_query(app, caller, answer, access, badge, &canonical).await,
        Err(_) => {
            let title = format!("The cluster did not answer within {} s", QUERY_DEADLINE.as_secs());
            let hint = "Narrow the query to one namespace or name, or check the cluster with `clusters`.";
            Reply::public_error(Card {
                text: Some(hint.into()),
                ..query_error_card(title, access, badge, &canonical)
            })
        }
    };
    record_query(app, caller, "query.answered", &canonical, scope, started).await?;
    Ok(reply)
}

/// Replies with the result of a query. If the query is invalid or has found nothing, prefers a card
/// that suggests another command.
async fn reply_to_query(
    app: &App,
    caller: &Caller,
    answer: Result<Answer, QueryError>,
    access: Access,
    badge: ClusterBadge,
    canonical: &str,
) -> Reply {
    let (card, may_suggest, reply): (Card, bool, fn(Card) -> Reply) = match answer {
        Ok(answer) => {
            let is_empty = answer.table.is_none() && answer.code.is_none() && answer.fields.is_empty();
            (answer_card(app, caller, answer, access, badge).await, is_empty, Reply::public)
        }
        Err(QueryError::Invalid(why)) => {
            let card = Card { footer: Some(literal(canonical)), ..Card::titled(Tone::Bad, why) };
            (card, true, Reply::private_error)
        }
        Err(error) => {
            let is_not_found = matches!(error, QueryError::Cluster(ClusterError::NotFound { .. }));
            (query_error_card(error.to_string(), access, badge, canonical), is_not_found, Reply::public_error)
        }
    };
    if !may_suggest {
        return reply(card);
    }
    let suggested = suggest(app, &caller.who, canonical, &card, caller.now).await;
    suggested.map_or_else(|| reply(card), Reply::private_error)
}

/// Draws the answer to a query, and stores its picture. Omits events that the caller may not read.
async fn answer_card(
    app: &App,
    caller: &Caller,
    mut answer: Answer,
    access: Access,
    badge: ClusterBadge,
) -> Card {
    let mut guard = Guard::from(access.clone());
    if answer.events.is_some() {
        let access = Access::events(&access.cluster, access.scope);
        match app.may_query(&caller.who, &access, caller.now) {
            Ok(()) => guard.needs.push(access),
            Err(_) => answer.events = None,
        }
    }
    let picture = match answer.plot.take() {
        Some(plot) => picture::store(&app.ledger, *plot, &guard, caller.now).await,
        None => None,
    };
    Card { cluster: Some(badge), picture, guard, ..draw::answer(answer) }
}

/// Returns the card that says why the query `canonical` has failed.
fn query_error_card(title: String, access: Access, badge: ClusterBadge, canonical: &str) -> Card {
    Card {
        guard: access.into(),
        cluster: Some(badge),
        footer: Some(literal(canonical)),
        ..Card::titled(Tone::Bad, title)
    }
}

/// Records a query in the metrics and in the audit log. `kind` is the kind of the log entry.
async fn record_query(
    app: &App,
    caller: &Caller,
    kind: &str,
    canonical: &str,
    (cluster, namespace): (Option<&str>, Option<&str>),
    started: Instant,
) -> Result<(), LedgerError> {
    let took = started.elapsed();
    app.metrics.query(took);
    let duration_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    let body = json!({
        "line": canonical, "cluster": cluster.map(hide_typed), "namespace": namespace.map(hide_typed),
        "place": caller.room, "duration_ms": duration_ms,
    });
    app.ledger.record(kind, caller.actor.as_str(), None, &body, caller.now).await?;
    Ok(())
}
