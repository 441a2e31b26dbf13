//! Finds the likely cause of an incident.
//!
//! | module | |
//! |---|---|
//! | `find` | asks [`crate::why`] about the workload or the node of an incident |
//! | `harm` | decides which alerts a change can explain |
//! | `neighbours` | takes the blame from a release if other workloads have the same trouble |
//! | `link` | joins the incidents that have one cause |
//! | `zone` | widens a node that is down to its zone |
//! | `chart` | finds the signal that is wrong, for the incident's card |

pub mod chart;
mod find;
mod harm;
mod link;
mod neighbours;
mod zone;

pub use find::{alert_about, subject_of};
pub use harm::{names_harm, reports_harm, symptom};
pub use neighbours::acquit_release;

use crate::Healer;
use jiff::{SignedDuration, Timestamp};
use ledger::{IncidentContext, Result};
use model::IncidentId;
use model::incident::{Cause, Diagnosis, Group, Handling, Incident};

/// Petrel looks at a new problem and at a symptom this often, and at an old problem less often.
const SHORTEST_PAUSE: SignedDuration = SignedDuration::from_secs(50);
const LONGEST_PAUSE: SignedDuration = SignedDuration::from_mins(30);

/// The result of a search for the cause, before it is stored.
pub struct Look {
    found: Option<Cause>,
    is_unread: bool,
    /// The cause, if other incidents can share it.
    source: Option<Group>,
    at: Timestamp,
}

impl Look {
    /// Whether the result concerns no other incident, so that any change of this one can store it.
    pub fn is_own(&self, handling: &Handling) -> bool {
        self.source.is_none() && handling.parent().is_none()
    }

    /// Puts the result into `handling` if it concerns no other incident.
    pub fn apply(&self, incident: &Incident, handling: &mut Handling) {
        if self.is_own(handling) {
            handling.diagnosis = Some(self.conclude(incident, handling, &[]));
        }
    }

    /// Stores the result, and links the incident to that of its cause. Returns the incident if it is open.
    pub async fn store(&self, healer: &Healer, id: IncidentId) -> Result<Option<(Incident, Handling)>> {
        let decide = |own: &Incident, handling: &Handling, related: &[(Incident, Handling)]| {
            self.conclude(own, handling, related)
        };
        healer.ledger.incidents().store_diagnosis(id, self.source.as_ref(), decide).await
    }

    fn conclude(&self, own: &Incident, handling: &Handling, related: &[(Incident, Handling)]) -> Diagnosis {
        let next = link::conclude(own, handling, self.found.clone(), related, self.at);
        keep_cause(handling, Diagnosis { is_outdated: false, is_unread: self.is_unread, ..next })
    }
}

/// Looks for the cause if that is due, and stores it. Returns the incident if it has done so.
pub async fn diagnose(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    now: Timestamp,
) -> Result<Option<(Incident, Handling)>> {
    if !is_due(incident, handling, now) {
        return Ok(None);
    }
    let context = healer.ledger.incidents().context(incident).await?;
    match Box::pin(look(healer, incident, handling, &context, now)).await? {
        Some(look) => Box::pin(look.store(healer, incident.id)).await,
        None => Ok(None),
    }
}

/// Looks for the cause if that is due.
pub async fn look(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    context: &IncidentContext,
    now: Timestamp,
) -> Result<Option<Look>> {
    // During a later outage of the same object, Petrel would find the cause of that one.
    let is_later_outage = |other: &Incident| other.is_outage() && other.times.began > incident.times.began;
    if !is_due(incident, handling, now) || context.others.iter().any(is_later_outage) {
        return Ok(None);
    }
    let event = handling.leading_event();
    let found = match event {
        Some(event) => Box::pin(find::find_cause(healer, (incident, handling), context, event, now)).await,
        None => Ok(None),
    };
    let is_unread = found.is_err();
    // The last cause of this alert still holds. `link` decides how long a symptom stays one.
    let found = found.unwrap_or_else(|find::Unreadable| {
        let last =
            handling.diagnosis.as_ref().filter(|last| last.alert == event.map(|one| one.fingerprint))?;
        last.cause.clone().filter(|_| !last.is_outdated && !handling.is_symptom(&incident.group))
    });
    let found = Box::pin(zone::add(healer, &incident.group, found)).await?;
    let source = found.as_ref().and_then(|cause| cause.source(&incident.group));
    Ok(Some(Look { found, is_unread, source, at: now }))
}

