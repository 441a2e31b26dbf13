//! Ends alerts whose end Petrel has never received. Otherwise their incident stays open for ever.
//!
//! Restoring a backup loses ends. So does a silence in an Alertmanager whose list of alerts Petrel
//! cannot read (see `alert_state`).
//! An agent of log patrol reports no ends if it disappears with its node.

use super::alert_state::Suppression;
use super::kubernetes::watcher_event;
use crate::checks::{ENDPOINTS_SOURCE, THROTTLING_SOURCE};
use crate::healer::Healer;
use crate::react::recovery::report_outlasting_alerts;
use jiff::{SignedDuration, Timestamp};
use ledger::{InventoryFilter, Ledger, NewEvent, Result, Ticker};
use model::IncidentId;
use model::event::{Event, EventState, Origin, Subject, WATCHER_SOURCE};
use model::incident::Alert;
use std::time::Duration;

/// A finding that begins within this time after a deletion belongs to the deleted pod or node.
const LOGS_AFTER_DELETION: SignedDuration = SignedDuration::from_hours(1);
/// An alert of Alertmanager or Grafana expires if its sender does not repeat it within this time.
/// The time allows a `repeat_interval` of one day.
const EXPIRES_AFTER: SignedDuration = SignedDuration::from_hours(26);
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// No alert expires this soon after an outage, so that senders can repeat what Petrel has missed.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(30);
/// The sources that Petrel checks itself, each followed by a cluster's name. They always report the
/// end of an alert, but never repeat its beginning.
const OWN_SOURCES: [&str; 7] = [
    WATCHER_SOURCE,
    crate::verdict::SOURCE,
    THROTTLING_SOURCE,
    ENDPOINTS_SOURCE,
    "inspection/",
    "objectives/",
    "otlp/",
];

/// Ends expired alerts until the process stops.
pub async fn work(healer: Healer) {
    let mut ticker = Ticker::new(CHECK_INTERVAL, &healer.stop).following(&healer.ledger);
    while ticker.next().await {
        if let Err(error) = end_expired(&healer, healer.now()).await {
            tracing::warn!(%error, "cannot check for expired alerts; trying again");
        }
        if let Err(error) = report_outlasting_alerts(&healer, healer.now()).await {
            tracing::warn!(%error, "cannot check for alerts that outlast their outage; trying again");
        }
    }
}

/// Ends the alerts that Alertmanager or Grafana no longer repeat, and the findings in the logs of
/// deleted pods and nodes.
pub async fn end_expired(healer: &Healer, now: Timestamp) -> Result<()> {
    if healer.ledger.replicas().recovery().await?.within(GRACE_PERIOD, now).is_some() {
        return Ok(());
    }
    let is_old = |at: Timestamp| now.duration_since(at) > EXPIRES_AFTER;
    for (alert, mut event) in healer.ledger.incidents().firing_alerts(None).await? {
        let Some(id) = alert.incident else { continue };
        // Alertmanager does not repeat a suppressed alert, so missing repetitions prove nothing.
        let is_repeated = alert.origin == Origin::Alert && Suppression::of(&event).is_none();
        let why = if is_repeated && alert.reported_at.is_some_and(is_old) {
            event.annotations.insert(Alert::EXPIRED.into(), String::new());
            format!("its sender has not repeated it for {EXPIRES_AFTER:#}")
        } else if alert.origin == Origin::Log && is_pod_or_node_deleted(healer, &event).await? {
            "the pod or node of its log was deleted".into()
        } else {
            continue;
        };
        // A running rule would take the end of the alert for its own success (G8).
        if healer
            .ledger
            .incidents()
            .incident(id)
            .await?
            .is_some_and(|(_, handling)| handling.execution.is_some())
        {
            continue;
        }
        if healer.ledger.signals().receive_events("petrel", &[end_event(&alert, event)], now).await? > 0 {
            tracing::warn!(incident.id = %id, "ended an alert, because {why}");
        }
    }
    Ok(())
}

/// Returns true if the inventory knows the pod or the node of a finding only as deleted.
/// An unknown name proves nothing, because agents also run on hosts outside of clusters.
async fn is_pod_or_node_deleted(healer: &Healer, finding: &Event) -> Result<bool> {
    let Subject { cluster: Some(cluster), namespace, pod, node, .. } = &finding.subject else {
        return Ok(false);
    };
    let since = finding.started - LOGS_AFTER_DELETION;
    for (kind, namespace, name) in [("Pod", namespace.as_deref(), pod), ("Node", None, node)] {
        if let Some(name) = name
            && is_deleted(&healer.ledger, cluster, (kind, namespace, name), since).await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the inventory knows an object only as deleted since this time.
pub(crate) async fn is_deleted(
    ledger: &Ledger,
    cluster: &str,
    (kind, namespace, name): (&str, Option<&str>, &str),
    since: Timestamp,
) -> Result<bool> {
    let existing = InventoryFilter {
        clusters: vec![cluster.into()],
        kinds: vec![kind.into()],
        namespace: namespace.map(String::from),
        name: Some(name.into()),
        limit: 1,
        ..InventoryFilter::default()
    };
    let deleted = InventoryFilter { gone_since: Some(since), ..existing.clone() };
    Ok(!ledger.inventory().list(&deleted).await?.is_empty()
        && ledger.inventory().list(&existing).await?.is_empty())
}

/// Returns an end for each firing alert of an incident that another system has reported.
pub async fn ends_of_external_alerts(healer: &Healer, id: IncidentId) -> Result<Vec<NewEvent>> {
    let alerts = healer.ledger.incidents().firing_alerts(Some(id)).await?;
    let external = alerts.into_iter().filter(|(_, event)| !is_own(event));
    Ok(external.map(|(alert, event)| end_event(&alert, event)).collect())
}

fn is_own(event: &Event) -> bool {
    let cluster = event.subject.cluster.as_deref();
    cluster.is_some() && OWN_SOURCES.iter().any(|prefix| event.source.strip_prefix(prefix) == cluster)
}

/// Returns an event that ends the alert. It has no end time, so an alert that still fires can begin
/// again.
fn end_event(alert: &Alert, last: Event) -> NewEvent {
    // Replicas that end the same alert at the same time compute the same id.
    let id = format!("{}/lost/{}/{}", alert.fingerprint, alert.since, alert.reports);
    watcher_event(Event { id, state: EventState::Resolved, severity: alert.severity, ended: None, ..last })
}
