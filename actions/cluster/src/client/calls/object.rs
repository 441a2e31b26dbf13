//! Calls for single objects of any kind, as JSON: get, patch, create, delete, logs.

use super::data::DataConsent;
use super::permit::Permit;
use crate::client::error::{ClusterError, Missing, Result};
use crate::client::kinds::kind::KindLocation;
use crate::client::kinds::{kind, path};
use crate::client::registry::Cluster;
use crate::client::transport::call::ApiCall;
use crate::footprint::AppliedFields;
use http::Method;
use model::{Kind, ObjectRef, PatchKind};
use serde_json::{Value, json};
use std::sync::PoisonError;
use std::time::Duration;
use text::json::items;

/// Timeout for logs, which take longer than other calls.
const LOGS_TAKE: Duration = Duration::from_secs(20);
/// The field manager that identifies Petrel in `managedFields`.
pub const FIELD_MANAGER: &str = "petrel";

/// Whether the API server stores a change or only checks it.
#[derive(Clone, Copy)]
enum WriteMode<'a> {
    Real(&'a Permit),
    DryRun,
}

impl WriteMode<'_> {
    /// Returns whether the call writes. Fails if its permit does not cover the object.
    fn writes(self, object: &ObjectRef) -> Result<bool> {
        match self {
            WriteMode::Real(permit) => permit.check_object(object).map(|()| true),
            WriteMode::DryRun => Ok(false),
        }
    }
}

/// What a run knows about an object that it has changed. Saves calls in [`Cluster::disown_known`].
#[derive(Clone, Debug, Default)]
pub struct KnownObject {
    /// The object at the last read. It may be out of date.
    pub seen: Option<Value>,
    /// True if the last write has stored the pod template as sent, so that no webhook changes it.
    pub keeps_template: bool,
    /// The fields that `apply` owned before the run.
    pub applied: AppliedFields,
}

/// All that the API server says if a JSON patch fails a `test`, or names a missing field.
const PATCH_MISMATCH: &str = "the server rejected our request due to an error in our request";

impl Cluster {
    pub async fn get(&self, object: &ObjectRef) -> Result<Value> {
        let (name, mut is_retry) = (what(object), false);
        loop {
            match self.read(self.path_of(object).await?, &name).await {
                // The cluster no longer serves this API version, but the object can exist in
                // another one. The failed call has removed the old version from the cache.
                Err(ClusterError::NotFound { missing: Missing::Kind, .. }) if !is_retry => is_retry = true,
                result => return result.inspect(|seen| self.remember_read(object, seen)),
            }
        }
    }

