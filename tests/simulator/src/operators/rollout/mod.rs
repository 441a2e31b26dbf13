//! Simulates Argo Rollouts: canary and blue-green releases, `workloadRef` and `restartAt`.
//! It routes no traffic, has no progress deadline, and scales old pods down without a delay.

mod template;

use super::{ensure, has_lasted, key, report, update};
use crate::controllers::{Control, Task, pod};
use crate::object::{self, annotation, at, list, number, set, text};
use crate::store::Key;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

pub(super) const ROLLOUTS: &str = "rollouts.argoproj.io";
const SETS: &str = "replicasets.apps";
const HASH: &str = "rollouts-pod-template-hash";
const REVISION: &str = "rollout.argoproj.io/revision";
const HISTORY: &str = "rollout.argoproj.io/revision-history";
/// The steps before a blue-green promotion: the start of the preview, and the pause.
const PREVIEW_STEPS: i64 = 2;
const ANALYSIS: &str = "practice.petrel.dev/analysis";

pub(super) fn sync(control: &mut Control<'_>, place: &Key, stored: &Arc<Value>) {
    if object::is_deleting(stored) {
        return;
    }
    let (mut rollout, mut status) = ((**stored).clone(), stored["status"].clone());
    if let Some(name) = stored["spec"]["workloadRef"]["name"].as_str() {
        let Some(holder) = control.store.get("deployments.apps", &place.namespace, name) else { return };
        rollout["spec"]["template"] = holder["spec"]["template"].clone();
        if rollout["spec"]["selector"].is_null() {
            rollout["spec"]["selector"] = holder["spec"]["selector"].clone();
        }
        status["workloadObservedGeneration"] = json!(object::generation(&holder).unwrap_or(0).to_string());
    }
    rollout["spec"]["template"] = template::typed(&rollout["spec"]["template"]);
    let hash = current_set(control, place, &rollout);
    if text(&status, &["currentPodHash"]) != hash {
        // A changed template starts a new release, even if the previous release was aborted. The
        // very first release counts as stable immediately.
        end_release(&mut status);
        status["stableRS"] = status["stableRS"].as_str().unwrap_or(&hash).into();
        (status["currentPodHash"], status["currentStepIndex"]) = (json!(hash), json!(0));
    }
    let sets = control.store.controlled(object::uid(&rollout), SETS);
    let count = |field: &str, of: Option<&str>| -> i64 {
        let chosen = sets.iter().filter(|set| of.is_none_or(|hash| hash_of(set) == hash));
        chosen.filter_map(|set| number(set, &["status", field])).sum()
    };
    let wanted = number(&rollout, &["spec", "replicas"]).unwrap_or(1);
    let available = count("availableReplicas", Some(&hash));
    let share = release(control, place, &rollout, &mut status, available);
    let new = new_pods(&rollout, &status, share);
    let is_blue_green = rollout["spec"]["strategy"]["blueGreen"].is_object();
    for one in &sets {
        let replicas = match hash_of(one) {
            own if own == hash => new,
            own if status["stableRS"] != own => 0,
            _ if is_blue_green => wanted,
            _ => wanted - available.min(new),
        };
        let mut scaled = (**one).clone();
        scaled["spec"]["replicas"] = json!(replicas);
        template::set_role(&mut scaled, &rollout, &status);
        update(control, &key(SETS, &place.namespace, object::name(one)), scaled);
    }
    let all = count("replicas", None);
    let is_restarting = restart(control, place, &rollout, &sets, &mut status);
    let is_released = status["stableRS"] == hash.as_str();
    let (phase, message) = match () {
        _ if status["abort"] == true => ("Degraded", "RolloutAborted: Rollout aborted update"),
        _ if rollout["spec"]["paused"] == true => ("Paused", "manually paused"),
        _ if status["pauseConditions"].is_array() => ("Paused", pause_reason(&rollout, &status)),
        _ if is_restarting => ("Progressing", "rollout is restarting"),
        _ if is_released && available >= wanted && all == wanted => ("Healthy", ""),
        _ => ("Progressing", "more replicas need to be updated"),
    };
    (status["phase"], status["message"]) = (json!(phase), json!(message));
    let weight = if is_released { 0 } else { share };
    // A blue-green Rollout counts only the pods behind its active Service as ready.
    let active = is_blue_green.then(|| text(&status, &["stableRS"]).to_owned());
    match &active {
        Some(active) => status["blueGreen"] = json!({"activeSelector": active}),
        None => {
            status["canary"]["weights"] =
                json!({"canary": {"weight": weight}, "stable": {"weight": 100 - weight}});
        }
    }
    for field in ["readyReplicas", "availableReplicas"] {
        status[field] = json!(count(field, active.as_deref()));
    }
    status["HPAReplicas"] = json!(count("replicas", active.as_deref()));
    (status["replicas"], status["updatedReplicas"]) = (json!(all), json!(count("replicas", Some(&hash))));
    // In a Rollout, `observedGeneration` is a string.
    status["observedGeneration"] = json!(object::generation(&rollout).unwrap_or(0).to_string());
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    report(control, place, status);
}

