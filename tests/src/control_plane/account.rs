//! Creates a service account for Petrel, with exactly the rights in `deploy/rbac.yaml`.

use crate::cluster::apply;
use anyhow::{Context, Result};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::{Api, Client, api::PostParams};
use serde_json::Value;

const MANIFEST: &str = include_str!("../../../deploy/rbac.yaml");
/// The name of the account and of its namespace, and the prefix of its roles. It is not `petrel`,
/// so that people can install Petrel in the same cluster.
const NAME: &str = "petrel-test";

/// Creates the service account. Returns a token that is valid for one day.
pub async fn create(client: &Client) -> Result<String> {
    let manifest = MANIFEST
        .replace("name: petrel", &format!("name: {NAME}"))
        .replace("namespace: petrel", &format!("namespace: {NAME}"));
    for object in serde_saphyr::from_multiple::<Value>(&manifest)? {
        apply(client, &object, false).await?;
    }
    let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), NAME);
    let spec = TokenRequestSpec { expiration_seconds: Some(24 * 60 * 60), ..TokenRequestSpec::default() };
    let request = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let answer = accounts.create_token_request(NAME, &PostParams::default(), &request).await?;
    answer.status.and_then(|status| status.token).context("a token")
}