    /// Returns an object, or `None` if it does not exist.
    /// Fails if the cluster does not serve its kind.
    pub async fn find(&self, object: &ObjectRef) -> Result<Option<Value>> {
        match self.get(object).await {
            Err(ClusterError::NotFound { missing: Missing::Object, .. }) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Patches an object and returns the new version.
    /// If `object` has a uid, the patch fails for another object with the same name.
    pub async fn patch(
        &self,
        permit: &Permit,
        object: &ObjectRef,
        kind: PatchKind,
        body: &Value,
    ) -> Result<Value> {
        self.patch_in(object, kind, body, WriteMode::Real(permit)).await
    }

    async fn patch_in(
        &self,
        object: &ObjectRef,
        kind: PatchKind,
        body: &Value,
        mode: WriteMode<'_>,
    ) -> Result<Value> {
        let is_add_on = kind::by_kind(&object.api_version, &object.kind).is_some_and(Kind::is_add_on);
        if kind == PatchKind::Strategic && is_add_on {
            let live = Box::pin(self.get(object)).await?;
            let body = crate::footprint::as_merge_patch(body, &live);
            return Box::pin(self.patch_at(object, "", PatchKind::Merge, &body, mode)).await;
        }
        self.patch_at(object, "", kind, body, mode).await
    }

    /// Sends a patch as a dry run, and returns the version that it would create.
    pub async fn try_patch(&self, object: &ObjectRef, kind: PatchKind, body: &Value) -> Result<Value> {
        self.patch_in(object, kind, body, WriteMode::DryRun).await
    }

    /// Sends a merge patch as a dry run. Ignores unknown fields, as Helm does.
    pub async fn try_merge(&self, object: &ObjectRef, body: &Value) -> Result<Value> {
        let path = format!("{}?fieldManager={FIELD_MANAGER}&dryRun=All", self.path_of(object).await?);
        let (method, body) = (Method::PATCH, Some(("application/merge-patch+json", body)));
        self.json(ApiCall { method, body, ..self.reading(path, &what(object)) }).await
    }

    /// Sends the server-side apply of `helm upgrade --force-conflicts` as a dry run.
    pub async fn try_helm_apply(&self, object: &ObjectRef, body: &Value) -> Result<Value> {
        let path = format!("{}?fieldManager=helm&force=true&dryRun=All", self.path_of(object).await?);
        let (method, body) = (Method::PATCH, Some(("application/apply-patch+yaml", body)));
        self.json(ApiCall { method, body, ..self.reading(path, &what(object)) }).await
    }

    /// Patches a subresource of an object, such as `status`, or `resize` of a pod.
    pub async fn patch_subresource(
        &self,
        permit: &Permit,
        object: &ObjectRef,
        name: &str,
        kind: PatchKind,
        body: &Value,
    ) -> Result<Value> {
        if !path::is_dns_label(name) {
            return Err(ClusterError::Invalid { message: format!("'{name}' is not a subresource") });
        }
        self.patch_at(object, &format!("/{name}"), kind, body, WriteMode::Real(permit)).await
    }

    async fn patch_at(
        &self,
        object: &ObjectRef,
        below: &str,
        kind: PatchKind,
        body: &Value,
        mode: WriteMode<'_>,
    ) -> Result<Value> {
        let content_type = match kind {
            PatchKind::Merge => "application/merge-patch+json",
            PatchKind::Strategic => "application/strategic-merge-patch+json",
            // JSON is valid YAML, so the body can be JSON.
            PatchKind::Apply => "application/apply-patch+yaml",
            PatchKind::Json => "application/json-patch+json",
        };
        let mut body = body.clone();
        match (&mut body, kind) {
            (Value::Array(operations), PatchKind::Json) => {
                let test = |uid: &String| json!({"op": "test", "path": "/metadata/uid", "value": uid});
                operations.splice(0..0, object.uid.as_ref().map(test));
            }
            (Value::Object(_), PatchKind::Merge | PatchKind::Strategic | PatchKind::Apply) => {
                if let Some(uid) = &object.uid {
                    body["metadata"]["uid"] = uid.as_str().into();
                }
            }
            _ => {
                return Err(ClusterError::Invalid {
                    message: "the body does not match the type of the patch".into(),
                });
            }
        }
        // Without `force`, the API server refuses to change values that another tool has set.
        // Overwriting is correct, because people have approved these changes.
        let force = if kind == PatchKind::Apply { "&force=true" } else { "" };
        let path = format!("{}{below}{}{force}", self.path_of(object).await?, write_query(mode));
        let (name, writes) = (what(object), mode.writes(object)?);
        let call = ApiCall {
            method: Method::PATCH,
            body: Some((content_type, &body)),
            writes,
            ..self.reading(path, &name)
        };
        match self.json(call).await {
            Err(ClusterError::Invalid { message })
                if kind == PatchKind::Json && message.contains(PATCH_MISMATCH) =>
            {
                let message =
                    format!("{name} lacks a value that the plan expects; somebody may have changed it");
                Err(ClusterError::Invalid { message })
            }
            result => result,
        }
    }

    /// Gives up ownership of the fields that Petrel patched, so that Helm and GitOps tools can
    /// apply the object without a conflict. Fields from a server-side apply stay Petrel's, so that
    /// the next `apply` can remove them. Set `created` if Petrel created the object. Fails with
    /// `Conflict` if the object changes at the same time. Never starts a rollout.
    pub async fn disown(&self, permit: &Permit, object: &ObjectRef, created: bool) -> Result<()> {
        self.disown_known(permit, object, created, &KnownObject::default()).await
    }

    /// Like [`Cluster::disown`]. Reads the object only if `known` is out of date.
    pub async fn disown_known(
        &self,
        permit: &Permit,
        object: &ObjectRef,
        created: bool,
        known: &KnownObject,
    ) -> Result<()> {
        if let Some(seen) = &known.seen {
            match self.write_managers(permit, object, created, seen, known).await {
                Err(ClusterError::Conflict { .. }) => {}
                result => return result,
            }
        }
        self.write_managers(permit, object, created, &self.get(object).await?, known).await
    }

    async fn write_managers(
        &self,
        permit: &Permit,
        object: &ObjectRef,
        created: bool,
        seen: &Value,
        known: &KnownObject,
    ) -> Result<()> {
        let Some(managers) = known.applied.managers_after_run(seen, created) else { return Ok(()) };
        let version = &seen["metadata"]["resourceVersion"];
        let body = json!({"metadata": {"resourceVersion": version, "managedFields": managers}});
        // A webhook can change the pod template at every write, for example with a timestamp.
        if let Some(template) = seen.pointer("/spec/template").filter(|_| !known.keeps_template) {
            let result = self.try_patch(object, PatchKind::Merge, &body).await?;
            if result["spec"]["template"] != *template {
                let message = "a webhook would change the pod template, and so start another rollout".into();
                return Err(ClusterError::Invalid { message });
            }
        }
        self.patch(permit, object, PatchKind::Merge, &body).await.map(drop)
    }

    pub async fn create(&self, permit: &Permit, object: &ObjectRef, body: &Value) -> Result<Value> {
        self.create_in(object, body, WriteMode::Real(permit)).await
    }

    /// Sends a creation as a dry run, and returns the object that it would create.
    pub async fn try_create(&self, object: &ObjectRef, body: &Value) -> Result<Value> {
        self.create_in(object, body, WriteMode::DryRun).await
    }

    async fn create_in(&self, object: &ObjectRef, body: &Value, mode: WriteMode<'_>) -> Result<Value> {
        let served = self.locate_kind(&object.api_version, &object.kind).await?;
        let collection = path::path(&served, object.namespace.as_deref(), None)?;
        // Call `path_of` only to check the name.
        // The request has the name in its body, not in its path.
        self.path_of(object).await?;
        let path = format!("{collection}{}", write_query(mode));
        let (name, writes) = (what(object), mode.writes(object)?);
        let call = ApiCall {
            method: Method::POST,
            body: Some(("application/json", body)),
            writes,
            ..self.reading(path, &name)
        };
        match (self.json(call).await, &object.namespace) {
            // The kind exists and the object is new, so only its namespace can be missing.
            (Err(ClusterError::NotFound { missing: Missing::Object, .. }), Some(namespace)) => {
                Err(ClusterError::NotFound {
                    what: format!("Namespace {namespace}"),
                    missing: Missing::Namespace,
                })
            }
            (created, _) => created,
        }
    }

    /// Deletes an object if it still has the same uid. Refuses objects that hold data.
    pub async fn delete(
        &self,
        permit: &Permit,
        object: &ObjectRef,
        grace_period_seconds: Option<u32>,
    ) -> Result<()> {
        self.delete_with(permit, DataConsent::NONE, object, grace_period_seconds, None).await
    }

    /// Sends a deletion as a dry run.
    pub async fn try_delete(&self, object: &ObjectRef) -> Result<()> {
        self.delete_in(DataConsent::NONE, object, None, None, WriteMode::DryRun).await
    }

    /// Like [`Cluster::delete`], but also deletes the data that `consent` covers. With a `version`,
    /// fails with `Conflict` if the object has another one.
    pub(super) async fn delete_with(
        &self,
        permit: &Permit,
        consent: DataConsent<'_>,
        object: &ObjectRef,
        grace_period_seconds: Option<u32>,
        version: Option<&str>,
    ) -> Result<()> {
        self.delete_in(consent, object, grace_period_seconds, version, WriteMode::Real(permit)).await
    }

    async fn delete_in(
        &self,
        consent: DataConsent<'_>,
        object: &ObjectRef,
        grace_period_seconds: Option<u32>,
        version: Option<&str>,
        mode: WriteMode<'_>,
    ) -> Result<()> {
        let (what, writes) = (what(object), mode.writes(object)?);
        let Some(uid) = &object.uid else {
            return Err(ClusterError::Invalid { message: format!("deleting {what} needs its uid") });
        };
        let mut options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": uid}, "propagationPolicy": "Background"});
        if let Some(seconds) = grace_period_seconds {
            options["gracePeriodSeconds"] = seconds.into();
        }
        if let Some(version) = version {
            options["preconditions"]["resourceVersion"] = version.into();
        }
        let path = self.path_of(object).await?;
        match mode {
            WriteMode::DryRun => options["dryRun"] = json!(["All"]),
            WriteMode::Real(_) => consent.check(&path)?,
        }
        let (method, body) = (Method::DELETE, Some(("application/json", &options)));
        let call = self.reading(path, &what);
        self.call(ApiCall { method, body, writes, ..call }).await.map(drop)
    }

    /// Returns the last `lines` of a container's log, up to `limit_bytes`.
    pub async fn logs(
        &self,
        namespace: &str,
        pod: &str,
        container: Option<&str>,
        previous: bool,
        lines: u32,
        limit_bytes: u32,
    ) -> Result<String> {
        let mut pairs = vec![("tailLines", lines.to_string()), ("limitBytes", limit_bytes.to_string())];
        pairs.extend(container.map(|name| ("container", name.to_string())));
        if previous {
            pairs.push(("previous", "true".into()));
        }
        self.log(namespace, pod, &pairs).await
    }

    /// Like [`Cluster::logs`], with a timestamp before each line.
    pub async fn timed_logs(
        &self,
        namespace: &str,
        pod: &str,
        container: &str,
        previous: bool,
        lines: u32,
        limit_bytes: u32,
    ) -> Result<String> {
        let pairs = [
            ("tailLines", lines.to_string()),
            ("limitBytes", limit_bytes.to_string()),
            ("container", container.to_string()),
            ("previous", previous.to_string()),
            ("timestamps", "true".into()),
        ];
        self.log(namespace, pod, &pairs).await
    }

    /// Returns the recent log of a container, oldest lines first, up to `limit_bytes`.
    pub async fn recent_logs(
        &self,
        namespace: &str,
        pod: &str,
        container: &str,
        previous: bool,
        since: Duration,
        limit_bytes: u32,
    ) -> Result<String> {
        let mut pairs = vec![
            ("sinceSeconds", since.as_secs().max(1).to_string()),
            ("limitBytes", limit_bytes.to_string()),
            ("container", container.to_string()),
        ];
        if previous {
            pairs.push(("previous", "true".into()));
        }
        self.log(namespace, pod, &pairs).await
    }

    async fn log(&self, namespace: &str, pod: &str, pairs: &[(&str, String)]) -> Result<String> {
        let pods = KindLocation { api_version: "v1".into(), plural: "pods".into(), namespaced: true };
        let path = format!("{}/log{}", path::path(&pods, Some(namespace), Some(pod))?, path::query(pairs));
        let (what, timeout) = (format!("Pod {namespace}/{pod}"), self.timeout().max(LOGS_TAKE));
        let call = ApiCall { timeout, returns_object: false, asks_node: true, ..self.reading(path, &what) };
        let text = self.call(call).await?;
        log_from(&text)
    }

    /// Returns the version of the API server, for example `v1.36.1`.
    pub async fn version(&self) -> Result<String> {
        let answer = self.read("/version".into(), "the version").await?;
        Ok(answer["gitVersion"].as_str().unwrap_or("unknown").to_string())
    }

    /// Returns true for a practice cluster, which can simulate faults that a real cluster cannot.
    pub async fn is_practice(&self) -> Result<bool> {
        let answer = self.read("/version".into(), "the version").await?;
        Ok(answer["gitCommit"] == "practice")
    }

    pub async fn path_of(&self, object: &ObjectRef) -> Result<String> {
        let served = self.locate_kind(&object.api_version, &object.kind).await?;
        path::path(&served, object.namespace.as_deref(), Some(&object.name))
    }

    /// Returns the API path of a kind, from the built-in table or by discovery.
    /// If the cluster does not serve this version, returns another version that has the kind.
    pub async fn locate_kind(&self, api_version: &str, name: &str) -> Result<KindLocation> {
        if let Some(known) = kind::by_kind(api_version, name).filter(|known| !known.is_add_on()) {
            let (api_version, plural) = (known.api_version().into(), known.plural().into());
            return Ok(KindLocation { api_version, plural, namespaced: known.is_namespaced() });
        }
        let key = (api_version.to_string(), name.to_string());
        if let Some(found) = self.0.discovered.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
            return Ok(found.clone());
        }
        let found = match (self.discover_kind(api_version, name).await, api_version.split_once('/')) {
            (Err(missing @ ClusterError::NotFound { .. }), Some((group, _))) => {
                let other = self.discover_in_group(group, name).await?.ok_or(missing)?;
                // Ask for the wanted version again, because the kind may have been defined just
                // now.
                match self.discover_kind(api_version, name).await {
                    Err(ClusterError::NotFound { .. }) => other,
                    found => found?,
                }
            }
            (found, _) => found?,
        };
        self.0.discovered.write().unwrap_or_else(PoisonError::into_inner).insert(key, found.clone());
        Ok(found)
    }

    /// Searches all versions of an API group for a kind. The preferred version comes first, but
    /// need not have every kind of the group.
    async fn discover_in_group(&self, group: &str, name: &str) -> Result<Option<KindLocation>> {
        let group = match self.read(format!("/apis/{group}"), group).await {
            Err(ClusterError::NotFound { .. }) => return Ok(None),
            group => group?,
        };
        let preferred = &group["preferredVersion"];
        let mut versions: Vec<&Value> = items(&group["versions"]).collect();
        versions.sort_by_key(|version| *version != preferred);
        for version in versions {
            match self.discover_kind(version["groupVersion"].as_str().unwrap_or_default(), name).await {
                Err(ClusterError::NotFound { .. }) => {}
                found => return found.map(Some),
            }
        }
        Ok(None)
    }

    /// Asks the cluster where it serves a kind in this version.
    async fn discover_kind(&self, api_version: &str, name: &str) -> Result<KindLocation> {
        let what = format!("kind {name} in {api_version}");
        let resources =
            self.read(path::group_path(api_version)?, &what).await.map_err(ClusterError::of_kind)?;
        let all = items(&resources["resources"]);
        let is_it = |resource: &&Value| {
            resource["kind"] == name && resource["name"].as_str().is_some_and(path::is_dns_label)
        };
        let found =
            all.into_iter().find(is_it).ok_or(ClusterError::NotFound { what, missing: Missing::Kind })?;
        Ok(KindLocation {
            api_version: api_version.into(),
            plural: found["name"].as_str().unwrap_or_default().into(),
            namespaced: found["namespaced"] == true,
        })
    }
}

/// If the node has removed a container, the kubelet sends its error as the log, with the status 200.
fn log_from(answer: &[u8]) -> Result<String> {
    let text = String::from_utf8_lossy(answer);
    if text.starts_with("unable to retrieve container logs for ") && text.lines().count() == 1 {
        let message = "the node has already removed this run of the container, and its log".into();
        return Err(ClusterError::Invalid { message });
    }
    Ok(text.into_owned())
}

fn write_query(mode: WriteMode<'_>) -> String {
    let mut pairs = vec![("fieldManager", FIELD_MANAGER.to_string()), ("fieldValidation", "Strict".into())];
    if matches!(mode, WriteMode::DryRun) {
        pairs.push(("dryRun", "All".into()));
    }
    path::query(&pairs)
}

pub(in crate::client) fn what(object: &ObjectRef) -> String {
    match &object.namespace {
        Some(namespace) => format!("{} {namespace}/{}", object.kind, object.name),
        None => format!("{} {}", object.kind, object.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_kubelet_is_no_log() {
        let error = "unable to retrieve container logs for containerd://1f3c";
        assert!(matches!(log_from(error.as_bytes()), Err(ClusterError::Invalid { .. })));
        let log = format!("{error}\ntrying again\n");
        assert_eq!(log_from(log.as_bytes()).unwrap(), log);
    }
}
