//! Reads the objects of a watch. Their authors control some fields that the API server hardly
//! checks. One odd value must neither fail a whole list, nor reach an index of the database.

use super::pruned::Kept;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use kube::core::{ApiResource, DynamicObject, DynamicResourceScope, ObjectMeta};
use kube::runtime::watcher::{Config, Event, Result, watcher};
use kube::{Api, Client, Resource};
use serde::de::{DeserializeSeed, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::borrow::Cow;

/// The usual limit of Kubernetes for names, in bytes. The inventory omits objects with longer ones.
pub(super) const LONGEST_NAME: usize = 253;

/// What the inventory and the search for problems read of a pod. That is the smaller part of it.
const POD: Kept = {
    const CONTAINER: Kept = Kept::only(
        &["name", "image", "resources", "restartPolicy", "ports", "envFrom"],
        &[("env", Kept::only(&["valueFrom"], &[]))],
    );
    const MANAGER: Kept = Kept::only(&["manager", "operation", "subresource", "time"], &[]);
    Kept::all_with(&[
        ("metadata", Kept::all_with(&[("managedFields", MANAGER)])),
        ("spec", Kept::all_with(&[("containers", CONTAINER), ("initContainers", CONTAINER)])),
    ])
};

/// An object without overlong names, and without times that Petrel cannot represent.
#[derive(Clone, Debug)]
pub(super) struct WatchedObject<const IS_POD: bool>(DynamicObject);

/// Watches all objects of a resource.
pub(super) fn watch<const IS_POD: bool>(
    client: &Client,
    resource: &ApiResource,
    config: &Config,
) -> BoxStream<'static, Result<Event<DynamicObject>>> {
    let api: Api<WatchedObject<IS_POD>> = Api::all_with(client.clone(), resource);
    watcher(api, config.clone()).map_ok(unwrapped).boxed()
}

impl<'de, const IS_POD: bool> Deserialize<'de> for WatchedObject<IS_POD> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut data = if IS_POD { POD } else { Kept::ALL }.deserialize(from)?;
        if IS_POD {
            remove_plain_variables(&mut data);
        }
        let fields = data.as_object_mut().ok_or_else(|| D::Error::custom("expected an object"))?;
        let mut metadata = fields.remove("metadata").unwrap_or_default();
        fields.retain(|name, _| name != "apiVersion" && name != "kind");
        for time in entries(&mut metadata, "managedFields").filter_map(|entry| entry.get_mut("time")) {
            if time.as_str().is_some_and(|text| text.parse::<Timestamp>().is_err()) {
                time.take();
            }
        }
        entries(&mut metadata, "ownerReferences").for_each(shorten_names);
        // These fields exist only in events.
        let references = fields.iter_mut().filter(|(name, _)| *name == "involvedObject" || *name == "source");
        references.for_each(|(_, reference)| shorten_names(reference));
        let metadata = ObjectMeta::deserialize(metadata).map_err(D::Error::custom)?;
        Ok(WatchedObject(DynamicObject { types: None, metadata, data }))
    }
}

/// Keeps only the variables that refer to a ConfigMap.
fn remove_plain_variables(pod: &mut Value) {
    for list in ["containers", "initContainers"] {
        for container in pod.get_mut("spec").into_iter().flat_map(|spec| entries(spec, list)) {
            if let Some(Value::Array(variables)) = container.get_mut("env") {
                variables.retain(|variable| variable["valueFrom"]["configMapKeyRef"].is_object());
                variables.shrink_to_fit();
            }
        }
    }
}

fn entries<'a>(parent: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    parent.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Shortens the texts in a reference to another object.
fn shorten_names(reference: &mut Value) {
    for field in reference.as_object_mut().into_iter().flat_map(|fields| fields.values_mut()) {
        if let Value::String(name) = field {
            name.truncate(name.floor_char_boundary(LONGEST_NAME));
        }
    }
}

fn unwrapped<const IS_POD: bool>(event: Event<WatchedObject<IS_POD>>) -> Event<DynamicObject> {
    match event {
        Event::Apply(object) => Event::Apply(object.0),
        Event::Delete(object) => Event::Delete(object.0),
        Event::InitApply(object) => Event::InitApply(object.0),
        Event::Init => Event::Init,
        Event::InitDone => Event::InitDone,
    }
}

impl<const IS_POD: bool> Resource for WatchedObject<IS_POD> {
    type DynamicType = ApiResource;
    type Scope = DynamicResourceScope;

    fn kind(of: &ApiResource) -> Cow<'_, str> {
        DynamicObject::kind(of)
    }

    fn group(of: &ApiResource) -> Cow<'_, str> {
        DynamicObject::group(of)
    }

    fn version(of: &ApiResource) -> Cow<'_, str> {
        DynamicObject::version(of)
    }

    fn plural(of: &ApiResource) -> Cow<'_, str> {
        DynamicObject::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.0.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.0.metadata
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_loses_only_what_the_inventory_does_not_read() {
        let from_map =
            json!({"name": "B", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "b"}}});
        let container = json!({"name": "app", "image": "app:1", "restartPolicy": "Always", "args": ["-v"],
            "resources": {"requests": {"cpu": "1"}}, "ports": [{"containerPort": 80, "hostPort": 80}],
            "env": [{"name": "A", "value": "a"}, from_map], "envFrom": [{"configMapRef": {"name": "all"}}]});
        let pod = json!({"metadata": {"name": "a", "uid": uuid::Uuid::nil()},
            "spec": {"containers": [container], "initContainers": [container]}});
        let shrunk = crate::watcher::to_json(WatchedObject::<true>::deserialize(&pod).unwrap().0);
        assert_eq!(shrunk["spec"]["containers"][0]["env"], json!([{"valueFrom": from_map["valueFrom"]}]));
        assert!(shrunk["spec"]["containers"][0]["args"].is_null());
        let [shrunk, whole] =
            [&shrunk, &pod].map(|pod| crate::watcher::inventory_entry("", "Pod", pod).unwrap());
        assert_eq!(shrunk, whole);
    }

    #[test]
    fn odd_times_and_overlong_names_do_no_harm() {
        let reference = json!({"apiVersion": "v1", "kind": "Job", "name": "é".repeat(2_000), "uid": "1"});
        let managed = json!([{"manager": "late", "time": "9999-12-31T23:59:59Z"}]);
        let metadata = json!({"name": "a", "managedFields": managed, "ownerReferences": [reference]});
        let object = json!({"metadata": metadata, "involvedObject": reference});
        assert!(DynamicObject::deserialize(&object).is_err());
        let WatchedObject(read) = WatchedObject::<false>::deserialize(&object).unwrap();
        assert_eq!(read.metadata.owner_references.unwrap()[0].name.len(), 252);
        assert_eq!(read.data["involvedObject"]["name"], "é".repeat(126));
    }
}
