//! Warns of what a change destroys, also if Kubernetes does it and no step of the plan.

use super::{Effect, Warning, label};
use crate::catalogue::{PlanError, Result};
use cluster::deleted_data;
use cluster::objects::harm::{
    changes_retention, deletes_claims_when_scaled, destruction, destruction_by_owners, irreversible_change,
};
use model::{BlastRadius, Danger, Kind, ObjectRef, Plan};
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the warnings about what an effect or its undo destroys. Leaves out the undo of a
/// creation, because most undos keep a new object that has data.
pub(super) fn warnings(effect: &Effect) -> impl Iterator<Item = Warning> {
    let Effect { object, before, after } = effect;
    let (kind, name) = (&object.kind, effect.name());
    let lasting = irreversible_change(kind, before, after);
    let lasting =
        lasting.map(|change| Warning::Irreversible(Danger::Irreversible { object: name.clone(), change }));
    let lost = destruction(kind, before, after).or_else(|| destruction_by_owners(before, after));
    let lost = lost.map(|loss| Warning::Destroys(Danger::Destroys { object: name, loss }));
    lasting.into_iter().chain(lost.or_else(|| of_undo(effect).filter(|_| !effect.creates())))
}

/// Returns a warning if the undo of an effect destroys something.
pub(crate) fn of_undo(effect: &Effect) -> Option<Warning> {
    let loss = destruction(&effect.object.kind, &effect.after, &effect.before)?;
    Some(Warning::UndoDestroys(Danger::UndoDestroys { object: effect.name(), loss }))
}

/// Returns a warning if an autoscaler of this workload would cause the deletion of volume claims.
/// Also sets [`BlastRadius::data_loss`].
pub fn record_autoscaler_loss(workload: &Value, blast: &mut BlastRadius) -> Option<Danger> {
    deletes_claims_when_scaled(workload).then(|| {
        blast.data_loss.get_or_insert(Danger::AutoscalerDeletesClaims);
        Danger::AutoscalerDeletesClaims
    })
}

/// Returns a warning if a step of a runbook changes when a StatefulSet deletes its volume claims.
/// [`warnings`] checks each step alone, so it misses what later steps and the undo do with it.
pub(crate) fn of_new_retention(effect: &Effect) -> Option<Warning> {
    let is_new = effect.object.kind == Kind::StatefulSet && changes_retention(&effect.before, &effect.after);
    is_new.then(|| Warning::Destroys(Danger::OtherRetention { object: effect.name() }))
}

/// Names the objects with data that a plan deletes, and demands a person's approval (G7).
pub fn warn_of_deleted_data(plan: &mut Plan) {
    let deleted: BTreeSet<&ObjectRef> = deleted_data(plan).collect();
    let Some(reason) = deleted.first().map(|first| deletion_warning(first)) else { return };
    // The diff is enough for an object that the run creates only for its own use.
    let existing = deleted.into_iter().filter(|object| !plan.steps.iter().any(|step| step.creates(object)));
    let warnings: Vec<Danger> = existing.map(deletion_warning).collect();
    warnings.into_iter().for_each(|warning| plan.blast.add_serious_warning(warning));
    plan.blast.approval_reason.get_or_insert(reason);
}

fn deletion_warning(object: &ObjectRef) -> Danger {
    Danger::DeletesData { object: label(object, None) }
}

