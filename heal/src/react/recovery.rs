//! Ends an outage when its harm has ended, although alerts still fire.
//!
//! Alerts look back, some for hours. One that outlasts its outage for longer than that is a problem
//! of its own, and gets a new incident.

use super::audit::actor_of;
use crate::healer::Healer;
use crate::intake::alert_state::Suppression;
use crate::intake::kubernetes::watcher_event;
use actions::health::latest_watch;
use actions::watcher::ProblemKind;
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingChange, HealingEntry, HealingState, HistoryWindow, Result};
use model::event::Event;
use model::incident::{ALERT_LAG, Alert, Group, Handling, Harm, Incident};
use model::{Health, IncidentId, Target, WorkloadWatch, entry_kind};
use serde_json::json;
use std::collections::{BTreeSet, HashMap};

/// How long an alert about errors, latency or pods can look back.
const LOOKS_BACK: SignedDuration = SignedDuration::from_mins(30);
/// The slowest of the usual alerts about an error budget ends six hours after the recovery.
const BURN_LOOKS_BACK: SignedDuration = SignedDuration::from_hours(7);

/// The good health of a workload after its outage.
#[derive(Clone, Copy)]
struct GoodHealth {
    at: Timestamp,
    /// Whether the signals had shown the harm. Otherwise good signals prove nothing.
    covers_signals: bool,
}

impl GoodHealth {
    /// Returns `None` unless Petrel has itself seen both the harm and its end.
    fn of(watch: &WorkloadWatch, incident: &Incident) -> Option<GoodHealth> {
        let (last, earlier) = watch.progress.verdicts.split_last()?;
        let is_good =
            matches!(last.health, Health::NotWorse(_) | Health::TooLittleTraffic | Health::RequestsEnded);
        let covers_signals =
            earlier.iter().any(|one| matches!(one.health, Health::Worse { .. } | Health::RequestsEnded));
        let has_new_pods = last.changed_at > incident.times.began
            && ProblemKind::ALL.iter().any(|kind| incident.names.contains(kind.name()));
        (is_good && watch.due_at.is_none() && (covers_signals || has_new_pods))
            .then_some(GoodHealth { at: last.at, covers_signals })
    }

    /// Whether an alert only reports the time before this recovery. Petrel's own alerts about pods
    /// and releases always report the present.
    fn outdates(self, (alert, event): &(Alert, Event)) -> bool {
        let is_present = event.is_from_watcher() || event.source.starts_with(crate::verdict::SOURCE);
        let is_measured = Harm::of(&alert.name).is_some_and(|harm| self.covers_signals || harm.is_of_pods());
        is_measured && !is_present && alert.since < self.at
    }
}

/// Whether no active alert reports present harm. A rule that answers a mere warning may finish.
fn has_harm_ended(alerts: &[(Alert, Event)], health: Option<GoodHealth>, is_rule_running: bool) -> bool {
    let mut harm = alerts.iter().filter(|(alert, _)| alert.is_harm()).peekable();
    match harm.peek() {
        Some(_) => health.is_some_and(|health| harm.all(|one| health.outdates(one))),
        None => !alerts.is_empty() && !is_rule_running,
    }
}

/// Records the end of an outage's harm. Returns the incident if it has changed.
pub(super) async fn notice(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    now: Timestamp,
) -> Result<Option<(Incident, Handling)>> {
    if !incident.is_outage() || !incident.holds_alerts() || incident.active == 0 {
        return Ok(None);
    }
    let health = match &incident.group {
        Group::Workload { cluster: Some(cluster), namespace, workload } if incident.harm().is_some() => {
            let target = Target::new(cluster, namespace.as_deref(), &workload.kind, &workload.name);
            latest_watch(&healer.ledger, &target).await?.and_then(|watch| GoodHealth::of(&watch, incident))
        }
        _ => None,
    };
    if health.is_none() && incident.active == incident.alerts {
        return Ok(None);
    }
    let alerts = healer.ledger.incidents().alerts(incident.id).await?;
    if !has_harm_ended(&alerts, health, handling.execution.is_some()) {
        return Ok(None);
    }
    let decide = |HealingState { incident, handling, alerts, .. }| {
        if !incident.holds_alerts() || !has_harm_ended(&alerts, health, handling.execution.is_some()) {
            return (None, None);
        }
        let change = end_harm(incident, handling, now);
        let next = (change.incident.clone(), change.handling.clone());
        (Some(change), Some(next))
    };
    let none = HistoryWindow::default();
    Ok(healer.ledger.incidents().change_incident(incident.id, &none, now, decide).await?.flatten())
}

fn end_harm(incident: Incident, handling: Handling, now: Timestamp) -> HealingChange {
    let incident = incident.record_end_of_harm(now);
    let ended = incident.end.as_ref().map(|end| HealingEntry {
        kind: entry_kind::INCIDENT_ENDED,
        actor: actor_of(&incident).to_string(),
        request: None,
        body: json!({
            "incident": incident.id, "where": incident.group.to_string(), "severity": incident.severity,
            "end": end, "times": incident.times,
        }),
    });
    HealingChange { entries: Vec::from_iter(ended), ..HealingChange::new(incident, handling, now) }
}

/// Reports the alerts again that have outlasted their outage for too long.
pub async fn report_outlasting_alerts(healer: &Healer, now: Timestamp) -> Result<()> {
    let firing = healer.ledger.incidents().firing_alerts(None).await?;
    let ids: BTreeSet<IncidentId> = firing.iter().filter_map(|(alert, _)| alert.incident).collect();
    let incidents = healer.ledger.incidents().incidents_with(&Vec::from_iter(ids)).await?;
    let ends: HashMap<IncidentId, Timestamp> =
        incidents.iter().filter_map(|(incident, _)| Some((incident.id, incident.harm_ended?))).collect();
    for (alert, mut event) in firing {
        let Some(ended) = alert.incident.and_then(|id| ends.get(&id)) else { continue };
        let patience = match Harm::of(&alert.name) {
            Some(Harm::BudgetBurn) => BURN_LOOKS_BACK,
            Some(_) => LOOKS_BACK,
            None => ALERT_LAG,
        };
        if now.duration_since(*ended) >= patience && Suppression::of(&event).is_none() {
            event.id = format!("{}/outlasts/{ended}", alert.fingerprint);
            event.annotations.insert(Alert::OUTLASTS.into(), String::new());
            healer.ledger.signals().receive_events("petrel", &[watcher_event(event)], now).await?;
        }
    }
    Ok(())
}
