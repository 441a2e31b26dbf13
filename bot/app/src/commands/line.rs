//! Interprets a command in its room: default values, the commands that the room allows, and who
//! sees the answer.

use super::grammar::{
    self, AskLine, BREAK_GLASS, OwnLine, ParseContext, ParsedCommand, QueryLine, command_help, parse,
};
use super::reply::{Caller, Reply, Stop};
use crate::App;
use crate::access::VisibleClusters;
use crate::access::{Guard, guard::no_plan};
use crate::cards::{Card, CardField, Tone};
use crate::settings::Room;
use crate::shown::Shown;
use crate::shown::{Audience, query_has_free_text};
use actions::policy::{Access, Policy};
use cluster::objects::KindAndName;
use jiff::Timestamp;
use ledger::LedgerError;
use model::{Actor, Ask, Refusal, RoomId, Target};
use std::fmt::Display;

/// Removes quotation marks or backticks around a copied command. In a chat, an empty command stands
/// for `waiting`.
pub fn command_in<'a>(text: &'a str, room: Option<&RoomId>) -> &'a str {
    let text = grammar::bare(text);
    if room.is_some() && text.is_empty() { "waiting" } else { text }
}

/// Returns the target of a command that has one.
pub fn target(command: &OwnLine) -> Result<Target, Stop> {
    match (command.matches.get_one::<KindAndName>("target").cloned(), command.cluster.clone()) {
        (Some(KindAndName { kind, name }), Some(cluster)) => {
            Ok(Target { cluster, namespace: command.namespace.clone(), kind, name, uid: None })
        }
        // The grammar guarantees that target and cluster exist.
        _ => Err(Stop::Reply(Reply::private_error(command_help(
            grammar::Grammar::built_in(),
            Some(command.kind.name()),
        )))),
    }
}

/// Expands a short id to the full id. Stops with a card unless exactly one id matches.
pub fn only_one<Id: Display>(
    mut found: Vec<Id>,
    short: &str,
    none: impl FnOnce() -> Card,
) -> Result<Id, Stop> {
    let card = match (found.len(), found.pop()) {
        (1, Some(id)) => return Ok(id),
        (_, None) => none(),
        (_, Some(last)) => Card {
            text: Some("Type the full id.".into()),
            fields: found
                .iter()
                .chain([&last])
                .map(|id| CardField::new(short, Shown::own(id.to_string())))
                .collect(),
            ..Card::titled(Tone::Bad, format!("{short} matches several ids"))
        },
    };
    Err(Stop::Reply(Reply::private_error(card)))
}

/// Returns the default values in a room, for clusters from [`App::clusters_for`].
pub fn context<'a>(
    app: &'a App,
    room: Option<&RoomId>,
    VisibleClusters { listed: clusters, unlisted: hidden }: &'a VisibleClusters,
) -> ParseContext<'a> {
    let settings = room.and_then(|room| app.config.room(room));
    let cluster = match settings.and_then(|settings| settings.cluster.as_ref()) {
        Some(name) => clusters.iter().chain(hidden).find(|known| *known == name),
        // If there is only one cluster, people need not name it.
        None => clusters.first().filter(|_| clusters.len() + hidden.len() == 1),
    };
    ParseContext {
        grammar: &app.grammar,
        clusters,
        hidden,
        cluster: cluster.map(String::as_str),
        namespace: settings.and_then(|settings| settings.namespace.as_deref()),
    }
}

/// Returns a card with the reason if the configuration does not allow this command in the room.
pub fn refusal_in_room(room: &Room, command: &ParsedCommand) -> Option<Card> {
    let names: &[&str] = match command {
        ParsedCommand::Ask(command) if command.break_glass => &[BREAK_GLASS, command.action],
        ParsedCommand::Ask(command) => &[command.action],
        ParsedCommand::Query(command) => &[command.query.name()],
        ParsedCommand::Own(command) => &[command.kind.name()],
    };
    names.iter().find(|name| !room.allows_command(name)).map(|name| room_refusal_card(room, name))
}

/// Says that a room does not allow a command or button, and which commands it allows.
pub fn room_refusal_card(room: &Room, name: &str) -> Card {
    let taken: Vec<&str> = room.commands.iter().flatten().map(String::as_str).collect();
    let taken = if taken.is_empty() { "no commands".to_string() } else { taken.join(", ") };
    let text = format!("This room allows {taken}. Use another room, or a direct message.");
    Card {
        text: Some(Shown::own(text)),
        ..Card::titled(Tone::Bad, format!("`{name}` is not allowed in this room"))
    }
}

