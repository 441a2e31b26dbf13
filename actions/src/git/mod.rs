//! Opens pull requests that change manifests as a request would change the cluster.

mod config;
mod host;
mod manifest;

pub use config::{GitConfig, GitPath, Host};

use crate::cluster::Cluster;
use crate::gitops;
use host::Repository;
use ledger::{ObjectRef, PullRequest, Request};
use std::collections::BTreeMap;

/// Opens the pull request for a request, or returns the existing one.
/// `link` is the address of the request's page. The error is shown to people.
pub async fn open(
    configs: &[GitConfig],
    cluster: &Cluster,
    request: &Request,
    link: &str,
) -> Result<PullRequest, String> {
    let (object, changes) = manifest::changes(&request.plan)?;
    let (config, path, values) = find(configs, cluster, &object).await?;
    let repository = Repository::of(config)?;
    let branch = format!("petrel/{}", request.id);
    if let Some(known) = repository.find(&branch).await? {
        return Ok(known);
    }
    let files = manifest::edit(repository.files(&path).await?, &object, &changes, &values)?;
    let fields: Vec<String> =
        changes.iter().map(|change| format!("{} to {}", change.path.join("."), change.new)).collect();
    let title = format!("{} {}: set {}", object.kind, object.name, fields.join(", "));
    let text = format!("Applies the change from [this Petrel request]({link}) to the manifests.");
    repository.commit(&branch, &files, &format!("{title}\n\n{link}")).await?;
    repository.open(&branch, &title, &text).await
}

/// Fails if the token may not read the repository's pull requests.
pub async fn check(config: &GitConfig) -> Result<(), String> {
    Repository::of(config)?.find("petrel/check").await.map(drop)
}

/// Reads the state of a pull request again.
pub async fn look(configs: &[GitConfig], pull: &PullRequest) -> Result<PullRequest, String> {
    let config = configs.iter().find(|config| config.repository == pull.repository);
    let config = config.ok_or_else(|| format!("{} is no longer configured", pull.repository))?;
    Repository::of(config)?.look(pull.number).await
}

/// Returns the repository and the path of an object's manifest, and the configured Helm values.
/// The configuration takes precedence over the sources that Argo CD and Flux name.
async fn find<'c>(
    configs: &'c [GitConfig],
    cluster: &Cluster,
    object: &ObjectRef,
) -> Result<(&'c GitConfig, String, BTreeMap<String, String>), String> {
    let mut named: Vec<(&GitConfig, &GitPath)> = Vec::new();
    for config in configs {
        named.extend(config.paths.iter().map(|path| (config, path)));
    }
    let is_its = |path: &GitPath| {
        path.cluster == cluster.name()
            && path.namespace.as_ref().is_none_or(|name| object.namespace.as_ref() == Some(name))
    };
    named.retain(|(_, path)| is_its(path));
    if let Some((config, path)) = named.first() {
        return Ok((config, path.path.clone(), path.values.clone()));
    }
    for (address, path) in gitops::sources(cluster, object).await {
        if let Some(config) = configs.iter().find(|config| config.is_at(&address)) {
            return Ok((config, path, BTreeMap::new()));
        }
    }
    Err(format!(
        "Petrel does not know where the manifest of {} {} is. Add a [[git.path]] to petrel.toml",
        object.kind, object.name
    ))
}
