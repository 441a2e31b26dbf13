//! Remembers the objects of a release as `helm` found or wrote them. Any other content is somebody
//! else's change, which `helm` would overwrite without asking (G7).

use super::names::UNINSTALLING;
use super::release::{Revision, newest};
use crate::cluster::{Cluster, ClusterError};
use crate::json::items;
use crate::objects::{WORKLOADS, are_unique, merge_key};
use http::Method;
use ledger::ObjectRef;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

/// The kinds that people repair by hand, apart from [`WORKLOADS`]. Controllers routinely rewrite
/// other kinds, such as webhook configurations, and that must not prevent a rollback.
const OTHER_PROTECTED_KINDS: [&str; 8] = [
    "ConfigMap",
    "CronJob",
    "HorizontalPodAutoscaler",
    "Ingress",
    "NetworkPolicy",
    "PodDisruptionBudget",
    "Secret",
    "Service",
];

/// `helm` replaces these maps as a whole, so it also discards an added key.
const ATOMIC_MAPS: [&str; 4] = ["nodeSelector", "podSelector", "selector", "valueFrom"];

/// Returns true if somebody else's change of this object prevents a rollback.
pub fn is_protected(object: &ObjectRef) -> bool {
    let is_custom = object.api_version.contains('.') && !object.api_version.contains(".k8s.io/");
    !is_custom && WORKLOADS.iter().chain(&OTHER_PROTECTED_KINDS).any(|kind| *kind == object.kind)
}

/// The manifests of one object of a release. Each is null if its revision lacks the object.
#[derive(Clone, Default)]
pub struct ObjectManifests {
    /// From the revision that the run creates.
    pub new: Value,
    /// From the revision that the undo restores.
    pub old: Value,
}

impl ObjectManifests {
    /// The old manifest adds the fields that the change has removed.
    pub fn fields_of(&self, live: &Value) -> [Value; 2] {
        [&self.new, &self.old].map(|manifest| chart_fields(manifest, live))
    }
}

/// The protected objects of one call of `helm`.
pub struct ReleaseSnapshots {
    release: ObjectRef,
    /// The revision that `helm` applies or uninstalls.
    revision: u32,
    by_path: BTreeMap<String, ObjectSnapshot>,
    /// True after Petrel has noticed that somebody else changed the release.
    is_taken_over: AtomicBool,
    /// True after Petrel has refused to overwrite a pod template.
    keeps_workload: AtomicBool,
}

pub struct ObjectSnapshot {
    pub object: ObjectRef,
    pub manifests: ObjectManifests,
    /// The content when `helm` started.
    pub first: Option<Value>,
    /// `None` if the object does not exist, or its content is unknown.
    content: Mutex<Option<Value>>,
}