fn hash_of(set: &Value) -> &str {
    text(set, &["metadata", "labels", HASH])
}

/// Returns the number of pods with the new template, if their `share` is a percentage.
fn new_pods(rollout: &Value, status: &Value, share: i64) -> i64 {
    let is_preview = number(status, &["currentStepIndex"]).unwrap_or(0) < PREVIEW_STEPS && share > 0;
    let preview = number(rollout, &["spec", "strategy", "blueGreen", "previewReplicaCount"]);
    let is_held = rollout["spec"]["strategy"]["blueGreen"]["autoPromotionEnabled"] == false;
    let all = number(rollout, &["spec", "replicas"]).unwrap_or(1);
    preview.filter(|_| is_preview && is_held).unwrap_or((all * share + 99) / 100)
}

fn pause_reason(rollout: &Value, status: &Value) -> &'static str {
    match () {
        _ if rollout["spec"]["strategy"]["blueGreen"].is_object() => "BlueGreenPause",
        _ if status["canary"]["currentStepAnalysisRunStatus"].is_object() => "InconclusiveAnalysisRun",
        _ => "CanaryPauseStep",
    }
}

/// Gives the ReplicaSet of the present template the highest revision, and returns its hash.
/// Creates it if necessary.
fn current_set(control: &mut Control<'_>, place: &Key, rollout: &Value) -> String {
    // A Deployment with the same name and template gets another hash.
    let hash = object::hash(&json!([ROLLOUTS, rollout["spec"]["template"]]));
    let own = key(SETS, &place.namespace, &format!("{}-{hash}", place.name));
    let revision_of = |set: &Value| annotation(set, REVISION).and_then(|text| text.parse::<i64>().ok());
    let sets = control.store.controlled(object::uid(rollout), SETS);
    let others = sets.iter().filter(|set| hash_of(set) != hash);
    let next = others.filter_map(|set| revision_of(set)).max().unwrap_or(0) + 1;
    let Some(found) = control.store.get_key(&own) else {
        let (mut template, mut selector) =
            (rollout["spec"]["template"].clone(), rollout["spec"]["selector"].clone());
        set(&mut template, &["metadata", "labels", HASH], json!(hash));
        template::add_anti_affinity(&mut template, rollout);
        set(&mut selector, &["matchLabels", HASH], json!(hash));
        let metadata = json!({"labels": at(&template, &["metadata", "labels"]), "annotations": {REVISION: next.to_string()},
            "ownerReferences": [object::owner_reference(rollout)]});
        let spec = json!({"replicas": 0, "selector": selector, "template": template});
        ensure(
            control,
            &own,
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": spec}),
        );
        note_revision(control, place, next);
        return hash;
    };
    if let Some(old) = revision_of(&found).filter(|old| *old < next) {
        let history =
            annotation(&found, HISTORY).map_or(old.to_string(), |earlier| format!("{earlier},{old}"));
        let mut renumbered = (*found).clone();
        set(&mut renumbered, &["metadata", "annotations", HISTORY], json!(history));
        set(&mut renumbered, &["metadata", "annotations", REVISION], json!(next.to_string()));
        update(control, &own, renumbered);
        note_revision(control, place, next);
    }
    hash
}

/// The controller writes the whole Rollout back to store its revision.
fn note_revision(control: &mut Control<'_>, place: &Key, revision: i64) {
    let Some(stored) = control.store.get_key(place) else { return };
    let mut noted = (*stored).clone();
    if let Some(own) = noted["spec"].get_mut("template") {
        *own = template::typed(own);
    }
    set(&mut noted, &["metadata", "annotations", REVISION], json!(revision.to_string()));
    update(control, place, noted);
}

fn end_release(status: &mut Value) {
    for field in ["abort", "abortedAt", "promoteFull", "pauseConditions", "controllerPause"] {
        status[field] = Value::Null;
    }
}

