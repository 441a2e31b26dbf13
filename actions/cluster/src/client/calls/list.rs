//! Lists objects of any kind, as JSON or as the tables of `kubectl get`.

use super::list_memory::ListMemory;
use super::object::what;
use crate::client::error::{ClusterError, Result};
use crate::client::kinds::path;
use crate::client::registry::Cluster;
use crate::client::transport::call::JSON;
use crate::client::transport::json_filter::is_huge;
use crate::views::Listing;
use futures::future::try_join;
use model::ObjectRef;
use serde_json::Value;
use text::json::retain_fields;

/// Number of objects per page of a list.
const PAGE: u32 = 500;

/// Petrel's own field for [`may_be_shortened`].
const HUGE_FIELD: &str = "tooLargeForPetrel";

/// A media type, and the field of its responses that contains the entries.
const OBJECTS: (&str, &str) = (JSON, "items");
const ROWS: (&str, &str) = (TABLE, "rows");
const METADATA: (&str, &str) =
    ("application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json", "items");
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
/// The media types that make discovery return all kinds in one response. Clusters before Kubernetes
/// 1.30 support only `v2beta1`.
const DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";

/// A list that may be incomplete because of missing permissions or unreadable objects.
/// Code that uses it must not claim that there are no other objects.
#[derive(Clone, Debug, PartialEq)]
pub struct PartialList<T = Value> {
    pub items: Vec<T>,
    /// Why the list may be incomplete: `could not read HPAs: ...`.
    pub unknown: Option<String>,
}

impl<T> Default for PartialList<T> {
    fn default() -> Self {
        PartialList { items: Vec::new(), unknown: None }
    }
}

impl<T> PartialList<T> {
    /// Turns a missing permission into a partial list. `called` names the objects in messages.
    pub fn if_readable(called: &str, listed: Result<PartialList<T>>) -> Result<PartialList<T>> {
        match listed {
            Err(ClusterError::Forbidden { message }) => Ok(PartialList {
                items: Vec::new(),
                unknown: Some(format!("cannot read {called}: {message}")),
            }),
            // The cluster does not serve this kind, so there are no such objects.
            Err(ClusterError::NotFound { .. }) => Ok(PartialList::default()),
            listed => listed,
        }
    }

    /// Returns all objects, for a decision that is unsafe without one of them.
    pub fn complete(self) -> Result<Vec<T>> {
        self.unknown.map_or(Ok(self.items), |message| Err(ClusterError::Unreadable { message }))
    }
}