/// Fails if a change or its undo deletes volume claims, or if Kubernetes cannot undo the change.
pub fn check_temporary(blast: &BlastRadius) -> Result<()> {
    match &blast.data_loss {
        Some(warning) => Err(PlanError::Invalid(format!("this change cannot be temporary: {warning}"))),
        None if blast.is_irreversible => {
            Err(PlanError::Invalid("this change cannot be temporary: Kubernetes cannot undo it".into()))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn blast(kind: &str, before: &Value, after: &Value) -> BlastRadius {
        let mut blast = BlastRadius::default();
        let effect = super::super::example(kind, before, after);
        let all = warnings(&effect).chain(of_undo(&effect).filter(|_| effect.creates()));
        let is_high = all.map(|warning| warning.add_to(&mut blast)).max() == Some(model::Risk::High);
        assert_eq!(is_high, blast.approval_reason.is_some() || blast.is_irreversible);
        blast
    }

    #[test]
    fn a_person_must_approve_a_new_owner() {
        let (free, owned) = (json!({}), json!({"metadata": {"ownerReferences": [{"uid": "1"}]}}));
        let needs_person =
            |before: &Value, after: &Value| blast("ConfigMap", before, after).approval_reason.is_some();
        let renamed = json!({"metadata": {"ownerReferences": [{"uid": "1", "name": "gone"}]}});
        assert!(needs_person(&free, &owned) && needs_person(&owned, &renamed));
        assert!(!needs_person(&owned, &owned) && !needs_person(&owned, &free));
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
            assert!(check_temporary(&blast).unwrap_err().to_string().contains(warning), "{blast:?}");
            assert_eq!(blast.approval_reason.is_some(), needs_person, "{blast:?}");
        }
        assert_eq!(blast("StatefulSet", &set(3, 0, deleted), &set(1, 0, deleted)), BlastRadius::default());
        assert_eq!(blast("StatefulSet", &set(3, 0, scaled), &set(3, 0, scaled)), BlastRadius::default());
        assert_eq!(blast("StatefulSet", &set(3, 0, scaled), &Value::Null), BlastRadius::default());
        for (when, may_be_temporary) in [(scaled, false), (deleted, true)] {
            let notes = vec![model::Note::Worded("a webhook keeps backups, with all their data".into())];
            let mut blast = BlastRadius { notes, ..BlastRadius::default() };
            assert_eq!(record_autoscaler_loss(&set(3, 0, when), &mut blast).is_none(), may_be_temporary);
            assert_eq!(check_temporary(&blast).is_ok(), may_be_temporary);
        }
    }

    #[test]
    fn a_change_that_kubernetes_cannot_undo_has_a_warning() {
        let claim = |size: &str| json!({"spec": {"resources": {"requests": {"storage": size}}}});
        let (mutable, immutable) = (json!({}), json!({"immutable": true}));
        let [public, internal] = ["LoadBalancer", "ClusterIP"].map(|kind| json!({"spec": {"type": kind}}));
        for (kind, before, after, expected) in [
            ("PersistentVolumeClaim", &claim("900Mi"), &claim("1Gi"), true),
            ("PersistentVolumeClaim", &claim("1024Mi"), &claim("1Gi"), false),
            ("PersistentVolumeClaim", &Value::Null, &claim("1Gi"), false),
            ("PersistentVolumeClaim", &claim("1Gi"), &Value::Null, false),
            ("PersistentVolumeClaim", &claim("1Gi"), &claim(&"9".repeat(50)), true),
            ("ConfigMap", &mutable, &immutable, true),
            ("ConfigMap", &mutable, &json!({"immutable": {"$": "a formula"}}), true),
            ("Secret", &mutable, &immutable, true),
            ("Secret", &immutable, &immutable, false),
            ("Secret", &Value::Null, &immutable, false),
            ("Service", &public, &internal, true),
            ("Service", &public, &public, false),
            ("Service", &internal, &public, false),
        ] {
            let blast = blast(kind, before, after);
            assert_eq!(blast.is_irreversible, expected, "{before} to {after}");
            assert_eq!(blast.approval_reason, None, "break-glass must be able to enlarge a full volume");
            assert_eq!(check_temporary(&blast).is_err(), expected);
        }
    }

    #[test]
    fn a_person_must_approve_the_first_selector_of_a_service() {
        let service = |app: &str| json!({"spec": {"selector": {"app": app}}});
        assert!(blast("Service", &json!({"spec": {}}), &service("a")).approval_reason.is_some());
        assert_eq!(blast("Service", &service("a"), &service("b")), BlastRadius::default());
        assert_eq!(blast("Service", &Value::Null, &service("b")), BlastRadius::default());
    }

    #[test]
    fn a_person_must_approve_a_new_taint_that_evicts_pods() {
        let node = |effect: &str| json!({"spec": {"taints": [{"key": "k", "effect": effect}]}});
        let needs_person =
            |from: &str, to: &str| blast("Node", &node(from), &node(to)).approval_reason.is_some();
        assert!(needs_person("NoSchedule", "NoExecute"));
        assert!(!needs_person("NoExecute", "NoExecute") && !needs_person("NoExecute", "NoSchedule"));
        let formula_needs_person = |taint: Value| {
            let taints = model::placeholder(&model::Formula::Value(json!([taint])));
            blast("Node", &node("NoSchedule"), &json!({"spec": {"taints": taints}})).approval_reason.is_some()
        };
        assert!(formula_needs_person(json!({"key": "k", "effect": "NoExecute"})));
        assert!(!formula_needs_person(json!({"key": "NoExecute-later", "effect": "NoSchedule"})));
    }

    #[test]
    fn a_person_must_approve_the_policy_delete_for_a_released_volume() {
        let needs_person = |phase: &str| {
            let volume = |policy: &str| json!({"spec": {"persistentVolumeReclaimPolicy": policy}, "status": {"phase": phase}});
            blast("PersistentVolume", &volume("Retain"), &volume("Delete")).approval_reason.is_some()
        };
        assert!(needs_person("Released") && !needs_person("Bound"));
    }
}
