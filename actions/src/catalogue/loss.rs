//! Finds what Kubernetes destroys because of a change, although no step of the plan deletes it.

use super::workload::pods;
use crate::json::{any_text, items};
use ledger::{BlastRadius, ObjectRef};
use serde_json::Value;

const EVICTS: &str =
    "evicts all pods that do not tolerate its NoExecute taint, and ignores disruption budgets";

/// Adds warnings about what a change or its undo would destroy. Returns true if the change itself
/// destroys something, and so needs a person's approval. Pass null for an object that does not
/// exist before or after the change.
pub fn warn(object: &ObjectRef, before: &Value, after: &Value, blast: &mut BlastRadius) -> bool {
    let ObjectRef { kind, name, .. } = object;
    if !after.is_null() && before["metadata"]["deletionTimestamp"].is_string() {
        blast.notes.push(format!("{kind} {name} is being deleted, so this change will be lost"));
    }
    let lost = destroys(kind, before, after);
    if let Some(what) = &lost {
        demand_approval(format!("{kind} {name} {what}"), blast);
    } else if let Some(what) = destroys(kind, after, before) {
        blast.notes.push(format!("after an undo, {kind} {name} {what}"));
    }
    lost.is_some()
}

/// Returns a warning if an autoscaler of this workload would cause the deletion of volume claims.
pub fn by_autoscaler(workload: &Value) -> Option<String> {
    deletes_claims(workload, "whenScaled")
        .then(|| data_loss("when the HPA removes pods, the StatefulSet deletes their claims"))
}

/// Adds a warning that a person must read before the change runs.
pub fn demand_approval(warning: String, blast: &mut BlastRadius) {
    blast.notes.push(warning.clone());
    blast.with_person = Some(warning);
}

const WITH_DATA: &str = ", with all their data";

/// Returns a warning about deleted volume claims, which [`check_temporary`] recognises by its
/// ending. So the check works wherever the warning is copied, such as into the plan of a runbook.
fn data_loss(what: &str) -> String {
    format!("{what}{WITH_DATA}")
}

/// Fails if a change or its undo deletes volume claims, because the data would not come back.
pub fn check_temporary(blast: &BlastRadius) -> Result<(), String> {
    match blast.notes.iter().find(|note| note.ends_with(WITH_DATA)) {
        Some(warning) => Err(format!("this change cannot be temporary: {warning}")),
        None => Ok(()),
    }
}

fn destroys(kind: &str, before: &Value, after: &Value) -> Option<String> {
    match kind {
        _ if before.is_null() => None,
        "StatefulSet" => claims(before, after),
        // A JSON object in `taints` is a runbook's formula, whose value is unknown until the step
        // runs. Only an undo starts from a formula, and restoring the old taints needs no warning.
        "Node" if before["spec"]["taints"].is_object() => None,
        "Node" if after["spec"]["taints"].is_object() => {
            any_text(&after["spec"]["taints"], |text| text == "NoExecute").then(|| EVICTS.to_string())
        }
        "Node" => {
            let evicts = |taint: &&Value| taint["effect"] == "NoExecute";
            let known = items(&before["spec"]["taints"]).filter(evicts);
            let is_new = |new: &Value| {
                !known.clone().any(|old| old["key"] == new["key"] && old["value"] == new["value"])
            };
            items(&after["spec"]["taints"]).filter(evicts).any(is_new).then(|| EVICTS.to_string())
        }
        "PersistentVolume" => {
            let deletes = |volume: &Value| volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete";
            (before["status"]["phase"] == "Released" && !deletes(before) && deletes(after))
                .then(|| "is deleted with its disk, because it has no claim".to_string())
        }
        _ => None,
    }
}

/// Describes the volume claims that a StatefulSet deletes because of its retention policy.
fn claims(before: &Value, after: &Value) -> Option<String> {
    if after.is_null() {
        return deletes_claims(before, "whenDeleted").then(|| data_loss("deletes its volume claims"));
    }
    if !deletes_claims(after, "whenScaled") {
        return None;
    }
    // If `replicas` is an object, it is a runbook's formula, whose value is unknown until the step
    // runs. Assume that it may remove pods.
    if after["spec"]["replicas"].is_object() && after["spec"]["replicas"] != before["spec"]["replicas"] {
        return Some(data_loss("deletes the volume claims of any pods that it removes"));
    }
    let ordinals = |set: &Value| {
        let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        (first, first.saturating_add(set["spec"]["replicas"].as_u64().unwrap_or(1)))
    };
    let ((first, end), (new_first, new_end)) = (ordinals(before), ordinals(after));
    let kept = end.min(new_end).saturating_sub(first.max(new_first));
    let removed = end - first - kept;
    (removed > 0).then(|| data_loss(&format!("deletes the volume claims of {}", pods(removed as u32))))
}

