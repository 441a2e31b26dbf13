//! Finds what can use a PersistentVolumeClaim, now or later: pods, workloads without pods, and
//! operators. The inventory and the check before a deletion share these rules.

use crate::views::core::{PersistentVolumeClaim, PodSpec};
use crate::views::{Listing, ObjectMeta, OfKind, Pod, Unreadable, View, Workload, pod_spec, typed};
use crate::{
    ARGO_ROLLOUTS, CRON_JOBS, Cluster, ClusterError, DAEMON_SETS, DEPLOYMENTS, JOBS, PODS, RbacResource,
    Result, STATEFUL_SETS,
};
use futures::future::try_join_all;
use model::WORKLOADS_AND_JOBS;
use serde_json::Value;
use std::collections::BTreeMap;

/// The resources whose objects can name a claim.
pub const USERS: [RbacResource; 7] =
    [PODS, DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS, CRON_JOBS, JOBS];
pub const CLAIMS: RbacResource = RbacResource("", "persistentvolumeclaims");

/// Returns the claims that a pod or a workload names. `pod` is its spec, or that of its template.
/// Claims that a StatefulSet creates end with `*` instead of an ordinal, because a StatefulSet that
/// grows takes its old claims again.
pub fn named_by(object: &Value, pod: &PodSpec) -> Vec<String> {
    let volumes = pod.volumes.iter().flatten();
    let mounted = volumes.filter_map(|one| Some(one.persistent_volume_claim.as_ref()?.claim_name.clone()));
    let set = object["metadata"]["name"].as_str().unwrap_or_default();
    let templates = object["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten();
    let created = templates.filter_map(|one| Some(format!("{}-{set}-*", one["metadata"]["name"].as_str()?)));
    mounted.chain(created).collect()
}

/// Returns the names under which [`named_by`] can list a claim.
pub fn names_of(claim: &str) -> impl Iterator<Item = String> + use<> {
    let numbered = claim.rsplit_once('-').filter(|(_, ordinal)| ordinal.parse::<u32>().is_ok());
    numbered.map(|(stem, _)| format!("{stem}-*")).into_iter().chain([claim.to_string()])
}

/// Returns the owner of a claim, or else the operator that manages it. An operator can remove its
/// workloads and create them again, and need not own the claims that it keeps.
pub fn keeper(claim: &ObjectMeta) -> Option<String> {
    let owner =
        claim.owner_references.iter().flatten().next().map(|one| format!("{}/{}", one.kind, one.name));
    let manager = claim.labels.as_ref().and_then(|labels| labels.get("app.kubernetes.io/managed-by"));
    owner.or_else(|| {
        manager.filter(|name| name.to_lowercase().contains("operator")).map(|name| format!("Operator/{name}"))
    })
}

/// A pod or a workload, and the claims that it names.
struct User {
    metadata: ObjectMeta,
    claims: Vec<String>,
}

impl View for User {
    fn read(object: &Value) -> Result<User, Unreadable> {
        let pod = if object["kind"] == Pod::KIND {
            pod_spec(&object["spec"])
        } else {
            Workload::read(object)?.pod_spec
        };
        Ok(User { metadata: typed(&object["metadata"]), claims: named_by(object, &pod) })
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

/// What can use the claims of one namespace.
pub struct ClaimUsers(BTreeMap<String, Vec<String>>);

impl ClaimUsers {
    /// Fails unless it can read all possible users.
    pub async fn read(cluster: &Cluster, namespace: Option<&str>) -> Result<ClaimUsers> {
        let listing = Listing::of(namespace);
        let mut kinds = vec![(Pod::API_VERSION, Pod::KIND)];
        kinds.extend(WORKLOADS_AND_JOBS.iter().map(|kind| (kind.api_version(), kind.name())));
        let mut lists = Vec::new();
        for &(api_version, kind) in &kinds {
            lists.push(list_users(cluster, api_version, kind, listing));
        }
        let lists = try_join_all(lists).await?;
        let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for ((_, kind), list) in kinds.iter().zip(lists) {
            for user in &list {
                for claim in &user.claims {
                    users.entry(claim.clone()).or_default().push(format!("{kind}/{}", user.name()));
                }
            }
        }
        for claim in cluster.views::<PersistentVolumeClaim>(listing).await?.complete()? {
            users.entry(claim.name().into()).or_default().extend(keeper(&claim.metadata));
        }
        Ok(ClaimUsers(users))
    }

    /// Returns the kind and the name of each user, such as `StatefulSet/db`.
    pub fn of(&self, claim: &str) -> Vec<String> {
        names_of(claim).filter_map(|name| self.0.get(&name)).flatten().cloned().collect()
    }
}

async fn list_users(
    cluster: &Cluster,
    api_version: &str,
    kind: &str,
    listing: Listing<'_>,
) -> Result<Vec<User>> {
    match cluster.views_where(api_version, kind, listing, |user: &User| !user.claims.is_empty()).await {
        // The cluster does not serve this kind.
        Err(ClusterError::NotFound { .. }) => Ok(Vec::new()),
        listed => listed?.complete(),
    }
}
