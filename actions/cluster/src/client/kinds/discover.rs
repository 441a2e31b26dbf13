//! Finds the API path of a kind that runbooks name, such as `KafkaNodePool.kafka.strimzi.io`.

use super::kind::by_full_name;
use super::path;
use super::path::is_dns_subdomain;
use crate::client::error::{ClusterError, Missing, Result};
use crate::client::registry::Cluster;
use serde_json::Value;
use text::json::items;

/// A resource type from Kubernetes API discovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveredKind {
    /// The version that the cluster prefers, for example `kafka.strimzi.io/v1`.
    pub api_version: String,
    /// The kind without its API group.
    pub kind: String,
    pub namespaced: bool,
}

impl Cluster {
    /// Returns the OpenAPI document of an API version such as `apps/v1`.
    /// The document describes all kinds of this version.
    pub async fn openapi(&self, api_version: &str) -> Result<Value> {
        let path = format!("/openapi/v3{}", path::group_path(api_version)?);
        self.read(path, &format!("API version {api_version}")).await
    }

    /// Returns the API versions that the cluster serves, such as `apps/v1`.
    pub async fn api_versions(&self) -> Result<Vec<String>> {
        let index = self.read("/openapi/v3".into(), "the API versions").await?;
        let paths = index["paths"].as_object().into_iter().flatten().map(|(path, _)| path);
        let versions = paths.filter_map(|path| match path.split_once('/')? {
            ("api", version) => Some(version),
            ("apis", version) => Some(version).filter(|version| version.contains('/')),
            _ => None,
        });
        Ok(versions.map(String::from).collect())
    }

    /// Finds a kind by its name and version.
    /// If the cluster does not serve this version, returns the version that the cluster prefers.
    pub async fn kind_in(&self, api_version: &str, kind: &str) -> Result<DiscoveredKind> {
        let served = self.locate_kind(api_version, kind).await?;
        Ok(DiscoveredKind {
            api_version: served.api_version,
            kind: kind.into(),
            namespaced: served.namespaced,
        })
    }

    /// Finds a kind by its name and group. Built-in kinds need no group.
    pub async fn kind_of(&self, kind: &str) -> Result<DiscoveredKind> {
        let (name, group) = kind.split_once('.').unwrap_or((kind, ""));
        if let Some(known) = by_full_name(kind) {
            let (api_version, kind) = (known.api_version().into(), known.name().into());
            return Ok(DiscoveredKind { api_version, kind, namespaced: known.is_namespaced() });
        }
        if !is_dns_subdomain(group) {
            return Err(ClusterError::Invalid {
                message: format!("'{}' is not a valid kind; write Kind.group", kind.escape_debug()),
            });
        }
        let what = format!("kind {kind}");
        let found = self.read(format!("/apis/{group}"), &what).await.map_err(ClusterError::of_kind)?;
        let preferred = &found["preferredVersion"];
        let others = items(&found["versions"]).filter(|one| *one != preferred);
        for version in std::iter::once(preferred).chain(others) {
            let Some(api_version) = version.get("groupVersion").and_then(Value::as_str) else { continue };
            match self.locate_kind(api_version, name).await {
                Ok(served) => {
                    let (api_version, kind) = (api_version.into(), name.into());
                    return Ok(DiscoveredKind { api_version, kind, namespaced: served.namespaced });
                }
                Err(ClusterError::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Err(ClusterError::NotFound { what, missing: Missing::Kind })
    }
}
