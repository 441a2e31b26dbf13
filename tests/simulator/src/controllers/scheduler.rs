//! The scheduler assigns each pod to a node with enough room, or removes pods of a lower priority.

use super::work::Used;
use super::{Control, event, pod};
use crate::api::selector::Labels;
use crate::object::{self, at, holds, is_deleting, list, number, set, text};
use crate::quantity;
use crate::store::Place;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const PRIORITY_CLASSES: &str = "priorityclasses.scheduling.k8s.io";
const SOURCE: &str = "default-scheduler";

pub(crate) fn sync(control: &mut Control<'_>, place: &Place) {
    let Some(pod) = control.get("pods", place) else { return };
    let ours = text(&pod, &["spec", "nodeName"]).is_empty()
        && !is_deleting(&pod)
        && text(&pod, &["spec", "schedulerName"]) == SOURCE
        && list(&pod, &["spec", "schedulingGates"]).is_empty();
    if !ours {
        return;
    }
    let mut best: Option<(f64, String)> = None;
    let mut reasons: BTreeMap<String, u32> = BTreeMap::new();
    let mut nodes = 0;
    for node in control.store.list("nodes", "") {
        nodes += 1;
        match fits(&pod, node, control.work.used(object::name(node))) {
            Ok(score) if best.as_ref().is_none_or(|(lowest, _)| score < *lowest) => {
                best = Some((score, object::name(node).to_owned()))
            }
            Ok(_) => {}
            Err(reason) => *reasons.entry(reason).or_default() += 1,
        }
    }
    let resource = control.resource("pods");
    let mut new = (*pod).clone();
    if let Some(node) = best.map(|(_, node)| node).or_else(|| preempt(control, &pod)) {
        set(&mut new, &["spec", "nodeName"], json!(node));
        pod::set_condition(&mut new["status"], "PodScheduled", "True", "", "", control.now);
        let bound = control.store.commit(&resource, Some(pod), Some(new));
        event::record(
            control,
            &bound,
            SOURCE,
            false,
            "Scheduled",
            &format!("Successfully assigned {}/{} to {node}", place.0, place.1),
        );
        return;
    }
    let why: Vec<String> = reasons.into_iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    let message = format!(
        "0/{nodes} nodes are available: {}. preemption: 0/{nodes} nodes are available: {nodes} No preemption victims found for incoming pod.",
        why.join(", ")
    );
    pod::set_condition(&mut new["status"], "PodScheduled", "False", "Unschedulable", &message, control.now);
    control.work.wait_for_room(place);
    if new != *pod {
        let pod: Arc<Value> = control.store.commit(&resource, Some(pod), Some(new));
        event::record(control, &pod, SOURCE, true, "FailedScheduling", &message);
    }
}

/// Deletes pods of a lower priority until this one fits on their node. Returns that node.
fn preempt(control: &mut Control<'_>, pod: &Value) -> Option<String> {
    control.store.list(PRIORITY_CLASSES, "").next()?;
    let priority = |pod: &Value| number(pod, &["spec", "priority"]).unwrap_or(0);
    let pods = control.store.list("pods", "");
    let lower: Vec<Arc<Value>> =
        pods.filter(|one| priority(one) < priority(pod) && !is_deleting(one)).cloned().collect();
    let (node, victims) = control.store.list("nodes", "").find_map(|node| {
        let (mut used, mut victims) = (control.work.used(object::name(node)), Vec::new());
        for one in lower.iter().filter(|one| text(one, &["spec", "nodeName"]) == object::name(node)) {
            let (cpu, memory) = quantity::requests(one);
            used = Used { cpu: used.cpu - cpu, memory: used.memory - memory, pods: used.pods - 1 };
            victims.push(one.clone());
            if fits(pod, node, used).is_ok() {
                return Some((object::name(node).to_owned(), victims));
            }
        }
        None
    })?;
    let (resource, options) = (control.resource("pods"), crate::delete::Options::default());
    for one in victims {
        let _ = control.store.delete(&resource, object::namespace(&one), object::name(&one), &options);
    }
    Some(node)
}

/// Returns the utilisation of the node including this pod, from 0 to 1.
/// If the pod does not fit, returns the reason.
fn fits(pod: &Value, node: &Value, used: Used) -> Result<f64, String> {
    if !holds(node, "Ready") {
        return Err("node(s) were not ready".into());
    }
    for taint in list(node, &["spec", "taints"]) {
        let hard = matches!(text(taint, &["effect"]), "NoSchedule" | "NoExecute");
        if hard && !list(pod, &["spec", "tolerations"]).iter().any(|toleration| tolerates(toleration, taint))
        {
            return Err(match text(taint, &["key"]) {
                "node.kubernetes.io/unschedulable" => "node(s) were unschedulable".into(),
                key => format!("node(s) had untolerated taint {{{key}: {}}}", text(taint, &["value"])),
            });
        }
    }
    let cordon = json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"});
    if node["spec"]["unschedulable"] == true
        && !list(pod, &["spec", "tolerations"]).iter().any(|toleration| tolerates(toleration, &cordon))
    {
        return Err("node(s) were unschedulable".into());
    }
    let wanted = Labels::of(&json!({"matchLabels": at(pod, &["spec", "nodeSelector"])})).unwrap_or_default();
    if !wanted.matches(object::labels(node)) {
        return Err("node(s) didn't match Pod's node affinity/selector".into());
    }
    let (cpu, memory) = quantity::requests(pod);
    let has = |resource: &str, fallback: f64| {
        quantity::parse(at(node, &["status", "allocatable", resource])).unwrap_or(fallback)
    };
    let (all_cpu, all_memory, all_pods) = (has("cpu", 0.0), has("memory", 0.0), has("pods", 110.0));
    if used.cpu + cpu > all_cpu + 1e-9 {
        return Err("Insufficient cpu".into());
    }
    if used.memory + memory > all_memory + 0.5 {
        return Err("Insufficient memory".into());
    }
    if used.pods as f64 + 1.0 > all_pods {
        return Err("Too many pods".into());
    }
    Ok(((used.cpu + cpu) / all_cpu.max(1e-9) + (used.pods as f64 + 1.0) / all_pods) / 2.0)
}

pub(crate) fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let (key, effect) = (text(toleration, &["key"]), text(toleration, &["effect"]));
    let exists = text(toleration, &["operator"]) == "Exists";
    (key == text(taint, &["key"]) || key.is_empty() && exists)
        && (effect.is_empty() || effect == text(taint, &["effect"]))
        && (exists || text(toleration, &["value"]) == text(taint, &["value"]))
}
