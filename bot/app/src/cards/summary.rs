//! The summary that stands for the incidents beyond the ceiling of a room: how many, where, and why.

use super::{Button, Card, CardField, FieldAttributes, Tone, cause, draw};
use crate::App;
use crate::access::{Guard, GuardedPart, guard};
use crate::shown::Shown;
use jiff::Timestamp;
use ledger::{Delivery, LedgerError};
use model::event::Severity;
use model::incident::{Cause, Handling, Incident};
use model::{Platform, RequestId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of places, and of causes.
const MAX_LINES: usize = 3;
const FOOTER: &str = "Too many for a card each. `incident <ID>` or `request <ID>` brings a card here.";

/// Draws a summary with the incidents that the readers of its delivery may see (G13).
pub async fn summary(app: &App, delivery: &Delivery, now: Timestamp) -> Result<Card, LedgerError> {
    let room = &delivery.room;
    let mut incidents = incidents(app, delivery).await?;
    let person = match &delivery.only_for {
        Some(actor) => Some(app.gate.who(actor).await?),
        None => None,
    };
    // Thousands of incidents need only a few different permissions.
    let mut answers = BTreeMap::new();
    incidents.retain(|(incident, _)| {
        *answers.entry(guard::incident(&incident.group)).or_insert_with_key(|access| {
            let guard = Guard::from(access.clone());
            match &person {
                Some(who) => who.as_ref().is_some_and(|who| app.may_read(who, &guard, now)),
                None => app.room_may_read(room, &guard, now),
            }
        })
    });
    if incidents.is_empty() {
        return Ok(without_figures());
    }
    let card = with_figures(&incidents, &app.requests_needing_approval().await?.into_iter().collect());
    let groups = app.config.room(room).and_then(|room| room.groups.as_ref());
    if person.is_some() || !room.is_on(Platform::Console) || app.all_may_read(groups, &card.guard, now) {
        return Ok(card);
    }
    // The console stores one card for all readers. Those who may read only some of the incidents
    // still need the buttons, which show each person their own.
    let mut shared = Card { fields: card.fields, guard: card.guard, ..without_figures() };
    shared.guard.symptoms = std::mem::take(&mut shared.guard.needs);
    shared.guard.cause.extend(shared.guard.symptoms.clone());
    for field in &mut shared.fields {
        field.attributes.part.get_or_insert(GuardedPart::Symptoms);
    }
    Ok(shared)
}

/// Reads the folded incidents, and the symptoms that their cards would have named.
async fn incidents(app: &App, delivery: &Delivery) -> Result<Vec<(Incident, Handling)>, LedgerError> {
    let ids = app.ledger.chat().summarized(delivery.card).await?;
    let mut incidents = app.ledger.incidents().incidents_with(&ids).await?;
    let folded = BTreeSet::from_iter(ids);
    let symptoms = incidents.iter().flat_map(|(_, handling)| &handling.symptoms);
    let symptoms: Vec<_> = symptoms.filter(|id| !folded.contains(*id)).copied().collect();
    let symptoms = app.ledger.incidents().incidents_with(&symptoms).await?.into_iter();
    incidents
        .extend(symptoms.filter(|(_, handling)| handling.parent().is_some_and(|id| folded.contains(&id))));
    Ok(incidents)
}

fn without_figures() -> Card {
    Card {
        buttons: vec![
            Button::command("fixes", "Review fixes", "waiting".into()),
            Button::command("incidents", "List incidents", "incidents".into()),
        ],
        footer: Some(FOOTER.into()),
        link: Some("/incidents".into()),
        ..Card::titled(Tone::Neutral, "More incidents")
    }
}

fn with_figures(all: &[(Incident, Handling)], awaiting: &BTreeSet<RequestId>) -> Card {
    let open: Vec<_> = all.iter().filter(|(incident, _)| incident.end.is_none()).collect();
    let critical = open.iter().filter(|(incident, _)| incident.severity == Severity::CRITICAL).count();
    let is_escalated = |incident: &Incident| incident.escalated.is_some() && incident.attended_by().is_none();
    let escalated = open.iter().filter(|(incident, _)| is_escalated(incident)).count();
    let fixes: BTreeSet<RequestId> = open.iter().filter_map(|(_, handling)| handling.request).collect();
    let fixes = fixes.intersection(awaiting).count();
    let counts = [
        (open.len(), "open"),
        (critical, "critical"),
        (escalated, "escalated"),
        (fixes, "to approve"),
        (all.len() - open.len(), "ended"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} {word}"));

    let mut card = Card {
        title: draw::count(all.len() as u64, "more incident"),
        tone: match (open.len(), critical + escalated) {
            (0, _) => Tone::Good,
            (_, 0) => Tone::Bad,
            _ => Tone::Urgent,
        },
        finished: open.is_empty(),
        guard: cause::readers(all.iter().map(|(incident, _)| incident)),
        ..without_figures()
    };
    card.buttons.retain(|button| !open.is_empty() && (fixes > 0 || button.id != "fixes"));
    // While some incidents are open, the places and causes are theirs.
    let shown = if open.is_empty() { all.iter().collect() } else { open };
    let mut causes = Vec::new();
    for (incident, handling) in &shown {
        let needs = cause::sentence(incident, handling).into_iter().flat_map(|(_, needs)| needs);
        needs.for_each(|access| card.guard.require(GuardedPart::Cause, access));
        let known = if incident.end.is_some() { handling.last_cause() } else { handling.cause() };
        causes.extend(known.and_then(cause_name));
    }
    card.fields = vec![
        CardField::key("Incidents", Shown::own(Vec::from_iter(counts).join(", "))),
        CardField::key("Where", largest(shown.iter().map(|(incident, _)| place(incident)))),
    ];
    if !causes.is_empty() {
        let attributes = FieldAttributes { part: Some(GuardedPart::Cause), is_key: true, role: None };
        card.fields.push(CardField { attributes, ..CardField::new("Largest causes", largest(causes)) });
    }
    card
}

fn place(incident: &Incident) -> String {
    let parts = [incident.group.cluster().or(Some("?")), incident.group.namespace()];
    Vec::from_iter(parts.into_iter().flatten()).join("/")
}

/// Names the object at fault, or the kind of cause if each workload has its own. The name has no
/// free text (G12).
fn cause_name(cause: &Cause) -> Option<String> {
    let finding = &cause.finding;
    let object = finding.change.as_ref().map_or(&finding.object, |change| &change.object);
    match cause.word() {
        _ if *object != cause.subject && object.namespace.is_empty() => Some(object.to_string()),
        _ if *object != cause.subject => Some(format!("{}/{object}", object.namespace)),
        "" => None,
        word => Some(word.replace('-', " ")),
    }
}

/// Lists the most frequent names with their numbers, one on each line.
fn largest(names: impl IntoIterator<Item = String>) -> Shown {
    let mut counts = BTreeMap::<String, usize>::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let rest = counts.split_off(counts.len().min(MAX_LINES));
    let others = (!rest.is_empty()).then(|| {
        let incidents: usize = rest.iter().map(|(_, count)| count).sum();
        format!("{}: {incidents}", draw::count(rest.len() as u64, "other"))
    });
    let lines = counts.iter().map(|(name, count)| format!("{}: {count}", super::visible::line(name)));
    Shown::own(Vec::from_iter(lines.chain(others)).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::{ChangeKind, Fault, ObjectRef, ProbeKind, ProbeProblem};
    use model::examples;

    #[test]
    fn the_largest_come_first_and_the_rest_is_counted() {
        let names = ["a", "b", "b", "c", "c", "c", "d", "e"].map(String::from);
        assert_eq!(largest(names), "c: 3\nb: 2\na: 1\n2 others: 2");
    }

    #[test]
    fn a_cause_is_named_by_its_object_unless_that_is_the_workload_itself() {
        let problem = ProbeProblem::Port { asks: "8081".into(), listens: vec![8080] };
        let fault = Fault::Probe { container: "app".into(), probe: ProbeKind::Liveness, problem };
        let release = ChangeKind::Release { revision: 2, image: None };
        let mut cause = examples::cause(ObjectRef::new("Deployment", "shop", "web"), fault, Some(release));
        assert_eq!(cause_name(&cause).unwrap(), "release");
        cause.finding.change.as_mut().unwrap().object = ObjectRef::new("ConfigMap", "shop", "settings");
        assert_eq!(cause_name(&cause).unwrap(), "shop/ConfigMap settings");
    }
}
