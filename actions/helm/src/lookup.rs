//! Decides which objects a chart reads with the template function `lookup` (G12, G13).
//!
//! `helm` itself also reads each object that a chart adds. The API calls look the same.

use cluster::objects::text;
use cluster::{Cluster, ClusterError, DataConsent, refusal};
use http::header::ACCEPT;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt, Limited};
use model::ObjectRef;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use text::json;
use text::mask::mask_with;

/// Maximum size of one object or list in bytes.
const LARGEST_RESPONSE: usize = 16 << 20;
/// The text that replaces each secret. It is also valid base64, as the data of a Secret must be.
const PLACEHOLDER: &str = "aGlkZGVu";

/// Returns a copy of an object or of values in which each secret is a placeholder.
pub fn with_placeholders(value: &Value) -> Value {
    let mut value = value.clone();
    // Masking needs the kind of each item, which the API server leaves out in a list.
    if value["kind"] == "SecretList" {
        let items = value.get_mut("items").and_then(Value::as_array_mut).into_iter().flatten();
        for fields in items.filter_map(Value::as_object_mut) {
            fields.insert("kind".into(), "Secret".into());
        }
    }
    mask_with(&mut value, &mut |_| PLACEHOLDER.into());
    value
}

/// What a chart gets if it looks up an object that exists and that its requester may read.
#[derive(Clone, Copy, PartialEq)]
pub enum LookupResult<'a> {
    /// No object. The source of the chart does not allow `lookup`.
    Nothing,
    /// No object, and the whole rendering fails with this message.
    Refusal(&'a str),
    WithPlaceholders,
    Object,
}

/// Checks that the requester may read a namespace, or objects without a namespace (`None`).
pub type ReadCheck<'a> = &'a (dyn Fn(Option<&str>) -> Result<(), String> + Sync);

/// Answers the reads of one rendering, and records them.
pub struct Lookups<'a> {
    release: &'a ObjectRef,
    result: LookupResult<'a>,
    may_read: ReadCheck<'a>,
    record: Mutex<LookupRecord>,
}

#[derive(Default)]
pub struct LookupRecord {
    /// How many reads got "not found" without reaching the cluster.
    pub hidden: usize,
    /// True if the chart got an object.
    pub has_found: bool,
    /// Why Petrel has refused the first read that it has refused.
    pub refusal: Option<String>,
    /// The version of each Secret and ConfigMap that was read, by its API path.
    pub versions: BTreeMap<String, String>,
}

/// The place that an API path leads to.
#[derive(Debug, PartialEq)]
enum Place<'a> {
    /// An object or a list inside this namespace.
    Inside(&'a str),
    /// One object without a namespace. Contains its name if it is a Namespace.
    Outside(Option<&'a str>),
    /// A list that can contain objects of all namespaces, or an unknown path.
    Anywhere,
}

impl<'a> Lookups<'a> {
    pub fn new(release: &'a ObjectRef, result: LookupResult<'a>, may_read: ReadCheck<'a>) -> Self {
        Lookups { release, result, may_read, record: Mutex::default() }
    }

    pub fn record(&self) -> MutexGuard<'_, LookupRecord> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn namespace(&self) -> &str {
        self.release.namespace.as_deref().unwrap_or_default()
    }

    /// Returns true if a call lists the revisions of the release.
    /// Only `helm` itself makes this call, never a template of the chart.
    pub(super) fn is_history(&self, path: &str) -> bool {
        let (namespace, name) = (self.namespace(), &self.release.name);
        let list =
            format!("/api/v1/namespaces/{namespace}/secrets?labelSelector=name%3D{name}%2Cowner%3Dhelm");
        // Also accept the filter `status=deployed`, which `helm` uses after a failed upgrade.
        matches!(path.strip_prefix(&list), Some("" | "%2Cstatus%3Ddeployed"))
    }

    /// Returns the JSON that `helm` gets for an API path, or the status of an error.
    pub(super) async fn answer(&self, cluster: &Cluster, path: &str) -> Result<Vec<u8>, StatusCode> {
        let is_allowed = match place_of(path) {
            _ if self.result == LookupResult::Nothing => return Err(self.hide()),
            // Do not refuse this, because the chart may create an object there.
            Place::Inside(namespace) if namespace != self.namespace() => return Err(self.hide()),
            Place::Inside(namespace) => (self.may_read)(Some(namespace)),
            Place::Outside(namespace) => (self.may_read)(namespace),
            Place::Anywhere => Err("`lookup` can list objects only in the namespace of the release".into()),
        };
        is_allowed.map_err(|why| self.refuse(why))?;
        let (bytes, object) = read(cluster, path).await.map_err(|error| self.refuse(error.to_string()))?;
        if matches!(segments(path)[..], ["api", _, "namespaces", _, "secrets" | "configmaps", ..]) {
            self.record().versions.entry(path.into()).or_insert_with(|| version_of(&object));
        }
        if object.is_null() {
            return Err(StatusCode::NOT_FOUND);
        }
        if let LookupResult::Refusal(why) = self.result {
            return Err(self.refuse(why.into()));
        }
        self.record().has_found = true;
        Ok(match self.result {
            LookupResult::Object => bytes,
            _ => with_placeholders(&object).to_string().into_bytes(),
        })
    }

    fn hide(&self) -> StatusCode {
        self.record().hidden += 1;
        StatusCode::NOT_FOUND
    }

    fn refuse(&self, why: String) -> StatusCode {
        self.record().refusal.get_or_insert(why);
        StatusCode::FORBIDDEN
    }
}

