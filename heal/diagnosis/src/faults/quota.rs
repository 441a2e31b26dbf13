//! A ResourceQuota keeps out pods, Services or volume claims.

use crate::parse::{between, is_name, name_between, quantity};
use crate::scene::Workload;
use crate::{Fault, Finding, ObjectRef};

/// Reads `exceeded quota: team, requested: pods=1, used: pods=10, limited: pods=10`.
pub(super) fn exceeded(workload: &Workload<'_>, message: &str) -> Option<Finding> {
    let quota = workload.id.sibling("ResourceQuota", &name_between(message, "exceeded quota: ", ",")?);
    let resource = between(message, ", requested: ", "=").filter(|resource| is_name(resource))?;
    let refused = if message.contains("persistentvolumeclaims \"") { "PersistentVolumeClaim" } else { "Pod" };
    Some(finding(workload, &quota, resource, refused))
}

/// Returns the quota that has no room for an object that is missing. Only its creator saw the refusal.
pub(super) fn keeps_out(workload: &Workload<'_>, missing: &ObjectRef) -> Option<Finding> {
    let objects = &workload.snapshot.objects;
    let counted: &[&str] = match missing.kind.as_str() {
        "Service" => &["services", "count/services"],
        "Secret" => &["secrets", "count/secrets"],
        "ConfigMap" => &["configmaps", "count/configmaps"],
        "PersistentVolumeClaim" => {
            &["persistentvolumeclaims", "count/persistentvolumeclaims", "requests.storage"]
        }
        _ => return None,
    };
    // A volume that was prepared for the claim shows its size.
    let free =
        objects.volumes.values().filter_map(|one| one.spec.as_ref()).filter(|spec| spec.claim_ref.is_none());
    let size = free.filter_map(|spec| quantity(&spec.capacity.as_ref()?.get("storage")?.0)).reduce(f64::min);
    objects.quotas.iter().filter(|(id, _)| id.namespace == missing.namespace).find_map(|(id, quota)| {
        let status = quota.status.as_ref()?;
        let left = |resource: &str| {
            Some(
                quantity(&status.hard.as_ref()?.get(resource)?.0)?
                    - quantity(&status.used.as_ref()?.get(resource)?.0)?,
            )
        };
        let needed = |resource: &str| size.filter(|_| resource == "requests.storage").unwrap_or(1.0);
        let resource =
            counted.iter().find(|resource| left(resource).is_some_and(|left| left < needed(resource)))?;
        Some(finding(workload, id, resource, &missing.kind).unsure_if(left(resource) > Some(0.0)))
    })
}

/// The owner of a quota decides about it, so there is no fix.
fn finding(workload: &Workload<'_>, quota: &ObjectRef, resource: &str, refused: &str) -> Finding {
    let fault =
        Fault::Quota { quota: quota.name.clone(), resource: resource.into(), refused: refused.into() };
    Finding { change: workload.change_of(quota), ..workload.finding(fault).at(quota.clone()) }
}
