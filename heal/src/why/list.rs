//! All objects of a kind in a namespace with many incidents. One list replaces a call for each.

use cluster::objects::Selector;
use cluster::{Cluster, ClusterError, ListMemory};
use jiff::Timestamp;
use model::Kind;
use serde_json::{Value, json};

pub(super) struct List {
    /// The list began at this time or later.
    pub began: Timestamp,
    /// The name and the labels of each object, and the object as text, which needs least memory.
    items: Vec<Value>,
    _memory: ListMemory<'static>,
}

impl List {
    pub async fn read(
        cluster: &Cluster,
        kind: Kind,
        namespace: &str,
        began: Timestamp,
    ) -> Result<List, ClusterError> {
        let memory = ListMemory::default();
        let (version, namespace) = (kind.api_version(), Some(namespace));
        let items = cluster.list_selected(version, kind.name(), namespace, None, &memory, pack).await?;
        Ok(List { began, items, _memory: memory })
    }

    pub fn named(&self, name: &str) -> Option<Value> {
        unpack(self.items.iter().find(|item| item["metadata"]["name"] == name)?)
    }

    /// Returns `None` if an object cannot be parsed again.
    pub fn selected(&self, selector: &Selector) -> Option<Vec<Value>> {
        self.items.iter().filter(|item| selector.matches(&item["metadata"]["labels"])).map(unpack).collect()
    }
}

fn pack(object: Value) -> Option<Value> {
    let [name, namespace, labels] = ["name", "namespace", "labels"].map(|field| &object["metadata"][field]);
    let metadata = json!({"name": name, "namespace": namespace, "labels": labels});
    Some(json!({"metadata": metadata, "text": object.to_string()}))
}

fn unpack(item: &Value) -> Option<Value> {
    serde_json::from_str(item["text"].as_str()?).ok()
}
