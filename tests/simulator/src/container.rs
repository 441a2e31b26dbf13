//! Simulates containers, and the status that a kubelet reports about them. Practice clusters use
//! this module, and so do the simulated kubelets of real control planes.
//!
//! The annotation `practice.petrel.dev/behaviour` defines how a pod behaves: `crash`, `missing`,
//! `slow` or `unready`. A value such as `crash with shop/cart:2` applies only to pods with that
//! image. Without the annotation, the image decides: `crash` or `slow` in its name, and `missing`
//! in its name or the tag `nope`. Pods of Jobs finish, except with the command `sleep infinity`.
//! They fail if their command or a variable contains `exit 1`. A pod also crashes when it starts while
//! a ConfigMap of its `envFrom` has the value `crash`.
//!
//! Other pods become ready, and fail later. With `errors` as behaviour or tag, they fail 35 % of their
//! requests. A container or a sidecar with the tag `dies` ends after eight seconds, again and again.
//! A running pod that gets the behaviour `leak` is killed for lack of memory.

use crate::controllers::pod::{is_finished, set_condition};
use crate::object::{self, annotation, at, list, number, set, text};
use crate::routes::log;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::time::Duration;

const BEHAVIOUR: &str = "practice.petrel.dev/behaviour";
/// A slow pod takes this many times longer to start than other pods.
const SLOW: u32 = 20;
/// The start time of a slow pod is at least [`SLOW`] times this duration.
const SLOW_AT_LEAST: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Behaviour {
    Good,
    Slow,
    Crash,
    /// The image of the pod cannot be pulled.
    Missing,
    Unready,
    /// The pod is ready, but many of its requests fail.
    Errors,
}

impl Behaviour {
    pub fn of(pod: &Value) -> Behaviour {
        let named = |word: &str| match word {
            "crash" => Some(Behaviour::Crash),
            "missing" => Some(Behaviour::Missing),
            "slow" => Some(Behaviour::Slow),
            "unready" => Some(Behaviour::Unready),
            "errors" => Some(Behaviour::Errors),
            _ => None,
        };
        let images =
            || list(pod, &["spec", "containers"]).iter().map(|container| text(container, &["image"]));
        let told = annotation(pod, BEHAVIOUR).and_then(|told| match told.split_once(" with ") {
            Some((word, only)) => named(word).filter(|_| images().any(|image| image == only)),
            None => named(told),
        });
        let has_wrong_tag = |image: &str| image.ends_with(":nope") || image.ends_with(":no-such-tag");
        if let Some(told) = told {
            told
        } else if images().any(|image| image.contains("missing") || has_wrong_tag(image)) {
            Behaviour::Missing
        } else if images().any(|image| image.contains("crash")) || crashes_on_start(pod) {
            Behaviour::Crash
        } else if images().any(|image| image.contains("slow")) {
            Behaviour::Slow
        } else if images().any(|image| image.ends_with(":errors")) {
            Behaviour::Errors
        } else {
            Behaviour::Good
        }
    }

    /// Returns how long the pod takes to start. Ordinary pods take `usual`.
    pub fn delay(self, usual: Duration) -> Duration {
        if self == Behaviour::Slow { usual.max(SLOW_AT_LEAST) * SLOW } else { usual }
    }
}

/// Returns whether the pod crashes: its program is called `crash`, or it has too little memory.
fn crashes_on_start(pod: &Value) -> bool {
    let crashes = |container: &Value| {
        list(container, &["command"])
            .first()
            .and_then(Value::as_str)
            .is_some_and(|program| program.contains("crash"))
    };
    !is_task(pod) && list(pod, &["spec", "containers"]).iter().any(crashes) || is_out_of_memory(pod)
}

pub fn leaks(pod: &Value) -> bool {
    annotation(pod, BEHAVIOUR) == Some("leak")
}

