//! Reads Helm releases from the cluster. Helm stores each revision in a Secret.

use super::names::SUPERSEDED;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster::objects::{label, text};
use cluster::{Cluster, ClusterError, Result, memory_of};
use flate2::read::GzDecoder;
use jiff::Timestamp;
use model::{Kind, ObjectRef};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::Read;
use text::compute::run_cpu_bound;
use text::json;
use text::yaml::{MAX_ALIASED, MAX_ANCHORED, MAX_NODES, expanded_size, parse_problem, without_lists};

/// Maximum size of an uncompressed release in bytes.
const MAX_RELEASE_BYTES: u64 = 32 << 20;
/// Maximum memory for a parsed release without its strings, in bytes.
pub(super) const MAX_RELEASE_MEMORY: usize = 16 << 20;
/// Maximum memory for the values that people have set, with their strings.
/// Planning makes several copies of them.
const MAX_VALUES_MEMORY: usize = 8 << 20;
/// Maximum memory for those values and the chart's defaults together. Helm adds a copy of `global`
/// to the defaults of each subchart.
const MAX_WITH_DEFAULTS: usize = 16 << 20;
const MAX_HOOKS: usize = 1_000;
/// Maximum total size of the texts in a manifest, including the copies that aliases make.
const MAX_TEXT_BYTES: usize = 16 << 20;
/// Maximum memory for the parsed objects of a manifest, in bytes.
const MAX_MANIFEST_MEMORY: usize = 40 << 20;
/// Maximum number of objects in the manifest of a release.
const MAX_DOCUMENTS: usize = 10_000;
/// Maximum number of revisions in a list. Helm keeps ten of each release.
const MAX_REVISIONS: u32 = 10_000;
/// The chart annotation that identifies the step which has applied the chart.
pub(super) const STEP: &str = "petrel.dev/step";
/// The default deletion policy of hooks. `helm` deletes the old object before it creates a new one.
pub const REPLACES: &str = "before-hook-creation";

/// An entry in the history of a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    pub namespace: String,
    pub release: String,
    pub number: u32,
    /// The status in Helm: `deployed`, `superseded`, `failed`, `pending-upgrade` or others.
    pub status: String,
    pub at: Option<Timestamp>,
    /// The uid of the revision's Secret.
    pub uid: String,
}

/// The content of a revision. `helm --dry-run` prints the same format.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Release {
    pub name: String,
    pub namespace: String,
    /// The number of the revision.
    pub version: u32,
    pub info: Info,
    pub chart: ChartInfo,
    /// The values that people have set.
    pub config: Value,
    pub manifest: String,
    pub hooks: Vec<Hook>,
    /// `ssa` if Helm changes the objects with server-side apply.
    pub apply_method: String,
    /// The CustomResourceDefinitions that an installation creates first. Helm does not store them.
    #[serde(skip)]
    pub definitions: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Info {
    pub status: String,
    pub description: String,
    pub notes: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ChartInfo {
    /// The content of `Chart.yaml`.
    pub metadata: Value,
    /// The content of `values.yaml`.
    pub values: Value,
    /// The content of `values.schema.json`, in base64.
    pub schema: Option<String>,
}

/// Objects that `helm` creates before or after a command.
/// `helm` does not compare them with the objects in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hook {
    pub manifest: String,
    /// When `helm` creates the objects: `pre-upgrade` or others.
    pub events: Vec<String>,
    /// When `helm` deletes the objects: `hook-succeeded` or others.
    pub delete_policies: Vec<String>,
    /// When `helm` prints the logs of the hook's pods.
    pub output_log_policies: Vec<String>,
    /// `helm` runs hooks in the order of their weights, and then of their names.
    pub weight: i64,
    pub name: String,
    pub kind: String,
}