/// Advances the release, and returns the percentage of the pods that get the new template.
/// `available` counts these pods.
fn release(
    control: &mut Control<'_>,
    place: &Key,
    rollout: &Value,
    status: &mut Value,
    available: i64,
) -> i64 {
    let strategy = &rollout["spec"]["strategy"];
    let preview = [json!({"setWeight": 100}), json!({"pause": {}})];
    let has_preview = strategy["blueGreen"]["autoPromotionEnabled"] == false;
    let steps = if has_preview { &preview[..] } else { list(strategy, &["canary", "steps"]) };
    let wanted = number(rollout, &["spec", "replicas"]).unwrap_or(1);
    let index = number(status, &["currentStepIndex"]).unwrap_or(0) as usize;
    let weight =
        |steps: &[Value]| steps.iter().rev().find_map(|step| number(step, &["setWeight"])).unwrap_or(0);
    let is_stable = status["stableRS"] == status["currentPodHash"];
    status["canary"] = Value::Null;
    if !is_stable && status["abort"] == true {
        if status["abortedAt"].is_null() {
            status["abortedAt"] = json!(object::time(control.now));
        }
        (status["currentStepIndex"], status["pauseConditions"]) = (json!(0), Value::Null);
        return 0;
    }
    if !is_stable && rollout["spec"]["paused"] == true {
        return weight(&steps[..index.min(steps.len())]);
    }
    if is_stable || status["promoteFull"] == true || index >= steps.len() {
        (status["currentStepIndex"], status["pauseConditions"]) = (json!(steps.len()), Value::Null);
        if is_stable || available >= wanted {
            end_release(status);
            status["stableRS"] = status["currentPodHash"].clone();
        }
        return 100;
    }
    let share = weight(&steps[..=index]);
    let paused = list(status, &["pauseConditions"]).first().map(|one| text(one, &["startTime"]).to_owned());
    let analysis = steps[index].get("analysis").and(annotation(rollout, ANALYSIS));
    let (is_inconclusive, is_running) = (analysis == Some("inconclusive"), analysis == Some("running"));
    if is_inconclusive || is_running {
        let phase = if is_running { "Running" } else { "Inconclusive" };
        let run = format!("{}-{}-{index}", place.name, text(status, &["currentPodHash"]));
        status["canary"]["currentStepAnalysisRunStatus"] = json!({"name": run, "status": phase});
    }
    // A pause without a duration lasts until somebody removes its condition. That only repeats an
    // inconclusive analysis.
    let is_over = match (steps[index].get("pause"), paused) {
        (None, _) => !is_inconclusive && !is_running && available >= new_pods(rollout, status, share),
        (Some(pause), Some(since)) => !pause["duration"].is_null() && has_lasted(control, place, &since),
        (Some(_), None) => status["controllerPause"] == true,
    };
    if is_over {
        status["currentStepIndex"] = json!(index + 1);
        (status["pauseConditions"], status["controllerPause"]) = (Value::Null, Value::Null);
    } else if (is_inconclusive || steps[index].get("pause").is_some())
        && !status["pauseConditions"].is_array()
    {
        status["pauseConditions"] =
            json!([{"reason": pause_reason(rollout, status), "startTime": object::time(control.now)}]);
        status["controllerPause"] = json!(true);
    }
    share
}

/// Deletes one pod that is older than `restartAt`, if all pods are ready. Returns true until none
/// is left.
fn restart(
    control: &mut Control<'_>,
    place: &Key,
    rollout: &Value,
    sets: &[Arc<Value>],
    status: &mut Value,
) -> bool {
    let at = text(rollout, &["spec", "restartAt"]);
    if at.is_empty() || status["restartedAt"] == at {
        return false;
    }
    if object::time(control.now).as_str() < at {
        control.work.after(Duration::from_millis(250), Task::Operator(place.clone()), false);
        return true;
    }
    let pods = sets.iter().flat_map(|set| control.store.controlled(object::uid(set), "pods"));
    let pods: Vec<Arc<Value>> = pods.filter(|one| pod::is_active(one)).collect();
    let ready = pods.iter().filter(|one| pod::is_ready(one)).count() as i64;
    let Some(old) = pods.iter().find(|one| text(one, &["metadata", "creationTimestamp"]) < at) else {
        status["restartedAt"] = json!(at);
        return false;
    };
    if ready >= number(rollout, &["spec", "replicas"]).unwrap_or(1).max(pods.len() as i64) {
        pod::delete(control, rollout, old, "rollouts-controller");
    }
    true
}
