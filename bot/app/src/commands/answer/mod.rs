//! Answers a typed command from any interface.

mod change;
mod query;

use super::changes::{calendar, decide, pull_request, requests, undo, waiting};
use super::grammar::{
    AskLine, CommandText, OwnCommand, OwnLine, ParseContext, ParsedCommand, attached, command_help,
    ignored_options_note, parse,
};
use super::healing::{incidents, inspect, objectives, on_call, patterns, stats, why};
use super::inventory::{
    capacity, clusters, cost, drift, find, releases, timeline, verify, versions, volumes,
};
use super::line::{command_in, context, refusal_in_room};
use super::people;
use super::reply::{Caller, Reply, Stop};
use super::suggest::nearest::{locate, with_reasons};
use crate::App;
use crate::cards::Card;
use crate::shown::Shown;
use change::submit_change;
use connect::trace;
use futures::future::BoxFuture;
use jiff::Timestamp;
use ledger::LedgerError;
use model::{Actor, RequestId, RoomId, RunChoice, Verdict};
use query::{QueryOutcome, QueryRecord, run_query};
use std::time::Instant;
use text::compute::in_queue_of;
use text::secret::hide_typed;
use tracing::{Instrument, debug_span};

/// A command as it arrives from an interface, before Petrel has checked its sender.
#[derive(Clone, Copy)]
pub struct IncomingCommand<'a> {
    /// The id of the trace, and of the request if the command creates one.
    pub id: RequestId,
    pub actor: &'a Actor,
    /// The room of the command. `None` for calls through the API.
    pub room: Option<&'a RoomId>,
    /// The idempotency key.
    pub key: &'a str,
    /// The command line, followed by the attached file if there is one.
    pub text: &'a str,
    pub now: Timestamp,
    /// When the person sent the message or created the `Operation`. That may be long before `now`.
    pub sent_at: Option<Timestamp>,
}

/// Parses and executes a command. The future is boxed, because it is large.
pub fn answer_command<'a>(
    app: &'a App,
    incoming: IncomingCommand<'a>,
) -> BoxFuture<'a, Result<Reply, LedgerError>> {
    let IncomingCommand { id, actor, now, .. } = incoming;
    let span = trace::part_of(id, debug_span!("answer"));
    Box::pin(async move {
        let reply = in_queue_of(actor.as_str(), Box::pin(answer(app, incoming))).instrument(span).await?;
        let trace_name = match &reply {
            Reply::Request(request) if request.id == id => &request.plan.action,
            _ => "command",
        };
        trace::record_root_span(id, trace_name, actor.kind(), now);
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
        let (id, action) = (RequestId::new(), command.action);
        let key = format!("{actor}:{id}");
        let incoming = IncomingCommand { id, actor, room: None, key: &key, text, now, sent_at: None };
        let Some(caller) = admit(app, incoming).await? else {
            return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
        };
        let reply = Box::pin(submit_change(app, id, &caller, command, text)).await?;
        trace::record_root_span(id, action, actor.kind(), now);
        Ok(reply)
    })
}

/// Parses and executes a command. Refuses people who are not in the policy file before parsing
/// their text. The only exception is a code for `people link`.
async fn answer(app: &App, incoming: IncomingCommand<'_>) -> Result<Reply, LedgerError> {
    let IncomingCommand { id, actor, room, text, now, .. } = incoming;
    let text = command_in(text, room);
    if let Some(code) = people::typed_code(text)
        && app.gate.who(actor).await?.is_none()
    {
        return people::redeem(app, actor, code).await;
    }
    let Some(caller) = admit(app, IncomingCommand { text, ..incoming }).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
    };
    let clusters = app.clusters_for(&caller.who, now);
    let context = context(app, room, &clusters);
    match debug_span!("parse").in_scope(|| parse(text, &context)) {
        Ok(command) => Box::pin(execute(app, id, &caller, command, text)).await,
        Err(card) => add_suggestions(app, &caller, *card, text, &context).await.map(Reply::private_error),
    }
}

