//! Begins and ends the alerts about problems that Petrel measures itself.

use super::kubernetes::watcher_event;
use jiff::Timestamp;
use ledger::{Ledger, NewEvent, Result};
use model::event::{Event, EventState, Fingerprint};
use std::collections::BTreeSet;

/// Ends the alerts of clusters that are no longer configured. Their source is `prefix` and the
/// name of the cluster.
pub(crate) async fn end_removed(
    ledger: &Ledger,
    prefix: &str,
    clusters: &[String],
    now: Timestamp,
) -> Result<()> {
    let clusters: Vec<&str> = clusters.iter().map(String::as_str).collect();
    for cluster in ledger.signals().reported_clusters(prefix, &clusters).await? {
        let source = format!("{prefix}{cluster}");
        let active = ledger.signals().active_reports(&cluster, &source, now).await?;
        report(ledger, &source, &active, Vec::new(), &BTreeSet::new(), now).await?;
    }
    Ok(())
}

/// Stores events for alerts that began or ended, compared with the `active` ones. Alerts in
/// `unknown` stay active, for example because Petrel could not measure them.
pub(crate) async fn report(
    ledger: &Ledger,
    source: &str,
    active: &[Event],
    found: Vec<Event>,
    unknown: &BTreeSet<Fingerprint>,
    now: Timestamp,
) -> Result<()> {
    let is_gone = |event: &&Event| {
        let fingerprint = event.fingerprint;
        !unknown.contains(&fingerprint) && found.iter().all(|one| one.fingerprint != fingerprint)
    };
    let end = |event: &Event| {
        let id = format!("{}/{now}/ended", event.fingerprint);
        Event { id, state: EventState::Resolved, ended: Some(now), ..event.clone() }
    };
    let is_new = |event: &&Event| active.iter().all(|one| one.fingerprint != event.fingerprint);
    // Begin the new alerts first, so that their incident has no moment without an alert.
    let events = found.iter().filter(is_new).cloned().chain(active.iter().filter(is_gone).map(end));
    let events: Vec<NewEvent> = events.map(watcher_event).collect();
    if !events.is_empty() {
        ledger.signals().receive_events(source, &events, now).await?;
    }
    Ok(())
}
