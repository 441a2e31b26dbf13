//! Finds out which files a path deploys, and which clusters deploy a file.

use super::checkout::{AT_ONCE, Checkout, MAX_MANIFESTS};
use super::config::{GitConfig, for_revision};
use super::error::{GitError, Result};
use super::manifest::ManifestFile;
use super::paths::{folder_of, is_kustomization, is_yaml, resolve};
use cluster::{Cluster, gitops};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use text::yaml::YamlNode;
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum time for asking the clusters, and again for reading their Kustomizations in Git.
const WITHIN: Duration = Duration::from_secs(8);

/// Returns the other clusters that are known to deploy one of the changed files. Petrel knows them
/// from `[[git.path]]`, Argo CD and Flux. Leaves out what it cannot read in time.
pub async fn other_clusters(
    configs: &[GitConfig],
    config: &GitConfig,
    checkout: &Checkout<'_>,
    cluster: &Cluster,
    changed: &[ManifestFile],
) -> BTreeSet<String> {
    let mut homes = cluster.others();
    homes.push(cluster.clone());
    let mut asked = Vec::new();
    for home in homes {
        asked.push(async move { timeout(WITHIN, gitops::deployed_from(&home.as_petrel())).await });
    }
    let deployed = join_all(asked).await.into_iter().flatten().flatten();
    let mut places =
        Vec::from_iter(config.paths.iter().map(|path| (path.cluster.clone(), path.path.clone())));
    for (name, source) in deployed {
        if for_revision(configs, &source.address, &source.revision) == Ok(Some(config)) {
            places.push((name, source.path));
        }
    }
    let mut by_path: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, path) in places.into_iter().filter(|(name, _)| name != cluster.name()) {
        by_path.entry(path).or_default().push(name);
    }
    let mut checks = Vec::new();
    for (path, names) in by_path {
        checks.push(async move {
            let used = used_files(checkout, &path).await.unwrap_or_default();
            if changed.iter().any(|file| used.contains(&file.path)) { names } else { Vec::new() }
        });
    }
    let (mut checks, until) = (stream::iter(checks).buffer_unordered(AT_ONCE), Instant::now() + WITHIN);
    let mut found = BTreeSet::new();
    while let Ok(Some(names)) = timeout_at(until, checks.next()).await {
        found.extend(names);
    }
    found
}

/// Returns the YAML files that a file or folder deploys, including those of its Kustomize bases.
pub async fn used_files(checkout: &Checkout<'_>, path: &str) -> Result<BTreeSet<String>> {
    let (mut used, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let mut next = Vec::from_iter(resolve("", path));
    while !next.is_empty() {
        next.retain(|path| seen.insert(path.clone()));
        if seen.len() > MAX_MANIFESTS {
            return Err(GitError::Refused(format!("{path} refers to too many manifests; edit them by hand")));
        }
        let reads: Vec<_> =
            std::mem::take(&mut next).into_iter().map(|path| contents(checkout, path)).collect();
        let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
        for (files, references) in found {
            used.extend(files);
            next.extend(references);
        }
    }
    Ok(used)
}

/// Returns the files that a path deploys itself, and the paths to which it refers.
async fn contents(checkout: &Checkout<'_>, path: String) -> Result<(Vec<String>, Vec<String>)> {
    if is_yaml(&path) && !is_kustomization(&path) {
        return Ok((vec![path], Vec::new()));
    }
    let files = checkout.paths(&path).await?;
    let own = files.iter().find(|file| is_kustomization(file) && (folder_of(file) == path || **file == path));
    if let Some(own) = own.cloned() {
        let own = checkout.read(own).await?;
        let references = references(&own);
        return Ok((vec![own.path], references));
    }
    // A chart uses its other files of values only if the Application names them.
    if resolve(&path, "Chart.yaml").is_some_and(|chart| files.contains(&chart)) {
        return Ok((Vec::from_iter(resolve(&path, "values.yaml")), Vec::new()));
    }
    let nested = files.iter().filter(|file| is_kustomization(file)).map(|file| folder_of(file).to_string());
    let nested = nested.collect();
    Ok((files, nested))
}

/// Returns the files and folders of this repository that a Kustomization includes.
pub fn references(kustomization: &ManifestFile) -> Vec<String> {
    let documents = YamlNode::read(&kustomization.text).unwrap_or_default();
    let mut found = Vec::new();
    for list in ["resources", "bases", "components", "patches", "patchesStrategicMerge", "patchesJson6902"] {
        let Some(YamlNode::List(entries)) = documents.first().and_then(|root| root.get(list)) else {
            continue;
        };
        let paths = entries.iter().filter_map(|entry| match entry {
            YamlNode::Scalar { text, .. } => Some(text.as_str()),
            patch => patch.text("path"),
        });
        // Skip URLs.
        let paths = paths.filter(|path| !path.contains(':'));
        found.extend(paths.filter_map(|path| resolve(folder_of(&kustomization.path), path)));
    }
    found
}
