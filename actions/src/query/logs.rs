//! `logs` shows the last log lines of one pod, or of all pods of a workload.

use super::question::{
    Answer, Query, QueryContext, QueryError, Result, flag, option, place, reference, require_namespace,
    since, target, typed,
};
use cluster::lines::{LastLines, count_since, tail};
use cluster::views::{OfKind, Pod, View, Workload};
use cluster::*;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use jiff::SignedDuration;
use model::{Kind, ObjectRef};
use regex::{Regex, RegexBuilder};
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The default number of log lines.
const USUAL_LINES: &str = "50";
const BYTES: u32 = 256 * 1024;
/// How many lines of each pod `--grep` searches.
const SEARCHED_LINES: u32 = 5_000;
const MAX_PATTERN_BYTES: usize = 1 << 20;
const MAX_PODS: usize = 30;
const AT_ONCE: usize = 6;
/// A call to a node that is down hangs for longer than a query may take.
const ALL_PODS_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Logs;

impl Query for Logs {
    fn name(&self) -> &'static str {
        "logs"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("logs")
            .about("Show the last lines that a container wrote")
            .arg(target("pod/<name>, or a workload: one of its pods is picked"))
            .arg(option("container", "NAME", "Which container; by default the first"))
            .arg(flag("previous", "Show the logs from before the container's last restart").short('p'))
            .arg(flag("all-pods", "Read all pods of the workload, at most 30"))
            .arg(
                option(
                    "grep",
                    "PATTERN",
                    "Only lines that match this word or regular expression, in any case",
                )
                .value_parser(pattern),
            )
            .arg(since("Only lines that are newer than this, such as 5m or 2h"))
            .arg(
                option("tail", "LINES", "How many lines of a pod")
                    .default_value(USUAL_LINES)
                    .value_parser(clap::value_parser!(u32).range(1..=1000)),
            )
            .after_help("Example: logs deploy/checkout --tail 100 --previous -n shop -c prod-eu")
    }

    fn rights(&self) -> Vec<Right> {
        [
            may(
                [Verb::Get],
                [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, cluster::ARGO_ROLLOUTS, REPLICA_SETS, JOBS],
            ),
            may([Verb::Get, Verb::List], [PODS]),
            may([Verb::Get], [POD_LOGS]),
        ]
        .concat()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(answer(context))
    }
}

/// Which lines of a container's log a person wants.
struct Wanted<'a> {
    container: Option<&'a str>,
    previous: bool,
    period: Option<Duration>,
    pattern: Option<&'a Regex>,
    lines: u32,
}

struct Excerpt {
    container: String,
    log: LastLines,
    /// Whether the limit of lines has left out some that the person wants.
    has_more: bool,
    /// Whether the log is longer than the part that Petrel has searched.
    has_unsearched: bool,
}

async fn answer(context: QueryContext<'_>) -> Result<Answer> {
    let QueryContext { cluster, namespace, matches, .. } = context;
    let typed = typed(matches, "target");
    let namespace = require_namespace(namespace, typed)?;
    let target = reference(typed, Some(namespace))?;
    let wanted = Wanted {
        container: matches.get_one::<String>("container").map(String::as_str),
        previous: matches.get_flag("previous"),
        period: matches.get_one::<SignedDuration>("since").map(|period| period.unsigned_abs()),
        pattern: matches.get_one("grep"),
        lines: matches.get_one::<u32>("tail").copied().unwrap_or(50),
    };
    let pods = pods(cluster, &target, wanted.previous).await?;
    let (name, code, notes) = match pods.as_slice() {
        [] => return Err(QueryError::Invalid(format!("{} {} has no pods now", target.kind, target.name))),
        [_, _, ..] if matches.get_flag("all-pods") => {
            let (code, notes) = of_all(cluster, &pods, &wanted).await?;
            (format!("{} {}", target.kind, target.name), code, notes)
        }
        [pod, others @ ..] => {
            let excerpt = wanted.read(cluster, pod, BYTES).await?;
            let picked = format!("picked Pod {}, one of {}; `--all-pods` reads all", pod.name(), pods.len());
            let notes = (!others.is_empty()).then_some(picked).into_iter();
            let notes = notes.chain(wanted.notes(pod, std::slice::from_ref(&excerpt))).collect();
            (pod.name().into(), excerpt.log.text, notes)
        }
    };
    let log = if wanted.previous { "Previous log" } else { "Log" };
    Ok(Answer {
        title: format!("{log} of {name} in {}", place(cluster, Some(namespace))),
        text: (!notes.is_empty()).then(|| notes.join("; ")),
        code: (!code.is_empty()).then_some(code),
        ..Answer::default()
    })
}

