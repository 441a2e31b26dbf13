//! Reads recent log lines of a workload's containers.
//! Healing rules count matching lines, and incident cards show the last lines.
//! The amount of text is limited. The result says if a log was not read completely.

use crate::owner::object;
use crate::views::{Container, Pod, View, Workload};
use crate::{Cluster, ClusterError, Result};
use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use model::Kind;
use regex::Regex;
use std::time::Duration;
use text::mask::redact;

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
/// After this time, the crash of a container no longer explains an incident.
const CRASH_MATTERS_FOR: SignedDuration = SignedDuration::from_hours(1);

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
    pods.sort_by_key(|pod| !pod.has_condition("Ready"));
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
/// If a container has crashed recently, returns the last lines before that crash.
pub async fn last(cluster: &Cluster, namespace: &str, pod: &str, lines: u32) -> Result<Vec<String>> {
    let seen = pods(cluster, namespace, "Pod", pod).await?;
    let Some(run) = seen.first().and_then(|pod| run_to_show(pod, cluster.now())) else {
        return Ok(Vec::new());
    };
    let log = tail(cluster, namespace, &run.pod, &run.container, run.previous, lines, MAX_BYTES / 8);
    Ok(log.await?.text.lines().map(String::from).collect())
}

/// The last lines of a log, with secrets hidden.
#[derive(Default)]
pub struct LastLines {
    pub text: String,
    /// True if the newest part is missing, because the lines were too long.
    pub is_cut: bool,
}

/// Returns the last `lines` of a container's log, up to `max_bytes`.
/// Hides secrets before it cuts the log, because a part of a secret is not recognised (G12).
pub async fn tail(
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
pub async fn count_since(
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

impl ContainerRun {
    fn of(container: Container<'_>, previous: bool) -> ContainerRun {
        ContainerRun { pod: container.pod.name().into(), container: container.name().into(), previous }
    }
}

/// Returns the containers that can have a log. Includes sidecars, and an init container that keeps
/// the pod from starting.
fn started_containers(pod: &Pod) -> impl Iterator<Item = Container<'_>> {
    pod.active_containers().filter(|container| container.waiting_reason() != Some("PodInitializing"))
}

/// Returns the current run of each container, then the previous runs of restarted containers.
fn container_runs(pod: &Pod) -> Vec<ContainerRun> {
    let current = started_containers(pod).map(|container| ContainerRun::of(container, false));
    let restarted = started_containers(pod).filter(|container| container.restarts() > 0);
    current.chain(restarted.map(|container| ContainerRun::of(container, true))).collect()
}

/// Returns the run whose log most likely explains a problem of the pod. That is a recent crash, or
/// else the current run of a container that is not ready, or of the default container.
fn run_to_show(pod: &Pod, now: Timestamp) -> Option<ContainerRun> {
    let has_crashed = |container: Container<'_>| {
        container.restarts() > 0 && container.last_ended_at().is_none_or(|at| at > now - CRASH_MATTERS_FOR)
    };
    let shown = started_containers(pod).max_by_key(|one| {
        (has_crashed(*one), !one.is_ready(), Some(one.name()) == pod.default_container())
    })?;
    Some(ContainerRun::of(shown, has_crashed(shown)))
}

/// Returns the pods that write a workload's logs. For a pod, returns the pod itself.
pub async fn pods(cluster: &Cluster, namespace: &str, kind: &str, name: &str) -> Result<Vec<Pod>> {
    let Some(reference) = object(Some(namespace), kind, name) else { return Ok(Vec::new()) };
    let seen = cluster.get(&reference).await?;
    match Workload::at(&reference, &seen) {
        Some(workload) => workload.pods_with_logs(cluster).await?.complete(),
        None => Ok(Vec::from_iter((reference.kind == Kind::Pod).then(|| Pod::from(&seen)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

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
    fn sidecars_and_a_crashing_init_container_have_runs() {
        let status = json!({
            "initContainerStatuses": [
                {"name": "istio-init", "ready": true, "state": {"terminated": {"exitCode": 0}}},
                {"name": "istio-proxy", "ready": true},
                {"name": "migrate", "ready": false, "restartCount": 3},
            ],
            "containerStatuses": [{"name": "app", "state": {"waiting": {"reason": "PodInitializing"}}}],
        });
        let runs = container_runs(&Pod::from(&json!({"status": status})));
        let runs: Vec<_> = runs.iter().map(|run| (run.container.as_str(), run.previous)).collect();
        assert_eq!(runs, [("istio-proxy", false), ("migrate", false), ("migrate", true)]);
    }

    #[test]
    fn a_card_shows_the_log_of_a_sidecar_only_after_its_recent_crash() {
        let shown = |app: Value, now: &str| {
            let last = json!({"terminated": {"finishedAt": "2027-01-01T10:00:00Z"}});
            let proxy = json!({"name": "istio-proxy", "ready": true, "restartCount": 1, "lastState": last});
            let containers = json!([{"name": "istio-proxy"}, {"name": "app"}]);
            let pod =
                json!({"spec": {"containers": containers}, "status": {"containerStatuses": [app, proxy]}});
            let run = run_to_show(&Pod::from(&pod), now.parse().unwrap()).unwrap();
            (run.container, run.previous)
        };
        let ready = json!({"name": "app", "ready": true});
        let crashing = json!({"name": "app", "ready": false, "restartCount": 4});
        let mut unready = crashing.clone();
        unready["lastState"]["terminated"]["finishedAt"] = "2026-12-01T10:00:00Z".into();
        assert_eq!(shown(unready, "2027-01-02T10:00:00Z"), ("app".into(), false));
        assert_eq!(shown(ready.clone(), "2027-01-02T10:00:00Z"), ("app".into(), false));
        assert_eq!(shown(ready, "2027-01-01T10:05:00Z"), ("istio-proxy".into(), true));
        assert_eq!(shown(crashing, "2027-01-01T10:05:00Z"), ("app".into(), true));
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
