//! Simulates the kubelets. They decide when pods start, become ready, crash, finish and stop.

use super::{Control, Task, event, pod, system};
use crate::container::{self, Behaviour, Report, images};
use crate::object::{self, at, is_deleting, list, number, text};
use crate::pods::exec::Exec;
use crate::quantity;
use crate::store::Place;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const SOURCE: &str = "kubelet";

/// The state that a kubelet keeps about a pod. It is only in memory, so pods that were starting
/// begin their start-up again after a restart of the cluster.
pub(crate) struct Run {
    uid: String,
    stage: Stage,
    until: Instant,
    /// The images of the running containers. If they change, the containers restart.
    images: Vec<Value>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Starting,
    Running,
    /// The pod runs, and will finish by itself.
    Finishing,
    /// The pod's image cannot be pulled.
    Stuck,
    /// The pod waits before its next restart.
    Crashed,
    /// The pod runs, but one of its containers will end.
    Dying,
    /// That container waits for its restart.
    Dead,
    Stopping,
}

impl Stage {
    /// Returns false for the stages of a crash loop, which goes on for ever.
    fn ends(self) -> bool {
        !matches!(self, Stage::Crashed | Stage::Dying | Stage::Dead)
    }
}

pub(crate) fn sync(control: &mut Control<'_>, place: &Place) {
    let pod = control.get("pods", place).filter(|pod| !text(pod, &["spec", "nodeName"]).is_empty());
    let Some(pod) = pod else {
        control.work.runs.remove(place);
        return;
    };
    let node = control.store.get("nodes", "", text(&pod, &["spec", "nodeName"]));
    if node.is_some_and(|node| system::is_silent(&node)) {
        // The node controller marks the pod as not ready, because the kubelet does not respond.
        return set_ready(control, &pod, "False");
    }
    if control.work.runs.get(place).is_some_and(|run| run.uid != object::uid(&pod)) {
        control.work.runs.remove(place);
    }
    let now = control.store.clock.instant();
    if is_deleting(&pod) {
        return stop(control, place, &pod, now);
    }
    if pod::is_finished(&pod) {
        control.work.runs.remove(place);
        return;
    }
    let Some(run) = control.work.runs.get(place) else { return start(control, place, &pod) };
    let (stage, due) = (run.stage, now >= run.until);
    if run.images != images(&pod) && stage != Stage::Starting {
        event::record(
            control,
            &pod,
            SOURCE,
            false,
            "Killing",
            "Container definition changed, will be restarted",
        );
        return start(control, place, &pod);
    }
    match stage {
        Stage::Starting if due => started(control, place, &pod),
        Stage::Finishing if due => finished(control, place, &pod),
        Stage::Crashed if due && has_crashed_by_config(&pod) => started(control, place, &pod),
        Stage::Crashed if due => crash(control, place, &pod),
        Stage::Dying if due => {
            let (report, wait) = container::died(&pod, control.now);
            let pod = write(control, &pod, report);
            enter(control, place, &pod, Stage::Dead, wait);
        }
        Stage::Dead if due => {
            let pod = write(control, &pod, container::revived(&pod, control.now));
            enter(control, place, &pod, Stage::Dying, container::DIES_AFTER);
        }
        Stage::Starting | Stage::Finishing | Stage::Crashed | Stage::Dying | Stage::Dead => {
            let (wait, moving) = (run.until - now, stage.ends());
            control.work.after(wait, Task::Kubelet(place.clone()), moving);
        }
        Stage::Running if container::leaks(&pod) => crash(control, place, &pod),
        Stage::Running if object::holds(&pod, "ContainersReady") && !pod::is_ready(&pod) => {
            set_ready(control, &pod, "True")
        }
        Stage::Running => resize(control, &pod),
        Stage::Stuck | Stage::Stopping => {}
    }
}

fn set_ready(control: &mut Control<'_>, pod: &Arc<Value>, is: &str) {
    let mut status = pod["status"].clone();
    pod::set_condition(&mut status, "Ready", is, "", "", control.now);
    let resource = control.resource("pods");
    control.store.put_status(&resource, pod, status);
}

fn enter(control: &mut Control<'_>, place: &Place, pod: &Value, stage: Stage, wait: Duration) {
    let run = Run {
        uid: object::uid(pod).to_owned(),
        stage,
        until: control.store.clock.instant() + wait,
        images: images(pod),
    };
    control.work.runs.insert(place.clone(), run);
    if !wait.is_zero() {
        control.work.after(wait, Task::Kubelet(place.clone()), stage.ends());
    }
}

fn start(control: &mut Control<'_>, place: &Place, pod: &Arc<Value>) {
    // A pod that ran before the cluster restarted continues to run.
    let runs_already = pod::is_ready(pod)
        && list(pod, &["status", "containerStatuses"])
            .iter()
            .map(|status| &status["image"])
            .eq(images(pod).iter());
    if runs_already {
        return enter(control, place, pod, Stage::Running, Duration::ZERO);
    }
    let wait = Behaviour::of(pod).delay(control.speed);
    enter(control, place, pod, Stage::Starting, wait);
    if wait.is_zero() {
        return started(control, place, pod);
    }
    write(control, pod, container::creating(pod, control.now));
}

