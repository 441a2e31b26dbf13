//! The controller of PersistentVolumes, and a storage driver that creates, expands and deletes them.
//! See <https://kubernetes.io/docs/concepts/storage/persistent-volumes/#lifecycle-of-a-volume-and-claim>.

use super::{Control, Task, Work};
use crate::delete::Options;
use crate::failure::{Cause, Failure};
use crate::object::{self, annotation, at, is_deleting, set, text};
use crate::quantity;
use crate::resource::Resource;
use crate::store::{Change, Place, Store};
use crate::write::Writer;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) const CLAIMS: &str = "persistentvolumeclaims";
pub(super) const VOLUMES: &str = "persistentvolumes";
const CLASSES: &str = "storageclasses.storage.k8s.io";
const STORAGE: [&str; 4] = ["spec", "resources", "requests", "storage"];
/// The driver of claims without a StorageClass.
const DRIVER: &str = "disks.practice.petrel.dev";
/// A driver deletes only volumes with this annotation.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// Keeps a volume while it is bound.
const PROTECTION: &str = "kubernetes.io/pv-protection";

/// Queues tasks for a changed claim or volume, and for its counterpart.
pub(super) fn route(store: &Store, work: &mut Work, change: &Change) {
    let (key, shown) = (&change.key, &change.shown);
    if &*key.table == CLAIMS {
        work.push(Task::Claim((key.namespace.clone(), key.name.clone())));
        work.push(Task::Volume(text(shown, &["spec", "volumeName"]).to_owned()));
        return;
    }
    work.push(Task::Volume(key.name.clone()));
    if text(shown, &["spec", "claimRef", "uid"]).is_empty() {
        for claim in store.list(CLAIMS, "").filter(|claim| claim["status"]["phase"] != "Bound") {
            work.push(Task::Claim((object::namespace(claim).to_owned(), object::name(claim).to_owned())));
        }
    }
}

/// Binds a claim to a volume, and expands the volume when the claim grows.
pub(super) fn claim(control: &mut Control<'_>, place: &Place) {
    let Some(claim) = control.get(CLAIMS, place).filter(|claim| !is_deleting(claim)) else { return };
    let mut new = (*claim).clone();
    new["status"] = json!({"phase": "Pending"});
    if let Some(volume) = volume_for(control, &claim).filter(|volume| may_bind(volume, &claim)) {
        let mut bound = (*volume).clone();
        bound["spec"]["claimRef"] = reference(&claim);
        let size = ["spec", "capacity", "storage"];
        if quantity::parse(at(&claim, &STORAGE)) > quantity::parse(at(&volume, &size)) {
            set(&mut bound, &size, at(&claim, &STORAGE).clone());
        }
        set(&mut new, &["spec", "volumeName"], json!(object::name(&volume)));
        new["status"] = json!({"phase": "Bound", "accessModes": bound["spec"]["accessModes"],
            "capacity": bound["spec"]["capacity"]});
        store(control, VOLUMES, volume, in_phase(bound, "Bound", control.now));
    }
    store(control, CLAIMS, claim, new);
}

/// Returns the volume that a claim names, or that is reserved for it. Otherwise creates one.
fn volume_for(control: &mut Control<'_>, claim: &Value) -> Option<Arc<Value>> {
    let (own, named) = (format!("pvc-{}", object::uid(claim)), text(claim, &["spec", "volumeName"]));
    let is_reserved =
        |volume: &&Arc<Value>| volume["spec"]["claimRef"].is_object() && may_bind(volume, claim);
    let found = match named {
        "" => control.store.list(VOLUMES, "").find(is_reserved).cloned(),
        name => control.store.get(VOLUMES, "", name),
    };
    if found.is_some() || !["", own.as_str()].contains(&named) {
        return found;
    }
    let class =
        control.store.get(CLASSES, "", text(claim, &["spec", "storageClassName"])).unwrap_or_default();
    let driver = class["provisioner"].as_str().unwrap_or(DRIVER);
    let mut spec = json!({"capacity": {"storage": at(claim, &STORAGE)}, "claimRef": reference(claim),
        "persistentVolumeReclaimPolicy": class["reclaimPolicy"].as_str().unwrap_or("Delete"),
        "csi": {"driver": driver, "volumeHandle": own}});
    for field in ["accessModes", "storageClassName", "volumeMode"] {
        if let Some(value) = claim["spec"].get(field) {
            spec[field] = value.clone();
        }
    }
    let metadata = json!({"name": own, "annotations": {PROVISIONED_BY: driver}, "finalizers": [PROTECTION]});
    let resource = control.resource(VOLUMES);
    control.store.create(&resource, "", json!({"metadata": metadata, "spec": spec}), &Writer::CONTROLLER).ok()
}