impl Hook {
    /// Returns everything that decides how `helm` runs the hook, apart from its manifest.
    pub(super) fn settings(&self) -> Value {
        let Hook { manifest: _, events, delete_policies, output_log_policies, weight, name, kind } = self;
        // `helm` stores the default policy when it runs a hook.
        let deletion = if delete_policies.is_empty() { json!([REPLACES]) } else { json!(delete_policies) };
        json!([events, deletion, output_log_policies, weight, name, kind])
    }
}

/// Returns the revisions of one or all releases, the newest first, without their content.
pub async fn revisions(
    cluster: &Cluster,
    namespace: Option<&str>,
    release: Option<&str>,
) -> Result<Vec<Revision>> {
    Ok(newest_first(&list_secrets(cluster, namespace, release).await?))
}

/// Returns the metadata of the Secrets in which Helm stores one or all releases.
pub(super) async fn list_secrets(
    cluster: &Cluster,
    namespace: Option<&str>,
    release: Option<&str>,
) -> Result<Vec<Value>> {
    let release = release.map(|name| format!(",name={name}")).unwrap_or_default();
    cluster
        .list_metadata("v1", "Secret", namespace, &format!("owner=helm{release}"), MAX_REVISIONS)
        .await
        .map_err(|error| explain_missing_right(error, namespace, cluster.user().is_some()))
}

pub(super) fn newest_first(secrets: &[Value]) -> Vec<Revision> {
    let mut all: Vec<Revision> = secrets.iter().filter_map(Revision::of).collect();
    all.sort_by(|a, b| (&a.namespace, &a.release, b.number).cmp(&(&b.namespace, &b.release, a.number)));
    all
}

/// Replaces the cluster's refusal to list Secrets with a text that says what to do.
fn explain_missing_right(error: ClusterError, namespace: Option<&str>, impersonates: bool) -> ClusterError {
    if !matches!(&error, ClusterError::Forbidden { message } if message.starts_with("secrets is forbidden")) {
        return error;
    }
    let (who, advice) = match impersonates {
        true => ("Your Kubernetes user", "Ask the cluster's administrators for this right."),
        false => {
            ("Petrel", "Its default role does not include this right. docs/use/HELM.md says how to give it.")
        }
    };
    let (place, narrower) = match namespace {
        Some(namespace) => (format!("the namespace {namespace}"), ""),
        None => ("all namespaces".to_string(), " To list only one namespace, use `releases -n NAMESPACE`."),
    };
    let message =
        format!("{who} may not list Secrets in {place}, where Helm keeps its releases. {advice}{narrower}");
    ClusterError::Forbidden { message }
}

pub async fn newest(cluster: &Cluster, release: &ObjectRef) -> Result<Option<Revision>> {
    let all = revisions(cluster, release.namespace.as_deref(), Some(&release.name)).await?;
    Ok(all.into_iter().next())
}

impl Revision {
    /// Returns `None` if the Secret lacks the labels of a revision.
    pub(super) fn of(secret: &Value) -> Option<Revision> {
        let label = |name: &str| label(secret, name);
        Some(Revision {
            namespace: text(secret, "/metadata/namespace"),
            release: label("name")?.into(),
            number: label("version")?.parse().ok()?,
            status: label("status")?.into(),
            uid: text(secret, "/metadata/uid"),
            // Do not use the label `modifiedAt`, which Helm 4 copies from the previous revision.
            at: text(secret, "/metadata/creationTimestamp").parse().ok(),
        })
    }

    pub async fn read(&self, cluster: &Cluster) -> Result<Release> {
        decode(&self.secret(cluster).await?).map_err(|why| self.unreadable(&why))
    }

    /// Reads the content and returns the result of `summarize`. Decompresses the release inside
    /// `run_cpu_bound`, so that waiting callers hold only the compressed data.
    pub async fn summary<T>(&self, cluster: &Cluster, summarize: impl FnOnce(Release) -> T) -> Result<T> {
        let secret = self.secret(cluster).await?;
        run_cpu_bound(MAX_RELEASE_BYTES as usize, || decode(&secret).map(summarize))
            .map_err(|why| self.unreadable(&why))
    }