/// Ends the start-up of a pod: the pod runs, or reports its error.
fn started(control: &mut Control<'_>, place: &Place, pod: &Arc<Value>) {
    let behaviour = if reads_bad_config(control, pod) { Behaviour::Crash } else { Behaviour::of(pod) };
    match behaviour {
        Behaviour::Missing => {
            enter(control, place, pod, Stage::Stuck, Duration::ZERO);
            write(control, pod, container::missing(pod, control.now));
        }
        Behaviour::Crash => {
            record(control, pod, container::started(pod));
            crash(control, place, pod);
        }
        _ => {
            let pod = write(control, pod, container::running(pod, control.now));
            if container::ends(&pod) {
                enter(control, place, &pod, Stage::Finishing, control.speed);
                if control.speed.is_zero() {
                    finished(control, place, &pod);
                }
            } else if container::has_dying_container(&pod) {
                enter(control, place, &pod, Stage::Dying, container::DIES_AFTER);
            } else {
                enter(control, place, &pod, Stage::Running, Duration::ZERO);
            }
        }
    }
}

fn config_maps(pod: &Value) -> impl Iterator<Item = &str> {
    let sources = list(pod, &["spec", "containers"]).iter().flat_map(|one| list(one, &["envFrom"]));
    sources.filter_map(|source| source["configMapRef"]["name"].as_str())
}

fn reads_bad_config(control: &Control<'_>, pod: &Value) -> bool {
    let mut maps =
        config_maps(pod).filter_map(|name| control.store.get("configmaps", object::namespace(pod), name));
    maps.any(|map| map["data"].as_object().is_some_and(|data| data.values().any(|value| value == "crash")))
}

/// Such a pod reads its ConfigMaps again with each restart.
fn has_crashed_by_config(pod: &Value) -> bool {
    config_maps(pod).next().is_some() && Behaviour::of(pod) == Behaviour::Good && !container::ends(pod)
}

fn finished(control: &mut Control<'_>, place: &Place, pod: &Arc<Value>) {
    let code = exit_code(control, pod);
    if code != 0 && container::is_restarted(pod) {
        return crash(control, place, pod);
    }
    control.work.runs.remove(place);
    write(control, pod, container::finished(pod, code, control.now));
}

/// Returns the exit code of a Job's pod.
fn exit_code(control: &Control<'_>, pod: &Value) -> i64 {
    let ran = |container: &Value| {
        let words = list(container, &["command"]).iter().chain(list(container, &["args"]));
        let exec = Exec {
            namespace: object::namespace(pod).into(),
            pod: object::name(pod).into(),
            container: text(container, &["name"]).into(),
            command: words.filter_map(Value::as_str).map(String::from).collect(),
        };
        control.programs.run(&exec).map(|ran| i64::from(ran.code))
    };
    let codes: Vec<i64> = list(pod, &["spec", "containers"]).iter().filter_map(ran).collect();
    match codes.is_empty() {
        true => i64::from(container::fails(pod)),
        false => codes.into_iter().find(|code| *code != 0).unwrap_or(0),
    }
}

/// Reports a crash of the pod and schedules its restart.
fn crash(control: &mut Control<'_>, place: &Place, pod: &Arc<Value>) {
    let (report, wait) = container::crashed(pod, control.now);
    let pod = write(control, pod, report);
    enter(control, place, &pod, Stage::Crashed, wait);
}

fn stop(control: &mut Control<'_>, place: &Place, pod: &Arc<Value>, now: Instant) {
    if pod::is_finished(pod) {
        // The pod disappears when its last finalizer is removed.
        control.work.runs.remove(place);
        let resource = control.resource("pods");
        return control.store.grace_over(&resource, pod);
    }
    let stopping =
        control.work.runs.get(place).filter(|run| run.stage == Stage::Stopping).map(|run| run.until);
    match stopping {
        None => {
            let grace = number(pod, &["metadata", "deletionGracePeriodSeconds"]).unwrap_or(0).max(0) as u64;
            record(control, pod, container::stopping(pod));
            let wait = control.speed.min(Duration::from_secs(grace));
            enter(control, place, pod, Stage::Stopping, wait);
            if wait.is_zero() {
                stop(control, place, pod, now);
            }
        }
        Some(until) if now >= until => {
            let Some(report) = container::stopped(pod, control.now) else { return };
            let pod = write(control, pod, report);
            stop(control, place, &pod, now);
        }
        Some(until) => control.work.after(until - now, Task::Kubelet(place.clone()), true),
    }
}

/// Applies the changed resources of a running pod, unless they need more CPU than the node has.
fn resize(control: &mut Control<'_>, pod: &Arc<Value>) {
    let Some(mut status) = container::resized(pod) else { return };
    let node = control.store.get("nodes", "", text(pod, &["spec", "nodeName"]));
    let room = node.and_then(|node| quantity::parse(at(&node, &["status", "allocatable", "cpu"])));
    if room.is_some_and(|room| quantity::requests(pod).0 > room) {
        status = pod["status"].clone();
        status["observedGeneration"] = object::generation(pod).into();
        let why = "Node didn't have enough capacity: cpu";
        pod::set_condition(&mut status, "PodResizePending", "True", "Infeasible", why, control.now);
    }
    let resource = control.resource("pods");
    control.store.put_status(&resource, pod, status);
}

fn write(control: &mut Control<'_>, pod: &Arc<Value>, report: Report) -> Arc<Value> {
    let resource = control.resource("pods");
    let pod = control.store.put_status(&resource, pod, report.status);
    record(control, &pod, report.events);
    pod
}

fn record(control: &mut Control<'_>, pod: &Value, events: Vec<container::Event>) {
    for container::Event { warning, reason, message } in events {
        event::record(control, pod, SOURCE, warning, reason, &message);
    }
}