fn reference(claim: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": object::namespace(claim),
        "name": object::name(claim), "uid": object::uid(claim)})
}

/// A released volume still has the uid of its old claim, so a new claim of that name cannot take it.
fn may_bind(volume: &Value, claim: &Value) -> bool {
    let holder = &volume["spec"]["claimRef"];
    holder.is_null()
        || holder["namespace"] == object::namespace(claim)
            && holder["name"] == object::name(claim)
            && ["", object::uid(claim)].contains(&text(holder, &["uid"]))
}

/// Updates the phase of a volume, and deletes a released one if its policy says so.
pub(super) fn volume(control: &mut Control<'_>, name: &str) {
    let Some(volume) = control.store.get(VOLUMES, "", name) else { return };
    let holder = |field: &str| text(&volume, &["spec", "claimRef", field]);
    let claim = control.store.get(CLAIMS, holder("namespace"), holder("name"));
    let phase = match holder("uid") {
        "" => "Available",
        uid if claim.is_some_and(|claim| object::uid(&claim) == uid) => "Bound",
        _ => "Released",
    };
    let resource = control.resource(VOLUMES);
    let is_protected = object::list(&volume, &["metadata", "finalizers"]).contains(&json!(PROTECTION));
    let is_reclaimed = volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
        && annotation(&volume, PROVISIONED_BY).is_some();
    if volume["status"]["phase"] != phase {
        store(control, VOLUMES, volume.clone(), in_phase((*volume).clone(), phase, control.now));
    } else if is_deleting(&volume) && is_protected && phase != "Bound" {
        control.store.finalized(&resource, &volume, PROTECTION);
    } else if phase == "Released" && is_reclaimed {
        let _ = control.store.delete(&resource, "", name, &Options::default());
    }
}

fn in_phase(mut volume: Value, phase: &str, now: Timestamp) -> Value {
    if volume["status"]["phase"] != phase {
        volume["status"] = json!({"phase": phase, "lastPhaseTransitionTime": object::time(now)});
    }
    volume
}

fn store(control: &mut Control<'_>, table: &str, old: Arc<Value>, new: Value) {
    if *old != new {
        let resource = control.resource(table);
        control.store.commit(&resource, Some(old), Some(new));
    }
}

/// Refuses to shrink a volume claim, or to expand one whose StorageClass does not allow it.
pub(crate) fn may_resize(store: &Store, claims: &Resource, old: &Value, new: &Value) -> Result<(), Failure> {
    let (before, after) = (quantity::parse(at(old, &STORAGE)), quantity::parse(at(new, &STORAGE)));
    let class = store.get(CLASSES, "", text(old, &["spec", "storageClassName"]));
    let (plural, name) = (&claims.plural, object::name(old));
    if after < before {
        let why = "field can not be less than status.capacity";
        let cause = Cause::forbidden(STORAGE.join("."), why);
        return Err(Failure::invalid("", &claims.kind, name, &[cause]));
    }
    if after > before && class.is_some_and(|class| class["allowVolumeExpansion"] != true) {
        let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize";
        return Err(Failure::forbidden("", plural, name, why));
    }
    Ok(())
}