/// Returns whether a pod leaks, or has a memory limit below 16 MiB. Simulated programs need more.
fn is_out_of_memory(pod: &Value) -> bool {
    let limits = list(pod, &["spec", "containers"])
        .iter()
        .map(|container| text(container, &["resources", "limits", "memory"]));
    leaks(pod)
        || limits
            .filter_map(|limit| limit.strip_suffix("Mi")?.parse::<u32>().ok())
            .any(|mebibytes| mebibytes < 16)
}

pub fn images(pod: &Value) -> Vec<Value> {
    list(pod, &["spec", "containers"]).iter().map(|container| container["image"].clone()).collect()
}

/// Returns whether the containers of the pod end by themselves.
pub fn ends(pod: &Value) -> bool {
    let is_endless = |container: &Value| container["command"] == json!(["sleep", "infinity"]);
    is_task(pod) && !list(pod, &["spec", "containers"]).iter().any(is_endless)
}

/// Returns whether the pod runs to completion, like the pods of Jobs.
fn is_task(pod: &Value) -> bool {
    text(pod, &["spec", "restartPolicy"]) != "Always"
}

/// Returns whether the kubelet restarts failed containers of a Job's pod.
pub fn is_restarted(pod: &Value) -> bool {
    text(pod, &["spec", "restartPolicy"]) == "OnFailure"
}

/// Returns whether a Job's pod fails by default: its command or a variable contains `exit 1`. A
/// test can define another result.
pub fn fails(pod: &Value) -> bool {
    let words = |container: &Value| -> Vec<Value> {
        let variables = list(container, &["env"]).iter().map(|variable| &variable["value"]);
        let command = list(container, &["command"]).iter().chain(list(container, &["args"]));
        command.chain(variables).cloned().collect()
    };
    let containers = ["initContainers", "containers"].map(|kind| list(pod, &["spec", kind]));
    let mut all = containers.into_iter().flatten().flat_map(words);
    all.any(|word| word.as_str().is_some_and(|word| word.contains("exit 1")))
}

/// The status and events that a kubelet reports when the state of a pod changes.
pub struct Report {
    pub status: Value,
    pub events: Vec<Event>,
}

pub struct Event {
    pub warning: bool,
    pub reason: &'static str,
    pub message: String,
}

fn event(warning: bool, reason: &'static str, message: String) -> Event {
    Event { warning, reason, message }
}

fn names(pod: &Value) -> impl Iterator<Item = &str> {
    list(pod, &["spec", "containers"]).iter().map(|container| text(container, &["name"]))
}

/// Returns the report for a pod whose containers are being created.
pub fn creating(pod: &Value, now: Timestamp) -> Report {
    let creating = |_: &Value| json!({"waiting": {"reason": "ContainerCreating"}});
    Report { status: status_of(pod, "Pending", false, &creating, now), events: Vec::new() }
}

/// Returns the report for a pod whose image does not exist. The report skips the first minute of
/// retries by an earlier `startTime`, so that tests and the demo do not wait for them.
pub fn missing(pod: &Value, now: Timestamp) -> Report {
    let failure = |container: &Value| {
        let image = text(container, &["image"]);
        let detail = format!("failed to pull and unpack image \"{image}\": not found");
        (format!("Back-off pulling image \"{image}\""), format!("rpc error: code = NotFound desc = {detail}"))
    };
    let stuck = |container: &Value| {
        let (back_off, error) = failure(container);
        json!({"waiting": {"reason": "ImagePullBackOff", "message": format!("{back_off}: ErrImagePull: {error}")}})
    };
    let events = list(pod, &["spec", "containers"]).iter().flat_map(|container| {
        let (back_off, error) = failure(container);
        let failed = format!("Failed to pull image \"{}\": {error}", text(container, &["image"]));
        [event(true, "Failed", failed), event(false, "BackOff", back_off)]
    });
    let mut status = status_of(pod, "Pending", false, &stuck, now);
    let started = now - Duration::from_secs(60);
    status["startTime"] = json!(started.strftime("%Y-%m-%dT%H:%M:%SZ").to_string());
    Report { status, events: events.collect() }
}