    pub(super) async fn secret(&self, cluster: &Cluster) -> Result<Value> {
        let name = secret_name(&self.release, self.number);
        cluster.get(&Kind::Secret.object(Some(&self.namespace), name)).await
    }

    pub(super) fn unreadable(&self, why: &str) -> ClusterError {
        let Revision { number, release, .. } = self;
        let advice = match self.status == SUPERSEDED {
            true => "delete the Secret of this old revision if nobody needs it",
            false => "use plain Helm",
        };
        let message = format!("cannot read revision {number} of release {release}: {why}; {advice}");
        ClusterError::Unreadable { message }
    }

    /// Returns true if two revisions belong to the same release.
    pub fn is_same_release(&self, other: &Revision) -> bool {
        (&self.namespace, &self.release) == (&other.namespace, &other.release)
    }

    /// Returns true if a change of the release is in progress or was interrupted.
    pub fn is_pending(&self) -> bool {
        self.status.starts_with("pending")
    }
}

pub(super) fn secret_name(release: &str, number: u32) -> String {
    format!("sh.helm.release.v1.{release}.v{number}")
}

/// Decodes a release from a Secret. The error says what is wrong, and quotes nothing.
pub(super) fn decode(secret: &Value) -> std::result::Result<Release, String> {
    let text = unpack(secret).ok_or("it is damaged")?;
    run_cpu_bound(text.len(), || {
        let release = Release::parse(&text)?;
        match has_plain_names(&text) {
            Some(true) => Ok(release),
            _ => Err("it has unusual field names".into()),
        }
    })
}

/// Returns the JSON of a release. Both Helm and Kubernetes encode the data in base64.
pub(super) fn unpack(secret: &Value) -> Option<Vec<u8>> {
    let inner = BASE64_STANDARD.decode(secret["data"]["release"].as_str()?).ok()?;
    let packed = BASE64_STANDARD.decode(inner).ok()?;
    let mut text = Vec::new();
    GzDecoder::new(packed.as_slice()).take(MAX_RELEASE_BYTES).read_to_end(&mut text).ok()?;
    Some(text)
}

/// Returns false if a field name has other letters than `a` to `z`. Helm ignores the case, so it
/// would also read a second manifest from `Manifest`, and a second status from `ſtatus`.
fn has_plain_names(text: &[u8]) -> Option<bool> {
    let names = serde_json::from_slice::<FieldNames>(text).ok()?;
    let InnerNames { info, hooks } = serde_json::from_slice(text).ok()?;
    let is_plain = |name: &String| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    Some(hooks.iter().chain([&names, &info]).flat_map(FieldNames::keys).all(is_plain))
}

type FieldNames = BTreeMap<String, IgnoredAny>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct InnerNames {
    info: FieldNames,
    hooks: Vec<FieldNames>,
}

impl Release {
    /// Parses the JSON of a release. Fails if the release would need too much memory or time.
    pub(super) fn parse(text: &[u8]) -> std::result::Result<Release, String> {
        // The parser's error can quote a secret.
        let release = json::read_within::<Release>(text, MAX_RELEASE_MEMORY);
        let release = release.map_err(|_| "it is damaged or too large")?;
        let values = memory_of(&release.config) + memory_of(&release.chart.metadata);
        if values > MAX_VALUES_MEMORY {
            return Err(format!("its values need more than {} MiB of memory", MAX_VALUES_MEMORY >> 20));
        }
        if values + memory_of(&release.chart.values) > MAX_WITH_DEFAULTS {
            return Err(format!("its defaults need more than {} MiB of memory", MAX_WITH_DEFAULTS >> 20));
        }
        if release.hooks.len() > MAX_HOOKS {
            return Err(format!("it has more than {MAX_HOOKS} hooks"));
        }
        Ok(release)
    }

