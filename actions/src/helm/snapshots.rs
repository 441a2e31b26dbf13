//! Remembers the objects of a release as `helm` found or wrote them. Any other content is somebody
//! else's change, which `helm` would overwrite without asking (G7).

use crate::cluster::{Cluster, ClusterError};
use crate::json::items;
use crate::objects::WORKLOADS;
use ledger::ObjectRef;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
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

/// `helm` replaces these fields as a whole, so it also discards an added key or a first item.
const ATOMIC_FIELDS: [&str; 8] =
    ["args", "command", "egress", "envFrom", "ingress", "nodeSelector", "podSelector", "tolerations"];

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

/// The protected objects of one call of `helm`, by API path.
pub struct ReleaseSnapshots(BTreeMap<String, ObjectSnapshot>);

pub(super) struct ObjectSnapshot {
    object: ObjectRef,
    /// The manifests that were stored when `helm` started.
    manifests: ObjectManifests,
    /// The content when `helm` started.
    first: Option<Value>,
    /// `None` if the object does not exist, or its content is unknown.
    content: Mutex<Option<Value>>,
}

impl ReleaseSnapshots {
    /// Reads the protected objects. Leaves out forbidden objects and kinds that the cluster lacks.
    pub async fn read(
        cluster: &Cluster,
        objects: &[ObjectRef],
        manifests: &BTreeMap<ObjectRef, ObjectManifests>,
    ) -> Result<ReleaseSnapshots, ClusterError> {
        let mut all = BTreeMap::new();
        for object in objects.iter().filter(|object| is_protected(object)) {
            let read = async { Ok((cluster.path_of(object).await?, cluster.find(object).await?)) };
            match read.await {
                Ok((path, first)) => {
                    let own = manifests.iter().find(|(other, _)| other.is_same(object));
                    let manifests = own.map(|(_, own)| own.clone()).unwrap_or_default();
                    let content = Mutex::new(first.clone());
                    all.insert(path, ObjectSnapshot { object: object.clone(), manifests, first, content });
                }
                Err(ClusterError::NotFound { .. } | ClusterError::Forbidden { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(ReleaseSnapshots(all))
    }

    /// Returns the objects whose content is known, each with its first and its last content.
    pub fn known(&self) -> impl Iterator<Item = (&ObjectRef, Option<&Value>, Value)> {
        self.0
            .values()
            .filter_map(|snapshot| Some((&snapshot.object, snapshot.first.as_ref(), snapshot.get()?)))
    }

    /// Returns the snapshot of the object that a call writes. A creation has the name in its body.
    pub(super) fn written_by(&self, path: &str, body: &Value) -> Option<&ObjectSnapshot> {
        let path = path.split('?').next()?;
        self.0.get(path).or_else(|| self.0.get(&format!("{path}/{}", body["metadata"]["name"].as_str()?)))
    }
}

impl ObjectSnapshot {
    fn get(&self) -> Option<Value> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the previous content.
    pub fn replace(&self, content: Option<Value>) -> Option<Value> {
        std::mem::replace(&mut self.content.lock().unwrap_or_else(PoisonError::into_inner), content)
    }

    /// Returns why `helm` must not send `body`: a pod template has changed since the snapshot. Ignores
    /// other objects, because hooks change them on purpose, for example to show a maintenance page.
    pub async fn why_not_writable(
        &self,
        cluster: &Cluster,
        body: &Value,
    ) -> Result<Option<String>, ClusterError> {
        let ObjectRef { kind, name, .. } = &self.object;
        let Some(known) = self.get().filter(|_| WORKLOADS.contains(&kind.as_str())) else { return Ok(None) };
        let fields = |content: &Value| (chart_fields(body, content), self.manifests.fields_of(content));
        let is_changed = cluster.find(&self.object).await?.is_some_and(|now| fields(&now) != fields(&known));
        Ok(is_changed
            .then(|| format!("Petrel keeps {kind} {name}, because somebody else has just changed it")))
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
        "ConfigMap" => json!(["data", "binaryData"].map(|name| select(&manifest[name], &live[name]))),
        kind if WORKLOADS.contains(&kind) => select(&manifest["spec"]["template"], &live["spec"]["template"]),
        _ => select(&manifest["spec"], &live["spec"]),
    }
}

/// Returns the parts of `live` that `manifest` names. Matches list items by name, if possible.
fn select(manifest: &Value, live: &Value) -> Value {
    match manifest {
        Value::Null => Value::Null,
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| match ATOMIC_FIELDS.contains(&name.as_str()) {
                true => live[name].clone(),
                false => select(field, &live[name]),
            })
            .collect(),
        Value::Array(all) if have_unique_names(all) => {
            let find = |item: &Value| items(live).find(|other| other["name"] == item["name"]);
            all.iter().map(|item| select(item, find(item).unwrap_or(&Value::Null))).collect()
        }
        _ => live.clone(),
    }
}

fn have_unique_names(list: &[Value]) -> bool {
    list.iter().filter_map(|item| item["name"].as_str()).collect::<BTreeSet<_>>().len() == list.len()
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
}
