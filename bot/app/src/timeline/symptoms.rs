//! The symptoms in a timeline: incidents, Kubernetes events and new log messages.

use super::{
    events::{event_lines, important_events},
    line::{MAX_ROWS_PER_SOURCE, TimelineLine},
    subject::{TimelineObject, TimelineSubject},
};
use crate::{
    access::{guard, permission},
    cards::{Tone, draw},
};
use actions::policy::{Access, Scope};
use heal::intake::messages::{LogMessage, Messages, place_of};
use jiff::Timestamp;
use ledger::{IncidentFilter, Ledger, LedgerError};
use model::incident::Incident;
use model::{EventSearch, Kind};

/// Maximum number of new log messages in a timeline. A new release can write many of them.
const MAX_MESSAGES: usize = 10;

/// Returns incidents, events and new log messages of the subject.
pub(super) async fn read_symptoms(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let filter = IncidentFilter { since: Some(since), ..subject.incident_filter(MAX_ROWS_PER_SOURCE) };
    let mut incidents = ledger.incidents().find_incidents(&filter).await?;
    ledger.incidents().credit_fixes_of_causes(&mut incidents).await?;
    let mut found: Vec<TimelineLine> =
        incidents.iter().flat_map(|(incident, _)| incident_lines(incident)).collect();
    // Skip the events of nodes, which `read_changes` returns.
    if subject.object.as_ref().is_none_or(|object| object.kind != Kind::Node) {
        let search = EventSearch {
            object: subject.object.clone().map(|object| (object.kind, object.name)),
            ..important_events(subject, subject.namespace.as_deref(), since)
        };
        found.extend(event_lines(ledger.inventory().cluster_events(&search).await?));
    }
    found.extend(read_new_messages(ledger, subject, since).await?);
    Ok(found)
}

/// Returns log messages that the workload has never written before.
async fn read_new_messages(
    ledger: &Ledger,
    subject: &TimelineSubject,
    since: Timestamp,
) -> Result<Vec<TimelineLine>, LedgerError> {
    let (Some(namespace), Some(TimelineObject { kind, name })) = (&subject.namespace, &subject.object) else {
        return Ok(Vec::new());
    };
    let cluster = subject.cluster.clone();
    let messages = Messages::read(ledger.signals().log_messages(&place_of(&cluster, namespace, name)).await?);
    let access = Access { query: permission::LOGS.into(), cluster, scope: Scope::of(Some(namespace)) };
    let line = |message: &LogMessage| TimelineLine {
        tone: if message.is_error { Tone::Bad } else { Tone::Neutral },
        object: Some(subject.target(kind, name)),
        ..TimelineLine::new(
            message.first,
            format!("New log message: {}", message.text),
            access.clone().into(),
        )
    };
    Ok(messages.new_since(since).into_iter().take(MAX_MESSAGES).map(line).collect())
}

/// Returns the start of an incident, and its end if it has one.
fn incident_lines(incident: &Incident) -> Vec<TimelineLine> {
    let line = |at, tone, what: &str| {
        let text = format!("Incident {}: {what}", incident.title());
        let link = Some(format!("/incidents/{}", incident.id));
        TimelineLine { tone, link, ..TimelineLine::new(at, text, guard::incident(&incident.group).into()) }
    };
    match incident.end.as_ref().zip(incident.ended_at()) {
        Some((end, at)) => vec![
            line(at, draw::end_tone(end), &draw::lower(&draw::incident_end(end))),
            line(incident.times.began, Tone::Bad, "began"),
        ],
        None => vec![line(incident.times.began, Tone::Bad, "open")],
    }
}
