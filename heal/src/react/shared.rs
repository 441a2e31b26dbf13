//! One fix for all workloads that a change of a ConfigMap has harmed.
//!
//! Their incidents are symptoms of the first one. Its rule waits until no more of them arrive, and its
//! request restarts them all.

use crate::healer::Healer;
use jiff::{SignedDuration, Timestamp};
use language::RESTORE_PREVIOUS;
use ledger::{IncidentFilter, RequestView, Result};
use model::incident::{Cause, Group, Handling, Incident, ProposedStep, RuleExecution, Silence};
use model::{IncidentId, WORKLOADS, pack};

/// The alerts of one cause arrive at most this far apart.
const QUIET: SignedDuration = SignedDuration::from_secs(10);
/// An incident waits at most this long for the others.
const LONGEST_WAIT: SignedDuration = SignedDuration::from_mins(3);
/// How often an incident looks whether the others have arrived.
pub(super) const POLL: SignedDuration = SignedDuration::from_secs(5);
/// People get at least this long to approve a proposal before a larger one replaces it.
const SHORTEST_OFFER: SignedDuration = SignedDuration::from_mins(1);
const MAX_READERS: usize = 200;
/// Maximum number of open incidents of a namespace that Petrel searches for readers.
const MAX_INCIDENTS: u32 = 1_000;

pub(super) const GATHERING: &str = "Petrel checks which other workloads have the same cause";
pub(super) const OUTGROWN: &str = "more workloads have the same cause, so a new request repairs them all";

/// The harmed readers of a ConfigMap.
#[derive(Default)]
pub(super) struct Readers {
    /// Such as `deployment/web`, in the order of their incidents.
    pub names: Vec<String>,
    /// Whether more are likely to follow at once.
    is_growing: bool,
}

/// Returns the readers for which an incident stands. There are none if its cause is no ConfigMap.
/// Leaves out those whose own incident a person has taken over, denied or silenced.
pub(super) async fn readers(healer: &Healer, id: IncidentId, now: Timestamp) -> Result<Readers> {
    let incidents = || healer.ledger.incidents();
    let Some((own, handling)) = incidents().incident(id).await? else { return Ok(Readers::default()) };
    let Some(map) = handling.cause().and_then(Cause::config_map) else { return Ok(Readers::default()) };
    let filter = IncidentFilter {
        open: true,
        cluster: own.group.cluster().map(String::from),
        namespace: own.group.namespace().map(String::from),
        limit: MAX_INCIDENTS,
        ..IncidentFilter::default()
    };
    let (open, silences) = (incidents().find_incidents(&filter).await?, incidents().silences(now).await?);
    let is_reader = |(other, theirs): &&(Incident, Handling)| {
        theirs.parent() == Some(id)
            && theirs.cause().and_then(Cause::config_map) == Some(map)
            && other.active > 0
            && !theirs.leading_event().is_some_and(|event| other.is_held_for(event))
            && Silence::of_incident(&silences, other, theirs, now).is_none()
    };
    let others = open.iter().rev().filter(is_reader).map(|(other, _)| other);
    let harmed: Vec<&Incident> = std::iter::once(&own).chain(others).collect();
    let mut names = Vec::new();
    for name in harmed.iter().filter_map(|one| name_of(&one.group)) {
        if names.len() < MAX_READERS && !names.contains(&name) {
            names.push(name);
        }
    }
    let is_unexplored = |(other, theirs): &(Incident, Handling)| {
        (theirs.diagnosis.is_none() || theirs.is_cause_unread())
            && now.duration_since(other.times.detected) < LONGEST_WAIT
            && name_of(&other.group).is_some()
    };
    let is_growing = open.iter().any(is_unexplored)
        || harmed.iter().any(|one| now.duration_since(one.times.detected) < QUIET);
    Ok(Readers { names, is_growing })
}

fn name_of(group: &Group) -> Option<String> {
    let Group::Workload { workload, .. } = group else { return None };
    WORKLOADS.contains(&workload.kind).then(|| format!("{}/{}", workload.kind.to_lowercase(), workload.name))
}

/// Whether a rule that [`restores`] must wait for more incidents with the same cause.
pub(super) async fn is_gathering(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    now: Timestamp,
) -> Result<bool> {
    let may_wait = handling.parent().is_none()
        && handling.cause().and_then(Cause::config_map).is_some()
        && now.duration_since(incident.times.detected) < LONGEST_WAIT;
    Ok(may_wait && readers(healer, incident.id, now).await?.is_growing)
}

pub(super) fn restores(execution: &RuleExecution) -> bool {
    let is_restore = |step: &ProposedStep| matches!(step, ProposedStep::Action { action, .. } if action == RESTORE_PREVIOUS);
    execution.then.iter().any(is_restore)
}

/// Whether the proposal of a shipped rule lacks harmed readers, and nobody has voted on it.
pub(super) async fn is_outgrown(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    view: &RequestView,
    now: Timestamp,
) -> Result<bool> {
    let may_replace = pack::is_shipped(&execution.rule)
        && view.votes.is_empty()
        && now.duration_since(view.request.created_at) >= SHORTEST_OFFER;
    let Some(asked) = view.request.ask.parameters["restart"].as_str().filter(|_| may_replace) else {
        return Ok(false);
    };
    let Readers { names, is_growing } = readers(healer, incident.id, now).await?;
    Ok(!is_growing && names.iter().any(|name| asked.split(',').all(|one| one != name)))
}