    /// Returns the name and version of the chart: `checkout-1.4.0`.
    pub fn chart_name(&self) -> String {
        let field = |name: &str| self.chart.metadata[name].as_str().unwrap_or("?");
        format!("{}-{}", field("name"), field("version"))
    }

    /// Returns the size of the manifests, hooks and values in bytes.
    pub fn size_in_bytes(&self) -> usize {
        let hooks: usize = self.hooks.iter().map(|hook| hook.manifest.len()).sum();
        self.manifest.len() + self.definitions.len() + hooks + json::length(&self.config)
    }

    pub fn is_server_side(&self) -> bool {
        self.apply_method == "ssa"
    }

    /// Returns a hash of what `helm` applies or deletes because of this revision.
    /// Ignores what Helm itself changes later, such as the status.
    pub fn digest(&self) -> String {
        let hooks: Vec<Value> =
            self.hooks.iter().map(|hook| json!([hook.manifest, hook.settings()])).collect();
        hex::encode(Sha256::digest(json!([self.manifest, hooks]).to_string()))
    }

    /// Returns true if `helm rollback` created this revision, even if it failed.
    pub fn is_rollback(&self) -> bool {
        self.info.description.starts_with("Rollback ")
    }

    /// Returns true if the step with this `key` created this revision. A rollback stores no key, so
    /// Petrel recognises it by the revision's description.
    pub fn is_result_of(&self, command: &[String], key: &str) -> bool {
        match command {
            [command, to, ..] if command == "rollback" => {
                let is_failed = self.info.description.starts_with("Rollback \"");
                is_failed || self.info.description == format!("Rollback to {to}")
            }
            _ => self.chart.metadata["annotations"][STEP] == key,
        }
    }
}

/// Returns the objects in a manifest. Objects without a namespace get that of the release.
pub async fn objects(
    cluster: &Cluster,
    release_namespace: &str,
    manifest: &str,
) -> Result<Vec<(ObjectRef, Value)>> {
    let mut objects = Vec::new();
    for (object, document) in parse_objects(manifest)? {
        objects.push((with_namespace(cluster, release_namespace, object).await?, document));
    }
    Ok(objects)
}

/// Returns the objects in a manifest, with the namespaces that the manifest gives them.
pub fn parse_objects(manifest: &str) -> Result<Vec<(ObjectRef, Value)>> {
    let options = serde_saphyr::options! {
        // Accept duplicate keys like Helm, because charts often set a label twice.
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        budget: serde_saphyr::budget! {
            max_documents: MAX_DOCUMENTS,
            max_total_scalar_bytes: MAX_TEXT_BYTES,
            max_nodes: MAX_NODES,
            max_recorded_anchor_events: MAX_ANCHORED,
            max_recorded_anchor_bytes: MAX_TEXT_BYTES,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_ALIASED },
    };
    let read = || serde_saphyr::from_multiple_with_options(manifest, options);
    let documents: Vec<Value> = run_cpu_bound(expanded_size(manifest), read).map_err(|error| {
        ClusterError::Invalid { message: format!("the manifest of the release {}", parse_problem(&error)) }
    })?;
    if documents.iter().map(memory_of).sum::<usize>() > MAX_MANIFEST_MEMORY {
        let message = "the manifest of the release has too many fields; use plain Helm".into();
        return Err(ClusterError::Invalid { message });
    }
    let with_name = |document: Value| {
        let object = ObjectRef {
            api_version: text(&document, "/apiVersion"),
            kind: text(&document, "/kind"),
            namespace: Some(text(&document, "/metadata/namespace")).filter(|namespace| !namespace.is_empty()),
            name: text(&document, "/metadata/name"),
            uid: None,
        };
        (object, document)
    };
    let documents = without_lists(documents).into_iter();
    Ok(documents.filter(|document| document["kind"].is_string()).map(with_name).collect())
}