impl Cluster {
    /// Lists objects and converts each with `read`. See [`may_be_shortened`] for huge objects.
    pub(crate) async fn list_with<T>(
        &self,
        api_version: &str,
        kind: &str,
        listing: Listing<'_>,
        read: impl Fn(Value) -> Result<T>,
    ) -> Result<Vec<T>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, listing.namespace, None)?;
        let selectors = [("labelSelector", listing.labels), ("fieldSelector", listing.fields)];
        let keep = |item| read(normalized(item, api_version, kind, None)?);
        Ok(self.pages(OBJECTS, &path, kind, selectors, listing.limit.unwrap_or(u32::MAX), keep).await?.1)
    }

    /// Lists up to `limit` objects of a kind, across pages.
    /// Selectors must come from our code, never from user text.
    /// Pods, nodes and events lack their `managedFields`, which are half of their size.
    ///
    /// A list of one namespace fails if an object is huge. In a list of the whole cluster, such an
    /// object may be shortened instead, so that one tenant cannot fail the list for everybody.
    pub async fn list(
        &self,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        labels: Option<&str>,
        fields: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Value>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, namespace, None)?;
        let selectors = [("labelSelector", labels), ("fieldSelector", fields)];
        let memory = ListMemory::default();
        let keep = |item| self.keep(&memory, kind, normalized(item, api_version, kind, namespace)?);
        Ok(self.pages(OBJECTS, &path, kind, selectors, limit, keep).await?.1)
    }

    /// Like [`Cluster::list`]. Each object counts as a read for [`crate::remembering_reads`].
    pub async fn list_remembered(
        &self,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Value>> {
        let all = self.list(api_version, kind, namespace, None, None, limit).await?;
        all.iter().for_each(|seen| self.remember_read(&ObjectRef::of(seen), seen));
        Ok(all)
    }

    /// Lists all objects of a kind, and keeps what `select` returns. The result counts towards
    /// the budget of all lists until the caller drops `memory`. Treats huge objects like
    /// [`Cluster::list`].
    pub async fn list_selected(
        &self,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        fields: Option<&str>,
        memory: &ListMemory<'static>,
        select: impl Fn(Value) -> Option<Value>,
    ) -> Result<Vec<Value>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, namespace, None)?;
        let keep = |item| {
            let kept = select(normalized(item, api_version, kind, namespace)?);
            kept.map(|kept| self.keep(memory, kind, kept)).transpose()
        };
        let (_, kept) = self.pages(OBJECTS, &path, kind, [("fieldSelector", fields)], u32::MAX, keep).await?;
        Ok(kept.into_iter().flatten().collect())
    }

    /// Lists objects without their content, for example Secrets by their labels.
    pub async fn list_metadata(
        &self,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        labels: &str,
        limit: u32,
    ) -> Result<Vec<Value>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, namespace, None)?;
        let memory = ListMemory::default();
        let keep = |item| self.keep(&memory, kind, item);
        Ok(self.pages(METADATA, &path, kind, [("labelSelector", Some(labels))], limit, keep).await?.1)
    }

    /// Returns the namespaces and names of up to `limit` objects of a kind.
    pub async fn list_names(&self, api_version: &str, kind: &str, limit: u32) -> Result<Vec<ObjectRef>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, None, None)?;
        let name = |item: Value| {
            let field = |name: &str| item["metadata"][name].as_str();
            Ok(ObjectRef::new(api_version, kind, field("namespace"), field("name").unwrap_or_default()))
        };
        Ok(self.pages(METADATA, &path, kind, [], limit, name).await?.1)
    }

    /// Lists all objects of a kind, and keeps only what `part` returns for each.
    /// Parts must be small, because the budget of all lists does not count them.
    pub async fn list_parts<T>(
        &self,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        labels: Option<&str>,
        fields: Option<&str>,
        part: impl Fn(Value) -> T,
    ) -> Result<Vec<T>> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, namespace, None)?;
        let selectors = [("labelSelector", labels), ("fieldSelector", fields)];
        Ok(self.pages(OBJECTS, &path, kind, selectors, u32::MAX, |item| Ok(part(item))).await?.1)
    }

    /// Returns up to `limit` objects of a kind from all namespaces, and the token for the next page
    /// if there is one. `token` is `None` for the first page. Fails if the token has expired, which
    /// usually takes five minutes.
    pub async fn list_page(
        &self,
        api_version: &str,
        kind: &str,
        labels: &str,
        limit: u32,
        token: Option<String>,
    ) -> Result<(Vec<Value>, Option<String>)> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, None, None)?;
        let mut pairs = vec![("limit", limit.to_string()), ("labelSelector", labels.to_string())];
        pairs.extend(token.map(|text| ("continue", text)));
        let page = format!("{path}{}", path::query(&pairs));
        let mut page = self.read_as(JSON, page, &format!("{kind} list")).await?;
        Ok((entries(&mut page["items"]), continue_token(&page)))
    }

    /// Lists objects that Petrel may not be allowed to read.
    /// `called` is the name of these objects in messages.
    pub async fn list_readable(
        &self,
        called: &str,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        limit: u32,
    ) -> Result<PartialList> {
        let listed = self.list(api_version, kind, namespace, None, None, limit).await;
        PartialList::if_readable(called, listed.map(|items| PartialList { items, unknown: None }))
    }

    /// Returns the `Table` that the API server prints for `kubectl get`, up to `limit` rows.
    /// The metadata in each row has only the name, the namespace and the owners.
    pub async fn table(
        &self,
        api_version: &str,
        kind: &str,
        namespace: Option<&str>,
        labels: Option<&str>,
        limit: u32,
    ) -> Result<Value> {
        let path = path::path(&self.locate_kind(api_version, kind).await?, namespace, None)?;
        let memory = ListMemory::default();
        let keep = |mut row: Value| {
            retain_fields(row.pointer_mut("/object/metadata"), &["name", "namespace", "ownerReferences"]);
            self.keep(&memory, kind, row)
        };
        let (mut table, rows) =
            self.pages(ROWS, &path, kind, [("labelSelector", labels)], limit, keep).await?;
        table["rows"] = rows.into();
        Ok(table)
    }

    pub async fn table_of(&self, object: &ObjectRef) -> Result<Value> {
        self.read_as(TABLE, self.path_of(object).await?, &what(object)).await
    }

    /// Returns all kinds that the cluster serves, as `APIGroupDiscovery` objects.
    pub async fn groups(&self) -> Result<Vec<Value>> {
        let read = |path: &str| self.read_as(DISCOVERY, path.into(), "its kinds");
        let (mut core, mut others) = try_join(read("/api"), read("/apis")).await?;
        Ok([entries(&mut core["items"]), entries(&mut others["items"])].concat())
    }

    /// Counts an entry towards the memory of its list.
    pub(crate) fn keep(&self, memory: &ListMemory, kind: &str, entry: Value) -> Result<Value> {
        memory.keep(entry).map_err(|why| self.general_error(format!("{kind} list: {why}")))
    }

    /// Reads a list page by page, up to `limit` entries, and converts each entry with `keep`. Also
    /// returns the last page without its entries.
    async fn pages<T, const N: usize>(
        &self,
        (accept, field): (&'static str, &str),
        path: &str,
        kind: &str,
        selectors: [(&str, Option<&str>); N],
        limit: u32,
        keep: impl Fn(Value) -> Result<T>,
    ) -> Result<(Value, Vec<T>)> {
        let read = |path| async move {
            let mut page = self.read_as(accept, path, &format!("{kind} list")).await?;
            let entries = entries(&mut page[field]);
            Ok((page, entries))
        };
        read_pages(path, selectors, limit, read, keep).await
    }
}

