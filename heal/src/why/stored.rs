//! Reads from the inventory, so that an alert storm costs the API server few calls.

use super::batch::Batch;
use super::edits::is_edit;
use super::shared::{Key, Share};
use super::source::{Found, Read};
use actions::watcher::release_digest;
use cluster::objects::{Selector, template};
use cluster::views::{Replicas, typed};
use diagnosis::{Change, ChangeKind, ObjectRef};
use jiff::{SignedDuration, Timestamp};
use ledger::{InventoryFilter, Ledger, Result, VersionFilter};
use model::{ChangedField, ClusterEvent, EventSearch, KnownObject, ObjectVersion, Target, WORKLOADS};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Kubernetes keeps events for as long. The usual alerts fire within that time.
const LATELY: SignedDuration = SignedDuration::from_hours(1);
const MAX_OBJECTS: u32 = 10_000;
const MAX_OUTLINES: u32 = 30_000;
const MAX_EVENTS: u32 = 1_000;
const MAX_VERSIONS: u32 = 500;
/// The number of edits of one object that a snapshot gets.
const MAX_EDITS: usize = 5;
/// Problems that began within the same period of this many seconds share one read of the changes.
const PERIOD: i64 = 600;
pub(super) const ROUTING: [&str; 3] = ["Service", "Ingress", "NetworkPolicy"];
/// The kinds of which a diagnosis needs only the configuration.
const CONFIGURED: [&str; 4] = ["Service", "Ingress", "NetworkPolicy", "ConfigMap"];

#[derive(Clone)]
pub(super) struct Stored<'a> {
    pub ledger: &'a Ledger,
    pub cluster: &'a str,
    pub share: Share,
}

/// What the inventory knows about the pods of a namespace.
#[derive(Default)]
pub(super) struct Pods {
    pub count: usize,
    /// The labels of the ready pods.
    ready: BTreeSet<BTreeMap<String, String>>,
    /// By owner, the nodes from which its pods have lately gone.
    left: BTreeMap<String, BTreeSet<String>>,
}

impl Pods {
    /// Returns the nodes from which pods of a workload have lately gone.
    pub fn left_nodes(&self, workload: &ObjectRef) -> BTreeSet<String> {
        self.left.get(&format!("{}/{}", workload.kind, workload.name)).cloned().unwrap_or_default()
    }
}

/// The workloads and the routing of a namespace.
struct Outlines {
    /// Leaves out a kind if the inventory lacks the configuration of one of its objects.
    by_kind: BTreeMap<&'static str, Arc<Batch>>,
    selectors: Vec<(ObjectRef, Selector)>,
}

/// A change, with the last selector of a Service that it has deleted.
pub(super) type KnownChange = (Change, Option<BTreeMap<String, String>>);

