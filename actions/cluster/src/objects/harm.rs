//! Finds the harm that Kubernetes does because an object changes from `before` to `after`.
//!
//! Null means that the object does not exist. Reads JSON, because a runbook can have a formula,
//! which is a JSON object, in any field.

use super::{quantity, text};
use crate::holds_data;
use crate::views::Replicas;
use model::{Destruction, IrreversibleChange, Kind, ObjectRef, Step};
use serde_json::Value;
use text::json::{any_text, items};

/// Returns the loss that follows from the spec of an object.
pub fn destruction(kind: &str, before: &Value, after: &Value) -> Option<Destruction> {
    match Kind::named(kind) {
        _ if before.is_null() => None,
        Some(Kind::StatefulSet) => lost_claims(before, after),
        Some(Kind::Node) => gets_evicting_taint(before, after).then_some(Destruction::Evictions),
        Some(Kind::Service) => {
            let selects = |service: &Value| {
                service["spec"]["selector"].as_object().is_some_and(|labels| !labels.is_empty())
            };
            (!selects(before) && selects(after) && before["spec"]["type"] != "ExternalName")
                .then_some(Destruction::ManualEndpoints)
        }
        Some(Kind::PersistentVolume) => {
            (is_retained_without_claim(before) && deletes_disk(after)).then_some(Destruction::Disk)
        }
        _ => None,
    }
}

pub fn destruction_by_owners(before: &Value, after: &Value) -> Option<Destruction> {
    let [old, new] = [before, after].map(|object| &object["metadata"]["ownerReferences"]);
    // The collector finds an owner by its kind and name, and then compares the uid.
    let is_same = |one: &Value, other: &Value| {
        ["apiVersion", "kind", "name", "uid"].iter().all(|key| one[key] == other[key])
    };
    let is_new = |owner: &Value| !items(old).any(|known| is_same(known, owner));
    (!before.is_null() && items(new).any(is_new)).then_some(Destruction::NewOwner)
}

pub fn irreversible_change(kind: &str, before: &Value, after: &Value) -> Option<IrreversibleChange> {
    match kind {
        _ if before.is_null() || after.is_null() => None,
        "ConfigMap" | "Secret" => {
            // A formula may become true.
            let may_be_immutable = after["immutable"] == true || after["immutable"].is_object();
            (before["immutable"] != true && may_be_immutable).then_some(IrreversibleChange::Immutable)
        }
        "PersistentVolumeClaim" => {
            let [old, new] = [before, after].map(|claim| &claim["spec"]["resources"]["requests"]["storage"]);
            // Assume that a size which Petrel cannot read is larger.
            let is_larger = quantity(old).zip(quantity(new)).map_or(old != new, |(old, new)| new > old);
            is_larger.then_some(IrreversibleChange::LargerClaim)
        }
        "Service" => {
            // Ignore the status, because the address can arrive during the run.
            let [had, has] = [before, after].map(|service| service["spec"]["type"] == "LoadBalancer");
            (had && !has).then_some(IrreversibleChange::ReleasedAddress)
        }
        _ => None,
    }
}

/// Why Kubernetes stops pods or containers after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    /// A node loses a label, which DaemonSets may select.
    NodeLabel,
    /// A container with the resize policy `RestartContainer` gets other resources.
    Resize,
}

impl Interruption {
    pub fn of(kind: &str, before: &Value, after: &Value) -> Option<Interruption> {
        let mut labels = before["metadata"]["labels"].as_object().into_iter().flatten();
        let mut containers = items(&before["spec"]["containers"]).zip(items(&after["spec"]["containers"]));
        let restarts = |(old, new): (&Value, &Value)| {
            items(&new["resizePolicy"]).filter(|one| one["restartPolicy"] == "RestartContainer").any(
                |policy| {
                    let resource = text(policy, "/resourceName");
                    let differs =
                        |side| old["resources"][side][&resource] != new["resources"][side][&resource];
                    differs("requests") || differs("limits")
                },
            )
        };
        match kind {
            "Node"
                if !after.is_null() && labels.any(|(key, old)| after["metadata"]["labels"][key] != *old) =>
            {
                Some(Interruption::NodeLabel)
            }
            "Pod" if containers.any(restarts) => Some(Interruption::Resize),
            _ => None,
        }
    }
}

