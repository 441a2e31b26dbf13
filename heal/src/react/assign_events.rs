//! Applies new events to alerts and incidents.
//! One replica does this at a time, and applies each event once, in the order of arrival. Only
//! critical alerts can overtake others.

use super::audit::{actor, actor_of, headline};
use super::owners::Owners;
use super::recovery::is_echo;
use crate::healer::{Healer, Rooms};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use ledger::{
    AlertUpdate, BatchChanges, BatchKeys, BatchState, HealingEntry, IncidentUpdate, Queue, Result, Ticker,
    WaitingEvent, Wake,
};
use model::event::{Event, EventState, Fingerprint};
use model::incident::{Alert, AlertChange, Group, Handling, Incident, assign_to_incident};
use model::{Actor, IncidentId, entry_kind};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

const BATCH_SIZE: u32 = 256;
/// Maximum number of namespaces whose pods a batch lists at the same time.
const NAMESPACES_AT_ONCE: usize = 8;
/// Minimum time between two batches. A batch needs six SQL statements, regardless of its size. An event
/// after a longer pause does not wait.
const MIN_BATCH_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between checks while events wait or alerts stop flapping. A notification triggers an
/// earlier check.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Applies new events until the process stops.
pub async fn work(healer: Healer) {
    let mut assigner = EventAssigner::default();
    let wakes = healer.ledger.subscribe();
    let mut ticker = Ticker::new(POLL_INTERVAL, &healer.stop)
        .only_when_due(&healer.ledger, Queue::Events)
        .woken_by(wakes, |wake| *wake == Wake::Event, MIN_BATCH_INTERVAL);
    while ticker.next().await {
        let began = Instant::now();
        match assigner.next_batch(&healer, || healer.now()).await {
            // More events are waiting. Pause for as long as this batch took, to leave the database
            // time for receiving new events.
            Ok(BATCH_SIZE) => {
                tokio::time::sleep(began.elapsed()).await;
                ticker.wait(Duration::ZERO);
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot assign events to incidents; trying again"),
        }
    }
}

/// The state that a replica keeps between two batches.
#[derive(Default)]
pub struct EventAssigner {
    owners: Owners,
}

impl EventAssigner {
    /// Applies the next batch of waiting events. Returns how many events it applied.
    /// Returns 0 if another replica is applying events.
    pub async fn next_batch(&mut self, healer: &Healer, clock: impl Fn() -> Timestamp) -> Result<u32> {
        let waiting = healer.ledger.signals().waiting_events(BATCH_SIZE, clock()).await?;
        if waiting.is_empty() && !healer.ledger.incidents().has_settled_alerts(clock()).await? {
            return Ok(0);
        }
        match Box::pin(assign_batch(healer, &self.owners, waiting, clock())).await {
            Err(error) if error.is_bad_value() => Box::pin(self.assign_each(healer, clock)).await,
            result => result,
        }
    }

    /// Applies the next events one by one, and drops those that the database refuses. Otherwise one
    /// event would block all later ones.
    async fn assign_each(&self, healer: &Healer, clock: impl Fn() -> Timestamp) -> Result<u32> {
        let mut count = 0;
        for row in healer.ledger.signals().waiting_events(BATCH_SIZE, clock()).await? {
            let empty = WaitingEvent { id: row.id, event: None };
            let applied = match assign_batch(healer, &self.owners, vec![row], clock()).await {
                Err(error) if error.is_bad_value() => {
                    tracing::error!(%error, "the database refuses an event, so Petrel drops it");
                    assign_batch(healer, &self.owners, vec![empty], clock()).await?
                }
                result => result?,
            };
            // Another replica is applying events. Skipping this one would change their order.
            if applied == 0 {
                break;
            }
            count += applied;
        }
        Ok(count)
    }
}

/// Finds the workload of each event, then applies the events in one transaction.
async fn assign_batch(
    healer: &Healer,
    owners: &Owners,
    waiting: Vec<WaitingEvent>,
    now: Timestamp,
) -> Result<u32> {
    let count = waiting.len() as u32;
    let mut keys =
        BatchKeys { event_ids: waiting.iter().map(|row| row.id).collect(), ..BatchKeys::default() };
    let events = with_workloads(healer, owners, waiting).await;
    for event in keys.event_ids.iter().filter_map(|id| events.get(id)) {
        keys.fingerprints.push(event.fingerprint);
        keys.groups.push(Group::of(event));
    }
    // The ledger calls `decide` inside its transaction.
    let decide = |state| decide_changes(state, &events, &healer.rooms, now);
    let is_applied = healer.ledger.incidents().apply_event_batch(&keys, now, decide).await?;
    Ok(if is_applied { count } else { 0 })
}

/// Returns the events by id, with the workloads or nodes behind their objects. Handles the events of
/// a namespace together, so that they share one list, or one timeout.
async fn with_workloads(healer: &Healer, owners: &Owners, waiting: Vec<WaitingEvent>) -> HashMap<i64, Event> {
    let mut by_namespace: BTreeMap<_, Vec<(i64, Event)>> = BTreeMap::new();
    for (id, event) in waiting.into_iter().filter_map(|row| Some((row.id, row.event?))) {
        let namespace = (event.subject.cluster.clone(), event.subject.namespace.clone());
        by_namespace.entry(namespace).or_default().push((id, event));
    }
    let look_up = |events: Vec<(i64, Event)>| async move {
        let mut found = Vec::new();
        for (id, event) in events {
            let is_firing = event.state == EventState::Firing;
            found.push((id, if is_firing { owners.complete(healer, event).await } else { event }));
        }
        stream::iter(found)
    };
    let lookups: Vec<_> = by_namespace.into_values().map(look_up).collect();
    stream::iter(lookups).buffer_unordered(NAMESPACES_AT_ONCE).flatten().collect().await
}

/// Computes how the events change alerts and incidents. Runs inside of the transaction of
/// `Ledger::apply_event_batch`, which reads `state` and stores the result.
fn decide_changes(
    state: BatchState,
    events: &HashMap<i64, Event>,
    rooms: &Rooms,
    now: Timestamp,
) -> BatchChanges {
    let mut draft = BatchDraft::new(state.alerts, state.incidents);
    for event in state.event_ids.iter().filter_map(|id| events.get(id)) {
        let mut event = event.clone();
        let outlasts = event.annotations.remove(Alert::OUTLASTS).is_some();
        if outlasts && !draft.alerts.get(&event.fingerprint).is_some_and(|alert| alert.firing) {
            continue;
        }
        let (alert, change) = match draft.alerts.remove(&event.fingerprint) {
            Some(alert) => alert.apply_event(&event, now),
            None => Alert::first(&event, now),
        };
        // An alert that its outage has left behind is a new problem if it lasts or grows worse.
        let is_left = !draft.incident_of(&alert).is_some_and(Incident::holds_alerts);
        let change =
            if is_left && (outlasts || change == AlertChange::Worse) { AlertChange::Began } else { change };
        let group = Group::of(&event);
        let firing = (event.state == EventState::Firing && change != AlertChange::Stale).then_some(event);
        draft.apply(alert, change, group, firing, now);
    }
    draft.settle(now);
    BatchChanges {
        alerts: draft.alert_updates(now),
        incidents: draft.incident_updates(rooms),
        entries: draft.entries(),
    }
}

/// Alerts and incidents while events are being applied to them.
#[derive(Default)]
struct BatchDraft {
    alerts: HashMap<Fingerprint, Alert>,
    incidents: HashMap<IncidentId, Incident>,
    /// The open and the recently ended incidents of each group.
    by_group: HashMap<Group, BTreeSet<IncidentId>>,
    changed_alerts: BTreeMap<Fingerprint, ChangedAlert>,
    changed_incidents: BTreeSet<IncidentId>,
    /// New incidents, each with its first event.
    opened: HashMap<IncidentId, Event>,
}

#[derive(Default)]
struct ChangedAlert {
    /// The last event that reported the alert as firing, if there was one in this batch.
    event: Option<Event>,
    has_begun: bool,
}

impl BatchDraft {
    fn new(alerts: Vec<Alert>, incidents: Vec<Incident>) -> BatchDraft {
        let alerts = alerts.into_iter().map(|alert| (alert.fingerprint, alert)).collect();
        let mut draft = BatchDraft { alerts, ..BatchDraft::default() };
        for incident in incidents {
            draft.insert(incident);
        }
        draft
    }

    fn insert(&mut self, incident: Incident) {
        self.by_group.entry(incident.group.clone()).or_default().insert(incident.id);
        self.incidents.insert(incident.id, incident);
    }

    fn incident_of(&self, alert: &Alert) -> Option<&Incident> {
        self.incidents.get(&alert.incident?)
    }

    /// Applies a change of an alert to its incident. Opens an incident if the alert has none.
    fn apply(
        &mut self,
        alert: Alert,
        change: AlertChange,
        group: Group,
        firing: Option<Event>,
        now: Timestamp,
    ) {
        let own = self.incident_of(&alert);
        let of_group =
            self.by_group.get(&group).into_iter().flatten().filter_map(|id| self.incidents.get(id));
        // Petrel may have found another object for the alert when it last began.
        let known = Vec::from_iter(of_group.chain(own.filter(|incident| incident.end.is_none())));
        let candidate = if change == AlertChange::Began { Incident::for_alert(&known, &alert) } else { own };
        if let Some(ended) = candidate.filter(|one| change == AlertChange::Began && is_echo(&alert, one, now))
        {
            let alert = Alert { incident: Some(ended.id), ..alert };
            return self.record_change(alert, change, None, firing);
        }
        let new_id = IncidentId::new();
        let (alert, mut incident) = assign_to_incident(alert, change, candidate.cloned(), group, new_id, now);
        if let Some(new) = incident.take_if(|incident| incident.id == new_id) {
            incident = Some(new.beside(&known));
            self.opened.extend(firing.clone().map(|event| (new_id, event)));
        }
        // Rules match the stored event, so a warning must not replace an active critical one.
        let firing = firing.filter(|event| !alert.has_higher_severity_than(event));
        // Nor may a repetition for which Petrel could not read the cluster.
        let is_again = change == AlertChange::Again;
        let firing = firing.filter(|event| !(is_again && event.subject.knows_less_than(&alert.subject)));
        self.record_change(alert, change, incident, firing);
    }

    /// Adds a changed alert to the batch, and its incident if that has changed too.
    fn record_change(
        &mut self,
        alert: Alert,
        change: AlertChange,
        incident: Option<Incident>,
        firing: Option<Event>,
    ) {
        if let Some(incident) = incident {
            self.changed_incidents.insert(incident.id);
            self.insert(incident);
        }
        let changed = self.changed_alerts.entry(alert.fingerprint).or_default();
        changed.event = firing.or(changed.event.take());
        changed.has_begun |= change == AlertChange::Began;
        self.alerts.insert(alert.fingerprint, alert);
    }

    /// Ends the flapping of alerts whose state has not changed for a while.
    fn settle(&mut self, now: Timestamp) {
        let flapping: Vec<Alert> = self.alerts.values().filter(|alert| alert.flapping).cloned().collect();
        for alert in flapping {
            if let (alert, Some(change)) = alert.settle(now) {
                let current = self.incident_of(&alert).cloned();
                let incident = current.and_then(|incident| incident.apply_change(&alert, change, now));
                self.record_change(alert, change, incident, None);
            }
        }
    }

    fn alert_updates(&self, now: Timestamp) -> Vec<AlertUpdate> {
        let row = |(fingerprint, changed): (&Fingerprint, &ChangedAlert)| {
            let alert = self.alerts.get(fingerprint)?;
            Some(AlertUpdate {
                alert: alert.clone(),
                settle_at: alert.settles_at(),
                began_at: changed.has_begun.then_some(now),
                event: changed.event.clone(),
            })
        };
        self.changed_alerts.iter().filter_map(row).collect()
    }

    fn incident_updates(&self, rooms: &Rooms) -> Vec<IncidentUpdate> {
        let row = |id: &IncidentId| {
            let incident = self.incidents.get(id)?;
            let (opened, cluster) = (self.opened.get(id), incident.group.cluster());
            let evidence = opened.map(|event| event.evidence.clone()).unwrap_or_default();
            Some(IncidentUpdate {
                incident: incident.clone(),
                handling: Handling { evidence, event: opened.cloned(), ..Handling::default() },
                rooms: if opened.is_some() { rooms.of(cluster) } else { Vec::new() },
            })
        };
        self.changed_incidents.iter().filter_map(row).collect()
    }

    fn entries(&self) -> Vec<HealingEntry> {
        let mut entries = Vec::new();
        for incident in self.changed_incidents.iter().filter_map(|id| self.incidents.get(id)) {
            let (id, group, severity) = (incident.id, incident.group.to_string(), incident.severity);
            let mut add = |kind, actor: Actor, body| {
                entries.push(HealingEntry { kind, actor: actor.to_string(), request: None, body });
            };
            if let Some(event) = self.opened.get(&id) {
                let body =
                    json!({ "incident": id, "where": group, "severity": severity, "says": headline(event) });
                add(entry_kind::INCIDENT_OPENED, actor(&event.name), body);
            }
            if incident.end.is_some() {
                let body = json!({
                    "incident": id, "where": group, "severity": severity,
                    "end": incident.end, "times": incident.times,
                });
                add(entry_kind::INCIDENT_ENDED, actor_of(incident), body);
            }
        }
        entries
    }
}