/// Who will see the answer to a command, as far as Petrel can predict it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedAudience {
    /// The whole room will see the answer, unless for example the policy refuses the plan.
    ForRoom,
    /// Only the caller will see the answer. Petrel answers without calling a cluster.
    PrivateNow,
    /// Only the caller will see the answer, after a cluster has responded.
    PrivateLater,
}

/// Predicts who will see the answer, because some chat platforms need to know it in advance.
pub async fn expected_audience(
    app: &App,
    actor: &Actor,
    room: &RoomId,
    text: &str,
    now: Timestamp,
) -> Result<ExpectedAudience, LedgerError> {
    let Some(who) = app.gate.who(actor).await? else { return Ok(ExpectedAudience::PrivateNow) };
    let clusters = app.clusters_for(&who, now);
    let Ok(command) = parse(command_in(text, Some(room)), &context(app, Some(room), &clusters)) else {
        return Ok(ExpectedAudience::PrivateNow);
    };
    if app.config.room(room).is_some_and(|settings| refusal_in_room(settings, &command).is_some()) {
        return Ok(ExpectedAudience::PrivateNow);
    }
    let audience = app.audience(room).await.unwrap_or(Audience::Guests);
    let is_private = |has_free_text: bool| match audience {
        Audience::Private => false,
        Audience::Room => has_free_text,
        Audience::Guests => true,
    };
    Ok(match command {
        ParsedCommand::Own(command) if command.kind.is_private() => ExpectedAudience::PrivateNow,
        ParsedCommand::Query(command) if app.may_query(&who, &access_of(&command), now).is_err() => {
            ExpectedAudience::PrivateNow
        }
        ParsedCommand::Query(command)
            if !app.room_may_read_all_parts(room, &access_of(&command).into(), now)
                || is_private(query_has_free_text(&command)) =>
        {
            ExpectedAudience::PrivateLater
        }
        ParsedCommand::Own(command) if command.kind.quotes_free_text() && is_private(true) => {
            ExpectedAudience::PrivateLater
        }
        ParsedCommand::Ask(_) | ParsedCommand::Own(_) | ParsedCommand::Query(_) => ExpectedAudience::ForRoom,
    })
}

pub fn access_of(command: &QueryLine) -> Access {
    let scope = command.query.scope(command.namespace.as_deref(), &command.matches);
    Access { query: command.query.right(&command.matches).into(), cluster: command.cluster.clone(), scope }
}

/// Returns the permissions to read a typed command and its planning errors. A command without a
/// target can mention any object, so its readers need access to everything.
pub fn guard(app: &App, room: &RoomId, text: &str) -> Guard {
    let clusters = VisibleClusters { listed: app.clusters.names(), unlisted: Vec::new() };
    match parse(grammar::bare(text), &context(app, Some(room), &clusters)) {
        Ok(ParsedCommand::Query(command)) => access_of(&command).into(),
        Ok(ParsedCommand::Ask(command)) => no_plan(command.action, &command.target).into(),
        Ok(ParsedCommand::Own(_)) | Err(_) => Guard::everything(),
    }
}

/// Creates a person's request from a command. Refuses a planned start in the past or far in the
/// future.
pub fn ask_from_person(
    policy: &Policy,
    caller: &Caller,
    command: AskLine,
    typed: &str,
) -> Result<Ask, Refusal> {
    let at = command.at.map(|at| policy.planned_start(at, caller.now)).transpose()?;
    let lead = capacity::BUILT_IN.action(command.action).map(|action| action.lead_time(&command.parameters));
    Ok(Ask {
        person: caller.who.person.clone(),
        room: caller.room.clone(),
        line: typed.to_string(),
        not_before: at.map(|at| at - lead.unwrap_or_default()).filter(|start| *start > caller.now),
        sent_at: caller.sent_at,
        ..ask_without_room(&caller.actor, caller.key.clone(), command)
    })
}

/// Creates a request from a command, without a room or a planned start.
pub fn ask_without_room(actor: &Actor, key: String, command: AskLine) -> Ask {
    Ask {
        line: command.canonical,
        parameters: command.parameters,
        why: command.why,
        ticket: command.ticket,
        break_glass: command.break_glass,
        dry_run: command.dry_run,
        ..Ask::new(key, actor.clone(), command.action, command.target)
    }
}
