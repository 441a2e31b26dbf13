//! Compares two states of a workload. Reads JSON, because a runbook can have a formula in any field.

use super::RESTARTED_AT;
use crate::views::{View, Workload};
use serde_json::Value;
use text::json::items;

/// Returns the pod template of a workload, for patches and comparisons.
pub fn template(workload: &Value) -> &Value {
    &workload["spec"]["template"]
}

/// Returns a copy of a workload with another pod template.
pub fn with_template(workload: &Value, template: &Value) -> Value {
    let mut workload = workload.clone();
    workload["spec"]["template"] = template.clone();
    workload
}

/// Returns a pod template without the annotation that a restart sets.
pub fn without_restart(template: &Value) -> Value {
    let mut template = template.clone();
    let mut annotations = template["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    annotations.remove(RESTARTED_AT);
    template["metadata"]["annotations"] = annotations.into();
    template
}

/// Returns the containers in the pod template of a workload or of its patch.
pub fn containers(workload: &Value) -> impl Iterator<Item = &Value> {
    items(&template(workload)["spec"]["containers"])
}

/// Returns a copy of a workload with only the first container that a patch names, or `None` if there
/// is no such container.
pub fn with_patched_container_only(workload: &Value, patch: &Value) -> Option<Value> {
    let name = containers(patch).next()?.get("name")?;
    let patched = containers(workload).find(|one| one["name"] == *name)?;
    let mut workload = workload.clone();
    workload["spec"]["template"]["spec"]["containers"] = vec![patched.clone()].into();
    Some(workload)
}

/// Returns true if a change of a workload can replace pods. Besides a new template, it can release
/// a rollout that a pause, a partition, `OnDelete` updates or a careful strategy has held back.
pub fn starts_rollout(before: &Value, after: &Value) -> bool {
    let is_unfinished = Workload::read(before).is_ok_and(|workload| workload.has_old_pods());
    let (before, after) = (&before["spec"], &after["spec"]);
    let pace = ["strategy", "updateStrategy", "minReadySeconds"];
    let ends = |is_held: fn(&Value) -> bool| is_held(before) && !is_held(after);
    let partition = |spec: &Value| count_or(&spec["updateStrategy"]["rollingUpdate"]["partition"], 0);
    before["template"] != after["template"]
        || ends(|spec| spec["paused"] == true)
        || ends(|spec| spec["updateStrategy"]["type"] == "OnDelete")
        || partition(after) < partition(before)
        || is_unfinished && pace.into_iter().any(|field| before[field] != after[field])
}

/// Returns true if a workload's pods may no longer fit a node that they fitted before.
pub fn fits_fewer_nodes(before: &Value, after: &Value) -> bool {
    let [old, new] = [before, after].map(|workload| &workload["spec"]["template"]["spec"]);
    let is_new =
        |pointer: &str| new.pointer(pointer).is_some_and(|value| old.pointer(pointer) != Some(value));
    let mut labels = new["nodeSelector"].as_object().into_iter().flatten();
    labels.any(|(key, value)| old["nodeSelector"][key] != *value)
        || is_new("/nodeName")
        || is_new("/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution")
        || items(&old["tolerations"])
            .any(|toleration| !items(&new["tolerations"]).any(|kept| kept == toleration))
}

/// Returns true if a StatefulSet gets another first ordinal.
pub fn moves_ordinals(before: &Value, after: &Value) -> bool {
    let first = |set: &Value| {
        Some(set["spec"]["ordinals"]["start"].clone()).filter(|start| !start.is_null() && *start != 0)
    };
    first(before) != first(after)
}

fn count_or(value: &Value, default: u32) -> u32 {
    value.as_u64().map_or(default, |count| u32::try_from(count).unwrap_or(u32::MAX))
}
