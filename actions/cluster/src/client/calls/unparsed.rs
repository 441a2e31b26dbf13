//! Lists objects without parsing them, for callers that need a few of many.

use super::list::{normalized, read_pages};
use super::list_memory::ListMemory;
use crate::client::error::{ClusterError, Result};
use crate::client::kinds::path;
use crate::client::registry::Cluster;
use crate::views::Listing;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// The texts of listed objects. They count towards the budget of all lists.
pub struct UnparsedList<'a> {
    api_version: &'a str,
    kind: &'a str,
    namespace: Option<&'a str>,
    items: Vec<Box<RawValue>>,
    _memory: ListMemory<'static>,
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    metadata: Value,
    items: Option<Vec<Box<RawValue>>>,
}

impl Cluster {
    pub async fn list_unparsed<'a>(
        &self,
        api_version: &'a str,
        kind: &'a str,
        Listing { namespace, labels, fields, limit, .. }: Listing<'a>,
    ) -> Result<UnparsedList<'a>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, namespace, None)?;
        let read = |path| async move {
            let page: Page = self.parsed(self.reading(path, &format!("{kind} list"))).await?;
            Ok((json!({"metadata": page.metadata}), page.items.unwrap_or_default()))
        };
        let memory = ListMemory::default();
        let keep = |item: Box<RawValue>| {
            memory.add(item.get().len());
            self.keep(&memory, kind, Value::Null).map(|_| item)
        };
        let selectors = [("labelSelector", labels), ("fieldSelector", fields)];
        let (_, items) = read_pages(&path, selectors, limit.unwrap_or(u32::MAX), read, keep).await?;
        Ok(UnparsedList { api_version, kind, namespace, items, _memory: memory })
    }
}

impl UnparsedList<'_> {
    pub fn count(&self) -> usize {
        self.items.len()
    }

    /// Reads only the fields of `T`, and returns them with the place of their object. Leaves out
    /// objects that do not fit `T`.
    pub fn parts<'a, T: Deserialize<'a>>(&'a self) -> impl Iterator<Item = (usize, T)> {
        let items = self.items.iter().enumerate();
        items.filter_map(|(place, item)| Some((place, serde_json::from_str(item.get()).ok()?)))
    }

    /// Returns the object at a place, as [`Cluster::list`] would.
    pub fn object(&self, place: usize) -> Result<Value> {
        let object =
            serde_json::from_str(self.items[place].get()).map_err(|error| ClusterError::Unreadable {
                message: format!("Petrel cannot read the JSON of one {} ({error})", self.kind),
            })?;
        normalized(object, self.api_version, self.kind, self.namespace)
    }
}
