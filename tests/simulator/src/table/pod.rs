//! The table columns of pods, which summarize the states of their containers.

use super::cell::{Cells, age, called, or, since};
use crate::object::{at, holds, is_deleting, list, number, text};
use jiff::Timestamp;
use serde_json::{Value, json};

pub(super) fn cells(pod: &Value, now: Timestamp) -> Cells {
    let Summary { ready, status, restarts } = summary(pod, now);
    let gates = list(pod, &["spec", "readinessGates"]);
    let open = gates.iter().filter(|gate| holds(pod, text(gate, &["conditionType"]))).count();
    let gates = if gates.is_empty() { "<none>".into() } else { format!("{open}/{}", gates.len()) };
    vec![
        called(pod),
        ("Ready", json!(ready)),
        ("Status", json!(status)),
        ("Restarts", json!(restarts)),
        age(pod, now),
        ("*IP", or(pod, &["status", "podIP"], "<none>")),
        ("*Node", or(pod, &["spec", "nodeName"], "<none>")),
        ("*Nominated Node", or(pod, &["status", "nominatedNodeName"], "<none>")),
        ("*Readiness Gates", json!(gates)),
    ]
}

#[derive(Debug, PartialEq)]
struct Summary {
    /// The number of ready containers, such as `1/2`.
    ready: String,
    /// The state, such as `Running`, `CrashLoopBackOff`, `Init:0/1` or `Terminating`.
    status: String,
    /// The number of restarts and the time since the last one, such as `3 (5m ago)`.
    restarts: String,
}

/// The number of restarts of several containers, and the time of the last one.
#[derive(Clone, Copy, Default)]
struct Restarts<'a> {
    count: i64,
    last: &'a str,
}

impl<'a> Restarts<'a> {
    fn add(&mut self, container: &'a Value) {
        self.count += number(container, &["restartCount"]).unwrap_or(0);
        // RFC 3339 times in UTC sort correctly as strings.
        self.last = self.last.max(text(container, &["lastState", "terminated", "finishedAt"]));
    }
}

fn summary(pod: &Value, now: Timestamp) -> Summary {
    let phase = text(pod, &["status", "phase"]);
    let mut status = match text(pod, &["status", "reason"]) {
        "" => phase.to_owned(),
        reason => reason.to_owned(),
    };
    let conditions = list(pod, &["status", "conditions"]);
    if conditions.iter().any(|one| one["type"] == "PodScheduled" && one["reason"] == "SchedulingGated") {
        status = "SchedulingGated".into();
    }
    let first = list(pod, &["spec", "initContainers"]);
    let is_sidecar = |container: &Value| {
        first.iter().any(|one| one["name"] == container["name"] && one["restartPolicy"] == "Always")
    };
    let containers =
        list(pod, &["spec", "containers"]).len() + first.iter().filter(|one| is_sidecar(one)).count();
    let mut ready = 0;
    let (mut restarts, mut of_sidecars) = (Restarts::default(), Restarts::default());
    let mut is_initializing = false;
    for (index, container) in list(pod, &["status", "initContainerStatuses"]).iter().enumerate() {
        restarts.add(container);
        if is_sidecar(container) {
            of_sidecars.add(container);
        }
        let ended = at(container, &["state", "terminated"]);
        if number(ended, &["exitCode"]) == Some(0) {
            continue;
        }
        if is_sidecar(container) && container["started"] == true {
            ready += usize::from(container["ready"] == true);
            continue;
        }
        status = match (ended, text(container, &["state", "waiting", "reason"])) {
            (Value::Null, "" | "PodInitializing") => format!("Init:{index}/{}", first.len()),
            (Value::Null, reason) => format!("Init:{reason}"),
            (ended, _) => format!("Init:{}", why(ended)),
        };
        is_initializing = true;
        break;
    }
    if !is_initializing || holds(pod, "Initialized") {
        restarts = of_sidecars;
        let (mut runs, mut failure) = (false, None);
        for container in list(pod, &["status", "containerStatuses"]).iter().rev() {
            restarts.add(container);
            let state = &container["state"];
            match text(state, &["waiting", "reason"]) {
                "" if state["terminated"].is_object() => {
                    status = why(&state["terminated"]);
                    if number(state, &["terminated", "exitCode"]) != Some(0) {
                        failure = Some(status.clone());
                    }
                }
                "" if container["ready"] == true && state["running"].is_object() => {
                    runs = true;
                    ready += 1;
                }
                "" => {}
                reason => status = reason.to_owned(),
            }
        }
        if status == "Completed" {
            status = match failure {
                _ if runs && holds(pod, "Ready") => "Running".into(),
                Some(failure) => failure,
                None if runs => "NotReady".into(),
                None => status,
            };
        }
    }
    if is_deleting(pod) && text(pod, &["status", "reason"]) == "NodeLost" {
        status = "Unknown".into();
    } else if is_deleting(pod) && !matches!(phase, "Succeeded" | "Failed") {
        status = "Terminating".into();
    }
    Summary {
        ready: format!("{ready}/{containers}"),
        status,
        restarts: match restarts {
            Restarts { count, last: "" } => count.to_string(),
            Restarts { count: 0, .. } => "0".into(),
            Restarts { count, last } => format!("{count} ({} ago)", since(&json!(last), &[], now)),
        },
    }
}