impl Stored<'_> {
    pub async fn is_current(&self) -> bool {
        let needed = ["pods", "nodes", "events", "services", "configmaps", "deployments", "statefulsets"];
        let read = self.ledger.inventory().is_current(self.cluster, &needed, self.share.now);
        self.share.get(Key::IsCurrent, Box::pin(read)).await.is_ok_and(|is_current| *is_current)
    }

    /// Whether the last release that the watcher has seen is that of this copy of a workload.
    pub async fn has_same_release(&self, id: &ObjectRef, workload: &Value) -> bool {
        let target = Target::new(self.cluster, Some(&id.namespace), &id.kind, &id.name);
        let uid = workload["metadata"]["uid"].as_str().unwrap_or_default();
        let release = release_digest(self.ledger.keys(), uid, template(workload));
        self.ledger.inventory().release_history(&target).await.is_ok_and(|history| history.runs(&release))
    }

    /// Returns `None` if only the API server has the answer.
    pub async fn read(&self, read: &Read) -> Option<Arc<Batch>> {
        match read {
            Read::Selected { .. } => None,
            Read::Outlines { kind, namespace } if *kind != "Event" => {
                self.outlines(namespace).await.ok()?.by_kind.get(kind).cloned()
            }
            _ => {
                let find = async {
                    let found = self.find(read).await;
                    let batch = found.map(|found| Arc::new(Batch::of(read.kind(), read.namespace(), found)));
                    Ok::<_, ()>(batch)
                };
                let batch = self.share.get(Key::Stored(read.clone()), Box::pin(find)).await.ok()?;
                Option::clone(&batch)
            }
        }
    }

    async fn find(&self, read: &Read) -> Option<Found> {
        let (kind, namespace) = (read.kind(), read.namespace());
        let name = if let Read::Object(object) = read { Some(object.name.clone()) } else { None };
        let filter = InventoryFilter { name, ..self.filter(&[kind], namespace) };
        let inventory = self.ledger.inventory();
        let objects = match (read, kind) {
            (Read::Outlines { .. }, "Event") => {
                let search = EventSearch::of(self.cluster, self.share.now - LATELY, MAX_EVENTS);
                let search = EventSearch { namespace: Some(namespace.into()), important: true, ..search };
                inventory.cluster_events(&search).await.ok()?.iter().enumerate().map(event).collect()
            }
            (Read::Object(_), "Node") => {
                inventory.list(&filter).await.ok()?.iter().map(good_node).collect::<Option<_>>()?
            }
            (Read::All { .. }, "Node") => {
                let all = inventory.list(&filter).await.ok()?;
                let objects = Vec::from_iter(all.iter().filter_map(good_node));
                return Some(Found { is_complete: objects.len() == all.len(), objects });
            }
            _ if CONFIGURED.contains(&kind) => {
                let all = inventory.with_configurations(&filter, "").await.ok()?;
                all.into_iter().map(outline).collect::<Option<Vec<_>>>()?
            }
            // Most namespaces have no quota and no autoscaler.
            (Read::All { .. }, _) if actions::watcher::is_watched(kind) => {
                let any = inventory.list(&InventoryFilter { limit: 1, ..filter }).await.ok()?;
                any.is_empty().then(Vec::new)?
            }
            _ => return None,
        };
        Some(Found { is_complete: objects.len() < MAX_OBJECTS as usize, objects })
    }

    async fn outlines(&self, namespace: &str) -> Result<Arc<Outlines>> {
        self.share.get(Key::Outlines(namespace.into()), Box::pin(self.read_outlines(namespace))).await
    }

    async fn read_outlines(&self, namespace: &str) -> Result<Outlines> {
        let kinds: Vec<&'static str> = [WORKLOADS.names, &ROUTING].concat();
        let filter = InventoryFilter { limit: MAX_OUTLINES, ..self.filter(&kinds, namespace) };
        let mut all = self.ledger.inventory().with_configurations(&filter, "").await?;
        let is_complete = all.len() < MAX_OUTLINES as usize;
        let services = all.iter().filter(|(known, _)| known.kind == "Service");
        let selectors = services
            .filter_map(|(known, doc)| Some((reference(known), Selector::of_service(&typed(doc))?)))
            .collect();
        let mut by_kind = BTreeMap::new();
        for kind in kinds {
            let of_kind = all.extract_if(.., |(known, _)| known.kind == kind);
            if let Some(objects) = of_kind.map(outline).collect::<Option<Vec<Value>>>() {
                by_kind.insert(kind, Arc::new(Batch::of(kind, namespace, Found { objects, is_complete })));
            }
        }
        Ok(Outlines { by_kind, selectors })
    }

    /// Returns the nodes that [`Stored::read`] leaves out of its list.
    pub async fn troubled_nodes(&self) -> Result<Arc<Vec<ObjectRef>>> {
        self.share.get(Key::TroubledNodes, Box::pin(self.read_troubled_nodes())).await
    }

    async fn read_troubled_nodes(&self) -> Result<Vec<ObjectRef>> {
        let all = self.ledger.inventory().list(&self.filter(&["Node"], "")).await?;
        Ok(all
            .iter()
            .filter(|node| good_node(node).is_none())
            .map(|node| ObjectRef::node(&node.name))
            .collect())
    }

    /// Returns the Services of a namespace whose selectors match no ready pod.
    pub async fn empty_services(&self, namespace: &str) -> Result<Arc<Vec<ObjectRef>>> {
        let read = Box::pin(self.read_empty_services(namespace));
        self.share.get(Key::EmptyServices(namespace.into()), read).await
    }

    async fn read_empty_services(&self, namespace: &str) -> Result<Vec<ObjectRef>> {
        let (outlines, pods) = (self.outlines(namespace).await?, self.pods(namespace).await?);
        let serves = |selector: &Selector| pods.ready.iter().any(|labels| selector.matches_map(labels));
        let empty = outlines.selectors.iter().filter(|(_, selector)| !serves(selector));
        Ok(empty.map(|(service, _)| service.clone()).collect())
    }

    pub async fn pods(&self, namespace: &str) -> Result<Arc<Pods>> {
        self.share.get(Key::Pods(namespace.into()), Box::pin(self.read_pods(namespace))).await
    }

    async fn read_pods(&self, namespace: &str) -> Result<Pods> {
        let gone_since = Some(self.share.now - LATELY / 2);
        let filter = InventoryFilter { gone_since, ..self.filter(&["Pod"], namespace) };
        let mut pods = Pods::default();
        for pod in self.ledger.inventory().list(&filter).await? {
            if pod.gone_at.is_none() {
                pods.count += 1;
                pods.ready.extend((!pod.details.is_unready).then_some(pod.labels));
            } else if let Some(owner) = pod.owner {
                pods.left.entry(owner).or_default().extend(pod.details.node);
            }
        }
        Ok(pods)
    }

    /// Returns the edits, the deletions and the reductions of replicas in a namespace, from shortly
    /// before a problem `began`.
    pub async fn changes(&self, namespace: &str, began: Timestamp) -> Result<Vec<KnownChange>> {
        let since = began.checked_sub(LATELY).ok();
        let from =
            since.and_then(|at| Timestamp::from_second(at.as_second().div_euclid(PERIOD) * PERIOD).ok());
        let read = Box::pin(self.read_changes(namespace, from));
        let all = self.share.get(Key::Changes(namespace.into(), from), read).await?;
        Ok(all.iter().filter(|(change, _)| Some(change.at) >= since).cloned().collect())
    }

    async fn read_changes(&self, namespace: &str, since: Option<Timestamp>) -> Result<Vec<KnownChange>> {
        let inventory = self.ledger.inventory();
        let filter = VersionFilter {
            cluster: self.cluster.into(),
            namespace: Some(namespace.into()),
            since,
            limit: MAX_VERSIONS,
            ..VersionFilter::default()
        };
        let mut changes = Vec::new();
        let mut edits: BTreeMap<(String, String), usize> = BTreeMap::new();
        for version in inventory.versions(&filter).await?.into_iter().filter(|one| !one.changes.is_empty()) {
            let kind = match WORKLOADS.contains(&version.kind) {
                true => self.reduction(&version).await?,
                false => {
                    // Some controllers write their status into a ConfigMap every few seconds.
                    let count = edits.entry((version.kind.clone(), version.name.clone())).or_default();
                    let is_wanted = *count < MAX_EDITS && is_edit(self.ledger, &version).await?;
                    *count += usize::from(is_wanted);
                    is_wanted.then_some(ChangeKind::Edit)
                }
            };
            // A client chooses the name of its field manager freely.
            let by = Some(version.manager).filter(|name| crate::rules::is_word(name));
            let object = ObjectRef::new(&version.kind, namespace, &version.name);
            changes.extend(kind.map(|kind| (Change { object, at: version.at, by, kind }, None)));
        }
        let kinds = [WORKLOADS.names, &CONFIGURED, &["PersistentVolumeClaim"]].concat();
        let known =
            inventory.list(&InventoryFilter { gone_since: since, ..self.filter(&kinds, namespace) }).await?;
        let mut ends: BTreeMap<ObjectRef, Option<Timestamp>> = BTreeMap::new();
        for object in &known {
            let end = ends.entry(reference(object)).or_insert(object.gone_at);
            *end = end.zip(object.gone_at).map(|(one, other)| one.max(other));
        }
        for (object, end) in ends {
            let Some(at) = end else { continue };
            let selector = if object.kind == "Service" { self.last_selector(&object).await } else { None };
            changes.push((Change { object, at, by: None, kind: ChangeKind::Deletion }, selector));
        }
        Ok(changes)
    }

    /// Returns the last selector of a deleted Service, if it had one.
    async fn last_selector(&self, service: &ObjectRef) -> Option<BTreeMap<String, String>> {
        let target = Target::new(self.cluster, Some(&service.namespace), &service.kind, &service.name);
        let inventory = self.ledger.inventory();
        let last = inventory.versions(&VersionFilter::of(&target, 1)).await.ok()?.pop()?;
        let mut doc = inventory.configuration(&target, last.number).await.ok()??;
        let selector: BTreeMap<String, String> =
            serde_json::from_value(doc.pointer_mut("/spec/selector")?.take()).ok()?;
        (!selector.is_empty()).then_some(selector)
    }

    async fn reduction(&self, version: &ObjectVersion) -> Result<Option<ChangeKind>> {
        if version.changes.iter().all(|change| change.field != ChangedField::Replicas) {
            return Ok(None);
        }
        let target = Target::new(self.cluster, Some(&version.namespace), &version.kind, &version.name);
        let inventory = self.ledger.inventory();
        let count = |doc: Option<Value>| Replicas::of(&doc?).count();
        let from = count(inventory.configuration(&target, version.number - 1).await?);
        let to = count(inventory.configuration(&target, version.number).await?);
        Ok(from.zip(to).filter(|(from, to)| to < from).map(|(from, _)| ChangeKind::Scale { from }))
    }

    fn filter(&self, kinds: &[&str], namespace: &str) -> InventoryFilter {
        InventoryFilter {
            clusters: vec![self.cluster.into()],
            kinds: kinds.iter().map(|kind| kind.to_string()).collect(),
            namespace: Some(namespace.to_string()).filter(|name| !name.is_empty()),
            limit: MAX_OBJECTS,
            ..InventoryFilter::default()
        }
    }
}

