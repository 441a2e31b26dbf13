//! Collects evidence for an incident's card: log lines of the least healthy pod, and cluster
//! warnings.
//! Skips everything that it cannot read, because healing must not wait for evidence.

use crate::objects::{cluster_event, warnings_about};
use crate::owner::object;
use crate::views::{Container, Pod, View};
use crate::{Cluster, ClusterError, lines};
use jiff::Timestamp;
use model::{ClusterEvent, ObjectRef};
use std::collections::HashSet;
use std::time::Duration;
use text::shorten;

const LINES: u32 = 6;
/// Shorter than the caller's time limit, so that the card shows the warnings if a node is down.
const LOG_TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum length of a line in characters.
const WIDE: usize = 200;
const REASONS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodEvidence {
    pub pod: Option<String>,
    /// The last log lines of the pod, without secrets.
    pub log: Vec<String>,
    /// The newest warnings about the pod and its workload, oldest first.
    /// Example: `BackOff: Back-off restarting failed container`.
    pub reasons: Vec<String>,
}

impl PodEvidence {
    /// Keeps the last lines of a log whose secrets are hidden.
    pub fn of_log<'a>(pod: &str, lines: impl IntoIterator<Item = &'a str>) -> PodEvidence {
        let lines = Vec::from_iter(lines);
        let last = &lines[lines.len().saturating_sub(LINES as usize)..];
        let log = last.iter().map(|line| line.chars().take(WIDE).collect()).collect();
        PodEvidence { pod: Some(pod.into()), log, reasons: Vec::new() }
    }
}

pub async fn gather(
    cluster: &Cluster,
    namespace: &str,
    kind: &str,
    name: &str,
    pod: Option<&str>,
) -> PodEvidence {
    let log = tokio::time::timeout(LOG_TIMEOUT, log(cluster, namespace, kind, name, pod));
    let (log, reasons) = tokio::join!(log, reasons(cluster, Some(namespace), kind, name));
    let log = log.unwrap_or(Ok(None)).map_err(log_omitted_evidence).ok().flatten();
    PodEvidence { reasons, ..log.unwrap_or_default() }
}

/// Returns the newest warnings about an object, which can also be a node.
pub async fn reasons(cluster: &Cluster, namespace: Option<&str>, kind: &str, name: &str) -> Vec<String> {
    let Some(about) = object(namespace, kind, name) else { return Vec::new() };
    warnings(cluster, &about, Timestamp::MIN).await
}

/// Returns the newest warnings about an object and the objects it owns, oldest first.
/// Includes only warnings since `since`, and each reason once per object.
/// The last lines say what Petrel may not list.
pub async fn warnings(cluster: &Cluster, about: &ObjectRef, since: Timestamp) -> Vec<String> {
    let found = match warnings_about(cluster, about).await {
        Ok(found) => found,
        Err(ClusterError::Forbidden { message }) => {
            return vec![shorten::truncate_chars(&format!("its events are unknown: {message}"), WIDE)];
        }
        Err(error) => {
            log_omitted_evidence(error);
            return Vec::new();
        }
    };
    let events = found.events.iter().rev().map(|event| cluster_event(cluster.name(), event, Timestamp::MIN));
    let mut lines = newest_reasons(&events.filter(|event| event.last >= since).collect::<Vec<_>>());
    lines.extend(found.unknown.iter().map(|line| shorten::truncate_chars(line, WIDE)));
    lines
}

/// Returns the first few of these events as lines in reverse order, each reason once per object.
pub fn newest_reasons(newest_first: &[ClusterEvent]) -> Vec<String> {
    let (mut said, mut lines) = (HashSet::new(), Vec::new());
    for event in newest_first {
        let line = format!("{}: {}", event.reason, event.message).replace('\n', " ");
        let line = shorten::truncate_chars(&line, WIDE);
        if said.insert((&event.reason, &event.kind, &event.name)) && !lines.contains(&line) {
            lines.push(line);
        }
        if lines.len() == REASONS {
            break;
        }
    }
    lines.reverse();
    lines
}

fn log_omitted_evidence(error: ClusterError) {
    tracing::debug!(%error, "cannot read a part of the evidence for an incident");
}

async fn log(
    cluster: &Cluster,
    namespace: &str,
    kind: &str,
    name: &str,
    pod: Option<&str>,
) -> Result<Option<PodEvidence>, ClusterError> {
    let pod = match pod {
        Some(pod) => pod.to_string(),
        None => match lines::pods(cluster, namespace, kind, name)
            .await?
            .into_iter()
            .max_by_key(|pod| trouble(pod, cluster.now()))
        {
            Some(worst) => worst.name().to_string(),
            None => return Ok(None),
        },
    };
    let log = lines::last(cluster, namespace, &pod, LINES).await?;
    Ok(Some(PodEvidence::of_log(&pod, log.iter().map(String::as_str))))
}

/// Orders pods by their problems: failed pods, unready pods, then pods with more restarts. Pods whose
/// node is down come last, because their logs cannot be read.
fn trouble(pod: &Pod, now: Timestamp) -> (bool, bool, bool, u64) {
    let is_unready = !pod.active_containers().all(Container::is_ready);
    (!pod.is_lost(now), pod.phase() == "Failed", is_unready, pod.restarts())
}
