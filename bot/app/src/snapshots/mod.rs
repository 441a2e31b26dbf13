//! Caches the last known state of clusters, so that console pages do not wait for clusters.

mod capacity;
mod plans;

pub use capacity::{CapacityForecast, ExpectedShortage};
pub use plans::PlanSavings;

use crate::cache::Cache;
use cluster::schema::{Schemas, SchemasByVersion, api_versions};
use cluster::{Cluster, ClusterHealth, KubernetesUser};
use futures::future::join_all;
use helm::Revision;
use std::{sync::Arc, time::Duration};

const FRESH: Duration = Duration::from_secs(10);
const RIGHTS_FRESH: Duration = Duration::from_secs(60);
const RELEASES_FRESH: Duration = Duration::from_secs(20);
const SCHEMAS_FRESH: Duration = Duration::from_secs(60);
/// Maximum number of API versions whose schemas Petrel reads for one manifest file. The schemas of
/// one API version can need 50 MB of memory.
const MAX_SCHEMAS: usize = 12;
/// Maximum age of capacity forecasts, which take seconds to read and change slowly.
const CAPACITY_FRESH: Duration = Duration::from_secs(600);
const PLANS_FRESH: Duration = Duration::from_hours(1);
/// How long a page waits to learn whether a shortage is still there.
const CONFIRM_WITHIN: Duration = Duration::from_secs(1);

/// The key of a cache: a cluster, and the user whom Petrel impersonates there. Different users may
/// see different objects.
type SnapshotKey = (String, Option<KubernetesUser>);

/// Caches the state of clusters. Each method waits at most `patience` for a cluster, and returns
/// `None` if there is no answer yet.
#[derive(Clone, Default)]
pub struct Snapshots {
    health: Cache<SnapshotKey, ClusterHealth>,
    /// Whether the user may list objects, by kind and namespace.
    rights: Cache<(SnapshotKey, String, Option<String>), bool>,
    capacity: Cache<SnapshotKey, Arc<CapacityForecast>>,
    /// The forecast of `capacity`, without the shortages that have been repaired since.
    shortages: Cache<SnapshotKey, Arc<CapacityForecast>>,
    plans: Cache<SnapshotKey, Arc<PlanSavings>>,
    releases: Cache<SnapshotKey, Result<Arc<Vec<Revision>>, String>>,
    api_versions: Cache<SnapshotKey, Option<Arc<Vec<String>>>>,
    /// The schemas of manifests, by API version.
    schemas: Cache<(SnapshotKey, String), Option<Arc<Schemas>>>,
}

impl Snapshots {
    pub async fn health(&self, cluster: &Cluster, patience: Duration) -> Option<ClusterHealth> {
        let asked = cluster.clone();
        self.health.get(key(cluster), FRESH, patience, async move { asked.health().await }).await
    }

    /// Whether the cluster's user may list objects of a kind in a namespace. Returns `false` if the
    /// cluster does not respond.
    pub async fn may_list(
        &self,
        cluster: &Cluster,
        kind: &str,
        namespace: Option<&str>,
        patience: Duration,
    ) -> bool {
        let (asked, kind, namespace) = (cluster.clone(), kind.to_string(), namespace.map(String::from));
        let key = (key(cluster), kind.clone(), namespace.clone());
        let read = async move { asked.may_list(&kind, namespace.as_deref()).await.unwrap_or(false) };
        // Somebody who returns after an hour must not get an answer with their old rights.
        self.rights.expire(&key, 2 * RIGHTS_FRESH);
        self.rights.get(key, RIGHTS_FRESH, patience, read).await.unwrap_or(false)
    }

    /// Returns the resources that will soon run out, the most urgent first.
    pub async fn capacity(
        &self,
        cluster: &Cluster,
        ledger: &ledger::Ledger,
        patience: Duration,
    ) -> Option<Arc<CapacityForecast>> {
        let (asked, database) = (cluster.clone(), ledger.clone());
        let read = async move { Arc::new(capacity::read(&asked, &database).await) };
        if cluster.user().is_some() {
            self.capacity.expire(&key(cluster), CAPACITY_FRESH + RIGHTS_FRESH);
        }
        let forecast = self.capacity.get(key(cluster), CAPACITY_FRESH, patience, read).await?;
        if forecast.shortages.is_empty() {
            return Some(forecast);
        }
        let (asked, ledger, earlier) = (cluster.clone(), ledger.clone(), forecast.clone());
        let confirm = async move { Arc::new(capacity::confirm(&asked, &ledger, &earlier).await) };
        let confirmed = self.shortages.get_newest(key(cluster), FRESH, patience.max(CONFIRM_WITHIN), confirm);
        confirmed.await.or(Some(forecast))
    }

    /// Returns what standing plans would save. The caller checks who may see that.
    pub async fn plans(
        &self,
        cluster: &Cluster,
        ledger: &ledger::Ledger,
        patience: Duration,
    ) -> Option<Arc<PlanSavings>> {
        let (asked, ledger) = (cluster.clone(), ledger.clone());
        let read = async move { Arc::new(plans::read(&asked, &ledger).await) };
        self.plans.get(key(cluster), PLANS_FRESH, patience, read).await
    }

    /// Returns the revisions of all Helm releases. The error is a text for people.
    pub async fn releases(
        &self,
        cluster: &Cluster,
        patience: Duration,
    ) -> Option<Result<Arc<Vec<Revision>>, String>> {
        let asked = cluster.clone();
        let read = async move {
            helm::revisions(&asked, None, None).await.map(Arc::new).map_err(|error| error.to_string())
        };
        if cluster.user().is_some() {
            self.releases.expire(&key(cluster), 2 * RIGHTS_FRESH);
        }
        self.releases.get(key(cluster), RELEASES_FRESH, patience, read).await
    }

    /// Returns the schemas for a file with manifests, and the API versions that the cluster
    /// supports.
    pub async fn schemas(
        &self,
        cluster: &Cluster,
        file: &str,
        patience: Duration,
    ) -> Option<(SchemasByVersion, Arc<Vec<String>>)> {
        let asked = cluster.clone();
        let read = async move { asked.api_versions().await.ok().map(Arc::new) };
        let served = self.api_versions.get(key(cluster), SCHEMAS_FRESH, patience, read).await??;
        let schemas = api_versions(file).into_iter().take(MAX_SCHEMAS).map(async |version| {
            if !served.contains(&version) {
                return Some((version, None));
            }
            let (asked, name) = (cluster.clone(), version.clone());
            let read = async move { Schemas::read(&asked, &name).await.ok().map(Arc::new) };
            let key = (key(cluster), version.clone());
            let found = self.schemas.get(key, SCHEMAS_FRESH, patience, read).await??;
            Some((version, Some(found)))
        });
        Some((join_all(schemas).await.into_iter().flatten().collect(), served))
    }
}

fn key(cluster: &Cluster) -> SnapshotKey {
    (cluster.name().to_string(), cluster.user().cloned())
}