/// Lets the record keep the cause of an alert if a later look explains less.
fn keep_cause(handling: &Handling, mut next: Diagnosis) -> Diagnosis {
    let is_same_alert = handling.diagnosis.as_ref().is_some_and(|last| last.alert == next.alert);
    if let Some((known, event)) =
        handling.last_cause().zip(handling.leading_event()).filter(|_| is_same_alert)
        && let Some((_, found)) = &mut next.last_found
        && explains_less(found, known, event.started)
    {
        found.clone_from(known);
    }
    next
}

/// Whether `found` is only a guess, or a change that came after the alert `began`, such as its repair.
fn explains_less(found: &Cause, known: &Cause, began: Timestamp) -> bool {
    found.finding.change.as_ref().is_some_and(|change| change.at > began)
        || found.finding.unsure && !known.finding.unsure
}

/// What Petrel knows about the cause when a rule is about to make a request.
pub enum Recheck {
    Looked,
    /// A new look has found that the incident is a symptom.
    Symptom,
    /// The look has failed, although the cluster answers now.
    Unread,
    /// The cluster does not answer, so a later look can still come before the request.
    Unavailable(String),
}

/// Checks that the last look has not failed. Repeats a failed one if `may_look`.
pub async fn recheck(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    may_look: bool,
    now: Timestamp,
) -> Result<Recheck> {
    if !handling.is_cause_unread() {
        return Ok(Recheck::Looked);
    }
    if let Some(cluster) = incident.group.cluster().and_then(|name| healer.clusters.get(name).ok())
        && let Err(error) = Box::pin(cluster.probe()).await
        && error.is_unavailable()
    {
        return Ok(Recheck::Unavailable(error.to_string()));
    }
    if !may_look {
        return Ok(Recheck::Unread);
    }
    let mut outdated = handling.clone();
    outdated.outdate_cause();
    Ok(match Box::pin(diagnose(healer, incident, &outdated, now)).await? {
        Some((own, handling)) if handling.is_symptom(&own.group) => Recheck::Symptom,
        Some((_, handling)) if !handling.is_cause_unread() => Recheck::Looked,
        _ => Recheck::Unread,
    })
}

/// Repeats a look that has failed, if that is due. Returns true if the incident is then a symptom.
pub async fn turns_out_a_symptom(healer: &Healer, id: IncidentId, now: Timestamp) -> Result<bool> {
    let stored = healer.ledger.incidents().incident(id).await?;
    let Some((incident, handling)) = stored.filter(|(_, handling)| handling.is_cause_unread()) else {
        return Ok(false);
    };
    let diagnosed = Box::pin(diagnose(healer, &incident, &handling, now)).await?;
    Ok(diagnosed.is_some_and(|(own, handling)| handling.is_symptom(&own.group)))
}

/// Returns when Petrel last saw the cause of a symptom, if it has not found that cause since.
pub fn cause_last_seen(handling: &Handling) -> Option<Timestamp> {
    let diagnosis = handling.diagnosis.as_ref().filter(|diagnosis| diagnosis.cause.is_some())?;
    diagnosis.last_found.as_ref().map(|(at, _)| *at).filter(|at| *at < diagnosis.at)
}

fn is_due(incident: &Incident, handling: &Handling, now: Timestamp) -> bool {
    // After the harm, a look would find only its repair.
    if incident.harm_ended.is_some() {
        return false;
    }
    let Some(last) = &handling.diagnosis else { return true };
    last.is_outdated
        || now >= next_look(incident, handling)
        || last.alert != handling.leading_event().map(|event| event.fingerprint)
}

/// Returns when Petrel looks for the cause again, unless another alert leads the incident earlier.
pub fn next_look(incident: &Incident, handling: &Handling) -> Timestamp {
    let Some(last) = &handling.diagnosis else { return Timestamp::MIN };
    let age = last.at.duration_since(incident.problem_since.unwrap_or(incident.times.detected));
    let pause = match handling.is_symptom(&incident.group) {
        true => SHORTEST_PAUSE,
        false => (age / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE),
    };
    last.at.saturating_add(pause).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::{ChangeKind, Fault, ObjectRef};
    use model::examples::{self, at};

    #[test]
    fn neither_a_later_change_nor_a_guess_replaces_a_cause() {
        let (web, fault) = (ObjectRef::new("Deployment", "shop", "web"), Fault::ZeroReplicas);
        let mut known = examples::cause(web, fault, Some(ChangeKind::Edit));
        known.finding.unsure = false;
        let mut guess = known.clone();
        guess.finding.unsure = true;
        assert!(explains_less(&known, &known, at(-60)) && explains_less(&guess, &known, at(60)));
        assert!(!explains_less(&known, &guess, at(60)));
    }
}
