//! Rewrites the manifests of a release so that every parser reads them in the same way. Otherwise
//! malicious YAML could show Petrel different objects than `helm`.

use super::chart::{LARGEST_MANIFESTS, MANIFESTS, manifests, too_large, unambiguous_json};
use super::release::{REPLACES, Release};
use super::run::{HelmError, convert};
use cluster::Cluster;
use serde_json::json;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most revisions that a process remembers, and the bytes of all their manifests.
const MAX_KNOWN: usize = 32;
const MAX_KNOWN_BYTES: usize = 4 << 20;

/// The rewritten manifests of the stored revisions that were read last, with their digests. A dry
/// run, the request and its run all read the same revision, and each start of `helm` is slow.
#[derive(Default)]
struct KnownRevisions(Mutex<VecDeque<(String, Vec<String>)>>);

impl KnownRevisions {
    fn all(&self) -> MutexGuard<'_, VecDeque<(String, Vec<String>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, digest: &str) -> Option<Vec<String>> {
        self.all().iter().find(|(known, _)| known == digest).map(|(_, texts)| texts.clone())
    }

    fn add(&self, digest: String, texts: Vec<String>) {
        let (mut all, mut bytes) = (self.all(), 0);
        all.push_front((digest, texts));
        all.truncate(MAX_KNOWN);
        all.retain(|(_, texts)| {
            bytes += texts.iter().map(String::len).sum::<usize>();
            bytes <= MAX_KNOWN_BYTES
        });
    }
}

/// For a rendered chart. It is not remembered, because a quick answer would confirm a guess of
/// somebody else's secret.
pub(super) async fn normalized(cluster: &Cluster, mut release: Release) -> Result<Release, HelmError> {
    let rewritten = rewrite(cluster, &mut release).await?;
    Ok(with_texts(release, rewritten))
}

/// For a revision that is stored in the cluster.
pub async fn normalized_revision(cluster: &Cluster, mut release: Release) -> Result<Release, HelmError> {
    let (known, digest) = (cluster.shared_limit::<KnownRevisions>(), release.digest());
    if let Some(rewritten) = known.get(&digest) {
        return Ok(with_texts(release, rewritten));
    }
    let rewritten = rewrite(cluster, &mut release).await?;
    known.add(digest, rewritten.clone());
    Ok(with_texts(release, rewritten))
}

fn texts(release: &mut Release) -> Vec<&mut String> {
    let hooks = release.hooks.iter_mut().map(|hook| &mut hook.manifest);
    [&mut release.manifest, &mut release.definitions].into_iter().chain(hooks).collect()
}

/// Returns the [`texts`] of a release as `helm` reads them.
async fn rewrite(cluster: &Cluster, release: &mut Release) -> Result<Vec<String>, HelmError> {
    let texts = texts(release);
    if texts.iter().map(|text| text.len()).sum::<usize>() > LARGEST_MANIFESTS {
        return Err(too_large().into());
    }
    // Leave room for the escapes of line breaks and quotes.
    let values = unambiguous_json(&json!({ "texts": texts }), 2 * LARGEST_MANIFESTS).ok_or_else(too_large)?;
    manifests(&convert(cluster, MANIFESTS, &[], &values).await?)
}

fn with_texts(mut release: Release, rewritten: Vec<String>) -> Release {
    texts(&mut release).into_iter().zip(rewritten).for_each(|(text, read)| *text = read);
    // Add the default deletion policy, like Helm when it runs a hook.
    for hook in release.hooks.iter_mut().filter(|hook| hook.delete_policies.is_empty()) {
        hook.delete_policies.push(REPLACES.into());
    }
    release
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::{ClusterConfig, Clusters};

    fn cluster_without_helm() -> Cluster {
        let mut config: ClusterConfig = toml::from_str("name = 'prod'").unwrap();
        config.helm.program = "/no/helm".into();
        Clusters::new(vec![config]).get("prod").unwrap()
    }

    fn release(manifest: &str) -> Release {
        Release { manifest: manifest.into(), ..Release::default() }
    }

    #[tokio::test]
    async fn a_release_that_nobody_can_read_is_refused() {
        let large = release(&"x".repeat(LARGEST_MANIFESTS + 1));
        let refused = normalized(&cluster_without_helm(), large).await.unwrap_err();
        assert_eq!(refused.to_string(), "the release has more than 8 MB of manifests");
    }

    #[tokio::test]
    async fn only_a_stored_revision_with_a_known_content_needs_no_helm() {
        let cluster = cluster_without_helm();
        let known = cluster.shared_limit::<KnownRevisions>();
        known.add(release("a: 1").digest(), vec!["rewritten".into(), String::new()]);
        assert_eq!(normalized_revision(&cluster, release("a: 1")).await.unwrap().manifest, "rewritten");
        assert!(normalized_revision(&cluster, release("a: 2")).await.is_err());
        assert!(normalized(&cluster, release("a: 1")).await.is_err());
        known.add("large".into(), vec!["x".repeat(MAX_KNOWN_BYTES)]);
        assert!(normalized_revision(&cluster, release("a: 1")).await.is_err());
    }
}
