//! Keeps the card of a symptom out of a room in which the card of its cause names it. A card that
//! was posted before its cause was known shrinks to one line.

use crate::App;
use crate::cards::cause::{readers, symptoms};
use crate::cards::{Card, Tone};
use jiff::SignedDuration;
use ledger::{CardSubject, Delivery, LedgerError};
use model::incident::{Group, Handling, Incident, Storm};
use model::{IncidentId, RoomId};
use std::time::Duration;

/// How long the card of a new incident waits for its cause. Usually that takes milliseconds, and
/// a second or two if Prometheus must be asked about several callees.
const PATIENCE: SignedDuration = SignedDuration::from_secs(4);
const POLL: Duration = Duration::from_millis(25);

/// Whether a delivery would post a card that its room does not need. Each change of the incident
/// asks again, so the card appears as soon as the incident turns out to have a cause of its own.
pub(super) async fn is_covered(app: &App, delivery: &Delivery) -> Result<bool, LedgerError> {
    let (CardSubject::Incident(id), None, false) =
        (&delivery.subject, &delivery.message, delivery.may_be_posted)
    else {
        return Ok(false);
    };
    let (own, handling) = loop {
        let Some((own, handling)) = app.ledger.incidents().incident(*id).await? else { return Ok(false) };
        if !awaits_cause(&own, &handling) {
            break (own, handling);
        }
        // In a storm, the cause takes longer, and waiting here would hold up the whole room.
        if app.ledger.incidents().storm(own.group.cluster().unwrap_or_default()).await? != Storm::Calm {
            return Ok(true);
        }
        if app.now().duration_since(own.times.detected).abs() >= PATIENCE {
            return Ok(false);
        }
        tokio::time::sleep(POLL).await;
    };
    is_named_by_cause(app, &delivery.room, &own, &handling).await
}

/// Marks the card of a covered symptom as finished, unless people or a fix are at work on it.
pub(super) async fn shrunk(
    app: &App,
    room: &RoomId,
    id: IncidentId,
    card: Card,
) -> Result<Card, LedgerError> {
    let Some((own, handling)) = app.ledger.incidents().incident(id).await? else { return Ok(card) };
    let Some(parent) = handling.parent() else { return Ok(card) };
    let is_idle = own.end.is_none() && own.escalated.is_none() && own.attended_by().is_none();
    if !is_idle || card.incident.is_some() || !is_named_by_cause(app, room, &own, &handling).await? {
        return Ok(card);
    }
    let status = Some(format!("Same cause as incident {}", parent.short()));
    Ok(Card { finished: true, tone: Tone::Neutral, status, ..card })
}

/// Whether the room has the card of the incident's cause, and that card names it to all its readers.
async fn is_named_by_cause(
    app: &App,
    room: &RoomId,
    own: &Incident,
    handling: &Handling,
) -> Result<bool, LedgerError> {
    let Some(parent) = handling.parent() else { return Ok(false) };
    let Some((parent, handling)) = app.ledger.incidents().incident(parent).await? else { return Ok(false) };
    let named = symptoms(app, &parent, &handling).await?;
    let guard = readers(named.iter().chain([&parent]));
    let rooms = app.ledger.chat().shown_in(parent.id.0).await?;
    // A room of the console shows each person only the cards that they may read.
    let (id, own, now) = (own.id, readers([own]), app.now());
    let groups = app.config.room(room).and_then(|room| room.groups.as_ref());
    let people = app.policy.current().readers(groups);
    let keeps_readers =
        people.iter().all(|who| app.may_read(who, &guard, now) || !app.may_read(who, &own, now));
    Ok(keeps_readers
        && named.iter().any(|symptom| symptom.id == id)
        && handling.parent().is_none()
        && rooms.iter().any(|shown| shown.room == *room)
        && app.room_may_read(room, &guard, now))
}

/// Whether the reconciler has not looked at an incident that can turn out to be a symptom.
fn awaits_cause(incident: &Incident, handling: &Handling) -> bool {
    let is_untouched =
        handling.diagnosis.is_none() && handling.note.is_none() && handling.execution.is_none();
    is_untouched
        && incident.end.is_none()
        && matches!(incident.group, Group::Workload { .. } | Group::Node { .. })
}
