//! Reads recent log lines of a workload's containers.
//! Healing rules count matching lines, and incident cards show the last lines.
//! The amount of text is limited. The result says if a log was not read completely.

use crate::cluster::{Cluster, ClusterError, Result};
use crate::json::{has_condition, items};
use crate::objects::{pods_of, redact};
use crate::owner::object;
use futures::{StreamExt, stream};
use regex::Regex;
use serde_json::Value;
use std::time::Duration;

const MAX_PODS: usize = 30;
const MAX_BYTES: u32 = 512 << 10;
/// How many container logs are read at the same time.
const AT_ONCE: usize = 6;
/// How long [`matching`] waits for logs. A call to a node that is down hangs for 30 seconds.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// How many log lines Petrel reads before the requested ones, to detect secrets. The name of a
/// secret can be in an earlier line than its value.
const CONTEXT_LINES: u32 = 200;
/// Maximum size of the requested lines and their context together.
const MAX_TAIL_BYTES: u32 = 2 << 20;

/// The number of log lines that match a pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MatchCount {
    pub lines: u64,
    /// False if some logs were too long or unreadable, or if there were too many pods to read.
    pub whole: bool,
}

/// Counts the matching log lines of a pod or workload in the last `since`.
/// Includes the lines that containers wrote before a crash. Fails only if every read fails.
pub async fn matching(
    cluster: &Cluster,
    namespace: &str,
    kind: &str,
    name: &str,
    since: Duration,
    pattern: &Regex,
) -> Result<MatchCount> {
    let mut pods = pods(cluster, namespace, kind, name).await?;
    let mut found = MatchCount { lines: 0, whole: pods.len() <= MAX_PODS };
    pods.truncate(MAX_PODS);
    // Read ready pods first, so that they do not wait for pods whose node is down.
    pods.sort_by_key(|pod| !has_condition(pod, "Ready"));
    let runs: Vec<ContainerRun> = pods.iter().flat_map(container_runs).collect();
    let count = runs.len();
    let reads = runs.into_iter().map(|run| read_log(cluster, namespace, run, since));
    let reads = stream::iter(reads).buffer_unordered(AT_ONCE).take_until(tokio::time::sleep(COUNT_TIMEOUT));
    let results: Vec<Result<Option<String>>> = reads.collect().await;
    found.whole &= results.len() == count;
    let has_answer = results.iter().any(Result::is_ok);
    for result in results {
        match result {
            Ok(text) => {
                let text = text.unwrap_or_default();
                found.lines += text.lines().filter(|line| pattern.is_match(line)).count() as u64;
                found.whole &= text.len() < MAX_BYTES as usize;
            }
            Err(_) if has_answer => found.whole = false,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Returns the log of a container, or `None` if the container has no log.
async fn read_log(
    cluster: &Cluster,
    namespace: &str,
    run: ContainerRun,
    since: Duration,
) -> Result<Option<String>> {
    let ContainerRun { pod, container, previous } = run;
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
    let Some(run) = seen.first().and_then(|pod| container_runs(pod).pop()) else { return Ok(Vec::new()) };
    let log = tail(cluster, namespace, &run.pod, &run.container, run.previous, lines, MAX_BYTES / 8);
    Ok(log.await?.text.lines().map(String::from).collect())
}

/// The last lines of a log, with secrets hidden.
#[derive(Default)]
pub(crate) struct LastLines {
    pub text: String,
    /// True if the newest part is missing, because the lines were too long.
    pub is_cut: bool,
}

/// Returns the last `lines` of a container's log, up to `max_bytes`.
/// Hides secrets before it cuts the log, because a part of a secret is not recognised (G12).
pub(crate) async fn tail(
    cluster: &Cluster,
    namespace: &str,
    pod: &str,
    container: &str,
    previous: bool,
    lines: u32,
    max_bytes: u32,
) -> Result<LastLines> {
    let with_context = lines.saturating_add(CONTEXT_LINES);
    let log = cluster.logs(namespace, pod, Some(container), previous, with_context, MAX_TAIL_BYTES).await?;
    Ok(hide_and_cut(&log, lines as usize, max_bytes as usize))
}

/// Counts the lines that a container wrote in the last `since`. Returns `u32::MAX` if the lines are
/// too many to read.
///
/// Pass the count to [`tail`] to show these lines. A log that begins at a time is not safe to show,
/// because the name of a secret can be in an earlier line than its value (G12).
pub(crate) async fn count_since(
    cluster: &Cluster,
    namespace: &str,
    pod: &str,
    container: &str,
    previous: bool,
    since: Duration,
) -> Result<u32> {
    let log = cluster.recent_logs(namespace, pod, container, previous, since, MAX_TAIL_BYTES).await?;
    Ok(if log.len() >= MAX_TAIL_BYTES as usize { u32::MAX } else { log.lines().count() as u32 })
}

fn hide_and_cut(log: &str, lines: usize, max_bytes: usize) -> LastLines {
    let is_incomplete = log.len() >= MAX_TAIL_BYTES as usize;
    // Drop the last word of a truncated log. It may be a partial secret that is no longer
    // recognised, such as a URL's password without the `@` after it.
    let log = if is_incomplete { log.trim_end_matches(|c: char| !c.is_whitespace()) } else { log };
    let hidden = redact(log);
    let start = hidden.rmatch_indices('\n').nth(lines.saturating_sub(1)).map_or(0, |(at, _)| at + 1);
    let text = &hidden[start..];
    LastLines {
        text: text[..text.floor_char_boundary(max_bytes)].to_string(),
        is_cut: is_incomplete || text.len() > max_bytes,
    }
}

struct ContainerRun {
    pod: String,
    container: String,
    previous: bool,
}

/// Returns the current run of each container, then the previous runs of restarted containers.
fn container_runs(pod: &Value) -> Vec<ContainerRun> {
    let mut runs = Vec::new();
    let mut crashed = Vec::new();
    // Include a crashing init container, because its log shows why the pod does not start.
    let crashes = |status: &&Value| status["ready"] != true && status["restartCount"].as_u64() > Some(0);
    let failing_init = items(&pod["status"]["initContainerStatuses"]).filter(crashes);
    let has_started = |status: &&Value| status["state"]["waiting"]["reason"] != "PodInitializing";
    for status in items(&pod["status"]["containerStatuses"]).filter(has_started).chain(failing_init) {
        let (Some(pod), Some(container)) = (pod["metadata"]["name"].as_str(), status["name"].as_str()) else {
            continue;
        };
        let run =
            |previous| ContainerRun { pod: pod.to_string(), container: container.to_string(), previous };
        runs.push(run(false));
        if status["restartCount"].as_u64().unwrap_or(0) > 0 {
            crashed.push(run(true));
        }
    }
    runs.append(&mut crashed);
    runs
}

/// Returns a workload's pods, without completed ones. For a pod, returns the pod itself.
pub(crate) async fn pods(cluster: &Cluster, namespace: &str, kind: &str, name: &str) -> Result<Vec<Value>> {
    let Some(reference) = object(Some(namespace), kind, name) else { return Ok(Vec::new()) };
    let seen = cluster.get(&reference).await?;
    if reference.kind == "Pod" { Ok(vec![seen]) } else { pods_of(cluster, &reference, &seen).await }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_if_its_name_is_before_the_last_lines() {
        for (log, shown) in [
            ("- name: DB_PASSWORD\n  value: hunter2\n", "  value: (hidden)"),
            ("password: |\n  hunter2\n", "  (hidden)"),
            ("a\n-----BEGIN PRIVATE KEY-----\nMIIE\nabc=\n", "-----BEGIN PRIVATE KEY-----(hidden)"),
            ("first\nlast\n", "last"),
        ] {
            assert_eq!(hide_and_cut(log, 1, 100).text, shown);
        }
    }

    #[test]
    fn the_last_run_is_that_of_a_crashing_init_container() {
        let status = serde_json::json!({
            "initContainerStatuses": [{"name": "migrate", "ready": false, "restartCount": 3}],
            "containerStatuses": [{"name": "app", "state": {"waiting": {"reason": "PodInitializing"}}}],
        });
        let runs = container_runs(&serde_json::json!({"metadata": {"name": "a"}, "status": status}));
        let runs: Vec<_> = runs.iter().map(|run| (run.container.as_str(), run.previous)).collect();
        assert_eq!(runs, [("migrate", false), ("migrate", true)]);
    }

    #[test]
    fn a_size_limit_uncovers_no_password() {
        let tail = hide_and_cut("postgres://app:hunter2@db", 1, 22);
        assert_eq!((tail.text.as_str(), tail.is_cut), ("postgres://app:(hidden", true));
        let log = format!("{}\nat postgres://app:hunter2", "x".repeat(MAX_TAIL_BYTES as usize));
        let tail = hide_and_cut(&log, 1, 100);
        assert_eq!((tail.text.trim_end(), tail.is_cut), ("at", true));
    }
}
