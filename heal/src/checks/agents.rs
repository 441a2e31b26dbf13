//! Notices agents of log patrol that have stopped. Without them, a quiet log proves nothing.
//!
//! Petrel reports an agent once and then forgets it. So `resolve` ends the alert about a host that
//! is gone for good.

use super::AGENTS_SOURCE;
use crate::healer::Healer;
use crate::intake::lost_end::is_deleted;
use crate::intake::own_alerts;
use crate::rules::is_word;
use cluster::links::NODE;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, Result};
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject};
use std::collections::{BTreeMap, BTreeSet};

pub const AGENT_STOPPED: &str = "LogAgentStopped";
/// Agents send a heartbeat every minute. This time also covers an upgrade, and a node that leaves.
const STOPPED_AFTER: SignedDuration = SignedDuration::from_mins(10);
/// Kubernetes can delete a node this long before its agent stops.
const RUNS_AFTER_DELETION: SignedDuration = SignedDuration::from_hours(1);
/// Maximum number of agents to report in one round, so that they cause no alert storm.
const MAX_PER_ROUND: usize = 40;
/// The label with the agent's node. The label `node` would let rules act on that node.
const HOST: &str = "host";

/// Records that an agent is running. Ignores a name that no host can have.
pub async fn record_heartbeat(ledger: &Ledger, cluster: &str, node: &str) -> Result<()> {
    if is_word(node) { ledger.signals().store_agent_heartbeat(cluster, node).await } else { Ok(()) }
}

pub(super) async fn check(healer: &Healer, cluster: &str, now: Timestamp) -> Result<()> {
    let (ledger, source) = (&healer.ledger, format!("{AGENTS_SOURCE}{cluster}"));
    let heartbeats = ledger.signals().agent_heartbeats(cluster).await?;
    let active = ledger.signals().active_reports(cluster, &source, now).await?;
    let (mut stopped, running): (Vec<_>, Vec<_>) =
        heartbeats.into_iter().partition(|(_, at)| now.duration_since(*at) > STOPPED_AFTER);
    stopped.truncate(MAX_PER_ROUND);
    // Petrel has missed the heartbeats during an outage of its own.
    if !stopped.is_empty() && ledger.replicas().recovery().await?.within(STOPPED_AFTER, now).is_some() {
        stopped.clear();
    }
    let running: BTreeSet<String> = running.into_iter().map(|(node, _)| node).collect();
    let mut found = Vec::new();
    let new: Vec<Event> = stopped.iter().map(|(node, last)| event(cluster, &source, node, *last)).collect();
    for event in active.iter().cloned().chain(new).collect::<Vec<_>>() {
        let (node, since) = (event.text("labels", Some(HOST)), event.started - RUNS_AFTER_DELETION);
        if !running.contains(node) && !is_deleted(ledger, cluster, (NODE, None, node), since).await? {
            found.push(event);
        }
    }
    own_alerts::report(ledger, &source, &active, found, &BTreeSet::new(), now).await?;
    for (node, last) in &stopped {
        ledger.signals().forget_agent(cluster, node, *last).await?;
    }
    Ok(())
}

/// The event names no object, so all stopped agents of a cluster share one incident.
fn event(cluster: &str, source: &str, node: &str, last: Timestamp) -> Event {
    let fingerprint = Fingerprint::new(Origin::Event, AGENT_STOPPED, cluster, [(HOST, node)]);
    let text =
        format!("The log agent on {node} has stopped or cannot reach Petrel, so its logs are not checked.");
    Event {
        id: format!("{fingerprint}/{last}"),
        source: source.into(),
        origin: Origin::Event,
        name: AGENT_STOPPED.into(),
        severity: Severity::WARNING,
        state: EventState::Firing,
        started: last + STOPPED_AFTER,
        ended: None,
        subject: Subject { cluster: Some(cluster.into()), ..Subject::default() },
        labels: [("cluster".into(), cluster.into()), (HOST.into(), node.into())].into(),
        annotations: BTreeMap::new(),
        evidence: vec![Evidence { title: "summary".into(), text, link: false }],
        trace: None,
        fingerprint,
    }
}