/// Returns an object that has changed since the rendering of an approved chart: `secrets/db`.
/// The manifests could otherwise bring back a password that somebody has replaced (G3).
pub async fn changed_since_lookup(cluster: &Cluster, chart: &Value) -> Result<Option<String>, ClusterError> {
    for (path, version) in chart["lookups"].as_object().into_iter().flatten() {
        if *version != version_of(&read(cluster, path).await?.1) {
            return Ok(Some(segments(path).into_iter().skip(4).collect::<Vec<_>>().join("/")));
        }
    }
    Ok(None)
}

/// Returns an object or a list, both as text and parsed. A missing object is null.
async fn read(cluster: &Cluster, path: &str) -> Result<(Vec<u8>, Value), ClusterError> {
    let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("application/json"))]);
    let (parts, body) =
        cluster.forward(None, DataConsent::NONE, Method::GET, path, &headers, Vec::new()).await?.into_parts();
    if parts.status == StatusCode::NOT_FOUND {
        return Ok((Vec::new(), Value::Null));
    }
    let unreadable = || ClusterError::Unreadable {
        message: format!("the chart reads {path}, but the answer is too large or damaged"),
    };
    let bytes = Limited::new(body, LARGEST_RESPONSE).collect().await.map_err(|_| unreadable())?.to_bytes();
    if !parts.status.is_success() {
        return Err(refusal(cluster.name(), path, &Value::Null, parts.status.as_u16(), &bytes, false));
    }
    Ok((bytes.to_vec(), json::read(&bytes).map_err(|_| unreadable())?))
}

/// Returns the resource versions of an object, or of all objects in a list.
fn version_of(object: &Value) -> String {
    match object.get("items") {
        Some(all) => json::items(all).map(version_of).collect::<Vec<_>>().join(","),
        None => text(object, "/metadata/resourceVersion"),
    }
}

fn segments(path: &str) -> Vec<&str> {
    path.split('?').next().unwrap_or_default().trim_start_matches('/').split('/').collect()
}

fn place_of(path: &str) -> Place<'_> {
    let all = segments(path);
    if all.iter().any(|segment| ["", ".", ".."].contains(segment)) {
        return Place::Anywhere;
    }
    match all[..] {
        ["api", _, "namespaces", name] => Place::Outside(Some(name)),
        ["api", _, ref rest @ ..] | ["apis", _, _, ref rest @ ..] => match *rest {
            ["namespaces", namespace, _] | ["namespaces", namespace, _, _] => Place::Inside(namespace),
            [_, _] => Place::Outside(None),
            _ => Place::Anywhere,
        },
        _ => Place::Anywhere,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_paths_of_one_namespace_or_one_object_have_a_place() {
        assert_eq!(place_of("/apis/apps/v1/namespaces/shop/deployments?limit=5"), Place::Inside("shop"));
        assert_eq!(place_of("/api/v1/namespaces/vault"), Place::Outside(Some("vault")));
        assert_eq!(place_of("/apis/storage.k8s.io/v1/storageclasses/fast"), Place::Outside(None));
        for rest in ["secrets", "secrets/", "namespaces", "namespaces/shop/../secrets", "nodes/a/proxy"] {
            assert_eq!(place_of(&format!("/api/v1/{rest}")), Place::Anywhere, "{rest}");
        }
    }

    #[test]
    fn placeholders_replace_the_data_in_a_list_of_secrets() {
        let list = json!({"kind": "SecretList", "items": [{"data": {"a": "c3dvcmRmaXNo"}}]});
        assert_eq!(with_placeholders(&list)["items"][0]["data"]["a"], PLACEHOLDER);
    }
}
