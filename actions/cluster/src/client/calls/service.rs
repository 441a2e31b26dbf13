//! Calls the services in `[[cluster.endpoint]]`, with credentials from files or from Secrets.

use super::permit::Permit;
use crate::client::error::ClusterError;
use crate::client::registry::Cluster;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use connect::endpoint::{Endpoint, EndpointResponse, SecretKey};
use connect::outside::CallError;
use http::Method;
use model::Kind;
use serde_json::Value;
use text::mask::Secrets;

impl Cluster {
    /// Splits `elasticsearch/_cluster/health` into the service and the path.
    pub fn service<'p>(&self, address: &'p str) -> Result<(&Endpoint, &'p str), CallError> {
        let (name, path) = address.split_at(address.find(['/', '?']).unwrap_or(address.len()));
        let mut segments = path.split('?').next().unwrap_or_default().split('/');
        if segments.any(|segment| matches!(segment, "." | "..")) {
            return Err(CallError::Failed(format!(
                "'{}' must not have '.' or '..' as a path segment",
                address.escape_debug()
            )));
        }
        let found = self.endpoints().iter().find(|endpoint| endpoint.name() == name);
        found.map(|endpoint| (endpoint, path)).ok_or_else(|| {
            CallError::Failed(format!(
                "cluster {} has no service {}; add a [[cluster.endpoint]] with this name to petrel.toml",
                self.name(),
                name.escape_debug()
            ))
        })
    }

    /// Calls a service, always with Petrel's own credentials. If `body` is null, sends no body.
    pub async fn call_service(
        &self,
        permit: &Permit,
        method: Method,
        address: &str,
        body: &Value,
        in_body: &Secrets,
    ) -> Result<EndpointResponse, CallError> {
        permit.check_any_call().map_err(|error| CallError::Failed(error.to_string()))?;
        self.ask_service(method, address, body, in_body).await
    }

    async fn ask_service(
        &self,
        method: Method,
        address: &str,
        body: &Value,
        in_body: &Secrets,
    ) -> Result<EndpointResponse, CallError> {
        let (service, path) = self.service(address)?;
        let secret = match service.secret() {
            Some(key) => Some(self.secret(key).await.map_err(|error| error.of(service.name()))?),
            None => None,
        };
        service.call(secret.as_deref(), method, path, body, in_body).await
    }

    /// Sends a GET request to a service, and returns the body of its answer.
    pub async fn read_service(&self, address: &str) -> Result<Value, CallError> {
        Ok(self.ask_service(Method::GET, address, &Value::Null, &Secrets::default()).await?.body)
    }

    async fn secret(&self, SecretKey { namespace, name, key }: &SecretKey) -> Result<String, CallError> {
        let object = Kind::Secret.object(Some(namespace), name);
        let found = self.as_petrel().get(&object).await.map_err(|error| match error {
            ClusterError::Unreachable { .. }
            | ClusterError::CircuitOpen { .. }
            | ClusterError::Unauthenticated { .. }
            | ClusterError::Other { .. } => CallError::NotSent(error.to_string()),
            error => CallError::Failed(error.to_string()),
        })?;
        let value = found["data"][key].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        value.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| {
            CallError::Failed(format!("the Secret {namespace}/{name} has no text with the key {key}"))
        })
    }
}
