//! Answers a typed command from any interface.

mod change;
mod query;

use super::{
    calendar, clusters, cost, decide, drift, find,
    grammar::{AskLine, OwnCommand, OwnLine, ParsedCommand, attached, command_help, ignored, parse},
    incidents, inspect,
    line::{command_in, context, not_here},
    nearest::{locate, with_reasons},
    objectives, on_call, patterns, people, pull_request, releases,
    reply::{Caller, CommandResult, Reply, Stop},
    requests, stats, timeline, versions, volumes, waiting, why,
};
use crate::{app::App, cards::Card};
use actions::{secret::hide_typed, trace};
use change::submit_change;
use futures::future::BoxFuture;
use jiff::Timestamp;
use ledger::{Actor, LedgerError, RequestId, RoomId, RunChoice, Verdict};
use query::{QueryOutcome, QueryRecord, run_query};
use std::time::Instant;
use tracing::{Instrument, debug_span};

/// A command as it arrives from an interface, before Petrel has checked its sender.
struct IncomingCommand<'a> {
    /// The id of the trace, and of the request if the command creates one.
    id: RequestId,
    actor: &'a Actor,
    room: Option<&'a RoomId>,
    /// The idempotency key.
    key: &'a str,
    /// The command line, followed by the attached file if there is one.
    text: &'a str,
    now: Timestamp,
}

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
        let incoming = IncomingCommand { id, actor, room, key, text, now };
        let reply = answer(app, incoming).instrument(span).await?;
        let trace_name = match &reply {
            Reply::Request(request) if request.id == id => &request.plan.action,
            _ => "command",
        };
        trace::begin(id, trace_name, actor.kind(), now);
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
        let (typed, _file) = attached(text);
        let Some(who) = app.gate.admit(actor, None, typed, now).await? else {
            return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
        };
        let (id, action) = (RequestId::new(), command.action);
        let caller = Caller { actor: actor.clone(), who, room: None, key: format!("{actor}:{id}"), now };
        let reply = submit_change(app, id, &caller, command, text).await?;
        trace::begin(id, action, actor.kind(), now);
        Ok(reply)
    })
}

/// Parses and executes a command. Refuses people who are not in the policy file before parsing
/// their text. The only exception is a code for `people link`.
async fn answer(app: &App, incoming: IncomingCommand<'_>) -> Result<Reply, LedgerError> {
    let IncomingCommand { id, actor, room, key, text, now } = incoming;
    let text = command_in(text, room);
    let (without_file, _file) = attached(text);
    people::invalidate_codes(app, actor, without_file, now).await?;
    let link_code = people::typed_code(text);
    if let Some(code) = link_code
        && app.gate.who(actor).await?.is_none()
    {
        return people::redeem(app, actor, code).await;
    }
    // Rewrite the text as `people link <CODE>`, so that the code is invalidated even if the command
    // was mistyped.
    let corrected = link_code.map(|code| format!("people link {code}"));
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
        ParsedCommand::Ask(command) => submit_change(app, id, &caller, command, text).await,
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
        let canonical = hide_typed(&command.canonical);
        let (cluster, namespace) = command.scope();
        let record = QueryRecord { canonical: &canonical, cluster, namespace, started };
        record.write(app, caller, QueryOutcome::Answered).await?;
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
