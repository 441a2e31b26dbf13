//! The thread below the card of an incident. The settings of the card's room apply in it.

use crate::App;
use crate::commands::changes::waiting::SUGGEST;
use crate::commands::grammar::{ParseContext, with_implied};
use crate::commands::line::{command_in, context};
use crate::timeline::TimelineSubject;
use jiff::Timestamp;
use ledger::{ChatEvent, LedgerError};
use model::{Actor, IncidentId, RoomId};

/// Adds to a command what the incident implies, so that `logs` or `rollback` is enough. Adds
/// nothing for a person who may not read the incident.
pub async fn complete(
    app: &App,
    actor: &Actor,
    (room, id): &(RoomId, IncidentId),
    event: &mut ChatEvent,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let (ChatEvent::Line { text } | ChatEvent::Files { text, .. }) = event else { return Ok(()) };
    let Some(who) = app.gate.who(actor).await? else { return Ok(()) };
    let Some((incident, handling)) = app.incident_for(&who, *id, now).await? else { return Ok(()) };
    // A newer proposal may have replaced the one that the person has read. So a decision never
    // gets its id from the thread, and the answer names the whole command instead (G3).
    if let Some(verdict) = decision_without_id(command_in(text, Some(room)))
        && let Some(request) = handling.request
        && app.needs(&who, now).await?.approvals.iter().any(|one| one.id == request)
    {
        *text = format!("{verdict}{SUGGEST}{}", request.short());
        return Ok(());
    }
    let clusters = app.clusters_for(&who, now);
    let of_room = context(app, Some(room), &clusters);
    let context = ParseContext {
        cluster: incident.group.cluster().or(of_room.cluster),
        namespace: incident.group.namespace().or(of_room.namespace),
        ..of_room
    };
    let object = TimelineSubject::of_incident(&incident.group).and_then(|subject| subject.object);
    let object = object.map(|object| {
        shell_words::quote(&format!("{}/{}", object.kind.to_lowercase(), object.name)).into_owned()
    });
    if let Some(completed) =
        with_implied(command_in(text, Some(room)), &context, object.as_deref(), &id.to_string())
    {
        *text = completed;
    }
    Ok(())
}

/// Returns `approve` or `deny` if the line is that word, with at most a reason.
fn decision_without_id(line: &str) -> Option<&'static str> {
    let command = line.split_once(" --why").map_or(line, |(command, _)| command).trim();
    ["approve", "deny"].into_iter().find(|verdict| command.eq_ignore_ascii_case(verdict))
}
