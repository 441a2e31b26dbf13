//! Caches the names of Kubernetes objects for completion.

use crate::cache::Cache;
use actions::catalogue::Catalogue;
use cluster::{Cluster, ClusterError, KubernetesUser, by_word};
use futures::future::{join, join_all};
use model::{Kind, ObjectRef};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Names older than this are read again in the background.
const CACHE_TTL: Duration = Duration::from_secs(20);
/// How long completion waits when the cache is empty.
const FIRST: Duration = Duration::from_millis(500);
/// Maximum number of objects of each kind.
const MAX_OBJECTS: u32 = 500;
/// Each kind with the short form that people type.
const KINDS: [(Kind, &str); 7] = [
    (Kind::Deployment, "deploy"),
    (Kind::StatefulSet, "sts"),
    (Kind::DaemonSet, "ds"),
    (Kind::Rollout, "rollout"),
    (Kind::Pod, "pod"),
    (Kind::Job, "job"),
    (Kind::CronJob, "cj"),
];

/// Returns the short form of a kind, such as `deploy`.
pub fn short(kind: &str) -> String {
    let known = KINDS.iter().find(|(known, _)| kind == *known);
    known.map_or_else(|| kind.to_lowercase(), |(.., short)| short.to_string())
}

/// Returns the kinds that a name without a kind can stand for.
pub fn kinds() -> Vec<String> {
    KINDS.iter().map(|(kind, _)| *kind).chain([Kind::Node]).map(String::from).collect()
}

/// Pairs of a namespace and a target such as `deploy/checkout`, in the order of `KINDS`.
#[derive(Debug, Default)]
pub struct ClusterNames(Vec<(String, String)>);

impl ClusterNames {
    pub fn namespaces(&self) -> Vec<String> {
        let all: BTreeSet<&String> = self.0.iter().map(|(namespace, _)| namespace).collect();
        all.into_iter().cloned().collect()
    }

    /// Returns targets from the namespaces `allowed`. If `namespace` is given, only from that one.
    pub fn targets(&self, allowed: &[String], namespace: Option<&str>) -> Vec<String> {
        let fits = |of: &str| namespace.is_none_or(|namespace| namespace == of);
        self.pairs(allowed).filter(|(of, _)| fits(of)).map(|(_, target)| target.to_string()).collect()
    }

    /// Returns pairs of namespace and target from the namespaces `allowed`.
    pub fn pairs(&self, allowed: &[String]) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.0.iter().filter(move |(namespace, _)| allowed.contains(namespace));
        pairs.map(|(namespace, target)| (namespace.as_str(), target.as_str()))
    }
}

#[derive(Clone, Default)]
pub struct NameCache(Cache<(String, Option<KubernetesUser>), Arc<ClusterNames>>);

impl NameCache {
    /// Returns the names in a cluster. Each impersonated user has separate names, because their
    /// rights differ.
    pub async fn of(&self, cluster: &Cluster, catalogue: &Catalogue) -> Arc<ClusterNames> {
        let key = (cluster.name().to_string(), cluster.user().cloned());
        let (cluster, catalogue) = (cluster.clone(), catalogue.clone());
        let names =
            self.0.get(key, CACHE_TTL, FIRST, async move { Arc::new(read(&cluster, &catalogue).await) });
        names.await.unwrap_or_default()
    }
}

async fn read(cluster: &Cluster, catalogue: &Catalogue) -> ClusterNames {
    let built_in = KINDS.map(|(kind, short)| async move {
        let objects = cluster.list_names(kind.api_version(), kind.name(), MAX_OBJECTS).await;
        named(short, objects)
    });
    // Also read the custom resources that runbooks work with.
    let runbooks: BTreeSet<(&str, &str)> = catalogue
        .actions()
        .into_iter()
        .filter_map(|action| Some((action.definition().targets.kinds[0], action.runbook()?.kind.as_str())))
        .filter(|(short, _)| by_word(short).is_none())
        .collect();
    let custom = runbooks.into_iter().map(|(short, kind)| async move {
        let objects = match cluster.kind_of(kind).await {
            Ok(found) => cluster.list_names(&found.api_version, &found.kind, MAX_OBJECTS).await,
            Err(error) => Err(error),
        };
        named(&short.to_ascii_lowercase(), objects)
    });
    let (built_in, custom) = join(join_all(built_in), join_all(custom)).await;
    ClusterNames([built_in, custom].concat().concat())
}

/// Returns the names of objects. Ignores errors: completion then suggests nothing, and the command
/// itself reports the problem.
fn named(short: &str, objects: Result<Vec<ObjectRef>, ClusterError>) -> Vec<(String, String)> {
    let name = |object: ObjectRef| Some((object.namespace?, format!("{short}/{}", object.name)));
    objects.unwrap_or_default().into_iter().filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completion_offers_targets_of_one_namespace() {
        let object = |namespace, name| ObjectRef::new("apps/v1", "Deployment", namespace, name);
        let objects = vec![object(Some("shop"), "cart"), object(Some("infra"), "dns"), object(None, "")];
        let known = ClusterNames(named("deploy", Ok(objects)));
        let all = known.namespaces();
        assert_eq!(known.targets(&all, Some("shop")), ["deploy/cart"]);
        assert_eq!(known.targets(&all, None).len(), 2);
        assert!(known.targets(&all[..1], Some("shop")).is_empty(), "who may not look there sees no names");
        assert_eq!(known.namespaces(), ["infra", "shop"]);
        assert!(named("pod", Err(ClusterError::Forbidden { message: "no".into() })).is_empty());
    }
}