/// Returns the report for a pod whose containers run.
pub fn running(pod: &Value, now: Timestamp) -> Report {
    let since = object::time(now);
    let running = |_: &Value| json!({"running": {"startedAt": since}});
    let ready = Behaviour::of(pod) != Behaviour::Unready;
    Report { status: status_of(pod, "Running", ready, &running, now), events: started(pod) }
}

/// Returns the events for the start of a pod's containers.
pub fn started(pod: &Value) -> Vec<Event> {
    let events = list(pod, &["spec", "containers"]).iter().flat_map(|container| {
        let (name, image) = (text(container, &["name"]), text(container, &["image"]));
        [
            event(false, "Pulled", format!("Container image \"{image}\" already present on machine")),
            event(false, "Created", format!("Container created: {name}")),
            event(false, "Started", format!("Container started: {name}")),
        ]
    });
    events.collect()
}

/// Returns the report for a pod whose containers crashed, and the time until the kubelet restarts
/// them. This time starts at 10 s and doubles with each crash, up to five minutes.
pub fn crashed(pod: &Value, now: Timestamp) -> (Report, Duration) {
    let restarts = list(pod, &["status", "containerStatuses"])
        .iter()
        .filter_map(|status| number(status, &["restartCount"]))
        .max()
        .unwrap_or(0);
    let wait = Duration::from_secs(10 << restarts.min(5)).min(Duration::from_secs(300));
    let container = names(pod).next().unwrap_or_default();
    let full_name = format!("{}_{}({})", object::name(pod), object::namespace(pod), object::uid(pod));
    let message =
        format!("back-off {}s restarting failed container={container} pod={full_name}", wait.as_secs());
    let end = terminated(pod, if is_out_of_memory(pod) { 137 } else { 1 }, now);
    let looping = |_: &Value| json!({"waiting": {"reason": "CrashLoopBackOff", "message": message}});
    let mut new = pod.clone();
    for status in new["status"]["containerStatuses"].as_array_mut().into_iter().flatten() {
        set(status, &["lastState"], json!({"terminated": end}));
        status["restartCount"] = json!(restarts + 1);
    }
    if new["status"]["containerStatuses"].is_null() {
        let first: Vec<Value> = names(pod)
            .map(|name| json!({"name": name, "restartCount": 1, "lastState": {"terminated": end}}))
            .collect();
        new["status"]["containerStatuses"] = Value::Array(first);
    }
    let again = format!("Back-off restarting failed container {container} in pod {full_name}");
    let status = status_of(&new, "Running", false, &looping, now);
    (Report { status, events: vec![event(true, "BackOff", again)] }, wait)
}

/// How long a container with the tag `dies` runs.
pub const DIES_AFTER: Duration = Duration::from_secs(8);

pub fn has_dying_container(pod: &Value) -> bool {
    ["initContainers", "containers"].iter().flat_map(|kind| list(pod, &["spec", kind])).any(dies)
}

fn dies(container: &Value) -> bool {
    text(container, &["image"]).ends_with(":dies")
}

/// Returns the report for a pod whose dying containers have ended, and the time until they start
/// again. As with a real kubelet, the first restart comes at once, and the status keeps showing the end.
pub fn died(pod: &Value, now: Timestamp) -> (Report, Duration) {
    let (end, mut restarts) = (terminated(pod, 1, now), 0);
    let status = with_dying(
        pod,
        false,
        |one| {
            restarts = number(one, &["restartCount"]).unwrap_or(0);
            one["state"] = json!({"terminated": end});
        },
        now,
    );
    let seconds = if restarts == 0 { 1 } else { (5 << restarts.min(6)).min(300) };
    (Report { status, events: Vec::new() }, Duration::from_secs(seconds))
}

/// Returns the report for a pod whose dying containers run again.
pub fn revived(pod: &Value, now: Timestamp) -> Report {
    let status = with_dying(
        pod,
        true,
        |one| {
            one["restartCount"] = json!(number(one, &["restartCount"]).unwrap_or(0) + 1);
            one["lastState"] = one["state"].take();
            one["state"] = json!({"running": {"startedAt": object::time(now)}});
        },
        now,
    );
    Report { status, events: Vec::new() }
}

