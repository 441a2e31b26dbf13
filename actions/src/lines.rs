//! Reads recent log lines of a workload's containers.
//! Healing rules count matching lines, and incident cards show the last lines.
//! The amount of text is limited. The result says if a log was not read completely.

use crate::cluster::{Cluster, ClusterError, Result};
use crate::json::items;
use crate::objects::{pods_of, redact};
use crate::owner::object;
use futures::{StreamExt, TryStreamExt, stream};
use regex::Regex;
use serde_json::Value;
use std::time::Duration;

const MAX_PODS: usize = 30;
const MAX_BYTES: u32 = 512 << 10;
/// How many container logs are read at the same time.
const AT_ONCE: usize = 6;

/// The number of log lines that match a pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Matching {
    pub lines: u64,
    /// False if some logs were too long or there were too many pods to read.
    pub whole: bool,
}

/// Counts the matching log lines of a pod or workload in the last `since`.
/// Includes the lines that containers wrote before a crash.
pub async fn matching(
    cluster: &Cluster,
    namespace: &str,
    kind: &str,
    name: &str,
    since: Duration,
    pattern: &Regex,
) -> Result<Matching> {
    let pods = pods(cluster, namespace, kind, name).await?;
    let lives: Vec<Life> = pods.iter().take(MAX_PODS).flat_map(lives).collect();
    let asked = lives.into_iter().map(|life| written(cluster, namespace, life, since));
    let texts: Vec<Option<String>> = stream::iter(asked).buffered(AT_ONCE).try_collect().await?;
    let mut found = Matching { lines: 0, whole: pods.len() <= MAX_PODS };
    for text in texts.into_iter().flatten() {
        found.lines += text.lines().filter(|line| pattern.is_match(line)).count() as u64;
        found.whole &= text.len() < MAX_BYTES as usize;
    }
    Ok(found)
}

/// Returns the log of a container, or `None` if the container has no log.
async fn written(cluster: &Cluster, namespace: &str, life: Life, since: Duration) -> Result<Option<String>> {
    let Life { pod, container, previous } = life;
    match cluster.recent_logs(namespace, &pod, &container, previous, since, MAX_BYTES).await {
        Ok(text) => Ok(Some(text)),
        Err(ClusterError::Invalid { .. } | ClusterError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the last log lines of a pod, with secrets hidden.
/// If a container has restarted, returns the last lines before its crash.
pub async fn last(cluster: &Cluster, namespace: &str, pod: &str, lines: u32) -> Result<Vec<String>> {
    let seen = pods(cluster, namespace, "Pod", pod).await?;
    let Some(life) = seen.first().and_then(|pod| lives(pod).pop()) else { return Ok(Vec::new()) };
    let text = cluster
        .logs(namespace, &life.pod, Some(&life.container), life.previous, lines, MAX_BYTES / 8)
        .await?;
    Ok(redact(&text).lines().map(String::from).collect())
}

struct Life {
    pod: String,
    container: String,
    previous: bool,
}

/// Returns the current run of each container, then the previous runs of restarted containers.
fn lives(pod: &Value) -> Vec<Life> {
    let mut lives = Vec::new();
    let mut crashed = Vec::new();
    for status in items(&pod["status"]["containerStatuses"]) {
        let (Some(pod), Some(container)) = (pod["metadata"]["name"].as_str(), status["name"].as_str()) else {
            continue;
        };
        let life = |previous| Life { pod: pod.to_string(), container: container.to_string(), previous };
        lives.push(life(false));
        if status["restartCount"].as_u64().unwrap_or(0) > 0 {
            crashed.push(life(true));
        }
    }
    lives.append(&mut crashed);
    lives
}

/// Returns a workload's pods, without completed ones. For a pod, returns the pod itself.
pub(crate) async fn pods(cluster: &Cluster, namespace: &str, kind: &str, name: &str) -> Result<Vec<Value>> {
    let Some(reference) = object(Some(namespace), kind, name) else { return Ok(Vec::new()) };
    let seen = cluster.get(&reference).await?;
    if reference.kind == "Pod" { Ok(vec![seen]) } else { pods_of(cluster, &reference, &seen).await }
}
