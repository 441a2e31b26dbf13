//! Reads the secrets of the release that has created an object (G12). A chart can copy a value from
//! its Secret into a variable or a ConfigMap, where no name marks it.

use super::names::{RELEASE_NAME_ANNOTATION, RELEASE_NAMESPACE_ANNOTATION};
use super::release::{Release, revisions};
use super::secret_values::SecretValues;
use super::shown::secret_texts;
use cluster::objects::{annotation, controller, namespace, text};
use cluster::{Cluster, ClusterError, Result};
use model::ObjectRef;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use text::mask::mask_with;

/// Helm keeps as many revisions by default.
const MAX_REVISIONS: usize = 10;
/// Petrel reads no older revision once it has this many bytes of secrets.
const MAX_BYTES: usize = 4 << 20;
/// A pod belongs to a ReplicaSet or a Job, and that to the workload.
const MAX_OWNERS: usize = 2;

/// The secrets that a chart may have copied into an object.
#[derive(Clone, Default)]
pub struct ChartSecrets {
    pub known: BTreeSet<String>,
    /// True if Petrel could not read the release, or one of its revisions.
    pub is_incomplete: bool,
}

impl ChartSecrets {
    pub const UNREADABLE: ChartSecrets = ChartSecrets { known: BTreeSet::new(), is_incomplete: true };

    /// Returns what the object alone says.
    pub fn without_cluster(object: &Value) -> ChartSecrets {
        ChartSecrets { known: BTreeSet::new(), is_incomplete: release_of(object).is_some() }
    }
}

/// Reads each release once, as Petrel or else as the user of the cluster.
pub struct ChartSecretReader<'a> {
    cluster: &'a Cluster,
    releases: HashMap<(String, String), ChartSecrets>,
}

impl ChartSecretReader<'_> {
    pub fn new(cluster: &Cluster) -> ChartSecretReader<'_> {
        ChartSecretReader { cluster, releases: HashMap::new() }
    }

    /// Reads the release of an object or of its workload.
    pub async fn read(&mut self, object: &Value) -> ChartSecrets {
        let release = match Box::pin(find_release(self.cluster, object)).await {
            Ok(Some(release)) => release,
            Ok(None) => return ChartSecrets::default(),
            Err(_) => return ChartSecrets::UNREADABLE,
        };
        if let Some(known) = self.releases.get(&release) {
            return known.clone();
        }
        let mut found = Box::pin(read_release(&self.cluster.as_petrel(), &release)).await;
        if found.is_none() && self.cluster.user().is_some() {
            found = Box::pin(read_release(self.cluster, &release)).await;
        }
        let secrets = found.unwrap_or(ChartSecrets::UNREADABLE);
        self.releases.insert(release, secrets.clone());
        secrets
    }
}

/// Returns the namespace and the name of the release that has created an object.
fn release_of(object: &Value) -> Option<(String, String)> {
    let namespace = annotation(object, RELEASE_NAMESPACE_ANNOTATION).or(namespace(object));
    // The name becomes a part of a label selector.
    let is_name =
        |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    let name = annotation(object, RELEASE_NAME_ANNOTATION).filter(is_name)?;
    Some((namespace.filter(is_name)?.into(), name.into()))
}

/// Like [`release_of`], but also reads the owners of the object. Fails only in an outage.
async fn find_release(cluster: &Cluster, object: &Value) -> Result<Option<(String, String)>, ClusterError> {
    let mut owner = None::<Value>;
    for _ in 0..MAX_OWNERS {
        let current = owner.as_ref().unwrap_or(object);
        let Some(reference) = controller(current).filter(|_| release_of(current).is_none()) else { break };
        let [version, kind, name] = ["/apiVersion", "/kind", "/name"].map(|field| text(reference, field));
        let reference = ObjectRef::new(version, kind, namespace(object), name);
        owner = match cluster.as_petrel().get(&reference).await {
            Err(error) if error.is_unavailable() => return Err(error),
            read => Some(read.unwrap_or_default()),
        };
    }
    Ok(release_of(owner.as_ref().unwrap_or(object)))
}

/// Returns the secrets of the newest revisions, or `None` if Petrel finds no revision.
async fn read_release(cluster: &Cluster, (namespace, name): &(String, String)) -> Option<ChartSecrets> {
    let history = revisions(cluster, Some(namespace), Some(name)).await.ok().filter(|all| !all.is_empty())?;
    let mut found = ChartSecrets::default();
    for revision in history.iter().take(MAX_REVISIONS) {
        match revision.summary(cluster, secrets_of).await {
            Ok(secrets) => found.known.extend(secrets),
            Err(_) => found.is_incomplete = true,
        }
        if found.known.iter().map(String::len).sum::<usize>() > MAX_BYTES {
            break;
        }
    }
    Some(found)
}

/// Includes the passwords that the chart generates. Only some lines of a file are secret, so a file
/// counts only by the values in it.
fn secrets_of(release: Release) -> Vec<String> {
    let mut secrets = secret_texts(&release);
    secrets.retain(|text| !text.trim_end().contains(['\n', char::REPLACEMENT_CHARACTER]));
    let mut values = SecretValues::of(&release, &Release::default()).named(&release.config);
    mask_with(&mut values, &mut |secret| {
        secrets.push(secret.into());
        String::new()
    });
    secrets
}
