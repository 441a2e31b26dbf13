//! The cause on the card of an incident, and the other incidents that the card stands for.

use super::{Card, GuardedField, draw};
use crate::App;
use crate::access::{Guard, guard, permission};
use crate::shown::Shown;
use actions::policy::{Access, Scope};
use ledger::LedgerError;
use model::incident::{Handling, Incident};
use std::collections::BTreeSet;

/// Maximum number of symptoms that a card names.
const MAX_NAMED: usize = 12;

/// Returns the sentence about the cause, and the permissions to read it.
pub fn sentence(incident: &Incident, handling: &Handling) -> Option<(String, Vec<Access>)> {
    // A repair removes the cause, and the incident keeps it.
    let is_repaired = !incident.holds_alerts() || !incident.healings.is_empty();
    let cause =
        handling.last_cause().filter(|_| is_repaired || handling.cause().is_some()).or(handling.cause())?;
    let mut needs = vec![Access { query: permission::DESCRIBE.into(), ..guard::incident(&incident.group) }];
    let callee = cause.elsewhere(&incident.group).filter(|_| cause.callee().is_some());
    needs.extend(callee.as_ref().map(guard::incident));
    // The sentence names fields of the objects at fault, which can be in other namespaces.
    for object in [&cause.finding.object].into_iter().chain(&cause.finding.workload) {
        let access = Access { scope: Scope::of(Some(&object.namespace)), ..needs[0].clone() };
        if !object.namespace.is_empty() && !needs.contains(&access) {
            needs.push(access);
        }
    }
    let began = handling.leading_event().map_or(incident.times.began, |event| event.started);
    let sentence = match cause.elsewhere(&incident.group).zip(heal::cause_last_seen(handling)) {
        Some((source, last_seen)) => draw::past_cause(&source, last_seen),
        None => draw::cause(cause, began),
    };
    Some((sentence, needs))
}

/// Returns the incidents that are linked to this one, or were so when they ended.
pub async fn symptoms(
    app: &App,
    incident: &Incident,
    handling: &Handling,
) -> Result<Vec<Incident>, LedgerError> {
    if handling.symptoms.is_empty() {
        return Ok(Vec::new());
    }
    let all = app.ledger.incidents().incidents_with(&handling.symptoms).await?.into_iter();
    Ok(all.filter(|(_, theirs)| theirs.parent() == Some(incident.id)).map(|(symptom, _)| symptom).collect())
}

/// Returns the permissions to read all these incidents.
pub fn readers<'a>(incidents: impl IntoIterator<Item = &'a Incident>) -> Guard {
    Guard::all(incidents.into_iter().map(|one| guard::incident(&one.group).into()))
}

/// Names the places of some incidents, one on each line.
pub fn places(incidents: &[Incident]) -> String {
    let line = |one: &Incident| format!("{}: {}", one.group.place(), one.problem());
    let lines: BTreeSet<String> = incidents.iter().map(line).collect();
    let more = (lines.len() > MAX_NAMED).then(|| format!("and {} more", lines.len() - MAX_NAMED));
    Vec::from_iter(lines.into_iter().take(MAX_NAMED).chain(more)).join("\n")
}

pub(super) async fn add(
    app: &App,
    card: &mut Card,
    incident: &Incident,
    handling: &Handling,
) -> Result<(), LedgerError> {
    let symptoms = symptoms(app, incident, handling).await?;
    if !symptoms.is_empty() {
        card.insert_guarded(
            0,
            GuardedField::SameCause,
            Shown::own(places(&symptoms)),
            readers(&symptoms).needs,
        );
    }
    if let Some((mut sentence, needs)) = sentence(incident, handling) {
        // While a rule or another incident has the fix, nobody has to look for one.
        let needs_person =
            incident.end.is_none() && handling.execution.is_none() && handling.parent().is_none();
        if let Some(cause) = handling.cause().filter(|cause| {
            needs_person && handling.last_cause() == Some(*cause) && heal::cause_last_seen(handling).is_none()
        }) {
            sentence = format!("{sentence}\n{}", draw::advice(cause));
        }
        card.begin_with_cause(sentence, needs);
    }
    Ok(())
}
