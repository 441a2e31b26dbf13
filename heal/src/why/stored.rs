//! Reads from the inventory, so that an alert storm costs the API server few calls.

use super::edits::is_edit;
use super::source::{Found, Read};
use cluster::objects::Selector;
use cluster::views::{Replicas, typed};
use diagnosis::{Change, ChangeKind, ObjectRef};
use jiff::{SignedDuration, Timestamp};
use ledger::{InventoryFilter, Ledger, Result, VersionFilter};
use model::{ChangedField, ClusterEvent, EventSearch, KnownObject, ObjectVersion, Target, WORKLOADS};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Kubernetes keeps events for as long. The usual alerts fire within that time.
const LATELY: SignedDuration = SignedDuration::from_hours(1);
const MAX_OBJECTS: u32 = 10_000;
const MAX_EVENTS: u32 = 1_000;
const MAX_VERSIONS: u32 = 500;
/// The number of edits of one object that a snapshot gets.
const MAX_EDITS: usize = 5;
/// The kinds of which a diagnosis needs only the configuration.
const CONFIGURED: [&str; 4] = ["Service", "Ingress", "NetworkPolicy", "ConfigMap"];

#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    pub ledger: &'a Ledger,
    pub cluster: &'a str,
    pub now: Timestamp,
}

impl Stored<'_> {
    pub async fn is_current(&self) -> bool {
        let needed = ["pods", "nodes", "events", "services", "configmaps", "deployments", "statefulsets"];
        self.ledger.inventory().is_current(self.cluster, &needed, self.now).await.unwrap_or(false)
    }

    /// Returns `None` if only the API server has the answer.
    pub async fn read(&self, read: &Read) -> Option<Found> {
        let (kind, namespace) = (read.kind(), read.namespace());
        let name = if let Read::Object(object) = read { Some(object.name.clone()) } else { None };
        let filter = InventoryFilter { name, ..self.filter(&[kind], namespace) };
        let inventory = self.ledger.inventory();
        let objects = match (read, kind) {
            (Read::Outlines { .. }, "Event") => {
                let search = EventSearch::of(self.cluster, self.now - LATELY, MAX_EVENTS);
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
            _ if CONFIGURED.contains(&kind) || matches!(read, Read::Outlines { .. }) => {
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

    /// Returns the nodes that [`Stored::read`] leaves out of its list.
    pub async fn troubled_nodes(&self) -> Result<Vec<ObjectRef>> {
        let all = self.ledger.inventory().list(&self.filter(&["Node"], "")).await?;
        Ok(all
            .iter()
            .filter(|node| good_node(node).is_none())
            .map(|node| ObjectRef::node(&node.name))
            .collect())
    }

    /// Returns the Services of a namespace whose selectors match no ready pod.
    pub async fn empty_services(&self, namespace: &str) -> Result<BTreeSet<ObjectRef>> {
        let inventory = self.ledger.inventory();
        let services = inventory.with_configurations(&self.filter(&["Service"], namespace), "").await?;
        let pods = inventory.list(&self.filter(&["Pod"], namespace)).await?;
        let serves = |selector: &Selector| {
            pods.iter().any(|pod| !pod.details.is_unready && selector.matches_map(&pod.labels))
        };
        let is_empty =
            |doc: &Value| Selector::of_service(&typed(doc)).is_some_and(|selector| !serves(&selector));
        Ok(services.iter().filter(|(_, doc)| is_empty(doc)).map(|(service, _)| reference(service)).collect())
    }

    /// Returns the nodes from which pods of a workload have lately gone.
    pub async fn left_nodes(&self, workload: &ObjectRef) -> Result<BTreeSet<String>> {
        let filter = InventoryFilter {
            owner: Some(format!("{}/{}", workload.kind, workload.name)),
            gone_since: Some(self.now - LATELY / 2),
            ..self.filter(&["Pod"], &workload.namespace)
        };
        let pods = self.ledger.inventory().list(&filter).await?;
        Ok(pods.into_iter().filter(|pod| pod.gone_at.is_some()).filter_map(|pod| pod.details.node).collect())
    }

    /// Returns the edits, the deletions and the reductions of replicas in a namespace, from shortly
    /// before a problem `began`.
    pub async fn changes(&self, namespace: &str, began: Timestamp) -> Result<Vec<Change>> {
        let (inventory, since) = (self.ledger.inventory(), began.checked_sub(LATELY).ok());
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
            changes.extend(kind.map(|kind| Change { object, at: version.at, by, kind }));
        }
        let kinds = [WORKLOADS.names, &CONFIGURED, &["PersistentVolumeClaim"]].concat();
        let known =
            inventory.list(&InventoryFilter { gone_since: since, ..self.filter(&kinds, namespace) }).await?;
        let mut ends = BTreeMap::new();
        for object in &known {
            let end = ends.entry(reference(object)).or_insert(object.gone_at);
            *end = end.zip(object.gone_at).map(|(one, other)| one.max(other));
        }
        let deletion = |(object, at)| Some(Change { object, at: at?, by: None, kind: ChangeKind::Deletion });
        changes.extend(
            ends.into_iter().filter_map(|(object, at): (_, Option<Timestamp>)| deletion((object, at))),
        );
        Ok(changes)
    }

    /// Returns the last selector of a deleted Service, if it had one.
    pub async fn last_selector(&self, service: &ObjectRef) -> Option<BTreeMap<String, String>> {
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
