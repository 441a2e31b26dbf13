//! Finds out whether a new workload takes over existing pods, which its deletion would then stop.
//! `kubectl delete --cascade=orphan` leaves such pods behind.

use super::pods::{MAX_PODS, NOT_ENDED};
use super::revisions::HASH_LABEL;
use crate::views::{Listing, Pod, View, Workload};
use crate::{Cluster, Result};
use jiff::SignedDuration;
use model::{Kind, ObjectRef, WORKLOADS};
use serde_json::Value;

/// Returns true if Petrel checks whether new objects of this kind adopt pods.
pub fn can_adopt(kind: &str) -> bool {
    WORKLOADS.contains(kind) || kind == Kind::ReplicaSet
}

/// Returns true if a new workload would take over pods, directly or with their ReplicaSet.
pub async fn would_adopt(cluster: &Cluster, workload: &ObjectRef, manifest: &Value) -> Result<bool> {
    let Some(workload) = Workload::at(workload, manifest) else { return Ok(false) };
    let Some(labels) = workload.selector.as_ref().map(ToString::to_string) else { return Ok(false) };
    let listing =
        Listing { labels: Some(&labels), fields: Some(NOT_ENDED), ..Listing::of(workload.namespace()) };
    let mut pods = cluster.views::<Pod>(listing.at_most(MAX_PODS)).await?.complete()?;
    pods.retain(|pod| !pod.is_terminating() && may_belong_to(pod, &workload));
    if pods.iter().any(|pod| pod.controller().is_none()) {
        return Ok(true);
    }
    if workload.kind != Kind::Deployment || pods.is_empty() {
        return Ok(false);
    }
    Ok(!replica_sets(cluster, &workload, |set| set.controller().is_none()).await?.is_empty())
}

/// Returns true if a workload has pods or running ReplicaSets that are older than itself.
pub async fn has_adopted(cluster: &Cluster, workload: &ObjectRef, live: &Value) -> Result<bool> {
    let Some(workload) = Workload::at(workload, live) else { return Ok(false) };
    if workload.pods::<Pod>(cluster).await?.complete()?.iter().any(|pod| is_adopted(pod, &workload)) {
        return Ok(true);
    }
    // An adopted ReplicaSet keeps its name, so its pods may not count as those of the workload.
    let is_wanted = |set: &Workload| {
        let is_owned = set.controller().is_some_and(|owner| Some(&*owner.uid) == workload.uid());
        is_owned && set.replicas() > 0 && is_adopted(set, &workload)
    };
    Ok(workload.kind == Kind::Deployment && !replica_sets(cluster, &workload, is_wanted).await?.is_empty())
}

/// Pods of a deleted workload with the same name can still be terminating, and do not count.
fn is_adopted(owned: &impl View, workload: &Workload) -> bool {
    let age =
        workload.created_at().unwrap_or_default().duration_since(owned.created_at().unwrap_or_default());
    // Allow one second, because the clocks of API servers differ.
    !owned.is_terminating() && age > SignedDuration::from_secs(1)
}

/// Lists the wanted ReplicaSets that the selector of a workload matches.
async fn replica_sets(
    cluster: &Cluster,
    workload: &Workload,
    is_wanted: impl Fn(&Workload) -> bool,
) -> Result<Vec<Workload>> {
    let labels = workload.selector.clone().unwrap_or_default().to_string();
    let listing = Listing { labels: Some(&labels), ..Listing::of(workload.namespace()) };
    cluster
        .views_where("apps/v1", Kind::ReplicaSet.name(), listing.at_most(MAX_PODS), is_wanted)
        .await?
        .complete()
}

/// Returns false if a workload's controller never adopts this pod, although its selector matches.
fn may_belong_to(pod: &Pod, workload: &Workload) -> bool {
    match workload.kind {
        Kind::Deployment => pod.controller().is_some() || pod.label(HASH_LABEL).is_some(),
        Kind::StatefulSet => pod
            .name()
            .rsplit_once('-')
            .is_some_and(|(name, ordinal)| name == workload.name() && ordinal.parse::<u32>().is_ok()),
        _ => true,
    }
}