fn reference(object: &KnownObject) -> ObjectRef {
    ObjectRef::new(&object.kind, object.namespace.as_deref().unwrap_or_default(), &object.name)
}

/// Returns `None` if the inventory lacks the configuration.
fn outline((known, mut doc): (KnownObject, Value)) -> Option<Value> {
    if !doc["metadata"].is_object() || doc.get(actions::watcher::TOO_LARGE_FIELD).is_some() {
        return None;
    }
    doc["metadata"]["uid"] = json!(known.uid);
    doc["metadata"]["creationTimestamp"] = json!(known.created_at);
    if let (Some(ready), Some(wanted)) = (known.details.ready, known.details.desired) {
        // The replicas of an autoscaler make no new version.
        doc["spec"]["replicas"] = wanted.into();
        doc["status"] =
            json!({"readyReplicas": ready, "numberReady": ready, "desiredNumberScheduled": wanted});
    }
    Some(doc)
}

/// Returns a node that has no trouble. The inventory knows too little about the others.
fn good_node(node: &KnownObject) -> Option<Value> {
    let state =
        node.details.node_state.as_ref().filter(|_| node.details.phase.as_deref() == Some("Ready"))?;
    let allocatable =
        BTreeMap::from_iter(node.details.capacity.iter().map(|(name, amount)| (name, amount.to_string())));
    (!state.is_cordoned && !state.is_closed && state.problems.is_empty()).then(|| {
        json!({
            "metadata": {"name": node.name, "labels": node.labels, "creationTimestamp": node.created_at},
            "spec": {"taints": state.taints},
            "status": {"allocatable": allocatable, "conditions": [{"type": "Ready", "status": "True"}]},
        })
    })
}

fn event((number, event): (usize, &ClusterEvent)) -> Value {
    json!({
        "metadata": {"name": format!("stored-{number}"), "namespace": event.namespace},
        "involvedObject": {"kind": event.kind, "namespace": event.namespace, "name": event.name},
        "type": if event.warning { "Warning" } else { "Normal" },
        "reason": event.reason, "message": event.message, "count": event.times,
        "firstTimestamp": event.first, "lastTimestamp": event.last,
    })
}
