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
use model::event::{Event, Severity};
use model::incident::{ALERT_LAG, Alert, Group, Handling, Harm, Incident};
use model::{
    Health, IncidentId, ServiceSignal, SignalWatch, Target, WatchedWorkload, WorkloadWatch, entry_kind,
};
use serde_json::json;
use std::collections::{BTreeSet, HashMap};

/// How long an alert about errors, latency or pods can look back.
const LOOKS_BACK: SignedDuration = SignedDuration::from_mins(30);
/// The slowest of the usual alerts about an error budget ends six hours after the recovery.
const BURN_LOOKS_BACK: SignedDuration = SignedDuration::from_hours(7);

/// An error rate below this, in millionths, is no outage.
const FEW_ERRORS: u64 = 10_000;

/// The good health of a workload after its outage. It proves nothing about harm that Petrel has
/// never seen.
#[derive(Clone, Copy)]
struct GoodHealth {
    /// When the repair took effect. An alert that begins later does not look back at the outage.
    since: Timestamp,
    /// Whether Petrel had seen the pods fail.
    covers_pods: bool,
    /// Whether the signals had shown the harm.
    covers_signals: bool,
    /// Whether the requests are as good as before the change that began the outage.
    is_as_before: bool,
}

impl GoodHealth {
    /// Reads the verdicts about the workload's last changes, whoever has made them.
    fn of_watch(watch: &WorkloadWatch, incident: &Incident) -> Option<GoodHealth> {
        let (last, earlier) = watch.progress.verdicts.split_last()?;
        let is_good =
            matches!(last.health, Health::NotWorse(_) | Health::TooLittleTraffic | Health::RequestsEnded);
        let was_worse =
            earlier.iter().any(|one| matches!(one.health, Health::Worse { .. } | Health::RequestsEnded));
        let is_changed = last.changed_at > incident.times.began;
        (is_good && watch.due_at.is_none() && last.at > incident.times.began).then_some(GoodHealth {
            since: if is_changed { last.changed_at } else { last.at },
            covers_pods: was_worse || is_changed && has_failing_pods(incident),
            covers_signals: was_worse || is_changed && has_improved(&last.health),
            is_as_before: is_changed
                && watch.began <= incident.times.began
                && matches!(last.health, Health::NotWorse(_)),
        })
    }

    /// Reads the verification of a rule's fix. A quick fix comes before the first verdict of a watch.
    fn of_fix(fix: &SignalWatch, workload: &Target, incident: &Incident) -> Option<GoodHealth> {
        let health = fix.judgement.as_ref()?;
        let is_own =
            |one: &WatchedWorkload| one.object.kind == workload.kind && one.object.name == workload.name;
        let is_good = matches!(health, Health::NotWorse(_) | Health::TooLittleTraffic);
        (is_good && fix.workloads.iter().any(is_own)).then_some(GoodHealth {
            since: fix.ready,
            covers_pods: has_failing_pods(incident),
            // The figures are those of only one workload.
            covers_signals: fix.workloads.len() == 1 && has_improved(health),
            is_as_before: false,
        })
    }

    /// Whether an alert only reports the time before this recovery. Petrel's own alerts about pods
    /// and releases always report the present. The name of a team's alert is only a hint, which is
    /// too weak to end a critical one.
    fn outdates(self, (alert, event): &(Alert, Event)) -> bool {
        let is_present = event.is_from_watcher() || event.source.starts_with(crate::verdict::SOURCE);
        let is_earlier = alert.since <= self.since;
        !is_present
            && match Harm::of(&alert.name) {
                Some(Harm::BudgetBurn) => self.covers_signals || self.is_as_before,
                Some(Harm::Errors | Harm::Latency) => {
                    is_earlier && self.covers_signals && alert.severity < Severity::CRITICAL
                }
                Some(harm) if harm.is_of_pods() => {
                    is_earlier && self.covers_pods && alert.name.starts_with("Kube")
                }
                _ => false,
            }
    }
}

fn has_failing_pods(incident: &Incident) -> bool {
    ProblemKind::ALL.iter().any(|kind| incident.names.contains(kind.name()))
}

/// Whether the figures of a verdict show both the harm and its end.
fn has_improved(health: &Health) -> bool {
    let Health::NotWorse(found) = health else { return false };
    found.figures.iter().any(|figure| match figure.signal {
        ServiceSignal::Errors | ServiceSignal::Objective(_) => {
            figure.before >= FEW_ERRORS && figure.after <= figure.before / 10
        }
        ServiceSignal::Latency => figure.after < figure.before / 3,
        _ => false,
    })
}