/// Gives an object from [`parse_objects`] the namespace that it has in the cluster.
pub(super) async fn with_namespace(
    cluster: &Cluster,
    release_namespace: &str,
    mut object: ObjectRef,
) -> Result<ObjectRef> {
    let namespaced = match cluster.kind_in(&object.api_version, &object.kind).await {
        Ok(served) => served.namespaced,
        // Assume that an unknown kind is namespaced. The release itself may define the kind.
        Err(ClusterError::NotFound { .. }) => true,
        Err(error) => return Err(error),
    };
    let own = object.namespace.take();
    object.namespace = namespaced.then(|| own.unwrap_or_else(|| release_namespace.into()));
    Ok(object)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use flate2::{Compression, write::GzEncoder};
    use std::io::Write;

    /// Returns the Secret in which Helm stores a revision with this content.
    pub fn secret(text: &str) -> Value {
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        packed.write_all(text.as_bytes()).unwrap();
        let release = BASE64_STANDARD.encode(BASE64_STANDARD.encode(packed.finish().unwrap()));
        json!({"data": {"release": release}})
    }

    #[test]
    fn a_release_can_have_thousands_of_objects() {
        let manifest = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}\n".repeat(3_000);
        assert_eq!(parse_objects(&manifest).unwrap().len(), 3_000);
    }

    #[test]
    fn a_revision_has_the_time_of_its_own_secret() {
        let labels = json!({"name": "web", "version": "2", "status": "deployed", "modifiedAt": "1"});
        let at = "2027-01-03T03:54:43Z";
        let revision = Revision::of(&json!({"metadata": {"labels": labels, "creationTimestamp": at}}));
        assert_eq!(revision.unwrap().at, at.parse().ok());
    }

    #[test]
    fn a_revision_that_would_need_too_much_memory_is_refused() {
        let maps = |count: usize| Value::from(vec![json!({"a": 0}); count]);
        for (release, is_accepted) in [
            (json!({"config": maps(10_000), "hooks": vec![json!({}); MAX_HOOKS]}), true),
            (json!({"chart": {"files": maps(30_000)}}), false),
            (json!({"config": maps(15_000)}), false),
            (json!({"config": maps(2_000), "chart": {"values": maps(15_000)}}), true),
            (json!({"chart": {"values": "a".repeat(17 << 20)}}), false),
            (json!({"hooks": vec![json!({}); MAX_HOOKS + 1]}), false),
        ] {
            assert_eq!(decode(&secret(&release.to_string())).is_ok(), is_accepted);
        }
    }

    #[test]
    fn a_missing_right_for_secrets_says_what_to_do() {
        let said = |message: &str, namespace: Option<&str>, impersonates: bool| {
            let error = ClusterError::Forbidden { message: message.into() };
            explain_missing_right(error, namespace, impersonates).to_string()
        };
        let refusal = "secrets is forbidden: User \"petrel\" cannot list resource \"secrets\"";
        let all = said(refusal, None, false);
        assert!(all.contains("docs/use/HELM.md") && all.contains("`releases -n NAMESPACE`"), "{all}");
        let own = said(refusal, Some("shop"), true);
        assert!(own.contains("Your Kubernetes user may not list Secrets in the namespace shop"), "{own}");
        assert!(said("the credentials are wrong", None, false).ends_with("the credentials are wrong"));
    }

    #[test]
    fn a_release_that_helm_would_read_in_another_way_is_refused() {
        let read = |text: &str| decode(&secret(text));
        assert_eq!(read(r#"{"manifest": "a", "apply_method": "ssa"}"#).unwrap().manifest, "a");
        for text in [
            r#"{"manifest": "a", "Manifest": "b"}"#,
            r#"{"manifest": "a", "manifest": "b"}"#,
            r#"{"info": {"status": "failed", "ſtatus": "deployed"}}"#,
            r#"{"hooks": [{"manifest": "a", "MANIFEST": "b"}]}"#,
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