/// Returns the sender of a command, or `None` if the policy file does not know the sender.
async fn admit(app: &App, incoming: IncomingCommand<'_>) -> Result<Option<Caller>, LedgerError> {
    let IncomingCommand { actor, room, key, text, now, sent_at, .. } = incoming;
    // Log and store the command without its attached file, which only the parser needs.
    let who = app.gate.admit(actor, room, attached(text).line, now).await?;
    let (actor, room, key) = (actor.clone(), room.cloned(), key.to_string());
    Ok(who.map(|who| Caller { actor, who, room, key, now, sent_at }))
}

/// Adds what the caller probably meant to the card about the invalid command `text`.
async fn add_suggestions(
    app: &App,
    caller: &Caller,
    card: Card,
    text: &str,
    context: &ParseContext<'_>,
) -> Result<Card, LedgerError> {
    let CommandText { line, file } = attached(text);
    // Offer no corrected command, because a button cannot send the file.
    if file.is_some() {
        return Ok(card);
    }
    if let Some(ids) = waiting::suggest_request_ids(app, caller, line).await? {
        return Ok(match line.split_once(waiting::SUGGEST) {
            Some(_) => Card {
                text: Some(Shown::own(ids)),
                ..Card::titled(card.tone, "Name the request that you have read")
            },
            None => Card { text: Some(Shown::own(ids)), ..card },
        });
    }
    let card = locate(app, &caller.who, line, card, context, caller.now).await;
    Ok(with_reasons(app, caller, card))
}

/// Executes `command`, the parsed form of `text`, if the caller's room allows it.
async fn execute(
    app: &App,
    id: RequestId,
    caller: &Caller,
    command: ParsedCommand,
    text: &str,
) -> Result<Reply, LedgerError> {
    if let Some(room) = caller.room.as_ref().and_then(|room| app.config.room(room))
        && let Some(refusal) = refusal_in_room(room, &command)
    {
        return Ok(Reply::private(refusal));
    }
    let command = match command {
        ParsedCommand::Own(own) if own.kind == OwnCommand::Undo => {
            match Box::pin(undo::as_change(app, caller, own)).await {
                Ok(command) => command,
                Err(stop) => return stop.into_reply(),
            }
        }
        command => command,
    };
    // An `Operation` has `sent_at` but no room, and may wait longer.
    let change = must_be_recent(&command).filter(|_| caller.room.is_some());
    if let Some((line, sent_at)) = change.zip(caller.sent_at)
        && let Some(refusal) = app.gate.refuse_late_change(&caller.actor, line, sent_at, caller.now).await?
    {
        return Ok(Reply::Refused(refusal));
    }
    let (mut caller, mut _turn) = (caller.clone(), None);
    if change.is_some() {
        (caller.now, _turn) =
            app.late_commands.wait_for_turn(&caller.actor, caller.sent_at, caller.now, app.now()).await;
    }
    let caller = &caller;
    match command {
        ParsedCommand::Ask(command) => Box::pin(submit_change(app, id, caller, command, text)).await,
        ParsedCommand::Query(command) => {
            let mut reply = run_query(app, caller, command).await?;
            if let (Reply::Public(card), Some(note)) = (&mut reply, ignored_options_note(attached(text).line))
            {
                card.prepend_text(note);
            }
            Ok(reply)
        }
        ParsedCommand::Own(command) => run_own_command(app, caller, command).await,
    }
}

/// Returns the text of a command that must not run long after it was typed. Votes, answers and
/// cancellations may be late, because they concern one request that is still open.
fn must_be_recent(command: &ParsedCommand) -> Option<&str> {
    use OwnCommand::{DriftAccept, InspectAccept, Maintenance, Resolve, Silence, Take, Unblock};
    match command {
        ParsedCommand::Ask(change) => Some(&change.canonical),
        ParsedCommand::Own(own) => {
            matches!(own.kind, DriftAccept | InspectAccept | Maintenance | Resolve | Silence | Take | Unblock)
                .then_some(&own.canonical)
        }
        ParsedCommand::Query(_) => None,
    }
}