/// Returns the lines of several pods, each with the name of its pod. Fails only if no pod answers.
async fn of_all(cluster: &Cluster, pods: &[Pod], wanted: &Wanted<'_>) -> Result<(String, Vec<String>)> {
    let chosen = &pods[..pods.len().min(MAX_PODS)];
    let (bytes, until) = (BYTES / chosen.len() as u32, Instant::now() + ALL_PODS_TIMEOUT);
    let reads = Vec::from_iter(chosen.iter().map(|pod| timeout_at(until, wanted.read(cluster, pod, bytes))));
    let results: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
    let (mut code, mut excerpts, mut unread, mut first_error) = (String::new(), Vec::new(), Vec::new(), None);
    for (pod, result) in chosen.iter().zip(results) {
        match result {
            Ok(Ok(excerpt)) => {
                code.extend(excerpt.log.text.lines().map(|line| format!("[{}] {line}\n", pod.name())));
                excerpts.push(excerpt);
            }
            failed => {
                first_error = first_error.or(failed.ok().and_then(Result::err));
                unread.push(pod.name());
            }
        }
    }
    if let Some(error) = first_error.filter(|_| excerpts.is_empty()) {
        return Err(error);
    }
    let mut notes = vec![format!("read {} of {} pods", excerpts.len(), pods.len())];
    notes.extend((!unread.is_empty()).then(|| format!("no log from {}", unread.join(", "))));
    notes.extend(wanted.notes(&pods[0], &excerpts));
    Ok((code, notes))
}

impl Wanted<'_> {
    async fn read(&self, cluster: &Cluster, pod: &Pod, bytes: u32) -> Result<Excerpt> {
        let (namespace, name, previous) = (pod.namespace().unwrap_or_default(), pod.name(), self.previous);
        let container = self.container_of(pod)?;
        let recent = match self.period {
            Some(period) => Some(
                count_since(cluster, namespace, name, container, previous, period).await.map_err(refusal)?,
            ),
            None => None,
        };
        let (most, most_bytes) =
            if self.pattern.is_some() { (SEARCHED_LINES, u32::MAX) } else { (self.lines, bytes) };
        let log = match recent.map_or(most, |recent| recent.min(most)) {
            0 => LastLines::default(),
            lines => tail(cluster, namespace, name, container, previous, lines, most_bytes)
                .await
                .map_err(refusal)?,
        };
        let container = container.to_string();
        let Some(pattern) = self.pattern else {
            let has_more = recent.is_some_and(|recent| recent > most);
            return Ok(Excerpt { container, log, has_more, has_unsearched: false });
        };
        // The search sees the log without its secrets, so that no pattern can guess them (G12).
        let found = Vec::from_iter(log.text.lines().filter(|line| pattern.is_match(line)));
        let text = found[found.len().saturating_sub(self.lines as usize)..].join("\n");
        let is_cut = log.is_cut || text.len() > bytes as usize;
        Ok(Excerpt {
            container,
            has_more: found.len() > self.lines as usize,
            has_unsearched: log.text.lines().count() >= most as usize,
            log: LastLines { text: text[..text.floor_char_boundary(bytes as usize)].into(), is_cut },
        })
    }

    fn container_of<'a>(&'a self, pod: &'a Pod) -> Result<&'a str> {
        match self.container {
            Some(name) if is_dns_label(name) && containers(pod).contains(&name) => Ok(name),
            Some(name) => Err(QueryError::Invalid(format!(
                "the pod has no container '{}', only {}",
                name.escape_debug(),
                containers(pod).join(", ")
            ))),
            None => Ok(pick_container(pod, self.previous).unwrap_or_default()),
        }
    }

    fn notes(&self, pod: &Pod, excerpts: &[Excerpt]) -> Vec<String> {
        let Some(first) = excerpts.first() else { return Vec::new() };
        let mut notes = Vec::new();
        if containers(pod).len() > 1 {
            notes.push(format!("container {} of {}", first.container, containers(pod).join(", ")));
        }
        if excerpts.iter().any(|one| one.log.is_cut) {
            notes.push("the lines are too long, so the end of the log is missing".into());
        } else if excerpts.iter().all(|one| one.log.text.is_empty()) {
            let what =
                if self.pattern.is_some() { "no line matches" } else { "the container has written nothing" };
            notes.push(format!("{what}{}", if self.period.is_some() { " in this period" } else { "" }));
        } else if excerpts.iter().any(|one| one.has_more) {
            notes.push(format!("older lines are not shown; raise `--tail {}` to see more", self.lines));
        }
        if excerpts.iter().any(|one| one.has_unsearched) {
            notes.push(format!("searched only the last {SEARCHED_LINES} lines of a pod"));
        }
        notes
    }
}

