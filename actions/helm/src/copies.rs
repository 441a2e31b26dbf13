//! Hides the secrets of a release in its objects, outside of Helm commands (G12). A chart can copy
//! a value from its Secret into a variable or a ConfigMap, where no name marks it.

use super::names::{RELEASE_NAME_ANNOTATION, RELEASE_NAMESPACE_ANNOTATION};
use super::release::{Release, revisions};
use super::secret_values::SecretValues;
use super::shown::secret_texts;
use cluster::objects::{annotation, controller, namespace, text};
use cluster::{Cluster, ClusterError, Result};
use model::{MIN_COPY_BYTES, ObjectRef};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use text::compute::run_cpu_bound;
use text::mask::{Secrets, free_texts};
use text::secret::HIDDEN;

/// Helm keeps as many revisions by default.
const MAX_REVISIONS: usize = 10;
/// Petrel reads no older revision once it has this many bytes of values.
const MAX_BYTES: usize = 4 << 20;
/// A pod belongs to a ReplicaSet or a Job, and that to the workload.
const MAX_OWNERS: usize = 2;

/// The secrets that a chart may have copied into an object.
pub enum Copies {
    Of(Secrets),
    /// The cluster does not answer, so any free text may be one.
    Unknown,
}

impl Copies {
    /// Reads the release of an object or of its workload. Finds no secrets if there is no release,
    /// or if neither Petrel nor the user of `cluster` may read it.
    pub async fn in_object(cluster: Option<&Cluster>, object: &Value) -> Copies {
        let found = match cluster {
            Some(cluster) => Box::pin(secret_values(cluster, object)).await.ok(),
            None => release_of(object).is_none().then(Vec::new),
        };
        found.map_or(Copies::Unknown, |values| {
            let all = Value::from(values);
            Copies::Of(run_cpu_bound(text::json::length(&all), || Secrets::of([&all])))
        })
    }

    /// Hides the copies in one object, or in an older and a newer version of it.
    pub fn hide<const N: usize>(&self, mut versions: [Value; N]) -> [Value; N] {
        let mut older = BTreeSet::new();
        for version in &mut versions {
            let mut own = BTreeSet::new();
            let mut hidden = |copy: &str| {
                own.insert(copy.to_string());
                if older.is_empty() || older.contains(copy) { HIDDEN } else { "(hidden, changed)" }
                    .to_string()
            };
            free_texts(version, &mut |text| match self {
                Copies::Of(secrets) => *text = secrets.replace(text, &mut hidden),
                Copies::Unknown if text.len() >= MIN_COPY_BYTES => *text = hidden(text),
                Copies::Unknown => {}
            });
            older = own;
        }
        versions
    }
}

/// Returns the namespace and the name of the release that has created an object.
fn release_of(object: &Value) -> Option<(&str, &str)> {
    let namespace = annotation(object, RELEASE_NAMESPACE_ANNOTATION).or(namespace(object));
    // The name becomes a part of a label selector.
    let is_name =
        |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    namespace.filter(is_name).zip(annotation(object, RELEASE_NAME_ANNOTATION).filter(is_name))
}

/// Returns the secrets of the newest revisions, in a form for [`Secrets::of`]. Fails only in an outage.
async fn secret_values(cluster: &Cluster, object: &Value) -> Result<Vec<Value>> {
    let (own, mut owner) = (cluster.as_petrel(), None::<Value>);
    for _ in 0..MAX_OWNERS {
        let current = owner.as_ref().unwrap_or(object);
        let Some(reference) = controller(current).filter(|_| release_of(current).is_none()) else { break };
        let [version, kind, name] = ["/apiVersion", "/kind", "/name"].map(|field| text(reference, field));
        let reference = ObjectRef::new(version, kind, namespace(object), name);
        owner = Some(unless_refused(own.get(&reference).await)?.unwrap_or_default());
    }
    let Some((namespace, name)) = release_of(owner.as_ref().unwrap_or(object)) else { return Ok(Vec::new()) };
    let mut readers = vec![&own];
    if cluster.user().is_some() {
        readers.push(cluster);
    }
    for reader in readers {
        let Some(history) = unless_refused(revisions(reader, Some(namespace), Some(name)).await)? else {
            continue;
        };
        let (mut found, mut bytes) = (Vec::new(), 0);
        for revision in history.iter().take(MAX_REVISIONS) {
            let values = unless_refused(revision.summary(reader, secrets_of).await)?.unwrap_or_default();
            bytes += text::json::length(&values);
            found.push(values);
            if bytes > MAX_BYTES {
                break;
            }
        }
        return Ok(found);
    }
    Ok(Vec::new())
}

/// Includes the passwords that the chart generates. Only some lines of a file are secret, so a file
/// counts only by the values in it.
fn secrets_of(release: Release) -> Value {
    let mut whole = secret_texts(&release);
    whole.retain(|text| !text.trim_end().contains(['\n', char::REPLACEMENT_CHARACTER]));
    json!([SecretValues::of(&release, &Release::default()).named(&release.config), {"passwords": whole}])
}

fn unless_refused<T>(read: Result<T, ClusterError>) -> Result<Option<T>> {
    match read {
        Err(error) if error.is_unavailable() => Err(error),
        read => Ok(read.ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(login: &str, level: &str) -> Value {
        let env = json!([{"name": "LOGIN", "value": login}, {"name": "LEVEL", "value": level}]);
        json!({"apiVersion": "v1", "spec": {"containers": [{"name": "app", "image": "shop/app:1", "env": env}]}})
    }

    #[test]
    fn two_versions_show_only_whether_a_copy_has_changed() {
        let copies = Copies::Of(Secrets::of([&json!({"passwords": ["Zq7rT2mX", "Wy01x9Lm"]})]));
        let old = pod("app/Zq7rT2mX", "verbose");
        let hidden = pod("app/(hidden)", "verbose");
        assert_eq!(copies.hide([old.clone(), old.clone()]), [hidden.clone(), hidden.clone()]);
        let changed = pod("app/(hidden, changed)", "info");
        assert_eq!(copies.hide([old, pod("app/Wy01x9Lm", "info")]), [hidden, changed]);
    }

    #[test]
    fn without_the_release_every_long_text_is_hidden() {
        assert_eq!(Copies::Unknown.hide([pod("Zq7rT2mX", "info")]), [pod(HIDDEN, "info")]);
    }
}
