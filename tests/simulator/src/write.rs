//! Creates and replaces objects, with the defaults and checks of a real server.

use crate::admit::defaults;
use crate::admit::limits;
use crate::admit::quota;
use crate::admit::validate;
use crate::controllers::scheduler::PRIORITY_CLASSES;
use crate::controllers::volume::may_resize;
use crate::failure::{Cause, Failure};
use crate::managed;
use crate::object::{self, at, name, set, text};
use crate::operators::admit_scaled_object;
use crate::resource::Resource;
use crate::store::Store;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::sync::Arc;

/// Who writes an object, and the options of the write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writer<'a> {
    pub manager: &'a str,
    pub subresource: &'a str,
    pub dry_run: bool,
    /// Whether the write is a server-side apply. Then the object already contains its managers.
    pub applied: bool,
}

impl<'a> Writer<'a> {
    pub fn new(manager: &'a str) -> Writer<'a> {
        Writer { manager, subresource: "", dry_run: false, applied: false }
    }
    /// The options of the simulated controllers. Their objects have no stored managers.
    pub const CONTROLLER: Writer<'static> =
        Writer { manager: "", subresource: "", dry_run: false, applied: false };
}

impl Store {
    /// Returns an error if the namespace is being deleted. Subresources such as evictions need this
    /// check too.
    pub fn may_create(&self, resource: &Resource, namespace: &str, called: &str) -> Result<(), Failure> {
        if !resource.namespaced {
            return Ok(());
        }
        let Some(space) = self.get("namespaces", "", namespace) else {
            let namespaces = self.registry.of_id("namespaces").expect("built in");
            return Err(Failure::not_found(&namespaces, namespace));
        };
        if !object::is_deleting(&space) {
            return Ok(());
        }
        let why =
            format!("unable to create new content in namespace {namespace} because it is being terminated");
        let mut refused = Failure::forbidden(&resource.group, &resource.plural, called, &why);
        refused.details["causes"] = json!([{"reason": "NamespaceTerminating", "message": format!("namespace {namespace} is being terminated"), "field": "metadata.namespace"}]);
        Err(refused)
    }

    pub fn create(
        &mut self,
        resource: &Resource,
        namespace: &str,
        mut new: Value,
        writer: &Writer<'_>,
    ) -> Result<Arc<Value>, Failure> {
        if !text(&new, &["metadata", "resourceVersion"]).is_empty() {
            return Err(Failure::bad_request("resourceVersion should not be set on objects to be created"));
        }
        self.may_create(resource, namespace, name(&new))?;
        let base = text(&new, &["metadata", "generateName"]).to_owned();
        if name(&new).is_empty() && !base.is_empty() {
            let base: String = base.chars().take(58).collect();
            set(&mut new, &["metadata", "name"], json!(format!("{base}{}", object::random_suffix())));
        }
        prepare_new(resource, namespace, &mut new, self.now());
        self.mutate(&mut new, writer);
        if resource.is("pods") {
            limits::fill(self, namespace, &mut new);
            if let Some(class) = self.get(PRIORITY_CLASSES, "", text(&new, &["spec", "priorityClassName"])) {
                set(&mut new, &["spec", "priority"], class["value"].clone());
            }
        }
        defaults::fill(resource, &mut new);
        let causes = validate::object(resource, &new);
        if !causes.is_empty() {
            return Err(Failure::invalid(&resource.group, &resource.kind, name(&new), &causes));
        }
        admit_scaled_object(resource, &new, writer)?;
        if self.get(&resource.id(), namespace, name(&new)).is_some() {
            return Err(Failure::exists(resource, name(&new)));
        }
        if resource.is("pods") {
            limits::check(self, resource, namespace, &new)?;
            quota::admit(self, resource, namespace, &new)?;
        }
        if !writer.applied && !writer.manager.is_empty() {
            object::remove(&mut new, &["metadata", "managedFields"]);
            managed::after_update(
                &json!({}),
                &mut new,
                writer.manager,
                writer.subresource,
                resource.custom,
                self.now(),
            );
        }
        if writer.dry_run {
            return Ok(Arc::new(new));
        }
        Ok(self.commit(resource, None, Some(new)))
    }