/// Returns the recoveries that Petrel has seen at the workload of an outage.
async fn good_health(healer: &Healer, incident: &Incident, handling: &Handling) -> Result<Vec<GoodHealth>> {
    let Group::Workload { cluster: Some(cluster), namespace, workload } = &incident.group else {
        return Ok(Vec::new());
    };
    let target = Target::new(cluster, namespace.as_deref(), &workload.kind, &workload.name);
    let watch = latest_watch(&healer.ledger, &target).await?;
    let mut found = Vec::from_iter(watch.and_then(|watch| GoodHealth::of_watch(&watch, incident)));
    if let Some(request) = handling.request.filter(|_| incident.times.acted.is_some())
        && let Some(view) = Box::pin(healer.ledger.requests().view(request)).await?
        && view.request.has_succeeded
        && let Some(fix) = view.run.as_ref().and_then(|run| run.signals.as_ref())
    {
        found.extend(GoodHealth::of_fix(fix, &target, incident));
    }
    Ok(found)
}

/// Whether no active alert reports present harm. A rule that answers a mere warning may finish.
fn has_harm_ended(alerts: &[(Alert, Event)], health: &[GoodHealth], is_rule_running: bool) -> bool {
    let mut harm = alerts.iter().filter(|(alert, _)| alert.is_harm()).peekable();
    match harm.peek() {
        Some(_) => harm.all(|one| health.iter().any(|health| health.outdates(one))),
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
    let health = match incident.harm() {
        Some(_) => Box::pin(good_health(healer, incident, handling)).await?,
        None => Vec::new(),
    };
    if health.is_empty() && incident.active == incident.alerts {
        return Ok(None);
    }
    let alerts = healer.ledger.incidents().alerts(incident.id).await?;
    if !has_harm_ended(&alerts, &health, handling.execution.is_some()) {
        return Ok(None);
    }
    let decide = |HealingState { incident, handling, alerts, .. }| {
        if !incident.holds_alerts() || !has_harm_ended(&alerts, &health, handling.execution.is_some()) {
            return (None, None);
        }
        let change =
            end_harm(incident, handling, health.iter().map(|one| one.since).max().unwrap_or(now), now);
        let next = (change.incident.clone(), change.handling.clone());
        (Some(change), Some(next))
    };
    let none = HistoryWindow::nothing();
    Ok(healer.ledger.incidents().change_incident(incident.id, &none, now, decide).await?.flatten())
}

fn end_harm(incident: Incident, handling: Handling, at: Timestamp, now: Timestamp) -> HealingChange {
    let incident = incident.record_end_of_harm(at, now);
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

/// Whether an alert that has just begun only reports the crashes of an incident that has ended.
/// Petrel has seen these crashes itself, and so would see their return first.
pub(super) fn is_echo(alert: &Alert, ended: &Incident, now: Timestamp) -> bool {
    alert.name == "KubePodCrashLooping"
        && ended.names.contains(ProblemKind::CrashLoopBackOff.name())
        && ended.ended_at().is_some_and(|at| now.duration_since(at) < ALERT_LAG)
}

/// Reports the alerts again that have outlasted their outage for too long.
pub async fn report_outlasting_alerts(healer: &Healer, now: Timestamp) -> Result<()> {
    let firing = healer.ledger.incidents().firing_alerts(None).await?;
    let ids: BTreeSet<IncidentId> = firing.iter().filter_map(|(alert, _)| alert.incident).collect();
    let incidents = healer.ledger.incidents().incidents_with(&Vec::from_iter(ids)).await?;
    let ends: HashMap<IncidentId, Timestamp> = incidents
        .iter()
        .filter_map(|(incident, _)| Some((incident.id, incident.harm_ended.or(incident.ended_at())?)))
        .collect();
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

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples::{NOW, at};
    use model::{ObjectRef, SignalFigure, SignalFigures};

    #[test]
    fn the_verification_of_a_quick_fix_shows_the_harm_and_its_end() {
        let incident: Incident = serde_json::from_value(json!({
            "id": IncidentId::new(), "severity": 5, "alerts": 1, "active": 1, "names": ["CrashLoopBackOff"],
            "group": {"node": {"cluster": "prod", "node": "n1"}}, "healings": [],
            "times": {"began": NOW, "detected": NOW},
        }))
        .unwrap();
        let web = Target::new("prod", Some("shop"), "Deployment", "web");
        for (name, before, after, expected) in [
            ("web", 240_000, 0, Some((true, true))),
            ("web", 240_000, 100_000, Some((true, false))),
            ("web", 0, 0, Some((true, false))),
            ("cart", 240_000, 0, None),
        ] {
            let figures = vec![SignalFigure { signal: ServiceSignal::Errors, before, after }];
            let fix = SignalWatch {
                began: at(60),
                ready: at(70),
                workloads: vec![WatchedWorkload::new(ObjectRef::new(
                    "apps/v1",
                    "Deployment",
                    Some("shop"),
                    name,
                ))],
                judgement: Some(Health::NotWorse(SignalFigures { workload: None, figures })),
                plot: None,
                is_followed: false,
            };
            let found = GoodHealth::of_fix(&fix, &web, &incident);
            assert_eq!(found.map(|one| (one.covers_pods, one.covers_signals)), expected, "{name} {after}");
        }
    }
}