/// Returns the status of a pod after a change of the statuses of its dying containers.
fn with_dying(pod: &Value, is_ready: bool, mut change: impl FnMut(&mut Value), now: Timestamp) -> Value {
    let mut status = pod["status"].clone();
    for kind in ["initContainerStatuses", "containerStatuses"] {
        for one in
            status.get_mut(kind).and_then(Value::as_array_mut).into_iter().flatten().filter(|one| dies(one))
        {
            change(one);
            (one["ready"], one["started"]) = (json!(is_ready), json!(is_ready));
        }
    }
    let (is, reason) = if is_ready { ("True", "") } else { ("False", "ContainersNotReady") };
    for condition in ["Ready", "ContainersReady"] {
        set_condition(&mut status, condition, is, reason, "", now);
    }
    status
}

/// Returns the report for a pod whose containers ended with this exit code.
pub fn finished(pod: &Value, code: i64, now: Timestamp) -> Report {
    ended(pod, code, now)
}

/// Returns the report for a deleted pod whose containers were stopped. Services exit with code 0,
/// and Jobs with code 143, which means SIGTERM. Returns `None` if the pod had already finished.
pub fn stopped(pod: &Value, now: Timestamp) -> Option<Report> {
    let code = if is_task(pod) { 143 } else { 0 };
    (!is_finished(pod)).then(|| ended(pod, code, now))
}

fn ended(pod: &Value, code: i64, now: Timestamp) -> Report {
    let end = terminated(pod, code, now);
    let over = |_: &Value| json!({"terminated": end});
    let phase = if code == 0 { "Succeeded" } else { "Failed" };
    Report { status: status_of(pod, phase, false, &over, now), events: Vec::new() }
}

/// Returns the status of a running pod after a change of its resources. Returns `None` if the
/// status already shows them.
pub fn resized(pod: &Value) -> Option<Value> {
    let mut status = pod["status"].clone();
    if let Some(conditions) = status["conditions"].as_array_mut() {
        conditions.retain(|condition| condition["type"] != "PodResizePending");
    }
    for shown in status["containerStatuses"].as_array_mut().into_iter().flatten() {
        let container =
            list(pod, &["spec", "containers"]).iter().find(|container| container["name"] == shown["name"]);
        let resources = container.map(|container| container["resources"].clone()).unwrap_or_default();
        if shown["resources"] != resources {
            shown["resources"] = resources.clone();
            shown["allocatedResources"] = resources["requests"].clone();
        }
    }
    let is_changed = status != pod["status"];
    status["observedGeneration"] = json!(object::generation(pod));
    is_changed.then_some(status)
}

/// Returns the events for stopping a pod's containers.
pub fn stopping(pod: &Value) -> Vec<Event> {
    names(pod).map(|name| event(false, "Killing", format!("Stopping container {name}"))).collect()
}

fn terminated(pod: &Value, code: i64, now: Timestamp) -> Value {
    let name = object::name(pod);
    let since = list(pod, &["status", "containerStatuses"])
        .first()
        .map(|status| text(status, &["state", "running", "startedAt"]).to_owned())
        .filter(|since| !since.is_empty());
    let reason = match code {
        0 => "Completed",
        137 => "OOMKilled",
        _ => "Error",
    };
    json!({"exitCode": code, "reason": reason, "startedAt": since.unwrap_or_else(|| object::time(now)), "finishedAt": object::time(now),
        "containerID": format!("containerd://{:016x}", object::fnv(name.as_bytes()))})
}