async fn run_own_command(app: &App, caller: &Caller, command: OwnLine) -> Result<Reply, LedgerError> {
    let started = Instant::now();
    let mut reply = dispatch(app, caller, &command).await?;
    if let Reply::Public(card) = &mut reply {
        card.is_free_text |= command.kind.quotes_free_text();
    }
    if command.kind.reads() {
        let canonical = hide_typed(&command.canonical);
        let record = QueryRecord {
            canonical: &canonical,
            cluster: command.named_cluster(),
            namespace: command.named_namespace(),
            started,
        };
        let outcome =
            if matches!(reply, Reply::Refused(_)) { QueryOutcome::Refused } else { QueryOutcome::Answered };
        record.write(app, caller, outcome).await?;
    }
    Ok(reply)
}

async fn dispatch(app: &App, caller: &Caller, command: &OwnLine) -> Result<Reply, LedgerError> {
    let result = match command.kind {
        OwnCommand::Clusters => clusters::list(app, caller).await,
        OwnCommand::Find => find::find(app, caller, command).await,
        OwnCommand::Owner => find::owner(app, caller, command).await,
        OwnCommand::Volumes => volumes::list(app, caller, command).await,
        OwnCommand::Cost => cost::show(app, caller, command).await,
        OwnCommand::Capacity => capacity::show(app, caller, command).await,
        OwnCommand::Requests => requests::list(app, caller, command).await,
        OwnCommand::Request => requests::show(app, caller, command).await,
        OwnCommand::History => requests::history(app, caller, command).await,
        OwnCommand::Inspect => inspect::inspect(app, caller, command).await,
        OwnCommand::InspectAccept => inspect::accept_finding(app, caller, command).await,
        OwnCommand::Timeline => timeline::show(app, caller, command).await,
        OwnCommand::Verify => Box::pin(verify::show(app, caller, command)).await,
        OwnCommand::Calendar => calendar::show(app, caller, command).await,
        OwnCommand::Versions => versions::show(app, caller, command).await,
        OwnCommand::Drift => drift::list(app, caller, command).await,
        OwnCommand::DriftAccept => drift::handle_accept(app, caller, command).await,
        OwnCommand::Objectives => objectives::list(app, caller, command).await,
        OwnCommand::Patterns => patterns::list(app, caller, command).await,
        OwnCommand::Releases => releases::list(app, caller, command).await,
        OwnCommand::Release => releases::show(app, caller, command).await,
        OwnCommand::Approve => decide::handle_vote(app, caller, command, Verdict::Approve).await,
        OwnCommand::Deny => decide::handle_vote(app, caller, command, Verdict::Deny).await,
        OwnCommand::Cancel | OwnCommand::EndEarly => decide::handle_cancel(app, caller, command).await,
        OwnCommand::PullRequest => pull_request::handle_command(app, caller, command).await,
        OwnCommand::Retry => decide::handle_answer(app, caller, command, RunChoice::Retry).await,
        OwnCommand::Skip => decide::handle_answer(app, caller, command, RunChoice::Skip).await,
        OwnCommand::Undo => undo::handle_open(app, caller, command).await,
        OwnCommand::Waiting => waiting::list(app, caller).await,
        OwnCommand::Incidents => incidents::list(app, caller, command).await,
        OwnCommand::Incident => incidents::show(app, caller, command).await,
        OwnCommand::Why => Box::pin(why::answer(app, caller, command)).await,
        OwnCommand::Take => incidents::take(app, caller, command).await,
        OwnCommand::Silence => incidents::silence(app, caller, command).await,
        OwnCommand::Resolve => incidents::resolve(app, caller, command).await,
        OwnCommand::Maintenance => calendar::handle_maintenance(app, caller, command).await,
        OwnCommand::Unblock => incidents::unblock(app, caller, command).await,
        OwnCommand::Stats => stats::show(app, caller, command).await,
        OwnCommand::OnCall => Ok(on_call::show(app, caller.now).await),
        OwnCommand::WhoAmI => Ok(people::whoami(app, caller)),
        OwnCommand::People => people::people(app, caller, command).await,
        OwnCommand::Help => Ok(Reply::private(command_help(&app.grammar, command.text("command")))),
    };
    result.or_else(Stop::into_reply)
}
