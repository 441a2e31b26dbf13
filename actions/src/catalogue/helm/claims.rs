//! Chooses the PersistentVolumeClaims that must be bound before a Helm change counts as verified.

use crate::catalogue::effect::Effect;
use crate::catalogue::prelude::*;
use cluster::views::Listing;
use cluster::views::core::PersistentVolumeClaim;
use cluster::views::storage::StorageClass;
use cluster::{Cluster, ClusterError};

/// The older way to name a StorageClass. Kubernetes prefers it to `spec.storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
const DEFAULT_CLASS_ANNOTATIONS: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// Returns a condition for each new claim that Kubernetes binds without a pod. Adds a note
/// instead if the cluster forbids listing StorageClasses, because any claim may wait for a pod.
pub async fn claim_conditions(
    cluster: &Cluster,
    changes: &[Effect],
    blast: &mut BlastRadius,
) -> Result<Vec<Condition>> {
    let created =
        |kind: &'static str| changes.iter().filter(move |one| one.object.kind == kind && one.creates());
    let claims: Vec<&Effect> = created("PersistentVolumeClaim").collect();
    if claims.is_empty() {
        return Ok(Vec::new());
    }
    let listed = cluster.views::<StorageClass>(Listing::default()).await;
    let mut classes = match listed {
        Err(ClusterError::Forbidden { message }) => {
            blast.notes.push(Note::ClaimsUnchecked { message: message.to_string() });
            return Ok(Vec::new());
        }
        listed => listed?.items,
    };
    classes.extend(created("StorageClass").filter_map(|class| StorageClass::read(&class.after).ok()));
    let waits = |claim: &Effect| View::read(&claim.after).is_ok_and(|claim| waits_for_pod(&claim, &classes));
    let conditions = claims.into_iter().filter(|claim| !waits(claim)).map(|claim| {
        let object = claim.object.clone();
        Condition::Field { object, pointer: "/status/phase".into(), equals: "Bound".into() }
    });
    Ok(conditions.collect())
}

/// Returns true if a healthy claim stays `Pending` until a pod mounts it.
fn waits_for_pod(claim: &PersistentVolumeClaim, classes: &[StorageClass]) -> bool {
    let spec = claim.spec.as_ref();
    let name =
        claim.annotation(CLASS_ANNOTATION).or(spec.and_then(|spec| spec.storage_class_name.as_deref()));
    let is_its_class = |class: &&StorageClass| match name {
        Some(name) => class.name() == name,
        None => DEFAULT_CLASS_ANNOTATIONS.iter().any(|key| class.annotation(key) == Some("true")),
    };
    let binds_late =
        |class: &StorageClass| class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer");
    spec.and_then(|spec| spec.volume_name.as_deref()).is_none_or(str::is_empty)
        && classes.iter().filter(is_its_class).any(binds_late)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_waits_for_a_pod_only_if_its_class_says_so_and_it_names_no_volume() {
        let default = json!({"storageclass.kubernetes.io/is-default-class": "true"});
        let late = json!({"name": "late", "annotations": default});
        let classes = [
            json!({"metadata": late, "volumeBindingMode": "WaitForFirstConsumer"}),
            json!({"metadata": {"name": "early"}, "volumeBindingMode": "Immediate"}),
        ]
        .map(|class| StorageClass::read(&class).unwrap());
        for (claim, expected) in [
            (json!({"spec": {}}), true),
            (json!({"spec": {"storageClassName": "late"}}), true),
            (json!({"spec": {"storageClassName": "late", "volumeName": "disk"}}), false),
            (json!({"spec": {"storageClassName": "early"}}), false),
            (json!({"spec": {"storageClassName": "missing"}}), false),
            (json!({"spec": {"storageClassName": ""}}), false),
            (json!({"metadata": {"annotations": {CLASS_ANNOTATION: "early"}}}), false),
        ] {
            assert_eq!(waits_for_pod(&View::read(&claim).unwrap(), &classes), expected, "{claim}");
        }
    }
}