/// Returns the status of a pod in this phase. `state` returns the state of each container.
fn status_of(
    pod: &Value,
    phase: &str,
    ready: bool,
    state: &dyn Fn(&Value) -> Value,
    now: Timestamp,
) -> Value {
    let mut status = pod["status"].clone();
    status["phase"] = json!(phase);
    status["observedGeneration"] = json!(object::generation(pod));
    if status["startTime"].is_null() {
        status["startTime"] = json!(object::time(now));
    }
    let node = object::fnv(text(pod, &["spec", "nodeName"]).as_bytes());
    let own = object::fnv(object::uid(pod).as_bytes());
    let host = format!("10.0.0.{}", node % 250 + 2);
    status["hostIP"] = json!(host);
    status["hostIPs"] = json!([{"ip": host}]);
    if phase != "Pending" && status["podIP"].is_null() {
        let address = format!("10.244.{}.{}", own >> 8 & 0xff, (own & 0xff).clamp(2, 254));
        status["podIP"] = json!(address);
        status["podIPs"] = json!([{"ip": address}]);
    }
    let names: Vec<&str> =
        list(pod, &["spec", "containers"]).iter().map(|container| text(container, &["name"])).collect();
    let unready = format!("containers with unready status: [{}]", names.join(" "));
    let (is, reason, message) = match (ready, phase) {
        (true, _) => ("True", "", ""),
        (false, "Succeeded") => ("False", "PodCompleted", ""),
        (false, "Failed") => ("False", "PodFailed", ""),
        (false, _) => ("False", "ContainersNotReady", unready.as_str()),
    };
    set_condition(
        &mut status,
        "PodReadyToStartContainers",
        if phase == "Running" { "True" } else { "False" },
        "",
        "",
        now,
    );
    set_condition(
        &mut status,
        "Initialized",
        "True",
        if phase == "Succeeded" { "PodCompleted" } else { "" },
        "",
        now,
    );
    set_condition(&mut status, "Ready", is, reason, message, now);
    set_condition(&mut status, "ContainersReady", is, reason, message, now);
    set_condition(&mut status, "PodScheduled", "True", "", "", now);
    let before = list(pod, &["status", "containerStatuses"]).to_vec();
    let shown: Vec<Value> = list(pod, &["spec", "containers"])
        .iter()
        .map(|container| {
            let old = before.iter().find(|status| status["name"] == container["name"]).unwrap_or(&Value::Null);
            let state = state(container);
            let runs = state.get("running").is_some();
            let mut one = json!({"name": container["name"], "image": container["image"], "imageID": "", "ready": ready, "started": runs,
                "restartCount": number(old, &["restartCount"]).unwrap_or(0), "state": state, "lastState": if old["lastState"].is_object() { old["lastState"].clone() } else { json!({}) }});
            if runs {
                let image = object::fnv(text(container, &["image"]).as_bytes());
                one["imageID"] = json!(format!("{}@sha256:{image:064x}", text(container, &["image"])));
                one["containerID"] = json!(format!("containerd://{:064x}", own));
                one["resources"] = container["resources"].clone();
                if !at(container, &["resources", "requests"]).is_null() {
                    one["allocatedResources"] = at(container, &["resources", "requests"]).clone();
                }
            }
            one
        })
        .collect();
    status["containerStatuses"] = Value::Array(shown);
    let prepared: Vec<Value> = list(pod, &["spec", "initContainers"])
        .iter()
        .map(|container| json!({"name": container["name"], "image": container["image"], "imageID": "", "ready": true, "started": false, "restartCount": 0, "lastState": {},
            "state": {"terminated": {"exitCode": 0, "reason": "Completed", "startedAt": status["startTime"], "finishedAt": status["startTime"]}}}))
        .zip(list(pod, &["spec", "initContainers"]))
        .map(|(mut shown, container)| {
            // A sidecar runs as long as its pod.
            if phase == "Running" && container["restartPolicy"] == "Always" {
                (shown["started"], shown["state"]) = (json!(true), json!({"running": {"startedAt": status["startTime"]}}));
            }
            shown
        })
        .collect();
    if !prepared.is_empty() {
        status["initContainerStatuses"] = Value::Array(prepared);
    }
    status
}

/// Returns the log of a container. `query` returns the value of a request parameter, such as
/// `tailLines`, or an empty text if it is missing. The error is the message of a real kubelet.
pub fn read_log<'a>(
    pod: &Value,
    container: &str,
    query: impl Fn(&str) -> &'a str,
    now: Timestamp,
) -> Result<String, String> {
    log::read(pod, container, query, now).map(|(text, _)| text).map_err(|failure| failure.message)
}