impl ReleaseSnapshots {
    /// Reads the protected objects. Leaves out forbidden objects and kinds that the cluster lacks.
    pub async fn read(
        cluster: &Cluster,
        release: &ObjectRef,
        revision: u32,
        manifests: &BTreeMap<ObjectRef, ObjectManifests>,
    ) -> Result<ReleaseSnapshots, ClusterError> {
        let mut all = BTreeMap::new();
        for (object, manifests) in manifests.iter().filter(|(object, _)| is_protected(object)) {
            let read = async { Ok((cluster.path_of(object).await?, cluster.find(object).await?)) };
            match read.await {
                Ok((path, first)) => {
                    let manifests = manifests.clone();
                    let content = Mutex::new(first.clone());
                    all.insert(path, ObjectSnapshot { object: object.clone(), manifests, first, content });
                }
                Err(ClusterError::NotFound { .. } | ClusterError::Forbidden { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(ReleaseSnapshots {
            release: release.clone(),
            revision,
            by_path: all,
            is_taken_over: false.into(),
            keeps_workload: false.into(),
        })
    }

    pub fn all(&self) -> impl Iterator<Item = &ObjectSnapshot> {
        self.by_path.values()
    }

    /// Returns why `helm` must not write an object: somebody has changed its release or its pod
    /// template. Hooks change other objects on purpose, for example to show a maintenance page.
    pub(super) async fn why_not_writable(
        &self,
        cluster: &Cluster,
        snapshot: &ObjectSnapshot,
    ) -> Result<Option<String>, ClusterError> {
        let ObjectRef { kind, name, .. } = &snapshot.object;
        let why =
            |what: &str| format!("Petrel keeps {kind} {name}, because somebody else has just changed {what}");
        let is_in_progress = |newest: Revision| {
            newest.number == self.revision && (newest.is_pending() || newest.status == UNINSTALLING)
        };
        if !newest(cluster, &self.release).await?.is_some_and(is_in_progress) {
            self.is_taken_over.store(true, Relaxed);
            return Ok(Some(why("the release")));
        }
        let Some(known) = snapshot.last().filter(|_| WORKLOADS.contains(&kind.as_str())) else {
            return Ok(None);
        };
        let fields = |content: &Value| snapshot.manifests.fields_of(content);
        let is_changed =
            cluster.find(&snapshot.object).await?.is_some_and(|now| fields(&now) != fields(&known));
        self.keeps_workload.fetch_or(is_changed, Relaxed);
        Ok(is_changed.then(|| why("it")))
    }

    /// Returns true if an earlier refusal forbids this call. `helm` continues after errors, and
    /// would overwrite somebody's revision, or delete what a kept workload needs.
    pub(super) fn forbids(&self, method: &Method) -> bool {
        self.is_taken_over.load(Relaxed) && method != Method::GET
            || self.keeps_workload.load(Relaxed) && method == Method::DELETE
    }

    /// Returns the snapshot of the object that a call writes. A creation has the name in its body.
    pub(super) fn written_by(&self, path: &str, body: &Value) -> Option<&ObjectSnapshot> {
        let path = path.split('?').next()?;
        self.by_path
            .get(path)
            .or_else(|| self.by_path.get(&format!("{path}/{}", body["metadata"]["name"].as_str()?)))
    }
}

impl ObjectSnapshot {
    /// Returns the content as `helm` last found or wrote it.
    pub fn last(&self) -> Option<Value> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the previous content.
    pub fn replace(&self, content: Option<Value>) -> Option<Value> {
        std::mem::replace(&mut self.content.lock().unwrap_or_else(PoisonError::into_inner), content)
    }
}

/// Returns the values that a protected object has in the fields of a manifest. Leaves out what
/// controllers change: metadata, the fields around a pod template, and placeholders in Secrets.
fn chart_fields(manifest: &Value, live: &Value) -> Value {
    match live["kind"].as_str().unwrap_or_default() {
        "Secret" => {
            let maps = ["data", "stringData"].into_iter().filter_map(|name| manifest[name].as_object());
            let filled =
                maps.flatten().filter(|(_, value)| value.as_str().is_some_and(|text| !text.is_empty()));
            filled.map(|(key, _)| live["data"][key].clone()).collect()
        }
        "ConfigMap" => json!(["data", "binaryData"].map(|name| select(name, manifest, live))),
        kind if WORKLOADS.contains(&kind) => select("template", &manifest["spec"], &live["spec"]),
        _ => select("spec", manifest, live),
    }
}

/// Returns the parts of a field that `helm` would overwrite. The arguments are the field's parents.
fn select(name: &str, manifest: &Value, live: &Value) -> Value {
    let all_fields = |manifest: &Value, live: &Value| -> Value {
        manifest.as_object().into_iter().flatten().map(|(name, _)| select(name, manifest, live)).collect()
    };
    let (Some(manifest), live) = (manifest.get(name), &live[name]) else { return Value::Null };
    match (manifest, merge_key(name)) {
        // An empty `args:` in a template removes all arguments, but others may fill `env:`.
        (Value::Null, Some(_)) => Value::Null,
        (Value::Null, None) if live.is_object() && !ATOMIC_MAPS.contains(&name) => Value::Null,
        (Value::Object(_), _) if !ATOMIC_MAPS.contains(&name) => all_fields(manifest, live),
        (Value::Array(all), Some(key)) if are_unique(all, key) => {
            let find = |item: &Value| items(live).find(|other| other[key] == item[key]);
            all.iter().map(|item| all_fields(item, find(item).unwrap_or(&Value::Null))).collect()
        }
        _ => live.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_differs_only_in_the_fields_that_its_pod_template_names() {
        let workload = |replicas: u32, containers: Value| {
            let template = json!({"spec": {"containers": containers}});
            json!({"kind": "Deployment", "spec": {"replicas": replicas, "template": template}})
        };
        let manifest = workload(1, json!([{"name": "app", "args": ["a"], "env": [], "envFrom": []}]));
        let stored = workload(1, json!([{"name": "app", "args": ["a"]}]));
        for (containers, is_same) in [
            (json!([{"name": "proxy"}, {"name": "app", "args": ["a"], "env": [{"name": "HASH"}]}]), true),
            (json!([{"name": "app", "args": ["a", "b"]}]), false),
            (json!([{"name": "app"}]), false),
            (json!([{"name": "app", "args": ["a"], "envFrom": [{}]}]), false),
        ] {
            let live = workload(5, containers);
            assert_eq!(chart_fields(&manifest, &live) == chart_fields(&manifest, &stored), is_same, "{live}");
        }
    }

    #[test]
    fn a_controller_may_fill_the_empty_keys_of_a_secret() {
        let manifest = json!({"stringData": {"password": "a"}, "data": {"tls.crt": ""}});
        let live = json!({"kind": "Secret", "data": {"password": "Yg==", "tls.crt": "Yw=="}});
        assert_eq!(chart_fields(&manifest, &live), json!(["Yg=="]));
    }

    #[test]
    fn an_added_key_of_a_selector_is_a_change() {
        let service = |selector: Value| json!({"kind": "Service", "spec": {"selector": selector}});
        let (manifest, live) = (service(json!({"app": "web"})), service(json!({"app": "web", "track": "a"})));
        for manifest in [manifest, service(Value::Null)] {
            assert_ne!(chart_fields(&manifest, &live), chart_fields(&manifest, &manifest));
        }
    }
}