fn containers(pod: &Pod) -> Vec<&str> {
    let all = pod.spec.containers.iter().chain(pod.spec.init_containers.iter().flatten());
    all.map(|container| container.name.as_str()).collect()
}

fn pattern(text: &str) -> Result<Regex, &'static str> {
    let built = RegexBuilder::new(text).case_insensitive(true).size_limit(MAX_PATTERN_BYTES).build();
    built.map_err(|_| "write a word or a short regular expression, such as \"error|timeout\"")
}

/// Keeps the API server's message, such as `container "app" in pod "x" is waiting to start`.
fn refusal(error: ClusterError) -> QueryError {
    match error {
        ClusterError::Invalid { message } => QueryError::Invalid(message),
        error => error.into(),
    }
}

/// Returns the pods of a target, first those whose logs are probably the most useful.
/// With `previous`, these are the pods with the most restarts, otherwise failed, unready or new pods.
/// Pods whose node is down come last, because their logs cannot be read.
/// The name decides between equal pods, so a repeated query returns the same order.
async fn pods(cluster: &Cluster, target: &ObjectRef, previous: bool) -> Result<Vec<Pod>> {
    if target.kind == Pod::KIND {
        return Ok(vec![cluster.view(target).await?]);
    }
    if Kind::of_workload(&target.api_version, &target.kind).is_none_or(|kind| kind == Kind::CronJob) {
        return Err(QueryError::Invalid(format!(
            "a {} writes no logs; name a pod or a workload",
            target.kind
        )));
    }
    let mut pods = cluster.view::<Workload>(target).await?.pods_with_logs::<Pod>(cluster).await?.items;
    let now = cluster.now();
    pods.sort_by_cached_key(|pod| {
        Reverse((
            !pod.is_lost(now),
            if previous { pod.restarts() } else { 0 },
            pod.phase() != "Succeeded",
            !pod.has_condition("Ready"),
            pod.created_at(),
            pod.name().to_string(),
        ))
    });
    Ok(pods)
}

/// Returns the default container. With `previous`, prefers a container that has restarted, because
/// only such a container has a previous log.
fn pick_container(pod: &Pod, previous: bool) -> Option<&str> {
    let usual = pod.default_container();
    let restarted = pod.active_containers().filter(|container| previous && container.restarts() > 0);
    let best = restarted.max_by_key(|container| (Some(container.name()) == usual, container.restarts()));
    best.map(|container| container.name()).or(usual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previous_has_the_short_form_of_kubectl() {
        let matches = Logs.command().try_get_matches_from(["logs", "deploy/web", "-p"]).unwrap();
        assert!(matches.get_flag("previous"));
    }

    #[test]
    fn the_previous_log_comes_from_a_container_that_has_restarted() {
        let status = serde_json::json!({
            "initContainerStatuses": [{"name": "vault", "restartCount": 2}],
            "containerStatuses": [{"name": "app", "restartCount": 0}],
        });
        let pod =
            Pod::from(&serde_json::json!({"spec": {"containers": [{"name": "app"}]}, "status": status}));
        assert_eq!(
            [false, true].map(|previous| pick_container(&pod, previous)),
            [Some("app"), Some("vault")]
        );
    }
}