    /// Replaces an object. If `new` has a `resourceVersion`, it must match the current one.
    pub fn replace(
        &mut self,
        resource: &Resource,
        old: &Arc<Value>,
        mut new: Value,
        writer: &Writer<'_>,
    ) -> Result<Arc<Value>, Failure> {
        let asked = text(&new, &["metadata", "resourceVersion"]);
        if !asked.is_empty() && asked != object::version(old) {
            return Err(Failure::stale(resource, name(old)));
        }
        new["apiVersion"] = old["apiVersion"].clone();
        new["kind"] = old["kind"].clone();
        let mut causes = Vec::new();
        for field in ["name", "namespace", "uid"] {
            let (is, was) = (at(&new, &["metadata", field]).clone(), at(old, &["metadata", field]).clone());
            if !is.is_null() && is != was {
                causes.push(Cause::invalid(format!("metadata.{field}"), &is, "field is immutable"));
            }
        }
        for field in [
            "name",
            "namespace",
            "uid",
            "creationTimestamp",
            "deletionTimestamp",
            "deletionGracePeriodSeconds",
            "generation",
            "generateName",
            "resourceVersion",
        ] {
            match at(old, &["metadata", field]).clone() {
                Value::Null => drop(object::remove(&mut new, &["metadata", field])),
                kept => set(&mut new, &["metadata", field], kept),
            }
        }
        if writer.subresource == "status" {
            let (status, annotations, finalizers) = (
                new["status"].take(),
                at(&new, &["metadata", "annotations"]).clone(),
                at(&new, &["metadata", "managedFields"]).clone(),
            );
            new = (**old).clone();
            put(&mut new, &["status"], status);
            put(&mut new, &["metadata", "annotations"], annotations);
            put(&mut new, &["metadata", "managedFields"], finalizers);
        } else if resource.status {
            put(&mut new, &["status"], old["status"].clone());
        }
        self.mutate(&mut new, writer);
        tidy(&mut new);
        defaults::fill(resource, &mut new);
        if resource.is("daemonsets.apps") && old["spec"]["template"] != new["spec"]["template"] {
            let next = object::annotation(old, defaults::TEMPLATE_GENERATION)
                .and_then(|text| text.parse::<i64>().ok())
                .unwrap_or(1)
                + 1;
            set(
                &mut new,
                &["metadata", "annotations", defaults::TEMPLATE_GENERATION],
                json!(next.to_string()),
            );
        }
        if resource.generation && writer.subresource != "status" && spec_changed(resource, old, &new) {
            set(&mut new, &["metadata", "generation"], json!(object::generation(old).unwrap_or(0) + 1));
        }
        causes.extend(validate::object(resource, &new));
        causes.extend(validate::change(resource, old, &new, writer.subresource));
        if !causes.is_empty() {
            return Err(Failure::invalid(&resource.group, &resource.kind, name(old), &causes));
        }
        admit_scaled_object(resource, &new, writer)?;
        if resource.is("persistentvolumeclaims") {
            may_resize(self, resource, old, &new)?;
        }
        if !writer.applied && !writer.manager.is_empty() {
            managed::after_update(
                old,
                &mut new,
                writer.manager,
                writer.subresource,
                resource.custom,
                self.now(),
            );
        }
        let finished = object::is_deleting(&new)
            && object::list(&new, &["metadata", "finalizers"]).is_empty()
            && object::number(&new, &["metadata", "deletionGracePeriodSeconds"]).unwrap_or(0) == 0;
        if writer.dry_run {
            return Ok(Arc::new(new));
        }
        if finished {
            return Ok(self.commit(resource, Some(old.clone()), None));
        }
        if new == **old {
            return Ok(old.clone());
        }
        Ok(self.commit(resource, Some(old.clone()), Some(new)))
    }

    fn mutate(&self, new: &mut Value, writer: &Writer<'_>) {
        if let Some(mutate) = self.mutation.filter(|_| !writer.manager.is_empty()) {
            mutate(new);
        }
    }

    /// Replaces the status of an object for a controller, if it changed.
    pub fn put_status(&mut self, resource: &Resource, old: &Arc<Value>, status: Value) -> Arc<Value> {
        if old["status"] == status {
            return old.clone();
        }
        let mut new = (**old).clone();
        new["status"] = status;
        self.commit(resource, Some(old.clone()), Some(new))
    }
}

fn put(object: &mut Value, path: &[&str], value: Value) {
    if value.is_null() {
        object::remove(object, path);
    } else {
        set(object, path, value);
    }
}

/// Removes empty maps and lists that a real server omits.
fn tidy(object: &mut Value) {
    for field in ["labels", "annotations", "finalizers", "ownerReferences"] {
        let value = at(object, &["metadata", field]);
        if value.is_null() && object["metadata"].get(field).is_some()
            || value.as_object().is_some_and(serde_json::Map::is_empty)
            || value.as_array().is_some_and(Vec::is_empty)
        {
            object::remove(object, &["metadata", field]);
        }
    }
}

fn prepare_new(resource: &Resource, namespace: &str, new: &mut Value, now: Timestamp) {
    new["apiVersion"] = json!(resource.api_version());
    new["kind"] = json!(resource.kind);
    for field in [
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "generation",
        "resourceVersion",
        "selfLink",
    ] {
        object::remove(new, &["metadata", field]);
    }
    if resource.namespaced {
        set(new, &["metadata", "namespace"], json!(namespace));
    } else {
        object::remove(new, &["metadata", "namespace"]);
    }
    set(new, &["metadata", "uid"], json!(uuid::Uuid::new_v4().to_string()));
    set(new, &["metadata", "creationTimestamp"], json!(object::time(now)));
    if resource.generation {
        set(new, &["metadata", "generation"], json!(1));
    }
    tidy(new);
    // Clients cannot create objects with a status, except for nodes, volumes and namespaces.
    if resource.status && !matches!(resource.plural.as_str(), "nodes" | "persistentvolumes" | "namespaces") {
        object::remove(new, &["status"]);
    }
}

/// Returns whether a change increases `metadata.generation`.
fn spec_changed(resource: &Resource, old: &Value, new: &Value) -> bool {
    if resource.custom {
        let bare = |object: &Value| {
            let mut object = object.clone();
            if let Some(map) = object.as_object_mut() {
                map.remove("metadata");
                if resource.status {
                    map.remove("status");
                }
            }
            object
        };
        return bare(old) != bare(new);
    }
    // Annotations of a Deployment also affect the generation, because its ReplicaSets copy them.
    let annotations = resource.is("deployments.apps")
        && at(old, &["metadata", "annotations"]) != at(new, &["metadata", "annotations"]);
    old["spec"] != new["spec"] || annotations
}
