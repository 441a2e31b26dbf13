//! Reads the objects of a large file with a few lists, instead of one call for each.

use cluster::objects::resource_version;
use cluster::{Cluster, Result, by_kind, memory_of};
use model::{Digest, ObjectRef, kinds};
use serde_json::Value;
use std::collections::BTreeMap;

/// Fewer objects of one kind and namespace are not worth a list.
pub const MIN_LISTED: usize = 10;
/// A list ends after this many objects for each wanted one, because a namespace can be large.
const MAX_PER_WANTED: usize = 5;
/// Half of the size from which a list shortens `managedFields`.
const MAX_MANAGED_BYTES: usize = 512 << 10;

/// The objects that lists have returned. `None` means that an object does not exist.
pub struct ListedObjects(BTreeMap<ObjectRef, Option<Value>>);

impl ListedObjects {
    /// Never fails, because [`ListedObjects::find`] reads each object that no list has settled.
    pub async fn read(cluster: &Cluster, wanted: Vec<&ObjectRef>) -> ListedObjects {
        let mut groups: BTreeMap<_, Vec<&ObjectRef>> = BTreeMap::new();
        for object in wanted.into_iter().filter(|object| may_list(object)) {
            groups.entry((&object.api_version, &object.kind, &object.namespace)).or_default().push(object);
        }
        groups.retain(|_, objects| objects.len() >= MIN_LISTED);
        let mut listed = BTreeMap::new();
        for ((version, kind, namespace), objects) in groups {
            let limit = objects.len() * MAX_PER_WANTED;
            let Ok(all) = cluster.list_remembered(version, kind, namespace.as_deref(), limit as u32).await
            else {
                continue;
            };
            let is_complete = all.len() < limit;
            let mut by_name: BTreeMap<String, Value> =
                all.into_iter().map(|one| (ObjectRef::of(&one).name, one)).collect();
            for object in objects {
                let seen = by_name.remove(&object.name);
                if seen.as_ref().map_or(is_complete, is_whole) {
                    listed.insert(key(object), seen);
                }
            }
        }
        ListedObjects(listed)
    }

    /// Returns an object that a list has returned.
    pub fn get(&self, object: &ObjectRef) -> Option<&Value> {
        self.0.get(&key(object))?.as_ref()
    }

    /// Like [`Cluster::find`].
    pub async fn find(&self, cluster: &Cluster, object: &ObjectRef) -> Result<Option<Value>> {
        match self.0.get(&key(object)) {
            Some(seen) => Ok(seen.clone()),
            None => cluster.find(object).await,
        }
    }
}

/// Returns a text that changes whenever one of the objects does. A missing object is null.
pub fn version_of_all<'a>(objects: impl Iterator<Item = &'a Value>) -> String {
    Digest::of(&objects.map(resource_version).collect::<Value>()).to_string()
}

/// Lists can shorten custom resources, omit the `managedFields` of pods, and would reveal the
/// Secrets of others.
fn may_list(object: &ObjectRef) -> bool {
    by_kind(&object.api_version, &object.kind).is_some_and(|kind| kind.is_namespaced() && !kind.is_add_on())
        && !kinds![Secret, Pod, Event].contains(&object.kind)
}

/// Returns false if the list may have emptied parts of `managedFields`, which a run writes back.
fn is_whole(object: &Value) -> bool {
    memory_of(&object["metadata"]["managedFields"]) < MAX_MANAGED_BYTES
}

fn key(object: &ObjectRef) -> ObjectRef {
    ObjectRef { uid: None, ..object.clone() }
}