/// Returns true if a StatefulSet deletes the volume claims of the pods that it removes.
pub fn deletes_claims_when_scaled(set: &Value) -> bool {
    has_delete_policy(set, "whenScaled") && has_claims(set)
}

/// Returns true if a StatefulSet with volume claims gets another retention policy for them.
pub fn changes_retention(before: &Value, after: &Value) -> bool {
    let [old, new] = [before, after].map(|set| set.pointer("/spec/persistentVolumeClaimRetentionPolicy"));
    !before.is_null() && old != new && !after["spec"]["volumeClaimTemplates"].is_null()
}

/// Returns true if the deletion of an object deletes data, or makes Kubernetes delete it.
pub fn deletion_loses_data(object: &ObjectRef, live: &Value) -> bool {
    holds_data(object) || object.kind == Kind::StatefulSet && has_delete_policy(live, "whenDeleted")
}

/// Like [`deletion_loses_data`], for any step.
pub fn step_loses_data(step: &Step, live: &Value) -> bool {
    match step {
        Step::Delete { object, .. } => deletion_loses_data(object, live),
        // With the reclaim policy `Delete`, a released volume loses its disk at once.
        Step::Patch { object, body, .. } if object.kind == Kind::PersistentVolume => {
            is_retained_without_claim(live) && any_text(body, |text| text == "Delete")
        }
        _ => false,
    }
}

fn gets_evicting_taint(before: &Value, after: &Value) -> bool {
    let [old, new] = [before, after].map(|node| &node["spec"]["taints"]);
    // A formula in `before` means that this step is an undo, which restores the old taints.
    if old.is_object() {
        return false;
    }
    if new.is_object() {
        return any_text(new, |text| text == "NoExecute");
    }
    let evicts = |taint: &&Value| taint["effect"] == "NoExecute";
    let is_known = |taint: &Value| {
        items(old)
            .filter(evicts)
            .any(|known| known["key"] == taint["key"] && known["value"] == taint["value"])
    };
    !items(new).filter(evicts).all(is_known)
}

fn lost_claims(before: &Value, after: &Value) -> Option<Destruction> {
    if after.is_null() {
        return (has_delete_policy(before, "whenDeleted") && has_claims(before))
            .then_some(Destruction::AllClaims);
    }
    if !deletes_claims_when_scaled(after) {
        return None;
    }
    if Replicas::of(after) == Replicas::Computed
        && after.pointer(Replicas::POINTER) != before.pointer(Replicas::POINTER)
    {
        return Some(Destruction::ClaimsOfPods(None));
    }
    let ordinals = |set: &Value| {
        let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        (first, first.saturating_add(Replicas::of(set).or_default().into()))
    };
    let ((first, end), (new_first, new_end)) = (ordinals(before), ordinals(after));
    let kept = end.min(new_end).saturating_sub(first.max(new_first));
    let removed = end - first - kept;
    (removed > 0).then_some(Destruction::ClaimsOfPods(Some(removed as u32)))
}

fn has_delete_policy(set: &Value, when: &str) -> bool {
    set["spec"]["persistentVolumeClaimRetentionPolicy"][when] == "Delete"
}

fn has_claims(set: &Value) -> bool {
    items(&set["spec"]["volumeClaimTemplates"]).next().is_some()
}

fn deletes_disk(volume: &Value) -> bool {
    volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
}

fn is_retained_without_claim(volume: &Value) -> bool {
    volume["status"]["phase"] == "Released" && !deletes_disk(volume)
}