fn why(terminated: &Value) -> String {
    match (text(terminated, &["reason"]), number(terminated, &["signal"]).unwrap_or(0)) {
        ("", 0) => format!("ExitCode:{}", number(terminated, &["exitCode"]).unwrap_or(0)),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(spec: &Value, status: Value, shown: [&str; 3]) {
        let Summary { ready, status, restarts } =
            summary(&json!({"spec": spec, "status": status}), Timestamp::UNIX_EPOCH);
        assert_eq!([ready, status, restarts], shown);
    }

    #[test]
    fn a_status_summarizes_the_containers() {
        let spec = json!({"containers": [{"name": "a"}, {"name": "b"}]});
        let running = json!({"ready": true, "restartCount": 0, "state": {"running": {}}});
        let crashing =
            json!({"ready": false, "restartCount": 7, "state": {"waiting": {"reason": "CrashLoopBackOff"}}});
        let ended = |code: i64, reason: &str| json!({"ready": false, "restartCount": 0, "state": {"terminated": {"reason": reason, "exitCode": code}}});
        let runs = |containers: Value| json!({"phase": "Running", "containerStatuses": containers});
        check(&spec, runs(json!([running, running])), ["2/2", "Running", "0"]);
        check(&spec, runs(json!([running, crashing])), ["1/2", "CrashLoopBackOff", "7"]);
        check(&spec, runs(json!([running, ended(0, "Completed")])), ["1/2", "NotReady", "0"]);
        check(&spec, runs(json!([ended(0, "Completed"), ended(1, "Error")])), ["0/2", "Error", "0"]);
        check(&spec, runs(json!([running, ended(137, "")])), ["1/2", "ExitCode:137", "0"]);
        check(&spec, json!({"phase": "Pending"}), ["0/2", "Pending", "0"]);
        check(&spec, json!({"phase": "Failed", "reason": "Evicted"}), ["0/2", "Evicted", "0"]);
        let long_ago = json!({"restartCount": 2, "state": {"running": {}}, "lastState": {"terminated": {"finishedAt": "2000-01-01T00:00:00Z"}}});
        let restarts =
            summary(&json!({"status": runs(json!([long_ago]))}), crate::Clock::system().now()).restarts;
        assert!(restarts.starts_with("2 (2") && restarts.ends_with("y ago)"), "{restarts}");
    }

    #[test]
    fn init_containers_count_until_they_are_done_and_sidecars_always() {
        let spec = json!({"initContainers": [{"name": "proxy", "restartPolicy": "Always"}, {"name": "setup"}], "containers": [{"name": "a"}]});
        let proxy = json!({"name": "proxy", "started": true, "ready": true, "restartCount": 1, "state": {"running": {}}});
        let setup = |state: Value| json!({"name": "setup", "restartCount": 2, "state": state});
        let starts = |setup: Value| json!({"phase": "Pending", "initContainerStatuses": [proxy, setup]});
        check(
            &spec,
            starts(setup(json!({"waiting": {"reason": "PodInitializing"}}))),
            ["1/2", "Init:1/2", "3"],
        );
        check(
            &spec,
            starts(setup(json!({"terminated": {"reason": "Error", "exitCode": 1}}))),
            ["1/2", "Init:Error", "3"],
        );
        let mut running = starts(setup(json!({"terminated": {"reason": "Completed", "exitCode": 0}})));
        running["phase"] = json!("Running");
        running["containerStatuses"] = json!([{"ready": true, "restartCount": 0, "state": {"running": {}}}]);
        check(&spec, running, ["2/2", "Running", "1"]);
    }
}
