//! `logs` shows the last log lines of a container.

use super::question::{
    Answer, Query, QueryContext, QueryError, Result, flag, option, place, reference, require_namespace,
    since, target, typed,
};
use cluster::lines::{LastLines, count_since, tail};
use cluster::views::{Pod, View, Workload};
use cluster::*;
use futures::future::BoxFuture;
use jiff::SignedDuration;
use model::ObjectRef;

/// The default number of log lines.
const USUAL_LINES: &str = "50";
const BYTES: u32 = 256 * 1024;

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
            .arg(since("Only lines that are newer than this, such as 5m or 2h"))
            .arg(
                option("tail", "LINES", "How many lines")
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

async fn answer(context: QueryContext<'_>) -> Result<Answer> {
    let QueryContext { cluster, namespace, matches, .. } = context;
    let typed = typed(matches, "target");
    let namespace = require_namespace(namespace, typed)?;
    let target = reference(typed, Some(namespace))?;
    let previous = matches.get_flag("previous");
    let lines = matches.get_one::<u32>("tail").copied().unwrap_or(50);
    let (pod, picked) = match target.kind.as_str() {
        "Pod" => (cluster.view::<Pod>(&target).await?, None),
        "Deployment" | "StatefulSet" | "DaemonSet" | "Rollout" | "ReplicaSet" | "Job" => {
            let (pod, of) = pick(cluster, &target, previous).await?;
            (pod, Some(of))
        }
        kind => {
            return Err(QueryError::Invalid(format!("a {kind} writes no logs; name a pod or a workload")));
        }
    };
    let name = pod.name();
    let all = pod.spec.containers.iter().chain(pod.spec.init_containers.iter().flatten());
    let containers: Vec<&str> = all.map(|container| container.name.as_str()).collect();
    let container = match matches.get_one::<String>("container") {
        Some(name) if is_dns_label(name) && containers.contains(&name.as_str()) => name.as_str(),
        Some(name) => {
            return Err(QueryError::Invalid(format!(
                "the pod has no container '{}', only {}",
                name.escape_debug(),
                containers.join(", ")
            )));
        }
        None => pick_container(&pod, previous).unwrap_or_default(),
    };
    let period = matches.get_one::<SignedDuration>("since");
    let recent = match period {
        Some(period) => {
            let count = count_since(cluster, namespace, name, container, previous, period.unsigned_abs());
            Some(count.await.map_err(refusal)?)
        }
        None => None,
    };
    let log = match recent.map_or(lines, |recent| recent.min(lines)) {
        0 => LastLines::default(),
        lines => tail(cluster, namespace, name, container, previous, lines, BYTES).await.map_err(refusal)?,
    };
    let mut notes = Vec::new();
    if let Some(of) = picked.filter(|of| *of > 1) {
        notes.push(format!("picked Pod {name}, one of {of}"));
    }
    if containers.len() > 1 {
        notes.push(format!("container {container} of {}", containers.join(", ")));
    }
    if log.is_cut {
        notes.push("the lines are too long, so the end of the log is missing".into());
    } else if log.text.is_empty() {
        let when = if period.is_some() { " in this period" } else { "" };
        notes.push(format!("the container has written nothing{when}"));
    } else if recent.is_some_and(|recent| recent > lines) {
        notes.push(format!("older lines are not shown; raise `--tail {lines}` to see more"));
    }
    Ok(Answer {
        title: format!(
            "{} of {name} in {}",
            if previous { "Previous log" } else { "Log" },
            place(cluster, Some(namespace))
        ),
        text: (!notes.is_empty()).then(|| notes.join("; ")),
        code: (!log.text.is_empty()).then_some(log.text),
        ..Answer::default()
    })
}

/// Keeps the API server's message, such as `container "app" in pod "x" is waiting to start`.
fn refusal(error: ClusterError) -> QueryError {
    match error {
        ClusterError::Invalid { message } => QueryError::Invalid(message),
        error => error.into(),
    }
}

/// Picks the pod whose log is probably the most useful.
/// With `previous`, this is the pod with the most restarts, otherwise a failed, an unready or
/// the newest pod.
/// Pods whose node is down come last, because their logs cannot be read.
/// The pod's name decides between equal pods, so a repeated query returns the same pod.
async fn pick(cluster: &Cluster, target: &ObjectRef, previous: bool) -> Result<(Pod, usize)> {
    let pods = cluster.view::<Workload>(target).await?.pods_with_logs::<Pod>(cluster).await?.items;
    let (of, now) = (pods.len(), cluster.now());
    pods.into_iter()
        .max_by_key(|pod| {
            (
                !pod.is_lost(now),
                if previous { pod.restarts() } else { 0 },
                pod.phase() != "Succeeded",
                !pod.has_condition("Ready"),
                pod.created_at(),
                pod.name().to_string(),
            )
        })
        .map(|pod| (pod, of))
        .ok_or_else(|| QueryError::Invalid(format!("{} {} has no pods now", target.kind, target.name)))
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