fn deletes_claims(set: &Value, when: &str) -> bool {
    set["spec"]["persistentVolumeClaimRetentionPolicy"][when] == "Delete"
        && items(&set["spec"]["volumeClaimTemplates"]).next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn blast(kind: &str, before: &Value, after: &Value) -> BlastRadius {
        let mut blast = BlastRadius::default();
        let is_lost = warn(&ObjectRef::new("v1", kind, None, "x"), before, after, &mut blast);
        assert_eq!(is_lost, blast.with_person.is_some());
        blast
    }

    #[test]
    fn a_person_must_approve_the_deletion_of_volume_claims() {
        let set = |replicas: u32, first: u32, when: &str| {
            json!({"spec": {"replicas": replicas, "ordinals": {"start": first}, "volumeClaimTemplates": [{}],
                "persistentVolumeClaimRetentionPolicy": {when: "Delete"}}})
        };
        let (scaled, deleted) = ("whenScaled", "whenDeleted");
        for (before, after, warning, needs_person) in [
            (set(3, 0, scaled), set(1, 0, scaled), "x deletes the volume claims of 2 pods", true),
            (set(3, 0, deleted), set(2, 0, scaled), "x deletes the volume claims of 1 pod", true),
            (set(3, 0, scaled), set(3, 5, scaled), "x deletes the volume claims of 3 pods", true),
            (set(3, 0, deleted), Value::Null, "x deletes its volume claims", true),
            (set(1, 0, scaled), set(3, 0, scaled), "after an undo", false),
            (Value::Null, set(3, 0, deleted), "after an undo", false),
        ] {
            let blast = blast("StatefulSet", &before, &after);
            assert!(check_temporary(&blast).unwrap_err().contains(warning), "{blast:?}");
            assert_eq!(blast.with_person.is_some(), needs_person, "{blast:?}");
        }
        assert_eq!(blast("StatefulSet", &set(3, 0, deleted), &set(1, 0, deleted)), BlastRadius::default());
        assert_eq!(blast("StatefulSet", &set(3, 0, scaled), &set(3, 0, scaled)), BlastRadius::default());
        assert_eq!(blast("StatefulSet", &set(3, 0, scaled), &Value::Null), BlastRadius::default());
        for (when, may_be_temporary) in [(scaled, false), (deleted, true)] {
            let notes = Vec::from_iter(by_autoscaler(&set(3, 0, when)));
            assert_eq!(notes.is_empty(), may_be_temporary);
            let blast = BlastRadius { notes, ..BlastRadius::default() };
            assert_eq!(check_temporary(&blast).is_ok(), may_be_temporary);
        }
    }

    #[test]
    fn a_change_of_an_object_that_is_being_deleted_has_a_warning() {
        let going = json!({"metadata": {"deletionTimestamp": "2026-12-26T12:00:00Z"}});
        let notes = blast("ConfigMap", &going, &going).notes;
        assert_eq!(notes, ["ConfigMap x is being deleted, so this change will be lost"]);
    }

    #[test]
    fn a_person_must_approve_a_new_taint_that_evicts_pods() {
        let node = |effect: &str| json!({"spec": {"taints": [{"key": "k", "effect": effect}]}});
        let needs_person = |from: &str, to: &str| blast("Node", &node(from), &node(to)).with_person.is_some();
        assert!(needs_person("NoSchedule", "NoExecute"));
        assert!(!needs_person("NoExecute", "NoExecute") && !needs_person("NoExecute", "NoSchedule"));
        let formula_needs_person = |taint: Value| {
            let taints = ledger::placeholder(&ledger::Formula::Value(json!([taint])));
            blast("Node", &node("NoSchedule"), &json!({"spec": {"taints": taints}})).with_person.is_some()
        };
        assert!(formula_needs_person(json!({"key": "k", "effect": "NoExecute"})));
        assert!(!formula_needs_person(json!({"key": "NoExecute-later", "effect": "NoSchedule"})));
    }

    #[test]
    fn a_person_must_approve_the_policy_delete_for_a_released_volume() {
        let needs_person = |phase: &str| {
            let volume = |policy: &str| json!({"spec": {"persistentVolumeReclaimPolicy": policy}, "status": {"phase": phase}});
            blast("PersistentVolume", &volume("Retain"), &volume("Delete")).with_person.is_some()
        };
        assert!(needs_person("Released") && !needs_person("Bound"));
    }
}
