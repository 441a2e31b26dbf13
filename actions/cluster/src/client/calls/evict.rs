//! Evictions, which are deletions of pods that respect disruption budgets.

use super::permit::Permit;
use crate::client::error::{ClusterError, Result};
use crate::client::kinds::path;
use crate::client::registry::Cluster;
use crate::client::transport::call::ApiCall;
use http::Method;
use model::ObjectRef;
use serde_json::json;

impl Cluster {
    /// Evicts the pod if it still has the same uid.
    /// Fails with [`ClusterError::Budget`] if a disruption budget does not allow it now.
    pub async fn evict(&self, permit: &Permit, pod: &ObjectRef) -> Result<()> {
        permit.check_object(pod)?;
        let (namespace, name) = (pod.namespace.as_deref().unwrap_or_default(), pod.name.as_str());
        if !path::is_dns_label(namespace) || !path::is_dns_subdomain(name) {
            return Err(ClusterError::Invalid { message: format!("'{name}' is not a pod") });
        }
        let body = json!({"apiVersion": "policy/v1", "kind": "Eviction",
            "metadata": {"name": name, "namespace": namespace},
            "deleteOptions": {"preconditions": {"uid": pod.uid}}});
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
        let (method, body) = (Method::POST, Some(("application/json", &body)));
        let what = format!("Pod {name}");
        self.call(ApiCall { method, body, writes: true, ..self.reading(path, &what) }).await.map(drop)
    }
}
