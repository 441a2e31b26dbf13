//! Selects the objects of the inventory that a person may see. The policy must let them `get` the
//! object. In clusters with `impersonate = true`, their own Kubernetes rights must let them list
//! it.

use super::permission;
use crate::App;
use crate::cards::Card;
use crate::cards::note::InventoryNote;
use crate::shown::Shown;
use actions::policy::{Access, Principal, Scope};
use engine::identity;
use futures::{FutureExt, future::join_all};
use jiff::{SignedDuration, Timestamp};
use ledger::{InventoryFilter, LedgerError};
use model::KnownObject;
use std::{collections::BTreeMap, time::Duration};

/// How long a page waits for a cluster to say which objects a person may list.
const PATIENCE: Duration = Duration::from_secs(3);
/// Maximum number of objects to search for a person who may not see all of them.
const MAX_SEARCHED_OBJECTS: u32 = 10_000;
/// An inventory is outdated if Petrel has not confirmed it for this long. Petrel normally confirms
/// it every ten seconds.
const CURRENT: SignedDuration = SignedDuration::from_mins(1);

/// The query that policy must allow before a person sees an object in lists.
pub fn access(object: &KnownObject) -> Access {
    let scope = Scope::of_object(&object.kind, object.namespace.as_deref(), &object.name);
    Access { query: permission::GET.into(), cluster: object.cluster.clone(), scope }
}

impl App {
    /// Returns the objects that `who` may see. A filter without clusters searches all clusters.
    pub async fn objects_for(
        &self,
        who: &Principal,
        filter: InventoryFilter,
        now: Timestamp,
    ) -> Result<Vec<KnownObject>, LedgerError> {
        Ok(self.search_objects(who, filter, now).await?.0)
    }

    /// Like [`Self::objects_for`], but also returns whether the search stayed below its limit.
    pub async fn search_objects(
        &self,
        who: &Principal,
        mut filter: InventoryFilter,
        now: Timestamp,
    ) -> Result<(Vec<KnownObject>, bool), LedgerError> {
        let mut clusters = self.clusters_for(who, now).listed;
        clusters.retain(|name| filter.clusters.is_empty() || filter.clusters.contains(name));
        if clusters.is_empty() {
            return Ok((Vec::new(), true));
        }
        let limit = filter.limit;
        if !clusters.iter().all(|name| self.sees_all(who, name, now)) {
            filter.limit = limit.max(MAX_SEARCHED_OBJECTS);
        }
        filter.clusters = clusters;
        let mut found = self.ledger.inventory().list(&filter).await?;
        let is_complete = found.len() < filter.limit as usize;
        // Objects of the same kind and namespace need the same permission, so check only one of
        // them.
        let groups: BTreeMap<(Access, String), &KnownObject> =
            found.iter().map(|one| ((access(one), one.kind.clone()), one)).collect();
        let (mut keys, mut asked) = (Vec::new(), Vec::new());
        for (key, one) in groups {
            keys.push(key);
            let namespace = one.namespace.as_deref();
            asked.push(self.may_get(who, &one.cluster, &one.kind, namespace, &one.name, now).boxed());
        }
        let may: BTreeMap<(Access, String), bool> = keys.into_iter().zip(join_all(asked).await).collect();
        found.retain(|one| may.get(&(access(one), one.kind.clone())) == Some(&true));
        found.truncate(limit as usize);
        Ok((found, is_complete))
    }

    /// Whether `who` may see all objects of a cluster. Always false for a cluster with
    /// impersonation, whose RBAC can hide objects.
    pub fn sees_all(&self, who: &Principal, cluster: &str, now: Timestamp) -> bool {
        let access =
            Access { query: permission::GET.into(), cluster: cluster.into(), scope: Scope::AllNamespaces };
        self.may_query(who, &access, now).is_ok() && !self.may_impersonate(cluster)
    }

    /// Whether `who` may see an object in lists.
    pub async fn may_get(
        &self,
        who: &Principal,
        cluster: &str,
        kind: &str,
        namespace: Option<&str>,
        name: &str,
        now: Timestamp,
    ) -> bool {
        let scope = Scope::of_object(kind, namespace, name);
        let access = Access { query: permission::GET.into(), cluster: cluster.into(), scope };
        if self.may_query(who, &access, now).is_err() {
            return false;
        }
        let Ok(cluster) = self.clusters.get(cluster) else { return false };
        match identity::cluster_for(&who.person, &self.policy.current(), &cluster) {
            Ok(cluster) if cluster.user().is_none() => true,
            Ok(cluster) => self.snapshots.may_list(&cluster, kind, namespace, PATIENCE).await,
            Err(_) => false,
        }
    }

    /// Whether the cluster's RBAC lets `who` read the logs of a namespace. Always true for clusters
    /// without impersonation. Callers must check the policy too.
    pub async fn cluster_shows_logs(&self, who: &Principal, cluster: &str, namespace: Option<&str>) -> bool {
        let Ok(cluster) = self.clusters.get(cluster) else { return false };
        match identity::cluster_for(&who.person, &self.policy.current(), &cluster) {
            Ok(cluster) if cluster.user().is_none() => true,
            Ok(cluster) => {
                matches!(tokio::time::timeout(PATIENCE, cluster.may_read_logs(namespace)).await, Ok(Ok(true)))
            }
            Err(_) => false,
        }
    }

    /// Returns a note for each cluster whose inventory is missing, out of date or incomplete.
    pub async fn inventory_notes(
        &self,
        clusters: &[String],
        now: Timestamp,
    ) -> Result<Vec<InventoryNote>, LedgerError> {
        let watched = self.ledger.inventory().watched_clusters().await?;
        let note = |name: &String| {
            let Some(one) = watched.iter().find(|one| one.cluster == *name) else {
                return Some(InventoryNote::NotRead { cluster: name.clone() });
            };
            age_note(name, one.at, now).or_else(|| gap_note(name, &one.missing))
        };
        Ok(clusters.iter().filter_map(note).collect())
    }

    /// Begins the text of a card with a note if the inventory of these clusters is out of date or
    /// incomplete.
    pub async fn with_staleness_note(
        &self,
        card: Card,
        clusters: &[String],
        now: Timestamp,
    ) -> Result<Card, LedgerError> {
        let watched = self.ledger.inventory().watched_clusters().await?;
        let watched = watched.iter().filter(|one| clusters.contains(&one.cluster));
        // Name the cluster only if the card's guard checks it. Otherwise the name could reach
        // readers who may not know the cluster.
        let name = match clusters {
            [only] if card.guard.needs.iter().any(|access| access.cluster == *only) => only.as_str(),
            _ => "one cluster",
        };
        let age = watched.clone().map(|one| one.at).min().and_then(|at| age_note(name, at, now));
        let Some(note) = age.or_else(|| watched.clone().find_map(|one| gap_note(name, &one.missing))) else {
            return Ok(card);
        };
        let parts = [Shown::own(format!("{note}."))].into_iter().chain(card.text);
        Ok(Card { text: Some(Shown::join(parts, " ")), ..card })
    }
}

fn gap_note(cluster: &str, missing: &[String]) -> Option<InventoryNote> {
    (!missing.is_empty())
        .then(|| InventoryNote::Unwatched { cluster: cluster.into(), resources: missing.to_vec() })
}

fn age_note(cluster: &str, read_at: Timestamp, now: Timestamp) -> Option<InventoryNote> {
    let age = now.duration_since(read_at);
    (age > CURRENT).then(|| InventoryNote::Old { cluster: cluster.into(), age })
}