/// Follows the pages of a list. `read` returns the page at a path, and its entries.
pub(super) async fn read_pages<E, T, F, const N: usize>(
    path: &str,
    selectors: [(&str, Option<&str>); N],
    limit: u32,
    read: impl Fn(String) -> F,
    keep: impl Fn(E) -> Result<T>,
) -> Result<(Value, Vec<T>)>
where
    F: Future<Output = Result<(Value, Vec<E>)>>,
{
    let mut all: Vec<T> = Vec::new();
    let mut token: Option<String> = None;
    let mut restarted = false;
    loop {
        let mut pairs = vec![("limit", (limit - all.len() as u32).min(PAGE).to_string())];
        pairs.extend(selectors.iter().filter_map(|(name, text)| Some((*name, (*text)?.to_string()))));
        pairs.extend(token.clone().map(|text| ("continue", text)));
        let (page, entries) = match read(format!("{path}{}", path::query(&pairs))).await {
            // Status 410 means that the continue token has expired. Start again, once.
            Err(ClusterError::Other { status: Some(410), .. }) if token.is_some() && !restarted => {
                (all, token, restarted) = (Vec::new(), None, true);
                continue;
            }
            page => page?,
        };
        for entry in entries {
            all.push(keep(entry)?);
        }
        token = continue_token(&page);
        if token.is_none() || all.len() >= limit as usize {
            all.truncate(limit as usize);
            return Ok((page, all));
        }
    }
}

/// Returns true if an object from a list of the whole cluster can lack items of its arrays. Safety
/// checks must then assume the worst. The result stays the same if the caller removes large parts.
pub fn may_be_shortened(object: &Value) -> bool {
    object[HUGE_FIELD] == true
}

/// Adds the kind and the version, which the API server omits in lists. Removes `managedFields` from
/// the most numerous kinds. Refuses a huge object in the list of a namespace, or else marks it.
pub(super) fn normalized(
    mut item: Value,
    api_version: &str,
    kind: &str,
    namespace: Option<&str>,
) -> Result<Value> {
    if item.is_object() && is_huge(&item) {
        if namespace.is_some() {
            let name = item["metadata"]["name"].as_str().unwrap_or_default();
            let message = format!("{kind} {name} is too large for Petrel; shrink or delete it with kubectl");
            return Err(ClusterError::Unreadable { message });
        }
        item[HUGE_FIELD] = true.into();
    }
    if let ("Pod" | "Node" | "Event", Some(Value::Object(metadata))) = (kind, item.get_mut("metadata")) {
        metadata.remove("managedFields");
    }
    if item.is_object() {
        item["apiVersion"] = api_version.into();
        item["kind"] = kind.into();
    }
    Ok(item)
}

fn continue_token(page: &Value) -> Option<String> {
    page["metadata"]["continue"].as_str().filter(|token| !token.is_empty()).map(String::from)
}

fn entries(list: &mut Value) -> Vec<Value> {
    list.as_array_mut().map(std::mem::take).unwrap_or_default()
}
