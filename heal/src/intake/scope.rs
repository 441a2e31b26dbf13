//! Restricts the clusters for which a sender may report events. Otherwise, somebody with the token
//! for staging could start healing in production.

use super::fields::truncate_bytes;
use std::collections::BTreeMap;

/// Labels that name a cluster. Prometheus adds the prefix `exported_` if its own configuration sets
/// the same label. `k8s_cluster_name` comes from OpenTelemetry.
const LABELS: [&str; 4] = ["exported_cluster", "cluster", "k8s_cluster", "k8s_cluster_name"];

#[derive(Clone, Copy, Debug)]
pub enum AllowedClusters<'a> {
    /// Allows any cluster, for events from a file. Holds the default cluster for events that name
    /// none.
    Any(Option<&'a str>),
    /// The clusters of an intake. If it has only one, events that name no cluster belong to it.
    Intake { name: &'a str, clusters: &'a [String] },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "label `{label}` names cluster `{cluster}`, but [[intake]] {intake} may only report events of {allowed}; \
     add the cluster to `clusters` of this intake, or remove the label in the sender"
)]
pub struct ForeignCluster {
    label: &'static str,
    cluster: String,
    intake: String,
    allowed: String,
}

impl<'a> AllowedClusters<'a> {
    /// Returns the cluster that the labels name. Fails if any label names a cluster that this
    /// intake may not report, because rules and people can read every label.
    pub(super) fn cluster(
        self,
        labels: &'a BTreeMap<String, String>,
        is_name: impl Fn(&str) -> bool,
    ) -> Result<Option<&'a str>, ForeignCluster> {
        let named = LABELS.iter().filter_map(|label| Some((*label, labels.get(*label)?.as_str())));
        let mut named = named.filter(|(_, cluster)| !cluster.is_empty());
        match self {
            AllowedClusters::Any(default) => {
                Ok(named.map(|(_, cluster)| cluster).find(|cluster| is_name(cluster)).or(default))
            }
            AllowedClusters::Intake { name, clusters } => {
                let first = named.clone().next().map(|(_, cluster)| cluster);
                match named.find(|(_, cluster)| !clusters.iter().any(|allowed| allowed == cluster)) {
                    Some((label, cluster)) => Err(ForeignCluster {
                        label,
                        cluster: truncate_bytes(cluster, 60).escape_debug().to_string(),
                        intake: name.into(),
                        allowed: clusters.join(", "),
                    }),
                    None => Ok(first.or(match clusters {
                        [only] => Some(only),
                        _ => None,
                    })),
                }
            }
        }
    }

    /// Returns the cluster name to use in fingerprints. An event without a cluster gets
    /// `intake:NAME`, so that no other intake can resolve it.
    pub(super) fn identity(self, cluster: Option<&str>) -> String {
        match (cluster, self) {
            (Some(cluster), _) => cluster.into(),
            (None, AllowedClusters::Any(_)) => String::new(),
            (None, AllowedClusters::Intake { name, .. }) => format!("intake:{name}"),
        }
    }
}
